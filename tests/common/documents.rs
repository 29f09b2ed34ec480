//! A valid cluster.yaml for tests to build on.

use quorate_config::settings::cluster;
use quorate_monitor::settings::{self, Monitoring};
use quorate_protocol::membership::ClusterConfig;

/// A valid document; each test changes one thing in it.
pub(crate) const SHOP: &str = r#"# our shop
cluster: shop
id: "7d1c0000000000000000000000000001"
generation: 1
timing: {heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}
election: {policy: lowest-id, failback: 2m, auto_failover: true, require_freshest: false}
nodes:
  - {id: alpha, address: "10.0.0.1:9901", role: voter, priority: 100,
     key: "SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
     storage: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}
  - {id: bravo, address: "10.0.0.2:9901",
     key: "SHA256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb",
     storage: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"}
  - id: charlie
    address: "[2001:db8::3]:9901"
    key: "SHA256:cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc"
    storage: "cccccccccccccccccccccccccccccccc"
"#;

/// What a valid document with these further lines says, once it is committed.
pub(crate) fn monitoring(lines: &str) -> Monitoring {
    let body = cluster::usual_spelling(&format!("{SHOP}{lines}\n"), "cluster.yaml");
    let body = body.unwrap_or_else(|problem| panic!("{problem}\n{lines}"));
    assert!(cluster::parse_agreed(&body, "").unwrap().is_understood);
    settings::parse(&body).unwrap().unwrap()
}

pub(crate) fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    cluster::parse(body, "cluster.yaml").map_err(|problem| problem.to_string())
}
