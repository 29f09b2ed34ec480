//! The channel between a supervisor and the process that started it: one JSON object per packet,
//! over a socket pair that preserves packet boundaries. The child's end is its standard input.

use std::io::{self, IoSlice, IoSliceMut};
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{
    self, AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recv, recvmsg, sendmsg, socketpair,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum size of a packet, and thus of a message.
const PACKET_BYTES_MAX: usize = 64 << 10;

/// One end of a channel. It sends messages of type `Out` and receives messages of type `In`.
#[derive(Debug)]
pub(crate) struct Channel<Out, In> {
    socket: ChannelEnd,
    messages: PhantomData<fn(Out) -> In>,
}

#[derive(Debug)]
enum ChannelEnd {
    Parent(OwnedFd),
    Child(io::Stdin),
}

/// The result of reading a message.
#[derive(Debug)]
pub enum ChannelMessage<T> {
    /// A complete message has arrived.
    Received(T),
    /// No message has arrived yet.
    Nothing,
    /// The peer has closed the channel, or has sent an invalid message.
    End,
}

impl<Out: Serialize, In: DeserializeOwned> Channel<Out, In> {
    /// Creates a channel. Returns the parent's end, and the socket to pass to the child as its
    /// standard input.
    pub(crate) fn to_child() -> io::Result<(Self, OwnedFd)> {
        let flags = SocketFlags::CLOEXEC;
        let (ours, theirs) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)?;
        Ok((Self { socket: ChannelEnd::Parent(ours), messages: PhantomData }, theirs))
    }

    /// Returns the child's end of the channel, which is the standard input of this process.
    pub(crate) fn to_parent() -> Self {
        Self { socket: ChannelEnd::Child(io::stdin()), messages: PhantomData }
    }

    /// Sends `message` without blocking. Returns false if the socket is full or the peer is gone.
    pub(crate) fn send(&self, message: &Out) -> bool {
        let packet = serde_json::to_vec(message).expect("messages have string keys only");
        net::send(self, &packet, SendFlags::DONTWAIT | SendFlags::NOSIGNAL).is_ok()
    }

    /// Sends `message` together with a file descriptor.
    pub(crate) fn send_with_fd(&self, message: &Out, fd: BorrowedFd<'_>) -> io::Result<()> {
        let packet = serde_json::to_vec(message).expect("messages have string keys only");

        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        let fds = [fd];
        let has_room = control.push(SendAncillaryMessage::ScmRights(&fds));
        assert!(has_room, "the space was measured for one descriptor");

        sendmsg(self, &[IoSlice::new(&packet)], &mut control, SendFlags::NOSIGNAL)?;
        Ok(())
    }

    /// Returns the next message without blocking.
    pub(crate) fn try_receive(&self) -> ChannelMessage<In> {
        // The buffer is on the stack, because a supervisor must keep working when the machine is
        // out of memory (F61).
        let mut packet = [0; PACKET_BYTES_MAX];
        loop {
            match recv(self, &mut packet[..], RecvFlags::DONTWAIT) {
                // No message is empty, so a length of zero means that the peer has closed its end.
                Ok((0, _)) => return ChannelMessage::End,
                Ok((length, _)) => {
                    let message = serde_json::from_slice(&packet[..length.min(PACKET_BYTES_MAX)]);
                    return message.map_or(ChannelMessage::End, ChannelMessage::Received);
                }
                // ECONNRESET means that the peer exited with unread messages. The messages that the
                // peer sent before can still be read, so try again.
                Err(Errno::INTR | Errno::CONNRESET) => {}
                Err(Errno::AGAIN) => return ChannelMessage::Nothing,
                Err(_) => return ChannelMessage::End,
            }
        }
    }

    /// Waits for the next message. Returns `None` if the peer is gone or has sent an invalid
    /// message.
    pub(crate) fn receive(&self) -> Option<In> {
        loop {
            match self.try_receive() {
                ChannelMessage::Received(message) => return Some(message),
                ChannelMessage::End => return None,
                ChannelMessage::Nothing => {
                    // An error, usually EINTR, is harmless: the loop merely tries again.
                    let _ = poll(&mut [PollFd::new(self, PollFlags::IN)], None);
                }
            }
        }
    }

    /// Waits for the next message and the file descriptor that comes with it.
    pub(crate) fn receive_with_fd(&self) -> io::Result<(In, OwnedFd)> {
        let mut packet = vec![0; PACKET_BYTES_MAX];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut parts = [IoSliceMut::new(&mut packet)];
        let flags = RecvFlags::CMSG_CLOEXEC;
        let length = retry_on_intr(|| recvmsg(self, &mut parts, &mut control, flags))?.bytes;

        let fd = control.drain().find_map(|message| {
            let RecvAncillaryMessage::ScmRights(mut fds) = message else { return None };
            fds.next()
        });
        let fd = fd.ok_or_else(|| io::Error::other("the message has no file descriptor"))?;

        Ok((serde_json::from_slice(&packet[..length])?, fd))
    }
}

impl<Out, In> AsFd for Channel<Out, In> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.socket {
            ChannelEnd::Parent(socket) => socket.as_fd(),
            ChannelEnd::Child(stdin) => stdin.as_fd(),
        }
    }
}
