//! Tests that the public page and its feeds claim no recovery that has not happened.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_alerting::command::MonitorCommand;
use quorate_alerting::record::{Incident, Record, Subject};
use quorate_protocol::time::WallTime;
use serde_json::{Value, json};
use test_common::documents::{committed, stored};

use super::site::Site;

const CHECKS: &str =
    "checks: [{name: shop, beat: 1h, public: true}, {name: wiki, beat: 1h, public: true}]";

impl Site {
    fn beat(&mut self, check: &str, failure: Option<&str>) {
        self.command(MonitorCommand::Beat {
            check: check.into(),
            failure: failure.map(Into::into),
        });
    }

    fn set_paused(&mut self, is_paused: bool) {
        let checks = CHECKS.replace("name: shop,", &format!("name: shop, paused: {is_paused},"));
        self.document = stored(&committed(&checks));
    }
}

/// A feed reader, which shows each entry once, as it was when its id first appeared.
#[derive(Default)]
struct Subscriber {
    known: BTreeMap<String, Value>,
    last_title: String,
}

impl Subscriber {
    fn poll(&mut self, site: &Site) -> &str {
        for item in site.json("feed.json")["items"].as_array().unwrap().iter().rev() {
            match self.known.insert(item["id"].to_string(), item.clone()) {
                Some(known) => assert_eq!(known["date_published"], item["date_published"]),
                None => item["title"].as_str().unwrap().clone_into(&mut self.last_title),
            }
        }
        &self.last_title
    }
}

#[test]
fn the_last_entry_that_a_subscriber_got_agrees_with_a_flapping_check() {
    let mut site = Site::new(CHECKS);
    let mut subscriber = Subscriber::default();
    site.beat("shop", None);

    // The long outage ends the flapping, and gets an incident of its own.
    for (down_s, up_s) in [(7, 7), (7, 7), (7, 7), (7, 7), (7, 7), (200, 7)] {
        site.beat("shop", Some("broken"));
        for _ in 0..down_s {
            assert!(
                subscriber.poll(&site).starts_with("shop is down"),
                "{}",
                subscriber.last_title
            );
            site.run_for(1);
        }
        site.beat("shop", None);
        for _ in 0..up_s {
            assert_eq!(subscriber.poll(&site), "shop has recovered");
            site.run_for(1);
        }
    }

    let status = site.json("status.json");
    let flapping: Vec<_> =
        status["incidents"].as_array().unwrap().iter().map(|it| &it["flapping"]).collect();
    assert_eq!(json!(flapping), json!([false, true, false, false]));
}

#[test]
fn only_a_pause_during_an_outage_keeps_the_page_from_being_operational() {
    let mut site = Site::new(CHECKS);
    site.beat("wiki", None);
    site.beat("shop", Some("broken"));

    site.set_paused(true);
    for _ in 0..2 {
        assert_eq!(site.json("status.json")["headline"], "The status of shop is unknown");
        site.run_for(5);
    }
    let status = site.json("status.json");
    assert_eq!([&status["state"], &status["checks"][0]["state"]], ["unknown", "paused"]);
    assert_eq!(status["incidents"][0]["withdrawn"], true);
    assert_eq!(Subscriber::default().poll(&site), "shop is no longer monitored");

    site.set_paused(false);
    site.run_for(1);
    site.beat("shop", None);
    site.set_paused(true);
    site.run_for(5);
    assert_eq!(site.json("status.json")["headline"], "All systems operational");
}

