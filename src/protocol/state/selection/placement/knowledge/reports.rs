//! The reports about fitness and outages that a node sends to its peers. Each must fit into a
//! heartbeat, so long lists of services are shortened or replaced by flags.

use alloc::collections::BTreeSet;

use crate::data::fitness::{Doubt, Unfitness, sendable};
use crate::data::outlook::{NextStep, OutageReport};
use crate::data::types::{Label, Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::state::node_state::NodeState;
use crate::state::selection::placement::outages::DOWN_NAMES_BYTES_MAX;

/// The granularity, in seconds, of the outage age that a heartbeat reports. Ages above this value
/// are rounded down to a multiple of it, so that the report rarely changes. That saves space,
/// because a heartbeat can use its compact form only while the report is unchanged.
const AGE_STEP_S: u64 = 30;

impl NodeState {
    /// Builds the outage report for this master's heartbeats. Returns `None` if the master is fit
    /// and has nothing to report. An unfit master sends a report even if no workload is down.
    pub(crate) fn reported_outage(&self, now: Moment) -> Option<OutageReport> {
        if !self.safety.activity.is_acting() {
            return None;
        }

        let mut report = self.own_outage(now);
        let down = self.workloads_of(&report);
        let age_s = self.placement.history.least_age(&down, now).as_secs();
        report.age_s = if age_s < AGE_STEP_S { age_s } else { age_s - age_s % AGE_STEP_S };

        // After a restart or a new service file, a voter gets one extra try at running a failing
        // service. Set bit `index` for each voter that has used that try.
        for (index, voter) in self.members().voters().enumerate() {
            if self.placement.history.had_second_chance(&voter.id, &down) {
                report.second_chances |= 1 << index;
            }
        }

        // If the names do not fit into a heartbeat, replace them with flags. `is_waiting` marks all
        // services as starting, and `is_total` marks all services as down.
        if sent_bytes(&report.services) + sent_bytes(&report.starting) > DOWN_NAMES_BYTES_MAX {
            report.is_waiting |= !report.starting.is_empty();
            report.starting.clear();
        }
        if sent_bytes(&report.services) > DOWN_NAMES_BYTES_MAX {
            report.services.clear();
            report.is_total = true;
        }

        if report == OutageReport::default() && self.fitness.is_fit() {
            return None;
        }
        Some(report)
    }

    /// Returns when this node last received a new service file, for reporting to peers. Returns
    /// `None` outside of an outage, because the time is irrelevant then.
    pub(crate) fn reported_redefinition(&self) -> Option<Moment> {
        if self.placement.history.has_outage() { self.placement.redefined_at } else { None }
    }

    /// Returns what `master` plans to do about its outage, with any time converted to this node's
    /// clocks.
    pub(crate) fn next_step_of(&self, master: &NodeId, now: Moment) -> Option<NextStep> {
        if *master == self.me {
            return self.placement.next_step.clone();
        }

        let peer = self.peers.heard(master, now, self.dead_after())?;
        let mut step = peer.presence.outlook.as_ref()?.next_step.clone()?;
        if let NextStep::Try { at, .. } = &mut step {
            // `at` is a time on the master's clocks, so convert it to this node's. Compute how far
            // in the future it lay when the master sent its report, and add that wait to the
            // report's arrival time.
            let wait_when_sent = at.held_since(peer.presence.reading);
            *at = peer.last_heard.after(wait_when_sent);
        }
        Some(step)
    }

    /// Returns why this node is unfit to be master, as reported to its peers. If an unhealthy node
    /// reports no reason, the peers treat it as `Broken`.
    ///
    /// A node with failing services normally reports their names. In two cases it deliberately
    /// reports no reason instead:
    ///
    /// - It cannot become master at all. A list of services would understate that.
    /// - The names of the services with failing probes do not all fit into a heartbeat. (Services
    ///   that merely failed in their last run may be left out of the list.)
    pub(crate) fn reported_unfitness(&self) -> Option<Unfitness> {
        match self.fitness.unfitness.as_ref()? {
            Unfitness::Failing { .. } => {
                let failed_runs = self.services_where(|it| it.has_failed_run);
                let services = sendable(self.failing_by_probes().chain(failed_runs));
                let is_complete = self.failing_by_probes().all(|it| services.contains(it));
                (self.is_able() && is_complete).then_some(Unfitness::Failing { services })
            }
            reason @ (Unfitness::Starting | Unfitness::Leaving) => Some(reason.clone()),
            Unfitness::Broken => None,
        }
    }

    /// Returns the services that failed when this node last ran them, limited to as many as fit
    /// into a heartbeat.
    pub(crate) fn failed_runs(&self) -> BTreeSet<Label> {
        sendable(self.services_where(|it| it.has_failed_run))
    }

    /// Returns whether a service failed when this node last ran it, for a cause that seemed to
    /// affect all nodes.
    pub(crate) fn is_excused(&self) -> bool {
        self.fitness.services.values().any(|it| it.is_failure_shared && !it.is_stopped)
    }

    /// Returns the most serious reason why this node might not run the services properly even if it
    /// is fit.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        #[cfg(test)]
        if mutant::ignores_doubts(self) {
            return None;
        }

        let services = &self.fitness.services;
        if self.has_given_up {
            Some(Doubt::GaveUp)
        } else if services.values().any(|it| it.is_unanswered) {
            Some(Doubt::AddressUnanswered)
        } else if services.values().any(|it| it.is_outdated) {
            Some(Doubt::Outdated)
        } else if services.values().any(|it| it.awaits_backup) {
            Some(Doubt::AwaitsBackup)
        } else if services.values().any(|it| it.is_stopped_after_failure) {
            Some(Doubt::StoppedAfterFailure)
        } else {
            None
        }
    }
}

/// Returns the size of `names` in a JSON message, where each name takes two quotes and a comma.
fn sent_bytes(names: &BTreeSet<Label>) -> usize {
    names.iter().map(|name| name.len() + 3).sum()
}
