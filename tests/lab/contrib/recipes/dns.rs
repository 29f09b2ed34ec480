//! Tests the pair of DNS servers from dns.md on machines with systemd. The script
//! tests/tools/lab/dns runs the scenarios.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

#[test]
fn nodes_that_use_their_own_floating_name_server_resolve_names_after_each_fault() {
    await_room(weights::THREE_INITS);
    if require(&["dnsmasq", "python3", "nft"]).is_none() || Machine::alone("systemd").is_none() {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/dns");
    let printed = run(&[], [script, QUORATE]).printed();
    assert!(printed.contains("ok: 4 faults"), "{printed}");
}
