//! The state of delivery to one contact: its open messages, their attempts, and its failures.

use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::message::SendFailure;
use crate::record::{NoticeKind, is_default};

/// Identifies an attempt to deliver: the term of its master, and a count within that term.
pub type AttemptId = (u64, u64);

/// The state of delivery to one contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ContactState {
    pub name: Name,
    /// The messages that are being sent, or are about to pass to another voter.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<OpenMessage>,
    /// The notices of all `messages`. Release 0.6 knows one message at a time, and reads and writes
    /// only this field and the next two.
    pub sending: Vec<(u64, NoticeKind)>,
    /// The attempt that carries exactly these notices, if there is one.
    pub attempt: Option<AttemptId>,
    /// Whether another attempt may have delivered them.
    pub is_repetition: bool,
    /// When the last message was delivered. Releases before 0.10 store several times, oldest first.
    pub delivered: Vec<WallTime>,
    /// When an attempt that was only to connect last succeeded (N17).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<WallTime>,
    /// The rounds in which no voter could deliver, since the last success (N3).
    pub failures: Option<FailureStreak>,
    /// The voters whose last attempt failed, the latest last (N8).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unable: Vec<UnableSender>,
    /// The mail addresses that the server did not accept last time (N10).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<AddressFailure>,
    /// How many notices were given up.
    pub given_up: u64,
}

impl ContactState {
    /// The plan for its next message.
    pub fn plan(&self) -> BacklogPlan {
        self.failures.as_ref().map(|failures| failures.plan).unwrap_or_default()
    }

    /// Derives the fields that release 0.6 reads from `messages`.
    pub(crate) fn summarize(&mut self) {
        let all = self.messages.iter().flat_map(|message| &message.notices).copied();
        self.sending = all.filter(|(_, kind)| *kind != NoticeKind::Acknowledged).collect();
        if let [only] = &self.messages[..]
            && only.notices == self.sending
        {
            self.attempt = only.attempt.as_ref().map(|it| it.id);
            self.is_repetition = only.is_repetition;
        } else {
            self.attempt = None;
            self.is_repetition = !self.sending.is_empty();
        }
    }

    /// Its times, all of which are past.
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

/// Notices that are sent together. They stay the same from one voter to the next, and so does the
/// id of their message (N8).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OpenMessage {
    /// By incident number.
    pub notices: Vec<(u64, NoticeKind)>,
    /// The one mail address that it is for, if the others have these notices.
    pub only: Option<String>,
    /// Whether an earlier attempt may have delivered them (N2).
    pub is_repetition: bool,
    /// The senders of its earlier attempts, and the most specific of their failures.
    pub failed_on: Vec<Name>,
    pub failure: Option<SendFailure>,
    /// The attempt whose outcome is not known yet.
    pub attempt: Option<SendAttempt>,
    /// The plan that it carries out, if its contact is failing.
    #[serde(skip_serializing_if = "is_default")]
    pub plan: BacklogPlan,
}

/// How the notices that wait for a failing contact are sent next, if it combines them (N17).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BacklogPlan {
    /// The server was unreachable. The sender only connects, so that the nodes can probe again
    /// before the message is written. A sender of an earlier release sends the message instead.
    Connect,
    /// In one message, since the last failure had nothing to do with its content.
    Whole,
    /// One voter tries them in one message. If that fails, a part follows at once.
    WholeThenParts,
    /// In parts, which separates a notice that the provider cannot take from the others (N10).
    #[default]
    #[serde(other)]
    Parts,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SendAttempt {
    pub id: AttemptId,
    /// The voter that makes it; empty if that was a master of release 0.6.
    pub sender: Name,
    /// How long it may take to reach the server, if another voter could try next.
    pub reach_within_ms: Option<u64>,
    /// The same for the whole request, if an earlier voter has waited for an answer in vain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_within_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnableSender {
    pub node: Name,
    pub at: WallTime,
    pub reason: Arc<str>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AddressFailure {
    pub address: String,
    /// Whether it was refused for good. It is then only tried with the next notice.
    pub is_refused: bool,
    pub failures: FailureStreak,
}

/// Consecutive failures to deliver to one contact.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureStreak {
    /// When the first one was.
    pub since: WallTime,
    /// When the last one was.
    pub last: WallTime,
    /// How many there were.
    pub count: u32,
    /// The pause after the last one, in milliseconds.
    pub pause_ms: u64,
    /// The part of it that the provider has asked for, which new notices wait for too.
    #[serde(default)]
    pub asked_ms: u64,
    /// The reason of the last one.
    pub reason: Arc<str>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub plan: BacklogPlan,
}
