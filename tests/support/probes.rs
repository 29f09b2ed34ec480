//! Probes against real servers, and against servers that misbehave.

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
mod processes;
mod redirects;
mod resolver;
mod tcp;
mod udp;

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use quorate::daemon::monitor::probe::{self, ProbeContext};
use quorate::monitor::observation::{ProbeOutcome, ProbeResult};
use quorate::settings::node;
use quorate::supervisor::child_limits::ChildLimits;

use crate::process::support::command::{must, run};
use crate::process::support::network::{Holder, require, skip};
use crate::spec::settings::checks::monitoring;

/// A node with these lines in its node.yaml.
fn node(lines: &str) -> ProbeContext {
    let settings = node::parse(&format!("id: alpha\n{lines}"), "node.yaml").unwrap();
    ProbeContext::new(&settings, ChildLimits::current())
}

/// Probes the check with these keys.
fn probe_on(context: &ProbeContext, keys: &str) -> Probed {
    let timeout = if keys.contains("timeout:") { "" } else { "timeout: 1m, " };
    let settings = monitoring(&format!("checks: [{{name: it, {timeout}{keys}}}]"));
    Probed(probe::run(&settings.checks[0], context))
}

fn probe(keys: &str) -> Probed {
    probe_on(&node(""), keys)
}

#[derive(Debug)]
struct Probed(ProbeResult);

impl Probed {
    #[track_caller]
    fn is(self, outcome: ProbeOutcome, reason: &str) -> Self {
        assert!(self.0.outcome == outcome && self.0.reason.contains(reason), "{reason}: {self:?}");
        self
    }

    #[track_caller]
    fn up(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Up, reason)
    }

    #[track_caller]
    fn down(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Down, reason)
    }

    #[track_caller]
    fn warning(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Warning, reason)
    }

    #[track_caller]
    fn error(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Error, reason)
    }

    fn measured(&self, metric: &str) -> f64 {
        self.0.measurements.iter().find(|it| it.metric == metric).expect(metric).value
    }
}

/// A server that handles one connection. The probe may hang up at any time.
fn server(handle: impl FnOnce(TcpStream) -> std::io::Result<()> + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::Builder::new().spawn(move || handle(listener.accept()?.0)).unwrap();
    address
}

/// The head of a request.
fn request(stream: &TcpStream) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// A server that answers one request with these bytes.
fn answering(bytes: impl Into<Vec<u8>>) -> SocketAddr {
    let bytes = bytes.into();
    server(move |mut stream| {
        request(&stream);
        stream.write_all(&bytes)
    })
}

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

fn is_installed(program: &str) -> bool {
    let is_there = std::path::Path::new(program).exists();
    if !is_there {
        skip(&format!("{program} is missing"));
    }
    is_there
}

/// Whether this is a process for the current test alone, with its own network and mounts. If not,
/// it runs the test in one.
fn is_isolated() -> bool {
    if std::env::var_os("QUORATE_ISOLATED").is_some() {
        return true;
    }
    let Some(()) = require(&["ip"]) else { return false };
    let Some(holder) = Holder::try_new(&["--net", "--mount"]) else { return false };
    must(&holder.prefix, "ip link set lo up");
    let (program, test) = (std::env::current_exe().unwrap(), thread::current());
    let (program, test) = (program.to_str().unwrap(), test.name().unwrap());
    let ran = run(&holder.prefix, ["env", "QUORATE_ISOLATED=1", program, "--exact", test]);
    assert!(ran.stdout.contains("ok. 1 passed"), "{}{}", ran.stdout, ran.stderr);
    false
}
