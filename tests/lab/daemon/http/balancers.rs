//! Tests of HAProxy, and helpers that the tests of all load balancers share.
//!
//! HAProxy is configured as in contrib/doc/load-balancers.md. Its backends are stub services that
//! keep running when a daemon dies. HAProxy finds the master either by HTTP health checks or by
//! agent checks, in which it connects to a TCP port of each daemon and reads `up` or `down`.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::{Reply, connect, founded_with, http_address, read_to_end};
use crate::support::cluster::{Cluster, loopback_addresses, unused_address};
use crate::support::command::Running;
use crate::support::polling::eventually;
use crate::support::skipping::skip;
use crate::support::stub_server::{StubServer, response};
use crate::support::time_scale::PATIENCE;

/// The pages of the manual in which `recipe` searches for example configurations.
const DOCUMENTS: [&str; 3] =
    ["contrib/doc/load-balancers.md", "contrib/doc/http.md", "contrib/doc/web.md"];

/// Returns the path of the installed program `name`. If the program is missing, reports the test as
/// skipped and returns `None`.
pub(super) fn found(name: &str) -> Option<PathBuf> {
    let folders = ["/usr/local/sbin", "/usr/sbin", "/usr/bin"].iter();
    let program = folders.map(|folder| Path::new(folder).join(name)).find(|path| path.exists());
    if program.is_none() {
        skip(&format!("there is no {name} here: its recipe is not tried"));
    }
    program
}

/// Returns the example configuration `name` from the manual, which is the content of the code block
/// that follows the marker `<!-- name -->`.
pub(super) fn recipe(name: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = DOCUMENTS.map(|path| fs::read_to_string(root.join(path)).unwrap()).concat();

    let begin = format!("<!-- {name} -->\n```");
    let (_, rest) = text.split_once(&begin).unwrap_or_else(|| panic!("no {begin:?}"));
    // Skip the rest of the line that opens the code block.
    let (_, rest) = rest.split_once('\n').unwrap();
    let (recipe, _) = rest.split_once("\n```").unwrap();
    format!("{recipe}\n")
}

/// Writes `configuration` to a file and runs the command `line`, with `FILE` replaced by that
/// file's path. Returns the process and the path of its log.
pub(super) fn start(cluster: &Cluster, line: &[&str], configuration: &str) -> (Running, PathBuf) {
    let path = cluster.place().join("balancer.conf");
    fs::write(&path, configuration).unwrap();
    let log = cluster.place().join("balancer.log");
    let arguments = line.iter().map(|word| word.replace("FILE", path.to_str().unwrap()));
    (Running::start(&[], arguments, File::create(&log).unwrap()), log)
}

/// Sends a request to the balancer at `address`, and returns the name of the node whose service
/// replied with status 200.
///
/// The connection is not half-closed after the request, because nginx would treat that as a client
/// that has disconnected.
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
    if reply.status == 200 { node } else { None }
}

/// Asserts that the balancers at the addresses `fronts` route to the current master: at first,
/// after the master crashes, and after a transfer back to the restarted node.
pub(super) fn follow_a_failover(cluster: &mut Cluster, fronts: &[String], log: &Path) {
    let (first, _) = cluster.await_settled();
    let await_routing_to = |master: &str| {
        for front in fronts {
            eventually(&format!("{front} leads to {master}: {}", log.display()), || {
                (served_by(front)? == master).then_some(())
            });
        }
    };
    await_routing_to(&first);

    let others: Vec<&str> =
        ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != first).collect();
    cluster.crash(&first);
    let next = cluster.until("another node is master", |view| {
        let mut candidates = others.iter().copied();
        let master = candidates.find(|name| crate::support::cluster::acting(view, name).is_some());
        master.map(str::to_owned)
    });
    await_routing_to(&next);

    cluster.node(&first).start();
    cluster.await_settled();

    // Move mastership back with a planned transfer.
    let node = cluster.node(&next);
    eventually("the restarted node accepts the transfer", || {
        (node.ask(&["transfer", &first]).code == 0).then_some(())
    });
    cluster.await_settled_on(&first, &others);
    await_routing_to(&first);
}

/// Transfers mastership to the node `to`, and retries until the transfer succeeds.
pub(super) fn moved(cluster: &Cluster, to: &str) {
    eventually(&format!("{to} takes over"), || {
        (cluster.nodes[0].ask(&["transfer", to]).code == 0).then_some(())
    });
}

#[test]
fn the_agent_replies_up_on_the_master_and_down_with_a_reason_on_other_nodes() {
    let mut cluster = with_agents(agent_port(&unused_address()));
    cluster.start();
    let (master, _) = cluster.await_settled();
    let agent_reply =
        |cluster: &Cluster, name: &str| read_to_end(connect(&agent_address(cluster, name)));

    assert_eq!(agent_reply(&cluster, &master), "up\n");
    let follower = cluster.nodes.iter().find(|node| node.name != master).unwrap().name.clone();
    assert_eq!(agent_reply(&cluster, &follower), format!("down #it follows {master}\n"));

    cluster.node(&master).ask(&["transfer", &follower]).printed();
    eventually("the new master replies up", || {
        (agent_reply(&cluster, &follower) == "up\n").then_some(())
    });
    assert!(agent_reply(&cluster, &master).starts_with("down #"));

    // A connection that was opened to a master must not get the answer `up` once that node has been
    // replaced. The transfer above has made `follower` the master. Freeze it, connect to its agent
    // port, wait for another master, and then let it resume.
    cluster.node(&follower).signal(Signal::STOP);
    let mut pending = connect(&agent_address(&cluster, &follower));
    cluster.until("another node is master", |view| {
        view.values()
            .flatten()
            .find(|report| report.role.as_str() == "master" && report.node != follower)
            .map(|_| ())
    });

    cluster.node(&follower).signal(Signal::CONT);
    let mut text = String::new();
    pending.read_to_string(&mut text).unwrap();
    assert!(text.starts_with("down #"), "{text}");
}

