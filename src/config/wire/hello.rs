//! Hello: the first frame of a session, each way, with the sender's name, cluster and protocol
//! versions.
//! It proves nothing. The key was verified before, and a name that does not belong to that key is
//! refused.
//!
//! Both sides state the oldest and the newest protocol version that they support, and use the
//! newest common one. Later releases may add fields to any message, and this one ignores them; a
//! change that must not be ignored needs a new version.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use crate::settings::extension;
use quorate_protocol::durable::Identity;
use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use serde::{Deserialize, Serialize};

use crate::wire::codec::quoted;
use crate::wire::frame::Class;
use crate::wire::state_metadata::DiskProgress;

/// The versions of the node protocol that this release supports.
pub const SPOKEN: Versions = Versions { oldest: 1, newest: 1 };

/// What a release supports within one version of the protocol. Each level includes the lower ones.
/// Anything that an older voter would drop or misread waits until all voters have its level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// The level of 0.7: replicated records beside the incident record, and incidents about nodes.
    pub const RECORDS: Self = Self(1);
    /// The level of 0.8: checks of the kinds `process` and `unit`.
    pub const SERVICES: Self = Self(2);
    /// The level of 0.9: warnings, further keys of checks and contacts, and the web interface.
    pub const WARNINGS: Self = Self(3);
    /// The level of 0.10: the uplink, public pages of groups, and Argon2id hashes of passwords.
    pub const UPLINK: Self = Self(4);
    /// The level of this release.
    pub const CURRENT: Self = Self::UPLINK;

    fn is_base(&self) -> bool {
        *self == Self::default()
    }
}

/// Longest release name that is accepted, in bytes.
const RELEASE_MAX: usize = 32;
/// Longest address: a host name of 253 characters and a port.
const ADDRESS_MAX: usize = 260;
/// Longest address of a status page, for which the frame always has room.
pub const HTTP_ADDRESS_MAX: usize = 80;

/// A range of versions of the node protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Versions {
    pub oldest: u32,
    pub newest: u32,
}

impl Versions {
    /// The newest version in both ranges; none if they do not overlap.
    pub fn common(self, other: Self) -> Option<u32> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.oldest, self.newest) {
            (oldest, newest) if oldest == newest => write!(f, "version {oldest}"),
            (oldest, newest) => write!(f, "versions {oldest} to {newest}"),
        }
    }
}

/// What each side sends first.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest version that the sender supports; the first release checks nothing else.
    pub version: u32,
    /// The newest one, if it differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<u32>,
    /// The sender's release, for people only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// What the sender supports. Releases before 0.7 send none.
    #[serde(default, skip_serializing_if = "FeatureLevel::is_base")]
    pub level: FeatureLevel,
    /// Whether the sender is the small build, which neither probes nor sends alerts.
    #[serde(default, skip_serializing_if = "is_false")]
    pub small: bool,
    /// An address at which the sender can be reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The address at which it serves HTTP, for links between status pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// Its generation, as the sender knows it.
    pub generation: u64,
    /// The sender's name.
    pub node: NodeId,
    /// The sender's storage id.
    pub storage: StorageId,
    /// Random number of the process: distinguishes a restarted node from the previous process.
    pub instance: u64,
    /// How many writes of the state the sender has on disk. Fewer than were seen before mean that
    /// the disk was rolled back (R54).
    pub sequence: u64,
    /// Identifies the machine's boot, for people only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<String>,
    /// Progress of the receiver's disk, as the sender has seen it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<DiskProgress>,
    /// Whether the sender sees two processes with the receiver's key (R55).
    #[serde(default, skip_serializing_if = "is_false")]
    pub doubled: bool,
    /// The cluster from which the sender's was created by a forced recovery (R62).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<ClusterId>,
    /// The clusters from which earlier recoveries created that one, if the receiver was a member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<ClusterId>,
    /// Whether the sender accepts `Progress` frames.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hears_progress: bool,
    /// Whether the sender accepts `Delta` frames.
    #[serde(default, skip_serializing_if = "is_false")]
    pub deltas: bool,
    /// Whether the sender accepts `Holdings`, `Part` and `LastPart` frames.
    #[serde(default, skip_serializing_if = "is_false")]
    pub patches: bool,
    /// Whether the sender accepts `Callback` frames.
    #[serde(default, skip_serializing_if = "is_false")]
    pub callbacks: bool,
    /// Whether the sender sends and accepts `Findings` frames.
    #[serde(default, skip_serializing_if = "is_false")]
    pub findings: bool,
    /// The local address of this connection, from a caller that announces no `address`. The
    /// receiver sees another one if there is a NAT between them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<IpAddr>,
    /// Where the sender reaches voters at another address than cluster.yaml has; this includes the
    /// receiver if it was reached at such an address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub places: BTreeMap<NodeId, String>,
}

/// Longest name of a boot, in bytes.
const BOOT_MAX: usize = 32;

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
fn is_false(value: &bool) -> bool {
    !*value
}

/// Why a session ends after the hello.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HelloError {
    /// It is not a hello.
    Malformed(String),
    /// There is no common protocol version.
    NoCommonVersion(Versions),
    /// The sender belongs to another cluster.
    OtherCluster { theirs: ClusterId, ours: ClusterId },
    /// The sender has another generation of our cluster.
    OtherGeneration { theirs: u64, ours: u64 },
    /// The sender's cluster was created from ours by a forced recovery.
    Recovered { theirs: ClusterId, generation: u64 },
    /// The name does not belong to the key.
    OtherName {
        /// The name in the hello.
        claimed: NodeId,
        /// The owner of the key.
        proved: NodeId,
    },
}

