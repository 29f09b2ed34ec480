//! Other names of commands.

use std::ffi::OsString;

use quorate_cli::alias::{self, ALIASES, NOUNS};
use quorate_cli::guesses::{self, GUESSES};
use quorate_cli::{help, parse};
use quorate_config::settings::masks;

use super::args::{assert_usage_errors, output};

#[track_caller]
fn assert_means(line: &str, command: &str, operands: &[&str]) {
    let words = || line.split(' ').map(OsString::from);
    assert_eq!(parse::parse(words()).expect(line).command, command, "{line}");
    assert_eq!(parse::sort(words()).unwrap().args.operands, operands, "{line}");
}

#[test]
fn every_noun_lists_and_shows_with_json_and_over_a_host() {
    for noun in NOUNS {
        let (list, show) = (format!("{noun} list"), format!("{noun} show"));
        for rest in ["", "s", " list", " ls", " status"] {
            assert_means(&format!("--host alpha {noun}{rest} --json"), &list, &[]);
        }
        assert_means(&format!("{noun}s web"), &list, &["web"]);
        assert_means(&format!("{noun} --host list web"), &show, &["web"]);
        assert_means(&format!("{noun} --json show list"), &show, &["list"]);
        if noun != "job" {
            assert_means(&format!("{noun} rm web"), &format!("{noun} remove"), &["web"]);
        }
    }
}

#[test]
fn an_older_form_keeps_its_meaning_for_a_name_that_is_a_verb() {
    for name in ["shop", "list", "show", "test", "set", "add", "rm", "status"] {
        assert_means(&format!("check {name} --now"), "check test", &[name]);
        assert_means(&format!("check --now {name}"), "check test", &[name]);
        assert_means(&format!("check test {name} --now"), "check test", &[name]);
        assert_means(&format!("checks --rehearse down {name}"), "check list", &[name]);
        assert_means(&format!("jobs {name}"), "job list", &[name]);
        assert_means(&format!("jobs forget {name}"), "job forget", &[name]);
        assert_means(&format!("notify test {name}"), "contact test", &[name]);
    }
    for init in ["systemd", "openrc", "runit", "run"] {
        assert_means(&format!("service {init}"), "init-files", &[init]);
        assert_means(&format!("service --root list {init}"), "init-files", &[init]);
        assert_means(&format!("service show {init}"), "service show", &[init]);
    }
}

#[test]
fn an_older_name_is_listed_and_has_the_help_of_its_command() {
    for alias in ALIASES {
        assert!(help::full_overview().contains(&format!("\n  {}  ", alias.name)), "{alias:?}");
        for line in [format!("help {}", alias.name), format!("{} -h", alias.name)] {
            assert!(output(&line).contains(&alias.spec().unwrap().usage()), "{line}");
        }
    }
}

#[test]
fn a_command_that_people_expect_is_answered_with_what_to_type() {
    let lines = [
        "restart web",
        "reload",
        "logs",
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
        "service reload web",
    ];
    assert_usage_errors("usage/expected", &lines);
}

#[test]
fn a_noun_and_a_guessed_verb_show_that_entry_and_advise_if_that_fails() {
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

#[test]
fn no_guess_is_a_command_and_all_advice_names_commands_that_exist() {
    for guess in GUESSES {
        for line in guess.typed.split(',') {
            let mut typed = vec![String::new()];
            for part in line.split_whitespace() {
                let longer = |start: &String| {
                    Vec::from_iter(part.split('|').map(|word| format!("{start} {word}")))
                };
                typed = typed.iter().flat_map(longer).collect();
            }
            for line in typed {
                let words = Vec::from_iter(line.split_whitespace().map(Into::into));
                let advice = guesses::advice(&words).unwrap();
                let command = parse::parse(words).ok().map(|it| it.command);
                assert!(command.is_none_or(|it| it.ends_with(" show")), "{line} is {command:?}");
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
fn a_mask_in_a_service_file_stands_for_its_secret_or_is_refused() {
    let stored = "check: {http: \"http://a/old?token=hunter1\"}\n";
    let edited = masks::masked_service(stored).replace("old", "new");
    assert!(!edited.contains("hunter1"), "{edited}");
    assert_eq!(masks::restored_service(&edited, stored), Some(stored.replace("old", "new")));
    assert_eq!(masks::restored_service(&edited, ""), None);
}
