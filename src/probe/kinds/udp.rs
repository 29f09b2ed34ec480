//! The `udp` probe: a datagram, and the first one in reply. Silence is down, since it does not
//! distinguish a server from a firewall.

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

/// Most datagrams to each address.
const REQUESTS_MAX: u32 = 3;
/// Longest pause between them.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// No datagram is longer, so each is read whole.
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
    let silent =
        || ClientError::remote(format!("no reply from {} to {REQUESTS_MAX} datagrams", to.address));
    let reply = addresses::in_groups(client, &addresses, |client, group| {
        exchange(client, group, &request)?.ok_or_else(silent)
    });
    let (address, answer) = match reply {
        Ok(reply) => reply,
        Err(error) if error.is_local || error.lacks_route => return Err(error),
        Err(error) => return Err(evidence.refute(error.message)),
    };
    evidence.round_trip = Some(watch.elapsed());
    evidence.address(address, lookup);
    evidence.has_answer = true;
    let reason = format!("reply of {} bytes from {address}", answer.len());
    evidence.answer = if to.is_hex { udp::to_hex(&answer).into_bytes() } else { answer };
    evidence.check_answer().map(|()| reason)
}

/// The first reply of any address, if one arrives in time.
fn exchange(
    client: Client<'_>,
    addresses: &[SocketAddr],
    request: &[u8],
) -> Result<Option<(SocketAddr, Vec<u8>)>, ClientError> {
    let mut sockets = Vec::new();
    let mut failure = None;
    let mut fail = |address: SocketAddr, error: io::Error| {
        let error = ClientError::io(&format!("cannot reach {address}"), &error);
        failure = Some(error.or_earlier(failure.take()));
    };
    for &address in addresses {
        match open(address) {
            Ok(socket) => sockets.push((address, socket)),
            Err(error) => fail(address, error),
        }
    }
    let pause = PAUSE_MAX.min(client.deadline.left() / REQUESTS_MAX);
    for number in 1..=REQUESTS_MAX {
        sockets.retain(|(to, socket)| socket.send(request).map_err(|it| fail(*to, it)).is_ok());
        let until = if number == REQUESTS_MAX { client.deadline } else { Deadline::after(pause) };
        while !sockets.is_empty() {
            let all = sockets.iter().map(|(_, socket)| socket);
            let ready = wait_for_first(all, Interest::Reading, until.min(client.deadline));
            let ready = ready.map_err(|it| ClientError::local(format!("cannot wait: {it}")))?;
            let Some(index) = ready else { break };
            let mut answer = vec![0; DATAGRAM_BYTES_MAX];
            match sockets[index].1.recv(&mut answer) {
                Ok(count) => return Ok(Some((sockets[index].0, answer[..count].to_vec()))),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => fail(sockets.remove(index).0, error),
            }
        }
    }
    if sockets.is_empty()
        && let Some(failure) = failure
    {
        return Err(failure);
    }
    Ok(None)
}

/// A connected socket receives only from its peer, and reports a closed port (udp(7)).
fn open(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::from(connect::socket(address, SocketType::DGRAM, None)?);
    socket.connect(address).map(|()| socket)
}
