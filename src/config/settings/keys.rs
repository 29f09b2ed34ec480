//! Declarations of the keys in settings files. Each key is declared once, beside the code that uses
//! its value. The parser, the manual, completions, masks, redaction and `KEY=VALUE` arguments all
//! follow from that declaration.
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
//! A key whose meaning depends on other parts of the file is a constant instead, such as
//! `const ON: Key = TEXT.list().key("on", "The nodes that probe.")`, read with `Table::field`.
//! In descriptions, text in backticks is a key, a literal value or a command.

use std::time::Duration;

use super::error::ConfigError;
use super::reader::{Field, Table};
use super::{cluster, command, duration, node_keys, service};

/// Declares a struct whose fields are keys, with `KEYS` and `read`.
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

        impl $name {
            $visibility const KEYS: &[$crate::settings::keys::Key] = &[$(
                $type.key([$($key,)? stringify!($field)][0], concat!($($means),+))
                    $(.label($label))? $(.help($help))? $(.target($target))?,
            )*];

            $visibility fn read(
                table: &$crate::settings::reader::Table<'_>,
            ) -> Result<Self, $crate::settings::ConfigError> {
                Ok(Self {$(
                    $field: const { &$type }.read(table, [$($key,)? stringify!($field)][0])?,
                )*})
            }
        }
    };
}

/// The type of a key that takes one of several words: `choice!["up" => true, "down" => false]`, or
/// `choice![Role::word; Role::Voter, Role::Witness]`.
#[macro_export]
macro_rules! choice {
    ($word:path; $($value:expr),+) => { $crate::settings::keys::choice![$($word($value) => $value),+] };
    ($($word:expr => $value:expr),+ $(,)?) => {
        $crate::settings::keys::Type::choice(const { &[$($word),+] }, |field, key| {
            Ok([$($value),+][field.index_in(key.words)?])
        })
    };
}

pub use {choice, keys};

/// One of the settings files.
#[derive(Debug)]
pub struct File {
    pub name: &'static str,
    pub about: &'static str,
    /// A valid example.
    pub example: &'static str,
    pub top: &'static Mapping,
}

/// node.yaml, cluster.yaml and a service file, with the keys of this build.
pub fn files() -> [&'static File; 3] {
    [&node_keys::FILE, cluster::file(), service::file()]
}

/// Rules for the values in all files.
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
    /// All its mappings, each once, the top level first.
    pub fn mappings(&self) -> Vec<&'static Mapping> {
        let mut all = Vec::<&Mapping>::new();
        let mut pending = vec![self.top];
        while let Some(mapping) = pending.pop() {
            if all.iter().all(|known| known.place != mapping.place) {
                all.push(mapping);
                pending.extend(mapping.keys().iter().rev().filter_map(|key| key.mapping));
            }
        }
        all
    }
}

/// The keys of a YAML mapping.
#[derive(Debug)]
pub struct Mapping {
    /// Its heading in the manual; empty for the top level of a file.
    pub place: &'static str,
    pub about: &'static str,
    /// The keys that do not depend on a kind.
    pub groups: &'static [&'static [Key]],
    /// Alternatives, of which the mapping has exactly one.
    pub kinds: &'static [Kind],
    /// The key whose value may be written in place of the whole mapping.
    pub shorthand: Option<&'static str>,
}

/// A kind of check or contact: the key that selects it, and the further keys that it allows.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub key: Key,
    pub options: &'static [&'static [Key]],
}

impl Mapping {
    pub const fn new(place: &'static str, groups: &'static [&'static [Key]]) -> Self {
        Self { place, about: "", groups, kinds: &[], shorthand: None }
    }

    pub const fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    pub const fn with_kinds(self, kinds: &'static [Kind]) -> Self {
        Self { kinds, ..self }
    }

    pub const fn or_only(self, key: &'static str) -> Self {
        Self { shorthand: Some(key), ..self }
    }

    /// Kinds may share options, so a name can appear more than once.
    pub(super) fn declarations(&self) -> impl Iterator<Item = &'static Key> {
        let options = self.kinds.iter().flat_map(|kind| kind.options).copied().flatten();
        let common = self.groups.iter().copied().flatten();
        common.chain(self.kinds.iter().map(|kind| &kind.key)).chain(options)
    }

