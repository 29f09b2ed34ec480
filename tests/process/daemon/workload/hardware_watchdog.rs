//! Tests of a node's hardware watchdog. A FIFO stands in for the watchdog device.
//!
//! The daemon writes `.` to arm the watchdog or to keep it from firing, and `V` to disarm it.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat};
use rustix::process::Signal;

use crate::support::cluster::{Cluster, acting, report};
use crate::support::node::Node;

/// Creates a FIFO, configures it as the watchdog device in node.yaml, and returns its path. The
/// FIFO has no reader yet.
fn add_watchdog(node: &Node) -> PathBuf {
    let path = node.home.join("watchdog");
    mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();

    let settings = node.home.join("node.yaml");
    let text = fs::read_to_string(&settings).unwrap();
    fs::write(&settings, format!("{text}watchdog: {path:?}\n")).unwrap();
    path
}

/// The read end of the FIFO, which receives the bytes that the daemon writes to its watchdog.
struct WatchdogReader(File);

impl WatchdogReader {
    fn of(path: &PathBuf) -> Self {
        let flags = i32::try_from(OFlags::NONBLOCK.bits()).unwrap();
        Self(OpenOptions::new().read(true).custom_flags(flags).open(path).unwrap())
    }

    /// Returns the bytes that the daemon has written since the last call.
    fn bytes(&self) -> String {
        let mut bytes = Vec::new();
        match (&self.0).read_to_end(&mut bytes) {
            Ok(_) => {}
            // The FIFO is empty, but the daemon still has it open.
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
        String::from_utf8(bytes).unwrap()
    }
}

#[test]
fn the_watchdog_is_armed_while_the_node_is_master_and_disarmed_on_shutdown() {
    let mut cluster = Cluster::founded(1);
    let reader = WatchdogReader::of(&add_watchdog(cluster.node("alpha")));
    cluster.start();
    cluster.await_settled_on("alpha", &[]);

    assert!(
        reader.bytes().starts_with('.'),
        "the watchdog must be armed before the node acts as master"
    );
    let pings = cluster.until("the daemon pings the watchdog", |_| {
        let bytes = reader.bytes();
        (!bytes.is_empty()).then_some(bytes)
    });
    assert!(!pings.contains('V'), "{pings}");
    let status = cluster.node("alpha").ask(&["status"]).printed();
    assert!(status.contains("watchdog   armed; "), "{status}");
    // The timeout of a FIFO is unknown, and is taken to be a minute.
    assert!(status.contains("the watchdog of alpha could reset it too late"), "{status}");
    cluster.node("alpha").ask(&["set", "timing.dead_after=5m", "timing.heartbeat=2s"]).printed();
    let alpha = &cluster.nodes[0];
    cluster.until("the timeout fits", |_| {
        (!alpha.ask(&["status"]).stdout.contains("too late")).then_some(())
    });

    cluster.stop("alpha");
    let bytes = reader.bytes();
    assert!(bytes.ends_with('V') && bytes.matches('V').count() == 1, "{bytes}");
}

/// R31, F36
/// Promises: P6
#[test]
fn a_frozen_or_killed_daemon_neither_pings_nor_disarms_its_watchdog() {
    let mut cluster = Cluster::founded(3);
    let readers: Vec<_> = cluster
        .nodes
        .iter()
        .map(|node| (node.name.clone(), WatchdogReader::of(&add_watchdog(node))))
        .collect();
    cluster.start();
    let (master, _) = cluster.await_settled();
    let (_, reader) = readers.iter().find(|(name, _)| *name == master).unwrap();
    assert!(reader.bytes().starts_with('.'));

    cluster.node(&master).signal(Signal::STOP);
    // Discard the bytes that the daemon wrote to the watchdog before it was frozen.
    reader.bytes();
    cluster.until("another node is master", |view| {
        let mut reports = view.values().flatten();
        reports.any(|other| other.role.as_str() == "master" && other.node != master).then_some(())
    });
    assert_eq!(reader.bytes(), "");

    cluster.crash(&master);
    assert_eq!(reader.bytes(), "");
}

#[test]
fn a_node_that_cannot_arm_its_watchdog_does_not_become_master_and_reports_why() {
    let mut cluster = Cluster::founded(1);
    let device = add_watchdog(cluster.node("alpha"));
    cluster.start();

    // The daemon cannot open the FIFO for writing while the FIFO has no reader.
    cluster.until("the node reports the watchdog error", |view| {
        let objections = &report(view, "alpha")?.objections;
        objections
            .iter()
            .any(|objection| objection.contains("watchdog cannot be armed: "))
            .then_some(())
    });
    let view = cluster.until("the node answers", |view| Some(view.clone()));
    assert!(acting(&view, "alpha").is_none());

    let events = cluster.node("alpha").ask(&["events", "--json"]).printed();
    assert_eq!(events.matches("\"watchdog-unusable\"").count(), 1, "{events}");
    let checked = cluster.node("alpha").ask(&["config", "check"]).printed();
    assert!(checked.contains("the timeout of the watchdog is unknown"), "{checked}");

    // Once the FIFO has a reader, the node can arm the watchdog and becomes master. It first tests
    // the watchdog by arming (`.`) and disarming it (`V`), and then arms it for real (`.`).
    let reader = WatchdogReader::of(&device);
    cluster.await_settled_on("alpha", &[]);
    assert!(reader.bytes().starts_with(".V."), "expected a trial, a disarm, and then arming");
}
