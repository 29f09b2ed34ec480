//! The webhook: one request for each notice or message, with the headers of Standard Webhooks
//! (<https://www.standardwebhooks.com>).

use std::collections::BTreeSet;

use base64ct::{Base64, Base64Unpadded, Encoding};
use quorate_alerting::message::{ContactMessage, Notice, NoticeOutcome, SendFailure, SendOutcome};
use quorate_alerting::record::NoticeKind;
use quorate_config::wire::control::SCHEMA;
use quorate_protocol::text::{Name, shortened};
use ring::hmac;
use serde::Serialize;
use serde_json::{Map, Value};

use super::attempt::Attempt;
use super::phrases;
use super::wording::Wording;
use crate::settings::escape::Syntax;
use crate::settings::providers::webhook::Webhook;
use crate::settings::request::{Confirmation, ProviderRequest};
use crate::settings::template_variable::{Values, Variable};
use crate::settings::text_template::TextTemplate;

/// Longest value in a URL or a header. Percent-encoded, it stays below the 8 KiB that servers
/// commonly accept in a line.
const HEAD_VALUE_BYTES_MAX: usize = 2000;

/// Sends all notices in one request, or in two if recoveries have their own. These go first, since
/// they are older than an outage of the same check.
pub(super) fn send_combined(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    webhook: &Webhook,
) -> SendOutcome {
    let Wording { contact, message, context, .. } = *wording;
    let ends = wording.latest.iter().filter(|it| it.kind == NoticeKind::Up);
    let ended: BTreeSet<_> = ends.map(|it| it.incident.number).collect();
    let place = |it: &Notice| {
        usize::from(webhook.recovery.is_none() || !ended.contains(&it.incident.number))
    };
    let outcomes = [0, 1].map(|own| {
        let notices: Vec<_> =
            message.notices.iter().filter(|it| place(it) == own).cloned().collect();
        if notices.is_empty() {
            return NoticeOutcome::NotTried;
        }
        let part = ContactMessage { notices, ..message.clone() };
        let wording = Wording::new(contact, &part, context);
        let sent = send(attempt, &wording, &wording.latest, webhook);
        sent.map_or_else(NoticeOutcome::Failed, |()| NoticeOutcome::Delivered)
    });
    // An outcome travels between nodes, so the last of its kind stands for all that follow.
    let mut places: Vec<_> = message.notices.iter().map(place).collect();
    let last = places[places.len() - 1];
    places.truncate(places.iter().rposition(|it| *it != last).map_or(0, |at| at + 1));
    let each = places.iter().map(|place| outcomes[*place].clone()).collect();
    SendOutcome { each, rest: outcomes[last].clone(), refused: Vec::new() }
}

/// Makes one request about `notices`.
pub(super) fn send(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notices: &[&Notice],
    webhook: &Webhook,
) -> Result<(), SendFailure> {
    let is_recovery = notices.iter().all(|notice| notice.kind == NoticeKind::Up);
    let request = match &webhook.recovery {
        Some(recovery) if is_recovery => recovery,
        Some(_) | None => &webhook.request,
    };
    let values = |variable, limit| wording.value(notices, variable, limit);
    let short_values = |variable, limit: usize| {
        shortened(values(variable, limit.min(HEAD_VALUE_BYTES_MAX)), HEAD_VALUE_BYTES_MAX)
    };
    let id = values(Variable::Id, usize::MAX);
    let seconds = (wording.now.0 / 1000).to_string();
    let url = attempt.reveal(&request.url.url)?;
    let head = attempt.request_at(&request.url, &url)?;
    let mut head = head.with("webhook-id", &id).with("webhook-timestamp", &seconds);
    head.url.path = filled_path(&url, &short_values).unwrap_or(head.url.path);
    for (name, value) in &request.headers {
        let template = TextTemplate::embedded_in(&attempt.reveal(value)?);
        head = head.with(name, &template.fill(&short_values, Syntax::Header));
    }
    let body = match &request.body {
        Some(template) => {
            template.fill(&values, head.header("Content-Type").map_or(Syntax::Json, syntax_of))
        }
        None if request.is_bare() => String::new(),
        None if wording.contact.is_combined => combined_format(wording),
        None => fixed_format(wording, notices[0]),
    };
    if let Some(secret) = &webhook.secret {
        let signature = signature(&attempt.reveal(secret)?, &format!("{id}.{seconds}.{body}"));
        head = head.with("webhook-signature", &signature);
    }
    let confirmation =
        Confirmation::Text { expect: request.expect.clone(), absent: request.absent.clone() };
    attempt.send(ProviderRequest { method: request.method, head, body, confirmation }).map(drop)
}

