//! Looks up the registration of a domain by RDAP (RFC 9082, 9083), at the server that IANA lists
//! for it (RFC 9224). Registries limit their clients, so answers are kept however often a check is
//! probed, and each server gets one request at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use quorate_config::settings::time;
use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use serde_json::Value;

use super::Client;
use super::http::{self, HttpRequest, HttpResponse};
use crate::settings::url::Url;

const BOOTSTRAP: &str = "https://data.iana.org/rdap/dns.json";
const HOUR: Duration = Duration::from_secs(3600);
/// How long IANA's list is used, and how long if it cannot be fetched again.
const SERVERS_KEPT: [Duration; 2] = [HOUR.saturating_mul(24), HOUR.saturating_mul(24 * 30)];
/// The same for a registration that needs no attention.
const SETTLED_KEPT: [Duration; 2] = [HOUR.saturating_mul(6), HOUR.saturating_mul(24)];
/// The same for any other, whose renewal should be noticed soon.
const UNSETTLED_KEPT: [Duration; 2] = [HOUR, HOUR.saturating_mul(24)];
/// The pause after an answer that is of no use, unless the server asks for a longer one.
const PAUSE: Duration = Duration::from_secs(300);
const PAUSE_MAX: Duration = HOUR.saturating_mul(24);
const REDIRECTS_MAX: usize = 5;

/// What a registry publishes about a domain.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    /// When it expires, in seconds since 1970.
    pub expiry_s: Option<u64>,
    /// Its name in ASCII and lower case, if the registry states that.
    name: Option<String>,
    /// In lower case without spaces: some servers use the names of EPP, such as `clientHold`.
    statuses: Vec<String>,
}

impl Registration {
    /// Whether it has this status, which is given in lower case.
    pub(crate) fn has(&self, status: &str) -> bool {
        self.statuses.contains(&status.replace(' ', ""))
    }
}

/// The answers that this node has, by the origin of their server.
#[derive(Debug, Default)]
pub(super) struct RdapCache {
    servers: Mutex<BTreeMap<String, RdapServer>>,
    request_ended: Condvar,
}

#[derive(Debug, Default)]
struct RdapServer {
    is_busy: bool,
    /// Until when a path is not requested, and why. The empty path stands for all.
    pauses: BTreeMap<String, (Deadline, String)>,
    answers: BTreeMap<String, (Stopwatch, Arc<RdapAnswer>)>,
}

#[derive(Debug)]
enum RdapAnswer {
    /// A line for each server: its base URL and its domains, separated by spaces.
    Servers(String),
    Registered(Registration),
    NotFound,
}

/// The registration of `name`, unless there is none.
///
/// # Errors
/// There is no server, or no recent answer of it.
pub(crate) fn registration(
    client: Client<'_>,
    name: &str,
    server: Option<&Url>,
    is_settled: &dyn Fn(&Registration) -> bool,
) -> Result<Option<Registration>, String> {
    let base =
        server.map_or_else(|| server_of(client, name), |url| Ok(url.origin() + url.path_only()))?;
    let url = Url::parse(&format!("{}/domain/{name}", base.trim_end_matches('/')));
    let url = url.map_err(|why| format!("the URL of the RDAP server is not valid: {why}"))?;
    let kept = |answer: &RdapAnswer| match answer {
        RdapAnswer::Registered(it) if is_settled(it) => SETTLED_KEPT,
        RdapAnswer::Registered(_) | RdapAnswer::Servers(_) | RdapAnswer::NotFound => UNSETTLED_KEPT,
    };
    let answer = cached(client, &url, &kept, read_registration)?;
    let RdapAnswer::Registered(registration) = &*answer else { return Ok(None) };
    // For a host, some servers describe the domain that it is in.
    let covers = |own: &str| own == name || own.contains('.') && name.ends_with(&format!(".{own}"));
    if !registration.name.as_deref().is_none_or(covers) {
        return Err(format!("{} describes another domain than {name}", url.origin()));
    }
    Ok(Some(registration.clone()))
}

