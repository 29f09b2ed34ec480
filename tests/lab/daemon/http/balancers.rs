//! HAProxy, configured as contrib/doc/load-balancers.md says, in front of services that outlive the
//! daemons; and what the tests of all balancers share.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::{Reply, connect, door, founded_with, read_to_end};
use crate::support::cluster::{Cluster, loopback_addresses, unused_address};
use crate::support::command::Running;
use crate::support::polling::eventually;
use crate::support::skipping::skip;
use crate::support::stub_server::{StubServer, response};
use crate::support::time_scale::PATIENCE;

const DOCUMENTS: [&str; 3] =
    ["contrib/doc/load-balancers.md", "contrib/doc/http.md", "contrib/doc/web.md"];

/// A program of the system; none, and a visible line, where it is not installed.
pub(super) fn found(name: &str) -> Option<PathBuf> {
    let folders = ["/usr/local/sbin", "/usr/sbin", "/usr/bin"].iter();
    let program = folders.map(|folder| Path::new(folder).join(name)).find(|path| path.exists());
    if program.is_none() {
        skip(&format!("there is no {name} here: its recipe is not tried"));
    }
    program
}

/// The recipe between these marks of the document, without the words around it.
pub(super) fn recipe(name: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = DOCUMENTS.map(|path| fs::read_to_string(root.join(path)).unwrap()).concat();
    let begin = format!("<!-- {name} -->\n```");
    let (_, rest) = text.split_once(&begin).unwrap_or_else(|| panic!("no {begin:?}"));
    let (_, rest) = rest.split_once('\n').unwrap();
    let (recipe, _) = rest.split_once("\n```").unwrap();
    format!("{recipe}\n")
}

/// Starts a balancer that reads that configuration; what it says goes to a file beside it.
pub(super) fn start(cluster: &Cluster, line: &[&str], configuration: &str) -> (Running, PathBuf) {
    let path = cluster.place().join("balancer.conf");
    fs::write(&path, configuration).unwrap();
    let log = cluster.place().join("balancer.log");
    let words = line.iter().map(|word| word.replace("FILE", path.to_str().unwrap()));
    (Running::start(&[], words, File::create(&log).unwrap()), log)
}

/// Who answers through the balancer, if somebody does. nginx takes a caller that ends its side for
/// one that has left.
pub(super) fn served_by(address: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let request = format!("GET /primary HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let reply = Reply::of(&read_to_end(stream))?;
    let node = reply.head.lines().find_map(|line| {
        let (name, value) = line.split_once(": ")?;
        name.eq_ignore_ascii_case("x-quorate-node").then(|| value.to_owned())
    });
    node.filter(|_| reply.status == 200)
}

/// Through the balancers at `doors` the master is reached, and the next one when it is gone.
pub(super) fn follow_a_failover(cluster: &mut Cluster, doors: &[String], log: &Path) {
    let (first, _) = cluster.settles();
    let reached = |master: &str| {
        for door in doors {
            eventually(&format!("{door} leads to {master}: {}", log.display()), || {
                (served_by(door)? == master).then_some(())
            });
        }
    };
    reached(&first);
    let others: Vec<&str> =
        ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != first).collect();
    cluster.crash(&first);
    let next = cluster.until("another acts", |view| {
        let acts = |name: &&&str| crate::support::cluster::acting(view, name).is_some();
        others.iter().find(acts).map(|name| (*name).to_owned())
    });
    reached(&next);
    cluster.node(&first).start();
    cluster.settles();
    // A planned one, back.
    let node = cluster.node(&next);
    eventually("it is ready to lead again", || {
        (node.ask(&["transfer", &first]).code == 0).then_some(())
    });
    cluster.settles_on(&first, &others);
    reached(&first);
}

/// Hands mastership to that node, as soon as it may have it.
pub(super) fn moved(cluster: &Cluster, to: &str) {
    eventually(&format!("{to} takes over"), || {
        (cluster.nodes[0].ask(&["transfer", to]).code == 0).then_some(())
    });
}

#[test]
fn the_agent_says_up_on_the_master_and_down_with_the_reason_elsewhere() {
    let mut cluster = with_agents(agent_port(&unused_address()));
    cluster.start();
    let (master, _) = cluster.settles();
    let agent = |cluster: &Cluster, name: &str| read_to_end(connect(&agent(cluster, name)));
    assert_eq!(agent(&cluster, &master), "up\n");
    let follower = cluster.nodes.iter().find(|node| node.name != master).unwrap().name.clone();
    assert_eq!(agent(&cluster, &follower), format!("down #it follows {master}\n"));
    cluster.node(&master).ask(&["transfer", &follower]).printed();
    eventually("it is up", || (agent(&cluster, &follower) == "up\n").then_some(()));
    assert!(agent(&cluster, &master).starts_with("down #"));
    // What stands still says nothing, and does not say yes when it goes on.
    cluster.node(&follower).signal(Signal::STOP);
    let mut call = connect(&self::agent(&cluster, &follower));
    cluster.until("another acts", |view| {
        view.values()
            .flatten()
            .find(|one| one.role.as_str() == "master" && one.node != follower)
            .map(|_| ())
    });
    cluster.node(&follower).signal(Signal::CONT);
    let mut text = String::new();
    call.read_to_string(&mut text).unwrap();
    assert!(text.starts_with("down #"), "{text}");
}

