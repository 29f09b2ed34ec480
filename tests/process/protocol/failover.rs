//! Tests with daemons that crash, stop, freeze and restart. Another node must take over when the
//! master fails, and the master must not change when a follower fails.

use rustix::process::Signal;

use crate::support::cluster::{Cluster, acting, report};
use crate::support::fault_injection::FaultyCluster;
use crate::support::polling::eventually;

/// The errno value of an interrupted system call.
const EINTR: i32 = 4;

/// The errno value of a connection that was aborted before it was accepted.
const ECONNABORTED: i32 = 103;

/// The errno value of a process that has too many open files.
const EMFILE: i32 = 24;

/// Returns the names of all nodes except `name`.
fn others(cluster: &Cluster, name: &str) -> Vec<String> {
    cluster.nodes.iter().map(|node| node.name.clone()).filter(|other| other != name).collect()
}

/// F01, F101
#[test]
fn a_killed_master_is_replaced_and_returns_as_a_follower() {
    let mut cluster = Cluster::of(3);
    let (first, term) = cluster.await_settled();

    cluster.crash(&first);
    let (second, later) = cluster.until("another node is master", |view| {
        let acting = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        (acting.node != first).then(|| (acting.node.clone(), acting.term))
    });
    assert!(later > term, "term {later} is not above {term}");

    cluster.node(&first).start();
    assert_eq!(cluster.await_settled(), (second, later));
}

/// F105
#[test]
fn a_master_that_gets_sigterm_hands_over_before_it_exits() {
    let mut cluster = Cluster::of(3);
    let (first, _) = cluster.await_settled();
    cluster.stop(&first);

    // The log must show a planned handover, in which the successor does not have to wait for the
    // old master's lease to expire.
    let successors = others(&cluster, &first);
    let successor = cluster.until("another node is master", |view| {
        successors.iter().find(|name| acting(view, name).is_some()).cloned()
    });
    let log = cluster.node(&first).log();
    assert!(log.contains(&format!("handing over to {successor}")), "{log}");
}

/// F34
#[test]
fn a_frozen_master_is_replaced_and_is_not_master_after_it_resumes() {
    let mut cluster = Cluster::of(3);
    let (frozen, _) = cluster.await_settled();

    cluster.node(&frozen).signal(Signal::STOP);
    let successors = others(&cluster, &frozen);
    cluster.until("another node is master", |view| {
        successors.iter().any(|name| acting(view, name).is_some()).then_some(())
    });

    cluster.node(&frozen).signal(Signal::CONT);
    let (master, _) = cluster.await_settled();
    assert_ne!(master, frozen);
}

#[test]
fn restarting_each_follower_in_turn_does_not_change_the_master() {
    let mut cluster = Cluster::of(3);
    let (master, term) = cluster.await_settled();

    for follower in others(&cluster, &master) {
        cluster.stop(&follower);
        cluster.node(&follower).start();
        assert_eq!(cluster.await_settled(), (master.clone(), term));
    }

    cluster.until("the master saw one change only, from none to itself", |view| {
        (report(view, &master)?.changes == 1).then_some(())
    });
}

#[test]
fn killing_each_follower_in_turn_does_not_change_the_master() {
    let mut cluster = Cluster::of(3);
    let (master, term) = cluster.await_settled();
    for follower in others(&cluster, &master) {
        cluster.crash(&follower);
        cluster.node(&follower).start();
        assert_eq!(cluster.await_settled(), (master.clone(), term));
    }
}

/// F18, F27
#[test]
fn a_cluster_whose_nodes_were_all_killed_restarts_with_a_higher_term() {
    let mut cluster = Cluster::of(3);
    let (_, term) = cluster.await_settled();

    // No node has the empty name, so this lists all nodes.
    for name in others(&cluster, "") {
        cluster.crash(&name);
    }
    cluster.nodes.iter_mut().for_each(crate::support::node::Node::start);

    let (_, later) = cluster.await_settled();
    assert!(later > term, "term {later} is not above {term}");
}

/// F83
#[test]
fn an_operator_moves_mastership_to_a_named_node() {
    let mut cluster = Cluster::of(3);
    let (master, term) = cluster.await_settled();
    let target = others(&cluster, &master).pop().unwrap();
    cluster.until("the target may take over", |view| {
        let peers = &report(view, &master)?.peers;
        peers.iter().all(|peer| peer.vote_ready == Some(true)).then_some(())
    });

    cluster.node(&master).ask(&["transfer", &target]).printed();
    let (new_master, later) = cluster.await_settled();
    assert_eq!((new_master, later), (target, term + 1));
}

/// F88
#[test]
fn a_transfer_to_a_node_that_is_down_fails_and_the_master_keeps_its_term() {
    let mut cluster = Cluster::of(3);
    let (master, term) = cluster.await_settled();
    let target = others(&cluster, &master).pop().unwrap();

    cluster.crash(&target);
    cluster.until("the master notices that the target is down", |view| {
        let peers = &report(view, &master)?.peers;
        peers.iter().any(|peer| peer.id == target && !peer.heard).then_some(())
    });

    let refused = cluster.node(&master).ask(&["transfer", &target]);
    assert_eq!(refused.code, 1, "{}{}", refused.stdout, refused.stderr);
    let current_term =
        cluster.until("the old master is still master", |view| Some(acting(view, &master)?.term));
    assert_eq!(current_term, term);
}

/// F109
#[test]
fn the_listener_backs_off_while_accept_fails_and_recovers_afterwards() {
    let Some((mut faulty, master, term)) = FaultyCluster::settled(3) else { return };
    let follower = others(&faulty.cluster, &master).remove(0);

    // Every `accept` of the master fails from here on. The restarted follower keeps trying to
    // connect.
    faulty.order(&master, &format!("system accept 1+ fail {EMFILE}"));
    faulty.cluster.crash(&follower);
    faulty.cluster.node(&follower).start();
    let failed_accepts = || {
        let fault_log = faulty.faults(&master).log();
        fault_log.lines().filter(|line| *line == "hit accept fail").count()
    };
    eventually("the master fails to accept a connection", || (failed_accepts() > 0).then_some(()));

    let before = failed_accepts();
    faulty.cluster.let_run_for(&master, 3_000);
    // The daemon must back off between retries, which keeps the failed `accept` calls below 120 in
    // these three seconds.
    //
    // Each retry makes two calls. When the first fails, the daemon closes a spare file descriptor
    // and tries again, in order to accept the pending connection and close it.
    let attempts = failed_accepts() - before;
    assert!((4..120).contains(&attempts), "{attempts} attempts in three seconds");
    let log = faulty.log(&master);
    assert!(log.contains("cannot accept connections: "), "{log}");

    // Replace the permanent fault: only the next three calls of `accept` fail. `EINTR` and
    // `ECONNABORTED` are transient errors, which need no backoff.
    let transient = [EINTR, ECONNABORTED, EINTR];
    let lines =
        transient.iter().zip(1..).map(|(errno, nth)| format!("system accept {nth} fail {errno}\n"));
    faulty.order(&master, &lines.collect::<String>());
    faulty.cluster.until("the follower is reachable again", |view| {
        let peers = &report(view, &master)?.peers;
        peers.iter().any(|peer| peer.id == follower && peer.heard).then_some(())
    });
    assert_eq!(faulty.cluster.await_settled(), (master, term));
}
