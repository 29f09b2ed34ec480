//! Typed access to the keys of a `YamlNode`. A key that is missing, unknown or of the wrong type is
//! reported with its line and column, and with a hint.
//!
//! Values are accepted in the spellings that people type, and that YAML 1.1 tools write. A spelling
//! that earlier releases reject is recorded, so that the document can be stored without it.
//!
//! Errors reach the log and the history, so they never quote a secret (N16).

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use quorate_system::installation::with_paths;

use super::address::Address;
use super::error::ConfigError;
use super::keys::{Key, KeyDefault, Mapping, Release, Secrecy, Shape, files};
use super::kind::FileKind;
use super::spans::{Spans, Step};
use super::yaml::{self, YamlNode};
use super::yaml_edit::{self, YamlValue};
use super::zones::NamedZones;
use super::{duration, extension, masks, spelling, suggest, time};

/// Most values of one document that are respelled.
const RESPELLINGS_MAX: usize = 200;

/// What happens to unknown keys and values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Strictness {
    /// They are errors: a person wrote the text.
    Strict,
    /// They are ignored: the cluster committed the text, so they come from a later release (R44).
    Lenient,
}

/// A value that earlier releases refuse as it is written, and what to write instead.
pub(super) struct Respelling {
    /// Where it is.
    pub(super) path: Vec<Step>,
    /// The same value, for all releases.
    pub(super) value: YamlValue,
}

impl Respelling {
    /// The error if the value cannot be replaced automatically.
    pub(super) fn problem(&self, text: &str, file: &str) -> ConfigError {
        let message = "earlier releases do not accept this spelling of the value";
        located(message, text, file, &self.path).hint(format!("write `{}`", self.value.to_yaml()))
    }
}

/// An error at `path` of a text that was parsed earlier.
pub(super) fn located(message: &str, text: &str, file: &str, path: &[Step]) -> ConfigError {
    let location = |tree| Spans::scan(text, &tree)?.location(&spelling::typed_path(&tree, path));
    ConfigError::new(file, message).at(yaml::read(text, file).ok().and_then(location))
}

/// The newest part of a document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Requirement {
    /// The first release that understands it.
    pub release: Release,
    /// Its name in messages, such as "`udp` of `time` in `checks`".
    pub what: String,
}

/// A parsed text, and the name of its file.
pub(super) struct Source<'a> {
    text: &'a str,
    file: &'a str,
    tree: YamlNode,
    /// The tree of `text`, if `tree` is its usual spelling.
    typed: Option<YamlNode>,
    strictness: Strictness,
    /// The keys of the top level.
    top: Cell<&'static Mapping>,
    has_unknown: Cell<bool>,
    respellings: RefCell<Vec<Respelling>>,
    requirement: RefCell<Option<Requirement>>,
    pub(super) zones: RefCell<NamedZones>,
}

impl<'a> Source<'a> {
    /// Parses `text` as YAML.
    pub(super) fn read(
        text: &'a str,
        file: &'a str,
        strictness: Strictness,
    ) -> Result<Self, ConfigError> {
        let tree = yaml::read(text, file)?;
        let has_unknown = Cell::new(false);
        let respellings = RefCell::default();
        let top = Cell::new(const { &Mapping::new("", &[]) });
        let requirement = RefCell::default();
        let zones = RefCell::default();
        Ok(Self {
            text,
            file,
            tree,
            typed: None,
            strictness,
            top,
            has_unknown,
            respellings,
            requirement,
            zones,
        })
    }

    /// Lets `respell` change what a person wrote. Errors are still located in that text.
    pub(super) fn respelled(mut self, respell: fn(&mut YamlNode)) -> Self {
        if self.strictness == Strictness::Strict {
            let typed = self.tree.clone();
            respell(&mut self.tree);
            self.typed = Some(typed).filter(|typed| *typed != self.tree);
        }
        self
    }

    /// The text with the changes of [`Self::respelled`], if there are any.
    pub(super) fn usual_text(&self) -> Option<Result<String, ConfigError>> {
        self.typed.as_ref().map(|_| yaml_edit::rewrite(self.text, self.file, &self.tree))
    }

