//! A randomized simulation which checks that no suppression hides a lasting outage (R255). Alerts
//! can be suppressed by flapping, rate limits, failed dependencies and uplink outages.
//!
//! The assertions use only what the targets really did, what operators requested, and what each
//! contact received. They never read the incident record.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::types::Rng;

use super::pages::TRUE_FOR;
use super::world::{self, Provider, World, check_name, contact_name, index_of, true_time};
use crate::command::MonitorCommand;
use crate::config::CheckMode;
use crate::message::Notice;
use crate::record::NoticeKind;

/// The index of the gateway check. Depending on the seed, it is the uplink, a dependency of the
/// shop, or an independent check.
const GATEWAY: usize = 0;
const SHOP: usize = 1;
const JOB: usize = 2;
const TARGETS: usize = 3;
/// The number of contacts. The first stands for a person, and gets its notices combined into one
/// message. The second stands for a program.
const CONTACTS: usize = 2;
/// The time, in seconds, within which the cluster detects that a probed target has gone up or down,
/// even if the master changes meanwhile.
const JUDGED_WITHIN: u64 = 25;
/// How many seconds the job may take to report a result before it counts as late. The time runs
/// from its previous result, or from its reported start. A healthy job reports every 10 s.
const BEAT_LIMIT: u64 = 15;
/// The time, in seconds, that is allowed for collecting notices and sending them.
const SENT_WITHIN: u64 = 15;
/// The maximum delay, in seconds, that all suppressions together may add to an alert.
const BOUND: u64 = 300;

/// The relation of the gateway check to the other checks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GatewayRole {
    Independent,
    DependencyOfShop,
    Uplink,
}

/// The properties of a run that follow directly from its seed, and not from random draws.
#[derive(Clone, Copy)]
struct Scenario {
    seconds: u64,
    gateway: GatewayRole,
    /// Whether the shop's check raises an alert even if only a minority of the nodes sees it fail.
    shop_alerts_if_partly: bool,
    /// The second in which the first contact becomes unreachable, if it does.
    contact_lost_at: Option<u64>,
}

impl Scenario {
    fn of(seed: u64) -> Self {
        Self {
            seconds: if seed.is_multiple_of(10) { 3000 } else { 800 },
            gateway: match seed % 3 {
                0 => GatewayRole::Independent,
                1 => GatewayRole::DependencyOfShop,
                _ => GatewayRole::Uplink,
            },
            shop_alerts_if_partly: seed % 7 == 3,
            contact_lost_at: if seed % 15 == 13 { Some(300) } else { None },
        }
    }
}

/// The real history of one target, against which the alerts are checked.
#[derive(Clone, Default)]
struct Truth {
    /// The second since which the target has been failing continuously for a majority of the nodes.
    failing_since: Option<u64>,
    /// The last second in which the target was failing, or 0 if it never has.
    last_failure: u64,
    /// Whether an operator has acknowledged the current outage.
    is_acknowledged: bool,
    /// For each contact, the last second in which no alert to that contact was required.
    excused: [u64; CONTACTS],
    /// For each contact, the numbers of the incidents for which it has received an alert but no
    /// recovery.
    open_alerts: [BTreeSet<u64>; CONTACTS],
    /// The second in which the target next goes up or down.
    next_change: u64,
}

impl Truth {
    fn has_ever_failed(&self) -> bool {
        self.last_failure > 0
    }
}

/// How often each tested situation has occurred in one run.
#[derive(Default)]
struct Counts {
    long_outages: usize,
    acknowledgements: usize,
    edits: usize,
    /// How often the host that the uplink check probes went down while the uplink itself kept
    /// working.
    dead_uplink_targets: usize,
}

struct Run {
    rng: Rng,
    world: World,
    truths: Vec<Truth>,
    /// For each contact, whether messages to it travel over the uplink. Such a contact becomes
    /// unreachable when the uplink really fails, but not when only the host that the uplink check
    /// probes is down.
    behind_gateway: [bool; CONTACTS],
    /// The second and the term of the job's last heartbeat.
    last_beat: Option<(u64, u64)>,
    counts: Counts,
}

/// Runs the simulation for one seed, and panics if an invariant is violated. Returns the fields of
/// `Counts`, in order.
pub(super) fn run_seed(seed: u64) -> [usize; 4] {
    let scenario = Scenario::of(seed);
    let mut run = Run::new(seed, scenario);
    for _ in 0..scenario.seconds {
        for target in 0..TARGETS {
            run.change_target(target);
            run.operate(target);
        }

        // Occasionally hand mastership to a random node.
        if run.below(200) == 0 {
            let node = run.below(3) as usize;
            run.world.elect(node);
        }

        if scenario.contact_lost_at == Some(run.world.second) {
            // Make the first contact permanently unreachable. If the gateway check has no other
            // contact, nobody learns of its later outages. The shop depends on the gateway, but
            // such an unreported outage must not suppress the alerts about the shop. This holds
            // even if the contact was told earlier that the gateway is flapping.
            run.world.providers[0] = Provider::Unreachable;
        }

        run.run_job();
        run.world.run_for(1);
        run.read_messages();
        (0..TARGETS).for_each(|target| run.check_target(target));
    }

    let counts = run.counts;
    [counts.long_outages, counts.acknowledgements, counts.edits, counts.dead_uplink_targets]
}

