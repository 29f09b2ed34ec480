//! Tracks, for one incident and one contact, which notices were delivered and how the next notice
//! is retried.

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

/// The kind of notification that a contact receives about an incident.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoticeKind {
    /// The incident has begun.
    Down,
    /// A reminder that the incident is still open.
    StillDown,
    /// An operator has acknowledged the incident (N5). This variant is never stored in
    /// [`Recipient::told`] or [`super::ContactState::sending`].
    Acknowledged,
    /// The incident has ended.
    Up,
}

impl NoticeKind {
    /// Returns the name that is used for this kind in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::StillDown => "still-down",
            Self::Acknowledged => "acknowledged",
            Self::Up => "up",
        }
    }
}

/// The status of the delivery of one incident to one contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Recipient {
    pub contact: Name,
    /// The last notice that was delivered or given up on. `None` while the first notice is pending.
    pub told: Option<NoticeKind>,
    /// When the last notice to this contact (`told`) was delivered or given up. If there has been
    /// none yet, this is when the first notice became due.
    pub at: WallTime,
    /// When the first notice was delivered. This is only set once a second notice has followed.
    /// Until then, `at` holds the time of the first notice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerted: Option<WallTime>,
    /// How many reminders the contact has received.
    pub reminders: u32,
    /// Whether the notice in `told` was given up on instead of being delivered (N3).
    pub is_given_up: bool,
    /// The retry state of the notice that could not be delivered yet. It is also kept for an alert
    /// or a recovery that was given up on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// The last notice that may have been delivered, although the provider has not confirmed it
    /// (N2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<NoticeKind>,
    /// The mail addresses of the contact that have not received the last notice (N10).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_by: Vec<String>,
    /// Whether the notice about an operator's acknowledgement was delivered or given up on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub knows_acknowledgement: bool,
}

impl Recipient {
    /// Returns whether the last notice was delivered, rather than given up on or not sent yet.
    pub(crate) fn was_reached(&self) -> bool {
        self.told.is_some() && !self.is_given_up
    }

    /// Returns all timestamps of this recipient. Each of them marks a past event.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        let retry = self.retry.iter_mut().flat_map(|it| [&mut it.since, &mut it.last]);
        retry.chain([&mut self.at]).chain(&mut self.alerted)
    }
}

/// The retry state of a notice that could not be delivered (N3).
///
/// Delivery is tried in rounds. In one round, the voters try to send the notice one after another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retry {
    pub kind: NoticeKind,
    /// When the notice first failed.
    pub since: WallTime,
    /// When the last round of attempts ended.
    pub last: WallTime,
    /// The number of rounds in which every voter failed to deliver the notice.
    pub rounds: u32,
    /// The delay between `last` and the next retry, in milliseconds. `None` means that delivery was
    /// given up. The notice is then only retried once the contact works again (N13).
    pub pause_ms: Option<u64>,
    /// How many times the notice was sent without a response from the provider (N11).
    pub copies: u32,
    /// How many extra tries this notice got because the contact seemed to work again (N13). A try
    /// is extra if the notice had already been given up, or if a resend was made ahead of its
    /// schedule.
    pub revivals: u32,
    /// Whether the provider rejected the notice in the last round of delivery attempts.
    pub is_rejected: bool,
    /// Whether another message has reached the contact since this notice first failed.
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
