//! The coordinator, which runs monitoring on the master for the duration of one term.
//!
//! The coordinator applies all changes to a draft of the replicated record, and proposes the draft
//! for commit. A message is only released for sending once the record that lists its delivery
//! attempt has been committed (M7, N1).
//!
//! A proposal is in one of three states:
//!
//! | state | entered in | `proposed` | `waiting_since` |
//! |---|---|---|---|
//! | none, or committed | `new`, `proposal_committed` | `None` | `None` |
//! | pending | `propose` | set | set |
//! | failed | `proposal_failed` | `None` | still set |
//!
//! The draft may keep changing in each state. A failed proposal may have been stored after all, so
//! the draft is then proposed again even if it equals `committed`.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::jobs::JobRecord;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use crate::checks::incidents::IncidentTracker;
use crate::checks::{inferred_uplink, job_incidents, public, uplink};
use crate::cluster::roster::Roster;
use crate::cluster::voters::VoterTracker;
use crate::cluster::{findings, services};
use crate::command::{CommandRefusal, MonitorCommand};
use crate::config::{CheckPolicy, MonitorConfig};
use crate::message::{ContactMessage, Receipt};
use crate::mutant::{MonitorRule, keeps};
use crate::notes;
use crate::probing::reports::ReportTable;
use crate::record::{REASON_OMITTED, Record, SendAttempt, Subject};
use crate::sending::dispatch::{Dispatcher, PermitRequest};
use crate::sending::{cuts, delivery, dispatch, notify, outcome, reasons};
use crate::time::Now;

/// How long proposals may remain uncommitted before the master is considered unable to send alerts.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The master's side of monitoring.
#[derive(Clone, Debug)]
pub struct Coordinator {
    term: u64,
    /// The working copy of the record, to which all changes are applied.
    draft: Record,
    /// The proposal that is waiting to be committed.
    proposed: Option<Arc<Record>>,
    /// The last record that is known to be committed.
    committed: Arc<Record>,
    /// When the first proposal since the last successful commit was made.
    waiting_since: Option<LocalTime>,
    tracker: IncidentTracker,
    voter_tracker: VoterTracker,
    dispatcher: Dispatcher,
    /// The voters that may be asked to send messages (N8).
    voters: Vec<Name>,
    /// Whether at least one contact is active, and deliveries to all active contacts are failing.
    all_contacts_fail: bool,
    /// When the next heartbeat to the external dead man's switch is due (N6).
    next_heartbeat: LocalTime,
}

