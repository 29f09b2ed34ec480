//! Checks the invariants of monitoring once per simulated second. The checks compare the cluster's
//! decisions and messages with what the targets and providers have really done.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use super::guarantee::Guarantee;
use super::world::{Arrival, Machine, World, index_of};
use crate::record::{AttemptId, CheckState, Incident, NoticeKind, Record};

/// The time, in seconds, within which an undisturbed cluster must report an outage.
const DETECTED_WITHIN: u64 = 24;
/// The maximum time, in seconds, for which a probe result can influence a decision.
const FORGOTTEN_AFTER: u64 = 20;

/// The minimum time, in seconds, for which a node must fail to justify a partial warning (M34).
const PARTLY_MIN: u64 = 480 - FORGOTTEN_AFTER;

/// The maximum number of times that one notice may arrive: 5 immediate attempts (one per voter),
/// plus 4 resends after pauses, plus 3 extra tries when the contact seems to work again.
const COPIES_MAX: u32 = 12;

/// When a master opened and ended an incident, in simulated seconds.
#[derive(Clone, Copy)]
struct IncidentSpan {
    opened: u64,
    ended: Option<u64>,
}

/// The recent history of a target. Each field is the last second in which its condition held.
#[derive(Clone, Copy, Default)]
struct TargetHistory {
    /// The last second in which both the target and its dependency were up.
    last_reachable: Option<u64>,
    /// The last second in which the target or its dependency was down.
    last_unreachable: Option<u64>,
    /// The last second in which an alert about the target would have been justified. That is the
    /// case if:
    /// - the target itself was down;
    /// - the target had only just become reachable again; or
    /// - its dependency was down, but some node could not probe the dependency and so could not
    ///   know that.
    last_suspect: Option<u64>,
    /// The last second in which no alert was required, because the target was up, was in a
    /// maintenance window, or had a failed dependency.
    last_excused: u64,
    /// The last second in which every node could reach the target.
    last_up_for_all: u64,
    /// The last second in which some node had not reached the target for `PARTLY_MIN`.
    last_partly: Option<u64>,
}

impl TargetHistory {
    /// Returns whether an alert in second `now` is justified. That requires a problem of the target
    /// within the last `FORGOTTEN_AFTER` seconds, because older probe results do not count.
    fn justifies_alert(&self, now: u64) -> bool {
        self.last_suspect.is_some_and(|second| now <= second + FORGOTTEN_AFTER)
    }

    fn was_reachable_since(&self, second: u64) -> bool {
        self.last_reachable.is_some_and(|last| last >= second)
    }

    fn was_unreachable_since(&self, second: u64) -> bool {
        self.last_unreachable.is_some_and(|last| last >= second)
    }
}

/// Identifies one notice to one contact.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NoticeKey {
    contact: Name,
    incident: u64,
    kind: NoticeKind,
    reminders: u32,
}

impl NoticeKey {
    /// Returns the key of the first alert to `contact` about the `incident` with this number.
    fn of_alert(contact: &Name, incident: u64) -> Self {
        Self { contact: contact.clone(), incident, kind: NoticeKind::Down, reminders: 0 }
    }
}

/// Whether a contact last heard that an incident is open, or that it has recovered. Repetitions of
/// a notice do not count.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastNews {
    Open,
    Recovered,
}

/// The most recent arrival of one notice at its provider.
#[derive(Clone, Copy)]
struct LastArrival {
    second: u64,
    /// The send attempt that carried the notice.
    attempt: AttemptId,
    /// Whether the provider responded to the sender.
    is_answered: bool,
    /// How many times the notice has arrived since the last node fault or change of master.
    copies: u32,
}