    /// All its keys, each once.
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

    /// Whether any key in it, at any depth, can hold a secret.
    pub(super) fn has_secrets(&self) -> bool {
        self.declarations().any(Key::has_secrets)
    }
}

/// All that is known about a key without reading a file.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    /// Its description, in sentences.
    pub means: &'static str,
    pub form: FormText,
    pub value: ValueType,
    pub shape: Shape,
    /// The values of a choice; for other types, keywords that are accepted too, such as `off`.
    pub words: &'static [&'static str],
    /// The keys of its value, where that is or may be a mapping.
    pub mapping: Option<&'static Mapping>,
    pub default: KeyDefault,
    pub secrecy: Secrecy,
    /// The first release that knows it.
    pub since: Release,
    /// A description of its values; empty if that follows from the other fields.
    pub(super) format: &'static str,
    /// Which other spellings of its values are accepted.
    pub(super) spelling: Option<Spelling>,
}

/// How the forms of the web interface present a key.
#[derive(Clone, Copy, Debug)]
pub struct FormText {
    /// The label of its field; for the key of a kind, the name of that kind.
    pub label: Option<&'static str>,
    /// Replaces the description, the values and the default, where those speak of keys or of YAML.
    pub help: Option<&'static str>,
    /// For the key of a kind: the label of its field.
    pub target: Option<&'static str>,
}

/// A kind of text that users of other tools spell differently.
#[derive(Clone, Copy, Debug)]
pub enum Spelling {
    Url,
    Address,
    Host,
    Mailbox,
    Instant,
    Zone,
    /// The period or schedule of a beat.
    Beat,
    /// PEM text, for which the path of a file may stand.
    Pem,
    /// The key has its own function, which gets the name of the key and the text.
    Own(fn(&str, &str) -> Option<String>),
}

/// A release that added something to cluster.yaml. An edit that begins to use it is rejected while
/// a voter is older.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Release {
    /// Any release that can be in a cluster with this one.
    Any,
    V0_8,
    V0_9,
    V0_10,
}

/// The type of a single value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    Switch,
    /// An integer, with its minimum and maximum.
    Whole(u64, u64),
    /// A duration, with its minimum and maximum.
    Duration(Duration, Duration),
    /// One of [`Key::words`].
    Choice,
    /// Text, even if it looks like a number or a boolean.
    Text,
    /// Text, even if it looks like a list or a mapping, as JSON does.
    Verbatim,
    /// Text, an integer or a boolean.
    Scalar,
    /// A program and its arguments.
    Command,
    /// Only [`Key::mapping`].
    Mapping,
}

/// How many values a key has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    One,
    /// A list, whose items are separated by commas on the command line.
    List,
    /// One value, which may contain commas, or a list.
    OneOrMore,
    /// A list of at most this many mappings.
    Entries(usize),
    /// A mapping with arbitrary keys, such as headers.
    Pairs,
}

