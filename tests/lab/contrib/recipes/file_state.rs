//! Tests the recipe for SQLite from file-state.md. The script tests/tools/lab/file-state runs the
//! scenarios.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

/// R332
#[test]
fn a_busy_application_moves_without_a_loss_and_an_idle_file_is_not_copied() {
    play("openrc", &["planned_moves", "idle_database", "planned_reboot", "lost_file"]);
}

/// R331
#[test]
fn the_rows_that_a_power_cut_loses_are_told_once() {
    play("openrc", &["power_cut", "master_boots_last"]);
}

#[test]
fn a_failed_copy_and_a_damaged_file_are_reported_and_can_be_repaired() {
    play("systemd", &["replaced_machine", "damaged_file"]);
}

fn play(init: &'static str, scenarios: &[&str]) {
    await_room(weights::THREE_INITS);
    if require(&["sqlite3", "sshd", "busybox", "python3", "nft"]).is_none()
        || Machine::alone(init).is_none()
    {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/file-state");
    let line = [&[script, QUORATE], scenarios, &["--init", init]].concat();
    let printed = run(&[], line).printed();
    assert!(printed.contains(&format!("ok: {} scenarios", scenarios.len())), "{printed}");
}
