//! The end of the daemon: hands mastership over, flushes messages and logs, and removes the socket.
//! It waits for programs and hooks within their own limits (R83), and for a successor no longer
//! than the other nodes would need without a handover.

use std::time::Duration;

use crossbeam_channel::select;

use super::{FLUSH_WITHIN, LAST_WORDS_WITHIN, Parts, log_status, own};
use crate::daemon::events::Severity;
use crate::daemon::input_sink::InputSink;
use crate::protocol::effects::Input;
use crate::protocol::undo::UndoState;
use crate::system::clock::Stopwatch;
use crate::system::failure::{self, Failure};
use crate::system::signals::Signal;
use crate::wire::codes;

/// How long leaving may take beyond one lease with its drift.
const LEAVE_EXTRA: Duration = Duration::from_secs(2);

/// The interval between checks of what leaving waits for.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The interval at which the service manager is asked for more time.
const EXTEND_EVERY: Duration = Duration::from_secs(1);

/// Hands over, as far as that is possible in the time that the others would need without it. That
/// time does not run while programs and hooks are stopping within their limits.
pub(super) fn leave(parts: &Parts, number: i32) -> Result<(), Failure> {
    let dead_after = parts.driver.committed().config.timing.dead_after();
    let timeout = dead_after + dead_after / 4 + LEAVE_EXTRA;
    let at_most = timeout + FLUSH_WITHIN + LEAVE_EXTRA;
    log::info!("signal {number}: leaving; a second one ends the daemon at once");
    parts.control.monitor().drain();
    parts.driver.deliver(Input::Leave);
    parts.supervisor.leaving(at_most);
    let (mut idle, mut extended) = (Stopwatch::start(), Stopwatch::start());
    let (mut left, mut shown): (Option<Stopwatch>, Option<String>) = (None, None);
    loop {
        let waits_for = match left {
            None => stopping(parts),
            Some(ref since) => undoing(parts, since),
        };
        match waits_for {
            Some(what) => {
                idle = Stopwatch::start();
                if extended.left_of(EXTEND_EVERY).is_zero() {
                    extended = Stopwatch::start();
                    parts.supervisor.waiting(&format!("stopping: waits for {what}"), at_most);
                    if shown.as_ref() != Some(&what) {
                        log::info!("leaving: waiting for {what}");
                        shown = Some(what);
                    }
                }
            }
            None if left.is_some() => return Ok(()),
            None if idle.left_of(timeout).is_zero() => {
                let waited = timeout.as_millis();
                log::warn!("not released after {waited} ms: leaving as after a crash");
                return Ok(());
            }
            None => {}
        }
        select! {
            recv(parts.driver.left()) -> _ => left = left.or_else(|| Some(Stopwatch::start())),
            recv(parts.signals) -> signal => match signal {
                Ok(Signal::Leave(number)) => return Err(hurried(number)),
                Ok(Signal::Report) => log_status(parts),
                Ok(Signal::Reload) | Err(_) => {}
            },
            default(LOOK_EVERY) => {}
        }
    }
}

/// What this node waits for while it is stopping as master and renews its lease.
fn stopping(parts: &Parts) -> Option<String> {
    let is_stopping = parts.driver.status().stopping_master.as_ref() == Some(parts.driver.name());
    let rest = || "the last processes and data positions".to_owned();
    is_stopping.then(|| parts.driver.waits_for().unwrap_or_else(rest))
}

/// A `backup` that runs outside of a mastership would be killed with this daemon. One run is waited
/// for.
fn undoing(parts: &Parts, since: &Stopwatch) -> Option<String> {
    let hooks = parts.hooks.as_ref().filter(|hooks| hooks.is_undoing())?;
    let is_in_time = !since.left_of(hooks.read().timeout + LEAVE_EXTRA).is_zero();
    is_in_time.then(|| "hook backup".to_owned())
}

/// A daemon that leaves something of a mastership behind does not exit with 0 (R84).
pub(super) fn check_undone(parts: &Parts) -> Result<(), Failure> {
    if parts.driver.status().undo == UndoState::Done {
        return Ok(());
    }
    let message = "hook backup has not succeeded: what hook master set up may still be on this \
                   machine. Remove it by hand, or start the daemon, which runs the hook again";
    Err(Failure::new(failure::TRY_AGAIN, message.to_owned()))
}

fn hurried(number: i32) -> Failure {
    let code = u8::try_from(number).map_or(failure::IO, |number| number.saturating_add(128));
    Failure::new(code, format!("signal {number} again: ended without waiting for a successor"))
}

/// Stops every part, in order.
pub(super) fn stop(parts: &Parts, flush: Duration) {
    if parts.reset.as_ref().is_some_and(|reset| !reset.rest(flush)) {
        log::warn!("the hardware watchdog stays armed: it resets this machine unless it is petted");
    }
    if !flush.is_zero() {
        parts.control.monitor().announce_stop();
    }
    parts.network.stop(flush);
    if !flush.is_zero() {
        parts.control.monitor().save_history(LEAVE_EXTRA);
    }
    let message = format!("daemon stopped, process {}", std::process::id());
    parts.driver.report_event(own(codes::DAEMON_STOPPED, Severity::Info, message));
    parts.driver.flush_acting_log(LAST_WORDS_WITHIN);
    parts.driver.flush_history(LAST_WORDS_WITHIN);
    parts.socket.remove();
    log::info!("stopped");
}
