//! Checks that the references in the documentation are valid: links, paths in the repository,
//! diagnostic codes and exit codes.

use std::collections::BTreeSet;

use quorate_cli::commands;
use quorate_wire::codes;

use super::pages::{self, Page, Piece, code_in, links_in};
use super::source::{program_files, root};

/// Hyphenated words in the documentation that look like diagnostic codes, but are not. Most are
/// names from other programs.
const OTHER_WORDS: [&str; 25] = [
    "agent-check",
    "bind-dynamic",
    "bind-interfaces",
    "ca-certificates",
    "corosync-quorumtool",
    "docker-compose",
    "floating-ip",
    "listen-address",
    "lowest-id",
    "maintenance-mode",
    "met-cluster",
    "min-replicas-to-write",
    "my-app",
    "no-resolv",
    "podman-compose",
    "quorate-postgres",
    "quorate-sqlite",
    "rc-service",
    "resource-stickiness",
    "start-stop-daemon",
    "supervise-daemon",
    "systemd-run",
    "todc-utils",
    "x-cluster",
    "x-goog-if-generation-match",
];

/// The phrases that mark the following number as an exit code.
const BEFORE_EXIT_CODES: [&str; 5] =
    ["ends with ", "ended with ", "exits with ", "exit code ", "exit status "];

#[test]
fn every_relative_link_in_the_documentation_has_a_target() {
    let mut problems = Vec::new();
    let mut count = 0;

    for page in pages::all() {
        for (line, prose) in prose_of(&page) {
            for target in links_in(prose).filter(|target| !target.contains("://")) {
                count += 1;
                if !target_exists(&page, target) {
                    problems.push(format!("{}:{line}: {target}", page.path));
                }
            }
        }
    }

    assert!(count > 50 && problems.is_empty(), "{count} links\n{}", problems.join("\n"));
}

/// Returns whether the link `target` on `page` points to an existing file. If the link has an
/// anchor, the file must also have that heading.
fn target_exists(page: &Page, target: &str) -> bool {
    // A link without a path points into its own page.
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let folder = root().join(&page.path);
    let folder = folder.parent().expect("a file is in a folder");
    let file = if path.is_empty() { root().join(&page.path) } else { folder.join(path) };

    let has_heading = || std::fs::read_to_string(&file).is_ok_and(|text| has_anchor(&text, anchor));
    file.exists() && (anchor.is_empty() || has_heading())
}

/// The program's messages must mention a manual page by its bare file name, because the manual's
/// directory differs between installations. Each such name must be a file in contrib/doc.
#[test]
fn every_manual_page_that_the_program_mentions_exists() {
    let mut problems = Vec::new();
    let mut count = 0;

    for source in program_files("src") {
        // Split the code, without its comments, into words that may be file names. The escape `\n`
        // in a string separates words too.
        let lines = source.text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-./".contains(c);
        let words =
            lines.flat_map(|line| line.split("\\n")).flat_map(|line| line.split(is_separator));
        for name in words.map(|it| it.trim_end_matches('.')).filter(|it| is_page(it)) {
            count += 1;
            if name.contains('/') || !root().join("contrib/doc").join(name).is_file() {
                problems.push(format!("{}: {name}", source.path));
            }
        }
    }

    assert!(count > 10 && problems.is_empty(), "{count} pages\n{}", problems.join("\n"));
}

fn is_page(word: &str) -> bool {
    std::path::Path::new(word).extension().is_some_and(|extension| extension == "md")
}

/// Returns whether the Markdown `text` has a heading whose link anchor is `anchor`.
fn has_anchor(text: &str, anchor: &str) -> bool {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| line.trim_start_matches('#').trim().to_lowercase()).any(|heading| {
        // The anchor is the lower-case heading without punctuation, and with hyphens for spaces.
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).eq(anchor.chars())
    })
}

