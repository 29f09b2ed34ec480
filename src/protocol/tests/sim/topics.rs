//! Classifies the facts (observed events) of a simulated run by topic.
//!
//! Each oracle in `oracles` lists the topics that it checks, so that a fact is passed only to the
//! few oracles that need it.

use crate::effects::ActivityOrder;
use crate::message::Message;
use crate::tests::sim::history::Fact;

/// The number of `Topic` variants.
pub(crate) const TOPIC_COUNT: usize = 17;

/// The category of a fact, which determines the oracles that check it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topic {
    /// A fact that no oracle checks.
    Other,
    /// Simulated time has advanced.
    Time,
    /// A node has accepted a configuration.
    Accepted,
    /// A record has reached a disk.
    Wrote,
    /// A daemon has ordered its programs to start. This is unrelated to `Fact::Started`, which
    /// reports the start of the daemon itself.
    Started,
    /// A node has begun to act as master.
    Began,
    /// A node has reported an event.
    Told,
    /// A node has replied to a client.
    Answered,
    /// A node has sent an `Append` message, which carries a configuration. Likewise, each of the
    /// following variants means that a node has sent the message of that name.
    Append,
    AppendAck,
    Heartbeat,
    HeartbeatAck,
    PreVote,
    PreVoteReply,
    Vote,
    VoteReply,
    Release,
}

impl Topic {
    /// Returns the topic of `fact`.
    pub(crate) fn of(fact: &Fact<'_>) -> Self {
        match fact {
            Fact::TimePassed => Self::Time,
            Fact::Accepted { .. } => Self::Accepted,
            Fact::Wrote { .. } => Self::Wrote,
            Fact::Said { message, .. } => Self::of_message(message),
            Fact::Ordered { order: ActivityOrder::Start { .. }, .. } => Self::Started,
            Fact::Began { .. } => Self::Began,
            Fact::Told { .. } => Self::Told,
            Fact::Answered { .. } => Self::Answered,
            Fact::Heard { .. }
            | Fact::Asked { .. }
            | Fact::Ordered { .. }
            | Fact::Died { .. }
            | Fact::Started { .. }
            | Fact::Crashed { .. }
            | Fact::DiskFailed => Self::Other,
        }
    }

    fn of_message(message: &Message) -> Self {
        match message {
            Message::Append(_) | Message::Offer(_) => Self::Append,
            Message::AppendAck(_) => Self::AppendAck,
            Message::Heartbeat(_) => Self::Heartbeat,
            Message::HeartbeatAck(_) => Self::HeartbeatAck,
            Message::PreVote(_) => Self::PreVote,
            Message::PreVoteReply(_) => Self::PreVoteReply,
            Message::Vote(_) => Self::Vote,
            Message::VoteReply(_) => Self::VoteReply,
            Message::Release(_) | Message::TimeoutNow(_) => Self::Release,
            Message::Beat(_)
            | Message::Fetch(_)
            | Message::Handover(_)
            | Message::HandoverReply(_)
            | Message::Edit(_)
            | Message::EditReply(_) => Self::Other,
        }
    }
}
