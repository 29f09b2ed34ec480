//! Checks that `protocol` or `alerting` cites every rule in a comment, and that every cited rule exists.

use std::collections::BTreeSet;

use super::evidence::{self, KEPT_IN, LETTERS, RULES};
use super::source::{Source, program_files, root, test_files};

#[test]
fn every_number_that_a_comment_cites_is_on_its_page() {
    let listed = evidence::ids();
    let mut wrong = Vec::new();
    for source in program_files("src").iter().chain(&test_files()) {
        let unknown = cited(source).into_iter().filter(|number| !listed.contains(number));
        wrong.extend(unknown.map(|number| format!("{}: {number}", source.path)));
    }
    assert!(wrong.is_empty(), "no such rule or fault:\n{}", wrong.join("\n"));
}

#[test]
fn every_rule_is_cited_or_says_where_it_is_kept() {
    let sources = ["src/protocol", "src/alerting"].map(program_files);
    let cited: BTreeSet<String> = sources.iter().flatten().flat_map(cited).collect();
    let is_kept = |row: &evidence::Row| {
        let mut places = row.evidence.iter().filter_map(|part| part.strip_prefix(KEPT_IN));
        cited.contains(&row.id) || places.any(|place| root().join(place.trim_matches('`')).exists())
    };
    let rows = evidence::rows(RULES).into_iter();
    let wrong: Vec<String> = rows.filter(|row| !is_kept(row)).map(|row| row.id).collect();
    assert!(wrong.is_empty(), "neither protocol nor alerting cites {wrong:?}");
}

#[test]
fn every_mutant_switch_is_a_condition_or_follows_the_real_one() {
    let mut switches = 0;
    for source in program_files("src/protocol") {
        let code = source.code();
        for (at, _) in code.match_indices(".keeps(Rule::") {
            let mut before = code[..at].split_whitespace().rev();
            let owner = before.next().unwrap().trim_start_matches('!');
            let (rule, after) = code[at..].split_once(')').unwrap();
            let is_placed = match before.next().unwrap() {
                "if" | "Some(if" => after.trim_start().starts_with(['{', '=']),
                other => ["&&", "||"].contains(&other),
            };
            let is_owned =
                ["self", "voter", "self.voter", "reports", "facts.mutation"].contains(&owner);
            assert!(is_placed && is_owned, "{}: {owner}{rule}): see mutant.rs", source.path);
            switches += 1;
        }
    }
    assert!(switches > 60);
}

/// What the comments of a file cite, such as `R21` or `H04`; of a range, all that is in it.
fn cited(source: &Source) -> BTreeSet<String> {
    let comments = source.text.lines().filter_map(|line| line.split_once("//"));
    let is_between = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    let words = comments.flat_map(|(_, comment)| comment.split(is_between));
    let numbers = words.filter_map(|word| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        let ((kind, first), (_, last)) = (numbered(first)?, numbered(last)?);
        Some((first..=last).map(move |number| name(kind, number)))
    });
    numbers.flatten().collect()
}

/// `R21` is rule 21.
fn numbered(word: &str) -> Option<(char, u32)> {
    let digits = word.strip_prefix(LETTERS)?;
    let is_number = (1..4).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    Some((word.chars().next()?, digits.parse().ok().filter(|_| is_number)?))
}

/// As the pages spell it.
fn name(kind: char, number: u32) -> String {
    if matches!(kind, 'F' | 'H') { format!("{kind}{number:02}") } else { format!("{kind}{number}") }
}

#[test]
fn a_citation_is_known_by_its_letter_and_its_digits() {
    let text = "let r = R9; // as R3 says (H4, R20-R22)\n//! F122, F2FS, R and well-known\n";
    let source = Source { path: "x.rs".to_owned(), text: text.to_owned() };
    let wanted = ["F122", "H04", "R20", "R21", "R22", "R3"].map(str::to_owned);
    assert_eq!(cited(&source), wanted.into());
}
