//! Sends DNS queries to a list of name servers in turn. It uses UDP, and repeats a query over TCP
//! if the response is truncated.
//!
//! Each server gets a limited time, its *turn*, before the next server is queried. A late response
//! from an earlier server is still accepted.
//!
//! | what happens at a server, over UDP | consequence |
//! |---|---|
//! | a usable response arrives | the query is answered; records or NXDOMAIN also shorten the wait for other queries |
//! | the response is truncated | the query is repeated over TCP at once |
//! | the response rejects EDNS | the query is repeated without EDNS at once |
//! | the response reports an error | this query is not sent to the server again |
//! | the socket fails | no query is sent to the server again |
//! | an invalid datagram arrives | the wait continues |
//! | the turn ends | the next server is queried; this server gets no EDNS in later rounds |
//!
//! In the code, a query is *open* at a server if it is still unanswered and that server has not
//! failed.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_system::connect;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::net::SocketType;

use super::dns_message::{self, A, DnsResponse, NOERROR, NXDOMAIN};
use super::stream::Stream;
use super::{Client, ClientError, FailedAttempt, nonce};

/// The longest wait for a response before the query is sent to the next server.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The size of the receive buffer, which holds any UDP datagram completely.
const DATAGRAM_BYTES_MAX: usize = 1 << 16;

// The response codes for errors (RFC 1035, section 4.1.1). A server that does not support EDNS
// responds with `FORMERR` or `NOTIMP` (RFC 6891, section 7).
const FORMERR: u8 = 1;
const SERVFAIL: u8 = 2;
const NOTIMP: u8 = 4;
const REFUSED: u8 = 5;

/// How queries are sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DnsTransport {
    /// UDP with responses of up to 512 bytes.
    #[default]
    Udp,
    /// UDP with EDNS, which allows larger responses. Falls back to plain UDP for a server that
    /// rejects or ignores such a query.
    Edns,
    Tcp,
}

/// Queries `servers` for the records of `name`, with one query for each type in `kinds`. Returns
/// the responses in the order of `kinds`.
///
/// The result has at least one response, but some may be missing. For example, once one response
/// has records or shows that the name does not exist, the other queries may stay unanswered.
pub(super) fn ask(
    client: Client<'_>,
    servers: &[SocketAddr],
    transport: DnsTransport,
    name: &str,
    kinds: &[u16],
) -> Result<Vec<DnsResponse>, ClientError> {
    // Each query gets a random id of two bytes, which makes its response hard to forge.
    let mut queries = Vec::new();
    for (kind, id) in kinds.iter().zip(nonce()?.chunks(2)) {
        let bytes = dns_message::query([id[0], id[1]], name, *kind);
        let bytes = bytes.ok_or_else(|| ClientError::remote("the name is too long"))?;
        let edns_at = if transport == DnsTransport::Edns { servers.to_vec() } else { Vec::new() };
        queries.push(Query { kind: *kind, bytes, edns_at, response: None, failed: Vec::new() });
    }

    // `turn_time` is how long to wait for one server before querying the next. Divide the remaining
    // time into one share for each server, plus two shares for retries. A share is at most
    // `RETRY_AFTER`.
    let turns = u32::try_from(servers.len()).unwrap_or(0) + 2;
    let turn_time = RETRY_AFTER.min(client.deadline.left() / turns);
    let mut lookup =
        Lookup { client, queries, sockets: Vec::new(), turn_time, failure: None, junk_from: None };
    if transport == DnsTransport::Tcp {
        lookup.run_over_tcp(servers);
    } else {
        lookup.run(servers).map_err(|error| ClientError::io("cannot wait", &error))?;
    }

    let responses: Vec<_> = lookup.queries.into_iter().filter_map(|it| it.response).collect();
    if responses.len() == kinds.len() || responses.iter().any(is_conclusive) {
        return Ok(responses);
    }

    // Report the most specific cause. In order of preference: a malformed response, a server's
    // failure, the timeout.
    let servers: Vec<_> = servers.iter().map(SocketAddr::to_string).collect();
    let timed_out = format!("timed out waiting for name server {}", servers.join(", "));
    let junk = lookup.junk_from.map(malformed);
    Err(junk.or(lookup.failure).unwrap_or(ClientError::remote(timed_out).of(FailedAttempt::Query)))
}

