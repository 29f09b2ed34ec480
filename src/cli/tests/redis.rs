//! Tests of how `quorate redis` reads its files and replies, and ranks copies. Its tasks are tested
//! with real servers, in `tests/lab/contrib/recipes/redis.rs`.

use std::fs;
use std::time::Duration;

use crate::commands::redis::client::{RedisError, read_reply};
use crate::commands::redis::dataset::{Dataset, EpochMark, ServerInfo};
use crate::commands::redis::settings::RedisSettings;

const EMPTY_REPLICA: &str = "uptime_in_seconds:500\r\nloading:0\r\nrole:slave\r\n\
                             master_link_down_since_seconds:-1\r\nmaster_repl_offset:0\r\n";

/// Returns a replica that has never had a link. `fields` take precedence over its own.
fn dataset(fields: &str, mark: &str) -> Dataset {
    let info = ServerInfo::parse(&format!("{fields}\r\n{EMPTY_REPLICA}")).unwrap();
    Dataset { info, mark: EpochMark::parse(mark).unwrap_or_default() }
}

fn settings(lines: &str, directives: &[u8]) -> Result<RedisSettings, String> {
    let place = tempfile::tempdir().unwrap();
    let config = place.path().join("server.conf");
    let file = place.path().join("redis.conf");
    fs::write(&config, directives).unwrap();
    fs::write(&file, format!("config={}\n{lines}", config.display())).unwrap();
    RedisSettings::read(&file)
}

#[test]
fn a_position_is_the_epoch_and_the_offset_and_counts_keys() {
    assert_eq!(dataset("", "").position("alpha"), 0);
    assert_eq!(dataset("db3:keys=1,expires=0", "").position("alpha"), 1);
    assert_eq!(dataset("master_repl_offset:70", "3 9 bravo").position("alpha"), (3 << 44) + 70);
}

#[test]
fn a_replica_that_has_forgotten_its_offset_ranks_half_an_epoch_below_the_last_primary() {
    let copy = dataset("", "3 9 bravo");
    assert_eq!(copy.position("bravo"), 3 << 44);
    assert_eq!(copy.position("alpha"), 5 << 43);
}

#[test]
fn a_former_replica_waits_for_two_minutes_even_if_the_clock_has_been_set() {
    let waits = |node, uptime_s: i64, since_boot_s| {
        dataset(&format!("uptime_in_seconds:{uptime_s}"), "3 9 bravo")
            .awaits_last_primary(node, Duration::from_secs(since_boot_s))
    };

    assert!(waits("alpha", 119, 900));
    assert!(waits("alpha", 90_000, 119));
    assert!(!waits("alpha", 120, 120));
    assert!(!waits("alpha", -90_000, 120));
    assert!(!waits("bravo", 1, 1));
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
    for field in ["role", "loading", "master_repl_offset", "uptime_in_seconds"] {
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
        assert!(matches!(read_reply(&mut reply), Err(RedisError::Unanswered(_))));
    }
}

#[test]
fn a_huge_value_is_truncated() {
    let reply = format!("*1\r\n$3000000\r\n{}\r\n", "x".repeat(3_000_000));
    assert_eq!(read_reply(&mut reply.as_bytes()).unwrap().len(), 1 << 20);
}

#[test]
fn the_last_value_of_a_directive_counts() {
    let directives = b"port 1\nreplicaof 127.0.0.1 1\n\nport  7000\n# port 2\n\
                       requirepass \"caf\xe9\"\nreplicaof 192.0.2.1 7000\nreplica-serve-stale-data no";
    let read = settings("# Both.\nservers='alpha ::1'", directives).unwrap();

    assert_eq!(read.servers, ["alpha", "::1"]);
    assert_eq!(read.port, 7000);
    assert_eq!(read.password, b"caf\xe9");
    assert!(!read.starts_detached);
    assert!(!read.serves_stale_data);
}

#[test]
fn the_password_may_be_in_the_variable_of_either_client() {
    for name in ["REDISCLI_AUTH", "VALKEYCLI_AUTH"] {
        let read = settings(&format!("servers=alpha\n{name}=secret"), b"").unwrap();
        assert_eq!(read.password, b"secret", "{name}");
    }
}

#[test]
fn cli_may_name_a_standard_client_but_no_wrapper() {
    let place = tempfile::tempdir().unwrap();
    let folder = place.path().display();
    fs::write(place.path().join("redis-cli"), "#!/bin/sh\n").unwrap();
    fs::write(place.path().join("valkey-cli"), "\x7fELF").unwrap();
    let refusal = |cli| settings(&format!("servers=alpha\nPATH={folder}\ncli={cli}"), b"").err();

    for cli in ["valkey-cli", "redis6-cli", "/nonexistent/redis-cli"] {
        assert_eq!(refusal(cli), None);
    }
    let script = format!("{folder}/redis-cli");
    for cli in ["with-tls", "'valkey-cli --tls'", "redis-cli", &script] {
        assert!(refusal(cli).unwrap().contains("remove `cli`"), "{cli}");
    }
}
