//! One seed of the runs that test the law of suppressions (R255). Its oracle knows what the targets
//! really did, what people asked for, and what each contact has read. It never looks at the record.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::types::Rng;

use super::pages::TRUE_FOR;
use super::world::{self, Provider, World, check_name, contact_name, index_of, true_time};
use crate::command::MonitorCommand;
use crate::config::CheckMode;
use crate::message::Notice;
use crate::record::NoticeKind;

/// The uplink, or a dependency of the shop.
const GATEWAY: usize = 0;
const SHOP: usize = 1;
const JOB: usize = 2;
const TARGETS: usize = 3;
/// The first is read by people, the second by a program.
const CONTACTS: usize = 2;
/// In this many seconds the nodes have judged a change of a probed target, even through a handover.
const JUDGED_WITHIN: u64 = 25;
/// The job reports every 10 s, and is late so many seconds after its last result or its start.
const BEAT_LIMIT: u64 = 15;
/// The seconds for collecting notices and sending them.
const SENT_WITHIN: u64 = 15;
/// The seconds that all suppressions together may add.
const BOUND: u64 = 300;

/// What has really happened to one target.
#[derive(Clone, Default)]
struct Truth {
    /// Since when most nodes have seen it fail without a break.
    failing_since: Option<u64>,
    last_failure: u64,
    /// Whether a person has acknowledged this very outage.
    is_acknowledged: bool,
    /// For each contact, the last second in which it did not have to know.
    excused: [u64; CONTACTS],
    /// For each contact, the keys of which it has read "down", and no recovery.
    known: [BTreeSet<u64>; CONTACTS],
    next_change: u64,
}

struct Run {
    rng: Rng,
    world: World,
    truths: Vec<Truth>,
    /// The contacts that are lost together with the gateway, if more than its own target fails.
    behind_gateway: [bool; CONTACTS],
    counts: [usize; 4],
}

