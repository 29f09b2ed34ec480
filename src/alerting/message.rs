//! The messages that are sent to contacts, and the outcomes of delivery attempts.

use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::record::{AttemptId, CheckState, Incident, NoticeKind};

/// The maximum number of notices per attempt, for a contact that receives its notices separately.
/// If the sending node dies, up to this many notices may be sent twice.
pub(crate) const SEPARATE_MAX: usize = 50;

/// A notification to one contact about one incident.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    pub kind: NoticeKind,
    /// The number of reminders about this incident that the contact has already received.
    pub reminders: u32,
    /// The incident. It may already have ended, even if this notice reports its start.
    pub incident: Incident,
}

impl Notice {
    /// Returns the state of the incident's subject before the event that this notice reports.
    pub fn previous_state(&self) -> CheckState {
        match self.kind {
            NoticeKind::Down => self.incident.state_before.unwrap_or(CheckState::Up),
            NoticeKind::StillDown | NoticeKind::Acknowledged | NoticeKind::Up => {
                self.incident.state()
            }
        }
    }

    /// Returns the state of the incident's subject after the event that this notice reports. The
    /// state after an outage is not always up; it may be a warning, for example.
    pub fn state(&self) -> CheckState {
        match self.kind {
            NoticeKind::Up if self.incident.is_withdrawn => CheckState::Paused,
            NoticeKind::Up => self.incident.state_after.unwrap_or(CheckState::Up),
            NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged => {
                self.incident.state()
            }
        }
    }

    /// Returns an id that is unique among the notices for one contact. The id stays the same across
    /// retries and changes of master (N2). It contains only digits, letters and hyphens.
    pub fn id(&self) -> String {
        let number = self.incident.number;
        let word = self.kind.word();
        match self.kind {
            NoticeKind::Down | NoticeKind::Acknowledged | NoticeKind::Up => {
                format!("{number}-{word}")
            }
            NoticeKind::StillDown => format!("{number}-{word}-{}", self.reminders + 1),
        }
    }
}

/// The notices that are sent to one contact in one attempt. If the contact combines notices, they
/// are sent as a single text. Otherwise they are sent separately, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactMessage {
    pub contact: Name,
    /// The notices to send. Never empty.
    pub notices: Vec<Notice>,
    /// Whether an earlier attempt may have delivered this message. If so, the message contains the
    /// same notices as in that attempt (N2).
    pub is_repetition: bool,
    /// Whether this message is a summary, because all of its subjects have exceeded their hourly
    /// limit of alerts (N4).
    pub is_summary: bool,
    /// If set, the mail goes only to this address. The contact's other addresses have already
    /// received these notices.
    pub only: Option<String>,
    /// Whether the sender should only test the connection to the server, without sending anything
    /// (N17).
    pub only_connects: bool,
}

impl ContactMessage {
    /// Creates a message that is sent for the first time, to all of the contact's addresses.
    pub fn new(contact: Name, notices: Vec<Notice>) -> Self {
        Self {
            contact,
            notices,
            is_repetition: false,
            is_summary: false,
            only: None,
            only_connects: false,
        }
    }
}

/// The outcome of a delivery attempt, for each notice in the message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "EncodedOutcome", into = "EncodedOutcome")]
pub struct SendOutcome {
    /// The outcome of each notice, in order, if the notices were sent separately. The list may end
    /// before the last notice.
    pub each: Vec<NoticeOutcome>,
    /// The outcome of all notices that have no entry in `each`.
    pub rest: NoticeOutcome,
    /// The mail addresses that the server did not accept, although it accepted others.
    pub refused: Vec<RefusedAddress>,
}

/// The outcome of a delivery attempt for one notice.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoticeOutcome {
    Delivered,
    Failed(SendFailure),
    NotTried,
}

/// An address that a mail server deferred (`Temporary`) or refused (`Rejected`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusedAddress {
    pub address: String,
    pub failure: SendFailure,
}

impl SendOutcome {
    /// The outcome of a successful attempt that only had to test the connection (N17).
    pub const CONNECTED: Self =
        Self { each: Vec::new(), rest: NoticeOutcome::NotTried, refused: Vec::new() };

    /// Returns the outcome of a single request that carried all notices. If the request succeeded,
    /// `sent` lists the mail addresses that the server did not accept.
    pub fn of_all(sent: Result<Vec<RefusedAddress>, SendFailure>) -> Self {
        let (rest, refused) = match sent {
            Ok(refused) => (NoticeOutcome::Delivered, refused),
            Err(failure) => (NoticeOutcome::Failed(failure), Vec::new()),
        };
        Self { each: Vec::new(), rest, refused }
    }

