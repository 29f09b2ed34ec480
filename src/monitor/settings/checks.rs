//! Parses the `checks` list of cluster.yaml: the name, schedule, probing nodes, dependencies and
//! contacts of each check.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_alerting::config::{
    CHECKS_MAX, CheckMode, CheckPolicy, MonitorConfig, Severity, TargetPlace,
};
use quorate_probe::settings::probes::{self, Probe, ProbeTarget};
use quorate_probe::settings::secret::Secret;
use quorate_probe::settings::url::Url;
use quorate_protocol::membership::Membership;
use quorate_protocol::text::{Name, one_line};
use quorate_settings::address::is_loopback_address;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{
    Key, Kind, Mapping, SWITCH, Secrecy, Spelling, TEXT, Type, choice, count, duration, entries,
    hours, keys, millis, seconds, text,
};
use quorate_settings::probe_kinds::{self, WARNING, WARNING_IS};
use quorate_settings::reader::{Field, Table};
use quorate_settings::suggest;

use super::{ENTRY_NAME, NAME, beats, certificates, definition, place};

/// The maximum number of checks that a check may depend on, directly or indirectly.
const NEEDS_MAX: usize = 32;
/// The maximum length of `description` and of `runbook`, in bytes. Both must fit into a short alert
/// message.
const TEXT_BYTES_MAX: usize = 400;

pub(super) const KEY: Key = entries(&CHECK, CHECKS_MAX).key("checks", "What the nodes monitor.");

pub(super) const DEFAULT_WARNING: Key = WARNING_IS.or("warning").key(
    "warning",
    "What a warning counts as, for every check without a `warning` of its own. With `down`, a slow \
     response or a near expiry is an outage, also in the metrics.",
);

/// The keys of an entry of `checks`.
pub const CHECK: Mapping = Mapping::new("checks", GROUPS).with_kinds(&KINDS).about(
    "Each check has exactly one of the keys from `http` to `beat`, which is its kind. The keys \
     after those apply to some kinds only. checks.md has an example of each kind, and explains \
     secrets.",
);

/// The keys that do not belong to one particular kind of check.
const GROUPS: &[&[Key]] = &[CheckKeys::KEYS, REFERENCE_KEYS, Schedule::KEYS, &[ON]];
/// The keys that hold names: the check's former name, the checks that it depends on, and its
/// contacts. Every kind of check accepts them.
const REFERENCE_KEYS: &[Key] = &[definition::WAS, NEEDS, CONTACTS];
/// The groups of keys that control probing. They are a subset of `GROUPS`, and apply to every kind
/// of check except `beat`.
const PROBING_GROUPS: &[&[Key]] = &[Schedule::KEYS, &[ON]];
/// All kinds of check: the kinds of probe, followed by `beat`.
const KINDS: [Kind; probes::KINDS.len() + 1] = {
    let mut kinds = [beats::KIND; probes::KINDS.len() + 1];
    let (probe_slots, _) = kinds.split_at_mut(probes::KINDS.len());
    probe_slots.copy_from_slice(&probes::KINDS);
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
        severity: Severity = SEVERITY.or("critical"),
        /// What the check watches, or what to do if it fails. Alerts include it; public pages do
        /// not.
        #[label = "Description"]
        description: Option<String> = text("text of at most 400 bytes", description),
        /// A link to instructions. Alerts include it; public pages do not.
        #[label = "Link to instructions"]
        #[help = "Alerts contain this link. It is not public."]
        runbook: Option<String> = text("a URL", runbook).spelled(Spelling::Url),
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
        /// Makes it an outage at once if only a minority of the nodes see the check as down.
        /// Otherwise that is a warning after ten minutes. It is always on for a `process`, a `unit`
        /// and a loopback target.
        #[label = "Alert at once if only some nodes fail"]
        #[help = "Otherwise that is a warning after ten minutes. A process, a unit and a loopback \
                  target always alert at once."]
        alert_partly: bool = SWITCH.or("false"),
    }
}

