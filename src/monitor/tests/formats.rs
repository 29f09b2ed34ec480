//! The words in the reports of other releases.

use quorate_monitor::formats::{CheckReport, ReportedState};
use serde_json::{from_value, json, to_value};

#[test]
fn a_state_of_a_later_release_passes_through_a_report() {
    let mut sent = to_value(CheckReport::default()).unwrap();
    sent["state"] = json!("draining");
    sent["last_state"] = json!("partly");
    let report: CheckReport = from_value(sent.clone()).unwrap();
    assert_eq!(report.state.known(), None);
    assert_eq!(report.last_state, Some(ReportedState::Partly.into()));
    assert_eq!(to_value(report).unwrap(), sent);
}

#[test]
fn the_severity_that_an_earlier_release_omits_is_empty() {
    let mut sent = to_value(CheckReport::default()).unwrap();
    sent.as_object_mut().unwrap().remove("severity").unwrap();
    let report: CheckReport = from_value(sent).unwrap();
    assert_eq!(to_value(report).unwrap()["severity"], "");
}
