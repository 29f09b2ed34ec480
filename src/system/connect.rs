//! Non-blocking sockets, and the race between the addresses of one name (RFC 8305): each attempt
//! starts shortly after the previous one, without waiting for it to fail.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, socket_with, sockopt};

use crate::poll::{Deadline, Interest, Waker, wait_for_any, wait_for_first};

/// The Connection Attempt Delay (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// TCP connection attempts to several addresses.
#[derive(Debug)]
pub struct Race {
    untried: VecDeque<SocketAddr>,
    attempts: Vec<Attempt>,
    next_at: Deadline,
}

#[derive(Debug)]
struct Attempt {
    target: SocketAddr,
    socket: TcpStream,
    until: Deadline,
}

/// The next thing that happened in a race. The other attempts continue.
#[derive(Debug)]
pub enum RaceEvent {
    Connected(TcpStream, SocketAddr),
    Failed(SocketAddr, io::Error),
    /// The waker was set, and has been cleared.
    Woken,
    /// No address is left.
    Exhausted,
}

impl Race {
    /// The addresses are tried in this order.
    pub fn new(addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        let untried = addresses.into_iter().collect();
        Self { untried, attempts: Vec::new(), next_at: Deadline::now() }
    }

    /// Waits for the next event. `prepare` sets the options of each new socket before it connects,
    /// and returns the time at which that attempt fails.
    pub fn step(
        &mut self,
        prepare: impl Fn(&TcpStream, SocketAddr) -> io::Result<Deadline>,
        waker: Option<&Waker>,
    ) -> RaceEvent {
        loop {
            if let Some(index) = self.attempts.iter().position(|it| it.until.has_passed()) {
                let target = self.attempts.remove(index).target;
                return self.failed(target, io::ErrorKind::TimedOut.into());
            }
            if (self.attempts.is_empty() || self.next_at.has_passed())
                && let Some(target) = self.untried.pop_front()
                && let Err(error) = self.start(target, &prepare)
            {
                return self.failed(target, error);
            }
            let next_at = if self.untried.is_empty() { None } else { Some(self.next_at) };
            let Some(until) = self.attempts.iter().map(|it| it.until).chain(next_at).min() else {
                return RaceEvent::Exhausted;
            };
            let sockets: Vec<&TcpStream> = self.attempts.iter().map(|it| &it.socket).collect();
            let ready = match waker {
                Some(waker) => wait_for_any(&sockets, Interest::Writing, waker, Some(until))
                    .map(|ready| (ready.sockets.first().copied(), ready.waker)),
                None => wait_for_first(sockets, Interest::Writing, until).map(|it| (it, false)),
            };
            match ready {
                Ok((_, true)) => return RaceEvent::Woken,
                Ok((Some(index), false)) => return self.finish(index),
                Ok((None, false)) => {}
                Err(error) => {
                    let target = self.attempts.remove(0).target;
                    return self.failed(target, error);
                }
            }
        }
    }

    fn start(
        &mut self,
        target: SocketAddr,
        prepare: impl Fn(&TcpStream, SocketAddr) -> io::Result<Deadline>,
    ) -> io::Result<()> {
        let socket = TcpStream::from(socket(target, SocketType::STREAM, None)?);
        let until = prepare(&socket, target)?;
        start_connecting(&socket, target)?;
        self.attempts.push(Attempt { target, socket, until });
        self.next_at = Deadline::after(ATTEMPT_DELAY);
        Ok(())
    }

    fn finish(&mut self, index: usize) -> RaceEvent {
        let Attempt { target, socket, .. } = self.attempts.remove(index);
        match sockopt::socket_error(&socket).and_then(|outcome| outcome) {
            Ok(()) => RaceEvent::Connected(socket, target),
            Err(error) => self.failed(target, error.into()),
        }
    }

    /// After a failure, the next address is tried at once.
    fn failed(&mut self, target: SocketAddr, error: io::Error) -> RaceEvent {
        self.next_at = Deadline::now();
        RaceEvent::Failed(target, error)
    }
}

/// A non-blocking socket of the family of `address`.
pub fn socket(
    address: SocketAddr,
    kind: SocketType,
    protocol: Option<Protocol>,
) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    Ok(socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, protocol)?)
}

/// The socket becomes writable when the attempt has succeeded or failed.
pub fn start_connecting(socket: impl AsFd, address: SocketAddr) -> io::Result<()> {
    match rustix::net::connect(socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS | Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
