//! Tests of `quorate history`, which derives from the event log which node was master and for how
//! long.
//!
//! The history is a list of periods. A period either has a master, or is of the kind `no-master`,
//! or is of the kind `not-watched` if the daemon was not running.

use quorate_cli::commands::history::table;
use quorate_cli::query::masterships::{periods, periods_without_daemon};
use quorate_cli::terminal::style::Style;
use quorate_cli::terminal::width::width;
use quorate_wire::control::{
    ChangeReport, EventReport, HistoryEnd, ReignReport, Request, Response,
};

use super::commands::TestNode;
use super::reports::elected;
use test_common::generated::assert_snapshot;

/// Returns an event that happened `uptime_ms` after the daemon started at 08:00.
fn at(code: &str, uptime_ms: u64) -> EventReport {
    let time = format!("2027-01-15T08:{:02}:{:02}.000Z", uptime_ms / 60_000, uptime_ms / 1000 % 60);
    EventReport { code: code.to_owned(), time, uptime_ms, ..elected() }
}

/// Returns a `master-changed` event. `to` is the new master with its term, and `why` is the reason
/// code.
fn change(uptime_ms: u64, from: Option<&str>, to: Option<(&str, u64)>, why: &str) -> EventReport {
    let from = from.map(str::to_owned);
    let change = ChangeReport {
        from,
        to: to.map(|(master, _)| master.to_owned()),
        term: to.map_or(1, |(_, term)| term),
        silent_ms: None,
        cause: None,
    };

    let reason = Some(why.to_owned());
    EventReport { reason, change: Some(Box::new(change)), ..at("master-changed", uptime_ms) }
}

/// Moves `event` one hour later, into the next run of the daemon.
fn next_run(event: EventReport) -> EventReport {
    EventReport { time: event.time.replacen("T08", "T09", 1), ..event }
}

/// Returns the marker that ends the history at the time of `event`.
fn end(event: EventReport) -> HistoryEnd {
    HistoryEnd { time: event.time, uptime_ms: event.uptime_ms, unreadable: 0 }
}

/// Summarizes each period as a row: the master and its term (or the kind of period), the duration
/// in milliseconds, and the reason why the period ended. An inexact duration starts with `~`.
fn summarize(periods: &[ReignReport]) -> Vec<(String, String, String)> {
    let short = |period: &ReignReport| {
        let who = match (&period.master, period.term) {
            (Some(master), Some(term)) => format!("{master} {term}"),
            _ => period.kind.clone(),
        };
        let inexact_mark = if period.exact { "" } else { "~" };
        let ended = period.ended.clone().unwrap_or_default();
        (who, format!("{inexact_mark}{}", period.lasted_ms), ended)
    };
    periods.iter().map(short).collect()
}

/// Returns an expected row, in the format of `summarize`.
fn row(who: &str, lasted: &str, ended: &str) -> (String, String, String) {
    (who.to_owned(), lasted.to_owned(), ended.to_owned())
}

/// Returns the events of a failover: alpha is master, stops responding, and is replaced by bravo
/// after a gap.
fn failover() -> Vec<EventReport> {
    vec![
        at("daemon-started", 0),
        change(1_500, None, Some(("alpha", 3)), "announced"),
        at("alarm-stall", 2_000),
        change(61_500, Some("alpha"), None, "promise-expired"),
        change(62_700, None, Some(("bravo", 4)), "elected-here"),
    ]
}

#[test]
fn a_failover_is_two_masterships_with_a_gap_between() {
    let periods = periods(&failover(), Some(&end(at("", 72_700))));
    let wanted = [
        row("no-master", "1500", "announced"),
        row("alpha 3", "60000", "promise-expired"),
        row("no-master", "1200", "elected-here"),
        row("bravo 4", "10000", ""),
    ];

    assert_eq!(summarize(&periods), wanted);
    assert_eq!(periods[3].until, None);
    assert_eq!(periods[1].until, Some(periods[2].from.clone()));
}

