//! Tests that the installer refuses an upgrade beside a release that is too old, and only then.

use std::path::Path;

use super::eventually;
use super::host::Host;
use crate::lab::support::previous_release::{PREVIOUS, TOO_OLD, program};

const WAY_FORWARD: &str = "upgrade all nodes to 2.0.0 first, or stop all nodes";

#[test]
fn a_node_that_is_too_old_is_upgraded_only_when_its_daemon_is_stopped() {
    let Some(too_old) = program(TOO_OLD) else { return };
    let Some(host) = host_with(&too_old, &too_old) else { return };
    host.start();

    let before = (host.daemon_pid(), host.tree());
    for flags in ["", "--force"] {
        host.install(flags).refused(75, &["this node runs", WAY_FORWARD, "Nothing was changed"]);
    }
    assert_eq!((host.daemon_pid(), host.tree()), before);

    host.machine.order("stop", "quorate");
    host.install("").printed();
    host.machine.must("cmp /opt/release/quorate /usr/local/bin/quorate");
}

#[test]
fn a_peer_that_is_too_old_prevents_the_upgrade_of_a_daemon_with_an_init_file_of_its_own() {
    let (Some(previous), Some(too_old)) = (program(PREVIOUS), program(TOO_OLD)) else { return };
    let Some(host) = host_with(&previous, &too_old) else { return };
    host.start_others();
    host.machine.define("byhand", "exec /usr/local/bin/quorate serve");
    host.machine.order("start", "byhand");
    host.make_alpha_master();

    host.install("").refused(75, &["another node runs", WAY_FORWARD, "Nothing was changed"]);
    host.machine.must("cmp /opt/installed /usr/local/bin/quorate");
}

#[test]
fn a_node_among_peers_of_the_previous_release_is_upgraded() {
    let Some(previous) = program(PREVIOUS) else { return };
    let Some(host) = host_with(&previous, &previous) else { return };
    host.start_others();
    host.start();
    host.make_alpha_master();

    let printed = host.install("").printed();
    assert!(printed.contains("the daemon is running again"), "{printed}");
    eventually("alpha has rejoined", || host.ask("status --json").stdout.contains(r#""have":3"#));
}

/// Creates a cluster without starting it. alpha has the program `own` installed, and the other
/// nodes have the program `peers`.
fn host_with(own: &Path, peers: &Path) -> Option<Host> {
    let host = Host::with("systemd")?;
    host.machine.install("opt/installed", own);
    host.machine.install("opt/quorate", peers);
    host.install("--binary /opt/installed").printed();
    host.create_cluster();
    Some(host)
}
