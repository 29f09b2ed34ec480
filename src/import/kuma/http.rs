//! Converts the request of an HTTP monitor, as server/model/monitor.js makes it with axios 0.x.

use quorate_monitor::settings::escape::Syntax;

use super::{Tables, response};
use crate::draft::{EntryDraft, address};
use crate::foreign::{Foreign, is_among};

/// What uptime-kuma accepts, in its order of preference. `*/*` stands for its list of image formats.
const ACCEPT: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
const FORM: &str = "application/x-www-form-urlencoded";
/// The headers that a check also sends to another origin.
const FORWARDED: &str = "accept accept-language cache-control content-type user-agent";
const REDIRECTS_MAX: u64 = 20;

pub(super) fn convert(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    check.url("http", monitor.text("url").trim());
    let own = Foreign::parse(monitor.text("headers")).unwrap_or_else(|_| {
        check.lose_evidence("its headers, which are not JSON");
        Foreign::default()
    });
    let header = |name| own.children.iter().rfind(|it| is_among(&it.key, name));
    let content_type = body(check, monitor, header("content-type").map_or("", |it| &it.value));
    let method = monitor.text_or("method", "GET").trim().to_ascii_uppercase();
    check.text("method", if method == "GET" && !check.has("body") { "" } else { &method });

    // A login in the URL overrides the header, and the header overrides the monitor's login.
    let has_url_login = check.has("user") || check.has("password");
    let mut headers = EntryDraft::default();
    for (name, default) in [("Accept", ACCEPT), ("Content-Type", content_type)] {
        headers.text(name, if header(name).is_none() { default } else { "" });
    }
    for Foreign { key, value, .. } in &own.children {
        if value.is_empty() {
            headers.lose(&format!("the header `{key}`, which is empty or not text"));
        } else if !(is_among(key, "content-length transfer-encoding")
            || has_url_login && is_among(key, "authorization"))
        {
            headers.text(key, value);
        }
    }
    check.nest("headers", &mut headers);
    match monitor.text("auth_method") {
        "" | "basic" | "bearer" if has_url_login || header("authorization").is_some() => {
            &mut *check
        }
        // Early releases have no such column, and only basic authentication.
        "" if monitor.has("auth_method") => &mut *check,
        "" | "basic" => check.copy(monitor, "user=basic_auth_user password=basic_auth_pass"),
        "bearer" => check.copy(monitor, "bearer=bearer_token"),
        "mtls" => check.copy(monitor, "client_cert=tls_cert client_key=tls_key"),
        other => check.lose_evidence(&format!("the authentication with {other}")),
    };
    check.nest("expect", &mut response::expectation(monitor));

    let redirects = monitor.number("maxredirects");
    check.number("redirects", redirects.map(|most| most.min(REDIRECTS_MAX)));
    if redirects > Some(REDIRECTS_MAX) {
        check.note(&format!("it now follows at most {REDIRECTS_MAX} redirects"));
    }
    let has_login = ["user", "password", "bearer"].iter().any(|key| check.has(key));
    let has_private_header = own.children.iter().any(|it| !is_among(&it.key, FORWARDED));
    if redirects != Some(0) && (has_login || has_private_header) {
        check.note(
            "its login and headers no longer follow a redirect to another scheme, host or port",
        );
    }
    tls(check, monitor, tables, header("host").map_or("", |it| &it.value));
    if monitor.is_on("cache_bust") {
        check.lose_evidence("the random parameter that bypasses caches");
    }
    proxy(check, monitor, tables);
    check.copy(monitor, "family=ip_family");
}

/// Sets the body, and returns its default Content-Type. `declared` is the monitor's own.
fn body(check: &mut EntryDraft, monitor: &Foreign, declared: &str) -> &'static str {
    let text = monitor.text("body");
    if text.trim().is_empty() {
        return "";
    }
    check.text("body", text);
    match monitor.text("http_body_encoding") {
        "xml" => return "text/xml; charset=utf-8",
        "form" => return FORM,
        _ => {}
    }
    // axios encodes an object as its Content-Type asks (`transformRequest`).
    let is_form = declared.contains(FORM);
    match Foreign::json(text) {
        None => _ = check.lose_evidence("a valid JSON body, without which its monitor is down"),
        Some(json) if is_form && json.children.is_empty() => _ = check.text("body", &json.value),
        Some(json) if is_form && json.children.iter().all(|it| it.children.is_empty()) => {
            let mut form = url::form_urlencoded::Serializer::new(String::new());
            form.extend_pairs(json.children.iter().map(|it| (&it.key, &it.value)));
            check.text("body", &form.finish());
        }
        Some(_) if is_form || declared.contains("multipart/form-data") => {
            check.lose_evidence("the encoding of its JSON body as a form");
        }
        Some(_) => {}
    }
    "application/json"
}

/// The options also apply to an `http` URL that redirects to `https`.
fn tls(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>, host_header: &str) {
    // Node.js takes the server's name from that header (`calculateServerName` in _http_agent.js).
    if monitor.text("url").trim().to_ascii_lowercase().starts_with("https")
        && let Ok(named) = url::Url::parse(&format!("https://{host_header}"))
    {
        check.text("sni", named.domain().unwrap_or_default());
    }
    if check.switch("insecure", monitor.is_on("ignore_tls")).has("insecure") {
        return;
    }
    if monitor.text("auth_method") == "mtls" {
        check.copy(monitor, "ca=tls_ca");
    }
    if monitor.is_on("expiry_notification") {
        tables.certificate_days.watch_certificate(check);
    }
}

fn proxy(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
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
}