#[test]
fn the_time_without_a_master_begins_when_the_failed_master_was_last_seen() {
    let mut events = failover();
    events.push(change(70_000, Some("bravo"), Some(("alpha", 5)), "announced"));
    // Events 3 and 5 end the masterships of alpha and bravo. Record in each event how long the old
    // master had already been silent.
    for (index, silent_ms) in [(3, 3_500), (5, 600)] {
        events[index].change.as_mut().unwrap().silent_ms = Some(silent_ms);
    }

    let periods = periods(&events, None);
    let wanted = [
        row("alpha 3", "~56500", "promise-expired"),
        row("no-master", "~4700", "elected-here"),
        row("bravo 4", "~6700", "ended-superseded"),
        row("no-master", "~600", "announced"),
        row("alpha 5", "0", ""),
    ];

    assert_eq!(summarize(&periods)[1..], wanted);
    assert_eq!(periods[2].from, "2027-01-15T08:00:57.500Z");
}

#[test]
fn without_a_daemon_the_last_mastership_ends_at_the_last_event() {
    let events = [failover(), vec![at("alarm-stall", 63_000)]].concat();
    assert_eq!(summarize(&periods(&events, None)).pop(), Some(row("bravo 4", "300", "")));
}

#[test]
fn setting_the_clock_does_not_change_durations_within_one_run_of_the_daemon() {
    let mut events = failover();
    for event in &mut events[..3] {
        event.time = "1970-01-01T00:00:09.000Z".to_owned();
    }

    let periods = periods(&events, None);
    assert_eq!(summarize(&periods)[1], row("alpha 3", "60000", "promise-expired"));
}

#[test]
fn a_direct_change_of_master_ends_the_previous_mastership_as_superseded() {
    let mut events = failover();
    events.push(change(70_000, Some("bravo"), Some(("alpha", 5)), "announced"));
    let rows = summarize(&periods(&events, None));
    assert_eq!(rows[3], row("bravo 4", "7300", "ended-superseded"));
    assert_eq!(rows[4], row("alpha 5", "0", ""));
}

#[test]
fn a_killed_daemon_leaves_an_unwatched_period_after_its_last_event_or_write() {
    let time = |uptime_ms| Some(at("", uptime_ms).time);
    // The daemon is killed during bravo's mastership, and is restarted later. Each case lists:
    //
    // 1. When the killed daemon last wrote its state file: at an unknown time, before its last
    //    event, or after its last event.
    // 2. The expected duration of bravo's mastership, in milliseconds. `~` marks it as inexact.
    // 3. The expected duration of the period in which the daemon was not running.
    for (previous_write, master_ms, unwatched_ms) in [
        (None, "~0", "~3538000"),
        (time(5_000), "~0", "~3538000"),
        (time(3_595_000), "~3533000", "~5000"),
    ] {
        let more = [
            EventReport { previous_write, ..next_run(at("daemon-started", 0)) },
            next_run(change(2_000, None, Some(("alpha", 5)), "announced")),
        ];
        let events = [failover(), more.to_vec()].concat();

        let rows = summarize(&periods(&events, None));
        assert_eq!(rows[3], row("bravo 4", master_ms, "ended-daemon-lost"));
        assert_eq!(rows[4], row("not-watched", unwatched_ms, "daemon-started"));
        assert_eq!(rows[5], row("no-master", "2000", "announced"));
    }
}

#[test]
fn while_a_killed_daemon_is_down_the_time_since_its_last_write_is_unwatched() {
    let written = at("", 82_700).time;
    let now = at("", 100_000).time;

    let rows = summarize(&periods_without_daemon(&failover(), Some(&written), &now));
    assert_eq!(rows[3], row("bravo 4", "~20000", "ended-daemon-lost"));
    assert_eq!(rows[4..], [row("not-watched", "~18000", "")]);
}

#[test]
fn the_time_between_a_stop_and_the_next_start_of_the_daemon_is_not_watched() {
    let more = [
        at("daemon-stopped", 72_000),
        next_run(at("daemon-started", 0)),
        next_run(change(2_000, None, Some(("alpha", 5)), "announced")),
    ];
    let events = [failover(), more.to_vec()].concat();

    let rows = summarize(&periods(&events, None));
    assert_eq!(rows[3], row("bravo 4", "9300", "daemon-stopped"));
    assert_eq!(rows[4], row("not-watched", "3528000", "daemon-started"));
    assert_eq!(rows[5], row("no-master", "2000", "announced"));
}

