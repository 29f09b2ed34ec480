//! Tests that a problem with a service produces a finding (a diagnosed problem in the status
//! report) that reaches the other nodes and the alert contacts.

use std::fs;
use std::path::PathBuf;

use quorate_wire::services::ServiceState;
use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::lab::support::findings::{await_all_is_well, await_cause};
use crate::support::command::make_executable;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::services::ONE;
use crate::support::shop::Shop;

/// M25
#[test]
fn a_failed_start_is_one_incident_that_lasts_until_a_start_succeeds_on_that_node() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {start: [STEP, a], stop: [STEP, a]}\n");
    let broken = (master + 1) % 3;
    let third = (master + 2) % 3;
    let shop = Shop::with_webhook(scene.node(master), |_| "watch: {nodes: 15s}\n".to_owned());
    let name = scene.name(broken).to_owned();

    scene.order(&format!("fail-{name}-a-start"));
    scene.cluster.hand_to(&name);
    await_cause(scene.node(third), &format!("start-failed of web on {name}"));
    // Only the node on which the start failed is not ready.
    let web = scene.until(third, "web runs elsewhere", |it| it.nodes.iter().any(|it| !it.ready));
    assert!(web.nodes.iter().all(|it| it.ready == (it.node != name)), "{web:?}");
    shop.await_message("finding start-failed of web", "down");

    fs::remove_file(scene.file(&format!("fail-{name}-a-start"))).unwrap();
    scene.cluster.hand_to(&name);
    await_all_is_well(scene.node(third));
    shop.await_message("finding start-failed of web", "up");
}

#[test]
fn a_hanging_service_runner_on_a_follower_is_detected() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {command: [STEP, a, stay]}\n");
    let follower = (master + 1) % 3;
    await_all_is_well(scene.node(master));

    let runner = scene.runner(follower);
    kill_process(runner, Signal::STOP).unwrap();
    await_cause(scene.node(master), &format!("runner-down on {}", scene.name(follower)));
    // The daemon has started this runner, so the advice names no init service.
    let doctor = scene.node(follower).ask(&["doctor"]).stdout;
    assert!(doctor.contains("kill -9") && !doctor.contains("quorate-services"), "{doctor}");

    kill_process(runner, Signal::CONT).unwrap();
    await_all_is_well(scene.node(master));
}

/// R175
#[test]
fn a_follower_whose_runner_hangs_is_passed_over_until_the_runner_answers() {
    let mut scene = ServiceCluster::new();
    let old = scene.start("run: {command: [STEP, a, stay]}\n");
    // The policy prefers the follower that hangs.
    let hanging = usize::from(old == 0);
    let sound = 3 - old - hanging;
    let runner = scene.runner(hanging);
    kill_process(runner, Signal::STOP).unwrap();
    await_cause(scene.node(old), &format!("runner-down on {}", scene.name(hanging)));
    eventually("the master knows that the follower is not eligible", || {
        let status = scene.status(old)?;
        status
            .peers
            .iter()
            .find(|it| it.id == scene.name(hanging) && it.healthy == Some(false))
            .map(drop)
    });

    scene.node(old).ask(&["transfer"]).printed();
    let web = scene.until(old, "web runs", |it| it.state == ServiceState::Running);
    assert_eq!(web.node.as_deref(), Some(scene.name(sound)));

    kill_process(runner, Signal::CONT).unwrap();
    await_all_is_well(scene.node(sound));
    scene.node(sound).ask(&["transfer", scene.name(hanging)]).printed();
}

