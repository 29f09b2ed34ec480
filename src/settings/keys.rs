//! Types and macros for declaring the keys of the settings files.
//!
//! Each key is declared once, next to the code that uses its value. The parser, the manual, shell
//! completions, the masking and redaction of secrets, and `KEY=VALUE` arguments are all derived
//! from that declaration.
//!
//! ```text
//! keys! {
//!     struct Gotify {
//!         /// The application's token.                      its description
//!         #[label = "Application token"]                    its label, if a form has it
//!         token: Secret = SECRET.required(HINT),            its name, type and default
//!         /// The priority of a message about an outage.
//!         priority: u64 = whole(0, 10).or("8"),
//!     }
//! }
//! const MAPPING: Mapping = Mapping::new("contacts.gotify", &[Gotify::KEYS]);
//! Gotify::read(&field.table(&MAPPING)?)
//! ```
//!
//! A `Key` describes one key, a `Mapping` groups keys, and a `File` holds the top-level mapping. A
//! `Type` is a builder that pairs the description of a value with its parser.
//!
//! A key whose meaning depends on other parts of the file is declared as a constant instead, and is
//! read with `Table::field`:
//!
//! ```text
//! const ON: Key = TEXT.list().key("on", "The nodes that probe.");
//! ```
//!
//! In descriptions, text in backticks is a key, a literal value or a command.

use std::time::Duration;

use super::error::ConfigError;
use super::reader::{Field, Table};
use super::{cluster, command, duration, node_keys, service};

