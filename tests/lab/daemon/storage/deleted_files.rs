//! Files of a running daemon that a cleaner or logrotate removed return without a signal.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;

#[test]
fn a_control_socket_that_was_removed_is_there_again_and_is_not_left_behind() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let socket = cluster.nodes[0].socket();
    fs::remove_file(&socket).unwrap();
    assert_eq!(cluster.nodes[0].ask(&["is-master"]).code, 69);
    eventually("the daemon answers again", || {
        (cluster.nodes[0].ask(&["is-master"]).code == 0).then_some(())
    });
    cluster.stop("alpha");
    assert!(!socket.exists());
}

#[test]
fn an_acting_log_that_was_renamed_goes_on_in_a_new_file() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let path = cluster.nodes[0].acting_log();
    let old = path.with_extension("1");
    fs::rename(&path, &old).unwrap();
    let lines = |path| whole_lines(path).unwrap_or_default();
    eventually("it is written on", || lines(&path).contains(" extend ").then_some(()));
    cluster.stop("alpha");
    let new = lines(&path);
    assert!(new.lines().next().unwrap().contains(" continue 0 0 alpha "), "{new}");
    assert!(new.contains(" end ") && new.contains(" boot="), "{new}");
    // The checker of every cluster reads one file.
    fs::write(&path, lines(&old) + &new).unwrap();
}
