//! The schedule on which a node that is not master reports its state to its peers (`Beat`
//! messages).
//!
//! By default the node reports once per heartbeat interval. While it follows a master and its state
//! is unchanged, it reports less often. Such a report is sent when the master's heartbeat wakes the
//! node up anyway, which saves a wake-up.

use core::time::Duration;

use crate::data::message::{Message, PeerState};
use crate::data::types::Moment;
use crate::state::node_state::NodeState;

/// Decides when this node sends its next state report.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Beats {
    last: Option<SentBeat>,
}

/// The last report that this node has sent.
#[derive(Clone, Debug, Hash)]
struct SentBeat {
    at: Moment,
    /// The reported state, without the fields that change merely because time passes.
    content: PeerState,
    /// Whether the report asked a peer to end its hold-off. A hold-off is the pause after a
    /// step-down, during which a node does not run for election.
    has_request: bool,
}

impl SentBeat {
    fn is_younger_than(&self, age: Duration, now: Moment) -> bool {
        !now.has_surely_reached(self.at.after(age))
    }
}

impl Beats {
    /// Sends this node's state to its peers if a report is due. The master is skipped, because it
    /// gets the state with each heartbeat acknowledgement.
    pub(crate) fn send_if_due(&mut self, state: &mut NodeState, now: Moment) {
        let heartbeat = state.timing().heartbeat();
        if self.last.as_ref().is_some_and(|last| last.is_younger_than(heartbeat, now)) {
            return;
        }

        let presence = state.presence(now);
        let content = PeerState {
            age: Duration::ZERO,
            reading: Moment::default(),
            outlook: None,
            ..presence.clone()
        };
        let has_request = state.wanted_online.is_some();

        // If the state is unchanged, skip the report until the longer `interval` has passed. The
        // report may go out up to half a heartbeat early. That lets this node send it when the
        // master's heartbeat arrives, and saves a separate wake-up.
        if let Some(interval) = relaxed_interval(state, now)
            && let Some(last) = &self.last
            && last.content == content
            && last.has_request == has_request
            && last.is_younger_than(interval - heartbeat / 2, now)
        {
            return;
        }

        self.last = Some(SentBeat { at: now, content, has_request });
        let master = state.running_promise(now).map(|promise| promise.master.clone());
        for to in state.peer_names().iter().filter(|to| Some(*to) != master.as_ref()) {
            let echo = state.peers.echo_for(to, now);
            state.send(to, Message::Beat(PeerState { echo, ..presence.clone() }));
        }
    }

    /// Returns the latest time at which the next report has to be sent.
    pub(crate) fn deadline(&self, state: &NodeState, now: Moment) -> Moment {
        let heartbeat = state.timing().heartbeat();
        // Compute when the next report is due. While a follower's state is unchanged, it reports at
        // the longer `relaxed_interval`. To save a wake-up, it sends such a report when a heartbeat
        // from the master arrives. The timer is only a fallback, so set it half a heartbeat later.
        let interval =
            relaxed_interval(state, now).map_or(heartbeat, |interval| interval + heartbeat / 2);
        self.last.as_ref().map_or(now, |last| last.at.after(interval))
    }
}

/// Returns the longer interval that applies to unchanged reports while this node follows a master.
/// Returns `None` if the normal heartbeat interval applies.
fn relaxed_interval(state: &NodeState, now: Moment) -> Option<Duration> {
    let timing = state.timing();
    let interval = timing.beat_interval();
    let is_following = state.running_promise(now).is_some();
    if is_following && interval > timing.heartbeat() { Some(interval) } else { None }
}
