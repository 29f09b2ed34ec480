//! Keys and parsers for the kinds of probes that both the small and the full build support:
//! `command`, `tcp`, `process` and `unit`.

use std::fmt;
use std::path::PathBuf;

use super::error::ConfigError;
use super::keys::{
    COMMAND, Key, Kind, Mapping, Secrecy, Spelling, TEXT, Type, choice, keys, select, text,
};
use super::reader::{Field, Table};

/// The keys of `expect` that tell the right page from a login or parking page of another host.
pub const IDENTIFYING: [&str; 5] = ["body", "matches", "json", "headers", "redirect"];

pub const TCP_KEY: Key = TEXT
    .format("an address")
    .spelled(Spelling::Address)
    .key("tcp", "Opens a connection.")
    .label("TCP")
    .help("Opens a connection, for example to `db.example.net:5432`.")
    .target("Host and port");
pub const COMMAND_KEY: Key = COMMAND
    .secrecy(Secrecy::Arguments)
    .key("command", "Runs a Nagios plugin, if `checks` of node.yaml allows it.")
    .label("Nagios plugin")
    .help("An absolute path that node.yaml allows, and then the arguments.")
    .target("Program and arguments");
pub const PROCESS_KEY: Key = TEXT
    .format("a name, or a mapping")
    .or_mapping(&PROCESS)
    .key("process", "Checks that a process runs on the probing node.")
    .label("Process");
pub const UNIT_KEY: Key = TEXT
    .format("a name")
    .key("unit", "Checks that a service of systemd, OpenRC or runit runs on the probing node.")
    .label("System service")
    .target("Service name");
pub const COMMAND_OPTIONS: &[Key] = CommandKeys::KEYS;
/// The option `warning` on its own, for probe kinds other than `command`. `COMMAND_OPTIONS` has
/// both `warning` and `unknown`.
pub const WARNING: &[Key] = &select(CommandKeys::KEYS, ["warning"]);
pub const WARNING_IS: Type<WarningIs> =
    choice!["up" => WarningIs::Up, "down" => WarningIs::Down, "warning" => WarningIs::Warning];

/// The state that a probe reports if its target works but has a warning, such as a slow response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WarningIs {
    Up,
    Down,
    Warning,
}

keys! {
    struct CommandKeys {
        /// What a warning counts as: a slow response, packet loss, a near expiry, or exit code 1 of
        /// a `command`.
        #[label = "Treat a warning as"]
        #[help = "A warning is a slow response, packet loss, a near expiry, or WARNING of a \
                  plugin. Default: the setting of the cluster."]
        warning: Option<WarningIs> =
            WARNING_IS.without("the top-level `warning`; for a service, `down`"),
        /// What UNKNOWN (3) of a `command` means.
        #[label = "Treat UNKNOWN as"]
        #[help = "What exit code 3 means. Default: no verdict."]
        unknown: bool = choice!["unknown" => false, "down" => true].or("unknown"),
    }
}

/// The settings of a `command` check, which runs a Nagios plugin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandProbe {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// The state to report if the plugin exits with WARNING. `None` if this probe does not override
    /// the default.
    pub warning: Option<WarningIs>,
    /// Whether the target counts as down if the plugin exits with UNKNOWN.
    pub is_unknown_down: bool,
}

const PROCESS: Mapping = Mapping::new("process", &[ProcessProbe::KEYS])
    .about(
        "At least one key is required. With both, the process of the pid file must have the name.",
    )
    .or_only("name");

keys! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ProcessProbe {
        /// The name that `ps -e` shows. Only its first 15 bytes are compared.
        #[label = "Process name"]
        pub name: Option<String> = text("a name without a directory", process_name),
        /// A file that begins with the process id.
        #[label = "PID file"]
        pub pidfile: Option<PathBuf> = text("an absolute path with pid in its file name", pidfile),
    }
}

