//! Tests of `quorate run` on a machine where no control group can be created.
//!
//! All processes of the program must be dead before the next master acts. This must hold even if
//! they have unusual names, or if some of quorate's own processes were killed.
//!
//! The *client* is the `quorate run` process. The *supervisor* is the client's child, which starts
//! the program.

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
use crate::support::run_cluster::{RunCluster, SHORT_GRACE, keeper_of};
use crate::support::skipping::skip;

/// Returns a command prefix that starts a program without a cgroup2 mount. Skips the test and
/// returns `None` if the mount cannot be removed.
pub(crate) fn uncontained() -> Option<Vec<String>> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    // The fifth field of a line is the mount point. Without a cgroup2 mount, no prefix is needed.
    let cgroup_mount = mounts.lines().find(|line| line.contains(" - cgroup2 "));
    let Some(place) = cgroup_mount.and_then(|line| line.split(' ').nth(4)) else {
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

/// Starts `quorate run` with `cmd` on `node`, under the command prefix `prefix`. Pass the prefix
/// that `uncontained` returns to run the program without a control group.
pub(crate) fn start(
    stage: &RunCluster,
    prefix: &[String],
    node: &str,
    flags: &[&str],
    cmd: &[&str],
) -> Running {
    let (node_prefix, line) = stage.line(node, flags, cmd);
    let log = fs::File::create(stage.cluster.place().join(format!("{node}.run"))).unwrap();
    Running::start(&[prefix, &node_prefix].concat(), line, log)
}

/// Kills `client` and its supervisor at the same time, as `pkill -9 quorate` would.
pub(crate) fn kill_both(client: &Running) {
    // Suspend both processes before killing either, so that neither can react. Kill the supervisor
    // first: when its parent (the client) dies, the kernel sends it SIGCONT, and it would run
    // again.
    let both = [keeper_of(client.pid()), client.pid()];
    both.iter().for_each(|pid| kill_process(*pid, Signal::STOP).unwrap());
    both.iter().for_each(|pid| kill_process(*pid, Signal::KILL).unwrap());
}

/// Kills alpha's daemon, `client` and its supervisor. The daemon is stopped first, so that it
/// cannot react to the death of the other two.
pub(crate) fn kill_all(stage: &mut RunCluster, client: &Running) {
    stage.cluster.node("alpha").signal(Signal::STOP);
    kill_both(client);
    stage.cluster.crash("alpha");
}

/// The kernel truncates a process name to 15 bytes. For the Cyrillic program name in this test, the
/// cut falls in the middle of a UTF-8 character.
#[test]
fn a_program_whose_name_is_invalid_utf8_is_dead_before_the_next_master_acts() {
    let Some(prefix) = uncontained() else { return };
    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.await_settled();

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
        .map(|node| {
            start(&stage, &prefix, node, &["--restart", SHORT_GRACE], &["sh", "-c", &script])
        })
        .collect();
    let term = stage.await_term_after(0);

    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.cluster.node(&master).ask(&["transfer", next]);
    assert!(stage.await_term_after(term) > term);
    stage.assert_no_overlap();

    stage.cluster.until("the former master follows", |view| {
        (report(view, &master)?.role.as_str() == "follower").then_some(())
    });
    stage.assert_no_overlap();
}

/// F99: the program starts a process that is hard to trace back to it. That process runs in a new
/// session, and has none of quorate's environment variables.
#[test]
fn the_daemon_finds_and_kills_a_process_left_by_a_killed_client_and_supervisor() {
    let Some(prefix) = uncontained() else { return };
    let stage = RunCluster::of(1);
    let shared = stage.shared();
    let writer =
        format!("echo $$ > {0}.pid; while :; do echo 1 >> {0}; sleep 0.02; done", shared.display());
    let script = "setsid env -i PATH=\"$PATH\" sh -c \"$0\" & wait";
    let client = start(&stage, &prefix, "alpha", &[], &["sh", "-c", script, &writer]);

    // Wait long enough for the daemon to have scanned the program's processes several times.
    eventually("the program has written 100 lines", || (stage.terms().len() > 100).then_some(()));
    let pid: i32 =
        fs::read_to_string(format!("{}.pid", shared.display())).unwrap().trim().parse().unwrap();

    kill_both(&client);
    eventually("the process is dead", || {
        kill_process(Pid::from_raw(pid).unwrap(), Signal::CONT).is_err().then_some(())
    });
    let node = &stage.cluster.nodes[0];
    eventually("the daemon logs the end of the processes", || {
        node.log().contains("none of its processes is left").then_some(())
    });
}

#[test]
fn status_and_doctor_list_only_the_programs_that_have_no_control_group() {
    let Some(prefix) = uncontained() else { return };
    let stage = RunCluster::of(1);
    let node = &stage.cluster.nodes[0];
    let facts = || -> Value {
        let report: Value = serde_json::from_str(&node.ask(&["doctor", "--json"]).stdout).unwrap();
        report["daemon"].clone()
    };
    // If both `doctor` and `status` report exactly `count` programs without a control group,
    // returns those programs. Also asserts that the node is still fit to be master, that is,
    // `objections` is empty.
    let uncontained_if_count_is = |count: usize| {
        let facts = facts();
        let all = facts["uncontained"].as_array().unwrap().clone();
        assert_eq!(facts["status"]["objections"].as_array().unwrap().len(), 0);
        (all.len() == count && facts["status"]["uncontained"] == count).then_some(all)
    };

    // Start two programs, of which only the second must be listed as lacking a control group. The
    // first has `--contain=require`, so it either gets a control group or exits at once.
    let _contained = start(&stage, &[], "alpha", &["--contain=require"], &["sleep", "600"]);
    let bare = start(&stage, &prefix, "alpha", &[], &["sleep", "601"]);

    // Wait until exactly one program is listed as lacking a control group. At first there may be
    // two, because the program with `--contain=require` needs a moment to enter its group.
    let all = eventually("exactly one program is listed", || {
        let is_shown = node.ask(&["status"]).stdout.contains("1 program without a control group")
            && node.ask(&["doctor", "--all"]).stdout.contains("no-control-group");
        let listed = uncontained_if_count_is(1);
        if is_shown { listed } else { None }
    });
    assert!(all[0].as_str().unwrap().contains("quorate run"), "{all:?}");

    kill_process(bare.pid(), Signal::TERM).unwrap();
    eventually("no program is listed", || uncontained_if_count_is(0));
}

/// The daemon recognizes a program's supervisor process by its command line. While a process is
/// still starting, which can be slow on a busy machine, the kernel shows an empty command line. If
/// the daemon finds no supervisor at first, it must therefore try again later.
#[test]
fn a_supervisor_that_is_recognized_late_is_found_and_its_program_recorded() {
    // The script imitates a client. A line on the first FIFO makes it start a child. A line on the
    // second FIFO makes the child take the command line of a supervisor.
    let script = r#"read -r _ <"$0"; bash -c 'read -r _ <"$0"; exec -a "quorate run-keeper" \
        bash -c "sleep 600 & wait"' "$1" & wait"#;
    let place = tempfile::tempdir().unwrap();
    let path = |name: &str| place.path().join(name).to_str().unwrap().to_owned();
    let start_fifo = path("starts");
    let rename_fifo = path("shows");
    assert_eq!(run(&[], ["mkfifo", &start_fifo, &rename_fifo]).code, 0);

    let log = fs::File::create(path("log")).unwrap();
    let client = Running::start(&[], ["bash", "-c", script, &start_fifo, &rename_fifo], log);
    let pid = client.pid().as_raw_nonzero().get();
    let process = Process::read(pid).unwrap().unwrap();
    let mut tracked_run = TrackedRun::of(PidFd::of(&process).unwrap());

    // Let the client start its child, which does not look like a supervisor yet. `supervisors`
    // always includes the client itself, so a length of 1 means that the child was not recognized.
    fs::write(&start_fifo, "\n").unwrap();
    eventually("the client has a child", || children_of(pid).unwrap().first().copied());
    tracked_run.find_supervisor();
    assert_eq!(tracked_run.record(Term(1)).supervisors.len(), 1);

    // Make the client's child take on the command line of a supervisor. The child and its program
    // must then be recorded.
    fs::write(&rename_fifo, "\n").unwrap();
    let record = eventually("client, supervisor and program are recorded", || {
        tracked_run.observe(&SharedSnapshot::default(), clock::now());
        let record = tracked_run.record(Term(1));
        (record.supervisors.len() == 2 && !record.processes.is_empty()).then_some(record)
    });

    for (pid, _) in record.supervisors.iter().chain(&record.processes) {
        kill_process(Pid::from_raw(*pid).unwrap(), Signal::KILL).unwrap();
    }
}

/// Returns a one-node cluster whose daemon, client and supervisor were killed at the same time. The
/// program is still running.
fn abandoned() -> Option<RunCluster> {
    let prefix = uncontained()?;
    let mut stage = RunCluster::of(1);
    let script = format!(
        "setsid sh {}/acts.sh {} loop & wait",
        stage.cluster.place().display(),
        stage.shared().display()
    );
    let client = start(&stage, &prefix, "alpha", &[], &["sh", "-c", &script]);
    stage.await_term_after(0);

    kill_all(&mut stage, &client);
    assert!(!stage.running_pids().is_empty(), "the program died with quorate's processes");
    Some(stage)
}

/// Restarts the daemon, and asserts that it kills the processes that were left running.
fn assert_restart_kills_leftovers(mut stage: RunCluster) {
    stage.cluster.node("alpha").start();
    stage.cluster.await_settled();
    assert!(stage.running_pids().is_empty(), "{:?}", stage.running_pids());
    assert!(stage.cluster.node("alpha").log().contains("an earlier daemon left running"));
}

/// F99
#[test]
fn a_restarted_daemon_kills_a_program_that_survived_daemon_client_and_supervisor() {
    if let Some(stage) = abandoned() {
        assert_restart_kills_leftovers(stage);
    }
}

/// F99: a crash leaves a program running. The operator then rebuilds the cluster with `recover
/// --generation`. The restarted daemon must still kill that program, although it belongs to the
/// cluster as it was before the recovery.
#[test]
fn a_leftover_program_is_killed_before_the_recovered_node_becomes_master() {
    let Some(mut stage) = abandoned() else { return };
    let recover = ["recover", "--generation", "--cluster", "shop"];
    stage.cluster.node("alpha").ask(&recover).printed();
    assert_restart_kills_leftovers(stage);
}

/// F97: the program leaves a process that belongs to another user, and the daemon lacks CAP_KILL,
/// so it cannot kill that process.
#[test]
fn a_process_that_the_daemon_may_not_kill_is_reported_and_its_node_does_not_vote() {
    let Some(prefix) = uncontained() else { return };
    let without_cap_kill =
        ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"].map(str::to_owned);
    if run(&without_cap_kill, ["true"]).code != 0 {
        return skip("this user has no capabilities to give away");
    }

    let mut cluster = ClusterBuilder::of(3).prefixes(&vec![without_cap_kill.to_vec(); 3]).found();
    cluster.start();
    let mut stage = RunCluster::over(cluster);
    let (master, _) = stage.cluster.await_settled();

    let script = "setsid setpriv --reuid 65534 --regid 65534 --clear-groups sleep 600 & wait";
    let client = start(&stage, &prefix, &master, &[], &["sh", "-c", script]);
    let sleeper = eventually("`sleep` runs as another user", || {
        let is_sleeper = |pid: &i32| {
            let owner = fs::metadata(format!("/proc/{pid}")).map_or(0, |found| found.uid());
            owner == 65534
                && fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"sleep\n")
        };
        stage.running_pids().into_iter().find(is_sleeper)
    });

    kill_both(&client);
    stage.cluster.node(&master).ask(&["step-down", "--for", "1s"]);

    let named = format!("process {sleeper} (sleep)");
    stage.cluster.until("the master's status names the process", |view| {
        let report = report(view, &master)?;
        let is_named = report.objections.iter().any(|objection| objection.contains(&named));
        (is_named && report.role.as_str() == "stopping").then_some(())
    });
    let doctor = stage.cluster.node(&master).ask(&["doctor", "--all"]);
    assert!(doctor.stdout.contains(&named), "{}", doctor.stdout);

    kill_process(Pid::from_raw(sleeper).unwrap(), Signal::KILL).unwrap();
    stage.cluster.until("the former master is a follower again", |view| {
        let report = report(view, &master)?;
        (report.objections.is_empty() && report.role.as_str() == "follower").then_some(())
    });
}

