//! What operators do from a browser: requests with their permissions, edits, probes and restores.

use std::thread::scope;

use serde_json::{Value, json};

use super::{Browser, PASSWORD, colleague, signed_in};
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

const SECRET: &str = "s3cr3t-of-the-shop";

/// Adds a check with a secret, which posts to `site`, and returns the revision.
fn add_shop(cluster: &Cluster, site: &StubSite, browser: &mut Browser) -> Value {
    let (node, file) = (&cluster.nodes[0], cluster.place().join("checks.yaml"));
    let checks = format!(
        "# What we sell.\nchecks:\n  - name: Shop  # the front\n    http: http://{}/\n    \
         method: POST\n    bearer: {SECRET}\n    every: 1h  # rarely\n",
        site.address
    );
    std::fs::write(&file, node.ask(&["show"]).printed() + &checks).unwrap();
    node.ask(&["apply", file.to_str().unwrap()]).printed();
    browser.get("/api/document").ok()["revision"].clone()
}

fn set(base: &Value, key: &str, value: &str) -> Value {
    json!({"base": base, "changes": [{"path": ["checks", "Shop", key], "set": value}]})
}

#[test]
fn each_permission_allows_the_same_as_with_a_key_and_nobody_gets_a_secret() {
    let (cluster, mut admin) = signed_in(1);
    let (site, other) = (StubSite::start(), StubSite::start());
    let [mut reader, mut runner] = ["read", "operate"].map(|it| colleague(&cluster, it, it));
    let base = add_shop(&cluster, &site, &mut admin);
    let silence = json!({"silence": {"check": "Shop", "for_ms": 60_000, "by": "somebody else"}});
    let silence = json!({"ask": "monitor", "request": {"record": silence}});
    reader.post("/api/request", &silence).refused(403, "needs the permission operate");
    runner.post("/api/request", &silence).ok();
    assert!(reader.get("/api/incidents").body.contains("operator:operate@alpha"));
    admin.post("/api/request", &json!({"ask": "hold"})).refused(403, "on the node itself");

    let mut redirected = set(&base, "http", &format!("http://{}/", other.address));
    runner.post("/api/edit", &redirected).refused(403, "needs the permission admin");
    redirected["check"] = json!("Shop");
    runner.post("/api/probe", &redirected).refused(403, "needs the permission admin");
    for path in ["/api/invite", "/api/restore"] {
        runner.post(path, &json!({})).refused(403, "needs the permission admin");
    }
    let probe = json!({"ask": "monitor", "request": {"probe": ["Shop", null]}});
    assert_eq!(runner.post("/api/request", &probe).ok()["probes"][0]["outcome"], "up");
    assert_eq!(other.received(&[]), 0);

    // A probe before saving has the stored secret, and saves nothing.
    assert_eq!(admin.post("/api/probe", &redirected).ok()["probes"][0]["outcome"], "up");
    assert_eq!(other.received(&[SECRET]), 1);
    let document = admin.get("/api/document");
    assert_eq!(document.ok()["revision"], base);

    let mask = document.ok()["tree"]["checks"][0]["bearer"].as_str().unwrap().to_owned();
    let mut replies = vec![document, admin.get("/api/checks/Shop")];
    let asks = [json!({"ask": "show"}), json!({"ask": "documents"}), json!({"ask": "doctor"})];
    replies.extend(asks.iter().map(|ask| admin.post("/api/request", ask)));
    for reply in replies {
        assert!(
            reply.status == 200 && !reply.body.contains(SECRET) && !reply.body.contains("argon2")
        );
    }
    admin
        .post("/api/edit", &set(&base, "body", &mask.replace("RED", "x RED")))
        .refused(422, "secret");
    admin.post("/api/edit", &set(&base, "group", &mask)).refused(422, "mask");
    let as_user =
        json!([{"path": ["checks"], "add": {"name": "b", "http": format!("http://{mask}:b@c")}}]);
    admin.post("/api/edit", &json!({"base": base, "changes": as_user})).refused(422, "secret");
    admin.post("/api/edit", &set(&base, "name", "..")).refused(422, "no URL can name the check");

    let standby = json!([{"path": ["nodes", "alpha", "standby"], "set": true}]);
    let standby = json!({"base": base, "changes": standby});
    reader.post("/api/edit", &standby).refused(403, "needs the permission operate");
    assert_eq!(runner.post("/api/edit", &standby).ok()["outcome"], "committed");
    let history = cluster.nodes[0].ask(&["history", "--documents"]).printed();
    assert!(history.contains("operator:operate@alpha"), "{history}");
}

