//! Converts the alerts and alerting providers of gatus into contacts.
//!
//! In gatus, each alert can have its own recipient, recovery message, reminder and threshold
//! (watchdog/alerting.go). In quorate, these are settings of a contact. A provider therefore
//! becomes one contact for each combination of settings that is in use.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::sorting::SortOn;
use quorate_settings::duration;
use quorate_settings::yaml_edit::YamlValue;

use crate::conversion::{Conversion, Drafted};
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};
use crate::providers::{self, Renaming};
use crate::variables;

/// The gatus providers that can be converted into a contact just by renaming their keys. The
/// columns are:
///
/// 1. The provider's type in gatus.
/// 2. The kind of contact in quorate.
/// 3. The keys to copy, each as `QUORATE_KEY=GATUS_KEY` (see `EntryDraft::copy`).
/// 4. The gatus key that holds the priority, or an empty string if there is none.
const PROVIDERS: [Renaming; 10] = [
    ("slack", "slack", "url=webhook-url", ""),
    ("mattermost", "slack", "url=webhook-url", ""),
    ("rocketchat", "slack", "url=webhook-url", ""),
    ("teams-workflows", "teams", "url=webhook-url", ""),
    ("discord", "discord", "url=webhook-url", ""),
    ("telegram", "telegram", "token=token chat=id topic=topic-id server=api-url", ""),
    (
        "matrix",
        "matrix",
        "server=server-url=https://matrix-client.matrix.org room=internal-room-id \
         token=access-token",
        "",
    ),
    ("gotify", "gotify", "server=server-url token=token", "priority"),
    ("pushover", "pushover", "token=application-token user=user-key", "priority"),
    ("pagerduty", "pagerduty", "key=integration-key", ""),
];

/// The placeholders of gatus's `custom` provider, each with its equivalent in quorate's templates.
const PLACEHOLDERS: [(&str, &str); 6] = [
    ("[ENDPOINT_NAME]", "{{check}}"),
    ("[ENDPOINT_GROUP]", "{{group}}"),
    ("[ENDPOINT_URL]", "{{target}}"),
    ("[RESULT_ERRORS]", "{{reason}}"),
    ("[RESULT_CONDITIONS]", "{{reason}}"),
    ("[ALERT_DESCRIPTION]", "{{description}}"),
];

/// An enabled alert of an endpoint.
pub(super) struct Alert<'a> {
    /// The alert in the gatus configuration.
    pub(super) source: &'a Foreign,
    /// The settings of the alert's provider, or `None` if the imported files have none.
    pub(super) provider: Option<&'a Foreign>,
    pub(super) description: &'a str,
    /// The number of consecutive failures that triggers the alert.
    pub(super) fails: u64,
    /// The number of consecutive successes that resolves the alert.
    pub(super) rises: u64,
    /// The provider's overrides for the endpoint's group.
    group_override: Option<&'a Foreign>,
    /// The alert's own `provider-override`.
    own_override: Option<&'a Foreign>,
    /// Whether a message is also sent when the alert is resolved.
    has_recovery: bool,
    /// The interval between reminders, as text in the duration notation of gatus.
    reminder: &'a str,
    /// The delay of this alert after the endpoint's earliest alert, in seconds. An alert with a
    /// higher failure threshold has a longer delay.
    after_s: u64,
}

impl<'a> Alert<'a> {
    /// Returns the enabled alerts of `endpoint`.
    pub(super) fn all_of(endpoint: &'a Foreign, providers: &'a [Foreign]) -> Vec<Self> {
        let sources = endpoint.items("alerts").iter();
        let mut all: Vec<_> =
            sources.filter_map(|source| Self::of(source, endpoint, providers)).collect();

        // In gatus, each alert has its own failure threshold, but a check has only one. So the
        // check uses the lowest threshold, and an alert with a higher threshold is delayed instead.
        // For example, with the thresholds 3 and 5, the second alert is delayed by two probe
        // intervals.
        //
        // An endpoint without a `url` has no probe interval, so its alerts get no delay.
        let with_provider = all.iter().filter(|alert| alert.provider.is_some());
        let lowest_fails = with_provider.map(|alert| alert.fails).min().unwrap_or(0);
        if endpoint.has("url") {
            let interval = duration::parse(super::interval(endpoint)).unwrap_or_default();
            for alert in &mut all {
                let extra_fails = alert.fails.saturating_sub(lowest_fails);
                alert.after_s = extra_fails.saturating_mul(interval.as_secs());
            }
        }

        all
    }

