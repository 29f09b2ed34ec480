//! Converts the request of an HTTP monitor of uptime-kuma. The check mirrors how
//! server/model/monitor.js sends the request with axios 0.x.

use quorate_monitor::settings::escape::Syntax;

use super::{Tables, response};
use crate::draft::{EntryDraft, address};
use crate::foreign::{Foreign, is_among};

/// The `Accept` header that uptime-kuma sends, except that `*/*` replaces its list of image
/// formats.
const ACCEPT: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
const FORM: &str = "application/x-www-form-urlencoded";
/// The headers that a check still sends after a redirect to another origin.
const FORWARDED: &str = "accept accept-language cache-control content-type user-agent";
/// The maximum number of redirects that a check can follow.
const REDIRECTS_MAX: u64 = 20;

/// Fills `check` with the request that `monitor` sends, and with what it expects of the response.
pub(super) fn convert(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    check.url("http", monitor.text("url").trim());
    let custom_headers = Foreign::parse(monitor.text("headers")).unwrap_or_else(|_| {
        check.note_lost_evidence("its headers, which are not JSON");
        Foreign::default()
    });
    let custom_headers = &custom_headers.children[..];

    let declared_type = header_value(custom_headers, "content-type").unwrap_or("");
    let content_type = body(check, monitor, declared_type);

    // Leave the key `method` unset for a GET request without a body, because that is a check's
    // default. `check.text` sets nothing if it is given an empty value.
    let method = monitor.text_or("method", "GET").trim().to_ascii_uppercase();
    check.text("method", if method == "GET" && !check.has("body") { "" } else { &method });

    // Credentials in the URL override an `Authorization` header, which in turn overrides the
    // monitor's login settings.
    let has_url_login = check.has("user") || check.has("password");
    let is_login_overridden =
        has_url_login || header_value(custom_headers, "authorization").is_some();
    check.nest("headers", &mut request_headers(custom_headers, content_type, has_url_login));
    authentication(check, monitor, is_login_overridden);

    check.nest("expect", &mut response::expectation(monitor));
    redirects(check, monitor, custom_headers);
    tls(check, monitor, tables, header_value(custom_headers, "host").unwrap_or(""));
    if monitor.is_on("cache_bust") {
        check.note_lost_evidence("the random parameter that bypasses caches");
    }
    proxy(check, monitor, tables);
    check.copy(monitor, "family=ip_family");
}

/// Returns the value of the last header that is called `name`, ignoring case.
fn header_value<'a>(headers: &'a [Foreign], name: &str) -> Option<&'a str> {
    let header = headers.iter().rfind(|it| is_among(&it.key, name))?;
    Some(header.value.as_str())
}

/// Returns the monitor's `custom` headers, plus the default headers that they do not replace.
fn request_headers(custom: &[Foreign], content_type: &str, has_url_login: bool) -> EntryDraft {
    let mut headers = EntryDraft::default();
    for (name, default) in [("Accept", ACCEPT), ("Content-Type", content_type)] {
        if header_value(custom, name).is_none() {
            headers.text(name, default);
        }
    }

    for Foreign { key, value, .. } in custom {
        let is_set_by_client = is_among(key, "content-length transfer-encoding");
        let is_overridden = has_url_login && is_among(key, "authorization");
        if value.is_empty() {
            headers.note_lost(&format!("the header `{key}`, which is empty or not text"));
        } else if !is_set_by_client && !is_overridden {
            headers.text(key, value);
        }
    }
    headers
}

/// Converts the monitor's login settings. `is_overridden` is true if the URL or a header already
/// has credentials. Those take precedence over the monitor's password or bearer token.
fn authentication(check: &mut EntryDraft, monitor: &Foreign, is_overridden: bool) {
    match monitor.text("auth_method") {
        "" | "basic" | "bearer" if is_overridden => {}
        // If the column `auth_method` exists but is empty, there is no authentication. If the
        // column is missing, the data is from an early release of uptime-kuma, which supports only
        // basic authentication.
        "" if monitor.has("auth_method") => {}
        "" | "basic" => {
            check.copy(monitor, "user=basic_auth_user password=basic_auth_pass");
        }
        "bearer" => {
            check.copy(monitor, "bearer=bearer_token");
        }
        "mtls" => {
            check.copy(monitor, "client_cert=tls_cert client_key=tls_key");
        }
        other => {
            check.note_lost_evidence(&format!("the authentication with {other}"));
        }
    }
}

