//! `checks` of node.yaml: which programs cluster.yaml may run on this node, and as which user.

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

fn paths(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    field.one_or_more().iter().try_for_each(|item| item.absolute_path().map(drop))?;
    field.texts()
}

impl Default for CommandPolicy {
    fn default() -> Self {
        reader::defaults(&MAPPING, Self::read)
    }
}

impl CommandPolicy {
    /// Its line in node.yaml, unless it is the default.
    pub(super) fn render(&self) -> Option<String> {
        let commands = render(&self.commands);
        let user = quoted(&self.user);
        (*self != Self::default())
            .then(|| format!("checks: {{commands: {commands}, user: {user}}}"))
    }
}
