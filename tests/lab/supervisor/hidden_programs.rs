//! Tests with programs that hide from the daemon after their supervisors, or the daemon itself,
//! were killed.
//!
//! Such a program must still be dead before another node acts as master.

use std::fs;
use std::os::unix::fs::chown;
use std::path::PathBuf;

use quorate_system::cgroup::{Cgroup, Own, place_in};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process};

use super::without_cgroups::{kill_all, kill_both, start, uncontained};
use crate::lab::support::extensions::freeze_run;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, run};
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;
use crate::support::skipping::skip;

/// A shell command that runs the script `$0` in a new session with a cleared environment. Neither
/// the session nor the environment links the process to `quorate run` afterwards.
const HIDE: &str = "setsid env -i PATH=\"$PATH\" sh -c \"$0\" & wait";

/// Returns a script that writes its PID to a file next to the shared log, and then appends to the
/// log for ever.
fn writer_script(stage: &RunCluster) -> String {
    let shared = stage.shared();
    format!("echo $$ > {0}.pid; while :; do echo 1 >> {0}; sleep 0.02; done", shared.display())
}

/// Waits until the script from `writer_script` writes to the shared log, and returns its PID.
fn await_writer(stage: &RunCluster) -> i32 {
    stage.await_term_after(0);
    let pid = fs::read_to_string(format!("{}.pid", stage.shared().display()));
    pid.unwrap().trim().parse().unwrap()
}

/// Returns whether the process `pid` exists. SIGCONT serves only as a harmless test signal.
fn lives(pid: i32) -> bool {
    kill_process(Pid::from_raw(pid).unwrap(), Signal::CONT).is_ok()
}

/// Returns the path of the file in the state directory in which the daemon records the processes
/// that it supervises.
fn record(node: &Node) -> PathBuf {
    node.state().join("processes.json")
}

/// Returns the path of the file next to the control socket in which the daemon records the children
/// of its programs. The daemon writes it whenever those children change.
fn children_record(node: &Node) -> PathBuf {
    format!("{}.processes", node.socket().display()).into()
}

fn await_recorded(node: &Node, pid: i32) {
    eventually("the daemon has recorded the PID", || {
        // A record lists each process as `[PID,START_TIME]`.
        let lists_pid =
            |path| fs::read_to_string(path).is_ok_and(|text| text.contains(&format!("[{pid},")));
        (lists_pid(record(node)) || lists_pid(children_record(node))).then_some(())
    });
}

/// Kills all processes of quorate on a single node, and restarts the daemon when a process group that
/// the program has created has no recorded process left. The group then runs `script` under the
/// command `launcher`. The script gets the shared log as `$1`, has to append to it, and holds a lock
/// on it.
fn restart_beside_unrecorded(launcher: &str, script: &str) -> Option<RunCluster> {
    let prefix = uncontained()?;
    let mut stage = RunCluster::of(1);
    let shared = stage.shared().display().to_string();
    let program = format!(
        "exec 9>> $0; flock 9
        (while [ -e $0.pid ] || [ ! -e $0.sh ]; do [ -e $0 ] || exit; sleep 0.05; done
        {launcher} sh $0.sh $0 &) &
        echo $$ > $0.pid; echo 1 >> $0; wait"
    );
    // The kernel would kill the group of the first process together with the supervisor.
    let cmd = ["sh", "-c", "setsid sh -c \"$0\" \"$1\" & wait", &program, &shared];
    let client = start(&stage, &prefix, "alpha", &[], &cmd);
    let last_recorded = await_writer(&stage);
    await_recorded(&stage.cluster.nodes[0], last_recorded);
    kill_all(&mut stage, &client);

    fs::write(format!("{shared}.sh"), script).unwrap();
    fs::remove_file(format!("{shared}.pid")).unwrap();
    eventually("the script has replaced the recorded processes", || {
        (stage.terms().len() > 1 && !lives(last_recorded)).then_some(())
    });

    stage.cluster.node("alpha").start();
    stage.cluster.await_settled();
    Some(stage)
}

/// F99
#[test]
fn a_restarted_daemon_kills_a_program_whose_processes_exit_before_they_can_be_read() {
    // With these processes, a scan of /proc takes far longer than one process of the program lives.
    let idle = || Running::start(&[], ["sleep", "600"], tempfile::tempfile().unwrap());
    let _bystanders: Vec<Running> = std::iter::repeat_with(idle).take(300).collect();
    let Some(stage) = restart_beside_unrecorded("", "echo 1 >> $1; sh $0 $1 &") else { return };

    let log = fs::File::open(stage.shared()).unwrap();
    flock(log, FlockOperation::NonBlockingLockExclusive).expect("the program is dead");
}

/// Such a group looks like an unrelated one to which the kernel has given a recorded id.
#[test]
fn a_restarted_daemon_lets_a_group_continue_that_has_no_recorded_process_and_no_variables() {
    let script = "while echo 1 >> $1; do sleep 0.02; done";
    let Some(stage) = restart_beside_unrecorded("env -i", script) else { return };

    let lines = stage.terms().len();
    eventually("the group continues", || (stage.terms().len() > lines).then_some(()));
}

