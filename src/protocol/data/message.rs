//! The messages that nodes exchange.
//!
//! Before a message gets here, the session has authenticated the sender, checked that both nodes
//! belong to the same cluster and generation, and verified the bytes. These checks are not
//! repeated. The `wire` module encodes the messages.
//!
//! The *document* is the replicated cluster.yaml, and its *position* is its term and version. A
//! *promise* is a voter's commitment to vote for no other node for some time. The master's lease
//! rests on the promises of a majority. A master *releases* its term when it gives up mastership
//! voluntarily, which frees the voters from their promises.
//!
//! | message | sent by | to | answered by |
//! |---|---|---|---|
//! | `Beat` | every node, at most once per heartbeat | each peer that got no other message | nothing |
//! | `Heartbeat` | the master of a term | every peer | `HeartbeatAck` |
//! | `PreVote` | a node that is about to run for election | every other voter | `PreVoteReply` |
//! | `Vote` | a candidate, once its term and own vote are durable | every other voter | `VoteReply` |
//! | `Append` | the master | each node that lacks the document | `AppendAck` |
//! | `Fetch` | a node that knows of a newer document | a node that has it | `Offer` |
//! | `Release` | a master (or its restarted daemon), once its programs are dead | every peer | nothing |
//! | `TimeoutNow` | a master that has released its term | its successor | the successor's `Vote` |
//! | `Handover` | a node that received an operator's request | the master | `HandoverReply` |
//! | `Edit` | a node that received an operator's request | the master | `EditReply`, once it is decided |

use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::durable::Document;
use crate::data::edit::{Edit, EditReply};
use crate::data::encoding;
use crate::data::end_cause::{self, EndCause};
use crate::data::outlook::Outlook;
use crate::data::types::{Hash, Moment, NodeId, Nonce, Position, StorageId, Term};
use crate::data::undo::{ReleasedTerm, UndoReport};

/// A message and its recipient.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Envelope {
    pub to: NodeId,
    pub message: Message,
}

/// A message from one node to another.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs, reason = "the table above and each body say it")]
pub enum Message {
    Beat(PeerState),
    Heartbeat(Heartbeat),
    HeartbeatAck(HeartbeatAck),
    PreVote(VoteRequest),
    PreVoteReply(VoteReply),
    Vote(VoteRequest),
    VoteReply(VoteReply),
    Append(Append),
    AppendAck(AppendAck),
    Fetch(Fetch),
    Offer(Offer),
    Release(Release),
    TimeoutNow(Release),
    Handover(Handover),
    HandoverReply(HandoverReply),
    Edit(Edit),
    EditReply(EditReply),
}

/// The sender's state: sent alone as a `Beat`, or within a heartbeat or its acknowledgement.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct PeerState {
    /// The sender's term.
    pub term: Term,
    /// The term and version of the newest cluster.yaml that the sender has accepted.
    pub position: Position,
    /// The disk that holds the sender's votes.
    pub storage: StorageId,
    /// Whether the sender can vote. This requires that its storage works, that its waiting time
    /// after a restart has ended, and that no process that it ran as master is still alive.
    #[serde(rename = "vote_ready")]
    pub is_vote_ready: bool,
    /// Whether the sender is willing to become master without restrictions. This is false after a
    /// step-down, for example.
    #[serde(rename = "electable")]
    pub is_electable: bool,
    /// Whether a process that the sender ran as master is not yet confirmed dead.
    #[serde(default, rename = "stopping", skip_serializing_if = "encoding::is_false")]
    pub is_stopping: bool,
    /// Whether the sender has cleaned up after its last mastership (R84).
    pub undo: UndoReport,
    /// Whether the sender's disk has failed, so that it can neither clean up nor become master
    /// (R290).
    #[serde(default, rename = "defunct", skip_serializing_if = "encoding::is_false")]
    pub is_defunct: bool,
    /// Whether the sender is healthy (R69).
    #[serde(rename = "healthy")]
    pub is_healthy: bool,
    /// How up to date the sender's application data is. A higher value means newer data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freshness: Option<u64>,
    /// How long the sender's daemon has been running.
    #[serde(rename = "age_ns", with = "encoding::nanoseconds")]
    pub age: Duration,
    /// The master to which the sender has given a promise that is still valid. An active master
    /// names itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<NodeId>,
    /// The voters from which the sender has received a message within `dead_after`, except those
    /// with unreliable clocks.
    #[serde(with = "encoding::limited_names")]
    pub hears: Arc<[NodeId]>,
    /// The voters that have received a message from the sender within `dead_after` (R46). Only a
    /// sender that does not vote sets this field.
    #[serde(default, with = "encoding::optional_names", skip_serializing_if = "Option::is_none")]
    pub heard_by: Option<Arc<[NodeId]>>,
    /// The sender's clock reading at the time of sending, which is used to measure round trips and
    /// clock rates (R27).
    pub reading: Moment,
    /// The newest clock reading that the sender got from the receiver of this message, and how long
    /// ago it arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echo: Option<Echo>,
    /// Information that affects upcoming changes of master, if the sender has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlook: Option<Arc<Outlook>>,
}

