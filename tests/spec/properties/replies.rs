//! Fuzz targets for the replies of HTTP, SMTP and RDAP servers. The real clients talk to a stub on
//! the loopback interface, which sends the input and closes its side. No client follows a redirect.

use std::io::{self, Write};
use std::net::Shutdown;
use std::sync::{Arc, Mutex};

use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_monitor::daemon::check;
use quorate_monitor::settings::{self, Check};
use quorate_probe::client::ProbeContext;
use quorate_settings::node;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::thread::lock;
use test_common::documents::committed;

use super::{JSON_WORDS, Target, assert_speakable};
use crate::support::contacts::{Sender, down, message};
use crate::support::stub_server::StubServer;

pub(super) const HTTP: Target = Target {
    name: "http_reply",
    check: check_http,
    seeds: http_seeds,
    words: &[
        "HTTP/1.1 103 Early Hints\r\n\r\n",
        "Content-Length: 2\r\n",
        "Transfer-Encoding: chunked\r\n",
        "Content-Encoding: ",
        "gzip, ",
        "deflate",
        "zstd",
        "text/event-stream",
        "; charset=utf-16",
        "\r\n",
        "\r\n\r\n",
        "ffffffffffffffff",
        "é",
        SECRET,
    ],
};

pub(super) const SMTP: Target = Target {
    name: "smtp_reply",
    check: check_smtp,
    seeds: smtp_seeds,
    words: &["250 ", "250-", "334 ", "354 ", "421 ", "451 ", "550 ", "\r\n", "é", "\x1b", SECRET],
};

pub(super) const RDAP: Target =
    Target { name: "rdap_reply", check: check_rdap, seeds: rdap_seeds, words: &JSON_WORDS };

/// The password that the clients send, and that a server may repeat.
const SECRET: &str = "k7Jq2xVw9Zr4TnB6";

/// A server that sends the same reply to every client, whatever the request.
struct Replier {
    server: StubServer<()>,
    reply: Arc<Mutex<Vec<u8>>>,
}

thread_local! {
    static REPLIER: Replier = Replier::start();
    static HTTP_CHECK: Arc<Check> = check_with(&format!(
        "http: \"http://ADDRESS/\", redirects: 0, user: ann, password: {SECRET}, \
         expect: {{status: 200, json: {{/a/0: 1}}}}"
    ));
    static RDAP_CHECK: Arc<Check> = check_with("domain: shop.test, rdap: \"http://ADDRESS/\"");
    static MAIL_SENDER: Sender = Sender::to(&at_replier(&format!(
        "email: {{to: [a@b.test, c@b.test], server: \"ADDRESS\", from: q@b.test, tls: off, \
         user: ann, password: {SECRET}}}"
    )));
}

impl Replier {
    fn start() -> Self {
        let reply = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&reply);
        let server = StubServer::start(move |mut stream, _| {
            stream.write_all(&lock(&shared)).ok()?;
            stream.shutdown(Shutdown::Write).ok()?;
            // Unread data would reset the connection.
            io::copy(&mut stream, &mut io::sink()).ok().map(drop)
        });
        Self { server, reply }
    }
}

fn set_reply(bytes: &[u8]) {
    REPLIER.with(|replier| *lock(&replier.reply) = bytes.to_vec());
}

/// Replaces `ADDRESS` in `keys` by the address of this thread's server.
fn at_replier(keys: &str) -> String {
    REPLIER.with(|replier| keys.replace("ADDRESS", &replier.server.address))
}

fn check_with(keys: &str) -> Arc<Check> {
    let text = committed(&format!("checks: [{{name: it, timeout: 1m, {}}}]", at_replier(keys)));
    let monitoring = settings::parse(&text).expect("the check is valid");
    monitoring.expect("there is a check").checks.remove(0)
}

/// Probes a server that sends `reply`, with an empty cache. The result must be safe to show.
fn probe(check: &Check, reply: &[u8]) -> ProbeResult {
    set_reply(reply);
    let node = node::parse("id: alpha", "node.yaml").expect("the settings are valid");
    let result = check::run(check, &ProbeContext::new(&node, ChildLimits::default()));

    for line in result.detail.lines().chain([&*result.reason]) {
        assert_speakable(line);
    }
    assert!(result.measurements.iter().all(|it| it.value.is_finite()), "{result:?}");
    result
}

/// Returns whether the check is up.
fn check_http(bytes: &[u8]) -> bool {
    let result = HTTP_CHECK.with(|check| probe(check, bytes));
    assert!(!format!("{result:?}").contains(SECRET), "{result:?}");

    let is_up = result.outcome == ProbeOutcome::Up;
    let text = String::from_utf8_lossy(bytes);
    assert!(!is_up || (text.trim_start().starts_with("HTTP/1.") && text.contains(" 200")));
    is_up
}

