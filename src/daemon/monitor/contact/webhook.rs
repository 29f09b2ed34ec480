//! The webhook: one request for each notice, with the headers of Standard Webhooks
//! (<https://www.standardwebhooks.com>).

use base64ct::{Base64, Base64Unpadded, Encoding};
use ring::hmac;

use super::attempt::Attempt;
use super::confirmation::Confirmation;
use super::escape::Syntax;
use super::wording::{self, Wording};
use crate::monitor::message::{Notice, SendFailure};
use crate::monitor::record::NoticeKind;
use crate::settings::monitoring::channel::{HttpReceiver, Webhook};
use crate::wire::control::SCHEMA;
use crate::wire::json::{self, Object};

pub(super) fn send(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notice: &Notice,
    receiver: &HttpReceiver,
    webhook: &Webhook,
) -> Result<(), SendFailure> {
    let (id, seconds) = (wording.id(notice), (wording.now.0 / 1000).to_string());
    let mut head =
        attempt.request(receiver)?.with("webhook-id", &id).with("webhook-timestamp", &seconds);
    let values = &wording.variables(notice);
    head.url.path = wording::fill_embedded(&head.url.path, values, Syntax::Url);
    for (name, value) in &webhook.headers {
        let value = wording::fill_embedded(&attempt.reveal(value)?, values, Syntax::Header);
        head = head.with(name, &value);
    }
    let body = match &webhook.body {
        Some(template) => {
            let syntax = head.header("Content-Type").map_or(Syntax::Json, syntax_of);
            wording::fill(template, values, syntax)
        }
        None if webhook.method == "GET" => String::new(),
        None => fixed_format(wording, notice),
    };
    if let Some(secret) = &webhook.secret {
        let signature = signature(&attempt.reveal(secret)?, &format!("{id}.{seconds}.{body}"));
        head = head.with("webhook-signature", &signature);
    }
    let confirmation = Confirmation::Text(webhook.expect.as_deref().unwrap_or_default());
    attempt.send(webhook.method, head, &body, confirmation).map(drop)
}

/// A notice as JSON. Receivers depend on these fields.
pub(super) fn fixed_format(wording: &Wording<'_>, notice: &Notice) -> String {
    let (incident, cluster) = (&notice.incident, &wording.context.settings.cluster);
    let reason = match notice.kind {
        NoticeKind::Up if incident.is_withdrawn => "paused or removed".to_owned(),
        NoticeKind::Down | NoticeKind::StillDown if incident.is_flapping => {
            format!("flapping: {}", incident.reason)
        }
        NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged | NoticeKind::Up => {
            incident.reason.to_string()
        }
    };
    let since = incident.ended.filter(|_| notice.kind == NoticeKind::Up).unwrap_or(incident.since);
    let fields = Object::new()
        .number("schema", u64::from(SCHEMA))
        .text("incident", &*incident.key(cluster))
        .text("check", &*wording::check_name(&incident.subject))
        .text("state", notice.kind.word())
        .text("since", &*wording::time(since))
        .text("reason", &*wording.marked(&reason))
        .raw("seen_by", &json::of(&incident.seen_by))
        .text("cluster", &**cluster)
        .truth("repetition", wording.message.is_repetition);
    if wording.contact.subject.is_none() && wording.contact.text.is_none() {
        return fields.end();
    }
    let [.., subject, text] = &wording.variables(notice);
    fields.text("subject", &**subject).text("text", &**text).end()
}

fn syntax_of(content_type: &str) -> Syntax {
    let known = [
        ("json", Syntax::Json),
        ("urlencoded", Syntax::Url),
        ("html", Syntax::Html),
        ("xml", Syntax::Html),
        ("markdown", Syntax::Markdown),
    ];
    let content_type = content_type.to_ascii_lowercase();
    known.iter().find(|(word, _)| content_type.contains(word)).map_or(Syntax::Plain, |it| it.1)
}

/// The standard writes a key as `whsec_` and Base64, whose padding its reference libraries do not
/// require. Any other secret is the key itself.
fn signature(secret: &str, signed: &str) -> String {
    let encoded = secret.strip_prefix("whsec_").map(|key| key.trim_end_matches('='));
    let decoded = encoded.and_then(|key| Base64Unpadded::decode_vec(key).ok());
    let key = hmac::Key::new(hmac::HMAC_SHA256, decoded.as_deref().unwrap_or(secret.as_bytes()));
    format!("v1,{}", Base64::encode_string(hmac::sign(&key, signed.as_bytes()).as_ref()))
}
