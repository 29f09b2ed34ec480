//! Test clusters with HTTP enabled, and a minimal HTTP client that gives a test control over every
//! byte of a request.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use serde_json::Value;

use super::cluster::Cluster;
use super::cluster_builder::ClusterBuilder;
use super::polling::eventually;
use super::schema::assert_described;
use super::time_scale::PATIENCE;

/// Initializes `count` nodes that each serve HTTP at their own address, without starting the
/// daemons.
pub(crate) fn founded(count: usize) -> Cluster {
    founded_with(count, |_| String::new())
}

/// Initializes `count` nodes that serve HTTP, without starting the daemons. `more` takes a node's
/// name and returns extra lines for its node.yaml. `HOST` in these lines is replaced by the node's
/// IP address.
pub(crate) fn founded_with(count: usize, more: impl Fn(&str) -> String) -> Cluster {
    ClusterBuilder::of(count).found_after(|nodes| {
        for node in nodes {
            let (host, port) = node.address.rsplit_once(':').unwrap();
            let port: u16 = port.parse().unwrap();
            // Derive the HTTP port from the node's peer port, so that it is unique too.
            node.http = format!("{host}:{}", port + 5_000);
            node.more = more(&node.name).replace("HOST", host);
        }
    })
}

/// Starts the cluster, appends `text` to its cluster.yaml, and waits until every node serves
/// `/checks`.
pub(crate) fn start_monitoring(cluster: &mut Cluster, text: &str) {
    cluster.start();
    cluster.await_settled();

    let file = cluster.place().join("monitoring.yaml");
    let document = cluster.nodes[0].ask(&["show"]).printed();
    std::fs::write(&file, format!("{document}\n{text}\n")).unwrap();
    cluster.nodes[0].ask(&["apply", file.to_str().unwrap()]).printed();

    for node in &cluster.nodes {
        eventually("the node serves /checks", || {
            (get(&node.http, "/checks").status == 200).then_some(())
        });
    }
}

/// Returns the HTTP address of the node `name`.
pub(crate) fn http_address(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|node| node.name == name);
    node.expect("the test names a node of its cluster").http.clone()
}

/// Waits until a server accepts TCP connections at `address`.
pub(crate) fn await_listening(address: &str) {
    eventually(&format!("{address} accepts connections"), || TcpStream::connect(address).ok());
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    /// The status line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Reply {
    /// Parses the raw response `text`. Returns `None` if it has no complete head.
    pub(crate) fn of(text: &str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let status = head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
        Some(Self { status, head: head.to_owned(), body: body.to_owned() })
    }

    /// Returns the value of the header `name`. The name is case-sensitive.
    pub(crate) fn line(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(header, _)| *header == name).map(|(_, value)| value)
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Connects to `address`, and sets timeouts so that reads and writes cannot block forever.
pub(crate) fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Reads from `stream` until the server closes or resets the connection, and returns what was
/// received.
pub(crate) fn read_to_end(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => {}
        Err(error) => panic!("the server did not close the connection: {error}"),
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Sends `bytes` to `address`, and returns the response. Returns `None` if the server closes the
/// connection without a response.
pub(crate) fn send_raw(address: &str, bytes: &[u8]) -> Option<Reply> {
    let mut stream = connect(address);
    // Write errors are ignored, because the server may reject the request before all of it has been
    // sent.
    stream.write_all(bytes).ok();
    stream.shutdown(Shutdown::Write).ok();
    Reply::of(&read_to_end(stream))
}

/// Sends a well-formed request without a body, and returns the response.
pub(crate) fn send_request(address: &str, method: &str, path: &str) -> Reply {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    let reply = send_raw(address, request.as_bytes());
    reply.unwrap_or_else(|| panic!("no answer to {method} {path}"))
}

/// Sends a GET request, and returns the response. A JSON response is validated against the schema.
pub(crate) fn get(address: &str, path: &str) -> Reply {
    let reply = send_request(address, "GET", path);
    if reply.line("Content-Type") == Some("application/json") {
        assert_described(&["GET", row(path, &reply)], &reply.body);
    }
    reply
}

/// Returns the label of the row that describes `reply` in the table of JSON outputs in
/// contrib/doc/http.md. `reply` is the response to a request for `path`.
pub(crate) fn row<'a>(path: &'a str, reply: &Reply) -> &'a str {
    match path.split('?').next().unwrap_or(path) {
        page @ ("/status" | "/cluster" | "/history" | "/config") if reply.status == 200 => page,
        // For these pages, any status but 200 means that they are temporarily unavailable. They
        // then all use the error format in the row `503`.
        "/status" | "/cluster" | "/history" | "/config" => "503",
        "/checks" | "/incidents" | "/uptime" if reply.status == 503 => "503",
        page @ ("/checks" | "/incidents" | "/uptime") => page,
        page if page.starts_with("/public/") => "/public/status.json",
        page if page.starts_with("/checks/") => "/checks/NAME",
        // All other paths, such as the checks for load balancers, respond in the format of
        // `/master`.
        _ => "/master",
    }
}
