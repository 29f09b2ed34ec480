//! How fit a node is to be master: consecutive health checks, objections from every source, and
//! freshness of data.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_config::settings::node;
use quorate_node::core::objections::{Objection, ObjectionSource, Objections};
use quorate_node::health::HealthWatch;
use quorate_node::health::fitness::NodeHealth;
use quorate_node::health::freshness::{self, Freshness};
use quorate_node::health::rise_fall::{Health, RiseFall};
use quorate_node::probes::schedule;
use quorate_protocol::fitness::{Fitness, Unfitness};
use quorate_protocol::types::Moment;

use test_common::documents::saved;

/// What a node was told, in order.
type Told = Arc<Mutex<Vec<Fitness>>>;

fn objections() -> (Arc<Objections>, Told) {
    let told = Told::default();
    let teller = Arc::clone(&told);
    let tell = move |fitness| teller.lock().unwrap().push(fitness);
    (Arc::new(Objections::new(tell)), told)
}

fn told(told: &Told) -> Vec<(bool, Option<u64>)> {
    told.lock().unwrap().iter().map(|one| (one.is_fit(), one.freshness)).collect()
}

/// `+` is a good run and `-` a bad one; gives the health after each: `h`, `u` or `?`.
fn after(rise: u32, fall: u32, runs: &str) -> String {
    let mut tally = RiseFall::new(rise, fall);
    let letter = |run| {
        let before = tally.health();
        let turned = tally.count(run == '+');
        assert_eq!(turned.is_some(), before != tally.health());
        match tally.health() {
            Health::Healthy => 'h',
            Health::Unhealthy => 'u',
            Health::Unknown => '?',
        }
    };
    runs.chars().map(letter).collect()
}

#[test]
fn the_first_run_decides_alone() {
    assert_eq!(RiseFall::new(9, 9).health(), Health::Unknown);
    assert_eq!(after(9, 9, "+"), "h");
    assert_eq!(after(9, 9, "-"), "u");
}

#[test]
fn health_turns_after_so_many_runs_in_a_row_and_not_before() {
    assert_eq!(after(2, 3, "+--+---"), "hhhhhhu");
    assert_eq!(after(2, 3, "-+-++-"), "uuuuhh");
    assert_eq!(after(1, 1, "+-+-"), "huhu");
    assert_eq!(after(100, 100, &"+-".repeat(50)), "h".repeat(100));
}

#[test]
fn a_tally_says_how_far_it_is_from_turning() {
    let mut tally = RiseFall::new(2, 3);
    assert_eq!(tally.against(), (0, 1));
    tally.count(true);
    assert_eq!(tally.against(), (0, 3));
    tally.count(false);
    tally.count(false);
    assert_eq!(tally.against(), (2, 3));
    tally.count(false);
    assert_eq!(tally.against(), (0, 2));
}

#[test]
fn one_objection_is_enough_and_the_node_hears_of_changes_only() {
    let (objections, heard) = objections();
    objections.withdraw(ObjectionSource::Hooks);
    assert_eq!(told(&heard), []);
    objections.object(ObjectionSource::Hooks, "not undone");
    objections.object(ObjectionSource::Health, "exit code 1");
    objections.object(ObjectionSource::Health, "exit code 2");
    assert_eq!(objections.objections(), ["health: exit code 2", "hooks: not undone"]);
    objections.withdraw(ObjectionSource::Hooks);
    assert_eq!(told(&heard), [(false, None)]);
    objections.set_freshness(Some(0));
    objections.withdraw(ObjectionSource::Health);
    objections.set_freshness(None);
    let wanted = [(false, None), (false, Some(0)), (true, Some(0)), (true, None)];
    assert_eq!(told(&heard), wanted);
}

#[test]
fn a_node_with_a_health_command_is_not_healthy_until_that_said_so() {
    let (objections, heard) = objections();
    let watch = HealthWatch::new("/ok".into(), RiseFall::new(2, 2), Arc::clone(&objections));
    assert_eq!(objections.objections(), ["health: not checked yet"]);
    let daemon_event = watch.record_result(None).expect("the first run decides");
    assert_eq!(
        (daemon_event.code.name(), daemon_event.message.as_str()),
        ("health-changed", "healthy: /ok succeeded")
    );
    assert_eq!(told(&heard), [(false, None), (true, None)]);
    assert_eq!(watch.record_result(Some("exit code 1".into())), None);
    assert!(objections.objections().is_empty());
    let daemon_event = watch.record_result(Some("exit code 2".into())).expect("it fell");
    assert_eq!(daemon_event.message, "unhealthy: /ok: exit code 2");
    assert_eq!(watch.record_result(None), None);
    assert_eq!(objections.objections(), ["health: exit code 2"]);
    let report = watch.report(Moment { boot_ns: u64::MAX, raw_ns: u64::MAX });
    assert_eq!((report.state.as_str(), report.against, report.need), ("unhealthy", 1, 2));
}

