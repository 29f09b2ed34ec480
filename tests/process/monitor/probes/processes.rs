//! The kinds `process` and `unit`.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorate::daemon::monitor::client::ClientError;
use quorate::daemon::probes::unit;
use tempfile::tempdir;

use super::probe;
use crate::support::polling::eventually;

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

#[test]
fn a_unit_of_systemd_is_up_while_it_is_active_and_has_no_result_if_systemd_is_unreachable() {
    for (load, state, detail, wanted) in [
        ("loaded", "active", "running", "up: web is active (running)"),
        ("loaded", "reloading", "reload", "up: web is reloading (reload)"),
        ("loaded", "activating", "auto-restart", "down: web is activating (auto-restart)"),
        ("not-found", "inactive", "dead", "down: there is no unit web"),
    ] {
        let output = format!("LoadState={load}\nActiveState={state}\nSubState={detail}");
        assert_eq!(outcome(unit::systemd("web", &output)), wanted);
    }
    let unreachable = unit::systemd("web", "Failed to connect to bus: Host is down");
    assert!(outcome(unreachable).starts_with("error: systemctl reports no state: Failed"));
}

#[test]
fn a_service_of_openrc_is_up_while_it_is_started_and_its_process_is_alive() {
    let directory = tempdir().unwrap();
    let (run, pidfile) = (directory.path(), directory.path().join("web.pid"));
    let state = || outcome(unit::openrc("web", run));
    let mark = |state| {
        fs::create_dir(run.join(state)).unwrap();
        symlink("/etc/init.d/web", run.join(state).join("web")).unwrap();
    };
    assert_eq!(state(), "down: web is stopped");
    mark("started");
    assert_eq!(state(), "up: web is started");
    fs::create_dir_all(run.join("options/web")).unwrap();
    fs::write(run.join("options/web/pidfile"), pidfile.to_str().unwrap()).unwrap();
    assert!(state().starts_with("down: web has crashed"));
    fs::write(&pidfile, std::process::id().to_string()).unwrap();
    assert_eq!(state(), "up: web is started");
    mark("stopping");
    assert_eq!(state(), "down: web is stopping");
}

#[test]
fn a_service_of_runit_is_up_while_it_runs_whatever_its_log_service_does() {
    for (output, wanted) in [
        ("run: web: (pid 7) 5s; down: log: 1s", "up: web is running"),
        ("down: web: 1s, normally up, want up; run: log: (pid 8) 9s", "down: web is down"),
        ("fail: web: runsv not running", "down: web is not supervised"),
        ("warning: web: unable to open supervise/ok: file does not exist", "down: web is not"),
        ("warning: web: unable to open supervise/ok: access denied", "error: sv reports no state"),
    ] {
        assert!(outcome(unit::runit("web", output)).starts_with(wanted), "{output}");
    }
}
