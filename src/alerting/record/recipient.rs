//! The notices about one incident that one contact has received, and the retries of the next.

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

/// What a contact is told about an incident.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoticeKind {
    /// It has begun.
    Down,
    /// It goes on.
    StillDown,
    /// An operator has acknowledged it (N5). Release 0.6 cannot read this, so it is never in
    /// [`Recipient::told`] or [`super::ContactState::sending`].
    Acknowledged,
    /// It has ended.
    Up,
}

impl NoticeKind {
    /// Its name in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::StillDown => "still-down",
            Self::Acknowledged => "acknowledged",
            Self::Up => "up",
        }
    }
}

/// How much one contact knows of one incident.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Recipient {
    pub contact: Name,
    /// The last notice that was delivered or given up; none while the first is due.
    pub told: Option<NoticeKind>,
    /// When that was, or since when the first notice is due.
    pub at: WallTime,
    /// When the first notice was delivered, once a later one has taken its place in `told`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerted: Option<WallTime>,
    /// How many reminders it got.
    pub reminders: u32,
    /// Whether that last notice was given up (N3).
    pub is_given_up: bool,
    /// The failures of the next notice, or of the one that was given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// The last notice that may have arrived, although no answer has confirmed it (N2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<NoticeKind>,
    /// The mail addresses that have not got the last notice (N10).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_by: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub knows_acknowledgement: bool,
}

impl Recipient {
    /// Whether the last notice was delivered, rather than given up or not sent yet.
    pub(crate) fn was_reached(&self) -> bool {
        self.told.is_some() && !self.is_given_up
    }

    /// Its times, all of which are past.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        let retry = self.retry.iter_mut().flat_map(|it| [&mut it.since, &mut it.last]);
        retry.chain([&mut self.at]).chain(&mut self.alerted)
    }
}

/// The failures of one notice (N3).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retry {
    pub kind: NoticeKind,
    /// When it first failed, and when its last round ended.
    pub since: WallTime,
    pub last: WallTime,
    /// How often all voters have failed.
    pub rounds: u32,
    /// The pause after `last`; none if it waits until the contact works again (N13).
    pub pause_ms: Option<u64>,
    /// How often it was sent without an answer (N11).
    pub copies: u32,
    /// How often it was sent after it was given up, or before its next copy was due (N13).
    pub revivals: u32,
    /// Whether the provider rejected it in the last round.
    pub is_rejected: bool,
    /// Whether something else has reached the contact since it first failed.
    pub is_overtaken: bool,
}

impl Retry {
    pub(crate) fn new(kind: NoticeKind, now: WallTime) -> Self {
        Self {
            kind,
            since: now,
            last: now,
            rounds: 0,
            pause_ms: Some(0),
            copies: 0,
            revivals: 0,
            is_rejected: false,
            is_overtaken: false,
        }
    }
}
