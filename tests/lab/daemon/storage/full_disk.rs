//! Disks that fill up under running nodes. The nodes continue to vote in reserved space, and write
//! the rest once there is room.
//!
//! Each node's state is on a small file system in memory.

use std::fs;

use crate::lab::support::network::Holder;
use crate::support::cluster::report;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{must, run};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// F48
#[test]
fn nodes_whose_disks_are_full_elect_a_master_take_an_edit_and_archive_it_later() {
    let Some(holder) = Holder::try_new(&["--mount"]) else { return };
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
    let (master, term) = cluster.settles();
    let fillers: Vec<String> =
        cluster.nodes.iter().map(|node| format!("{}/filler", node.state().display())).collect();
    for filler in &fillers {
        let fill = format!("cat /dev/zero > {filler}");
        assert_ne!(run(&holder.prefix, ["sh", "-c", &fill]).code, 0, "the disk never filled up");
    }
    cluster.crash(&master);
    let (next, _) = cluster.until("another node acts", |view| {
        let acting =
            view.values().flatten().find(|one| one.role.as_str() == "master" && one.term > term)?;
        Some((acting.node.clone(), acting.term))
    });
    cluster.node(&next).ask(&["node", "set", "charlie", "priority=7"]).printed();
    cluster.until("a nearly full disk is told of, and none refuses a record", |view| {
        let room = report(view, &next)?.room.as_ref()?;
        assert_eq!(room.refusal, None);
        room.scarcity.is_some().then_some(())
    });
    let told = cluster.node(&next).log();
    assert!(told.contains("is nearly full: only"), "{told}");
    // There is no room for another revision in the archive, nor for another cluster.yaml.
    let shown = cluster.node(&next).ask(&["show"]).printed();
    let state = cluster.node(&next).state();
    let is_there = |name: &str| {
        let file = state.join(name);
        let read = run(&holder.prefix, ["cat", file.to_str().unwrap()]);
        read.code == 0 && read.stdout.contains("priority: 7")
    };
    assert!(!is_there("documents/2") && shown.contains("priority: 7"), "{shown}");
    for filler in &fillers {
        must(&holder.prefix, &format!("rm {filler}"));
    }
    for name in ["documents/2", "cluster.yaml"] {
        eventually(&format!("{name} is written later"), || is_there(name).then_some(()));
    }
    cluster.node(&master).start();
    cluster.settles();
}
