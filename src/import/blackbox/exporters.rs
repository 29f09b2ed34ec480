//! Tells the targets of blackbox exporter from those of other exporters that answer at `/probe`,
//! such as those for PostgreSQL, JSON and certificates. No key of a job names its exporter.

use super::Labels;
use crate::foreign::{Foreign, is_among};

const PORT: u16 = 9115;
/// The parameters that blackbox exporter reads (prober/handler.go).
const PARAMETERS: &str = "module target hostname debug";

/// `labels` are those of a target after relabelling.
pub(super) fn is_blackbox(labels: &Labels, modules: &Foreign) -> bool {
    let label = |name: &str| labels.get(name).map_or("", String::as_str);
    let address = label("__address__");
    let module = label("__param_module");
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    if port == Some(PORT) || [address, label("job")].join(" ").to_lowercase().contains("blackbox") {
        return true;
    }
    let mut parameters = labels.keys().filter_map(|name| name.strip_prefix("__param_"));
    if parameters.any(|name| !is_among(name, PARAMETERS)) {
        return false;
    }
    // Other exporters have modules named `default`, `https` or `tcp` too.
    let is_typical = ["_2xx", "icmp", "tcp_connect"].iter().any(|it| module.contains(it));
    // Exporters take their default ports from this range, except the one for JSON.
    let names_another = address.contains("exporter") || matches!(port, Some(7979 | 9100..=9999));
    let names_none = address == label("__param_target");
    is_typical || names_none || modules.has(module) && !names_another
}
