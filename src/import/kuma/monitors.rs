//! Converts a monitor of uptime-kuma into a check. The conversion follows how
//! server/model/monitor.js and server/monitor-types run the monitor.
//!
//! If a check cannot test all that its monitor tested, `note_lost_evidence` or
//! `note_lost_condition` records what is missing. Such a check is imported as paused.

use quorate_monitor::settings::escape::Syntax;
use quorate_settings::percent_encoding::percent_decoded;
use regex_lite::escape;

use super::{Tables, http, schedule};
use crate::conversion::Drafted;
use crate::draft::{EntryDraft, address};
use crate::foreign::{Foreign, is_among};

/// The columns that are never reported as unconverted. Some hold run-time state. The others are
/// settings of particular monitor types, but uptime-kuma stores them in monitors of all types. `*`
/// is a wildcard.
const IGNORED: &str = "\
    id user_id created_date path* children_ids weight force_inactive maintenance \
    include_sensitive_data url method body headers hostname port timeout *keyword maxredirects \
    accepted_statuscodes dns_* http_body_encoding game* kafka_* oauth_* push_token json_path* \
    expected_* conditions packet_size ping_* *expiry_notification basic_auth_* auth_* \
    bearer_token tls_* ignore_tls docker_* proxy_id mqtt_* database_* grpc_* radius_* snmp_* \
    rabbitmq_* smtp_* ws_* ntp_* save_* response_max_length system_service_name cache_bust \
    remote_browser screenshot_* manual_status subtype location protocol retry_only_* ip_family \
    active";

/// The monitor types that log in to a server and query it, each with its default port. quorate's
/// checks do not speak these protocols, so these monitors become plain TCP checks.
const SERVERS: [(&str, &str); 4] =
    [("postgres", "5432"), ("mysql", "3306"), ("mongodb", "27017"), ("mqtt", "1883")];

pub(super) fn check(monitor: &Foreign, tables: &Tables<'_>) -> Drafted {
    let mut check = EntryDraft::default();
    if monitor.text("type") == "push" {
        check.seconds("beat", monitor.number("interval")).copy(monitor, "token=push_token");
        schedule::of_push(check.note_new_beat_url(), monitor);
    } else {
        target(&mut check, monitor, tables)?;
        check.allow_other_hosts();
        schedule::of_probe(&mut check, monitor);
    }

    // These columns should hold JSON lists, which `arrange` has already parsed. A column that still
    // holds text was not a valid list, and cannot be converted.
    for key in ["accepted_statuscodes", "conditions"] {
        if !monitor.text(key).is_empty() {
            check.note_lost_condition(monitor.text(key));
        }
    }

    check.switch("invert", monitor.is_on("upside_down"));
    if check.has("invert") {
        check.note(
            "failing DNS, TLS or redirects, or a missing answer, now makes it unknown, not up",
        );
    }

    monitor.ignore(IGNORED);
    Ok(check)
}

/// Adds `note` to a check that is stricter than its uptime-kuma monitor: the check can fail where
/// the monitor succeeds.
///
/// In upside-down mode, a failure counts as "up". A stricter check could then report "up" where the
/// monitor reports "down", and hide an outage. So in that mode, the check is also paused.
pub(super) fn note_stricter(check: &mut EntryDraft, monitor: &Foreign, note: &str) {
    check.note(note);
    if monitor.is_on("upside_down") {
        check.note_lost_evidence("the exact conditions that upside-down mode needs");
    }
}

