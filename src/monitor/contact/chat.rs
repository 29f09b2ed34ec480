//! The message that a chat or push provider builds its request from, and the heartbeat for ntfy.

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

/// ntfy rejects a delay below 10 s, and rounds to seconds.
const DELAY_MIN: Duration = Duration::from_secs(12);

pub(super) fn send(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    provider: &dyn ChatProvider,
) -> Result<(), SendFailure> {
    attempt.send(provider.request(&Outgoing { attempt, wording })?).map(drop)
}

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

    /// The mentions of the templates come first if they would be missing, as in a text that is
    /// combined or cut.
    fn whole(&self, syntax: Syntax, limit: usize) -> String {
        let wording = self.wording;
        let subject = wording.emoji() + &wording.subject(&wording.latest, syntax);
        let mentions: Vec<_> = wording.mentions().iter().map(|it| format!("{it} ")).collect();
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

    /// A message about several incidents is never replaced. Each reminder has a new id: ntfy's
    /// Android app makes no sound for an update of a notification that is still showing
    /// (`setOnlyAlertOnce` in NotificationService.kt of ntfy-android).
    fn sequence_id(&self) -> String {
        let [only] = self.wording.latest[..] else { return self.id() };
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

/// Replaces the delayed message that reports the end of monitoring (N6).
pub(super) fn postpone_alarm(
    attempt: &Attempt<'_>,
    heartbeat: &Heartbeat,
) -> Result<(), SendFailure> {
    let context = attempt.context;
    let id = format!("{}-heartbeat", wording::scope(context, ""));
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
    let answer = attempt.send(ntfy_request(head, &title, text, &id, 5))?;
    // The answer is the message as the server has stored it.
    if answer.contains("\"event\"") && !answer.contains(&id) {
        let why = "ntfy will deliver each heartbeat as an alarm: upgrade it to 2.16 or later";
        return Err(attempt.failure(SendFailureKind::Rejected, why));
    }
    Ok(())
}
