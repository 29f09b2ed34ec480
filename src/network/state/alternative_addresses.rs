//! Collects *alternative addresses* of the peers, which are addresses that cluster.yaml does not
//! list. They let this node find a peer that has moved.
//!
//! This node can learn such an address in four ways:
//!
//! - A hello lists it.
//! - The peer connects from it.
//! - The peer answers there when this node dials a different member.
//! - An operator supplies it.
//!
//! A wrong address is harmless, because the peer must prove its key at any address. This node
//! passes working addresses on in its own hellos.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use quorate_protocol::types::{Label, NodeId};
use quorate_settings::address::Address;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::hello::Hello;

use super::NetworkState;
use super::inbound::InboundSession;
use crate::connect::is_link_local;
use crate::outbound::Source;
use crate::session::SessionError;
use crate::tls;

impl NetworkState {
    /// Handles an accepted hello from `peer`. Stores its contents, and learns the addresses in it.
    /// Reports an event if the peer advertises an address that cluster.yaml does not list.
    pub(crate) fn record_hello(&self, peer: &NodeId, hello: &Hello) {
        let has_new_address = self.peer_directory.record_hello(peer, hello, &self.hello);
        self.learn_addresses(hello);
        self.delivery.note_hello();

        // Keep the advertised address as an alternative, if it is usable and differs from the one
        // in cluster.yaml. Otherwise forget what the peer has advertised before.
        let Some(link) = self.link_to(peer) else { return };
        let Some(advertised) = hello.address.as_deref() else {
            link.set_alternative(Source::Member, None);
            return;
        };
        let listed = link.listed_address();
        let is_elsewhere = *advertised != *listed && is_routable_address(advertised);
        link.set_alternative(Source::Member, is_elsewhere.then(|| advertised.into()));

        if is_elsewhere && has_new_address {
            self.delivery.report_event(DaemonEvent::new(
                Code::AddressDiffers,
                format!(
                    "{peer} advertises {advertised}, but cluster.yaml lists {listed}: trying both; \
                     if only the new address works, the master updates cluster.yaml"
                ),
            ));
        }
    }

    /// Learns from `hello` at which addresses its sender reaches the other members.
    ///
    /// This helps when several members have moved. The operator tells this node the new address of
    /// one of them, and that member's hello supplies the addresses of the rest.
    fn learn_addresses(&self, hello: &Hello) {
        let links = lock(&self.links);
        for (node, place) in hello.places.iter().filter(|(_, place)| is_routable_address(place)) {
            if let Some(link) = links.get(node) {
                link.set_alternative(Source::Others, Some(place.as_str().into()));
            }
        }
    }

    /// Guesses an alternative address for a peer that advertises none. The guess combines the IP
    /// address that the peer connected from with the peer's port in cluster.yaml.
    ///
    /// No guess is made for a peer behind NAT, whose connections come from the NAT router's
    /// address. None is made for a link-local address either, because members on other links could
    /// not use it.
    pub(crate) fn guess_address_from_source(&self, caller: &InboundSession) {
        let InboundSession { peer, hello, source, is_callback, .. } = caller;
        let is_behind_nat = hello.source.is_some_and(|own| own != source.ip());
        if hello.address.is_some() || *is_callback || is_behind_nat || is_link_local(source.ip()) {
            return;
        }

        let Some(link) = self.link_to(peer) else { return };
        // If cluster.yaml lists a host name, there is no need to guess the peer's address, because
        // the name is resolved again for each attempt.
        let Ok(listed) = link.listed_address().parse::<SocketAddr>() else { return };

        let guess = SocketAddr::new(source.ip().to_canonical(), listed.port());
        link.set_alternative(Source::Others, (guess != listed).then(|| guess.to_string().into()));
    }

    /// Handles the case that this node has dialed one member at `place`, but a different member has
    /// answered with its own key. If the member that answered is not connected, `place` becomes one
    /// of its alternative addresses.
    ///
    /// This lets the nodes find each other after the machines have swapped addresses, for example
    /// through DHCP, even if no address in cluster.yaml is still correct.
    pub(crate) fn learn_from_wrong_key(&self, ending: &SessionError, place: SocketAddr) {
        let SessionError::Tls(error) = ending else { return };
        let Some(member) = tls::wrong_key(error).and_then(|pin| self.trust.owner(&pin)) else {
            return;
        };

        let Some(link) = self.link_to(&member) else { return };
        if !link.is_connected() && !is_link_local(place.ip()) {
            link.set_alternative(Source::Key, Some(place.to_string().into()));
        }
    }

    /// Adds `place`, which an operator has given, as an alternative address of `peer`.
    pub(crate) fn locate(&self, peer: &NodeId, place: &str) -> Result<(), String> {
        if !is_routable_address(place) {
            return Err(format!("`{}` is not the address of one machine", place.escape_debug()));
        }

        let link =
            self.link_to(peer).ok_or_else(|| format!("{peer} is not a peer of this node"))?;
        link.set_alternative(Source::Operator, Some(place.into()));
        Ok(())
    }

    /// Builds the hello to send to `peer`. For an outgoing connection, `called_at` is the address
    /// that was dialed, and `source` is the local IP address.
    pub(crate) fn hello_to(
        &self,
        peer: &NodeId,
        called_at: Option<&Label>,
        source: Option<IpAddr>,
    ) -> Hello {
        // `source` is this node's local IP address. The peer needs it only to guess where to reach
        // this node, so leave it out if this node advertises an address.
        let source = if self.hello.address.is_none() { source } else { None };
        let hello = self.identity_checks.hello_to(peer, &Hello { source, ..self.hello.clone() });

        // Collect the members that this node reaches at an address other than the one in
        // cluster.yaml. Leave out observers, except for the recipient of this hello.
        let mut places: Vec<(NodeId, String)> = Vec::new();
        for (id, link) in lock(&self.links).iter() {
            let is_recipient = id == peer;
            // Find the address at which this node reaches the member `id`. Normally the member's
            // link knows it. But the connection to `peer`, the recipient of this hello, is still
            // being opened, so take its address from `called_at`.
            let reached_at = match called_at {
                Some(called_at) if is_recipient => Some(Arc::clone(called_at)),
                Some(_) | None => link.dialed_address(),
            };

            if let Some(address) = reached_at
                && address != link.listed_address()
                && (is_recipient || !self.is_observer(id))
            {
                places.push((id.clone(), address.to_string()));
            }
        }

        hello.with_places(places)
    }
}

/// Returns whether `address` identifies one specific machine for other nodes. A wildcard address,
/// for example, does not.
fn is_routable_address(address: &str) -> bool {
    Address::parse(address).is_ok_and(|address| address.is_for_others())
}
