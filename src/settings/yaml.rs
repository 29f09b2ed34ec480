//! Strict YAML parser. It rejects the features of YAML that surprise people or can exhaust memory:
//! anchors, aliases, tags, directives, block scalars, merge keys, duplicate keys, multiple
//! documents, deep nesting and control characters.
//!
//! `read` first checks the size and the characters of the text, and then builds a `YamlNode` tree
//! with `serde_yaml`.

use std::cell::Cell;
use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny};
use serde::de::{MapAccess, SeqAccess, Visitor};

use super::error::{ConfigError, Location};
use super::spans::Step;
use super::suggest;

/// The maximum size of a text, in bytes (H59, H65).
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The maximum nesting depth of lists and mappings (H59).
const DEPTH_MAX: usize = 8;
/// The maximum number of keys in one mapping. Valid files have far fewer.
const KEYS_MAX: usize = 64;
/// The maximum number of YAML tokens in a text, as estimated by `token_count`. This limits the
/// memory needed to parse the text.
const TOKENS_MAX: usize = 100_000;
/// The limit on nesting depth times token count in a YAML text, because the running time of
/// `serde_yaml` grows with this product. The real depth is not known before parsing, so it is
/// estimated by counting opening brackets.
const BRACKETS_TIMES_TOKENS_MAX: usize = 1 << 25;
/// The maximum number of bytes that `closes_soon` scans to find the closing bracket of a list or
/// mapping.
const SHORT_BYTES_MAX: usize = 1024;

/// A parsed YAML value.
#[derive(Clone, PartialEq, Debug)]
pub enum YamlNode {
    /// `null`, `~` or an empty value.
    Nothing,
    /// `true` or `false`.
    Switch(bool),
    /// An integer that is not negative.
    Whole(u64),
    /// A fraction, or an integer that is negative or too large. Its value is not kept.
    Number,
    /// A string, quoted or not.
    Text(String),
    List(Vec<YamlNode>),
    /// A mapping. Its entries are in the order of the text, and its keys are unique.
    Table(Vec<(String, YamlNode)>),
}

impl YamlNode {
    /// Converts a literal such as a key's declared default to a value. Recognizes `[]`, `{}`,
    /// integers and booleans. Anything else is a string.
    pub(super) fn literal(text: &str) -> Self {
        match (text, text.parse::<u64>(), text.parse::<bool>()) {
            ("[]", ..) => Self::List(Vec::new()),
            ("{}", ..) => Self::Table(Vec::new()),
            (_, Ok(number), _) => Self::Whole(number),
            (_, _, Ok(is_on)) => Self::Switch(is_on),
            _ => Self::Text(text.to_owned()),
        }
    }

    /// Returns the value if it is a boolean, or one of the words that YAML 1.1 has for a boolean.
    pub(super) fn as_switch(&self) -> Option<bool> {
        if let Self::Switch(is_on) = self {
            return Some(*is_on);
        }

        let Self::Text(text) = self else { return None };
        match suggest::plain(text).as_str() {
            "true" | "yes" | "on" => Some(true),
            "false" | "no" | "off" => Some(false),
            _ => None,
        }
    }

    /// Returns the name of this value's type, for error messages.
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

    /// Returns the value of `key`, if this is a mapping that has it.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let Self::Table(entries) = self else { return None };
        entries.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// Returns whether `other` is the same value, apart from the order of keys.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Table(own), Self::Table(others)) => {
                let has_equivalent = |(key, value): &(String, Self)| {
                    other.get(key).is_some_and(|it| it.is_equivalent(value))
                };
                own.len() == others.len() && own.iter().all(has_equivalent)
            }
            (Self::List(own), Self::List(others)) => {
                own.len() == others.len() && own.iter().zip(others).all(|(a, b)| a.is_equivalent(b))
            }
            _ => self == other,
        }
    }

    /// Calls `visit` with the path and the text of every string, in the order of the file.
    pub(crate) fn visit_texts(&self, path: &mut Vec<Step>, visit: &mut dyn FnMut(&[Step], &str)) {
        let mut descend = |step, child: &Self| {
            path.push(step);
            child.visit_texts(path, visit);
            path.pop();
        };
        match self {
            Self::Text(text) => visit(path, text),
            Self::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    descend(Step::Item(index), item);
                }
            }
            Self::Table(entries) => {
                for (key, value) in entries {
                    descend(Step::Key(key.clone()), value);
                }
            }
            Self::Nothing | Self::Switch(_) | Self::Whole(_) | Self::Number => {}
        }
    }

    /// Returns the value at `path`, if there is one.
    pub fn at(&self, path: &[Step]) -> Option<&Self> {
        path.iter().try_fold(self, |tree, step| match (tree, step) {
            (_, Step::Key(key)) => tree.get(key),
            (Self::List(items), Step::Item(index)) => items.get(*index),
            _ => None,
        })
    }

    /// Returns a mutable reference to the value at `path`, if there is one.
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

