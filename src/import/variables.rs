//! Environment variables in a file of gatus. As there, they are expanded in the text before it is
//! parsed (`parseAndValidateConfigBytes` in config/config.go, and Go's `os.ExpandEnv`).
//!
//! One that is not set is not taken for empty, since the import seldom runs in the environment of
//! gatus. It stays in the text as a mark. If that is a whole secret, it becomes a file of its name.

use std::collections::BTreeMap;

use quorate_config::settings::names::listed;
use quorate_config::settings::yaml_edit::YamlValue;

use super::conversion::Drafted;
use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};

/// Characters for private use, which enclose the name of a variable that is not set.
const OPEN: char = '\u{10fffc}';
const CLOSE: char = '\u{10fffd}';
/// The keys of gatus whose counterparts take `{file: PATH}`.
const SECRETS: &str = "webhook-url token password access-token application-token user-key \
                       integration-key proxy-url headers";
/// Shorter values are too likely to be part of other words.
const HIDDEN_BYTES_MIN: usize = 6;

/// The variables that were expanded, with their values.
#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn expand(&mut self, text: &str) -> String {
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let mut expanded = String::new();
        let mut rest = text;
        let last_brace = text.rfind('}');
        while let Some((before, after)) = rest.split_once('$') {
            expanded += before;
            let is_closed = last_brace > Some(text.len() - after.len());
            let (name, next) = match after.as_bytes() {
                [b'{', ..] if is_closed => after[1..].split_once('}').unwrap_or_default(),
                [b'{' | b'*' | b'#' | b'$' | b'@' | b'!' | b'?' | b'-' | b'0'..=b'9', ..] => {
                    after.split_at(1)
                }
                _ => after.split_at(after.find(|c| !is_in_name(c)).unwrap_or(after.len())),
            };
            // gatus has no defaults, so a file with one is meant for a program that has.
            let (name, default) =
                name.split_once(":-").map_or((name, None), |it| (it.0, Some(it.1)));
            let is_name =
                name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(is_in_name);
            let value = is_name.then(|| std::env::var(name).ok()).flatten();
            match (value.filter(|it| !it.is_empty() || default.is_none()), default) {
                (Some(value), _) => {
                    expanded += &value;
                    self.0.insert(name.to_owned(), value);
                }
                (None, Some(default)) => expanded += default,
                (None, None) if is_name => expanded += &format!("{OPEN}{name}{CLOSE}"),
                (None, None) if name == "$" || next.len() == after.len() => expanded.push('$'),
                (None, None) => {}
            }
            rest = next;
        }
        expanded + rest
    }

    /// Which variables the output depends on.
    pub(super) fn note(&self) -> Option<String> {
        let names: Vec<_> = self.0.keys().map(String::as_str).collect();
        let advice = "to keep a secret out of cluster.yaml, unset its variable";
        (!names.is_empty())
            .then(|| format!("the file: taken from the environment: {}; {advice}", listed(&names)))
    }

    /// `note` with the names of variables in place of their marks and values.
    pub(super) fn hidden_in(&self, note: &str) -> String {
        let mut note = note.replace(OPEN, "${").replace(CLOSE, "}");
        for (name, value) in self.0.iter().filter(|(_, value)| value.len() >= HIDDEN_BYTES_MIN) {
            note = note.replace(value, &format!("${{{name}}}"));
        }
        note
    }
}

/// `drafted`, unless `source` needs a variable that is not set.
pub(super) fn resolved(source: &Foreign, drafted: Drafted) -> Drafted {
    let mut missing = Vec::new();
    find_missing(source, "", &mut missing);
    if !missing.is_empty() {
        return Err(format!("set {} in the environment, and import again", listed(&missing)));
    }
    let mut draft = drafted?;
    let mut entries = std::mem::take(&mut draft.entries);
    entries.iter_mut().for_each(|(_, value)| refer_to_files(value, &mut draft));
    Ok(EntryDraft { entries, ..draft })
}

fn find_missing<'a>(source: &'a Foreign, parent: &str, missing: &mut Vec<&'a str>) {
    let is_secret = is_among(&source.key, SECRETS)
        || parent == "headers"
        || (parent, &*source.key) == ("custom", "url");
    if is_secret && only_name(&source.value).is_some() {
        return;
    }
    for part in source.key.split(OPEN).skip(1).chain(source.value.split(OPEN).skip(1)) {
        let name = part.split(CLOSE).next().unwrap_or_default();
        // More would not fit into a note.
        if missing.len() < 20 && !missing.contains(&name) {
            missing.push(name);
        }
    }
    source.children.iter().for_each(|child| find_missing(child, &source.key, missing));
}

fn refer_to_files(value: &mut YamlValue, draft: &mut EntryDraft) {
    if let YamlValue::Table(entries) = value {
        entries.iter_mut().for_each(|(_, value)| refer_to_files(value, draft));
    } else if let YamlValue::Word(text) = value
        && let Some(name) = only_name(text)
    {
        *value = draft.secret_file(name, &format!("${name}, which is not set,"));
    }
}

/// The variable that `text` consists of.
pub(super) fn only_name(text: &str) -> Option<&str> {
    text.strip_prefix(OPEN)?.strip_suffix(CLOSE).filter(|name| !name.contains(OPEN))
}
