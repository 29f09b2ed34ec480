//! Asks name servers in turn, over UDP, and over TCP if an answer is truncated. A server that is
//! slow is not given up when the next one is asked.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_system::connect;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::net::SocketType;

use super::dns_message::{self, A, DnsResponse, NXDOMAIN};
use super::stream::Stream;
use super::{Client, ClientError, FailedAttempt, nonce};

/// Longest time before a query is sent again, to the next server.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// No datagram is longer, so each is read whole.
const DATAGRAM_BYTES_MAX: usize = 1 << 16;
/// The response codes of a server that does not know EDNS (RFC 6891, section 7).
const FORMERR: u8 = 1;
const NOTIMP: u8 = 4;

/// How queries are sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DnsTransport {
    /// UDP with responses of up to 512 bytes.
    #[default]
    Udp,
    /// UDP with the offer of more, unless a server rejects or ignores such a query.
    Edns,
    Tcp,
}

/// The responses to queries for these `kinds` of records, in that order; at least one.
pub(super) fn ask(
    client: Client<'_>,
    servers: &[SocketAddr],
    transport: DnsTransport,
    name: &str,
    kinds: &[u16],
) -> Result<Vec<DnsResponse>, ClientError> {
    let mut queries = Vec::new();
    for (kind, id) in kinds.iter().zip(nonce()?.chunks(2)) {
        let bytes = dns_message::query([id[0], id[1]], name, *kind);
        let bytes = bytes.ok_or_else(|| ClientError::remote("the name is too long"))?;
        let edns_at = if transport == DnsTransport::Edns { servers.to_vec() } else { Vec::new() };
        queries.push(Query { kind: *kind, bytes, edns_at, response: None, failed: Vec::new() });
    }
    let turns = u32::try_from(servers.len()).unwrap_or(0) + 2;
    let step = RETRY_AFTER.min(client.deadline.left() / turns);
    let mut lookup =
        Lookup { client, queries, sockets: Vec::new(), step, failure: None, junk: None };
    if transport == DnsTransport::Tcp {
        lookup.run_over_tcp(servers);
    } else {
        lookup.run(servers).map_err(|error| ClientError::io("cannot wait", &error))?;
    }
    let responses: Vec<_> = lookup.queries.into_iter().filter_map(|it| it.response).collect();
    let is_final = |it: &DnsResponse| !it.records.is_empty() || it.code == NXDOMAIN;
    if responses.len() == kinds.len() || responses.iter().any(is_final) {
        return Ok(responses);
    }
    let servers: Vec<_> = servers.iter().map(SocketAddr::to_string).collect();
    let silent = format!("timed out waiting for name server {}", servers.join(", "));
    let junk = lookup.junk.map(malformed);
    Err(junk.or(lookup.failure).unwrap_or(ClientError::remote(silent).of(FailedAttempt::Query)))
}

struct Query {
    kind: u16,
    bytes: Vec<u8>,
    /// The servers to which it is sent with EDNS.
    edns_at: Vec<SocketAddr>,
    response: Option<DnsResponse>,
    /// The servers that cannot answer it.
    failed: Vec<SocketAddr>,
}

impl Query {
    fn is_open_at(&self, server: SocketAddr) -> bool {
        self.response.is_none() && !self.failed.contains(&server)
    }

    fn drop_edns_at(&mut self, server: SocketAddr) {
        self.edns_at.retain(|other| *other != server);
    }
}

struct Lookup<'a> {
    client: Client<'a>,
    queries: Vec<Query>,
    sockets: Vec<(SocketAddr, UdpSocket)>,
    step: Duration,
    failure: Option<ClientError>,
    /// A server that has sent something else than a response.
    junk: Option<SocketAddr>,
}