/// A port that no other test has its agents at.
fn agent_port(address: &str) -> u16 {
    address.rsplit_once(':').unwrap().1.parse::<u16>().unwrap() + 7_000
}

/// Three nodes with agents at that port, each of its own address.
fn with_agents(port: u16) -> Cluster {
    founded_with(3, |_| format!("agent: \"HOST:{port}\"\n"))
}

/// Where the node answers an agent-check.
fn agent(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|node| node.name == name).unwrap();
    node.more.trim().trim_start_matches("agent: ").trim_matches('"').to_owned()
}

/// A program that serves at `address` and says whose it is, whatever becomes of its node's daemon.
pub(super) fn serve(name: &str, address: &str) {
    let answer = answer_of(name);
    StubServer::http_on(TcpListener::bind(address).unwrap(), move |_| answer.clone()).detach();
}

/// The response of the service beside that node.
pub(super) fn answer_of(name: &str) -> String {
    response(200, &format!("X-Quorate-Node: {name}\r\nConnection: close\r\n"), "")
}

/// HAProxy with the recipe, in front of a service beside each node.
struct HaProxy {
    cluster: Cluster,
    /// Where it listens: by checks, and by agents.
    fronts: Vec<String>,
    running: Running,
    log: PathBuf,
}

impl HaProxy {
    fn start() -> Option<Self> {
        let haproxy = found("haproxy")?;
        let fronts = loopback_addresses(2);
        let services = loopback_addresses(3);
        let port = agent_port(&fronts[0]);
        let mut cluster = with_agents(port);
        cluster.start();
        let mut text = recipe("haproxy") + &recipe("haproxy-agent");
        for (index, name) in ["alpha", "bravo", "charlie"].iter().enumerate() {
            let http = door(&cluster, name);
            let (host, port) = http.rsplit_once(':').unwrap();
            let shown = format!("10.0.0.{}", index + 1);
            serve(name, &services[index]);
            text = text.replace(&format!("{shown}:5432"), &services[index]).replace(&shown, host);
            text = text.replace("port 9902", &format!("port {port}"));
        }
        text = text.replace("agent-port 9903", &format!("agent-port {port}"));
        text = text.replace("mode tcp", "mode http").replace("inter 1s", "inter 100ms");
        text = text.replace("bind :5432", &format!("bind {}", fronts[0]));
        text = text.replace("bind :5433", &format!("bind {}", fronts[1]));
        let admin = cluster.place().join("admin");
        text += &format!("\nglobal\n    stats socket {} level admin\n", admin.display());
        let (running, log) =
            start(&cluster, &[haproxy.to_str().unwrap(), "-db", "-f", "FILE"], &text);
        eventually("HAProxy can be asked", || UnixStream::connect(&admin).ok());
        Some(Self { cluster, fronts, running, log })
    }

    /// Answers a command on its administration socket.
    fn ask(&self, command: &str) -> String {
        let mut stream = UnixStream::connect(self.cluster.place().join("admin")).unwrap();
        writeln!(stream, "{command}").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    /// The state of a server of the backend `agents`, as its statistics show it.
    fn state(&self, name: &str) -> String {
        let statistics = self.ask("show stat");
        let start = format!("agents,{name},");
        let line = statistics.lines().find(|line| line.starts_with(&start)).unwrap();
        line.split(',').nth(17).unwrap().to_owned()
    }

    fn stop(mut self) {
        self.running.signal(Signal::TERM);
        self.running.wait();
    }
}

#[test]
fn haproxy_follows_a_failover_by_checks_and_by_agents() {
    let Some(mut haproxy) = HaProxy::start() else { return };
    follow_a_failover(&mut haproxy.cluster, &haproxy.fronts, &haproxy.log);
    haproxy.stop();
}

#[test]
fn maintenance_that_was_set_in_haproxy_stays_until_it_is_ended_there() {
    let Some(haproxy) = HaProxy::start() else { return };
    let (master, _) = haproxy.cluster.settles();
    let is = |name: &str, state: &str| {
        eventually(&format!("{name} is {state}"), || (haproxy.state(name) == state).then_some(()));
    };
    is(&master, "UP");
    haproxy.ask(&format!("set server agents/{master} state maint"));
    is(&master, "MAINT");
    // Both agents change their answer meanwhile, and HAProxy asks both as often.
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    moved(&haproxy.cluster, other);
    is(other, "UP");
    moved(&haproxy.cluster, &master);
    eventually("the other one is down", || haproxy.state(other).starts_with("DOWN").then_some(()));
    assert_eq!(haproxy.state(&master), "MAINT");
    haproxy.ask(&format!("set server agents/{master} state ready"));
    is(&master, "UP");
    haproxy.stop();
}
