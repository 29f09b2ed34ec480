//! Handover requests, and the exit codes of their outcomes.

use core::time::Duration;

use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{HandoverReport, Request, Response, StatusReport};
use quorate_config::wire::words::HandoverOutcome;
use quorate_protocol::types::NodeId;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use crate::client::{self, ANSWER_LIMIT, Answer, Client, ClientError};
use crate::terminal::console::Console;

/// Ends the hold-off that a step-down of `node` left, on whichever node it was requested. False if
/// there is none.
pub(crate) fn end_hold_off(
    socket: &ResolvedPath,
    node: &NodeId,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let name = node.as_str();
    if !is_held_off(&client::status(socket, ANSWER_LIMIT)?, name) {
        return Ok(false);
    }
    let request = Request::Online { node: name.to_owned() };
    match client::ask(socket, &request, ANSWER_LIMIT) {
        Ok(()) => {}
        // A daemon of the previous release does not know this request.
        Err(ClientError::Refused(_)) => return Ok(false),
        Err(error) => return Err(error.into()),
    }
    let asked = Stopwatch::start();
    while is_held_off(&client::status(socket, ANSWER_LIMIT)?, name) {
        if asked.left_of(ONLINE_LIMIT).is_zero() {
            let message = format!(
                "{name} was asked to end its hold-off, but has not confirmed it: check `quorate \
                 status`, and run `quorate online {name}` on that node"
            );
            return Err(Failure::new(Exit::TryAgain, message));
        }
        pause(POLL_EVERY);
    }
    console.note(&format!("the hold-off of {name} has ended: it can be master again"));
    Ok(true)
}

pub(crate) fn is_held_off(report: &StatusReport, node: &str) -> bool {
    let of_peer = || {
        let peer = report.peers.iter().find(|peer| peer.id == node);
        peer.is_some_and(|peer| peer.hold_off_left_ms.is_some())
    };
    if report.node == node { report.hold_off_left_ms.is_some() } else { of_peer() }
}

/// Requests a handover, and returns the report if it succeeded. Any other outcome is an error with
/// its exit code.
pub(crate) fn hand_over(
    socket: &ResolvedPath,
    request: &Request,
    console: &mut Console<'_>,
) -> Result<HandoverReport, Failure> {
    let report = request_handover(socket, request, console)?;
    check_outcome(&report).map(|()| report)
}

/// Requests a handover, and returns the daemon's report. While the master is stopping, it prints
/// what that waits for.
pub(crate) fn request_handover(
    socket: &ResolvedPath,
    request: &Request,
    console: &mut Console<'_>,
) -> Result<HandoverReport, Failure> {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    let failure = |error: ClientError| unknown_outcome(error, "check quorate status");
    client.send(request).map_err(failure)?;
    let mut waited = Stopwatch::start();
    let mut shown = None;
    while !client.has_answer(PROGRESS_EVERY).map_err(failure)?
        && !waited.left_of(HANDOVER_LIMIT).is_zero()
    {
        // A daemon that fails is noticed on the first connection.
        let status = client::status(socket, ANSWER_LIMIT).ok();
        let Some(words) = status.and_then(|status| status.stopping) else { continue };
        waited = Stopwatch::start();
        if shown.as_ref() != Some(&words) {
            console.note(&words);
            shown = Some(words);
        }
    }
    client.receive_as().map_err(failure)
}

impl Answer for HandoverReport {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::Handover(report) = response { Some(report) } else { None }
    }
}

/// Whether the handover succeeded; if not, the message and the exit code.
pub(crate) fn check_outcome(report: &HandoverReport) -> Result<(), Failure> {
    let exit = handover_exit(report);
    if exit == Exit::Done { Ok(()) } else { Err(Failure::new(exit, &*report.message)) }
}

/// The error after a request that may have succeeded anyway. `how` says how to find out.
pub(crate) fn unknown_outcome(error: ClientError, how: &str) -> Failure {
    let words = error.to_string();
    match error {
        ClientError::Refused(_) => Failure::new(Exit::No, words),
        ClientError::Busy(_) => Failure::new(Exit::TryAgain, words),
        ClientError::Forbidden(_) => Failure::new(Exit::Permission, words),
        ClientError::NotRunning(_)
        | ClientError::Unreachable(_)
        | ClientError::Denied(_)
        | ClientError::Untrusted(..)
        | ClientError::TooLong(_)
        | ClientError::TimedOut(_)
        | ClientError::Disconnected(..)
        | ClientError::UnexpectedReply(_) => {
            Failure::new(Exit::TryAgain, format!("the outcome is unknown, {how}: {words}"))
        }
    }
}

/// The exit code for the outcome of a handover.
pub(crate) fn handover_exit(report: &HandoverReport) -> Exit {
    let needs_force = [Code::HandoverDataBehind, Code::HandoverFellBehind, Code::HandoverNotUndone];
    let needs_force = needs_force.into_iter().any(|code| report.reason == Some(code.into()));
    match report.outcome.known() {
        Some(
            HandoverOutcome::HandedOver | HandoverOutcome::SteppedDown | HandoverOutcome::Unchanged,
        ) => Exit::Done,
        Some(HandoverOutcome::Refused) if needs_force => Exit::NeedsForce,
        Some(HandoverOutcome::Refused) => Exit::No,
        Some(HandoverOutcome::Unknown) | None => Exit::TryAgain,
    }
}

/// Time between two checks of what a handover is waiting for.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// Time limit for a handover, apart from the time in which the master is stopping.
pub(crate) const HANDOVER_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for a node to confirm that its hold-off has ended.
pub(crate) const ONLINE_LIMIT: Duration = Duration::from_secs(10);

/// Time between two checks of that.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(50);
