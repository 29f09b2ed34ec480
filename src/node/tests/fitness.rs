//! Tests of how a node determines its fitness to be master: from consecutive health checks, from
//! objections (reasons why it should not be master), and from the freshness of its data.

use std::sync::{Arc, Mutex};

use quorate_health::rise_fall::RiseFall;
use quorate_node::core::objections::{Objection, ObjectionSource, Objections};
use quorate_node::health::HealthWatch;
use quorate_node::health::fitness::NodeHealth;
use quorate_node::health::freshness::Freshness;
use quorate_protocol::fitness::{Fitness, Unfitness};
use quorate_protocol::outlook::PrintedPosition;
use quorate_protocol::types::Moment;
use quorate_settings::node;

/// The fitness updates that were delivered to the node, in order.
type Updates = Arc<Mutex<Vec<Fitness>>>;

/// Returns an empty set of objections, and the list that collects its fitness updates.
fn objections() -> (Arc<Objections>, Updates) {
    let updates = Updates::default();
    let sink = Arc::clone(&updates);
    let deliver = move |fitness| sink.lock().unwrap().push(fitness);
    (Arc::new(Objections::new(deliver)), updates)
}

/// Returns each update as a pair of whether the node is fit and the position of its data.
fn summarize(updates: &Updates) -> Vec<(bool, Option<u64>)> {
    updates.lock().unwrap().iter().map(|update| (update.is_fit(), update.freshness())).collect()
}

#[test]
fn one_objection_makes_the_node_unfit_and_only_changes_are_delivered() {
    let (objections, updates) = objections();
    objections.withdraw(ObjectionSource::Hooks);
    assert_eq!(summarize(&updates), []);

    objections.raise(ObjectionSource::Hooks, "not undone");
    objections.raise(ObjectionSource::Health, "exit code 1");
    objections.raise(ObjectionSource::Health, "exit code 2");
    assert_eq!(objections.objections(), ["health: exit code 2", "hooks: not undone"]);

    // Withdraw one of the two objections. The node stays unfit, so there is no new fitness update.
    // The single update in the list dates from when the node became unfit.
    objections.withdraw(ObjectionSource::Hooks);
    assert_eq!(summarize(&updates), [(false, None)]);

    objections.set_freshness(Some(PrintedPosition::default()));
    objections.withdraw(ObjectionSource::Health);
    objections.set_freshness(None);
    let wanted = [(false, None), (false, Some(0)), (true, Some(0)), (true, None)];
    assert_eq!(summarize(&updates), wanted);
}

#[test]
fn a_node_with_a_health_command_is_unfit_until_the_command_succeeds() {
    let (objections, updates) = objections();
    let watch = HealthWatch::new("/ok".into(), RiseFall::new(2, 2), Arc::clone(&objections));
    assert_eq!(objections.objections(), ["health: not checked yet"]);

    // `record_result` takes the error of a run, so `None` is a success.
    let daemon_event = watch.record_result(None).expect("the first result determines the health");
    assert_eq!(
        (daemon_event.code.name(), daemon_event.message.as_str()),
        ("health-changed", "healthy: /ok succeeded")
    );
    assert_eq!(summarize(&updates), [(false, None), (true, None)]);

    // With `fall` set to 2, it takes two failures to become unhealthy.
    assert_eq!(watch.record_result(Some("exit code 1".into())), None);
    assert!(objections.objections().is_empty());
    let daemon_event = watch
        .record_result(Some("exit code 2".into()))
        .expect("the second failure makes the node unhealthy");
    assert_eq!(daemon_event.message, "unhealthy: /ok: exit code 2");

    // With `rise` set to 2, it takes two successes to become healthy again. This is only the first.
    assert_eq!(watch.record_result(None), None);
    assert_eq!(objections.objections(), ["health: exit code 2"]);
    let report = watch.report(Moment { boot_ns: u64::MAX, raw_ns: u64::MAX });
    assert_eq!((report.state.as_str(), report.against, report.need), ("unhealthy", 1, 2));
}

#[test]
fn a_pushed_position_is_accepted_unless_a_position_command_is_configured() {
    let (objections, updates) = objections();
    let pushed = Freshness::new(None, Arc::clone(&objections));
    let at = Moment::default();
    assert_eq!(pushed.report(at), None);

    pushed.push(7).unwrap();
    pushed.push(7).unwrap();
    assert_eq!(summarize(&updates), [(true, Some(7))]);
    let report = pushed.report(at).unwrap();
    assert_eq!((report.value, report.from.as_str()), (Some(7), "set-position"));

    // If a `position` command is configured, a client cannot set the data position with `push`. A
    // failed run of the command clears the position.
    let with_command = Freshness::new(Some("/lsn".into()), Arc::clone(&objections));
    assert!(with_command.push(8).unwrap_err().contains("`position` command in node.yaml, /lsn"));
    with_command.record_result(Ok(PrintedPosition { value: 9, ..PrintedPosition::default() }));
    with_command.record_result(Err("exit code 1".into()));
    assert_eq!(summarize(&updates)[1..], [(true, Some(9)), (true, None)]);
    let report = with_command.report(at).unwrap();
    assert_eq!((report.value, report.reason.as_deref()), (None, Some("exit code 1")));
}

#[test]
fn a_node_without_commands_has_no_objections_and_delivers_no_updates() {
    let settings = node::parse("id: alpha\n", "node.yaml").unwrap();
    let updates = Updates::default();
    let sink = Arc::clone(&updates);
    let fitness = NodeHealth::new(&settings, move |update| sink.lock().unwrap().push(update));

    let report = fitness.report(Moment::default());
    assert!(report.objections.is_empty() && report.health.is_none() && report.freshness.is_none());
    assert!(updates.lock().unwrap().is_empty());
}

/// R175
#[test]
fn leaving_outweighs_every_other_objection_and_broken_outweighs_the_rest() {
    let (objections, updates) = objections();
    let failing = Unfitness::Failing { services: ["web".into()].into() };
    let object = |source, unfitness| {
        objections.raise_as(source, Objection { unfitness, reason: String::new() });
    };

    // Raise four objections to this node being master, from the mildest to the most severe:
    // `Failing`, `Starting`, `Broken` (a failed health check) and `Leaving`. The node reports only
    // its most severe objection, so each of the four must cause an update.
    object(ObjectionSource::Services, failing.clone());
    object(ObjectionSource::ServiceRunner, Unfitness::Starting);
    objections.raise(ObjectionSource::Health, "exit code 1");
    object(ObjectionSource::ServiceRunner, Unfitness::Leaving);

    let updates: Vec<_> =
        updates.lock().unwrap().iter().filter_map(|update| update.unfitness.clone()).collect();
    assert_eq!(updates, [failing, Unfitness::Starting, Unfitness::Broken, Unfitness::Leaving]);
}
