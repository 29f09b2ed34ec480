//! Makes `quorate doctor` suggest the `needs` key, which declares that a check depends on another
//! one.
//!
//! When a service is down, all checks that connect to its address fail too, and each sends its own
//! alert. `needs` would prevent these extra alerts. This module looks for checks that failed during
//! an outage of a service, with an error message that names the service's address.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_alerting::config::MonitorConfig;
use quorate_alerting::record::{Incident, Subject};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_settings::names;
use quorate_wire::codes::Code;
use quorate_wire::findings::Effect;
use quorate_wire::monitoring::ObstacleReport;

/// How long after a service's outage `quorate doctor` still suggests adding `needs` to the checks
/// that failed with it.
const SUGGESTED_FOR: Duration = Duration::from_hours(24);

/// Returns a suggestion to add `needs` to the checks that failed during the last outage of
/// `service`, or `None` if there is nothing to suggest. `incidents` must be sorted oldest first.
pub fn of(
    service: &str,
    addresses: &[String],
    config: &MonitorConfig,
    incidents: &[Incident],
    now: WallTime,
) -> Option<ObstacleReport> {
    let subject = Subject::Service(service.into());
    let outage = incidents.iter().rfind(|it| it.subject == subject)?;
    let end = outage.ended.unwrap_or(now);
    if now.since(end) > SUGGESTED_FOR {
        return None;
    }

    // Find the checks without `needs` that had an incident during the outage, and whose error names
    // an address of the service.
    let addresses: Vec<_> = addresses.iter().flat_map(|it| addresses_in(it)).collect();
    let checks: BTreeSet<&Name> = incidents
        .iter()
        .filter(|it| it.began() <= end && it.ended.unwrap_or(now) >= outage.began())
        .filter(|it| addresses_in(&it.reason).any(|ip| addresses.contains(&ip)))
        .filter_map(|it| it.subject.check())
        .filter(|name| config.checks.get(*name).is_some_and(|it| it.needs.is_empty()))
        .collect();

    // The advice will be that the failed checks should depend on one check of the service's
    // address. If only one check has failed, it probably is that very check, so there is nothing to
    // advise.
    if checks.len() < 2 {
        return None;
    }

    let checks: Vec<&str> = checks.into_iter().map(|name| &**name).collect();
    let message = format!(
        "{} failed at the address of {} while that service was down, and each alerts by itself",
        names::abridged(&checks, checks.len()),
        service
    );
    Some(ObstacleReport::new(Code::DependencyMissing, Effect::None, message))
}

/// Returns the IP addresses that occur in `text`, with or without a port.
fn addresses_in(text: &str) -> impl Iterator<Item = IpAddr> {
    text.split([' ', '/', ',', ';', '(', ')']).filter_map(|word| {
        let word = word.trim_end_matches(':');
        word.parse().or_else(|_| word.parse().map(|it: SocketAddr| it.ip())).ok()
    })
}
