//! The daemon's end of the connection to the service runner, the process that runs the services.
//!
//! At most one runner is connected at a time. Its session has three phases:
//!
//! 1. `await_handover`: if the previous runner's exit has started a handover of mastership, the new
//!    runner waits until that handover is decided.
//! 2. `serve`: the daemon and the runner exchange the messages below until the connection ends.
//! 3. `detach`: the daemon forgets the runner, and records which steps it has left running.
//!
//! | sender | message | content |
//! |---|---|---|
//! | daemon | `Situation` | what the runner has to know about the cluster; sent on every change |
//! | daemon | other orders | single requests, such as to restart a service |
//! | runner | `Report` | the state of the runner and of each service |
//! | runner | `Position` | the output of a `position` command: how recent this node's data is |
//! | runner | `Text` | the text of a service file that the daemon has requested |
//! | runner | `Programs` | the processes that the daemon has asked to list or signal |
//!
//! The session keeps its state in `State` (in `mod.rs`), which other threads read through
//! `Services::lock`. These combinations of its fields are valid:
//!
//! | `is_attached` | `last_report` | `orphans.left_running` | meaning |
//! |---|---|---|---|
//! | false | `None` | `None` | no runner, and no steps are known to be left over |
//! | false | `None` | set | the last runner has left these steps running |
//! | true | `None` | unchanged | a runner has connected, but has not reported yet |
//! | true | set | `None` | the runner's report describes all steps |
//!
//! Other threads send an order by adding it to `State::orders` and waking `session_waker`. They
//! wait for the runner's answer on the condition variable `reported`.

mod reports;
mod sampler;

use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_protocol::effects::Input;
use quorate_protocol::fitness::Unfitness;
use quorate_protocol::outlook::PrintedPosition;
use quorate_protocol::runner::messages::MaintenanceKind;
use quorate_protocol::status::{CurrentRole, Status};
use quorate_protocol::timing::Timing;
use quorate_protocol::types::Term;
use quorate_protocol::undo::UndoState;
use quorate_storage::input_sink::InputSink;
use quorate_system::peer_credentials::Credentials;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};
use quorate_system::procfs::Process;
use quorate_wire::control::Response;
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::json::milliseconds;
use quorate_wire::services::{Holdings, RunnerMessage, RunnerOrder, Situation};

use self::sampler::Sampler;
use super::{INIT_RUNNER, Services};
use crate::core::driver::Notice;
use crate::core::objections::ObjectionSource;
use crate::workload::backup_session::followed;
use crate::workload::connection::{FrameTimeout, send};

/// How long a service's IP address can outlive its last renewal, even with the shortest lifetime.
/// This is the sum of that lifetime (1 s), the kernel's delay in removing an expired address (up to
/// 1 s), and a margin of 0.2 s.
///
/// Addresses can be made to expire with the lease only if the lease is at least two heartbeat
/// intervals longer than this.
const ADDRESS_LIFETIME_ROOM: Duration = Duration::from_millis(2200);
/// The interval at which a pending handover is polled. Polling is needed because some outcomes of a
/// handover produce no event.
const HANDOVER_CHECK_EVERY: Duration = Duration::from_millis(50);

