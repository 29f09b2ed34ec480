//! Converts a configuration of gatus 5 into checks, contacts and silences. The conversion follows
//! how the source code of gatus interprets the configuration.

mod alerts;
mod conditions;

use quorate_settings::duration;
use quorate_settings::yaml_edit::YamlValue;

use self::alerts::Alert;
use super::conversion::{Conversion, Drafted};
use super::draft::{self, DAY_MINUTES, EntryDraft};
use super::foreign::{Foreign, is_among};
use super::variables;

/// The largest value that a check accepts for `confirm`, in seconds. `confirm` is the interval
/// between probes while a change of state is being confirmed.
const CONFIRM_S_MAX: u64 = 3600;
/// The keys that an endpoint can have (config/endpoint in gatus 5). gatus ignores all other keys.
const KEYS: &str = "enabled name group url method body graphql headers extra-labels interval \
                    conditions alerts maintenance-windows dns ssh client ui token heartbeat";

/// Whether `root` looks like a configuration of gatus.
pub(super) fn is_recognized(root: &Foreign) -> bool {
    let is_list = |key| root.items(key).iter().any(|item| item.key.is_empty());
    // `services` is an old name of gatus's `endpoints`. It counts only if it is a list, because a
    // Docker Compose file also has `services`, but as a mapping.
    ["endpoints", "external-endpoints", "alerting", "suites"].iter().any(|key| root.has(key))
        || is_list("services")
}

/// Adds the providers, endpoints and maintenance windows in `root` to `conversion`.
pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    let providers = root.items("alerting");
    let lists = ["endpoints", "services", "external-endpoints"].map(|key| root.items(key));
    let endpoints: Vec<_> = lists
        .into_iter()
        .flatten()
        .map(|endpoint| (endpoint, Alert::all_of(endpoint, providers)))
        .collect();

    // Convert the alerting providers into contacts first, because checks refer to contacts. An
    // alert can override settings of its provider, so one provider may yield several contacts.
    //
    // For each provider, `general_contacts` holds the contact with the fewest overrides. The
    // `connectivity` check, which is added last, alerts these contacts.
    let mut general_contacts = Vec::new();
    for provider in providers {
        let alerts = endpoints.iter().flat_map(|(_, alerts)| alerts);
        general_contacts.extend(alerts::add_contacts(provider, alerts, conversion));
    }

    for (endpoint, alerts) in &endpoints {
        if conversion.skips_check(endpoint.text("name")) {
            continue;
        }

        let ids: Vec<_> =
            deliverable(alerts, providers).iter().map(|alert| alert.contact_id()).collect();
        // Each entry of `notify` is a prefix and a contact id. The empty prefix means that the
        // check alerts these contacts instead of the default ones.
        let notify: Vec<_> = ids.iter().map(|id| ("", id.as_str())).collect();
        let windows = endpoint.items("maintenance-windows");
        let drafted = variables::resolved(endpoint, check(endpoint, alerts, providers));
        let name = conversion.check(endpoint.text("name"), endpoint, drafted, &notify);
        let Some(name) = name else { continue };

        if let Some(domain) = domain(endpoint) {
            conversion.check(&format!("{name} domain"), &Foreign::default(), Ok(domain), &notify);
        }
        for source in windows.iter().filter(|source| !source.is_off("enabled")) {
            conversion.silence(&name, window(source), std::slice::from_ref(&name));
        }
    }

    // The global maintenance window applies to all checks that were added above. That excludes the
    // connectivity check, which is added below.
    if let Some(source) = root.find("maintenance").filter(|source| !source.is_off("enabled")) {
        let checks = conversion.check_names();
        conversion.silence("maintenance", variables::resolved(source, window(source)), &checks);
    }

    if let Some(checker) = root.find("connectivity.checker") {
        let notify: Vec<_> = general_contacts.iter().map(|id| ("", id.as_str())).collect();
        let drafted = variables::resolved(checker, Ok(uplink(checker)));
        conversion.uplink = conversion.check("connectivity", checker, drafted, &notify);
    }

    for suite in root.items("suites") {
        conversion.leave_out("suite", suite.text("name"), "checks have no steps");
    }
}

/// Returns the alerts that can be sent, which are those whose provider is configured. If this file
/// configures no provider at all, the providers are probably in another file. All alerts are
/// returned then.
fn deliverable<'a>(alerts: &'a [Alert<'a>], providers: &[Foreign]) -> Vec<&'a Alert<'a>> {
    alerts.iter().filter(|alert| alert.provider.is_some() || providers.is_empty()).collect()
}

