//! `quorate run` with real daemons: a program runs only under mastership, and is dead before the
//! next one starts.

use std::fs::{self, File};
use std::path::Path;

use rustix::process::{Signal, kill_process};

use crate::support::cluster::{Cluster, acting};
use crate::support::command::{QUORATE, Running, run};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, keeper_of};

#[test]
fn a_program_on_every_node_runs_on_the_master_only_and_moves_with_a_transfer() {
    RunCluster::of(3).succeeds_after(|cluster, master| {
        let to = if master == "alpha" { "bravo" } else { "alpha" };
        cluster.node(master).ask(&["transfer", to]).printed();
    });
}

#[test]
fn a_flag_of_run_after_the_program_goes_to_the_program_with_a_warning() {
    let stage = RunCluster::of(1);
    let socket = stage.cluster.nodes[0].socket();
    let run_with = |arguments: &str| {
        let start = [QUORATE, "run", "--socket", socket.to_str().unwrap()];
        run(&[], start.into_iter().chain(arguments.split(' ')))
    };

    for (arguments, flag) in [("--once x", "--once"), ("a --grace=1s", "--grace")] {
        let outcome = run_with(&format!("echo {arguments}"));
        assert!(outcome.stderr.contains(&format!("{flag} comes after")), "{outcome:?}");
        assert_eq!(outcome.printed(), format!("{arguments}\n"));
    }

    // These lines leave no doubt that the flag belongs to the program.
    for arguments in ["-- echo --once x", "--wait 1m echo --wait 5", "echo --config x --verbose"] {
        let outcome = run_with(arguments);
        assert!(!outcome.stderr.contains("comes after"), "{arguments}: {outcome:?}");
        assert_eq!(outcome.printed().trim_end(), arguments.split_once("echo ").unwrap().1);
    }
}

/// F96, F101
#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_its_daemon_is_killed() {
    RunCluster::of(3).succeeds_after(Cluster::crash);
}

/// R33, F34, F96
#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_its_daemon_stands_still() {
    RunCluster::of(3).succeeds_after(|cluster, master| {
        cluster.node(master).signal(Signal::STOP);
        cluster.until("another node acts", |view| {
            view.keys().find(|name| *name != master && acting(view, name).is_some()).cloned()
        });
        cluster.node(master).signal(Signal::CONT);
    });
}

#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_its_daemon_is_stopped() {
    RunCluster::of(3).succeeds_after(Cluster::stop);
}

/// F98: only the front is left, which kills what the keeper cannot any more.
#[test]
fn a_program_dies_with_its_supervisor() {
    let stage = RunCluster::of(1);
    let mut front = stage.start("alpha", &[], "stubborn");
    stage.acts_after(0);
    kill_process(keeper_of(front.pid()), Signal::KILL).unwrap();
    assert_eq!(front.wait(), 125);
    assert!(stage.living().is_empty(), "something outlived the run: {:?}", stage.living());
}

/// F99
#[test]
fn a_program_dies_with_its_client() {
    let stage = RunCluster::of(1);
    let front = stage.start("alpha", &[], "stubborn");
    stage.acts_after(0);
    front.signal(Signal::KILL);
    stage.all_die();
}

/// F35: the front sees that the moment to kill has passed.
#[test]
fn a_program_whose_supervisor_stands_still_dies_with_its_mastership() {
    let mut stage = RunCluster::of(1);
    let mut front = stage.start("alpha", &[], "stubborn");
    stage.acts_after(0);
    kill_process(keeper_of(front.pid()), Signal::STOP).unwrap();
    stage.cluster.crash("alpha");
    assert_eq!(front.wait(), 75);
    assert!(stage.living().is_empty(), "something outlived the run: {:?}", stage.living());
}

/// F35: the keeper has its own clocks, and the front's death wakes it.
#[test]
fn a_program_whose_client_stands_still_dies_with_its_last_extension() {
    let stage = RunCluster::of(1);
    let front = stage.start("alpha", &[], "stubborn");
    stage.acts_after(0);
    front.signal(Signal::STOP);
    stage.all_die();
    front.signal(Signal::KILL);
}

/// F100
#[test]
fn a_program_that_forks_on_and_on_is_killed_whole() {
    let mut stage = RunCluster::of(1);
    let mut front = stage.start("alpha", &[], "hopping");
    eventually("two hundred of it live", || (stage.living().len() > 200).then_some(()));
    stage.cluster.crash("alpha");
    assert_eq!(front.wait(), 75);
    assert!(stage.living().is_empty(), "something outlived the run: {:?}", stage.living());
}

#[test]
fn exit_codes_are_those_of_the_program_or_say_why_there_is_none() {
    let mut stage = RunCluster::of(1);
    stage.cluster.settles();
    let code = |cmd: &[&str]| stage.run("alpha", &[], cmd).code;
    assert_eq!(code(&["true"]), 0);
    assert_eq!(code(&["sh", "-c", "exit 7"]), 7);
    assert_eq!(code(&["sh", "-c", "kill -9 $$"]), 137);
    assert_eq!(code(&["/etc/passwd"]), 126);
    assert_eq!(code(&["/no/such/program"]), 127);
    stage.cluster.crash("alpha");
    assert_eq!(stage.run("alpha", &[], &["true"]).code, 69);
}

