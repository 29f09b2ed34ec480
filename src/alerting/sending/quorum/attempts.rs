//! Sends the alert about a lost quorum: decides which messages are due, and retries those that fail
//! (M10).
//!
//! For each contact, the alert is in one of three states:
//!
//! | state | stored as |
//! |---|---|
//! | not sent, or definitely failed | neither of the following |
//! | may have arrived | an entry in `QuorumAlert::uncertain` |
//! | delivered | a recipient whose `told` is set |
//!
//! A contact is marked as uncertain before the message is sent, because this node may crash during
//! the attempt. The result of the attempt then decides the state:
//!
//! | result | state afterwards |
//! |---|---|
//! | success | delivered |
//! | no response | may have arrived; delivered after `UNANSWERED_MAX` such results |
//! | any other failure | the state before the attempt |
//!
//! That state is stored on disk. `Attempts` is kept only in memory, and decides when the next
//! attempt is made and whether it is a connection test.
//!
//! Two flags of the message tell `record_attempt` what `begin_attempts` did. At most one is set:
//!
//! | flag | the attempt | `uncertain` before sending |
//! |---|---|---|
//! | neither | sends an alert that cannot have arrived yet | the contact was added |
//! | `is_repetition` | sends the alert again | the contact was already listed |
//! | `only_connects` | tests the connection, and delivers nothing | was left unchanged |
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use super::text::describe;
use super::{QuorumInputs, QuorumWatch, message, side};
use crate::message::{ContactMessage, Notice, SendFailure, SendFailureKind};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::silences;
use crate::record::{Incident, NoticeKind, Subject, WHOLE_CLUSTER};
use crate::sending::delivery::PROBING_MIN;
use crate::time::Now;

/// The pause after the first failed attempt. The pause doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// The longest pause between two attempts, unless the provider requests a longer one.
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// Once the provider has left this many attempts unanswered, the message is assumed to have been
/// delivered, and is not sent again.
const UNANSWERED_MAX: u32 = 3;

/// The retry state for one contact. It is created by a failure, and removed by a successful
/// delivery or when a new alert is opened or taken over from a peer.
///
/// `QuorumWatch::attempts` is keyed by contact alone, and serves both the alert (`Down`) and the
/// recovery messages (`Up`). A node never sends both kinds at once: it sends the alert only while
/// it is a member, and recoveries only after its removal. A recovery inherits any pause and counts
/// that the alert has left.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts {
    /// The number of failed attempts, including the unanswered ones.
    failed: u32,
    /// The number of attempts to which the provider did not respond.
    unanswered: u32,
    /// The earliest time for the next attempt.
    not_before: LocalTime,
    /// Whether the last attempt failed before the provider read the message. If so, the next
    /// attempt at the alert only tests the connection (N17). Recovery messages ignore this field.
    is_unreachable: bool,
}

impl QuorumWatch {
    /// Returns the messages that are due to be sent.
    ///
    /// The caller must write this node's `QuorumMemory` to disk before it sends them. It must also
    /// report the result of each message to [`Self::record_attempt`] before it calls this function
    /// again.
    pub fn begin_attempts(&mut self, inputs: &QuorumInputs<'_>) -> Vec<ContactMessage> {
        let QuorumInputs { config, roster, now, .. } = *inputs;
        if roster.is_removed {
            return self.withdrawals(now.local);
        }

        let is_turn =
            self.may_send_from.is_some_and(|from| now.local >= from) && !roster.has_lease_owner();
        if !is_turn || config.watch.quorum.is_none() || is_silenced(inputs) {
            return Vec::new();
        }
        let Some(alert) = &mut self.memory.open else { return Vec::new() };

        // If this node opened the alert, keep its text up to date. Stop doing so once a contact may
        // have received it.
        if !alert.may_have_arrived()
            && alert.incident.subject == Subject::Quorum(roster.node.clone())
        {
            describe(&mut alert.incident, roster);
        }

        // Add the contacts whose `after` delay has expired.
        let lasted = now.wall.since(alert.incident.since);
        for name in &config.watch.notify {
            if config.active_contact(name).is_some_and(|contact| lasted >= contact.after) {
                alert.incident.add_recipient(name, now.wall);
            }
        }

        // Add the fallback of each contact that has failed more than once.
        for (name, attempts) in &self.attempts {
            if attempts.failed > 1
                && let Some(contact) = config.active_contact(name)
                && let Some(fallback) = &contact.otherwise
            {
                alert.incident.add_recipient(fallback, now.wall);
            }
        }

        let mut messages = Vec::new();
        for recipient in &alert.incident.recipients {
            let name = &recipient.contact;
            let attempts = self.attempts.get(name);
            let is_pausing = attempts.is_some_and(|it| now.local < it.not_before);
            if recipient.told.is_some() || config.active_contact(name).is_none() || is_pausing {
                continue;
            }

            let mut message = message(&alert.incident, name);
            if attempts.is_some_and(|it| it.is_unreachable) && keeps(MonitorRule::ConnectFirst) {
                message.only_connects = true;
            } else {
                // `uncertain` lists the contacts that may have received the alert. If this contact
                // is listed, the message is a repetition. Add the contact before sending, because
                // this node may crash before it can record the result.
                message.is_repetition = alert.uncertain.contains(name);
                alert.uncertain.insert(name.clone());
            }
            messages.push(message);
        }
        messages
    }

