//! Tests of the input that a hook receives: its arguments, its environment, and a JSON object on
//! stdin.

use quorate_node::hooks::context::{HookContext, HookRole};
use quorate_settings::hooks::ArgvStyle;
use quorate_wire::environment;
use serde_json::{Value, json};

use test_common::schema::{Validator, schema};

/// Returns a sample context, in which alpha has just been elected master.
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

/// Returns the command line of a hook for `role`, with the arguments joined by `|`.
fn command_line(role: HookRole, style: ArgvStyle) -> String {
    let configured = ["/hooks/h", "two words"].map(str::to_owned);
    let argv = HookContext { role, ..hook_context() }.argv(&configured, style);
    argv.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join("|")
}

#[test]
fn a_hook_gets_event_role_and_cluster_after_its_configured_arguments() {
    let given = command_line(HookRole::Master, ArgvStyle::Quorate);
    assert_eq!(given, "/hooks/h|two words|master|master|shop");
    let given = command_line(HookRole::NoQuorum, ArgvStyle::Quorate);
    assert_eq!(given, "/hooks/h|two words|master|no_quorum|shop");
}

#[test]
fn a_keepalived_style_hook_gets_the_arguments_that_keepalived_passes() {
    for (role, state) in
        [(HookRole::Master, "MASTER"), (HookRole::Backup, "BACKUP"), (HookRole::NoQuorum, "FAULT")]
    {
        let wanted = format!("/hooks/h|two words|INSTANCE|shop|{state}|100");
        assert_eq!(command_line(role, ArgvStyle::Keepalived), wanted);
    }
}

/// H70
#[test]
fn a_hook_gets_only_the_documented_variables_and_unknown_values_are_empty() {
    let environment = hook_context().environment();
    // The three standard variables come first, and then those of quorate.
    let standard = &environment[..3];
    let of_quorate = &environment[3..];
    let names: Vec<_> = standard.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["PATH", "LANG", "HOME"]);
    let names: Vec<_> = of_quorate.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, environment::NAMES);

    let value = |name: &str| {
        let (_, text) = of_quorate.iter().find(|(key, _)| key == name).unwrap();
        text.as_str()
    };
    assert_eq!(value("QUORATE_TERM"), "18446744073709551615");
    assert_eq!(value("QUORATE_PREV_ROLE"), "backup");
    assert_eq!(value("QUORATE_MASTER_ADDRESS"), "10.0.0.1:9901");
    assert_eq!((value("QUORATE_PREV_MASTER"), value("QUORATE_LEASE_MS")), ("", ""));
}

/// H70
#[test]
fn zero_bytes_are_removed_from_environment_variables() {
    let odd = HookContext { reason: Some("a\0b".into()), ..hook_context() };
    assert!(odd.environment().contains(&("QUORATE_REASON".into(), "ab".into())));
}

#[test]
fn a_hook_gets_one_line_of_json_with_lower_case_keys_on_stdin() {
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
fn every_hook_role_round_trips_through_its_name() {
    for role in [HookRole::Master, HookRole::Backup, HookRole::NoQuorum] {
        assert_eq!(HookRole::parse(role.word()), Some(role));
    }
    assert_eq!(HookRole::parse("no-quorum"), None);
}