/// A peer's clock reading, sent back to that peer so that it can measure the round trip.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Echo {
    /// The peer's reading.
    pub reading: Moment,
    /// The time from receiving the reading to sending it back.
    #[serde(rename = "held_ns", with = "encoding::nanoseconds")]
    pub held: Duration,
}

/// The master's heartbeat. A voter that acknowledges it renews its promise not to elect another
/// master (R23).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The term that the sender won.
    pub term: Term,
    /// The sequence number of this heartbeat, which the acknowledgement repeats.
    pub sequence: u64,
    /// How long the receiver is asked to vote for no other node (the promise, P in the protocol's
    /// rules). This overrides the timing in the receiver's own cluster.yaml (R24).
    #[serde(rename = "promise_ns", with = "encoding::nanoseconds")]
    pub promise: Duration,
    /// The term and version of the master's cluster.yaml.
    pub position: Position,
    /// The hash of the master's cluster.yaml.
    pub hash: Hash,
    /// The term and version of the newest committed cluster.yaml.
    pub committed: Position,
    /// Whether the sender runs the services as master. This stays true while it stops them for a
    /// handover. It is false if the sender has won the election, but has not started the services
    /// yet.
    #[serde(rename = "acting")]
    pub is_acting: bool,
    /// If the sender is only a *caretaker*, the name of the absent master for which it stands in. A
    /// caretaker is elected when the master is lost while automatic failover is off. It holds the
    /// lease to keep monitoring alive, but runs no services (N9).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caretaker_for: Option<NodeId>,
    /// The sender's state.
    pub presence: PeerState,
}

/// The reply to a heartbeat, which either gives the requested promise or states why it is refused.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct HeartbeatAck {
    /// The term of the heartbeat.
    pub term: Term,
    /// The sequence number of the heartbeat.
    pub sequence: u64,
    /// The term and version of the sender's cluster.yaml.
    pub position: Position,
    /// The hash of the sender's cluster.yaml.
    pub hash: Hash,
    /// The sender's decision. `Granted` means that the sender promises to vote for no other node
    /// for the requested time (R24).
    pub verdict: VoterDecision,
    /// The sender's state.
    pub presence: PeerState,
}

/// A request for a vote or a pre-vote. A pre-vote only asks whether the sender could win, and
/// changes no state. Its `term` is the term in which the sender *would* run for election.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VoteRequest {
    /// The term of the candidacy.
    pub term: Term,
    /// The term and version of the candidate's cluster.yaml (R8).
    pub position: Position,
    /// The hash of the candidate's cluster.yaml.
    pub hash: Hash,
    /// The disk that holds the candidate's own vote.
    pub storage: StorageId,
    /// Identifies the request, and is repeated in the reply.
    pub nonce: Nonce,
    /// In a handover, the old master's statement that it has given up its term. This statement
    /// frees the voters from their promises to that master (R37).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<Released>,
    /// How fresh the candidate's data is, if that is known (R72).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freshness: Option<u64>,
    /// Whether an operator wants this candidate even if its data is behind.
    #[serde(default, rename = "forced", skip_serializing_if = "encoding::is_false")]
    pub is_forced: bool,
}

/// The reply to a request for a vote or a pre-vote.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VoteReply {
    /// The term in the request.
    pub candidacy: Term,
    /// The nonce of the request.
    pub nonce: Nonce,
    /// The sender's own term.
    pub term: Term,
    /// The term and version of the newest cluster.yaml that the sender has accepted.
    pub position: Position,
    /// The disk that holds this vote (R15).
    pub storage: StorageId,
    /// The voters in the sender's cluster.yaml, if that file conflicts with the candidate's. Two
    /// files conflict if they have the same term and version, but different content.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "encoding::optional_names")]
    pub rivals: Option<Arc<[NodeId]>>,
    /// Whether the vote is granted, and if not, why.
    pub verdict: VoterDecision,
}

