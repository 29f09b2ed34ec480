//! Many `quorate run` processes at once, and what their programs inherit.

use std::fs;

use crate::support::cluster::{Cluster, acting};
use crate::support::command::{Running, run};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, keeper_of};
use crate::support::skipping::{NO_OOM_SCORE, skip};

#[test]
fn twenty_programs_run_at_once_and_are_dead_when_their_node_gives_mastership_up() {
    let mut stage = RunCluster::of(1);
    let mut fronts: Vec<Running> = (0..20).map(|_| stage.start("alpha", &[], "loop")).collect();
    eventually("twenty act", || (stage.living().len() >= 20).then_some(()));
    stage.cluster.stop("alpha");
    for front in &mut fronts {
        assert_eq!(front.wait(), 75);
    }
    assert!(stage.living().is_empty(), "something outlived the run: {:?}", stage.living());
}

/// A busy machine needs longer to start them than one extension of mastership lasts.
#[test]
fn sixty_programs_that_are_started_at_once_all_begin_while_mastership_lasts() {
    let mut cluster = Cluster::timed(1, "lan");
    cluster.start();
    let stage = RunCluster::over(cluster);
    for _ in 0..TRIES {
        let (_, term) = stage.cluster.settles();
        if all_begin(&stage, term) {
            return;
        }
        stage.all_die();
        fs::remove_file(stage.shared()).unwrap_or(());
    }
    panic!("in none of {TRIES} tries did all {MANY} programs begin");
}

/// How often mastership may end meanwhile.
const TRIES: usize = 10;
const MANY: usize = 60;

/// False if the machine was too busy, or mastership ended meanwhile.
fn all_begin(stage: &RunCluster, term: u64) -> bool {
    let shared = stage.shared();
    let script = format!("echo $QUORATE_TERM >> {}; exec sleep 600", shared.display());
    let (prefix, line) = stage.line("alpha", &["--no-wait"], &["sh", "-c", &script]);
    let log = fs::File::create(stage.cluster.place().join("many")).unwrap();
    let start = |_| Running::start(&prefix, line.clone(), log.try_clone().unwrap());
    let _fronts: Vec<Running> = (0..MANY).map(start).collect();
    let lasts = || {
        let acts_in = |view: &crate::support::master_poller::View| {
            Some(acting(view, "alpha").map(|now| now.term))
        };
        stage.cluster.until("it answers", acts_in) == Some(term)
    };
    // What could not go on must say so.
    let given_up = || whole_lines(stage.cluster.place().join("many")).unwrap();
    eventually("all have begun, or mastership is over", || {
        let told = given_up().matches("too busy").count();
        (stage.terms().len() + told >= MANY || !lasts()).then_some(())
    });
    stage.terms().len() == MANY
}

/// F96, F100
#[test]
fn two_hundred_sessions_that_were_left_behind_die_with_their_mastership() {
    let mut stage = RunCluster::of(1);
    let mut front = stage.start("alpha", &[], "scattered");
    eventually("two hundred live", || (stage.living().len() > 200).then_some(()));
    stage.cluster.stop("alpha");
    assert_eq!(front.wait(), 75);
    assert!(stage.living().is_empty(), "something outlived the run: {:?}", stage.living());
}

/// What the caller hands on reaches it, as by exec(2), and nothing of ours.
/// F110
#[test]
fn a_program_inherits_no_descriptor_of_those_that_run_it() {
    let stage = RunCluster::of(1);
    let ask = ["sh", "-c", "ls /proc/$$/fd"];
    assert_eq!(stage.run("alpha", &[], &ask).printed(), run(&[], ask).printed());
}

/// F101
#[test]
fn a_program_is_killed_for_memory_as_before_and_its_supervisor_is_not() {
    let stage = RunCluster::of(1);
    let ours = fs::read_to_string("/proc/self/oom_score_adj").unwrap();
    let printed = stage.run("alpha", &[], &["cat", "/proc/self/oom_score_adj"]).printed();
    assert_eq!(printed, ours);
    let front = stage.start("alpha", &[], "plain");
    let keeper = keeper_of(front.pid()).as_raw_nonzero();
    stage.acts_after(0);
    let status = fs::read_to_string(format!("/proc/{keeper}/status")).unwrap();
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")).unwrap();
    assert_ne!(locked.split_whitespace().next(), Some("0"));
    // Only a process that may do so itself can say what the keeper has to have done.
    if !run(&[], ["sh", "-c", "echo -1000 > /proc/self/oom_score_adj"]).stderr.is_empty() {
        return skip(NO_OOM_SCORE);
    }
    let score = fs::read_to_string(format!("/proc/{keeper}/oom_score_adj")).unwrap();
    assert_eq!(score, "-1000\n");
}
