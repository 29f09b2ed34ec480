//! Everything below `/public`: the main page, and below `/public/NAME` the page of each group. All
//! visitors are served from one snapshot, by the event loop; when the snapshot is due, one request
//! gets a thread and renews it.

mod status;
mod files;
mod feeds;
mod badges;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_config::wire::http::{HttpRequest, HttpResponse, percent_decoded};
use quorate_monitor::daemon::Monitor;
use quorate_monitor::daemon::http::unavailable;
use quorate_node::extension::HttpRoutes;
use quorate_node::http::cache::ResponseCache;
use quorate_supervisor::child_limits;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use crate::public::status::{PublicFacts, PublicStatus};
use crate::static_files;

/// The age at which a snapshot is renewed.
const RENEW_AFTER: Duration = Duration::from_secs(2);
/// The age up to which it serves others meanwhile.
const SERVED_FOR: Duration = Duration::from_secs(10);

/// The rest of the path after `/public/`, if a proxy's rule for `/public` may have matched it.
///
/// nginx matches a prefix of the normalized path, and may pass on the original one (`location` and
/// `proxy_pass` in its manual). So `/publicity` and `/checks/../public` end here too, as not found.
fn path_within<'a>(request: &'a HttpRequest<'_>) -> Option<&'a str> {
    let path = &*request.path;
    let decoded = percent_decoded(path);
    let is_disguised = decoded.contains("./") && decoded.contains("/public")
        || decoded.trim_start_matches('/').starts_with("public");
    match path.strip_prefix("/public") {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => {
            Some(rest.trim_start_matches('/'))
        }
        Some(_) | None => is_disguised.then_some("/"),
    }
}

/// The public page with its feeds and badges.
#[derive(Debug)]
pub(super) struct PublicSite {
    monitor: Arc<Monitor>,
    /// The event loop takes this lock, so it is held only to copy.
    latest: Mutex<Latest>,
    /// Lets one thread renew the snapshot, and limits the wait of the others. Its text is empty.
    renewal: ResponseCache,
}

#[derive(Debug)]
struct Latest {
    snapshot: Arc<Snapshot>,
    renew_at: Deadline,
    served_until: Deadline,
}

/// The pages by their names. That of the main page is empty, and it is missing if it has no check.
type Snapshot = BTreeMap<String, RenderedPage>;

#[derive(Debug)]
struct RenderedPage {
    status: PublicStatus,
    files: [(&'static str, HttpResponse); 4],
}

/// The public page on both listeners, and the status page on the read-only port.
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

    fn page(&self, request: &HttpRequest<'_>, _: IpAddr) -> Option<HttpResponse> {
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

    /// The answer, unless this request has to renew the snapshot or wait for that.
    fn answer_at_once(&self, path: &str, query: &str) -> Option<HttpResponse> {
        let mut latest = self.latest();
        if latest.renew_at.has_passed() {
            latest.renew_at = Deadline::after(RENEW_AFTER);
            return None;
        }
        drop(latest);
        self.serve(path, query)
    }

    fn answer(&self, path: &str, query: &str) -> HttpResponse {
        child_limits::restore_priority();
        self.renewal.read(0, &|| {
            let renew_at = Deadline::after(RENEW_AFTER);
            let served_until = Deadline::after(SERVED_FOR);
            let snapshot = Arc::new(snapshot(&self.monitor));
            *self.latest() = Latest { snapshot, renew_at, served_until };
            String::new()
        });
        self.serve(path, query)
            .unwrap_or_else(|| unavailable("the status is not available at the moment"))
    }

    fn serve(&self, path: &str, query: &str) -> Option<HttpResponse> {
        let latest = Some(self.latest()).filter(|latest| !latest.served_until.has_passed());
        let snapshot = latest.map(|latest| Arc::clone(&latest.snapshot))?;
        let (name, rest) = path.split_once('/').unwrap_or((path, ""));
        let (page, path) = if !name.is_empty()
            && let Some(of_group) = snapshot.get(name)
        {
            (of_group, rest.trim_start_matches('/'))
        } else if let Some(main) = snapshot.get("") {
            (main, path)
        } else {
            let reason = "not found; the main public page needs a check with `public: true`";
            return Some(HttpResponse::line(404, reason));
        };
        let path = if path.is_empty() && query == "base" { files::PUBLIC_BASE } else { path };
        let file = page.files.iter().find(|file| file.0 == path).map(|file| file.1.clone());
        let file = file.or_else(|| files::public_asset(path));
        Some(match file.or_else(|| badges::find(&page.status, path)) {
            Some(found) => HttpResponse { is_public: true, ..found },
            None => HttpResponse::line(404, "not found"),
        })
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        lock(&self.latest)
    }
}

fn snapshot(monitor: &Monitor) -> Snapshot {
    let Some(view) = monitor.view() else { return Snapshot::new() };
    let settings = &view.settings;
    let mut facts = None;
    let main = ("", &settings.public, settings.checks_on_main_page());
    let others = settings.pages.iter().map(|it| (&*it.name, &it.head, settings.checks_on(it)));
    let pages = others.chain(Some(main).filter(|(.., checks)| !checks.is_empty()));
    let rendered = pages.map(|(name, head, checks)| {
        let facts = facts.get_or_insert_with(|| PublicFacts::new(&view, monitor.history()));
        let mut status = PublicStatus::of(facts, name, head, &checks);
        let json = status.take_json();
        let files = [
            ("", files::public_page(head, &status.headline())),
            ("status.json", HttpResponse::json(200, json + "\n")),
            ("feed.atom", feeds::atom(&status)),
            ("feed.json", feeds::json(&status)),
        ];
        (name.to_owned(), RenderedPage { status, files })
    });
    rendered.collect()
}
