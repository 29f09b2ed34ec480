//! The `ping` probe: ICMP echo (RFC 792, RFC 4443), through a ping socket or else a raw one.
//!
//! A ping socket needs a group in `net.ipv4.ping_group_range`, for IPv6 too, and the kernel sets
//! its identifier (icmp(7)). A raw socket needs `CAP_NET_RAW`, and with IPv4 it receives the IP
//! header (raw(7)). Both are connected, so they receive from the target only.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_config::settings::percent;
use quorate_system::clock::Stopwatch;
use quorate_system::connect;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::net::{SocketType, ipproto};

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::{Client, ClientError, FailedAttempt, addresses, nonce};

/// Most requests to each address.
const REQUESTS_MAX: u8 = 3;
/// Longest pause between them.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The requests of a probe that measures loss, and the longest pause between them.
const LOSS_REQUESTS: u8 = 20;
const LOSS_PAUSE_MAX: Duration = Duration::from_millis(200);
const PHASES: &str = "probe_icmp_duration_seconds";

pub(super) fn probe(client: Client<'_>, host: &str, evidence: &mut Evidence<'_>) -> ProbeFinding {
    let watch = Stopwatch::start();
    let addresses = addresses::of(client, host, 0)?;
    let lookup = watch.elapsed();
    evidence.phase(PHASES, "resolve", lookup);
    let address = addresses::in_groups(client, &addresses, |client, group| {
        echo(client, host, group, evidence)
    })?;
    evidence.address(address, lookup);
    Ok(format!("reply from {}", address.ip()))
}

/// The first of `addresses` that replies. With `expect.loss`, that address gets all requests.
fn echo(
    client: Client<'_>,
    host: &str,
    addresses: &[SocketAddr],
    evidence: &mut Evidence<'_>,
) -> Result<SocketAddr, ClientError> {
    let watch = Stopwatch::start();
    let payload = nonce()?;
    let mut sockets = Vec::new();
    let mut failure = None;
    let mut fail = |error: ClientError| failure = Some(error.or_earlier(failure.take()));
    for &address in addresses {
        open(address).map_or_else(&mut fail, |socket| sockets.push((address, socket)));
    }
    evidence.phase(PHASES, "setup", watch.elapsed());
    let loss_max_ppm = evidence.probe.expect.loss_ppm;
    let left = client.deadline.left();
    let (requests, needed, pause) = match loss_max_ppm {
        // Half of the time remains for the last reply.
        Some(_) => {
            (LOSS_REQUESTS, LOSS_REQUESTS, LOSS_PAUSE_MAX.min(left / 2 / u32::from(LOSS_REQUESTS)))
        }
        None => (REQUESTS_MAX, 1, PAUSE_MAX.min(left / u32::from(REQUESTS_MAX))),
    };
    let mut sent = Vec::new();
    let mut answered = BTreeSet::new();
    let mut responder = None;
    for number in 0..requests {
        sent.push(Stopwatch::start());
        sockets.retain(|(address, socket)| {
            let outcome = socket.send(&request(*address, number, &payload));
            outcome.map_err(|error| fail(cannot_ping(*address, &error))).is_ok()
        });
        let until = match evidence.round_trip {
            _ if number + 1 < requests => Deadline::after(pause),
            Some(round_trip) => Deadline::after(PAUSE_MAX + round_trip * 2),
            None => client.deadline,
        };
        while !sockets.is_empty() {
            let all = sockets.iter().map(|(_, socket)| socket);
            let ready = wait_for_first(all, Interest::Reading, until.min(client.deadline));
            let Some(index) = ready.map_err(|it| ClientError::io("cannot wait", &it))? else {
                break;
            };
            let address = sockets[index].0;
            let mut packet = [0; 128];
            match sockets[index].1.recv(&mut packet) {
                Ok(count) => {
                    let reply = reply_number(&packet[..count], &payload);
                    let Some(reply) = reply.filter(|it| *it < sent.len()) else { continue };
                    if responder.replace(address).is_none() {
                        let round_trip = *evidence.round_trip.insert(sent[reply].elapsed());
                        evidence.phase(PHASES, "rtt", round_trip);
                        sockets = vec![sockets.swap_remove(index)];
                    }
                    answered.insert(reply);
                    if answered.len() == usize::from(needed) {
                        return Ok(address);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => fail(cannot_ping(sockets.remove(index).0, &error)),
            }
        }
    }
    if let Some((address, limit_ppm)) = responder.zip(loss_max_ppm) {
        let lost_ppm = (sent.len() - answered.len()) as u64 * 1_000_000 / u64::from(requests);
        if lost_ppm > limit_ppm {
            let [lost, limit] = [lost_ppm, limit_ppm].map(percent::show);
            evidence.warn(format!(
                "{lost} of {requests} echo requests were lost, expected at most {limit}"
            ));
        }
        return Ok(address);
    }
    if sockets.is_empty()
        && let Some(failure) = failure
    {
        return Err(failure);
    }
    let silent = format!("no reply from {host} to {requests} echo requests");
    Err(ClientError::remote(silent).of(FailedAttempt::Ping))
}

fn open(address: SocketAddr) -> Result<UdpSocket, ClientError> {
    let protocol = Some(if address.is_ipv4() { ipproto::ICMP } else { ipproto::ICMPV6 });
    let socket = |kind| connect::socket(address, kind, protocol);
    let socket = match socket(SocketType::DGRAM).or_else(|_| socket(SocketType::RAW)) {
        Ok(socket) => UdpSocket::from(socket),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(ClientError::local(
                "the node is not permitted to send ICMP echo requests; allow it with sysctl -w \
                 net.ipv4.ping_group_range=\"0 2147483647\", or give the daemon CAP_NET_RAW",
            ));
        }
        Err(error) => return Err(ClientError { is_local: true, ..cannot_ping(address, &error) }),
    };
    socket.connect(address).map_err(|error| cannot_ping(address, &error))?;
    Ok(socket)
}

fn cannot_ping(address: SocketAddr, error: &io::Error) -> ClientError {
    ClientError::io(&format!("cannot ping {}", address.ip()), error).of(FailedAttempt::Ping)
}

fn request(address: SocketAddr, number: u8, payload: &[u8; 16]) -> Vec<u8> {
    let kind = if address.is_ipv4() { 8 } else { 128 };
    let mut packet = [&[kind, 0, 0, 0, payload[0], payload[1], 0, number][..], payload].concat();
    // The checksum of RFC 1071. For ICMPv6 the kernel computes it (RFC 3542, section 3.1).
    if address.is_ipv4() {
        let sum = packet.chunks(2).fold(0_u16, |sum, pair| {
            let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([pair[0], pair[1]]));
            sum + u16::from(carry)
        });
        packet[2..4].copy_from_slice(&(!sum).to_be_bytes());
    }
    packet
}

/// The sequence number of `packet`, if it is an echo reply with that payload.
pub fn reply_number(packet: &[u8], payload: &[u8]) -> Option<usize> {
    let header = match *packet.first()? {
        first @ 0x45..=0x4f => usize::from(first & 15) * 4,
        _ => 0,
    };
    match packet.get(header..)? {
        [0 | 129, 0, _, _, _, _, 0, number, rest @ ..] if rest == payload => Some((*number).into()),
        _ => None,
    }
}
