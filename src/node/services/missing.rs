//! Tracks the services that should be running but have no service file on this node (R292). They
//! count as failing on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_system::poll::Deadline;

/// How long a master stays fit for its role after one of its service files has been deleted.
///
/// This gives `quorate service remove`, or a deployment, time to delete the file on all nodes.
/// Without the delay, a node that still has the file would take over as master, and all other
/// services would move with it.
const REMOVAL_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct MissingServices {
    /// For each missing service, the time from which it counts as failing.
    due: BTreeMap<String, Deadline>,
    /// Whether the missing services are down in the whole cluster. This is true while this node is
    /// master, because only the master runs services, and it cannot run them without their files.
    pub(super) are_down: bool,
}

impl MissingServices {
    /// Replaces the set of missing services. `term` is the term in which this node acts as master,
    /// or zero if it does not.
    pub(super) fn set(&mut self, names: BTreeSet<String>, term: u64) {
        self.are_down = term != 0;
        self.due.retain(|name, _| names.contains(name));
        for name in names {
            // On a follower, a missing service counts as failing at once. On the master
            // (`are_down`), it does so only after `REMOVAL_WITHIN`. An operator may be removing the
            // service from one node after another, and that should not cause a failover.
            if self.are_down {
                self.due.entry(name).or_insert_with(|| Deadline::after(REMOVAL_WITHIN));
            } else {
                self.due.insert(name, Deadline::now());
            }
        }
    }

    /// Returns the missing services that count as failing by now.
    pub(super) fn failing(&self) -> Vec<&str> {
        self.due.iter().filter(|(_, due)| due.has_passed()).map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the next time at which a missing service starts to count as failing.
    pub(super) fn next_due(&self) -> Option<Deadline> {
        self.due.values().copied().filter(|due| !due.has_passed()).min()
    }
}