/// Sets the kind, the target and the expectations of `check` according to the monitor's type.
fn target(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) -> Result<(), String> {
    let kind = monitor.text("type");
    let host = monitor.text("hostname").trim();
    let port = monitor.text("port");
    let security = monitor.text("smtp_security");

    match kind {
        "http" | "keyword" | "json-query" => http::convert(check, monitor, tables),
        "real-browser" => {
            check.url("http", monitor.text("url").trim());
            check.nest("expect", EntryDraft::default().text("status", "200-399"));
            check.note_lost_evidence("the browser that loads the whole page");
        }
        "port" => {
            check.text("tcp", &address(host, port));
            let alert = monitor.text_or("expected_tls_alert", "none");
            if alert != "none" {
                check.note_lost_condition(&format!("TLS alert {alert}"));
            } else if monitor.is_on("expiry_notification") && is_among(security, "secure starttls")
            {
                port_certificate(check, monitor, tables);
            }
        }
        "smtp" => {
            check.text("tcp", &address(host, monitor.text_or("port", "25")));
            if security == "starttls" {
                check.text("starttls", "smtp");
            } else {
                // Connect, over TLS if so configured, and expect the SMTP greeting, which begins
                // with the code 220.
                check.switch("tls", security == "secure");
                check.nest("expect", EntryDraft::default().text("matches", "^220"));
                check.note("only the server's greeting is now tested, not EHLO or STARTTLS");
            }
        }
        "ping" | "tailscale-ping" => {
            check.text("ping", host);
            if kind == "tailscale-ping" {
                check.note("it is now an ICMP ping, so the nodes must be in the tailnet");
            }
            // A packet larger than the default payload of ping(8), 56 bytes, also tests the MTU of
            // the path. The check cannot reproduce that test, so it is imported as paused.
            if let Some(size) = monitor.number("packet_size").filter(|size| *size > 56) {
                check.note_lost_evidence(&format!("packets of {size} bytes"));
            }
        }
        "dns" => dns(check, monitor, host),
        "redis" => redis(check, monitor)?,
        "docker" => docker(check, monitor, tables),
        "rabbitmq" => {
            let nodes = monitor.texts("rabbitmq_nodes");
            let first = nodes.first().ok_or("it has no nodes")?.trim_end_matches('/');
            check.url("http", &format!("{first}/api/health/checks/alarms/"));
            check.copy(monitor, "user=rabbitmq_username password=rabbitmq_password");
            check.nest("expect", EntryDraft::default().number("status", Some(200)));
            if nodes.len() > 1 {
                note_stricter(check, monitor, "not converted: its nodes after the first");
            }
        }
        "system-service" => {
            check.text("unit", monitor.text("system_service_name").trim());
            check.note_lost_evidence("`on` with the node that runs this service");
        }
        _ => {
            let Some(&(_, usual_port)) = SERVERS.iter().find(|(name, _)| *name == kind) else {
                return Err(format!("there is no check of type `{kind}`; try a `command`"));
            };

            let server = if kind == "mqtt" {
                // The host name of an MQTT monitor may begin with a scheme such as `mqtt://`.
                let bare_host = host.rsplit("://").next().unwrap_or(host);
                address(bare_host, monitor.text_or("port", usual_port))
            } else {
                let (_url, server) = database(monitor, usual_port)?;
                server
            };
            check
                .text("tcp", &server)
                .note_lost_evidence(&format!("the login and the query of {kind}"));
        }
    }
    Ok(())
}

/// Adds TLS or STARTTLS to the check of a `port` monitor that watches the server's certificate.
fn port_certificate(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    let port = monitor.text("port");
    let security = monitor.text("smtp_security");
    let protocol = if port == "143" { "imap" } else { "smtp" };
    check.text("starttls", if security == "starttls" { protocol } else { "" });
    check.switch("tls", security == "secure");

    // Tell the user that a failed TLS handshake makes the check go down. In uptime-kuma, the
    // monitor stays up: tcp.js sets the status to up before the handshake, and does not reset it on
    // an error.
    note_stricter(check, monitor, "a bad certificate or handshake is now an outage");
    // The code above guesses the STARTTLS protocol from the port: IMAP for 143, and SMTP otherwise.
    // The guess is safe for the standard ports 25, 143 and 587. For any other port, tell the user.
    if security == "starttls" && !is_among(port, "25 143 587") {
        note_stricter(check, monitor, "its STARTTLS is now that of SMTP only");
    }

    if !monitor.is_on("ignore_tls") {
        tables.certificate_days.watch_certificate(check);
    }
}

/// Converts a DNS monitor that looks up `name`.
fn dns(check: &mut EntryDraft, monitor: &Foreign, name: &str) {
    let kind = monitor.text_or("dns_resolve_type", "A");
    let port = monitor.text_or("port", "53");
    let servers = monitor.text_or("dns_resolve_server", "1.1.1.1").split([',', ' ']);
    let servers: Vec<_> = servers.filter(|it| !it.is_empty()).map(|it| address(it, port)).collect();

    let mut dns = EntryDraft::default();
    dns.text("name", name).text("type", kind);
    if let [only] = &servers[..] {
        dns.text("server", only);
    }

    check.nest("dns", &mut dns).nest("expect", &mut dns_expectation(monitor, kind));
    if servers.len() > 1 {
        check.list("resolvers", &servers[..]);
    }
}

/// Converts the `conditions` of a DNS monitor for records of the type `kind`. In uptime-kuma, the
/// monitor is up if at least one record meets the conditions (server/monitor-conditions).
///
/// A check has two regexes: some record must match `matches`, and no record may match
/// `not_matches`. So only two combinations of conditions can be converted:
///
/// - positive conditions joined by "or", which all go into `matches`;
/// - negated conditions and at most one positive condition, joined by "and". The negated ones go
///   into `not_matches`, and the positive one into `matches`.
fn dns_expectation(monitor: &Foreign, kind: &str) -> EntryDraft {
    // `andOr` joins a condition to the previous one, so it has no meaning for the first.
    let conditions = monitor.items("conditions");
    let are_alternatives = conditions.iter().skip(1).all(|it| it.text("andOr") == "or");
    let are_all_needed = conditions.iter().skip(1).all(|it| it.text("andOr") != "or");

    let mut expect = EntryDraft::default();
    let mut wanted = Vec::new();
    let mut unwanted = Vec::new();
    for condition in conditions {
        // An item without an `operator` is a nested group of conditions, which cannot be converted.
        // Give it the made-up operator `group`, so that the code below reports it as unsupported.
        let operator = condition.text_or("operator", "group");
        let value = condition.text("value");
        let test = operator.trim_start_matches("not_");
        let is_negated = test != operator;
        let fits_wanted = are_alternatives || (are_all_needed && wanted.is_empty());

        match record_regex(kind, test, value) {
            Some(regex) if is_negated && are_all_needed => {
                let note = "no record may now have what a condition excludes";
                note_stricter(&mut expect, monitor, note);
                unwanted.push(regex);
            }
            Some(regex) if !is_negated && fits_wanted => wanted.push(regex),
            _ => _ = expect.note_lost_condition(&format!("record {operator} {value}")),
        }
    }

    // Each record is one line of the answer. `(?m)` makes `^` and `$` match at every line.
    for (key, regexes) in [("matches", wanted), ("not_matches", unwanted)] {
        if !regexes.is_empty() {
            expect.text(key, &format!("(?m){}", regexes.join("|")));
        }
    }
    expect
}

