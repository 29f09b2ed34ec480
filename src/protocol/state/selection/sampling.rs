//! Samples of the data position that are recent enough for a decision (R96, R97).
//!
//! The daemon runs the `position` command at an interval, so its last value may be from a time at
//! which the master still wrote. A decision therefore names a moment, and waits for a run that
//! began after it:
//!
//! | decision | needs a sample begun after |
//! |---|---|
//! | to stand, and in which order | the end of everything that binds the node, on every rival |
//! | to vote under `max_lag` | the arrival of the request, or of the master's release |
//! | to hand over | the request, and again the end of the master's programs, on every voter |
//!
//! No wait is longer than [`SAMPLE_WAIT`]. After that, after a failed run, and with `set-position`,
//! the last known value counts. A cluster without `position` commands never waits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::effects::{ComparedPosition, Event};
use crate::data::membership::{Member, Policy};
use crate::data::message::{PeerState, VoteRequest};
use crate::data::outlook::{SampleReport, SampleState};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;

/// How long a decision waits for a sample.
pub(crate) const SAMPLE_WAIT: Duration = Duration::from_secs(2);

/// The runs of this node's `position` command, and the decisions that wait for one.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Sampler {
    pub(crate) has_command: bool,
    /// Whether the cluster has removed the service that had the `position`.
    pub(crate) is_position_removed: bool,
    /// When the newest completed run began.
    began: Option<Moment>,
    pending: Option<PendingRequests>,
    /// A request was not answered in time. Later decisions of this election do not wait again.
    is_overdue: bool,
    /// Replaces the result of a failed run until a master is seen to act. Many commands fail just
    /// because the primary is gone, or was stopped.
    last_known: Option<u64>,
    /// Since when no master can be writing, as far as this node knows.
    free_since: Option<Moment>,
    /// The recent values of the other voters.
    reported: BTreeMap<NodeId, ReportedValue>,
    /// Their values as they were known when the newest completed run began.
    heard_before: BTreeMap<NodeId, u64>,
    /// Requests for a vote, by candidate, each with the moment after which the sample has to begin.
    deferred: BTreeMap<NodeId, (VoteRequest, Moment)>,
    /// On a master: its present survey.
    survey: Option<Survey>,
    /// On a follower: the survey of its master, and when it learned of it.
    surveyed: Option<(Moment, Moment)>,
    /// Whether the voters have to get this node's state at once.
    has_news: bool,
}

/// The times of the requests for a sample that no run has answered.
#[derive(Clone, Copy, Debug, Hash)]
struct PendingRequests {
    oldest: Moment,
    newest: Moment,
}

/// The last two values that a peer reported.
#[derive(Clone, Copy, Hash, Debug)]
struct ReportedValue {
    previous: Option<u64>,
    current: u64,
    changed: Moment,
}

impl ReportedValue {
    /// The value that this node knew at `moment`.
    fn known_at(&self, moment: Moment) -> Option<u64> {
        if moment.has_surely_reached(self.changed) { Some(self.current) } else { self.previous }
    }
}

/// A master's request for new samples: first its own, then those of its possible successors. In
/// this order a replica that keeps up is never behind.
#[derive(Clone, Copy, Hash, Debug)]
struct Survey {
    /// Identifies the survey. The master's own sample begins after it.
    since: Moment,
    /// When the other voters were asked.
    asked: Option<Moment>,
}

impl Sampler {
    /// Whether there is no reason to wait for a run that begins at `since` or later.
    fn is_ready(&self, since: Moment) -> bool {
        !self.has_command || self.is_overdue || self.has_run_since(since)
    }

    fn has_run_since(&self, since: Moment) -> bool {
        self.began.is_some_and(|began| began.has_surely_reached(since))
    }

    /// The value that `peer` had reported before this node's newest sample began.
    pub(crate) fn heard_before(&self, peer: &NodeId) -> Option<u64> {
        self.heard_before.get(peer).copied()
    }

    /// A release has arrived: the master may have written until now.
    pub(crate) fn note_release(&mut self) {
        self.free_since = None;
    }

