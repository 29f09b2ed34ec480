//! Tests with processes that cannot be killed when mastership ends, because they are blocked in the
//! kernel on a frozen file system.
//!
//! Their node must report them and must not vote for another node. The other nodes continue without
//! that node.

use std::fs::File;

use rustix::process::Signal;

use crate::lab::daemon::sd_notify::Supervisor;
use crate::lab::support::frozen_file_system::{FreezableMount, hanging, hangs};
use crate::support::cluster::{Cluster, acting, report};
use crate::support::command::Running;
use crate::support::growing_file::whole_lines;
use crate::support::hooked_cluster::HookedCluster;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, SHORT_GRACE};

/// Creates a freezable file system that all nodes of `cluster` can see. The nodes must not have
/// been started yet.
fn share_freezable_mount(cluster: &mut Cluster) -> Option<FreezableMount> {
    let mount = FreezableMount::in_place(cluster.place())?;
    cluster.nodes.iter_mut().for_each(|node| node.prefix.clone_from(&mount.prefix));
    Some(mount)
}

fn node<'a>(cluster: &'a Cluster, name: &str) -> &'a Node {
    cluster.nodes.iter().find(|node| node.name == name).unwrap()
}

/// A cluster whose master runs an unkillable program. The program and its child ignore SIGTERM, and
/// both are blocked in a write to a frozen file system.
struct Stuck {
    mount: FreezableMount,
    stage: RunCluster,
    master: String,
    /// The `quorate run` process that started the program.
    client: Running,
    /// The PIDs of the two blocked processes.
    blocked_pids: Vec<i32>,
    /// What the processes had written before they blocked.
    written: String,
}

impl Stuck {
    /// Starts the cluster and the program, and freezes the file system. Returns `None` if this
    /// machine cannot freeze a file system.
    fn start() -> Option<Self> {
        let mut cluster = Cluster::founded(3);
        let mount = share_freezable_mount(&mut cluster)?;
        cluster.start();
        let stage = RunCluster::over(cluster);
        let (master, _) = stage.cluster.await_settled();

        // Run the test program on the master, with its log on the freezable file system.
        let script = stage.cluster.place().join("acts.sh");
        let file = mount.file("deeds");
        let cmd = ["sh", script.to_str().unwrap(), file.to_str().unwrap(), "stubborn"];
        let (prefix, line) = stage.line(&master, &[SHORT_GRACE], &cmd);
        let log = File::create(stage.cluster.place().join("front")).unwrap();
        let client = Running::start(&prefix, line, log);
        let is_acting =
            || mount.text("deeds").lines().count() > 4 && stage.running_pids().len() >= 2;
        eventually("both processes are writing", || is_acting().then_some(()));

        mount.freeze();
        let blocked_pids = hanging(2, || stage.running_pids().into_iter().collect());
        let written = mount.text("deeds");
        Some(Self { mount, stage, master, client, blocked_pids, written })
    }

    /// Returns the log of the master's daemon.
    fn log(&self) -> String {
        node(&self.stage.cluster, &self.master).log()
    }

    /// Asserts that the daemon logs the PID and command of both blocked processes, and that the
    /// client reports that processes survived SIGKILL.
    fn assert_reported(&self) {
        let log = eventually("the daemon logs the surviving processes", || {
            let phrases = ["killing the remaining", "is not confirmed dead in time"];
            Some(self.log()).filter(|log| phrases.iter().all(|phrase| log.contains(phrase)))
        });
        for pid in &self.blocked_pids {
            assert!(log.contains(&format!("process {pid} (sh ")), "{pid} is not in {log}");
            assert!(hangs(*pid), "{pid} does not hang any more");
        }

        eventually("the client reports the surviving processes", || {
            let client_log = whole_lines(self.stage.cluster.place().join("front")).unwrap();
            client_log.contains("still alive after SIGKILL: process").then_some(())
        });
    }

