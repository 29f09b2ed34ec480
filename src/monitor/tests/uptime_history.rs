//! Tests of the uptime history: recording, the file format, damaged files, wrong clocks, and
//! merging between nodes.

use std::cell::Cell;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use quorate_alerting::record::CheckState::{self, Down, Partly, Paused, Unknown, Unreachable, Up};
use quorate_alerting::record::{Incident, Record, Subject, SubjectState};
use quorate_monitor::history::exchange::PeerListing;
use quorate_monitor::history::{SampleStep, Uptime, UptimeHistory};
use quorate_protocol::time::WallTime;
use quorate_settings::extension::UptimeFiles;
use tempfile::TempDir;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
/// The Unix time of a midnight. All times in these tests are given in seconds after `START`.
const START: u64 = 20_000 * DAY;

fn at(second: u64) -> WallTime {
    WallTime((START + second) * 1000)
}

fn subject(name: &str) -> Subject {
    Subject::Check(name.into(), None)
}

/// Returns an incident record in which the checks `shop` and `db` are both in `state`.
fn record(state: CheckState) -> Record {
    let state = SubjectState { state, since: at(50), ..SubjectState::default() };
    let states = ["shop", "db"].map(|name| (subject(name), state.clone())).into();
    Record { states, ..Record::default() }
}

/// The uptime history of one node, stored in a temporary directory.
struct Node {
    home: TempDir,
    history: UptimeHistory,
}

impl Node {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        Self { history: UptimeHistory::new(home.path()), home }
    }

    /// Records that the checks `shop` and `db` were in `state` during `seconds`.
    fn count(&self, seconds: Range<u64>, state: CheckState) {
        let seconds = START + seconds.start..START + seconds.end;
        self.history.count(seconds, &record(state), &[].into(), &|_| Some(900));
    }

    /// Like `count`, but also writes the history to disk.
    fn count_and_save(&self, seconds: Range<u64>, state: CheckState) {
        self.count(seconds.clone(), state);
        self.history.save(at(seconds.end)).unwrap();
    }

    fn restart(&mut self) {
        self.history = UptimeHistory::new(self.home.path());
    }

    /// Returns the seconds of uptime and of downtime of the check `name` in `span`.
    fn uptime(&self, name: &str, span: Range<u64>) -> (u64, u64) {
        let uptime = self.history.uptime(&subject(name), at(span.start), at(span.end));
        (uptime.up_s, uptime.down_s)
    }

    /// Returns the seconds of uptime and of downtime of the check `shop`, for each of the last
    /// `count` minutes, hours or days up to `now`.
    fn series(&self, step: SampleStep, count: u64, now: u64) -> Vec<(u64, u64)> {
        let series = self.history.series(&subject("shop"), step, count, at(now));
        series.iter().map(|it| (it.up_s, it.down_s)).collect()
    }

    /// Copies missing history from `peer`, and returns the number of files that were fetched.
    fn fill_from(&self, peer: &Self, now: u64) -> u32 {
        let requests = Cell::new(0);
        let ask = |request: &[u8]| {
            requests.set(requests.get() + 1);
            Ok(peer.history.answer(request, at(now)))
        };

        let listing = PeerListing::fetch(&ask).unwrap();
        self.history.fill(&listing, &ask).unwrap();
        // Do not count the first request, which only fetched the list of files.
        requests.get() - 1
    }

    fn folder(&self) -> PathBuf {
        self.home.path().join("uptime")
    }
}

#[test]
fn time_without_a_verdict_is_neither_up_nor_down_before_and_after_a_restart() {
    let mut node = Node::new();
    // Record each state for 40 seconds, starting one minute before the end of the first day.
    for (index, state) in (0..).zip([Up, Down, Partly, Unknown, Paused, Unreachable]) {
        node.count_and_save(DAY - 60 + index * 40..DAY - 20 + index * 40, state);
    }

    // Check the history in memory, and then again after loading it from disk.
    for _ in 0..2 {
        let minutes = [(0, 0), (40, 20), (40, 20), (0, 0), (0, 40)];
        assert_eq!(node.series(SampleStep::Minute, 1440, DAY + 179)[1435..], minutes);
        assert_eq!(node.series(SampleStep::Minute, 5, DAY + 179), minutes);
        assert_eq!(node.series(SampleStep::Hour, 2, DAY), [(40, 20), (40, 60)]);
        assert_eq!(node.series(SampleStep::Day, 3, 2 * DAY), [(40, 20), (40, 60), (0, 0)]);
        assert_eq!(node.uptime("shop", 0..DAY), (40, 20));
        assert_eq!(node.uptime("shop", DAY - 1..DAY + 1), (80, 80));
        assert_eq!(node.uptime("other", 0..DAY), (0, 0));
        node.restart();
    }
}

