//! Builds the node names, disks and cluster configurations (`Document`) of a simulated cluster,
//! without parsing any YAML.
//!
//! Nodes and disks are identified by small numbers. Node `i` starts with disk `i`. When disk `d` is
//! lost, it is replaced by disk `d + VOTERS_MAX`. The nodes get their roles from the plan of the
//! run, and edits can change them.

use core::time::Duration;
use std::sync::Arc;

use crate::durable::{Attachment, Document, Durable, Identity};
use crate::membership::{ClusterConfig, Election, Failback, Member, MemberRole};
use crate::membership::{Membership, Override, Policy, VOTERS_MAX};
use crate::timing::Timing;
use crate::types::{ClusterId, Hash, NodeId, Pin, Position, StorageId, Term};

/// The names of the nodes. The first node is preferred under the default policy.
pub(crate) const NAMES: [&str; VOTERS_MAX] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
/// The cluster id of the first generation. Each forced recovery creates another generation.
const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Returns the cluster id of the generation with this number. It is derived by adding `number` to
/// every byte of `CLUSTER`.
pub(crate) fn cluster(number: usize) -> ClusterId {
    ClusterId([CLUSTER.0[0] + u8::try_from(number).expect("few generations"); 16])
}

/// Returns the number of the generation that has the cluster id `id`.
pub(crate) fn cluster_number(id: ClusterId) -> usize {
    usize::from(id.0[0] - CLUSTER.0[0])
}

/// Returns `document` with its cluster id and generation replaced.
pub(crate) fn of_cluster(mut document: Document, cluster: ClusterId, generation: u64) -> Document {
    let config = Arc::make_mut(&mut document.config);
    config.cluster = cluster;
    config.generation = generation;
    document
}

/// Returns `document` with `content` as its attachment, and updates the document's hash as the
/// daemon does. An attachment is extra data that is replicated along with the configuration.
/// Changing it does not create a new revision.
pub(crate) fn attach(document: &Document, content: Option<&Arc<str>>) -> Document {
    let body_hash = document.body_hash();
    Document {
        hash: content.map_or(body_hash, |content| hash(&format!("{body_hash} {content}"))),
        attachment: content.map(|it| Arc::new(Attachment { content: it.clone(), body_hash })),
        ..document.clone()
    }
}

/// Returns the name of the node with this index.
pub(crate) fn name(index: usize) -> NodeId {
    thread_local! {
        static IDS: [NodeId; VOTERS_MAX] =
            NAMES.map(|name| NodeId::new(name).expect("the names are valid"));
    }
    IDS.with(|ids| ids[index].clone())
}

/// Returns the index of the node with this name.
pub(crate) fn index(id: &NodeId) -> usize {
    // The names are consecutive letters, so the index is the distance from `a`.
    let first = id.as_str().as_bytes()[0];
    let index = usize::from(first).wrapping_sub(usize::from(NAMES[0].as_bytes()[0]));
    assert_eq!(NAMES.get(index), Some(&id.as_str()), "the id is the name of a simulated node");
    index
}

/// Returns the storage id of the original disk of the node with this index.
pub(crate) fn storage(index: usize) -> StorageId {
    storage_of(index)
}

/// The maximum number of disks in a run. Each node starts with one disk, and can get two
/// replacements. Node `i` starts with disk `i`, and the replacements are numbered from `VOTERS_MAX`
/// upwards.
pub(crate) const DISKS_MAX: usize = VOTERS_MAX * 3;

/// Returns the number of the disk with this storage id.
pub(crate) fn disk(storage: StorageId) -> usize {
    usize::from(storage.0[0]) - 1
}

/// Returns the storage id of the disk with this number. Every byte of the id is the number plus
/// one.
pub(crate) fn storage_of(disk: usize) -> StorageId {
    StorageId([u8::try_from(disk).expect("a small number") + 1; 16])
}

/// Returns the number of the disk that replaces `disk` when it is lost, or `None` if the node has
/// used up its replacements.
pub(crate) fn next_disk(disk: usize) -> Option<usize> {
    Some(disk + VOTERS_MAX).filter(|next| *next < DISKS_MAX)
}

/// The entry of one node in a cluster configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seat {
    /// The node's role, or `None` if the configuration does not list the node.
    pub(crate) role: Option<MemberRole>,
    /// The number of the node's disk.
    pub(crate) disk: usize,
}

