//! Typed access to the keys of a `YamlNode`. A key that is missing, unknown or of the wrong type is
//! reported with its line and column, and with a hint. Error messages end up in the log and the
//! history, so they never quote a secret (N16).
//!
//! A `Source` is a whole file, a `Field` is one value in that file, and a `Table` is a mapping
//! whose keys have been checked. The module `values` reads a `Field` as a string, number or other
//! single value. The module `table` reads it as a `Table`.
//!
//! The reader accepts alternative spellings, such as `yes` for `true`. If a spelling is not the
//! canonical one, the reader records a `Respelling`, so that the value can be rewritten before the
//! file is stored.
//!
//! Besides respellings, the `Source` records whether anything in the file was ignored. It learns
//! all this while values are read, so use it in this order:
//!
//! 1. `Source::read` parses the text, and `Source::respelled` may then normalize the tree.
//! 2. `Source::table` returns the top-level mapping. It also tells the reader which values are
//!    secret.
//! 3. The caller reads all keys.
//! 4. `is_understood` and `into_respellings` return what was recorded. They cover only the values
//!    that were read.

mod table;
mod values;

use std::cell::{Cell, RefCell};

use super::error::ConfigError;
use super::keys::{Mapping, Secrecy};
use super::spans::{Spans, Step};
use super::yaml::YamlNode;
use super::yaml_edit::{self, YamlValue};
use super::zones::NamedZones;
use super::{YamlText, cluster, extension, masks, pasted, spelling};

pub use table::Table;

/// How the reader treats unknown keys and values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Strictness {
    /// Unknown keys and values are errors. This mode is for text that a person wrote.
    Strict,
    /// Unknown keys and values are ignored. This mode is for text that the cluster has committed.
    /// Such text was validated before the commit, so anything unknown in it is not a typo but comes
    /// from a later release (R44).
    Lenient,
}

/// A replacement for a value whose spelling is not canonical.
pub(super) struct Respelling {
    /// The path of the value in the file.
    pub(super) path: Vec<Step>,
    /// The same value in its canonical spelling.
    pub(super) value: YamlValue,
}

impl Respelling {
    /// Returns the error that asks the user to correct the spelling by hand. It is used if the
    /// value cannot be replaced automatically.
    pub(super) fn problem(&self, text: &YamlText, file: &str) -> ConfigError {
        let message = "cannot rewrite this value in its canonical spelling";
        text.problem_at(&self.path, file, message).hint(format!("write `{}`", self.value.to_yaml()))
    }
}

/// A parsed configuration file, together with the facts that are collected while its values are
/// read.
pub(super) struct Source<'a> {
    /// The file as the user typed it.
    typed: YamlText,
    /// The name of the file in error messages.
    file: &'a str,
    /// The tree in canonical spelling. It is set only if that differs from the typed tree.
    usual: Option<YamlNode>,
    strictness: Strictness,
    /// The declaration of the top-level mapping, which is used to find out which values are secret.
    /// The method `table` sets this field.
    top: Cell<&'static Mapping>,
    /// Whether an unknown key or value has been ignored.
    has_unknown: Cell<bool>,
    /// Replacements for the values whose spelling is not canonical.
    respellings: RefCell<Vec<Respelling>>,
    /// The time zones that the values read so far refer to.
    pub(super) zones: RefCell<NamedZones>,
}

impl<'a> Source<'a> {
    /// Parses `text` as YAML.
    pub(super) fn read(
        text: &str,
        file: &'a str,
        strictness: Strictness,
    ) -> Result<Self, ConfigError> {
        Ok(Self::of(YamlText::read(text, file)?, file, strictness))
    }

    pub(super) fn of(typed: YamlText, file: &'a str, strictness: Strictness) -> Self {
        Self {
            typed,
            file,
            usual: None,
            strictness,
            top: Cell::new(const { &Mapping::new("", &[]) }),
            has_unknown: Cell::new(false),
            respellings: RefCell::default(),
            zones: RefCell::default(),
        }
    }