#[test]
fn latency_is_the_mean_over_the_time_in_which_a_check_was_up() {
    for us in [100, 4095, 123_456, 60_000_000] {
        let node = Node::new();
        node.history.count(START..START + 90, &record(Up), &[].into(), &|_| Some(us));
        node.history.count(START + 90..START + 120, &record(Up), &[].into(), &|_| Some(5 * us));
        node.count(120..500, Down);

        let Uptime { latency_us, .. } = node.history.uptime(&subject("db"), at(0), at(DAY));
        // The latency was `us` for 90 seconds, and five times as high for 30 seconds. The weighted
        // mean is therefore twice `us`. Allow an error of `us / 200`, because stored latencies are
        // rounded.
        assert!(latency_us.unwrap().abs_diff(2 * us) <= us / 200, "{us}: {latency_us:?}");
    }
}

#[test]
fn nodes_with_different_gaps_converge_and_then_fetch_no_more_files() {
    let alpha = Node::new();
    let bravo = Node::new();
    let mut new = Node::new();

    // alpha and bravo record alternate days for eight days. Then each records a part of today's
    // outage, and the two parts overlap.
    for day in 0..8 {
        let recorder = if day % 2 == 0 { &bravo } else { &alpha };
        recorder.count_and_save(day * DAY..day * DAY + 100, Up);
    }
    let today = 8 * DAY;
    let now = 8 * DAY + HOUR;
    alpha.count(today..today + 90, Down);
    bravo.count(today + 60..today + 180, Down);

    alpha.fill_from(&bravo, now);
    bravo.fill_from(&alpha, now);
    new.fill_from(&bravo, now);
    new.history.save(at(now)).unwrap();
    new.restart();

    for node in [&alpha, &bravo, &new] {
        assert_eq!(node.uptime("shop", 0..now), (800, 180));
        assert_eq!(node.fill_from(&alpha, now), 0);
    }
}

/// M13
#[test]
fn a_peer_that_has_counted_an_outage_as_uptime_does_not_erase_it() {
    let alpha = Node::new();
    let lagging = Node::new();
    alpha.count(5..60, Down);
    lagging.count(0..60, Up);

    alpha.fill_from(&lagging, 90);
    lagging.fill_from(&alpha, 90);

    assert_eq!([&alpha, &lagging].map(|it| it.uptime("shop", 0..90)), [(5, 55); 2]);
}

#[test]
fn a_clock_jump_neither_counts_time_twice_nor_deletes_history() {
    let mut node = Node::new();
    for day in 130..500 {
        node.count_and_save(day * DAY..day * DAY + 60, Up);
    }

    // Days 130 to 499 are recorded as up. Simulate a wrong clock that repeats day 499, jumps to day
    // 9000, and jumps back to day 0. Then continue correctly with day 500.
    for day in [499, 9000, 0] {
        node.count_and_save(day * DAY..day * DAY + 60, Down);
    }
    node.count_and_save(500 * DAY..500 * DAY + 60, Up);

    node.restart();
    assert_eq!(node.series(SampleStep::Day, 365, 500 * DAY), [(60, 0); 365]);
    // The folder has the maximum number of files. There are 368 day files: 365 past days, today,
    // and 2 more (`SPARE_FILES`). Likewise there are 27 hour files: 24 past hours, the current
    // hour, and 2 more.
    assert_eq!(fs::read_dir(node.folder()).unwrap().count(), 368 + 27);
}

#[test]
fn a_new_node_copies_a_year_in_one_round() {
    let peer = Node::new();
    let new = Node::new();
    for day in 0..365 {
        peer.count_and_save(day * DAY..day * DAY + 60, if day == 0 { Down } else { Up });
    }

    new.fill_from(&peer, 364 * DAY + 60);
    assert_eq!(new.uptime("shop", 0..365 * DAY), (364 * 60, 60));
}

