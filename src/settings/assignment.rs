//! Conversion of `KEY=VALUE` command-line arguments into the entries of a YAML mapping.
//!
//! The declaration of each key decides whether its value becomes text, a number or a list. Values
//! are validated later, by the parser of the settings file.
//!
//! The conversion has two stages. First, `pairs` or `usual_pairs` splits the arguments into keys
//! and values, and gives each key its canonical name, which the code calls the "usual" name. Then
//! `set` or `parse` turns a dotted key such as `expect.status` into nested mappings, and converts
//! the value.

use super::keys::{Key, Mapping, Shape, ValueType};
use super::spelling::{self, other_names};
use super::yaml_edit::YamlValue;

/// The maximum number of parts in a dotted key. For example, `webhook.headers.X-Key.file` has four.
const DEPTH_MAX: usize = 4;

/// A table for guessing the key of an argument that has no `KEY=`, such as a bare URL. Each entry
/// is (substring, key). The first entry whose substring occurs in the argument supplies the key. An
/// entry is skipped if its key is not valid in the mapping being edited.
const IMPLIED: [(&str, &str); 9] = [
    ("://", "http"),
    ("://ntfy.", "ntfy"),
    ("ntfy.sh/", "ntfy"),
    ("hooks.slack.com/", "slack"),
    ("discord.com/api/webhooks/", "discord"),
    ("discordapp.com/api/webhooks/", "discord"),
    ("mailto:", "email"),
    (".", "address"),
    ("::", "address"),
];

/// Parses arguments like [`usual_pairs`], and also expands short forms where necessary.
///
/// A short form is a single value given in place of a mapping. For example, `expect=ok` is short
/// for `expect.body=ok`. A short form is expanded in two cases:
///
/// - The YAML file allows no short form for that mapping (its `shorthand` is `None`).
/// - Another argument, such as `expect.status=200`, sets a key of the same mapping.
pub fn pairs(
    mapping: &Mapping,
    words: &[String],
    kind: Option<&str>,
) -> Result<Vec<(String, String)>, String> {
    let mut pairs = usual_pairs(mapping, words, kind)?;
    let kind = pairs.iter().find_map(|(key, text)| kind_of(mapping, key, text)).or(kind);

    for at in 0..pairs.len() {
        let (key, text) = &pairs[at];
        let has_nested_keys = pairs.iter().any(|(other, _)| other.starts_with(&format!("{key}.")));
        if let Some(nested) = key_for_short_form(mapping, kind, key, text, has_nested_keys) {
            let expanded = (format!("{key}.{nested}"), text.clone());
            pairs[at] = expanded;
        }
    }

    Ok(pairs)
}

/// Expands the key of the short-form argument `key=text`, and returns the part to append to it. For
/// example, `expect=ok` is short for `expect.body=ok`, so the result is `body`. Returns `None` if
/// the argument needs no expansion.
///
/// `has_nested_keys` is true if another argument sets a key below `key`, such as `expect.status`.
fn key_for_short_form(
    mapping: &Mapping,
    kind: Option<&str>,
    key: &str,
    text: &str,
    has_nested_keys: bool,
) -> Option<&'static str> {
    let declared = declaration_of_last_part(mapping, key)?;
    let inner = declared.mapping?;

    let is_scalar = !text.is_empty() && !text.starts_with(['{', '[']);
    let can_stay_short = inner.shorthand.is_some() && !has_nested_keys;
    if !is_scalar || can_stay_short {
        return None;
    }

    let is_program = text.starts_with('/') && inner.has("command");
    let main = if is_program { "command" } else { spelling::main_key(inner, text)? };

    // In an HTTP check, `expect=200` means the status and not the text of the body.
    let is_status = declared.name == "expect"
        && kind.is_none_or(|it| it == "http")
        && spelling::is_status(text);
    Some(if is_status { "status" } else { main })
}