    /// The newest of the keys and values read so far, unless all releases know them.
    pub(super) fn requirement(&self) -> Option<Requirement> {
        self.requirement.borrow().clone()
    }

    /// Whether nothing has been ignored so far.
    pub(super) fn is_understood(&self) -> bool {
        !self.has_unknown.get()
    }

    /// The values read so far that earlier releases refuse as they are written.
    pub(super) fn into_respellings(self) -> Vec<Respelling> {
        self.respellings.into_inner()
    }

    /// The top-level mapping, which must have only `known` keys.
    pub(super) fn table(&self, known: &'static Mapping) -> Result<Table<'_>, ConfigError> {
        self.top.set(known);
        if self.tree == YamlNode::Nothing {
            let message = "the file is empty, or contains only comments";
            return Err(ConfigError::new(self.file, message).hint(format!(
                "it must be a mapping with these keys: {}",
                known.names().join(", ")
            )));
        }
        Field { source: self, tree: &self.tree, path: Vec::new() }.table(known)
    }

    fn problem_at(&self, path: &[Step], message: String) -> ConfigError {
        let problem = ConfigError::new(self.file, message);
        // Such errors are tolerated, and locating each of them would take a scan.
        if self.strictness == Strictness::Lenient && is_of_monitoring(path) {
            return problem;
        }
        problem.at(self.spans(path).and_then(|(spans, path)| spans.location(&path)))
    }

    /// The spans of the text, and where `path` is in it.
    fn spans(&self, path: &[Step]) -> Option<(Spans<'_>, Vec<Step>)> {
        let typed = self.typed.as_ref().unwrap_or(&self.tree);
        Some((Spans::scan(self.text, typed)?, spelling::typed_path(typed, path)))
    }
}

fn is_of_monitoring(path: &[Step]) -> bool {
    matches!(path.first(), Some(Step::Key(name)) if extension::monitoring_key(name).is_some())
}

/// What `read` returns for a mapping in which no key is set.
pub fn defaults<T>(known: &'static Mapping, read: fn(&Table<'_>) -> Result<T, ConfigError>) -> T {
    read_mapping("{}", known, read).expect("the declared defaults are valid")
}

/// What `read` returns for the mapping in `text`, which belongs to no file.
pub fn read_mapping<T>(
    text: &str,
    known: &'static Mapping,
    read: fn(&Table<'_>) -> Result<T, ConfigError>,
) -> Result<T, ConfigError> {
    let source = Source::read(text, "", Strictness::Strict)?;
    read(&source.table(known)?)
}

/// A value and its path.
#[derive(Clone)]
pub struct Field<'a> {
    source: &'a Source<'a>,
    tree: &'a YamlNode,
    path: Vec<Step>,
}

impl<'a> Field<'a> {
    /// An error about this value, with its location.
    pub fn problem(&self, message: impl Into<String>) -> ConfigError {
        self.source.problem_at(&self.path, self.without_secrets(message.into()))
    }

    /// How this value is called in messages.
    pub fn name(&self) -> String {
        match self.path.last() {
            _ if self.is_stray_header() => "an entry of `headers`".into(),
            Some(Step::Key(name) | Step::Name(name)) => format!("`{}`", name.escape_debug()),
            Some(Step::Item(index)) => format!("item {}", index + 1),
            None => "the file".into(),
        }
    }

    /// An error about the type of this value.
    pub fn expected(&self, what: &str) -> ConfigError {
        self.problem(format!("{} must be {what}, but is {}", self.name(), self.tree.kind()))
    }

    fn expected_mapping(&self) -> ConfigError {
        ConfigError { needs_mapping: true, ..self.expected("a mapping") }
    }

    /// An error that quotes this value, which is not `what`.
    pub fn invalid(&self, what: &str, hint: &str) -> ConfigError {
        let name = self.name();
        let text = self.literal().unwrap_or_default();
        self.problem(format!("{name} is `{}`, which is not {what}", text.escape_debug())).hint(hint)
    }

