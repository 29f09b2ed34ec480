//! A fuzz target that runs one real protocol node, whose peers may send any valid message at any
//! time.
//!
//! The input bytes are not parsed, but used as a series of choices. `any.pick(N)` consumes one
//! choice, and returns a number below N. The first three choices set the node up, and the rest
//! select actions and their arguments. An action delivers a message, completes a disk write,
//! advances the clock, makes a client request, or injects a fault (see `ACTIONS`).
//!
//! A *document* is a replicated copy of cluster.yaml. Its *position* consists of a term and a
//! version number.
//!
//! These properties must hold after every input to the node:
//!
//! - The node does not panic, and the number of its effects is bounded.
//! - Its durable state only moves forward.
//! - It sends a vote, a heartbeat or an acknowledgement of a document only after it has stored the
//!   state on which that message relies.
//! - It becomes master only in rising terms, and only after the workload of its previous term has
//!   stopped.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::effects::{
    ActivityOrder, ClientRequest, ClockFault, Effects, Input, StepDownReason,
};
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::message::{
    AppendAck, Echo, Envelope, HandoverReply, HeartbeatAck, Message, PeerState, VoteReply,
    VoteRequest, VoterDecision,
};
use quorate_protocol::node::Node;
use quorate_protocol::types::{Moment, NodeId, Position, RequestId, StorageId, Term};
use quorate_protocol::undo::UndoReport;
use quorate_settings::cluster;
use quorate_wire::codec::{decode, encode, hash_of};

use super::Target;
use super::any::{Any, Near};
use super::sample::id;

pub(super) const TARGET: Target = Target { name: "member", check, seeds, words: &[] };

/// The most actions that are taken for one fuzzer input. Longer runs would find nothing new.
const ACTIONS_MAX: usize = 400;
/// The most messages, client replies or events that one step of the node may produce. A step
/// handles one input in a cluster of a few members, so it never needs more (P12).
const EFFECTS_MAX: usize = 64;
/// The node names. The first is the node under test, and the last is not a member of any cluster.
const NAMES: [&str; 6] = ["alpha", "bravo", "charlie", "delta", "echo", "nobody"];
/// Pass this to `cluster_yaml` as `first_observer` to make all members voters. It is higher than
/// the index of any member.
const NO_OBSERVERS: usize = NAMES.len();

/// One step of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    ArbitraryMessage,
    /// A peer replies to one of the messages that the node sent last. The next byte of the fuzzer
    /// input selects the message.
    Reply,
    CompleteWrite,
    AdvanceToTimer,
    AdvanceArbitrarily,
    Connect,
    ClientRequest,
    RareEvent,
}

/// The actions, each with its weight out of 16. Changing the order or a weight changes the meaning
/// of every saved fuzzer input.
const ACTIONS: [(Action, u8); 8] = [
    (Action::ArbitraryMessage, 4),
    (Action::Reply, 4),
    (Action::CompleteWrite, 2),
    (Action::AdvanceToTimer, 2),
    (Action::AdvanceArbitrarily, 1),
    (Action::Connect, 1),
    (Action::ClientRequest, 1),
    (Action::RareEvent, 1),
];

/// What happens in an `Action::RareEvent`.
#[derive(Clone, Copy)]
enum RareEvent {
    WorkloadStopped,
    Stall,
    WallClockJump,
    ClocksDisagree,
    Shutdown,
    DiskFailure,
    Restart,
}

/// The rare events, each with its weight out of 16. Changing the order or a weight changes the
/// meaning of every saved fuzzer input.
const RARE_EVENTS: [(RareEvent, u8); 7] = [
    (RareEvent::WorkloadStopped, 8),
    (RareEvent::Stall, 1),
    (RareEvent::WallClockJump, 1),
    (RareEvent::ClocksDisagree, 1),
    (RareEvent::Shutdown, 1),
    (RareEvent::DiskFailure, 1),
    (RareEvent::Restart, 3),
];

/// Picks an entry of `table` by weight, using one number from `any`. For example, with the weights
/// 4 and 2, the numbers 0 to 3 select the first entry, and 4 and 5 the second.
fn pick_weighted<T: Copy>(any: &mut Any<'_>, table: &[(T, u8)]) -> T {
    let total: u64 = table.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let choice = any.pick(total);

    let mut end = 0;
    for (entry, weight) in table {
        end += u64::from(*weight);
        if choice < end {
            return *entry;
        }
    }
    unreachable!("a choice is below the sum of the weights")
}

