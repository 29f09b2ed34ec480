//! Tests of the reports that a node builds for programs and for the log.

use std::time::Duration;

use quorate_network::ConnectionStatus;
use quorate_node::control::report::{self, StatusInputs};
use quorate_node::core::driver::View;
use quorate_node::health::fitness::FitnessReport;
use quorate_protocol::effects::{ClientReply, EditOutcome, Rejection};
use quorate_protocol::message::HandoverRefusal;
use quorate_protocol::node::Node;
use quorate_protocol::types::{Moment, Position, Term};
use quorate_wire::control::StatusReport;

use crate::tests::fixtures::{founding, member, node};

/// Returns the status report of the node alpha right after its start. Alpha is connected to bravo,
/// and has not tried to reach charlie yet.
fn report_after_start() -> StatusReport {
    let members = [member("alpha", 1), member("bravo", 2), member("charlie", 3)];
    let now = Moment { boot_ns: 5_000_000_000, raw_ns: 4_000_000_000 };
    let alpha = Node::new(founding(&members), now, 1);
    let status = alpha.status(now);

    let connected =
        ConnectionStatus { link: "connected".to_owned(), ..ConnectionStatus::default() };
    let view = View {
        status,
        ranking: alpha.ranking(now),
        committed: alpha.committed().clone(),
        accepted: alpha.committed().clone(),
        holder_record: Default::default(),
        waits_for: None,
        connections: [(node("bravo"), connected)].into_iter().collect(),
    };

    let inputs = StatusInputs {
        core_age: Duration::from_millis(12),
        uptime: Duration::from_secs(3),
        fitness: FitnessReport::default(),
        newcomers: Vec::new(),
        identity_problems: Vec::new(),
        needs_restart: Vec::new(),
        forced: None,
        uncontained: 0,
        services: Vec::new(),
        room: None,
    };
    report::status(&view, inputs)
}

#[test]
fn a_node_that_has_just_started_reports_its_role_quorum_and_peers() {
    let report = report_after_start();
    assert_eq!((report.node.as_str(), report.role.as_str()), ("alpha", "follower"));
    assert_eq!((report.quorum.ok, report.quorum.have, report.quorum.need), (false, 1, 2));
    assert_eq!((report.dead_after_ms, report.heartbeat_ms), (4_000, 500));
    assert_eq!((report.core_age_ms, report.uptime_ms), (12, 3_000));
    let links: Vec<&str> = report.peers.iter().map(|peer| peer.link.as_str()).collect();
    assert_eq!(links, ["connected", "not tried yet"]);
}

#[test]
fn a_status_report_round_trips_through_json() {
    let report = report_after_start();
    let json = serde_json::to_string(&report).unwrap();
    assert_eq!(serde_json::from_str::<StatusReport>(&json).unwrap(), report);
}

#[test]
fn an_unknown_role_from_a_later_release_is_preserved_in_json() {
    let mut json = serde_json::to_value(report_after_start()).unwrap();
    json["role"] = "regent".into();
    json["peers"][0]["role"] = "Observer".into();
    let report: StatusReport = serde_json::from_value(json.clone()).unwrap();
    assert_eq!((report.role.known(), report.peers[0].role.known()), (None, None));
    assert_eq!(serde_json::to_value(report).unwrap(), json);
}

#[test]
fn a_handover_refusal_mentions_the_target_only_if_the_request_named_one() {
    use HandoverRefusal::{FellBehind, HeldOff, TooFewVoters, Unhealthy};
    let message = |why, to: Option<&str>| {
        report::handover(Some(&ClientReply::HandoverRefused(why)), to.map(node).as_ref()).message
    };

    assert_eq!(
        message(Unhealthy, Some("bravo")),
        "nothing was changed: the target is not eligible"
    );
    assert_eq!(
        message(Unhealthy, None),
        "nothing was changed: no other node can take over; the best candidate is not eligible"
    );
    assert_eq!(
        message(TooFewVoters, None),
        "nothing was changed: fewer than a majority are ready to vote for the successor"
    );
    assert_eq!(
        message(FellBehind { master: 9, target: Some(7) }, None),
        "called off, and the master resumes: the successor's data is older: it is at 7, the \
         master's at 9; `quorate transfer NODE --force` hands over anyway"
    );

    let held_off = message(HeldOff, Some("bravo"));
    assert!(held_off.ends_with("; `quorate online bravo` ends a step-down or standby"));
}

#[test]
fn a_handover_is_reported_as_done_refused_or_unknown() {
    let done =
        report::handover(Some(&ClientReply::HandedOver { to: node("bravo"), term: Term(8) }), None);
    assert_eq!((done.outcome.as_str(), done.term), ("handed-over", Some(8)));

    let refusal = ClientReply::HandoverRefused(HandoverRefusal::Behind);
    let refused = report::handover(Some(&refusal), None);
    assert_eq!(refused.outcome.as_str(), "refused");
    assert!(refused.message.contains("nothing was changed"));

    assert_eq!(report::handover(None, None).outcome.as_str(), "unknown");
}

#[test]
fn an_edit_is_reported_as_committed_rejected_or_unknown() {
    let position = Position { term: Term(8), version: 21 };
    let outcome = EditOutcome::Committed { position, revision: 7 };
    let done = report::edit(Some(&ClientReply::Edited(outcome)));
    assert_eq!((done.outcome.as_str(), done.revision), ("committed", Some(7)));
    assert_eq!(done.position.map(|at| (at.term, at.version)), Some((8, 21)));

    let why = Rejection::NotMaster { master: Some(node("bravo")) };
    let rejected = report::edit(Some(&ClientReply::Edited(EditOutcome::Rejected(why))));
    assert_eq!(rejected.outcome.as_str(), "rejected");
    assert_eq!(rejected.reason.as_deref(), Some("rejected-not-master"));
    assert!(rejected.message.contains("nothing was changed") && rejected.message.contains("bravo"));

    let unknown = report::edit(Some(&ClientReply::Edited(EditOutcome::Unknown)));
    assert_eq!((unknown.outcome.as_str(), unknown.reason), ("unknown", None));
    assert_eq!(report::edit(None).outcome.as_str(), "unknown");
}

#[test]
fn the_status_for_the_log_names_the_master_and_every_peer() {
    let lines = report::lines(&report_after_start());
    assert!(lines[0].contains("master none"), "{}", lines[0]);
    assert!(lines.iter().any(|line| line.contains("peer bravo") && line.contains("connected")));
    assert!(lines.iter().any(|line| line.contains("peer charlie") && line.contains("unreachable")));
}
