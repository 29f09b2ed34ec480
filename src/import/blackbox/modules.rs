//! Converts a module of blackbox exporter into a check. The exporter's CONFIGURATION.md describes
//! the modules.

use std::net::{IpAddr, SocketAddr};

use crate::conversion::Drafted;
use crate::draft::EntryDraft;
use crate::foreign::{BINARY, Foreign, is_among};

/// How many redirects the exporter follows (prober/http.go).
const REDIRECTS: u64 = 10;
/// The `SSLRequest` message of PostgreSQL's protocol, in Base64.
const SSL_REQUEST: &str = "AAAACATSFi8=";

/// Builds the check that probes `target` in the way that `module` does. `host` is the value of the
/// exporter's `hostname` parameter, or empty.
pub(super) fn check(module: &Foreign, target: &str, host: &str) -> Drafted {
    let prober = module.text("prober");
    // A module's options are nested under the name of its prober.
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

    // Almost every option adds a condition or changes the request. So if an option was not
    // converted, the check might miss an outage, and `note_lost_evidence` pauses it. The two
    // options that are passed to `ignore` are harmless.
    options.ignore("enable_http2 skip_resolve_phase_with_proxy");
    for key in options.unread() {
        check.note_lost_evidence(&format!("`{key}` of the module `{}`", module.key));
    }
    Ok(check)
}

/// Sets the IP address family of the check.
///
/// The exporter probes a single address. It falls back to the other family only if the host name
/// has no address of the preferred family (`chooseProtocol` in prober/utils.go).
fn family(check: &mut EntryDraft, options: &Foreign, target: &str) {
    let family = options.text_or("preferred_ip_protocol", "ip6").replace("ip", "ipv");
    let address = target.split_once("://").map_or(target, |(_, rest)| rest);
    let host = address.split('/').next().unwrap_or_default();
    let is_name = !host.starts_with('[')
        && host.parse::<IpAddr>().is_err()
        && host.parse::<SocketAddr>().is_err();

    // Blackbox exporter can prefer one IP address family and fall back to the other. A quorate
    // check has no such preference: it either requires one family, or accepts both.
    if options.is_off("ip_protocol_fallback") {
        check.text("family", &family);
    } else if is_name && family == "ipv4" {
        check.text("family", &family).note("remove `family` if its host has no IPv4 address");
    } else if is_name {
        check.note("any address of its host may answer; the exporter tried only IPv6 if the host had it, as `family: ipv6` does");
    }
}

/// Converts the options of the `http` prober.
fn http(check: &mut EntryDraft, options: &Foreign, target: &str, host: &str) {
    let url = [if target.contains("://") { "" } else { "http://" }, target].concat();
    let is_https = url.starts_with("https:");

    // The exporter uses GET by default even if there is a body, whereas a check would switch to
    // another method. So with a body, set GET as the default explicitly.
    //
    // `copy` takes mappings of the form `CHECK_KEY=EXPORTER_KEY`, with an optional `=DEFAULT` at
    // the end.
    let method = if options.has("body") { "method=method=GET" } else { "method=method" };
    check.url("http", &url).copy(options, method).copy(options, "body=body proxy=proxy_url");

    // A `Host` header in the module takes precedence over `host`. It also sets the TLS server name.
    let mut headers = EntryDraft::default();
    let mut host = host;
    for header in options.items("headers") {
        if header.key.eq_ignore_ascii_case("host") {
            host = &header.value;
        } else {
            headers.text(&header.key, &header.value);
        }
    }
    check.nest("headers", headers.text("Host", host));
    let sni = if is_https { host.split(':').next().unwrap_or_default() } else { "" };
    check.text("sni", sni);

    // Convert basic and bearer authentication. Any other type of credentials is left untouched
    // here. The caller then finds it among the unread options, reports it as not converted, and
    // pauses the check.
    check.copy(options, "user=basic_auth.username password=basic_auth.password");
    check.copy_files(options, "password=basic_auth.password_file");
    if is_among(options.text_or("authorization.type", "Bearer"), "Bearer") {
        check.copy(options, "bearer=bearer_token bearer=authorization.credentials");
        check.copy_files(options, "bearer=bearer_token_file bearer=authorization.credentials_file");
    }

    if !target.contains("://") && (check.has("bearer") || check.has("password")) {
        check.note("it has no scheme, so its login goes over plain HTTP, as the exporter's did");
    }

    let statuses = options.texts("valid_status_codes");
    http_expectations(check, options, &statuses);
    http_redirects(check, options, &statuses, is_https);
}

/// Converts the conditions that the `http` prober puts on the response. `statuses` are the accepted
/// status codes.
fn http_expectations(check: &mut EntryDraft, options: &Foreign, statuses: &[&str]) {
    let mut expect = EntryDraft::default();
    expect.list("status", statuses);

    // The exporter's options say when a probe fails, whereas a check says when it succeeds. So
    // `fail_if_body_not_matches_regexp` becomes `matches`, and `fail_if_body_matches_regexp`
    // becomes `not_matches`.
    for (ours, theirs) in [("matches", "not_matches"), ("not_matches", "matches")] {
        // Early releases of the exporter spell these keys without `body_`.
        let both =
            ["body_", ""].map(|infix| options.texts(&format!("fail_if_{infix}{theirs}_regexp")));
        expect.list(ours, &both.concat());
    }

    // The exporter matches headers against regexes, but a check can only search each header for one
    // fixed substring. So convert only the rules whose regex is a plain substring.
    let mut headers = EntryDraft::default();
    for rule in options.items("fail_if_header_not_matches") {
        let name = rule.text("header");
        let regex = rule.text("regexp");
        let text = regex.trim_start_matches(".*").trim_end_matches(".*");
        let is_substring = !text.is_empty() && !text.contains(|c| "\\.+*?()|[]{}^$".contains(c));
        if is_substring && !headers.has(name) && !rule.is_on("allow_missing") {
            headers.text(name, text);
        } else {
            check.note_lost_condition(&format!("header {name} matches {regex}"));
        }
    }
    check.nest("expect", expect.nest("headers", &mut headers));

    let versions = options.texts("valid_http_versions");
    if !versions.is_empty() && !versions.contains(&"HTTP/1.1") {
        check.note_lost_condition(&format!("valid_http_versions: {}", versions.join(", ")));
    } else if !versions.is_empty() {
        check.note_lost("valid_http_versions; it asks in HTTP/1.1, and accepts HTTP/1.0 too");
    }
}

