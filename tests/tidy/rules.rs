//! Checks that every documented rule is cited in a comment of the `protocol` or `alerting` crate,
//! and that every cited rule exists. Also checks the form of the `keeps` calls, through which
//! mutation tests disable a rule.

use std::collections::BTreeSet;

use super::evidence::{self, KEPT_IN, LETTERS, RULES};
use super::source::{Source, program_files, root, test_files};

#[test]
fn every_rule_or_fault_that_a_comment_cites_exists() {
    let listed = evidence::ids();
    let mut problems = Vec::new();
    for source in program_files("src").iter().chain(&test_files()) {
        let unknown = cited(source).into_iter().filter(|number| !listed.contains(number));
        problems.extend(unknown.map(|number| format!("{}: {number}", source.path)));
    }

    assert!(problems.is_empty(), "no such rule or fault:\n{}", problems.join("\n"));
}

#[test]
fn every_rule_is_cited_or_names_the_file_that_implements_it() {
    let sources = ["src/protocol", "src/alerting"].map(program_files);
    let cited: BTreeSet<String> = sources.iter().flatten().flat_map(cited).collect();

    // It must be possible to find the code of each rule. Either a source comment cites the rule, or
    // the rule's table row names an existing file that implements it.
    let is_located = |row: &evidence::Row| {
        let mut places = row.evidence.iter().filter_map(|part| part.strip_prefix(KEPT_IN));
        cited.contains(&row.id) || places.any(|place| root().join(place.trim_matches('`')).exists())
    };

    let rows = evidence::rows(RULES).into_iter();
    let uncited: Vec<String> = rows.filter(|row| !is_located(row)).map(|row| row.id).collect();
    assert!(uncited.is_empty(), "neither protocol nor alerting cites {uncited:?}");
}

/// `keeps(Rule::X)` returns true, except in a mutation test that disables rule X. To keep the real
/// logic readable, such a call must follow `&&` or `||`. Any other wrong code belongs in the file
/// of the mutants.
#[test]
fn a_mutant_switch_follows_the_real_condition() {
    let mut switches = 0;
    let sources = program_files("src/protocol").into_iter();
    for source in sources.filter(|it| it.path != "src/protocol/mutant/wrong_code.rs") {
        let code = source.code();
        for (at, _) in code.match_indices(".keeps(Rule::") {
            // For `a || !self.keeps(Rule::Name)`, `receiver` is `self`, the next word of `before`
            // is `||`, and `rule` is `.keeps(Rule::Name`.
            let mut before = code[..at].split_whitespace().rev();
            let receiver = before.next().unwrap().trim_start_matches('!');
            let (rule, _) = code[at..].split_once(')').unwrap();

            let is_well_placed = ["&&", "||"].contains(&before.next().unwrap());
            let is_known_receiver =
                ["self", "state", "self.state", "reports", "facts.mutation"].contains(&receiver);

            assert!(
                is_well_placed && is_known_receiver,
                "{}: {receiver}{rule}): see mutant.rs",
                source.path
            );
            switches += 1;
        }
    }

    assert!(switches > 60);
}

/// Returns the ids of the rules and faults that the comments of `source` cite, such as `R21` or
/// `H04`. A range is expanded to all ids in it.
fn cited(source: &Source) -> BTreeSet<String> {
    let comments = source.text.lines().filter_map(|line| line.split_once("//"));
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    let words = comments.flat_map(|(_, comment)| comment.split(is_separator));

    let mut ids = BTreeSet::new();
    for word in words {
        // A single id is treated as a range that ends where it begins.
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        if let (Some((kind, first)), Some((_, last))) = (parse_id(first), parse_id(last)) {
            ids.extend((first..=last).map(|number| format_id(kind, number)));
        }
    }
    ids
}

/// Splits an id such as `R21` into its letter and its number. Returns `None` if `word` is not an
/// id.
fn parse_id(word: &str) -> Option<(char, u32)> {
    let digits = word.strip_prefix(LETTERS)?;
    let is_number = (1..4).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    if !is_number {
        return None;
    }
    Some((word.chars().next()?, digits.parse().ok()?))
}

/// Formats an id as the tables spell it. The numbers of faults have at least two digits.
fn format_id(kind: char, number: u32) -> String {
    if matches!(kind, 'F' | 'H') { format!("{kind}{number:02}") } else { format!("{kind}{number}") }
}

#[test]
fn citations_are_found_only_in_comments_and_ranges_are_expanded() {
    let text = "let r = R9; // as R3 says (H4, R20-R22)\n//! F122, F2FS, R and well-known\n";
    let source = Source { path: "x.rs".to_owned(), text: text.to_owned() };

    let expected = ["F122", "H04", "R20", "R21", "R22", "R3"].map(str::to_owned);
    assert_eq!(cited(&source), expected.into());
}
