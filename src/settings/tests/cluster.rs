//! Tests of cluster.yaml: the meaning of each key, and the message and position of each error.
//!
//! Most tests start from `SHOP`, a valid sample file with three nodes, and `shop_with(old, new)`
//! replaces a part of its text. `assert_refused` takes the expected `line:column` of the error, and
//! fragments of its message and hint.

use std::time::Duration;

use quorate_protocol::membership::{ClusterConfig, Failback, Member, MemberRole, Policy};
use quorate_protocol::timing::Timing;
use quorate_protocol::types::{ClusterId, NodeId, Pin, Position, StorageId, Term};
use quorate_settings::{cluster, config_check};

use super::{SHOP, assert_refused, shop_with};

fn accepted(text: &str) -> ClusterConfig {
    cluster::parse(text, "cluster.yaml").expect("the document must be accepted")
}

/// Parses the sample cluster.yaml with `value` as its `timing`, and returns the timing.
fn timing_of(value: &str) -> Timing {
    let text = shop_with("{heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}", value);
    accepted(&text).timing
}

/// Parses the sample cluster.yaml with `entry` in place of its `failback` entry, and returns the
/// failback setting.
fn failback_of(entry: &str) -> Failback {
    let text = shop_with("failback: 2m, ", entry);
    accepted(&text).election.failback
}

#[test]
fn a_complete_cluster_yaml_is_parsed_into_a_config() {
    let config = accepted(SHOP);

    assert_eq!(&*config.name, "shop");
    assert_eq!(config.cluster.to_string(), "7d1c0000000000000000000000000001");
    assert_eq!(config.generation, 1);
    assert_eq!(config.timing, Timing::DEFAULT);
    assert_eq!(config.election.policy, Policy::LowestId);
    assert_eq!(config.election.failback, Failback::After(Duration::from_mins(2)));

    let names: Vec<_> = config.members.all().map(|member| member.id.to_string()).collect();
    assert_eq!(names, ["alpha", "bravo", "charlie"]);

    let charlie = config.members.find(&NodeId::new("charlie").unwrap()).unwrap();
    assert_eq!(&*charlie.address, "[2001:db8::3]:9901");
    assert_eq!((charlie.role, charlie.priority), (MemberRole::Voter, 100));
    assert_eq!(charlie.pin, Pin([0xcc; 32]));
    assert_eq!(charlie.storage, StorageId([0xcc; 16]));
}

#[test]
fn omitted_keys_get_their_default_values() {
    let lines = SHOP.lines().filter(|line| {
        !["generation", "timing", "election"].iter().any(|key| line.starts_with(key))
    });
    let text = lines.collect::<Vec<_>>().join("\n");

    let defaults = accepted(&text);
    assert_eq!(defaults, accepted(SHOP));
}

#[test]
fn server_controlled_keys_are_accepted_and_change_nothing() {
    let more = "version: 7\nupdated_at: 2026-01-01\nupdated_by: alpha\nnodes:";
    let config = accepted(&shop_with("nodes:", more));
    assert_eq!(config, accepted(SHOP));
}

#[test]
fn the_term_key_is_parsed_and_defaults_to_zero() {
    let config = accepted(&shop_with("nodes:", "term: 12\nnodes:"));
    assert_eq!(config.term, Term(12));
    assert_eq!(accepted(SHOP).term, Term(0));
}

#[test]
fn the_cluster_must_have_a_name_and_an_id() {
    assert_refused(&shop_with("cluster: shop\n", ""), "2:1", &["no `cluster`", "cluster: shop"]);

    let id = "id: \"7d1c0000000000000000000000000001\"\n";
    assert_refused(&shop_with(id, ""), "2:1", &["no `id`", "add a line `id:", "32 hexadecimal"]);
    assert_refused(&shop_with(id, "id: 7D1C\n"), "3:5", &["32 digits of 0-9 a-f"]);

    assert_refused(&shop_with("cluster: shop", "cluster: a b"), "2:10", &["is not a valid name"]);
    assert_refused(&shop_with("generation: 1", "generation: 0"), "4:13", &["must be at least 1"]);
}

