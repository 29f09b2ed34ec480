//! Monitoring during one mastership: changes a draft of the record, proposes it, and releases the
//! messages that a committed record announces (M7, N1).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::monitor::command::{CommandRefusal, MonitorCommand};
use crate::monitor::config::{MonitorConfig, Name};
use crate::monitor::incidents::IncidentTracker;
use crate::monitor::message::{ContactMessage, Receipt};
use crate::monitor::mutant::{MonitorRule, keeps};
use crate::monitor::record::{AttemptId, Record};
use crate::monitor::reports::ReportTable;
use crate::monitor::time::{LocalTime, Now};
use crate::monitor::{delivery, notify};

/// How long a new master waits for the receipts of its predecessor before it sends again (N2).
const RECEIPT_WAIT: Duration = Duration::from_secs(5);
/// A master whose changes have not been committed for this long cannot alert.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The master's side of monitoring.
#[derive(Clone, Debug)]
pub struct Coordinator {
    term: u64,
    took_over: LocalTime,
    draft: Record,
    /// The record whose commit is awaited.
    proposed: Option<Arc<Record>>,
    /// The last record that is known to be committed.
    committed: Arc<Record>,
    /// Since when proposals have not been committed.
    waiting_since: Option<LocalTime>,
    tracker: IncidentTracker,
    /// How many attempts this master has begun, and how many of them it has released.
    attempts: u64,
    released: u64,
    is_draining: bool,
    next_heartbeat: LocalTime,
}

impl Coordinator {
    /// Takes over in `term`, with the committed record (M7).
    #[must_use]
    pub fn new(term: u64, committed: Arc<Record>, now: Now) -> Self {
        Self {
            term,
            took_over: now.local,
            draft: if keeps(MonitorRule::TakeOver) {
                Record::clone(&committed)
            } else {
                Record::default()
            },
            proposed: None,
            committed,
            waiting_since: None,
            tracker: IncidentTracker::new(now),
            attempts: 0,
            released: 0,
            is_draining: false,
            next_heartbeat: now.local,
        }
    }

    /// The term of this mastership.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Judges all checks, and begins the attempts that are due. `windows` are the checks that are
    /// in a maintenance window.
    pub fn step(
        &mut self,
        config: &MonitorConfig,
        reports: &ReportTable,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        self.follow_edits(config, now);
        let record = &mut self.draft;
        record.limit_times(now.wall);
        let exists = |check: &Option<Name>| check.iter().all(|it| config.checks.contains_key(it));
        record.silences.retain(|silence| now.wall < silence.until && exists(&silence.check));
        record.notes.retain(|note| exists(&note.check));
        delivery::follow_config(record, config);
        self.tracker.judge(record, (config, reports), now);
        notify::add_recipients(record, config, windows, now.wall);
        for (index, contact) in config.contacts.values().enumerate() {
            let is_inherited = record.contacts[index].attempt.is_some_and(|it| it.0 != self.term);
            if is_inherited && now.local >= self.took_over.after(RECEIPT_WAIT) {
                delivery::abandon(record, index, now.wall);
            }
            let state = &record.contacts[index];
            let notices = delivery::next_attempt(record, (state, contact), windows, now.wall);
            if let Some(notices) = notices.filter(|_| !self.is_draining) {
                self.attempts += 1;
                record.contacts[index].sending = notices;
                record.contacts[index].attempt = Some((self.term, self.attempts));
            }
        }
        notify::prune(record, config);
        if config.checks.is_empty() && record.incidents.is_empty() {
            *record = Record::default();
        }
    }

    /// Takes the outcome of an attempt, of this master or an earlier one.
    pub fn receive(&mut self, config: &MonitorConfig, receipt: &Receipt, now: Now) {
        self.follow_edits(config, now);
        delivery::receive(&mut self.draft, config, receipt, now.wall);
    }