impl Services {
    /// Accepts the client on `stream` as the service runner, and serves it until it disconnects.
    /// Returns an error message if the client is rejected.
    pub(crate) fn attach(self: &Arc<Self>, stream: &UnixStream) -> Result<(), String> {
        let client = Credentials::of_peer(stream).map_err(|error| error.to_string())?;
        if !is_privileged(client) {
            return Err("only root and the daemon's user may run services".into());
        }
        // Any other runner would not know the program, and would keep the daemon's own runner out.
        if self.main.is_some() && !is_child(client) {
            return Err(format!("{INIT_RUNNER}, or disable that runner"));
        }

        let mut state = self.lock();
        state.allow_first_runner_to_start();
        let was_attached = std::mem::replace(&mut state.is_attached, true);
        drop(state);
        if was_attached {
            return Err("another service runner is connected to this daemon".into());
        }

        // The sampler exists while a service provides this node's `position` command.
        let mut sampler = None;
        let session = match self.await_handover(stream) {
            Ok(()) => self.serve(stream, &mut sampler),
            Err(error) => Err(ControlFrameError::Stream(error)),
        };

        let mut left_running = None;
        if let Err(error) = session {
            let level = if self.lock().is_shutting_down { Level::Debug } else { Level::Info };
            log::log!(level, "the service runner has disconnected: {error}");
            left_running = self.final_holdings(stream, error);
        }

        self.set_position_service(None, &mut sampler);
        self.detach(left_running);
        Ok(())
    }

    /// Makes a newly connected service runner wait if the exit of the previous runner has started a
    /// handover of mastership. Until the handover is decided, the daemon tells the new runner
    /// nothing about the cluster, so the runner starts nothing (R139).
    ///
    /// Without the wait, the new runner would cancel the handover. A handover requires this node's
    /// services to be cleaned up. But a new runner always begins by reporting "not cleaned up",
    /// until it has read the service files and stopped their units (R134).
    fn await_handover(&self, stream: &UnixStream) -> io::Result<()> {
        let unfitness = self.health.objections().unfitness_by(ObjectionSource::ServiceRunner);
        let (_, services_cleanup) = self.driver.undo_states();
        let has_exited_cleanly =
            unfitness == Some(Unfitness::Leaving) && services_cleanup == UndoState::Done;
        if !has_exited_cleanly {
            return Ok(());
        }

        // Limit the wait for a handover that is still being planned. Planning normally takes less
        // than two heartbeat intervals. If it keeps failing and being retried, the new runner must
        // not wait forever.
        let heartbeat = self.driver.committed().config.timing.heartbeat();
        let planning_deadline = Deadline::after(heartbeat * 2);
        if self.is_handover_undecided(planning_deadline) {
            log::info!("a new service runner waits for the end of the handover");
        }

        while self.is_handover_undecided(planning_deadline) {
            let next_check = Some(Deadline::after(HANDOVER_CHECK_EVERY));
            let ready = wait_with_waker(stream, Interest::Ending, &self.session_waker, next_check)?;
            if ready.socket {
                // The new runner has closed the connection.
                break;
            }
        }

        Ok(())
    }

    /// Returns whether this node is planning a handover of mastership, or is stopping its services
    /// for one. After `planning_deadline`, a handover that is only being planned is ignored.
    fn is_handover_undecided(&self, planning_deadline: Deadline) -> bool {
        let is_planning = self.driver.plans_handover() && !planning_deadline.has_passed();
        is_planning || self.driver.status().stopping_master.as_ref() == Some(self.driver.name())
    }

    /// Exchanges messages with the runner until the connection fails or is closed.
    fn serve(
        self: &Arc<Self>,
        stream: &UnixStream,
        sampler: &mut Option<Sampler>,
    ) -> Result<(), ControlFrameError> {
        let mut last_sent = None;
        loop {
            let situation = self.situation();
            let orders = std::mem::take(&mut self.lock().orders);

            // Send the situation if it has changed, and then the queued orders.
            if last_sent.as_ref() != Some(&situation) {
                let order = RunnerOrder::Situation(Box::new(situation.clone()));
                send(stream, &Response::Runner { order })?;
                last_sent = Some(situation);
            }
            for order in orders {
                send(stream, &Response::Runner { order })?;
            }

            // Other threads use the waker when there may be something new to send.
            let ready = wait_with_waker(stream, Interest::Reading, &self.session_waker, None)
                .map_err(ControlFrameError::Stream)?;
            if ready.socket {
                let message = control_frame::read(&mut FrameTimeout::new(stream))?;
                self.handle_message(message, sampler);
            }
        }
    }

