//! Tells a copy that is being fed from one that has stalled (R332).
//!
//! A copy that is made now and then is nearly always behind a busy master. A move that an operator
//! has asked for therefore waits for such a copy, first while the services run, and again after
//! they have stopped. The wait ends when the copy is overdue, judged by how long its last advance
//! took.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

/// How much longer than the last time a copy may take to advance, and still count as being fed.
pub(crate) const FEED_PATIENCE: Duration = Duration::from_secs(20);
/// The longest `Feed::delay` that counts. A longer one was an interruption.
const DELAY_MAX: Duration = Duration::from_mins(1);

/// How the positions of the other voters advance. Only the last master keeps track of that.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Feeds(BTreeMap<NodeId, Feed>);

#[derive(Clone, Copy, Hash, Debug)]
struct Feed {
    /// The last position that the voter has reported.
    position: u64,
    /// When this node first saw `position`.
    changed: Moment,
    /// Since when the copy has been behind the master at this position.
    behind_since: Option<Moment>,
    /// How long the copy had been behind when it last advanced.
    delay: Duration,
}

impl Feeds {
    pub(super) fn last_change_of(&self, id: &NodeId) -> Option<Moment> {
        self.0.get(id).map(|feed| feed.changed)
    }
}

impl NodeState {
    /// Compares the voters' positions with that of this node, if it is or was the last master.
    pub(super) fn watch_feeds(&mut self, now: Moment) {
        let mut feeds = core::mem::take(&mut self.last_master.feeds.0);
        let Some(own) = self.last_master.known.as_ref().filter(|it| it.master == self.me) else {
            return;
        };

        for voter in self.other_voters() {
            let Some(position) = self.heard(voter, now).and_then(|it| it.presence.freshness) else {
                continue;
            };
            let first = Feed { position, changed: now, behind_since: None, delay: Duration::ZERO };
            let feed = feeds.entry(voter.id.clone()).or_insert(first);

            if position != feed.position {
                let waited = feed.behind_since.map(|since| now.waited_since(since));
                *feed = Feed { delay: waited.unwrap_or(feed.delay).min(DELAY_MAX), ..first };
            }
            if self.credited(&voter.id, position) < own.value {
                feed.behind_since.get_or_insert(now);
            } else {
                feed.behind_since = None;
            }
        }
        self.last_master.feeds.0 = feeds;
    }

    /// Returns whether a wait that began at `since` goes on for the copy of node `id`. It does
    /// while the copy is behind, and at most `patience` later than the last time.
    pub(crate) fn is_catching_up(
        &self,
        id: &NodeId,
        since: Moment,
        patience: Duration,
        now: Moment,
    ) -> bool {
        let Some(feed) = self.last_master.feeds.0.get(id) else { return false };
        let Some(behind_since) = feed.behind_since else { return false };

        // The copy that is under way at `since` may lack a write, but the next one has it.
        let limit = patience + feed.delay;
        now.waited_since(behind_since) < limit
            && now.waited_since(since) < limit * 2
            && self.keeps(Rule::AskedMoveAwaitsCopy)
    }
}
