//! Tests of `hooks` in node.yaml: the programs that a node may start, and the error messages for
//! mistakes.

use std::time::Duration;

use quorate_settings::hooks::{ArgvStyle, HookName, Hooks, OnFail};
use quorate_settings::{node, node_check};

fn hooks(text: &str) -> Hooks {
    let text = format!("id: a\nhooks: {text}\n");
    node::parse(&text, "node.yaml").expect("the file must be accepted").hooks.expect("it has hooks")
}

fn refusal(text: &str) -> String {
    let text = format!("id: a\nhooks: {text}\n");
    node::parse(&text, "node.yaml").expect_err("the file must be refused").to_string()
}

/// Returns the notes of `node_check` for a node.yaml that contains `text`.
fn notes(text: &str) -> String {
    let text = format!("id: a\n{text}\n");
    node_check(&node::parse(&text, "node.yaml").expect("the file must be accepted")).join("\n")
}

#[test]
fn omitted_hook_settings_get_their_default_values() {
    let hooks = hooks("{master: [/hooks/m, --up, two words]}");
    let argv = ["/hooks/m", "--up", "two words"].map(str::to_owned);
    assert_eq!(hooks, Hooks { master: Some(argv.to_vec()), ..Hooks::default() });
    assert_eq!((hooks.timeout, hooks.retries), (Duration::from_secs(30), 2));
    assert_eq!((hooks.on_fail, hooks.argv), (OnFail::StepDown, ArgvStyle::Quorate));
}

#[test]
fn every_hook_is_found_by_its_key() {
    let hooks = hooks(
        "{master: [/m], backup: [/b], no_quorum: [/n], event: [/e], fence: [/f], check: [/c]}",
    );
    let programs =
        HookName::ALL.map(|name| hooks.command(name).expect("every hook has a command")[0].clone());
    assert_eq!(programs, ["/m", "/b", "/n", "/e", "/f", "/c"]);

    for name in HookName::ALL {
        assert_eq!(HookName::parse(name.word()), Some(name));
    }

    assert_eq!(HookName::parse("No-Quorum"), Some(HookName::NoQuorum));
    assert_eq!(HookName::parse("noquorum"), None);
}

#[test]
fn all_values_of_on_fail_and_argv_and_the_extreme_limits_are_accepted() {
    for on_fail in [OnFail::Retry, OnFail::StepDown, OnFail::Ignore] {
        assert_eq!(hooks(&format!("{{on_fail: {}}}", on_fail.word())).on_fail, on_fail);
    }
    for argv in [ArgvStyle::Quorate, ArgvStyle::Keepalived] {
        assert_eq!(hooks(&format!("{{argv: {}}}", argv.word())).argv, argv);
    }

    let largest = hooks("{timeout: 10m, retries: 10}");
    assert_eq!((largest.timeout, largest.retries), (Duration::from_mins(10), 10));
    assert_eq!(hooks("{retries: 0, timeout: 1s}").retries, 0);
}

/// H69
#[test]
fn a_hook_command_must_be_a_list_that_starts_with_an_absolute_path() {
    let cases = [
        ("{master: /hooks/m}", "2:17: `master` must be a list, but is text"),
        ("{master: /hooks/m a}", "write it as a list of arguments: [\"/hooks/m\", \"a\"]"),
        (
            r#"{master: /m --name "my shop" -x='a "b'}"#,
            r#"["/m", "--name", "my shop", "-x=a \"b"]"#,
        ),
        ("{master: []}", "2:17: `master` names no program"),
        ("{master: [hooks/m]}", "2:18: item 1 is `hooks/m`, which is not an absolute path"),
        ("{master: [/hooks/m, 5]}", "2:28: item 2 must be text, but is a number"),
        ("{master: [/hooks/m, 5]}", "put it in quotes"),
        ("{master: [/hooks/m, \"a\\0\"]}", "item 2 contains a zero byte"),
        ("{master: {run: /hooks/m}}", "2:17: `master` must be a list, but is a mapping"),
    ];
    for (text, expected) in cases {
        assert!(refusal(text).contains(expected), "{}", refusal(text));
    }

    let long = format!("{{master: [/m{}]}}", ", a".repeat(64));
    assert!(refusal(&long).contains("more than 64 arguments"));

    let large = format!("{{master: [/m, \"{}\"]}}", "a".repeat(8_192));
    assert!(refusal(&large).contains("longer than 8192 bytes"));
}

#[test]
fn invalid_hook_settings_are_rejected_with_their_position() {
    let cases = [
        ("{timeout: 999ms}", "2:18: `timeout` must be 1s to 10m, but is 999ms"),
        ("{timeout: 11m}", "`timeout` must be 1s to 10m, but is 11m"),
        ("{timeout: 30}", "2:18: `timeout` is `30`, without a unit"),
        ("{retries: 11}", "2:18: `retries` must be 0 to 10, but is 11"),
        ("{on_fail: stepdown}", "unknown value `stepdown`, did you mean `step-down`?"),
        ("{argv: patroni}", "valid values: quorate, keepalived"),
        ("{bakup: [/b]}", "2:9: unknown key `bakup`, did you mean `backup`?"),
        ("[/hooks/m]", "2:8: `hooks` must be a mapping, but is a list"),
    ];
    for (text, expected) in cases {
        assert!(refusal(text).contains(expected), "{}", refusal(text));
    }
}

#[test]
fn node_check_summarizes_the_hooks_and_warns_about_incomplete_ones() {
    let both = notes("hooks: {master: [/m], backup: [/b], retries: 4, timeout: 5s}");
    assert!(both.contains("hooks: master, backup; timeout 5s, at most 5 attempts"), "{both}");
    assert!(!both.contains("warning"), "{both}");

    let alone = notes("hooks: {master: [/m]}");
    assert!(alone.contains("warning: `hooks` has `master` but no `backup`"), "{alone}");

    let none = notes("hooks: {timeout: 5s}");
    assert!(none.contains("warning: `hooks` has no program"), "{none}");
}