impl Lookup<'_> {
    fn run(&mut self, servers: &[SocketAddr]) -> io::Result<()> {
        for &server in servers.iter().cycle() {
            if self.client.deadline.has_passed() || !servers.iter().any(|it| self.is_open(*it)) {
                break;
            }
            if self.is_open(server) {
                self.send(server).unwrap_or_else(|error| self.give_up(server, &error));
            }
            let turn_ends = Deadline::after(self.step);
            while self.is_open(server) {
                let sockets = self.sockets.iter().map(|(_, socket)| socket);
                let until = turn_ends.min(self.client.deadline);
                let Some(index) = wait_for_first(sockets, Interest::Reading, until)? else { break };
                self.receive(index);
            }
            // Some firewalls drop queries with EDNS.
            self.queries.iter_mut().for_each(|query| query.drop_edns_at(server));
        }
        Ok(())
    }

    /// Each server gets an equal share of the time that is left.
    fn run_over_tcp(&mut self, servers: &[SocketAddr]) {
        for (index, &server) in servers.iter().enumerate() {
            let remaining = u32::try_from(servers.len() - index).unwrap_or(1);
            let deadline = Deadline::after(self.client.deadline.left() / remaining);
            let client = Client { deadline, ..self.client };
            for query in self.queries.iter_mut().filter(|query| query.response.is_none()) {
                match over_tcp(client, server, &query.bytes).and_then(|it| accepted(server, it)) {
                    Ok(response) => query.response = Some(response),
                    Err(failure) => self.failure = Some(failure),
                }
            }
        }
    }

    fn is_open(&self, server: SocketAddr) -> bool {
        self.queries.iter().any(|query| query.is_open_at(server))
    }

    fn send(&mut self, server: SocketAddr) -> io::Result<()> {
        let index = self.sockets.iter().take_while(|(other, _)| *other != server).count();
        if index == self.sockets.len() {
            let socket = connect::socket(server, SocketType::DGRAM, None)?;
            connect::start_connecting(&socket, server)?;
            self.sockets.push((server, socket.into()));
        }
        for query in self.queries.iter().filter(|query| query.is_open_at(server)) {
            let extended =
                query.edns_at.contains(&server).then(|| dns_message::with_edns(&query.bytes));
            self.sockets[index].1.send(extended.as_ref().unwrap_or(&query.bytes))?;
        }
        Ok(())
    }

    fn give_up(&mut self, server: SocketAddr, error: &io::Error) {
        self.sockets.retain(|(other, _)| *other != server);
        self.queries.iter_mut().for_each(|query| query.failed.push(server));
        let failure =
            ClientError::io(&format!("name server {server}"), error).of(FailedAttempt::Query);
        self.failure = Some(failure.or_earlier(self.failure.take()));
    }

    fn receive(&mut self, index: usize) {
        let server = self.sockets[index].0;
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        let message = match self.sockets[index].1.recv(&mut buffer) {
            Ok(count) => &buffer[..count],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) => return self.give_up(server, &error),
        };
        // It may be forged, so the server's response is still awaited.
        let other_junk = self.junk.replace(server).filter(|it| *it != server);
        for query in &mut self.queries {
            let Some(response) = dns_message::response(message, &query.bytes) else { continue };
            self.junk = other_junk;
            if !query.is_open_at(server) {
                continue;
            }
            if matches!(response.code, FORMERR | NOTIMP) && query.edns_at.contains(&server) {
                query.drop_edns_at(server);
                if self.sockets[index].1.send(&query.bytes).is_ok() {
                    continue;
                }
            }
            let whole = match response.is_truncated {
                true => over_tcp(self.client, server, &query.bytes),
                false => Ok(response),
            };
            match whole.and_then(|it| accepted(server, it)) {
                Ok(response) => {
                    // Some servers ignore queries for AAAA (RFC 4074). One for A is sent again.
                    let rest = if query.kind == A { self.step / 4 } else { self.step * 2 };
                    if !response.records.is_empty() || response.code == NXDOMAIN {
                        self.client.deadline = self.client.deadline.min(Deadline::after(rest));
                    }
                    query.response = Some(response);
                }
                Err(failure) => {
                    query.failed.push(server);
                    self.failure = Some(failure);
                }
            }
        }
    }
}

fn over_tcp(
    client: Client<'_>,
    server: SocketAddr,
    query: &[u8],
) -> Result<DnsResponse, ClientError> {
    let mut stream = Stream::to_any(client, &[server])?;
    let length = u16::try_from(query.len()).unwrap_or(0).to_be_bytes();
    stream.write_all(&[&length, query].concat())?;
    let length = stream.read_exact(2)?;
    let message = stream.read_exact(u16::from_be_bytes([length[0], length[1]]).into())?;
    dns_message::response(&message, query).ok_or_else(|| malformed(server))
}

/// The response, unless it reports a failure of the server.
fn accepted(server: SocketAddr, response: DnsResponse) -> Result<DnsResponse, ClientError> {
    match response.code {
        // A referral, or nothing. glibc asks the next server too (`send_dg` in res_send.c).
        0 if response.counts[0] == 0 && !response.is_competent => {
            Err(failure(server, "without authority or recursion"))
        }
        0 | NXDOMAIN => Ok(response),
        2 => Err(failure(server, "SERVFAIL")),
        5 => Err(failure(server, "REFUSED")),
        code => Err(failure(server, &format!("with response code {code}"))),
    }
}

fn failure(server: SocketAddr, what: &str) -> ClientError {
    ClientError::remote(format!("name server {server} answers {what}"))
        .of(FailedAttempt::QueryRefused)
}

/// Such a message does not show whether the server would answer a query.
fn malformed(server: SocketAddr) -> ClientError {
    ClientError { attempt: None, ..failure(server, "with a malformed message") }
}