impl Action {
    /// Returns the lowest input byte that selects this action.
    fn byte(self) -> u8 {
        let earlier = ACTIONS.iter().take_while(|(action, _)| *action != self);
        earlier.map(|(_, weight)| *weight).sum()
    }
}

/// Runs the actions that `bytes` select. Returns whether the node ever acted as master.
fn check(bytes: &[u8]) -> bool {
    let mut any = Any::from_bytes(bytes);
    let mut harness = Harness::new(&mut any);

    for _ in 0..ACTIONS_MAX {
        if any.is_exhausted() {
            break;
        }
        harness.suggest_values(&mut any.near);
        harness.act(&mut any);
    }

    harness.last_started_term.is_some()
}

/// Returns the text of a cluster.yaml. `members` are indices into [`NAMES`]. The members with an
/// index below `first_observer` are voters, and the rest are observers.
fn cluster_yaml(members: &[usize], first_observer: usize, timing: &str) -> String {
    let member_line = |index: &usize| {
        let role = if *index < first_observer { "voter" } else { "observer" };

        // The key and the storage id repeat one hex digit: `a` for alpha, `b` for bravo, and so on.
        let digit = char::from(b'a' + *index as u8).to_string();
        let key = digit.repeat(64);
        let storage = digit.repeat(32);

        format!(
            "  - {{id: {0}, address: \"{0}:1\", role: {role}, key: \"SHA256:{key}\", \
             storage: \"{storage}\"}}\n",
            NAMES[*index]
        )
    };

    let lines: String = members.iter().map(member_line).collect();
    format!("cluster: shop\nid: \"{}\"\ntiming: {timing}\nnodes:\n{lines}", "07".repeat(16))
}

/// Parses the cluster.yaml `text` into a replicated document at `position`.
fn document(text: &str, position: Position) -> Document {
    let config = cluster::parse_agreed(text, "cluster.yaml").expect("the samples are valid");
    let config = Arc::new(config);
    let hash = hash_of(text.as_bytes());

    Document {
        position,
        revision: 3,
        hash,
        body: text.into(),
        config,
        byline: None,
        attachment: None,
    }
}

// The indices in `DOCUMENTS` of the clusters in which the node under test may start.
const THREE_VOTERS: usize = 0;
const FOUR_VOTERS: usize = 1;
const SINGLE_VOTER: usize = 2;

/// The versions of cluster.yaml that peers and clients may send.
static DOCUMENTS: LazyLock<Vec<Document>> = LazyLock::new(|| {
    let three_voters = cluster_yaml(&[0, 1, 2], NO_OBSERVERS, "lan");
    let slow_timing = "{heartbeat: 60s, dead_after: 300s}";
    let texts = [
        three_voters.clone(),
        // Four voters and an observer.
        cluster_yaml(&[0, 1, 2, 3, 4], 4, "default"),
        // The node under test is the only member.
        cluster_yaml(&[0], NO_OBSERVERS, "lan"),
        // The node under test (index 0) is missing from the first of these two clusters.
        cluster_yaml(&[1, 2], NO_OBSERVERS, "wan"),
        cluster_yaml(&[0, 1, 2], NO_OBSERVERS, slow_timing),
        // Two voters and an observer.
        cluster_yaml(&[0, 1, 2], 2, "lan"),
        // One voter and an observer: both members are generated as observers, and the first is then
        // changed to a voter.
        cluster_yaml(&[0, 1], 0, "lan").replacen("observer", "voter", 1),
        // Another cluster id.
        three_voters.replace("07", "08"),
        // A setting that this release does not know.
        three_voters.replace("timing", "quotas: 3\ntiming"),
    ];

    let position = Position { term: Term(4), version: 17 };
    texts.iter().map(|text| document(text, position)).collect()
});

/// Returns the configuration of the entry in `DOCUMENTS` that has the text `body`.
///
/// This replaces the real parser when messages are decoded. Parsing the text for every message
/// would take longer than the rest of the test.
fn look_up_config(body: &str) -> Result<ClusterConfig, String> {
    match DOCUMENTS.iter().find(|document| &*document.body == body) {
        Some(document) => Ok(ClusterConfig::clone(&document.config)),
        None => Err("unknown".to_owned()),
    }
}

