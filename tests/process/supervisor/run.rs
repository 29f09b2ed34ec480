//! Tests of `quorate run` with real daemons. A program may only run on the master, and must be dead
//! before it starts on the next master.
//!
//! The *client* is the `quorate run` process, which talks to the daemon. It starts a *supervisor*
//! process (`run-keeper`), which starts the program and kills it when the lease expires.
//!
//! The test program `stubborn` ignores `SIGTERM`, and has a child that runs in its own session.
//!
//! Helpers:
//! - `await_term_after(0)` waits until the program runs.
//! - `assert_fails_over_after` runs `stubborn` on every node and injects a fault. It asserts that
//!   the programs of the old and the new master never run at the same time.

use std::fs::{self, File};
use std::path::Path;

use rustix::process::{Signal, kill_process};

use crate::support::cluster::{Cluster, acting};
use crate::support::cluster_timing::STOP_MS;
use crate::support::command::{QUORATE, Running, make_executable, run};
use crate::support::growing_file::whole_lines;
use crate::support::jobs::ONE_SLOT;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, keeper_of};

/// The exit code of `quorate run` if the daemon is unreachable.
const UNREACHABLE: i32 = 69;
/// The exit code of `quorate run` if the node is not master, or has lost mastership.
const NOT_MASTER: i32 = 75;
/// The exit code of `quorate run` if the time given by `--wait` has run out.
const TIMED_OUT: i32 = 124;
/// The exit code of `quorate run` if it has failed itself.
const RUN_FAILED: i32 = 125;
/// The exit code for a program that SIGKILL has ended.
const KILLED: i32 = 128 + 9;
/// The exit code for a program that SIGTERM has ended.
const TERMINATED: i32 = 128 + 15;

#[test]
fn a_program_on_every_node_runs_on_the_master_only_and_moves_with_a_transfer() {
    RunCluster::of(3).assert_fails_over_after(|cluster, master| {
        let to = if master == "alpha" { "bravo" } else { "alpha" };
        cluster.node(master).ask(&["transfer", to]).printed();
    });
}

/// R83
#[test]
fn a_planned_move_gives_a_program_more_time_than_a_lost_lease() {
    let mut fixture = RunCluster::of(1);
    let shared = fixture.shared();
    let seconds = STOP_MS / 1000 + 2;
    let script = format!(
        "trap 'sleep {seconds}; echo 2 >> $0; exit' TERM; echo 1 >> $0; while :; do sleep 0.1; done"
    );
    let (prefix, line) =
        fixture.line("alpha", &[], &["sh", "-c", &script, shared.to_str().unwrap()]);
    let _client = Running::start(&prefix, line, File::create("/dev/null").unwrap());
    fixture.await_term_after(0);

    fixture.cluster.stop("alpha");
    assert_eq!(fixture.terms(), [1, 2]);
}

/// R311
#[test]
fn docker_run_is_refused_as_a_program_but_not_as_a_job() {
    let fixture = RunCluster::of(1);
    let docker = fixture.cluster.place().join("docker");
    fs::write(&docker, "#!/bin/sh\necho ran\n").unwrap();
    make_executable(&docker);
    let cmd = [docker.to_str().unwrap(), "run", "shop"];

    for flags in [&[][..], &["--restart"], &["--while", "backup"]] {
        fixture.run("alpha", flags, &cmd).refused(126, &["`docker run` hands", "serve --"]);
    }
    assert_eq!(fixture.run("alpha", &ONE_SLOT, &cmd).printed(), "ran\n");
}

#[test]
fn a_flag_of_run_after_the_program_goes_to_the_program_with_a_warning() {
    let fixture = RunCluster::of(1);
    let socket = fixture.cluster.nodes[0].socket();
    let run_with = |arguments: &str| {
        let start = [QUORATE, "run", "--socket", socket.to_str().unwrap()];
        run(&[], start.into_iter().chain(arguments.split(' ')))
    };

    for (arguments, flag) in [("--once x", "--once"), ("a --grace=1s", "--grace")] {
        let outcome = run_with(&format!("echo {arguments}"));
        assert!(outcome.stderr.contains(&format!("{flag} comes after")), "{outcome:?}");
        assert_eq!(outcome.printed(), format!("{arguments}\n"));
    }

    // In these command lines the flag clearly belongs to the program, so there is no warning.
    for arguments in ["-- echo --once x", "--wait 1m echo --wait 5", "echo --config x --verbose"] {
        let outcome = run_with(arguments);
        assert!(!outcome.stderr.contains("comes after"), "{arguments}: {outcome:?}");
        let (_, echoed) = arguments.split_once("echo ").unwrap();
        assert_eq!(outcome.printed().trim_end(), echoed);
    }
}

/// F96, F101
#[test]
fn a_stubborn_program_dies_before_the_next_starts_when_its_daemon_is_killed() {
    RunCluster::of(3).assert_fails_over_after(Cluster::crash);
}

