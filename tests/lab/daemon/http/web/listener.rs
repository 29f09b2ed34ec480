//! Tests of the web listener: which nodes open it, which certificate it uses, and which clients and
//! proxies it serves.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{Browser, address_of, enable, is_open, started, token_in};
use crate::lab::daemon::http::balancers::{found, recipe};
use crate::lab::daemon::http::nginx::start_nginx;
use crate::support::cluster::unused_address;
use crate::support::http::{await_listening, connect, get, send_request};
use crate::support::node::Node;
use crate::support::polling::eventually;

#[test]
fn web_enable_opens_the_listener_on_voters_that_allow_it_and_web_disable_closes_it() {
    let mut cluster = started(4, |name| if name == "bravo" { "web: off\n" } else { "" }.into());
    cluster.nodes[0].ask(&["node", "set", "delta", "role=witness"]).printed();
    assert!(!cluster.nodes.iter().any(is_open), "the web listener should be off by default");
    assert_eq!(cluster.nodes[0].ask(&["web", "status"]).code, 1);
    cluster.nodes[0].ask(&["operator", "password", "anna"]).refused(1, &["web enable"]);

    // Only alpha and charlie open the web listener. bravo is configured with `web: off`. delta is a
    // witness, and witnesses need an explicit `web: on`.
    let printed = enable(&cluster);
    assert_eq!(cluster.nodes.iter().map(is_open).collect::<Vec<_>>(), [true, false, true, false]);
    let charlie = format!("charlie  https://{}/\n", address_of(&cluster.nodes[2]));
    for expected in [&charlie, "`web: off`", "needs `web: on`"] {
        assert!(printed.contains(expected), "{expected} in {printed}");
    }

    // The web listener rejects plain HTTP, and the ordinary HTTP listener does not serve the API.
    let plain = send_request(&address_of(&cluster.nodes[0]), "GET", "/");
    assert!(plain.status == 400 && plain.body.contains("https://"), "{plain:?}");
    assert_eq!(send_request(&cluster.nodes[0].http, "POST", "/api/login").status, 405);
    assert_eq!(get(&cluster.nodes[0].http, "/api/status").status, 404);

    // Clients that never finish the TLS handshake do not tie up the server's threads.
    let _silent: Vec<_> = (0..100).map(|_| connect(&address_of(&cluster.nodes[2]))).collect();
    assert_eq!(Browser::at(&cluster.nodes[2]).get("/").status, 200);

    // The certificate survives a restart, so a browser's security exception for it stays valid.
    let certificate_of = |node: &Node| {
        let status = node.ask(&["web", "status", "--json"]).stdout;
        let status: Value = serde_json::from_str(&status).ok()?;
        Some(status["nodes"][0]["certificate"].as_str()?.to_owned())
    };
    let before = certificate_of(&cluster.nodes[2]).unwrap();
    assert!(printed.contains(&before));
    cluster.stop("charlie");
    cluster.nodes[2].start();
    assert_eq!(eventually("charlie listens", || certificate_of(&cluster.nodes[2])), before);

    assert!(!cluster.nodes[1].ask(&["doctor", "--json"]).stdout.contains("web-down"));
    let port = address_of(&cluster.nodes[0]).rsplit_once(':').unwrap().1.to_owned();
    let closed = cluster.nodes[0].ask(&["web", "disable"]);
    assert!(closed.stderr.contains(&format!("web enable --port {port}")), "{}", closed.stderr);
    eventually("all web listeners are closed", || {
        (!cluster.nodes.iter().any(is_open)).then_some(())
    });
}

/// Writes a self-signed certificate for `name` and its key to `web.crt` and `web.key` in `folder`.
fn write_certificate(folder: &Path, name: &str) {
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
    let certificate = params.self_signed(&key).unwrap();

    let key_der = key.serialize_der();
    for (file, label, der) in [
        ("web.crt", "CERTIFICATE", &certificate.der()[..]),
        ("web.key", "PRIVATE KEY", &key_der[..]),
    ] {
        let text = pem_rfc7468::encode_string(label, pem_rfc7468::LineEnding::LF, der).unwrap();
        fs::write(folder.join(file), text).unwrap();
    }
}

#[test]
fn the_operators_certificate_is_used_and_renewed_without_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let certificate = folder.path().join("web.crt");
    let key = folder.path().join("web.key");
    let cluster = started(1, |_| format!("web: {{certificate: {certificate:?}, key: {key:?}}}\n"));

    let printed = enable(&cluster);
    assert!(printed.contains("cannot read") && printed.contains("web.crt"), "{printed}");

    // Install a certificate and a key that come from two different key pairs.
    for file in [&certificate, &key] {
        let other = tempfile::tempdir().unwrap();
        write_certificate(other.path(), "other.example.net");
        fs::copy(other.path().join(file.file_name().unwrap()), file).unwrap();
    }
    let doctor = || cluster.nodes[0].ask(&["doctor", "--json"]).stdout;
    let findings = doctor();
    assert!(
        findings.contains("web-down") && findings.contains("key does not belong"),
        "{findings}"
    );

    for name in ["first.example.net", "second.example.net"] {
        write_certificate(folder.path(), name);
        let trust = Some((certificate.clone(), name.to_owned()));
        let browser = Browser { trust, ..Browser::at(&cluster.nodes[0]) };
        eventually(name, || browser.exchange("GET / HTTP/1.0\r\n\r\n").ok());
        assert_eq!(cluster.nodes[0].ask(&["web", "status"]).code, 0);
        assert!(!doctor().contains("web-down"));
    }
}

