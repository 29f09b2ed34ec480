//! The `http` probe. It sends a request, follows redirects, and checks the last response against
//! `expect`.

use base64ct::{Base64, Encoding};
use quorate_settings::masks;

use super::ProbeFinding;
use super::evidence::Evidence;
use super::redirects::{RedirectChain, bare_host};
use crate::client::body::BodyNeed;
use crate::client::http::{Exchange, HttpRequest, HttpResponse};
use crate::client::proxy::{self, Proxy};
use crate::client::stream::ConnectionTrace;
use crate::client::{Client, ClientError, FailedAttempt, charset};
use crate::settings::expect::Expectation;
use crate::settings::probes::HttpProbe;
use crate::settings::secret::{Login, Secret};
use crate::settings::url::Url;
use crate::settings::value_test::{Pattern, ValueTest};

/// The start of the warning that the final response has come from another host. The final address
/// follows it.
pub const OTHER_HOST: &str = "it redirects to another host: ";

/// The name of the metric that records the duration of each phase of the probe.
const PHASES: &str = "probe_http_duration_seconds";
/// The number of transcript lines that describe the first request and its response, before any
/// redirect.
const FIRST_EXCHANGE_LINES: usize = 3;

pub(super) fn probe(
    client: Client<'_>,
    settings: &HttpProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let body = settings.body.as_ref().map(|body| client.context.contents(body)).transpose();
    let body = body.map_err(ClientError::local)?.unwrap_or_default();
    let headers = headers(client, settings, &body, evidence).map_err(ClientError::local)?;

    // Register the body, the URL's query and the proxy credentials for redaction.
    evidence.hide_words(&body);
    let (_path, query) = settings.url.path.split_once('?').unwrap_or_default();
    evidence.hide_words(query);
    if let Some(proxy) = Proxy::of(client, &headers)? {
        proxy.password().iter().chain(&proxy.authorization).for_each(|it| evidence.hide(it));
    }

    let mut chain = RedirectChain::new(
        &settings.method,
        &settings.url,
        headers,
        body.as_bytes(),
        client.transport,
    );
    evidence.transcript.push(format!("> {} {}", settings.method, settings.url.without_query()));
    // Each round sends one request. `redirects` is the number of redirects followed so far.
    for redirects in 0..=settings.redirects {
        evidence.measure("probe_http_redirects", redirects as f64);
        let now_s = client.context.now().0 / 1000;
        let method = chain.method;
        let url = &chain.url;
        // A response may repeat a key from the path of any request in the chain.
        masks::keys_in_path(&url.path).into_iter().for_each(|key| evidence.hide(&url.path[key]));
        let headers = &chain.headers(now_s);
        let request = HttpRequest { method, url, headers, body: chain.body };

        let hop_client = Client { transport: &chain.transport, ..client };
        let mut exchange = match begin(hop_client, &request, &settings.url, evidence) {
            Ok(exchange) => exchange,
            Err(error) if redirects == 0 => return Err(error),
            Err(error) => return Err(after_redirect(error, evidence)),
        };

        // The response is final if it is not a redirect, or if the check follows no redirects.
        let next = if settings.redirects > 0 { location(url, &exchange.response) } else { None };
        let Some(next) = next else {
            return evaluate_final(client, settings, &chain, headers, &mut exchange, evidence);
        };

        // Close the connection, and prepare the next request.
        let response = std::mem::take(&mut exchange.response);
        drop(exchange);
        chain.follow(&response, next?, now_s)?;

        // Keep the transcript of a long redirect chain short: it shows only the first exchange and
        // the latest request.
        evidence.transcript.truncate(FIRST_EXCHANGE_LINES);
        let shown = evidence.quote(chain.url.without_query().as_bytes());
        evidence.transcript.push(format!("> {} {shown}", chain.method));
    }

    let endless = ClientError::remote(format!("more than {} redirects", settings.redirects));
    Err(chain.cookies.overflow().unwrap_or(endless))
}

/// Adds "after a redirect" to the message of `error`. The message is also redacted, because it may
/// contain a host name that came from the target's response.
fn after_redirect(error: ClientError, evidence: &Evidence<'_>) -> ClientError {
    let quoted = evidence.quote(error.message.as_bytes());
    ClientError { message: format!("after a redirect: {quoted}"), attempt: None, ..error }
}

