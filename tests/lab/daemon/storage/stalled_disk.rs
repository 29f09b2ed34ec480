//! Tests disks that fail or hang while the network works. A master must notice this by itself,
//! before an election needs the disk.
//!
//! The faults are injected with `order_disk`. For example, `disk fsync 1+ fail 5` makes every
//! further `fsync` fail with error 5 (`EIO`), and `stall 600000` makes it hang for ten minutes.

use quorate_wire::codes::Code;

use crate::support::cluster::{acting, report};
use crate::support::fault_injection::FaultyCluster;

impl FaultyCluster {
    /// Waits until a node other than `name` is master, and returns the new master's term.
    fn await_term_of_successor(&self, name: &str) -> u64 {
        let others = self.others(name);
        self.cluster.until("another node is master", |view| {
            let found = others.iter().find_map(|other| acting(view, other));
            found.map(|status| status.term)
        })
    }
}

/// F57
#[test]
fn an_idle_master_whose_disk_fails_hands_over() {
    let Some((mut faulty, master, term)) = FaultyCluster::settled(3) else { return };

    // Let the master run for 1.5 s, so that it finishes the writes caused by the election. Then
    // make every `open`, `write` and `fsync` fail with error 5 (`EIO`).
    faulty.cluster.let_run_for(&master, 1_500);
    faulty.order_disk(&master, "disk open 1+ fail 5\ndisk write 1+ fail 5\ndisk fsync 1+ fail 5");

    assert!(faulty.await_term_of_successor(&master) > term);
    faulty.cluster.until("the old master reports failed storage", |view| {
        report(view, &master)?.storage_failed.then_some(())
    });
    assert!(faulty.faults(&master).has_logged("hit write fail"));
    let log = faulty.log(&master);
    assert!(log.contains("handing over to"), "the master did not hand over: {log}");

    faulty.restart_without_faults(&master);
    faulty.cluster.await_settled();
}

#[test]
fn an_idle_follower_does_not_flush_as_often_as_the_master() {
    let Some((faulty, master, _)) = FaultyCluster::settled(3) else { return };
    let follower = faulty.others(&master).remove(0);
    let flushes = |name: &str| faulty.faults(name).log().matches("did fsync").count();
    let await_flushes = |count| {
        faulty.cluster.until("the master tests its disk with flushes", |_| {
            (flushes(&master) >= count).then_some(())
        });
    };

    // A node may still write its state up to 10 s after the election. Start counting flushes only
    // when the follower has run for 15 s, which leaves a margin.
    faulty.cluster.let_run_for(&follower, 15_000);
    // From here on, the fault injector logs each system call on the state directory.
    faulty.order_disk(&master, "trace");
    faulty.order_disk(&follower, "trace");

    await_flushes(3);
    assert_eq!(flushes(&follower), 0);
}

/// F56
#[test]
fn a_master_whose_disk_hangs_keeps_responding_and_hands_over() {
    let Some((faulty, master, term)) = FaultyCluster::settled(3) else { return };

    faulty.order_disk(&master, "disk fsync 1+ stall 600000");
    faulty.cluster.until("the master's disk hangs", |_| {
        faulty.faults(&master).has_logged("hit fsync stall").then_some(())
    });

    faulty.cluster.until("the master still responds in the same term", |view| {
        (acting(view, &master)?.term == term).then_some(())
    });

    assert!(faulty.await_term_of_successor(&master) > term);
    faulty.cluster.until("the old master is a follower", |view| {
        let report = report(view, &master)?;
        (report.role.as_str() == "follower" && !report.storage_failed).then_some(())
    });

    let log = faulty.log(&master);
    assert!(log.contains("has not finished a write") && log.contains("handing over to"), "{log}");
    assert!(log.contains("the disk does not finish a write"), "{log}");

    // End the injected stall, so that the pending write completes. The node must return to normal
    // operation instead of treating its disk as failed.
    faulty.order_disk(&master, "");
    faulty.cluster.await_settled();
}

/// F56
#[test]
fn a_voter_whose_disk_hangs_stays_reachable_and_does_not_delay_the_election() {
    let Some((mut faulty, master, _)) = FaultyCluster::settled(3) else { return };
    let [voter, successor] = faulty.others(&master).try_into().unwrap();

    // An edit makes the voter write to its disk.
    faulty.order_disk(&voter, "disk fsync 1+ stall 600000");
    faulty.cluster.node(&master).ask(&["set", "election.failback=1h"]).printed();
    faulty.cluster.until("the voter's disk hangs", |_| {
        faulty.faults(&voter).has_logged("hit fsync stall").then_some(())
    });

    faulty.cluster.until("the master reports the voter as reachable but unable to vote", |view| {
        let peer = acting(view, &master)?.peers.iter().find(|peer| peer.id == voter)?;
        (peer.heard && peer.vote_ready == Some(false)).then_some(())
    });

    // The voter cannot store the new term, so it cannot acknowledge the successor's heartbeats.
    faulty.cluster.node(&master).ask(&["step-down"]).printed();
    faulty.cluster.until("the successor acts, and names the voter's disk", |view| {
        let findings = &acting(view, &successor)?.findings;
        findings.iter().any(|it| it.is(Code::DiskBad) && it.is_on(&voter)).then_some(())
    });

    faulty.order_disk(&voter, "");
    faulty.cluster.await_settled();
}
