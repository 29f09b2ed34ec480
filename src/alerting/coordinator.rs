//! Monitoring during one mastership: changes a draft of the record, proposes it, and releases the
//! messages that a committed record announces (M7, N1).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::jobs::JobRecord;
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::checks::incidents::IncidentTracker;
use crate::checks::{job_incidents, uplink};
use crate::cluster::roster::Roster;
use crate::cluster::voters::VoterTracker;
use crate::cluster::{findings, services};
use crate::command::{CommandRefusal, MonitorCommand};
use crate::config::MonitorConfig;
use crate::message::{ContactMessage, Receipt};
use crate::mutant::{MonitorRule, keeps};
use crate::probing::reports::ReportTable;
use crate::record::{Record, SendAttempt};
use crate::sending::dispatch::{Dispatcher, PermitRequest};
use crate::sending::{cuts, delivery, dispatch, notify, outcome};
use crate::time::Now;

/// A master whose changes have not been committed for this long cannot alert.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The master's side of monitoring.
#[derive(Clone, Debug)]
pub struct Coordinator {
    term: u64,
    draft: Record,
    /// The record whose commit is awaited.
    proposed: Option<Arc<Record>>,
    /// The last record that is known to be committed.
    committed: Arc<Record>,
    /// Since when proposals have not been committed.
    waiting_since: Option<LocalTime>,
    tracker: IncidentTracker,
    voter_tracker: VoterTracker,
    dispatcher: Dispatcher,
    voters: Vec<Name>,
    /// Whether there are contacts, and all of them are failing.
    is_mute: bool,
    next_heartbeat: LocalTime,
}

impl Coordinator {
    /// `node` takes over in `term`, with the committed record (M7).
    pub fn new(term: u64, node: Name, committed: Arc<Record>, now: Now) -> Self {
        let mut draft = if keeps(MonitorRule::TakeOver) {
            Record::clone(&committed)
        } else {
            Record::default()
        };
        Self {
            term,
            dispatcher: Dispatcher::new(term, node, &mut draft, now),
            draft,
            proposed: None,
            committed,
            waiting_since: None,
            tracker: IncidentTracker::new(now),
            voters: Vec::new(),
            is_mute: false,
            voter_tracker: VoterTracker::new(now),
            next_heartbeat: now.local,
        }
    }

    /// The term of this mastership.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Takes what this node knows of the voters, for the next steps.
    pub fn observe(&mut self, roster: &Roster) {
        self.voter_tracker.roster.clone_from(roster);
        self.tracker.beats.observe(roster);
    }

    /// Sets the nodes that may be asked to send (N8).
    pub fn set_voters(&mut self, voters: Vec<Name>) {
        self.voters = voters;
    }

    /// The master, and then the other voters that it or a peer heard at the last step.
    pub fn senders(&self) -> &[Name] {
        self.dispatcher.senders()
    }

    /// Whether `node` may write for an attempt (N9).
    pub fn permit(&mut self, node: &Name, request: PermitRequest, now: Now) -> bool {
        self.dispatcher.permit(node, request, now.local)
    }

    /// Takes the starts and results of jobs from their committed record, before a step (R130).
    pub fn follow_jobs(&mut self, config: &MonitorConfig, jobs: &JobRecord, now: Now) {
        self.follow_edits(config, now);
        job_incidents::report_changes(&mut self.draft, &mut self.tracker.beats, config, jobs, now);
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
        drop_obsolete_silences_and_notes(record, config, &self.voter_tracker.roster, now);
        delivery::follow_config(record, config);

        self.voter_tracker.update_incidents(record, config, windows, now);
        let roster = &self.voter_tracker.roster;
        findings::update_incidents(record, config, roster, now);
        services::update_incidents(record, config, roster, now);
        let had_no_uplink = uplink::is_down(record, config);
        self.tracker.update_incidents(record, config, reports, roster, windows, now);
        if had_no_uplink && !uplink::is_down(record, config) {
            outcome::retry_unreachable(record);
        }
        uplink::release_lasting_outages(record, config, now.wall);
        dispatch::clear_sender_failures(record, config);

        notify::add_recipients(record, config, windows, now.wall);
        cuts::merge_sides(record, now.wall);
        self.dispatcher.follow_voters(&self.voters, reports, roster, now);
        self.dispatcher.step(record, config, windows, now);
        self.is_mute = are_all_contacts_failing(record, config);
        notify::prune(record, config);
        if !config.keeps_record() && record.incidents.is_empty() {
            *record = Record::default();
        }
    }

    /// Takes the outcome of an attempt, of this master or an earlier one.
    pub fn receive(&mut self, config: &MonitorConfig, receipt: &Receipt, now: Now) {
        self.follow_edits(config, now);
        self.dispatcher.receive(&mut self.draft, config, receipt, now);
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
        if !command.names_service(&self.voter_tracker.roster) {
            command.validate(config)?;
        }
        self.voter_tracker.note_vacancy(&mut self.draft, config, now);
        self.follow_edits(config, now);
        command.apply(&mut self.draft, config, &mut self.tracker.beats, now)
    }

