//! The HTTP interface: whether this node is master, and what it knows. It is read-only except for
//! beats. Yes-or-no answers do not take the core's lock.
//!
//! ```text
//! client ─► event_loop ─► wire::http ─► HttpRouter ─► role_check   200 or 503, from the lease
//!           │ limits        strict       │ ──► cache ─► pages   JSON, built once for many
//!           └ a thread for the rest      │ ──► extensions   /, checks, beats, /public, /probe
//!                                        └ host_header: accepted names of this node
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
mod body_excerpt;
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

use quorate_config::settings::extension::{self, NEEDS_FULL_BUILD};
use quorate_config::settings::http::{HTTP_DEFAULT, HttpListen};
use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::control::SCHEMA;
use quorate_config::wire::http::{BEAT_PREFIX, HttpError, HttpRequest, HttpResponse, Method};
use quorate_config::wire::json::{self, milliseconds};
use quorate_config::wire::pages::{LaterReport, VerdictReport};
use quorate_config::wire::prometheus;
use quorate_system::clock;
use quorate_system::thread::spawn;

use crate::control::Control;
use crate::core::driver::Driver;
use crate::extension::HttpRoutes;
use crate::http::cache::ResponseCache;
use crate::http::event_loop::{EventLoop, Handler, Service};
use crate::http::host_header::HostAllowlist;
use crate::http::metrics::Measured;
use crate::http::role_check::{ProbeAnswer, ProbeQuestion, ProbeSnapshot};
use crate::network::listen_sockets::ListenSockets;

/// How long one snapshot of the node serves all requests.
const STATUS_GOOD_FOR: Duration = Duration::from_millis(20);
/// How long data that was read from disk serves all requests.
const HISTORY_GOOD_FOR: Duration = Duration::from_secs(1);

/// The paths of the probes. A dash may be written as an underscore.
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

/// Pages that are built on request.
#[derive(Clone, Copy, Debug)]
enum DataPage {
    Status,
    Cluster,
    History,
    Config,
    Metrics,
}

const PAGES: [(&str, DataPage); 5] = [
    ("/status", DataPage::Status),
    ("/cluster", DataPage::Cluster),
    ("/history", DataPage::History),
    ("/config", DataPage::Config),
    ("/metrics", DataPage::Metrics),
];

/// Answers all requests.
#[derive(Debug)]
pub struct HttpRouter {
    pub driver: Arc<Driver>,
    pub control: Arc<Control>,
    pub state_dir: PathBuf,
    pub hosts: HostAllowlist,
    extensions: Vec<Box<dyn HttpRoutes>>,
    /// When this process started, since 1970.
    started_at: Duration,
    caches: [ResponseCache; 5],
}

impl HttpRouter {
    /// Answers for `driver`'s node, as `settings` allow. Its history is in `state_dir`.
    pub fn new(
        driver: Arc<Driver>,
        control: Arc<Control>,
        state_dir: PathBuf,
        settings: &NodeSettings,
    ) -> Self {
        let machine = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let mut spans = [STATUS_GOOD_FOR; 5];
        spans[DataPage::History as usize] = HISTORY_GOOD_FOR;
        let started_at = process_stats::started_at();
        let extensions = control.extensions().iter().cloned();
        Self {
            extensions: extensions.filter_map(|it| it.routes(&settings.http)).collect(),
            driver,
            control,
            state_dir,
            hosts: HostAllowlist::of(settings, machine.trim()),
            started_at,
            caches: spans.map(ResponseCache::new),
        }
    }

    pub fn page_or_404(&self, request: &HttpRequest<'_>, source: IpAddr) -> HttpResponse {
        let answer = match PAGES.iter().find(|(known, _)| *known == request.path) {
            Some((_, page)) => self.page(*page),
            // An extension builds on the earlier ones, and may show their data as a page.
            None => (self.extensions.iter().rev().find_map(|it| it.page(request, source)))
                .unwrap_or_else(not_found),
        };
        // The lines are built again, since the state may have changed meanwhile.
        let lines =
            answer.lines.clone() + &node_headers(&self.driver, &ProbeSnapshot::of(&self.driver));
        HttpResponse { lines, ..answer }
    }

    fn verdict(&self, question: ProbeQuestion) -> HttpResponse {
        let probe_snapshot = ProbeSnapshot::of(&self.driver);
        let mut verdict = probe_snapshot.answer(question);
        if question == ProbeQuestion::Readiness
            && verdict.is_yes
            && let Some(reason) = self.extensions.iter().find_map(|it| it.why_not_ready())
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

    fn page(&self, page: DataPage) -> HttpResponse {
        let probe_snapshot = ProbeSnapshot::of(&self.driver);
        // A request that takes the lock now would wait with the core.
        if probe_snapshot.is_stalled() {
            return later("the election loop is stalled");
        }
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

    /// Builds a page. Takes the lock to copy data.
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
            DataPage::Metrics => self.measured(),
        }
    }

    fn measured(&self) -> String {
        let view = self.driver.view();
        let report = self.control.status_of(&view);
        let document = view.committed;
        let counts = self.driver.counters().read();
        let writing = &self.control.doctor_facts().writing;
        let measured = Measured {
            // After the lock was taken, so that the acting state is read last.
            probe_snapshot: &ProbeSnapshot::of(&self.driver),
            report: &report,
            document: &document,
            counts: &counts,
            writes: &writing.times().all(),
            wall: Duration::from_nanos(clock::read().wall_ns),
            started_at: self.started_at,
        };
        let mut text = measured.text();
        self.extensions.iter().for_each(|it| it.measure(&mut text));
        text.end()
    }