/// What applies if a key is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyDefault {
    /// That is an error, with this hint.
    Required(&'static str),
    /// This value, without quotes.
    Value(&'static str),
    /// What this text describes.
    Described(&'static str),
}

/// Which part of a value is masked in output, and removed from quoted responses and from errors
/// (N16). Unless it is `Shown`, that includes the login of a URL and the tokens in its query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Secrecy {
    /// Nothing, even if it looks like a URL with a token: reports show it anyway.
    Shown,
    /// Nothing else. Such a key cannot be read as a `Secret`.
    Plain,
    /// Nothing else, although it may be in a file: a certificate, or the URL of a server.
    Public,
    Whole,
    /// All of it, if it has a word such as `password`.
    IfSensitive,
    UrlPath,
    /// The same, unless that is one short word such as `/hook`.
    UnguessableUrlPath,
    /// The value of each header, except for some well-known ones.
    Headers,
    /// The arguments of a command that carry credentials.
    Arguments,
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

    /// A description of its values.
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
        forms.extend(self.mapping.map(|_| match self.shape {
            Shape::Entries(usize::MAX) => "a list of mappings".into(),
            Shape::Entries(most) => format!("a list of at most {most} mappings"),
            Shape::One | Shape::List | Shape::OneOrMore | Shape::Pairs => "a mapping".into(),
        }));
        let last = forms.pop().unwrap_or_default();
        if forms.is_empty() { last } else { format!("{} or {last}", forms.join(", ")) }
    }

    /// A description of its default; none if it is required.
    pub fn without(&self) -> Option<String> {
        match self.default {
            KeyDefault::Required(_) => None,
            KeyDefault::Value("{}") => Some("the defaults of its keys".into()),
            KeyDefault::Value(value) if value.contains(':') => Some(format!("`\"{value}\"`")),
            KeyDefault::Value(value) => Some(format!("`{value}`")),
            KeyDefault::Described(words) => Some(words.into()),
        }
    }

    pub(super) fn has_secrets(&self) -> bool {
        !matches!(self.secrecy, Secrecy::Shown | Secrecy::Plain)
            || self.mapping.is_some_and(Mapping::has_secrets)
    }
}

pub(super) fn in_days(span: Duration) -> String {
    let is_days = span > hours(24) && span.as_secs().is_multiple_of(86_400);
    if is_days { format!("{}d", span.as_secs() / 86_400) } else { duration::show(span) }
}

/// `==`, which a constant cannot use.
pub(super) const fn is_same(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([first, left @ ..], [other, right @ ..]) => *first == *other && is_same(left, right),
        _ => left.is_empty() && right.is_empty(),
    }
}

/// The keys with these `names`, for a mapping that has only some of a struct's keys.
pub const fn select<const N: usize>(keys: &[Key], names: [&str; N]) -> [Key; N] {
    let mut selected = [keys[0]; N];
    let mut done = 0;
    let mut at = 0;
    // The names are in the order of `keys`. An unknown one fails the build.
    while done < N {
        if is_same(keys[at].name.as_bytes(), names[done].as_bytes()) {
            selected[done] = keys[at];
            done += 1;
        }
        at += 1;
    }
    selected
}

/// The field `$field` of each row of a constant table.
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

enum Parser<T> {
    Own(Parse<T>),
    /// It takes its range or its words from the declaration.
    Declared(ParseDeclared<T>),
}

/// A declaration without a name. It parses a `T`, and reading it returns an `R`: `Option<T>`, or
/// `T` once it has a default or is required.
pub struct Type<T, R = Option<T>> {
    key: Key,
    parser: Parser<T>,
    finish: fn(Option<T>) -> R,
}

pub const SWITCH: Type<bool> = Type::new(ValueType::Switch, |field| field.switch());
pub const TEXT: Type<String> = text("", |field| field.text().map(str::to_owned));
pub const TEXTS: Type<Vec<String>> =
    text("text, or a list of texts", |field| field.texts()).shape(Shape::OneOrMore);
pub const COMMAND: Type<Vec<String>> = Type::new(ValueType::Command, command::command);
/// Any duration; even zero needs a unit.
pub const DURATION: Type<Duration> =
    Type::new(ValueType::Duration(Duration::ZERO, duration::LONGEST), |field| field.duration());

/// Text that `format` describes.
pub const fn text<T>(format: &'static str, parse: Parse<T>) -> Type<T> {
    Type::new(ValueType::Text, parse).format(format)
}

pub const fn mapping<T>(mapping: &'static Mapping, parse: Parse<T>) -> Type<T> {
    Type::new(ValueType::Mapping, parse).or_mapping(mapping)
}

/// A list of at most `most` mappings, for `Table::list`.
pub const fn entries(of: &'static Mapping, most: usize) -> Type<()> {
    mapping(of, |field| field.items().map(drop)).shape(Shape::Entries(most)).without("`[]`")
}

