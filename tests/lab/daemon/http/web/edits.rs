//! Tests of the web API that operators use: permissions, configuration edits, probes, and restoring
//! older revisions.

use std::thread::scope;

use serde_json::{Value, json};

use super::{Browser, PASSWORD, colleague, signed_in};
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

const SECRET: &str = "s3cr3t-of-the-shop";

/// Adds the check `Shop`, which posts to `site` with a secret bearer token. Returns the new
/// revision of cluster.yaml.
fn add_shop(cluster: &Cluster, site: &StubSite, browser: &mut Browser) -> Value {
    let node = &cluster.nodes[0];
    let file = cluster.place().join("checks.yaml");
    let checks = format!(
        "# What we sell.\nchecks:\n  - name: Shop  # the front\n    http: http://{}/\n    \
         method: POST\n    bearer: {SECRET}\n    every: 1h  # rarely\n",
        site.address
    );

    std::fs::write(&file, node.ask(&["show"]).printed() + &checks).unwrap();
    node.ask(&["apply", file.to_str().unwrap()]).printed();
    browser.get("/api/document").ok()["revision"].clone()
}

/// Returns an edit request that sets `key` of the check `Shop` to `value`, based on the revision
/// `base`.
fn set(base: &Value, key: &str, value: &str) -> Value {
    json!({"base": base, "changes": [{"path": ["checks", "Shop", key], "set": value}]})
}

#[test]
fn a_session_has_the_same_permissions_as_a_key_and_no_reply_contains_a_secret() {
    let (cluster, mut admin) = signed_in(1);
    let site = StubSite::start();
    let other = StubSite::start();
    let mut reader = colleague(&cluster, "read", "read");
    let mut operator = colleague(&cluster, "operate", "operate");
    let base = add_shop(&cluster, &site, &mut admin);

    // A silence needs the permission `operate`. It is recorded under the name of the signed-in
    // operator, whatever the request claims.
    let silence = json!({"silence": {"check": "Shop", "for_ms": 60_000, "by": "somebody else"}});
    let silence = json!({"ask": "monitor", "request": {"record": silence}});
    reader.post("/api/request", &silence).refused(403, "needs the permission operate");
    operator.post("/api/request", &silence).ok();
    assert!(reader.get("/api/incidents").body.contains("operator:operate@alpha"));
    admin.post("/api/request", &json!({"ask": "hold"})).refused(403, "on the node itself");

    // Only an admin may point the check at another server, which would receive the secret.
    let mut redirected = set(&base, "http", &format!("http://{}/", other.address));
    operator.post("/api/edit", &redirected).refused(403, "needs the permission admin");
    redirected["check"] = json!("Shop");
    operator.post("/api/probe", &redirected).refused(403, "needs the permission admin");
    for path in ["/api/invite", "/api/restore"] {
        operator.post(path, &json!({})).refused(403, "needs the permission admin");
    }

    // The permission `operate` suffices to probe the check as it is stored.
    let probe = json!({"ask": "monitor", "request": {"probe": ["Shop", null]}});
    assert_eq!(operator.post("/api/request", &probe).ok()["probes"][0]["outcome"], "up");
    assert_eq!(other.received(&[]), 0);

    // `redirected` is an edit that points the check at the server `other`. An admin may try it out
    // without saving it: the probe sends the stored secret to `other`, and cluster.yaml keeps its
    // revision.
    assert_eq!(admin.post("/api/probe", &redirected).ok()["probes"][0]["outcome"], "up");
    assert_eq!(other.received(&[SECRET]), 1);
    let document = admin.get("/api/document");
    assert_eq!(document.ok()["revision"], base);

    // Replies contain a mask in place of each secret and password hash.
    let mask = document.ok()["tree"]["checks"][0]["bearer"].as_str().unwrap().to_owned();
    let mut replies = vec![document, admin.get("/api/checks/Shop")];
    let asks = [json!({"ask": "show"}), json!({"ask": "documents"}), json!({"ask": "doctor"})];
    replies.extend(asks.iter().map(|ask| admin.post("/api/request", ask)));
    for reply in replies {
        assert!(
            reply.status == 200 && !reply.body.contains(SECRET) && !reply.body.contains("argon2")
        );
    }

    // The API shows a placeholder, `mask`, instead of each secret, and turns it back into the
    // secret in an edit. Writing the placeholder into another key must be refused, because that
    // would copy the secret there.
    admin
        .post("/api/edit", &set(&base, "body", &mask.replace("RED", "x RED")))
        .refused(422, "secret");
    admin.post("/api/edit", &set(&base, "group", &mask)).refused(422, "mask");
    let as_user =
        json!([{"path": ["checks"], "add": {"name": "b", "http": format!("http://{mask}:b@c")}}]);
    admin.post("/api/edit", &json!({"base": base, "changes": as_user})).refused(422, "secret");
    admin.post("/api/edit", &set(&base, "name", "..")).refused(422, "no URL can name the check");

    // Putting a node on standby needs only the permission `operate`.
    let standby = json!([{"path": ["nodes", "alpha", "standby"], "set": true}]);
    let standby = json!({"base": base, "changes": standby});
    reader.post("/api/edit", &standby).refused(403, "needs the permission operate");
    assert_eq!(operator.post("/api/edit", &standby).ok()["outcome"], "committed");
    let history = cluster.nodes[0].ask(&["history", "--documents"]).printed();
    assert!(history.contains("operator:operate@alpha"), "{history}");
}

