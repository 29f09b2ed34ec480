//! Tests a state directory that is used on a machine with a different machine id.

use std::fs;

use crate::lab::support::network::Holder;
use crate::support::cloning::{RENEW, copy};
use crate::support::cluster::Cluster;
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

/// Simulates another machine: creates a mount namespace in which /etc/machine-id differs from the
/// host's.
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
fn a_cloned_state_refuses_to_start_and_a_moved_state_starts_after_confirmation() {
    let mut cluster = Cluster::of(3);
    let Some(holder) = other_machine(&cluster) else { return };
    cluster.make_master("alpha");

    // Copy charlie's files to the other machine, while the original keeps running.
    let home = cluster.place().join("clone");
    copy(&cluster.node("charlie").home.clone(), &home);
    let address = cluster.node("charlie").address.clone();
    let clone = Node::new("charlie", &address, &home, &holder.prefix);

    let expected = ["was written elsewhere", "quorate confirm-moved", RENEW];
    // Exit code 78 means that the configuration is invalid.
    clone.fail_to_start().refused(78, &expected);
    let doctor = clone.ask(&["doctor", "--all"]);
    assert_eq!(doctor.code, 1);
    assert!(expected.iter().all(|part| doctor.stdout.contains(part)), "{}", doctor.stdout);
    assert!(doctor.stdout.contains("(cannot-start)"), "{}", doctor.stdout);
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);

    // Move the state instead of copying it, so that the original no longer exists.
    cluster.stop("charlie");
    fs::remove_dir_all(home.join("state")).unwrap();
    let from = cluster.node("charlie").state();
    must(&[], &format!("mv {} {}", from.display(), home.join("state").display()));

    clone.fail_to_start().refused(78, &["was written elsewhere"]);
    let confirmed = clone.ask(&["confirm-moved"]);
    assert!(confirmed.stderr.contains("belongs here now"), "{}", confirmed.stderr);

    let index = cluster.nodes.iter().position(|node| node.name == "charlie").unwrap();
    cluster.nodes[index] = clone;
    cluster.nodes[index].start();
    eventually("charlie follows alpha from the other machine", || {
        let report = try_status(&cluster.nodes[index])?;
        report.master.filter(|master| master.id == "alpha")
    });
}

/// If /etc is read-only, systemd creates a temporary machine id at each boot. Such an id must not
/// make the node treat its state directory as a copy from another machine.
#[test]
fn a_state_is_not_rejected_because_of_a_temporary_machine_id() {
    let mut cluster = Cluster::of(1);
    let Some(holder) = other_machine(&cluster) else { return };
    cluster.await_settled();
    cluster.stop("alpha");

    // Imitate a temporary machine id of systemd. quorate recognizes one by the fact that
    // /run/machine-id has the same content as /etc/machine-id.
    must(&holder.prefix, "mount -t tmpfs boot /run");
    must(&holder.prefix, "cp /etc/machine-id /run/machine-id");
    cluster.node("alpha").prefix.clone_from(&holder.prefix);
    cluster.node("alpha").start();
    cluster.await_settled();
}
