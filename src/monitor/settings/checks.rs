//! The keys of `checks`: names, schedules, nodes, dependencies and contacts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_alerting::config::{CHECKS_MAX, CheckMode, CheckPolicy, MonitorConfig, Severity};
use quorate_config::settings::error::ConfigError;
use quorate_config::settings::keys::{
    Key, Kind, Mapping, Release, SWITCH, Secrecy, Spelling, TEXT, Type, choice, count, duration,
    entries, hours, keys, millis, seconds, text,
};
use quorate_config::settings::probe_kinds::{self, WARNING, WARNING_IS};
use quorate_config::settings::reader::{Field, Table};
use quorate_config::settings::suggest;
use quorate_probe::settings::probes::{self, Probe, ProbeTarget};
use quorate_probe::settings::secret::Secret;
use quorate_probe::settings::url::Url;
use quorate_protocol::membership::Membership;
use quorate_protocol::text::{Name, one_line};

use super::{ENTRY_NAME, NAME, beats, definition};

/// Most checks that one depends on, directly or through others.
const NEEDS_MAX: usize = 32;
/// Longest `description` and `runbook`, in bytes. Both have to fit into a short message.
const TEXT_BYTES_MAX: usize = 400;

pub(super) const KEY: Key = entries(&CHECK, CHECKS_MAX).key("checks", "What the nodes monitor.");

pub(super) const DEFAULT_WARNING: Key = WARNING_IS.since(Release::V0_10).or("warning").key(
    "warning",
    "What a warning counts as, for every check without a `warning` of its own. With `down`, a slow \
     response or a near expiry is an outage, also in the metrics.",
);

/// An entry of `checks`.
pub const CHECK: Mapping = Mapping::new("checks", GROUPS).with_kinds(&KINDS).about(
    "Each check has exactly one of the keys from `http` to `beat`, which is its kind. The keys \
     after those apply to some kinds only. checks.md has an example of each kind, and explains \
     secrets.",
);

/// The keys of all checks, and then those of all but beats.
const GROUPS: &[&[Key]] =
    &[CheckKeys::KEYS, &[definition::WAS, NEEDS, CONTACTS], Schedule::KEYS, &[ON]];
const KINDS: [Kind; probes::KINDS.len() + 1] = {
    let mut kinds = [beats::KIND; probes::KINDS.len() + 1];
    kinds.split_at_mut(probes::KINDS.len()).0.copy_from_slice(&probes::KINDS);
    kinds
};

keys! {
    struct CheckKeys {
        /// The unique name of the check. Spaces and letters of any language are allowed.
        #[label = "Name"]
        #[help = "Pages and alerts show this name."]
        name: Name = ENTRY_NAME.required("give the check a name: `name: shop`"),
        /// The heading under which pages show the check. You can silence a whole group.
        #[label = "Group"]
        #[help = "Pages list the check under this heading."]
        group: Option<Name> = NAME,
        /// Shows the name and state of the check on the main public page. If the check's group has
        /// its own page, the check appears there instead, unless you write `false`.
        #[label = "Show on the public page"]
        #[help = "Visitors see the name and the state, but not the target."]
        public: Option<bool> = SWITCH.without("off, except on the page of its group"),
        /// A paused check is not probed, and has no incidents.
        #[label = "Paused"]
        paused: bool = SWITCH.or("false"),
        /// How urgent an outage of this check is. A warning has at most the severity `warning`.
        #[label = "Severity"]
        #[help = "How urgent an outage is. Default: critical."]
        severity: Severity = SEVERITY.since(Release::V0_9).or("critical"),
        /// What the check watches, or what to do if it fails. Alerts include it; public pages do
        /// not.
        #[label = "Description"]
        description: Option<String> = text("text of at most 400 bytes", description).since(Release::V0_9),
        /// A link to instructions. Alerts include it; public pages do not.
        #[label = "Link to instructions"]
        #[help = "Alerts contain this link. It is not public."]
        runbook: Option<String> = text("a URL", runbook).spelled(Spelling::Url).since(Release::V0_9),
    }
}

const SEVERITY: Type<Severity> =
    choice![Severity::word; Severity::Critical, Severity::Error, Severity::Warning, Severity::Info];

const NAMES: Type<String> = TEXT.list().secrecy(Secrecy::Shown);
pub(super) const NOTIFY: Type<String> =
    NAMES.format("a list of contacts").without("the default contacts");
const CONTACTS: Key = NOTIFY.key(
    "notify",
    "The contacts that are notified. `[+phone, -ops]` changes the default; `[]` disables alerts.",
).label("Contacts to alert").help("While all default contacts are ticked, the check follows later changes of the \
         defaults.");
