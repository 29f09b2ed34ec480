//! The daemon's side of the control connection with a client whose program runs only while this
//! node is master. The client is a `quorate run` or the service runner. See
//! [`quorate_wire::run_session`] for the protocol.
//!
//! Each connection is served by a *session* with its own thread, so a slow client delays no other.
//! The session tells the client when the lease is granted or extended, and when to stop. The client
//! answers with `Gone` once all of its processes have exited. If the client disconnects or misses
//! its deadline instead, the session kills those processes itself (see `lost_client`).
//!
//! | state | `acts_in` | `stop_deadline` | `is_stopping` | entered by |
//! |---|---|---|---|---|
//! | waiting | `None` | `None` | any | connecting, or the client's `Gone` |
//! | acting | set | `None` | false | a grant |
//! | finishing a job | set | set | false | a planned stop (`Drain`) while a job runs |
//! | stopping | set | set | true | any other stop |
//!
//! There are two kill deadlines. `Driver::kill_deadline` is set from the grant until `Gone`, and
//! moves as the lease is renewed. The session's own `stop_deadline` is set only while mastership is
//! ending, and only that deadline can make a connected client overdue.
//!
//! A client is *tracked* if this daemon can see its processes and may kill them. For an untracked
//! client, such as one in a container, the daemon can kill only the control groups.

mod lost_client;

use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_protocol::types::{Moment, Term};
use quorate_system::logger::repeated;
use quorate_system::pidfd::PidFd;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};
use quorate_system::{clock, procfs};
use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::jobs::JobStep;
use quorate_wire::run_session::{GrantReport, KeptRun, ProgramHealth, SpanReport};

use crate::core::driver::Driver;
use crate::core::tenants::{KillDeadline, LeaseSpan, LeaseUpdate, Mailbox, StopTime, TenantId};
use crate::workload::connection::{FrameTimeout, send};
use crate::workload::jobs::{JobPrerequisites, JobSession};
use crate::workload::process_search;
use crate::workload::reaper::TrackedRun;
use crate::workload::run_record::{ClientId, RecordedRun};
use crate::workload::survivors::Survivors;
use crate::workload::usual_programs::RestartedProgram;

/// The warning that is logged when a client may start its program although this daemon cannot see
/// the client's processes.
const UNSEEN: &str = "cannot see the processes of a `quorate run`: if its supervisors are killed, \
                      the rest can be found only by its control group";

/// The session of one client. The client is registered as a tenant until the session is dropped.
pub(crate) struct MasterSession {
    /// The driver of the election loop, with which the client is registered as a tenant.
    driver: Arc<Driver>,
    survivors: Arc<Survivors>,
    job_prerequisites: JobPrerequisites,
    id: TenantId,
    /// The client's pid and start time. They are saved to a file, so that the next daemon can find
    /// the client after a crash.
    client_id: ClientId,
    /// The latest lease update that has not been sent to the client yet.
    mailbox: Arc<Mailbox>,
    /// The client and its processes, if they are visible and this daemon may kill them.
    /// `handle_lost_client` takes this value out when the session ends.
    tracked_run: Option<TrackedRun>,
    /// The reason why this daemon cannot track the client's processes. This and `tracked_run` are
    /// both `None` for a client that is no subreaper, because tracking is then not attempted.
    tracking_error: Option<io::Error>,
    /// The term in which the client may run its program. It is set when the session sends
    /// `Granted`, and cleared when the client sends `Gone`.
    acts_in: Option<Term>,
    /// The deadline at which the client's processes are killed. The lease updates `Stop` and
    /// `Drain` set it. `Granted` and `Extended` clear it, and so does the client's `Gone`.
    stop_deadline: Option<KillDeadline>,
    /// Whether the client is the service runner. This is known only after its first `Kept` message.
    is_service_runner: bool,
    /// Whether the client was sent a `Stop` since its grant. Only the next grant clears this, so it
    /// is still set after `Gone`. A job that may finish has a `stop_deadline`, but no `Stop`.
    is_stopping: bool,
    /// The time until which the client may still start its program. This is the latest end of the
    /// lease (`until`) that the client was sent. Sending `Stop` does not reset this time, because
    /// the client may start the program before it reads the `Stop`.
    may_start_until: Moment,
    /// The client's request to run a job (`quorate run --once`), if it has made one.
    job: JobSession,
}