    pub(crate) fn has_deferred_votes(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Removes and returns the deferred requests for a vote that can be decided now.
    pub(crate) fn take_ready_votes(&mut self) -> Vec<(NodeId, VoteRequest)> {
        let mut ready = Vec::new();
        for (from, (asked, since)) in mem::take(&mut self.deferred) {
            if self.is_ready(since) {
                ready.push((from, asked));
            } else {
                self.deferred.insert(from, (asked, since));
            }
        }
        ready
    }

    pub(crate) fn take_news(&mut self) -> bool {
        mem::take(&mut self.has_news)
    }

    /// The survey that the other voters are asked to answer.
    pub(crate) fn open_survey(&self) -> Option<Moment> {
        self.survey.filter(|survey| survey.asked.is_some()).map(|survey| survey.since)
    }

    pub(crate) fn has_survey(&self) -> bool {
        self.survey.is_some()
    }

    pub(crate) fn end_survey(&mut self) {
        self.survey = None;
    }

    pub(crate) fn add_deadlines(&self, now: Moment, next_deadline: &mut NextDeadline) {
        let own_request = if self.is_overdue { None } else { self.pending.map(|it| it.oldest) };
        let survey_request = self.survey.and_then(|survey| survey.asked);
        for since in [own_request, survey_request].into_iter().flatten() {
            let end = since.after(SAMPLE_WAIT);
            if !now.has_surely_reached(end) {
                next_deadline.waits_until(end);
            }
        }
    }
}

impl NodeState {
    /// This node's data position, as it is reported and compared.
    pub(crate) fn freshness(&self) -> Option<u64> {
        // A node may still have the file of the removed service, and run its command.
        if self.sampler.is_position_removed {
            return None;
        }
        self.fitness.freshness.or(self.sampler.last_known)
    }

    /// Whether the outcome of an election can depend on data positions.
    pub(crate) fn elects_by_data(&self) -> bool {
        let is_ranked = match self.durable().accepted.config.election.policy {
            Policy::Priority | Policy::Seniority | Policy::Freshest => true,
            Policy::LowestId | Policy::Sticky => false,
        };
        is_ranked || self.lag_limit().is_some()
    }

    // ---- runs of the command -------------------------------------------------------------

    /// Requests a run that begins at `since` or later, unless there is one. Returns whether the
    /// wait for it is over.
    fn require_sample(&mut self, since: Moment, now: Moment) -> bool {
        let sampler = &mut self.sampler;
        let is_requested = sampler.pending.is_some_and(|it| it.newest.has_surely_reached(since));
        if sampler.has_command && !sampler.has_run_since(since) && !is_requested {
            let oldest = sampler.pending.map_or(now, |it| it.oldest);
            sampler.pending = Some(PendingRequests { oldest, newest: now });
            self.effects.sample = true;
        }
        sampler.is_ready(since)
    }

    /// A run that began at `began` is over, and its result is in `fitness`.
    pub(crate) fn sampled(&mut self, began: Moment) {
        let sampler = &mut self.sampler;
        sampler.began = Some(began);
        sampler.last_known = self.fitness.freshness.or(sampler.last_known);
        sampler.heard_before.clear();
        for (id, reported) in &sampler.reported {
            if let Some(value) = reported.known_at(began) {
                sampler.heard_before.insert(id.clone(), value);
            }
        }
        if let Some(PendingRequests { oldest, newest }) = sampler.pending
            && began.has_surely_reached(oldest)
        {
            sampler.pending = if began.has_surely_reached(newest) {
                None
            } else {
                Some(PendingRequests { oldest: newest, newest })
            };
            sampler.is_overdue &= self.fitness.freshness.is_none();
            // A master sends its value when it asks the others for theirs.
            sampler.has_news |= sampler.survey.is_none();
        }
    }

    /// Notices the loss of the master, and the end of waits. Called in every step.
    pub(crate) fn watch_samples(&mut self, is_master: bool, now: Moment) {
        if !self.sampler.has_command {
            return;
        }
        if self.activity.is_acting() {
            self.forget_last_election();
        }
        if is_master || self.may_master_write(now) {
            self.sampler.free_since = None;
        } else if self.sampler.free_since.is_none() {
            self.sampler.free_since = Some(now);
            self.sampler.surveyed = None;
            if self.elects_by_data() && self.may_lead() {
                self.require_sample(now, now);
            }
        }
        let sampler = &mut self.sampler;
        let is_late = sampler.pending.is_some_and(|it| now.waited_since(it.oldest) >= SAMPLE_WAIT);
        if is_late && !sampler.is_overdue {
            sampler.is_overdue = true;
            sampler.has_news = true;
        }
    }

    /// Whether a master may still be writing data, as far as this node knows.
    fn may_master_write(&self, now: Moment) -> bool {
        if self.running_promise(now).is_some()
            || self.quiet_left(now).is_some()
            || self.activity != Activity::Idle
        {
            return true;
        }
        // Promises end at about the same time. If another lasts much longer, this node is cut off.
        if let Some(promise) = &self.promise
            && now.waited_since(promise.until) < self.dead_after()
        {
            return false;
        }
        self.other_voters()
            .filter_map(|voter| self.heard(voter, now))
            .any(|peer| peer.presence.follows.is_some())
    }

    /// A master acts, so a failed run means again that the position is unknown.
    fn forget_last_election(&mut self) {
        self.sampler.last_known = self.fitness.freshness;
        self.sampler.is_overdue &= self.sampler.pending.is_some();
    }