/// F95
#[test]
fn a_position_is_one_whole_number_and_nothing_else() {
    for (printed, number) in [("42", 42), (" 0\n", 0), ("18446744073709551615\n", u64::MAX)] {
        assert_eq!(freshness::parse_position(printed.as_bytes()), Ok(number), "{printed}");
    }
    for (how, bytes) in saved("42\n").into_iter().chain(saved("\"42\"\n")) {
        assert_eq!(freshness::parse_position(&bytes), Ok(42), "{how}");
    }
    let cases = [
        ("", "it printed nothing"),
        ("\"42", "not a whole number"),
        ("\n \n", "it printed nothing"),
        ("-1", "it printed `-1`, which is not a whole number"),
        ("+1", "it printed `+1`, which is not a whole number"),
        ("1 2", "not a whole number"),
        ("1\n2", "not a whole number"),
        ("0/16B3748\n", "it printed `0/16B3748`"),
        ("18446744073709551616", "larger than 18446744073709551615"),
    ];
    for (printed, words) in cases {
        let refusal = freshness::parse_position(printed.as_bytes()).unwrap_err();
        assert!(refusal.contains(words), "{printed}: {refusal}");
    }
    assert!(freshness::parse_position(b"\xff\xfe").unwrap_err().contains("not a whole number"));
}

#[test]
fn what_programs_push_counts_unless_a_command_says_it() {
    let (objections, heard) = objections();
    let pushed = Freshness::new(None, Arc::clone(&objections));
    let at = Moment::default();
    assert_eq!(pushed.report(at), None);
    pushed.push(7).unwrap();
    pushed.push(7).unwrap();
    assert_eq!(told(&heard), [(true, Some(7))]);
    let report = pushed.report(at).unwrap();
    assert_eq!((report.value, report.from.as_str()), (Some(7), "set-position"));

    let asked = Freshness::new(Some("/lsn".into()), Arc::clone(&objections));
    assert!(asked.push(8).unwrap_err().contains("`position` command in node.yaml, /lsn"));
    asked.record_result(Ok(9));
    asked.record_result(Err("exit code 1".into()));
    assert_eq!(told(&heard)[1..], [(true, Some(9)), (true, None)]);
    let report = asked.report(at).unwrap();
    assert_eq!((report.value, report.reason.as_deref()), (None, Some("exit code 1")));
}

#[test]
fn a_node_without_commands_is_healthy_and_says_nothing() {
    let settings = node::parse("id: alpha\n", "node.yaml").unwrap();
    let told = Told::default();
    let teller = Arc::clone(&told);
    let fitness = NodeHealth::new(&settings, move |said| teller.lock().unwrap().push(said));
    let report = fitness.report(Moment::default());
    assert!(report.objections.is_empty() && report.health.is_none() && report.freshness.is_none());
    assert!(told.lock().unwrap().is_empty());
}

#[test]
fn the_runs_of_a_probe_do_not_drift_and_what_was_missed_is_not_made_up_for() {
    let at = |ms: u64| Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 };
    let interval = Duration::from_millis(100);
    assert_eq!(schedule::next_due(at(1_000), at(1_030), interval), at(1_100));
    assert_eq!(schedule::next_due(at(1_000), at(1_100), interval), at(1_100));
    assert_eq!(schedule::next_due(at(1_000), at(9_000), interval), at(9_000));
}

/// R175
#[test]
fn leaving_outweighs_every_other_objection_and_broken_outweighs_the_rest() {
    let (objections, told) = objections();
    let failing = Unfitness::Failing { services: ["web".into()].into() };
    let object = |source, unfitness| {
        objections.object_as(source, Objection { unfitness, reason: String::new() });
    };
    object(ObjectionSource::Services, failing.clone());
    object(ObjectionSource::ServiceRunner, Unfitness::Starting);
    objections.object(ObjectionSource::Health, "exit code 1");
    object(ObjectionSource::ServiceRunner, Unfitness::Leaving);
    let told: Vec<_> = told.lock().unwrap().iter().filter_map(|it| it.unfitness.clone()).collect();
    assert_eq!(told, [failing, Unfitness::Starting, Unfitness::Broken, Unfitness::Leaving]);
}
