//! A state on a machine with another machine id.

use std::fs;

use crate::lab::support::network::Holder;
use crate::support::cloning::{RENEW, copy};
use crate::support::cluster::Cluster;
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::told;

/// A machine whose machine-id is another than here.
fn other_machine(cluster: &Cluster) -> Option<Holder> {
    let holder = Holder::try_new(&["--mount"])?;
    let id = cluster.place().join("machine-id");
    fs::write(&id, "0123456789abcdef0123456789abcdef\n").unwrap();
    must(&holder.prefix, "mount -t tmpfs other /etc");
    must(&holder.prefix, &format!("cp {} /etc/machine-id", id.display()));
    Some(holder)
}

/// F64
#[test]
fn a_clone_on_another_machine_refuses_to_start_and_a_state_that_moved_is_confirmed() {
    let mut cluster = Cluster::of(3);
    let Some(holder) = other_machine(&cluster) else { return };
    cluster.make_master("alpha");
    let home = cluster.place().join("clone");
    copy(&cluster.node("charlie").home.clone(), &home);
    let address = cluster.node("charlie").address.clone();
    let clone = Node::new("charlie", &address, &home, &holder.prefix);
    let elsewhere = ["was written elsewhere", "quorate confirm-moved", RENEW];
    clone.fail_to_start().refused(78, &elsewhere);
    let page = clone.ask(&["doctor", "--all"]);
    assert_eq!(page.code, 1);
    assert!(elsewhere.iter().all(|words| page.stdout.contains(words)), "{}", page.stdout);
    assert!(page.stdout.contains("(cannot-start)"), "{}", page.stdout);
    cluster.settles_on("alpha", &["bravo", "charlie"]);

    // The same state, moved: its old place is gone for good.
    cluster.stop("charlie");
    fs::remove_dir_all(home.join("state")).unwrap();
    let from = cluster.node("charlie").state();
    must(&[], &format!("mv {} {}", from.display(), home.join("state").display()));
    clone.fail_to_start().refused(78, &["was written elsewhere"]);
    let confirmed = clone.ask(&["confirm-moved"]);
    assert!(confirmed.stderr.contains("belongs here now"), "{}", confirmed.stderr);
    let place = cluster.nodes.iter().position(|node| node.name == "charlie").unwrap();
    cluster.nodes[place] = clone;
    cluster.nodes[place].start();
    eventually("charlie follows alpha from there", || {
        let report = told(&cluster.nodes[place])?;
        report.master.filter(|master| master.id == "alpha")
    });
}

/// systemd makes one where /etc cannot be written; it is another at each boot.
#[test]
fn a_machine_id_of_one_boot_binds_no_state() {
    let mut cluster = Cluster::of(1);
    let Some(holder) = other_machine(&cluster) else { return };
    cluster.settles();
    cluster.stop("alpha");
    must(&holder.prefix, "mount -t tmpfs boot /run");
    must(&holder.prefix, "cp /etc/machine-id /run/machine-id");
    cluster.node("alpha").prefix.clone_from(&holder.prefix);
    cluster.node("alpha").start();
    cluster.settles();
}
