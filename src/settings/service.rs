//! Parser for `services/NAME.yaml`. A service file defines what a node runs while it is master, and
//! what it runs while it follows another master.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use quorate_protocol::runner::definition::START_TIMEOUT;

use super::delegation::{Delegation, lasting_work};
use super::error::{ConfigError, Location};
use super::keys::{
    COMMAND, File, Key, Mapping, SWITCH, Shape, Type, choice, duration, hours, is_same, keys,
    mapping, millis, seconds, text,
};
use super::reader::{Field, Source, Strictness, Table};
use super::route::{self, ServiceRoute};
use super::service_probe::{self, OnProbeFailure, ServiceProbe, ServiceTest};
use super::service_program::{self, ProgramKeys};
use super::spans::Spans;
use super::yaml::{self, YamlNode};
use super::{extension, probe_kinds, spelling};

pub(crate) use quorate_protocol::runner::definition::ScriptStep;
pub use quorate_protocol::runner::definition::Step;
use quorate_system::interfaces::is_link_local;

pub const SERVICES_MAX: usize = 64;
pub const NAME_RULE: &str = "the name of a service has 1 to 40 characters of a-z 0-9 - _, and \
    begins with a letter or digit";
/// The key of cluster.yaml that lists the stopped services.
pub const STOPPED_KEY: &str = "stopped_services";
/// The name by which a command of a service file runs quorate itself, wherever it is installed.
pub const OWN_PROGRAM: &str = "quorate";
/// The default of `stop`, and of `--grace` for a program of `quorate run`.
pub const STOP_DEFAULT: &str = "90s";
pub const STOP_MAX: Duration = hours(1);
pub const ADDRESSES_MAX: usize = 64;
const ROUTES_MAX: usize = 64;
const STEPS_MAX: usize = 16;
const PROBES_MAX: usize = 8;
/// The maximum length of an interface name: `IFNAMSIZ` minus the terminating NUL.
const INTERFACE_BYTES_MAX: usize = 15;
const ADDRESS_FORM: &str = "ADDRESS[/LENGTH] [dev INTERFACE] [label LABEL]";

/// The declaration of a service file in the small build, which has only the basic kinds of probes.
pub const SMALL_FILE: File = File {
    name: "services/NAME.yaml",
    about: "One service of this node, in the directory `services` beside node.yaml. `quorate \
            service add` writes it. No other account may be able to change the file. A command may name \
            `quorate` without a path, which runs the service runner's own program. See services.md.",
    example: "address: [192.0.2.10, \"2001:db8::10 dev eth0\"]\n\
              run: {unit: nginx}\n\
              check: {tcp: \"127.0.0.1:80\"}\n\
              stop: 30s\n",
    top: &Mapping::new("", &[ServiceKeys::KEYS]),
};

const STEP: Mapping = Mapping::new("run and backup", &[StepKeys::KEYS, ProgramKeys::KEYS]).about(
    "A step is a `unit`, a `command`, or a pair of `start` and `stop`. You may omit either \
            half of the pair.",
);
const POSITION: Mapping = Mapping::new("position", &[PositionKeys::KEYS]).or_only("command");

/// The type of `stopped_services` in cluster.yaml.
pub(super) const STOPPED: Type<BTreeSet<String>> = text("a list of names", |field| {
    let mut names = BTreeSet::new();
    for item in field.items()? {
        let name = item.text()?;
        if !is_name(name) {
            return Err(item.invalid("the name of a service", NAME_RULE));
        }
        names.insert(name.to_owned());
    }
    Ok(names)
})
.list();
pub(super) const USER: Type<String> = text("the name or number of a user", user).without("root");
const STEPS: Type<Vec<Step>> = mapping(&STEP, |field| read_items(field, STEPS_MAX, step))
    .shape(Shape::OneOrMore)
    .format("a step or the name of a unit, or a list of at most 16");
const PROBES: Type<Vec<ServiceProbe>> = mapping(&service_probe::SMALL_PROBE, |field| {
    read_items(field, PROBES_MAX, service_probe::read)
})
.shape(Shape::OneOrMore)
.format("a probe, or a list of at most 8");