    /// Collects everything that the runner has to know about the cluster and this node's role.
    fn situation(&self) -> Situation {
        let status = self.driver.status();
        let committed = self.driver.committed();
        let members = committed.config.members.all();
        let members = members.map(|member| (member.id.to_string(), member.address.to_string()));
        let master = followed(&status).or_else(|| stopping_master(&status));
        let is_candidate =
            matches!(status.current_role, CurrentRole::Candidate | CurrentRole::Winner);
        let maintenance = committed.config.maintenance.as_ref().map(|maintenance| {
            if maintenance.stops { MaintenanceKind::Stopped } else { MaintenanceKind::Paused }
        });

        let main_addresses =
            master.as_ref().and_then(|(_, name)| self.main_addresses_on(name, &committed));
        // A master that is stopping may have stopped a service without recording that.
        let master_runs = match followed(&status) {
            Some((term, name)) if status.stopping_master.is_none() => {
                self.runs_on(&name, term, &committed)
            }
            Some(_) | None => BTreeMap::new(),
        };
        let stopped = self.stopped_or_removed(&committed);
        let recorded_term = self.driver.recorded_term().map_or(0, |term| term.0);
        let confirmation = self.driver.fence_confirm_number();
        let shared_failures = self.driver.shared_failures();
        let job_wait_ms = self.driver.job_wait().map(milliseconds);
        let program_wait_ms = self.driver.program_wait().map(milliseconds);
        let is_stopping_for_fault = self.driver.is_stopping_for_fault();

        let state = self.lock();
        Situation {
            node: status.node.to_string(),
            cluster: status.cluster_name.to_string(),
            cluster_id: status.cluster.to_string(),
            members: members.collect(),
            follows: master.map(|(term, name)| (term.0, name)),
            candidacy: is_candidate.then_some(status.term.0),
            main_addresses: main_addresses.unwrap_or_default(),
            stopped,
            lease_tail_ms: lease_tail(&committed.config.timing).map(milliseconds),
            reloads: state.reloads,
            ping: state.ping_number,
            undo: state.last_report.as_ref().map(|report| report.undo).unwrap_or_default(),
            recorded_term: Some(recorded_term),
            confirmation,
            expects_record: self.marker.is_set(),
            job_wait_ms,
            program_wait_ms,
            is_stopping_for_fault,
            maintenance,
            shared_failures,
            master_runs,
            dead_after_ms: milliseconds(committed.config.timing.dead_after()),
        }
    }

    fn handle_message(self: &Arc<Self>, message: RunnerMessage, sampler: &mut Option<Sampler>) {
        match message {
            RunnerMessage::Report(report) => {
                self.set_position_service(report.position.as_deref(), sampler);
                self.apply_report(&report);
            }
            RunnerMessage::Position { began, value, floor, last_write } => {
                // `value` is the output of a service's `position` command, which measures how
                // recent this node's data is. Ignore it if no service provides that command any
                // more, in which case `sampler` is `None`.
                if sampler.is_some() {
                    let result = value.map(|value| PrintedPosition { value, floor, last_write });
                    self.health.freshness().record_result(result);
                    self.driver.deliver(Input::Sampled { began: began.into() });
                }
            }
            RunnerMessage::Text { number, text } => {
                self.lock().text_answer = Some((number, text));
                self.reported.notify_all();
            }
            RunnerMessage::Programs { number, outcome } => {
                self.lock().program_outcome = Some((number, outcome));
                self.reported.notify_all();
            }
        }
    }

