//! Runs the program of a `command` contact for one notice. The same restrictions apply as to the
//! programs of command checks.

use quorate_alerting::message::{Notice, SendFailure, SendFailureKind};
use quorate_probe::client::program;
use quorate_protocol::signal::killed_by;
use quorate_supervisor::oneshot::ExitStatus;

use super::attempt::Attempt;
use super::webhook::fixed_format;
use super::wording::Wording;
use crate::settings::escape::Syntax;
use crate::settings::template_variable::VARIABLES;
use crate::settings::text_template::TextTemplate;

/// Runs the program `argv`. The template variables are substituted in its arguments and passed in
/// its environment. Its standard input is the JSON that a webhook would get.
pub(super) fn run(
    attempt: &Attempt<'_>,
    wording: &Wording<'_>,
    notice: &Notice,
    argv: &[String],
) -> Result<(), SendFailure> {
    if attempt.collects_routes() {
        return Ok(());
    }

    let values = |variable, limit| wording.value(&[notice], variable, limit);
    let fill = |word: &String| TextTemplate::embedded_in(word).fill(&values, Syntax::Argument);
    // Only the arguments are templates. The name of the program is used as it is.
    let mut filled_argv = vec![argv[0].clone()];
    filled_argv.extend(argv[1..].iter().map(fill));
    let argv = &filled_argv;

    let environment = VARIABLES.iter().map(|(name, variable)| {
        (format!("QUORATE_{}", name.to_ascii_uppercase()), wording.value_of(notice, *variable))
    });
    let environment: Vec<_> = environment.collect();
    let input = fixed_format(wording, notice) + "\n";

    let probes = attempt.context.probes;
    let timeout = wording.contact.timeout;

    // `is_permitted` can block forever if the program is on a hung mount, and another voter must
    // then be able to send the message instead. So call it before `check_lease`: once that check
    // has passed, the message counts as possibly sent, and cannot be left to another voter.
    program::is_permitted(probes, argv)
        .map_err(|why| attempt.failure(SendFailureKind::Temporary, &why))?;
    attempt.check_lease()?;
    if attempt.is_probe() {
        return Ok(());
    }

    let ran = program::run(probes, argv, &environment, input.as_bytes(), timeout)
        .map_err(|why| attempt.failure(SendFailureKind::Temporary, &why))?;
    // A program that was killed may already have delivered the message. So a kill counts as
    // `Unanswered`, which means that the delivery is uncertain.
    let (kind, what) = match ran.end {
        ExitStatus::Code(0) => return Ok(()),
        ExitStatus::Code(code) => (SendFailureKind::Temporary, format!("exited with {code}")),
        ExitStatus::NotStarted(why) => {
            (SendFailureKind::Temporary, format!("was not started: {why}"))
        }
        ExitStatus::Signal(number) => {
            (SendFailureKind::Unanswered, format!("was {}", killed_by(number)))
        }
        ExitStatus::TimedOut => {
            (SendFailureKind::Unanswered, "was killed at its timeout".to_owned())
        }
    };

    let stderr_text = String::from_utf8_lossy(&ran.stderr);
    let last_line = stderr_text.trim_end().lines().last().map(|line| format!(": {line}"));
    Err(attempt.failure(kind, &format!("{} {what}{}", argv[0], last_line.unwrap_or_default())))
}