/// F99: the restarted daemon finds the process by the PID that the previous daemon recorded. This
/// works even if the process's environment was never readable.
#[test]
fn a_restarted_daemon_kills_the_recorded_processes_before_it_joins_elections() {
    let Some(prefix) = uncontained() else { return };
    let mut stage = RunCluster::of(1);
    let client = start(&stage, &prefix, "alpha", &[], &["sh", "-c", HIDE, &writer_script(&stage)]);
    let pid = await_writer(&stage);
    let file = record(&stage.cluster.nodes[0]);
    await_recorded(&stage.cluster.nodes[0], pid);

    // Stop the daemon first, so that it cannot react to the death of the client and the supervisor.
    stage.cluster.node("alpha").signal(Signal::STOP);
    kill_both(&client);
    stage.cluster.crash("alpha");
    assert!(lives(pid), "the program died with quorate's processes");

    stage.cluster.node("alpha").start();
    stage.cluster.await_settled();
    assert!(!lives(pid));

    // The daemon must start even with a damaged `processes.json`. It logs that it can then find
    // leftover processes only by their environment and control group.
    stage.cluster.stop("alpha");
    fs::write(&file, "{").unwrap();
    stage.cluster.node("alpha").start();
    stage.cluster.await_settled();
    let log = stage.cluster.node("alpha").log();
    assert!(log.contains("only by their environment and control group"), "{log}");
}

#[test]
fn children_that_keep_changing_cause_no_write_to_the_state_directory() {
    let stage = RunCluster::of(1);
    let _client = start(&stage, &[], "alpha", &[], &["sh", "-c", "while :; do sleep 0.3; done"]);
    let node = &stage.cluster.nodes[0];
    let latest = || fs::read(children_record(node)).ok();
    let first = eventually("a change of the children is recorded", latest);
    let stored = fs::read(record(node)).unwrap();

    eventually("another change is recorded", || latest().filter(|text| *text != first));
    assert_eq!(fs::read(record(node)).unwrap(), stored);
}

/// F36: the `quorate run` client and its supervisor have received SIGSTOP, so they do not notice
/// that their daemon has died and cannot kill the program.
#[test]
fn a_restarted_daemon_kills_the_program_of_a_stopped_supervisor_before_it_joins() {
    let mut stage = RunCluster::of(1);
    let client = stage.start("alpha", &[], "stubborn");
    stage.await_term_after(0);

    freeze_run(client.pid());
    stage.cluster.crash("alpha");
    stage.cluster.node("alpha").start();
    stage.cluster.await_settled();

    assert!(stage.running_pids().is_empty(), "{:?}", stage.running_pids());
    assert!(stage.cluster.node("alpha").log().contains("an earlier daemon left running"));
}

/// The daemon can find the program only through its control group, but has no permission to write
/// to the group's `cgroup.kill`.
///
/// This happens under systemd if another user has created the group. The daemon runs as root there,
/// but without CAP_DAC_OVERRIDE, so it cannot write to other users' files.
#[test]
fn processes_in_a_control_group_of_another_user_are_killed_one_by_one() {
    if Own::check().is_err() {
        return skip("no control group can be made here");
    }

    let without_dac_override =
        ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let without_dac_override = without_dac_override.map(str::to_owned).to_vec();
    if run(&without_dac_override, ["true"]).code != 0 {
        return skip("this user has no capabilities to give away");
    }

    let cluster = ClusterBuilder::of(1).prefixes(&[without_dac_override]).start();
    let mut stage = RunCluster::over(cluster);
    stage.cluster.await_settled();
    let group_of = |process: &str| {
        let groups = fs::read(format!("/proc/{process}/cgroup")).unwrap();
        place_in(groups, fs::read("/proc/self/mountinfo").unwrap()).unwrap()
    };

    // Every `quorate run` client kills abandoned control groups that have the same parent as its
    // own. Give this test's client a separate parent group, so that the clients of other tests
    // cannot kill its program.
    let parent = group_of("self").join(format!("apart-{}", std::process::id()));
    fs::create_dir(&parent).unwrap();
    let enter = format!("echo 0 > {}/cgroup.procs && exec \"$@\"", parent.display());
    let prefix = ["sh", "-c", &enter, "sh"].map(str::to_owned);
    let (_, line) = stage.line("alpha", &[], &["sh", "-c", HIDE, &writer_script(&stage)]);
    let client = Running::start(&prefix, line, tempfile::tempfile().unwrap());
    let pid = await_writer(&stage);

    // Give `cgroup.kill` to the user `nobody`, so that the daemon cannot write to it.
    let group = group_of(&pid.to_string());
    let kill = group.join("cgroup.kill");
    chown(&kill, Some(65534), None).unwrap();

    // Kill all quorate processes and delete their record, so that only the control group is left to
    // identify the program.
    stage.cluster.node("alpha").signal(Signal::STOP);
    kill_both(&client);
    stage.cluster.crash("alpha");
    fs::remove_file(record(&stage.cluster.nodes[0])).unwrap();
    assert!(lives(pid), "the program died with quorate's processes");

    stage.cluster.node("alpha").start();
    stage.cluster.await_settled();
    assert!(!lives(pid));

    eventually("both groups are removed", || {
        [&group, &parent]
            .iter()
            .all(|path| !path.exists() || fs::remove_dir(path).is_ok())
            .then_some(())
    });
}

