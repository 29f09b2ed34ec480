//! Builds the command line, the environment and the timeout for each program of a step.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::runner::definition::{Role, Step};
use quorate_protocol::runner::record::Environment;
use quorate_settings::duration;
use quorate_supervisor::exec;
use quorate_supervisor::handle::{ProgramKind, RunSpec};
use quorate_supervisor::hooks::messages::HookSpec;
use quorate_wire::environment;
use quorate_wire::json::milliseconds;

use super::{StepHost, StepRun, Task};
use crate::{container, helper, program};

/// The maximum time that a unit gets to stop before it is killed, in the cleanup after a failover.
/// The limit is short, because the next master may already be running the same unit.
const LATE_UNIT_STOP_MAX: Duration = Duration::from_secs(1);
/// How long the init system may take to kill a unit that did not stop in time.
const UNIT_KILL_TIME: Duration = Duration::from_secs(3);

impl StepRun {
    /// Returns the command line, environment and timeout for `task`, or `None` if the step has no
    /// such program.
    pub(super) fn spec(&self, task: Task, time: Duration, host: &StepHost) -> Option<HookSpec> {
        let (cmd, timeout) = match (&self.applied.step, task) {
            (Step::Command { .. }, _) => return None,
            (Step::Script(script), _) => {
                let command = match task {
                    Task::Start => &script.start,
                    Task::Check => &script.check,
                    Task::Stop | Task::Undo => &script.stop,
                };
                (helper::as_user(script.user.as_deref(), command.as_ref()?), time)
            }
            (Step::Unit { name, recycles: true, .. }, Task::Check) => {
                (helper::for_unit(name, helper::CHECK_RECYCLING), time)
            }
            (Step::Unit { name, .. }, Task::Start | Task::Check) => {
                (helper::for_unit(name, task.event()), time)
            }
            (Step::Unit { name, .. }, Task::Stop | Task::Undo) => {
                // A *cleanup* stops a unit that an earlier run has left behind. It is urgent
                // (`is_late`), because the next master may already be running the same unit.
                //
                // Term 0 marks a cleanup that is only a precaution, made when the runner first
                // reads a service file. No failover has happened, so it is not urgent.
                let is_cleanup = self.limits.is_none();
                let is_late = is_cleanup && self.applied.context.term != 0;
                // Give the unit half of `time` to stop, or less if the stop is urgent. After that
                // it is killed.
                let within = if is_late { LATE_UNIT_STOP_MAX.min(time / 2) } else { time / 2 };
                let argv = helper::to_stop_unit(name, within, host);
                (argv, time.saturating_add(UNIT_KILL_TIME))
            }
        };

        // A forced stop (`Task::Undo`) needs no timeout of its own if lease deadlines are set,
        // because the supervisor then kills the program at the kill deadline.
        let has_kill_deadline = task == Task::Undo && self.limits.is_some();
        Some(HookSpec {
            id: task as u64,
            cmd,
            environment: self.environment_on(task, host),
            stdin: String::new(),
            timeout_ms: milliseconds(if has_kill_deadline { duration::LONGEST } else { timeout }),
            // A failed check must not make the supervisor kill the processes that `start` has left
            // running.
            spares_others: task == Task::Check,
        })
    }

    /// Returns how the program of a `command` step is run, or `None` for other kinds of step.
    pub(super) fn run_spec(&self, host: &StepHost) -> Option<RunSpec> {
        let Step::Command { setup, stop_request, .. } = &self.applied.step else { return None };
        let environment = self.environment_on(Task::Start, host);
        let mut environment = without_overridden_defaults(&self.applied.step, environment);
        environment.push(program::setup_variable(setup));

        Some(RunSpec {
            cmd: command_line(&self.applied.step)?,
            environment,
            grace: None,
            stop_request: *stop_request,
            planned_exit_after: self.applied.step.planned_exit_after(),
            // Start the program in the runner's process group, not in a new one. The program will
            // call `setsid`, which would fail if it were the leader of its own group.
            group: exec::foreground(),
            needs_cgroup: false,
            kind: if setup.containers.is_some() {
                ProgramKind::Proxy
            } else {
                ProgramKind::Program
            },
        })
    }

    /// Like `environment`, with what quorate's own programs for containers need.
    fn environment_on(&self, task: Task, host: &StepHost) -> Vec<(String, String)> {
        let step = &self.applied.step;
        let mut environment = self.environment(task);
        if step.stops_containers() || container::name_of(step).is_some() {
            environment.push((container::LEDGERS.to_owned(), host.ledgers.display().to_string()));
        }
        environment
    }

    /// Returns the environment variables of the program for `task`.
    pub(super) fn environment(&self, task: Task) -> Vec<(String, String)> {
        let context = &self.applied.context;
        let is_master = context.role == Role::Master && matches!(task, Task::Start | Task::Check);
        let stop = match task {
            Task::Start | Task::Check => None,
            Task::Stop => Some((environment::STOP, "planned")),
            Task::Undo => Some((environment::STOP, "lost")),
        };

        let own = [
            (environment::EVENT, task.event()),
            (environment::ROLE, if is_master { "master" } else { "backup" }),
        ];
        let own = own.into_iter().chain(stop).map(|(name, value)| (name.into(), value.into()));
        context.environment.iter().cloned().chain(own).collect()
    }
}

/// Returns the command line that the supervisor of a `command` step runs, or `None` for other kinds
/// of step.
pub(super) fn command_line(step: &Step) -> Option<Vec<OsString>> {
    let Step::Command { command, user, .. } = step else { return None };
    let words = match container::name_of(step) {
        Some(_) => container::proxy_command(user.as_deref(), command),
        None => helper::as_user(user.as_deref(), command),
    };
    Some(words.into_iter().map(OsString::from).collect())
}

/// Removes the defaults from `variables` if the daemon's own values apply to `step` instead.
pub(crate) fn without_overridden_defaults(step: &Step, mut variables: Environment) -> Environment {
    if matches!(step, Step::Command { setup, .. } if setup.is_from_command_line) {
        let defaults = environment::plain();
        variables.retain(|(name, _)| defaults.iter().all(|(default, _)| name != default));
    }
    variables
}

/// Returns the daemon's variables if `step` is the program of `quorate serve -- CMD`.
pub(crate) fn inherited_variables(
    step: &Step,
    host: &StepHost,
) -> Option<Arc<[(OsString, OsString)]>> {
    let Step::Command { setup, .. } = step else { return None };
    let runner = host.runner.as_ref()?;
    setup.is_from_command_line.then(|| Arc::clone(&runner.daemon_variables))
}
