//! Parses the `contacts` and `heartbeat` keys of cluster.yaml.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_alerting::config::{CONTACTS_MAX, ContactPolicy};
use quorate_alerting::record::identity::Definition;
use quorate_probe::settings::secret::{Login, Secret};
use quorate_probe::settings::transport::{INSECURE, PROXY, TRUST, Transport};
use quorate_protocol::text::Name;
use quorate_settings::duration::parse as parse_duration;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{
    Key, Kind, Mapping, SWITCH, Spelling, Type, column_of, duration, entries, hours, keys, millis,
    seconds, text,
};
use quorate_settings::reader::{Field, Table};
use quorate_settings::suggest;

use super::providers::{ContactChannel, PROVIDERS, TOPIC};
use super::request::{BEARER, HttpReceiver, SECRET_URL};
use super::text_template::{TEMPLATE, TextTemplate};
use super::window_time::is_zone;
use super::{ENTRY_NAME, NAME, definition};

/// The timeout of one request to a contact, unless the contact sets `timeout`.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// The default timeout for sending a mail. It is longer because mail servers deliberately delay
/// their greeting, and take time to verify addresses.
const MAIL_TIMEOUT_DEFAULT: Duration = Duration::from_mins(1);

pub(super) const KEY: Key =
    entries(&CONTACT, CONTACTS_MAX).key("contacts", "The recipients of alerts.");

/// The keys of an entry of `contacts`.
pub(crate) const CONTACT: Mapping = Mapping::new(
    "contacts",
    &[
        &[CONTACT_NAME, definition::WAS],
        PolicyKeys::KEYS,
        MessageKeys::KEYS,
        TRUST,
        INSECURE,
        PROXY,
    ],
)
.with_kinds(&KINDS)
.about(
    "A contact has a name and exactly one of the keys from `email` to `command`. A secret is text, \
     or `{file: PATH}` with a file that each node has in a directory of `secrets`. A template is \
     text with variables such as `{{check}}` and conditions, which contacts.md lists.",
);

const KINDS: [Kind; PROVIDERS.len()] = column_of!(PROVIDERS, kind);
const CONTACT_NAME: Key = ENTRY_NAME
    .required("give the contact a name: `name: ops`")
    .key("name", "The name of the contact, by which `notify` refers to it.")
    .label("Name")
    .help("You choose the contact by this name in the form of a check.");

keys! {
    struct PolicyKeys {
        /// The contact is notified once an incident has lasted this long.
        #[label = "Alert only after"]
        after: Duration = duration(Duration::ZERO, hours(720)).or("0s"),
        /// The interval of reminders.
        #[label = "Remind every"]
        repeat: Option<Duration> = duration(seconds(1), hours(720)).without("no reminders"),
        /// How long notices are collected for one message. A `webhook` without this key gets each
        /// notice at once. `pagerduty`, `alertmanager` and `command` also get each notice at once.
        #[label = "Collect alerts for"]
        #[help = "Alerts within this time are sent as one message. By default a webhook gets \
                  each alert at once, as PagerDuty, Alertmanager and programs do."]
        combine: Duration = duration(Duration::ZERO, hours(1)).or("10s"),
        /// Whether the contact is notified of the end of an incident.
        #[label = "Report recoveries"]
        recovery: bool = SWITCH.or("true"),
        /// Whether the contact is notified when somebody acknowledges an incident.
        #[label = "Report acknowledgements"]
        #[help = "Default: yes, except for webhooks, programs and Alertmanager."]
        acknowledgements: Option<bool> = SWITCH
            .without("`true`, except for `webhook`, `command` and `alertmanager`"),
        /// Another contact, which gets the messages that cannot be delivered to this contact.
        #[label = "Fallback contact"]
        otherwise: Option<Name> = NAME.format("the name of a contact"),
        /// Whether the contact is notified when another contact fails.
        #[label = "Report failing contacts"]
        failing_contacts: Option<bool> =
            SWITCH.without("default contacts are; others only if no default contact works"),
        /// With `true`, the contact gets no messages.
        #[label = "Paused"]
        #[help = "The contact gets no messages."]
        paused: bool = SWITCH.or("false"),
    }
}

