//! Tests of the human-readable output of commands.

use quorate_cli::query::render;
use quorate_cli::terminal::style::{Style, round_trip, span};
use quorate_wire::control::{
    EventReport, FreshnessReport, HealthReport, MasterReport, OverrideReport, PeerReport,
    QuorumReport, RoomReport, StatusReport,
};

use super::reports::{alone, elected, follower, full_disk, master, peer};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

const UNICODE: Style = Style { is_coloured: false, is_unicode: true, size: None };
const SCREEN: Style = Style { is_coloured: true, is_unicode: true, size: Some((80, 24)) };

#[test]
fn a_follower_shows_its_master_and_how_it_learned_of_that_master() {
    assert_snapshot("status/follower", &render::status(&follower(), UNICODE));
}

#[test]
fn a_master_shows_its_lease() {
    assert_snapshot("status/master", &render::status(&master(), UNICODE));
}

/// F12
#[test]
fn an_isolated_node_shows_what_is_missing_in_plain_ascii() {
    let text = render::status(&alone(), Style::PLAIN);
    assert_snapshot("status/alone", &text);
    assert!(text.is_ascii());
}

#[test]
fn a_cluster_with_one_voter_is_not_called_blocked() {
    let quorum = QuorumReport { ok: true, have: 1, need: 1 };
    let blockers = vec!["no other node can be master".to_owned()];
    let report = StatusReport { quorum, blockers, peers: Vec::new(), ..master() };
    assert_snapshot("status/one_voter", &render::status(&report, UNICODE));
}

#[test]
fn links_that_work_in_one_direction_are_shown_as_such() {
    let deaf = PeerReport { hears_us: Some(false), ..peer("charlie") };
    let report = StatusReport { peers: vec![deaf], ..follower() };
    assert_snapshot("status/one_way_link", &render::status(&report, UNICODE));
}

#[test]
fn every_anomaly_of_a_peer_is_shown() {
    let odd = PeerReport {
        vote_ready: Some(false),
        clock_deviant: true,
        follows: Some("delta".into()),
        ..peer("charlie")
    };

    let text = render::status(&StatusReport { peers: vec![odd], ..follower() }, UNICODE);
    assert_snapshot("status/odd_peer", &text);
}

#[test]
fn the_quiet_period_the_hold_off_and_a_failed_disk_are_shown() {
    let report = StatusReport {
        quiet_left_ms: Some(600),
        hold_off_left_ms: Some(59_000),
        storage_failed: true,
        ..follower()
    };

    assert_snapshot("status/bound_node", &render::status(&report, UNICODE));
}

#[test]
fn a_full_disk_and_a_nearly_full_disk_are_shown() {
    let text = |room| render::status(&StatusReport { room: Some(room), ..follower() }, UNICODE);
    let nearly = text(RoomReport { refusal: None, ..full_disk() });
    assert_snapshot_of_cases("status/disk", [("full", text(full_disk())), ("nearly full", nearly)]);
}

#[test]
fn the_peer_that_reported_the_master_is_named_only_once() {
    let master =
        follower().master.map(|master| MasterReport { known: "told-by c".into(), ..master });
    let reason = "reported by c; no direct link".to_owned();
    let text = render::status(&StatusReport { master, reason, ..follower() }, UNICODE);
    assert_snapshot("status/reported_master", &text);
}

#[test]
fn a_long_line_about_this_node_is_wrapped_between_its_parts() {
    let report = StatusReport {
        quiet_left_ms: Some(600),
        hold_off_left_ms: Some(59_000),
        storage_failed: true,
        ..follower()
    };

    let text = render::status(&report, Style { is_coloured: false, ..SCREEN });
    assert_snapshot("status/wrapped_line", &text);

    let coloured = render::status(&report, SCREEN);
    assert_eq!(coloured.lines().count(), text.lines().count());
}

#[test]
fn nine_nodes_fit_80_columns_and_24_rows() {
    let long = "connection to a-rather-long-name.example.net timed out after a while";
    let peer =
        |number| PeerReport { link: long.into(), ..peer(&format!("a-node-{number}.example")) };
    let report = StatusReport {
        peers: (1..=8).map(peer).collect(),
        blockers: vec![long.into(), long.into()],
        ..master()
    };

    let text = render::status(&report, Style { is_coloured: false, ..SCREEN });
    assert!(text.lines().count() <= 22, "{text}");
    for line in text.lines() {
        assert!(line.chars().count() <= 80, "{line}");
    }
}

