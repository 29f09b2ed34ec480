//! Tests of overrides, the temporary `standby` and `maintenance` settings in cluster.yaml. An
//! override is removed when it expires, and not earlier.

use quorate_node::control::report;
use quorate_node::membership::override_expiry::{FirstSeen, has_end, over};
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_settings::{cluster, yaml_edit};

/// 2026-03-01T09:00:00Z, in milliseconds since 1970.
const NINE: u64 = 1_772_355_600_000;

/// Returns the cluster.yaml of a one-node cluster. `maintenance` is inserted as a top-level line,
/// and `standby` into the entry of the node.
fn document(maintenance: &str, standby: &str) -> String {
    let pin = "a".repeat(64);
    let storage = "a".repeat(32);
    format!(
        "cluster: shop\nid: \"7d1c0000000000000000000000000001\"\n{maintenance}nodes:\n  \
         - {{id: alpha, address: \"a:1\"{standby}, key: \"SHA256:{pin}\", \
         storage: \"{storage}\"}}\n"
    )
}

fn config(body: &str) -> ClusterConfig {
    cluster::parse(body, "x").unwrap()
}

/// A `standby` key for the node's entry that expires at 09:00.
const UNTIL_NINE: &str = ", standby: {by: \"root@alpha\", until: \"2026-03-01T09:00:00Z\"}";
/// A top-level `maintenance` line that expires at 10:00.
const UNTIL_TEN: &str = "maintenance: {until: \"2026-03-01T10:00:00Z\"}\n";

#[test]
fn an_override_is_removed_when_it_expires_and_nothing_else_changes() {
    let body = document(UNTIL_TEN, UNTIL_NINE);
    let config = config(&body);
    assert!(has_end(&config));
    // `over` returns the overrides that have expired. Its closure supplies the current time.
    assert_eq!(over(&config, |_, _| NINE - 1).yaml_edits, []);

    let at_nine = over(&config, |_, _| NINE);
    assert_eq!(at_nine.words, ["standby of alpha, set by root@alpha, is over"]);
    let after = yaml_edit::write(&body, &at_nine.yaml_edits).unwrap();
    assert_eq!(after, document(UNTIL_TEN, ""));

    let at_ten = over(&config, |_, _| NINE + 3_600_000);
    assert_eq!(at_ten.words[1], "maintenance, set by an operator, is over");
    assert_eq!(yaml_edit::write(&body, &at_ten.yaml_edits).unwrap(), document("", ""));
}

#[test]
fn an_override_without_an_expiry_time_never_expires() {
    let body = document("maintenance: true\n", ", standby: {by: \"root@alpha\"}");
    assert!(!has_end(&config(&body)));
    assert_eq!(over(&config(&body), |_, _| u64::MAX).yaml_edits, []);
    assert!(!has_end(&config(&document("", ""))));
}

#[test]
fn the_status_shows_the_author_start_and_expiry_of_each_override() {
    let since = UNTIL_NINE.replace("until", "since: \"2026-03-01T08:00:00Z\", until");
    let overrides = report::overrides(&config(&document("maintenance: true\n", &since)));
    let [maintenance, standby] = overrides.as_slice() else { panic!("{overrides:?}") };

    assert_eq!((maintenance.what.as_str(), &maintenance.until), ("maintenance", &None));
    assert_eq!((maintenance.by.as_deref(), maintenance.node.as_deref()), (None, None));

    assert_eq!((standby.what.as_str(), standby.node.as_deref()), ("standby", Some("alpha")));
    assert_eq!(standby.by.as_deref(), Some("root@alpha"));
    assert_eq!(standby.since.as_deref(), Some("2026-03-01T08:00:00Z"));
    assert_eq!(standby.until.as_deref(), Some("2026-03-01T09:00:00Z"));
}

#[test]
fn setting_the_wall_clock_neither_ends_nor_prolongs_an_override() {
    let hour = 3_600_000;
    let entry = Override { since: Some(NINE - hour), until: Some(NINE), ..Override::default() };

    // The node first sees the override at 08:00, one hour before it expires. `later` builds a later
    // reading of both clocks: the wall clock shows `wall_ms`, and the boot clock has advanced by
    // `elapsed_ms`.
    let first = FirstSeen { wall_ms: NINE - hour, boot_ms: 5_000 };
    let later = |wall_ms, elapsed_ms| FirstSeen { wall_ms, boot_ms: 5_000 + elapsed_ms };

    // The override expires after one hour on the boot clock, however the wall clock has been
    // changed in the meantime.
    for wall_ms in [0, NINE - 10, NINE + 24 * hour] {
        assert_eq!(first.now_ms(&entry, later(wall_ms, hour - 1)), NINE - 1);
        assert_eq!(first.now_ms(&entry, later(wall_ms, hour)), NINE);
    }

    // When the node first saw the override, its wall clock was unset and showed 1970, so the time
    // cannot be counted from that reading. The clock has been set since, and `now_ms` simply
    // returns its current time.
    let first = FirstSeen { wall_ms: 60_000, boot_ms: 60_000 };
    assert_eq!(first.now_ms(&entry, later(NINE - 5, 100)), NINE - 5);
}
