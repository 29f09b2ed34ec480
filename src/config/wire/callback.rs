//! The first bytes of a connection that is opened on behalf of the node that accepts it. TLS
//! follows with reversed roles: the accepting side is the client.

use quorate_protocol::types::ClusterId;

use crate::wire::cluster_query::tag_of;

/// No TLS record begins with this byte (RFC 8446, section 5.1), and no text protocol does.
pub const MAGIC: &[u8; 16] = b"\xC5quorate-back/1\n";

/// Identifies the request that a connection answers. It grants nothing: both keys are proved later.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub [u8; 16]);

impl Ticket {
    /// The ticket of a connection that a member of `cluster` opens without a request.
    pub fn of_cluster(cluster: ClusterId) -> Self {
        let tag = tag_of(cluster);
        Self(std::array::from_fn(|at| tag.0[at]))
    }

    pub fn preamble(self) -> Vec<u8> {
        [*MAGIC, self.0].concat()
    }
}
