//! Shuts the daemon down, in three steps:
//!
//! 1. `leave` gives up mastership, and waits for programs and hooks to stop. The network is still
//!    running, because a handover needs it.
//! 2. `stop` stops the network and the other components, and flushes the logs.
//! 3. `check_undone` makes the exit code show whether the cleanup is complete.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::select;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::Member;
use quorate_protocol::undo::{ExitScope, UndoState};
use quorate_setup::load_state;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::input_sink::InputSink;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::Signal;
use quorate_wire::codes::Code;
use signal_hook::consts::SIGINT;

use super::machine;
use super::{FLUSH_WITHIN, LOG_FLUSH_WITHIN, Parts, log_status, votes};
use crate::control::report;
use crate::sd_notify::ServiceManager;

/// The safety margin that is added to the timeouts of a shutdown. It also serves as the timeout for
/// short waits during shutdown, such as for a disk write.
const LEAVE_EXTRA: Duration = Duration::from_secs(2);
/// The interval at which a shutdown checks whether it can proceed.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The interval at which a shutdown asks the service manager to extend its timeout.
const EXTEND_EVERY: Duration = Duration::from_secs(1);

/// Shuts down gracefully after the signal `number`, and hands over mastership if this node has it.
///
/// First waits until the node has stopped taking part in elections, and then for a `backup` hook
/// that is still running.
///
/// The first wait gives up after about the length of a lease, because by then the other nodes can
/// elect a master without a handover. That timeout does not run while programs and hooks are
/// stopping, because they have their own time limits.
pub(super) fn leave(parts: &Parts, number: i32) -> Result<(), Failure> {
    // `timeout` limits the wait for a handover. It is the length of a lease (`dead_after`), plus a
    // quarter for clock drift, plus a margin. `at_most` tells the service manager how long the
    // whole shutdown may take.
    let dead_after = parts.driver.committed().config.timing.dead_after();
    let timeout = dead_after + dead_after / 4 + LEAVE_EXTRA;
    let at_most = timeout + FLUSH_WITHIN + LEAVE_EXTRA;

    log::info!("signal {number}: leaving; a second one ends the daemon at once");
    parts.control.extensions().iter().for_each(|it| it.drain());
    // Tell the election that this daemon is stopping. By convention, SIGINT means that it will be
    // restarted at once (`Restart`), and any other signal that it will not (`Leave`).
    //
    // The difference matters if the master needs this node's vote for its majority. On `Leave`, the
    // master stops its services first. On `Restart`, it keeps them running.
    //
    // A daemon with a program on its command line is not run by the supplied init files. There,
    // SIGINT is Ctrl-C, which may reach all nodes at once.
    let is_restart = number == SIGINT && !parts.has_main_program;
    parts.driver.deliver(if is_restart { Input::Restart } else { Input::Leave });
    parts.service_manager.leaving(at_most);
    load_state::note_stop(&parts.disk_metadata, LEAVE_EXTRA);

    let mut since_progress = Stopwatch::start();
    let mut reporter = WaitReporter { since_extension: Stopwatch::start(), last_logged: None };
    // `left` measures the time since this node stopped taking part in elections. It is `None` while
    // the node still takes part.
    let mut left: Option<Stopwatch> = None;

    loop {
        let waits_for = match left {
            None => awaited_before_leaving(parts),
            Some(ref since) => awaited_backup_hook(parts, since),
        };
        match waits_for {
            Some(what) => {
                since_progress = Stopwatch::start();
                reporter.report(&parts.service_manager, what, at_most);
            }
            // The node has stopped taking part in elections and is not waiting for a hook, so the
            // shutdown can proceed.
            None if left.is_some() => return Ok(()),
            None if since_progress.left_of(timeout).is_zero() => {
                let waited = timeout.as_millis();
                log::warn!(
                    "could not give up mastership within {waited} ms; exiting, and the other \
                     nodes elect a master when the lease has expired"
                );
                return Ok(());
            }
            None => {}
        }

        select! {
            recv(parts.driver.leave_finished()) -> _ => left = left.or_else(|| Some(Stopwatch::start())),
            recv(parts.signals) -> signal => match signal {
                Ok(Signal::Leave(number)) => return Err(second_signal_failure(number)),
                Ok(Signal::Report) => log_status(parts),
                Ok(Signal::Reload) | Err(_) => {}
            },
            default(POLL_EVERY) => {}
        }
    }
}

/// Reports what a shutdown is waiting for, both to the service manager and in the log.
struct WaitReporter {
    /// The time since the service manager's timeout was last extended.
    since_extension: Stopwatch,
    /// The last reason that was logged, so that it is not logged again.
    last_logged: Option<String>,
}

impl WaitReporter {
    /// Reports that the shutdown is waiting for `what`, and extends the service manager's timeout
    /// by `extension`. Does nothing if the last report was less than `EXTEND_EVERY` ago.
    fn report(&mut self, service_manager: &ServiceManager, what: String, extension: Duration) {
        if !self.since_extension.left_of(EXTEND_EVERY).is_zero() {
            return;
        }

        self.since_extension = Stopwatch::start();
        service_manager.waiting(&format!("stopping: waits for {what}"), extension);
        if self.last_logged.as_ref() != Some(&what) {
            log::info!("leaving: waiting for {what}");
            self.last_logged = Some(what);
        }
    }
}

