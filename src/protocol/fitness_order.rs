//! Whether a node would run the services, and so where mastership may go (R175 to R177).
//!
//! A master hands over only to a node that runs every service that works here, and one more. That
//! needs true sets. A follower can observe `health` and its interfaces, but not whether a program
//! would crash: it learns that only as master. So its service runner keeps the evidence, and the
//! node stays unfit until the service has worked there. Time alone repairs nothing.

use alloc::collections::BTreeSet;
use core::time::Duration;

use crate::fitness::{Doubt, ServiceFitness, Severity, Suitability, Unfitness, sendable};
use crate::message::PeerState;
use crate::mutant::Rule;
use crate::node_state::NodeState;
use crate::types::{Label, Moment, NodeId};

/// How long a service has to be down before a node is tried on which it has failed earlier. The
/// first restarts of a crashed program take less.
const LAST_RESORT_AFTER: Duration = Duration::from_secs(20);

impl PeerState {
    /// Why the sender is unfit; `None` if it is fit.
    pub(crate) fn unfitness(&self) -> Option<&Unfitness> {
        let reason = self.outlook.as_ref().and_then(|outlook| outlook.unfitness.as_ref());
        (!self.is_healthy).then(|| reason.unwrap_or(&Unfitness::Broken))
    }

    /// The services that fail on the sender, if nothing else is wrong with it.
    pub(crate) fn failing_services(&self) -> Option<&BTreeSet<Label>> {
        if let Unfitness::Failing { services } = self.unfitness()? { Some(services) } else { None }
    }
}

impl NodeState {
    /// What is known against `id`, which may be this node. Failback, ranking, handovers and
    /// the status all judge by this. A peer that has never reported is taken for fit, and is not heard.
    pub(crate) fn suitability(&self, id: &NodeId) -> Suitability {
        if *id == self.me {
            let unfitness = self.fitness.unfitness.clone();
            return Suitability { unfitness, failed_runs: self.failed_runs(), doubt: self.doubt() };
        }
        let presence = self.peers.get(id).map(|peer| &peer.presence);
        let outlook = presence.and_then(|it| it.outlook.as_ref());
        Suitability {
            unfitness: presence.and_then(PeerState::unfitness).cloned(),
            failed_runs: outlook.map(|it| it.failed_runs.clone()).unwrap_or_default(),
            doubt: outlook.and_then(|it| it.doubt),
        }
    }

    /// The key by which `id` is ordered among nodes, best first (R175).
    pub(crate) fn severity_of(&self, id: &NodeId) -> Severity {
        if self.keeps(Rule::RankByFitness) {
            self.suitability(id).severity()
        } else {
            Severity::default()
        }
    }

    /// The reason that this node sends beside the bit `healthy`, which alone means `Broken`. Peers
    /// cannot see whether an unfit node is able to lead, so one that is not sends no set of
    /// services. Neither does one whose set is too long.
    pub(crate) fn reported_unfitness(&self) -> Option<Unfitness> {
        let is_sent = |unfitness: &&Unfitness| match unfitness {
            Unfitness::Failing { services } => self.is_able() && sendable(services) == *services,
            Unfitness::Starting | Unfitness::Leaving => true,
            Unfitness::Broken => false,
        };
        self.fitness.unfitness.as_ref().filter(is_sent).cloned()
    }

    pub(crate) fn failed_runs(&self) -> BTreeSet<Label> {
        sendable(self.services_where(|it| it.has_failed_run))
    }

