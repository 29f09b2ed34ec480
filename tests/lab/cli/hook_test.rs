//! Tests `quorate hook test`, which prints how a hook would be run and then runs it once.

use std::env::current_exe;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use serde_json::Value;

use crate::lab::support::network::apart;
use crate::support::cluster::Cluster;
use crate::support::command::{make_executable, run};
use crate::support::node::Node;

/// Creates a single-node cluster without starting it. Each hook in `names` runs the shell code
/// `script`. `more` is appended to node.yaml after the hooks.
fn cluster_with_hooks(names: &[&str], script: &str, more: &str) -> Cluster {
    let mut cluster = Cluster::founded(1);
    let node = cluster.node("alpha");
    let program = program(node);
    fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
    make_executable(&program);

    let path = node.home.join("node.yaml");
    let mut text = fs::read_to_string(&path).unwrap();
    text.push_str("hooks:\n");
    for name in names {
        text.push_str(&format!("  {name}: [{program:?}, own word]\n"));
    }
    fs::write(&path, format!("{text}{more}\n")).unwrap();

    cluster
}

/// Returns the path of the hook script of `node`.
fn program(node: &Node) -> PathBuf {
    node.home.join("hook")
}

/// A hook script that prints its arguments, environment, standard input and working directory.
const PRINT_INPUTS: &str = "echo \"argv $*\"\nenv | sort | sed 's/^/env /'\nsed 's/^/stdin /'\n\
                        echo \"cwd $(pwd)\"\necho 'to standard error' >&2";

#[test]
fn a_dry_run_prints_the_invocation_without_a_daemon_and_does_not_run_the_hook() {
    let mut cluster = cluster_with_hooks(&["master"], "touch \"$0.ran\"", "");
    let node = cluster.node("alpha");

    let shown = node.ask(&["hook", "test", "master", "--dry-run"]).printed();
    let argv =
        format!("argv     \"{}\" \"own word\" \"master\" \"master\"", program(node).display());
    let wanted =
        ["facts    examples: ", "file     ok", &argv, "timeout  30s", "QUORATE_ROLE=master"];
    for words in wanted {
        assert!(shown.contains(words), "no `{words}` in: {shown}");
    }
    assert!(!node.home.join("hook.ran").exists());
}

/// H70
#[test]
fn a_hook_runs_with_what_was_shown_and_with_nothing_else() {
    let mut cluster = cluster_with_hooks(&["master"], PRINT_INPUTS, "");
    cluster.start();
    let (_, term) = cluster.await_settled();
    let node = cluster.node("alpha");

    let outcome = node.ask(&["hook", "test", "master"]);
    assert!(outcome.stderr.contains("to standard error"), "{}", outcome.stderr);
    let printed = outcome.printed();
    assert!(printed.contains("\nargv own word master master shop\n"), "{printed}");
    assert!(printed.contains("\ncwd /\n") && printed.contains("daemon of alpha"));
    assert!(printed.contains("exit code 0"), "{printed}");

    let lines_with_prefix = |prefix: &str| {
        let strip_prefix = |line: &str| line.strip_prefix(prefix).map(str::to_owned);
        let mut found: Vec<_> = printed.lines().filter_map(strip_prefix).collect();
        found.sort();
        found
    };

    // `hook test` prints the environment that it will pass, in indented lines. The hook must see
    // exactly those variables, plus the ones that its shell adds.
    let is_set_by_shell =
        |line: &String| ["PWD=", "_=", "SHLVL="].iter().any(|own| line.starts_with(own));
    let mut environment = lines_with_prefix("env ");
    environment.retain(|line| !is_set_by_shell(line));
    assert_eq!(environment, lines_with_prefix("    "), "{printed}");
    assert!(environment.contains(&format!("QUORATE_TERM={term}")), "{printed}");

    let stdin: Value = serde_json::from_str(&lines_with_prefix("stdin ")[0]).unwrap();
    assert_eq!((&stdin["schema"], &stdin["term"]), (&Value::from(1), &Value::from(term)));
    assert_eq!(stdin["master"], Value::from("alpha"));
}

#[test]
fn hooks_run_on_a_node_whose_session_leader_is_outside_its_pid_namespace() {
    let Some(prefix) = apart() else { return };

    // Rerun the previous test in a new PID namespace, which `prefix` creates.
    let mut line = vec![current_exe().unwrap().to_str().unwrap().to_owned(), "--exact".to_owned()];
    let test_name = "lab::cli::hook_test::a_hook_runs_with_what_was_shown_and_with_nothing_else";
    line.push(test_name.to_owned());
    let printed = run(&prefix, line).printed();
    assert!(printed.contains(" 1 passed; 0 failed"), "{printed}");
}

#[test]
fn testing_a_hook_for_another_role_than_the_current_one_needs_force() {
    let mut cluster = cluster_with_hooks(&["master", "backup"], "exit 0", "");
    let node = cluster.node("alpha");

    // Without a daemon, the role of the node is unknown.
    let words = ["unknown whether", "--force", "--dry-run"];
    node.ask(&["hook", "test", "master"]).refused(107, &words);
    node.ask(&["hook", "test", "master", "--force"]).printed();

    cluster.start();
    cluster.await_settled();
    let node = cluster.node("alpha");
    node.ask(&["hook", "test", "backup"]).refused(107, &["is master,"]);
    node.ask(&["hook", "test", "master"]).printed();
}

#[test]
fn hook_test_reports_the_outcome_in_its_output_and_its_exit_code() {
    // Each case has the hook's script, the exit code of `hook test`, and a part of its output.
    let cases = [
        ("exit 7", 1, "exit code 7"),
        ("kill -9 $$", 1, "signal 9"),
        ("sleep 1000", 124, "timeout of 1s"),
    ];

    for (script, code, words) in cases {
        let mut cluster = cluster_with_hooks(&["event"], script, "  timeout: 1s");
        let outcome = cluster.node("alpha").ask(&["hook", "test", "event"]);
        assert_eq!(outcome.code, code, "{outcome:?}");
        assert!(outcome.stdout.contains(words), "{}", outcome.stdout);
    }
}

#[test]
fn hook_test_rejects_an_unsafe_or_missing_hook_and_gives_the_reason() {
    let mut cluster = cluster_with_hooks(&["event"], "touch \"$0.ran\"", "");
    let node = cluster.node("alpha");
    fs::set_permissions(program(node), Permissions::from_mode(0o777)).unwrap();

    let checked = node.ask(&["config", "check"]).printed();
    let warning = "warning: hooks.event ";
    assert!(checked.contains(warning) && checked.contains("chmod go-w"), "{checked}");

    for flag in ["--dry-run", "--force"] {
        let outcome = node.ask(&["hook", "test", "event", flag]);
        outcome.refused(1, &["all users", "chmod go-w"]);
        assert!(outcome.stdout.contains("file     REFUSED: "), "{}", outcome.stdout);
    }
    assert!(!node.home.join("hook.ran").exists());

    node.ask(&["hook", "test", "master"]).refused(78, &["no program", "hooks.master"]);
    node.ask(&["hook", "test", "no-quorum"]).refused(78, &["no program", "hooks.no_quorum"]);
    node.ask(&["hook", "test"]).refused(2, &["NAME", "master, backup"]);
}