/// A voter's decision on a heartbeat or on a request for a vote.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VoterDecision {
    Granted,
    Refused(VoteRefusal),
}

/// The reason why a node refuses a vote, a pre-vote or a heartbeat. It is shown to operators.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VoteRefusal {
    /// The term in the request is too old. A pre-vote needs a term above this node's term, and a
    /// vote or heartbeat needs at least this node's term.
    StaleTerm {
        /// This node's term.
        mine: Term,
    },
    /// The sender's term is implausibly far above this node's (R6).
    TermJump {
        /// This node's term.
        mine: Term,
    },
    /// This node has already voted for another candidate in the requested term (P3).
    AlreadyVoted {
        /// The candidate that received the vote.
        by: NodeId,
    },
    /// The candidate's cluster.yaml is older than this node's (R9).
    PositionBehind {
        /// The term and version of this node's cluster.yaml.
        mine: Position,
    },
    /// The candidate's data is too old (R72). It is further behind this node's data than `max_lag`
    /// or R307 allows, or its age is unknown.
    DataBehind {
        /// How fresh this node's data is.
        mine: u64,
    },
    /// The candidate's data is too old (R98). It is below the lost master's floor, is more than
    /// `max_lag_on_failover` behind that master, or has an unknown age.
    BehindLastMaster {
        master: NodeId,
        /// The last known freshness of the lost master's data. A higher value is fresher.
        at: u64,
    },
    /// The two nodes' copies of cluster.yaml have the same term and version, but different content.
    /// Either the nodes were initialized from different files, or one copy is damaged.
    PositionConflict { at: Position },
    /// This node has promised its support to another node, and the promise has not expired (R8).
    Promised {
        /// The node that received the promise.
        to: NodeId,
        /// The time until the promise expires.
        #[serde(rename = "remaining_ns", with = "encoding::nanoseconds")]
        remaining: Duration,
    },
    /// This node itself holds the lease.
    #[serde(rename = "lease-holder")]
    LeaseOwner {
        /// The time until the lease expires.
        #[serde(rename = "remaining_ns", with = "encoding::nanoseconds")]
        remaining: Duration,
    },
    /// Programs that ran under this node's own mastership are not confirmed dead (R34).
    StillStopping,
    /// This node has just started. It does not vote yet, because a promise from before the restart
    /// may still be valid (R12).
    QuietPeriod {
        /// The time until this node may vote.
        #[serde(rename = "remaining_ns", with = "encoding::nanoseconds")]
        remaining: Duration,
    },
    /// This node's disk has failed. The node neither votes nor acknowledges anything until it is
    /// restarted (R4).
    StorageFailed,
    /// This node's cluster.yaml does not list the sender as a voter (R48).
    NotAVoter,
    /// Another node is already master in the requested term. This should never happen, and raises
    /// an alarm.
    SecondMaster {
        /// The master that was known first.
        first: NodeId,
    },
    /// The node that sent the refused message has already given up mastership of this term (R38).
    Released,
}

impl fmt::Display for VoteRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StaleTerm { mine } => write!(f, "stale term: mine is {mine}"),
            Self::TermJump { mine } => write!(f, "term jump: mine is only {mine}"),
            Self::AlreadyVoted { by } => write!(f, "already voted for {by}"),
            Self::PositionBehind { mine } => write!(f, "cluster.yaml behind mine at {mine}"),
            Self::DataBehind { mine } => write!(f, "data behind mine at {mine}"),
            Self::BehindLastMaster { master, at } => {
                write!(f, "data too far behind the last master {master} at {at}")
            }
            Self::PositionConflict { at } => write!(f, "another cluster.yaml at {at}"),
            Self::Promised { to, remaining } => {
                write!(f, "promised to {to} for {} ms", remaining.as_millis())
            }
            Self::LeaseOwner { remaining } => {
                write!(f, "master here for {} ms", remaining.as_millis())
            }
            Self::StillStopping => f.write_str("still stopping what ran as master"),
            Self::QuietPeriod { remaining } => {
                write!(f, "quiet after start for {} ms", remaining.as_millis())
            }
            Self::StorageFailed => f.write_str("storage failed"),
            Self::NotAVoter => f.write_str("not a voter of my cluster.yaml"),
            Self::SecondMaster { first } => write!(f, "{first} is master of that term"),
            Self::Released => f.write_str("the candidate has released that term"),
        }
    }
}