/// Declares a struct with one field for each YAML key. The struct also gets the constant `KEYS`,
/// which holds the declarations, and the function `read`, which parses a table.
///
/// A field is written as `name: RustType = TYPE`, where `TYPE` is a `Type`. The YAML key has the
/// name of the field, unless the field is written as `name as "key"`. The field's doc comment
/// becomes the key's description.
#[macro_export]
macro_rules! keys {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident {$(
        $(#[doc = $means:literal])+
        $(#[label = $label:literal])?
        $(#[help = $help:literal])?
        $(#[target = $target:literal])?
        $access:vis $field:ident $(as $key:literal)?: $value:ty = $type:expr,
    )*}) => {
        $(#[$meta])*
        $visibility struct $name {$(
            $(#[doc = $means])+
            $access $field: $value,
        )*}

        // `[$($key,)? stringify!($field)][0]` selects the name after `as` if there is one, and
        // otherwise the field's name.
        impl $name {
            $visibility const KEYS: &[$crate::keys::Key] = &[$(
                $type.key([$($key,)? stringify!($field)][0], concat!($($means),+))
                    $(.label($label))? $(.help($help))? $(.target($target))?,
            )*];

            $visibility fn read(
                table: &$crate::reader::Table<'_>,
            ) -> Result<Self, $crate::ConfigError> {
                Ok(Self {$(
                    $field: const { &$type }.read(table, [$($key,)? stringify!($field)][0])?,
                )*})
            }
        }
    };
}

/// Builds the `Type` of a key that takes one of several keywords.
///
/// Either list each keyword with its value, or give a function that returns the keyword of a value:
///
/// ```text
/// choice!["up" => true, "down" => false]
/// choice![Role::word; Role::Voter, Role::Witness]
/// ```
#[macro_export]
macro_rules! choice {
    ($word:path; $($value:expr),+) => { $crate::keys::choice![$($word($value) => $value),+] };
    ($($word:expr => $value:expr),+ $(,)?) => {
        $crate::keys::Type::choice(const { &[$($word),+] }, |field, key| {
            Ok([$($value),+][field.index_in(key.words)?])
        })
    };
}

pub use {choice, keys};

/// The declaration of a settings file, such as node.yaml.
#[derive(Debug)]
pub struct File {
    pub name: &'static str,
    /// The description of the file in the manual.
    pub about: &'static str,
    /// The text of a valid example file.
    pub example: &'static str,
    /// The file's top-level mapping.
    pub top: &'static Mapping,
}

/// Returns the declarations of node.yaml, cluster.yaml and a service file, with the keys that this
/// build supports.
pub fn files() -> [&'static File; 3] {
    [&node_keys::FILE, cluster::file(), service::file()]
}

/// The manual's paragraph on the syntax of values, which applies to all settings files.
pub const VALUES: &str = "All files are plain YAML, without anchors, tags or a second document. \
    An unknown key is an error. Files may be saved as UTF-8 or UTF-16, with any line endings, and \
    indented with tabs. \
    Keywords are accepted in any case; true and false may also be yes and no, or on and off. A \
    duration needs a unit, such as 250ms, 5s, 2m, 1h, 7d, 2w or 1m30s. An address is HOST:PORT, \
    where HOST is a name, an IPv4 address or an IPv6 address in brackets, which YAML requires to \
    be quoted: \"[2001:db8::1]:9901\". A time is in UTC, such as \"2026-03-01T22:00:00Z\", in \
    quotes. The cluster stores each value of cluster.yaml in its canonical spelling: `LAN` becomes \
    `lan`. `quorate config check` parses a file as the daemon does, and reports errors.";

impl File {
    /// Returns every mapping of the file once, starting with the top level.
    pub fn mappings(&self) -> Vec<&'static Mapping> {
        let mut all = Vec::<&Mapping>::new();
        let mut pending = vec![self.top];
        // Search depth first. Several keys may share one mapping, so skip a mapping that is already
        // in `all`. Mappings are identified by `place`, their heading in the manual.
        while let Some(mapping) = pending.pop() {
            if all.iter().all(|known| known.place != mapping.place) {
                all.push(mapping);
                pending.extend(mapping.keys().iter().rev().filter_map(|key| key.mapping));
            }
        }
        all
    }
}

/// The declaration of a YAML mapping, which lists the keys that the mapping may have.
#[derive(Debug)]
pub struct Mapping {
    /// The mapping's heading in the manual. It is empty for the top level of a file.
    pub place: &'static str,
    /// The description of the mapping in the manual.
    pub about: &'static str,
    /// The keys that this mapping allows regardless of its kind (see `kinds`).
    pub groups: &'static [&'static [Key]],
    /// The mutually exclusive kinds of this mapping, such as `http` and `tcp` for a check. If there
    /// are any, exactly one must be selected.
    pub kinds: &'static [Kind],
    /// The key whose value may be written in place of the whole mapping. For example, `process:
    /// haproxy` is short for `process: {name: haproxy}`.
    pub shorthand: Option<&'static str>,
    /// Whether any key of this mapping, at any depth, can hold a secret.
    pub(super) has_secrets: bool,
}

/// A kind of check or contact, such as `http`.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The key that selects this kind.
    pub key: Key,
    /// The additional keys that this kind allows.
    pub options: &'static [&'static [Key]],
}

impl Mapping {
    pub const fn new(place: &'static str, groups: &'static [&'static [Key]]) -> Self {
        Self {
            place,
            about: "",
            groups,
            kinds: &[],
            shorthand: None,
            has_secrets: any_has_secrets(groups),
        }
    }

    pub const fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    pub const fn with_kinds(self, kinds: &'static [Kind]) -> Self {
        let mut has_secrets = self.has_secrets;
        let mut rest = kinds;
        while let [kind, others @ ..] = rest {
            has_secrets |= kind.key.has_secrets() || any_has_secrets(kind.options);
            rest = others;
        }
        Self { kinds, has_secrets, ..self }
    }

    /// Allows a short form of the mapping, which is just the value of `key`. For example, `process:
    /// haproxy` is short for `process: {name: haproxy}`.
    pub const fn or_only(self, key: &'static str) -> Self {
        Self { shorthand: Some(key), ..self }
    }

    /// Iterates over the declarations of all keys, including those of every kind. A name can appear
    /// more than once, because kinds may share options.
    pub(super) fn declarations(&self) -> impl Iterator<Item = &'static Key> {
        let options = self.kinds.iter().flat_map(|kind| kind.options).copied().flatten();
        let common = self.groups.iter().copied().flatten();
        common.chain(self.kinds.iter().map(|kind| &kind.key)).chain(options)
    }

    /// Returns all keys of the mapping, without duplicate names.
    pub fn keys(&self) -> Vec<&'static Key> {
        let mut keys: Vec<&Key> = Vec::new();
        for key in self.declarations() {
            if keys.iter().all(|known| known.name != key.name) {
                keys.push(key);
            }
        }
        keys
    }

    pub fn names(&self) -> Vec<&'static str> {
        self.keys().iter().map(|key| key.name).collect()
    }

    pub fn get(&self, name: &str) -> Option<&'static Key> {
        self.declarations().find(|key| key.name == name)
    }

    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }
}

