//! Sends requests and receives dumps and notifications over netlink sockets (netlink(7)). The
//! kernel has already queued its reply when `send` returns, so nothing in this module has to wait.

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

/// The maximum size of a datagram in a dump (`netlink_recvmsg` in net/netlink/af_netlink.c).
const DATAGRAM_BYTES_MAX: usize = 32 << 10;

/// A netlink message. It has a type, and a payload that consists of a fixed header and attributes.
pub(super) type Message = DefaultMessage;

#[derive(Debug)]
pub(super) struct Netlink {
    socket: OwnedFd,
    /// The sequence number of the latest request. The kernel repeats it in the replies.
    sequence: u32,
    buffer: Vec<u8>,
}

impl Netlink {
    /// Opens a socket for links, addresses and routes, which receives the notifications of
    /// `groups`.
    pub(super) fn route(groups: u32) -> io::Result<Self> {
        Self::open(None, groups)
    }

    /// Opens a socket for sock_diag(7) requests.
    pub(super) fn sockets() -> io::Result<Self> {
        Self::open(Some(SOCK_DIAG), 0)
    }

    fn open(protocol: Option<Protocol>, groups: u32) -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
        bind(&socket, &SocketAddrNetlink::new(0, groups))?;
        Ok(Self { socket, sequence: 0, buffer: vec![0; DATAGRAM_BYTES_MAX] })
    }

    /// Replaces the set of groups whose notifications this socket receives.
    pub(super) fn subscribe(&self, groups: u32) -> io::Result<()> {
        // To change the multicast groups, bind the socket again with the netlink port id that it
        // already has.
        let port = SocketAddrNetlink::try_from(getsockname(&self.socket)?)?.pid();
        Ok(bind(&self.socket, &SocketAddrNetlink::new(port, groups))?)
    }

    /// Sends a request that changes something, and returns the kernel's error if it is rejected.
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

    /// Like `dump`, but fails if there are more than `limit` objects. It consumes the socket, which
    /// is unusable after an aborted dump.
    pub(super) fn dump_at_most(
        mut self,
        limit: usize,
        message: Message,
        each: &mut dyn FnMut(&[u8]),
    ) -> io::Result<()> {
        let mut count = 0;
        self.exchange(message, NLM_F_DUMP, &mut |payload| {
            if count == limit {
                return Err(io::Error::other(format!("there are more than {limit}")));
            }
            count += 1;
            each(payload);
            Ok(())
        })
    }

    /// Sends `message`, and calls `each` with the payload of every reply until the kernel
    /// acknowledges the request, ends the dump or reports an error.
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
                    // Skip any message that does not answer this request.
                    _ if answer.header.sequence_number != self.sequence => {}
                    NetlinkPayload::InnerMessage(inner) => each(inner.payload())?,
                    NetlinkPayload::Error(error) if error.is_ack() => return Ok(()),
                    NetlinkPayload::Error(error) => return Err(error.to_io()),
                    NetlinkPayload::Done(done) => {
                        // A dump that has failed ends with a negative errno.
                        return match done.code {
                            Some(code) if code < 0 => Err(io::Error::from_raw_os_error(-code)),
                            Some(_) | None => Ok(()),
                        };
                    }
                    NetlinkPayload::Noop | NetlinkPayload::Overrun(_) | _ => {}
                }
            }
        }
    }

    /// Returns the notifications that have arrived, or `None` if some were lost.
    pub(super) fn notifications(&mut self) -> Option<Vec<Message>> {
        // `all` becomes `None` as soon as a notification is lost.
        let mut all = Some(Vec::new());
        loop {
            match self.receive() {
                Ok(messages) => {
                    for message in messages {
                        if let Some(all) = &mut all
                            && let NetlinkPayload::InnerMessage(inner) = message.payload
                        {
                            all.push(inner);
                        }
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return all,
                // The receive buffer has overflowed. Keep reading in order to drain it.
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => all = None,
                Err(_) => return None,
            }
        }
    }

    /// Reads one datagram, and splits it into its messages.
    fn receive(&mut self) -> io::Result<Vec<NetlinkMessage<Message>>> {
        let (length, _) = recv(&self.socket, &mut self.buffer[..], RecvFlags::empty())?;

        let mut rest = &self.buffer[..length];
        let mut messages = Vec::new();
        while !rest.is_empty() {
            let message = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
            let length = usize::try_from(message.header.length).unwrap_or(usize::MAX);
            // Messages are aligned to four bytes.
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

/// Builds a message of type `kind` from its fixed header and its attributes (type and value).
pub(super) fn message(kind: u16, header: &[u8], attributes: Vec<(u16, Vec<u8>)>) -> Message {
    let mut payload = header.to_vec();
    for (kind, value) in attributes {
        Nla::emit(&DefaultNla::new(kind, value), &mut payload).expect("our attributes are short");
    }
    Message::new(kind, payload)
}

/// Encodes a single attribute, for use as the value of an enclosing attribute.
pub(super) fn nested(kind: u16, value: Vec<u8>) -> Vec<u8> {
    message(0, &[], vec![(kind, value)]).payload().to_vec()
}

/// Returns the value of the attribute `kind` in `payload`, whose fixed header is `header` bytes
/// long.
pub(super) fn attribute(payload: &[u8], header: usize, kind: u16) -> Option<&[u8]> {
    let mut attributes = NlasIterator::new(payload.get(header..)?).ok()?;
    attributes.find(|attribute| attribute.kind_bare() == kind).map(|attribute| attribute.value())
}

/// Returns the 32-bit integer at `offset`, in native byte order.
pub(super) fn number(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}
