//! Checks of peers' identities, and of this node's own: a disk that was rolled back (R54), two
//! processes with one name (R55), a cluster that was recovered by force elsewhere (R62) or founded
//! twice. A peer that fails a check gets no session, so its votes cannot count.
//!
//! Each node sends how many records its disk has written, in its hello and again before a message
//! if the number has changed. Peers store it beside their own state. Each hello also names the
//! highest number seen of the *receiver's* disk. A disk that was rolled back thus learns it from
//! the first peer that knows, and stops talking to all of them.

pub(crate) mod recoveries;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_config::wire::cluster_query::{ClusterAnswer, ClusterQuery};
use quorate_config::wire::codec::hash_of;
use quorate_config::wire::codes::Code;
use quorate_config::wire::hello::Hello;
use quorate_config::wire::state_metadata::{DiskProgress, Former};
use quorate_protocol::duplicate_detector::{ALONE_MIN, DuplicateDetector, HelloVerdict};
use quorate_protocol::effects::Input;
use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::Exclusions;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{NodeId, Term};
use quorate_system::clock;
use quorate_system::thread::lock;

use self::recoveries::Proved;
use crate::events::DaemonEvent;
use crate::input_sink::InputSink;
use crate::network::cluster_query::Found;
use crate::storage::disk_metadata::DiskMetadata;

/// A peer that claims to have seen this many more writes of our disk than there are is lying.
const SEEN_AHEAD_MAX: u64 = 1 << 20;
/// Digits of the boot id that are shown to people.
const BOOT_DIGITS: usize = 12;
/// How a node joins the cluster beside which it was founded.
pub(crate) const JOIN_INSTEAD: &str = "Run `quorate invite` there and `quorate join` here: that is \
                                       the only way to add a node to a running cluster";

/// The results of all checks.
pub(crate) struct IdentityChecks {
    disk_metadata: Arc<DiskMetadata>,
    delivery: Arc<dyn InputSink>,
    /// How many records this node's disk has written.
    written: AtomicU64,
    boot: Option<String>,
    found: Mutex<Findings>,
    /// The recoveries for which this node stays out. Taken before the core's lock.
    exclusions: Mutex<Exclusions>,
    /// Gets a message when a member of a former cluster has called, or this cluster has ended.
    watch_wakeup: (Sender<()>, Receiver<()>),
}

#[derive(Default)]
struct Findings {
    duplicate_detector: DuplicateDetector,
    /// Nodes whose disk was rolled back, and the evidence.
    rolled_back: BTreeMap<NodeId, String>,
    /// Peers that see two processes with our name.
    doubled_by: BTreeSet<NodeId>,
    /// Nodes of a cluster that was recovered by force from ours.
    recovered: BTreeSet<NodeId>,
    /// Nodes of another recovery of the same cluster, which has to end.
    rivals: BTreeSet<NodeId>,
    /// Nodes of a cluster with our id that does not list this node.
    founded_apart: BTreeSet<NodeId>,
    /// Voters with a later revision that does not list this node.
    removed_by: BTreeSet<NodeId>,
}

impl IdentityChecks {
    /// No findings yet. `written` is the state's sequence at this start.
    pub(crate) fn new(
        disk_metadata: Arc<DiskMetadata>,
        delivery: Arc<dyn InputSink>,
        written: u64,
    ) -> Self {
        // This is not an error; the messages for people only contain less.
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

    /// This node's disk has written the record `sequence`.
    pub(crate) fn wrote(&self, sequence: u64) {
        self.written.fetch_max(sequence, Ordering::SeqCst);
    }

    /// How many records this node's disk has written.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    /// The highest number of records known of that peer's disk. Read it before the peer can have
    /// sent its hello: what it reports through another session meanwhile must not count against
    /// this one.
    pub(crate) fn floor(&self, peer: &NodeId) -> Option<DiskProgress> {
        self.disk_metadata.seen(peer)
    }

    /// The hello for `peer`, whose key is proved or required.
    pub(crate) fn hello_to(&self, peer: &NodeId, plain: &Hello) -> Hello {
        let mut formers = self.disk_metadata.formers();
        // A peer is only told of former clusters to which it belonged. A recovery that has ended
        // keeps nobody out.
        formers.retain(|former| former.keys.contains_key(peer) && !self.has_ended());
        let hello = Hello {
            sequence: self.written(),
            boot: self.boot.clone(),
            seen: self.disk_metadata.seen(peer),
            doubled: self.lock().duplicate_detector.is_doubled(peer),
            hears_progress: true,
            deltas: true,
            patches: true,
            callbacks: true,
            findings: true,
            ..plain.clone()
        };
        hello.with_formers(formers.iter().map(|former| former.cluster))
    }

    /// Members of former clusters, those of the latest one last. Their keys only entitle them to
    /// learn what became of their cluster.
    pub(crate) fn former_members(&self) -> Vec<Member> {
        self.disk_metadata.formers().iter().rev().flat_map(Former::members).collect()
    }

    /// Sets the members.
    pub(crate) fn follow<'a>(&self, members: impl Iterator<Item = &'a Member> + Clone) {
        let voters = members.clone().filter(|member| member.votes());
        let disks = voters.map(|member| (member.id.clone(), member.storage));
        self.disk_metadata.set_voters(disks.collect());
        let names: BTreeSet<_> = members.map(|member| &member.id).collect();
        let mut found = self.lock();
        found.duplicate_detector.keep(|peer| names.contains(peer));
        found.rolled_back.retain(|peer, _| names.contains(peer));
        found.doubled_by.retain(|peer| names.contains(peer));
    }

