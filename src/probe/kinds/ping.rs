//! The `ping` probe, which sends ICMP echo requests (RFC 792, RFC 4443). It uses a ping socket if
//! possible, and otherwise a raw socket.
//!
//! A ping socket requires that a group of the process is in `net.ipv4.ping_group_range`, even for
//! IPv6. The kernel sets the ICMP identifier for such a socket (icmp(7)). A raw socket requires
//! `CAP_NET_RAW`, and with IPv4 it also receives the IP header (raw(7)). Either socket is
//! connected, so it receives packets from the target only.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_settings::percent;
use quorate_system::clock::Stopwatch;
use quorate_system::connect;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::net::{SocketType, ipproto};

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::{Client, ClientError, FailedAttempt, addresses, nonce};

/// The maximum number of echo requests to each address, unless the probe measures packet loss.
const REQUESTS_MAX: u8 = 3;
/// The longest pause between two echo requests.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The number of echo requests in a probe that measures packet loss.
const LOSS_REQUESTS: u8 = 20;
/// The longest pause between two echo requests in a probe that measures packet loss.
const LOSS_PAUSE_MAX: Duration = Duration::from_millis(200);
/// The name of the metric that records the duration of each phase of the probe.
const PHASES: &str = "probe_icmp_duration_seconds";

/// How many echo requests a probe sends, and how fast.
struct EchoSchedule {
    requests: u8,
    /// The number of replies after which the probe ends early.
    replies_needed: u8,
    /// The time between two requests.
    pause: Duration,
}

impl EchoSchedule {
    /// Returns the schedule for a probe that has the time `left` until its deadline.
    fn new(measures_loss: bool, left: Duration) -> Self {
        if measures_loss {
            // Send all requests in the first half of the remaining time. The second half is left
            // for the last reply to arrive.
            let pause = LOSS_PAUSE_MAX.min(left / 2 / u32::from(LOSS_REQUESTS));
            Self { requests: LOSS_REQUESTS, replies_needed: LOSS_REQUESTS, pause }
        } else {
            let pause = PAUSE_MAX.min(left / u32::from(REQUESTS_MAX));
            Self { requests: REQUESTS_MAX, replies_needed: 1, pause }
        }
    }
}

/// An address, and the ICMP socket that is connected to it.
struct PingTarget {
    address: SocketAddr,
    socket: UdpSocket,
}

/// The addresses that are being pinged. An address is removed when its socket fails.
struct PingGroup {
    targets: Vec<PingTarget>,
    /// The most informative of the errors that have occurred at any address.
    failure: Option<ClientError>,
}

impl PingGroup {
    /// Opens a socket for each of `addresses`.
    fn open(addresses: &[SocketAddr]) -> Self {
        let mut targets = Vec::new();
        let mut failure = None;
        for &address in addresses {
            match open(address) {
                Ok(socket) => targets.push(PingTarget { address, socket }),
                Err(error) => failure = Some(error.or_earlier(failure)),
            }
        }
        Self { targets, failure }
    }

    /// Sends the echo request with the sequence number `number` to every address.
    fn send(&mut self, number: u8, payload: &[u8; 16]) {
        let failure = &mut self.failure;
        self.targets.retain(|target| {
            let outcome = target.socket.send(&request(target.address, number, payload));
            if let Err(error) = &outcome {
                *failure = Some(cannot_ping(target.address, error).or_earlier(failure.take()));
            }
            outcome.is_ok()
        });
    }

    /// Waits until a socket is readable, and returns its index in `targets`. Returns `None` if
    /// `until` has passed, or if no address is left.
    fn wait(&self, until: Deadline) -> Result<Option<usize>, ClientError> {
        if self.targets.is_empty() {
            return Ok(None);
        }
        let sockets = self.targets.iter().map(|target| &target.socket);
        wait_for_first(sockets, Interest::Reading, until)
            .map_err(|error| ClientError::io("cannot wait", &error))
    }

    /// Receives one packet from the target at `index`. Returns the packet's sequence number if it
    /// is an echo reply that carries `payload`.
    fn receive(&mut self, index: usize, payload: &[u8; 16]) -> Option<usize> {
        let mut packet = [0; 128];
        match self.targets[index].socket.recv(&mut packet) {
            Ok(count) => reply_number(&packet[..count], payload),
            Err(error) if error.kind() == ErrorKind::WouldBlock => None,
            Err(error) => {
                let address = self.targets.remove(index).address;
                self.failure = Some(cannot_ping(address, &error).or_earlier(self.failure.take()));
                None
            }
        }
    }
}

/// Resolves `host` and pings its addresses. A reply from any address counts as success.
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

