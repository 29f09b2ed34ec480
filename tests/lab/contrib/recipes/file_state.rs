//! Tests the recipe for SQLite from file-state.md on machines with systemd. The script
//! tests/tools/lab/file-state runs the scenarios.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

#[test]
fn a_copied_sqlite_file_loses_rows_only_in_a_power_cut_and_that_loss_is_reported() {
    await_room(weights::THREE_INITS);
    if require(&["sqlite3", "sshd", "python3", "nft"]).is_none()
        || Machine::alone("systemd").is_none()
    {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/file-state");
    let printed = run(&[], [script, QUORATE]).printed();
    assert!(printed.contains("ok: 4 scenarios"), "{printed}");
}
