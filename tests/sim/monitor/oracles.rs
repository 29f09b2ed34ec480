//! The invariants of monitoring, checked every second against what targets and providers have
//! really done.

use std::collections::{BTreeMap, BTreeSet};

use super::world::{Arrival, World};
use crate::monitor::config::Name;
use crate::monitor::record::{AttemptId, CheckState, NoticeKind, Record, Subject};

/// An outage that a stable cluster sees for this many seconds is an incident.
const DETECTED_WITHIN: u64 = 24;
/// No observation counts for longer than this many seconds.
const FORGOTTEN_AFTER: u64 = 20;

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

#[derive(Default)]
pub(super) struct Oracles {
    targets: Vec<TargetHistory>,
    disturbed: u64,
    /// When a master decided that each incident began, and ended.
    decisions: BTreeMap<u64, (u64, Option<u64>)>,
    last_attempt: AttemptId,
    /// The last incident of which each contact has heard for each subject, and whether of its end.
    heard: BTreeMap<(Name, Subject), (u64, bool)>,
    /// The term in which each notice last arrived, and whether the provider answered.
    notices: BTreeMap<(Name, u64, NoticeKind, u32), (u64, bool)>,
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
        self.disturbed = world.second;
    }

    pub(super) fn check(&mut self, world: &World) {
        self.follow_targets(world);
        if let Some(proposal) = world.master.as_ref().and_then(|master| master.proposal.as_ref()) {
            self.check_decisions(world, proposal);
            self.check_silences(world, proposal);
        }
        for incident in &world.committed.incidents {
            let recipients = incident.recipients.iter();
            self.owed.extend(recipients.map(|it| (incident.number, it.contact.clone())));
        }
        world.arrivals[self.arrivals_seen..].iter().for_each(|it| self.check_arrival(it));
        self.arrivals_seen = world.arrivals.len();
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
            let (history, is_down) = (&mut self.targets[index], world.targets[index].is_down);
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
        for incident in &record.incidents {
            let Some(name) = incident.subject.check() else { continue };
            let history = self.targets[name[1..].parse::<usize>().unwrap()];
            let known = self.decisions.get(&incident.number).copied();
            if known.is_none() {
                let is_recent = history.suspect.is_some_and(|it| now <= it + FORGOTTEN_AFTER);
                assert!(is_recent, "nothing is reported that one node saw, or a dependency caused");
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
            assert!(
                !has_ended || history.reachable >= Some(began),
                "only what is up has recovered"
            );
            self.decisions.insert(incident.number, (began, ended.or(has_ended.then_some(now))));
        }
    }

    fn check_silences(&mut self, world: &World, record: &Record) {
        let last = Some(self.last_attempt);
        for contact in record.contacts.iter().filter(|contact| contact.attempt > last) {
            self.last_attempt = self.last_attempt.max(contact.attempt.unwrap());
            for (number, _) in contact.sending.iter().filter(|_| !contact.is_repetition) {
                let check = record.incident(*number).unwrap().subject.check();
                assert!(check.is_none_or(|name| !world.windows.contains(name)), "silences hold");
            }
        }
    }

    fn check_arrival(&mut self, Arrival { term, is_answered, message, .. }: &Arrival) {
        for notice in &message.notices {
            let (contact, number) = (&message.contact, notice.incident.number);
            let key = (contact.clone(), number, notice.kind, notice.reminders);
            if let Some((earlier, was_answered)) = self.notices.insert(key, (*term, *is_answered)) {
                assert!(message.is_repetition, "a repetition is marked");
                let has_cause = earlier < *term || !was_answered;
                assert!(has_cause, "only a lost master or a lost answer causes a repetition");
                self.repetitions += 1;
                continue;
            }
            let key = (contact.clone(), notice.incident.subject.clone());
            let before = self.heard.insert(key, (number, notice.kind == NoticeKind::Up));
            let is_in_order = match notice.kind {
                NoticeKind::Down => before.is_none_or(|(_, has_ended)| has_ended),
                NoticeKind::StillDown | NoticeKind::Acknowledged | NoticeKind::Up => {
                    before == Some((number, false))
                }
            };
            assert!(is_in_order, "each \"down\" is followed by its \"recovered\"");
        }
    }

    /// Whether all is up, and every recipient has heard of the beginning and end of each incident.
    pub(super) fn is_all_reported(&self, world: &World) -> bool {
        let has_heard = |(number, contact): &(u64, Name)| {
            self.notices.contains_key(&(contact.clone(), *number, NoticeKind::Down, 0))
        };
        let record = &world.committed;
        world.master.as_ref().is_some_and(|master| master.proposal.is_none())
            && record.states.values().all(|state| state.state == CheckState::Up)
            && record.open_incidents().next().is_none()
            && record.contacts.iter().all(|contact| contact.sending.is_empty())
            && self.heard.values().all(|(_, has_ended)| *has_ended)
            && self.owed.iter().all(has_heard)
    }

    pub(super) fn counts(&self, world: &World) -> [usize; 4] {
        [world.term as usize, self.decisions.len(), self.notices.len(), self.repetitions]
    }
}