pub const fn one_of(words: &'static [&'static str]) -> Type<&'static str> {
    Type::choice(words, |field, key| field.word(key.words))
}

pub const fn whole(least: u64, most: u64) -> Type<u64> {
    Type::with(ValueType::Whole(least, most), Parser::Declared(parse_whole))
}

pub const fn count(least: u32, most: u32) -> Type<u32> {
    Type::with(ValueType::Whole(least as u64, most as u64), Parser::Declared(parse_whole))
}

/// A duration in this range. If that includes zero, `0` needs no unit.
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
    pub const fn or_off(self) -> Type<Option<u32>> {
        self.words(&["off"]).parser(Parser::Declared(|field, key| {
            (!field.is_off()).then(|| parse_whole(field, key)).transpose()
        }))
    }
}

impl Type<Duration> {
    pub const fn or_off(self) -> Type<Option<Duration>> {
        self.words(&["off"]).parser(Parser::Declared(|field, key| {
            (!field.is_off()).then(|| parse_duration(field, key)).transpose()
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
            since: Release::Any,
            format: "",
            spelling: None,
        };
        Self { key, parser, finish: |value| value }
    }

    const fn parser<U>(self, parser: Parser<U>) -> Type<U> {
        Type { key: self.key, parser, finish: |value| value }
    }

    /// The same declaration with another parser, which usually wraps [`Self::parse`].
    pub const fn parsed_by<U>(self, parse: Parse<U>) -> Type<U> {
        self.parser(Parser::Own(parse))
    }

    /// Describes the values, where the type does not say enough.
    pub const fn format(mut self, format: &'static str) -> Self {
        self.key.format = format;
        self
    }

    pub const fn spelled(mut self, spelling: Spelling) -> Self {
        self.key.spelling = Some(spelling);
        self
    }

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

    pub const fn or_mapping(mut self, mapping: &'static Mapping) -> Self {
        self.key.mapping = Some(mapping);
        self
    }

    pub const fn secrecy(mut self, secrecy: Secrecy) -> Self {
        self.key.secrecy = secrecy;
        self
    }

    /// Describes a default that the caller works out.
    pub const fn without(mut self, description: &'static str) -> Self {
        self.key.default = KeyDefault::Described(description);
        self
    }

    /// Sets the default, which is parsed like any other value.
    pub const fn or(self, value: &'static str) -> Type<T, T> {
        self.always(KeyDefault::Value(value))
    }

    /// `hint` is shown if the key is missing.
    pub const fn required(self, hint: &'static str) -> Type<T, T> {
        self.always(KeyDefault::Required(hint))
    }

    pub const fn or_empty(self) -> Type<T, T>
    where
        T: Default,
    {
        Type { key: self.key, parser: self.parser, finish: Option::unwrap_or_default }
    }

    const fn always(self, default: KeyDefault) -> Type<T, T> {
        let finish = |value: Option<T>| value.expect("`read` applies the default, or fails");
        Type { key: Key { default, ..self.key }, parser: self.parser, finish }
    }
}

impl<T, R> Type<T, R> {
    /// Marks a key that earlier releases do not know. For a new value of a key that they know, see
    /// [`Field::requires`].
    pub const fn since(mut self, release: Release) -> Self {
        self.key.since = release;
        self
    }

    pub const fn key(&self, name: &'static str, means: &'static str) -> Key {
        Key { name, means: means.trim_ascii(), ..self.key }
    }

    pub fn parse(&self, field: &Field<'_>) -> Result<T, ConfigError> {
        match self.parser {
            Parser::Own(parse) => parse(field),
            Parser::Declared(parse) => parse(field, &self.key),
        }
    }

    /// The value of the key `name` in `table`.
    pub fn read(&self, table: &Table<'_>, name: &str) -> Result<R, ConfigError> {
        let mut value = None;
        table.visit(name, &self.key, &mut |field| {
            self.parse(field).map(|parsed| value = Some(parsed))
        })?;
        Ok((self.finish)(value))
    }
}
