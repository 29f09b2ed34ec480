//! What a winner does before it acts, while a former master may still hold something: it waits,
//! runs its `fence` hook, or lets that holder lead (R66, R95, R220, R221).
//!
//! | the former holder | with a `fence` hook | without one |
//! |---|---|---|
//! | is not heard, or has a failed disk and cannot clean up (R290) | fence it | act, and warn |
//! | is heard, and still stops | wait for a limited time, then fence it | wait |
//! | is heard, and its stop has failed | fence it; if that fails, hand over to it | hand over to it |
//!
//! The caller passes the record to [`Takeover::advance`], commits it, and only then carries out the
//! step that was returned.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::backoff::Backoff;
use crate::data::effects::Input;
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::UndoState;
use crate::mastership::holders::{CleanupNeed, HolderRecord, HolderReports, Target};
use crate::mastership::lease_holders::{ActivationGate, LeaseHolders};

/// The pauses before a failed hook runs again.
pub const HOOK_RETRIES: Backoff = Backoff::from_secs(1, 60);
/// The interval between checks whether a former master has reported.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The same once the wait is known to be long.
const POLL_SLOWLY: Duration = Duration::from_millis(200);

/// The wait of one winner.
#[derive(Clone, Debug)]
pub struct Takeover {
    /// The term of the document with which it won.
    inherited: Term,
    began: Moment,
    /// How often the hook has failed, and when it runs again.
    failed: u32,
    next_run: Moment,
}

/// The `fence` hook of the winner.
#[derive(Clone, Debug)]
pub struct FencePolicy {
    /// How long a run of a hook may take.
    pub timeout: Duration,
    /// After how many failed runs the winner goes on without a fence; none if it never does.
    pub ignored_after: Option<u32>,
    /// The longest time that a program or service of the winner may take to stop.
    pub longest_grace: Duration,
    pub last_master: Target,
}

/// What the winner has to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TakeoverStep {
    /// Open the gate.
    Act,
    /// Nothing is left to fence, and maintenance stops everything (R77).
    StayIdle,
    Wait(Duration),
    /// Run the hook once for each group. Call [`Takeover::note_failure`] if any run fails.
    Fence(Vec<Vec<NodeId>>),
    /// Give the node [`Input::HandBack`], and wait for that long.
    HandBack(NodeId, Duration),
}

impl Takeover {
    pub fn new(inherited: Term, now: Moment) -> Self {
        Self { inherited, began: now, failed: 0, next_run: now }
    }

    /// Changes `record` to what has to be committed before the returned step.
    pub fn advance(
        &self,
        record: &mut HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
    ) -> TakeoverStep {
        let status = reports.status;
        let mut changed = record.clone();
        self.update(&mut changed, reports, hook);
        // A record of this term has to name its master, even if the hook was removed since.
        let is_taken_over = record.complete_until == status.term;
        let step = if let Some(hook) = hook
            && let Some(groups) = self.unfenced(&changed, reports, hook)
        {
            if self.failed == 0 && self.may_report(&changed, reports, hook) {
                if !self.is_long(reports) && !is_taken_over {
                    // The record stays as it is. Only a long wait has to show in the status, and to
                    // accept a confirmation.
                    return TakeoverStep::Wait(POLL_EVERY);
                }
                TakeoverStep::Wait(POLL_EVERY)
            } else if !groups.is_empty() && status.at.may_have_reached(self.next_run) {
                TakeoverStep::Fence(groups)
            } else {
                self.hand_back_or_wait(&changed, reports)
            }
        } else if status.suspension.is_some() {
            TakeoverStep::StayIdle
        } else if changed.awaited.is_empty() {
            if hook.is_some() || is_taken_over {
                changed.enter(&status.node, status.storage);
            }
            TakeoverStep::Act
        } else {
            self.hand_back_or_wait(&changed, reports)
        };
        *record = changed;
        step
    }

    /// The step of a winner that can neither act nor fence now.
    fn hand_back_or_wait(
        &self,
        record: &HolderRecord,
        reports: &HolderReports<'_>,
    ) -> TakeoverStep {
        if let Some(holder) = record.failed_holder(reports) {
            return TakeoverStep::HandBack(holder.clone(), reports.status.timing.heartbeat());
        }
        if self.is_long(reports) || self.failed > 0 {
            return TakeoverStep::Wait(POLL_SLOWLY);
        }
        TakeoverStep::Wait(POLL_EVERY)
    }

    /// Whether the winner has waited for longer than a connected peer needs to report.
    fn is_long(&self, reports: &HolderReports<'_>) -> bool {
        reports.status.at.waited_since(self.began) >= reports.status.timing.dead_after()
    }

    /// A run of the hook has failed. Returns how often that has happened.
    pub fn note_failure(&mut self, now: Moment) -> u32 {
        self.next_run = now.after(HOOK_RETRIES.pause(self.failed));
        self.failed = self.failed.saturating_add(1);
        self.failed
    }

    /// Makes `record` that of this term, without the nodes that have reported a successful stop.
    fn update(
        &self,
        record: &mut HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
    ) {
        match hook {
            Some(hook) => record.take_over_to_fence(reports, self.inherited, &hook.last_master),
            None => record.keep_up(reports, CleanupNeed::None),
        }
        record.note_awaited(reports);
    }

    /// The runs of the hook that are missing: one for each lost master, and one for all suspects
    /// together. None if the winner needs no fence. The hook gets only a name, so it cannot fence a
    /// holder whose name belongs to another machine (R223).
    fn unfenced(
        &self,
        record: &HolderRecord,
        reports: &HolderReports<'_>,
        hook: &FencePolicy,
    ) -> Option<Vec<Vec<NodeId>>> {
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
        let is_due =
            !groups.is_empty() || record.former().any(|it| record.is_replaced(it, reports));
        let is_ignored = record.awaited.is_empty()
            && hook.ignored_after.is_some_and(|runs| self.failed >= runs || groups.is_empty());
        if is_due && !is_ignored { Some(groups) } else { None }
    }

    /// Whether waiting may spare a run. A peer that is connected will report within `dead_after`
    /// whether it follows this node. If all nodes start at once, the others get that time to connect.
    /// A peer that is cleaning up gets the time of a hook more, and that of this node's slowest stop
    /// (R171). One where that has failed gets none.
    fn may_report(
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
            Some(UndoState::Failed(term)) if term != Term(0) => false,
            Some(UndoState::Done | UndoState::Failed(_)) | None => {
                (peer.is_heard || hook.last_master == Target::Unknown) && waited < dead_after
            }
        })
    }
}

/// What the node was last told about the record of holders.
#[derive(Debug, Default)]
pub struct HolderNews {
    is_holder: bool,
    is_held: bool,
    former: BTreeSet<NodeId>,
}

impl HolderNews {
    /// What has changed for the node `me`. `need` includes a `fence` hook. Whether it is held back
    /// stays as it was while it hands over.
    pub fn take(
        &mut self,
        me: &NodeId,
        record: &HolderRecord,
        holders: &LeaseHolders,
        need: CleanupNeed,
    ) -> Vec<Input> {
        let mut news = Vec::new();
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
