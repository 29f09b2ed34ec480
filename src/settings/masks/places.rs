//! Which parts of a value are secret, according to the declaration of its key (N16). Masks, the
//! redaction of answers and the errors of the parser all ask here.

use std::ops::Range;

use crate::settings::known_keys::{self, Secrecy};
use crate::settings::locate::Step;
use crate::settings::yaml::YamlNode;

/// Headers whose value is none.
const PUBLIC_HEADERS: [&str; 6] =
    ["accept", "accept-language", "cache-control", "content-type", "host", "user-agent"];
/// A name or a request that contains one of these is taken to carry a credential.
const WORDS: [&str; 10] =
    ["pass", "pwd", "token", "secret", "key", "auth", "login", "sig", "cred", "community"];
/// A value in a query that is this long is taken for a token, whatever its name.
const TOKEN_BYTES_MIN: usize = 16;
/// A path of up to this many small letters, such as `/hook`, can be guessed and is no credential.
const WORD_BYTES_MAX: usize = 8;

/// What the key at the end of `path` declares. A key of a later release may be a secret. Outside
/// the sections that are masked, no key can be one.
pub(in crate::settings) fn secrecy_at(path: &[Step]) -> Secrecy {
    let keys: Vec<_> = path.iter().filter_map(key_of).collect();
    if keys.first().is_none_or(|section| !super::SECTIONS.contains(section)) {
        return Secrecy::Plain;
    }
    let declared = known_keys::of_cluster(&keys).map(|(key, below)| (key.secrecy, below));
    match declared {
        Some((Secrecy::Headers, [name])) if is_public_header(name) => Secrecy::Public,
        Some((Secrecy::Headers, [_])) => Secrecy::Whole,
        _ if keys.last() == Some(&"file") => Secrecy::Plain,
        Some((secrecy, _)) => secrecy,
        None => Secrecy::Whole,
    }
}

fn key_of(step: &Step) -> Option<&str> {
    match step {
        Step::Key(key) => Some(key),
        Step::Name(_) | Step::Item(_) => None,
    }
}

/// Whether the value of a header of this name is no secret.
pub fn is_public_header(name: &str) -> bool {
    PUBLIC_HEADERS.iter().any(|public| public.eq_ignore_ascii_case(name))
}

/// The parts of `value`, which is at `path` in `tree`, that are secret, in order.
pub(super) fn secrets_in(tree: &YamlNode, path: &[Step], value: &str) -> Vec<Range<usize>> {
    // These are shown everywhere, even if they look like a URL with a token.
    if let Some("name" | "expect" | "notify" | "needs") = path.iter().filter_map(key_of).nth(1) {
        return Vec::new();
    }
    let start = match secrecy_at(path) {
        Secrecy::Plain | Secrecy::Public => None,
        Secrecy::Whole | Secrecy::Headers => Some(0),
        Secrecy::IfSensitive => is_sensitive(value).then_some(0),
        Secrecy::UrlPath => path_start(value),
        Secrecy::UnguessableUrlPath => path_start(value).filter(|at| !is_word(&value[*at..])),
        Secrecy::Arguments => argument_start(previous_item(tree, path).unwrap_or_default(), value),
    };
    secrets_from(start, value)
}

/// All from `start` on, and the secrets of a URL before that.
fn secrets_from(start: Option<usize>, value: &str) -> Vec<Range<usize>> {
    let mut secrets = in_url(&value[..start.unwrap_or(value.len())]);
    secrets.extend(start.map(|start| start..value.len()));
    secrets.retain(|range| !range.is_empty());
    secrets
}

/// The secrets at and below `path`, for redaction.
pub(in crate::settings) fn all_at(tree: &YamlNode, path: &[Step]) -> Vec<String> {
    let below = |step| all_at(tree, &[path, &[step]].concat());
    match tree.at(path) {
        Some(YamlNode::Text(value)) => texts_of(value, secrets_in(tree, path, value)),
        Some(YamlNode::List(items)) => (0..items.len()).map(Step::Item).flat_map(below).collect(),
        Some(YamlNode::Table(entries)) => {
            entries.iter().map(|(key, _)| Step::Key(key.clone())).flat_map(below).collect()
        }
        _ => Vec::new(),
    }
}