#[test]
fn only_a_configured_proxy_may_use_plain_http_or_name_the_operator_in_a_header() {
    // The test client connects from the loopback network, and plays the role of a reverse proxy.
    //
    // - alpha trusts this proxy, and takes the operator's name from its `Remote-User` header.
    // - bravo trusts this proxy, but ignores that header.
    // - charlie trusts only a proxy at another address.
    let cluster = started(3, |name| {
        let keys = match name {
            "alpha" => "proxy: [127.0.0.0/8], operator_header: Remote-User",
            "bravo" => "proxy: [127.0.0.0/8]",
            _ => "proxy: [192.0.2.1], operator_header: Remote-User",
        };
        format!("web: {{{keys}}}\n")
    });

    let link = enable(&cluster);
    assert!(
        link.contains("https://ADDRESS/setup#"),
        "behind a proxy, the link should not name a node: {link}"
    );

    // `plain(index)` creates a client that talks to node `index` without TLS. `named(index, name)`
    // creates the same client with the operator's name in the `Remote-User` header.
    let plain = |index: usize| Browser { trust: None, ..Browser::at(&cluster.nodes[index]) };
    let named = |index: usize, name: &str| plain(index).with("Remote-User", name);
    named(1, "admin").get("/api/status").refused(401, "sign in");
    for path in ["/api/status", "/public/"] {
        named(2, "admin").get(path).refused(403, "only the proxy");
    }
    plain(0).get("/api/status").refused(401, "sign in");
    named(0, "nobody").get("/api/status").refused(403, "`nobody`, whom");
    named(0, "x").with("remote-user", "admin").get("/api/status").refused(403, "more than one");

    let mut admin = named(0, "admin");
    assert_eq!(admin.get("/api/session").ok()["proxy"], true);
    admin
        .with("Sec-Fetch-Site", "cross-site")
        .post("/api/invite", &json!({}))
        .refused(403, "sites");
    admin.post("/api/invite", &json!({})).ok();

    // Simulate a proxy that has appended the real client address, 203.0.113.7, to a forged
    // `X-Forwarded-For` header. The node must trust only this last address.
    plain(1).with("X-Forwarded-For", "198.51.100.9, 203.0.113.7").set_up(token_in(&link)).ok();
    let has_line = || cluster.nodes[1].log().contains("admin signs in from 203.0.113.7");
    eventually("the log names the client", || has_line().then_some(()));
}

#[test]
fn signing_in_through_the_documented_nginx_setup_works_with_large_cookies() {
    let Some(nginx) = found("nginx") else { return };
    let cluster = started(3, |_| "web: {proxy: [127.0.0.0/8]}\n".to_owned());
    let name = "status.example.net";
    let front = unused_address();
    let place = cluster.place();
    enable(&cluster);
    let link = cluster.nodes[0].ask(&["web", "enable", "--url", &format!("https://{name}")]);
    write_certificate(place, name);

    let mut rules = recipe("web-nginx").replace("listen 443", &format!("listen {front}"));
    rules = rules.replace("/etc/nginx/tls", place.to_str().unwrap());
    for (number, node) in (1..).zip(&cluster.nodes) {
        rules = rules.replace(&format!("10.0.0.{number}:9943"), &address_of(node));
    }
    let _nginx = start_nginx(&nginx, &cluster, &rules);
    await_listening(&front);

    let trust = Some((place.join("web.crt"), name.to_owned()));
    let mut browser = Browser { address: front, trust, ..Browser::at(&cluster.nodes[0]) };
    browser = browser.with("Host", name).with("Connection", "close");

    // Add large headers and a large cookie, as a single sign-on proxy would.
    browser = browser.with("X-Token", &"t".repeat(8000)).with("X-Claims", &"c".repeat(8000));
    browser.cookies.insert("sign-on".to_owned(), "s".repeat(7000));
    browser.set_up(token_in(&link.printed())).ok();
    browser.until(200);
}

#[test]
fn doctor_warns_of_a_url_at_which_the_node_does_not_listen() {
    let cluster = started(1, |_| String::new());
    let node = &cluster.nodes[0];
    let address = address_of(node);
    enable(&cluster);

    let is_unserved = |address: &str| {
        node.ask(&["web", "enable", "--url", &format!("https://{address}")]).printed();
        node.ask(&["doctor", "--json"]).stdout.contains("web-url-unserved")
    };

    let (host, port) = address.rsplit_once(':').unwrap();
    // Choose a port on which nothing listens. The offset is large because nearby ports belong to
    // the clusters of other tests.
    let other_port = format!("{host}:{}", port.parse::<u16>().unwrap() + 1_500);
    assert!(is_unserved(&other_port) && !is_unserved(&address));
    let _proxy = std::net::TcpListener::bind(&other_port).unwrap();
    assert!(!is_unserved(&other_port));
}
