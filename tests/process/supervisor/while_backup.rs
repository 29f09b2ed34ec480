//! Tests of `quorate run --while backup`, which runs a program on the nodes that are not master,
//! and of `--restart` with a program that keeps failing.

use std::fs::File;

use rustix::process::Signal;

use crate::support::command::Running;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

/// Returns the lines that the programs have written. Each line has the form `NODE ROLE MASTER TERM
/// [LEASE_MS]`.
fn written(fixture: &RunCluster) -> Vec<String> {
    let text = whole_lines(fixture.shared()).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Starts `quorate run` with `flags` on every node. The program appends its `QUORATE_*` variables
/// to a shared file, and then sleeps until it is stopped.
fn run_on_every_node(fixture: &RunCluster, flags: &[&str]) -> Vec<Running> {
    let shared = fixture.shared();
    let script = format!(
        "echo $QUORATE_NODE $QUORATE_ROLE $QUORATE_MASTER $QUORATE_TERM \"[$QUORATE_LEASE_MS]\" \
         >> {}; exec sleep 600",
        shared.display()
    );

    let start = |node: &crate::support::node::Node| {
        let (prefix, line) = fixture.line(&node.name, flags, &["sh", "-c", &script]);
        let log = File::create(fixture.cluster.place().join(format!("{}.run", node.name))).unwrap();
        Running::start(&prefix, line, log)
    };
    fixture.cluster.nodes.iter().map(start).collect()
}

#[test]
fn a_program_for_backups_runs_on_every_node_but_the_master_also_after_a_transfer() {
    let mut fixture = RunCluster::of(3);
    let (master, term) = fixture.cluster.await_settled();
    let _runs = run_on_every_node(&fixture, &["--while", "backup", "--restart"]);
    let next = if master == "alpha" { "bravo" } else { "alpha" };

    // A backup holds no lease, so the brackets in its line are empty.
    let line = |node: &str, master: &str, term| format!("{node} backup {master} {term} []");
    let is_written = |line: String| written(&fixture).contains(&line).then_some(());
    eventually("both backups run the program", || {
        is_written(line(next, &master, term))?;
        is_written(line("charlie", &master, term))
    });
    // Each program writes its line and then executes `sleep`. `running_pids` can miss a process
    // during that `exec`, so retry.
    eventually("exactly two programs are alive", || {
        (fixture.running_pids().len() == 2).then_some(())
    });
    assert!(!written(&fixture).iter().any(|line| line.starts_with(&master)));

    fixture.cluster.node(&master).ask(&["transfer", next]).printed();
    let later = fixture.cluster.await_settled_on(next, &[&master, "charlie"]);
    let is_written = |line: String| written(&fixture).contains(&line).then_some(());
    eventually("both new backups run the program", || {
        is_written(line(&master, next, later))?;
        is_written(line("charlie", next, later))?;
        (fixture.running_pids().len() == 2).then_some(())
    });
    assert!(!written(&fixture).contains(&line(next, next, later)));
}

#[test]
fn a_program_for_backups_stops_when_its_daemon_or_the_quorum_is_lost() {
    let mut fixture = RunCluster::of(3);
    let (master, _) = fixture.cluster.await_settled();
    let mut runs = run_on_every_node(&fixture, &["--while", "backup"]);
    eventually("both backups run the program", || {
        (fixture.running_pids().len() == 2).then_some(())
    });

    // `runs` has the same order as the nodes, so both are accessed by index.
    let names: Vec<String> = fixture.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let backups: Vec<usize> = (0..3).filter(|index| names[*index] != master).collect();
    let killed = backups[0];
    let remaining = backups[1];

    // `quorate run` exits with 75 (temporary failure) when its own daemon dies.
    fixture.cluster.crash(&names[killed]);
    assert_eq!(runs[killed].wait(), 75);

    // Without the master, the remaining backup has no quorum.
    fixture.cluster.crash(&master);
    assert_eq!(runs[remaining].wait(), 75);
    fixture.await_all_exited();
}

/// F104
#[test]
fn a_program_that_keeps_failing_immediately_causes_a_handover() {
    let fixture = RunCluster::of(3);
    let (master, term) = fixture.cluster.await_settled();
    let (prefix, line) = fixture.line(&master, &["--restart"], &["false"]);
    let path = fixture.cluster.place().join("false.run");
    let client = Running::start(&prefix, line, File::create(&path).unwrap());

    let later = fixture.cluster.until("another node is master", |view| {
        let current = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        (current.node != master).then_some(current.term)
    });
    assert!(later > term);

    // The other nodes can see the handover before `quorate run` has logged its reason, so wait for
    // the line.
    eventually("quorate run logs the reason", || {
        whole_lines(&path).unwrap().contains("giving mastership away").then_some(())
    });
    client.signal(Signal::TERM);
}
