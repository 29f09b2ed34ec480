//! `quorate run` where no control group can be created: the whole program is dead before the next
//! master acts, whatever its processes are called, and whichever process was killed before.

use std::fs;
use std::os::unix::fs::MetadataExt;

use quorate_node::workload::reaper::TrackedRun;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::{Process, SharedSnapshot, children_of};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::cluster::report;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, make_executable, run};
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, keeper_of};
use crate::support::skipping::skip;

/// What starts a program that finds no control groups of version 2.
pub(crate) fn uncontained() -> Option<Vec<String>> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let place = mounts.lines().find(|line| line.contains(" - cgroup2 "));
    let Some(place) = place.and_then(|line| line.split(' ').nth(4)) else {
        return Some(Vec::new());
    };
    let script = format!("umount -l {place} && exec \"$@\"");
    let prefix = ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec();
    let outcome = run(&prefix, ["true"]);
    if outcome.code == 0 {
        return Some(prefix);
    }
    skip(&format!("nothing can be unmounted here: {}", outcome.stderr.trim()));
    None
}

/// Starts `cmd` on that node without a control group.
pub(crate) fn start(
    stage: &RunCluster,
    prefix: &[String],
    node: &str,
    flags: &[&str],
    cmd: &[&str],
) -> Running {
    let (own, line) = stage.line(node, flags, cmd);
    let log = fs::File::create(stage.cluster.place().join(format!("{node}.run"))).unwrap();
    Running::start(&[prefix, &own].concat(), line, log)
}

/// Kills front and keeper of a run at once, as `pkill -9 quorate` does.
pub(crate) fn kill_both(front: &Running) {
    // The supervisor first: the death of the client would wake it.
    let both = [keeper_of(front.pid()), front.pid()];
    both.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
    both.iter().for_each(|pid| kill_process(*pid, Signal::KILL).unwrap());
}

/// Kills the daemon of alpha too, which sees nothing of their end.
pub(crate) fn kill_all(stage: &mut RunCluster, client: &Running) {
    stage.cluster.node("alpha").signal(Signal::STOP);
    kill_both(client);
    stage.cluster.crash("alpha");
}

/// The system cuts this name within a character.
#[test]
fn a_program_whose_name_is_no_text_is_dead_before_the_next_begins() {
    let Some(prefix) = uncontained() else { return };
    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.settles();
    let place = stage.cluster.place().to_owned();
    let worker = place.join("обработчик");
    let shared = stage.shared();
    let text = format!(
        "#!/bin/sh\ntrap '' TERM\nwhile :; do echo $QUORATE_TERM >> {}; sleep 0.02; done\n",
        shared.display()
    );
    fs::write(&worker, text).unwrap();
    make_executable(&worker);
    let script = format!("{} & wait", worker.display());
    let _runs: Vec<_> = ["alpha", "bravo", "charlie"]
        .iter()
        .map(|node| start(&stage, &prefix, node, &["--restart"], &["sh", "-c", &script]))
        .collect();
    let term = stage.acts_after(0);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.cluster.node(&master).ask(&["transfer", next]);
    assert!(stage.acts_after(term) > term);
    stage.never_overlapped();
    stage.cluster.until("the former master follows", |view| {
        (report(view, &master)?.role.as_str() == "follower").then_some(())
    });
    stage.never_overlapped();
}

/// F99: it has left the session of its run, and has nothing of it in its environment.
#[test]
fn what_a_killed_client_and_a_killed_supervisor_left_is_found_and_ended_by_the_daemon() {
    let Some(prefix) = uncontained() else { return };
    let stage = RunCluster::of(1);
    let shared = stage.shared();
    let act =
        format!("echo $$ > {0}.pid; while :; do echo 1 >> {0}; sleep 0.02; done", shared.display());
    let script = "setsid env -i PATH=\"$PATH\" sh -c \"$0\" & wait";
    let front = start(&stage, &prefix, "alpha", &[], &["sh", "-c", script, &act]);
    // By then the daemon has looked at it several times.
    eventually("it has acted for long", || (stage.terms().len() > 100).then_some(()));
    let pid: i32 =
        fs::read_to_string(format!("{}.pid", shared.display())).unwrap().trim().parse().unwrap();
    kill_both(&front);
    eventually("it is dead", || {
        kill_process(Pid::from_raw(pid).unwrap(), Signal::CONT).is_err().then_some(())
    });
    let node = &stage.cluster.nodes[0];
    eventually("the daemon says so", || node.log().contains("all processes of term").then_some(()));
}

