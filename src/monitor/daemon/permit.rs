//! A permit is the master's short-lived permission for a voter to send an alert. It keeps the voter
//! from sending after the master's lease has ended (N8, N9).
//!
//! A voter first *claims* a delivery attempt, and the master grants each claim only once. The voter
//! then renews its permit until the attempt has finished. The master itself needs no permit, and
//! checks its own lease instead.
//!
//! `Permit` is the voter's side of this exchange, and `Monitor::permit` is the master's side.

use std::sync::Mutex;
use std::time::Duration;

use crossbeam_channel::bounded;
use log::Level;
use quorate_alerting::message::Receipt;
use quorate_alerting::record::AttemptId;
use quorate_alerting::sending::dispatch::{PERMIT_MAX, PermitRequest};
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, as_ms};
use quorate_protocol::types::{NodeId, Term};
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::peer_link;

use crate::daemon::event_loop::LoopInput;
use crate::daemon::link::{LinkAnswer, LinkRequest};
use crate::daemon::service::Monitor;

/// How many times a voter asks the master for permission to send before it gives up. Retries are
/// needed because a short-lived permit may already have expired when it arrives.
const PERMIT_TRIES: usize = 3;

/// The master's permission to send messages to providers. It is valid only in one term.
pub(super) struct Permit {
    term: Term,
    /// The master, or `None` if this node is the master.
    master: Option<NodeId>,
    /// The delivery attempt that the permit covers, or `None` for a periodic send.
    attempt: Option<AttemptId>,
    /// When the permit expires, by this node's clock.
    until: Mutex<LocalTime>,
}

impl Permit {
    pub(super) fn new(
        monitor: &Monitor,
        term: Term,
        master: &NodeId,
        attempt: Option<AttemptId>,
    ) -> Self {
        let master = Some(master).filter(|it| *it != monitor.driver.name()).cloned();
        Self { term, master, attempt, until: Mutex::default() }
    }

    /// Returns whether this node may send to the alert provider at this moment. If the master's
    /// permit has expired, first tries to renew it.
    pub(super) fn ensure_valid(&self, monitor: &Monitor) -> bool {
        // The master needs no permit, and checks its own lease.
        if self.master.is_none() {
            return monitor.driver.lease().term_at(clock::now()) == Some(self.term);
        }
        let is_valid = || monitor.now().local < *lock(&self.until);
        is_valid() || (0..PERMIT_TRIES).any(|_| self.renew(monitor) && is_valid())
    }

    /// Returns the voter through which this node reaches the master, or `None` if it uses no relay.
    fn peer(&self, monitor: &Monitor) -> Option<Name> {
        let master = self.master.as_ref()?;
        monitor.relaying_peer().filter(|peer| **peer != *master.as_str())
    }

    /// Sends `receipt`, the outcome of a delivery attempt, to the master through the voter that
    /// relays for this node. Does nothing if this node reaches the master directly, because the
    /// receipt is then sent along with the probe results.
    pub(super) fn pass_on(&self, monitor: &Monitor, receipt: Receipt) {
        let Some(peer) = self.peer(monitor) else { return };
        let Some(master) = &self.master else { return };

        let request = LinkRequest::Receipt(receipt);
        let ask = || monitor.ask_via(&peer, master.as_str(), &request, PERMIT_MAX);
        if !(0..PERMIT_TRIES).any(|_| matches!(ask(), Ok((LinkAnswer::Noted, _)))) {
            log::warn!("cannot report the outcome of a message to {master}, which may repeat it");
        }
    }

    /// Asks the master to extend the permit, and returns whether it has done so.
    pub(super) fn renew(&self, monitor: &Monitor) -> bool {
        self.ask(monitor, self.attempt.map(PermitRequest::Renew))
    }

    /// Requests a permit from the master, and returns whether it was granted.
    pub(super) fn ask(&self, monitor: &Monitor, attempt: Option<PermitRequest>) -> bool {
        let Some(master) = &self.master else { return true };
        let request = LinkRequest::Permit { term: self.term, attempt };
        let answer = match self.peer(monitor) {
            Some(peer) => {
                let requested_at = monitor.now().local;
                let answer = monitor.ask_via(&peer, master.as_str(), &request, PERMIT_MAX);
                answer.map(|(answer, _)| (requested_at, answer))
            }
            None => ask_directly(monitor, master, &request),
        };

        match answer {
            Ok((requested_at, LinkAnswer::Permit { for_ms })) => {
                // The permit is valid for `for_ms`. To be safe, count that time from just before
                // the request was sent. Also use only three quarters of it, because the master's
                // clock may run faster than this node's.
                let span = Duration::from_millis(for_ms).min(PERMIT_MAX) * 3 / 4;
                let until = &mut *lock(&self.until);
                *until = requested_at.after(span).max(*until);
                true
            }
            Ok(_) => false,
            Err(why) => {
                repeated(Level::Info, format!("no permit to send from {master}: {why}"));
                false
            }
        }
    }
}

/// Sends `request` to the master. Returns the time just before the request was sent, and the
/// response.
fn ask_directly(
    monitor: &Monitor,
    master: &NodeId,
    request: &LinkRequest,
) -> Result<(LocalTime, LinkAnswer), String> {
    let mut session = monitor.peers.connect(master)?;
    let requested_at = monitor.now().local;
    let sent = session.send_bytes(&peer_link::encode(request, &[]));
    let frame = sent.and_then(|()| session.receive_bytes(Deadline::after(PERMIT_MAX)));
    let frame = frame.map_err(|error| error.to_string())?;
    let (answer, _) = peer_link::decode(&frame).map_err(|error| error.to_string())?;
    Ok((requested_at, answer))
}

impl Monitor {
    /// Returns the master's response to a voter that requests permission to send.
    pub(super) fn permit(
        &self,
        peer: &NodeId,
        term: Term,
        attempt: Option<PermitRequest>,
    ) -> LinkAnswer {
        // Check that the master has assigned this delivery attempt to `peer`. Only the `monitor`
        // thread knows that, so ask it. A periodic send, such as the heartbeat, has no `attempt`
        // and needs no such check.
        let is_assigned = attempt.is_none_or(|request| {
            let (client, answer) = bounded(1);
            self.try_send_input(LoopInput::Permit(peer.as_str().into(), request, client));
            answer.recv_timeout(PERMIT_MAX) == Ok(true)
        });

        match self.driver.lease().left_at(clock::now()) {
            Some((lease_term, left)) if lease_term == term && is_assigned => {
                LinkAnswer::Permit { for_ms: as_ms(left) }
            }
            _ => LinkAnswer::Refused(format!("{} has nothing for {peer} to send", self.node)),
        }
    }
}
