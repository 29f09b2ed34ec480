//! Prometheus metrics of monitoring. `quorate_` series are the cluster's verdicts, the same on all
//! nodes; `probe_` series are this node's own results, named as blackbox exporter names them.

use std::time::Duration;

use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::record::{CheckState, ContactState, Subject};
use quorate_config::wire::prometheus::Kind::{Counter, Gauge};
use quorate_config::wire::prometheus::{PrometheusText, bool_value, seconds};
use quorate_protocol::time::WallTime;

use crate::daemon::{MonitorView, report};

/// A result, with the labels of its series.
pub(super) type LabelledResult<'a> = (Vec<(&'a str, &'a str)>, &'a ProbeResult);

pub(super) fn write(view: &MonitorView, text: &mut PrometheusText) {
    let targets: Vec<String> = view.settings.checks.iter().map(|check| check.target()).collect();
    let mut results = Vec::new();
    let mut errors = 0_u64;
    text.family("quorate_check_info", Gauge, "What a check probes; always 1.");
    for (check, target) in view.settings.checks.iter().zip(&targets) {
        let labels = [("check", &*check.name), ("target", target)];
        let group = ("group", check.group.as_deref().unwrap_or_default());
        text.sample(&[labels[0], labels[1], ("kind", check.kind()), group], "1");
        let policy = view.settings.config.checks.get(&check.name);
        let own = view.reports.of(&check.name).iter().find(|report| report.node == view.node);
        match own.filter(|own| policy.is_some_and(|it| own.is_valid(it, view.now.local))) {
            Some(own) if own.outcome() == ProbeOutcome::Error => errors += 1,
            Some(own) => results.push((labels.to_vec(), &*own.observation.result)),
            None => {}
        }
    }
    write_states(view, text);
    let help =
        "Whether this node has the cluster's current verdicts; if not, their series are absent.";
    text.one("quorate_record_current", Gauge, help, bool_value(view.master.is_some()));
    if view.master.is_some() {
        write_contacts(view, text);
        write_incidents(view, text);
    }
    let help = "Checks whose probe cannot run on this node.";
    text.one("quorate_probe_errors", Gauge, help, &errors.to_string());
    write_results(&results, text);
}

fn write_incidents(view: &MonitorView, text: &mut PrometheusText) {
    let open = view.record.open_incidents().count().to_string();
    text.one("quorate_incidents_open", Gauge, "Incidents that have not ended.", &open);
    let new = view.record.open_incidents().filter(|it| it.acknowledged.is_none()).count();
    let help = "Open incidents that are not acknowledged.";
    text.one("quorate_incidents_unacknowledged", Gauge, help, &new.to_string());
    let help = "Whether this node's own network is down, so that its probes do not count.";
    let is_isolated = view.record.isolated.contains(&view.node);
    text.one("quorate_probe_isolated", Gauge, help, bool_value(is_isolated));
}

fn write_states(view: &MonitorView, text: &mut PrometheusText) {
    let mut family = |metric, help, value: &dyn Fn(&Subject) -> Option<u64>| {
        text.family(metric, Gauge, help);
        let checks = view.settings.config.checks.iter();
        for subject in checks.flat_map(|(name, policy)| Subject::all_of(name, policy)) {
            let Subject::Check(name, node) = &subject else { continue };
            let Some(value) = value(&subject) else { continue };
            let mut labels = vec![("check", &**name)];
            labels.extend(node.as_deref().map(|node| ("check_node", node)));
            if metric == "quorate_check_state" {
                labels.push(("state", report::state(view, &subject).word()));
            }
            text.sample(&labels, &value.to_string());
        }
    };
    family("quorate_check_state", "The cluster's verdict, as a label; always 1.", &|_| Some(1));
    let help = "1 if up, warning or partly up, 0 if down or unreachable; absent without a verdict.";
    family("quorate_check_up", help, &|subject| match report::state(view, subject) {
        CheckState::Up | CheckState::Warning | CheckState::Partly => Some(1),
        CheckState::Down | CheckState::Unreachable => Some(0),
        CheckState::Paused | CheckState::Unknown => None,
    });
    if view.master.is_none() {
        return;
    }
    let states = &view.record.states;
    let whole = |time: WallTime| time.0 / 1000;
    let since = |subject: &Subject| Some(whole(states.get(subject)?.since));
    family("quorate_check_since_timestamp_seconds", "When its state last changed.", &since);
    let beat = |subject: &Subject| states.get(subject)?.beat.map(whole);
    family("quorate_check_beat_timestamp_seconds", "Its last recorded beat.", &beat);
    let windows = view.windows.active(view.now.wall);
    let help = "Whether a silence or a maintenance window covers it.";
    family("quorate_check_silenced", help, &|subject| {
        let name = subject.check()?;
        let silence = view.record.silence_of(name, view.now.wall);
        Some((windows.contains(name) || silence.is_some()).into())
    });
}

fn write_contacts(view: &MonitorView, text: &mut PrometheusText) {
    let mut family = |metric, kind, help, value: fn(&ContactState) -> u64| {
        text.family(metric, kind, help);
        for contact in &view.settings.contacts {
            let state = view.record.contacts.iter().find(|state| state.name == contact.name);
            let labels = [("contact", &*contact.name), ("kind", contact.kind())];
            text.sample(&labels, &state.map_or(0, value).to_string());
        }
    };
    family("quorate_contact_failures", Gauge, "Failed attempts since the last delivery.", |it| {
        it.failures.as_ref().map_or(0, |failures| failures.count.into())
    });
    let help = "Notices that are being sent, or wait for another attempt.";
    family("quorate_contact_sending", Gauge, help, |it| it.sending.len() as u64);
    let help = "Notices that were never delivered.";
    family("quorate_contact_given_up_total", Counter, help, |it| it.given_up);
}

pub(super) fn write_results(results: &[LabelledResult<'_>], text: &mut PrometheusText) {
    text.family("probe_success", Gauge, "Whether this node finds that the target works.");
    for (labels, result) in results {
        text.sample(labels, bool_value(result.outcome.is_up()));
    }
    text.family("probe_warning", Gauge, "Whether it works, but this node warns of it.");
    for (labels, result) in results {
        text.sample(labels, bool_value(result.outcome == ProbeOutcome::Warning));
    }
    text.family("probe_duration_seconds", Gauge, "Duration of the probe.");
    for (labels, result) in results {
        text.sample(labels, &seconds(Duration::from_micros(result.latency_us)));
    }
    // The format wants all samples of a family together, and each series once.
    let mut written = vec!["probe_success", "probe_duration_seconds"];
    for metric in results.iter().flat_map(|it| &it.1.measurements).map(|it| it.metric) {
        if written.contains(&metric) {
            continue;
        }
        written.push(metric);
        text.family(metric, Gauge, "Measured by this node's latest probe.");
        for (labels, ProbeResult { measurements: all, .. }) in results {
            for (index, one) in all.iter().enumerate().filter(|(_, it)| it.metric == metric) {
                if !all[..index].iter().any(|it| it.metric == metric && it.label == one.label) {
                    let mut labels = labels.clone();
                    labels.extend(one.label.as_ref().map(|(name, value)| (*name, &**value)));
                    text.sample(&labels, &one.value.to_string());
                }
            }
        }
    }
}