impl core::fmt::Debug for Seat {
    /// Shows the role, followed by the count of disk replacements if there were any, as in
    /// `Voter/1`.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self.role {
            Some(role) if self.disk < VOTERS_MAX => write!(f, "{role:?}"),
            Some(role) => write!(f, "{role:?}/{}", self.disk / VOTERS_MAX),
            None => write!(f, "-"),
        }
    }
}

/// Returns the member entry of the node with this index. The member is in sync and not on standby.
fn member(index: usize, role: MemberRole, disk: usize) -> Member {
    Member {
        id: name(index),
        address: format!("{}:9901", NAMES[index]).into(),
        role,
        priority: priority(index),
        pin: Pin([u8::try_from(index).expect("at most nine"); 32]),
        storage: storage_of(disk),
        next_pin: None,
        is_in_sync: true,
        standby: None,
    }
}

/// Hashes `body` to 32 bytes with four lanes of FNV-1a. The hash only has to tell texts apart.
fn hash(body: &str) -> Hash {
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const FNV_PRIME: u64 = 0x0100_0000_01b3;

    let mut bytes = [0; 32];
    let (chunks, _remainder) = bytes.as_chunks_mut::<8>();
    for (lane, chunk) in chunks.iter_mut().enumerate() {
        let mut mixed = FNV_OFFSET_BASIS ^ u64::try_from(lane).expect("four lanes");
        for byte in body.bytes() {
            mixed = (mixed ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        }
        chunk.copy_from_slice(&mixed.to_le_bytes());
    }
    Hash(bytes)
}

/// Extracts the editable settings from `document`.
pub(crate) fn settings(document: &Document) -> Settings {
    let config = &document.config;
    let bitmask_of = |is_marked: fn(&Member) -> bool| {
        let members = config.members.all().filter(|member| is_marked(member));
        members.fold(0, |bits, member| bits | 1 << index(&member.id))
    };

    let customs = Customs {
        policy: config.election.policy,
        is_automatic: config.moves_by_itself(),
        standby: bitmask_of(|member| member.standby.is_some()),
        lagging: bitmask_of(|member| !member.is_in_sync),
        max_lag: config.election.max_lag,
        max_lag_on_failover: config.election.max_lag_on_failover,
        is_suspended: config.is_suspended(),
    };
    Settings { timing: config.timing, failback: config.election.failback, customs }
}

/// The settings of a cluster configuration that a simulated edit can change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Settings {
    pub(crate) timing: Timing,
    /// How long a preferred node must be up before it gets mastership back.
    pub(crate) failback: Failback,
    /// The settings that decide which nodes may be master, and which of them is preferred.
    pub(crate) customs: Customs,
}

impl Settings {
    /// Returns settings with this timing and failback, and with `Customs::PLAIN`.
    pub(crate) const fn plain(timing: Timing, failback: Failback) -> Self {
        Self { timing, failback, customs: Customs::PLAIN }
    }
}

/// The election policy of a cluster configuration, and the operators' overrides of it.
///
/// A set of nodes is a bit mask, in which bit `i` stands for the node with index `i`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Customs {
    /// The policy that decides which node is preferred as master.
    pub(crate) policy: Policy,
    /// Whether mastership moves without a request from an operator.
    pub(crate) is_automatic: bool,
    /// The bit mask of the nodes that are on standby.
    pub(crate) standby: u16,
    /// The bit mask of the nodes that are marked as out of sync.
    pub(crate) lagging: u16,
    /// The maximum amount by which a candidate's data position may trail a voter's. If it trails by
    /// more, that voter refuses its vote.
    pub(crate) max_lag: Option<u64>,
    /// How far a candidate's data may be behind the data of the lost master.
    pub(crate) max_lag_on_failover: Option<u64>,
    /// Whether the cluster is stopped for maintenance, so that no node acts as master.
    pub(crate) is_suspended: bool,
}

impl Customs {
    /// The defaults: every voter is eligible, and the lowest name is preferred.
    pub(crate) const PLAIN: Self = Self {
        policy: Policy::LowestId,
        is_automatic: true,
        standby: 0,
        lagging: 0,
        max_lag: None,
        max_lag_on_failover: None,
        is_suspended: false,
    };

    /// Returns these settings with the election policy kept, and all of the operators' overrides
    /// cleared.
    pub(crate) fn in_order(self) -> Self {
        Self { policy: self.policy, ..Self::PLAIN }
    }
}