/// A parsed entry of `checks`. The check's schedule and contacts are stored separately, in its
/// [`CheckPolicy`].
#[derive(Clone, PartialEq, Debug)]
pub struct Check {
    pub name: Name,
    /// The probe to run. `None` for a `beat` check, which waits for a job to report instead.
    pub probe: Option<Probe>,
    /// The time limit of a probe.
    pub timeout: Duration,
    /// The heading under which the web pages list the check.
    pub group: Option<Name>,
    /// The value of the `public` key, if it is set. [`super::Monitoring::checks_on`] applies the
    /// default.
    pub is_public: Option<bool>,
    /// The token that a job must present when it reports to a `beat` check over HTTP.
    pub token: Option<Secret>,
    /// A one-line description of the check.
    pub description: Option<String>,
    /// The URL of the instructions for handling an incident of this check.
    pub runbook: Option<String>,
}

impl Check {
    /// Creates a check in which none of the optional keys are set.
    pub(super) fn new(name: Name, probe: Option<Probe>, timeout: Duration) -> Self {
        Self {
            name,
            probe,
            timeout,
            group: None,
            is_public: None,
            token: None,
            description: None,
            runbook: None,
        }
    }

    /// Returns the kind of the check, which is the key that holds its target, such as `http`.
    pub fn kind(&self) -> &'static str {
        self.probe.as_ref().map_or("beat", |probe| probe.target.kind())
    }

    /// Returns whether the target is a process or systemd unit on the probing node itself.
    pub(super) fn is_local(&self) -> bool {
        let target = self.probe.as_ref().map(|probe| &probe.target);
        matches!(target, Some(ProbeTarget::Process(_) | ProbeTarget::Unit(_)))
    }

    /// Returns the target for display, without a URL query or command arguments, because those may
    /// be secret. The result is empty for a `beat` check.
    pub fn target(&self) -> String {
        self.probe.as_ref().map(|probe| probe.target.to_string()).unwrap_or_default()
    }
}

/// Returns the common keys of [`CHECK`] that a check of this `kind` cannot have. For `beat`, these
/// are the keys about probing. For every other kind, the list is empty.
pub fn keys_excluded_by(kind: &str) -> Vec<&'static str> {
    let groups = if kind == beats::KEY.name { PROBING_GROUPS } else { &[] };
    groups.iter().copied().flatten().map(|key| key.name).collect()
}

/// The nodes and contacts that an entry of `checks` can refer to.
struct Scope<'a> {
    members: Vec<&'a str>,
    voters: Arc<[Name]>,
    /// The configuration so far, which contains the contacts but no checks.
    config: &'a MonitorConfig,
    /// The default contacts, from the top-level `notify`.
    notify: Vec<Name>,
    /// Whether the cluster was recovered with `quorate recover`, which removes all nodes but one.
    /// If so, `on` may name nodes that are not members.
    is_recovered: bool,
    /// Whether all members have loopback addresses.
    is_one_machine: bool,
}

/// Parses the top-level keys `checks` and `notify`, and adds the policy of each check to `config`.
/// `config` must already contain the contacts.
///
/// Normally, a part that cannot be parsed is an error. But if cluster.yaml is already committed, a
/// later release may have written that part, so it is skipped (R44). The helpers `tolerate` and
/// `if_understood` implement this.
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
        is_one_machine: members.all().all(|member| is_loopback_address(&member.address)),
    };
    let warning = top.field(&DEFAULT_WARNING).map(|field| WARNING_IS.parse(&field));
    let warning = top.tolerate(warning.transpose())?;

    let mut checks = Vec::new();
    // Collects the name and the `needs` field of each check that has such a field. The names in
    // `needs` are looked up later, once all checks are known.
    let mut dependents = Vec::new();
    for item in top.list(&KEY)? {
        let Some((table, mut check, policy)) = item.if_understood(|| read_entry(&item, &scope))?
        else {
            continue;
        };

        // Apply the top-level defaults.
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
        // A header or `sni` may select the site. A beat has no address, so its token tells whose job
        // it is. In another group, the history could be shown to another customer.
        let qualifiers: &[&str] =
            if check.probe.is_some() { &["headers", "sni"] } else { &["token"] };
        let target_keys = [&[check.kind(), "group"], qualifiers].concat();
        let definitions = &mut config.definitions.checks;
        top.tolerate(definition::add(&check.name, &table, Some(&target_keys), definitions))?;
        dependents.extend(table.field(&NEEDS).map(|field| (check.name.clone(), field)));
        checks.push(Arc::new(check));
    }

    certificates::watch_each_once(&mut checks, config);
    let defaults = scope.notify.clone();

    // Resolve the direct dependencies of every check first, and then add the indirect ones.
    for (name, field) in &dependents {
        let needs = top.tolerate(names(field, config))?;
        config.checks.get_mut(name).expect("it was inserted above").needs = needs;
    }
    for (name, field) in &dependents {
        let needs = top.tolerate(all_needs(name, field, config))?;
        config.checks.get_mut(name).expect("it was inserted above").needs = needs;
    }

    // Unless configured otherwise, the default contacts are notified when another contact fails.
    for (_, contact) in config.contacts.iter_mut().filter(|(name, _)| defaults.contains(name)) {
        contact.wants_failing_contacts.get_or_insert(true);
    }
    Ok(checks)
}

