//! A YAML text together with its parsed tree.
//!
//! Parsing is the largest cost of an edit. So a text is parsed where it enters the program, or
//! where an edit creates it, and is then passed on as a [`YamlText`].

use std::fmt;
use std::sync::{Arc, OnceLock};

use super::error::ConfigError;
use super::masks::FoundSecrets;
use super::spans::{Spans, Step};
use super::spelling;
use super::yaml::{self, YamlNode};

/// An immutable text, and the tree to which it parses. Cloning is cheap.
#[derive(Clone)]
pub struct YamlText(Arc<Parts>);

struct Parts {
    text: Arc<str>,
    tree: YamlNode,
    /// The secrets of a cluster.yaml. They are found when they are first needed.
    secrets: OnceLock<FoundSecrets>,
}

impl YamlText {
    /// Parses `text`. `file` is the file name to show in error messages.
    pub fn read(text: &str, file: &str) -> Result<Self, ConfigError> {
        yaml::read(text, file).map(|tree| Self::of(text, tree))
    }

    /// Pairs `text` with `tree`, to which it must be known to parse.
    pub(crate) fn of(text: &str, tree: YamlNode) -> Self {
        Self(Arc::new(Parts { text: text.into(), tree, secrets: OnceLock::new() }))
    }

    pub fn text(&self) -> &Arc<str> {
        &self.0.text
    }

    pub fn tree(&self) -> &YamlNode {
        &self.0.tree
    }

    /// Returns the position of each value, or `None` if the layout of the text is unusual.
    pub fn spans(&self) -> Option<Spans<'_>> {
        Spans::scan(self.text(), self.tree())
    }

    pub(crate) fn secrets(&self) -> &FoundSecrets {
        self.0.secrets.get_or_init(|| FoundSecrets::of_cluster(self.tree()))
    }

    /// Creates an error with the line and column of the value at `path`. The path has the canonical
    /// names of keys, even if the text uses aliases.
    pub(crate) fn problem_at(&self, path: &[Step], file: &str, message: &str) -> ConfigError {
        let typed_path = spelling::typed_path(self.tree(), path);
        let location = self.spans().and_then(|spans| spans.location(&typed_path));
        ConfigError::new(file, message).at(location)
    }
}

impl PartialEq for YamlText {
    fn eq(&self, other: &Self) -> bool {
        self.text() == other.text()
    }
}

/// Shows only the length, because the text may contain secrets.
impl fmt::Debug for YamlText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "YamlText({} bytes)", self.text().len())
    }
}
