//! The control connection of a program that acts under this node's mastership: sends it what its
//! mailbox holds, and receives the confirmation that none of its processes is alive. See
//! [`quorate_config::wire::run_session`]. A slow program delays only its own thread.

use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_config::wire::jobs::JobStep;
use quorate_config::wire::run_session::{GrantReport, SpanReport};
use quorate_protocol::durable::Identity;
use quorate_protocol::types::{Moment, Term};
use quorate_system::cgroup::{Cgroup, PopulatedCgroup};
use quorate_system::clock;
use quorate_system::pidfd::PidFd;
use quorate_system::poll::{Deadline, Interest, wait, wait_for_waker, wait_with_waker};
use quorate_system::procfs;

use crate::core::driver::Driver;
use crate::core::lease_holders::{
    HolderId, KillDeadline, LeaseSpan, LeaseUpdate, Mailbox, StopTime,
};
use crate::events::logger::repeated;
use crate::workload::connection::{Limited, send};
use crate::workload::jobs::JobSession;
use crate::workload::process_search;
use crate::workload::reaper::{Reaper, TrackedRun};
use crate::workload::run_record::ClientId;
use crate::workload::run_record::RecordedRun;
use crate::workload::survivors::Survivors;

/// The interval between checks of a program whose processes cannot be seen.
const LONG: Duration = Duration::from_secs(1);
/// How long an address with the fixed lifetime of two seconds may outlive the service runner.
const ADDRESS_OUTLIVES: Duration = Duration::from_millis(3100);
/// The interval between checks of control groups, which cost some milliseconds.
const GROUPS_AGAIN: Duration = Duration::from_millis(100);
/// The warning when such a program begins to act.
const UNSEEN: &str = "cannot see the processes of a `quorate run`: if its supervisors are killed, \
                      the rest can be found only by its control group";

/// A place among the holders, released when dropped.
#[derive(Debug)]
pub(crate) struct MasterSession {
    driver: Arc<Driver>,
    survivors: Arc<Survivors>,
    id: HolderId,
    client_id: ClientId,
    mailbox: Arc<Mailbox>,
    /// The client and its processes, if they are visible and this daemon may kill them.
    tracked_run: Option<TrackedRun>,
    /// Why they are not.
    unseen: Option<io::Error>,
    /// The term in which it may act, from `Granted` to `Gone`.
    acts_in: Option<Term>,
    /// Its kill deadline, from `Stop` to `Gone`.
    due: Option<KillDeadline>,
    is_service_runner: bool,
    /// Whether the client was sent a `Stop` since its grant.
    is_stopping: bool,
    job: JobSession,
}

/// How a session ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SessionEnd {
    /// The client disconnected, or sent something invalid.
    Closed,
    /// The client no longer reads.
    NotReading,
    /// The client should have reported its end.
    Overdue,
}

impl MasterSession {
    /// A place, if there is room for one more.
    pub(crate) fn of(
        driver: &Arc<Driver>,
        survivors: &Arc<Survivors>,
        stream: &UnixStream,
        gathers: bool,
    ) -> Option<Self> {
        let mailbox = match Mailbox::new() {
            Ok(mailbox) => Arc::new(mailbox),
            Err(error) => {
                log::warn!("refused a `quorate run`: cannot create an eventfd: {error}");
                return None;
            }
        };
        let (client, unseen) = match gathers.then(|| PidFd::peer_of(stream)) {
            Some(Ok(client)) => (Some(client), None),
            Some(Err(why)) => (None, Some(why)),
            None => (None, None),
        };
        let client_id = client.as_ref().map(PidFd::id);
        survivors.record().add_client(client_id);
        let Some(id) = driver.join(&mailbox) else {
            survivors.record().remove_client(client_id);
            return None;
        };
        survivors.programs().set(id, None);
        let tracked_run = client.map(TrackedRun::of);
        let job = JobSession::new(survivors.jobs());
        let driver = Arc::clone(driver);
        let survivors = Arc::clone(survivors);
        Some(Self {
            driver,
            survivors,
            id,
            client_id,
            mailbox,
            tracked_run,
            unseen,
            acts_in: None,
            due: None,
            is_service_runner: false,
            is_stopping: false,
            job,
        })
    }

