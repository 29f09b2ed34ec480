//! Converts a list of URLs. Each line holds either a URL with an optional name, or just a host
//! name.

use std::net::Ipv4Addr;

use quorate_settings::cluster::hash;
use quorate_settings::masks;

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;

/// Characters that spreadsheets, Markdown, JSON and YAML put around a URL or a name.
const PUNCTUATION: [char; 16] =
    [' ', '\u{a0}', '\t', '"', '\'', '`', '“', '”', ',', ';', '|', '<', '>', '[', ']', ':'];
/// The length limit for a word, which is text without spaces or double quotes. A line with a longer
/// word is not searched for URLs.
const WORD_BYTES_MAX: usize = 8192;
/// How many hexadecimal digits of a hash stand in a name for the keys of a path.
const HASH_DIGITS: usize = 6;

/// Returns whether `text` looks like a list of URLs: at least half of its lines have a URL or a
/// host.
pub(super) fn is_recognized(text: &str) -> bool {
    let lines = || text.lines().map(content).filter(|line| !line.is_empty());
    let entries = lines().filter(|line| line.contains("://") || is_host(unquoted(line))).count();
    entries > 0 && 2 * entries >= lines().count() && !has_settings(text)
}

/// Returns whether `text` looks like a settings file rather than a plain list, because it contains
/// braces or keys such as `url:`.
pub(super) fn has_settings(text: &str) -> bool {
    let mut starts = text.lines().filter_map(|line| content(line).split("://").next());
    starts.any(|start| ["{", "url:", "targets"].iter().any(|it| start.contains(it)))
}

/// Adds the checks for all lines of `text`. A line is left out if it is unclear where its URL ends.
pub(super) fn convert(text: &str, conversion: &mut Conversion) {
    for (number, line) in (1..).zip(text.lines()) {
        let (urls, _) = split(content(line));
        if urls.iter().any(|url| may_end_in_name(url, line)) {
            let why = "a comma or semicolon in its URL may begin a name: put the URL in quotes, \
                       or give the file a header such as `URL;Name`";
            conversion.leave_out("line", &number.to_string(), why);
        } else {
            convert_line(number, line, conversion);
        }
    }
}

/// Whether the end of `url` may really be the name of the check, such as `Shop` in
/// `https://a/b,Shop`. The name would follow a comma or semicolon. Commas are common in queries, so
/// in a URL with a query only a semicolon counts. `line` is the line that contains `url`.
fn may_end_in_name(url: &str, line: &str) -> bool {
    let separators: &[char] = if url.contains('?') { &[';'] } else { &[',', ';'] };
    let is_enclosed =
        ['"', '\'', '`', '”', '>', ')'].iter().any(|it| line.contains(&format!("{url}{it}")));
    !is_enclosed && url.rsplit_once(separators).is_some_and(|(_, end)| looks_like_name(end))
}

/// Returns whether `text` looks more like a name than like the end of a URL.
pub(super) fn looks_like_name(text: &str) -> bool {
    text.starts_with(char::is_alphabetic) && !text.contains(['=', '/', '%', '@'])
}

/// Adds the checks for `line`, whose line number is `number`. A comment or an empty line is
/// skipped.
pub(super) fn convert_line(number: u64, line: &str, conversion: &mut Conversion) {
    if !content(line).is_empty() {
        convert_entry(number, content(line), "", &EntryDraft::default(), conversion);
    }
}

/// Adds a check with `options` for each URL in `text`. `number` is the line number for notes. If
/// `name` is empty, the text around the URL becomes the name of the check.
pub(super) fn convert_entry(
    number: u64,
    text: &str,
    name: &str,
    options: &EntryDraft,
    conversion: &mut Conversion,
) {
    // A bare host name is taken as an HTTPS URL.
    let guessed_url = is_host(unquoted(text)).then(|| format!("https://{}", unquoted(text)));
    let (urls, other_text) = match &guessed_url {
        Some(url) => (vec![url.as_str()], String::new()),
        None => split(text),
    };
    if urls.is_empty() {
        let why = if is_too_long(text) { "it is too long" } else { "it has no URL" };
        conversion.leave_out("line", &number.to_string(), why);
    }

    for url in &urls {
        let drafted = check(url).map(|mut check| {
            check.entries.extend(options.entries.iter().cloned());
            check.notes.extend(options.notes.iter().cloned());
            if guessed_url.is_some() {
                check.note("it has no scheme, so it is requested by HTTPS");
            }
            if !name.is_empty() && !other_text.is_empty() {
                check.note_lost("the text beside its URL; write a space in a URL as %20");
            }
            check
        });

        // A name applies only if there is a single URL. Otherwise each check is named after its
        // URL.
        let given_name = if name.is_empty() { other_text.as_str() } else { name };
        let name = if urls.len() == 1 && !given_name.is_empty() {
            given_name.to_owned()
        } else {
            name_of(url)
        };
        conversion.check_with_default_contacts(&name, &Foreign::default(), drafted, &[]);
    }
}

/// Returns whether `cell` contains only a host, one or more URLs, or a Markdown link.
pub(super) fn is_target(cell: &str) -> bool {
    let (urls, rest) = split(cell);
    let is_link = cell.starts_with('[') && cell.ends_with(')');
    is_host(cell) || (!urls.is_empty() && (rest.is_empty() || is_link))
}

