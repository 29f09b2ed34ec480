//! `/probe?target=…&module=…`, as blackbox exporter answers it. Its clients can make this node
//! connect anywhere, so node.yaml has to name them.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_alerting::observation::ProbeOutcome;
use quorate_config::settings::http::IpNetwork;
use quorate_config::wire::http::{HttpRequest, HttpResponse};
use quorate_config::wire::prometheus::{self, PrometheusText};

use crate::daemon::http::{metrics, unavailable};
use crate::daemon::{Monitor, check};
use crate::settings::modules;

/// Most probes at a time: fewer than the threads of one client, which also scrapes `/metrics`.
const PROBES_MAX: usize = 24;
/// Prometheus sends its `scrape_timeout` in this header. A probe ends earlier by the margin, as
/// with blackbox exporter's `--timeout-offset`.
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
const TIMEOUT_MARGIN: Duration = Duration::from_millis(500);

/// Runs probes on request.
#[derive(Debug)]
pub(super) struct Blackbox {
    clients: Vec<IpNetwork>,
    running: AtomicUsize,
}

impl Blackbox {
    pub(super) fn new(clients: Vec<IpNetwork>) -> Self {
        Self { clients, running: AtomicUsize::new(0) }
    }

    pub(super) fn answer(
        &self,
        monitor: &Monitor,
        request: &HttpRequest<'_>,
        source: IpAddr,
    ) -> HttpResponse {
        if !self.clients.iter().any(|network| network.contains(source)) {
            let words = format!("to allow /probe, add {source} to `probe_clients` in node.yaml");
            return HttpResponse::line(403, &words);
        }
        if request.is_indirect() {
            return HttpResponse::line(403, "/probe does not answer web pages or proxies");
        }
        let settings = monitor.view().map(|view| view.settings);
        let [module, target] = ["module", "target"].map(|name| request.parameter(name));
        let mut check =
            match modules::check(settings.as_deref(), module.as_deref(), target.as_deref()) {
                Ok(check) => check,
                Err(why) => return HttpResponse::line(400, &why),
            };
        let limit = request.header(TIMEOUT_HEADER).and_then(|it| it.parse().ok());
        if let Some(limit) = limit.and_then(|it| Duration::try_from_secs_f64(it).ok()) {
            check.timeout = check.timeout.min(limit - TIMEOUT_MARGIN.min(limit / 2));
        }
        let has_room = self.running.fetch_add(1, Ordering::Relaxed) < PROBES_MAX;
        let result = has_room.then(|| check::run(&check, &monitor.probe_context()).bounded());
        self.running.fetch_sub(1, Ordering::Relaxed);
        match result {
            None => unavailable(&format!("{PROBES_MAX} probes are already running")),
            // The scrape fails, and the target is not blamed (M6).
            Some(result) if result.outcome == ProbeOutcome::Error => unavailable(&result.reason),
            Some(result) => {
                let mut text = PrometheusText::default();
                metrics::write_results(&[(Vec::new(), &result)], &mut text);
                HttpResponse { kind: prometheus::KIND, ..HttpResponse::text(&text.end()) }
            }
        }
    }
}
