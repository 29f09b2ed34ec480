//! Whether the effects of a mastership are undone (R84).
//!
//! *Stopped* means that no process of a term is alive. *Undone* means that what those processes set
//! up, such as an address or a mount, is gone too. Votes depend on the first only. The second
//! decides whether a handover may go ahead, and whether the next master has to fence this node.

use serde::{Deserialize, Serialize};

use crate::data::encoding;
use crate::data::types::Term;

/// What a node may still hold of its last mastership. The term is zero if it is not known.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UndoState {
    /// Nothing.
    #[default]
    Done,
    /// It acts in that term, or the first attempts to undo it have not ended.
    Pending(Term),
    /// Undoing that term failed, or was cut short.
    Failed(Term),
}

impl UndoState {
    /// The term that could not be undone. A node that never was master has none.
    pub(crate) fn failed_term(self) -> Option<Term> {
        match self {
            Self::Done | Self::Pending(_) | Self::Failed(Term(0)) => None,
            Self::Failed(term) => Some(term),
        }
    }

    /// The state of a node that has both: the worse one, or the one with the later term.
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Pending(one), Self::Pending(another)) => Self::Pending(one.max(another)),
            (Self::Failed(one), Self::Failed(another)) => Self::Failed(one.max(another)),
            (worse @ Self::Failed(_), _) | (_, worse @ Self::Failed(_)) => worse,
            (worse, Self::Done) | (Self::Done, worse) => worse,
        }
    }

    /// The term that is not undone, whether or not an attempt has failed.
    pub fn open_term(self) -> Option<Term> {
        match self {
            Self::Done | Self::Pending(Term(0)) | Self::Failed(Term(0)) => None,
            Self::Pending(term) | Self::Failed(term) => Some(term),
        }
    }
}

/// What a node reports about its hooks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct UndoReport {
    pub state: UndoState,
    /// Whether it fences a former master that is not undone before it acts itself.
    #[serde(default, rename = "fence", skip_serializing_if = "encoding::is_false")]
    pub has_fence: bool,
}

/// A term that its master has released.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ReleasedTerm {
    pub term: Term,
    /// Whether it was undone by then. Releases before 0.7 always claim so.
    pub is_undone: bool,
}

impl ReleasedTerm {
    /// Whether its master holds nothing of `term` any more.
    pub fn undoes(self, term: Term) -> bool {
        self.is_undone && self.term >= term
    }
}