#[test]
fn a_damaged_file_loses_only_its_damaged_rows_and_a_peer_restores_them() {
    let mut node = Node::new();
    let peer = Node::new();
    node.count_and_save(0..100, Up);
    peer.count_and_save(0..100, Up);

    let file = node.folder().join("day-20000.v1");
    let whole = fs::read(&file).unwrap();

    // Overwrites the history file with `bytes`, and restarts the node. Returns the total seconds of
    // uptime that the node still knows of for the checks `shop` and `db`.
    let mut surviving_uptime = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        node.restart();
        assert!([(0, 0), (100, 0)].contains(&node.series(SampleStep::Hour, 48, 0)[47]));

        let (shop_up_s, _) = node.uptime("shop", 0..DAY);
        let (db_up_s, _) = node.uptime("db", 0..DAY);
        shop_up_s + db_up_s
    };

    // The file has an 8-byte header, followed by two 156-byte rows, one for each check. Each row
    // holds 100 seconds of uptime. Damage to a row loses only that row, but damage to the header
    // loses both.
    //
    // For every seventh offset, test two kinds of damage: a flipped bit at that offset, and a file
    // that is truncated at that offset.
    for offset in (0..whole.len()).step_by(7) {
        let mut bytes = whole.clone();
        bytes[offset] ^= 0x10;
        assert_eq!(surviving_uptime(&bytes), if offset < 8 { 0 } else { 100 }, "{offset}");
        assert_eq!(
            surviving_uptime(&whole[..offset]),
            if offset < 8 + 156 { 0 } else { 100 },
            "{offset}"
        );
    }

    node.fill_from(&peer, 5 * DAY);
    assert_eq!(fs::read(&file).unwrap(), whole);
}

#[test]
fn a_failed_write_is_reported_and_the_data_is_written_later() {
    let mut node = Node::new();
    fs::write(node.folder(), "in the way").unwrap();
    node.count(0..10 * HOUR, Up);
    assert!(node.history.save(at(0)).unwrap_err().contains("cannot write the uptime history"));

    fs::remove_file(node.folder()).unwrap();
    node.count_and_save(10 * HOUR..11 * HOUR, Down);
    node.restart();
    assert_eq!(node.uptime("shop", 0..DAY), (10 * HOUR, HOUR));
}

#[test]
fn a_file_in_the_documented_format_can_be_read() {
    // The format uses the 64-bit FNV-1a hash for the keys of rows and for checksums.
    let step = |state: u64, byte: &u8| (state ^ u64::from(*byte)).wrapping_mul(1_099_511_628_211);
    let fnv = |bytes: &[u8]| bytes.iter().fold(14_695_981_039_346_656_037, step).to_le_bytes();

    // A sample is three `u16` values: the seconds up, the seconds down, and the latency. The
    // latency is a small floating-point number: the low 11 bits are the mantissa, and the high 5
    // bits are the exponent. Here it is 1500 * 2^4 = 24,000 microseconds.
    let sample = [3000, 600, 4 << 11 | 1500].map(u16::to_le_bytes).concat();
    // A row has a key, which is a hash of the check's name, and one 6-byte sample for each of the
    // 24 hours. Only the sample of the second hour is set.
    let row = [&fnv(b"shop\t")[..], &[0; 6], &sample, &[0; 22 * 6]].concat();
    // The checksum is computed over the day number (20,000 days since 1970), followed by the row.
    let checksum = fnv(&[&20_000_u64.to_le_bytes()[..], &row].concat());

    let node = Node::new();
    fs::create_dir(node.folder()).unwrap();
    fs::write(node.folder().join("day-20000.v1"), [b"quorate1", &row[..], &checksum[..4]].concat())
        .unwrap();

    let found = node.history.uptime(&subject("shop"), at(HOUR), at(2 * HOUR));
    assert_eq!(found, Uptime { up_s: 3000, down_s: 600, latency_us: Some(24_000) });
}