#[test]
fn a_timing_preset_can_be_used_alone_or_with_overridden_durations() {
    assert_eq!(timing_of("lan"), Timing::LAN);
    assert_eq!(timing_of("default"), Timing::DEFAULT);
    assert_eq!(timing_of("wan"), Timing::WAN);
    assert_eq!(timing_of("{}"), Timing::DEFAULT);

    let slow_stop = timing_of("{preset: wan, stop: 1s, drift: 0.5%}");
    assert_eq!(slow_stop.dead_after(), Timing::WAN.dead_after());
    assert_eq!(slow_stop.stop(), Duration::from_secs(1));
    assert_eq!(slow_stop.drift_ppm(), 5_000);
}

#[test]
fn stagger_is_derived_from_heartbeat_unless_it_is_set() {
    assert_eq!(timing_of("{heartbeat: 800ms}").stagger(), Duration::from_millis(80));
    assert_eq!(timing_of("{stagger: 90ms}").stagger(), Duration::from_millis(90));
}

/// F44
#[test]
fn inconsistent_timing_is_rejected_at_the_key_that_must_change() {
    let slow = shop_with("heartbeat: 500ms", "heartbeat: 2s");
    assert_refused(&slow, "5:21", &["heartbeat must be", "a quarter of dead_after"]);

    let long = shop_with("dead_after: 4s", "dead_after: 301s");
    assert_refused(&long, "5:40", &["dead_after must be between 200ms and 300s"]);

    assert_refused(&shop_with("drift: 1%", "drift: 6%"), "5:64", &["drift must be"]);
    assert_refused(&shop_with("stop: 500ms", "stop: 3500ms"), "5:50", &["a lease leaves"]);
}

/// H68
#[test]
fn a_duration_without_a_unit_is_rejected_with_suggested_units() {
    let bare = shop_with("heartbeat: 500ms", "heartbeat: 500");
    assert_refused(&bare, "5:21", &["without a unit", "`500ms`", "`500s`"]);
    assert_refused(&shop_with("drift: 1%", "drift: 0.01"), "5:64", &["percentage", "`1%`"]);
    assert_refused(&shop_with("dead_after: 4s", "dead_after: 1M"), "5:40", &["not a duration"]);
}

#[test]
fn failback_is_a_duration_or_never_or_zero() {
    assert_eq!(failback_of("failback: never, "), Failback::Never);
    assert_eq!(failback_of("failback: 0, "), Failback::After(Duration::ZERO));
    assert_eq!(failback_of("failback: 1m30s, "), Failback::After(Duration::from_secs(90)));
    assert_eq!(failback_of(""), Failback::After(Duration::from_mins(2)));
    assert_refused(&shop_with("failback: 2m", "failback: nevr"), "6:41", &["`never` and 0"]);
}

#[test]
fn failback_defaults_to_never_for_all_policies_but_lowest_id() {
    for (word, policy) in [
        ("priority", Policy::Priority),
        ("seniority", Policy::Seniority),
        ("freshest", Policy::Freshest),
        ("sticky", Policy::Sticky),
    ] {
        let text = shop_with("policy: lowest-id, failback: 2m", &format!("policy: {word}"));
        let election = cluster::parse(&text, "cluster.yaml").expect("the policy is valid").election;
        assert_eq!((election.policy, election.failback), (policy, Failback::Never));
    }
}

#[test]
fn with_require_freshest_only_nodes_marked_in_sync_may_become_master() {
    let text = shop_with("require_freshest: false", "require_freshest: true");
    assert_refused(&text, "8:3", &["`require_freshest: true`", "in_sync: true"]);

    let text = text.replacen("role: voter", "in_sync: true", 1);
    let config = cluster::parse(&text, "cluster.yaml").expect("one node is in sync");
    let may_lead: Vec<bool> = config.members.all().map(|member| member.may_lead()).collect();
    assert_eq!(may_lead.iter().filter(|may_lead| **may_lead).count(), 1, "{may_lead:?}");
}

