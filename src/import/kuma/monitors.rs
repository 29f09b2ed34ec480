//! Converts a monitor of uptime-kuma, as server/model/monitor.js and server/monitor-types run it.

use quorate_config::settings::yaml_edit::YamlValue;
use quorate_config::wire::http::percent_decoded;
use quorate_monitor::settings::escape::Syntax;
use regex_lite::escape;

use super::Tables;
use crate::conversion::Drafted;
use crate::draft::{EntryDraft, address, pointer};
use crate::foreign::{Foreign, is_among};
use crate::json_tests::{Aspect, JsonTests};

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
    let interval = monitor.number("interval");
    let (retries, pause) = (monitor.number("maxretries"), monitor.number("retry_interval"));
    let (retries, pause) = (retries.unwrap_or(0), pause.filter(|it| *it > 0).or(interval));
    if monitor.text("type") == "push" {
        check.seconds("beat", interval).copy(monitor, "token=push_token").note_new_beat_url();
        check.seconds("grace", pause.map(|pause| pause.saturating_mul(retries)));
    } else {
        target(&mut check, monitor, tables)?;
        let is_strict = monitor.text("type") == "json-query"
            && monitor.is_on("retry_only_on_status_code_failure");
        let retries = if is_strict { 0 } else { retries };
        check.seconds("every", interval).number("fails", Some(retries.saturating_add(1)));
        check.seconds("confirm", pause.filter(|_| retries > 0));
    }
    for key in ["accepted_statuscodes", "conditions"] {
        if !monitor.text(key).is_empty() {
            check.lose_condition(monitor.text(key));
        }
    }
    // Upside down, a check that is stricter than its monitor would be more lenient.
    if check.switch("invert", monitor.is_on("upside_down")).has("invert") && !check.notes.is_empty()
    {
        check.lose_evidence("the exact conditions that upside-down mode needs");
    }
    if monitor.number("resend_interval").is_some_and(|it| it > 0) {
        check.lose("resending; give its contacts `repeat`");
    }
    monitor.ignore(IGNORED);
    Ok(check)
}

fn target(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) -> Result<(), String> {
    let (kind, host) = (monitor.text("type"), monitor.text("hostname").trim());
    let (port, security) = (monitor.text("port"), monitor.text("smtp_security"));
    match kind {
        "http" | "keyword" | "json-query" => http(check, monitor, tables),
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
                check
                    .switch("tls", security == "secure")
                    .text("expires_in", &tables.certificate_days);
            }
        }
        "smtp" => {
            check.text("tcp", &address(host, monitor.text_or("port", "25")));
            match security {
                "secure" | "nostarttls" => check
                    .switch("tls", security == "secure")
                    .nest("expect", EntryDraft::default().text("matches", "^220")),
                _ => check.text("starttls", "smtp"),
            };
        }
        "ping" | "tailscale-ping" => {
            check.text("ping", host);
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
                check.lose("its nodes after the first");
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

fn http(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    let (body, method) = (monitor.text("body"), monitor.text_or("method", "GET"));
    check.url("http", monitor.text("url").trim());
    check.text("method", if method == "GET" && body.is_empty() { "" } else { method });
    let content_type = match monitor.text("http_body_encoding") {
        _ if body.is_empty() => "",
        "xml" => "text/xml; charset=utf-8",
        "form" => "application/x-www-form-urlencoded",
        _ => "application/json",
    };
    match Foreign::parse(monitor.text("headers")) {
        Ok(headers) => check.text("body", body).headers(&headers.children, content_type),
        Err(_) => check.text("body", body).lose_evidence("its headers, which are not JSON"),
    };
    match monitor.text("auth_method") {
        // Early releases have no such column, and only basic authentication.
        "" if monitor.has("auth_method") => &mut *check,
        "" | "basic" => check.copy(monitor, "user=basic_auth_user password=basic_auth_pass"),
        "bearer" => check.copy(monitor, "bearer=bearer_token"),
        "mtls" => check.copy(monitor, "client_cert=tls_cert client_key=tls_key ca=tls_ca"),
        other => check.lose_evidence(&format!("the authentication with {other}")),
    };
    let (mut expect, statuses) = (EntryDraft::default(), monitor.texts("accepted_statuscodes"));
    if statuses != ["200-299"] {
        expect.list("status", &statuses);
    }
    match monitor.text("type") {
        "keyword" => keyword(&mut expect, monitor),
        "json-query" => {
            let (query, value) = (monitor.text("json_path"), monitor.text("expected_value"));
            let operator = monitor.text_or("json_path_operator", "==");
            if query.trim().starts_with("$exists") && value == "false" {
                expect.note("a value that is null now counts as missing");
            }
            match json_query(query, operator, value) {
                Some(tests) => expect.nest("json", &mut tests.into_draft()),
                None => expect.lose_condition(&format!("{query} {operator} {value}")),
            }
        }
        _ => &mut expect,
    };
    check.nest("expect", &mut expect);
    check.number("redirects", monitor.number("maxredirects").filter(|most| *most < 10));
    if monitor.text("url").trim().starts_with("https") {
        let is_lax = monitor.is_on("ignore_tls");
        check.switch("insecure", is_lax && !check.has("ca"));
        let warns = monitor.is_on("expiry_notification") && !is_lax;
        check.text("expires_in", if warns { &tables.certificate_days } else { "" });
    }
    if monitor.is_on("cache_bust") {
        check.lose_evidence("the random parameter that bypasses caches");
    }
    match tables.proxies.row(monitor.text("proxy_id")) {
        Some(proxy) if proxy.is_off("active") => {}
        Some(proxy) => {
            let [user, password] =
                ["username", "password"].map(|it| Syntax::Url.escape(proxy.text(it)));
            let login =
                if proxy.is_on("auth") { format!("{user}:{password}@") } else { String::new() };
            let server = address(proxy.text("host"), proxy.text("port"));
            check.text("proxy", &format!("{}://{login}{server}", proxy.text("protocol")));
        }
        None if monitor.text("proxy_id").is_empty() => {}
        None => _ = check.lose_evidence("its proxy, which is not in the file"),
    }
    // Its default is 80 % of the interval, which is often more than a probe may take here.
    check.seconds("timeout", monitor.number("timeout").map(|seconds| seconds.min(120)));
    check.copy(monitor, "family=ip_family");
}

/// uptime-kuma parses a JSON answer and searches what `JSON.stringify` makes of it, which has no
/// spaces between its tokens and no escapes for letters. A check searches the answer itself.
fn keyword<'a>(expect: &'a mut EntryDraft, monitor: &Foreign) -> &'a mut EntryDraft {
    const SPACED: [(&str, &str); 6] = [
        ("\":", r#""\s*:\s*"#),
        (",", r",\s*"),
        (r"\{", r"\{\s*"),
        (r"\}", r"\s*\}"),
        (r"\[", r"\[\s*"),
        (r"\]", r"\s*\]"),
    ];
    let (word, is_unwanted) = (monitor.text("keyword"), monitor.is_on("invert_keyword"));
    let is_json = word.contains("\":");
    let mut forms = vec![word.to_owned()];
    if is_unwanted && !word.is_ascii() {
        let [mut lower, mut upper] = [String::new(), String::new()];
        for unit in word.encode_utf16() {
            let plain = u8::try_from(unit).ok().filter(u8::is_ascii).map(char::from);
            lower += &plain.map_or_else(|| format!("\\u{unit:04x}"), String::from);
            upper += &plain.map_or_else(|| format!("\\u{unit:04X}"), String::from);
        }
        forms.extend([lower, upper]);
        forms.dedup();
    }
    for form in forms.iter_mut().filter(|_| is_json) {
        *form = SPACED.iter().fold(escape(form), |all, (token, spaced)| all.replace(token, spaced));
    }
    let key = [["body", "matches"], ["absent", "not_matches"]][usize::from(is_unwanted)]
        [usize::from(is_json)];
    match &forms[..] {
        [only] => expect.text(key, only),
        all => expect.list(key, all),
    }
}

