//! Tests of HTTP probes against nginx.
//!
//! `Nginx` replaces placeholders in the YAML of a check. `@tls` and `@plain` are the addresses of
//! its servers, `@ca` is a `ca` setting that trusts its CA, and `@home` is its directory.

use std::fs;

use super::nginx::Nginx;

#[test]
fn each_kind_of_expect_condition_is_applied_to_the_response() {
    let Some(nginx) = Nginx::start() else { return };
    let health =
        |expect: &str| nginx.probe(&format!("http: https://@tls/health, @ca, expect: {expect}"));

    // Each case has a condition that holds, a condition that fails, and a part of the reason for
    // that failure.
    for (good, bad, reason) in [
        ("grün", "rot", "lacks \"rot\""),
        ("{status: [404, 2xx]}", "{status: [201, 400-404]}", "status 200, expected 201, 400-404"),
        ("{absent: rot}", "{absent: [rot, db]}", "contains \"db\""),
        ("{json: {/db/ok: true, /db/n: 1}}", "{json: {/db/ok: false}}", "/db/ok is \"true\""),
        ("{json: {/list/0: grün}}", "{json: {/list/1: a}}", "has no /list/1"),
        ("{headers: {content-type: json}}", "{headers: {Server: json}}", "no header Server"),
        ("{latency: 1m}", "{latency: 1us, body: rot}", "lacks \"rot\""),
    ] {
        assert_eq!(health(good).up("status 200").measured("probe_http_ssl"), 1.0);
        health(bad).down(reason);
    }

    health("{latency: 1us}").warning("expected at most");
    health("{latency: 1us}, warning: down").down("expected at most");
    health("{latency: 1us}, warning: up").up("status 200");

    let broken = nginx.probe("http: http://@plain/broken").down("status 503");
    assert!(broken.0.detail.ends_with("< HTTP/1.1 503\n< no database"), "{broken:?}");
    let chunked = nginx.probe("http: http://@plain/chunked, expect: in chunks").up("");
    assert_eq!(chunked.measured("probe_http_content_length"), -1.0);
    nginx.probe("http: http://@plain/health, method: head").up("");
    nginx.probe("http: http://a.localhost/echo, proxy: http://@plain, expect: a.localhost").up("");

    // Without a condition on the body, the probe reads only its first MiB.
    fs::write(nginx.home.path().join("große Datei"), vec![b'a'; 2 << 20]).unwrap();
    let large = nginx.probe("http: https://@tls/große Datei, @ca").up("");
    assert_eq!(large.measured("probe_http_uncompressed_body_length"), 1_048_576.0);
}

#[test]
fn redirects_are_followed_or_expected_and_credentials_stay_with_their_origin() {
    let Some(nginx) = Nginx::start() else { return };
    let get = |rest: &str| nginx.probe(&format!("@ca, http: http://@plain{rest}"));

    let looped = get("/loop").down("more than 20 redirects");
    assert_eq!(looped.measured("probe_http_redirects"), 20.0);

    get("/a/moved, redirects: 0").down("status 302");
    get("/a/moved, expect: {status: 302}").up("302");
    get("/a/moved, expect: {redirect: /echo}").up("302");
    get("/a/moved, expect: {redirect: /login}").down("expected /login");

    // Both paths redirect to `/echo`, which responds with `METHOD [Authorization] [X-Key] [body
    // length]`. The redirect from `/a/moved` turns the POST into a GET without a body. The redirect
    // from `/kept` preserves the method and the body.
    get("/a/moved, body: abc, expect: [GET, '[] [] []']").up("");
    get("/kept, body: abc, expect: [POST, '[3]']").up("");

    // The probe keeps its credentials after a redirect within the same host (`/kept`), and omits
    // them after a redirect to another host (`/away`). If the request has a body, a redirect to
    // another host is an error.
    get("/kept, bearer: t, headers: {X-Key: k}, expect: '[Bearer t] [k]'").up("");
    get("/away, bearer: t, headers: {X-Key: k}, expect: '[] [] []'").up("");
    get("/away, body: abc").error("another host");
}

#[test]
fn secrets_are_sent_and_never_shown_even_if_the_target_echoes_them() {
    let Some(nginx) = Nginx::start() else { return };

    // The byte order mark and the line ending in a secret file are ignored.
    fs::write(nginx.home.path().join("word"), "\u{feff}s3same\r\n").unwrap();
    nginx.probe("http: http://@plain/private, user: ada, password: {file: @home/word}").up("");
    nginx.probe("http: http://@plain/private, user: ada, password: wrong").down("401");
    nginx.probe("http: http://@plain/, bearer: {file: @home/key}").error("several lines");

    // Each case passes the secret `s3same` in a different way. It is appended to a URL in single
    // quotes, and supplies the closing `'`.
    //
    // The output must not reveal the secret, not even in Base64 (`ada:s3same` encodes to
    // `YWRhOnMz…`).
    for keys in [
        "', bearer: {file: @home/word}",
        "', user: ada, password: s3same",
        "', headers: {X-Key: s3same}",
        "?token=s3same'",
    ] {
        let echoed = nginx.probe(&format!("expect: other, http: 'http://@plain/echo{keys}"));
        let shown = format!("{echoed:?}");
        assert!(shown.contains("<secret>"), "{shown}");
        assert!(!shown.contains("s3same") && !shown.contains("YWRhOnMz"), "{shown}");
    }
}
