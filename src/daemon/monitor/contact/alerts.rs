//! Requests to PagerDuty and Alertmanager, which keep an alert for each incident and ignore
//! repetitions (N2).

use std::time::Duration;

use super::attempt::Attempt;
use super::wording::{self, Wording};
use crate::monitor::message::{Notice, SendFailure, SendFailureKind};
use crate::monitor::record::NoticeKind;
use crate::settings::monitoring::channel::HttpReceiver;
use crate::settings::monitoring::secret::Secret;
use crate::wire::json::{self, Object};

/// Alertmanager resolves an alert that was not sent for this long. It covers failovers, and clocks
/// that differ by minutes.
const ALERT_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// Events API v2 (<https://developer.pagerduty.com/docs/send-alert-event>): an open alert takes in
/// further triggers with its `dedup_key`. A summary has at most 1,024 characters, which a subject
/// and a reason do not reach.
pub(super) fn pagerduty(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notice: &Notice,
    server: &HttpReceiver,
    key: &Secret,
    severity: &str,
) -> Result<(), SendFailure> {
    let event = Object::new()
        .text("routing_key", &*attempt.reveal(key)?)
        .text("dedup_key", &*wording.thread(notice));
    let event = if notice.kind == NoticeKind::Up {
        event.text("event_action", "resolve")
    } else if notice.kind == NoticeKind::Acknowledged {
        event.text("event_action", "acknowledge")
    } else {
        let [check, .., subject, text] = &wording.variables(notice);
        let summary = match wording.contact.subject {
            Some(_) => subject.clone(),
            None => format!("{subject}: {}", wording::reason(notice)),
        };
        let payload = Object::new()
            .text("summary", &*summary)
            .text("source", &**check)
            .text("severity", severity)
            .text("timestamp", &*wording::time(notice.incident.since))
            .text("group", &*wording.context.settings.cluster)
            .raw("custom_details", &Object::new().text("text", &**text).end());
        event.text("event_action", "trigger").raw("payload", &payload.end())
    };
    attempt.send("POST", attempt.request(server)?.at("/v2/enqueue"), &event.end()).map(drop)
}

/// <https://prometheus.io/docs/alerting/latest/alerts_api/>: members do not pass alerts on, so each
/// gets all of them. One that accepts them is enough to notify.
pub(super) fn alertmanager(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    members: &[HttpReceiver],
    labels: &[(String, String)],
) -> Result<(), SendFailure> {
    let body = json::list(wording.latest.iter().map(|notice| alert(wording, notice, labels)));
    let post = |member| attempt.send("POST", attempt.request(member)?.at("/api/v2/alerts"), &body);
    let failures: Vec<_> = members.iter().filter_map(|member| post(member).err()).collect();
    if failures.len() < members.len() {
        failures.iter().for_each(|it| log::warn!("an Alertmanager got no alerts: {}", it.reason));
        return Ok(());
    }
    failures.into_iter().min_by_key(|it| it.kind == SendFailureKind::Rejected).map_or(Ok(()), Err)
}

/// The labels identify an alert, so none of them changes during an incident.
fn alert(wording: &Wording<'_>, notice: &Notice, own: &[(String, String)]) -> String {
    let (incident, cluster) = (&notice.incident, &wording.context.settings.cluster);
    let labels = Object::new()
        .text("alertname", "QuorateIncident")
        .text("cluster", &**cluster)
        .text("check", &*wording::check_name(&incident.subject))
        .text("contact", &*wording.contact.name)
        .text("incident", &*incident.key(cluster))
        .text("purpose", wording.context.purpose.word());
    let labels = own.iter().fold(labels, |labels, (name, value)| labels.text(name, &**value));
    let [.., subject, text] = &wording.variables(notice);
    let annotations = Object::new().text("summary", &**subject).text("description", &**text);
    let ends = match notice.kind {
        NoticeKind::Up => incident.ended.unwrap_or(wording.now),
        NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged => {
            wording.now.after(ALERT_LIFETIME)
        }
    };
    Object::new()
        .raw("labels", &labels.end())
        .raw("annotations", &annotations.end())
        .text("startsAt", &*wording::time(incident.since.min(ends)))
        .text("endsAt", &*wording::time(ends))
        .end()
}
