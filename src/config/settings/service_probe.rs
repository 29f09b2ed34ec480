//! The `health` and `check` probes of a service file. Every build has `command`, `tcp`, `process`
//! and `unit`. The full build adds all other kinds and keys of its checks, through its
//! [`extension`]; the small build refuses a file that has one of those.

use std::any::Any;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_protocol::text::program_name;

use super::error::ConfigError;
use super::extension::{self, NEEDS_FULL_BUILD};
use super::host_port::HostPort;
use super::keys::{
    Kind, Mapping, TEXT, choice, column_of, count, duration, hours, keys, millis, seconds,
};
use super::node::NodeSettings;
use super::probe_kinds::{self, CommandProbe, ProcessProbe};
use super::reader::{Field, Table};
use super::service::{self, USER};

type ReadTarget = fn(&Field<'_>, &Table<'_>) -> Result<ServiceTest, ConfigError>;

const SMALL_KINDS: [(Kind, ReadTarget); 4] = [
    (Kind { key: probe_kinds::TCP_KEY, options: &[] }, |field, _| {
        HostPort::read(field, None).map(ServiceTest::Tcp)
    }),
    (
        Kind { key: probe_kinds::COMMAND_KEY, options: &[probe_kinds::COMMAND_OPTIONS] },
        |field, table| probe_kinds::command(field, table).map(ServiceTest::from),
    ),
    (Kind { key: probe_kinds::PROCESS_KEY, options: &[] }, |field, _| {
        probe_kinds::process(field).map(ServiceTest::Process)
    }),
    (Kind { key: probe_kinds::UNIT_KEY, options: &[] }, |field, _| {
        probe_kinds::unit_name(field).map(ServiceTest::Unit)
    }),
];

const KINDS: [Kind; SMALL_KINDS.len()] = column_of!(SMALL_KINDS, 0);

/// The keys of a probe in the small build.
pub const SMALL_PROBE: Mapping =
    Mapping::new("health and check", &[ProbeKeys::KEYS]).with_kinds(&KINDS).about(
        "One of `tcp`, `command`, `process` and `unit`; the full build has further kinds. A \
         `command` passes with exit code 0, or also 1 with `warning: up`. It needs no permission \
         in node.yaml, and runs as root or as `user`.",
    );

keys! {
    struct ProbeKeys {
        /// The interval between two probes.
        every: Duration = duration(millis(100), hours(1)).or("2s"),
        /// The time limit of one probe.
        timeout: Duration = duration(millis(10), seconds(120)).or("2s"),
        /// How many attempts in a row must fail before the probe has failed.
        fails: u32 = count(1, 100).or("2"),
        /// How many successes in a row end a failure.
        rises: u32 = count(1, 100).or("2"),
        /// What a failure causes: `count` restarts or moves the service, and `alert` only warns.
        /// Under `check`, `down` only reports the service as down.
        on_fail: OnProbeFailure = choice![
            "count" => OnProbeFailure::Count,
            "alert" => OnProbeFailure::Alert,
            "down" => OnProbeFailure::Down
        ]
        .or("count"),
        /// The user of a `command`, or the login of an `http` probe.
        user: Option<String> = TEXT,
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct ServiceProbe {
    pub test: ServiceTest,
    pub every: Duration,
    pub timeout: Duration,
    pub fails: u32,
    pub rises: u32,
    pub on_fail: OnProbeFailure,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnProbeFailure {
    /// The node is unfit, or the service has failed.
    Count,
    /// The failure is a finding, and has no other effect.
    Alert,
    /// The service is reported as down, but is neither restarted nor moved.
    Down,
}

/// What a probe tests.
#[derive(Clone, PartialEq, Debug)]
pub enum ServiceTest {
    Command {
        command: Vec<String>,
        user: Option<String>,
        tolerates_warning: bool,
    },
    /// The small build's connection. The full build has its own resolver, and more options.
    Tcp(HostPort),
    Process(ProcessProbe),
    Unit(String),
    Extended(Arc<dyn ExtendedProbe>),
}

/// A probe with a kind or a key that only the full build has. It displays its kind and target.
pub trait ExtendedProbe: Any + fmt::Debug + fmt::Display + Send + Sync {
    /// Probes the target once. A warning is a failure.
    fn run(&self, timeout: Duration, resources: &ProbeResources) -> Result<(), ServiceProbeError>;

    /// The name or address of the machine that it asks, if the file says so.
    fn host(&self) -> Option<&str>;

    /// The `resolvers` of a `dns` probe without `server`. If there are none, it asks the machine's.
    fn name_servers(&self) -> Option<Vec<IpAddr>>;

    /// Whether `user` is its login.
    fn takes_user(&self) -> bool;

    fn equals(&self, other: &dyn ExtendedProbe) -> bool;
}

/// Why a probe of a service has not passed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceProbeError {
    /// The target fails.
    Down(String),
    /// This node cannot run the probe.
    Local(String),
    /// The target answers, but a limit of quorate prevents a verdict.
    Limit(String),
}

impl fmt::Display for ServiceProbeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down(why) => f.write_str(why),
            Self::Local(why) | Self::Limit(why) => write!(f, "cannot probe: {why}"),
        }
    }
}