/// Uses `bytes` as the body of a response with the status 200. Returns whether the check is up.
fn check_rdap(bytes: &[u8]) -> bool {
    let reply = [b"HTTP/1.1 200 OK\r\n\r\n", bytes].concat();
    let result = RDAP_CHECK.with(|check| probe(check, &reply));

    // Only a description of a domain can make the check pass or fail.
    let body = serde_json::from_slice::<serde_json::Value>(bytes).unwrap_or_default();
    assert!(result.outcome == ProbeOutcome::Error || body["objectClassName"] == "domain");
    result.outcome == ProbeOutcome::Up
}

/// Uses `bytes` as all replies of a session. Returns whether the mail counts as delivered.
fn check_smtp(bytes: &[u8]) -> bool {
    set_reply(bytes);
    let outcome = MAIL_SENDER.with(|sender| sender.send(&message(&[down(1)])));

    let refusals = outcome.refused.iter().map(|it| &it.failure);
    for failure in refusals.chain(outcome.failure()) {
        assert_speakable(&failure.reason);
        assert!(!failure.reason.contains(SECRET), "{failure:?}");
    }

    // A mail is delivered only if the server has asked for it with 3xx, and accepted it with 2xx.
    let is_delivered = outcome.delivered(1) == 1;
    let last_lines = bytes.split(|byte| *byte == b'\n').filter(|line| line.get(3) != Some(&b'-'));
    let classes: Vec<u8> = last_lines.filter_map(|line| line.first().copied()).collect();
    assert!(!is_delivered || classes.windows(2).any(|pair| pair == b"32"));
    assert!(!is_delivered || outcome.refused.len() < 2, "{outcome:?}");
    is_delivered
}

fn http_seeds() -> Vec<Vec<u8>> {
    const BODY: &[u8] = br#"{"a":[1]}"#;
    let reply = |headers: &str, body: &[u8]| {
        [format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n").as_bytes(), body].concat()
    };
    let deflated = miniz_oxide::deflate::compress_to_vec(BODY, 6);
    // A header with a file name, the data, its CRC-32 and its length (RFC 1952).
    let gzip = [b"\x1f\x8b\x08\x08\0\0\0\0\0\x03a\0", &deflated[..], b"\x5a\x46\x9c\xbb\x09\0\0\0"]
        .concat();
    // A frame with one raw block (RFC 8878).
    let zstd = [b"\x28\xb5\x2f\xfd\x20\x09\x49\0\0", BODY].concat();

    vec![
        reply("Content-Length: 9\r\nContent-Type: application/json; charset=utf-8", BODY),
        reply("Transfer-Encoding: chunked", b"4;a=b\r\n{\"a\"\r\n5\r\n:[1]}\r\n0\r\n\r\n"),
        reply("Content-Encoding: deflate", &miniz_oxide::deflate::compress_to_vec_zlib(BODY, 6)),
        reply("Content-Encoding: gzip", &gzip),
        reply("Content-Encoding: zstd", &zstd),
        [b"HTTP/1.1 103 Early Hints\r\n\r\n", &reply("Set-Cookie: a=b\r\n c", BODY)[..]].concat(),
        "HTTP/1.0 302 Found\nLocation: /b\nLast-Modified: Sun, 06 Nov 1994 08:49:37 GMT\n\n".into(),
        format!("HTTP/1.1 503 No\r\nContent-Type: text/html\r\n\r\n<title>{SECRET}</title>").into(),
        b"\0\0\x06\x04\0\0\0\0\0".into(),
    ]
}

fn smtp_seeds() -> Vec<Vec<u8>> {
    let session = |login: &str, rest: &str| format!("220 b.test\r\n250-b.test\r\n{login}{rest}");
    let plain = "250 AUTH PLAIN\r\n235 ok\r\n";
    [
        session(plain, "250 ok\r\n250 ok\r\n250 ok\r\n354 go on\r\n250 queued\r\n221 bye\r\n"),
        session(
            "250-SIZE 9\r\n250 AUTH=LOGIN\r\n334 a\r\n334 b\r\n235 ok\r\n",
            "250 ok\r\n550-no such\r\n550 user\r\n251 ok\r\n354 go on\r\n250 queued\r\n",
        ),
        session(plain, "250 ok\r\n451 later\r\n421 closing\r\n"),
        session("250 AUTH PLAIN\r\n", &format!("535 {SECRET} is wrong\r\n")),
    ]
    .map(Vec::from)
    .into()
}

fn rdap_seeds() -> Vec<Vec<u8>> {
    let domain = |status: &str, action: &str, date: &str| {
        format!(
            r#"{{"objectClassName":"domain","ldhName":"SHOP.TEST.","status":{status},"events":[{{"eventAction":"{action}","eventDate":"{date}"}}]}}"#
        )
    };
    [
        domain(r#"["active"]"#, "expiration", "9000-02-03T04:05:06.789+01:00"),
        domain("[]", "Record expires", "9999-12-31"),
        domain(r#"["auto renew period"]"#, "registrar expiration", "9000-02-03t04:05:06z"),
        domain(r#""clientHold""#, "expiration", "1970-01-01T00:00:00"),
    ]
    .map(Vec::from)
    .into()
}