    /// Parses one alert, or returns `None` if it is disabled. A setting that is null or zero is
    /// taken from the provider's `default-alert` (`MergeProviderDefaultAlertIntoEndpointAlert` in
    /// gatus).
    fn of(source: &'a Foreign, endpoint: &Foreign, providers: &'a [Foreign]) -> Option<Self> {
        let kind = source.text("type");
        let provider = providers.iter().find(|provider| provider.key == kind && provider.is_set());
        let default =
            provider.and_then(|provider| provider.find("default-alert")).unwrap_or(source);

        // The providers gotify and pushover do not support `overrides`.
        let group_override = match provider {
            Some(provider) if !is_among(kind, "gotify pushover") => {
                let overrides = provider.items("overrides");
                overrides.iter().find(|entry| entry.text("group") == endpoint.text("group"))
            }
            Some(_) | None => None,
        };

        // `origin_of` says where to read the setting `key`: from the alert itself (`source`), or
        // from the provider's `default-alert` if the alert's value is missing or zero.
        let origin_of =
            |key: &str| if matches!(source.text(key), "" | "0" | "0s") { default } else { source };
        if origin_of("enabled").is_off("enabled") {
            return None;
        }

        // The default thresholds are those of gatus.
        let threshold = |key: &str| origin_of(key).number(key).filter(|count| *count > 0);
        Some(Self {
            source,
            provider,
            description: origin_of("description").text("description"),
            fails: threshold("failure-threshold").unwrap_or(3),
            rises: threshold("success-threshold").unwrap_or(2),
            group_override,
            own_override: source.find("provider-override"),
            has_recovery: origin_of("send-on-resolved").is_on("send-on-resolved"),
            reminder: origin_of("minimum-reminder-interval").text("minimum-reminder-interval"),
            after_s: 0,
        })
    }

    /// Returns the overrides of the provider's settings, in the order in which they apply.
    fn overrides(&self) -> impl Iterator<Item = &'a Foreign> {
        self.group_override.into_iter().chain(self.own_override)
    }

    /// Returns the id of the contact that this alert needs. Alerts can share a contact only if they
    /// need the same contact settings, so the id is built from all of those settings.
    pub(super) fn contact_id(&self) -> String {
        fn content(node: &Foreign) -> String {
            let children = String::from_iter(node.children.iter().map(content));
            format!("{:?}{:?}({children})", node.key, node.value)
        }

        let Self { source, has_recovery, reminder, after_s, .. } = self;
        let kind = source.text("type");
        if self.provider.is_none() {
            return kind.to_owned();
        }

        let overrides = String::from_iter(self.overrides().map(content));
        format!("{kind} {has_recovery} {reminder} {after_s} {overrides}")
    }
}

/// Converts `provider` into the contacts that `alerts` need, ignoring the alerts of other
/// providers. Returns the id of the contact with the fewest overrides, or `None` if no alert uses
/// `provider`.
pub(super) fn add_contacts<'a>(
    provider: &Foreign,
    alerts: impl Iterator<Item = &'a Alert<'a>>,
    conversion: &mut Conversion,
) -> Option<String> {
    let kind = provider.key.as_str();
    let mut alerts: Vec<_> =
        alerts.filter(|alert| alert.provider.is_some_and(|own| own.key == kind)).collect();

    // A provider that no alert uses still becomes a contact.
    if alerts.is_empty() {
        let drafted = variables::resolved(provider, contact(provider));
        conversion.contact(provider, [kind, kind], drafted);
    }

    // Add one contact for each distinct `contact_id`. The first contact gets the plain name
    // `slack`, for example, and the next one `slack 2`. So start with the alert that has the fewest
    // overrides.
    alerts.sort_on(|alert| (alert.overrides().count(), alert.after_s));
    let mut ids = BTreeSet::new();
    let mut name_counts = BTreeMap::new();
    for alert in &alerts {
        let is_new = ids.insert(alert.contact_id());
        if !is_new {
            continue;
        }

        let settings = overridden(provider, alert);
        let drafted = contact(&settings).map(|mut contact| {
            if !alert.has_recovery {
                contact.set("recovery", YamlValue::Switch(false));
            }
            contact.span("repeat", alert.reminder).seconds("after", Some(alert.after_s));
            contact
        });

        // Name the contact after the provider's type, such as `slack`. Append the group if a group
        // override applies, and a number if the name is already in use: `slack ops 2`.
        let name = match alert.group_override {
            Some(entry) => format!("{kind} {}", entry.text("group")),
            None => kind.to_owned(),
        };
        let count = name_counts.entry(name.clone()).or_insert(0_usize);
        *count += 1;
        let name = if *count == 1 { name } else { format!("{name} {count}") };

        let drafted = variables::resolved(&settings, drafted);
        conversion.contact(&settings, [&alert.contact_id(), &name], drafted);
    }

    alerts.first().map(|alert| alert.contact_id())
}