#[test]
fn an_incident_is_archived_even_if_the_record_dropped_it_before_showing_its_end() {
    let incident = |number: u64, ended| {
        let text = r#"{"number": 0, "subject": "shop", "since": 0, "reason": "", "seen_by": [],
            "is_withdrawn": false, "is_flapping": false, "recipients": []}"#;
        Incident { number, ended, ..serde_json::from_str(text).unwrap() }
    };

    let with = |incidents| Record { incidents, ..record(Up) };
    let before = with(vec![incident(1, None), incident(2, None)]);
    let mut away = Node::new();
    let present = Node::new();

    // Both nodes start with the open incidents 1 and 2. The node `away` never learns when they
    // ended, because its next incident record contains neither. The node `present` learns that
    // incident 2 ended at second 20.
    away.history.note_incidents(&before, &with(vec![incident(3, None)]), at(99));
    present.history.note_incidents(&before, &with(vec![incident(2, Some(at(20)))]), at(99));
    away.fill_from(&present, 99);
    away.history.save(at(99)).unwrap();
    away.restart();

    // Incident 1 gets an estimated end: the time at which its check last changed state.
    let wanted = [incident(1, Some(at(50))), incident(2, Some(at(20)))];
    assert_eq!(away.history.incidents(at(0), at(99)), wanted);
    assert_eq!(away.history.incidents(at(30), at(99)), wanted[..1]);
}

#[test]
fn an_outage_behind_a_dependency_that_vanishes_has_recovered_only_if_its_check_is_up() {
    let outage = Incident::new(1, subject("shop"), "".into(), at(10));
    let dependent_outages = vec![Incident { is_dependent: true, ..outage }];
    let before = Record { dependent_outages, ..record(Unreachable) };

    for (state, end) in [(Unreachable, (Some(at(99)), true)), (Up, (Some(at(50)), false))] {
        let node = Node::new();
        node.history.note_incidents(&before, &record(state), at(99));
        let archived = node.history.incidents(at(0), at(99));
        assert_eq!((archived[0].ended, archived[0].is_withdrawn), end);
    }
}

#[test]
fn large_outages_do_not_displace_the_earlier_incidents_of_a_check() {
    let ended = |name: &str, number: u64, second: u64| Incident {
        ended: Some(at(second + 60)),
        ..Incident::new(number, subject(name), "r".repeat(200).into(), at(second))
    };
    let earlier: Vec<_> = (0..3).map(|day| ended("shop", day, day * DAY)).collect();
    // On each of three later days, 1000 other checks fail. That makes 3000 incidents, but the
    // archive keeps at most 2000.
    let outages =
        (0..3000).map(|it| ended(&format!("c{}", it % 1000), 10 + it, (5 + it / 1000) * DAY));
    let incidents = earlier.iter().cloned().chain(outages).collect();

    let mut node = Node::new();
    node.history.note_incidents(&record(Up), &Record { incidents, ..record(Up) }, at(9 * DAY));
    node.history.save(at(9 * DAY)).unwrap();
    node.restart();

    assert_eq!(node.history.incidents(at(0), at(4 * DAY)), earlier);
    assert!((1000..=2000).contains(&node.history.incidents(at(0), at(9 * DAY)).len()));
}

#[test]
fn the_files_of_a_backup_are_merged_and_their_names_are_not_used_as_paths() {
    let saved = Node::new();
    for day in 0..8 {
        saved.count_and_save(day * DAY..day * DAY + 60, Down);
    }
    let read = |path: PathBuf| {
        (path.file_name().unwrap().to_str().unwrap().to_owned(), fs::read(&path).unwrap())
    };
    let entries = fs::read_dir(saved.home.path().join("uptime")).unwrap();
    let mut files: UptimeFiles = entries.map(|entry| read(entry.unwrap().path())).collect();
    for name in ["../state", "day-../../state.v1", "day-20009.v1", "incidents.v1"] {
        files.insert(name.to_owned(), b"damaged".to_vec());
    }

    let mut node = Node::new();
    node.count_and_save(HOUR..HOUR + 30, Up);
    node.history.restore(&files).unwrap();
    node.restart();

    assert_eq!(node.uptime("shop", 0..10 * DAY), (30, 8 * 60));
    assert_eq!(fs::read_dir(node.home.path()).unwrap().count(), 1);
}
