//! Tests of node.yaml, which holds the settings of a single node.

use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_settings::command_policy::CommandPolicy;
use quorate_settings::hooks::{ArgvStyle, Hooks, OnFail};
use quorate_settings::http::{HttpListen, HttpSettings, IpNetwork};
use quorate_settings::node::{self, LogFormat, LogSettings, NodeSettings};
use quorate_settings::probe::{HealthProbe, PositionProbe};
use quorate_settings::web::{WebListen, WebListener};

fn parse(text: &str) -> NodeSettings {
    node::parse(text, "node.yaml").expect("the file must be accepted")
}

fn refusal(text: &str) -> String {
    node::parse(text, "node.yaml").expect_err("the file must be refused").to_string()
}

fn strings(strings: &[&str]) -> Vec<String> {
    strings.iter().map(|word| (*word).to_owned()).collect()
}

/// Returns settings that use every key, with values that need quoting or escaping in YAML.
fn full() -> NodeSettings {
    NodeSettings {
        id: NodeId::new("1e3").expect("the name is valid"),
        listen: "[::]:9902".into(),
        advertise: Some("db-1.example.net:9902".into()),
        log: LogSettings { level: log::LevelFilter::Debug, format: LogFormat::Json },
        acting_log: Some("/var/log/a \"b\": #c".into()),
        secrets: Some(vec!["/run/a b".into()]),
        checks: CommandPolicy { commands: strings(&["/opt/a b"]), user: "123".into() },
        hooks: Some(Hooks {
            master: Some(strings(&["/hooks/master", "", "*a", "&b: {c", "- #d", "e\n\u{7f}'\"\\"])),
            backup: Some(strings(&["/hooks/b", "5", "null"])),
            no_quorum: None,
            event: Some(strings(&["/hooks/event"])),
            fence: Some(strings(&["/hooks/fence", "ipmi"])),
            check: Some(strings(&["/hooks/check"])),
            timeout: Duration::from_millis(90_500),
            retries: 0,
            on_fail: OnFail::Retry,
            argv: ArgvStyle::Keepalived,
        }),
        health: Some(HealthProbe {
            command: strings(&["/bin/health", "%x"]),
            interval: Duration::from_millis(100),
            timeout: Duration::from_millis(50),
            rise: 1,
            fall: 100,
        }),
        position: Some(PositionProbe {
            command: strings(&["/bin/position"]),
            interval: Duration::from_hours(1),
            timeout: Duration::from_hours(1),
        }),
        http: HttpSettings {
            listen: HttpListen::At("[::1]:80".into()),
            hosts: strings(&["a.example", "b.example"]),
            agent: Some("alpha.lan:9903".into()),
            probe_clients: IpNetwork::parse("2001:db8::/32").into_iter().collect(),
            web: WebListen::On(WebListener {
                listen: Some("[::1]:443".into()),
                certificate: Some("/etc/a b.crt".into()),
                key: Some("/etc/a b.key".into()),
                proxy: IpNetwork::parse("10.0.0.0/8").into_iter().collect(),
                operator_header: Some("Remote-User".into()),
            }),
        },
        watchdog: Some("/dev/watchdog1".into()),
        may_move: true,
    }
}

#[test]
fn only_the_id_is_required() {
    let settings = parse("id: alpha\n");
    assert_eq!(settings, NodeSettings::new(NodeId::new("alpha").unwrap()));
    assert_eq!(settings.listen, "[::]:9901");
    assert_eq!(settings.log.level, log::LevelFilter::Info);
    assert!(refusal("listen: 0.0.0.0:1\n").contains("no `id`"));
}

#[test]
fn rendered_settings_parse_back_to_the_same_settings() {
    let plain = NodeSettings::new(NodeId::new("alpha").unwrap());
    for settings in [plain, full()] {
        assert_eq!(parse(&node::render(&settings)), settings);
    }
}

#[test]
fn the_advertised_address_falls_back_to_listen_and_then_to_the_host_name() {
    let with_host_name = || Ok::<_, &str>("host".to_owned());
    let without_host_name = || Err("no host name");

    let mut settings = full();
    assert_eq!(settings.advertise_address(without_host_name).unwrap(), "db-1.example.net:9902");

    settings.advertise = None;
    assert_eq!(settings.advertise_address(with_host_name).unwrap(), "host:9902");
    assert_eq!(settings.advertise_address(without_host_name).unwrap_err(), "no host name");

    settings.listen = "10.0.0.1:9901".into();
    assert_eq!(settings.advertise_address(without_host_name).unwrap(), "10.0.0.1:9901");

    // The interface name is dropped, because other machines may have another name for that link.
    settings.listen = "[fe80::1%eth0]:9901".into();
    assert_eq!(settings.advertise_address(without_host_name).unwrap(), "[fe80::1]:9901");
}