impl Run {
    fn new(seed: u64, scenario: Scenario) -> Self {
        let mut rng = Rng::new(seed);
        let mut config = world::config(3, TARGETS, CONTACTS);
        config.contacts.get_mut(&contact_name(0)).unwrap().combine = Some(Duration::from_secs(10));
        for (index, check) in config.checks.values_mut().enumerate() {
            // Remove each contact from the check with a probability of one in four.
            check.notify.retain(|_| !rng.bits().is_multiple_of(4));
            if index == JOB {
                let limit = Duration::from_secs(BEAT_LIMIT);
                check.mode = CheckMode::Beat(limit);
                check.nodes = [].into();
                check.beat.run_max = limit;
            }
            if index == SHOP {
                check.alerts_if_partly = scenario.shop_alerts_if_partly;
                if scenario.gateway == GatewayRole::DependencyOfShop {
                    check.needs.push(check_name(GATEWAY));
                }
            }
        }

        let mut world = World::new(3, config);
        if scenario.gateway == GatewayRole::Uplink {
            world.set_uplink();
        }

        let behind_gateway = [true, rng.bits().is_multiple_of(2)];
        let truths = vec![Truth { next_change: 15, ..Truth::default() }; TARGETS];
        let mut run =
            Self { rng, world, truths, behind_gateway, last_beat: None, counts: Counts::default() };

        if run.below(8) == 0 {
            // In some runs, two of the three nodes get an error page from the shop from the very
            // start.
            let shop = &mut run.world.targets[SHOP];
            shop.hidden_from = vec![1, 2];
            shop.has_error_page = true;
            run.truths[SHOP].next_change = 400;
        }
        run
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng.bits() % limit
    }

    /// Switches the target at `index` between working and failing when its next change is due. Most
    /// of these periods are short, like a restart. Some outages are long enough to outlast any
    /// permitted suppression of their alert.
    fn change_target(&mut self, index: usize) {
        if self.world.second < self.truths[index].next_change {
            return;
        }

        // A working target starts to fail, and a failing target recovers. In a partial outage, only
        // nodes 1 and 2 see the failure.
        let target = &self.world.targets[index];
        let starts_failing = !target.is_down && target.hidden_from.is_empty();
        let is_partial = index == SHOP && self.below(3) == 0;
        let has_error_page = self.below(2) == 0;
        let target = &mut self.world.targets[index];
        target.is_down = starts_failing && !is_partial;
        target.has_error_page = has_error_page;
        target.hidden_from = if starts_failing && is_partial { vec![1, 2] } else { Vec::new() };

        // If the gateway check represents the uplink, choose between two failures: the whole uplink
        // is lost, or only the host that the check probes is down.
        if index == GATEWAY && self.world.config.uplink.is_some() {
            let is_uplink_lost = starts_failing && self.below(2) == 0;
            self.counts.dead_uplink_targets += usize::from(starts_failing && !is_uplink_lost);
            self.set_uplink_lost(is_uplink_lost);
        }

        // In half of its failures, the job reports its start and then never reports a result.
        if index == JOB && starts_failing && self.below(2) == 0 {
            self.world.command(MonitorCommand::JobStart(check_name(JOB)));
        }

        // Choose how long the new state lasts.
        let seconds = match self.below(6) {
            0 if starts_failing => 380 + self.below(100),
            1 => 40 + self.below(200),
            _ => 20 + self.below(20),
        };
        self.truths[index].next_change = self.world.second + seconds;
    }

    /// Simulates the loss or the return of the uplink. Without it, all targets and the contacts in
    /// `behind_gateway` are unreachable.
    fn set_uplink_lost(&mut self, is_lost: bool) {
        self.world.targets.iter_mut().for_each(|target| target.is_in_lan = !is_lost);
        let provider = |is_behind| {
            if is_behind && is_lost { Provider::Unreachable } else { Provider::Accepts }
        };
        self.world.providers = self.behind_gateway.map(provider).into();
    }

    /// Occasionally simulates an operator, who acknowledges an open incident, edits the target of
    /// the check, or begins or ends a maintenance window.
    fn operate(&mut self, index: usize) {
        let name = check_name(index);
        match self.below(1000) {
            0..3 => {
                let command = MonitorCommand::Acknowledge { name, by: "anna".into() };
                if self.world.try_command(command).is_ok() {
                    self.truths[index].is_acknowledged = true;
                    self.counts.acknowledgements += 1;
                }
            }
            3..5 if index == SHOP => {
                let target = Some(self.world.revision as u32 + 1);
                self.world.edit(|config| config.checks.get_mut(&name).unwrap().target = target);
                self.counts.edits += 1;
            }
            5 => _ = self.world.windows.insert(name),
            6..26 => _ = self.world.windows.remove(&name),
            _ => {}
        }
    }

