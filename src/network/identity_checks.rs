//! Checks the identities of peers, and of this node itself.
//!
//! A peer that fails a check is disconnected, so its votes cannot count. The checks detect:
//!
//! - a disk that was rolled back, for example to a snapshot, and may have forgotten votes (R54)
//! - two processes that run as the same node (R55)
//! - a cluster that was recovered by force elsewhere (R62), or two clusters that were initialized
//!   with the same id
//!
//! To detect a rollback, each node tells its peers how many state records it has written (its
//! *write sequence*). It does so in the first message of a connection (the *hello*), and whenever
//! the number changes. Peers store the number on their own disks. A lower number reveals a
//! rollback.
//!
//! A hello also echoes the highest write sequence that the receiver has ever reported to the
//! sender. If the receiver's disk shows a lower number, the receiver knows that it was rolled back,
//! and withdraws from the cluster.
//!
//! If the problem is on this node, the node withdraws from elections in one of two ways:
//!
//! | function | cause | lasts |
//! |---|---|---|
//! | `suspend_voting` | our disk was rolled back; another cluster with our id takes precedence; our recovered cluster ends | as long as this disk is used |
//! | `withdraw`, in `recoveries` | a forced recovery has replaced our cluster | until `Exclusions` lifts it |

pub mod recoveries;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_protocol::duplicate_detector::{ALONE_MIN, DuplicateDetector, HelloVerdict};
use quorate_protocol::effects::Input;
use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::Exclusions;
use quorate_protocol::membership::Member;
use quorate_protocol::types::NodeId;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::input_sink::InputSink;
use quorate_system::clock;
use quorate_system::thread::lock;
use quorate_wire::cluster_query::{ClusterAnswer, ClusterQuery};
use quorate_wire::codec::hash_of;
use quorate_wire::codes::Code;
use quorate_wire::hello::Hello;
use quorate_wire::state_metadata::{DiskProgress, Former};

use self::recoveries::Proved;
use crate::cluster_query::Found;

/// The largest plausible number of disk writes that a rollback of this node's disk can have lost.
///
/// A node detects its own rollback when a peer remembers a higher write count for it than its disk
/// shows. If the peer's number is higher by more than this limit, it is ignored as implausible.
const SEEN_AHEAD_MAX: u64 = 1 << 20;
/// The number of digits of the hashed boot id that are shown in messages.
const BOOT_DIGITS: usize = 12;
/// The advice that is shown when this node was initialized on its own, although it should have
/// joined a running cluster.
pub const JOIN_INSTEAD: &str = "Run `quorate invite` there and `quorate join` here: that is \
                                       the only way to add a node to a running cluster";

/// Performs the identity checks, and keeps their results.
pub(crate) struct IdentityChecks {
    disk_metadata: Arc<DiskMetadata>,
    /// Passes input and events to this node's election state machine.
    delivery: Arc<dyn InputSink>,
    /// The number of state records that this node has written to its disk.
    written: AtomicU64,
    /// A short hash of this machine's boot id. Log messages show it to distinguish two machines
    /// that use the same key.
    boot: Option<String>,
    /// The problems found so far; `lock` locks this mutex. No other lock is taken, and no input or
    /// event is delivered, while it is held.
    found: Mutex<Findings>,
    /// The reasons why this node stays out of elections after its cluster was recovered by force
    /// (`quorate recover`) without it. Only `change_exclusions` changes them.
    ///
    /// Lock order: this mutex first, then the lock of `disk_metadata` or the driver's lock.
    exclusions: Mutex<Exclusions>,
    /// Wakes the thread that queries the old cluster's voters after a forced recovery
    /// (`recovery-watch`). This happens when a member of the old cluster connects, and when our own
    /// cluster shuts down permanently.
    watch_wakeup: (Sender<()>, Receiver<()>),
}