/// Determines the kind of the probe in `table`. Returns the kind's index in `kinds`, and the field
/// that holds the probe's target. Fails if the table has no kind, or has keys that belong to
/// another kind.
pub fn kind_of<'a>(table: &Table<'a>, kinds: &[Kind]) -> Result<(usize, Field<'a>), ConfigError> {
    // A key such as `tcp` selects the kind, and its value is the target. Find the first of `kinds`
    // whose key is in `table`.
    let found = kinds.iter().enumerate().find_map(|(at, kind)| Some((at, table.field(&kind.key)?)));
    let (index, target) = found.ok_or_else(|| {
        let kinds: Vec<_> = table.mapping().kinds.iter().map(|kind| kind.key.name).collect();
        table.problem("this check has no target").hint(format!("add one of {}", kinds.join(", ")))
    })?;

    // Allow only the key that selects the kind, the options of that kind, and the keys common to
    // all kinds.
    let Kind { key: Key { name, .. }, options } = kinds[index];
    let options = table.mapping().groups.iter().chain(options).copied().flatten();
    table.refuse_others([name].into_iter().chain(options.map(|key| key.name)), name)?;
    Ok((index, target))
}

/// Parses the `warning` key of a probe of any kind.
pub fn warning(table: &Table<'_>) -> Result<Option<WarningIs>, ConfigError> {
    table.field(&WARNING[0]).map(|field| WARNING_IS.parse(&field)).transpose()
}

/// Parses a `command` probe. `field` holds the command, and `table` holds the probe's other keys.
pub fn command(field: &Field<'_>, table: &Table<'_>) -> Result<CommandProbe, ConfigError> {
    let CommandKeys { warning, unknown: is_unknown_down } = CommandKeys::read(table)?;
    Ok(CommandProbe { argv: COMMAND.parse(field)?, warning, is_unknown_down })
}

/// Parses the target of a `process` probe, which needs a name, a pid file, or both.
pub fn process(field: &Field<'_>) -> Result<ProcessProbe, ConfigError> {
    let process = ProcessProbe::read(&field.table(&PROCESS)?)?;
    if process.name.is_none() && process.pidfile.is_none() {
        return Err(field.problem("`process` has neither `name` nor `pidfile`").hint("add one"));
    }
    Ok(process)
}

impl fmt::Display for ProcessProbe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.pidfile {
            Some(path) => path.display().fmt(f),
            None => f.write_str(self.name.as_deref().unwrap_or_default()),
        }
    }
}

fn process_name(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = field.text()?;
    if (1..=255).contains(&name.len()) && !name.starts_with('/') && !name.contains(char::is_control)
    {
        return Ok(name.to_owned());
    }

    let hint =
        "write a name such as haproxy, or a pid file: `process: {pidfile: /run/haproxy.pid}`";
    Err(field.invalid("the name of a process", hint))
}

/// Parses the path of a pid file. The file name must contain `pid`, so that a user who can edit
/// cluster.yaml cannot use this probe to explore other files on a node.
fn pidfile(field: &Field<'_>) -> Result<PathBuf, ConfigError> {
    let path = field.absolute_path()?;
    let text = field.text()?.to_ascii_lowercase();
    let has_pid_in_name = text.rsplit('/').next().is_some_and(|name| name.contains("pid"));
    if has_pid_in_name && !text.contains(char::is_control) {
        return Ok(path);
    }

    Err(field.invalid("a pid file", "its name must contain `pid`, as in /run/haproxy.pid"))
}

/// Parses the name of a system service. The allowed characters are those of systemd.unit(5), plus
/// `+`, which other init systems allow. These rules ensure that the name cannot be taken for an
/// option, a path or a glob pattern.
pub fn unit_name(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = field.text()?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ":-_.@+\\".contains(c);
    if (1..=255).contains(&name.len())
        && !name.starts_with(['-', '.'])
        && name.chars().all(is_allowed)
    {
        return Ok(name.to_owned());
    }
    Err(field.invalid("the name of a unit", "write one like nginx or postgresql@16-main"))
}