/// Only the daemon has permission to kill the program's child. The client and the supervisor do
/// not. This happens when a program of an ordinary user runs `sudo`.
#[test]
fn a_process_that_only_the_daemon_may_kill_is_dead_before_the_next_master_acts() {
    let Some(mut prefix) = uncontained() else { return };
    let without_cap_kill =
        ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"].map(str::to_owned);
    if run(&without_cap_kill, ["true"]).code != 0 {
        return skip("this user has no capabilities to give away");
    }

    let Some(NamespaceCluster { network, cluster, .. }) = NamespaceCluster::of(3) else { return };
    let stage = RunCluster::over(cluster);
    let successors = ["bravo", "charlie"].map(|node| stage.start(node, &["--restart"], "plain"));

    // The program's child runs as `nobody`, and the client cannot kill it without CAP_KILL. The
    // child may not open the shared log, so it inherits the log as descriptor 3.
    prefix.extend(without_cap_kill);
    let as_nobody = "setpriv --reuid 65534 --regid 65534 --clear-groups";
    let writer = "trap \"\" TERM; while :; do echo $QUORATE_TERM >&3; sleep 0.02; done";
    let script =
        format!("exec 3>> {}; {as_nobody} sh -c '{writer}' & wait", stage.shared().display());
    let _client = start(&stage, &prefix, "alpha", &[], &["sh", "-c", &script]);
    let term = stage.await_term_after(0);

    network.isolate(0);
    let next = stage.await_term_after(term);

    eventually("the next master's program has written 100 lines", || {
        (stage.terms().iter().filter(|term| **term == next).count() > 100).then_some(())
    });
    stage.assert_no_overlap();
    drop(successors);
}