#[test]
fn an_unsaved_contact_can_be_tested_but_only_with_files_and_commands_the_node_allows() {
    let (cluster, mut admin) = signed_in(1);
    let site = StubSite::start();
    let mut operator = colleague(&cluster, "otto", "operate");
    let url = format!("ntfy.url=http://{}/a", site.address);
    let token = format!("ntfy.token={SECRET}");
    cluster.nodes[0].ask(&["contact", "add", "phone", &url, &token]).printed();

    let document = admin.get("/api/document").ok();

    // Builds a request that sends a test message to the contact `phone`, with `keys` as its unsaved
    // definition.
    let test_request = |keys: &Value| {
        let changes = json!([{"path": ["contacts", "phone"], "set": keys}]);
        json!({"base": document["revision"], "changes": changes, "contact": "phone"})
    };

    let mut edited = document["tree"]["contacts"][0].clone();
    edited["text"] = json!("not saved");
    operator.post("/api/probe", &test_request(&edited)).refused(403, "admin");
    admin.post("/api/probe", &test_request(&edited)).ok();
    assert_eq!(site.received(&[SECRET, "not saved"]), 1);

    // node.yaml restricts which files and commands a contact may use. Those restrictions must also
    // apply to an unsaved contact that gets a test message.
    let outside = cluster.place().join("token");
    std::fs::write(&outside, "private").unwrap();
    edited["ntfy"]["token"] = json!({"file": outside});
    admin.post("/api/probe", &test_request(&edited)).refused(409, "`secrets`");
    let command = json!({"name": "phone", "command": ["/bin/true"]});
    admin.post("/api/probe", &test_request(&command)).refused(409, "`checks.commands`");

    // A test message to an unsaved contact must go through `/api/probe`. The generic endpoint
    // `/api/request` refuses the underlying control request, `send-unsaved`.
    let direct =
        json!({"ask": "monitor", "request": {"send-unsaved": ["phone", document["text"]]}});
    admin.post("/api/request", &direct).refused(400, "/api/probe");

    // The site has received only the one permitted test message. cluster.yaml is unchanged, and no
    // contact is reported as broken.
    assert_eq!((site.received(&[]), admin.get("/api/document").ok()), (1, document));
    assert!(!cluster.nodes[0].ask(&["doctor", "--json"]).stdout.contains("contact-broken"));
}

#[test]
fn the_effects_of_a_removal_can_be_seen_before_it_is_made() {
    let (cluster, mut admin) = signed_in(1);
    cluster.nodes[0].ask(&["check", "add", "dump", "beat=1h"]).printed();
    cluster.nodes[0].ask(&["check", "add", "copy", "beat=1h", "needs=dump"]).printed();

    let base = admin.get("/api/document").ok()["revision"].clone();
    // A change that has only a path removes the entry at that path.
    let removal = json!({"base": base, "changes": [{"path": ["checks", "dump"]}]});
    let effects = admin.post("/api/probe", &removal).ok()["references"].clone();
    let shown = cluster.nodes[0].ask(&["check", "remove", "dump", "--dry-run"]).stderr;
    assert!(shown.contains(effects[0].as_str().unwrap()), "{shown}");

    assert_eq!(admin.post("/api/edit", &removal).ok()["review"]["references"], effects);
    let checks = &admin.get("/api/document").ok()["tree"]["checks"];
    assert_eq!(*checks, json!([{"name": "copy", "beat": "1h"}]));
}