/// Converts the limit on redirects, and adds notes on how redirects work differently. The notes
/// depend on the credentials in `check`, so call this after `authentication`.
fn redirects(check: &mut EntryDraft, monitor: &Foreign, custom_headers: &[Foreign]) {
    let limit = monitor.number("maxredirects");
    check.number("redirects", limit.map(|limit| limit.min(REDIRECTS_MAX)));
    if limit.is_some_and(|limit| limit > REDIRECTS_MAX) {
        check.note(&format!("it now follows at most {REDIRECTS_MAX} redirects"));
    }

    let follows_redirects = limit != Some(0);
    let has_login = ["user", "password", "bearer"].iter().any(|key| check.has(key));
    let has_private_header = custom_headers.iter().any(|it| !is_among(&it.key, FORWARDED));
    if follows_redirects && (has_login || has_private_header) {
        check.note(
            "its login and headers no longer follow a redirect to another scheme, host or port",
        );
    }
}

/// Sets the request body, and returns the default `Content-Type` for it. `declared` is the
/// `Content-Type` header that the monitor sets, if any.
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

    // uptime-kuma sends requests with axios. If the monitor's `Content-Type` header says that the
    // body is a form, axios converts the JSON body into a form (`transformRequest`).
    let is_form = declared.contains(FORM);
    match Foreign::json(text) {
        None => {
            _ = check.note_lost_evidence("a valid JSON body, without which its monitor is down")
        }
        // The body is sent as a form, but is a single JSON value, such as a string. Send that value
        // without its quotes.
        Some(json) if is_form && json.children.is_empty() => _ = check.text("body", &json.value),
        // A flat JSON object becomes `KEY=VALUE&KEY=VALUE`.
        Some(json) if is_form && json.children.iter().all(|it| it.children.is_empty()) => {
            let mut form = url::form_urlencoded::Serializer::new(String::new());
            form.extend_pairs(json.children.iter().map(|it| (&it.key, &it.value)));
            check.text("body", &form.finish());
        }
        Some(_) if is_form || declared.contains("multipart/form-data") => {
            check.note_lost_evidence("the encoding of its JSON body as a form");
        }
        Some(_) => {}
    }
    "application/json"
}

/// Converts the TLS options. They also apply to an `http` URL, because it may redirect to `https`.
fn tls(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>, host_header: &str) {
    // Node.js takes the TLS server name from the `Host` header (`calculateServerName` in
    // `_http_agent.js`).
    if monitor.text("url").trim().to_ascii_lowercase().starts_with("https")
        && let Ok(named) = url::Url::parse(&format!("https://{host_header}"))
    {
        check.text("sni", named.domain().unwrap_or_default());
    }

    check.switch("insecure", monitor.is_on("ignore_tls"));
    if check.has("insecure") {
        return;
    }

    if monitor.text("auth_method") == "mtls" {
        check.copy(monitor, "ca=tls_ca");
    }
    if monitor.is_on("expiry_notification") {
        tables.certificate_days.watch_certificate(check);
    }
}

/// Sets the URL of the monitor's proxy, if the monitor has a proxy and that proxy is active.
fn proxy(check: &mut EntryDraft, monitor: &Foreign, tables: &Tables<'_>) {
    match tables.proxies.row(monitor.text("proxy_id")) {
        Some(proxy) if proxy.is_off("active") => {}
        Some(proxy) => {
            let user = Syntax::Url.escape(proxy.text("username"));
            let password = Syntax::Url.escape(proxy.text("password"));
            let login =
                if proxy.is_on("auth") { format!("{user}:{password}@") } else { String::new() };
            let server = address(proxy.text("host"), proxy.text("port"));
            check.text("proxy", &format!("{}://{login}{server}", proxy.text("protocol")));
        }
        None if monitor.text("proxy_id").is_empty() => {}
        None => _ = check.note_lost_evidence("its proxy, which is not in the file"),
    }
}
