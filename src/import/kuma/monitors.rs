//! Converts a monitor of uptime-kuma, as server/model/monitor.js and server/monitor-types run it.

use quorate_config::wire::http::percent_decoded;
use quorate_monitor::settings::escape::Syntax;
use regex_lite::escape;

use super::{Tables, http, schedule};
use crate::conversion::Drafted;
use crate::draft::{EntryDraft, address};
use crate::foreign::{Foreign, is_among};

/// State, and columns that keep their values although only some types use them.
const IGNORED: &str = "\
    id user_id created_date path* children_ids weight force_inactive maintenance \
    include_sensitive_data url method body headers hostname port timeout *keyword maxredirects \
    accepted_statuscodes dns_* http_body_encoding game* kafka_* oauth_* push_token json_path* \
    expected_* conditions packet_size ping_* *expiry_notification basic_auth_* auth_* \
    bearer_token tls_* ignore_tls docker_* proxy_id mqtt_* database_* grpc_* radius_* snmp_* \
    rabbitmq_* smtp_* ws_* ntp_* save_* response_max_length system_service_name cache_bust \
    remote_browser screenshot_* manual_status subtype location protocol retry_only_* ip_family \
    active";

/// Types whose login and query no check can make, with their usual ports.
const SERVERS: [(&str, &str); 4] =
    [("postgres", "5432"), ("mysql", "3306"), ("mongodb", "27017"), ("mqtt", "1883")];

pub(super) fn check(monitor: &Foreign, tables: &Tables<'_>) -> Drafted {
    let mut check = EntryDraft::default();
    if monitor.text("type") == "push" {
        check.seconds("beat", monitor.number("interval")).copy(monitor, "token=push_token");
        schedule::of_push(check.note_new_beat_url(), monitor);
    } else {
        target(&mut check, monitor, tables)?;
        schedule::of_probe(&mut check, monitor);
    }
    for key in ["accepted_statuscodes", "conditions"] {
        if !monitor.text(key).is_empty() {
            check.lose_condition(monitor.text(key));
        }
    }
    if check.switch("invert", monitor.is_on("upside_down")).has("invert") {
        check.note(
            "failing DNS, TLS or redirects, or a missing answer, now makes it unknown, not up",
        );
    }
    monitor.ignore(IGNORED);
    Ok(check)
}

/// Notes that a check fails where its monitor does not. Upside down, it would be up there.
pub(super) fn note_stricter(check: &mut EntryDraft, monitor: &Foreign, note: &str) {
    check.note(note);
    if monitor.is_on("upside_down") {
        check.lose_evidence("the exact conditions that upside-down mode needs");
    }
}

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
            check.lose_evidence("the browser that loads the whole page");
        }
        "port" => {
            check.text("tcp", &address(host, port));
            let alert = monitor.text_or("expected_tls_alert", "none");
            if alert != "none" {
                check.lose_condition(&format!("TLS alert {alert}"));
            } else if monitor.is_on("expiry_notification") && is_among(security, "secure starttls")
            {
                let protocol = if port == "143" { "imap" } else { "smtp" };
                check.text("starttls", if security == "starttls" { protocol } else { "" });
                check.switch("tls", security == "secure");
                // tcp.js sets the status before the handshake, and its error does not reset that.
                note_stricter(check, monitor, "a bad certificate or handshake is now an outage");
                if security == "starttls" && !is_among(port, "25 143 587") {
                    note_stricter(check, monitor, "its STARTTLS is now that of SMTP only");
                }
                if !monitor.is_on("ignore_tls") {
                    tables.certificate_days.watch_certificate(check);
                }
            }
        }
        "smtp" => {
            check.text("tcp", &address(host, monitor.text_or("port", "25")));
            match security {
                "starttls" => check.text("starttls", "smtp"),
                _ => check
                    .switch("tls", security == "secure")
                    .nest("expect", EntryDraft::default().text("matches", "^220")),
            };
            if security != "starttls" {
                check.note("only the server's greeting is now tested, not EHLO or STARTTLS");
            }
        }
        "ping" | "tailscale-ping" => {
            check.text("ping", host);
            if kind == "tailscale-ping" {
                check.note("it is now an ICMP ping, so the nodes must be in the tailnet");
            }
            if let Some(size) = monitor.number("packet_size").filter(|size| *size > 56) {
                check.lose_evidence(&format!("packets of {size} bytes"));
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
            check.lose_evidence("`on` with the node that runs this service");
        }
        _ => {
            let usual = SERVERS.iter().find(|(name, _)| *name == kind).map(|(_, port)| *port);
            let usual =
                usual.ok_or(format!("there is no check of type `{kind}`; try a `command`"))?;
            let server = match kind {
                "mqtt" => address(
                    host.rsplit("://").next().unwrap_or(host),
                    monitor.text_or("port", usual),
                ),
                _ => database(monitor, usual)?.1,
            };
            check.text("tcp", &server).lose_evidence(&format!("the login and the query of {kind}"));
        }
    }
    Ok(())
}