/// The secrets in the words of a command, or in a URL, for redaction.
pub fn in_words(words: &[String]) -> Vec<String> {
    let previous = [""].into_iter().chain(words.iter().map(String::as_str));
    let secrets = |(previous, word): (&str, &String)| {
        texts_of(word, secrets_from(argument_start(previous, word), word))
    };
    previous.zip(words).flat_map(secrets).collect()
}

/// A program may print only the password of `user:password`, or the token of `Bearer token`.
fn texts_of(value: &str, secrets: Vec<Range<usize>>) -> Vec<String> {
    let mut texts = Vec::new();
    for range in secrets {
        let is_login = value[range.end..].starts_with('@');
        let secret = &value[range];
        let password = secret.split_once(':').filter(|_| is_login).map(|(_, password)| password);
        let parts = [Some(secret), password, secret.strip_prefix("Bearer ")];
        texts.extend(parts.into_iter().flatten().map(str::to_owned));
    }
    texts
}

/// `value`, which is at `path`, as an error may quote it. It is invalid, so it may be a whole
/// command line, or a login before a host.
pub(in crate::settings) fn quotable(tree: &YamlNode, path: &[Step], value: &str) -> String {
    const HIDDEN: &str = "<secret>";
    // It is usually a secret that was written in place of its path.
    if path.last().and_then(key_of) == Some("file") && !value.contains('/') {
        return HIDDEN.to_owned();
    }
    let mut secrets = texts_of(value, secrets_in(tree, path, value));
    secrets.extend(in_words(&value.split_whitespace().map(str::to_owned).collect::<Vec<_>>()));
    let login = value.rsplit_once('@').filter(|(login, _)| !login.contains("://"));
    secrets.extend(login.and_then(|(login, _)| Some(login.split_once(':')?.1.to_owned())));
    secrets.retain(|secret| !secret.is_empty());
    secrets.iter().fold(value.to_owned(), |text, secret| text.replace(secret, HIDDEN))
}

fn is_sensitive(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    WORDS.iter().any(|word| text.contains(word)) || text.contains("redacted-")
}

fn is_word(text: &str) -> bool {
    text.len() <= WORD_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_lowercase())
}

fn authority(url: &str) -> Option<Range<usize>> {
    let start = url.find("://")? + "://".len();
    Some(start..url[start..].find(['/', '?']).map_or(url.len(), |length| start + length))
}

fn path_start(url: &str) -> Option<usize> {
    Some(url.len().min(authority(url)?.end + 1))
}

fn previous_item<'a>(tree: &'a YamlNode, path: &[Step]) -> Option<&'a str> {
    let (Step::Item(index), list) = path.split_last()? else { return None };
    let previous = tree.at(list)?.at(&[Step::Item(index.checked_sub(1)?)])?;
    if let YamlNode::Text(text) = previous { Some(text) } else { None }
}

/// The value after `--password`, or in `--password=VALUE`, `PASSWORD=VALUE` and `X-Token: VALUE`.
fn argument_start(previous: &str, word: &str) -> Option<usize> {
    if previous.starts_with('-') && !previous.contains('=') && is_sensitive(previous) {
        return Some(0);
    }
    let end = word.find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c))?;
    let separator = ["=", ": "].into_iter().find(|it| word[end..].starts_with(it))?;
    is_sensitive(&word[..end]).then_some(end + separator.len())
}

/// The user and password of a URL, and the tokens in its query.
fn in_url(url: &str) -> Vec<Range<usize>> {
    let Some(Range { start, end }) = authority(url) else { return Vec::new() };
    let mut secrets = Vec::from_iter(url[start..end].rfind('@').map(|at| start..start + at));
    let Some((_, query)) = url[end..].split_once('?') else { return secrets };
    let mut next = url.len() - query.len();
    for pair in query.split('&') {
        let ((name, value), end) = (pair.split_once('=').unwrap_or(("", pair)), next + pair.len());
        if is_sensitive(name) || value.len() >= TOKEN_BYTES_MIN {
            secrets.push(end - value.len()..end);
        }
        next = end + 1;
    }
    secrets
}
