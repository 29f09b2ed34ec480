//! The lease client, `quorate run`. It runs a program (CMD) only while this node is master.
//!
//! This process communicates with the daemon and the terminal, and reports how the program ended. A
//! separate supervisor process starts the program and stops it before the lease expires (see the
//! `quorate_supervisor` crate).
//!
//! `RunClient` connects to the daemon and waits for a *grant*, which is the daemon's permission to
//! run the program until a deadline. For each grant, a `MasterRun` runs the program. With `--once`,
//! `JobClient` does the waiting instead.
//!
//! `RunClient` has two nested loops. `run` connects to the daemon, and connects again if
//! `--restart` is given. `serve` handles one connection, and alternates between `await_grant` and a
//! `MasterRun`. `--wait` and `--no-wait` apply only until the first grant.
//!
//! The flags, the help text and their parser are in `src/cli/commands/run.rs`.

use std::io::{self, IsTerminal};
use std::time::Duration;

use events::{EventSource, RunEvent};
use job::JobClient;
use log::Level;
use quorate_client::client::{self, ANSWER_LIMIT, Client, ClientError};
use quorate_protocol::backoff::RESTARTS;
use quorate_protocol::runner::definition::PLANNED_EXIT_AFTER;
use quorate_protocol::types::Moment;
use quorate_runner::main_program;
use quorate_settings::delegation::Delegation;
use quorate_settings::paths::ResolvedPath;
use quorate_supervisor::handle::{ProgramKind, RunSpec, check_cgroup, is_by_our_clocks};
use quorate_supervisor::{exec, resume_timer};
use quorate_system::failure::{Exit, Failure};
use quorate_system::journal;
use quorate_wire::control::{HandoverReport, Request, Response};
use quorate_wire::environment;
use quorate_wire::run_session::{GrantReport, RunWhile};
use quorate_wire::words::HandoverOutcome;

use mastership::{MasterRun, Outcome};
use options::{Containment, Ending, RunOptions, WaitLimit};
use prestart::PrestartedSupervisor;
use restarts::Restarts;

pub mod options;
mod events;
mod job;
mod job_notes;
mod starter;
mod mastership;
mod output;
mod restarts;
mod prestart;

/// The interval between attempts to reach a daemon that is not running.
const TRY_AGAIN: Duration = Duration::from_millis(250);
/// The error message for the case that this process and the daemon read different clocks. The
/// deadlines that the daemon sends are then meaningless to this process.
const OTHER_CLOCKS: &str = "this program and the daemon have different clocks (a time namespace?)";

/// What to do after a connection to the daemon has ended.
enum Next {
    /// Exit with this code.
    Exit(u8),
    /// Connect to the daemon again.
    Reconnect,
}

/// Runs the user's program as `options` specify, and returns the exit code of `quorate run`.
pub fn run(options: &RunOptions, socket_path: &ResolvedPath) -> u8 {
    let words: Vec<_> = options.cmd.iter().map(|word| word.display().to_string()).collect();
    if options.job.is_none()
        && let Err(refusal) = main_program::check_stoppable(&words, Delegation::of_command)
    {
        return report_error(&refusal.message, exec::CANNOT_START);
    }

    // On a terminal, the program joins the process group of this process, so that it can read
    // keyboard input.
    let group = if io::stdin().is_terminal() { exec::foreground() } else { None };
    match EventSource::open(group.is_some()) {
        Ok(event_source) => RunClient::new(options, socket_path, event_source, group).run(),
        Err(error) => report_error(&format!("cannot prepare to run CMD: {error}"), exec::FAILED),
    }
}

/// The state of the `quorate run` process, which is a client of the daemon.
struct RunClient<'a> {
    options: &'a RunOptions,
    socket_path: &'a ResolvedPath,
    event_source: EventSource,
    /// The process group that the program has to join to be in the foreground of the terminal.
    /// `None` without a terminal.
    group: Option<i32>,
    /// Whether the daemon has allowed the program to start at least once. From then on, `--wait`
    /// does not apply.
    has_begun: bool,
    /// Whether this process has already printed that it is waiting for mastership.
    has_printed_waiting: bool,
    restarts: Restarts,
}

impl<'a> RunClient<'a> {
    fn new(
        options: &'a RunOptions,
        socket_path: &'a ResolvedPath,
        event_source: EventSource,
        group: Option<i32>,
    ) -> Self {
        let restarts = Restarts::default();
        Self {
            options,
            socket_path,
            event_source,
            group,
            has_begun: false,
            has_printed_waiting: false,
            restarts,
        }
    }

