//! Checks that every row in the tables of rules and faults has evidence.
//!
//! A test names its rows in a *mark* at the start of a line of its comment (`/// F01, R12: …`).
//! The last column of a row lists other evidence, such as a mutant.

use std::collections::BTreeSet;
use std::fs;

use super::source::{all_files, root, test_files};

pub(super) const RULES: &str = "contrib/doc/internals/rules.md";
const PAGES: [&str; 2] = [RULES, "contrib/doc/internals/faults.md"];
/// The letters with which the ids of rows begin.
pub(super) const LETTERS: [char; 5] = ['R', 'M', 'N', 'F', 'H'];
/// Names the file of a rule that no comment cites.
pub(super) const KEPT_IN: &str = "kept in `";
/// What may stand in place of a test.
const EXCUSES: [&str; 3] = ["not yet: ", "cannot be: ", KEPT_IN];

#[test]
fn every_row_has_a_test_or_other_evidence() {
    let marks = marks();
    for row in PAGES.into_iter().flat_map(rows) {
        let has_evidence = marks.contains(&row.id) || !row.evidence.is_empty();
        assert!(has_evidence, "no test has the mark `/// {}`", row.id);
    }
}

#[test]
fn every_mark_names_exactly_one_row() {
    let ids: Vec<String> = PAGES.into_iter().flat_map(rows).map(|row| row.id).collect();
    assert!(ids.len() > 300, "only {} rows were found", ids.len());
    for id in ids.iter().chain(&marks()) {
        let count = ids.iter().filter(|other| *other == id).count();
        assert_eq!(count, 1, "{id} has {count} rows");
    }
}

#[test]
fn all_evidence_that_a_row_names_exists() {
    let known = other_evidence();
    let mut wrong = Vec::new();
    for row in PAGES.into_iter().flat_map(rows) {
        let is_excuse = |part: &&String| EXCUSES.iter().any(|excuse| part.starts_with(excuse));
        let named = row.evidence.iter().filter(|part| !is_excuse(part));
        let unknown = named.filter(|part| !known.contains(part.trim_matches('`')));
        wrong.extend(unknown.map(|part| format!("{}: {part} does not exist", row.id)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

pub(super) struct Row {
    pub(super) id: String,
    /// The entries of the last cell.
    pub(super) evidence: Vec<String>,
}

impl Row {
    /// `| F01 | what | must | evidence |`; semicolons separate the entries of the last cell.
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix('|')?.split(" | ").collect();
        let id = cells[0];
        if !is_id(id) {
            return None;
        }
        assert_eq!(cells.len(), 4, "{id} must have four cells");
        let entries = cells[3].trim().split_terminator("; ");
        Some(Self { id: id.to_owned(), evidence: entries.map(str::to_owned).collect() })
    }
}

pub(super) fn rows(page: &str) -> Vec<Row> {
    let text = fs::read_to_string(root().join(page)).expect("the page exists");
    text.lines().filter_map(Row::parse).collect()
}

/// The ids of all rows.
pub(super) fn ids() -> BTreeSet<String> {
    PAGES.into_iter().flat_map(rows).map(|row| row.id).collect()
}

/// `F01`, `F122`, `R7`.
fn is_id(word: &str) -> bool {
    let digits = word.strip_prefix(LETTERS);
    digits.is_some_and(|d| (1..4).contains(&d.len()) && d.bytes().all(|b| b.is_ascii_digit()))
}

/// The ids of the rows that some test names.
fn marks() -> BTreeSet<String> {
    test_files().iter().flat_map(|source| marks_in(&source.text)).collect()
}

fn marks_in(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut ids = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix("/// ") {
            let words = comment.split(' ').map(|word| word.trim_end_matches([',', ':', '.']));
            ids.extend(words.take_while(|word| is_id(word)).map(str::to_owned));
        } else if line == "#[test]" {
            found.append(&mut ids);
        } else if !line.starts_with("#[") {
            ids.clear();
        }
    }
    found
}

/// Everything besides tests that a row may name.
fn other_evidence() -> BTreeSet<String> {
    let between = |file: &str, from: &str, to: &str| -> Vec<String> {
        let text = fs::read_to_string(root().join(file)).expect("a known file");
        let (_, rest) = text.split_once(from).unwrap_or_else(|| panic!("{file}: no `{from}`"));
        let (body, _) = rest.split_once(to).expect("what begins ends");
        body.lines().map(str::to_owned).collect()
    };
    let variants = |file: &str, from: &str| -> Vec<String> {
        let lines = between(file, from, "\n}\n");
        let words = lines.iter().map(|line| line.trim().trim_end_matches(',').to_owned());
        words.filter(|w| !w.is_empty() && w.chars().all(char::is_alphanumeric)).collect()
    };
    let strings = |file: &str, from: &str, to: &str| -> Vec<String> {
        let lines = between(file, from, to);
        lines.iter().filter_map(|line| line.split('"').nth(1)).map(str::to_owned).collect()
    };
    let mut known = BTreeSet::from(["small world".to_owned()]);
    let mut add = |prefix: &str, names: Vec<String>| {
        known.extend(names.into_iter().map(|name| format!("{prefix}{name}")));
    };
    add("sim: fault ", variants("src/protocol/tests/sim/faults.rs", "enum Kind {"));
    add("sim: mutant ", variants("src/protocol/mutant.rs", "rules! {"));
    add("sim: mutant ", variants("src/protocol/runner/mutant.rs", "enum RunnerRule {"));
    add("sim: mutant ", variants("src/protocol/tests/sim/missing.rs", "enum Missing {"));
    add("sim: script ", strings("src/protocol/tests/sim/scripts.rs", "const SCRIPTS", "\n];\n"));
    for part in ["plan", "children", "hooks"] {
        add("chaos: ", strings(&format!("tests/tools/chaos/{part}.py"), "\nKINDS = {", "\n}\n"));
    }
    let names = |folder: &str| {
        let files = all_files(folder).into_iter();
        files.map(|file| file.path[folder.len() + 1..].trim_end_matches(".md").to_owned()).collect()
    };
    add("transcript ", names("tests/transcripts"));
    add("lab: ", names("tests/tools/lab"));
    known
}

#[test]
fn a_row_and_the_marks_of_a_test_are_parsed_whole() {
    let row = Row::parse("| F07 | a | b | `sim: fault Deaf`; not yet: hooks |").unwrap();
    assert_eq!(row.evidence, ["`sim: fault Deaf`", "not yet: hooks"]);
    assert!(Row::parse("| F08 | a | b | |").unwrap().evidence.is_empty());
    assert!(Row::parse("| fault | what |").is_none() && Row::parse("F07").is_none());
    let text = "/// F01, R2: as F03.\n/// As F05 does.\n#[test]\nfn a_b() {\n}\n/// F09\nfn d()";
    assert_eq!(marks_in(text), ["F01", "R2"]);
}
