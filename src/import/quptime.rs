//! Converts the cluster.yaml of QUptime 0.3. The format is defined in QUptime's
//! `internal/config/cluster.go`.

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;
use super::providers;

/// The number of redirects that QUptime follows. Go's net/http gives up at the tenth redirect.
const REDIRECTS: u64 = 9;
/// Maps the template variables of QUptime to those of quorate, as words of the form `THEIRS=OURS`.
const VARIABLES: &str = ".Check.Name=check .Check.Type=kind .Check.Target=target .Verb=verb|upper \
                         .VerbLower=verb .To=state .From=previous .NodeID=node .When=time \
                         .Snapshot.Detail=reason .Snapshot.Reports=reports \
                         .Snapshot.OKCount=passing .Snapshot.NotOK=failing .Check.ID=check";

/// Whether `root` is a configuration file of QUptime. quorate's own cluster.yaml has some of the
/// same keys, but it also has `nodes`, which tells the two apart.
pub(super) fn is_recognized(root: &Foreign) -> bool {
    let has_typed_check = root.items("checks").iter().any(|check| check.has("type"));
    (root.has("peers") || root.has("alerts") || has_typed_check) && !root.has("nodes")
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    root.ignore("version updated_at updated_by pending_enrollments");
    let are_resolvers_accepted =
        conversion.settings(EntryDraft::default().list("resolvers", &resolvers(root)));
    if !root.items("peers").is_empty() {
        conversion.note_lost("peers; `quorate invite` adds nodes");
    }

    for alert in root.items("alerts") {
        let is_default = alert.is_on("default");
        let name = conversion.contact(alert, [id_of(alert), alert.text("name")], contact(alert));
        if is_default {
            conversion.marked_contacts.get_or_insert_default().extend(name.clone());
            conversion.notify.extend(name);
        }
    }

    for source in root.items("checks") {
        // A check without its own `resolvers` uses the cluster-wide DNS servers. If those servers
        // could not be imported, the check would query different ones than in QUptime. So pause the
        // check and tell the user (`note_lost_evidence` does both).
        let mut drafted = check(source, root);
        if let Ok(check) = &mut drafted
            && !are_resolvers_accepted
            && !check.has("resolvers")
        {
            check.note_lost_evidence("the `resolvers` of the cluster");
        }

        add_check(source, drafted, root.items("alerts"), conversion);
    }
}

/// Adds a check together with its contacts, which QUptime calls alerts.
///
/// In QUptime, a check notifies its own alerts and the default alerts, except for the alerts that
/// it suppresses. Unknown alert ids are ignored (`EffectiveAlertsFor`).
fn add_check(source: &Foreign, drafted: Drafted, alerts: &[Foreign], conversion: &mut Conversion) {
    let own_ids = source.texts("alert_ids");
    let suppressed_ids = source.texts("suppress_alert_ids");

    // Describe the check's contacts in two ways. `changes` lists the contacts to add to (`+`) or
    // remove from (`-`) the default contacts. `recipients` lists all contacts that the check
    // alerts.
    let mut changes = Vec::new();
    let mut recipients = Vec::new();
    let mut has_enabled_alert = false;

    for alert in alerts {
        let id = id_of(alert);
        let name = alert.text("name");
        let is_own = own_ids.contains(&id) || own_ids.contains(&name);
        let is_suppressed = suppressed_ids.contains(&id) || suppressed_ids.contains(&name);
        if is_suppressed {
            if alert.is_on("default") {
                changes.push(("-", id));
            }
        } else if is_own || alert.is_on("default") {
            if is_own {
                changes.push(("+", id));
            }
            recipients.push(("", id));
            has_enabled_alert |= !alert.is_on("disabled");
        }
    }

    // If the check has an enabled alert in QUptime, give it quorate's default contacts, adjusted by
    // `changes`. Otherwise the check must alert nobody. Give it only `recipients` then, which is
    // empty or contains only paused contacts. The same list serves if QUptime has no default alert,
    // so that a default contact that the import chooses gets no further alerts.
    let name = source.text("name");
    if has_enabled_alert && conversion.marked_contacts.is_some() {
        conversion.check_with_default_contacts(name, source, drafted, &changes);
    } else {
        conversion.check(name, source, drafted, &recipients);
    }
}

fn id_of(alert: &Foreign) -> &str {
    alert.text_or("id", alert.text("name"))
}

/// Returns the DNS resolvers of `owner`, which is a check or the whole file. Like QUptime, this
/// trims each entry and skips empty entries.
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
            // Switch TLS off only if STARTTLS is disabled and there is no login. With a login,
            // QUptime always requires TLS, except on localhost. Leaving `tls` unset gives the
            // quorate contact that same behavior.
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

/// Converts the check in `source`. `root` is the whole file.
fn check(source: &Foreign, root: &Foreign) -> Drafted {
    let mut check = EntryDraft::default();
    let target = source.text("target").trim();
    let positive_or =
        |key, default| source.number(key).filter(|number| *number > 0).unwrap_or(default);
    let own_resolvers = resolvers(source);

    match source.text("type") {
        "http" => {
            let mut expect = EntryDraft::default();
            expect
                .number("status", Some(positive_or("expect_status", 200)))
                .copy(source, "body=body_match");
            check
                .url("http", target)
                .nest("expect", &mut expect)
                .number("redirects", Some(REDIRECTS))
        }
        "tcp" => check.text("tcp", target),
        "icmp" => check.text("ping", target),
        "tls" => {
            // The target may be a URL, of which only `host:port` is needed.
            let address =
                target.split_once("://").map_or(target, |(_, rest)| rest).split('/').next();
            check.text("tls", address.unwrap_or_default()).copy(source, "sni=tls_server_name");
            // Set `insecure`, because QUptime reads the certificate's expiry date without verifying
            // the chain.
            check
                .text("expires_in", &format!("{}d", positive_or("tls_warn_days", 14)))
                .switch("insecure", true)
                .note("a near expiry is now a warning, with its own alert")
        }
        "dns" => {
            let mut dns = EntryDraft::default();
            dns.text("name", target)
                .text("type", &source.text("dns_record").trim().to_ascii_uppercase());
            dns.text("contains", source.text("dns_expect").trim());
            // In QUptime, a list of resolvers overrides `dns_resolver`.
            if own_resolvers.is_empty() && resolvers(root).is_empty() {
                dns.copy(source, "server=dns_resolver");
            }
            check.nest("dns", &mut dns)
        }
        other => return Err(format!("there is no check of type `{other}`")),
    };

    source.ignore("id");
    check.span("every", source.text("interval")).span("timeout", source.text("timeout"));
    check.list("resolvers", &own_resolvers).switch("paused", source.is_on("disabled"));
    Ok(check)
}
