//! Expands environment variables in a gatus configuration file. As in gatus, they are expanded in
//! the text before it is parsed (`parseAndValidateConfigBytes` in config/config.go, and Go's
//! `os.ExpandEnv`).
//!
//! Unlike gatus, this module does not treat an unset variable as empty, because the import seldom
//! runs in the environment of gatus. An unset variable stays in the text as a placeholder. If the
//! placeholder is the entire value of a secret, it becomes a reference to a secret file that is
//! named after the variable.

use std::collections::BTreeMap;

use quorate_settings::names::listed;
use quorate_settings::yaml_edit::YamlValue;

use super::conversion::Drafted;
use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};
use super::sources::Lookup;

/// `OPEN` and `CLOSE` enclose the name of an unset variable to form its placeholder. Both are
/// Unicode private-use characters.
const OPEN: char = '\u{10fffc}';
const CLOSE: char = '\u{10fffd}';
/// The gatus keys whose counterparts in quorate accept `{file: PATH}`.
const SECRETS: &str = "webhook-url token password access-token application-token user-key \
                       integration-key proxy-url headers";
/// The value of an environment variable is redacted from notes only if it has at least this many
/// bytes. A shorter value is too likely to occur by chance inside other words.
const HIDDEN_BYTES_MIN: usize = 6;

/// The variables that were expanded, with their values.
#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Returns `text` with `$NAME` and `${NAME}` expanded, and records the variables that were
    /// used.
    pub(super) fn expand(&mut self, text: &str, lookup: Lookup) -> String {
        let mut expanded = String::new();
        let mut rest = text;
        // Find the last `}` once, so that the loop can tell cheaply whether a `${` is closed.
        // Otherwise each unclosed `${` would cause a search to the end of the text.
        let last_brace = text.rfind('}');

        while let Some((before, after)) = rest.split_once('$') {
            expanded += before;

            let has_closing_brace = last_brace.is_some_and(|at| at > text.len() - after.len());
            let (reference, next) = split_reference(after, has_closing_brace);

            // gatus does not support `${NAME:-DEFAULT}`. A file with this syntax was probably run
            // through a preprocessor before gatus read it. So apply the default, as the
            // preprocessor would.
            let (name, default) = match reference.split_once(":-") {
                Some((name, default)) => (name, Some(default)),
                None => (reference, None),
            };
            let is_name =
                name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(is_in_name);
            let may_be_set = is_name && lookup == Lookup::ThisMachine;
            let value = if may_be_set { std::env::var(name).ok() } else { None };
            // As in the shell, `${NAME:-DEFAULT}` also yields the default if the variable is set
            // but empty.
            let value = value.filter(|it| !it.is_empty() || default.is_none());

            match (value, default) {
                (Some(value), _) => {
                    expanded += &value;
                    self.0.insert(name.to_owned(), value);
                }
                (None, Some(default)) => expanded += default,
                (None, None) if is_name => expanded += &format!("{OPEN}{name}{CLOSE}"),
                // Emit a literal `$` for `$$`, and for a `$` without a name after it. In the second
                // case, `split_reference` has consumed nothing, so the two lengths are equal.
                (None, None) if name == "$" || next.len() == after.len() => expanded.push('$'),
                // Other references, such as `$1` or `${}`, expand to nothing, as in Go.
                (None, None) => {}
            }
            rest = next;
        }

        expanded + rest
    }

    /// Returns a note that lists the environment variables that were expanded, or `None` if there
    /// are none.
    pub(super) fn note(&self) -> Option<String> {
        let names: Vec<_> = self.0.keys().map(String::as_str).collect();
        let advice = "to keep a secret out of cluster.yaml, unset its variable";
        (!names.is_empty())
            .then(|| format!("the file: taken from the environment: {}; {advice}", listed(&names)))
    }

    /// Hides the values of environment variables in `note`, because they may be secrets. Each value
    /// is replaced by `${NAME}`, and so is each placeholder for an unset variable.
    pub(super) fn redact_values(&self, note: &str) -> String {
        let mut note = note.replace(OPEN, "${").replace(CLOSE, "}");
        for (name, value) in self.0.iter().filter(|(_, value)| value.len() >= HIDDEN_BYTES_MIN) {
            note = note.replace(value, &format!("${{{name}}}"));
        }
        note
    }
}

/// Splits `text`, which follows a `$`, into the name of a variable and the rest, as Go does. For
/// example, `{A}b` gives `("A", "b")`. `has_closing_brace` says whether there is a `}` anywhere in
/// `text`.
fn split_reference(text: &str, has_closing_brace: bool) -> (&str, &str) {
    match text.as_bytes() {
        [b'{', ..] if has_closing_brace => text[1..].split_once('}').unwrap_or_default(),
        // As in the shell, a single special character or digit is a complete name, as in `$?` or
        // `$1`.
        [b'{' | b'*' | b'#' | b'$' | b'@' | b'!' | b'?' | b'-' | b'0'..=b'9', ..] => {
            text.split_at(1)
        }
        _ => text.split_at(text.find(|c: char| !is_in_name(c)).unwrap_or(text.len())),
    }
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Handles the unset environment variables in an imported entry. `source` is the original entry,
/// and `drafted` is its conversion.
///
/// If such a variable is the entire value of a secret, such as a token, it becomes a reference to a
/// secret file. Any other use of an unset variable is an error.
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

/// Adds to `missing` the names of the unset environment variables that `source` uses. A variable
/// that is the entire value of a secret is left out, because a secret file can replace it. `parent`
/// is the key of the node that contains `source`.
fn find_missing<'a>(source: &'a Foreign, parent: &str, missing: &mut Vec<&'a str>) {
    // Do not count an unset variable as missing if it is the whole value of a secret, because a
    // secret file can supply that value. These values are secrets:
    // - those of the keys in `SECRETS`;
    // - all headers;
    // - the `url` of gatus's `custom` provider, which becomes a webhook URL.
    let is_secret = is_among(&source.key, SECRETS)
        || parent == "headers"
        || (parent, &*source.key) == ("custom", "url");
    if is_secret && sole_placeholder_name(&source.value).is_some() {
        return;
    }

    // `OPEN` and `CLOSE` are the marker characters around the name of an unset variable. Extract
    // each such name from the key and the value.
    for part in source.key.split(OPEN).skip(1).chain(source.value.split(OPEN).skip(1)) {
        let name = part.split(CLOSE).next().unwrap_or_default();
        // More than 20 names would not fit into a note.
        if missing.len() < 20 && !missing.contains(&name) {
            missing.push(name);
        }
    }

    source.children.iter().for_each(|child| find_missing(child, &source.key, missing));
}

/// Replaces unset environment variables in `value` by references to secret files. Only a value that
/// consists of nothing but one variable's placeholder is replaced.
fn refer_to_files(value: &mut YamlValue, draft: &mut EntryDraft) {
    if let YamlValue::Table(entries) = value {
        entries.iter_mut().for_each(|(_, value)| refer_to_files(value, draft));
    } else if let YamlValue::Word(text) = value
        && let Some(name) = sole_placeholder_name(text)
    {
        *value = draft.secret_file(name, &format!("${name}, which is not set,"));
    }
}

/// Returns the name of the unset variable if `text` consists of exactly one placeholder.
pub(super) fn sole_placeholder_name(text: &str) -> Option<&str> {
    text.strip_circumfix(OPEN, CLOSE).filter(|name| !name.contains(OPEN))
}
