//! Reads a `Field` as a mapping with declared keys, and reports keys that are unknown or missing.
//!
//! `Field::table` checks the names of the keys. Their values are checked only when the caller reads
//! them.

use quorate_system::installation::with_paths;

use super::Field;
use crate::error::ConfigError;
use crate::keys::{Key, KeyDefault, Mapping, Shape, files};
use crate::kind::FileKind;
use crate::spans::Step;
use crate::yaml::YamlNode;
use crate::{spelling, suggest};

/// A mapping whose keys have been checked against their declarations.
pub struct Table<'a> {
    field: Field<'a>,
    entries: &'a [(String, YamlNode)],
    /// The declarations of the keys that this mapping may contain.
    known: &'static Mapping,
    /// If the mapping is abbreviated to a single value, this is the key that the value belongs to.
    /// For `process: haproxy`, it is `name`.
    shorthand_key: Option<&'static str>,
}

impl<'a> Field<'a> {
    /// Reads the value as a mapping, which may contain only the keys that `known` declares.
    pub fn table(&self, known: &'static Mapping) -> Result<Table<'a>, ConfigError> {
        // A mapping that declares a `shorthand` key may be written as a single value: `process:
        // haproxy` stands for `process: {name: haproxy}`. A secret written as `{file: PATH}` also
        // counts as a single value.
        if let Some(key) = known.shorthand.and_then(|name| known.get(name))
            && (!self.is_mapping() || key.has_secrets() && self.has_key("file"))
        {
            return Ok(Table {
                field: self.clone(),
                entries: &[],
                known,
                shorthand_key: Some(key.name),
            });
        }

        let YamlNode::Table(entries) = self.tree else {
            let keys = format!("valid keys: {}", known.names().join(", "));
            return Err(self.expected_mapping().hint(keys));
        };

        let table = Table { field: self.clone(), entries, known, shorthand_key: None };
        match entries.iter().find(|(key, _)| !known.has(key)) {
            None => Ok(table),
            Some(_) if self.ignores_unknown() => Ok(table),
            Some((key, value)) => Err(table.unknown_key_problem(key, value)),
        }
    }

    /// Returns the error message for an unknown key. The message does not quote the key if it may
    /// really be part of a secret. That can happen inside `{...}`, where an unquoted comma in a
    /// value makes YAML read the rest of the value as a key.
    fn unknown_key(&self, key: &str, value: &YamlNode, known: &[&str]) -> String {
        // Do not quote the key if it may be the tail of a secret. For example, YAML reads
        // `{password: abc,def}` as `password: abc` and a key `def` without a value. A key is
        // therefore suspect if it directly follows a comma or has no value.
        let follows_comma = self.source.typed.text().contains(&format!(",{key}"));
        let may_be_split_off = *value == YamlNode::Nothing || follows_comma;
        let may_be_secret = self.may_have_secrets() && may_be_split_off;
        if !may_be_secret {
            let suggestion = suggest::did_you_mean(key, known);
            return format!("unknown key `{}`{suggestion}", key.escape_debug());
        }

        let suggestion =
            suggest::did_you_mean(key.split([':', '=', ' ']).next().unwrap_or(key), known);
        format!(
            "unknown key (not shown, since it may be part of a secret){suggestion}; a value with a \
             comma needs quotes, and a colon needs a space after it"
        )
    }
}

impl<'a> Table<'a> {
    /// Creates an error about the mapping as a whole.
    pub fn problem(&self, message: impl Into<String>) -> ConfigError {
        self.field.problem(message)
    }

    /// Creates an error at the value of the key `name`, or at the mapping if that key is not set.
    pub fn problem_with(&self, name: &str, message: impl Into<String>) -> ConfigError {
        self.find(name).as_ref().unwrap_or(&self.field).problem(message)
    }

    /// Creates an error at the position of `key` itself, rather than of its value.
    fn key_problem(&self, key: &str, message: String) -> ConfigError {
        let path = [self.field.path.as_slice(), &[Step::Name(key.into())]].concat();
        self.field.source.problem_at(&path, message)
    }

    /// Creates the error for the undeclared `key`, and names the most likely cause.
    fn unknown_key_problem(&self, key: &str, value: &YamlNode) -> ConfigError {
        // In `token:abc`, the space after the colon is missing, so YAML reads the value as part of
        // the key. The value may be a secret, so the error quotes only the part before the
        // separator.
        if let Some((name, _)) = key.split_once([':', '=', ' '])
            && self.known.has(name)
        {
            let message = format!("`{name}` needs a colon and a space before its value");
            return self.key_problem(key, message);
        }

        // A top-level key may belong in cluster.yaml instead of node.yaml, or the reverse.
        let [node, cluster, _] = files();
        let is_top_level =
            std::ptr::eq(node.top, self.known) || std::ptr::eq(cluster.top, self.known);
        if is_top_level
            && let Some(other) = [node, cluster].into_iter().find(|file| file.top.has(key))
        {
            return self.wrong_file_problem(key, other.name, FileKind::of(self.entries));
        }

        // Otherwise the key may come from another tool, or be misspelled.
        let names = self.known.names();
        let message = match spelling::other_names::advice(self.known, key) {
            Some(advice) => format!("unknown key `{key}`: {advice}"),
            None => self.field.unknown_key(key, value, &names),
        };
        let keys = format!("valid keys: {}", names.join(", "));
        self.key_problem(key, message).hint(keys)
    }

