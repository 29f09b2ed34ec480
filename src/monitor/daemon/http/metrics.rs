//! The Prometheus metrics of monitoring. The `quorate_` series hold the cluster's verdicts, which
//! are the same on all nodes. The `probe_` series hold this node's own results, under the names
//! that blackbox exporter uses.

use std::time::Duration;

use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::record::{CheckState, ContactState, Subject};
use quorate_protocol::time::WallTime;
use quorate_wire::prometheus::Kind::{Counter, Gauge};
use quorate_wire::prometheus::{PrometheusText, bool_value, seconds};

use crate::daemon::{MonitorView, report};

/// A probe result, with the labels for its series.
pub(super) type LabelledResult<'a> = (Vec<(&'a str, &'a str)>, &'a ProbeResult);

/// Writes all metrics of monitoring to `text`.
pub(super) fn write(view: &MonitorView, text: &mut PrometheusText) {
    let targets: Vec<String> = view.settings.checks.iter().map(|check| check.target()).collect();
    let mut results = Vec::new();
    let mut errors = 0_u64;

    // Describe each check, and meanwhile collect this node's current probe results.
    text.family("quorate_check_info", Gauge, "What a check probes; always 1.");
    for (check, target) in view.settings.checks.iter().zip(&targets) {
        let labels = [("check", &*check.name), ("target", target)];
        let group = ("group", check.group.as_deref().unwrap_or_default());
        text.sample(&[labels[0], labels[1], ("kind", check.kind()), group], "1");

        let policy = view.settings.config.checks.get(&check.name);
        let own_report =
            view.reports.of(&check.name).iter().find(|report| report.node == view.node);
        let (Some(policy), Some(report)) = (policy, own_report) else { continue };
        if !report.is_valid(policy, view.now.local) {
            continue;
        }

        if report.outcome() == ProbeOutcome::Error {
            errors += 1;
        } else {
            results.push((labels.to_vec(), &*report.observation.result));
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
    let unacknowledged =
        view.record.open_incidents().filter(|it| it.acknowledged.is_none()).count();
    let help = "Open incidents that are not acknowledged.";
    text.one("quorate_incidents_unacknowledged", Gauge, help, &unacknowledged.to_string());
    let help = "Whether this node's own network is down, so that its probes do not count.";
    let is_isolated = view.record.isolated.contains(&view.node);
    text.one("quorate_probe_isolated", Gauge, help, bool_value(is_isolated));
}

/// The metric that has the state of a check as a label.
const STATE_METRIC: &str = "quorate_check_state";

/// Writes a gauge with one series for each check, or for each node of a check with `on: each`. The
/// series is left out if `value` returns `None`.
fn write_check_gauge(
    view: &MonitorView,
    text: &mut PrometheusText,
    metric: &'static str,
    help: &str,
    value: &dyn Fn(&Subject) -> Option<u64>,
) {
    text.family(metric, Gauge, help);

    let checks = view.settings.config.checks.iter();
    for subject in checks.flat_map(|(name, policy)| Subject::all_of(name, policy)) {
        let Subject::Check(name, node) = &subject else { continue };
        let Some(value) = value(&subject) else { continue };

        let mut labels = vec![("check", &**name)];
        if let Some(node) = node.as_deref() {
            labels.push(("check_node", node));
        }
        if metric == STATE_METRIC {
            labels.push(("state", report::state(view, &subject).word()));
        }
        text.sample(&labels, &value.to_string());
    }
}

/// Writes the cluster's verdicts on the checks.
fn write_states(view: &MonitorView, text: &mut PrometheusText) {
    let help = "The cluster's verdict, as a label; always 1.";
    write_check_gauge(view, text, STATE_METRIC, help, &|_| Some(1));

    let help = "1 if up, warning or partly up, 0 if down or unreachable; absent without a verdict.";
    let is_up = |subject: &Subject| match report::state(view, subject) {
        CheckState::Up | CheckState::Warning | CheckState::Partly => Some(1),
        CheckState::Down | CheckState::Unreachable => Some(0),
        CheckState::Paused | CheckState::Unknown => None,
    };
    write_check_gauge(view, text, "quorate_check_up", help, &is_up);

    // The remaining series come from the incident record, which may be outdated without a master.
    if view.master.is_none() {
        return;
    }

    let states = &view.record.states;
    let to_seconds = |time: WallTime| time.0 / 1000;
    let since = |subject: &Subject| Some(to_seconds(states.get(subject)?.since));
    let help = "When its state last changed.";
    write_check_gauge(view, text, "quorate_check_since_timestamp_seconds", help, &since);

    let beat = |subject: &Subject| states.get(subject)?.beat.map(to_seconds);
    let help = "Its last recorded beat.";
    write_check_gauge(view, text, "quorate_check_beat_timestamp_seconds", help, &beat);

    let windows = view.windows.active(view.now.wall);
    let help = "Whether a silence or a maintenance window covers it.";
    write_check_gauge(view, text, "quorate_check_silenced", help, &|subject| {
        let name = subject.check()?;
        let silence = view.record.silence_of(name, view.now.wall);
        Some((windows.contains(name) || silence.is_some()).into())
    });
}

fn write_contacts(view: &MonitorView, text: &mut PrometheusText) {
    // Writes one series for each contact. A contact without a recorded state has the value 0.
    let mut family = |metric, kind, help, value: fn(&ContactState) -> u64| {
        text.family(metric, kind, help);
        for contact in &view.settings.contacts {
            let state = view.record.contacts.iter().find(|state| state.name == contact.name);
            let labels = [("contact", &*contact.name), ("kind", contact.kind())];
            text.sample(&labels, &state.map_or(0, value).to_string());
        }
    };

    let help = "Failed attempts since the last delivery.";
    family("quorate_contact_failures", Gauge, help, |state| {
        state.failures.as_ref().map_or(0, |failures| failures.count.into())
    });
    let help = "Notices that are being sent, or wait for another attempt.";
    family("quorate_contact_sending", Gauge, help, |it| it.sending.len() as u64);
    let help = "Notices that were never delivered.";
    family("quorate_contact_given_up_total", Counter, help, |it| it.given_up);
}

/// Writes the `probe_` series for `results`.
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

    // The Prometheus text format requires that all samples of a metric are adjacent, and that each
    // series appears only once.
    let mut written = vec!["probe_success", "probe_duration_seconds"];
    for metric in results.iter().flat_map(|(_, result)| &result.measurements).map(|it| it.metric) {
        if written.contains(&metric) {
            continue;
        }
        written.push(metric);

        text.family(metric, Gauge, "Measured by this node's latest probe.");
        for (labels, result) in results {
            write_measurements(metric, labels, result, text);
        }
    }
}

/// Writes the measurements of `metric` in the probe `result` as Prometheus samples. If several
/// measurements have the same label, only the first is written.
fn write_measurements(
    metric: &str,
    labels: &[(&str, &str)],
    result: &ProbeResult,
    text: &mut PrometheusText,
) {
    let mut written_labels = Vec::new();
    for measurement in result.measurements.iter().filter(|it| it.metric == metric) {
        if written_labels.contains(&&measurement.label) {
            continue;
        }
        written_labels.push(&measurement.label);

        let mut labels = labels.to_vec();
        if let Some((name, value)) = &measurement.label {
            labels.push((*name, value.as_str()));
        }
        text.sample(&labels, &measurement.value.to_string());
    }
}
