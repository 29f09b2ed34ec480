//! Converts the configuration of gatus 5, as its README describes it.

use quorate_config::settings::duration;
use quorate_config::settings::yaml_edit::YamlValue;

use super::conversion::{Conversion, Drafted};
use super::draft::{self, DAY_MINUTES, EntryDraft};
use super::foreign::{Foreign, is_among};
use super::providers::{self, Renaming};
use super::{conditions, variables};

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
    ("[ALERT_DESCRIPTION]", "{{reason}}"),
];

/// The keys of an endpoint in config/endpoint of gatus 5, which ignores all others.
const KEYS: &str = "enabled name group url method body graphql headers extra-labels interval \
                    conditions alerts maintenance-windows dns ssh client ui token heartbeat";

/// An alert of an endpoint, and the `default-alert` of its provider.
struct Alert<'a>(&'a Foreign, Option<&'a Foreign>);

impl<'a> Alert<'a> {
    /// The enabled alerts of `endpoint`.
    fn all_of(endpoint: &'a Foreign, providers: &'a [Foreign]) -> Vec<Self> {
        let all = endpoint.items("alerts").iter().map(|alert| {
            let provider = providers.iter().find(|it| it.key == alert.text("type"));
            Self(alert, provider.and_then(|provider| provider.find("default-alert")))
        });
        all.filter(|alert| !alert.with("enabled").is_off("enabled")).collect()
    }

    /// The one of the two that decides `key`.
    fn with(&self, key: &str) -> &'a Foreign {
        self.1.filter(|_| !self.0.has(key)).unwrap_or(self.0)
    }
}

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
    for provider in providers {
        let alerts = endpoints.iter().flat_map(|(_, alerts)| alerts);
        let alerts: Vec<_> = alerts.filter(|it| it.0.text("type") == provider.key).collect();
        let drafted = variables::resolved(provider, contact(provider, &alerts));
        conversion.contact(provider, [&provider.key, &provider.key], drafted);
    }
    for (endpoint, alerts) in &endpoints {
        let mut notify: Vec<_> = alerts.iter().map(|alert| ("", alert.0.text("type"))).collect();
        notify.retain(|(_, kind)| providers.iter().any(|it| it.key == *kind));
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
        let alerts = || endpoints.iter().flat_map(|(_, alerts)| alerts);
        let used =
            providers.iter().filter(|it| alerts().any(|alert| alert.0.text("type") == it.key));
        let notify: Vec<_> = used.map(|it| ("", it.key.as_str())).collect();
        let drafted = variables::resolved(checker, Ok(uplink(checker)));
        conversion.uplink = conversion.check("connectivity", checker, drafted, &notify);
    }
    for suite in root.items("suites") {
        conversion.leave_out("suite", suite.text("name"), "checks have no steps");
    }
}

/// gatus opens a TCP connection within 5 s, by default once a minute, and skips all endpoints while
/// that fails (config/connectivity/connectivity.go, watchdog/external_endpoint.go).
fn uplink(checker: &Foreign) -> EntryDraft {
    let mut check = EntryDraft::default();
    check.text("tcp", checker.text("target")).span("every", checker.text_or("interval", "1m"));
    check.text("timeout", "5s").note(
        "it is the `uplink` of all checks; unlike gatus, quorate reports its outage, and goes on \
         judging the targets that still answer",
    );
    check
}

