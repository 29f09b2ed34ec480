//! Converts a module of blackbox exporter, as its CONFIGURATION.md describes them.

use std::net::{IpAddr, SocketAddr};

use crate::conversion::Drafted;
use crate::draft::EntryDraft;
use crate::foreign::{BINARY, Foreign, is_among};

/// How many redirects the exporter follows (prober/http.go).
const REDIRECTS: u64 = 10;
/// The SSLRequest of PostgreSQL's protocol, in Base64.
const SSL_REQUEST: &str = "AAAACATSFi8=";

/// The check that probes `target`. `host` is the parameter `hostname`.
pub(super) fn check(module: &Foreign, target: &str, host: &str) -> Drafted {
    let prober = module.text("prober");
    let none = Foreign::default();
    let options = module.find(prober).unwrap_or(&none);
    let mut check = EntryDraft::default();
    match prober {
        "http" => http(&mut check, options, target, host),
        "tcp" => tcp(check.text("tcp", target), options),
        "icmp" => _ = check.text("ping", target),
        "dns" => dns(&mut check, options, target),
        other => return Err(format!("there is no check of type `{other}`; try a `command`")),
    }
    if check.has("http") {
        tls(&mut check, options);
    } else if check.has("tls") || check.has("starttls") {
        tls(check.text("sni", host), options);
    }
    family(&mut check, options, target);
    // Nearly every option is a condition, or changes what is asked.
    options.ignore("enable_http2 skip_resolve_phase_with_proxy");
    for key in options.unread() {
        check.lose_evidence(&format!("`{key}` of the module `{}`", module.key));
    }
    Ok(check)
}

/// The exporter probes one address. It falls back to the other family only if the name has no
/// address of the preferred one (`chooseProtocol` in prober/utils.go).
fn family(check: &mut EntryDraft, options: &Foreign, target: &str) {
    let family = options.text_or("preferred_ip_protocol", "ip6").replace("ip", "ipv");
    let address = target.split_once("://").map_or(target, |it| it.1);
    let host = address.split('/').next().unwrap_or_default();
    let is_name = !host.starts_with('[')
        && host.parse::<IpAddr>().is_err()
        && host.parse::<SocketAddr>().is_err();
    if options.is_off("ip_protocol_fallback") {
        check.text("family", &family);
    } else if is_name && family == "ipv4" {
        check.text("family", &family).note("remove `family` if its host has no IPv4 address");
    } else if is_name {
        check.note("any address of its host may answer; the exporter tried only IPv6 if the host had it, as `family: ipv6` does");
    }
}

fn http(check: &mut EntryDraft, options: &Foreign, target: &str, host: &str) {
    let url = [if target.contains("://") { "" } else { "http://" }, target].concat();
    let is_https = url.starts_with("https:");
    let method = if options.has("body") { "method=method=GET" } else { "method=method" };
    check.url("http", &url).copy(options, method).copy(options, "body=body proxy=proxy_url");
    let mut headers = EntryDraft::default();
    let mut host = host;
    for header in options.items("headers") {
        match header.key.eq_ignore_ascii_case("host") {
            true => host = &header.value,
            false => _ = headers.text(&header.key, &header.value),
        }
    }
    check.nest("headers", headers.text("Host", host));
    let sni = if is_https { host.split(':').next().unwrap_or_default() } else { "" };
    check.text("sni", sni);
    check.copy(options, "user=basic_auth.username password=basic_auth.password");
    check.copy_files(options, "password=basic_auth.password_file");
    if is_among(options.text_or("authorization.type", "Bearer"), "Bearer") {
        check.copy(options, "bearer=bearer_token bearer=authorization.credentials");
        check.copy_files(options, "bearer=bearer_token_file bearer=authorization.credentials_file");
    }
    let mut expect = EntryDraft::default();
    let statuses = options.texts("valid_status_codes");
    expect.list("status", &statuses);
    for (ours, theirs) in [("matches", "not_matches"), ("not_matches", "matches")] {
        // Early releases have these keys without `body_`.
        let both = ["body_", ""].map(|it| options.texts(&format!("fail_if_{it}{theirs}_regexp")));
        expect.list(ours, &both.concat());
    }
    for rule in options.items("fail_if_header_not_matches") {
        let name = rule.text("header");
        let regex = rule.text("regexp");
        let text = regex.trim_start_matches(".*").trim_end_matches(".*");
        if text.is_empty()
            || text.contains(|c| "\\.+*?()|[]{}^$".contains(c))
            || headers.has(name)
            || rule.is_on("allow_missing")
        {
            check.lose_condition(&format!("header {name} matches {regex}"));
        } else {
            headers.text(name, text);
        }
    }
    check.nest("expect", expect.nest("headers", &mut headers));
    let versions = options.texts("valid_http_versions");
    if !versions.is_empty() && !versions.contains(&"HTTP/1.1") {
        check.lose_condition(&format!("valid_http_versions: {}", versions.join(", ")));
    } else if !versions.is_empty() {
        check.lose("valid_http_versions; it asks in HTTP/1.1, and accepts HTTP/1.0 too");
    }
    if options.is_off("follow_redirects") || options.is_on("no_follow_redirects") {
        check.number("redirects", Some(0));
    }
    // These two judge the last response, which is the first if no redirect is followed or accepted.
    for (key, holds) in [("fail_if_not_ssl", is_https), ("fail_if_ssl", !is_https)] {
        if !options.is_on(key) || holds && check.has("redirects") {
            continue;
        }
        if holds && !statuses.iter().any(|it| it.starts_with('3')) {
            check.number("redirects", Some(0));
            check.note(&format!("it follows no redirect, which is how it keeps to `{key}`"));
        } else {
            check.lose_condition(key);
        }
    }
    if !check.has("redirects") {
        check.number("redirects", Some(REDIRECTS));
        if statuses.iter().any(|it| it.starts_with("30")) {
            check.note(
                "more than 10 redirects are down; the exporter judged the status of the last",
            );
        }
    }
}

