//! Tests of `health` and `position` in node.yaml, the programs that a node runs to check itself.

use std::time::Duration;

use quorate_settings::node::{self, NodeSettings};
use quorate_settings::node_check;
use quorate_settings::probe::{HealthProbe, PositionProbe};

fn parse(text: &str) -> NodeSettings {
    node::parse(&format!("id: a\n{text}\n"), "node.yaml").expect("the file must be accepted")
}

fn refusal(text: &str) -> String {
    let text = format!("id: a\n{text}\n");
    node::parse(&text, "node.yaml").expect_err("the file must be refused").to_string()
}

#[test]
fn only_the_command_of_a_probe_is_required() {
    let settings = parse("health: {command: [/ok]}\nposition: {command: [/lsn, -q]}");
    let interval = Duration::from_secs(5);
    let timeout = Duration::from_secs(2);
    let health = HealthProbe { command: vec!["/ok".into()], interval, timeout, rise: 2, fall: 3 };
    assert_eq!(settings.health, Some(health));

    let command = vec!["/lsn".into(), "-q".into()];
    assert_eq!(settings.position, Some(PositionProbe { command, interval, timeout }));
}

#[test]
fn the_default_timeout_is_capped_at_the_interval() {
    let probe = parse("health: {command: [/ok], interval: 300ms}").health.unwrap();
    assert_eq!(probe.timeout, Duration::from_millis(300));

    let probe = parse("position: {command: [/ok], interval: 1s}").position.unwrap();
    assert_eq!(probe.timeout, Duration::from_secs(1));
}

#[test]
fn invalid_probe_settings_are_rejected_with_their_position() {
    let cases = [
        ("health: {interval: 5s}", "2:9: `health` has no `command`"),
        ("health: {command: [ok]}", "2:20: item 1 is `ok`, which is not an absolute path"),
        ("health: {command: [/ok], interval: 99ms}", "2:36: `interval` must be 100ms to 1h"),
        ("health: {command: [/ok], interval: 2h}", "`interval` must be 100ms to 1h, but is 2h"),
        ("health: {command: [/ok], timeout: 49ms}", "`timeout` must be 50ms to 1h, but is 49ms"),
        ("health: {command: [/ok], timeout: 6s}", "2:35: `timeout` is 6s, longer than `interval`"),
        ("health: {command: [/ok], rise: 0}", "2:32: `rise` must be 1 to 100, but is 0"),
        ("health: {command: [/ok], fall: 101}", "`fall` must be 1 to 100, but is 101"),
        ("health: {command: [/ok], weight: 5}", "unknown key `weight`"),
        ("position: {command: [/ok], rise: 2}", "2:28: unknown key `rise`"),
        ("position: /ok", "2:11: `position` must be a mapping, but is text"),
    ];
    for (text, expected) in cases {
        assert!(refusal(text).contains(expected), "{}", refusal(text));
    }
}

#[test]
fn node_check_describes_the_probes_and_the_watchdog() {
    let notes = node_check(&parse(
        "health: {command: [/ok, -x], fall: 4}\nposition: {command: [/lsn]}\nwatchdog: /dev/w",
    ));

    // Skip the first note, which is not about these keys.
    assert_eq!(
        notes[1..],
        [
            "health: /ok every 5s, timeout 2s; 2 successes in a row make the node healthy, 4 \
             failures make it unhealthy",
            "position: /lsn every 5s, timeout 2s",
            "watchdog: /dev/w",
        ]
    );
}