/// The path and query of `url` with `values`, if they are a template. It is read from the text of
/// the URL, whose parser encodes braces. No value reaches the host, or leaves its segment.
fn filled_path(url: &str, values: Values<'_>) -> Option<String> {
    let (_, rest) = url.trim().split('#').next()?.split_once("://")?;
    let tail = &rest[rest.find(['/', '?'])?..];
    let template = Some(TextTemplate::embedded_in(tail)).filter(|it| !it.is_literal())?;
    let values = |variable, limit| match values(variable, limit) {
        // No encoding keeps these from being dot segments (RFC 3986, 6.2.2).
        dots if dots == "." || dots == ".." => "...".to_owned(),
        value => value,
    };
    let mut path = String::from(if tail.starts_with('/') { "" } else { "/" });
    for c in template.fill(&values, Syntax::Url).chars() {
        match c.is_ascii_graphic() {
            true => path.push(c),
            false => Syntax::Url.append(&mut path, c.encode_utf8(&mut [0; 4])),
        }
    }
    Some(path)
}

/// Receivers depend on these fields.
#[derive(Serialize)]
struct FixedFormat<'a> {
    schema: u32,
    incident: String,
    check: String,
    state: &'a str,
    severity: &'a str,
    since: String,
    reason: String,
    seen_by: &'a [Name],
    cluster: &'a str,
    repetition: bool,
    /// What the users of the services notice.
    #[serde(skip_serializing_if = "Option::is_none")]
    services: Option<&'a str>,
    /// Those that have a value.
    #[serde(flatten)]
    optional: Map<String, Value>,
}

pub(super) fn fixed_format(wording: &Wording<'_>, notice: &Notice) -> String {
    let incident = &notice.incident;
    let cluster = &wording.context.settings.cluster;
    let reason = match notice.kind {
        NoticeKind::Up if incident.is_withdrawn => "paused or removed".to_owned(),
        NoticeKind::Down | NoticeKind::StillDown if incident.is_flapping => {
            format!("flapping: {}", incident.explanation())
        }
        NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged | NoticeKind::Up => {
            incident.explanation()
        }
    };
    let since = match incident.ended {
        Some(ended) if notice.kind == NoticeKind::Up => ended,
        Some(_) | None => incident.began(),
    };
    let contact = wording.contact;
    let has_words = (contact.subject.is_some() || contact.text.is_some()) && !contact.is_combined;
    let optional = [
        ("description", Variable::Description),
        ("runbook", Variable::Runbook),
        ("link", Variable::Link),
        ("acknowledged_by", Variable::AcknowledgedBy),
        ("subject", Variable::Subject),
        ("text", Variable::Text),
    ];
    let optional =
        optional[..if has_words { 6 } else { 4 }].iter().filter_map(|(name, variable)| {
            let value = wording.value_of(notice, *variable);
            (!value.is_empty()).then(|| ((*name).to_owned(), value.into()))
        });
    let fields = FixedFormat {
        schema: SCHEMA,
        incident: incident.key(cluster),
        check: phrases::check_name(&incident.subject),
        state: notice.kind.word(),
        severity: phrases::severity(notice).word(),
        since: phrases::time(since),
        reason: wording.marked(&reason),
        seen_by: &incident.seen_by,
        cluster,
        repetition: wording.message.is_repetition,
        services: wording.impact(&[notice]).map(|it| it.text.as_str()),
        optional: optional.collect(),
    };
    serde_json::to_string(&fields).expect("all keys are strings")
}

/// The words of the whole message, and each of its notices in the fixed format.
fn combined_format(wording: &Wording<'_>) -> String {
    let [cluster, subject, text] = [Variable::Cluster, Variable::Subject, Variable::Text]
        .map(|it| Value::from(wording.value(&wording.latest, it, usize::MAX)));
    let notices: Vec<_> =
        wording.message.notices.iter().map(|it| fixed_format(wording, it)).collect();
    format!(
        "{{\"schema\":{SCHEMA},\"cluster\":{cluster},\"subject\":{subject},\"text\":{text},\
         \"repetition\":{},\"notices\":[{}]}}",
        wording.message.is_repetition,
        notices.join(",")
    )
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