    /// Serves the client until none of its processes is alive, or all must be dead by time.
    pub(crate) fn serve(&mut self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        let outcome = self.serve_events(stream);
        let end = match &outcome {
            Ok(end) => *end,
            Err(ControlFrameError::Stream(error)) if is_timeout(error) => SessionEnd::NotReading,
            Err(_) => SessionEnd::Closed,
        };
        if let Some(due) = self.due.or_else(|| self.driver.due(self.id)) {
            self.handle_lost_client(stream, end, due);
        }
        outcome.map(|_| ())
    }

    fn serve_events(&mut self, stream: &UnixStream) -> Result<SessionEnd, ControlFrameError> {
        match self.mailbox.take() {
            Some(lease_update) => self.pass_on(stream, lease_update)?,
            None => send(stream, &Response::NotMaster)?,
        }
        loop {
            if let Some(lease_update) = self.mailbox.take() {
                self.pass_on(stream, lease_update)?;
                continue;
            }
            let end = self.due.map(|due| due.kill.after(due.kill_time));
            if end.is_some_and(|end| clock::now().has_surely_reached(end)) {
                return Ok(SessionEnd::Overdue);
            }
            let machine = self.survivors.processes();
            if self
                .tracked_run
                .as_mut()
                .is_some_and(|tracked_run| tracked_run.observe(machine, clock::now()))
            {
                self.record();
            }
            let next_poll = self.tracked_run.as_ref().and_then(TrackedRun::next_poll);
            let left = [end, next_poll].into_iter().flatten().map(left_until).min();
            // The clocks may differ; the one that is behind is read again soon.
            let wake = left.map(|left| Deadline::after(left.max(process_search::CHECK_EVERY)));
            let woken = wait_with_waker(stream, Interest::Reading, self.mailbox.waker(), wake);
            if woken.map_err(ControlFrameError::Stream)?.socket && !self.receive(stream)? {
                return Ok(SessionEnd::Closed);
            }
        }
    }

    fn pass_on(
        &mut self,
        stream: &UnixStream,
        lease_update: LeaseUpdate,
    ) -> Result<(), ControlFrameError> {
        let response = self.response(lease_update);
        self.is_stopping |= matches!(response, Response::Stop { .. });
        self.due = match lease_update {
            LeaseUpdate::Stop { kill, .. } | LeaseUpdate::Drain { kill, .. } => {
                self.driver.due(self.id).map(|due| KillDeadline { kill, ..due })
            }
            LeaseUpdate::Granted(span) => {
                (self.acts_in, self.is_stopping) = (Some(span.term), false);
                self.record();
                if let Some(why) = &self.unseen {
                    repeated(Level::Warn, format!("{UNSEEN} ({why})"));
                }
                None
            }
            LeaseUpdate::Extended(_) => None,
        };
        send(stream, &response)
    }

    /// Updates the record for the next daemon.
    fn record(&self) {
        let run = self.tracked_run.as_ref().zip(self.acts_in).map(|(tracked_run, term)| {
            RecordedRun { is_service_runner: self.is_service_runner, ..tracked_run.record(term) }
        });
        self.survivors.record().put(self.id, run);
        self.survivors.set_uncontained(self.id, self.acts_in.and_then(|_| self.uncontained()));
    }

    /// The program, if this daemon knows of no control group that contains it.
    fn uncontained(&self) -> Option<String> {
        let unseen = |why| format!("a program that this daemon cannot see ({why})");
        match &self.tracked_run {
            Some(tracked_run) => tracked_run.uncontained(),
            None => self.unseen.as_ref().map(unseen),
        }
    }

    /// Handles a client that acted and did not report its end.
    fn handle_lost_client(&mut self, stream: &UnixStream, end: SessionEnd, due: KillDeadline) {
        let lost = clock::now();
        let Some(tracked_run) = self.tracked_run.take() else {
            if end != SessionEnd::Closed {
                self.wait_for(stream, end, due);
            }
            self.end_groups(due);
            return self.await_addresses(lost);
        };
        self.driver.disconnected(self.id);
        if end == SessionEnd::NotReading {
            // If the client continues, it sees that the connection has ended.
            stream.shutdown(Shutdown::Both).ok();
        }
        let mut reaper = Reaper::new(&tracked_run, due, &self.identity());
        let mut is_reading = end == SessionEnd::Overdue;
        while !reaper.kill_and_check() {
            is_reading = is_reading && self.receive_for(stream, reaper.pause());
            if !is_reading {
                // Nothing will wake this; it only lets some time pass.
                wait_for_waker(self.mailbox.waker(), Deadline::after(reaper.pause())).ok();
            }
            // What acts in the current term of this very master does no harm yet.
            let is_over = self.driver.acting().term_at(clock::now()) != Some(due.term);
            if let Some(message) = reaper.survivors()
                && is_over
            {
                self.survivors.report(self.id, Some(message));
            }
            if self.driver.due(self.id).is_none() {
                // The client reported it itself.
                return;
            }
        }
        log::info!("all processes of term {} have exited", due.term.0);
        self.await_addresses(lost);
        self.driver.gone(self.id, due.term);
    }

