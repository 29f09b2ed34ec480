//! The status page with its scripts and styles, which are compiled into the binary. One set serves the
//! read-only port and the web listener. A page loads nothing from other hosts.
//!
//! The path of an asset, `assets/EDITION/NAME`, has a hash of the assets of its page, so that browsers can keep
//! them: each request costs a connection.

use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;

use quorate_config::wire::http::{HttpRequest, HttpResponse};

/// The content security policy, without its `base-uri`.
pub(super) const POLICY: &str = "Content-Security-Policy: default-src 'self'; img-src data:; object-src 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

macro_rules! assets {
    ($($name:literal)+) => { &[$(($name, include_str!(concat!("assets/", $name)))),+] };
}

static SHARED: &[(&str, &str)] =
    assets!["base.css" "charts.js" "dom.js" "format.js" "parts.js" "requests.js"];
static OF_STATUS_PAGE: &[(&str, &str)] = assets![
    "password_prompt.js" "group_pages.js"
    "page.css" "page.js" "store.js" "headline.js" "checks.js" "check.js" "incidents.js"
    "cluster.js" "links.js" "account.js" "forms.css" "session.js" "sign_in.js" "dialog.js"
    "inputs.js" "fields.js" "editor.js" "controls.js" "settings.js"
    "choices.js" "beat.js" "windows.js" "selection.js" "revisions.js" "handover.js"
];

static STATUS_PAGE: LazyLock<PageAssets> = LazyLock::new(|| PageAssets::new(OF_STATUS_PAGE));

/// The assets of one page: the shared ones, and its own.
pub(super) struct PageAssets {
    own: &'static [(&'static str, &'static str)],
    /// `assets/EDITION`.
    folder: String,
}

/// The status page or one of its assets, on the read-only port. The path of a check has its page
/// for a browser that navigates there, and is left to its JSON for all other clients.
pub(super) fn read_only_file(request: &HttpRequest<'_>) -> Option<HttpResponse> {
    // The Fetch standard's value for documents. Java's default also begins with text/html.
    let wants_html =
        request.header("accept").is_some_and(|it| it.contains("application/xhtml+xml"));
    if request.path == "/" || request.path.starts_with("/checks/") && wants_html {
        let lines = format!("{POLICY}; base-uri 'none'\r\n");
        return Some(HttpResponse { lines, ..status_page("read-only") });
    }
    STATUS_PAGE.asset(request.path.strip_prefix('/')?)
}

/// The same on the web listener, which adds its own policy. The page holds no data: it asks for a
/// login, and then uses `/api/`.
pub(super) fn web_file(path: &str) -> Option<HttpResponse> {
    if ["/", "/setup"].contains(&path) || path.starts_with("/checks/") {
        return Some(status_page("sign-in"));
    }
    STATUS_PAGE.asset(path.strip_prefix('/')?)
}

fn status_page(access: &str) -> HttpResponse {
    // Not left to the styles, which do not load below a sub-path.
    let hidden = if access == "read-only" { "" } else { "hidden" };
    STATUS_PAGE.page(include_str!("assets/page.html"), &[("access", access), ("hidden", hidden)])
}

impl PageAssets {
    pub(super) fn new(own: &'static [(&'static str, &'static str)]) -> Self {
        let mut hasher = DefaultHasher::new();
        // Without lengths, whose size differs between machines.
        SHARED.iter().chain(own).for_each(|(_, text)| hasher.write(text.as_bytes()));
        Self { own, folder: format!("assets/{:x}", hasher.finish()) }
    }

    /// A shared asset or one of its own. Behind a proxy, the page may be from a node of another release:
    /// then this node's file is better than none, but must not be kept under that path.
    pub(super) fn asset(&self, path: &str) -> Option<HttpResponse> {
        if !path.starts_with("assets/") {
            return None;
        }
        let (folder, name) = path.rsplit_once('/')?;
        let (_, text) = SHARED.iter().chain(self.own).find(|(known, _)| *known == name)?;
        let cache = if folder == self.folder { "max-age=31536000, immutable" } else { "no-store" };
        Some(HttpResponse { lines: format!("Cache-Control: {cache}\r\n"), ..file(name, text) })
    }

    /// `template` with each `@@name@@` replaced by that part. Parts are not searched for further names.
    pub(super) fn page(&self, template: &str, parts: &[(&str, &str)]) -> HttpResponse {
        let folder = [("assets", self.folder.as_str())];
        let part = |name| folder.iter().chain(parts).find(|it| it.0 == name).map_or("", |it| it.1);
        let pieces = template.split("@@").enumerate();
        let text: String = pieces.map(|(at, it)| if at % 2 == 0 { it } else { part(it) }).collect();
        HttpResponse { kind: "text/html; charset=utf-8", ..HttpResponse::text(&text) }
    }
}

pub(super) fn file(name: &str, text: &str) -> HttpResponse {
    let kind = match name.rsplit_once('.') {
        Some((_, "css")) => "text/css; charset=utf-8",
        Some(_) | None => "text/javascript; charset=utf-8",
    };
    HttpResponse { kind, ..HttpResponse::text(text) }
}
