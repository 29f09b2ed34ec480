//! Converts a list of URLs. Each line has a URL and perhaps a name, or only a host name.

use std::net::Ipv4Addr;

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;

/// What spreadsheets, Markdown, JSON and YAML put around a URL or a name.
const PUNCTUATION: [char; 16] =
    [' ', '\u{a0}', '\t', '"', '\'', '`', '“', '”', ',', ';', '|', '<', '>', '[', ']', ':'];
/// Longest text without a space or a quote in which URLs are looked for.
const WORD_BYTES_MAX: usize = 8192;

/// Whether most lines of `text` are entries.
pub(super) fn is_recognized(text: &str) -> bool {
    let lines = || text.lines().map(content).filter(|line| !line.is_empty());
    let entries = lines().filter(|line| line.contains("://") || is_host(unquoted(line))).count();
    entries > 0 && 2 * entries >= lines().count() && !has_settings(text)
}

/// Braces and keys belong to a file with more settings than a list has.
pub(super) fn has_settings(text: &str) -> bool {
    let mut starts = text.lines().filter_map(|line| content(line).split("://").next());
    starts.any(|start| ["{", "url:", "targets"].iter().any(|it| start.contains(it)))
}

pub(super) fn convert(text: &str, conversion: &mut Conversion) {
    for (number, line) in (1..).zip(text.lines()) {
        if split(content(line)).0.iter().any(|url| may_end_in_name(url, line)) {
            let why = "a comma or semicolon in its URL may begin a name: put the URL in quotes, \
                       or give the file a header such as `URL;Name`";
            conversion.leave_out("line", &number.to_string(), why);
        } else {
            convert_line(number, line, conversion);
        }
    }
}

/// Whether `url`, which is in `line`, could be a URL and the next cell of a table. A query often has
/// commas.
fn may_end_in_name(url: &str, line: &str) -> bool {
    let separators: &[char] = if url.contains('?') { &[';'] } else { &[',', ';'] };
    let is_enclosed =
        ['"', '\'', '`', '”', '>', ')'].iter().any(|it| line.contains(&format!("{url}{it}")));
    !is_enclosed && url.rsplit_once(separators).is_some_and(|(_, end)| is_words(end))
}

/// Whether `text` is more like a name than like the end of a URL.
pub(super) fn is_words(text: &str) -> bool {
    text.starts_with(char::is_alphabetic) && !text.contains(['=', '/', '%', '@'])
}

pub(super) fn convert_line(number: u64, line: &str, conversion: &mut Conversion) {
    if !content(line).is_empty() {
        convert_entry(number, content(line), "", &EntryDraft::default(), conversion);
    }
}

/// Adds a check with `options` for each URL in `text`, which is in the line `number`. Without a
/// `name`, the rest of that text is the name.
pub(super) fn convert_entry(
    number: u64,
    text: &str,
    name: &str,
    options: &EntryDraft,
    conversion: &mut Conversion,
) {
    let guessed = is_host(unquoted(text)).then(|| format!("https://{}", unquoted(text)));
    let (urls, rest) = match &guessed {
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
            if guessed.is_some() {
                check.note("it has no scheme, so it is requested by HTTPS");
            }
            if !name.is_empty() && !rest.is_empty() {
                check.lose("the text beside its URL; write a space in a URL as %20");
            }
            check
        });
        let given = [name, &rest].into_iter().find(|it| !it.is_empty() && urls.len() == 1);
        let name = given.map_or_else(|| name_of(url), str::to_owned);
        conversion.check_with_default_contacts(&name, &Foreign::default(), drafted, &[]);
    }
}

/// Whether `cell` is nothing but a host, URLs or a Markdown link.
pub(super) fn is_target(cell: &str) -> bool {
    let (urls, rest) = split(cell);
    let is_link = cell.starts_with('[') && cell.ends_with(')');
    is_host(cell) || (!urls.is_empty() && (rest.is_empty() || is_link))
}

/// `text` without spaces and a pair of quotes around it.
pub(super) fn unquoted(text: &str) -> &str {
    let inside = |[open, close]: [char; 2]| {
        text.trim().strip_prefix(open)?.strip_suffix(close).filter(|it| !it.contains(close))
    };
    [['"', '"'], ['\'', '\''], ['“', '”']].into_iter().find_map(inside).unwrap_or(text).trim()
}

/// A URL without its scheme, login and query, which may be secret.
pub(super) fn name_of(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |it| it.1).split(['?', '#']).next();
    let rest = rest.unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    [authority.rsplit('@').next().unwrap_or_default(), path.trim_end_matches('/')].concat()
}

/// `line` without a comment, a bullet, and quotes around it.
fn content(line: &str) -> &str {
    let starts_comment = |(at, _): &(usize, &str)| *at == 0 || line[..*at].ends_with([' ', '\t']);
    let line = &line[..line.match_indices('#').find(starts_comment).map_or(line.len(), |it| it.0)];
    let line = line.trim().trim_start_matches(['-', '*', '•']);
    if line.trim_matches(PUNCTUATION).is_empty() || line.starts_with("```") {
        ""
    } else {
        line.trim()
    }
}

fn is_host(line: &str) -> bool {
    let host = line.split(['/', ':']).next().unwrap_or_default();
    let is_label = |it: &str| !it.is_empty() && it.chars().all(|c| c.is_alphanumeric() || c == '-');
    // A date or a decimal number is no host.
    let has_domain = host.rsplit_once('.').is_some_and(|it| it.1.starts_with(char::is_alphabetic));
    (has_domain || host.parse::<Ipv4Addr>().is_ok())
        && host.split('.').all(is_label)
        && !line.contains(char::is_whitespace)
        && !line.contains("://")
}

fn is_too_long(line: &str) -> bool {
    line.split([' ', '\t', '"']).any(|word| word.len() > WORD_BYTES_MAX)
}

/// The URLs of `line`, and its other text.
fn split(line: &str) -> (Vec<&str>, String) {
    if is_too_long(line) {
        return (Vec::new(), String::new());
    }
    let mut urls = Vec::new();
    let mut name = String::new();
    let mut rest = line;
    while let Some(at) = rest.find("://") {
        let before = rest[..at].trim_end_matches(|c: char| c.is_ascii_alphanumeric());
        let closing = match before.chars().next_back() {
            Some('(') => ')',
            Some('\'') => '\'',
            _ => '>',
        };
        // Before its path, a URL has no comma or semicolon, except in a login.
        let url = &rest[before.len()..];
        let url = url.split(|c: char| c.is_whitespace() || c == closing || "\"`”|".contains(c));
        let url = { url }.next().unwrap_or_default().trim_end_matches([',', ';']);
        let authority = url.split_once("://").map_or("", |it| it.1);
        let authority = authority.split(['/', '?']).next().unwrap_or_default();
        let host = authority.rsplit('@').next().unwrap_or_default();
        let start = at + "://".len() + authority.len() - host.len() - before.len();
        let url = &url[..host.find([',', ';']).map_or(url.len(), |length| start + length)];
        name += before.trim_end_matches('(');
        rest = rest[before.len() + url.len()..].trim_start_matches(closing);
        urls.push(url);
    }
    name += rest;
    let name = name.trim_matches(|c| PUNCTUATION.contains(&c) || c == '-');
    // The number of an item is no name.
    let is_number = name.trim_end_matches(['.', ')']).parse::<u32>().is_ok();
    (urls, if is_number { "" } else { name }.to_owned())
}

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
