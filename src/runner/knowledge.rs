//! What a daemon knows about the services of its node. It sees nothing of them itself, so whatever
//! no runner has reported to this daemon is unknown (R134).

use crate::protocol::types::Term;
use crate::protocol::undo::UndoState;
use crate::runner::messages::RunnerUndo;
use crate::runner::mutant::{RunnerRule, keeps};

/// What the services of a node that has had any count as until its runner has reported.
pub fn before_first_report() -> UndoState {
    if keeps(RunnerRule::UnknownUntilReported) {
        UndoState::Pending(Term(0))
    } else {
        UndoState::Done
    }
}

impl From<RunnerUndo> for UndoState {
    fn from(undo: RunnerUndo) -> Self {
        match undo {
            RunnerUndo::Done => Self::Done,
            RunnerUndo::Pending(term) => Self::Pending(Term(term)),
            RunnerUndo::Failed(term) => Self::Failed(Term(term)),
        }
    }
}
