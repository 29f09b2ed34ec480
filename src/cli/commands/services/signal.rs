//! `quorate service signal`, which sends a signal to the running program of a service. `service show`
//! lists that program with the same request.

use quorate_client::client::{self, ClientError};
use quorate_settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::Request;
use quorate_wire::service_programs::{
    ProgramAction, ProgramAnswer, ProgramOutcome, ProgramQuery, ProgramSignal,
};
use quorate_wire::services::ServiceRequest;

use super::{REQUEST_TIMEOUT, fetch_report, service_name};
use crate::args::Args;
use crate::command::{Parsed, action};
use crate::terminal::console::{Console, Outcome};

/// Parses `service signal`.
pub(super) fn parse(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    let word = args.name("SIGNAL")?;
    let Some(signal) = ProgramSignal::named(&word) else {
        let names = ProgramSignal::ALL.map(ProgramSignal::name).join(", ");
        let word = word.escape_debug();
        return Err(args.error(format!("cannot send the signal `{word}`: use one of {names}")));
    };

    action(move |paths, console| {
        fetch_report(&paths.socket, &name)?;

        let why_unknown = match ask(&paths.socket, &name, ProgramAction::Signal(signal)) {
            Ok(ProgramAnswer::Done(outcome)) => return print(&name, signal, outcome, console),
            Ok(ProgramAnswer::Rejected(why)) => return Err(Failure::new(Exit::No, why)),
            Ok(ProgramAnswer::Unknown(why)) => why,
            Err(error @ (ClientError::TimedOut(_) | ClientError::Disconnected(..))) => {
                error.to_string()
            }
            Err(error) => return Err(error.into_final()),
        };
        let message = format!(
            "{why_unknown}. The signal may have been sent: read the log of {name} before you \
             repeat the command"
        );
        Err(Failure::new(Exit::TryAgain, message))
    })
}

/// Asks the master, once, to perform `action` on the programs of the service `name`.
pub(super) fn ask(
    socket: &ResolvedPath,
    name: &str,
    action: ProgramAction,
) -> Result<ProgramAnswer, ClientError> {
    let request = ServiceRequest::Programs(ProgramQuery { service: name.to_owned(), action });
    client::ask(socket, &Request::Service { request }, REQUEST_TIMEOUT)
}

/// Prints the processes that have got `signal`. Fails unless the service `name` has a program, and each
/// of its programs has got the signal.
fn print(
    name: &str,
    signal: ProgramSignal,
    ProgramOutcome { processes, problems, unit_advice }: ProgramOutcome,
    console: &mut Console<'_>,
) -> Outcome {
    for process in &processes {
        console.print(&format!("sent SIG{} to {process}\n", signal.name()))?;
    }
    if !processes.is_empty() && problems.is_empty() {
        for advice in unit_advice {
            console.note(&format!("note: {advice}"));
        }
        return Ok(Exit::Done);
    }

    let mut reasons = [problems, unit_advice].concat();
    if reasons.is_empty() {
        reasons.push(format!(
            "{name} has no `command` under `run`, so quorate knows no program of it: see quorate \
             service show {name}"
        ));
    }
    Err(Failure::new(Exit::No, reasons.join("; ")))
}
