//! node.yaml: the settings of a single node.

use std::time::Duration;

use quorate_config::settings::command_policy::CommandPolicy;
use quorate_config::settings::hooks::{ArgvStyle, Hooks, OnFail};
use quorate_config::settings::http::{HttpListen, HttpSettings, IpNetwork};
use quorate_config::settings::node::{self, LogFormat, LogSettings, NodeSettings};
use quorate_config::settings::probe::{HealthProbe, PositionProbe};
use quorate_config::settings::web::{WebListen, WebListener};
use quorate_protocol::types::NodeId;

fn parse(text: &str) -> NodeSettings {
    node::parse(text, "node.yaml").expect("the file must be accepted")
}

fn refusal(text: &str) -> String {
    node::parse(text, "node.yaml").expect_err("the file must be refused").to_string()
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn full() -> NodeSettings {
    NodeSettings {
        id: NodeId::new("1e3").expect("it is a name"),
        listen: "[::]:9902".into(),
        advertise: Some("db-1.example.net:9902".into()),
        log: LogSettings { level: log::LevelFilter::Debug, format: LogFormat::Json },
        acting_log: Some("/var/log/a \"b\": #c".into()),
        secrets: Some(vec!["/run/a b".into()]),
        checks: CommandPolicy { commands: words(&["/opt/a b"]), user: "123".into() },
        hooks: Some(Hooks {
            master: Some(words(&["/hooks/master", "", "*a", "&b: {c", "- #d", "e\n\u{7f}'\"\\"])),
            backup: Some(words(&["/hooks/b", "5", "null"])),
            no_quorum: None,
            event: Some(words(&["/hooks/event"])),
            fence: Some(words(&["/hooks/fence", "ipmi"])),
            check: Some(words(&["/hooks/check"])),
            timeout: Duration::from_millis(90_500),
            retries: 0,
            on_fail: OnFail::Retry,
            argv: ArgvStyle::Keepalived,
        }),
        health: Some(HealthProbe {
            command: words(&["/bin/health", "%x"]),
            interval: Duration::from_millis(100),
            timeout: Duration::from_millis(50),
            rise: 1,
            fall: 100,
        }),
        position: Some(PositionProbe {
            command: words(&["/bin/position"]),
            interval: Duration::from_secs(3600),
            timeout: Duration::from_secs(3600),
        }),
        http: HttpSettings {
            listen: HttpListen::At("[::1]:80".into()),
            hosts: words(&["a.example", "b.example"]),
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
fn only_the_name_is_needed() {
    let settings = parse("id: alpha\n");
    assert_eq!(settings, NodeSettings::new(NodeId::new("alpha").unwrap()));
    assert_eq!(settings.listen, "[::]:9901");
    assert_eq!(settings.log.level, log::LevelFilter::Info);
    assert!(refusal("listen: 0.0.0.0:1\n").contains("no `id`"));
}

#[test]
fn what_init_writes_is_read_back_the_same() {
    let plain = NodeSettings::new(NodeId::new("alpha").unwrap());
    for settings in [plain, full()] {
        assert_eq!(parse(&node::render(&settings)), settings);
    }
}

#[test]
fn peers_reach_a_node_where_it_says_or_listens_or_by_its_host_name() {
    let named = || Ok::<_, &str>("host".to_owned());
    let nameless = || Err("no host name");
    let mut settings = full();
    assert_eq!(settings.advertise_address(nameless).unwrap(), "db-1.example.net:9902");
    settings.advertise = None;
    assert_eq!(settings.advertise_address(named).unwrap(), "host:9902");
    assert_eq!(settings.advertise_address(nameless).unwrap_err(), "no host name");
    settings.listen = "10.0.0.1:9901".into();
    assert_eq!(settings.advertise_address(nameless).unwrap(), "10.0.0.1:9901");
    // Other machines call the interface to that link otherwise.
    settings.listen = "[fe80::1%eth0]:9901".into();
    assert_eq!(settings.advertise_address(nameless).unwrap(), "[fe80::1]:9901");
}

#[test]
fn http_is_off_or_at_an_address_and_known_by_names() {
    let usual = parse("id: a\n").http;
    assert_eq!((usual.listen, usual.hosts.len(), usual.agent), (HttpListen::Usual, 0, None));
    assert_eq!(parse("id: a\nhttp: off\nagent: \"off\"\n").http.listen, HttpListen::Off);
    let text = "id: a\nhttp: 0.0.0.0:9902\nhttp_hosts: [shop.example.net]\nagent: \"[::]:9903\"\n";
    let wanted = HttpSettings {
        listen: HttpListen::At("0.0.0.0:9902".to_owned()),
        hosts: words(&["shop.example.net"]),
        agent: Some("[::]:9903".to_owned()),
        probe_clients: Vec::new(),
        web: WebListen::ByRole,
    };
    assert_eq!(parse(text).http, wanted);
    let words = refusal("id: a\nhttp: on\n");
    assert!(words.starts_with("node.yaml:2:7: `http` is `on`: it has no port"), "{words}");
    assert!(words.contains("such as 127.0.0.1:9902, or off"), "{words}");
    let words = refusal("id: a\nhttp_hosts: [shop.example.net:80]\n");
    assert!(words.contains("a name without a port"), "{words}");
}

#[test]
fn a_watchdog_is_off_or_a_device() {
    assert_eq!(parse("id: a\nwatchdog: off\n").watchdog, None);
    let device = parse("id: a\nwatchdog: /dev/watchdog\n").watchdog;
    assert_eq!(device, Some("/dev/watchdog".into()));
    let words = refusal("id: a\nwatchdog: on\n");
    assert!(words.starts_with("node.yaml:2:11: `watchdog` is `on`, which is not"), "{words}");
    assert!(words.contains("write `off`, or `/dev/watchdog`"), "{words}");
}

/// F106
#[test]
fn wrong_values_are_refused_with_their_place() {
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
    for (text, words) in cases {
        assert!(refusal(text).contains(words), "{}", refusal(text));
    }
}

#[test]
fn probe_clients_are_addresses_and_networks_of_one_family_each() {
    let networks =
        parse("id: a\nprobe_clients: [10.0.0.9, 10.1.2.0/23, '::/1']\n").http.probe_clients;
    let admits = |address: &str| networks.iter().any(|it| it.contains(address.parse().unwrap()));
    assert_eq!(["10.0.0.9", "10.1.3.255", "2001:db8::1"].map(admits), [true; 3]);
    assert_eq!(["10.0.0.8", "10.1.1.255", "fd00::1"].map(admits), [false; 3]);
    for wrong in ["10.0.0.0/33", "10.0.0.0/", "prometheus"] {
        let words = refusal(&format!("id: a\nprobe_clients: [{wrong}]\n"));
        assert!(words.contains("an IP address or network"), "{words}");
    }
}

#[test]
fn an_advertised_host_has_the_port_on_which_the_node_listens() {
    let advertised =
        |lines| node::parse(&format!("id: a\n{lines}"), "").map(|it| it.advertise.unwrap());
    assert_eq!(advertised("advertise: 192.0.2.1\nlisten: 0.0.0.0").unwrap(), "192.0.2.1:9901");
    assert_eq!(advertised("advertise: fd00::1\nlisten: '[::]:7'").unwrap(), "[fd00::1]:7");
    advertised("advertise: 0.0.0.0").unwrap_err();
}
