//! Requests to PagerDuty and Alertmanager, which keep an alert for each incident and ignore
//! repetitions (N2).

use std::time::Duration;

use quorate_alerting::config::Severity;
use quorate_alerting::message::{Notice, SendFailure, SendFailureKind};
use quorate_alerting::record::NoticeKind;
use quorate_protocol::time::WallTime;
use serde_json::{Value, json};

use super::attempt::Attempt;
use super::phrases;
use super::wording::Wording;
use crate::settings::providers::alertmanager::Alertmanager;
use crate::settings::providers::pagerduty::{PagerDuty, SEVERITIES};
use crate::settings::request::{Confirmation, ProviderRequest};
use crate::settings::template_variable::Variable;

/// Alertmanager resolves an alert that was not sent for this long. It covers failovers, and clocks
/// that differ by minutes.
const ALERT_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// How long the alert about an outage fires that was over before Alertmanager got it. It notifies
/// only of alerts that are firing when their group is flushed: after `group_wait`, or after
/// `group_interval`, which is 5 minutes by default.
const LATE_ALERT_LIFETIME: Duration = Duration::from_secs(6 * 60);

/// Events API v2 (<https://developer.pagerduty.com/docs/send-alert-event>): an open alert takes in
/// further triggers with its `dedup_key`. A summary has at most 1,024 characters, which a subject
/// and a reason do not reach. An `acknowledge` or `resolve` with an unknown key is dropped, so the
/// key of an incident must be the same in every release, and after a rename.
pub(super) fn pagerduty(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notice: &Notice,
    PagerDuty { key, severity, server }: &PagerDuty,
) -> Result<(), SendFailure> {
    let mut event =
        json!({"routing_key": attempt.reveal(key)?, "dedup_key": wording.thread(notice)});
    let action = if notice.kind == NoticeKind::Up {
        "resolve"
    } else if notice.kind == NoticeKind::Acknowledged {
        "acknowledge"
    } else {
        let [check, subject, text] = [Variable::Check, Variable::Subject, Variable::Text]
            .map(|it| wording.value_of(notice, it));
        let summary = match wording.contact.subject {
            Some(_) => subject,
            None if phrases::is_about_cluster(notice) => subject,
            None => format!("{subject}: {}", phrases::reason(notice)),
        };
        let limits = [*severity, phrases::severity(notice).word()];
        event["payload"] = json!({
            "summary": summary,
            "source": check,
            "severity": SEVERITIES.iter().rfind(|it| limits.contains(it)),
            "timestamp": phrases::time(notice.incident.began()),
            "group": &*wording.context.settings.cluster,
            "custom_details": {"text": text},
        });
        if let Some(link) = wording.link(&[notice]) {
            (event["client"], event["client_url"]) = ("quorate".into(), link.into());
        }
        if let Some(runbook) = wording.runbook(notice) {
            event["links"] = json!([{"href": runbook, "text": "Runbook"}]);
        }
        "trigger"
    };
    event["event_action"] = action.into();
    let head = attempt.request(server)?.at("/v2/enqueue");
    let body = event.to_string();
    // `Success` in reference/events-v2/openapiv3.json of PagerDuty/api-schema.
    let confirmation = Confirmation::JsonOrBare(|response| response["status"] == "success");
    attempt.send(ProviderRequest { method: "POST", head, body, confirmation }).map(drop)
}

/// <https://prometheus.io/docs/alerting/latest/alerts_api/>: members do not pass alerts on, so each
/// gets all of them. One that accepts them is enough to notify.
pub(super) fn alertmanager(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    Alertmanager { members, labels }: &Alertmanager,
) -> Result<(), SendFailure> {
    let is_late = |it: &Notice| it.kind == NoticeKind::Down && it.incident.ended.is_some();
    let late = wording.message.notices.iter().filter(|it| is_late(it));
    let current = wording.latest.iter().filter(|it| !is_late(it));
    let late = late.map(|notice| late_alert(wording, notice, labels));
    let body =
        Value::from_iter(late.chain(current.map(|it| alert(wording, it, labels)))).to_string();
    let post = |member| {
        let head = attempt.request(member)?.at("/api/v2/alerts");
        // Status 200 without a body: `PostAlertsOK` in its api/v2/restapi/operations/alert.
        let confirmation = Confirmation::JsonOrBare(|_| false);
        attempt.send(ProviderRequest { method: "POST", head, body: body.clone(), confirmation })
    };
    let failures: Vec<_> = members.iter().filter_map(|member| post(member).err()).collect();
    if failures.len() < members.len() {
        failures.iter().for_each(|it| {
            log::warn!("cannot post alerts to an Alertmanager member: {}", it.reason)
        });
        return Ok(());
    }
    failures.into_iter().min_by_key(|it| it.kind == SendFailureKind::Rejected).map_or(Ok(()), Err)
}

fn alert(wording: &Wording<'_>, notice: &Notice, own: &[(String, String)]) -> Value {
    let ends = match notice.kind {
        NoticeKind::Up => notice.incident.ended.unwrap_or(wording.now),
        NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged => {
            wording.now.after(ALERT_LIFETIME)
        }
    };
    alert_until(ends, wording, notice, own)
}

/// A firing alert with the words of the recovery. A label of its own keeps the resolved alert,
/// which is sent again for some minutes, from ending it.
fn late_alert(wording: &Wording<'_>, notice: &Notice, own: &[(String, String)]) -> Value {
    let others = own.iter().filter(|(name, _)| name != "late").cloned();
    let labels: Vec<_> = others.chain([("late".into(), "true".into())]).collect();
    let recovery = Notice { kind: NoticeKind::Up, ..notice.clone() };
    alert_until(wording.now.after(LATE_ALERT_LIFETIME), wording, &recovery, &labels)
}

/// The labels identify an alert, so none of them changes during an incident or between releases.
/// That is why a critical one has no `severity` label but the contact's own.
fn alert_until(
    ends: WallTime,
    wording: &Wording<'_>,
    notice: &Notice,
    own: &[(String, String)],
) -> Value {
    let incident = &notice.incident;
    let cluster = &wording.context.settings.cluster;
    let mut labels = json!({
        "alertname": "QuorateIncident",
        "cluster": &**cluster,
        "check": phrases::check_name(incident.first_subject()),
        "contact": &**incident.first_name_of(&wording.contact.name),
        "incident": incident.key(cluster),
        "purpose": wording.context.purpose.word(),
    });
    if incident.severity != Severity::Critical {
        labels["severity"] = incident.severity.word().into();
    }
    // The contact's own labels come last, because routes depend on them.
    own.iter().for_each(|(name, value)| labels[name] = value.as_str().into());
    let mut alert = json!({
        "labels": labels,
        "annotations": {
            "summary": wording.value_of(notice, Variable::Subject),
            "description": wording.value_of(notice, Variable::Text),
            "severity": phrases::severity(notice).word(),
        },
        "startsAt": phrases::time(incident.began().min(ends)),
        "endsAt": phrases::time(ends),
    });
    if let Some(runbook) = wording.runbook(notice) {
        alert["annotations"]["runbook_url"] = runbook.into();
    }
    if let Some(link) = wording.link(&[notice]) {
        alert["generatorURL"] = link.into();
    }
    alert
}
