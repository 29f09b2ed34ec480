//! Handles the monitoring requests that arrive from other nodes, or from this node itself.
//! Everything here runs on the caller's thread.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::bounded;
use quorate_node::peer_requests::{ANSWER_LIMIT, NO_MASTER};
use quorate_protocol::text::Name;
use quorate_protocol::types::NodeId;
use quorate_system::thread::lock;

use crate::daemon::event_loop::LoopInput;
use crate::daemon::link::{LinkAnswer, LinkRequest};
use crate::daemon::received_beats::ReceivedBeat;
use crate::daemon::requests::log_secret_files;
use crate::daemon::service::Monitor;
use crate::daemon::{check, periodic_sends, relay};

impl Monitor {
    /// Handles a request from `peer`. Returns the response and its payload, or `None` for a message
    /// that needs no response.
    pub(super) fn answer(
        &self,
        peer: &NodeId,
        request: LinkRequest,
        bytes: &[u8],
    ) -> Option<(LinkAnswer, Vec<u8>)> {
        let answer = match request {
            LinkRequest::Observations(batch) => {
                let changes = self.receive(&peer.as_str().into(), batch.bounded());
                if !changes.is_empty() {
                    self.try_send_input(LoopInput::PeerChanged(changes));
                }
                self.receive_beats(bytes);
                return None;
            }
            LinkRequest::Receipt(receipt) => {
                self.try_send_input(LoopInput::PeerSent(receipt));
                return None;
            }
            LinkRequest::Command(command) => {
                let (client, answer) = bounded(1);
                self.try_send_input(LoopInput::Command(command, client));
                let answer = answer.recv_timeout(ANSWER_LIMIT);
                answer.unwrap_or_else(|_| LinkAnswer::Unavailable(NO_MASTER.into()))
            }
            LinkRequest::Permit { term, attempt } => self.permit(peer, term, attempt),
            LinkRequest::PeriodicSend { term, periodic, reach_within_ms } => {
                let limit = reach_within_ms.map(Duration::from_millis);
                let done = self.send_periodic(term, peer, &periodic, limit);
                done.map_or_else(LinkAnswer::Unavailable, |()| LinkAnswer::Done)
            }
            LinkRequest::Probe(name) => self.answer_probe(peer, &name, bytes),
            LinkRequest::Record { position, revision } => {
                return Some(relay::answer(self, position, revision));
            }
            LinkRequest::Forward(command) => {
                let answer = self.ask_master(&LinkRequest::Command(command), ANSWER_LIMIT);
                answer.map_or_else(LinkAnswer::Unavailable, |(answer, _)| answer)
            }
            LinkRequest::Via { to, request } => self.pass_on(peer, &to, request),
            LinkRequest::PassedOn { node, request } => self.answer_passed_on(peer, &node, *request),
            LinkRequest::MissingSecrets => LinkAnswer::Obstacles(self.missing_secrets()),
            LinkRequest::Stopping => {
                self.watch.roster().note_stop(peer.as_str(), self.now().local);
                LinkAnswer::Noted
            }
            LinkRequest::Quorum(alert) => LinkAnswer::Quorum(self.merge_quorum_alert(*alert)),
            LinkRequest::History => {
                return Some((LinkAnswer::History, self.history().answer(bytes, self.now().wall)));
            }
        };
        Some((answer, Vec::new()))
    }

    /// Stores the beats in the `payload` of a batch of probe results.
    fn receive_beats(&self, payload: &[u8]) {
        if payload.is_empty() {
            return;
        }

        // The beats are only displayed, so an unreadable list is simply ignored.
        let beats: Vec<(Name, ReceivedBeat)> = serde_json::from_slice(payload).unwrap_or_default();
        let mut known = lock(&self.received_beats);
        for (name, beat) in beats {
            known.store(&name, beat);
        }
    }

    /// Probes the check `name` for `peer`. `body` is the cluster.yaml that defines the check.
    fn answer_probe(&self, peer: &NodeId, name: &str, body: &[u8]) -> LinkAnswer {
        let body = String::from_utf8_lossy(body);
        let settings = match self.settings_with(&body, name) {
            Ok(settings) => settings,
            Err(why) => return LinkAnswer::Refused(why),
        };
        let check = settings.check(name).expect("these settings have the check");

        // Log which secret files the probe uses. If the request comes from this node, `probe_now`
        // has already done that.
        if peer != self.driver.name() {
            log_secret_files(&settings, check, &format!("a client of {peer}"));
        }

        let result = check::run(check, &self.probe_context()).bounded();
        self.try_send_input(LoopInput::Tested(Arc::clone(check), result.outcome));
        LinkAnswer::Probed(result)
    }

    /// Relays `request` from the node `from` to the node `to`, and returns the response.
    fn pass_on(&self, from: &NodeId, to: &str, request: Box<LinkRequest>) -> LinkAnswer {
        let request = LinkRequest::PassedOn { node: from.as_str().into(), request };
        let answer = self.ask(to, &request, &[], periodic_sends::ANSWER_LIMIT);
        answer.map_or_else(LinkAnswer::Unavailable, |(answer, _)| answer)
    }

    /// Handles a request from `node` that `peer` has relayed. It is refused unless `peer` is a
    /// voter and the request is about sending messages.
    fn answer_passed_on(&self, peer: &NodeId, node: &str, request: LinkRequest) -> LinkAnswer {
        let is_voter = self.other_voters().iter().any(|it| **it == *peer.as_str());
        let is_about_sending = matches!(
            request,
            LinkRequest::Permit { .. } | LinkRequest::Receipt(_) | LinkRequest::PeriodicSend { .. }
        );

        if is_voter
            && is_about_sending
            && let Some(node) = NodeId::new(node)
        {
            // Always respond, because the relaying node `peer` waits for a response. If the request
            // normally gets none, as with a delivery receipt, send `Noted`.
            return self
                .answer(&node, request, &[])
                .map_or(LinkAnswer::Noted, |(answer, _)| answer);
        }
        LinkAnswer::Refused(format!("{peer} may not relay this request"))
    }
}
