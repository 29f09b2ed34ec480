//! The in-memory copy of the metadata that the state file stores next to the node's election state.
//! The code calls this metadata `marks`. It is included in every write of the state file, and a
//! change of the metadata triggers such a write soon.
//!
//! A setter either calls `write_at_once`, which wakes the store thread, or only sets `has_changed`.
//! In the second case, the change waits for the next write or for the store thread's idle timer.
//!
//! For each other voter, the metadata holds the number of disk writes that the voter last reported.
//! If the voter later reports fewer, its disk was rolled back. New numbers can take ten seconds to
//! reach this node's own disk, and are lost if the process ends before that. A rollback by less
//! than ten seconds may therefore go undetected (R54).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_protocol::meeting::{Exclusions, Tag};
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::types::{NodeId, StorageId, Term};
use quorate_system::thread::lock;
use quorate_wire::state_metadata::{Binding, DiskProgress, Former, HoldOff, StateMetadata};

/// The metadata of the state file, shared between threads. It also tracks whether there are
/// unwritten changes.
#[derive(Debug)]
pub struct DiskMetadata {
    inner: Mutex<Inner>,
    /// Wakes the store thread when a change must be written at once.
    urgent_sender: Sender<()>,
    urgent_receiver: Receiver<()>,
    /// Notified after each successful write.
    written: Condvar,
}

#[derive(Debug, Default)]
struct Inner {
    marks: StateMetadata,
    /// The names and storage ids of the current voters.
    voters: BTreeSet<(NodeId, StorageId)>,
    /// Whether `marks` has changed since it was last taken for writing.
    has_changed: bool,
    /// Whether the last successful write contained a clean shutdown or a suspension. Only
    /// `confirm_written` sets this field and the next one.
    is_stop_written: bool,
    /// The reason for the disk's suspension, as last written to the state file.
    written_suspension: Option<String>,
}

impl Default for DiskMetadata {
    fn default() -> Self {
        Self::new(StateMetadata::default())
    }
}

impl DiskMetadata {
    /// Creates the in-memory copy from the metadata that was read from a state file.
    pub fn new(marks: StateMetadata) -> Self {
        let inner = Mutex::new(Inner { marks, ..Inner::default() });
        let (urgent_sender, urgent_receiver) = bounded(1);
        Self { inner, urgent_sender, urgent_receiver, written: Condvar::new() }
    }

    /// Returns a copy of the metadata.
    pub fn marks(&self) -> StateMetadata {
        self.lock().marks.clone()
    }

    /// Returns a copy of the metadata for writing to disk, and marks the metadata as unchanged.
    pub(crate) fn take_for_writing(&self) -> StateMetadata {
        let mut inner = self.lock();
        inner.has_changed = false;
        inner.marks.clone()
    }

    /// Records that `marks`, a copy from `take_for_writing`, has been written to disk.
    pub(crate) fn confirm_written(&self, marks: &StateMetadata) {
        let mut inner = self.lock();
        inner.written_suspension.clone_from(&marks.suspended);
        // Release `await_stop_written`, which waits until the clean shutdown is on disk. Also
        // release it if the written metadata suspends this disk, which bars it from voting for
        // good. Nothing is written after a suspension, and the node never starts again, so it needs
        // no record of its shutdown.
        inner.is_stop_written = marks.stopped_in_boot.is_some() || marks.suspended.is_some();
        self.written.notify_all();
    }

    /// Returns why the disk is suspended (barred from voting), but only once that suspension has
    /// been written to the state file.
    pub(crate) fn written_suspension(&self) -> Option<String> {
        self.lock().written_suspension.clone()
    }

    /// Returns whether the metadata has changed since the last write.
    pub fn has_changed(&self) -> bool {
        self.lock().has_changed
    }

    /// Returns a channel that receives a message whenever a change must be written at once.
    pub(crate) fn urgent_writes(&self) -> &Receiver<()> {
        &self.urgent_receiver
    }

    /// Binds the state to the machine and directory that `binding` describes.
    pub fn bind(&self, binding: Binding) {
        let mut inner = self.lock();
        inner.has_changed |= inner.marks.binding != binding;
        inner.marks.binding = binding;
    }

    /// Sets the current voters, and forgets what was recorded about nodes and disks that are not
    /// among them.
    pub fn set_voters(&self, voters: BTreeSet<(NodeId, StorageId)>) {
        let mut inner = self.lock();
        let count = |marks: &StateMetadata| marks.seen.len() + marks.undialable.len();
        let before = count(&inner.marks);

        inner.marks.undialable.retain(|node| voters.iter().any(|(voter, _)| voter == node));
        inner.marks.seen.retain(|node, seen| voters.contains(&(node.clone(), seen.storage)));
        inner.has_changed |= count(&inner.marks) != before;

        inner.voters = voters;
    }