const fn any_has_secrets(mut groups: &[&[Key]]) -> bool {
    while let [group, other_groups @ ..] = groups {
        let mut keys = *group;
        while let [key, other_keys @ ..] = keys {
            if key.has_secrets() {
                return true;
            }
            keys = other_keys;
        }
        groups = other_groups;
    }
    false
}

/// The declaration of a key: its name, description, type and default.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    /// The description of the key for the manual, in full sentences.
    pub means: &'static str,
    pub form: FormText,
    pub value: ValueType,
    pub shape: Shape,
    /// The keywords that the key accepts. For a `Choice` these are all its values. For other types
    /// they are additional values, such as `off`.
    pub words: &'static [&'static str],
    /// The nested keys, if the value is or may be a mapping.
    pub mapping: Option<&'static Mapping>,
    pub default: KeyDefault,
    pub secrecy: Secrecy,
    /// A description of the accepted values for the manual. If it is empty, a description is
    /// generated from the other fields.
    pub(super) format: &'static str,
    /// Selects how alternative spellings of the value are converted to the canonical spelling.
    pub(super) spelling: Option<Spelling>,
}

impl Key {
    pub const fn label(mut self, label: &'static str) -> Self {
        self.form.label = Some(label);
        self
    }

    pub const fn help(mut self, help: &'static str) -> Self {
        self.form.help = Some(help);
        self
    }

    pub const fn target(mut self, target: &'static str) -> Self {
        self.form.target = Some(target);
        self
    }

    /// Returns a description of the values that the key accepts, such as "1s to 10m or `off`".
    pub fn takes(&self) -> String {
        if !self.format.is_empty() {
            return self.format.to_owned();
        }

        let mut forms = match self.value {
            ValueType::Switch => vec!["`true`".into(), "`false`".into()],
            ValueType::Whole(0, u64::MAX) => vec!["an integer".into()],
            ValueType::Whole(least, u64::MAX) => vec![format!("an integer of at least {least}")],
            ValueType::Whole(least, most) => vec![format!("{least} to {most}")],
            ValueType::Duration(Duration::ZERO, duration::LONGEST) => vec!["a duration".into()],
            ValueType::Duration(Duration::ZERO, most) => {
                vec![format!("a duration of at most {}", in_days(most))]
            }
            ValueType::Duration(least, most) => {
                vec![format!("{} to {}", in_days(least), in_days(most))]
            }
            ValueType::Text | ValueType::Verbatim => vec!["text".into()],
            ValueType::Scalar => vec!["any single value".into()],
            ValueType::Command => {
                vec!["a list: the absolute path of a program, then its arguments".into()]
            }
            ValueType::Choice | ValueType::Mapping => Vec::new(),
        };

        forms.extend(self.words.iter().map(|word| format!("`{word}`")));
        if self.mapping.is_some() {
            forms.push(match self.shape {
                Shape::Entries(usize::MAX) => "a list of mappings".into(),
                Shape::Entries(most) => format!("a list of at most {most} mappings"),
                Shape::One | Shape::List | Shape::OneOrMore | Shape::Pairs => "a mapping".into(),
            });
        }

        let last = forms.pop().unwrap_or_default();
        if forms.is_empty() { last } else { format!("{} or {last}", forms.join(", ")) }
    }

