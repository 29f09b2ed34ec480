//! Programs that hide from the daemon after their supervisors, or the daemon itself, were killed.
//!
//! They are dead before another node acts.

use std::fs;
use std::os::unix::fs::chown;
use std::path::PathBuf;

use quorate_system::cgroup::{Cgroup, Own, place_in};
use rustix::process::{Pid, Signal, kill_process};

use super::without_cgroups::{kill_both, start, uncontained};
use crate::lab::support::extensions::freeze_run;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, run};
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;
use crate::support::skipping::skip;

/// A program that acts and has left all by which it could be told from others.
const STRANGER: &str = "setsid env -i PATH=\"$PATH\" sh -c \"$0\" & wait";

/// What it does; its number is beside the shared file.
fn deeds(stage: &RunCluster) -> String {
    let shared = stage.shared();
    format!("echo $$ > {0}.pid; while :; do echo 1 >> {0}; sleep 0.02; done", shared.display())
}

/// Waits until it acts; gives its number.
fn stranger(stage: &RunCluster) -> i32 {
    stage.acts_after(0);
    let pid = fs::read_to_string(format!("{}.pid", stage.shared().display()));
    pid.unwrap().trim().parse().unwrap()
}

fn lives(pid: i32) -> bool {
    kill_process(Pid::from_raw(pid).unwrap(), Signal::CONT).is_ok()
}

fn record(node: &Node) -> PathBuf {
    node.state().join("processes.json")
}

/// The file that gets the changes of a program's children.
fn latest_record(node: &Node) -> PathBuf {
    format!("{}.processes", node.socket().display()).into()
}

/// F99: also if its environment could never be read.
#[test]
fn what_the_last_daemon_saw_dies_before_the_next_one_takes_part() {
    let Some(prefix) = uncontained() else { return };
    let mut stage = RunCluster::of(1);
    let front = start(&stage, &prefix, "alpha", &[], &["sh", "-c", STRANGER, &deeds(&stage)]);
    let pid = stranger(&stage);
    let file = record(&stage.cluster.nodes[0]);
    eventually("it is written down", || {
        let lists_it =
            |path| fs::read_to_string(path).is_ok_and(|text| text.contains(&format!("[{pid},")));
        (lists_it(&file) || lists_it(&latest_record(&stage.cluster.nodes[0]))).then_some(())
    });
    stage.cluster.node("alpha").signal(Signal::STOP);
    kill_both(&front);
    stage.cluster.crash("alpha");
    assert!(lives(pid), "nothing outlived them all");
    stage.cluster.node("alpha").start();
    stage.cluster.settles();
    assert!(!lives(pid));
    stage.cluster.stop("alpha");
    fs::write(&file, "{").unwrap();
    stage.cluster.node("alpha").start();
    stage.cluster.settles();
    let log = stage.cluster.node("alpha").log();
    assert!(log.contains("only by their environment and control group"), "{log}");
}

#[test]
fn children_that_keep_changing_cause_no_write_to_the_state_directory() {
    let stage = RunCluster::of(1);
    let _front = start(&stage, &[], "alpha", &[], &["sh", "-c", "while :; do sleep 0.3; done"]);
    let node = &stage.cluster.nodes[0];
    let latest = || fs::read(latest_record(node)).ok();
    let first = eventually("a change of the children is recorded", latest);
    let stored = fs::read(record(node)).unwrap();

    eventually("another change is recorded", || latest().filter(|text| *text != first));
    assert_eq!(fs::read(record(node)).unwrap(), stored);
}

/// F36: they do not see that their daemon is dead.
#[test]
fn what_supervisors_that_stand_still_run_is_dead_before_the_next_daemon_takes_part() {
    let mut stage = RunCluster::of(1);
    let front = stage.start("alpha", &[], "stubborn");
    stage.acts_after(0);
    freeze_run(front.pid());
    stage.cluster.crash("alpha");
    stage.cluster.node("alpha").start();
    stage.cluster.settles();
    assert!(stage.living().is_empty(), "{:?}", stage.living());
    assert!(stage.cluster.node("alpha").log().contains("an earlier daemon left running"));
}

/// Only its group tells of it, and the daemon may not kill that in one step: as root without
/// CAP_DAC_OVERRIDE, as under systemd, where somebody else made the group.
#[test]
fn what_is_in_a_control_group_of_another_user_is_killed_one_by_one() {
    if Own::check().is_err() {
        return skip("no control group can be made here");
    }
    let weak = ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let weak = weak.map(str::to_owned).to_vec();
    if run(&weak, ["true"]).code != 0 {
        return skip("this user has no capabilities to give away");
    }
    let cluster = ClusterBuilder::of(1).prefixes(&[weak]).start();
    let mut stage = RunCluster::over(cluster);
    stage.cluster.settles();
    let group_of = |process: &str| {
        let groups = fs::read(format!("/proc/{process}/cgroup")).unwrap();
        place_in(groups, fs::read("/proc/self/mountinfo").unwrap()).unwrap()
    };
    // Below a group of its own: the runs of other tests kill what they find abandoned beside them.
    let parent = group_of("self").join(format!("apart-{}", std::process::id()));
    fs::create_dir(&parent).unwrap();
    let enter = format!("echo 0 > {}/cgroup.procs && exec \"$@\"", parent.display());
    let prefix = ["sh", "-c", &enter, "sh"].map(str::to_owned);
    let (_, line) = stage.line("alpha", &[], &["sh", "-c", STRANGER, &deeds(&stage)]);
    let front = Running::start(&prefix, line, tempfile::tempfile().unwrap());
    let pid = stranger(&stage);
    let group = group_of(&pid.to_string());
    let kill = group.join("cgroup.kill");
    chown(&kill, Some(65534), None).unwrap();
    stage.cluster.node("alpha").signal(Signal::STOP);
    kill_both(&front);
    stage.cluster.crash("alpha");
    fs::remove_file(record(&stage.cluster.nodes[0])).unwrap();
    assert!(lives(pid), "nothing outlived them all");
    stage.cluster.node("alpha").start();
    stage.cluster.settles();
    assert!(!lives(pid));
    eventually("both groups are removed", || {
        [&group, &parent].iter().all(|it| !it.exists() || fs::remove_dir(it).is_ok()).then_some(())
    });
}

