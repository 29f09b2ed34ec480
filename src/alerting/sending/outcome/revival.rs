//! Retries the failed notices of a contact early, when there is a sign that the contact works again
//! (N13). Such a sign is a delivered message, an edit of the contact, or the return of the uplink.
//!
//! This module sends nothing. It changes fields of a notice's `Retry`, which other modules act on:
//!
//! | field | effect |
//! |---|---|
//! | `pause_ms` is `None` | The notice was given up, and no try is scheduled. |
//! | `pause_ms` is `NO_PAUSE` | The notice is due (`Outbox::is_retry_due`). |
//! | `pause_ms` is longer | The notice is due that long after its last failure. |
//! | `rounds` | More failed rounds mean a longer `backoff` and smaller messages (`must_split`). |
//! | `is_overtaken` | The fault probably lies with the notice, not with the contact. |
//!
//! An overtaken notice is left out when all waiting notices are tried as one message
//! (`may_join_backlog`). Its further failures do not count against the contact, unless it is the
//! first alert about an incident (`end_round`).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};

use super::{MINUTE, QUICK_COPIES};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{BacklogPlan, Record, Retry};

/// When a contact seems to work again, some of its notices get an extra try: those that were given
/// up, and those that await a resend because the provider never responded. This is the maximum
/// number of such tries per notice (N13).
const REVIVALS_MAX: u32 = 3;

/// The value of `Retry::pause_ms` that makes a notice due immediately.
const NO_PAUSE: Option<u64> = Some(0);

/// Records that a message has reached the contact at `index`, which shows that the contact works.
///
/// Sets `is_overtaken` on each notice that has failed to reach this contact, to record that another
/// message got through. Notices whose retries had been given up get one more try, even if the
/// contact was not marked as failing (N13).
pub(super) fn note_success(record: &mut Record, index: usize, now: WallTime) {
    let state = &mut record.contacts[index];
    let was_failing = state.failures.take().is_some();
    if was_failing {
        state.unable.clear();
    }

    let name = state.name.clone();
    for incident in &mut record.incidents {
        // If an incident reports that this contact is failing, end it.
        if incident.subject.is_contact(&name) {
            incident.ended.get_or_insert(now);
        }

        let recipients = incident.recipients.iter_mut().filter(|it| it.contact == name);
        for retry in recipients.filter_map(|it| it.retry.as_mut()) {
            // If all deliveries to the contact were failing, this notice was not at fault, so reset
            // its backoff. Do not reset it if the notice has also failed while other messages got
            // through (`is_overtaken`).
            if was_failing && !retry.is_overtaken {
                retry.rounds = 0;
            }
            retry.is_overtaken = true;

            // A notice that was given up (`awaits_revival`) gets another try at once. A notice that
            // is waiting out a retry pause is retried early only if the contact has just recovered
            // from failing. Otherwise nothing has changed that would make the retry succeed.
            if was_failing || awaits_revival(retry) {
                end_pause(retry);
            }
        }
    }
}

/// Records that a test message has reached all addresses of `contact`. Clears the contact's
/// failures, and retries its notices immediately.
pub(crate) fn note_test(record: &mut Record, contact: &Name, now: WallTime) {
    if let Some(index) = record.contacts.iter().position(|state| state.name == *contact) {
        record.contacts[index].addresses.clear();
        record.contacts[index].unable.clear();
        note_success(record, index, now);
        retry_now(record, index);
    }
}

/// Makes the contact at `index` and all of its failed notices due for an immediate retry. This
/// includes the notices that were given up (N13).
pub(crate) fn retry_now(record: &mut Record, index: usize) {
    let state = &mut record.contacts[index];
    if let Some(failures) = &mut state.failures {
        failures.pause_ms = 0;
        failures.asked_ms = 0;
    }

    for recipient in record.incidents.iter_mut().flat_map(|incident| &mut incident.recipients) {
        if recipient.contact == state.name
            && let Some(retry) = &mut recipient.retry
        {
            end_pause(retry);
        }
    }
}

/// Retries delivery at once to the contacts whose servers were unreachable. This is called when the
/// nodes' own network connection (the uplink) has recovered (M28).
pub(crate) fn retry_unreachable(record: &mut Record) {
    for index in 0..record.contacts.len() {
        if record.contacts[index].plan() == BacklogPlan::Connect {
            retry_now(record, index);
        }
    }
}

/// Makes a failed notice due immediately.
///
/// This uses up one of the notice's `REVIVALS_MAX` extra tries in two cases:
/// - The notice was given up.
/// - The provider never responded, and the notice is waiting for a scheduled resend.
///
/// If such a notice has no extra tries left, it is left unchanged (N11, N13).
fn end_pause(retry: &mut Retry) {
    let is_extra_try = awaits_revival(retry) || awaits_scheduled_resend(retry);
    if !is_extra_try {
        retry.pause_ms = NO_PAUSE;
    } else if retry.revivals < REVIVALS_MAX && keeps(MonitorRule::Revival) {
        retry.pause_ms = NO_PAUSE;
        retry.revivals += 1;
    }
}

/// Returns whether the notice was given up, and no further try is scheduled.
fn awaits_revival(retry: &Retry) -> bool {
    retry.pause_ms.is_none()
}

/// Returns whether the notice is waiting for a resend because the provider never responded. After
/// `QUICK_COPIES` unanswered sends, resends follow a schedule with pauses of a minute or more.
fn awaits_scheduled_resend(retry: &Retry) -> bool {
    retry.copies >= QUICK_COPIES && retry.pause_ms.is_some_and(|pause_ms| pause_ms >= as_ms(MINUTE))
}
