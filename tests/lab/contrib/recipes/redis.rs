//! Tests the recipe in contrib/redis by running the commands of its page on machines with systemd.
//!
//! The script tests/tools/lab/redis runs the scenarios. It can inject more faults than are used
//! here.

use super::inits::Machine;
use crate::lab::support::network::require;
use crate::lab::support::weights;
use crate::support::command::{QUORATE, run};
use crate::support::load::await_room;

#[test]
fn redis_keeps_its_keys_when_a_server_returns_empty_or_outdated_or_refuses_writes() {
    await_room(weights::THREE_INITS);
    if require(&["redis-server", "python3", "nft"]).is_none() || Machine::alone("systemd").is_none()
    {
        return;
    }

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/redis");
    let faults = ["restarted_replica", "empty_primary", "outdated_copy", "failed_snapshot"];
    let printed = run(&[], [script, QUORATE, "two"].into_iter().chain(faults)).printed();
    assert!(printed.contains("ok: 4 faults"), "{printed}");
}
