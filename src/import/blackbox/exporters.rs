//! Distinguishes the targets of blackbox exporter from those of other exporters that also serve
//! `/probe`, such as the exporters for PostgreSQL, JSON and certificates. This takes heuristics,
//! because a Prometheus job does not say which exporter it uses.

use super::Labels;
use crate::foreign::{Foreign, is_among};

/// The default port of blackbox exporter.
const PORT: u16 = 9115;
/// The parameters that blackbox exporter reads (prober/handler.go).
const PARAMETERS: &str = "module target hostname debug";

/// Guesses whether a target is probed by blackbox exporter. `labels` are the target's labels after
/// relabelling, and `modules` are the modules in blackbox.yml.
pub(super) fn is_blackbox(labels: &Labels, modules: &Foreign) -> bool {
    let label = |name: &str| labels.get(name).map_or("", String::as_str);
    let address = label("__address__");
    let module = label("__param_module");
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());

    // If the address has the default port of blackbox exporter, or the address or job name contains
    // "blackbox", no further evidence is needed.
    if port == Some(PORT) || [address, label("job")].join(" ").to_lowercase().contains("blackbox") {
        return true;
    }

    // A parameter that blackbox exporter does not read is meant for another exporter.
    let mut parameters = labels.keys().filter_map(|name| name.strip_prefix("__param_"));
    if parameters.any(|name| !is_among(name, PARAMETERS)) {
        return false;
    }

    // A module name that contains one of these strings is typical of blackbox exporter. Names such
    // as `default`, `https` or `tcp` prove nothing, because other exporters use them too.
    let is_typical = ["_2xx", "icmp", "tcp_connect"].iter().any(|part| module.contains(part));

    // Prometheus exporters have default ports from 9100 to 9999, except for the JSON exporter
    // (7979).
    let is_other_exporter =
        address.contains("exporter") || matches!(port, Some(7979 | 9100..=9999));

    // `address` normally points at the exporter. If it equals the target to be probed instead, it
    // gives no clue which exporter is meant. Assume blackbox exporter in that case.
    let has_no_exporter_address = address == label("__param_target");
    is_typical || has_no_exporter_address || (modules.has(module) && !is_other_exporter)
}
