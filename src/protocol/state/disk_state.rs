//! The node's persistent state, and the messages that must wait until it is on disk (R1-R4).
//!
//! The state is written as a whole. Each version of it is a *record* with a sequence number.
//! `Effects::persist` requests the write of a record, and `Input::Persisted` confirms it.
//!
//! A change passes through three stages, each with its own field:
//!
//! | stage | function | field |
//! |---|---|---|
//! | made in memory | `change` | `durable` |
//! | handed to the daemon for writing, at the end of the step | `take_record` | `previous_step` |
//! | confirmed to be on disk, so that `is_recorded` is true | `persisted` | `confirmed_sequence` |
//!
//! Hence `confirmed_sequence <= previous_step.sequence <= durable.sequence`. Two more sequence
//! numbers mark the records that something waits for:
//!
//! | field | set by | what waits for that record |
//! |---|---|---|
//! | `vote_sequence` | `enter_term`; `note_promise_length`, for a longer promise | votes and promises |
//! | `accept_sequence` | `accept` | the update of `on_disk` |
//!
//! The state includes a *high-water mark*: the length of the longest promise or lease that may
//! still be running. After a restart, the node does not vote until that time has passed (R12).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::message::Envelope;
use crate::data::types::{Hash, Moment, NodeId, Position, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::{Mutation, Rule};

/// A message that may only be sent once the record `sequence` is on disk (R2). It is dropped if the
/// node leaves `term` before then.
#[derive(Clone, Hash, Debug)]
struct HeldMessage {
    sequence: u64,
    term: Term,
    envelope: Envelope,
}

/// The condition of the disk, according to the result of the last write (R4).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Disk {
    /// Writes succeed. This is the initial state, and `persisted` returns to it from `Refusing`.
    Writable,
    /// The disk is full or read-only, but its content is intact. The write is retried. Set by
    /// `refused`.
    Refusing,
    /// The disk may have lost data. Nothing more is written to it. Set by `fail`, and final.
    Failed,
}

/// The node's persistent state in memory, and how much of it has reached the disk.
#[derive(Clone, Hash, Debug)]
pub(crate) struct DiskState {
    /// The rule that a test has disabled, if any.
    pub(crate) mutation: Mutation,
    /// The newest version of the persistent state. It may not be on disk yet.
    durable: Durable,
    /// The persistent state as it was at the end of the previous state machine step. It may not be
    /// on disk yet either. If its sequence number equals that of `durable`, the current step has
    /// changed nothing. `take_record` asserts that `durable` may legally follow it.
    previous_step: Durable,
    /// The sequence number of the newest record that is confirmed to be on disk.
    confirmed_sequence: u64,
    /// The sequence number of the last record that must be on disk before a vote or promise is
    /// sent. That is the last record that changed the term or the vote, or raised the high-water
    /// mark for a promise.
    vote_sequence: u64,
    disk: Disk,
    /// The position and hash of the newest accepted configuration that is certainly on disk. Only
    /// this one is reported to peers (P5).
    on_disk: (Position, Hash),
    /// The sequence number of the record in which the accepted configuration last changed.
    accept_sequence: u64,
    /// The messages that are waiting for a write.
    held: Vec<HeldMessage>,
    /// The last time at which this node may have given a promise as long as the high-water mark.
    /// The mark may be lowered only once such a promise has expired. See `note_promise_length`.
    last_long_promise: Moment,
    /// The length of the promise that this node gave last.
    last_promise_length: Duration,
}

impl DiskState {
    /// Creates the state from `durable`, which must already be on disk (R5).
    pub(crate) fn new(durable: Durable, now: Moment) -> Self {
        Self {
            mutation: Mutation::default(),
            confirmed_sequence: durable.sequence,
            vote_sequence: durable.sequence,
            on_disk: (durable.accepted.position, durable.accepted.hash),
            accept_sequence: durable.sequence,
            previous_step: durable.clone(),
            durable,
            disk: Disk::Writable,
            held: Vec::new(),
            last_long_promise: now,
            last_promise_length: Duration::ZERO,
        }
    }

    pub(crate) fn durable(&self) -> &Durable {
        &self.durable
    }

    pub(crate) fn is_failed(&self) -> bool {
        self.disk == Disk::Failed
    }

    /// Whether the disk accepts writes, judging by the last write.
    pub(crate) fn is_writable(&self) -> bool {
        self.disk == Disk::Writable
    }

