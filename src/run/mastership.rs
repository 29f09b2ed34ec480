//! This module runs the user's program (CMD) for `quorate run` during one period of mastership, and
//! restarts it if requested.
//!
//! A separate supervisor process starts CMD and enforces the deadlines of the lease. `MasterRun`
//! forwards signals to that supervisor, along with the daemon's new deadlines and stop requests. It
//! sends `Request::Gone` to the daemon only when none of CMD's processes is left.
//!
//! Two fields decide what happens once the program is gone. `is_lost` is set when mastership has
//! ended, and `exit_signal` when a signal has asked this process to exit. Any method that handles
//! events may set them, and they are never reset.
//!
//! | `is_lost` | `exit_signal` | what `MasterRun::run` does next |
//! |---|---|---|
//! | no | none | restarts the program with `--restart`, and otherwise exits with its code |
//! | no | set | exits |
//! | yes | none | returns `Outcome::Again` with `--restart`, and otherwise exits with 75 |
//! | yes | set | exits |
//!
//! The `client` parameter of the methods is the connection to the daemon. It is set to `None` when
//! that connection is lost.
//!
//! The module `job_run` runs the program as a job (`--once`), and records its result.

mod job_run;

use std::io;
use std::path::Path;
use std::time::Duration;

use log::Level;
use quorate_client::client::Client;
use quorate_protocol::signal::killed_by;
use quorate_protocol::types::Moment;
use quorate_runner::container::escaped::end_escaped;
use quorate_supervisor::exec;
use quorate_supervisor::handle::{
    Leftovers, ReadySupervisor, RunOutput, RunSpec, RunSupervisorHandle, SupervisorEvent,
};
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::Left;
use quorate_system::failure::Exit;
use quorate_system::installation::with_paths;
use quorate_wire::control::{Request, Response};
use quorate_wire::json::milliseconds;
use quorate_wire::run_session::{KeptRun, ProgramHealth, SpanReport};
use signal_hook::consts::{SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM, SIGWINCH};

use crate::events::{self, EventSource, RunEvent};
use crate::restarts::{RestartDecision, Restarts};
use crate::{Ending, print, report_error};

/// How long to keep trying to start the program if the machine is so overloaded that each attempt
/// misses its deadline.
const START_WITHIN: Duration = Duration::from_secs(10);
/// The polling interval while waiting for the daemon to extend or end mastership.
const POLL_AGAIN: Duration = Duration::from_millis(20);

/// How one execution of the user's program ended.
enum CommandEnd {
    /// The program exited by itself, or because of a forwarded signal or one from elsewhere.
    Exited {
        /// The exit code, or 128 plus the number of `signal`.
        code: u8,
        /// The signal that has killed the program, if one has.
        signal: Option<u8>,
        /// Whether the program left other processes behind, which were then killed.
        leaves: bool,
    },
    /// The supervisor stopped the program, for example because its deadline was not extended in
    /// time. This node may still be master.
    Late,
    /// The program was not started, because its deadline had passed, mastership had ended, or a
    /// signal had asked this process to exit.
    NotBegun,
    /// The program could not be started, or its supervisor failed. Contains the error message.
    Failed(String),
}

impl CommandEnd {
    fn signal(&self) -> Option<u8> {
        match self {
            Self::Exited { signal, .. } => *signal,
            Self::Late | Self::NotBegun | Self::Failed(_) => None,
        }
    }

    fn failure(&self) -> Option<String> {
        match self {
            Self::Exited { signal: Some(number), .. } => {
                Some(format!("it was {}", killed_by((*number).into())))
            }
            Self::Exited { code: 0, leaves: false, .. } => None,
            Self::Exited { code: 0, leaves: true, .. } => {
                Some("it went into the background".into())
            }
            Self::Exited { code, .. } => Some(format!("it exited with code {code}")),
            Self::Late | Self::NotBegun => Some("the node was too busy to run it".into()),
            Self::Failed(message) => Some(message.clone()),
        }
    }
}

/// The result of `MasterRun::run`, which tells the caller how to continue.
pub(super) enum Outcome {
    /// `quorate run` exits with this code.
    Over(u8),
    /// Mastership was lost, and `quorate run` waits to regain it (`--restart`).
    Again,
    /// The program keeps failing on this node, the last time for this reason. The connection to the
    /// daemon has been closed.
    KeepsFailing(String),
}