    /// Returns the highest write count that has been seen from the disk of `node`.
    pub fn seen(&self, node: &NodeId) -> Option<DiskProgress> {
        self.lock().marks.seen.get(node).copied()
    }

    /// Records `sequence` as the write count of a voter's disk. A count that is lower than the
    /// recorded count for the same disk is ignored.
    pub fn note_sequence(&self, node: &NodeId, storage: StorageId, sequence: u64) {
        let mut inner = self.lock();
        let recorded = inner.marks.seen.get(node).filter(|seen| seen.storage == storage);
        let is_voter = inner.voters.contains(&(node.clone(), storage));
        if is_voter && recorded.is_none_or(|seen| seen.sequence < sequence) {
            inner.marks.seen.insert(node.clone(), DiskProgress { storage, sequence });
            inner.has_changed = true;
        }
    }

    /// Returns whether this node cannot connect to the voter `node`, so that the voter has to open
    /// the connection.
    pub fn is_undialable(&self, node: &NodeId) -> bool {
        self.lock().marks.undialable.contains(node)
    }

    /// Records whether the voter `node` is undialable, which means that this node cannot open a
    /// connection to it. A change is written at once.
    pub fn set_undialable(&self, node: &NodeId, is_undialable: bool) {
        let mut inner = self.lock();
        // Only current voters are recorded. `insert` and `remove` return whether the set has
        // changed.
        let has_changed = if is_undialable && inner.voters.iter().any(|(voter, _)| voter == node) {
            inner.marks.undialable.insert(node.clone())
        } else {
            inner.marks.undialable.remove(node)
        };
        if has_changed {
            self.write_at_once(&mut inner);
        }
    }

    /// Returns the IP address at which `peer` was last reached. This is recorded only for peers
    /// that are listed with a host name (R291).
    pub fn reached_at(&self, peer: &NodeId) -> Option<SocketAddr> {
        self.lock().marks.reached_at.get(peer).copied()
    }

    /// Sets or clears the IP address at which `peer` was last reached. A change is written at once.
    pub fn set_reached_at(&self, peer: &NodeId, address: Option<SocketAddr>) {
        let mut inner = self.lock();
        let before = match address {
            Some(address) => inner.marks.reached_at.insert(peer.clone(), address),
            None => inner.marks.reached_at.remove(peer),
        };
        if before != address {
            self.write_at_once(&mut inner);
        }
    }

    /// Forgets the last-reached addresses of nodes that are not members any more.
    pub fn retain_reached(&self, is_member: impl Fn(&NodeId) -> bool) {
        let mut inner = self.lock();
        let before = inner.marks.reached_at.len();
        inner.marks.reached_at.retain(|peer, _| is_member(peer));
        inner.has_changed |= inner.marks.reached_at.len() != before;
    }

    /// Returns the IP addresses on which this node last listened, provided that they were recorded
    /// for the same `listen` setting.
    pub fn listened_at(&self, listen: &str) -> Option<Vec<SocketAddr>> {
        let (name, addresses) = self.lock().marks.listened_at.clone()?;
        (name == listen).then_some(addresses)
    }

    /// Records the IP addresses on which this node listens for the host name in `listen`. A change
    /// is written at once.
    pub fn set_listened_at(&self, listen: &str, addresses: Vec<SocketAddr>) {
        let listened_at = Some((listen.to_owned(), addresses));
        let mut inner = self.lock();
        if inner.marks.listened_at != listened_at {
            inner.marks.listened_at = listened_at;
            self.write_at_once(&mut inner);
        }
    }

    /// Permanently suspends this disk, so that the node never votes with it again. Returns `false`
    /// if it was already suspended.
    pub fn suspend(&self, why: &str) -> bool {
        let mut inner = self.lock();
        let is_new = inner.marks.suspended.is_none();
        if is_new {
            inner.marks.suspended = Some(why.to_owned());
            self.write_at_once(&mut inner);
        }
        is_new
    }

    /// Stores the effects of a step-down. A change is written at once.
    ///
    /// `hold_off` says until when this node avoids running for election. `has_given_up` is whether
    /// it stepped down because a hook or program kept failing.
    pub fn set_step_down(&self, hold_off: Option<HoldOff>, has_given_up: bool) {
        let mut inner = self.lock();
        if inner.marks.hold_off != hold_off || inner.marks.has_given_up != has_given_up {
            inner.marks.hold_off = hold_off;
            inner.marks.has_given_up = has_given_up;
            self.write_at_once(&mut inner);
        }
    }

    /// Stores or clears `last_master`, which says how recent the master's data was when it was last
    /// reported. The value is written to disk at once.
    pub fn set_last_master(&self, last_master: Option<MasterPosition>) {
        let mut inner = self.lock();
        inner.marks.last_master = last_master;
        self.write_at_once(&mut inner);
    }

