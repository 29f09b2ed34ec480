//! Tests of the Prometheus metrics and of the shipped alerting rules. The metrics are validated
//! both by a strict parser and by promtool.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::await_listening;
use super::exposition::{Family, read};
use super::{founded, founded_with, get, http_address, start_monitoring};
use crate::support::cluster::acting;
use crate::support::command::{Outcome, run};
use crate::support::polling::eventually;
use crate::support::skipping::skip;

/// Fetches `/metrics` from `address`, and returns the parsed metric families by name.
pub(super) fn scraped(address: &str) -> BTreeMap<String, Family> {
    let reply = get(address, "/metrics");
    assert_eq!(reply.status, 200);
    let kind = reply.line("Content-Type");
    assert_eq!(kind, Some("text/plain; version=0.0.4; charset=utf-8"));
    read(&reply.body).unwrap_or_else(|why| panic!("{why} in {}", reply.body))
}

/// Returns the value of the sample with `name` and `labels`. Panics unless exactly one matches.
pub(super) fn value(families: &BTreeMap<String, Family>, name: &str, labels: &str) -> f64 {
    let all = families.values().flat_map(|family| &family.samples);
    let mut found = all.filter(|sample| sample.name == name && sample.labels == labels);
    let sample = found.next().unwrap_or_else(|| panic!("no {name}{{{labels}}}"));
    assert!(found.next().is_none());
    sample.value
}

/// Returns the identity of every sample, in the form `name{labels}`.
fn series(families: &BTreeMap<String, Family>) -> BTreeSet<String> {
    let all = families.values().flat_map(|family| &family.samples);
    all.map(|sample| format!("{}{{{}}}", sample.name, sample.labels)).collect()
}

#[test]
fn every_series_exists_from_the_start_and_tracks_the_state_of_the_node() {
    let mut cluster = founded(3);
    cluster.start_without(&["bravo", "charlie"]);
    let alpha = http_address(&cluster, "alpha");
    await_listening(&alpha);

    // alpha runs alone, so it has no quorum yet.
    let alone = scraped(&alpha);
    let unlabelled = |families: &_, name: &str| value(families, name, "");
    assert_eq!(unlabelled(&alone, "quorate_is_master"), 0.0);
    assert_eq!(unlabelled(&alone, "quorate_has_quorum"), 0.0);
    assert_eq!(unlabelled(&alone, "quorate_voters_needed"), 2.0);
    assert_eq!(value(&alone, "quorate_peer_up", "peer=\"bravo\""), 0.0);
    assert_eq!(value(&alone, "quorate_peer_last_seen_timestamp_seconds", "peer=\"bravo\""), 0.0);

    cluster.node("bravo").start();
    cluster.node("charlie").start();
    eventually("alpha is master", || (get(&alpha, "/master").status == 200).then_some(()));
    let as_master = eventually("the metrics show all three voters as reachable", || {
        let now = scraped(&alpha);
        (unlabelled(&now, "quorate_voters_heard") == 3.0).then_some(now)
    });

    assert_eq!(unlabelled(&as_master, "quorate_is_master"), 1.0);
    assert_eq!(value(&as_master, "quorate_role", "role=\"master\""), 1.0);
    assert!(unlabelled(&as_master, "quorate_lease_remaining_seconds") > 0.0);
    assert!(unlabelled(&as_master, "quorate_term") >= 1.0);
    assert!(value(&as_master, "quorate_elections_total", "result=\"won\"") >= 1.0);
    let elected = "to=\"master\",reason=\"elected-here\"";
    assert_eq!(value(&as_master, "quorate_transitions_total", elected), 1.0);
    assert!(unlabelled(&as_master, "quorate_failover_seconds_count") >= 1.0);
    assert!(unlabelled(&as_master, "quorate_state_fsync_seconds_count") >= 2.0);
    assert!(unlabelled(&as_master, "quorate_state_fsync_seconds_sum") > 0.0);
    assert!(unlabelled(&as_master, "process_resident_memory_bytes") > 100_000.0);
    assert!(unlabelled(&as_master, "process_open_fds") > 5.0);
    assert!(unlabelled(&as_master, "process_start_time_seconds") > 1_600_000_000.0);

    // These timestamps must not drift between scrapes, because the alerting rules count each change
    // as a restart or a reload.
    let reload = "quorate_config_last_reload_success_timestamp_seconds";
    for constant in ["process_start_time_seconds", reload] {
        assert_eq!(
            unlabelled(&alone, constant).to_bits(),
            unlabelled(&as_master, constant).to_bits(),
            "{constant}"
        );
    }

    eventually("round trips are measured", || {
        let now = scraped(&alpha);
        (value(&now, "quorate_peer_rtt_seconds", "peer=\"charlie\"") > 0.0).then_some(())
    });

    // Make alpha a follower again. No series may appear or disappear when the role changes.
    cluster.node("alpha").ask(&["transfer", "bravo"]).printed();
    let as_follower = eventually("the metrics show alpha as a follower", || {
        let now = scraped(&alpha);
        let role = value(&now, "quorate_role", "role=\"follower\"");
        (role == 1.0 && unlabelled(&now, "quorate_knows_master") == 1.0).then_some(now)
    });
    assert_eq!(unlabelled(&as_follower, "quorate_is_master"), 0.0);
    assert_eq!(unlabelled(&as_follower, "quorate_lease_remaining_seconds"), 0.0);
    let ended = "to=\"none\",reason=\"ended-transfer\"";
    assert_eq!(value(&as_follower, "quorate_transitions_total", ended), 1.0);

    assert_eq!(series(&alone), series(&as_master));
    assert_eq!(series(&alone), series(&as_follower));
}

