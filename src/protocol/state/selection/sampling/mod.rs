//! Makes elections and handovers wait for up-to-date samples of the nodes' data positions (R96,
//! R97).
//!
//! - A node's *position* is a number that shows how far its data has advanced. Messages and
//!   `Fitness` carry it in a field named `freshness`.
//! - A *sample* is one run of the `position` command, which prints that number.
//! - An *order* makes this node's daemon take a sample.
//! - A *survey* makes the other voters take samples. The master sends one before a handover.
//! - A *request* is always a candidate's vote request.
//!
//! The daemon also takes samples periodically, so the last one may predate the master's last
//! writes. Each decision therefore waits for a sample that began after a certain event:
//!
//! | decision | sampled on | the sample must begin after |
//! |---|---|---|
//! | to run for election, and in which order | every possible candidate | that node became free to run |
//! | to vote, if older data is refused | the voter | the vote request or the master's release has arrived |
//! | to hand over | every voter | the handover is planned, and again after the master's programs have exited |
//!
//! This file orders the samples and reports them. The module `election` has the first two decisions
//! of the table, and `survey` has the third.
//!
//! No wait is longer than [`SAMPLE_WAIT`]. The last known position is used after that timeout,
//! after a failed sample, and if the position is set with `set-position`. A cluster without
//! `position` commands never waits.
//!
//! A sample goes through these steps:
//!
//! 1. A decision calls `order_and_poll_sample`, which records the order in `pending_orders`.
//! 2. The daemon reports the completed sample to `sampled`, which clears the order. If that takes
//!    too long, `watch_samples` sets `has_timed_out`.
//! 3. In either case `is_wait_over` becomes true, and the decision proceeds.
//!
//! These fields of [`Sampler`] are both set and cleared. The others are only ever updated, each by
//! the function that its comment names.
//!
//! | field | set by | cleared by |
//! |---|---|---|
//! | `pending_orders` | `order_and_poll_sample` | `sampled`, if the sample began after the newest order |
//! | `has_timed_out` | `watch_samples`, `SAMPLE_WAIT` after the oldest order | `sampled`, if an ordered sample succeeds; `forget_last_election`, if no order is pending |
//! | `fallback_position` | `sampled` and `forget_last_election`, if the position is known | `forget_last_election`, if it is unknown |
//! | `no_writer_since` | `watch_samples`, when the master is lost | `watch_samples`, while a master may write; `note_release` |
//! | `deferred_votes` | `defer_vote` | `take_ready_votes`, when the wait is over |
//! | `first_objection` | `note_verdict`, when this node first refuses older data | `forget_last_election` |
//! | `own_survey` | `NodeState::survey` | `end_survey`, when the handover is decided or the mastership ends |
//! | `received_survey` | `on_peer_sample`, when a new survey arrives | `on_peer_sample`, when the master sends none; `watch_samples`, when the master is lost |
//! | `has_news` | `sampled`, `watch_samples` (timeout), `NodeState::survey` | `take_news` |

mod election;
mod survey;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::message::{PeerState, VoteRequest};
use crate::data::outlook::{PositionService, SampleReport, SampleState};
use crate::data::types::{Moment, NodeId};
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;

/// The maximum time for which an election or a handover waits for a sample.
pub(crate) const SAMPLE_WAIT: Duration = Duration::from_secs(2);

