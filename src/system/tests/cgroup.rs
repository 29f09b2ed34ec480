//! Tests of finding a process's cgroup v2 directory, and of creating control groups in it.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_system::cgroup::{Own, place_in};

use test_common::skipping::skip;

const MOUNTS: &str = "\
24 1 0:22 / /sys rw - sysfs sysfs rw
30 24 0:26 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu
31 24 0:27 / /sys/fs/cgroup/unified rw,relatime shared:4 - cgroup2 cgroup2 rw
";

/// Returns the cgroup v2 directory of a process, given the contents of its /proc files `cgroup` and
/// `mountinfo`.
fn cgroup_directory(groups: &str, mounts: &str) -> Option<PathBuf> {
    place_in(groups, mounts)
}

#[test]
fn the_cgroup_v2_directory_is_found_among_cgroup_v1_mounts() {
    let groups = "4:memory:/a\n0::/user.slice/shop.service\n";
    let found = cgroup_directory(groups, MOUNTS).unwrap();
    assert_eq!(found, Path::new("/sys/fs/cgroup/unified/user.slice/shop.service"));
    assert_eq!(cgroup_directory("0::/\n", MOUNTS).unwrap(), Path::new("/sys/fs/cgroup/unified"));
}

#[test]
fn a_mount_of_a_cgroup_subtree_resolves_only_the_groups_inside_it() {
    let mounts = "31 24 0:27 /docker/7 /sys/fs/cgroup ro - cgroup2 cgroup rw\n";
    assert_eq!(
        cgroup_directory("0::/docker/7/x\n", mounts).unwrap(),
        Path::new("/sys/fs/cgroup/x")
    );
    assert_eq!(cgroup_directory("0::/docker/8\n", mounts), None);
}

#[test]
fn no_directory_is_found_without_cgroup_v2_or_outside_the_cgroup_namespace() {
    assert_eq!(cgroup_directory("4:memory:/a\n", MOUNTS), None);
    assert_eq!(cgroup_directory("0::/a\n", "24 1 0:22 / /sys rw - sysfs sysfs rw\n"), None);
    assert_eq!(cgroup_directory("0::/../other\n", MOUNTS), None);
}

#[test]
fn a_directory_without_cgroup_kill_is_rejected_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    assert!(Own::make_in(directory.path(), 7).is_err());
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

/// When a node becomes master, all programs that run only on the master start together. Each
/// creates its own control group, so many groups are created at once.
#[test]
fn concurrent_creators_do_not_remove_each_others_control_groups() {
    let [groups, mounts] = ["cgroup", "mountinfo"]
        .map(|name| fs::read(format!("/proc/self/{name}")).unwrap_or_default());

    // Fake process ids, which are too high to belong to a real process.
    let creator_pid = |number: u32| (1 << 30) + number;
    let Some(parent) = place_in(groups, mounts) else {
        return skip("there are no control groups of version 2 here");
    };
    if Own::make_in(&parent, creator_pid(0)).is_err() {
        return skip("no control group can be made here");
    }

    // Eight threads each create and drop 200 control groups, using their own range of ids.
    std::thread::scope(|scope| {
        for first in (0..8).map(|thread| thread * 100) {
            let parent = &parent;
            scope.spawn(move || {
                // Use each of four ids for 50 rounds in a row. A group is named after the id, so
                // the same name is created again and again, as when a failed attempt is retried.
                for number in (0..200).map(|round| first + round / 50) {
                    let own = Own::make_in(parent, creator_pid(number))
                        .expect("other creators must not interfere");
                    let name = format!("quorate-run-{}", creator_pid(number));
                    assert!(parent.join(name).exists(), "{number} was removed");
                    drop(own);
                }
            });
        }
    });
}
