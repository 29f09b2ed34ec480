//! Tests of how `quorate redis` reads replies, and ranks copies. Its tasks are tested
//! with real servers, in `tests/lab/contrib/recipes/redis.rs`.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use crate::client::{RedisError, read_reply};
use crate::dataset::{Dataset, EpochMark, ServerInfo};
use crate::kept_dump::KeptDump;
use crate::promotion::{self, Obstacle, Verdict};

const EMPTY_REPLICA: &str = "run_id:1\r\nuptime_in_seconds:500\r\nloading:0\r\nrole:slave\r\n\
                             master_link_down_since_seconds:-1\r\nmaster_repl_offset:0\r\n\
                             master_replid:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\n";

/// Returns a replica that has never had a link. `fields` take precedence over its own.
fn dataset(fields: &str, mark: &str) -> Dataset {
    let info = ServerInfo::parse(&format!("{fields}\r\n{EMPTY_REPLICA}")).unwrap();
    Dataset { info, mark: EpochMark::parse(mark).unwrap_or_default() }
}

#[test]
fn a_position_is_the_epoch_and_the_offset_and_counts_keys() {
    assert_eq!(dataset("", "").position("alpha"), 0);
    assert_eq!(dataset("db3:keys=1,expires=0", "").position("alpha"), 1);
    assert_eq!(dataset("master_repl_offset:70", "3 9 bravo").position("alpha"), (3 << 44) + 70);
}

#[test]
fn a_forgotten_offset_ranks_first_in_its_epoch_on_the_last_primary_and_last_on_a_replica() {
    for estimate in [0, 103_667] {
        let ranking = [
            copy("aof", estimate, "3 9 bravo").position("alpha"),
            copy("linked", 0, "3 9 bravo").position("alpha"),
            copy("linked", 1 << 42, "3 9 bravo").position("alpha"),
            copy("aof", estimate, "3 9 bravo").position("bravo"),
            copy("aof", estimate, "4 10 bravo").position("alpha"),
        ];
        assert!(ranking.is_sorted_by(|lower, higher| lower + (1 << 30) < *higher), "{ranking:?}");
    }
}

/// Returns the copy of a server in `state`.
fn copy(state: &str, offset: u64, mark: &str) -> Dataset {
    let fields = match state {
        "primary" => "role:master\r\nmaster_link_down_since_seconds:",
        "demoted" => "repl_backlog_active:1",
        "linked" => "master_link_down_since_seconds:3",
        // The servers in the other states have restarted.
        "snapshot" => "",
        "just-started" => "uptime_in_seconds:5",
        "offsetless" => "slave_repl_offset:1",
        "aof" => "slave_repl_offset:1\r\naof_enabled:1\r\naof_current_size:500",
        "other-aof" => "slave_repl_offset:1\r\naof_enabled:1\r\naof_current_size:900",
        _ => panic!("{state} is no state"),
    };
    dataset(&format!("{fields}\r\nmaster_repl_offset:{offset}\r\ndb0:keys=9,expires=0"), mark)
}

/// Returns the verdict on the first of `servers`, which is that of `node`. A server is written as
/// `STATE OFFSET [MARK]`, and by default has the epoch in which alpha was the primary.
fn verdict(node: &str, servers: &str) -> Verdict {
    let mut answers =
        servers.split(", ").map(|server| match server.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["silent"] => Err(RedisError::NotListening(String::new())),
            ["frozen"] => Err(RedisError::Unanswered(String::new())),
            ["empty"] => Ok(dataset("slave_repl_offset:1", "")),
            [state, offset] => Ok(copy(state, offset.parse().unwrap(), "3 9 alpha")),
            [state, offset, mark] => Ok(copy(state, offset.parse().unwrap(), mark)),
            _ => panic!("{server} is no server"),
        });
    let own = answers.next().unwrap().unwrap();
    let others: Vec<_> = answers.map(|answer| ("host", answer)).collect();
    promotion::decide(&own, node, Duration::from_mins(15), None, &others)
}

