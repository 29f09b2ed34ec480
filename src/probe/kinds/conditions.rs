//! Evaluates a check's `expect` conditions on the text of the target's response, and implements
//! `invert`.
//!
//! Sometimes only the beginning of the response is read. That can prove that a text is present, but
//! not that it is absent. If the result depends on the unread rest, the probe returns an error that
//! says why the rest was not read.

use super::evidence::Evidence;
use super::{ProbeFinding, json};
use crate::client::{ClientError, FailedAttempt};
use crate::settings::expect::Expectation;
use crate::settings::probes::ProbeTarget;
use crate::settings::value_test::Pattern;

impl Evidence<'_> {
    /// Records that the target has responded, but not as expected. Returns the error with `reason`.
    pub(super) fn unexpected_response(&mut self, reason: String) -> ClientError {
        self.is_refuted = true;
        ClientError::remote(reason)
    }

    /// Checks the response against the text and JSON conditions of `expect`.
    pub(super) fn check_answer(&mut self) -> Result<(), ClientError> {
        let expect = &self.probe.expect;
        if !expect.reads_body() {
            return Ok(());
        }

        // Regular expressions search only the first `end` bytes of a long response. If any part of
        // the response is not searched, `unsearched` holds the reason.
        let text = String::from_utf8_lossy(&self.answer);
        let bytes_max = expect.searched_bytes_max();
        let end = text.floor_char_boundary(bytes_max);
        let unsearched =
            if end < text.len() { Some(search_limit(bytes_max)) } else { self.unread.clone() };

        let mut unmet = Vec::from_iter(unmet_texts(expect, &text, self.unread.as_ref()));
        unmet.extend(unmet_patterns(expect, &text[..end], unsearched.as_ref()));
        if expect.has_text_conditions() {
            self.measure("probe_failed_due_to_regex", (!unmet.is_empty()).into());
        }

        // If any condition has definitely failed, report that one. An error with `is_local` is less
        // conclusive: it only means that a condition could not be evaluated.
        if let Some(failure) = unmet.iter().find(|it| !it.is_local) {
            return Err(self.unexpected_response(failure.message.clone()));
        }

        // JSON conditions cannot be evaluated on a part of the response.
        if let Some(why) = &self.unread
            && !expect.json.is_empty()
        {
            return Err(why.clone());
        }
        json::check_values(self)?;

        // No condition has failed. Any errors left in `unmet` are for conditions that could not be
        // evaluated.
        unmet.pop().map_or(Ok(()), Err)
    }
}

/// Returns the error for a response that is too long for the regular expressions.
pub(super) fn search_limit(bytes_max: usize) -> ClientError {
    ClientError::limit(
        format!("the regular expressions search only {} KiB of the answer", bytes_max >> 10),
        "use fewer or shorter ones, or `body` and `absent`",
    )
}

/// Returns whether `text`, the beginning of a response, contains everything that is expected.
pub(super) fn has_expected_text(expect: &Expectation, text: &str) -> bool {
    expect.body.iter().all(|it| text.contains(it)) && expect.matches.iter().all(|it| it.is_in(text))
}

/// Returns whether `text`, the beginning of a response, contains something that must be absent.
pub(super) fn has_forbidden_text(expect: &Expectation, text: &str) -> bool {
    expect.absent.iter().any(|it| text.contains(it))
        || expect.not_matches.iter().any(|it| it.ignores_end() && it.is_in(text))
}

/// Checks the conditions `body` and `absent`, and returns an error if they are not met. `cut` is
/// set if `text` is only the beginning of the response, and says why the rest is missing.
fn unmet_texts(expect: &Expectation, text: &str, cut: Option<&ClientError>) -> Option<ClientError> {
    if let Some(found) = expect.absent.iter().find(|it| text.contains(*it)) {
        return Some(ClientError::remote(format!("the answer contains {found:?}")));
    }

    let missing = expect.body.iter().find(|it| !text.contains(*it));
    match cut {
        // `text` is only the beginning of the response, and `why` explains why the rest is missing.
        // The rest could contain a required text that was not found, or a forbidden text. In either
        // case the result is unknown, so return `why`.
        Some(why) => (missing.is_some() || !expect.absent.is_empty()).then(|| why.clone()),
        None => missing.map(|wanted| ClientError::remote(format!("the answer lacks {wanted:?}"))),
    }
}

