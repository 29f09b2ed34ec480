//! Tests of how the status page and its assets are served. The tests in `browser` run the page's
//! scripts.

use std::collections::BTreeMap;

use super::{Reply, founded, get, http_address, send_raw, send_request, start_monitoring};

/// The maximum total size of a page's scripts and styles, which are embedded in the binary.
const ASSETS_BYTES_MAX: usize = 200 << 10;

/// Returns each part of `text` that begins after an occurrence of `from` and ends before the next
/// `to`.
fn between<'a>(text: &'a str, from: &'a str, to: char) -> impl Iterator<Item = &'a str> {
    text.split(from).skip(1).filter_map(move |rest| rest.split(to).next())
}

/// Fetches all assets below `base` that `page` loads, directly or through a JavaScript import.
/// Returns the replies by file name.
fn assets_of(address: &str, base: &str, page: &str) -> BTreeMap<String, Reply> {
    // An asset's path is `assets/EDITION/NAME`. EDITION identifies the release, so it is the same
    // for all assets.
    let linked: Vec<_> =
        between(page, "assets/", '"').filter_map(|path| path.split_once('/')).collect();
    let (edition, _) = linked[0];
    let mut pending: Vec<String> = linked.iter().map(|(_, name)| (*name).to_owned()).collect();

    let mut assets = BTreeMap::new();
    while let Some(name) = pending.pop() {
        let reply = get(address, &format!("{base}assets/{edition}/{name}"));
        assert_eq!(reply.status, 200, "{name}");
        let imports = between(&reply.body, " from './", '\'');
        pending.extend(imports.filter(|import| !assets.contains_key(*import)).map(str::to_owned));
        assets.insert(name, reply);
    }
    assets
}

#[test]
fn the_pages_load_only_their_own_assets_which_are_small_and_cacheable() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h, public: true}]");
    let alpha = http_address(&cluster, "alpha");

    for base in ["/", "/public/"] {
        let page = get(&alpha, base);
        assert_eq!(page.line("Content-Type"), Some("text/html; charset=utf-8"));
        let policy = page.line("Content-Security-Policy").unwrap();
        assert!(policy.starts_with("default-src 'self';"), "{policy}");
        assert!(
            !["*", "http", "unsafe"].iter().any(|forbidden| policy.contains(forbidden)),
            "{policy}"
        );

        let head = send_request(&alpha, "HEAD", base);
        assert_eq!(head.line("Content-Length"), Some(&*page.body.len().to_string()));

        let assets = assets_of(&alpha, base, &page.body);
        assert!(assets.contains_key("dom.js") && assets.contains_key("base.css"));
        for (name, reply) in &assets {
            assert_eq!(reply.line("Cache-Control"), Some("max-age=31536000, immutable"), "{name}");
        }
        let bytes: usize = assets.values().map(|reply| reply.body.len()).sum();
        assert!(bytes <= ASSETS_BYTES_MAX, "{bytes} bytes");

        // `assets/0/` is the URL prefix of another release. An asset that is requested with it is
        // still served, but must not be cached.
        let of_other_release = get(&alpha, &format!("{base}assets/0/dom.js"));
        assert_eq!(of_other_release.body, assets["dom.js"].body);
        assert_eq!(of_other_release.line("Cache-Control"), Some("no-store"));
    }

    // The public page does not serve the assets that only the private page needs.
    assert_eq!(get(&alpha, "/public/assets/0/page.js").status, 404);
}

#[test]
fn the_url_of_a_check_returns_html_to_browsers_and_json_to_other_clients() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h}]");
    let alpha = http_address(&cluster, "alpha");

    // Only a browser gets HTML. The first `Accept` header is a browser's. The second also begins
    // with `text/html`, but is the default of Java's HTTP client, which gets JSON.
    for (accept, kind) in [
        ("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", "text/html"),
        ("text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", "application/json"),
        ("*/*", "application/json"),
    ] {
        let request = format!("GET /checks/job HTTP/1.0\r\nAccept: {accept}\r\n\r\n");
        let reply = send_raw(&alpha, request.as_bytes()).unwrap();
        assert!(reply.line("Content-Type").unwrap().starts_with(kind), "{accept}: {reply:?}");
    }
}
