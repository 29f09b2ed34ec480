//! One seed of the runs in which targets change between up, warning and down, also during planned
//! work, while nodes fail and a voter is upgraded (M19-M22).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Rng;

use super::faults::{may_lead, repair_nodes};
use super::world::{self, World, check_name, contact_name, index_of, node_name};
use crate::cluster::roster::{ClusterSample, Roster};
use crate::record::{AttemptId, CheckState, Incident, NoticeKind, Record, Subject};

/// What a stable cluster sees for this many seconds is its verdict.
const DETECTED_WITHIN: u64 = 24;
/// No observation counts for longer than this many seconds.
const FORGOTTEN_AFTER: u64 = 20;
const CALM_MAX: u64 = 1200;

/// What most nodes find when they probe a target.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Condition {
    Well,
    Warning,
    /// It warns and fails by turns.
    Unsteady,
    Down,
}

struct TargetHistory {
    condition: Condition,
    since: u64,
    /// The last second of each condition.
    last: [Option<u64>; 4],
    /// The last second in which it was slow for one node.
    slow: Option<u64>,
    /// When the end of its last outage was committed.
    recovered: u64,
    /// The last second of a maintenance window.
    silenced: u64,
}

impl TargetHistory {
    fn last_of(&self, conditions: &[Condition]) -> Option<u64> {
        conditions.iter().filter_map(|it| self.last[*it as usize]).max()
    }
}

struct Run {
    rng: Rng,
    world: World,
    targets: Vec<TargetHistory>,
    /// The last second in which a node failed or was repaired.
    disturbed: u64,
    /// The second until which a voter runs an earlier release.
    upgrade: u64,
    committed: Arc<Record>,
    last_attempt: AttemptId,
    /// The last committed form of each incident.
    incidents: BTreeMap<u64, Incident>,
}

/// Panics if an invariant breaks. Returns the warnings, the outages, those among them that began
/// during a warning, and the incidents that were planned and that outlasted their work.
pub(super) fn run_seed(seed: u64) -> [usize; 5] {
    let mut run = Run::new(seed);
    let node_odds = 5 + run.below(60);
    let target_odds = 3 + run.below(30);
    for _ in 0..60 + run.below(120) {
        if run.below(node_odds) == 0 {
            run.strike_node();
        }
        if run.below(target_odds) == 0 {
            run.strike_target();
        }
        run.second();
    }
    repair_nodes(&mut run.world);
    run.disturbed = run.world.second;
    (0..DETECTED_WITHIN + 10).for_each(|_| run.second());
    run.world.targets.fill_with(Default::default);
    run.world.windows.clear();
    for _ in 0..CALM_MAX {
        run.second();
        if run.is_all_told() {
            return run.counts();
        }
    }
    panic!("every incident ends, and its recipients are told: {:?}", run.world.committed);
}

