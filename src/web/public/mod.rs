//! The public status pages, which need no login: the main page at `/public`, and the page of each
//! group at `/public/NAME`.
//!
//! The event loop serves all visitors from one pre-rendered snapshot. When the snapshot is due for
//! renewal, one request is passed to a thread, which renders a new snapshot.

mod status;
mod incidents;
mod files;
mod feeds;
mod badges;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_monitor::daemon::http::unavailable;
use quorate_monitor::daemon::{Monitor, MonitorView};
use quorate_monitor::history::UptimeHistory;
use quorate_node::extension::{HttpClient, HttpRoutes};
use quorate_node::http::cache::ResponseCache;
use quorate_settings::percent_encoding::percent_decoded;
use quorate_supervisor::child_limits;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::http::{HttpRequest, HttpResponse};

use crate::public::status::{PublicFacts, PublicStatus};
use crate::static_files;

/// The age at which a snapshot is renewed.
const RENEW_AFTER: Duration = Duration::from_secs(2);
/// The maximum age of a snapshot that is still served while its renewal is in progress.
const SERVED_FOR: Duration = Duration::from_secs(10);

/// Returns the part of the request's path after `/public/`, or `None` if the request is not for the
/// public pages.
///
/// A reverse proxy that is meant to expose only `/public` may also let through look-alike paths,
/// such as `/publicity` and `/checks/../public`. (nginx, for example, matches a prefix of the
/// normalized path, but may forward the original path; see `location` and `proxy_pass` in its
/// manual.) Those paths must not reach a private page, so this returns `"/"` for them, which leads
/// to a 404.
fn path_within<'a>(request: &'a HttpRequest<'_>) -> Option<&'a str> {
    let path = &*request.path;
    let decoded = percent_decoded(path);
    let may_normalize_to_public = decoded.contains("./") && decoded.contains("/public");
    let begins_like_public = decoded.trim_start_matches('/').starts_with("public");

    match path.strip_prefix("/public") {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => {
            Some(rest.trim_start_matches('/'))
        }
        Some(_) | None => (may_normalize_to_public || begins_like_public).then_some("/"),
    }
}

/// The public page with its feeds and badges.
#[derive(Debug)]
pub(super) struct PublicSite {
    monitor: Arc<Monitor>,
    /// The current snapshot. The event loop takes this lock, so it must be held only briefly, to
    /// copy or replace the value.
    latest: Mutex<Latest>,
    /// A lock that lets only one thread at a time renew the snapshot, and limits how long the other
    /// threads wait. `ResponseCache` is used only because it provides such a lock; the text that it
    /// caches is always empty.
    renewal: ResponseCache,
}

#[derive(Debug)]
struct Latest {
    snapshot: Arc<Snapshot>,
    /// The time after which the next request renews the snapshot.
    renew_at: Deadline,
    /// The time after which the snapshot is too old to be served.
    served_until: Deadline,
}

/// The rendered pages, by name. The main page has the empty name, and is absent if it has no
/// checks.
pub(crate) type Snapshot = BTreeMap<String, RenderedPage>;

