//! nginx, configured as contrib/doc/load-balancers.md says, in front of services that outlive the
//! daemons and record what they carried out.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rustix::process::Signal;

use super::balancers::{answer_of, follow_a_failover, found, moved, recipe, served_by, start};
use super::{Reply, connect, door, founded, read_to_end};
use crate::support::cluster::{Cluster, loopback_addresses, unused_address};
use crate::support::command::Running;
use crate::support::polling::eventually;
use crate::support::stub_server::{Request, StubServer};

/// A request to this path is carried out, and its connection is then closed without an answer.
const LOST: &str = "/lost";
/// The longest head that nginx takes by default has four lines of this length.
const LINE_BYTES: usize = 8_000;
/// More than a node answers at a time for one address.
const CALLERS: usize = 100;

/// The services beside the nodes.
#[derive(Default)]
struct Services {
    /// What they carried out, each as `NODE BODY`.
    done: Mutex<Vec<String>>,
    /// While it is locked, no connection of a lost request is closed.
    gate: Mutex<()>,
}

impl Services {
    /// How often, and by whom, that body was carried out.
    fn of(&self, body: &str) -> Vec<String> {
        let done = self.done.lock().unwrap();
        done.iter().filter_map(|line| Some(line.strip_suffix(body)?.trim().to_owned())).collect()
    }

    fn serve(self: &Arc<Self>, name: &'static str, address: &str) {
        let listener = TcpListener::bind(address).unwrap();
        let services = Arc::clone(self);
        StubServer::http_on(listener, move |request| services.answer(name, request)).detach();
    }

    fn answer(&self, name: &str, request: &Request) -> String {
        if !request.body.is_empty() {
            self.done.lock().unwrap().push(format!("{name} {}", request.body));
        }
        if request.line().contains(LOST) {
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

struct Nginx {
    cluster: Cluster,
    services: Arc<Services>,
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
        let place = cluster.place().display().to_string();
        let services = Arc::new(Services::default());
        let mut text = recipe("nginx").replace("listen 80;", &format!("listen {front};"));
        text = text.replace("/var/cache", &place);
        let addresses = loopback_addresses(3);
        for (index, name) in ["alpha", "bravo", "charlie"].into_iter().enumerate() {
            services.serve(name, &addresses[index]);
            let shown = format!("10.0.0.{}", index + 1);
            text = text.replace(&format!("{shown}:8080"), &addresses[index]);
            text = text.replace(&format!("{shown}:9902"), &door(&cluster, name));
        }
        let (running, log) = start_nginx(&nginx, &cluster, &text);
        Some(Self { cluster, services, front, running, log })
    }

    fn leads_to(&self, name: &str) {
        eventually(&format!("nginx leads to {name}: {}", self.log.display()), || {
            (served_by(&self.front)? == name).then_some(())
        });
    }

    /// Sends a request, and does not wait for its answer.
    fn send(&self, path: &str, more: &str, body: &str) -> TcpStream {
        let mut stream = connect(&self.front);
        let length = body.len();
        let head = format!("POST {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{more}");
        write!(stream, "{head}Content-Length: {length}\r\n\r\n{body}").unwrap();
        stream
    }

    fn stop(mut self) {
        self.running.signal(Signal::TERM);
        self.running.wait();
    }
}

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
fn every_request_through_nginx_is_carried_out_once_and_by_the_master() {
    let Some(nginx) = Nginx::start() else { return };
    let (master, _) = nginx.cluster.settles();
    nginx.leads_to(&master);
    for order in 1..=12 {
        let body = format!("order {order};");
        assert_eq!(status(nginx.send("/", "", &body)), 200, "{body}");
        assert_eq!(nginx.services.of(&body), [master.as_str()], "{body}");
    }
    let line = "x".repeat(LINE_BYTES);
    let long = ["A", "B", "C"].map(|name| format!("{name}: {line}\r\n")).concat();
    assert_eq!(status(nginx.send("/", &long, "long")), 200);
    let callers: Vec<_> = (0..CALLERS).map(|_| nginx.send("/", "", "many")).collect();
    assert!(callers.into_iter().all(|caller| status(caller) == 200));
    assert_eq!(nginx.services.of("many"), vec![master.as_str(); CALLERS]);

    // The master carries a request out, and is gone before it answers.
    let gate = nginx.services.gate.lock().unwrap();
    let caller = nginx.send(LOST, "", "lost");
    eventually("it is carried out", || {
        (nginx.services.of("lost") == [master.as_str()]).then_some(())
    });
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    moved(&nginx.cluster, next);
    nginx.leads_to(next);
    drop(gate);
    assert_eq!(status(caller), 502);
    assert_eq!(nginx.services.of("lost"), [master.as_str()]);
    nginx.stop();
}
