//! `quorate job list` and `job show` print the recorded runs of jobs, and `job forget` deletes
//! them. A job is a program that is started with `quorate run --once`.

use std::time::Duration;

use quorate_client::client::CHANGE_LIMIT;
use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_protocol::jobs::JobOutcome;
use quorate_protocol::signal;
use quorate_protocol::text::one_line;
use quorate_system::failure::Exit;
use quorate_wire::control::Request;
use quorate_wire::jobs::{JobChange, JobRunReport, JobsReport};

use crate::args::Args;
use crate::command::CommandGroup::Run;
use crate::command::{
    Access, CommandSpec, DENIED, JSON, NO_ANSWER, OUTPUT_FAILED, Operand, Parsed, UNREACHABLE,
    action, spec,
};
use crate::query::selection::Selection;
use crate::terminal::console::Format;
use crate::terminal::style::{Style, Tone};
use crate::terminal::table::TextTable;

/// How many runs of each job `quorate job list` shows if no job is named.
const RUNS_SHOWN: usize = 3;

pub(super) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("JOB"),
    flags: &[JSON],
    about: "Shows the last three slots of each job of `run --once`, newest first: the\n\
            result, the node, the start and the duration. With JOB or --json it shows\n\
            all that are kept, up to ten for each job. Times are in UTC.",
    exits: &[(1, "no job has that name"), UNREACHABLE, OUTPUT_FAILED, NO_ANSWER, DENIED],
    access: Access::Remote,
    examples: "quorate job list\n\
               quorate job list backup",
    ..spec("job list", Run, "list the last runs of jobs", list)
};

pub(super) const SHOW: CommandSpec = CommandSpec {
    name: "job show",
    operand: Operand::One("JOB"),
    summary: "show all recorded runs of a job",
    about: "If the job runs with --publish-output, also shows the last lines of its last\n\
            failed run. With --json, the output is that of `quorate job list JOB`.",
    examples: "quorate job show backup",
    ..LIST
};

fn list(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();

    action(move |paths, console| {
        let mut report: JobsReport = client::ask(&paths.socket, &Request::Jobs {}, ANSWER_LIMIT)?;
        selection.retain(&mut report.jobs, |job| &job.name)?;

        let is_detailed = selection.name.is_some();
        match format {
            Format::Json => console.print_json(&report)?,
            Format::Text => console.print(&text(&report, is_detailed, console.style))?,
        }
        Ok(Exit::Done)
    })
}

pub(super) const FORGET: CommandSpec = CommandSpec {
    operand: Operand::One("JOB"),
    about: "Removes a job from the list, and ends the job's incident. The job can then\n\
            start again in the current slot.",
    exits: &[
        (1, "no job has that name, or it is running"),
        UNREACHABLE,
        (75, "no master has confirmed it"),
        DENIED,
    ],
    access: Access::Remote,
    examples: "quorate job forget backup",
    ..spec("job forget", Run, "remove a job and its runs from the list", forget)
};

fn forget(args: &mut Args) -> Parsed {
    let request = Request::ChangeJobs { change: JobChange::Forget(args.name("JOB")?.into()) };
    action(move |paths, _| {
        client::ask::<()>(&paths.socket, &request, CHANGE_LIMIT)
            .map_err(ClientError::into_final)?;
        Ok(Exit::Done)
    })
}

/// Renders a table with the last `RUNS_SHOWN` runs of each job. If `is_detailed` is set, the table
/// has all runs, and the recorded output of failed runs follows it.
fn text(report: &JobsReport, is_detailed: bool, style: Style) -> String {
    let runs_max = if is_detailed { usize::MAX } else { RUNS_SHOWN };
    let mut table = TextTable::new(&["job", "result", "slot", "node", "started", "took"], style);
    for job in &report.jobs {
        for run in job.runs.iter().take(runs_max) {
            let slot = slot_text(run);
            // Show only the time of day at which the run started. The date is omitted, because it
            // is the same as, or close to, the scheduled date in the slot column.
            let time = run.at.split_once('T').map_or("", |(_, time)| time.trim_end_matches('Z'));
            let started = if has_started(run) { time } else { "" };
            let cells = [&*job.name, &result(run), &slot, &run.node, started, &took(run)];
            table.add(&cells, tone(run), "");
        }
    }

    let mut text = match report.jobs.is_empty() {
        true => "no job has run yet; see quorate help run\n".to_owned(),
        false => table.text().trim_start().to_owned(),
    };

    if is_detailed {
        let runs = report.jobs.iter().flat_map(|job| &job.runs);
        for run in runs.filter(|run| !run.output.is_empty()) {
            let slot = slot_text(run);
            text += &format!("\nLast output of the run of {slot} on {}:\n", run.node);
            text.extend(
                run.output.iter().map(|line| format!("  {}\n", one_line(line, usize::MAX))),
            );
        }
    }

    if report.master.is_none() {
        text.push_str("this node has no master: the list may be out of date\n");
    }
    text
}

/// Formats the time slot of a run: `2025-03-01T04:00:00Z` becomes `2025-03-01 04:00:00`.
fn slot_text(run: &JobRunReport) -> String {
    run.slot.replace('T', " ").replace('Z', "")
}

/// Returns whether the job's program was started, which is true of every run that was not skipped
/// or missed.
fn has_started(run: &JobRunReport) -> bool {
    !matches!(run.result.known(), Some(JobOutcome::Skipped | JobOutcome::Missed))
}

/// Formats the result of a run, such as `failed (3), attempt 2`.
fn result(run: &JobRunReport) -> String {
    let cause = match (run.signal, run.exit_code) {
        (Some(number), _) => match signal::name(number.into()) {
            Some(name) => format!(" ({name})"),
            None => format!(" (signal {number})"),
        },
        (None, Some(code @ 1..)) => format!(" ({code})"),
        (None, Some(0) | None) => String::new(),
    };
    let attempt = (run.attempt > 1).then(|| format!(", attempt {}", run.attempt));
    format!("{}{cause}{}", run.result, attempt.unwrap_or_default())
}

fn tone(run: &JobRunReport) -> Tone {
    match run.result.known() {
        Some(JobOutcome::Succeeded | JobOutcome::Running) => Tone::Good,
        Some(JobOutcome::Skipped) => Tone::Warn,
        _ => Tone::Bad,
    }
}

/// Formats the duration of a run. A duration of a second or more is rounded down to whole seconds.
fn took(run: &JobRunReport) -> String {
    let rounded = |ms: u64| Duration::from_millis(if ms < 1000 { ms } else { ms - ms % 1000 });
    run.took_ms.map(|ms| humantime::format_duration(rounded(ms)).to_string()).unwrap_or_default()
}