    /// Returns a description of the key's default, or `None` if the key is required.
    pub fn without(&self) -> Option<String> {
        match self.default {
            KeyDefault::Required(_) => None,
            KeyDefault::Value("{}") => Some("the defaults of its keys".into()),
            // A value with a colon, such as an address, is shown in the quotes that YAML may need.
            KeyDefault::Value(value) if value.contains(':') => Some(format!("`\"{value}\"`")),
            KeyDefault::Value(value) => Some(format!("`{value}`")),
            KeyDefault::Described(description) => Some(description.into()),
        }
    }

    /// Returns whether this key, or any key nested in it, can hold a secret.
    pub(super) const fn has_secrets(&self) -> bool {
        !matches!(self.secrecy, Secrecy::Shown | Secrecy::Plain)
            || matches!(self.mapping, Some(Mapping { has_secrets: true, .. }))
    }
}

/// Formats `span` in days if it is a whole number of days and longer than one day. Otherwise uses
/// hours or a smaller unit.
pub(super) fn in_days(span: Duration) -> String {
    let is_days = span > hours(24) && span.as_secs().is_multiple_of(86_400);
    if is_days { format!("{}d", span.as_secs() / 86_400) } else { duration::show(span) }
}

/// The texts with which the forms of the web interface present a key.
#[derive(Clone, Copy, Debug)]
pub struct FormText {
    /// The label of the key's input field in a web form. A key that selects a kind of check or
    /// contact, such as `tcp`, uses this for the display name of that kind.
    pub label: Option<&'static str>,
    /// The help text for the key in a web form. It replaces the text from the manual. Set it if the
    /// manual's text mentions other keys or YAML syntax, because a form shows neither.
    pub help: Option<&'static str>,
    /// The label of the form field in which the user enters the target of a check or contact. It is
    /// set only on keys that select a kind. For example, it is "Host and port" for the key `tcp`.
    pub target: Option<&'static str>,
}

/// The kind of a text value, such as a URL or a host name. The kind determines how alternative
/// spellings of the value are converted to the canonical one.
#[derive(Clone, Copy, Debug)]
pub enum Spelling {
    Url,
    Address,
    Host,
    Mailbox,
    Instant,
    Zone,
    /// The period or schedule at which a monitored job is expected to report.
    Beat,
    /// PEM text. The absolute path of a PEM file is accepted in its place.
    Pem,
    /// A custom conversion. The function receives the name of the key and the text of the value.
    Own(fn(&str, &str) -> Option<String>),
}

/// The type of a single value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    /// A boolean.
    Switch,
    /// An integer, with its minimum and maximum.
    Whole(u64, u64),
    /// A duration, with its minimum and maximum.
    Duration(Duration, Duration),
    /// One of [`Key::words`].
    Choice,
    /// Text, even if it looks like a number or a boolean.
    Text,
    /// Text, even if it looks like a YAML list or mapping. A JSON document is an example.
    Verbatim,
    /// Text, an integer or a boolean.
    Scalar,
    /// A program and its arguments.
    Command,
    /// A mapping with the keys in [`Key::mapping`]. No other form is accepted.
    Mapping,
}

/// The structure of a key's value: a single value, a list or a mapping.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    One,
    /// A list. On the command line, its items are separated by commas.
    List,
    /// A single value or a list. Unlike `List`, a value on the command line is not split at commas.
    OneOrMore,
    /// A list of at most this many mappings.
    Entries(usize),
    /// A mapping with arbitrary keys, such as headers.
    Pairs,
}