    /// Records the result of sending a message that [`Self::begin_attempts`] returned. `failure` is
    /// `None` if the attempt succeeded.
    pub fn record_attempt(
        &mut self,
        message: &ContactMessage,
        failure: Option<&SendFailure>,
        now: Now,
    ) {
        let contact = &message.contact;

        // First handle a message that reports the end of a lost-quorum incident. Normally the
        // master sends those. This node only does so if it was removed from the cluster.
        let ended = self.memory.ended.iter_mut().find(|it| has_notice(message, it, NoticeKind::Up));
        if let Some(ended) = ended {
            if count_attempt(&mut self.attempts, contact, failure, now) == Progress::Finished {
                ended.recipients.retain(|it| it.contact != *contact);
            }
            return;
        }

        let Some(alert) = &mut self.memory.open else { return };
        if !has_notice(message, &alert.incident, NoticeKind::Down) {
            return;
        }

        if message.only_connects && failure.is_none() {
            // The connection test succeeded, so the network may have just come back. If the other
            // voters are reachable again too, the lost-quorum alert is obsolete. So wait a little
            // before sending it.
            let attempts = self.attempts.entry(contact.clone()).or_default();
            attempts.is_unreachable = false;
            attempts.not_before = now.local.after(PROBING_MIN);
            return;
        }

        if count_attempt(&mut self.attempts, contact, failure, now) == Progress::Finished {
            alert.mark_delivered(contact, now.wall);
            return;
        }

        // `uncertain` lists the contacts that may have received the alert. This contact was added
        // before the attempt, so remove it if the attempt has definitely failed. Keep it if the
        // attempt was a resend or a connection test: an earlier attempt may then have delivered the
        // alert.
        let has_definitely_failed =
            failure.is_some_and(|it| it.kind != SendFailureKind::Unanswered);
        if has_definitely_failed && !message.is_repetition && !message.only_connects {
            alert.uncertain.remove(contact);
        }
    }

    /// Returns the recovery messages that are due from a node that was removed from the cluster.
    fn withdrawals(&self, now: LocalTime) -> Vec<ContactMessage> {
        let mut messages = Vec::new();
        for incident in self.memory.ended.iter().filter(|it| it.is_withdrawn) {
            for name in incident.recipients.iter().map(|it| &it.contact) {
                let attempts = self.attempts.get(name);
                if attempts.is_none_or(|it| now >= it.not_before) {
                    let incident = incident.clone();
                    let notice = Notice { kind: NoticeKind::Up, reminders: 0, incident };
                    let is_repetition = attempts.is_some_and(|it| it.unanswered > 0);
                    let message = ContactMessage::new(name.clone(), vec![notice]);
                    messages.push(ContactMessage { is_repetition, ..message });
                }
            }
        }
        messages
    }
}

/// Returns whether `message` contains the notice of the given `kind` about `incident`.
fn has_notice(message: &ContactMessage, incident: &Incident, kind: NoticeKind) -> bool {
    message.notices.iter().any(|it| it.incident.number == incident.number && it.kind == kind)
}

/// Whether a message needs a further attempt.
#[derive(PartialEq, Eq)]
enum Progress {
    /// The message was delivered, or has gone unanswered so often that it counts as delivered.
    Finished,
    TryAgain,
}

/// Records the result of an attempt to send to `contact`, and schedules the next attempt. Returns
/// whether another attempt is needed.
fn count_attempt(
    attempts_by_contact: &mut BTreeMap<Name, Attempts>,
    contact: &Name,
    failure: Option<&SendFailure>,
    now: Now,
) -> Progress {
    let Some(failure) = failure else {
        attempts_by_contact.remove(contact);
        return Progress::Finished;
    };

    let attempts = attempts_by_contact.entry(contact.clone()).or_default();
    let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(attempts.failed)).min(PAUSE_MAX);
    let requested = Duration::from_millis(failure.retry_after_ms.unwrap_or(0));
    attempts.not_before = now.local.after(pause.max(requested));
    // An unread message usually means that the connection failed. A provider that refuses to read
    // it (HTTP status 429) is treated as unreachable too.
    attempts.is_unreachable = failure.is_unread;
    attempts.failed = attempts.failed.saturating_add(1);

    if failure.kind == SendFailureKind::Unanswered {
        attempts.unanswered += 1;
        if attempts.unanswered >= UNANSWERED_MAX {
            return Progress::Finished;
        }
    }
    Progress::TryAgain
}

/// Returns whether the lost-quorum alert is silenced. That requires silences that cover one of the
/// following:
/// - the whole cluster;
/// - this node and all reachable voters;
/// - all unreachable voters.
fn is_silenced(inputs: &QuorumInputs<'_>) -> bool {
    let QuorumInputs { record, windows, roster, now, .. } = *inputs;
    let covers = |name: &str| silences::is_name_silenced(record, name, windows, now.wall);
    if covers(WHOLE_CLUSTER) || side(roster).all(|name| covers(name)) {
        return true;
    }

    let missing: Vec<_> = roster.voters.iter().filter(|voter| voter.is_silent()).collect();
    !missing.is_empty() && missing.iter().all(|voter| covers(&voter.name))
}