/// Parses one entry of `checks`. Also returns the entry's table, for the keys that the caller
/// reads.
fn read_entry<'a>(
    item: &Field<'a>,
    scope: &Scope<'_>,
) -> Result<(Table<'a>, Check, CheckPolicy), ConfigError> {
    let table = item.table(&CHECK)?;
    let CheckKeys { name, group, public, paused, severity, description, runbook } =
        CheckKeys::read(&table)?;

    // Parse the entry as a beat check if it has the key `beat` and no probe target, such as `http`.
    // An entry with both goes to `probes::read`, which reports the conflict.
    let (probe, mut policy, token) = match table.field(&beats::KEY) {
        Some(period) if !probes::has_target(&table) => {
            let (policy, token) = read_beat(&table, &period)?;
            (None, policy, token)
        }
        Some(_) | None => (Some(probes::read(&table)?), read_policy(&table, scope)?, None),
    };

    policy.notify = table.tolerate(notify(&table, scope.config, &scope.notify))?;
    policy.is_paused |= paused;
    policy.severity = severity;
    policy.group = group.clone();

    if let Some(probe) = &probe {
        policy.place = place::of(probe, scope.is_one_machine);
    }
    let is_own_machine = policy.place == TargetPlace::OwnMachine;
    policy.alerts_if_partly |= is_own_machine;

    let check = Check::new(name, probe, policy.timeout);

    // The master ignores the failed probes of a node that has never reached the check's target
    // (M27). `policy.target` holds the fingerprint of that target, or `None` if the rule does not
    // apply.
    //
    // The rule does not apply to a check of the local machine, or to an inverted check, which
    // expects its probe to fail. Such a check can succeed without reaching anything over the
    // network.
    let is_inverted = check.probe.as_ref().is_some_and(|probe| probe.is_inverted);
    if is_own_machine || is_inverted {
        policy.target = None;
    } else {
        policy.target = Some(definition::fingerprint(&check.target()));
    }

    Ok((table, Check { group, is_public: public, token, description, runbook, ..check }, policy))
}

/// Parses a `description`. Multi-line text, such as a YAML `|` block, is joined into one line.
fn description(field: &Field<'_>) -> Result<String, ConfigError> {
    let words = field.text()?.split_whitespace().collect::<Vec<_>>().join(" ");
    if words.len() > TEXT_BYTES_MAX {
        let problem = field.problem(format!("`description` has more than {TEXT_BYTES_MAX} bytes"));
        return Err(problem.hint("shorten it, and link to the rest with `runbook`"));
    }
    Ok(one_line(&words, TEXT_BYTES_MAX))
}

/// Validates a `runbook` URL. Returns the original text instead of the parsed URL, so that a
/// `#fragment` is kept.
fn runbook(field: &Field<'_>) -> Result<String, ConfigError> {
    Url::read(field)?;
    let link = field.text()?.trim().replace(' ', "%20");
    if one_line(&link, TEXT_BYTES_MAX) != link {
        let hint = format!("a link has at most {TEXT_BYTES_MAX} bytes, and no control characters");
        return Err(field.problem("`runbook` is not a valid link").hint(hint));
    }
    Ok(link)
}