/// R265
#[test]
fn a_deleted_program_is_detected_without_a_reload_and_does_not_interrupt_the_master() {
    let mut scene = ServiceCluster::new();
    let program = scene.file("program");
    let install = || {
        fs::write(&program, "#!/bin/sh\nexec sleep 600\n").unwrap();
        make_executable(&program);
    };
    install();

    let steps = format!("[{{start: [STEP, a]}}, {{command: [{}]}}]", program.display());
    let master = scene.start(&format!("run: {steps}\n"));
    await_all_is_well(scene.node(master));
    let since = scene.until(master, "web runs", |it| it.since.is_some()).since;

    fs::remove_file(&program).unwrap();
    eventually("every node has detected the missing program", || {
        let findings = scene.status(master)?.findings;
        let causes = findings.iter().filter(|it| it.cause.is_none() && it.needs_action());
        let codes: Vec<_> = causes.map(|it| it.code.as_str()).collect();
        (codes == ["start-would-fail"; 3]).then_some(())
    });
    let follower = (master + 1) % 3;
    assert!(scene.status(follower).unwrap().objections[0].contains("does not exist"));
    assert!(scene.status(master).unwrap().objections.is_empty());

    // Reinstall the program. The service must have kept running all along, so its start time is
    // unchanged.
    install();
    await_all_is_well(scene.node(master));
    assert_eq!(scene.until(master, "web runs", |it| it.since.is_some()).since, since);
}

/// R265
#[test]
fn invalid_configuration_files_are_detected_without_a_reload() {
    let mut scene = ServiceCluster::new();
    let text = "run: {command: [STEP, a, stay]}\n";
    let master = scene.start(text);
    let follower = (master + 1) % 3;
    let third = (master + 2) % 3;
    await_all_is_well(scene.node(master));

    // Misspell a key in a service file, and then in a node.yaml.
    scene.define(follower, "web", &text.replace("run", "rum"));
    let id = format!("not-reloaded/services/web on {}", scene.name(follower));
    assert!(await_cause(scene.node(master), &id).message.contains("web.yaml:1"));
    scene.define(follower, "web", text);

    let settings = scene.node(third).home.join("node.yaml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap() + "lisen: x\n").unwrap();
    await_cause(scene.node(master), &format!("not-reloaded/node on {}", scene.name(third)));
}

#[test]
fn a_health_probe_that_keeps_failing_shows_its_present_reason() {
    let mut scene = ServiceCluster::new();
    let probe = scene.file("probe");
    let reason = scene.file("reason");
    fs::write(&probe, format!("#!/bin/sh\n! cat {} >&2\n", reason.display())).unwrap();
    make_executable(&probe);
    let health = format!("health: {{command: [{}], every: 1s, fails: 1}}\n", probe.display());
    let master = scene.start(&format!("{ONE}{health}"));

    for text in ["the share is away", "the disk is full"] {
        fs::write(scene.file("next"), text).unwrap();
        fs::rename(scene.file("next"), &reason).unwrap();
        scene.until(master, text, |web| {
            web.nodes.iter().all(|node| node.obstacle.as_ref().is_some_and(|it| it.contains(text)))
        });
    }
}

/// The probe's helper is an orphan in a session of its own, like the watcher of BusyBox's `timeout`.
#[test]
fn the_orphans_of_a_probe_live_as_long_as_the_probe() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    let probe = scene.file("probe");
    let script = r#"#!/bin/sh
        cd "$(dirname "$0")"
        [ ! -e finish ] || exit 0
        (setsid sh -c 'echo $$ >helper; exec sleep 600' </dev/null >/dev/null 2>&1 &)
        until [ -e finish ]; do sleep 0.05; done"#;
    fs::write(&probe, script).unwrap();
    make_executable(&probe);
    let health = format!("health: {{command: [{}], timeout: 1m}}\n", probe.display());
    scene.define(master, "slow", &health);
    kill_process(scene.runner(master), Signal::HUP).unwrap();
    let helper = eventually("the helper runs", || {
        let pid: u32 = whole_lines(scene.file("helper")).ok()?.trim().parse().ok()?;
        Some(PathBuf::from(format!("/proc/{pid}")))
    });

    // The runner reaps a child and kills leftovers when a step ends.
    scene.node(master).ask(&["service", "stop", "web"]).printed();
    assert!(helper.exists());

    scene.order("finish");
    eventually("the helper has been killed", || (!helper.exists()).then_some(()));
}
