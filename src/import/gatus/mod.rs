//! Converts the configuration of gatus 5, as its source reads it.

mod alerts;
mod conditions;

use quorate_config::settings::duration;

use self::alerts::Alert;
use super::conversion::{Conversion, Drafted};
use super::draft::{self, DAY_MINUTES, EntryDraft};
use super::foreign::{Foreign, is_among};
use super::variables;

/// The highest `confirm`.
const CONFIRM_S_MAX: u64 = 3600;
/// The keys of an endpoint in config/endpoint of gatus 5, which ignores all others.
const KEYS: &str = "enabled name group url method body graphql headers extra-labels interval \
                    conditions alerts maintenance-windows dns ssh client ui token heartbeat";

pub(super) fn is_recognized(root: &Foreign) -> bool {
    let is_list = |key| root.items(key).iter().any(|it| it.key.is_empty());
    // `services` is an earlier name of `endpoints`, and a mapping in a compose file.
    ["endpoints", "external-endpoints", "alerting", "suites"].iter().any(|key| root.has(key))
        || is_list("services")
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    let providers = root.items("alerting");
    let lists = ["endpoints", "services", "external-endpoints"].map(|key| root.items(key));
    let endpoints: Vec<_> =
        lists.into_iter().flatten().map(|it| (it, Alert::all_of(it, providers))).collect();
    let mut general = Vec::new();
    for provider in providers {
        let alerts = endpoints.iter().flat_map(|(_, alerts)| alerts);
        general.extend(alerts::add_contacts(provider, alerts, conversion));
    }
    for (endpoint, alerts) in &endpoints {
        let ids: Vec<_> = sent(alerts, providers).iter().map(|it| it.contact_id()).collect();
        let notify: Vec<_> = ids.iter().map(|id| ("", id.as_str())).collect();
        let windows = endpoint.items("maintenance-windows");
        let drafted = variables::resolved(endpoint, check(endpoint, alerts, providers));
        let name = conversion.check(endpoint.text("name"), endpoint, drafted, &notify);
        let Some(name) = name else { continue };
        if let Some(domain) = domain(endpoint) {
            conversion.check(&format!("{name} domain"), &Foreign::default(), Ok(domain), &notify);
        }
        for source in windows.iter().filter(|it| !it.is_off("enabled")) {
            conversion.silence(&name, window(source), std::slice::from_ref(&name));
        }
    }
    if let Some(source) = root.find("maintenance").filter(|it| !it.is_off("enabled")) {
        let checks = conversion.check_names();
        conversion.silence("maintenance", variables::resolved(source, window(source)), &checks);
    }
    if let Some(checker) = root.find("connectivity.checker") {
        let notify: Vec<_> = general.iter().map(|id| ("", id.as_str())).collect();
        let drafted = variables::resolved(checker, Ok(uplink(checker)));
        conversion.uplink = conversion.check("connectivity", checker, drafted, &notify);
    }
    for suite in root.items("suites") {
        conversion.leave_out("suite", suite.text("name"), "checks have no steps");
    }
}

/// The alerts that reach somebody. If there is no provider at all, they are likely in another file.
fn sent<'a>(alerts: &'a [Alert<'a>], providers: &[Foreign]) -> Vec<&'a Alert<'a>> {
    alerts.iter().filter(|it| it.provider.is_some() || providers.is_empty()).collect()
}

/// gatus opens a TCP connection within 5 s, by default once a minute, and skips all endpoints while
/// that fails (config/connectivity/connectivity.go, watchdog/external_endpoint.go).
fn uplink(checker: &Foreign) -> EntryDraft {
    let mut check = EntryDraft::default();
    check.text("tcp", checker.text("target")).span("every", checker.text_or("interval", "1m"));
    check.text("timeout", "5s").note(
        "it is the `uplink` of all checks; unlike gatus, quorate reports its outage, and goes on \
         judging the other targets",
    );
    check
}

