//! Tests of when `quorate service start` returns without watching the service for a crash.

use quorate_wire::service_failure::ServiceFailure;
use quorate_wire::services::{ServiceReport, ServiceState};
use serde_json::json;

use crate::commands::services::control::steady_node;

fn running_since_noon() -> ServiceReport {
    let report = json!({
        "name": "web",
        "state": "running",
        "node": "alpha",
        "since": "2030-01-01T12:00:00Z",
        "addresses": [],
        "nodes": [{"node": "alpha", "differs": false}],
        "warnings": [],
    });
    serde_json::from_value(report).unwrap()
}

#[test]
fn a_service_is_watched_unless_it_has_been_running_for_five_seconds() {
    assert_eq!(steady_node(running_since_noon(), "2030-01-01T12:00:04Z"), None);
    assert_eq!(steady_node(running_since_noon(), "2030-01-01T12:00:05Z").unwrap(), "alpha");

    let starting = ServiceReport { state: ServiceState::Starting, ..running_since_noon() };
    assert_eq!(steady_node(starting, "2030-01-01T12:00:05Z"), None);
}

#[test]
fn a_service_that_keeps_crashing_is_watched_although_the_local_clock_is_ahead() {
    let mut service = running_since_noon();
    service.nodes[0].last_failure = Some(ServiceFailure {
        node: "alpha".to_owned(),
        service: "web".to_owned(),
        step: None,
        reason: "exited with code 1".to_owned(),
    });

    assert_eq!(steady_node(service, "2030-01-01T13:00:00Z"), None);
}
