//! Typed access to the keys of a `YamlNode`. A key that is missing, unknown or of the wrong type is
//! reported with its line and column, and with a hint.

mod collections;
mod secrets;
mod values;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;

use super::address::Address;
use super::error::ConfigError;
use super::kind::FileKind;
use super::known_keys::{FILES, Mapping};
use super::locate::{Step, locate};
use super::yaml::{self, YamlNode};
use super::yaml_edit::YamlValue;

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
        let message = "earlier releases do not read this value as it is written";
        ConfigError::new(file, message)
            .at(locate(text, &self.path))
            .hint(format!("write `{}`", self.value.to_yaml()))
    }
}

/// A parsed text, and the name of its file.
pub(super) struct Source<'a> {
    text: &'a str,
    file: &'a str,
    tree: YamlNode,
    strictness: Strictness,
    has_unknown: Cell<bool>,
    respellings: RefCell<Vec<Respelling>>,
}

impl<'a> Source<'a> {
    /// Parses `text` as YAML.
    pub(super) fn read(
        text: &'a str,
        file: &'a str,
        strictness: Strictness,
    ) -> Result<Self, ConfigError> {
        let tree = yaml::read(text, file)?;
        let (has_unknown, respellings) = (Cell::new(false), RefCell::default());
        Ok(Self { text, file, tree, strictness, has_unknown, respellings })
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
        // Such errors are tolerated, and locating each of them would take a parse.
        if self.strictness == Strictness::Lenient && is_of_monitoring(path) {
            return problem;
        }
        problem.at(locate(self.text, path))
    }
}

fn is_of_monitoring(path: &[Step]) -> bool {
    matches!(path.first(), Some(Step::Key(key)) if super::monitoring::KEYS.contains(&key.as_str()))
}

/// A value and its path.
#[derive(Clone)]
pub(super) struct Field<'a> {
    source: &'a Source<'a>,
    tree: &'a YamlNode,
    path: Vec<Step>,
}

impl<'a> Field<'a> {
    /// An error about this value, with its location.
    pub(super) fn problem(&self, message: impl Into<String>) -> ConfigError {
        self.source.problem_at(&self.path, self.without_secrets(message.into()))
    }

    /// How this value is called in messages.
    pub(super) fn name(&self) -> String {
        match self.path.last() {
            _ if self.is_stray_header() => "an entry of `headers`".into(),
            Some(Step::Key(name) | Step::Name(name)) => format!("`{}`", name.escape_debug()),
            Some(Step::Item(index)) => format!("item {}", index + 1),
            None => "the document".into(),
        }
    }

    /// An error about the type of this value.
    pub(super) fn expected(&self, what: &str) -> ConfigError {
        self.problem(format!("{} must be {what}, but is {}", self.name(), self.tree.kind()))
    }

    /// An error that quotes this value, which is not `what`.
    pub(super) fn invalid(&self, what: &str, hint: &str) -> ConfigError {
        let (name, text) = (self.name(), self.literal().unwrap_or_default());
        self.problem(format!("{name} is `{}`, which is not {what}", text.escape_debug())).hint(hint)
    }

    /// The value as a mapping that has only `known` keys.
    pub(super) fn table(&self, known: &'static Mapping) -> Result<Table<'a>, ConfigError> {
        let YamlNode::Table(entries) = self.tree else {
            let keys = format!("valid keys: {}", known.names().join(", "));
            return Err(self.expected("a mapping").hint(keys));
        };
        let table = Table { field: self.clone(), entries, known };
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
                let other = FILES.iter().find(|file| {
                    let top = file.mappings[0];
                    self.path.is_empty() && top.place == known.place && top.has(key)
                });
                if let Some(other) = other {
                    return Err(table.of_other_file(key, other.name, FileKind::of(entries)));
                }
                let message = self.unknown_key(key, value, &names);
                let keys = format!("valid keys: {}", names.join(", "));
                Err(table.key_problem(key, message).hint(keys))
            }
        }
    }

    /// Whether unknown keys and values are ignored here. Records that there were some.
    pub(super) fn ignores_unknown(&self) -> bool {
        let is_lenient = self.source.strictness == Strictness::Lenient;
        if is_lenient {
            self.source.has_unknown.set(true);
        }
        is_lenient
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
    pub(super) fn has_key(&self, key: &str) -> bool {
        self.tree.at(&[Step::Key(key.into())]).is_some()
    }

    /// The value as an address with a port.
    pub(super) fn address(&self) -> Result<Address<'a>, ConfigError> {
        let text = self.text()?;
        Address::parse(text).map_err(|error| {
            let name = self.name();
            self.problem(format!("{name} is `{}`: {error}", text.escape_debug()))
                .hint("write host:port, such as \"10.0.0.1:9901\" or \"[2001:db8::1]:9901\"")
        })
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
        let message = format!("{} stands for all addresses of a machine, not for one", self.name());
        Err(self.problem(message).hint("write the address that the other nodes connect to"))
    }

    /// The value as an absolute path.
    pub(super) fn absolute_path(&self) -> Result<PathBuf, ConfigError> {
        let path = PathBuf::from(self.text()?);
        if path.is_absolute() {
            return Ok(path);
        }
        let message =
            format!("{} is `{}`, which is not an absolute path", self.name(), path.display());
        Err(self.problem(message).hint("write the full path, starting with /"))
    }
}

/// A mapping with known keys only.
pub(super) struct Table<'a> {
    field: Field<'a>,
    entries: &'a [(String, YamlNode)],
    known: &'static Mapping,
}

impl<'a> Table<'a> {
    /// An error about the mapping as a whole.
    pub(super) fn problem(&self, message: impl Into<String>) -> ConfigError {
        self.field.problem(message)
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

    pub(super) fn entries(&self) -> &'a [(String, YamlNode)] {
        self.entries
    }

    /// The value of `key`, if it is there. The table of keys must have it.
    pub(super) fn find(&self, key: &str) -> Option<Field<'a>> {
        debug_assert!(self.known.has(key), "`{key}` is not in the table of keys");
        let (name, tree) = self.entries.iter().find(|(name, _)| name == key)?;
        let path = [self.field.path.as_slice(), &[Step::Key(name.clone())]].concat();
        Some(Field { source: self.field.source, tree, path })
    }

    /// The value of a required `key`; `hint` says what to write.
    pub(super) fn need(&self, key: &str, hint: &str) -> Result<Field<'a>, ConfigError> {
        self.find(key).ok_or_else(|| {
            let owner = self.field.name();
            self.problem(format!("{owner} has no `{key}`")).hint(hint)
        })
    }
}
