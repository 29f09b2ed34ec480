//! The `tcp` probe: whether a port accepts a connection.

use std::io;
use std::net::{SocketAddr, TcpStream};

use crossbeam_channel::{Receiver, bounded};
use quorate_config::settings::host_port::HostPort;
use quorate_system::connect::{Race, RaceEvent};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;

use super::{ClientError, FailedAttempt, ProbeFinding};
use crate::network::socket::resolved;

/// Connects to one target, whose name the C library resolves. getaddrinfo(3) has no deadline, so it
/// runs on a thread of its own.
#[derive(Debug, Default)]
pub(crate) struct TcpConnector {
    /// The lookup that an earlier probe has left behind. No other one is started until it ends.
    lookup: Option<Receiver<io::Result<Vec<SocketAddr>>>>,
}

impl TcpConnector {
    pub(crate) fn probe(&mut self, target: &HostPort, deadline: Deadline) -> ProbeFinding {
        let addresses = match target.host.parse() {
            Ok(ip) => vec![SocketAddr::new(ip, target.port)],
            Err(_) => self.resolve(target, deadline)?,
        };
        connect(&addresses, deadline).map(|_| "connected".into())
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
                // Sending fails only if the probe has been removed meanwhile.
                spawn("resolve", move || sender.send(resolved(&address)).ok()).map_err(
                    |error| ClientError::local(format!("{error}; raise the limit on tasks")),
                )?;
                lookup
            }
        };
        let found = lookup.recv_timeout(deadline.left()).unwrap_or_else(|_| {
            self.lookup = Some(lookup);
            Err(io::ErrorKind::TimedOut.into())
        });
        found.map_err(|error| ClientError::io(&format!("cannot resolve {}", target.host), &error))
    }
}

/// A non-blocking connection to the first of `addresses` that answers.
pub fn connect(
    addresses: &[SocketAddr],
    deadline: Deadline,
) -> Result<(SocketAddr, TcpStream), ClientError> {
    let mut race = Race::new(addresses.iter().copied());
    let mut failure = None;
    loop {
        match race.step(|socket, _| socket.set_nodelay(true).map(|()| deadline), None) {
            RaceEvent::Connected(socket, address) => return Ok((address, socket)),
            RaceEvent::Failed(address, _) if deadline.has_passed() => {
                let error = ClientError::remote(format!("timed out connecting to {address}"));
                return Err(error.of(FailedAttempt::Connect));
            }
            RaceEvent::Failed(address, error) => {
                let mut error = ClientError::io(&format!("cannot connect to {address}"), &error);
                // Every node has IPv4, so there EADDRNOTAVAIL means that no port is free.
                error.lacks_route &= !error.is_local || address.is_ipv6();
                failure = Some(error.of(FailedAttempt::Connect).or_earlier(failure));
            }
            RaceEvent::Woken | RaceEvent::Exhausted => {
                return Err(failure.unwrap_or(ClientError::remote("the name has no address")));
            }
        }
    }
}
