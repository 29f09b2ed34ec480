//! Tests with many `quorate run` processes at once, and of what their programs inherit.

use std::fs;

use crate::lab::support::weights;
use crate::support::cluster::acting;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, run};
use crate::support::growing_file::whole_lines;
use crate::support::load::await_room;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, SHORT_GRACE, keeper_of};
use crate::support::skipping::{NO_OOM_SCORE, skip};

#[test]
fn twenty_concurrent_programs_are_all_dead_when_their_node_gives_up_mastership() {
    let mut stage = RunCluster::of(1);
    let mut clients: Vec<Running> =
        (0..20).map(|_| stage.start("alpha", &[SHORT_GRACE], "loop")).collect();
    eventually("twenty programs are running", || (stage.running_pids().len() >= 20).then_some(()));

    stage.cluster.stop("alpha");
    for client in &mut clients {
        assert_eq!(client.wait(), 75);
    }
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived the client: {:?}",
        stage.running_pids()
    );
}

/// On a busy machine, the master's lease can run out before all programs have started. The daemon
/// must therefore pass each extension of the lease even to `quorate run` clients that are still
/// starting their program.
#[test]
fn sixty_programs_launched_at_once_all_start_within_one_mastership() {
    await_room(weights::BUSY);
    let stage = RunCluster::over(ClusterBuilder::of(1).timing("lan").start());

    for _ in 0..TRIES {
        let (_, term) = stage.cluster.await_settled();
        if all_begin(&stage, term) {
            return;
        }

        // Clean up for the next attempt. The shared log is missing if no program has started.
        stage.await_all_exited();
        fs::remove_file(stage.shared()).unwrap_or(());
    }

    panic!("in none of {TRIES} tries did all {MANY} programs begin");
}

/// The maximum number of attempts of the test. An attempt is repeated if the machine is too busy or
/// the node loses mastership.
const TRIES: usize = 10;
/// How many programs are started at once.
const MANY: usize = 60;

/// Starts `MANY` programs at once, and returns whether all of them began to run. The result is
/// `false` if the machine was too busy, or if alpha's mastership in `term` ended meanwhile.
fn all_begin(stage: &RunCluster, term: u64) -> bool {
    let shared = stage.shared();
    let script = format!("echo $QUORATE_TERM >> {}; exec sleep 600", shared.display());
    let (prefix, line) = stage.line("alpha", &["--no-wait"], &["sh", "-c", &script]);
    let log = fs::File::create(stage.cluster.place().join("many")).unwrap();
    let start = |_| Running::start(&prefix, line.clone(), log.try_clone().unwrap());
    let _clients: Vec<Running> = (0..MANY).map(start).collect();

    let is_still_master = || {
        // Read alpha's current state once, without waiting for a condition. The closure always
        // returns `Some`, so `until` returns at once.
        let acting_term = stage.cluster.until("alpha's state is known", |view| {
            Some(acting(view, "alpha").map(|report| report.term))
        });
        acting_term == Some(term)
    };

    // A client that gives up on starting or running its program writes "too busy" to this log.
    let client_log = || whole_lines(stage.cluster.place().join("many")).unwrap();
    eventually("all programs have started or given up, or mastership has ended", || {
        let given_up = client_log().matches("too busy").count();
        (stage.terms().len() + given_up >= MANY || !is_still_master()).then_some(())
    });

    stage.terms().len() == MANY
}

/// F96, F100
#[test]
fn two_hundred_processes_in_separate_sessions_die_when_mastership_ends() {
    let mut stage = RunCluster::of(1);
    let mut client = stage.start("alpha", &[SHORT_GRACE], "scattered");
    eventually("two hundred processes are running", || {
        (stage.running_pids().len() > 200).then_some(())
    });

    stage.cluster.stop("alpha");
    assert_eq!(client.wait(), 75);
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived the client: {:?}",
        stage.running_pids()
    );
}

/// The program receives the caller's descriptors, as it would through exec(2), but none that
/// quorate has opened.
/// F110
#[test]
fn a_program_inherits_no_descriptor_that_quorate_opened() {
    let stage = RunCluster::of(1);
    let ask = ["sh", "-c", "ls /proc/$$/fd"];
    assert_eq!(stage.run("alpha", &[], &ask).printed(), run(&[], ask).printed());
}

/// F101
#[test]
fn a_program_keeps_its_oom_score_and_its_supervisor_is_protected_from_the_oom_killer() {
    let stage = RunCluster::of(1);
    let ours = fs::read_to_string("/proc/self/oom_score_adj").unwrap();
    let printed = stage.run("alpha", &[], &["cat", "/proc/self/oom_score_adj"]).printed();
    assert_eq!(printed, ours);

    // The supervisor locks its memory.
    let client = stage.start("alpha", &[], "plain");
    let supervisor = keeper_of(client.pid()).as_raw_nonzero();
    stage.await_term_after(0);
    let status = fs::read_to_string(format!("/proc/{supervisor}/status")).unwrap();
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")).unwrap();
    assert_ne!(locked.split_whitespace().next(), Some("0"));

    // The rest checks that the supervisor has lowered its OOM score, which needs a privilege. The
    // supervisor inherits its privileges from this test, so skip the check if the test cannot lower
    // a score either.
    if !run(&[], ["sh", "-c", "echo -1000 > /proc/self/oom_score_adj"]).stderr.is_empty() {
        return skip(NO_OOM_SCORE);
    }

    let score = fs::read_to_string(format!("/proc/{supervisor}/oom_score_adj")).unwrap();
    assert_eq!(score, "-1000\n");
}
