//! Recognizes a secret or a join token in the value of another flag or variable.
//!
//! systemd takes the rest of a line of the environment file as the value. If the secret shares a
//! line with another variable, it becomes part of that variable, and a message must not quote it.

use super::roll_call::SECRET_MIN;

/// The text that a message has in place of a value that may contain a secret.
pub const NOT_SHOWN: &str = "<not shown: may contain a secret>";

/// Returns `value`, or `NOT_SHOWN` if it may contain a secret.
pub fn shown(value: &str) -> &str {
    if is_possible_in(value) { NOT_SHOWN } else { value }
}

/// Returns whether `value` may contain a secret. A value is harmless if it is shorter than any
/// secret, or if it is one name, address or path that consists of such short parts.
///
/// The answer is often yes for a valid value, so it is no reason to reject one.
pub fn is_possible_in(value: &str) -> bool {
    let is_long = |text: &str| text.chars().count() >= SECRET_MIN;
    if value.contains(is_separator) || value.contains('=') {
        return is_long(value);
    }

    // A slash may be a character of Base64. So split at slashes only if the value is a path or has
    // a dot, which Base64 lacks.
    let has_slashes = value.starts_with('/') || value.contains('.');
    value.split(|it| matches!(it, '.' | ':') || (it == '/' && has_slashes)).any(is_long)
}

/// Returns whether `path` evidently contains another variable, a token or a generated secret. A
/// path may have spaces and long words, so this test is much narrower than `is_possible_in`.
pub fn is_evident_in(path: &str) -> bool {
    let is_labelled = |word: &str| {
        word.starts_with("qj1_") || (word.starts_with("QUORATE_") && word.contains('='))
    };
    // 16 random bytes are 32 hexadecimal digits, or 24 characters of Base64 with its padding.
    let is_generated = |word: &str| {
        let is_hex = word.len() >= 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hex || (word.len() >= 24 && word.ends_with('='))
    };

    path.split(is_separator).any(|word| is_labelled(word) || (word != path && is_generated(word)))
}

/// Returns the error message for the flag or variable `name`, if `is_evident_in` its path.
pub fn refusal(name: &str) -> String {
    format!(
        "{name} contains a secret, a token or another variable: give it only a path, and put each \
         variable on a line of its own"
    )
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || matches!(character, ',' | ';')
}