/// The state that is needed to check the invariants over one run.
#[derive(Default)]
pub(super) struct Oracles {
    targets: Vec<TargetHistory>,
    /// The last second in which the cluster could not be expected to detect outages. That is the
    /// case while it has no master, cannot commit or has too few probing nodes, and whenever a node
    /// fails or is repaired.
    disturbed: u64,
    /// The span of each incident that a master has proposed, by incident number.
    decisions: BTreeMap<u64, IncidentSpan>,
    /// The check name and the start time of each failure seen so far. This includes failures that
    /// have no incident yet: a flapping check only gets one once the failure has lasted for a
    /// while.
    failures: BTreeSet<(Name, WallTime)>,
    /// The latest send attempt that has been checked against the maintenance windows.
    last_attempt: AttemptId,
    /// The last committed record whose recipients were added to `owed`.
    committed: Arc<Record>,
    /// The last second in which a node failed or was repaired.
    last_node_fault: u64,
    guarantee: Guarantee,
    /// The incidents of which each contact has been notified, keyed by contact and incident number.
    notified: BTreeMap<(Name, u64), LastNews>,
    /// The last arrival of each notice.
    notices: BTreeMap<NoticeKey, LastArrival>,
    /// The alerts that must eventually arrive, each as an incident number and a contact. An alert
    /// is added as soon as a committed record lists the contact as a recipient of the incident.
    owed: BTreeSet<(u64, Name)>,
    /// How many of the world's arrivals have been checked.
    arrivals_seen: usize,
    repetitions: usize,
}

impl Oracles {
    pub(super) fn new(world: &World) -> Self {
        Self { targets: vec![TargetHistory::default(); world.targets.len()], ..Self::default() }
    }

    /// Records that a node has just failed or been repaired.
    pub(super) fn note_disturbance(&mut self, world: &World) {
        self.disturbed = world.second;
        self.last_node_fault = world.second;
    }

    /// Checks all invariants, and panics if one is violated. Call this after every simulated
    /// second.
    pub(super) fn check(&mut self, world: &World) {
        self.follow_targets(world);
        if let Some(proposal) = world.master.as_ref().and_then(|master| master.proposal.as_ref()) {
            self.check_decisions(world, proposal);
            self.check_silences(world, proposal);
        }

        // Remember the recipients now, because an ended incident may later be removed from the
        // record.
        if !Arc::ptr_eq(&self.committed, &world.committed) {
            self.committed = world.committed.clone();
            for incident in &world.committed.incidents {
                let recipients = incident.recipients.iter();
                self.owed.extend(recipients.map(|it| (incident.number, it.contact.clone())));
            }
        }

        world.arrivals[self.arrivals_seen..].iter().for_each(|it| self.check_arrival(it));
        self.arrivals_seen = world.arrivals.len();

        self.guarantee.check(world, self.last_node_fault, |contact, number| {
            self.notices.contains_key(&NoticeKey::of_alert(contact, number))
        });
    }

    /// Updates the history of each target, and asserts that every lasting outage has been reported.
    fn follow_targets(&mut self, world: &World) {
        let now = world.second;

        // A verdict needs two nodes that can probe, or three if a target is hidden from one node.
        let probing = world.machines.iter().filter(|it| it.is_connected() && !it.cannot_probe);
        let probers = probing.filter(|machine| !machine.has_no_uplink).count();
        let is_any_hidden = world.targets.iter().any(|target| !target.hidden_from.is_empty());
        let probers_needed = if is_any_hidden { 3 } else { 2 };
        if world.master.is_none() || world.are_commits_refused || probers < probers_needed {
            self.disturbed = now;
        }

        for (index, (name, check)) in world.config.checks.iter().enumerate() {
            let history = &mut self.targets[index];
            let is_down = world.targets[index].is_down;
            let is_dependency_down = !check.needs.is_empty() && world.targets[0].is_down;
            // If some node cannot probe the dependency, the cluster may not learn that it is down.
            // An alert about the dependent target is then justified.
            let is_unexplained =
                is_dependency_down && world.machines.iter().any(|it| it.cannot_probe);
            let has_just_returned =
                !is_dependency_down && history.last_unreachable == Some(now - 1);

            if is_down || is_unexplained || has_just_returned {
                history.last_suspect = Some(now);
            }
            if is_down || is_dependency_down {
                history.last_unreachable = Some(now);
            } else {
                history.last_reachable = Some(now);
            }
            if !is_down || is_dependency_down || world.windows.contains(name) {
                history.last_excused = now;
            }

            let is_unreached = |(node, machine): (usize, &Machine)| {
                machine.has_no_uplink || world.fails_for(index, node)
            };
            if !world.machines.iter().enumerate().any(is_unreached) {
                history.last_up_for_all = now;
            } else if now >= history.last_up_for_all + PARTLY_MIN {
                history.last_partly = Some(now);
            }

            if now >= history.last_excused.max(self.disturbed) + DETECTED_WITHIN {
                let mut open = world.committed.open_incidents().filter(|it| !it.is_partial);
                let incident = open.find(|incident| incident.subject.check() == Some(name));
                let is_due = incident.is_some_and(|incident| !incident.recipients.is_empty());
                assert!(is_due, "an outage that a majority sees for long enough is reported");
            }
        }
    }

