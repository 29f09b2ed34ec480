//! Fuzz target for the history files: the log of events, the ended incidents, and the samples of
//! uptime. Each input is read as all three.

use std::path::Path;

use quorate_alerting::record::Subject;
use quorate_cli::commands::history::table;
use quorate_cli::query::masterships::periods;
use quorate_cli::terminal::style::Style;
use quorate_monitor::history::exchange::{AskPeer, PeerListing};
use quorate_monitor::history::{SampleStep, UptimeHistory};
use quorate_protocol::time::WallTime;
use quorate_wire::history::{EventLog, event_of};
use quorate_wire::json;

use super::{JSON_WORDS, Target};

pub(super) const TARGET: Target = Target { name: "history", check, seeds, words: &JSON_WORDS };

/// The present hour, counted from 1970. Its files are merged in memory, and are not written.
const HOUR: u64 = 499_730;
const NOW: WallTime = WallTime(HOUR * 3_600_000 + 3_599_000);

/// Returns whether `bytes` contain an event or an incident.
fn check(bytes: &[u8]) -> bool {
    let has_event = check_events(bytes);
    check_uptime(bytes) || has_event
}

fn check_events(bytes: &[u8]) -> bool {
    let mut log = EventLog::default();
    log.add(bytes);
    for event in &log.events {
        assert_eq!(event_of(json::of(event).as_bytes()).as_ref(), Some(event));
    }

    let periods = periods(&log.events, None);
    assert!(periods.iter().rev().skip(1).all(|period| period.ended.is_some()), "{periods:?}");
    let shown = table("alpha", &periods, Style::PLAIN);
    assert!(!shown.contains(|c: char| c.is_control() && c != '\n'), "{shown:?}");
    !log.events.is_empty()
}

/// Copies the files from a peer, which reads them as a node reads its own. Returns whether they
/// contain an incident.
fn check_uptime(bytes: &[u8]) -> bool {
    let day = HOUR / 24;
    let history = copied_from(&|request| {
        Ok(match request {
            b"list" => {
                let files = format!("incidents.v1 0\nhour-{HOUR}.v1 0\nday-{day}.v1 0");
                format!("{}\n{files}\n", NOW.0 / 1000).into_bytes()
            }
            b"incidents.v1" => bytes.to_vec(),
            [b'h', ..] => block(HOUR, 60, bytes),
            _ => block(day, 24, bytes),
        })
    });

    // No sample covers more time than it stands for.
    let shop = Subject::Check("shop".into(), None);
    for step in [SampleStep::Minute, SampleStep::Hour, SampleStep::Day] {
        let series = history.series(&shop, step, 60, NOW);
        assert!(series.iter().all(|sample| sample.decided_s() <= step as u64), "{series:?}");
    }

    // A further node gets the same files.
    let copy = copied_from(&|request| Ok(history.answer(request, NOW)));
    assert_eq!(copy.answer(b"list", NOW), history.answer(b"list", NOW));
    !history.incidents(WallTime(0), WallTime(u64::MAX)).is_empty()
}

fn copied_from(peer: AskPeer<'_>) -> UptimeHistory {
    let history = UptimeHistory::new(Path::new("/nonexistent"));
    let listing = PeerListing::fetch(peer).expect("the peer lists its files");
    history.fill(&listing, peer).expect("no file is written");
    history
}

/// Returns the file for `period`, in the format of contrib/doc/internals/history-files.md. Its first
/// row is that of the check `shop`, with `count` samples from `bytes` and the true checksum.
/// `bytes` follow as further rows.
fn block(period: u64, count: usize, bytes: &[u8]) -> Vec<u8> {
    let samples = bytes.iter().copied().chain(std::iter::repeat(0)).take(6 * count);
    let row: Vec<u8> = fnv(b"shop\t").into_iter().chain(samples).collect();
    let checksum = fnv(&[&period.to_le_bytes()[..], &row].concat());
    [b"quorate1", &row[..], &checksum[..4], bytes].concat()
}

fn fnv(bytes: &[u8]) -> [u8; 8] {
    let step = |state: u64, byte: &u8| (state ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step).to_le_bytes()
}

/// The first sample has 50 s of uptime, 10 s of downtime, and a latency of 200 µs.
const SAMPLES: &[u8] = b"\x32\0\x0a\0\xc8\0\x3c\0\0\0\xff\xff";

fn seeds() -> Vec<Vec<u8>> {
    let event = |second: u64, code: &str, change: &str| {
        format!(
            r#"{{"schema":1,"seq":{second},"time":"2027-01-04T02:44:{second}.193Z","uptime_ms":{second}000,"node":"alpha","term":1,"code":"{code}","level":"info","reason":null,"change":{change},"refusals":{{}},"lost":0,"message":"a"}}"#
        ) + "\n"
    };
    let started = event(10, "daemon-started", "null");
    let elected = event(11, "master-changed", r#"{"from":null,"to":"alpha","term":1}"#);
    let silent = r#"{"from":"alpha","to":"bravo","term":2,"silent_ms":4000}"#;
    let incident = r#"{"number":7,"subject":"shop","since":1799030685253,"first_failure":1799030680000,"reason":"status 503","seen_by":["alpha"],"ended":1799030693346,"is_withdrawn":false,"is_flapping":false,"acknowledged":["ann",1799030690000],"recipients":[],"state_before":"unknown"}"#;

    vec![
        format!("{started}{elected}{}", event(20, "master-changed", silent)).into(),
        format!("{elected}{}{started}{elected}", event(12, "daemon-stopped", "null")).into(),
        format!("{elected}{}{started}", event(13, "data-lost", "null")).into(),
        format!("{incident}\n{}\n", incident.replace("\"shop\"", "\"ann's db\"")).into(),
        SAMPLES.into(),
    ]
}

#[test]
fn the_blocks_of_this_target_have_true_checksums() {
    let history = copied_from(&|request| match request {
        b"list" => Ok(format!("{}\nhour-{HOUR}.v1 0\n", NOW.0 / 1000).into_bytes()),
        _ => Ok(block(HOUR, 60, SAMPLES)),
    });

    let first =
        history.series(&Subject::Check("shop".into(), None), SampleStep::Minute, 60, NOW)[0];
    assert_eq!((first.up_s, first.down_s, first.latency_us), (50, 10, Some(200)));
}
