//! Opens non-blocking TCP connections, and races the addresses of a host against each other ("Happy
//! Eyeballs", RFC 8305). Each attempt starts shortly after the previous one, without waiting for it
//! to fail.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, socket_with, sockopt};

use crate::poll::{Deadline, Interest, Waker, wait_for_any, wait_for_first};

/// The time between the starts of two consecutive connection attempts ("Connection Attempt Delay"
/// in RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// TCP connection attempts to several addresses.
#[derive(Debug)]
pub struct Race {
    /// The addresses that have not been tried yet.
    untried: VecDeque<SocketAddr>,
    /// The pending attempts, oldest first.
    attempts: Vec<Attempt>,
    /// The time at which the next address is tried, even if earlier attempts are still pending.
    next_at: Deadline,
}

#[derive(Debug)]
struct Attempt {
    target: SocketAddr,
    socket: TcpStream,
    /// The time at which this attempt times out.
    until: Deadline,
}

/// The reason why a wait for the pending attempts has ended.
enum Wakeup {
    /// The waker was triggered.
    Waker,
    /// The attempt with this index has succeeded or failed.
    Finished(usize),
    /// The deadline of the wait has passed.
    Timeout,
}

/// An event that `Race::step` returns. Pending attempts continue after it.
#[derive(Debug)]
pub enum RaceEvent {
    Connected(TcpStream, SocketAddr),
    Failed(SocketAddr, io::Error),
    /// The waker interrupted the wait, and has been reset.
    Woken,
    /// All addresses have been tried, and no attempt is pending.
    Exhausted,
}

impl Race {
    /// Creates a race that tries `addresses` in the given order.
    pub fn new(addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        let untried = addresses.into_iter().collect();
        Self { untried, attempts: Vec::new(), next_at: Deadline::now() }
    }

    /// Waits for the next event. `prepare` sets the options of each new socket before it connects,
    /// and returns the deadline of that attempt.
    pub fn step(
        &mut self,
        prepare: impl Fn(&TcpStream, SocketAddr) -> io::Result<Deadline>,
        waker: Option<&Waker>,
    ) -> RaceEvent {
        loop {
            // Report an attempt that has timed out.
            if let Some(index) = self.attempts.iter().position(|attempt| attempt.until.has_passed())
            {
                let target = self.attempts.remove(index).target;
                return self.failed(target, io::ErrorKind::TimedOut.into());
            }

            // Start another attempt if none is pending, or if the attempt delay has elapsed.
            if (self.attempts.is_empty() || self.next_at.has_passed())
                && let Some(target) = self.untried.pop_front()
                && let Err(error) = self.start(target, &prepare)
            {
                return self.failed(target, error);
            }

            // Wait no longer than until an attempt times out or the next one is due.
            let next_at = if self.untried.is_empty() { None } else { Some(self.next_at) };
            let Some(until) =
                self.attempts.iter().map(|attempt| attempt.until).chain(next_at).min()
            else {
                return RaceEvent::Exhausted;
            };

            match self.wait(until, waker) {
                Ok(Wakeup::Waker) => return RaceEvent::Woken,
                Ok(Wakeup::Finished(index)) => return self.finish(index),
                // An attempt has timed out, or the next one is due. The next iteration of the loop
                // handles that.
                Ok(Wakeup::Timeout) => {}
                // The wait itself failed. Fail the oldest attempt, so that the race makes progress.
                Err(error) => {
                    let target = self.attempts.remove(0).target;
                    return self.failed(target, error);
                }
            }
        }
    }

    /// Waits until an attempt finishes, `waker` is triggered, or `until` passes. The waker takes
    /// precedence over a finished attempt.
    fn wait(&self, until: Deadline, waker: Option<&Waker>) -> io::Result<Wakeup> {
        let sockets: Vec<&TcpStream> =
            self.attempts.iter().map(|attempt| &attempt.socket).collect();

        let finished = match waker {
            Some(waker) => {
                let ready = wait_for_any(&sockets, Interest::Writing, waker, Some(until))?;
                if ready.waker {
                    return Ok(Wakeup::Waker);
                }
                ready.sockets.first().copied()
            }
            None => wait_for_first(sockets, Interest::Writing, until)?,
        };
        Ok(finished.map_or(Wakeup::Timeout, Wakeup::Finished))
    }

    /// Starts an attempt to connect to `target`, and schedules the next attempt.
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

    /// Removes the attempt whose socket has become writable, and returns its result.
    fn finish(&mut self, index: usize) -> RaceEvent {
        let Attempt { target, socket, .. } = self.attempts.remove(index);
        // The outer result is that of getsockopt(2), and the inner one that of the connection
        // attempt.
        match sockopt::socket_error(&socket).and_then(|outcome| outcome) {
            Ok(()) => RaceEvent::Connected(socket, target),
            Err(error) => self.failed(target, error.into()),
        }
    }

    /// Returns the event for a failed attempt, and schedules the next address immediately.
    fn failed(&mut self, target: SocketAddr, error: io::Error) -> RaceEvent {
        self.next_at = Deadline::now();
        RaceEvent::Failed(target, error)
    }
}

/// Creates a non-blocking socket for the address family of `address`.
pub fn socket(
    address: SocketAddr,
    kind: SocketType,
    protocol: Option<Protocol>,
) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    Ok(socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, protocol)?)
}

/// Starts a non-blocking connect. The socket becomes writable when the attempt succeeds or fails.
pub fn start_connecting(socket: impl AsFd, address: SocketAddr) -> io::Result<()> {
    match rustix::net::connect(socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS | Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Reorders addresses so that IPv4 and IPv6 alternate (RFC 8305, section 4), and keeps the
/// resolver's order within each family.
///
/// Only the first few addresses are used, so many addresses of one family could otherwise crowd out
/// the other family.
pub fn interleave_families(found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_v6 = found.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|address| address.is_ipv6() == first_is_v6);

    let mut both = Vec::with_capacity(first.len() + second.len());
    for index in 0..first.len().max(second.len()) {
        both.extend(first.get(index).copied());
        both.extend(second.get(index).copied());
    }
    both
}

/// Returns a short message for a common socket error, or the system's message for any other error.
pub fn in_words(error: &io::Error) -> String {
    use io::ErrorKind as Kind;
    let messages = [
        (Kind::ConnectionRefused, "connection refused"),
        (Kind::HostUnreachable, "no route"),
        (Kind::NetworkUnreachable, "no route"),
        (Kind::TimedOut, "no answer"),
        (Kind::ConnectionReset, "connection reset by the other side"),
        (Kind::AddrNotAvailable, "this machine does not have the address that it listens on"),
        (Kind::BrokenPipe, "connection reset by the other side"),
    ];

    let message = messages.iter().find(|(kind, _)| *kind == error.kind());
    message.map_or_else(|| error.to_string(), |(_, message)| (*message).to_owned())
}