/// The node under test, with a simulated clock, disk and workload.
struct Harness {
    node: Node,
    now: Moment,
    /// The durable state that has reached the disk.
    on_disk: Durable,
    /// The durable state that the node has asked to store, while that write is incomplete.
    pending_write: Option<Durable>,
    has_disk_failed: bool,
    /// The term in which the node is acting as master, if any.
    acting_term: Option<Term>,
    /// The last term in which the node started to act as master. It is kept across restarts.
    last_started_term: Option<Term>,
    /// The terms whose workload was ordered to stop, and has not been reported as stopped yet.
    stopping_terms: Vec<Term>,
    /// The messages from the last step in which the node sent any.
    last_sent: Vec<Envelope>,
    /// When the node wants its next `Input::Tick`.
    wake_at: Option<Moment>,
    /// The number of client requests so far, which also serves as the request id.
    request_count: u64,
}

impl Harness {
    /// Starts the node. `any` chooses its first term, its cluster.yaml and its random seed.
    fn new(any: &mut Any<'_>) -> Self {
        // One run in eight starts with a term and a version just below `u64::MAX`, to provoke
        // overflows. The others start at term 4 and version 17.
        let term = match any.pick(8) {
            0 => u64::MAX - 2,
            _ => 4,
        };
        let position = Position { term: Term(term), version: 17.max(term) };

        // `THREE_VOTERS` is listed twice, so that half of the runs use it. Keep the order, because
        // the function `seeds` selects entries by their index.
        let first_documents = [THREE_VOTERS, THREE_VOTERS, FOUR_VOTERS, SINGLE_VOTER];
        let document_index = first_documents[any.pick(4) as usize];
        let first_document = DOCUMENTS[document_index].restamped(position);

        let identity = Identity {
            cluster: first_document.config.cluster,
            generation: 1,
            node: id(NAMES[0]),
            storage: StorageId([0xaa; 16]),
        };
        let on_disk = Durable::founding(identity, first_document);
        let now = Moment { boot_ns: 1 << 40, raw_ns: 1 << 39 };
        any.near.documents.clone_from(&DOCUMENTS);

        Self {
            node: Node::new(on_disk.clone(), now, any.pick(256)),
            now,
            on_disk,
            pending_write: None,
            has_disk_failed: false,
            acting_term: None,
            last_started_term: None,
            stopping_terms: Vec::new(),
            last_sent: Vec::new(),
            wake_at: None,
            request_count: 0,
        }
    }

    /// Gives the message generator values that are close to the node's current state. With purely
    /// random terms, nonces and hashes, the node would ignore almost every message.
    fn suggest_values(&self, near: &mut Near) {
        let Durable { term, accepted, committed, sequence, .. } = self.node.durable();
        let Position { version, .. } = accepted.position;

        // Fill in the numbers that generated messages will use: the node's current term and
        // version, their neighbors, and a term that is far ahead.
        near.numbers = vec![
            term.0,
            term.0.saturating_add(1),
            term.0.saturating_sub(1),
            term.0.saturating_add(1 << 20),
            version,
            version.saturating_add(1),
            committed.position.version,
            *sequence,
            self.now.boot_ns,
            self.now.raw_ns,
            // A realistic duration: 0.6 s in nanoseconds.
            600_000_000,
        ];
        near.numbers.extend(self.last_sent.iter().filter_map(|sent| number_to_echo(&sent.message)));

        near.names = NAMES.map(id).to_vec();
        near.hashes = vec![accepted.hash, committed.hash, DOCUMENTS[THREE_VOTERS].hash];
        near.storages = (0..3).map(storage_of).collect();
    }

    /// Performs one action, chosen by `any`.
    fn act(&mut self, any: &mut Any<'_>) {
        match pick_weighted(any, &ACTIONS) {
            Action::ArbitraryMessage => self.deliver_arbitrary_message(any),
            Action::Reply => self.deliver_reply(any),
            Action::CompleteWrite => self.complete_write(),
            Action::AdvanceToTimer => self.advance_to_timer(),
            Action::AdvanceArbitrarily => self.advance_arbitrarily(any),
            Action::Connect => self.step(Input::Connected { to: any.name() }),
            Action::ClientRequest => self.make_client_request(any),
            Action::RareEvent => self.inject_rare_event(any),
        }
    }