/// Reads the body of the final response, and checks the response against `expect`. `sent_headers`
/// are the headers of the last request.
fn evaluate_final(
    client: Client<'_>,
    settings: &HttpProbe,
    chain: &RedirectChain<'_>,
    sent_headers: &[(String, String)],
    exchange: &mut Exchange<'_>,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    // Redact cookies, because they may be session tokens. Skip short values, which would match
    // everywhere.
    chain.cookies.values().filter(|it| it.len() >= 8).for_each(|it| evidence.hide(it));

    read_answer(exchange, evidence);
    if is_unrequested_part(sent_headers, &exchange.response) {
        evidence.unread.get_or_insert(ClientError::limit(
            "the server sent only a part of the body (status 206)",
            "have it send all, or ask for a part with the header `Range`",
        ));
    }

    if settings.stays_on_host && chain.has_left_host() {
        let address = evidence.quote(chain.url.without_query().as_bytes());
        evidence.warn(format!("{OTHER_HOST}{address}"));
    }

    let response = std::mem::take(&mut exchange.response);
    let status = response.status;
    let own_limit = unmet_login(client, settings, &response).or(chain.cookies.overflow());
    let mut error = match check_response(&chain.url, response, evidence) {
        Ok(reason) => return Ok(reason),
        Err(error) => error,
    };

    // If access is denied after a redirect has removed the credentials from the request, say so in
    // the error message.
    if chain.has_dropped_credentials && matches!(status, 401 | 403) {
        error.message += "; credentials do not follow a redirect to another origin, \
                          so probe the final URL";
        return Err(error);
    }

    // The response has failed a condition. quorate itself may be the cause, if it could not log in
    // or had to drop a cookie (`own_limit`). Report that instead of blaming the target. A 5xx
    // status, however, is always the target's fault.
    if let Some(own_limit) = own_limit
        && status < 500
        && evidence.is_refuted
    {
        return Err(own_limit);
    }
    Err(error)
}

/// Returns an error if `response` demands an authentication that this probe cannot provide. Such a
/// response says nothing about the health of the target.
fn unmet_login(
    client: Client<'_>,
    probe: &HttpProbe,
    response: &HttpResponse,
) -> Option<ClientError> {
    if response.status == 407 && client.transport.proxy.is_some() {
        return Some(proxy::refused_login());
    }
    if response.status != 401 || probe.basic.is_none() {
        return None;
    }

    // The check has a password, but quorate can send it only with the scheme `basic`. Report an
    // error if the server offers `digest`, `ntlm` or `negotiate`, and does not offer `basic`.
    let challenges = response.list("www-authenticate");
    let offers = |scheme: &str| challenges.iter().any(|it| it.split(' ').next() == Some(scheme));
    let scheme = ["digest", "ntlm", "negotiate"].into_iter().find(|it| offers(it))?;
    if offers("basic") {
        return None;
    }

    let what = format!("the server needs {scheme} authentication, which quorate lacks");
    Some(ClientError::limit(what, "expect status 401, or use a `command`"))
}

/// Builds the request headers, and registers the secrets among them for redaction.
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

    // Guess the type of the body, unless the check configures one.
    let has_content_type =
        headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    if !body.is_empty() && !has_content_type {
        let is_json = body.trim_start().starts_with(['{', '[']);
        let kind = if is_json { "application/json" } else { "application/x-www-form-urlencoded" };
        headers.push(("Content-Type".into(), kind.into()));
    }
    Ok(headers)
}

