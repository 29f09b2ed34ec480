//! Verifies that a node's copy of cluster.yaml is up to date.
//!
//! If an edit changes nothing in the node's copy, the node answers "unchanged" without asking the
//! master. That is correct only if the copy is current. For example, suppose that `x` was changed
//! from 1 to 2 while the node was cut off. An edit that sets `x` to 1 then seems to change nothing
//! on this node, but is a real change for the cluster.
//!
//! Every committed revision is stored on the master and on a majority of the voters, and their
//! messages say which version they have. So the node waits for fresh messages from the master or
//! from a majority. It is up to date once it has committed the newest version that they report.

use core::time::Duration;

use crate::codes::Code;
use crate::control::{EditReport, PeerReport, PositionReport, StatusReport};
use crate::words::EditVerdict;

/// The state of a check that this node's cluster.yaml is up to date. The check waits for the master
/// or a majority to confirm that `revision` is the current one.
#[derive(Debug)]
pub struct CurrencyCheck {
    /// The revision of cluster.yaml on which the edit is based.
    revision: u64,
    timeout: Duration,
    /// The newest position (term, version) of cluster.yaml that the master or a majority of the
    /// voters has reported. This node is up to date once it has committed that position. The field
    /// is `None` until such a report arrives, and never changes afterwards.
    newest: Option<(u64, u64)>,
}

impl CurrencyCheck {
    pub fn new(revision: u64, timeout: Duration) -> Self {
        Self { revision, timeout, newest: None }
    }

    /// Returns the outcome of the edit, or `None` if the caller has to keep waiting. `waited` is
    /// how long the caller had been waiting when it requested `status`.
    pub fn outcome(&mut self, status: &StatusReport, waited: Duration) -> Option<EditReport> {
        let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        if self.newest.is_none() {
            // Consider only the messages that have arrived since the wait began. Older ones could
            // report an outdated position.
            self.newest = newest_position(status, waited_ms);
        }

        if status.revision != self.revision {
            let why = format!("cluster.yaml is at revision {} now", status.revision);
            return Some(self.rejection(Code::RejectedRevisionMoved, &why));
        }

        let is_up_to_date = self.newest.is_some_and(|newest| sort_key(&status.committed) >= newest);
        if is_up_to_date {
            return Some(EditReport::unchanged(self.revision));
        }

        // A heartbeat could confirm that the revision is current, but may take up to `dead_after`
        // to arrive. So wait that long even if `timeout` is shorter. A node with neither a master
        // nor a quorum expects no heartbeat, and gives up after `timeout`.
        let is_cut_off = status.master.is_none() && !status.quorum.ok;
        let may_give_up = is_cut_off || waited_ms >= status.dead_after_ms;
        if waited >= self.timeout && may_give_up {
            let node = &status.node;
            let why = format!(
                "no master or majority confirms revision {} of {node}, so it may be out of date; \
                 try another node",
                self.revision
            );
            return Some(self.rejection(Code::RejectedNotMaster, &why));
        }

        None
    }

    /// Returns a report that says that the edit is rejected, with the reason `code` and the
    /// explanation `why`.
    fn rejection(&self, code: Code, why: &str) -> EditReport {
        EditReport {
            outcome: EditVerdict::Rejected.into(),
            reason: Some(code.into()),
            message: format!("nothing was changed: {why}"),
            revision: None,
            ..EditReport::unchanged(self.revision)
        }
    }
}

/// Returns the newest position (term, version) of cluster.yaml among this node and the voters that
/// it has heard from in the last `within_ms`.
///
/// Returns `None` unless these nodes include the master or form a majority, because a newer version
/// could otherwise exist elsewhere.
fn newest_position(status: &StatusReport, within_ms: u64) -> Option<(u64, u64)> {
    let is_fresh = |peer: &PeerReport| peer.last_heard_ms.is_some_and(|ago| ago < within_ms);

    // Start with this node's own version of cluster.yaml. If this node is master, its version is
    // authoritative, but only while its lease is valid. After that, another master may have taken
    // over and committed a newer version.
    let mut newest = sort_key(&status.accepted);
    let has_lease = status.lease_left_ms.is_some_and(|left_ms| left_ms > 0);
    let mut includes_master = status.is_master(&status.node) && has_lease;

    // Count the voters that have recently reported their version of cluster.yaml. Start with all
    // reachable voters (`quorum.have`), and subtract each one that has no recent report.
    let mut fresh_voters = status.quorum.have;
    for peer in status.peers.iter().filter(|peer| peer.heard && peer.votes()) {
        match &peer.position {
            Some(position) if is_fresh(peer) => {
                newest = newest.max(sort_key(position));
                includes_master |= status.is_master(&peer.id);
            }
            _ => fresh_voters = fresh_voters.saturating_sub(1),
        }
    }

    (includes_master || fresh_voters >= status.quorum.need).then_some(newest)
}

fn sort_key(position: &PositionReport) -> (u64, u64) {
    (position.term, position.version)
}
