//! `quorate run --once` runs the user's program (CMD) as a job: once per time slot, on one node.
//!
//! Cron starts this command on every node. Each process repeatedly asks its daemon for permission
//! to run the job in the current slot. This request is called a *claim*.
//!
//! On the master, the daemon waits for the services, has the cluster commit the job's start, and
//! then lets the process run CMD. On the other nodes, the process waits for that start. If it does
//! not come in time, the process reports the slot as missed.
//!
//! See [`quorate_wire::jobs`] for the protocol.

use std::time::Duration;

use log::Level;
use quorate_client::client::{self, CHANGE_LIMIT, Client, ClientError};
use quorate_protocol::jobs::{Claim, Slot};
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::Moment;
use quorate_supervisor::exec;
use quorate_supervisor::handle::{RunOutput, is_by_our_clocks};
use quorate_system::failure::{Exit, Failure};
use quorate_system::{clock, time_zone};
use quorate_wire::control::{Request, Response};
use quorate_wire::environment;
use quorate_wire::jobs::{JobChange, JobCommand, JobStep, JobVerdict};
use quorate_wire::markers::{SLOT_CLAIMED, SLOT_STARTED};
use quorate_wire::run_session::GrantReport;

use super::events::{self, RunEvent};
use super::job_notes::{JobNotes, JobWait, slot_name};
use super::mastership::MasterRun;
use super::options::JobOptions;
use super::output::OutputTail;
use super::starter::Starter;
use super::{Next, OTHER_CLOCKS, RunClient, TRY_AGAIN, may_be_temporary, print, report_error};

/// The minimum time that the master gets to commit the start or the result of a job. It applies
/// even if `--wait` is shorter.
pub(super) const COMMIT_WITHIN: Duration = Duration::from_secs(10);
/// The minimum interval between two requests to the daemon.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(10);

/// Why this process stops asking the daemon for permission to run the job, without having run it.
enum ClaimEnd {
    /// The deadline has passed, so the slot has to be reported as missed.
    Overdue,
    /// The slot has had its run.
    Closed,
    /// Exit or reconnect, as `Next` says, without reporting the job's time slot as missed.
    Proceed(Next),
}

/// The state of a `quorate run --once` process. The process runs the job for one time slot if this
/// node is master. Otherwise it waits until another node has started the job.
pub(super) struct JobClient<'a> {
    /// The state that a job shares with plain `quorate run`, such as the options and events.
    run: RunClient<'a>,
    /// The job and the slot that this process asks the daemon for.
    claim: Claim,
    command: JobCommand,
    notes: JobNotes<'a>,
    publishes_output: bool,
    /// The value of `--wait`.
    wait: Duration,
    /// When this process began to wait, or when this node last became master. The pause between two
    /// requests to the daemon grows with the time that has passed since then.
    backoff_since: Moment,
    /// The time at which this process stops waiting for the job to start, and reports its time slot
    /// as missed. It is initially `wait` after the start of this process, and is postponed in these
    /// cases:
    ///
    /// - While the job is running, and after an interrupted run, the `wait` starts over.
    /// - When this node becomes master, and while it waits for its services, the deadline moves to
    ///   at least `COMMIT_WITHIN` from then.
    /// - If the master's own copy of the job is waiting to start, the `wait` starts over (R316).
    deadline: Moment,
    /// When the job stops waiting for the services. It is set whenever this node becomes master.
    awaits_services_until: Moment,
    starter: Option<Starter>,
}

impl<'a> JobClient<'a> {
    /// Creates a client for the job's time slot that contains the current time.
    pub(super) fn new(run: RunClient<'a>, options: &JobOptions, wait: Duration) -> Self {
        // `WallTime` counts milliseconds since 1970, so convert from nanoseconds.
        let now = WallTime(clock::read().wall_ns / 1_000_000);
        let claim = Claim {
            job: options.name.clone(),
            slot: Slot::containing(now, options.per),
            repeats: options.repeats,
            // When daylight saving time ends, a local time such as 02:30 occurs twice, and cron may
            // start the job both times. If this is the second 02:30, `first_pass` is the timestamp
            // of the first one. At all other times it is `None`.
            first_pass: time_zone::first_pass(now.0 / 1000).map(|unix_s| WallTime(unix_s * 1000)),
        };

        let began = quorate_supervisor::now();
        Self {
            notes: JobNotes::new(run.socket_path, claim.clone()),
            command: JobCommand::new(&run.options.cmd, now),
            run,
            claim,
            publishes_output: options.publishes_output,
            wait,
            backoff_since: began,
            deadline: began.after(wait),
            awaits_services_until: began,
            starter: Starter::find(),
        }
    }

