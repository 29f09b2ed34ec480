//! Converts the cluster.yaml of QUptime 0.3 (its `internal/config/cluster.go`).

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;
use super::providers;

/// Go's net/http gives up at the tenth redirect.
const REDIRECTS: u64 = 9;
const VARIABLES: &str = ".Check.Name=check .Check.Type=kind .Check.Target=target .Verb=verb|upper \
                         .VerbLower=verb .To=state .From=previous .NodeID=node .When=time \
                         .Snapshot.Detail=reason .Snapshot.Reports=reports \
                         .Snapshot.OKCount=passing .Snapshot.NotOK=failing .Check.ID=check";

pub(super) fn is_recognized(root: &Foreign) -> bool {
    ["peers", "alerts", "checks"].iter().any(|key| root.has(key)) && !root.has("nodes")
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    root.ignore("version updated_at updated_by pending_enrollments");
    let has_resolvers =
        conversion.settings(EntryDraft::default().list("resolvers", &resolvers(root)));
    if !root.items("peers").is_empty() {
        conversion.lose("peers; `quorate invite` adds nodes");
    }
    for alert in root.items("alerts") {
        let is_default = alert.is_on("default");
        let name = conversion.contact(alert, [id_of(alert), alert.text("name")], contact(alert));
        if is_default {
            conversion.notify.extend(name);
        }
    }
    for source in root.items("checks") {
        let mut drafted = check(source, root);
        if let Ok(check) = &mut drafted
            && !has_resolvers
            && !check.has("resolvers")
        {
            check.lose_evidence("the `resolvers` of the cluster");
        }
        add_check(source, drafted, root.items("alerts"), conversion);
    }
}

/// A check has its own alerts and the default ones, unless it suppresses them. Ids that name no alert
/// have no effect (`EffectiveAlertsFor`).
fn add_check(source: &Foreign, drafted: Drafted, alerts: &[Foreign], conversion: &mut Conversion) {
    let lists = ["alert_ids", "suppress_alert_ids"].map(|key| source.texts(key));
    let mut changes = Vec::new();
    let mut all = Vec::new();
    let mut is_heard = false;
    for alert in alerts {
        let id = id_of(alert);
        let name = alert.text("name");
        let [is_own, is_suppressed] =
            lists.each_ref().map(|it| it.contains(&id) || it.contains(&name));
        if is_suppressed {
            changes.extend(alert.is_on("default").then_some(("-", id)));
        } else if is_own || alert.is_on("default") {
            changes.extend(is_own.then_some(("+", id)));
            all.push(("", id));
            is_heard |= !alert.is_on("disabled");
        }
    }
    let name = source.text("name");
    match is_heard {
        true => conversion.check_with_default_contacts(name, source, drafted, &changes),
        false => conversion.check(name, source, drafted, &all),
    };
}

fn id_of(alert: &Foreign) -> &str {
    alert.text_or("id", alert.text("name"))
}

/// QUptime ignores spaces around an entry, and empty entries.
fn resolvers(owner: &Foreign) -> Vec<&str> {
    owner.texts("resolvers").into_iter().map(str::trim).filter(|it| !it.is_empty()).collect()
}

fn contact(alert: &Foreign) -> Drafted {
    let mut contact = match alert.text("type") {
        "smtp" => {
            let server = [alert.text("smtp_host"), alert.text_or("smtp_port", "587")];
            let to = alert.texts("smtp_to").join(",");
            let mut email = providers::email(server, alert.text("smtp_from"), &to);
            email.copy(alert, "user=smtp_user password=smtp_password");
            // QUptime sends a password without TLS only to localhost, and so does our default.
            if !alert.is_on("smtp_starttls") && !email.has("user") {
                email.text("tls", "off");
            }
            providers::contact("email", &mut email)
        }
        other => {
            providers::renamed(&[("discord", "discord", "url=discord_webhook", "")], other, alert)?
        }
    };
    contact.template("subject", alert.text("subject_template"), VARIABLES);
    contact.template("text", alert.text("body_template"), VARIABLES);
    contact.switch("paused", alert.is_on("disabled"));
    Ok(contact)
}

fn check(source: &Foreign, root: &Foreign) -> Drafted {
    let mut check = EntryDraft::default();
    let mut inner = EntryDraft::default();
    let target = source.text("target").trim();
    let or = |key, default| source.number(key).filter(|number| *number > 0).unwrap_or(default);
    let own = resolvers(source);
    match source.text("type") {
        "http" => {
            inner.number("status", Some(or("expect_status", 200))).copy(source, "body=body_match");
            check
                .url("http", target)
                .nest("expect", &mut inner)
                .number("redirects", Some(REDIRECTS))
        }
        "tcp" => check.text("tcp", target),
        "icmp" => check.text("ping", target),
        "tls" => {
            let address = target.split_once("://").map_or(target, |it| it.1).split('/').next();
            check.text("tls", address.unwrap_or_default()).copy(source, "sni=tls_server_name");
            // QUptime reads the date without verifying the chain.
            check
                .text("expires_in", &format!("{}d", or("tls_warn_days", 14)))
                .switch("insecure", true)
                .note("a near expiry is now a warning, with its own alert")
        }
        "dns" => {
            inner
                .text("name", target)
                .text("type", &source.text("dns_record").trim().to_ascii_uppercase());
            inner.text("contains", source.text("dns_expect").trim());
            // A list of resolvers overrides it.
            if own.is_empty() && resolvers(root).is_empty() {
                inner.copy(source, "server=dns_resolver");
            }
            check.nest("dns", &mut inner)
        }
        other => return Err(format!("there is no check of type `{other}`")),
    };
    source.ignore("id");
    check.span("every", source.text("interval")).span("timeout", source.text("timeout"));
    check.list("resolvers", &own).switch("paused", source.is_on("disabled"));
    Ok(check)
}
