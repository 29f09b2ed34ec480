//! Parser for the `health` and `check` probes of a service file.
//!
//! Every build supports the probe kinds `command`, `tcp`, `process` and `unit`. Through its
//! [`extension`], the full build adds all other kinds and keys that its monitoring checks have. The
//! small build rejects a file that uses any of them.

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
    Kind, Mapping, SWITCH, TEXT, choice, column_of, count, duration, hours, keys, millis, seconds,
};
use super::node::NodeSettings;
use super::probe_kinds::{self, CommandProbe, ProcessProbe};
use super::reader::{Field, Table};
use super::service::{self, USER};

/// A function that parses the target of one kind of probe. For `{tcp: "db:5432", every: 5s}`, it
/// receives the value of `tcp` and the whole mapping.
type ReadTarget = fn(&Field<'_>, &Table<'_>) -> Result<ServiceTest, ConfigError>;

/// The kinds of probes in the small build, each with the function that reads its target.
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

/// The first column of `SMALL_KINDS`: the probe kinds without their parser functions.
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
        /// Whether a `command` is started once, and then answers each probe with a line.
        resident: bool = SWITCH.or("false"),
    }
}

/// A parsed `health` or `check` probe. `ProbeKeys` documents the fields other than `test`.
#[derive(Clone, PartialEq, Debug)]
pub struct ServiceProbe {
    pub test: ServiceTest,
    pub every: Duration,
    pub timeout: Duration,
    pub fails: u32,
    pub rises: u32,
    pub on_fail: OnProbeFailure,
}

/// The effect of a failed probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnProbeFailure {
    /// A failed `health` probe makes the node ineligible to be master. A failed `check` probe marks
    /// the service as failed.
    Count,
    /// The failure is reported as a problem, and has no other effect.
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
        /// Whether exit code 1, a warning, counts as success.
        tolerates_warning: bool,
        is_resident: bool,
    },
    /// A TCP connection test in a build without monitoring (the small build). The full build
    /// represents TCP tests as `Extended`, which has its own DNS resolver and more options.
    Tcp(HostPort),
    Process(ProcessProbe),
    Unit(String),
    Extended(Arc<dyn ExtendedProbe>),
}

/// A probe that only the full build supports. Its `Display` output names its kind and target.
pub trait ExtendedProbe: Any + fmt::Debug + fmt::Display + Send + Sync {
    /// Probes the target once. A warning is returned as an error, just like a failure.
    fn run(&self, timeout: Duration, resources: &ProbeResources) -> Result<(), ServiceProbeError>;

    /// Returns the name or address of the probed host, if the service file specifies one.
    fn host(&self) -> Option<&str>;

    /// Returns the configured `resolvers` if this is a `dns` probe without `server`, and otherwise
    /// `None`. An empty list means that the probe uses the system's resolvers.
    fn name_servers(&self) -> Option<Vec<IpAddr>>;

    /// Returns whether this probe uses the `user` key as its login name.
    fn takes_user(&self) -> bool;

    /// Returns whether `other` has the same type and settings. This provides `==` for trait
    /// objects.
    fn equals(&self, other: &dyn ExtendedProbe) -> bool;
}

/// The reason why a probe of a service did not succeed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceProbeError {
    /// The target is not working.
    Down(String),
    /// This node cannot run the probe.
    Local(String),
    /// The target responds, but a limit in quorate prevents the probe from deciding whether it
    /// works.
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

/// Resources that all [`ExtendedProbe`]s of a process share, such as root certificates.
#[derive(Debug)]
pub struct ProbeResources {
    settings: NodeSettings,
    /// The shared resources, created on first use. They are stored as `dyn Any` because their
    /// concrete type exists only in the full build.
    context: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl ProbeResources {
    pub fn new(settings: &NodeSettings) -> Self {
        Self { settings: settings.clone(), context: OnceLock::new() }
    }

    /// Returns the shared value, which the first call creates with `create`. All callers must use
    /// the same type `T`.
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
        Self::Command { command: probe.argv, user: None, tolerates_warning, is_resident: false }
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

/// Reads one probe of a service file.
pub(super) fn read(field: &Field<'_>) -> Result<ServiceProbe, ConfigError> {
    let table = field.table(service::probe_keys());
    let (mut test, table) = match extension::installed() {
        // The full build reads all kinds of probes itself.
        Some(extension) => {
            let table = table?;
            ((extension.read_service_test)(&table)?, table)
        }
        // Without an extension, this is the small build. It knows only the probe kinds in
        // `SMALL_KINDS`.
        None => {
            let table = table.map_err(|error| full_build_error(field).unwrap_or(error))?;
            let (index, target) = probe_kinds::kind_of(&table, SMALL_PROBE.kinds)?;
            let (_, read_target) = SMALL_KINDS[index];
            (read_target(&target, &table)?, table)
        }
    };

    let ProbeKeys { every, timeout, fails, rises, on_fail, user, resident } =
        ProbeKeys::read(&table)?;
    // The meaning of the key `user` depends on the kind of probe. For a command, it names the
    // account that runs the command. For some extended probes, it is a login name. All other probes
    // reject the key.
    if let ServiceTest::Command { user, is_resident, .. } = &mut test {
        let allowed = [
            "user", "resident", "every", "timeout", "fails", "rises", "on_fail", "warning",
            "unknown",
        ];
        service::refuse_others(&table, "command", &allowed)?;
        *user = USER.read(&table, "user")?;
        *is_resident = resident;
    } else if resident {
        let problem = table.problem_with("resident", "only a `command` can be `resident`");
        return Err(problem.hint("remove it"));
    } else if user.is_some() && !matches!(&test, ServiceTest::Extended(probe) if probe.takes_user())
    {
        return Err(table
            .problem_with("user", "`user` has no effect on this kind of probe")
            .hint("remove it"));
    }

    Ok(ServiceProbe { test, every, timeout, fails, rises, on_fail })
}

/// Returns an error if `probe` has a key that the small build does not know. The key may be a typo,
/// or may be valid in the full build. The small build cannot tell which, so the message mentions
/// both.
fn full_build_error(probe: &Field<'_>) -> Option<ConfigError> {
    let (key, value) = probe.entries().ok()?.into_iter().find(|(key, _)| !SMALL_PROBE.has(key))?;

    // Name the key in the error only if it looks like a real key. After a typo, such as a stray
    // comma or a missing space, YAML can parse part of a secret as a key.
    let is_word = key.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-_".contains(&byte));
    let name = if is_word && !value.is_null() { value.name() } else { "this key".into() };

    let error = value.problem(format!("{name} is unknown, or {NEEDS_FULL_BUILD}"));
    Some(error.hint(format!("valid keys: {}", SMALL_PROBE.names().join(", "))))
}
