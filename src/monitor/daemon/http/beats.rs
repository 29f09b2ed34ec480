//! `/beat/NAME`: a job reports its result, its start or a line of its log.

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
    `Authorization: Bearer TOKEN` or `?token=TOKEN`; a check without one takes beats only from \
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
        let (check, suffix) = match settings.as_ref().and_then(|it| find(it, &path)) {
            Some(found) => found,
            None if is_local => {
                return HttpResponse::line(404, "no check with `beat:` has that name");
            }
            None => return HttpResponse::line(403, REFUSAL),
        };
        let context = self.monitor.probe_context();
        let is_allowed = match check.token.as_ref().map(|it| context.reveal(it)) {
            None => is_local,
            Some(Ok(token)) => presents(request, &token),
            Some(Err(why)) if is_local => return unavailable(&why),
            Some(Err(_)) => return unavailable("cannot read the token: run `quorate doctor`"),
        };
        if !is_allowed {
            return HttpResponse::line(403, REFUSAL);
        }
        let coding = request.header("content-encoding");
        let decoded = coding.and_then(|it| coding::decoded_start(it, body, DECODED_BYTES_MAX));
        let body = String::from_utf8_lossy(decoded.as_deref().unwrap_or(body));
        let form = (suffix, request.query);
        let command = match beat_report::command(check.name.clone(), form, &body) {
            Ok(command) => command,
            Err(words) => return HttpResponse::line(400, words),
        };
        // An error would end many scripts before their job, whose result still counts.
        if self.monitor.lacks_support(&command) {
            return HttpResponse::line(200, "OK, but not recorded until all voters are upgraded");
        }
        match self.monitor.command(command) {
            Ok(()) => HttpResponse::line(200, "OK"),
            Err(CommandError::Refused(why)) => HttpResponse::line(404, &why),
            Err(CommandError::Unavailable(_)) => {
                unavailable("no master has recorded the beat: try again, or try another node")
            }
        }
    }
}

/// The beat check that `path` names, and what follows its name. A name may contain slashes.
fn find<'a>(settings: &'a Monitoring, path: &'a str) -> Option<(&'a Check, &'a str)> {
    let before_slash = path.strip_suffix('/').and_then(|it| it.rsplit_once('/'));
    [Some((path, "")), path.rsplit_once('/'), before_slash].into_iter().flatten().find_map(
        |(name, suffix)| {
            Some((&**settings.check(name).filter(|check| check.probe.is_none())?, suffix))
        },
    )
}

fn presents(request: &HttpRequest<'_>, token: &str) -> bool {
    let header = request.header("authorization").and_then(|it| it.split_once(' '));
    let bearer = header.filter(|it| it.0.eq_ignore_ascii_case("bearer")).map(|it| it.1.trim());
    // A plus sign stays one: people paste Base64 into the address.
    let query = request.raw_parameter("token").map(percent_decoded);
    // The time that a comparison of hashes takes reveals nothing about the token.
    let hash = |text: &str| ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let is_right = |given: &str| hash(given).as_ref() == hash(token).as_ref();
    !token.is_empty() && [bearer, query.as_deref()].into_iter().flatten().any(is_right)
}
