//! The delivery state of a contact: its pending messages, their attempts, and past failures.

use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::message::SendFailure;
use crate::record::{NoticeKind, is_default};

/// Identifies a delivery attempt by the term of the master that started it, and a counter within
/// that term.
pub type AttemptId = (u64, u64);

/// The delivery state of one contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ContactState {
    pub name: Name,
    /// The messages that are being sent, or are about to be handed to another voter.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<OpenMessage>,
    /// The notices of all `messages` except acknowledgements, each given by its incident number and
    /// its kind.
    pub sending: Vec<(u64, NoticeKind)>,
    /// The attempt to deliver `sending`, in a record that release 0.6 has stored without
    /// `messages`. `Record::adopt_messages` converts and clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<AttemptId>,
    /// Whether another attempt may already have delivered `sending`. It is converted and cleared
    /// like `attempt`.
    #[serde(skip_serializing_if = "is_default")]
    pub is_repetition: bool,
    /// When the last message was delivered. The list has at most one time, except in a record that
    /// a release before 0.10 has stored, which has several, oldest first.
    pub delivered: Vec<WallTime>,
    /// When a connection test, which sends no message, last succeeded (N17).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<WallTime>,
    /// The failed delivery rounds since the last success (N3). A round has failed if no voter could
    /// deliver.
    pub failures: Option<FailureStreak>,
    /// The voters whose last attempt to send to this contact failed, ordered by the time of the
    /// failure, oldest first (N8).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unable: Vec<UnableSender>,
    /// The mail addresses that the server did not accept in the last attempt (N10).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<AddressFailure>,
    /// The number of notices whose delivery was abandoned.
    pub given_up: u64,
}

impl ContactState {
    /// Returns how the waiting notices are to be sent in this contact's next message.
    pub fn plan(&self) -> BacklogPlan {
        self.failures.as_ref().map(|failures| failures.plan).unwrap_or_default()
    }

    /// Updates `sending` from `messages`.
    pub(crate) fn summarize(&mut self) {
        let all = self.messages.iter().flat_map(|message| &message.notices).copied();
        self.sending = all.filter(|(_, kind)| *kind != NoticeKind::Acknowledged).collect();
    }

    /// Returns mutable references to all timestamps in this state. They all refer to past events.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        let streaks =
            self.addresses.iter_mut().map(|it| &mut it.failures).chain(&mut self.failures);
        let failed = streaks.flat_map(|it| [&mut it.since, &mut it.last]);
        failed
            .chain(self.unable.iter_mut().map(|it| &mut it.at))
            .chain(&mut self.delivered)
            .chain(&mut self.connected)
    }
}

/// A set of notices that are sent together. The set stays the same when another voter takes over
/// the delivery, so the id of the message stays the same too (N8).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OpenMessage {
    /// The notices, each given by its incident number and its kind.
    pub notices: Vec<(u64, NoticeKind)>,
    /// If set, the mail goes only to this address. The contact's other addresses have already
    /// received these notices.
    pub only: Option<String>,
    /// Whether an earlier attempt may have delivered these notices (N2).
    pub is_repetition: bool,
    /// The voters that have already tried and failed to send this message.
    pub failed_on: Vec<Name>,
    /// The most informative failure of the earlier attempts. For example, an error response from
    /// the provider is preferred over a failure to connect.
    pub failure: Option<SendFailure>,
    /// The attempt that is in progress, if any.
    pub attempt: Option<SendAttempt>,
    /// How the notices that wait for this contact are sent: for example, all in one message, or in
    /// parts. The plan is chosen when this message is created. It only matters while deliveries to
    /// the contact are failing.
    #[serde(skip_serializing_if = "is_default")]
    pub plan: BacklogPlan,
}

/// How to send the backlog of notices to a contact whose deliveries are failing (N17). This only
/// applies to contacts that combine several notices into one message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BacklogPlan {
    /// Only test the connection, because the server was unreachable. After a successful test, the
    /// nodes get time to probe again, so that the message reports current states.
    Connect,
    /// Send all notices in one message, because the last failure was unrelated to the content.
    Whole,
    /// Let one voter try to send all notices in one message. If that fails, immediately send a
    /// message with only some of them.
    WholeThenParts,
    /// Split the notices into several messages, to isolate a notice that the provider does not
    /// accept (N10).
    #[default]
    #[serde(other)]
    Parts,
}

/// One voter's attempt to send one message.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SendAttempt {
    pub id: AttemptId,
    /// The voter that sends the message. Empty for an attempt that release 0.6 has stored.
    pub sender: Name,
    /// The timeout for reaching the server, in milliseconds. It is only set if another voter is
    /// available to try next.
    pub reach_within_ms: Option<u64>,
    /// The timeout for the whole request, in milliseconds. It is only set if another voter has
    /// already tried to send this message and received no response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_within_ms: Option<u64>,
}

/// A voter whose last attempt to deliver to a contact failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnableSender {
    pub node: Name,
    pub at: WallTime,
    pub reason: Arc<str>,
}

/// A mail address that the server has deferred or rejected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AddressFailure {
    pub address: String,
    /// Whether the server rejected the address permanently. If so, the address is not tried again
    /// until there is a new notice.
    pub is_refused: bool,
    pub failures: FailureStreak,
}

/// Consecutive failures to deliver to one contact.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureStreak {
    /// When the first failure occurred.
    pub since: WallTime,
    /// When the last failure occurred.
    pub last: WallTime,
    /// The number of consecutive failures.
    pub count: u32,
    /// The retry delay after the last failure, in milliseconds.
    pub pause_ms: u64,
    /// The pause that the provider has requested, in milliseconds. `pause_ms` is at least this
    /// long. Unlike an ordinary retry pause, a requested pause also blocks new notices.
    #[serde(default)]
    pub asked_ms: u64,
    /// The error message of the last failure.
    pub reason: Arc<str>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub plan: BacklogPlan,
}
