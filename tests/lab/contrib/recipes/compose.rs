//! Tests the Docker Compose recipe of services.md with real Docker, on machines with systemd.
//!
//! The script tests/tools/lab/compose runs the scenarios. It can inject more faults than are used
//! here.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

#[test]
fn a_former_master_stops_its_containers_whatever_has_become_of_the_compose_file() {
    play(&["renamed_service", "typo", "anonymous_volume", "reboot"]);
}

/// R309, R311
#[test]
fn the_step_of_each_refusal_can_be_pasted_and_a_shutdown_is_not_awaited() {
    play(&["refused_programs", "stopped_docker", "failed_stop_at_shutdown"]);
}

fn play(faults: &[&str]) {
    await_room(weights::THREE_INITS);
    if require(&["mmdebstrap", "python3", "nft"]).is_none() || Machine::alone("systemd").is_none() {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/compose");
    let printed = run(&[], [script, QUORATE].iter().chain(faults)).printed();
    assert!(printed.contains(&format!("ok: {} faults", faults.len())), "{printed}");
}
