//! The connectivity matrix of the cluster, built from what this node and its peers report.

use std::collections::{BTreeMap, BTreeSet};

use quorate_wire::control::StatusReport;

/// Records which node receives messages from which other node, as far as this node knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Connectivity {
    /// The names of all members.
    pub members: BTreeSet<String>,
    /// The names of all voters. Each peer reports which of the voters it receives messages from.
    /// The set also contains this node's name, even if this node is only an observer.
    pub voters: BTreeSet<String>,
    /// Maps a pair (receiver, sender) to whether messages arrive. Unknown pairs have no entry.
    arrivals: BTreeMap<(String, String), bool>,
    /// The nodes from which at least one other node receives messages.
    audible: BTreeSet<String>,
}

impl Connectivity {
    /// Builds the connectivity matrix from `status`.
    pub fn of(status: &StatusReport) -> Self {
        let own = &status.node;
        let mut voters: BTreeSet<_> =
            status.peers.iter().filter(|peer| peer.votes()).map(|peer| peer.id.clone()).collect();
        if status.votes() {
            voters.insert(own.clone());
        }

        let mut members = BTreeSet::from([own.clone()]);
        let mut arrivals = BTreeMap::new();
        for peer in &status.peers {
            members.insert(peer.id.clone());

            // Each reachable peer reports in `hears` the voters whose messages it receives.
            if peer.heard {
                for other in voters.iter().filter(|other| **other != peer.id) {
                    arrivals.insert((peer.id.clone(), other.clone()), peer.hears.contains(other));
                }
            }

            // Record the link between this node and the peer, overriding any entry from above.
            // `hears_us` is whether the peer receives this node's messages, and `heard` is whether
            // this node receives the peer's.
            if let Some(receives) = peer.hears_us {
                arrivals.insert((peer.id.clone(), own.clone()), receives);
            }
            arrivals.insert((own.clone(), peer.id.clone()), peer.heard);
        }

        let mut audible = BTreeSet::new();
        for ((_, sender), receives) in &arrivals {
            if *receives {
                audible.insert(sender.clone());
            }
        }

        // The field `voters` always includes this node, even if this node is only an observer.
        voters.insert(own.clone());
        Self { members, voters, arrivals, audible }
    }

    /// Returns whether `receiver` receives messages from `sender`, or `None` if that is unknown.
    pub fn receives(&self, receiver: &str, sender: &str) -> Option<bool> {
        self.arrivals.get(&(receiver.to_owned(), sender.to_owned())).copied()
    }

    /// Returns whether messages are known to arrive in both directions between the two nodes.
    pub(crate) fn is_both_ways(&self, one: &str, other: &str) -> bool {
        self.receives(one, other) == Some(true) && self.receives(other, one) == Some(true)
    }

    /// Returns whether no node is known to receive messages from `sender`.
    pub(super) fn is_silent(&self, sender: &str) -> bool {
        !self.audible.contains(sender)
    }
}