#[test]
fn colours_and_unicode_depend_on_the_terminal_and_the_environment() {
    let style = |pairs: &[(&str, &str)], terminal| {
        let find = |name: &str| {
            let pair = pairs.iter().find(|(key, _)| *key == name);
            pair.map(|(_, value)| (*value).to_owned())
        };
        Style::decide(find, terminal)
    };

    let terminal = Some((80, 24));
    assert!(style(&[("TERM", "xterm")], terminal).is_coloured);
    assert!(!style(&[("TERM", "xterm")], None).is_coloured);
    assert!(!style(&[("TERM", "xterm"), ("NO_COLOR", "1")], terminal).is_coloured);
    assert!(style(&[("TERM", "xterm"), ("NO_COLOR", "")], terminal).is_coloured);
    assert!(!style(&[("TERM", "dumb")], terminal).is_coloured);

    assert!(style(&[("LANG", "de_DE.UTF-8")], None).is_unicode);
    assert!(!style(&[("LANG", "de_DE.UTF-8"), ("LC_ALL", "C")], None).is_unicode);
    assert!(!style(&[], None).is_unicode);
}

#[test]
fn an_event_is_one_line_and_an_alarm_stands_out() {
    let line = render::event(&elected(), UNICODE);
    assert!(!line.contains('\n'), "{line}");
    assert_snapshot("events/elected", &(line + "\n"));

    let alarm = EventReport { level: "alarm".into(), code: "alarm".into(), ..elected() };
    assert!(render::event(&alarm, SCREEN).contains("\x1b[31;1malarm"));
}

#[test]
fn durations_are_formatted_in_short_units() {
    let table = [
        (0, "0 ms"),
        (999, "999 ms"),
        (1_000, "1.0 s"),
        (59_999, "59.9 s"),
        (250_000, "4 m 10 s"),
        (11_520_000, "3 h 12 m"),
        (442_800_000, "5 d 3 h"),
    ];

    for (ms, expected) in table {
        assert_eq!(span(ms), expected);
    }

    assert_eq!([310, 12_400, 2_000_000].map(round_trip), ["0.31 ms", "12.4 ms", "2.0 s"]);
}

#[test]
fn failed_health_and_freshness_commands_are_shown_with_their_reasons() {
    let health = HealthReport {
        command: "/bin/ok".into(),
        state: "healthy".into(),
        since_ms: 90_000,
        against: 0,
        need: 3,
        reason: None,
    };
    let fresh = FreshnessReport {
        floor: None,
        value: Some(42),
        from: "set-position".into(),
        age_ms: 1_200,
        reason: None,
    };
    let peers = vec![
        PeerReport { healthy: Some(false), freshness: Some(7), ..peer("alpha") },
        peer("charlie"),
    ];

    let fine = StatusReport {
        health: Some(health.clone()),
        freshness: Some(fresh.clone()),
        peers,
        ..follower()
    };
    assert_snapshot("status/healthy", &render::status(&fine, UNICODE));

    let reason = Some("exit code 1: gone".to_owned());
    let health = HealthReport { state: "unhealthy".into(), reason: reason.clone(), ..health };
    let freshness = FreshnessReport { value: None, from: "/bin/lsn".into(), reason, ..fresh };
    let sick = StatusReport {
        health: Some(health),
        freshness: Some(freshness),
        objections: vec!["health: exit code 1".into(), "hooks: `backup` failed".into()],
        ..follower()
    };
    assert_snapshot("status/unhealthy", &render::status(&sick, UNICODE));
}

#[test]
fn maintenance_and_standby_are_shown_with_their_author_start_and_end() {
    let entry = |what: &str, node: Option<&str>, until: Option<&str>| OverrideReport {
        what: what.into(),
        node: node.map(Into::into),
        by: Some("root@alpha".into()),
        since: Some("2026-11-22T02:00:00Z".into()),
        until: until.map(Into::into),
        overdue: false,
    };

    let report = StatusReport {
        overrides: vec![
            entry("maintenance", None, None),
            entry("standby", Some("bravo"), Some("2026-11-22T04:00:00Z")),
        ],
        ..follower()
    };

    let text = render::status(&report, Style { is_coloured: false, ..SCREEN });
    assert_snapshot("status/overrides", &text);
}
