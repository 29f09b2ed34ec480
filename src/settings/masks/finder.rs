//! Finds the secrets in a value, according to the `Secrecy` that its key declares.
//!
//! The main entry point is `SecretFinder::secrets_in`, which takes a value and its position in a
//! file. It works in three steps:
//!
//! - `secrecy_at` looks up the `Secrecy` for that position.
//! - `in_value` turns the `Secrecy` into the offset at which the secret part of the value starts.
//! - `secrets_from` returns that part, together with any URL credentials before it.
//!
//! The result is a list of byte ranges. The masking code replaces these ranges in the file, and
//! relies on their ascending order. To redact other text, such as a program's output, `texts_of`
//! converts the ranges to the strings to search for.
//!
//! Three variants of `Secrecy` mean that a value is not a secret. They differ as follows:
//!
//! | variant | credentials in a URL | may be given as `{file: PATH}` |
//! |---|---|---|
//! | `Shown` | are shown | no |
//! | `Plain` | are masked | no |
//! | `Public` | are masked | yes |
//!
//! A `Public` key also makes its mapping count as one that declares secrets (`Key::has_secrets`).

use std::ops::Range;

use super::arguments::{in_argument, in_words};
use super::urls::{in_url, is_guessable_path, path_start};
use crate::keys::{Key, Mapping, Secrecy};
use crate::spans::Step;
use crate::yaml::YamlNode;

/// The placeholder that replaces a secret in a message.
pub(super) const HIDDEN: &str = "<secret>";
/// Headers whose value is not secret.
const PUBLIC_HEADERS: [&str; 6] =
    ["accept", "accept-language", "cache-control", "content-type", "host", "user-agent"];
/// Words that suggest a credential if they occur in a name or in the text of a request.
const SENSITIVE_WORDS: [&str; 10] =
    ["pass", "pwd", "token", "secret", "key", "auth", "login", "sig", "cred", "community"];

/// Finds the secrets in the parsed file `tree`. `top` declares the file's top-level keys.
#[derive(Clone, Copy)]
pub(crate) struct SecretFinder<'a> {
    pub(crate) top: &'a Mapping,
    pub(crate) tree: &'a YamlNode,
}

