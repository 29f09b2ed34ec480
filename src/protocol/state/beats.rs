//! When a node that is not master reports its state to its peers.
//!
//! It does so once per heartbeat. While it follows a master and has no news it does so less often,
//! and in steps that a heartbeat causes anyway.

use core::time::Duration;

use crate::data::message::{Message, PeerState};
use crate::data::types::Moment;
use crate::state::node_state::NodeState;

/// The schedule of the reports.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Beats {
    last: Option<SentBeat>,
}

#[derive(Clone, Debug, Hash)]
struct SentBeat {
    at: Moment,
    /// The reported state, without anything that changes with time alone.
    content: PeerState,
    /// Whether the report asked a node to end its hold-off.
    has_request: bool,
}

impl SentBeat {
    fn is_younger_than(&self, age: Duration, now: Moment) -> bool {
        !now.has_surely_reached(self.at.after(age))
    }
}

impl Beats {
    /// Sends the node's state if that is due, to all but the master, which gets acknowledgements.
    pub(crate) fn send_if_due(&mut self, voter: &mut NodeState, now: Moment) {
        let heartbeat = voter.timing().heartbeat();
        if self.last.as_ref().is_some_and(|last| last.is_younger_than(heartbeat, now)) {
            return;
        }
        let presence = voter.presence(now);
        let content = PeerState {
            age: Duration::ZERO,
            reading: Moment::default(),
            outlook: None,
            ..presence.clone()
        };
        let has_request = voter.wanted_online.is_some();
        if let Some(interval) = relaxed(voter, now)
            && let Some(last) = &self.last
            && last.content == content
            && last.has_request == has_request
            && last.is_younger_than(interval - heartbeat / 2, now)
        {
            return;
        }
        self.last = Some(SentBeat { at: now, content, has_request });
        let master = voter.running_promise(now).map(|promise| promise.holder.clone());
        for to in voter.peer_names().iter().filter(|to| Some(*to) != master.as_ref()) {
            let echo = voter.peers.echo_for(to, now);
            voter.send(to, Message::Beat(PeerState { echo, ..presence.clone() }));
        }
    }

    /// The latest time for the next report.
    pub(crate) fn deadline(&self, voter: &NodeState, now: Moment) -> Moment {
        let heartbeat = voter.timing().heartbeat();
        let interval = relaxed(voter, now).map_or(heartbeat, |interval| interval + heartbeat / 2);
        self.last.as_ref().map_or(now, |last| last.at.after(interval))
    }
}

/// The interval between reports without news, if it is longer than a heartbeat now.
fn relaxed(voter: &NodeState, now: Moment) -> Option<Duration> {
    let timing = voter.timing();
    let interval = timing.beat_interval();
    let is_following = voter.running_promise(now).is_some();
    if is_following && interval > timing.heartbeat() { Some(interval) } else { None }
}