/// How a session ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SessionEnd {
    /// The client disconnected, or sent something invalid.
    Closed,
    /// The client has stopped reading, so a write to it timed out.
    NotReading,
    /// The client has not sent `Gone` by its deadline.
    Overdue,
}

impl SessionEnd {
    /// Returns whether the client can still send messages. An overdue client may yet send `Gone`.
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

/// What the client is told after a lease update.
///
/// | lease update | condition | order | message | `stop_deadline` |
/// |---|---|---|---|---|
/// | `Granted` | | `Grant` | `Granted` | cleared |
/// | `Extended` | | `Extend` | `Extended` | cleared |
/// | `Drain` | a job runs, and no `Stop` was sent | `FinishJob` | `Extended` | set |
/// | `Drain` | the client is stopping | `PostponeKill` | `Extended` | set |
/// | `Drain` | otherwise | `Stop` | `Stop` | set |
/// | `Stop` | | `Stop` | `Stop` | set |
#[derive(Clone, Copy)]
enum ClientOrder {
    Grant(LeaseSpan),
    Extend(LeaseSpan),
    /// Lets a running job finish during a planned stop of the master, so that its work is not lost.
    /// The job is stopped only if the lease runs out.
    FinishJob(LeaseSpan),
    /// Gives a client that is already stopping a new kill deadline. In the `LeaseSpan`, `until` is
    /// set to the current time, so that the client does not take the message as permission to keep
    /// running.
    PostponeKill(LeaseSpan),
    Stop {
        term: Term,
        kill: Moment,
    },
}

impl MasterSession {
    /// Starts serving a newly connected client. Returns `None` if the maximum number of lease
    /// tenants has been reached.
    ///
    /// `gathers` is true if the client is a subreaper. Only then can the daemon track the client's
    /// descendants.
    pub(crate) fn of(
        driver: &Arc<Driver>,
        survivors: &Arc<Survivors>,
        job_prerequisites: JobPrerequisites,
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
        let mut tracking_error = None;
        if gathers {
            match PidFd::peer_of(stream) {
                Ok(peer) => client = Some(peer),
                Err(why) => tracking_error = Some(why),
            }
        }

        // Add the client to the process list on disk before it can be allowed to start its program.
        // If this daemon crashes, its successor then knows about the client.
        let client_id = client.as_ref().map(PidFd::id);
        survivors.record().add_client(client_id);
        let Some(id) = driver.register_program(&mailbox) else {
            survivors.record().remove_client(client_id);
            return None;
        };

        // Add the client to the list of connected programs. Its name is not known yet, and arrives
        // later in its `Kept` message.
        survivors.programs().set(id, None);
        survivors.runs().connect(id);
        let tracked_run = client.map(TrackedRun::of);
        let job = JobSession::new(survivors.jobs());
        let driver = Arc::clone(driver);
        let survivors = Arc::clone(survivors);
        Some(Self {
            driver,
            survivors,
            job_prerequisites,
            id,
            client_id,
            mailbox,
            tracked_run,
            tracking_error,
            acts_in: None,
            stop_deadline: None,
            is_service_runner: false,
            is_stopping: false,
            may_start_until: Moment::default(),
            job,
        })
    }

    /// Serves the client until the session ends. If the client may still have processes by then,
    /// this waits until they are known to be dead.
    pub(crate) fn serve(&mut self, stream: &UnixStream) -> Result<(), ControlFrameError> {
        let outcome = self.serve_events(stream);
        let end = match &outcome {
            Ok(end) => *end,
            Err(ControlFrameError::Stream(error)) if is_timeout(error) => SessionEnd::NotReading,
            Err(_) => SessionEnd::Closed,
        };

        // A client has a kill deadline for as long as it may have a program: from the grant of the
        // lease until it confirms that the program has exited. If the deadline is still set when
        // the session ends, the client's processes may be alive.
        if let Some(due) = self.stop_deadline.or_else(|| self.driver.kill_deadline(self.id)) {
            self.handle_lost_client(stream, end, due);
        }
        outcome.map(|_| ())
    }

