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
    let names = names.iter().flat_map(|name| name.split(is_separator).chain([*name]));
    let words: Vec<_> = WORDS.split(' ').chain(names).map(folded).collect();
    let why = if BTreeSet::from_iter(&text).len() < DISTINCT_CHARS_MIN {
        "it has too few different characters"
    } else if (1..CHARS_MIN).any(|period| has_period(&text, period)) {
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

/// Whether `text` only repeats its first `period` characters, and has them at least twice.
fn has_period(text: &[char], period: usize) -> bool {
    text.len() >= 2 * period && text.starts_with(&text[period..])
}

fn fewest_pieces(text: &[char], words: &[Vec<char>]) -> usize {
    // For each length, the fewest pieces that make up that much of the text.
    let mut fewest: Vec<usize> = (0..=text.len()).collect();
    for start in 0..text.len() {
        for length in piece_lengths(text, start, words) {
            fewest[start + length] = fewest[start + length].min(fewest[start] + 1);
        }
    }
    fewest[text.len()]
}

/// The lengths of all pieces that can begin at `start`.
fn piece_lengths(text: &[char], start: usize, words: &[Vec<char>]) -> Vec<usize> {
    let rest = &text[start..];
    let mut lengths = vec![1];
    let longest_pattern = repetition_length(text, start).max(sequence_length(rest, 1));
    lengths.extend(PATTERN_CHARS_MIN..=longest_pattern);
    // Two sequences in turns, as in `a1b2c3`.
    lengths.extend(2 * PATTERN_CHARS_MIN..=sequence_length(rest, 2));
    for word in words {
        if starts_with_variant_of(rest, word) {
            lengths.push(word.len());
        }
    }
    if starts_with_year(rest) {
        lengths.push(4);
    }
    lengths
}

/// How many characters from `start` on mirror those before them, or repeat an earlier part.
fn repetition_length(text: &[char], start: usize) -> usize {
    let (before, rest) = text.split_at(start);
    let mut longest = common_prefix_length(before.iter().rev(), rest);
    for earlier in 0..start {
        longest = longest.max(common_prefix_length(text[earlier..].iter(), rest));
    }
    longest
}

fn common_prefix_length<'a>(one: impl Iterator<Item = &'a char>, other: &[char]) -> usize {
    one.zip(other).take_while(|(a, b)| a == b).count()
}

fn starts_with_year(text: &[char]) -> bool {
    matches!(text, ['1', '9', '0'..='9', '0'..='9', ..] | ['2', '0', '0'..='9', '0'..='9', ..])
}

/// The length of the sequence with which `text` begins, where each character follows from the one
/// that is `stride` places before it: in one direction of the alphabet, or of a row of keys.
fn sequence_length(text: &[char], stride: usize) -> usize {
    let mut sequences = vec![Sequence::SameCharacter, Sequence::Alphabet];
    sequences.extend(KEY_ROWS.map(Sequence::KeyRow));
    let pairs = text.windows(stride + 1).map(|window| (window[0], window[stride]));
    let mut steps = 0;
    for sequence in sequences {
        let forwards = pairs.clone().take_while(|&(a, b)| sequence.has_step(a, b)).count();
        let backwards = pairs.clone().take_while(|&(a, b)| sequence.has_step(b, a)).count();
        steps = steps.max(forwards).max(backwards);
    }
    (steps + stride).min(text.len())
}

/// An order of characters that a guesser tries.
#[derive(Clone, Copy)]
enum Sequence {
    SameCharacter,
    Alphabet,
    KeyRow(&'static str),
}

impl Sequence {
    /// Whether `to` comes directly after `from`.
    fn has_step(self, from: char, to: char) -> bool {
        match self {
            Self::SameCharacter => from == to,
            Self::Alphabet => u32::from(from) + 1 == u32::from(to),
            Self::KeyRow(row) => row.chars().skip_while(|key| *key != from).nth(1) == Some(to),
        }
    }
}

/// Whether `text` begins with `word`, forwards or backwards.
fn starts_with_variant_of(text: &[char], word: &[char]) -> bool {
    if text.len() < word.len() {
        return false;
    }
    text.iter().zip(word).all(|(typed, letter)| stands_for(*typed, *letter))
        || text.iter().zip(word.iter().rev()).all(|(typed, letter)| stands_for(*typed, *letter))
}

fn stands_for(typed: char, letter: char) -> bool {
    typed == letter
        || LOOKALIKES
            .iter()
            .any(|(plain, lookalikes)| *plain == letter && lookalikes.contains(typed))
}