#[test]
fn a_contact_is_tested_before_it_is_saved_within_the_limits_of_the_node() {
    let (cluster, mut admin) = signed_in(1);
    let (site, mut runner) = (StubSite::start(), colleague(&cluster, "otto", "operate"));
    let (url, token) =
        (format!("ntfy.url=http://{}/a", site.address), format!("ntfy.token={SECRET}"));
    cluster.nodes[0].ask(&["contact", "add", "phone", &url, &token]).printed();
    let document = admin.get("/api/document").ok();
    let test = |keys: &Value| {
        let changes = json!([{"path": ["contacts", "phone"], "set": keys}]);
        json!({"base": document["revision"], "changes": changes, "contact": "phone"})
    };
    let mut edited = document["tree"]["contacts"][0].clone();
    edited["text"] = json!("not saved");
    runner.post("/api/probe", &test(&edited)).refused(403, "admin");
    admin.post("/api/probe", &test(&edited)).ok();
    assert_eq!(site.received(&[SECRET, "not saved"]), 1);

    let outside = cluster.place().join("token");
    std::fs::write(&outside, "private").unwrap();
    edited["ntfy"]["token"] = json!({"file": outside});
    admin.post("/api/probe", &test(&edited)).refused(409, "`secrets`");
    let command = json!({"name": "phone", "command": ["/bin/true"]});
    admin.post("/api/probe", &test(&command)).refused(409, "`checks.commands`");
    let direct =
        json!({"ask": "monitor", "request": {"send-unsaved": ["phone", document["text"]]}});
    admin.post("/api/request", &direct).refused(400, "/api/probe");
    assert_eq!((site.received(&[]), admin.get("/api/document").ok()), (1, document));
    assert!(!cluster.nodes[0].ask(&["doctor", "--json"]).stdout.contains("contact-broken"));
}

#[test]
fn the_effects_of_a_removal_can_be_seen_before_it_is_made() {
    let (cluster, mut admin) = signed_in(1);
    cluster.nodes[0].ask(&["check", "add", "dump", "beat=1h"]).printed();
    cluster.nodes[0].ask(&["check", "add", "copy", "beat=1h", "needs=dump"]).printed();
    let base = admin.get("/api/document").ok()["revision"].clone();
    let removal = json!({"base": base, "changes": [{"path": ["checks", "dump"]}]});
    let effects = admin.post("/api/probe", &removal).ok()["effects"].clone();
    let shown = cluster.nodes[0].ask(&["check", "remove", "dump", "--dry-run"]).stderr;
    assert!(shown.contains(effects[0].as_str().unwrap()), "{shown}");
    assert_eq!(admin.post("/api/edit", &removal).ok()["effects"], effects);
    let checks = &admin.get("/api/document").ok()["tree"]["checks"];
    assert_eq!(*checks, json!([{"name": "copy", "beat": "1h"}]));
}

#[test]
fn a_standby_and_a_maintenance_name_the_operator_who_has_set_them() {
    let (cluster, mut admin) = signed_in(1);
    let mut otto = colleague(&cluster, "otto", "operate");
    let stored = |browser: &mut Browser, (path, pointer): &(Value, &str), value: &Value| {
        let base = browser.get("/api/document").ok()["revision"].clone();
        let changes = json!([{"path": path, "set": value}]);
        browser.post("/api/edit", &json!({"base": base, "changes": changes})).ok();
        browser.get("/api/document").ok()["tree"].pointer(pointer).unwrap().clone()
    };
    let standby = (json!(["nodes", "alpha", "standby"]), "/nodes/0/standby");
    for place in [standby, (json!(["maintenance"]), "/maintenance")] {
        let claim = json!({"by": "root@alpha", "since": "2020-01-01T00:00:00Z"});
        let mut entry = stored(&mut otto, &place, &claim);
        assert_eq!(entry["by"], "operator:otto@alpha");
        assert_ne!(entry["since"], claim["since"]);
        entry["until"] = json!("2099-01-01T00:00:00Z");
        assert_eq!(stored(&mut admin, &place, &entry), entry);
    }
}

