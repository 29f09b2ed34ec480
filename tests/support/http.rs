//! Clusters that answer over HTTP, and a client whose requests are written byte by byte.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use serde_json::Value;

use super::cluster::Cluster;
use super::cluster_builder::ClusterBuilder;
use super::polling::eventually;
use super::schema::assert_described;
use super::time_scale::PATIENCE;

/// Some nodes that answer over HTTP, each at an address of its own; nothing is started yet.
pub(crate) fn founded(count: usize) -> Cluster {
    founded_with(count, |_| String::new())
}

/// The same; `more` is what else each node.yaml says.
pub(crate) fn founded_with(count: usize, more: impl Fn(&str) -> String) -> Cluster {
    ClusterBuilder::of(count).found_after(|nodes| {
        for node in nodes {
            let (host, port) = node.address.rsplit_once(':').unwrap();
            let port: u16 = port.parse().unwrap();
            node.http = format!("{host}:{}", port + 5_000);
            node.more = more(&node.name).replace("HOST", host);
        }
    })
}

/// Starts the cluster, and adds `text` to its document.
pub(crate) fn start_monitoring(cluster: &mut Cluster, text: &str) {
    cluster.start();
    cluster.settles();
    let file = cluster.place().join("monitoring.yaml");
    let document = cluster.nodes[0].ask(&["show"]).printed();
    std::fs::write(&file, format!("{document}\n{text}\n")).unwrap();
    cluster.nodes[0].ask(&["apply", file.to_str().unwrap()]).printed();
    for node in &cluster.nodes {
        eventually("it has the checks", || {
            (get(&node.http, "/checks").status == 200).then_some(())
        });
    }
}

/// The node's address for HTTP.
pub(crate) fn door(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|node| node.name == name);
    node.expect("the test names a node of its cluster").http.clone()
}

/// Waits until somebody takes calls there.
pub(crate) fn answers(address: &str) {
    eventually(&format!("{address} answers"), || TcpStream::connect(address).ok());
}

/// What came back.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Reply {
    pub(crate) fn of(text: &str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let status = head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
        Some(Self { status, head: head.to_owned(), body: body.to_owned() })
    }

    /// The value of a line of its head.
    pub(crate) fn line(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// A connection on which nobody waits for ever.
pub(crate) fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Everything that still comes; nothing if the connection was reset.
pub(crate) fn read_to_end(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => {}
        Err(error) => panic!("neither an answer nor an end: {error}"),
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// What comes back for these bytes; nothing if the connection is just closed.
pub(crate) fn sent(address: &str, bytes: &[u8]) -> Option<Reply> {
    let mut stream = connect(address);
    // It may be refused before all of it was said.
    stream.write_all(bytes).ok();
    stream.shutdown(Shutdown::Write).ok();
    Reply::of(&read_to_end(stream))
}

/// What comes back for a sound request.
pub(crate) fn asked(address: &str, method: &str, path: &str) -> Reply {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    let reply = sent(address, request.as_bytes());
    reply.unwrap_or_else(|| panic!("no answer to {method} {path}"))
}

/// What comes back for GET; if it is JSON, it is what the schema describes.
pub(crate) fn get(address: &str, path: &str) -> Reply {
    let reply = asked(address, "GET", path);
    if reply.line("Content-Type") == Some("application/json") {
        assert_described(&["GET", row(path, &reply)], &reply.body);
    }
    reply
}

/// By what the page about JSON calls that answer.
pub(crate) fn row<'a>(path: &'a str, reply: &Reply) -> &'a str {
    match path.split('?').next().unwrap_or(path) {
        page @ ("/status" | "/cluster" | "/history" | "/config") if reply.status == 200 => page,
        "/status" | "/cluster" | "/history" | "/config" => "503",
        "/checks" | "/incidents" | "/uptime" if reply.status == 503 => "503",
        page @ ("/checks" | "/incidents" | "/uptime") => page,
        page if page.starts_with("/public/") => "/public/status.json",
        page if page.starts_with("/checks/") => "/checks/NAME",
        _ => "/master",
    }
}