    /// Creates the error for a `key` that belongs in a different settings file, whose name is
    /// `other`.
    ///
    /// `kind` is the kind of file that the text as a whole looks like. If that is also `other`, the
    /// user has probably passed the wrong file, and the error says so.
    fn wrong_file_problem(&self, key: &str, other: &str, kind: FileKind) -> ConfigError {
        if other == kind.name() {
            let needed = kind.other().name();
            return self
                .key_problem(key, format!("this is a {other}, but a {needed} is expected here"))
                .hint("node.yaml has the settings of one node; all nodes share cluster.yaml");
        }

        self.key_problem(key, format!("unknown key `{key}`, which belongs in {other}"))
            .hint(format!("valid keys: {}", self.known.names().join(", ")))
    }

    /// Returns the whole mapping as a YAML tree.
    pub fn tree(&self) -> &'a YamlNode {
        self.field.tree
    }

    pub fn entries(&self) -> &'a [(String, YamlNode)] {
        self.entries
    }

    pub(crate) fn mapping(&self) -> &'static Mapping {
        self.known
    }

    /// Returns the value of the key `name`, if it is set. The key must be declared.
    pub fn find(&self, name: &str) -> Option<Field<'a>> {
        debug_assert!(self.known.has(name), "`{name}` is not declared");
        self.lookup(name)
    }

    /// Like `find`, but returns `None` for a key that the mapping does not declare.
    fn lookup(&self, name: &str) -> Option<Field<'a>> {
        if self.shorthand_key == Some(name) {
            return Some(self.field.clone());
        }

        let (_, value) = self.entries.iter().find(|(key, _)| key == name)?;
        if !self.known.has(name) {
            return None;
        }
        Some(self.child(name, value))
    }

    /// Wraps `tree` as the value of the key `name` of this mapping.
    fn child<'b>(&self, name: &str, tree: &'b YamlNode) -> Field<'b>
    where
        'a: 'b,
    {
        let path = [self.field.path.as_slice(), &[Step::Key(name.to_owned())]].concat();
        Field { source: self.field.source, tree, path }
    }

    /// Returns the value of `key` if it is set.
    pub fn field(&self, key: &Key) -> Option<Field<'a>> {
        self.lookup(key.name)
    }

    /// Returns the value of a required key, or an error if the key is missing.
    pub fn required(&self, key: &Key) -> Result<Field<'a>, ConfigError> {
        let KeyDefault::Required(hint) = key.default else { unreachable!("declared as required") };
        self.field(key).ok_or_else(|| self.missing(key.name, hint))
    }

    fn missing(&self, name: &str, hint: &str) -> ConfigError {
        self.problem(format!("{} has no `{name}`", self.field.name())).hint(with_paths(hint))
    }

    /// Calls `read` with the value of the key `name`. If the key is not set, `read` gets the
    /// declared default value, if there is one. A missing required key is an error.
    pub(crate) fn visit(
        &self,
        name: &str,
        declared: &Key,
        read: &mut dyn FnMut(&Field<'_>) -> Result<(), ConfigError>,
    ) -> Result<(), ConfigError> {
        match (self.lookup(name), declared.default) {
            (Some(field), _) => read(&field),
            (None, KeyDefault::Value(value)) => read(&self.child(name, &YamlNode::literal(value))),
            (None, KeyDefault::Required(hint)) => Err(self.missing(name, hint)),
            (None, KeyDefault::Described(_)) => Ok(()),
        }
    }

    /// Returns the items of a list that is declared as `Shape::Entries`. The result is empty if the
    /// key is missing or has no value.
    pub fn list(&self, key: &Key) -> Result<Vec<Field<'a>>, ConfigError> {
        let Shape::Entries(most) = key.shape else { unreachable!("declared with `entries`") };
        let field = self.field(key).filter(|field| *field.tree != YamlNode::Nothing);
        let items = field.map_or(Ok(Vec::new()), |field| field.items())?;

        let Some(extra) = items.get(most) else { return Ok(items) };
        let name = key.name;
        let count = items.len();
        Err(extra.problem(format!("`{name}` has {count} items, but at most {most} are allowed")))
    }

    /// Fails if one of the two keys is set without the other.
    pub fn require_together(&self, first: &str, second: &str) -> Result<(), ConfigError> {
        let (field, missing) = match (self.lookup(first), self.lookup(second)) {
            (None, Some(field)) => (field, first),
            (Some(field), None) => (field, second),
            _ => return Ok(()),
        };
        let problem = field.problem(format!("{} is set without `{missing}`", field.name()));
        Err(problem.hint("set both, or neither"))
    }

    /// Rejects any key that is not in `valid`, the keys that apply to a check of this `kind`.
    pub fn refuse_others<'k>(
        &self,
        valid: impl Iterator<Item = &'k str> + Clone,
        kind: &str,
    ) -> Result<(), ConfigError> {
        let other = self.entries.iter().find(|(key, _)| !valid.clone().any(|name| name == key));
        let Some((key, _)) = other else { return Ok(()) };
        Err(self
            .key_problem(key, format!("`{key}` does not apply to a check of the kind `{kind}`"))
            .hint(format!("valid keys: {}", valid.collect::<Vec<_>>().join(", "))))
    }

    /// Returns `result`, but replaces an error by `T::default()` if the cluster has already
    /// committed this file.
    ///
    /// A later release may have written the value that caused the error. So the file is accepted,
    /// and is marked as not fully understood (R44).
    pub fn tolerate<T: Default>(&self, result: Result<T, ConfigError>) -> Result<T, ConfigError> {
        match result {
            Err(_) if self.field.ignores_unknown() => Ok(T::default()),
            result => result,
        }
    }
}