#[test]
fn status_and_doctor_name_a_program_without_a_control_group_and_no_other() {
    let Some(prefix) = uncontained() else { return };
    let stage = RunCluster::of(1);
    let node = &stage.cluster.nodes[0];
    let facts = || -> Value {
        let report: Value = serde_json::from_str(&node.ask(&["doctor", "--json"]).stdout).unwrap();
        report["daemon"].clone()
    };
    let named = |count: usize| {
        let facts = facts();
        let all = facts["uncontained"].as_array().unwrap().clone();
        assert_eq!(facts["status"]["objections"].as_array().unwrap().len(), 0);
        (all.len() == count && facts["status"]["uncontained"] == count).then_some(all)
    };
    // Where no control group can be made, this one ends at once.
    let _contained = start(&stage, &[], "alpha", &["--contain=require"], &["sleep", "600"]);
    let bare = start(&stage, &prefix, "alpha", &[], &["sleep", "601"]);
    // The other one is named too while it is slow to enter its control group.
    let all = eventually("it is named", || {
        let is_shown = node.ask(&["status"]).stdout.contains("1 program without a control group")
            && node.ask(&["doctor", "--all"]).stdout.contains("no-control-group");
        named(1).filter(|_| is_shown)
    });
    assert!(all[0].as_str().unwrap().contains("quorate run"), "{all:?}");
    kill_process(bare.pid(), Signal::TERM).unwrap();
    eventually("nothing is named any more", || named(0));
}

/// The kernel shows no command line while a process is being started. That can take long on a busy
/// machine.
#[test]
fn a_supervisor_that_is_recognized_late_is_found_and_its_program_recorded() {
    let script = r#"read -r _ <"$0"; bash -c 'read -r _ <"$0"; exec -a "quorate run-keeper" \
        bash -c "sleep 600 & wait"' "$1" & wait"#;
    let place = tempfile::tempdir().unwrap();
    let path = |name: &str| place.path().join(name).to_str().unwrap().to_owned();
    let (starts, shows) = (path("starts"), path("shows"));
    assert_eq!(run(&[], ["mkfifo", &starts, &shows]).code, 0);
    let log = fs::File::create(path("log")).unwrap();
    let client = Running::start(&[], ["bash", "-c", script, &starts, &shows], log);
    let pid = client.pid().as_raw_nonzero().get();
    let process = Process::read(pid).unwrap().unwrap();
    let mut tracked_run = TrackedRun::of(PidFd::of(&process).unwrap());
    fs::write(&starts, "\n").unwrap();
    eventually("its child is there", || children_of(pid).unwrap().first().copied());
    tracked_run.find_supervisor();
    assert_eq!(tracked_run.record(Term(1)).supervisors.len(), 1);
    fs::write(&shows, "\n").unwrap();
    let record = eventually("both are known, and what they run", || {
        tracked_run.observe(&SharedSnapshot::default(), clock::now());
        let record = tracked_run.record(Term(1));
        (record.supervisors.len() == 2 && !record.processes.is_empty()).then_some(record)
    });
    for (pid, _) in record.supervisors.iter().chain(&record.processes) {
        kill_process(Pid::from_raw(*pid).unwrap(), Signal::KILL).unwrap();
    }
}

/// A node whose daemon, front and keeper were killed at once, and what they left runs on.
fn abandoned() -> Option<RunCluster> {
    let prefix = uncontained()?;
    let mut stage = RunCluster::of(1);
    let script = format!(
        "setsid sh {}/acts.sh {} loop & wait",
        stage.cluster.place().display(),
        stage.shared().display()
    );
    let front = start(&stage, &prefix, "alpha", &[], &["sh", "-c", &script]);
    stage.acts_after(0);
    kill_all(&mut stage, &front);
    assert!(!stage.living().is_empty(), "nothing outlived them all");
    Some(stage)
}

/// Starts its daemon again.
fn ends_what_was_left(mut stage: RunCluster) {
    stage.cluster.node("alpha").start();
    stage.cluster.settles();
    assert!(stage.living().is_empty(), "{:?}", stage.living());
    assert!(stage.cluster.node("alpha").log().contains("an earlier daemon left running"));
}

/// F99
#[test]
fn what_daemon_client_and_supervisor_left_dies_before_the_next_daemon_takes_part() {
    if let Some(stage) = abandoned() {
        ends_what_was_left(stage);
    }
}

/// F99: it runs for a cluster that is no more.
#[test]
fn what_was_left_running_dies_before_the_recovered_node_is_master() {
    let Some(mut stage) = abandoned() else { return };
    let recover = ["recover", "--generation", "--cluster", "shop"];
    stage.cluster.node("alpha").ask(&recover).printed();
    ends_what_was_left(stage);
}