/// Tracks this node's samples, and the decisions that wait for one. The table in the module header
/// shows which functions set and clear the fields.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Sampler {
    /// Whether this node has a `position` command. Set by `Node::with_position_command` and
    /// `Node::set_position_command`.
    pub(crate) has_command: bool,
    /// Set by `Node::set_position_service`.
    pub(crate) position_service: PositionService,

    // This node's own samples.
    /// When the last completed sample began, whether it succeeded or failed. Set by `sampled`.
    last_sample_began: Option<Moment>,
    /// The orders that no sample has satisfied yet. They remain pending after a timeout.
    pending_orders: Option<PendingOrders>,
    /// Whether an ordered sample has timed out. While this is set, `is_wait_over` is true even for
    /// later orders, so that a hanging command delays an election only once. This node then:
    ///
    /// - runs for election without waiting for its own sample,
    /// - answers vote requests at once, including the deferred ones,
    /// - sends a survey without waiting for its own sample, and
    /// - reports `Missed` instead of `Awaited`, so that its peers do not wait for it either.
    has_timed_out: bool,
    /// The last known position. It is used if a sample fails while there is no active master. Many
    /// `position` commands fail then merely because the primary database is down.
    fallback_position: Option<u64>,
    /// The time since which, as far as this node knows, no master has been able to write data. A
    /// sample counts for an election only if it began at this time or later.
    ///
    /// `None` normally means that a master may still be writing. `note_release` also clears the
    /// field, but only to make the next `watch_samples` store a later time and order a new sample.
    no_writer_since: Option<Moment>,

    // The peers' positions, from which the module `lag` estimates how far a node is behind.
    /// The positions that the other voters have recently reported. Set by `on_peer_sample`.
    peer_positions: BTreeMap<NodeId, PeerPosition>,
    /// The other voters' positions as this node knew them at `last_sample_began`. Set by `sampled`.
    peer_positions_at_sample: BTreeMap<NodeId, u64>,

    // Votes and handovers in progress.
    /// The vote requests that wait for a sample, by candidate. Each comes with a time: the sample
    /// must begin then or later.
    deferred_votes: BTreeMap<NodeId, (VoteRequest, Moment)>,
    /// When this node first refused a candidate with older data since there was a master (R307).
    first_objection: Option<Moment>,
    /// The survey that this node is conducting as master.
    own_survey: Option<Survey>,
    /// The survey that this node is answering as a follower. While it is set, `sample_report`
    /// ignores `no_writer_since`, and counts only samples that began after the survey arrived.
    received_survey: Option<ReceivedSurvey>,
    /// Whether this node should send its state to the voters immediately, without waiting for the
    /// next heartbeat. The news is a completed sample, a timeout or a new survey.
    has_news: bool,
}

/// The times of the oldest and the newest pending order. The timeout runs from `oldest`. The orders
/// are all satisfied by a sample that begins at `newest` or later.
#[derive(Clone, Copy, Debug, Hash)]
struct PendingOrders {
    oldest: Moment,
    newest: Moment,
}

/// The last two data positions that a peer has reported.
#[derive(Clone, Copy, Hash, Debug)]
struct PeerPosition {
    previous: Option<u64>,
    current: u64,
    /// When this node received `current`.
    changed: Moment,
}

impl PeerPosition {
    /// Returns the peer's position as this node knew it at `moment`.
    fn known_at(&self, moment: Moment) -> Option<u64> {
        if moment.has_surely_reached(self.changed) { Some(self.current) } else { self.previous }
    }
}

/// A survey, as the master that conducts it stores it.
///
/// The master takes its own sample first, and only then asks its possible successors. By the time
/// they take theirs, a replica that keeps up has reached the position that the master found. Such a
/// replica thus never appears to be behind.
#[derive(Clone, Copy, Hash, Debug)]
struct Survey {
    /// When the survey began. The master's own sample must begin at or after this time. The value
    /// is also the survey's id.
    since: Moment,
    /// When the master sent the survey to the other voters. `None` while it still waits for its own
    /// sample.
    asked: Option<Moment>,
    /// The master's own position at the time `asked`.
    position: Option<u64>,
}

/// A survey, as a follower has received it.
#[derive(Clone, Copy, Hash, Debug)]
struct ReceivedSurvey {
    /// The survey's id (`Survey::since`). It is a time on the master's clocks, so it is only
    /// compared for equality.
    id: Moment,
    /// When this node first received the survey.
    arrived: Moment,
}

