//! Converts the alerts and providers of gatus. There each alert can have its own recipient,
//! recovery, reminder and threshold (watchdog/alerting.go), so a provider becomes one contact for
//! each combination that is in use.

use std::collections::{BTreeMap, BTreeSet};

use quorate_config::settings::duration;
use quorate_config::settings::yaml_edit::YamlValue;

use crate::conversion::{Conversion, Drafted};
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};
use crate::providers::{self, Renaming};
use crate::variables;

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
    pub(super) source: &'a Foreign,
    pub(super) provider: Option<&'a Foreign>,
    pub(super) description: &'a str,
    pub(super) fails: u64,
    pub(super) rises: u64,
    /// What replaces settings of the provider: for the endpoint's group, and then for this alert.
    overrides: [Option<&'a Foreign>; 2],
    has_recovery: bool,
    reminder: &'a str,
    /// How much later than the first alert of its endpoint it is sent.
    after_s: u64,
}

impl<'a> Alert<'a> {
    pub(super) fn all_of(endpoint: &'a Foreign, providers: &'a [Foreign]) -> Vec<Self> {
        let sources = endpoint.items("alerts").iter();
        let mut all: Vec<_> = sources.filter_map(|it| Self::of(it, endpoint, providers)).collect();
        let first = all.iter().filter(|it| it.provider.is_some()).map(|it| it.fails).min();
        if endpoint.has("url") {
            let interval = duration::parse(super::interval(endpoint)).unwrap_or_default();
            for alert in &mut all {
                let further = alert.fails.saturating_sub(first.unwrap_or(0));
                alert.after_s = further.saturating_mul(interval.as_secs());
            }
        }
        all
    }

    /// `default-alert` fills in for null and zero (`MergeProviderDefaultAlertIntoEndpointAlert`).
    fn of(source: &'a Foreign, endpoint: &Foreign, providers: &'a [Foreign]) -> Option<Self> {
        let kind = source.text("type");
        let provider = providers.iter().find(|it| it.key == kind && it.is_set());
        let default = provider.and_then(|it| it.find("default-alert")).unwrap_or(source);
        let with = |key| if matches!(source.text(key), "" | "0" | "0s") { default } else { source };
        let text = |key| with(key).text(key);
        let count = |key| with(key).number(key).filter(|it| *it > 0);
        // These two providers have no `overrides`.
        let grouped = if is_among(kind, "gotify pushover") { None } else { provider };
        let mut groups = grouped.into_iter().flat_map(|it| it.items("overrides"));
        let of_group = groups.find(|it| it.text("group") == endpoint.text("group"));
        (!with("enabled").is_off("enabled")).then(|| Self {
            source,
            provider,
            description: text("description"),
            fails: count("failure-threshold").unwrap_or(3),
            rises: count("success-threshold").unwrap_or(2),
            overrides: [of_group, source.find("provider-override")],
            has_recovery: with("send-on-resolved").is_on("send-on-resolved"),
            reminder: text("minimum-reminder-interval"),
            after_s: 0,
        })
    }

    /// Alerts with the same id share a contact.
    pub(super) fn contact_id(&self) -> String {
        fn content(it: &Foreign) -> String {
            let children = String::from_iter(it.children.iter().map(content));
            format!("{:?}{:?}({children})", it.key, it.value)
        }
        let Self { source, has_recovery, reminder, after_s, .. } = self;
        let kind = source.text("type");
        if self.provider.is_none() {
            return kind.to_owned();
        }
        let overrides = String::from_iter(self.overrides.into_iter().flatten().map(content));
        format!("{kind} {has_recovery} {reminder} {after_s} {overrides}")
    }
}

