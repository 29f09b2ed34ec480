//! Whether a node's document is the cluster's. An edit that changes nothing never reaches the
//! master, and a node that is cut off may have missed the opposite change.
//!
//! Every committed document is on the master and on a majority of the voters. So the node waits for
//! a new message from either, and until it has committed what they had then.

use core::time::Duration;

use crate::wire::codes::Code;
use crate::wire::control::{EditReport, PeerReport, PositionReport, StatusReport};
use crate::wire::words::EditVerdict;

/// The wait for the proof that `revision` is current.
#[derive(Debug)]
pub struct CurrencyCheck {
    revision: u64,
    timeout: Duration,
    /// The newest position in the cluster, once that is known.
    newest: Option<(u64, u64)>,
}

impl CurrencyCheck {
    pub fn new(revision: u64, timeout: Duration) -> Self {
        Self { revision, timeout, newest: None }
    }

    /// The outcome of the edit, or none if the wait goes on. It had lasted for `waited` when
    /// `status` was requested.
    pub fn outcome(&mut self, status: &StatusReport, waited: Duration) -> Option<EditReport> {
        let unchanged = EditReport::unchanged(self.revision);
        let node = &status.node;
        let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        self.newest = self.newest.or_else(|| newest(status, waited_ms));
        // However short the timeout is, the next heartbeat is awaited.
        let is_cut_off = status.master.is_none() && !status.quorum.ok;
        let is_over = waited >= self.timeout && (is_cut_off || waited_ms >= status.dead_after_ms);
        let (code, why) = if status.revision != self.revision {
            (
                Code::RejectedRevisionMoved,
                format!("cluster.yaml is at revision {} now", status.revision),
            )
        } else if self.newest.is_some_and(|newest| order(&status.committed) >= newest) {
            return Some(unchanged);
        } else if is_over {
            let why = format!(
                "no master or majority confirms revision {} of {node}, so it may be out of date; \
                 try another node",
                self.revision
            );
            (Code::RejectedNotMaster, why)
        } else {
            return None;
        };
        let outcome = EditVerdict::Rejected.into();
        let reason = Some(code.into());
        let message = format!("nothing was changed: {why}");
        Some(EditReport { outcome, reason, message, revision: None, ..unchanged })
    }
}

/// The newest position of any node, if the master or a majority was heard in the last `within_ms`.
fn newest(status: &StatusReport, within_ms: u64) -> Option<(u64, u64)> {
    let is_fresh = |peer: &PeerReport| peer.last_heard_ms.is_some_and(|ago| ago < within_ms);
    let is_master = |id: &str| status.master.as_ref().is_some_and(|master| master.id == id);
    let mut newest = order(&status.accepted);
    let mut voters = status.quorum.have;
    let mut has_master = is_master(&status.node) && status.lease_left_ms.is_some_and(|it| it > 0);
    for peer in status.peers.iter().filter(|peer| peer.heard && peer.votes()) {
        match &peer.position {
            Some(position) if is_fresh(peer) => {
                newest = newest.max(order(position));
                has_master |= is_master(&peer.id);
            }
            _ => voters = voters.saturating_sub(1),
        }
    }
    (has_master || voters >= status.quorum.need).then_some(newest)
}

fn order(position: &PositionReport) -> (u64, u64) {
    (position.term, position.version)
}