#[test]
fn a_copy_is_promoted_only_if_no_other_may_be_newer() {
    let cases = [
        // No server has forgotten its offset.
        ("bravo", "linked 70, silent", "promoted"),
        ("alpha", "snapshot 70, linked 70", "promoted, or its twin"),
        ("alpha", "snapshot 70, linked 50", "promoted"),
        ("alpha", "snapshot 50, linked 70", "behind"),
        ("alpha", "snapshot 50, snapshot 60, snapshot 70", "behind"),
        ("alpha", "snapshot 70, snapshot 5 4 10 bravo", "behind"),
        ("alpha", "snapshot 70, snapshot 5 3 10 bravo", "behind"),
        ("bravo", "snapshot 50, primary 70", "behind the primary"),
        // The primary has loaded an AOF. Redis 8 then estimates an offset.
        ("alpha", "aof 0, linked 50", "probably ahead, no position"),
        ("alpha", "aof 40, linked 50", "probably ahead, no position"),
        ("alpha", "aof 70, linked 50", "promoted"),
        ("alpha", "aof 0, linked 50 2 8 bravo", "promoted"),
        ("alpha", "aof 1641, other-aof 103667", "promoted"),
        ("alpha", "aof 0, other-aof 0 4 10 bravo", "behind"),
        // A replica has loaded an AOF.
        ("bravo", "other-aof 103667, aof 1641", "incomparable, no position"),
        ("bravo", "other-aof 0, aof 0, empty", "incomparable, no position"),
        ("bravo", "aof 90, linked 50, empty", "incomparable, no position"),
        ("bravo", "aof 0, empty", "promoted"),
        ("alpha", "demoted 70, aof 90", "promoted"),
        ("alpha", "snapshot 70, aof 0", "incomparable, no position"),
        // A snapshot from before the first replica has connected.
        ("alpha", "offsetless 0, linked 50", "incomparable, no position"),
        // A restored dump, and a new installation.
        ("bravo", "aof 0, aof 0, aof 0", "promoted, or its twin"),
        ("alpha", "aof 0 none, other-aof 0 none, empty", "promoted, or its twin"),
        ("alpha", "empty, empty", "promoted, or its twin"),
        // The primary has lost its data, and only the newest of the other copies may profit.
        ("alpha", "empty, linked 70, linked 70", "behind"),
        ("alpha", "empty, linked 70, snapshot 50", "behind"),
        ("alpha", "empty, linked 50, linked 70", "behind, no position"),
        ("alpha", "empty, linked 50, aof 0", "behind, no position"),
        ("alpha", "empty, aof 0, other-aof 0", "behind, no position"),
        ("alpha", "empty, aof 0", "behind"),
        ("alpha", "empty, snapshot 50, silent", "behind, no position"),
        // Another server does not answer.
        ("alpha", "empty, silent", "empty, no position"),
        ("alpha", "just-started 50, silent", "waits"),
        ("alpha", "just-started 50 none, silent", "promoted"),
        ("alpha", "snapshot 50, silent", "promoted"),
        ("alpha", "demoted 50, silent", "promoted"),
        ("alpha", "aof 0, silent", "promoted, no position"),
        ("alpha", "aof 0, silent, other-aof 0", "promoted"),
        ("alpha", "aof 0", "promoted"),
        ("alpha", "aof 0, frozen", "unreadable, no position"),
        ("bravo", "just-started 50, silent", "waits"),
        ("bravo", "just-started 50, silent, linked 40", "waits, no position"),
        ("bravo", "snapshot 50, silent", "promoted"),
    ];

    for (node, servers, expected) in cases {
        let Verdict { obstacle, withholds_position, has_twin } = verdict(node, servers);
        let outcome = match obstacle {
            None if has_twin => "promoted, or its twin",
            None => "promoted",
            Some(Obstacle::BehindPrimary(_)) => "behind the primary",
            Some(Obstacle::Unreadable(..)) => "unreadable",
            Some(Obstacle::Behind(_)) => "behind",
            Some(Obstacle::ProbablyAhead(_)) => "probably ahead",
            Some(Obstacle::Incomparable(_)) => "incomparable",
            Some(Obstacle::EmptyBesideSilent(_)) => "empty",
            Some(Obstacle::AwaitsSilent(_)) => "waits",
        };
        let position = if withholds_position { ", no position" } else { "" };
        assert_eq!(format!("{outcome}{position}"), expected, "{node}: {servers}");
    }
}

#[test]
fn a_restarted_server_waits_for_two_minutes_even_if_the_clock_has_been_set() {
    let waits = |uptime_s: i64, since_boot_s| {
        dataset(&format!("uptime_in_seconds:{uptime_s}"), "3 9 bravo").awaits_silent_servers(
            "alpha",
            Duration::from_secs(since_boot_s),
            None,
        )
    };

    assert!(waits(119, 900));
    assert!(waits(90_000, 119));
    assert!(!waits(120, 120));
    assert!(!waits(-90_000, 120));
}

#[test]
fn only_a_last_primary_whose_snapshot_has_its_last_write_does_not_wait() {
    let snapshot = copy("just-started", 70, "3 9 alpha");
    let waits = |node, last_write| snapshot.awaits_silent_servers(node, Duration::ZERO, last_write);
    let saved = snapshot.position("alpha");

    assert!(!waits("alpha", Some(saved)));
    assert!(waits("alpha", Some(saved + 1)));
    assert!(waits("alpha", None));
    assert!(waits("bravo", Some(saved)));

    let before_first_promotion = copy("just-started", 0, "");
    assert!(before_first_promotion.awaits_silent_servers("alpha", Duration::ZERO, Some(saved)));
}

#[test]
fn the_epoch_rises_with_the_term_by_one_to_a_hundred() {
    let next = |term| EpochMark::parse("3 9 bravo").unwrap().next(term, "alpha").to_string();
    assert_eq!([2, 14, 70_000].map(next), ["4 2 alpha", "8 14 alpha", "103 70000 alpha"]);
}

