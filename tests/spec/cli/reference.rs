//! contrib/doc/commands.md, generated from the tables of commands and exit codes:
//! `UPDATE_DOCUMENTS=1 cargo test cli::reference`.

use quorate_cli::command::{CommandSpec, Flag, GLOBAL_FLAGS, SHARED_EXITS};
use quorate_cli::help::GROUP_TITLES;
use quorate_cli::terminal::width::wrapped;
use quorate_cli::{alias, commands};
use quorate_config::wire::codes;

use crate::support::generated::assert_written;

const INTRODUCTION: &str = "\
This page is generated from the program's own tables; `quorate COMMAND --help` and `quorate man` \
show the same. Results go to standard output, messages to standard error. `--json` prints objects \
that [http.md](http.md) describes. Times are written like 250ms, 5s, 2m or 1h.";

const RUN_EXITS: &str = "\
Every command can exit with 0 or 2. Each command below lists its other codes, and explains a code \
only if it has a special meaning there. \
`quorate run` exits with its program's own code, or with 128 and the number of the signal that \
ended it.";

/// A paragraph of the page.
fn prose(words: &str) -> String {
    wrapped(words, 116).join("\n")
}

/// A cell of a table.
fn cell(words: &str) -> String {
    words.replace('|', "\\|")
}

fn flags(flags: &[Flag]) -> String {
    let row = |flag: &Flag| {
        let short = flag.short.map_or_else(String::new, |short| format!("`-{short}`, "));
        let value = flag.value.map_or_else(String::new, |value| format!(" {value}"));
        format!("| {short}`--{}{}` | {} |\n", flag.long, cell(&value), cell(flag.about))
    };
    let rows: String = flags.iter().map(row).collect();
    format!("\n| flag | effect |\n|---|---|\n{rows}")
}

fn command(command: &CommandSpec) -> String {
    let usage = command.usage().replace("Usage: ", "").replace("\n       ", "\n");
    let mut text = format!(
        "\n### `{}`\n\n{}\n\n```text\n{}\n```\n\nUsage:\n\n```text\n{usage}\n```\n",
        command.name,
        prose(&sentence(command.summary)),
        command.examples
    );
    for paragraph in command.about.split_terminator("\n\n") {
        let is_list = paragraph.starts_with("- ");
        let lines =
            if is_list { paragraph.to_owned() } else { prose(&paragraph.replace('\n', " ")) };
        text += &format!("\n{lines}\n");
    }
    if !command.flags.is_empty() {
        text += &flags(command.flags);
    }
    if !command.exits.is_empty() {
        let mut exits = command.exits.to_vec();
        exits.sort_unstable();
        let codes = exits.iter().map(|exit @ (code, means)| match SHARED_EXITS.contains(exit) {
            true => code.to_string(),
            false => format!("{code} ({})", means.trim_end_matches("; see the message")),
        });
        text += &format!(
            "\n{}\n",
            prose(&format!("Exit codes: {}.", codes.collect::<Vec<_>>().join(", ")))
        );
    }
    text
}

/// The words as a sentence.
fn sentence(words: &str) -> String {
    let mut letters = words.chars();
    let first = letters.next().map(|letter| letter.to_ascii_uppercase());
    first.into_iter().chain(letters).chain(['.']).collect()
}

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
    page += &format!("\n## Flags of every command\n{}", flags(GLOBAL_FLAGS));
    page += &format!("\n## Other names\n\n{}\n\n| name | meaning |\n|---|---|\n", alias::RULES);
    page.extend(alias::described().iter().map(|(name, means)| format!("| `{name}` | {means} |\n")));
    for (group, title) in GROUP_TITLES {
        page += &format!("\n## {title}\n");
        let topics = commands::all().filter(|topic| topic.group == *group);
        page.extend(topics.map(command));
    }
    page
}

#[test]
fn the_page_of_commands_is_the_table_of_commands() {
    assert_written("contrib/doc/commands.md", &page());
}
