//! Tests of the names that a node accepts in the `Host` header of a request.

use quorate_node::http::host_header::HostAllowlist;
use quorate_settings::http::HttpListen;
use quorate_settings::node::NodeSettings;

use crate::tests::fixtures::node;

/// H54
#[test]
fn a_node_accepts_its_own_names_the_names_in_node_yaml_and_any_ip_address() {
    let mut settings = NodeSettings::new(node("alpha"));
    settings.listen = "db-1.lan:9901".to_owned();
    settings.advertise = Some("DB-1.example.net.:9901".to_owned());
    settings.http.listen = HttpListen::At("mgmt.db-1.lan:9902".to_owned());
    settings.http.hosts = vec!["Shop.example.net".to_owned()];
    let hosts = HostAllowlist::of(&settings, "db-1");

    for name in [
        "alpha",
        "ALPHA.",
        "db-1",
        "db-1.lan",
        "db-1.example.net",
        "mgmt.db-1.lan",
        "shop.EXAMPLE.net",
        "localhost",
        "ip6-loopback",
        "127.0.0.1",
        "203.0.113.7",
        "::1",
    ] {
        assert!(hosts.admit(name), "{name}");
    }

    for name in ["example.net", "evil.example", "alpha.evil.example", "127.0.0.1.evil.example", ""]
    {
        assert!(!hosts.admit(name), "{name}");
    }
}
