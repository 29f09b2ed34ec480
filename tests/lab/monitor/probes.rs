//! Tests of probes against real servers.

mod bodies;
mod certificates;
mod chains;
mod commands;
mod conditions;
mod dns;
mod docker;
mod domains;
mod http;
mod key_exchange;
mod limits;
mod local;
mod mariadb;
mod nginx;
mod redirects;
mod tcp;

use std::net::SocketAddr;

use crate::lab::support::probes::*;
use crate::support::stub_server::StubServer;

/// Starts an HTTP server and returns its address. The server passes the request line and headers of
/// each request to `respond`, and sends the result as its response.
fn site(respond: impl Fn(&str) -> Vec<u8> + Send + Sync + 'static) -> SocketAddr {
    StubServer::http(move |request| respond(&request.head.trim_end().replace('\r', ""))).detach()
}

/// Returns an HTTP response with status 200, the header lines `headers`, and `body`.
fn page(headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n{headers}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}