/// Of a dialogue, what is sent before the first `expect`, and that `expect`.
fn tcp(check: &mut EntryDraft, options: &Foreign) {
    let mut send = String::new();
    let mut expect = EntryDraft::default();
    let mut steps = options.items("query_response");
    if let [request, reply, upgrade, rest @ ..] = steps
        && upgrade.has("starttls")
        && request.items("send").iter().any(|it| it.key == BINARY && it.value == SSL_REQUEST)
        && reply.text("expect_bytes") == "S"
    {
        check.text("starttls", "postgres");
        steps = rest;
    }
    for step in steps {
        let line = step.text("send");
        let regex = step.text("expect");
        step.ignore("labels");
        for key in step.unread() {
            check.lose_evidence(&format!("the step with `{key}` of its dialogue"));
        }
        if !regex.is_empty() && expect.has("matches") {
            check.lose_condition(&format!("expect: {regex}"));
        } else if !regex.is_empty() {
            // The exporter matches each line by itself.
            expect.text("matches", &format!("(?mR){regex}"));
        } else if !line.is_empty() && !expect.has("matches") {
            send.extend([line, "\n"]);
        }
    }
    check.switch("tls", options.is_on("tls")).text("send", &send).nest("expect", &mut expect);
    if !check.has("tls") && !check.has("starttls") {
        options.ignore("tls_config");
    }
}

/// The target is the name server.
fn dns(check: &mut EntryDraft, options: &Foreign, server: &str) {
    let mut dns = EntryDraft::default();
    dns.copy(options, "name=query_name").text("server", server);
    match options.text_or("query_type", "ANY") {
        "ANY" => dns.note("it asks for an A record in place of ANY"),
        other => dns.text("type", other),
    };
    match &options.texts("valid_rcodes")[..] {
        ["NXDOMAIN"] => _ = dns.text("expect", "NXDOMAIN"),
        codes if codes.is_empty() || codes.contains(&"NOERROR") => {
            dns.note("it needs a record, where the exporter accepted a response without one");
        }
        codes => _ = dns.lose_condition(&format!("valid_rcodes: {}", codes.join(", "))),
    }
    for (key, usual) in
        [("transport_protocol", "udp"), ("query_class", "IN"), ("recursion_desired", "true")]
    {
        if !is_among(options.text_or(key, usual), usual) {
            dns.lose_condition(&format!("{key}: {}", options.text(key)));
        }
    }
    // They match records as a zone file has them, with name, TTL and class.
    for section in ["answer", "authority", "additional"] {
        for rule in options.items(&format!("validate_{section}_rrs")) {
            for regex in &rule.children {
                dns.lose_condition(&format!("{section}: {} {}", rule.key, regex.value));
            }
        }
    }
    check.nest("dns", &mut dns);
}

fn tls(check: &mut EntryDraft, options: &Foreign) {
    let is_insecure = options.is_on("tls_config.insecure_skip_verify");
    check.switch("insecure", is_insecure).copy(options, "sni=tls_config.server_name");
    check.copy_files(options, "client_cert=tls_config.cert_file client_key=tls_config.key_file");
    if is_insecure {
        options.ignore("tls_config.ca_file");
    } else {
        check.copy_files(options, "ca=tls_config.ca_file");
    }
    if options.text("tls_config.min_version") == "TLS13" {
        check.lose_condition("min_version: TLS13");
    }
}