fn check(endpoint: &Foreign, alerts: &[Alert<'_>], providers: &[Foreign]) -> Drafted {
    let mut check = EntryDraft::default();
    if endpoint.has("url") {
        target(&mut check, endpoint)?;
        schedule(&mut check, endpoint, &sent(alerts, providers));
    } else if endpoint.has("token") {
        if !check.span("beat", endpoint.text("heartbeat.interval")).has("beat") {
            check.text("beat", "366d").note("it has no heartbeat, so it gets the longest period");
        }
        check.copy(endpoint, "token=token").note_new_beat_url();
        if alerts.iter().any(|it| it.fails > 1 || it.rises > 1) {
            check.note("a beat has no thresholds: one failure alerts, and one success resolves");
        }
    } else {
        return Err("it has no `url`".to_owned());
    }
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
            check.lose(&format!("alerts.{key}"));
        }
    }
    check.group(endpoint.text("group")).description(&descriptions.join(" "));
    check.switch("paused", endpoint.is_off("enabled"));
    // It hides details from visitors. The public page has none, and only checks that ask for it.
    endpoint.ignore("ui");
    for key in endpoint.unread().iter().filter(|key| !key.contains('.') && !is_among(key, KEYS)) {
        check.note(&format!("`{key}` is no key of an endpoint, so gatus ignores it too"));
        endpoint.ignore(key);
    }
    Ok(check)
}

fn target(check: &mut EntryDraft, endpoint: &Foreign) -> Result<(), String> {
    let url = endpoint.text("url");
    let (scheme, address) = url.split_once("://").unwrap_or_default();
    let conditions = endpoint.texts("conditions");
    let mut found = conditions::convert(&conditions, scheme);
    let mut body = endpoint.text("body").to_owned();
    for (placeholder, key) in [("NAME", "name"), ("GROUP", "group"), ("URL", "url")] {
        body = body.replace(&format!("[ENDPOINT_{placeholder}]"), endpoint.text(key));
    }
    if body.contains("[RANDOM_STRING_") || body.contains("[LOCAL_ADDRESS]") {
        check.lose_evidence("the values of the placeholders in its body");
    }
    match scheme {
        _ if endpoint.has("dns") => {
            let mut dns = EntryDraft::default();
            dns.copy(endpoint, "name=dns.query-name type=dns.query-type server=url");
            // gatus writes such a record as `host:port`.
            if endpoint.text("dns.query-type") == "SRV" {
                for condition in conditions.iter().filter(|it| it.contains(':')) {
                    dns.lose_condition(condition);
                }
            }
            dns.entries.append(&mut found.dns.entries);
            check.nest("dns", &mut dns)
        }
        "http" | "https" => http(check.url("http", url), endpoint, &body),
        "tcp" | "tls" => {
            if body.is_empty() && conditions.iter().any(|it| it.contains("[BODY]")) {
                check.note("it judges the server's greeting, where gatus saw an empty `[BODY]`");
            }
            // gatus waits for a reply to what it has sent.
            if !body.is_empty() && !found.expect.has("body") && !found.expect.has("matches") {
                found.expect.text("matches", "(?s).");
            }
            check.text("tcp", address).switch("tls", scheme == "tls").text("send", &body)
        }
        "udp" if body.is_empty() => {
            return Err("without a `body` it is up whatever happens; `udp` needs `send`".to_owned());
        }
        "udp" => check.text("udp", address).text("send", &body),
        "starttls" => check.text("tcp", address).text("starttls", "smtp"),
        "icmp" => check.text("ping", address),
        // Without a login, gatus only reads the banner.
        "ssh" if endpoint.text("ssh.username").is_empty() => {
            if !found.expect.has("body") && !found.is_inverted {
                found.expect.text("body", "SSH-");
            }
            check.text("tcp", &[address, if address.contains(':') { "" } else { ":22" }].concat())
        }
        "ssh" => return Err("no check logs in over SSH; try a `command`".to_owned()),
        "" => return Err("its URL has no scheme, such as https://".to_owned()),
        other => return Err(format!("there is no check of type `{other}`; try a `command`")),
    };
    check
        .nest("expect", &mut found.expect)
        .seconds("expires_in", found.expires_in.map(|it| it.as_secs()));
    client(check.switch("invert", found.is_inverted), endpoint, scheme);
    Ok(())
}

