//! Strict YAML parser. It rejects whatever in YAML surprises people or exhausts memory: anchors,
//! aliases, tags, directives, block scalars, merge keys, duplicate keys, several documents, deep
//! nesting and control characters.

use std::cell::Cell;
use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny};
use serde::de::{MapAccess, SeqAccess, Visitor};

use super::error::{ConfigError, Location};
use super::spans::Step;

/// Largest text, in bytes (H59, H65).
const TEXT_BYTES_MAX: usize = 1 << 20;
/// Deepest nesting (H59).
const DEPTH_MAX: usize = 8;
/// Most keys in one mapping, far more than any of ours has.
const KEYS_MAX: usize = 64;
/// Most characters that can start a YAML token; it limits the memory for one text.
const TOKENS_MAX: usize = 100_000;
/// The YAML parser's time grows with nesting times tokens; this limits it.
const BRACKETS_TIMES_TOKENS_MAX: usize = 1 << 25;
/// How far the end of a list or mapping is looked for, before the text is parsed.
const SHORT_BYTES_MAX: usize = 1024;

/// A parsed value.
#[derive(Clone, PartialEq, Debug)]
pub enum YamlNode {
    /// `null`, `~` or an empty value.
    Nothing,
    /// `true` or `false`.
    Switch(bool),
    /// An integer that is not negative.
    Whole(u64),
    /// Any other number; no key takes one.
    Number,
    /// Text, quoted or not.
    Text(String),
    List(Vec<YamlNode>),
    /// A mapping, in the order of the text, without duplicate keys.
    Table(Vec<(String, YamlNode)>),
}

impl YamlNode {
    /// The value of a declared default.
    pub(super) fn literal(text: &str) -> Self {
        match (text, text.parse(), text.parse()) {
            ("[]", ..) => Self::List(Vec::new()),
            ("{}", ..) => Self::Table(Vec::new()),
            (_, Ok(number), _) => Self::Whole(number),
            (_, _, Ok(is_on)) => Self::Switch(is_on),
            _ => Self::Text(text.to_owned()),
        }
    }

    /// The name of its type in messages.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Nothing => "empty",
            Self::Switch(_) => "true or false",
            Self::Whole(_) | Self::Number => "a number",
            Self::Text(_) => "text",
            Self::List(_) => "a list",
            Self::Table(_) => "a mapping",
        }
    }

    /// The value at the end of `path`, if there is one.
    pub fn at(&self, path: &[Step]) -> Option<&Self> {
        path.iter().try_fold(self, |tree, step| match (tree, step) {
            (Self::Table(entries), Step::Key(key)) => {
                entries.iter().find(|(name, _)| name == key).map(|(_, value)| value)
            }
            (Self::List(items), Step::Item(index)) => items.get(*index),
            _ => None,
        })
    }

    /// The same, for changing it.
    pub(super) fn at_mut(&mut self, path: &[Step]) -> Option<&mut Self> {
        path.iter().try_fold(self, |tree, step| match (tree, step) {
            (Self::Table(entries), Step::Key(key)) => {
                entries.iter_mut().find(|(name, _)| name == key).map(|(_, value)| value)
            }
            (Self::List(items), Step::Item(index)) => items.get_mut(*index),
            _ => None,
        })
    }
}

pub fn read(text: &str, file: &str) -> Result<YamlNode, ConfigError> {
    refuse_size(text, file)?;
    refuse_characters(text, file)?;
    refuse_special_tokens(text, file)?;
    let fault = Cell::new(None);
    let seed = TreeSeed { depth: 0, fault: &fault };
    seed.deserialize(serde_yaml::Deserializer::from_str(text)).map_err(|error| {
        let Some(Fault { message, hint }) = fault.take() else {
            return explain(text, file, &error);
        };
        ConfigError::new(file, message).at(Location::reported_by(&error)).hint(hint)
    })
}

/// A value in another format, such as JSON, within the same limits.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<YamlNode, D::Error> {
    TreeSeed { depth: 0, fault: &Cell::new(None) }.deserialize(from)
}

