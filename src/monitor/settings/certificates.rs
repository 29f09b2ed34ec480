//! Chooses the checks that warn of a certificate's expiry without being configured to. The
//! certificate of a server has one such check for each list of contacts.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_alerting::config::MonitorConfig;
use quorate_probe::settings::probes::{CERTIFICATE_WARNING, Probe, ProbeTarget};
use quorate_protocol::text::Name;
use quorate_settings::probe_kinds::WarningIs;

use super::checks::Check;

/// A certificate, as far as the settings identify it, and the contacts that would be warned.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Watch {
    host: String,
    port: u16,
    sni: Option<String>,
    contacts: BTreeSet<Name>,
}

/// Gives the default warning period to the first check of each certificate that no `tls` check and
/// no `expires_in` covers.
pub(super) fn watch_each_once(checks: &mut [Arc<Check>], config: &MonitorConfig) {
    let warns = |check: &&Arc<Check>| {
        check.probe.as_ref().and_then(|it| it.expires_in).is_some_and(|it| !it.is_zero())
    };
    let mut watched: BTreeSet<_> =
        checks.iter().filter(warns).filter_map(|check| watch_of(check, config)).collect();

    for check in checks {
        if check.probe.as_ref().is_some_and(takes_default)
            && watch_of(check, config).is_some_and(|watch| watched.insert(watch))
            && let Some(probe) = &mut Arc::make_mut(check).probe
        {
            probe.expires_in = Some(CERTIFICATE_WARNING);
        }
    }
}

/// Returns whether `probe` leaves `expires_in` open, and will fail when its certificate expires.
fn takes_default(probe: &Probe) -> bool {
    probe.expires_in.is_none() && !probe.transport.is_insecure && probe.transport.pins.is_empty()
}

/// Returns the certificate that `check` sees, or `None` if its warnings would not be sent.
fn watch_of(check: &Check, config: &MonitorConfig) -> Option<Watch> {
    let probe = check.probe.as_ref()?;
    let policy = config.checks.get(&check.name)?;
    if policy.is_paused || probe.is_inverted || probe.warning == Some(WarningIs::Up) {
        return None;
    }

    let (host, port) = match &probe.target {
        // A plain URL may redirect to HTTPS or not, so it does not stand in for an HTTPS check.
        ProbeTarget::Http(http) => (&http.url.host, http.url.port),
        ProbeTarget::Tcp(tcp) | ProbeTarget::Tls(tcp) if tcp.has_tls => {
            (&tcp.address.host, tcp.address.port)
        }
        ProbeTarget::Tcp(_)
        | ProbeTarget::Tls(_)
        | ProbeTarget::Ping(_)
        | ProbeTarget::Dns(_)
        | ProbeTarget::Command(_)
        | ProbeTarget::Process(_)
        | ProbeTarget::Unit(_)
        | ProbeTarget::Udp(_)
        | ProbeTarget::Domain(_) => return None,
    };
    Some(Watch {
        host: host.to_ascii_lowercase(),
        port,
        sni: probe.transport.sni.clone(),
        contacts: policy.notify.iter().cloned().collect(),
    })
}
