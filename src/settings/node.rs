//! Parser and template for node.yaml, the settings of a single node. Timing and members are in
//! cluster.yaml.

use std::path::{Path, PathBuf};

use log::LevelFilter;
use quorate_protocol::types::NodeId;
use quorate_system::trusted_path::volume::SharedTop;

use super::address::Address;
use super::cluster::named;
use super::command_policy::CommandPolicy;
use super::error::ConfigError;
use super::hooks::{HookName, Hooks};
use super::http::HttpSettings;
use super::keys::{Mapping, Type, choice, keys, mapping};
use super::node_keys::{FILE, KEYS, NodeKey};
use super::probe::{HealthProbe, PositionProbe};
use super::reader::{self, Source, Strictness, Table};

/// Default listening address for peers.
pub const LISTEN_DEFAULT: &str = "[::]:9901";
/// The default port for connections between nodes.
pub const PORT_DEFAULT: u16 = 9901;
/// What the name of a node or a cluster consists of, for error messages.
pub const NAME_RULE: &str = "1 to 64 of the characters A-Z a-z 0-9 . _ -";
const SECRETS_DEFAULT: &str = "/etc/quorate/secrets";

/// The first lines of the file that [`render`] writes.
const HEAD: &str = "# Settings of this node only. quorate created this file, and never changes it.
# Timing and members are in cluster.yaml, which all nodes share.
#
# Most clusters need no change here.
# For an address, a unit or a program on the master, add a service: quorate help service add
# To receive alerts, add a contact (full build): quorate help contact add
";
/// The maximum width of a comment line in the generated node.yaml.
const COLUMNS: usize = 100;

/// The contents of node.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSettings {
    /// This node's name, as in cluster.yaml.
    pub id: NodeId,
    /// The address on which this node listens for peers, as `host:port`.
    pub listen: String,
    /// The address that peers connect to, if it differs from `listen`.
    pub advertise: Option<String>,
    /// The log level and format.
    pub log: LogSettings,
    /// The file that records when this node acted as master.
    pub acting_log: Option<PathBuf>,
    /// The programs that run when this node's role changes.
    pub hooks: Option<Hooks>,
    /// The program that checks whether this node is eligible to be master.
    pub health: Option<HealthProbe>,
    /// The program that reports how up to date this node's data is.
    pub position: Option<PositionProbe>,
    /// The programs that checks and contacts in cluster.yaml may run on this node.
    pub checks: CommandPolicy,
    pub http: HttpSettings,
    /// The directories from which cluster.yaml may read secrets. If the key is not set, the daemon
    /// fills in a default that depends on the path of node.yaml.
    pub secrets: Option<Vec<PathBuf>>,
    /// The path of the hardware watchdog device.
    pub watchdog: Option<PathBuf>,
    /// Whether the state directory may move to another machine, or to another path.
    pub may_move: bool,
}

pub(super) const LOG: Type<LogSettings> =
    mapping(&LOG_KEYS, |field| LogSettings::read(&field.table(&LOG_KEYS)?));
const LOG_KEYS: Mapping = Mapping::new("log", &[LogSettings::KEYS]);

keys! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct LogSettings {
        /// The lowest severity that is logged.
        pub level: LevelFilter = choice![
            "error" => LevelFilter::Error,
            "warn" => LevelFilter::Warn,
            "info" => LevelFilter::Info,
            "debug" => LevelFilter::Debug,
            "trace" => LevelFilter::Trace,
        ]
        .or("info"),
        /// The format of a line: text, or one JSON object.
        pub format: LogFormat = choice![LogFormat::word; LogFormat::Text, LogFormat::Json].or("text"),
    }
}

impl Default for LogSettings {
    fn default() -> Self {
        reader::defaults(&LOG_KEYS, Self::read)
    }
}

/// Format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl LogFormat {
    /// Returns the keyword for this format in node.yaml.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
        }
    }
}

impl NodeSettings {
    /// Returns whether the node's files may lie on a volume whose top other accounts can change.
    /// `may_move` marks a node that runs in a container.
    pub fn shared_top(&self) -> SharedTop {
        if self.may_move { SharedTop::Accepted } else { SharedTop::Refused }
    }

    /// Returns every program that node.yaml names, as (key, path of the program).
    pub fn programs(&self) -> impl Iterator<Item = (String, &str)> {
        let mut programs = Vec::new();

        if let Some(hooks) = &self.hooks {
            for name in HookName::ALL {
                if let Some(words) = hooks.command(name) {
                    programs.push((format!("hooks.{}", name.word()), words[0].as_str()));
                }
            }
        }
        if let Some(probe) = &self.health {
            programs.push(("health".to_owned(), probe.command[0].as_str()));
        }
        if let Some(probe) = &self.position {
            programs.push(("position".to_owned(), probe.command[0].as_str()));
        }

        programs.into_iter()
    }

