//! Finds out whether the steps of `run` are running on a node that is not master (R142).
//!
//! Each watched step has its own thread, so a slow `check` does not delay the watch of a unit. The
//! state machine decides which steps are watched, and what follows from their states.

use std::collections::BTreeMap;
use std::time::Duration;

use log::Level;
use quorate_protocol::runner::definition::{ScriptStep, Step};
use quorate_protocol::runner::effects::{StepState, WatchResult};
use quorate_protocol::runner::record::AppliedStep;
use quorate_settings::service::Service;
use quorate_supervisor::exec;
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::init::Init;
use quorate_system::logger::repeated;
use quorate_wire::environment;

use crate::container;
use crate::container::survey::ContainerStep;
use crate::container::watch::StrayContainers;
use crate::probe_program::{EXIT_SUCCESS, ProbeProgram, ProgramExecutor};
use crate::probes::{ProbeThread, UNITS_INTERVAL};
use crate::step::StepHost;
use crate::unit::Unit;
use crate::unit::watch::{TraceChange, UnitWatch};

/// How often the `check` of a script runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long one check may take. The master has the same limit.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The threads that watch the steps of one service, by the index of their step.
#[derive(Default)]
pub(super) struct StrayWatch(BTreeMap<usize, ProbeThread<Option<WatchResult>>>);

impl StrayWatch {
    /// Watches exactly `steps`, which belong to `service`. A step that is already being watched keeps
    /// its thread.
    pub(super) fn set(&mut self, steps: &[AppliedStep], service: &Service, host: &StepHost) {
        self.0.retain(|index, _| steps.iter().any(|applied| applied.index == *index));
        for applied in steps {
            self.0.entry(applied.index).or_insert_with(|| watch(applied, service, host));
        }
    }

    pub(super) fn results(&self) -> BTreeMap<usize, Option<WatchResult>> {
        self.0.iter().map(|(index, thread)| (*index, thread.latest())).collect()
    }
}

fn watch(
    applied: &AppliedStep,
    service: &Service,
    host: &StepHost,
) -> ProbeThread<Option<WatchResult>> {
    let launcher = &host.launcher;
    if let Some(name) = applied.step.unit() {
        return ProbeThread::step_state(launcher, UNITS_INTERVAL, unit_state(name));
    }
    if let Step::Script(script @ ScriptStep { check: Some(check), .. }) = &applied.step {
        let inspect = check_state(applied, script, check);
        return ProbeThread::step_state(launcher, CHECK_INTERVAL, inspect);
    }

    // Any other watched step stops the containers of the next one.
    let [run, _] = container::steps_of(service);
    let next = run.get(applied.index + 1);
    let step = next.and_then(|step| ContainerStep::on(host, step, &applied.context.environment));
    let mut strays = step.map(StrayContainers::new);
    let inspect = move || strays.as_mut().map_or(StepState::Unknown, StrayContainers::look);
    ProbeThread::step_state(launcher, UNITS_INTERVAL, inspect)
}

/// Returns a function that determines the state of the unit `name`.
fn unit_state(name: &str) -> impl FnMut() -> StepState + use<> {
    let mut watch = UnitWatch::new(name.to_owned());
    let mut was_stopped = true;

    move || {
        // Do not query the init system if the unit was stopped last time, and its state files and
        // processes have not changed since.
        let is_unchanged = watch.compare_traces() == TraceChange::Unchanged;
        if !is_unchanged || !was_stopped {
            // A unit whose state cannot be determined counts as running.
            let is_stopped = |init| Unit { init, name: watch.name() }.is_stopped() == Ok(true);
            was_stopped = Init::running().is_none_or(is_stopped);
        }
        if was_stopped { StepState::Stopped } else { StepState::Running }
    }
}

/// Returns a function that runs or asks the `check` of `script`.
fn check_state(
    applied: &AppliedStep,
    script: &ScriptStep,
    check: &[String],
) -> impl FnMut() -> StepState + use<> {
    let mut variables = applied.context.environment.clone();
    let own = [(environment::EVENT, "check"), (environment::ROLE, "backup")];
    variables.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let mut executor = ProgramExecutor::new(variables);

    let argv = check.to_vec();
    let user = script.user.clone();
    let is_resident = script.is_check_resident;
    let warning = format!(
        "service {}: cannot tell whether {} runs on this node: its check times out or cannot run",
        applied.context.service, applied.step
    );

    move || {
        let ran = executor.execute(ProbeProgram {
            argv: &argv,
            user: user.as_deref(),
            is_resident,
            timeout: CHECK_TIMEOUT,
            code_max: EXIT_SUCCESS,
        });
        let state = ran.map_or(StepState::Unknown, |ran| state_after(&ran.end));
        if state == StepState::Unknown {
            repeated(Level::Warn, warning.clone());
        }
        state
    }
}

/// Returns the state of a step whose `check` has ended with `status`.
fn state_after(status: &ExitStatus) -> StepState {
    let no_program = [exec::CANNOT_START, exec::NOT_FOUND].map(i32::from);
    match status {
        ExitStatus::Code(EXIT_SUCCESS) => StepState::Running,
        ExitStatus::Code(code) if !no_program.contains(code) => StepState::Stopped,
        ExitStatus::Code(_)
        | ExitStatus::Signal(_)
        | ExitStatus::TimedOut
        | ExitStatus::NotStarted(_) => StepState::Unknown,
    }
}