/// Parses `text`. `file` is the file name to show in error messages.
pub fn read(text: &str, file: &str) -> Result<YamlNode, ConfigError> {
    refuse_size(text, file)?;
    refuse_characters(text, file)?;
    refuse_special_tokens(text, file)?;

    let fault = Cell::new(None);
    let seed = TreeSeed { depth: 0, fault: &fault };
    seed.deserialize(serde_yaml::Deserializer::from_str(text)).map_err(|error| {
        // Without a `Fault`, the error is a syntax error from the parser itself.
        let Some(Fault { message, hint }) = fault.take() else {
            return explain(text, file, &error);
        };
        ConfigError::new(file, message).at(Location::reported_by(&error)).hint(hint)
    })
}

/// Deserializes a value from another format, such as JSON, with the same limits on nesting and
/// keys.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<YamlNode, D::Error> {
    TreeSeed { depth: 0, fault: &Cell::new(None) }.deserialize(from)
}

/// Replaces the key `true` by `on` in `text`. This undoes a change by YAML 1.1 tools such as
/// PyYAML, which rewrite the key `on` as the boolean `true`.
///
/// The text itself must be corrected, and not just the parsed tree. The cluster stores the text,
/// and shows it to users.
pub(super) fn restore_on_key(text: String) -> String {
    let restored = text.replace(" true:", " on:").replace("{true:", "{on:");
    // The replacement may also have changed `true:` inside a string value, so use `restored` only
    // if it parses to the same tree as `text`. Replacing a real key does not change the tree,
    // because the parser already reads the key `true` as `on`.
    let is_same = || read(&text, "").is_ok_and(|tree| read(&restored, "") == Ok(tree));
    if restored != text && is_same() { restored } else { text }
}

/// Rejects a text that would take too much memory or time to parse.
fn refuse_size(text: &str, file: &str) -> Result<(), ConfigError> {
    if text.len() > TEXT_BYTES_MAX {
        let message =
            format!("the file has {} bytes, but at most {TEXT_BYTES_MAX} are allowed", text.len());
        return Err(ConfigError::new(file, message).hint("check that this is the right file"));
    }
    if token_count(text) > TOKENS_MAX || excess_bracket(text, BRACKETS_TIMES_TOKENS_MAX).is_some() {
        return Err(ConfigError::new(file, "the file has too many lines, commas and brackets")
            .hint("check that this is the right file; write long lists one key per line"));
    }
    Ok(())
}

/// Counts the characters that can start a YAML token.
fn token_count(text: &str) -> usize {
    text.bytes()
        .filter(|byte| matches!(byte, b'[' | b'{' | b',' | b':' | b'-' | b'?' | b'\n'))
        .count()
}

/// Finds the bracket at which `text` becomes too deeply nested, and returns its offset. The limit
/// is that the depth, multiplied by the number of tokens, is at most `product_max`.
///
/// The text has not been parsed yet, so the depth is estimated by counting `[` and `{`, including
/// those in strings and comments. A bracket that is closed again nearby is not counted (see
/// `closes_soon`).
pub fn excess_bracket(text: &str, product_max: usize) -> Option<usize> {
    let allowed = product_max / token_count(text).max(1);
    let brackets = || offsets(text, |byte| matches!(byte, b'[' | b'{'));

    // Fast path: a text with at most `allowed` brackets cannot exceed the limit, so return `None`
    // without running the slower filter.
    brackets().nth(allowed)?;
    brackets().filter(|at| !closes_soon(&text.as_bytes()[*at..])).nth(allowed)
}

/// Returns the offsets of the bytes of `text` that are `wanted`. Every file is searched several
/// times before it is parsed, and searching for characters would take as long as the parser.
fn offsets(text: &str, wanted: impl Fn(u8) -> bool) -> impl Iterator<Item = usize> {
    let bytes = text.as_bytes();
    (0..bytes.len()).filter(move |at| wanted(bytes[*at]))
}

