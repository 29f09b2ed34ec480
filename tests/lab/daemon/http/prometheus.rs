//! Tests of the check metrics and the `/probe` endpoint. They are scraped directly, and by a real
//! Prometheus with the scrape jobs from the manual.

use std::fs;
use std::net::TcpListener;

use super::balancers::{found, recipe, start};
use super::exposition::read;
use super::metrics::{promtool, scraped, shipped, value};
use super::{await_json_value, founded_with, get, http_address, send_raw, start_monitoring};
use crate::support::cluster::{Cluster, unused_address};
use crate::support::command::run;
use crate::support::polling::eventually;
use crate::support::stub_server::{StubServer, response};

/// The monitoring configuration. `DOOR` is a placeholder for a node's HTTP address.
const CHECKS: &str = r#"checks:
  - {name: web, http: "http://DOOR/liveness", every: 1s}
  - {name: 'a "b"', http: "http://DOOR/nothing", every: 1s, confirm: 100ms}
  - {name: gone, http: "http://DOOR/", expect: {status: 404}, paused: true}
  - {name: bearer, http: "http://DOOR/", bearer: secret, paused: true}
  - {name: basic, http: "http://DOOR/", user: me, password: secret, paused: true}
  - {name: header, http: "http://DOOR/", headers: {X-Key: secret}, paused: true}
  - {name: body, http: "http://DOOR/", body: secret, paused: true}
  - {name: send, tcp: "DOOR", send: secret, paused: true}
  - {name: cert, tls: "DOOR", client_cert: {file: /c}, client_key: {file: /k}, paused: true}
  - {name: command, command: [/bin/true], paused: true}
contacts: [{name: hook, webhook: "http://DOOR/"}]
notify: [hook]"#;