/// Returns a regex that matches the DNS records of the type `kind` that meet a condition. The
/// condition consists of an operator `test`, such as `starts_with`, and its operand `value`.
/// Returns `None` if the operator or the record type is not supported.
fn record_regex(kind: &str, test: &str, value: &str) -> Option<String> {
    if is_among(kind, "SOA CAA") {
        return None;
    }

    // For MX and SRV records, uptime-kuma compares only the host name. quorate matches the whole
    // record, such as `10 mail.example.org`. The host name is its last word, so for these types the
    // regex starts at a space instead of at `^`.
    let compares_last_word = is_among(kind, "MX SRV");
    let start = if compares_last_word { " " } else { "^" };
    let any = if compares_last_word { r" \S*" } else { "" };

    let text = escape(value);
    match test {
        "equals" => Some(format!("{start}{text}$")),
        "contains" => Some(format!("{any}{text}")),
        "starts_with" => Some(format!("{start}{text}")),
        "ends_with" => Some(format!("{text}$")),
        _ => None,
    }
}

/// Converts a Redis monitor into a TCP check that logs in and sends PING. AUTH is sent with length
/// prefixes (RESP), so that the password may contain any character.
fn redis(check: &mut EntryDraft, monitor: &Foreign) -> Result<(), String> {
    let (url, server) = database(monitor, "6379")?;
    let mut send = String::new();
    if let Some(password) = url.password() {
        let mut arguments =
            vec!["AUTH".to_owned(), percent_decoded(url.username()), percent_decoded(password)];
        arguments.retain(|argument| !argument.is_empty());
        send = format!("*{}\r\n", arguments.len());
        for argument in &arguments {
            send += &format!("${}\r\n{argument}\r\n", argument.len());
        }
    }

    let has_tls = url.scheme() == "rediss";
    check.text("tcp", &server).switch("tls", has_tls).text("send", &(send + "PING\r\n"));
    // Require `+PONG`, and reject any response that contains `-`. Redis begins every error reply
    // with `-`, including the reply to a wrong password.
    check.nest("expect", EntryDraft::default().text("body", "+PONG").text("absent", "-"));
    check.switch("insecure", has_tls && monitor.is_on("ignore_tls"));
    Ok(())
}

/// Parses the monitor's database connection string. Returns the URL, and the server's `host:port`.
fn database(monitor: &Foreign, usual_port: &str) -> Result<(url::Url, String), String> {
    let url = url::Url::parse(monitor.text("database_connection_string").trim());
    let url =
        url.map_err(|why| format!("its connection string is not the URL of one server: {why}"))?;
    let port = url.port().map_or(usual_port.to_owned(), |port| port.to_string());
    let server = address(url.host_str().unwrap_or_default(), &port);
    Ok((url, server))
}

/// Converts a Docker monitor into an HTTP check of the container's state. If the Docker daemon
/// listens on TCP, the check queries it directly. Otherwise the check needs a local HTTP proxy for
/// Docker, which the user has to set up (see checks.md).
fn docker(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    let name = monitor.text("docker_container").trim().trim_start_matches('/');
    let daemon =
        tables.docker_hosts.row(monitor.text("docker_host")).map(|it| it.text("docker_daemon"));

    match daemon.and_then(|it| it.strip_prefix("tcp://").or(it.strip_prefix("http://"))) {
        Some(server) => {
            // Docker abbreviates the id of a container to 12 hexadecimal digits.
            let is_id = name.len() >= 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            let filter = match is_id {
                true => format!(r#"{{"id":["{name}"]}}"#),
                false => format!(r#"{{"name":["^/?{}$"]}}"#, name.replace('.', "[.]")),
            };
            let server = server.trim_end_matches('/');
            let filter = Syntax::Url.escape(&filter);
            check.url("http", &format!("http://{server}/containers/json?all=true&filters={filter}"))
        }
        None => check.text("http", &format!("http://127.0.0.1:8375/{name}")).note_lost_evidence(
            "the proxy for Docker that checks.md describes, and `on` with its node",
        ),
    };
    check.note("a container that is starting or restarting is now down, not pending");

    // Docker answers with a JSON list of the matching containers. `/0` selects the first one.
    let mut json = EntryDraft::default();
    json.text("/0/State", "running");
    json.nest("/0/Status", EntryDraft::default().text("not_matches", "unhealthy|starting"));
    check.nest("expect", EntryDraft::default().nest("json", &mut json));
}
