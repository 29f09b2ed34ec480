//! Requests to chat and push services. Each gets one text, however many notices there are.

use std::time::Duration;

use super::attempt::{Attempt, RequestHead};
use super::confirmation::Confirmation;
use super::escape::Syntax;
use super::mail::header_text;
use super::wording::{self, Wording};
use crate::monitor::message::{SendFailure, SendFailureKind};
use crate::monitor::record::NoticeKind;
use crate::settings::monitoring::channel::{ChatService, HttpReceiver};
use crate::settings::monitoring::contacts::Heartbeat;
use crate::system::clock;
use crate::wire::json::{self, Object};

/// Telegram allows 4,096 characters. ntfy turns more than 4,096 bytes into an attachment. The
/// others allow more than people read.
const TEXT_BYTES_MAX: usize = 4000;
const DISCORD_BYTES_MAX: usize = 2000;
const PUSHOVER_BYTES_MAX: usize = 1024;
/// Pushover wants this pause after a 5xx or a lost reply (<https://pushover.net/api#friendly>).
const PUSHOVER_RETRY_MIN_MS: u64 = 5000;
/// Discord may block clients that do not name themselves in this form
/// (<https://discord.com/developers/docs/reference#user-agent>). The project has no URL of its own.
const DISCORD_USER_AGENT: &str =
    concat!("DiscordBot (https://quorate.invalid, ", env!("CARGO_PKG_VERSION"), ")");
/// ntfy refuses a delay below 10 s, and rounds to seconds.
const DELAY_MIN: Duration = Duration::from_secs(12);

pub(super) fn send(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    receiver: &HttpReceiver,
    service: &ChatService,
) -> Result<(), SendFailure> {
    let head = attempt.request(receiver)?;
    let (method, (head, body)) = match service {
        ChatService::Ntfy { priority } => ("POST", ntfy(wording, head, *priority)),
        ChatService::Slack => ("POST", (head, slack(wording))),
        ChatService::Discord => ("POST", discord(wording, head)),
        ChatService::Telegram { token, chat, topic } => {
            let token = Syntax::Url.escape(&attempt.reveal(token)?).replace("%3A", ":");
            (
                "POST",
                (head.at(&format!("/bot{token}/sendMessage")), telegram(wording, chat, *topic)),
            )
        }
        ChatService::Matrix { room } => ("PUT", matrix(wording, head, room)),
        ChatService::Gotify { token, priority } => {
            let head = head.at("/message").with("X-Gotify-Key", &attempt.reveal(token)?);
            ("POST", (head, gotify(wording, *priority)))
        }
        ChatService::Pushover { token, user, priority } => {
            let keys = [attempt.reveal(token)?, attempt.reveal(user)?];
            ("POST", pushover(wording, head, keys, *priority))
        }
    };
    let confirmation = match service {
        ChatService::Ntfy { .. } => Confirmation::Ntfy,
        ChatService::Slack => Confirmation::Slack,
        ChatService::Discord => Confirmation::Discord,
        ChatService::Telegram { .. } => Confirmation::Telegram,
        ChatService::Matrix { .. } => Confirmation::Matrix,
        ChatService::Gotify { .. } => Confirmation::Gotify,
        ChatService::Pushover { .. } => Confirmation::Pushover,
    };
    attempt.send(method, head, &body, confirmation).map(drop)
}

/// Subject and text, for a service without titles. The mentions of the templates come first if they
/// would be missing, as in a text that is combined or cut.
fn whole(wording: &Wording<'_>, syntax: Syntax, limit: usize) -> String {
    let subject = wording.subject(&wording.latest, syntax);
    let mentions: Vec<_> = wording.mentions().iter().map(|it| format!("{it} ")).collect();
    let room = limit - mentions.concat().len() - subject.len() - 1;
    let text = format!("{subject}\n{}", wording.text(&wording.latest, syntax, room));
    let missing = mentions.into_iter().filter(|mention| !text.contains(mention.trim_end()));
    missing.collect::<String>() + &text
}

/// Title and text, for a service that interprets neither.
fn titled(wording: &Wording<'_>, limit: usize) -> (String, String) {
    let notices = &wording.latest;
    (wording.subject(notices, Syntax::Plain), wording.text(notices, Syntax::Plain, limit))
}

/// What is not urgent has at most the service's `normal` priority.
fn priority_of(wording: &Wording<'_>, outage: u64, normal: u64) -> u64 {
    if wording.is_urgent() { outage } else { outage.min(normal) }
}

/// <https://docs.ntfy.sh/publish/>: since 2.16, a message replaces the one with its sequence id. So
/// a recovery replaces the last message about its outage, but never one about several incidents.
/// Each reminder has a new id: the Android app makes no sound for an update of a notification that
/// is still showing (`setOnlyAlertOnce` in NotificationService.kt of ntfy-android).
fn ntfy(wording: &Wording<'_>, head: RequestHead, priority: u64) -> (RequestHead, String) {
    let (title, text) = titled(wording, TEXT_BYTES_MAX);
    let id = match wording.latest[..] {
        [only] => match only.reminders + u32::from(only.kind == NoticeKind::StillDown) {
            0 => wording.thread(only),
            reminder => format!("{}-{reminder}", wording.thread(only)),
        },
        _ => wording.message_id(),
    };
    let tag = if wording.is_recovery() { "white_check_mark" } else { "rotating_light" };
    (ntfy_head(head, &title, &id, priority_of(wording, priority, 3)).with("Tags", tag), text)
}

