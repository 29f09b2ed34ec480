//! Sends webhooks: one HTTP request for each notice, or for each message if the contact combines
//! notices. Requests carry the headers of Standard Webhooks (<https://www.standardwebhooks.com>).
//!
//! A *notice* reports one event of an incident, such as its start or the recovery. This file deals
//! with three lists of notices:
//!
//! - `wording.message.notices` has all notices of the message, in order. It can have several for
//!   one incident, such as `Down` and then `Up`.
//! - `wording.latest` has only the last notice of each incident, which gives its current state.
//! - The parameter `notices` of `send` has the notices from which one request takes its template
//!   variables.
//!
//! A contact that does not combine notices calls `send` once for each notice. Otherwise
//! `send_combined` splits the message into at most two parts. Each part becomes a message of its
//! own, whose `latest` is passed to `send`.

use std::collections::BTreeSet;

use aws_lc_rs::hmac;
use base64ct::{Base64, Base64Unpadded, Encoding};
use quorate_alerting::message::{ContactMessage, Notice, NoticeOutcome, SendFailure, SendOutcome};
use quorate_alerting::record::NoticeKind;
use quorate_protocol::text::{Name, shortened};
use quorate_wire::control::SCHEMA;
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

/// The length limit for a value in a URL or a header. Percent-encoding can triple the length, and
/// the result still stays below the 8 KiB that servers commonly accept in one line.
const HEAD_VALUE_BYTES_MAX: usize = 2000;

/// Sends all notices of a message in one request, or in two if the webhook defines a separate
/// request for recoveries.
///
/// In that case, the incidents that have recovered are sent first, and the others second. The order
/// matters for a check that has recovered and then failed again: the receiver must see the failure
/// last.
pub(super) fn send_combined(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    webhook: &Webhook,
) -> SendOutcome {
    let notices = &wording.message.notices;
    // Split the notices into two parts: those of incidents that have recovered, and the rest. An
    // incident has recovered if its latest notice is `Up`. All its notices then go into the first
    // part, even an earlier `Down`.
    let recoveries = wording.latest.iter().filter(|it| it.kind == NoticeKind::Up);
    let recovered: BTreeSet<_> = recoveries.map(|it| it.incident.number).collect();
    let uses_recovery_request =
        |notice: &Notice| webhook.recovery.is_some() && recovered.contains(&notice.incident.number);

    let (for_recovery, for_main): (Vec<Notice>, Vec<Notice>) =
        notices.iter().cloned().partition(uses_recovery_request);
    let recovery_outcome = send_part(attempt, wording, for_recovery, webhook);
    let main_outcome = send_part(attempt, wording, for_main, webhook);
    let outcome_of = |notice: &Notice| {
        if uses_recovery_request(notice) { recovery_outcome.clone() } else { main_outcome.clone() }
    };

    // Keep the `SendOutcome` compact, because it is sent between nodes. It lists the outcomes of
    // the first notices in `each`, and has one outcome, `rest`, for all remaining notices. For
    // example, the outcomes A, B, A, A become `each: [A, B]` and `rest: A`.
    //
    // A `ContactMessage` always has at least one notice, so `last` exists.
    let last = &notices[notices.len() - 1];
    let is_in_other_request =
        |it: &Notice| uses_recovery_request(it) != uses_recovery_request(last);
    let leading_count = notices.iter().rposition(is_in_other_request).map_or(0, |at| at + 1);
    let each = notices[..leading_count].iter().map(outcome_of).collect();
    SendOutcome { each, rest: outcome_of(last), refused: Vec::new() }
}

/// Sends a part of the message `whole` as one request. `notices` are the notices of that part. If
/// there are none, nothing is sent.
fn send_part(
    attempt: &Attempt<'_>,
    whole: &Wording<'_>,
    notices: Vec<Notice>,
    webhook: &Webhook,
) -> NoticeOutcome {
    if notices.is_empty() {
        return NoticeOutcome::NotTried;
    }

    let part = ContactMessage { notices, ..whole.message.clone() };
    let wording = Wording::new(whole.contact, &part, whole.context);
    match send(attempt, &wording, &wording.latest, webhook) {
        Ok(()) => NoticeOutcome::Delivered,
        Err(failure) => NoticeOutcome::Failed(failure),
    }
}

