//! Probes, with one file for each kind. A probe is one attempt to reach the target of a check.
//!
//! Measurements use the same metric names as the blackbox exporter of Prometheus.

mod evidence;
mod own_address;
mod own_time;
mod conditions;
mod json;
mod json_text;
mod http;
mod redirects;
mod tcp;
pub mod ping;
mod dns;
mod udp;
mod domain;
pub mod command;
mod service;

use std::cell::OnceCell;
use std::time::Duration;

use evidence::Evidence;
use own_time::OwnTime;
use quorate_alerting::observation::{ProbeOutcome, ProbeResult, WARNING_SEPARATOR};
use quorate_health::{ProbeFinding, process, unit};
use quorate_settings::duration;
use quorate_settings::probe_kinds::WarningIs;
use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::client::Client;
use crate::settings::probes::{Probe, ProbeTarget};

pub use super::client::ProbeContext;
pub use http::OTHER_HOST;
pub use redirects::bare_host;

/// Probes the target once, for at most `timeout`.
pub fn run(probe: &Probe, timeout: Duration, context: &ProbeContext) -> ProbeResult {
    let (finding, evidence, latency) = examine(probe, timeout, context);
    let has_responded = evidence.has_answer || finding.is_ok();
    let cannot_connect = finding.as_ref().is_err_and(|error| evidence.cannot_connect(error));
    let is_port_closed = cannot_connect
        && probe.transport.proxy.is_none()
        && finding.as_ref().is_err_and(|error| error.is_port_closed);

    // A local error is a problem of this node, and says nothing about the target.
    let (outcome, reason) = match finding {
        Ok(reason) if evidence.warnings.is_empty() => (ProbeOutcome::Up, reason),
        Ok(_) if probe.warning == Some(WarningIs::Down) => {
            (ProbeOutcome::Down, evidence.warnings.join(WARNING_SEPARATOR))
        }
        Ok(_) => (ProbeOutcome::Warning, evidence.warnings.join(WARNING_SEPARATOR)),
        Err(error) if error.is_local => (ProbeOutcome::Error, error.message),
        Err(error) => (ProbeOutcome::Down, error.message),
    };

    let detail = if outcome == ProbeOutcome::Up { String::new() } else { evidence.detail() };
    let latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
    let is_own_address = outcome.is_up() && own_address::is_responder_local(&evidence);
    let is_nearby = (has_responded || is_port_closed)
        && (is_own_address || own_address::is_responder_nearby(&evidence));
    let has_answer = has_responded && outcome == ProbeOutcome::Down;
    let is_resolved = (evidence.is_resolved || cannot_connect) && outcome == ProbeOutcome::Down;
    // A failing check is normally probed more often. There are two exceptions, which keep their
    // usual interval. One is a target that has refused the credentials or asked for fewer requests.
    // The other is a `command` check, because each of its probes runs a program.
    let keeps_interval = evidence.is_refused || matches!(probe.target, ProbeTarget::Command(_));
    let Evidence { certificate_expiry, host_address: address, measurements, .. } = evidence;

    ProbeResult {
        outcome,
        reason,
        latency_us,
        detail,
        certificate_expiry,
        has_answer,
        is_own_address,
        is_nearby,
        address,
        cannot_connect,
        is_port_closed,
        is_resolved,
        keeps_interval,
        measurements,
    }
    .bounded()
}

/// Runs one probe. Returns its success or failure, the evidence that it collected (transcript,
/// warnings and measurements), and its latency.
fn examine<'a>(
    probe: &'a Probe,
    timeout: Duration,
    context: &ProbeContext,
) -> (ProbeFinding, Evidence<'a>, Duration) {
    let own_time = OwnTime::start();
    let watch = Stopwatch::start();
    let deadline = Deadline::after(timeout);
    let first_address = OnceCell::new();
    let client = Client::new(context, &probe.transport, deadline);
    let client = Client { first_address: Some(&first_address), ..client };
    let mut evidence = Evidence::new(probe);

    let finding = match &probe.target {
        ProbeTarget::Http(request) => http::probe(client, request, &mut evidence),
        ProbeTarget::Tcp(to) | ProbeTarget::Tls(to) => tcp::probe(client, to, &mut evidence),
        ProbeTarget::Ping(host) => ping::probe(client, host, &mut evidence),
        ProbeTarget::Dns(query) => dns::probe(client, query, &mut evidence),
        ProbeTarget::Command(plugin) => command::probe(client, plugin, &mut evidence),
        ProbeTarget::Process(wanted) => {
            process::probe(wanted, |count| evidence.measure("probe_process_count", count as f64))
        }
        ProbeTarget::Unit(name) => {
            unit::probe(name, &context.commands, deadline, &mut evidence.answer)
        }
        ProbeTarget::Udp(to) => udp::probe(client, to, &mut evidence),
        ProbeTarget::Domain(domain) => domain::probe(client, domain, &mut evidence),
    };

    if probe.transport.proxy.is_none() {
        evidence.host_address = first_address.get().copied();
    }

    // If the probe has timed out while this node was overloaded, blame this node instead of the
    // target. The exception is a wrong answer, which is the target's fault even if it was read
    // after the deadline.
    let has_wrong_answer = evidence.is_refuted && !evidence.answer.is_empty();
    let is_timeout = deadline.has_passed() && !has_wrong_answer;
    let finding = match finding {
        Err(error) if is_timeout && !error.is_local => {
            Err(own_time.overload(deadline, timeout).unwrap_or(error))
        }
        finding => finding,
    };
    let finding = if probe.is_inverted { conditions::invert(finding, &evidence) } else { finding };

    // The latency limit is extended by the time that the probe has lost on this node, waiting for
    // other probes or for a CPU.
    let latency = evidence.round_trip.unwrap_or_else(|| watch.elapsed());
    if let Some(limit) = probe.expect.latency
        && latency > limit + evidence.queued + own_time.elapsed()
    {
        evidence.warn(too_slow(latency, limit));
    }

    // The setting `warning: up` discards all warnings, except for a `command` probe. There the
    // setting only hides the plugin's WARNING exit code, which is handled elsewhere. A warning
    // about `latency` must be kept.
    if probe.warning == Some(WarningIs::Up) && !matches!(probe.target, ProbeTarget::Command(_)) {
        evidence.warnings.clear();
    }

    (finding, evidence, latency)
}

/// Returns the warning for a response that took longer than `limit`.
fn too_slow(latency: Duration, limit: Duration) -> String {
    let took_ms = latency.as_micros().div_ceil(1000);
    format!("the answer took {took_ms}ms, expected at most {}", duration::show(limit))
}