impl fmt::Display for HelloError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(why) => write!(f, "invalid hello: {why}"),
            Self::NoCommonVersion(theirs) => write!(
                f,
                "it supports protocol {theirs}, this release only {SPOKEN}: run releases that \
                 share a version on both nodes"
            ),
            Self::OtherCluster { theirs, ours } => {
                write!(f, "other cluster: it belongs to {theirs}, this node to {ours}")
            }
            Self::OtherGeneration { theirs, ours } => write!(
                f,
                "other generation: it has {theirs}, this node {ours}; the node with the lower one \
                 missed a forced recovery and must join again"
            ),
            Self::Recovered { theirs, generation } => write!(
                f,
                "this cluster was recovered by force without this node: it continues as cluster \
                 {theirs}, generation {generation}, where this node does not count. If that was \
                 right, stop this daemon and run `quorate init --renew` to join it; if this side \
                 has the majority, the recovery was wrong: stop the other side"
            ),
            Self::OtherName { claimed, proved } => {
                write!(f, "it calls itself {claimed}, but its key belongs to {proved}")
            }
        }
    }
}

impl std::error::Error for HelloError {}

impl Hello {
    /// The hello of this process, without an address.
    pub fn of(identity: &Identity, instance: u64, sequence: u64) -> Self {
        let Versions { oldest, newest } = SPOKEN;
        Self {
            version: oldest,
            newest: (newest != oldest).then_some(newest),
            release: Some(env!("CARGO_PKG_VERSION").into()),
            level: FeatureLevel::CURRENT,
            small: !extension::is_full(),
            address: None,
            http: None,
            cluster: identity.cluster,
            generation: identity.generation,
            node: identity.node.clone(),
            storage: identity.storage,
            instance,
            sequence,
            boot: None,
            seen: None,
            doubled: false,
            former: None,
            earlier: Vec::new(),
            hears_progress: false,
            deltas: false,
            patches: false,
            callbacks: false,
            findings: false,
            source: None,
            places: BTreeMap::new(),
        }
    }

    /// Adds as many of the former clusters `formers` as fit into the frame.
    pub fn with_formers(mut self, formers: impl IntoIterator<Item = ClusterId>) -> Self {
        for cluster in formers {
            if self.former.is_none() {
                self.former = Some(cluster);
                continue;
            }
            self.earlier.push(cluster);
            if self.encode().len() > Class::Hello.limit() {
                self.earlier.pop();
            }
        }
        self
    }

    /// Adds as many of `places` as fit into the frame.
    pub fn with_places(mut self, places: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        for (node, place) in places {
            self.places.insert(node.clone(), place);
            if self.encode().len() > Class::Hello.limit() {
                self.places.remove(&node);
            }
        }
        self
    }

    /// Encodes the hello.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a hello always serializes")
    }

    /// The versions that the sender supports.
    pub fn versions(&self) -> Versions {
        Versions { oldest: self.version, newest: self.newest.unwrap_or(self.version) }
    }

    /// Whether the sender supports a version that this release does not know.
    pub fn is_newer(&self) -> bool {
        self.versions().newest > SPOKEN.newest
    }

    /// Decodes a hello that has a protocol version in common with us; of any other, only the
    /// versions are read. Text that is unsafe to show is dropped.
    pub fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        #[derive(Deserialize)]
        struct Spoken {
            version: u64,
            #[serde(default)]
            newest: Option<u64>,
        }
        let malformed = |e: serde_json::Error| HelloError::Malformed(quoted(&e));
        let Spoken { version, newest } = serde_json::from_slice(bytes).map_err(malformed)?;
        let number = |version: u64| u32::try_from(version).unwrap_or(u32::MAX);
        let oldest = number(version);
        let newest = number(newest.unwrap_or(version));
        let theirs = Versions { oldest, newest };
        if SPOKEN.common(theirs).is_none() {
            return Err(HelloError::NoCommonVersion(theirs));
        }
        let hello: Self = serde_json::from_slice(bytes).map_err(malformed)?;
        let release = hello.release.filter(|word| is_printable(word, RELEASE_MAX));
        let address = hello.address.filter(|word| is_printable(word, ADDRESS_MAX));
        let http = hello.http.filter(|word| is_printable(word, HTTP_ADDRESS_MAX));
        let is_name = |name: &String| {
            name.len() <= BOOT_MAX && name.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        let boot = hello.boot.filter(is_name);
        let mut places = hello.places;
        places.retain(|_, place| is_printable(place, ADDRESS_MAX));
        Ok(Self { release, address, http, boot, places, ..hello })
    }

    /// Checks whether a session with `proved`, the owner of the verified key, may start.
    pub fn fits(&self, ours: &Self, proved: &NodeId) -> Result<(), HelloError> {
        let was_ours = self.former == Some(ours.cluster) || self.earlier.contains(&ours.cluster);
        if self.cluster != ours.cluster && was_ours {
            let Self { cluster: theirs, generation, .. } = *self;
            return Err(HelloError::Recovered { theirs, generation });
        }
        if self.cluster != ours.cluster {
            return Err(HelloError::OtherCluster { theirs: self.cluster, ours: ours.cluster });
        }
        if self.generation != ours.generation {
            let [theirs, ours] = [self.generation, ours.generation];
            return Err(HelloError::OtherGeneration { theirs, ours });
        }
        if self.node != *proved {
            let [claimed, proved] = [self.node.clone(), proved.clone()];
            return Err(HelloError::OtherName { claimed, proved });
        }
        Ok(())
    }
}

/// Whether `word` is a single printable word.
fn is_printable(word: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic())
}
