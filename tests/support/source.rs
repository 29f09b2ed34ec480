//! Lists the repository's files for the tests that check them, and separates Rust code from its
//! comments and strings.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) use test_common::root;

/// One file of the repository.
pub(crate) struct Source {
    /// The path of the file, relative to the root of the repository, with forward slashes.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl Source {
    /// Returns the text with comments and literals replaced by spaces. Line numbers are preserved.
    pub(crate) fn code(&self) -> String {
        code_of(&self.text)
    }
}

/// Returns the Rust files below `folder`, except those of unit tests, sorted by path.
pub(crate) fn program_files(folder: &str) -> Vec<Source> {
    rust_files(folder).into_iter().filter(|source| !source.path.contains("/tests/")).collect()
}

/// Returns the Rust files of all tests: the unit tests in the crates, and everything below `tests`.
pub(crate) fn test_files() -> Vec<Source> {
    let in_crates = rust_files("src").into_iter().filter(|source| source.path.contains("/tests/"));
    in_crates.chain(rust_files("tests")).collect()
}

fn rust_files(folder: &str) -> Vec<Source> {
    all_files(folder).into_iter().filter(|source| source.path.ends_with(".rs")).collect()
}

/// Returns every text file below `folder`, sorted by path. The directories `target` and `.git` are
/// skipped.
pub(crate) fn all_files(folder: &str) -> Vec<Source> {
    let root = root();
    let mut found = Vec::new();
    visit(&root.join(folder), &mut found);
    found.sort();
    found.into_iter().filter_map(|path| read(&root, &path)).collect()
}

/// Appends the paths of all files below `folder` to `found`.
fn visit(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the folder is part of the repository") {
        let entry = entry.expect("a listed entry can be read");
        let name = entry.file_name();
        if name == "target" || name == ".git" {
            continue;
        }

        if entry.file_type().expect("a listed entry has a type").is_dir() {
            visit(&entry.path(), found);
        } else {
            found.push(entry.path());
        }
    }
}

/// Reads the file at `path`. Returns `None` if it is unreadable or not UTF-8, because only text
/// files are checked.
fn read(root: &Path, path: &Path) -> Option<Source> {
    let text = fs::read_to_string(path).ok()?;
    let path = path.strip_prefix(root).expect("it was found below the root");
    Some(Source { path: path.to_string_lossy().into_owned(), text })
}

/// Returns the contents of the string literals in the Rust code `text`, except raw strings. Lines
/// that are continued with a backslash are joined.
pub(crate) fn strings_of(text: &str) -> Vec<String> {
    let mut strings = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        // Advance over a whole comment or literal, or else over one character.
        let skipped = skipped_bytes(rest).max(first.len_utf8());
        if first == '"' {
            let inside = &rest[1..skipped];
            strings.push(unfolded(inside.trim_suffix('"')));
        }
        rest = rest.get(skipped..).unwrap_or_default();
    }
    strings
}

/// Joins the continued lines in the content of a string literal, and resolves the escapes for
/// newlines and double quotes.
fn unfolded(string: &str) -> String {
    // A backslash at the end of a line also removes the indentation of the next line.
    let mut pieces = string.split("\\\n").map(str::to_owned);
    let first = pieces.next().unwrap_or_default();
    let folded = pieces.fold(first, |text, piece| text + piece.trim_start());
    folded.replace("\\n", "\n").replace("\\\"", "\"")
}

/// Returns the Rust code `text` with comments, strings and character literals replaced by spaces.
/// Line numbers are preserved.
pub(crate) fn code_of(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let skipped = skipped_bytes(rest);
        if skipped == 0 {
            code.push(first);
            rest = &rest[first.len_utf8()..];
        } else {
            code.extend(rest[..skipped].chars().map(|c| if c == '\n' { '\n' } else { ' ' }));
            rest = &rest[skipped..];
        }
    }
    code
}

/// Returns the length in bytes of the comment, string or character literal at the start of `rest`,
/// or 0 if `rest` starts with none of these.
fn skipped_bytes(rest: &str) -> usize {
    if rest.starts_with("//") {
        return rest.find('\n').unwrap_or(rest.len());
    }
    if rest.starts_with("/*") {
        return rest.find("*/").map_or(rest.len(), |end| end + 2);
    }

    if rest.starts_with("r\"") || rest.starts_with("r#") {
        return raw_string_bytes(rest);
    }
    if let Some(inside) = rest.strip_prefix('"') {
        return 1 + quoted_bytes(inside, '"');
    }

    match rest.strip_prefix('\'') {
        // Distinguish a character literal from a lifetime: a literal starts with an escape, or has
        // a closing quote after one character.
        Some(inside) if inside.starts_with('\\') || inside.chars().nth(1) == Some('\'') => {
            1 + quoted_bytes(inside, '\'')
        }
        Some(_) | None => 0,
    }
}

/// Returns the number of bytes in `inside` up to and including the first `quote` that is not
/// escaped by a backslash.
fn quoted_bytes(inside: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, c) in inside.char_indices() {
        if c == quote && !escaped {
            return at + 1;
        }
        escaped = c == '\\' && !escaped;
    }
    inside.len()
}

/// Returns the length in bytes of the raw string at the start of `rest`, or 0 if `rest` starts with
/// a raw identifier.
fn raw_string_bytes(rest: &str) -> usize {
    let hashes = rest[1..].chars().take_while(|c| *c == '#').count();
    if !rest[1 + hashes..].starts_with('"') {
        return 0; // a raw identifier
    }

    // The string opens with `r`, the hashes and a quote. It closes with a quote and as many hashes.
    let close = format!("\"{}", "#".repeat(hashes));
    let body_start = 2 + hashes;
    rest[body_start..].find(&close).map_or(rest.len(), |end| body_start + end + close.len())
}
