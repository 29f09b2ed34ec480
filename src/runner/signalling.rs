//! Finds the main processes of a service's programs, and sends them an operator's signal (R314).

use std::io;

use quorate_protocol::runner::definition::Step;
use quorate_protocol::types::Moment;
use quorate_system::clock;
use quorate_system::init::Init;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::{self, Process, name_of};
use quorate_wire::service_programs::{
    ProgramAction, ProgramOutcome, ProgramQuery, ProgramSignal, ServiceProcess,
};
use rustix::io::Errno;
use rustix::process::Signal;

use crate::host::Host;
use crate::step::StepRun;
use crate::unit::Unit;
use crate::{helper, program};

/// Carries out `query` on this machine, which is the node `node`. Does nothing after `expires`, because
/// the operator has been told of a timeout by then, and may have repeated the command.
pub(super) fn answer(
    query: &ProgramQuery,
    expires: Moment,
    host: &Host,
    node: &str,
) -> ProgramOutcome {
    let name = &query.service;
    let mut outcome = ProgramOutcome::default();
    if clock::now().may_have_reached(expires) {
        outcome.problems.push(format!("the service runner of {node} is too busy: try again"));
        return outcome;
    }

    let mut reached = 0;
    for run in host.runs_of(name) {
        let Some((step, id)) = run.master_program() else { continue };
        match act_on(run, step, id, query.action, node) {
            Ok(processes) => {
                reached += usize::from(!processes.is_empty());
                outcome.processes.extend(processes);
            }
            Err(error) => outcome.problems.push(format!(
                "the service runner of {node} cannot reach process {} of {name}: {error}",
                id.0
            )),
        }
    }

    let service = host.services().find(|service| service.name == *name);
    let steps = service.map(|service| service.run.as_slice()).unwrap_or_default();
    let commands = steps.iter().filter(|step| matches!(step, Step::Command { .. })).count();
    if reached + outcome.problems.len() < commands {
        outcome.problems.push(format!(
            "a program of {name} is not running on {node}: see quorate service list"
        ));
    }

    outcome.unit_advice = steps.iter().filter_map(|step| reload_advice(step, node)).collect();
    outcome
}

/// Performs `action` on the process `id`, and describes that process. For a proxy, which passes a
/// signal on, its containers are described instead. Returns nothing if the process has exited, or has
/// not executed the program of `step` yet.
fn act_on(
    run: &StepRun,
    step: &Step,
    id: (i32, u64),
    action: ProgramAction,
    node: &str,
) -> io::Result<Vec<ServiceProcess>> {
    let (pid, _) = id;
    let Some(process) = Process::read(pid)?.filter(|it| it.id() == id && !it.is_dead()) else {
        return Ok(Vec::new());
    };
    if run.containers.is_none() && is_launcher(&name_of(pid), step) {
        return Ok(Vec::new());
    }

    let containers = run.containers.iter().flatten().filter(|id| procfs::is_alive(**id));
    let mut shown: Vec<_> = containers.map(|(pid, _)| *pid).collect();
    if shown.is_empty() {
        shown.push(pid);
    }
    let describe = |pid| ServiceProcess { node: node.to_owned(), pid, name: name_of(pid) };
    let described = shown.into_iter().map(describe).collect();

    if let ProgramAction::Signal(signal) = action {
        let pinned = match PidFd::of(&process) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => {
                return Ok(Vec::new());
            }
            opened => opened?,
        };
        pinned.signal(signal_of(signal))?;
    }
    Ok(described)
}

/// Returns whether a process with this `name` is still one of the helpers that start the program of
/// `step`, which a signal would kill. A process is named after the file that it executes (execve(2)).
fn is_launcher(name: &str, step: &Step) -> bool {
    let Step::Command { command, .. } = step else { return false };
    let ending = format!("/{name}");
    helper::PROGRAM.ends_with(&ending) && !program::file_of(&command[0]).ends_with(&ending)
}

/// Returns how to reload `step`, if it is a unit.
fn reload_advice(step: &Step, node: &str) -> Option<String> {
    let Step::Unit { name, .. } = step else { return None };
    let command = Unit { init: Init::running()?, name }.reload_command();
    Some(format!(
        "the unit {name} gets no signal from quorate: to reload it, run `{command}` on {node}"
    ))
}

fn signal_of(signal: ProgramSignal) -> Signal {
    match signal {
        ProgramSignal::Hup => Signal::HUP,
        ProgramSignal::Usr1 => Signal::USR1,
        ProgramSignal::Usr2 => Signal::USR2,
        ProgramSignal::Winch => Signal::WINCH,
        ProgramSignal::Ttin => Signal::TTIN,
        ProgramSignal::Ttou => Signal::TTOU,
        ProgramSignal::Alrm => Signal::ALARM,
        ProgramSignal::Cont => Signal::CONT,
        ProgramSignal::Int => Signal::INT,
        ProgramSignal::Quit => Signal::QUIT,
        ProgramSignal::Term => Signal::TERM,
        ProgramSignal::Abrt => Signal::ABORT,
        ProgramSignal::Kill => Signal::KILL,
    }
}