/// Parses a `beat` check, and rejects keys that only apply to probes.
fn read_beat(
    table: &Table<'_>,
    period: &Field<'_>,
) -> Result<(CheckPolicy, Option<Secret>), ConfigError> {
    // Accept the key `warning`, although it has no effect on a `beat` check. A script that
    // generates cluster.yaml may set it on every check.
    probe_kinds::warning(table)?;

    let valid = [&[beats::KEY], CheckKeys::KEYS, REFERENCE_KEYS, beats::KIND.options[0], WARNING];
    table.refuse_others(valid.into_iter().flatten().map(|key| key.name), beats::KEY.name)?;
    beats::read(table, period)
}

/// Parses the schedule and the probing nodes of a check that has a probe.
fn read_policy(table: &Table<'_>, scope: &Scope<'_>) -> Result<CheckPolicy, ConfigError> {
    let Schedule { every, timeout, fails, rises, confirm, each, alert_partly } =
        Schedule::read(table)?;
    let uses_domain_interval = table.find("domain").is_some() && table.find("every").is_none();
    let every = if uses_domain_interval { seconds(600) } else { every };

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
            // `quorate recover` may have removed all nodes that `on` names. In that case, pause the
            // check.
            policy.is_paused = policy.nodes.is_empty();
        }
        None => {}
    }
    Ok(policy)
}

/// Parses the `on` list, and returns the cluster members that it names, sorted by name.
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

/// Parses the `notify` key of `table`, and returns the resulting contacts.
///
/// A list of plain names replaces `default`. A list that has only `+name` and `-name` items adds to
/// and removes from `default`.
pub(super) fn notify(
    table: &Table<'_>,
    config: &MonitorConfig,
    default: &[Name],
) -> Result<Vec<Name>, ConfigError> {
    let Some(field) = table.field(&CONTACTS) else { return Ok(default.to_vec()) };

    let known: Vec<&str> = config.contacts.keys().map(|name| &**name).collect();
    let items = field.one_or_more();

    // An item is either a plain contact name, or a name prefixed with `+` (add) or `-` (remove). If
    // the list is empty or has a plain name, it replaces the default contacts. A contact's own name
    // may begin with `+` or `-`, so an exact match with a contact always counts as plain.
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
            return Err(unknown_name_error(item, "contact", name, &known));
        }
        let has_sign = name != text;
        if replaces && has_sign {
            return Err(item.problem("`notify` has names with and without a sign").hint(
                "list all contacts, as in [ops, phone], or change the default: [+phone, -ops]",
            ));
        }

        // Remove any earlier occurrence of the contact. Then append it, unless the item is `-name`.
        contacts.retain(|other| **other != *name);
        if replaces || text.starts_with('+') {
            contacts.push(name.into());
        }
    }
    Ok(contacts)
}

/// Parses a check name or a list of check names, and verifies that those checks exist.
pub(super) fn names(field: &Field<'_>, config: &MonitorConfig) -> Result<Vec<Name>, ConfigError> {
    let mut names = Vec::new();
    for item in field.one_or_more() {
        let text = item.text()?;
        match config.checks.get_key_value(text) {
            Some((name, _)) => names.push(name.clone()),
            // A committed cluster.yaml may contain checks that only a later release can parse. The
            // parser has skipped those, so ignore an unknown name in such a file.
            None if item.ignores_unknown() => {}
            None => {
                let known: Vec<_> = config.checks.keys().map(|name| &**name).collect();
                return Err(unknown_name_error(&item, "check", text, &known));
            }
        }
    }
    Ok(names)
}

fn unknown_name_error(item: &Field<'_>, what: &str, name: &str, known: &[&str]) -> ConfigError {
    let meant = suggest::did_you_mean(name, known);
    item.problem(format!("there is no {what} `{}`{meant}", name.escape_debug()))
        .hint(format!("add it to `{what}s`, or remove it here"))
}

/// Returns all checks that the check `name` depends on, directly or indirectly. Rejects a cycle,
/// and more than `NEEDS_MAX` dependencies.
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