#[derive(Debug)]
pub(crate) struct RenderedPage {
    status: PublicStatus,
    /// The pre-rendered responses, each with its path relative to the page.
    files: [(&'static str, HttpResponse); 4],
}

impl RenderedPage {
    /// Returns the file or badge at `path`, which is relative to the page.
    pub(crate) fn find(&self, path: &str) -> Option<HttpResponse> {
        let rendered = self.files.iter().find(|(file_path, _)| *file_path == path);
        let file = rendered.map(|(_, response)| response.clone());
        file.or_else(|| files::public_asset(path)).or_else(|| badges::find(&self.status, path))
    }
}

/// Serves the public pages on both the web listener and the read-only port, and the status page on
/// the read-only port.
impl HttpRoutes for PublicSite {
    fn is_exposed(&self, request: &HttpRequest<'_>) -> bool {
        path_within(request).is_some()
    }

    fn exposed_at_once(&self, request: &HttpRequest<'_>) -> Option<HttpResponse> {
        self.answer_at_once(path_within(request)?, request.query)
    }

    fn exposed(&self, request: &HttpRequest<'_>, _: Option<IpAddr>, _: &[u8]) -> HttpResponse {
        self.answer(path_within(request).expect("the request is exposed"), request.query)
    }

    fn page(&self, request: &HttpRequest<'_>, _: HttpClient) -> Option<HttpResponse> {
        static_files::read_only_file(request)
    }
}

impl PublicSite {
    pub(super) fn new(monitor: Arc<Monitor>) -> Self {
        let now = Deadline::now();
        let latest =
            Mutex::new(Latest { snapshot: Arc::default(), renew_at: now, served_until: now });
        Self { monitor, latest, renewal: ResponseCache::new(RENEW_AFTER / 2) }
    }

    /// Answers from the current snapshot without blocking. Returns `None` if this request must
    /// renew the snapshot or wait for the renewal.
    fn answer_at_once(&self, path: &str, query: &str) -> Option<HttpResponse> {
        let mut latest = self.latest();
        if latest.renew_at.has_passed() {
            // This request will renew the snapshot: returning `None` makes the caller pass it to a
            // thread for that. Postpone `renew_at`, so that the following requests do not start a
            // renewal too.
            latest.renew_at = Deadline::after(RENEW_AFTER);
            return None;
        }

        drop(latest);
        self.serve(path, query)
    }

    /// Renews the snapshot, or waits for another thread to renew it, and then answers. This may
    /// block.
    fn answer(&self, path: &str, query: &str) -> HttpResponse {
        // Drop the daemon's raised CPU priority, so that rendering pages for visitors does not
        // compete with the election.
        child_limits::restore_priority();

        // Renew the snapshot. `renewal` is a cache, but is used here only as a lock, so that one
        // thread at a time runs the closure. The cache version 0 and the cached empty string are
        // therefore dummies.
        self.renewal.read(0, &|| {
            let renew_at = Deadline::after(RENEW_AFTER);
            let served_until = Deadline::after(SERVED_FOR);
            let rendered = self.monitor.view().map(|view| snapshot(&view, self.monitor.history()));
            let snapshot = Arc::new(rendered.unwrap_or_default());
            *self.latest() = Latest { snapshot, renew_at, served_until };
            String::new()
        });

        self.serve(path, query)
            .unwrap_or_else(|| unavailable("the status is not available at the moment"))
    }

    /// Looks up `path` in the current snapshot. Returns `None` if the snapshot is too old to be
    /// served.
    fn serve(&self, path: &str, query: &str) -> Option<HttpResponse> {
        let latest = self.latest();
        if latest.served_until.has_passed() {
            return None;
        }
        let snapshot = Arc::clone(&latest.snapshot);
        drop(latest);

        // If the first segment of the path names a group's page, the rest is relative to that page.
        // Otherwise the whole path is relative to the main page.
        let (name, rest) = path.split_once('/').unwrap_or((path, ""));
        let (page, path) = if !name.is_empty()
            && let Some(group_page) = snapshot.get(name)
        {
            (group_page, rest.trim_start_matches('/'))
        } else if let Some(main) = snapshot.get("") {
            (main, path)
        } else {
            let reason = "not found; the main public page needs a check with `public: true`";
            return Some(HttpResponse::line(404, reason));
        };

        // A request with an empty path and the query `?base` asks for the script that sets the
        // page's base URL. That script is stored under the name `PUBLIC_BASE`.
        let path = if path.is_empty() && query == "base" { files::PUBLIC_BASE } else { path };
        Some(match page.find(path) {
            Some(found) => HttpResponse { is_public: true, ..found },
            None => HttpResponse::line(404, "not found"),
        })
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        lock(&self.latest)
    }
}

/// Renders all public pages from the monitor's current state.
pub(crate) fn snapshot(view: &MonitorView, history: &UptimeHistory) -> Snapshot {
    let settings = &view.settings;

    // Each page is given by its name, its settings and its checks.
    let main_checks = settings.checks_on_main_page();
    let mut pages = Vec::new();
    for page in settings.pages.iter() {
        pages.push((&*page.name, &page.head, settings.checks_on(page)));
    }
    if !main_checks.is_empty() {
        pages.push(("", &settings.public, main_checks));
    }

    // Do not read the history unless a page needs it.
    let mut snapshot = Snapshot::new();
    if pages.is_empty() {
        return snapshot;
    }
    let mut facts = PublicFacts::new(view, history);

    for (name, head, checks) in pages {
        let mut status = PublicStatus::of(&mut facts, name, head, &checks);
        let json = status.take_json();
        let files = [
            ("", files::public_page(head, &status.headline())),
            ("status.json", HttpResponse::json(200, json + "\n")),
            ("feed.atom", feeds::atom(&status)),
            ("feed.json", feeds::json(&status)),
        ];
        snapshot.insert(name.to_owned(), RenderedPage { status, files });
    }

    snapshot
}
