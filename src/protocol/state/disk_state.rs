//! The persistent state in memory and on disk, and messages that wait for a write (R1-R4).
//!
//! `Effects::persist` requests a write, and `Input::Persisted` confirms it.

use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::message::Envelope;
use crate::data::types::{Hash, Moment, NodeId, Position, Term};
use crate::mutant::{Mutation, Rule};

/// A message that may be sent once the record with this sequence number is on disk (R2). It belongs
/// to the term in which it was written, and is dropped when that term is over.
#[derive(Clone, Hash, Debug)]
struct HeldMail {
    sequence: u64,
    term: Term,
    envelope: Envelope,
}

/// The state of the disk, by the result of the last write (R4).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Disk {
    /// It accepts records.
    Writable,
    /// It is full or read-only, but its content is intact. Records wait.
    Refusing,
    /// It may have lost data. No more records are written.
    Failed,
}

/// The newest record, and how much of it is on disk.
#[derive(Clone, Hash, Debug)]
pub(crate) struct DiskState {
    pub(crate) mutation: Mutation,
    durable: Durable,
    /// The record after the last step. The next one must be allowed to follow it.
    recorded: Durable,
    persisted: u64,
    /// The record in which the term, the vote or the high-water mark last changed.
    vote_sequence: u64,
    disk: Disk,
    /// The accepted document that is certainly on disk. Peers are told of no other (P5).
    on_disk: (Position, Hash),
    /// The record in which the accepted document last changed.
    accept_sequence: u64,
    held: Vec<HeldMail>,
    /// The last moment at which a promise longer than the present ones may have been given.
    last_long_promise: Moment,
    last_promise_length: Duration,
}

