//! Makes candidates and voters wait for samples (runs of the `position` command) that began after
//! the master was lost (R96). Also reports which data positions were compared.
//! The parent module defines the terms.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::vec::Vec;
use core::time::Duration;

use super::SAMPLE_WAIT;
use crate::data::effects::{ComparedPosition, Event};
use crate::data::fitness::Unfitness;
use crate::data::membership::Member;
use crate::data::message::{VoteRefusal, VoteRequest};
use crate::data::outlook::SampleState;
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

impl NodeState {
    /// Returns whether this node has the samples that it needs to run for election, or has waited
    /// long enough for them (R96). It needs:
    ///
    /// - Its own sample, begun after `blocked_until`, the time at which this node became free to
    ///   run. This call orders that sample.
    /// - One from each competing voter, begun after that voter lost contact with the master.
    pub(crate) fn collect_samples_to_stand(&mut self, blocked_until: Moment, now: Moment) -> bool {
        let is_forced = self.is_forced && self.is_asked_to_stand(now);
        if is_forced || !self.keeps(Rule::SampleAfterLoss) {
            return true;
        }

        let since =
            self.sampler.no_writer_since.map_or(blocked_until, |lost| lost.latest(blocked_until));
        if !self.order_and_poll_sample(since, now) {
            return false;
        }

        now.waited_since(blocked_until) >= SAMPLE_WAIT
            || !self.rivals(now).any(|rival| self.awaits_sample_of(rival, now))
    }

    /// Returns whether this node should wait for `rival` to report a sample. It should if `rival`
    /// can vote, and has not reported one since the master was lost.
    ///
    /// A sample that answers a survey dates from before the loss, so it does not count.
    fn awaits_sample_of(&self, rival: &Member, now: Moment) -> bool {
        let Some(report) = self.sample_report_of(&rival.id) else { return false };
        let is_pending = report.state == SampleState::Awaited || report.survey.is_some();
        is_pending && self.heard(rival, now).is_some_and(|peer| peer.presence.is_vote_ready)
    }

    /// Returns whether this node refuses candidates with older data although `max_lag` is not set
    /// (R307). It does so only if it could be elected instead, and is not known to be unfit.
    ///
    /// The objection ends after a while. Otherwise positions that keep rising without a master would
    /// make each voter refuse the others for ever.
    pub(crate) fn objects_to_older_data(&self, now: Moment) -> bool {
        let has_ended = self.sampler.first_objection.is_some_and(|first| {
            now.waited_since(first) >= self.dead_after() * 3 && self.keeps(Rule::ObjectionEnds)
        });
        let may_be_fit = matches!(self.fitness.unfitness, None | Some(Unfitness::Starting));
        let could_lead = self.is_able() && self.may_stand_unasked() && may_be_fit;
        self.prefers_newest_copy() && self.sampler.has_command && could_lead && !has_ended
    }

    /// Returns whether this node has refused a candidate with older data since there was a master.
    pub(crate) fn has_objected(&self) -> bool {
        self.sampler.first_objection.is_some()
    }

    pub(crate) fn note_verdict(&mut self, verdict: &Result<(), VoteRefusal>, now: Moment) {
        if matches!(verdict, Err(VoteRefusal::DataBehind { .. })) {
            self.sampler.first_objection.get_or_insert(now);
        }
    }

    /// Defers a vote request that would otherwise be granted, until this node has a recent enough
    /// sample (R96). Orders that sample, and returns whether the request was deferred.
    ///
    /// The master may write data until its lease ends, so the sample must begin after that. Either
    /// of two events proves that the lease has ended:
    ///
    /// - The master has released its term.
    /// - This vote request has arrived. A candidate sends it only after a majority has granted its
    ///   pre-vote, so the master has lost its majority.
    ///
    /// The expiry of this node's own promise is no proof, because other voters may still support
    /// the lease. It is accepted only for a candidate that reports no samples. Such a candidate has
    /// no `position` command, and so has no sample to compare.
    pub(crate) fn defer_vote(&mut self, from: &NodeId, request: &VoteRequest, now: Moment) -> bool {
        // This node needs a sample that began at `since` or later. Normally that means a new one.
        // In two cases, any sample since the loss of the master (`no_writer_since`) will do:
        // - The master of `request.position.term`, or a later master, has released its term, and so
        //   writes no more data.
        // - The candidate reports no samples, because it has no `position` command.
        let is_released =
            self.safety.releases.values().any(|last| last.term >= request.position.term);
        let may_use_earlier_sample = is_released
            || self.sample_report_of(from).is_none()
            || !self.keeps(Rule::SampleAfterPreVote);
        let since =
            if may_use_earlier_sample { self.sampler.no_writer_since.unwrap_or(now) } else { now };

        // Without a lag limit, the vote does not depend on this node's data position.
        if self.vote_context(now, None).max_lag_for(request).is_none() {
            return false;
        }

        let has_sample = self.order_and_poll_sample(since, now);
        let waits = !has_sample && self.keeps(Rule::SampleAfterLoss);
        if waits {
            self.sampler.deferred_votes.insert(from.clone(), (request.clone(), since));
        }
        waits
    }

    /// Returns the extra time that a candidate allows for vote replies. A voter may have to take a
    /// sample before it can reply.
    pub(crate) fn vote_delay(&self) -> Duration {
        let has_limit = self.lag_limit_among_rivals().is_some();
        let may_defer =
            has_limit && self.other_voters().any(|it| self.sample_report_of(&it.id).is_some());
        if may_defer { SAMPLE_WAIT } else { Duration::ZERO }
    }

    /// Emits an event with the data positions that were compared to choose the master of `term`.
    /// Emits nothing if no position is known.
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

    /// Returns whether node `id` has a successful sample that is recent enough. During a survey,
    /// only a sample for that survey counts. At other times, the sample must date from after the
    /// master was lost.
    fn has_current_sample(&self, id: &NodeId) -> bool {
        let survey = self.sampler.own_survey.map(|survey| survey.since);
        if *id == self.me {
            let Some(since) = survey.or(self.sampler.no_writer_since) else { return false };
            return self.sample_state(since) == SampleState::Taken;
        }

        let Some(report) = self.sample_report_of(id) else { return false };
        report.state == SampleState::Taken && report.survey == survey
    }
}
