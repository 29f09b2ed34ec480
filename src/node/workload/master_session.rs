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
use quorate_config::wire::run_session::{GrantReport, KeptRun, SpanReport};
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
use crate::workload::run_record::{ClientId, RecordedRun};
use crate::workload::survivors::Survivors;

/// The interval between checks of a program whose processes cannot be seen.
const UNSEEN_CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long an address with the fixed lifetime of two seconds may outlive the service runner.
const ADDRESS_OUTLIVES: Duration = Duration::from_millis(3100);
/// The interval between checks of control groups, which cost some milliseconds.
const GROUPS_CHECK_EVERY: Duration = Duration::from_millis(100);
/// The warning when a program whose processes cannot be seen begins to act.
const UNSEEN: &str = "cannot see the processes of a `quorate run`: if its supervisors are killed, \
                      the rest can be found only by its control group";

/// The session of one client, which is among the lease holders until the session is dropped.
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
    /// Until when the messages that precede a `Stop` allow the client to start something.
    may_start_until: Moment,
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

impl SessionEnd {
    /// A client that is only late can still report its end.
    fn incoming(self) -> Incoming {
        match self {
            Self::Overdue => Incoming::Open,
            Self::Closed | Self::NotReading => Incoming::Ended,
        }
    }
}

/// Whether further messages can be read from the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Incoming {
    Open,
    /// The stream has ended, or its last message was invalid.
    Ended,
}