/// The base URL of the entry that shares the most labels with `name` (RFC 9224, section 4).
fn server_of(client: Client<'_>, name: &str) -> Result<String, String> {
    let answer = cached(client, &Url::parse(BOOTSTRAP)?, &|_| SERVERS_KEPT, read_servers)?;
    let lines = if let RdapAnswer::Servers(lines) = &*answer { lines.as_str() } else { "" };
    let serving = |(dot, _): (usize, &str)| {
        let mut servers = lines.lines().filter_map(|line| line.split_once(' '));
        Some(servers.find(|(_, all)| all.split(' ').any(|it| it == &name[dot + 1..]))?.0.to_owned())
    };
    name.match_indices('.').find_map(serving).ok_or_else(|| {
        format!("IANA lists no RDAP server for {name}; if its registry has one, name it in `rdap`")
    })
}

/// A recent answer, a new one, or else one that is not too old.
fn cached(
    client: Client<'_>,
    url: &Url,
    kept: &dyn Fn(&RdapAnswer) -> [Duration; 2],
    read: fn(&HttpResponse) -> Result<RdapAnswer, String>,
) -> Result<Arc<RdapAnswer>, String> {
    let cache = &client.context.rdap;
    let origin = url.origin();
    let known = |server: &RdapServer, limit: usize| {
        let (age, answer) = server.answers.get(&url.path)?;
        (age.elapsed() < kept(answer)[limit]).then(|| Arc::clone(answer))
    };
    let or_older = |server: &RdapServer, why: &str| {
        known(server, 1).ok_or_else(|| format!("no answer from {origin}: {why}"))
    };
    let must_wait = |servers: &mut BTreeMap<String, RdapServer>| {
        servers.get(&origin).is_some_and(|it| it.is_busy && known(it, 0).is_none())
    };
    let waited = cache.request_ended.wait_timeout_while(
        lock(&cache.servers),
        client.deadline.left(),
        must_wait,
    );
    let (mut servers, _) = waited.unwrap_or_else(PoisonError::into_inner);
    let server = servers.entry(origin.clone()).or_default();
    if let Some(answer) = known(server, 0) {
        return Ok(answer);
    }
    server.pauses.retain(|_, (until, _)| !until.has_passed());
    server.answers.retain(|_, (age, _)| age.elapsed() < SERVERS_KEPT[1]);
    if let Some((_, why)) = server.pauses.get("").or(server.pauses.get(&url.path)) {
        return or_older(server, why);
    }
    if server.is_busy {
        return or_older(server, "timed out behind the requests of other checks");
    }
    server.is_busy = true;
    drop(servers);
    let outcome = fetch(client, url).map(|response| (read(&response), pause_after(&response)));
    let mut servers = lock(&cache.servers);
    let server = servers.entry(origin.clone()).or_default();
    server.is_busy = false;
    cache.request_ended.notify_all();
    match outcome {
        Ok((Ok(answer), _)) => {
            let answer = Arc::new(answer);
            server.answers.insert(url.path.clone(), (Stopwatch::start(), Arc::clone(&answer)));
            Ok(answer)
        }
        Ok((Err(why), for_all)) => {
            let (path, pause) = for_all.map_or((url.path.as_str(), PAUSE), |pause| ("", pause));
            server.pauses.insert(path.to_owned(), (Deadline::after(pause), why.clone()));
            or_older(server, &why)
        }
        Err(why) => or_older(server, &why),
    }
}

/// The pause that a server asks of its client (RFC 7480, section 5.5).
fn pause_after(response: &HttpResponse) -> Option<Duration> {
    let asked = response.header("retry-after").and_then(|text| text.trim().parse().ok());
    let pause = asked.map_or(HOUR, Duration::from_secs).clamp(PAUSE, PAUSE_MAX);
    (response.status == 429 || asked.is_some()).then_some(pause)
}

