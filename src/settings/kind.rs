//! Detection of whether a text is a node.yaml or a cluster.yaml. The top-level keys decide this,
//! not the file name.

use super::error::ConfigError;
use super::yaml::{self, YamlNode};

/// The kind of a settings file: node.yaml or cluster.yaml.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    Node,
    Cluster,
}

impl FileKind {
    /// Returns the standard file name.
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

    /// Determines the kind of file from its top-level `entries`.
    pub(super) fn of(entries: &[(String, YamlNode)]) -> Self {
        let is_cluster_key = |(key, _): &(String, YamlNode)| key == "cluster" || key == "nodes";
        if entries.iter().any(is_cluster_key) { Self::Cluster } else { Self::Node }
    }
}

/// Determines whether `text` is a node.yaml or a cluster.yaml. `file` is the file name for error
/// messages.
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