/// What starts a program that sees only processes which may do no more than it, as a daemon of
/// another user than root does under `ProtectProc=invisible`.
fn blind() -> Option<Vec<String>> {
    let script = "mount -t proc -o hidepid=2 proc /proc && exec \"$@\"";
    let mut prefix = vec!["unshare", "--mount", "sh", "-c", script, "sh", "setpriv"];
    prefix.extend(["--regid", "65534", "--clear-groups"]);
    prefix.extend(["--bounding-set=-sys_ptrace", "--inh-caps=-sys_ptrace"]);
    let prefix: Vec<String> = prefix.into_iter().map(str::to_owned).collect();
    let outcome = run(&prefix, ["test", "!", "-e", "/proc/1/stat"]);
    if outcome.code == 0 {
        return Some(prefix);
    }
    skip(&format!("no process can be hidden here: {}", outcome.stderr.trim()));
    None
}

fn blind_stage() -> Option<RunCluster> {
    let mut cluster = ClusterBuilder::of(3).prefixes(&vec![blind()?; 3]).found();
    cluster.start();
    let stage = RunCluster::over(cluster);
    stage.cluster.settles();
    Some(stage)
}

/// F99: its control group tells of it.
#[test]
fn what_the_daemon_cannot_see_is_dead_before_the_next_begins() {
    if Cgroup::of_child(1).is_none() {
        return skip("this machine has no control groups");
    }
    let Some(mut stage) = blind_stage() else { return };
    let (master, _) = stage.cluster.settles();
    let script = stage.cluster.place().join("acts.sh");
    let shared = stage.shared();
    let cmd = ["sh", script.to_str().unwrap(), shared.to_str().unwrap(), "stubborn"];
    let fronts: Vec<_> = ["alpha", "bravo", "charlie"]
        .iter()
        .map(|node| (*node, start_unseen(&stage, node, &cmd)))
        .collect();
    let term = stage.acts_after(0);
    kill_both(&fronts.iter().find(|(node, _)| *node == master).unwrap().1);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.cluster.node(&master).ask(&["transfer", next]);
    assert!(stage.acts_after(term) > term);
    stage.never_overlapped();
}

/// Starts `cmd` as whoever may do more than that node's daemon.
fn start_unseen(stage: &RunCluster, node: &str, cmd: &[&str]) -> Running {
    let (_, line) = stage.line(node, &["--restart"], cmd);
    let log = fs::File::create(stage.cluster.place().join(format!("{node}.run"))).unwrap();
    Running::start(&[], line, log)
}

#[test]
fn a_killed_client_leaves_its_node_a_vote_also_where_processes_are_hidden() {
    let Some(mut stage) = blind_stage() else { return };
    let (master, _) = stage.cluster.settles();
    let front = stage.start(&master, &[], "plain");
    // By then the daemon has looked at it.
    eventually("it has acted for long", || (stage.terms().len() > 50).then_some(()));
    front.signal(Signal::KILL);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.all_die();
    stage.cluster.node(&master).ask(&["transfer", next]);
    stage.cluster.settles_on(next, &[&master]);
}

/// It is never in a list of processes for long, and dies with its process group.
#[test]
fn what_forks_and_ends_on_and_on_is_dead_before_the_next_begins() {
    let Some(prefix) = uncontained() else { return };
    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.settles();
    let script = stage.cluster.place().join("acts.sh");
    let shared = stage.shared();
    let cmd = ["sh", script.to_str().unwrap(), shared.to_str().unwrap()];
    let fronts: Vec<_> = ["alpha", "bravo", "charlie"]
        .iter()
        .map(|node| {
            let mode = if *node == master { "hopping" } else { "plain" };
            (*node, start(&stage, &prefix, node, &["--restart"], &[&cmd[..], &[mode]].concat()))
        })
        .collect();
    let term = stage.acts_after(0);
    eventually("it has acted for long", || (stage.terms().len() > 100).then_some(()));
    kill_both(&fronts.iter().find(|(node, _)| *node == master).unwrap().1);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.cluster.node(&master).ask(&["transfer", next]);
    assert!(stage.acts_after(term) > term);
    stage.never_overlapped();
}
