//! What the state file stores beside the node's record, in memory while the daemon runs. The store
//! thread writes it with each record, and soon after a change.
//!
//! How many records other nodes' disks have written is best effort: what was received after the
//! last write is lost with the process. It reveals a disk that was rolled back; one that nobody
//! noticed for ten seconds may go unnoticed once more (R54).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_config::wire::state_metadata::{Binding, DiskProgress, Former, HoldOff, StateMetadata};
use quorate_protocol::meeting::{Exclusions, Tag};
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::types::{NodeId, StorageId, Term};
use quorate_system::thread::lock;

/// The metadata, and whether the file contains its current state.
#[derive(Debug)]
pub struct DiskMetadata {
    kept: Mutex<Kept>,
    urgent: (Sender<()>, Receiver<()>),
    written: Condvar,
}

#[derive(Debug, Default)]
struct Kept {
    marks: StateMetadata,
    /// The disks whose votes count.
    voters: BTreeSet<(NodeId, StorageId)>,
    has_changed: bool,
    /// Whether the state file records the stop of this process.
    is_stop_written: bool,
    /// The suspension that the state file records.
    written_suspension: Option<String>,
}

impl Default for DiskMetadata {
    fn default() -> Self {
        Self::new(StateMetadata::default())
    }
}

impl DiskMetadata {
    /// Starts with the content of a state file.
    pub fn new(marks: StateMetadata) -> Self {
        let kept = Mutex::new(Kept { marks, ..Kept::default() });
        Self { kept, urgent: bounded(1), written: Condvar::new() }
    }

    /// A copy for reading.
    pub fn marks(&self) -> StateMetadata {
        self.lock().marks.clone()
    }

    /// A copy that is about to be written.
    pub(crate) fn take_for_writing(&self) -> StateMetadata {
        let mut kept = self.lock();
        kept.has_changed = false;
        kept.marks.clone()
    }

    /// That copy is on the disk.
    pub(crate) fn confirm_written(&self, marks: &StateMetadata) {
        let mut kept = self.lock();
        kept.written_suspension.clone_from(&marks.suspended);
        // Nothing is written after a suspension, and no start follows it.
        kept.is_stop_written = marks.stopped_in_boot.is_some() || marks.suspended.is_some();
        self.written.notify_all();
    }

    /// The suspension in the last copy that was written. One that began during that write needs
    /// another write.
    pub(crate) fn written_suspension(&self) -> Option<String> {
        self.lock().written_suspension.clone()
    }

    /// Whether something changed since the last write.
    pub fn has_changed(&self) -> bool {
        self.lock().has_changed
    }

    /// Gets a message when something has to be written at once.
    pub(crate) fn urgent_writes(&self) -> &Receiver<()> {
        &self.urgent.1
    }

    /// Binds this state to that machine and directory.
    pub fn bind(&self, binding: Binding) {
        let mut kept = self.lock();
        kept.has_changed |= kept.marks.binding != binding;
        kept.marks.binding = binding;
    }

    /// Sets the disks that vote.
    pub fn set_voters(&self, voters: BTreeSet<(NodeId, StorageId)>) {
        let mut kept = self.lock();
        let count = |marks: &StateMetadata| marks.seen.len() + marks.undialable.len();
        let before = count(&kept.marks);
        kept.marks.undialable.retain(|node| voters.iter().any(|(voter, _)| voter == node));
        kept.marks.seen.retain(|node, seen| voters.contains(&(node.clone(), seen.storage)));
        kept.has_changed |= count(&kept.marks) != before;
        kept.voters = voters;
    }

    /// How many records that node's disk has written.
    pub fn seen(&self, node: &NodeId) -> Option<DiskProgress> {
        self.lock().marks.seen.get(node).copied()
    }

    /// Notes how many records a node's disk has written. A lower number for the same disk is
    /// ignored here.
    pub(crate) fn note_sequence(&self, node: &NodeId, storage: StorageId, sequence: u64) {
        let mut kept = self.lock();
        let known = kept.marks.seen.get(node).filter(|seen| seen.storage == storage);
        let is_voter = kept.voters.contains(&(node.clone(), storage));
        if is_voter && known.is_none_or(|seen| seen.sequence < sequence) {
            kept.marks.seen.insert(node.clone(), DiskProgress { storage, sequence });
            kept.has_changed = true;
        }
    }

    /// Whether that voter was last reached by callback.
    pub(crate) fn is_undialable(&self, node: &NodeId) -> bool {
        self.lock().marks.undialable.contains(node)
    }

    /// Records whether a voter is reached by callback; written at once.
    pub(crate) fn set_undialable(&self, node: &NodeId, is_undialable: bool) {
        let mut kept = self.lock();
        let is_news = if is_undialable && kept.voters.iter().any(|(voter, _)| voter == node) {
            kept.marks.undialable.insert(node.clone())
        } else {
            kept.marks.undialable.remove(node)
        };
        if is_news {
            self.write_at_once(&mut kept);
        }
    }

    /// The address at which that peer was last reached, if it has a host name (R291).
    pub(crate) fn reached_at(&self, peer: &NodeId) -> Option<SocketAddr> {
        self.lock().marks.reached_at.get(peer).copied()
    }

    /// Sets or clears that address; a change is written at once.
    pub(crate) fn set_reached_at(&self, peer: &NodeId, address: Option<SocketAddr>) {
        let mut kept = self.lock();
        let before = match address {
            Some(address) => kept.marks.reached_at.insert(peer.clone(), address),
            None => kept.marks.reached_at.remove(peer),
        };
        if before != address {
            self.write_at_once(&mut kept);
        }
    }

