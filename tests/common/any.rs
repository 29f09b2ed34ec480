//! Generates arbitrary valid values of the wire and disk formats, from a seed or from given bytes.
//!
//! `Any` is the generator. It takes every decision from `Choices`, and mixes in realistic values
//! from `Near`. The main entry points are `Any::message` and `Any::durable`.
//!
//! The order of the draws matters. Adding, removing or moving a draw changes all later values, so a
//! seed or a saved fuzzer input then produces a different case.

use std::time::Duration;

use quorate_protocol::durable::{Byline, Document, Durable};
use quorate_protocol::edit::{Edit, EditOutcome, EditReply, Rejection};
use quorate_protocol::effects::{EndCause, StopReason};
use quorate_protocol::fitness::{Doubt, Unfitness};
use quorate_protocol::membership::{ChangeRefusal, Unheard};
use quorate_protocol::message::{
    Append, AppendAck, Echo, Fetch, Handover, HandoverRefusal, HandoverReply, Heartbeat,
    HeartbeatAck, Message, Offer, PeerState, Release, Released, VoteRefusal, VoteReply,
    VoteRequest, VoterDecision,
};
use quorate_protocol::outlook::{
    ExitRule, FORKS_MAX, Fork, KnownLoss, MasterPosition, MovedByHand, NextStep, OutageReport,
    Outlook, PendingFailback, SampleReport, SampleState, UnhelpfulMoves,
};
use quorate_protocol::types::{Hash, Moment, NodeId, Nonce, Position, Rng, StorageId, Term};
use quorate_protocol::undo::{UndoReport, UndoState};
use quorate_wire::codec::hash_of;

use super::sample::{document, id, identity};

/// The reasons for refusing a handover that the generator picks from.
const HANDOVER_REFUSALS: [HandoverRefusal; 14] = [
    HandoverRefusal::NotMaster,
    HandoverRefusal::NotElectable,
    HandoverRefusal::AlreadyMaster,
    HandoverRefusal::NotFresh,
    HandoverRefusal::Behind,
    HandoverRefusal::NotReady,
    HandoverRefusal::HeldOff,
    HandoverRefusal::Unhealthy,
    HandoverRefusal::SeesNoMajority,
    HandoverRefusal::TooFewVoters,
    HandoverRefusal::EditPending,
    HandoverRefusal::Underway,
    HandoverRefusal::DataBehind { master: 7, target: None },
    HandoverRefusal::DataBehind { master: 7, target: Some(3) },
];

/// The source of the generator's decisions.
enum Choices<'a> {
    /// A random number generator, which never runs out.
    Random(Rng),
    /// Bytes that the caller supplies. After they are used up, every decision yields zero.
    Bytes(&'a [u8]),
}

impl Choices<'_> {
    /// Returns a number below `count`. `count` must be at most 256.
    fn pick(&mut self, count: u64) -> u64 {
        match self {
            Self::Random(rng) => rng.bits() % count,
            Self::Bytes(bytes) => {
                let Some((first, rest)) = bytes.split_first() else { return 0 };
                *bytes = rest;
                u64::from(*first) % count
            }
        }
    }

    /// Returns 64 arbitrary bits.
    fn bits(&mut self) -> u64 {
        match self {
            Self::Random(rng) => rng.bits(),
            Self::Bytes(bytes) => {
                let (taken, rest) = bytes.split_at(bytes.len().min(8));
                *bytes = rest;
                taken.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte))
            }
        }
    }

    /// Returns one of `candidates`, or `None` if the slice is empty.
    fn one_of<T: Clone>(&mut self, candidates: &[T]) -> Option<T> {
        let count = u64::try_from(candidates.len()).ok().filter(|count| *count > 0)?;
        candidates.get(usize::try_from(self.pick(count)).ok()?).cloned()
    }
}

