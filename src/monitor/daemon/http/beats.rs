//! The endpoint `/beat/NAME/TOKEN`, at which a job reports its result, its start or a log line. The
//! path and the query may contain the token, so neither is logged or quoted in a response.
//!
//! Clients written for healthchecks.io simply append text such as `/fail?create=1` to their
//! configured URL (`ping_monitor` in borgmatic's hooks/monitoring/healthchecks.py). This file calls
//! that text the "ending". A configured URL may end in `?token=abc`. The request then has
//! `?token=abc/fail?create=1`, so the ending arrives as part of the `token` parameter.

use std::net::IpAddr;

use quorate_probe::client::coding;
use quorate_settings::percent_encoding::percent_decoded;
use quorate_wire::http::{BEAT_PREFIX, HttpRequest, HttpResponse, Method};

use crate::daemon::CommandError;
use crate::daemon::http::{MonitoringRoutes, beat_report, unavailable};
use crate::settings::{Check, Monitoring};

/// How many bytes of a compressed body are decompressed and searched for a failure.
const DECODED_BYTES_MAX: u64 = 1 << 20;
/// The response for both a wrong name and a wrong token, so that an unauthenticated client cannot
/// find out which checks exist.
const REFUSAL: &str = "beat refused: wrong name or token. Send the check's `token` as \
    /beat/NAME/TOKEN or `Authorization: Bearer TOKEN`; a check without one takes beats only from \
    programs on the node itself, over loopback";

impl MonitoringRoutes {
    /// Handles a job's report (a beat), and responds once the report is committed.
    ///
    /// `source` is the client's address. A client on a loopback address gets extra trust. The
    /// caller passes `None` to withhold that trust, for example if the request is addressed to
    /// another host name.
    pub(super) fn beat(
        &self,
        request: &HttpRequest<'_>,
        source: Option<IpAddr>,
        body: &[u8],
    ) -> HttpResponse {
        if request.method == Method::Options {
            return HttpResponse::text("");
        }

        // Only a local client gets detailed errors, and only a local client may report to a check
        // that has no token. A client is local if it is a program on this machine, and not a proxy
        // or a browser.
        let is_local = source.is_some_and(|it| it.is_loopback()) && !request.is_indirect();

        // Find the check that the path names.
        let path = percent_decoded(request.path.strip_prefix(BEAT_PREFIX).unwrap_or_default());
        let settings = self.monitor.view().map(|view| view.settings);
        let (check, rest) = match settings.as_ref().and_then(|it| find_beat_check(it, &path)) {
            Some(found) => found,
            None if is_local => {
                return HttpResponse::line(404, "no check with `beat:` has that name");
            }
            None => return HttpResponse::line(403, REFUSAL),
        };

        // Authorize the request. `ending` is `None` if the request is not authorized.
        let context = self.monitor.probe_context();
        let ending = match check.token.as_ref().map(|it| context.reveal(it)) {
            None => is_local.then(|| ending_without_token(request, rest)),
            Some(Ok(token)) => authorized_ending(request, rest, &token),
            Some(Err(why)) if is_local => return unavailable(&why),
            Some(Err(_)) => return unavailable("cannot read the token: run `quorate doctor`"),
        };
        let Some(ending) = ending else { return HttpResponse::line(403, REFUSAL) };

        // Decompress the body. Then split `ending`, the text that the client appended to the beat
        // URL, into a path suffix and a query, such as `fail` and `create=1`.
        let coding = request.header("content-encoding");
        let decoded = coding.and_then(|it| coding::decoded_start(it, body, DECODED_BYTES_MAX));
        let body = String::from_utf8_lossy(decoded.as_deref().unwrap_or(body));
        let (suffix, appended_query) = ending.split_once('?').unwrap_or((&ending, ""));
        let suffix = suffix.trim_matches('/');
        let query = format!("{}&{appended_query}", request.query);
        let command = match beat_report::command(check.name.clone(), suffix, &query, &body) {
            Ok(command) => command,
            Err(why) => return HttpResponse::line(400, why),
        };

        match self.monitor.command(command) {
            // The body must be exactly `OK`, as documented in templates/docs/http_api.md of
            // healthchecks.
            Ok(()) => HttpResponse::text("OK"),
            Err(CommandError::Refused(why)) => HttpResponse::line(404, &why),
            Err(CommandError::Unavailable(_)) => {
                unavailable("no master has recorded the beat: try again, or try another node")
            }
        }
    }
}

