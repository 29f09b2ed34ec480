//! Rules that refuse a trivially weak password.
//!
//! A password is split into the fewest pieces that a guesser would try as a whole: common words,
//! names, years, sequences, rows of keys and repetitions. Any other character is a piece of its own.
//!
//! ```text
//! P@ssw0rd-qwerty-2026!  =  password, qwerty, 2026, !       refused
//! ```

use std::collections::BTreeSet;

/// OWASP's Authentication Cheat Sheet asks for this length where there is no second factor.
const CHARS_MIN: usize = 15;
const CHARS_MAX: usize = 256;
const PIECES_MIN: usize = 9;
const DISTINCT_CHARS_MIN: usize = 5;
/// Shorter patterns are frequent in random text.
const PATTERN_CHARS_MIN: usize = 3;

const WORDS: &str = "password passwort passwd passphrase pass word secret secure security admin \
    administrator operator root user guest login letmein welcome hello world change changeme default \
    test testing temp temporary example iloveyou love you forever trustno1 monkey dragon shadow \
    sunshine princess football baseball superman batman starwars whatever computer internet master \
    server cluster monitor monitoring status quorate uptime spring summer autumn winter please this \
    thisis the very super strong long new one two three four five six seven eight nine ten";
/// The rows of QWERTY, QWERTZ, AZERTY and ЙЦУКЕН, the columns of QWERTY, and the numeric keypad.
const KEY_ROWS: [&str; 10] = [
    "`1234567890=qwertyuiop[]\\asdfghjkl;'zxcvbnm/",
    "~!@#$%^&*()+",
    "qwertzuiopüasdfghjklöäyxcvbnm",
    "azertyuiopqsdfghjklmwxcvbn",
    "йцукенгшщзхъфывапролджэячсмитьбю",
    "1qaz2wsx3edc4rfv5tgb6yhn7ujm8ik9ol0p",
    "!qaz@wsx#edc$rfv%tgb^yhn&ujm",
    "qazwsxedcrfvtgbyhnujmikolp",
    "789456123",
    "147258369",
];
/// Letters, and the characters that commonly stand for them.
const LOOKALIKES: [(char, &str); 7] =
    [('a', "4@"), ('e', "3"), ('i', "1!"), ('l', "1"), ('o', "0"), ('s', "5$"), ('t', "7")];

/// Why `password` is refused, if it is. `names` are those of its operator and of the cluster.
pub(crate) fn weakness(password: &str, names: &[&str]) -> Option<String> {
    let password = super::normalized(password);
    if !(CHARS_MIN..=CHARS_MAX).contains(&password.chars().count()) {
        return Some(format!("a password has {CHARS_MIN} to {CHARS_MAX} characters"));
    }
    let text = folded(&password);
    let has_period = |period: usize| text.len() >= 2 * period && text.starts_with(&text[period..]);
    let names = names.iter().flat_map(|name| name.split(is_separator).chain([*name]));
    let words: Vec<_> = WORDS.split(' ').chain(names).map(folded).collect();
    let why = if BTreeSet::from_iter(&text).len() < DISTINCT_CHARS_MIN {
        "it has too few different characters"
    } else if (1..CHARS_MIN).any(has_period) {
        "it repeats one short part"
    } else if fewest_pieces(&text, &words) < PIECES_MIN {
        "it is mostly common words, sequences, rows of keys, or your name or the cluster's"
    } else {
        return None;
    };
    Some(format!("this password is easy to guess: {why}. Choose a few unrelated words"))
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || "-_.,".contains(character)
}

/// `text` in lower case, and without blanks and other separators.
fn folded(text: &str) -> Vec<char> {
    text.to_lowercase().chars().filter(|it| !is_separator(*it)).collect()
}

fn fewest_pieces(text: &[char], words: &[Vec<char>]) -> usize {
    // For each length, the fewest pieces that make up that much of the text.
    let mut fewest: Vec<usize> = (0..=text.len()).collect();
    for start in 0..text.len() {
        let rest = &text[start..];
        let repeated = (0..start).map(|earlier| {
            text[earlier..].iter().zip(rest).take_while(|(one, other)| one == other).count()
        });
        let mirrored = text[..start].iter().rev().zip(rest).take_while(|(a, b)| a == b).count();
        let longest = repeated.chain([mirrored, run(rest, 1)]).max().unwrap_or(0);
        // Two sequences in turns, as in `a1b2c3`.
        let interleaved = 2 * PATTERN_CHARS_MIN..=run(rest, 2);
        let words = words.iter().filter(|word| starts_with_variant_of(rest, word)).map(Vec::len);
        let is_year = matches!(rest, ['1', '9', '0'..='9', '0'..='9', ..])
            || matches!(rest, ['2', '0', '0'..='9', '0'..='9', ..]);
        let patterns = (PATTERN_CHARS_MIN..=longest).chain(interleaved);
        for length in patterns.chain(words).chain(is_year.then_some(4)).chain([1]) {
            fewest[start + length] = fewest[start + length].min(fewest[start] + 1);
        }
    }
    fewest[text.len()]
}

/// The length of the sequence with which `text` begins, where each character follows from the one
/// that is `stride` places before it: in one direction of the alphabet, or of a row of keys.
fn run(text: &[char], stride: usize) -> usize {
    let length = |follows: &dyn Fn(char, char) -> bool| {
        let steps = text.windows(stride + 1).take_while(|it| follows(it[0], it[stride]));
        (steps.count() + stride).min(text.len())
    };
    let both_ways = |is_next: &dyn Fn(char, char) -> bool| {
        length(is_next).max(length(&|one, other| is_next(other, one)))
    };
    let on_rows = KEY_ROWS.iter().map(|row| {
        both_ways(&|one, other| row.chars().skip_while(|key| *key != one).nth(1) == Some(other))
    });
    let in_alphabet = both_ways(&|one, other| u32::from(one) + 1 == u32::from(other));
    on_rows.fold(in_alphabet.max(length(&|one, other| one == other)), usize::max)
}

/// Whether `text` begins with `word`, forwards or backwards.
fn starts_with_variant_of(text: &[char], word: &[char]) -> bool {
    let stands_for = |(typed, letter): (&char, &char)| {
        typed == letter || LOOKALIKES.iter().any(|it| it.0 == *letter && it.1.contains(*typed))
    };
    text.len() >= word.len()
        && (text.iter().zip(word).all(stands_for)
            || text.iter().zip(word.iter().rev()).all(stands_for))
}