/// Panics if the law is broken. Returns the long outages, acknowledgements, edits and dead targets of
/// the uplink check.
pub(super) fn run_seed(seed: u64) -> [usize; 4] {
    let mut run = Run::new(seed);
    for _ in 0..if seed.is_multiple_of(10) { 3000 } else { 800 } {
        for target in 0..TARGETS {
            run.change_target(target);
            run.operate(target);
        }
        if run.below(200) == 0 {
            let node = run.below(3) as usize;
            run.world.elect(node);
        }
        if seed % 15 == 13 && run.world.second == 300 {
            // The dependency may lose its only contact, after that contact was told of flapping.
            run.world.providers[0] = Provider::Unreachable;
        }
        run.run_job();
        run.world.run_for(1);
        run.read_messages();
        (0..TARGETS).for_each(|target| run.check_target(target));
    }
    run.counts
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut config = world::config(3, TARGETS, CONTACTS);
        config.contacts.get_mut(&contact_name(0)).unwrap().combine = Some(Duration::from_secs(10));
        for (index, check) in config.checks.values_mut().enumerate() {
            // One check in four lacks each contact.
            check.notify.retain(|_| !rng.bits().is_multiple_of(4));
            if index == JOB {
                let limit = Duration::from_secs(BEAT_LIMIT);
                (check.mode, check.nodes) = (CheckMode::Beat(limit), [].into());
                check.beat.run_max = limit;
            }
            check.alerts_if_partly = index == SHOP && seed % 7 == 3;
            check.needs.extend((index == SHOP && seed % 3 == 1).then(|| check_name(GATEWAY)));
        }
        let mut world = World::new(3, config);
        if seed % 3 == 2 {
            world.set_uplink();
        }
        let behind_gateway = [true, rng.bits().is_multiple_of(2)];
        let truths = vec![Truth { next_change: 15, ..Truth::default() }; TARGETS];
        let mut run = Self { rng, world, truths, behind_gateway, counts: [0; 4] };
        if run.below(8) == 0 {
            // The check is added while most nodes get an error page.
            let shop = &mut run.world.targets[SHOP];
            (shop.hidden_from, shop.has_error_page) = (vec![1, 2], true);
            run.truths[SHOP].next_change = 400;
        }
        run
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng.bits() % limit
    }

    /// Most states are as short as a restart, and some outlast every bound.
    fn change_target(&mut self, index: usize) {
        if self.world.second < self.truths[index].next_change {
            return;
        }
        let target = &self.world.targets[index];
        let fails = !target.is_down && target.hidden_from.is_empty();
        let is_partial = index == SHOP && self.below(3) == 0;
        let has_error_page = self.below(2) == 0;
        let target = &mut self.world.targets[index];
        (target.is_down, target.has_error_page) = (fails && !is_partial, has_error_page);
        target.hidden_from = if fails && is_partial { vec![1, 2] } else { Vec::new() };
        if index == GATEWAY && self.world.config.uplink.is_some() {
            let is_lost = fails && self.below(2) == 0;
            self.counts[3] += usize::from(fails && !is_lost);
            self.world.targets.iter_mut().for_each(|target| target.is_in_lan = !is_lost);
            let provider =
                |it| if it && is_lost { Provider::Unreachable } else { Provider::Accepts };
            self.world.providers = self.behind_gateway.map(provider).into();
        }
        if index == JOB && fails && self.below(2) == 0 {
            self.world.command(MonitorCommand::JobStart(check_name(JOB)));
        }
        let seconds = match self.below(6) {
            0 if fails => 380 + self.below(100),
            1 => 40 + self.below(200),
            _ => 20 + self.below(20),
        };
        self.truths[index].next_change = self.world.second + seconds;
    }

    /// An operator acknowledges whatever is open, edits the target, or begins or ends planned work.
    fn operate(&mut self, index: usize) {
        let name = check_name(index);
        match self.below(1000) {
            0..3 => {
                let command = MonitorCommand::Acknowledge { name, by: "anna".into() };
                if self.world.try_command(command).is_ok() {
                    self.truths[index].is_acknowledged = true;
                    self.counts[1] += 1;
                }
            }
            3..5 if index == SHOP => {
                let target = Some(self.world.revision as u32 + 1);
                self.world.edit(|config| config.checks.get_mut(&name).unwrap().target = target);
                self.counts[2] += 1;
            }
            5 => _ = self.world.windows.insert(name),
            6..26 => _ = self.world.windows.remove(&name),
            _ => {}
        }
    }

    fn run_job(&mut self) {
        let has_failed = self.truths[JOB].failing_since.is_some();
        if !self.is_failing(JOB) && (has_failed || self.world.second.is_multiple_of(10)) {
            self.world.command(MonitorCommand::Beat { check: check_name(JOB), failure: None });
        }
    }

    fn is_failing(&self, index: usize) -> bool {
        (0..3).filter(|node| self.world.fails_for(index, *node)).count() >= 2
    }

    fn read_messages(&mut self) {
        for arrival in std::mem::take(&mut self.world.arrivals) {
            for notice in &arrival.message.notices {
                self.read(index_of(&arrival.message.contact), notice);
            }
        }
    }

    fn read(&mut self, contact: usize, Notice { kind, incident, .. }: &Notice) {
        let Some(index) = incident.subject.check().map(|name| index_of(name)) else { return };
        let truth = &mut self.truths[index];
        match kind {
            // Such a notice has another verb than "down".
            NoticeKind::Down | NoticeKind::StillDown if incident.is_flapping => {}
            NoticeKind::Down | NoticeKind::StillDown => {
                let is_recent = self.world.second <= truth.last_failure + TRUE_FOR;
                assert!(truth.last_failure > 0, "what has never failed is not called down");
                assert!(is_recent || incident.ended.is_some(), "what works is not called down");
                truth.known[contact].insert(incident.number);
            }
            NoticeKind::Acknowledged => {}
            NoticeKind::Up => {
                let judged = truth.failing_since.map(|it| true_time(it + decided_within(index)));
                assert!(judged.is_none() || incident.ended < judged, "a recovery needs a success");
                truth.known[contact].remove(&incident.number);
            }
        }
    }

    fn check_target(&mut self, index: usize) {
        let now = self.world.second;
        let name = check_name(index);
        let is_failing = self.is_failing(index);
        let world = &self.world;
        let gateway = &self.truths[GATEWAY];
        let check = &world.config.checks[&name];
        let is_explained = !check.needs.is_empty()
            && gateway.failing_since.is_some()
            && (gateway.known.iter().any(|keys| !keys.is_empty())
                || gateway.is_acknowledged
                || world.windows.contains(&check_name(GATEWAY)));
        let truth = &mut self.truths[index];
        if !is_failing {
            truth.failing_since = None;
            // The nodes may miss a shorter break.
            truth.is_acknowledged &= now < truth.last_failure + JUDGED_WITHIN / 2;
            truth.excused.fill(now);
            return;
        }
        truth.last_failure = now;
        let limit = decided_within(index) + SENT_WITHIN + BOUND;
        self.counts[0] += usize::from(*truth.failing_since.get_or_insert(now) + limit == now);
        let is_asked_for = truth.is_acknowledged || world.windows.contains(&name) || is_explained;
        for contact in (0..CONTACTS).filter(|it| check.notify.contains(&contact_name(*it))) {
            if is_asked_for || world.providers[contact] != Provider::Accepts {
                truth.excused[contact] = now;
            }
            assert!(
                now < truth.excused[contact] + limit || !truth.known[contact].is_empty(),
                "a contact that can be reached hears that {name} is down"
            );
        }
    }
}

/// A new master grants the job another period.
fn decided_within(index: usize) -> u64 {
    JUDGED_WITHIN + if index == JOB { 2 * BEAT_LIMIT } else { 0 }
}