    /// Thaws the file system. Asserts that the blocked processes die at once without writing
    /// anything more, and that `quorate run` exits with 75, the code for the end of mastership.
    fn thaw_and_assert_dead(&mut self) {
        self.mount.thaw();
        assert_eq!(self.client.wait(), 75);
        assert!(
            self.stage.running_pids().is_empty(),
            "processes survived the thaw: {:?}",
            self.stage.running_pids()
        );
        assert_eq!(
            self.mount.text("deeds"),
            self.written,
            "the program wrote after its lease had expired"
        );
    }
}

/// F97: once a master's lease has ended, its program must do nothing more, but need not be dead
/// yet. Here the program has been sent SIGKILL while it is blocked in the kernel. That is good
/// enough, because it dies the moment it unblocks.
/// R34
#[test]
fn a_node_with_an_unkillable_program_does_not_vote_until_the_program_is_dead() {
    let Some(mut stuck) = Stuck::start() else { return };
    let master = stuck.master.clone();

    // Stop the master's daemon until another node has taken over.
    stuck.stage.cluster.node(&master).signal(Signal::STOP);
    let mut others: Vec<_> =
        stuck.stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    others.retain(|name| *name != master);
    let next = stuck.stage.cluster.until("another node acts", |view| {
        others.iter().find(|name| acting(view, name).is_some()).cloned()
    });

    stuck.stage.cluster.node(&master).signal(Signal::CONT);
    stuck.stage.cluster.until("the former master has the role `stopping`", |view| {
        (report(view, &master)?.role.as_str() == "stopping").then_some(())
    });
    stuck.assert_reported();

    // Crash the new master. Of the three nodes, that leaves the former master and `third`. So
    // `third` can be elected only with the former master's vote.
    stuck.stage.cluster.crash(&next);
    let third = others.iter().find(|name| **name != next).unwrap();
    let refusal = format!("{master}: still stopping what ran as master");
    eventually("the former master denies the third node its vote", || {
        node(&stuck.stage.cluster, third).log().contains(&refusal).then_some(())
    });

    assert!(stuck.blocked_pids.iter().all(|pid| hangs(*pid)));
    for name in [&master, third] {
        assert_ne!(node(&stuck.stage.cluster, name).ask(&["is-master"]).code, 0, "{name} acts");
    }

    stuck.thaw_and_assert_dead();
    stuck.stage.cluster.until("one of the two remaining nodes is master", |view| {
        [&master, third].into_iter().find(|name| acting(view, name).is_some()).cloned()
    });
}

/// F97: the daemon restarts while the program is blocked in the kernel. The `quorate run` client
/// and its supervisor are still alive, but they cannot kill the program either.
#[test]
fn a_restarted_daemon_does_not_join_the_cluster_until_blocked_processes_are_dead() {
    let Some(mut stuck) = Stuck::start() else { return };
    let master = stuck.master.clone();
    // `Supervisor` plays the service manager, and receives the daemon's sd_notify messages.
    let place = stuck.stage.cluster.place().join("supervisor");
    let supervisor = Supervisor::at(place.to_str().unwrap());

    stuck.stage.cluster.crash(&master);
    let node = stuck.stage.cluster.node(&master);
    node.prefix.extend(["env".to_owned(), supervisor.variable.clone()]);
    node.start();

    let log = eventually("the daemon tries to kill the blocked processes", || {
        Some(stuck.log())
            .filter(|log| log.contains("killing processes that an earlier daemon left running"))
    });
    for pid in &stuck.blocked_pids {
        assert!(log.contains(&format!("process {pid} (sh ")), "{pid} is not in {log}");
        assert!(hangs(*pid), "{pid} does not hang any more");
    }

    // While the daemon waits for the blocked processes to die, it tells the service manager why,
    // and asks for more time to start.
    let notification = supervisor.waits_for("STATUS=");
    assert!(notification.starts_with("STATUS=waiting for the end of process "), "{notification}");
    assert!(notification.contains("\nEXTEND_TIMEOUT_USEC="), "{notification}");
    assert_ne!(
        stuck.stage.cluster.node(&master).ask(&["status"]).code,
        0,
        "the daemon has finished starting"
    );

    // The waiting daemon can be stopped, and the next daemon waits in the same way.
    stuck.stage.cluster.stop(&master);
    stuck.stage.cluster.node(&master).start();
    supervisor.waits_for("STATUS=waiting for the end of process ");

    stuck.thaw_and_assert_dead();
    supervisor.waits_for("READY=1");
    stuck.stage.cluster.await_settled();
}

