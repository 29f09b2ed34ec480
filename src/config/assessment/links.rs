//! Whether every node receives messages from every voter, and the probable cause where it does not.

use super::Assessment;
use super::connectivity::Connectivity;
use super::voters::DISABLING;
use crate::settings::names::listed;
use crate::wire::codes::Code;
use crate::wire::control::{LinkState, PeerReport};
use crate::wire::findings::Finding;

impl<'a> Assessment<'a> {
    pub(super) fn check_links(&mut self) {
        let connectivity = Connectivity::of(self.status);
        self.check_isolation();
        let deviant = self.check_clocks();
        let mut speakers = Vec::new();
        for peer in self.peers() {
            if self.is_silent(peer, &connectivity) {
                self.add_silent_node(peer);
            } else {
                speakers.push(peer.id.as_str());
            }
        }
        speakers.push(&self.status.node);
        self.check_listeners(&speakers, &deviant, &connectivity);
    }

    /// Whether no node hears `peer`, for another reason than a closed port of this node.
    fn is_silent(&self, peer: &PeerReport, connectivity: &Connectivity) -> bool {
        // If another voter does not hear it either, the port of this node is not the cause.
        let is_confirmed = peer.votes() && !self.is_alone();
        if is_shut_out(peer) && !is_confirmed {
            return false;
        }
        connectivity.is_silent(&peer.id)
    }

    fn add_silent_node(&mut self, peer: &PeerReport) {
        let state = match peer.link_state {
            LinkState::Refused | LinkState::Closed => "is down",
            LinkState::WrongKey | LinkState::OtherNode | LinkState::OtherProtocol => "is refused",
            LinkState::Connected
            | LinkState::Unanswered
            | LinkState::Unresolved
            | LinkState::Other => "does not answer",
        };
        let finding =
            Finding::fault(Code::NodeSilent, format!("{} {state}", peer.id), remedy(peer));
        let own = self.find_on(&self.status.node, &[Code::IdentityDoubted]);
        let cause = self.find_on(&peer.id, &DISABLING).or(own);
        self.add(finding.on(&peer.id).because(cause));
    }

    /// Adds a finding for each node that does not hear all `speakers`. The clocks of the nodes in
    /// `deviant` do not count.
    fn check_listeners(
        &mut self,
        speakers: &[&str],
        deviant: &[&str],
        connectivity: &Connectivity,
    ) {
        let own = self.status.node.as_str();
        let mut dead_links = Vec::new();
        for listener in std::iter::once(own).chain(self.peers().map(|it| it.id.as_str())) {
            let mut unheard = speakers.to_vec();
            unheard.retain(|id| connectivity.receives(listener, id) == Some(false));
            if listener != own {
                // Peers report only voters, and none whose clock they cannot rely on.
                if deviant.contains(&listener) {
                    continue;
                }
                unheard.retain(|id| connectivity.voters.contains(*id) && !deviant.contains(id));
            }
            // A link that is dead in both directions has one cause.
            let reverse = match unheard[..] {
                [] => continue,
                [speaker] if dead_links.contains(&(speaker, listener)) => Some(speaker),
                _ => None,
            };
            self.add_dead_link(listener, &unheard, reverse);
            dead_links.extend(unheard.iter().map(|speaker| (listener, *speaker)));
        }
    }

    /// A node that no other voter reaches, although none is known to be down, is cut off itself.
    fn check_isolation(&mut self) {
        if self.status.quorum.ok || !self.is_alone() {
            return;
        }
        let node = &self.status.node;
        let carrier = self.find_on(node, &[Code::NoCarrier]);
        let reaches_a_machine = self.voters().any(|it| is_shut_out(it) || is_known_to_be_down(it));
        // With one other voter, either end of the link may be the cause.
        let has_lost_several = self.voters().count() > 1 && !reaches_a_machine;
        if carrier.is_some() || has_lost_several {
            let message = format!("{node} receives nothing from any other voter");
            let advice = format!("check the network of {node} first");
            let cause = carrier.or(self.find_on(node, &DISABLING));
            self.add(Finding::outage(Code::NoQuorum, message, advice).on(node).because(cause));
        }
    }