    // ---- reports -------------------------------------------------------------------------

    pub(crate) fn sample_report(&self, now: Moment) -> Option<SampleReport> {
        let sampler = &self.sampler;
        if !sampler.has_command {
            return None;
        }
        let since = sampler.surveyed.map(|(_, arrived)| arrived).or(sampler.free_since);
        Some(SampleReport {
            state: since.map_or(SampleState::Awaited, |since| self.sample_state(since)),
            survey: sampler.surveyed.map(|(survey, _)| survey),
            reference: self.follows(now).and_then(|master| sampler.heard_before(&master)),
        })
    }

    fn sample_state(&self, since: Moment) -> SampleState {
        if self.sampler.has_run_since(since) && self.fitness.freshness.is_some() {
            SampleState::Taken
        } else if self.sampler.is_ready(since) {
            SampleState::Missed
        } else {
            SampleState::Awaited
        }
    }

    /// What `id` last reported about its samples. `None` without a command, and from 0.6.
    pub(crate) fn sample_report_of(&self, id: &NodeId) -> Option<SampleReport> {
        self.peers.get(id)?.presence.outlook.as_ref()?.sample
    }

    /// Records the value that `from` reports, and answers its survey if it is the master.
    pub(crate) fn on_peer_sample(&mut self, from: &NodeId, presence: &PeerState, now: Moment) {
        if !self.sampler.has_command || !self.counts(from, presence.storage) {
            return;
        }
        let previous = self.sampler.reported.get(from).map(|value| value.current);
        if let Some(current) = presence.freshness
            && Some(current) != previous
        {
            let value = ReportedValue { previous, current, changed: now };
            self.sampler.reported.insert(from.clone(), value);
        }
        if self.running_promise(now).is_none_or(|promise| promise.holder != *from) {
            return;
        }
        let survey = presence.outlook.as_ref().and_then(|outlook| outlook.survey);
        if let Some(survey) = survey
            && self.may_lead()
        {
            if self.sampler.surveyed.is_none_or(|(known, _)| known != survey) {
                self.sampler.surveyed = Some((survey, now));
            }
            // Once for every heartbeat of the survey, so that the master sees this node catch up.
            self.require_sample(now, now);
            return;
        }
        self.sampler.surveyed = None;
        if presence.follows.as_ref() == Some(from) {
            self.forget_last_election();
        }
    }

    // ---- elections -----------------------------------------------------------------------

    /// Whether this node has a sample begun after `bound`, and each rival one begun after its own
    /// loss of the master, or the wait for them is over (R96). Requests this node's sample.
    pub(crate) fn has_samples_to_stand(&mut self, bound: Moment, now: Moment) -> bool {
        let is_forced = self.is_forced && self.is_asked_to_stand(now);
        if !self.elects_by_data() || is_forced || !self.keeps(Rule::SampleAfterLoss) {
            return true;
        }
        let since = self.sampler.free_since.map_or(bound, |free| free.latest(bound));
        if !self.require_sample(since, now) {
            return false;
        }
        now.waited_since(bound) >= SAMPLE_WAIT
            || !self.rivals(now).any(|rival| self.awaits_sample_of(rival, now))
    }

    /// Whether `rival` can vote, and has yet to report a sample from after the loss of the master.
    /// The answer to a survey is from before that loss.
    fn awaits_sample_of(&self, rival: &Member, now: Moment) -> bool {
        let Some(report) = self.sample_report_of(&rival.id) else { return false };
        let is_pending = report.state == SampleState::Awaited || report.survey.is_some();
        is_pending && self.heard(rival, now).is_some_and(|peer| peer.presence.is_vote_ready)
    }

    /// Keeps a request that would be granted until a sample is there, and returns whether it did
    /// (R96).
    ///
    /// The master's lease may outlast this node's promise, because other voters support it. It is
    /// certainly over once a candidate has a majority of pre-votes, or once it was released. A
    /// candidate that reports no samples may be of 0.6 and not wait, so for it the end of this
    /// node's own promise has to do.
    pub(crate) fn defer_vote(&mut self, from: &NodeId, asked: &VoteRequest, now: Moment) -> bool {
        let is_released = self.releases.values().any(|last| last.term >= asked.position.term);
        let has_lease_ended = is_released
            || self.sample_report_of(from).is_none()
            || !self.keeps(Rule::SampleAfterPreVote);
        let since = if has_lease_ended { self.sampler.free_since.unwrap_or(now) } else { now };
        if self.poll(now, None).max_lag_for(asked).is_none() {
            return false;
        }
        let has_sample = self.require_sample(since, now);
        let waits = !has_sample && self.keeps(Rule::SampleAfterLoss);
        if waits {
            self.sampler.deferred.insert(from.clone(), (asked.clone(), since));
        }
        waits
    }