/// F97: in a normal handover, the old master releases its lease so that the next master can start
/// at once. It must not do so while its program is alive. Here the program cannot be killed, so the
/// next master has to wait until the lease expires.
#[test]
fn a_handover_becomes_a_failover_if_the_program_cannot_be_killed() {
    let Some(mut stuck) = Stuck::start() else { return };
    let master = stuck.master.clone();

    stuck.stage.cluster.node(&master).ask(&["step-down", "--for", "1s"]);
    stuck.assert_reported();
    stuck.stage.cluster.until("another node is master", |view| {
        let others = view.iter().filter(|(name, _)| **name != master);
        others.map(|(name, _)| name.clone()).find(|name| acting(view, name).is_some())
    });
    // This log message means that all processes of the mastership have ended, so it must not appear
    // yet.
    assert!(!stuck.log().contains("everything that ran as master"), "{}", stuck.log());

    // A killed process is no second copy, and the other nodes do not get its arguments.
    let other = stuck.stage.cluster.nodes.iter().find(|node| node.name != master).unwrap();
    let status = eventually("another node names the blocked process", || {
        Some(other.ask(&["status", "--json"]).stdout).filter(|status| status.contains(" (sh)"))
    });
    assert!(!status.contains("kill-refused") && !status.contains("acts.sh"), "{status}");

    stuck.thaw_and_assert_dead();
    stuck.stage.cluster.await_settled();
    assert!(stuck.log().contains("everything that ran as master"), "{}", stuck.log());
}

/// F97
#[test]
fn an_unkillable_child_of_a_hook_is_logged_and_backup_runs_again_once_it_is_dead() {
    let mut hooked = HookedCluster::founded(3, "  retries: 0");
    let Some(mount) = share_freezable_mount(&mut hooked.cluster) else { return };
    let names = ["alpha", "bravo", "charlie"];
    // In the mode `freezes`, the hook leaves a child that keeps writing to the freezable file
    // system.
    names.iter().for_each(|node| hooked.set_hook_mode(node, "master", "freezes"));
    hooked.cluster.start();
    let (master, _) = hooked.cluster.await_settled();
    eventually("the hook's child is writing", || {
        mount.text("shared").contains("stray act").then_some(())
    });

    mount.freeze();
    let blocked_pid = hanging(1, || hooked.running_pids())[0];
    let written = mount.text("shared");
    let seen = hooked.hook_log().len();

    names.iter().for_each(|node| hooked.set_hook_mode(node, "master", "plain"));
    hooked.give_up_mastership(&master, &["step-down"]);
    let name = format!("process {blocked_pid} (sh ");
    let log = eventually("the daemon logs the surviving process", || {
        Some(node(&hooked.cluster, &master).log()).filter(|log| log.contains(&name))
    });
    assert!(log.contains("until they have exited, no hook runs"), "{log}");

    // The `backup` hook runs immediately to clean up what it can. It runs again after the blocked
    // process has died.
    hooked.await_hook(seen, &master, "backup", "end");
    let seen = hooked.hook_log().len();
    assert!(hangs(blocked_pid), "the process is not blocked any more");

    mount.thaw();
    hooked.await_hook(seen, &master, "backup", "end");
    assert!(!hooked.running_pids().contains(&blocked_pid));
    assert_eq!(mount.text("shared"), written, "the child wrote after mastership had ended");
    hooked.cluster.await_settled();
}