/// Parses the command-line arguments `words` into (key, value) pairs for `mapping`, and replaces
/// aliases of keys by their canonical names.
///
/// If the arguments change an existing check or contact, `kind` is its kind, such as `http`.
pub fn usual_pairs(
    mapping: &Mapping,
    words: &[String],
    kind: Option<&str>,
) -> Result<Vec<(String, String)>, String> {
    let mut pairs = split_all(mapping, words)?;

    // `kind` is the kind that the check or contact had before this edit. An argument can change it:
    // for example, `tcp=...` turns a check into a TCP check.
    let selected_kind =
        pairs.iter().find_map(|(key, text)| kind_of(mapping, &usual(mapping, None, key), text));
    let kind = selected_kind.or(kind);

    for (key, text) in &mut pairs {
        normalize(mapping, kind, key, text);

        // Reject conditions in the syntax of gatus, another monitoring tool.
        if ["[STATUS]", "[BODY]", "[RESPONSE_TIME]"].iter().any(|it| text.starts_with(it)) {
            return Err(format!(
                "{key} is a condition of gatus: write expect.status=200 and so on"
            ));
        }
    }

    Ok(pairs)
}

/// Splits the arguments `words` into (key, value) pairs.
///
/// An IP address may be followed by the options `dev` and `label`, as in keepalived.conf and ip(8).
/// These options become part of the address's value. Both `dev eth0` and `dev=eth0` are accepted.
fn split_all(mapping: &Mapping, words: &[String]) -> Result<Vec<(String, String)>, String> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    let mut words = words.iter();

    while let Some(word) = words.next() {
        let (option, attached_value) = match word.split_once('=') {
            Some((option, value)) => (option, Some(value)),
            None => (word.as_str(), None),
        };

        if ["dev", "label"].contains(&option)
            && let Some((previous_key, address)) = pairs.last_mut()
            && usual(mapping, None, previous_key) == "address"
            && let Some(value) = attached_value.or_else(|| words.next().map(String::as_str))
        {
            *address = format!("{address} {option} {value}");
        } else {
            pairs.push(split(mapping, word)?);
        }
    }

    Ok(pairs)
}

/// Rewrites the argument `key=text` in its canonical form.
fn normalize(mapping: &Mapping, kind: Option<&str>, key: &mut String, text: &mut String) {
    let canonical = usual(mapping, kind, key);

    // Some aliases also change the value. For example, the alias `https` adds a missing scheme.
    let is_alias = !canonical.ends_with(key.as_str());
    let last_part = key.rsplit('.').next().unwrap_or(key.as_str());
    if is_alias && let Some(converted) = other_names::usual_value(last_part, text) {
        *text = converted;
    }
    *key = canonical;

    // Accept a header in curl's syntax: `headers=Name: value` becomes `headers.Name=value`.
    if key.ends_with("headers")
        && !text.starts_with(['{', '['])
        && let Some((name, value)) = text.split_once(':')
    {
        *key = format!("{key}.{name}");
        *text = value.trim().to_owned();
    }
}

/// Returns the kind of check or contact that the argument `key=text` selects, if any. For example,
/// `tcp=db:5432` selects `tcp`. A boolean value selects no kind: `tls=true` is only an option of a
/// `tcp` check.
pub(super) fn kind_of(mapping: &Mapping, key: &str, text: &str) -> Option<&'static str> {
    let is_boolean = ["true", "false", "yes", "no", "on", "off"].contains(&&*text.to_lowercase());
    if text.is_empty() || (is_boolean && !key.contains('.')) {
        return None;
    }

    let mut kinds = mapping.kinds.iter().map(|kind| kind.key.name);
    kinds.find(|kind| Some(*kind) == key.split('.').next())
}