keys! {
    struct ServiceKeys {
        /// Addresses that the master has. The default prefix length is /32 or /128. The default
        /// interface is the interface whose network contains the address.
        address: Vec<ServiceAddress> =
            text("ADDRESS[/LENGTH] [dev INTERFACE] [label LABEL], or a list", addresses)
                .list()
                .or_empty(),
        /// Routes that the master has. They are added after the addresses, and removed before them.
        route: Vec<ServiceRoute> = text(
            "DESTINATION [via GATEWAY] [dev INTERFACE] [src ADDRESS] [metric NUMBER] \
             [table NUMBER], or a list",
            routes,
        )
        .list()
        .or_empty(),
        /// The interval at which addresses are announced again, after four announcements in the
        /// first five seconds.
        announce: Option<Duration> = duration(seconds(1), hours(1)).or_off().or("60s"),
        /// Whether addresses and IPv6 routes have a lifetime, so that the kernel removes them if
        /// quorate is killed.
        lifetime: bool = SWITCH.or("true"),
        /// Further interfaces to watch. If any of them has no carrier, the node is not eligible to
        /// be master.
        interface: Vec<String> =
            text("a name, or a list", |field| read_items(field, ADDRESSES_MAX, interface))
                .list()
                .or_empty(),
        /// Steps on the master. They start in order, after the addresses, and stop in reverse.
        run: Vec<Step> = STEPS.or_empty(),
        /// Steps on every node that follows a master.
        backup: Vec<Step> = STEPS.or_empty(),
        /// Probes that test on every node whether the node could run the service. If a probe fails,
        /// the node is not eligible to be master.
        health: Vec<ServiceProbe> = PROBES.or_empty(),
        /// Probes that test on the master whether the service works, once all steps have started.
        check: Vec<ServiceProbe> = PROBES.or_empty(),
        /// How long failures of `check` are ignored after the service starts. This period ends
        /// early when `check` first succeeds.
        grace: Duration = duration(Duration::ZERO, hours(24)).or("30s"),
        /// How fresh this node's data is, in place of `position` in node.yaml.
        position: Option<ServicePosition> = mapping(&POSITION, position),
        /// How long a planned stop of all steps may take.
        stop: Duration = duration(seconds(1), STOP_MAX).or(STOP_DEFAULT),
        /// What follows if the service fails again after a restart: mastership moves, or the
        /// failure is only reported.
        on_fail: OnServiceFailure =
            choice!["move" => OnServiceFailure::Move, "alert" => OnServiceFailure::Alert]
                .or("move"),
    }
}

keys! {
    struct StepKeys {
        /// A unit of systemd, OpenRC or runit. It is stopped when the node ceases to be master.
        unit: Option<String> = text("a name", probe_kinds::unit_name),
        /// A program that stays in the foreground.
        command: Option<Vec<String>> = COMMAND,
        /// Sets something up. Processes that it leaves behind are killed after `stop`.
        start: Option<Vec<String>> = COMMAND,
        /// Cleans up after `start`. The command must also succeed if `start` has not run, or has
        /// run only in part.
        stop: Option<Vec<String>> = COMMAND,
        /// Tests every 2 s whether what `start` has set up is still there.
        check: Option<Vec<String>> = COMMAND,
        /// Whether `check` is started once, and then answers each test with a line.
        resident: bool = SWITCH.or("false"),
        /// Whether the program of `command` or `unit` exits with 0 on purpose, as after a number of
        /// tasks. Such an exit is then never a failure or a warning.
        recycles: bool = SWITCH.or("false"),
        /// The user of the programs.
        user: Option<String> = USER,
        /// How long `start`, or the start of the unit, may take.
        timeout: Option<Duration> = duration(seconds(1), hours(24)).without("`90s`"),
    }
}

keys! {
    struct PositionKeys {
        /// The program and its arguments. It prints an integer, which is higher for fresher data, and
        /// may add the least position that a successor must have.
        command: Vec<String> =
            COMMAND.required("name the program: `command: [/usr/local/bin/program]`"),
        /// The user of the program.
        user: Option<String> = USER,
        /// Whether the program is started once, and then reports each position with a line.
        resident: bool = SWITCH.or("false"),
        /// The interval between two runs.
        interval: Duration = duration(millis(100), hours(1)).or("5s"),
        /// The time limit of one run.
        timeout: Duration = duration(millis(50), hours(1)).or("2s"),
    }
}

