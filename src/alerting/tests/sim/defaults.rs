//! A randomized simulation of a cluster that was set up with the shortest commands: three nodes,
//! one phone, the default timing and no uplink check (M16, M33, M34, M35).
//!
//! Each situation has two sides. The phone must hear of a real problem, and must not hear of the
//! harmless event that resembles it.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::world::{self, Route, World, check_name};
use crate::checks::uplink::checks_behind;
use crate::command::MonitorCommand;
use crate::config::{CheckPolicy, Severity, TargetPlace};
use crate::message::Notice;
use crate::record::identity::RETURNS_WITHIN;
use crate::record::{CheckState, NoticeKind, Record, Subject};

/// The indices of the checks of three sites on the internet.
const SITES: [usize; 3] = [0, 1, 2];
/// The index of a check with a public name, whose target is in the local network.
const NAS: usize = 3;
/// The indices of two checks of programs that run on each node.
const PROGRAMS: [usize; 2] = [4, 5];
/// The time, in seconds, within which a change is detected and reported, even with a handover.
const SETTLING: u64 = 90;

const NOTHING: [NoticeKind; 0] = [];
const DOWN: [NoticeKind; 1] = [NoticeKind::Down];
const DOWN_AND_UP: [NoticeKind; 2] = [NoticeKind::Down, NoticeKind::Up];

struct Run {
    rng: Rng,
    world: World,
    /// For each check, the seconds that count as downtime.
    downtime: [u64; 6],
    /// The second before which the master does not change.
    steady_until: u64,
}

