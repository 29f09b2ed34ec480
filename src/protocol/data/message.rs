//! The messages between nodes.
//!
//! The session has already authenticated the sender, checked that both nodes belong to the same
//! cluster and generation, and verified the bytes. Nothing here repeats that. `wire` encodes the
//! messages.
//!
//! | message | sent by | to | answered by |
//! |---|---|---|---|
//! | `Beat` | every node, at most once per heartbeat | each peer that got no other message | nothing |
//! | `Heartbeat` | the master of a term | every peer | `HeartbeatAck` |
//! | `PreVote` | a node that is about to stand | every other voter | `PreVoteReply` |
//! | `Vote` | a candidate, once its term and own vote are durable | every other voter | `VoteReply` |
//! | `Append` | the master | each node that lacks the document | `AppendAck` |
//! | `Fetch` | a node that knows of a newer document | a node that has it | `Offer` |
//! | `Release` | a master whose programs are dead, or its next process | every voter | nothing |
//! | `TimeoutNow` | the same master | its successor | the successor's `Vote` |
//! | `Handover` | a node that received an operator's request | the master | `HandoverReply` |
//! | `Edit` | a node that received an operator's request | the master | `EditReply`, once it is decided |

use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::durable::Document;
use crate::data::edit::{Edit, EditReply};
use crate::data::encoding;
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
    /// The position of the sender's accepted document.
    pub position: Position,
    /// The disk that holds the sender's votes.
    pub storage: StorageId,
    /// Whether it can vote now: storage works, no quiet period, and nothing that it ran is still
    /// alive.
    #[serde(rename = "vote_ready")]
    pub is_vote_ready: bool,
    /// Whether it can lead now: it is not held off.
    #[serde(rename = "electable")]
    pub is_electable: bool,
    /// Whether something that it ran as master is not confirmed dead. Earlier releases do not send
    /// this.
    #[serde(default, rename = "stopping", skip_serializing_if = "encoding::is_false")]
    pub is_stopping: bool,
    /// Whether it has undone its last mastership (R84). Releases before 0.7 do not send this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<UndoReport>,
    /// Whether its disk has failed, and it can neither clean up nor lead (R290). Releases up to
    /// 0.11 do not send this.
    #[serde(default, rename = "defunct", skip_serializing_if = "encoding::is_false")]
    pub is_defunct: bool,
    /// Whether it is healthy (R69).
    // The first release does not send it.
    #[serde(rename = "healthy", default = "encoding::yes")]
    pub is_healthy: bool,
    /// How fresh its data is. Higher is fresher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freshness: Option<u64>,
    /// How long its process has been running.
    #[serde(default, rename = "age_ns", with = "encoding::nanoseconds")]
    pub age: Duration,
    /// The master to which a running promise binds it, or itself while it acts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<NodeId>,
    /// The voters that the sender heard within `dead_after`, and whose clocks can be relied on.
    #[serde(with = "encoding::limited_names")]
    pub hears: Arc<[NodeId]>,
    /// From a sender that does not vote: the voters that heard it within `dead_after`. Voters do
    /// not send this, and neither do releases that do not know it (R46).
    #[serde(default, with = "encoding::optional_names", skip_serializing_if = "Option::is_none")]
    pub heard_by: Option<Arc<[NodeId]>>,
    /// The sender's clocks at the time of sending, to measure round trips and clock rates (R27).
    pub reading: Moment,
    /// The newest clock reading that the sender got from the receiver, and its age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echo: Option<Echo>,
    /// Coming changes of master, if the sender knows of any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlook: Option<Arc<Outlook>>,
}

/// Returns a peer's clock reading, so that the peer can measure the round trip.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Echo {
    /// The peer's reading.
    pub reading: Moment,
    /// The time between its arrival and its return.
    #[serde(rename = "held_ns", with = "encoding::nanoseconds")]
    pub held: Duration,
}

/// The master's heartbeat. An acknowledgement renews the promise of the voter that sends it (R23).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The term that the sender won.
    pub term: Term,
    /// Counts this master's heartbeats. The acknowledgement repeats it.
    pub sequence: u64,
    /// P: the length of the requested promise. It applies whatever the receiver's own document says
    /// (R24).
    #[serde(rename = "promise_ns", with = "encoding::nanoseconds")]
    pub promise: Duration,
    /// The position of the master's document.
    pub position: Position,
    pub hash: Hash,
    /// The newest committed position.
    pub committed: Position,
    /// Whether the sender acts as master, or is still stopping before a handover. False if it has
    /// only won the election so far.
    #[serde(rename = "acting")]
    pub is_acting: bool,
    /// The last master, if the sender only holds the lease in its absence (N9).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caretaker_for: Option<NodeId>,
    /// The sender's state.
    pub presence: PeerState,
}