/// Realistic values that the generator picks from, in addition to extreme and random ones.
///
/// A test fills in values that the code under test knows, such as the current term. Purely random
/// values would almost never match those.
pub struct Near {
    pub names: Vec<NodeId>,
    pub numbers: Vec<u64>,
    pub hashes: Vec<Hash>,
    pub storages: Vec<StorageId>,
    pub documents: Vec<Document>,
}

impl Default for Near {
    fn default() -> Self {
        let names = ["a", "bravo", "node-3.example_net", &"x".repeat(64)].map(id).to_vec();
        let bodies = ["cluster: shop\n\"q\" \\ é\n", "", "one line"];
        Self {
            names,
            numbers: Vec::new(),
            hashes: Vec::new(),
            storages: Vec::new(),
            documents: bodies.map(document).to_vec(),
        }
    }
}

/// A generator of arbitrary values, such as protocol messages and state records.
pub struct Any<'a> {
    choices: Choices<'a>,
    pub near: Near,
}

impl<'a> Any<'a> {
    pub fn from_seed(seed: u64) -> Self {
        Self { choices: Choices::Random(Rng::new(seed)), near: Near::default() }
    }

    pub fn from_bytes(bytes: &'a [u8]) -> Self {
        Self { choices: Choices::Bytes(bytes), near: Near::default() }
    }

    /// Returns whether the bytes given to `from_bytes` are used up. A seeded generator never runs
    /// out.
    pub fn is_exhausted(&self) -> bool {
        matches!(self.choices, Choices::Bytes([]))
    }

    /// Returns a number below `count`. `count` must be at most 256.
    pub fn pick(&mut self, count: u64) -> u64 {
        self.choices.pick(count)
    }

    /// Returns a number below `count`, which may be of any size. Returns zero if `count` is zero.
    pub fn below(&mut self, count: usize) -> usize {
        (self.choices.bits() as usize).checked_rem(count).unwrap_or(0)
    }

    /// Returns one of `candidates`, or `None` if the slice is empty.
    pub fn choose<T: Clone>(&mut self, candidates: &[T]) -> Option<T> {
        self.choices.one_of(candidates)
    }

    /// Returns an arbitrary boolean.
    pub fn is_so(&mut self) -> bool {
        self.pick(2) == 1
    }

    /// Returns an arbitrary number. Half of the time it is one of the realistic values in
    /// `near.numbers`, or a small number if there are none. Otherwise it is zero, `u64::MAX`, a
    /// small number or a random one.
    pub fn number(&mut self) -> u64 {
        match self.pick(8) {
            0 => 0,
            1 => u64::MAX,
            2 => self.pick(100),
            3 => self.choices.bits(),
            _ => self.choices.one_of(&self.near.numbers).unwrap_or_else(|| self.pick(100)),
        }
    }

    pub fn name(&mut self) -> NodeId {
        self.choices.one_of(&self.near.names).unwrap_or_else(|| id("nobody"))
    }

    pub fn maybe_name(&mut self) -> Option<NodeId> {
        self.is_so().then(|| self.name())
    }

    pub fn span(&mut self) -> Duration {
        Duration::from_nanos(self.number())
    }

    fn position(&mut self) -> Position {
        Position { term: Term(self.number()), version: self.number() }
    }

    fn hash(&mut self) -> Hash {
        self.choices
            .one_of(&self.near.hashes)
            .unwrap_or_else(|| hash_of(&self.number().to_ne_bytes()))
    }

    fn storage(&mut self) -> StorageId {
        self.choices
            .one_of(&self.near.storages)
            .unwrap_or_else(|| StorageId([self.pick(256) as u8; 16]))
    }

    fn moment(&mut self) -> Moment {
        Moment { boot_ns: self.number(), raw_ns: self.number() }
    }

    /// Returns one of `near.documents`, with an arbitrary author. In half of all cases, its
    /// position (term and version) is replaced by an arbitrary one too.
    pub fn document(&mut self) -> Document {
        let near = self.choices.one_of(&self.near.documents);
        let byline = if self.is_so() { Byline::new(&self.name().to_string(), 7) } else { None };
        let chosen = Document { byline, ..near.unwrap_or_else(|| document("nothing")) };
        if self.is_so() { chosen } else { chosen.restamped(self.position()) }
    }

