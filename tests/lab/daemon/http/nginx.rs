//! Tests of nginx, configured as in contrib/doc/load-balancers.md. Its backends are stub services
//! that record the requests they process, and that keep running when a daemon dies.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rustix::process::Signal;

use super::balancers::{answer_of, follow_a_failover, found, moved, recipe, served_by, start};
use super::{Reply, connect, founded, http_address, read_to_end};
use crate::support::cluster::{Cluster, loopback_addresses, unused_address};
use crate::support::command::Running;
use crate::support::polling::eventually;
use crate::support::stub_server::{Request, StubServer};

/// The path at which a stub service processes a request, but then closes the connection without a
/// response.
const LOST: &str = "/lost";
/// The length in bytes of a long header value. By default, nginx accepts up to four header lines of
/// this length in one request.
const LINE_BYTES: usize = 8_000;
/// The number of concurrent clients. It is chosen to exceed a node's limit on simultaneous
/// connections from one client address.
const CALLERS: usize = 100;

/// The state that the stub services of all nodes share.
#[derive(Default)]
struct Services {
    /// The processed requests, each in the form `NODE BODY`.
    processed: Mutex<Vec<String>>,
    /// A lock with which a test delays the stub services. A service closes the connection on a
    /// request for the path `LOST`, but not while the test holds this lock.
    gate: Mutex<()>,
}

impl Services {
    /// Returns the names of the nodes that have processed a request with `body`, one entry for each
    /// such request.
    fn nodes_that_processed(&self, body: &str) -> Vec<String> {
        let processed = self.processed.lock().unwrap();
        processed
            .iter()
            .filter_map(|line| Some(line.strip_suffix(body)?.trim().to_owned()))
            .collect()
    }

    /// Starts the stub service of the node `name` at `address`.
    fn serve(self: &Arc<Self>, name: &'static str, address: &str) {
        let listener = TcpListener::bind(address).unwrap();
        let services = Arc::clone(self);
        StubServer::http_on(listener, move |request| services.answer(name, request)).detach();
    }

    /// Records `request`, and returns the response of the node `name`.
    fn answer(&self, name: &str, request: &Request) -> String {
        if !request.body.is_empty() {
            self.processed.lock().unwrap().push(format!("{name} {}", request.body));
        }
        if request.line().contains(LOST) {
            // Block until the test releases the gate. The empty response then closes the
            // connection.
            drop(self.gate.lock().unwrap());
            return String::new();
        }
        answer_of(name)
    }
}

/// Starts nginx with `text` in its `http` block.
pub(super) fn start_nginx(nginx: &Path, cluster: &Cluster, text: &str) -> (Running, PathBuf) {
    let place = cluster.place().display();
    let configuration = format!(
        "daemon off;\nmaster_process off;\npid {place}/nginx.pid;\nerror_log stderr;\n\
         events {{}}\nhttp {{\naccess_log off;\nclient_body_temp_path {place}/b;\n\
         proxy_temp_path {place}/p;\nfastcgi_temp_path {place}/f;\nuwsgi_temp_path {place}/u;\n\
         scgi_temp_path {place}/s;\n{text}}}\n"
    );
    let line = [nginx.to_str().unwrap(), "-c", "FILE", "-e", "stderr"];
    start(cluster, &line, &configuration)
}

/// nginx with the configuration from the manual, in front of one stub service per node.
struct Nginx {
    cluster: Cluster,
    services: Arc<Services>,
    /// The address at which nginx listens.
    front: String,
    running: Running,
    log: PathBuf,
}

impl Nginx {
    fn start() -> Option<Self> {
        let nginx = found("nginx")?;
        let front = unused_address();
        let mut cluster = founded(3);
        cluster.start();

        // Start the stub services, and replace the manual's example addresses by the real ones.
        let place = cluster.place().display().to_string();
        let services = Arc::new(Services::default());
        let mut text = recipe("nginx").replace("listen 80;", &format!("listen {front};"));
        text = text.replace("/var/cache", &place);
        let addresses = loopback_addresses(3);
        for (index, name) in ["alpha", "bravo", "charlie"].into_iter().enumerate() {
            services.serve(name, &addresses[index]);
            let example_host = format!("10.0.0.{}", index + 1);
            text = text.replace(&format!("{example_host}:8080"), &addresses[index]);
            text = text.replace(&format!("{example_host}:9902"), &http_address(&cluster, name));
        }

        let (running, log) = start_nginx(&nginx, &cluster, &text);
        Some(Self { cluster, services, front, running, log })
    }

    /// Waits until nginx routes requests to the service of the node `name`.
    fn await_routing_to(&self, name: &str) {
        eventually(&format!("nginx leads to {name}: {}", self.log.display()), || {
            (served_by(&self.front)? == name).then_some(())
        });
    }

    /// Sends a POST request with the additional header lines `headers`, and returns the connection
    /// without reading the response.
    fn send(&self, path: &str, headers: &str, body: &str) -> TcpStream {
        let mut stream = connect(&self.front);
        let length = body.len();
        let head = format!("POST {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{headers}");
        write!(stream, "{head}Content-Length: {length}\r\n\r\n{body}").unwrap();
        stream
    }

    fn stop(mut self) {
        self.running.signal(Signal::TERM);
        self.running.wait();
    }
}

/// Reads the response from `stream`, and returns its status code.
fn status(stream: TcpStream) -> u16 {
    Reply::of(&read_to_end(stream)).expect("nginx answers").status
}

#[test]
fn nginx_follows_a_failover() {
    let Some(mut nginx) = Nginx::start() else { return };
    let fronts = [nginx.front.clone()];
    follow_a_failover(&mut nginx.cluster, &fronts, &nginx.log);
    nginx.stop();
}

#[test]
fn every_request_through_nginx_is_processed_once_and_by_the_master() {
    let Some(nginx) = Nginx::start() else { return };
    let (master, _) = nginx.cluster.await_settled();
    nginx.await_routing_to(&master);

    for order in 1..=12 {
        let body = format!("order {order};");
        assert_eq!(status(nginx.send("/", "", &body)), 200, "{body}");
        assert_eq!(nginx.services.nodes_that_processed(&body), [master.as_str()], "{body}");
    }

    // A request with large headers, and many concurrent requests, must succeed too.
    let line = "x".repeat(LINE_BYTES);
    let long = ["A", "B", "C"].map(|name| format!("{name}: {line}\r\n")).concat();
    assert_eq!(status(nginx.send("/", &long, "long")), 200);

    let callers: Vec<_> = (0..CALLERS).map(|_| nginx.send("/", "", "many")).collect();
    assert!(callers.into_iter().all(|caller| status(caller) == 200));
    assert_eq!(nginx.services.nodes_that_processed("many"), vec![master.as_str(); CALLERS]);

    // The master's service processes a request, but mastership moves before the service responds.
    // nginx must not repeat the request on the new master.
    let gate = nginx.services.gate.lock().unwrap();
    let caller = nginx.send(LOST, "", "lost");
    eventually("the master's service has processed the request", || {
        (nginx.services.nodes_that_processed("lost") == [master.as_str()]).then_some(())
    });

    let next = if master == "alpha" { "bravo" } else { "alpha" };
    moved(&nginx.cluster, next);
    nginx.await_routing_to(next);

    drop(gate);
    assert_eq!(status(caller), 502);
    assert_eq!(nginx.services.nodes_that_processed("lost"), [master.as_str()]);
    nginx.stop();
}