/// A parsed service file. `ServiceKeys` documents the keys behind most of the fields.
#[derive(Clone, PartialEq, Debug)]
pub struct Service {
    pub name: String,
    /// A hash of the file's keys and values, for comparing the service between nodes. Key order,
    /// layout and comments do not affect it, and the small and the full build compute the same
    /// hash. Interface names are left out, since they may differ between machines.
    pub digest: String,
    pub addresses: Vec<ServiceAddress>,
    pub routes: Vec<ServiceRoute>,
    pub announce: Option<Duration>,
    pub has_lifetime: bool,
    pub interfaces: Vec<String>,
    pub run: Vec<Step>,
    pub backup: Vec<Step>,
    pub health: Vec<ServiceProbe>,
    pub checks: Vec<ServiceProbe>,
    pub grace: Duration,
    pub position: Option<ServicePosition>,
    pub stop: Duration,
    pub on_fail: OnServiceFailure,
}

/// What happens when a service fails again after a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnServiceFailure {
    /// Another node becomes master.
    Move,
    /// The failure is only reported.
    Alert,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceAddress {
    pub ip: IpAddr,
    /// The prefix length, in bits.
    pub length: u8,
    pub interface: Option<String>,
    pub label: Option<String>,
}

/// Returns the prefix length of a network that has only `ip`.
pub fn host_length(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}

/// The command that prints how recent this node's data is, and how often it runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServicePosition {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub is_resident: bool,
    pub interval: Duration,
    pub timeout: Duration,
}

impl Service {
    /// Creates a service that consists of `addresses` and nothing else.
    pub fn of_addresses(addresses: Vec<ServiceAddress>) -> Self {
        // Get the default settings by parsing a minimal file. It has a dummy `interface` because an
        // empty file would be rejected.
        let defaults = parse("", "interface: lo", "").expect("this is a valid service");
        Self { addresses, interfaces: Vec::new(), ..defaults }
    }

    /// Returns the `health` probes that look for a unit or program that the service starts only on
    /// the master. Such a probe is a configuration mistake: `health` probes run on every node, so
    /// it fails on all the others.
    pub fn health_of_own_steps(&self) -> impl Iterator<Item = &ServiceTest> {
        let counted = self.health.iter().filter(|probe| probe.on_fail == OnProbeFailure::Count);
        counted.map(|probe| &probe.test).filter(|test| {
            let starts_target = |step: &Step| starts_target_of(step, test);
            self.run.iter().any(starts_target) && !self.backup.iter().any(starts_target)
        })
    }
}

/// Returns whether `step` starts the process or unit that `test` looks for, judging by its name.
fn starts_target_of(step: &Step, test: &ServiceTest) -> bool {
    let name = match test {
        ServiceTest::Process(process) => process.name.as_deref(),
        ServiceTest::Unit(name) => Some(name.trim_end_matches(".service")),
        ServiceTest::Command { .. } | ServiceTest::Tcp(_) | ServiceTest::Extended(_) => None,
    };

    match step {
        Step::Command { command, .. } => command[0].rsplit('/').next() == name,
        Step::Unit { .. } => step.unit() == name,
        Step::Script(_) => false,
    }
}

impl ServiceAddress {
    /// Returns the interface if the address is link-local. The same link-local IP on another
    /// interface is a different address.
    pub fn link(&self) -> Option<&str> {
        if is_link_local(self.ip) { self.interface.as_deref() } else { None }
    }

    /// Returns whether `self` and `other` are the same address, which a machine can have only once.
    /// Equal link-local IPs on different interfaces count as different addresses.
    pub fn is_same(&self, other: &Self) -> bool {
        match (self.link(), other.link()) {
            (Some(own_link), Some(other_link)) => self.ip == other.ip && own_link == other_link,
            _ => self.ip == other.ip,
        }
    }
}

