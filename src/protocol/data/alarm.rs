//! Alarms: conditions that should never occur, and that a person has to look at.

use core::fmt;

use crate::data::effects::{ClockFault, StopReason};
use crate::data::types::{NodeId, Position, Term, Words};

/// A condition that should never occur.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Alarm {
    /// The disk failed. This node is silent until it is restarted (R4).
    StorageFailed {
        /// The error of the operating system.
        error: Words,
    },
    /// Two nodes claim to be master in the same term.
    TwoMastersInTerm {
        term: Term,
        /// The first of them.
        first: NodeId,
        second: NodeId,
    },
    /// A peer's term is implausibly far ahead (R6).
    TermJump { peer: NodeId, term: Term },
    /// Two documents have the same position but different content.
    PositionConflict {
        /// The peer that has the other document.
        peer: NodeId,
        at: Position,
    },
    /// A voter with a higher term is ignored while the lease holds (R17).
    VoterIgnored { voter: NodeId, term: Term },
    /// A voter's clock runs too fast compared with this node's (R27).
    ClockRate { voter: NodeId },
    /// The clocks or the scheduling of this node are unreliable (R21).
    Suspicion(ClockFault),
    /// Programs are not confirmed dead although the lease has ended (R31).
    StopOverdue {
        /// The term in which they acted.
        term: Term,
    },
    /// A former master could not undo what it had set up (R84).
    NotUndone {
        /// That node, which may be this one.
        node: NodeId,
        /// The term in which it acted.
        term: Term,
    },
    /// A fault of this master that would have moved mastership, if it did not move by hand only.
    StaysMaster { fault: StopReason },
}

impl Alarm {
    /// The kind of alarm, and the node that it concerns. Alarms in which both are equal count as
    /// repeated.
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
