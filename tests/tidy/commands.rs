//! Checks every `quorate` command line in the documentation with the program's own parser.

use std::ffi::OsString;

use quorate_cli::help;
use quorate_cli::parse;

use super::pages::{self, Page, Piece, code_in, typed};
use super::shell::calls;

/// Marks the omitted rest of a command line in the documentation. The words before the mark are
/// still checked.
const ELISION: &str = "…";

/// Sample values for the placeholders whose values the parser validates. Other placeholders, such
/// as NODE or FILE, are valid arguments as they are.
const PLACEHOLDER_VALUES: [(&str, &str); 9] = [
    ("CODE", "alarm-stall"),
    ("COMMAND", "status"),
    ("INVITE", "0123abcd"),
    (
        "KEY",
        concat!("SHA256:", "0123456789abcdef0123456789abcdef", "0123456789abcdef0123456789abcdef"),
    ),
    ("KEY=VALUE", "priority=1"),
    ("N", "7"),
    ("PRESET", "lan"),
    ("TERM", "7"),
    ("TIME", "1m"),
];

/// The languages of code blocks that contain no shell commands.
const NON_SHELL_LANGUAGES: [&str; 6] = ["log", "python", "rust", "sql", "text", "yaml"];

#[test]
fn the_parser_accepts_every_command_in_the_documentation() {
    let mut errors = Vec::new();
    let mut count = 0;
    for page in pages::all() {
        for Call { line, words, may_be_name } in calls_of(&page) {
            count += 1;
            if let Err(why) = check_command(&words, may_be_name) {
                errors.push(format!("{}:{line}: quorate {}: {why}", page.path, words.join(" ")));
            }
        }
    }

    assert!(count > 300, "only {count} commands were found in the documents");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// A call of `quorate` in the documentation.
struct Call {
    /// The number of the first line of the paragraph or code block.
    line: usize,
    /// The arguments, without the program name.
    words: Vec<String>,
    /// Whether the call appears in prose rather than in a code block. Prose may name a command
    /// without its arguments.
    may_be_name: bool,
}

/// Returns every call of `quorate` in `page`.
fn calls_of(page: &Page) -> Vec<Call> {
    let mut found = Vec::new();
    for piece in pages::pieces(&page.text) {
        // In prose, each inline code span is a script of its own. A code block is one script,
        // without its prompts and output.
        let (line, texts, may_be_name): (_, Vec<String>, _) = match &piece {
            Piece::Prose(line, prose) => (*line, code_in(prose).collect(), true),
            Piece::Block(line, language, block) if !NON_SHELL_LANGUAGES.contains(language) => {
                let lines: Vec<_> = typed(block).iter().map(pages::Typed::text).collect();
                (*line, vec![lines.join("\n")], false)
            }
            Piece::Block(..) | Piece::Hidden(..) => continue,
        };

        let calls = texts.iter().flat_map(|text| calls(text));
        found.extend(calls.map(|words| Call { line, words, may_be_name }));
    }
    found
}

/// Parses the documented arguments `words`, and returns the parser's error if they are invalid. If
/// `may_be_name` is true, the bare name of a command is accepted too.
fn check_command(words: &[String], may_be_name: bool) -> Result<(), String> {
    if words.is_empty() && may_be_name {
        return Ok(()); // The text only mentions the program's name.
    }

    let is_elided = words.iter().any(|word| word.contains(ELISION));
    let words = words.iter().take_while(|word| !word.contains(ELISION));
    let mut words: Vec<OsString> = words.map(|word| OsString::from(sample_value(word))).collect();

    if is_elided && words.last().is_some_and(|word| word.to_string_lossy().starts_with('-')) {
        // The `…` directly follows a flag, so it may stand for that flag's value. Supply a dummy
        // value.
        words.push("7".into());
    }

    // Check whether the words are only the name of a command or of a group of commands, without
    // arguments.
    let is_name = quorate_cli::alias::resolve_topic(&words)
        .is_some_and(|topic| topic.words == words.len() && help::explain(&topic.name).is_some());
    if is_elided || (may_be_name && is_name) {
        // The documentation has left out some arguments. Add `--help`, so that the parser does not
        // insist on them. It still rejects invalid arguments.
        words.push("--help".into());
    }
    parse::parse(words).map(drop).map_err(|error| error.to_string().replace('\n', " "))
}

/// Returns a valid argument in place of `word` if it is a placeholder or a shell variable. Any
/// other word is returned unchanged.
fn sample_value(word: &str) -> &str {
    if let Some((_, value)) = PLACEHOLDER_VALUES.into_iter().find(|(name, _)| *name == word) {
        return value;
    }

    // Replace a shell variable by an arbitrary number. The documentation uses variables only where
    // the parser expects a number or free text, and a number is valid as both.
    if word.contains('$') { "7" } else { word }
}

#[test]
fn the_command_check_accepts_valid_commands_and_rejects_invalid_ones() {
    let is_valid = |text: &str, may_be_name| {
        let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
        check_command(&words, may_be_name).is_ok()
    };

    assert!(is_valid("status --json", false) && is_valid("transfer NODE", false));
    assert!(is_valid("node", true) && is_valid("apply", true) && !is_valid("apply", false));
    assert!(is_valid("wait --for …", false) && !is_valid("wait --fro …", false));
    assert!(!is_valid("leader", true) && !is_valid("status --follow", false));
    assert!(!is_valid("explain alarm-nothing", false) && !is_valid("status x", false));
}
