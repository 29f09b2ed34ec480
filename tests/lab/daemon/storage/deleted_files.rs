//! Tests that a running daemon recreates, without a signal, the files that a cleanup job or
//! logrotate has removed.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;

#[test]
fn a_deleted_control_socket_is_recreated_and_is_removed_again_at_exit() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let socket = cluster.nodes[0].socket();

    fs::remove_file(&socket).unwrap();
    // Exit code 69 means that the daemon does not answer.
    assert_eq!(cluster.nodes[0].ask(&["is-master"]).code, 69);
    eventually("the daemon answers again", || {
        (cluster.nodes[0].ask(&["is-master"]).code == 0).then_some(())
    });

    cluster.stop("alpha");
    assert!(!socket.exists());
}

#[test]
fn the_acting_log_continues_in_a_new_file_after_it_is_renamed() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let path = cluster.nodes[0].acting_log();
    let old = path.with_extension("1");

    fs::rename(&path, &old).unwrap();
    let lines = |path| whole_lines(path).unwrap_or_default();
    eventually("the daemon writes to a new log", || {
        lines(&path).contains(" extend ").then_some(())
    });
    cluster.stop("alpha");

    // The log records the periods in which the node is master. The test has rotated it in the
    // middle of such a period, so the new file must start with a `continue` line.
    let new = lines(&path);
    assert!(new.lines().next().unwrap().contains(" continue 0 0 alpha "), "{new}");
    assert!(new.contains(" end ") && new.contains(" boot="), "{new}");

    // Put the rotated log and the new one back into a single file. At the end of each test, the
    // harness checks the logs for two masters at the same time, and it reads only one file per
    // node.
    fs::write(&path, lines(&old) + &new).unwrap();
}
