//! Tests of the notifications that the daemon sends to its service manager (`sd_notify`). The tests
//! take the place of the service manager, and listen on its socket.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use rustix::process::Signal;

use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::node::Node;
use crate::support::polling::{eventually, pids};
use crate::support::time_scale::PATIENCE;

/// A fake service manager that receives the notifications of one daemon.
pub(crate) struct Supervisor {
    socket: UnixDatagram,
    /// The `NOTIFY_SOCKET=...` assignment for the daemon's environment.
    pub(crate) variable: String,
}

impl Supervisor {
    /// Binds the notification socket. `name` is a path, or `@` followed by an abstract socket name.
    pub(crate) fn at(name: &str) -> Self {
        let address = match name.strip_prefix('@') {
            Some(name) => SocketAddr::from_abstract_name(name),
            None => SocketAddr::from_pathname(name),
        };
        let socket = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        Self { socket, variable: format!("NOTIFY_SOCKET={name}") }
    }

    /// Starts `node` with `NOTIFY_SOCKET` and the assignments in `more` added to its environment.
    fn start_node(&self, node: &mut Node, more: &[&str]) {
        let env_command = ["env", self.variable.as_str()];
        node.prefix = env_command.iter().chain(more).map(|word| (*word).to_owned()).collect();
        node.start();
    }

    /// Waits for the next notification, and returns it.
    fn receive(&self) -> String {
        let mut buffer = [0; 4096];
        let length = self.socket.recv(&mut buffer).expect("the daemon sends a notification");
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    }

    /// Returns the next notification that starts with `beginning`, and discards those before it.
    pub(crate) fn waits_for(&self, beginning: &str) -> String {
        let mut skipped = Vec::new();
        loop {
            let next = self.receive();
            if next.starts_with(beginning) {
                return next;
            }
            skipped.push(next);
            assert!(skipped.len() < 10_000, "`{beginning}` was not received: {skipped:?}");
        }
    }

    /// Waits until the daemon has reported the start and the end of a reload. Returns the monotonic
    /// time of the start, in microseconds.
    fn await_reload(&self) -> u64 {
        let begun = self.waits_for("RELOADING=1");
        let started_us = begun
            .strip_prefix("RELOADING=1\nMONOTONIC_USEC=")
            .expect("the notification has a timestamp");
        self.waits_for("READY=1");
        started_us.parse().unwrap()
    }
}

/// Creates a three-node cluster without starting it. The first node has a hook, so its daemon
/// starts a hook supervisor.
fn three_nodes() -> Cluster {
    let prepare = |nodes: &mut [Node]| nodes[0].more = "hooks: {master: [/bin/true]}\n".to_owned();
    ClusterBuilder::of(3).found_after(prepare)
}

#[test]
fn a_daemon_reports_ready_before_it_has_a_quorum_and_then_reports_its_role() {
    let mut cluster = three_nodes();
    let path = cluster.place().join("supervisor");
    let by_path = Supervisor::at(path.to_str().unwrap());

    by_path.start_node(&mut cluster.nodes[0], &[]);
    assert_eq!(by_path.receive(), "READY=1", "this should be the first notification");
    let status = cluster.nodes[0].ask(&["status"]).printed();
    assert!(status.contains("no master in"), "{status}");
    let lone = by_path.receive();
    assert!(lone.starts_with("STATUS=follower, no master, term "), "{lone}");
    assert!(lone.ends_with(", no quorum"), "{lone}");

    // The second node uses an abstract socket name instead of a path.
    let name = format!("@quorate{}", path.display());
    let by_name = Supervisor::at(&name);
    by_name.start_node(&mut cluster.nodes[1], &[]);
    by_name.waits_for("READY=1");

    cluster.nodes[0].ask(&["wait", "--for", "master", "--timeout", "60s"]).printed();
    let master = cluster.nodes[0].ask(&["master"]).printed();
    let (of_master, of_follower) =
        if master == "alpha\n" { (&by_path, &by_name) } else { (&by_name, &by_path) };
    of_master.waits_for("STATUS=master, term ");
    of_follower.waits_for(&format!("STATUS=follower of {}, term ", master.trim()));
}