/// A monitor is up if one record meets its `conditions` (server/monitor-conditions).
fn dns(check: &mut EntryDraft, monitor: &Foreign, name: &str) {
    let mut dns = EntryDraft::default();
    let mut expect = EntryDraft::default();
    let kind = monitor.text_or("dns_resolve_type", "A");
    let port = monitor.text_or("port", "53");
    let servers = monitor.text_or("dns_resolve_server", "1.1.1.1").split([',', ' ']);
    let servers: Vec<_> = servers.filter(|it| !it.is_empty()).map(|it| address(it, port)).collect();
    dns.text("name", name).text("type", kind);
    if let [only] = &servers[..] {
        dns.text("server", only);
    }
    let all = monitor.items("conditions");
    let are_alternatives = all.iter().skip(1).all(|it| it.text("andOr") == "or");
    let are_all_needed = all.iter().skip(1).all(|it| it.text("andOr") != "or");
    // Of MX and SRV only the host is compared, which is the last word here.
    let (start, any) = if is_among(kind, "MX SRV") { (" ", r" \S*") } else { ("^", "") };
    let mut wanted = Vec::new();
    let mut unwanted = Vec::new();
    for condition in all {
        let operator = condition.text_or("operator", "group");
        let value = condition.text("value");
        let test = operator.trim_start_matches("not_");
        let text = escape(value);
        let regex = match test {
            _ if is_among(kind, "SOA CAA") => None,
            "equals" => Some(format!("{start}{text}$")),
            "contains" => Some(format!("{any}{text}")),
            "starts_with" => Some(format!("{start}{text}")),
            "ends_with" => Some(format!("{text}$")),
            _ => None,
        };
        match regex {
            Some(regex) if test != operator && are_all_needed => {
                let note = "no record may now have what a condition excludes";
                note_stricter(&mut expect, monitor, note);
                unwanted.push(regex);
            }
            Some(regex)
                if test == operator
                    && (are_alternatives || are_all_needed && wanted.is_empty()) =>
            {
                wanted.push(regex);
            }
            _ => _ = expect.lose_condition(&format!("record {operator} {value}")),
        }
    }
    for (key, regexes) in [("matches", wanted), ("not_matches", unwanted)] {
        if !regexes.is_empty() {
            expect.text(key, &format!("(?m){}", regexes.join("|")));
        }
    }
    check.nest("dns", &mut dns).nest("expect", &mut expect);
    check.list("resolvers", if servers.len() > 1 { &servers[..] } else { &[] });
}

/// Logs in and sends PING, in the protocol's own framing, which takes any password.
fn redis(check: &mut EntryDraft, monitor: &Foreign) -> Result<(), String> {
    let (url, server) = database(monitor, "6379")?;
    let mut send = String::new();
    if let Some(password) = url.password() {
        let mut words =
            vec!["AUTH".to_owned(), percent_decoded(url.username()), percent_decoded(password)];
        words.retain(|word| !word.is_empty());
        send = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| send += &format!("${}\r\n{word}\r\n", word.len()));
    }
    let has_tls = url.scheme() == "rediss";
    check.text("tcp", &server).switch("tls", has_tls).text("send", &(send + "PING\r\n"));
    check.nest("expect", EntryDraft::default().text("body", "+PONG").text("absent", "-"));
    check.switch("insecure", has_tls && monitor.is_on("ignore_tls"));
    Ok(())
}

/// The URL of a database, and the address in it.
fn database(monitor: &Foreign, usual_port: &str) -> Result<(url::Url, String), String> {
    let url = url::Url::parse(monitor.text("database_connection_string").trim());
    let url =
        url.map_err(|why| format!("its connection string is not the URL of one server: {why}"))?;
    let port = url.port().map_or(usual_port.to_owned(), |port| port.to_string());
    let server = address(url.host_str().unwrap_or_default(), &port);
    Ok((url, server))
}

/// The recipe of checks.md, or the same request to a daemon that listens on TCP.
fn docker(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    let name = monitor.text("docker_container").trim().trim_start_matches('/');
    let daemon =
        tables.docker_hosts.row(monitor.text("docker_host")).map(|it| it.text("docker_daemon"));
    match daemon.and_then(|it| it.strip_prefix("tcp://").or(it.strip_prefix("http://"))) {
        Some(server) => {
            let is_id = name.len() >= 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            let filter = match is_id {
                true => format!(r#"{{"id":["{name}"]}}"#),
                false => format!(r#"{{"name":["^/?{}$"]}}"#, name.replace('.', "[.]")),
            };
            let server = server.trim_end_matches('/');
            let filter = Syntax::Url.escape(&filter);
            check.url("http", &format!("http://{server}/containers/json?all=true&filters={filter}"))
        }
        None => check
            .text("http", &format!("http://127.0.0.1:8375/{name}"))
            .lose_evidence("the proxy for Docker that checks.md describes, and `on` with its node"),
    };
    check.note("a container that is starting or restarting is now down, not pending");
    let mut json = EntryDraft::default();
    json.text("/0/State", "running");
    json.nest("/0/Status", EntryDraft::default().text("not_matches", "unhealthy|starting"));
    check.nest("expect", EntryDraft::default().nest("json", &mut json));
}