#[test]
fn without_a_control_group_the_client_warns_and_with_contain_require_it_fails() {
    let Some(prefix) = uncontained() else { return };
    let stage = RunCluster::of(1);
    let run_with = |flags: &[&str]| {
        let (node_prefix, line) = stage.line("alpha", flags, &["echo", "ran"]);
        run(&[&prefix[..], &node_prefix].concat(), line)
    };

    let warned = run_with(&[]);
    warned.refused(0, &["CMD has no control group"]);
    assert_eq!(warned.stdout, "ran\n");

    let refused = run_with(&["--contain=require"]);
    refused.refused(125, &["cannot create a control group for CMD"]);
    assert_eq!(refused.stdout, "");
}

#[test]
fn a_client_whose_clocks_differ_from_the_daemons_fails_without_running_the_program() {
    let stage = RunCluster::of(1);
    let assert_rejected_at = |offset: &str| {
        let words = ["unshare", "--time", "--boottime", offset, "--monotonic", offset, "--fork"];
        let prefix = words.map(str::to_owned);
        if run(&prefix, ["true"]).code != 0 {
            return skip("this machine forbids time namespaces");
        }

        let (node_prefix, line) = stage.line("alpha", &[], &["echo", "ran"]);
        let outcome = run(&[&prefix[..], &node_prefix].concat(), line);
        outcome.refused(125, &["different clocks"]);
        assert_eq!(outcome.stdout, "");
    };

    // Try clocks that are 100 s ahead of the daemon's, and clocks that are 1 s behind.
    ["100", "-1"].into_iter().for_each(assert_rejected_at);
}
