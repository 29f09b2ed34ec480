//! Tests of the public status pages that each show one group of checks.

use super::{await_json_value, founded, get, start_monitoring};
use crate::support::polling::eventually;

const CHECKS: &str = "checks:
  - {name: acme-shop, beat: 1h, group: acme-sites}
  - {name: internal, beat: 1h, group: acme-sites, public: false}
  - {name: bolt-shop, beat: 1h, group: bolt-sites, public: true}
  - {name: ours-shop, beat: 1h, group: ours-sites, public: true}
pages:
  - {name: bolt, group: bolt-sites, title: bolt-title}
public: {title: ours-title, text: ours-text}";
/// The three public pages, as pairs of a fictitious customer and the path of that customer's page.
/// Every check name, group, title and note on a page begins with the customer's name.
const OWNERS: [(&str, &str); 3] =
    [("acme", "/public/acme"), ("bolt", "/public/bolt"), ("ours", "/public")];

#[test]
fn a_public_page_reveals_nothing_that_belongs_to_another_page() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, CHECKS);
    let node = &cluster.nodes[0];
    let http = &node.http;
    node.ask(&["page", "add", "acme", "group=acme-sites", "title=acme-title"]).printed();
    node.ask(&["note", "ours-general"]).printed();

    // Give each page an incident and a note.
    for (owner, page) in OWNERS {
        let check = format!("{owner}-shop");
        let json = format!("{page}/status.json");
        assert_eq!(get(http, &format!("/beat/{check}/fail")).status, 200);
        node.ask(&["note", &format!("{owner}-note"), "--check", &check]).printed();
        await_json_value(http, &json, "/incidents/0/check", &check);
        await_json_value(http, &json, "/notes/0/text", &format!("{owner}-note"));
    }

    // Each page mentions only the customer to whom it belongs (`owner`). No page mentions the
    // private check `internal`.
    for (owner, page) in OWNERS {
        for other in ["acme", "bolt", "ours", "internal"] {
            for file in ["", "/", "/status.json", "/feed.atom", "/feed.json"] {
                let body = get(http, &format!("{page}{file}")).body;
                assert_eq!(body.contains(&format!("{other}-")), other == owner, "{page}: {body}");
                assert!(!body.contains("internal"), "{body}");
            }
            let badge = get(http, &format!("{page}/badge/state/{other}-shop.svg"));
            assert_eq!(badge.status, if other == owner { 200 } else { 404 });
        }
    }

    for path in ["acme/bolt/", "acme/../bolt/", "acme/%2e%2e/status.json", "nobody/"] {
        assert_eq!(get(http, &format!("/public/{path}")).status, 404, "{path}");
    }

    assert_ne!(
        node.ask(&["page", "remove", "bolt"]).code,
        0,
        "the removal would put bolt-shop on the main page"
    );
    node.ask(&["page", "remove", "acme"]).printed();
    eventually("the removed page is gone", || {
        (get(http, "/public/acme/").status == 404).then_some(())
    });
    assert!(!get(http, "/public/status.json").body.contains("acme"));
}

#[test]
fn a_page_exists_before_its_first_check_and_after_its_last_one_is_removed() {
    let mut cluster = founded(1);
    cluster.start();
    cluster.await_settled();
    let node = &cluster.nodes[0];
    let http = &node.http;

    // A page is served at `/public/NAME`, so its name must not clash with the other paths there.
    // Exit code 65 means that the edit is invalid.
    for name in ["badge", "a/b", "feed.atom"] {
        assert_eq!(node.ask(&["page", "add", name, "group=Acme"]).code, 65, "{name}");
    }

    node.ask(&["page", "add", "acme", "group=Acme"]).printed();
    await_json_value(http, "/public/acme/status.json", "/state", "unknown");

    node.ask(&["check", "add", "job", "beat=1h", "group=Acme"]).printed();
    await_json_value(http, "/public/acme/status.json", "/checks/0/name", "job");
    assert_eq!(get(http, "/public/").status, 404);

    node.ask(&["check", "remove", "job"]).printed();
    node.ask(&["page", "set", "acme", "name=2026", "title=New"]).printed();
    let status = await_json_value(http, "/public/2026/status.json", "/title", "New");
    assert_eq!(status["checks"], serde_json::json!([]));
}
