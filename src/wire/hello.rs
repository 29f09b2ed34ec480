//! The hello, which is the first frame that each side sends in a session. It contains the sender's
//! name, cluster and protocol versions.
//!
//! A hello does not authenticate anything. The TLS handshake has already verified the peer's key,
//! and a hello whose name does not belong to that key is rejected.
//!
//! Both sides state the oldest and the newest protocol version that they support, and use the
//! newest common version. Later releases may add fields to any message, and this release ignores
//! them. A change that must not be ignored needs a new protocol version.
//!
//! Every release so far supports version 1, so the versions cannot exclude a peer that is too old.
//! The release in its hello does that (R317).

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use quorate_protocol::durable::Identity;
use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use quorate_settings::extension;
use serde::{Deserialize, Serialize};

use crate::codec::quoted;
use crate::frame::Class;
use crate::state_metadata::DiskProgress;

/// The versions of the node protocol that this release supports. Version 2 has the messages of
/// version 1. A peer that lacks it skips unknown messages only from a node that announces it.
pub const SPOKEN: Versions = Versions { oldest: 1, newest: 2 };
/// The major and the minor number of the oldest release that may be a peer (R317).
const OLDEST_PEER: (u32, u32) = (2, 0);

/// The maximum length of a release name, in bytes.
const RELEASE_MAX: usize = 32;
/// The maximum length of an address: a host name of 253 characters and a port.
const ADDRESS_MAX: usize = 260;
/// The maximum length of the address of a status page. An address of this length always fits into
/// the hello frame.
pub const HTTP_ADDRESS_MAX: usize = 80;

/// A range of versions of the node protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Versions {
    pub oldest: u32,
    pub newest: u32,
}

impl Versions {
    /// Returns the newest version that is in both ranges, or `None` if they do not overlap.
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

/// The first message that each side of a session sends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest protocol version that the sender supports.
    pub version: u32,
    /// The newest protocol version that the sender supports, if that differs from `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<u32>,
    /// The sender's release, which must not be older than `OLDEST_PEER`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Whether the sender is the small build, which neither probes nor sends alerts.
    #[serde(default, skip_serializing_if = "is_false")]
    pub small: bool,
    /// An address at which the sender can be reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The address of the sender's HTTP server, for links between status pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The cluster's generation, as the sender knows it.
    pub generation: u64,
    /// The sender's name.
    pub node: NodeId,
    /// The random id of the sender's state file. It changes if the sender's disk is wiped.
    pub storage: StorageId,
    /// A random number that the sender's process chose at start. It distinguishes a restarted
    /// daemon from the previous process.
    pub instance: u64,
    /// The number of times that the sender has written its state to disk. A lower number than the
    /// receiver has seen before means that the sender's disk was rolled back (R54).
    pub sequence: u64,
    /// An identifier of the current boot of the sender's machine. It is informational only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<String>,
    /// The highest count of state writes that the receiver has ever reported to the sender. If the
    /// receiver's count is now lower than this, the receiver's disk was rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<DiskProgress>,
    /// Whether the sender has seen two different processes use the receiver's key (R55).
    #[serde(default, skip_serializing_if = "is_false")]
    pub doubled: bool,
    /// The cluster that the sender's cluster replaced through a forced recovery, if any (R62).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<ClusterId>,
    /// The clusters that came before `former`, if there were several forced recoveries. Only those
    /// in which the receiver was a member are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<ClusterId>,
    /// The sender's local IP address on this connection. If the receiver sees a different source
    /// address, there is a NAT between the two. The field is set only by the side that opens the
    /// connection, and only if its hello has no `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<IpAddr>,
    /// The addresses at which the sender reaches voters, where these differ from the addresses in
    /// cluster.yaml. This may include an entry for the receiver.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub places: BTreeMap<NodeId, String>,
}

/// The maximum length of a boot identifier, in bytes.
const BOOT_MAX: usize = 32;

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
fn is_false(value: &bool) -> bool {
    !*value
}

