//! Looks up the registration of a domain with RDAP, the successor of WHOIS (RFC 9082, 9083).
//!
//! A lookup has two steps. First, find the domain's RDAP server in IANA's list (RFC 9224), unless
//! the check names a server. Second, ask that server for the registration.
//!
//! Registries limit the rate of requests. So the answers of both steps are cached, and each server
//! gets only one request at a time. The age of a cached answer decides how it is used:
//!
//! | the cached answer is | the lookup |
//! |---|---|
//! | fresh | returns it without a request |
//! | stale | asks the server, and returns the stale answer if it gets no new one |
//! | expired or missing | asks the server, and fails if it gets no answer |
//!
//! After an unusable response, the request is not repeated until a pause has passed.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use quorate_settings::time;
use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use serde_json::Value;

use super::Client;
use super::http::{self, HttpRequest, HttpResponse};
use crate::settings::url::Url;

/// The URL of IANA's list of RDAP servers.
const SERVER_LIST_URL: &str = "https://data.iana.org/rdap/dns.json";
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = HOUR.saturating_mul(24);

/// How long a cached answer is used. Both limits count from the time at which it was received.
#[derive(Clone, Copy)]
struct CacheLifetime {
    /// Up to this age, the answer is used without asking the server.
    fresh_for: Duration,
    /// Up to this age, the cached answer is used as a fallback if the server gives no new one.
    usable_for: Duration,
}

/// The cache lifetime of IANA's list of RDAP servers. It is the longest lifetime of any cached
/// answer.
const SERVER_LIST_LIFETIME: CacheLifetime =
    CacheLifetime { fresh_for: DAY, usable_for: DAY.saturating_mul(30) };
/// The cache lifetime of a domain registration that is far from expiry and has no alarming status.
const SETTLED_LIFETIME: CacheLifetime =
    CacheLifetime { fresh_for: HOUR.saturating_mul(6), usable_for: DAY };
/// The cache lifetime of an answer that may change soon, such as a registration that is about to
/// expire. The lifetime is short, so that a renewal is noticed quickly.
const UNSETTLED_LIFETIME: CacheLifetime = CacheLifetime { fresh_for: HOUR, usable_for: DAY };

/// The pause after an unusable response, unless the server requests a longer pause.
const PAUSE_MIN: Duration = Duration::from_mins(5);
/// The longest pause that a server can request.
const PAUSE_MAX: Duration = DAY;
/// The key in `RdapServer::pauses` for a pause that applies to the whole server.
const ALL_PATHS: &str = "";
const REDIRECTS_MAX: usize = 5;

/// The data that a registry publishes about a domain.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    /// When the registration expires, in seconds since 1970.
    pub expiry_s: Option<u64>,
    /// The domain's name in lower-case ASCII, if the registry provides it.
    name: Option<String>,
    /// The domain's statuses, in lower case and without spaces. In this form, RDAP's `client hold`
    /// equals the EPP name `clientHold`, which some servers use instead.
    statuses: Vec<String>,
}

impl Registration {
    /// Returns whether the domain has `status`, which must be given in lower case.
    pub(crate) fn has(&self, status: &str) -> bool {
        self.statuses.contains(&status.replace(' ', ""))
    }
}

/// The RDAP answers that this node has received. All checks share this cache.
#[derive(Debug, Default)]
pub(super) struct RdapCache {
    /// The state of each server, by the origin of its URL.
    servers: Mutex<BTreeMap<String, RdapServer>>,
    /// Notified whenever a request to any server has ended.
    request_ended: Condvar,
}

/// The cached answers of one server, and the limits on further requests to it.
#[derive(Debug, Default)]
struct RdapServer {
    /// Whether a request to this server is in progress.
    is_busy: bool,
    /// The periods in which no request may be sent, by URL path. The key `ALL_PATHS` holds a pause
    /// for the whole server.
    pauses: BTreeMap<String, RequestPause>,
    /// The answers by URL path.
    answers: BTreeMap<String, CachedAnswer>,
}

