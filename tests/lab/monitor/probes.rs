//! Probes against real servers.

mod bodies;
mod certificates;
mod chains;
mod commands;
mod conditions;
mod dns;
mod docker;
mod domains;
mod http;
mod limits;
mod local;
mod nginx;
mod redirects;
mod tcp;

use std::net::SocketAddr;

use crate::lab::support::probes::*;
use crate::support::stub_server::StubServer;

/// A server that answers every request with what `respond` returns for its head.
fn site(respond: impl Fn(&str) -> Vec<u8> + Send + Sync + 'static) -> SocketAddr {
    StubServer::http(move |request| respond(&request.head.trim_end().replace('\r', ""))).detach()
}

/// A response with status 200 and these lines of headers.
fn page(headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n{headers}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}