impl Sampler {
    /// Returns whether the caller can stop waiting for a sample that begins at or after `since`. It
    /// can if such a sample has completed, if `has_timed_out` is set, or if this node has no
    /// `position` command.
    fn is_wait_over(&self, since: Moment) -> bool {
        !self.has_command || self.has_timed_out || self.has_sample_since(since)
    }

    /// Returns whether the last completed sample began at or after `since`. It may have failed.
    fn has_sample_since(&self, since: Moment) -> bool {
        self.last_sample_began.is_some_and(|began| began.has_surely_reached(since))
    }

    /// Returns the position that `peer` had reported when this node's last completed sample began.
    pub(crate) fn heard_before(&self, peer: &NodeId) -> Option<u64> {
        self.peer_positions_at_sample.get(peer).copied()
    }

    /// Records that the master has released its term. It may have written data until now, so
    /// earlier samples are out of date.
    ///
    /// With `no_writer_since` cleared, `watch_samples` treats the master as just lost, and orders a
    /// new sample if the election needs one.
    pub(crate) fn note_release(&mut self) {
        self.no_writer_since = None;
    }

    pub(crate) fn has_deferred_votes(&self) -> bool {
        !self.deferred_votes.is_empty()
    }

    /// Removes and returns the deferred vote requests that have finished waiting for a sample.
    pub(crate) fn take_ready_votes(&mut self) -> Vec<(NodeId, VoteRequest)> {
        let mut ready = Vec::new();
        for (from, (request, since)) in mem::take(&mut self.deferred_votes) {
            if self.is_wait_over(since) {
                ready.push((from, request));
            } else {
                self.deferred_votes.insert(from, (request, since));
            }
        }
        ready
    }

    /// Returns whether this node should send its state to the voters immediately, and clears that
    /// flag.
    pub(crate) fn take_news(&mut self) -> bool {
        mem::take(&mut self.has_news)
    }

    /// Returns the id of this master's survey. Returns `None` if there is no survey, or if the
    /// master still waits for its own sample.
    pub(crate) fn open_survey(&self) -> Option<Moment> {
        self.own_survey.filter(|survey| survey.asked.is_some()).map(|survey| survey.since)
    }

    /// Returns the position that this master had when it sent its survey.
    pub(crate) fn surveyed_position(&self) -> Option<u64> {
        self.own_survey?.position
    }

    pub(crate) fn has_survey(&self) -> bool {
        self.own_survey.is_some()
    }

    pub(crate) fn end_survey(&mut self) {
        self.own_survey = None;
    }

    /// Adds the timeouts of the oldest pending order and of the survey to `next_deadline`.
    pub(crate) fn add_deadlines(&self, now: Moment, next_deadline: &mut NextDeadline) {
        let own_sample_ordered =
            if self.has_timed_out { None } else { self.pending_orders.map(|it| it.oldest) };
        let survey_sent = self.own_survey.and_then(|survey| survey.asked);

        for since in [own_sample_ordered, survey_sent].into_iter().flatten() {
            let end = since.after(SAMPLE_WAIT);
            if !now.has_surely_reached(end) {
                next_deadline.waits_until(end);
            }
        }
    }
}

impl NodeState {
    /// Returns this node's data position, as far as it counts in comparisons (R331).
    pub(crate) fn freshness(&self) -> Option<u64> {
        self.reported_position().map(|value| self.credited(&self.me, value))
    }

    /// Returns the data position that this node reports to its peers.
    pub(crate) fn reported_position(&self) -> Option<u64> {
        // The service that defined the `position` command may have been removed from the cluster,
        // while this node still has its file and keeps running the command. Report no position in
        // that case.
        if self.sampler.position_service == PositionService::Removed {
            return None;
        }
        self.fitness.freshness().or(self.sampler.fallback_position)
    }

    // ---- samples -------------------------------------------------------------------------