/// Plays one situation, and panics if the phone gets a wrong message or misses one. Returns 1 at
/// the index of that situation.
pub(super) fn run_seed(seed: u64) -> [usize; 6] {
    let situations = [
        Run::stop_programs,
        Run::silence_a_node,
        Run::break_a_route,
        Run::cut_the_line,
        Run::fail_sites,
        Run::remove,
    ];
    let index = seed as usize % situations.len();
    situations[index](&mut Run::new(seed));
    std::array::from_fn(|it| usize::from(it == index))
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut config = world::config(3, 6, 1);
        for (index, check) in config.checks.values_mut().enumerate() {
            let notify = check.notify.clone();
            *check = CheckPolicy { notify, ..CheckPolicy::new(check.nodes.clone()) };
            check.place = TargetPlace::Site(index as u32);
            if PROGRAMS.contains(&index) {
                check.place = TargetPlace::OwnMachine;
                check.alerts_if_partly = true;
                check.target = None;
            }
        }
        config.contacts.values_mut().for_each(|it| it.combine = Some(Duration::from_secs(10)));

        let mut world = World::new(3, config);
        world.targets[NAS].is_nearby = true;
        for site in SITES {
            world.targets[site].address = Some([192, 0, 2, site as u8].into());
        }
        world.run_for(40 + rng.bits() % 30);
        Self { rng, world, downtime: [0; 6], steady_until: 0 }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng.bits() % limit
    }

    /// Runs for `seconds`, counts the downtime, and occasionally hands mastership to another node.
    fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let node = self.below(3 * 200) as usize;
            let may_lead = self.world.machines.get(node).is_some_and(|it| it.is_connected());
            if may_lead && self.world.second >= self.steady_until {
                self.world.elect(node);
            }
            self.world.run_for(1);

            let behind = checks_behind(&self.world.committed, &self.world.config);
            for (index, seconds) in self.downtime.iter_mut().enumerate() {
                let is_down = self.world.state(index) == CheckState::Down;
                *seconds += u64::from(is_down && !behind.contains(&check_name(index)));
            }
        }
    }

    /// Returns the notices about `subject`, without the marked repetitions of earlier ones.
    fn notices(&self, subject: &Subject) -> Vec<&Notice> {
        let all = self.world.arrivals.iter().flat_map(|it| &it.message.notices);
        let mut own: Vec<_> = all.filter(|it| it.incident.subject == *subject).collect();
        own.sort_by_key(|it| (it.incident.number, it.kind));
        own.dedup_by_key(|it| (it.incident.number, it.kind));
        own
    }

    fn kinds(&self, check: usize) -> Vec<NoticeKind> {
        self.notices(&Subject::Check(check_name(check), None)).iter().map(|it| it.kind).collect()
    }

    fn messages(&self) -> usize {
        self.world.arrivals.iter().filter(|it| !it.message.is_repetition).count()
    }

    fn hide(&mut self, checks: &[usize], nodes: &[usize]) {
        for check in checks {
            self.world.targets[*check].hidden_from = nodes.to_vec();
        }
    }

    fn set_down(&mut self, checks: &[usize], is_down: bool) {
        for check in checks {
            self.world.targets[*check].is_down = is_down;
        }
    }

    /// Changes the route from all nodes to the phone, and keeps the master during the first alerts.
    /// A new master could not know whether they have arrived, and would have to send them (N2).
    fn set_route(&mut self, route: Route) {
        self.steady_until = self.world.second + 120;
        self.world.machines.iter_mut().for_each(|it| it.sender.route = route);
    }

    /// Gives a command, and keeps the master until it is committed. An operator hears of its success
    /// only then.
    fn command(&mut self, command: MonitorCommand) {
        self.steady_until = self.world.second + 5;
        self.world.command(command);
    }

    /// Returns a node that is not master.
    fn follower(&mut self) -> usize {
        (self.world.master.as_ref().unwrap().node + 1 + self.below(2) as usize) % 3
    }

    /// Reboots a node, whose programs start later than its daemon. Then its programs die, and it
    /// may have lost its network too (M33).
    fn stop_programs(&mut self) {
        let node = self.follower();
        self.world.machines[node].is_stopped = true;
        self.run_for(40);
        self.world.machines[node].booted = Some(self.world.second);
        self.world.restart(node);
        self.hide(&PROGRAMS, &[node]);
        let seconds = self.below(80);
        self.run_for(seconds);
        self.hide(&PROGRAMS, &[]);
        self.run_for(2 * SETTLING);
        assert_eq!(self.messages(), 0, "a reboot is no outage");

        self.world.machines[node].has_no_uplink = self.below(2) == 0;
        self.hide(&PROGRAMS, &[node]);
        self.run_for(SETTLING);
        assert_eq!(PROGRAMS.map(|it| self.kinds(it)), [DOWN; 2]);
        self.run_for(700);
        assert_eq!(PROGRAMS.map(|it| self.kinds(it)), [DOWN; 2], "the outage lasts");

        self.world.machines[node].has_no_uplink = false;
        self.hide(&PROGRAMS, &[]);
        self.run_for(SETTLING);
        assert_eq!(PROGRAMS.map(|it| self.kinds(it)), [DOWN_AND_UP; 2]);
        assert_eq!(SITES.map(|it| self.kinds(it)), [NOTHING; 3]);
    }

    /// Silences a node and stops its programs. One of them fails on another node too, and the
    /// other may be probed by the silenced node alone (M33).
    fn silence_a_node(&mut self) {
        let node = self.below(3) as usize;
        let [shared, other] = PROGRAMS;
        let is_alone = self.below(2) == 0;
        self.world.edit(|config| {
            config.watch.voters = (0..3).map(world::node_name).collect();
            config.watch.checks = Some(3);
            if is_alone {
                let check = config.checks.get_mut(&check_name(other)).unwrap();
                check.nodes = [world::node_name(node)].into();
            }
        });
        self.run_for(SETTLING);

        let silence = |for_ms| MonitorCommand::Silence {
            check: Some(world::node_name(node)),
            for_ms,
            by: "root".into(),
        };
        self.command(silence(3_600_000));
        self.run_for(5);
        self.hide(&PROGRAMS, &[node]);
        self.run_for(700 + SETTLING);
        assert_eq!(self.messages(), 0, "planned work on a node is no outage");
        assert_ne!(self.world.state(other), CheckState::Up);

        self.hide(&[shared], &[node, (node + 1) % 3]);
        self.run_for(SETTLING);
        assert_eq!(self.kinds(shared), DOWN, "another node's failure is told");
        self.hide(&[shared], &[node]);
        self.run_for(SETTLING);
        assert_eq!(self.kinds(shared), DOWN_AND_UP, "and so is its recovery");
        self.hide(&[shared], &[]);
        self.run_for(SETTLING);
        assert_eq!(self.kinds(other), NOTHING);

        self.command(silence(0));
        self.run_for(SETTLING);
        assert_eq!(self.kinds(other), DOWN, "the failure has outlasted the silence");

        self.command(silence(3_600_000));
        self.run_for(SETTLING);
        assert_eq!(self.kinds(other), DOWN, "a silence is no recovery");
        assert_eq!(self.kinds(shared), DOWN_AND_UP);
    }

    /// Hides the sites from one node, first briefly and then for long. The node reboots (M34).
    fn break_a_route(&mut self) {
        let node = self.below(3) as usize;
        self.hide(&SITES, &[node]);
        let seconds = self.below(500);
        self.run_for(seconds);
        self.hide(&SITES, &[]);
        self.run_for(SETTLING);
        assert_eq!(self.messages(), 0, "a short failure of one node is not reported");

        self.hide(&SITES, &[node]);
        self.run_for(600 + SETTLING);
        assert_eq!(
            (SITES.map(|it| self.kinds(it)), self.messages()),
            ([DOWN; 3].map(Vec::from), 1)
        );
        for notice in &self.world.arrivals[0].message.notices {
            assert_eq!(notice.incident.severity, Severity::Warning);
            assert_eq!(notice.incident.seen_by, [world::node_name(node)]);
        }

        self.world.machines[node].is_stopped = true;
        self.world.elect((node + 1) % 3);
        self.run_for(SETTLING);
        self.world.restart(node);
        self.run_for(SETTLING);
        assert_eq!((self.messages(), self.world.state(SITES[0])), (1, CheckState::Partly));

        self.hide(&SITES, &[]);
        self.run_for(SETTLING);
        assert_eq!(SITES.map(|it| self.kinds(it)), [DOWN_AND_UP; 3]);
        assert_eq!(self.downtime, [0; 6]);
    }

    /// Makes `checks` flap, and forgets the messages and the downtime so far.
    fn flap(&mut self, checks: &[usize]) {
        for is_down in [true, false].repeat(3) {
            self.set_down(checks, is_down);
            self.run_for(60);
        }
        self.world.arrivals.clear();
        self.downtime = [0; 6];
    }

    /// Cuts the nodes' own line. One site may stay down afterwards (M35).
    fn cut_the_line(&mut self) {
        let route = [Route::Missing, Route::Dropped][self.below(2) as usize];
        let seconds = 75 + self.below(900);
        let is_flapping = self.below(4) == 0;
        if is_flapping {
            self.flap(&SITES[1..]);
        }
        self.set_down(&SITES, true);
        self.set_route(route);
        self.run_for(seconds);

        let stays_down = self.below(2) == 0;
        self.set_down(&SITES[usize::from(stays_down)..], false);
        self.set_route(Route::Works);
        self.run_for(2 * SETTLING);

        let uplink = self.notices(&Subject::Uplink);
        assert_eq!(uplink.iter().map(|it| it.kind).collect::<Vec<_>>(), DOWN_AND_UP);
        let reason = &uplink[1].incident.reason;
        assert!(reason.ends_with("these failed: t0000, t0001, t0002") || is_flapping, "{reason}");
        assert_eq!(self.kinds(SITES[0]), if stays_down { &DOWN[..] } else { &NOTHING });
        assert_eq!(self.downtime[SITES[0]] > 0, stays_down);
        assert!(self.messages() <= 1 + usize::from(stays_down) || is_flapping);
        assert_eq!(self.downtime[1..], [0; 5]);
    }

    /// Plays an outage that resembles a failure of the nodes' own line, but is none (M35).
    fn fail_sites(&mut self) {
        let variant = self.below(6);
        let failing: &[usize] = match variant {
            // All sites have one hoster, and the phone can be reached.
            0 => &SITES,
            // The phone's provider has the hoster of two sites.
            1 => &SITES[..2],
            // The line fails, but the cluster watches only one site.
            2 => &SITES,
            // The line fails while the target in the local network is down.
            3 => &[NAS],
            // One server has all sites, their name server and the phone's provider (4). Or the
            // proxies in front of the sites and of that provider refuse every connection (5).
            _ => &SITES,
        };
        for site in SITES {
            self.world.targets[site].refuses = variant == 5;
            if variant == 4 {
                self.world.targets[site].address = Some([192, 0, 2, 9].into());
            }
        }
        self.run_for(SETTLING);

        if variant == 2 {
            self.world.edit(|config| {
                for site in SITES {
                    config.checks.get_mut(&check_name(site)).unwrap().place = TargetPlace::Site(0);
                }
            });
            self.run_for(SETTLING);
        }

        let is_refuted_late = variant == 1 && self.below(4) > 0;
        if is_refuted_late {
            // The third site does not refute a failure of the line at once.
            self.world.edit(|config| {
                config.checks.get_mut(&check_name(SITES[2])).unwrap().every *= 12;
            });
            // The failure may begin at any time between two probes of that site.
            let phase = self.below(120);
            self.run_for(SETTLING + phase);
        }

        self.set_down(failing, true);
        self.set_down(&SITES, true);
        self.world.targets[SITES[2]].is_down = variant != 1;
        self.set_route(if variant == 0 { Route::Works } else { Route::Missing });
        self.run_for(SETTLING);
        assert!(variant > 0 || failing.iter().all(|it| self.kinds(*it) == DOWN));
        self.run_for(if is_refuted_late { 420 } else { 300 });

        self.world.targets.iter_mut().for_each(|it| it.is_down = false);
        self.set_route(Route::Works);
        self.run_for(2 * SETTLING);
        for check in failing {
            assert_eq!(self.kinds(*check), DOWN_AND_UP, "variant {variant}");
            let least = if variant == 1 { 230 } else { 330 };
            assert!(self.downtime[*check] >= least, "variant {variant}: {:?}", self.downtime);
        }
        assert_eq!(self.notices(&Subject::Uplink).is_empty(), variant != 3);
    }

    /// Removes a check that has had an outage, and adds one with its name (M16).
    fn remove(&mut self) {
        let index = PROGRAMS[1];
        let name = check_name(index);
        let subject = Subject::Check(name.clone(), None);
        let past =
            |record: &Record| (record.history_of(&subject), record.with_archived(vec![]).len());
        self.set_down(&[index], true);
        self.run_for(SETTLING);
        self.set_down(&[index], false);
        self.run_for(SETTLING);
        let (history, incidents) = past(&self.world.committed);
        assert_eq!(incidents, 1);

        let original = self.world.config.clone();
        let replace = |run: &mut Self, target: u32, pause: u64| {
            run.world.edit(|config| {
                config.checks.remove(&name);
                config.definitions.checks.remove(&name);
            });
            run.run_for(10);
            run.world.second += pause;
            run.run_for(10);
            run.world.edit(|config| {
                *config = original.clone();
                config.definitions.checks.get_mut(&name).unwrap().target = Some(target);
            });
            run.run_for(10);
            past(&run.world.committed)
        };

        let own_target = original.definitions.checks[&name].target.unwrap();
        let (other_history, other_incidents) = replace(self, own_target + 1, 0);
        assert!(other_history != history && other_incidents == 0, "another target has no past");

        let pause = self.below(RETURNS_WITHIN.as_secs() - 100);
        assert_eq!(replace(self, own_target, pause), (history.clone(), 1));
        let (late_history, _) = replace(self, own_target, RETURNS_WITHIN.as_secs());
        assert_ne!(late_history, history);
    }
}
