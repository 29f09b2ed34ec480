//! The simulated daemon's updates to the *record of holders*, which is the replicated list of nodes
//! that may not have cleaned up after their time as master. This includes the takeover from those
//! nodes after an election, and the `fence` hook.
//!
//! `Daemon::update_record` is the entry point. It always commits a change to the record first, and
//! only then carries out the step that depends on the change.

use core::time::Duration;

use super::{Daemon, DaemonFiles, ElectionWin, FenceRun};
use crate::effects::{ClientRequest, Input};
use crate::holders::{HolderRecord, HolderReports, Target};
use crate::status::{PeerStatus, Status};
use crate::takeover::{FencePolicy, Takeover, TakeoverStep};
use crate::tenants::ActivationGate;
use crate::tests::sim::configs;
use crate::tests::sim::services::world::{Bus, millis, seconds};
use crate::types::{NodeId, Term};

/// How long the `fence` hook runs.
const FENCE_DURATION: Duration = seconds(1);
/// The `timeout` setting of the `fence` hook.
const FENCE_TIMEOUT: Duration = seconds(10);
/// How often the master checks whether a proposed change has been committed.
const COMMIT_POLL: Duration = millis(50);
/// How often a master checks whether the former masters that may still hold resources have cleaned
/// up.
const CLEANUP_POLL: Duration = seconds(1);

impl Daemon {
    /// If this node is master, updates the record of holders: the nodes that may not have cleaned
    /// up after their time as master. Returns the pause before the next call, or `None` if no call
    /// is needed until something changes.
    ///
    /// | phase of the master | change to the record | once the change is committed |
    /// |---|---|---|
    /// | has stopped for a shutdown | remove this node if it has cleaned up | release the lease |
    /// | waits for former masters | as `Takeover` decides | carry out the takeover step |
    /// | runs the services | add this node if needed, remove nodes that have cleaned up | nothing |
    pub(super) fn update_record(
        &mut self,
        status: &Status,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) -> Option<Duration> {
        // Only the master of the current term may change the list of nodes that may hold resources.
        // This node counts as that master in two cases: it holds the lease, or it is shutting down
        // and has yet to record the end of its term (`unrecorded_end`).
        let term = status.term;
        let unrecorded_end = self.node.unrecorded_end(bus.moment());
        let lease_term = self.node.held_lease().map(|(term, _)| term);
        if unrecorded_end.or(lease_term) != Some(term) {
            return None;
        }

        // Compute the new record of the nodes that may still hold resources.
        let reports = self.holder_reports(status);
        let mut record = self.record().clone();
        let win = self.mastership.last_win.as_mut()?;
        let mut takeover_step = None;
        if unrecorded_end.is_some() {
            record.end_term(&reports, win.inherited_term);
        } else if self.tenants.held_by(ActivationGate::Fence).is_some() {
            let hook = files.has_fence.then(|| FencePolicy {
                timeout: FENCE_TIMEOUT,
                ignored_after: None,
                longest_grace: self.tenants.longest_grace(),
                last_master: Target::Nobody,
            });
            takeover_step = Some(win.advance(&mut record, &reports, hook.as_ref(), files, bus));
        } else if self.tenants.may_go_on(term) {
            record.keep_up(&reports, self.runner.cleanup_need);
        }

        // Do not go on until this record, and every other pending change, is committed.
        if record != *self.record() {
            self.propose_record(&record, files, bus);
            return Some(COMMIT_POLL);
        }
        if self.node.durable().accepted.position != self.seen.committed {
            return Some(COMMIT_POLL);
        }

        // The `HolderRecord` (the list of nodes that may hold resources) is committed. Carry out
        // the action that was waiting for this commit.
        if unrecorded_end.is_some() {
            self.deliver(Input::EndRecorded { term }, files, bus);
        }
        if let Some(step) = takeover_step {
            return Some(self.execute_takeover_step(step, status, files, bus));
        }

        let has_former_holders = record.former().next().is_some();
        has_former_holders.then_some(CLEANUP_POLL)
    }

