//! Scenario tests for the rules of monitoring, which run on a simulated cluster.
//!
//! Many tests pass the rules that they cover to `shows`. Such a test must pass with all rules
//! enabled, and must fail when any one of those rules is disabled.
//!
//! Nodes, checks and contacts are addressed by index, and are named `n0`, `t0000`, `c0` and so on.
//! For example, `settled(3, config(3, 1, 2))` is a cluster of three nodes, in which all three probe
//! one check that alerts two contacts. All durations are in simulated seconds.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod beats;
mod cuts;
mod delivery;
mod evidence;
mod finding_id;
mod identity;
mod jobs;
mod messages;
mod noise;
mod notes;
mod reach;
mod sim;
mod times;
mod uplink;
mod verdicts;
mod warnings;
mod watching;

use crate::config::{CheckPolicy, ContactPolicy, MonitorConfig};
use crate::mutant::MonitorRule;
use crate::tests::sim::misses;
use crate::tests::sim::world::{World, check_name, contact_name, index_of};

/// The expected value when a contact has received no notices.
const NOTHING: [&str; 0] = [];

/// Runs `scene`, which must pass. Then runs it again with each of `rules` disabled in turn, and
/// asserts that it fails each time.
fn shows(rules: &[MonitorRule], scene: fn()) {
    scene();
    for rule in rules {
        assert!(misses(*rule, scene), "the test still passes without {rule:?}");
    }
}

/// Returns a cluster that has run long enough to see all of its targets up.
fn settled(nodes: usize, config: MonitorConfig) -> World {
    let mut world = World::new(nodes, config);
    world.run_for(10);
    world
}

fn check(config: &mut MonitorConfig, index: usize) -> &mut CheckPolicy {
    config.checks.get_mut(&check_name(index)).unwrap()
}

fn contact(config: &mut MonitorConfig, index: usize) -> &mut ContactPolicy {
    config.contacts.get_mut(&contact_name(index)).unwrap()
}

impl World {
    /// Returns the notices that `contact` has received, in a form such as `t0000 down`. A notice
    /// that is marked as a repetition ends in `again`.
    fn notices_for(&self, contact: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for message in self.arrivals.iter().map(|arrival| &arrival.message) {
            if index_of(&message.contact) != contact {
                continue;
            }

            let mark = if message.is_repetition { " again" } else { "" };
            for notice in &message.notices {
                lines.push(format!("{} {}{mark}", notice.incident.subject, notice.kind.word()));
            }
        }
        lines
    }

    /// Takes `target` down and runs for `seconds`. The target stays down afterwards.
    fn down_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].is_down = true;
        self.run_for(seconds);
    }

    /// Brings `target` up and runs for `seconds`.
    fn up_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].is_down = false;
        self.run_for(seconds);
    }

    /// Runs the simulation until `condition` holds. Panics if that takes more than 300 simulated
    /// seconds.
    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        let limit = self.second + 300;
        while !condition(self) {
            assert!(self.second < limit, "timed out waiting for the condition");
            self.run_for(1);
        }
    }

    /// Crashes node 0, which is the initial master, and makes node 1 the master.
    fn fail_over(&mut self) {
        self.restart(0);
        self.machines[0].is_stopped = true;
        self.elect(1);
    }
}
