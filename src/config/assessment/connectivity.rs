//! Which node receives messages from which, according to this node and its peers.

use std::collections::{BTreeMap, BTreeSet};

use crate::wire::control::StatusReport;

/// Which node receives messages from which, as far as this node knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Connectivity {
    /// All members, by name.
    pub members: BTreeSet<String>,
    /// The voters, and this node: other nodes report only whether they hear these.
    pub voters: BTreeSet<String>,
    /// For a receiver and a sender: whether messages arrive.
    known: BTreeMap<(String, String), bool>,
    /// The nodes that at least one other node hears.
    audible: BTreeSet<String>,
}

impl Connectivity {
    /// The connectivity that `status` shows.
    pub fn of(status: &StatusReport) -> Self {
        let me = &status.node;
        let mut voters: BTreeSet<_> =
            status.peers.iter().filter(|peer| peer.votes()).map(|peer| peer.id.clone()).collect();
        if status.votes() {
            voters.insert(me.clone());
        }
        let mut members = BTreeSet::from([me.clone()]);
        let mut known = BTreeMap::new();
        for peer in &status.peers {
            members.insert(peer.id.clone());
            // Peers report which voters they hear.
            if peer.heard {
                for other in voters.iter().filter(|other| **other != peer.id) {
                    known.insert((peer.id.clone(), other.clone()), peer.hears.contains(other));
                }
            }
            // What is known about the link itself takes precedence.
            if let Some(receives) = peer.hears_us {
                known.insert((peer.id.clone(), me.clone()), receives);
            }
            known.insert((me.clone(), peer.id.clone()), peer.heard);
        }
        let mut audible = BTreeSet::new();
        for ((_, sender), receives) in &known {
            if *receives {
                audible.insert(sender.clone());
            }
        }
        voters.insert(me.clone());
        Self { members, voters, known, audible }
    }

    /// Whether `receiver` hears `sender`; none if unknown.
    pub fn receives(&self, receiver: &str, sender: &str) -> Option<bool> {
        self.known.get(&(receiver.to_owned(), sender.to_owned())).copied()
    }

    /// Whether both are known to hear each other.
    pub(crate) fn is_both_ways(&self, one: &str, other: &str) -> bool {
        self.receives(one, other) == Some(true) && self.receives(other, one) == Some(true)
    }

    /// Whether no node is known to hear it.
    pub(super) fn is_silent(&self, sender: &str) -> bool {
        !self.audible.contains(sender)
    }
}