    /// The value as a mapping that has only `known` keys.
    pub fn table(&self, known: &'static Mapping) -> Result<Table<'a>, ConfigError> {
        if let Some(key) = known.shorthand.and_then(|name| known.get(name))
            && (!self.is_mapping() || key.has_secrets() && self.has_key("file"))
        {
            return Ok(Table { field: self.clone(), entries: &[], known, only: Some(key.name) });
        }
        let YamlNode::Table(entries) = self.tree else {
            let keys = format!("valid keys: {}", known.names().join(", "));
            return Err(self.expected_mapping().hint(keys));
        };
        let table = Table { field: self.clone(), entries, known, only: None };
        match entries.iter().find(|(key, _)| !known.has(key)) {
            None => Ok(table),
            Some(_) if self.ignores_unknown() => Ok(table),
            Some((key, value)) => {
                // Without a space after the colon, a value is part of its key. It may be a secret.
                if let Some((name, _)) = key.split_once([':', '=', ' '])
                    && known.has(name)
                {
                    let message = format!("`{name}` needs a colon and a space before its value");
                    return Err(table.key_problem(key, message));
                }
                let names = known.names();
                let [node, cluster, _] = files();
                let is_top = [node, cluster].iter().any(|file| std::ptr::eq(file.top, known));
                let other = [node, cluster].into_iter().find(|file| is_top && file.top.has(key));
                if let Some(other) = other {
                    return Err(table.of_other_file(key, other.name, FileKind::of(entries)));
                }
                let message = match spelling::other_names::advice(known, key) {
                    Some(advice) => format!("unknown key `{key}`: {advice}"),
                    None => self.unknown_key(key, value, &names),
                };
                let keys = format!("valid keys: {}", names.join(", "));
                Err(table.key_problem(key, message).hint(keys))
            }
        }
    }

    /// Whether unknown keys and values are ignored here. Records that there were some.
    pub fn ignores_unknown(&self) -> bool {
        if self.is_committed() {
            self.source.has_unknown.set(true);
        }
        self.is_committed()
    }

    /// Records that releases before this one do not understand this value.
    pub fn requires(&self, release: Release) {
        let mut newest = self.source.requirement.borrow_mut();
        if release <= newest.as_ref().map_or(Release::Any, |it| it.release) {
            return;
        }
        let key = |step: &Step| match step {
            Step::Key(name) | Step::Name(name) => Some(name.escape_debug().to_string()),
            Step::Item(_) => None,
        };
        let keys: Vec<_> = self.path.iter().filter_map(key).collect();
        let entry = self.path.get(..2).and_then(|path| self.source.tree.at(path));
        let what = match entry.and_then(|entry| entry.at(&[Step::Key("name".into())])) {
            Some(YamlNode::Text(name)) => {
                format!("`{}` of `{}` in `{}`", keys[1..].join("."), name.escape_debug(), keys[0])
            }
            Some(_) | None => format!("`{}`", keys.join(".")),
        };
        *newest = Some(Requirement { release, what });
    }

    /// Declares that this value names a time zone.
    pub fn names_zone(&self, zone: &str) {
        self.source.zones.borrow_mut().0.push((self.path.clone(), zone.to_owned()));
    }

    /// Whether the cluster has committed this text, possibly under another release.
    pub fn is_committed(&self) -> bool {
        self.source.strictness == Strictness::Lenient
    }

    /// The value as a list.
    pub(super) fn items(&self) -> Result<Vec<Self>, ConfigError> {
        let YamlNode::List(items) = self.tree else {
            return Err(self.expected("a list"));
        };
        let item = |(index, tree)| Self {
            source: self.source,
            tree,
            path: [self.path.as_slice(), &[Step::Item(index)]].concat(),
        };
        Ok(items.iter().enumerate().map(item).collect())
    }

    /// Whether the value is a mapping that has `key`.
    pub fn has_key(&self, key: &str) -> bool {
        self.tree.at(&[Step::Key(key.into())]).is_some()
    }

    /// The value as an address with a port.
    pub fn address(&self) -> Result<Address<'a>, ConfigError> {
        let text = self.text()?;
        Address::parse(text).map_err(|error| {
            let name = self.name();
            self.problem(format!("{name} is `{}`: {error}", text.escape_debug()))
                .hint("write host:port, such as \"10.0.0.1:9901\" or \"[2001:db8::1]:9901\"")
        })
    }