/// Returns whether the list or mapping at the start of `text` closes within `SHORT_BYTES_MAX`
/// bytes, without being nested too deeply. Returns `false` if this simple scan cannot tell, for
/// example because it meets a comment.
fn closes_soon(text: &[u8]) -> bool {
    let mut depth = 0;
    let mut at = 0;
    // The quote character of the string that the scan is in, if any.
    let mut quote = None;
    // The offset of the last byte that belonged to a quoted string.
    let mut last_quoted = None;

    while at < SHORT_BYTES_MAX
        && depth <= DEPTH_MAX
        && let Some(&byte) = text.get(at)
    {
        match (quote, byte) {
            // Within double quotes, a backslash escapes the next character, so skip that character.
            (Some(b'"'), b'\\') => at += 1,
            (Some(closing), _) => {
                if byte == closing {
                    quote = None;
                }
                last_quoted = Some(at);
            }
            (None, b'[' | b'{') => depth += 1,
            (None, b']' | b'}') if depth == 1 => return true,
            (None, b']' | b'}') => depth -= 1,
            // A quote starts a string only at the beginning of a key or value.
            (None, b'"' | b'\'') => match text[..at].trim_ascii_end().last() {
                Some(b'[' | b'{' | b',') => quote = Some(byte),
                // A quote after a colon starts a string in two cases: there is white space in
                // between (`a: "b"`), or the key is quoted too (`"a":"b"`). In contrast, YAML reads
                // `a:"b"` as one unquoted string.
                Some(b':') if text[at - 1] != b':' || last_quoted == Some(at - 2) => {
                    quote = Some(byte)
                }
                Some(_) | None => return false,
            },
            (None, b'#') => return false,
            // A YAML tag of the form `!<...>` may contain brackets, so give up.
            (None, b'<') if text[at - 1] == b'!' => return false,
            (None, _) => {}
        }
        at += 1;
    }
    false
}

/// Rejects control characters and other invisible characters, which can make a line look different
/// from what is parsed (H64).
fn refuse_characters(text: &str, file: &str) -> Result<(), ConfigError> {
    if text.starts_with('\u{feff}') {
        return Err(ConfigError::new(file, "the file starts with a byte order mark")
            .at(Location { line: 1, column: 1 })
            .hint("remove it: save the file as UTF-8 without BOM"));
    }

    if text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n')) {
        return Ok(());
    }

    let is_invisible = |c: char| match c {
        '\n' | '\t' => false,
        // Line and paragraph separators, and marks that change the direction of text.
        '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        // The byte order mark and two noncharacters.
        '\u{feff}' | '\u{fffe}' | '\u{ffff}' => true,
        _ => c.is_control(),
    };
    // A carriage return is allowed as part of a Windows line ending.
    let ends_line = |offset: usize| text[offset..].starts_with("\r\n");

    match text.char_indices().find(|(offset, c)| is_invisible(*c) && !ends_line(*offset)) {
        None => Ok(()),
        Some((offset, c)) => {
            let message = format!("control character U+{:04X}", u32::from(c));
            Err(ConfigError::new(file, message).at(Location::of(text, offset)).hint("remove it"))
        }
    }
}

