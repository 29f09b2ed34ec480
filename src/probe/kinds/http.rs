//! The `http` probe: a request, its redirects, and the expectations of the last response.

use base64ct::{Base64, Encoding};
use quorate_config::settings::masks;

use super::ProbeFinding;
use super::evidence::Evidence;
use super::redirects::Visit;
use crate::client::body::BodyNeed;
use crate::client::charset;
use crate::client::http::{Exchange, HttpRequest, HttpResponse};
use crate::client::proxy::{self, Proxy};
use crate::client::stream::ConnectionTrace;
use crate::client::{Client, ClientError};
use crate::settings::probes::HttpProbe;
use crate::settings::secret::{Login, Secret};
use crate::settings::url::Url;

const PHASES: &str = "probe_http_duration_seconds";

pub(super) fn probe(
    client: Client<'_>,
    first: &HttpProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let body = first.body.as_ref().map(|body| client.context.contents(body)).transpose();
    let body = body.map_err(ClientError::local)?.unwrap_or_default();
    let headers = headers(client, first, &body, evidence).map_err(ClientError::local)?;
    evidence.hide_words(&body);
    evidence.hide_words(first.url.path.split_once('?').unwrap_or_default().1);
    if let Some(proxy) = Proxy::of(client, &headers)? {
        proxy.password().iter().chain(&proxy.authorization).for_each(|it| evidence.hide(it));
    }
    let mut visit =
        Visit::new(&first.method, &first.url, headers, body.as_bytes(), client.transport);
    evidence.transcript.push(format!("> {} {}", first.method, first.url.without_query()));
    for redirects in 0..=first.redirects {
        evidence.measure("probe_http_redirects", redirects as f64);
        let now_s = client.context.now().0 / 1000;
        let method = visit.method;
        let url = &visit.url;
        let headers = &visit.headers(now_s);
        let request = HttpRequest { method, url, headers, body: visit.body };
        let exchange =
            begin(Client { transport: &visit.transport, ..client }, &request, &first.url, evidence);
        let mut exchange = exchange.map_err(|error| match redirects {
            0 => error,
            // It may name a host that the target chose.
            _ => {
                let quoted = evidence.quote(error.message.as_bytes());
                ClientError {
                    message: format!("after a redirect: {quoted}"),
                    attempt: None,
                    ..error
                }
            }
        })?;
        let next = if first.redirects > 0 { location(url, &exchange.response) } else { None };
        let Some(next) = next else {
            // A cookie may be a session, and a short one would match everywhere.
            visit.cookies.values().filter(|it| it.len() >= 8).for_each(|it| evidence.hide(it));
            read_answer(&mut exchange, evidence);
            if is_unrequested_part(headers, &exchange.response) {
                evidence.unread.get_or_insert(ClientError::limit(
                    "the server sent only a part of the body (status 206)",
                    "have it send all, or ask for a part with the header `Range`",
                ));
            }
            let response = std::mem::take(&mut exchange.response);
            let is_withheld = visit.has_dropped_credentials && matches!(response.status, 401 | 403);
            let obstacle = unmet_login(client, first, &response).or(visit.cookies.overflow());
            let may_be_cause = response.status < 500 && !is_withheld;
            return check_response(url, response, evidence).map_err(|mut error| {
                if let Some(obstacle) = obstacle
                    && may_be_cause
                    && evidence.is_refuted
                {
                    return obstacle;
                }
                if is_withheld {
                    error.message += "; credentials do not follow a redirect to another origin, \
                                      so probe the final URL";
                }
                error
            });
        };
        let response = std::mem::take(&mut exchange.response);
        drop(exchange);
        visit.follow(&response, next?, now_s)?;
        // Of a long chain, the first request and the last are shown.
        evidence.transcript.truncate(3);
        let shown = evidence.quote(visit.url.without_query().as_bytes());
        evidence.transcript.push(format!("> {} {shown}", visit.method));
    }
    let endless = ClientError::remote(format!("more than {} redirects", first.redirects));
    Err(visit.cookies.overflow().unwrap_or(endless))
}