/// Returns the declaration of a service file, with the keys that this build supports.
pub fn file() -> &'static File {
    extension::installed().map_or(&SMALL_FILE, |extension| extension.service_file)
}

/// Returns the keys that a probe can have in this build.
pub(super) fn probe_keys() -> &'static Mapping {
    file().top.get("health").and_then(|key| key.mapping).expect("`health` is a mapping")
}

/// Returns the declarations of the top-level keys of a service file. `probe` declares the keys that
/// a probe under `health` or `check` may have.
pub const fn keys_with(probe: &'static Mapping) -> [Key; ServiceKeys::KEYS.len()] {
    // Copy the keys, and attach `probe` to `health` and `check`. This takes a `while` loop and
    // `is_same`, because a `const fn` can use neither iterators nor `==` on strings.
    let mut keys = [ServiceKeys::KEYS[0]; ServiceKeys::KEYS.len()];
    let mut at = 0;
    while at < keys.len() {
        keys[at] = ServiceKeys::KEYS[at];
        if is_same(keys[at].name.as_bytes(), b"health")
            || is_same(keys[at].name.as_bytes(), b"check")
        {
            keys[at].mapping = Some(probe);
        }
        at += 1;
    }
    keys
}

/// Returns the directory of the service files, given the path of node.yaml.
pub fn directory(config: &Path) -> PathBuf {
    config.with_file_name("services")
}

/// Returns whether `name` is a valid service name, as described by `NAME_RULE`.
pub fn is_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    name.len() <= 40
        && name.bytes().next().is_some_and(is_plain)
        && name.bytes().all(|byte| is_plain(byte) || b"-_".contains(&byte))
}

/// Parses `text` as the service `name`. `file` is the file name to show in error messages.
pub fn parse(name: &str, text: &str, file: &str) -> Result<Service, ConfigError> {
    let source = source(text, file)?;
    let table = source.table(self::file().top)?;
    let keys = ServiceKeys::read(&table)?;

    let is_empty = keys.address.is_empty()
        && keys.run.is_empty()
        && keys.backup.is_empty()
        && keys.route.is_empty()
        && keys.health.is_empty()
        && keys.interface.is_empty();
    if is_empty {
        let hint = "add `address`, `run`, `backup`, `route`, `health` or `interface`";
        return Err(table.problem("this service has nothing to run or to watch").hint(hint));
    }
    if keys.health.iter().any(|probe| probe.on_fail == OnProbeFailure::Down) {
        let problem = table.problem_with("health", "only a `check` can find the service down");
        return Err(problem.hint("move the probe with `on_fail: down` to `check`"));
    }

    Ok(Service {
        name: name.to_owned(),
        digest: digest_of(table.entries(), &keys.address, &keys.route),
        addresses: keys.address,
        routes: keys.route,
        announce: keys.announce,
        has_lifetime: keys.lifetime,
        interfaces: keys.interface,
        run: keys.run,
        backup: keys.backup,
        health: keys.health,
        checks: keys.check,
        grace: keys.grace,
        position: keys.position,
        stop: keys.stop,
        on_fail: keys.on_fail,
    })
}

/// Describes `problem` for users who are not allowed to read the service file `text`. The
/// description has only the position of the error and the declared key that contains it.
///
/// The original message is left out because it could quote any part of the file, and secrets cannot
/// be masked reliably in an invalid file.
pub fn public_error(name: &str, text: &str, problem: &ConfigError) -> String {
    let place = match declared_keys_at(text, problem) {
        Some(keys) if !keys.is_empty() => format!(" in `{keys}`"),
        Some(_) | None => String::new(),
    };
    let message = format!("there is an error{place}, which quorate service test {name} shows");
    ConfigError { message, hint: None, ..problem.clone() }.to_string()
}

/// Returns the dotted path of the key at which `problem` occurs in `text`, such as `check.tcp`.
///
/// The path ends before the first unknown key. That key might be part of a secret, which YAML has
/// read as a key because of a typo.
fn declared_keys_at(text: &str, problem: &ConfigError) -> Option<String> {
    let tree = yaml::read(text, "").ok()?;
    let spans = Spans::scan(text, &tree)?;
    let location = Location { line: problem.line?, column: problem.column? };

    let mut mapping = Some(file().top);
    let mut declared = Vec::new();
    for name in spans.path_at(location) {
        let Some(key) = mapping.and_then(|mapping| mapping.get(name)) else { break };
        declared.push(key.name);
        mapping = key.mapping;
    }
    Some(declared.join("."))
}

