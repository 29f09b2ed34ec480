//! Parser and template for node.yaml, the settings of a single node. Timing and members are in
//! cluster.yaml.

use std::path::{Path, PathBuf};

use log::LevelFilter;
use quorate_protocol::types::NodeId;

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
/// Its port.
pub const PORT_DEFAULT: u16 = 9901;
const SECRETS_DEFAULT: &str = "/etc/quorate/secrets";

/// The first lines of the file that [`render`] writes.
const HEAD: &str = "# Settings of this node only. quorate created this file, and never changes it.
# Timing and members are in cluster.yaml, which all nodes share.
#
# Most clusters need no change here.
# For an address, a unit or a program on the master, add a service: quorate help service add
# To receive alerts, add a contact (full build): quorate help contact add
";
/// The widest line of a comment.
const COLUMNS: usize = 100;

/// The contents of node.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSettings {
    /// This node's name, as in cluster.yaml.
    pub id: NodeId,
    /// Where it listens for peers, as `host:port`.
    pub listen: String,
    /// The address that peers connect to, if it differs from `listen`.
    pub advertise: Option<String>,
    /// What is logged.
    pub log: LogSettings,
    /// File that records when the node acted as master.
    pub acting_log: Option<PathBuf>,
    /// Programs that are run when the role changes.
    pub hooks: Option<Hooks>,
    /// Program that checks whether the node is eligible to be master.
    pub health: Option<HealthProbe>,
    /// Program that reports how fresh the node's data is.
    pub position: Option<PositionProbe>,
    /// The programs that cluster.yaml may run.
    pub checks: CommandPolicy,
    pub http: HttpSettings,
    /// The directories from which cluster.yaml may read secrets. Without the key, the daemon fills
    /// in the default, which depends on the path of node.yaml.
    pub secrets: Option<Vec<PathBuf>>,
    /// Hardware watchdog device.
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
    /// Text for people.
    Text,
    /// One JSON object per line.
    Json,
}

impl LogFormat {
    /// The value in node.yaml.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
        }
    }
}

impl NodeSettings {
    /// All programs that node.yaml names, each with its key and path.
    pub fn programs(&self) -> impl Iterator<Item = (String, &str)> {
        let Self { hooks, health, position, .. } = self;
        let hook = |name: HookName| {
            let words = hooks.as_ref()?.command(name)?;
            Some((format!("hooks.{}", name.word()), words))
        };
        let health = health.as_ref().map(|probe| ("health".into(), &probe.command[..]));
        let position = position.as_ref().map(|probe| ("position".into(), &probe.command[..]));
        let all = HookName::ALL.map(hook).into_iter().chain([health, position]);
        all.flatten().map(|(key, words)| (key, words[0].as_str()))
    }

    /// Settings with all defaults.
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

    /// The settings of the node.yaml at `path`, with the defaults that depend on that path.
    pub fn located_at(mut self, path: &Path) -> Self {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let mut default = vec![SECRETS_DEFAULT.into(), path.with_file_name("secrets")];
        default.dedup();
        self.secrets.get_or_insert(default);
        self
    }

    /// The directories from which cluster.yaml may read secrets.
    pub fn secret_directories(&self) -> Vec<PathBuf> {
        self.secrets.clone().unwrap_or_else(|| vec![SECRETS_DEFAULT.into()])
    }

    /// The address for peers: `advertise`; otherwise `listen`, if that is a single address;
    /// otherwise the host name with the port of `listen`. `host_name` is called only if it is
    /// needed.
    ///
    /// # Errors
    /// The host name is unknown.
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
            Ok(listen) if listen.interface().is_some() => Ok(listen.for_others()),
            Ok(_) | Err(_) => Ok(self.listen.clone()),
        }
    }
}

/// Parses a node.yaml. `file` is its name in error messages.
pub fn parse(text: &str, file: &str) -> Result<NodeSettings, ConfigError> {
    let source = Source::read(text, file, Strictness::Strict)?;
    let table = source.table(FILE.top)?;
    let id = named(&table.required(&KEYS[0].key)?)?;
    let mut settings = NodeSettings::new(id);
    read_keys(&table, &mut settings)?;
    Ok(settings)
}

/// Sets `key` to `value`, as if node.yaml had it. `origin` names the value in error messages.
///
/// # Errors
/// The key is unknown, or does not take that value.
pub fn set(
    settings: &mut NodeSettings,
    key: &str,
    value: &str,
    origin: &str,
) -> Result<(), ConfigError> {
    let text = format!("{key}: '{}'", value.replace('\'', "''"));
    let source = Source::read(&text, origin, Strictness::Strict)?;
    read_keys(&source.table(FILE.top)?, settings)
}

fn read_keys(table: &Table<'_>, settings: &mut NodeSettings) -> Result<(), ConfigError> {
    for declared in &KEYS {
        if let Some(field) = table.find(declared.key.name) {
            (declared.read)(&field, settings)?;
        }
    }
    Ok(())
}

/// The keys whose values differ, and need a restart to take effect.
pub fn needs_restart(old: &NodeSettings, new: &NodeSettings) -> impl Iterator<Item = &'static str> {
    let differs = |it: &&NodeKey| !it.reloads && (it.write)(old) != (it.write)(new);
    KEYS.iter().filter(differs).map(|declared| declared.key.name)
}

/// Renders `settings` as a node.yaml with comments, which [`parse`] accepts.
pub fn render(settings: &NodeSettings) -> String {
    let mut text = HEAD.to_owned();
    for NodeKey { key, write, sample, .. } in &KEYS {
        text += &format!("\n{}", comment(key.means));
        match write(settings) {
            Some(lines) => text += &format!("{lines}\n"),
            None => sample.lines().for_each(|line| text += &format!("# {line}\n")),
        }
    }
    text
}

/// `text` as comment lines.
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