/// Sends one request, whose template variables are filled in from `notices`. These are either a
/// single notice, or the latest notice of each incident in the message (`wording.latest`). The
/// slice is never empty.
pub(super) fn send(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notices: &[&Notice],
    webhook: &Webhook,
) -> Result<(), SendFailure> {
    // Use the webhook's recovery request, if it has one, when all notices report a recovery. A mix
    // of notices is no concern, because `send_combined` has already separated the recoveries from
    // the rest.
    let is_recovery = notices.iter().all(|notice| notice.kind == NoticeKind::Up);
    let request = match &webhook.recovery {
        Some(recovery) if is_recovery => recovery,
        Some(_) | None => &webhook.request,
    };

    // These closures return the value of a template variable. `limit` is a length in bytes, which a
    // template sets with the filter `max` (otherwise it is `usize::MAX`). `short_values`, for the
    // URL and the headers, also cuts every value to `HEAD_VALUE_BYTES_MAX`.
    let values = |variable, limit| wording.value(notices, variable, limit);
    let short_values = |variable, limit: usize| {
        shortened(values(variable, limit.min(HEAD_VALUE_BYTES_MAX)), HEAD_VALUE_BYTES_MAX)
    };

    let id = values(Variable::Id, usize::MAX);
    let timestamp_s = (wording.now.0 / 1000).to_string();
    let url = attempt.reveal(&request.url.url)?;
    let head = attempt.request_at(&request.url, &url)?;
    let mut head = head.with("webhook-id", &id).with("webhook-timestamp", &timestamp_s);
    head.url.path = filled_path(&url, &short_values).unwrap_or(head.url.path);
    for (name, value) in &request.headers {
        let template = TextTemplate::embedded_in(&attempt.reveal(value)?);
        head = head.with(name, &template.fill(&short_values, Syntax::Header));
    }

    let body = match &request.body {
        // The content type decides how the values in the body are escaped.
        Some(template) => {
            template.fill(&values, head.header("Content-Type").map_or(Syntax::Json, syntax_of))
        }
        None if request.is_get_or_delete() => String::new(),
        None if wording.contact.is_combined => combined_format(wording),
        // The contact does not combine notices, so there is exactly one.
        None => fixed_format(wording, notices[0]),
    };

    if let Some(secret) = &webhook.secret {
        let signature = signature(&attempt.reveal(secret)?, &format!("{id}.{timestamp_s}.{body}"));
        head = head.with("webhook-signature", &signature);
    }

    let confirmation =
        Confirmation::Text { expect: request.expect.clone(), absent: request.absent.clone() };
    attempt.send(ProviderRequest { method: request.method, head, body, confirmation }).map(drop)
}

/// Returns the path and query of `url` with their template variables filled in, or `None` if they
/// contain no variables.
///
/// The function takes the URL as text, because the URL parser would percent-encode the braces of
/// `{{variable}}`. An inserted value can neither change the host nor escape from its path segment.
fn filled_path(url: &str, values: Values<'_>) -> Option<String> {
    let (_, rest) = url.trim().split('#').next()?.split_once("://")?;
    let path_and_query = &rest[rest.find(['/', '?'])?..];
    let template = TextTemplate::embedded_in(path_and_query);
    if template.is_literal() {
        return None;
    }

    let values = |variable, limit| match values(variable, limit) {
        // Replace the values `.` and `..` by the harmless `...`. They would act as relative path
        // segments even if they were percent-encoded (RFC 3986, 6.2.2).
        dots if dots == "." || dots == ".." => "...".to_owned(),
        value => value,
    };

    // `fill` escapes the values that it inserts, but not the template's literal text. So
    // percent-encode any spaces and non-ASCII characters that remain.
    let mut path = String::from(if path_and_query.starts_with('/') { "" } else { "/" });
    for c in template.fill(&values, Syntax::Url).chars() {
        match c.is_ascii_graphic() {
            true => path.push(c),
            false => Syntax::Url.append(&mut path, c.encode_utf8(&mut [0; 4])),
        }
    }
    Some(path)
}

