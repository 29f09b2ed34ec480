//! Chooses the level at which an event of the election is logged. The event itself keeps its
//! severity in the history and for subscribers.
//!
//! | event | level |
//! |---|---|
//! | a step of a change that has a line of its own, such as a vote request | debug |
//! | the silence of a peer that has disconnected cleanly | debug |
//! | a loss of quorum | a warning at once if a peer has just failed, otherwise when it lasts |
//! | a recovery | info if the fault was logged, otherwise debug |
//! | any other | that of its severity |

use std::collections::BTreeSet;
use std::time::Duration;

use log::Level;
use quorate_network::transient::{SETTLE_WITHIN, START_WITHIN, Transient, info_if};
use quorate_protocol::effects::{ChangeReason, Event};
use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;

use crate::events::describe;

/// Two events that are less than this apart count as one change.
const SAME_CHANGE_WITHIN: Duration = Duration::from_secs(1);

/// What the log has shown so far, as far as it determines the level of later events.
#[derive(Debug, Default)]
pub(crate) struct LogLevels {
    /// The number of times that this node has run for election since the last change of master.
    attempts: u32,
    /// The peers whose silence was logged as a warning.
    failed_peers: BTreeSet<NodeId>,
    last_peer_failure: Option<Deadline>,
    last_demotion: Option<Deadline>,
    missing_quorum: Transient,
    has_had_quorum: bool,
}

impl LogLevels {
    /// Returns the level for `event`, or `None` if its severity decides. `has_left` tells whether a
    /// peer has disconnected cleanly.
    pub(crate) fn of(
        &mut self,
        event: &Event,
        has_left: impl Fn(&NodeId) -> bool,
    ) -> Option<Level> {
        match event {
            // A node without a majority keeps running for election. Only its first failure is
            // logged at info level.
            Event::Standing { .. } => {
                self.attempts = self.attempts.saturating_add(1);
                Some(Level::Debug)
            }
            Event::ElectionFailed { .. } => Some(info_if(self.attempts <= 1)),
            Event::Won { .. } | Event::DocumentCommitted { .. } => Some(Level::Debug),
            Event::Elected { .. } => {
                self.attempts = 0;
                None
            }
            Event::MasterChanged { reason, .. } => {
                self.attempts = 0;
                // `Elected` and `Demoted` describe a change on this node.
                let is_own = matches!(reason, ChangeReason::ElectedHere | ChangeReason::Stopped(_));
                Some(info_if(!is_own))
            }

            Event::Demoted { .. } => {
                self.last_demotion = Some(Deadline::now());
                None
            }
            Event::StopConfirmed { .. } => {
                let was_slow = self.last_demotion.take().is_some_and(|at| !is_recent(at));
                Some(info_if(was_slow))
            }

            Event::PeerChanged { peer, is_heard: false } if has_left(peer) => Some(Level::Debug),
            Event::PeerChanged { peer, is_heard: false } => {
                self.failed_peers.insert(peer.clone());
                self.last_peer_failure = Some(Deadline::now());
                None
            }
            Event::PeerChanged { peer, is_heard: true } => {
                Some(info_if(self.failed_peers.remove(peer)))
            }

            Event::QuorumChanged { has_quorum: false, .. } => {
                if self.last_peer_failure.is_some_and(is_recent) {
                    self.missing_quorum = Transient::Logged;
                    return None;
                }
                Some(Level::Debug)
            }
            Event::QuorumChanged { has_quorum: true, .. } => {
                self.has_had_quorum = true;
                Some(info_if(self.missing_quorum.end()))
            }

            Event::Compared { .. }
            | Event::DataLost(_)
            | Event::HearingChanged { .. }
            | Event::HandoverBegun { .. }
            | Event::HandoverCalledOff { .. }
            | Event::Alarm(_) => None,
        }
    }

    /// Records that only `have` voters are reachable, of the `need` that make a quorum. Logs a
    /// warning if that has lasted, and has not been logged yet.
    pub(crate) fn note_missing_quorum(&mut self, have: usize, need: usize) {
        let period = if self.has_had_quorum { SETTLE_WITHIN } else { START_WITHIN };
        if self.missing_quorum.has_just_outlasted(period) {
            let event = Event::QuorumChanged { has_quorum: false, have, need };
            log::warn!("{}", describe(&event).message);
        }
    }
}

fn is_recent(time: Deadline) -> bool {
    !time.plus(SAME_CHANGE_WITHIN).has_passed()
}
