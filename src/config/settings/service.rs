//! Parser for `services/NAME.yaml`: what a node runs while it is master, and while another is.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_protocol::runner::definition::START_TIMEOUT;
use ring::digest::{SHA256, digest};

use super::error::{ConfigError, Location};
use super::keys::{
    COMMAND, File, Key, Mapping, SWITCH, Shape, Type, choice, duration, hours, is_same, keys,
    mapping, millis, seconds, text,
};
use super::reader::{Field, Source, Strictness, Table};
use super::route::{self, ServiceRoute};
use super::service_probe::{self, OnProbeFailure, ServiceProbe, ServiceTest};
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
const ADDRESSES_MAX: usize = 64;
const ROUTES_MAX: usize = 64;
const STEPS_MAX: usize = 16;
const PROBES_MAX: usize = 8;
/// `IFNAMSIZ`, without the final zero.
const INTERFACE_BYTES_MAX: usize = 15;
const ADDRESS_FORM: &str = "ADDRESS[/LENGTH] [dev INTERFACE] [label LABEL]";

/// A service file with the probes of the small build.
pub const SMALL_FILE: File = File {
    name: "services/NAME.yaml",
    about: "One service of this node, in the directory `services` beside node.yaml. `quorate \
            service add` writes it. The file must be writable by root only. See services.md.",
    example: "address: [192.0.2.10, \"2001:db8::10 dev eth0\"]\n\
              run: {unit: nginx}\n\
              check: {tcp: \"127.0.0.1:80\"}\n\
              stop: 30s\n",
    top: &Mapping::new("", &[ServiceKeys::KEYS]),
};

const STEP: Mapping = Mapping::new("run and backup", &[StepKeys::KEYS]).about(
    "A step is a `unit`, a `command`, or a pair of `start` and `stop`. You may omit either \
            half of the pair.",
);
const POSITION: Mapping = Mapping::new("position", &[PositionKeys::KEYS]).or_only("command");

pub(super) const STOPPED: Type<BTreeSet<String>> = text("a list of names", |field| {
    let name = |item: &Field<'_>| {
        let name = Some(item.text()?).filter(|name| is_name(name)).map(str::to_owned);
        name.ok_or_else(|| item.invalid("the name of a service", NAME_RULE))
    };
    field.items()?.iter().map(name).collect()
})
.list();
pub(super) const USER: Type<String> = text("the name or number of a user", user).without("root");
const STEPS: Type<Vec<Step>> = mapping(&STEP, |field| several(field, STEPS_MAX, step))
    .shape(Shape::OneOrMore)
    .format("a step or the name of a unit, or a list of at most 16");
const PROBES: Type<Vec<ServiceProbe>> =
    mapping(&service_probe::SMALL_PROBE, |field| several(field, PROBES_MAX, service_probe::read))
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
            text("a name, or a list", |field| several(field, ADDRESSES_MAX, interface))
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
        stop: Duration = duration(seconds(1), hours(1)).or("90s"),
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
        /// The user of the programs.
        user: Option<String> = USER,
        /// How long `start`, or the start of the unit, may take.
        timeout: Option<Duration> = duration(seconds(1), hours(24)).without("`90s`"),
    }
}