/// Returns the beat check whose name is a prefix of `path`, and the rest of the path. A name may
/// contain slashes, so the longest matching name wins.
fn find_beat_check<'a>(settings: &'a Monitoring, path: &'a str) -> Option<(&'a Check, &'a str)> {
    let beats = settings.checks.iter().filter(|check| check.probe.is_none());
    beats
        .filter_map(|check| Some((&**check, path.strip_prefix(&*check.name)?)))
        .filter(|(_, rest)| rest.is_empty() || rest.starts_with('/'))
        .min_by_key(|(_, rest)| rest.len())
}

/// Returns the text that the client appended to the beat URL, such as `/fail`. Returns `None`
/// unless the request presents `token` in its path, query or `Authorization` header. `rest` is the
/// path after the check's name.
fn authorized_ending(request: &HttpRequest<'_>, rest: &str, token: &str) -> Option<String> {
    // The token may be in the `Authorization` header, the query or the path. For each place,
    // compute the text that follows the token, or `None` if the token is not there. In the header,
    // no text may follow the token.
    let in_header =
        bearer_token(request).and_then(|it| after_token(it, token)).filter(|it| it.is_empty());
    // Do not decode a plus sign as a space, because people paste Base64 tokens into the URL
    // unescaped.
    let query = request.raw_parameter("token").map(percent_decoded);
    let outside_path = query.as_deref().and_then(|it| after_token(it, token)).or(in_header);
    let in_path = rest.strip_prefix('/').and_then(|it| after_token(it, token));

    match outside_path {
        None => in_path.map(str::to_owned),
        // The token was in the query or the header, followed by the text `end`. `rest`, the path
        // after the check's name, is a known suffix such as `/fail` or an exit code. Keep it even
        // if it equals the token: with the token `123`, `/123` still means exit code 123.
        Some(end) if beat_report::is_suffix(rest.trim_matches('/')) => Some([rest, end].concat()),
        // The token was in the query or the header, followed by the text `end`. Prepend `rest`, the
        // path after the check's name. If that path contains the token too, prepend `in_path`
        // instead, which is `rest` without the token.
        Some(end) => Some([in_path.unwrap_or(rest), end].concat()),
    }
}

/// Returns the token of an `Authorization: Bearer TOKEN` header.
fn bearer_token<'a>(request: &'a HttpRequest<'_>) -> Option<&'a str> {
    let (scheme, token) = request.header("authorization")?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// For a check that requires no token, returns the text that the client appended to the beat URL,
/// such as `/fail`. `rest` is the path after the check's name.
///
/// The client's URL may still end in `?token=abc`. Appending `/fail?create=1` to it gives
/// `?token=abc/fail?create=1`, so the appended text must be cut out of the `token` parameter. A
/// token may itself contain slashes, so the text after the last slash is cut out only if it is a
/// known suffix, such as `fail`.
fn ending_without_token(request: &HttpRequest<'_>, rest: &str) -> String {
    let given = request.raw_parameter("token").map(percent_decoded).unwrap_or_default();
    let (path, query) = given.split_once('?').unwrap_or((&given, ""));
    let last = path.trim_end_matches('/').rsplit_once('/').map(|(_, last)| last);
    let suffix = last.filter(|it| beat_report::is_suffix(it)).unwrap_or_default();
    if given.is_empty() { rest.to_owned() } else { format!("{rest}/{suffix}?{query}") }
}

/// Returns the rest of `text` if `text` starts with `token`, followed by `/`, `?` or nothing. The
/// token may contain slashes.
fn after_token<'a>(text: &'a str, token: &str) -> Option<&'a str> {
    let (given, rest) = text.split_at_checked(token.len()).unwrap_or((text, ""));

    // Compare hashes, so that the timing of the comparison reveals nothing about the token.
    let hash = |text: &str| aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
    let is_match = !token.is_empty() && hash(given).as_ref() == hash(token).as_ref();
    (is_match && (rest.is_empty() || rest.starts_with(['/', '?']))).then_some(rest)
}