    /// Returns the tree from which the values are read.
    fn tree(&self) -> &YamlNode {
        self.usual.as_ref().unwrap_or(self.typed.tree())
    }

    /// Normalizes the tree by calling `respell`, if the text comes from a user. Text that the
    /// cluster has committed is left as it is. Positions in error messages still refer to the
    /// original text.
    pub(super) fn respelled(mut self, respell: fn(&mut YamlNode)) -> Self {
        if self.strictness == Strictness::Strict {
            let mut usual = self.typed.tree().clone();
            respell(&mut usual);
            if usual != *self.typed.tree() {
                self.usual = Some(usual);
            }
        }
        self
    }

    /// Returns the file's text, rewritten with the canonical spellings that [`Self::respelled`] has
    /// put into the tree. Returns `None` if `respelled` changed nothing.
    pub(super) fn usual_text(&self) -> Option<Result<YamlText, ConfigError>> {
        self.usual.as_ref().map(|usual| yaml_edit::rewrite(&self.typed, self.file, usual))
    }

    /// Returns whether all keys and values read so far were known. Returns `false` if the reader
    /// has skipped an unknown one.
    pub(super) fn is_understood(&self) -> bool {
        !self.has_unknown.get()
    }

    /// Returns replacements for the values read so far whose spelling is not canonical.
    pub(super) fn into_respellings(self) -> Vec<Respelling> {
        self.respellings.into_inner()
    }

    /// Returns the top-level mapping, which may contain only the keys that `known` declares.
    pub(super) fn table(&self, known: &'static Mapping) -> Result<Table<'_>, ConfigError> {
        self.top.set(known);
        if self.strictness == Strictness::Strict {
            let is_cluster_file = std::ptr::eq(known, cluster::file().top);
            pasted::refuse_unreadable(&self.typed, self.file, is_cluster_file)?;
        }
        if *self.tree() == YamlNode::Nothing {
            let message = "the file is empty, or contains only comments";
            return Err(ConfigError::new(self.file, message).hint(format!(
                "it must be a mapping with these keys: {}",
                known.names().join(", ")
            )));
        }

        Field { source: self, tree: self.tree(), path: Vec::new() }.table(known)
    }

    /// Creates an error at the position of the key or value at `path`.
    fn problem_at(&self, path: &[Step], message: String) -> ConfigError {
        let problem = ConfigError::new(self.file, message);
        // The caller ignores errors in the monitoring sections of a committed file. Do not compute
        // a line and column for such an error, because that would scan the whole text for nothing.
        if self.strictness == Strictness::Lenient && is_in_monitoring_section(path) {
            return problem;
        }
        problem.at(self.spans(path).and_then(|(spans, path)| spans.location(&path)))
    }

    /// Returns the positions of all values in the original text. Also returns `path`, with its
    /// canonical key names replaced by the names that the user typed.
    fn spans(&self, path: &[Step]) -> Option<(Spans<'_>, Vec<Step>)> {
        Some((self.typed.spans()?, spelling::typed_path(self.typed.tree(), path)))
    }
}

/// Returns whether `path` starts at a top-level key that configures monitoring, such as `checks`.
fn is_in_monitoring_section(path: &[Step]) -> bool {
    matches!(path.first(), Some(Step::Key(name)) if extension::monitoring_key(name).is_some())
}

/// Returns the default settings of a mapping, by calling `read` on an empty mapping.
pub fn defaults<T>(known: &'static Mapping, read: fn(&Table<'_>) -> Result<T, ConfigError>) -> T {
    read_mapping("{}", known, read).expect("the declared defaults are valid")
}

/// Parses `text` as a mapping and converts it with `read`. Errors have no file name.
pub fn read_mapping<T>(
    text: &str,
    known: &'static Mapping,
    read: fn(&Table<'_>) -> Result<T, ConfigError>,
) -> Result<T, ConfigError> {
    let source = Source::read(text, "", Strictness::Strict)?;
    read(&source.table(known)?)
}

/// A value in a configuration file, together with its path from the top level.
#[derive(Clone)]
pub struct Field<'a> {
    source: &'a Source<'a>,
    tree: &'a YamlNode,
    path: Vec<Step>,
}

