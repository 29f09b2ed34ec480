//! Values that are written into a document, and how they are formatted.

use crate::settings::spans::{Spans, Step};
use crate::settings::yaml::{self, YamlNode};

/// A value to write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum YamlValue {
    /// A word that the document defines; it has no quotes where they are not needed.
    Word(String),
    /// Any other text, in quotes.
    Text(String),
    /// A number.
    Whole(u64),
    /// `true` or `false`.
    Switch(bool),
    /// A mapping, in this order, on one line.
    Table(Vec<(String, YamlValue)>),
    List(Vec<YamlValue>),
}

/// The quotes around a value that is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Quotes {
    Double,
    Single,
    /// No quotes, or no previous value.
    None,
}

impl Quotes {
    /// The quotes around this text.
    pub(super) fn of(text: &str) -> Self {
        match text.chars().next() {
            Some('"') => Self::Double,
            Some('\'') => Self::Single,
            _ => Self::None,
        }
    }
}

impl YamlValue {
    /// The value to write for a parsed one; none for null and for unsupported numbers.
    pub fn of(tree: &YamlNode) -> Option<Self> {
        Self::below(tree, &[], &|_| None)
    }

    /// The value that `text` is in YAML, if it is one. A fraction or a negative number is text.
    pub fn parse(text: &str) -> Option<Self> {
        let tree = yaml::read(text, "").ok()?;
        let spans = Spans::scan(text, &tree);
        Self::below(&tree, &[], &|path| Some(text.get(spans.as_ref()?.value(path)?)?.to_owned()))
    }

    /// `tree` is at `path`, and `written` returns the digits of the number at a path.
    fn below(
        tree: &YamlNode,
        path: &[Step],
        written: &dyn Fn(&[Step]) -> Option<String>,
    ) -> Option<Self> {
        let child = |step, tree| Self::below(tree, &[path, &[step]].concat(), written);
        Some(match tree {
            YamlNode::Nothing => return None,
            YamlNode::Number => Self::Text(written(path)?),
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

    /// The same mapping with `key` set to `word`, unless it has that key.
    pub fn or_with(mut self, key: &str, word: &str) -> Self {
        if let Self::Table(entries) = &mut self
            && !entries.iter().any(|(name, _)| name == key)
        {
            let at = entries.len().min(2);
            entries.insert(at, (key.to_owned(), Self::Word(word.to_owned())));
        }
        self
    }

    /// The value as a person would write it.
    pub fn without_needless_quotes(self) -> Self {
        match self {
            Self::Text(text) => Self::Word(text),
            Self::List(items) => {
                Self::List(items.into_iter().map(Self::without_needless_quotes).collect())
            }
            Self::Table(entries) => Self::Table(
                entries.into_iter().map(|(key, it)| (key, it.without_needless_quotes())).collect(),
            ),
            Self::Word(_) | Self::Whole(_) | Self::Switch(_) => self,
        }
    }

    /// The tree that results from parsing this value.
    pub(in crate::settings) fn tree(&self) -> YamlNode {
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

    /// Formats the value on one line, in place of one with these quotes.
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

    /// The entries of a mapping, each `key: value`; for any other value, the value itself.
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

/// The text without quotes, if that is safe everywhere and parses as the same text.
fn plain(text: &str) -> Option<String> {
    let is_tame = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '%');
    let is_safe =
        text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_tame);
    let parsed = is_safe.then(|| yaml::read(text, "").ok()).flatten();
    (parsed == Some(YamlNode::Text(text.to_owned()))).then(|| text.to_owned())
}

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
