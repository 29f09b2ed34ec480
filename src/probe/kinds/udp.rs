//! The `udp` probe, which sends a datagram and checks the first reply. A target that does not reply
//! counts as down, because a silent server cannot be distinguished from a firewall.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_system::clock::Stopwatch;
use quorate_system::connect;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::net::SocketType;

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::{Client, ClientError, addresses};
use crate::settings::udp::{self, UdpProbe};

/// The maximum number of datagrams that are sent to each address.
const REQUESTS_MAX: u32 = 3;
/// The longest pause between two datagrams.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The size of the receive buffer. It exceeds the largest UDP datagram, so no reply is truncated.
const DATAGRAM_BYTES_MAX: usize = 1 << 16;

pub(super) fn probe(
    client: Client<'_>,
    to: &UdpProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let text = client.context.contents(&to.send).map_err(ClientError::local)?;
    let request = if to.is_hex { udp::from_hex(&text) } else { Some(text.clone().into_bytes()) };
    let request = request.ok_or_else(|| {
        ClientError::local("the file of `send` is not pairs of hexadecimal digits; correct it")
    })?;
    evidence.hide_words(&text);

    let watch = Stopwatch::start();
    let addresses = addresses::of(client, &to.address.host, to.address.port)?;
    let lookup = watch.elapsed();

    evidence.transcript.push(format!("> {} bytes", request.len()));
    let watch = Stopwatch::start();
    let no_reply =
        || ClientError::remote(format!("no reply from {} to {REQUESTS_MAX} datagrams", to.address));
    let reply = addresses::in_groups(client, &addresses, |client, group| {
        exchange(client, group, &request)?.ok_or_else(no_reply)
    });
    let (address, answer) = match reply {
        Ok(reply) => reply,
        Err(error) if error.is_local || error.lacks_route => return Err(error),
        // No reply has come, or the port is closed. `unexpected_response` marks this as a definite
        // failure of the target. A check with `invert` needs such a definite failure in order to be
        // up.
        Err(error) => return Err(evidence.unexpected_response(error.message)),
    };

    evidence.round_trip = Some(watch.elapsed());
    evidence.address(address, lookup);
    evidence.has_answer = true;
    let reason = format!("reply of {} bytes from {address}", answer.len());
    evidence.answer = if to.is_hex { udp::to_hex(&answer).into_bytes() } else { answer };
    evidence.check_answer().map(|()| reason)
}

/// An address of the target, and the socket that is connected to it.
struct UdpTarget {
    address: SocketAddr,
    socket: UdpSocket,
}

/// Sends `request` to all `addresses`, with retries. Returns the first reply and its sender, or
/// `None` if no reply arrives before the deadline.
fn exchange(
    client: Client<'_>,
    addresses: &[SocketAddr],
    request: &[u8],
) -> Result<Option<(SocketAddr, Vec<u8>)>, ClientError> {
    // An address is dropped when its socket fails. `failure` keeps the most informative error.
    let mut targets = Vec::new();
    let mut failure = None;
    let mut record_failure = |address: SocketAddr, error: io::Error| {
        let error = ClientError::io(&format!("cannot reach {address}"), &error);
        failure = Some(error.or_earlier(failure.take()));
    };
    for &address in addresses {
        match open(address) {
            Ok(socket) => targets.push(UdpTarget { address, socket }),
            Err(error) => record_failure(address, error),
        }
    }

    let pause = PAUSE_MAX.min(client.deadline.left() / REQUESTS_MAX);
    for number in 1..=REQUESTS_MAX {
        targets.retain(|target| match target.socket.send(request) {
            Ok(_) => true,
            Err(error) => {
                record_failure(target.address, error);
                false
            }
        });

        // Wait for a reply until the next datagram is due. After the last datagram, wait until the
        // deadline.
        let until = if number == REQUESTS_MAX { client.deadline } else { Deadline::after(pause) };
        while !targets.is_empty() {
            let all = targets.iter().map(|target| &target.socket);
            let ready = wait_for_first(all, Interest::Reading, until.min(client.deadline));
            let ready = ready.map_err(|it| ClientError::local(format!("cannot wait: {it}")))?;
            let Some(index) = ready else { break };

            let mut answer = vec![0; DATAGRAM_BYTES_MAX];
            match targets[index].socket.recv(&mut answer) {
                Ok(count) => return Ok(Some((targets[index].address, answer[..count].to_vec()))),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => record_failure(targets.remove(index).address, error),
            }
        }
    }

    // Report a socket error only if every address has failed with one.
    if targets.is_empty()
        && let Some(failure) = failure
    {
        return Err(failure);
    }
    Ok(None)
}

/// Opens a UDP socket that is connected to `address`. A connected socket receives only from its
/// peer, and reports a closed port as an error (udp(7)).
fn open(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::from(connect::socket(address, SocketType::DGRAM, None)?);
    socket.connect(address).map(|()| socket)
}