/// The reply to a heartbeat: a promise, or the reason for a refusal.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct HeartbeatAck {
    /// The term of the heartbeat.
    pub term: Term,
    /// The sequence number of the heartbeat.
    pub sequence: u64,
    /// The position of the sender's document.
    pub position: Position,
    pub hash: Hash,
    /// `Granted` gives the promise of R24.
    pub verdict: HeartbeatReply,
    /// The sender's state.
    pub presence: PeerState,
}

/// Requests a vote or a pre-vote. In a `PreVote`, `term` is the term in which the sender *would*
/// stand.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VoteRequest {
    /// The term of the candidacy.
    pub term: Term,
    /// The position of the candidate's document (R8).
    pub position: Position,
    /// The hash of that document. The first release does not send it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<Hash>,
    /// The disk that holds the candidate's own vote.
    pub storage: StorageId,
    /// Repeated in the reply.
    pub nonce: Nonce,
    /// The release on which this candidacy is based, after a handover (R37).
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
    pub candidacy: Term,
    /// The nonce of the request.
    pub nonce: Nonce,
    /// The sender's own term.
    pub term: Term,
    /// The position of the sender's accepted document.
    pub position: Position,
    /// The disk that holds this vote (R15).
    pub storage: StorageId,
    /// The voters of the sender's document, if that is another one at the candidate's position.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "encoding::optional_names")]
    pub rivals: Option<Arc<[NodeId]>>,
    /// Granted, or the reason for the refusal.
    pub verdict: HeartbeatReply,
}

/// A grant, or a refusal with its reason.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HeartbeatReply {
    Granted,
    Refused(VoteRefusal),
}

/// Why a node refuses a peer's request. Shown to people.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VoteRefusal {
    /// The sender's term is not above this node's (pre-vote), or is below it (vote, heartbeat).
    StaleTerm {
        /// This node's term.
        mine: Term,
    },
    /// The sender's term is implausibly far above this node's (R6).
    TermJump {
        /// This node's term.
        mine: Term,
    },
    /// This node has voted for another candidate in that term (P3).
    AlreadyVoted {
        /// That candidate.
        by: NodeId,
    },
    /// The candidate's document is older than this node's (R9).
    PositionBehind {
        /// This node's position.
        mine: Position,
    },
    /// The candidate's data is older than this node's by more than `max_lag`, or of unknown age
    /// (R72).
    // Earlier releases do not lead under a document with `max_lag`, so they hardly ever get this.
    DataBehind {
        /// How fresh this node's data is.
        mine: u64,
    },
    /// The candidate's data is behind the last known position of the lost master by more than
    /// `max_lag_on_failover`, or of unknown age (R98).
    // Earlier releases do not stand under a document with `max_lag_on_failover`.
    BehindLastMaster {
        master: NodeId,
        /// That position.
        at: u64,
    },
    /// Two documents have the same position but different bytes: the nodes were created from
    /// different files, or one document is damaged.
    PositionConflict { at: Position },
    /// A promise to another node is still running (R8).
    Promised {
        /// The node to which it was given.
        to: NodeId,
        /// The time left.
        #[serde(rename = "remaining_ns", with = "encoding::nanoseconds")]
        remaining: Duration,
    },
    /// This node itself holds the lease.
    LeaseHolder {
        /// The time left.
        #[serde(rename = "remaining_ns", with = "encoding::nanoseconds")]
        remaining: Duration,
    },
    /// Programs that ran under this node's own mastership are not confirmed dead (R34).
    StillStopping,
    /// The node has just started, and does not know what its last process promised (R12).
    QuietPeriod {
        /// The time left.
        #[serde(rename = "remaining_ns", with = "encoding::nanoseconds")]
        remaining: Duration,
    },
    /// The disk failed. This node is silent until it is restarted (R4).
    StorageFailed,
    /// The sender is not a voter of this node's document (R48).
    NotAVoter,
    /// Another node is already master of that term. This is a fault, and raises an alarm.
    SecondMaster {
        /// The master that was known first.
        first: NodeId,
    },
    /// The sender has released this term (R38).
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
            Self::LeaseHolder { remaining } => {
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

/// Sends the document to a node that lacks it. Only the master of the term sends this.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Append {
    /// The master's term. An acknowledgement counts in this term only (R18).
    pub term: Term,
    pub document: Document,
}

/// Confirms that exactly this document is on the sender's disk (R2).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct AppendAck {
    /// The term of the `Append`.
    pub term: Term,
    /// The document's position.
    pub position: Position,
    /// The document's hash.
    pub hash: Hash,
    /// The disk it is on.
    pub storage: StorageId,
}

