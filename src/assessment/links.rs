//! Checks that every node receives messages from every voter, and finds the probable cause of each
//! broken link.

use quorate_settings::names::listed;
use quorate_wire::codes::Code;
use quorate_wire::control::{LinkState, PeerReport};
use quorate_wire::findings::Finding;

use super::Assessment;
use super::connectivity::Connectivity;
use super::voters::DISABLING;

impl<'a> Assessment<'a> {
    /// Adds findings about unreachable nodes, broken links and deviating clocks.
    pub(super) fn check_links(&mut self) {
        let connectivity = Connectivity::of(self.status);
        self.check_isolation();
        let deviant = self.check_clocks();

        // If no node at all receives messages from a peer, add a single finding about that peer.
        // Collect the other peers in `senders`, whose links are checked one by one.
        let mut senders = Vec::new();
        for peer in self.peers() {
            if self.is_silent(peer, &connectivity) {
                self.add_silent_node(peer);
            } else {
                senders.push(peer.id.as_str());
            }
        }

        senders.push(&self.status.node);
        self.check_receivers(&senders, &deviant, &connectivity);
    }

    /// Returns whether `peer` is silent, which means that no node receives messages from it.
    /// Returns false if the likely reason is that this node's own port is blocked.
    fn is_silent(&self, peer: &PeerReport, connectivity: &Connectivity) -> bool {
        // If this node can connect to the peer but the peer cannot connect back, this node's own
        // port is probably blocked. So do not call the peer silent unless another voter can confirm
        // it.
        //
        // For such a confirmation, another voter must be reachable. The peer must be a voter too,
        // because nodes do not report whether they hear observers.
        let has_second_opinion = peer.votes() && !self.is_alone();
        if cannot_connect_back(peer) && !has_second_opinion {
            return false;
        }

        connectivity.is_silent(&peer.id)
    }

    /// Adds the finding that no node receives messages from `peer`.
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