/// Each protocol uses only some options of `client`, and ignores the others (client/client.go).
fn client(check: &mut EntryDraft, endpoint: &Foreign, scheme: &str) {
    match check.has("dns") {
        // The default of its DNS library.
        true => check.text("timeout", "2s"),
        false => check.span("timeout", endpoint.text("client.timeout")),
    };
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
    if !check.has("http") {
        return endpoint.ignore("client");
    }
    let pairs = "client_cert=client.tls.certificate-file client_key=client.tls.private-key-file";
    check.copy_files(endpoint, pairs);
    // Without them the request takes another way, or gets a login page.
    for key in ["client.oauth2", "client.identity-aware-proxy", "client.tunnel"] {
        if endpoint.find(key).is_some_and(Foreign::is_set) {
            check.lose_evidence(&format!("`{key}`"));
        }
    }
    check.copy(endpoint, "proxy=client.proxy-url");
}

/// The check for a condition on `[DOMAIN_EXPIRATION]`, if there is one.
fn domain(endpoint: &Foreign) -> Option<EntryDraft> {
    const SECOND_LEVELS: &str = "co com net org ac edu gov or ne me";
    let (scheme, address) = endpoint.text("url").split_once("://")?;
    let expires_in = conditions::convert(&endpoint.texts("conditions"), scheme).domain_expires_in?;
    let host = address.split(['/', '?', '#']).next()?.rsplit('@').next()?.split(':').next()?;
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

fn http<'a>(check: &'a mut EntryDraft, endpoint: &Foreign, body: &str) -> &'a mut EntryDraft {
    let (body, content_type) = match (body, endpoint.is_on("graphql")) {
        (query, true) => (serde_json::json!({ "query": query }).to_string(), "application/json"),
        (body, false) => (body.to_owned(), ""),
    };
    check.text("method", endpoint.text_or("method", if body.is_empty() { "" } else { "GET" }));
    check.text("body", &body).headers(endpoint.items("headers"), content_type);
    check.number("redirects", endpoint.is_on("client.ignore-redirect").then_some(0))
}

fn interval(endpoint: &Foreign) -> &str {
    Some(endpoint.text("interval")).filter(|it| !matches!(*it, "" | "0" | "0s")).unwrap_or("1m")
}

/// gatus counts results at the usual interval, for each alert by itself.
fn schedule(check: &mut EntryDraft, endpoint: &Foreign, alerts: &[&Alert<'_>]) {
    let rises = alerts.iter().map(|it| it.rises).min();
    check.span("every", interval(endpoint));
    check.number("fails", alerts.iter().map(|it| it.fails).min()).number("rises", rises);
    if alerts.iter().any(|it| Some(it.rises) != rises) {
        check.note("its lowest `success-threshold` now applies to all contacts");
    }
    if let (Ok(interval), [_, ..]) = (duration::parse(interval(endpoint)), alerts) {
        check.seconds("confirm", Some(interval.as_secs().min(CONFIRM_S_MAX)));
        if interval.as_secs() > CONFIRM_S_MAX {
            check.note("a change is confirmed once an hour, so its alerts can come sooner");
        }
    }
}

fn window(source: &Foreign) -> Drafted {
    let length = duration::parse(source.text("duration")).map(|it| it.as_secs().div_ceil(60));
    let times =
        draft::minutes(source.text("start")).zip(length.ok().filter(|it| *it <= DAY_MINUTES));
    let times = times.ok_or("it needs a `start`, and a `duration` of at most a day")?;
    let days = source.texts("every").join(",");
    let zone = source.text_or("timezone", "UTC");
    Ok(draft::window(if days.is_empty() { "daily" } else { "weekly" }, &days, times.into(), zone))
}
