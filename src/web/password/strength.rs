//! Rules that reject trivially weak passwords.
//!
//! A password is split into as few pieces as possible, where a piece is something that an attacker
//! would guess as a whole: a common word, a name, a year, a sequence, a keyboard row or a
//! repetition. Any other character is a piece by itself. A password with fewer than `PIECES_MIN`
//! pieces is rejected.
//!
//! ```text
//! P@ssw0rd-qwerty-2026!  =  password, qwerty, 2026, !       refused
//! ```

use std::collections::BTreeSet;

/// The minimum password length. OWASP's Authentication Cheat Sheet recommends it for logins without
/// a second factor.
const CHARS_MIN: usize = 15;
const CHARS_MAX: usize = 256;
const PIECES_MIN: usize = 9;
const DISTINCT_CHARS_MIN: usize = 5;
/// The minimum length at which a sequence or repetition, such as `abc` or `aaa`, counts as a single
/// guessable piece of a password. Shorter patterns often occur by chance in random text.
const PATTERN_CHARS_MIN: usize = 3;

/// Common words in passwords, separated by spaces.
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
/// Letters, and the characters that are commonly substituted for them, as in `p@ssw0rd`.
const LOOKALIKES: [(char, &str); 7] =
    [('a', "4@"), ('e', "3"), ('i', "1!"), ('l', "1"), ('o', "0"), ('s', "5$"), ('t', "7")];

/// Returns the reason why `password` is too weak, or `None` if it is acceptable. `names` are the
/// names of the operator and of the cluster, which count as easily guessed words.
pub(crate) fn weakness(password: &str, names: &[&str]) -> Option<String> {
    let password = super::normalized(password);
    if !(CHARS_MIN..=CHARS_MAX).contains(&password.chars().count()) {
        return Some(format!("a password has {CHARS_MIN} to {CHARS_MAX} characters"));
    }

    let text = folded(&password);
    // Each name counts as a guessable word, and so does each of its parts. For example, the name
    // `kiwi-orchard` also adds the words `kiwi` and `orchard`.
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

/// Returns `text` in lower case, without whitespace and other separators.
fn folded(text: &str) -> Vec<char> {
    text.to_lowercase().chars().filter(|it| !is_separator(*it)).collect()
}

/// Returns whether `text` consists only of repetitions of its first `period` characters, with at
/// least two complete copies.
fn has_period(text: &[char], period: usize) -> bool {
    text.len() >= 2 * period && text.starts_with(&text[period..])
}

/// Returns the smallest number of pieces into which `text` can be split. A piece is a single
/// character, or a part that is easy to guess, such as one of `words` or a sequence like `abc`.
fn fewest_pieces(text: &[char], words: &[Vec<char>]) -> usize {
    // Dynamic programming: `fewest[n]` is the smallest number of pieces found so far for the first
    // `n` characters. At the start, each character is its own piece.
    let mut fewest: Vec<usize> = (0..=text.len()).collect();
    for start in 0..text.len() {
        for length in piece_lengths(text, start, words) {
            fewest[start + length] = fewest[start + length].min(fewest[start] + 1);
        }
    }
    fewest[text.len()]
}

/// Returns the possible lengths of a piece that begins at index `start` of `text`. A piece is a
/// part that an attacker would guess as a whole: a word, a year, a sequence, a repetition or a
/// single character.
fn piece_lengths(text: &[char], start: usize, words: &[Vec<char>]) -> Vec<usize> {
    let rest = &text[start..];
    // A single character always counts as a piece of the password, so the length 1 is always
    // possible.
    let mut lengths = vec![1];

    let longest_pattern = repetition_length(text, start).max(sequence_length(rest, 1));
    lengths.extend(PATTERN_CHARS_MIN..=longest_pattern);
    // Two interleaved sequences, as in `a1b2c3`, also count as one piece if each has at least
    // `PATTERN_CHARS_MIN` characters.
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

/// Returns how many characters of `text`, from index `start` on, repeat an earlier part (`abcabc`)
/// or mirror the preceding characters (`abccba`).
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

/// Returns the length of the longest `Sequence` at the start of `text`, running forwards or
/// backwards.
///
/// Each character is compared with the character `stride` places before it. For example, `abcd` is
/// a sequence with stride 1, and `a1b2c3` is a sequence with stride 2.
fn sequence_length(text: &[char], stride: usize) -> usize {
    let mut sequences = vec![Sequence::SameCharacter, Sequence::Alphabet];
    sequences.extend(KEY_ROWS.map(Sequence::KeyRow));
    let pairs = text.windows(stride + 1).map(|window| (window[0], window[stride]));

    // For each sequence, count how many pairs of characters at the start of `text` follow it, and
    // keep the highest count in `steps`. For example, `abcd` has three such pairs for the alphabet:
    // `ab`, `bc` and `cd`. Together, the pairs cover `steps + stride` characters.
    let mut steps = 0;
    for sequence in sequences {
        let forwards = pairs.clone().take_while(|&(a, b)| sequence.has_step(a, b)).count();
        let backwards = pairs.clone().take_while(|&(a, b)| sequence.has_step(b, a)).count();
        steps = steps.max(forwards).max(backwards);
    }

    (steps + stride).min(text.len())
}

/// An order of characters that an attacker is likely to try.
#[derive(Clone, Copy)]
enum Sequence {
    SameCharacter,
    Alphabet,
    KeyRow(&'static str),
}

impl Sequence {
    /// Returns whether `to` directly follows `from` in this sequence.
    fn has_step(self, from: char, to: char) -> bool {
        match self {
            Self::SameCharacter => from == to,
            Self::Alphabet => u32::from(from) + 1 == u32::from(to),
            Self::KeyRow(row) => row.chars().skip_while(|key| *key != from).nth(1) == Some(to),
        }
    }
}

/// Returns whether `text` begins with `word`, spelled forwards or backwards, and possibly with
/// lookalike characters.
fn starts_with_variant_of(text: &[char], word: &[char]) -> bool {
    if text.len() < word.len() {
        return false;
    }
    text.iter().zip(word).all(|(typed, letter)| stands_for(*typed, *letter))
        || text.iter().zip(word.iter().rev()).all(|(typed, letter)| stands_for(*typed, *letter))
}

/// Returns whether `typed` is `letter` or one of its `LOOKALIKES`.
fn stands_for(typed: char, letter: char) -> bool {
    typed == letter
        || LOOKALIKES
            .iter()
            .any(|(plain, lookalikes)| *plain == letter && lookalikes.contains(typed))
}