    /// The same place with another value, such as one that a default has completed.
    pub(super) fn with_value<'b>(&'b self, tree: &'b YamlNode) -> Field<'b> {
        Field { tree, ..self.clone() }
    }

    /// The value as an address that other nodes can connect to.
    pub(super) fn specific_address(&self) -> Result<Address<'a>, ConfigError> {
        let address = self.address()?;
        if address.is_for_others() {
            return Ok(address);
        }
        if let Some(interface) = address.interface() {
            let message = format!("{} names an interface of one machine, {interface}", self.name());
            let advice = format!(
                "write {} here, and the interface in `listen` of each node's node.yaml",
                address.for_others()
            );
            return Err(self.problem(message).hint(advice));
        }
        let message = format!("{} is a wildcard address", self.name());
        Err(self.problem(message).hint("write the address that the other nodes connect to"))
    }

    /// The value as an absolute path.
    pub fn absolute_path(&self) -> Result<PathBuf, ConfigError> {
        let path = PathBuf::from(self.text()?);
        if path.is_absolute() {
            return Ok(path);
        }
        let message =
            format!("{} is `{}`, which is not an absolute path", self.name(), path.display());
        Err(self.problem(message).hint("write the full path, starting with /"))
    }

    pub fn is_mapping(&self) -> bool {
        matches!(self.tree, YamlNode::Table(_))
    }

    pub(super) fn is_null(&self) -> bool {
        *self.tree == YamlNode::Nothing
    }

    pub fn is_list(&self) -> bool {
        matches!(self.tree, YamlNode::List(_))
    }

    /// The value as a mapping with any keys.
    pub fn entries(&self) -> Result<Vec<(&'a str, Self)>, ConfigError> {
        let YamlNode::Table(entries) = self.tree else { return Err(self.expected_mapping()) };
        let entry = |(key, tree): &'a (String, YamlNode)| {
            let path = [self.path.as_slice(), &[Step::Key(key.clone())]].concat();
            (key.as_str(), Self { source: self.source, tree, path })
        };
        Ok(entries.iter().map(entry).collect())
    }

    /// The items of a list, or else the value itself.
    pub fn one_or_more(&self) -> Vec<Self> {
        self.is_list().then(|| self.items().ok()).flatten().unwrap_or_else(|| vec![self.clone()])
    }

    /// One text, or a list of texts.
    pub(super) fn texts(&self) -> Result<Vec<String>, ConfigError> {
        self.one_or_more().iter().map(|item| item.text().map(str::to_owned)).collect()
    }

    /// What `read` makes of this value. In a committed document that is `None` if any part of it is
    /// unknown or invalid: it comes from a later release (R44).
    pub fn if_understood<T>(
        &self,
        read: impl FnOnce() -> Result<T, ConfigError>,
    ) -> Result<Option<T>, ConfigError> {
        let had_unknown = self.source.has_unknown.replace(false);
        let value = match read() {
            Err(_) if self.ignores_unknown() => None,
            Err(error) => return Err(error),
            Ok(value) if self.source.is_understood() => Some(value),
            Ok(_) => None,
        };
        self.source.has_unknown.set(had_unknown || value.is_none());
        Ok(value)
    }

    /// Records that the document must have `value` here, since earlier releases reject this spelling.
    pub(super) fn respell(&self, value: YamlValue) {
        // Every release that knows these keys reads all their spellings.
        if self.as_text().is_some() && is_of_monitoring(&self.path) {
            return;
        }
        let mut noted = self.source.respellings.borrow_mut();
        if !noted.iter().any(|known| known.path == self.path) {
            noted.push(Respelling { path: self.path.clone(), value });
        }
    }

    /// The value as text. What YAML reads as a number or as null is not text unless quoted (H62):
    /// a program that rewrote the file may have changed its digits.
    pub fn text(&self) -> Result<&'a str, ConfigError> {
        match self.tree {
            YamlNode::Text(text) => Ok(text),
            YamlNode::List(_) | YamlNode::Table(_) => Err(self.expected("text")),
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => {
                let word = self.written().filter(|word| is_yaml_1_1_text(word));
                let word = word.ok_or_else(|| {
                    self.expected("text").hint("if it is meant as text, put it in quotes")
                })?;
                self.respell(YamlValue::Text(word.to_owned()));
                Ok(word)
            }
        }
    }

    /// Text, or an integer, a boolean or null as JSON writes it.
    pub fn literal(&self) -> Result<String, ConfigError> {
        match self.tree {
            YamlNode::Nothing => Ok("null".into()),
            YamlNode::Switch(is_on) => Ok(is_on.to_string()),
            YamlNode::Whole(number) => Ok(number.to_string()),
            YamlNode::Number | YamlNode::Text(_) | YamlNode::List(_) | YamlNode::Table(_) => {
                self.text().map(str::to_owned)
            }
        }
    }

    /// The same, or a fraction or a negative number as it is written.
    pub fn literal_or_number(&self) -> Result<String, ConfigError> {
        if *self.tree == YamlNode::Number { self.hex().map(str::to_owned) } else { self.literal() }
    }

    /// The value as hexadecimal digits. Without quotes, YAML takes some of them for a number. Their
    /// count shows whether a program has changed them.
    pub fn hex(&self) -> Result<&'a str, ConfigError> {
        let Some(digits) = self.written() else { return self.text() };
        self.respell(YamlValue::Text(digits.to_owned()));
        Ok(digits)
    }

    /// A number as it is written. Documents that the cluster committed have text in quotes.
    fn written(&self) -> Option<&'a str> {
        let is_number = matches!(self.tree, YamlNode::Whole(_) | YamlNode::Number);
        let is_typed = self.source.strictness == Strictness::Strict;
        let has_room = self.source.respellings.borrow().len() < RESPELLINGS_MAX;
        let is_wanted = is_number && is_typed && has_room;
        if !is_wanted {
            return None;
        }
        let (spans, path) = self.source.spans(&self.path)?;
        if spans.tree.at(&path) != Some(self.tree) {
            return None;
        }
        self.source.text.get(spans.value(&path)?)
    }

    /// The value, if it is text.
    pub fn as_text(&self) -> Option<&'a str> {
        match self.tree {
            YamlNode::Text(text) => Some(text),
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => None,
            YamlNode::List(_) | YamlNode::Table(_) => None,
        }
    }

    /// Whether it is the number 0, the only duration that needs no unit.
    pub(super) fn is_zero(&self) -> bool {
        *self.tree == YamlNode::Whole(0)
    }

    /// The value as an integer from `least` to `most`.
    pub(super) fn whole(&self, least: u64, most: u64) -> Result<u64, ConfigError> {
        let number = match self.tree {
            YamlNode::Whole(number) => *number,
            YamlNode::Text(digits) => {
                // With a zero in front, YAML 1.1 means another number.
                let number = digits.parse().ok().filter(|number| u64::to_string(number) == *digits);
                let number = number.ok_or_else(|| self.expected("an integer"))?;
                self.respell(YamlValue::Whole(number));
                number
            }
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Number
            | YamlNode::List(_)
            | YamlNode::Table(_) => return Err(self.expected("an integer")),
        };
        if (least..=most).contains(&number) {
            return Ok(number);
        }
        let range = match most {
            u64::MAX => format!("at least {least}"),
            _ => format!("{least} to {most}"),
        };
        Err(self.problem(format!("{} must be {range}, but is {number}", self.name())))
    }

    /// The value as a boolean. YAML 1.1 has six words for it.
    pub fn switch(&self) -> Result<bool, ConfigError> {
        let is_on = self.as_switch().ok_or_else(|| self.expected("true or false"))?;
        if self.as_text().is_some() {
            self.respell(YamlValue::Switch(is_on));
        }
        Ok(is_on)
    }

    pub(super) fn as_switch(&self) -> Option<bool> {
        if let YamlNode::Switch(is_on) = self.tree {
            return Some(*is_on);
        }
        match suggest::plain(self.as_text()?).as_str() {
            "true" | "yes" | "on" => Some(true),
            "false" | "no" | "off" => Some(false),
            _ => None,
        }
    }

    /// Whether it is the word `off`, which programs that read YAML 1.1 write as `false`.
    pub fn is_off(&self) -> bool {
        self.as_switch() == Some(false)
    }

    /// Fails for a list or mapping. For values that are allowed but not used.
    pub(super) fn scalar(&self) -> Result<(), ConfigError> {
        match self.tree {
            YamlNode::List(_) | YamlNode::Table(_) => Err(self.expected("a single value")),
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Whole(_)
            | YamlNode::Number
            | YamlNode::Text(_) => Ok(()),
        }
    }

    /// The value as a duration.
    pub(super) fn duration(&self) -> Result<Duration, ConfigError> {
        let words = match self.tree {
            YamlNode::Whole(number) => number.to_string(),
            YamlNode::Text(text) => text.clone(),
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Number
            | YamlNode::List(_)
            | YamlNode::Table(_) => {
                return Err(self.expected("a duration").hint("write one like 250ms, 5s, 2m or 1h"));
            }
        };
        let span = duration::parse(&words).map_err(|error| match error {
            duration::DurationError::NoUnit(text) => self
                .problem(format!("{} is `{text}`, without a unit", self.name()))
                .hint(format!("write `{text}ms`, `{text}s`, `{text}m` or `{text}h`")),
            error @ (duration::DurationError::Malformed(_)
            | duration::DurationError::TooLong(_)) => {
                self.problem(format!("{}: {error}", self.name()))
            }
        })?;
        if !duration::is_usual(&words) {
            self.respell(YamlValue::Word(duration::show(span)));
        }
        Ok(span)
    }

    /// The value as a duration from `least` to `most`.
    pub(super) fn duration_within(
        &self,
        least: Duration,
        most: Duration,
    ) -> Result<Duration, ConfigError> {
        let span = self.duration()?;
        if (least..=most).contains(&span) {
            return Ok(span);
        }
        let [least, most, shown] = [least, most, span].map(duration::show);
        let name = self.name();
        Err(self.problem(format!("{name} must be {least} to {most}, but is {shown}")))
    }

    /// The value as a time.
    pub fn time(&self) -> Result<SystemTime, ConfigError> {
        let text = self.text()?;
        let time = time::parse(text).ok_or_else(|| {
            let in_utc = format!("{text}Z");
            let is_local = time::parse(&in_utc).is_some() || spelling::instant(&in_utc).is_some();
            let why = if is_local { "has no offset from UTC" } else { "is not a time" };
            self.problem(format!("{} is `{}`, which {why}", self.name(), text.escape_debug())).hint(
                "write UTC like \"2026-03-01T22:00:00Z\", or a local time like \
                 \"2026-03-01T23:00:00+01:00\", in quotes",
            )
        })?;
        if !time::is_usual(text) {
            self.respell(YamlValue::Text(time::show(time)));
        }
        Ok(time)
    }

    /// The value as one of `words`.
    pub(super) fn word(&self, words: &[&'static str]) -> Result<&'static str, ConfigError> {
        self.index_in(words).map(|place| words[place])
    }

    /// The index of the value in `words`.
    pub fn index_in(&self, words: &[&'static str]) -> Result<usize, ConfigError> {
        let text = self.text()?;
        let place =
            words.iter().position(|word| suggest::is_same(word, text)).ok_or_else(|| {
                let meant = suggest::did_you_mean(text, words);
                let unknown =
                    format!("{}: unknown value `{}`{meant}", self.name(), text.escape_debug());
                self.problem(unknown).hint(format!("valid values: {}", words.join(", ")))
            })?;
        if words[place] != text {
            self.respell(YamlValue::Word(words[place].to_owned()));
        }
        Ok(place)
    }

    pub fn secrecy(&self) -> Secrecy {
        masks::secrecy_at(self.source.top.get(), &self.path)
    }

    fn masks(&self) -> masks::SecretFinder<'_> {
        masks::SecretFinder { top: self.source.top.get(), tree: &self.source.tree }
    }

    fn may_have_secrets(&self) -> bool {
        masks::is_in_secret_section(self.source.top.get(), &self.path)
    }

    /// The secrets in this value, and in those below it.
    pub fn secrets(&self) -> Vec<String> {
        self.masks().all_at(&self.path)
    }

    /// `text`, which is this value, as an error may quote it.
    pub(super) fn quotable(&self, text: &str) -> String {
        if !self.may_have_secrets() {
            return text.to_owned();
        }
        self.masks().quotable(&self.path, text)
    }

    /// `message` without the secrets of this value, if it quotes that.
    fn without_secrets(&self, message: String) -> String {
        let Some(text) = self.as_text() else { return message };
        let shown = format!("`{}`", self.quotable(text).escape_debug());
        let forms = [format!("`{text}`"), format!("`{}`", text.escape_debug())];
        match forms.iter().find(|form| message.contains(*form)) {
            Some(form) if !forms.contains(&shown) => message.replace(form, &shown),
            Some(_) | None => message,
        }
    }

    /// Whether this is a header without a value, whose name may be the rest of another one's.
    fn is_stray_header(&self) -> bool {
        let Some((_, parent)) = self.path.split_last() else { return false };
        *self.tree == YamlNode::Nothing
            && masks::secrecy_at(self.source.top.get(), parent) == Secrecy::Headers
    }

    /// In a flow mapping, a comma or a missing space turns part of a value into a key.
    fn unknown_key(&self, key: &str, value: &YamlNode, known: &[&str]) -> String {
        let follows_comma = self.source.text.contains(&format!(",{key}"));
        if !self.may_have_secrets() || *value != YamlNode::Nothing && !follows_comma {
            let meant = suggest::did_you_mean(key, known);
            return format!("unknown key `{}`{meant}", key.escape_debug());
        }
        let meant = suggest::did_you_mean(key.split([':', '=', ' ']).next().unwrap_or(key), known);
        format!(
            "unknown key (not shown, since it may be part of a secret){meant}; a value with a \
             comma needs quotes, and a colon needs a space after it"
        )
    }
}

/// Whether a number such as `1e3` or `0o17` is text in YAML 1.1. Programs that read that version,
/// such as PyYAML, write this text without quotes (<https://yaml.org/type/float.html>).
fn is_yaml_1_1_text(word: &str) -> bool {
    let has_exponent = word.contains(['e', 'E']) && !word.contains('.') && !word.starts_with("0x");
    has_exponent || word.starts_with("0o")
}

/// A mapping with known keys only.
pub struct Table<'a> {
    field: Field<'a>,
    entries: &'a [(String, YamlNode)],
    known: &'static Mapping,
    /// The key whose value was written in place of the mapping.
    only: Option<&'static str>,
}

