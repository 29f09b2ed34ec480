//! The status page with its scripts and styles, which are compiled into the binary. The read-only
//! port and the web listener serve the same files. A page loads nothing from other hosts.
//!
//! Assets have paths of the form `assets/EDITION/NAME`, where `EDITION` is a hash of all assets of
//! the page. This lets browsers cache them indefinitely, which matters because each request costs a
//! new connection.

use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;

use quorate_wire::http::{HttpRequest, HttpResponse};

/// The Content Security Policy header of the pages. Callers append their own `base-uri` directive.
pub(super) const POLICY: &str = "Content-Security-Policy: default-src 'self'; img-src data:; object-src 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

// Expands a list of file names to pairs of file name and content.
macro_rules! assets {
    ($($name:literal)+) => { &[$(($name, include_str!(concat!("assets/", $name)))),+] };
}

/// The assets that both the status page and the public page use.
static SHARED: &[(&str, &str)] =
    assets!["base.css" "charts.js" "dom.js" "format.js" "parts.js" "requests.js"];
static OF_STATUS_PAGE: &[(&str, &str)] = assets![
    "prompts.js" "secrets.js" "group_pages.js"
    "page.css" "page.js" "store.js" "headline.js" "checks.js" "check.js" "incidents.js"
    "cluster.js" "links.js" "account.js" "forms.css" "session.js" "sign_in.js" "dialog.js"
    "inputs.js" "fields.js" "draft.js" "editor.js" "controls.js" "settings.js"
    "choices.js" "beat.js" "windows.js" "selection.js" "revisions.js" "handover.js"
];

static STATUS_PAGE: LazyLock<PageAssets> = LazyLock::new(|| PageAssets::new(OF_STATUS_PAGE));

/// The scripts and styles of one page, which consist of the `SHARED` assets and the page's own.
pub(super) struct PageAssets {
    /// The file name and content of each asset that only this page uses.
    own: &'static [(&'static str, &'static str)],
    /// The path prefix of the assets: `assets/` followed by a hash of their content.
    folder: String,
}

/// Returns the status page or one of its assets, for the read-only port.
///
/// The path `/checks/NAME` serves both the status page and a JSON report. A browser that navigates
/// there gets the page. For any other client this returns `None`, so that it gets the report.
pub(super) fn read_only_file(request: &HttpRequest<'_>) -> Option<HttpResponse> {
    // Recognize a navigating browser by `application/xhtml+xml` in its `Accept` header (see the
    // Fetch standard). `text/html` would not do, because Java's HTTP client sends it by default.
    let wants_html =
        request.header("accept").is_some_and(|it| it.contains("application/xhtml+xml"));
    if request.path == "/" || request.path.starts_with("/checks/") && wants_html {
        let lines = format!("{POLICY}; base-uri 'none'\r\n");
        return Some(HttpResponse { lines, ..status_page("read-only") });
    }

    STATUS_PAGE.asset(request.path.strip_prefix('/')?)
}

/// Returns the status page or one of its assets, for the port that requires sign-in. The page
/// itself contains no data: it asks the user to sign in, and then calls `/api/`. The caller adds
/// the Content Security Policy header.
pub(super) fn web_file(path: &str) -> Option<HttpResponse> {
    if ["/", "/setup"].contains(&path) || path.starts_with("/checks/") {
        return Some(status_page("sign-in"));
    }
    STATUS_PAGE.asset(path.strip_prefix('/')?)
}

/// Renders the status page. `access` is `read-only` or `sign-in`, and tells the page's script which
/// listener it was loaded from.
fn status_page(access: &str) -> HttpResponse {
    // The notes in the footer apply only to read-only access, so hide them otherwise. This uses the
    // HTML attribute `hidden` rather than CSS, because the style sheets fail to load if a proxy
    // serves the page below a sub-path.
    let hidden = if access == "read-only" { "" } else { "hidden" };
    STATUS_PAGE.page(include_str!("assets/page.html"), &[("access", access), ("hidden", hidden)])
}

impl PageAssets {
    pub(super) fn new(own: &'static [(&'static str, &'static str)]) -> Self {
        let mut hasher = DefaultHasher::new();
        // Hash only the bytes. Hashing lengths too would make the result depend on the machine's
        // word size.
        SHARED.iter().chain(own).for_each(|(_, text)| hasher.write(text.as_bytes()));
        Self { own, folder: format!("assets/{:x}", hasher.finish()) }
    }

    /// Returns the asset at `path`, if this page has an asset with that file name.
    ///
    /// The directory part of `path` is a hash of all assets, so it differs between releases. A
    /// proxy may send the page request to a node with another release, and the asset request to
    /// this node. If the hash does not match, this node serves its own version of the file, and
    /// tells the browser not to cache it.
    pub(super) fn asset(&self, path: &str) -> Option<HttpResponse> {
        if !path.starts_with("assets/") {
            return None;
        }

        let (folder, name) = path.rsplit_once('/')?;
        let (_, text) = SHARED.iter().chain(self.own).find(|(file_name, _)| *file_name == name)?;

        let cache = if folder == self.folder { "max-age=31536000, immutable" } else { "no-store" };
        Some(HttpResponse { lines: format!("Cache-Control: {cache}\r\n"), ..file(name, text) })
    }

    /// Renders `template`, replacing each `@@name@@` with the value of that name in `parts`.
    /// `@@assets@@` becomes the path prefix of the assets, and an unknown name becomes empty.
    /// Placeholders inside the inserted values are not expanded.
    pub(super) fn page(&self, template: &str, parts: &[(&str, &str)]) -> HttpResponse {
        let folder = [("assets", self.folder.as_str())];
        let part = |name| {
            let found = folder.iter().chain(parts).find(|(part_name, _)| *part_name == name);
            found.map_or("", |(_, value)| *value)
        };

        // After splitting at `@@`, the pieces at odd indexes are the names of placeholders.
        let pieces = template.split("@@").enumerate();
        let text: String =
            pieces.map(|(index, piece)| if index % 2 == 0 { piece } else { part(piece) }).collect();
        HttpResponse { kind: "text/html; charset=utf-8", ..HttpResponse::text(&text) }
    }
}

/// Returns a response with the style sheet or script `text`. The content type follows from `name`.
pub(super) fn file(name: &str, text: &str) -> HttpResponse {
    let kind = match name.rsplit_once('.') {
        Some((_, "css")) => "text/css; charset=utf-8",
        Some(_) | None => "text/javascript; charset=utf-8",
    };
    HttpResponse { kind, ..HttpResponse::text(text) }
}