/// Splits one argument into its key and value. Two forms may omit the `=`. The bare name of a
/// boolean key sets that key to true. A bare value, such as a URL, gets its key from the table
/// `IMPLIED`.
fn split(mapping: &Mapping, word: &str) -> Result<(String, String), String> {
    // An `=` that follows `://` is part of a URL, and does not end a key.
    let pair = word.split_once('=').filter(|(key, _)| !key.is_empty() && !key.contains("://"));
    if let Some((key, text)) = pair {
        return Ok((key.trim().to_owned(), text.to_owned()));
    }

    let key = usual(mapping, None, word);
    if let Some(declared) = declaration_of_last_part(mapping, &key) {
        if declared.value == ValueType::Switch {
            return Ok((word.to_owned(), "true".into()));
        }
        return Err(format!("{word} has no value: write {word}=VALUE, without spaces"));
    }

    let implied = IMPLIED.iter().find(|(part, key)| word.contains(part) && mapping.has(key));
    if let Some((_, key)) = implied {
        return Ok(((*key).to_owned(), word.to_owned()));
    }

    // The error message suggests keys. For a check or a contact, these are the keys that select its
    // kind, such as `http` and `tcp`. For a mapping without kinds, they are all its keys.
    let kinds: Vec<_> = mapping.kinds.iter().map(|kind| kind.key.name).collect();
    let suggestions = if kinds.is_empty() { mapping.names() } else { kinds };
    let keys = suggestions.join(", ");
    Err(format!("{word} is not KEY=VALUE: put a key before it, such as {keys}"))
}

/// Returns the dotted `key` with every alias in it replaced by the canonical name.
pub(super) fn usual(mapping: &Mapping, kind: Option<&str>, key: &str) -> String {
    let (name, rest) = key.split_once('.').unwrap_or((key, ""));
    let first = other_names::usual(mapping, kind, name).unwrap_or_else(|| name.to_owned());
    if !key.contains('.') {
        return first;
    }

    let inner = declaration(mapping, &first).and_then(|(key, _)| key.mapping);
    match inner {
        Some(inner) => format!("{first}.{}", usual(inner, None, rest)),
        None => format!("{first}.{rest}"),
    }
}

/// Adds the argument `key=text` to `entries`, creating a nested mapping for each dot in `key`.
///
/// The error message has no subject (for example "is given twice"), so the caller has to prefix the
/// key.
pub fn set(
    mapping: &Mapping,
    mut entries: &mut Vec<(String, YamlValue)>,
    key: &str,
    text: &str,
) -> Result<(), &'static str> {
    const TWICE: &str = "is given twice";

    let (mut parents, value) = parse(mapping, key, text)?;
    let last = parents.pop().unwrap_or(key);

    // Descend to the innermost mapping, and create the mappings that are missing on the way.
    for parent in parents {
        let index = entries.iter().position(|(name, _)| name == parent).unwrap_or_else(|| {
            entries.push((parent.to_owned(), YamlValue::Table(Vec::new())));
            entries.len() - 1
        });
        let (_, child) = &mut entries[index];
        let YamlValue::Table(inner) = child else { return Err(TWICE) };
        entries = inner;
    }

    if entries.iter().any(|(name, _)| name == last) {
        return Err(TWICE);
    }
    entries.push((last.to_owned(), value));
    Ok(())
}