    /// `peer` is accepted, so its number of records counts from now on. It must not count earlier:
    /// a copy that only tried to connect must not make the original disk look rolled back.
    pub(crate) fn entered(&self, peer: &NodeId, theirs: &Hello) {
        self.disk_metadata.note_sequence(peer, theirs.storage, theirs.sequence);
    }

    /// Whether two processes are alive as `peer`.
    pub(crate) fn is_doubled(&self, peer: &NodeId) -> bool {
        self.lock().duplicate_detector.is_doubled(peer)
    }

    /// `peer` reported before a message how many records its disk has written.
    pub(crate) fn progress(&self, peer: &NodeId, theirs: &Hello, sequence: u64) {
        self.disk_metadata.note_sequence(peer, theirs.storage, sequence);
    }

    /// Checks a hello of our cluster. `floor` is the number of records known before it, `place` the
    /// address that it came from.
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
        let place = match &theirs.boot {
            Some(boot) => format!("{place} (boot {boot})"),
            None => place,
        };
        let timeout = (dead_after * 2).max(ALONE_MIN);
        let now = Duration::from_nanos(clock::now().boot_ns);
        let hello_verdict = self.lock().duplicate_detector.check_instance(
            peer,
            theirs.instance,
            place.clone(),
            now,
            timeout,
        );
        match &hello_verdict {
            HelloVerdict::Doubled { is_news, other } => {
                let words = format!(
                    "two processes use the key of {peer}, at {place} and {other}: neither counts \
                     until one is gone"
                );
                if *is_news {
                    self.report(Code::AlarmTwoInstances, words.clone());
                }
                Err(words)
            }
            HelloVerdict::AloneAgain => {
                let words = format!("only one process uses the key of {peer} now, at {place}");
                self.report(Code::TwoInstancesOver, words);
                Ok(hello_verdict)
            }
            HelloVerdict::Known | HelloVerdict::New | HelloVerdict::Returned => Ok(hello_verdict),
        }
    }

    /// Whether that process was the last to say hello as `peer`, and is the only one.
    pub(crate) fn is_the_one(&self, peer: &NodeId, instance: u64) -> bool {
        self.lock().duplicate_detector.is_the_one(peer, instance)
    }

    /// All findings, for people.
    pub(crate) fn in_words(&self) -> Vec<String> {
        let found = self.lock();
        let doubled = found.duplicate_detector.doubled().map(|(peer, places)| {
            format!("two processes use the key of {peer}, at {places}: neither counts")
        });
        let by = found.doubled_by.iter().map(|peer| {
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
        rolled_back.chain(doubled).chain(by).chain(recovered).chain(apart).collect()
    }

    /// Evaluates what the other side reports about this node.
    fn check_own_identity(&self, peer: &NodeId, theirs: &Hello) {
        let is_news = {
            let mut found = self.lock();
            // It belongs to our cluster again.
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
        if is_news {
            let words = format!(
                "{peer} sees two processes with this node's key: a copy of this machine or its \
                 disk runs elsewhere; stop the copy"
            );
            self.report(Code::AlarmTwoInstances, words);
        }
    }

    /// Evaluates what the other side has seen of this node's disk.
    pub(crate) fn compare_with_ours(&self, peer: &NodeId, theirs: &Hello, ours: &Hello) {
        let written = self.written();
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
        let words = format!(
            "this disk was rolled back: {peer} has seen write {} of it, and it is at {written}. It \
             may have forgotten votes, so it will not vote",
            seen.sequence
        );
        self.silence(Code::AlarmRolledBack, words);
    }

    /// Silences this disk permanently, and raises that alarm.
    fn silence(&self, code: Code, words: String) {
        // A concurrent `Resume` must not come after this.
        let _exclusions = lock(&self.exclusions);
        if self.disk_metadata.suspend(&words) {
            self.withdraw_until_restart(words.clone());
            self.report(code, words);
        }
    }

    /// The node takes no part and writes no more records, for as long as this process runs.
    fn withdraw_until_restart(&self, reason: String) {
        self.delivery.deliver(Input::Withdraw { reason: reason.clone() });
        self.delivery.deliver(Input::PersistFailed { error: reason });
    }

    fn check_disk(
        &self,
        peer: &NodeId,
        theirs: &Hello,
        floor: Option<DiskProgress>,
    ) -> Result<(), String> {
        let floor = floor.filter(|floor| floor.storage == theirs.storage);
        let Some(floor) = floor.filter(|floor| theirs.sequence < floor.sequence) else {
            self.lock().rolled_back.remove(peer);
            return Ok(());
        };
        let words = format!(
            "the disk of {peer} was rolled back: write {} of it was seen, and it is at {}. {peer} \
             does not count until it has a new storage id: run `quorate init --renew` there",
            floor.sequence, theirs.sequence
        );
        if self.lock().rolled_back.insert(peer.clone(), words.clone()).is_none() {
            self.report(Code::AlarmRolledBack, words.clone());
        }
        Err(words)
    }

    fn report(&self, code: Code, message: String) {
        self.delivery.report_event(DaemonEvent::new(code, message));
    }

    fn lock(&self) -> MutexGuard<'_, Findings> {
        lock(&self.found)
    }

    // ---- a cluster founded twice; `protocol::founding` decides which side stops ---------------

    /// A voter of our document, which is `ours`, proved its key and refused this node's; `found` is
    /// its answer when it was asked why.
    pub(crate) fn on_refusal(&self, listed: &Member, ours: &Lineage, found: &Found) {
        match found {
            Found::Answers(ClusterAnswer::Same(theirs))
                if !theirs.lists_you && theirs.storage == listed.storage =>
            {
                if theirs.document.revision > ours.revision {
                    self.lock().removed_by.insert(listed.id.clone());
                }
                if ours.stops_for_voter(&theirs.document) {
                    self.stop_for(&listed.id, ours, &theirs.document);
                } else {
                    self.report_second_founding(&listed.id);
                }
            }
            Found::Answers(answer @ ClusterAnswer::Recovered { .. }) => {
                self.on_recovery(&listed.id, answer, Proved::MemberKey);
            }
            // It cannot tell to which cluster it belongs. As long as ours never had a master, the
            // other one may be the cluster that continues; a restart asks again.
            Found::Older { takes_our_key: false } if ours.position.term == Term(0) => {
                self.withdraw_until_restart(refusal_by_older(&listed.id));
            }
            Found::Answers(_)
            | Found::Older { .. }
            | Found::OtherKey
            | Found::Silent(_)
            | Found::Unclear(_) => {}
        }
    }

    pub(crate) fn is_removed(&self) -> bool {
        !self.lock().removed_by.is_empty()
    }

    /// A node that our document, which is `ours`, does not list belongs to a cluster with our id.
    pub(crate) fn on_second_founding(&self, query: &ClusterQuery, ours: &Lineage) {
        if ours.is_superseded_by_nonmember(&query.document) {
            self.stop_for(&query.node, ours, &query.document);
        }
    }

    /// Silences this disk permanently, because the cluster of `other` continues.
    fn stop_for(&self, other: &NodeId, ours: &Lineage, theirs: &Lineage) {
        self.silence(Code::AlarmFoundedTwice, founded_beside(other, ours, theirs));
    }

    fn report_second_founding(&self, peer: &NodeId) {
        if self.lock().founded_apart.insert(peer.clone()) {
            let words = format!(
                "{peer} has a cluster.yaml that does not list this node: it was removed while it \
                 was away, or initialized from another file. If both sides have a master, stop the \
                 one that is not wanted at once"
            );
            self.report(Code::AlarmFoundedTwice, words);
        }
    }
}

/// Why a node with the document `ours` is silent beside `other`, which has `theirs`.
pub(crate) fn founded_beside(other: &dyn Display, ours: &Lineage, theirs: &Lineage) -> String {
    let places = format!(
        "revision {}, at {}; here revision {}, at {}",
        theirs.revision, theirs.position, ours.revision, ours.position
    );
    if theirs.is_founding() {
        return format!(
            "this cluster was created twice, from different files, and continues with the file \
             that {other} has ({places}). This node will not vote or run for election"
        );
    }
    format!(
        "this cluster continues on {other}, and does not list this node ({places}): it was \
         initialized from another file, or removed while it was away. It will not vote or run for \
         election"
    )
}

/// Why a node is silent beside a voter that cannot tell to which cluster it belongs.
pub(crate) fn refusal_by_older(voter: &NodeId) -> String {
    format!(
        "{voter} is running and does not know this node's key: it was initialized from another \
         file, or its cluster has changed since. {JOIN_INSTEAD}"
    )
}
