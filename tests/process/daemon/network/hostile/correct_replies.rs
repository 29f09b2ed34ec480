//! The replies that a correct voter would send. The scripts of hostile peers modify these replies.

use std::fs;
use std::path::Path;

use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::{ClusterConfig, Member};
use quorate_protocol::message::{
    AppendAck, Heartbeat, HeartbeatAck, Message, PeerState, VoteReply, VoteRequest, VoterDecision,
};
use quorate_protocol::types::{NodeId, Term};
use quorate_protocol::undo::UndoReport;
use quorate_settings::cluster::parse_agreed;
use quorate_system::clock;
use quorate_wire::hello::Hello;
use quorate_wire::record;

/// The in-memory state of a simulated voter. It starts from a real node's state file and never
/// writes to disk.
#[derive(Clone, Debug)]
pub(super) struct Actor {
    pub(super) identity: Identity,
    pub(super) document: Document,
    pub(super) term: Term,
    /// All members listed in the cluster.yaml with which the node was founded.
    pub(super) members: Vec<Member>,
    /// The write counter from the node's state file. If the simulated voter reported a lower value,
    /// its peers would assume that its disk was rolled back, and would ignore it.
    sequence: u64,
}

impl Actor {
    /// Loads the node whose state directory is `state`.
    pub(super) fn of(state: &Path) -> Self {
        let bytes = fs::read(state.join("state")).expect("the node was founded");
        let durable = record::decode(&bytes, &parse_config).expect("nobody touched it");
        let members = durable.accepted.config.members.all().cloned().collect();
        let Durable { identity, accepted: document, term, sequence, .. } = durable;
        Self { identity, document, term, sequence, members }
    }

    /// Returns the hello that a daemon of this node would send.
    pub(super) fn hello(&self) -> Hello {
        // A daemon picks a new instance id at each start, so any value will do.
        let instance_id = 4_711;
        Hello::of(&self.identity, instance_id, self.sequence)
    }

    /// Returns the state that this voter reports about itself to its peers: it is healthy, reaches
    /// all members and can vote, but cannot be elected.
    pub(super) fn presence(&self) -> PeerState {
        PeerState {
            term: self.term,
            position: self.document.position,
            storage: self.identity.storage,
            is_vote_ready: true,
            is_electable: false,
            is_stopping: false,
            is_defunct: false,
            undo: UndoReport::default(),
            is_healthy: true,
            freshness: None,
            age: std::time::Duration::ZERO,
            follows: None,
            hears: self.members.iter().map(|member| member.id.clone()).collect(),
            heard_by: None,
            reading: clock::now(),
            echo: None,
            outlook: None,
        }
    }

    /// Returns a correct voter's reply to `message`, or `None` if this voter sends no reply.
    pub(super) fn answer(&mut self, message: &Message) -> Option<Message> {
        match message {
            Message::Beat(_) => Some(Message::Beat(self.presence())),
            Message::Heartbeat(beat) => {
                self.term = self.term.max(beat.term);
                Some(Message::HeartbeatAck(self.promise(beat)))
            }
            Message::PreVote(request) => Some(Message::PreVoteReply(self.grant(request))),
            Message::Vote(request) => {
                self.term = self.term.max(request.term);
                Some(Message::VoteReply(self.grant(request)))
            }
            Message::Append(append) => {
                self.document = append.document.clone();
                Some(Message::AppendAck(AppendAck {
                    term: append.term,
                    position: self.document.position,
                    hash: self.document.hash,
                    storage: self.identity.storage,
                }))
            }
            _ => None,
        }
    }

    /// Returns an acknowledgement of the heartbeat `beat`. With it, the voter promises the sending
    /// master not to vote for another node for a while.
    pub(super) fn promise(&self, beat: &Heartbeat) -> HeartbeatAck {
        HeartbeatAck {
            term: beat.term,
            sequence: beat.sequence,
            position: self.document.position,
            hash: self.document.hash,
            verdict: VoterDecision::Granted,
            presence: self.presence(),
        }
    }

    /// Returns a reply that grants the requested vote or pre-vote.
    pub(super) fn grant(&self, request: &VoteRequest) -> VoteReply {
        VoteReply {
            candidacy: request.term,
            nonce: request.nonce,
            term: self.term,
            position: self.document.position,
            storage: self.identity.storage,
            rivals: None,
            verdict: VoterDecision::Granted,
        }
    }

    /// Returns the heartbeat that this node would send as the master of `term`.
    pub(super) fn heartbeat(&self, term: Term) -> Heartbeat {
        Heartbeat {
            term,
            sequence: 1,
            promise: self.document.config.timing.dead_after(),
            position: self.document.position,
            hash: self.document.hash,
            committed: self.document.position,
            is_acting: true,
            presence: PeerState { term, ..self.presence() },
            caretaker_for: None,
        }
    }

    /// Returns the member called `name`.
    pub(super) fn member(&self, name: &NodeId) -> &Member {
        self.members.iter().find(|member| member.id == *name).expect("it is a member")
    }
}

/// Parses the text of a cluster.yaml in the same way as a daemon does.
pub(super) fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    parse_agreed(body, "cluster.yaml").map_err(|problem| problem.to_string())
}