    /// Forwards lease updates and handles requests, until the client disconnects or is overdue.
    fn serve_events(&mut self, stream: &UnixStream) -> Result<SessionEnd, ControlFrameError> {
        // The client expects an immediate answer to its request: a grant, or else `NotMaster`.
        match self.mailbox.take() {
            Some(lease_update) => self.forward_update(stream, lease_update)?,
            None => send(stream, &Response::NotMaster)?,
        }

        loop {
            if let Some(lease_update) = self.mailbox.take() {
                self.forward_update(stream, lease_update)?;
                continue;
            }

            // The client is overdue `kill_time` after the kill deadline. `kill_time` is how long
            // its own supervisor may take to kill the processes.
            let overdue_at = self.stop_deadline.map(|due| due.kill.after(due.kill_time));
            if overdue_at.is_some_and(|at| clock::now().has_surely_reached(at)) {
                return Ok(SessionEnd::Overdue);
            }

            self.observe_processes();

            // Sleep until a request or a lease update arrives, or until `wake`.
            let wake = self.next_wake(overdue_at);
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

    /// Returns when the session has to wake up next: when the client has missed its deadline for
    /// stopping (`overdue_at`), or when the next scan of its processes is due. Returns `None` if
    /// neither is pending.
    fn next_wake(&self, overdue_at: Option<Moment>) -> Option<Deadline> {
        let next_poll = self.tracked_run.as_ref().and_then(TrackedRun::next_poll);
        let left = [overdue_at, next_poll].into_iter().flatten().map(left_until).min()?;

        // Sleep for at least `CHECK_EVERY`, to avoid a busy loop. A deadline counts as reached only
        // when two clocks have passed it, but `left` is computed from just one of them. So `left`
        // can be zero for a while before the deadline is reached.
        Some(Deadline::after(left.max(process_search::CHECK_EVERY)))
    }

    /// Records the client's current processes, if an observation is due.
    fn observe_processes(&mut self) {
        let Some(tracked_run) = &mut self.tracked_run else { return };
        let has_observed = tracked_run.observe(self.survivors.processes(), clock::now());
        if has_observed {
            self.update_record();
        }
    }

    /// Sends `lease_update` to the client, and updates the session's state to match.
    fn forward_update(
        &mut self,
        stream: &UnixStream,
        lease_update: LeaseUpdate,
    ) -> Result<(), ControlFrameError> {
        let order = self.choose_order(lease_update);
        let response = self.response(order);

        match order {
            ClientOrder::Grant(span) => {
                self.allow_start_until(span.until);
                self.begin_acting(span.term);
            }
            ClientOrder::Extend(span) => {
                self.allow_start_until(span.until);
                self.stop_deadline = None;
            }
            ClientOrder::FinishJob(span) | ClientOrder::PostponeKill(span) => {
                self.allow_start_until(span.until);
                self.set_stop_deadline(span.kill);
                self.resume_stopped_client(span.term);
            }
            ClientOrder::Stop { kill, .. } => {
                self.is_stopping = true;
                self.set_stop_deadline(kill);
            }
        }

        send(stream, &response)
    }

    /// Resumes a client that a signal has stopped. It would otherwise delay a planned stop for its
    /// whole grace period.
    fn resume_stopped_client(&self, term: Term) {
        if let Some(run) = self.tracked_run.as_ref().filter(|run| run.is_stopped())
            && let Err(error) = run.resume(term)
        {
            log::warn!("cannot send SIGCONT: {error}");
        }
    }

    /// Chooses the order for `lease_update`, by the table at [`ClientOrder`].
    fn choose_order(&mut self, lease_update: LeaseUpdate) -> ClientOrder {
        match lease_update {
            LeaseUpdate::Granted(span) => ClientOrder::Grant(span),
            LeaseUpdate::Extended(span) => ClientOrder::Extend(span),
            LeaseUpdate::Drain { term, kill } => self.choose_drain_order(term, kill),
            LeaseUpdate::Stop { term, kill } => ClientOrder::Stop { term, kill },
        }
    }

    /// Chooses what to tell the client during a planned stop of the master.
    ///
    /// A job that is running, or whose start has already been proposed to the cluster, may finish.
    /// If the client has merely asked to run a job, that request is withdrawn.
    fn choose_drain_order(&mut self, term: Term, kill: Moment) -> ClientOrder {
        // The client was sent `Stop`, and has not answered with `Gone` yet.
        if self.is_stopping && self.stop_deadline.is_some() {
            return ClientOrder::PostponeKill(LeaseSpan { term, until: clock::now(), kill });
        }

        // `delays_planned_end` returns whether the stop must wait for a job, and also withdraws a
        // mere request. The job may run until the usual time for stopping a program (`timing.stop`)
        // is all that is left before `kill`.
        if !self.is_stopping && self.job.delays_planned_end() {
            let until = kill.before(self.driver.committed().config.timing.stop());
            return ClientOrder::FinishJob(LeaseSpan { term, until, kill });
        }
        ClientOrder::Stop { term, kill }
    }

    /// Builds the message that conveys `order` to the client.
    fn response(&self, order: ClientOrder) -> Response {
        match order {
            ClientOrder::Grant(span) => Response::Granted(Box::new(self.grant(span))),
            ClientOrder::Extend(span)
            | ClientOrder::FinishJob(span)
            | ClientOrder::PostponeKill(span) => Response::Extended(span_report(span)),
            ClientOrder::Stop { term, kill } => Response::Stop { term: term.0, kill: kill.into() },
        }
    }

    /// Records that the client is sent the deadline `until`. `may_start_until` never decreases.
    fn allow_start_until(&mut self, until: Moment) {
        self.may_start_until = self.may_start_until.latest(until);
    }

    /// Sets the time at which the client's processes are killed to `kill`. If the client cannot
    /// have a running program, there is nothing to kill, and the deadline is cleared instead.
    fn set_stop_deadline(&mut self, kill: Moment) {
        let due = self.driver.kill_deadline(self.id);
        self.stop_deadline = due.map(|due| KillDeadline { kill, ..due });
    }

    /// Records that the client may run its program in `term`.
    fn begin_acting(&mut self, term: Term) {
        self.acts_in = Some(term);
        self.is_stopping = false;
        self.stop_deadline = None;
        self.update_record();

        if let Some(why) = &self.tracking_error {
            repeated(Level::Warn, format!("{UNSEEN} ({why})"));
        }
    }

    /// Updates the list of this client's processes, which the next daemon needs after a crash. Also
    /// updates whether the program is reported as having no control group.
    fn update_record(&self) {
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

    /// Returns a description of the program if this daemon knows of no control group that contains
    /// it.
    fn uncontained(&self) -> Option<String> {
        if let Some(tracked_run) = &self.tracked_run {
            return tracked_run.uncontained();
        }
        let why = self.tracking_error.as_ref()?;
        Some(format!("a program that this daemon cannot see ({why})"))
    }

    /// Receives and handles one message.
    fn receive(&mut self, stream: &UnixStream) -> Result<Incoming, ControlFrameError> {
        match Self::read(stream) {
            Ok(Request::Gone { term }) => self.handle_gone(Term(term)),
            Ok(Request::Job { step }) => self.answer_job(stream, step)?,
            Ok(Request::Kept(run)) => self.handle_kept(&run),
            // Any other request is invalid here, and ends the session like a disconnect.
            Ok(_) | Err(ControlFrameError::Closed) => return Ok(Incoming::Ended),
            Err(error) => return Err(error),
        }
        Ok(Incoming::Open)
    }

    /// Handles `Gone`, the client's report that all its processes of `term` have exited.
    fn handle_gone(&mut self, term: Term) {
        self.driver.report_processes_dead(self.id, term);

        if self.stop_deadline.is_some_and(|due| due.term == term) {
            self.stop_deadline = None;
        }
        if self.acts_in == Some(term) {
            self.acts_in = None;
            self.job.release();
        }

        self.update_record();
    }

    /// Handles `Kept`, the client's report that it has started a supervisor for its program.
    fn handle_kept(&mut self, run: &KeptRun) {
        let grace = run.grace_ms.map(Duration::from_millis);
        // Register the time that the client needs to stop its program (`grace`). For a job, this
        // was already done when the client asked to start the job.
        // `has_claim` is true if the client runs a job, or has asked to run one.
        if !self.job.has_claim() {
            let kind = if run.is_service_runner { StopTime::Services } else { StopTime::Program };
            self.driver.set_stop_time(self.id, grace.map(kind));
        }

        // Add the program's name to this client's entry in the list of connected `quorate run`
        // programs. Every client gets an entry when it connects. If this one turns out to be the
        // service runner, it does not belong in the list, so remove the entry.
        let program = run.restarted.clone().map(|name| RestartedProgram {
            name,
            // A client that sends no `health` would never report a recovery.
            health: run.health.clone().unwrap_or(ProgramHealth::Working),
            term: self.acts_in,
        });
        self.survivors.programs().set(self.id, program);
        self.is_service_runner = run.is_service_runner;
        if run.is_service_runner {
            self.survivors.programs().remove(self.id);
            self.survivors.runs().ignore(self.id);
        }

        // Look for the client's supervisor process. Skip that for a service runner that has nothing
        // to run, and therefore no supervisors. Such a runner reports no `grace` period.
        let has_processes = !run.is_service_runner || grace.is_some();
        let is_start = matches!(run.health, None | Some(ProgramHealth::Starting));
        if has_processes
            && is_start
            && let Some(tracked_run) = &mut self.tracked_run
        {
            tracked_run.find_supervisor();
        }

        self.update_record();
    }

    /// Handles a request about a job (`quorate run --once`), and sends the answer.
    fn answer_job(&mut self, stream: &UnixStream, step: JobStep) -> Result<(), ControlFrameError> {
        let response = match step {
            JobStep::Claim { claim, grace_ms, awaits_services, started_by, command } => {
                self.survivors.runs().ignore(self.id);

                // Tell the driver how long a planned stop of the master must wait for the job. Do
                // this before the job's start is committed, because a stop may begin at any time.
                // While this stop time is set, the node also does not hand mastership back to a
                // preferred node (R180).
                let grace = StopTime::Job(Duration::from_millis(grace_ms));
                self.driver.set_stop_time(self.id, Some(grace));

                // A client that has been ordered to stop may not start a job.
                let granted = if self.stop_deadline.is_none() { self.acts_in } else { None };
                let awaited = match granted {
                    Some(term) if awaits_services => {
                        (self.job_prerequisites)(term, started_by.as_deref())
                    }
                    Some(_) | None => None,
                };

                let verdict =
                    self.job.claim(&self.driver, &claim, command, granted, awaited.as_deref());
                Response::Job { verdict, awaited: awaited.filter(|_| self.job.is_held()) }
            }
            JobStep::Ended(end) => {
                Response::Job { verdict: self.job.end(&self.driver, end), awaited: None }
            }
        };

        match send(stream, &response) {
            // The client has disconnected, but may have sent `Gone` before it did. Ignore the
            // error, so that the session reads the remaining messages.
            Err(ControlFrameError::Stream(error)) if error.kind() == ErrorKind::BrokenPipe => {
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Reads one request, and retries once after a connection reset. A client that disconnects with
    /// unread data causes a reset, but its last messages can still be read afterwards.
    fn read(stream: &UnixStream) -> Result<Request, ControlFrameError> {
        match control_frame::read(&mut FrameTimeout::new(stream)) {
            Err(ControlFrameError::Stream(error)) if error.kind() == ErrorKind::ConnectionReset => {
                control_frame::read(&mut FrameTimeout::new(stream))
            }
            outcome => outcome,
        }
    }

    /// Builds the message that allows the program to run within `span`.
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
        self.survivors.runs().disconnect(self.id);
        self.driver.unregister_program(self.id);
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock)
}

/// Returns the time until `moment` on the boot clock.
fn left_until(moment: Moment) -> Duration {
    Duration::from_nanos(moment.boot_ns.saturating_sub(clock::now().boot_ns))
}

fn span_report(span: LeaseSpan) -> SpanReport {
    SpanReport { term: span.term.0, until: span.until.into(), kill: span.kill.into() }
}
