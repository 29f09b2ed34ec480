//! Tests that a secret in a service file appears in no report, log or state file of any node.

use std::fs;
use std::path::Path;

use quorate_wire::services::ServiceReport;
use rustix::process::Signal;

use super::{ONE, ServiceCluster};
use crate::support::command::make_executable;
use crate::support::polling::eventually;

/// The marker that every secret in these tests contains.
const SECRET: &str = "c4n4ry";

/// Asserts that `SECRET` appears in no node's command output, log, state file or history.
fn assert_nowhere(scene: &ServiceCluster) {
    for node in &scene.cluster.nodes {
        for line in ["status", "service list", "doctor --all", "history"] {
            let args: Vec<_> = line.split(' ').collect();
            for args in [args.clone(), [&args[..], &["--json"]].concat()] {
                let outcome = format!("{:?}", node.ask(&args));
                assert!(!outcome.contains(SECRET), "{line}: {outcome}");
            }
        }

        assert!(!node.log().contains(SECRET), "{}", node.log());
        for name in ["state", "history.log"] {
            let bytes = fs::read(Path::new(&node.state()).join(name)).unwrap();
            assert!(!String::from_utf8_lossy(&bytes).contains(SECRET), "{name}");
        }
    }
}

#[test]
fn errors_in_a_service_file_are_reported_by_location_and_key_without_the_value() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    // Each case is a service file with an error, and a part of the message that reports the error.
    let broken = [
        ("run: {command: /bin/db -uroot c4n4ry}", "1:16: there is an error in `run.command`"),
        ("stop: 5s\nrun:\n- a\n- start: [c4n4ry]", "4:11: there is an error in `run.start`"),
        ("run: {command: [/bin/db], c4n4ry: 1}", "1:27: there is an error in `run`,"),
        ("c4n4ry: 1", "1:1: there is an error,"),
        ("stop: c4n4ry", "in `stop`"),
        ("run: {command: [/bin/db, *c4n4ry]}", "there is an error,"),
        ("run: {command: [/bin/db c4n4ry/x]}", "/bin/db … does not exist: put a comma"),
    ];

    for (index, (text, _)) in broken.iter().enumerate() {
        scene.define(master, &format!("s{index}"), text);
    }
    scene.node(master).signal(Signal::HUP);

    for (index, (_, expected)) in broken.iter().enumerate() {
        let mistake = eventually("another node reports the error", || {
            let services = scene.status((master + 1) % 3)?.services;
            let service =
                services.into_iter().find(|service| service.name == format!("s{index}"))?;
            service.nodes.into_iter().find_map(|node| node.mistake)
        });
        assert!(mistake.contains(expected), "{mistake}");
    }

    assert_nowhere(&scene);
    // Only `service test`, which reads the file locally, prints the offending value.
    scene.node(master).ask(&["service", "test", "s0"]).refused(65, &["must be a list", SECRET]);
}

/// Returns whether any node reports a problem with `service` in a redacted message. A redacted
/// message either has `<secret>` in place of the secret, or omits the command and only advises
/// putting commas between its arguments.
fn has_redacted_failure(service: &ServiceReport) -> bool {
    let mut problems =
        service.nodes.iter().flat_map(|node| node.failure.iter().chain(&node.obstacle));
    problems.any(|problem| problem.contains("<secret>") || problem.contains("put a comma"))
}

/// N16
#[test]
fn the_output_of_a_step_or_probe_is_reported_without_its_secret_arguments() {
    let mut scene = ServiceCluster::new();
    // This program fails, and prints all its arguments, including the secrets.
    let echo = scene.file("echo");
    fs::write(&echo, "#!/bin/sh\necho \"refused $*\" >&2; exit 1\n").unwrap();
    make_executable(&echo);

    let long = "x".repeat(170);
    let services = [
        ("web", "backup: {start: [ECHO, --password=c4n4ry-1]}".to_owned()),
        ("b", "backup: {start: [/bin/sh, -c, \"ECHO --token 'c4n4ry-2'\"]}".to_owned()),
        ("c", "backup: {start: [ECHO -p c4n4ry-3]}".to_owned()),
        ("d", "health: {command: [ECHO, -a, c4n4ry-4]}".to_owned()),
        ("e", "health: {command: [ECHO -pc4n4ry-5]}".to_owned()),
        // This output is so long that it is truncated in the middle of the secret.
        ("f", format!("health: {{command: [ECHO, {long}, --token, c4n4ry-6-{long}]}}")),
    ];
    for index in 0..3 {
        for (name, text) in &services {
            scene.define(index, name, &text.replace("ECHO", echo.to_str().unwrap()));
        }
    }

    scene.cluster.start();
    eventually("all services have failed", || {
        let reports = scene.status(0)?.services;
        let failed = reports.iter().filter(|service| has_redacted_failure(service));
        (failed.count() == services.len()).then_some(())
    });

    assert_nowhere(&scene);
}