/// Converts the connectivity checker of gatus into a TCP check. The checker opens a TCP connection
/// with a timeout of 5 s, by default once a minute. As long as that connection fails, gatus does
/// not evaluate any endpoint (config/connectivity/connectivity.go, watchdog/external_endpoint.go).
fn uplink(checker: &Foreign) -> EntryDraft {
    let mut check = EntryDraft::default();
    check.text("tcp", checker.text("target")).span("every", checker.text_or("interval", "1m"));
    check.text("timeout", "5s").note(
        "it is the `uplink` of all checks; unlike gatus, quorate reports its outage, and goes on \
         judging the other targets",
    );
    check
}

/// Converts a gatus endpoint into a check. An endpoint with a `url` is probed. An external
/// endpoint, which has a `token` instead, becomes a `beat` check, which waits for reports from a
/// job.
fn check(endpoint: &Foreign, alerts: &[Alert<'_>], providers: &[Foreign]) -> Drafted {
    let mut check = EntryDraft::default();
    if endpoint.has("url") {
        target(&mut check, endpoint)?;
        check.allow_other_hosts();
        schedule(&mut check, endpoint, &deliverable(alerts, providers));
    } else if endpoint.has("token") {
        check.span("beat", endpoint.text("heartbeat.interval"));
        if !check.has("beat") {
            check.text("beat", "366d").note("it has no heartbeat, so it gets the longest period");
        } else if is_whole_days(&check) {
            // The default grace of such a period is more than an hour, which the endpoint lacks.
            check.text("grace", "5m");
        }
        check.copy(endpoint, "token=token").note_new_beat_url();
        if alerts.iter().any(|alert| alert.fails > 1 || alert.rises > 1) {
            check.note("a beat has no thresholds: one failure alerts, and one success resolves");
        }
    } else {
        return Err("it has no `url`".to_owned());
    }

    // In gatus, descriptions belong to the alerts. The check gets all distinct ones.
    let mut descriptions = Vec::new();
    for alert in alerts {
        if !descriptions.contains(&alert.description) {
            descriptions.push(alert.description);
        }
        if alert.provider.is_none() {
            check.note(&format!(
                "the imported files have no `alerting.{}`; if another file or ConfigMap has it, \
                 import them together",
                alert.source.text("type")
            ));
        }
        for key in alert.source.unread() {
            check.note_lost(&format!("alerts.{key}"));
        }
    }

    check.group(endpoint.text("group")).description(&descriptions.join(" "));
    check.switch("paused", endpoint.is_off("enabled"));

    // In gatus, `ui` hides details of an endpoint from visitors. quorate needs no such setting: its
    // public page shows no details, and lists only checks that opt in.
    endpoint.ignore("ui");

    // Tell the user about keys that gatus itself does not recognize. Mark them as read, so that
    // they are not also reported as "not converted".
    for key in endpoint.unread().iter().filter(|key| !key.contains('.') && !is_among(key, KEYS)) {
        check.note(&format!("`{key}` is no key of an endpoint, so gatus ignores it too"));
        endpoint.ignore(key);
    }

    Ok(check)
}

/// Sets the kind and the target of `check` from the endpoint's URL, and adds its expectations.
fn target(check: &mut EntryDraft, endpoint: &Foreign) -> Result<(), String> {
    let url = endpoint.text("url");
    let (scheme, address) = url.split_once("://").unwrap_or_default();
    let conditions = endpoint.texts("conditions");
    let mut converted = conditions::convert(&conditions, scheme);

    // Fill in gatus's placeholders for the endpoint's name, group and URL in the request body.
    // quorate has no equivalent of `[RANDOM_STRING_…]` or `[LOCAL_ADDRESS]`. If the body uses one
    // of these, import the check as paused.
    let mut body = endpoint.text("body").to_owned();
    for (placeholder, key) in [("NAME", "name"), ("GROUP", "group"), ("URL", "url")] {
        body = body.replace(&format!("[ENDPOINT_{placeholder}]"), endpoint.text(key));
    }
    if body.contains("[RANDOM_STRING_") || body.contains("[LOCAL_ADDRESS]") {
        check.note_lost_evidence("the values of the placeholders in its body");
    }

    match scheme {
        // The URL of a DNS endpoint is its name server, and has no scheme.
        _ if endpoint.has("dns") => {
            let mut dns = EntryDraft::default();
            dns.copy(endpoint, "name=dns.query-name type=dns.query-type server=url");
            // gatus formats an SRV record as `host:port`, but a check formats it differently.
            // Conditions that rely on the `:` therefore cannot be converted.
            if endpoint.text("dns.query-type") == "SRV" {
                for condition in conditions.iter().filter(|condition| condition.contains(':')) {
                    dns.note_lost_condition(condition);
                }
            }
            dns.entries.append(&mut converted.dns.entries);
            check.nest("dns", &mut dns)
        }
        "http" | "https" => http(check.url("http", url), endpoint, &body),
        "tcp" | "tls" => {
            if body.is_empty() && conditions.iter().any(|condition| condition.contains("[BODY]")) {
                check.note("it judges the server's greeting, where gatus saw an empty `[BODY]`");
            }
            // gatus waits for a reply after it has sent a body. So make the check require a reply
            // of at least one character.
            if !body.is_empty() && !converted.expect.has("body") && !converted.expect.has("matches")
            {
                converted.expect.text("matches", "(?s).");
            }
            check.text("tcp", address).switch("tls", scheme == "tls").text("send", &body)
        }
        "udp" if body.is_empty() => {
            return Err("without a `body` it is up whatever happens; `udp` needs `send`".to_owned());
        }
        "udp" => check.text("udp", address).text("send", &body),
        "starttls" => check.text("tcp", address).text("starttls", "smtp"),
        "icmp" => check.text("ping", address),
        // Without a user name, gatus does not log in, and only reads the server's SSH banner. A
        // `tcp` check can do the same.
        "ssh" if endpoint.text("ssh.username").is_empty() => {
            if !converted.expect.has("body") && !converted.is_inverted {
                converted.expect.text("body", "SSH-");
            }
            check.text("tcp", &[address, if address.contains(':') { "" } else { ":22" }].concat())
        }
        "ssh" => return Err("no check logs in over SSH; try a `command`".to_owned()),
        "" => return Err("its URL has no scheme, such as https://".to_owned()),
        other => return Err(format!("there is no check of type `{other}`; try a `command`")),
    };

    check
        .nest("expect", &mut converted.expect)
        .seconds("expires_in", converted.expires_in.map(|time| time.as_secs()));
    client(check.switch("invert", converted.is_inverted), endpoint, scheme);
    Ok(())
}

/// Converts the endpoint's `client` options. In gatus, each protocol uses only some of these
/// options and ignores the rest (client/client.go).
fn client(check: &mut EntryDraft, endpoint: &Foreign, scheme: &str) {
    if check.has("dns") {
        // This is the default timeout of the DNS library that gatus uses.
        check.text("timeout", "2s");
    } else {
        check.span("timeout", endpoint.text("client.timeout"));
    }

    let has_tls = is_among(scheme, "http https tls starttls");
    check.switch("insecure", has_tls && endpoint.is_on("client.insecure"));

    if let Some((protocol, server)) = endpoint.text("client.dns-resolver").split_once("://")
        && is_among(scheme, "http https starttls")
    {
        check.list("resolvers", &[server]);
        if protocol == "tcp" {
            check.note("its name server is asked over UDP first");
        }
    }

    if let ("icmp", network @ ("ip4" | "ip6")) = (scheme, endpoint.text("client.network")) {
        check.text("family", &network.replace("ip", "ipv"));
    }

    // The remaining options apply only to HTTP.
    if !check.has("http") {
        endpoint.ignore("client");
        return;
    }

    let pairs = "client_cert=client.tls.certificate-file client_key=client.tls.private-key-file";
    check.copy_files(endpoint, pairs);

    // quorate does not support these options of gatus. A request without them would take a
    // different route, or get a login page. So import the check as paused if the endpoint uses one.
    for key in ["client.oauth2", "client.identity-aware-proxy", "client.tunnel"] {
        if endpoint.find(key).is_some_and(Foreign::is_set) {
            check.note_lost_evidence(&format!("`{key}`"));
        }
    }
    check.copy(endpoint, "proxy=client.proxy-url");
}

/// Returns a separate `domain` check if the endpoint has a condition on `[DOMAIN_EXPIRATION]`.
fn domain(endpoint: &Foreign) -> Option<EntryDraft> {
    /// Labels that belong to the public suffix if they precede a country code, as in `co.uk`.
    const SECOND_LEVELS: &str = "co com net org ac edu gov or ne me";

    let (scheme, address) = endpoint.text("url").split_once("://")?;
    let expires_in = conditions::convert(&endpoint.texts("conditions"), scheme).domain_expires_in?;

    // Strip the path, the login and the port.
    let authority = address.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;

    // Guess the registered domain: the last two labels of the host, or three for a name such as
    // `example.co.uk`.
    let labels: Vec<_> = host.trim_end_matches('.').split('.').collect();
    let count = match labels[..] {
        [.., _, second, top] if top.len() == 2 && is_among(second, SECOND_LEVELS) => 3,
        _ => 2,
    };
    let name = labels[labels.len().saturating_sub(count)..].join(".");

    let mut check = EntryDraft::default();
    check.text("domain", &name).seconds("expires_in", Some(expires_in.as_secs()));
    check.group(endpoint.text("group")).switch("paused", endpoint.is_off("enabled"));
    if labels.len() > count {
        check.note(&format!("it assumes that {name} is the registered domain of {host}"));
    }
    Some(check)
}

/// Returns whether the period of the beat `check` is a whole number of days.
fn is_whole_days(check: &EntryDraft) -> bool {
    let Some(YamlValue::Word(period)) = check.value_of("beat") else { return false };
    duration::parse(period).is_ok_and(duration::is_whole_days)
}

/// Sets the request of an HTTP check: its method, body and headers, and whether it follows
/// redirects.
fn http<'a>(check: &'a mut EntryDraft, endpoint: &Foreign, body: &str) -> &'a mut EntryDraft {
    let (body, content_type) = if endpoint.is_on("graphql") {
        (serde_json::json!({ "query": body }).to_string(), "application/json")
    } else {
        (body.to_owned(), "")
    };

    // For a request with a body, gatus defaults to GET, but a quorate check does not. So set the
    // method explicitly if there is a body.
    check.text("method", endpoint.text_or("method", if body.is_empty() { "" } else { "GET" }));
    check.text("body", &body).headers(endpoint.items("headers"), content_type);
    check.number("redirects", endpoint.is_on("client.ignore-redirect").then_some(0))
}

