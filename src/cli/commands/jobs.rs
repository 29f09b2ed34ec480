//! `quorate job list`, `show` and `forget`: the record of `quorate run --once`.

use std::time::Duration;

use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::jobs::{JobChange, JobRunReport, JobsReport};
use quorate_protocol::jobs::JobOutcome;
use quorate_protocol::text::one_line;
use quorate_system::failure::Exit;

use crate::args::Args;
use crate::client::{self, ANSWER_LIMIT, Answer, ClientError};
use crate::command::CommandGroup::Run;
use crate::command::{
    Access, CommandSpec, DENIED, JSON, NO_ANSWER, OUTPUT_FAILED, Operand, Parsed, UNREACHABLE,
    action, spec,
};
use crate::query::selection::Selection;
use crate::terminal::console::Format;
use crate::terminal::style::{Style, Tone};
use crate::terminal::table::TextTable;

/// How long the daemon may take to have the master change the record.
pub(super) const CHANGE_LIMIT: Duration = Duration::from_secs(30);
/// How many runs of each job the overview shows.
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
        let shown = if selection.name.is_some() { usize::MAX } else { RUNS_SHOWN };
        match format {
            Format::Json => console.print_json(&report)?,
            Format::Text => console.print(&text(&report, shown, console.style))?,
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

impl Answer for JobsReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Jobs(report) = response { Some(report) } else { None }
    }
}

fn text(report: &JobsReport, runs_max: usize, style: Style) -> String {
    let mut table = TextTable::new(&["job", "result", "slot", "node", "started", "took"], style);
    for job in &report.jobs {
        for run in job.runs.iter().take(runs_max) {
            let slot = run.slot.replace('T', " ").replace('Z', "");
            let has_started = has_started(run);
            // The date is that of the slot, or close to it.
            let time = run.at.split_once('T').map_or("", |(_, time)| time.trim_end_matches('Z'));
            let started = if has_started { time } else { "" };
            let cells = [&*job.name, &result(run), &slot, &run.node, started, &took(run)];
            table.add(&cells, tone(run), "");
        }
    }
    let mut text = match report.jobs.is_empty() {
        true => "no job has run yet; see quorate help run\n".to_owned(),
        false => table.text().trim_start().to_owned(),
    };
    let runs = report.jobs.iter().flat_map(|job| &job.runs);
    for run in runs.filter(|run| runs_max == usize::MAX && !run.output.is_empty()) {
        let slot = run.slot.replace('T', " ").replace('Z', "");
        text += &format!("\nLast output of the run of {slot} on {}:\n", run.node);
        text.extend(run.output.iter().map(|line| format!("  {}\n", one_line(line, usize::MAX))));
    }
    if report.master.is_none() {
        text.push_str("this node has no master: the list may be out of date\n");
    }
    text
}

fn has_started(run: &JobRunReport) -> bool {
    !matches!(run.result.known(), Some(JobOutcome::Skipped | JobOutcome::Missed))
}

fn result(run: &JobRunReport) -> String {
    let code = run.exit_code.filter(|code| *code != 0).map(|code| format!(" ({code})"));
    let attempt = (run.attempt > 1).then(|| format!(", attempt {}", run.attempt));
    format!("{}{}{}", run.result, code.unwrap_or_default(), attempt.unwrap_or_default())
}

fn tone(run: &JobRunReport) -> Tone {
    match run.result.known() {
        Some(JobOutcome::Succeeded | JobOutcome::Running) => Tone::Good,
        Some(JobOutcome::Skipped) => Tone::Warn,
        _ => Tone::Bad,
    }
}

fn took(run: &JobRunReport) -> String {
    let rounded = |ms: u64| Duration::from_millis(if ms < 1000 { ms } else { ms - ms % 1000 });
    run.took_ms.map(|ms| humantime::format_duration(rounded(ms)).to_string()).unwrap_or_default()
}