    /// Returns the steps that a disconnected runner has left running, according to its final
    /// report. Returns `None` if they are unknown. `error` is the error that ended the session.
    fn final_holdings(
        &self,
        stream: &UnixStream,
        mut error: ControlFrameError,
    ) -> Option<Holdings> {
        // Shut the socket down, so that reads return the buffered data and then end-of-file,
        // instead of blocking.
        stream.shutdown(Shutdown::Both).ok()?;

        // If the session ended with a broken connection, reports may still be waiting to be read.
        while may_leave_unread_messages(&error) {
            error = self.apply_remaining_reports(stream);
        }

        // The stored report is the runner's final one only if the stream was read to its end. After
        // any other error, a later report may have been lost.
        if !matches!(error, ControlFrameError::Closed) {
            return None;
        }
        self.lock().last_report.as_ref()?.holdings.clone()
    }

    /// Applies the reports that are still buffered in `stream`. Returns the error that ends the
    /// reading.
    fn apply_remaining_reports(&self, stream: &UnixStream) -> ControlFrameError {
        loop {
            match control_frame::read(&mut FrameTimeout::new(stream)) {
                Ok(RunnerMessage::Report(report)) => self.apply_report(&report),
                Ok(
                    RunnerMessage::Position { .. }
                    | RunnerMessage::Text { .. }
                    | RunnerMessage::Programs { .. },
                ) => {}
                Err(error) => return error,
            }
        }
    }

    /// Forgets the disconnected runner. `left_running` lists the steps that it has left running, if
    /// they are known.
    fn detach(&self, left_running: Option<Holdings>) {
        // Without a runner, only the service files show which services this node has.
        self.list_files();

        let mut state = self.lock();
        state.is_attached = false;
        state.last_report = None;
        state.does_runner_hang = false;
        state.runner_grace_until = None;
        state.orders.clear();

        // Keep the stored list if `left_running` is unknown. This matters if this runner has never
        // sent a report, because the steps that an earlier runner left behind may still be running.
        // If it has sent one, `apply_report` has already cleared the list.
        if left_running.is_some() {
            state.orphans.left_running = left_running;
        }
        self.finish_cleanup_if_orphans_stopped(&mut state);
        drop(state);

        // Without a runner, a node that has services is unfit to be master.
        self.update_objections();
        self.comparison_waker.wake();
        self.driver.notify(Notice::Findings);
    }
}

/// Returns whether `client` runs as root or as the daemon's user. Membership in the group of the
/// control socket is not enough.
pub(crate) fn is_privileged(client: Credentials) -> bool {
    client.user == 0 || client.user == rustix::process::geteuid().as_raw()
}

fn is_child(client: Credentials) -> bool {
    let process = client.pid.and_then(|pid| Process::read(pid).ok().flatten());
    process.is_some_and(|it| it.parent == std::process::id().cast_signed())
}

/// Returns the time from the deadline for killing the services to the end of the lease. The runner
/// needs it to make the services' IP addresses expire when the lease ends. Returns `None` if a
/// lease can be too short to serve as the lifetime of an address.
pub(super) fn lease_tail(timing: &Timing) -> Option<Duration> {
    let shortest_lease = timing.lease_length(timing.shortest_promise());
    let needed = ADDRESS_LIFETIME_ROOM + timing.heartbeat() * 2;
    (shortest_lease >= needed).then(|| timing.kill() + timing.margin())
}

/// If another node is handing mastership over, returns the term and that node's name. Returns
/// `None` if this node cannot reach a majority.
///
/// The outgoing master's services may keep running for a long time, for example to finish a job.
/// They may depend on the `backup` steps that this node runs as a follower. So the service runner
/// must keep treating that node as master (R181).
fn stopping_master(status: &Status) -> Option<(Term, String)> {
    let master = status.stopping_master.as_ref().filter(|master| **master != status.node)?;
    let has_quorum = status.quorum_have >= status.quorum_need;
    has_quorum.then(|| (status.term, master.to_string()))
}

/// Returns whether the runner's last messages may still be waiting in the socket after `error`. For
/// example, a write fails as soon as the runner has exited, even if its messages are unread.
fn may_leave_unread_messages(error: &ControlFrameError) -> bool {
    let ControlFrameError::Stream(error) = error else { return false };
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}
