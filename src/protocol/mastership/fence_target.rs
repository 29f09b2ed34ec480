//! The last master according to this node's events. A winner needs it if that master is not in the
//! record of holders (R95): see [`crate::mastership::holders`].

use crate::data::types::{NodeId, Term};
use crate::mastership::holders::Target;

/// What is known of the last master.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FenceTarget {
    /// The last master, and what became of it; none if that is unknown.
    last: Option<(String, TargetState)>,
    /// All masters up to this term are known.
    known_until: Term,
}

/// A change of master, as the events of one node report it.
#[derive(Clone, Copy, Debug)]
pub struct SeenChange<'a> {
    /// The node that reports it.
    pub node: &'a str,
    pub from: Option<&'a str>,
    pub to: Option<&'a str>,
    pub term: Term,
    /// Whether the former master has released its term.
    pub is_released: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TargetState {
    /// It is master, or fell silent as master.
    MayAct,
    /// Everything that it ran as master is stopped: it reported that, or it is this node.
    Released,
}

impl FenceTarget {
    /// Processes a change, or one from the history after a restart, oldest first. This node's own
    /// mastership changes nothing before `settle` is called: until then the former master still
    /// counts.
    pub fn on_change(&mut self, change: SeenChange<'_>) {
        match (change.from, change.to) {
            (_, Some(to)) if to == change.node => {}
            // A peer that was cut off may report an earlier master.
            (_, Some(to)) if change.term >= self.known_until => {
                self.last = Some((to.to_owned(), TargetState::MayAct));
                self.known_until = change.term;
            }
            (Some(from), None) if change.is_released => {
                if let Some((last, state)) = &mut self.last
                    && last == from
                {
                    *state = TargetState::Released;
                }
            }
            (_, Some(_)) | (Some(_) | None, None) => {}
        }
    }

    /// This node won `term` with a document of term `inherited`. No other node acts in `term`, nor
    /// did any in between.
    pub fn succeed(&mut self, term: Term, inherited: Term) {
        if inherited > self.known_until {
            self.last = None;
        }
        self.known_until = self.known_until.max(term);
    }

    /// The previous master does not act any more.
    pub fn settle(&mut self, me: &NodeId) {
        self.last = Some((me.to_string(), TargetState::Released));
    }

    /// The node that has to be fenced, by the events alone.
    pub fn target(&self) -> Target {
        match &self.last {
            Some((_, TargetState::Released)) => Target::Nobody,
            Some((name, TargetState::MayAct)) => Target::Node(name.clone()),
            None => Target::Unknown,
        }
    }
}
