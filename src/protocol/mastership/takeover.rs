//! Decides what the winner of an election does before it acts as master, while a former master (a
//! *holder*) may still hold resources such as an address or a mount. The winner waits, runs its
//! `fence` hook, or hands over to that holder (R66, R95, R220, R221).
//!
//! | the former holder | with a `fence` hook | without one |
//! |---|---|---|
//! | is lost without a report, or has a failed disk (R290) | fence it | act, and warn |
//! | is unreachable, and has last reported a failed stop (R309) | fence it | wait |
//! | is reachable, and is still stopping | wait for a limited time, then fence it | wait |
//! | is reachable, and its stop has failed | fence it; if that fails, hand over to it | hand over to it |
//!
//! The *record of holders* is the replicated list of the nodes that may hold resources. It also
//! lists *suspects*: nodes that may have been master without entering themselves. The caller passes
//! this record to [`Takeover::advance`], commits the changed record, and only then carries out the
//! returned step.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::backoff::Backoff;
use crate::data::effects::Input;
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::UndoState;
use crate::mastership::holders::{CleanupNeed, HolderRecord, HolderReports, Target};
use crate::mastership::tenants::{ActivationGate, Tenants};

/// The backoff between the runs of a hook that keeps failing.
pub const HOOK_RETRIES: Backoff = Backoff::from_secs(1, 60);
/// The interval at which the winner checks whether a former master has reported its cleanup.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The polling interval that replaces `POLL_EVERY` once the wait has turned out to be long.
const POLL_SLOWLY: Duration = Duration::from_millis(200);

/// The state of an election winner that waits for former masters to clean up or be fenced.
///
/// Only `note_failure` changes it, and writes `failed_runs` and `next_run` together. All other
/// progress is stored in the `HolderRecord`, whose comment lists the methods that write each field.
#[derive(Clone, Debug)]
pub struct Takeover {
    /// The term of the cluster.yaml with which the winner was elected.
    inherited: Term,
    /// The time at which the winner began to wait.
    began: Moment,
    /// The number of failed runs of the `fence` hook.
    failed_runs: u32,
    /// The earliest time at which the `fence` hook may run. It equals `began` until a run fails.
    next_run: Moment,
}

/// The settings and facts that control how the winner uses its `fence` hook.
#[derive(Clone, Debug)]
pub struct FencePolicy {
    /// How long a run of a hook may take.
    pub timeout: Duration,
    /// The number of failed runs of the `fence` hook after which the election winner starts as
    /// master anyway. `None` means that it never does.
    pub ignored_after: Option<u32>,
    /// The longest time that a program or service of the winner may take to stop.
    pub longest_grace: Duration,
    /// The last master according to the winner's event log.
    pub last_master: Target,
}

/// What the winner of an election has to do next about former masters that have not cleaned up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TakeoverStep {
    /// Start as master. No former master is left to wait for or to fence.
    Act,
    /// Do not start as master. No node is left to fence, but a maintenance has stopped all services
    /// (R77).
    StayIdle,
    /// Call `advance` again after this time.
    Wait(Duration),
    /// Run the `fence` hook once for each group of nodes. Call [`Takeover::note_failure`] if any
    /// run fails.
    Fence(Vec<Vec<NodeId>>),
    /// Hand over to the given holder: pass [`Input::HandBack`] to the local node, then wait for the
    /// given time.
    HandBack(NodeId, Duration),
}

/// What an election winner still has to do about the former masters. The first variant that applies
/// determines the next step.
enum WinnerState {
    /// A fence is needed, but the hook has not run yet, and a former master may still report its
    /// cleanup.
    AwaitsReport,
    /// A fence is needed, and the hook can run now for these groups of nodes.
    MayFence(Vec<Vec<NodeId>>),
    /// A fence is needed, but the hook is pausing after a failure, or has no node that it could
    /// fence.
    CannotFence,
    /// No fence is needed, but a maintenance has stopped all services (R77).
    Suspended,
    /// No fence is needed, but a former master has to clean up first (R220, R309).
    AwaitsCleanup,
    /// No node has to be fenced or waited for.
    Unhindered,
}

/// Whether an election winner that has a `fence` hook must fence before it starts as master.
enum FenceNeed {
    /// No former master is left, or the winner has given up (see [`FencePolicy::ignored_after`]).
    Unneeded,
    /// The hook has to run once for each of these groups of nodes. There is at least one group.
    Due(Vec<Vec<NodeId>>),
    /// A fence is needed, but only for former masters whose names now belong to new machines. The
    /// hook gets only a name, and would fence the wrong machine (R223).
    Impossible,
}

impl Takeover {
    pub fn new(inherited: Term, now: Moment) -> Self {
        Self { inherited, began: now, failed_runs: 0, next_run: now }
    }

