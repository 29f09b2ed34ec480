//! Sends notices to PagerDuty and Alertmanager. Both services keep one alert for each incident, and
//! ignore repeated requests for it (N2).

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

/// How long a firing alert stays valid. Alertmanager resolves an alert that is not sent again
/// within this time. The value allows for failovers, and for clocks that differ by minutes.
const ALERT_LIFETIME: Duration = Duration::from_mins(15);
/// How long to keep an Alertmanager alert firing if it reports an outage that is already over.
///
/// Alertmanager notifies only about alerts that are still firing after `group_wait` or
/// `group_interval` (5 minutes by default). So the alert must last a little longer than that.
const LATE_ALERT_LIFETIME: Duration = Duration::from_mins(6);

/// Sends `notice` to the PagerDuty Events API v2
/// (<https://developer.pagerduty.com/docs/send-alert-event>).
///
/// PagerDuty identifies an alert by its `dedup_key`. All events of an incident must therefore have
/// the same key, even if quorate is upgraded or the check is renamed in between. Otherwise a
/// `trigger` would open a second alert, and an `acknowledge` or `resolve` would be dropped.
///
/// The event's `summary` consists of the subject line and the reason. It always fits into
/// PagerDuty's limit of 1,024 characters, so it is not cut.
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
        let check = wording.value_of(notice, Variable::Check);
        let subject = wording.value_of(notice, Variable::Subject);
        let text = wording.value_of(notice, Variable::Text);
        // PagerDuty's summary is the subject line. The built-in subject does not give the reason,
        // so append the reason. Do not append it if the subject comes from the contact's own
        // template, or if the notice is about the cluster itself.
        let summary = match wording.contact.subject {
            Some(_) => subject,
            None if phrases::is_about_cluster(notice) => subject,
            None => format!("{subject}: {}", phrases::reason(notice)),
        };

        // The event gets the lower of two severities: the contact's and the incident's.
        // `SEVERITIES` is sorted from highest to lowest, so `rfind` returns the lower one.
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
            event["client"] = "quorate".into();
            event["client_url"] = link.into();
        }
        if let Some(runbook) = wording.runbook(notice) {
            event["links"] = json!([{"href": runbook, "text": "Runbook"}]);
        }
        "trigger"
    };
    event["event_action"] = action.into();

    let head = attempt.request(server)?.at("/v2/enqueue");
    let body = event.to_string();
    // PagerDuty confirms an event with the JSON field `"status": "success"` (see `Success` in
    // reference/events-v2/openapiv3.json of PagerDuty/api-schema).
    let confirmation = Confirmation::JsonOrBare(|response| response["status"] == "success");
    attempt.send(ProviderRequest { method: "POST", head, body, confirmation }).map(drop)
}

/// Posts the alerts to every member of an Alertmanager cluster, because the members do not forward
/// alerts to each other (<https://prometheus.io/docs/alerting/latest/alerts_api/>). Succeeds if at
/// least one member accepts them.
pub(super) fn alertmanager(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    Alertmanager { members, labels }: &Alertmanager,
) -> Result<(), SendFailure> {
    // A notice is late if it reports the start of an outage that has already ended.
    let is_late = |it: &Notice| it.kind == NoticeKind::Down && it.incident.ended.is_some();
    let late = wording.message.notices.iter().filter(|it| is_late(it));
    let late_alerts = late.map(|notice| late_alert(wording, notice, labels));
    let current = wording.latest.iter().filter(|it| !is_late(it));
    let current_alerts = current.map(|notice| alert(wording, notice, labels));
    let body = Value::from_iter(late_alerts.chain(current_alerts)).to_string();

    let post = |member| {
        let head = attempt.request(member)?.at("/api/v2/alerts");
        // Alertmanager confirms with status 200 and no body (`PostAlertsOK` in its
        // api/v2/restapi/operations/alert). So accept only a body that is empty, `{}` or `ok`.
        // `JsonOrBare` always accepts these three, and the predicate rejects everything else.
        let confirmation = Confirmation::JsonOrBare(|_| false);
        attempt.send(ProviderRequest { method: "POST", head, body: body.clone(), confirmation })
    };
    let failures: Vec<_> = members.iter().filter_map(|member| post(member).err()).collect();

    if failures.len() < members.len() {
        for failure in &failures {
            log::warn!("cannot post alerts to an Alertmanager member: {}", failure.reason);
        }
        return Ok(());
    }

    // Every member of the Alertmanager cluster has failed. Prefer to report a temporary failure
    // over a permanent rejection, so that the message is retried soon.
    match failures.into_iter().min_by_key(|it| it.kind == SendFailureKind::Rejected) {
        Some(failure) => Err(failure),
        None => Ok(()),
    }
}

/// Builds the alert for `notice`. A recovery resolves the alert, by giving it an end in the past.
fn alert(wording: &Wording<'_>, notice: &Notice, contact_labels: &[(String, String)]) -> Value {
    let ends = match notice.kind {
        NoticeKind::Up => notice.incident.ended.unwrap_or(wording.now),
        NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Acknowledged => {
            wording.now.after(ALERT_LIFETIME)
        }
    };
    alert_until(ends, wording, notice, contact_labels)
}

/// Builds a "late" alert, for an outage that ended before Alertmanager learned of it. The alert has
/// the text of the recovery, but is sent as firing so that Alertmanager notifies its users.
///
/// The alert gets the extra label `late`. Without that label, Alertmanager would take it for the
/// incident's normal alert, which quorate is sending as resolved, and would resolve it at once.
fn late_alert(
    wording: &Wording<'_>,
    notice: &Notice,
    contact_labels: &[(String, String)],
) -> Value {
    let others = contact_labels.iter().filter(|(name, _)| name != "late").cloned();
    let labels: Vec<_> = others.chain([("late".into(), "true".into())]).collect();
    let recovery = Notice { kind: NoticeKind::Up, ..notice.clone() };
    alert_until(wording.now.after(LATE_ALERT_LIFETIME), wording, &recovery, &labels)
}

/// Builds the JSON of an Alertmanager alert that fires until `ends`.
///
/// Alertmanager identifies an alert by its labels. The labels must therefore stay the same during
/// an incident, even across an upgrade of quorate. For example, critical alerts have no `severity`
/// label. If a later release added one, Alertmanager would take every ongoing critical alert for a
/// new alert.
fn alert_until(
    ends: WallTime,
    wording: &Wording<'_>,
    notice: &Notice,
    contact_labels: &[(String, String)],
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
    // The labels in the contact's settings override the built-in ones, because the user's routing
    // rules in Alertmanager depend on them.
    for (name, value) in contact_labels {
        labels[name] = value.as_str().into();
    }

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