/// Sets the number of redirects that the check follows. `statuses` are the accepted status codes,
/// and `is_https` says whether the target's URL uses HTTPS.
fn http_redirects(check: &mut EntryDraft, options: &Foreign, statuses: &[&str], is_https: bool) {
    if options.is_off("follow_redirects") || options.is_on("no_follow_redirects") {
        check.number("redirects", Some(0));
    }

    // `fail_if_not_ssl` requires that the final response comes over HTTPS, and `fail_if_ssl` that
    // it comes over plain HTTP. A check meets the requirement if its own URL has that scheme
    // (`url_complies`) and it follows no redirects.
    //
    // At this point, the key `redirects` is either 0 or not set. So `check.has("redirects")` means
    // that redirects are off.
    for (key, url_complies) in [("fail_if_not_ssl", is_https), ("fail_if_ssl", !is_https)] {
        let is_guaranteed = url_complies && check.has("redirects");
        if !options.is_on(key) || is_guaranteed {
            continue;
        }

        // A redirect could lead to the scheme that the option `key` forbids, so turn redirects off.
        // That enforces the option only if both of these hold:
        // - The check's own URL has the required scheme.
        // - The check accepts no 3xx status. Otherwise the redirect response itself would count as
        //   up.
        let accepts_redirect = statuses.iter().any(|status| status.starts_with('3'));
        if url_complies && !accepts_redirect {
            check.number("redirects", Some(0));
            check.note(&format!("it follows no redirect, which is how it keeps to `{key}`"));
        } else {
            check.note_lost_condition(key);
        }
    }

    // Unless redirects were turned off above, follow as many as the exporter does.
    if !check.has("redirects") {
        check.number("redirects", Some(REDIRECTS));
        if statuses.iter().any(|status| status.starts_with("30")) {
            check.note(
                "more than 10 redirects are down; the exporter judged the status of the last",
            );
        }
    }
}

/// Converts the options of the `tcp` prober. The prober's `query_response` is a dialogue of several
/// steps, but a check sends and receives only once. So only the first `expect`, and the lines that
/// are sent before it, are converted.
fn tcp(check: &mut EntryDraft, options: &Foreign) {
    let mut send = String::new();
    let mut expect = EntryDraft::default();
    let mut steps = options.items("query_response");

    // Recognize the three steps with which a module upgrades a PostgreSQL connection to TLS.
    if let [request, reply, upgrade, rest @ ..] = steps
        && upgrade.has("starttls")
        && request.items("send").iter().any(|part| part.key == BINARY && part.value == SSL_REQUEST)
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
            check.note_lost_evidence(&format!("the step with `{key}` of its dialogue"));
        }

        // Convert the dialogue only up to its first `expect`. Report any later `expect` as not
        // converted, and drop any later `send`.
        let has_expectation = expect.has("matches");
        if !regex.is_empty() && has_expectation {
            check.note_lost_condition(&format!("expect: {regex}"));
        } else if !regex.is_empty() {
            // The exporter matches each line separately, so use multi-line mode.
            expect.text("matches", &format!("(?mR){regex}"));
        } else if !line.is_empty() && !has_expectation {
            send.extend([line, "\n"]);
        }
    }

    check.switch("tls", options.is_on("tls")).text("send", &send).nest("expect", &mut expect);
    // The exporter does not use `tls_config` without TLS, so there is nothing to report.
    if !check.has("tls") && !check.has("starttls") {
        options.ignore("tls_config");
    }
}

/// Converts the options of the `dns` prober, whose target is the name server.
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
        codes => _ = dns.note_lost_condition(&format!("valid_rcodes: {}", codes.join(", "))),
    }

    // A check has no setting for these options, and always uses the value `usual`. If the module
    // sets another value, report it as not converted.
    for (key, usual) in
        [("transport_protocol", "udp"), ("query_class", "IN"), ("recursion_desired", "true")]
    {
        if !is_among(options.text_or(key, usual), usual) {
            dns.note_lost_condition(&format!("{key}: {}", options.text(key)));
        }
    }

    // The exporter's `validate_*_rrs` rules cannot be converted. Their regexes match a whole DNS
    // record in zone file syntax, including its name, TTL and class.
    for section in ["answer", "authority", "additional"] {
        for rule in options.items(&format!("validate_{section}_rrs")) {
            for regex in &rule.children {
                dns.note_lost_condition(&format!("{section}: {} {}", rule.key, regex.value));
            }
        }
    }

    check.nest("dns", &mut dns);
}

/// Converts the module's `tls_config`.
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
        check.note_lost_condition("min_version: TLS13");
    }
}
