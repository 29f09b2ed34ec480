//! `KEY=VALUE` arguments as the entries of a mapping. The declaration of each key decides whether
//! its value is text, a number or a list. The parser of the file decides whether it is valid.

use super::keys::{Key, Mapping, Shape, ValueType};
use super::spelling::{self, other_names};
use super::yaml_edit::YamlValue;

/// Most parts of a key, as in `webhook.headers.X-Key.file`.
const DEPTH_MAX: usize = 4;

/// Parts of a word without a key, and the key that each implies in a mapping that has it.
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

/// [`usual_pairs`], in which a short form is expanded if a new entry cannot have it as it is.
pub fn pairs(
    mapping: &Mapping,
    words: &[String],
    kind: Option<&str>,
) -> Result<Vec<(String, String)>, String> {
    let mut pairs = usual_pairs(mapping, words, kind)?;
    let kind = pairs.iter().find_map(|(key, text)| kind_of(mapping, key, text)).or(kind);
    for at in 0..pairs.len() {
        let (key, text) = &pairs[at];
        let Some(inner) = declaration(mapping, key).filter(|it| key.ends_with(it.0.name)) else {
            continue;
        };
        let has_others = pairs.iter().any(|(other, _)| other.starts_with(&format!("{key}.")));
        let main = inner.0.mapping.filter(|it| has_others || it.shorthand.is_none());
        let main = main.and_then(|it| match text.starts_with('/') && it.has("command") {
            true => Some("command"),
            false => spelling::main_key(it, text),
        });
        let is_scalar = !text.is_empty() && !text.starts_with(['{', '[']);
        if is_scalar && let Some(main) = main {
            let is_status = inner.0.name == "expect"
                && kind.is_none_or(|it| it == "http")
                && spelling::is_status(text);
            pairs[at].0 = format!("{key}.{}", if is_status { "status" } else { main });
        }
    }
    Ok(pairs)
}

/// The `words` of a command line as keys of `mapping`, by their usual names, with their values.
/// `kind` is that of the entry that they change.
pub fn usual_pairs(
    mapping: &Mapping,
    words: &[String],
    kind: Option<&str>,
) -> Result<Vec<(String, String)>, String> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        // As in keepalived.conf and for ip(8), these belong to the address before them.
        let (option, value) = word.split_once('=').map_or((&**word, None), |it| (it.0, Some(it.1)));
        if let Some((key, text)) = pairs.last_mut()
            && ["dev", "label"].contains(&option)
            && usual(mapping, None, key) == "address"
            && let Some(value) = value.or_else(|| words.next().map(String::as_str))
        {
            *text = format!("{text} {option} {value}");
        } else {
            pairs.push(split(mapping, word)?);
        }
    }
    let own =
        pairs.iter().find_map(|(key, text)| kind_of(mapping, &usual(mapping, None, key), text));
    let kind = own.or(kind);
    for (key, text) in &mut pairs {
        if let Some(other) = other_names::usual_value(key.rsplit('.').next().unwrap_or(key), text)
            && !usual(mapping, kind, key).ends_with(&*key)
        {
            *text = other;
        }
        *key = usual(mapping, kind, key);
        // As for curl.
        if key.ends_with("headers")
            && !text.starts_with(['{', '['])
            && let Some((name, value)) = text.split_once(':')
        {
            (*key, *text) = (format!("{key}.{name}"), value.trim().to_owned());
        }
        if ["[STATUS]", "[BODY]", "[RESPONSE_TIME]"].iter().any(|it| text.starts_with(it)) {
            return Err(format!(
                "{key} is a condition of gatus: write expect.status=200 and so on"
            ));
        }
    }
    Ok(pairs)
}

/// The kind that `key=text` selects. `tls=true` is an option of another kind.
pub(super) fn kind_of(mapping: &Mapping, key: &str, text: &str) -> Option<&'static str> {
    let is_option = ["true", "false", "yes", "no", "on", "off"].contains(&&*text.to_lowercase());
    if text.is_empty() || (is_option && !key.contains('.')) {
        return None;
    }
    let mut kinds = mapping.kinds.iter().map(|kind| kind.key.name);
    kinds.find(|kind| Some(*kind) == key.split('.').next())
}

fn split(mapping: &Mapping, word: &str) -> Result<(String, String), String> {
    let pair = word.split_once('=').filter(|(key, _)| !key.is_empty() && !key.contains("://"));
    if let Some((key, text)) = pair {
        return Ok((key.trim().to_owned(), text.to_owned()));
    }
    let key = usual(mapping, None, word);
    match declaration(mapping, &key).filter(|it| key.ends_with(it.0.name)) {
        Some((key, _)) if key.value == ValueType::Switch => Ok((word.to_owned(), "true".into())),
        Some(_) => Err(format!("{word} has no value: write {word}=VALUE, without spaces")),
        None => {
            let implied =
                IMPLIED.iter().find(|(part, key)| word.contains(part) && mapping.has(key));
            let kinds: Vec<_> = mapping.kinds.iter().map(|kind| kind.key.name).collect();
            let keys = if kinds.is_empty() { mapping.names() } else { kinds }.join(", ");
            let wrong = || format!("{word} is not KEY=VALUE: put a key before it, such as {keys}");
            implied.map(|(_, key)| ((*key).to_owned(), word.to_owned())).ok_or_else(wrong)
        }
    }
}

