//! A simulation of warnings and planned work (M19, M20, M22).
//!
//! Targets change at random between up, warning and down, sometimes inside a maintenance window.
//! Meanwhile nodes fail. After every second, the run compares the master's decisions with the true
//! history of each target.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Rng;

use super::faults::{may_lead, repair_nodes};
use super::world::{self, World, check_name, contact_name, index_of};
use crate::record::{AttemptId, CheckState, Incident, NoticeKind, Record, Subject};

/// The number of seconds within which an undisturbed cluster must reach the correct verdict.
const DETECTED_WITHIN: u64 = 24;
/// The maximum age, in seconds, at which a probe result can still affect a verdict.
const FORGOTTEN_AFTER: u64 = 20;
/// The number of seconds within which all incidents must end after the last fault is repaired.
const CALM_MAX: u64 = 1200;

/// The true condition of a target, as the probes of most nodes would find it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Condition {
    Healthy,
    Warning,
    /// The probes alternate between a warning and a failure.
    Unsteady,
    Down,
}

/// What really happened to one target.
struct TargetHistory {
    condition: Condition,
    /// The second in which the current condition began.
    since: u64,
    /// Maps each condition to the last second in which the target was in it. A condition that has
    /// never occurred has no entry.
    last: BTreeMap<Condition, u64>,
    /// The last second in which the target responded slowly to one particular node, so that this
    /// node's probes returned a warning.
    slow: Option<u64>,
    /// The second in which the target's last outage ended, according to the committed record.
    recovered: u64,
    /// The last second in which the target was in a maintenance window.
    silenced: u64,
}

impl TargetHistory {
    /// Returns the last second in which the target was in any of `conditions`.
    fn last_of(&self, conditions: &[Condition]) -> Option<u64> {
        conditions.iter().filter_map(|it| self.last.get(it).copied()).max()
    }
}

struct Run {
    rng: Rng,
    world: World,
    targets: Vec<TargetHistory>,
    /// The last second in which the cluster was impaired or was being repaired.
    disturbed: u64,
    /// The last committed record that has been checked.
    committed: Arc<Record>,
    /// The newest send attempt that has been checked.
    last_attempt: AttemptId,
    /// The latest committed version of each incident, by number.
    incidents: BTreeMap<u64, Incident>,
}

