//! How fit a node is to lead, and if it is not, why (R175). A preference, never a veto (R68, R69).

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::data::types::Label;

/// The room for one set of names in a heartbeat, whose frame is limited also by earlier releases.
pub const NAMES_BYTES_MAX: usize = 768;

/// What a node knows about itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Fitness {
    /// Why the node is unfit; `None` if it is fit. An unfit node stands last, and an unfit master
    /// hands over to a fitter node.
    pub unfitness: Option<Unfitness>,
    /// The services that the node would run as master, by name.
    pub services: BTreeMap<Label, ServiceFitness>,
    /// How fresh its data is, higher is fresher. `None` if unknown, which ranks last.
    pub freshness: Option<u64>,
}

/// What is known against a node as master. The placement draws the conclusions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Suitability {
    /// Why it is unfit; `None` if it is fit.
    pub(crate) unfitness: Option<Unfitness>,
    /// The services whose only fault is that they failed when it last ran them.
    pub(crate) failed_runs: BTreeSet<Label>,
    pub(crate) doubt: Option<Doubt>,
}

/// Why a node is unfit to lead.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum Unfitness {
    /// These services do not work on it. Everything else does.
    Failing { services: BTreeSet<Label> },
    /// It does not know yet whether it could do the work.
    Starting,
    /// Its service runner was told to exit.
    Leaving,
    /// It cannot do the work at all. This is also what an unfit node of 0.9 counts as, and any
    /// reason of a later release.
    #[serde(other)]
    Broken,
}

/// Why a node that is fit may not run the services as they run now, the mildest reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// A service has failed on it, and is stopped in the whole cluster.
    StoppedAfterFailure,
    /// Its `backup` steps do not run. That may be the fault of the master.
    AwaitsBackup,
    /// It has a definition that the cluster has replaced.
    Outdated,
    /// It gets no answer for an address that the master has (R266).
    AddressUnanswered,
    /// It gave up its last mastership, because a hook or a program kept failing. This is also what
    /// any reason of a later release counts as.
    #[serde(other)]
    GaveUp,
}

/// One service of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ServiceFitness {
    /// Identifies its definition; none if this node has no valid one.
    pub digest: Option<Label>,
    /// Whether this node is master, and the service does not work at present.
    pub is_down: bool,
    /// Whether this node is master, and a start or restart is within its time limit.
    pub is_starting: bool,
    /// Whether it works on this master, and has yet to outlive its last failure (R252).
    pub is_on_trial: bool,
    /// Whether an operator has stopped it.
    pub is_stopped: bool,
    /// Whether it is failing because it was started here and did not work. Unlike a failing
    /// `health`, that cannot be observed on a node that is not master (R177).
    pub has_failed_run: bool,
    /// Whether its last run has failed for a cause that all nodes shared, and that is over (R177).
    pub is_failure_shared: bool,
    /// Whether the `stop` of one of its steps has failed, or has not finished in time (R182).
    pub awaits_stop: bool,
    /// Whether it was started again after its `stop` had failed (R41).
    pub runs_after_failed_stop: bool,
    /// Whether it has `backup` steps that should run, and are not all started.
    pub awaits_backup: bool,
    /// Whether it has failed here, and an operator has stopped it since. It may be started again.
    pub is_stopped_after_failure: bool,
    /// Whether its definition is not the one that the cluster wants.
    pub is_outdated: bool,
    /// Whether this follower gets no answer for one of its addresses.
    pub is_unanswered: bool,
}

/// The first of `names` that fit into a heartbeat, each with its quotes and a comma.
pub fn sendable<'a>(names: impl IntoIterator<Item = &'a Label>) -> BTreeSet<Label> {
    let mut fitting = BTreeSet::new();
    let mut bytes = 0;
    for name in names {
        bytes += name.len() + 3;
        if bytes > NAMES_BYTES_MAX {
            break;
        }
        fitting.insert(name.clone());
    }
    fitting
}

impl Fitness {
    /// A node without services, and with unknown freshness, that is unfit for this reason.
    pub fn unfit(unfitness: Unfitness) -> Self {
        Self { unfitness: Some(unfitness), ..Self::default() }
    }

    pub fn is_fit(&self) -> bool {
        self.unfitness.is_none()
    }
}

impl Unfitness {
    /// The reason of a node to which both apply. Leaving outweighs all others, because whatever
    /// depends on the services fails while they stop.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Failing { mut services }, Self::Failing { services: more }) => {
                services.extend(more);
                Self::Failing { services }
            }
            (Self::Leaving, _) | (_, Self::Leaving) => Self::Leaving,
            (Self::Broken, _) | (_, Self::Broken) => Self::Broken,
            (Self::Starting, _) | (_, Self::Starting) => Self::Starting,
        }
    }
}
