//! Tests of the commands that write and examine the file of a service.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::thread;

use rustix::process::geteuid;

use crate::support::cluster::Cluster;
use crate::support::command::run;
use crate::support::polling::eventually;

#[test]
fn simultaneous_changes_of_one_service_all_take_effect() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    let output = alpha.home.join("output");
    let script = format!("echo $A$B$C$D >{}; exec sleep 1000", output.display());
    let command = format!("run.command=[/bin/sh, -c, '{script}']");
    alpha.ask(&["service", "add", "web", &command]).printed();

    thread::scope(|scope| {
        for pair in ["run.env.A=a", "run.env.B=b", "run.env.C=c", "run.env.D=d"] {
            let line = alpha.line(&["service", "set", "web", pair]);
            scope.spawn(move || run(&[], line).printed());
        }
    });

    eventually("the program has all variables", || {
        fs::read_to_string(&output).ok().filter(|text| text == "abcd\n")
    });
}

#[test]
fn service_test_warns_if_others_can_write_to_the_directory_of_a_step_that_runs_as_root() {
    let cluster = Cluster::founded(1);
    let dir = tempfile::tempdir().unwrap();
    let file = cluster.place().join("web.yaml");
    let warns = |mode, more: &str| {
        fs::set_permissions(&dir, Permissions::from_mode(mode)).unwrap();
        fs::write(&file, format!("run: {{command: [/bin/true], dir: {:?}{more}}}", dir.path()))
            .unwrap();
        let output = cluster.nodes[0].ask(&["service", "test", file.to_str().unwrap()]).printed();
        output.contains("the step runs as root")
    };

    let is_root = geteuid().is_root();
    assert!(!warns(0o755, ""));
    assert_eq!(warns(0o777, ""), is_root);
    assert_eq!(warns(0o1777, ""), is_root);
    if is_root {
        assert!(warns(0o777, ", user: root"));
        assert!(!warns(0o777, ", user: nobody"));
    }
}
