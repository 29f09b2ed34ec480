//! The daemon's HTTP interface, which reports whether this node is master and what it knows about
//! the cluster.
//!
//! The interface is read-only, except for *beats*, by which monitored jobs report that they have
//! run. The *probes*, such as `/master`, answer yes or no without taking the driver's lock.
//!
//! The path of a request:
//!
//! ```text
//! client ─► event_loop ─► wire::http ─► HttpRouter
//!           (limits)      (parsing)       ├► host_header: checks the host name
//!                                         ├► role_check: probes, 200 or 503
//!                                         ├► cache ─► json_pages, metrics
//!                                         └► extensions: /, checks, beats, /public, /probe
//! ```
//!
//! | thread | what it does | waits for |
//! |---|---|---|
//! | `http` | reads all requests, answers probes without a lock or a file | sockets |
//! | `http-call`, at most 64 | answers one other request | its socket, at most 5 s |
//! | `agent` | answers HAProxy's agent-check | sockets |
//! | `web`, `web-call` | the same as `http` and `http-call` for the web interface | the same |

pub(crate) mod haproxy_agent;
pub(crate) mod stream;
pub(crate) mod sockets;
pub mod body_excerpt;
pub mod event_loop;
pub(crate) mod process_stats;
pub mod host_header;
pub(crate) mod metrics;
pub(crate) mod json_pages;
pub mod cache;
pub mod role_check;

use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_network::listen_sockets::ListenSockets;
use quorate_settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_settings::http::{HTTP_DEFAULT, HttpListen};
use quorate_settings::node::NodeSettings;
use quorate_system::clock;
use quorate_system::thread::spawn;
use quorate_wire::control::SCHEMA;
use quorate_wire::http::{BEAT_PREFIX, HttpError, HttpRequest, HttpResponse, Method};
use quorate_wire::json::{self, milliseconds};
use quorate_wire::pages::{LaterReport, VerdictReport};
use quorate_wire::prometheus;

use crate::control::Control;
use crate::core::driver::Driver;
use crate::extension::{HttpClient, HttpRoutes};
use crate::http::cache::ResponseCache;
use crate::http::event_loop::{EventLoop, Handler, Service};
use crate::http::host_header::HostAllowlist;
use crate::http::metrics::Measured;
use crate::http::role_check::{ProbeAnswer, ProbeQuestion, ProbeSnapshot};

/// How long a status page is cached.
const STATUS_GOOD_FOR: Duration = Duration::from_millis(20);
/// How long the history page is cached. It is expensive because it is read from disk.
const HISTORY_GOOD_FOR: Duration = Duration::from_secs(1);

/// The path of each probe, with the question that it answers. Clients may write an underscore
/// instead of a dash.
const QUESTIONS: [(&str, ProbeQuestion); 12] = [
    ("/master", ProbeQuestion::Master),
    ("/leader", ProbeQuestion::Master),
    ("/primary", ProbeQuestion::Master),
    ("/read-write", ProbeQuestion::Master),
    ("/backup", ProbeQuestion::Backup),
    ("/replica", ProbeQuestion::Backup),
    ("/standby", ProbeQuestion::Backup),
    ("/read-only", ProbeQuestion::ReadOnly),
    ("/health", ProbeQuestion::Health),
    ("/quorum", ProbeQuestion::Health),
    ("/liveness", ProbeQuestion::Liveness),
    ("/readiness", ProbeQuestion::Readiness),
];

/// The pages that report data, as opposed to the probes that answer yes or no.
#[derive(Clone, Copy, Debug)]
enum DataPage {
    Status,
    Cluster,
    History,
    Config,
    Metrics,
}

/// The path of each data page.
const PAGES: [(&str, DataPage); 5] = [
    ("/status", DataPage::Status),
    ("/cluster", DataPage::Cluster),
    ("/history", DataPage::History),
    ("/config", DataPage::Config),
    ("/metrics", DataPage::Metrics),
];

/// Routes each HTTP request to a probe, a data page or an extension.
#[derive(Debug)]
pub struct HttpRouter {
    pub driver: Arc<Driver>,
    pub control: Arc<Control>,
    pub state_dir: PathBuf,
    pub hosts: HostAllowlist,
    /// The routes of the extensions, in the order in which the extensions were started.
    extensions: Vec<Box<dyn HttpRoutes>>,
    /// When this process started, as the time since 1970.
    started_at: Duration,
    /// One cache for each `DataPage`, indexed by `page as usize`.
    caches: [ResponseCache; 5],
}

