//! Tells a user who has typed `quorate run --once` why the job does not start. Nothing is printed
//! unless standard error is a terminal, because cron would send it by email.

use std::io::{self, IsTerminal};
use std::time::Duration;

use log::Level;
use quorate_client::client::STOPPED_FOR_MAINTENANCE;
use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_protocol::jobs::{Claim, JobOutcome};
use quorate_protocol::signal;
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{self, Stopwatch};
use quorate_wire::control::Request;
use quorate_wire::jobs::JobsReport;

use super::print;

/// A shorter wait is not explained. Even on the master, the start of a job takes a moment.
const EXPLAIN_AFTER: Duration = Duration::from_secs(1);

/// What a job is waiting for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum JobWait {
    Daemon,
    /// The start of the job on the master, for at most this long.
    Start(Duration),
    /// The start of the named services or hook on this master, for at most this long.
    Services(String, Duration),
    /// The end of a run that this process may have to repeat (`--again`).
    End,
}

pub(super) struct JobNotes<'a> {
    socket: &'a ResolvedPath,
    claim: Claim,
    began: Stopwatch,
    /// The wait that was explained last.
    explained: Option<JobWait>,
}

impl<'a> JobNotes<'a> {
    pub(super) fn new(socket: &'a ResolvedPath, claim: Claim) -> Self {
        Self { socket, claim, began: Stopwatch::start(), explained: None }
    }

    /// Says what the job is waiting for, once for each reason.
    pub(super) fn explain_wait(&mut self, wait: JobWait) {
        let is_due =
            self.began.elapsed() >= EXPLAIN_AFTER && self.explained.as_ref() != Some(&wait);
        if !is_due || !io::stderr().is_terminal() {
            return;
        }

        self.explained = Some(wait.clone());
        self.print(&match wait {
            JobWait::Daemon => "waiting for the daemon, which does not answer".to_owned(),
            JobWait::Start(limit) => format!(
                "{}; waiting up to {} for a master to start the run of {}, which counts as missed \
                 after that. To run the job now, press Ctrl-C and type the command on the master",
                self.master(),
                humantime::format_duration(limit),
                slot_name(&self.claim)
            ),
            JobWait::Services(awaited, limit) => format!(
                "waiting for {awaited} to finish starting; the job starts anyway after {}. To run \
                 it now, press Ctrl-C and repeat the command with --wait 0s",
                humantime::format_duration(limit)
            ),
            JobWait::End => format!("{}; waiting for its end, because of --again", self.result()),
        });
    }

    /// Says that the slot has had its run, and with which result.
    pub(super) fn explain_closed_slot(&self) {
        if io::stderr().is_terminal() {
            let next = clock::wall_text_of_seconds(self.claim.slot.until.0);
            self.print(&format!("not started: {}; the next slot begins at {next}", self.result()));
        }
    }

    fn master(&self) -> String {
        match client::status(self.socket, ANSWER_LIMIT) {
            Ok(status) if status.suspended.is_some() => STOPPED_FOR_MAINTENANCE.to_owned(),
            Ok(status) => match status.master {
                Some(master) => format!("the master is {}", master.id),
                None => "there is no master".to_owned(),
            },
            Err(why) => format!("the master is unknown ({why})"),
        }
    }

    /// Describes the last run in the slot.
    fn result(&self) -> String {
        let slot = slot_name(&self.claim);
        let jobs = match self.jobs() {
            Ok(report) => report.jobs,
            Err(why) => {
                return format!("the slot {slot} has already run; its result is unknown ({why})");
            }
        };
        let own = jobs.iter().filter(|job| job.name == *self.claim.job);
        let Some(run) = own.flat_map(|job| &job.runs).find(|run| run.slot == slot) else {
            return "the job has already run at this local time, or in later slots".to_owned();
        };

        let node = &run.node;
        if let Some(number) = run.signal {
            return format!(
                "the slot {slot} has already run on {node}, and was {}",
                signal::killed_by(number.into())
            );
        }
        match (run.result.known(), run.exit_code) {
            (Some(JobOutcome::Running), _) => {
                format!("the slot {slot} is already running on {node}")
            }
            (Some(JobOutcome::Skipped), _) => {
                format!("the slot {slot} was skipped, because an earlier run had not ended")
            }
            (_, Some(code @ 1..)) => {
                format!("the slot {slot} has already run on {node} (failed with exit code {code})")
            }
            (_, Some(0) | None) => {
                format!("the slot {slot} has already run on {node} ({})", run.result)
            }
        }
    }

    fn jobs(&self) -> Result<JobsReport, String> {
        client::ask(self.socket, &Request::Jobs {}, ANSWER_LIMIT).map_err(|error| error.to_string())
    }

    fn print(&self, text: &str) {
        print(Level::Info, &format!("job {}: {text}", self.claim.job));
    }
}

/// Returns the name of the claimed slot, which is its start time.
pub(super) fn slot_name(claim: &Claim) -> String {
    clock::wall_text_of_seconds(claim.slot.from.0)
}