/// Returns the endpoint's `interval`, or the default of gatus if it is missing or zero.
fn interval(endpoint: &Foreign) -> &str {
    match endpoint.text("interval") {
        "" | "0" | "0s" => "1m",
        interval => interval,
    }
}

/// Sets the probe interval of `check`, and its thresholds: how many consecutive failures (`fails`)
/// or successes (`rises`) change its state. In gatus, each alert has its own thresholds. A check
/// has only one pair, so the lowest values are used.
fn schedule(check: &mut EntryDraft, endpoint: &Foreign, alerts: &[&Alert<'_>]) {
    let rises = alerts.iter().map(|alert| alert.rises).min();
    check.span("every", interval(endpoint));
    check.number("fails", alerts.iter().map(|alert| alert.fails).min()).number("rises", rises);
    if alerts.iter().any(|alert| Some(alert.rises) != rises) {
        check.note("its lowest `success-threshold` now applies to all contacts");
    }

    // A check repeats its probe at the interval `confirm` until a changed result is confirmed.
    // gatus has only one interval for all probes. Set `confirm` to that interval, so that an alert
    // comes as late as it did in gatus.
    if let Ok(interval) = duration::parse(interval(endpoint))
        && !alerts.is_empty()
    {
        check.seconds("confirm", Some(interval.as_secs().min(CONFIRM_S_MAX)));
        if interval.as_secs() > CONFIRM_S_MAX {
            check.note("a change is confirmed once an hour, so its alerts can come sooner");
        }
    }
}

/// Converts a maintenance window.
fn window(source: &Foreign) -> Drafted {
    let length = duration::parse(source.text("duration"));
    let minutes = length.map(|length| length.as_secs().div_ceil(60));
    let start = draft::minutes(source.text("start"));
    let (Some(start), Ok(minutes @ 0..=DAY_MINUTES)) = (start, minutes) else {
        return Err("it needs a `start`, and a `duration` of at most a day".to_owned());
    };

    let days = source.texts("every").join(",");
    let key = if days.is_empty() { "daily" } else { "weekly" };
    let zone = source.text_or("timezone", "UTC");
    Ok(draft::window(key, &days, [start, minutes], zone))
}