/// Programs that read YAML 1.1, such as PyYAML, rewrite the key `on` as `true`. This undoes that,
/// since releases before monitoring cannot store a document with a key that is not text.
pub(super) fn restore_on(text: String) -> String {
    let restored = text.replace(" true:", " on:").replace("{true:", "{on:");
    let is_same = || read(&text, "").is_ok_and(|tree| read(&restored, "") == Ok(tree));
    if restored != text && is_same() { restored } else { text }
}

fn refuse_size(text: &str, file: &str) -> Result<(), ConfigError> {
    if text.len() > TEXT_BYTES_MAX {
        let message =
            format!("the file has {} bytes, but at most {TEXT_BYTES_MAX} are allowed", text.len());
        return Err(ConfigError::new(file, message).hint("check that this is the right file"));
    }
    if tokens(text) > TOKENS_MAX || excess_bracket(text, BRACKETS_TIMES_TOKENS_MAX).is_some() {
        return Err(ConfigError::new(file, "the file has too many lines, commas and brackets")
            .hint("check that this is the right file; write long lists one key per line"));
    }
    Ok(())
}

/// The number of characters that can start a YAML token.
fn tokens(text: &str) -> usize {
    text.bytes().filter(|byte| b"[{,:-?\n".contains(byte)).count()
}

/// The offset of the first bracket at which nesting times tokens may exceed `product_max`. Each
/// bracket is examined by itself, since only the parser knows which are within quotes or comments.
pub fn excess_bracket(text: &str, product_max: usize) -> Option<usize> {
    let allowed = product_max / tokens(text).max(1);
    let brackets = || text.match_indices(['[', '{']).map(|(at, _)| at);
    // Most texts have too few brackets to need a closer look.
    brackets().nth(allowed)?;
    brackets().filter(|at| !closes_soon(&text.as_bytes()[*at..])).nth(allowed)
}

/// Whether the list or mapping at the beginning of `text` is certainly short and shallow.
fn closes_soon(text: &[u8]) -> bool {
    let mut depth = 0;
    let mut at = 0;
    let mut quote = None;
    let mut last_quoted = None;
    while at < SHORT_BYTES_MAX
        && depth <= DEPTH_MAX
        && let Some(&byte) = text.get(at)
    {
        match (quote, byte) {
            (Some(b'"'), b'\\') => at += 1,
            (Some(_), _) => (quote, last_quoted) = (quote.filter(|end| *end != byte), Some(at)),
            (None, b'[' | b'{') => depth += 1,
            (None, b']' | b'}') if depth == 1 => return true,
            (None, b']' | b'}') => depth -= 1,
            (None, b'"' | b'\'') => match text[..at].trim_ascii_end().last() {
                Some(b'[' | b'{' | b',') => quote = Some(byte),
                Some(b':') if text[at - 1] != b':' || last_quoted == Some(at - 2) => {
                    quote = Some(byte)
                }
                Some(_) | None => return false,
            },
            (None, b'#') => return false,
            // A verbatim tag may contain brackets.
            (None, b'<') if text[at - 1] == b'!' => return false,
            (None, _) => {}
        }
        at += 1;
    }
    false
}

/// Invisible characters change what a line seems to say (H64).
fn refuse_characters(text: &str, file: &str) -> Result<(), ConfigError> {
    if text.starts_with('\u{feff}') {
        return Err(ConfigError::new(file, "the file starts with a byte order mark")
            .at(Location { line: 1, column: 1 })
            .hint("remove it: save the file as UTF-8 without BOM"));
    }
    let is_unseen = |c: char| match c {
        '\n' | '\t' => false,
        '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        '\u{feff}' | '\u{fffe}' | '\u{ffff}' => true,
        _ => c.is_control(),
    };
    let ends_line = |offset: usize| text[offset..].starts_with("\r\n");
    match text.char_indices().find(|(offset, c)| is_unseen(*c) && !ends_line(*offset)) {
        None => Ok(()),
        Some((offset, c)) => {
            let message = format!("control character U+{:04X}", u32::from(c));
            Err(ConfigError::new(file, message).at(Location::of(text, offset)).hint("remove it"))
        }
    }
}

