//! Interprets the known problems of a node, and ranks the nodes by them (R175, R177).
//!
//! There are two kinds of problem:
//!
//! - A failing probe, such as the `health` command or a check of a network interface. Probes also
//!   run on followers, so their results are current. A failing probe rules the node out for that
//!   service.
//! - A failed run, such as a crash. Services run only on the master, so a follower's last failed
//!   run may be long ago and its cause may be gone. A service that works on the master is not moved
//!   to such a node. A service that is down is moved there, but only after a delay.

use alloc::collections::BTreeSet;

use super::outages::Workload;
use crate::data::fitness::{Doubt, Suitability, Unfitness};

/// How serious a node's problems are; less is better. The fields are compared in the order of their
/// declaration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Severity {
    unfitness: Option<UnfitnessRank>,
    /// Whether the node reports itself as fit although a service failed when it last ran there.
    has_failed_run: bool,
    pub(super) doubt: Option<Doubt>,
}

/// The reasons for unfitness, ordered from the mildest to the most serious.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum UnfitnessRank {
    /// Some services fail: `in_all` in total, of which `by_probes` fail their probes.
    Failing {
        by_probes: usize,
        in_all: usize,
    },
    Starting,
    Broken,
    Leaving,
}

impl Suitability {
    /// Returns whether the node has no known problem at all, which a failback requires (R41). An
    /// excused failure is no such problem.
    pub(crate) fn is_beyond_doubt(&self) -> bool {
        self.unfitness.is_none() && self.failed_runs.is_empty() && self.doubt.is_none()
    }

    /// Returns whether a service may have failed when the node last ran it. Only the service runner
    /// knows that, so a node that is starting, shutting down or broken may list no such service.
    pub(crate) fn may_have_failed_runs(&self) -> bool {
        !self.failed_runs.is_empty() || self.ruled_out().is_none()
    }

    /// Returns whether the node is expected to be able to run `service`. Returns false in these
    /// cases:
    ///
    /// - The node has a current problem with the service.
    /// - The service failed in its last run on the node.
    /// - The node gave up mastership because a hook or program kept failing (`Doubt::GaveUp`).
    ///
    /// The other `Doubt` values are ignored. They concern individual services, which the node
    /// reports separately.
    pub fn would_run(&self, service: &str) -> bool {
        !self.cannot_run(&Workload::Service(service.into()))
            && !self.failed_runs.contains(service)
            && !self.has_given_up()
    }

    /// Returns the key by which nodes are ranked.
    ///
    /// The key ignores the two mildest kinds of `Doubt`:
    ///
    /// - `StoppedAfterFailure`: a service failed on the node, and was then stopped cluster-wide.
    /// - `AwaitsBackup`: the `backup` steps, which a service runs on followers, are not running.
    ///   This is true of every node once the master is lost.
    pub(super) fn severity(&self) -> Severity {
        let unfitness = self.unfitness.as_ref().map(|unfitness| match unfitness {
            Unfitness::Failing { services } => UnfitnessRank::Failing {
                by_probes: services.difference(&self.failed_runs).count(),
                in_all: services.len(),
            },
            Unfitness::Starting => UnfitnessRank::Starting,
            Unfitness::Broken => UnfitnessRank::Broken,
            Unfitness::Leaving => UnfitnessRank::Leaving,
        });

        Severity {
            unfitness,
            // A node with a failed run is normally unfit. A peer that reports itself as fit and
            // still lists a failed run ranks behind one that lists none.
            has_failed_run: self.unfitness.is_none() && !self.failed_runs.is_empty(),
            doubt: self.doubt.filter(|it| *it > Doubt::AwaitsBackup),
        }
    }

    /// Returns the services whose probes fail on the node, or `None` if the whole node is unfit.
    pub(crate) fn ruled_out(&self) -> Option<BTreeSet<Workload>> {
        match &self.unfitness {
            None => Some(BTreeSet::new()),
            Some(Unfitness::Failing { services }) => {
                let names = services.difference(&self.failed_runs);
                Some(names.cloned().map(Workload::Service).collect())
            }
            Some(Unfitness::Starting | Unfitness::Leaving | Unfitness::Broken) => None,
        }
    }

    /// Returns whether a current problem, as opposed to a past failure, prevents the node from
    /// running `workload`.
    pub(super) fn cannot_run(&self, workload: &Workload) -> bool {
        match (&self.unfitness, workload) {
            // A node without any problem can run every workload. Failing services do not keep a
            // node from running hooks and programs.
            (None, _) | (Some(Unfitness::Failing { .. }), Workload::Programs) => false,
            // `services` also lists services that merely failed in their last run. Those are not a
            // current problem.
            (Some(Unfitness::Failing { services }), Workload::Service(name)) => {
                services.contains(name) && !self.failed_runs.contains(name)
            }
            // The node cannot run the workload in the two remaining cases:
            // - The whole node is unfit.
            // - Some services fail, and `workload` is `Workload::Node`, which stands for the node
            //   as a whole.
            (Some(_), _) => true,
        }
    }

    /// Returns the workloads that failed when the node last ran them.
    pub(super) fn past_failures(&self) -> BTreeSet<Workload> {
        let mut failures: BTreeSet<_> =
            self.failed_runs.iter().cloned().map(Workload::Service).collect();
        if self.has_given_up() {
            failures.insert(Workload::Programs);
        }
        failures
    }

    /// Returns whether the node ended its last mastership because a hook or a program kept failing.
    pub(crate) fn has_given_up(&self) -> bool {
        self.doubt == Some(Doubt::GaveUp)
    }
}
