//! Heuristics that find credentials in a URL: its login, the tokens in its query, and its path.

use std::ops::Range;

use super::finder::is_sensitive;

/// A value in a URL's query is treated as a token if it has at least this length, whatever the
/// parameter's name.
const TOKEN_BYTES_MIN: usize = 16;
/// A URL path of at most this many lowercase letters, such as `/hook`, is easy to guess and is not
/// treated as a credential.
const WORD_BYTES_MAX: usize = 8;

/// Returns the byte ranges of the secrets in `url`: its `user:password`, and the tokens in its
/// query.
pub(super) fn in_url(url: &str) -> Vec<Range<usize>> {
    let Some(Range { start, end }) = authority(url) else { return Vec::new() };
    let host_at_sign = url[start..end].rfind('@').map(|at| start + at);
    let mut secrets = Vec::new();
    if let Some(login_end) = misread_login_end(url).or(host_at_sign) {
        secrets.push(start..login_end);
    }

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