/// Anchors, aliases, tags, directives and block scalars start with a special character. In a copy
/// each such character becomes `@`, which is valid in comments and within text, but cannot start a
/// token. The parser then reports whether, and where, one of them started a token.
fn refuse_special_tokens(text: &str, file: &str) -> Result<(), ConfigError> {
    let special = ['&', '*', '!', '%', '|', '>'];
    let masked = text.replace(special, "@");
    let Err(error) = IgnoredAny::deserialize(serde_yaml::Deserializer::from_str(&masked)) else {
        return Ok(());
    };
    let place = Location::reported_by(&error);
    let what = match place.and_then(|place| place.character(text)) {
        _ if !error.to_string().contains(CANNOT_START) => None,
        Some('&') => Some("anchors (`&`) are"),
        Some('*') => Some("aliases (`*`) are"),
        Some('!') => Some("tags (`!`) are"),
        Some('%') => Some("a directive or text starting with `%` is"),
        Some('|' | '>') => Some("a block scalar (`|` or `>`) is"),
        Some(_) | None => None,
    };
    match (what, place) {
        (Some(what), Some(place)) => {
            let hint = if what.starts_with('a') && what.contains(['&', '*']) {
                "write the value itself in each place: a program that rewrote the file, such as \
                 Ansible, has shortened equal lists; put text that starts with `&` or `*` in quotes"
            } else {
                "write the value itself; put text that starts with a special character in quotes"
            };
            Err(ConfigError::new(file, format!("{what} not supported")).at(place).hint(hint))
        }
        _ => Err(explain(text, file, &error)),
    }
}

const CANNOT_START: &str = "cannot start any token";

/// The YAML parser's error, with its location, and with a hint for the usual causes.
fn explain(text: &str, file: &str, error: &serde_yaml::Error) -> ConfigError {
    let words = error.to_string();
    if words.contains("more than one document") {
        return ConfigError::new(file, "the file contains more than one document")
            .at(second_document(text))
            .hint("keep one; `---` is allowed only before it");
    }
    let Some(place) = Location::reported_by(error) else {
        return ConfigError::new(file, format!("not valid YAML: {words}"));
    };
    let own_place = format!(" at line {} column {}", place.line, place.column);
    let message = format!("not valid YAML: {}", words.replacen(&own_place, "", 1));
    let problem = ConfigError::new(file, message).at(place);
    match syntax_hint(text, place.line, &words) {
        Some(hint) => problem.hint(hint),
        None => problem,
    }
}

/// The usual cause of the YAML parser's complaint `words` about `line` of `text`.
pub fn syntax_hint(text: &str, line: usize, words: &str) -> Option<&'static str> {
    let causes = [
        (CANNOT_START, "indent with spaces, not tabs; put text with special characters in quotes"),
        (
            "mapping values are not allowed",
            "put text that contains `: ` in quotes, or check the indentation: keys of one mapping \
             start in the same column",
        ),
        ("did not find expected key", "keys of one mapping start in the same column"),
        ("unexpected end of stream", "close the quote or bracket opened before"),
        ("did not find expected node content", "close the bracket opened before, or add a value"),
        ("did not find expected ',' or", "close the bracket opened before, or add a comma"),
    ];
    let cause = causes.iter().find(|(complaint, _)| words.contains(complaint));
    pasted(text, line).or(cause.map(|(_, hint)| *hint))
}

/// What a chat or a web page has added to a text that was copied from it.
fn pasted(text: &str, line: usize) -> Option<&'static str> {
    let nearby =
        |(index, _): &(usize, &str)| (line.saturating_sub(1)..=line).contains(&(index + 1));
    let mut lines = text.lines().enumerate().filter(nearby).map(|(_, line)| line);
    lines.find_map(|line| {
        if line.trim_start().starts_with("```") {
            return Some("remove the lines that begin with ```: they are Markdown code fences");
        }
        let is_odd = |c: char| c.is_whitespace() && !matches!(c, ' ' | '\t');
        line.contains(is_odd).then_some(
            "retype the spaces in this line: one of them is a special character, as is common in \
             text from web pages",
        )
    })
}

/// The first document marker after some content.
fn second_document(text: &str) -> Option<Location> {
    let is_content = |line: &str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let mut lines = text.lines().enumerate().skip_while(|(_, line)| !is_content(line)).skip(1);
    let (index, _) = lines.find(|(_, line)| line.starts_with("---") || line.starts_with("..."))?;
    Some(Location { line: index + 1, column: 1 })
}

