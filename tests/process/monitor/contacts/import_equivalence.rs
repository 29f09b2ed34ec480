//! Tests of `quorate import` for settings that gatus, blackbox exporter and QUptime interpret
//! differently from quorate.
//!
//! tests/tools/lab/imports runs the original tools on the samples whose names end with
//! `-differences`.

use std::path::Path;

use quorate_monitor::settings::parse;

use super::{assert_has, document};
use crate::support::importing::{assert_expected, directory_with, import, import_in};

#[test]
fn each_known_difference_is_converted_or_noted() {
    let samples = Path::new("tests/process/monitor/contacts/samples");
    for file in ["gatus-differences.yaml", "blackbox-differences", "quptime-differences.yaml"] {
        assert_expected(file.trim_end_matches(".yaml"), import_in(samples, &[], &[file]));
    }
}

#[test]
fn a_check_alerts_the_contacts_that_its_original_alerts() {
    let gatus = include_str!("samples/gatus-differences.yaml");
    let quptime = include_str!("samples/quptime-differences.yaml");

    for (sample, check, contacts) in [
        (gatus, "missing number", "slack shop"),
        (gatus, "no recovery", "slack 2"),
        (gatus, "ignored options", ""),
        (quptime, "suppressed", "chat"),
        (quptime, "quiet", ""),
    ] {
        let settings = parse(&document(&import(sample).printed())).unwrap().unwrap();
        assert_eq!(settings.config.checks[check].notify.join(", "), contacts, "{check}");
    }
}

#[test]
fn a_higher_threshold_of_gatus_delays_only_its_own_contact() {
    let text = "alerting: {ntfy: {topic: a}}\nendpoints: [{name: a, url: 'icmp://a', interval: 2m, \
                alerts: [{type: ntfy, failure-threshold: 8}, {type: ntfy}]}]";
    let lines = import(text).printed();
    let (first, second) = lines.split_once("name: \"ntfy 2\"").unwrap();

    // In gatus, one alert fires after 3 failures (the default), and the other after 8. The imported
    // check goes down after 3. The contact for the other alert must then wait for 5 more probes,
    // which are 2 minutes apart, so it gets `after: 10m`.
    assert!(first.contains("fails: 3") && !first.contains("after:"), "{lines}");
    assert_has(second, &["after: 10m"]);
}

#[test]
fn an_endpoint_whose_providers_are_in_another_file_is_not_muted() {
    let outcome = import("endpoints: [{name: a, url: 'icmp://a', alerts: [{type: slack}]}]");
    assert_has(&outcome.stderr, &["`alerting.slack`"]);
    assert!(!outcome.printed().contains("notify:"));
}

#[test]
fn a_list_keeps_its_valid_items_and_only_a_lost_condition_pauses_the_check() {
    let tcp = "checks: [{name: a, type: tcp, target: 'a:1'";
    let nine_servers = Vec::from_iter((1..=9).map(|host| format!("192.0.2.{host}"))).join(", ");
    let mail = "alerts: [{name: m, type: smtp, smtp_host: a, smtp_from: a@b.test, smtp_to:";
    let module = "scrape_configs: [{job_name: blackbox, metrics_path: /probe, params: {target: [a]}, \
                  static_configs: [{targets: [a]}]}]\nmodules: {http_2xx: {prober: http, http:";

    // Each case has four parts: the input, a text that the output must contain, a setting that the
    // notes must report as lost, and whether the check is paused.
    for (text, kept, lost, is_paused) in [
        (format!("{tcp}}}]\nresolvers: [ns.test, 192.0.2.1]"), "[192.0.2.1]", "ns.test", false),
        (format!("{tcp}}}]\nresolvers: [ns.test]"), "a:1", "resolvers", true),
        (format!("{tcp}, resolvers: [{nine_servers}]}}]"), "192.0.2.8]", "192.0.2.9", false),
        (format!("{tcp}}}]\n{mail} [x@, c@b.test]}}]"), "c@b.test", "x@", false),
        (format!("{tcp}}}]\n{mail} [root, c@b.test]}}]"), "c@b.test", "root", false),
        (
            format!(r"{module} {{fail_if_body_matches_regexp: ['\pL', bad]}}}}}}"),
            "[bad]",
            "pL",
            true,
        ),
    ] {
        let outcome = import(&text);
        assert_has(&outcome.stderr, &[lost]);
        assert_has(&outcome.stdout, &[kept]);
        let settings = parse(&document(&outcome.printed())).unwrap().unwrap();
        assert_eq!(settings.config.checks["a"].is_paused, is_paused, "{text}");
    }
}

#[test]
fn a_malformed_target_file_does_not_prevent_the_import_of_the_next() {
    let job = "scrape_configs: [{job_name: blackbox, metrics_path: /probe, \
               file_sd_configs: [{files: ['*.json']}], \
               relabel_configs: [{source_labels: [__address__], target_label: __param_target}]}]";
    let files = [("p", job), ("a.json", "[{"), ("b.json", r#"[{"targets": ["b.test"]}]"#)];

    let outcome = import_in(directory_with(&files).path(), &[], &["p"]);
    assert_has(&outcome.stderr, &["a.json"]);
    assert_has(&outcome.printed(), &["http://b.test"]);
}

#[test]
fn a_no_break_space_next_to_a_key_is_treated_as_a_space() {
    let sample = include_str!("samples/blackbox-differences/prometheus.yml");
    for part in ["scrape_interval: ", "  scrape_interval", "metrics_path: ", "- job_name"] {
        let pasted = sample.replace(part, &part.replace(' ', "\u{a0}"));
        assert_eq!(import(pasted).printed(), import(sample).printed(), "{part}");
    }
}
