//! Converts the warnings about certificates and domains (server/model/domain_expiry.js).

use std::collections::BTreeMap;

use quorate_config::settings::yaml_edit::YamlValue;

use super::recipients::Recipients;
use super::{Rows, Tables};
use crate::conversion::Conversion;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};

/// The column with the domain, and its types (`TYPES_WITH_DOMAIN_EXPIRY_SUPPORT_VIA_FIELD`).
const TARGETS: [(&str, &str); 3] = [
    ("url", "http keyword json-query real-browser websocket-upgrade"),
    ("grpc_url", "grpc-keyword"),
    ("hostname", "port ping dns smtp snmp gamedig steam mqtt radius tailscale-ping sip-options"),
];

/// The keys that the check of a certificate takes from the check of its URL.
const INHERITED: &str = "sni ca client_cert client_key proxy family timeout fails confirm paused";

/// How many days before an expiry each notification is sent.
#[derive(Default)]
pub(super) struct WarningDays(Vec<u64>);

impl WarningDays {
    pub(super) fn of(tables: &Tables<'_>, setting: &str) -> Self {
        let is_list = tables.settings.row(setting).is_some_and(|it| it.text("value").contains('['));
        if let Some(days) = tables.setting(setting)
            && is_list
        {
            return Self(days.children.iter().filter_map(|it| it.value.parse().ok()).collect());
        }
        Self(vec![7, 14, 21])
    }

    fn apply(&self, check: &mut EntryDraft) {
        let Some(first) = self.0.iter().max() else { return };
        check.text("expires_in", &format!("{first}d")).note(&format!(
            "an expiry is now one warning, {first} days ahead, which only a contact's `repeat` \
             repeats"
        ));
    }

    /// Lets `check` warn about its certificate. A fixed time would make a short-lived certificate
    /// warn before its renewal is due, and only the kind `tls` has a default that adapts.
    pub(super) fn watch_certificate(&self, check: &mut EntryDraft) {
        let Some(first) = self.0.iter().max() else { return };
        if check.has("tcp") {
            check.entries.retain(|it| it.0 != "tls");
            for (key, _) in check.entries.iter_mut().filter(|it| it.0 == "tcp") {
                *key = "tls".to_owned();
            }
        } else if https_server(check).is_none() {
            // The server with the certificate is known only after a redirect.
            self.apply(check);
            check.note("lower its `expires_in` if the certificate is valid for 45 days or less");
            return;
        }
        check.note(&format!(
            "a certificate now gets one warning, 14 days or a sixth of its lifetime before it \
             expires; set `expires_in` for a fixed {first} days"
        ));
    }

    /// The `tls` check that watches the certificate of `check`, if that is one of HTTPS.
    pub(super) fn certificate_check(
        &self,
        monitor: &Foreign,
        check: &EntryDraft,
    ) -> Option<EntryDraft> {
        let is_watched = is_among(monitor.text("type"), "http keyword json-query")
            && monitor.is_on("expiry_notification");
        if !is_watched || self.0.is_empty() || check.has("insecure") || check.has("invert") {
            return None;
        }
        let mut own = EntryDraft::default();
        own.text("tls", &https_server(check)?).text("every", "1h");
        own.entries.extend(check.entries.iter().filter(|it| is_among(&it.0, INHERITED)).cloned());
        own.note("it watches the certificate of the URL's own host, and follows no redirect");
        Some(own)
    }
}

fn https_server(check: &EntryDraft) -> Option<String> {
    let (_, YamlValue::Word(url)) = check.entries.iter().find(|it| it.0 == "http")? else {
        return None;
    };
    let url = url::Url::parse(url).ok().filter(|it| it.scheme() == "https")?;
    Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?))
}

/// Adds one check for each domain, with the contacts of all monitors that watch it.
pub(super) fn add_domains(
    root: &Foreign,
    tables: &Tables<'_>,
    recipients: &Recipients<'_>,
    conversion: &mut Conversion,
) {
    let known = Rows::of(root, "domain_expiry", "domain");
    let mut watched = BTreeMap::<_, Vec<_>>::new();
    for (place, monitor) in tables.monitors.0.iter().enumerate() {
        if monitor.is_on("domain_expiry_notification")
            && !monitor.is_off("active")
            && let Some(domain) = domain(monitor, &known)
        {
            let notify = recipients.own(place).iter().map(|id| ("", *id));
            watched.entry(domain).or_default().extend(notify);
        }
    }
    let days = WarningDays::of(tables, "domainExpiryNotifyDays");
    if days.0.is_empty() {
        return;
    }
    for (domain, notify) in &watched {
        let mut check = EntryDraft::default();
        days.apply(check.text("domain", domain));
        conversion.check(&format!("{domain} domain"), &Foreign::default(), Ok(check), notify);
    }
}

/// The registered domain of `monitor`, if uptime-kuma has found its date. For a registry that
/// publishes none, it stores `Invalid Date` and never warns.
fn domain(monitor: &Foreign, known: &Rows<'_>) -> Option<String> {
    let (column, _) = TARGETS.iter().find(|it| is_among(monitor.text("type"), it.1))?;
    let target = monitor.text(column).trim().to_lowercase();
    let authority = target.splitn(2, "://").last()?.split(['/', '?', '#']).next()?;
    let mut name = authority.rsplit('@').next()?.split(':').next()?.trim_end_matches('.');
    while !known.row(name).is_some_and(|row| row.text("expiry").starts_with(char::is_numeric)) {
        name = name.split_once('.')?.1;
    }
    Some(name.to_owned())
}