/// An error of ours. The parser's error type can carry only the location, so it is passed
/// separately.
struct Fault {
    message: String,
    hint: &'static str,
}

#[derive(Clone, Copy)]
struct TreeSeed<'a> {
    depth: usize,
    fault: &'a Cell<Option<Fault>>,
}

impl TreeSeed<'_> {
    fn refuse<T, E: Error>(self, message: impl Into<String>, hint: &'static str) -> Result<T, E> {
        let message = message.into();
        self.fault.set(Some(Fault { message, hint }));
        Err(E::custom("refused"))
    }

    fn inner<E: Error>(self) -> Result<Self, E> {
        if self.depth == DEPTH_MAX {
            let message = format!("lists and mappings are nested more than {DEPTH_MAX} deep");
            return self.refuse(message, "check the brackets and the indentation");
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for TreeSeed<'_> {
    type Value = YamlNode;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<YamlNode, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for TreeSeed<'_> {
    type Value = YamlNode;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a plain value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<YamlNode, E> {
        Ok(YamlNode::Switch(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<YamlNode, E> {
        Ok(YamlNode::Whole(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<YamlNode, E> {
        Ok(u64::try_from(value).map_or(YamlNode::Number, YamlNode::Whole))
    }

    fn visit_u128<E>(self, _: u128) -> Result<YamlNode, E> {
        Ok(YamlNode::Number)
    }

    fn visit_i128<E>(self, _: i128) -> Result<YamlNode, E> {
        Ok(YamlNode::Number)
    }

    fn visit_f64<E>(self, _: f64) -> Result<YamlNode, E> {
        Ok(YamlNode::Number)
    }

    fn visit_str<E>(self, value: &str) -> Result<YamlNode, E> {
        Ok(YamlNode::Text(value.into()))
    }

    fn visit_unit<E>(self) -> Result<YamlNode, E> {
        Ok(YamlNode::Nothing)
    }

    fn visit_none<E>(self) -> Result<YamlNode, E> {
        Ok(YamlNode::Nothing)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<YamlNode, A::Error> {
        let inner = self.inner()?;
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(YamlNode::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<YamlNode, A::Error> {
        let inner = self.inner()?;
        let mut entries: Vec<(String, YamlNode)> = Vec::new();
        while let Some(key) = access.next_key_seed(KeySeed { entries: &entries, tree: self })? {
            let value = access.next_value_seed(inner)?;
            entries.push((key, value));
        }
        Ok(YamlNode::Table(entries))
    }
}

/// Parses a key, and rejects it if it cannot be added to `entries`.
struct KeySeed<'a> {
    entries: &'a [(String, YamlNode)],
    tree: TreeSeed<'a>,
}

impl KeySeed<'_> {
    fn refuse_kind<E: Error>(self) -> Result<String, E> {
        self.tree.refuse("this key is not text", "write a word before the colon")
    }
}

impl<'de> DeserializeSeed<'de> for KeySeed<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for KeySeed<'_> {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<String, E> {
        if key == "<<" {
            return self.tree.refuse(
                "merge keys (`<<`) are not available here",
                "merge keys (`<<`) are not supported",
            );
        }
        if self.entries.iter().any(|(taken, _)| taken == key) {
            let message = format!("duplicate key `{}`", key.escape_debug());
            return self.tree.refuse(message, "keep one of the two lines");
        }
        if self.entries.len() == KEYS_MAX {
            let message = format!("this mapping has more than {KEYS_MAX} keys");
            return self.tree.refuse(message, "check that this is the right file");
        }
        Ok(key.into())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<String, E> {
        // See `restore_on`.
        if value && self.tree.depth > 0 { self.visit_str("on") } else { self.refuse_kind() }
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<String, E> {
        self.refuse_kind()
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<String, E> {
        self.refuse_kind()
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<String, E> {
        self.refuse_kind()
    }

    fn visit_unit<E: Error>(self) -> Result<String, E> {
        self.refuse_kind()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<String, A::Error> {
        self.refuse_kind()
    }

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<String, A::Error> {
        self.refuse_kind()
    }
}