    /// Advances the clock to the time of the node's next tick, but by at most ten minutes.
    fn advance_to_timer(&mut self) {
        let wait = self.wake_at.map_or(Duration::ZERO, |wake_at| wake_at.held_since(self.now));
        self.advance_clock(wait.min(Duration::from_mins(10)), Duration::ZERO);
    }

    /// Advances the clock by up to two seconds. In one case out of four, the machine is also
    /// suspended for up to two seconds.
    fn advance_arbitrarily(&mut self, any: &mut Any<'_>) {
        let suspended_ms = if any.pick(4) == 0 { any.pick(256) * 8 } else { 0 };
        let running_ms = any.pick(256) * 8;
        self.advance_clock(Duration::from_millis(running_ms), Duration::from_millis(suspended_ms));
    }

    /// Lets time pass, and gives the node a tick. Only the boot clock counts the `suspended` time.
    fn advance_clock(&mut self, running: Duration, suspended: Duration) {
        self.now = self.now.after(running);
        self.now.boot_ns += u64::try_from(suspended.as_nanos()).unwrap_or(0);
        self.step(Input::Tick);
    }

    /// Delivers `message` to the node. The message is encoded and decoded first, so the node gets
    /// only what a real peer could send.
    fn deliver(&mut self, from: NodeId, message: &Message) {
        if let Ok(message) = decode(&encode(message), &look_up_config) {
            self.step(Input::Received { from, message });
        }
    }

    fn deliver_arbitrary_message(&mut self, any: &mut Any<'_>) {
        let from = any.name();
        let message = any.message();
        self.deliver(from, &message);
    }

    /// Picks one of the messages that the node sent last, and delivers its receiver's reply.
    fn deliver_reply(&mut self, any: &mut Any<'_>) {
        let Some(Envelope { to, message }) = any.choose(&self.last_sent) else { return };
        let reply = self.positive_reply(any, &to, message);
        self.deliver(to, &reply);
    }

    /// Returns the reply of a `peer` that agrees to `message`. Such replies let the node win
    /// elections and commit documents, which arbitrary messages would rarely achieve.
    fn positive_reply(&self, any: &mut Any<'_>, peer: &NodeId, message: Message) -> Message {
        let presence = self.healthy_peer_state(peer);
        let storage = presence.storage;
        let grant_vote = |request: VoteRequest| VoteReply {
            candidacy: request.term,
            nonce: request.nonce,
            term: request.term,
            position: request.position,
            storage,
            rivals: None,
            verdict: VoterDecision::Granted,
        };

        match message {
            Message::PreVote(request) => Message::PreVoteReply(grant_vote(request)),
            Message::Vote(request) => Message::VoteReply(grant_vote(request)),
            Message::Heartbeat(heartbeat) => Message::HeartbeatAck(HeartbeatAck {
                term: heartbeat.term,
                sequence: heartbeat.sequence,
                position: heartbeat.position,
                hash: heartbeat.hash,
                verdict: VoterDecision::Granted,
                presence,
            }),
            Message::Append(append) => Message::AppendAck(AppendAck {
                term: append.term,
                position: append.document.position,
                hash: append.document.hash,
                storage,
            }),
            Message::Handover(handover) => Message::HandoverReply(HandoverReply {
                nonce: handover.nonce,
                begun: Ok(any.name()),
            }),
            // The other messages have no reply, so the peer only sends a sign of life.
            _ => Message::Beat(presence),
        }
    }

    /// Returns the state that `peer` reports if it is healthy, is up to date, and can reach all
    /// nodes.
    fn healthy_peer_state(&self, peer: &NodeId) -> PeerState {
        let index = NAMES.iter().position(|name| *name == peer.as_str()).unwrap_or(0);
        let durable = self.node.durable();

        PeerState {
            term: durable.term,
            position: durable.accepted.position,
            storage: storage_of(index),
            is_vote_ready: true,
            is_electable: true,
            is_stopping: false,
            is_defunct: false,
            undo: UndoReport::default(),
            is_healthy: true,
            freshness: None,
            age: Duration::ZERO,
            follows: None,
            hears: NAMES.map(id).into(),
            heard_by: None,
            reading: self.now,
            echo: Some(Echo { reading: self.now, held: Duration::ZERO }),
            outlook: None,
        }
    }

