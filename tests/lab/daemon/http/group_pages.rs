//! The public pages of groups.

use super::{founded, get, shows, start_monitoring};
use crate::support::polling::eventually;

const CHECKS: &str = "checks:
  - {name: acme-shop, beat: 1h, group: acme-sites}
  - {name: internal, beat: 1h, group: acme-sites, public: false}
  - {name: bolt-shop, beat: 1h, group: bolt-sites, public: true}
  - {name: ours-shop, beat: 1h, group: ours-sites, public: true}
pages:
  - {name: bolt, group: bolt-sites, title: bolt-title}
public: {title: ours-title, text: ours-text}";
const OWNERS: [(&str, &str); 3] =
    [("acme", "/public/acme"), ("bolt", "/public/bolt"), ("ours", "/public")];

#[test]
fn no_page_names_anything_of_another_page() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, CHECKS);
    let (node, door) = (&cluster.nodes[0], &cluster.nodes[0].http);
    node.ask(&["page", "add", "acme", "group=acme-sites", "title=acme-title"]).printed();
    node.ask(&["note", "ours-general"]).printed();
    for (owner, page) in OWNERS {
        let (check, json) = (format!("{owner}-shop"), format!("{page}/status.json"));
        assert_eq!(get(door, &format!("/beat/{check}/fail")).status, 200);
        node.ask(&["note", &format!("{owner}-note"), "--check", &check]).printed();
        shows(door, &json, "/incidents/0/check", &check);
        shows(door, &json, "/notes/0/text", &format!("{owner}-note"));
    }
    for (owner, page) in OWNERS {
        for other in ["acme", "bolt", "ours", "internal"] {
            for file in ["", "/", "/status.json", "/feed.atom", "/feed.json"] {
                let body = get(door, &format!("{page}{file}")).body;
                assert_eq!(body.contains(&format!("{other}-")), other == owner, "{page}: {body}");
                assert!(!body.contains("internal"), "{body}");
            }
            let badge = get(door, &format!("{page}/badge/state/{other}-shop.svg"));
            assert_eq!(badge.status, if other == owner { 200 } else { 404 });
        }
    }
    for path in ["acme/bolt/", "acme/../bolt/", "acme/%2e%2e/status.json", "nobody/"] {
        assert_eq!(get(door, &format!("/public/{path}")).status, 404, "{path}");
    }

    assert_ne!(node.ask(&["page", "remove", "bolt"]).code, 0, "the main page would show it");
    node.ask(&["page", "remove", "acme"]).printed();
    eventually("it is gone", || (get(door, "/public/acme/").status == 404).then_some(()));
    assert!(!get(door, "/public/status.json").body.contains("acme"));
}

#[test]
fn a_page_needs_no_check_and_outlasts_its_last_one() {
    let mut cluster = founded(1);
    cluster.start();
    cluster.settles();
    let (node, door) = (&cluster.nodes[0], &cluster.nodes[0].http);
    for name in ["badge", "a/b", "feed.atom"] {
        assert_eq!(node.ask(&["page", "add", name, "group=Acme"]).code, 65, "{name}");
    }
    node.ask(&["page", "add", "acme", "group=Acme"]).printed();
    shows(door, "/public/acme/status.json", "/state", "unknown");
    node.ask(&["check", "add", "job", "beat=1h", "group=Acme"]).printed();
    shows(door, "/public/acme/status.json", "/checks/0/name", "job");
    assert_eq!(get(door, "/public/").status, 404);
    node.ask(&["check", "remove", "job"]).printed();
    node.ask(&["page", "set", "acme", "name=2026", "title=New"]).printed();
    let status = shows(door, "/public/2026/status.json", "/title", "New");
    assert_eq!(status["checks"], serde_json::json!([]));
}