/// The dotted `key` with the usual name of each part.
pub(super) fn usual(mapping: &Mapping, kind: Option<&str>, key: &str) -> String {
    let (name, rest) = key.split_once('.').unwrap_or((key, ""));
    let first = other_names::usual(mapping, kind, name).unwrap_or_else(|| name.to_owned());
    let inner = declaration(mapping, &first).and_then(|(key, _)| key.mapping);
    match inner {
        _ if !key.contains('.') => first,
        Some(inner) => format!("{first}.{}", usual(inner, None, rest)),
        None => format!("{first}.{rest}"),
    }
}

/// Adds `key` of `mapping` to `entries`. Dots separate nested keys. An error continues a sentence
/// that begins with the key.
pub fn set(
    mapping: &Mapping,
    mut entries: &mut Vec<(String, YamlValue)>,
    key: &str,
    text: &str,
) -> Result<(), &'static str> {
    const TWICE: &str = "is given twice";
    let (mut owners, value) = parse(mapping, key, text)?;
    let last = owners.pop().unwrap_or(key);
    for owner in owners {
        let index = entries.iter().position(|(name, _)| name == owner).unwrap_or_else(|| {
            entries.push((owner.to_owned(), YamlValue::Table(Vec::new())));
            entries.len() - 1
        });
        let YamlValue::Table(inner) = &mut entries[index].1 else { return Err(TWICE) };
        entries = inner;
    }
    if entries.iter().any(|(name, _)| name == last) {
        return Err(TWICE);
    }
    entries.push((last.to_owned(), value));
    Ok(())
}

/// The nested keys that `key` consists of, and the value of the last one.
pub fn parse<'a>(
    mapping: &Mapping,
    key: &'a str,
    text: &str,
) -> Result<(Vec<&'a str>, YamlValue), &'static str> {
    let (declared, depth) = declaration(mapping, key).unzip();
    // The key of a scalar, such as a JSON pointer, may contain dots.
    let has_scalars = declared.is_some_and(|it| it.value == ValueType::Scalar);
    let parts = if has_scalars && let Some(depth) = depth { depth + 1 } else { DEPTH_MAX };
    let path: Vec<&str> = key.splitn(parts, '.').collect();
    let value = match declared {
        Some(declared) if depth == Some(path.len()) => value(declared, text)?,
        Some(declared) => collection(text).unwrap_or_else(|| item(declared.value, text)),
        None => collection(text).unwrap_or_else(|| item(ValueType::Scalar, text)),
    };
    Ok((path, value))
}

/// The innermost declared key in the dotted `path`, and how many parts lead to it.
fn declaration(mapping: &Mapping, path: &str) -> Option<(&'static Key, usize)> {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let key = mapping.get(name)?;
    let inner = key.mapping.and_then(|inner| declaration(inner, rest));
    Some(inner.map_or((key, 1), |(key, depth)| (key, depth + 1)))
}

fn value(key: &Key, text: &str) -> Result<YamlValue, &'static str> {
    if key.value != ValueType::Verbatim
        && let Some(value) = collection(text)
    {
        return Ok(value);
    }
    let item = |text| item(key.value, text);
    if key.value == ValueType::Command {
        if text.contains(['"', '\'']) {
            return Err("is split at spaces, not by a shell: write [PROGRAM, \"ARGUMENT\"]");
        }
        let is_of_shell = |word| ["|", "||", "&&", ">", ">>", "2>&1", ">/dev/null"].contains(&word);
        if text.split_whitespace().any(is_of_shell) {
            return Err(
                "is run without a shell: put the command into a script, and name the script",
            );
        }
        return Ok(YamlValue::List(text.split_whitespace().map(item).collect()));
    }
    // The kind of the check decides whether that is a status.
    if key.name == "expect" && key.mapping.is_some() && spelling::is_status(text) {
        return Ok(self::item(ValueType::Scalar, text));
    }
    if key.shape == Shape::List && !key.words.contains(&text) {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        return Ok(YamlValue::List(items.map(item).collect()));
    }
    Ok(item(text))
}

/// `[::1]:22` is not valid YAML, and stays text.
fn collection(text: &str) -> Option<YamlValue> {
    text.starts_with(['[', '{']).then(|| YamlValue::parse(text))?
}

fn item(value: ValueType, text: &str) -> YamlValue {
    let is_text = matches!(value, ValueType::Text | ValueType::Verbatim | ValueType::Command);
    match (text.parse::<u64>(), text.parse()) {
        (Ok(number), _) if !is_text && number.to_string() == text => YamlValue::Whole(number),
        (_, Ok(is_on)) if !is_text => YamlValue::Switch(is_on),
        _ => YamlValue::Word(text.to_owned()),
    }
}