impl SecretFinder<'_> {
    /// Returns the secret byte ranges of `value`, in ascending order. `path` is the position of
    /// `value` in the file.
    pub(super) fn secrets_in(self, path: &[Step], value: &str) -> Vec<Range<usize>> {
        let secrecy = secrecy_at(self.top, path);
        // Whether a command argument is secret depends on the arguments before it, such as
        // `--password`. `in_value` would not see those.
        if secrecy == Secrecy::Arguments {
            return in_argument(&previous_items(self.tree, path), value);
        }
        in_value(secrecy, value)
    }

    /// Returns all secrets at and below `path`, for redaction.
    pub(crate) fn all_at(self, path: &[Step]) -> Vec<String> {
        let below = |step| self.all_at(&[path, &[step]].concat());
        match self.tree.at(path) {
            Some(YamlNode::Text(value)) => texts_of(value, self.secrets_in(path, value)),
            Some(YamlNode::List(items)) => {
                (0..items.len()).map(Step::Item).flat_map(below).collect()
            }
            Some(YamlNode::Table(entries)) => {
                entries.iter().map(|(key, _)| Step::Key(key.clone())).flat_map(below).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns `value` with its secrets hidden, so that an error message can quote it. `path` is
    /// the value's position in the file.
    ///
    /// The value may be invalid, in which case the key's declared `Secrecy` can miss a secret. So
    /// this also hides anything that looks like a credential in a command line or in
    /// `user:password@host`.
    pub(crate) fn quotable(self, path: &[Step], value: &str) -> String {
        // If the path in `{file: PATH}` has no slash, the user has probably written the secret
        // itself there by mistake. So hide it.
        if path.last().and_then(key_of) == Some("file") && !value.contains('/') {
            return HIDDEN.to_owned();
        }

        let mut secrets = texts_of(value, self.secrets_in(path, value));
        let words: Vec<_> = value.split_whitespace().map(str::to_owned).collect();
        secrets.extend(in_words(&words));

        if let Some((login, _)) = value.rsplit_once('@')
            && !login.contains("://")
            && let Some((_, password)) = login.split_once(':')
        {
            secrets.push(password.to_owned());
        }

        secrets.retain(|secret| !secret.is_empty());
        secrets.iter().fold(value.to_owned(), |text, secret| text.replace(secret, HIDDEN))
    }
}

/// Returns whether `path` is below a top-level key that can hold secrets.
pub(crate) fn is_in_secret_section(top: &Mapping, path: &[Step]) -> bool {
    path.first().and_then(key_of).and_then(|name| top.get(name)).is_some_and(Key::has_secrets)
}

/// Returns the declared `Secrecy` of the value at `path`.
///
/// In a mapping that declares any secrets, the value of an unknown key is treated as entirely
/// secret, because a later release may store a secret there.
pub(crate) fn secrecy_at(top: &Mapping, path: &[Step]) -> Secrecy {
    if !is_in_secret_section(top, path) {
        return Secrecy::Plain;
    }

    // Follow the path down through the key declarations, as long as the nested mapping declares
    // secrets. Afterwards, `key` is the last declaration reached, or `None` if a key was unknown.
    // `below` is the part of the path that was not followed.
    let names: Vec<_> = path.iter().filter_map(key_of).collect();
    let mut key = top.get(names[0]);
    let mut below = &names[1..];
    while let (Some(mapping), [name, rest @ ..]) = (key.and_then(|key| key.mapping), below)
        && mapping.has_secrets
    {
        key = mapping.get(name);
        below = rest;
    }

    // The order of the arms matters. A key named `file` normally holds a path, which is not secret.
    // But an HTTP header named `file` is secret, so the arms for headers must come first.
    match (key.map(|key| key.secrecy), below) {
        // Nothing at or below a `Shown` key is masked.
        (Some(Secrecy::Shown), _) => Secrecy::Shown,
        // One level below a `Headers` key is the name of a header. The value is secret, unless the
        // header is one of `PUBLIC_HEADERS`.
        (Some(Secrecy::Headers), [name]) if is_public_header(name) => Secrecy::Public,
        (Some(Secrecy::Headers), [_]) => Secrecy::Whole,
        // In `{file: PATH}`, the file's content is secret, but the path is not. This arm must
        // precede the last one, which would mask the path as if it were the secret.
        _ if names.last() == Some(&"file") => Secrecy::Plain,
        // Use the declared `Secrecy`. `None` stands for an unknown key.
        (secrecy, _) => secrecy.unwrap_or(Secrecy::Whole),
    }
}

fn key_of(step: &Step) -> Option<&str> {
    match step {
        Step::Key(key) => Some(key),
        Step::Name(_) | Step::Item(_) => None,
    }
}

/// Returns whether `name` is an HTTP header whose value is not secret.
pub fn is_public_header(name: &str) -> bool {
    PUBLIC_HEADERS.iter().any(|public| public.eq_ignore_ascii_case(name))
}

/// Returns the byte ranges of `value` that are secret under `secrecy`, in ascending order.
///
/// This function sees only `value`. So for a command argument, it cannot tell that a preceding
/// option such as `--password` makes the argument secret. `secrets_in` handles that case.
pub(crate) fn in_value(secrecy: Secrecy, value: &str) -> Vec<Range<usize>> {
    // `start` is the offset from which the rest of the value is secret. If it is `None`, only the
    // credentials in a URL are secret.
    let start = match secrecy {
        Secrecy::Shown => return Vec::new(),
        Secrecy::Plain | Secrecy::Public => None,
        Secrecy::Whole | Secrecy::Headers => Some(0),
        Secrecy::IfSensitive => is_sensitive(value).then_some(0),
        Secrecy::UrlPath => path_start(value),
        Secrecy::UnguessableUrlPath => {
            path_start(value).filter(|at| !is_guessable_path(&value[*at..]))
        }
        Secrecy::Arguments => return in_argument(&[], value),
    };
    secrets_from(start, value)
}

/// Returns the secret byte ranges of `value`. Everything from the offset `start` on is secret, and
/// so are any URL credentials before it. If `start` is `None`, only URL credentials are secret.
pub(super) fn secrets_from(start: Option<usize>, value: &str) -> Vec<Range<usize>> {
    let mut secrets = in_url(&value[..start.unwrap_or(value.len())]);
    secrets.extend(start.map(|start| start..value.len()));
    secrets.retain(|range| !range.is_empty());
    secrets
}

/// Returns the secrets in the `contents` of a secret file, for redaction. The whole contents are
/// secret, except for the scheme and host of a URL.
pub fn in_secret_file(contents: &str) -> Vec<String> {
    let is_url = contents.starts_with("https://") || contents.starts_with("http://");
    let secrecy = if is_url { Secrecy::UrlPath } else { Secrecy::Whole };
    texts_of(contents, in_value(secrecy, contents))
}

/// Converts `secrets`, which are byte ranges within `value`, to the strings to redact.
///
/// A program may print only a part of a secret. So for `user:password` and `Bearer token`, the bare
/// password or token is returned too.
pub(super) fn texts_of(value: &str, secrets: Vec<Range<usize>>) -> Vec<String> {
    let mut texts = Vec::new();
    for range in secrets {
        // A secret that is followed by `@` is the `user:password` of a URL.
        let is_login = value[range.end..].starts_with('@');
        let secret = &value[range];
        texts.push(secret.to_owned());

        if is_login && let Some((_, password)) = secret.split_once(':') {
            texts.push(password.to_owned());
        }
        if let Some(token) = secret.strip_prefix("Bearer ") {
            texts.push(token.to_owned());
        }
    }
    texts
}

/// Returns whether `text` contains a word that suggests a credential, such as `token`. `text` is a
/// name, such as that of an option, or the content of a request.
pub fn is_sensitive(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    // `REDACTED-…` is the placeholder for a hidden secret. It counts as sensitive too, so that a
    // value is still recognized as secret after it has been hidden.
    SENSITIVE_WORDS.iter().any(|word| text.contains(word)) || text.contains("redacted-")
}

/// Returns the list items that precede the item at `path`. For a command, these are the preceding
/// arguments.
pub(super) fn previous_items<'a>(tree: &'a YamlNode, path: &[Step]) -> Vec<&'a str> {
    let Some((Step::Item(index), list)) = path.split_last() else { return Vec::new() };
    let Some(YamlNode::List(items)) = tree.at(list) else { return Vec::new() };
    let text = |item: &'a YamlNode| if let YamlNode::Text(text) = item { &**text } else { "" };
    items[..*index].iter().map(text).collect()
}