        // Look for the cause on the peer first, and then on this node. If this node's identity is
        // in doubt, for example after a rollback of its disk, it stops exchanging messages. Even a
        // healthy peer then appears silent.
        let own_identity = self.find_on(&self.status.node, &[Code::IdentityDoubted]);
        let cause = self.find_on(&peer.id, &DISABLING).or(own_identity);
        self.add(finding.on(&peer.id).because(cause));
    }

    /// Adds a finding for each node that receives no messages from one or more of the `senders`.
    ///
    /// `deviant` lists the nodes whose clocks run too fast or too slow. Messages between these
    /// nodes and the others are discarded on purpose, which does not count as a dead link.
    fn check_receivers(&mut self, senders: &[&str], deviant: &[&str], connectivity: &Connectivity) {
        let own = self.status.node.as_str();
        // The links that have been reported as dead so far, as (receiver, sender).
        let mut dead_links = Vec::new();

        for receiver in std::iter::once(own).chain(self.peers().map(|it| it.id.as_str())) {
            // Skip a peer whose clock runs too fast or too slow. That peer ignores the messages of
            // all other nodes, so its links would look dead even though they work.
            let is_peer = receiver != own;
            if is_peer && deviant.contains(&receiver) {
                continue;
            }

            let mut missing = senders.to_vec();
            missing.retain(|id| connectivity.receives(receiver, id) == Some(false));
            if is_peer {
                // Drop the senders for which the peer's report proves nothing. The report does not
                // cover observers. And the peer deliberately ignores nodes whose clocks run too
                // fast or too slow (`deviant`), even if the link works.
                missing.retain(|id| connectivity.voters.contains(*id) && !deviant.contains(id));
            }
            if missing.is_empty() {
                continue;
            }

            // Check whether the opposite direction of this link has already been reported as dead.
            // If so, `add_dead_link` can name that earlier finding as the cause of the new one.
            let reverse = match missing[..] {
                [sender] if dead_links.contains(&(sender, receiver)) => Some(sender),
                _ => None,
            };

            self.add_dead_link(receiver, &missing, reverse);
            dead_links.extend(missing.iter().map(|sender| (receiver, *sender)));
        }
    }

    /// Adds a finding if this node itself seems to be cut off from the network. That is assumed if
    /// it receives messages from no other voter, and one of the following holds:
    ///
    /// - Its network interface has no carrier.
    /// - There are several other voters, and none of their machines responds at all.
    fn check_isolation(&mut self) {
        if self.status.quorum.ok || !self.is_alone() {
            return;
        }

        let node = &self.status.node;
        let no_carrier = self.find_on(node, &[Code::NoCarrier]);

        // Any response from another machine, even a refusal, shows that this node's network works.
        let reaches_a_machine = self.voters().any(|it| {
            cannot_connect_back(it)
                || is_known_to_be_down(it)
                || it.link_state == LinkState::OtherProtocol
        });

        // Suspect this node's own network only if it has lost contact with several voters. If there
        // is only one other voter, the fault could just as well be on that voter's side.
        let has_lost_several = self.voters().count() > 1 && !reaches_a_machine;

        if no_carrier.is_some() || has_lost_several {
            let message = format!("{node} receives nothing from any other voter");
            let advice = format!("check the network of {node} first");
            let cause = no_carrier.or(self.find_on(node, &DISABLING));
            self.add(Finding::outage(Code::NoQuorum, message, advice).on(node).because(cause));
        }
    }

    /// Adds a finding for each voter whose clock runs at a different rate, and returns these
    /// voters. If several voters are reachable and all of them seem to deviate, this node's own
    /// clock is blamed instead.
    fn check_clocks(&mut self) -> Vec<&'a str> {
        let reachable = self.voters().filter(|it| it.heard);
        let deviant = reachable.clone().filter(|it| it.clock_deviant).map(|it| it.id.as_str());
        let mut deviant: Vec<_> = deviant.collect();
        if deviant.len() > 1 && deviant.len() == reachable.count() {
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

    /// Adds the finding that `receiver` gets no messages from `senders`. Senders connect to the
    /// receiver, so the usual advice is to open the receiver's port in the firewall.
    ///
    /// `reverse` is set if there is only one sender, and the link from `receiver` back to that
    /// sender has already been reported as dead. It holds the sender's name.
    fn add_dead_link(&mut self, receiver: &str, senders: &[&str], reverse: Option<&str>) {
        let status = self.status;
        // `peer` is `None` if the receiver is this node.
        let peer = status.peers.iter().find(|it| it.id == receiver);
        let message = format!("{receiver} receives nothing from {}", listed(senders));

        // A newly established link briefly works in one direction only, which is not a fault.
        let mut ends =
            status.peers.iter().filter(|it| it.id == receiver || senders.contains(&it.id.as_str()));
        let is_new = ends.any(|it| it.heard && !self.is_settled(it));

        let advice = match peer {
            Some(peer) if senders.contains(&status.node.as_str()) => remedy(peer),
            Some(peer) => open_port(receiver, Some(&peer.address)),
            None => open_port(receiver, None),
        };
        let finding = if peer.is_some() && is_new {
            Finding::expected(Code::LinkDead, format!("{message} yet"), "wait a moment")
        } else {
            Finding::fault(Code::LinkDead, message, advice)
        };

        // Look for a cause, in this order:
        //
        // 1. A network problem at either end of the link.
        // 2. A fault that keeps a sender from sending at all.
        // 3. The finding that the same link is dead in the opposite direction.
        let network_codes = [Code::NoCarrier, Code::OtherAddress];
        let cause =
            [receiver].iter().chain(senders).find_map(|id| self.find_on(id, &network_codes));
        let cause = cause.or(senders.iter().find_map(|id| self.find_on(id, &DISABLING)));
        let cause = cause.or(reverse.and_then(|id| self.find_on(id, &[Code::LinkDead])));
        self.add(finding.on(receiver).because(cause));
    }
}

/// Returns whether the peer's machine responds, but its daemon is not running.
pub(super) fn is_known_to_be_down(peer: &PeerReport) -> bool {
    matches!(peer.link_state, LinkState::Refused | LinkState::Closed)
}

/// Returns whether the peer accepts this node's connections, but cannot open a connection to this
/// node.
fn cannot_connect_back(peer: &PeerReport) -> bool {
    !peer.heard && peer.link_state == LinkState::Connected && !peer.said.is_calling
}

/// Returns the advice to open the port of node `id`, or to correct its address.
fn open_port(id: &str, address: Option<&str>) -> String {
    let port = address.and_then(|it| it.rsplit(':').next());
    let port = port.map_or("the port of quorate".to_owned(), |port| format!("port {port}"));
    format!("open {port} on {id}, or correct its address: quorate node set {id} address=HOST:PORT")
}

/// Returns advice on what to do when this node's messages do not reach `peer`.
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
        LinkState::OtherProtocol => {
            format!("the releases do not work together: see upgrade.md ({link})")
        }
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