/// Describes what this node has to wait for before it leaves the elections, or returns `None` if
/// there is nothing.
///
/// - If this node is a follower, and the master would lose its majority without this node's vote,
///   it waits until the master has stopped safely.
/// - If this node is master, it waits until its own programs and hooks have stopped.
fn awaited_before_leaving(parts: &Parts) -> Option<String> {
    if let Some(master) = parts.driver.awaited_master() {
        return Some(format!("the master {master}, which stops first if no majority is left"));
    }

    let view = parts.driver.view();
    let is_stopping = view.status.stopping_master.as_ref() == Some(parts.driver.name());
    let fallback = || "the last processes and data positions".to_owned();
    is_stopping.then(|| view.waits_for.map_or_else(fallback, report::awaited_stop))
}

/// Returns a description of the `backup` hook if the shutdown has to wait for it. The shutdown
/// waits while the hook is cleaning up, because the daemon's exit would kill the hook. The wait is
/// limited by the hook's timeout.
fn awaited_backup_hook(parts: &Parts, since: &Stopwatch) -> Option<String> {
    let hooks = parts.hooks.as_ref().filter(|hooks| hooks.is_undoing())?;
    let is_in_time = !since.left_of(hooks.read().timeout + LEAVE_EXTRA).is_zero();
    is_in_time.then(|| "hook backup".to_owned())
}

fn second_signal_failure(number: i32) -> Failure {
    let exit = u8::try_from(number).map_or(Exit::InputOutput, Exit::Signal);
    Failure::new(exit, format!("signal {number} again: ended without waiting for a successor"))
}

/// Stops all components in order. `flush` is the time allowed for the last network messages, and is
/// zero for an immediate exit.
pub(super) fn stop(parts: &Parts, flush: Duration) {
    if parts.hardware_watchdog.as_ref().is_some_and(|watchdog| !watchdog.await_disarmed(flush)) {
        log::warn!(
            "the hardware watchdog stays armed: it resets this machine unless another \
                    program takes over the device"
        );
    }

    let is_graceful = !flush.is_zero();
    if is_graceful {
        report_unfinished_cleanup(parts);
        announce_stop(parts);
    }
    parts.network.stop(flush);
    if is_graceful {
        parts.control.extensions().iter().for_each(|it| Arc::clone(it).stop(LEAVE_EXTRA));
        parts.services.end_runner(LEAVE_EXTRA);
    }

    let message = format!("daemon stopped, process {}", std::process::id());
    parts.driver.report_event(DaemonEvent::new(Code::DaemonStopped, message));
    parts.driver.flush_acting_log(LOG_FLUSH_WITHIN);
    parts.driver.flush_history(LOG_FLUSH_WITHIN);
    parts.socket.remove();
    log::info!("stopped");
}

/// Tells the other nodes whether they have to wait for what this node has not cleaned up (R309).
fn report_unfinished_cleanup(parts: &Parts) {
    let (hooks, services) = parts.driver.undo_states();
    if hooks.and(services).open_term().is_none() {
        return;
    }

    let scope = if machine::is_shutting_down() {
        log::warn!("the cleanup is unfinished, and is left to the shutdown of this machine");
        ExitScope::Machine
    } else {
        ExitScope::Daemon
    };
    parts.driver.deliver(Input::ExitUncleaned(scope));
}

/// Notifies the other nodes that this daemon is stopping on purpose, so that their monitoring does
/// not report a failure.
///
/// Normally the monitoring extension sends this notice. The small build has no extensions, so this
/// function sends the notice itself, if this node is a voter and the cluster uses monitoring.
fn announce_stop(parts: &Parts) {
    let extensions = parts.control.extensions();
    let config = parts.driver.committed().config;
    extensions.iter().for_each(|it| it.announce_stop());

    if extensions.is_empty() && config.is_monitoring && votes(&parts.driver) {
        let reachable = parts.driver.status().peers.into_iter().filter(|it| it.is_heard);
        let voters = reachable.filter(|it| config.members.find(&it.id).is_some_and(Member::votes));
        parts.peers.announce_stop(&voters.map(|it| it.id.as_str().into()).collect::<Vec<_>>());
    }
}

/// Returns an error if the hooks or services have not cleaned up after this node was master, so
/// that the daemon does not exit with 0 (R84).
pub(super) fn check_undone(parts: &Parts) -> Result<(), Failure> {
    // `undo_states` returns how far the cleanup has got, first for the hooks and then for the
    // services.
    let message = match parts.driver.undo_states() {
        (UndoState::Done, UndoState::Done) => return Ok(()),
        (UndoState::Done, UndoState::Pending(_) | UndoState::Failed(_)) => {
            "a service is not known to have stopped: what it set up may still be on this machine. \
             Remove it by hand, or start the daemon and the service runner, which stops it again"
        }
        (UndoState::Pending(_) | UndoState::Failed(_), _) => {
            "hook backup has not succeeded: what hook master set up may still be on this machine. \
             Remove it by hand, or start the daemon, which runs the hook again"
        }
    };
    Err(Failure::new(Exit::TryAgain, message.to_owned()))
}