#[test]
fn a_follower_runs_nothing_and_says_so_when_asked_not_to_wait() {
    let stage = RunCluster::of(3);
    let (master, _) = stage.cluster.settles();
    let follower = if master == "alpha" { "bravo" } else { "alpha" };
    let shared = stage.shared();
    let cmd = ["touch", shared.to_str().unwrap()];
    stage.run(follower, &["--no-wait"], &cmd).refused(75, &["not master"]);
    stage.run(follower, &["--wait", "300ms"], &cmd).refused(124, &["in time"]);
    assert!(!shared.exists());
}

#[test]
fn what_a_program_leaves_behind_when_it_ends_is_ended_too() {
    let stage = RunCluster::of(1);
    let outcome = stage.run("alpha", &[], &["sh", "-c", "(setsid sleep 600 &) ; exit 3"]);
    assert_eq!(outcome.code, 3);
    assert!(stage.living().is_empty());
}

#[test]
fn whoever_runs_a_program_that_goes_into_the_background_is_told_to_keep_it_in_the_foreground() {
    let stage = RunCluster::of(1);
    let cmd = ["sh", "-c", "(setsid sleep 600 &) ; exit 0"];
    stage
        .run("alpha", &[], &cmd)
        .refused(0, &["left processes behind", "run it in the foreground"]);
    assert!(stage.living().is_empty());
    // Started again and again it never lives: another node may be the one for it.
    let (prefix, line) = stage.line("alpha", &["--restart"], &cmd);
    let path = stage.cluster.place().join("again");
    let _front = Running::start(&prefix, line, File::create(&path).unwrap());
    eventually("it is given up here", || {
        whole_lines(&path).unwrap().contains("CMD keeps failing").then_some(())
    });
}

#[test]
fn a_run_on_a_backup_says_once_whom_it_waits_for() {
    let stage = RunCluster::of(3);
    let (master, _) = stage.cluster.settles();
    let follower = if master == "alpha" { "bravo" } else { "alpha" };
    let outcome = stage.run(follower, &["--wait", "3s"], &["true"]);
    let words = format!("{master} is master; waiting until this node becomes master");
    assert_eq!(outcome.stderr.matches(&words).count(), 1, "{}", outcome.stderr);
    let outcome = stage.run(follower, &["--no-wait"], &["true"]);
    assert!(!outcome.stderr.contains("waiting"), "{}", outcome.stderr);
}

/// R35
#[test]
fn a_program_finds_its_term_and_its_daemon_in_its_environment() {
    let stage = RunCluster::of(1);
    let (_, term) = stage.cluster.settles();
    let ask = format!("echo $QUORATE_TERM; {QUORATE} is-master && echo $QUORATE_MASTER");
    let printed = stage.run("alpha", &[], &["sh", "-c", &ask]).printed();
    assert_eq!(printed, format!("{term}\nalpha\n"));
}

#[test]
fn standard_input_reaches_the_program() {
    let stage = RunCluster::of(1);
    let (_, line) = stage.line("alpha", &[], &["sh", "-c", "read word; echo got $word"]);
    let outcome = run(&[], ["sh", "-c", &format!("echo milk | {}", quoted(&line))]);
    assert_eq!(outcome.printed(), "got milk\n");
}

#[test]
fn a_second_sigterm_kills_what_ignored_the_first() {
    let stage = RunCluster::of(1);
    let mut front = stage.start("alpha", &[], "stubborn");
    stage.acts_after(0);
    // Two that come at once count as one: each is sent until it shows.
    let front_pid = front.pid();
    std::thread::Builder::new()
        .name("terminates".to_owned())
        .spawn(move || {
            while kill_process(front_pid, Signal::TERM).is_ok() {
                std::thread::yield_now();
            }
        })
        .unwrap();
    assert_eq!(front.wait(), 137);
    assert!(stage.living().is_empty());
}

#[test]
fn a_program_that_ends_is_started_again_while_mastership_lasts() {
    let stage = RunCluster::of(1);
    let shared = stage.shared();
    let append = format!("echo $QUORATE_TERM >> {}", shared.display());
    let (prefix, line) = stage.line("alpha", &["--restart"], &["sh", "-c", &append]);
    let log = File::create(stage.cluster.place().join("again")).unwrap();
    let mut front = Running::start(&prefix, line, log);
    eventually("it ran three times", || (stage.terms().len() >= 3).then_some(()));
    front.signal(Signal::TERM);
    assert!([0, 143].contains(&front.wait()));
}

fn quoted(line: &[String]) -> String {
    line.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" ")
}

/// That the shared file is judged as it should be.
#[test]
fn an_earlier_term_after_a_later_one_is_an_overlap() {
    let stage = RunCluster::of(1);
    stage.cluster.settles();
    fs::write(stage.shared(), "1\n1\n2\n").unwrap();
    stage.never_overlapped();
    fs::write(Path::new(&stage.shared()), "1\n2\n1\n").unwrap();
    let judged =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| stage.never_overlapped()));
    assert!(judged.is_err());
    fs::remove_file(stage.shared()).unwrap();
}