    /// Applies a command to the draft.
    ///
    /// # Errors
    /// Why it changes nothing.
    pub fn command(
        &mut self,
        config: &MonitorConfig,
        command: MonitorCommand,
        now: Now,
    ) -> Result<(), CommandRefusal> {
        command.validate(config)?;
        self.follow_edits(config, now);
        command.apply(&mut self.draft, &mut self.tracker.beats, now)
    }

    /// Brings the names in the draft in line with `config`, before anything looks one up (M16).
    fn follow_edits(&mut self, config: &MonitorConfig, now: Now) {
        if let Some(renames) = self.draft.follow_edits(config, now.wall) {
            self.tracker.rename(&renames);
        }
    }

    /// The settings of `contact` were changed, perhaps corrected: it is tried again at once.
    pub fn retry_now(&mut self, contact: &Name) {
        let states = self.draft.contacts.iter_mut().filter(|state| state.name == *contact);
        states.filter_map(|state| state.failures.as_mut()).for_each(|it| it.pause_ms = 0);
    }

    /// The record to commit, if the draft has changed and no other proposal is pending.
    pub fn propose(&mut self, now: Now) -> Option<Arc<Record>> {
        if self.proposed.is_some() || self.is_committed() {
            return None;
        }
        self.waiting_since.get_or_insert(now.local);
        Some(Arc::clone(self.proposed.insert(Arc::new(self.draft.clone()))))
    }

    /// The proposal is on a majority of the disks.
    pub fn proposal_committed(&mut self) {
        if let Some(record) = self.proposed.take() {
            (self.committed, self.waiting_since) = (record, None);
        }
    }

    /// The proposal was refused, or its outcome is not known. The draft is proposed again.
    pub fn proposal_failed(&mut self) {
        self.proposed = None;
    }

    /// The proposal does not fit into a document. Reasons are the only part of the record that
    /// targets determine, so the next one has none: an alert without a reason is better than none.
    pub fn proposal_too_large(&mut self) {
        self.proposal_failed();
        let pointer: Arc<str> = "see `quorate checks`".into();
        let beats = self.draft.states.values_mut().filter_map(|state| state.beat_failure.as_mut());
        let incidents = self.draft.incidents.iter_mut().map(|incident| &mut incident.reason);
        beats.chain(incidents).for_each(|reason| reason.clone_from(&pointer));
    }

    /// Whether everything in the draft is committed.
    #[must_use]
    pub fn is_committed(&self) -> bool {
        self.waiting_since.is_none() && self.draft == *self.committed
    }

    /// The messages to send now, each once: those whose attempt is committed (N1).
    pub fn release(&mut self, now: Now) -> Vec<(AttemptId, ContactMessage)> {
        let record = if keeps(MonitorRule::CommitFirst) { &*self.committed } else { &self.draft };
        let mut messages = Vec::new();
        let before = self.released;
        for state in &record.contacts {
            if let Some(attempt) = state.attempt.filter(|it| it.0 == self.term && it.1 > before) {
                self.released = self.released.max(attempt.1);
                messages.push((attempt, delivery::message(record, state, now.wall)));
            }
        }
        messages
    }

    /// This mastership is about to end: no further attempt begins. Returns whether the outcome of
    /// every attempt is committed, so that the successor repeats none.
    pub fn drain(&mut self) -> bool {
        self.is_draining = true;
        let records = [&self.draft, &*self.committed];
        let mut attempts = records.iter().flat_map(|it| &it.contacts).filter_map(|it| it.attempt);
        !attempts.any(|(term, _)| term == self.term)
    }

    /// Whether the dead man's switch has to be told now that the cluster is watching. A master that
    /// cannot commit cannot alert, and lets the switch fire (N6).
    pub fn take_heartbeat(&mut self, interval: Duration, now: Now) -> bool {
        let is_stuck = self.waiting_since.is_some_and(|it| now.local.since(it) >= STUCK_AFTER)
            && keeps(MonitorRule::HonestHeartbeat);
        let is_due = now.local >= self.next_heartbeat && !is_stuck;
        if is_due {
            self.next_heartbeat = now.local.after(interval);
        }
        is_due
    }
}
