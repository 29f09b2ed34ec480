//! Tests of alternative spellings of commands: aliases, and the advice for commands
//! that users guess but that do not exist. The last two tests cover masked secrets in service
//! files.

use std::ffi::OsString;

use quorate_cli::alias::{self, NOUNS};
use quorate_cli::daemon_init::DaemonInit;
use quorate_cli::guesses::{self, GUESSES};
use quorate_cli::{help, parse};
use quorate_settings::masks;
use quorate_system::init::Init;

use super::args::{assert_usage_errors, complaint};

/// Asserts that the command line `line` is parsed as `command` with the given operands.
#[track_caller]
fn assert_means(line: &str, command: &str, operands: &[&str]) {
    let words = || line.split(' ').map(OsString::from);
    assert_eq!(parse::parse(words()).expect(line).command, command, "{line}");
    assert_eq!(parse::sort(words()).unwrap().args.operands, operands, "{line}");
}

#[test]
fn every_noun_has_list_and_show_commands_that_accept_json_and_host_flags() {
    for noun in NOUNS {
        let list = format!("{noun} list");
        let show = format!("{noun} show");

        for rest in ["", "s", " list", " ls", " status"] {
            assert_means(&format!("--host alpha {noun}{rest} --json"), &list, &[]);
        }

        assert_means(&format!("{noun}s web"), &list, &["web"]);
        // The word `list` is not the subcommand in these two lines. In the first it is the value of
        // `--host`, and in the second the name of the item to show.
        assert_means(&format!("{noun} --host list web"), &show, &["web"]);
        assert_means(&format!("{noun} --json show list"), &show, &["list"]);

        // `job` has no `remove` command. Its counterpart is `job forget`.
        if noun != "job" {
            assert_means(&format!("{noun} rm web"), &format!("{noun} remove"), &["web"]);
        }
    }
}

#[test]
fn a_commonly_expected_command_fails_with_advice_on_what_to_type_instead() {
    let lines = [
        "failover",
        "list",
        "node show",
        "node remvoe a",
        "notify",
        "service edit web",
        "job add backup",
        "cron",
        "drain alpha",
        "mute shop",
        "leave",
        "config set timing=lan",
        "silence shop 1h",
        "pull -y",
        "invite --witness",
        "is-leader",
        "term",
        "add-node delta",
        "wait --leader",
        "reset",
    ];
    assert_usage_errors("usage/expected", &lines);
}

#[test]
fn a_command_or_flag_of_etcd_or_consul_fails_with_advice_on_its_counterpart() {
    for (line, counterpart) in [
        ("endpoint health", "status"),
        ("endpoint status --cluster -w table", "status"),
        ("move-leader 8e9e05c52164694d", "transfer"),
        ("member add delta --peer-urls=http://10.0.0.4:2380", "invite"),
        ("member list", "node list"),
        ("member remove delta", "node remove"),
        ("member promote delta", "node promote"),
        ("operator raft list-peers", "node list"),
        ("operator raft remove-peer -id=delta", "node remove"),
        ("operator raft transfer-leader", "transfer"),
        ("status main", "service show"),
        ("--home a status web --json", "service show"),
        ("serve --address 10.0.0.100 -- ./worker", "serve address=IP -- CMD"),
        ("serve --stop 2m -- ./worker", "serve stop=2m"),
        ("serve --data-dir a", "serve --home"),
        ("serve --name a --data-dir=a", "serve --home"),
        ("serve --initial-cluster a=http://10.0.0.1:2380", "serve --peers"),
        ("serve --retry-join 10.0.0.1", "serve --peers"),
        ("serve -bootstrap-expect=3", "serve --peers"),
        ("serve --initial-advertise-peer-urls http://10.0.0.1:2380", "serve --advertise"),
        // Of several unknown flags, both the error and the advice are about the first.
        ("serve --listen-peer-urls http://10.0.0.1:2380 --data-dir a", "serve --listen"),
    ] {
        let message = complaint(line);
        assert!(message.contains(&format!(": quorate {counterpart}")), "{line}: {message}");
    }
}

#[test]
fn advice_quotes_no_value_and_ignores_the_flags_of_another_program() {
    for line in ["serve --initial-cluster-token=hunter1", "serve -encrypt hunter1"] {
        let message = complaint(line);
        assert!(message.contains("QUORATE_SECRET") && !message.contains("hunter1"), "{message}");
    }

    let message = complaint("serve stop=30 -- ./worker --data-dir a");
    assert!(!message.contains("--home"), "{message}");
}