/// A JSONata path, or one in `$count`, `$length` or `$exists`, compared as by `evaluateJsonQuery`
/// in src/util.ts.
fn json_query(query: &str, operator: &str, expected: &str) -> Option<JsonTests> {
    let call = query.trim().strip_suffix(')').and_then(|call| call.split_once('('));
    let (function, path) = call.unwrap_or(("", query.trim()));
    let pointer = pointer(path.strip_prefix('$').unwrap_or(path))?;
    let (value, mut tests) = ((pointer.as_str(), Aspect::Value), JsonTests::default());
    match (function, operator) {
        ("", "contains") => tests.add(value, operator, vec![YamlValue::Word(expected.into())]),
        ("", _) => tests.compare(value, operator, &[expected]),
        ("$count" | "$length", _) => {
            tests.compare((&pointer, Aspect::Length), operator, &[expected])
        }
        ("$exists", "==") => {
            tests.add(value, "exists", vec![YamlValue::Switch(expected.parse().ok()?)])
        }
        _ => None,
    }?;
    // Null, lists and objects fail every comparison there, and anything but a list counts as one.
    let (key, regex) = match (function, operator) {
        ("", "!=" | "contains") => ("not_matches", r"^(null|\[.*\]|\{.*\})$"),
        ("$count", _) => ("matches", r"^\["),
        _ => return Some(tests),
    };
    tests.add(value, key, vec![YamlValue::Word(regex.into())])?;
    Some(tests)
}

/// A monitor is up if one record meets its `conditions` (server/monitor-conditions).
fn dns(check: &mut EntryDraft, monitor: &Foreign, name: &str) {
    let (mut dns, mut expect) = (EntryDraft::default(), EntryDraft::default());
    let (kind, port) = (monitor.text_or("dns_resolve_type", "A"), monitor.text_or("port", "53"));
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
    let (mut wanted, mut unwanted) = (Vec::new(), Vec::new());
    for condition in all {
        let (operator, value) = (condition.text_or("operator", "group"), condition.text("value"));
        let (test, text) = (operator.trim_start_matches("not_"), escape(value));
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
                expect.note("no record may now have what a condition excludes");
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
            let (server, filter) = (server.trim_end_matches('/'), Syntax::Url.escape(&filter));
            check.url("http", &format!("http://{server}/containers/json?all=true&filters={filter}"))
        }
        None => check
            .text("http", &format!("http://127.0.0.1:8375/{name}"))
            .lose_evidence("the proxy for Docker that checks.md describes, and `on` with its node"),
    };
    let mut json = EntryDraft::default();
    json.text("/0/State", "running");
    json.nest("/0/Status", EntryDraft::default().text("not_matches", "unhealthy|starting"));
    check.nest("expect", EntryDraft::default().nest("json", &mut json));
}
