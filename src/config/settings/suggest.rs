//! Suggestions for misspelled words.

/// The entry of `known` that is most similar to `word`, if it is similar enough or begins with it.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = plain(word);
    let limit = (word.chars().count() / 3).clamp(1, 3);
    let begins = |other: &str| word.len() >= 3 && plain(other).starts_with(&word);
    let distances = known.into_iter().map(|other| (distance(&word, &plain(other)), other));
    distances.filter(|(far, other)| *far <= limit || begins(other)).min().map(|(_, other)| other)
}

/// Whether two words differ at most in their case, and in `-` for `_`.
pub fn is_same(word: &str, other: &str) -> bool {
    plain(word) == plain(other)
}

/// The entry of `known` that is `word`, apart from its case and `-` for `_`.
pub fn same_in<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    known.into_iter().find(|other| is_same(word, other))
}

/// The one of the `known` names that is `name`, or else differs from it only in case.
pub fn meant<'a>(name: &'a str, known: &[&'a str]) -> &'a str {
    let lower = name.to_lowercase();
    let mut similar =
        known.iter().filter(|it| it.len() == name.len() && it.to_lowercase() == lower);
    match (similar.next(), similar.next()) {
        (Some(only), None) => only,
        _ => name,
    }
}

pub(super) fn plain(word: &str) -> String {
    word.to_lowercase().replace('-', "_")
}

/// `, did you mean ...?` for the end of a message, or nothing.
pub fn did_you_mean(word: &str, known: &[&str]) -> String {
    nearest(word, known.iter().copied())
        .map_or(String::new(), |other| format!(", did you mean `{other}`?"))
}

/// Edit distance: letters that are added, dropped, replaced, or swapped with their neighbour.
fn distance(a: &str, b: &str) -> usize {
    let [a, b] = [a, b].map(|word| word.chars().take(64).collect::<Vec<_>>());
    let mut rows = vec![(0..=b.len()).collect::<Vec<_>>()];
    for (i, letter) in a.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, other) in b.iter().enumerate() {
            let replaced = rows[i][j] + usize::from(letter != other);
            let mut best = replaced.min(rows[i][j + 1] + 1).min(row[j] + 1);
            if i > 0 && j > 0 && *letter == b[j - 1] && a[i - 1] == *other {
                best = best.min(rows[i - 1][j - 1] + 1);
            }
            row.push(best);
        }
        rows.push(row);
    }
    rows[a.len()][b.len()]
}
