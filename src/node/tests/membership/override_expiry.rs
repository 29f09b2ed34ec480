//! Temporary settings end when their time is over, and not before.

use quorate_config::settings::{cluster, yaml_edit};
use quorate_node::control::report;
use quorate_node::membership::override_expiry::{FirstSeen, has_end, over};
use quorate_protocol::membership::{ClusterConfig, Override};

const NINE: u64 = 1_772_355_600_000;

fn document(maintenance: &str, standby: &str) -> String {
    let [pin, storage] = [64, 32].map(|digits| "a".repeat(digits));
    format!(
        "cluster: shop\nid: \"7d1c0000000000000000000000000001\"\n{maintenance}nodes:\n  \
         - {{id: alpha, address: \"a:1\"{standby}, key: \"SHA256:{pin}\", \
         storage: \"{storage}\"}}\n"
    )
}

fn config(body: &str) -> ClusterConfig {
    cluster::parse(body, "x").unwrap()
}

const UNTIL_NINE: &str = ", standby: {by: \"root@alpha\", until: \"2026-03-01T09:00:00Z\"}";
const UNTIL_TEN: &str = "maintenance: {until: \"2026-03-01T10:00:00Z\"}\n";

#[test]
fn an_entry_is_over_at_its_end_and_nothing_else_changes() {
    let body = document(UNTIL_TEN, UNTIL_NINE);
    let config = config(&body);
    assert!(has_end(&config));
    assert_eq!(over(&config, |_, _| NINE - 1).yaml_edits, []);
    let first = over(&config, |_, _| NINE);
    assert_eq!(first.words, ["standby of alpha, set by root@alpha, is over"]);
    let after = yaml_edit::write(&body, &first.yaml_edits).unwrap();
    assert_eq!(after, document(UNTIL_TEN, ""));
    let both = over(&config, |_, _| NINE + 3_600_000);
    assert_eq!(both.words[1], "maintenance, set by an operator, is over");
    assert_eq!(yaml_edit::write(&body, &both.yaml_edits).unwrap(), document("", ""));
}

#[test]
fn what_has_no_end_stays_until_it_is_taken_back() {
    let body = document("maintenance: true\n", ", standby: {by: \"root@alpha\"}");
    assert!(!has_end(&config(&body)));
    assert_eq!(over(&config(&body), |_, _| u64::MAX).yaml_edits, []);
    assert!(!has_end(&config(&document("", ""))));
}

#[test]
fn the_status_says_who_set_what_since_when_and_until_when() {
    let since = UNTIL_NINE.replace("until", "since: \"2026-03-01T08:00:00Z\", until");
    let told = report::overrides(&config(&document("maintenance: true\n", &since)));
    let [maintenance, standby] = told.as_slice() else { panic!("{told:?}") };
    assert_eq!((maintenance.what.as_str(), &maintenance.until), ("maintenance", &None));
    assert_eq!((maintenance.by.as_deref(), maintenance.node.as_deref()), (None, None));
    assert_eq!((standby.what.as_str(), standby.node.as_deref()), ("standby", Some("alpha")));
    assert_eq!(standby.by.as_deref(), Some("root@alpha"));
    assert_eq!(standby.since.as_deref(), Some("2026-03-01T08:00:00Z"));
    assert_eq!(standby.until.as_deref(), Some("2026-03-01T09:00:00Z"));
}

#[test]
fn whoever_sets_the_clock_neither_ends_nor_prolongs_what_was_set_for_a_while() {
    let hour = 3_600_000;
    let entry = Override { since: Some(NINE - hour), until: Some(NINE), ..Override::default() };
    let first = FirstSeen { wall_ms: NINE - hour, boot_ms: 5_000 };
    let later = |wall_ms, elapsed_ms| FirstSeen { wall_ms, boot_ms: 5_000 + elapsed_ms };
    for wall_ms in [0, NINE - 10, NINE + 24 * hour] {
        assert_eq!(first.now_ms(&entry, later(wall_ms, hour - 1)), NINE - 1);
        assert_eq!(first.now_ms(&entry, later(wall_ms, hour)), NINE);
    }
    // A machine that starts in 1970 knows better once its clock was set.
    let first = FirstSeen { wall_ms: 60_000, boot_ms: 60_000 };
    assert_eq!(first.now_ms(&entry, later(NINE - 5, 100)), NINE - 5);
}