    /// Runs the job if this node is master, and otherwise waits for another node to start it.
    /// Returns the exit code. Connecting is retried until the deadline, because the daemon may be
    /// restarting.
    pub(super) fn run(&mut self) -> u8 {
        loop {
            match self.run.try_connect() {
                Ok(client) => {
                    if let Next::Exit(code) = self.serve(client) {
                        return code;
                    }
                }
                Err(ClientError::Refused(why)) => {
                    let message = format!("the daemon refuses jobs: {why}");
                    return self.report_error(&message, exec::FAILED);
                }
                // The error may be temporary, so try again after the pause.
                Err(error) if may_be_temporary(&error) && !self.is_overdue() => {
                    self.notes.explain_wait(JobWait::Daemon);
                }
                Err(error) => {
                    let failure = Failure::from(error);
                    return self.report_error(&failure.message, failure.exit.code());
                }
            }

            if let Err(code) = self.run.pause(TRY_AGAIN, None) {
                return code;
            }
        }
    }

    /// Asks the daemon repeatedly whether to run the job in this slot, until there is a decision or
    /// the connection is lost. This node may gain and lose mastership several times meanwhile.
    fn serve(&mut self, client: Client) -> Next {
        // `run_command` sets `client` to `None` if the connection is lost.
        let mut client = Some(client);
        let mut grant = None;

        loop {
            let Some(connection) = &mut client else { return Next::Reconnect };

            let end = match self.claim_slot(connection, &mut grant) {
                Ok(JobVerdict::Start) => {
                    // The cluster has committed the job's start, so run the program. If mastership
                    // has just ended, the daemon has withdrawn its permission (`grant` is `None`).
                    // The program is then not started, and the run counts as interrupted.
                    let code = grant.take().and_then(|grant| self.run_command(&mut client, grant));
                    // If the run was interrupted (`code` is `None`), try again on a new connection.
                    // On the old one, a late reply to an earlier request might still arrive.
                    return code.map_or(Next::Reconnect, Next::Exit);
                }
                // Another process is running the job for this time slot. With `--again`, this
                // process must take over if that run is interrupted, so it keeps waiting. Restart
                // the `--wait` timeout, so that it does not expire while the job runs.
                Ok(JobVerdict::Running) => {
                    self.notes.explain_wait(JobWait::End);
                    self.restart_wait();
                    continue;
                }
                Ok(JobVerdict::Wait) if !self.is_overdue() => {
                    if grant.is_none() {
                        self.notes.explain_wait(JobWait::Start(self.wait));
                    }
                    continue;
                }
                Ok(JobVerdict::Wait) => ClaimEnd::Overdue,
                Ok(JobVerdict::Done) => ClaimEnd::Closed,
                Ok(JobVerdict::Refused(why)) => {
                    ClaimEnd::Proceed(Next::Exit(self.report_error(&why, Exit::TryAgain.code())))
                }
                Err(Next::Reconnect) if self.is_overdue() => ClaimEnd::Overdue,
                Err(next) => ClaimEnd::Proceed(next),
            };

            if let Some(grant) = grant {
                // This process has permission to run the program (`grant`), but will not use it.
                // Tell the daemon that the program is not running (`Gone`). Ignore a send error,
                // because the daemon notices a broken connection by itself.
                connection.send(&Request::Gone { term: grant.span.term }).ok();
            }
            drop(client);

            return match end {
                ClaimEnd::Overdue => self.report_missed(),
                ClaimEnd::Closed => {
                    self.notes.explain_closed_slot();
                    Next::Exit(0)
                }
                ClaimEnd::Proceed(next) => next,
            };
        }
    }

