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
mod local;
mod nginx;
mod redirects;
mod tcp;

use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::thread;

use crate::support::probes::*;

/// A server that answers every request with what `respond` returns for its head.
fn site(respond: impl Fn(&str) -> Vec<u8> + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            // The probe may hang up first.
            let _ = stream.write_all(&respond(&request(&stream)));
        }
    };
    thread::Builder::new().spawn(serve).unwrap();
    address
}

/// A response with status 200 and these lines of headers.
fn page(headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n{headers}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}