#[test]
fn the_outages_of_the_nodes_of_one_check_are_one_incident_while_they_overlap() {
    let mut site = Site::new("checks: [{name: disk, ping: a, on: each, public: true}]");
    let start = site.now.wall.0 - 100_000;
    let mut incidents_of = |spans: &[(u64, Option<u64>)]| {
        let at = |second: u64| WallTime(start + second * 1000);
        let incidents = spans.iter().map(|&(since, ended)| {
            let subject = Subject::Check("disk".into(), Some(format!("n{since}").into()));
            let incident = Incident::new(since, subject, "full".into(), at(since));
            Incident { ended: ended.map(at), first_failure: Some(at(since - 5)), ..incident }
        });
        site.record = Arc::new(Record { incidents: incidents.collect(), ..Record::default() });

        let status = site.json("status.json");
        let shown = status["incidents"].as_array().unwrap().iter();
        json!(shown.map(|it| json!([it["number"], it["ended"].is_null()])).collect::<Vec<_>>())
    };

    assert_eq!(incidents_of(&[(10, None), (11, None), (12, None)]), json!([[10, true]]));
    assert_eq!(incidents_of(&[(10, Some(20)), (11, None)]), json!([[10, true]]));
    assert_eq!(
        incidents_of(&[(10, Some(50)), (11, Some(20)), (40, Some(60))]),
        json!([[10, false]])
    );
    // The recovery at 20 has been announced, although the next failure had begun.
    assert_eq!(incidents_of(&[(10, Some(20)), (22, None)]), json!([[22, true], [10, false]]));
}

#[test]
fn a_note_is_listed_only_under_the_incident_during_which_it_was_posted() {
    let mut site = Site::new(CHECKS);
    for (failure, text) in [(Some("a"), "first"), (None, "between"), (Some("b"), "second")] {
        site.beat("shop", failure);
        site.run_for(1);
        site.command(MonitorCommand::AddNote { check: Some("shop".into()), text: text.into() });
    }

    let status = site.json("status.json");
    let [second, first] = [0, 1].map(|index| &status["incidents"][index]["number"]);
    let places = [0, 1, 2].map(|index| &status["notes"][index]["incident"]);
    assert_eq!(places, [second, &Value::Null, first]);
}

#[test]
fn a_pause_during_planned_work_leaves_the_page_operational() {
    let mut site = Site::new(CHECKS);
    site.beat("wiki", None);
    site.command(MonitorCommand::Silence {
        check: Some("shop".into()),
        for_ms: 60_000,
        by: "".into(),
    });
    site.beat("shop", Some("broken"));

    site.set_paused(true);
    site.run_for(2);
    assert_eq!(site.json("status.json")["headline"], "All systems operational");
}

#[test]
fn an_outage_behind_a_private_dependency_is_an_incident_with_its_notes_and_then_history() {
    let mut site = Site::new(
        "checks: [{name: db, beat: 1h}, {name: shop, beat: 1h, needs: [db], public: true}]",
    );
    let mut subscriber = Subscriber::default();
    site.beat("db", Some("broken"));
    site.beat("shop", Some("no database"));
    assert_eq!(subscriber.poll(&site), "shop is down");
    site.command(MonitorCommand::AddNote { check: Some("shop".into()), text: "Soon".into() });

    site.beat("shop", None);
    assert_eq!(subscriber.poll(&site), "shop has recovered");
    let status = site.json("status.json");
    assert_eq!(status["incidents"].as_array().unwrap().len(), 1);
    assert_eq!(status["notes"][0]["incident"], status["incidents"][0]["number"]);
    assert!(site.record.incidents.iter().all(|it| !it.is_dependent || it.recipients.is_empty()));
}

#[test]
fn an_outage_behind_the_uplink_is_unknown_and_one_of_a_minority_is_degraded_everywhere() {
    let mut site = Site::new(CHECKS);
    site.beat("wiki", None);
    site.beat("shop", Some("broken"));
    let down = Arc::clone(&site.record);
    let mut subscriber = Subscriber::default();

    Arc::make_mut(&mut site.record).incidents[0].is_behind_uplink = true;
    let status = site.json("status.json");
    assert_eq!(status["headline"], "The status of shop is unknown");
    assert_eq!((&status["incidents"], subscriber.poll(&site)), (&json!([]), ""));

    site.record = Arc::clone(&down);
    Arc::make_mut(&mut site.record).incidents[0].is_minor = true;
    let status = site.json("status.json");
    assert_eq!([&status["state"], &status["incidents"][0]["state"]], ["degraded"; 2]);
    assert_eq!(subscriber.poll(&site), "shop is degraded");

    site.record = down;
    assert_eq!(subscriber.poll(&site), "shop is down");
}