    /// Completes the pending disk write, if there is one and the disk works.
    fn complete_write(&mut self) {
        let Some(record) = self.pending_write.take() else { return };
        if self.has_disk_failed {
            return;
        }

        let sequence = record.sequence;
        self.on_disk = record;
        self.step(Input::Persisted { sequence });
    }

    /// Asks the node to transfer mastership, to step down, or to change cluster.yaml.
    fn make_client_request(&mut self, any: &mut Any<'_>) {
        let client_request = match any.pick(3) {
            0 => ClientRequest::Transfer { to: any.maybe_name() },
            1 => ClientRequest::StepDown { hold_off: any.span(), reason: StepDownReason::Operator },
            _ => {
                let revision = self.node.durable().committed.revision;
                ClientRequest::Propose { revision, document: any.document() }
            }
        };

        self.request_count += 1;
        self.step(Input::Asked { request: RequestId(self.request_count), client_request });
    }

    /// Injects one of `RARE_EVENTS`, chosen by `any`.
    fn inject_rare_event(&mut self, any: &mut Any<'_>) {
        match pick_weighted(any, &RARE_EVENTS) {
            RareEvent::WorkloadStopped => {
                if let Some(term) = self.stopping_terms.pop() {
                    self.step(Input::Stopped { term });
                }
            }
            RareEvent::Stall => self.step(Input::Suspicion(ClockFault::Stall(any.span()))),
            RareEvent::WallClockJump => {
                self.step(Input::Suspicion(ClockFault::WallClockJump(any.span())))
            }
            RareEvent::ClocksDisagree => self.step(Input::Suspicion(ClockFault::ClocksDisagree)),
            RareEvent::Shutdown => self.step(Input::Leave),
            RareEvent::DiskFailure => {
                self.has_disk_failed = true;
                self.pending_write = None;
                self.step(Input::PersistFailed { error: "no space".to_owned() });
            }
            RareEvent::Restart => self.restart(any),
        }
    }

    /// Restarts the node from its disk. All state that was not on disk is lost, and the workload of
    /// the old process is gone.
    fn restart(&mut self, any: &mut Any<'_>) {
        self.on_disk.sequence += 1;
        self.node = Node::new(self.on_disk.clone(), self.now, any.pick(256));

        self.pending_write = None;
        self.has_disk_failed = false;
        self.acting_term = None;
        self.stopping_terms.clear();
        self.last_sent.clear();
        self.wake_at = None;
    }

    /// Gives the node one input, and checks and applies the effects.
    fn step(&mut self, input: Input) {
        let before = self.node.durable().clone();
        let effects = self.node.step(self.now, input);
        let Effects { orders, persist, mail, answers, events, sample: _, left: _, wake } = effects;

        for order in orders {
            self.execute_order(order);
        }

        // A new durable state must be a valid successor both of the node's previous in-memory state
        // and of the state on disk.
        if let Some(record) = persist {
            assert!(!self.has_disk_failed, "the node must not write to a failed disk");
            assert!(record.may_follow(&before), "{record:?} after {before:?}");
            assert!(record.may_follow(&self.on_disk), "{record:?} after {:?}", self.on_disk);
            self.pending_write = Some(record);
        }

        let count = mail.len().max(answers.len()).max(events.len());
        assert!(count <= EFFECTS_MAX, "one step produced {count} effects of the same kind");

        for envelope in &mail {
            self.assert_backed_by_disk(envelope);
        }
        // Keep the latest messages, so that `deliver_reply` can respond to them.
        if !mail.is_empty() {
            self.last_sent = mail;
        }
        self.wake_at = wake;

        // The node must be able to report its status in any state.
        assert_eq!(self.node.status(self.now).node, self.on_disk.identity.node);
    }