#[test]
fn a_daemon_notifies_its_service_manager_of_reloads_and_of_its_shutdown() {
    let mut cluster = three_nodes();
    let path = cluster.place().join("supervisor");
    let supervisor = Supervisor::at(path.to_str().unwrap());
    let node = &mut cluster.nodes[0];
    supervisor.start_node(node, &["WATCHDOG_USEC=400000"]);
    supervisor.waits_for("READY=1");

    // A reload is reported whether or not node.yaml is valid.
    node.signal(Signal::HUP);
    let first_reload_us = supervisor.await_reload();
    fs::write(node.home.join("node.yaml"), "nonsense: 1\n").unwrap();
    node.signal(Signal::HUP);
    assert!(supervisor.await_reload() > first_reload_us);

    // The daemon keeps sending watchdog pings.
    for _ in 0..8 {
        supervisor.waits_for("WATCHDOG=1");
    }

    node.signal(Signal::TERM);
    let last = supervisor.waits_for("STOPPING=1");
    let extension_us = last
        .strip_prefix("STOPPING=1\nEXTEND_TIMEOUT_USEC=")
        .expect("the daemon extends its stop timeout");
    assert!(
        extension_us.parse::<u64>().unwrap() > DEAD_AFTER_MS * 1_000,
        "the extension does not cover the lease: {last}"
    );
    // Wait for the daemon, which is already exiting because of SIGTERM. `end` always sends a signal
    // first, so pass the harmless SIGCONT.
    assert_eq!(node.end(Signal::CONT), 0);
}

#[test]
fn the_children_of_a_daemon_do_not_inherit_notify_socket() {
    let mut cluster = three_nodes();
    let path = cluster.place().join("supervisor");
    let supervisor = Supervisor::at(path.to_str().unwrap());
    let node = &mut cluster.nodes[0];
    supervisor.start_node(node, &["WATCHDOG_PID=1", "WATCHDOG_USEC=1000"]);
    supervisor.waits_for("READY=1");

    let read_proc =
        |pid: i32, file: &str| fs::read(Path::new("/proc").join(pid.to_string()).join(file));
    let proc_file_contains = |pid: i32, file: &str, text: &str| {
        read_proc(pid, file).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    };
    let home = node.home.display().to_string();

    // The daemon must not pass `NOTIFY_SOCKET` on to other processes. In particular, its child, the
    // hook supervisor, must have an empty environment.
    let is_hook_supervisor = |pid: &i32| {
        proc_file_contains(*pid, "cmdline", "guard\0") && proc_file_contains(*pid, "cmdline", &home)
    };
    let guard = eventually("the hook supervisor is running", || pids().find(is_hook_supervisor));
    assert_eq!(read_proc(guard, "environ").unwrap(), b"");
    let with_socket: Vec<_> =
        pids().filter(|pid| proc_file_contains(*pid, "environ", &supervisor.variable)).collect();
    assert_eq!(with_socket, [node.pid().as_raw_nonzero().get()]);

    // `WATCHDOG_PID` names another process, so this daemon must not send watchdog pings.
    node.signal(Signal::TERM);
    loop {
        let notification = supervisor.receive();
        assert!(!notification.starts_with("WATCHDOG"), "{notification}");
        if notification.starts_with("STOPPING=1") {
            break;
        }
    }
}

#[test]
fn a_daemon_runs_even_if_its_notify_socket_is_unusable() {
    let mut cluster = three_nodes();
    let node = &mut cluster.nodes[0];
    for (name, why) in [("nowhere", "neither a path nor @ and a name"), ("/no/such", "No such")] {
        node.prefix = vec!["env".to_owned(), format!("NOTIFY_SOCKET={name}")];
        node.start();
        eventually("the daemon serves, and logs why it cannot notify", || {
            let log = node.log();
            (log.contains(why) && log.contains("serving")).then_some(())
        });
        assert_eq!(node.end(Signal::TERM), 0);
    }
}