/// Sends `request`, reads the head of the response, and records the measurements. `first` is the
/// URL before any redirect.
fn begin<'a>(
    client: Client<'a>,
    request: &HttpRequest<'_>,
    first: &Url,
    evidence: &mut Evidence<'_>,
) -> Result<Exchange<'a>, ClientError> {
    let mut trace = ConnectionTrace::default();
    let exchange = Exchange::begin(client, request, client.deadline, &mut trace);

    // Each request of a redirect chain looks up its own name. An attempt to connect shows that the
    // lookup has succeeded, and so does an established connection, which `connection` records.
    evidence.is_resolved =
        exchange.as_ref().is_err_and(|error| error.attempt == Some(FailedAttempt::Connect));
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
    // With a proxy, a 5xx status does not count as an answer of the target. The proxy may have sent
    // that status because it cannot reach the target.
    evidence.has_answer |= client.transport.proxy.is_none() || response.status < 500;
    evidence.is_refused = matches!(response.status, 401 | 403 | 429);
    evidence.phase(PHASES, "processing", response.processing);

    let length = response.header("content-length").and_then(|text| text.parse::<u64>().ok());
    evidence.measure("probe_http_content_length", length.map_or(-1.0, |length| length as f64));
    evidence.measure("probe_http_version", if response.minor_version == 0 { 1.0 } else { 1.1 });
    evidence.transcript.push(format!("< HTTP/1.{} {}", response.minor_version, response.status));

    let other_host =
        if request.url.host == first.host { None } else { Some(request.url.host.as_str()) };
    // By default, the certificate of another site, such as a login service, is not the check's concern.
    let is_own_site = bare_host(&request.url.host) == bare_host(&first.host);
    if is_own_site || !evidence.probe.has_implied_expiry() {
        evidence.check_expiry(&trace, other_host, client.context.now())?;
    }
    Ok(exchange)
}

/// Reads as much of the body as the conditions need, and stores its text in `evidence.answer`. Sets
/// `evidence.unread` if the text is not reliable enough for the conditions.
fn read_answer(exchange: &mut Exchange<'_>, evidence: &mut Evidence<'_>) {
    let expect = &evidence.probe.expect;
    let is_whole = expect.needs_whole_body();
    exchange.read_body(if is_whole { BodyNeed::Whole } else { BodyNeed::Texts(&expect.body) });

    let response = &mut exchange.response;
    evidence.queued = response.queued;
    evidence.phase(PHASES, "transfer", response.transfer);
    evidence.measure("probe_http_uncompressed_body_length", response.body.len() as f64);
    evidence.answer = std::mem::take(&mut response.body);
    evidence.unread = response.unread.take();
    if !expect.reads_body() {
        return;
    }

    let text = charset::decode(std::mem::take(&mut evidence.answer), &response.media_type());
    evidence.answer = text.utf8;

    let advice = match &text.doubt {
        Some(doubt) if doubt.affects_ascii => {
            "have the server name the true charset in `Content-Type`"
        }
        Some(_) | None => {
            "search for ASCII text, or have the server name the true charset in `Content-Type`"
        }
    };
    if let Some(doubt) = text.doubt
        && (doubt.affects_ascii || depends_on_charset(expect, &evidence.answer))
    {
        evidence.unread.get_or_insert(ClientError::limit(doubt.cause, advice));
    }

    // In a single-byte charset, a wrong label causes no decoding error. It shows if the charset
    // cannot express a forbidden text, which would then be absent from any page.
    let is_inexpressible = |forbidden: &str| {
        let (_, _, has_unmappable) = text.encoding.encode(forbidden);
        has_unmappable
    };
    if expect.absent.iter().any(|it| is_inexpressible(it))
        || expect.not_matches.iter().any(|it| is_inexpressible(&it.to_string()))
    {
        let cause = "the declared charset lacks a character in `absent` or `not_matches`";
        evidence.unread.get_or_insert(ClientError::limit(cause, advice));
    }

    // A garbled body never contains the text that is searched for. That would wrongly satisfy a
    // check that forbids a text, or a check with `invert`. Report an error for such checks instead.
    let excludes_text = !expect.absent.is_empty() || !expect.not_matches.is_empty();
    if text.is_garbled && (excludes_text || evidence.probe.is_inverted) {
        evidence.unread.get_or_insert(ClientError::local(
            "the body is not text; have the server declare its true compression, charset and type",
        ));
    }
}

/// Returns whether the result of `expect` could be different if the characters outside ASCII in the
/// body, `answer`, were decoded wrongly. A required text that has been found is not in doubt.
fn depends_on_charset(expect: &Expectation, answer: &[u8]) -> bool {
    let answer = String::from_utf8_lossy(answer);
    expect.body.iter().any(|text| !text.is_ascii() && !answer.contains(text))
        || expect.absent.iter().any(|text| !text.is_ascii())
        || expect.matches.iter().chain(&expect.not_matches).any(is_pattern_beyond_ascii)
        || expect
            .json
            .iter()
            .any(|(pointer, test)| !pointer.is_ascii() || is_test_beyond_ascii(test))
}