/// Rejects anchors, aliases, tags, directives and block scalars.
///
/// Each of these features starts with a special character, but the same characters are harmless
/// inside a comment or string. To tell the cases apart, this function replaces them all by `@` and
/// parses the result. YAML allows `@` in comments and strings but not at the start of a token, so
/// parsing fails only if a feature was used.
fn refuse_special_tokens(text: &str, file: &str) -> Result<(), ConfigError> {
    let is_special = |byte| matches!(byte, b'&' | b'*' | b'!' | b'%' | b'|' | b'>');
    // No token starts directly after a letter or a digit, so most files need no second parse.
    let may_start_token = |at: usize| !text[..at].ends_with(|c: char| c.is_ascii_alphanumeric());
    if !offsets(text, is_special).any(may_start_token) {
        return Ok(());
    }

    let masked = text.replace(|c| u8::try_from(c).is_ok_and(is_special), "@");
    let Err(error) = IgnoredAny::deserialize(serde_yaml::Deserializer::from_str(&masked)) else {
        return Ok(());
    };

    let place = Location::reported_by(&error);
    // The parser saw the text with all special characters replaced by `@`. Look up the original
    // character at the error's position, to find out which YAML feature was used.
    let character = place.and_then(|place| place.character(text));
    let what = match character {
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
            let is_anchor_or_alias = matches!(character, Some('&' | '*'));
            let hint = if is_anchor_or_alias {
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

/// Part of the message that `serde_yaml` reports for a character that cannot start a token.
const CANNOT_START: &str = "cannot start any token";

/// Converts an error of the YAML parser to a `ConfigError`, with its position and a hint about the
/// likely cause.
fn explain(text: &str, file: &str, error: &serde_yaml::Error) -> ConfigError {
    if let Some(problem) = super::pasted::explain_syntax_error(text, file) {
        return problem;
    }

    let parser_message = error.to_string();
    if parser_message.contains("more than one document") {
        return ConfigError::new(file, "the file contains more than one document")
            .at(second_document(text))
            .hint("keep one; `---` is allowed only before it");
    }

    let Some(place) = Location::reported_by(error) else {
        return ConfigError::new(file, format!("not valid YAML: {parser_message}"));
    };

    let position_suffix = format!(" at line {} column {}", place.line, place.column);
    let message = format!("not valid YAML: {}", parser_message.replacen(&position_suffix, "", 1));
    let problem = ConfigError::new(file, message).at(place);
    match syntax_hint(text, place.line, &parser_message) {
        Some(hint) => problem.hint(hint),
        None => problem,
    }
}

/// Returns a hint about the likely cause of `parser_message`, a syntax error in line `line` of
/// `text`.
pub fn syntax_hint(text: &str, line: usize, parser_message: &str) -> Option<&'static str> {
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

    let cause = causes.iter().find(|(fragment, _)| parser_message.contains(fragment));
    paste_hint(text, line).or(cause.map(|(_, hint)| *hint))
}

/// Returns a hint if line `line` or the line before it shows signs of being pasted from a chat or a
/// web page: a code fence, or an unusual space character.
fn paste_hint(text: &str, line: usize) -> Option<&'static str> {
    // `index` counts from 0, and `line` from 1.
    let nearby =
        |(index, _): &(usize, &str)| (line.saturating_sub(1)..=line).contains(&(index + 1));
    let mut lines = text.lines().enumerate().filter(nearby).map(|(_, line)| line);
    lines.find_map(|line| {
        if line.trim_start().starts_with("```") {
            return Some("remove the lines that begin with ```: they are Markdown code fences");
        }
        let is_unusual_space = |c: char| c.is_whitespace() && !matches!(c, ' ' | '\t');
        line.contains(is_unusual_space).then_some(
            "retype the spaces in this line: one of them is a special character, such as the \
             no-break space that is common in text from web pages",
        )
    })
}

/// Returns the position of the first document marker (`---` or `...`) that follows some content.
fn second_document(text: &str) -> Option<Location> {
    let is_content = |line: &str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let mut lines = text.lines().enumerate().skip_while(|(_, line)| !is_content(line)).skip(1);
    let (index, _) = lines.find(|(_, line)| line.starts_with("---") || line.starts_with("..."))?;
    Some(Location { line: index + 1, column: 1 })
}

/// An error that this module detects while it builds the tree. It is stored separately because
/// serde's error type cannot carry the hint. The position still comes from the serde error.
struct Fault {
    message: String,
    hint: &'static str,
}

/// Builds a `YamlNode` and enforces the nesting limit.
#[derive(Clone, Copy)]
struct TreeSeed<'a> {
    /// The number of lists and mappings around the value.
    depth: usize,
    /// Receives the details of an error that this module detects.
    fault: &'a Cell<Option<Fault>>,
}

impl TreeSeed<'_> {
    /// Stores an error in `fault`, and returns a placeholder error that aborts the parser.
    fn refuse<T, E: Error>(self, message: impl Into<String>, hint: &'static str) -> Result<T, E> {
        let message = message.into();
        self.fault.set(Some(Fault { message, hint }));
        Err(E::custom("refused"))
    }

    /// Returns the seed for the children of a list or mapping, or fails if they would be nested too
    /// deeply.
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
        // The daemon keeps the tree of the committed cluster.yaml.
        entries.shrink_to_fit();
        Ok(YamlNode::Table(entries))
    }
}

/// Parses a mapping key, and rejects it if it cannot be added to `entries`, for example because it
/// is a duplicate.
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
        // YAML 1.1 tools rewrite the key `on` as the boolean `true`, so read `true` as `on`. This
        // applies only below the top level. See also `restore_on_key`.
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
