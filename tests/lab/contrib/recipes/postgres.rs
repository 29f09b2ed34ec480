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

#[test]
fn postgresql_keeps_every_commit_despite_full_connections_a_lost_primary_and_mistakes() {
    await_room(weights::POSTGRESQL);
    if require(&["pg_createcluster", "pgbouncer", "python3", "nft"]).is_none()
        || Machine::alone("systemd").is_none()
    {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/postgres");
    let faults = [
        "full_connections",
        "lagging_standby",
        "promoted_by_hand",
        "files_beside_tablespace",
        "interrupted_rewind",
    ];
    // Other tests run at the same time, and can delay the probes of a sound server.
    let line = ["env", "QUORATE_LAB_PROBE_TIMEOUT=1m", script, QUORATE, "three"];
    let printed = run(&[], line.into_iter().chain(faults)).printed();
    assert!(printed.contains("ok: 5 faults, 0 of "), "{printed}");
}