impl MasterSession {
    /// Opens a session, if there is room for one more lease holder.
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
        let mut client = None;
        let mut unseen = None;
        if gathers {
            match PidFd::peer_of(stream) {
                Ok(peer) => client = Some(peer),
                Err(why) => unseen = Some(why),
            }
        }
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
            may_start_until: Moment::default(),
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
            self.observe_processes();
            let next_poll = self.tracked_run.as_ref().and_then(TrackedRun::next_poll);
            let left = [end, next_poll].into_iter().flatten().map(left_until).min();
            // The clocks may differ; the one that is behind is read again soon.
            let wake = left.map(|left| Deadline::after(left.max(process_search::CHECK_EVERY)));
            let woken = wait_with_waker(stream, Interest::Reading, self.mailbox.waker(), wake)
                .map_err(ControlFrameError::Stream)?;
            if !woken.socket {
                continue;
            }
            match self.receive(stream)? {
                Incoming::Open => {}
                Incoming::Ended => return Ok(SessionEnd::Closed),
            }
        }
    }

    fn observe_processes(&mut self) {
        let Some(tracked_run) = &mut self.tracked_run else { return };
        let has_observed = tracked_run.observe(self.survivors.processes(), clock::now());
        if has_observed {
            self.record();
        }
    }

    fn pass_on(
        &mut self,
        stream: &UnixStream,
        lease_update: LeaseUpdate,
    ) -> Result<(), ControlFrameError> {
        let response = self.response(lease_update);
        if matches!(response, Response::Stop { .. }) {
            self.is_stopping = true;
        }
        // The client acts on the response, and a job is sent a `Drain` as an extension.
        if let Response::Granted(grant) = &response {
            self.may_start_until = self.may_start_until.latest(grant.span.until.into());
        } else if let Response::Extended(span) = &response {
            self.may_start_until = self.may_start_until.latest(span.until.into());
        }
        self.due = match lease_update {
            LeaseUpdate::Stop { kill, .. } | LeaseUpdate::Drain { kill, .. } => {
                self.driver.due(self.id).map(|due| KillDeadline { kill, ..due })
            }
            LeaseUpdate::Granted(span) => {
                self.acts_in = Some(span.term);
                self.is_stopping = false;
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
        let run = if let Some(tracked_run) = &self.tracked_run
            && let Some(term) = self.acts_in
        {
            Some(RecordedRun {
                is_service_runner: self.is_service_runner,
                ..tracked_run.record(term)
            })
        } else {
            None
        };
        self.survivors.record().put(self.id, run);
        let uncontained = if self.acts_in.is_some() { self.uncontained() } else { None };
        self.survivors.set_uncontained(self.id, uncontained);
    }

    /// The program, if this daemon knows of no control group that contains it.
    fn uncontained(&self) -> Option<String> {
        if let Some(tracked_run) = &self.tracked_run {
            return tracked_run.uncontained();
        }
        let why = self.unseen.as_ref()?;
        Some(format!("a program that this daemon cannot see ({why})"))
    }

    /// Handles a client that acted and did not report its end.
    fn handle_lost_client(&mut self, stream: &UnixStream, end: SessionEnd, due: KillDeadline) {
        let lost = clock::now();
        let Some(tracked_run) = self.tracked_run.take() else {
            if end != SessionEnd::Closed {
                self.await_unseen_program(stream, end, due);
            }
            self.end_groups(due);
            self.await_addresses(lost);
            return;
        };
        self.driver.disconnected(self.id);
        if end == SessionEnd::NotReading {
            // If the client continues, it sees that the connection has ended.
            stream.shutdown(Shutdown::Both).ok();
        }
        let mut reaper = Reaper::new(&tracked_run, due, &self.identity());
        let mut incoming = end.incoming();
        loop {
            // A planned stop can be over before the lease. A client that has stood still would then
            // find a valid grant, and start its program before it reads the `Stop` (R34).
            let could_start =
                end != SessionEnd::Closed && !clock::now().has_surely_reached(self.may_start_until);
            if reaper.kill_and_check() && !could_start {
                break;
            }
            if incoming == Incoming::Open {
                incoming = self.receive_for(stream, reaper.pause());
            }
            if incoming == Incoming::Ended {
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
        Identity {
            cluster: status.cluster,
            generation: status.generation,
            node: status.node.clone(),
            storage: status.storage,
        }
    }

    /// Receives a message, if one arrives within `span`.
    fn receive_for(&mut self, stream: &UnixStream, span: Duration) -> Incoming {
        match wait(stream, Interest::Reading, Deadline::after(span)) {
            Ok(true) => self.receive(stream).unwrap_or(Incoming::Ended),
            Ok(false) => Incoming::Open,
            Err(_) => Incoming::Ended,
        }
    }

    /// A program whose processes cannot be seen counts as alive until it reports its end or
    /// disconnects.
    fn await_unseen_program(&mut self, stream: &UnixStream, end: SessionEnd, due: KillDeadline) {
        let message = format!(
            "a `quorate run` of term {} has not reported its end, and this daemon cannot see its \
             processes (in a container?): kill them by hand",
            due.term.0
        );
        log::error!("{message}; this node will not vote until they have exited");
        self.survivors.report(self.id, Some(message));
        let mut incoming = end.incoming();
        while self.driver.due(self.id).is_some() {
            let what = match incoming {
                Incoming::Open => Interest::Reading,
                Incoming::Ended => Interest::Ending,
            };
            match wait(stream, what, Deadline::after(UNSEEN_CHECK_EVERY)) {
                Ok(true) if incoming == Incoming::Open => {
                    incoming = self.receive(stream).unwrap_or(Incoming::Ended);
                }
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
            let mut refused = None;
            for found in &groups {
                if let Err(error) = found.group.kill() {
                    refused = Some(error);
                }
            }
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
            wait_for_waker(self.mailbox.waker(), Deadline::after(GROUPS_CHECK_EVERY)).ok();
        }
    }

    /// Receives and handles one message.
    fn receive(&mut self, stream: &UnixStream) -> Result<Incoming, ControlFrameError> {
        match Self::read(stream) {
            Ok(Request::Gone { term }) => self.handle_gone(Term(term)),
            Ok(Request::Job { step }) => self.answer_job(stream, step)?,
            Ok(Request::Kept(run)) => self.handle_kept(&run),
            Ok(_) | Err(ControlFrameError::Closed) => return Ok(Incoming::Ended),
            Err(error) => return Err(error),
        }
        Ok(Incoming::Open)
    }

    /// All processes of the client that acted in `term` have ended.
    fn handle_gone(&mut self, term: Term) {
        self.driver.gone(self.id, term);
        if self.due.is_some_and(|due| due.term == term) {
            self.due = None;
        }
        if self.acts_in == Some(term) {
            self.acts_in = None;
            self.job.release();
        }
        self.record();
    }

    /// The client has started a supervisor for its program.
    fn handle_kept(&mut self, run: &KeptRun) {
        let grace = run.grace_ms.map(Duration::from_millis);
        // A job has announced its grace with its claim.
        if !self.job.has_claim() {
            let kind = if run.is_service_runner { StopTime::Services } else { StopTime::Program };
            self.driver.set_stop_time(self.id, grace.map(kind));
        }
        self.survivors.programs().set(self.id, run.restarted.as_deref());
        self.is_service_runner = run.is_service_runner;
        if run.is_service_runner {
            self.survivors.programs().remove(self.id);
        }
        // A runner without steps has no processes to observe.
        let has_processes = !run.is_service_runner || grace.is_some();
        if has_processes && let Some(tracked_run) = &mut self.tracked_run {
            tracked_run.find_supervisor();
        }
        self.record();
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
