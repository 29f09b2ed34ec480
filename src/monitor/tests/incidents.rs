//! Tests of which incidents are left out of lists, and of the check dependencies that `quorate
//! doctor` suggests from past incidents.

use quorate_alerting::record::{Incident, Subject};
use quorate_monitor::daemon::missing_needs;
use quorate_monitor::daemon::report::is_continued;
use quorate_monitor::settings;
use quorate_protocol::time::WallTime;
use quorate_wire::codes::Code;
use quorate_wire::findings::{Effect, Weight};
use quorate_wire::monitoring::ObstacleReport;
use test_common::documents::committed;

fn minute(count: u64) -> WallTime {
    WallTime(count * 60_000)
}

/// Returns an incident that begins at minute `from` and lasts five minutes.
fn incident(number: u64, subject: Subject, reason: &str, from: u64) -> Incident {
    Incident {
        ended: Some(minute(from + 5)),
        ..Incident::new(number, subject, reason.into(), minute(from))
    }
}

fn check(name: &str) -> Subject {
    Subject::Check(name.into(), None)
}

#[test]
fn a_flapping_incident_is_hidden_if_a_later_incident_covers_the_same_outage() {
    let flapping = Incident { is_flapping: true, ..incident(1, check("shop"), "", 10) };
    // Each row describes a second incident: its check, the minute at which it starts, and whether
    // it replaces the flapping incident of `shop`. To replace that incident, it must be about the
    // same check, and start no later (minute 10).
    for (name, from, expected) in [("shop", 10, true), ("shop", 14, false), ("mail", 10, false)] {
        let all = [flapping.clone(), incident(2, check(name), "", from)];
        assert_eq!(is_continued(&all[0], &all), expected, "{name} from {from}");
        assert!(!is_continued(&all[1], &all));
    }
}

/// Returns the suggestion of `quorate doctor`, at minute `now`, that checks should depend on the
/// service `dns`. Returns `None` if there is no suggestion.
///
/// In the scenario, the service `dns` and a check called `names` both fail at minute 10. The check
/// `shop` fails at minute `from`, with an error that mentions `address`. `needs` is extra YAML for
/// `shop`, such as `, needs: [names]`.
fn suggestion(needs: &str, address: &str, from: u64, now: u64) -> Option<String> {
    let text = format!("checks: [{{name: names, ping: a}}, {{name: shop, ping: b{needs}}}]\n");
    let settings = settings::parse(&committed(&text)).unwrap().unwrap();

    let incidents = [
        incident(1, Subject::Service("dns".into()), "it runs nowhere", 10),
        incident(2, check("names"), "no reply from 192.0.2.5 to 3 echo requests", 10),
        incident(3, check("shop"), &format!("name server {address}:53: connection refused"), from),
    ];

    let addresses = ["192.0.2.5".to_owned(), "2001:db8::5".to_owned()];
    missing_needs::of("dns", &addresses, &settings.config, &incidents, minute(now))
        .map(|it| it.message)
}

#[test]
fn a_dependency_is_suggested_for_checks_that_failed_at_the_address_of_a_service() {
    for address in ["192.0.2.5", "[2001:db8::5]"] {
        let message = suggestion("", address, 11, 60).unwrap();
        assert!(message.starts_with("names and shop failed at the address of dns"), "{message}");
    }

    // Nothing is suggested in these four cases:
    // - `shop` already depends on `names`;
    // - the error of `shop` mentions another address;
    // - `shop` fails at minute 30, after the outage of `dns` has ended;
    // - the outage was more than a day ago.
    assert_eq!(suggestion(", needs: [names]", "192.0.2.5", 11, 60), None);
    assert_eq!(suggestion("", "192.0.2.50", 11, 60), None);
    assert_eq!(suggestion("", "192.0.2.5", 30, 60), None);
    assert_eq!(suggestion("", "192.0.2.5", 11, 25 * 60), None);
}

#[test]
fn the_suggestion_of_a_dependency_is_only_a_notice() {
    let obstacle = ObstacleReport::new(Code::DependencyMissing, Effect::None, String::new());
    assert_eq!(quorate_assessment::alerts::finding(&obstacle).weight, Weight::Notice);
}
