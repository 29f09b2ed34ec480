//! Decides how long a notice waits after a failed round, and when it is given up (N3, N11). A
//! *round* is a series of attempts to send one message, by one voter after another.
//!
//! | failure | pauses | the notice is given up |
//! |---|---|---|
//! | temporary | from 1 second, growing to 5 minutes | after 24 hours |
//! | rejected | 1, 3 and 12 minutes | when the last of these retries fails |
//! | unanswered | none at first, then 1, 2, 5 and 15 minutes | when the last resend is unanswered |
//!
//! Each unanswered sending of a notice is called a *copy*. The first few, which have no pause
//! between them, are the *quick copies*.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::time::Duration;

use quorate_protocol::time::WallTime;

use super::{MINUTE, RETRY_FOR, TOGETHER_FOR};
use crate::message::SendFailureKind;
use crate::mutant::{MonitorRule, keeps};
use crate::record::Retry;

/// How long a rejected notice is retried before it is given up. This leaves an operator time to
/// correct a wrong password.
///
/// It also caps the pause between these retries. The pauses are long, because providers block
/// clients that keep repeating rejected requests (<https://pushover.net/api#friendly>).
const RETRY_REJECTED_FOR: Duration = Duration::from_mins(15);
/// The pause after the first failure. It doubles with each further failure, up to a cap (N3).
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest retry pause while the failures are recent. The limit rises to `PAUSE_MAX` as the
/// failures go on.
const PAUSE_SHORT: Duration = Duration::from_secs(30);
/// The longest pause between two retries. It is reached once the failures have gone on for a long
/// time.
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// The pauses, in minutes, between the resends of a notice to which the provider keeps giving no
/// response. They apply after the first few attempts, which have no pause. If the last resend gets
/// no response either, the notice is given up.
const COPY_PAUSES_MINUTES: [u32; 4] = [1, 2, 5, 15];

/// A round in which no voter could deliver a message.
pub(super) struct FailedRound {
    pub(super) failure: SendFailureKind,
    /// Whether the message combined several incidents, any of which may have caused a rejection.
    pub(super) has_several_incidents: bool,
    /// How many times an unanswered notice is sent in quick succession. Any further resends are
    /// separated by pauses.
    pub(super) quick_copies: u32,
    pub(super) now: WallTime,
}

/// Whether a notice that is waiting to be sent still matches the state of its incident.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relevance {
    Current,
    /// The notice describes the incident as open, but the incident has ended.
    Outdated,
}

/// What happens to a notice after a failed round.
pub(super) enum NextTry {
    /// The notice is retried after this pause.
    After(Duration),
    /// The regular retries have ended, and the notice is given up.
    GiveUp {
        /// If set, the pause before one more try. Only the first alert about a still-open incident
        /// gets such a try after it was given up (N13).
        revival_pause: Option<Duration>,
    },
}

impl FailedRound {
    /// Records this failed round of attempts in the retry state of one notice, and decides when to
    /// try the notice again or whether to give it up (N3).
    pub(super) fn count_against(&self, retry: &mut Retry, relevance: Relevance) -> NextTry {
        retry.last = self.now;
        retry.rounds = retry.rounds.saturating_add(1);
        retry.is_rejected = self.failure == SendFailureKind::Rejected;

        if !keeps(MonitorRule::Retry) {
            return NextTry::GiveUp { revival_pause: None };
        }
        if self.failure == SendFailureKind::Unanswered && retry.copies >= self.quick_copies {
            return self.next_copy(retry, relevance);
        }

        // The provider has rejected a message about several incidents, perhaps because of a single
        // notice. Splitting the message finds that notice. A message is split once it has failed
        // `TOGETHER_FOR` rounds, so advance `rounds` to that number (N10).
        let failing_for = self.now.since(retry.since);
        if retry.is_rejected && self.has_several_incidents && failing_for < RETRY_REJECTED_FOR {
            retry.rounds = retry.rounds.max(TOGETHER_FOR);
            return NextTry::After(backoff(retry.rounds, failing_for));
        }

        let pause = if retry.is_rejected {
            // Pause for three times as long as the notice has been failing, but at least one
            // minute. This puts the retries 1, 4 and 16 minutes after the first failure.
            failing_for.saturating_mul(3).clamp(MINUTE, RETRY_REJECTED_FOR)
        } else {
            backoff(retry.rounds, failing_for)
        };
        let limit = if retry.is_rejected { RETRY_REJECTED_FOR } else { RETRY_FOR };
        if failing_for < limit {
            NextTry::After(pause)
        } else {
            NextTry::GiveUp { revival_pause: Some(pause) }
        }
    }

    /// Handles a notice that was sent several times in quick succession without any response.
    /// Decides when to resend it, or whether to give it up (N11).
    fn next_copy(&self, retry: &Retry, relevance: Relevance) -> NextTry {
        // Work out how many of the pauses in `COPY_PAUSES_MINUTES` this notice has used.
        // `retry.copies` counts all sends that got no response. Subtract the sends that used no
        // pause from that list:
        // - the first few, which are sent in quick succession (`quick_copies`);
        // - the extra tries made because the contact seemed to work again (`revivals`).
        let pauses_used = (retry.copies - self.quick_copies).saturating_sub(retry.revivals);

        // Take the pause before the next resend from `COPY_PAUSES_MINUTES`, and give the notice up
        // if that list is exhausted. Also give it up if its incident has since ended (`Outdated`).
        // Further resends would only delay the notice about the recovery.
        match COPY_PAUSES_MINUTES.get(pauses_used as usize) {
            Some(&minutes) if relevance == Relevance::Current => NextTry::After(MINUTE * minutes),
            Some(_) | None => NextTry::GiveUp { revival_pause: None },
        }
    }
}

/// Returns the pause after `count` failures, of which the first was `failing_for` ago.
///
/// The pause doubles with each failure, up to a cap. The cap is a tenth of `failing_for`, clamped
/// to the range from [`PAUSE_SHORT`] to `PAUSE_MAX`.
pub(super) fn backoff(count: u32, failing_for: Duration) -> Duration {
    let doubled = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(count.saturating_sub(1)));
    let cap = (failing_for / 10).clamp(PAUSE_SHORT, PAUSE_MAX);
    doubled.min(cap)
}