    /// Pauses briefly, asks the daemon whether to run the job in this slot, and returns the
    /// daemon's verdict. The error tells the caller whether to exit or to reconnect.
    ///
    /// `grant` is the daemon's permission to run a program as master. This function updates it
    /// whenever the daemon issues, extends or withdraws that permission.
    fn claim_slot(
        &mut self,
        client: &mut Client,
        grant: &mut Option<GrantReport>,
    ) -> Result<JobVerdict, Next> {
        let now = quorate_supervisor::now();
        // The pause before the next request is a tenth of the time waited so far, but at least
        // `ASK_AGAIN` and at most `TRY_AGAIN`.
        let pause = (now.waited_since(self.backoff_since) / 10).clamp(ASK_AGAIN, TRY_AGAIN);
        let send_at = now.after(pause);
        while !quorate_supervisor::now().has_surely_reached(send_at) {
            // Handle events until the pause is over. The request has not been sent yet, so any
            // verdict that arrives meanwhile is not its answer, and is discarded.
            self.handle_next_event(client, grant, send_at)?;
        }

        let grace_ms = as_ms(self.run.options.grace);
        let awaits_services = match grant {
            Some(_) => !quorate_supervisor::now().may_have_reached(self.awaits_services_until),
            // This node may have become master by the time the daemon reads the request.
            None => !self.services_wait().is_zero(),
        };
        let started_by = self.starter.as_ref().and_then(Starter::service);
        let step = JobStep::Claim {
            claim: self.claim.clone(),
            grace_ms,
            awaits_services,
            started_by,
            command: Some(self.command),
        };
        client.send(&Request::Job { step }).map_err(|_| Next::Reconnect)?;

        let reply_deadline = quorate_supervisor::now().after(COMMIT_WITHIN);
        loop {
            if let Some(verdict) = self.handle_next_event(client, grant, reply_deadline)? {
                return Ok(verdict);
            }
            if quorate_supervisor::now().has_surely_reached(reply_deadline) {
                return Err(Next::Reconnect);
            }
        }
    }

    /// Handles one event, waiting for it until `wake` at the latest. Returns the daemon's verdict
    /// on whether to run the job, if that is the event.
    ///
    /// `grant` is the daemon's permission to run the program. It is updated if the event issues,
    /// extends or withdraws that permission.
    fn handle_next_event(
        &mut self,
        client: &mut Client,
        grant: &mut Option<GrantReport>,
        wake: Moment,
    ) -> Result<Option<JobVerdict>, Next> {
        match self.run.event_source.next_event(Some(client), None, Some(wake)) {
            RunEvent::Daemon(Response::Job { verdict, awaited }) => {
                if let Some(awaited) = awaited {
                    self.allow_time_to_commit();
                    self.notes.explain_wait(JobWait::Services(awaited, self.services_wait()));
                }
                return Ok(Some(verdict));
            }
            RunEvent::Daemon(Response::Granted(new)) if !is_by_our_clocks(&new) => {
                // This process and the daemon read different clocks, for example because of a time
                // namespace. The deadlines in the daemon's permission to run (`grant`) are then
                // meaningless, so exit. Store the permission first, so that the caller returns it
                // to the daemon.
                *grant = Some(*new);
                return Err(Next::Exit(report_error(OTHER_CLOCKS, exec::FAILED)));
            }
            RunEvent::Daemon(Response::Granted(new)) => {
                // This node has become master. Reset the pause between requests to its minimum,
                // and extend the deadline so that the daemon has time to commit the job's start.
                self.backoff_since = quorate_supervisor::now();
                self.allow_time_to_commit();
                self.awaits_services_until = self.backoff_since.after(self.services_wait());
                *grant = Some(*new);
            }
            RunEvent::Daemon(Response::Extended(span)) => {
                if let Some(grant) = grant.as_mut()
                    && grant.span.term == span.term
                {
                    grant.span = span;
                }
            }
            RunEvent::Daemon(Response::Stop { term, .. }) => {
                *grant = None;
                client.send(&Request::Gone { term }).map_err(|_| Next::Reconnect)?;
            }
            RunEvent::DaemonGone | RunEvent::Refused(_) => return Err(Next::Reconnect),
            RunEvent::Signal(number) if events::is_exit_signal(number) => {
                return Err(Next::Exit(events::signal_exit_code(number)));
            }
            RunEvent::Daemon(_)
            | RunEvent::Supervisor(_)
            | RunEvent::Signal(_)
            | RunEvent::Time => {}
        }

        Ok(None)
    }

