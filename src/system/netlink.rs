//! Netlink sockets (netlink(7)): requests, dumps and notifications. The kernel has answered a
//! request when `send` returns, so nothing here waits.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use netlink_packet_core::{
    DefaultMessage, DefaultNla, Emitable, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkHeader,
    NetlinkMessage, NetlinkPayload, Nla, NlasIterator,
};
use rustix::io::Errno;
use rustix::net::netlink::{SOCK_DIAG, SocketAddrNetlink};
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, bind, getsockname,
    recv, send, socket_with,
};

/// The largest datagram of a dump (`netlink_recvmsg` in net/netlink/af_netlink.c).
const DATAGRAM_BYTES_MAX: usize = 32 << 10;

/// A message: its type, a fixed header, and attributes after that.
pub(super) type Message = DefaultMessage;

#[derive(Debug)]
pub(super) struct Netlink {
    socket: OwnedFd,
    sequence: u32,
    buffer: Vec<u8>,
}

impl Netlink {
    /// A socket for links, addresses and routes, which receives the notifications of `groups`.
    pub(super) fn route(groups: u32) -> io::Result<Self> {
        Self::open(None, groups)
    }

    /// A socket for sock_diag(7).
    pub(super) fn sockets() -> io::Result<Self> {
        Self::open(Some(SOCK_DIAG), 0)
    }

    fn open(protocol: Option<Protocol>, groups: u32) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
        bind(&socket, &SocketAddrNetlink::new(0, groups))?;
        Ok(Self { socket, sequence: 0, buffer: vec![0; DATAGRAM_BYTES_MAX] })
    }

    /// Replaces the groups whose notifications it receives.
    pub(super) fn subscribe(&self, groups: u32) -> io::Result<()> {
        let port = SocketAddrNetlink::try_from(getsockname(&self.socket)?)?.pid();
        Ok(bind(&self.socket, &SocketAddrNetlink::new(port, groups))?)
    }

    /// Sends a change, and returns the kernel's verdict.
    pub(super) fn change(&mut self, message: Message, flags: u16) -> io::Result<()> {
        self.exchange(message, flags | NLM_F_ACK, &mut |_| Ok(()))
    }

    /// Calls `take` with the payload of the one object that `message` asks for.
    pub(super) fn get(&mut self, message: Message, take: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        self.exchange(message, NLM_F_ACK, &mut |payload| {
            take(payload);
            Ok(())
        })
    }

    /// Calls `each` with the payload of every object that `message` asks for.
    pub(super) fn dump(&mut self, message: Message, each: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        self.exchange(message, NLM_F_DUMP, &mut |payload| {
            each(payload);
            Ok(())
        })
    }

    /// As `dump`, but fails after `most` objects. The socket is of no use then.
    pub(super) fn dump_at_most(
        mut self,
        most: usize,
        message: Message,
        each: &mut dyn FnMut(&[u8]),
    ) -> io::Result<()> {
        let mut left = 0..most;
        self.exchange(message, NLM_F_DUMP, &mut |payload| {
            left.next().ok_or_else(|| io::Error::other(format!("there are more than {most}")))?;
            each(payload);
            Ok(())
        })
    }

    fn exchange(
        &mut self,
        message: Message,
        flags: u16,
        each: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        let header = NetlinkHeader::new(flags | NLM_F_REQUEST, self.sequence, 0);
        let mut bytes = Vec::new();
        NetlinkMessage::new(header, message.into()).emit(&mut bytes).map_err(io::Error::other)?;
        send(&self.socket, &bytes, SendFlags::empty())?;
        loop {
            for answer in self.receive()? {
                match answer.payload {
                    _ if answer.header.sequence_number != self.sequence => {}
                    NetlinkPayload::InnerMessage(inner) => each(inner.payload())?,
                    NetlinkPayload::Error(error) if error.is_ack() => return Ok(()),
                    NetlinkPayload::Error(error) => return Err(error.to_io()),
                    NetlinkPayload::Done(done) => {
                        let code = done.code.filter(|code| *code < 0);
                        return code.map_or(Ok(()), |it| Err(io::Error::from_raw_os_error(-it)));
                    }
                    NetlinkPayload::Noop | NetlinkPayload::Overrun(_) | _ => {}
                }
            }
        }
    }

    /// The notifications that have arrived; none if some were lost.
    pub(super) fn notifications(&mut self) -> Option<Vec<Message>> {
        let mut all = Some(Vec::new());
        loop {
            match self.receive() {
                Ok(messages) => all.iter_mut().for_each(|all| {
                    all.extend(messages.iter().filter_map(|message| {
                        let NetlinkPayload::InnerMessage(inner) = &message.payload else {
                            return None;
                        };
                        Some(inner.clone())
                    }));
                }),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return all,
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => all = None,
                Err(_) => return None,
            }
        }
    }

    fn receive(&mut self) -> io::Result<Vec<NetlinkMessage<Message>>> {
        let (length, _) = recv(&self.socket, &mut self.buffer[..], RecvFlags::empty())?;
        let mut rest = &self.buffer[..length];
        let mut messages = Vec::new();
        while !rest.is_empty() {
            let message = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
            let length = usize::try_from(message.header.length).unwrap_or(usize::MAX);
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            messages.push(message);
        }
        Ok(messages)
    }
}

impl AsFd for Netlink {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

pub(super) fn message(kind: u16, header: &[u8], attributes: Vec<(u16, Vec<u8>)>) -> Message {
    let mut payload = header.to_vec();
    for (kind, value) in attributes {
        Nla::emit(&DefaultNla::new(kind, value), &mut payload).expect("our attributes are short");
    }
    Message::new(kind, payload)
}

/// The value of an attribute that holds one other.
pub(super) fn nested(kind: u16, value: Vec<u8>) -> Vec<u8> {
    message(0, &[], vec![(kind, value)]).payload().to_vec()
}

/// The value of an attribute in a payload whose fixed header has `header` bytes.
pub(super) fn attribute(payload: &[u8], header: usize, kind: u16) -> Option<&[u8]> {
    let mut attributes = NlasIterator::new(payload.get(header..)?).ok()?;
    attributes.find(|it| it.kind_bare() == kind).map(|it| it.value())
}

/// The 32-bit field at `offset`.
pub(super) fn number(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}
