//! Tests of the `domain` probe. They run in a private network namespace, against mocks of IANA's
//! list of RDAP servers (RFC 9224) and of a registry (RFC 9083).

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;

use quorate_alerting::observation::ProbeOutcome;
use quorate_probe::kinds::ProbeContext;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use super::{node, probe_on};
use crate::lab::support::host::is_isolated;
use crate::support::command::must;
use crate::support::stub_server::{Request, StubServer};

const REGISTRY: &str = "127.0.0.1:8080";

/// The paths that have been requested from the mocks, in order.
type Requests = Arc<Mutex<Vec<String>>>;

/// Returns the mocks' response to a request for `path`: the status, followed by any extra header
/// lines, and the body. `now_s` is the current Unix time in seconds.
fn answer(path: &str, now_s: u64) -> (&'static str, String) {
    // Returns the record of a domain that expires in `days` days and one hour.
    let domain = |days: i64, status: &str| {
        let at = now_s.saturating_add_signed(days * 86_400 + 3600);
        let at = std::time::UNIX_EPOCH + std::time::Duration::from_secs(at);
        let date = humantime::format_rfc3339_millis(at).to_string().replace('Z', "+00:00");
        let events = json!([{"eventAction": "registration", "eventDate": "1995-08-14T04:00:00Z"},
            {"eventAction": "expiration", "eventDate": date}]);
        json!({"objectClassName": "domain", "status": [status], "events": events}).to_string()
    };

    // IANA's list maps domain suffixes to the base URLs of their registries.
    let services = json!([
        [["other", "test"], [format!("http://{REGISTRY}/v1/")]],
        [["co.test"], ["http://127.0.0.1:1/", "https://data.iana.org/second/"]],
    ]);

    // A query has the form `BASE/domain/NAME`. The bases `/own`, `/fixed` and `/typo` are for
    // checks that set their own `rdap` URL.
    match path.split_once("/domain/").unwrap_or((path, "")) {
        ("/rdap/dns.json", _) => ("200 OK", json!({"services": services}).to_string()),
        ("/v1", "far.test") | ("/second", "shop.co.test") => ("200 OK", domain(300, "active")),
        ("/v1", "near.test") | ("/own", _) => ("200 OK", domain(9, "active")),
        // This record calls its expiry event `Record expires` instead of `expiration`, and has a
        // lower-case `t` and `z` in the date.
        ("/v1", "kg.test") => {
            let event =
                json!({"eventAction": "Record expires", "eventDate": "2081-02-03t04:05:06z"});
            ("200 OK", json!({"objectClassName": "domain", "events": [event]}).to_string())
        }
        ("/v1", "past.test") => ("200 OK", domain(-2, "active")),
        ("/v1", "held.test") => ("200 OK", domain(300, "client hold")),
        ("/v1", "epp.test") => ("200 OK", domain(300, "serverHold")),
        // The status is a bare string instead of a list.
        ("/v1", "bare.test") => {
            ("200 OK", domain(300, "client hold").replace(r#"["client hold"]"#, r#""client hold""#))
        }
        // This URL returns the record of far.test, whichever domain is asked for.
        ("/fixed", _) => {
            ("200 OK", domain(300, "active").replacen('{', r#"{"ldhName":"FAR.TEST.","#, 1))
        }
        ("/typo", _) => ("404 Not Found\r\nContent-Type: text/html", "<html>".into()),
        ("/v1", "unpaid.test") => ("200 OK", domain(360, "auto renew period")),
        ("/v1", "dateless.test") => ("200 OK", json!({"objectClassName": "domain"}).to_string()),
        ("/v1", "moved.test") => ("301 Moved\r\nLocation: /v1/domain/far.test", String::new()),
        ("/v1", "portal.test") => ("200 OK", "<html>".into()),
        ("/v1", "broken.test") => ("500 Error", String::new()),
        ("/v1", "limited.test") => ("429 Slow Down\r\nRetry-After: 600", String::new()),
        _ => ("404 Not Found", String::new()),
    }
}

/// Answers one request on `stream`, and adds its path to `requests`.
fn serve(mut stream: impl Read + Write, requests: &Requests, now_s: u64) -> Option<()> {
    let request = Request::read(&mut stream)?;
    assert!(request.header("accept").contains("application/rdap+json"), "{request:?}");
    let (_, path) = request.line().split_once(' ').unwrap();
    requests.lock().unwrap().push(path.to_owned());

    let (status, body) = answer(path, now_s);
    write!(stream, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).ok()?;
    stream.flush().ok()
}

/// Starts the mocks. Returns a probe context in which `data.iana.org` is the mock, and the log of
/// requests.
fn mock(home: &tempfile::TempDir) -> (ProbeContext, Requests) {
    let mut machine = node("");
    let requests = Requests::default();

    // Resolve IANA's name to the loopback address, and trust a self-signed certificate for it.
    let hosts = home.path().join("hosts");
    let roots = home.path().join("roots");
    std::fs::write(&hosts, "127.0.0.1 data.iana.org\n").unwrap();
    must(&[], &format!("mount --bind {} /etc/hosts", hosts.display()));
    let self_signed = rcgen::generate_simple_self_signed(["data.iana.org".to_owned()]).unwrap();
    let pem = pem_rfc7468::encode_string(
        "CERTIFICATE",
        pem_rfc7468::LineEnding::LF,
        self_signed.cert.der(),
    );
    std::fs::write(&roots, pem.unwrap()).unwrap();
    machine.bundles = vec![roots];

    let key = PrivateKeyDer::Pkcs8(self_signed.signing_key.serialize_der().into());
    let builder = ServerConfig::builder_with_provider(default_provider().into());
    let config = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config =
        Arc::new(config.with_single_cert(vec![self_signed.cert.der().clone()], key).unwrap());
    let now_s = machine.now().0 / 1000;

    // IANA's list is served over HTTPS, and the registry over plain HTTP.
    for (address, config) in [("127.0.0.1:443", Some(config)), (REGISTRY, None)] {
        let listener = TcpListener::bind(address).unwrap();
        let requests = requests.clone();
        let registry = StubServer::<()>::on(listener, move |stream, _| match &config {
            Some(config) => {
                let tls = ServerConnection::new(Arc::clone(config)).unwrap();
                serve(StreamOwned::new(tls, stream), &requests, now_s)
            }
            None => serve(stream, &requests, now_s),
        });
        registry.detach();
    }

    (machine, requests)
}

#[test]
fn a_near_expiry_warns_a_lost_domain_is_down_and_a_registry_failure_is_an_error() {
    if !is_isolated() {
        return;
    }

    let home = tempfile::tempdir().unwrap();
    let (machine, _) = mock(&home);
    let ask = |keys: &str| probe_on(&machine, &format!("domain: {keys}"));

    let expiry = ask("Far.Test.")
        .up("far.test expires at")
        .measured("probe_domain_expiry_timestamp_seconds");
    assert_eq!(((expiry - (machine.now().0 / 1000) as f64) / 86_400.0).floor(), 300.0);
    ask("shop.co.test").up("");
    ask("moved.test").up("");

    ask("near.test").is(ProbeOutcome::Warning, "near.test expires in 9 days");
    ask("kg.test").up("2081-02-03T04:05:06Z");
    ask("near.test, expires_in: 7d").up("");
    ask("unpaid.test").is(ProbeOutcome::Warning, "registrar is paid");
    ask(&format!("a.example, rdap: 'http://{REGISTRY}/own'")).is(ProbeOutcome::Warning, "9 days");

    ask("past.test").down("past.test expired at");
    ask("held.test").down("client hold");
    ask("epp.test").down("server hold");
    ask("bare.test").down("client hold");

    ask(&format!("far.test, rdap: 'http://{REGISTRY}/fixed'")).up("");
    ask(&format!("afar.test, rdap: 'http://{REGISTRY}/fixed'")).error("another domain");
    ask(&format!("far.test, rdap: 'http://{REGISTRY}/typo'")).error("a web page");
    ask("www.far.test").down("is not registered");

    ask("a.example").error("IANA lists no RDAP server");
    ask("a.latest").error("IANA lists no RDAP server");
    ask("dateless.test").error("publishes no expiry");
    ask("portal.test").error("not JSON");
    ask("broken.test").error("status 500");
    ask("far.test, rdap: 'http://127.0.0.1:1/'").error("cannot connect");
}

#[test]
fn rdap_answers_are_cached_and_no_request_is_sent_during_retry_after() {
    if !is_isolated() {
        return;
    }

    let home = tempfile::tempdir().unwrap();
    let (machine, requests) = mock(&home);
    let ask = |name: &str| probe_on(&machine, &format!("domain: {name}.test"));

    // Eight concurrent probes of one domain must cause only one request.
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| ask("far").up(""));
        }
    });

    // A failed lookup is cached too, so probing `broken` twice causes only one request.
    //
    // The registry answers the lookup of `limited` with status 429 and `Retry-After`. quorate then
    // stops asking that registry, so the probe of `near` reports the same status without a request.
    for name in ["broken", "broken", "limited", "near"] {
        ask(name).error(if name == "broken" { "status 500" } else { "status 429" });
    }
    ask("far").up("");

    let asked = ["far", "broken", "limited"].map(|name| format!("/v1/domain/{name}.test"));
    assert_eq!(*requests.lock().unwrap(), [&["/rdap/dns.json".to_owned()], &asked[..]].concat());
}
