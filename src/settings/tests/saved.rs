//! Tests that the way in which people, editors and programs save a file does not change its
//! meaning, and that the stored form uses only canonical spellings.

use quorate_protocol::types::Position;
use quorate_settings::node::NodeSettings;
use quorate_settings::{FileKind, cluster, kind_of, node};
use test_common::documents::saved;

use super::{SHOP, refusal, shop_with};

#[test]
fn encoding_and_line_endings_do_not_change_the_settings_or_the_hash() {
    let hash = cluster::hash(SHOP);
    let alpha = "id: alpha\n# née\nlog: {level: debug}\nmay_move: true\n";

    for (how, bytes) in saved(SHOP) {
        let text = quorate_settings::text(bytes, "cluster.yaml").unwrap();
        let document = cluster::document(&text, "cluster.yaml", Position::default(), 1).unwrap();
        assert_eq!((document.hash, &*document.body), (hash, SHOP), "{how}");
    }

    for (how, bytes) in saved(alpha) {
        let text = quorate_settings::text(bytes, "node.yaml").unwrap();
        assert_eq!(node::parse(&text, "node.yaml"), node::parse(alpha, "node.yaml"), "{how}");
    }
}

#[test]
fn tabs_are_replaced_only_in_an_invalid_file() {
    let plain = "id: alpha\nhealth:\n  command:\n    - /bin/true\n";
    assert_eq!(quorate_settings::text(plain.replace("  ", "\t"), "").unwrap(), plain);

    // This file is valid as it is, so its tab and its no-break space are kept.
    let valid = "{\n\t\"id\": \"a:\u{a0}b\"\n}\n";
    assert_eq!(quorate_settings::text(valid, "").unwrap(), valid);
}

#[test]
fn pasted_text_is_refused_with_its_cause() {
    let plain = "id: alpha\nhealth:\n  command:\n    - /bin/true\n";
    for (typed, cause) in [
        (format!("```yaml\n{plain}```"), "code fences"),
        (format!("{plain}```"), "code fences"),
        (plain.replace(' ', "\u{a0}"), "no-break space"),
        (plain.replace("  ", "\u{a0} "), "no-break space"),
        ("id: alpha\nlog:\u{a0}info\n".into(), "2:5: YAML does not treat a no-break space"),
        // These are valid YAML, with the no-break space in a key or a value.
        (plain.replace("  ", "\u{a0}").replace("\n\u{a0}\u{a0}-", ""), "3:1: YAML does not"),
        (plain.replace("- ", "-\u{a0}"), "4:6: YAML does not treat a no-break space"),
        ("id:\u{a0}alpha\n".into(), "1:4: YAML does not treat a no-break space"),
        ("id: alpha\nhealth:\n  command:\n  - \u{a0}a\n".into(), "4:5: YAML does not treat"),
        ("id: \u{a0}alpha\n".into(), "1:5: YAML does not treat a no-break space"),
        ("id: alpha \u{a0} \n".into(), "1:11: YAML does not treat a no-break space"),
        ("id: alpha\u{a0} # Note\n".into(), "1:10: YAML does not treat a no-break space"),
        ("id: alpha\nhealth: {command: [a,\u{a0}b]}\n".into(), "2:22: YAML does not treat"),
        ("id: alpha\nhealth: {command: [a,\n\u{a0}b]}\n".into(), "no-break space"),
    ] {
        let text = quorate_settings::text(typed.as_str(), "node.yaml").unwrap();
        let problem = node::parse(&text, "node.yaml").unwrap_err().to_string();
        assert!(problem.contains(cause), "{typed:?}: {problem}");
    }
}

#[test]
fn a_no_break_space_is_accepted_in_quotes_inside_a_value_and_in_a_comment() {
    let typed = "# Note\u{a0}\nid: alpha # Note\u{a0}\nhealth:\n  command:\n  - /bin/a\u{a0}b\n  \
                 - '\u{a0}'\n";
    node::parse(typed, "node.yaml").unwrap();
}

#[test]
fn an_error_quotes_only_the_ends_of_a_huge_key() {
    let typed = format!("id: alpha\n? {}\n: 1\n", "ü".repeat(50_000));
    let problem = node::parse(&typed, "node.yaml").unwrap_err();
    assert!(problem.message.starts_with("unknown key `üü") && problem.message.len() < 1000);
}

#[test]
fn a_document_that_was_committed_with_other_line_ends_keeps_its_hash() {
    let windows = SHOP.replace('\n', "\r\n");
    assert!(cluster::parse_agreed(&windows, "cluster.yaml").is_ok());
    assert_ne!(cluster::hash(&windows), cluster::hash(SHOP));
}