    /// Runs the program, reconnecting to the daemon if `--restart` is given. Returns the exit code.
    fn run(mut self) -> u8 {
        if self.options.containment == Containment::Required
            && let Err(why) = check_cgroup()
        {
            return report_error(
                &format!("cannot create a control group for CMD: {why}"),
                exec::FAILED,
            );
        }
        if let Some(warning) = resume_timer::warning() {
            print(Level::Warn, &warning);
        }

        // With `--once`, the timeout is always `Limited`: `--no-wait` is not allowed, and `--wait`
        // has a default.
        if let (Some(job), WaitLimit::Limited(wait)) = (&self.options.job, self.options.timeout) {
            return JobClient::new(self, job, wait).run();
        }

        let deadline = match self.options.timeout {
            WaitLimit::Limited(timeout) => Some(quorate_supervisor::now().after(timeout)),
            WaitLimit::None | WaitLimit::Endless => None,
        };
        loop {
            let client = match self.connect(deadline) {
                Ok(client) => client,
                Err(code) => return code,
            };
            match self.serve(client, deadline) {
                Next::Exit(code) => return code,
                Next::Reconnect if self.should_restart() => {}
                Next::Reconnect => {
                    return report_error(
                        "mastership is lost: the daemon has exited",
                        self.daemon_lost_code(),
                    );
                }
            }
        }
    }

    fn should_restart(&self) -> bool {
        self.options.ending == Ending::Restart
    }

    /// Returns the exit code for a lost connection to the daemon.
    fn daemon_lost_code(&self) -> u8 {
        if self.has_begun { Exit::TryAgain.code() } else { Exit::Unreachable.code() }
    }

    /// Connects to the daemon. With `--restart`, retries until `deadline` if the daemon is not
    /// running yet. The error is the exit code.
    fn connect(&mut self, deadline: Option<Moment>) -> Result<Client, u8> {
        let mut has_warned = false;
        let began = quorate_supervisor::now();

        loop {
            let error = match self.try_connect() {
                Ok(client) => return Ok(client),
                Err(error) => error,
            };

            let is_temporary = may_be_temporary(&error);
            let failure = Failure::from(error);
            if !is_temporary || !self.should_restart() {
                return Err(report_error(&failure.message, failure.exit.code()));
            }

            if !has_warned {
                has_warned = true;
                print(Level::Warn, &format!("waiting: {}", failure.message));
            }

            // Retry quickly at first: the pause is a tenth of the time waited so far, between 10 ms
            // and 250 ms (`TRY_AGAIN`).
            //
            // If the master's daemon crashes and restarts, it can release its old lease early, but
            // only once this process has reconnected (R80). Reconnecting quickly therefore speeds
            // up the failover.
            let pause = quorate_supervisor::now().waited_since(began) / 10;
            self.pause(pause.clamp(TRY_AGAIN / 25, TRY_AGAIN), deadline)?;
        }
    }

    /// Connects to the daemon, and asks it to allow the program to run whenever this node has the
    /// required role.
    fn try_connect(&self) -> Result<Client, ClientError> {
        let mut client = Client::connect(self.socket_path, ANSWER_LIMIT)?;
        // `gathers` tells the daemon that this process is a subreaper, which means that it adopts
        // the program's orphaned descendants.
        client.send(&Request::Hold { gathers: true, role: self.options.role })?;
        Ok(client)
    }