/// Returns the port on which a node answers HAProxy's agent checks: the port in `address` plus
/// 7000. Each test has its own port in `address`, so the results do not collide between tests.
fn agent_port(address: &str) -> u16 {
    let (_, port) = address.rsplit_once(':').unwrap();
    port.parse::<u16>().unwrap() + 7_000
}

/// Creates a three-node cluster in which each node answers agent checks on `port` of its own IP
/// address.
fn with_agents(port: u16) -> Cluster {
    founded_with(3, |_| format!("agent: \"HOST:{port}\"\n"))
}

/// Returns the address at which the node `name` answers HAProxy's agent checks.
fn agent_address(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|node| node.name == name).unwrap();
    // `node.more` holds the extra lines of node.yaml. `with_agents` has set it to the single line
    // `agent: "ADDRESS"`.
    node.more.trim().trim_start_matches("agent: ").trim_matches('"').to_owned()
}

/// Starts a stub service at `address` whose responses name the node `name`. The service keeps
/// running if that node's daemon dies.
pub(super) fn serve(name: &str, address: &str) {
    let answer = answer_of(name);
    StubServer::http_on(TcpListener::bind(address).unwrap(), move |_| answer.clone()).detach();
}

/// Returns the HTTP response of the stub service that belongs to the node `name`.
pub(super) fn answer_of(name: &str) -> String {
    response(200, &format!("X-Quorate-Node: {name}\r\nConnection: close\r\n"), "")
}

/// HAProxy with the configuration from the manual, in front of one stub service per node.
struct HaProxy {
    cluster: Cluster,
    /// The two frontend addresses. The first routes by HTTP health checks, the second by agent
    /// checks.
    fronts: Vec<String>,
    running: Running,
    log: PathBuf,
}

impl HaProxy {
    fn start() -> Option<Self> {
        let haproxy = found("haproxy")?;
        let fronts = loopback_addresses(2);
        let services = loopback_addresses(3);
        let port_of_agents = agent_port(&fronts[0]);
        let mut cluster = with_agents(port_of_agents);
        cluster.start();

        // Replace the manual's example addresses by those of this cluster.
        let mut text = recipe("haproxy") + &recipe("haproxy-agent");
        for (index, name) in ["alpha", "bravo", "charlie"].iter().enumerate() {
            let http = http_address(&cluster, name);
            let (host, http_port) = http.rsplit_once(':').unwrap();
            let example_host = format!("10.0.0.{}", index + 1);
            serve(name, &services[index]);
            text = text
                .replace(&format!("{example_host}:5432"), &services[index])
                .replace(&example_host, host);
            text = text.replace("port 9902", &format!("port {http_port}"));
        }

        text = text.replace("agent-port 9903", &format!("agent-port {port_of_agents}"));
        // The stub services speak HTTP, and frequent checks keep the test short.
        text = text.replace("mode tcp", "mode http").replace("inter 1s", "inter 100ms");
        text = text.replace("bind :5432", &format!("bind {}", fronts[0]));
        text = text.replace("bind :5433", &format!("bind {}", fronts[1]));

        let admin = cluster.place().join("admin");
        text += &format!("\nglobal\n    stats socket {} level admin\n", admin.display());
        let (running, log) =
            start(&cluster, &[haproxy.to_str().unwrap(), "-db", "-f", "FILE"], &text);
        eventually("the admin socket of HAProxy accepts connections", || {
            UnixStream::connect(&admin).ok()
        });
        Some(Self { cluster, fronts, running, log })
    }

    /// Sends `command` to HAProxy's admin socket, and returns the reply.
    fn ask(&self, command: &str) -> String {
        let mut stream = UnixStream::connect(self.cluster.place().join("admin")).unwrap();
        writeln!(stream, "{command}").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    /// Returns the `status` column of HAProxy's statistics for the server `name` in the backend
    /// `agents`.
    fn state(&self, name: &str) -> String {
        const STATUS_COLUMN: usize = 17;
        let statistics = self.ask("show stat");
        let start = format!("agents,{name},");
        let line = statistics.lines().find(|line| line.starts_with(&start)).unwrap();
        line.split(',').nth(STATUS_COLUMN).unwrap().to_owned()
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
fn agent_replies_do_not_end_a_maintenance_that_was_set_in_haproxy() {
    let Some(haproxy) = HaProxy::start() else { return };
    let (master, _) = haproxy.cluster.await_settled();
    let await_state = |name: &str, state: &str| {
        eventually(&format!("{name} is {state}"), || (haproxy.state(name) == state).then_some(()));
    };
    await_state(&master, "UP");

    haproxy.ask(&format!("set server agents/{master} state maint"));
    await_state(&master, "MAINT");

    // The node `master` has been put into HAProxy's state `MAINT`, which no agent reply may end.
    // Move mastership away from that node and back, so that its reply changes to `down` and then to
    // `up`.
    //
    // The state of the other node shows when HAProxy has seen each change, because it polls both
    // nodes at the same rate.
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    moved(&haproxy.cluster, other);
    await_state(other, "UP");
    moved(&haproxy.cluster, &master);
    eventually("the other node is down", || haproxy.state(other).starts_with("DOWN").then_some(()));
    assert_eq!(haproxy.state(&master), "MAINT");

    haproxy.ask(&format!("set server agents/{master} state ready"));
    await_state(&master, "UP");
    haproxy.stop();
}