    /// Forgets the addresses of former members.
    pub(crate) fn retain_reached(&self, is_member: impl Fn(&NodeId) -> bool) {
        let mut kept = self.lock();
        let before = kept.marks.reached_at.len();
        kept.marks.reached_at.retain(|peer, _| is_member(peer));
        kept.has_changed |= kept.marks.reached_at.len() != before;
    }

    /// The addresses at which this node last listened, if that was under the host name `listen`.
    pub(crate) fn listened_at(&self, listen: &str) -> Option<Vec<SocketAddr>> {
        let (name, addresses) = self.lock().marks.listened_at.clone()?;
        (name == listen).then_some(addresses)
    }

    /// Sets those addresses; a change is written at once.
    pub(crate) fn set_listened_at(&self, listen: &str, addresses: Vec<SocketAddr>) {
        let listened_at = Some((listen.to_owned(), addresses));
        let mut kept = self.lock();
        if kept.marks.listened_at != listened_at {
            kept.marks.listened_at = listened_at;
            self.write_at_once(&mut kept);
        }
    }

    /// Silences this disk permanently; true if that is new.
    pub fn suspend(&self, why: &str) -> bool {
        let mut kept = self.lock();
        let is_news = kept.marks.suspended.is_none();
        if is_news {
            kept.marks.suspended = Some(why.to_owned());
            self.write_at_once(&mut kept);
        }
        is_news
    }

    /// Sets this node's hold-off after a step-down, and whether it gave up its last mastership;
    /// written at once.
    pub(crate) fn set_step_down(&self, hold_off: Option<HoldOff>, has_given_up: bool) {
        let mut kept = self.lock();
        if kept.marks.hold_off != hold_off || kept.marks.has_given_up != has_given_up {
            (kept.marks.hold_off, kept.marks.has_given_up) = (hold_off, has_given_up);
            self.write_at_once(&mut kept);
        }
    }

    /// Sets or clears the position of the last master; written at once.
    pub(crate) fn set_last_master(&self, last_master: Option<MasterPosition>) {
        let mut kept = self.lock();
        kept.marks.last_master = last_master;
        self.write_at_once(&mut kept);
    }

    /// The recovery to which this cluster has yielded.
    pub fn yielded_to(&self) -> Option<Tag> {
        self.lock().marks.yielded_to
    }

    /// The recoveries for which this node stays out, as far as they are stored.
    pub(crate) fn exclusions(&self) -> Exclusions {
        let kept = self.lock();
        Exclusions::new(&kept.marks.stays_out_for, kept.marks.yielded_to)
    }

    /// Stores those of `exclusions` that outlast a process; written at once.
    pub(crate) fn set_exclusions(&self, exclusions: &Exclusions) {
        let stays_out_for = exclusions.met_members();
        let yielded_to = exclusions.yielded_to();
        let mut kept = self.lock();
        if kept.marks.stays_out_for != stays_out_for || kept.marks.yielded_to != yielded_to {
            (kept.marks.stays_out_for, kept.marks.yielded_to) = (stays_out_for, yielded_to);
            self.write_at_once(&mut kept);
        }
    }

    /// A daemon starts in that boot, and drops the exclusions that end with such a start (R160).
    pub(crate) fn note_start(&self, boot: Option<&str>) {
        let cause = self.lock().marks.start_cause(boot);
        self.set_exclusions(&self.exclusions().after(cause));
        let mut kept = self.lock();
        kept.has_changed |= kept.marks.stopped_in_boot.take().is_some();
    }

    /// The daemon stops in order in that boot. Returns whether that matters to the next start; it
    /// is then written at once.
    pub fn note_stop(&self, boot: Option<String>) -> bool {
        let mut kept = self.lock();
        // A suspension of a moment ago may not be on the disk yet.
        let has_marks = !kept.marks.stays_out_for.is_empty() || kept.marks.suspended.is_some();
        let matters = boot.is_some() && has_marks;
        if matters {
            kept.marks.stopped_in_boot = boot;
            self.write_at_once(&mut kept);
        }
        matters
    }

    /// Waits until that stop is on the disk; false if this takes longer than `timeout`.
    pub(crate) fn await_stop_written(&self, timeout: Duration) -> bool {
        let waited =
            self.written.wait_timeout_while(self.lock(), timeout, |it| !it.is_stop_written);
        waited.unwrap_or_else(PoisonError::into_inner).0.is_stop_written
    }

    /// Why this disk is silenced.
    pub fn suspended(&self) -> Option<String> {
        self.lock().marks.suspended.clone()
    }

    /// The highest term that was used here before, if the cluster may not have passed it yet.
    pub fn used_term(&self) -> Option<Term> {
        self.lock().marks.used_term
    }

    /// The cluster has passed that term.
    pub(crate) fn forget_used_term(&self) {
        let mut kept = self.lock();
        kept.has_changed |= kept.marks.used_term.take().is_some();
    }

    /// The clusters from which this one was recovered by force, the latest first.
    pub(crate) fn formers(&self) -> Vec<Former> {
        self.lock().marks.formers().cloned().collect()
    }

    /// Stores the former clusters that another member reported; written at once.
    pub(crate) fn learn_formers(&self, formers: Vec<Former>) {
        let mut kept = self.lock();
        if kept.marks.former.is_none() && !formers.is_empty() {
            kept.marks = std::mem::take(&mut kept.marks).with_formers(formers);
            self.write_at_once(&mut kept);
        }
    }

    fn write_at_once(&self, kept: &mut Kept) {
        kept.has_changed = true;
        // One slot is enough: the store thread writes the latest state.
        self.urgent.0.try_send(()).ok();
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        lock(&self.kept)
    }
}