/// The behavior when a key is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyDefault {
    /// A missing key is an error. Holds the hint for the error message.
    Required(&'static str),
    /// The key defaults to this value, which is written without YAML quotes.
    Value(&'static str),
    /// The calling code chooses the default. Holds a description of that default for the manual.
    Described(&'static str),
}

/// Selects which part of a value is secret. That part is masked in output, and is removed from
/// quoted responses and from error messages (N16).
///
/// With every variant except `Shown`, the login of a URL and the tokens in its query are secret
/// too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Secrecy {
    /// Nothing is masked, even if the value looks like a URL with a token. Use this for values that
    /// appear unmasked in reports anyway.
    Shown,
    /// The value is not secret, except for the credentials in a URL. Do not use this variant for a
    /// key that is parsed into the type `Secret`, because the value would be shown unmasked.
    Plain,
    /// The value is not secret, except for the credentials in a URL. Unlike a `Plain` value, it may
    /// also be given as `{file: PATH}`. Examples are a certificate and the URL of a server.
    Public,
    /// The whole value is secret.
    Whole,
    /// The whole value is secret if it contains a word such as `password`.
    IfSensitive,
    /// The value is a URL, and everything after the host is secret.
    UrlPath,
    /// The value is a URL, and everything after the host is secret. The exception is a path of one
    /// short word, such as `/hook`.
    UnguessableUrlPath,
    /// The value of each HTTP header is secret, except for some well-known headers.
    Headers,
    /// The value is a command, and the arguments that carry credentials are secret.
    Arguments,
}

/// Compares two byte strings for equality. `==` on slices is not available in a `const fn`.
pub(super) const fn is_same(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([first, left @ ..], [other, right @ ..]) => *first == *other && is_same(left, right),
        _ => left.is_empty() && right.is_empty(),
    }
}

/// Returns the keys with the given `names`, for a mapping that allows only some of a struct's keys.
pub const fn select<const N: usize>(keys: &[Key], names: [&str; N]) -> [Key; N] {
    let mut selected = [keys[0]; N];
    let mut found = 0;
    let mut at = 0;

    // `names` must be in the same order as `keys`. If a name is unknown or out of order, `keys[at]`
    // goes out of bounds. In a constant, that panic is a compile error.
    while found < N {
        if is_same(keys[at].name.as_bytes(), names[found].as_bytes()) {
            selected[found] = keys[at];
            found += 1;
        }
        at += 1;
    }

    selected
}

/// Builds an array from the field `$field` of each element of the constant array `$table`. This
/// replaces `array::map`, which is not available in constants.
#[macro_export]
macro_rules! column_of {
    ($table:expr, $field:tt) => {{
        let mut column = [$table[0].$field; $table.len()];
        let mut at = 1;
        while at < $table.len() {
            column[at] = $table[at].$field;
            at += 1;
        }
        column
    }};
}
pub use column_of;

type Parse<T> = fn(&Field<'_>) -> Result<T, ConfigError>;
type ParseDeclared<T> = fn(&Field<'_>, &Key) -> Result<T, ConfigError>;

/// The function that parses the value of a key.
enum Parser<T> {
    /// A parser that needs only the value.
    Own(Parse<T>),
    /// A parser that also needs the key's declaration, for its range or its keywords.
    Declared(ParseDeclared<T>),
}

/// A builder for the declaration of a key, together with the parser for its value. It does not yet
/// have the key's name.
///
/// `T` is the type of a parsed value. `R` is the result of `read`: `Option<T>` for an optional key,
/// and `T` for a key that has a default or is required.
///
/// The builder's methods are called in this order:
///
/// 1. A constant or function for the kind of value, such as `TEXT` or `whole(0, 10)`.
/// 2. Any refinements, such as `list`, `secrecy` or `parsed_by`.
/// 3. At most one of `or`, `required` and `or_empty`, which handle a missing key. They change `R`,
///    so no refinement can follow them.
/// 4. `key`, which adds the name and returns the `Key`. The macro `keys!` makes this call.
pub struct Type<T, R = Option<T>> {
    key: Key,
    parser: Parser<T>,
    /// Converts the parsed value, which is `None` for a missing key, to the result of `read`.
    finish: fn(Option<T>) -> R,
}

pub const SWITCH: Type<bool> = Type::new(ValueType::Switch, |field| field.switch());
pub const TEXT: Type<String> = text("", |field| field.text().map(str::to_owned));
pub const TEXTS: Type<Vec<String>> =
    text("text, or a list of texts", |field| field.texts()).shape(Shape::OneOrMore);
pub const COMMAND: Type<Vec<String>> = Type::new(ValueType::Command, command::command);
/// The type of a duration of any length up to `duration::LONGEST`. A unit is always required, even
/// for zero.
pub const DURATION: Type<Duration> =
    Type::new(ValueType::Duration(Duration::ZERO, duration::LONGEST), |field| field.duration());

/// Returns the type of a text value. `format` describes the accepted values for the manual.
pub const fn text<T>(format: &'static str, parse: Parse<T>) -> Type<T> {
    Type::new(ValueType::Text, parse).format(format)
}

/// Returns the type of a value that must be a mapping with the keys of `mapping`.
pub const fn mapping<T>(mapping: &'static Mapping, parse: Parse<T>) -> Type<T> {
    Type::new(ValueType::Mapping, parse).or_mapping(mapping)
}

/// Returns the type of a list of at most `most` mappings. Read such a key with `Table::list`.
pub const fn entries(of: &'static Mapping, most: usize) -> Type<()> {
    mapping(of, |field| field.items().map(drop)).shape(Shape::Entries(most)).without("`[]`")
}

/// Returns the type of a value that is one of the keywords `words`.
pub const fn one_of(words: &'static [&'static str]) -> Type<&'static str> {
    Type::choice(words, |field, key| field.word(key.words))
}