impl World {
    /// The master learns whether all voters know warnings and the bounds of beats.
    pub(crate) fn learn_releases(&mut self, is_current: Option<bool>) {
        let Some(node) = self.master.as_ref().map(|master| master.node) else { return };
        let mut roster = Roster::new(node_name(node));
        roster.observe(
            ClusterSample {
                knows_warnings: is_current,
                knows_beat_bounds: is_current,
                ..Default::default()
            },
            self.now(node).local,
        );
        self.master.as_mut().unwrap().coordinator.observe(&roster);
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut below = |limit: u64| rng.bits() % limit;
        let nodes = [3, 3, 4, 5][below(4) as usize];
        let mut config = world::config(nodes, 1 + below(2) as usize, 3);
        for check in config.checks.values_mut() {
            check.every = Duration::from_secs(2 + below(5));
            (check.fails, check.rises) = (1 + below(2) as u32, 1 + below(2) as u32);
        }
        let second = config.contacts.get_mut(&contact_name(1)).unwrap();
        second.after = Duration::from_secs(10 * below(2));
        second.repeat = Some(Duration::from_secs(15));
        let people = config.contacts.get_mut(&contact_name(2)).unwrap();
        people.combine = Some(Duration::from_secs(below(3)));
        let upgrade = if below(5) == 0 { below(100) } else { 0 };
        let well = |_| TargetHistory {
            condition: Condition::Well,
            since: 0,
            last: [Some(0), None, None, None],
            slow: None,
            recovered: 0,
            silenced: 0,
        };
        let targets = (0..config.checks.len()).map(well).collect();
        let (committed, last_attempt, incidents) = Default::default();
        let world = World::new(nodes, config);
        Self { rng, world, targets, disturbed: 0, upgrade, committed, last_attempt, incidents }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    fn strike_node(&mut self) {
        let master = self.world.master.as_ref().map(|it| it.node).filter(|_| self.below(2) == 0);
        let node = master.unwrap_or_else(|| self.below(self.world.machines.len()));
        let kind = self.below(9);
        let is_committed = self.below(2) == 0;
        let world = &mut self.world;
        // A proposal whose master is lost may be committed all the same.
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
        if let Some(record) = pending.filter(|_| world.master.is_none() && is_committed) {
            world.committed = record;
        }
        self.disturbed = world.second;
    }

    fn strike_target(&mut self) {
        let index = self.below(self.targets.len());
        let kind = self.below(10);
        let target = &mut self.world.targets[index];
        let windows = &mut self.world.windows;
        match kind {
            0 => _ = windows.remove(&check_name(index)) || windows.insert(check_name(index)),
            1 => target.slow_for = if target.slow_for.is_empty() { vec![1] } else { Vec::new() },
            2 => (target.warns, target.fails_by_turns) = (true, true),
            3..=5 => (target.warns, target.fails_by_turns) = (!target.warns, false),
            _ => target.is_down ^= true,
        }
        // Else a node that was stopped meanwhile would find a failure of a target that is well.
        if !target.fails_by_turns {
            target.glitches = Default::default();
        }
    }

    fn second(&mut self) {
        let node = self.below(self.world.machines.len());
        let world = &mut self.world;
        if world.master.is_none() && may_lead(world, node) {
            world.elect(node);
        }
        world.learn_releases(Some(world.second >= self.upgrade));
        world.run_for(1);
        self.follow_targets();
        if let Some(proposal) = self.world.master.as_ref().and_then(|it| it.proposal.clone()) {
            self.check_proposal(&proposal);
        }
        if !Arc::ptr_eq(&self.committed, &self.world.committed) {
            self.check_commit();
        }
        (0..self.targets.len()).for_each(|index| self.check_verdict(index));
    }

    fn follow_targets(&mut self) {
        let world = &self.world;
        let now = self.world.second;
        let is_sound = world.machines.iter().all(|it| it.is_connected() && !it.cannot_probe);
        if world.master.is_none() || world.are_commits_refused || !is_sound || now <= self.upgrade {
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
                (false, false, _) => Condition::Well,
            };
            if condition != history.condition {
                (history.condition, history.since) = (condition, now);
            }
            history.last[condition as usize] = Some(now);
            history.slow = (!target.slow_for.is_empty()).then_some(now).or(history.slow);
        }
    }

    /// What a stable cluster has seen for long enough is its state, and has its incident.
    fn check_verdict(&self, index: usize) {
        let history = &self.targets[index];
        let state = self.world.state(index);
        if self.world.second < history.since.max(self.disturbed) + DETECTED_WITHIN {
            return;
        }
        let subject = Subject::Check(check_name(index), None);
        let [outage, warning] = [false, true].map(|is_warning| {
            let mut open = self.world.committed.open_incidents();
            open.find(|it| it.subject == subject && it.is_warning == is_warning)
        });
        let is_over = |it: Option<&Incident>| it.is_none_or(|it| it.is_flapping);
        let is_right = match history.condition {
            Condition::Well => state == CheckState::Up && is_over(outage) && is_over(warning),
            Condition::Warning => {
                state == CheckState::Warning && is_over(outage) && warning.is_some()
            }
            Condition::Unsteady => outage.or(warning).is_some(),
            Condition::Down => state == CheckState::Down && outage.is_some(),
        };
        assert!(is_right, "{state:?} is the verdict on a target that is {:?}", history.condition);
        let record = &self.world.committed;
        let is_limited = record
            .incidents
            .iter()
            .any(|it| it.subject == subject && !it.is_warning && self.world.is_noisy(it));
        let is_free = self.world.second >= history.silenced + DETECTED_WITHIN && !is_limited;
        if history.condition == Condition::Warning && outage.is_none() && is_free {
            let is_old =
                |ended: WallTime| second_of(ended.0) + DETECTED_WITHIN <= self.world.second;
            let own = record.incidents.iter().filter(|it| it.subject == subject && !it.is_warning);
            let mut told =
                own.filter(|it| it.ended.is_some_and(is_old)).flat_map(|it| &it.recipients);
            assert!(told.all(|it| it.told == Some(NoticeKind::Up)), "a warning hides no recovery");
        }
    }

    /// What a master has decided in this second.
    fn check_proposal(&mut self, record: &Record) {
        let is_down = |it: &Incident| record.states[&it.subject].is_failing;
        let last = self.last_attempt;
        for (_, message, attempt) in record.attempts().filter(|(.., it)| it.id > last) {
            self.last_attempt = self.last_attempt.max(attempt.id);
            let is_new = !message.is_repetition && message.failed_on.is_empty();
            for (number, kind) in message.notices.iter().filter(|_| is_new) {
                let incident = record.incident(*number).unwrap();
                let is_wrong =
                    incident.is_warning && *kind == NoticeKind::StillDown && is_down(incident);
                assert!(!is_wrong || self.is_recent(), "no warning is repeated during an outage");
            }
        }
        for incident in record.open_incidents() {
            let is_in_window = self.world.windows.contains(incident.subject.check().unwrap());
            if second_of(incident.since.0) == self.world.second {
                assert_eq!(incident.is_planned, is_in_window, "what begins in a window is planned");
            }
            let is_late = incident.is_planned && !is_in_window && !incident.is_flapping;
            assert!(!is_late, "what outlasts its window is not planned");
        }
    }

