//! A randomized simulation of a home network, which checks that a phone gets no unnecessary alerts.
//!
//! Each seed runs one of four scenarios: devices go on and off, the provider is unreachable, the
//! uplink fails, or a single node loses a target. One node is a witness outside the LAN, and the
//! master may change at any time.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::world::{self, Provider, World, check_name};
use crate::message::Notice;
use crate::record::NoticeKind;

/// The index of the target that serves as the uplink check.
const ROUTER: usize = 0;
/// The index of a target on the internet, whose outage must always be reported.
const SHOP: usize = 1;
/// The index of a target in the LAN. The last node is outside the LAN, and never reaches this
/// target.
const NAS: usize = 2;
/// The indices of the targets that are switched on and off.
const DEVICES: [usize; 3] = [3, 4, 5];
/// How many seconds notices are collected before they are sent to the phone as one message.
const COMBINE: u64 = 10;
/// How many seconds a message in flight may delay the next message.
const ONE_MESSAGE: u64 = 5;
/// The time, in seconds, within which every change is detected and reported.
const SETTLING: u64 = 45;
/// How many seconds an alert is held back during an uplink outage, even if the contact is reachable
/// without the uplink.
const BEHIND_UPLINK: u64 = 240;

struct Run {
    rng: Rng,
    world: World,
}