/// The problems that the checks have found so far.
///
/// None of this is stored on disk. Except in `removed_by`, an entry also keeps its alarm from being
/// raised again for the same peer.
///
/// | field | filled by | a peer's entry is removed by |
/// |---|---|---|
/// | `rolled_back` | `check_disk` | a hello without a rollback; `set_members` |
/// | `doubled_by` | `check_own_identity` | a hello without `doubled`; `set_members` |
/// | `recovered` | `report_recovery` | any hello that reaches `check_hello` |
/// | `founded_apart` | `report_second_founding` | the same |
/// | `removed_by` | `on_refusal` | the same |
/// | `rivals` | `report_rivals` | nothing |
#[derive(Default)]
struct Findings {
    /// Tracks the peers that run as two processes. `doubled_by` is the reverse: the peers that see
    /// this node twice.
    duplicate_detector: DuplicateDetector,
    /// The nodes whose disk was rolled back, each with a message that gives the evidence.
    rolled_back: BTreeMap<NodeId, String>,
    /// The peers which report that two processes are running as this node.
    doubled_by: BTreeSet<NodeId>,
    /// The peers that have moved on to a new cluster, which `quorate recover` has created from
    /// ours.
    recovered: BTreeSet<NodeId>,
    /// The nodes that belong to a rival cluster which has to shut down in favour of ours. Both
    /// clusters come from separate forced recoveries of the same old cluster.
    rivals: BTreeSet<NodeId>,
    /// Nodes that have our cluster id, but whose cluster.yaml does not list this node.
    founded_apart: BTreeSet<NodeId>,
    /// Voters whose newer revision of cluster.yaml does not list this node. Such a voter can also
    /// be in `founded_apart`, which does not depend on the revision.
    removed_by: BTreeSet<NodeId>,
}

impl IdentityChecks {
    /// Creates the checks. `written` is the number of writes that the state file records at the
    /// daemon's start.
    pub(crate) fn new(
        disk_metadata: Arc<DiskMetadata>,
        delivery: Arc<dyn InputSink>,
        written: u64,
    ) -> Self {
        // A missing boot id is not an error. Messages then merely lack that detail.
        let boot = clock::boot_id().map(|id| {
            let mut name = hash_of(id.as_bytes()).to_string();
            name.truncate(BOOT_DIGITS);
            name
        });

        let written = AtomicU64::new(written);
        let exclusions = Mutex::new(disk_metadata.exclusions());
        Self {
            disk_metadata,
            delivery,
            written,
            boot,
            found: Mutex::default(),
            exclusions,
            watch_wakeup: bounded(1),
        }
    }

    /// Records that this node has written the state record with the number `sequence`.
    pub(crate) fn wrote(&self, sequence: u64) {
        self.written.fetch_max(sequence, Ordering::SeqCst);
    }

    /// Returns the number of state records that this node has written to its disk.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    /// Returns the highest count of disk writes that `peer` has reported. If the peer's next hello
    /// has a lower count, its disk was rolled back.
    ///
    /// Call this before the peer sends that hello. Otherwise this could happen: the peer sends a
    /// hello with count 7, and then reports 8 on another connection. This method returns 8, and the
    /// hello wrongly looks like a rollback.
    pub(crate) fn highest_seen_sequence(&self, peer: &NodeId) -> Option<DiskProgress> {
        self.disk_metadata.seen(peer)
    }

    /// Returns the introductory message (hello) for `peer`: a copy of `plain`, with the fields for
    /// the identity checks filled in.
    ///
    /// These fields are meant for that peer alone. Send the hello only after `peer` has
    /// authenticated, or over a connection whose TLS configuration accepts only its key.
    pub(crate) fn hello_to(&self, peer: &NodeId, plain: &Hello) -> Hello {
        let mut formers = self.disk_metadata.formers();
        // If our cluster comes from a forced recovery, the hello lists the old clusters that it has
        // replaced. That makes a peer that still belongs to one of them withdraw from elections.
        //
        // List only the old clusters of which `peer` was a member. If our cluster has shut down,
        // list none, because the old clusters may then continue.
        formers.retain(|former| former.keys.contains_key(peer) && !self.has_ended());

        let hello = Hello {
            sequence: self.written(),
            boot: self.boot.clone(),
            seen: self.disk_metadata.seen(peer),
            doubled: self.lock().duplicate_detector.is_doubled(peer),
            ..plain.clone()
        };
        hello.with_formers(formers.iter().map(|former| former.cluster))
    }

    /// Returns the members of the clusters from which ours was recovered, with the most recent
    /// cluster last. These nodes may connect only to ask what has become of their cluster.
    pub(crate) fn former_members(&self) -> Vec<Member> {
        self.disk_metadata.formers().iter().rev().flat_map(Former::members).collect()
    }