    /// Orders a sample that begins at or after `since`, unless such a sample has completed or has
    /// been ordered already. Returns whether the wait for it is over (`Sampler::is_wait_over`).
    ///
    /// A decision can thus repeat the call with the same `since` until it returns true. A caller
    /// that does not wait ignores the result.
    fn order_and_poll_sample(&mut self, since: Moment, now: Moment) -> bool {
        let sampler = &mut self.sampler;
        let is_ordered =
            sampler.pending_orders.is_some_and(|it| it.newest.has_surely_reached(since));
        if sampler.has_command && !sampler.has_sample_since(since) && !is_ordered {
            let oldest = sampler.pending_orders.map_or(now, |it| it.oldest);
            sampler.pending_orders = Some(PendingOrders { oldest, newest: now });
            self.effects.sample = true;
        }

        sampler.is_wait_over(since)
    }

    /// Returns whether a sample that began at or after `since` has succeeded, and orders one if none
    /// has begun.
    pub(super) fn has_succeeded_since(&mut self, since: Moment, now: Moment) -> bool {
        self.order_and_poll_sample(since, now);
        self.sample_state(since) == SampleState::Taken
    }

    /// Records that the sample that started at `began` has completed. Its result is already in
    /// `self.fitness`.
    pub(crate) fn sampled(&mut self, began: Moment) {
        let sampler = &mut self.sampler;
        sampler.last_sample_began = Some(began);
        sampler.fallback_position = self.fitness.freshness().or(sampler.fallback_position);

        sampler.peer_positions_at_sample.clear();
        for (id, reported) in &sampler.peer_positions {
            if let Some(value) = reported.known_at(began) {
                sampler.peer_positions_at_sample.insert(id.clone(), value);
            }
        }

        // Remove the pending orders that this sample satisfies. An order that was given after the
        // sample began stays pending.
        if let Some(PendingOrders { oldest, newest }) = sampler.pending_orders
            && began.has_surely_reached(oldest)
        {
            sampler.pending_orders = if began.has_surely_reached(newest) {
                None
            } else {
                Some(PendingOrders { oldest: newest, newest })
            };

            // If the sample has succeeded, the command works again, so later elections and
            // handovers wait for it.
            if self.fitness.freshness().is_some() {
                sampler.has_timed_out = false;
            }

            // Report the new position to the peers immediately. A master that is conducting a
            // survey need not do so, because its position is sent with the survey.
            if sampler.own_survey.is_none() {
                sampler.has_news = true;
            }
        }
    }

    /// Orders a sample when the master is lost, and detects when an ordered sample has timed out.
    /// Called in every step of the state machine.
    pub(crate) fn watch_samples(&mut self, is_master: bool, now: Moment) {
        if !self.sampler.has_command {
            return;
        }

        if self.safety.activity.is_acting() {
            self.forget_last_election();
        }

        if is_master || self.may_master_write(now) {
            self.sampler.no_writer_since = None;
        } else if self.sampler.no_writer_since.is_none() {
            // The master has just been lost or has released its term, so an election is coming.
            self.sampler.no_writer_since = Some(now);
            self.sampler.received_survey = None;
            if self.may_lead() {
                self.order_and_poll_sample(now, now);
            }
        }

        // Stop waiting for a sample that takes too long, and let the peers know.
        let sampler = &mut self.sampler;
        let is_late =
            sampler.pending_orders.is_some_and(|it| now.waited_since(it.oldest) >= SAMPLE_WAIT);
        if is_late && !sampler.has_timed_out {
            sampler.has_timed_out = true;
            sampler.has_news = true;
        }
    }

    /// Returns whether a master may still be writing data, as far as this node knows.
    fn may_master_write(&self, now: Moment) -> bool {
        if self.running_promise(now).is_some()
            || self.quiet_left(now).is_some()
            || self.safety.activity != Activity::Idle
        {
            return true;
        }

        // For `dead_after` after this node's promise to the master has expired, assume that the
        // master is gone. Peers may still name that master, merely because their own promises
        // expire a little later.
        //
        // After that time, a peer that still names a master shows that it is alive, and that only
        // this node is cut off from it.
        if let Some(promise) = &self.safety.promise
            && now.waited_since(promise.until) < self.dead_after()
        {
            return false;
        }

        self.other_voters()
            .filter_map(|voter| self.heard(voter, now))
            .any(|peer| peer.presence.follows.is_some())
    }

