//! Which of the two settings files a text is: decided by its keys, not by its name.

use super::error::ConfigError;
use super::yaml::{self, YamlNode};

/// One of the two settings files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    /// node.yaml.
    Node,
    /// cluster.yaml.
    Cluster,
}

impl FileKind {
    /// The usual name of the file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node.yaml",
            Self::Cluster => "cluster.yaml",
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::Node => Self::Cluster,
            Self::Cluster => Self::Node,
        }
    }

    /// The file with these top-level entries.
    pub(super) fn of(entries: &[(String, YamlNode)]) -> Self {
        let is_shared = |(key, _): &(String, YamlNode)| key == "cluster" || key == "nodes";
        if entries.iter().any(is_shared) { Self::Cluster } else { Self::Node }
    }
}

/// Which file `text` is. `file` is its name in error messages.
pub fn kind_of(text: &str, file: &str) -> Result<FileKind, ConfigError> {
    let tree = yaml::read(text, file)?;
    if let YamlNode::Table(entries) = &tree
        && !entries.is_empty()
    {
        return Ok(FileKind::of(entries));
    }
    let what = if tree == YamlNode::Nothing { "is empty" } else { "has no keys" };
    let message = format!("the file {what}: it is neither a node.yaml nor a cluster.yaml");
    Err(ConfigError::new(file, message).hint(
        "a node.yaml names one node (`id: alpha`); a cluster.yaml has `cluster`, `id` and `nodes`; \
         `quorate init` creates both",
    ))
}
