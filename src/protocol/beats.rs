//! When a node that is not master reports its state to its peers.
//!
//! It does so once per heartbeat. While it follows a master and has no news it does so less often,
//! and in steps that a heartbeat causes anyway.

use core::time::Duration;

use crate::message::{Message, PeerState};
use crate::node_state::NodeState;
use crate::types::Moment;

/// The last report: its time, and its content without anything that changes with time alone.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Beats(Option<(Moment, PeerState, bool)>);

impl Beats {
    /// Sends the node's state if that is due, to all but the master, which gets acknowledgements.
    pub(crate) fn send_if_due(&mut self, voter: &mut NodeState, now: Moment) {
        let heartbeat = voter.timing().heartbeat();
        let is_within = |at: &Moment, span| !now.has_surely_reached(at.after(span));
        if self.0.as_ref().is_some_and(|(at, ..)| is_within(at, heartbeat)) {
            return;
        }
        let presence = voter.presence(now);
        let (age, reading, outlook) = Default::default();
        let content = PeerState { age, reading, outlook, ..presence.clone() };
        let has_request = voter.wanted_online.is_some();
        if let (Some(interval), Some((at, last, had_request))) = (relaxed(voter, now), &self.0)
            && (last, *had_request) == (&content, has_request)
            && is_within(at, interval - heartbeat / 2)
        {
            return;
        }
        self.0 = Some((now, content, has_request));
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
        self.0.as_ref().map_or(now, |(at, ..)| at.after(interval))
    }
}

/// The interval between reports without news, if it is longer than a heartbeat now.
fn relaxed(voter: &NodeState, now: Moment) -> Option<Duration> {
    let timing = voter.timing();
    voter.running_promise(now)?;
    Some(timing.beat_interval()).filter(|interval| *interval > timing.heartbeat())
}
