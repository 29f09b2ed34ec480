//! Tests of setup links, passwords and sessions. They follow the OWASP cheat sheets on
//! authentication, session management, request forgery and HTTP headers.

use std::thread::scope;

use quorate_web::throttle::ATTEMPTS_MAX;
use serde_json::json;

use super::{Browser, PASSWORD, colleague, enable, signed_in, started, token_in};
use crate::support::cluster::report;
use crate::support::polling::eventually;

#[test]
fn a_link_sets_a_password_once_and_only_its_slow_hash_is_stored() {
    let cluster = started(1, |_| String::new());
    let node = &cluster.nodes[0];
    let printed = enable(&cluster);
    let mut browser = Browser::at(node);
    let token = token_in(&printed);

    // An unknown token, a short password and a weak password are rejected.
    browser.set_up(&format!("admin~{}", "0".repeat(64))).refused(401, "link");
    let short = browser.post("/api/setup", &json!({"token": token, "password": "fourteen chars"}));
    assert_eq!(short.refused(422, "15 to 256")["path"], json!(["password"]));
    let weak = json!({"token": token, "password": "passwordpassword"});
    assert_eq!(browser.post("/api/setup", &weak).refused(422, "")["path"], json!(["password"]));

    let reply = browser.set_up(token);
    assert_eq!(reply.ok()["permission"], "admin");
    let cookie = reply.line("Set-Cookie").unwrap();
    assert!(cookie.starts_with("__Host-"), "{cookie}");
    assert!(cookie.ends_with("; Path=/; Secure; HttpOnly; SameSite=Strict"), "{cookie}");
    Browser::at(node).set_up(token).refused(401, "used already");
    assert!(
        !enable(&cluster).contains("/setup#"),
        "a second `web enable` should print no setup link"
    );

    // The password and the secret part of the token appear neither in cluster.yaml nor in the log.
    let stored = eventually("the file has the hash", || {
        let text = std::fs::read_to_string(node.state().join("cluster.yaml")).ok()?;
        text.contains("$argon2id$v=19$m=19456,t=2,p=1$").then_some(text)
    });
    let secret = token.split_once('~').unwrap().1;
    for text in [stored, node.log()] {
        assert!(!text.contains(PASSWORD) && !text.contains(secret), "{text}");
    }
    let patches = node.ask(&["history", "--documents", "--patch"]).printed();
    assert!(patches.contains("operator:admin@alpha") && !patches.contains("argon2"), "{patches}");

    // `operator add` gives `admin` an operator key in addition to the password. That changes
    // neither the password nor the permission.
    node.ask(&["operator", "add", "admin"]).printed();
    assert_eq!(browser.get("/api/session").ok()["permission"], "admin");
}