    /// Whether the draft may hold decisions of earlier seconds that are not committed.
    fn is_recent(&self) -> bool {
        self.world.second <= self.disturbed + 1
    }

    fn check_commit(&mut self) {
        let old = self.committed.clone();
        let new = self.world.committed.clone();
        self.committed = new.clone();
        for incident in new.incidents.iter().filter(|it| it.subject.check().is_some()) {
            let is_failing =
                |it: &Record| it.states.get(&incident.subject).is_some_and(|it| it.is_failing);
            let index = index_of(incident.subject.check().unwrap());
            if is_failing(&old) && !is_failing(&new) {
                self.targets[index].recovered = second_of(new.states[&incident.subject].since.0);
            }
            let known = self.incidents.get(&incident.number).cloned();
            let has_just_ended =
                incident.ended.is_some() && known.as_ref().is_none_or(|it| it.ended.is_none());
            if known.is_none() {
                self.check_beginning(incident, index);
            }
            if incident.is_warning && (known.is_none() || has_just_ended) && !self.is_recent() {
                assert!(!is_failing(&new), "no warning begins or ends during an outage");
            }
            if incident.is_warning && has_just_ended && incident.recovered != Some(incident.since) {
                let well = self.targets[index].last_of(&[Condition::Well]);
                assert!(
                    well >= Some(second_of(incident.since.0)),
                    "only what is well stops warning"
                );
            }
            self.incidents.insert(incident.number, incident.clone());
        }
    }

    fn check_beginning(&self, incident: &Incident, index: usize) {
        let history = &self.targets[index];
        let began = second_of(incident.since.0);
        let is_fresh = |last: Option<u64>| last.is_some_and(|it| began <= it + FORGOTTEN_AFTER);
        let failed = history.last_of(&[Condition::Unsteady, Condition::Down]);
        let warned = history.last_of(&[Condition::Warning, Condition::Unsteady]);
        if incident.is_warning {
            assert!(began > self.upgrade, "no warning begins while a voter is older");
            let is_seconded = is_fresh(history.slow) && is_fresh(failed);
            assert!(is_fresh(warned) || is_seconded, "nothing warns that only one node saw");
            let is_lagging =
                !is_fresh(warned) && failed < Some(history.recovered) && history.recovered <= began;
            assert!(!is_lagging, "a failure from before a recovery seconds no warning");
        } else {
            let is_old = began <= self.upgrade && is_fresh(warned.max(history.slow));
            assert!(is_fresh(failed) || is_old, "a warning is no outage");
        }
        let is_twin = |it: &&Incident| {
            (&it.subject, it.is_warning) == (&incident.subject, incident.is_warning)
                && it.number < incident.number
        };
        let mut earlier = self.committed.incidents.iter().filter(is_twin);
        assert!(earlier.all(|it| it.ended.is_some()), "nothing is open under two keys");
    }

    /// Whether all is up, and each recipient has got the beginning and the end of each incident.
    /// Only a marked repetition may come twice.
    fn is_all_told(&self) -> bool {
        let record = &self.world.committed;
        if record.open_incidents().next().is_some()
            || record.states.values().any(|it| it.state != CheckState::Up)
        {
            return false;
        }
        let mut told: BTreeMap<(&Name, u64, NoticeKind), usize> = BTreeMap::new();
        for message in self.world.arrivals.iter().map(|it| &it.message) {
            for notice in message.notices.iter().filter(|it| it.kind != NoticeKind::StillDown) {
                let count = told.entry((&message.contact, notice.incident.number, notice.kind));
                let count = count.or_default();
                assert!(*count == 0 || message.is_repetition, "each change is one message");
                *count += 1;
            }
        }
        self.incidents.values().all(|incident| {
            let is_told = |contact, kind| told.contains_key(&(contact, incident.number, kind));
            let mut recipients = incident.recipients.iter().map(|it| &it.contact);
            recipients.all(|it| is_told(it, NoticeKind::Down) && is_told(it, NoticeKind::Up))
        })
    }

    fn counts(&self) -> [usize; 5] {
        let kinds: [fn(&Incident) -> bool; 5] = [
            |it| it.is_warning,
            |it| !it.is_warning,
            |it| !it.is_warning && it.state_before == Some(CheckState::Warning),
            |it| it.is_planned,
            |it| it.overran.is_some(),
        ];
        kinds.map(|is_so| self.incidents.values().filter(|it| is_so(it)).count())
    }
}

/// The simulated second of a recorded time.
fn second_of(ms: u64) -> u64 {
    (ms - world::true_time(0).0) / 1000
}