#[test]
fn maintenance_or_disabled_auto_failover_prevents_automatic_master_changes() {
    let fails_over = |text: &str| {
        cluster::parse(text, "cluster.yaml").expect("the text is valid").moves_by_itself()
    };
    assert!(fails_over(&shop_with("auto_failover: true", "auto_failover: true")));
    assert!(!fails_over(&shop_with("auto_failover: true", "auto_failover: false")));

    let maintenance = "maintenance: {by: \"root@alpha\", until: \"2026-03-01T22:00:00Z\"}\nnodes:";
    assert!(!fails_over(&shop_with("nodes:", maintenance)));

    let invalid_time = shop_with("nodes:", "maintenance: {until: tomorrow}\nnodes:");
    assert_refused(&invalid_time, "7:22", &["`until` is `tomorrow`", "2026-03-01T22:00:00Z"]);
}

/// H63
#[test]
fn an_unknown_key_or_value_is_rejected_with_the_closest_match() {
    let key = shop_with("heartbeat: 500ms", "heartbeet: 500ms");
    assert_refused(&key, "5:10", &["unknown key `heartbeet`, did you mean `heartbeat`?"]);

    let word = shop_with("lowest-id", "lowestid");
    assert_refused(&word, "6:20", &["unknown value `lowestid`, did you mean `lowest-id`?"]);

    let dissimilar = shop_with("generation: 1", "generation: 1\nzzzzzzzz: 1");
    assert_refused(&dissimilar, "5:1", &["unknown key `zzzzzzzz`\n", "valid keys: cluster, id"]);

    let node = shop_with("priority: 100", "prioritty: 100");
    assert_refused(&node, "8:56", &["did you mean `priority`?"]);

    let swapped = shop_with("nodes:", "ndoes:");
    assert_refused(&swapped, "7:1", &["did you mean `nodes`?"]);
}

/// F66, H67
#[test]
fn a_duplicate_id_key_storage_or_address_is_reported_at_the_second_node() {
    let name = shop_with("id: bravo", "id: alpha");
    assert_refused(&name, "11:10", &["node 2 has the same `id` as node 1 (`alpha`)"]);

    let key = SHOP.replace(&"b".repeat(64), &"a".repeat(64));
    assert_refused(&key, "12:11", &["node 2 has the same `key` as node 1", "cloned"]);

    let disk = SHOP.replace(&format!("\"{}\"", "c".repeat(32)), &format!("\"{}\"", "b".repeat(32)));
    assert_refused(&disk, "17:14", &["node 3 has the same `storage` as node 2 (`bravo`)"]);

    let address = shop_with("10.0.0.2:9901", "10.0.0.1:9901");
    assert_refused(&address, "11:26", &["node 2 has the same `address` as node 1"]);
}

/// H67
#[test]
fn a_cluster_has_one_to_nine_voters() {
    let head = SHOP.split("nodes:").next().unwrap();
    assert_refused(&format!("{head}nodes: []\n"), "7:8", &["no node here can be master"]);

    let line = |n: usize| {
        let pin = format!("{n:064x}");
        let storage = format!("{n:032x}");
        format!(
            "  - {{id: n{n}, address: \"h{n}:1\", key: \"SHA256:{pin}\", storage: \"{storage}\"}}\n"
        )
    };
    let with_voters =
        |count| format!("{head}nodes:\n{}", (1..=count).map(line).collect::<String>());
    assert!(cluster::parse(&with_voters(9), "cluster.yaml").is_ok());
    assert_refused(&with_voters(10), "17:5", &["10 nodes vote, but at most 9 may"]);
}

#[test]
fn a_missing_key_of_a_node_is_reported_at_that_node() {
    let pin = format!("\n     key: \"SHA256:{}\",", "b".repeat(64));
    assert_refused(&shop_with(&pin, ""), "11:5", &["item 2 has no `key`", "quorate init"]);

    let storage = format!(",\n     storage: \"{}\"", "b".repeat(32));
    assert_refused(&shop_with(&storage, ""), "11:5", &["item 2 has no `storage`"]);

    assert_refused(&shop_with("id: charlie\n    ", ""), "14:5", &["item 3 has no `id`"]);
    assert_refused(&shop_with("  - id: charlie\n", "  - charlie\n  -\n"), "14:5", &["mapping"]);
}

