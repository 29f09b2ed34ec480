//! A message for a contact, and the outcome of sending it.

use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::record::{AttemptId, CheckState, Incident, NoticeKind};

/// Most notices in one attempt for a contact that gets them one by one. If the sender dies, this
/// many may be repeated.
pub(crate) const SEPARATE_MAX: usize = 50;

/// What a contact is told about one incident.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    pub kind: NoticeKind,
    /// How many reminders this contact got before.
    pub reminders: u32,
    /// The incident. It may have ended before its beginning could be delivered.
    pub incident: Incident,
}

impl Notice {
    /// The state of its subject before what it reports.
    pub fn previous_state(&self) -> CheckState {
        match self.kind {
            NoticeKind::Down => self.incident.state_before.unwrap_or(CheckState::Up),
            NoticeKind::StillDown | NoticeKind::Acknowledged | NoticeKind::Up => {
                self.incident.state()
            }
        }
    }

    /// The state afterwards. An outage may end in a warning.
    pub fn state(&self) -> CheckState {
        match self.kind {
            NoticeKind::Up if self.incident.is_withdrawn => CheckState::Paused,
            NoticeKind::Up => self.incident.state_after.unwrap_or(CheckState::Up),
            NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged => {
                self.incident.state()
            }
        }
    }

    /// Identifies this notice among those for one contact, in every attempt of every master (N2).
    /// It consists of digits, letters and hyphens.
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

/// The notices that go to one contact in one attempt. A contact that combines them gets one text;
/// any other gets them one by one, in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactMessage {
    pub contact: Name,
    /// The notices; at least one.
    pub notices: Vec<Notice>,
    /// Whether it may have been delivered before. It then has the same notices as before (N2).
    pub is_repetition: bool,
    /// Whether all of its subjects are beyond their hourly limit (N4).
    pub is_summary: bool,
    /// The one address of a mail contact that gets it. The others have these notices already.
    pub only: Option<String>,
    /// Whether the sender only connects to the server, and sends nothing (N17).
    pub only_connects: bool,
}

impl ContactMessage {
    /// A message that is sent for the first time, to all addresses.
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

/// The outcome of an attempt to send a message, for each of its notices.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "EncodedOutcome", into = "EncodedOutcome")]
pub struct SendOutcome {
    /// The outcomes of the first notices, if they were sent one by one.
    pub each: Vec<NoticeOutcome>,
    /// The outcome of all further notices.
    pub rest: NoticeOutcome,
    /// The addresses of a mail that did not get it, although others did.
    pub refused: Vec<RefusedAddress>,
}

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
    /// The outcome of an attempt that was only to connect, and has done so (N17).
    pub const CONNECTED: Self =
        Self { each: Vec::new(), rest: NoticeOutcome::NotTried, refused: Vec::new() };

    /// The outcome of one request that carried all notices.
    pub fn of_all(sent: Result<Vec<RefusedAddress>, SendFailure>) -> Self {
        let (rest, refused) = match sent {
            Ok(refused) => (NoticeOutcome::Delivered, refused),
            Err(failure) => (NoticeOutcome::Failed(failure), Vec::new()),
        };
        Self { each: Vec::new(), rest, refused }
    }

    /// Sends `notices` one by one (N10). A failure skips only the later notices of its incident.
    /// The attempt ends early with the lease, at a request for a pause, or once it `is_late`.
    pub fn of_each(
        notices: &[Notice],
        mut send: impl FnMut(&Notice) -> Result<(), SendFailure>,
        is_late: impl Fn() -> bool,
    ) -> Self {
        let mut each = Vec::new();
        let mut failed = Vec::new();
        for notice in notices {
            if failed.contains(&notice.incident.number) {
                each.push(NoticeOutcome::NotTried);
                continue;
            }
            let mut ends_attempt = false;
            match send(notice) {
                Ok(()) => each.push(NoticeOutcome::Delivered),
                Err(failure) => {
                    ends_attempt = failure.kind == SendFailureKind::LeaseEnded
                        || failure.retry_after_ms.is_some();
                    failed.push(notice.incident.number);
                    each.push(NoticeOutcome::Failed(failure));
                }
            }
            if ends_attempt || is_late() {
                break;
            }
        }
        Self { each, rest: NoticeOutcome::NotTried, refused: Vec::new() }
    }

