//! The values that an edit writes into a YAML file, and their formatting.

use crate::spans::{Spans, Step};
use crate::yaml::{self, YamlNode};

/// A value to write into a YAML file. Unlike `YamlNode`, it specifies how a string is quoted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum YamlValue {
    /// A string that is quoted only if necessary, such as a keyword.
    Word(String),
    /// A string that is written in quotes.
    Text(String),
    /// An integer that is not negative.
    Whole(u64),
    /// `true` or `false`.
    Switch(bool),
    /// A mapping, which is written on one line with its entries in this order.
    Table(Vec<(String, YamlValue)>),
    List(Vec<YamlValue>),
}

/// The quoting style of an existing value, which its replacement keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Quotes {
    Double,
    Single,
    /// The value has no quotes, or there is no previous value.
    None,
}

impl Quotes {
    /// Returns the quoting style of `text`, the source text of a value.
    pub(super) fn of(text: &str) -> Self {
        match text.chars().next() {
            Some('"') => Self::Double,
            Some('\'') => Self::Single,
            _ => Self::None,
        }
    }
}

impl YamlValue {
    /// Converts a parsed value. Returns `None` if it contains null, a fraction or a negative
    /// number.
    pub fn of(tree: &YamlNode) -> Option<Self> {
        Self::convert(tree, &[], &|_| None)
    }

    /// Parses `text` as a YAML value. A fraction, a negative number or `null` becomes a string.
    pub fn parse(text: &str) -> Option<Self> {
        let tree = yaml::read(text, "").ok()?;
        let spans = Spans::scan(text, &tree);
        Self::convert(&tree, &[], &|path| Some(text.get(spans.as_ref()?.value(path)?)?.to_owned()))
    }

    /// Converts `tree`, which is at `path`. For null, a fraction or a negative number,
    /// `source_text` is called with its path.
    fn convert(
        tree: &YamlNode,
        path: &[Step],
        source_text: &dyn Fn(&[Step]) -> Option<String>,
    ) -> Option<Self> {
        let child = |step, tree| Self::convert(tree, &[path, &[step]].concat(), source_text);
        Some(match tree {
            YamlNode::Nothing => Self::Text(source_text(path).filter(|it| it == "null")?),
            YamlNode::Number => Self::Text(source_text(path)?),
            YamlNode::Switch(on) => Self::Switch(*on),
            YamlNode::Whole(number) => Self::Whole(*number),
            YamlNode::Text(text) => Self::Text(text.clone()),
            YamlNode::List(items) => {
                let all = items.iter().enumerate().map(|(at, item)| child(Step::Item(at), item));
                Self::List(all.collect::<Option<_>>()?)
            }
            YamlNode::Table(entries) => {
                let all = entries
                    .iter()
                    .map(|(key, value)| Some((key.clone(), child(Step::Key(key.clone()), value)?)));
                Self::Table(all.collect::<Option<_>>()?)
            }
        })
    }

    /// If this value is a mapping without `key`, adds `key` with the value `word`. The key is
    /// inserted after the first two entries, which for a node are `id` and `address`.
    pub fn or_with(mut self, key: &str, word: &str) -> Self {
        if let Self::Table(entries) = &mut self
            && !entries.iter().any(|(name, _)| name == key)
        {
            let at = entries.len().min(2);
            entries.insert(at, (key.to_owned(), Self::Word(word.to_owned())));
        }
        self
    }

    /// Changes all strings in the value so that they are quoted only if necessary.
    pub fn without_needless_quotes(self) -> Self {
        match self {
            Self::Text(text) => Self::Word(text),
            Self::List(items) => {
                Self::List(items.into_iter().map(Self::without_needless_quotes).collect())
            }
            Self::Table(entries) => Self::Table(
                entries
                    .into_iter()
                    .map(|(key, value)| (key, value.without_needless_quotes()))
                    .collect(),
            ),
            Self::Word(_) | Self::Whole(_) | Self::Switch(_) => self,
        }
    }

    /// Returns the tree that parsing the formatted value would produce.
    pub fn tree(&self) -> YamlNode {
        match self {
            Self::Word(text) | Self::Text(text) => YamlNode::Text(text.clone()),
            Self::Whole(number) => YamlNode::Whole(*number),
            Self::Switch(on) => YamlNode::Switch(*on),
            Self::Table(entries) => YamlNode::Table(
                entries.iter().map(|(key, value)| (key.clone(), value.tree())).collect(),
            ),
            Self::List(items) => YamlNode::List(items.iter().map(Self::tree).collect()),
        }
    }

    /// Formats the value on one line.
    pub fn to_yaml(&self) -> String {
        match self {
            Self::Word(word) => plain(word).unwrap_or_else(|| in_quotes(word)),
            Self::Text(text) => in_quotes(text),
            Self::Whole(number) => number.to_string(),
            Self::Switch(on) => on.to_string(),
            Self::Table(entries) => format!("{{{}}}", joined(entries.iter().map(entry))),
            Self::List(items) => format!("[{}]", joined(items.iter().map(Self::to_yaml))),
        }
    }

    /// Formats the value on one line. A string uses the style `quotes` of the value that it
    /// replaces, if possible.
    pub(super) fn to_yaml_like(&self, quotes: Quotes) -> String {
        let (Self::Word(text) | Self::Text(text)) = self else { return self.to_yaml() };
        match quotes {
            Quotes::Double => in_quotes(text),
            Quotes::Single if !text.contains(|c: char| c == '\'' || c.is_control()) => {
                format!("'{text}'")
            }
            Quotes::Single => in_quotes(text),
            Quotes::None => plain(text).unwrap_or_else(|| in_quotes(text)),
        }
    }

    /// Formats each entry of a mapping as `key: value`. Any other value is returned as a single
    /// item.
    pub(super) fn entries(&self) -> Vec<String> {
        match self {
            Self::Table(entries) => entries.iter().map(entry).collect(),
            Self::Word(_) | Self::Text(_) | Self::Whole(_) | Self::Switch(_) | Self::List(_) => {
                vec![self.to_yaml()]
            }
        }
    }
}

fn entry((key, value): &(String, YamlValue)) -> String {
    format!("{key}: {}", value.to_yaml())
}

fn joined(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}

/// Returns `text` if it can be written without quotes, that is, if it is safe in any context and
/// parses as the same string.
fn plain(text: &str) -> Option<String> {
    let is_safe_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '%');
    let is_safe =
        text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_safe_char);
    if !is_safe {
        return None;
    }

    // Without quotes, a text such as `true` or `12` would parse as another type. Of the words
    // that begin with a letter, only three have a meaning (YAML 1.2.2, section 10.3.2).
    let is_keyword = ["true", "false", "null"].iter().any(|word| word.eq_ignore_ascii_case(text));
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic()) && !is_keyword;
    let is_string = is_word || yaml::read(text, "").ok()? == YamlNode::Text(text.to_owned());
    is_string.then(|| text.to_owned())
}

/// Formats `text` as a double-quoted YAML string.
fn in_quotes(text: &str) -> String {
    let mut quoted = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => {
                quoted.push('\\');
                quoted.push(c);
            }
            '\r' | '\n' | '\t' => quoted.extend(c.escape_default()),
            c if c.is_control() => quoted.push_str(&format!("\\U{:08x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