    /// The addresses of a service runner that was `lost` stay until their lifetime is over: by the
    /// end of its last lease, or after a fixed time where leases are shorter than that.
    fn await_addresses(&self, lost: Moment) {
        if !self.is_service_runner {
            return;
        }
        let Some(due) = self.driver.due(self.id) else { return };
        let lease_end =
            due.kill.after(due.kill_time + self.driver.committed().config.timing.margin());
        let end = lease_end.latest(lost.after(ADDRESS_OUTLIVES));
        while !clock::now().has_surely_reached(end) {
            clock::pause(left_until(end).max(process_search::CHECK_EVERY));
        }
    }

    fn identity(&self) -> Identity {
        let status = self.driver.status();
        let cluster = status.cluster;
        let generation = status.generation;
        let storage = status.storage;
        Identity { cluster, generation, node: status.node.clone(), storage }
    }

    /// Receives messages for `span`; false when no more can come.
    fn receive_for(&mut self, stream: &UnixStream, span: Duration) -> bool {
        match wait(stream, Interest::Reading, Deadline::after(span)) {
            Ok(true) => matches!(self.receive(stream), Ok(true)),
            Ok(false) => true,
            Err(_) => false,
        }
    }

    /// A program whose processes cannot be seen counts as alive until it reports its end or
    /// disconnects.
    fn wait_for(&mut self, stream: &UnixStream, end: SessionEnd, due: KillDeadline) {
        let message = format!(
            "a `quorate run` of term {} has not reported its end, and this daemon cannot see its \
             processes (in a container?): kill them by hand",
            due.term.0
        );
        log::error!("{message}; this node will not vote until they have exited");
        self.survivors.report(self.id, Some(message));
        let mut is_reading = end == SessionEnd::Overdue;
        while self.driver.due(self.id).is_some() {
            let what = if is_reading { Interest::Reading } else { Interest::Ending };
            match wait(stream, what, Deadline::after(LONG)) {
                Ok(true) if is_reading => is_reading = matches!(self.receive(stream), Ok(true)),
                Ok(true) | Err(_) => return,
                Ok(false) => {}
            }
        }
    }

    /// Ends what outlived the supervisors of such a program, if it has a control group. Without
    /// one, it counts as dead after a time.
    fn end_groups(&self, due: KillDeadline) {
        self.driver.disconnected(self.id);
        let owner = process_search::cgroup_label(&self.identity());
        while self.driver.due(self.id).is_some() {
            let mut groups = Cgroup::populated(&owner);
            groups.retain(PopulatedCgroup::is_left_behind);
            let kill = |found: &PopulatedCgroup| found.group.kill().err();
            let refused = groups.iter().filter_map(kill).next_back();
            let now = clock::now();
            if groups.is_empty() && now.has_surely_reached(due.kill.after(due.kill_time)) {
                return;
            }
            let is_over = self.driver.acting().term_at(now) != Some(due.term);
            if is_over && let Some(found) = groups.first() {
                let refused =
                    refused.map(|error| format!("; cannot kill them ({error}): kill them by hand"));
                let message = format!(
                    "processes of an earlier term are still alive: {}{}",
                    found.group,
                    refused.unwrap_or_default()
                );
                repeated(
                    Level::Error,
                    format!("{message}; this node will not vote until they have exited"),
                );
                self.survivors.report(self.id, Some(message));
            }
            wait_for_waker(self.mailbox.waker(), Deadline::after(GROUPS_AGAIN)).ok();
        }
    }