    /// Waits for `span`. If a signal asks this process to exit, or if `deadline` passes, returns
    /// early with `Err`, which holds the exit code.
    fn pause(&mut self, span: Duration, deadline: Option<Moment>) -> Result<(), u8> {
        let end = quorate_supervisor::now().after(span);
        while !quorate_supervisor::now().has_surely_reached(end) {
            match self.event_source.next_event(None, None, Some(end)) {
                RunEvent::Signal(number) if events::is_exit_signal(number) => {
                    return Err(events::signal_exit_code(number));
                }
                RunEvent::Signal(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Daemon(_)
                | RunEvent::Refused(_)
                | RunEvent::DaemonGone
                | RunEvent::Time => {}
            }

            if let Some(code) = self.check_deadline(deadline) {
                return Err(code);
            }
        }

        Ok(())
    }

    /// Enforces `deadline`, the time limit for the program's first start. If it has passed and the
    /// program has never been started, prints an error and returns the exit code.
    fn check_deadline(&self, deadline: Option<Moment>) -> Option<u8> {
        let deadline = deadline?;
        if self.has_begun || !quorate_supervisor::now().has_surely_reached(deadline) {
            return None;
        }
        Some(report_error("this node did not become master in time", Exit::TimedOut.code()))
    }

    /// Runs the program each time the daemon grants mastership on this connection. Returns when the
    /// connection is lost or `quorate run` has to exit.
    fn serve(&mut self, client: Client, deadline: Option<Moment>) -> Next {
        // `MasterRun` sets `client` to `None` when the connection is lost.
        let mut client = Some(client);
        let mut prestarted = PrestartedSupervisor::default();

        loop {
            let Some(connection) = &mut client else { return Next::Reconnect };
            let grant = match self.await_grant(connection, &mut prestarted, deadline) {
                Ok(grant) => grant,
                Err(next) => return next,
            };
            if !is_by_our_clocks(&grant) {
                return Next::Exit(report_error(OTHER_CLOCKS, exec::FAILED));
            }

            // Warn about a missing control group only before the program's first run. The control
            // group helps to stop the program before the master's lease ends. A program with
            // `--while backup` needs no lease, so it never gets the warning.
            let may_warn = !self.has_begun && self.options.role == RunWhile::Master;
            self.has_begun = true;
            let run_spec = self.run_spec(&grant);
            let supervisor = prestarted.supervisor.take();
            let mut mastership =
                MasterRun::new(&mut self.event_source, run_spec, grant.span, supervisor, may_warn);

            self.restarts.begin();
            match mastership.run(&mut client, self.options.ending, &mut self.restarts) {
                Outcome::Over(code) => return Next::Exit(code),
                Outcome::Again => prestarted.begin(),
                Outcome::KeepsFailing(failure) => {
                    self.give_away(failure);
                    return Next::Reconnect;
                }
            }
        }
    }

    /// Handles a program that keeps failing on this node: gives up mastership so that another node
    /// can try, and delays the next start. The program is not running at this point.
    fn give_away(&mut self, failure: String) {
        let role = self.options.role;
        let hold_off = self.restarts.record_give_away();
        if role == RunWhile::Master {
            let action = match self.step_down(hold_off) {
                Ok(()) => format!(
                    "giving mastership away; for {} s, this node leads only as the last resort",
                    hold_off.as_secs()
                ),
                Err(why) => format!("{why}; trying again in {} s", RESTARTS.max.as_secs()),
            };
            print(Level::Warn, &format!("CMD keeps failing: {action}"));
        }

        // The client spends this pause connected, or the cluster would report it as missing.
        self.restarts.begin_rest(failure, quorate_supervisor::now());
    }

    /// Asks the daemon to give up mastership, and to avoid regaining it for `hold_off`.
    fn step_down(&self, hold_off: Duration) -> Result<(), String> {
        let hold_off_ms = u64::try_from(hold_off.as_millis()).unwrap_or(u64::MAX);
        let request = Request::GiveAway { hold_off_ms };
        match client::ask::<HandoverReport>(self.socket_path, &request, ANSWER_LIMIT) {
            Ok(report) if report.outcome == HandoverOutcome::Refused => Err(report.message),
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Waits until the daemon allows the program to run, and starts a supervisor in advance
    /// meanwhile. The error tells the caller whether to exit or to reconnect.
    fn await_grant(
        &mut self,
        client: &mut Client,
        prestarted: &mut PrestartedSupervisor,
        deadline: Option<Moment>,
    ) -> Result<GrantReport, Next> {
        loop {
            prestarted.poll(&self.event_source.tree, &self.options.cmd);

            // Wake up when `--wait` expires, or when it is time to start the supervisor in advance,
            // whichever comes first.
            let timeout = if self.has_begun { None } else { deadline };
            let wakes = [timeout, prestarted.at];
            let wake = wakes.into_iter().flatten().reduce(Moment::earliest);

            match self.event_source.next_event(Some(client), None, wake) {
                RunEvent::Daemon(Response::Granted(grant)) => return Ok(*grant),
                RunEvent::Daemon(Response::NotMaster) => {
                    if self.options.timeout == WaitLimit::None && !self.has_begun {
                        let code = Exit::TryAgain.code();
                        return Err(Next::Exit(report_error("this node is not master", code)));
                    }
                    prestarted.begin();
                    self.print_waiting();
                }
                RunEvent::Daemon(Response::Stop { term, .. }) => {
                    // The daemon asks for the program to be stopped. The program was never started
                    // in this term, so reply at once that it is not running (`Gone`).
                    if client.send(&Request::Gone { term }).is_err() {
                        return Err(Next::Reconnect);
                    }
                }
                RunEvent::Daemon(Response::Gathering { .. }) if self.should_restart() => {
                    self.print_waiting();
                    self.pause(TRY_AGAIN, deadline).map_err(Next::Exit)?;
                    return Err(Next::Reconnect);
                }
                RunEvent::Refused(message) | RunEvent::Daemon(Response::Gathering { message }) => {
                    return Err(Next::Exit(report_error(&message, Exit::TryAgain.code())));
                }
                RunEvent::DaemonGone => return Err(Next::Reconnect),
                RunEvent::Signal(number) if events::is_exit_signal(number) => {
                    return Err(Next::Exit(events::signal_exit_code(number)));
                }
                RunEvent::Daemon(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Signal(_)
                | RunEvent::Time => {}
            }

            if let Some(code) = self.check_deadline(deadline) {
                return Err(Next::Exit(code));
            }
        }
    }

    /// Prints that this process is waiting for the required role. Only the first call prints
    /// anything.
    fn print_waiting(&mut self) {
        if self.has_printed_waiting {
            return;
        }
        self.has_printed_waiting = true;

        // Name the master if it is another node. Without a status, the message omits the name.
        let master = client::status(self.socket_path, ANSWER_LIMIT).ok().and_then(|report| {
            report.master.filter(|master| master.id != report.node).map(|master| master.id)
        });
        let message = match (self.options.role, master) {
            (RunWhile::Master, Some(master)) => {
                format!("{master} is master; waiting until this node becomes master")
            }
            (RunWhile::Master, None) => "waiting until this node is master".to_owned(),
            (RunWhile::Backup, _) => "waiting until this node follows another master".to_owned(),
        };

        print(Level::Info, &message);
    }

    /// Builds the supervisor's description of the program, including its environment variables.
    fn run_spec(&self, grant: &GrantReport) -> RunSpec {
        let left_ns = grant.span.until.boot_ns.saturating_sub(grant.at.boot_ns);
        let socket = std::path::absolute(&self.socket_path.path)
            .unwrap_or_else(|_| self.socket_path.path.clone());

        // Only a master has a lease.
        let (role, lease_ms) = match self.options.role {
            RunWhile::Master => ("master", (left_ns / 1_000_000).to_string()),
            RunWhile::Backup => ("backup", String::new()),
        };

        let environment = vec![
            (environment::TERM, grant.span.term.to_string()),
            (environment::NODE, grant.node.clone()),
            (environment::CLUSTER, grant.cluster.clone()),
            (environment::CLUSTER_ID, grant.cluster_id.clone()),
            (environment::MASTER, grant.master.clone()),
            (environment::ROLE, role.to_owned()),
            (environment::LEASE_MS, lease_ms),
            (environment::SOCKET, socket.display().to_string()),
            (environment::VERSION, grant.version.clone()),
        ];
        let environment = environment.into_iter().map(|(name, value)| (name.to_owned(), value));

        RunSpec {
            cmd: self.options.cmd.clone(),
            environment: environment.collect(),
            grace: Some(self.options.grace),
            stop_request: self.options.stop_request,
            planned_exit_after: PLANNED_EXIT_AFTER,
            group: self.group,
            needs_cgroup: self.options.containment == Containment::Required,
            kind: if self.options.job.is_some() { ProgramKind::Job } else { ProgramKind::Program },
        }
    }
}

/// Returns whether `error` may be temporary, because a daemon that is starting or busy can cause
/// it.
fn may_be_temporary(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NotRunning(_)
            | ClientError::TimedOut(_)
            | ClientError::Disconnected(..)
            | ClientError::Busy(_)
            | ClientError::Gathering(_)
    )
}

/// Prints an error on standard error, and returns `code`.
fn report_error(message: &str, code: u8) -> u8 {
    print(Level::Error, message);
    code
}

/// Prints a message on standard error.
pub fn print(level: Level, message: &str) {
    use std::io::Write as _;
    let line = journal::for_stderr(level, &format!("quorate: {message}\n"));
    // If standard error is closed, there is no other place for the message.
    let _ = io::stderr().write_all(line.as_bytes());
}

#[cfg(test)]
mod tests;
