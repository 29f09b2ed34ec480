//! A `command` step whose program is `docker run` or `docker compose up`, with Docker or Podman
//! (R318).
//!
//! Such a step becomes two, so that the existing supervisors and the state machine need no further
//! kind of step:
//!
//! ```text
//! a script with only `stop` ── hook supervisor ── stop ─────────┐ reads
//!                                                             ledger
//! the command ── run supervisor ── proxy ── engine ── containers │ writes
//!                     └──────────── pidfd ───────────────┘
//! ```
//!
//! - The `proxy` creates and starts the containers, passes output and signals on, and exits when they
//!   do. To the runner, it is the program.
//! - The `stop` runs after the proxy, at the end of the lease, and in a cleanup. It succeeds only if
//!   nothing of the step runs, or can still start. The `ledger` tells it which containers to look for.
//! - The `watch` finds out whether the node could start the containers, and whether they run on a
//!   follower. It asks the engine through the helper process of `survey`.
//!
//! `engine` runs the commands of a `client`. `plan` has what differs between `single` and `compose`.

mod client;
mod engine;
mod ledger;
mod plan;
mod single;
mod compose;
mod proxy;
mod output;
pub(crate) mod stop;
pub(crate) mod survey;
pub(crate) mod watch;
pub mod escaped;

use std::path::Path;

use quorate_protocol::runner::definition::{START_TIMEOUT, ScriptStep, Step};
use quorate_settings::container_line::ContainerLine;
use quorate_settings::service::{OWN_PROGRAM, Service};

use self::engine::Engine;
use self::ledger::Ledger;
use self::plan::Plan;
use crate::{helper, program};

/// The helper's task for everything that needs the user, the directory and the variables of a step.
pub(crate) const NAME: &str = "containers";
/// The variable with the directory of the ledgers.
pub(crate) const LEDGERS: &str = "QUORATE_LEDGERS";

/// Returns the steps that the state machine runs for `service`, as its lists `run` and `backup`.
pub(crate) fn steps_of(service: &Service) -> [Vec<Step>; 2] {
    [("run", &service.run), ("backup", &service.backup)].map(|(list, steps)| {
        let mut all = Vec::new();
        let mut count = 0;
        for mut step in steps.iter().cloned() {
            if let Step::Command { command, setup, .. } = &mut step
                && ContainerLine::owned(command).is_some()
            {
                // Other steps are not counted, so that a new mount does not rename the containers.
                count += 1;
                let name = format!("{}.{list}.{count}", service.name);
                all.push(stop_step(&name));
                setup.containers = Some(name);
            }
            all.push(step);
        }
        all
    })
}

fn stop_step(name: &str) -> Step {
    Step::Script(ScriptStep {
        start: None,
        stop: Some([OWN_PROGRAM, helper::NAME, stop::NAME, name].map(str::to_owned).into()),
        check: None,
        is_check_resident: false,
        stops_containers: true,
        user: None,
        timeout: START_TIMEOUT,
    })
}

/// Returns the name under which the containers of `step` are known, if `steps_of` has given it one.
pub(crate) fn name_of(step: &Step) -> Option<&str> {
    let Step::Command { setup, .. } = step else { return None };
    setup.containers.as_deref()
}

/// Runs `task` for the container line `command` in the helper process, and returns the exit code.
pub(crate) fn run(task: &str, user: &str, command: &[&str]) -> u8 {
    let command: Vec<_> = command.iter().map(|word| (*word).to_owned()).collect();
    if task == proxy::NAME {
        return proxy::run(user, &command);
    }
    survey::print(task, user, &command)
}

/// Returns the command line of the helper that runs the proxy of `command`.
pub(crate) fn proxy_command(user: Option<&str>, command: &[String]) -> Vec<String> {
    helper_command(proxy::NAME, user, command)
}

fn helper_command(task: &str, user: Option<&str>, command: &[String]) -> Vec<String> {
    let prefix = [helper::PROGRAM, helper::NAME, NAME, task, user.unwrap_or_default()];
    [&prefix.map(str::to_owned), command].concat()
}

/// Opens the ledger of the step for which this helper has been started. Only root may write it, so
/// this has to precede `enter`.
fn open_ledger() -> Result<Ledger, String> {
    let name = program::inherited_setup()?.containers;
    let (Some(directory), Some(name)) = (std::env::var_os(LEDGERS), name) else {
        return Err(format!("{} is started by quorate only", helper::NAME));
    };
    Ledger::open(Path::new(&directory), &name)
}

/// Takes the user, the directory and the variables of the step, and finds the engine of `command`.
///
/// The helper executes no other file afterwards, which would let that user trace it, and write to
/// the ledger (`PR_SET_DUMPABLE` in prctl(2)).
fn enter(user: &str, command: &[String]) -> Result<Plan, String> {
    let line = ContainerLine::owned(command).ok_or("the line starts no containers")?;
    let setup = program::inherited_setup()?;
    let variables = program::prepare(user, &command[0], &setup)?;
    let engine = Engine::of(&line, user, variables)?;
    Ok(Plan::new(engine, line, setup.containers.as_deref().unwrap_or_default()))
}