keys! {
    struct MessageKeys {
        /// The subject or title of a notice.
        #[label = "Subject template"]
        subject: Option<TextTemplate> = TEMPLATE.without("the built-in one"),
        /// The text of a notice.
        #[label = "Message template"]
        text: Option<TextTemplate> = TEMPLATE.without("the built-in one"),
        /// The zone of the times in its messages.
        #[label = "Time zone"]
        #[help = "The zone of the times in messages, such as `Europe/Berlin`. Default: that of \
                  the cluster."]
        time_zone: Option<String> = TIME_ZONE.without("the top-level `time_zone`"),
        /// The time limit of one request, mail or run.
        #[label = "Timeout"]
        timeout: Option<Duration> = duration(millis(100), seconds(120)).without("`10s`, for mail 1m"),
    }
}

const TIME_ZONE: Type<String> =
    text("a name such as `Europe/Berlin`", zone).spelled(Spelling::Zone);
pub(super) const DEFAULT_ZONE: Key =
    TIME_ZONE.without("that of the node that sends, or that runs the command").key(
        "time_zone",
        "The zone of the times in messages. It is also the zone of the times of `quorate silence`.",
    );

pub(super) const HEARTBEAT: Key = SECRET_URL
    .format("a URL, or a mapping")
    .spelled(Spelling::Url)
    .or_mapping(&HEARTBEAT_KEYS)
    .key(
        "heartbeat",
        "An external service that the master reports to, and that alerts when the reports stop.",
    );
const HEARTBEAT_KEYS: Mapping =
    Mapping::new("heartbeat", &[HeartbeatKeys::KEYS, BEARER, Login::KEYS, TRUST, PROXY])
        .or_only("url");

keys! {
    struct HeartbeatKeys {
        /// The URL that the master requests with GET.
        url: Option<HttpReceiver> = SECRET_URL.without("required unless ntfy is set"),
        /// A topic of ntfy 2.16 or later, which delivers a message after three missed requests.
        ntfy: Option<HttpReceiver> = TOPIC,
        /// The interval of the requests.
        every: Option<Duration> = duration(seconds(1), hours(12)).without("`1m`, with ntfy 10m"),
    }
}

/// A recipient of alerts, and how to deliver messages to it. When the contact is notified is
/// defined separately, by its [`ContactPolicy`].
#[derive(Clone, PartialEq, Debug)]
pub struct Contact {
    pub name: Name,
    kind: &'static str,
    pub channel: ContactChannel,
    /// A template that replaces the built-in message subject.
    pub subject: Option<TextTemplate>,
    /// A template that replaces the built-in message text.
    pub text: Option<TextTemplate>,
    /// Whether notices about several incidents are combined into a single text for this contact
    /// (N4).
    pub is_combined: bool,
    /// The name of the time zone for times in messages. `None` means the time zone of the sending
    /// machine.
    pub time_zone: Option<String>,
    /// The time limit for one HTTP request, one mail, or one run of the contact's command.
    pub timeout: Duration,
    /// The connection settings, such as trusted certificates and the proxy.
    pub transport: Transport,
    /// The secrets in the contact's settings. They are masked in output, and must not appear in any
    /// error message (N16).
    pub secrets: Vec<Secret>,
}

impl Contact {
    /// Returns the key that selects the contact's provider, such as `email`.
    pub fn kind(&self) -> &'static str {
        self.kind
    }

    /// Returns whether the contact is a webhook or a command that receives each notice separately.
    pub(crate) fn is_program(&self) -> bool {
        matches!(self.channel, ContactChannel::Webhook(_) | ContactChannel::Command(_))
            && !self.is_combined
    }

    /// Returns whether open incidents must be sent to this contact again every minute. Alertmanager
    /// forgets an alert that is not repeated.
    pub(crate) fn needs_refresh(&self) -> bool {
        matches!(self.channel, ContactChannel::Alertmanager(_))
    }
}