/// Runs one seed, and panics if an invariant is violated.
///
/// Returns five counts: warnings, outages, outages that began during a warning, planned incidents,
/// and incidents that outlasted their maintenance window.
pub(super) fn run_seed(seed: u64) -> [usize; 5] {
    let mut run = Run::new(seed);
    let node_odds = 5 + run.below(60);
    let target_odds = 3 + run.below(30);

    // Inject faults. For example, a node fault has a chance of one in `node_odds` in each second.
    for _ in 0..60 + run.below(120) {
        if run.below(node_odds) == 0 {
            run.strike_node();
        }
        if run.below(target_odds) == 0 {
            run.strike_target();
        }
        run.step();
    }

    // Repair the cluster, and leave it time to reach the correct verdicts.
    repair_nodes(&mut run.world);
    run.disturbed = run.world.second;
    (0..DETECTED_WITHIN + 10).for_each(|_| run.step());

    // Once the targets recover too, every incident must end.
    run.world.targets.fill_with(Default::default);
    run.world.windows.clear();
    for _ in 0..CALM_MAX {
        run.step();
        if run.is_everything_reported() {
            return run.counts();
        }
    }

    panic!("an incident never ended, or a notice was not sent: {:?}", run.world.committed);
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut below = |limit: u64| rng.bits() % limit;
        let nodes = [3, 3, 4, 5][below(4) as usize];
        let mut config = world::config(nodes, 1 + below(2) as usize, 3);
        for check in config.checks.values_mut() {
            check.every = Duration::from_secs(2 + below(5));
            check.fails = 1 + below(2) as u32;
            check.rises = 1 + below(2) as u32;
        }

        // Contact 1 gets reminders, and contact 2 gets combined messages.
        let reminded = config.contacts.get_mut(&contact_name(1)).unwrap();
        reminded.after = Duration::from_secs(10 * below(2));
        reminded.repeat = Some(Duration::from_secs(15));
        let combining = config.contacts.get_mut(&contact_name(2)).unwrap();
        combining.combine = Some(Duration::from_secs(below(3)));

        let healthy = |_| TargetHistory {
            condition: Condition::Healthy,
            since: 0,
            last: BTreeMap::from([(Condition::Healthy, 0)]),
            slow: None,
            recovered: 0,
            silenced: 0,
        };
        let targets = (0..config.checks.len()).map(healthy).collect();

        Self {
            rng,
            world: World::new(nodes, config),
            targets,
            disturbed: 0,
            committed: Arc::default(),
            last_attempt: Default::default(),
            incidents: BTreeMap::new(),
        }
    }

    /// Returns a random number in `0..limit`.
    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    /// Injects a random fault into a node or the cluster, or repairs such faults.
    fn strike_node(&mut self) {
        let master = self.world.master.as_ref().map(|it| it.node);
        let node = match master {
            Some(master) if self.below(2) == 0 => master,
            _ => self.below(self.world.machines.len()),
        };
        let kind = self.below(9);
        let commits_pending = self.below(2) == 0;

        let world = &mut self.world;
        // Save the pending proposal, because it may still be committed after its master is lost.
        let pending = world.master.as_ref().and_then(|master| master.proposal.clone());
        match kind {
            0 => world.restart(node),
            1 => world.machines[node].is_stopped = true,
            2 => world.machines[node].is_cut_off = true,
            3 => world.machines[node].cannot_probe = true,
            4 => world.end_mastership(),
            5 => world.are_commits_refused = true,
            _ => repair_nodes(world),
        }

        if world.master.as_ref().is_some_and(|master| !may_lead(world, master.node)) {
            world.end_mastership();
        }
        // If the master is lost, its pending proposal is committed in half of the cases.
        if let Some(record) = pending
            && world.master.is_none()
            && commits_pending
        {
            world.committed = record;
        }
        self.disturbed = world.second;
    }

    /// Changes the condition of a random target, or opens or closes its maintenance window.
    fn strike_target(&mut self) {
        let index = self.below(self.targets.len());
        let kind = self.below(10);
        let target = &mut self.world.targets[index];
        let windows = &mut self.world.windows;

        match kind {
            0 => {
                let was_in_window = windows.remove(&check_name(index));
                if !was_in_window {
                    windows.insert(check_name(index));
                }
            }
            1 => target.slow_for = if target.slow_for.is_empty() { vec![1] } else { Vec::new() },
            2 => {
                target.warns = true;
                target.fails_by_turns = true;
            }
            3..=5 => {
                target.warns = !target.warns;
                target.fails_by_turns = false;
            }
            _ => target.is_down ^= true,
        }

        // Cancel the forced probe failures (`glitches`) once the target stops alternating between
        // warnings and failures. A stopped node may still have some pending, and would otherwise
        // see the healthy target fail after it resumes.
        if !target.fails_by_turns {
            target.glitches = Default::default();
        }
    }

    /// Runs one second, electing a master if needed, and checks the invariants.
    fn step(&mut self) {
        let node = self.below(self.world.machines.len());
        let world = &mut self.world;
        if world.master.is_none() && may_lead(world, node) {
            world.elect(node);
        }

        world.run_for(1);

        self.update_histories();
        if let Some(proposal) = self.world.master.as_ref().and_then(|it| it.proposal.clone()) {
            self.check_proposal(&proposal);
        }
        if !Arc::ptr_eq(&self.committed, &self.world.committed) {
            self.check_commit();
        }
        (0..self.targets.len()).for_each(|index| self.check_verdict(index));
    }

    /// Records the true state of the cluster and of every target in this second.
    fn update_histories(&mut self) {
        let world = &self.world;
        let now = self.world.second;
        let are_nodes_healthy =
            world.machines.iter().all(|it| it.is_connected() && !it.cannot_probe);
        if world.master.is_none() || world.are_commits_refused || !are_nodes_healthy {
            self.disturbed = now;
        }

        for (index, (history, target)) in self.targets.iter_mut().zip(&world.targets).enumerate() {
            if world.windows.contains(&check_name(index)) {
                history.silenced = now;
            }

            let condition = match (target.is_down, target.warns, target.fails_by_turns) {
                (true, ..) => Condition::Down,
                (false, true, true) => Condition::Unsteady,
                (false, true, false) => Condition::Warning,
                (false, false, _) => Condition::Healthy,
            };
            if condition != history.condition {
                history.condition = condition;
                history.since = now;
            }
            history.last.insert(condition, now);
            if !target.slow_for.is_empty() {
                history.slow = Some(now);
            }
        }
    }

    /// Asserts that the recorded state and the open incidents of a target match its true condition.
    /// Does nothing until the target and the cluster have been stable for `DETECTED_WITHIN`.
    fn check_verdict(&self, index: usize) {
        let history = &self.targets[index];
        let state = self.world.state(index);
        if self.world.second < history.since.max(self.disturbed) + DETECTED_WITHIN {
            return;
        }

        let subject = Subject::Check(check_name(index), None);
        let open_incident = |is_warning: bool| {
            let mut open = self.world.committed.open_incidents();
            open.find(|incident| incident.subject == subject && incident.is_warning == is_warning)
        };
        let outage = open_incident(false);
        let warning = open_incident(true);

        // A flapping incident stays open for a while after its problem has gone.
        let is_absent_or_flapping = |it: Option<&Incident>| it.is_none_or(|it| it.is_flapping);
        let is_right = match history.condition {
            Condition::Healthy => {
                state == CheckState::Up
                    && is_absent_or_flapping(outage)
                    && is_absent_or_flapping(warning)
            }
            Condition::Warning => {
                state == CheckState::Warning && is_absent_or_flapping(outage) && warning.is_some()
            }
            Condition::Unsteady => outage.or(warning).is_some(),
            Condition::Down => state == CheckState::Down && outage.is_some(),
        };
        assert!(is_right, "wrong verdict {state:?} for a target that is {:?}", history.condition);

        if history.condition == Condition::Warning && outage.is_none() {
            self.check_recoveries_are_sent(&subject, history);
        }
    }

    /// Asserts that the contacts have received a recovery notice for each earlier outage of
    /// `subject`, although the target still has a warning. Only a maintenance window or the hourly
    /// limit on alerts may delay such a notice.
    fn check_recoveries_are_sent(&self, subject: &Subject, history: &TargetHistory) {
        let now = self.world.second;
        let incidents = self.world.committed.incidents.iter();
        let outages: Vec<&Incident> =
            incidents.filter(|it| it.subject == *subject && !it.is_warning).collect();

        let was_silenced = now < history.silenced + DETECTED_WITHIN;
        if was_silenced || outages.iter().any(|outage| self.world.is_noisy(outage)) {
            return;
        }

        for outage in outages {
            let is_due =
                outage.ended.is_some_and(|ended| second_of(ended) + DETECTED_WITHIN <= now);
            assert!(
                !is_due || outage.recipients.iter().all(|it| it.told == Some(NoticeKind::Up)),
                "a warning suppressed the recovery from an outage"
            );
        }
    }

    /// Asserts two things about `record`, the master's proposal:
    /// - It sends no reminder about a warning while the same check is down.
    /// - It marks incidents as planned only during a maintenance window.
    fn check_proposal(&mut self, record: &Record) {
        let is_down = |it: &Incident| record.states[&it.subject].is_failing;
        let last = self.last_attempt;
        for (_, message, attempt) in record.attempts().filter(|(.., it)| it.id > last) {
            self.last_attempt = self.last_attempt.max(attempt.id);
            // Skip repeated and retried messages, because their content was chosen at an earlier
            // time.
            if message.is_repetition || !message.failed_on.is_empty() {
                continue;
            }

            for (number, kind) in &message.notices {
                let incident = record.incident(*number).unwrap();
                let is_repeated_in_outage =
                    incident.is_warning && *kind == NoticeKind::StillDown && is_down(incident);
                assert!(
                    !is_repeated_in_outage || self.is_recently_disturbed(),
                    "a warning was repeated during an outage"
                );
            }
        }

        for incident in record.open_incidents() {
            let is_in_window = self.world.windows.contains(incident.subject.check().unwrap());
            if second_of(incident.since) == self.world.second {
                assert_eq!(
                    incident.is_planned, is_in_window,
                    "an incident is planned exactly if it begins in a window"
                );
            }

            let has_outlasted_window =
                incident.is_planned && !is_in_window && !incident.is_flapping;
            assert!(
                !has_outlasted_window,
                "an incident is still planned after its maintenance window"
            );
        }
    }

    /// Returns whether the cluster had a fault or a repair within the last second. The master's
    /// proposal may then contain old decisions that it could not commit during the fault.
    fn is_recently_disturbed(&self) -> bool {
        self.world.second <= self.disturbed + 1
    }

    /// Checks the incidents that began or ended in a newly committed record.
    fn check_commit(&mut self) {
        let old = self.committed.clone();
        let new = self.world.committed.clone();
        self.committed = new.clone();

        for incident in new.incidents.iter().filter(|it| it.subject.check().is_some()) {
            let is_failing = |record: &Record| {
                record.states.get(&incident.subject).is_some_and(|it| it.is_failing)
            };
            let index = index_of(incident.subject.check().unwrap());
            if is_failing(&old) && !is_failing(&new) {
                self.targets[index].recovered = second_of(new.states[&incident.subject].since);
            }

            let previous = self.incidents.get(&incident.number).cloned();
            let has_just_ended =
                incident.ended.is_some() && previous.as_ref().is_none_or(|it| it.ended.is_none());
            if previous.is_none() {
                self.check_beginning(incident, index);
            }

            if incident.is_warning
                && (previous.is_none() || has_just_ended)
                && !self.is_recently_disturbed()
            {
                assert!(!is_failing(&new), "no warning begins or ends during an outage");
            }

            // If the target stays in the warning state, its flapping incident ends and is replaced
            // by an ordinary incident. That is not a recovery, so skip the assertion. A replaced
            // incident is recognized by `recovered` being equal to `since`.
            let is_replaced = incident.recovered == Some(incident.since);
            if incident.is_warning && has_just_ended && !is_replaced {
                let last_healthy = self.targets[index].last_of(&[Condition::Healthy]);
                assert!(
                    last_healthy.is_some_and(|second| second >= second_of(incident.since)),
                    "a warning ended although the target was never healthy"
                );
            }

            self.incidents.insert(incident.number, incident.clone());
        }
    }

    /// Asserts that a new incident is justified by the true history of its target, and that it does
    /// not duplicate an open incident.
    fn check_beginning(&self, incident: &Incident, index: usize) {
        let history = &self.targets[index];
        let began = second_of(incident.since);
        // Returns whether a probe result from the second `last` is recent enough to have caused the
        // incident. Results are forgotten after `FORGOTTEN_AFTER` seconds.
        let is_fresh = |last: Option<u64>| last.is_some_and(|it| began <= it + FORGOTTEN_AFTER);
        let failed = history.last_of(&[Condition::Unsteady, Condition::Down]);
        let warned = history.last_of(&[Condition::Warning, Condition::Unsteady]);

        if incident.is_warning {
            // When the nodes vote on a warning, a failed probe counts as a yes. So one node's slow
            // response is enough for a warning if other nodes saw the target fail.
            let is_slow_and_failing = is_fresh(history.slow) && is_fresh(failed);
            assert!(
                is_fresh(warned) || is_slow_and_failing,
                "a warning began that only one node saw"
            );

            // When the nodes vote on a warning, a failed probe counts as a yes, unless the target
            // has recovered since. So require either a recent probe that returned a warning, or a
            // failure since the last recovery.
            let has_failed_only_before_recovery = failed
                .is_none_or(|second| second < history.recovered)
                && history.recovered <= began;
            assert!(
                is_fresh(warned) || !has_failed_only_before_recovery,
                "a failure from before the recovery counted toward a warning"
            );
        } else {
            assert!(is_fresh(failed), "an outage began although the target did not fail");
        }

        let is_predecessor = |other: &&Incident| {
            (&other.subject, other.is_warning) == (&incident.subject, incident.is_warning)
                && other.number < incident.number
        };
        let mut earlier = self.committed.incidents.iter().filter(is_predecessor);
        assert!(earlier.all(|it| it.ended.is_some()), "two incidents are open for one problem");
    }

    /// Returns whether all targets are up, and every recipient has received the alert and the
    /// recovery of each incident. Panics if a notice arrived twice without being marked as a
    /// repetition.
    fn is_everything_reported(&self) -> bool {
        let record = &self.world.committed;
        if record.open_incidents().next().is_some()
            || record.states.values().any(|it| it.state != CheckState::Up)
        {
            return false;
        }

        // Count the arrivals of each notice, by contact, incident number and kind. Reminders may
        // arrive any number of times.
        let mut received: BTreeMap<(&Name, u64, NoticeKind), usize> = BTreeMap::new();
        for message in self.world.arrivals.iter().map(|it| &it.message) {
            for notice in message.notices.iter().filter(|it| it.kind != NoticeKind::StillDown) {
                let count = received.entry((&message.contact, notice.incident.number, notice.kind));
                let count = count.or_default();
                assert!(*count == 0 || message.is_repetition, "a notice was sent twice");
                *count += 1;
            }
        }

        self.incidents.values().all(|incident| {
            let has_received =
                |contact, kind| received.contains_key(&(contact, incident.number, kind));
            let mut recipients = incident.recipients.iter().map(|it| &it.contact);
            recipients
                .all(|it| has_received(it, NoticeKind::Down) && has_received(it, NoticeKind::Up))
        })
    }

    /// Counts the warnings, the outages, the outages that began during a warning, the planned
    /// incidents, and the incidents that outlasted their maintenance window.
    fn counts(&self) -> [usize; 5] {
        let kinds: [fn(&Incident) -> bool; 5] = [
            |it| it.is_warning,
            |it| !it.is_warning,
            |it| !it.is_warning && it.state_before == Some(CheckState::Warning),
            |it| it.is_planned,
            |it| it.overran.is_some(),
        ];
        kinds.map(|is_of_kind| self.incidents.values().filter(|it| is_of_kind(it)).count())
    }
}

/// Returns the simulated second that corresponds to a recorded time.
fn second_of(time: WallTime) -> u64 {
    (time.0 - world::true_time(0).0) / 1000
}