/// Splits the dotted `key` into a path of nested keys, and converts `text` to the type that is
/// declared for that key.
pub fn parse<'a>(
    mapping: &Mapping,
    key: &'a str,
    text: &str,
) -> Result<(Vec<&'a str>, YamlValue), &'static str> {
    let Some((declared, depth)) = declaration(mapping, key) else {
        // An unknown key is kept, so that the parser of the settings file can report it.
        let guessed = collection(text).unwrap_or_else(|| item(ValueType::Scalar, text));
        return Ok((key.splitn(DEPTH_MAX, '.').collect(), guessed));
    };

    // A key of type `Scalar` has at most one level of names below it. Such a name may itself
    // contain dots, for example if it is a JSON pointer. So the rest of `key` is kept as one name
    // and is not split further.
    let parts = if declared.value == ValueType::Scalar { depth + 1 } else { DEPTH_MAX };
    let path: Vec<&str> = key.splitn(parts, '.').collect();

    let converted = if path.len() == depth {
        value(declared, text)?
    } else if declared.name == "env" {
        // The value of a variable is text, even if it looks like a list.
        item(declared.value, text)
    } else {
        // The dotted key continues below the declared key. For example, `headers` is declared, but
        // `headers.X-Key` is not.
        collection(text).unwrap_or_else(|| item(declared.value, text))
    };
    Ok((path, converted))
}

/// Follows the dotted `path` as far as its keys are declared. Returns the declaration of the last
/// key reached, and that key's depth. For example, `headers.X-Key` gives the declaration of
/// `headers` at depth 1.
fn declaration(mapping: &Mapping, path: &str) -> Option<(&'static Key, usize)> {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let key = mapping.get(name)?;
    let inner = key.mapping.and_then(|inner| declaration(inner, rest));
    Some(inner.map_or((key, 1), |(key, depth)| (key, depth + 1)))
}

/// Returns the declaration of the key that the dotted `path` ends with, if that key is known.
fn declaration_of_last_part(mapping: &Mapping, path: &str) -> Option<&'static Key> {
    let (key, _) = declaration(mapping, path)?;
    path.ends_with(key.name).then_some(key)
}

/// Converts `text` to a YAML value of the type and shape that `key` declares.
fn value(key: &Key, text: &str) -> Result<YamlValue, &'static str> {
    if key.value != ValueType::Verbatim
        && let Some(value) = collection(text)
    {
        return Ok(value);
    }

    if key.value == ValueType::Command {
        return command(text);
    }

    // `expect=200` can mean an HTTP status or a text to search for, depending on the kind of check.
    // The meaning is decided later, so keep the value as a plain scalar.
    if key.name == "expect" && key.mapping.is_some() && spelling::is_status(text) {
        return Ok(item(ValueType::Scalar, text));
    }

    // If the key takes a list, split `text` at commas. A keyword such as `off` is the exception: it
    // stays a single word, and does not become a list.
    if key.shape == Shape::List && !key.words.contains(&text) {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        return Ok(YamlValue::List(parts.map(|part| item(key.value, part)).collect()));
    }

    Ok(item(key.value, text))
}

/// Splits the command line `text` at whitespace. Fails if it relies on a shell.
fn command(text: &str) -> Result<YamlValue, &'static str> {
    const SHELL_SYNTAX: [&str; 7] = ["|", "||", "&&", ">", ">>", "2>&1", ">/dev/null"];

    if text.contains(['"', '\'']) {
        return Err("is split at spaces, not by a shell: write [PROGRAM, \"ARGUMENT\"]");
    }
    if text.split_whitespace().any(|word| SHELL_SYNTAX.contains(&word)) {
        return Err("is run without a shell: put the command into a script, and name the script");
    }

    let words = text.split_whitespace().map(|word| item(ValueType::Command, word));
    Ok(YamlValue::List(words.collect()))
}

/// Parses `text` as a YAML list or mapping if it starts with `[` or `{`. Returns `None` for other
/// text and for invalid YAML, such as the address `[::1]:22`.
fn collection(text: &str) -> Option<YamlValue> {
    if text.starts_with(['[', '{']) { YamlValue::parse(text) } else { None }
}

/// Converts `text` to a YAML integer or boolean if it looks like one and the type `value` allows
/// that. Otherwise the result is a string.
fn item(value: ValueType, text: &str) -> YamlValue {
    let is_text = matches!(value, ValueType::Text | ValueType::Verbatim | ValueType::Command);
    // A number with a leading zero or a sign, such as `007`, stays a string.
    match (text.parse::<u64>(), text.parse()) {
        (Ok(number), _) if !is_text && number.to_string() == text => YamlValue::Whole(number),
        (_, Ok(is_on)) if !is_text => YamlValue::Switch(is_on),
        _ => YamlValue::Word(text.to_owned()),
    }
}