/// Returns `text` without surrounding spaces, and without one pair of enclosing quotes.
pub(super) fn unquoted(text: &str) -> &str {
    let inside = |[open, close]: [char; 2]| {
        text.trim().strip_circumfix(open, close).filter(|it| !it.contains(close))
    };
    [['"', '"'], ['\'', '\''], ['“', '”']].into_iter().find_map(inside).unwrap_or(text).trim()
}

/// Derives the name of a check from `url`. Drops the scheme, and also the login, the query and
/// the keys in the path, which may be secret.
pub(super) fn name_of(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest).split(['?', '#']).next();
    let rest = rest.unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    let path = path.trim_end_matches('/');
    let shown = masks::without_keys(path);
    if shown == path {
        return [host, path].concat();
    }

    // URLs that differ only in their keys need different names.
    format!("{host}{shown} {}", &hash(path).to_string()[..HASH_DIGITS])
}

/// Returns `line` without its `#` comment and list bullet. The result is empty for a line that has
/// only punctuation, and for a Markdown code fence.
fn content(line: &str) -> &str {
    // A `#` inside a word is not a comment, because it may begin the fragment of a URL.
    let starts_comment = |at: &usize| *at == 0 || line[..*at].ends_with([' ', '\t']);
    let comment_start = line.match_indices('#').map(|(at, _)| at).find(starts_comment);
    let line = &line[..comment_start.unwrap_or(line.len())];
    let line = line.trim().trim_start_matches(['-', '*', '•']);

    if line.trim_matches(PUNCTUATION).is_empty() || line.starts_with("```") {
        ""
    } else {
        line.trim()
    }
}

/// Whether `line` is a domain name or an IPv4 address without a scheme. A port and a path may
/// follow.
fn is_host(line: &str) -> bool {
    let host = line.split(['/', ':']).next().unwrap_or_default();
    let is_label = |it: &str| !it.is_empty() && it.chars().all(|c| c.is_alphanumeric() || c == '-');
    // The last label must start with a letter, so that dates and decimal numbers do not match.
    let has_domain =
        host.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic));

    (has_domain || host.parse::<Ipv4Addr>().is_ok())
        && host.split('.').all(is_label)
        && !line.contains(char::is_whitespace)
        && !line.contains("://")
}

fn is_too_long(line: &str) -> bool {
    line.split([' ', '\t', '"']).any(|word| word.len() > WORD_BYTES_MAX)
}

/// Splits `line` into the URLs that it contains and the remaining text, which serves as a name.
fn split(line: &str) -> (Vec<&str>, String) {
    if is_too_long(line) {
        return (Vec::new(), String::new());
    }

    let mut urls = Vec::new();
    let mut name = String::new();
    let mut rest = line;
    while let Some(at) = rest.find("://") {
        // The URL may be enclosed in parentheses, in single quotes, or in angle brackets, as in
        // `<https://a.org>`. Choose the closing character by the character before the scheme, and
        // use `>` by default.
        let before = rest[..at].trim_end_matches(|c: char| c.is_ascii_alphanumeric());
        let closing = match before.chars().next_back() {
            Some('(') => ')',
            Some('\'') => '\'',
            _ => '>',
        };

        // The URL ends at white space, a quote, a bar or the closing character.
        let is_end = |c: char| c.is_whitespace() || c == closing || "\"`”|".contains(c);
        let url = rest[before.len()..].split(is_end).next().unwrap_or_default();
        let url = cut_at_separator_in_host(url.trim_end_matches([',', ';']));

        name += before.trim_end_matches('(');
        rest = rest[before.len() + url.len()..].trim_start_matches(closing);
        urls.push(url);
    }

    name += rest;
    let name = name.trim_matches(|c| PUNCTUATION.contains(&c) || c == '-');
    // The number of a list item, such as `1.`, is not a name.
    let is_number = name.trim_end_matches(['.', ')']).parse::<u32>().is_ok();
    (urls, if is_number { "" } else { name }.to_owned())
}

/// Cuts `url` at the first comma or semicolon in its host: `https://a.org,Shop` gives
/// `https://a.org`. A comma or semicolon in a `user:password@` part is allowed, and does not cut
/// the URL.
fn cut_at_separator_in_host(url: &str) -> &str {
    let Some((scheme, address)) = url.split_once("://") else { return url };
    let authority = address.split(['/', '?']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let host_start = scheme.len() + "://".len() + authority.len() - host.len();

    match host.find([',', ';']) {
        Some(length) => &url[..host_start + length],
        None => url,
    }
}

/// Converts `url` into a check, whose kind depends on the scheme.
fn check(url: &str) -> Drafted {
    let (scheme, address) = url.split_once("://").unwrap_or_default();
    let mut check = EntryDraft::default();
    match &*scheme.to_ascii_lowercase() {
        "http" | "https" => check.url("http", url),
        kind @ ("tcp" | "tls") => check.text(kind, address.trim_end_matches('/')),
        "ping" | "icmp" => check.text("ping", address.trim_end_matches('/')),
        other => return Err(format!("there is no check of type `{other}`; try `tcp://`")),
    };

    if address.split('?').next().is_some_and(|path| path.contains([',', ';'])) {
        check.note("what follows the comma or semicolon is taken as part of its URL");
    }
    Ok(check)
}