/// Guesses whether `text` is meant as a service file. That is the case if at least half of its keys
/// are keys of a service or of a step, and it lacks the `id` that node.yaml and cluster.yaml have.
pub fn is_service_file(text: &str) -> bool {
    let Ok(YamlNode::Table(entries)) = yaml::read(text, "") else { return false };
    let is_service_key = |key: &str| {
        // `log` is a key of node.yaml too.
        spelling::other_names::usual(file().top, None, key).is_some()
            || (STEP.has(key) && key != "log")
    };
    let service_keys = entries.iter().filter(|(key, _)| is_service_key(key)).count();
    service_keys > 0
        && 2 * service_keys >= entries.len()
        && entries.iter().all(|(key, _)| key != "id")
}

/// Rewrites `text` so that its keys and values have their canonical [`spelling`].
pub fn usual_spelling(text: &str) -> Result<String, ConfigError> {
    let usual = source(text, "")?.usual_text().transpose()?;
    Ok(usual.map_or_else(|| text.to_owned(), |usual| usual.text().to_string()))
}

/// Parses `text` as YAML, and normalizes alternative spellings of its keys and values.
fn source<'a>(text: &'a str, file: &'a str) -> Result<Source<'a>, ConfigError> {
    let source = Source::read(text, file, Strictness::Strict)?;
    Ok(source.respelled(|tree| spelling::of_mapping(self::file().top, tree)))
}

/// Reads a single item or a list of at most `most` items, each with `read`.
fn read_items<T>(
    field: &Field<'_>,
    most: usize,
    read: fn(&Field<'_>) -> Result<T, ConfigError>,
) -> Result<Vec<T>, ConfigError> {
    let items = field.one_or_more();
    if let Some(extra) = items.get(most) {
        let message =
            format!("{} has {} items, but at most {most} are allowed", field.name(), items.len());
        return Err(extra.problem(message).hint("divide them among several services"));
    }
    items.iter().map(read).collect()
}

/// Returns the index of the first item that conflicts with an earlier item.
fn first_conflict<T>(items: &[T], conflicts: fn(&T, &T) -> bool) -> Option<usize> {
    (0..items.len()).find(|&at| items[..at].iter().any(|earlier| conflicts(earlier, &items[at])))
}

/// Reads the key `address`, and rejects an address that is listed twice.
fn addresses(field: &Field<'_>) -> Result<Vec<ServiceAddress>, ConfigError> {
    let read = |item: &Field<'_>| {
        let text = item.text()?;
        text.parse::<ServiceAddress>().map_err(|why| {
            let hint = format!("write {ADDRESS_FORM}, such as \"192.0.2.10 dev eth0\"");
            item.problem(format!("`{}`: {why}", text.escape_debug())).hint(hint)
        })
    };
    let all = read_items(field, ADDRESSES_MAX, read)?;

    match first_conflict(&all, ServiceAddress::is_same) {
        Some(at) => Err(field.one_or_more()[at]
            .problem(format!("{} is listed twice", all[at].ip))
            .hint("remove one")),
        None => Ok(all),
    }
}

/// Reads the key `route`. Fails if two routes have the same destination, metric and table, because
/// the kernel would use only one of them.
fn routes(field: &Field<'_>) -> Result<Vec<ServiceRoute>, ConfigError> {
    let read = |item: &Field<'_>| {
        let text = item.text()?;
        text.parse::<ServiceRoute>().map_err(|why| {
            let hint = format!("write {}, such as \"default via 192.0.2.1\"", route::FORM);
            item.problem(format!("`{}`: {why}", text.escape_debug())).hint(hint)
        })
    };
    let all = read_items(field, ROUTES_MAX, read)?;

    match first_conflict(&all, ServiceRoute::competes_with) {
        Some(at) => Err(field.one_or_more()[at]
            .problem(format!("the route to {} is listed twice", all[at].target()))
            .hint("remove one, or give it another `metric`")),
        None => Ok(all),
    }
}