    /// Sends `notices` one by one, and returns their outcomes (N10).
    ///
    /// After a failure, only the later notices of the same incident are skipped. The attempt ends
    /// early if the master lease ends or the provider asks for a pause. It also ends if `is_late`
    /// returns true, which means that the attempt has used up its time.
    pub fn of_each(
        notices: &[Notice],
        mut send: impl FnMut(&Notice) -> Result<(), SendFailure>,
        is_late: impl Fn() -> bool,
    ) -> Self {
        let mut each = Vec::new();
        let mut failed_incidents = Vec::new();
        for notice in notices {
            if failed_incidents.contains(&notice.incident.number) {
                each.push(NoticeOutcome::NotTried);
                continue;
            }

            let mut ends_attempt = false;
            match send(notice) {
                Ok(()) => each.push(NoticeOutcome::Delivered),
                Err(failure) => {
                    ends_attempt = failure.kind == SendFailureKind::LeaseEnded
                        || failure.retry_after_ms.is_some();
                    failed_incidents.push(notice.incident.number);
                    each.push(NoticeOutcome::Failed(failure));
                }
            }

            if ends_attempt || is_late() {
                break;
            }
        }

        Self { each, rest: NoticeOutcome::NotTried, refused: Vec::new() }
    }

    /// Returns the outcome of the notice at `index`.
    pub fn of(&self, index: usize) -> &NoticeOutcome {
        self.each.get(index).unwrap_or(&self.rest)
    }

    /// Returns how many notices were delivered. `count` is the number of notices in the message.
    pub fn delivered(&self, count: usize) -> usize {
        (0..count).filter(|index| *self.of(*index) == NoticeOutcome::Delivered).count()
    }

    /// Returns whether the sender's lease, or its permit from the master, expired before the first
    /// notice was sent.
    pub(crate) fn has_lease_ended(&self) -> bool {
        self.of(0).failure().is_some_and(|it| it.kind == SendFailureKind::LeaseEnded)
    }

    /// Returns the first failure of a notice, or else the first failure of a mail address.
    pub fn failure(&self) -> Option<&SendFailure> {
        let failed = self.each.iter().chain([&self.rest]).find_map(NoticeOutcome::failure);
        failed.or(self.refused.first().map(|it| &it.failure))
    }
}

impl NoticeOutcome {
    pub fn failure(&self) -> Option<&SendFailure> {
        match self {
            Self::Failed(failure) => Some(failure),
            Self::Delivered | Self::NotTried => None,
        }
    }
}

/// The wire format of [`SendOutcome`].
#[derive(Serialize, Deserialize)]
struct EncodedOutcome {
    /// The fields `each`, `rest` and `refused` of `SendOutcome`.
    details: (Vec<NoticeOutcome>, NoticeOutcome, Vec<RefusedAddress>),
}

impl From<SendOutcome> for EncodedOutcome {
    fn from(SendOutcome { each, rest, refused }: SendOutcome) -> Self {
        Self { details: (each, rest, refused) }
    }
}

impl From<EncodedOutcome> for SendOutcome {
    fn from(encoded: EncodedOutcome) -> Self {
        let (each, rest, refused) = encoded.details;
        Self { each, rest, refused }
    }
}

/// Why a message was not delivered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SendFailure {
    /// The kind of failure, which determines whether and how delivery is retried.
    pub kind: SendFailureKind,
    /// A human-readable, one-line error message that contains no secrets.
    pub reason: String,
    /// The delay that the provider has requested before a retry, in milliseconds.
    pub retry_after_ms: Option<u64>,
    /// Whether the attempt failed before the provider read the message. If so, the message's
    /// content cannot be the cause. `false` does not prove that the provider read the message: it
    /// is also the value for some local failures, such as a missing secret file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unread: bool,
}

impl SendFailure {
    /// Creates the failure for an attempt that did not reach the provider.
    pub fn temporary(reason: String) -> Self {
        Self { kind: SendFailureKind::Temporary, reason, retry_after_ms: None, is_unread: true }
    }
}

/// The kinds of delivery failure, which determine whether and how a message is retried.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SendFailureKind {
    /// The message was not delivered, but a later attempt may succeed.
    Temporary,
    /// The provider rejected the message, and is expected to reject it again.
    Rejected,
    /// The message was not sent because the master lease had ended. The contact is not at fault.
    LeaseEnded,
    /// The message was sent but no response arrived, so it may have been delivered.
    Unanswered,
}

/// The outcome of a delivery attempt, which the sender reports to the current master.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Receipt {
    pub attempt: AttemptId,
    pub outcome: SendOutcome,
}
