//! Tests of the `process` and `unit` probes.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorate_health::unit;
use quorate_probe::client::ClientError;
use tempfile::tempdir;

use super::probe;
use test_common::generated::assert_snapshot_of_cases;
use test_common::polling::eventually;

/// Starts a shell whose process name is `name`. The shell exits when its standard input is closed.
#[expect(clippy::disallowed_methods, reason = "the test decides when it is reaped")]
fn start(directory: &Path, name: &str) -> Child {
    symlink("/bin/sh", directory.join(name)).unwrap();
    Command::new(directory.join(name)).arg0("sh").stdin(Stdio::piped()).spawn().unwrap()
}

#[test]
fn a_process_is_found_by_a_name_of_any_length_until_it_exits() {
    let directory = tempdir().unwrap();
    // The name is longer than the 15 bytes that the kernel keeps as a process name.
    let name = format!("p{}-with-a-long-name", std::process::id());
    let keys = format!("process: {name}");
    probe(&keys).down("no process is named");

    let mut child = start(directory.path(), &name);
    eventually("the process is found by its name", || {
        (probe(&keys).0.reason.starts_with("1 ")).then_some(())
    });
    assert_eq!(probe(&keys).up("1 process").measured("probe_process_count"), 1.0);

    // A prefix of the name does not match.
    probe(&format!("process: {}", &name[..14])).down("no process");

    // The killed child stays a zombie until `wait` reaps it.
    child.kill().unwrap();
    eventually("the zombie process is not counted", || {
        probe(&keys).0.reason.starts_with("no ").then_some(())
    });
    child.wait().unwrap();
}

#[test]
fn a_pid_file_must_name_a_live_process_and_its_content_is_never_shown() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("it.pid");
    let probe_with = |more: &str| probe(&format!("process: {{pidfile: {}{more}}}", file.display()));

    probe_with("").down("does not exist");
    // `c4n4ry` stands for a secret in the file, which must not appear in the result.
    for text in ["", "c4n4ry", "0", "-1"] {
        fs::write(&file, text).unwrap();
        assert!(!format!("{:?}", probe_with("").down("contains no process id")).contains("c4n4ry"));
    }

    let mut child = start(directory.path(), "with-pid-file");
    // Lines after the process id are ignored. PostgreSQL writes such a file.
    fs::write(&file, format!("{}\n/var/lib/data\n", child.id())).unwrap();
    probe_with("").up("is running");
    probe_with(", name: another").down("is not named another");
    eventually("the process has the expected name", || {
        probe_with(", name: with-pid-file").0.reason.ends_with("running").then_some(())
    });

    child.kill().unwrap();
    eventually("the zombie process is reported as exited", || {
        probe_with("").0.reason.ends_with("has exited").then_some(())
    });
    child.wait().unwrap();
    probe_with("").down("has exited");
}

/// Formats the result of a probe as its verdict and its reason, such as `down: REASON`.
fn outcome(finding: Result<String, ClientError>) -> String {
    match finding {
        Ok(reason) => format!("up: {reason}"),
        Err(error) if error.is_local => format!("error: {}", error.message),
        Err(error) => format!("down: {}", error.message),
    }
}

/// Asserts that every case has the expected verdict, and compares all outcomes with `snapshot`.
/// Each case consists of a label, the expected verdict, and the actual outcome.
#[track_caller]
fn assert_outcomes(snapshot: &str, cases: &[(&str, &str, String)]) {
    for (label, verdict, outcome) in cases {
        assert!(outcome.starts_with(verdict), "{label}: {outcome}");
    }
    assert_snapshot_of_cases(snapshot, cases.iter().map(|(label, _, outcome)| (label, outcome)));
}

#[test]
fn a_systemd_unit_is_up_while_active_and_an_unreachable_systemd_is_an_error() {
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
    // OpenRC marks the state of a service by a link in the directory of that state.
    let mark = |state_name| {
        fs::create_dir(run.join(state_name)).unwrap();
        symlink("/etc/init.d/web", run.join(state_name).join("web")).unwrap();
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

    // Replace the temporary path, so that the snapshot is the same in every run.
    for (_, _, outcome) in &mut cases {
        *outcome = outcome.replace(run.to_str().unwrap(), "RUN");
    }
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
