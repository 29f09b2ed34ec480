//! Fuzz target for node.yaml. Parsing must give either settings that survive a round trip, or an
//! error with a valid line and column.

use quorate_settings::node;

use super::Target;
use super::cluster_yaml::{YAML_WORDS, check_problem, check_undecoded};

pub(super) const TARGET: Target = Target { name: "node_yaml", check, seeds, words: &YAML_WORDS };

/// A valid node.yaml that sets keys in most sections.
const ALPHA: &str = "# alpha\nid: alpha\nlisten: 0.0.0.0:9901\nadvertise: \"[2001:db8::1]:9901\"\n\
                     log: {level: debug, format: json}\nhttp: off\nwatchdog: /dev/watchdog\n\
                     hooks:\n  master: [/h/m, \"two words\"]\n  backup: [/h/b]\n  \
                     no_quorum: [/h/n]\n  event: [/h/e]\n  timeout: 30s\n  retries: 2\n  \
                     on_fail: retry\n  argv: keepalived\n\
                     health: {command: [/ok], interval: 5s, timeout: 2s, rise: 2, fall: 3}\n\
                     position: {command: [/lsn]}\n";

/// Parses `bytes` as node.yaml, and returns whether the file is valid.
fn check(bytes: &[u8]) -> bool {
    let text = match quorate_settings::text(bytes, "node.yaml") {
        Ok(text) => text,
        Err(problem) => {
            check_undecoded(&problem, bytes);
            return false;
        }
    };

    let settings = match node::parse(&text, "node.yaml") {
        Ok(settings) => settings,
        Err(problem) => {
            check_problem(&problem, &text);
            return false;
        }
    };

    assert_eq!(node::parse(&node::render(&settings), "node.yaml").as_ref(), Ok(&settings));

    // A configured `advertise` address must be usable even if the host name is unknown.
    let no_host_name = || Err::<String, ()>(());
    let address = settings.advertise_address(no_host_name);
    assert!(address.is_ok_and(|it| !it.is_empty()) || settings.advertise.is_none());
    true
}

fn seeds() -> Vec<Vec<u8>> {
    let minimal = "id: \"a\"\n";
    let with_http_on = format!("{minimal}http: on\n");
    [ALPHA, minimal, &with_http_on, "{id: a, log: {level: info}}", "id: [a]\n", "id: a\nid: b\n"]
        .map(|text| text.as_bytes().to_vec())
        .into()
}
