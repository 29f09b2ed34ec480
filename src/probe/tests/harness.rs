//! Test helpers: assertions on the result of a probe, and scripted servers. The lab tests include
//! this file too.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_probe::kinds::ProbeContext;
use quorate_settings::node;
use quorate_supervisor::child_limits::ChildLimits;

/// Returns the probe context of a node whose node.yaml contains `lines`.
pub(crate) fn node(lines: &str) -> ProbeContext {
    let settings = node::parse(&format!("id: alpha\n{lines}"), "node.yaml").unwrap();
    ProbeContext::new(&settings, ChildLimits::current())
}

/// The result of a probe, with assertions that can be chained.
#[derive(Debug)]
pub(crate) struct Probed(pub(crate) ProbeResult);

impl Probed {
    /// Asserts that the probe has `outcome`, and that its reason contains `reason`.
    #[track_caller]
    pub(crate) fn is(self, outcome: ProbeOutcome, reason: &str) -> Self {
        assert!(self.0.outcome == outcome && self.0.reason.contains(reason), "{reason}: {self:?}");
        self
    }

    #[track_caller]
    pub(crate) fn up(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Up, reason)
    }

    #[track_caller]
    pub(crate) fn down(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Down, reason)
    }

    #[track_caller]
    pub(crate) fn error(self, reason: &str) -> Self {
        self.is(ProbeOutcome::Error, reason)
    }

    /// Returns the measured value of `metric`. Panics if the probe has not measured it.
    pub(crate) fn measured(&self, metric: &str) -> f64 {
        self.0.measurements.iter().find(|it| it.metric == metric).expect(metric).value
    }
}

/// Starts a server that passes one connection to `handle`, and returns its address. I/O errors are
/// ignored, because the probe may close the connection at any time.
pub(crate) fn server(
    handle: impl FnOnce(TcpStream) -> std::io::Result<()> + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::Builder::new().spawn(move || handle(listener.accept()?.0)).unwrap();
    address
}

/// Reads an HTTP request up to the first empty line, and returns the request line and the headers.
pub(crate) fn request(stream: &TcpStream) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Starts a server that replies to one request with `bytes`, and returns its address.
pub(crate) fn answering(bytes: impl Into<Vec<u8>>) -> SocketAddr {
    let bytes = bytes.into();
    server(move |mut stream| {
        request(&stream);
        stream.write_all(&bytes)
    })
}