const NEEDS: Key = NAMES
    .format("a list of checks")
    .without("`[]`")
    .key(
        "needs",
        "The checks that this check depends on. While any of them is down, this check \
                   does not alert.",
    )
    .label("Depends on")
    .help("While one of these checks is down, this check sends no alert.");
const ON: Key = TEXT
    .list()
    .words(&["each"])
    .format("`each`, or a list of nodes")
    .without("all voters and witnesses")
    .key("on", "The nodes that probe. `each` is short for `each: true`.")
    .label("Probe from these nodes")
    .help("If no node is ticked, all voters and witnesses probe.");

keys! {
    struct Schedule {
        /// The interval between the probes of one node; for a `domain`, 10m unless it is set. A
        /// failing target is probed sooner: every 30 s, and later after a tenth of the failure's age
        /// at most. A `command`, and a target that answers 401, 403 or 429, keep the interval.
        #[label = "Interval"]
        #[help = "How often each node probes. The default for a domain is 10 minutes."]
        every: Duration = duration(seconds(1), hours(24)).or("30s"),
        /// The time limit of a whole probe.
        #[label = "Timeout"]
        timeout: Duration = duration(millis(10), seconds(120)).or("10s"),
        /// Consecutive failures after which a node reports the check as down.
        #[label = "Failures until down"]
        fails: u32 = count(1, 100).or("2"),
        /// Consecutive successes after which a node reports the check as up.
        #[label = "Successes until up"]
        rises: u32 = count(1, 100).or("1"),
        /// The pause before a probe that confirms a change.
        #[label = "Retry interval"]
        confirm: Option<Duration> =
            duration(millis(10), hours(1)).without("`2s`, at most the interval"),
        /// Each node probes for itself, and has its own incidents.
        #[label = "Judge each node separately"]
        each: bool = SWITCH.or("false"),
        /// Alerts even if only a minority of the nodes see the check as down.
        #[label = "Alert if only some nodes fail"]
        alert_partly: bool = SWITCH.or("false"),
    }
}

/// An entry of `checks`. Its schedule and contacts are in [`CheckPolicy`].
#[derive(Clone, PartialEq, Debug)]
pub struct Check {
    pub name: Name,
    /// What is probed; nothing for a beat.
    pub probe: Option<Probe>,
    /// The time limit of a probe.
    pub timeout: Duration,
    /// The heading under which pages show it.
    pub group: Option<Name>,
    /// Its `public`, if that is written: see [`super::Monitoring::checks_on`].
    pub is_public: Option<bool>,
    /// What a beat over HTTP has to present.
    pub token: Option<Secret>,
    /// What it is, in one line.
    pub description: Option<String>,
    /// The URL of instructions for its incidents.
    pub runbook: Option<String>,
}

impl Check {
    /// A check with none of the optional keys.
    pub(super) fn new(name: Name, probe: Option<Probe>, timeout: Duration) -> Self {
        let (group, token, description, runbook) = Default::default();
        Self { name, probe, timeout, group, is_public: None, token, description, runbook }
    }

    /// The key that names its target, such as `http`.
    pub fn kind(&self) -> &'static str {
        self.probe.as_ref().map_or("beat", |probe| probe.target.kind())
    }

    /// Whether its target is on the node that probes it.
    pub(super) fn is_local(&self) -> bool {
        let target = self.probe.as_ref().map(|probe| &probe.target);
        matches!(target, Some(ProbeTarget::Process(_) | ProbeTarget::Unit(_)))
    }

    /// Its target, without a query or arguments, which may be secret. Empty for a beat.
    pub fn target(&self) -> String {
        self.probe.as_ref().map(|probe| probe.target.to_string()).unwrap_or_default()
    }
}

/// The keys of [`CHECK`] that a check of this kind cannot have, although they belong to no kind.
pub fn keys_excluded_by(kind: &str) -> Vec<&'static str> {
    let groups = if kind == beats::KEY.name { &GROUPS[2..] } else { &[] };
    groups.iter().copied().flatten().map(|key| key.name).collect()
}

/// What the entries refer to.
struct Scope<'a> {
    members: Vec<&'a str>,
    voters: Arc<[Name]>,
    config: &'a MonitorConfig,
    notify: Vec<Name>,
    /// Whether `on` may name nodes that are not members: `quorate recover` removes all but one.
    is_recovered: bool,
}