    /// The extension that answers `request`, if its path may face the internet.
    pub fn exposing(&self, request: &HttpRequest<'_>) -> Option<&dyn HttpRoutes> {
        self.extensions.iter().rev().map(AsRef::as_ref).find(|it| it.is_exposed(request))
    }
}

impl Handler for HttpRouter {
    fn answer_at_once(&self, request: &HttpRequest<'_>, _: IpAddr) -> Option<HttpResponse> {
        if let Some(routes) = self.exposing(request) {
            return routes.exposed_at_once(request);
        }
        match request.host {
            _ if request.path.starts_with(BEAT_PREFIX) => Some(not_found()),
            _ if request.method == Method::Post => Some(HttpError::Method.answer()),
            Some(host) if !self.hosts.admit(host) => Some(HttpError::Host.answer()),
            // The server as a whole, whose methods are asked for (RFC 9110, 9.3.7).
            Some(_) | None if request.method == Method::Options && request.path == "*" => {
                Some(HttpResponse::text(""))
            }
            Some(_) | None => question(&request.path).map(|question| self.verdict(question)),
        }
    }

    fn answer(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> HttpResponse {
        if let Some(routes) = self.exposing(request) {
            let is_known = request.host.is_none_or(|host| self.hosts.admit(host));
            let source = if is_known { Some(source) } else { None };
            return routes.exposed(request, source, body);
        }
        self.answer_at_once(request, source).unwrap_or_else(|| self.page_or_404(request, source))
    }
}

fn question(path: &str) -> Option<ProbeQuestion> {
    let same = |known: &str| {
        let bytes = path.bytes().map(|byte| if byte == b'_' { b'-' } else { byte });
        known.bytes().eq(bytes)
    };
    QUESTIONS.iter().find(|(known, _)| same(known)).map(|(_, question)| *question)
}

fn not_found() -> HttpResponse {
    if extension::is_full() {
        return HttpResponse::line(404, "not found: / lists the available paths");
    }
    let paths = PAGES.map(|(path, _)| path).join(", ");
    let hint =
        format!("not found: a page, a check or a beat {NEEDS_FULL_BUILD}, which has {paths}");
    HttpResponse::line(404, &format!("{hint} and the probes, such as /master"))
}

/// The answer if a later attempt may succeed.
pub fn later(why: &str) -> HttpResponse {
    let json = json::line(&LaterReport { schema: SCHEMA, ok: false, reason: why.to_owned() });
    HttpResponse { lines: "Retry-After: 1\r\n".to_owned(), ..HttpResponse::json(503, json) }
}

/// The master that the node knows; while it acts, the node itself.
fn master<'a>(driver: &'a Driver, probe_snapshot: &'a ProbeSnapshot) -> Option<&'a str> {
    match probe_snapshot.acting {
        Some(_) => Some(driver.name().as_str()),
        None => probe_snapshot.snapshot.summary.master.as_ref().map(|master| master.as_str()),
    }
}

/// The headers about this node in every answer.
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

/// The listening sockets in node.yaml.
pub(super) struct HttpListeners {
    http: Option<ListenSockets>,
    agent: Option<ListenSockets>,
}

impl HttpListeners {
    /// Opens them, as far as that is possible now. HTTP clients may have to wait; this node's vote
    /// does not.
    pub(super) fn open(settings: &NodeSettings) -> Self {
        let http = match &settings.http.listen {
            HttpListen::Off => None,
            HttpListen::At(address) => Some(opened("http", address)),
            HttpListen::Usual => opened_usual(),
        };
        let agent = settings.http.agent.as_ref().map(|address| opened("agent", address));
        Self { http, agent }
    }

    /// Serves them, and those of the extensions, on threads of their own.
    /// The node's history is in `state_dir`.
    pub(super) fn start(
        self,
        settings: &NodeSettings,
        driver: &Arc<Driver>,
        control: &Arc<Control>,
        state_dir: PathBuf,
    ) -> io::Result<()> {
        control.extensions().iter().try_for_each(|it| Arc::clone(it).listen(control))?;
        if let Some(sockets) = self.http {
            let router =
                HttpRouter::new(Arc::clone(driver), Arc::clone(control), state_dir, settings);
            let service = Service::Answer(Arc::new(router));
            serve(sockets, ["http", "http-call"], "answering over HTTP", service)?;
        }
        if let Some(sockets) = self.agent {
            let driver = Arc::clone(driver);
            let line = move || haproxy_agent::line(&ProbeSnapshot::of(&driver));
            let service = Service::Announce(Box::new(line));
            serve(sockets, ["agent", "agent"], "answering HAProxy's agent-check", service)?;
        }
        Ok(())
    }
}

fn opened(key: &str, address: &str) -> ListenSockets {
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

/// The default address was not configured: another node on this machine may have it.
fn opened_usual() -> Option<ListenSockets> {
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

/// Serves clients on a thread of its own, as soon as a socket is open. `names` are those of this
/// thread and of its request threads; `what` describes the service in the log.
fn serve(
    sockets: ListenSockets,
    names: [&'static str; 2],
    what: &'static str,
    service: Service,
) -> io::Result<()> {
    let [thread, name] = names;
    let body = move || match EventLoop::new(sockets, name, what, service) {
        Ok(callers) => callers.run(),
        Err(error) => {
            log::error!("not {what}: {error}; check the limits of this process and restart");
        }
    };
    spawn(thread, body).map(drop)
}