    /// Returns the sequence number of the record that must be on disk before the current term, vote
    /// and promise length may be reported to peers.
    pub(crate) fn vote_sequence(&self) -> u64 {
        self.vote_sequence
    }

    /// Whether `rule` is enabled. Outside of tests it always is.
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }

    /// Whether the record with `sequence` is on disk.
    pub(crate) fn is_recorded(&self, sequence: u64) -> bool {
        sequence <= self.confirmed_sequence || !self.keeps(Rule::DurableVote)
    }

    /// Returns the position and hash of the newest accepted configuration that is on disk.
    pub(crate) fn on_disk(&self) -> (Position, Hash) {
        self.on_disk
    }

    /// Whether there are changes that have not reached the disk yet.
    pub(crate) fn is_waiting(&self) -> bool {
        self.confirmed_sequence < self.durable.sequence
    }

    /// Holds back `envelope` until the record `sequence` is on disk. It replaces any older message
    /// of the same kind to the same node, so that a slow disk cannot exhaust the memory (P12).
    pub(crate) fn hold(&mut self, sequence: u64, envelope: Envelope) {
        if self.is_failed() {
            return;
        }

        let kind = mem::discriminant(&envelope.message);
        self.held.retain(|held| {
            held.envelope.to != envelope.to || mem::discriminant(&held.envelope.message) != kind
        });
        self.held.push(HeldMessage { sequence, term: self.durable.term, envelope });
    }

    /// Applies `change` to the persistent state, and returns the sequence number of the disk write
    /// that will contain it. All changes within one step of the state machine go into the same
    /// write.
    fn change(&mut self, change: impl FnOnce(&mut Durable)) -> u64 {
        // The first change in a state machine step gets a new sequence number. Further changes in
        // that step share it.
        if self.durable.sequence == self.previous_step.sequence {
            self.durable.sequence += 1;
        }
        change(&mut self.durable);
        self.durable.sequence
    }

    /// Enters `term`, and records the vote in it, if there is one.
    pub(crate) fn enter_term(&mut self, term: Term, vote: Option<&NodeId>) {
        if self.durable.term == term && self.durable.vote.as_ref() == vote {
            return;
        }
        self.vote_sequence = self.change(|durable| {
            durable.term = term;
            durable.vote = vote.cloned();
        });
        // Drop the waiting messages of earlier terms.
        self.held.retain(|held| held.term == term);
    }

    /// Stores the name of the last master that was allowed to run services.
    pub(crate) fn note_incumbent(&mut self, id: Option<&NodeId>) {
        if self.durable.incumbent.as_ref() != id {
            self.change(|durable| durable.incumbent = id.cloned());
        }
    }

    /// Enters a later term without voting in it.
    pub(crate) fn adopt_term(&mut self, term: Term) {
        if term > self.durable.term {
            self.enter_term(term, None);
        }
    }

    /// Updates the high-water mark when this node gives a promise of length `promise` (R12). The
    /// mark is the stored length of the longest promise that may still be running.
    ///
    /// A longer promise raises the mark at once. The mark is only lowered after all longer promises
    /// have expired.
    ///
    /// For example, with a mark of 5 s at first:
    ///
    /// | `now` | `promise` | `last_long_promise` | mark |
    /// |---|---|---|---|
    /// | 0 s | 10 s | 0 s: the promise exceeds the mark | raised to 10 s |
    /// | 1 s | 8 s | 1 s: the previous promise was longer | 10 s |
    /// | 9 s | 8 s | 1 s | 10 s |
    /// | 10 s | 4 s | 10 s: the previous promise was longer, and runs until 17 s | 10 s |
    /// | 21 s | 4 s | 10 s | lowered to 4 s, because more than 10 s have passed |
    pub(crate) fn note_promise_length(&mut self, promise: Duration, now: Moment) {
        let high_water = self.durable.promise_high_water;

        // The wait before the mark may be lowered runs from `last_long_promise`. Restart it in two
        // cases:
        // - This promise is at least as long as the mark.
        // - The previous promise was longer than this one, and may still be running.
        if promise >= high_water || promise < self.last_promise_length {
            self.last_long_promise = now;
        }
        self.last_promise_length = promise;

        let have_long_promises_expired = now.waited_since(self.last_long_promise) > high_water
            || !self.keeps(Rule::HighWaterStays);
        let must_raise = promise > high_water;
        let may_lower = promise < high_water && have_long_promises_expired;
        if must_raise || may_lower {
            let sequence = self.change(|durable| durable.promise_high_water = promise);
            // If the mark goes up, the new promise has to wait until the write has finished. If it
            // goes down, the old mark still covers the promise, which can be sent at once, even if
            // the disk is full.
            if must_raise && self.keeps(Rule::DurablePromise) {
                self.vote_sequence = sequence;
            }
        }
    }

    /// Records on disk that this node, as master, requests promises of length `promise`. This
    /// raises `promise_high_water`, the length of the longest promise or lease that may still be
    /// running.
    ///
    /// Programs that run under the lease may outlive this daemon. After a restart, the daemon waits
    /// for `promise_high_water` before it votes or runs for election, so that those programs are
    /// certainly dead (R12, R13).
    pub(crate) fn note_lease_asked(&mut self, promise: Duration) {
        let is_longer = promise > self.durable.promise_high_water;
        if is_longer && self.keeps(Rule::HighWaterOfLeases) {
            self.change(|durable| durable.promise_high_water = promise);
        }
    }

    /// Resets the stored length of the longest running promise or lease to zero, because none is
    /// running (R12).
    pub(crate) fn note_nothing_promised(&mut self) {
        if !self.durable.promise_high_water.is_zero() {
            self.change(|durable| durable.promise_high_water = Duration::ZERO);
        }
    }

    /// Accepts a newer configuration. If it is from a later term, this node enters that term (R3,
    /// R71).
    pub(crate) fn accept(&mut self, document: Document) {
        if document.position.term > self.durable.term && self.keeps(Rule::FetchTerm) {
            self.adopt_term(document.position.term);
        }
        self.accept_sequence = self.change(|durable| durable.accepted = document);
    }

    /// Marks the accepted configuration as committed. Returns its position and revision if the
    /// revision has changed, which means that cluster.yaml was edited.
    pub(crate) fn commit_accepted(&mut self) -> Option<(Position, u64)> {
        let Document { position, revision, .. } = self.durable.accepted;
        if self.durable.committed.position >= position {
            return None;
        }

        let is_edit = revision != self.durable.committed.revision;
        self.change(|durable| durable.committed = durable.accepted.clone());
        is_edit.then_some((position, revision))
    }

    /// Handles the confirmation that all records up to `sequence` are on disk. Returns the messages
    /// that were waiting for them.
    pub(crate) fn persisted(&mut self, sequence: u64) -> impl Iterator<Item = Envelope> + use<> {
        if !self.is_failed() {
            self.disk = Disk::Writable;
            self.confirmed_sequence = self.confirmed_sequence.max(sequence);
            if self.accept_sequence <= self.confirmed_sequence {
                self.on_disk = (self.durable.accepted.position, self.durable.accepted.hash);
            }
        }

        let (ready, waiting): (Vec<HeldMessage>, Vec<HeldMessage>) = mem::take(&mut self.held)
            .into_iter()
            .partition(|held| held.sequence <= self.confirmed_sequence);
        self.held = waiting;
        ready.into_iter().map(|held| held.envelope)
    }

    /// Handles a write that the disk has rejected without losing data. Messages that depend on the
    /// write keep waiting (R4).
    pub(crate) fn refused(&mut self) {
        if !self.is_failed() {
            self.disk = Disk::Refusing;
        }
    }

    /// Marks the disk as failed, and drops the messages that were waiting for a write (R4, P11).
    pub(crate) fn fail(&mut self) {
        self.disk = Disk::Failed;
        self.held.clear();
    }

    /// Returns the persistent state to write to disk at the end of a state machine step, or `None`
    /// if nothing has changed or the disk has failed.
    pub(crate) fn take_record(&mut self) -> Option<Durable> {
        if self.durable.sequence == self.previous_step.sequence {
            return None;
        }

        let is_legal = self.durable.may_follow(&self.previous_step);
        #[cfg(test)]
        let is_legal = mutant::is_legal_record(&self.mutation, is_legal);
        assert!(is_legal, "R3: {:?} may not follow {:?}", self.durable, self.previous_step);

        self.previous_step = self.durable.clone();
        if self.is_failed() {
            return None;
        }
        Some(self.durable.clone())
    }
}