    fn undo_report(&mut self) -> UndoReport {
        let term = Term(self.number());
        let state = match self.pick(3) {
            0 => UndoState::Done,
            1 => UndoState::Pending(term),
            _ => UndoState::Failed(term),
        };
        UndoReport { state, has_fence: self.is_so() }
    }

    /// Returns the state that a node reports about itself to its peers.
    pub fn presence(&mut self) -> PeerState {
        let echo = Echo { reading: self.moment(), held: self.span() };
        PeerState {
            term: Term(self.number()),
            position: self.position(),
            storage: self.storage(),
            is_vote_ready: self.is_so(),
            is_electable: self.is_so(),
            is_stopping: self.is_so(),
            is_defunct: self.is_so(),
            undo: self.undo_report(),
            is_healthy: self.is_so(),
            freshness: self.is_so().then(|| self.number()),
            age: self.span(),
            follows: self.maybe_name(),
            hears: (0..self.pick(9)).map(|_| self.name()).collect(),
            heard_by: self.is_so().then(|| (0..self.pick(9)).map(|_| self.name()).collect()),
            reading: self.moment(),
            echo: self.is_so().then_some(echo),
            outlook: self.is_so().then(|| self.outlook().into()),
        }
    }

    fn fork(&mut self) -> Fork {
        Fork {
            shared: self.number(),
            next_epoch: self.is_so().then(|| self.number()),
            foreign: self.is_so().then(|| self.number()),
            is_told: self.is_so(),
            is_blind: self.is_so(),
        }
    }

    fn outlook(&mut self) -> Outlook {
        let moved = MovedByHand { term: Term(self.number()), age: self.span() };
        let failback = PendingFailback {
            to: self.name(),
            left: self.span(),
            delay: self.span(),
            doublings: 3,
        };
        // Generate one arbitrary `Moment`, and use it for the `survey` field of both `SampleReport`
        // and `Outlook`.
        let survey = Moment { boot_ns: self.number(), raw_ns: self.number() };
        let sample = SampleReport {
            state: if self.is_so() { SampleState::Taken } else { SampleState::Missed },
            survey: self.is_so().then_some(survey),
            reference: self.is_so().then(|| self.number()),
        };
        let last_master = MasterPosition {
            master: self.name(),
            term: Term(self.number()),
            value: self.number(),
            floor: self.is_so().then(|| self.number()),
            last_write: self.is_so().then(|| self.number()),
            forks: (0..self.below(FORKS_MAX + 1)).map(|_| (self.name(), self.fork())).collect(),
        };

        Outlook {
            moved: self.is_so().then_some(moved),
            failback: self.is_so().then_some(failback),
            hold_off: self.is_so().then(|| self.span()),
            online: self.maybe_name(),
            sample: self.is_so().then_some(sample),
            survey: self.is_so().then_some(survey),
            last_master: self.is_so().then_some(last_master),
            loss: self.is_so().then(|| KnownLoss(self.number())),
            is_exiting: self.is_so(),
            exit_rule: self.is_so().then_some(ExitRule::Wait),
            unfitness: match self.pick(4) {
                0 => Some(Unfitness::Failing { services: [self.name().as_str().into()].into() }),
                1 => Some(Unfitness::Starting),
                2 => Some(Unfitness::Leaving),
                _ => None,
            },
            doubt: self.is_so().then_some(Doubt::Outdated),
            is_excused: self.is_so(),
            failbacks: self.is_so().then(|| UnhelpfulMoves { term: Term(self.number()), count: 2 }),
            outage: self.is_so().then(|| OutageReport {
                services: [self.name().as_str().into()].into(),
                is_total: self.is_so(),
                do_programs_fail: self.is_so(),
                starting: Default::default(),
                is_waiting: self.is_so(),
                age_s: self.number(),
                second_chances: 511,
            }),
            redefined_at: self.is_so().then_some(survey),
            next_step: self.maybe_name().map(|node| NextStep::Try { node, at: survey }),
            failed_runs: self.maybe_name().iter().map(|name| name.as_str().into()).collect(),
        }
    }

