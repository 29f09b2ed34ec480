//! Sends messages to chat and push providers, and sends the heartbeat to ntfy.
//!
//! Each provider builds its own HTTP request. It reads the subject, the text and other content
//! through the trait `ChatMessage`, which this file implements.

use std::time::Duration;

use quorate_alerting::message::{SendFailure, SendFailureKind};
use quorate_alerting::record::NoticeKind;
use quorate_probe::settings::secret::Secret;
use quorate_system::clock;

use super::attempt::Attempt;
use super::phrases;
use super::wording::{self, Wording};
use crate::settings::contacts::Heartbeat;
use crate::settings::escape::Syntax;
use crate::settings::providers::{ChatMessage, ChatProvider, MessageColor, Urgency, ntfy_request};
use crate::settings::request::{HttpReceiver, RequestHead};

/// The shortest delay to request for a scheduled message. ntfy rejects a delay below 10 s. The
/// extra 2 s are a margin, because ntfy rounds times to whole seconds.
const DELAY_MIN: Duration = Duration::from_secs(12);
/// The highest priority of an ntfy message.
const NTFY_PRIORITY_MAX: u64 = 5;

pub(super) fn send(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    provider: &dyn ChatProvider,
) -> Result<(), SendFailure> {
    let message = Outgoing { attempt, wording };
    let Err(failed) = attempt.exchange(provider.request(&message)?) else { return Ok(()) };
    let Some(moved) = provider.moved_to(&failed.answer) else { return Err(failed.failure) };

    let name = &wording.contact.name;
    log::warn!(
        "the chat of the contact {name} has a new id, to which the message is sent; to store the \
         id, run `quorate contact set {name} {}`",
        moved.setting
    );
    attempt.send(moved.provider.request(&message)?).map(drop)
}

/// The message that a provider turns into its request.
struct Outgoing<'a> {
    attempt: &'a Attempt<'a>,
    wording: &'a Wording<'a>,
}

impl ChatMessage for Outgoing<'_> {
    fn head(&self, receiver: &HttpReceiver) -> Result<RequestHead, SendFailure> {
        self.attempt.request(receiver)
    }

    fn reveal(&self, secret: &Secret) -> Result<String, SendFailure> {
        self.attempt.reveal(secret)
    }

    /// Returns the subject and the text as one message.
    ///
    /// The contact's templates may contain mentions such as `@here`. If a mention is lost because
    /// notices are combined or the text is cut, it is added at the front of the message.
    fn whole(&self, syntax: Syntax, limit: usize) -> String {
        let wording = self.wording;
        let subject = wording.emoji() + &wording.subject(&wording.latest, syntax);
        let mentions: Vec<_> = wording.mentions().iter().map(|it| format!("{it} ")).collect();

        // Leave room for all mentions, the subject and the line break after it.
        let room = limit - mentions.concat().len() - subject.len() - 1;
        let text = format!("{subject}\n{}", wording.text(&wording.latest, syntax, room));

        let missing = mentions.into_iter().filter(|mention| !text.contains(mention.trim_end()));
        missing.collect::<String>() + &text
    }

    fn titled(&self, limit: usize) -> (String, String) {
        let wording = self.wording;
        let notices = &self.wording.latest;
        (wording.subject(notices, Syntax::Plain), wording.text(notices, Syntax::Plain, limit))
    }

    fn id(&self) -> String {
        self.wording.message_id()
    }

    /// Returns the sequence id of this message. On the user's device, a message replaces an earlier
    /// one with the same id. A message about several incidents gets a unique id, so it is never
    /// replaced.
    ///
    /// Each reminder also gets a new id, so that it makes a sound. ntfy's Android app is silent
    /// when it replaces a notification that is still showing (`setOnlyAlertOnce` in
    /// NotificationService.kt of ntfy-android).
    fn sequence_id(&self) -> String {
        let [only] = self.wording.latest[..] else { return self.id() };
        // Append the number of reminders to the incident's thread id, so that each reminder gets a
        // new id. `only.reminders` counts only the earlier reminders, so add 1 if this notice is
        // itself a reminder (`StillDown`).
        match only.reminders + u32::from(only.kind == NoticeKind::StillDown) {
            0 => self.wording.thread(only),
            reminder => format!("{}-{reminder}", self.wording.thread(only)),
        }
    }

    fn mentions(&self) -> Option<Vec<&str>> {
        let contact = self.wording.contact;
        (contact.subject.is_some() || contact.text.is_some()).then(|| self.wording.mentions())
    }

    fn emoji(&self) -> String {
        self.wording.emoji()
    }

    fn color(&self) -> MessageColor {
        Wording::color(&self.wording.latest)
    }

    fn verb(&self) -> &'static str {
        phrases::verb(self.wording.latest[0])
    }

    fn urgency(&self) -> Urgency {
        self.wording.urgency()
    }

    fn link(&self) -> Option<String> {
        self.wording.link(&self.wording.latest)
    }

    fn runbook(&self) -> Option<String> {
        let [only] = self.wording.latest[..] else { return None };
        if only.kind == NoticeKind::Up { None } else { self.wording.runbook(only) }
    }
}

/// Sends one heartbeat to ntfy, which acts as a dead man's switch (N6). Each heartbeat schedules a
/// delayed "monitoring has stopped" message, and thereby replaces the previously scheduled one. So
/// ntfy delivers that message only if the heartbeats stop.
pub(super) fn postpone_alarm(
    attempt: &Attempt<'_>,
    heartbeat: &Heartbeat,
) -> Result<(), SendFailure> {
    let context = attempt.context;
    let id = format!("{}-heartbeat", wording::scope(context, ""));
    // Schedule the alarm three heartbeat intervals ahead, but no sooner than `DELAY_MIN`.
    let delay = DELAY_MIN.max(heartbeat.every * 3);
    let title = format!("[{}] monitoring has stopped", context.settings.cluster);
    let text = format!(
        "No heartbeat for {}. The last one came from {} at {}. The cluster has no master, or \
         cannot reach this server.",
        phrases::rounded(delay),
        context.node,
        clock::wall_seconds(Duration::ZERO)
    );

    let head =
        attempt.request(&heartbeat.receiver)?.with("Delay", &format!("{}s", delay.as_secs()));
    let answer = attempt.send(ntfy_request(head, &title, text, &id, NTFY_PRIORITY_MAX))?;

    // Each heartbeat schedules an alarm, and must replace the previous heartbeat's alarm, which has
    // the same `id`. An old ntfy server cannot replace messages. Detect such a server by its
    // response: the stored message (a JSON object with the key `event`) lacks `id`.
    if answer.contains("\"event\"") && !answer.contains(&id) {
        let why = "ntfy will deliver each heartbeat as an alarm: upgrade it to 2.16 or later";
        return Err(attempt.failure(SendFailureKind::Rejected, why));
    }
    Ok(())
}