/// The settings of an external dead man's switch (N6). The acting master sends it periodic
/// requests, and the service raises an alarm when they stop.
#[derive(Clone, PartialEq, Debug)]
pub struct Heartbeat {
    /// The URL and the credentials for the requests.
    pub receiver: HttpReceiver,
    /// Whether `receiver` is an ntfy topic.
    pub is_ntfy: bool,
    /// The interval between requests.
    pub every: Duration,
    /// The connection settings, such as trusted certificates and the proxy.
    pub transport: Transport,
}

/// Parses the `contacts` list of cluster.yaml, and returns the contacts in the same order. Also
/// adds each contact to `definitions`, which is used to detect renames.
pub(super) fn read(
    document: &Table<'_>,
    definitions: &mut BTreeMap<Name, Definition>,
) -> Result<Vec<(Contact, ContactPolicy)>, ConfigError> {
    let items = document.list(&KEY)?;

    // Collect all names first, because `otherwise` may refer to a later contact.
    let mut named: Vec<(Name, Table<'_>)> = Vec::new();
    for item in &items {
        let table = item.table(&CONTACT)?;
        let field = table.required(&CONTACT_NAME)?;
        let name = NAME.parse(&field)?;
        if named.iter().any(|(other, _)| *other == name) {
            return Err(field.problem(format!("two contacts are named `{name}`")));
        }
        named.push((name, table));
    }
    let names: Vec<&str> = named.iter().map(|(name, _)| &**name).collect();

    let default_zone = TIME_ZONE.read(document, DEFAULT_ZONE.name)?;
    let mut contacts = Vec::new();
    for (name, table) in &named {
        let mut contact = read_contact(name, table)?;
        let policy = read_policy(&contact, table, &names)?;
        contact.is_combined = policy.combine.is_some();
        contact.time_zone = contact.time_zone.or_else(|| default_zone.clone());
        definition::add(name, table, None, definitions)?;
        contacts.push((contact, policy));
    }
    Ok(contacts)
}

/// Parses the provider and the message settings of a contact. The caller sets `is_combined` and the
/// default time zone.
fn read_contact(name: &Name, table: &Table<'_>) -> Result<Contact, ConfigError> {
    // A contact must have exactly one provider key.
    let mut present = PROVIDERS.iter().filter_map(|it| Some((it, table.field(&it.kind.key)?)));
    let Some((provider, field)) = present.next() else {
        let names: Vec<_> = PROVIDERS.iter().map(|it| it.kind.key.name).collect();
        let hint = format!("add one of these keys: {}", names.join(", "));
        return Err(table.problem(format!("contact `{name}` has no provider")).hint(hint));
    };
    let kind = provider.kind.key.name;
    if let Some((other, field)) = present.next() {
        let second = other.kind.key.name;
        let message = format!("contact `{name}` has both `{kind}` and `{second}`");
        return Err(field.problem(message).hint("write a contact for each"));
    }

    let channel = provider.value.parse(&field)?;
    let MessageKeys { subject, text, time_zone, timeout } = MessageKeys::read(table)?;
    let is_mail = matches!(channel, ContactChannel::Email(_));

    Ok(Contact {
        name: name.clone(),
        kind,
        channel,
        subject,
        text,
        is_combined: false,
        time_zone,
        timeout: timeout.unwrap_or(if is_mail { MAIL_TIMEOUT_DEFAULT } else { TIMEOUT_DEFAULT }),
        transport: Transport::of(table)?,
        secrets: field.secrets().into_iter().map(Secret::Value).collect(),
    })
}

/// Parses the keys that determine when `contact` is notified. `names` lists all contacts.
fn read_policy(
    contact: &Contact,
    table: &Table<'_>,
    names: &[&str],
) -> Result<ContactPolicy, ConfigError> {
    let keys = PolicyKeys::read(table)?;
    let is_for_people = contact.channel.is_for_people();
    let webhook = if let ContactChannel::Webhook(it) = &contact.channel { Some(it) } else { None };

    // Validate the key `combine`, the time for which notices are collected into one message:
    // - Mail and chat (`is_for_people`) always combine notices, so there is nothing to validate.
    // - A webhook combines notices only if the time is set and nonzero.
    // - Other providers cannot combine notices, so a nonzero time is an error.
    let combine =
        if is_for_people || keys.combine.is_zero() { None } else { table.find("combine") };
    if combine.is_some() && webhook.is_none() {
        let message = format!("`{}` gets each notice separately and at once", contact.kind);
        return Err(table.problem(message).hint("remove `combine`"));
    }

    if keys.acknowledgements == Some(true) && contact.needs_refresh() {
        let message = "Alertmanager has no acknowledgements";
        return Err(table.problem_with("acknowledgements", message).hint("remove this key"));
    }

    match &keys.otherwise {
        Some(name) if *name == contact.name => {
            let message = "`otherwise` names this contact itself";
            return Err(table.problem_with("otherwise", message).hint("name another one"));
        }
        Some(name) if !names.contains(&&**name) => {
            let meant = suggest::did_you_mean(name, names);
            let message = format!("`otherwise`: unknown contact `{name}`{meant}");
            return Err(table.problem_with("otherwise", message));
        }
        Some(_) | None => {}
    }

    let is_pagerduty = matches!(contact.channel, ContactChannel::PagerDuty(_));
    // Whether the receiver presumably keeps each alert open until it gets a recovery message. This
    // is assumed for a webhook that has a separate `recovery` request and does not combine several
    // alerts into one message.
    let closes_alerts = combine.is_none() && webhook.is_some_and(|it| it.recovery.is_some());

    Ok(ContactPolicy {
        after: keys.after,
        repeat: keys.repeat,
        combine: (is_for_people || combine.is_some()).then_some(keys.combine),
        wants_recovery: keys.recovery,
        keeps_alerts: is_pagerduty || closes_alerts || contact.needs_refresh(),
        wants_acknowledgement: keys.acknowledgements.unwrap_or(is_for_people || is_pagerduty),
        wants_failing_contacts: keys.failing_contacts,
        otherwise: keys.otherwise,
        is_paused: keys.paused,
    })
}

fn zone(field: &Field<'_>) -> Result<String, ConfigError> {
    let name = field.text()?;
    if !is_zone(name) {
        return Err(field.invalid("a time zone", "write one like Europe/Berlin or UTC"));
    }
    field.names_zone(name);
    Ok(name.to_owned())
}

/// Parses the `heartbeat` key. Returns `None` if the key is absent.
pub(super) fn heartbeat(document: &Table<'_>) -> Result<Option<Heartbeat>, ConfigError> {
    let Some(field) = document.field(&HEARTBEAT) else { return Ok(None) };
    if field.as_text().is_some_and(|text| parse_duration(text).is_ok()) {
        let problem =
            field.problem("`heartbeat` is the URL of an external service, not a duration");
        return Err(problem.hint("did you mean `timing.heartbeat` or `heartbeat.every`?"));
    }

    let table = field.table(&HEARTBEAT_KEYS)?;
    let HeartbeatKeys { url, ntfy, every } = HeartbeatKeys::read(&table)?;

    let is_ntfy = ntfy.is_some();
    let receiver =
        url.xor(ntfy).ok_or_else(|| table.problem("`heartbeat` needs either `url` or `ntfy`"))?;
    Ok(Some(Heartbeat {
        receiver: receiver.authenticated(&table)?,
        is_ntfy,
        // The default for ntfy is longer, because ntfy.sh accepts only 250 messages a day from one
        // address (<https://docs.ntfy.sh/publish/>).
        every: every.unwrap_or(seconds(if is_ntfy { 600 } else { 60 })),
        transport: Transport::of(&table)?,
    }))
}
