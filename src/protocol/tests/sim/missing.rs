//! What a run may lack: one rule of the protocol, one thing the protocol relies on, or one rule of
//! the commands that operators type.
//! Never switches anything itself; nodes, guards and clocks look at it.

use std::fmt;

use crate::mutant::Rule;
use crate::tests::sim::plan::Plan;

/// The one thing that is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Missing {
    /// A rule of the protocol.
    Rule(Rule),
    /// R33: the guard neither looks at the deadline nor notices that its daemon died.
    Guard,
    /// R20: the clock that runs on in suspend is not read; both stand still.
    BootClock,
    /// A node is founded beside a cluster that goes on, and nobody asks (P1).
    FoundingQuestion,
    /// A daemon starts from a state directory that was copied from another machine.
    CopyRefusal,
    /// R54: nobody notices that a disk was rolled back.
    RollbackCheck,
    /// R55: two processes that use one key are heard like one.
    InstanceCheck,
    /// R63: a new generation begins in the last term that is known of the old one.
    RecoveryTerm,
    /// R63: a new generation does not wait until old promises have run out.
    RecoveryQuiet,
    /// R62: a recovered cluster does not ask the voters of the former ones.
    MeetingQuestion,
    /// R101: a node whose cluster gives way does not tell the other voters.
    EndNotice,
    /// R103: a recovery that has ended does not tell the old voters.
    Resumption,
    /// R160: an old voter that has met a recovery forgets it at every start.
    StoredExclusion,
    /// R105: a cluster from which this one was recovered counts as a rival.
    AncestorCheck,
    /// R80: the term of a crashed daemon is released before its last program is dead.
    CrashInspection,
}

/// What is no rule of the protocol.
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
    /// Everything that may be missing.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let rules = Rule::ALL.iter().copied().map(Self::Rule);
        rules.chain(OTHERS)
    }

    /// Whether a run by this plan can be another one without it.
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

    /// The one with this name.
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
