//! Minimal node names, cluster configurations and identities from which tests build examples.

use std::sync::Arc;

use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::membership::{
    ClusterConfig, Election, Failback, Member, MemberRole, Membership, Policy,
};
use quorate_protocol::timing::Timing;
use quorate_protocol::types::{ClusterId, NodeId, Pin, Position, StorageId, Term};
use quorate_wire::codec::hash_of;

pub fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

/// Returns the configuration of a cluster whose only member is alpha.
pub fn config() -> ClusterConfig {
    let member = Member {
        id: id("alpha"),
        address: "alpha:9901".into(),
        role: MemberRole::Voter,
        priority: 100,
        pin: Pin([1; 32]),
        storage: StorageId([2; 16]),
        next_pin: None,
        is_in_sync: true,
        standby: None,
    };

    ClusterConfig {
        name: "shop".into(),
        cluster: ClusterId([3; 16]),
        generation: 1,
        term: Term(0),
        timing: Timing::LAN,
        election: Election {
            policy: Policy::LowestId,
            failback: Failback::Never,
            is_automatic: true,
            max_lag: None,
            max_lag_on_failover: None,
        },
        members: Membership::new(vec![member]).unwrap(),
        maintenance: None,
        is_monitoring: false,
        is_understood: true,
        whole: Default::default(),
    }
}

/// A stub parser that accepts any text unless it starts with `bad`. Its error message contains a
/// terminal escape sequence.
pub fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    if body.starts_with("bad") { Err("line 1: bad\u{1b}[2J".into()) } else { Ok(config()) }
}

/// Returns a document with the text `body`. The text is not parsed: the settings are always those
/// of `config`.
pub fn document(body: &str) -> Document {
    Document {
        position: Position { term: Term(4), version: 17 },
        revision: 3,
        hash: hash_of(body.as_bytes()),
        body: body.into(),
        config: Arc::new(config()),
        byline: None,
        attachment: None,
    }
}

pub fn identity() -> Identity {
    Identity {
        cluster: ClusterId([3; 16]),
        generation: 1,
        node: id("alpha"),
        storage: StorageId([2; 16]),
    }
}
