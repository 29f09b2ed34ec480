//! Tests of the processes that a closed `KillSwitch` kills, and of those that it spares.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};

use quorate_system::kill_switch::KillSwitch;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use test_common::polling::eventually;

/// Starts `script` in the process group `group`, or in a new group if `group` is zero.
#[expect(clippy::disallowed_methods, reason = "the test needs processes to kill")]
fn start(script: &str, group: i32) -> Child {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).process_group(group);
    shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
}

/// Starts a process that runs until its standard input is closed.
fn idle_in(group: i32) -> Child {
    start("read _", group)
}

fn id(child: &Child) -> Pid {
    Pid::from_child(child)
}

/// Waits for the signal that ends `child`. The signal of a switch can be late, because a child that
/// another test is starting holds all descriptors until its exec.
fn fatal_signal(mut child: Child) -> Option<i32> {
    eventually("the process has ended", || child.try_wait().unwrap()).signal()
}

/// Asserts that `child` has got no SIGKILL, which would take precedence over SIGTERM.
fn assert_spared(child: Child) {
    kill_process(id(&child), Signal::TERM).unwrap();
    assert_eq!(fatal_signal(child), Some(Signal::TERM.as_raw()));
}

#[test]
fn the_group_is_killed_even_if_its_leader_has_exited_and_a_member_was_started_later() {
    let mut leader = idle_in(0);
    let switch = KillSwitch::arm(id(&leader)).unwrap();
    let member = idle_in(id(&leader).as_raw_pid());
    leader.wait().unwrap();

    drop(switch);
    assert_eq!(fatal_signal(member), Some(Signal::KILL.as_raw()));
}

#[test]
fn a_group_that_is_created_after_the_switch_is_killed_and_the_former_group_is_spared() {
    let shell = idle_in(0);
    let script = "read _; exec setsid sh -c 'echo; read _'";
    let mut program = start(script, id(&shell).as_raw_pid());
    let switch = KillSwitch::arm(id(&program)).unwrap();
    writeln!(program.stdin.as_ref().unwrap()).unwrap();
    BufReader::new(program.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();

    drop(switch);
    assert_eq!(fatal_signal(program), Some(Signal::KILL.as_raw()));
    assert_spared(shell);
}

#[test]
fn a_group_that_the_process_has_only_joined_is_spared() {
    let shell = idle_in(0);
    let program = idle_in(id(&shell).as_raw_pid());

    drop(KillSwitch::arm(id(&program)).unwrap());
    assert_spared(shell);
    assert_spared(program);
}

#[test]
fn a_disarmed_switch_kills_nothing() {
    let leader = idle_in(0);
    KillSwitch::arm(id(&leader)).unwrap().disarm();
    assert_spared(leader);
}

#[test]
fn a_refusal_of_the_kernel_is_an_error() {
    let error = KillSwitch::arm(Pid::from_raw(i32::MAX).unwrap()).unwrap_err();
    assert_eq!(Errno::from_io_error(&error), Some(Errno::SRCH));
}