/// Runs the user's program during one period in which this node is master.
pub(super) struct MasterRun<'a> {
    event_source: &'a mut EventSource,
    run_spec: RunSpec,
    /// The term, and the most recently received deadlines for stopping and for killing the program.
    span: SpanReport,
    /// Whether to print a warning if the program gets no control group. It is set to false after
    /// the first warning.
    may_warn: bool,
    /// A supervisor that was started in advance, and is used for the first start of the program.
    prestarted: Option<ReadySupervisor>,
    /// The pipe that receives a job's output with `--publish-output`.
    output: Option<RunOutput>,
    /// Whether mastership has ended. A lost connection to the daemon counts as such an end.
    is_lost: bool,
    /// The signal that has asked `quorate run` to exit, if any.
    exit_signal: Option<i32>,
    /// The number of SIGTERM signals received while the program was running. The second one kills
    /// it.
    sigterm_count: u32,
}

impl<'a> MasterRun<'a> {
    pub(super) fn new(
        event_source: &'a mut EventSource,
        run_spec: RunSpec,
        span: SpanReport,
        prestarted: Option<ReadySupervisor>,
        may_warn: bool,
    ) -> Self {
        Self {
            event_source,
            run_spec,
            span,
            may_warn,
            prestarted,
            output: None,
            is_lost: false,
            exit_signal: None,
            sigterm_count: 0,
        }
    }

    /// Runs the program, and restarts it after each exit if `ending` is `Restart`. Returns when
    /// mastership has ended, or when no further restart is due.
    pub(super) fn run(
        &mut self,
        client: &mut Option<Client>,
        ending: Ending,
        restarts: &mut Restarts,
    ) -> Outcome {
        if let Some((left, failure)) = restarts.rest(quorate_supervisor::now()) {
            self.report_kept(client, Some(ProgramHealth::Down(failure.to_owned())));
            self.pause(client, left);
        }

        // When the current series of failed attempts to start the program began.
        let mut tried_since = None;
        let code = loop {
            let started = quorate_supervisor::now();
            let works_after = (ending == Ending::Restart).then(|| restarts.works_after());
            let end = self.run_once(client, works_after);
            if self.is_lost {
                break Exit::TryAgain.code();
            }

            // If the program was not started because its deadline had passed, retry for up to
            // `START_WITHIN`.
            if matches!(end, CommandEnd::NotBegun) {
                let first_attempt = *tried_since.get_or_insert(started);
                if self.may_retry_start(first_attempt) {
                    continue;
                }
            } else {
                tried_since = None;
            }

            let failure = end.failure();
            let code = self.report_end(end);
            if ending == Ending::Leave || self.exit_signal.is_some() {
                break code;
            }

            let lived = quorate_supervisor::now().waited_since(started);
            match restarts.record_exit(lived, failure.is_some()) {
                RestartDecision::Pause(pause) => {
                    if let Some(health) = restarts.health(failure) {
                        self.report_kept(client, Some(health));
                    }
                    self.pause(client, pause);
                }
                RestartDecision::GiveAway => {
                    // Close the connection, so that the daemon cannot grant another run of the
                    // program.
                    self.report_gone(client);
                    *client = None;
                    return Outcome::KeepsFailing(failure.unwrap_or_default());
                }
            }

            // A signal or the end of mastership may have cut the pause short.
            if let Some(number) = self.exit_signal {
                break events::signal_exit_code(number);
            }
            if self.is_lost {
                break Exit::TryAgain.code();
            }
        };

        self.report_gone(client);
        if ending == Ending::Restart && self.is_lost && self.exit_signal.is_none() {
            return Outcome::Again;
        }

        if self.is_lost {
            print(Level::Warn, "mastership is lost");
        }
        Outcome::Over(code)
    }

    /// Returns whether to try again to start the program. `first_attempt` is the time of the first
    /// attempt that missed its deadline.
    fn may_retry_start(&self, first_attempt: Moment) -> bool {
        !self.is_ending()
            && !quorate_supervisor::now().has_surely_reached(first_attempt.after(START_WITHIN))
    }

    /// Returns whether mastership has ended, or a signal has asked this process to exit.
    fn is_ending(&self) -> bool {
        self.is_lost || self.exit_signal.is_some()
    }

    /// Returns whether the user has sent a second SIGTERM, which kills the program.
    fn is_kill_requested(&self) -> bool {
        self.sigterm_count >= 2
    }