impl HttpRouter {
    /// Creates a router for the node of `driver`. `state_dir` is the directory that contains the
    /// event history.
    pub fn new(
        driver: Arc<Driver>,
        control: Arc<Control>,
        state_dir: PathBuf,
        settings: &NodeSettings,
    ) -> Self {
        let machine = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();

        let mut lifetimes = [STATUS_GOOD_FOR; 5];
        lifetimes[DataPage::History as usize] = HISTORY_GOOD_FOR;

        let started_at = process_stats::started_at();
        let extensions = control.extensions().iter().cloned();

        Self {
            extensions: extensions
                .filter_map(|extension| extension.routes(&settings.http))
                .collect(),
            driver,
            control,
            state_dir,
            hosts: HostAllowlist::of(settings, machine.trim()),
            started_at,
            caches: lifetimes.map(ResponseCache::new),
        }
    }

    /// Returns the data page or the extension's page at the request's path, or a 404 response.
    pub fn page_or_404(&self, request: &HttpRequest<'_>, client: HttpClient) -> HttpResponse {
        let answer = match PAGES.iter().find(|(path, _)| *path == request.path) {
            Some((_, page)) => self.page(*page),
            None => self.extension_page(request, client).unwrap_or_else(not_found),
        };

        // Add the headers about this node last, because the node's state may have changed while the
        // page was built.
        let lines =
            answer.lines.clone() + &node_headers(&self.driver, &ProbeSnapshot::of(&self.driver));
        HttpResponse { lines, ..answer }
    }

    /// Returns the page that an extension serves at the request's path, if any.
    fn extension_page(
        &self,
        request: &HttpRequest<'_>,
        client: HttpClient,
    ) -> Option<HttpResponse> {
        // Ask the most recently started extension first. It builds on the earlier ones, and may
        // serve a web page that presents their data.
        self.extensions.iter().rev().find_map(|routes| routes.page(request, client))
    }

    /// Answers a probe with status 200 for yes, or 503 for no.
    fn verdict(&self, question: ProbeQuestion) -> HttpResponse {
        let probe_snapshot = ProbeSnapshot::of(&self.driver);
        let mut verdict = probe_snapshot.answer(question);

        // An extension can veto readiness.
        if question == ProbeQuestion::Readiness
            && verdict.is_yes
            && let Some(reason) = self.extensions.iter().find_map(|routes| routes.why_not_ready())
        {
            verdict = ProbeAnswer { is_yes: false, reason: reason.into() };
        }

        let report = VerdictReport {
            schema: SCHEMA,
            node: self.driver.name().to_string(),
            ok: verdict.is_yes,
            reason: verdict.reason.to_string(),
            role: probe_snapshot.role().to_owned(),
            term: probe_snapshot.term().0,
            master: master(&self.driver, &probe_snapshot).map(str::to_owned),
            lease_ms: probe_snapshot.acting.map_or(0, |(_, left)| milliseconds(left)),
            core_age_ms: milliseconds(probe_snapshot.core_age),
        };

        let status = if verdict.is_yes { 200 } else { 503 };
        let lines = node_headers(&self.driver, &probe_snapshot);
        HttpResponse { lines, ..HttpResponse::json(status, json::line(&report)) }
    }

    /// Returns a data page, from the cache if possible.
    fn page(&self, page: DataPage) -> HttpResponse {
        let probe_snapshot = ProbeSnapshot::of(&self.driver);
        // Fail at once if the election loop is stalled. Building a page takes the driver's lock, so
        // the request would otherwise hang until the loop recovers.
        if probe_snapshot.is_stalled() {
            return later("the election loop is stalled");
        }

        // A cached page must be rebuilt when this node starts or stops acting as master. The cache
        // rebuilds whenever `edition` changes. So pass the term while this node is master, and zero
        // otherwise.
        let edition = probe_snapshot.acting.map_or(0, |(term, _)| term.0);
        let text = self.caches[page as usize].read(edition, &|| self.render(page));
        let Some(text) = text else { return later("the request timed out") };

        match page {
            DataPage::Metrics => {
                HttpResponse { kind: prometheus::KIND, ..HttpResponse::json(200, text) }
            }
            DataPage::Status | DataPage::Cluster | DataPage::History | DataPage::Config => {
                HttpResponse::json(200, text)
            }
        }
    }