/// What the [`ExtendedProbe`]s of one process share, such as its root certificates.
#[derive(Debug)]
pub struct ProbeResources {
    settings: NodeSettings,
    context: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl ProbeResources {
    pub fn new(settings: &NodeSettings) -> Self {
        Self { settings: settings.clone(), context: OnceLock::new() }
    }

    /// The shared value, which the first caller creates. All callers must ask for the same type.
    pub fn context<T: Any + Send + Sync>(&self, create: impl FnOnce(&NodeSettings) -> T) -> &T {
        let context = self.context.get_or_init(|| Box::new(create(&self.settings)));
        context.downcast_ref().expect("a build has one type of extended probes")
    }
}

impl PartialEq for dyn ExtendedProbe {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

impl From<CommandProbe> for ServiceTest {
    fn from(probe: CommandProbe) -> Self {
        let tolerates_warning = probe.warning == Some(probe_kinds::WarningIs::Up);
        Self::Command { command: probe.argv, user: None, tolerates_warning }
    }
}

impl fmt::Display for ServiceTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command { command, .. } => f.write_str(&program_name(&command[0])),
            Self::Tcp(address) => write!(f, "tcp {address}"),
            Self::Process(process) => write!(f, "process {process}"),
            Self::Unit(name) => write!(f, "unit {name}"),
            Self::Extended(probe) => write!(f, "{probe}"),
        }
    }
}

pub(super) fn read(field: &Field<'_>) -> Result<ServiceProbe, ConfigError> {
    let table = field.table(service::probe_keys());
    let (mut test, table) = match extension::installed() {
        Some(extension) => {
            let table = table?;
            ((extension.read_service_test)(&table)?, table)
        }
        None => {
            let table = table.map_err(|error| full_build_error(field).unwrap_or(error))?;
            let (index, target) = probe_kinds::kind_of(&table, SMALL_PROBE.kinds)?;
            (SMALL_KINDS[index].1(&target, &table)?, table)
        }
    };
    let ProbeKeys { every, timeout, fails, rises, on_fail, user } = ProbeKeys::read(&table)?;
    if let ServiceTest::Command { user, .. } = &mut test {
        let allowed =
            ["user", "every", "timeout", "fails", "rises", "on_fail", "warning", "unknown"];
        service::refuse_others(&table, "command", &allowed)?;
        *user = USER.read(&table, "user")?;
    } else if user.is_some() && !matches!(&test, ServiceTest::Extended(it) if it.takes_user()) {
        return Err(table
            .problem_with("user", "`user` has no effect on this kind of probe")
            .hint("remove it"));
    }
    Ok(ServiceProbe { test, every, timeout, fails, rises, on_fail })
}

/// The small build's error for a key that it lacks. It has no list of the full build's keys and
/// their other spellings, so it cannot tell them from a mistake.
fn full_build_error(probe: &Field<'_>) -> Option<ConfigError> {
    let (key, value) = probe.entries().ok()?.into_iter().find(|(key, _)| !SMALL_PROBE.has(key))?;
    // With a comma or without a space, a part of a secret becomes a key.
    let is_word = key.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-_".contains(&byte));
    let name = if is_word && !value.is_null() { value.name() } else { "this key".into() };
    let error = value.problem(format!("{name} is unknown, or {NEEDS_FULL_BUILD}"));
    Some(error.hint(format!("valid keys: {}", SMALL_PROBE.names().join(", "))))
}
