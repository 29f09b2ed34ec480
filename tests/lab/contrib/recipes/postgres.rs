//! Tests the recipe in contrib/postgres by running the commands of its page on three machines with
//! systemd.
//!
//! The script tests/tools/lab/postgres runs the scenarios. It can inject many more faults than are
//! used here.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/postgres");
/// Other tests run at the same time, and can delay the probes of a sound server.
const PATIENT_PROBES: &str = "QUORATE_LAB_PROBE_TIMEOUT=1m";
/// The lab stage installs the newest version here.
const NEWEST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/postgresql");

#[test]
fn postgresql_keeps_every_commit_despite_full_connections_a_lost_primary_and_mistakes() {
    await_room(weights::POSTGRESQL);
    if require(&["pg_createcluster", "pgbouncer", "python3", "nft"]).is_none()
        || Machine::alone("systemd").is_none()
    {
        return;
    }

    let faults = [
        "full_connections",
        "lagging_standby",
        "promoted_by_hand",
        "files_beside_tablespace",
        "interrupted_rewind",
    ];
    let line = ["env", PATIENT_PROBES, SCRIPT, QUORATE, "three"];
    let printed = run(&[], line.into_iter().chain(faults)).printed();
    assert!(printed.contains("ok: 5 faults, 0 of "), "{printed}");
}

#[test]
fn a_standby_that_was_cut_off_for_a_minute_is_promoted_only_if_it_lacks_no_commit() {
    play("", &["two", "quiet_standby", "complete_standby"]);
}

/// The seed has a transfer, a partition and a restart.
#[test]
fn three_postgresql_servers_keep_every_commit_under_random_faults() {
    if require(&[&format!("{NEWEST}/bin/postgres")]).is_some() {
        play(NEWEST, &["three", "random", "3000", "1"]);
    }
}

/// The seed has closed ports, a transfer, a lost data directory and a shutdown.
#[test]
fn two_postgresql_servers_lose_only_what_the_page_allows_under_random_faults() {
    play("", &["two", "random", "2001", "1"]);
}

/// An empty `prefix` selects Debian's version.
fn play(prefix: &str, arguments: &[&str]) {
    await_room(weights::POSTGRESQL);
    if require(&["pg_createcluster", "python3", "nft"]).is_none()
        || Machine::alone("systemd").is_none()
    {
        return;
    }

    let version = format!("QUORATE_LAB_POSTGRES={prefix}");
    let line = ["env", &version, PATIENT_PROBES, SCRIPT, QUORATE];
    let printed = run(&[], line.iter().chain(arguments)).printed();
    assert!(printed.contains("\nok: "), "{printed}");
}
