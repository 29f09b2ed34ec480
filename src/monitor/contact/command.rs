//! Runs the program of a `command` contact for one notice, under the policy of command checks.

use quorate_alerting::message::{Notice, SendFailure, SendFailureKind};
use quorate_probe::client::program;
use quorate_supervisor::oneshot::ExitStatus;

use super::attempt::Attempt;
use super::webhook::fixed_format;
use super::wording::Wording;
use crate::settings::escape::Syntax;
use crate::settings::template_variable::VARIABLES;
use crate::settings::text_template::TextTemplate;

/// The program gets the variables in its arguments and its environment, and the webhook's JSON on
/// standard input.
pub(super) fn run(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notice: &Notice,
    words: &[String],
) -> Result<(), SendFailure> {
    if attempt.collects_routes() {
        return Ok(());
    }
    let values = |variable, limit| wording.value(&[notice], variable, limit);
    let fill = |word: &String| TextTemplate::embedded_in(word).fill(&values, Syntax::Argument);
    let words =
        &[words[0].clone()].into_iter().chain(words[1..].iter().map(fill)).collect::<Vec<_>>();
    let environment = VARIABLES.iter().map(|(name, variable)| {
        (format!("QUORATE_{}", name.to_ascii_uppercase()), wording.value_of(notice, *variable))
    });
    let environment: Vec<_> = environment.collect();
    let input = fixed_format(wording, notice) + "\n";
    let probes = attempt.context.probes;
    let timeout = wording.contact.timeout;
    // This blocks on a mount that hangs. Until the lease is checked, another voter can take over.
    program::is_permitted(probes, words)
        .map_err(|why| attempt.failure(SendFailureKind::Temporary, &why))?;
    attempt.check_lease()?;
    if attempt.is_probe() {
        return Ok(());
    }
    let ran = program::run(probes, words, &environment, input.as_bytes(), timeout)
        .map_err(|why| attempt.failure(SendFailureKind::Temporary, &why))?;
    let (kind, what) = match ran.end {
        ExitStatus::Code(0) => return Ok(()),
        ExitStatus::Code(code) => (SendFailureKind::Temporary, format!("exited with {code}")),
        ExitStatus::NotStarted(why) => {
            (SendFailureKind::Temporary, format!("was not started: {why}"))
        }
        ExitStatus::Signal(number) => {
            (SendFailureKind::Unanswered, format!("died of signal {number}"))
        }
        ExitStatus::TimedOut => {
            (SendFailureKind::Unanswered, "was killed at its timeout".to_owned())
        }
    };
    let errors = String::from_utf8_lossy(&ran.stderr);
    let last = errors.trim_end().lines().last().map(|line| format!(": {line}"));
    Err(attempt.failure(kind, &format!("{} {what}{}", words[0], last.unwrap_or_default())))
}