    fn vote_refusal(&mut self) -> VoteRefusal {
        match self.pick(14) {
            0 => VoteRefusal::StaleTerm { mine: Term(self.number()) },
            1 => VoteRefusal::TermJump { mine: Term(self.number()) },
            2 => VoteRefusal::AlreadyVoted { by: self.name() },
            3 => VoteRefusal::PositionBehind { mine: self.position() },
            4 => VoteRefusal::PositionConflict { at: self.position() },
            5 => VoteRefusal::Promised { to: self.name(), remaining: self.span() },
            6 => VoteRefusal::LeaseOwner { remaining: self.span() },
            7 => VoteRefusal::StillStopping,
            8 => VoteRefusal::QuietPeriod { remaining: self.span() },
            9 => VoteRefusal::StorageFailed,
            10 => VoteRefusal::NotAVoter,
            11 => VoteRefusal::SecondMaster { first: self.name() },
            12 => VoteRefusal::DataBehind { mine: self.number() },
            _ => VoteRefusal::Released,
        }
    }

    /// Returns a voter's answer, which either grants or refuses a vote or a heartbeat.
    fn verdict(&mut self) -> VoterDecision {
        if self.is_so() {
            VoterDecision::Granted
        } else {
            VoterDecision::Refused(self.vote_refusal())
        }
    }

    fn vote_request(&mut self) -> VoteRequest {
        let released = Released {
            master: self.name(),
            term: Term(self.number()),
            is_undone: self.is_so(),
            cause: self.end_cause(),
        };
        VoteRequest {
            term: Term(self.number()),
            position: self.position(),
            hash: self.hash(),
            storage: self.storage(),
            nonce: Nonce(self.number()),
            release: self.is_so().then_some(released),
            freshness: self.is_so().then(|| self.number()),
            is_forced: self.is_so(),
        }
    }

    fn end_cause(&mut self) -> Option<EndCause> {
        match self.pick(3) {
            0 => None,
            1 => Some(StopReason::TransferAsked.into()),
            _ => Some(EndCause { reason: StopReason::Unhealthy, services: ["web".into()].into() }),
        }
    }

    fn vote_reply(&mut self) -> VoteReply {
        VoteReply {
            candidacy: Term(self.number()),
            nonce: Nonce(self.number()),
            term: Term(self.number()),
            position: self.position(),
            storage: self.storage(),
            rivals: self.is_so().then(|| (0..self.pick(9)).map(|_| self.name()).collect()),
            verdict: self.verdict(),
        }
    }

    /// Returns a heartbeat whose `promise` is in the range that the codec accepts, 1 ns to 300 s.
    pub fn heartbeat(&mut self) -> Heartbeat {
        Heartbeat {
            term: Term(self.number()),
            sequence: self.number(),
            promise: Duration::from_nanos(1 + self.number() % 300_000_000_000),
            position: self.position(),
            hash: self.hash(),
            committed: self.position(),
            is_acting: self.is_so(),
            presence: self.presence(),
            caretaker_for: None,
        }
    }

    pub fn heartbeat_ack(&mut self) -> HeartbeatAck {
        HeartbeatAck {
            term: Term(self.number()),
            sequence: self.number(),
            position: self.position(),
            hash: self.hash(),
            verdict: self.verdict(),
            presence: self.presence(),
        }
    }

    fn append_ack(&mut self) -> AppendAck {
        AppendAck {
            term: Term(self.number()),
            position: self.position(),
            hash: self.hash(),
            storage: self.storage(),
        }
    }

    fn handover_reply(&mut self) -> HandoverReply {
        let refused = self.choices.one_of(&HANDOVER_REFUSALS).expect("there are some");
        let begun = if self.is_so() { Ok(self.name()) } else { Err(refused) };
        HandoverReply { nonce: Nonce(self.number()), begun }
    }

