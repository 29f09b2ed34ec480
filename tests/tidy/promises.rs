//! Checks that every guarantee of the protocol has a test that names it. The guarantees are called
//! *promises*, and are listed in `src/protocol/lib.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::source::{Source, root, test_files};

/// The prefix of the doc comment line in which a test lists the promises that it verifies. The line
/// must be in the comment directly above the test.
const MARK: &str = "/// Promises: ";

#[test]
fn every_promise_is_named_by_a_test() {
    let named: BTreeSet<String> = promises_by_test().into_values().flatten().collect();
    let orphans: Vec<_> = promises().difference(&named).cloned().collect();
    assert!(orphans.is_empty(), "no test has the line `{MARK}…` for {orphans:?}");
}

#[test]
fn every_promise_that_a_test_names_exists() {
    let promises = promises();
    for (test, claimed) in promises_by_test() {
        let unknown: Vec<_> = claimed.difference(&promises).collect();
        assert!(unknown.is_empty(), "{test} names {unknown:?}, unknown in src/protocol/lib.rs");
    }
}

/// Returns the ids of the promises that the crate documentation of the protocol lists.
fn promises() -> BTreeSet<String> {
    let crate_root = fs::read_to_string(root().join("src/protocol/lib.rs"));
    crate_root.expect("the protocol has a lib.rs").lines().filter_map(promise).collect()
}

/// Returns the id of the promise that `line` defines. For example, the line `//! - **P1 One
/// master.** …` gives `P1`.
fn promise(line: &str) -> Option<String> {
    let rest = line.strip_prefix("//! - **P")?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    (!digits.is_empty()).then(|| format!("P{digits}"))
}

/// Returns the promises that each test claims to verify, keyed by the test's file and name.
fn promises_by_test() -> BTreeMap<String, BTreeSet<String>> {
    test_files().iter().flat_map(claims).collect()
}

/// Returns the tests in `source` that have a `MARK` line, each with the promises that the line
/// lists.
fn claims(source: &Source) -> Vec<(String, BTreeSet<String>)> {
    let mut found = Vec::new();
    // These two describe the next function in the file: `claimed` holds the promises that its doc
    // comment lists, and `is_test` says whether it has `#[test]`.
    let mut claimed: Option<BTreeSet<String>> = None;
    let mut is_test = false;

    for line in source.text.lines().map(str::trim) {
        if let Some(list) = line.strip_prefix(MARK) {
            claimed = Some(list.trim_end_matches('.').split(", ").map(str::to_owned).collect());
        } else if line == "#[test]" {
            is_test = true;
        } else if let Some(rest) = line.strip_prefix("fn ") {
            let name = rest.split('(').next().unwrap_or_default();
            if let Some(claimed) = claimed.take()
                && is_test
            {
                found.push((format!("{}::{name}", source.path), claimed));
            }
            is_test = false;
        } else if !line.starts_with("///") && !line.starts_with("#[") {
            // Any other line means that the preceding doc comment and attributes did not belong to
            // a function. Forget what they said.
            claimed = None;
            is_test = false;
        }
    }

    found
}

#[test]
fn a_list_of_promises_counts_only_above_a_test() {
    let text =
        "/// Sentence.\n/// Promises: P1, P7\n#[test]\nfn a_b() {\n}\n/// Promises: P2\nfn c()";
    let source = Source { path: "x.rs".to_owned(), text: text.to_owned() };
    let expected = BTreeSet::from(["P1".to_owned(), "P7".to_owned()]);

    assert_eq!(claims(&source), [("x.rs::a_b".to_owned(), expected)]);
}
