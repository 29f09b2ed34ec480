//! Tests the recipe in contrib/hetzner on three nodes, against a mock of the Hetzner API.
//!
//! The script tests/tools/lab/hetzner runs the scenarios. It has more cases than are used here.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

#[test]
fn a_floating_ip_follows_the_master_despite_errors_and_a_late_request() {
    await_room(weights::THREE_INITS);
    // The test script needs root and the right to create namespaces. Booting a test machine needs
    // the same, so it serves here only to find out whether they are available.
    if require(&["python3", "nft"]).is_none() || Machine::alone("systemd").is_none() {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/hetzner");
    let printed =
        run(&[], [script, QUORATE, "id_of_another_server", "errors", "late_request"]).printed();
    assert!(printed.contains("ok: 3 cases"), "{printed}");
}
