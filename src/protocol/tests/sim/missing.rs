//! The safeguards that a simulated run can switch off, to show that the tests notice their absence.
//!
//! A safeguard is a rule of the protocol, a mechanism that the protocol relies on, or a check in an
//! operator's command. Each run switches off at most one. This module only names the safeguards.
//! The code that simulates a safeguard checks for itself whether it is switched off.

use std::fmt;

use crate::mutant::Rule;
use crate::tests::sim::plan::Plan;

/// The safeguard that is switched off in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Missing {
    /// A rule of the protocol.
    Rule(Rule),
    /// R33: with this safeguard off, the hook supervisor ignores the lease deadline and does not
    /// notice that its daemon died.
    Guard,
    /// R20: with this safeguard off, the node does not read the clock that keeps running during
    /// suspend. Both of its clocks then stop while the machine is suspended.
    BootClock,
    /// With this safeguard off, a node's first state is created without asking the other voters
    /// whether a conflicting cluster is already running (P1).
    FoundingQuestion,
    /// With this safeguard off, a daemon starts even from a state directory that was copied from
    /// another machine.
    CopyRefusal,
    /// R54: with this safeguard off, nodes do not detect that a disk was rolled back.
    RollbackCheck,
    /// R55: with this safeguard off, two processes that use the same key are accepted as a single
    /// node.
    InstanceCheck,
    /// R63: with this safeguard off, a recovered cluster starts in the last known term of the old
    /// cluster, instead of a much higher term.
    RecoveryTerm,
    /// R63: with this safeguard off, a recovered cluster does not wait until the promises made in
    /// the old cluster have expired. A promise is a voter's commitment not to elect another master
    /// for a time.
    RecoveryQuiet,
    /// R62: with this safeguard off, a recovered cluster does not ask the old voters whether their
    /// cluster is still running.
    MeetingQuestion,
    /// R101: with this safeguard off, a node does not notify the other voters when its cluster
    /// gives way to another cluster.
    EndNotice,
    /// R103: the voters of an old cluster stay out of elections until they are told that the
    /// recovered cluster has shut down for good. With this safeguard off, they are never told.
    Resumption,
    /// R160: a voter of the old cluster that has found a recovered cluster must stay out of
    /// elections. With this safeguard off, the voter forgets the recovered cluster whenever its
    /// daemon restarts.
    StoredExclusion,
    /// R105: a recovered cluster must recognize the cluster from which it was recovered. With this
    /// safeguard off, it takes that cluster for a competing recovery.
    AncestorCheck,
    /// R80: after a crash, the restarted daemon waits for the old master's programs to exit before
    /// it releases the lease. With this safeguard off, it does not wait.
    CrashInspection,
}

/// All variants of `Missing` except `Missing::Rule`.
const OTHERS: [Missing; 14] = [
    Missing::Guard,
    Missing::BootClock,
    Missing::FoundingQuestion,
    Missing::CopyRefusal,
    Missing::RollbackCheck,
    Missing::InstanceCheck,
    Missing::RecoveryTerm,
    Missing::RecoveryQuiet,
    Missing::MeetingQuestion,
    Missing::EndNotice,
    Missing::Resumption,
    Missing::StoredExclusion,
    Missing::AncestorCheck,
    Missing::CrashInspection,
];

impl Missing {
    /// Returns every safeguard that can be switched off.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let rules = Rule::ALL.iter().copied().map(Self::Rule);
        rules.chain(OTHERS)
    }

    /// Returns whether switching this safeguard off can change a run that follows `plan`.
    pub(crate) fn matters_in(self, plan: &Plan) -> bool {
        match self {
            Self::Rule(_) | Self::Guard | Self::BootClock => true,
            Self::RollbackCheck | Self::InstanceCheck => plan.has_copies,
            Self::CrashInspection => plan.records_crashes,
            Self::FoundingQuestion
            | Self::CopyRefusal
            | Self::MeetingQuestion
            | Self::EndNotice
            | Self::Resumption
            | Self::StoredExclusion
            | Self::AncestorCheck
            | Self::RecoveryTerm
            | Self::RecoveryQuiet => plan.is_operated,
        }
    }

    /// Returns the safeguard whose displayed name is `name`.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::all().find(|missing| missing.to_string() == name)
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(rule) => f.pad(&format!("{rule:?}")),
            _ => f.pad(&format!("{self:?}")),
        }
    }
}