    /// Resets the fields that apply to only one election. Called while this node or the master that
    /// it follows is active, except while this node answers a survey.
    ///
    /// If a sample fails during that time, the position counts as unknown.
    fn forget_last_election(&mut self) {
        self.sampler.fallback_position = self.fitness.freshness();
        self.sampler.first_objection = None;

        // Keep the timeout flag while an order is pending, because the command may be hanging.
        if self.sampler.pending_orders.is_none() {
            self.sampler.has_timed_out = false;
        }
    }

    // ---- reports -------------------------------------------------------------------------

    /// Builds the report about this node's sample for its peers. Returns `None` if the node has no
    /// `position` command.
    pub(crate) fn sample_report(&self, now: Moment) -> Option<SampleReport> {
        let sampler = &self.sampler;
        if !sampler.has_command {
            return None;
        }

        // During a survey, a sample counts only if it began after the survey arrived. Otherwise it
        // must have begun after the master was lost. With neither event, no sample counts yet.
        let since =
            sampler.received_survey.map(|survey| survey.arrived).or(sampler.no_writer_since);
        Some(SampleReport {
            state: since.map_or(SampleState::Awaited, |since| self.sample_state(since)),
            survey: sampler.received_survey.map(|survey| survey.id),
            reference: self.follows(now).and_then(|master| sampler.heard_before(&master)),
        })
    }

    /// Returns the state of this node's latest sample: it has succeeded (`Taken`), has failed or
    /// timed out (`Missed`), or is outstanding (`Awaited`). Samples that began before `since` are
    /// ignored.
    fn sample_state(&self, since: Moment) -> SampleState {
        if self.sampler.has_sample_since(since) && self.fitness.freshness().is_some() {
            SampleState::Taken
        } else if self.sampler.is_wait_over(since) {
            SampleState::Missed
        } else {
            SampleState::Awaited
        }
    }

    /// Returns what peer `id` last reported about its samples. Returns `None` if the peer has no
    /// `position` command.
    pub(crate) fn sample_report_of(&self, id: &NodeId) -> Option<SampleReport> {
        self.peers.get(id)?.presence.outlook.as_ref()?.sample
    }

    /// Records the position that the peer `from` reports. If the peer is the master and sends a
    /// survey, this also orders a sample.
    pub(crate) fn on_peer_sample(&mut self, from: &NodeId, presence: &PeerState, now: Moment) {
        if !self.sampler.has_command || !self.is_voter_with_disk(from, presence.storage) {
            return;
        }

        let previous = self.sampler.peer_positions.get(from).map(|value| value.current);
        if let Some(current) = presence.freshness
            && Some(current) != previous
        {
            let value = PeerPosition { previous, current, changed: now };
            self.sampler.peer_positions.insert(from.clone(), value);
        }

        // The rest applies only to messages from the master that this node follows.
        if self.running_promise(now).is_none_or(|promise| promise.master != *from) {
            return;
        }
        let survey = presence.outlook.as_ref().and_then(|outlook| outlook.survey);
        if let Some(survey) = survey
            && self.may_lead()
        {
            if self.sampler.received_survey.is_none_or(|current| current.id != survey) {
                self.sampler.received_survey = Some(ReceivedSurvey { id: survey, arrived: now });
            }
            // Order a new sample at every heartbeat that repeats the survey, so that the master can
            // see this node catch up.
            self.order_and_poll_sample(now, now);
            return;
        }

        // There is no survey, or this node is not a possible successor.
        self.sampler.received_survey = None;
        if presence.follows.as_ref() == Some(from) {
            self.forget_last_election();
        }
    }
}
