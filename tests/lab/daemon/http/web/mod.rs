//! Helpers for the tests of the web interface. The main one is `Browser`, an HTTP client that keeps
//! cookies as a browser does.

mod listener;
mod sessions;
mod passwords;
mod edits;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};

use super::{Reply, connect, founded_with};
use crate::support::cluster::Cluster;
use crate::support::node::Node;
use crate::support::polling::eventually;

pub(crate) const PASSWORD: &str = "correct horse battery staple";

/// Returns the address at which the node's web listener accepts connections after [`enable`] has
/// run.
pub(super) fn address_of(node: &Node) -> String {
    let (host, port) = node.address.rsplit_once(':').unwrap();
    format!("{host}:{}", port.parse::<u16>().unwrap() + 7_000)
}

/// Starts a cluster of `count` nodes, and waits until it has a master. `more` maps a node's name to
/// additional lines for its node.yaml.
pub(super) fn started(count: usize, more: impl Fn(&str) -> String) -> Cluster {
    let mut cluster = founded_with(count, more);
    cluster.start();
    cluster.await_settled();
    cluster
}

/// Runs `web enable` on the first node, and returns what it prints.
pub(crate) fn enable(cluster: &Cluster) -> String {
    let address = address_of(&cluster.nodes[0]);
    let port = address.rsplit_once(':').unwrap().1;
    cluster.nodes[0].ask(&["web", "enable", "--port", port]).printed()
}

/// Extracts the token from the setup link at the end of a command's output.
pub(crate) fn token_in(printed: &str) -> &str {
    printed.trim_end().rsplit_once("/setup#").unwrap_or_else(|| panic!("no link: {printed}")).1
}

/// Starts a cluster with the web interface enabled. Also returns a browser that is signed in to the
/// first node as `admin`.
fn signed_in(count: usize) -> (Cluster, Browser) {
    let cluster = started(count, |_| String::new());
    let link = enable(&cluster);
    let mut browser = Browser::at(&cluster.nodes[0]);
    browser.set_up(token_in(&link)).ok();
    (cluster, browser)
}

/// Creates a setup link for the operator `name`, who is added if necessary. Returns a browser that
/// has used the link to set the password and sign in.
fn colleague(cluster: &Cluster, name: &str, permission: &str) -> Browser {
    let arguments = ["operator", "password", name, "--permission", permission];
    let link = cluster.nodes[0].ask(&arguments).printed();
    let mut browser = Browser::at(&cluster.nodes[0]);
    browser.set_up(token_in(&link)).ok();
    browser
}

/// A client of the web interface that remembers its cookies and its CSRF token.
#[derive(Clone, Default)]
pub(crate) struct Browser {
    address: String,
    /// The file of the only trusted certificate, and the expected server name. `None` selects plain
    /// HTTP.
    trust: Option<(PathBuf, String)>,
    cookies: BTreeMap<String, String>,
    /// Headers that add to or override the default request headers. An empty value removes the
    /// header.
    headers: BTreeMap<&'static str, String>,
}

impl Browser {
    /// Creates a browser without cookies that connects to `node`.
    pub(crate) fn at(node: &Node) -> Self {
        // The API requires the CSRF header even for the sign-in. The browser has no token before
        // that, so it sends the dummy value `none`.
        Self::default().with("X-Quorate-Csrf", "none").moved_to(node)
    }

    /// Returns a copy of this browser that connects to `node` with the same cookies. This simulates
    /// a service address that has moved to another node.
    pub(crate) fn moved_to(&self, node: &Node) -> Self {
        let trust = Some((node.state().join("web.pem"), node.name.clone()));
        Self { address: address_of(node), trust, ..self.clone() }
    }

    /// Returns a copy of this browser that sends `header` with `value`.
    fn with(&self, header: &'static str, value: &str) -> Self {
        let mut other = self.clone();
        other.headers.insert(header, value.to_owned());
        other
    }

    fn get(&mut self, path: &str) -> Reply {
        self.send("GET", path, "")
    }

    fn post(&mut self, path: &str, body: &Value) -> Reply {
        self.send("POST", path, &body.to_string())
    }

    /// Uses the token of a setup link to set the operator's password to `PASSWORD`.
    pub(crate) fn set_up(&mut self, token: &str) -> Reply {
        self.post("/api/setup", &json!({"token": token, "password": PASSWORD}))
    }

    pub(crate) fn log_in(&mut self, name: &str, password: &str) -> Reply {
        self.post("/api/login", &json!({"name": name, "password": password, "remember": true}))
    }

    /// Waits until `GET /api/session` returns `status`.
    pub(crate) fn until(&self, status: u16) {
        eventually(&format!("{} answers {status}", self.address), || {
            (self.clone().get("/api/session").status == status).then_some(())
        });
    }

    /// Sends a request, and stores any cookies and CSRF token from the reply.
    fn send(&mut self, method: &str, path: &str, body: &str) -> Reply {
        let cookies: Vec<_> =
            self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let mut headers = BTreeMap::from([
            ("Host", self.address.clone()),
            ("Content-Type", "application/json".to_owned()),
            ("Content-Length", body.len().to_string()),
            ("Cookie", cookies.join("; ")),
        ]);
        headers.extend(self.headers.clone());
        headers.retain(|_, value| !value.is_empty());

        let head: Vec<_> =
            headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let request = format!("{method} {path} HTTP/1.1\r\n{}\r\n{body}", head.concat());
        let reply = Reply::of(&self.exchange(&request).unwrap()).expect("an answer");

        for cookie in reply.head.lines().filter_map(|line| line.strip_prefix("Set-Cookie: ")) {
            let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
            self.cookies.insert(name.to_owned(), value.to_owned());
        }

        // Remember the CSRF token, if the reply is JSON and contains one.
        let json = serde_json::from_str::<Value>(&reply.body).unwrap_or_default();
        if let Some(token) = json.get("csrf") {
            self.headers.insert("X-Quorate-Csrf", token.as_str().unwrap().to_owned());
        }
        reply
    }

    /// Writes the raw `request` to a new connection, and returns the raw response.
    fn exchange(&self, request: &str) -> std::io::Result<String> {
        let mut socket = connect(&self.address);
        let mut answer = String::new();

        let Some((file, name)) = &self.trust else {
            socket.write_all(request.as_bytes())?;
            return socket.read_to_string(&mut answer).map(|_| answer);
        };

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(file).unwrap()).unwrap();
        let builder = ClientConfig::builder_with_provider(default_provider().into());
        let config = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = ClientConnection::new(config.into(), name.clone().try_into().unwrap()).unwrap();

        let mut stream = StreamOwned::new(tls, socket);
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut answer).map(|_| answer)
    }
}

impl Reply {
    /// Asserts that the status is 200, and returns the JSON body.
    #[track_caller]
    pub(crate) fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        self.json()
    }

    /// Asserts that the reply has `status` and that its body contains `text`. Returns the JSON
    /// body.
    #[track_caller]
    fn refused(&self, status: u16, text: &str) -> Value {
        assert!(self.status == status && self.body.contains(text), "{self:?}");
        self.json()
    }
}

/// Returns whether the node's web listener accepts connections.
pub(crate) fn is_open(node: &Node) -> bool {
    TcpStream::connect(address_of(node)).is_ok()
}