/// One query, and its progress at each server.
struct Query {
    kind: u16,
    /// The encoded query, without EDNS.
    bytes: Vec<u8>,
    /// The servers to which the query is sent with EDNS. A server is removed when it rejects EDNS,
    /// or when its first turn ends. None is ever added.
    edns_at: Vec<SocketAddr>,
    /// The first usable response from any server. It is never replaced.
    response: Option<DnsResponse>,
    /// The servers that have failed to answer the query, and are not asked again.
    failed: Vec<SocketAddr>,
}

impl Query {
    /// Returns whether the query still needs a response, and `server` may give one.
    fn is_open_at(&self, server: SocketAddr) -> bool {
        self.response.is_none() && !self.failed.contains(&server)
    }

    fn drop_edns_at(&mut self, server: SocketAddr) {
        self.edns_at.retain(|other| *other != server);
    }
}

/// A UDP socket that is connected to one name server.
struct ServerSocket {
    server: SocketAddr,
    socket: UdpSocket,
}

/// The state of all queries for one name.
struct Lookup<'a> {
    /// The client, whose deadline ends the lookup. That deadline is shortened once a response has
    /// records, or shows that the name does not exist.
    client: Client<'a>,
    queries: Vec<Query>,
    /// The sockets of the servers that have been queried so far.
    sockets: Vec<ServerSocket>,
    /// How long to wait for one server before the next one is queried.
    turn_time: Duration,
    /// The error from a server that has failed. It is reported if no usable response arrives. An
    /// error response or a failure over TCP always replaces the previous error. An error of a UDP
    /// socket (`give_up`) replaces it only if it says more about the server, by the ranking of
    /// `ClientError::or_earlier`.
    failure: Option<ClientError>,
    /// The last server from which a datagram has arrived that was not a valid response. `receive`
    /// sets this, and clears it when the same server sends a valid response.
    junk_from: Option<SocketAddr>,
}