#[test]
fn a_node_address_must_be_a_host_and_port_that_other_nodes_can_reach() {
    let refused = [
        ("10.0.0.2", "no port"),
        ("10.0.0.2:0", "1 to 65535"),
        ("10.0.0.2:65536", "1 to 65535"),
        ("10.0.0.2:+1", "1 to 65535"),
        ("10.0.0.256:1", "neither a name nor"),
        ("2001:db8::3:9901", "brackets"),
        ("[10.0.0.2]:1", "neither a name nor"),
        ("[::1]", "no port"),
        (":9901", "neither a name nor"),
        ("a b:1", "neither a name nor"),
        ("-x.example:1", "neither a name nor"),
        ("0.0.0.0:9901", "is a wildcard address"),
        ("[::]:9901", "is a wildcard address"),
        ("[fe80::2%eth0]:9901", "names an interface of one machine, eth0"),
        ("[2001:db8::1%eth0]:9901", "only a link-local address"),
    ];
    for (address, expected) in refused {
        assert_refused(&shop_with("10.0.0.2:9901", address), "11:26", &[expected]);
    }

    for address in ["db-1.example.net:9901", "localhost:1", "[2001:db8::1]:65535", "[fe80::1]:1"] {
        assert!(cluster::parse(&shop_with("10.0.0.2:9901", address), "cluster.yaml").is_ok());
    }
}

#[test]
fn the_template_with_its_node_lines_is_a_valid_document() {
    let member = |name: &str, byte: u8| Member {
        id: NodeId::new(name).unwrap(),
        address: format!("[2001:db8::{byte}]:9901").into(),
        role: MemberRole::Voter,
        priority: u32::from(byte) + 99,
        pin: Pin([byte; 32]),
        storage: StorageId([byte; 16]),
        next_pin: None,
        is_in_sync: true,
        standby: None,
    };

    // Without quotes, YAML would parse these names as numbers or null.
    let members = [member("1e3", 1), member("null", 2), member("0x10", 3)];
    let lines: Vec<_> = members.iter().map(cluster::node_line).collect();
    let id = ClusterId([0x11; 16]);
    let text = format!("{}{}", cluster::template("shop", id), lines.join("\n"));

    let config = accepted(&text);
    assert_eq!((config.cluster, &*config.name), (id, "shop"));
    assert_eq!(config.timing, Timing::DEFAULT);
    for member in &members {
        assert_eq!(config.members.find(&member.id), Some(member));
    }
}

#[test]
fn next_key_is_parsed_and_must_differ_from_all_other_keys() {
    let pin = |digit: &str| format!("SHA256:{}", digit.repeat(64));
    let alpha_key = pin("a");
    let bravo_key = pin("b");
    let new_key = pin("d");
    let with_next_key =
        |key: &str| SHOP.replace(&bravo_key, &format!("{bravo_key}\", next_key: \"{key}"));

    let config = accepted(&with_next_key(&new_key));
    // Exactly one node has two public keys: its `key` and its `next_key`.
    let key_counts: Vec<_> = config.members.all().map(|member| member.pins().count()).collect();
    assert_eq!(key_counts.iter().filter(|count| **count == 2).count(), 1, "{key_counts:?}");

    for (duplicate, expected) in [
        (&alpha_key, "node 2 has the same `next_key` as node 1"),
        (&bravo_key, "the same key twice"),
    ] {
        let problem =
            cluster::parse(&with_next_key(duplicate), "cluster.yaml").unwrap_err().to_string();
        assert!(problem.contains(expected), "{problem}");
    }

    let short =
        cluster::parse(&with_next_key("SHA256:dd"), "cluster.yaml").unwrap_err().to_string();
    assert!(short.contains("`next_key` must be"), "{short}");
}