    /// Builds the text of a page. Takes the driver's lock to copy the data.
    fn render(&self, page: DataPage) -> String {
        match page {
            DataPage::Status => json_pages::status(self.control.status()),
            DataPage::Cluster => {
                let view = self.driver.view();
                json_pages::cluster(&self.control.status_of(&view), &view.committed)
            }
            DataPage::History => {
                let name = self.driver.name().as_str();
                let recent = self.driver.events();
                json_pages::history(&self.state_dir, name, &self.driver.stamp(), &recent)
            }
            DataPage::Config => {
                let view = self.driver.view();
                json_pages::config(&self.control.status_of(&view), &view.committed)
            }
            DataPage::Metrics => self.render_metrics(),
        }
    }

    fn render_metrics(&self) -> String {
        let view = self.driver.view();
        let report = self.control.status_of(&view);
        let document = view.committed;
        let counts = self.driver.counters().read();
        let writing = &self.control.doctor_facts().writing;

        let measured = Measured {
            // Check last whether this node is master. The calls above may have waited for the
            // driver's lock, and the node may have lost mastership during that wait.
            probe_snapshot: &ProbeSnapshot::of(&self.driver),
            report: &report,
            document: &document,
            counts: &counts,
            writes: &writing.times().all(),
            wall: Duration::from_nanos(clock::read().wall_ns),
            started_at: self.started_at,
        };

        let mut text = measured.text();
        for routes in &self.extensions {
            routes.measure(&mut text);
        }
        text.end()
    }

    /// Returns the extension that serves `request`, if the request is for a path that may be
    /// exposed to the internet.
    pub fn exposing(&self, request: &HttpRequest<'_>) -> Option<&dyn HttpRoutes> {
        self.extensions.iter().rev().map(AsRef::as_ref).find(|routes| routes.is_exposed(request))
    }
}

impl Handler for HttpRouter {
    fn answer_at_once(&self, request: &HttpRequest<'_>, _: IpAddr) -> Option<HttpResponse> {
        if let Some(routes) = self.exposing(request) {
            return routes.exposed_at_once(request);
        }

        // A report from a monitored job (a *beat*) is normally handled by an extension above. If it
        // gets here, no such extension is running, so answer 404. No other request may use POST.
        if request.path.starts_with(BEAT_PREFIX) {
            return Some(not_found());
        }
        if request.method == Method::Post {
            return Some(HttpError::Method.answer());
        }

        if request.host.is_some_and(|host| !self.hosts.admit(host)) {
            return Some(HttpError::Host.answer());
        }

        // `OPTIONS *` asks about the server as a whole (RFC 9110, 9.3.7).
        if request.method == Method::Options && request.path == "*" {
            return Some(HttpResponse::text(""));
        }

        // Of the remaining paths, only the probes can be answered without blocking.
        question(&request.path).map(|question| self.verdict(question))
    }

    fn answer(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> HttpResponse {
        if let Some(routes) = self.exposing(request) {
            // A path that is safe to expose to the internet may be requested under any host name.
            // If the name is not one of this node's, hide the source address from the extension.
            // The request may have come through a proxy or by DNS rebinding, so even a local
            // address must not be trusted.
            let is_own_host = request.host.is_none_or(|host| self.hosts.admit(host));
            let source = if is_own_host { Some(source) } else { None };
            return routes.exposed(request, source, body);
        }

        let client = HttpClient::anonymous(request, source);
        self.answer_at_once(request, source).unwrap_or_else(|| self.page_or_404(request, client))
    }
}

/// Returns the question that the probe at `path` answers, or `None` if `path` is not a probe.
fn question(path: &str) -> Option<ProbeQuestion> {
    let path = path.replace('_', "-");
    QUESTIONS.iter().find(|(probe_path, _)| *probe_path == path).map(|(_, question)| *question)
}

/// Returns a 404 response. The small build has no index page, so its response lists the available
/// paths itself.
fn not_found() -> HttpResponse {
    if extension::is_full() {
        return HttpResponse::line(404, "not found: / lists the available paths");
    }

    let paths = PAGES.map(|(path, _)| path).join(", ");
    let hint =
        format!("not found: a page, a check or a beat {NEEDS_FULL_BUILD}, which has {paths}");
    HttpResponse::line(404, &format!("{hint} and the probes, such as /master"))
}

/// Returns a 503 response that asks the client to retry, for the reason `why`.
pub fn later(why: &str) -> HttpResponse {
    let json = json::line(&LaterReport { schema: SCHEMA, ok: false, reason: why.to_owned() });
    HttpResponse { lines: "Retry-After: 1\r\n".to_owned(), ..HttpResponse::json(503, json) }
}

/// Returns the name of the current master, if it is known. While this node acts as master, that is
/// its own name.
fn master<'a>(driver: &'a Driver, probe_snapshot: &'a ProbeSnapshot) -> Option<&'a str> {
    match probe_snapshot.acting {
        Some(_) => Some(driver.name().as_str()),
        None => probe_snapshot.snapshot.summary.master.as_ref().map(|master| master.as_str()),
    }
}

/// Returns the `X-Quorate-*` response headers, which describe this node's state.
fn node_headers(driver: &Driver, probe_snapshot: &ProbeSnapshot) -> String {
    let left = probe_snapshot.acting.map_or(0, |(_, left)| milliseconds(left));
    format!(
        "X-Quorate-Role: {}\r\nX-Quorate-Term: {}\r\nX-Quorate-Node: {}\r\nX-Quorate-Master: {}\r\n\
         X-Quorate-Lease-Ms: {left}\r\n",
        probe_snapshot.role(),
        probe_snapshot.term().0,
        driver.name(),
        master(driver, probe_snapshot).unwrap_or("none"),
    )
}

/// The listening sockets for HTTP and for HAProxy's agent-check, as configured in node.yaml.
pub(super) struct HttpListeners {
    http: Option<ListenSockets>,
    agent: Option<ListenSockets>,
}

impl HttpListeners {
    /// Opens the sockets whose addresses are available now. The others are retried later, so that a
    /// busy HTTP address never keeps this node from voting.
    pub(super) fn open(settings: &NodeSettings) -> Self {
        let http = match &settings.http.listen {
            HttpListen::Off => None,
            HttpListen::At(address) => Some(open_configured("http", address)),
            HttpListen::Usual => open_default(),
        };
        let agent = settings.http.agent.as_ref().map(|address| open_configured("agent", address));
        Self { http, agent }
    }

