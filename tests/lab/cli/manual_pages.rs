//! Tests that the manual pages are complete, and that they can be formatted without warnings.

use quorate_cli::command::CommandGroup;
use quorate_cli::commands;
use quorate_settings::keys;

use crate::support::command::{QUORATE, run};
use crate::support::skipping::skip;

/// Returns the roff source of the manual page for `section`.
fn page(section: &str) -> String {
    run(&[], [QUORATE, "man", section]).printed()
}

/// Lints a manual page with mandoc, and returns it as plain text, formatted by groff with very long
/// lines. Returns `None` if groff is not installed.
fn formatted(section: &str) -> Option<String> {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("page");
    std::fs::write(&file, page(section)).unwrap();
    let file = file.to_str().unwrap();

    // `env` exits with 127 if it cannot find the program.
    let lint = run(&[], ["env", "mandoc", "-Tlint", "-W", "error", file]);
    match lint.code {
        127 => skip("there is no mandoc: the manual is not checked by it"),
        code => assert_eq!(code, 0, "{}{}", lint.stdout, lint.stderr),
    }

    let words = ["env", "groff", "-man", "-Tascii", "-ww", "-P-cbou", "-rLL=500n", file];
    let plain = run(&[], words);
    if plain.code == 127 {
        skip("there is no groff: the manual is not set");
        return None;
    }
    assert_eq!(plain.stderr, "", "groff warns");
    Some(plain.printed())
}

#[test]
fn every_command_and_every_flag_of_the_table_is_in_the_manual() {
    let roff = page("1");
    let plain = formatted("1");

    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        // In roff, each command has a subsection (`.SS`), which ends at the next `.SS` or `.SH`.
        // Hyphens are escaped, and flags are bold (`\fB`).
        let heading = format!("\n.SS {}\n", topic.name.replace('-', "\\-"));
        let (_, command) = roff.split_once(&heading).expect(topic.name);
        let command = command.split("\n.S").next().unwrap();
        for flag in topic.flags {
            let flag = format!("\\fB\\-\\-{}\\fR", flag.long.replace('-', "\\-"));
            assert!(command.contains(&flag), "{}: {flag}", topic.name);
        }

        // The formatted page must contain the command's help text, apart from backticks and line
        // breaks.
        if let Some(plain) = &plain {
            let words = topic.about.split_whitespace().map(|word| word.replace('`', ""));
            let about = words.collect::<Vec<_>>().join(" ");
            let all = plain.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(all.contains(topic.summary), "{}: {plain}", topic.name);
            assert!(all.contains(&about), "{}: {about}\n{all}", topic.name);
        }
    }
}

#[test]
fn the_daemon_manual_page_documents_init_serve_and_run() {
    let roff = page("8");
    formatted("8");
    for name in ["init", "serve", "run"] {
        assert!(roff.contains(&format!("\n.SS {name}\n")), "{name}");
    }
    assert!(!roff.contains(".SS status\n"));
}

#[test]
fn every_key_of_the_configuration_files_is_in_the_manual() {
    let roff = page("5");
    let plain = formatted("5");

    for file in keys::files() {
        // In roff, each file has a section (`.SH`), in which each key is a bold list item (`.TP`).
        let heading = format!("\n.SH {}\n", file.name.to_uppercase());
        let (_, part) = roff.split_once(&heading).expect(file.name);
        let part = part.split("\n.SH ").next().unwrap();
        for key in file.mappings().into_iter().flat_map(|mapping| mapping.keys()) {
            assert!(part.contains(&format!(".TP\n\\fB{}\\fR\n", key.name)), "{}", key.name);

            let Some(plain) = &plain else { continue };
            let all = plain.split_whitespace().collect::<Vec<_>>().join(" ");
            for words in [key.means, &key.takes()] {
                assert!(all.contains(&words.replace('`', "")), "{words}\n{all}");
            }
        }
    }
}

#[test]
fn an_unknown_manual_section_or_shell_is_rejected() {
    run(&[], [QUORATE, "man", "3"]).refused(2, &["1, 5 and 8"]);
    run(&[], [QUORATE, "completions", "tcsh"]).refused(2, &["bash", "zsh", "fish"]);
    run(&[], [QUORATE, "completions"]).refused(2, &["bash", "zsh", "fish"]);
}