/// Requests a document newer than `have` (R14, R70).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Fetch {
    /// The position of the sender's document.
    pub have: Position,
}

/// The reply to a `Fetch`. Accepting it raises the term, and is never acknowledged (R71).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Offer {
    pub document: Document,
}

/// The sender ends its mastership of `term` for good (R38).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Release {
    /// The released term.
    pub term: Term,
    /// The node that is asked to lead next. All others keep their normal delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<NodeId>,
    /// Whether the effects of the term are undone too (R84).
    // Releases before 0.7 do not send it.
    #[serde(default = "encoding::yes", rename = "undone")]
    #[serde(skip_serializing_if = "encoding::is_true")]
    pub is_undone: bool,
    /// Whether an operator wants the successor to act although a holder has not cleaned up (R224).
    #[serde(default, rename = "forced", skip_serializing_if = "encoding::is_false")]
    pub is_forced: bool,
}

impl Release {
    pub(crate) fn released(&self) -> ReleasedTerm {
        ReleasedTerm { term: self.term, is_undone: self.is_undone }
    }
}

/// A release, as forwarded by the successor (R37).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Released {
    /// The former master.
    pub holder: NodeId,
    /// The released term.
    pub term: Term,
    /// As in the release.
    // Releases before 0.7 do not send it.
    #[serde(default = "encoding::yes", rename = "undone")]
    #[serde(skip_serializing_if = "encoding::is_true")]
    pub is_undone: bool,
}

/// An operator's request to move mastership, forwarded to the master.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Handover {
    /// Repeated in the reply.
    pub nonce: Nonce,
    /// The requested successor, or `None` for the best one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeId>,
    /// Whether the successor's data may be older than the master's. Earlier releases do not send
    /// this, and do not know the refusal either.
    #[serde(default, rename = "forced", skip_serializing_if = "Option::is_none")]
    pub is_forced: Option<bool>,
}

/// The reply to a `Handover`: begun, or why nothing was stopped (R36).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct HandoverReply {
    /// The nonce of the request.
    pub nonce: Nonce,
    /// `Ok`: begun, with this successor.
    #[serde(with = "encoding::outcome")]
    pub begun: Result<NodeId, HandoverRefusal>,
}

/// Why a handover did not begin, so that nothing was stopped (R36), or why it was called off.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HandoverRefusal {
    /// The node asked is not the acting master.
    NotMaster,
    /// The target is not a member, or may not lead.
    NotElectable,
    /// The target is already master.
    AlreadyMaster,
    /// The target has not replied within two heartbeats.
    NotFresh,
    /// The target does not have the committed document.
    Behind,
    /// The target cannot vote yet: quiet period, failed storage, or programs still stopping.
    NotReady,
    /// The target is held off after a step-down, or is shutting down.
    HeldOff,
    /// The target is on standby. Nodes report this to each other as `HeldOff`, because the first
    /// release knows no other word, and the node that asked can see the standby in the document.
    // Unknown to the first release.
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
    /// The target does not hear a majority.
    SeesNoMajority,
    /// Fewer than a majority are ready to vote for the target.
    TooFewVoters,
    /// An edit is not committed yet.
    EditPending,
    /// Another handover is in progress.
    Underway,
    /// No operator requested the handover, and only operators move mastership now. Never sent to
    /// another node.
    ByHandOnly,
    /// The wait after automatic moves that did not help is running (R200). Never sent to another
    /// node.
    TooSoon,
    /// Nothing acts on any node, because of maintenance. Never sent to another node.
    Suspended,
    /// Called off: the master could not undo its term, and the target has no `fence` hook (R85).
    /// Never sent to a release before 0.7.
    NotUndone,
    /// Called off: after the master had stopped, the target could not take over any more (R86).
    /// Never sent to a release before 0.7.
    SuccessorLost,
    /// Called off: `DataBehind`, found only after the master had stopped (R97). Never sent to a
    /// release before 0.7.
    FellBehind {
        master: u64,
        #[serde(default)]
        target: Option<u64>,
    },
    /// A former master has not cleaned up, and is not fenced yet (R95, R222). Nodes report this to
    /// each other as `NotReady`, which every release knows.
    #[serde(rename = "not-ready", skip_deserializing)]
    NoFence,
}

impl HandoverRefusal {
    /// The reason in words. The target is called `subject` where the sentence begins with it, and
    /// `target` elsewhere.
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
            Self::NotUndone => format!(
                "the master could not clean up, and {target} has no fence hook or is too old to \
                 use it"
            ),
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
