//! Replication lag: how far a node's data is behind that of the current or the last master (R98,
//! R99).
//!
//! A node's data position, called "freshness" in the code, is a number that its `position` command
//! prints. Higher means newer. The command may also print a *floor*, which is the least position
//! that a successor must have. The floor works like a `max_lag_on_failover` that the master computes.
//!
//! `max_lag_on_failover` follows Patroni's `maximum_lag_on_failover` (see `is_lagging` and
//! `manual_failover_process_no_leader` in patroni/ha.py). A replica cannot be elected if it is more
//! than the limit behind the last published position of the leader. The former primary is exempt,
//! and so is a candidate named by an operator. Patroni keeps the leader's position in its store.
//! Here the position is sent with the heartbeats, and is written to disk only when a restart would
//! need it.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::data::effects::StopReason;
use crate::data::membership::{Member, Policy};
use crate::data::message::{HandoverRefusal, PeerState};
use crate::data::outlook::{Fork, GROWTH_MAX, MasterPosition, PositionService, PrintedPosition};
use crate::data::types::{Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::state::node_state::NodeState;
use crate::state::selection::feeds::Feeds;
use crate::state::selection::forks;
use crate::state::selection::loss::LossWatch;
use crate::state::vote;

/// The minimum interval between two early writes of the master's position to disk. An early write
/// happens when a node starts to lag. A power failure of all nodes within this time may admit it.
const URGENT_WRITE_PAUSE: Duration = Duration::from_secs(5);
/// The interval at which the master's position is written to disk while it grows normally.
const WRITE_INTERVAL: Duration = Duration::from_mins(15);
/// That interval while a voter might return with data that only the stored position admits. It may
/// be absent, or go back to a snapshot that the floor has passed.
const SHORT_WRITE_INTERVAL: Duration = Duration::from_mins(1);

/// The last known data position of the most recent master. Empty if no master has reported one, or
/// if the service that defined the `position` command has been removed.
///
/// | field | written by | when |
/// |---|---|---|
/// | `known` | `watch_last_master` | this node is the active master, or was the last one |
/// | `known` | `on_peer_last_master` | a voter reports a newer position |
/// | `losses` | the module `loss` | this node acts, or its master reports a loss |
/// | `feeds` | the module `feeds` | this node is or was the last master |
/// | `has_failback_fallen_behind` | `Master::call_off`, `on_peer_last_master` | see the field |
/// | the other three | `store_last_master` | a write to disk is due or urgent |
/// | all | `watch_last_master` | cleared while the service is removed |
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct LastMaster {
    /// The newest position of the last master that this process knows.
    pub(crate) known: Option<MasterPosition>,
    pub(super) losses: LossWatch,
    pub(super) feeds: Feeds,
    /// Whether this master has stopped its services for a failback, and then had newer data than
    /// the target. That could happen again, so it tries no further failback until another node has
    /// been master (R308).
    pub(crate) has_failback_fallen_behind: bool,
    /// The last master's position as it is stored on disk for the next daemon process.
    pub(crate) stored: Option<MasterPosition>,
    /// When `stored` was last updated, or `None` if this process has not updated it yet.
    stored_at: Option<Moment>,
    /// When `stored` was last updated ahead of schedule because a node was lagging.
    urgently_stored_at: Option<Moment>,
}

impl LastMaster {
    /// Creates the state of a new daemon process from the position that was read from disk.
    pub(crate) fn restored(stored: Option<MasterPosition>) -> Self {
        Self { known: stored.clone(), stored, ..Self::default() }
    }
}

impl NodeState {
    /// Estimates the current data position of `member` (R99).
    ///
    /// Nodes sample their positions at different times, so under load the raw values differ even if
    /// every replica keeps up. To compensate, this adds what the active master has written since
    /// the member's sample began. Without an active master, it returns the raw value.
    ///
    /// For example, a replica reported 95 when the master was at 100, and the master has since
    /// reached 130. The estimate for the replica is 125.
    pub(crate) fn estimated_freshness(&self, member: &Member, now: Moment) -> Option<u64> {
        let value = self.freshness_of(member, now)?;
        let Some((master, master_position)) = self.acting_master_freshness(now) else {
            return Some(value);
        };
        if master == member.id {
            return Some(value);
        }

        // `reference` is the master's data position as the member knew it when it began to measure
        // its own.
        let is_me = member.id == self.me;
        let report =
            if is_me { self.sample_report(now) } else { self.sample_report_of(&member.id) };
        let reference = report.and_then(|it| it.reference).unwrap_or(master_position);

        // The estimate must not put the member ahead of the master, unless the member has really
        // reported a higher position (`proven_position`).
        //
        // Even a reported position can be higher merely because the member measured later than the
        // master. So on the master, only a report that arrived before the master's own measurement
        // counts as proof.
        let is_sampling_master = master == self.me && self.sampler.has_command;
        let proven_position =
            if is_sampling_master { self.sampler.heard_before(&member.id) } else { Some(value) };
        let cap = master_position.max(proven_position.unwrap_or(0));

        let written_since_sample = master_position.saturating_sub(reference);
        let estimate = value.saturating_add(written_since_sample).min(cap);
        #[cfg(test)]
        let estimate = mutant::estimated_position(self, value, estimate);
        Some(estimate)
    }

    /// Returns the active master, which may be this node, and the data position that it reports.
    pub(crate) fn acting_master_freshness(&self, now: Moment) -> Option<(NodeId, u64)> {
        let master = self.follows(now)?;
        let value = self.freshness_of(self.members().find(&master)?, now)?;
        Some((master, value))
    }

    /// Returns the strictest of `max_lag`, `max_lag_on_failover` and the distance from the last
    /// master's position to its floor.
    pub(crate) fn lag_limit(&self) -> Option<u64> {
        let election = self.durable().accepted.config.election;
        let on_failover = match &self.last_master.known {
            Some(last) => last.lag_limit(election.max_lag_on_failover),
            None => election.max_lag_on_failover,
        };
        election.max_lag.into_iter().chain(on_failover).min()
    }

    /// Returns how far a successor's data may be behind in a handover for `reason`. If cluster.yaml
    /// sets no limit, a master that could just as well continue allows no lag at all (R308).
    pub(crate) fn handover_lag_limit(&self, reason: &StopReason) -> Option<u64> {
        let election = self.durable().accepted.config.election;
        let is_configured = election.max_lag.or(election.max_lag_on_failover).is_some();
        let is_voluntary = matches!(
            reason,
            StopReason::StepDownAsked | StopReason::Failback | StopReason::Standby
        ) && self.keeps(Rule::VoluntaryMoveLosesNothing);

        if !is_configured && (is_voluntary || *reason == StopReason::TransferAsked) {
            return Some(0);
        }
        self.lag_limit()
    }

    /// Returns whether the newest copy goes first, because cluster.yaml sets neither `max_lag` nor
    /// a policy that ranks something else above the data (R307).
    pub(crate) fn prefers_newest_copy(&self) -> bool {
        let election = self.durable().accepted.config.election;
        let allows_it = match election.policy {
            Policy::LowestId | Policy::Freshest | Policy::Sticky => true,
            Policy::Priority | Policy::Seniority => false,
        };
        allows_it && election.max_lag.is_none() && self.keeps(Rule::NewestCopyWins)
    }

    /// Returns how far a candidate may be behind its rivals in an election (R72, R307).
    pub(crate) fn lag_limit_among_rivals(&self) -> Option<u64> {
        let max_lag = self.durable().accepted.config.election.max_lag;
        max_lag.or(self.prefers_newest_copy().then_some(0))
    }

    /// Checks, before a handover, that the data of `target` is at most `max_lag` behind this
    /// master's data (R72, R97).
    pub(crate) fn check_successor_data(
        &self,
        target: &NodeId,
        max_lag: Option<u64>,
        now: Moment,
    ) -> Result<(), HandoverRefusal> {
        let Some(max_lag) = max_lag else { return Ok(()) };
        let Some(master) = self.written_position(now) else { return Ok(()) };

        let member = self.members().find(target);
        let mut target = member.and_then(|member| self.freshness_of(member, now));

        // While the master is still writing, a copy needs only what the master had when it planned
        // the handover. Otherwise compensate for the different sampling times. Once the master has
        // stopped, the raw positions are comparable.
        if self.safety.activity.is_acting() {
            let planned_at = self.sampler.surveyed_position();
            if planned_at.is_some_and(|position| !vote::is_older(target, position, max_lag)) {
                return Ok(());
            }
            target = member.and_then(|member| self.estimated_freshness(member, now));
        }

        if vote::is_older(target, master, max_lag) {
            return Err(HandoverRefusal::DataBehind { master, target });
        }
        Ok(())
    }

    /// Returns the data position that this master has reached.
    ///
    /// The `position` command, which measures it, may fail once the service has stopped. In that
    /// case, this returns the highest known position among this node and the other voters that may
    /// become master.
    fn written_position(&self, now: Moment) -> Option<u64> {
        // Without a command and a limit, the known position may be a relic of an earlier setup.
        let is_known_relevant = self.sampler.has_command || self.lag_limit().is_some();
        let known = if is_known_relevant { self.last_master.known.as_ref() } else { None };
        let own = self.freshness().or(known.map(|last| last.value));
        // This master's own data position (`own`) is up to date while its services run. After they
        // have stopped, `own` is up to date only if the master has measured it again for the
        // handover.
        let is_own_current = self.fitness.freshness().is_some()
            && (self.safety.activity.is_acting() || self.has_surveyed_itself());
        if is_own_current || !self.sampler.has_command {
            return own;
        }

        let others = self.other_voters().filter(|voter| voter.may_lead());
        others.filter_map(|voter| self.freshness_of(voter, now)).chain(own).max()
    }

    /// Checks whether node `id`, whose data position is `value`, is too far behind the last master
    /// to be elected (R98). Returns the last master's position if so, and `None` otherwise.
    pub(crate) fn barring(&self, id: &NodeId, value: Option<u64>) -> Option<&MasterPosition> {
        let limit = self.durable().accepted.config.election.max_lag_on_failover;
        let last = self.last_master.known.as_ref();
        last.filter(|last| {
            vote::is_barred(last, limit, id, value) && self.keeps(Rule::LagOnFailover)
        })
    }

    /// Returns whether this node's data is too far behind the last master for the node to run for
    /// election. An operator can override this with a forced transfer.
    pub(crate) fn is_barred(&self, now: Moment) -> bool {
        let is_forced = self.is_forced && self.is_asked_to_stand(now);
        self.barring(&self.me, self.freshness()).is_some() && !is_forced
    }

    /// Adopts the last master's data position as reported by the peer `from`, if the report is
    /// newer than what this node knows.
    pub(crate) fn on_peer_last_master(&mut self, from: &NodeId, presence: &PeerState, now: Moment) {
        let Some(reported) = presence.outlook.as_ref().and_then(|it| it.last_master.as_ref())
        else {
            return;
        };
        // Ignore the report if the sender is not a voter with the disk that cluster.yaml lists, or
        // if the reported term is implausibly high.
        let is_term_implausible = self.durable().highest_term().is_jump_to(reported.term);
        if !self.is_voter_with_disk(from, presence.storage) || is_term_implausible {
            return;
        }

        if self.is_newer_master_position(reported, from, presence, now) {
            self.last_master.known = Some(reported.clone());
            self.last_master.has_failback_fallen_behind &= reported.master == self.me;
        }
    }

    /// Returns whether `reported` should replace what this node knows of the master's data
    /// position. The peer `from` has sent `reported` as part of its state `presence`.
    fn is_newer_master_position(
        &self,
        reported: &MasterPosition,
        from: &NodeId,
        presence: &PeerState,
        now: Moment,
    ) -> bool {
        let Some(known) = &self.last_master.known else { return true };
        if reported.term != known.term {
            return reported.term > known.term;
        }

        // Always accept a report from the active master itself, even if it has a lower data
        // position than the known one. Any other report for the same term is accepted only if its
        // position is higher, or else its floor.
        let is_from_master = reported.master == *from;
        let is_sender_acting = presence.follows.as_ref() == Some(from);
        if is_from_master && is_sender_acting {
            return true;
        }

        // A position that another voter merely relays is accepted only while this node follows no
        // master.
        let is_source_accepted = is_from_master || self.follows(now).is_none();
        is_source_accepted && (reported.value, reported.floor) > (known.value, known.floor)
    }

    /// Records this node's data position if it is or was the last master, and decides whether to
    /// write the position to disk. Called in every step of the state machine.
    pub(crate) fn watch_last_master(&mut self, now: Moment) {
        if self.sampler.position_service == PositionService::Removed {
            self.last_master = LastMaster::default();
            return;
        }

        self.watch_loss(now);

        let own = self.freshness();
        if self.safety.activity.is_acting() {
            let forks = self.watch_forks(now);
            self.last_master.known = self.acting_position(forks);
        } else if let Some(known) = &mut self.last_master.known
            && known.master == self.me
        {
            // This node was the last master, and has stopped. A measurement taken after the stop
            // may include its final writes, so raise the recorded position if necessary.
            let sampled_write = self.fitness.position.map(|it| it.last_write.unwrap_or(it.value));
            let written = known.written().max(sampled_write.unwrap_or(0));
            known.value = known.value.max(own.unwrap_or(0));
            known.floor = known.floor.max(self.fitness.position.and_then(|it| it.floor));
            known.last_write = (written != known.value).then_some(written);
        }
        #[cfg(test)]
        mutant::forget_floor(self);

        self.watch_feeds(now);
        self.store_last_master(now);
    }

    /// Returns the position that this node reports as the active master.
    fn acting_position(&self, forks: BTreeMap<NodeId, Fork>) -> Option<MasterPosition> {
        let known = self.last_master.known.as_ref();
        let master = self.me.clone();
        let term = self.term();

        let Some(PrintedPosition { value, floor, last_write }) = self.fitness.position else {
            // The last known position remains as a lower bound. So does its floor, unless the
            // command was taken out of node.yaml: no node would ever reach that floor again.
            let known = known?;
            let is_command_gone = !self.sampler.has_command
                && self.sampler.position_service == PositionService::Absent;
            let floor = if is_command_gone { None } else { known.floor };
            return Some(MasterPosition { master, term, floor, forks, ..*known });
        };

        let earlier = known.filter(|known| known.master == master).map(MasterPosition::written);
        let last_write = earlier.filter(|earlier| *earlier > value).or(last_write);
        Some(MasterPosition { master, term, value, floor, last_write, forks })
    }

    /// Schedules the last master's position for writing to disk, if a write is due.
    fn store_last_master(&mut self, now: Moment) {
        let LastMaster { known, stored, stored_at, urgently_stored_at, .. } = &self.last_master;
        if known == stored {
            return;
        }
        let Some(known) = known else { return };

        // Write the master's data position to disk at intervals, before a shutdown, and when the
        // term, the forks or the database's epoch change. A new epoch shows as a jump of the
        // position by more than `GROWTH_MAX`.
        let is_news = stored.as_ref().is_none_or(|stored| {
            stored.term != known.term
                || vote::is_older(Some(stored.value), known.value, GROWTH_MAX)
                || forks::have_changed(stored, known)
        });
        let has_floor_passed = stored.as_ref().is_some_and(|it| known.floor > Some(it.value));
        let is_at_risk = has_floor_passed || self.is_absent_voter_barred_at(None, now);
        let interval = if is_at_risk { SHORT_WRITE_INTERVAL } else { WRITE_INTERVAL };
        let since_last_write = now.waited_since(stored_at.unwrap_or(self.started));
        let is_due = self.is_leaving || is_news || since_last_write >= interval;

        // Write the master's data position to disk ahead of schedule if the stored value is too old
        // (R98). After a restart, candidates are compared with the stored value, and an old one
        // could let a lagging node be elected.
        let may_write_early =
            urgently_stored_at.is_none_or(|at| now.waited_since(at) >= URGENT_WRITE_PAUSE);
        let is_urgent = !is_due
            && may_write_early
            && self.would_restart_admit_laggard(now)
            && self.keeps(Rule::LagSurvivesRestart);

        if is_due || is_urgent {
            let last_master = &mut self.last_master;
            last_master.stored = last_master.known.clone();
            last_master.stored_at = Some(now);
            if is_urgent {
                last_master.urgently_stored_at = Some(now);
            }
        }
    }

    /// Returns whether a voter that may lead is unreachable, and would be barred with the data
    /// position `value`. Its last report is only a lower bound, so it may return with any data.
    fn is_absent_voter_barred_at(&self, value: Option<u64>, now: Moment) -> bool {
        self.other_voters()
            .filter(|voter| voter.may_lead() && self.heard(voter, now).is_none())
            .any(|voter| self.barring(&voter.id, value).is_some())
    }

    /// Returns whether the copy of the last master's data position on disk is too old.
    ///
    /// Candidates are normally compared with the newer position in memory, but a restart leaves
    /// only the copy on disk. That copy is too old if it would let a voter be elected that the
    /// newer position rules out.
    fn would_restart_admit_laggard(&self, now: Moment) -> bool {
        let limit = self.durable().accepted.config.election.max_lag_on_failover;
        let Some(stored) = &self.last_master.stored else { return true };

        for voter in self.members().voters().filter(|voter| voter.may_lead()) {
            let value = if voter.id == self.me {
                self.freshness()
            } else {
                let reported = self.peers.get(&voter.id).and_then(|peer| peer.presence.freshness);
                reported.map(|value| self.credited(&voter.id, value))
            };

            // Two positions of the master are known: the current one in memory, and an older one on
            // disk, which a restart would fall back to. Look for a voter that is too far behind the
            // current one to be elected, but close enough to the older one.
            let is_admitted_after_restart = !vote::is_barred(stored, limit, &voter.id, value);
            let estimate = self.estimated_freshness(voter, now).or(value);
            if is_admitted_after_restart && self.barring(&voter.id, estimate).is_some() {
                return true;
            }
        }

        self.is_absent_voter_barred_at(Some(stored.value), now)
    }
}