    /// Returns the tag of the forced recovery to which this node's cluster has yielded, if any. A
    /// cluster yields by stopping permanently in favor of the new cluster that the recovery
    /// created.
    pub fn yielded_to(&self) -> Option<Tag> {
        self.lock().marks.yielded_to
    }

    /// Returns the stored exclusions. An exclusion keeps this node out of its cluster's elections,
    /// because the node has learned of a forced recovery elsewhere.
    pub fn exclusions(&self) -> Exclusions {
        let inner = self.lock();
        Exclusions::new(&inner.marks.stays_out_for, inner.marks.yielded_to)
    }

    /// Stores the exclusions (the reasons why this node stays out of elections) that must survive a
    /// restart of the daemon. A change is written at once.
    pub fn set_exclusions(&self, exclusions: &Exclusions) {
        let stays_out_for = exclusions.met_members();
        let yielded_to = exclusions.yielded_to();
        let mut inner = self.lock();
        if inner.marks.stays_out_for != stays_out_for || inner.marks.yielded_to != yielded_to {
            inner.marks.stays_out_for = stays_out_for;
            inner.marks.yielded_to = yielded_to;
            self.write_at_once(&mut inner);
        }
    }

    /// Records that the daemon is starting. `boot` is the kernel's boot id.
    ///
    /// After a forced recovery elsewhere, this node may be excluded from elections. An operator can
    /// lift some of these exclusions by restarting the daemon on purpose. A restart counts as
    /// deliberate if the previous daemon shut down cleanly during the same boot, so a crash or a
    /// power cut lifts nothing (R160).
    pub fn note_start(&self, boot: Option<&str>) {
        let cause = self.lock().marks.start_cause(boot);
        self.set_exclusions(&self.exclusions().after(cause));
        let mut inner = self.lock();
        inner.has_changed |= inner.marks.stopped_in_boot.take().is_some();
    }

    /// Records that the daemon is shutting down cleanly. `boot` is the kernel's boot id. Returns
    /// whether a write to disk was requested.
    ///
    /// The record is written only if this node is excluded from elections. A deliberate restart can
    /// lift that exclusion, and the record tells the next daemon that the restart was deliberate.
    pub fn note_stop(&self, boot: Option<String>) -> bool {
        let mut inner = self.lock();
        // Also request the write if the disk is suspended (permanently barred from voting). The
        // caller then waits for that write, so the suspension reaches the disk before the daemon
        // exits.
        let is_excluded = !inner.marks.stays_out_for.is_empty() || inner.marks.suspended.is_some();
        let matters = boot.is_some() && is_excluded;
        if matters {
            inner.marks.stopped_in_boot = boot;
            self.write_at_once(&mut inner);
        }
        matters
    }

    /// Waits until the shutdown that `note_stop` recorded is on disk. Returns `false` if that takes
    /// longer than `timeout`.
    pub fn await_stop_written(&self, timeout: Duration) -> bool {
        let waited =
            self.written.wait_timeout_while(self.lock(), timeout, |it| !it.is_stop_written);
        let (inner, _) = waited.unwrap_or_else(PoisonError::into_inner);
        inner.is_stop_written
    }

    /// Returns the reason why this disk is suspended, if it is. Unlike `written_suspension`, this
    /// includes a suspension that has not been written yet.
    pub fn suspended(&self) -> Option<String> {
        self.lock().marks.suspended.clone()
    }

    /// Returns the highest term that this machine used in an earlier, abandoned cluster. Returns
    /// `None` once the current cluster is known to have reached a higher term.
    pub fn used_term(&self) -> Option<Term> {
        self.lock().marks.used_term
    }

    /// Clears `used_term`, once the current cluster has passed that term.
    pub fn forget_used_term(&self) {
        let mut inner = self.lock();
        inner.has_changed |= inner.marks.used_term.take().is_some();
    }

    /// Returns the clusters from which this cluster was recovered by force, newest first.
    pub fn formers(&self) -> Vec<Former> {
        self.lock().marks.formers().cloned().collect()
    }

    /// Stores `formers`, the old clusters that this cluster has replaced by forced recovery. The
    /// list comes from another member, and is written to disk at once. Does nothing if this node
    /// already has such a list.
    pub fn learn_formers(&self, formers: Vec<Former>) {
        let mut inner = self.lock();
        if inner.marks.former.is_none() && !formers.is_empty() {
            inner.marks = std::mem::take(&mut inner.marks).with_formers(formers);
            self.write_at_once(&mut inner);
        }
    }

    /// Marks the metadata as changed, and wakes the store thread.
    fn write_at_once(&self, inner: &mut Inner) {
        inner.has_changed = true;
        // A full channel is fine: one pending message is enough, because the store thread always
        // writes the latest metadata.
        self.urgent_sender.try_send(()).ok();
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }
}