/// Returns the priority of the node with this index. The order of the priorities deliberately
/// differs from the order of the names.
pub(crate) fn priority(index: usize) -> u32 {
    [100, 300, 200][index % 3]
}

/// Returns a cluster configuration with `size` voters and these settings. A unique `number` makes
/// its text, and therefore its hash, unique.
pub(crate) fn document(size: usize, settings: Settings, number: u64) -> Document {
    document_of(&vec![MemberRole::Voter; size], settings, number).expect("a voter is eligible")
}

/// Returns the role of each member of `document`, in the order of their names.
pub(crate) fn roles(document: &Document) -> Vec<MemberRole> {
    document.config.members.all().map(|member| member.role).collect()
}

/// Returns the entry in `document` of each of the first `size` nodes, in the order of their names.
pub(crate) fn seats(document: &Document, size: usize) -> Vec<Seat> {
    let members = &document.config.members;
    let seat = |index| match members.find(&name(index)) {
        Some(member) => Seat { role: Some(member.role), disk: disk(member.storage) },
        None => Seat { role: None, disk: index },
    };
    (0..size).map(seat).collect()
}

/// Returns a cluster configuration in which node `i` has the role `roles[i]`, and the disk with
/// which it began the simulation. A unique `number` makes the text unique. Returns `None` if no
/// node could be master.
pub(crate) fn document_of(
    roles: &[MemberRole],
    settings: Settings,
    number: u64,
) -> Option<Document> {
    // The original disk of a node has the node's index as its number.
    let mut seats = Vec::new();
    for (index, role) in roles.iter().enumerate() {
        seats.push(Seat { role: Some(*role), disk: index });
    }
    seated(&seats, settings, number)
}

/// Returns a cluster configuration with the given entry for each node, or `None` if no node could
/// be master.
pub(crate) fn seated(seats: &[Seat], settings: Settings, number: u64) -> Option<Document> {
    let mut members = Vec::new();
    for (index, seat) in seats.iter().enumerate() {
        let Some(role) = seat.role else { continue };
        let is_in = |nodes: u16| nodes & (1 << index) != 0;
        members.push(Member {
            is_in_sync: !is_in(settings.customs.lagging),
            standby: is_in(settings.customs.standby).then(Override::default),
            ..member(index, role, seat.disk)
        });
    }
    let members = Membership::new(members).ok()?;

    // The text is never parsed. It only has to differ between different configurations.
    let body = format!("edit {number}: {settings:?} {seats:?}");
    let config = ClusterConfig {
        name: "sim".into(),
        cluster: CLUSTER,
        generation: 1,
        term: Term(0),
        timing: settings.timing,
        election: Election {
            policy: settings.customs.policy,
            failback: settings.failback,
            is_automatic: settings.customs.is_automatic,
            max_lag: settings.customs.max_lag,
            max_lag_on_failover: settings.customs.max_lag_on_failover,
        },
        members,
        maintenance: settings
            .customs
            .is_suspended
            .then(|| Override { stops: true, ..Override::default() }),
        is_monitoring: false,
        is_understood: true,
        whole: Default::default(),
    };

    Some(Document {
        position: Position { term: Term(0), version: 1 },
        revision: 1,
        hash: hash(&body),
        body: body.into(),
        config: Arc::new(config),
        byline: None,
        attachment: None,
    })
}

/// Returns the initial on-disk state of the node with this index, in a cluster that is founded with
/// `document`.
pub(crate) fn founding(index: usize, document: &Document) -> Durable {
    let identity =
        Identity { cluster: CLUSTER, generation: 1, node: name(index), storage: storage(index) };
    Durable::founding(identity, document.clone())
}

/// Returns the on-disk state of a node whose disk was just replaced by `disk`. The node has the
/// configuration `document`, but has forgotten its votes and promises (R52).
pub(crate) fn refounded(index: usize, disk: usize, document: &Document) -> Durable {
    let mut record = founding(index, document);
    record.identity.storage = storage_of(disk);
    record
}

/// Returns the failback delay of `document`, or `None` if failback is disabled.
pub(crate) fn failback_after(document: &Document) -> Option<Duration> {
    match document.config.election.failback {
        Failback::After(span) => Some(span),
        Failback::Never => None,
    }
}
