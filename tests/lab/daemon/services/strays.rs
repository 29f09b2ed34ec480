//! Tests of the watch for script steps that run on a follower by mistake.

use std::fs;

use quorate_wire::services::ServiceState;

use super::{ServiceCluster, is_ready};
use crate::support::command::make_executable;
use crate::support::polling::eventually;

/// The programs of two services. The disk is local, but the address answers on every node.
const PROGRAMS: &str = r#"#!/bin/sh
cd "${0%/*}"
case $1-$QUORATE_EVENT in
disk-start) touch disk-$QUORATE_NODE ;;
disk-stop) rm -f disk-$QUORATE_NODE ;;
disk-check) test -e disk-$QUORATE_NODE ;;
address-start) touch address ;;
address-stop) rm -f address; echo $QUORATE_NODE >> address-stops ;;
address-check) test -e address && echo $QUORATE_ROLE >> address-passes-$QUORATE_NODE ;;
esac
"#;

impl ServiceCluster {
    /// Starts `web` with the address, and `disk`. Returns the cluster and the index of the master.
    fn with_disk_and_address() -> (Self, usize) {
        let mut scene = Self::new();
        fs::write(scene.file("step"), PROGRAMS).unwrap();
        make_executable(scene.file("step"));

        let text = "run: {start: [STEP, NAME], stop: [STEP, NAME], check: [STEP, NAME]}\n";
        (0..3).for_each(|index| scene.define(index, "disk", &text.replace("NAME", "disk")));
        let master = scene.start(&text.replace("NAME", "address"));
        (scene, master)
    }

    fn lines_of(&self, file: &str) -> Vec<String> {
        let text = fs::read_to_string(self.file(file)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Waits until the node `index` has run `count` further passing checks of the address as a
    /// follower.
    fn await_address_checks(&self, index: usize, count: usize) {
        let file = format!("address-passes-{}", self.name(index));
        let passes = || self.lines_of(&file).iter().filter(|role| *role == "backup").count();
        let before = passes();
        for more in 1..=count {
            eventually("the follower runs the check", || (passes() >= before + more).then_some(()));
        }
    }
}

/// R142, R330
#[test]
fn a_follower_stops_a_stray_script_but_not_one_whose_check_passes_everywhere() {
    let (mut scene, master) = ServiceCluster::with_disk_and_address();
    let follower = (master + 1) % 3;
    let name = scene.name(follower).to_owned();
    let disk = scene.file(&format!("disk-{name}"));

    scene.await_address_checks(follower, 1);
    eventually("the follower trusts the check of the disk", || {
        scene.node(follower).log().contains("service disk: from now on").then_some(())
    });
    fs::write(&disk, "").unwrap();
    eventually("the stray is stopped", || (!disk.exists()).then_some(()));

    // For the next runner the check never fails, as after a boot with the disk in fstab.
    scene.cluster.stop(&name);
    fs::write(&disk, "").unwrap();
    scene.cluster.node(&name).start();
    eventually("the new runner stops the stray", || (!disk.exists()).then_some(()));

    scene.until(master, "every node is ready", is_ready);
    scene.node(master).ask(&["service", "restart", "web"]).printed();
    scene.await_address_checks(follower, 1);
    scene.cluster.hand_to(&name);
    scene.until(master, "web has moved", |web| {
        web.state == ServiceState::Running && web.node.as_ref() == Some(&name)
    });
    scene.await_address_checks(master, 2);

    assert_eq!(scene.lines_of("address-stops"), [scene.name(master); 2]);
    assert!(disk.exists() && scene.file("address").exists());
}
