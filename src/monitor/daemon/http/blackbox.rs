//! The endpoint `/probe?target=…&module=…`, which is compatible with Prometheus's blackbox
//! exporter. A client can make this node connect to any target, so only the clients that node.yaml
//! lists are allowed.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_alerting::observation::ProbeOutcome;
use quorate_settings::http::IpNetwork;
use quorate_wire::http::{HttpRequest, HttpResponse};
use quorate_wire::prometheus::{self, PrometheusText};

use crate::daemon::http::{metrics, unavailable};
use crate::daemon::{Monitor, check};
use crate::settings::modules;

/// The maximum number of concurrent probes. Each probe occupies a thread of the HTTP server, and
/// the server allows only 32 threads per client. Staying below 32 leaves a client with many probes
/// some threads for scraping `/metrics`.
const PROBES_MAX: usize = 24;
/// The header in which Prometheus sends its `scrape_timeout`.
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
/// How much earlier than the scrape timeout a probe ends, like blackbox exporter's
/// `--timeout-offset`.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(500);

/// The handler for `/probe`.
#[derive(Debug)]
pub(super) struct Blackbox {
    /// The networks whose clients may use the endpoint.
    clients: Vec<IpNetwork>,
    /// The number of probes in progress.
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
            let message = format!("to allow /probe, add {source} to `probe_clients` in node.yaml");
            return HttpResponse::line(403, &message);
        }
        if request.is_indirect() {
            return HttpResponse::line(403, "/probe does not answer web pages or proxies");
        }

        let settings = monitor.view().map(|view| view.settings);
        let module = request.parameter("module");
        let target = request.parameter("target");
        let hostname = request.parameter("hostname").filter(|it| !it.is_empty());
        let check = modules::check(
            settings.as_deref(),
            module.as_deref(),
            target.as_deref(),
            hostname.as_deref(),
        );
        let mut check = match check {
            Ok(check) => check,
            Err(why) => return HttpResponse::line(400, &why),
        };

        // End the probe `TIMEOUT_MARGIN` before Prometheus gives up, but leave it at least half of
        // the scrape timeout.
        let limit = request.header(TIMEOUT_HEADER).and_then(|it| it.parse().ok());
        if let Some(limit) = limit.and_then(|it| Duration::try_from_secs_f64(it).ok()) {
            check.timeout = check.timeout.min(limit - TIMEOUT_MARGIN.min(limit / 2));
        }

        // `fetch_add` increments `running` even if there is no room for another probe. So always
        // decrement it afterwards, whether or not the probe has run.
        let has_room = self.running.fetch_add(1, Ordering::Relaxed) < PROBES_MAX;
        let result = has_room.then(|| check::run(&check, &monitor.probe_context()).bounded());
        self.running.fetch_sub(1, Ordering::Relaxed);

        match result {
            None => unavailable(&format!("{PROBES_MAX} probes are already running")),
            // The probe could not run. Fail the scrape rather than report the target as down (M6).
            Some(result) if result.outcome == ProbeOutcome::Error => unavailable(&result.reason),
            Some(result) => {
                let mut text = PrometheusText::default();
                metrics::write_results(&[(Vec::new(), &result)], &mut text);
                HttpResponse { kind: prometheus::KIND, ..HttpResponse::text(&text.end()) }
            }
        }
    }
}