#[test]
fn a_parsed_document_keeps_its_exact_text_and_the_hash_of_that_text() {
    let position = Position { term: Term(3), version: 9 };
    let document = cluster::document(SHOP, "cluster.yaml", position, 4).unwrap();
    assert_eq!((document.position, document.revision), (position, 4));
    assert_eq!(&*document.body, SHOP);
    assert_eq!(document.hash, cluster::hash(SHOP));

    let sha256_of_empty_text = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    assert_eq!(cluster::hash("").to_string(), sha256_of_empty_text);
}

#[test]
fn config_check_reports_the_quorum_and_the_effects_of_the_timing() {
    let notes = config_check(SHOP, "cluster.yaml").unwrap().join("\n");
    for expected in [
        "3 voters, quorum 2, tolerates 1 failure",
        "3.92s",
        "3.07s",
        "5 lost",
        "replaced at most 4040 ms",
        "stop 500ms + kill 250ms + margin 100ms",
        "up for 2m",
    ] {
        assert!(notes.contains(expected), "no `{expected}` in: {notes}");
    }
    assert!(!notes.contains("warning"), "{notes}");
}

#[test]
fn config_check_warns_about_valid_but_risky_settings() {
    let two_nodes =
        SHOP.split("  - id: charlie").next().unwrap().replace("failback: 2m", "failback: 0");
    let two_nodes = two_nodes.replace("10.0.0.1", "127.0.0.1");
    let notes = config_check(&two_nodes, "cluster.yaml").unwrap().join("\n");
    for expected in ["warning: 2 nodes vote", "warning: failback is 0", "warning: some addresses"] {
        assert!(notes.contains(expected), "no `{expected}` in: {notes}");
    }

    let one_node = two_nodes.split("  - {id: bravo").next().unwrap();
    let notes = config_check(one_node, "cluster.yaml").unwrap().join("\n");
    assert!(notes.contains("warning: only one node votes"), "{notes}");

    let refused = cluster::parse("x: 1", "cluster.yaml").unwrap_err();
    assert_eq!(config_check("x: 1", "cluster.yaml").unwrap_err(), refused);
}

#[test]
fn config_check_warns_about_settings_that_the_election_policy_ignores() {
    // Returns the warnings for a file in which alpha has a `priority` other than the default.
    let warnings = |policy: &str, failback: &str| {
        let text = shop_with("priority: 100", "priority: 7");
        let text = text.replace("lowest-id", policy).replace("failback: 2m", failback);
        let notes = config_check(&text, "cluster.yaml").unwrap();
        notes.into_iter().filter(|note| note.starts_with("warning: ")).collect::<Vec<_>>()
    };

    for policy in ["priority", "freshest"] {
        assert_eq!(warnings(policy, "failback: 2m"), Vec::<String>::new(), "{policy}");
    }
    for policy in ["lowest-id", "seniority", "sticky"] {
        let warnings = warnings(policy, "failback: never");
        let expected =
            format!("alpha has a `priority`, which has no effect with `policy: {policy}`");
        assert!(warnings.len() == 1 && warnings[0].contains(&expected), "{warnings:?}");
    }

    // The first warning is about `priority`, so check the second.
    assert!(warnings("sticky", "failback: 2m")[1].contains("`failback` has no effect"));
}

/// F80, H63
#[test]
fn unknown_settings_in_a_committed_file_are_accepted_and_marked_not_understood() {
    for (before, after) in [
        ("generation: 1", "generation: 1\nweather: fine"),
        ("failback: 2m, ", "failback: 2m, mood: good, "),
        ("policy: lowest-id", "policy: tallest"),
    ] {
        let text = shop_with(before, after);
        assert!(cluster::parse(&text, "cluster.yaml").is_err(), "{after}");
        let config = cluster::parse_agreed(&text, "cluster.yaml")
            .expect("a committed file may have unknown settings");
        assert!(!config.is_understood, "{after}");
        assert_eq!(config.members, accepted(SHOP).members);
    }

    let same = cluster::parse_agreed(SHOP, "cluster.yaml").expect("valid");
    assert!(same.is_understood);

    let broken = shop_with("cluster: shop", "cluster: a b");
    assert!(cluster::parse_agreed(&broken, "cluster.yaml").is_err());
}