/// F97: it belongs to another user, and this daemon has no CAP_KILL.
#[test]
fn a_process_that_may_not_be_killed_is_named_and_its_node_votes_for_nobody() {
    let Some(prefix) = uncontained() else { return };
    let weak = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"].map(str::to_owned);
    if run(&weak, ["true"]).code != 0 {
        return skip("this user has no capabilities to give away");
    }
    let mut cluster = ClusterBuilder::of(3).prefixes(&vec![weak.to_vec(); 3]).found();
    cluster.start();
    let mut stage = RunCluster::over(cluster);
    let (master, _) = stage.cluster.settles();
    let script = "setsid setpriv --reuid 65534 --regid 65534 --clear-groups sleep 600 & wait";
    let front = start(&stage, &prefix, &master, &[], &["sh", "-c", script]);
    let sleeper = eventually("it sleeps as another user", || {
        let is_it = |pid: &i32| {
            let owner = fs::metadata(format!("/proc/{pid}")).map_or(0, |found| found.uid());
            owner == 65534
                && fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"sleep\n")
        };
        stage.living().into_iter().find(is_it)
    });
    kill_both(&front);
    stage.cluster.node(&master).ask(&["step-down", "--for", "1s"]);
    let named = format!("process {sleeper} (sleep 600)");
    stage.cluster.until("its status names it", |view| {
        let report = report(view, &master)?;
        let is_named = report.objections.iter().any(|words| words.contains(&named));
        (is_named && report.role.as_str() == "stopping").then_some(())
    });
    let doctor = stage.cluster.node(&master).ask(&["doctor", "--all"]);
    assert!(doctor.stdout.contains(&named), "{}", doctor.stdout);
    kill_process(Pid::from_raw(sleeper).unwrap(), Signal::KILL).unwrap();
    stage.cluster.until("it follows again", |view| {
        let report = report(view, &master)?;
        (report.objections.is_empty() && report.role.as_str() == "follower").then_some(())
    });
}

/// As where a program of an ordinary user runs `sudo`: its supervisors cannot kill that.
#[test]
fn what_only_the_daemon_may_kill_is_dead_before_the_next_begins() {
    let Some(mut prefix) = uncontained() else { return };
    let weak = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"].map(str::to_owned);
    if run(&weak, ["true"]).code != 0 {
        return skip("this user has no capabilities to give away");
    }
    let Some(NamespaceCluster { network, cluster, .. }) = NamespaceCluster::of(3) else { return };
    let stage = RunCluster::over(cluster);
    let heirs = ["bravo", "charlie"].map(|node| stage.start(node, &["--restart"], "plain"));
    prefix.extend(weak);
    let other = "setpriv --reuid 65534 --regid 65534 --clear-groups";
    let act = "trap \"\" TERM; while :; do echo $QUORATE_TERM >&3; sleep 0.02; done";
    let script = format!("exec 3>> {}; {other} sh -c '{act}' & wait", stage.shared().display());
    let _front = start(&stage, &prefix, "alpha", &[], &["sh", "-c", &script]);
    let term = stage.acts_after(0);
    network.isolate(0);
    let next = stage.acts_after(term);
    eventually("the next one has acted for long", || {
        (stage.terms().iter().filter(|term| **term == next).count() > 100).then_some(())
    });
    stage.never_overlapped();
    drop(heirs);
}

#[test]
fn a_run_says_that_it_has_no_control_group_and_runs_nothing_where_it_needs_one() {
    let Some(prefix) = uncontained() else { return };
    let stage = RunCluster::of(1);
    let asks = |flags: &[&str]| {
        let (own, line) = stage.line("alpha", flags, &["echo", "ran"]);
        run(&[&prefix[..], &own].concat(), line)
    };
    let warned = asks(&[]);
    warned.refused(0, &["CMD has no control group"]);
    assert_eq!(warned.stdout, "ran\n");
    let refused = asks(&["--contain=require"]);
    refused.refused(125, &["cannot create a control group for CMD"]);
    assert_eq!(refused.stdout, "");
}

#[test]
fn a_run_whose_clocks_are_not_those_of_the_daemon_says_so_and_runs_nothing() {
    let stage = RunCluster::of(1);
    let asks = |offset: &str| {
        let words = ["unshare", "--time", "--boottime", offset, "--monotonic", offset, "--fork"];
        let prefix = words.map(str::to_owned);
        if run(&prefix, ["true"]).code != 0 {
            return skip("this machine forbids time namespaces");
        }
        let (own, line) = stage.line("alpha", &[], &["echo", "ran"]);
        let outcome = run(&[&prefix[..], &own].concat(), line);
        outcome.refused(125, &["different clocks"]);
        assert_eq!(outcome.stdout, "");
    };
    ["100", "-1"].into_iter().for_each(asks);
}