#[test]
fn prometheus_gets_check_results_and_probes_and_no_credential_goes_to_another_target() {
    // Only alpha allows `/probe` requests.
    let allowed = |name: &str| if name == "alpha" { "probe_clients: [127.0.0.0/8]\n" } else { "" };
    let mut cluster = founded_with(2, |name| allowed(name).to_owned());
    let alpha = http_address(&cluster, "alpha");
    let bravo = http_address(&cluster, "bravo");
    start_monitoring(&mut cluster, &CHECKS.replace("DOOR", &bravo));

    assert_rejected_probes_do_not_connect(&alpha, &bravo);

    // Each case has the query string of a `/probe` request, and the expected value of
    // `probe_success`. `module` names either a built-in probe such as `http_2xx`, or a configured
    // check such as `gone`, whose options the probe then uses.
    for (query, success) in [
        (format!("target={bravo}"), 1.0),
        (format!("target=http%3A%2F%2F{bravo}/nothing&module=http_2xx"), 0.0),
        (format!("target={bravo}/nothing&module=gone"), 1.0),
        (format!("target={bravo}&module=http_post_2xx"), 0.0),
        (format!("target={bravo}&module=tcp_connect"), 1.0),
        (format!("target={bravo}&module=tls_connect"), 0.0),
        ("module=bearer".to_owned(), 1.0),
    ] {
        let families = read(&get(&alpha, &format!("/probe?{query}")).body).unwrap();
        assert_eq!(value(&families, "probe_success", ""), success, "{query}");
    }

    await_json_value(&alpha, "/checks", "/checks/0/state", "up");
    let all = eventually("the delivery of the alert has failed", || {
        let hook = "contact=\"hook\",kind=\"webhook\"";
        let all = scraped(&alpha);
        (value(&all, "quorate_contact_failures", hook) > 0.0).then_some(all)
    });
    assert_eq!(value(&all, "quorate_check_up", r#"check="a \"b\"""#), 0.0);
    assert_eq!(value(&all, "quorate_check_state", r#"check="gone",state="paused""#), 1.0);
    assert_eq!(all["quorate_check_up"].samples.len(), 2, "paused checks should have no result");
    assert!(value(&all, "quorate_incidents_open", "") >= 1.0);

    through_prometheus(&cluster, &alpha, &format!("http://{bravo}/liveness"));
}

#[test]
fn the_parameter_hostname_selects_a_site_and_no_credential_goes_to_another_name() {
    let server = StubServer::http(|request| {
        response(if request.header("host").starts_with("shop.test") { 502 } else { 200 }, "", "")
    });
    let target = &server.address;
    let mut cluster = founded_with(1, |_| "probe_clients: [127.0.0.0/8]\n".to_owned());
    let node = http_address(&cluster, "alpha");
    let checks = format!(
        "checks:
  - {{name: plain, http: 'http://{target}/', paused: true}}
  - {{name: bearer, http: 'http://{target}/', bearer: secret, paused: true}}
  - {{name: blog, http: 'http://{target}/', headers: {{Host: blog.test}}, paused: true}}"
    );
    start_monitoring(&mut cluster, &checks);

    for (query, host, success) in [
        (format!("target={target}&hostname="), target.as_str(), 1.0),
        (format!("target={target}&hostname=shop.test"), "shop.test", 0.0),
        (format!("target={target}&hostname=blog.test:8080"), "blog.test:8080", 1.0),
        ("module=plain&hostname=shop.test".to_owned(), "shop.test", 0.0),
        ("module=blog&hostname=blog.test".to_owned(), "blog.test", 1.0),
    ] {
        let families = read(&get(&node, &format!("/probe?{query}")).body).unwrap();
        assert_eq!(value(&families, "probe_success", ""), success, "{query}");
        assert_eq!(server.only().header("host"), host);
    }

    for query in [
        "module=bearer&hostname=shop.test",
        "module=blog&hostname=shop.test",
        "module=plain&hostname=a%0D%0AX:%20y",
        "module=plain&hostname=a/b",
    ] {
        assert_eq!(get(&node, &format!("/probe?{query}")).status, 400, "{query}");
    }
    assert!(server.all().is_empty());
}

/// Asserts that a rejected `/probe` request opens no connection to its target. `allowing` is the
/// HTTP address of a node whose `probe_clients` includes this client. `denying` is the HTTP address
/// of a node without that setting.
fn assert_rejected_probes_do_not_connect(allowing: &str, denying: &str) {
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let path = format!("/probe?target={}", target.local_addr().unwrap());

    assert_eq!(get(denying, &path).status, 403);
    let with_header =
        |line| send_raw(allowing, format!("GET {path} HTTP/1.0\r\n{line}\r\n\r\n").as_bytes());
    assert_eq!(with_header("Sec-Fetch-Site: cross-site").unwrap().status, 403);
    // The parameter `module` names a configured check, whose options the probe then applies to the
    // requested target. All these names must be rejected:
    // - The first six checks may contain credentials, which must not be sent to another target.
    // - `/probe` never runs a `command` check.
    // - The check `unknown` does not exist.
    for module in ["bearer", "basic", "header", "body", "send", "cert", "command", "unknown"] {
        assert_eq!(get(allowing, &format!("{path}&module={module}")).status, 400, "{module}");
    }
    assert_eq!(get(allowing, "/probe?module=command").status, 400);

    target.set_nonblocking(true).unwrap();
    assert!(target.accept().is_err());

    // This request is allowed, so the probe runs. The target never responds. The probe must give up
    // in time to report its failure within the scrape timeout of 0.9 s.
    let silent = with_header("X-Prometheus-Scrape-Timeout-Seconds: 0.9").unwrap();
    assert!(silent.body.contains("\nprobe_success 0\n"), "{silent:?}");
}

/// Starts a real Prometheus that scrapes `node` and probes `target` through it. Asserts that the
/// queries of the dashboard's monitoring panels return data.
fn through_prometheus(cluster: &Cluster, node: &str, target: &str) {
    let Some(program) = found("prometheus") else { return };
    let file = cluster.place().join("metrics");
    fs::write(&file, get(node, "/metrics").body).unwrap();
    let Some(outcome) = promtool("check metrics", &file) else { return };
    assert_eq!(outcome.code, 0, "{}{}", outcome.stdout, outcome.stderr);

    let jobs = recipe("blackbox").replace("10.0.0.1:9902", node);
    let jobs = jobs.replace("https://shop.example.net/", target);
    let address = unused_address();
    let listen = format!("--web.listen-address={address}");
    let storage = format!("--storage.tsdb.path={}/tsdb", cluster.place().display());
    let line = [program.to_str().unwrap(), "--config.file=FILE", &listen, &storage];
    let _running = start(cluster, &line, &format!("global: {{scrape_interval: 1s}}\n{jobs}"));

    let server = format!("http://{address}");
    let await_result = |query: &str| {
        let line = ["promtool", "query", "instant", &server, query];
        // promtool prints each result as `LABELS => VALUE`.
        eventually(query, || run(&[], line).stdout.contains("=>").then_some(()));
    };
    await_result(&format!("count(probe_http_status_code{{instance=\"{target}\"}} == 200) == 2"));

    let dashboard = fs::read_to_string(shipped("grafana/dashboard.json")).unwrap();
    let dashboard: serde_json::Value = serde_json::from_str(&dashboard).unwrap();
    for title in ["Checks", "Latency of checks", "Open incidents", "Failed deliveries in a row"] {
        let panels = dashboard["panels"].as_array().unwrap();
        let panel = panels.iter().find(|panel| panel["title"] == title).unwrap();
        let query = panel["targets"][0]["expr"].as_str().unwrap();
        await_result(&query.replace("$job", "quorate"));
    }
}