#[test]
fn the_api_rejects_requests_without_a_session_and_cross_site_requests() {
    let (cluster, mut admin) = signed_in(1);
    let mut stranger = Browser::at(&cluster.nodes[0]);

    // Every API path needs a session. Paths such as `/metrics`, which the node's plain HTTP port
    // serves, are not found on the web interface's port.
    for path in ["status", "cluster", "history", "config", "checks", "checks/a", "document", "keys"]
    {
        stranger.get(&format!("/api/{path}")).refused(401, "sign in");
        assert_eq!(admin.get(&format!("/api/{path}")).line("Cache-Control"), Some("no-store"));
    }
    for path in ["request", "edit", "probe", "restore", "invite", "password", "logout"] {
        stranger.post(&format!("/api/{path}"), &json!({})).refused(401, "sign in");
    }
    for path in ["/status", "/metrics", "/probe", "/master", "/api/metrics", "/api/probe"] {
        admin.get(path).refused(404, "not found");
    }

    // The page itself needs no session. Every reply has the security headers.
    let page = stranger.get("/checks/a");
    assert!(page.status == 200 && !page.head.contains("X-Quorate"), "{}", page.head);
    for reply in [page, admin.get("/api/status"), stranger.get("/api/status")] {
        let policy = reply.line("Content-Security-Policy").unwrap();
        assert!(policy.contains("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(reply.line("X-Frame-Options"), Some("DENY"));
        assert_eq!(reply.line("X-Content-Type-Options"), Some("nosniff"));
    }

    let beat = json!({"name": "Backup", "beat": "1h", "public": true});
    let base = admin.get("/api/document").ok()["revision"].clone();
    admin
        .post("/api/edit", &json!({"base": base, "changes": [{"path": ["checks"], "add": beat}]}))
        .ok();
    eventually("the public page shows the check", || {
        stranger.get("/public/status.json").body.contains("Backup").then_some(())
    });
    assert_eq!(
        stranger.get("/beat/Backup").status,
        403,
        "the web listener should treat no client as local"
    );

    // Requests that another site could forge are rejected.
    let ask = |mut browser: Browser| browser.post("/api/request", &json!({"ask": "status"}));
    ask(admin.with("Origin", &format!("https://{}", admin.address))).ok();
    ask(admin.with("Origin", "https://other.example")).refused(403, "other sites");
    ask(admin.with("Origin", "null")).refused(403, "other sites");
    ask(admin.with("Sec-Fetch-Site", "same-site")).refused(403, "other sites");
    ask(admin.with("X-Quorate-Csrf", "")).refused(403, "X-Quorate-Csrf");
    ask(admin.with("X-Quorate-Csrf", "proxy")).refused(403, "CSRF token");
    ask(admin.with("Content-Type", "text/plain")).refused(403, "application/json");
    stranger
        .with("Origin", "https://other.example")
        .log_in("admin", PASSWORD)
        .refused(403, "sites");
    let preflight = admin.with("Origin", "https://other.example").send("OPTIONS", "/api/edit", "");
    assert!(!preflight.head.contains("Access-Control-Allow"), "{preflight:?}");
    admin.get("/api/logout").refused(404, "not found");
    assert_eq!(admin.with("Content-Length", "300000").send("POST", "/api/edit", "").status, 413);

    // The `Host` header must name this node or the configured URL. This prevents DNS rebinding.
    ask(admin.with("Host", "alpha.lan:9943")).ok();
    ask(admin.with("Host", "alpha.other.example")).refused(403, "Host");
    ask(admin.with("Host", "status.example.net")).refused(403, "--url");
    cluster.nodes[0].ask(&["web", "enable", "--url", "https://status.example.net"]).printed();
    ask(admin.with("Host", "status.example.net")).ok();

    // A browser gets a session cookie and a device cookie, which are signed with the same key.
    // Sending the device cookie as the session cookie must not sign the browser in.
    let mut thief = admin.clone();
    // Copy the value of the device cookie into the session cookie. The map is sorted by name, and
    // the device cookie comes first.
    let device = thief.cookies.values().next().unwrap().clone();
    thief.cookies.values_mut().for_each(|value| value.clone_from(&device));
    thief.get("/api/status").refused(401, "sign in");
}

#[test]
fn a_session_survives_the_loss_of_its_node_and_a_sign_out_ends_it_on_all_nodes() {
    let (mut cluster, first) = signed_in(3);
    cluster.hand_to("alpha");
    let mut laptop = first.moved_to(&cluster.nodes[1]);
    let mut phone = first.moved_to(&cluster.nodes[2]);
    [&laptop, &phone].iter().for_each(|browser| browser.until(200));
    phone.log_in("admin", PASSWORD).ok();
    assert_ne!(phone.cookies, laptop.cookies, "each sign-in has a new id");

    cluster.crash("alpha");
    cluster.until("both survivors know a new master", |view| {
        let knows_new_master = |name| Some(report(view, name)?.master.as_ref()?.id != "alpha");
        (knows_new_master("bravo")? && knows_new_master("charlie")?).then_some(())
    });
    laptop.post("/api/invite", &json!({"current": PASSWORD})).ok();

    // Sign the laptop's session out at charlie. The session must end at bravo too.
    let copy = laptop.moved_to(&cluster.nodes[2]);
    let revision = laptop.get("/api/document").ok()["revision"].clone();
    assert!(copy.clone().post("/api/logout", &json!({})).head.contains("Max-Age=0"));
    copy.clone().get("/api/status").refused(401, "sign in");
    laptop.until(401);
    assert_eq!(
        phone.get("/api/document").ok()["revision"],
        revision,
        "signing out should create no revision"
    );

    // Without a master, a sign-out takes effect immediately on the node that receives it, and on
    // the other nodes later.
    cluster.crash("bravo");
    phone.clone().post("/api/logout", &json!({})).refused(503, "signed out on this node");
    phone.clone().get("/api/status").refused(401, "sign in");

    cluster.nodes[0].start();
    eventually("alpha listens", || super::is_open(&cluster.nodes[0]).then_some(()));
    phone.moved_to(&cluster.nodes[0]).until(401);
    first.until(401);
}

#[test]
fn a_new_password_a_reset_and_a_removal_end_sessions_and_no_restore_revives_them() {
    let (cluster, mut admin) = signed_in(1);
    let node = &cluster.nodes[0];
    let mut anna = colleague(&cluster, "anna", "read");
    let old_revision = admin.get("/api/document").ok()["revision"].clone();
    let mut stolen = anna.clone();

    let change = |current: &str| json!({"current": current, "password": "another pair of mittens"});
    assert_eq!(
        anna.post("/api/password", &change("wrong")).refused(422, "wrong")["path"][0],
        "current"
    );
    anna.post("/api/password", &change(PASSWORD)).ok();
    stolen.get("/api/status").refused(401, "sign in");

    // Restore two older revisions of cluster.yaml: `old_revision`, which has anna's old password,
    // and the one before it, which has her setup link. The restores must not make the old password
    // or the link valid again.
    let old_revision = old_revision.as_u64().unwrap();
    for revision in [old_revision, old_revision - 1] {
        node.ask(&["apply", "--revision", &revision.to_string(), "--readmit"]).printed();
        let base = admin.get("/api/document").ok()["revision"].clone();
        admin.post("/api/restore", &json!({"base": base, "revision": revision})).ok();
        stolen.get("/api/status").refused(401, "sign in");
        anna.get("/api/status").ok();
    }
    assert!(!node.ask(&["show"]).printed().contains("link"));

    // A password reset ends anna's session, and the removal of the admin ends the admin's session.
    node.ask(&["operator", "password", "anna"]).printed();
    anna.get("/api/status").refused(401, "sign in");
    node.ask(&["operator", "remove", "admin"]).printed();
    admin.get("/api/status").refused(401, "sign in");
}

#[test]
fn guessing_is_throttled_without_locking_out_the_owner_or_causing_a_failover() {
    let (cluster, mut owner) = signed_in(2);
    let master = cluster.await_settled();
    let guesser = Browser::at(&cluster.nodes[0]);

    // Send 16 wrong passwords in parallel, for an existing and an unknown name. The owner signs in
    // meanwhile.
    let replies: Vec<_> = scope(|threads| {
        let guesser = &guesser;
        let guess = |name: &'static str| {
            threads.spawn(move || guesser.clone().log_in(name, "a wrong password"))
        };
        let guesses: Vec<_> = ["admin", "nobody"].repeat(8).into_iter().map(guess).collect();
        owner.log_in("admin", PASSWORD).ok();
        guesses.into_iter().map(|thread| thread.join().unwrap()).collect()
    });

    let (wrong, throttled): (Vec<_>, Vec<_>) = replies.iter().partition(|it| it.status == 401);
    assert!((1..=ATTEMPTS_MAX as usize).contains(&wrong.len()), "{replies:?}");
    assert!(
        wrong.iter().all(|it| it.body == wrong[0].body),
        "replies should not reveal which names exist"
    );
    assert!(throttled.iter().all(|it| it.status == 429 && it.line("Retry-After").is_some()));
    assert_eq!(cluster.await_settled(), master);
}

#[test]
fn a_node_that_missed_a_setup_link_reports_that_it_may_be_behind() {
    let mut cluster = started(3, |_| String::new());
    enable(&cluster);

    cluster.stop("charlie");
    let link = cluster.nodes[0].ask(&["operator", "password", "anna"]).printed();
    cluster.stop("bravo");
    cluster.stop("alpha");

    cluster.nodes[2].start();
    eventually("charlie listens", || super::is_open(&cluster.nodes[2]).then_some(()));
    Browser::at(&cluster.nodes[2]).set_up(token_in(&link)).refused(503, "may be behind");
}