    /// Returns whether the default HTTP address was wanted, but is in use.
    pub(super) fn is_default_taken(&self, settings: &NodeSettings) -> bool {
        settings.http.listen == HttpListen::Usual && self.http.is_none()
    }

    /// Starts a thread for each listener, and starts the listeners of the extensions. `state_dir`
    /// is the directory that contains the event history.
    pub(super) fn start(
        self,
        settings: &NodeSettings,
        driver: &Arc<Driver>,
        control: &Arc<Control>,
        state_dir: PathBuf,
    ) -> io::Result<()> {
        for extension in control.extensions() {
            Arc::clone(extension).listen(control)?;
        }

        if let Some(sockets) = self.http {
            let router =
                HttpRouter::new(Arc::clone(driver), Arc::clone(control), state_dir, settings);
            let service = Service::Answer(Arc::new(router));
            serve(sockets, "http", "http-call", "answering over HTTP", service)?;
        }

        if let Some(sockets) = self.agent {
            let driver = Arc::clone(driver);
            let line = move || haproxy_agent::line(&ProbeSnapshot::of(&driver));
            let service = Service::Announce(Box::new(line));
            serve(sockets, "agent", "agent", "answering HAProxy's agent-check", service)?;
        }

        Ok(())
    }
}

/// Opens the sockets for `address`, and logs any failure. `key` names the setting in node.yaml.
fn open_configured(key: &str, address: &str) -> ListenSockets {
    let sockets = ListenSockets::open(address);
    match sockets.failure() {
        Some(failure) if sockets.is_open() => {
            log::info!("answers at {sockets}, but not at every address of {address}: {failure}");
        }
        Some(failure) => log::warn!(
            "cannot answer at {address}: {failure}; trying again. Free that address, or correct \
             `{key}` in node.yaml and restart"
        ),
        None => {}
    }
    sockets
}

/// Opens the default HTTP address. Returns `None` if the address is in use, perhaps by another node
/// on this machine. That is tolerated because the user has not asked for this address.
fn open_default() -> Option<ListenSockets> {
    let sockets = ListenSockets::open(HTTP_DEFAULT);
    if let Some(failure) = sockets.failure().filter(|failure| failure.is_taken()) {
        log::warn!(
            "no HTTP: cannot answer at {HTTP_DEFAULT}: {failure}; write another address, or off, \
             as `http` in node.yaml"
        );
        return None;
    }
    Some(sockets)
}

/// Starts a thread named `thread_name` that runs the event loop for `sockets`. `worker_name` is the
/// name of the threads for slow requests, and `what` describes the service in the log.
fn serve(
    sockets: ListenSockets,
    thread_name: &'static str,
    worker_name: &'static str,
    what: &'static str,
    service: Service,
) -> io::Result<()> {
    let body = move || match EventLoop::new(sockets, worker_name, what, service) {
        Ok(event_loop) => event_loop.run(),
        Err(error) => {
            log::error!("not {what}: {error}; check the limits of this process and restart");
        }
    };
    spawn(thread_name, body).map(drop)
}