impl std::str::FromStr for ServiceAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let first = words.next().unwrap_or_default();
        let (ip, length) = match first.split_once('/') {
            Some((ip, length)) => (ip, Some(length)),
            None => (first, None),
        };
        let ip: IpAddr = ip.parse().map_err(|_| "it does not begin with an IP address")?;

        let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
        let is_ipv4_mapped = ip != ip.to_canonical();
        if ip.is_unspecified()
            || ip.is_loopback()
            || ip.is_multicast()
            || is_broadcast
            || is_ipv4_mapped
        {
            return Err("no interface can take over such an address".into());
        }

        let length_max = host_length(ip);
        let length = match length {
            Some(digits) => {
                digits.parse::<u8>().ok().filter(|bits| (1..=length_max).contains(bits))
            }
            None => Some(length_max),
        };
        let length = length.ok_or_else(|| format!("the length must be 1 to {length_max}"))?;

        let mut address = Self { ip, length, interface: None, label: None };
        while let Some(word) = words.next() {
            let slot = match word {
                "dev" => &mut address.interface,
                "label" if ip.is_ipv4() => &mut address.label,
                "label" => return Err("only an IPv4 address can have a label".into()),
                _ => return Err(format!("unknown word `{}`", word.escape_debug())),
            };
            let name = words.next().filter(|name| is_interface(name));
            let name = name.ok_or_else(|| {
                format!("`{word}` needs a name of at most {INTERFACE_BYTES_MAX} bytes")
            })?;
            if slot.replace(name.to_owned()).is_some() {
                return Err(format!("`{word}` is given twice"));
            }
        }
        Ok(address)
    }
}

/// Returns whether `name` can be the name of a network interface.
pub(super) fn is_interface(name: &str) -> bool {
    let is_forbidden = |c: char| c == '/' || c.is_whitespace() || c.is_control();
    (1..=INTERFACE_BYTES_MAX).contains(&name.len()) && !name.contains(is_forbidden)
}

fn interface(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = field.text()?;
    if !is_interface(name) {
        return Err(field.invalid("the name of an interface", "`ip link` lists them"));
    }
    Ok(name.to_owned())
}

fn user(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = field.literal()?;
    // `Field::literal` returns the string `null` for an omitted value, so reject that name too.
    let is_name = !name.is_empty()
        && name != "null"
        && !name.contains(|c: char| c == ':' || c.is_whitespace() || c.is_control());
    if !is_name {
        return Err(field.invalid("a user", "write a name of /etc/passwd"));
    }
    Ok(name)
}

/// Reads one step of `run` or `backup`.
fn step(field: &Field<'_>) -> Result<Step, ConfigError> {
    let table = field.table(&STEP)?;
    let StepKeys { unit, command, start, stop, check, resident, recycles, user, timeout } =
        StepKeys::read(&table)?;
    let timeout = timeout.unwrap_or(START_TIMEOUT);
    if resident && check.is_none() {
        let problem = table.problem_with("resident", "in a step, only `check` can be `resident`");
        return Err(problem.hint("remove it"));
    }

    // Determine the kind of step. `kind` is the key that selects it, and `allowed` lists the other
    // keys that this kind accepts, for the check further down. A script step (`start` or `stop`)
    // has checks of its own, and is returned at once.
    let (step, kind, allowed) = match (unit, command) {
        (Some(name), _) => {
            (Step::Unit { name, timeout, recycles }, "unit", vec!["timeout", "recycles"])
        }
        (None, Some(command)) => {
            let (setup, stop_request) = service_program::read(&table)?;
            if let Some(it) = Delegation::of_step(&command) {
                return Err(table.problem_with("command", it.problem()).hint(it.advice_for_step()));
            }
            let allowed = ["user", "recycles"]
                .into_iter()
                .chain(ProgramKeys::KEYS.iter().map(|key| key.name));
            (
                Step::Command { command, user, setup, stop_request, recycles },
                "command",
                allowed.collect(),
            )
        }
        (None, None) if start.is_some() || stop.is_some() => {
            service_program::refuse_keys(&table)?;
            if stop.is_none()
                && field.is_within("run")
                && let Some(work) = start.as_deref().and_then(lasting_work)
            {
                let message = format!("what `{work}` starts would stay on a former master");
                return Err(table.problem_with("start", message).hint(
                    "add a `stop`, or use a `command` or `unit` step; if nothing has to be \
                     stopped, write `stop: [/bin/true]`",
                ));
            }
            if recycles {
                let message = "only a step with `command` or `unit` can have `recycles`";
                return Err(table.problem_with("recycles", message).hint("remove it"));
            }
            return Ok(Step::Script(ScriptStep {
                start,
                stop,
                check,
                is_check_resident: resident,
                user,
                timeout,
                stops_containers: false,
            }));
        }
        (None, None) => {
            return Err(table
                .problem("this step runs nothing")
                .hint("add `unit`, `command`, or `start` and `stop`"));
        }
    };

    if step.unit().is_some_and(|name| ["quorate", "quorate-services"].contains(&name)) {
        return Err(table
            .problem_with("unit", "quorate cannot run itself: it has to run on every node")
            .hint("name the unit that should run on the master only"));
    }
    refuse_others(&table, kind, &allowed)?;
    Ok(step)
}

