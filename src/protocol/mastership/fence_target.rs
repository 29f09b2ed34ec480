//! Determines the last master from the changes of master in this node's event log.
//!
//! The winner of an election must know which nodes to fence. It normally finds them in the
//! replicated list of masters that have not cleaned up (see [`crate::mastership::holders`]). This
//! module is the fallback if the last master did not add itself to that list (R95).

use crate::data::types::{NodeId, Term};
use crate::mastership::holders::Target;

/// This node's knowledge of the last master, which may have to be fenced.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FenceTarget {
    /// The name and state of the last master, or `None` if the last master is unknown.
    last: Option<(String, TargetState)>,
    /// The highest term up to which this node knows every master.
    known_until: Term,
}

/// A change of master, as recorded in the event log of one node.
#[derive(Clone, Copy, Debug)]
pub struct SeenChange<'a> {
    /// The node that logged the change.
    pub node: &'a str,
    /// The previous master, if any.
    pub from: Option<&'a str>,
    /// The new master, or `None` if the cluster has no master after the change.
    pub to: Option<&'a str>,
    pub term: Term,
    /// Whether the former master has announced that it has stopped everything and given up its
    /// term.
    pub is_released: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TargetState {
    /// The node is master, or stopped responding while it was master.
    MayAct,
    /// The node has stopped everything that it ran as master. Either it has reported that, or it is
    /// the local node.
    Released,
}

impl FenceTarget {
    /// Processes a change of master. After a restart, call this for each change in the event log,
    /// oldest first.
    ///
    /// The change that makes this node itself master is ignored, because this node may still have
    /// to fence its predecessor. The predecessor stays on record until `settle` is called.
    pub fn on_change(&mut self, change: SeenChange<'_>) {
        match (change.from, change.to) {
            (_, Some(to)) if to == change.node => {}
            // Another node has become master. The guard ignores changes from older terms, because a
            // peer that was disconnected may still report an earlier master.
            (_, Some(to)) if change.term >= self.known_until => {
                self.last = Some((to.to_owned(), TargetState::MayAct));
                self.known_until = change.term;
            }
            // A master has stopped in an orderly way, so it needs no fence.
            (Some(from), None) if change.is_released => {
                if let Some((last, state)) = &mut self.last
                    && last == from
                {
                    *state = TargetState::Released;
                }
            }
            // Either the change is from an outdated term, or the master was lost without confirming
            // its stop. In both cases, the node to be fenced stays the same.
            (_, Some(_)) | (Some(_) | None, None) => {}
        }
    }

    /// Records that this node has won the election for `term`. `inherited` is the term that its
    /// cluster.yaml had at the election.
    ///
    /// Every master writes its term into cluster.yaml before it starts any service. `inherited` is
    /// therefore the last term in which services can have run. If this node knows the master of
    /// that term, it has missed no master up to `term`.
    pub fn succeed(&mut self, term: Term, inherited: Term) {
        // Some node was master in the term `inherited`, but this node's event log ends before that
        // term. This node therefore does not know which node that was.
        if inherited > self.known_until {
            self.last = None;
        }
        self.known_until = self.known_until.max(term);
    }

    /// Records that the previous master has stopped acting, so that no node is left to fence.
    pub fn settle(&mut self, me: &NodeId) {
        self.last = Some((me.to_string(), TargetState::Released));
    }

    /// Returns the node that has to be fenced, judging only by the event log.
    pub fn target(&self) -> Target {
        match &self.last {
            Some((_, TargetState::Released)) => Target::Nobody,
            Some((name, TargetState::MayAct)) => Target::Node(name.clone()),
            None => Target::Unknown,
        }
    }
}