    /// How much longer than usual the replies to a request for votes may take.
    pub(crate) fn vote_delay(&self) -> Duration {
        let has_limit = self.durable().accepted.config.election.max_lag.is_some();
        let may_defer =
            has_limit && self.other_voters().any(|it| self.sample_report_of(&it.id).is_some());
        if may_defer { SAMPLE_WAIT } else { Duration::ZERO }
    }

    /// Reports the positions on which the choice of the master of `term` rests, if there are any.
    pub(crate) fn report_positions(&mut self, term: Term, now: Moment) {
        let is_handover = self.sampler.has_survey();
        let lost = if is_handover { None } else { self.lost_master(now) };
        let mut positions = Vec::new();
        for voter in self.members().voters() {
            let is_present = voter.id == self.me || self.heard(voter, now).is_some();
            if voter.may_lead() && is_present && Some(&voter.id) != lost {
                positions.push(ComparedPosition {
                    node: voter.id.clone(),
                    value: self.freshness_of(voter, now),
                    is_current: self.has_current_sample(&voter.id),
                });
            }
        }
        let last_master = if is_handover { None } else { self.last_master.known.clone() };
        if last_master.is_some() || positions.iter().any(|it| it.value.is_some()) {
            self.event(Event::Compared { term, positions, last_master });
        }
    }

    /// Whether `id` has sampled for the present survey, or else after the loss of the master.
    fn has_current_sample(&self, id: &NodeId) -> bool {
        let survey = self.sampler.survey.map(|survey| survey.since);
        if *id == self.me {
            let Some(since) = survey.or(self.sampler.free_since) else { return false };
            return self.sample_state(since) == SampleState::Taken;
        }
        let Some(report) = self.sample_report_of(id) else { return false };
        report.state == SampleState::Taken && report.survey == survey
    }

    // ---- handovers -----------------------------------------------------------------------

    /// On a master: collects samples that begin after `since` (R97). Call it in every step until
    /// [`Self::is_surveyed`].
    pub(crate) fn survey(&mut self, since: Moment, now: Moment) {
        let known = self.sampler.survey.filter(|survey| survey.since == since);
        let mut survey = known.unwrap_or(Survey { since, asked: None });
        if survey.asked.is_none() && self.require_sample(since, now) {
            survey.asked = Some(now);
            let has_addressee = self.successor_reports(now).next().is_some();
            self.sampler.has_news |= has_addressee;
        }
        self.sampler.survey = Some(survey);
    }

    /// Whether the samples of the survey `since` are there, or the wait for them is over.
    pub(crate) fn is_surveyed(&self, since: Moment, now: Moment) -> bool {
        if !self.sampler.is_ready(since) {
            return false;
        }
        let have_all_answered = self
            .successor_reports(now)
            .all(|report| report.survey == Some(since) && report.state != SampleState::Awaited);
        have_all_answered || !self.may_catch_up(since, now)
    }

    /// Whether the survey `since` may still bring newer values.
    pub(crate) fn may_catch_up(&self, since: Moment, now: Moment) -> bool {
        let asked = self.sampler.survey.filter(|it| it.since == since).and_then(|it| it.asked);
        asked.is_none_or(|asked| now.waited_since(asked) < SAMPLE_WAIT)
    }

    /// How much longer a handover can take because of its two surveys.
    pub(crate) fn sampling_allowance(&self) -> Duration {
        let is_sampled =
            self.sampler.has_command || self.other_voters().any(|it| self.reports_position(&it.id));
        if is_sampled { SAMPLE_WAIT * 4 } else { Duration::ZERO }
    }

    /// With `set-position` there is no sample, but a successor still gets time to catch up.
    fn reports_position(&self, id: &NodeId) -> bool {
        let has_position = self.peers.get(id).is_some_and(|it| it.presence.freshness.is_some());
        has_position || self.sample_report_of(id).is_some()
    }

    /// Whether this node has a sample from the present survey.
    pub(crate) fn has_surveyed_itself(&self) -> bool {
        self.sampler.survey.is_some_and(|it| self.sample_state(it.since) == SampleState::Taken)
    }

    /// The reports of the other voters that sample, may lead, and still answer.
    fn successor_reports(&self, now: Moment) -> impl Iterator<Item = SampleReport> {
        self.other_voters()
            .filter(move |voter| self.can_answer_survey(voter, now))
            .filter_map(|voter| self.sample_report_of(&voter.id))
    }

    fn can_answer_survey(&self, voter: &Member, now: Moment) -> bool {
        let recently = self.timing().reply_time() * 2;
        let Some(peer) = self.peers.heard(&voter.id, now, recently) else { return false };
        voter.may_lead() && peer.presence.is_vote_ready
    }
}