    /// Updates the list of members. For nodes that have left, forgets the findings about
    /// rolled-back disks and duplicate processes.
    pub(crate) fn set_members<'a>(&self, members: impl Iterator<Item = &'a Member> + Clone) {
        // Disk rollbacks are detected only for voters, so track only their counts of disk writes.
        let voters = members.clone().filter(|member| member.votes());
        let disks = voters.map(|member| (member.id.clone(), member.storage));
        self.disk_metadata.set_voters(disks.collect());

        let names: BTreeSet<_> = members.map(|member| &member.id).collect();
        let mut found = self.lock();
        found.duplicate_detector.keep(|peer| names.contains(peer));
        found.rolled_back.retain(|peer, _| names.contains(peer));
        found.doubled_by.retain(|peer| names.contains(peer));
    }

    /// Records the number of disk writes that `peer` has reported in its hello. If the peer later
    /// reports fewer, its disk was rolled back.
    ///
    /// Call this only after the peer has been accepted. A rejected clone of the peer could report a
    /// higher number, and the real peer would then look rolled back.
    pub(crate) fn record_hello_sequence(&self, peer: &NodeId, theirs: &Hello) {
        self.disk_metadata.note_sequence(peer, theirs.storage, theirs.sequence);
    }

    /// Returns whether two processes are currently running as `peer`.
    pub(crate) fn is_doubled(&self, peer: &NodeId) -> bool {
        self.lock().duplicate_detector.is_doubled(peer)
    }

    /// Records the number of disk writes that `peer` has reported just before one of its messages.
    /// The number is used to detect a later rollback of the peer's disk.
    pub(crate) fn record_sequence(&self, peer: &NodeId, theirs: &Hello, sequence: u64) {
        self.disk_metadata.note_sequence(peer, theirs.storage, sequence);
    }

    /// Checks the hello of a member for a rolled-back disk and for a duplicate process. Returns an
    /// error message if the peer must be rejected.
    ///
    /// `floor` is the highest number of disk writes that the peer has reported before this hello.
    /// `place` is the address from which the hello came.
    pub(crate) fn check_hello(
        &self,
        peer: &NodeId,
        theirs: &Hello,
        floor: Option<DiskProgress>,
        place: String,
        dead_after: Duration,
    ) -> Result<HelloVerdict, String> {
        self.check_own_identity(peer, theirs);
        self.check_disk(peer, theirs, floor)?;

        // Add the boot id to the address, so that a message about duplicate processes can tell the
        // two machines apart.
        let place = match &theirs.boot {
            Some(boot) => format!("{place} (boot {boot})"),
            None => place,
        };
        // A duplicate process counts as gone once it has sent no hello for this long.
        let timeout = (dead_after * 2).max(ALONE_MIN);
        let now = Duration::from_nanos(clock::now().boot_ns);

        // Check whether another process has recently used the same key as this peer's process.
        let hello_verdict = self.lock().duplicate_detector.check_instance(
            peer,
            theirs.instance,
            place.clone(),
            now,
            timeout,
        );

        match &hello_verdict {
            HelloVerdict::Doubled { is_news, other } => {
                let message = format!(
                    "two processes use the key of {peer}, at {place} and {other}: neither counts \
                     until one is gone"
                );
                if *is_news {
                    self.report(Code::AlarmTwoInstances, message.clone());
                }
                Err(message)
            }
            HelloVerdict::AloneAgain => {
                let message = format!("only one process uses the key of {peer} now, at {place}");
                self.report(Code::TwoInstancesOver, message);
                Ok(hello_verdict)
            }
            HelloVerdict::Known | HelloVerdict::New | HelloVerdict::Returned => Ok(hello_verdict),
        }
    }

    /// Returns whether the daemon process `instance` was the last to connect as `peer`, and no
    /// other process is known to use that peer's key.
    pub(crate) fn is_the_one(&self, peer: &NodeId, instance: u64) -> bool {
        self.lock().duplicate_detector.is_the_one(peer, instance)
    }

    /// Returns a human-readable message for each problem that the checks have found, except for the
    /// entries of `rivals` and `removed_by`.
    pub(crate) fn problem_messages(&self) -> Vec<String> {
        let found = self.lock();
        let doubled = found.duplicate_detector.doubled().map(|(peer, places)| {
            format!("two processes use the key of {peer}, at {places}: neither counts")
        });
        let doubled_by = found.doubled_by.iter().map(|peer| {
            format!("{peer} sees two processes with this node's key: stop the one that is a copy")
        });
        let recovered = found.recovered.iter().map(|peer| {
            format!(
                "{peer} belongs to a later generation of this cluster, created by a forced \
                     recovery"
            )
        });
        let apart = found
            .founded_apart
            .iter()
            .map(|peer| format!("{peer} has a cluster.yaml that does not list this node"));
        let rolled_back = found.rolled_back.values().cloned();

        rolled_back.chain(doubled).chain(doubled_by).chain(recovered).chain(apart).collect()
    }

    /// Updates the findings about this node from the hello of `peer`. Raises an alarm if the peer
    /// sees two processes with this node's key.
    fn check_own_identity(&self, peer: &NodeId, theirs: &Hello) {
        let is_newly_doubled = {
            let mut found = self.lock();
            // The peer has sent a valid hello, so it is in the same cluster as this node. Forget
            // any earlier findings to the contrary.
            found.recovered.remove(peer);
            found.founded_apart.remove(peer);
            found.removed_by.remove(peer);

            if theirs.doubled {
                found.doubled_by.insert(peer.clone())
            } else {
                found.doubled_by.remove(peer);
                false
            }
        };

        if is_newly_doubled {
            let message = format!(
                "{peer} sees two processes with this node's key: a copy of this machine or its \
                 disk runs elsewhere; stop the copy"
            );
            self.report(Code::AlarmTwoInstances, message);
        }
    }

    /// Checks whether this node's own disk was rolled back, and if so, withdraws this node from
    /// elections permanently.
    ///
    /// The peer's hello, `theirs`, contains the highest number of disk writes that this node has
    /// reported to that peer. If this node's disk shows fewer writes, it was rolled back.
    pub(crate) fn compare_with_ours(&self, peer: &NodeId, theirs: &Hello, ours: &Hello) {
        let written = self.written();
        // In `seen`, the peer tells us the highest number of disk writes that this node has ever
        // reported to it. Ignore that number if it refers to an earlier disk of this node.
        let Some(seen) = theirs.seen.filter(|seen| seen.storage == ours.storage) else { return };
        if seen.sequence <= written {
            return;
        }

        if seen.sequence - written > SEEN_AHEAD_MAX {
            log::warn!(
                "{peer} claims to have seen write {} of this disk, which is at {written}: ignored \
                 as implausible",
                seen.sequence
            );
            return;
        }

        let message = format!(
            "this disk was rolled back: {peer} has seen write {} of it, and it is at {written}. It \
             may have forgotten votes, so it will not vote",
            seen.sequence
        );
        self.suspend_voting(Code::AlarmRolledBack, message);
    }

    /// Suspends this node from voting, and raises the alarm `code`. The suspension is stored on
    /// disk, and is permanent.
    fn suspend_voting(&self, code: Code, message: String) {
        // Hold the `exclusions` lock, because other threads need it to deliver `Input::Resume`.
        // That input would undo the withdrawal from elections below.
        let _exclusions = lock(&self.exclusions);
        // `suspend` returns false if this node is already suspended from voting.
        if self.disk_metadata.suspend(&message) {
            self.delivery.deliver(Input::Withdraw { reason: message.clone() });
            // Report a disk failure to the state machine. The disk has not really failed, but this
            // input makes the state machine stop all further writes.
            self.delivery.deliver(Input::PersistFailed { error: message.clone() });
            self.report(code, message);
        }
    }

    /// Fails if the disk of `peer` was rolled back. That is the case if the hello `theirs` reports
    /// fewer disk writes than `floor`, the highest number that the peer has reported before.
    fn check_disk(
        &self,
        peer: &NodeId,
        theirs: &Hello,
        floor: Option<DiskProgress>,
    ) -> Result<(), String> {
        // `floor` is the highest number of disk writes that the peer has reported before. If it
        // reports fewer, its disk was rolled back. A new disk counts from zero again, so compare
        // only counts of the same disk.
        let undercut_floor = floor
            .filter(|floor| floor.storage == theirs.storage && theirs.sequence < floor.sequence);
        let Some(floor) = undercut_floor else {
            self.lock().rolled_back.remove(peer);
            return Ok(());
        };

        let message = format!(
            "the disk of {peer} was rolled back: write {} of it was seen, and it is at {}. {peer} \
             does not count until it has a new storage id: run `quorate init --renew` there",
            floor.sequence, theirs.sequence
        );
        let is_news = self.lock().rolled_back.insert(peer.clone(), message.clone()).is_none();
        if is_news {
            self.report(Code::AlarmRolledBack, message.clone());
        }
        Err(message)
    }

    fn report(&self, code: Code, message: String) {
        self.delivery.report_event(DaemonEvent::new(code, message));
    }

    fn lock(&self) -> MutexGuard<'_, Findings> {
        lock(&self.found)
    }

    // ---- two clusters with the same id; `protocol::founding` decides which one stops ---------

    /// Handles the answer of a voter that has rejected this node's key, and was then asked which
    /// cluster it belongs to. `listed` is the voter's entry in our cluster.yaml, and `found` is its
    /// answer. `ours` summarizes our cluster.yaml.
    pub(crate) fn on_refusal(&self, listed: &Member, ours: &Lineage, found: &Found) {
        match found {
            // The voter has our cluster id and the disk that we expect, but its cluster.yaml does
            // not list this node. Either this node was removed, or two clusters were founded
            // separately with the same id.
            Found::Answers(ClusterAnswer::Same(theirs))
                if !theirs.lists_you && theirs.storage == listed.storage =>
            {
                if theirs.document.revision > ours.revision {
                    self.lock().removed_by.insert(listed.id.clone());
                }
                // This node stops only if its cluster.yaml was never edited, and ranks as younger
                // than the voter's. Otherwise it only raises the alarm.
                if ours.stops_for_voter(&theirs.document) {
                    self.suspend_in_favour_of(&listed.id, ours, &theirs.document);
                } else {
                    self.report_second_founding(&listed.id);
                }
            }
            Found::Answers(answer @ ClusterAnswer::Recovered { .. }) => {
                self.on_recovery(&listed.id, answer, Proved::MemberKey);
            }
            Found::Answers(_) | Found::OtherKey | Found::Silent(_) | Found::Unclear(_) => {}
        }
    }

    /// Returns whether a voter has reported a newer cluster.yaml that does not list this node.
    pub(crate) fn is_removed(&self) -> bool {
        !self.lock().removed_by.is_empty()
    }

    /// Handles a query from a node that has our cluster id, but is not listed in our cluster.yaml.
    /// This suggests that two clusters were initialized separately with the same id. If the other
    /// cluster takes precedence, withdraws this node from elections. `ours` summarizes our
    /// cluster.yaml.
    pub(crate) fn on_second_founding(&self, query: &ClusterQuery, ours: &Lineage) {
        // This test is stricter than `stops_for_voter` in `on_refusal`. It is also false if the
        // other node's cluster.yaml could simply be a newer version of ours.
        if ours.is_superseded_by_nonmember(&query.document) {
            self.suspend_in_favour_of(&query.node, ours, &query.document);
        }
    }

    /// Permanently bars this node from voting, because two clusters were founded with the same id,
    /// and the cluster of the node `other` takes precedence over ours.
    fn suspend_in_favour_of(&self, other: &NodeId, ours: &Lineage, theirs: &Lineage) {
        self.suspend_voting(Code::AlarmFoundedTwice, founded_beside(other, ours, theirs));
    }

    /// Raises the alarm that the cluster of `peer` does not list this node, once for each peer.
    fn report_second_founding(&self, peer: &NodeId) {
        if self.lock().founded_apart.insert(peer.clone()) {
            let message = format!(
                "{peer} has a cluster.yaml that does not list this node: it was removed while it \
                 was away, or initialized from another file. If both sides have a master, stop the \
                 one that is not wanted at once"
            );
            self.report(Code::AlarmFoundedTwice, message);
        }
    }
}

/// Returns the message for a node that withdraws from elections because two clusters were
/// initialized separately with the same id. `ours` summarizes this node's cluster.yaml, and
/// `theirs` that of the node `other`.
pub fn founded_beside(other: &dyn Display, ours: &Lineage, theirs: &Lineage) -> String {
    let versions = format!(
        "revision {}, at {}; here revision {}, at {}",
        theirs.revision, theirs.position, ours.revision, ours.position
    );

    if theirs.is_founding() {
        return format!(
            "this cluster was created twice, from different files, and continues with the file \
             that {other} has ({versions}). This node will not vote or run for election"
        );
    }

    format!(
        "this cluster continues on {other}, and does not list this node ({versions}): it was \
         initialized from another file, or removed while it was away. It will not vote or run for \
         election"
    )
}
