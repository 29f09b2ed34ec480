//! Generates contrib/doc/commands.md from the tables of commands and exit codes, and checks that
//! the file is up to date.
//!
//! To update the file, run `UPDATE_DOCUMENTS=1 cargo test cli::reference`.

use quorate_cli::command::{CommandSpec, DRY_RUN, Flag, GLOBAL_FLAGS, JSON, SHARED_EXITS, WAIT};
use quorate_cli::help::GROUP_TITLES;
use quorate_cli::terminal::width::wrapped;
use quorate_cli::{alias, commands};
use quorate_wire::codes;

use crate::support::generated::assert_written;

/// The first paragraph of the page.
const INTRODUCTION: &str = "\
This page is generated from the program's own tables; `quorate COMMAND --help` and `quorate man` \
show the same. Results go to standard output, messages to standard error. `--json` prints objects \
that [http.md](http.md) describes. Times are written like 250ms, 5s, 2m or 1h.";

/// The paragraph below the table of exit codes.
const RUN_EXITS: &str = "\
Every command can exit with 0 or 2. Each command below lists its other codes, and explains a code \
only if it has a special meaning there. \
`quorate run` exits with its program's own code, or with 128 and the number of the signal that \
ended it.";

/// The flags that many commands have. The page explains them once.
const SHARED_FLAGS: &[Flag] = &[DRY_RUN, WAIT, JSON];

/// The paragraph above the table of `SHARED_FLAGS`.
const ABOUT_SHARED_FLAGS: &str = "\
A command has these flags if its usage lists them. Its other flags are in its own table, which also \
has one of these if the flag has another meaning or default there.";

/// Wraps `text` to the line width of the Markdown page.
fn prose(text: &str) -> String {
    wrapped(text, 116).join("\n")
}

/// Escapes `text` for use in a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

/// Renders `flags` as a Markdown table.
fn flag_table<'a>(flags: impl IntoIterator<Item = &'a Flag>) -> String {
    let row = |flag: &Flag| {
        let short = flag.short.map_or_else(String::new, |short| format!("`-{short}`, "));
        let value = flag.value.map_or_else(String::new, |value| format!(" {value}"));
        format!("| {short}`--{}{}` | {} |\n", flag.long, cell(&value), cell(flag.about))
    };

    let rows: String = flags.into_iter().map(row).collect();
    format!("\n| flag | effect |\n|---|---|\n{rows}")
}

/// Returns whether `flag` has the name and the description of one of `SHARED_FLAGS`.
fn is_shared(flag: &Flag) -> bool {
    SHARED_FLAGS.iter().any(|shared| shared.long == flag.long && shared.about == flag.about)
}

/// Renders the Markdown section of one command: summary, examples, usage, description, flags and
/// exit codes.
fn command_section(command: &CommandSpec) -> String {
    // The table below has the command's own flags, so the usage repeats only the required ones.
    let in_usage = command.flags.iter().filter(|flag| flag.required || is_shared(flag));
    let flags = in_usage.map(|flag| Flag { ..*flag }).collect::<Vec<_>>().leak();
    let usage = CommandSpec { flags, ..*command }.usage();
    let mut text = format!(
        "\n### `{}`\n\n{}\n\n```text\n{}\n\n{usage}\n```\n",
        command.name,
        prose(&sentence(command.summary)),
        command.examples
    );

    // Wrap each paragraph to the width of the page. A list keeps its line breaks.
    for paragraph in command.about.split_terminator("\n\n") {
        let is_list = paragraph.starts_with("- ");
        let lines =
            if is_list { paragraph.to_owned() } else { prose(&paragraph.replace('\n', " ")) };
        text += &format!("\n{lines}\n");
    }

    let own_flags: Vec<&Flag> = command.flags.iter().filter(|flag| !is_shared(flag)).collect();
    if !own_flags.is_empty() {
        text += &flag_table(own_flags);
    }

    if !command.exits.is_empty() {
        let mut exits = command.exits.to_vec();
        exits.sort_unstable();
        // The exit codes that many commands share are explained once, at the top of the page. For
        // such a code, list only the number here.
        let codes = exits.iter().map(|exit| {
            let (code, meaning) = exit;
            if SHARED_EXITS.contains(exit) {
                code.to_string()
            } else {
                format!("{code} ({})", meaning.trim_end_matches("; see the message"))
            }
        });
        text += &format!(
            "\n{}\n",
            prose(&format!("Exit codes: {}.", codes.collect::<Vec<_>>().join(", ")))
        );
    }

    text
}

/// Turns `text` into a sentence: capitalizes the first letter and appends a period.
fn sentence(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|letter| letter.to_ascii_uppercase());
    first.into_iter().chain(letters).chain(['.']).collect()
}

/// Renders the whole of contrib/doc/commands.md.
fn page() -> String {
    let mut page = format!("# Commands and exit codes\n\n{}\n", prose(INTRODUCTION));

    page += "\n## Exit codes\n\n| code | meaning | what to do |\n|---|---|---|\n";
    let exits = codes::SECTIONS.iter().find(|section| section.kind == "exit");
    for code in exits.expect("exit codes are a section").codes {
        page += &format!(
            "| {} | {} | {} |\n",
            code.name(),
            cell(code.row().means),
            cell(code.row().advice)
        );
    }
    page += &format!("\n{}\n", prose(RUN_EXITS));

    page += &format!("\n## Flags of every command\n{}", flag_table(GLOBAL_FLAGS));
    page += &format!("\n## Flags of many commands\n\n{}\n", prose(ABOUT_SHARED_FLAGS));
    page += &flag_table(SHARED_FLAGS);
    page += &format!("\n## Other names\n\n{}\n", alias::RULES);

    for (group, title) in GROUP_TITLES {
        page += &format!("\n## {title}\n");
        let topics = commands::all().filter(|topic| topic.group == *group);
        page.extend(topics.map(command_section));
    }

    page
}

#[test]
fn commands_md_is_up_to_date_with_the_table_of_commands() {
    assert_written("contrib/doc/commands.md", &page());
}