    /// Returns the winner's next step, and updates `record`. The caller must commit the updated
    /// record before it carries out the step.
    ///
    /// There is one exception: during a short wait for a former master's report, `record` stays
    /// unchanged unless it is already complete up to this term. That saves a commit.
    ///
    /// `hook` is `None` if the winner has no `fence` hook.
    pub fn advance(
        &self,
        record: &mut HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
    ) -> TakeoverStep {
        let status = reports.status;

        // An earlier call with a `fence` hook marks the record as listing every master up to this
        // term. This node must then add itself below to keep that mark true, even if the hook has
        // since been removed.
        let is_marked_complete = record.complete_until == status.term;

        // Work on a copy, because the state determines whether the update is stored.
        let mut updated = record.clone();
        self.update_record(&mut updated, reports, hook);
        let state = self.winner_state(&updated, reports, hook);

        // While the winner waits briefly for a former master's report, discard the updated record,
        // which saves a commit. After a longer wait, store it. The status then shows the wait, so
        // that an operator can confirm the cleanup by hand.
        let is_short_wait =
            matches!(state, WinnerState::AwaitsReport) && !self.has_waited_long(reports);
        if is_short_wait && !is_marked_complete {
            return TakeoverStep::Wait(POLL_EVERY);
        }
        *record = updated;

        match state {
            WinnerState::AwaitsReport => TakeoverStep::Wait(POLL_EVERY),
            WinnerState::MayFence(groups) => TakeoverStep::Fence(groups),
            WinnerState::CannotFence | WinnerState::AwaitsCleanup => {
                self.hand_back_or_wait(record, reports)
            }
            WinnerState::Suspended => TakeoverStep::StayIdle,
            WinnerState::Unhindered => {
                // A master with a `fence` hook must add itself to the record of holders before it
                // starts, even if it sets up no resources. The same applies if it had such a hook
                // earlier in this term, which `is_marked_complete` shows (R95).
                if hook.is_some() || is_marked_complete {
                    record.enter(&status.node, status.storage);
                }
                TakeoverStep::Act
            }
        }
    }

    /// Returns what keeps the winner from starting as master, according to the updated `record`.
    fn winner_state(
        &self,
        record: &HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
    ) -> WinnerState {
        let status = reports.status;

        if let Some(hook) = hook {
            let awaits_report =
                || !self.has_fence_failed() && self.may_still_report(record, reports, hook);
            match self.fence_need(record, reports, hook) {
                FenceNeed::Unneeded => {}
                FenceNeed::Due(_) | FenceNeed::Impossible if awaits_report() => {
                    return WinnerState::AwaitsReport;
                }
                FenceNeed::Due(groups) if status.at.may_have_reached(self.next_run) => {
                    return WinnerState::MayFence(groups);
                }
                FenceNeed::Due(_) | FenceNeed::Impossible => return WinnerState::CannotFence,
            }
        }

        if status.suspension.is_some() {
            WinnerState::Suspended
        } else if record.awaited.is_empty() {
            WinnerState::Unhindered
        } else {
            WinnerState::AwaitsCleanup
        }
    }

    /// Returns whether a run of the `fence` hook has failed during this takeover.
    fn has_fence_failed(&self) -> bool {
        self.failed_runs > 0
    }

    /// Decides whether the election winner hands over to a former master whose stop has failed, or
    /// keeps waiting. This is called when the winner can neither start as master nor run a `fence`
    /// hook.
    fn hand_back_or_wait(
        &self,
        record: &HolderRecord,
        reports: &HolderReports<'_>,
    ) -> TakeoverStep {
        if let Some(holder) = record.failed_holder(reports) {
            return TakeoverStep::HandBack(holder.clone(), reports.status.timing.heartbeat());
        }
        if self.has_waited_long(reports) || self.has_fence_failed() {
            return TakeoverStep::Wait(POLL_SLOWLY);
        }
        TakeoverStep::Wait(POLL_EVERY)
    }

    /// Returns whether the winner has waited longer than a connected peer needs to send a report.
    fn has_waited_long(&self, reports: &HolderReports<'_>) -> bool {
        reports.status.at.waited_since(self.began) >= reports.status.timing.dead_after()
    }

    /// Records a failed run of the `fence` hook and schedules the retry. Returns the number of
    /// failures so far.
    pub fn note_failure(&mut self, now: Moment) -> u32 {
        self.next_run = now.after(HOOK_RETRIES.pause(self.failed_runs));
        self.failed_runs = self.failed_runs.saturating_add(1);
        self.failed_runs
    }

    /// Brings `record`, the list of nodes that may hold resources, up to the winner's term. Nodes
    /// that have reported a successful stop are removed. Former masters that are missing from the
    /// list are added if they report an unfinished cleanup. The winner does not add itself here.
    fn update_record(
        &self,
        record: &mut HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
    ) {
        match hook {
            // The last master may be missing from the record. `take_over_to_fence` then adds that
            // master, or, if it is unknown, every node that could have been master. The record then
            // counts as complete up to the winner's term.
            Some(hook) => record.take_over_to_fence(reports, self.inherited, &hook.last_master),
            // This leaves a record without entries unchanged, so that no commit is needed.
            None => record.keep_up(reports, CleanupNeed::None),
        }

        record.note_awaited(reports);
    }

