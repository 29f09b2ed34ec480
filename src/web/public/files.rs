//! The HTML, script and style sheet of the public page, which are compiled into the binary.

use std::sync::LazyLock;

use quorate_monitor::settings::PublicPage;
use quorate_wire::http::HttpResponse;

use crate::static_files::{POLICY, PageAssets, file};

/// The relative URL of a script that sets the base URL of the public page.
///
/// The page is served at both `/public` and `/public/`. A relative path would resolve differently
/// from these two, so this URL consists only of a query.
pub(super) const PUBLIC_BASE: &str = "?base";

static ASSETS: LazyLock<PageAssets> = LazyLock::new(|| {
    PageAssets::new(&[
        ("public.css", include_str!("assets/public.css")),
        ("public.js", include_str!("assets/public.js")),
    ])
});

/// Renders the HTML of the public page. The states of the checks are fetched later by the page's
/// script.
pub(super) fn public_page(settings: &PublicPage, headline: &str) -> HttpResponse {
    let logo = settings.logo.as_ref().map(|it| format!("<img src=\"{}\" alt=\"\">", escaped(it)));
    let link = settings
        .link
        .as_ref()
        .map(|link| format!("<a href=\"{}\">{}</a>", escaped(&link.url), escaped(&link.host)));

    let parts = [
        ("title", &*escaped(settings.title())),
        ("headline", &escaped(headline)),
        ("logo", &logo.unwrap_or_default()),
        ("link", &link.unwrap_or_default()),
        ("text", &escaped_lines(&settings.text)),
    ];

    let lines = format!("{POLICY}; base-uri 'self'\r\n");
    HttpResponse { lines, ..ASSETS.page(include_str!("assets/public.html"), &parts) }
}

/// Returns the script or style sheet at `path`, which is relative to the public page.
pub(super) fn public_asset(path: &str) -> Option<HttpResponse> {
    if path == PUBLIC_BASE {
        return Some(file("public_base.js", include_str!("assets/public_base.js")));
    }
    ASSETS.asset(path)
}

/// Like [`escaped`], but keeps the line breaks.
pub(super) fn escaped_lines(text: &str) -> String {
    text.lines().map(escaped).collect::<Vec<_>>().join("\n")
}

/// Escapes `text` for use in an element or attribute of HTML or XML (N7).
pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '<' | '>' | '&' | '"' | '\'' => escaped += &format!("&#{};", u32::from(letter)),
            // Replace control characters and noncharacters. XML 1.0 (section 2.2) forbids most of
            // them, even as character references.
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => escaped.push(' '),
            _ => escaped.push(letter),
        }
    }
    escaped
}
