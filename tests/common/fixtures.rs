//! Fixtures for the daemon's tests: temporary directories, cluster configurations and state
//! records.

pub use crate::documents::parse_config;
use std::path::{Path, PathBuf};

use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::{ClusterId, NodeId, Pin, Position, StorageId, Term};
use quorate_settings::cluster;
use quorate_settings::paths::{Paths, ResolvedPath};

/// A temporary directory that is deleted when this value is dropped.
pub struct TestDir(tempfile::TempDir);

impl TestDir {
    #[expect(clippy::new_without_default, reason = "it creates a directory")]
    pub fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn state_path(&self) -> PathBuf {
        self.path("state-dir")
    }

    /// Returns the locations of a node's files inside this directory.
    pub fn paths(&self) -> Paths {
        let place = |name: &str| ResolvedPath::local(self.path(name), "test");
        Paths {
            config: place("node.yaml"),
            state_dir: place("state-dir"),
            socket: place("run/quorate.sock"),
        }
    }
}

/// Returns a voter called `name`. Its port, key and storage id are derived from `number`, so each
/// member needs a different number.
pub fn member(name: &str, number: u8) -> Member {
    Member {
        id: node(name),
        address: format!("127.0.0.1:{}", 9900 + u16::from(number)).into(),
        role: MemberRole::Voter,
        priority: 100,
        pin: Pin([number; 32]),
        storage: StorageId([number; 16]),
        next_pin: None,
        is_in_sync: true,
        standby: None,
    }
}

pub fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

/// Returns the first revision of a cluster.yaml that lists `members`.
pub fn document(members: &[Member]) -> Document {
    let lines: Vec<String> = members.iter().map(cluster::node_line).collect();
    let body = format!("{}{}\n", cluster::template("shop", ClusterId([7; 16])), lines.join("\n"));
    let first = Position { term: Term(0), version: 1 };
    cluster::document(&body, "cluster.yaml", first, 1).expect("a document")
}

/// Returns the state record that `members[0]` has right after the cluster was created.
pub fn founding(members: &[Member]) -> Durable {
    let identity = Identity {
        cluster: ClusterId([7; 16]),
        generation: 1,
        node: members[0].id.clone(),
        storage: members[0].storage,
    };
    Durable::founding(identity, document(members))
}

/// Returns the initial state record of alpha in a single-node cluster.
pub fn alone() -> Durable {
    founding(&[member("alpha", 1)])
}

/// Returns the state record that a node writes after `record`, when it enters the next election
/// term.
pub fn later(record: &Durable) -> Durable {
    let term = record.term.next().expect("a next term");
    Durable { sequence: record.sequence + 1, term, vote: None, ..record.clone() }
}

pub fn chmod(path: &Path, mode: u32) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("chmod");
}
