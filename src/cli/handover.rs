//! Requests to hand mastership over to another node, and the exit codes for their outcomes.

use core::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT, Client, ClientError};
use quorate_protocol::types::NodeId;
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::codes::Code;
use quorate_wire::control::{HandoverReport, Request, StatusReport};
use quorate_wire::words::HandoverOutcome;

use crate::terminal::console::Console;

/// Ends the hold-off of `node`, which is the period after a step-down in which it does not run for
/// election. `node` need not be the local node. Returns false if no hold-off was ended.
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
    client::ask::<()>(socket, &request, ANSWER_LIMIT)?;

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

/// Returns whether `node` is held off: it has recently stepped down as master, and does not run for
/// election for a while.
pub(crate) fn is_held_off(report: &StatusReport, node: &str) -> bool {
    if report.node == node {
        return report.hold_off_left_ms.is_some();
    }

    let peer = report.peers.iter().find(|peer| peer.id == node);
    peer.is_some_and(|peer| peer.hold_off_left_ms.is_some())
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

/// Requests a handover, and returns the daemon's report. While the master is stopping, prints what
/// the master is waiting for.
pub(crate) fn request_handover(
    socket: &ResolvedPath,
    request: &Request,
    console: &mut Console<'_>,
) -> Result<HandoverReport, Failure> {
    let mut client = Client::connect(socket, ANSWER_LIMIT)?;
    let failure = |error: ClientError| unknown_outcome(error, "check quorate status");
    client.send(request).map_err(failure)?;

    // Wait for the reply. The timeout starts again whenever the status shows that the old master is
    // still at work on the handover.
    let mut waited = Stopwatch::start();
    let mut shown_progress = None;
    while !client.has_answer(PROGRESS_EVERY).map_err(failure)?
        && !waited.left_of(HANDOVER_LIMIT).is_zero()
    {
        // Ignore an error from this status request. If the daemon has failed, the pending handover
        // request fails too, and its error is reported.
        let status = client::status(socket, ANSWER_LIMIT).ok();
        let Some(progress) = status.and_then(progress_of) else { continue };
        waited = Stopwatch::start();
        if shown_progress.as_ref() != Some(&progress) {
            console.note(&progress);
            shown_progress = Some(progress);
        }
    }

    client.receive_as().map_err(failure)
}

/// Returns what a handover is waiting for, if `status` shows that.
fn progress_of(status: StatusReport) -> Option<String> {
    if status.awaits_copy {
        return Some("waiting for the successor's copy of the data to catch up".to_owned());
    }
    status.stopping
}

/// Succeeds if the handover succeeded. Otherwise fails with the report's message and the matching
/// exit code.
pub(crate) fn check_outcome(report: &HandoverReport) -> Result<(), Failure> {
    let exit = handover_exit(report);
    if exit == Exit::Done { Ok(()) } else { Err(Failure::new(exit, &*report.message)) }
}

/// Converts `error` into a failure. Use this for a request that may have taken effect even though
/// no reply arrived. `how` tells the user how to find out, for example "check quorate status".
pub(crate) fn unknown_outcome(error: ClientError, how: &str) -> Failure {
    let message = error.to_string();
    match error {
        ClientError::Refused(_) => Failure::new(Exit::No, message),
        ClientError::Busy(_) | ClientError::Gathering(_) => Failure::new(Exit::TryAgain, message),
        ClientError::Forbidden(_) => Failure::new(Exit::Permission, message),
        ClientError::NotRunning(_)
        | ClientError::OtherNode(_)
        | ClientError::Unreachable(_)
        | ClientError::Denied(_)
        | ClientError::Untrusted(..)
        | ClientError::TooLong(_)
        | ClientError::TimedOut(_)
        | ClientError::Disconnected(..)
        | ClientError::UnexpectedReply(_) => {
            Failure::new(Exit::TryAgain, format!("the outcome is unknown, {how}: {message}"))
        }
    }
}

/// Returns the exit code for the outcome of a handover.
pub(crate) fn handover_exit(report: &HandoverReport) -> Exit {
    // These are the refusals that `--force` can override: the data on the target node is out of
    // date, or the old master has failed to clean up.
    let overridable = [Code::HandoverDataBehind, Code::HandoverFellBehind, Code::HandoverNotUndone];
    let needs_force = overridable.into_iter().any(|code| report.reason == Some(code.into()));

    match report.outcome.known() {
        Some(
            HandoverOutcome::HandedOver | HandoverOutcome::SteppedDown | HandoverOutcome::Unchanged,
        ) => Exit::Done,
        Some(HandoverOutcome::Refused) if needs_force => Exit::NeedsForce,
        Some(HandoverOutcome::Refused) => Exit::No,
        Some(HandoverOutcome::Unknown) | None => Exit::TryAgain,
    }
}

/// The interval between status requests that show the progress of a handover.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// How long to wait for the result of a handover. The timer is reset whenever the status shows that
/// the old master is still stopping its services, or waits for a copy.
pub(crate) const HANDOVER_LIMIT: Duration = Duration::from_mins(1);

/// How long to wait for a node to confirm that it takes part in elections again after a step-down.
pub(crate) const ONLINE_LIMIT: Duration = Duration::from_secs(10);

/// The interval between status requests while waiting for a change to show in the status.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(50);