    /// Runs the job's program. Returns the exit code, or `None` if the run was interrupted and has
    /// to be repeated.
    fn run_command(&mut self, client: &mut Option<Client>, grant: GrantReport) -> Option<u8> {
        // `run_spec` computes how much of the lease is left at the time `grant.at`. The grant may
        // have arrived a while ago, so set that field to the current time.
        let grant = GrantReport { at: quorate_supervisor::now().into(), ..grant };
        let mut run_spec = self.run.run_spec(&grant);
        run_spec.environment.push((environment::JOB.to_owned(), self.claim.job.to_string()));
        run_spec.environment.push((environment::SLOT.to_owned(), slot_name(&self.claim)));
        let capture = self.capture_output();

        // Suppress the warning about a missing control group. Jobs are usually started by cron,
        // which would send the warning by email after every run.
        let may_warn = false;
        let mut mastership =
            MasterRun::new(&mut self.run.event_source, run_spec, grant.span, None, may_warn);
        let exit = mastership.run_job(client, capture);
        if !exit.is_interrupted {
            return Some(exit.code);
        }

        let message = format!("the run of {} was interrupted", slot_name(&self.claim));
        // Repeat the run only with `--again`, and not if a signal has asked this process to exit.
        if !self.claim.repeats || exit.was_asked {
            return Some(self.report_error(&message, exit.code));
        }

        print(
            Level::Warn,
            &format!("job {}: {message}; waiting to start it again", self.claim.job),
        );
        self.restart_wait();
        None
    }

    /// Starts capturing the job's output if `--publish-output` is given. If that fails, only a
    /// warning is printed, because running the job matters more than recording its output.
    fn capture_output(&self) -> Option<(OutputTail, RunOutput)> {
        if !self.publishes_output {
            return None;
        }

        match OutputTail::start(self.run.socket_path) {
            Ok(capture) => Some(capture),
            Err(error) => {
                print(Level::Warn, &format!("the output of this run is not recorded: {error}"));
                None
            }
        }
    }

    /// Asks the master to record the job's time slot as missed (R129). This node's copy of the job
    /// records may be outdated, so the master may reply that the job has been started after all, or
    /// is about to be.
    fn report_missed(&mut self) -> Next {
        let request = Request::ChangeJobs { change: JobChange::Missed(self.claim.clone()) };
        let slot = slot_name(&self.claim);
        let wait = humantime::format_duration(self.wait);

        let message = match client::ask::<()>(self.run.socket_path, &request, CHANGE_LIMIT) {
            Ok(()) => format!(
                "no master started the run of {slot} within {wait}; the master has to run the \
                 same cron line at the same time, and maintenance must not stop it"
            ),
            // Another node has started this slot's run. Without `--again`, that counts as success.
            Err(ClientError::Refused(why)) if why == SLOT_STARTED && !self.claim.repeats => {
                return Next::Exit(0);
            }
            Err(ClientError::Refused(why)) if why == SLOT_CLAIMED => {
                self.restart_wait();
                self.allow_time_to_commit();
                return Next::Reconnect;
            }
            Err(ClientError::Refused(why)) if why == SLOT_STARTED => format!(
                "a master has started the run of {slot}, but this node has not seen it end within \
                 {wait}; quorate job list on the master shows the result"
            ),
            Err(error) => format!(
                "it is unknown whether the run of {slot} has started: this node has seen no start \
                 within {wait}, and no master confirms that ({error}); quorate job list on the \
                 master shows the result"
            ),
        };

        Next::Exit(self.report_error(&message, Exit::TryAgain.code()))
    }

    /// Returns how long the job waits for the services of a master (R315). The last quarter of
    /// `--wait` is left for the start, so that the other nodes normally see it within theirs.
    fn services_wait(&self) -> Duration {
        // A hook that has started this process may be waiting for the job itself.
        if self.starter == Some(Starter::Hook) { Duration::ZERO } else { self.wait / 4 * 3 }
    }

    fn allow_time_to_commit(&mut self) {
        self.deadline = self.deadline.latest(quorate_supervisor::now().after(COMMIT_WITHIN));
    }

    fn restart_wait(&mut self) {
        self.deadline = quorate_supervisor::now().after(self.wait);
    }

    fn is_overdue(&self) -> bool {
        quorate_supervisor::now().has_surely_reached(self.deadline)
    }

    /// Prints an error message with the job's name, and returns `code`.
    fn report_error(&self, message: &str, code: u8) -> u8 {
        report_error(&format!("job {}: {message}", self.claim.job), code)
    }
}