impl<'a> Field<'a> {
    /// Creates an error at the position of this value. Secrets of the value are removed from
    /// `message`.
    pub fn problem(&self, message: impl Into<String>) -> ConfigError {
        self.source.problem_at(&self.path, self.without_secrets(message.into()))
    }

    /// Returns whether this value is in a file whose top level is declared by `top`.
    pub(super) fn is_below(&self, top: &Mapping) -> bool {
        self.source.top.get().names() == top.names()
    }

    /// Returns the name of this value in error messages: its key, or its position in a list.
    pub fn name(&self) -> String {
        match self.path.last() {
            _ if self.is_stray_header() => "an entry of `headers`".into(),
            Some(Step::Key(name) | Step::Name(name)) => format!("`{}`", name.escape_debug()),
            Some(Step::Item(index)) => format!("item {}", index + 1),
            None => "the file".into(),
        }
    }

    /// Returns whether this value lies below the top-level `key`.
    pub(super) fn is_within(&self, key: &str) -> bool {
        matches!(self.path.first(), Some(Step::Key(name)) if name == key)
    }

    /// Creates the error for a value of the wrong type. `what` names the expected type.
    pub fn expected(&self, what: &str) -> ConfigError {
        self.problem(format!("{} must be {what}, but is {}", self.name(), self.tree.kind()))
    }

    fn expected_mapping(&self) -> ConfigError {
        ConfigError { needs_mapping: true, ..self.expected("a mapping") }
    }

    /// Creates the error for an invalid value, and quotes the value. `what` describes a valid
    /// value.
    pub fn invalid(&self, what: &str, hint: &str) -> ConfigError {
        let name = self.name();
        let text = self.literal().unwrap_or_default();
        self.problem(format!("{name} is `{}`, which is not {what}", text.escape_debug())).hint(hint)
    }

    /// Returns whether the caller should ignore an unknown key or value that it has found. That is
    /// the case in a file that the cluster has committed.
    ///
    /// This has a side effect: it marks a committed file as not fully understood. So call it only
    /// after actually finding something unknown.
    pub fn ignores_unknown(&self) -> bool {
        if self.is_committed() {
            self.source.has_unknown.set(true);
        }
        self.is_committed()
    }

    /// Records that this value refers to the time zone `zone`, whose existence is checked later.
    pub fn names_zone(&self, zone: &str) {
        self.source.zones.borrow_mut().0.push((self.path.clone(), zone.to_owned()));
    }

    /// Returns whether the cluster has already committed this text, possibly while running another
    /// release.
    pub fn is_committed(&self) -> bool {
        self.source.strictness == Strictness::Lenient
    }

    /// Reads the value as a list.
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

    /// Returns whether the value is a mapping that contains `key`.
    pub fn has_key(&self, key: &str) -> bool {
        self.tree.get(key).is_some()
    }

    /// Returns a copy of this field that has the same path but holds the value `tree`. For example,
    /// `tree` can be the original value with defaults filled in.
    pub(super) fn with_value<'b>(&'b self, tree: &'b YamlNode) -> Field<'b> {
        Field { tree, ..self.clone() }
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

    /// Reads the value as a mapping with arbitrary keys.
    pub fn entries(&self) -> Result<Vec<(&'a str, Self)>, ConfigError> {
        let YamlNode::Table(entries) = self.tree else { return Err(self.expected_mapping()) };
        let entry = |(key, tree): &'a (String, YamlNode)| {
            let path = [self.path.as_slice(), &[Step::Key(key.clone())]].concat();
            (key.as_str(), Self { source: self.source, tree, path })
        };
        Ok(entries.iter().map(entry).collect())
    }