keys! {
    struct PositionKeys {
        /// The program and its arguments. It prints an integer; higher means fresher.
        command: Vec<String> =
            COMMAND.required("name the program: `command: [/usr/local/bin/program]`"),
        /// The user of the program.
        user: Option<String> = USER,
        /// The interval between two runs.
        interval: Duration = duration(millis(100), hours(1)).or("5s"),
        /// The time limit of one run.
        timeout: Duration = duration(millis(50), hours(1)).or("2s"),
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct Service {
    pub name: String,
    /// The same for files with the same keys and values, whatever their order, layout and comments.
    /// Both builds compute the same one. Interfaces do not count, since their names may differ
    /// between machines.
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

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnServiceFailure {
    Move,
    Alert,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceAddress {
    pub ip: IpAddr,
    pub length: u8,
    pub interface: Option<String>,
    pub label: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServicePosition {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub interval: Duration,
    pub timeout: Duration,
}

impl Service {
    /// A service that has only `addresses`.
    pub fn of_addresses(addresses: Vec<ServiceAddress>) -> Self {
        let defaults = parse("", "interface: lo", "").expect("this is a valid service");
        Self { addresses, interfaces: Vec::new(), ..defaults }
    }

    /// The `health` probes that require a unit or program which runs only on the master.
    pub fn health_of_own_steps(&self) -> impl Iterator<Item = &ServiceTest> {
        let counted = self.health.iter().filter(|it| it.on_fail == OnProbeFailure::Count);
        counted.map(|it| &it.test).filter(|test| {
            let name = match test {
                ServiceTest::Process(process) => process.name.as_deref(),
                ServiceTest::Unit(name) => Some(name.trim_end_matches(".service")),
                ServiceTest::Command { .. } | ServiceTest::Tcp(_) | ServiceTest::Extended(_) => {
                    None
                }
            };
            let starts = |step: &Step| match step {
                Step::Command { command, .. } => command[0].rsplit('/').next() == name,
                Step::Unit { .. } => step.unit() == name,
                Step::Script(_) => false,
            };
            self.run.iter().any(starts) && !self.backup.iter().any(starts)
        })
    }
}

impl ServiceAddress {
    /// The interface of a link-local address. On another one, it would be another address.
    pub fn link(&self) -> Option<&str> {
        if is_link_local(self.ip) { self.interface.as_deref() } else { None }
    }

    /// Whether a machine can have only one of the two.
    pub fn is_same(&self, other: &Self) -> bool {
        self.ip == other.ip && self.link().zip(other.link()).is_none_or(|(a, b)| a == b)
    }
}

/// A service file with the keys of this build.
pub fn file() -> &'static File {
    extension::installed().map_or(&SMALL_FILE, |extension| extension.service_file)
}

/// The keys of a probe in this build.
pub(super) fn probe_keys() -> &'static Mapping {
    file().top.get("health").and_then(|key| key.mapping).expect("`health` is a mapping")
}

/// The top-level keys of a service file whose probes have the keys of `probe`.
pub const fn keys_with(probe: &'static Mapping) -> [Key; ServiceKeys::KEYS.len()] {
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

/// The directory of the service files, given the path of node.yaml.
pub fn directory(config: &Path) -> PathBuf {
    config.with_file_name("services")
}

pub fn is_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    name.len() <= 40
        && name.bytes().next().is_some_and(is_plain)
        && name.bytes().all(|byte| is_plain(byte) || b"-_".contains(&byte))
}

/// `file` is the name of the text in error messages.
pub fn parse(name: &str, text: &str, file: &str) -> Result<Service, ConfigError> {
    let source = source(text, file)?;
    let table = source.table(self::file().top)?;
    let keys = ServiceKeys::read(&table)?;
    let has_effect = !(keys.address.is_empty() && keys.run.is_empty() && keys.backup.is_empty());
    if !has_effect && keys.route.is_empty() && keys.health.is_empty() && keys.interface.is_empty() {
        let hint = "add `address`, `run`, `backup`, `route`, `health` or `interface`";
        return Err(table.problem("this service has nothing to run or to watch").hint(hint));
    }
    if keys.health.iter().any(|it| it.on_fail == OnProbeFailure::Down) {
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

/// What readers without access to the file learn of a `problem` in its `text`: the place, and the
/// declared key that it is in. The message could quote any part of the file, and no mask can find
/// a secret in an invalid text.
pub fn public_error(name: &str, text: &str, problem: &ConfigError) -> String {
    let tree = yaml::read(text, "").ok();
    let spans = tree.as_ref().and_then(|tree| Spans::scan(text, tree));
    let keys = spans.zip(problem.line.zip(problem.column)).map(|(spans, (line, column))| {
        let path = spans.path_at(Location { line, column });
        let mut mapping = Some(file().top);
        let declared = path.iter().map_while(|name| {
            let key = mapping?.get(name)?;
            mapping = key.mapping;
            Some(key.name)
        });
        declared.collect::<Vec<_>>().join(".")
    });
    let place =
        keys.filter(|it| !it.is_empty()).map(|it| format!(" in `{it}`")).unwrap_or_default();
    let message = format!("there is an error{place}, which quorate service test {name} shows");
    ConfigError { message, hint: None, ..problem.clone() }.to_string()
}

/// Whether `text` is meant as a service file: it has no `id`, as the other files do, and most of its
/// keys are those of a service.
pub fn is_service_file(text: &str) -> bool {
    let Ok(YamlNode::Table(entries)) = yaml::read(text, "") else { return false };
    let known = entries.iter().filter(|(key, _)| file().top.has(key)).count();
    known > 0 && 2 * known >= entries.len() && entries.iter().all(|(key, _)| key != "id")
}

/// `text` in its usual [`spelling`].
pub fn usual_spelling(text: &str) -> Result<String, ConfigError> {
    source(text, "")?.usual_text().unwrap_or_else(|| Ok(text.to_owned()))
}

fn source<'a>(text: &'a str, file: &'a str) -> Result<Source<'a>, ConfigError> {
    let source = Source::read(text, file, Strictness::Strict)?;
    Ok(source.respelled(|tree| spelling::of_mapping(self::file().top, tree)))
}

fn several<T>(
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

fn addresses(field: &Field<'_>) -> Result<Vec<ServiceAddress>, ConfigError> {
    let read = |item: &Field<'_>| {
        let text = item.text()?;
        text.parse::<ServiceAddress>().map_err(|why| {
            let hint = format!("write {ADDRESS_FORM}, such as \"192.0.2.10 dev eth0\"");
            item.problem(format!("`{}`: {why}", text.escape_debug())).hint(hint)
        })
    };
    let all = several(field, ADDRESSES_MAX, read)?;
    let repeated = (0..all.len()).find(|at| all[..*at].iter().any(|it| it.is_same(&all[*at])));
    match repeated {
        Some(at) => Err(field.one_or_more()[at]
            .problem(format!("{} is listed twice", all[at].ip))
            .hint("remove one")),
        None => Ok(all),
    }
}

fn routes(field: &Field<'_>) -> Result<Vec<ServiceRoute>, ConfigError> {
    let read = |item: &Field<'_>| {
        let text = item.text()?;
        text.parse::<ServiceRoute>().map_err(|why| {
            let hint = format!("write {}, such as \"default via 192.0.2.1\"", route::FORM);
            item.problem(format!("`{}`: {why}", text.escape_debug())).hint(hint)
        })
    };
    let all = several(field, ROUTES_MAX, read)?;
    let repeated =
        (0..all.len()).find(|at| all[..*at].iter().any(|it| it.competes_with(&all[*at])));
    repeated.map_or(Ok(()), |at| {
        Err(field.one_or_more()[at]
            .problem(format!("the route to {} is listed twice", all[at].target()))
            .hint("remove one, or give it another `metric`"))
    })?;
    Ok(all)
}

impl std::str::FromStr for ServiceAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let first = words.next().unwrap_or_default();
        let (ip, length) = first.split_once('/').map_or((first, None), |(ip, it)| (ip, Some(it)));
        let ip: IpAddr = ip.parse().map_err(|_| "it does not begin with an IP address")?;
        let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
        if ip.is_unspecified()
            || ip.is_loopback()
            || ip.is_multicast()
            || is_broadcast
            || ip != ip.to_canonical()
        {
            return Err("no interface can take over such an address".into());
        }
        let most = if ip.is_ipv4() { 32 } else { 128 };
        let length =
            length.map_or(Some(most), |it| it.parse().ok().filter(|it| (1..=most).contains(it)));
        let length = length.ok_or_else(|| format!("the length must be 1 to {most}"))?;
        let mut address = Self { ip, length, interface: None, label: None };
        while let Some(word) = words.next() {
            let place = match word {
                "dev" => &mut address.interface,
                "label" if ip.is_ipv4() => &mut address.label,
                "label" => return Err("only an IPv4 address can have a label".into()),
                _ => return Err(format!("unknown word `{}`", word.escape_debug())),
            };
            let name = words.next().filter(|name| is_interface(name));
            let name = name.ok_or_else(|| {
                format!("`{word}` needs a name of at most {INTERFACE_BYTES_MAX} bytes")
            })?;
            if place.replace(name.to_owned()).is_some() {
                return Err(format!("`{word}` is given twice"));
            }
        }
        Ok(address)
    }
}

pub(super) fn is_interface(name: &str) -> bool {
    let is_odd = |c: char| c == '/' || c.is_whitespace() || c.is_control();
    (1..=INTERFACE_BYTES_MAX).contains(&name.len()) && !name.contains(is_odd)
}

fn interface(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = Some(field.text()?).filter(|name| is_interface(name)).map(str::to_owned);
    name.ok_or_else(|| field.invalid("the name of an interface", "`ip link` lists them"))
}

fn user(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = field.literal()?;
    let is_name = !name.is_empty()
        && name != "null"
        && !name.contains(|c: char| c == ':' || c.is_whitespace() || c.is_control());
    is_name.then_some(name).ok_or_else(|| field.invalid("a user", "write a name of /etc/passwd"))
}

fn step(field: &Field<'_>) -> Result<Step, ConfigError> {
    let table = field.table(&STEP)?;
    let StepKeys { unit, command, start, stop, check, user, timeout } = StepKeys::read(&table)?;
    let timeout = timeout.unwrap_or(START_TIMEOUT);
    let (step, kind, allowed): (_, _, &[&str]) = match (unit, command) {
        (Some(name), _) => (Step::Unit { name, timeout }, "unit", &["timeout"]),
        (None, Some(command)) => (Step::Command { command, user }, "command", &["user"]),
        (None, None) if start.is_some() || stop.is_some() => {
            return Ok(Step::Script(ScriptStep { start, stop, check, user, timeout }));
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
    refuse_others(&table, kind, allowed).map(|()| step)
}

pub(super) fn refuse_others(
    table: &Table<'_>,
    kind: &str,
    allowed: &[&str],
) -> Result<(), ConfigError> {
    let other =
        table.entries().iter().find(|(key, _)| key != kind && !allowed.contains(&key.as_str()));
    other.map_or(Ok(()), |(key, _)| {
        let hint = format!("beside `{kind}`, valid keys are: {}", allowed.join(", "));
        Err(table
            .problem_with(key, format!("`{key}` cannot be used together with `{kind}`"))
            .hint(hint))
    })
}

fn position(field: &Field<'_>) -> Result<ServicePosition, ConfigError> {
    let PositionKeys { command, user, interval, timeout } =
        PositionKeys::read(&field.table(&POSITION)?)?;
    Ok(ServicePosition { command, user, interval, timeout })
}

fn digest_of(
    entries: &[(String, YamlNode)],
    addresses: &[ServiceAddress],
    routes: &[ServiceRoute],
) -> String {
    let others =
        entries.iter().filter(|(key, _)| !["address", "route", "interface"].contains(&&**key));
    let mut parts: Vec<String> =
        others.map(|(key, value)| format!("{key}:{}", canonical(value))).collect();
    parts.extend(addresses.iter().map(|it| format!("{}/{}", it.ip, it.length)));
    let anywhere = |it: &ServiceRoute| ServiceRoute { interface: None, ..it.clone() };
    parts.extend(routes.iter().map(|it| format!("route {}", anywhere(it))));
    parts.sort();
    let hash = digest(&SHA256, parts.join("\n").as_bytes());
    hash.as_ref()[..4].iter().map(|byte| format!("{byte:02x}")).collect()
}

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