    /// Sends the job's heartbeat every 10 s while the job is healthy, and at once when it recovers.
    fn run_job(&mut self) {
        let has_failed = self.truths[JOB].failing_since.is_some();
        let World { second, term, .. } = self.world;
        // A master confirms a beat only after its commit, which takes a second. If the master is
        // replaced meanwhile, the job repeats the beat, as with the manual's `curl --retry`.
        let is_unconfirmed = self.last_beat.is_some_and(|(at, of)| at + 1 == second && of != term);
        if !self.is_failing(JOB) && (has_failed || is_unconfirmed || second.is_multiple_of(10)) {
            self.world.command(MonitorCommand::Beat { check: check_name(JOB), failure: None });
            self.last_beat = Some((second, term));
        }
    }

    /// Returns whether the target at `index` fails for a majority of the three nodes.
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

    /// Checks a notice that `contact` has received against the real history of the target.
    fn read(&mut self, contact: usize, Notice { kind, incident, .. }: &Notice) {
        let Some(index) = incident.subject.check().map(|name| index_of(name)) else { return };
        let truth = &mut self.truths[index];
        match kind {
            // A notice about flapping does not claim that the target is down.
            NoticeKind::Down | NoticeKind::StillDown if incident.is_flapping => {}
            NoticeKind::Down | NoticeKind::StillDown => {
                let is_recent = self.world.second <= truth.last_failure + TRUE_FOR;
                assert!(truth.has_ever_failed(), "alert for a target that never failed");
                assert!(is_recent || incident.ended.is_some(), "alert for a working target");
                truth.open_alerts[contact].insert(incident.number);
            }
            NoticeKind::Acknowledged => {}
            NoticeKind::Up => {
                // The target may be failing again when this recovery notice arrives. That is
                // acceptable if the cluster ended the incident before it had to notice the new
                // failure. `detected_by` is the deadline for noticing it.
                if let Some(failing_since) = truth.failing_since {
                    let detected_by = true_time(failing_since + decided_within(index));
                    let has_ended_earlier = incident.ended.is_none_or(|ended| ended < detected_by);
                    assert!(has_ended_earlier, "recovery of a failing target");
                }
                truth.open_alerts[contact].remove(&incident.number);
            }
        }
    }

    /// Updates the history of the target at `index`, and panics if an alert about it is overdue.
    fn check_target(&mut self, index: usize) {
        let now = self.world.second;
        let name = check_name(index);
        let is_failing = self.is_failing(index);

        // No alert is required if the check's dependency is down and operators know that: the
        // dependency's outage was reported, acknowledged or planned.
        let world = &self.world;
        let gateway = &self.truths[GATEWAY];
        let check = &world.config.checks[&name];
        let is_explained = !check.needs.is_empty()
            && gateway.failing_since.is_some()
            && (gateway.open_alerts.iter().any(|keys| !keys.is_empty())
                || gateway.is_acknowledged
                || world.windows.contains(&check_name(GATEWAY)));

        let truth = &mut self.truths[index];
        if !is_failing {
            truth.failing_since = None;
            // The target works again, but an acknowledgement lasts until the incident ends. The
            // cluster may miss a very short recovery and keep the incident open. So clear
            // `is_acknowledged` only once the target has worked for half of `JUDGED_WITHIN`.
            truth.is_acknowledged &= now < truth.last_failure + JUDGED_WITHIN / 2;
            truth.excused.fill(now);
            return;
        }

        truth.last_failure = now;
        let limit = decided_within(index) + SENT_WITHIN + BOUND;
        let failing_since = *truth.failing_since.get_or_insert(now);
        if now == failing_since + limit {
            self.counts.long_outages += 1;
        }

        // Each contact must be alerted within `limit` seconds. The time counts from `excused`, the
        // last second in which the alert could legitimately be suppressed or could not be
        // delivered.
        let may_be_suppressed =
            truth.is_acknowledged || world.windows.contains(&name) || is_explained;
        for contact in (0..CONTACTS).filter(|it| check.notify.contains(&contact_name(*it))) {
            if may_be_suppressed || world.providers[contact] != Provider::Accepts {
                truth.excused[contact] = now;
            }
            let is_alerted = !truth.open_alerts[contact].is_empty();
            assert!(
                now < truth.excused[contact] + limit || is_alerted,
                "a reachable contact was not alerted that {name} is down"
            );
        }
    }
}

/// Returns how many seconds the cluster may take to detect that the target at `index` has failed.
/// The job gets two heartbeat periods more, because a new master restarts the wait for a heartbeat.
fn decided_within(index: usize) -> u64 {
    JUDGED_WITHIN + if index == JOB { 2 * BEAT_LIMIT } else { 0 }
}
