//! The `domain` probe. It asks the registry by RDAP when the registration of a domain expires. A
//! failure of the registry says nothing about the domain, so the outcome is then "error" and not
//! "down".

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::rdap::{self, Registration};
use crate::client::{Client, ClientError, certificate};
use crate::settings::probes::DomainProbe;

/// The statuses in which a domain is not published in the DNS (RFC 5731, section 2.3; RFC 3915).
/// They are spelled as in RDAP (RFC 8056, section 2).
const SUSPENDED: [&str; 4] = ["client hold", "server hold", "redemption period", "pending delete"];
/// The status of an expired domain that the registry has renewed automatically for a year. The
/// registrar cancels that renewal unless the owner pays for it.
const RENEWED_ON_CREDIT: &str = "auto renew period";
const DAY_S: u64 = 86_400;

/// Looks up the registration. Fails if the domain is unregistered, suspended or expired, and warns
/// if it expires soon.
pub(super) fn probe(
    client: Client<'_>,
    target: &DomainProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let name = &target.name;
    let now_s = client.context.now().0 / 1000;
    let warn_within_s = evidence.probe.expires_in.unwrap_or_default().as_secs();

    // A registration is settled if it does not expire soon and has no alarming status. A settled
    // registration is cached for longer.
    let is_settled = |registration: &Registration| {
        registration.expiry_s.is_some_and(|expiry| expiry.saturating_sub(now_s) > warn_within_s)
            && !SUSPENDED.iter().chain([&RENEWED_ON_CREDIT]).any(|status| registration.has(status))
    };
    let found = rdap::registration(client, name, target.server.as_ref(), &is_settled);

    let down = |reason: String| Err(ClientError::remote(reason));
    let Some(registration) = found.map_err(ClientError::local)? else {
        return down(format!("{name} is not registered, or is a name within another domain"));
    };

    if let Some(expiry_s) = registration.expiry_s {
        evidence.measure("probe_domain_expiry_timestamp_seconds", expiry_s as f64);
    }
    if let Some(status) = SUSPENDED.iter().find(|status| registration.has(status)) {
        return down(format!("{name} has the status \"{status}\""));
    }

    let expiry_s = registration.expiry_s.ok_or_else(|| {
        ClientError::local(format!("the registry publishes no expiry of {name}; remove this check"))
    })?;
    let date = certificate::date(expiry_s);
    match expiry_s.checked_sub(now_s) {
        None => return down(format!("{name} expired at {date}")),
        Some(left_s) if left_s < warn_within_s => evidence.warn(match left_s / DAY_S {
            ..2 => format!("{name} expires soon, at {date}"),
            days => format!("{name} expires in {days} days, at {date}"),
        }),
        Some(_) if registration.has(RENEWED_ON_CREDIT) => evidence
            .warn(format!("{name} was renewed at its expiry; check that the registrar is paid")),
        Some(_) => {}
    }
    Ok(format!("{name} expires at {date}"))
}
