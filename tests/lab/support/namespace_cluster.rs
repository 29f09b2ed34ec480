//! A cluster whose nodes run in separate network namespaces. alpha is the master, and only an
//! injected failure may change that.
//!
//! On a machine without namespaces, the tests that use it are skipped with a one-line message.

use super::network::Network;
use crate::support::cluster::{Cluster, acting, report};
use crate::support::cluster_builder::ClusterBuilder;

/// A running cluster with one network namespace per node, in which alpha starts as master.
pub(crate) struct NamespaceCluster {
    pub(crate) cluster: Cluster,
    pub(crate) network: Network,
    /// The term of alpha's initial mastership.
    pub(crate) term: u64,
}

impl NamespaceCluster {
    /// Starts `count` nodes and makes alpha the master. Returns `None` if this machine does not
    /// allow namespaces.
    pub(crate) fn of(count: usize) -> Option<Self> {
        let network = Network::of(count)?;
        let cluster =
            ClusterBuilder::at(&network.addresses()).prefixes(&network.prefixes()).start();

        cluster.await_settled();
        cluster.hand_to("alpha");
        let (master, term) = cluster.await_settled();
        assert_eq!(master, "alpha", "mastership moved without a failure");
        Some(Self { cluster, network, term })
    }

    /// Waits until the node `one` reports the node `other` as unreachable.
    pub(crate) fn await_unreachable(&self, one: &str, other: &str) {
        let what = format!("{one} reports {other} as unreachable");
        self.cluster.until(&what, |view| {
            let peers = &report(view, one)?.peers;
            peers.iter().any(|peer| peer.id == other && !peer.heard).then_some(())
        });
    }

    /// Asserts that alpha stays master in its initial term for longer than a lease, and that all
    /// nodes know this, directly or through another node.
    pub(crate) fn assert_alpha_stays_master(&self) {
        self.cluster.assert_stays_master("alpha", self.term);
        assert_eq!(self.cluster.await_agreed_master(), ("alpha".to_owned(), self.term));
    }

    /// Waits until one of `candidates` is master, and returns its name and term. Asserts that the
    /// term is later than alpha's initial term.
    pub(crate) fn await_successor(&self, candidates: &[&str]) -> (String, u64) {
        let (successor, term) = self.cluster.until("a successor is master", |view| {
            let acting = candidates.iter().find_map(|successor| acting(view, successor))?;
            Some((acting.node.clone(), acting.term))
        });
        assert!(term > self.term, "term {term} is not above {}", self.term);
        (successor, term)
    }

    /// Waits until none of the nodes in `names` is master or can reach a quorum.
    pub(crate) fn await_no_quorum(&self, names: &[&str]) {
        self.cluster.until("the nodes have neither mastership nor a quorum", |view| {
            let idle = |name: &&str| {
                report(view, name)
                    .is_some_and(|status| status.role.as_str() != "master" && !status.quorum.ok)
            };
            names.iter().all(idle).then_some(())
        });
    }
}
