//! Probes: one attempt to reach the target of a check, with one file for each kind. Measurements
//! have the names that Prometheus' blackbox exporter gives them.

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

use std::time::Duration;

use evidence::Evidence;
use own_time::OwnTime;
use quorate_alerting::observation::{ProbeOutcome, ProbeResult, WARNING_SEPARATOR};
use quorate_config::settings::duration;
use quorate_config::settings::probe_kinds::WarningIs;
use quorate_node::probes::{ProbeFinding, process, unit};
use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::client::Client;
use crate::settings::probes::{Probe, ProbeTarget};

pub use super::client::ProbeContext;

/// Probes the target once, for at most `timeout`.
pub fn run(probe: &Probe, timeout: Duration, context: &ProbeContext) -> ProbeResult {
    let (finding, evidence, latency) = examine(probe, timeout, context);
    let has_answer = evidence.has_answer || finding.is_ok();
    let cannot_connect = finding.as_ref().is_err_and(|error| evidence.cannot_connect(error));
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
    let is_own_address = outcome.is_up() && own_address::has_answered(&evidence);
    let keeps_interval = evidence.is_refused || matches!(probe.target, ProbeTarget::Command(_));
    let Evidence { certificate_expiry, measurements, .. } = evidence;
    let has_answer = has_answer && outcome == ProbeOutcome::Down;
    ProbeResult {
        outcome,
        reason,
        latency_us,
        detail,
        certificate_expiry,
        has_answer,
        is_own_address,
        cannot_connect,
        keeps_interval,
        measurements,
    }
    .bounded()
}

/// The finding of one probe, its evidence, and its latency.
fn examine<'a>(
    probe: &'a Probe,
    timeout: Duration,
    context: &ProbeContext,
) -> (ProbeFinding, Evidence<'a>, Duration) {
    let own_time = OwnTime::start();
    let watch = Stopwatch::start();
    let deadline = Deadline::after(timeout);
    let client = Client { context, transport: &probe.transport, deadline, guard: None };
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
    // An answer that fails a condition stands, however late this node has read it.
    let is_timeout = deadline.has_passed() && (!evidence.is_refuted || evidence.answer.is_empty());
    let finding = finding.map_err(|error| match is_timeout && !error.is_local {
        true => own_time.overload(deadline, timeout).unwrap_or(error),
        false => error,
    });
    let finding = if probe.is_inverted { conditions::invert(finding, &evidence) } else { finding };
    let latency = evidence.round_trip.unwrap_or_else(|| watch.elapsed());
    let is_exceeded = |limit: &Duration| latency > *limit + evidence.queued + own_time.elapsed();
    if let Some(limit) = probe.expect.latency.filter(is_exceeded) {
        evidence.warn(too_slow(latency, limit));
    }
    // For a `command`, `warning: up` is about the exit code alone, and `latency` still warns.
    if probe.warning == Some(WarningIs::Up) && !matches!(probe.target, ProbeTarget::Command(_)) {
        evidence.warnings.clear();
    }
    (finding, evidence, latency)
}

fn too_slow(latency: Duration, limit: Duration) -> String {
    let took_ms = latency.as_micros().div_ceil(1000);
    format!("the answer took {took_ms}ms, expected at most {}", duration::show(limit))
}
