//! The `command` probe. It runs a Nagios plugin, and evaluates its exit code, summary line and
//! performance data (Monitoring Plugins Development Guidelines, "Plugin Output" and "Plugin Return
//! Codes").

use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_alerting::observation::MEASUREMENTS_MAX;
use quorate_protocol::signal::killed_by;
use quorate_protocol::text::one_line;
use quorate_settings::masks;
use quorate_settings::probe_kinds::{CommandProbe, WarningIs};
use quorate_supervisor::oneshot::{ExitStatus, KEPT_BYTES_MAX};

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::{Client, ClientError, program};

// The exit codes of a plugin. The remaining code, 2, means CRITICAL.
const EXIT_OK: i32 = 0;
const EXIT_WARNING: i32 = 1;
const EXIT_UNKNOWN: i32 = 3;

/// Runs the plugin, records its performance data, and derives the result from its exit code.
pub(super) fn probe(
    client: Client<'_>,
    plugin: &CommandProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let ran = program::run(client.context, &plugin.argv, &[], &[], client.deadline.left());
    let ran = ran.map_err(ClientError::local)?;
    masks::in_words(&plugin.argv).iter().for_each(|secret| evidence.hide(secret));

    if let ExitStatus::Code(code) = ran.end {
        evidence.measure("probe_command_exit_code", code.into());
    }
    for (label, value) in performance_data(&String::from_utf8_lossy(&ran.stdout)) {
        let label = one_line(&evidence.quote(label.as_bytes()), NAME_BYTES_MAX);
        *evidence.value("probe_command_perfdata", Some(("label", &label))) = value;
    }

    // The conditions of `expect` apply to standard output and standard error together.
    evidence.answer = [ran.stdout.trim_ascii_end(), b"\n", &ran.stderr].concat();
    if ran.stdout.len().max(ran.stderr.len()) >= KEPT_BYTES_MAX {
        let why = "`expect` cannot be judged: only 4 KiB of the output are read";
        evidence.unread = Some(ClientError::limit(why, "shorten it"));
    }

    // The summary is the first line of the output, up to the `|` that starts the performance data.
    let output = evidence.quote(&evidence.answer);
    let summary = output.split(['|', '\n']).next().unwrap_or_default().trim();
    let summary_or_code =
        |code| if summary.is_empty() { format!("exit code {code}") } else { summary.into() };
    let with_summary =
        |what: String| if summary.is_empty() { what } else { format!("{what}: {summary}") };

    match ran.end {
        ExitStatus::Code(EXIT_OK) => evidence.check_answer().map(|()| summary_or_code(EXIT_OK)),
        // The plugin reports WARNING. By default, the check passes with a warning. With the setting
        // `warning: up`, the warning is discarded. With `warning: down`, this arm is skipped and
        // the check fails.
        ExitStatus::Code(EXIT_WARNING) if evidence.probe.warning != Some(WarningIs::Down) => {
            if evidence.probe.warning != Some(WarningIs::Up) {
                evidence.warn(summary_or_code(EXIT_WARNING));
            }
            evidence.check_answer().map(|()| summary_or_code(EXIT_WARNING))
        }
        ExitStatus::Code(EXIT_UNKNOWN) if plugin.is_unknown_down => {
            Err(ClientError::remote(summary_or_code(EXIT_UNKNOWN)))
        }
        // These codes say nothing about the target. A shell or the dynamic linker exits with 126 or
        // 127 if it cannot start the program.
        ExitStatus::Code(code @ (EXIT_UNKNOWN | 126 | 127)) => Err(ClientError::local(
            with_summary(format!("the command has no result (exit code {code})")),
        )),
        ExitStatus::Code(code) => Err(ClientError::remote(summary_or_code(code))),
        ExitStatus::TimedOut => {
            Err(ClientError::remote(with_summary("the command timed out".into())))
        }
        ExitStatus::Signal(number) => {
            Err(ClientError::local(with_summary(format!("the command was {}", killed_by(number)))))
        }
        ExitStatus::NotStarted(why) => Err(ClientError::local(evidence.quote(why.as_bytes()))),
    }
}

/// Parses the performance data in a plugin's output, and returns the labels and values. Times are
/// converted to seconds, and sizes to bytes.
///
/// Each item has the form `'label'=value[unit];warn;crit;min;max`. Items can appear in two places:
/// after a `|` in the first line, and after the first `|` in the remaining lines.
pub fn performance_data(output: &str) -> Vec<(String, f64)> {
    let (first, others) = output.split_once('\n').unwrap_or((output, ""));
    let mut found = Vec::new();
    for part in [first, others] {
        let (_text, mut rest) = part.split_once('|').unwrap_or_default();
        while let Some((label, tail)) = rest.split_once('=') {
            let (fields, next) = tail.split_once(char::is_whitespace).unwrap_or((tail, ""));
            let label = label.trim().trim_matches('\'').replace("''", "'");
            // Skip an item without a numeric value, such as `U` for "undetermined".
            if let Some(value) = fields.split(';').next().and_then(quantity) {
                found.push((label, value));
            }
            rest = next;
        }
    }

    found.truncate(MEASUREMENTS_MAX);
    found
}

/// Parses a number with an optional unit, and converts it to seconds or bytes.
fn quantity(text: &str) -> Option<f64> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let factor = match &text[digits.len()..] {
        "ms" => 1e-3,
        "us" => 1e-6,
        "KB" | "KiB" => 1024.0,
        "MB" | "MiB" => 1_048_576.0,
        "GB" | "GiB" => 1_073_741_824.0,
        "TB" | "TiB" => 1_099_511_627_776.0,
        _ => 1.0,
    };

    // Some plugins write a decimal comma, depending on their locale.
    let value = digits.replace(',', ".").parse::<f64>().ok()? * factor;
    value.is_finite().then_some(value)
}
