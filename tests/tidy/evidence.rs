//! The last column of the tables of rules, faults and promises: the tests that show each row.
//!
//! A test names its rows at the start of a line of its comment (`/// F01, R12: …`), and
//! `UPDATE_DOCUMENTS=1` writes it into them. Other evidence, such as a mutant, is entered by hand.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::source::{Source, all_files, root, test_files};
use crate::support::generated::assert_written;

pub(super) const RULES: &str = "contrib/doc/internals/rules.md";
const PAGES: [&str; 3] =
    [RULES, "contrib/doc/internals/faults.md", "contrib/doc/internals/promises.md"];
/// The letters with which the ids of rows begin.
pub(super) const LETTERS: [char; 6] = ['R', 'M', 'N', 'F', 'H', 'G'];
/// Names the file of a rule that no comment cites.
pub(super) const KEPT_IN: &str = "kept in `";
/// What may stand in place of a test.
const EXCUSES: [&str; 3] = ["not yet: ", "cannot be: ", KEPT_IN];

#[test]
fn every_row_lists_the_tests_that_name_it() {
    let marks = marks();
    for page in PAGES {
        let text = fs::read_to_string(root().join(page)).expect("the page exists");
        let line = |line: &str| {
            let Some(row) = Row::parse(line) else { return format!("{line}\n") };
            let tests = marks.get(&row.id).into_iter().flatten().map(|test| format!("`{test}`"));
            let parts: Vec<String> = tests.chain(row.by_hand).collect();
            assert!(!parts.is_empty(), "{page}: no test has the mark `/// {}`", row.id);
            format!("| {} | {} |\n", row.cells.join(" | "), parts.join("; "))
        };
        assert_written(page, &text.lines().map(line).collect::<String>());
    }
}

#[test]
fn every_mark_names_exactly_one_row() {
    let ids: Vec<String> = PAGES.into_iter().flat_map(rows).map(|row| row.id).collect();
    assert!(ids.len() > 300, "only {} rows were found", ids.len());
    for id in ids.iter().chain(marks().keys()) {
        let count = ids.iter().filter(|other| *other == id).count();
        assert_eq!(count, 1, "{id} has {count} rows");
    }
}

#[test]
fn all_evidence_that_is_entered_by_hand_exists() {
    let known = other_evidence();
    let mut wrong = Vec::new();
    for row in PAGES.into_iter().flat_map(rows) {
        let is_excuse = |part: &&String| EXCUSES.iter().any(|excuse| part.starts_with(excuse));
        let named = row.by_hand.iter().filter(|part| !is_excuse(part));
        let unknown = named.filter(|part| !known.contains(part.trim_matches('`')));
        wrong.extend(unknown.map(|part| format!("{}: {part} does not exist", row.id)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

pub(super) struct Row {
    pub(super) id: String,
    /// All cells but the last.
    cells: Vec<String>,
    /// The parts of the last cell that are not generated.
    pub(super) by_hand: Vec<String>,
}

impl Row {
    /// `| F01 | what | must | shown |`; the parts of the last cell are separated by semicolons.
    fn parse(line: &str) -> Option<Self> {
        let cells = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ");
        let mut cells: Vec<String> = cells.map(str::to_owned).collect();
        let id = cells.first().filter(|id| is_id(id))?.clone();
        assert_eq!(cells.len(), 4, "{id} must have four cells");
        let is_generated =
            |part: &&str| part.starts_with('`') && part.contains("::") && !part.contains(' ');
        let last = cells.pop()?;
        let parts = last.split("; ").filter(|part| !part.is_empty() && !is_generated(part));
        Some(Self { id, cells, by_hand: parts.map(str::to_owned).collect() })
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

/// For each row, the tests that name it.
fn marks() -> BTreeMap<String, BTreeSet<String>> {
    let mut marks = BTreeMap::<_, BTreeSet<_>>::new();
    for (id, test) in test_files().iter().flat_map(marks_in) {
        marks.entry(id).or_default().insert(test);
    }
    marks
}

/// Pairs of a row and the full path of a test. That of a unit test begins with its crate.
fn marks_in(source: &Source) -> Vec<(String, String)> {
    let path =
        source.path.split_once('/').expect("it is in src or tests").1.trim_end_matches(".rs");
    let module = path.trim_end_matches("/mod").replace('/', "::");
    let mut found = Vec::new();
    let (mut ids, mut is_test) = (Vec::new(), false);
    for line in source.text.lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix("/// ") {
            let words = comment.split(' ').map(|word| word.trim_end_matches([',', ':', '.']));
            ids.extend(words.take_while(|word| is_id(word)).map(str::to_owned));
        } else if line == "#[test]" {
            is_test = true;
        } else if !line.starts_with("#[") {
            let name = line.strip_prefix("fn ").and_then(|rest| rest.split('(').next());
            if let (true, Some(name)) = (is_test, name) {
                found.extend(ids.drain(..).map(|id| (id, format!("{module}::{name}"))));
            }
            (ids, is_test) = (Vec::new(), false);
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
        add("chaos: ", strings(&format!("contrib/chaos/{part}.py"), "\nKINDS = {", "\n}\n"));
    }
    let names = |folder: &str| {
        let files = all_files(folder).into_iter();
        files.map(|file| file.path[folder.len() + 1..].trim_end_matches(".md").to_owned()).collect()
    };
    add("transcript ", names("tests/transcripts"));
    add("lab: ", names("contrib/lab"));
    known
}

#[test]
fn a_row_and_the_marks_of_a_test_are_parsed_whole() {
    let row = Row::parse("| F07 | a | b | `spec::y`; `sim: fault Deaf`; not yet: hooks |").unwrap();
    assert_eq!(row.by_hand, ["`sim: fault Deaf`", "not yet: hooks"]);
    assert!(Row::parse("| fault | what |").is_none() && Row::parse("F07").is_none());
    let text = "/// F01, R2: as F03.\n/// As F05 does.\n#[test]\nfn a_b() {\n}\n/// F09\nfn d()";
    let source = Source { path: "src/node/tests/x/mod.rs".to_owned(), text: text.to_owned() };
    let marks = ["F01", "R2"].map(|id| (id.to_owned(), "node::tests::x::a_b".to_owned()));
    assert_eq!(marks_in(&source), marks);
}
