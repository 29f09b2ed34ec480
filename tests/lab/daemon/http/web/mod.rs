//! The web listener, with a client that keeps cookies as a browser does.

mod listener;
mod sessions;
mod passwords;
mod edits;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};

use super::{Reply, connect, founded_with};
use crate::support::cluster::Cluster;
use crate::support::node::Node;
use crate::support::polling::eventually;

pub(crate) const PASSWORD: &str = "correct horse battery staple";

/// The address of the node's web listener, once [`enable`] has run.
pub(super) fn address_of(node: &Node) -> String {
    let (host, port) = node.address.rsplit_once(':').unwrap();
    format!("{host}:{}", port.parse::<u16>().unwrap() + 7_000)
}

/// A running cluster; `more` is what else each node.yaml says.
pub(super) fn started(count: usize, more: impl Fn(&str) -> String) -> Cluster {
    let mut cluster = founded_with(count, more);
    cluster.start();
    cluster.settles();
    cluster
}

/// Runs `web enable` on the first node, and returns what it prints.
pub(crate) fn enable(cluster: &Cluster) -> String {
    let address = address_of(&cluster.nodes[0]);
    let port = address.rsplit_once(':').unwrap().1;
    cluster.nodes[0].ask(&["web", "enable", "--port", port]).printed()
}

pub(crate) fn token_in(printed: &str) -> &str {
    printed.trim_end().rsplit_once("/setup#").unwrap_or_else(|| panic!("no link: {printed}")).1
}

/// A cluster with the web interface, and its first operator at the first node.
fn signed_in(count: usize) -> (Cluster, Browser) {
    let cluster = started(count, |_| String::new());
    let link = enable(&cluster);
    let mut browser = Browser::at(&cluster.nodes[0]);
    browser.set_up(token_in(&link)).ok();
    (cluster, browser)
}

/// Adds an operator, who follows the link.
fn colleague(cluster: &Cluster, name: &str, permission: &str) -> Browser {
    let words = ["operator", "password", name, "--permission", permission];
    let link = cluster.nodes[0].ask(&words).printed();
    let mut browser = Browser::at(&cluster.nodes[0]);
    browser.set_up(token_in(&link)).ok();
    browser
}

#[derive(Clone, Default)]
pub(crate) struct Browser {
    address: String,
    /// The only certificate that it trusts, and the name that it expects; none for plain HTTP.
    trust: Option<(PathBuf, String)>,
    cookies: BTreeMap<String, String>,
    /// They replace those that it would send; an empty value removes one.
    headers: BTreeMap<&'static str, String>,
}

impl Browser {
    pub(crate) fn at(node: &Node) -> Self {
        Self::default().with("X-Quorate-Csrf", "none").moved_to(node)
    }

    /// The same cookies at another node, as after the move of a service's address.
    pub(crate) fn moved_to(&self, node: &Node) -> Self {
        let trust = Some((node.state().join("web.pem"), node.name.clone()));
        Self { address: address_of(node), trust, ..self.clone() }
    }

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

    pub(crate) fn set_up(&mut self, token: &str) -> Reply {
        self.post("/api/setup", &json!({"token": token, "password": PASSWORD}))
    }

    pub(crate) fn log_in(&mut self, name: &str, password: &str) -> Reply {
        self.post("/api/login", &json!({"name": name, "password": password, "remember": true}))
    }

    /// Waits until its session gets that status.
    pub(crate) fn until(&self, status: u16) {
        eventually(&format!("{} answers {status}", self.address), || {
            (self.clone().get("/api/session").status == status).then_some(())
        });
    }

    fn send(&mut self, method: &str, path: &str, body: &str) -> Reply {
        let cookies: Vec<_> =
            self.cookies.iter().map(|(name, it)| format!("{name}={it}")).collect();
        let mut headers = BTreeMap::from([
            ("Host", self.address.clone()),
            ("Content-Type", "application/json".to_owned()),
            ("Content-Length", body.len().to_string()),
            ("Cookie", cookies.join("; ")),
        ]);
        headers.extend(self.headers.clone());
        headers.retain(|_, value| !value.is_empty());
        let head: Vec<_> = headers.iter().map(|(name, it)| format!("{name}: {it}\r\n")).collect();
        let request = format!("{method} {path} HTTP/1.1\r\n{}\r\n{body}", head.concat());
        let reply = Reply::of(&self.exchange(&request).unwrap()).expect("an answer");
        for cookie in reply.head.lines().filter_map(|line| line.strip_prefix("Set-Cookie: ")) {
            let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        if let Some(token) =
            serde_json::from_str::<Value>(&reply.body).unwrap_or_default().get("csrf")
        {
            self.headers.insert("X-Quorate-Csrf", token.as_str().unwrap().to_owned());
        }
        reply
    }

    fn exchange(&self, request: &str) -> std::io::Result<String> {
        let (mut socket, mut answer) = (connect(&self.address), String::new());
        let Some((file, name)) = &self.trust else {
            socket.write_all(request.as_bytes())?;
            return socket.read_to_string(&mut answer).map(|_| answer);
        };
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(file).unwrap()).unwrap();
        let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let tls = ClientConnection::new(config.into(), name.clone().try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(tls, socket);
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut answer).map(|_| answer)
    }
}

impl Reply {
    /// Its JSON, if it is a success.
    #[track_caller]
    pub(crate) fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        self.json()
    }

    /// Its JSON, if it is that refusal.
    #[track_caller]
    fn refused(&self, status: u16, words: &str) -> Value {
        assert!(self.status == status && self.body.contains(words), "{self:?}");
        self.json()
    }
}

pub(crate) fn is_open(node: &Node) -> bool {
    TcpStream::connect(address_of(node)).is_ok()
}
