//! The status page as it is sent. The tests in `browser` run it.

use std::collections::BTreeMap;

use super::{Reply, asked, door, founded, get, sent, start_monitoring};

/// What all scripts and styles of a page may cost inside the binary.
const ASSETS_BYTES_MAX: usize = 170 << 10;

/// Whatever stands in `text` between `from` and the next `to`.
fn between<'a>(text: &'a str, from: &'a str, to: char) -> impl Iterator<Item = &'a str> {
    text.split(from).skip(1).filter_map(move |rest| rest.split(to).next())
}

/// All that `page` loads from below `base`, directly or by an import.
fn assets_of(address: &str, base: &str, page: &str) -> BTreeMap<String, Reply> {
    let linked: Vec<_> =
        between(page, "assets/", '"').filter_map(|it| it.split_once('/')).collect();
    let edition = linked[0].0;
    let mut pending: Vec<String> = linked.iter().map(|(_, name)| (*name).to_owned()).collect();
    let mut assets = BTreeMap::new();
    while let Some(name) = pending.pop() {
        let reply = get(address, &format!("{base}assets/{edition}/{name}"));
        assert_eq!(reply.status, 200, "{name}");
        let imports = between(&reply.body, " from './", '\'');
        pending.extend(imports.filter(|it| !assets.contains_key(*it)).map(str::to_owned));
        assets.insert(name, reply);
    }
    assets
}

#[test]
fn the_pages_load_only_their_own_files_which_are_small_and_may_be_kept() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h, public: true}]");
    let alpha = door(&cluster, "alpha");
    for base in ["/", "/public/"] {
        let page = get(&alpha, base);
        assert_eq!(page.line("Content-Type"), Some("text/html; charset=utf-8"));
        let policy = page.line("Content-Security-Policy").unwrap();
        assert!(policy.starts_with("default-src 'self';"), "{policy}");
        assert!(!["*", "http", "unsafe"].iter().any(|it| policy.contains(it)), "{policy}");
        let head = asked(&alpha, "HEAD", base);
        assert_eq!(head.line("Content-Length"), Some(&*page.body.len().to_string()));
        let assets = assets_of(&alpha, base, &page.body);
        assert!(assets.contains_key("dom.js") && assets.contains_key("base.css"));
        for (name, reply) in &assets {
            assert_eq!(reply.line("Cache-Control"), Some("max-age=31536000, immutable"), "{name}");
        }
        let bytes: usize = assets.values().map(|reply| reply.body.len()).sum();
        assert!(bytes <= ASSETS_BYTES_MAX, "{bytes} bytes");
        let of_other_release = get(&alpha, &format!("{base}assets/0/dom.js"));
        assert_eq!(of_other_release.body, assets["dom.js"].body);
        assert_eq!(of_other_release.line("Cache-Control"), Some("no-store"));
    }
    assert_eq!(get(&alpha, "/public/assets/0/page.js").status, 404);
}

#[test]
fn the_path_of_a_check_has_a_page_for_browsers_and_json_for_all_other_clients() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h}]");
    let alpha = door(&cluster, "alpha");
    for (accept, kind) in [
        ("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", "text/html"),
        ("text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", "application/json"),
        ("*/*", "application/json"),
    ] {
        let request = format!("GET /checks/job HTTP/1.0\r\nAccept: {accept}\r\n\r\n");
        let reply = sent(&alpha, request.as_bytes()).unwrap();
        assert!(reply.line("Content-Type").unwrap().starts_with(kind), "{accept}: {reply:?}");
    }
}