/// A period after an unusable response, during which the request is not repeated.
#[derive(Debug)]
struct RequestPause {
    until: Deadline,
    /// Why the response was unusable. A lookup that fails because of this pause reports this
    /// reason.
    reason: String,
}

#[derive(Debug)]
struct CachedAnswer {
    age: Stopwatch,
    answer: Arc<RdapAnswer>,
}

/// A parsed response from IANA or from an RDAP server.
#[derive(Debug)]
enum RdapAnswer {
    /// IANA's list, with one line for each server. A line consists of the server's base URL and the
    /// domains that it serves, separated by spaces.
    Servers(String),
    Registered(Registration),
    /// The server has no registration for the domain.
    NotFound,
}

/// Returns the registration of the domain `name`, or `None` if the domain is not registered.
///
/// If `server` is given, it is queried instead of the server that IANA lists for the domain.
/// `is_settled` returns whether a registration is far from expiry and free of problems. Such a
/// registration is cached for longer.
///
/// # Errors
/// No server is known for the domain, the server gives no usable answer and none is cached, or the
/// answer is about another domain.
pub(crate) fn registration(
    client: Client<'_>,
    name: &str,
    server: Option<&Url>,
    is_settled: &dyn Fn(&Registration) -> bool,
) -> Result<Option<Registration>, String> {
    let base = match server {
        Some(url) => url.origin() + url.path_only(),
        None => find_server(client, name)?,
    };
    let url = Url::parse(&format!("{}/domain/{name}", base.trim_end_matches('/')))
        .map_err(|why| format!("the URL of the RDAP server is not valid: {why}"))?;

    let lifetime_of = |answer: &RdapAnswer| match answer {
        RdapAnswer::Registered(registration) if is_settled(registration) => SETTLED_LIFETIME,
        RdapAnswer::Registered(_) | RdapAnswer::Servers(_) | RdapAnswer::NotFound => {
            UNSETTLED_LIFETIME
        }
    };
    let query = RdapQuery { url: &url, parse: parse_registration, lifetime_of: &lifetime_of };
    let answer = query.run(client)?;
    let RdapAnswer::Registered(registration) = &*answer else { return Ok(None) };

    if let Some(described) = &registration.name
        && !is_same_or_parent(described, name)
    {
        return Err(format!("{} describes another domain than {name}", url.origin()));
    }
    Ok(Some(registration.clone()))
}

/// Returns whether `domain` is `name` itself or one of its parent domains. A top-level domain does
/// not count as a parent.
///
/// Parents are accepted because some servers, when asked about `www.example.org`, describe
/// `example.org`.
fn is_same_or_parent(domain: &str, name: &str) -> bool {
    domain == name || (domain.contains('.') && name.ends_with(&format!(".{domain}")))
}

/// Returns the base URL of the RDAP server that IANA lists for the domain `name`.
fn find_server(client: Client<'_>, name: &str) -> Result<String, String> {
    let url = Url::parse(SERVER_LIST_URL)?;
    let lifetime_of = |_: &RdapAnswer| SERVER_LIST_LIFETIME;
    let query = RdapQuery { url: &url, parse: parse_server_list, lifetime_of: &lifetime_of };
    let answer = query.run(client)?;
    // `parse_server_list` always returns `RdapAnswer::Servers`, so the `else` branch is never
    // taken.
    let list = if let RdapAnswer::Servers(list) = &*answer { list.as_str() } else { "" };

    // The longest matching suffix wins (RFC 9224, section 4). For `example.co.uk`, try `co.uk` and
    // then `uk`.
    for (dot, _) in name.match_indices('.') {
        let suffix = &name[dot + 1..];
        for (base_url, domains) in list.lines().filter_map(|line| line.split_once(' ')) {
            if domains.split(' ').any(|domain| domain == suffix) {
                return Ok(base_url.to_owned());
            }
        }
    }

    Err(format!("IANA lists no RDAP server for {name}; if its registry has one, name it in `rdap`"))
}

