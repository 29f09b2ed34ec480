//! The kinds `process` and `unit`.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorate_node::probes::unit;
use quorate_probe::client::ClientError;
use tempfile::tempdir;

use super::probe;
use test_common::generated::assert_snapshot_of_cases;
use test_common::polling::eventually;

/// A shell with a name of its own, which ends with its standard input.
#[expect(clippy::disallowed_methods, reason = "the test decides when it is reaped")]
fn start(directory: &Path, name: &str) -> Child {
    symlink("/bin/sh", directory.join(name)).unwrap();
    Command::new(directory.join(name)).arg0("sh").stdin(Stdio::piped()).spawn().unwrap()
}

#[test]
fn a_process_is_found_by_a_name_of_any_length_until_it_exits() {
    let directory = tempdir().unwrap();
    let name = format!("p{}-with-a-long-name", std::process::id());
    let keys = format!("process: {name}");
    probe(&keys).down("no process is named");
    let mut child = start(directory.path(), &name);
    eventually("it has its name", || (probe(&keys).0.reason.starts_with("1 ")).then_some(()));
    assert_eq!(probe(&keys).up("1 process").measured("probe_process_count"), 1.0);
    probe(&format!("process: {}", &name[..14])).down("no process");
    child.kill().unwrap();
    eventually("a zombie does not count", || {
        probe(&keys).0.reason.starts_with("no ").then_some(())
    });
    child.wait().unwrap();
}

#[test]
fn a_pid_file_must_name_a_live_process_and_is_never_quoted() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("it.pid");
    let with = |more: &str| probe(&format!("process: {{pidfile: {}{more}}}", file.display()));
    with("").down("does not exist");
    for text in ["", "c4n4ry", "0", "-1"] {
        fs::write(&file, text).unwrap();
        assert!(!format!("{:?}", with("").down("contains no process id")).contains("c4n4ry"));
    }
    let mut child = start(directory.path(), "with-pid-file");
    fs::write(&file, format!("{}\n/var/lib/data\n", child.id())).unwrap();
    with("").up("is running");
    with(", name: another").down("is not named another");
    eventually("it has its name", || {
        with(", name: with-pid-file").0.reason.ends_with("running").then_some(())
    });
    child.kill().unwrap();
    eventually("it is a zombie", || with("").0.reason.ends_with("has exited").then_some(()));
    child.wait().unwrap();
    with("").down("has exited");
}

fn outcome(finding: Result<String, ClientError>) -> String {
    match finding {
        Ok(reason) => format!("up: {reason}"),
        Err(error) if error.is_local => format!("error: {}", error.message),
        Err(error) => format!("down: {}", error.message),
    }
}

/// Each case is a label, the verdict that it must have, and its outcome.
#[track_caller]
fn assert_outcomes(snapshot: &str, cases: &[(&str, &str, String)]) {
    for (label, verdict, outcome) in cases {
        assert!(outcome.starts_with(verdict), "{label}: {outcome}");
    }
    assert_snapshot_of_cases(snapshot, cases.iter().map(|(label, _, outcome)| (label, outcome)));
}

#[test]
fn a_unit_of_systemd_is_up_while_it_is_active_and_has_no_result_if_systemd_is_unreachable() {
    let cases = [
        ("LoadState=loaded\nActiveState=active\nSubState=running", "up"),
        ("LoadState=loaded\nActiveState=reloading\nSubState=reload", "up"),
        ("LoadState=loaded\nActiveState=activating\nSubState=auto-restart", "down"),
        ("LoadState=not-found\nActiveState=inactive\nSubState=dead", "down"),
        ("Failed to connect to bus: Host is down", "error"),
    ];
    let cases = cases.map(|(text, verdict)| (text, verdict, outcome(unit::systemd("web", text))));
    assert_outcomes("probes/systemd", &cases);
}

#[test]
fn a_service_of_openrc_is_up_while_it_is_started_and_its_process_is_alive() {
    let directory = tempdir().unwrap();
    let run = directory.path();
    let pidfile = directory.path().join("web.pid");
    let state = || outcome(unit::openrc("web", run));
    let mark = |state| {
        fs::create_dir(run.join(state)).unwrap();
        symlink("/etc/init.d/web", run.join(state).join("web")).unwrap();
    };
    let mut cases = vec![("never started", "down", state())];
    mark("started");
    cases.push(("started", "up", state()));
    fs::create_dir_all(run.join("options/web")).unwrap();
    fs::write(run.join("options/web/pidfile"), pidfile.to_str().unwrap()).unwrap();
    cases.push(("no pid file", "down", state()));
    fs::write(&pidfile, std::process::id().to_string()).unwrap();
    cases.push(("live process", "up", state()));
    mark("stopping");
    cases.push(("stopping", "down", state()));
    cases.iter_mut().for_each(|it| it.2 = it.2.replace(run.to_str().unwrap(), "RUN"));
    assert_outcomes("probes/openrc", &cases);
}

#[test]
fn a_service_of_runit_is_up_while_it_runs_whatever_its_log_service_does() {
    let cases = [
        ("run: web: (pid 7) 5s; down: log: 1s", "up"),
        ("down: web: 1s, normally up, want up; run: log: (pid 8) 9s", "down"),
        ("fail: web: runsv not running", "down"),
        ("warning: web: unable to open supervise/ok: file does not exist", "down"),
        ("warning: web: unable to open supervise/ok: access denied", "error"),
    ];
    let cases = cases.map(|(text, verdict)| (text, verdict, outcome(unit::runit("web", text))));
    assert_outcomes("probes/runit", &cases);
}
