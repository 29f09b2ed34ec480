//! The invariants of monitoring, checked every second against what targets and providers have
//! really done.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use super::guarantee::Guarantee;
use super::world::{Arrival, World, index_of};
use crate::record::{AttemptId, CheckState, NoticeKind, Record};

/// An outage that a stable cluster sees for this many seconds is an incident.
const DETECTED_WITHIN: u64 = 24;
/// No observation counts for longer than this many seconds.
const FORGOTTEN_AFTER: u64 = 20;

/// One by each of five voters, four after pauses, and three when the contact works again.
const COPIES_MAX: u32 = 12;

/// The last second in which each of these was true of a target.
#[derive(Clone, Copy, Default)]
struct TargetHistory {
    reachable: Option<u64>,
    unreachable: Option<u64>,
    /// It had failed itself, or its dependency had just recovered or could not be probed.
    suspect: Option<u64>,
    /// It was up, silenced or behind a failure, so that nobody had to be told.
    excused: u64,
}

#[derive(Clone, Copy)]
struct LastArrival {
    second: u64,
    attempt: AttemptId,
    is_answered: bool,
    /// How often it has arrived since a node last failed.
    copies: u32,
}

#[derive(Default)]
pub(super) struct Oracles {
    targets: Vec<TargetHistory>,
    disturbed: u64,
    /// When a master decided that each incident began, and ended.
    decisions: BTreeMap<u64, (u64, Option<u64>)>,
    /// When each failure of a check began. Flapping reports a failure only once it has lasted.
    failures: BTreeSet<(Name, WallTime)>,
    last_attempt: AttemptId,
    /// The committed record whose recipients are in `owed`.
    committed: Arc<Record>,
    /// The last second in which a node failed or was repaired.
    struck: u64,
    guarantee: Guarantee,
    /// Whether each contact has heard of the end of each incident of which it has heard.
    heard: BTreeMap<(Name, u64), bool>,
    /// The last arrival of each notice.
    notices: BTreeMap<(Name, u64, NoticeKind, u32), LastArrival>,
    /// The recipients of all committed incidents.
    owed: BTreeSet<(u64, Name)>,
    arrivals_seen: usize,
    repetitions: usize,
}

impl Oracles {
    pub(super) fn new(world: &World) -> Self {
        Self { targets: vec![TargetHistory::default(); world.targets.len()], ..Self::default() }
    }

    pub(super) fn note_disturbance(&mut self, world: &World) {
        (self.disturbed, self.struck) = (world.second, world.second);
    }

    pub(super) fn check(&mut self, world: &World) {
        self.follow_targets(world);
        if let Some(proposal) = world.master.as_ref().and_then(|master| master.proposal.as_ref()) {
            self.check_decisions(world, proposal);
            self.check_silences(world, proposal);
        }
        if !Arc::ptr_eq(&self.committed, &world.committed) {
            self.committed = world.committed.clone();
            for incident in &world.committed.incidents {
                let recipients = incident.recipients.iter();
                self.owed.extend(recipients.map(|it| (incident.number, it.contact.clone())));
            }
        }
        world.arrivals[self.arrivals_seen..].iter().for_each(|it| self.check_arrival(it));
        self.arrivals_seen = world.arrivals.len();
        self.guarantee.check(world, self.struck, |contact, number| {
            self.notices.contains_key(&(contact.clone(), number, NoticeKind::Down, 0))
        });
    }

    fn follow_targets(&mut self, world: &World) {
        let now = world.second;
        let sound = world.machines.iter().filter(|it| it.is_connected() && !it.cannot_probe);
        let is_hidden = world.targets.iter().any(|target| !target.hidden_from.is_empty());
        let witnesses = sound.filter(|machine| !machine.has_no_uplink).count();
        if world.master.is_none()
            || world.are_commits_refused
            || witnesses < 2 + usize::from(is_hidden)
        {
            self.disturbed = now;
        }
        for (index, (name, check)) in world.config.checks.iter().enumerate() {
            let history = &mut self.targets[index];
            let is_down = world.targets[index].is_down;
            let is_behind = !check.needs.is_empty() && world.targets[0].is_down;
            let is_unexplained = is_behind && world.machines.iter().any(|it| it.cannot_probe);
            if is_down || is_unexplained || !is_behind && history.unreachable == Some(now - 1) {
                history.suspect = Some(now);
            }
            if is_down || is_behind {
                history.unreachable = Some(now);
            } else {
                history.reachable = Some(now);
            }
            if !is_down || is_behind || world.windows.contains(name) {
                history.excused = now;
            }
            if now >= history.excused.max(self.disturbed) + DETECTED_WITHIN {
                let mut open = world.committed.open_incidents();
                let incident = open.find(|incident| incident.subject.check() == Some(name));
                let is_due = incident.is_some_and(|incident| !incident.recipients.is_empty());
                assert!(is_due, "an outage that a majority sees for long enough is reported");
            }
        }
    }

