//! The preamble of a callback connection.
//!
//! If node A cannot connect to node B, for example because of NAT, B connects to A instead and
//! sends this preamble. TLS then starts as if A had connected: A is the TLS client, although it
//! accepted the connection.

use quorate_protocol::types::ClusterId;

use crate::cluster_query::tag_of;

/// The first bytes of a callback connection. They cannot be mistaken for TLS (RFC 8446, section
/// 5.1) or for a text protocol, because neither starts with the byte 0xC5.
pub const MAGIC: &[u8; 16] = b"\xC5quorate-back/1\n";

/// Identifies the callback request that a connection answers. A ticket grants no access, since both
/// sides authenticate in the TLS handshake that follows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub [u8; 16]);

impl Ticket {
    /// Returns the ticket to use when a node opens a callback connection on its own initiative,
    /// without a request from the peer. This ticket is the same for all members of `cluster`.
    pub fn of_cluster(cluster: ClusterId) -> Self {
        let tag = tag_of(cluster);
        // The ticket is the first 16 bytes of `tag`, a hash of the cluster's id.
        Self(std::array::from_fn(|at| tag.0[at]))
    }

    /// Returns the bytes that start a callback connection: `MAGIC`, followed by this ticket.
    pub fn preamble(self) -> Vec<u8> {
        [*MAGIC, self.0].concat()
    }
}