/// A query for one URL, which is answered from the cache if possible.
struct RdapQuery<'a> {
    url: &'a Url,
    /// Parses the response, or returns why it is unusable.
    parse: fn(&HttpResponse) -> Result<RdapAnswer, String>,
    /// Returns how long a cached answer to this query is used.
    lifetime_of: &'a dyn Fn(&RdapAnswer) -> CacheLifetime,
}

/// The outcome of a request to a server.
enum RequestOutcome {
    Answered(RdapAnswer),
    /// The server has responded, but with an error status or an invalid body.
    Unusable {
        reason: String,
        requested_pause: Option<Duration>,
    },
    /// There was no final response, for example because the server was unreachable.
    Failed {
        reason: String,
    },
}

impl RdapQuery<'_> {
    /// Returns a fresh answer from the cache, or else a new answer from the server, or else a stale
    /// answer from the cache.
    fn run(&self, client: Client<'_>) -> Result<Arc<RdapAnswer>, String> {
        let cache = &client.context.rdap;
        let origin = self.url.origin();

        // Wait until no other request to this server is in progress. Stop waiting early if another
        // request puts a fresh answer for this query into the cache.
        let must_wait = |servers: &mut BTreeMap<String, RdapServer>| {
            let Some(server) = servers.get(&origin) else { return false };
            server.is_busy && self.fresh_answer(server).is_none()
        };
        let (mut servers, _) = cache
            .request_ended
            .wait_timeout_while(lock(&cache.servers), client.deadline.left(), must_wait)
            .unwrap_or_else(PoisonError::into_inner);
        let server = servers.entry(origin.clone()).or_default();
        if let Some(answer) = self.fresh_answer(server) {
            return Ok(answer);
        }

        // A request is needed. Check whether it may be sent.
        server.drop_expired();
        if let Some(pause) = server.pauses.get(ALL_PATHS).or(server.pauses.get(&self.url.path)) {
            return self.stale_answer_or_error(server, &pause.reason);
        }
        // If another request to this server is still in progress, the wait for it has timed out.
        if server.is_busy {
            let reason = "timed out behind the requests of other checks";
            return self.stale_answer_or_error(server, reason);
        }

        // Reserve the server, and release the lock for the duration of the request.
        server.is_busy = true;
        drop(servers);
        let outcome = self.send_request(client);

        let mut servers = lock(&cache.servers);
        let server = servers.entry(origin).or_default();
        server.is_busy = false;
        cache.request_ended.notify_all();
        self.store_outcome(server, outcome)
    }

    /// Sends the request and parses the response, without using the cache.
    fn send_request(&self, client: Client<'_>) -> RequestOutcome {
        let response = match fetch(client, self.url) {
            Ok(response) => response,
            Err(reason) => return RequestOutcome::Failed { reason },
        };

        match (self.parse)(&response) {
            Ok(answer) => RequestOutcome::Answered(answer),
            Err(reason) => {
                RequestOutcome::Unusable { reason, requested_pause: requested_pause(&response) }
            }
        }
    }

    /// Stores the result of a request in `server`: either the answer, or a pause before the next
    /// request. Returns the result of the query.
    fn store_outcome(
        &self,
        server: &mut RdapServer,
        outcome: RequestOutcome,
    ) -> Result<Arc<RdapAnswer>, String> {
        match outcome {
            RequestOutcome::Answered(answer) => {
                let answer = Arc::new(answer);
                let cached = CachedAnswer { age: Stopwatch::start(), answer: Arc::clone(&answer) };
                server.answers.insert(self.url.path.clone(), cached);
                Ok(answer)
            }
            RequestOutcome::Unusable { reason, requested_pause } => {
                // If the server has requested a pause, stop all requests to that server. Otherwise
                // pause only the requests for this URL path.
                let path =
                    if requested_pause.is_some() { ALL_PATHS } else { self.url.path.as_str() };
                let until = Deadline::after(requested_pause.unwrap_or(PAUSE_MIN));
                let pause = RequestPause { until, reason: reason.clone() };
                server.pauses.insert(path.to_owned(), pause);
                self.stale_answer_or_error(server, &reason)
            }
            RequestOutcome::Failed { reason } => self.stale_answer_or_error(server, &reason),
        }
    }

    /// Returns the cached answer, if it is recent enough to be used without asking the server.
    fn fresh_answer(&self, server: &RdapServer) -> Option<Arc<RdapAnswer>> {
        let cached = server.answers.get(&self.url.path)?;
        let is_fresh = cached.age.elapsed() < (self.lifetime_of)(&cached.answer).fresh_for;
        is_fresh.then(|| Arc::clone(&cached.answer))
    }

    /// Returns the cached answer if it has not expired. Otherwise returns an error with the
    /// `reason` why there is no new answer.
    fn stale_answer_or_error(
        &self,
        server: &RdapServer,
        reason: &str,
    ) -> Result<Arc<RdapAnswer>, String> {
        if let Some(cached) = server.answers.get(&self.url.path)
            && cached.age.elapsed() < (self.lifetime_of)(&cached.answer).usable_for
        {
            return Ok(Arc::clone(&cached.answer));
        }
        Err(format!("no answer from {}: {reason}", self.url.origin()))
    }
}

