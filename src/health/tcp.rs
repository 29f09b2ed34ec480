//! The `tcp` probe, which checks that a port accepts connections.

use std::io;
use std::net::{SocketAddr, TcpStream};

use crossbeam_channel::{Receiver, bounded};
use quorate_settings::host_port::HostPort;
use quorate_settings::resolve::resolved;
use quorate_system::connect::{Race, RaceEvent};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;

use super::{ClientError, FailedAttempt, ProbeFinding, mysql};

/// Probes one TCP target. The host name is resolved by getaddrinfo(3), which has no timeout and
/// therefore runs on a separate thread.
#[derive(Debug, Default)]
pub struct TcpConnector {
    /// A name lookup that an earlier probe started and stopped waiting for. The next probe waits
    /// for this lookup instead of starting another one.
    lookup: Option<Receiver<io::Result<Vec<SocketAddr>>>>,
}

impl TcpConnector {
    pub fn probe(&mut self, target: &HostPort, deadline: Deadline) -> ProbeFinding {
        let socket = self.open(target, deadline)?;
        if target.port == mysql::PORT {
            mysql::close(socket, Vec::new(), deadline);
        }
        Ok("connected".into())
    }

    /// Connects to `target`, and returns a non-blocking socket.
    pub fn open(
        &mut self,
        target: &HostPort,
        deadline: Deadline,
    ) -> Result<TcpStream, ClientError> {
        let addresses = match target.host.parse() {
            Ok(ip) => vec![SocketAddr::new(ip, target.port)],
            Err(_) => self.resolve(target, deadline)?,
        };
        connect(&addresses, deadline).map(|(_, socket)| socket)
    }

    fn resolve(
        &mut self,
        target: &HostPort,
        deadline: Deadline,
    ) -> Result<Vec<SocketAddr>, ClientError> {
        let lookup = match self.lookup.take() {
            Some(lookup) => lookup,
            None => {
                let (sender, lookup) = bounded(1);
                let address = target.to_string();
                // The send fails only if the probe has been removed in the meantime.
                spawn("resolve", move || sender.send(resolved(&address)).ok()).map_err(
                    |error| ClientError::local(format!("{error}; raise the limit on tasks")),
                )?;
                lookup
            }
        };

        let found = match lookup.recv_timeout(deadline.left()) {
            Ok(found) => found,
            Err(_) => {
                // Keep the unfinished lookup for the next probe.
                self.lookup = Some(lookup);
                Err(io::ErrorKind::TimedOut.into())
            }
        };
        found.map_err(|error| ClientError::io(&format!("cannot resolve {}", target.host), &error))
    }
}

/// Connects to the first of `addresses` that answers. Returns that address and a non-blocking
/// socket.
pub fn connect(
    addresses: &[SocketAddr],
    deadline: Deadline,
) -> Result<(SocketAddr, TcpStream), ClientError> {
    let mut race = Race::new(addresses.iter().copied());
    let mut failure = None;

    loop {
        // The closure prepares each new socket, and returns the deadline of its attempt.
        match race.step(|socket, _| socket.set_nodelay(true).map(|()| deadline), None) {
            RaceEvent::Connected(socket, address) => return Ok((address, socket)),
            RaceEvent::Failed(address, _) if deadline.has_passed() => {
                let error = ClientError::remote(format!("timed out connecting to {address}"));
                return Err(error.of(FailedAttempt::Connect));
            }
            RaceEvent::Failed(address, error) => {
                let mut error = ClientError::io(&format!("cannot connect to {address}"), &error);
                // `ClientError::io` treats `EADDRNOTAVAIL` as a missing route. That is right for
                // IPv6, where the error means that this node has no IPv6 address. For IPv4 it means
                // that no local port is free, so clear `lacks_route`.
                if error.is_local && address.is_ipv4() {
                    error.lacks_route = false;
                }
                failure = Some(error.of(FailedAttempt::Connect).or_earlier(failure));
            }
            // All addresses have failed. `Woken` cannot occur, because `step` gets no waker.
            RaceEvent::Woken | RaceEvent::Exhausted => {
                return Err(failure.unwrap_or(ClientError::remote("the name has no address")));
            }
        }
    }
}