/// Adds the contacts of `provider` that `alerts` need, and returns the id of the most general one.
pub(super) fn add_contacts<'a>(
    provider: &Foreign,
    alerts: impl Iterator<Item = &'a Alert<'a>>,
    conversion: &mut Conversion,
) -> Option<String> {
    let kind = provider.key.as_str();
    let mut alerts: Vec<_> =
        alerts.filter(|it| it.provider.is_some_and(|it| it.key == kind)).collect();
    if alerts.is_empty() {
        conversion.contact(
            provider,
            [kind, kind],
            variables::resolved(provider, contact(provider)),
        );
    }
    alerts.sort_by_key(|it| (it.overrides.iter().flatten().count(), it.after_s));
    let mut ids = BTreeSet::new();
    let mut counts = BTreeMap::new();
    for alert in alerts.iter().filter(|it| ids.insert(it.contact_id())) {
        let settings = overridden(provider, alert);
        let drafted = contact(&settings).map(|mut contact| {
            if !alert.has_recovery {
                contact.set("recovery", YamlValue::Switch(false));
            }
            contact.span("repeat", alert.reminder).seconds("after", Some(alert.after_s));
            contact
        });
        let group = alert.overrides[0].map(|it| format!("{kind} {}", it.text("group")));
        let name = group.unwrap_or_else(|| kind.to_owned());
        let count = *counts.entry(name.clone()).and_modify(|it| *it += 1).or_insert(1);
        let name = if count == 1 { name } else { format!("{name} {count}") };
        let drafted = variables::resolved(&settings, drafted);
        conversion.contact(&settings, [&alert.contact_id(), &name], drafted);
    }
    alerts.first().map(|it| it.contact_id())
}

/// Each setting of an override replaces a whole setting of the provider (its `Config.Merge`).
fn overridden(provider: &Foreign, alert: &Alert<'_>) -> Foreign {
    let mut settings = Foreign::named(&provider.key);
    let layers = [provider].into_iter().chain(alert.overrides.into_iter().flatten());
    for setting in layers.flat_map(|it| &it.children) {
        if setting.is_set() && !is_among(&setting.key, "overrides group") {
            settings.children.retain(|it| it.key != setting.key);
            settings.children.push(setting.clone());
        }
    }
    settings
}

fn contact(provider: &Foreign) -> Drafted {
    let mut contact = match provider.key.as_str() {
        "email" => {
            let server = ["host", "port"].map(|it| provider.text(it));
            let from = provider.text("from");
            let mut email = providers::email(server, from, provider.text("to"));
            if !provider.text("password").is_empty() {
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

/// The key for which gatus runs without this provider (its `Config.Validate`).
fn malformed_key(provider: &Foreign) -> Option<&'static str> {
    let (keys, is_valid): (_, fn(&str) -> bool) = match provider.key.as_str() {
        "ntfy" => ("token", |it| it.is_empty() || it.starts_with("tk_")),
        "pushover" => ("application-token user-key", |it| it.len() == 30),
        "pagerduty" => ("integration-key", |it| it.len() == 32),
        _ => return None,
    };
    let is_malformed = |value| variables::only_name(value).is_none() && !is_valid(value);
    keys.split(' ').find(|key| is_malformed(provider.text(key)))
}

fn custom(provider: &Foreign) -> Drafted {
    let mut url = provider.text("url").to_owned();
    let mut body = provider.text("body").trim().to_owned();
    let [up, down] = ["RESOLVED", "TRIGGERED"].map(|state| {
        let own = provider.find(&format!("placeholders.ALERT_TRIGGERED_OR_RESOLVED.{state}"));
        own.map_or(state, |it| &it.value)
    });
    let state = ["{{if state == up}}", up, "{{else}}", down, "{{end}}"].concat();
    for (theirs, ours) in
        PLACEHOLDERS.into_iter().chain([("[ALERT_TRIGGERED_OR_RESOLVED]", &*state)])
    {
        url = url.replace(theirs, ours);
        body = body.replace(theirs, ours);
    }
    let mut webhook = EntryDraft::default();
    webhook.url("url", &url).copy(provider, "method=method=GET").text("body", &body);
    Ok(providers::contact("webhook", webhook.headers(provider.items("headers"), "")))
}
