//! One seed of the runs in which a phone must not ring more than it has to: devices come and go, the
//! uplink or the provider is away, and a witness is outside the LAN. Mastership moves at any time.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::world::{self, Provider, World, check_name};
use crate::message::Notice;
use crate::record::NoticeKind;

const ROUTER: usize = 0;
const SHOP: usize = 1;
/// A target in the LAN, which the last node never reaches.
const NAS: usize = 2;
const DEVICES: [usize; 3] = [3, 4, 5];
/// For how many seconds the phone collects notices.
const COMBINE: u64 = 10;
/// The seconds for which a message that is under way may hold up the next one.
const ONE_MESSAGE: u64 = 5;
/// In this many seconds every change is judged and reported.
const SETTLING: u64 = 45;
/// The seconds for which an outage behind the uplink is held back although there is a way out.
const BEHIND_UPLINK: u64 = 240;

struct Run {
    rng: Rng,
    world: World,
}

/// Panics if an invariant breaks. Returns the first alerts, flapping devices, backlogs, lost uplinks
/// and hiccups.
pub(super) fn run_seed(seed: u64) -> [usize; 5] {
    let mut run = Run::new(seed);
    match seed % 4 {
        0 => {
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
            run.hiccup();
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
        (world.targets[NAS].is_in_lan, world.targets[NAS].hidden_from) = (true, vec![nodes - 1]);
        world.run_for(10);
        Self { rng, world }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng.bits() % limit
    }

    /// Lets time pass, with a handover now and then.
    fn live(&mut self, seconds: u64) {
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

    /// The seconds from the first outage of the shop to its alert, while `devices` come and go.
    fn first_alert(&mut self, devices: &[usize]) -> u64 {
        let periods = DEVICES.map(|_| 60 + self.below(40));
        let outage = 400 + self.below(100);
        for second in 0..outage + 4 * SETTLING {
            for (device, period) in devices.iter().zip(periods) {
                self.world.targets[*device].is_down = second % period < period / 3;
            }
            self.world.targets[SHOP].is_down = second >= outage;
            self.live(1);
            if second >= outage && !self.notices(SHOP).is_empty() {
                for notices in devices.iter().map(|device| self.notices(*device)) {
                    let flapping: Vec<_> =
                        notices.iter().map(|it| it.incident.is_flapping).collect();
                    assert_eq!(
                        flapping,
                        [false, false, false, false, true],
                        "flapping is said once"
                    );
                }
                return second - outage;
            }
        }
        panic!("the first outage of a quiet check is reported");
    }

    /// Targets fail while the provider is unreachable, and some return together with it.
    fn lose_provider(&mut self) {
        self.world.providers[0] = Provider::Unreachable;
        for device in DEVICES {
            self.world.targets[device].is_down = true;
            let seconds = self.below(40);
            self.live(seconds);
        }
        let seconds = 120 + self.below(60);
        self.world.run_for(seconds);
        let are_over = DEVICES.map(|_| self.below(2) == 0);
        for (device, is_over) in DEVICES.into_iter().zip(are_over) {
            self.world.targets[device].is_down = !is_over;
        }
        self.world.providers[0] = Provider::Accepts;
        self.world.run_for(2 * SETTLING);
        assert_eq!(self.world.arrivals.len(), 1, "what has waited arrives as one message");
        for (device, is_over) in DEVICES.into_iter().zip(are_over) {
            let last = if is_over { NoticeKind::Up } else { NoticeKind::Down };
            assert_eq!(self.kinds(device).last(), Some(&last), "the message says what is over");
        }
    }

    /// The uplink is down, for a moment or for minutes. The phone is behind it, or in the LAN.
    fn lose_uplink(&mut self) {
        self.world.set_uplink();
        self.live(10);
        let longest = [10, 400][self.below(2) as usize];
        let is_in_lan = self.below(2) == 0;
        let seconds = 1 + self.below(longest);
        self.world.targets[ROUTER].is_down = true;
        self.world.providers[0] = if is_in_lan { Provider::Accepts } else { Provider::Unreachable };
        self.live(seconds);
        if is_in_lan && seconds >= BEHIND_UPLINK + SETTLING {
            assert_eq!(self.kinds(SHOP), [NoticeKind::Down], "a way out ends the wait");
        }
        (self.world.targets[ROUTER].is_down, self.world.targets[SHOP].is_down) = (false, true);
        self.world.providers[0] = Provider::Accepts;
        self.live(3 * SETTLING);
        let is_quiet = DEVICES.iter().all(|it| self.notices(*it).is_empty());
        assert!(
            is_quiet || is_in_lan && seconds + SETTLING > BEHIND_UPLINK,
            "only the uplink alerts"
        );
        assert_eq!(self.kinds(SHOP).last(), Some(&NoticeKind::Down), "what stays down is reported");
    }

    /// One node in the LAN loses the NAS, and later all do.
    fn hiccup(&mut self) {
        let node = self.below(self.world.machines.len() as u64 - 1) as usize;
        self.world.targets[NAS].hidden_from.push(node);
        self.live(SETTLING);
        assert_eq!(self.kinds(NAS), [], "a node that has never reached a target has no vote");
        self.world.targets[NAS].is_down = true;
        self.live(2 * SETTLING);
        assert_eq!(self.kinds(NAS), [NoticeKind::Down]);
    }
}