#[test]
fn an_operator_pauses_and_plans_maintenance_beside_secrets_but_confirms_no_guess() {
    let (cluster, mut admin) = signed_in(1);
    let (site, mut runner) = (StubSite::start(), colleague(&cluster, "otto", "operate"));
    let base = add_shop(&cluster, &site, &mut admin);
    let pause = json!({"path": ["checks", "Shop", "paused"], "set": true});
    for more in [vec![], vec![pause.clone()]] {
        let [right, wrong] = [SECRET, "s3cr3t-of-the-ship"].map(|guess| {
            let mut changes = more.clone();
            changes.push(json!({"path": ["checks", "Shop", "bearer"], "set": guess}));
            let edit = json!({"base": base, "changes": changes});
            runner.post("/api/edit", &edit).refused(403, "needs the permission admin")
        });
        assert_eq!(right, wrong);
    }
    let window = json!({"path": ["silences"], "add": {"daily": "02:00-03:00 UTC"}});
    let edit = json!({"base": base, "changes": [pause, window]});
    assert_eq!(runner.post("/api/edit", &edit).ok()["outcome"], "committed");
    eventually("the file has the pause and the secret", || {
        let text = std::fs::read_to_string(cluster.nodes[0].state().join("cluster.yaml")).ok()?;
        (text.contains("paused: true") && text.contains(SECRET)).then_some(())
    });
}

#[test]
fn edits_at_two_nodes_at_once_lose_nothing_and_a_revision_can_be_restored() {
    let (mut cluster, mut admin) = signed_in(2);
    let site = StubSite::start();
    let base = add_shop(&cluster, &site, &mut admin);
    let there = admin.moved_to(&cluster.nodes[1]);
    let archived = cluster.nodes.iter().map(|it| it.state().join(format!("documents/{base}")));
    eventually("both have that revision", || archived.clone().all(|it| it.exists()).then_some(()));
    let new = json!({"name": "Mail", "beat": "26h"});
    let add = json!({"base": base, "changes": [{"path": ["checks"], "add": new}]});
    let edits = [set(&base, "every", "2h"), set(&base, "group", "Web: <b>"), add];
    scope(|threads| {
        for (browser, edit) in [&admin, &there, &there].into_iter().zip(&edits) {
            threads.spawn(move || browser.clone().post("/api/edit", edit).ok());
        }
    });
    let text = eventually("alpha has all three", || {
        let text = std::fs::read_to_string(cluster.nodes[0].state().join("cluster.yaml")).ok()?;
        ["every: 2h  # rarely", "Web: <b>", "Mail"]
            .iter()
            .all(|it| text.contains(it))
            .then_some(text)
    });
    assert!(
        ["# What we sell.", "# the front", SECRET].iter().all(|it| text.contains(it)),
        "{text}"
    );
    let late = admin.post("/api/edit", &set(&base, "every", "3h"));
    assert_eq!(late.refused(409, "meanwhile")["path"], json!(["checks", "Shop", "every"]));

    let invite = json!({"role": "witness", "current": PASSWORD});
    let token = admin.post("/api/invite", &invite).ok()["token"].clone();
    assert!(token.as_str().is_some_and(|it| it.len() > 40), "{token}");
    admin.post("/api/restore", &json!({"base": base, "revision": 1})).refused(409, "meanwhile");
    for (revision, check) in [(json!(1), Value::Null), (base, json!("1h"))] {
        let now = admin.get("/api/document").ok()["revision"].clone();
        admin.post("/api/restore", &json!({"base": now, "revision": revision})).ok();
        let tree = admin.get("/api/document").ok()["tree"].clone();
        assert_eq!(tree["checks"][0]["every"], check);
        assert_eq!(tree["invites"][0]["role"], "witness");
    }

    let keys = admin.get("/api/keys").ok();
    let http =
        keys["checks"]["kinds"].as_array().unwrap().iter().find(|it| it["key"]["name"] == "http");
    let bearer =
        http.unwrap()["options"].as_array().unwrap().iter().find(|it| it["name"] == "bearer");
    assert_eq!(bearer.unwrap()["secret"], true);

    let now = admin.get("/api/document").ok()["revision"].clone();
    let same = json!({"base": now, "revision": now});
    assert_eq!(admin.post("/api/restore", &same).ok()["outcome"], "unchanged");
    cluster.crash("bravo");
    eventually("alpha is alone", || {
        (cluster.nodes[0].ask(&["has-quorum"]).code == 1).then_some(())
    });
    admin.post("/api/restore", &same).refused(503, "may be out of date");
}