/// Like `unmet_texts`, but for the regular expressions in `matches` and `not_matches`.
fn unmet_patterns(
    expect: &Expectation,
    text: &str,
    cut: Option<&ClientError>,
) -> Option<ClientError> {
    // If `cut` is set, `text` is only the beginning of the response. A pattern such as `foo$` could
    // then match at the cut, which is not the real end. Do not count a match of such a pattern.
    let is_found = |it: &&Pattern| (cut.is_none() || it.ignores_end()) && it.is_in(text);
    if let Some(found) = expect.not_matches.iter().find(is_found) {
        return Some(ClientError::remote(format!("the answer matches {found}")));
    }

    let missing = expect.matches.iter().find(|it| !is_found(it));
    match cut {
        // `text` is only the beginning of the response, and `why` explains why the rest was not
        // searched. The rest could match a required pattern that was not found, or a forbidden
        // pattern. In either case the result is unknown, so return `why`.
        Some(why) => (missing.is_some() || !expect.not_matches.is_empty()).then(|| why.clone()),
        None => missing
            .map(|pattern| ClientError::remote(format!("the answer does not match {pattern}"))),
    }
}

/// Inverts the result of a probe, for a check that should be up while its target fails.
///
/// A failure becomes a success only if the target has certainly caused it. Any other failure, such
/// as a misspelled host name, stays an error. That keeps a misconfigured check from being up
/// forever.
pub(super) fn invert(finding: ProbeFinding, evidence: &Evidence<'_>) -> ProbeFinding {
    match finding {
        Ok(reason) => Err(ClientError::remote(format!("expected a failure, but: {reason}"))),
        Err(error) if error.is_local => Err(error),
        Err(error) if error.lacks_route => Err(ClientError::local(format!(
            "`invert` has no verdict: {error} from the node; choose others with `on`"
        ))),
        Err(error) if evidence.is_refuted || is_conclusive(&error, evidence) => {
            Ok(format!("fails as expected: {error}"))
        }
        Err(error) => Err(ClientError::local(format!("`invert` has no verdict: {error}"))),
    }
}

/// Returns whether `error` proves that the target is unavailable to this node. Call this only for a
/// probe that has received no response.
#[expect(clippy::wildcard_enum_match_arm, reason = "for any other kind, it shows nothing")]
fn is_conclusive(error: &ClientError, evidence: &Evidence<'_>) -> bool {
    let has_failed = |attempt| error.attempt == Some(attempt);
    match &evidence.probe.target {
        ProbeTarget::Http(_) | ProbeTarget::Tcp(_) | ProbeTarget::Tls(_) => {
            // A failed connection is conclusive only without a proxy. With a proxy, it is the
            // connection to the proxy that has failed.
            evidence.probe.transport.proxy.is_none() && has_failed(FailedAttempt::Connect)
        }
        ProbeTarget::Ping(_) => has_failed(FailedAttempt::Ping),
        // A command proves a failure of the target only if its exit code reports a problem. That is
        // any code except 0 (OK) and 3 (UNKNOWN).
        ProbeTarget::Command(_) => evidence.measurements.iter().any(|measured| {
            measured.metric == "probe_command_exit_code"
                && measured.value != 0.0
                && measured.value != 3.0
        }),
        ProbeTarget::Process(_) | ProbeTarget::Unit(_) => true,
        // A failed query proves a failure of the target only if the check names the server to
        // query. Otherwise the query went to the machine's default name servers, whose failure says
        // nothing about the target.
        ProbeTarget::Dns(query) => {
            query.server.is_some()
                && (has_failed(FailedAttempt::Query) || has_failed(FailedAttempt::QueryRefused))
        }
        _ => false,
    }
}
