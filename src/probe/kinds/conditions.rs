//! The conditions of `expect` on the text of an answer, and `invert`.
//!
//! If only a part of an answer was read, what is found in that part stands. Any other verdict would
//! be a guess, so the reason for the missing part takes its place.

use super::evidence::Evidence;
use super::{ProbeFinding, json};
use crate::client::{ClientError, FailedAttempt};
use crate::settings::expect::Expectation;
use crate::settings::probes::ProbeTarget;
use crate::settings::value_test::Pattern;

impl Evidence<'_> {
    /// The failure of a target whose answer was read, and is not the expected one.
    pub(super) fn refute(&mut self, reason: String) -> ClientError {
        self.is_refuted = true;
        ClientError::remote(reason)
    }

    /// Applies the conditions on the text and on the JSON of the answer.
    pub(super) fn check_answer(&mut self) -> Result<(), ClientError> {
        let expect = &self.probe.expect;
        if !expect.reads_body() {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&self.answer);
        let most = expect.searched_bytes_max();
        let end = (0..=most.min(text.len())).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0);
        let unsearched = (end < text.len()).then(|| search_limit(most)).or(self.unread.clone());
        let mut unmet = Vec::from_iter(unmet_texts(expect, &text, self.unread.as_ref()));
        unmet.extend(unmet_patterns(expect, &text[..end], unsearched.as_ref()));
        if expect.has_text_conditions() {
            self.measure("probe_failed_due_to_regex", (!unmet.is_empty()).into());
        }
        if let Some(failure) = unmet.iter().find(|it| !it.is_local) {
            return Err(self.refute(failure.message.clone()));
        }
        match &self.unread {
            Some(why) if !expect.json.is_empty() => return Err(why.clone()),
            Some(_) | None => json::check_values(self)?,
        }
        unmet.pop().map_or(Ok(()), Err)
    }
}

pub(super) fn search_limit(bytes_max: usize) -> ClientError {
    ClientError::limit(
        format!("the regular expressions search only {} KiB of the answer", bytes_max >> 10),
        "use fewer or shorter ones, or `body` and `absent`",
    )
}

/// Whether the beginning of an answer has all the text that is expected.
pub(super) fn has_expected_text(expect: &Expectation, text: &str) -> bool {
    expect.body.iter().all(|it| text.contains(it)) && expect.matches.iter().all(|it| it.is_in(text))
}

/// Whether it has text that must be absent.
pub(super) fn has_forbidden_text(expect: &Expectation, text: &str) -> bool {
    expect.absent.iter().any(|it| text.contains(it))
        || expect.not_matches.iter().any(|it| it.ignores_end() && it.is_in(text))
}

/// Why `body` and `absent` are not met. `cut` is why `text` is only a beginning, if it is.
fn unmet_texts(expect: &Expectation, text: &str, cut: Option<&ClientError>) -> Option<ClientError> {
    if let Some(found) = expect.absent.iter().find(|it| text.contains(*it)) {
        return Some(ClientError::remote(format!("the answer contains {found:?}")));
    }
    let missing = expect.body.iter().find(|it| !text.contains(*it));
    match cut {
        Some(why) => (missing.is_some() || !expect.absent.is_empty()).then(|| why.clone()),
        None => Some(ClientError::remote(format!("the answer lacks {:?}", missing?))),
    }
}

/// The same for `matches` and `not_matches`.
fn unmet_patterns(
    expect: &Expectation,
    text: &str,
    cut: Option<&ClientError>,
) -> Option<ClientError> {
    let is_found = |it: &&Pattern| (cut.is_none() || it.ignores_end()) && it.is_in(text);
    if let Some(found) = expect.not_matches.iter().find(is_found) {
        return Some(ClientError::remote(format!("the answer matches {found}")));
    }
    let missing = expect.matches.iter().find(|it| !is_found(it));
    match cut {
        Some(why) => (missing.is_some() || !expect.not_matches.is_empty()).then(|| why.clone()),
        None => Some(ClientError::remote(format!("the answer does not match {}", missing?))),
    }
}

/// The finding of a check that is up while its target fails. Only a failure that is known to be the
/// target's counts: anything else would be up for ever, for a misspelled name as for a closed port.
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

/// Whether a failure without an answer shows that the target does not serve this node.
#[expect(clippy::wildcard_enum_match_arm, reason = "for any other kind, it shows nothing")]
fn is_conclusive(error: &ClientError, evidence: &Evidence<'_>) -> bool {
    let has_failed = |attempt| error.attempt == Some(attempt);
    match &evidence.probe.target {
        ProbeTarget::Http(_) | ProbeTarget::Tcp(_) | ProbeTarget::Tls(_) => {
            evidence.probe.transport.proxy.is_none() && has_failed(FailedAttempt::Connect)
        }
        ProbeTarget::Ping(_) => has_failed(FailedAttempt::Ping),
        ProbeTarget::Command(_) => evidence
            .measurements
            .iter()
            .any(|it| it.metric == "probe_command_exit_code" && it.value != 0.0 && it.value != 3.0),
        ProbeTarget::Process(_) | ProbeTarget::Unit(_) => true,
        // The failure of the usual name servers says nothing about the target.
        ProbeTarget::Dns(query) => {
            query.server.is_some()
                && (has_failed(FailedAttempt::Query) || has_failed(FailedAttempt::QueryRefused))
        }
        _ => false,
    }
}