/// Returns a command prefix under which a program cannot see processes that are more privileged
/// than itself. A non-root daemon under `ProtectProc=invisible` has the same restriction.
///
/// Skips the test and returns `None` if this machine cannot hide processes.
fn blind() -> Option<Vec<String>> {
    let script = "mount -t proc -o hidepid=2 proc /proc && exec \"$@\"";
    let mut prefix = vec!["unshare", "--mount", "sh", "-c", script, "sh", "setpriv"];
    prefix.extend(["--regid", "65534", "--clear-groups"]);
    prefix.extend(["--bounding-set=-sys_ptrace", "--inh-caps=-sys_ptrace"]);
    let prefix: Vec<String> = prefix.into_iter().map(str::to_owned).collect();

    // Check that PID 1 is really hidden.
    let outcome = run(&prefix, ["test", "!", "-e", "/proc/1/stat"]);
    if outcome.code == 0 {
        return Some(prefix);
    }
    skip(&format!("no process can be hidden here: {}", outcome.stderr.trim()));
    None
}

/// Starts three nodes whose daemons cannot see more privileged processes, and waits for a master.
fn blind_stage() -> Option<RunCluster> {
    let mut cluster = ClusterBuilder::of(3).prefixes(&vec![blind()?; 3]).found();
    cluster.start();
    let stage = RunCluster::over(cluster);
    stage.cluster.await_settled();
    Some(stage)
}

/// F99: the daemon finds the invisible program through its control group.
#[test]
fn a_program_that_the_daemon_cannot_see_is_dead_before_the_next_master_acts() {
    if Cgroup::of_child(1).is_none() {
        return skip("this machine has no control groups");
    }

    let Some(mut stage) = blind_stage() else { return };
    let (master, _) = stage.cluster.await_settled();
    let script = stage.cluster.place().join("acts.sh");
    let shared = stage.shared();
    let cmd = ["sh", script.to_str().unwrap(), shared.to_str().unwrap(), "stubborn"];
    let clients: Vec<_> = ["alpha", "bravo", "charlie"]
        .iter()
        .map(|node| (*node, start_unseen(&stage, node, &cmd)))
        .collect();
    let term = stage.await_term_after(0);

    let (_, master_client) = clients.iter().find(|(node, _)| *node == master).unwrap();
    kill_both(master_client);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.cluster.node(&master).ask(&["transfer", next]);

    assert!(stage.await_term_after(term) > term);
    stage.assert_no_overlap();
}

/// Starts `quorate run` with `cmd` on `node`, with more privileges than the node's daemon. The
/// daemon therefore cannot see the processes.
fn start_unseen(stage: &RunCluster, node: &str, cmd: &[&str]) -> Running {
    let (_, line) = stage.line(node, &["--restart"], cmd);
    let log = fs::File::create(stage.cluster.place().join(format!("{node}.run"))).unwrap();
    Running::start(&[], line, log)
}

#[test]
fn a_node_still_votes_after_its_client_is_killed_even_if_processes_are_hidden() {
    let Some(mut stage) = blind_stage() else { return };
    let (master, _) = stage.cluster.await_settled();
    let client = stage.start(&master, &[], "plain");
    // Wait long enough for the daemon to have scanned the program's processes.
    eventually("the program has written 50 lines", || (stage.terms().len() > 50).then_some(()));

    client.signal(Signal::KILL);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.await_all_exited();

    stage.cluster.node(&master).ask(&["transfer", next]);
    stage.cluster.await_settled_on(next, &[&master]);
}

/// The program keeps forking and exiting, so each of its PIDs exists only briefly. The daemon
/// kills it through its process group. That group is not the one of the first process, which the
/// kernel kills.
#[test]
fn a_program_that_keeps_forking_and_exiting_is_dead_before_the_next_master_acts() {
    let Some(prefix) = uncontained() else { return };
    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.await_settled();

    let script = stage.cluster.place().join("acts.sh");
    let shared = stage.shared();
    let apart = "setsid sh \"$0\" \"$@\" & wait";
    let cmd = ["sh", "-c", apart, script.to_str().unwrap(), shared.to_str().unwrap()];
    let clients: Vec<_> = ["alpha", "bravo", "charlie"]
        .iter()
        .map(|node| {
            let mode = if *node == master { "hopping" } else { "plain" };
            (*node, start(&stage, &prefix, node, &["--restart"], &[&cmd[..], &[mode]].concat()))
        })
        .collect();
    let term = stage.await_term_after(0);
    eventually("the program has written 100 lines", || (stage.terms().len() > 100).then_some(()));

    let (_, master_client) = clients.iter().find(|(node, _)| *node == master).unwrap();
    kill_both(master_client);
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    stage.cluster.node(&master).ask(&["transfer", next]);

    assert!(stage.await_term_after(term) > term);
    stage.assert_no_overlap();
}