#[test]
fn a_request_deletes_a_window_only_if_it_accepts_that_loss() {
    let (cluster, mut admin) = signed_in(1);
    let node = &cluster.nodes[0];
    node.ask(&["check", "add", "dump", "beat=1h"]).printed();
    let earlier = admin.get("/api/document").ok()["revision"].clone();
    node.ask(&["silence", "dump", "--daily", "02:00-03:00 UTC"]).printed();
    let base = admin.get("/api/document").ok()["revision"].clone();

    let restore = json!({"base": base, "revision": earlier});
    admin.post("/api/restore", &restore).refused(409, "02:00-03:00 UTC");

    let mut removal =
        json!({"base": base, "changes": [{"path": ["checks", "dump"]}], "accepted": ["another"]});
    let refusal = admin.post("/api/edit", &removal).refused(409, "02:00-03:00 UTC");
    assert_eq!(admin.get("/api/document").ok()["revision"], base);

    removal["accepted"] = refusal["lost_windows"].clone();
    assert_eq!(admin.post("/api/edit", &removal).ok()["outcome"], "committed");
}

#[test]
fn a_standby_and_a_maintenance_record_the_operator_who_set_them() {
    let (cluster, mut admin) = signed_in(1);
    let mut otto = colleague(&cluster, "otto", "operate");

    // Sets `value` at `path`, and returns the value that the node has actually stored. `pointer` is
    // the same location as a JSON pointer.
    let store = |browser: &mut Browser, (path, pointer): &(Value, &str), value: &Value| {
        let base = browser.get("/api/document").ok()["revision"].clone();
        let changes = json!([{"path": path, "set": value}]);
        browser.post("/api/edit", &json!({"base": base, "changes": changes})).ok();
        browser.get("/api/document").ok()["tree"].pointer(pointer).unwrap().clone()
    };

    let standby = (json!(["nodes", "alpha", "standby"]), "/nodes/0/standby");
    for place in [standby, (json!(["maintenance"]), "/maintenance")] {
        // A standby or maintenance entry records who made it (`by`) and when (`since`). This edit
        // gives false values for both, and the node must store the real ones instead.
        let claim = json!({"by": "root@alpha", "since": "2020-01-01T00:00:00Z"});
        let mut entry = store(&mut otto, &place, &claim);
        assert_eq!(entry["by"], "operator:otto@alpha");
        assert_ne!(entry["since"], claim["since"]);

        // A second operator, `admin`, adds an end time to the entry. The entry keeps its original
        // author (`by`) and start time (`since`).
        entry["until"] = json!("2099-01-01T00:00:00Z");
        assert_eq!(store(&mut admin, &place, &entry), entry);
    }
}

#[test]
fn the_operate_permission_can_pause_and_silence_but_cannot_verify_a_guessed_secret() {
    let (cluster, mut admin) = signed_in(1);
    let site = StubSite::start();
    let mut operator = colleague(&cluster, "otto", "operate");
    let base = add_shop(&cluster, &site, &mut admin);

    // The operator tries to set the check's secret to a guessed value. The refusal must be
    // identical for a right and a wrong guess, or it would reveal the secret.
    let pause = json!({"path": ["checks", "Shop", "paused"], "set": true});
    for other_changes in [vec![], vec![pause.clone()]] {
        let [right, wrong] = [SECRET, "s3cr3t-of-the-ship"].map(|guess| {
            let mut changes = other_changes.clone();
            changes.push(json!({"path": ["checks", "Shop", "bearer"], "set": guess}));
            let edit = json!({"base": base, "changes": changes});
            operator.post("/api/edit", &edit).refused(403, "needs the permission admin")
        });
        assert_eq!(right, wrong);
    }

    // A guess must not be recognized as a repetition of the edit that has set the secret either.
    admin.post("/api/edit", &set(&base, "bearer", "an0ther")).ok();
    let [right, wrong] = ["an0ther", "an0thar"].map(|guess| {
        operator.post("/api/edit", &set(&base, "bearer", guess)).refused(409, "meanwhile")
    });
    assert_eq!(right, wrong);
    let changed = admin.get("/api/document").ok()["revision"].clone();
    admin.post("/api/edit", &set(&changed, "bearer", SECRET)).ok();

    let window = json!({"path": ["silences"], "add": {"daily": "02:00-03:00 UTC"}});
    let edit = json!({"base": base, "changes": [pause, window]});
    assert_eq!(operator.post("/api/edit", &edit).ok()["outcome"], "committed");
    eventually("the file has the pause and the secret", || {
        let text = std::fs::read_to_string(cluster.nodes[0].state().join("cluster.yaml")).ok()?;
        (text.contains("paused: true") && text.contains(SECRET)).then_some(())
    });
}

