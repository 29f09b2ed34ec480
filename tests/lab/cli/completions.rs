//! Tests shell completion, both directly against the command table and in real shells.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_cli::command::CommandGroup;
use quorate_cli::commands;
use quorate_cli::help;

use crate::support::cluster::Cluster;
use crate::support::command::{Outcome, QUORATE, run};
use crate::support::skipping::skip;

/// A socket path at which no daemon listens.
const NOWHERE: &str = "/nonexistent/quorate.sock";

/// Returns the completions that `quorate complete` offers for the last of `words`.
fn offered(words: &[&str]) -> BTreeSet<String> {
    let socket = ["--socket", NOWHERE, "complete"];
    let line = [QUORATE].into_iter().chain(socket).chain(words.iter().copied());
    let printed = run(&[], line).printed();
    // Each line is a completion, optionally followed by a tab and its description.
    let word = |line: &str| line.split('\t').next().map(str::to_owned);
    printed.lines().filter_map(word).collect()
}

fn set(words: &[&str]) -> BTreeSet<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

#[test]
fn every_command_and_every_flag_of_the_table_is_offered() {
    let first_words = offered(&[""]);
    let public = commands::all().filter(|topic| topic.group != CommandGroup::Internal);

    let mut command_count = 0;
    for topic in public {
        command_count += 1;
        let words: Vec<_> = topic.name.split(' ').collect();
        assert!(first_words.contains(words[0]), "{}", topic.name);
        if let [group, second] = words[..] {
            assert!(offered(&[group, ""]).contains(second), "{}", topic.name);
        }

        let flags = offered(&[&words[..], &["--"]].concat());
        let table = topic.every_flag().map(|flag| format!("--{}", flag.long));
        assert_eq!(flags, table.collect(), "{}", topic.name);
    }

    assert!(command_count > 30, "{command_count}");
    // Internal commands are not offered.
    assert!(!first_words.contains("run-keeper") && !first_words.contains("complete"));
}

#[test]
fn completions_depend_on_the_preceding_words() {
    assert_eq!(offered(&["sta"]), set(&["standby", "status"]));
    assert_eq!(offered(&["status", "--w"]), set(&["--watch"]));
    assert_eq!(offered(&["maintenance", ""]), set(&["on", "off"]));
    assert_eq!(offered(&["--socket", "/s", "maintenance", "--for", "1h", "of"]), set(&["off"]));
    assert_eq!(offered(&["run", "--while", ""]), set(&["master", "backup"]));
    assert_eq!(offered(&["run", "--while=b"]), set(&["--while=backup"]));
    assert_eq!(offered(&["invite", "--role", "w"]), set(&["witness"]));
    assert_eq!(offered(&["wait", "--for", "q"]), set(&["quorum"]));
    assert_eq!(offered(&["completions", ""]), set(&["bash", "zsh", "fish"]));
    assert_eq!(offered(&["man", ""]), set(&["1", "5", "8"]));
    assert_eq!(offered(&["service", "r"]), set(&["remove", "restart"]));
    assert_eq!(offered(&["init-files", "r"]), set(&["run", "runit"]));
    assert_eq!(offered(&["checks", "--w"]), set(&["--watch"]));
    assert_eq!(offered(&["hook", "test", "f"]), set(&["fence"]));
    assert_eq!(offered(&["check", "add", "shop", "ht"]), set(&["http="]));
    assert!(offered(&["explain", ""]).contains("who"));
    assert!(
        !offered(&["status", "--watch", "--"]).contains("--watch"),
        "a flag is not offered twice"
    );

    let without_completions = [
        &["status", ""][..],
        &["run", "--", "ls", "--"],
        &["nonsense", ""],
        &["transfer", ""],
        &["backup", ""],
    ];
    for words in without_completions {
        assert_eq!(offered(words), BTreeSet::new(), "{words:?}");
    }
}

