//! Checks that have failed together with a service, and whose reasons name its address. Each sends
//! an alert of its own unless it has `needs`, so `quorate doctor` suggests that key.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_alerting::config::MonitorConfig;
use quorate_alerting::record::{Incident, Subject};
use quorate_config::settings::names;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::Effect;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

/// For how long after an outage the suggestion is made.
const SUGGESTED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The suggestion that follows from the last outage of `service`. `incidents` has the oldest first.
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
    let addresses: Vec<_> = addresses.iter().flat_map(|it| addresses_in(it)).collect();
    let checks: BTreeSet<&Name> = incidents
        .iter()
        .filter(|it| it.began() <= end && it.ended.unwrap_or(now) >= outage.began())
        .filter(|it| addresses_in(&it.reason).any(|ip| addresses.contains(&ip)))
        .filter_map(|it| it.subject.check())
        .filter(|name| config.checks.get(*name).is_some_and(|it| it.needs.is_empty()))
        .collect();
    // One check has to test the address itself.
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

/// The IP addresses in `text`, with or without a port.
fn addresses_in(text: &str) -> impl Iterator<Item = IpAddr> {
    text.split([' ', '/', ',', ';', '(', ')']).filter_map(|word| {
        let word = word.trim_end_matches(':');
        word.parse().or_else(|_| word.parse().map(|it: SocketAddr| it.ip())).ok()
    })
}
