//! Types that describe how fit a node is to be master, and why it is unfit (R175). Fitness only
//! ranks the candidates, so even an unfit node can be elected (R68, R69).

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::data::outlook::PrintedPosition;
use crate::data::types::Label;

/// The maximum encoded size of one set of names in a heartbeat. The size of a heartbeat is limited,
/// and the receiver enforces that limit.
pub const NAMES_BYTES_MAX: usize = 704;

/// A node's own assessment of its ability to be master.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Fitness {
    /// Why the node is unfit, or `None` if it is fit. An unfit node lets all other nodes run for
    /// election first, and an unfit master hands over to a fitter node.
    pub unfitness: Option<Unfitness>,
    /// The services that the node would run as master, by name.
    pub services: BTreeMap<Label, ServiceFitness>,
    /// How fresh the node's data is. `None` means unknown, and ranks last.
    pub position: Option<PrintedPosition>,
}

/// The known drawbacks of a node as master. They decide whether mastership moves when services
/// fail, and to which node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Suitability {
    /// Why the node is unfit, or `None` if it is fit.
    pub(crate) unfitness: Option<Unfitness>,
    /// The services that failed when the node last ran them, but have no other known fault.
    pub(crate) failed_runs: BTreeSet<Label>,
    /// A further reason, besides those above, why the node might not run the services well.
    pub(crate) doubt: Option<Doubt>,
    /// Whether a service failed when the node last ran it, for a cause that seemed to affect all
    /// nodes (R177). The cause may also have been repaired on the master alone.
    pub(crate) is_excused: bool,
}

/// Why a node is unfit to lead.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum Unfitness {
    /// The given services do not work on the node, but everything else does.
    Failing { services: BTreeSet<Label> },
    /// The node is starting, and does not know yet whether it could run the services.
    Starting,
    /// The node's service runner was told to exit.
    Leaving,
    /// The node cannot do a master's work at all. An unknown reason from a later release is also
    /// mapped to this variant.
    #[serde(other)]
    Broken,
}

/// A reason why a fit node might not run the services as well as the current master does. The
/// variants are ordered from the mildest to the most serious.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// A service has failed on the node, and has since been stopped in the whole cluster.
    StoppedAfterFailure,
    /// The service's `backup` steps, which should run on every node that is not master, are not
    /// running on this node. The master may be the cause, so this does not make the node unfit.
    AwaitsBackup,
    /// The node has an outdated service definition.
    Outdated,
    /// The master has a service's IP address, but this node got no reply when it queried that
    /// address on its own network. The address may therefore not work on this node (R266).
    AddressUnanswered,
    /// The node gave up its last mastership, because a hook or a program kept failing. An unknown
    /// reason from a later release is also mapped to this variant.
    #[serde(other)]
    GaveUp,
}

/// The state of one service on one node, as far as it affects the choice of master.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ServiceFitness {
    /// A digest of the service definition, or `None` if this node has no valid definition.
    pub digest: Option<Label>,
    /// Whether this node is master, and the service does not work at present.
    pub is_down: bool,
    /// Whether this node is master, and the service is starting or restarting and has not exceeded
    /// its time limit.
    pub is_starting: bool,
    /// Whether this node is master, and the service works again after a recent failure. For a
    /// while, that failure still counts against the node (R252).
    pub is_on_trial: bool,
    /// Whether an operator has stopped the service.
    pub is_stopped: bool,
    /// Whether the service failed when this node last started it as master (R177). The service then
    /// keeps counting as failing on this node. Unlike a `health` check, a start cannot be tried
    /// again until the node is master again.
    pub has_failed_run: bool,
    /// Whether the service's last failure had a cause that affected all nodes, and that has since
    /// gone away. Such a failure does not count against this node (R177).
    pub is_failure_shared: bool,
    /// Whether the `stop` command of one of the service's steps has failed or timed out (R182).
    pub awaits_stop: bool,
    /// Whether the service was started again although its `stop` command had failed (R41).
    pub runs_after_failed_stop: bool,
    /// Whether the service's `backup` steps, which run while the node is not master, are not fully
    /// running although they should be. Either some have not been started yet, or they are being
    /// restarted because `health` has failed.
    pub awaits_backup: bool,
    /// Whether the service has failed on this node, and an operator has stopped it since. The
    /// operator may start it again.
    pub is_stopped_after_failure: bool,
    /// Whether this node's definition of the service differs from the one that the cluster
    /// requires.
    pub is_outdated: bool,
    /// Whether this node, as a follower, has queried one of the service's IP addresses on its own
    /// network and got no reply.
    pub is_unanswered: bool,
}

/// Returns as many of the leading `names` as fit into a heartbeat.
pub fn sendable<'a>(names: impl IntoIterator<Item = &'a Label>) -> BTreeSet<Label> {
    let mut fitting = BTreeSet::new();
    let mut bytes = 0;

    for name in names {
        // In the encoded heartbeat, each name takes three more bytes: two quotes and a comma.
        bytes += name.len() + 3;
        if bytes > NAMES_BYTES_MAX {
            break;
        }
        fitting.insert(name.clone());
    }

    fitting
}

impl Fitness {
    /// Returns the fitness of a node that is unfit for the given reason, has no services, and has
    /// data of unknown freshness.
    pub fn unfit(unfitness: Unfitness) -> Self {
        Self { unfitness: Some(unfitness), ..Self::default() }
    }

    /// Returns the value of the node's position, where higher is fresher.
    pub fn freshness(&self) -> Option<u64> {
        self.position.map(|position| position.value)
    }

    pub fn is_fit(&self) -> bool {
        self.unfitness.is_none()
    }
}

impl Unfitness {
    /// Combines two reasons why a node is unfit, and returns the more serious one.
    ///
    /// `Leaving` takes precedence over all others, because it may be their cause. A leaving node
    /// stops its services, which makes the checks that depend on them fail.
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