impl DiskState {
    /// Starts with `durable`, which is on disk (R5).
    pub(crate) fn new(durable: Durable, now: Moment) -> Self {
        Self {
            mutation: Mutation::default(),
            persisted: durable.sequence,
            vote_sequence: durable.sequence,
            on_disk: (durable.accepted.position, durable.accepted.hash),
            accept_sequence: durable.sequence,
            recorded: durable.clone(),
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

    /// Whether the disk accepts records, as far as is known.
    pub(crate) fn is_writable(&self) -> bool {
        self.disk == Disk::Writable
    }

    /// The record that must be on disk before the present term, vote and high-water mark are valid.
    pub(crate) fn vote_sequence(&self) -> u64 {
        self.vote_sequence
    }

    /// Whether `rule` is enabled. Outside of tests it always is.
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }

    /// Whether the record with `sequence` is on disk.
    pub(crate) fn is_recorded(&self, sequence: u64) -> bool {
        sequence <= self.persisted || !self.keeps(Rule::DurableVote)
    }

    /// The newest accepted document that is on disk.
    pub(crate) fn on_disk(&self) -> (Position, Hash) {
        self.on_disk
    }

    /// Whether records are waiting for the disk.
    pub(crate) fn is_waiting(&self) -> bool {
        self.persisted < self.durable.sequence
    }

    /// Holds `envelope` until the record with `sequence` is on disk. It replaces an older message
    /// of the same kind to the same node, so that a slow disk does not fill the memory (P12).
    pub(crate) fn hold(&mut self, sequence: u64, envelope: Envelope) {
        if self.is_failed() {
            return;
        }
        let kind = mem::discriminant(&envelope.message);
        self.held.retain(|held| {
            held.envelope.to != envelope.to || mem::discriminant(&held.envelope.message) != kind
        });
        self.held.push(HeldMail { sequence, term: self.durable.term, envelope });
    }

    /// Changes the record, which is part of the effects of this step. Returns its sequence number.
    fn change(&mut self, change: impl FnOnce(&mut Durable)) -> u64 {
        if self.durable.sequence == self.recorded.sequence {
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
        self.held.retain(|held| held.term == term);
    }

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

    /// M := max(M, `promise`). M falls again once it has passed without longer promises (R12).
    pub(crate) fn note_promise_length(&mut self, promise: Duration, now: Moment) {
        let high_water = self.durable.promise_high_water;
        if promise >= high_water || promise < self.last_promise_length {
            self.last_long_promise = now;
        }
        self.last_promise_length = promise;
        let may_lower = now.waited_since(self.last_long_promise) > high_water
            || !self.keeps(Rule::HighWaterStays);
        if promise > high_water || (promise < high_water && may_lower) {
            let sequence = self.change(|durable| durable.promise_high_water = promise);
            // A lower M may wait for a full disk, because the M on disk covers more.
            if promise > high_water && self.keeps(Rule::DurablePromise) {
                self.vote_sequence = sequence;
            }
        }
    }

    /// M covers leases as well as promises. What this process runs under a lease may outlive the
    /// process, but is dead before the quiet period of the next one ends (R12, R13).
    pub(crate) fn note_lease_asked(&mut self, promise: Duration) {
        let is_more = promise > self.durable.promise_high_water;
        if is_more && self.keeps(Rule::HighWaterOfLeases) {
            self.change(|durable| durable.promise_high_water = promise);
        }
    }

    /// No promise and no lease is running any more: M := 0 (R12).
    pub(crate) fn note_nothing_promised(&mut self) {
        if !self.durable.promise_high_water.is_zero() {
            self.change(|durable| durable.promise_high_water = Duration::ZERO);
        }
    }

    /// Accepts a newer document, and its term if that is later (R3, R71).
    pub(crate) fn accept(&mut self, document: Document) {
        if document.position.term > self.durable.term && self.keeps(Rule::FetchTerm) {
            self.adopt_term(document.position.term);
        }
        self.accept_sequence = self.change(|durable| durable.accepted = document);
    }

    /// Records that the accepted document is committed. Returns its position and content revision
    /// if the content is new.
    pub(crate) fn commit_accepted(&mut self) -> Option<(Position, u64)> {
        let Document { position, revision, .. } = self.durable.accepted;
        if self.durable.committed.position >= position {
            return None;
        }
        let is_edit = revision != self.durable.committed.revision;
        self.change(|durable| durable.committed = durable.accepted.clone());
        is_edit.then_some((position, revision))
    }

    /// Every record up to `sequence` is on disk. Returns the messages that waited for it.
    pub(crate) fn persisted(&mut self, sequence: u64) -> impl Iterator<Item = Envelope> + use<> {
        if !self.is_failed() {
            self.disk = Disk::Writable;
            self.persisted = self.persisted.max(sequence);
            if self.accept_sequence <= self.persisted {
                self.on_disk = (self.durable.accepted.position, self.durable.accepted.hash);
            }
        }
        let (ready, waiting): (Vec<HeldMail>, Vec<HeldMail>) =
            mem::take(&mut self.held).into_iter().partition(|h| h.sequence <= self.persisted);
        self.held = waiting;
        ready.into_iter().map(|held| held.envelope)
    }

    /// The disk refused a record. Messages that wait for it continue to wait, and no state is lost
    /// (R4). Returns the messages that may be sent: none, as long as the rule holds.
    pub(crate) fn refused(&mut self) -> Vec<Envelope> {
        if !self.keeps(Rule::RefusedRecord) {
            return self.persisted(self.durable.sequence).collect();
        }
        if !self.is_failed() {
            self.disk = Disk::Refusing;
        }
        Vec::new()
    }

    /// The disk failed. Messages that waited for it are never sent (R4, P11).
    pub(crate) fn fail(&mut self) {
        self.disk = Disk::Failed;
        self.held.clear();
    }

    /// Ends a step. Returns the record to write, if it has changed.
    pub(crate) fn take_record(&mut self) -> Option<Durable> {
        if self.durable.sequence == self.recorded.sequence {
            return None;
        }
        let is_legal = self.durable.may_follow(&self.recorded)
            || !self.keeps(Rule::FetchTerm)
            || !self.keeps(Rule::NewerDocument)
            || !self.keeps(Rule::OneVotePerTerm);
        assert!(is_legal, "R3: {:?} may not follow {:?}", self.durable, self.recorded);
        self.recorded = self.durable.clone();
        if self.is_failed() {
            return None;
        }
        Some(self.durable.clone())
    }
}