    /// Receives one message; false at the end of the stream, or if it is invalid.
    fn receive(&mut self, stream: &UnixStream) -> Result<bool, ControlFrameError> {
        match Self::read(stream) {
            Ok(Request::Gone { term }) => {
                self.driver.gone(self.id, Term(term));
                self.due = self.due.filter(|due| due.term.0 != term);
                if self.acts_in.take_if(|acts_in| acts_in.0 == term).is_some() {
                    self.job.release();
                }
                self.record();
                Ok(true)
            }
            Ok(Request::Job { step }) => self.answer_job(stream, step).map(|()| true),
            Ok(Request::Kept(run)) => {
                let grace = run.grace_ms.map(Duration::from_millis);
                // A job has announced its grace with its claim.
                if !self.job.has_claim() {
                    let kind =
                        if run.is_service_runner { StopTime::Services } else { StopTime::Program };
                    self.driver.set_stop_time(self.id, grace.map(kind));
                }
                self.survivors.programs().set(self.id, run.restarted.as_deref());
                self.is_service_runner = run.is_service_runner;
                if run.is_service_runner {
                    self.survivors.programs().remove(self.id);
                }
                // A runner without steps has no processes to observe.
                if !run.is_service_runner || grace.is_some() {
                    self.tracked_run.iter_mut().for_each(TrackedRun::find_supervisor);
                }
                self.record();
                Ok(true)
            }
            Ok(_) | Err(ControlFrameError::Closed) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn answer_job(&mut self, stream: &UnixStream, step: JobStep) -> Result<(), ControlFrameError> {
        let verdict = match step {
            JobStep::Claim { claim, grace_ms } => {
                // Set before the start is committed, since a planned end may begin at any time.
                // From here on no failback begins (R180).
                let grace = StopTime::Job(Duration::from_millis(grace_ms));
                self.driver.set_stop_time(self.id, Some(grace));
                let acts_in = if self.due.is_none() { self.acts_in } else { None };
                self.job.claim(&self.driver, &claim, acts_in)
            }
            JobStep::Ended(end) => self.job.end(&self.driver, end),
        };
        match send(stream, &Response::Job { verdict }) {
            // A client that has left may have sent its `Gone` first, which is read next.
            Err(ControlFrameError::Stream(error)) if error.kind() == ErrorKind::BrokenPipe => {
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// A client that disconnects without reading everything resets the stream; its last messages
    /// follow the reset.
    fn read(stream: &UnixStream) -> Result<Request, ControlFrameError> {
        match control_frame::read(&mut Limited::new(stream)) {
            Err(ControlFrameError::Stream(error)) if error.kind() == ErrorKind::ConnectionReset => {
                control_frame::read(&mut Limited::new(stream))
            }
            outcome => outcome,
        }
    }

    fn response(&mut self, lease_update: LeaseUpdate) -> Response {
        match lease_update {
            LeaseUpdate::Granted(span) => Response::Granted(Box::new(self.grant(span))),
            LeaseUpdate::Extended(span) => Response::Extended(span_report(span)),
            // A job is not asked to end: it runs on, and is stopped like any program whose lease
            // runs out. Unlike a server, a job that is stopped halfway is lost.
            LeaseUpdate::Drain { term, kill }
                if !self.is_stopping && self.job.delays_planned_end() =>
            {
                let until = kill.before(self.driver.committed().config.timing.stop());
                Response::Extended(span_report(LeaseSpan { term, until, kill }))
            }
            LeaseUpdate::Drain { term, kill } if self.is_stopping && self.due.is_some() => {
                Response::Extended(span_report(LeaseSpan { term, until: clock::now(), kill }))
            }
            LeaseUpdate::Stop { term, kill } | LeaseUpdate::Drain { term, kill } => {
                Response::Stop { term: term.0, kill: kill.into() }
            }
        }
    }

    fn grant(&self, span: LeaseSpan) -> GrantReport {
        let status = self.driver.status();
        GrantReport {
            span: span_report(span),
            at: clock::now().into(),
            node: status.node.to_string(),
            master: status.node.to_string(),
            cluster: status.cluster_name.to_string(),
            cluster_id: status.cluster.to_string(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            time_namespace: procfs::time_namespace(),
        }
    }
}

impl Drop for MasterSession {
    fn drop(&mut self) {
        self.job.release();
        self.survivors.report(self.id, None);
        self.survivors.record().put(self.id, None);
        self.survivors.record().remove_client(self.client_id);
        self.survivors.set_uncontained(self.id, None);
        self.survivors.programs().remove(self.id);
        self.driver.left_holder(self.id);
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock)
}

/// The time until `moment`, by boot time.
fn left_until(moment: Moment) -> Duration {
    Duration::from_nanos(moment.boot_ns.saturating_sub(clock::now().boot_ns))
}

fn span_report(span: LeaseSpan) -> SpanReport {
    SpanReport { term: span.term.0, until: span.until.into(), kill: span.kill.into() }
}