    fn edit_outcome(&mut self) -> EditOutcome {
        match self.pick(6) {
            0 => EditOutcome::Unknown,
            1 => EditOutcome::Committed { position: self.position(), revision: self.number() },
            _ => EditOutcome::Rejected(self.rejection()),
        }
    }

    fn rejection(&mut self) -> Rejection {
        match self.pick(8) {
            0 => Rejection::NotMaster { master: self.maybe_name() },
            1 => Rejection::RevisionMoved { now: self.number() },
            2 => Rejection::EditPending,
            3 => Rejection::OtherCluster,
            4 => Rejection::LeaseTooShort,
            5 => Rejection::StorageFailed,
            6 => Rejection::TooFarApart {
                round_trip: self.is_so().then(|| Duration::from_nanos(self.number())),
            },
            _ => Rejection::Members(self.change_refusal()),
        }
    }

    fn change_refusal(&mut self) -> ChangeRefusal {
        match self.pick(7) {
            0 => ChangeRefusal::TwoAtOnce,
            1 => ChangeRefusal::MasterMustLead,
            2 => ChangeRefusal::NotAnObserver { node: self.name() },
            3 => {
                let unheard = Unheard { speaker: self.name(), listener: self.name() };
                let unheard = self.is_so().then_some(unheard);
                let lease_shortfall = self.is_so().then(|| self.span());
                ChangeRefusal::NotCaughtUp { node: self.name(), unheard, lease_shortfall }
            }
            4 => ChangeRefusal::DocumentMissing { at: self.name() },
            5 => ChangeRefusal::OtherKey { node: self.name() },
            _ => ChangeRefusal::NoMajority { have: 1, need: 2 },
        }
    }

    fn release(&mut self) -> Release {
        Release {
            term: Term(self.number()),
            successor: self.maybe_name(),
            is_undone: self.is_so(),
            is_forced: self.is_so(),
            cause: self.end_cause(),
        }
    }

    pub fn message(&mut self) -> Message {
        match self.pick(17) {
            0 => Message::Beat(self.presence()),
            1 => Message::Heartbeat(self.heartbeat()),
            2 => Message::HeartbeatAck(self.heartbeat_ack()),
            3 => Message::PreVote(self.vote_request()),
            4 => Message::PreVoteReply(self.vote_reply()),
            5 => Message::Vote(self.vote_request()),
            6 => Message::VoteReply(self.vote_reply()),
            7 => Message::Append(Append { term: Term(self.number()), document: self.document() }),
            8 => Message::AppendAck(self.append_ack()),
            9 => Message::Fetch(Fetch { have: self.position() }),
            10 => Message::Offer(Offer { document: self.document() }),
            11 => Message::Release(self.release()),
            12 => Message::TimeoutNow(self.release()),
            13 => Message::Handover(Handover {
                nonce: Nonce(self.number()),
                to: self.maybe_name(),
                is_forced: self.is_so(),
            }),
            14 => Message::Edit(Edit {
                term: Term(self.number()),
                nonce: Nonce(self.number()),
                revision: self.number(),
                document: self.document(),
            }),
            15 => Message::EditReply(EditReply {
                nonce: Nonce(self.number()),
                outcome: self.edit_outcome(),
            }),
            _ => Message::HandoverReply(self.handover_reply()),
        }
    }

    /// Returns a node's persistent state, with arbitrary but consistent values. The committed
    /// document is not newer than the accepted one, and the node's term is at least that of the
    /// accepted document.
    pub fn durable(&mut self) -> Durable {
        let one = self.document();
        let other = self.document();
        let is_ordered = other.position <= one.position;
        let (accepted, committed) = if is_ordered { (one, other) } else { (other, one) };

        Durable {
            identity: identity(),
            sequence: self.number(),
            term: accepted.position.term.max(Term(self.number())),
            vote: self.maybe_name(),
            accepted,
            committed,
            promise_high_water: self.span(),
            incumbent: None,
        }
    }
}
