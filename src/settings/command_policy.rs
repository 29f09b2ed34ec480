//! The `checks` section of node.yaml, which limits the programs that cluster.yaml may run on this
//! node, and sets the user they run as.

use super::command::{quoted, render};
use super::error::ConfigError;
use super::keys::{Mapping, TEXTS, Type, keys, mapping, text};
use super::reader::{self, Field};

pub(super) const TYPE: Type<CommandPolicy> = mapping(&MAPPING, read);

const MAPPING: Mapping = Mapping::new("checks", &[CommandPolicy::KEYS]);

keys! {
    /// The limits on the commands of checks and contacts.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct CommandPolicy {
        /// Directories and single programs that cluster.yaml may run, with any arguments.
        pub commands: Vec<String> =
            TEXTS.format("a list of absolute paths").parsed_by(paths).or("/usr/lib/nagios/plugins"),
        /// The user that they run as.
        pub user: String = text("a name in /etc/passwd, or a number", |it| it.literal()).or("nobody"),
    }
}

fn read(field: &Field<'_>) -> Result<CommandPolicy, ConfigError> {
    if field.is_list() {
        let message = "the list of checks belongs in cluster.yaml";
        return Err(field.problem(message).hint("here `checks` takes `commands` and `user`"));
    }
    CommandPolicy::read(&field.table(&MAPPING)?)
}

/// Parses one absolute path or a list of them.
fn paths(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    for item in field.one_or_more().iter() {
        item.absolute_path()?;
    }
    field.texts()
}

impl Default for CommandPolicy {
    fn default() -> Self {
        reader::defaults(&MAPPING, Self::read)
    }
}

impl CommandPolicy {
    /// Renders the `checks` line of node.yaml. Returns `None` if the policy is the default.
    pub(super) fn render(&self) -> Option<String> {
        if *self == Self::default() {
            return None;
        }

        let commands = render(&self.commands);
        let user = quoted(&self.user);
        Some(format!("checks: {{commands: {commands}, user: {user}}}"))
    }
}
