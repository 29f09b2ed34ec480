//! A cluster in network namespaces with alpha as master, which only failures may change.
//!
//! A machine without namespaces skips these tests and says so in one line.

use super::network::Network;
use crate::support::cluster::{Cluster, acting, report};
use crate::support::cluster_builder::ClusterBuilder;

/// Nodes each on a machine of its own; alpha is made the master.
pub(crate) struct NamespaceCluster {
    pub(crate) cluster: Cluster,
    pub(crate) network: Network,
    /// The term in which alpha acts.
    pub(crate) term: u64,
}

impl NamespaceCluster {
    /// That many nodes, if this machine allows them.
    pub(crate) fn of(count: usize) -> Option<Self> {
        let network = Network::of(count)?;
        let cluster =
            ClusterBuilder::at(&network.addresses()).prefixes(&network.prefixes()).start();
        cluster.settles();
        cluster.hand_to("alpha");
        let (master, term) = cluster.settles();
        assert_eq!(master, "alpha", "nothing failed");
        Some(Self { cluster, network, term })
    }

    /// Waits until `one` no longer hears `other`.
    pub(crate) fn notices_silence(&self, one: &str, other: &str) {
        let what = format!("{one} no longer hears {other}");
        self.cluster.until(&what, |view| {
            let peers = &report(view, one)?.peers;
            peers.iter().any(|peer| peer.id == other && !peer.heard).then_some(())
        });
    }

    /// Waits for two more heartbeats' worth of promises, then sees the same master and term, and
    /// that all know it, by whatever way.
    pub(crate) fn stays_with_alpha(&self) {
        self.acts_on("alpha", self.term);
        assert_eq!(self.cluster.agrees(), ("alpha".to_owned(), self.term));
    }

    /// Sees `master` act in `term`, without a break, for three seconds more.
    pub(crate) fn acts_on(&self, master: &str, term: u64) {
        let seen = self.cluster.until("it acts", |view| Some(acting(view, master)?.uptime_ms));
        self.cluster.until("it acts three seconds later", |view| {
            let report = report(view, master)?;
            assert_eq!((report.role.as_str(), report.term), ("master", term), "it moved");
            (report.uptime_ms > seen + 3_000).then_some(())
        });
    }

    /// Waits until one of `heirs` acts; gives its name and its term.
    pub(crate) fn is_succeeded_by(&self, heirs: &[&str]) -> (String, u64) {
        let (heir, term) = self.cluster.until("an heir acts", |view| {
            let acting = heirs.iter().find_map(|heir| acting(view, heir))?;
            Some((acting.node.clone(), acting.term))
        });
        assert!(term > self.term, "term {term} is not above {}", self.term);
        (heir, term)
    }

    /// Waits until none of `names` acts or hears a quorum.
    pub(crate) fn are_idle(&self, names: &[&str]) {
        self.cluster.until("they neither act nor hear a quorum", |view| {
            let idle = |name: &&str| {
                report(view, name).is_some_and(|r| r.role.as_str() != "master" && !r.quorum.ok)
            };
            names.iter().all(idle).then_some(())
        });
    }
}