/// R33, F34, F96
#[test]
fn a_stubborn_program_dies_before_the_next_starts_when_its_daemon_is_frozen() {
    RunCluster::of(3).assert_fails_over_after(|cluster, master| {
        cluster.node(master).signal(Signal::STOP);
        cluster.until("another node is master", |view| {
            view.keys().find(|name| *name != master && acting(view, name).is_some()).cloned()
        });
        cluster.node(master).signal(Signal::CONT);
    });
}

#[test]
fn a_stubborn_program_dies_before_the_next_starts_when_its_daemon_shuts_down() {
    RunCluster::of(3).assert_fails_over_after(Cluster::stop);
}

/// F98: once the supervisor process is dead, `quorate run` itself has to kill the program.
#[test]
fn a_program_dies_with_its_supervisor() {
    let fixture = RunCluster::of(1);
    let mut client = fixture.start("alpha", &[], "stubborn");
    fixture.await_term_after(0);

    kill_process(keeper_of(client.pid()), Signal::KILL).unwrap();
    assert_eq!(client.wait(), RUN_FAILED);
    assert!(
        fixture.running_pids().is_empty(),
        "something outlived the run: {:?}",
        fixture.running_pids()
    );
}

/// F99
#[test]
fn a_program_dies_with_its_client() {
    let fixture = RunCluster::of(1);
    let client = fixture.start("alpha", &[], "stubborn");
    fixture.await_term_after(0);
    client.signal(Signal::KILL);
    fixture.await_all_exited();
}

/// F35: the supervisor process, which should kill the program, is frozen. `quorate run` notices
/// that the deadline has passed, and kills the program itself.
#[test]
fn a_program_whose_supervisor_is_frozen_dies_when_mastership_ends() {
    let mut fixture = RunCluster::of(1);
    let mut client = fixture.start("alpha", &[], "stubborn");
    fixture.await_term_after(0);

    kill_process(keeper_of(client.pid()), Signal::STOP).unwrap();
    fixture.cluster.crash("alpha");
    assert_eq!(client.wait(), NOT_MASTER);
    assert!(
        fixture.running_pids().is_empty(),
        "something outlived the run: {:?}",
        fixture.running_pids()
    );
}

/// F35: `quorate run` (the client) is frozen, so it cannot forward lease extensions to its
/// supervisor process. The supervisor has its own timer, and must kill the program when the lease
/// expires.
#[test]
fn a_program_whose_client_is_frozen_dies_when_its_lease_expires() {
    let fixture = RunCluster::of(1);
    let client = fixture.start("alpha", &[], "stubborn");
    fixture.await_term_after(0);
    client.signal(Signal::STOP);
    fixture.await_all_exited();
    client.signal(Signal::KILL);
}

/// F100
#[test]
fn a_program_that_keeps_forking_is_killed_completely() {
    let mut fixture = RunCluster::of(1);
    // The `hopping` program starts 200 children, and a chain of processes that each fork the next
    // one and exit.
    let mut client = fixture.start("alpha", &[], "hopping");
    eventually("the program has more than 200 processes", || {
        (fixture.running_pids().len() > 200).then_some(())
    });

    fixture.cluster.crash("alpha");
    assert_eq!(client.wait(), NOT_MASTER);
    assert!(
        fixture.running_pids().is_empty(),
        "something outlived the run: {:?}",
        fixture.running_pids()
    );
}

#[test]
fn run_exits_with_the_code_of_the_program_or_a_code_for_why_it_did_not_run() {
    let mut fixture = RunCluster::of(1);
    fixture.cluster.await_settled();

    let code = |cmd: &[&str]| fixture.run("alpha", &[], cmd).code;
    assert_eq!(code(&["true"]), 0);
    assert_eq!(code(&["sh", "-c", "exit 7"]), 7);
    assert_eq!(code(&["sh", "-c", "kill -9 $$"]), KILLED);
    // As in a shell, 126 means that the program is not executable, and 127 that it does not exist.
    assert_eq!(code(&["/etc/passwd"]), 126);
    assert_eq!(code(&["/no/such/program"]), 127);

    fixture.cluster.crash("alpha");
    assert_eq!(fixture.run("alpha", &[], &["true"]).code, UNREACHABLE);
}

#[test]
fn run_on_a_follower_starts_nothing_and_fails_when_it_may_not_wait_any_longer() {
    let fixture = RunCluster::of(3);
    let (master, _) = fixture.cluster.await_settled();
    let follower = if master == "alpha" { "bravo" } else { "alpha" };
    let shared = fixture.shared();
    let cmd = ["touch", shared.to_str().unwrap()];

    fixture.run(follower, &["--no-wait"], &cmd).refused(NOT_MASTER, &["not master"]);
    fixture.run(follower, &["--wait", "300ms"], &cmd).refused(TIMED_OUT, &["in time"]);
    assert!(!shared.exists());
}

#[test]
fn processes_that_a_program_leaves_behind_are_killed() {
    let fixture = RunCluster::of(1);
    let outcome = fixture.run("alpha", &[], &["sh", "-c", "(setsid sleep 600 &) ; exit 3"]);
    assert_eq!(outcome.code, 3);
    assert!(fixture.running_pids().is_empty());
}