    /// Checks an order to start, extend or stop the master's workload, and tracks its effect.
    fn execute_order(&mut self, order: ActivityOrder) {
        match order {
            ActivityOrder::Start { term, .. } => {
                let is_later = self.last_started_term.is_none_or(|last| last < term);
                assert!(is_later, "each start must have a later term");
                assert!(self.stopping_terms.is_empty(), "the previous term must have stopped");
                assert!(self.has_own_vote_in(term), "a master's own vote must be on its disk");

                self.acting_term = Some(term);
                self.last_started_term = Some(term);
            }
            ActivityOrder::Extend { term, .. } => assert_eq!(self.acting_term, Some(term)),
            ActivityOrder::Stop { term, .. } | ActivityOrder::Drain { term, .. } => {
                assert!(self.acting_term == Some(term) || self.stopping_terms.contains(&term));

                // The node may order its workload to stop more than once. Only the first order
                // moves the term from `acting_term` to `stopping_terms`.
                if self.acting_term.take().is_some() {
                    self.stopping_terms.push(term);
                }
            }
        }
    }

    /// Returns whether the disk shows that the node has voted for itself in `term`.
    fn has_own_vote_in(&self, term: Term) -> bool {
        let Durable { term: stored_term, vote, identity, .. } = &self.on_disk;
        *stored_term == term && vote.as_ref() == Some(&identity.node)
    }

    /// Asserts that the state on which an outgoing message relies is already on disk. That state is
    /// the node's vote, or the version of cluster.yaml that it acknowledges.
    fn assert_backed_by_disk(&self, Envelope { to, message }: &Envelope) {
        let Durable { term, vote, accepted, .. } = &self.on_disk;
        match message {
            Message::VoteReply(vote_reply) if vote_reply.verdict == VoterDecision::Granted => {
                assert_eq!((*term, vote.as_ref()), (vote_reply.candidacy, Some(to)));
            }
            Message::Vote(request) => assert!(self.has_own_vote_in(request.term)),
            Message::Heartbeat(heartbeat) => assert!(self.has_own_vote_in(heartbeat.term)),
            Message::AppendAck(ack) => {
                assert_eq!((accepted.position, accepted.hash), (ack.position, ack.hash));
            }
            _ => {}
        }
    }
}

/// Returns the nonce or sequence number that a reply to `message` has to repeat, if there is one.
fn number_to_echo(message: &Message) -> Option<u64> {
    match message {
        Message::PreVote(request) | Message::Vote(request) => Some(request.nonce.0),
        Message::Heartbeat(heartbeat) => Some(heartbeat.sequence),
        Message::Handover(handover) => Some(handover.nonce.0),
        _ => None,
    }
}

/// Returns the storage id of the node `NAMES[index]`, as `cluster_yaml` writes it: all bytes are
/// 0xaa for alpha, 0xbb for bravo, and so on.
fn storage_of(index: usize) -> StorageId {
    StorageId([0xaa + 0x11 * index.min(5) as u8; 16])
}

/// Returns the fuzzer's starting inputs: two scripted elections, and three random inputs.
fn seeds() -> Vec<Vec<u8>> {
    let timer = Action::AdvanceToTimer.byte();
    let write = Action::CompleteWrite.byte();
    let reply = Action::Reply.byte();

    // `Harness::new` consumes the first three bytes of an input:
    //
    // 1. The first term. 0 selects a term near `u64::MAX`, and 1 an ordinary term.
    // 2. The cluster.yaml, as an index into `first_documents`.
    // 3. The node's random seed.
    let start_with_three_voters = [1, 0, 1];
    let start_alone = [1, 3, 9];

    // Build one round of fuzzer actions, in which both peers agree to everything. The byte after
    // `reply` selects which message is answered: 0 is the one to the first peer, and 1 the one to
    // the second.
    let both_reply = [reply, 0, reply, 1];
    let round = [&[timer, write][..], &both_reply, &[write], &both_reply, &[timer]].concat();
    let mut three_voters = start_with_three_voters.to_vec();
    three_voters.extend(round.repeat(12));

    // A single member wins the election without any reply, so it only needs timer ticks and
    // completed disk writes.
    let mut single_voter = start_alone.to_vec();
    single_voter.extend([timer, timer, write, timer, timer, write, timer]);

    let mut any = Any::from_seed(3);
    let mut random = |count: usize| (0..count).map(|_| any.pick(256) as u8).collect::<Vec<u8>>();
    vec![three_voters, random(200), random(1_000), random(3_000), single_voter]
}