impl RdapServer {
    /// Drops the pauses that have ended, and the answers that are older than the longest cache
    /// lifetime.
    fn drop_expired(&mut self) {
        self.pauses.retain(|_, pause| !pause.until.has_passed());
        self.answers.retain(|_, cached| cached.age.elapsed() < SERVER_LIST_LIFETIME.usable_for);
    }
}

/// Returns the pause that the server requests with a `Retry-After` header or with status 429, "Too
/// Many Requests" (RFC 7480, section 5.5). For status 429 without a number of seconds, the pause is
/// an hour.
fn requested_pause(response: &HttpResponse) -> Option<Duration> {
    let seconds = response.header("retry-after").and_then(|text| text.trim().parse().ok());
    let pause = seconds.map_or(HOUR, Duration::from_secs).clamp(PAUSE_MIN, PAUSE_MAX);
    (response.status == 429 || seconds.is_some()).then_some(pause)
}

/// Requests `url` and follows redirects, because RDAP servers refer clients to each other (RFC
/// 7480, section 5.2).
fn fetch(client: Client<'_>, url: &Url) -> Result<HttpResponse, String> {
    let headers = [("Accept".to_owned(), "application/rdap+json, application/json".to_owned())];
    let mut url = url.clone();

    for _ in 0..=REDIRECTS_MAX {
        let request = HttpRequest { method: "GET", url: &url, headers: &headers, body: &[] };
        let response =
            http::send(client, &request, client.deadline).map_err(|error| error.message)?;

        let is_redirect = matches!(response.status, 301..=303 | 307 | 308);
        if !is_redirect {
            return Ok(response);
        }

        // Follow the redirect, unless it leads from HTTPS to plain HTTP.
        let Some(location) = response.header("location") else { return Ok(response) };
        let next = url.join(location).ok().filter(|next| next.is_https || !url.is_https);
        url = next.ok_or("it redirects to a URL that is not valid, or has no TLS")?;
    }

    Err(format!("more than {REDIRECTS_MAX} redirects"))
}

/// Parses the body of `response` as JSON. Fails unless the status is 200 and the body is complete.
fn json_body(response: &HttpResponse) -> Result<Value, String> {
    if response.status != 200 {
        return Err(format!("status {}", response.status));
    }
    // `body_error` means that the transfer failed, and `unread` that this client stopped reading.
    if let Some(error) = response.body_error.as_ref().or(response.unread.as_ref()) {
        return Err(format!("incomplete body: {error}"));
    }

    serde_json::from_slice(&response.body).map_err(|error| format!("the body is not JSON: {error}"))
}

