//! The conditions of `expect` on the text of an answer, and `invert`.
//!
//! If only a part of an answer was read, what is found in that part stands. Any other verdict would
//! be a guess, so the reason for the missing part takes its place.

use super::evidence::Evidence;
use super::{ProbeFinding, json};
use crate::client::{ClientError, FailedAttempt};
use crate::settings::expect::Expectation;
use crate::settings::probes::ProbeTarget;

impl Evidence<'_> {
    /// The failure of a target whose answer was read, and is not the expected one.
    pub(super) fn refute(&mut self, reason: String) -> ClientError {
        self.is_refuted = true;
        ClientError::remote(reason)
    }

    /// Applies the conditions on the text and on the JSON of the answer.
    pub(super) fn judge_answer(&mut self) -> Result<(), ClientError> {
        let expect = &self.probe.expect;
        if !expect.reads_body() {
            return Ok(());
        }
        let most = expect.searched_bytes_max();
        if self.answer.len() > most {
            self.answer.truncate(most);
            self.unread = Some(ClientError::local(format!(
                "the regular expressions search only {} KiB of the answer; use fewer or shorter \
                 ones, or `body` and `absent`",
                most >> 10
            )));
        }
        let text = String::from_utf8_lossy(&self.answer);
        let extent = if self.unread.is_some() { Extent::Beginning } else { Extent::Whole };
        let (forbidden, missing) = (forbidden(expect, &text, extent), missing(expect, &text));
        if expect.has_text_conditions() {
            let is_wrong = forbidden.is_some() || missing.is_some();
            self.measure("probe_failed_due_to_regex", is_wrong.into());
        }
        match (forbidden, missing, &self.unread) {
            (Some(reason), ..) | (None, Some(reason), None) => Err(self.refute(reason)),
            (None, None, Some(_)) if expect.ignores_end() => Ok(()),
            (None, _, Some(why)) => Err(why.clone()),
            (None, None, None) => json::judge(self),
        }
    }
}

/// How much of an answer a text is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Whole,
    Beginning,
}

/// Whether the beginning of an answer has all the text that is expected.
pub(super) fn has_expected_text(expect: &Expectation, text: &str) -> bool {
    missing(expect, text).is_none()
}

/// Whether it has text that must be absent.
pub(super) fn has_forbidden_text(expect: &Expectation, text: &str) -> bool {
    forbidden(expect, text, Extent::Beginning).is_some()
}

fn missing(expect: &Expectation, text: &str) -> Option<String> {
    if let Some(wanted) = expect.body.iter().find(|it| !text.contains(*it)) {
        return Some(format!("the answer lacks {wanted:?}"));
    }
    let pattern = expect.matches.iter().find(|it| !it.is_in(text))?;
    Some(format!("the answer does not match {pattern}"))
}

fn forbidden(expect: &Expectation, text: &str, extent: Extent) -> Option<String> {
    if let Some(found) = expect.absent.iter().find(|it| text.contains(*it)) {
        return Some(format!("the answer contains {found:?}"));
    }
    let mut patterns = expect.not_matches.iter();
    let pattern =
        patterns.find(|it| (extent == Extent::Whole || it.ignores_end()) && it.is_in(text));
    Some(format!("the answer matches {}", pattern?))
}

/// The finding of a check that is up while its target fails. Only a failure that is known to be the
/// target's counts: anything else would be up for ever, for a misspelled name as for a closed port.
pub(super) fn invert(finding: ProbeFinding, evidence: &Evidence<'_>) -> ProbeFinding {
    match finding {
        Ok(reason) => Err(ClientError::remote(format!("expected a failure, but: {reason}"))),
        Err(error) if error.is_local => Err(error),
        Err(error) if error.lacks_route => Err(ClientError::local(format!(
            "`invert` has no verdict: {error} from this node; choose others with `on`"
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
        ProbeTarget::Dns(query) => query.server.is_some() && has_failed(FailedAttempt::Query),
        _ => false,
    }
}
