//! A marked secret in a service file reaches no report, log or stored file of any node.

use std::fs;
use std::path::Path;

use rustix::process::Signal;

use super::{ONE, ServiceCluster};
use crate::support::command::make_executable;
use crate::support::polling::eventually;

const CANARY: &str = "c4n4ry";

fn assert_nowhere(scene: &ServiceCluster) {
    for node in &scene.cluster.nodes {
        for line in ["status", "service list", "doctor --all", "history"] {
            let words: Vec<_> = line.split(' ').collect();
            for words in [words.clone(), [&words[..], &["--json"]].concat()] {
                let outcome = format!("{:?}", node.ask(&words));
                assert!(!outcome.contains(CANARY), "{line}: {outcome}");
            }
        }
        assert!(!node.log().contains(CANARY), "{}", node.log());
        for name in ["state", "history.log"] {
            let bytes = fs::read(Path::new(&node.state()).join(name)).unwrap();
            assert!(!String::from_utf8_lossy(&bytes).contains(CANARY), "{name}");
        }
    }
}

#[test]
fn only_the_place_and_the_key_of_an_error_leave_the_runner() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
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
    for (index, (_, words)) in broken.iter().enumerate() {
        let mistake = eventually("another node knows the mistake", || {
            let services = scene.status((master + 1) % 3)?.services;
            let service = services.into_iter().find(|it| it.name == format!("s{index}"))?;
            service.nodes.into_iter().find_map(|it| it.mistake)
        });
        assert!(mistake.contains(words), "{mistake}");
    }
    assert_nowhere(&scene);
    scene.node(master).ask(&["service", "test", "s0"]).refused(65, &["must be a list", CANARY]);
}

/// N16
#[test]
fn the_output_of_a_step_or_probe_is_reported_without_its_secret_arguments() {
    let mut scene = ServiceCluster::new();
    let echo = scene.file("echo");
    fs::write(&echo, "#!/bin/sh\necho \"refused $*\" >&2; exit 1\n").unwrap();
    make_executable(&echo);
    let long = "x".repeat(170);
    let services = [
        "backup: {start: [ECHO, --password=c4n4ry-1]}".to_owned(),
        "backup: {start: [/bin/sh, -c, \"ECHO --token 'c4n4ry-2'\"]}".to_owned(),
        "backup: {start: [ECHO -p c4n4ry-3]}".to_owned(),
        "health: {command: [ECHO, -a, c4n4ry-4]}".to_owned(),
        "health: {command: [ECHO -pc4n4ry-5]}".to_owned(),
        // The line is shortened within the secret.
        format!("health: {{command: [ECHO, {long}, --token, c4n4ry-6-{long}]}}"),
    ];
    let names = ["web", "b", "c", "d", "e", "f"];
    for (index, (name, text)) in
        (0..3).flat_map(|n| names.iter().zip(&services).map(move |it| (n, it)))
    {
        scene.define(index, name, &text.replace("ECHO", echo.to_str().unwrap()));
    }
    scene.cluster.start();
    eventually("all have failed", || {
        let all = scene.status(0)?.services;
        let is_explained = |why: &String| why.contains("<secret>") || why.contains("put a comma");
        let failed = all.iter().filter(|service| {
            service.nodes.iter().any(|it| it.failure.iter().chain(&it.obstacle).any(is_explained))
        });
        (failed.count() == names.len()).then_some(())
    });
    assert_nowhere(&scene);
}