/// Pings all `addresses` in parallel, and returns the first address that replies. If `expect.loss`
/// is set, that address also gets the remaining requests, to measure the packet loss.
fn echo(
    client: Client<'_>,
    host: &str,
    addresses: &[SocketAddr],
    evidence: &mut Evidence<'_>,
) -> Result<SocketAddr, ClientError> {
    let watch = Stopwatch::start();
    let payload = nonce()?;
    let mut group = PingGroup::open(addresses);
    evidence.phase(PHASES, "setup", watch.elapsed());

    let loss_max_ppm = evidence.probe.expect.loss_ppm;
    let EchoSchedule { requests, replies_needed, pause } =
        EchoSchedule::new(loss_max_ppm.is_some(), client.deadline.left());

    // `sent` has a stopwatch for each request. `answered` has the sequence numbers of the replies.
    // `responder` is the first address that replied.
    let mut sent = Vec::new();
    let mut answered = BTreeSet::new();
    let mut responder = None;
    for number in 0..requests {
        sent.push(Stopwatch::start());
        group.send(number, &payload);

        // Decide how long to wait for replies. Normally, that is until the next request is due.
        // After the last request, wait for `PAUSE_MAX` plus two round trips, or until the deadline
        // if no round trip has been measured.
        let until = match evidence.round_trip {
            _ if number + 1 < requests => Deadline::after(pause),
            Some(round_trip) => Deadline::after(PAUSE_MAX + round_trip * 2),
            None => client.deadline,
        };

        while let Some(index) = group.wait(until.min(client.deadline))? {
            let address = group.targets[index].address;
            let Some(reply) = group.receive(index, &payload) else { continue };
            // Ignore a reply to a request that has not been sent.
            let Some(since_request) = sent.get(reply) else { continue };

            // The first reply determines the latency. Only its sender is pinged from here on.
            if responder.is_none() {
                responder = Some(address);
                let round_trip = since_request.elapsed();
                evidence.round_trip = Some(round_trip);
                evidence.phase(PHASES, "rtt", round_trip);
                group.targets = vec![group.targets.swap_remove(index)];
            }

            answered.insert(reply);
            if answered.len() == usize::from(replies_needed) {
                return Ok(address);
            }
        }
    }

    // If packet loss is measured and only some requests were answered, the target is up. Too much
    // loss causes a warning.
    if let Some(address) = responder
        && let Some(limit_ppm) = loss_max_ppm
    {
        let lost_ppm = (sent.len() - answered.len()) as u64 * 1_000_000 / u64::from(requests);
        if lost_ppm > limit_ppm {
            let lost = percent::show(lost_ppm);
            let limit = percent::show(limit_ppm);
            evidence.warn(format!(
                "{lost} of {requests} echo requests were lost, expected at most {limit}"
            ));
        }
        return Ok(address);
    }

    // Report a socket error only if every address has failed with one.
    if group.targets.is_empty()
        && let Some(failure) = group.failure
    {
        return Err(failure);
    }

    let message = format!("no reply from {host} to {requests} echo requests");
    Err(ClientError::remote(message).of(FailedAttempt::Ping))
}

/// Opens an ICMP socket that is connected to `address`.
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

/// Builds an ICMP echo request with the sequence number `number`.
fn request(address: SocketAddr, number: u8, payload: &[u8; 16]) -> Vec<u8> {
    // An echo request has the type 8 in ICMP, and 128 in ICMPv6.
    let kind = if address.is_ipv4() { 8 } else { 128 };

    // The ICMP header consists of the type, the code, and two bytes each for the checksum, the
    // identifier and the sequence number. The first two bytes of `payload` serve as the identifier.
    let mut packet = [&[kind, 0, 0, 0, payload[0], payload[1], 0, number][..], payload].concat();

    // Fill in the checksum (RFC 1071). For ICMPv6 the kernel does this (RFC 3542, section 3.1).
    if address.is_ipv4() {
        let sum = packet.chunks(2).fold(0_u16, |sum, pair| {
            let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([pair[0], pair[1]]));
            sum + u16::from(carry)
        });
        packet[2..4].copy_from_slice(&(!sum).to_be_bytes());
    }

    packet
}

/// Returns the sequence number of `packet`, if it is an echo reply that carries `payload`.
pub fn reply_number(packet: &[u8], payload: &[u8]) -> Option<usize> {
    // A raw IPv4 socket also delivers the IP header. Its first byte holds the version (4) and the
    // header length in 32-bit words.
    let header = match *packet.first()? {
        first @ 0x45..=0x4f => usize::from(first & 15) * 4,
        _ => 0,
    };

    // Match an echo reply, whose type is 0 in ICMP and 129 in ICMPv6. The type is followed by the
    // code (0), the checksum, the identifier and the sequence number. The checksum and the
    // identifier are ignored.
    match packet.get(header..)? {
        [0 | 129, 0, _, _, _, _, 0, number, rest @ ..] if rest == payload => Some((*number).into()),
        _ => None,
    }
}
