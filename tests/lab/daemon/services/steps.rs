//! The control groups of the steps of a service.

use std::fs;

use quorate::system::cgroup::{Own, place_in};

use super::ServiceCluster;
use crate::support::polling::eventually;
use crate::support::skipping::tell_skipped;

#[test]
fn the_control_group_of_a_step_has_the_name_of_its_service_and_goes_with_the_step() {
    if Own::check().is_err() {
        return tell_skipped("no control group can be made here");
    }
    let mut scene = ServiceCluster::new();
    let note = |name: &str, rest: &str| {
        format!("[/bin/sh, -c, 'cat /proc/self/cgroup >{}; {rest}']", scene.file(name).display())
    };
    let (start, command) = (note("start", ""), note("command", "exec sleep 1000"));
    let master =
        scene.start(&format!("run: [{{start: {start}, stop: [STEP, a]}}, {{command: {command}}}]"));
    let mounts = fs::read("/proc/self/mountinfo").unwrap();
    let groups = ["start", "command"].map(|name| {
        eventually("it has run", || place_in(fs::read(scene.file(name)).ok()?, &mounts))
    });
    assert!(groups.iter().all(|it| it.ends_with("service-web") && it.exists()), "{groups:?}");
    scene.node(master).ask(&["service", "stop", "web"]).printed();
    let is_gone = || groups.iter().all(|it| !it.parent().unwrap().exists());
    eventually("the groups are gone", || is_gone().then_some(()));
}
