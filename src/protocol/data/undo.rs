//! Types that describe whether a node has cleaned up after being master (R84). The code calls this
//! cleanup *undo*.
//!
//! A term is *stopped* when none of its processes is alive. It is *undone* when the resources that
//! those processes set up, such as an address or a mount, are gone too.
//!
//! A node may vote again as soon as its term is stopped. Whether the term is also undone decides
//! two other things: whether a handover may proceed, and whether the next master has to fence this
//! node.

use serde::{Deserialize, Serialize};

use crate::data::encoding;
use crate::data::types::Term;

/// The progress of a node's cleanup after its last mastership. A term of zero means that the term
/// is not known.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UndoState {
    /// Nothing is left to clean up.
    #[default]
    Done,
    /// The cleanup after the given term is still to be done. Either the node is still master in
    /// that term, or its first attempts to clean up have not finished.
    Pending(Term),
    /// The cleanup after the given term has failed or was interrupted.
    Failed(Term),
}

impl UndoState {
    /// Returns the term whose cleanup has failed, if there is one. A failure for term zero is
    /// ignored, because zero means that the node is not known to have been master.
    pub(crate) fn failed_term(self) -> Option<Term> {
        match self {
            Self::Done | Self::Pending(_) | Self::Failed(Term(0)) => None,
            Self::Failed(term) => Some(term),
        }
    }

    /// Combines two states of the same node. Returns the worse state, where `Failed` is worse than
    /// `Pending`. If both are equally bad, returns the state with the later term.
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Pending(one), Self::Pending(another)) => Self::Pending(one.max(another)),
            (Self::Failed(one), Self::Failed(another)) => Self::Failed(one.max(another)),
            (worse @ Self::Failed(_), _) | (_, worse @ Self::Failed(_)) => worse,
            (worse, Self::Done) | (Self::Done, worse) => worse,
        }
    }

    /// Returns the term that still needs cleanup, whether or not an attempt has failed.
    pub fn open_term(self) -> Option<Term> {
        match self {
            Self::Done | Self::Pending(Term(0)) | Self::Failed(Term(0)) => None,
            Self::Pending(term) | Self::Failed(term) => Some(term),
        }
    }
}

/// What ends together with a daemon that exits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ExitScope {
    /// The machine keeps running, and keeps whatever the daemon has not cleaned up.
    Daemon,
    /// The machine is shutting down.
    Machine,
}

/// A node's report on its cleanup state and on its ability to fence other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct UndoReport {
    pub state: UndoState,
    /// Whether the node has a `fence` hook. Before it starts its services, such a node fences any
    /// former master that has not cleaned up.
    #[serde(default, rename = "fence", skip_serializing_if = "encoding::is_false")]
    pub has_fence: bool,
}

/// A term that its master has given up voluntarily.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ReleasedTerm {
    pub term: Term,
    /// Whether the master had cleaned up when it released the term.
    pub is_undone: bool,
}

impl ReleasedTerm {
    /// Returns whether this announcement proves that its sender has cleaned up after `term`.
    pub fn undoes(self, term: Term) -> bool {
        self.is_undone && self.term >= term
    }
}
