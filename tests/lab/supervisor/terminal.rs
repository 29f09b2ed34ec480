//! Tests of `quorate run` in a terminal: control keys, hang-up, and nohup(1).
//!
//! The *client* is the `quorate run` process. It exits with 75 when mastership ends, and with 128
//! plus the signal's number when a signal ends the program: 129 for SIGHUP, 131 for SIGQUIT, and
//! 143 for SIGTERM.

use std::fs::{self, File};

use rustix::process::Signal;

use crate::lab::support::host::python;
use crate::lab::support::network::apart;
use crate::support::command::{Outcome, Running, run};
use crate::support::jobs::ONE_SLOT;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, SHORT_GRACE};

/// A Python script that runs a command in a new pseudo-terminal. The first argument is a
/// comma-separated list of actions, and the other arguments are the command.
///
/// - `<TEXT` waits until the command has printed `TEXT`.
/// - `>TEXT` types `TEXT` and a newline.
/// - `^N` types the control character with the code `N`.
/// - `close` closes the terminal.
///
/// At the end, the script prints the output that it has read, and exits with the command's status.
const TERMINAL: &str = r#"
import os, pty, sys
pid, tty = pty.fork()
if pid == 0:
    os.execvp(sys.argv[2], sys.argv[2:])
all = seen = b""
def until(word):
    global all, seen
    while word not in seen:
        came = os.read(tty, 1024)
        all, seen = all + came, seen + came
    seen = seen.split(word, 1)[1]
for act in sys.argv[1].split(","):
    if act[0] == "<":
        until(act[1:].encode())
    elif act[0] == ">":
        os.write(tty, act[1:].encode() + b"\n")
    elif act[0] == "^":
        os.write(tty, bytes([int(act[1:])]))
    elif act == "close":
        os.close(tty)
_, status = os.waitpid(pid, 0)
sys.stdout.write(all.decode())
sys.exit(os.waitstatus_to_exitcode(status) % 256)
"#;

/// Returns the command line that runs `shell_script` under `quorate run` in a pseudo-terminal, and
/// performs `actions` on that terminal (see `TERMINAL`).
fn at_a_terminal(
    stage: &RunCluster,
    flags: &[&str],
    actions: &str,
    shell_script: &str,
) -> Vec<String> {
    let (prefix, line) = stage.line("alpha", flags, &["sh", "-c", shell_script]);
    let script = stage.cluster.place().join("acts.py");
    fs::write(&script, TERMINAL).unwrap();

    let words = [script.to_str().unwrap(), actions].map(str::to_owned);
    python().unwrap().iter().cloned().chain(words).chain(prefix).chain(line).collect()
}

/// Runs `shell_script` under `quorate run` in a pseudo-terminal, performs `actions` on that
/// terminal, and waits for the exit. Asserts that no process is left.
fn run_at_a_terminal(
    stage: &RunCluster,
    flags: &[&str],
    actions: &str,
    shell_script: &str,
) -> Outcome {
    let outcome = run(&[], at_a_terminal(stage, flags, actions, shell_script));
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived the client: {:?}",
        stage.running_pids()
    );
    outcome
}

/// The program is in the terminal's foreground, so it receives the keys directly. The action `^3`
/// types Ctrl-C.
#[test]
fn a_program_in_a_terminal_reads_input_and_receives_ctrl_c() {
    let Some(_) = python() else { return };
    let stage = RunCluster::of(1);
    let shell_script = "trap 'echo interrupted; exit 5' INT; read word; echo got $word; \
                while :; do sleep 0.1; done";
    assert_interrupted(&stage, ">milk,<got milk,^3,<interrupted", shell_script);
}

#[test]
fn a_program_whose_terminal_belongs_to_another_pid_namespace_receives_ctrl_c() {
    let Some(_) = python() else { return };
    let Some(prefix) = apart() else { return };
    let mut stage = RunCluster::of(1);
    stage.cluster.node("alpha").prefix = prefix;

    // Only a terminal's foreground process group may read from it. The script cannot join that
    // group from inside its PID namespace, so it does not read any input.
    let shell_script =
        "trap 'echo interrupted; exit 5' INT; echo got milk; while :; do sleep 0.1; done";
    assert_interrupted(&stage, "<got milk,^3,<interrupted", shell_script);
}

/// Runs `shell_script` in a terminal, and asserts that its trap for SIGINT has run.
fn assert_interrupted(stage: &RunCluster, actions: &str, shell_script: &str) {
    let outcome = run_at_a_terminal(stage, &[], actions, shell_script);
    assert_eq!(outcome.code, 5, "{}{}", outcome.stdout, outcome.stderr);
    assert!(outcome.stdout.contains("interrupted"), "{}", outcome.stdout);
}

/// A shell without job control shares its process group with the client and the program. The kernel
/// must not kill that group, whether the supervisor exits or is killed.
#[test]
fn the_shell_of_a_terminal_outlives_the_supervisor() {
    let Some(_) = python() else { return };
    let mut stage = RunCluster::of(1);
    let shell = ["sh", "-c", "\"$@\"; echo exited with $?.", "sh"];
    stage.cluster.node("alpha").prefix = shell.map(str::to_owned).to_vec();

    for (shell_script, code) in [("exit 5", 5), ("sleep 600 & kill -KILL $PPID; wait", 125)] {
        let outcome = run_at_a_terminal(&stage, &[], &format!("<with {code}."), shell_script);
        assert_eq!(outcome.code, 0, "{}{}", outcome.stdout, outcome.stderr);
    }
}