/// The default JSON body for one notice. Receivers depend on these fields, so they must stay
/// compatible.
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
    /// A description of the current state of the cluster's services, as their users experience it.
    #[serde(skip_serializing_if = "Option::is_none")]
    services: Option<&'a str>,
    /// Further fields, such as `runbook` and `link`, which are present only if they have a value.
    #[serde(flatten)]
    optional: Map<String, Value>,
}

/// Returns the default JSON body for `notice`.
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

    // `since` is when the reported state began. For a recovery, that is the end of the incident.
    let since = match incident.ended {
        Some(ended) if notice.kind == NoticeKind::Up => ended,
        Some(_) | None => incident.began(),
    };

    let contact = wording.contact;
    let has_templates =
        (contact.subject.is_some() || contact.text.is_some()) && !contact.is_combined;
    let mut optional_fields = vec![
        ("description", Variable::Description),
        ("runbook", Variable::Runbook),
        ("link", Variable::Link),
        ("acknowledged_by", Variable::AcknowledgedBy),
    ];
    // If the contact has its own subject or text template, add the fields `subject` and `text`. A
    // contact that combines notices gets these fields only once for the whole message, so
    // `has_templates` is false for it.
    if has_templates {
        optional_fields.extend([("subject", Variable::Subject), ("text", Variable::Text)]);
    }

    let mut optional = Map::new();
    for (name, variable) in optional_fields {
        let value = wording.value_of(notice, variable);
        if !value.is_empty() {
            optional.insert(name.to_owned(), Value::from(value));
        }
    }

    let fields = FixedFormat {
        schema: SCHEMA,
        incident: incident.key(cluster),
        check: phrases::check_name(&incident.subject),
        state: notice.kind.word(),
        severity: phrases::severity(notice).word(),
        since: phrases::time(since),
        reason: wording.with_purpose_prefix(&reason),
        seen_by: &incident.seen_by,
        cluster,
        repetition: wording.message.is_repetition,
        services: wording.impact(&[notice]).map(|it| it.text.as_str()),
        optional,
    };
    serde_json::to_string(&fields).expect("all keys are strings")
}

/// Returns the default JSON body for a combined message. Its subject and text describe only the
/// latest notice of each incident. Its list `notices` has every notice, as in `fixed_format`.
fn combined_format(wording: &Wording<'_>) -> String {
    let json_value = |variable| Value::from(wording.value(&wording.latest, variable, usize::MAX));
    let cluster = json_value(Variable::Cluster);
    let subject = json_value(Variable::Subject);
    let text = json_value(Variable::Text);
    let notices: Vec<_> =
        wording.message.notices.iter().map(|it| fixed_format(wording, it)).collect();

    format!(
        "{{\"schema\":{SCHEMA},\"cluster\":{cluster},\"subject\":{subject},\"text\":{text},\
         \"repetition\":{},\"notices\":[{}]}}",
        wording.message.is_repetition,
        notices.join(",")
    )
}

/// Returns how values must be escaped in a body of the given content type.
fn syntax_of(content_type: &str) -> Syntax {
    let syntaxes = [
        ("json", Syntax::Json),
        ("urlencoded", Syntax::Url),
        ("html", Syntax::Html),
        ("xml", Syntax::Html),
        ("markdown", Syntax::Markdown),
    ];
    let content_type = content_type.to_ascii_lowercase();
    let found = syntaxes.iter().find(|(word, _)| content_type.contains(word));
    found.map_or(Syntax::Plain, |(_, syntax)| *syntax)
}

/// Returns the `webhook-signature` header for the text `signed`.
///
/// Standard Webhooks writes a key as `whsec_` followed by Base64, and its reference libraries
/// accept that without padding. A secret in any other form is used as the key directly.
fn signature(secret: &str, signed: &str) -> String {
    let encoded = secret.strip_prefix("whsec_").map(|key| key.trim_end_matches('='));
    let decoded = encoded.and_then(|key| Base64Unpadded::decode_vec(key).ok());
    let key = hmac::Key::new(hmac::HMAC_SHA256, decoded.as_deref().unwrap_or(secret.as_bytes()));
    format!("v1,{}", Base64::encode_string(hmac::sign(&key, signed.as_bytes()).as_ref()))
}