    /// Asserts that the real history of the targets justifies each failure, incident and recovery
    /// in the proposed `record`.
    fn check_decisions(&mut self, world: &World, record: &Record) {
        let now = world.second;

        for (subject, state) in record.states.iter().filter(|(_, state)| state.is_failing) {
            let Some(name) = subject.check() else { continue };
            let Some(began) = state.changes.last() else { continue };
            let is_new = self.failures.insert((name.clone(), *began));
            assert!(
                !is_new || self.targets[index_of(name)].justifies_alert(now),
                "a failure was caused by only one node or by a dependency"
            );
        }

        for incident in &record.incidents {
            let Some(name) = incident.subject.check() else { continue };
            if !self.decisions.contains_key(&incident.number) {
                self.check_new_incident(record, incident, name, now);
            }

            let span = self
                .decisions
                .entry(incident.number)
                .or_insert(IncidentSpan { opened: now, ended: None });
            if incident.ended.is_some() {
                // An incident may only end once its target has come back up. The exception is a
                // flapping incident whose target stays down, because an ordinary incident then
                // replaces it (`is_replaced`). `law.rs` checks that such a replacement causes no
                // recovery notice.
                let is_replaced = incident.recovered == Some(incident.since);
                let has_come_up = self.targets[index_of(name)].was_reachable_since(span.opened);
                assert!(
                    is_replaced || has_come_up,
                    "an incident ended although its target never came back up"
                );
                span.ended.get_or_insert(now);
            }
        }
    }

    /// Asserts that a new incident of the check `name` has a real cause, and that no earlier
    /// incident covers the same outage.
    fn check_new_incident(&self, record: &Record, incident: &Incident, name: &Name, now: u64) {
        let history = self.targets[index_of(name)];
        if incident.is_partial {
            let is_lasting = history.last_partly.is_some_and(|it| now <= it + FORGOTTEN_AFTER);
            assert!(is_lasting, "a warning was caused by a short failure of one node");
            return;
        }

        // If the check is flapping, the incident may be opened long after the failure began. In
        // that case the failure is already in `self.failures`, and was verified when it was added.
        // So only require that the failure is still going on.
        let is_ongoing = self.failures.contains(&(name.clone(), incident.since))
            && history.last_unreachable.is_some_and(|it| now <= it + FORGOTTEN_AFTER);
        assert!(
            history.justifies_alert(now) || is_ongoing,
            "an incident was caused by only one node or by a dependency"
        );

        // Each earlier incident must have ended, and the target must have failed since then.
        let same_subject = record.incidents.iter().filter(|it| it.subject == incident.subject);
        for earlier in same_subject.filter(|it| it.number < incident.number && !it.is_partial) {
            let ended = self.decisions.get(&earlier.number).and_then(|span| span.ended);
            // The target must have failed after the earlier incident ended. A flapping incident,
            // however, ends on a timer, and the next failure may have begun just before the timer
            // expired. So allow some overlap in that case.
            let overlap = if earlier.is_flapping { FORGOTTEN_AFTER } else { 0 };
            let ended = ended.map(|second| second.saturating_sub(overlap));
            let is_new_outage = ended.is_some_and(|second| history.was_unreachable_since(second));
            assert!(is_new_outage, "one outage has two incidents");
        }
    }