fn ntfy_head(head: RequestHead, title: &str, id: &str, priority: u64) -> RequestHead {
    head.at("")
        .with("Content-Type", "text/plain; charset=utf-8")
        .with("Title", &header_text(title, " "))
        .with("Priority", &priority.to_string())
        .with("X-Sequence-ID", id)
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
        wording::rounded(delay),
        context.node,
        clock::wall_seconds(Duration::ZERO)
    );
    let head = ntfy_head(attempt.request(&heartbeat.receiver)?, &title, &id, 5);
    let head = head.with("Delay", &format!("{}s", delay.as_secs()));
    let answer = attempt.send("POST", head, &text, Confirmation::Ntfy)?;
    // The answer is the message as the server has stored it.
    if answer.contains("\"event\"") && !answer.contains(&id) {
        let why = "ntfy will deliver each heartbeat as an alarm: upgrade it to 2.16 or later";
        return Err(attempt.failure(SendFailureKind::Rejected, why));
    }
    Ok(())
}

/// <https://api.slack.com/messaging/webhooks>: without mrkdwn only `&`, `<` and `>` are special.
fn slack(wording: &Wording<'_>) -> String {
    Object::new()
        .text("text", &*whole(wording, Syntax::Slack, TEXT_BYTES_MAX))
        .truth("mrkdwn", false)
        .truth("unfurl_links", false)
        .truth("unfurl_media", false)
        .end()
}

/// <https://discord.com/developers/docs/resources/webhook>: without `wait`, a message that is not
/// saved returns no error.
fn discord(wording: &Wording<'_>, mut head: RequestHead) -> (RequestHead, String) {
    const SUPPRESS_EMBEDS: u64 = 1 << 2;
    let path = &mut head.url.path;
    *path += if path.contains('?') { "&wait=true" } else { "?wait=true" };
    // Values are escaped, so a mention can only be one that the author of a template wrote.
    let mentions = match (&wording.contact.subject, &wording.contact.text) {
        (None, None) => r#"{"parse":[]}"#,
        _ => r#"{"parse":["users","roles","everyone"]}"#,
    };
    let body = Object::new()
        .text("content", &*whole(wording, Syntax::Markdown, DISCORD_BYTES_MAX))
        .raw("allowed_mentions", mentions)
        .number("flags", SUPPRESS_EMBEDS);
    (head.with("User-Agent", DISCORD_USER_AGENT), body.end())
}

/// <https://core.telegram.org/bots/api#sendmessage>: without `parse_mode` there is no markup.
fn telegram(wording: &Wording<'_>, chat: &str, topic: Option<u64>) -> String {
    let body = Object::new()
        .text("chat_id", chat)
        .text("text", &*whole(wording, Syntax::Mentions, TEXT_BYTES_MAX))
        .raw("link_preview_options", r#"{"is_disabled":true}"#);
    if topic.is_some() { body.number("message_thread_id", topic) } else { body }.end()
}

/// <https://spec.matrix.org/latest/client-server-api/>: a second request with the same transaction
/// id and access token returns the first event. Only those in `m.mentions` are notified by
/// name, whatever the body says ("User and room mentions").
fn matrix(wording: &Wording<'_>, head: RequestHead, room: &str) -> (RequestHead, String) {
    let (room, id) = (Syntax::Url.escape(room), wording.message_id());
    let mut users = wording.mentions();
    let mut mentions = Object::new();
    if users.contains(&"@room") {
        mentions = mentions.truth("room", true);
    }
    users.retain(|it| it.starts_with('@') && it.contains(':'));
    if !users.is_empty() {
        mentions = mentions.raw("user_ids", &json::of(&users));
    }
    let body = Object::new()
        .text("msgtype", "m.text")
        .text("body", &*whole(wording, Syntax::Mentions, TEXT_BYTES_MAX))
        .raw("m.mentions", &mentions.end());
    (head.at(&format!("/_matrix/client/v3/rooms/{room}/send/m.room.message/{id}")), body.end())
}

/// <https://gotify.net/docs/pushmsg>: the text is plain unless `extras` asks for Markdown.
fn gotify(wording: &Wording<'_>, priority: u64) -> String {
    let (title, text) = titled(wording, TEXT_BYTES_MAX);
    let body = Object::new().text("title", &*title).text("message", &*text);
    body.number("priority", priority_of(wording, priority, 4)).end()
}

/// <https://pushover.net/api>: priority 2 is repeated until it is acknowledged, and needs `retry`
/// (at least 30 s) and `expire` (at most 3 h).
fn pushover(
    wording: &Wording<'_>,
    mut head: RequestHead,
    [token, user]: [String; 2],
    priority: u64,
) -> (RequestHead, String) {
    let (title, text) = titled(wording, PUSHOVER_BYTES_MAX);
    let priority = priority_of(wording, priority, 0);
    head.retry_min_ms = Some(PUSHOVER_RETRY_MIN_MS);
    let mut form = format!("priority={priority}");
    for (name, value) in [("token", token), ("user", user), ("title", title), ("message", text)] {
        form += &format!("&{name}={}", Syntax::Url.escape(&value));
    }
    form += if priority == 2 { "&retry=60&expire=3000" } else { "" };
    (head.at("/1/messages.json").with("Content-Type", "application/x-www-form-urlencoded"), form)
}