/// Reads `checks` and `notify`, and adds the policies to `config`, which has the contacts.
pub(super) fn read(
    top: &Table<'_>,
    members: &Membership,
    resolvers: &[SocketAddr],
    config: &mut MonitorConfig,
) -> Result<Vec<Arc<Check>>, ConfigError> {
    let contacts = config.clone();
    let scope = Scope {
        members: members.all().map(|member| member.id.as_str()).collect(),
        voters: members.voters().map(|member| member.id.as_str().into()).collect(),
        config: &contacts,
        notify: top.tolerate(notify(top, config, &[]))?,
        is_recovered: top.find("forced").is_some(),
    };
    let warning = top.field(&DEFAULT_WARNING).map(|field| WARNING_IS.parse(&field));
    let warning = top.tolerate(warning.transpose())?;
    let mut checks = Vec::new();
    let mut dependents = Vec::new();
    for item in top.list(&KEY)? {
        let Some((table, mut check, policy)) = item.if_understood(|| entry(&item, &scope))? else {
            continue;
        };
        if let Some(probe) = &mut check.probe {
            if table.find("resolvers").is_none() {
                probe.transport.resolvers = resolvers.to_vec();
            }
            probe.warning = probe.warning.or(warning);
        }
        if config.checks.insert(check.name.clone(), policy).is_some() {
            let problem = item.problem(format!("two checks are named `{}`", check.name));
            top.tolerate::<()>(Err(problem.hint("names must be unique: rename or remove one")))?;
        }
        top.tolerate(definition::add(&check.name, &table, &mut config.definitions.checks))?;
        dependents.extend(table.field(&NEEDS).map(|field| (check.name.clone(), field)));
        checks.push(Arc::new(check));
    }
    let defaults = scope.notify.clone();
    // First the direct dependencies of all, then those through others.
    for step in [|_: &Name, field: &Field<'_>, config: &_| names(field, config), all_needs] {
        for (name, field) in &dependents {
            let needs = top.tolerate(step(name, field, config))?;
            config.checks.get_mut(name).expect("it was inserted above").needs = needs;
        }
    }
    for (_, contact) in config.contacts.iter_mut().filter(|(name, _)| defaults.contains(name)) {
        contact.wants_failing_contacts.get_or_insert(true);
    }
    Ok(checks)
}

fn entry<'a>(
    item: &Field<'a>,
    scope: &Scope<'_>,
) -> Result<(Table<'a>, Check, CheckPolicy), ConfigError> {
    let table = item.table(&CHECK)?;
    let CheckKeys { name, group, public, paused, severity, description, runbook } =
        CheckKeys::read(&table)?;
    let (probe, mut policy, token) = match table.field(&beats::KEY) {
        Some(period) if !probes::has_target(&table) => {
            let (policy, token) = beat(&table, &period)?;
            (None, policy, token)
        }
        Some(_) | None => (Some(probes::read(&table)?), read_policy(&table, scope)?, None),
    };
    policy.notify = table.tolerate(notify(&table, scope.config, &scope.notify))?;
    policy.is_paused |= paused;
    (policy.severity, policy.group) = (severity, group.clone());
    let plain = Check::new(name, probe, policy.timeout);
    let is_inverted = plain.probe.as_ref().is_some_and(|probe| probe.is_inverted);
    policy.target =
        (!plain.is_local() && !is_inverted).then(|| definition::fingerprint(&plain.target()));
    Ok((table, Check { group, is_public: public, token, description, runbook, ..plain }, policy))
}

/// Text in several lines, as YAML's `|` gives it, becomes one line.
fn description(field: &Field<'_>) -> Result<String, ConfigError> {
    let words = field.text()?.split_whitespace().collect::<Vec<_>>().join(" ");
    if words.len() > TEXT_BYTES_MAX {
        let problem = field.problem(format!("`description` has more than {TEXT_BYTES_MAX} bytes"));
        return Err(problem.hint("shorten it, and link to the rest with `runbook`"));
    }
    Ok(one_line(&words, TEXT_BYTES_MAX))
}

/// The link as it was written, with its fragment.
fn runbook(field: &Field<'_>) -> Result<String, ConfigError> {
    Url::read(field)?;
    let link = field.text()?.trim().replace(' ', "%20");
    if one_line(&link, TEXT_BYTES_MAX) != link {
        let hint = format!("a link has at most {TEXT_BYTES_MAX} bytes, and no control characters");
        return Err(field.problem("`runbook` is not a valid link").hint(hint));
    }
    Ok(link)
}

fn beat(
    table: &Table<'_>,
    period: &Field<'_>,
) -> Result<(CheckPolicy, Option<Secret>), ConfigError> {
    // A beat never warns, but a script may set `warning` on every check.
    probe_kinds::warning(table)?;
    let valid = [&[beats::KEY], GROUPS[0], GROUPS[1], beats::KIND.options[0], WARNING];
    table.refuse_others(valid.into_iter().flatten().map(|key| key.name), beats::KEY.name)?;
    beats::read(table, period)
}