    /// Asserts that no new send attempt reports a check that is in a maintenance window.
    /// Repetitions of earlier messages are exempt.
    fn check_silences(&mut self, world: &World, record: &Record) {
        let last = self.last_attempt;
        for (_, message, attempt) in record.attempts().filter(|(.., it)| it.id > last) {
            self.last_attempt = self.last_attempt.max(attempt.id);
            if message.is_repetition {
                continue;
            }

            for (number, _) in &message.notices {
                let check = record.incident(*number).unwrap().subject.check();
                assert!(
                    check.is_none_or(|name| !world.windows.contains(name)),
                    "a notice was sent during a maintenance window"
                );
            }
        }
    }

    /// Asserts that a message was authorized, that its notices arrive in order, and that any
    /// repetition is marked and justified.
    fn check_arrival(&mut self, arrival: &Arrival) {
        let Arrival { second, attempt, is_answered, is_authorized, ref message, .. } = *arrival;
        assert!(is_authorized, "only committed notices are sent, within the master's lease");

        // Skip a mail that goes to only one of the contact's addresses. It repeats notices that the
        // other addresses have already received, so those notices have been checked.
        if message.only.is_some() {
            return;
        }

        for notice in &message.notices {
            let contact = &message.contact;
            let number = notice.incident.number;
            let key = NoticeKey {
                contact: contact.clone(),
                incident: number,
                kind: notice.kind,
                reminders: notice.reminders,
            };
            let earlier = self.notices.get(&key).copied();

            // Count how often this notice has arrived. The count starts over when the master
            // changes, which shows in the term of the attempt. It also starts over when a node
            // fails or is repaired.
            let (term, _) = attempt;
            let undisturbed = earlier.filter(|last| {
                let (last_term, _) = last.attempt;
                last_term == term && last.second > self.last_node_fault
            });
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

            self.check_order(contact, number, notice.kind);
        }
    }

    /// Records the first arrival of a notice about the incident `number`, and asserts that it is in
    /// order. The alert must arrive first, unless it was lost in the network. No notice may follow
    /// the recovery.
    fn check_order(&mut self, contact: &Name, number: u64, kind: NoticeKind) {
        let news = if kind == NoticeKind::Up { LastNews::Recovered } else { LastNews::Open };
        let is_alert = kind == NoticeKind::Down;
        let is_in_order = match self.notified.insert((contact.clone(), number), news) {
            None => is_alert || self.guarantee.may_have_swallowed(contact, number),
            Some(LastNews::Open) => !is_alert,
            Some(LastNews::Recovered) => false,
        };
        assert!(is_in_order, "the notices of an incident arrive in order");
    }

    /// Returns whether all checks are up, and every recipient has received the alert and the
    /// recovery of each of its incidents.
    pub(super) fn is_all_reported(&self, world: &World) -> bool {
        // If the first alert may have been lost in the network, accept any later notice about the
        // incident instead.
        let was_notified = |(number, contact): &(u64, Name)| {
            let has_alert = self.notices.contains_key(&NoticeKey::of_alert(contact, *number));
            let has_any_notice = self.notified.contains_key(&(contact.clone(), *number));
            has_alert || (has_any_notice && self.guarantee.may_have_swallowed(contact, *number))
        };

        let record = &world.committed;
        world.master.as_ref().is_some_and(|master| master.proposal.is_none())
            && record.states.values().all(|state| state.state == CheckState::Up)
            && record.open_incidents().next().is_none()
            && record.contacts.iter().all(|contact| contact.sending.is_empty())
            && self.notified.values().all(|news| *news == LastNews::Recovered)
            && self.owed.iter().all(was_notified)
    }

    /// Returns the numbers of masters, incidents, distinct notices and repeated notices in this
    /// run.
    pub(super) fn counts(&self, world: &World) -> [usize; 4] {
        [world.term as usize, self.decisions.len(), self.notices.len(), self.repetitions]
    }
}
