//! The master's side of a *survey*, which collects new samples (runs of the `position` command)
//! before a handover (R97).
//!
//! | `Sampler::own_survey` | state |
//! |---|---|
//! | `None` | there is no survey |
//! | `asked` is `None` | the master waits for its own sample |
//! | `asked` is set | heartbeats carry the survey, and the master waits for its successors |
//!
//! A follower answers the survey in `NodeState::on_peer_sample`. The parent module defines the
//! terms.

use core::time::Duration;

use super::{SAMPLE_WAIT, Survey};
use crate::data::membership::Member;
use crate::data::outlook::{SampleReport, SampleState};
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;

impl NodeState {
    /// Starts or continues the survey with the id `since`: first this master takes a sample, and
    /// then its possible successors do (R97). Only samples that begin after `since` count. Call
    /// this in every step of the state machine until [`Self::is_surveyed`] returns true.
    pub(crate) fn survey(&mut self, since: Moment, now: Moment) {
        let ongoing = self.sampler.own_survey.filter(|survey| survey.since == since);
        let mut survey = ongoing.unwrap_or(Survey { since, asked: None, position: None });

        // Once this master has its own sample, ask the successors. The survey travels in the next
        // state report, so send that report immediately.
        if survey.asked.is_none() && self.order_and_poll_sample(since, now) {
            survey.asked = Some(now);
            survey.position = self.fitness.freshness();
            let has_successor_to_ask = self.successor_reports(now).next().is_some();
            if has_successor_to_ask {
                self.sampler.has_news = true;
            }
        }

        self.sampler.own_survey = Some(survey);
    }

    /// Returns whether all samples for the survey that started at `since` have arrived, or the wait
    /// for them has timed out.
    pub(crate) fn is_surveyed(&self, since: Moment, now: Moment) -> bool {
        if !self.sampler.is_wait_over(since) {
            return false;
        }

        let have_all_answered = self
            .successor_reports(now)
            .all(|report| report.survey == Some(since) && report.state != SampleState::Awaited);
        have_all_answered || !self.may_catch_up(since, now)
    }

    /// Returns whether the master is still waiting for its successors to report newer positions. It
    /// waits until the survey with the id `since` times out.
    pub(crate) fn may_catch_up(&self, since: Moment, now: Moment) -> bool {
        let Some(survey) = self.sampler.own_survey.filter(|it| it.since == since) else {
            return true;
        };

        // The timeout starts only when the successors have been asked.
        survey.asked.is_none_or(|asked| now.waited_since(asked) < SAMPLE_WAIT)
    }

    /// Returns whether this master has successfully sampled its own data position for the current
    /// handover.
    pub(crate) fn has_surveyed_itself(&self) -> bool {
        self.sampler.own_survey.is_some_and(|it| self.sample_state(it.since) == SampleState::Taken)
    }

    /// Returns whether this node, or the master that it supports, is comparing positions for a
    /// handover.
    pub(crate) fn is_comparing_for_handover(&self, now: Moment) -> bool {
        let master = self.running_promise(now).and_then(|it| self.peers.get(&it.master));
        let outlook = master.and_then(|peer| peer.presence.outlook.as_ref());
        self.sampler.has_survey() || outlook.is_some_and(|it| it.survey.is_some())
    }

    /// Returns the extra time that a handover may spend waiting for samples. The master waits first
    /// for its own sample, and then for those of the successors. It does so both before and after
    /// it stops its services, which makes four waits.
    pub(crate) fn sampling_allowance(&self) -> Duration {
        let is_sampled =
            self.sampler.has_command || self.other_voters().any(|it| self.reports_position(&it.id));
        if is_sampled { SAMPLE_WAIT * 4 } else { Duration::ZERO }
    }

    /// Returns whether peer `id` reports a data position. It does not matter whether the position
    /// comes from a `position` command or was set with `set-position`.
    fn reports_position(&self, id: &NodeId) -> bool {
        let has_position = self.peers.get(id).is_some_and(|it| it.presence.freshness.is_some());
        has_position || self.sample_report_of(id).is_some()
    }

    /// Returns the sample reports of the possible successors that have a `position` command and are
    /// still responding.
    fn successor_reports(&self, now: Moment) -> impl Iterator<Item = SampleReport> {
        self.other_voters()
            .filter(move |voter| self.can_answer_survey(voter, now))
            .filter_map(|voter| self.sample_report_of(&voter.id))
    }

    /// Returns whether `voter` is a possible successor that has sent a message very recently. The
    /// master waits only for the samples of such voters.
    fn can_answer_survey(&self, voter: &Member, now: Moment) -> bool {
        let max_silence = self.timing().reply_time() * 2;
        let Some(peer) = self.peers.heard(&voter.id, now, max_silence) else { return false };
        voter.may_lead() && peer.presence.is_vote_ready
    }
}