#[test]
fn run_warns_about_a_program_that_goes_into_the_background() {
    let fixture = RunCluster::of(1);
    let cmd = ["sh", "-c", "(setsid sleep 600 &) ; exit 0"];
    fixture
        .run("alpha", &[], &cmd)
        .refused(0, &["left processes behind", "run it in the foreground"]);
    assert!(fixture.running_pids().is_empty());

    // With `--restart`, the program is started again each time it exits. `quorate run` must log
    // this as a repeated failure, even before it tries to hand mastership to another node.
    let (prefix, line) = fixture.line("alpha", &["--restart"], &cmd);
    let path = fixture.cluster.place().join("again");
    let _client = Running::start(&prefix, line, File::create(&path).unwrap());
    eventually("quorate run logs the repeated failure", || {
        whole_lines(&path).unwrap().contains("CMD keeps failing").then_some(())
    });

    // No other node can take over, so the program is down (R301).
    let status = eventually("the program is down", || {
        let json = fixture.cluster.nodes[0].ask(&["status", "--json"]).stdout;
        let status: serde_json::Value = serde_json::from_str(&json).ok()?;
        (status["failing_programs"]["sh"]["state"] == "down").then_some(status)
    });
    assert_eq!(status["summary"]["headline"], "sh is DOWN on all nodes");
    assert!(status["missing_programs"].is_null(), "{status}");
}

#[test]
fn run_on_a_follower_logs_once_that_it_waits_and_which_node_is_master() {
    let fixture = RunCluster::of(3);
    let (master, _) = fixture.cluster.await_settled();
    let follower = if master == "alpha" { "bravo" } else { "alpha" };

    let outcome = fixture.run(follower, &["--wait", "3s"], &["true"]);
    let expected = format!("{master} is master; waiting until this node becomes master");
    assert_eq!(outcome.stderr.matches(&expected).count(), 1, "{}", outcome.stderr);

    let outcome = fixture.run(follower, &["--no-wait"], &["true"]);
    assert!(!outcome.stderr.contains("waiting"), "{}", outcome.stderr);
}

/// R35
#[test]
fn a_program_finds_its_term_and_its_daemon_in_its_environment() {
    let fixture = RunCluster::of(1);
    let (_, term) = fixture.cluster.await_settled();
    let script = format!("echo $QUORATE_TERM; {QUORATE} is-master && echo $QUORATE_MASTER");
    let printed = fixture.run("alpha", &[], &["sh", "-c", &script]).printed();
    assert_eq!(printed, format!("{term}\nalpha\n"));
}

#[test]
fn standard_input_reaches_the_program() {
    let fixture = RunCluster::of(1);
    let (_, line) = fixture.line("alpha", &[], &["sh", "-c", "read word; echo got $word"]);
    let outcome = run(&[], ["sh", "-c", &format!("echo milk | {}", quoted(&line))]);
    assert_eq!(outcome.printed(), "got milk\n");
}

#[test]
fn a_second_sigterm_kills_a_program_that_ignored_the_first() {
    let fixture = RunCluster::of(1);
    let mut client = fixture.start("alpha", &[], "stubborn");
    fixture.await_term_after(0);

    // The client must receive two separate `SIGTERM`s, but the kernel merges a signal with one that
    // is still pending. So keep sending the signal until the process is gone.
    let client_pid = client.pid();
    std::thread::Builder::new()
        .name("terminates".to_owned())
        .spawn(move || {
            while kill_process(client_pid, Signal::TERM).is_ok() {
                std::thread::yield_now();
            }
        })
        .unwrap();

    assert_eq!(client.wait(), KILLED);
    assert!(fixture.running_pids().is_empty());
}

#[test]
fn restart_starts_a_program_again_while_the_node_is_master() {
    let fixture = RunCluster::of(1);
    let shared = fixture.shared();
    let append = format!("echo $QUORATE_TERM >> {}", shared.display());
    let (prefix, line) = fixture.line("alpha", &["--restart"], &["sh", "-c", &append]);
    let log = File::create(fixture.cluster.place().join("again")).unwrap();
    let mut client = Running::start(&prefix, line, log);

    eventually("the program has run three times", || (fixture.terms().len() >= 3).then_some(()));
    client.signal(Signal::TERM);
    assert!([0, TERMINATED].contains(&client.wait()));
}

/// Joins `line` into a shell command, with each word in single quotes.
fn quoted(line: &[String]) -> String {
    line.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" ")
}

/// Tests the harness itself. The programs append their term to a shared file, and
/// `assert_no_overlap` must panic if the terms in that file decrease.
#[test]
fn an_earlier_term_after_a_later_one_is_an_overlap() {
    let fixture = RunCluster::of(1);
    fixture.cluster.await_settled();

    fs::write(fixture.shared(), "1\n1\n2\n").unwrap();
    fixture.assert_no_overlap();

    fs::write(Path::new(&fixture.shared()), "1\n2\n1\n").unwrap();
    let result =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| fixture.assert_no_overlap()));
    assert!(result.is_err());

    fs::remove_file(fixture.shared()).unwrap();
}
