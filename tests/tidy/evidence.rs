//! Checks that every row in the documentation's tables of rules and faults has evidence, such as a
//! test.
//!
//! A test lists the ids of the rows that it covers at the start of a line in its doc comment, as in
//! `/// F01, R12: …`. This list is called a *mark*.
//!
//! The last column of a row lists other evidence. An example is a *mutant*: a simulator run in
//! which the rule is disabled.

use std::collections::BTreeSet;
use std::fs;

use super::source::{all_files, root, test_files};

/// The page with the table of rules.
pub(super) const RULES: &str = "contrib/doc/internals/rules.md";
/// The pages with the tables of rules and of faults.
const PAGES: [&str; 2] = [RULES, "contrib/doc/internals/faults.md"];
/// The letters with which a row id may begin.
pub(super) const LETTERS: [char; 5] = ['R', 'M', 'N', 'F', 'H'];
/// The prefix of an entry in the table of rules that names the file which implements the rule. A
/// rule needs this entry if no comment in the source cites the rule.
pub(super) const KEPT_IN: &str = "kept in `";
/// The prefixes of table entries that explain why a rule or fault has no test. An entry with one of
/// them is accepted in place of evidence.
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
    let existing = other_evidence();
    let mut problems = Vec::new();

    for row in PAGES.into_iter().flat_map(rows) {
        let is_excuse = |part: &&String| EXCUSES.iter().any(|excuse| part.starts_with(excuse));
        let named = row.evidence.iter().filter(|part| !is_excuse(part));
        let unknown = named.filter(|part| !existing.contains(part.trim_matches('`')));
        problems.extend(unknown.map(|part| format!("{}: {part} does not exist", row.id)));
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// One row in the table of rules or of faults.
pub(super) struct Row {
    pub(super) id: String,
    /// The entries in the row's last cell. Each names a piece of evidence, such as a simulator run.
    pub(super) evidence: Vec<String>,
}

impl Row {
    /// Parses a table row such as `| F01 | fault | required behaviour | evidence |`, in which
    /// semicolons separate the entries of the last cell. Returns `None` for any other line.
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<&str> = line.strip_circumfix("| ", '|')?.split(" | ").collect();
        let id = cells[0];
        if !is_id(id) {
            return None;
        }

        assert_eq!(cells.len(), 4, "{id} must have four cells");
        let entries = cells[3].trim().split_terminator("; ");
        Some(Self { id: id.to_owned(), evidence: entries.map(str::to_owned).collect() })
    }
}

/// Returns the rows of all rule and fault tables in the Markdown file `page`.
pub(super) fn rows(page: &str) -> Vec<Row> {
    let text = fs::read_to_string(root().join(page)).expect("the page exists");
    text.lines().filter_map(Row::parse).collect()
}

/// Returns the ids of all rules and faults.
pub(super) fn ids() -> BTreeSet<String> {
    PAGES.into_iter().flat_map(rows).map(|row| row.id).collect()
}

/// Returns whether `word` is a row id such as `F01`, `F122` or `R7`.
fn is_id(word: &str) -> bool {
    let Some(digits) = word.strip_prefix(LETTERS) else { return false };
    (1..4).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the ids of the rules and faults that the doc comments of tests cite.
fn marks() -> BTreeSet<String> {
    test_files().iter().flat_map(|source| marks_in(&source.text)).collect()
}

/// Returns the ids of the rules and faults that the tests in `text` cite. An id only counts at the
/// start of a line in a test's doc comment.
fn marks_in(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    // The ids in the current doc comment. They count only if `#[test]` follows, possibly after
    // other attributes.
    let mut pending_ids = Vec::new();

    for line in text.lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix("/// ") {
            let words = comment.split(' ').map(|word| word.trim_end_matches([',', ':', '.']));
            pending_ids.extend(words.take_while(|word| is_id(word)).map(str::to_owned));
        } else if line == "#[test]" {
            found.append(&mut pending_ids);
        } else if !line.starts_with("#[") {
            pending_ids.clear();
        }
    }

    found
}

/// Returns the names that the documentation's tables of rules and faults may cite as evidence,
/// other than tests. They include the simulator's faults, mutants and scripts, and are read from
/// the files that define them.
fn other_evidence() -> BTreeSet<String> {
    // The tables may cite "small world" as evidence. That is the test that tries every possible
    // order of events among three nodes.
    let mut evidence = BTreeSet::from(["small world".to_owned()]);
    let mut add = |prefix: &str, names: Vec<String>| {
        evidence.extend(names.into_iter().map(|name| format!("{prefix}{name}")));
    };

    add("sim: fault ", variants("src/protocol/tests/sim/faults.rs", "enum Kind {"));
    add("sim: mutant ", variants("src/protocol/mutant.rs", "rules! {"));
    add("sim: mutant ", variants("src/protocol/runner/mutant.rs", "enum RunnerRule {"));
    add("sim: mutant ", variants("src/protocol/tests/sim/missing.rs", "enum Missing {"));
    add("sim: script ", strings("src/protocol/tests/sim/scripts.rs", "const SCRIPTS", "\n];\n"));
    for part in ["plan", "children", "hooks"] {
        add("chaos: ", strings(&format!("tests/tools/chaos/{part}.py"), "\nKINDS = {", "\n}\n"));
    }

    add("transcript ", file_names("tests/transcripts"));
    add("lab: ", file_names("tests/tools/lab"));

    evidence
}

/// Returns the lines of `file` between the markers `from` and `to`.
fn lines_between(file: &str, from: &str, to: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join(file)).expect("a known file");
    let (_, rest) = text.split_once(from).unwrap_or_else(|| panic!("{file}: no `{from}`"));
    let (body, _) = rest.split_once(to).expect("what begins ends");
    body.lines().map(str::to_owned).collect()
}

/// Returns the names of the unit variants in the enum of `file` that begins at `from`.
fn variants(file: &str, from: &str) -> Vec<String> {
    let lines = lines_between(file, from, "\n}\n");
    let words = lines.iter().map(|line| line.trim().trim_end_matches(',').to_owned());
    words.filter(|word| !word.is_empty() && word.chars().all(char::is_alphanumeric)).collect()
}

/// Returns the first string literal of each line of `file` between `from` and `to`.
fn strings(file: &str, from: &str, to: &str) -> Vec<String> {
    let lines = lines_between(file, from, to);
    lines.iter().filter_map(|line| line.split('"').nth(1)).map(str::to_owned).collect()
}

/// Returns the paths of the files below `folder`, relative to it and without the suffix `.md`.
fn file_names(folder: &str) -> Vec<String> {
    let files = all_files(folder).into_iter();
    files.map(|file| file.path[folder.len() + 1..].trim_end_matches(".md").to_owned()).collect()
}

#[test]
fn table_rows_and_test_marks_are_parsed_completely() {
    let row = Row::parse("| F07 | a | b | `sim: fault Deaf`; not yet: hooks |").unwrap();
    assert_eq!(row.evidence, ["`sim: fault Deaf`", "not yet: hooks"]);
    assert!(Row::parse("| F08 | a | b | |").unwrap().evidence.is_empty());
    assert!(Row::parse("| fault | what |").is_none() && Row::parse("F07").is_none());

    let text = "/// F01, R2: as F03.\n/// As F05 does.\n#[test]\nfn a_b() {\n}\n/// F09\nfn d()";
    assert_eq!(marks_in(text), ["F01", "R2"]);
}
