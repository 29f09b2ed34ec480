//! Notices two different commands that share the name of a job, of which only one ever runs (R333).
//!
//! One line of a crontab can also give different commands, if it contains the date or has been
//! edited. So a command that finds its slot taken by another fails only in these cases:
//!
//! | the two commands | differ in |
//! |---|---|
//! | were started together | any character |
//! | were started in the same minute | more than digits |
//! | met in an earlier slot too | more than digits |

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::jobs::{Claim, JobRecord, RunId, Slot};
use quorate_protocol::types::Hash;
use quorate_wire::jobs::JobCommand;

/// The most time between the starts of two lines that cron runs for the same minute.
const TOGETHER_WITHIN: Duration = Duration::from_secs(2);
const MINUTE: Duration = Duration::from_mins(1);

/// The commands of the runs that this daemon has claimed.
#[derive(Debug, Default)]
pub(crate) struct JobCommands(BTreeMap<RunId, RunCommand>);

#[derive(Debug)]
struct RunCommand {
    command: JobCommand,
    /// The outline of the last other command that has found the slot taken by this run.
    displaced: Option<Hash>,
}

impl JobCommands {
    pub(crate) fn add(&mut self, id: RunId, command: JobCommand) {
        self.0.entry(id).or_insert(RunCommand { command, displaced: None });
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(RunId) -> bool) {
        self.0.retain(|id, _| is_kept(*id));
    }

    /// Returns whether `command` stems from another line than the run that has taken its slot.
    pub(crate) fn is_second_line(
        &mut self,
        record: &JobRecord,
        claim: &Claim,
        command: &JobCommand,
    ) -> bool {
        let Some(job) = record.jobs.get(&claim.job) else { return false };
        let runs_in = |is_wanted: &dyn Fn(Slot) -> bool| {
            job.runs.iter().rfind(|run| is_wanted(run.slot)).and_then(|run| run.id)
        };
        let earlier = runs_in(&|slot| slot < claim.slot).and_then(|id| self.0.get(&id));
        let was_displaced = earlier.is_some_and(|run| run.displaced == Some(command.outline));
        let taken = runs_in(&|slot| slot == claim.slot).and_then(|id| self.0.get_mut(&id));
        let Some(RunCommand { command: ran, displaced }) = taken else { return false };

        if ran.outline == command.outline {
            let apart = ran.started.since(command.started).max(command.started.since(ran.started));
            return ran.digest != command.digest && apart < TOGETHER_WITHIN;
        }
        *displaced = Some(command.outline);
        was_displaced
            || Slot::containing(ran.started, MINUTE) == Slot::containing(command.started, MINUTE)
    }
}
