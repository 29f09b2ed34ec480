//! The metrics of checks and `/probe`, also through the real Prometheus with the documented jobs.

use std::fs;
use std::net::TcpListener;

use super::balancers::{found, recipe, start};
use super::exposition::read;
use super::metrics::{promtool, scraped, shipped, value};
use super::{door, founded_with, get, sent, shows, start_monitoring};
use crate::support::cluster::{Cluster, unused_address};
use crate::support::command::run;
use crate::support::polling::eventually;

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
fn prometheus_gets_verdicts_and_probes_and_no_credential_goes_to_another_target() {
    let allowed = |name: &str| if name == "alpha" { "probe_clients: [127.0.0.0/8]\n" } else { "" };
    let mut cluster = founded_with(2, |name| allowed(name).to_owned());
    let [alpha, bravo] = ["alpha", "bravo"].map(|name| door(&cluster, name));
    start_monitoring(&mut cluster, &CHECKS.replace("DOOR", &bravo));
    refused_probes_connect_nowhere(&alpha, &bravo);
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
    shows(&alpha, "/checks", "/checks/0/state", "up");
    let all = eventually("the alert is refused", || {
        let hook = "contact=\"hook\",kind=\"webhook\"";
        Some(scraped(&alpha)).filter(|all| value(all, "quorate_contact_failures", hook) > 0.0)
    });
    assert_eq!(value(&all, "quorate_check_up", r#"check="a \"b\"""#), 0.0);
    assert_eq!(value(&all, "quorate_check_state", r#"check="gone",state="paused""#), 1.0);
    assert_eq!(all["quorate_check_up"].samples.len(), 2, "paused checks have no verdict");
    assert!(value(&all, "quorate_incidents_open", "") >= 1.0);
    through_prometheus(&cluster, &alpha, &format!("http://{bravo}/liveness"));
}

fn refused_probes_connect_nowhere(allowing: &str, usual: &str) {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let path = format!("/probe?target={}", other.local_addr().unwrap());
    assert_eq!(get(usual, &path).status, 403);
    let with = |line| sent(allowing, format!("GET {path} HTTP/1.0\r\n{line}\r\n\r\n").as_bytes());
    assert_eq!(with("Sec-Fetch-Site: cross-site").unwrap().status, 403);
    for module in ["bearer", "basic", "header", "body", "send", "cert", "command", "unknown"] {
        assert_eq!(get(allowing, &format!("{path}&module={module}")).status, 400, "{module}");
    }
    assert_eq!(get(allowing, "/probe?module=command").status, 400);
    other.set_nonblocking(true).unwrap();
    assert!(other.accept().is_err());
    let silent = with("X-Prometheus-Scrape-Timeout-Seconds: 0.9").unwrap();
    assert!(silent.body.contains("\nprobe_success 0\n"), "{silent:?}");
}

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
    let finds = |query: &str| {
        let line = ["promtool", "query", "instant", &server, query];
        eventually(query, || run(&[], line).stdout.contains("=>").then_some(()));
    };
    finds(&format!("count(probe_http_status_code{{instance=\"{target}\"}} == 200) == 2"));
    let dashboard = fs::read_to_string(shipped("grafana/dashboard.json")).unwrap();
    let dashboard: serde_json::Value = serde_json::from_str(&dashboard).unwrap();
    for title in ["Checks", "Latency of checks", "Open incidents", "Failed deliveries in a row"] {
        let panel = dashboard["panels"].as_array().unwrap().iter().find(|it| it["title"] == title);
        finds(&panel.unwrap()["targets"][0]["expr"].as_str().unwrap().replace("$job", "quorate"));
    }
}