#[test]
fn concurrent_edits_on_two_nodes_lose_nothing_and_a_revision_can_be_restored() {
    let (mut cluster, mut admin) = signed_in(2);
    let site = StubSite::start();
    let base = add_shop(&cluster, &site, &mut admin);
    let on_bravo = admin.moved_to(&cluster.nodes[1]);
    let archived = cluster.nodes.iter().map(|it| it.state().join(format!("documents/{base}")));
    eventually("both nodes have archived the base revision", || {
        archived.clone().all(|it| it.exists()).then_some(())
    });

    // Send three edits at once, all based on the same revision.
    let new = json!({"name": "Mail", "beat": "26h"});
    let add = json!({"base": base, "changes": [{"path": ["checks"], "add": new}]});
    let edits = [set(&base, "every", "2h"), set(&base, "group", "Web: <b>"), add];
    scope(|threads| {
        for (browser, edit) in [&admin, &on_bravo, &on_bravo].into_iter().zip(&edits) {
            threads.spawn(move || browser.clone().post("/api/edit", edit).ok());
        }
    });

    let text = eventually("alpha has all three edits", || {
        let text = std::fs::read_to_string(cluster.nodes[0].state().join("cluster.yaml")).ok()?;
        ["every: 2h  # rarely", "Web: <b>", "Mail"]
            .iter()
            .all(|it| text.contains(it))
            .then_some(text)
    });

    // The edits have preserved the comments and the secret.
    assert!(
        ["# What we sell.", "# the front", SECRET].iter().all(|it| text.contains(it)),
        "{text}"
    );

    // An edit conflicts if the same key has changed since its base revision.
    let late = admin.post("/api/edit", &set(&base, "every", "3h"));
    assert_eq!(late.refused(409, "meanwhile")["path"], json!(["checks", "Shop", "every"]));

    // Create an invitation, which adds another revision of cluster.yaml. A restore request that is
    // still based on the older revision `base` must be refused as a conflict (status 409).
    let invite = json!({"role": "witness", "current": PASSWORD});
    let token = admin.post("/api/invite", &invite).ok()["token"].clone();
    assert!(token.as_str().is_some_and(|it| it.len() > 40), "{token}");
    admin.post("/api/restore", &json!({"base": base, "revision": 1})).refused(409, "meanwhile");

    // Restoring a revision brings back its checks, but keeps the newer invitation.
    for (revision, expected_every) in [(json!(1), Value::Null), (base, json!("1h"))] {
        let latest = admin.get("/api/document").ok()["revision"].clone();
        admin.post("/api/restore", &json!({"base": latest, "revision": revision})).ok();
        let tree = admin.get("/api/document").ok()["tree"].clone();
        assert_eq!(tree["checks"][0]["every"], expected_every);
        assert_eq!(tree["invites"][0]["role"], "witness");
    }

    // The description of the configuration keys marks `bearer` as a secret.
    let keys = admin.get("/api/keys").ok();
    let kinds = keys["checks"]["kinds"].as_array().unwrap();
    let http = kinds.iter().find(|kind| kind["key"]["name"] == "http").unwrap();
    let options = http["options"].as_array().unwrap();
    let bearer = options.iter().find(|option| option["name"] == "bearer").unwrap();
    assert_eq!(bearer["secret"], true);

    // Restoring the revision that is already current succeeds, with the outcome `unchanged`. The
    // same request is repeated below after the node has lost its quorum. It must then be refused,
    // because the node cannot know whether the revision is still current.
    let latest = admin.get("/api/document").ok()["revision"].clone();
    let same = json!({"base": latest, "revision": latest});
    assert_eq!(admin.post("/api/restore", &same).ok()["outcome"], "unchanged");

    cluster.crash("bravo");
    eventually("alpha has lost its quorum", || {
        (cluster.nodes[0].ask(&["has-quorum"]).code == 1).then_some(())
    });
    admin.post("/api/restore", &same).refused(503, "may be out of date");
}