    /// Brings the names in the draft in line with `config`, before anything looks one up (M16).
    fn follow_edits(&mut self, config: &MonitorConfig, now: Now) {
        if let Some(renames) = self.draft.follow_edits(config, now.wall) {
            self.tracker.rename(&renames);
        }
    }

    /// The settings of `contact` were changed, perhaps corrected: it is tried again at once.
    pub fn retry_now(&mut self, contact: &Name) {
        if let Some(index) = self.draft.contacts.iter().position(|state| state.name == *contact) {
            self.draft.contacts[index].addresses.clear();
            outcome::retry_now(&mut self.draft, index);
        }
    }

    /// The record to commit, if the draft has changed and no other proposal is pending.
    pub fn propose(&mut self, now: Now) -> Option<Arc<Record>> {
        if self.proposed.is_some() || self.is_committed() {
            return None;
        }
        self.waiting_since.get_or_insert(now.local);
        let proposal = Arc::new(self.draft.clone());
        self.proposed = Some(Arc::clone(&proposal));
        Some(proposal)
    }

    /// The proposal is on a majority of the disks.
    pub fn proposal_committed(&mut self) {
        if let Some(record) = self.proposed.take() {
            self.committed = record;
            self.waiting_since = None;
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
        let pointer: Arc<str> = "see `quorate check list`".into();
        self.tracker.beats.forget_logs();
        for state in self.draft.states.values_mut() {
            state.beat_log = None;
            if let Some(failure) = &mut state.beat_failure {
                failure.clone_from(&pointer);
            }
        }
        for incident in &mut self.draft.incidents {
            incident.reason.clone_from(&pointer);
        }
    }

    /// Whether everything in the draft is committed.
    pub fn is_committed(&self) -> bool {
        self.waiting_since.is_none() && self.draft == *self.committed
    }

    /// The messages that the master sends now, each once: those whose attempt is committed (N1).
    /// Other voters find theirs in the record.
    pub fn release(&mut self, now: Now) -> Vec<(SendAttempt, ContactMessage)> {
        let record = if keeps(MonitorRule::CommitFirst) { &*self.committed } else { &self.draft };
        let mut messages = Vec::new();
        for (state, open, attempt) in record.attempts() {
            if self.dispatcher.release(attempt.id, now.local) {
                messages.push((attempt.clone(), delivery::message(record, state, open, now.wall)));
            }
        }
        messages
    }

    /// This mastership is about to end: no further attempt begins. Returns whether the outcome of
    /// every attempt is committed, so that the successor repeats none.
    pub fn drain(&mut self) -> bool {
        self.dispatcher.is_draining = true;
        let mut attempts = self.draft.attempts().chain(self.committed.attempts());
        !attempts.any(|(.., attempt)| attempt.id.0 == self.term)
    }

    /// Reverses [`Self::drain`] when the mastership takes long to end: attempts begin again.
    pub fn resume(&mut self) {
        self.dispatcher.is_draining = false;
    }

    /// Whether the dead man's switch has to be told now that the cluster is watching. A master that
    /// cannot commit, or has no contact that works, cannot alert, and lets the switch fire (N6).
    pub fn take_heartbeat(&mut self, interval: Duration, now: Now) -> bool {
        let is_stuck = self.waiting_since.is_some_and(|it| now.local.since(it) >= STUCK_AFTER)
            && keeps(MonitorRule::HonestHeartbeat);
        let is_mute = self.is_mute && keeps(MonitorRule::HeartbeatNeedsContact);
        let is_due = now.local >= self.next_heartbeat && !is_stuck && !is_mute;
        if is_due {
            self.next_heartbeat = now.local.after(interval);
        }
        is_due
    }
}

/// Drops the silences that have expired, and the silences and notes whose subject was removed.
fn drop_obsolete_silences_and_notes(
    record: &mut Record,
    config: &MonitorConfig,
    roster: &Roster,
    now: Now,
) {
    record.silences.retain(|silence| now.wall < silence.until);
    record.silences.retain(|silence| match &silence.check {
        Some(name) => config.can_silence(name) || roster.has_service(name),
        None => true,
    });
    record.notes.retain(|note| match &note.check {
        Some(name) => config.checks.contains_key(name),
        None => true,
    });
}

/// Whether there are contacts that are not paused, and none of them works.
fn are_all_contacts_failing(record: &Record, config: &MonitorConfig) -> bool {
    let mut active = config.contacts.iter().filter(|(_, it)| !it.is_paused).peekable();
    active.peek().is_some() && active.all(|(name, _)| record.is_failing(name))
}