/// Servers redirect to each other (RFC 7480, section 5.2).
fn fetch(client: Client<'_>, url: &Url) -> Result<HttpResponse, String> {
    let headers = [("Accept".to_owned(), "application/rdap+json, application/json".to_owned())];
    let mut url = url.clone();
    for _ in 0..=REDIRECTS_MAX {
        let request = HttpRequest { method: "GET", url: &url, headers: &headers, body: &[] };
        let response = http::send(client, &request, client.deadline);
        let response = response.map_err(|error| error.message)?;
        let is_redirect = matches!(response.status, 301..=303 | 307 | 308);
        if !is_redirect {
            return Ok(response);
        }
        let Some(location) = response.header("location") else { return Ok(response) };
        let next = url.join(location).ok().filter(|next| next.is_https || !url.is_https);
        url = next.ok_or("it redirects to a URL that is not valid, or has no TLS")?;
    }
    Err(format!("more than {REDIRECTS_MAX} redirects"))
}

fn json(response: &HttpResponse) -> Result<Value, String> {
    match (response.status, response.body_error.as_ref().or(response.unread.as_ref())) {
        (200, None) => serde_json::from_slice(&response.body)
            .map_err(|error| format!("the body is not JSON: {error}")),
        (200, Some(error)) => Err(format!("incomplete body: {error}")),
        (status, _) => Err(format!("status {status}")),
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn texts(value: &Value) -> Vec<&str> {
    items(value).iter().filter_map(Value::as_str).collect()
}

/// Each service is a list of domains and a list of URLs, of which HTTPS is preferred (RFC 9224,
/// section 3).
fn read_servers(response: &HttpResponse) -> Result<RdapAnswer, String> {
    let mut lines = String::new();
    for service in items(&json(response)?["services"]) {
        let urls = texts(&service[1]);
        if let Some(url) = urls.iter().find(|it| it.starts_with("https:")).or(urls.first()) {
            lines += &format!("{url} {}\n", texts(&service[0]).join(" ").to_ascii_lowercase());
        }
    }
    if lines.is_empty() { Err("it lists no server".into()) } else { Ok(RdapAnswer::Servers(lines)) }
}

/// A registrar's date may be a year before the registry's, which renews on its own.
fn read_registration(response: &HttpResponse) -> Result<RdapAnswer, String> {
    if response.status == 404 {
        if response.media_type().starts_with("text/html") {
            return Err("status 404 with a web page; check the name, and the URL in `rdap`".into());
        }
        return Ok(RdapAnswer::NotFound);
    }
    let tree = json(response)?;
    if tree["objectClassName"] != "domain" {
        return Err("the body describes no domain".into());
    }
    let mut expiries = Vec::new();
    for event in items(&tree["events"]) {
        // The registry of .kg writes `Record expires` (pull request 7860 of louislam/uptime-kuma).
        let action = event["eventAction"].as_str().unwrap_or_default().to_ascii_lowercase();
        if matches!(&*action, "expiration" | "registrar expiration" | "record expires") {
            let date = event["eventDate"].as_str().and_then(seconds);
            expiries.push(date.ok_or("the date of the expiry is not valid")?);
        }
    }
    let statuses = tree["status"].as_str().map_or_else(|| texts(&tree["status"]), |one| vec![one]);
    let statuses = statuses.iter().map(|it| it.to_ascii_lowercase().replace(' ', "")).collect();
    let name = tree["ldhName"].as_str().filter(|it| it.is_ascii());
    let name = name.map(|it| it.trim_end_matches('.').to_ascii_lowercase());
    let expiry_s = expiries.into_iter().min();
    Ok(RdapAnswer::Registered(Registration { expiry_s, name, statuses }))
}

/// RFC 3339. Some servers leave out the zone, or the time.
fn seconds(date: &str) -> Option<u64> {
    let date = &*date.to_ascii_uppercase();
    let time = ["", "Z", "T00:00:00Z"].iter().find_map(|end| time::parse(&[date, end].concat()))?;
    Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
}