#[test]
fn a_value_that_a_client_has_written_is_no_mark() {
    for value in ["", "3 9", "3 9 a b", "0 9 a", "03 9 a", "+3 9 a", "3 -9 a", "1000000 9 a"] {
        assert_eq!(EpochMark::parse(value), None, "{value}");
    }
}

#[test]
fn only_a_connected_replica_with_another_offset_lags() {
    let lags = |replica| {
        let fields = format!("master_repl_offset:70\r\nslave0:ip=::1,{replica},lag=0");
        dataset(&fields, "").info.has_lagging_replica
    };

    assert!(lags("state=online,offset=7"));
    assert!(!lags("state=online,offset=70"));
    assert!(!lags("state=wait_bgsave,offset=0"));
}

#[test]
fn info_without_a_required_field_is_rejected() {
    for field in ["run_id", "role", "loading", "master_repl_offset", "uptime_in_seconds"] {
        assert!(ServerInfo::parse(&EMPTY_REPLICA.replace(field, "other")).is_none(), "{field}");
    }
}

#[test]
fn a_reply_counts_only_if_it_is_complete() {
    let role = b"*3\r\n$6\r\nmaster\r\n:70\r\n*1\r\n*2\r\n$-1\r\n$2\r\n70\r\n";
    assert_eq!(read_reply(&mut &role[..]).unwrap(), "master");

    let truncated = (0..role.len()).map(|length| &role[..length]);
    let malformed = ["HTTP/1.1 400\r\n", "$1\r\nab\r\n", "*-2\r\n", "$99999999999999\r\n", "é\r\n"];
    for mut reply in truncated.chain(malformed.map(str::as_bytes)) {
        assert_matches!(read_reply(&mut reply), Err(RedisError::Unanswered(_)));
    }
}

#[test]
fn a_huge_value_is_truncated() {
    let reply = format!("*1\r\n$3000000\r\n{}\r\n", "x".repeat(3_000_000));
    assert_eq!(read_reply(&mut reply.as_bytes()).unwrap().len(), 1 << 20);
}

#[test]
fn a_dump_is_kept_unless_the_master_is_known_to_have_its_writes() {
    let promoted = |fork: u64| {
        let ids = format!("master_replid:{}\r\nmaster_replid2:{}", "b".repeat(40), "a".repeat(40));
        dataset(&format!("role:master\r\n{ids}\r\nsecond_repl_offset:{fork}"), "4 10 alpha")
    };
    let reason = |node, state, master: Option<Dataset>| {
        copy(state, 70, "3 9 alpha").reason_to_keep(node, master.as_ref())
    };

    assert_eq!(reason("bravo", "snapshot", Some(promoted(71))), None);
    assert_eq!(reason("bravo", "snapshot", Some(promoted(70))), Some(KeptDump::Newer));
    assert_eq!(reason("bravo", "linked", Some(promoted(70))), Some(KeptDump::Doubtful));
    assert_eq!(reason("alpha", "snapshot", Some(promoted(70))), Some(KeptDump::Doubtful));
    assert_eq!(reason("bravo", "snapshot", None), Some(KeptDump::Doubtful));

    let other = |state, offset, mark| Some(copy(state, offset, mark));
    assert_eq!(reason("bravo", "aof", other("primary", 90, "3 9 alpha")), None);
    assert_eq!(reason("bravo", "linked", other("linked", 70, "3 9 alpha")), None);
    assert!(reason("bravo", "linked", other("snapshot", 50, "3 9 alpha")).is_some());
    assert!(reason("bravo", "aof", other("primary", 90, "9 15 alpha")).is_some());
    assert_eq!(dataset("", "").reason_to_keep("bravo", None), None);
}

#[test]
fn a_dump_is_kept_once_and_only_if_another_history_has_replaced_it() {
    let folder = tempfile::tempdir().unwrap();
    let dump = folder.path().join("dump.rdb");
    let server = |id: &str| dataset(&format!("master_replid:{}", id.repeat(40)), "").info;
    let replace = |text: &str| {
        fs::write(folder.path().join("temp"), text).unwrap();
        fs::rename(folder.path().join("temp"), &dump).unwrap();
    };
    let files = || fs::read_dir(folder.path()).unwrap().count();

    replace("first");
    KeptDump::Doubtful.prepare(&dump, &server("a")).unwrap();
    assert_eq!(KeptDump::settle(&dump, &server("a")).unwrap(), None);
    assert_eq!(files(), 1);

    for (old, new, expected) in [("a", "b", "first"), ("b", "c", "b")] {
        KeptDump::Doubtful.prepare(&dump, &server(old)).unwrap();
        replace(new);
        let kept = KeptDump::settle(&dump, &server(new)).unwrap().unwrap();
        assert_eq!(fs::read_to_string(kept).unwrap(), expected);
        assert_eq!(files(), 2);
    }
}