/// F106
#[test]
fn hook_runs_and_reloads_of_node_yaml_have_metrics() {
    let mut cluster = founded_with(1, |_| "hooks: {master: [/bin/true], retries: 0}\n".to_owned());
    cluster.start();
    let alpha = http_address(&cluster, "alpha");
    await_listening(&alpha);

    let ran = "hook=\"master\",result=\"ok\"";
    eventually("the hook's run is counted", || {
        (value(&scraped(&alpha), "quorate_hook_runs_total", ran) >= 1.0).then_some(())
    });
    let now = scraped(&alpha);
    assert!(value(&now, "quorate_hook_duration_seconds_count", "hook=\"master\"") >= 1.0);
    assert_eq!(value(&now, "quorate_config_last_reload_success", ""), 1.0);
    let first_loaded_at = value(&now, "quorate_config_last_reload_success_timestamp_seconds", "");

    let path = cluster.node("alpha").home.join("node.yaml");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("{text}nonsense: 1\n")).unwrap();
    cluster.node("alpha").signal(Signal::HUP);
    eventually("the invalid node.yaml is rejected", || {
        let success = value(&scraped(&alpha), "quorate_config_last_reload_success", "");
        (success == 0.0).then_some(())
    });

    fs::write(&path, text).unwrap();
    cluster.node("alpha").signal(Signal::HUP);
    eventually("the restored node.yaml is loaded", || {
        let now = scraped(&alpha);
        let loaded_at = value(&now, "quorate_config_last_reload_success_timestamp_seconds", "");
        let success = value(&now, "quorate_config_last_reload_success", "");
        (success == 1.0 && loaded_at > first_loaded_at).then_some(())
    });
}

/// Runs promtool with `arguments` and with the file `stdin` as its input. If promtool is not
/// installed, reports the test as skipped and returns `None`.
pub(super) fn promtool(arguments: &str, stdin: &Path) -> Option<Outcome> {
    let line = format!("exec promtool {arguments} < '{}'", stdin.display());
    let outcome = run(&[], ["sh", "-c", &line]);
    // The shell exits with 127 if it cannot find the command.
    if outcome.code == 127 {
        skip("there is no promtool here: nobody but our own reader reads the metrics");
        return None;
    }
    Some(outcome)
}

#[test]
fn the_real_promtool_finds_nothing_wrong_with_the_metrics() {
    let mut cluster = founded(3);
    cluster.start();
    let (master, _) = cluster.await_settled();

    for name in ["alpha", "bravo"] {
        let path = cluster.place().join("metrics");
        fs::write(&path, get(&http_address(&cluster, name), "/metrics").body).unwrap();
        let Some(outcome) = promtool("check metrics", &path) else { return };
        let output = outcome.stdout + &outcome.stderr;
        assert_eq!((outcome.code, output.trim()), (0, ""), "{name}, where {master} leads");
    }
}

/// Returns the absolute path of `path` in the repository's `contrib` directory.
pub(super) fn shipped(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("contrib").join(path)
}

#[test]
fn the_alert_rules_pass_their_tests() {
    let rules = shipped("prometheus/alerts.yml");
    let Some(outcome) = promtool(&format!("check rules '{}'", rules.display()), &rules) else {
        return;
    };
    assert_eq!(outcome.code, 0, "{}{}", outcome.stdout, outcome.stderr);

    let tests = shipped("prometheus/alerts-test.yml");
    let outcome = promtool(&format!("test rules '{}'", tests.display()), &tests).unwrap();
    assert_eq!(outcome.code, 0, "{}{}", outcome.stdout, outcome.stderr);
}

#[test]
fn the_alert_rules_and_the_dashboard_use_only_metrics_that_exist() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h}]");
    let address = http_address(&cluster, "alpha");
    cluster.until("alpha is master", |view| acting(view, "alpha").map(|_| ()));
    cluster.node("alpha").ask(&["service", "add", "web", "health.command=/bin/true"]).printed();

    let exported: BTreeSet<String> = scraped(&address).into_keys().collect();
    let dashboard = fs::read_to_string(shipped("grafana/dashboard.json")).unwrap();
    let parsed: serde_json::Value = serde_json::from_str(&dashboard).unwrap();
    assert!(parsed["panels"].as_array().unwrap().len() > 10);
    let rules = fs::read_to_string(shipped("prometheus/alerts.yml")).unwrap();
    let tests = fs::read_to_string(shipped("prometheus/alerts-test.yml")).unwrap();

    // Extract the metric names that each file mentions. Require a minimum number of them, so that
    // the test cannot pass because the extraction has found nothing.
    for (text, metrics_min) in [(dashboard, 15), (rules.clone(), 12), (tests.clone(), 12)] {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let referenced: BTreeSet<&str> = words
            .filter(|word| word.starts_with("quorate_") || word.starts_with("process_"))
            .collect();
        assert!(referenced.len() >= metrics_min, "{referenced:?}");

        // A query refers to a histogram's buckets as `NAME_bucket`, whereas `exported` contains
        // only `NAME`.
        let is_exported = |name: &str| exported.contains(name.trim_end_matches("_bucket"));
        let unknown: Vec<_> = referenced.iter().filter(|name| !is_exported(name)).collect();
        assert!(unknown.is_empty(), "the daemon does not export {unknown:?}");
    }

    for alert in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname: {alert}")), "{alert} has no test");
    }
}