    /// Returns the exit code of `quorate run` for `end`. Also prints an error message if something
    /// went wrong that the program's own exit code does not show.
    fn report_end(&self, end: CommandEnd) -> u8 {
        match (end, self.exit_signal) {
            (CommandEnd::Exited { code: 0, leaves: true, .. }, None) => report_error(
                "CMD exited and left processes behind, which were stopped: run it in the \
                 foreground",
                0,
            ),
            // Like a shell, say nothing about Ctrl-C and about a pipeline whose reader has exited.
            (CommandEnd::Exited { code, signal: Some(number), .. }, None)
                if ![SIGINT, SIGPIPE].contains(&number.into()) =>
            {
                report_error(&format!("CMD was {}", killed_by(number.into())), code)
            }
            (CommandEnd::Exited { code, .. }, _) => code,
            (CommandEnd::NotBegun, Some(number)) => events::signal_exit_code(number),
            (CommandEnd::NotBegun, None) => report_error(
                "this node is master, but too busy to start CMD in time",
                Exit::TryAgain.code(),
            ),
            (CommandEnd::Late, Some(_)) => Exit::TryAgain.code(),
            (CommandEnd::Late, None) => report_error(
                "CMD was stopped: this node is too busy to extend its lease in time",
                Exit::TryAgain.code(),
            ),
            (CommandEnd::Failed(message), _) => report_error(&message, exec::FAILED),
        }
    }

    /// Tells the daemon that no process of the program is left in this term.
    fn report_gone(&self, client: &mut Option<Client>) {
        let gone = Request::Gone { term: self.span.term };
        if client.as_mut().is_some_and(|client| client.send(&gone).is_err()) {
            *client = None;
        }
    }

    /// Starts the program, and returns when none of its processes is left. With `--restart`,
    /// `works_after` is how long the program must run to be reported as working.
    fn run_once(
        &mut self,
        client: &mut Option<Client>,
        works_after: Option<Duration>,
    ) -> CommandEnd {
        self.await_fresh_deadline(client);
        if self.is_ending() {
            return CommandEnd::NotBegun;
        }

        let mut supervisor = match self.start_command() {
            Ok(supervisor) => supervisor,
            Err(error) => {
                self.kill_leftovers(client, &Leftovers::default());
                return CommandEnd::Failed(format!("cannot start the supervisor of CMD: {error}"));
            }
        };

        let is_restarted = works_after.is_some();
        self.report_kept(client, is_restarted.then_some(ProgramHealth::Starting));

        let works_at = works_after.map(|span| quorate_supervisor::now().after(span));
        let end = self.watch(&mut supervisor, client, works_at);
        let leftovers = supervisor.leftovers();
        drop(supervisor);
        self.kill_leftovers(client, &leftovers);
        end
    }

    /// Describes the program to the daemon. Only a program with `--restart` has a `health`. It is
    /// meant to run on the master at all times, so the cluster needs its name to warn if it does not.
    fn report_kept(&self, client: &mut Option<Client>, health: Option<ProgramHealth>) {
        let name = self.run_spec.cmd.first().and_then(|program| Path::new(program).file_name());
        let restarted = if health.is_some() { name } else { None };
        let kept = Request::Kept(KeptRun {
            restarted: restarted.map(|name| name.display().to_string()),
            grace_ms: self.run_spec.grace.map(milliseconds),
            is_service_runner: false,
            health,
        });

        // A send error is only logged. The event loop notices the closed connection when it next
        // reads from it.
        if let Some(error) = client.as_mut().and_then(|client| client.send(&kept).err()) {
            log::debug!("{error}");
        }
    }

    /// Makes sure that the program is not started after its lease deadline. If that deadline has
    /// passed, waits until the daemon extends it or ends mastership.
    fn await_fresh_deadline(&mut self, client: &mut Option<Client>) {
        while !self.is_ending()
            && quorate_supervisor::now().may_have_reached(self.span.until.into())
        {
            self.listen(client, quorate_supervisor::now().after(POLL_AGAIN));
        }
    }

    /// Starts the program. The supervisor that was started in advance is used if it is still alive
    /// and in the same control group as this process. Otherwise a new supervisor is started.
    fn start_command(&mut self) -> io::Result<RunSupervisorHandle> {
        if let Some(ready) = self.prestarted.take()
            && ready.shares_cgroup()
            && let Ok(supervisor) = ready.begin(&self.run_spec, &self.span)
        {
            return Ok(supervisor);
        }
        ReadySupervisor::start_into(&self.run_spec.cmd, None, self.output.as_ref())?
            .begin(&self.run_spec, &self.span)
    }