    /// Creates the default settings for the node `id`.
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            listen: LISTEN_DEFAULT.into(),
            advertise: None,
            log: LogSettings::default(),
            acting_log: None,
            hooks: None,
            health: None,
            position: None,
            checks: CommandPolicy::default(),
            http: HttpSettings::default(),
            secrets: None,
            watchdog: None,
            may_move: false,
        }
    }

    /// Fills in the defaults that depend on `path`, the location of node.yaml.
    pub fn located_at(mut self, path: &Path) -> Self {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());

        // By default, secrets are read from the standard directory and from a directory next to
        // node.yaml. The two are often the same.
        let mut default = vec![SECRETS_DEFAULT.into(), path.with_file_name("secrets")];
        default.dedup();
        self.secrets.get_or_insert(default);
        self
    }

    /// Returns the directories from which cluster.yaml may read secrets.
    pub fn secret_directories(&self) -> Vec<PathBuf> {
        self.secrets.clone().unwrap_or_else(|| vec![SECRETS_DEFAULT.into()])
    }

    /// Returns the address that peers use to connect to this node.
    ///
    /// This is `advertise` if that key is set, and otherwise `listen`. If `listen` is a wildcard
    /// address, the result is the host name with the port of `listen`. `host_name` is called only
    /// in that case.
    ///
    /// # Errors
    /// Returns the error of `host_name` if the host name is needed but unknown.
    pub fn advertise_address<E>(
        &self,
        host_name: impl FnOnce() -> Result<String, E>,
    ) -> Result<String, E> {
        if let Some(advertise) = &self.advertise {
            return Ok(advertise.clone());
        }

        match Address::parse(&self.listen) {
            Ok(listen) if !listen.is_specific() => {
                host_name().map(|name| format!("{name}:{}", listen.port))
            }
            // Strip the interface from an address such as `[fe80::1%eth0]:9901`, because its name
            // is meaningless on other machines.
            Ok(listen) if listen.interface().is_some() => Ok(listen.for_others()),
            Ok(_) | Err(_) => Ok(self.listen.clone()),
        }
    }
}

/// Parses a node.yaml. `file` is the file name for error messages.
pub fn parse(text: &str, file: &str) -> Result<NodeSettings, ConfigError> {
    let source = Source::read(text, file, Strictness::Strict)?;
    let table = source.table(FILE.top)?;

    let [id_key, ..] = &KEYS;
    let id = named(&table.required(&id_key.key)?)?;
    let mut settings = NodeSettings::new(id);
    read_keys(&table, &mut settings)?;
    Ok(settings)
}

/// Sets `key` to `value`, as if it were written in node.yaml. Error messages give `origin` as the
/// source of the value.
///
/// # Errors
/// Fails if the key is unknown or the value is invalid.
pub fn set(
    settings: &mut NodeSettings,
    key: &str,
    value: &str,
    origin: &str,
) -> Result<(), ConfigError> {
    // Build a one-line YAML file. Within single quotes, YAML escapes a quote by doubling it.
    let text = format!("{key}: '{}'", value.replace('\'', "''"));
    let source = Source::read(&text, origin, Strictness::Strict)?;
    read_keys(&source.table(FILE.top)?, settings)
}

/// Overwrites the fields of `settings` whose keys are set in `table`.
fn read_keys(table: &Table<'_>, settings: &mut NodeSettings) -> Result<(), ConfigError> {
    for declared in &KEYS {
        if let Some(field) = table.find(declared.key.name) {
            (declared.read)(&field, settings)?;
        }
    }
    Ok(())
}

/// Returns the keys that differ between `old` and `new` and take effect only after a restart.
pub fn needs_restart(old: &NodeSettings, new: &NodeSettings) -> impl Iterator<Item = &'static str> {
    let differs = |it: &&NodeKey| !it.reloads && (it.write)(old) != (it.write)(new);
    KEYS.iter().filter(differs).map(|declared| declared.key.name)
}

/// Renders `settings` as a node.yaml with comments, which [`parse`] accepts.
pub fn render(settings: &NodeSettings) -> String {
    let mut text = HEAD.to_owned();
    for NodeKey { key, write, sample, .. } in &KEYS {
        text += &format!("\n{}", comment(key.means));
        if let Some(lines) = write(settings) {
            text += &format!("{lines}\n");
        } else {
            // A key that is not set appears as a commented-out example.
            for line in sample.lines() {
                text += &format!("# {line}\n");
            }
        }
    }
    text
}

/// Wraps `text` into YAML comment lines of at most `COLUMNS` columns.
fn comment(text: &str) -> String {
    let mut lines = String::from("#");
    let mut columns = 1;
    for word in text.split(' ') {
        if columns + 1 + word.len() > COLUMNS {
            lines += "\n#";
            columns = 1;
        }
        lines += &format!(" {word}");
        columns += 1 + word.len();
    }
    lines + "\n"
}
