//! Tests that JSON reports with unknown values or missing fields can be parsed.

use quorate_monitor::formats::{CheckReport, ReportedState};
use serde_json::{from_value, json, to_value};

#[test]
fn an_unknown_state_from_a_later_release_survives_a_round_trip() {
    let mut sent = to_value(CheckReport::default()).unwrap();
    sent["state"] = json!("draining");
    sent["last_state"] = json!("partly");

    let report: CheckReport = from_value(sent.clone()).unwrap();
    assert_eq!(report.state.known(), None);
    assert_eq!(report.last_state, Some(ReportedState::Partly.into()));
    assert_eq!(to_value(report).unwrap(), sent);
}

#[test]
fn a_report_without_a_severity_gets_an_empty_one() {
    let mut sent = to_value(CheckReport::default()).unwrap();
    sent.as_object_mut().unwrap().remove("severity").unwrap();
    let report: CheckReport = from_value(sent).unwrap();
    assert_eq!(to_value(report).unwrap()["severity"], "");
}
