//! The recipe of contrib/postgres, typed from its page on three machines with systemd.
//! contrib/lab/postgres does the work, and has many more faults.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::support::command::{QUORATE, run};

#[test]
fn postgresql_keeps_every_commit_through_a_crowded_transfer_and_a_lost_primary() {
    if require(&["pg_createcluster", "pgbouncer", "python3", "nft"]).is_none()
        || Machine::alone("systemd").is_none()
    {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib/lab/postgres");
    let printed =
        run(&[], [script, QUORATE, "three", "full_connections", "lagging_standby"]).printed();
    assert!(printed.contains("ok: 2 faults, 0 of "), "{printed}");
}
