//! Tests that the messages about a service that does not run name the real cause, and the right log.

use std::fs;
use std::time::Duration;

use quorate_monitor::daemon::stored_record::decode_record;
use quorate_system::clock::Stopwatch;
use quorate_wire::services::ServiceState;

use super::{ONE, ServiceCluster};
use crate::support::command::Outcome;
use crate::support::http;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::shop::Shop;

fn ask(scene: &ServiceCluster, line: &str) -> Outcome {
    scene.node(0).ask(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn a_killed_program_is_reported_with_its_signal_and_with_its_own_log_only() {
    let mut scene = ServiceCluster::of(http::founded(1));
    let log = scene.file("web.log").display().to_string();
    let text = format!("run: {{command: [/bin/sh, -c, 'kill -KILL $$'], log: {log}}}\n");
    scene.define(0, "web", &text);
    scene.cluster.start();

    let web = scene.until(0, "web has failed", |web| web.state == ServiceState::Failed);
    let reason = web.reason.unwrap();
    assert!(reason.contains("was killed by signal 9 (SIGKILL"), "{reason}");

    let report = eventually("the test names the program's log", || {
        Some(ask(&scene, "service test web").stdout).filter(|it| it.contains("The output of"))
    });
    assert!(report.contains(&format!("is in {log}.")), "{report}");
    assert!(!report.contains("daemon's log"), "{report}");
}

#[test]
fn commands_that_need_a_running_service_name_the_maintenance_that_has_stopped_it() {
    let maintenance = "everything is stopped for maintenance";
    let mut scene = ServiceCluster::new();
    scene.start(ONE);
    ask(&scene, "maintenance on --stop").printed();

    ask(&scene, "service restart web").refused(75, &["web was not restarted", maintenance]);
    ask(&scene, "master").refused(75, &[maintenance]);
    ask(&scene, "service pull --yes").refused(75, &[maintenance]);
    ask(&scene, "wait --for master --timeout 1s").refused(124, &[maintenance]);
    scene.until(0, maintenance, |web| web.reason.as_deref() == Some(maintenance));

    ask(&scene, "service stop web").printed();
    ask(&scene, "service start web").refused(75, &["web will start when", maintenance]);
    ask(&scene, "maintenance off").printed();
    scene.await_ready();
}

#[test]
fn an_alert_during_a_handover_says_that_the_service_is_down_only_after_two_seconds() {
    let mut scene = ServiceCluster::new();
    let first = scene.start(
        "run: {start: [/bin/sh, -c, 'sleep 1.5; while test -e STEP.stuck; do sleep 0.1; done'], \
         stop: [/bin/true], timeout: 10m}",
    );
    let shop = Shop::with_webhook(scene.node(first), |_| "watch: {failovers: true}\n".into());
    // A master reports a failover only if the record names its predecessor.
    let move_to = |node: usize| {
        eventually("the record names the master", || {
            let record = decode_record(stored(scene.node(node))?.committed.attached()).unwrap();
            record.watch.master.map(drop)
        });
        scene.node(node).ask(&["transfer", scene.name(node), "--wait", "0s"]);
        eventually("the failover is reported", || {
            let messages = shop.state.lock().unwrap().messages.clone();
            let reason = format!("{} took over", scene.name(node));
            let (_, body) = messages.iter().find(|(_, it)| it.to_string().contains(&reason))?;
            Some(body["services"].as_str().unwrap().to_owned())
        })
    };

    // The alert is due a second after the election, and so during the start. On a busy machine, that
    // start can take so long that the alert rightly says "down".
    let second = (first + 1) % 3;
    let began = Stopwatch::start();
    let impact = move_to(second);
    let is_running = impact == format!("web is running on {}", scene.name(second));
    assert!(is_running || began.elapsed() >= Duration::from_secs(2), "{impact}");

    // A start that does not finish neither holds the alert back, nor is it left out.
    assert_eq!(scene.await_ready(), second);
    scene.order("step.stuck");
    let impact = move_to((first + 2) % 3);
    assert!(impact.to_lowercase().starts_with("web is down"), "{impact}");
    fs::remove_file(scene.file("step.stuck")).unwrap();
}