    /// The outcome of the notice at `index`.
    pub fn of(&self, index: usize) -> &NoticeOutcome {
        self.each.get(index).unwrap_or(&self.rest)
    }

    /// How many of the `count` notices of the message were delivered.
    pub fn delivered(&self, count: usize) -> usize {
        (0..count).filter(|index| *self.of(*index) == NoticeOutcome::Delivered).count()
    }

    /// Whether the sender's lease or permit ended before the first notice was sent.
    pub(crate) fn has_lease_ended(&self) -> bool {
        self.of(0).failure().is_some_and(|it| it.kind == SendFailureKind::LeaseEnded)
    }

    /// The first failure, of a notice or of an address.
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

/// [`SendOutcome`] between nodes. Release 0.6 writes and reads only the first two fields.
#[derive(Serialize, Deserialize)]
struct EncodedOutcome {
    /// How many notices, from the first on, were delivered; it may exceed their number.
    delivered: u32,
    /// Why the next one was not.
    failure: Option<SendFailure>,
    #[serde(default)]
    details: Option<(Vec<NoticeOutcome>, NoticeOutcome, Vec<RefusedAddress>)>,
}

impl From<SendOutcome> for EncodedOutcome {
    fn from(SendOutcome { each, rest, refused }: SendOutcome) -> Self {
        let first_undelivered = (0..)
            .zip(each.iter().chain([&rest]))
            .find(|(_, outcome)| **outcome != NoticeOutcome::Delivered);
        Self {
            delivered: first_undelivered.map_or(u32::MAX, |(index, _)| index),
            failure: first_undelivered.and_then(|(_, outcome)| outcome.failure().cloned()),
            details: Some((each, rest, refused)),
        }
    }
}

impl From<EncodedOutcome> for SendOutcome {
    fn from(EncodedOutcome { delivered, failure, details }: EncodedOutcome) -> Self {
        if let Some((each, rest, refused)) = details {
            return Self { each, rest, refused };
        }
        let Some(failure) = failure else { return Self::of_all(Ok(Vec::new())) };
        if delivered == 0 {
            return Self::of_all(Err(failure));
        }
        let mut each = vec![NoticeOutcome::Delivered; (delivered as usize).min(SEPARATE_MAX)];
        each.push(NoticeOutcome::Failed(failure));
        Self { each, rest: NoticeOutcome::NotTried, refused: Vec::new() }
    }
}

/// Why a message was not delivered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SendFailure {
    /// What follows from it.
    pub kind: SendFailureKind,
    /// One line for people, without secrets.
    pub reason: String,
    /// The pause that the provider has asked for, in milliseconds.
    pub retry_after_ms: Option<u64>,
    /// Whether the provider has not looked at the message, so that its content is not the cause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unread: bool,
}

impl SendFailure {
    /// The failure of an attempt that has not reached the provider.
    pub fn temporary(reason: String) -> Self {
        Self { kind: SendFailureKind::Temporary, reason, retry_after_ms: None, is_unread: true }
    }
}

/// What follows from a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SendFailureKind {
    /// It was not delivered, and a later attempt may succeed.
    Temporary,
    /// The provider refuses it, and will do so again.
    Rejected,
    /// It was not sent, because the lease had ended. This is no fault of the contact.
    LeaseEnded,
    /// It was sent, but no answer came: it may have been delivered.
    Unanswered,
}

/// The outcome of an attempt, for whichever node is master by then.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Receipt {
    pub attempt: AttemptId,
    pub outcome: SendOutcome,
}