/// The action `^28` types the quit key, which sends SIGQUIT.
#[test]
fn the_quit_key_ends_the_program_and_the_client_even_with_restart() {
    let Some(_) = python() else { return };
    let stage = RunCluster::of(1);
    for flags in [&[][..], &["--restart"]] {
        let outcome =
            run_at_a_terminal(&stage, flags, "<ready,^28", "ulimit -c 0; echo ready; sleep 600");
        assert_eq!(outcome.code, 131, "{flags:?}: {}{}", outcome.stdout, outcome.stderr);
    }
}

/// The client must ignore Ctrl-Z, because a suspended client could neither receive messages from
/// the daemon nor react to its timers. The action `^26` types Ctrl-Z, which sends SIGTSTP.
#[test]
fn ctrl_z_suspends_neither_the_program_nor_the_client() {
    let Some(_) = python() else { return };
    let stage = RunCluster::of(1);
    let shell_script = "echo ready; read one; echo first $one; read two; echo then $two; exit 5";
    let outcome = run_at_a_terminal(
        &stage,
        &[],
        "<ready,^26,>milk,<first milk,^26,>tea,<then tea",
        shell_script,
    );
    assert_eq!(outcome.code, 5, "{}{}", outcome.stdout, outcome.stderr);
}

#[test]
fn closing_the_terminal_ends_the_program_and_the_client_even_with_restart() {
    let Some(_) = python() else { return };
    let stage = RunCluster::of(1);
    for flags in [&[][..], &["--restart"]] {
        let outcome = run_at_a_terminal(&stage, flags, "<ready,close", "echo ready; sleep 600");
        assert_eq!(outcome.code, 129, "{flags:?}: {}{}", outcome.stdout, outcome.stderr);
    }
}

/// F96: a program may outlive its terminal, but not its node's mastership.
#[test]
fn a_program_that_ignores_sighup_dies_when_mastership_ends() {
    let Some(_) = python() else { return };
    let mut stage = RunCluster::of(1);
    let shared = stage.shared();
    let shell_script = format!(
        "trap '' HUP TERM; echo ready; while :; do echo $QUORATE_TERM >> {}; sleep 0.1; done",
        shared.display()
    );

    let line = at_a_terminal(&stage, &[], "<ready,close", &shell_script);
    let log = File::create(stage.cluster.place().join("terminal")).unwrap();
    let mut terminal = Running::start(&[], line, log);

    stage.await_term_after(0);
    let seen = stage.terms().len();
    eventually("the program keeps writing", || (stage.terms().len() > seen + 20).then_some(()));

    stage.cluster.crash("alpha");
    assert_eq!(terminal.wait(), 75);
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived the client: {:?}",
        stage.running_pids()
    );
}

#[test]
fn without_a_terminal_the_client_forwards_sigquit_and_is_not_suspended_by_sigtstp() {
    let mut stage = RunCluster::of(1);
    let mut client = stage.start("alpha", &[], "plain");
    stage.await_term_after(0);

    client.signal(Signal::TSTP);
    client.signal(Signal::QUIT);
    assert_eq!(client.wait(), 131);
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived the client: {:?}",
        stage.running_pids()
    );

    // Second case: a client that has received SIGTSTP must still end its program when mastership
    // ends.
    let mut client = stage.start("alpha", &[SHORT_GRACE], "stubborn");
    eventually("the program and its child are running", || {
        (stage.running_pids().len() >= 2).then_some(())
    });

    client.signal(Signal::TSTP);
    stage.cluster.stop("alpha");
    assert_eq!(client.wait(), 75);
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived the client: {:?}",
        stage.running_pids()
    );
}

/// As with env(1), a SIGHUP that the caller ignores affects neither the client nor the program.
#[test]
fn a_hangup_that_is_ignored_at_the_start_stays_ignored() {
    let stage = RunCluster::of(1);
    let (_, line) = stage.line("alpha", &[], &["sh", "-c", "kill -HUP $$ $PPID; echo lives"]);
    let outcome = run(&["nohup".to_owned()], line.clone());
    assert_eq!(outcome.printed(), "lives\n");
    assert_eq!(run(&[], line).code, 129);

    // Under `nohup`, the client ignores SIGHUP too. So when it gets SIGHUP and then SIGTERM, its
    // exit code must be that of SIGTERM.
    let (_, line) = stage.line("alpha", &[], &["sleep", "600"]);
    let log = File::create(stage.cluster.place().join("front")).unwrap();
    let mut client = Running::start(&["nohup".to_owned()], line, log);
    eventually("the program is running", || (!stage.running_pids().is_empty()).then_some(()));

    client.signal(Signal::HUP);
    client.signal(Signal::TERM);
    assert_eq!(client.wait(), 143);
}

#[test]
fn a_job_that_is_typed_by_hand_says_what_it_waits_for_and_that_its_slot_has_run() {
    let Some(_) = python() else { return };
    let stage = RunCluster::of(3);
    stage.cluster.make_master("bravo");
    let waiting = run_at_a_terminal(&stage, &ONE_SLOT, "<press Ctrl-C,^3", "true");
    assert!(
        waiting.stdout.contains("the master is bravo; waiting up to 10m"),
        "{}",
        waiting.stdout
    );

    assert_eq!(stage.run("bravo", &ONE_SLOT, &["sh", "-c", "exit 3"]).code, 3);
    stage.await_job_results("alpha", &["failed"]);
    let said = run_at_a_terminal(&stage, &ONE_SLOT, "<the next slot begins", "true").printed();
    assert!(said.contains("has already run on bravo (failed with exit code 3)"), "{said}");
}
