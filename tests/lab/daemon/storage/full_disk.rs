//! Tests disks that fill up while the nodes run. The nodes store their votes in reserved space, and
//! write their other files once there is room again.
//!
//! Each node's state directory is on a small tmpfs.

use std::fs;

use crate::lab::support::network::Holder;
use crate::support::cluster::report;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{must, run};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// F48
#[test]
fn nodes_with_full_disks_elect_a_master_commit_an_edit_and_archive_it_later() {
    let Some(holder) = Holder::try_new(&["--mount"]) else { return };

    // Put each node's state directory on a small tmpfs.
    let small_disks = |nodes: &mut [Node]| {
        for node in nodes {
            let state = node.state();
            fs::create_dir(&state).unwrap();
            let mount = format!("mount -t tmpfs -o size=256k,mode=700 small {}", state.display());
            must(&holder.prefix, &mount);
        }
    };
    let prefixes = vec![holder.prefix.clone(); 3];
    let mut cluster = ClusterBuilder::of(3).prefixes(&prefixes).found_after(small_disks);
    cluster.start();
    let (master, term) = cluster.await_settled();

    // Fill the disk of every node.
    let fillers: Vec<String> =
        cluster.nodes.iter().map(|node| format!("{}/filler", node.state().display())).collect();
    for filler in &fillers {
        let fill = format!("cat /dev/zero > {filler}");
        assert_ne!(run(&holder.prefix, ["sh", "-c", &fill]).code, 0, "the disk never filled up");
    }

    cluster.crash(&master);
    let next = cluster.until("another node is master", |view| {
        let mut reports = view.values().flatten();
        let acting =
            reports.find(|status| status.role.as_str() == "master" && status.term > term)?;
        Some(acting.node.clone())
    });

    cluster.node(&next).ask(&["node", "set", "charlie", "priority=7"]).printed();
    cluster.until("the master reports a nearly full disk, but no refused write", |view| {
        let room = report(view, &next)?.room.as_ref()?;
        assert_eq!(room.refusal, None);
        room.scarcity.is_some().then_some(())
    });
    let log = cluster.node(&next).log();
    assert!(log.contains("is nearly full: only"), "{log}");

    // The edit is committed, so `quorate show` prints it. But the full disk keeps the node from
    // writing its copies of the new revision: the archived one (`documents/2`), and cluster.yaml.
    let shown = cluster.node(&next).ask(&["show"]).printed();
    let state = cluster.node(&next).state();
    let contains_edit = |name: &str| {
        let file = state.join(name);
        let read = run(&holder.prefix, ["cat", file.to_str().unwrap()]);
        read.code == 0 && read.stdout.contains("priority: 7")
    };
    assert!(!contains_edit("documents/2") && shown.contains("priority: 7"), "{shown}");

    // Free the space. The master then writes both files.
    for filler in &fillers {
        must(&holder.prefix, &format!("rm {filler}"));
    }
    for name in ["documents/2", "cluster.yaml"] {
        eventually(&format!("{name} is written later"), || contains_edit(name).then_some(()));
    }

    cluster.node(&master).start();
    cluster.await_settled();
}