/// Runs the scenario for one seed, and panics if an invariant is violated.
///
/// Returns how often the run tested each of five situations: a first alert, a flapping device, a
/// backlog of alerts, an uplink outage, and a target that only one node has lost.
pub(super) fn run_seed(seed: u64) -> [usize; 5] {
    let mut run = Run::new(seed);
    match seed % 4 {
        0 => {
            // Play the same outage twice: without and with flapping devices.
            let alone = Run::new(seed).first_alert(&[]);
            let amid_noise = run.first_alert(&DEVICES);
            assert!(
                amid_noise <= alone + ONE_MESSAGE,
                "the delay of a first alert does not depend on other checks"
            );
            [1, DEVICES.len(), 0, 0, 0]
        }
        1 => {
            run.lose_provider();
            [0, 0, 1, 0, 0]
        }
        2 => {
            run.lose_uplink();
            [0, 0, 0, 1, 0]
        }
        _ => {
            run.hide_nas_from_one_node();
            [0, 0, 0, 0, 1]
        }
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = 3 + rng.bits() as usize % 2;
        let mut config = world::config(nodes, 6, 1);
        for check in config.checks.values_mut() {
            check.every = Duration::from_secs(2 + rng.bits() % 3);
        }
        config.contacts.values_mut().for_each(|it| it.combine = Some(Duration::from_secs(COMBINE)));

        let mut world = World::new(nodes, config);
        world.targets[NAS].is_in_lan = true;
        world.targets[NAS].hidden_from = vec![nodes - 1];
        world.run_for(10);
        Self { rng, world }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng.bits() % limit
    }

    /// Runs the simulation for `seconds`, and occasionally hands mastership to a random node.
    fn run_with_handovers(&mut self, seconds: u64) {
        for _ in 0..seconds {
            if self.below(60) == 0 {
                let node = self.below(self.world.machines.len() as u64);
                self.world.elect(node as usize);
            }
            self.world.run_for(1);
        }
    }

    fn notices(&self, target: usize) -> Vec<&Notice> {
        let name = check_name(target);
        let all = self.world.arrivals.iter().flat_map(|it| &it.message.notices);
        all.filter(|it| it.incident.subject.check() == Some(&name)).collect()
    }

    fn kinds(&self, target: usize) -> Vec<NoticeKind> {
        self.notices(target).iter().map(|it| it.kind).collect()
    }

    /// Takes the shop down while `devices` keep going on and off. Returns how many seconds the
    /// alert about the shop took to arrive.
    fn first_alert(&mut self, devices: &[usize]) -> u64 {
        let periods = DEVICES.map(|_| 60 + self.below(40));
        let outage_start = 400 + self.below(100);

        for second in 0..outage_start + 4 * SETTLING {
            // Each device is off for the first third of its period.
            for (device, period) in devices.iter().zip(periods) {
                self.world.targets[*device].is_down = second % period < period / 3;
            }
            self.world.targets[SHOP].is_down = second >= outage_start;
            self.run_with_handovers(1);

            if second >= outage_start && !self.notices(SHOP).is_empty() {
                // Each device has caused two alerts with their recoveries, and then one notice
                // about flapping.
                for notices in devices.iter().map(|device| self.notices(*device)) {
                    let flapping: Vec<_> =
                        notices.iter().map(|it| it.incident.is_flapping).collect();
                    assert_eq!(
                        flapping,
                        [false, false, false, false, true],
                        "flapping is reported only once"
                    );
                }
                return second - outage_start;
            }
        }
        panic!("the outage of the shop was never reported");
    }

    /// Takes targets down while the provider is unreachable. Some of the targets recover at the
    /// same moment as the provider.
    fn lose_provider(&mut self) {
        self.world.providers[0] = Provider::Unreachable;
        for device in DEVICES {
            self.world.targets[device].is_down = true;
            let seconds = self.below(40);
            self.run_with_handovers(seconds);
        }
        let seconds = 120 + self.below(60);
        self.world.run_for(seconds);

        let recoveries = DEVICES.map(|_| self.below(2) == 0);
        for (device, has_recovered) in DEVICES.into_iter().zip(recoveries) {
            self.world.targets[device].is_down = !has_recovered;
        }
        self.world.providers[0] = Provider::Accepts;
        self.world.run_for(2 * SETTLING);

        assert_eq!(self.world.arrivals.len(), 1, "the backlog arrives as one message");
        for (device, has_recovered) in DEVICES.into_iter().zip(recoveries) {
            let last = if has_recovered { NoticeKind::Up } else { NoticeKind::Down };
            assert_eq!(self.kinds(device).last(), Some(&last), "the message has the current state");
        }
    }

    /// Takes the uplink down for a few seconds or for minutes. The phone is reachable either only
    /// through the uplink, or within the LAN.
    fn lose_uplink(&mut self) {
        self.world.set_uplink();
        self.run_with_handovers(10);

        // Choose the length of the outage, and whether the phone stays reachable during it
        // (`is_in_lan`).
        let longest = [10, 400][self.below(2) as usize];
        let is_in_lan = self.below(2) == 0;
        let seconds = 1 + self.below(longest);

        self.world.targets[ROUTER].is_down = true;
        self.world.providers[0] = if is_in_lan { Provider::Accepts } else { Provider::Unreachable };
        self.run_with_handovers(seconds);
        if is_in_lan && seconds >= BEHIND_UPLINK + SETTLING {
            assert_eq!(self.kinds(SHOP), [NoticeKind::Down], "a phone in the LAN is alerted");
        }

        // The uplink recovers, but the shop stays down.
        self.world.targets[ROUTER].is_down = false;
        self.world.targets[SHOP].is_down = true;
        self.world.providers[0] = Provider::Accepts;
        self.run_with_handovers(3 * SETTLING);

        // The devices failed only because the uplink did, so normally they cause no alerts. Such
        // alerts are only held back for `BEHIND_UPLINK` seconds, however. Allow them if the phone
        // stayed reachable and the outage lasted about that long, with `SETTLING` as a tolerance.
        let is_quiet = DEVICES.iter().all(|it| self.notices(*it).is_empty());
        let may_report_devices = is_in_lan && seconds + SETTLING > BEHIND_UPLINK;
        assert!(is_quiet || may_report_devices, "only the uplink outage is reported");
        assert_eq!(
            self.kinds(SHOP).last(),
            Some(&NoticeKind::Down),
            "a lasting outage is reported"
        );
    }

    /// Makes the NAS unreachable for one node in the LAN, which must not raise an alert. Then takes
    /// the NAS down for all nodes.
    fn hide_nas_from_one_node(&mut self) {
        let node = self.below(self.world.machines.len() as u64 - 1) as usize;
        self.world.targets[NAS].hidden_from.push(node);
        self.run_with_handovers(SETTLING);
        assert_eq!(self.kinds(NAS), [], "a node that has never reached a target has no vote");

        self.world.targets[NAS].is_down = true;
        self.run_with_handovers(2 * SETTLING);
        assert_eq!(self.kinds(NAS), [NoticeKind::Down]);
    }
}
