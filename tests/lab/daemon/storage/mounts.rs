//! Tests state directories with unusual mounts, device files and owners. The mounts are made in a
//! private mount namespace.

use std::fs;
use std::io::Write;
use std::os::fd::OwnedFd;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::Signal;

use crate::lab::support::network::Holder;
use crate::support::cluster::{Cluster, acting, report, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{must, run};
use crate::support::node::Node;
use crate::support::skipping::skip;

/// Creates a cluster of `count` nodes, without starting the daemons. The first node gets its own
/// mount namespace, which the returned `Holder` keeps alive.
fn cluster_with_mount_namespace(count: usize) -> Option<(Cluster, Holder)> {
    let holder = Holder::try_new(&["--mount"])?;
    let mut prefixes = vec![Vec::new(); count];
    prefixes[0].clone_from(&holder.prefix);
    Some((ClusterBuilder::of(count).prefixes(&prefixes).found(), holder))
}

/// F59
#[test]
fn a_volume_mounted_over_the_state_directory_disables_the_node_and_stays_empty() {
    let Some((mut cluster, holder)) = cluster_with_mount_namespace(3) else { return };
    cluster.start();
    cluster.await_settled();

    // Mount an empty tmpfs over alpha's state directory. Then force an election, so that alpha has
    // to write its state.
    let state = cluster.nodes[0].state();
    must(&holder.prefix, &format!("mount -t tmpfs -o mode=700 over {}", state.display()));
    let (master, _) = cluster.await_settled();
    cluster.node(&master).ask(&["step-down", "--for", "1s"]);

    cluster.until("alpha reports failed storage and another node is master", |view| {
        let acts = |name| acting(view, name).is_some();
        (report(view, "alpha")?.storage_failed && (acts("bravo") || acts("charlie"))).then_some(())
    });

    let log = cluster.node("alpha").log();
    assert!(log.contains("mounted over or replaced"), "{log}");
    let list = format!("ls -A {}", state.display());
    assert_eq!(must(&holder.prefix, &list), "", "alpha wrote to the volume that hides its state");

    must(&holder.prefix, &format!("umount {}", state.display()));
    cluster.crash("alpha");
    cluster.node("alpha").start();
    cluster.await_settled();
}

/// F53, H65
#[test]
fn a_device_in_place_of_the_state_file_is_rejected_without_being_read() {
    let Some((cluster, holder)) = cluster_with_mount_namespace(1) else { return };
    let state = cluster.nodes[0].state().join("state");
    must(&holder.prefix, &format!("mount --bind /dev/zero {}", state.display()));
    cluster.nodes[0].fail_to_start().refused(65, &["not a plain file"]);
}

/// F60
#[test]
fn a_second_daemon_is_refused_even_if_it_uses_a_bind_mount_of_the_state() {
    let Some((mut cluster, holder)) = cluster_with_mount_namespace(1) else { return };
    cluster.start();
    let (_, term) = cluster.await_settled();

    // Set up a second home directory whose state directory is a bind mount of the first.
    let home = cluster.place().join("second");
    fs::create_dir_all(home.join("state")).unwrap();
    let first = cluster.nodes[0].home.clone();
    fs::copy(first.join("node.yaml"), home.join("node.yaml")).unwrap();
    let from = first.join("state");
    let to = home.join("state");
    must(&holder.prefix, &format!("mount --bind {} {}", from.display(), to.display()));

    let second = Node::new("alpha", &unused_address(), &home, &holder.prefix);
    second.fail_to_start().refused(75, &["another quorate", "uses"]);
    let (_, later_term) = cluster.await_settled();
    assert_eq!(later_term, term);
}

/// F62
#[test]
fn a_state_or_key_of_another_user_is_refused() {
    let Some((cluster, holder)) = cluster_with_mount_namespace(1) else { return };
    if !rustix::process::geteuid().is_root() {
        return skip("only root can give a file to another user");
    }

    let state = cluster.nodes[0].state();
    for name in ["state", "keys/node.key", "."] {
        let path = state.join(name);
        must(&holder.prefix, &format!("chown 65534 {}", path.display()));
        cluster.nodes[0].fail_to_start().refused(77, &["belongs to user 65534"]);
        must(&holder.prefix, &format!("chown 0 {}", path.display()));
    }

    // Give the state directory to another user, and start the daemon as root without capabilities.
    // It then cannot even open the directory.
    must(&holder.prefix, &format!("chown 65534 {}", state.display()));
    let without_capabilities = ["setpriv", "--bounding-set=-all"].map(std::ffi::OsString::from);
    let line = cluster.nodes[0].line(&["serve"]);
    let repair = format!("`chown -hR 0 {}`", state.display());
    run(&holder.prefix, without_capabilities.into_iter().chain(line)).refused(77, &[&repair]);
}

/// F58
#[test]
fn a_blocked_log_pipe_does_not_stall_the_daemon() {
    let mut cluster = Cluster::founded(1);
    // Fill a pipe that is never read, so that any further write blocks.
    let (_unread, mut full) = std::io::pipe().unwrap();
    fcntl_setfl(&full, OFlags::NONBLOCK).unwrap();
    while full.write(&[b'x'; 4096]).is_ok() {}
    fcntl_setfl(&full, OFlags::empty()).unwrap();

    cluster.start();
    cluster.await_settled();
    cluster.stop("alpha");

    // Restart the daemon with the full pipe as its standard error.
    let mut daemon = cluster.nodes[0].start_into(fs::File::from(OwnedFd::from(full)));
    let (_, term) = cluster.await_settled();

    // Each SIGUSR1 makes the daemon log something. The pipe is full, so these lines must be queued
    // or dropped, without blocking the daemon.
    for _ in 0..500 {
        daemon.signal(Signal::USR1);
    }

    cluster.assert_stays_master("alpha", term);

    daemon.signal(Signal::TERM);
    assert_eq!(daemon.wait(), 0);
}