#[test]
fn every_repository_path_in_the_documentation_exists() {
    let mut problems = Vec::new();
    for page in pages::all() {
        for word in words_of(&page) {
            let word = word.trim_end_matches(['.', ',', ':', ';', ')']);
            let is_repository_path =
                ["contrib/", "src/", "tests/"].iter().any(|folder| word.starts_with(folder));
            if is_repository_path && !word.contains('*') && !root().join(word).exists() {
                problems.push(format!("{}: {word}", page.path));
            }
        }
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Returns the words in all inline code and code blocks of `page`.
fn words_of(page: &Page) -> Vec<String> {
    let mut words = Vec::new();
    for piece in pages::pieces(&page.text) {
        match piece {
            Piece::Prose(_, prose) => words.extend(code_in(prose)),
            Piece::Block(_, _, lines) => words.extend(lines.into_iter().map(str::to_owned)),
            Piece::Hidden(..) => {}
        }
    }

    words.iter().flat_map(|code| code.split_whitespace()).map(str::to_owned).collect()
}

#[test]
fn every_diagnostic_code_in_the_documentation_is_in_the_table_of_codes() {
    // A word in the documentation that looks like a diagnostic code is accepted if it is a real
    // code, the name of a command or flag, or one of `OTHER_WORDS`.
    let cli_names = commands::all().flat_map(|topic| {
        let flags = topic.every_flag().map(|flag| flag.long);
        flags.chain([topic.name])
    });
    let valid_words: BTreeSet<&str> = codes::names().chain(cli_names).chain(OTHER_WORDS).collect();

    let mut problems = Vec::new();
    let mut count = 0;

    for page in pages::all() {
        for (line, prose) in prose_of(&page) {
            for word in code_in(prose).filter(|word| looks_like_a_code(word)) {
                count += 1;
                if !valid_words.contains(word.as_str()) {
                    problems.push(format!("{}:{line}: {word}", page.path));
                }
            }
        }
    }

    assert!(count > 50 && problems.is_empty(), "{count} codes\n{}", problems.join("\n"));
}

/// Returns whether `word` has the form of a diagnostic code, which is lower-case words joined by
/// hyphens.
fn looks_like_a_code(word: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_lowercase());
    word.contains('-') && word.split('-').all(is_part)
}

#[test]
fn every_exit_code_in_the_documentation_is_in_the_table_of_codes() {
    let valid_codes: BTreeSet<&str> = codes::names().collect();
    let mut problems = Vec::new();
    let mut count = 0;

    for page in pages::all() {
        for (line, prose) in prose_of(&page) {
            let prose = prose.replace('\n', " ");
            for phrase in BEFORE_EXIT_CODES {
                for digits in numbers_after(phrase, &prose) {
                    count += 1;
                    if !valid_codes.contains(digits) {
                        problems.push(format!("{}:{line}: {phrase}{digits}", page.path));
                    }
                }
            }
        }
    }

    assert!(count > 5 && problems.is_empty(), "{count} exit codes\n{}", problems.join("\n"));
}

/// Returns the numbers that directly follow `phrase` in `prose`, with or without backticks.
fn numbers_after<'a>(phrase: &str, prose: &'a str) -> Vec<&'a str> {
    let mut numbers = Vec::new();
    for (at, _) in prose.match_indices(phrase) {
        let rest = prose[at + phrase.len()..].trim_start_matches('`');
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or("");
        if !digits.is_empty() {
            numbers.push(digits);
        }
    }
    numbers
}

/// Returns the prose paragraphs of `page`, each with the number of its first line.
fn prose_of(page: &Page) -> Vec<(usize, &str)> {
    let pieces = pages::pieces(&page.text).into_iter();
    pieces
        .filter_map(|piece| match piece {
            Piece::Prose(line, prose) => Some((line, prose)),
            Piece::Block(..) | Piece::Hidden(..) => None,
        })
        .collect()
}

#[test]
fn the_anchor_of_a_heading_is_derived_as_in_rendered_markdown() {
    assert!(has_anchor("# A\n## Who may ask?\n", "who-may-ask"));
    assert!(!has_anchor("## Who\nwho may ask", "who-may-ask"));
}