    /// Returns whether the election winner still has to fence, and which nodes.
    ///
    /// The `fence` hook runs once for each known former master. It runs once more for all nodes
    /// together that are only suspected of having been master. A former master is left out if a new
    /// machine has taken over its name (R223).
    fn fence_need(
        &self,
        record: &HolderRecord,
        reports: &HolderReports<'_>,
        hook: &FencePolicy,
    ) -> FenceNeed {
        let mut groups = Vec::new();
        let mut suspects = Vec::new();

        for node in record.former() {
            if *node == reports.status.node || record.is_replaced(node, reports) {
                continue;
            }
            if record.suspects.contains_key(node) {
                suspects.push(node.clone());
            } else {
                groups.push(vec![node.clone()]);
            }
        }
        if !suspects.is_empty() {
            groups.push(suspects);
        }

        let has_replaced_holder = record.former().any(|node| record.is_replaced(node, reports));
        if groups.is_empty() && !has_replaced_holder {
            return FenceNeed::Unneeded;
        }

        // With the setting `ignored_after`, the winner gives up on fencing after that many failed
        // runs of the hook. It gives up at once if the hook has no node to fence. In both cases, it
        // first waits for the former masters in `awaited` to clean up (R220, R309).
        let may_give_up =
            hook.ignored_after.is_some_and(|runs| self.failed_runs >= runs || groups.is_empty());
        if may_give_up && record.awaited.is_empty() {
            return FenceNeed::Unneeded;
        }

        if groups.is_empty() { FenceNeed::Impossible } else { FenceNeed::Due(groups) }
    }

    /// Returns whether to delay the `fence` hook, because a former master may still report a
    /// successful cleanup. How long such a peer is waited for depends on its state:
    ///
    /// - A connected peer gets `dead_after` to report that it follows this node.
    /// - If the last master is unknown, as when all nodes start at once, a peer gets `dead_after`
    ///   to connect.
    /// - A peer that is cleaning up gets `dead_after`, plus the hook timeout and this node's
    ///   longest stop time (R171).
    /// - A peer whose cleanup or disk has failed is not waited for.
    fn may_still_report(
        &self,
        record: &HolderRecord,
        reports: &HolderReports<'_>,
        hook: &FencePolicy,
    ) -> bool {
        let status = reports.status;
        let waited = status.at.waited_since(self.began);
        let dead_after = status.timing.dead_after();

        let former = status.peers.iter().filter(|it| record.former().any(|id| *id == it.id));
        former.filter(|peer| !peer.is_defunct).any(|peer| match peer.undo {
            Some(UndoState::Pending(_)) => waited < dead_after + hook.timeout + hook.longest_grace,
            // The peer was master and its cleanup has failed, so there is nothing to wait for.
            Some(state) if state.failed_term().is_some() => false,
            // A failure on a peer that is not known to have been master counts as a missing report.
            Some(UndoState::Done | UndoState::Failed(_)) | None => {
                (peer.is_heard || hook.last_master == Target::Unknown) && waited < dead_after
            }
        })
    }
}

/// The facts from the record of holders (the nodes that may hold resources) that were last passed
/// to the node's state machine. They are kept so that only changes are passed on.
#[derive(Debug, Default)]
pub struct HolderNews {
    /// Whether the replicated record of holders lists this node as holding resources, such as an
    /// address or a mount. Also true if the node will be listed once it is master.
    is_holder: bool,
    /// Whether this node must delay its start as master until a former master has cleaned up or is
    /// fenced.
    is_held: bool,
    /// The other nodes that were master and may still hold resources.
    former: BTreeSet<NodeId>,
}

impl HolderNews {
    /// Returns one input for each fact that has changed since the last call. The caller passes
    /// these inputs to the state machine of the local node `me`.
    ///
    /// `need` must be `CleanupNeed::Some` if the node sets up resources as master, or has a `fence`
    /// hook.
    pub fn take(
        &mut self,
        me: &NodeId,
        record: &HolderRecord,
        holders: &Tenants,
        need: CleanupNeed,
    ) -> Vec<Input> {
        let mut news = Vec::new();

        // Report changes of `AwaitsFence` only while this node has the lease. Once the node begins
        // to stop for a handover, the state machine thus keeps the value from before the stop.
        let is_held = holders.held_by(ActivationGate::Fence).is_some();
        if holders.has_lease() && is_held != self.is_held {
            self.is_held = is_held;
            news.push(Input::AwaitsFence(is_held));
        }

        let is_holder = need == CleanupNeed::Some || record.holders.contains_key(me);
        if is_holder != self.is_holder {
            self.is_holder = is_holder;
            news.push(Input::IsHolder(is_holder));
        }

        let former: BTreeSet<_> = record.former().filter(|it| *it != me).cloned().collect();
        if former != self.former {
            self.former.clone_from(&former);
            news.push(Input::FormerHolders(former));
        }

        news
    }
}
