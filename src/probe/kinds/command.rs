//! The `command` probe: a Nagios plugin, with its exit code, summary and performance data
//! (Monitoring Plugins Development Guidelines, "Plugin Output" and "Plugin Return Codes").

use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_alerting::observation::MEASUREMENTS_MAX;
use quorate_config::settings::masks;
use quorate_config::settings::probe_kinds::{CommandProbe, WarningIs};
use quorate_protocol::text::one_line;
use quorate_supervisor::oneshot::{ExitStatus, KEPT_BYTES_MAX};

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::{Client, ClientError, program};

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
    evidence.answer = [ran.stdout.trim_ascii_end(), b"\n", &ran.stderr].concat();
    if ran.stdout.len().max(ran.stderr.len()) >= KEPT_BYTES_MAX {
        let why = "`expect` cannot be judged: only 4 KiB of the output are read";
        evidence.unread = Some(ClientError::limit(why, "shorten it"));
    }
    let output = evidence.quote(&evidence.answer);
    let summary = output.split(['|', '\n']).next().unwrap_or_default().trim();
    let or_code =
        |code| if summary.is_empty() { format!("exit code {code}") } else { summary.into() };
    let after = |what: String| if summary.is_empty() { what } else { format!("{what}: {summary}") };
    match ran.end {
        ExitStatus::Code(code @ (0 | 1))
            if code == 0 || evidence.probe.warning != Some(WarningIs::Down) =>
        {
            if code == 1 && evidence.probe.warning != Some(WarningIs::Up) {
                evidence.warn(or_code(code));
            }
            evidence.check_answer().map(|()| or_code(code))
        }
        ExitStatus::Code(3) if plugin.is_unknown_down => Err(ClientError::remote(or_code(3))),
        // UNKNOWN, and a shell's or the dynamic linker's codes for what it cannot start.
        ExitStatus::Code(code @ (3 | 126 | 127)) => {
            Err(ClientError::local(after(format!("the command has no result (exit code {code})"))))
        }
        ExitStatus::Code(code) => Err(ClientError::remote(or_code(code))),
        ExitStatus::TimedOut => Err(ClientError::remote(after("the command timed out".into()))),
        ExitStatus::Signal(number) => {
            Err(ClientError::local(after(format!("the command was killed by signal {number}"))))
        }
        ExitStatus::NotStarted(why) => Err(ClientError::local(evidence.quote(why.as_bytes()))),
    }
}

/// The labels and values of `'label'=value[unit];warn;crit;min;max`, in seconds and bytes where a
/// unit says so. They follow a `|` in the first line, and the first `|` of the other lines.
pub fn performance_data(output: &str) -> Vec<(String, f64)> {
    let (first, others) = output.split_once('\n').unwrap_or((output, ""));
    let mut found = Vec::new();
    for part in [first, others] {
        let mut rest = part.split_once('|').unwrap_or_default().1;
        while let Some((label, tail)) = rest.split_once('=') {
            let (fields, next) = tail.split_once(char::is_whitespace).unwrap_or((tail, ""));
            let label = label.trim().trim_matches('\'').replace("''", "'");
            found.extend(fields.split(';').next().and_then(quantity).map(|value| (label, value)));
            rest = next;
        }
    }
    found.truncate(MEASUREMENTS_MAX);
    found
}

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
    Some(digits.replace(',', ".").parse::<f64>().ok()? * factor).filter(|value| value.is_finite())
}