/// Rejects any key of `table` other than `kind` and the `allowed` keys.
pub(super) fn refuse_others(
    table: &Table<'_>,
    kind: &str,
    allowed: &[&str],
) -> Result<(), ConfigError> {
    let other =
        table.entries().iter().find(|(key, _)| key != kind && !allowed.contains(&key.as_str()));
    let Some((key, _)) = other else { return Ok(()) };

    let hint = format!("beside `{kind}`, valid keys are: {}", allowed.join(", "));
    Err(table
        .problem_with(key, format!("`{key}` cannot be used together with `{kind}`"))
        .hint(hint))
}

fn position(field: &Field<'_>) -> Result<ServicePosition, ConfigError> {
    let PositionKeys { command, user, resident, interval, timeout } =
        PositionKeys::read(&field.table(&POSITION)?)?;
    Ok(ServicePosition { command, user, is_resident: resident, interval, timeout })
}

/// Computes the `digest` of a service from the top-level entries of its file. Addresses and routes
/// are hashed in parsed form, without their interface names.
fn digest_of(
    entries: &[(String, YamlNode)],
    addresses: &[ServiceAddress],
    routes: &[ServiceRoute],
) -> String {
    let others = entries
        .iter()
        .filter(|(key, _)| !["address", "route", "interface"].contains(&key.as_str()));
    let mut parts: Vec<String> =
        others.map(|(key, value)| format!("{key}:{}", canonical(value))).collect();

    parts.extend(addresses.iter().map(|address| format!("{}/{}", address.ip, address.length)));
    let without_interface =
        |route: &ServiceRoute| ServiceRoute { interface: None, ..route.clone() };
    parts.extend(routes.iter().map(|route| format!("route {}", without_interface(route))));

    parts.sort();
    let hash = digest(&SHA256, parts.join("\n").as_bytes());
    hash.as_ref()[..4].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Formats `node` for hashing. Key order and quotes do not affect the result, and a list with one
/// item is formatted like the item.
fn canonical(node: &YamlNode) -> String {
    match node {
        YamlNode::Table(entries) => {
            let mut parts: Vec<_> = entries
                .iter()
                .map(|(key, value)| format!("{key:?}:{}", canonical(value)))
                .collect();
            parts.sort();
            format!("{{{}}}", parts.join(","))
        }
        YamlNode::List(items) if items.len() == 1 => canonical(&items[0]),
        YamlNode::List(items) => {
            format!("[{}]", items.iter().map(canonical).collect::<Vec<_>>().join(","))
        }
        YamlNode::Text(text) => format!("{text:?}"),
        YamlNode::Whole(number) => format!("\"{number}\""),
        YamlNode::Switch(is_on) => format!("\"{is_on}\""),
        YamlNode::Nothing | YamlNode::Number => String::new(),
    }
}