/// The error if `response` asks for a login that says nothing about the target's state.
fn unmet_login(
    client: Client<'_>,
    probe: &HttpProbe,
    response: &HttpResponse,
) -> Option<ClientError> {
    if response.status == 407 && client.transport.proxy.is_some() {
        return Some(proxy::refused_login());
    }
    (response.status == 401 && probe.basic.is_some()).then_some(())?;
    let challenges = response.list("www-authenticate");
    let offers = |scheme: &str| challenges.iter().any(|it| it.split(' ').next() == Some(scheme));
    let scheme = ["digest", "ntlm", "negotiate"].into_iter().find(|it| offers(it))?;
    let what = format!("the server needs {scheme} authentication, which quorate lacks");
    (!offers("basic")).then(|| ClientError::limit(what, "expect status 401, or use a `command`"))
}

fn headers(
    client: Client<'_>,
    probe: &HttpProbe,
    body: &str,
    evidence: &mut Evidence<'_>,
) -> Result<Vec<(String, String)>, String> {
    let mut headers = Vec::new();
    for (name, secret) in &probe.headers {
        let value = client.context.reveal(secret)?;
        if !masks::is_public_header(name) || matches!(secret, Secret::File(_)) {
            evidence.hide_words(&value);
        }
        headers.push((name.clone(), value));
    }
    if let Some(Login { user, password }) = &probe.basic {
        let password = client.context.reveal(password)?;
        let encoded = Base64::encode_string(format!("{user}:{password}").as_bytes());
        evidence.hide(&password);
        evidence.hide(&encoded);
        headers.push(("Authorization".into(), format!("Basic {encoded}")));
    }
    if let Some(token) = &probe.bearer {
        let token = client.context.reveal(token)?;
        evidence.hide(&token);
        headers.push(("Authorization".into(), format!("Bearer {token}")));
    }
    if !body.is_empty() && !headers.iter().any(|it| it.0.eq_ignore_ascii_case("content-type")) {
        let is_json = body.trim_start().starts_with(['{', '[']);
        let kind = if is_json { "application/json" } else { "application/x-www-form-urlencoded" };
        headers.push(("Content-Type".into(), kind.into()));
    }
    Ok(headers)
}

fn begin<'a>(
    client: Client<'a>,
    request: &HttpRequest<'_>,
    first: &Url,
    evidence: &mut Evidence<'_>,
) -> Result<Exchange<'a>, ClientError> {
    let mut trace = ConnectionTrace::default();
    let exchange = Exchange::begin(client, request, client.deadline, &mut trace);
    evidence.connection(&trace);
    evidence.measure("probe_http_ssl", trace.version.is_some().into());
    evidence.measure(
        "probe_http_status_code",
        exchange.as_ref().map_or(0, |it| it.response.status).into(),
    );
    evidence.phase(PHASES, "resolve", trace.resolve);
    evidence.phase(PHASES, "connect", trace.connect);
    evidence.phase(PHASES, "tls", trace.tls);
    let exchange = exchange?;
    let response = &exchange.response;
    // A proxy without a route to the target sends a status of its own.
    evidence.has_answer |= client.transport.proxy.is_none() || response.status < 500;
    evidence.is_refused = matches!(response.status, 401 | 403 | 429);
    evidence.phase(PHASES, "processing", response.processing);
    let length = response.header("content-length").and_then(|text| text.parse::<u64>().ok());
    evidence.measure("probe_http_content_length", length.map_or(-1.0, |length| length as f64));
    evidence.measure("probe_http_version", if response.minor_version == 0 { 1.0 } else { 1.1 });
    evidence.transcript.push(format!("< HTTP/1.{} {}", response.minor_version, response.status));
    let other_host = Some(&*request.url.host).filter(|host| *host != first.host);
    evidence.check_expiry(&trace, other_host, client.context.now())?;
    Ok(exchange)
}

