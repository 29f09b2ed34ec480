//! The HTTP endpoints of monitoring: reports, metrics, `/probe`, and beats (the requests with which
//! jobs report that they have run).

pub mod uptime;
mod beats;
mod beat_report;
mod metrics;
mod blackbox;

pub use beat_report::command as beat_command;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_node::extension::{HttpClient, HttpRoutes};
use quorate_node::http::cache::ResponseCache;
use quorate_node::http::later;
use quorate_settings::http::HttpSettings;
use quorate_settings::percent_encoding::percent_decoded;
use quorate_supervisor::child_limits;
use quorate_wire::http::{BEAT_PREFIX, HttpRequest, HttpResponse};
use quorate_wire::json;
use quorate_wire::prometheus::PrometheusText;

use crate::daemon::http::blackbox::Blackbox;
use crate::daemon::{Monitor, MonitorView, report};

/// How long a generated report is cached.
const REPORT_GOOD_FOR: Duration = Duration::from_millis(250);
/// The cache key of a report that has no variants.
const ONLY_EDITION: u64 = 0;
/// The maximum number of ended incidents in `/incidents`.
const ENDED_MAX: usize = 100;
const NO_SUCH_CHECK: &str = "there is no such check: /checks lists them";

/// The handler for the HTTP endpoints of monitoring.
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
        Self {
            monitor,
            blackbox: Blackbox::new(settings.probe_clients.clone()),
            checks: ResponseCache::new(REPORT_GOOD_FOR),
            incidents: ResponseCache::new(REPORT_GOOD_FOR),
            uptime: ResponseCache::new(REPORT_GOOD_FOR),
        }
    }
}

impl HttpRoutes for MonitoringRoutes {
    /// Returns true for beat URLs, which jobs call to report that they have run. These URLs may be
    /// reachable from the internet and under any host name, because a token authenticates each
    /// request.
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

    /// Returns the response if the request is for a report or for `/probe`, and otherwise `None`.
    fn page(&self, request: &HttpRequest<'_>, client: HttpClient) -> Option<HttpResponse> {
        // Drop the daemon's raised priority for this thread, so that the election threads take
        // precedence. The thread ends with this request, so the priority need not be raised again.
        child_limits::restore_priority();

        let history = self.monitor.history();
        let with_view = |answer: &dyn Fn(&MonitorView) -> HttpResponse| match self.monitor.view() {
            Some(view) => answer(&view),
            None => HttpResponse::line(404, "cluster.yaml has no checks"),
        };

        Some(match &*request.path {
            "/probe" => self.blackbox.answer(&self.monitor, request, client.address),
            "/uptime" => with_view(&|view| uptime::answer(view, history, request, &self.uptime)),
            "/checks" => with_view(&|view| {
                cached(&self.checks, ONLY_EDITION, &|| {
                    json::of(&report::checks(&self.monitor, view))
                })
            }),
            "/incidents" => with_view(&|view| {
                let make = || json::of(&report::incidents(view, history, ENDED_MAX));
                cached(&self.incidents, ONLY_EDITION, &make)
            }),
            path => {
                let name = percent_decoded(path.strip_prefix("/checks/")?);
                with_view(&|view| check_page(&self.monitor, view, &name, client))
            }
        })
    }
}

/// Returns the response for `/checks/NAME`. The former name of a check is accepted too, because
/// alerts that were sent before a rename link to that name.
fn check_page(
    monitor: &Monitor,
    view: &MonitorView,
    name: &str,
    client: HttpClient,
) -> HttpResponse {
    let found = report::check(monitor, view, name).or_else(|| {
        let incidents = view.all_incidents(monitor.history());
        report::check(monitor, view, view.record.renamed(name, &incidents)?)
    });

    let Some(mut report) = found else { return HttpResponse::line(404, NO_SUCH_CHECK) };

    if !client.may_read_output {
        report.log = None;
        for probe in report.probes.iter_mut().chain(&mut report.last_failure) {
            probe.detail.clear();
        }
    }
    HttpResponse::json(200, json::of(&report) + "\n")
}

/// Returns a JSON response from `cache`. Calls `make` if the cache has no fresh text for `edition`,
/// which identifies the variant of the report.
fn cached(cache: &ResponseCache, edition: u64, make: &dyn Fn() -> String) -> HttpResponse {
    let text = cache.read(edition, &|| make() + "\n");
    text.map_or_else(|| later("the request timed out"), |it| HttpResponse::json(200, it))
}

/// Returns a 503 response for a request that may succeed later. `curl --retry` retries on this
/// status (curl(1)).
pub fn unavailable(message: &str) -> HttpResponse {
    HttpResponse { lines: "Retry-After: 5\r\n".to_owned(), ..HttpResponse::line(503, message) }
}