    /// Handles events until the supervisor has exited, and returns how the program ended. A program
    /// that still runs at `works_at` is reported as working.
    fn watch(
        &mut self,
        supervisor: &mut RunSupervisorHandle,
        client: &mut Option<Client>,
        mut works_at: Option<Moment>,
    ) -> CommandEnd {
        // `end` records why the run ended. The supervisor may report first that it is stopping the
        // program (`Ending`), and then that the program has exited (`Ended`). The first report is
        // kept. Only `TooLate` and `Failed` overwrite an earlier value.
        let mut end = None;
        let mut is_supervisor_killed = false;
        let mut escaped = None;

        loop {
            // This needs no timer, because each renewal of the lease is an event.
            let has_lasted = works_at.take_if(|at| quorate_supervisor::now().may_have_reached(*at));
            if has_lasted.is_some() && end.is_none() {
                self.report_kept(client, Some(ProgramHealth::Working));
            }

            // Kill a supervisor that is still running after the program's kill deadline.
            if !is_supervisor_killed
                && quorate_supervisor::now().may_have_reached(supervisor.given_up_at())
            {
                is_supervisor_killed = true;
                supervisor.give_up();
            }

            let wake = (!is_supervisor_killed).then(|| supervisor.given_up_at());
            match self.event_source.next_event(client.as_mut(), Some(supervisor), wake) {
                RunEvent::Supervisor(SupervisorEvent::Ended { code, signal, leaves }) => {
                    end = end.or(Some(CommandEnd::Exited { code, signal, leaves }))
                }
                RunEvent::Supervisor(SupervisorEvent::Uncontained(why)) => {
                    self.warn_of_cgroup(&why)
                }
                // The supervisor has begun to stop the program, although the user has not asked for
                // that with a second SIGTERM. The only other cause is that the program's deadline
                // has passed.
                RunEvent::Supervisor(SupervisorEvent::Ending) if !self.is_kill_requested() => {
                    end = end.or(Some(CommandEnd::Late))
                }
                RunEvent::Supervisor(SupervisorEvent::TooLate) => end = Some(CommandEnd::NotBegun),
                RunEvent::Supervisor(SupervisorEvent::Failed(message)) => {
                    end = Some(CommandEnd::Failed(message))
                }
                RunEvent::Supervisor(SupervisorEvent::Escaped(work)) => {
                    end = Some(CommandEnd::Failed(work.reason.clone()));
                    escaped = Some(work);
                }
                RunEvent::Supervisor(SupervisorEvent::Closed) => break,
                RunEvent::Signal(number) => self.forward_signal(number, supervisor),
                RunEvent::Supervisor(
                    SupervisorEvent::Spawned(_)
                    | SupervisorEvent::Containers(_)
                    | SupervisorEvent::Ending,
                )
                | RunEvent::Time => {}
                event @ (RunEvent::Daemon(_) | RunEvent::DaemonGone | RunEvent::Refused(_)) => {
                    self.handle_daemon_event(event, client, Some(supervisor));
                }
            }
        }

        // `end` is `None` if the supervisor was killed before it could report how the program
        // ended. If the loop above killed it for missing the deadline, the result is `Late`. If
        // another process killed it, the result is `Failed`.
        if is_supervisor_killed {
            return end.unwrap_or(CommandEnd::Late);
        }
        if let Some(Err(why)) = escaped.as_ref().map(end_escaped) {
            log::error!("{why}");
        }
        end.unwrap_or_else(|| {
            CommandEnd::Failed("the supervisor of CMD was killed, and CMD with it".to_owned())
        })
    }

    /// Warns that the program has no control group, if `may_warn` is set. Clears that flag, so that
    /// the warning is printed only once.
    fn warn_of_cgroup(&mut self, why: &str) {
        if std::mem::take(&mut self.may_warn) {
            let advice = with_paths(
                "if all processes of `quorate run` are killed, the daemon has to search for those \
                 of CMD; see stopping.md",
            );
            print(Level::Warn, &format!("CMD has no control group ({why}): {advice}"));
        }
    }

