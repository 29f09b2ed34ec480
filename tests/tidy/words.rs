//! Rejects text that must not be committed: markers of unfinished work, paths that exist only on
//! one developer's machine, and comments about particular releases.
//!
//! Each pattern is concatenated from two pieces, so that this file does not match itself.

use regex_lite::Regex;

use super::source::{Source, all_files, program_files, test_files};

/// Markers of unfinished work and of disabled tests. No Rust file may contain them, even in a
/// comment.
const UNFINISHED: [&str; 5] = [
    concat!("FIX", "ME"),
    concat!("TO", "DO"),
    concat!("X", "XX"),
    concat!("#[", "ignore"),
    concat!("#[should", "_panic"),
];

/// Directories that exist only on the machine of one developer.
const MACHINE_PATHS: [&str; 4] =
    [concat!("/", "root/"), concat!("/", "work/"), concat!("/", "farm/"), concat!("/tmp", "/q/")];

#[test]
fn no_rust_file_has_a_marker_of_unfinished_work_or_a_disabled_test() {
    let rust = program_files("src").into_iter().chain(test_files());
    assert_free_of(&UNFINISHED, rust);
}

#[test]
fn no_file_contains_a_path_from_a_developer_machine() {
    assert_free_of(&MACHINE_PATHS, all_files(".").into_iter());
}

/// Code speaks of the present. Only a reader of stored data has a reason to name a release, because
/// the data of every release must open.
#[test]
fn a_comment_names_a_release_only_if_it_is_about_stored_data() {
    let mut problems = Vec::new();
    let rule = ReleaseRule::new();
    for source in program_files("src").into_iter().chain(test_files()) {
        for (line, comment) in comments_of(&source.text) {
            if let Some(mention) = rule.violation(&comment) {
                problems.push(format!("{}:{line}: {mention}", source.path));
            }
        }
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_release_is_told_apart_from_other_numbers() {
    let rule = ReleaseRule::new();
    let is_refused = |text: &str| rule.violation(&comments_of(text)[0].1).is_some();

    assert!(is_refused("/// Releases up\n/// to 0.11 discard this field."));
    assert!(is_refused("// Daemons of version 0.9 do not send it."));
    assert!(is_refused("// A master that runs 1.0.0 drops it."));
    assert!(!is_refused("// Release 0.6 stored no identities."));
    assert!(!is_refused("// YAML 1.1 tools wait up to 0.5 s."));
}

/// Recognizes a release of quorate in a comment.
struct ReleaseRule {
    release: Regex,
    stored_data: Regex,
}

impl ReleaseRule {
    fn new() -> Self {
        let subject = "releases?|quorate|daemons?|runners?|nodes?|masters?|peers?|script";
        let link = "before|up to|since|from|of|older than|version|that|runs?|ran|with";
        let release = format!(r"(?i)\b({subject})( ({link}))* \d+\.\d+(\.\d+)?([^.\d]|\.\D|\.?$)");
        Self {
            release: Regex::new(&release).unwrap(),
            stored_data: Regex::new(r"(?i)\bstore[ds]\b").unwrap(),
        }
    }

    /// Returns the words with which `comment` names a release, unless it may do so.
    fn violation<'a>(&self, comment: &'a str) -> Option<&'a str> {
        // Most comments have no digit, and the expression is slow in a build for tests.
        if !comment.contains(|letter: char| letter.is_ascii_digit()) {
            return None;
        }
        let mention = self.release.find(comment)?;
        (!self.stored_data.is_match(comment)).then_some(mention.as_str())
    }
}

/// Returns each run of comment lines in `text` as one string, with the number of its first line.
fn comments_of(text: &str) -> Vec<(usize, String)> {
    let mut comments: Vec<(usize, String)> = Vec::new();
    let mut is_in_comment = false;
    for (index, line) in text.lines().enumerate() {
        let words = line.trim_start().strip_prefix("//");
        if let Some(words) = words {
            let words = words.trim_start_matches(['/', '!']);
            match comments.last_mut() {
                Some((_, comment)) if is_in_comment => comment.push_str(words),
                _ => comments.push((index + 1, words.to_owned())),
            }
        }
        is_in_comment = words.is_some();
    }
    comments
}

/// Asserts that no line in `files` contains any of `patterns`.
fn assert_free_of(patterns: &[&str], files: impl Iterator<Item = Source>) {
    let mut problems = Vec::new();
    for source in files {
        for (index, line) in source.text.lines().enumerate() {
            if let Some(pattern) = patterns.iter().find(|pattern| line.contains(*pattern)) {
                problems.push(format!("{}:{}: {pattern}", source.path, index + 1));
            }
        }
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
