//! What a hook receives: arguments, environment and one JSON object.

use quorate_config::settings::hooks::ArgvStyle;
use quorate_config::wire::environment;
use quorate_node::hooks::context::{HookContext, HookRole};
use serde_json::{Value, json};

use test_common::schema::{Validator, schema};

fn hook_context() -> HookContext {
    HookContext {
        event: "master".into(),
        role: HookRole::Master,
        prev_role: Some(HookRole::Backup),
        node: "alpha".into(),
        cluster: "shop".into(),
        cluster_id: "7d1c".into(),
        master: Some("alpha".into()),
        master_address: Some("10.0.0.1:9901".into()),
        prev_master: None,
        term: u64::MAX,
        seq: 3,
        reason: Some("elected-here".into()),
        lease_ms: None,
        timestamp: "2026-01-02T03:04:05.678Z".into(),
        socket: "/run/quorate/quorate.sock".into(),
        version: "0.1.0".into(),
        lost: None,
    }
}

fn words(role: HookRole, style: ArgvStyle) -> String {
    let own = ["/hooks/h", "two words"].map(str::to_owned);
    let words = HookContext { role, ..hook_context() }.argv(&own, style);
    words.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join("|")
}

#[test]
fn a_hook_is_given_event_role_and_cluster_after_its_own_words() {
    let given = words(HookRole::Master, ArgvStyle::Quorate);
    assert_eq!(given, "/hooks/h|two words|master|master|shop");
    let given = words(HookRole::NoQuorum, ArgvStyle::Quorate);
    assert_eq!(given, "/hooks/h|two words|master|no_quorum|shop");
}

#[test]
fn a_script_made_for_keepalived_is_given_what_it_knows() {
    for (role, state) in
        [(HookRole::Master, "MASTER"), (HookRole::Backup, "BACKUP"), (HookRole::NoQuorum, "FAULT")]
    {
        let wanted = format!("/hooks/h|two words|INSTANCE|shop|{state}|100");
        assert_eq!(words(role, ArgvStyle::Keepalived), wanted);
    }
}

/// H70
#[test]
fn the_environment_is_ours_and_nothing_else_and_what_is_not_known_is_empty() {
    let environment = hook_context().environment();
    let [common, own] = [&environment[..3], &environment[3..]];
    let names: Vec<_> = common.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["PATH", "LANG", "HOME"]);
    let names: Vec<_> = own.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, environment::NAMES);
    let value = |name: &str| own.iter().find(|(key, _)| key == name).unwrap().1.as_str();
    assert_eq!(value("QUORATE_TERM"), "18446744073709551615");
    assert_eq!(value("QUORATE_PREV_ROLE"), "backup");
    assert_eq!(value("QUORATE_MASTER_ADDRESS"), "10.0.0.1:9901");
    assert_eq!((value("QUORATE_PREV_MASTER"), value("QUORATE_LEASE_MS")), ("", ""));
}

/// H70
#[test]
fn no_variable_holds_a_zero_byte() {
    let odd = HookContext { reason: Some("a\0b".into()), ..hook_context() };
    assert!(odd.environment().contains(&("QUORATE_REASON".into(), "ab".into())));
}

#[test]
fn the_same_is_one_line_of_json_with_lower_case_keys() {
    let bytes = hook_context().stdin();
    let (end, line) = bytes.split_last().unwrap();
    assert_eq!(*end, b'\n');
    assert!(!line.contains(&b'\n'));
    let mut validator = Validator::by(schema());
    validator.validate("Hook", &serde_json::from_slice(line).unwrap());
    assert!(validator.wrong.is_empty(), "{:#?}", validator.wrong);
    let wanted = json!({
        "schema": 1, "event": "master", "role": "master", "prev_role": "backup",
        "node": "alpha", "cluster": "shop", "cluster_id": "7d1c", "master": "alpha",
        "master_address": "10.0.0.1:9901", "prev_master": null, "term": u64::MAX, "seq": 3,
        "reason": "elected-here", "lease_ms": null, "timestamp": "2026-01-02T03:04:05.678Z",
        "socket": "/run/quorate/quorate.sock", "version": "0.1.0", "lost": null,
    });
    assert_eq!(serde_json::from_slice::<Value>(line).unwrap(), wanted);
}

#[test]
fn every_role_is_found_by_its_word() {
    for role in [HookRole::Master, HookRole::Backup, HookRole::NoQuorum] {
        assert_eq!(HookRole::parse(role.word()), Some(role));
    }
    assert_eq!(HookRole::parse("no-quorum"), None);
}