/// Returns whether `pattern` may name a character outside ASCII, literally or by its number.
fn is_pattern_beyond_ascii(pattern: &Pattern) -> bool {
    let source = pattern.to_string();
    !source.is_ascii() || ["\\x", "\\u", "\\U"].iter().any(|escape| source.contains(escape))
}

/// Returns whether a condition of `test` may name a character outside ASCII.
fn is_test_beyond_ascii(test: &ValueTest) -> bool {
    test.is.iter().chain(&test.not).chain(&test.contains).any(|text| !text.is_ascii())
        || test.matches.iter().chain(&test.not_matches).any(is_pattern_beyond_ascii)
}

/// Returns whether `response` contains only a part of the body (RFC 9110, sections 14.4 and
/// 15.3.7), although the request `headers` did not ask for a range.
fn is_unrequested_part(headers: &[(String, String)], response: &HttpResponse) -> bool {
    response.status == 206
        && !response.header("content-range").is_some_and(is_whole_range)
        && !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("range"))
}

/// Returns whether the value of a `Content-Range` header covers the whole body, as `bytes 0-99/100`
/// does.
fn is_whole_range(value: &str) -> bool {
    let Some(range) = value.strip_prefix("bytes 0-") else { return false };
    let Some((last, length)) = range.split_once('/') else { return false };
    match (last.parse::<u64>(), length.parse::<u64>()) {
        (Ok(last), Ok(length)) => length.checked_sub(1) == Some(last),
        _ => false,
    }
}

/// Returns the URL to which `response` redirects, or `None` if it is not a redirect. The inner
/// result is an error if the redirect is invalid.
fn location(url: &Url, response: &HttpResponse) -> Option<Result<Url, ClientError>> {
    if !matches!(response.status, 301..=303 | 307 | 308) {
        return None;
    }

    let invalid = |why| ClientError::remote(format!("the URL of a redirect is not valid: {why}"));
    let next = response.header("location")?;
    // Browsers also reject conflicting `Location` headers (Fetch Standard, "location URL").
    if response.all("location").any(|other| other != next) {
        return Some(Err(ClientError::remote("the redirect has several different locations")));
    }
    Some(url.join(next).map_err(invalid))
}

/// Checks the final response against `expect`: its status, redirect target, headers and body.
fn check_response(url: &Url, response: HttpResponse, evidence: &mut Evidence<'_>) -> ProbeFinding {
    let expect = &evidence.probe.expect;
    let status = response.status;

    // By default, a 2xx status is expected, or a 3xx status if the check expects a redirect.
    let default = [if expect.redirect.is_some() { (300, 399) } else { (200, 299) }];
    let accepted = if expect.status.is_empty() { &default[..] } else { &expect.status };
    if !accepted.iter().any(|(first, last)| (first..=last).contains(&&status)) {
        let show = |(first, last): &(u16, u16)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        let accepted: Vec<_> = accepted.iter().map(show).collect();
        return Err(evidence
            .unexpected_response(format!("status {status}, expected {}", accepted.join(", "))));
    }

    // A `body_error` with `is_limit` means that the headers were too long to read. Its message says
    // so, and needs no prefix.
    if let Some(error) = response.body_error {
        if error.is_limit {
            return Err(error);
        }
        return Err(ClientError { message: format!("incomplete body: {error}"), ..error });
    }

    if let Some(wanted) = &expect.redirect {
        let Some(next) = location(url, &response).transpose()? else {
            return Err(evidence.unexpected_response(format!("status {status} without a redirect")));
        };
        // `wanted` may be a relative URL such as `/login`, so resolve it against `url`. If that
        // fails, compare it literally.
        let prefix = url.join(wanted).map_or_else(|_| wanted.clone(), |it| it.to_string());
        if !next.to_string().starts_with(&prefix) {
            let found = evidence.quote(next.without_query().as_bytes());
            return Err(
                evidence.unexpected_response(format!("it redirects to {found}, expected {wanted}"))
            );
        }
    }

    for (name, text) in &expect.headers {
        let mut found =
            response.headers.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
        if !found.any(|(_, value)| value.contains(text)) {
            return Err(evidence
                .unexpected_response(format!("the response has no header {name} with {text:?}")));
        }
    }

    evidence.check_answer()?;
    Ok(format!("status {status}"))
}