#[test]
fn a_mastership_that_outlasts_a_restart_of_the_daemon_is_a_single_period() {
    // The first run of the daemon is either killed or stopped cleanly.
    for stopped in [vec![], vec![at("daemon-stopped", 72_000)]] {
        let more = [
            next_run(at("daemon-started", 0)),
            next_run(change(2_000, None, Some(("bravo", 4)), "announced")),
            next_run(change(4_000, Some("bravo"), None, "released")),
        ];
        let events = [failover(), stopped, more.to_vec()].concat();

        let rows = summarize(&periods(&events, None));
        assert_eq!(rows[3], row("bravo 4", "3542000", "released"));
        assert_eq!(rows[4], row("no-master", "0", ""));
        assert_eq!(rows.len(), 5);
    }
}

#[test]
fn a_table_of_the_longest_names_and_reasons_fits_80_columns() {
    let mut longest = periods(&failover(), None);
    for period in &mut longest {
        period.lasted_ms = 23 * 3_600_000 + 59 * 60_000;
        period.exact = false;
        period.ended = Some("ended-never-activated".to_owned());
        period.master = Some("a-name-that-is-far-longer-than-a-column".to_owned());
        period.term = Some(99_999);
    }

    let text = table("alpha", &longest, Style::PLAIN);
    for line in text.lines() {
        assert!(width(line) <= 80, "{} columns: {line}", width(line));
    }
    assert_eq!(text.lines().count(), 2 + longest.len());
}

#[test]
fn the_history_is_printed_from_oldest_to_newest() {
    let periods = periods(&failover(), Some(&end(at("", 72_700))));
    assert_snapshot("history/failover", &table("alpha", &periods, Style::PLAIN));
}

#[test]
fn a_known_loss_stands_below_the_master_of_its_term() {
    let mut events = failover();
    let message = "the new master lacks data".to_owned();
    events.insert(4, EventReport { term: 4, message, ..at("data-lost", 62_700) });

    let text = table("bravo", &periods(&events, None), Style::PLAIN);
    assert!(text.ends_with("4  ongoing\n  the new master lacks data\n"), "{text}");
    assert_eq!(text.matches("lacks").count(), 1);
}

#[test]
fn the_history_is_requested_from_the_daemon_and_damaged_lines_are_reported() {
    let test_node = TestNode::new();
    let mut answers: Vec<_> = failover().into_iter().map(Box::new).map(Response::Event).collect();
    answers.push(Response::EndOfHistory(HistoryEnd { unreadable: 3, ..end(at("", 72_700)) }));
    let daemon = test_node.answer(answers);

    let ran = test_node.run("history -n 2 --json");
    assert_eq!(daemon.join().unwrap(), Request::History {});
    assert_eq!((ran.code, ran.out.lines().count()), (0, 2));
    assert!(ran.out.ends_with("\"ended\":null}\n"), "{}", ran.out);
    assert_snapshot("history/damaged_lines", &ran.message);
}

#[test]
fn without_a_daemon_the_history_is_read_from_its_file() {
    let test_node = TestNode::new();
    let lines = failover().into_iter().map(|event| serde_json::to_string(&event).unwrap() + "\n");
    test_node.write("history.log", &lines.collect::<String>());

    let ran = test_node.run("history");
    assert_eq!((ran.code, ran.out.lines().count()), (0, 7), "{ran:?}");
    assert!(ran.message.contains("history.log"), "{}", ran.message);

    let last: ReignReport =
        serde_json::from_str(&test_node.run("history -n 1 --json").out).unwrap();
    assert_eq!(last.kind, "not-watched");
    assert!(ran.out.lines().last().unwrap().contains("(not watched)"), "{ran:?}");

    assert_eq!(test_node.run("history --newest=2 --all").out.lines().count(), 2);
}

#[test]
fn without_a_daemon_and_a_history_file_the_daemon_is_reported_as_unreachable() {
    let ran = TestNode::new().run("history");
    assert_eq!(ran.code, 69);
    assert!(ran.message.contains("history.log does not exist"), "{}", ran.message);
}
