//! Tests of the full-screen status on terminals of many sizes. The status must fit, and must show
//! what needs attention.

use quorate_cli::query::render::{screen as rendered, status};
use quorate_cli::terminal::style::Style;
use quorate_cli::terminal::width::width;
use quorate_wire::control::{HealthReport, LinkState, OverrideReport, PeerReport, StatusReport};

use super::reports::{alone, follower, master, peer};
use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

fn screen(columns: usize, rows: usize) -> Style {
    Style { is_coloured: true, is_unicode: true, size: Some((columns, rows)) }
}

/// Renders `report` for a screen of the given size, and returns the text without colours. Asserts
/// that the coloured version fits the screen.
fn shown(report: &StatusReport, columns: usize, rows: usize) -> String {
    let lines = rendered(report, screen(columns, rows), rows);
    assert!(lines.len() <= rows, "{lines:#?}");
    for line in &lines {
        assert!(width(line) <= columns, "{columns} columns: {line}");
    }

    let plain = Style { is_coloured: false, ..screen(columns, rows) };
    rendered(report, plain, rows).join("\n")
}

/// Returns the master's status in a cluster of nine voters and twenty observers. Three of the
/// observers are unreachable.
fn crowd() -> StatusReport {
    let member = |role: &str, number: usize| PeerReport {
        role: role.into(),
        follows: Some("bravo".into()),
        ..peer(&format!("{role}-{number}.example.net"))
    };

    let voters = (2..=9).map(|number| member("voter", number));
    let observers = (1..=20).map(|number| match number {
        7 | 13 | 20 => PeerReport {
            heard: false,
            hears_us: None,
            link: "connection refused".into(),
            link_state: LinkState::Refused,
            ..member("observer", number)
        },
        _ => member("observer", number),
    });

    StatusReport { peers: voters.chain(observers).collect(), ..master() }
}

#[test]
fn in_a_large_cluster_peers_with_problems_come_first_and_the_rest_are_counted() {
    let tall = shown(&crowd(), 80, 23);
    let short = shown(&crowd(), 80, 11);
    assert_eq!(tall.lines().count(), 23);
    assert_snapshot_of_cases("screens/crowd", [("80x23", tall), ("80x11", short)]);

    // Without --watch, every peer is listed.
    let once = status(&crowd(), Style { is_coloured: false, ..screen(80, 24) });
    assert_snapshot("screens/crowd_once", &once);
}

#[test]
fn a_large_enough_screen_shows_the_same_as_the_plain_status_command() {
    for report in [follower(), master(), alone()] {
        let plain = Style { is_coloured: false, ..screen(80, 24) };
        assert_eq!(shown(&report, 80, 24) + "\n", status(&report, plain));
    }
}

#[test]
fn a_narrow_screen_keeps_names_directions_and_states() {
    let cases = [("crowd", shown(&crowd(), 40, 40)), ("alone", shown(&alone(), 40, 24))];
    assert_snapshot_of_cases("screens/narrow", cases);
}

#[test]
fn the_smallest_screens_show_who_is_master_first() {
    for columns in [1, 5, 13, 20, 40, 80, 200] {
        for rows in 1..30 {
            for report in [follower(), master(), alone(), crowd()] {
                let text = shown(&report, columns, rows);
                // The line about the master starts with a filled or empty circle, or is cut down to
                // an ellipsis.
                assert!(
                    text.starts_with(['\u{25cf}', '\u{25cb}', '\u{2026}']),
                    "{columns}x{rows}: {text}"
                );
            }
        }
    }

    assert_snapshot("screens/one_row", &(shown(&follower(), 40, 1) + "\n"));
}

#[test]
fn the_longest_names_and_double_width_characters_fit_the_screen() {
    let long = |letter: &str| letter.repeat(64);
    // The reason mixes double-width katakana, an emoji and a combining accent.
    let reason = "\u{30c7}\u{30fc}\u{30bf}\u{304c} \u{2705} e\u{301} ".repeat(9);
    let health = HealthReport {
        command: "/opt/\u{6570}\u{636e}/ok".into(),
        state: "unhealthy".into(),
        since_ms: 90_000,
        against: 0,
        need: 3,
        reason: Some(reason.clone()),
    };
    let standby = OverrideReport {
        what: "standby".into(),
        node: Some(long("n")),
        // The author's name starts with the escape sequence that clears the screen, which must not
        // reach the terminal.
        by: Some(format!("\u{1b}[2J\u{7ba1}\u{7406}@{}", long("n"))),
        since: None,
        until: None,
        overdue: false,
    };

    let mut report = follower();
    report.cluster = long("c");
    report.node = long("n");
    if let Some(master) = &mut report.master {
        master.id = long("m");
    }
    report.peers = vec![PeerReport { link: reason, ..peer(&long("m")) }, peer(&long("p"))];
    report.health = Some(health);
    report.overrides = vec![standby];

    for columns in [40, 80, 120, 400] {
        let text = shown(&report, columns, 40);
        assert!(!text.contains('\u{1b}') && text.contains("?[2J\u{7ba1}\u{7406}"), "{text}");
    }

    // Names are not truncated in piped output, because scripts need them in full.
    let plain = status(&report, Style::PLAIN);
    assert!(plain.contains(&format!("\n  {} voter", long("p"))), "{plain}");
}
