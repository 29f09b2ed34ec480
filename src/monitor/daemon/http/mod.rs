//! Monitoring over HTTP: its reports and metrics, beats, and `/probe`.

pub mod uptime;
mod beats;
mod beat_report;
mod metrics;
mod blackbox;

pub use beat_report::command as beat_command;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::settings::http::HttpSettings;
use quorate_config::wire::http::{BEAT_PREFIX, HttpRequest, HttpResponse, percent_decoded};
use quorate_config::wire::json;
use quorate_config::wire::prometheus::PrometheusText;
use quorate_node::extension::HttpRoutes;
use quorate_node::http::cache::ResponseCache;
use quorate_node::http::later;
use quorate_supervisor::child_limits;

use crate::daemon::http::blackbox::Blackbox;
use crate::daemon::{Monitor, MonitorView, report};

/// How long one report serves all requests.
const REPORT_GOOD_FOR: Duration = Duration::from_millis(250);
/// Most ended incidents in `/incidents`.
const ENDED_MAX: usize = 100;
const NO_SUCH_CHECK: &str = "there is no such check: /checks lists them";

/// Answers the requests about monitoring.
#[derive(Debug)]
pub(crate) struct MonitoringRoutes {
    monitor: Arc<Monitor>,
    blackbox: Blackbox,
    checks: ResponseCache,
    incidents: ResponseCache,
    uptime: ResponseCache,
}

impl MonitoringRoutes {
    pub(crate) fn new(monitor: Arc<Monitor>, settings: &HttpSettings) -> Self {
        let [checks, incidents, uptime] = [REPORT_GOOD_FOR; 3].map(ResponseCache::new);
        let blackbox = Blackbox::new(settings.probe_clients.clone());
        Self { monitor, blackbox, checks, incidents, uptime }
    }
}

impl HttpRoutes for MonitoringRoutes {
    /// A beat with a token may use any name.
    fn is_exposed(&self, request: &HttpRequest<'_>) -> bool {
        request.path.starts_with(BEAT_PREFIX)
    }

    fn exposed(
        &self,
        request: &HttpRequest<'_>,
        source: Option<IpAddr>,
        body: &[u8],
    ) -> HttpResponse {
        self.beat(request, source, body)
    }

    fn why_not_ready(&self) -> Option<&'static str> {
        self.monitor.is_behind().then_some(
            "this node does not receive the master's commits, so the states of checks are unknown",
        )
    }

    fn measure(&self, text: &mut PrometheusText) {
        if let Some(view) = self.monitor.view() {
            child_limits::restore_priority();
            metrics::write(&view, text);
        }
    }

    /// The answer, if the path is that of a report or `/probe`.
    fn page(&self, request: &HttpRequest<'_>, source: IpAddr) -> Option<HttpResponse> {
        // The election goes first. This thread ends with its request.
        child_limits::restore_priority();
        let history = self.monitor.history();
        let with_view = |answer: &dyn Fn(&MonitorView) -> HttpResponse| match self.monitor.view() {
            Some(view) => answer(&view),
            None => HttpResponse::line(404, "cluster.yaml has no checks"),
        };
        Some(match &*request.path {
            "/probe" => self.blackbox.answer(&self.monitor, request, source),
            "/uptime" => with_view(&|view| uptime::answer(view, history, request, &self.uptime)),
            "/checks" => with_view(&|view| {
                cached(&self.checks, 0, &|| json::of(&report::checks(view, history)))
            }),
            "/incidents" => with_view(&|view| {
                let make = || json::of(&report::incidents(view, history, ENDED_MAX));
                cached(&self.incidents, 0, &make)
            }),
            path => {
                let name = percent_decoded(path.strip_prefix("/checks/")?);
                // Alerts that were sent before a rename link to the old name.
                let renamed = |view: &MonitorView| {
                    let incidents = view.all_incidents(history);
                    report::check(view, history, view.record.renamed(&name, &incidents)?)
                };
                with_view(&|view| match report::check(view, history, &name)
                    .or_else(|| renamed(view))
                {
                    Some(report) => HttpResponse::json(200, json::of(&report) + "\n"),
                    None => HttpResponse::line(404, NO_SUCH_CHECK),
                })
            }
        })
    }
}

fn cached(cache: &ResponseCache, edition: u64, make: &dyn Fn() -> String) -> HttpResponse {
    let text = cache.read(edition, &|| make() + "\n");
    text.map_or_else(|| later("the request timed out"), |it| HttpResponse::json(200, it))
}

/// The answer if a later attempt may succeed. `curl --retry` repeats after a 503 (curl(1)).
pub fn unavailable(words: &str) -> HttpResponse {
    HttpResponse { lines: "Retry-After: 5\r\n".to_owned(), ..HttpResponse::line(503, words) }
}
