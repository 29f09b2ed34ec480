//! Converts a list of URLs. Each line has a URL and perhaps a name, or only a host name.

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;

/// What spreadsheets, Markdown, JSON and YAML put around a URL or a name.
const PUNCTUATION: [char; 16] =
    [' ', '\u{a0}', '\t', '"', '\'', '`', '“', '”', ',', ';', '|', '<', '>', '[', ']', ':'];

/// Whether most lines of `text` are entries. Braces and keys belong to a file with more settings.
pub(super) fn is_recognized(text: &str) -> bool {
    let lines = || text.lines().map(content).filter(|line| !line.is_empty());
    let entries = lines().filter(|line| line.contains("://") || is_host(line)).count();
    let has_settings = |line: &str| {
        ["{", "url:", "targets"]
            .iter()
            .any(|it| line.split("://").next().is_some_and(|start| start.contains(it)))
    };
    entries > 0 && 2 * entries >= lines().count() && !lines().any(has_settings)
}

pub(super) fn convert(text: &str, conversion: &mut Conversion) {
    for (index, line) in text.lines().map(content).enumerate().filter(|it| !it.1.is_empty()) {
        let (urls, name) = split(line);
        if is_host(line) {
            let drafted = check(&format!("https://{line}")).map(|mut check| {
                check.note("it has no scheme, so it is requested by HTTPS");
                check
            });
            conversion.check(&name_of(line), &Foreign::default(), drafted, &[]);
        } else if urls.is_empty() {
            conversion.leave_out("line", &(index + 1).to_string(), "it has no URL");
        }
        for url in &urls {
            let name = if name.is_empty() || urls.len() > 1 { &name_of(url) } else { &name };
            conversion.check(name, &Foreign::default(), check(url), &[]);
        }
    }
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
    host.contains('.')
        && host.split('.').all(is_label)
        && !line.contains([' ', '\t'])
        && !line.contains("://")
}

/// The URLs of `line`, and its other text.
fn split(line: &str) -> (Vec<&str>, String) {
    let (mut urls, mut name, mut rest) = (Vec::new(), String::new(), line);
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
