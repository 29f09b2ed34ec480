//! Converts uptime-kuma's warnings about the expiry of certificates and domains
//! (server/model/domain_expiry.js).

use std::collections::BTreeMap;

use quorate_settings::yaml_edit::YamlValue;

use super::recipients::Recipients;
use super::{Rows, Tables};
use crate::conversion::Conversion;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};

/// The columns that can hold a monitor's domain, each with the monitor types that use the column
/// (`TYPES_WITH_DOMAIN_EXPIRY_SUPPORT_VIA_FIELD` in uptime-kuma).
const TARGETS: [(&str, &str); 3] = [
    ("url", "http keyword json-query real-browser websocket-upgrade"),
    ("grpc_url", "grpc-keyword"),
    ("hostname", "port ping dns smtp snmp gamedig steam mqtt radius tailscale-ping sip-options"),
];

/// The keys that a certificate check copies from the HTTP check of the same URL.
const INHERITED: &str = "sni ca client_cert client_key proxy family timeout fails confirm paused";

/// The numbers of days before an expiry at which uptime-kuma sends a notification.
#[derive(Default)]
pub(super) struct WarningDays {
    /// The numbers of days before the expiry, such as 7, 14 and 21. If the list is empty,
    /// uptime-kuma never warns.
    days: Vec<u64>,
}

impl WarningDays {
    /// Reads the days from the uptime-kuma setting called `setting`. The default is 7, 14 and 21
    /// days.
    pub(super) fn of(tables: &Tables<'_>, setting: &str) -> Self {
        // An empty list is a valid setting, and means "never warn". But once it is parsed, an empty
        // list cannot be told from a scalar. So look for a `[` in the raw JSON text.
        let is_list = tables.settings.row(setting).is_some_and(|it| it.text("value").contains('['));
        if let Some(list) = tables.setting(setting)
            && is_list
        {
            let days = list.children.iter().filter_map(|it| it.value.parse().ok()).collect();
            return Self { days };
        }
        Self { days: vec![7, 14, 21] }
    }

    /// Sets how long before an expiry `check` warns. uptime-kuma notifies several times, for
    /// example 21, 14 and 7 days before. A check has a single threshold, so it gets the largest of
    /// these numbers.
    fn apply(&self, check: &mut EntryDraft) {
        let Some(first) = self.days.iter().max() else { return };
        check.text("expires_in", &format!("{first}d")).note(&format!(
            "an expiry is now one warning, {first} days ahead, which only a contact's `repeat` \
             repeats"
        ));
    }

    /// Makes `check` warn before its certificate expires.
    ///
    /// A `tls` check is used where possible, because only that kind adapts its warning time to the
    /// certificate's lifetime. Other kinds warn a fixed number of days ahead, which is too early
    /// for a short-lived certificate. So a `tcp` check is turned into a `tls` check, and an HTTPS
    /// check gets an additional one from `certificate_check`.
    pub(super) fn watch_certificate(&self, check: &mut EntryDraft) {
        let Some(first) = self.days.iter().max() else { return };
        if check.has("tcp") {
            // Replace `tcp: ADDRESS` and `tls: true` by `tls: ADDRESS`.
            check.entries.retain(|(key, _)| key != "tls");
            for (key, _) in check.entries.iter_mut().filter(|(key, _)| key == "tcp") {
                *key = "tls".to_owned();
            }
        } else if https_server(check).is_none() {
            // The URL is plain HTTP, so the check sees a certificate only after a redirect to
            // HTTPS. A separate `tls` check would need the address that the redirect leads to,
            // which is unknown here. So let the HTTP check itself warn of the expiry.
            self.apply(check);
            check.note("lower its `expires_in` if the certificate is valid for 45 days or less");
            return;
        }

        check.note(&format!(
            "a certificate now gets one warning, 14 days or a sixth of its lifetime before it \
             expires; set `expires_in` for a fixed {first} days"
        ));
    }

    /// Returns a separate `tls` check for the certificate of `check`, if `check` has an HTTPS URL
    /// and `monitor` has expiry notifications enabled. A check that ignores certificate errors
    /// (`insecure`), or that expects a failure (`invert`), gets none.
    pub(super) fn certificate_check(
        &self,
        monitor: &Foreign,
        check: &EntryDraft,
    ) -> Option<EntryDraft> {
        let is_watched = is_among(monitor.text("type"), "http keyword json-query")
            && monitor.is_on("expiry_notification");
        if !is_watched || self.days.is_empty() || check.has("insecure") || check.has("invert") {
            return None;
        }

        let mut certificate = EntryDraft::default();
        certificate.text("tls", &https_server(check)?).text("every", "1h");
        let inherited = check.entries.iter().filter(|(key, _)| is_among(key, INHERITED));
        certificate.entries.extend(inherited.cloned());
        certificate
            .note("it watches the certificate of the URL's own host, and follows no redirect");
        Some(certificate)
    }
}

/// Returns the `host:port` of the check's URL, if that is an HTTPS URL.
fn https_server(check: &EntryDraft) -> Option<String> {
    let (_, value) = check.entries.iter().find(|(key, _)| key == "http")?;
    let YamlValue::Word(url) = value else { return None };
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
    let expiry_dates = Rows::of(root, "domain_expiry", "domain");
    // Collect the contacts for each domain, as pairs of a prefix and a contact id. The empty prefix
    // means that the check alerts these contacts instead of the default ones.
    let mut watched = BTreeMap::<_, Vec<_>>::new();
    for (place, monitor) in tables.monitors.rows.iter().enumerate() {
        if monitor.is_on("domain_expiry_notification")
            && !monitor.is_off("active")
            && let Some(domain) = domain(monitor, &expiry_dates)
        {
            let notify = recipients.own(place).iter().map(|id| ("", *id));
            watched.entry(domain).or_default().extend(notify);
        }
    }

    let warning = WarningDays::of(tables, "domainExpiryNotifyDays");
    if warning.days.is_empty() {
        return;
    }

    for (domain, notify) in &watched {
        let mut check = EntryDraft::default();
        warning.apply(check.text("domain", domain));
        conversion.check(&format!("{domain} domain"), &Foreign::default(), Ok(check), notify);
    }
}

/// Returns the registered domain of the target of `monitor`, or `None` if uptime-kuma has no expiry
/// date for it.
///
/// Some registries publish no date. uptime-kuma then stores the text `Invalid Date` and never
/// warns, so this also gives `None`.
fn domain(monitor: &Foreign, expiry_dates: &Rows<'_>) -> Option<String> {
    let (column, _) = TARGETS.iter().find(|(_, types)| is_among(monitor.text("type"), types))?;
    let target = monitor.text(column).trim().to_lowercase();
    // Reduce a target such as `https://user@www.example.org:8443/path` to its host name.
    let authority = target.splitn(2, "://").last()?.split(['/', '?', '#']).next()?;
    let mut name = authority.rsplit('@').next()?.split(':').next()?.trim_end_matches('.');

    // Strip leading labels, such as `www.`, until uptime-kuma has an expiry date for the name.
    while !expiry_dates
        .row(name)
        .is_some_and(|row| row.text("expiry").starts_with(char::is_numeric))
    {
        let (_, parent) = name.split_once('.')?;
        name = parent;
    }
    Some(name.to_owned())
}