/// Returns the type of a `u64` from `least` to `most`.
pub const fn whole(least: u64, most: u64) -> Type<u64> {
    Type::with(ValueType::Whole(least, most), Parser::Declared(parse_whole))
}

/// Returns the type of a `u32` from `least` to `most`.
pub const fn count(least: u32, most: u32) -> Type<u32> {
    Type::with(ValueType::Whole(least as u64, most as u64), Parser::Declared(parse_whole))
}

/// Returns the type of a duration from `least` to `most`. If `least` is zero, `0` is accepted
/// without a unit.
pub const fn duration(least: Duration, most: Duration) -> Type<Duration> {
    Type::with(ValueType::Duration(least, most), Parser::Declared(parse_duration))
}

pub const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub const fn hours(count: u64) -> Duration {
    seconds(count * 3600)
}

fn parse_whole<T: TryFrom<u64>>(field: &Field<'_>, key: &Key) -> Result<T, ConfigError> {
    let ValueType::Whole(least, most) = key.value else { unreachable!("declared as an integer") };
    T::try_from(field.whole(least, most)?).map_err(|_| field.expected("a smaller integer"))
}

fn parse_duration(field: &Field<'_>, key: &Key) -> Result<Duration, ConfigError> {
    let ValueType::Duration(least, most) = key.value else {
        unreachable!("declared as a duration")
    };
    if least.is_zero() && field.is_zero() { Ok(least) } else { field.duration_within(least, most) }
}

impl Type<u32> {
    /// Also accepts `off`, which is parsed as `None`.
    pub const fn or_off(self) -> Type<Option<u32>> {
        self.words(&["off"]).parser(Parser::Declared(|field, key| {
            if field.is_off() { Ok(None) } else { parse_whole(field, key).map(Some) }
        }))
    }
}

impl Type<Duration> {
    /// Also accepts `off`, which is parsed as `None`.
    pub const fn or_off(self) -> Type<Option<Duration>> {
        self.words(&["off"]).parser(Parser::Declared(|field, key| {
            if field.is_off() { Ok(None) } else { parse_duration(field, key).map(Some) }
        }))
    }
}

impl<T> Type<T> {
    pub const fn new(value: ValueType, parse: Parse<T>) -> Self {
        Self::with(value, Parser::Own(parse))
    }