/// Sends the current cluster.yaml to a node that lacks it. Only the master of `term` sends this
/// message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Append {
    /// The master's term. The acknowledgement counts toward a commit only in this term (R18).
    pub term: Term,
    pub document: Document,
}

/// Confirms that the sender has written the cluster.yaml with exactly this position and hash to
/// disk (R2).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct AppendAck {
    /// The term of the `Append`.
    pub term: Term,
    /// The term and version of the stored cluster.yaml.
    pub position: Position,
    /// The hash of the stored cluster.yaml.
    pub hash: Hash,
    /// The id of the disk on which the file is stored.
    pub storage: StorageId,
}

/// Requests a cluster.yaml that is newer than `have` (R14, R70).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Fetch {
    /// The term and version of the sender's cluster.yaml.
    pub have: Position,
}

/// The reply to a `Fetch`. A node that accepts the offered cluster.yaml also raises its own term to
/// the file's term. Unlike an `Append`, an offer is not acknowledged (R71).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Offer {
    pub document: Document,
}

/// Announces that the sender has permanently given up its mastership of `term` (R38).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Release {
    /// The released term.
    pub term: Term,
    /// The node that should become master next, and runs for election at once. All other nodes wait
    /// for their normal delay first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<NodeId>,
    /// Whether the sender has also cleaned up what it set up in the term (R84).
    #[serde(default = "encoding::yes", rename = "undone")]
    #[serde(skip_serializing_if = "encoding::is_true")]
    pub is_undone: bool,
    /// Whether an operator wants the successor to start the services even if a former master has
    /// not cleaned up (R224).
    #[serde(default, rename = "forced", skip_serializing_if = "encoding::is_false")]
    pub is_forced: bool,
    /// Why the master has stopped.
    #[serde(default, deserialize_with = "end_cause::if_known")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<EndCause>,
}

impl Release {
    /// Returns the parts of this message that the receiver stores: the term, and whether it was
    /// cleaned up.
    pub(crate) fn released(&self) -> ReleasedTerm {
        ReleasedTerm { term: self.term, is_undone: self.is_undone }
    }
}

/// The old master's release of its term, as the successor forwards it in a request for votes (R37).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Released {
    /// The former master.
    #[serde(rename = "holder")]
    pub master: NodeId,
    /// The released term.
    pub term: Term,
    /// Whether the former master has cleaned up, copied from its `Release`.
    #[serde(default = "encoding::yes", rename = "undone")]
    #[serde(skip_serializing_if = "encoding::is_true")]
    pub is_undone: bool,
    /// Why the master has stopped.
    #[serde(default, deserialize_with = "end_cause::if_known")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<EndCause>,
}

/// An operator's request to move mastership, forwarded to the master.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Handover {
    /// Identifies the request, and is repeated in the reply.
    pub nonce: Nonce,
    /// The requested successor, or `None` for the best one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeId>,
    /// Whether the transfer is forced, so that the successor's data may be older than the master's.
    #[serde(default, rename = "forced")]
    pub is_forced: bool,
}

/// The reply to a `Handover`. It reports that the handover has begun, or why the master has
/// rejected it without stopping anything (R36).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct HandoverReply {
    /// The nonce of the request.
    pub nonce: Nonce,
    /// The successor if the handover has begun, or the reason for the rejection.
    #[serde(with = "encoding::outcome")]
    pub begun: Result<NodeId, HandoverRefusal>,
}