/// Returns the settings of `provider` with the overrides of `alert` applied. An override replaces a
/// whole setting, as the provider's `Config.Merge` does in gatus.
fn overridden(provider: &Foreign, alert: &Alert<'_>) -> Foreign {
    let mut settings = Foreign::named(&provider.key);
    let layers = [provider].into_iter().chain(alert.overrides());
    for setting in layers.flat_map(|layer| &layer.children) {
        // A later setting replaces an earlier one with the same key. Skip the keys `overrides` and
        // `group`, which only say which override applies.
        if setting.is_set() && !is_among(&setting.key, "overrides group") {
            settings.children.retain(|earlier| earlier.key != setting.key);
            settings.children.push(setting.clone());
        }
    }
    settings
}

/// Converts the settings of a provider into a contact.
fn contact(provider: &Foreign) -> Drafted {
    let mut contact = match provider.key.as_str() {
        "email" => {
            let server = ["host", "port"].map(|key| provider.text(key));
            let from = provider.text("from");
            let mut email = providers::email(server, from, provider.text("to"));
            if !provider.text("password").is_empty() {
                // The login name is `username`, or else the sender's address.
                email.text("user", from).copy(provider, "user=username password=password");
            }
            providers::contact("email", &mut email)
        }
        "ntfy" => {
            let mut ntfy = providers::ntfy(provider, ["url", "topic", "priority"]);
            providers::contact("ntfy", ntfy.copy(provider, "token=token"))
        }
        "custom" => custom(provider)?,
        other => providers::renamed(&PROVIDERS, other, provider)?,
    };

    if let Some(key) = malformed_key(provider) {
        contact.note(&format!(
            "gatus ignores this provider for its malformed `{key}`; quorate uses it"
        ));
    }

    provider.ignore("default-alert");
    contact.switch("insecure", provider.is_on("client.insecure"));
    contact.copy(provider, "timeout=client.timeout proxy=client.proxy-url");
    Ok(contact)
}

/// Returns the key whose malformed value makes gatus ignore this provider (see the provider's
/// `Config.Validate` in gatus).
fn malformed_key(provider: &Foreign) -> Option<&'static str> {
    let (keys, is_valid): (_, fn(&str) -> bool) = match provider.key.as_str() {
        "ntfy" => ("token", |value| value.is_empty() || value.starts_with("tk_")),
        "pushover" => ("application-token user-key", |value| value.len() == 30),
        "pagerduty" => ("integration-key", |value| value.len() == 32),
        _ => return None,
    };

    // Do not validate a value that comes from an unset environment variable. It is only a
    // placeholder, and the real value is unknown.
    let is_malformed =
        |value| variables::sole_placeholder_name(value).is_none() && !is_valid(value);
    keys.split(' ').find(|key| is_malformed(provider.text(key)))
}

/// Converts the `custom` provider into a webhook contact.
fn custom(provider: &Foreign) -> Drafted {
    let mut url = provider.text("url").to_owned();
    let mut body = provider.text("body").trim().to_owned();

    // gatus fills the placeholder `[ALERT_TRIGGERED_OR_RESOLVED]` with the word `RESOLVED` or
    // `TRIGGERED`. The provider may configure other words for these two states.
    let [up, down] = ["RESOLVED", "TRIGGERED"].map(|state| {
        let own = provider.find(&format!("placeholders.ALERT_TRIGGERED_OR_RESOLVED.{state}"));
        own.map_or(state, |word| &word.value)
    });
    let state = ["{{if state == up}}", up, "{{else}}", down, "{{end}}"].concat();

    let state_placeholder = ("[ALERT_TRIGGERED_OR_RESOLVED]", state.as_str());
    for (theirs, ours) in PLACEHOLDERS.into_iter().chain([state_placeholder]) {
        url = url.replace(theirs, ours);
        body = body.replace(theirs, ours);
    }

    let mut webhook = EntryDraft::default();
    webhook.url("url", &url).copy(provider, "method=method=GET").text("body", &body);
    Ok(providers::contact("webhook", webhook.headers(provider.items("headers"), "")))
}
