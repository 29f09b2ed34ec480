//! Tests that two nodes never act as master at the same time, even if their clocks run fast, run
//! slow or diverge.
//!
//! The daemons of a `FaultyCluster` preload a library that fakes their clocks, so the machine's
//! clocks are not changed. The tests control it with text commands, called orders. For example,
//! `clock boot 100 5000` makes the boot clock run faster by 100 parts per million, and steps it
//! once by 5000 ms.
//!
//! A *promise* is the time for which a voter supports only the current master.

use crate::lab::support::network::Network;
use crate::support::cluster::{acting, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::fault_injection::{Faults, FaultyCluster};

const HOUR_MS: i64 = 3_600_000;

impl FaultyCluster {
    /// Creates a cluster of three nodes, each in its own network namespace. No daemon is started
    /// yet.
    fn networked() -> Option<(Self, Network)> {
        let faults = Faults::for_each_of(3)?;
        let network = Network::of(3)?;
        // Prefix each daemon's command so that it first enters its network namespace, and then
        // preloads the library that fakes the clocks.
        let inside = network.prefixes().into_iter();
        let prefixes: Vec<_> =
            inside.zip(&faults).map(|(enter, faults)| [enter, faults.prefix()].concat()).collect();
        let cluster = ClusterBuilder::at(&network.addresses()).prefixes(&prefixes).found();
        Some((Self { cluster, faults }, network))
    }

    /// Starts three nodes, each in its own network namespace, and waits for a master. Returns the
    /// cluster, the network, the master's name and the names of the followers.
    fn settled_in_namespaces() -> Option<(Self, Network, String, Vec<String>)> {
        let (mut faulty, network) = Self::networked()?;
        faulty.cluster.start();
        let (master, _) = faulty.cluster.await_settled();
        let others = faulty.others(&master);
        Some((faulty, network, master, others))
    }

    /// Isolates `master`, calls `meanwhile`, waits until another node has taken over, and restores
    /// the network. The cluster's background poller checks that the two masters never overlap.
    fn cut_off(&self, network: &Network, master: &str, meanwhile: impl FnOnce()) {
        let index = self.cluster.nodes.iter().position(|node| node.name == master);
        self.cluster.watch_closely();
        network.isolate(index.expect("the master is a node of the cluster"));
        meanwhile();

        self.cluster.until("another node has replaced the isolated master", |view| {
            let is_replaced = self.others(master).iter().any(|name| acting(view, name).is_some());
            (is_replaced && report(view, master)?.role.as_str() != "master").then_some(())
        });

        network.heal();
        self.cluster.await_settled();
    }
}

/// Returns the fault orders that make the boot, raw and monotonic clocks run faster by `ppm` parts
/// per million.
fn all_clocks(ppm: i64) -> String {
    format!("clock boot {ppm} 0\nclock raw {ppm} 0\nclock monotonic {ppm} 0")
}

/// F28
#[test]
fn a_slow_master_and_fast_voters_within_the_drift_limit_never_cause_two_masters() {
    let Some((faulty, network, master, others)) = FaultyCluster::settled_in_namespaces() else {
        return;
    };

    // Make the master's clocks 1 % slow, and the voters' clocks 1 % fast.
    faulty.order(&master, &all_clocks(-10_000));
    others.iter().for_each(|name| faulty.order(name, &all_clocks(10_000)));
    faulty.cluster.let_run_for(&master, 2 * DEAD_AFTER_MS);

    faulty.cut_off(&network, &master, || ());
}

/// F29: a daemon needs a minute (two measurements of 30 s) to detect that a peer's clock is fast.
/// To shorten the test, the clocks of all nodes run at least four times as fast as real time.
/// R27
#[test]
fn a_voter_with_much_too_fast_clocks_is_detected_and_does_not_count_for_the_lease() {
    // In real time, the lease is as long as in other tests.
    let dead_after_ms = 4 * DEAD_AFTER_MS;
    let timing = format!("{{heartbeat: 1s, dead_after: {dead_after_ms}ms, stop: 1s}}");
    let Some(mut faulty) = FaultyCluster::timed(3, &timing) else { return };

    let fast = "charlie";
    let sound = ["alpha", "bravo"];
    // Speed up the clocks of alpha and bravo to 4 times real time (+3,000,000 ppm), and those of
    // charlie to 4.6 times (+3,600,000 ppm). charlie's clocks are thus 15 % faster than the others.
    sound.iter().for_each(|name| faulty.faults(name).set_orders(&all_clocks(3_000_000)));
    faulty.faults(fast).set_orders(&all_clocks(3_600_000));
    faulty.cluster.start();

    faulty.cluster.until("alpha and bravo distrust only the clock of charlie", |view| {
        let distrusts = |name: &str, peer: &str| {
            let peers = &report(view, name)?.peers;
            Some(peers.iter().find(|candidate| candidate.id == peer)?.clock_deviant)
        };
        let [one, other] = sound;
        let one_distrusts_fast = distrusts(one, fast)?;
        let other_distrusts_fast = distrusts(other, fast)?;
        let one_distrusts_other = distrusts(one, other)?;
        (one_distrusts_fast && other_distrusts_fast && !one_distrusts_other).then_some(())
    });

    // The clocks of alpha and bravo are the sound ones. Crash whichever of the two is not master.
    let survivor = faulty.cluster.until("alpha or bravo is master", |view| {
        sound.into_iter().find(|name| acting(view, name).is_some())
    });
    let crashed = if survivor == sound[0] { sound[1] } else { sound[0] };
    faulty.cluster.crash(crashed);

    // The master must lose its lease. It distrusts the only other running voter because of that
    // voter's fast clock, so it does not count that voter's answers.
    //
    // The node with the fast clock may then become master itself. That is safe, because a master
    // with a fast clock merely ends its lease too early.
    faulty.cluster.until("the node with the fast clock has replaced the master", |view| {
        let is_idle = report(view, survivor)?.role.as_str() != "master";
        (is_idle && acting(view, fast).is_some()).then_some(())
    });

    faulty.cluster.let_run_for(survivor, 2 * dead_after_ms);
    let log = faulty.log(survivor);
    assert!(log.contains("lease not renewed: too few voters answered"), "{log}");

    faulty.cluster.node(crashed).start();
    faulty.cluster.await_agreed_master();
}

/// R21, F31, F46
#[test]
fn a_slewed_boot_clock_is_logged_and_neither_extends_a_lease_nor_shortens_a_promise() {
    let Some((faulty, network, master, others)) = FaultyCluster::settled_in_namespaces() else {
        return;
    };

    // Slew the clocks of two nodes by 1/12 (83,333 ppm), the fastest rate at which chrony corrects
    // a clock by default. The raw clock is not affected.
    let slewed = |ppm: i64| format!("clock boot {ppm} 0\nclock monotonic {ppm} 0");
    faulty.order(&master, &slewed(-83_333));
    faulty.order(&others[0], &slewed(83_333));
    // A slew of 0.5 %, as after a change of the clock source, is below the warning limit of 1 %.
    faulty.order(&others[1], &slewed(5_000));

    faulty.cluster.until("both nodes log that their clocks diverge", |_| {
        let has_warned = |name: &str| faulty.log(name).contains("clocks diverge by more than 1 %");
        (has_warned(&master) && has_warned(&others[0])).then_some(())
    });

    // The node with the small slew must not warn, even after another 11 s.
    faulty.cluster.let_run_for(&others[1], 11_000);
    let log = faulty.log(&others[1]);
    assert!(!log.contains("diverge"), "{log}");

    let (master, _) = faulty.cluster.await_settled();
    faulty.cut_off(&network, &master, || ());
}

/// F33
#[test]
fn a_promise_does_not_end_early_because_its_voter_was_suspended() {
    let Some((faulty, network, master, others)) = FaultyCluster::settled_in_namespaces() else {
        return;
    };

    // A suspension of one hour advances the boot and wall clocks, but not the monotonic clocks.
    let suspend = format!("clock boot 0 {HOUR_MS}\nclock wall 0 {HOUR_MS}");
    faulty.cut_off(&network, &master, || {
        others.iter().for_each(|name| faulty.order(name, &suspend));
    });

    others.iter().for_each(|name| {
        let log = faulty.log(name);
        assert!(log.contains("the election loop stalled"), "{log}");
    });
}
