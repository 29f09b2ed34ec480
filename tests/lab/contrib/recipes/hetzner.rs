//! The recipe of contrib/hetzner on three nodes, against a mock of the API. tests/tools/lab/hetzner
//! does the work, and has more cases.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::support::command::{QUORATE, run};

#[test]
fn a_floating_ip_follows_the_master_despite_errors_and_a_late_request() {
    // Where an init can boot, this process is root and may create namespaces.
    if require(&["python3", "nft"]).is_none() || Machine::alone("systemd").is_none() {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/hetzner");
    let printed =
        run(&[], [script, QUORATE, "id_of_another_server", "errors", "late_request"]).printed();
    assert!(printed.contains("ok: 3 cases"), "{printed}");
}
