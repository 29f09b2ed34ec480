//! The public page with its script and style, which are compiled into the binary.

use std::sync::LazyLock;

use quorate_config::wire::http::HttpResponse;
use quorate_monitor::settings::PublicPage;

use crate::static_files::{POLICY, PageAssets, file};

/// The path, within the public page, of the script that finds its base URL.
pub(super) const PUBLIC_BASE: &str = "?base";

static ASSETS: LazyLock<PageAssets> = LazyLock::new(|| {
    PageAssets::new(&[
        ("public.css", include_str!("assets/public.css")),
        ("public.js", include_str!("assets/public.js")),
    ])
});

/// The public page. Its script fetches the states.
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
        ("text", &settings.text.lines().map(escaped).collect::<Vec<_>>().join("\n")),
    ];
    let lines = format!("{POLICY}; base-uri 'self'\r\n");
    HttpResponse { lines, ..ASSETS.page(include_str!("assets/public.html"), &parts) }
}

/// The asset at `path` within the public page.
pub(super) fn public_asset(path: &str) -> Option<HttpResponse> {
    if path == PUBLIC_BASE {
        return Some(file("public_base.js", include_str!("assets/public_base.js")));
    }
    ASSETS.asset(path)
}

/// `text` as the content of an element or attribute of HTML or XML (N7).
pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '<' | '>' | '&' | '"' | '\'' => escaped += &format!("&#{};", u32::from(letter)),
            // XML 1.0, section 2.2, does not allow these in any form.
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => escaped.push(' '),
            _ => escaped.push(letter),
        }
    }
    escaped
}
