//! Tests that the messages about a service that does not run name the real cause, and the right log.

use quorate_wire::services::ServiceState;

use super::{ONE, ServiceCluster};
use crate::support::command::Outcome;
use crate::support::http;
use crate::support::polling::eventually;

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