/// The reason why a peer's hello is rejected, which ends the session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HelloError {
    /// The frame cannot be decoded as a hello.
    Malformed(String),
    /// There is no common protocol version.
    NoCommonVersion(Versions),
    /// The sender runs a release that is too old, or does not name its release.
    OldRelease(Option<String>),
    /// The sender belongs to another cluster.
    OtherCluster { theirs: ClusterId, ours: ClusterId },
    /// The sender has another generation of our cluster.
    OtherGeneration { theirs: u64, ours: u64 },
    /// The sender's cluster was created from ours by a forced recovery.
    Recovered { theirs: ClusterId, generation: u64 },
    /// The name in the hello does not belong to the key that the peer authenticated with.
    OtherName {
        /// The name in the hello.
        claimed: NodeId,
        /// The name of the node whose key the peer used in the TLS handshake.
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
            Self::OldRelease(release) => {
                let release = release.as_deref().unwrap_or("an unknown release");
                let (major, minor) = OLDEST_PEER;
                write!(
                    f,
                    "it runs {release}, and this release works only with {major}.{minor}.0 and \
                     later: upgrade all nodes to {major}.{minor}.0 first, or stop all nodes and \
                     upgrade them together"
                )
            }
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

impl HelloError {
    /// Returns whether the peer is rejected because of its release, rather than its identity.
    pub fn is_incompatibility(&self) -> bool {
        matches!(self, Self::NoCommonVersion(_) | Self::OldRelease(_))
    }
}

impl Hello {
    /// Creates the hello of this process. It contains no addresses yet.
    pub fn of(identity: &Identity, instance: u64, sequence: u64) -> Self {
        let Versions { oldest, newest } = SPOKEN;
        Self {
            version: oldest,
            newest: (newest != oldest).then_some(newest),
            release: Some(env!("CARGO_PKG_VERSION").into()),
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
            source: None,
            places: BTreeMap::new(),
        }
    }

    /// Adds `formers`, the earlier clusters that this cluster replaced through forced recoveries.
    /// The first one goes into the field `former`. The others go into `earlier`, for as long as the
    /// hello still fits into its frame.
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

    /// Adds entries from `places` for as long as the hello fits into its frame. Each entry is a
    /// voter and the address at which this node has reached it.
    pub fn with_places(mut self, places: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        for (node, place) in places {
            self.places.insert(node.clone(), place);
            if self.encode().len() > Class::Hello.limit() {
                self.places.remove(&node);
            }
        }
        self
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a hello always serializes")
    }

    /// Returns the range of protocol versions that the sender supports.
    pub fn versions(&self) -> Versions {
        Versions { oldest: self.version, newest: self.newest.unwrap_or(self.version) }
    }

    /// Returns whether the sender supports a protocol version that this release does not know.
    pub fn is_newer(&self) -> bool {
        self.versions().newest > SPOKEN.newest
    }

    /// Decodes a hello. The versions are checked first, and the rest is decoded only if there is a
    /// common protocol version. Optional strings that are too long or unsafe to display are
    /// dropped.
    pub fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        #[derive(Deserialize)]
        struct VersionFields {
            version: u64,
            #[serde(default)]
            newest: Option<u64>,
        }

        let malformed = |error: serde_json::Error| HelloError::Malformed(quoted(&error));

        // Decode only the versions at first, because the rest may differ between versions.
        let VersionFields { version, newest } = serde_json::from_slice(bytes).map_err(malformed)?;
        let oldest = u32::try_from(version).unwrap_or(u32::MAX);
        let newest = u32::try_from(newest.unwrap_or(version)).unwrap_or(u32::MAX);
        let theirs = Versions { oldest, newest };
        if SPOKEN.common(theirs).is_none() {
            return Err(HelloError::NoCommonVersion(theirs));
        }

        let hello: Self = serde_json::from_slice(bytes).map_err(malformed)?;

        // Drop the optional strings that are too long or unsafe to display.
        let release = hello.release.filter(|release| is_printable(release, RELEASE_MAX));
        let address = hello.address.filter(|address| is_printable(address, ADDRESS_MAX));
        let http = hello.http.filter(|address| is_printable(address, HTTP_ADDRESS_MAX));
        let boot = hello.boot.filter(|boot| is_boot_id(boot));
        let mut places = hello.places;
        places.retain(|_, place| is_printable(place, ADDRESS_MAX));

        Ok(Self { release, address, http, boot, places, ..hello })
    }

    /// Checks whether a session may start with the peer that sent this hello. `ours` is our own
    /// hello, and `proved` is the node whose key the peer authenticated with.
    pub fn fits(&self, ours: &Self, proved: &NodeId) -> Result<(), HelloError> {
        let has_replaced_ours =
            self.former == Some(ours.cluster) || self.earlier.contains(&ours.cluster);
        if self.cluster != ours.cluster && has_replaced_ours {
            let Self { cluster: theirs, generation, .. } = *self;
            return Err(HelloError::Recovered { theirs, generation });
        }

        if self.cluster != ours.cluster {
            return Err(HelloError::OtherCluster { theirs: self.cluster, ours: ours.cluster });
        }

        if self.generation != ours.generation {
            return Err(HelloError::OtherGeneration {
                theirs: self.generation,
                ours: ours.generation,
            });
        }

        if self.node != *proved {
            return Err(HelloError::OtherName {
                claimed: self.node.clone(),
                proved: proved.clone(),
            });
        }

        // The release is checked last, so that news of a forced recovery counts from any release.
        let series = self.release.as_deref().and_then(series_of);
        if series.is_none_or(|series| series < OLDEST_PEER) {
            return Err(HelloError::OldRelease(self.release.clone()));
        }
        Ok(())
    }
}

/// Returns the major and the minor number of `release`.
fn series_of(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

/// Returns whether `text` consists of at most `BOOT_MAX` hexadecimal digits.
fn is_boot_id(text: &str) -> bool {
    text.len() <= BOOT_MAX && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether `word` consists of 1 to `bytes_max` printable ASCII characters, without spaces.
fn is_printable(word: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic())
}
