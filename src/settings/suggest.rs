//! Suggestions for misspelled words.

/// Returns the entry of `known` that is most similar to `word`. Only entries that are within a
/// small edit distance of `word`, or that start with `word`, are considered.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = plain(word);
    // Allow one edit for every three letters, but at least one and at most three.
    let edits_max = (word.chars().count() / 3).clamp(1, 3);
    let is_abbreviation_of = |other: &str| word.len() >= 3 && plain(other).starts_with(&word);
    let distances = known.into_iter().map(|other| (distance(&word, &plain(other)), other));
    distances
        .filter(|(edits, other)| *edits <= edits_max || is_abbreviation_of(other))
        .min()
        .map(|(_, other)| other)
}

/// Returns whether two words are equal, ignoring case and treating `-` like `_`.
pub fn is_same(word: &str, other: &str) -> bool {
    plain(word) == plain(other)
}

/// Returns the entry of `known` that equals `word`, ignoring case and treating `-` like `_`.
pub fn same_in<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    known.into_iter().find(|other| is_same(word, other))
}

/// Corrects the case of `name` if exactly one of the `known` names matches it ignoring case.
/// Otherwise returns `name` unchanged.
pub fn meant<'a>(name: &'a str, known: &[&'a str]) -> &'a str {
    let lower = name.to_lowercase();
    let mut similar =
        known.iter().filter(|other| other.len() == name.len() && other.to_lowercase() == lower);
    match (similar.next(), similar.next()) {
        (Some(only), None) => only,
        _ => name,
    }
}

/// Normalizes `word` for comparison: lower case, with `_` in place of `-`.
pub(super) fn plain(word: &str) -> String {
    word.to_lowercase().replace('-', "_")
}

/// Returns `, did you mean ...?` to append to an error message, or an empty string if no `known`
/// word is similar.
pub fn did_you_mean(word: &str, known: &[&str]) -> String {
    nearest(word, known.iter().copied())
        .map_or(String::new(), |other| format!(", did you mean `{other}`?"))
}

/// Returns the edit distance between two words: the number of letters that have to be inserted,
/// deleted, replaced, or swapped with a neighbour. Only the first 64 letters are compared.
fn distance(a: &str, b: &str) -> usize {
    let start = |word: &str| word.chars().take(64).collect::<String>();
    strsim::osa_distance(&start(a), &start(b))
}