    /// The gravest doubt about this node.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        let any = |test: fn(&ServiceFitness) -> bool| self.fitness.services.values().any(test);
        let all = [
            (any(|it| it.is_stopped_after_failure), Doubt::StoppedAfterFailure),
            (any(|it| it.awaits_backup), Doubt::AwaitsBackup),
            (any(|it| it.is_outdated), Doubt::Outdated),
            (self.has_given_up, Doubt::GaveUp),
        ];
        let doubts = all.into_iter().filter_map(|(applies, doubt)| applies.then_some(doubt));
        if self.keeps(Rule::DoubtsCount) { doubts.max() } else { None }
    }

    /// Notes since when this master has been without one of its services.
    pub(crate) fn watch_outage(&mut self, now: Moment) {
        let is_down = self.activity.is_acting()
            && self.fitness.services.values().any(|it| it.is_down || self.is_unfit_as_a_whole());
        self.down_since = is_down.then(|| self.down_since.unwrap_or(now));
    }

    /// Whether the unfit `peer` runs every service that this node does (R176).
    pub(crate) fn loses_nothing_to(&self, peer: &PeerState) -> bool {
        peer.failing_services().is_some_and(|theirs| theirs.is_subset(&self.unavailable()))
            && self.keeps(Rule::FewerFailuresLead)
    }

    /// Whether only failed runs would make a service fail on `id` that works here. An operator who
    /// names that node wants them to be tried again (R177).
    pub(crate) fn may_retry_on(&self, id: &NodeId) -> bool {
        let theirs = self.suitability(id);
        let excused = &self.unavailable() | &theirs.failed_runs;
        !theirs.failed_runs.is_empty() && theirs.failing().is_some_and(|it| it.is_subset(&excused))
    }

    /// Whether a move from this unfit node to `id` would repair something and break nothing (R176).
    pub(crate) fn gains_by(&self, id: &NodeId, now: Moment) -> bool {
        let (Some(own), theirs) = (&self.fitness.unfitness, self.suitability(id)) else {
            return false;
        };
        let Some(would_fail) = theirs.failing() else { return false };
        let wanted = match own {
            Unfitness::Failing { services } => services.clone(),
            Unfitness::Starting | Unfitness::Leaving | Unfitness::Broken => self.unavailable(),
        };
        let is_last_resort = self.needs_last_resort(now) || !self.keeps(Rule::FailedRunsCount);
        let is_repaired = |name: &Label| {
            !would_fail.contains(name)
                || is_last_resort && theirs.failed_runs.contains(name)
                || !self.keeps(Rule::StrictSubset)
        };
        if self.is_unfit_as_a_whole() {
            return theirs.unfitness.is_none() || wanted.iter().any(is_repaired);
        }
        let is_doubted = match theirs.doubt {
            None | Some(Doubt::StoppedAfterFailure | Doubt::AwaitsBackup) => false,
            Some(Doubt::Outdated) => self.doubt() != theirs.doubt,
            Some(Doubt::GaveUp) => !is_last_resort,
        };
        !is_doubted && would_fail.is_subset(&self.unavailable()) && wanted.iter().any(is_repaired)
    }

    /// Whether a service is down here that has never failed on `id`. Such moves come to an end by
    /// themselves, because each leaves a failed run behind (R200).
    pub(crate) fn is_untried(&self, id: &NodeId) -> bool {
        let mut down = self.services_where(|it| it.is_down && it.has_failed_run);
        down.any(|name| self.suitability(id).failing().is_some_and(|it| !it.contains(name)))
    }

    /// Whether an outage lasts, and no other node has been tried for it (R177).
    fn needs_last_resort(&self, now: Moment) -> bool {
        self.down_since.is_some_and(|since| now.waited_since(since) >= LAST_RESORT_AFTER)
            && self.moves.repairs.count() == 0
    }

    /// The services that do not work here: all of them if the node is unfit as a whole.
    fn unavailable(&self) -> BTreeSet<Label> {
        let mut names = BTreeSet::new();
        if let Some(Unfitness::Failing { services }) = &self.fitness.unfitness {
            names.clone_from(services);
        }
        let down = self.services_where(|it| it.is_down || self.is_unfit_as_a_whole());
        names.extend(down.cloned());
        names
    }

    fn is_unfit_as_a_whole(&self) -> bool {
        !matches!(self.fitness.unfitness, None | Some(Unfitness::Failing { .. }))
    }

    fn services_where(
        &self,
        test: impl Fn(&ServiceFitness) -> bool,
    ) -> impl Iterator<Item = &Label> {
        self.fitness.services.iter().filter(move |(_, it)| test(it)).map(|(name, _)| name)
    }
}