#[test]
fn every_serve_command_that_advice_suggests_is_valid() {
    for line in GUESSES.iter().flat_map(|guess| guess.advice.lines()) {
        let Some((_, rest)) = line.split_once(": quorate serve") else { continue };
        let typed = format!("serve{}", rest.replace("=IP", "=192.0.2.10"));
        parse::parse(typed.split(' ').map(OsString::from)).expect(line);
    }
}

#[test]
fn advice_names_the_commands_and_logs_of_the_running_init_and_of_no_other() {
    let inits = [
        (Some(Init::Systemd), ["systemctl", "systemctl reload quorate", "journalctl"]),
        (Some(Init::OpenRc), ["rc-service quorate stop", "UNIT reload", "/var/log/quorate.log"]),
        (Some(Init::Runit), ["sv -w 3600 stop quorate", "sv hup", "quorate-services/current"]),
        (None, ["SIGTERM", "SIGHUP", "standard error"]),
    ];
    let all_advice = Vec::from_iter(GUESSES.iter().map(|guess| guess.advice)).join("\n");

    for (running, _) in inits {
        let daemon = running.map_or(DaemonInit::Unknown(None), DaemonInit::Supplied);
        let text = guesses::fill_in(&all_advice, "stop", &daemon);
        assert!(!text.contains('{'), "{text}");
        for (init, phrases) in inits {
            for phrase in phrases {
                assert_eq!(text.contains(phrase), init == running, "{running:?}: {phrase}");
            }
        }
    }
}

#[test]
fn an_unknown_verb_after_a_noun_is_parsed_as_show_and_has_advice_for_a_failure() {
    let words = |line: &str| Vec::from_iter(line.split(' ').map(OsString::from));
    let advice = |line| {
        parse::parse(words(line)).expect(line);
        guesses::advice(&words(line))
    };

    assert_eq!(parse::parse(words("service push")).unwrap().command, "service show");
    assert!(advice("service push").unwrap().ends_with("quorate service pull"));
    assert_eq!(advice("service web"), None);
    assert_eq!(advice("service pull -y"), None);
}

/// Expands the alternatives in a pattern of `GUESSES`: `a|b c` gives the lines `a c` and `b c`.
fn expand_alternatives(pattern: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for alternatives in pattern.split_whitespace() {
        let mut longer_lines = Vec::new();
        for start in &lines {
            longer_lines.extend(alternatives.split('|').map(|word| format!("{start} {word}")));
        }
        lines = longer_lines;
    }
    lines
}

/// A *guess* is a command line that users are likely to try, although quorate has no such command.
/// quorate responds to it with advice.
#[test]
fn no_guess_is_a_command_and_all_advice_names_commands_that_exist() {
    for guess in GUESSES {
        for pattern in guess.typed.split(',') {
            for line in expand_alternatives(pattern) {
                let words = Vec::from_iter(line.split_whitespace().map(Into::into));
                let advice = guesses::advice(&words).unwrap();

                // A line from `GUESSES` must not parse as a real command. The exception is a `show`
                // command, because the parser reads `service foo` as `service show foo` for any
                // unknown word `foo`.
                let command = parse::parse(words).ok().map(|it| it.command);
                assert!(command.is_none_or(|it| it.ends_with(" show")), "{line} is {command:?}");

                // Every command that the advice suggests must exist. If it offers alternatives, as
                // in `a|b`, only the first is checked.
                for (_, named) in advice.lines().filter_map(|it| it.split_once(": quorate ")) {
                    let named = named.split('|').next().unwrap();
                    let named = alias::resolve(&Vec::from_iter(named.split(' ').map(Into::into)));
                    assert!(help::find(&named.unwrap().name).is_some(), "{line}: {advice}");
                }
            }
        }
    }
}

#[test]
fn a_service_file_is_shown_without_the_secrets_of_its_steps_and_probes() {
    let shown = masks::masked_service(
        "address: 192.0.2.10\n\
         run: [{command: [/bin/app, --password, hunter1]}]\n\
         position: {command: [/bin/lag, \"postgres://app:hunter2@db/shop\"]}\n\
         check: {http: \"http://127.0.0.1/\", bearer: hunter3}\n",
    );

    assert_eq!(shown.matches("REDACTED-").count(), 3, "{shown}");
    assert!(!shown.contains("hunter") && shown.contains("192.0.2.10"), "{shown}");
}

#[test]
fn a_mask_in_a_service_file_is_restored_only_if_its_secret_is_stored() {
    let stored = "check: {http: \"http://a/old?token=hunter1\"}\n";
    let edited = masks::masked_service(stored).replace("old", "new");
    assert!(!edited.contains("hunter1"), "{edited}");
    assert_eq!(masks::restored_service(&edited, stored), Some(stored.replace("old", "new")));
    assert_eq!(masks::restored_service(&edited, ""), None);
}