/// Returns the items of a JSON array, or no items if `value` is not an array.
fn array_items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the strings in a JSON array, and skips all other items.
fn array_strings(value: &Value) -> Vec<&str> {
    array_items(value).iter().filter_map(Value::as_str).collect()
}

/// Parses IANA's list of RDAP servers (RFC 9224, section 3).
fn parse_server_list(response: &HttpResponse) -> Result<RdapAnswer, String> {
    let body = json_body(response)?;

    let mut list = String::new();
    for service in array_items(&body["services"]) {
        // A service is a pair of arrays: the domains, and the URLs of their server.
        let domains = array_strings(&service[0]);
        let urls = array_strings(&service[1]);

        let https_url = urls.iter().find(|url| url.starts_with("https:"));
        if let Some(url) = https_url.or(urls.first()) {
            list += &format!("{url} {}\n", domains.join(" ").to_ascii_lowercase());
        }
    }

    if list.is_empty() {
        return Err("it lists no server".into());
    }
    Ok(RdapAnswer::Servers(list))
}

/// Parses the response of an RDAP server to a query about a domain.
fn parse_registration(response: &HttpResponse) -> Result<RdapAnswer, String> {
    // Status 404 means that the domain is not registered. But if the body is HTML, the URL probably
    // does not lead to an RDAP server at all.
    if response.status == 404 {
        if response.media_type().starts_with("text/html") {
            return Err("status 404 with a web page; check the name, and the URL in `rdap`".into());
        }
        return Ok(RdapAnswer::NotFound);
    }

    let body = json_body(response)?;
    if body["objectClassName"] != "domain" {
        return Err("the body describes no domain".into());
    }
    let expiry_s = earliest_expiry(&body["events"])?;

    // Accept a single status in place of an array.
    let statuses = match body["status"].as_str() {
        Some(status) => vec![status],
        None => array_strings(&body["status"]),
    };
    let statuses =
        statuses.iter().map(|status| status.to_ascii_lowercase().replace(' ', "")).collect();

    // `ldhName` is the name in letters, digits and hyphens.
    let name = body["ldhName"]
        .as_str()
        .filter(|name| name.is_ascii())
        .map(|name| name.trim_end_matches('.').to_ascii_lowercase());

    Ok(RdapAnswer::Registered(Registration { expiry_s, name, statuses }))
}

/// Returns the earliest expiry date among the `events` of a domain, in seconds since 1970.
///
/// The registrar and the registry may each report a date. The registry's date can be a year later,
/// because the registry renews a domain automatically.
fn earliest_expiry(events: &Value) -> Result<Option<u64>, String> {
    let mut expiries = Vec::new();
    for event in array_items(events) {
        // The registry of .kg uses the non-standard action `Record expires` (see pull request 7860
        // of louislam/uptime-kuma).
        let action = event["eventAction"].as_str().unwrap_or_default().to_ascii_lowercase();
        if matches!(&*action, "expiration" | "registrar expiration" | "record expires") {
            let date = event["eventDate"].as_str().and_then(parse_date);
            expiries.push(date.ok_or("the date of the expiry is not valid")?);
        }
    }

    Ok(expiries.into_iter().min())
}

/// Parses an RFC 3339 date into seconds since 1970.
///
/// Some servers omit the time zone or the time of day. These default to UTC and to midnight.
fn parse_date(date: &str) -> Option<u64> {
    let date = &*date.to_ascii_uppercase();
    let suffixes = ["", "Z", "T00:00:00Z"];
    let time = suffixes.iter().find_map(|suffix| time::parse(&[date, suffix].concat()))?;
    Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
}
