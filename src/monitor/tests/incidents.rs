//! What the lists of incidents leave out, and what `doctor` concludes from past incidents.

use quorate_alerting::record::{Incident, Subject};
use quorate_config::assessment;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::{Effect, Weight};
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_monitor::daemon::missing_needs;
use quorate_monitor::daemon::report::is_continued;
use quorate_monitor::settings;
use quorate_protocol::time::WallTime;
use test_common::documents::committed;

fn minute(count: u64) -> WallTime {
    WallTime(count * 60_000)
}

/// An incident of five minutes.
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
fn flapping_that_was_one_lasting_outage_is_listed_only_as_that_outage() {
    let flapping = Incident { is_flapping: true, ..incident(1, check("shop"), "", 10) };
    for (name, from, expected) in [("shop", 10, true), ("shop", 14, false), ("mail", 10, false)] {
        let all = [flapping.clone(), incident(2, check(name), "", from)];
        assert_eq!(is_continued(&all[0], &all), expected, "{name} from {from}");
        assert!(!is_continued(&all[1], &all));
    }
}

/// What `doctor` says at the minute `now`, after shop has failed at `address` in the minute `from`.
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
fn a_dependency_is_suggested_for_checks_that_have_failed_with_a_service_at_its_address() {
    for address in ["192.0.2.5", "[2001:db8::5]"] {
        let message = suggestion("", address, 11, 60).unwrap();
        assert!(message.starts_with("names and shop failed at the address of dns"), "{message}");
    }
    assert_eq!(suggestion(", needs: [names]", "192.0.2.5", 11, 60), None);
    assert_eq!(suggestion("", "192.0.2.50", 11, 60), None);
    assert_eq!(suggestion("", "192.0.2.5", 30, 60), None);
    assert_eq!(suggestion("", "192.0.2.5", 11, 25 * 60), None);
}

#[test]
fn the_suggestion_of_a_dependency_is_only_a_notice() {
    let obstacle = ObstacleReport::new(Code::DependencyMissing, Effect::None, String::new());
    assert_eq!(assessment::alerts::finding(&obstacle).weight, Weight::Notice);
}