impl<'a> Table<'a> {
    /// An error about the mapping as a whole.
    pub fn problem(&self, message: impl Into<String>) -> ConfigError {
        self.field.problem(message)
    }

    /// An error at the value of the key `name`, or at the mapping if that key is not set.
    pub fn problem_with(&self, name: &str, message: impl Into<String>) -> ConfigError {
        self.find(name).as_ref().unwrap_or(&self.field).problem(message)
    }

    /// An error about a key, with the key's location.
    fn key_problem(&self, key: &str, message: String) -> ConfigError {
        let path = [self.field.path.as_slice(), &[Step::Name(key.into())]].concat();
        self.field.source.problem_at(&path, message)
    }

    /// The error for a key of the file `other`, in a text that has the keys of `kind`.
    fn of_other_file(&self, key: &str, other: &str, kind: FileKind) -> ConfigError {
        if other == kind.name() {
            let needed = kind.other().name();
            return self
                .key_problem(key, format!("this is a {other}, but a {needed} is expected here"))
                .hint("node.yaml has the settings of one node; all nodes share cluster.yaml");
        }
        self.key_problem(key, format!("unknown key `{key}`, which belongs in {other}"))
            .hint(format!("valid keys: {}", self.known.names().join(", ")))
    }

    /// The whole mapping as YAML.
    pub fn tree(&self) -> &'a YamlNode {
        self.field.tree
    }

    pub fn entries(&self) -> &'a [(String, YamlNode)] {
        self.entries
    }

    pub(super) fn mapping(&self) -> &'static Mapping {
        self.known
    }

    /// The value of the declared key `name`, if it is set.
    pub fn find(&self, name: &str) -> Option<Field<'a>> {
        debug_assert!(self.known.has(name), "`{name}` is not declared");
        self.lookup(name)
    }

    /// The same, but none if the mapping does not declare it.
    fn lookup(&self, name: &str) -> Option<Field<'a>> {
        if self.only == Some(name) {
            return Some(self.field.clone());
        }
        let (_, value) = self.entries.iter().find(|(key, _)| key == name)?;
        if !self.known.has(name) {
            return None;
        }
        Some(self.below(name, value))
    }

    fn below<'b>(&self, name: &str, tree: &'b YamlNode) -> Field<'b>
    where
        'a: 'b,
    {
        let path = [self.field.path.as_slice(), &[Step::Key(name.to_owned())]].concat();
        Field { source: self.field.source, tree, path }
    }

    pub fn field(&self, key: &Key) -> Option<Field<'a>> {
        self.lookup(key.name).inspect(|field| field.requires(key.since))
    }

    /// The value of a key that is declared as required.
    pub fn required(&self, key: &Key) -> Result<Field<'a>, ConfigError> {
        let KeyDefault::Required(hint) = key.default else { unreachable!("declared as required") };
        self.field(key).ok_or_else(|| self.missing(key.name, hint))
    }

    fn missing(&self, name: &str, hint: &str) -> ConfigError {
        self.problem(format!("{} has no `{name}`", self.field.name())).hint(with_paths(hint))
    }

    /// Calls `read` with the value of the key `name`, or with its default if that is a value.
    pub(super) fn visit(
        &self,
        name: &str,
        declared: &Key,
        read: &mut dyn FnMut(&Field<'_>) -> Result<(), ConfigError>,
    ) -> Result<(), ConfigError> {
        match (self.lookup(name), declared.default) {
            (Some(field), _) => {
                field.requires(declared.since);
                read(&field)
            }
            (None, KeyDefault::Value(value)) => read(&self.below(name, &YamlNode::literal(value))),
            (None, KeyDefault::Required(hint)) => Err(self.missing(name, hint)),
            (None, KeyDefault::Described(_)) => Ok(()),
        }
    }

    /// The items of a key that is declared with `entries`; none if it is missing or has no value.
    pub fn list(&self, key: &Key) -> Result<Vec<Field<'a>>, ConfigError> {
        let Shape::Entries(most) = key.shape else { unreachable!("declared with `entries`") };
        let field = self.field(key).filter(|field| *field.tree != YamlNode::Nothing);
        let items = field.map_or(Ok(Vec::new()), |field| field.items())?;
        let Some(extra) = items.get(most) else { return Ok(items) };
        let name = key.name;
        let count = items.len();
        Err(extra.problem(format!("`{name}` has {count} items, but at most {most} are allowed")))
    }

    /// Fails if only one of two keys is set.
    pub fn require_together(&self, first: &str, second: &str) -> Result<(), ConfigError> {
        let missing = match (self.lookup(first), self.lookup(second)) {
            (None, Some(_)) => first,
            (Some(_), None) => second,
            _ => return Ok(()),
        };
        Err(self.missing(missing, &format!("`{first}` and `{second}` must be set together")))
    }

    /// Rejects the keys that a check of this `kind` does not take.
    pub fn refuse_others<'k>(
        &self,
        valid: impl Iterator<Item = &'k str> + Clone,
        kind: &str,
    ) -> Result<(), ConfigError> {
        let other = self.entries.iter().find(|(key, _)| !valid.clone().any(|it| it == key));
        let Some((key, _)) = other else { return Ok(()) };
        Err(self
            .key_problem(key, format!("`{key}` does not apply to a check of the kind `{kind}`"))
            .hint(format!("valid keys: {}", valid.collect::<Vec<_>>().join(", "))))
    }

    /// `result`, but the default in place of an error in a committed document, which then counts as
    /// not understood (R44).
    pub fn tolerate<T: Default>(&self, result: Result<T, ConfigError>) -> Result<T, ConfigError> {
        match result {
            Err(_) if self.field.ignores_unknown() => Ok(T::default()),
            result => result,
        }
    }
}