impl Lookup<'_> {
    /// Queries the servers over UDP in rotation, until all queries are settled or the deadline
    /// passes.
    fn run(&mut self, servers: &[SocketAddr]) -> io::Result<()> {
        for &server in servers.iter().cycle() {
            if self.client.deadline.has_passed() || !servers.iter().any(|it| self.is_open(*it)) {
                break;
            }

            if self.is_open(server)
                && let Err(error) = self.send(server)
            {
                self.give_up(server, &error);
            }

            // Wait for this server's responses, and accept those of earlier servers meanwhile.
            let turn_ends = Deadline::after(self.turn_time);
            while self.is_open(server) {
                let sockets = self.sockets.iter().map(|open| &open.socket);
                let until = turn_ends.min(self.client.deadline);
                let Some(index) = wait_for_first(sockets, Interest::Reading, until)? else { break };
                self.receive(index);
            }

            // If this server is queried again in the next round, leave out EDNS. It may have been
            // silent only because a firewall drops EDNS queries.
            for query in &mut self.queries {
                query.drop_edns_at(server);
            }
        }
        Ok(())
    }

    /// Queries the servers over TCP, one after the other. Each gets an equal share of the remaining
    /// time.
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

    /// Returns whether any query still needs a response that `server` may give.
    fn is_open(&self, server: SocketAddr) -> bool {
        self.queries.iter().any(|query| query.is_open_at(server))
    }

    /// Sends all unanswered queries to `server`, and opens a socket for it if necessary.
    fn send(&mut self, server: SocketAddr) -> io::Result<()> {
        let existing = self.sockets.iter().position(|open| open.server == server);
        let index = match existing {
            Some(index) => index,
            None => {
                let socket = connect::socket(server, SocketType::DGRAM, None)?;
                connect::start_connecting(&socket, server)?;
                self.sockets.push(ServerSocket { server, socket: socket.into() });
                self.sockets.len() - 1
            }
        };

        let socket = &self.sockets[index].socket;
        for query in self.queries.iter().filter(|query| query.is_open_at(server)) {
            if query.edns_at.contains(&server) {
                socket.send(&dns_message::with_edns(&query.bytes))?;
            } else {
                socket.send(&query.bytes)?;
            }
        }
        Ok(())
    }

    /// Stops using `server` after a socket error.
    fn give_up(&mut self, server: SocketAddr, error: &io::Error) {
        self.sockets.retain(|open| open.server != server);
        for query in &mut self.queries {
            query.failed.push(server);
        }
        let failure =
            ClientError::io(&format!("name server {server}"), error).of(FailedAttempt::Query);
        self.failure = Some(failure.or_earlier(self.failure.take()));
    }

    /// Receives one datagram from the socket at `socket_index`, and matches it against the queries.
    fn receive(&mut self, socket_index: usize) {
        let server = self.sockets[socket_index].server;
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        let message = match self.sockets[socket_index].socket.recv(&mut buffer) {
            Ok(count) => &buffer[..count],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) => return self.give_up(server, &error),
        };

        let mut is_junk = true;
        for query_index in 0..self.queries.len() {
            let query = &self.queries[query_index];
            let Some(response) = dns_message::response(message, &query.bytes) else { continue };
            is_junk = false;
            if query.is_open_at(server) {
                self.handle_response(socket_index, query_index, response);
            }
        }

        // An invalid datagram (junk) may be forged, so keep waiting for the real response.
        // `junk_from` notes the server for the error message, and is cleared if that server later
        // sends a valid response.
        if is_junk {
            self.junk_from = Some(server);
        } else if self.junk_from == Some(server) {
            self.junk_from = None;
        }
    }

    /// Handles a `response` to the unanswered query at `query_index`. It has arrived on the socket
    /// at `socket_index`.
    fn handle_response(&mut self, socket_index: usize, query_index: usize, response: DnsResponse) {
        let server = self.sockets[socket_index].server;
        let query = &mut self.queries[query_index];

        // The server does not support EDNS, so repeat the query without it. If sending fails, fall
        // through: the code below treats the error response as a failure of the server.
        if matches!(response.code, FORMERR | NOTIMP) && query.edns_at.contains(&server) {
            query.drop_edns_at(server);
            if self.sockets[socket_index].socket.send(&query.bytes).is_ok() {
                return;
            }
        }

        let whole = if response.is_truncated {
            over_tcp(self.client, server, &query.bytes)
        } else {
            Ok(response)
        };

        match whole.and_then(|response| accepted(server, response)) {
            Ok(response) => {
                if is_conclusive(&response) {
                    let rest = wait_for_other_query(query.kind, self.turn_time);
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

/// Returns whether `response` settles the lookup even if the other queries stay unanswered. That is
/// the case if it has records, or shows that the name does not exist.
fn is_conclusive(response: &DnsResponse) -> bool {
    !response.records.is_empty() || response.code == NXDOMAIN
}

/// Returns how much longer to wait for the remaining one of the parallel A and AAAA queries, after
/// the other has got a conclusive response. `answered_kind` is the type of the answered query.
///
/// The wait for AAAA is brief, because some servers ignore such queries (RFC 4074). The wait for A
/// is long enough to send the query again.
fn wait_for_other_query(answered_kind: u16, turn_time: Duration) -> Duration {
    if answered_kind == A { turn_time / 4 } else { turn_time * 2 }
}

/// Sends `query` to `server` over TCP, and returns the response. Each message is preceded by its
/// length in two bytes.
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

/// Returns `response`, or an error if the response reports a failure of the server.
fn accepted(server: SocketAddr, response: DnsResponse) -> Result<DnsResponse, ClientError> {
    let [answers, ..] = response.counts;
    match response.code {
        // The response has no answers, and the server is neither authoritative nor recursive. At
        // best, it refers to another server. Treat that as a failure and try the next server, as
        // glibc does (`send_dg` in res_send.c).
        NOERROR if answers == 0 && !response.is_competent => {
            Err(failure(server, "without authority or recursion"))
        }
        NOERROR | NXDOMAIN => Ok(response),
        SERVFAIL => Err(failure(server, "SERVFAIL")),
        REFUSED => Err(failure(server, "REFUSED")),
        code => Err(failure(server, &format!("with response code {code}"))),
    }
}

fn failure(server: SocketAddr, what: &str) -> ClientError {
    ClientError::remote(format!("name server {server} answers {what}"))
        .of(FailedAttempt::QueryRefused)
}

/// Returns the error for a malformed response. The field `attempt` is cleared, because it would
/// mark the server as out of service, although the server has responded.
fn malformed(server: SocketAddr) -> ClientError {
    ClientError { attempt: None, ..failure(server, "with a malformed message") }
}
