//! Alarms, which are conditions that should never occur and that need the attention of an operator.

use core::fmt;

use crate::data::effects::{ClockFault, StopReason};
use crate::data::types::{NodeId, Position, Term, Words};

/// A condition that should never occur.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Alarm {
    /// The disk has failed. This node neither votes nor acknowledges anything until it is restarted
    /// (R4).
    StorageFailed {
        /// The error of the operating system.
        error: Words,
    },
    /// Two nodes claim to be master in the same term.
    TwoMastersInTerm {
        term: Term,
        /// The node that was first known as master of `term`.
        first: NodeId,
        second: NodeId,
    },
    /// A peer's term is implausibly far ahead (R6).
    TermJump { peer: NodeId, term: Term },
    /// Two copies of cluster.yaml have the same position (term and version), but different content.
    PositionConflict {
        /// The peer whose copy differs from this node's copy.
        peer: NodeId,
        at: Position,
    },
    /// A voter reports a higher term. This master ignores that term as long as its lease is valid
    /// (R17).
    VoterIgnored { voter: NodeId, term: Term },
    /// A voter's clock runs too fast compared with this node's (R27).
    ClockRate { voter: NodeId },
    /// The clocks or the scheduling of this node are unreliable (R21).
    Suspicion(ClockFault),
    /// The master's lease is about to end, but the programs that ran under it are not confirmed
    /// dead (R31).
    StopOverdue {
        /// The term in which the programs ran.
        term: Term,
    },
    /// A former master could not clean up what it had set up, such as an address or a mount (R84).
    NotUndone {
        /// The former master, which may be this node.
        node: NodeId,
        /// The term in which that node was master.
        term: Term,
    },
    /// This master has a fault that would normally cause a handover. It remains master, because
    /// automatic failover is off or maintenance mode is on.
    StaysMaster { fault: StopReason },
}

impl Alarm {
    /// Returns a key that is equal for repetitions of the same alarm. The key consists of an
    /// arbitrary number for the kind of alarm, and the node that the alarm concerns.
    pub(crate) fn subject(&self) -> (u8, Option<&NodeId>) {
        match self {
            Self::StorageFailed { .. } => (0, None),
            Self::TwoMastersInTerm { second, .. } => (1, Some(second)),
            Self::TermJump { peer, .. } => (2, Some(peer)),
            Self::PositionConflict { peer, .. } => (3, Some(peer)),
            Self::VoterIgnored { voter, .. } => (4, Some(voter)),
            Self::ClockRate { voter } => (5, Some(voter)),
            Self::Suspicion(ClockFault::Stall(_)) => (6, None),
            Self::Suspicion(ClockFault::WallClockJump(_)) => (7, None),
            Self::Suspicion(ClockFault::ClocksDisagree) => (8, None),
            Self::StopOverdue { .. } => (9, None),
            Self::NotUndone { node, .. } => (30, Some(node)),
            Self::StaysMaster { .. } => (10, None),
        }
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StorageFailed { error } => write!(
                f,
                "storage failed ({error}): this node neither votes nor acknowledges until it is \
                 restarted on a working disk"
            ),
            Self::TwoMastersInTerm { term, first, second } => {
                write!(f, "{first} and {second} both claim term {term}")
            }
            Self::TermJump { peer, term } => {
                write!(f, "{peer} claims term {term}, impossibly far ahead; refused")
            }
            // At term 0, no master has been elected yet, so both copies are still the files from
            // `init --from`.
            Self::PositionConflict { peer, at } if at.term == Term::default() => write!(
                f,
                "{peer} has another cluster.yaml at position {at}: it was initialized from \
                 another file than this node, and neither votes for the other. If no master is \
                 elected, stop the daemon of the node that differs, run quorate init --from there \
                 with the file of the others, and start it again"
            ),
            Self::PositionConflict { peer, at } => write!(
                f,
                "{peer} has another cluster.yaml at position {at}; refused: one of the two nodes \
                 was restored or is damaged; compare quorate show on all nodes"
            ),
            Self::VoterIgnored { voter, term } => write!(
                f,
                "{voter} keeps refusing with later term {term}; ignored while the lease holds"
            ),
            Self::ClockRate { voter } => write!(
                f,
                "the clock of {voter} runs fast against this node's by more than half the drift \
                 bound; once they differ by more than two clocks within the bound can, it does not \
                 count for a lease: check time keeping on both machines"
            ),
            Self::Suspicion(ClockFault::Stall(by)) => {
                write!(f, "the election loop stalled for {} ms", by.as_millis())
            }
            Self::Suspicion(ClockFault::WallClockJump(by)) => {
                write!(f, "the wall clock jumped by {} ms against boot time", by.as_millis())
            }
            Self::Suspicion(ClockFault::ClocksDisagree) => {
                f.write_str("the two monotonic clocks diverge by more than 1 %")
            }
            Self::StopOverdue { term } => {
                write!(f, "what ran as master of term {term} is not confirmed dead in time")
            }
            Self::NotUndone { node, term } => write!(
                f,
                "{node} is not known to have cleaned up after term {term}: an address, a mount or \
                 a service may still be there. Check {node}; once it holds nothing, run `quorate \
                 fence-confirm {node}` on the master"
            ),
            Self::StaysMaster { fault } => write!(
                f,
                "{fault}, and this node stays master: mastership now moves only on request \
                 (maintenance, or `auto_failover: false`). Fix it, or run `quorate transfer NODE`"
            ),
        }
    }
}
