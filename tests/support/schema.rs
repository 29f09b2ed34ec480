//! Validates the output of a command or an HTTP path against its definition in the JSON Schema.

use std::path::Path;
use std::sync::OnceLock;

pub(crate) use test_common::schema::{Validator, schema};

/// The manual page with the table that maps each JSON output to its schema definition.
pub(crate) const PAGE: &str = "contrib/doc/http.md";

/// Returns the rows of the table "JSON outputs" in `PAGE`. Each row has the words of a command or
/// HTTP request, and the name of the schema definition of its output.
pub(crate) fn rows() -> &'static [(Vec<String>, String)] {
    static ROWS: OnceLock<Vec<(Vec<String>, String)>> = OnceLock::new();
    ROWS.get_or_init(|| {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
        let page = std::fs::read_to_string(page).expect("the page is there");
        let (_, rest) = page.split_once("\n### JSON outputs\n").expect("the section is there");
        let section = rest.lines().take_while(|line| !line.starts_with('#'));

        section.filter_map(parse_row).collect()
    })
}

/// Parses a line of the table "JSON outputs". The first cell has the command or request, and the
/// first code span after it names the definition. Returns `None` for any other line.
fn parse_row(line: &str) -> Option<(Vec<String>, String)> {
    let (request, description) = line.strip_prefix("| `")?.split_once("` | ")?;
    let definition = description.split('`').nth(1)?.to_owned();

    let request = request.trim_prefix("quorate ");
    let words = request.split(' ').filter(|word| !["--json", "…"].contains(word));
    Some((regular(&words.collect::<Vec<_>>()), definition))
}

/// Returns the canonical form of the command line `words`. An alias is replaced by the command's
/// regular name. A `show` command, such as `node show`, becomes the
/// matching `list` command, because both print the same JSON.
pub(crate) fn regular(words: &[&str]) -> Vec<String> {
    use quorate_cli::alias::{NOUNS, resolve};

    let arguments: Vec<_> = words.iter().map(std::ffi::OsString::from).collect();
    // Resolve aliases. `name` is the command's canonical name, and `name_len` is the number of
    // words that the input uses for it. `name` is empty if the input has only flags.
    let (name, name_len) = resolve(&arguments).map(|it| (it.name, it.words)).unwrap_or_default();
    let name = match name.strip_suffix(" show") {
        Some(noun) if NOUNS.contains(&noun) => format!("{noun} list"),
        _ => name.clone(),
    };

    let rest = words[name_len..].iter().copied();
    name.split_whitespace().chain(rest).map(str::to_owned).collect()
}

/// Returns the name of the schema definition for the output of the command or request `asked`. If
/// several rows of the table match, the row with the most words wins.
pub(crate) fn definition(asked: &[&str]) -> Option<&'static str> {
    let asked = regular(asked);
    let fitting = rows().iter().filter(|(words, _)| row_matches(words, &asked));
    fitting.max_by_key(|(words, _)| words.len()).map(|(_, definition)| definition.as_str())
}

/// Returns whether a row of the manual's table of JSON outputs describes the command or request
/// `asked`. `row` holds the words of the row's command.
///
/// Each flag in `row` must occur somewhere in `asked`. Apart from flags, `asked` must begin with
/// the words in `row`.
fn row_matches(row: &[String], asked: &[String]) -> bool {
    let is_flag = |word: &&String| word.starts_with("--");
    let (row_flags, row_words): (Vec<&String>, Vec<&String>) = row.iter().partition(is_flag);
    let asked_words: Vec<&String> = asked.iter().filter(|word| !is_flag(word)).collect();

    row_words.len() <= asked_words.len()
        && row_words.iter().zip(&asked_words).all(|(own, word)| own == word || is_placeholder(own))
        && row_flags.into_iter().all(|flag| asked.contains(flag))
}

/// Returns whether `word` in a table row is a placeholder that matches any argument. Placeholders
/// are in upper case, like `FILE`. The HTTP method `GET` is not one.
fn is_placeholder(word: &str) -> bool {
    word != "GET" && word.chars().all(|letter| letter.is_ascii_uppercase())
}

/// Validates `output`, which has one JSON value per line, against the schema definition for the
/// command or request `asked`.
pub(crate) fn validate_lines(validator: &mut Validator<'_>, asked: &[&str], output: &str) {
    let definition = definition(asked).unwrap_or_else(|| panic!("{PAGE} has no row of {asked:?}"));
    for line in output.lines() {
        let value = serde_json::from_str(line).unwrap_or_else(|why| panic!("{why}: {line}"));
        validator.validate(definition, &value);
    }
}

/// Asserts that `output` matches the schema definition for the command or request `asked`.
#[track_caller]
pub(crate) fn assert_described(asked: &[&str], output: &str) {
    let mut validator = Validator::by(schema());
    validate_lines(&mut validator, asked, output);
    assert!(validator.wrong.is_empty(), "{asked:?}: {:#?}\n{output}", validator.wrong);
}