    pub const fn choice(words: &'static [&'static str], parse: ParseDeclared<T>) -> Self {
        Self::with(ValueType::Choice, Parser::Declared(parse)).words(words)
    }

    /// Creates a `Type` with the default properties: the key is optional and takes a single value.
    /// The other builder methods can change that.
    const fn with(value: ValueType, parser: Parser<T>) -> Self {
        let key = Key {
            name: "",
            means: "",
            form: FormText { label: None, help: None, target: None },
            value,
            shape: Shape::One,
            words: &[],
            mapping: None,
            default: KeyDefault::Described("none"),
            secrecy: Secrecy::Plain,
            format: "",
            spelling: None,
        };
        Self { key, parser, finish: |value| value }
    }

    const fn parser<U>(self, parser: Parser<U>) -> Type<U> {
        Type { key: self.key, parser, finish: |value| value }
    }

    /// Replaces the parser and keeps the rest of the declaration. The new parser usually wraps
    /// [`Self::parse`].
    pub const fn parsed_by<U>(self, parse: Parse<U>) -> Type<U> {
        self.parser(Parser::Own(parse))
    }

    /// Sets the description of the accepted values, for cases where the generated description is
    /// not precise enough.
    pub const fn format(mut self, format: &'static str) -> Self {
        self.key.format = format;
        self
    }

    pub const fn spelled(mut self, spelling: Spelling) -> Self {
        self.key.spelling = Some(spelling);
        self
    }

    /// Sets the keywords that the key accepts.
    pub const fn words(mut self, words: &'static [&'static str]) -> Self {
        self.key.words = words;
        self
    }

    pub const fn value(mut self, value: ValueType) -> Self {
        self.key.value = value;
        self
    }

    pub const fn shape(mut self, shape: Shape) -> Self {
        self.key.shape = shape;
        self
    }

    pub const fn list(self) -> Self {
        self.shape(Shape::List)
    }

    /// Declares that the value may be a mapping with the keys of `mapping`.
    pub const fn or_mapping(mut self, mapping: &'static Mapping) -> Self {
        self.key.mapping = Some(mapping);
        self
    }

    pub const fn secrecy(mut self, secrecy: Secrecy) -> Self {
        self.key.secrecy = secrecy;
        self
    }

    /// Sets the text with which the manual describes what happens if the key is missing. This is
    /// documentation only: the key gets no default value.
    pub const fn without(mut self, description: &'static str) -> Self {
        self.key.default = KeyDefault::Described(description);
        self
    }

    /// Sets the default, which is parsed like any other value.
    pub const fn or(self, value: &'static str) -> Type<T, T> {
        self.always(KeyDefault::Value(value))
    }

    /// Makes the key mandatory. The error for a missing key includes `hint`.
    pub const fn required(self, hint: &'static str) -> Type<T, T> {
        self.always(KeyDefault::Required(hint))
    }

    /// Makes `read` return `T::default()` if the key is missing.
    pub const fn or_empty(self) -> Type<T, T>
    where
        T: Default,
    {
        Type { key: self.key, parser: self.parser, finish: Option::unwrap_or_default }
    }

    /// Makes `read` return `T` instead of `Option<T>`. For that, `default` must handle a missing
    /// key, either by supplying a value or by making it an error.
    const fn always(self, default: KeyDefault) -> Type<T, T> {
        let finish = |value: Option<T>| value.expect("`read` applies the default, or fails");
        Type { key: Key { default, ..self.key }, parser: self.parser, finish }
    }
}

impl<T, R> Type<T, R> {
    /// Completes the declaration with the key's name and its description, `means`.
    pub const fn key(&self, name: &'static str, means: &'static str) -> Key {
        Key { name, means: means.trim_ascii(), ..self.key }
    }

    /// Parses the value `field`, without applying any default.
    pub fn parse(&self, field: &Field<'_>) -> Result<T, ConfigError> {
        match self.parser {
            Parser::Own(parse) => parse(field),
            Parser::Declared(parse) => parse(field, &self.key),
        }
    }

    /// Parses the value of the key `name` in `table`, and applies the default if the key is
    /// missing.
    pub fn read(&self, table: &Table<'_>, name: &str) -> Result<R, ConfigError> {
        // `visit` calls the closure with the key's value or its default. If there is neither,
        // `value` stays `None`.
        let mut value = None;
        table.visit(name, &self.key, &mut |field| {
            value = Some(self.parse(field)?);
            Ok(())
        })?;
        Ok((self.finish)(value))
    }
}