/// Returns the completions that bash offers at the end of `line`, using the binary under test.
pub(crate) fn in_bash(line: &str) -> BTreeSet<String> {
    let script = "source <(\"$1\" completions bash) || exit 3
        COMP_LINE=$2 COMP_POINT=${#2} COMP_WORDS=($2)
        complete -p quorate >/dev/null || exit 4
        _quorate \"$1\"
        printf '%s\\n' \"${COMPREPLY[@]}\"";

    let printed = run(&[], ["bash", "-uc", script, "bash", QUORATE, line]);
    assert_eq!(printed.stderr, "", "{line}");
    printed.printed().lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

#[test]
fn bash_completes_commands_flags_and_the_names_of_nodes() {
    assert_eq!(in_bash("quorate sta"), set(&["standby", "status"]));
    assert_eq!(in_bash("quorate node r"), set(&["remove"]));
    assert_eq!(in_bash("quorate status --js"), set(&["--json"]));
    assert_eq!(in_bash("quorate run --while=b"), set(&["backup"]));

    // Node names come from a running daemon.
    let cluster = Cluster::of(2);
    cluster.await_settled();
    let socket = cluster.nodes[0].socket().display().to_string();
    let line = format!("quorate --socket {socket} transfer ");
    assert_eq!(in_bash(&line), set(&["alpha", "bravo"]));
    assert_eq!(in_bash(&format!("quorate --socket {socket} wait --for master=b")), set(&["bravo"]));
    assert_eq!(in_bash(&format!("quorate --socket {NOWHERE} transfer ")), BTreeSet::new());
}

#[test]
fn completion_works_when_the_path_of_the_program_starts_with_a_tilde() {
    let home = Path::new(QUORATE).parent().unwrap().to_str().unwrap();
    let script = "source <(\"$HOME/quorate\" completions bash)
        COMP_LINE='~/quorate sta' COMP_POINT=13
        _quorate '~/quorate'
        printf '%s\n' \"${COMPREPLY[@]}\"";

    let home = format!("HOME={home}");
    let printed = run(&[], ["env", &home, "bash", "-uc", script]).printed();
    assert_eq!(printed.lines().collect::<BTreeSet<_>>(), BTreeSet::from(["standby", "status"]));

    let fish_script = "~/quorate completions fish | source; complete -C '~/quorate stat'";
    // `shell` passes its arguments to `env`, so this runs `env HOME=… fish …`.
    let Some(outcome) = shell(&home, &["fish", "--no-config", "-c", fish_script]) else { return };
    let status = help::find("status").unwrap().summary;
    assert_eq!((outcome.stdout, outcome.stderr), (format!("status\t{status}\n"), String::new()));
}

/// Runs `env NAME WORDS...` to start a shell. If the shell is not installed, records the test as
/// skipped and returns `None`.
fn shell(name: &str, words: &[&str]) -> Option<Outcome> {
    let outcome = run(&[], ["env", name].iter().chain(words));
    // `env` exits with 127 if it cannot find the program.
    if outcome.code == 127 {
        skip(&format!("{}: its completions are not tried", outcome.stderr.trim()));
        return None;
    }
    Some(outcome)
}

#[test]
fn zsh_loads_the_completion_script_and_completes_a_flag() {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("_quorate");
    std::fs::write(&file, run(&[], [QUORATE, "completions", "zsh"]).printed()).unwrap();

    let Some(syntax) = shell("zsh", &["-n", file.to_str().unwrap()]) else { return };
    assert_eq!((syntax.code, syntax.stderr.as_str()), (0, ""));

    let load = "fpath=($1 $fpath); autoload -Uz compinit; compinit -u -d $1/dump
        [[ $_comps[quorate] == _quorate ]]
        # Stands for the widget of the line editor, which is not there.
        _describe() { print -rl -- \"${(@P)2}\" }
        _files() { print files }
        words=($2 status --js) CURRENT=3 PREFIX=--js; autoload +X _quorate
        source $1/_quorate; _quorate";
    let words = ["-fc", load, "zsh", place.path().to_str().unwrap(), QUORATE];
    let outcome = shell("zsh", &words).expect("zsh ran for the syntax check");

    let flag = help::find("status").unwrap().flag("json").unwrap();
    assert_eq!(outcome.stdout, format!("--json:{}\n", flag.about), "{}", outcome.stderr);
    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
}

#[test]
fn fish_loads_the_completion_script_and_completes_flags_and_commands() {
    let programs = Path::new(QUORATE).parent().unwrap().to_str().unwrap();
    let script = "set -x PATH $argv[1] $PATH; quorate completions fish | source
        complete -C 'quorate status --js'; complete -C 'quorate node r'";
    let Some(outcome) = shell("fish", &["--no-config", "-c", script, programs]) else { return };

    let flag = help::find("status").unwrap().flag("json").unwrap();
    let remove = help::find("node remove").unwrap().summary;
    assert_eq!(
        outcome.stdout,
        format!("--json\t{}\nremove\t{remove}\n", flag.about),
        "{outcome:?}"
    );
}
