//! Tests containers as programs, with real Docker and Podman on three machines.
//!
//! The script tests/tools/lab/engines/run has the cases. It can combine each with more engines, inits
//! and releases than are used here.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

/// R318
#[test]
fn a_container_behaves_like_a_program() {
    play("", "output_and_signal exit_code term files_and_volumes disposable without_root");
}

/// R318
#[test]
fn a_container_dies_with_the_lease_whatever_its_engine_does() {
    let cuts = "cut_with_frozen_engine cut_with_stopped_runner cut_during_a_start";
    play("--init=openrc", &format!("{cuts} transfer_with_frozen_engine stopped_engine reboot"));
}

/// R142, R319
#[test]
fn a_follower_is_ready_only_with_engine_and_image_and_runs_no_container() {
    play("", "frozen_engine_of_follower fetched_image stray_on_follower bad_image");
}

/// R318
#[test]
fn compose_keeps_its_order_whatever_has_become_of_its_file() {
    let order = "dependencies stop_during_a_migration changed_file";
    play("--line=compose", &format!("{order} deploy_by_hand files_and_volumes reboot"));
}

/// R318
#[test]
fn podman_runs_the_same_line() {
    play("--engine=podman", "output_and_signal files_and_volumes cut_cable killed_supervisor");
}

/// R309, R311
#[test]
fn work_that_would_escape_is_noticed_and_a_shutdown_is_not_awaited() {
    play("", "scripts refused_units failed_stop_at_shutdown");
}

fn play(options: &str, cases: &str) {
    await_room(weights::THREE_INITS);
    if require(&["mmdebstrap", "python3", "nft"]).is_none() || Machine::alone("systemd").is_none() {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/engines/run");
    let words = options.split_whitespace().chain(cases.split(' '));
    let printed = run(&[], [script, QUORATE].into_iter().chain(words)).printed();
    assert!(printed.contains(&format!("ok: {} cases", cases.split(' ').count())), "{printed}");
}
