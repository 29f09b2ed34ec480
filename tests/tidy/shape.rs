//! Checks the width of lines, the first lines of modules, and the names of tests.

use std::fs;

use super::source::{Source, root, rust_files};

/// Characters of a line.
const COLUMNS_MAX: usize = 100;

#[test]
fn no_line_is_wider_than_a_hundred_columns() {
    let mut wide = Vec::new();
    for source in everything() {
        for (index, line) in source.text.lines().enumerate() {
            // A row of a table in the documentation cannot be folded.
            if line.chars().count() > COLUMNS_MAX && !line.starts_with("//! |") {
                wide.push(format!("{}:{}", source.path, index + 1));
            }
        }
    }
    assert!(wide.is_empty(), "wider than {COLUMNS_MAX} columns:\n{}", wide.join("\n"));
}

#[test]
fn every_module_starts_by_saying_what_it_owns() {
    for source in everything() {
        let first = source.text.lines().next().unwrap_or_default();
        let sentence = first.strip_prefix("//! ").unwrap_or_default();
        assert!(sentence.len() > 5, "{} does not start with a //! sentence", source.path);
    }
}

#[test]
fn every_test_is_named_by_a_sentence() {
    for source in rust_files("tests") {
        let code = source.code();
        for test in code.split("#[test]").skip(1) {
            let name = test.split_once("fn ").map_or("", |(_, rest)| rest);
            let name = name.split('(').next().unwrap_or_default();
            let is_sentence = name.matches('_').count() >= 2 && !name.starts_with("test_");
            assert!(is_sentence, "{}: `{name}` is not a sentence", source.path);
        }
    }
}

/// `cargo install --git` looks for packages in all folders that are not hidden, and refuses to
/// choose between two that have programs.
#[test]
fn one_package_outside_of_hidden_folders_has_programs() {
    let mut found = Vec::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap().flatten() {
            let name = entry.file_name().into_string().unwrap();
            if name == "Cargo.toml" {
                let text = fs::read_to_string(entry.path()).unwrap();
                let has_programs = text.contains("[[bin]]") || folder.join("src/main.rs").exists();
                found.extend(has_programs.then(|| folder.clone()));
            } else if entry.file_type().unwrap().is_dir()
                && !name.starts_with('.')
                && name != "target"
            {
                folders.push(entry.path());
            }
        }
    }
    assert_eq!(found, [root()]);
}

fn everything() -> impl Iterator<Item = Source> {
    rust_files("src").into_iter().chain(rust_files("tests"))
}