fn contact(provider: &Foreign, alerts: &[&Alert<'_>]) -> Drafted {
    const RESOLVED: &str = "send-on-resolved";
    const REMINDER: &str = "minimum-reminder-interval";
    let mut contact = match provider.key.as_str() {
        "email" => {
            let (server, from) =
                (["host", "port"].map(|it| provider.text(it)), provider.text("from"));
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
    provider.ignore("default-alert");
    contact.switch("insecure", provider.is_on("client.insecure"));
    contact.copy(provider, "timeout=client.timeout proxy=client.proxy-url");
    let wish = |it: &&Alert<'_>| {
        (it.with(RESOLVED).is_on(RESOLVED), it.with(REMINDER).text(REMINDER).to_owned())
    };
    let wishes: Vec<_> = alerts.iter().map(wish).collect();
    if !wishes.is_empty() && wishes.iter().all(|(wants_recovery, _)| !wants_recovery) {
        contact.set("recovery", YamlValue::Switch(false));
    }
    for wish in &wishes {
        contact.span("repeat", &wish.1);
        if *wish != wishes[0] {
            contact.note("recoveries and reminders are now the same for all its checks");
        }
    }
    Ok(contact)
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

fn check(endpoint: &Foreign, alerts: &[Alert<'_>], providers: &[Foreign]) -> Drafted {
    let mut check = EntryDraft::default();
    if endpoint.has("url") {
        target(&mut check, endpoint)?;
        schedule(&mut check, endpoint, alerts);
    } else if endpoint.has("token") {
        if !check.span("beat", endpoint.text("heartbeat.interval")).has("beat") {
            check.text("beat", "366d").note("it has no heartbeat, so it gets the longest period");
        }
        check.copy(endpoint, "token=token").note_new_beat_url();
    } else {
        return Err("it has no `url`".to_owned());
    }
    let mut descriptions = Vec::new();
    for alert in alerts {
        let description = alert.with("description").text("description");
        if !descriptions.contains(&description) {
            descriptions.push(description);
        }
        if !providers.iter().any(|it| it.key == alert.0.text("type")) {
            check.note(&format!(
                "`alerting` has no `{}`, so gatus sends nothing either",
                alert.0.text("type")
            ));
        }
        alert.0.ignore("send-on-resolved minimum-reminder-interval");
        for key in alert.0.unread() {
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
            dns.entries.append(&mut found.dns.entries);
            check.nest("dns", &mut dns)
        }
        "http" | "https" => http(check.url("http", url), endpoint, &body),
        "tcp" | "tls" => {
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
    check.switch("invert", found.is_inverted).switch("insecure", endpoint.is_on("client.insecure"));
    let resolver = endpoint.text("client.dns-resolver").split_once("://");
    check.list("resolvers", resolver.map(|(_, server)| server).as_slice());
    if let Some(version @ ("4" | "6")) = endpoint.text("client.network").strip_prefix("ip") {
        check.text("family", &format!("ipv{version}"));
    }
    let pairs = "client_cert=client.tls.certificate-file client_key=client.tls.private-key-file";
    check.copy_files(endpoint, pairs);
    // Without them the request takes another way, or gets a login page.
    for key in ["client.oauth2", "client.identity-aware-proxy", "client.tunnel"] {
        if endpoint.find(key).is_some_and(Foreign::is_set) {
            check.lose_evidence(&format!("`{key}`"));
        }
    }
    check.copy(endpoint, "timeout=client.timeout proxy=client.proxy-url");
    Ok(())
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
    let (name, mut check) =
        (labels[labels.len().saturating_sub(count)..].join("."), EntryDraft::default());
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

/// gatus counts results at the usual interval, for each alert by itself.
fn schedule(check: &mut EntryDraft, endpoint: &Foreign, alerts: &[Alert<'_>]) {
    let interval = endpoint.text_or("interval", "1m");
    check.span("every", interval);
    for (ours, key, default) in
        [("fails", "failure-threshold", 3), ("rises", "success-threshold", 2)]
    {
        let counts = || alerts.iter().map(|alert| alert.with(key).number(key).unwrap_or(default));
        check.number(ours, counts().min());
        if counts().min() != counts().max() {
            check.note("its lowest thresholds now apply to all contacts; `after` delays one");
        }
    }
    if !alerts.is_empty() {
        check.seconds("confirm", duration::parse(interval).ok().map(|it| it.as_secs().min(3600)));
    }
}

fn window(source: &Foreign) -> Drafted {
    let length = duration::parse(source.text("duration")).map(|it| it.as_secs().div_ceil(60));
    let times =
        draft::minutes(source.text("start")).zip(length.ok().filter(|it| *it <= DAY_MINUTES));
    let times = times.ok_or("it needs a `start`, and a `duration` of at most a day")?;
    let (days, zone) = (source.texts("every").join(","), source.text_or("timezone", "UTC"));
    Ok(draft::window(if days.is_empty() { "daily" } else { "weekly" }, &days, times.into(), zone))
}
