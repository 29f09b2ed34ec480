//! Reports the state of the connections with each peer, for commands such as `quorate status`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_protocol::types::NodeId;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::control::LinkState;
use quorate_wire::findings::SelfReport;
use quorate_wire::words::Dialing;

use super::NetworkState;
use crate::link_condition::LinkCondition;
use crate::outbound::PeerLink;
use crate::peer_info::PeerInfo;

/// The state of the connections between this node and one peer.
#[derive(Clone, Debug, Default)]
pub struct ConnectionStatus {
    /// A description of the state of this node's outgoing connection to the peer.
    pub link: String,
    pub link_state: LinkState,
    /// Whether the peer's connection to this node is open.
    pub is_calling: bool,
    /// The information that the peer has reported about itself.
    pub peer_info: PeerInfo,
    /// The address that the peer advertises, if it differs from the address in cluster.yaml.
    pub says: Option<String>,
    /// The address that an operator has given for the peer, if it differs from the address in
    /// cluster.yaml.
    pub told: Option<String>,
    /// The `host:port` that was dialed for the current outgoing connection.
    pub reached: Option<String>,
    /// The IP address that `reached` resolved to.
    pub reached_ip: Option<IpAddr>,
    /// Which side opened the TCP connections, or `None` unless both directions are connected.
    pub dialing: Option<Dialing>,
    /// The reason why dialing the peer failed. It is set only if the peer then had to open the
    /// connection itself (a callback).
    pub dial_failure: Option<String>,
}

impl ConnectionStatus {
    /// Returns whether this node can send messages to the peer.
    pub fn is_connected(&self) -> bool {
        self.link_state == LinkState::Connected
    }
}

impl NetworkState {
    /// Returns the state of the connections with each peer in both directions, and what the peer
    /// has reported about itself.
    pub(crate) fn connections(&self) -> BTreeMap<NodeId, ConnectionStatus> {
        let inbound = lock(&self.inbound);
        let inbound_is_callback: BTreeMap<NodeId, bool> =
            inbound.iter().map(|(peer, session)| (peer.clone(), session.is_callback)).collect();
        drop(inbound);

        let mut statuses = BTreeMap::new();
        for (peer, link) in lock(&self.links).iter() {
            let status = self.connection_status(link, inbound_is_callback.get(peer).copied());
            statuses.insert(peer.clone(), status);
        }
        statuses
    }

    /// Returns the state of the connections with the peer of `link`.
    ///
    /// `inbound_is_callback` tells who opened the TCP connection on which the peer sends to this
    /// node:
    ///
    /// - `Some(true)`: this node, at the peer's request;
    /// - `Some(false)`: the peer;
    /// - `None`: there is no such connection.
    fn connection_status(
        &self,
        link: &PeerLink,
        inbound_is_callback: Option<bool>,
    ) -> ConnectionStatus {
        let listed_address = link.listed_address();
        let reached = link.dialed_address();
        let operator_address = link.operator_address();

        let dialing = match (link.is_by_callback(), inbound_is_callback) {
            // The peer has opened both TCP connections.
            (true, Some(_)) => Some(Dialing::Peer),
            // This node has opened both TCP connections.
            (false, Some(true)) if reached.is_some() => Some(Dialing::ThisNode),
            // Each side has opened its own connection.
            (false, Some(false)) if reached.is_some() => Some(Dialing::Both),
            // At least one direction is not connected.
            (_, Some(_) | None) => None,
        };

        let dial_failure = link.dial_failure();
        let reached_ip = link.dialed().map(|(_, target)| target.ip().to_canonical());
        let LinkCondition { state: link_state, description } = link.condition();
        let peer_info = self.peer_directory.of(&link.peer);
        let advertised = peer_info.address.clone().filter(|address| **address != *listed_address);

        ConnectionStatus {
            link: description,
            link_state,
            is_calling: inbound_is_callback.is_some(),
            peer_info,
            says: advertised,
            told: operator_address.map(|address| address.to_string()),
            reached: reached.map(|address| address.to_string()),
            reached_ip,
            dialing,
            dial_failure,
        }
    }

    /// Returns the problems that each connected peer has reported about itself. Of a peer that has
    /// disconnected, only a refused kill remains.
    pub(crate) fn self_reports(&self) -> BTreeMap<String, SelfReport> {
        let mut reports = BTreeMap::new();
        for (peer, finding) in lock(&self.refused_kills).iter() {
            let report = SelfReport { findings: vec![finding.clone()], ..SelfReport::default() };
            reports.insert(peer.to_string(), report);
        }
        for session in lock(&self.inbound).values() {
            if let Some(report) = lock(&session.self_report).clone() {
                reports.insert(session.peer.to_string(), report);
            }
        }
        reports
    }

    /// Remembers whether `report`, the latest from `peer`, has a finding about a refused kill.
    pub(crate) fn note_refused_kill(&self, peer: &NodeId, report: &SelfReport) {
        let mut refused_kills = lock(&self.refused_kills);
        match report.findings.iter().find(|it| it.is(Code::KillRefused)) {
            Some(finding) => refused_kills.insert(peer.clone(), finding.clone()),
            None => refused_kills.remove(peer),
        };
    }
}