/// Reads as much of the body as the conditions need, and makes its text the answer.
fn read_answer(exchange: &mut Exchange<'_>, evidence: &mut Evidence<'_>) {
    let expect = &evidence.probe.expect;
    let is_whole = expect.needs_whole_body();
    exchange.read_body(if is_whole { BodyNeed::Whole } else { BodyNeed::Texts(&expect.body) });
    let response = &mut exchange.response;
    evidence.queued = response.queued;
    evidence.phase(PHASES, "transfer", response.transfer);
    evidence.measure("probe_http_uncompressed_body_length", response.body.len() as f64);
    (evidence.answer, evidence.unread) =
        (std::mem::take(&mut response.body), response.unread.take());
    if !expect.reads_body() {
        return;
    }
    let text = charset::decode(std::mem::take(&mut evidence.answer), &response.media_type());
    evidence.answer = text.utf8;
    let is_uncertain = |character| text.uncertain_from.is_some_and(|from| character >= from);
    let has_pattern = expect.not_matches.iter().any(|it| it.to_string().contains(is_uncertain));
    // Browsers guess among many charsets where none is declared, and quorate tries only one.
    let may_miss_text = text.uncertain_from == Some(charset::BEYOND_GUESS) && {
        let answer = String::from_utf8_lossy(&evidence.answer);
        expect.body.iter().any(|it| it.contains(is_uncertain) && !answer.contains(it))
            || expect.matches.iter().any(|it| it.to_string().contains(is_uncertain))
    };
    if has_pattern
        || may_miss_text
        || is_uncertain('\0')
        || expect.absent.iter().any(|absent| absent.contains(is_uncertain))
    {
        evidence.unread.get_or_insert(ClientError::limit(
            "the body is in an unknown charset, or not in the declared one",
            "have the server declare one that browsers know",
        ));
    }
    let excludes_text = !expect.absent.is_empty() || !expect.not_matches.is_empty();
    if text.is_garbled && (excludes_text || evidence.probe.is_inverted) {
        evidence.unread.get_or_insert(ClientError::local(
            "the body is not text; have the server declare its true compression, charset and type",
        ));
    }
}

/// Whether it has only a part of the body (RFC 9110, sections 14.4 and 15.3.7), although the request
/// with these `headers` asked for all.
fn is_unrequested_part(headers: &[(String, String)], response: &HttpResponse) -> bool {
    let is_whole = || {
        let range = response.header("content-range")?.strip_prefix("bytes 0-")?;
        let (last, length) = range.split_once('/')?;
        Some(last.parse().ok() == Some(length.parse::<u64>().ok()?.checked_sub(1)?))
    };
    response.status == 206
        && is_whole() != Some(true)
        && !headers.iter().any(|it| it.0.eq_ignore_ascii_case("range"))
}

/// Where a response redirects to, if it does.
fn location(url: &Url, response: &HttpResponse) -> Option<Result<Url, ClientError>> {
    matches!(response.status, 301..=303 | 307 | 308).then_some(())?;
    let invalid = |why| ClientError::remote(format!("the URL of a redirect is not valid: {why}"));
    let next = response.header("location")?;
    // Browsers refuse these too (Fetch Standard, "location URL").
    if response.all("location").any(|other| other != next) {
        return Some(Err(ClientError::remote("the redirect has several different locations")));
    }
    Some(url.join(next).map_err(invalid))
}

fn check_response(url: &Url, response: HttpResponse, evidence: &mut Evidence<'_>) -> ProbeFinding {
    let expect = &evidence.probe.expect;
    let status = response.status;
    let default = [if expect.redirect.is_some() { (300, 399) } else { (200, 299) }];
    let good = if expect.status.is_empty() { &default[..] } else { &expect.status };
    if !good.iter().any(|(first, last)| (first..=last).contains(&&status)) {
        let show = |(first, last): &(u16, u16)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        let good: Vec<_> = good.iter().map(show).collect();
        return Err(evidence.refute(format!("status {status}, expected {}", good.join(", "))));
    }
    if let Some(error) = response.body_error {
        if error.is_limit {
            return Err(error);
        }
        return Err(ClientError { message: format!("incomplete body: {error}"), ..error });
    }
    if let Some(wanted) = &expect.redirect {
        let Some(next) = location(url, &response).transpose()? else {
            return Err(evidence.refute(format!("status {status} without a redirect")));
        };
        let prefix = url.join(wanted).map_or_else(|_| wanted.clone(), |it| it.to_string());
        if !next.to_string().starts_with(&prefix) {
            let found = evidence.quote(next.without_query().as_bytes());
            return Err(evidence.refute(format!("it redirects to {found}, expected {wanted}")));
        }
    }
    for (name, text) in &expect.headers {
        let mut found = response.headers.iter().filter(|it| it.0.eq_ignore_ascii_case(name));
        if !found.any(|(_, value)| value.contains(text)) {
            return Err(evidence.refute(format!("the response has no header {name} with {text:?}")));
        }
    }
    evidence.check_answer()?;
    Ok(format!("status {status}"))
}