    /// Handles a message from the daemon, or the loss of the connection. `supervisor` is `None`
    /// while the program is not running.
    fn handle_daemon_event(
        &mut self,
        event: RunEvent,
        client: &mut Option<Client>,
        supervisor: Option<&mut RunSupervisorHandle>,
    ) {
        match event {
            // The daemon has extended the deadlines. An extension for any other term is outdated,
            // and is ignored.
            RunEvent::Daemon(Response::Extended(span)) if span.term == self.span.term => {
                if self.is_lost {
                    // Mastership is lost and the program is already being stopped. The extension
                    // only gives it more time before it is killed.
                    if let Some(supervisor) = supervisor {
                        supervisor.postpone(span.kill.into());
                    }
                } else {
                    self.span = span;
                    if let Some(supervisor) = supervisor {
                        supervisor.extend(&span);
                    }
                }
            }
            RunEvent::Daemon(Response::Stop { term, kill }) if term == self.span.term => {
                self.is_lost = true;
                if let Some(supervisor) = supervisor {
                    supervisor.stop(kill.into());
                }
            }
            RunEvent::Daemon(_)
            | RunEvent::Signal(_)
            | RunEvent::Supervisor(_)
            | RunEvent::Time => {}
            RunEvent::DaemonGone | RunEvent::Refused(_) => {
                *client = None;
                self.is_lost = true;

                // The connection to the daemon is lost, so stop the program now, even if the lease
                // has time left. If the daemon restarts, it has to wait until the program is gone.
                // Allow only the program's usual time to stop, which is the interval from
                // `span.until` to `span.kill`.
                let stop_time = Moment::from(self.span.kill).waited_since(self.span.until.into());
                let kill = quorate_supervisor::now().after(stop_time);
                if let Some(supervisor) = supervisor {
                    supervisor.stop(kill);
                }
            }
        }
    }

    /// Forwards a signal to the program. Keyboard signals are not forwarded if the program shares
    /// the terminal, because it receives them directly. A second SIGTERM kills the program.
    fn forward_signal(&mut self, number: i32, supervisor: &RunSupervisorHandle) {
        // On a terminal, SIGHUP makes `quorate run` exit. Without a terminal, SIGHUP is only
        // forwarded, because many programs use it to reload their configuration.
        let is_hangup = self.event_source.is_terminal && number == SIGHUP;
        if [SIGTERM, SIGINT, SIGQUIT].contains(&number) || is_hangup {
            self.exit_signal = Some(number);
        }

        if number == SIGTERM {
            self.sigterm_count += 1;
        }

        let is_keyboard_signal = [SIGINT, SIGQUIT, SIGWINCH].contains(&number);
        let reaches_program_directly = self.event_source.is_terminal && is_keyboard_signal;
        if number == SIGTERM && self.is_kill_requested() {
            supervisor.kill();
        } else if !reaches_program_directly {
            supervisor.signal(number);
        }
    }

    /// Kills the processes that a supervisor has left behind, and waits until all of them are gone.
    fn kill_leftovers(&mut self, client: &mut Option<Client>, leftovers: &Leftovers) {
        let mut backoff = KillBackoff::default();
        while leftovers.sweep(&self.event_source.tree) == Left::Something {
            let now = quorate_supervisor::now();
            if backoff.is_report_due(now) {
                let names = self.event_source.tree.names();
                let message = format!("still alive after SIGKILL: {names}");
                print(Level::Error, &message);
            }
            self.listen(client, now.after(backoff.pause(now)));
        }
    }

    /// Waits for `span` before a restart. Returns early if mastership is lost or a signal asks this
    /// process to exit.
    fn pause(&mut self, client: &mut Option<Client>, span: Duration) {
        let end = quorate_supervisor::now().after(span);
        while !quorate_supervisor::now().has_surely_reached(end) && !self.is_ending() {
            self.listen(client, end);
        }
    }

    /// Waits for one event until `wake` at the latest, and handles it. This is used only while the
    /// program is not running.
    fn listen(&mut self, client: &mut Option<Client>, wake: Moment) {
        let event = self.event_source.next_event(client.as_mut(), None, Some(wake));
        self.handle_idle(event, client);
    }

    /// Handles an event that arrives while the program is not running.
    fn handle_idle(&mut self, event: RunEvent, client: &mut Option<Client>) {
        match event {
            RunEvent::Signal(number) if events::is_exit_signal(number) => {
                self.exit_signal = Some(number)
            }
            RunEvent::Signal(_) | RunEvent::Supervisor(_) | RunEvent::Time => {}
            event @ (RunEvent::Daemon(_) | RunEvent::DaemonGone | RunEvent::Refused(_)) => {
                self.handle_daemon_event(event, client, None);
            }
        }
    }
}