/// The reason why a handover was rejected before anything was stopped (R36), or was cancelled
/// later. The *target* is the intended successor.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HandoverRefusal {
    /// The node that received the request is not the active master.
    NotMaster,
    /// The target is not a member, or may not lead.
    NotElectable,
    /// The target is already master.
    AlreadyMaster,
    /// The intended successor has not replied within two heartbeat intervals.
    NotFresh,
    /// The target does not have the committed cluster.yaml.
    Behind,
    /// The target cannot vote yet. It has just started, its storage has failed, or its programs are
    /// still stopping.
    NotReady,
    /// The target has stepped down recently and does not run for election yet, or it is shutting
    /// down.
    HeldOff,
    /// The intended successor is on standby. This variant is sent to other nodes as `HeldOff`,
    /// because the wire format has no name for it. The receiver can restore the real reason,
    /// because its own cluster.yaml shows the standby.
    #[serde(rename = "held-off", skip_deserializing)]
    Standby,
    /// The target reports that it is unhealthy.
    Unhealthy,
    /// The target's data is older than the master's, or of unknown age.
    DataBehind {
        /// How fresh the master's data is.
        master: u64,
        /// How fresh the target's data is, if that is known.
        #[serde(default)]
        target: Option<u64>,
    },
    /// The target cannot reach a majority of the voters.
    SeesNoMajority,
    /// Fewer than a majority are ready to vote for the target.
    TooFewVoters,
    /// An edit is not committed yet.
    EditPending,
    /// Another handover is in progress.
    Underway,
    /// The handover is automatic, but only an operator may move mastership at present. This variant
    /// is never sent to another node.
    ByHandOnly,
    /// An automatic handover is not due yet. Earlier handovers did not fix the outage, so the
    /// master waits before it tries another (R200). This variant is never sent to another node.
    TooSoon,
    /// Maintenance mode has stopped everything on all nodes. This variant is never sent to another
    /// node.
    Suspended,
    /// The handover was cancelled, because the master could not clean up and the intended successor
    /// has no `fence` hook (R85).
    NotUndone,
    /// The handover was cancelled, because the target had become unable to take over by the time
    /// the master had stopped (R86).
    SuccessorLost,
    /// The handover was cancelled, because the target's data was found to be behind after the
    /// master had stopped (R97). The fields are those of `DataBehind`.
    FellBehind {
        master: u64,
        #[serde(default)]
        target: Option<u64>,
    },
    /// A former master has neither cleaned up nor been fenced (R95, R222). This variant is sent to
    /// other nodes as `NotReady`, because the wire format has no name for it.
    #[serde(rename = "not-ready", skip_deserializing)]
    NoFence,
}

impl HandoverRefusal {
    /// Returns a description of the reason for operators. `subject` and `target` both name the
    /// intended successor: `subject` is used at the start of a sentence, and `target` elsewhere.
    pub fn describe(&self, subject: &str, target: &str) -> String {
        let about = |predicate: &str| format!("{subject} {predicate}");
        match self {
            Self::DataBehind { master, target: Some(position) }
            | Self::FellBehind { master, target: Some(position) } => {
                format!("{subject}'s data is older: it is at {position}, the master's at {master}")
            }
            Self::DataBehind { master, target: None }
            | Self::FellBehind { master, target: None } => {
                format!("the age of {target}'s data is not known; the master's is at {master}")
            }
            Self::NotMaster => "the node that got the request is not the acting master".into(),
            Self::NotElectable => about("is not a member, or is a witness or observer"),
            Self::AlreadyMaster => about("is already the master"),
            Self::NotFresh => about("did not answer within the last two heartbeats"),
            Self::Behind => about("does not have the committed cluster.yaml yet"),
            Self::NotReady => {
                about("may not vote yet (just started, storage failed, or still stopping)")
            }
            Self::Unhealthy => about("is not eligible"),
            Self::HeldOff => about(
                "is held off: it stepped down recently (quorate online ends that), is being \
                 stopped, or has a release or build that lacks a feature of cluster.yaml",
            ),
            Self::Standby => {
                about("is on standby: end that with quorate online, or name another node")
            }
            Self::ByHandOnly => {
                "mastership moves only on request (maintenance, or `auto_failover: false`)".into()
            }
            Self::TooSoon => String::from(
                "the other nodes have failed too, so the next move has to wait; quorate \
                 transfer moves mastership at once",
            ),
            Self::Suspended => String::from(
                "maintenance stops everything, so no node acts as master: quorate maintenance off \
                 ends it",
            ),
            Self::NotUndone => {
                format!("the master could not clean up, and {target} has no fence hook")
            }
            Self::NoFence => String::from(
                "a former master has not cleaned up, and is not fenced yet: quorate status names \
                 it; switch it off or clean up there, then run quorate fence-confirm NODE",
            ),
            Self::SuccessorLost => about("could no longer take over when the master had stopped"),
            Self::SeesNoMajority => about("does not reach a majority of the voters"),
            Self::TooFewVoters => format!("fewer than a majority are ready to vote for {target}"),
            Self::EditPending => "an edit of cluster.yaml is not committed yet".into(),
            Self::Underway => "a handover is already in progress".into(),
        }
    }
}

impl fmt::Display for HandoverRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe("the target", "the target"))
    }
}
