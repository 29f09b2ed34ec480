//! Reads the peer credentials (`SO_PEERCRED`) of a unix socket. The kernel reports the process id
//! zero for a process in another PID namespace.

use std::io;
use std::os::unix::net::UnixStream;

use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;

/// The credentials of the peer process, which either connected to the socket or listens on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Credentials {
    /// The peer's effective user id at the time of its `connect` or `listen` call.
    pub user: u32,
    /// The peer's process id, if the peer is in our PID namespace.
    pub pid: Option<i32>,
}

impl Credentials {
    /// Returns the credentials of the process at the other end of `stream`.
    pub fn of_peer(stream: &UnixStream) -> io::Result<Self> {
        let peer = getsockopt(stream, PeerCredentials)?;
        Ok(Self { user: peer.uid(), pid: Some(peer.pid()).filter(|pid| *pid > 0) })
    }
}