#[test]
fn the_http_listener_has_a_default_and_can_be_off_or_bound_to_an_address() {
    let usual = parse("id: a\n").http;
    assert_eq!((usual.listen, usual.hosts.len(), usual.agent), (HttpListen::Usual, 0, None));
    assert_eq!(parse("id: a\nhttp: off\nagent: \"off\"\n").http.listen, HttpListen::Off);

    let text = "id: a\nhttp: 0.0.0.0:9902\nhttp_hosts: [shop.example.net]\nagent: \"[::]:9903\"\n";
    let wanted = HttpSettings {
        listen: HttpListen::At("0.0.0.0:9902".to_owned()),
        hosts: strings(&["shop.example.net"]),
        agent: Some("[::]:9903".to_owned()),
        probe_clients: Vec::new(),
        web: WebListen::ByRole,
    };
    assert_eq!(parse(text).http, wanted);

    let message = refusal("id: a\nhttp: on\n");
    assert!(message.starts_with("node.yaml:2:7: `http` is `on`: it has no port"), "{message}");
    assert!(message.contains("such as 127.0.0.1:9902, or off"), "{message}");

    let message = refusal("id: a\nhttp_hosts: [shop.example.net:80]\n");
    assert!(message.contains("a name without a port"), "{message}");
}

#[test]
fn a_watchdog_is_off_or_a_device() {
    assert_eq!(parse("id: a\nwatchdog: off\n").watchdog, None);
    let device = parse("id: a\nwatchdog: /dev/watchdog\n").watchdog;
    assert_eq!(device, Some("/dev/watchdog".into()));

    let message = refusal("id: a\nwatchdog: on\n");
    assert!(message.starts_with("node.yaml:2:11: `watchdog` is `on`, which is not"), "{message}");
    assert!(message.contains("write `off`, or `/dev/watchdog`"), "{message}");
}

/// F106
#[test]
fn invalid_values_are_rejected_with_their_position() {
    let cases = [
        ("id: a\nlisten: 9901\n", "node.yaml:2:9: `listen` must be text, but is a number"),
        ("id: a\nlisten: 0.0.0.0:x\n", "node.yaml:2:9: `listen` is `0.0.0.0:x`: its port is not"),
        ("id: a\nadvertise: 0.0.0.0:1\n", "node.yaml:2:12: `advertise` is a wildcard address"),
        ("id: a\nadvertise: \"[fe80::1%eth0]:1\"\n", "write [fe80::1]:1 here, and the interface"),
        ("id: a\nlisten: \"[fe80::1%]:1\"\n", "neither a name nor an IP address"),
        ("id: a/b\n", "node.yaml:1:5: `a/b` is not a valid name"),
        ("id: a\nlog: {level: inof}\n", "unknown value `inof`, did you mean `info`?"),
        ("id: a\nlog: {colour: red}\n", "node.yaml:2:7: unknown key `colour`"),
        ("id: a\nlisten_on: x\n", "node.yaml:2:1: unknown key `listen_on`"),
        ("id: a\nacting_log: here\n", "node.yaml:2:13: `acting_log` is `here`, which is not"),
        ("id: a\ntiming: lan\n", "node.yaml:2:1: unknown key `timing`"),
    ];
    for (text, expected) in cases {
        assert!(refusal(text).contains(expected), "{}", refusal(text));
    }
}

#[test]
fn probe_clients_admits_only_the_listed_addresses_and_networks() {
    let networks =
        parse("id: a\nprobe_clients: [10.0.0.9, 10.1.2.0/23, '::/1']\n").http.probe_clients;
    let admits =
        |address: &str| networks.iter().any(|network| network.contains(address.parse().unwrap()));
    assert_eq!(["10.0.0.9", "10.1.3.255", "2001:db8::1"].map(admits), [true; 3]);
    assert_eq!(["10.0.0.8", "10.1.1.255", "fd00::1"].map(admits), [false; 3]);

    for invalid in ["10.0.0.0/33", "10.0.0.0/", "prometheus"] {
        let message = refusal(&format!("id: a\nprobe_clients: [{invalid}]\n"));
        assert!(message.contains("an IP address or network"), "{message}");
    }
}

#[test]
fn an_advertised_host_without_a_port_gets_the_listening_port() {
    let advertised = |lines| {
        node::parse(&format!("id: a\n{lines}"), "").map(|settings| settings.advertise.unwrap())
    };
    assert_eq!(advertised("advertise: 192.0.2.1\nlisten: 0.0.0.0").unwrap(), "192.0.2.1:9901");
    assert_eq!(advertised("advertise: fd00::1\nlisten: '[::]:7'").unwrap(), "[fd00::1]:7");
    // A wildcard address is rejected even without a port.
    advertised("advertise: 0.0.0.0").unwrap_err();
}