/// Pairs of a line as people type it, and the same line as it is stored. The canonical spelling
/// follows these rules:
///
/// - The only keywords are `lan`, `default`, `wan`, `never`, `true` and `false`.
/// - Roles and policies are in lower case with hyphens.
/// - Numbers are unquoted, and ids that look like numbers are quoted.
/// - A duration consists of integers, each directly followed by a unit.
const SPELLINGS: [(&str, &str); 22] = [
    ("timing: LAN", "timing: lan"),
    ("timing: \"Wan\"  # fast", "timing: \"wan\"  # fast"),
    ("timing: {preset: LAN, dead_after: 0.8 s}", "timing: {preset: lan, dead_after: 800ms}"),
    ("timing: {dead_after: 4 sec}", "timing: {dead_after: 4s}"),
    ("timing: {dead_after: 4.5s, drift: 1 %}", "timing: {dead_after: 4500ms, drift: 1%}"),
    ("timing: {dead_after: 0m4s}", "timing: {dead_after: 0m4s}"),
    ("election: {failback: Never}", "election: {failback: never}"),
    ("election: {policy: lowest_id}", "election: {policy: lowest-id}"),
    ("election: {policy: 'Priority'}", "election: {policy: 'priority'}"),
    ("election: {auto_failover: Yes}", "election: {auto_failover: true}"),
    ("election: {auto_failover: \"off\"}", "election: {auto_failover: false}"),
    ("generation: \"3\"", "generation: 3"),
    ("maintenance: on", "maintenance: true"),
    (
        "maintenance: {until: 2026-03-01 22:00:00+00:00}",
        "maintenance: {until: \"2026-03-01T22:00:00Z\"}",
    ),
    (
        "maintenance: {since: \"2026-03-01T23:00:00.5+01:00\"}",
        "maintenance: {since: \"2026-03-01T22:00:00.500Z\"}",
    ),
    (
        "maintenance: {since: 2026-03-01T20:30:00-01:30}",
        "maintenance: {since: \"2026-03-01T22:00:00Z\"}",
    ),
    (
        "invites: [{id: 12345e67, until: 2026-03-01 22:00:00Z, secret: SHA256:S}]",
        "invites: [{id: \"12345e67\", until: \"2026-03-01T22:00:00Z\", secret: SHA256:S}]",
    ),
    (
        "invites: [{id: 12345678, role: Voter, until: 2026-03-01T22:00:00Z, secret: SHA256:S}]",
        "invites: [{id: \"12345678\", role: voter, until: 2026-03-01T22:00:00Z, secret: SHA256:S}]",
    ),
    ("maintenance: {by: 1e3}", "maintenance: {by: \"1e3\"}"),
    ("maintenance: {by: 0o17}", "maintenance: {by: \"0o17\"}"),
    ("maintenance: {by: yes}", "maintenance: {by: yes}"),
    ("timing: default", "timing: default"),
];

#[test]
fn typed_values_are_stored_in_the_canonical_spelling() {
    let head = "cluster: shop\nid: \"7d1c0000000000000000000000000001\"\n";
    let nodes = &SHOP[SHOP.find("nodes:").unwrap()..];
    // In `SPELLINGS`, `SHA256:S` is short for a whole hash.
    let secret = format!("SHA256:{}", "5".repeat(64));
    let file_with = |line: &str| format!("{head}{}\n{nodes}", line.replace("SHA256:S", &secret));

    for (typed, usual) in SPELLINGS {
        let typed = file_with(typed);
        let usual = file_with(usual);
        let document = cluster::document(&typed, "cluster.yaml", Position::default(), 1).unwrap();
        assert_eq!(&*document.body, usual);
        assert_eq!(document.hash, cluster::hash(&usual));
        assert_eq!(cluster::parse(&usual, "cluster.yaml").as_ref(), Ok(&*document.config));
    }
}

#[test]
fn ambiguous_spellings_are_rejected() {
    for (old, new, expected) in [
        ("dead_after: 4s", "dead_after: 4", "write `4ms`, `4s`, `4m`, `4h` or `4d`"),
        ("dead_after: 4s", "dead_after: 4M", "is not a duration"),
        ("generation: 1", "generation: 010", "must be an integer"),
        ("generation: 1", "maintenance: {until: 2026-03-01 22:00:00}", "write UTC like"),
        ("auto_failover: true", "auto_failover: 1", "must be true or false"),
    ] {
        let problem = refusal(&shop_with(old, new)).to_string();
        assert!(problem.contains(expected), "{new}: {problem}");
    }
}

/// Parses `text` as a node.yaml, and panics if it is invalid.
fn settings_in(text: &str) -> NodeSettings {
    node::parse(text, "node.yaml").unwrap_or_else(|problem| panic!("{problem}"))
}

#[test]
fn a_file_rewritten_by_a_yaml_1_1_tool_has_the_same_meaning() {
    // Each `.pyyaml.yaml` file is the output of `yaml.safe_dump(yaml.safe_load(original))` in
    // PyYAML 6, which is how Ansible rewrites files.
    let before = include_str!("rewritten/node.yaml");
    let after = include_str!("rewritten/node.pyyaml.yaml");
    assert_eq!(settings_in(after), settings_in(before));

    let before = include_str!("rewritten/cluster.yaml");
    let after = include_str!("rewritten/cluster.pyyaml.yaml");
    let document = |text| cluster::document(text, "cluster.yaml", Position::default(), 1).unwrap();
    assert_eq!(document(after).config, document(before).config);

    let pending = |text| cluster::ClusterDocument::of(&document(text)).pending.clone();
    assert_eq!(pending(after), pending(before));
}

#[test]
fn node_yaml_and_cluster_yaml_are_distinguished_by_their_keys() {
    assert_eq!(kind_of(SHOP, "x"), Ok(FileKind::Cluster));
    assert_eq!(kind_of("nodes: []\n", "x"), Ok(FileKind::Cluster));
    assert_eq!(kind_of("id: alpha\n", "x"), Ok(FileKind::Node));

    for text in ["", "# nothing\n", "[]", "alpha"] {
        let problem = kind_of(text, "x").unwrap_err().to_string();
        assert!(problem.contains("neither a node.yaml nor a cluster.yaml"), "{problem}");
    }

    let problem = refusal("id: alpha\nlisten: 0.0.0.0:9901\n").to_string();
    assert!(problem.starts_with("cluster.yaml:2:1: this is a node.yaml"), "{problem}");

    let problem = node::parse(SHOP, "node.yaml").unwrap_err().to_string();
    assert!(problem.starts_with("node.yaml:2:1: this is a cluster.yaml"), "{problem}");

    let problem = node::parse("id: a\ntiming: lan\n", "node.yaml").unwrap_err().to_string();
    assert!(problem.contains("unknown key `timing`, which belongs in cluster.yaml"), "{problem}");
}
