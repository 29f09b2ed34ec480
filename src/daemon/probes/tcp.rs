//! The `tcp` probe: whether a port accepts a connection.

use std::net::{SocketAddr, TcpStream};

use super::{ClientError, FailedAttempt};
use crate::system::connect::{Race, RaceEvent};
use crate::system::poll::Deadline;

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
                let error = ClientError::io(&format!("cannot connect to {address}"), &error);
                failure = Some(error.of(FailedAttempt::Connect).or_earlier(failure));
            }
            RaceEvent::Woken | RaceEvent::Exhausted => {
                return Err(failure.unwrap_or(ClientError::remote("the name has no address")));
            }
        }
    }
}