    /// Returns the nodes whose clocks do not count. If all others deviate, this node's does.
    fn check_clocks(&mut self) -> Vec<&'a str> {
        let heard = self.voters().filter(|it| it.heard);
        let deviant = heard.clone().filter(|it| it.clock_deviant).map(|it| it.id.as_str());
        let mut deviant: Vec<_> = deviant.collect();
        if deviant.len() > 1 && deviant.len() == heard.count() {
            deviant = vec![&self.status.node];
        }
        for id in &deviant {
            let message = format!("the clock of {id} runs at a different rate");
            let detail = format!(", so {id} does not count");
            let advice = format!("check the time daemon and the hypervisor of {id}");
            self.add(Finding::fault(Code::ClockOff, message, advice).with_detail(&detail).on(id));
        }
        deviant
    }

    /// A node sends through the connections that it opens, so the closed port is the listener's.
    fn add_dead_link(&mut self, listener: &str, speakers: &[&str], reverse: Option<&str>) {
        let status = self.status;
        let peer = status.peers.iter().find(|it| it.id == listener);
        let message = format!("{listener} receives nothing from {}", listed(speakers));
        // When a connection comes up, every link works in one direction only for a moment.
        let mut ends = status
            .peers
            .iter()
            .filter(|it| it.id == listener || speakers.contains(&it.id.as_str()));
        let is_new = ends.any(|it| it.heard && !self.is_settled(it));
        let advice = match peer {
            Some(peer) if speakers.contains(&status.node.as_str()) => remedy(peer),
            Some(peer) => open_port(listener, Some(&peer.address)),
            None => open_port(listener, None),
        };
        let finding = if peer.is_some() && is_new {
            Finding::expected(Code::LinkDead, format!("{message} yet"), "wait a moment")
        } else {
            Finding::fault(Code::LinkDead, message, advice)
        };
        let causes = [Code::NoCarrier, Code::OtherAddress];
        let cause = [listener].iter().chain(speakers).find_map(|id| self.find_on(id, &causes));
        let cause = cause.or(speakers.iter().find_map(|id| self.find_on(id, &DISABLING)));
        let cause = cause.or(reverse.and_then(|id| self.find_on(id, &[Code::LinkDead])));
        self.add(finding.on(listener).because(cause));
    }
}

/// Its machine answers, but its daemon does not run.
pub(super) fn is_known_to_be_down(peer: &PeerReport) -> bool {
    matches!(peer.link_state, LinkState::Refused | LinkState::Closed)
}

/// It accepts this node's connections, but cannot open any to this node.
fn is_shut_out(peer: &PeerReport) -> bool {
    !peer.heard && peer.link_state == LinkState::Connected && !peer.said.is_calling
}

fn open_port(id: &str, address: Option<&str>) -> String {
    let port = address.and_then(|it| it.rsplit(':').next());
    let port = port.map_or("the port of quorate".to_owned(), |port| format!("port {port}"));
    format!("open {port} on {id}, or correct its address: quorate node set {id} address=HOST:PORT")
}

/// What to do if this node's messages do not reach `peer`.
fn remedy(peer: &PeerReport) -> String {
    let PeerReport { id, address, link, .. } = peer;
    match peer.link_state {
        LinkState::Refused | LinkState::Unanswered if peer.heard => open_port(id, Some(address)),
        LinkState::Refused | LinkState::Closed => format!("start quorate on {id}"),
        LinkState::Unanswered => format!(
            "check that machine and its network; if it has moved, run quorate node set {id} \
             address=HOST:PORT"
        ),
        LinkState::Connected => format!("its daemon hangs, or packets are dropped: check {id}"),
        LinkState::Unresolved => {
            format!("{address} does not resolve here: fix DNS or cluster.yaml")
        }
        LinkState::OtherProtocol => "run releases that share a protocol version".to_owned(),
        LinkState::WrongKey => {
            format!(
                "compare the `key` of both nodes in cluster.yaml with quorate key show ({link})"
            )
        }
        LinkState::OtherNode => {
            format!("it is not the node that cluster.yaml lists: see disaster.md ({link})")
        }
        LinkState::Other => format!("check quorate on {id}, and the network in between ({link})"),
    }
}
