//! Converts a module of blackbox exporter, as its CONFIGURATION.md describes them.

use crate::conversion::Drafted;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};

/// The check that probes `target`. `host` is the parameter `hostname`.
pub(super) fn check(module: &Foreign, target: &str, host: &str) -> Drafted {
    let (prober, none) = (module.text("prober"), Foreign::default());
    let (options, mut check) = (module.find(prober).unwrap_or(&none), EntryDraft::default());
    match prober {
        "http" => http(&mut check, options, target, host),
        "tcp" => tcp(check.text("tcp", target), options),
        "icmp" => _ = check.text("ping", target),
        "dns" => dns(&mut check, options, target),
        other => return Err(format!("there is no check of type `{other}`; try a `command`")),
    }
    if check.has("http") || check.has("tls") {
        tls(&mut check, options);
    }
    let family = options.text_or("preferred_ip_protocol", "ip6").replace("ip", "ipv");
    check.text("family", if options.is_off("ip_protocol_fallback") { &family } else { "" });
    // Nearly every option is a condition, or changes what is asked.
    options.ignore("enable_http2 skip_resolve_phase_with_proxy");
    for key in options.unread() {
        check.lose_evidence(&format!("`{key}` of the module `{}`", module.key));
    }
    Ok(check)
}

fn http(check: &mut EntryDraft, options: &Foreign, target: &str, host: &str) {
    let url = [if target.contains("://") { "" } else { "http://" }, target].concat();
    let is_https = url.starts_with("https:");
    let method = if options.has("body") { "method=method=GET" } else { "method=method" };
    check.url("http", &url).copy(options, method).copy(options, "body=body proxy=proxy_url");
    let (mut headers, mut host) = (EntryDraft::default(), host);
    for header in options.items("headers") {
        match header.key.eq_ignore_ascii_case("host") {
            true => host = &header.value,
            false => _ = headers.text(&header.key, &header.value),
        }
    }
    check.nest("headers", headers.text("Host", host));
    check.text("sni", host.split(':').next().filter(|_| is_https).unwrap_or_default());
    check.copy(options, "user=basic_auth.username password=basic_auth.password");
    check.copy_files(options, "password=basic_auth.password_file");
    if is_among(options.text_or("authorization.type", "Bearer"), "Bearer") {
        check.copy(options, "bearer=bearer_token bearer=authorization.credentials");
        check.copy_files(options, "bearer=bearer_token_file bearer=authorization.credentials_file");
    }
    let (mut expect, statuses) = (EntryDraft::default(), options.texts("valid_status_codes"));
    expect.list("status", &statuses);
    for (ours, theirs) in [("matches", "not_matches"), ("not_matches", "matches")] {
        // Early releases have these keys without `body_`.
        let both = ["body_", ""].map(|it| options.texts(&format!("fail_if_{it}{theirs}_regexp")));
        expect.list(ours, &both.concat());
    }
    for rule in options.items("fail_if_header_not_matches") {
        let (name, regex) = (rule.text("header"), rule.text("regexp"));
        let text = regex.trim_start_matches(".*").trim_end_matches(".*");
        if text.is_empty() || text.contains(|c| "\\.+*?()|[]{}^$".contains(c)) || headers.has(name)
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
}

/// Of a dialogue, what is sent before the first `expect`, and that `expect`.
fn tcp(check: &mut EntryDraft, options: &Foreign) {
    let (mut send, mut expect) = (String::new(), EntryDraft::default());
    for step in options.items("query_response") {
        let (line, regex) = (step.text("send"), step.text("expect"));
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
    if !check.has("tls") {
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
        codes if codes.is_empty() || codes.contains(&"NOERROR") => {}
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