    /// Returns a view of `status` that shows which nodes have cleaned up. In a mutation test, the
    /// view ignores the same protocol rule as this node does.
    pub(super) fn holder_reports<'a>(&self, status: &'a Status) -> HolderReports<'a> {
        HolderReports::under(status, self.node.mutation())
    }

    /// Asks the node to replicate `record` as the attachment of cluster.yaml.
    pub(super) fn propose_record(
        &mut self,
        record: &HolderRecord,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) {
        let content = serde_json::to_string(record).unwrap().into();
        let document = configs::attach(self.node.committed(), Some(&content));
        self.ask(ClientRequest::Attach { document }, files, bus);
    }

    /// Carries out one step of the takeover. Returns the pause before the next step.
    fn execute_takeover_step(
        &mut self,
        step: TakeoverStep,
        status: &Status,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) -> Duration {
        match step {
            TakeoverStep::Act | TakeoverStep::StayIdle => {
                self.tenants.let_act(ActivationGate::Fence, status.term);
                self.deliver(Input::Tick, files, bus);
                Duration::ZERO
            }
            TakeoverStep::Wait(pause) => pause,
            TakeoverStep::HandBack(to, pause) => {
                self.deliver(Input::HandBack { to }, files, bus);
                pause
            }
            TakeoverStep::Fence(groups) => {
                self.start_fence_hook(groups.concat(), status, bus);
                FENCE_DURATION
            }
        }
    }

    /// Starts a single run of the `fence` hook for all `targets`.
    fn start_fence_hook(&mut self, targets: Vec<NodeId>, status: &Status, bus: &mut Bus) {
        // Pass the targets to the oracles, which check that fencing them is justified. Skip a node
        // that released its lease without having cleaned up, because fencing it is always
        // justified.
        for target in &targets {
            if !has_released_without_cleanup(status, target) {
                bus.fence_targets.push(configs::index(target));
            }
        }

        let win = self.mastership.last_win.as_mut().expect("only a winner takes over");
        win.fence_run = Some(FenceRun { finish_at: bus.now.after(FENCE_DURATION), targets });
    }
}

impl ElectionWin {
    pub(super) fn new(inherited_term: Term) -> Self {
        Self { inherited_term, takeover: None, fence_run: None, fenced: Vec::new() }
    }

    /// Completes the run of the `fence` hook if its time has come, updates `record`, and returns
    /// the next step of the takeover.
    fn advance(
        &mut self,
        record: &mut HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
        files: &DaemonFiles,
        bus: &mut Bus,
    ) -> TakeoverStep {
        let takeover =
            self.takeover.get_or_insert(Takeover::new(self.inherited_term, bus.moment()));

        // Cancel the `fence` hook if none of its targets is still listed as a former master that
        // may hold resources.
        if let Some(run) = &self.fence_run
            && !record.former().any(|node| run.targets.contains(node))
        {
            self.fence_run = None;
        }

        if let Some(run) = self.fence_run.take_if(|run| run.finish_at <= bus.now) {
            let winner = configs::index(&reports.status.node);
            bus.trace(winner, format_args!("has run fence for {:?}", run.targets));
            bus.count("a fence");

            if files.does_fence_fail {
                takeover.note_failure(bus.moment());
            } else {
                // The event loop cuts the power of the machines in `bus.fenced`.
                bus.fenced.extend(run.targets.iter().map(configs::index));
                self.fenced.extend(run.targets);
            }
        }

        // Remove the nodes that the hook has already fenced from `record`, the list of nodes that
        // may hold resources. It is a fresh copy of the committed list, and so may still contain
        // them.
        record.clear_fenced(&self.fenced);
        match &self.fence_run {
            Some(run) => TakeoverStep::Wait(run.finish_at.since(bus.now)),
            None => takeover.advance(record, reports, hook),
        }
    }
}

/// Returns whether the peer `id` reported, when it last released its lease, that it had not cleaned
/// up.
fn has_released_without_cleanup(status: &Status, id: &NodeId) -> bool {
    let is_unclean = |peer: &PeerStatus| peer.release.is_some_and(|release| !release.is_undone);
    status.peers.iter().any(|peer| peer.id == *id && is_unclean(peer))
}
