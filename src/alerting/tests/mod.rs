//! The rules of monitoring, one scene each. A scene passes with all rules, and fails without each
//! of those that it names.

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

const NOTHING: [&str; 0] = [];

fn shows(rules: &[MonitorRule], scene: fn()) {
    scene();
    rules.iter().for_each(|rule| assert!(misses(*rule, scene), "it passes without {rule:?}"));
}

/// A cluster that has seen everything up.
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
    /// The notices that a contact has got, such as `t0000 down`.
    fn told(&self, contact: usize) -> Vec<String> {
        let messages = self.arrivals.iter().map(|arrival| &arrival.message);
        let lines = messages.filter(|it| index_of(&it.contact) == contact).flat_map(|message| {
            let mark = if message.is_repetition { " again" } else { "" };
            let notices = message.notices.iter();
            notices.map(move |it| format!("{} {}{mark}", it.incident.subject, it.kind.word()))
        });
        lines.collect()
    }

    fn down_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].is_down = true;
        self.run_for(seconds);
    }

    fn up_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].is_down = false;
        self.run_for(seconds);
    }

    fn run_until(&mut self, is_so: impl Fn(&Self) -> bool) {
        let limit = self.second + 300;
        while !is_so(self) {
            assert!(self.second < limit, "it does not happen");
            self.run_for(1);
        }
    }

    /// The first master dies, and the second node takes over.
    fn fail_over(&mut self) {
        self.restart(0);
        self.machines[0].is_stopped = true;
        self.elect(1);
    }
}