    fn check_decisions(&mut self, world: &World, record: &Record) {
        let now = world.second;
        let has_own_cause = |name: &Name| {
            self.targets[index_of(name)].suspect.is_some_and(|it| now <= it + FORGOTTEN_AFTER)
        };
        for (subject, state) in record.states.iter().filter(|(_, state)| state.is_failing) {
            let Some((name, began)) = subject.check().zip(state.changes.last()) else { continue };
            let is_new = self.failures.insert((name.clone(), *began));
            assert!(
                !is_new || has_own_cause(name),
                "no failure begins with one node or a dependency"
            );
        }
        for incident in &record.incidents {
            let Some(name) = incident.subject.check() else { continue };
            let history = self.targets[index_of(name)];
            let known = self.decisions.get(&incident.number).copied();
            if known.is_none() {
                let goes_on = self.failures.contains(&(name.clone(), incident.since))
                    && history.unreachable.is_some_and(|it| now <= it + FORGOTTEN_AFTER);
                assert!(
                    has_own_cause(name) || goes_on,
                    "nothing is reported that one node saw, or a dependency caused"
                );
                let same = record.incidents.iter().filter(|it| it.subject == incident.subject);
                for earlier in same.filter(|it| it.number < incident.number) {
                    let ended = self.decisions.get(&earlier.number).and_then(|it| it.1);
                    // Flapping ends by the clock, perhaps while the next outage is being confirmed.
                    let overlap = if earlier.is_flapping { FORGOTTEN_AFTER } else { 0 };
                    let ended = ended.map(|second| second.saturating_sub(overlap));
                    let is_new = ended.is_some() && history.unreachable >= ended;
                    assert!(is_new, "no outage is reported under two keys");
                }
            }
            let (began, ended) = known.unwrap_or((now, None));
            let has_ended = incident.ended.is_some();
            // The law's oracle shows that this end is not reported before a recovery.
            let is_replaced = incident.recovered == Some(incident.since);
            assert!(
                !has_ended || is_replaced || history.reachable >= Some(began),
                "only what is up has recovered"
            );
            self.decisions.insert(incident.number, (began, ended.or(has_ended.then_some(now))));
        }
    }

    fn check_silences(&mut self, world: &World, record: &Record) {
        let last = self.last_attempt;
        for (_, message, attempt) in record.attempts().filter(|(.., it)| it.id > last) {
            self.last_attempt = self.last_attempt.max(attempt.id);
            for (number, _) in message.notices.iter().filter(|_| !message.is_repetition) {
                let check = record.incident(*number).unwrap().subject.check();
                assert!(check.is_none_or(|name| !world.windows.contains(name)), "silences hold");
            }
        }
    }

    fn check_arrival(&mut self, arrival: &Arrival) {
        let Arrival { second, attempt, is_answered, is_authorized, ref message, .. } = *arrival;
        assert!(is_authorized, "only committed notices are sent, within the master's lease");
        for notice in message.notices.iter().filter(|_| message.only.is_none()) {
            let contact = &message.contact;
            let number = notice.incident.number;
            let key = (contact.clone(), number, notice.kind, notice.reminders);
            let earlier = self.notices.get(&key).copied();
            let undisturbed =
                earlier.filter(|it| it.attempt.0 == attempt.0 && it.second > self.struck);
            let copies = undisturbed.map_or(1, |it| it.copies + 1);
            self.notices.insert(key, LastArrival { second, attempt, is_answered, copies });
            if earlier.is_some() {
                assert!(message.is_repetition, "a repetition is marked");
                let has_cause = undisturbed.is_none_or(|it| !it.is_answered);
                assert!(has_cause, "only a lost sender or a lost answer causes a repetition");
                assert!(copies <= COPIES_MAX, "repetitions are bounded");
                self.repetitions += 1;
                continue;
            }
            let has_ended =
                self.heard.insert((contact.clone(), number), notice.kind == NoticeKind::Up);
            let is_in_order = match (notice.kind, has_ended) {
                (NoticeKind::Down, known) => known.is_none(),
                (_, None) => self.guarantee.may_have_swallowed(contact, number),
                (_, Some(has_ended)) => !has_ended,
            };
            assert!(is_in_order, "the notices of an incident arrive in order");
        }
    }

    /// Whether all is up, and every recipient has heard of the beginning and end of each incident.
    pub(super) fn is_all_reported(&self, world: &World) -> bool {
        let has_heard = |(number, contact): &(u64, Name)| {
            self.notices.contains_key(&(contact.clone(), *number, NoticeKind::Down, 0))
                || self.guarantee.may_have_swallowed(contact, *number)
                    && self.heard.contains_key(&(contact.clone(), *number))
        };
        let record = &world.committed;
        world.master.as_ref().is_some_and(|master| master.proposal.is_none())
            && record.states.values().all(|state| state.state == CheckState::Up)
            && record.open_incidents().next().is_none()
            && record.contacts.iter().all(|contact| contact.sending.is_empty())
            && self.heard.values().all(|has_ended| *has_ended)
            && self.owed.iter().all(has_heard)
    }

    pub(super) fn counts(&self, world: &World) -> [usize; 4] {
        [world.term as usize, self.decisions.len(), self.notices.len(), self.repetitions]
    }
}