impl Coordinator {
    /// Creates the coordinator for `node`, which has become master in `term`. It continues from the
    /// `committed` record (M7).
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
            all_contacts_fail: false,
            voter_tracker: VoterTracker::new(now),
            next_heartbeat: now.local,
        }
    }

    /// Returns the term in which this node became master.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Stores this node's current view of the cluster for use in the following steps.
    pub fn observe(&mut self, roster: &Roster) {
        self.voter_tracker.roster.clone_from(roster);
        self.tracker.beats.observe(roster);
    }

    /// Sets the voters that may be asked to send messages (N8).
    pub fn set_voters(&mut self, voters: Vec<Name>) {
        self.voters = voters;
    }

    /// Returns the nodes that can send messages: first the master, then the other voters that were
    /// reachable at the last step, directly or through a peer.
    pub fn senders(&self) -> &[Name] {
        self.dispatcher.senders()
    }

    /// Returns when this master last received a beat for the check `name`, and the scheduled run
    /// for which it expects the next one, if the check has a schedule.
    pub fn last_received_beat(
        &self,
        name: &Name,
        check: &CheckPolicy,
    ) -> Option<(WallTime, Option<WallTime>)> {
        self.tracker.beats.last_received(name, check)
    }

    /// Decides whether `node` may go ahead and send the message of the delivery attempt in
    /// `request` (N9).
    pub fn permit(&mut self, node: &Name, request: PermitRequest, now: Now) -> bool {
        self.dispatcher.permit(node, request, now.local)
    }

    /// Applies the job starts and results from the committed job record. Call this before `step`
    /// (R130).
    pub fn apply_job_reports(&mut self, config: &MonitorConfig, jobs: &JobRecord, now: Now) {
        self.apply_config_edits(config, now);
        job_incidents::report_changes(&mut self.draft, &mut self.tracker.beats, config, jobs, now);
    }

    /// Evaluates all checks, and starts the delivery attempts that are due. `windows` lists the
    /// checks that are in a maintenance window.
    pub fn step(
        &mut self,
        config: &MonitorConfig,
        reports: &ReportTable,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        self.apply_config_edits(config, now);
        let record = &mut self.draft;
        record.limit_times(now.wall);
        drop_obsolete_silences(record, config, &self.voter_tracker.roster, now);
        notes::follow_edits(record, config);
        delivery::sync_contact_states(record, config);

        // Open and end incidents.
        self.voter_tracker.update_incidents(record, config, windows, now);
        let roster = &self.voter_tracker.roster;
        findings::update_incidents(record, config, roster, now);
        services::update_incidents(record, config, roster, now);

        let had_no_uplink = uplink::is_down(record, config);
        inferred_uplink::update(record, config, reports, now);
        self.tracker.update_incidents(record, config, reports, roster, windows, now);
        // When the uplink has just recovered, retry the contacts that were unreachable (M28).
        if had_no_uplink && !uplink::is_down(record, config) {
            outcome::retry_unreachable(record);
        }

        uplink::release_lasting_outages(record, config, now.wall);
        dispatch::clear_sender_failures(record, config);

        // Decide which contacts to notify, and start the deliveries.
        notify::add_recipients(record, config, windows, now.wall);
        inferred_uplink::update(record, config, reports, now);
        cuts::replace_alerts_behind_uplink(record, now.wall);
        cuts::merge_sides(record, now.wall);
        public::update(record, config, windows, now.wall);
        self.dispatcher.update_senders(&self.voters, reports, roster, now);
        let earlier: Vec<_> = record.attempts().map(|(.., attempt)| attempt.id).collect();
        self.dispatcher.step(record, config, windows, now);
        self.all_contacts_fail = are_all_contacts_failing(record, config);

        // Drop old incidents. Once nothing is monitored any more, keep only the removed checks.
        notify::prune(record, config);
        record.forget_removed_checks(now.wall);
        if !config.keeps_record() && record.incidents.is_empty() {
            *record = Record { removed: std::mem::take(&mut record.removed), ..Record::default() };
        }

        self.renew_reasons(&reasons::to_renew(&self.draft, &earlier, now.wall), now);
    }

    /// Gives the incidents with these `numbers` their present reason, if that is known (N5).
    fn renew_reasons(&mut self, numbers: &BTreeSet<u64>, now: Now) {
        let Record { incidents, contacts, watch, .. } = &mut self.draft;
        let roster = &self.voter_tracker.roster;

        for incident in incidents.iter_mut().filter(|it| numbers.contains(&it.number)) {
            match incident.subject.clone() {
                Subject::Check(..) | Subject::Unwatched(..) => self.tracker.renew_reason(incident),
                Subject::Node(name) => self.voter_tracker.renew_reason(incident, &name, watch, now),
                Subject::Finding(_) => findings::renew_reason(incident, roster),
                Subject::Service(name) => services::renew_reason(incident, &name, roster),
                Subject::Contact(name) => {
                    let contact = contacts.iter().find(|it| it.name == name);
                    if let Some(failures) = contact.and_then(|it| it.failures.as_ref()) {
                        incident.reason = failures.reason.clone();
                    }
                }
                // The reason of a job is renewed by each of its runs. Incidents about a failover, the
                // quorum or the uplink cause no reminders.
                Subject::Job(_) | Subject::Failover | Subject::Quorum(_) | Subject::Uplink => {}
            }
        }
    }

    /// Records the outcome of a delivery attempt, which an earlier master may have started.
    pub fn receive(&mut self, config: &MonitorConfig, receipt: &Receipt, now: Now) {
        self.apply_config_edits(config, now);
        self.dispatcher.receive(&mut self.draft, config, receipt, now);
    }

    /// Applies a command to the draft.
    ///
    /// # Errors
    /// Returns the reason if the command is rejected.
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
        self.apply_config_edits(config, now);
        command.apply(&mut self.draft, config, &mut self.tracker.beats, now)
    }

    /// Applies renames of checks and contacts in `config` to the draft. This must happen before any
    /// name is looked up (M16).
    fn apply_config_edits(&mut self, config: &MonitorConfig, now: Now) {
        if let Some(renames) = self.draft.apply_config_edits(config, now.wall) {
            self.tracker.rename(&renames);
        }
    }

    /// Retries delivery to `contact` immediately. This is called when the contact's settings have
    /// changed, because the change may have fixed the problem.
    pub fn retry_now(&mut self, contact: &Name) {
        if let Some(index) = self.draft.contacts.iter().position(|state| state.name == *contact) {
            self.draft.contacts[index].addresses.clear();
            outcome::retry_now(&mut self.draft, index);
        }
    }

    /// Returns the record to commit, if the draft has changed and no other proposal is pending.
    pub fn propose(&mut self, now: Now) -> Option<Arc<Record>> {
        if self.proposed.is_some() || self.is_committed() {
            return None;
        }

        self.waiting_since.get_or_insert(now.local);
        let proposal = Arc::new(self.draft.clone());
        self.proposed = Some(Arc::clone(&proposal));
        Some(proposal)
    }

    /// Notes that a majority of the voters has stored the pending proposal on disk.
    pub fn proposal_committed(&mut self) {
        if let Some(record) = self.proposed.take() {
            self.committed = record;
            self.waiting_since = None;
        }
    }

    /// Notes that the pending proposal was rejected, or that its outcome is unknown. The draft will
    /// be proposed again.
    pub fn proposal_failed(&mut self) {
        self.proposed = None;
    }

    /// Notes that the pending proposal exceeds the size limit, and removes all failure reasons and
    /// log lines from the draft, and the removed checks.
    ///
    /// These texts are the only part of the record whose size the targets control. An alert without
    /// a reason is better than no alert.
    pub fn proposal_too_large(&mut self) {
        self.proposal_failed();
        self.draft.removed.clear();

        let placeholder: Arc<str> = REASON_OMITTED.into();
        self.tracker.beats.forget_logs();
        for state in self.draft.states.values_mut() {
            state.beat_log = None;
            if let Some(failure) = &mut state.beat_failure {
                failure.clone_from(&placeholder);
            }
        }

        for incident in &mut self.draft.incidents {
            incident.reason.clone_from(&placeholder);
        }
    }

    /// Returns whether all changes in the draft are committed.
    pub fn is_committed(&self) -> bool {
        self.waiting_since.is_none() && self.draft == *self.committed
    }

    /// Returns the messages that the master itself must send. A message is returned exactly once,
    /// after its attempt has been committed (N1).
    ///
    /// The other voters find the messages that are assigned to them in their own copies of the
    /// record.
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

    /// Stops starting delivery attempts, because this node is about to step down.
    ///
    /// Returns true once the outcomes of all attempts of this term are committed. The next master
    /// then does not have to repeat any of them.
    pub fn drain(&mut self) -> bool {
        self.dispatcher.is_draining = true;
        let mut attempts = self.draft.attempts().chain(self.committed.attempts());
        attempts.all(|(_, _, attempt)| {
            let (term, _counter) = attempt.id;
            term != self.term
        })
    }

    /// Undoes [`Self::drain`], so that attempts are started again. This is used when stepping down
    /// takes too long.
    pub fn resume(&mut self) {
        self.dispatcher.is_draining = false;
    }

    /// Returns whether a heartbeat must be sent to the external dead man's switch, and if so
    /// schedules the next one.
    ///
    /// No heartbeat is sent while this master is unable to alert, either because it cannot commit
    /// or because no contact works. The switch then raises the alarm instead (N6).
    pub fn take_heartbeat(&mut self, interval: Duration, now: Now) -> bool {
        let is_stuck = self.waiting_since.is_some_and(|it| now.local.since(it) >= STUCK_AFTER)
            && keeps(MonitorRule::HonestHeartbeat);
        let all_contacts_fail = self.all_contacts_fail && keeps(MonitorRule::HeartbeatNeedsContact);
        let is_due = now.local >= self.next_heartbeat && !is_stuck && !all_contacts_fail;

        if is_due {
            self.next_heartbeat = now.local.after(interval);
        }
        is_due
    }
}

/// Drops the silences that have expired, and those whose subject was removed.
fn drop_obsolete_silences(record: &mut Record, config: &MonitorConfig, roster: &Roster, now: Now) {
    record.silences.retain(|silence| now.wall < silence.until);
    record.silences.retain(|silence| match &silence.check {
        Some(name) => config.can_silence(name) || roster.has_service(name),
        None => true,
    });
}

/// Returns whether there is at least one unpaused contact, and deliveries to all of them are
/// failing.
fn are_all_contacts_failing(record: &Record, config: &MonitorConfig) -> bool {
    let mut active = config.contacts.iter().filter(|(_, it)| !it.is_paused).peekable();
    active.peek().is_some() && active.all(|(name, _)| record.is_failing(name))
}
