//! Heuristics that find credentials in a URL: its login, the keys in its path, the tokens in its
//! query, and its whole path.

use std::ops::Range;

use super::find_mask;
use super::finder::is_sensitive;
use crate::percent_encoding::percent_decoded;

/// A value in a URL's query is treated as a token if it has at least this length, whatever the
/// parameter's name. A shorter segment of a path is never treated as a key.
const TOKEN_BYTES_MIN: usize = 16;
/// The endings of the files on a site that people name with words.
const FILE_EXTENSIONS: [&str; 5] = [".css", ".html", ".js", ".pdf", ".php"];
/// A run of letters and digits of at least this length is too long for a word with a number.
const RUN_BYTES_MIN: usize = 20;
/// The lengths of the groups of hexadecimal digits in a UUID.
const UUID_GROUPS: [usize; 5] = [8, 4, 4, 4, 12];
/// A URL path of at most this many lowercase letters, such as `/hook`, is easy to guess and is not
/// treated as a credential.
const WORD_BYTES_MAX: usize = 8;

/// Returns the byte ranges of the secrets in `url`: its `user:password`, the keys in its path, and
/// the tokens in its query.
pub(super) fn in_url(url: &str) -> Vec<Range<usize>> {
    let Some(Range { start, end }) = authority(url) else { return Vec::new() };
    let host_at_sign = url[start..end].rfind('@').map(|at| start + at);
    let mut secrets = Vec::new();
    if let Some(login_end) = misread_login_end(url).or(host_at_sign) {
        secrets.push(start..login_end);
    }

    // A misread login extends into the path.
    let path_start = secrets.last().map_or(end, |login| login.end.max(end));
    let keys = keys_in_path(&url[path_start..]);
    secrets.extend(keys.into_iter().map(|key| path_start + key.start..path_start + key.end));

    let Some((_, query)) = url[end..].split_once('?') else { return secrets };
    let mut pair_start = url.len() - query.len();
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or(("", pair));
        let pair_end = pair_start + pair.len();
        if is_sensitive(name) || value.len() >= TOKEN_BYTES_MIN {
            secrets.push(pair_end - value.len()..pair_end);
        }
        pair_start = pair_end + 1;
    }

    secrets
}

/// Returns `path` with `…` in place of each segment that looks like a key.
pub fn without_keys(path: &str) -> String {
    let mut shown = path.to_owned();
    for key in keys_in_path(path).into_iter().rev() {
        shown.replace_range(key, "…");
    }
    shown
}

/// Returns the byte ranges of the segments of `path` that look like keys. A segment follows a
/// slash. A query or a fragment is not searched.
pub fn keys_in_path(path: &str) -> Vec<Range<usize>> {
    let path = path.split(['?', '#']).next().unwrap_or_default();
    // The URL may be part of a longer text, such as a description.
    let ends_segment = |c: char| c.is_whitespace() || "/\"".contains(c);

    let mut keys = Vec::new();
    for (slash, _) in path.match_indices('/') {
        let start = slash + 1;
        let segment = path[start..].split(ends_segment).next().unwrap_or_default();
        if is_key(&percent_decoded(segment)) {
            keys.push(start..start + segment.len());
        }
    }
    keys
}

/// Returns whether the secret at `range` of `value` is in the path of a URL. Only such a secret and
/// a login follow a slash, and a login ends before an `@`.
pub(super) fn is_in_path(value: &str, range: &Range<usize>) -> bool {
    value[..range.start].ends_with('/') && !value[range.end..].starts_with('@')
}

/// Returns whether a `segment` of a path looks generated, unlike a title such as
/// `2026-03-notes-on-ipv6` or a name such as `getServiceStatus`. The mask of a key is a key too.
fn is_key(segment: &str) -> bool {
    if segment.len() < TOKEN_BYTES_MIN {
        return false;
    }

    let runs: Vec<_> = segment.split(|c: char| !c.is_ascii_alphanumeric()).collect();
    let is_file = FILE_EXTENSIONS.iter().any(|extension| segment.ends_with(extension));
    find_mask(segment).is_some()
        || runs.windows(UUID_GROUPS.len()).any(is_uuid)
        || runs.iter().any(|run| is_long_code(run) && !(is_file && is_word_and_number(run)))
        || is_irregular(segment)
}

fn is_uuid(groups: &[&str]) -> bool {
    groups.iter().map(|group| group.len()).eq(UUID_GROUPS)
        && groups.concat().bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether a `run` of letters and digits is long, and is not written as words are.
fn is_long_code(run: &str) -> bool {
    let has_digit = run.contains(|c: char| c.is_ascii_digit());
    let has_lowercase = run.contains(|c: char| c.is_ascii_lowercase());
    run.len() >= RUN_BYTES_MIN && (has_digit || !has_lowercase)
}

/// Returns whether `run` has digits only at its end, as `Datenschutzerklaerung2026` has.
fn is_word_and_number(run: &str) -> bool {
    let word = run.trim_end_matches(|c: char| c.is_ascii_digit());
    word.len() > run.len() / 2 && word.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// Returns whether at least every fourth character of `segment` is a capital within a word, or a
/// change between letters and digits. In random Base64 or hexadecimal text, about every second is.
fn is_irregular(segment: &str) -> bool {
    let has_lowercase = segment.contains(|c: char| c.is_ascii_lowercase());
    let is_change = |pair: &&[u8]| {
        let is_inner_capital = has_lowercase && pair[1].is_ascii_uppercase();
        pair.iter().all(u8::is_ascii_alphanumeric)
            && (is_inner_capital || pair[0].is_ascii_digit() != pair[1].is_ascii_digit())
    };
    4 * segment.as_bytes().windows(2).filter(is_change).count() >= segment.len()
}

/// Returns the offset of an `@` in the path of `url` that is probably the end of a login.
///
/// In `http://admin:12/34@db/`, the password contains a slash. A URL parser therefore takes `admin`
/// for the host, and `/34@db/` for the path.
///
/// An `@` is assumed to really belong to the path in two cases:
///
/// - It directly follows a slash, as in `/@name`.
/// - The host has a dot and no port, as in `example.net/react@18`.
pub fn misread_login_end(url: &str) -> Option<usize> {
    let Range { start, end } = authority(url)?;
    let host = url[start..end].rsplit('@').next()?;
    let path = url[end..].split('?').next()?;
    let at = path.rfind('@').filter(|at| !path[..*at].ends_with('/'))?;
    (host.contains(':') || !host.contains('.')).then_some(end + at)
}

/// Returns the offset in `url` just past the slash or question mark that follows the host.
pub(super) fn path_start(url: &str) -> Option<usize> {
    Some(url.len().min(authority(url)?.end + 1))
}

pub(super) fn is_guessable_path(text: &str) -> bool {
    text.len() <= WORD_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Returns the byte range of the `user:password@host:port` part of `url`.
fn authority(url: &str) -> Option<Range<usize>> {
    let start = url.find("://")? + "://".len();
    Some(start..url[start..].find(['/', '?']).map_or(url.len(), |length| start + length))
}