    /// Returns the items if the value is a list, and otherwise the value as the only item.
    pub fn one_or_more(&self) -> Vec<Self> {
        if self.is_list()
            && let Ok(items) = self.items()
        {
            return items;
        }
        vec![self.clone()]
    }

    /// Calls `read` to parse this value, and returns `None` if the value comes from a later release
    /// (R44).
    ///
    /// That is assumed if the value is unknown or invalid here, but is in a file that the cluster
    /// has committed. Some node must then have accepted the value. In any other file, such a value
    /// is an error.
    pub fn if_understood<T>(
        &self,
        read: impl FnOnce() -> Result<T, ConfigError>,
    ) -> Result<Option<T>, ConfigError> {
        // Find out whether `read` ignores any part of this value. The flag `has_unknown` records
        // that, but it is shared by the whole file. So clear the flag first, and restore its old
        // value afterwards.
        let had_unknown = self.source.has_unknown.replace(false);
        let value = match read() {
            Err(_) if self.ignores_unknown() => None,
            Err(error) => return Err(error),
            Ok(value) if self.source.is_understood() => Some(value),
            // `read` succeeded, but only by ignoring a part of the value.
            Ok(_) => None,
        };

        self.source.has_unknown.set(had_unknown || value.is_none());
        Ok(value)
    }

    /// Records that this value must be stored as `value`, because the user typed a spelling that is
    /// not canonical.
    pub(super) fn respell(&self, value: YamlValue) {
        // A string in a monitoring section keeps its alternative spelling, such as `yes` for
        // `true`. Only the module `spelling` rewrites strings there.
        if self.as_text().is_some() && is_in_monitoring_section(&self.path) {
            return;
        }

        let mut respellings = self.source.respellings.borrow_mut();
        if !respellings.iter().any(|other| other.path == self.path) {
            respellings.push(Respelling { path: self.path.clone(), value });
        }
    }

    /// Returns which parts of this value are secret, according to the declaration of its key.
    pub fn secrecy(&self) -> Secrecy {
        masks::secrecy_at(self.source.top.get(), &self.path)
    }

    fn secret_finder(&self) -> masks::SecretFinder<'_> {
        masks::SecretFinder { top: self.source.top.get(), tree: self.source.tree() }
    }

    fn may_have_secrets(&self) -> bool {
        masks::is_in_secret_section(self.source.top.get(), &self.path)
    }

    /// Returns the secrets in this value and in all values nested in it.
    pub fn secrets(&self) -> Vec<String> {
        self.secret_finder().all_at(&self.path)
    }

    /// Returns `text`, the text of this value, with its secrets hidden so that an error can quote
    /// it.
    pub(super) fn quotable(&self, text: &str) -> String {
        if !self.may_have_secrets() {
            return text.to_owned();
        }
        self.secret_finder().quotable(&self.path, text)
    }

    /// If `message` quotes this value, hides the value's secrets in the quotation.
    fn without_secrets(&self, message: String) -> String {
        let Some(text) = self.as_text() else { return message };
        let masked = format!("`{}`", self.quotable(text).escape_debug());

        // A message quotes the value in backticks, either verbatim or escaped.
        let quotations = [format!("`{text}`"), format!("`{}`", text.escape_debug())];
        let has_secrets = !quotations.contains(&masked);
        match quotations.iter().find(|quotation| message.contains(*quotation)) {
            Some(quotation) if has_secrets => message.replace(quotation, &masked),
            Some(_) | None => message,
        }
    }

    /// Returns whether this is an entry of `headers` that has no value. Such an entry's name may be
    /// part of a secret, and must not be shown. For example, YAML reads `{X-Key: abc,def}` as the
    /// entry `X-Key: abc`, followed by an entry named `def`.
    fn is_stray_header(&self) -> bool {
        let Some((_, parent)) = self.path.split_last() else { return false };
        *self.tree == YamlNode::Nothing
            && masks::secrecy_at(self.source.top.get(), parent) == Secrecy::Headers
    }
}