fn read_policy(table: &Table<'_>, scope: &Scope<'_>) -> Result<CheckPolicy, ConfigError> {
    let Schedule { every, timeout, fails, rises, confirm, each, alert_partly } =
        Schedule::read(table)?;
    let is_usual_domain = table.find("domain").is_some() && table.find("every").is_none();
    let every = if is_usual_domain { seconds(600) } else { every };
    let default = CheckPolicy::new(scope.voters.clone());
    let mut policy = CheckPolicy {
        mode: if each { CheckMode::EachNode } else { CheckMode::Majority },
        every,
        timeout,
        confirm: confirm.unwrap_or(default.confirm.min(every)),
        fails,
        rises,
        alerts_if_partly: alert_partly,
        ..default
    };
    match table.field(&ON) {
        Some(on) if on.as_text().is_some_and(|word| suggest::is_same(word, "each")) => {
            policy.mode = CheckMode::EachNode;
        }
        Some(on) => {
            policy.nodes = nodes(&on, scope)?;
            policy.is_paused = policy.nodes.is_empty();
        }
        None => {}
    }
    Ok(policy)
}

/// The members among the nodes of `on`, in the order of their names.
fn nodes(on: &Field<'_>, scope: &Scope<'_>) -> Result<Arc<[Name]>, ConfigError> {
    let mut named = Vec::new();
    for item in on.one_or_more() {
        let name = item.text()?;
        if !scope.is_recovered && !scope.members.contains(&name) {
            let meant = suggest::did_you_mean(name, &scope.members);
            let name = name.escape_debug();
            let message = format!("a check runs on `{name}`, which is not in `nodes`{meant}");
            return Err(item
                .problem(message)
                .hint("`on` takes `each` or names of nodes; take a removed node out of `on`"));
        }
        named.push(name);
    }
    if named.is_empty() {
        return Err(on.problem("`on` names no node").hint("remove it, or write `paused: true`"));
    }
    Ok(scope.members.iter().filter(|name| named.contains(name)).map(|&name| name.into()).collect())
}

/// The contacts of `table`. A list with only `+name` and `-name` changes the default.
pub(super) fn notify(
    table: &Table<'_>,
    config: &MonitorConfig,
    default: &[Name],
) -> Result<Vec<Name>, ConfigError> {
    let Some(field) = table.field(&CONTACTS) else { return Ok(default.to_vec()) };
    let known: Vec<&str> = config.contacts.keys().map(|name| &**name).collect();
    let items = field.one_or_more();
    let is_plain = |item: &Field<'_>| item.as_text().is_some_and(|it| known.contains(&it));
    let replaces = items.is_empty() || items.iter().any(is_plain);
    let mut contacts = if replaces { Vec::new() } else { default.to_vec() };
    for item in &items {
        let text = item.text()?;
        let name = match text.strip_prefix(['+', '-']) {
            Some(unsigned) if !is_plain(item) => unsigned,
            Some(_) | None => text,
        };
        if !known.contains(&name) {
            return Err(unknown(item, "contact", name, &known));
        }
        if replaces && name != text {
            return Err(item.problem("`notify` has names with and without a sign").hint(
                "list all contacts, as in [ops, phone], or change the default: [+phone, -ops]",
            ));
        }
        contacts.retain(|other| **other != *name);
        if replaces || text.starts_with('+') {
            contacts.push(name.into());
        }
    }
    Ok(contacts)
}

/// One or more names of checks.
pub(super) fn names(field: &Field<'_>, config: &MonitorConfig) -> Result<Vec<Name>, ConfigError> {
    let mut names = Vec::new();
    for item in field.one_or_more() {
        let text = item.text()?;
        match config.checks.get_key_value(text) {
            Some((name, _)) => names.push(name.clone()),
            None if item.ignores_unknown() => {}
            None => {
                let known: Vec<_> = config.checks.keys().map(|name| &**name).collect();
                return Err(unknown(&item, "check", text, &known));
            }
        }
    }
    Ok(names)
}

fn unknown(item: &Field<'_>, what: &str, name: &str, known: &[&str]) -> ConfigError {
    let meant = suggest::did_you_mean(name, known);
    item.problem(format!("there is no {what} `{}`{meant}", name.escape_debug()))
        .hint(format!("add it to `{what}s`, or remove it here"))
}

/// All that the check `name` depends on.
fn all_needs(
    name: &Name,
    field: &Field<'_>,
    config: &MonitorConfig,
) -> Result<Vec<Name>, ConfigError> {
    let mut all = Vec::new();
    let mut pending = vec![name];
    while let Some(through) = pending.pop() {
        for needed in &config.checks[through].needs {
            if needed == name {
                let message = format!("`{name}` depends on itself, since `{through}` needs it");
                return Err(field.problem(message).hint("remove one `needs` of this cycle"));
            }
            if !all.contains(needed) {
                all.push(needed.clone());
                pending.push(needed);
            }
            if all.len() > NEEDS_MAX {
                let message = format!("`{name}` depends on more than {NEEDS_MAX} checks");
                return Err(field.problem(message).hint("those that they need count too"));
            }
        }
    }
    Ok(all)
}
