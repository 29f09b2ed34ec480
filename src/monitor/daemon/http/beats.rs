//! `/beat/NAME/TOKEN`: a job reports its result, its start or a line of its log. The path and the
//! query may contain the token, so neither is logged or quoted in an answer.
//!
//! A client of healthchecks.io is given one URL, and appends `/SUFFIX` and then a query such as
//! `?create=1` to it as text (`ping_monitor` in borgmatic's hooks/monitoring/healthchecks.py).

use std::net::IpAddr;

use quorate_config::wire::http::{BEAT_PREFIX, HttpRequest, HttpResponse, Method, percent_decoded};
use quorate_probe::client::coding;

use crate::daemon::CommandError;
use crate::daemon::http::{MonitoringRoutes, beat_report, unavailable};
use crate::settings::{Check, Monitoring};

/// How much of a compressed body is searched for a failure.
const DECODED_BYTES_MAX: u64 = 1 << 20;
/// One answer for a wrong name and a wrong token, so that strangers cannot list the checks.
const REFUSAL: &str = "beat refused: wrong name or token. Send the check's `token` as \
    /beat/NAME/TOKEN or `Authorization: Bearer TOKEN`; a check without one takes beats only from \
    programs on the node itself, over loopback";

impl MonitoringRoutes {
    /// Answers once the beat is committed. `source` is missing if the client used an unknown name
    /// for this node.
    pub(super) fn beat(
        &self,
        request: &HttpRequest<'_>,
        source: Option<IpAddr>,
        body: &[u8],
    ) -> HttpResponse {
        if request.method == Method::Options {
            return HttpResponse::text("");
        }
        let is_local = source.is_some_and(|it| it.is_loopback()) && !request.is_indirect();
        let path = percent_decoded(request.path.strip_prefix(BEAT_PREFIX).unwrap_or_default());
        let settings = self.monitor.view().map(|view| view.settings);
        let (check, rest) = match settings.as_ref().and_then(|it| find(it, &path)) {
            Some(found) => found,
            None if is_local => {
                return HttpResponse::line(404, "no check with `beat:` has that name");
            }
            None => return HttpResponse::line(403, REFUSAL),
        };
        let context = self.monitor.probe_context();
        let ending = match check.token.as_ref().map(|it| context.reveal(it)) {
            None => is_local.then(|| ending_without_token(request, rest)),
            Some(Ok(token)) => authorized_ending(request, rest, &token),
            Some(Err(why)) if is_local => return unavailable(&why),
            Some(Err(_)) => return unavailable("cannot read the token: run `quorate doctor`"),
        };
        let Some(ending) = ending else { return HttpResponse::line(403, REFUSAL) };
        let coding = request.header("content-encoding");
        let decoded = coding.and_then(|it| coding::decoded_start(it, body, DECODED_BYTES_MAX));
        let body = String::from_utf8_lossy(decoded.as_deref().unwrap_or(body));
        let (suffix, appended_query) = ending.split_once('?').unwrap_or((&ending, ""));
        let suffix = suffix.trim_matches('/');
        let query = format!("{}&{appended_query}", request.query);
        let command = match beat_report::command(check.name.clone(), suffix, &query, &body) {
            Ok(command) => command,
            Err(words) => return HttpResponse::line(400, words),
        };
        // An error would end many scripts before their job, whose result still counts.
        if self.monitor.lacks_support(&command) {
            return HttpResponse::line(200, "OK, but not recorded until all voters are upgraded");
        }
        match self.monitor.command(command) {
            // Exactly these two bytes, as in templates/docs/http_api.md of healthchecks.
            Ok(()) => HttpResponse::text("OK"),
            Err(CommandError::Refused(why)) => HttpResponse::line(404, &why),
            Err(CommandError::Unavailable(_)) => {
                unavailable("no master has recorded the beat: try again, or try another node")
            }
        }
    }
}

/// The beat check that `path` names, and what follows its name. A name may contain slashes, so the
/// longest one counts.
fn find<'a>(settings: &'a Monitoring, path: &'a str) -> Option<(&'a Check, &'a str)> {
    let beats = settings.checks.iter().filter(|check| check.probe.is_none());
    beats
        .filter_map(|check| Some((&**check, path.strip_prefix(&*check.name)?)))
        .filter(|(_, rest)| rest.is_empty() || rest.starts_with('/'))
        .min_by_key(|(_, rest)| rest.len())
}

/// What the client has appended to the URL of the beat, if the request presents `token`. `rest` is
/// the path after the name.
fn authorized_ending(request: &HttpRequest<'_>, rest: &str, token: &str) -> Option<String> {
    let header = request.header("authorization").and_then(|it| it.split_once(' '));
    let bearer = header.filter(|it| it.0.eq_ignore_ascii_case("bearer")).map(|it| it.1.trim());
    let in_header = bearer.and_then(|it| after_token(it, token)).filter(|it| it.is_empty());
    // A plus sign stays one: people paste Base64 into the address.
    let query = request.raw_parameter("token").map(percent_decoded);
    let elsewhere = query.as_deref().and_then(|it| after_token(it, token)).or(in_header);
    let in_path = rest.strip_prefix('/').and_then(|it| after_token(it, token));
    match elsewhere {
        None => in_path.map(str::to_owned),
        // A token such as `123` is also an exit code.
        Some(end) if beat_report::is_suffix(rest.trim_matches('/')) => Some([rest, end].concat()),
        Some(end) => Some([in_path.unwrap_or(rest), end].concat()),
    }
}

/// The same for a check without a token, whose URL may still have one. A token may contain slashes,
/// so its last segment counts only if that is a known suffix.
fn ending_without_token(request: &HttpRequest<'_>, rest: &str) -> String {
    let given = request.raw_parameter("token").map(percent_decoded).unwrap_or_default();
    let (path, query) = given.split_once('?').unwrap_or((&given, ""));
    let last = path.trim_end_matches('/').rsplit_once('/').map(|(_, last)| last);
    let suffix = last.filter(|it| beat_report::is_suffix(it)).unwrap_or_default();
    if given.is_empty() { rest.to_owned() } else { format!("{rest}/{suffix}?{query}") }
}

/// What follows `token` at the start of `text`. The token may contain slashes.
fn after_token<'a>(text: &'a str, token: &str) -> Option<&'a str> {
    let (given, rest) = text.split_at_checked(token.len()).unwrap_or((text, ""));
    // The time that a comparison of hashes takes reveals no byte of the token.
    let hash = |text: &str| ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let is_right = !token.is_empty() && hash(given).as_ref() == hash(token).as_ref();
    (is_right && (rest.is_empty() || rest.starts_with(['/', '?']))).then_some(rest)
}
