//! One mastership of `quorate run`: runs CMD under its supervisor, and restarts it if requested.
//!
//! The daemon is told that CMD is gone only when none of its processes is left.

use std::io;
use std::path::Path;
use std::time::Duration;

use log::Level;
use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::jobs::{JobStep, JobVerdict};
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::run_session::{KeptRun, SpanReport};
use quorate_protocol::jobs::RunEnd;
use quorate_protocol::types::Moment;
use quorate_supervisor::exec;
use quorate_supervisor::handle::{
    Leftovers, ReadySupervisor, RunOutput, RunSpec, RunSupervisorHandle, SupervisorEvent,
};
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::Left;
use quorate_system::failure::Exit;
use quorate_system::installation::with_paths;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH};

use super::job::{ASK_AGAIN, COMMIT_WITHIN};
use super::output::OutputTail;
use crate::client::Client;
use crate::commands::run::events::{self, EventSource, RunEvent};
use crate::commands::run::restarts::{After, Restarts};
use crate::commands::run::{Ending, print, refuse};

/// How long a start is retried if the machine is too busy for it.
const START_WITHIN: Duration = Duration::from_secs(10);
/// The interval between checks whether mastership lasts.
const POLL_AGAIN: Duration = Duration::from_millis(20);

/// How long a job's output is still waited for after a signal has asked this process to end.
const OUTPUT_WITHIN: Duration = Duration::from_secs(1);

/// How CMD ended.
enum CommandEnd {
    /// By itself, or by a signal that was passed on.
    Own {
        /// The exit code.
        code: u8,
        /// Whether it left other processes behind, which were killed.
        leaves: bool,
    },
    /// It was stopped because its time was over. Mastership may continue.
    Late,
    /// It was never started, because its time was already over.
    NotBegun,
    /// It was never started, or its supervisor failed, for this reason.
    Failed(String),
}

/// How a mastership ended.
pub(super) enum Outcome {
    /// The whole run ends, with this exit code.
    Over(u8),
    /// The run waits for mastership again.
    Again,
    /// CMD keeps failing on this node. The connection to the daemon is closed.
    KeepsFailing,
}

/// How the run of a job ended.
pub(super) struct JobExit {
    /// The exit code of `quorate run`.
    pub(super) code: u8,
    pub(super) is_interrupted: bool,
    /// Whether a signal asked `quorate run` to end.
    pub(super) was_asked: bool,
}

/// One mastership.
pub(super) struct MasterRun<'a> {
    event_source: &'a mut EventSource,
    run_spec: RunSpec,
    span: SpanReport,
    /// Whether the warning that CMD has no control group is still to be printed.
    may_warn: bool,
    /// A supervisor that is ready for the first start.
    waiting: Option<ReadySupervisor>,
    /// Where the output of a job goes with `--publish-output`.
    output: Option<RunOutput>,
    /// Whether mastership is over, or has to be treated as over.
    is_lost: bool,
    /// The signal by which this run was asked to end.
    asked: Option<i32>,
    terms: u32,
}

impl<'a> MasterRun<'a> {
    pub(super) fn new(
        event_source: &'a mut EventSource,
        run_spec: RunSpec,
        span: SpanReport,
        waiting: Option<ReadySupervisor>,
        may_warn: bool,
    ) -> Self {
        Self {
            event_source,
            run_spec,
            span,
            may_warn,
            waiting,
            output: None,
            is_lost: false,
            asked: None,
            terms: 0,
        }
    }

    /// Runs CMD until it has ended for good, or mastership has.
    pub(super) fn run(
        &mut self,
        client: &mut Option<Client>,
        ending: Ending,
        restarts: &mut Restarts,
    ) -> Outcome {
        let mut tried_since = None;
        let code = loop {
            let started = quorate_supervisor::now();
            let end = self.once(client, ending);
            if self.is_lost {
                break Exit::TryAgain.code();
            }
            let tried_since = match end {
                CommandEnd::NotBegun => *tried_since.get_or_insert(started),
                CommandEnd::Own { .. } | CommandEnd::Late | CommandEnd::Failed(_) => {
                    tried_since = None;
                    started
                }
            };
            let may_try =
                !quorate_supervisor::now().has_surely_reached(tried_since.after(START_WITHIN));
            if matches!(end, CommandEnd::NotBegun) && self.asked.is_none() && may_try {
                continue;
            }
            let has_failed = !matches!(end, CommandEnd::Own { code: 0, leaves: false });
            let code = self.report_end(end);
            if ending == Ending::Leave || self.asked.is_some() {
                break code;
            }
            match restarts.ended(quorate_supervisor::now().waited_since(started), has_failed) {
                After::Pause(pause) => self.pause(client, pause),
                After::GiveAway => {
                    self.report_gone(client);
                    *client = None;
                    return Outcome::KeepsFailing;
                }
            }
            if let Some(number) = self.asked {
                break events::code(number);
            }
            if self.is_lost {
                break Exit::TryAgain.code();
            }
        };
        self.report_gone(client);
        if let (Ending::Restart, true, None) = (ending, self.is_lost, self.asked) {
            return Outcome::Again;
        }
        if self.is_lost {
            print(Level::Warn, "mastership is lost");
        }
        Outcome::Over(code)
    }

    /// Runs CMD as a job whose start is committed, and has its result recorded. Without `capture`,
    /// CMD writes to the descriptors of this process.
    pub(super) fn run_job(
        &mut self,
        client: &mut Option<Client>,
        capture: Option<(OutputTail, RunOutput)>,
    ) -> JobExit {
        let started = quorate_supervisor::now();
        let mut tail;
        (tail, self.output) = capture.unzip();
        let end = loop {
            let end = self.once(client, Ending::Leave);
            let may_try =
                !quorate_supervisor::now().has_surely_reached(started.after(START_WITHIN));
            if !matches!(end, CommandEnd::NotBegun)
                || self.is_lost
                || self.asked.is_some()
                || !may_try
            {
                break end;
            }
        };
        let own_code = match end {
            // A signal, as at a reboot, is no failure of the job.
            CommandEnd::Own { code, .. } => {
                Some(code).filter(|code| *code == 0 || self.asked.is_none())
            }
            CommandEnd::Late | CommandEnd::NotBegun | CommandEnd::Failed(_) => None,
        };
        let took_ms = milliseconds(quorate_supervisor::now().waited_since(started));
        let mut ended = RunEnd { code: own_code, took_ms, output: Vec::new() };
        if let Some(tail) = &mut tail {
            tail.close();
            self.add_output(client, tail, &mut ended);
        }
        let job_code = ended.code;
        let is_recorded = self.record_end(client, ended.bounded());
        self.report_gone(client);
        let was_asked = self.asked.is_some();
        if let Some(tail) = &tail {
            self.listen_until(&mut None, |_| tail.is_drained());
            if let Some(loss) = tail.loss() {
                print(Level::Error, &loss);
            }
        }
        if !is_recorded && job_code.is_some() {
            print(
                Level::Warn,
                "the result could not be recorded: the run may count as interrupted",
            );
        }
        let code = match end {
            CommandEnd::Own { .. } if job_code != own_code => {
                job_code.unwrap_or(Exit::TryAgain.code())
            }
            CommandEnd::Own { .. } | CommandEnd::Failed(_) => self.report_end(end),
            CommandEnd::Late | CommandEnd::NotBegun => Exit::TryAgain.code(),
        };
        JobExit { code, is_interrupted: job_code.is_none(), was_asked }
    }

    /// A job has succeeded only if all its output was written. A failed job gets its last lines.
    fn add_output(&mut self, client: &mut Option<Client>, tail: &OutputTail, ended: &mut RunEnd) {
        let Some(code) = ended.code else { return };
        self.listen_until(client, |run| run.is_lost || tail.is_drained());
        let is_drained = tail.is_drained();
        let loss = tail.loss();
        if code == 0 && loss.is_none() {
            if !is_drained {
                ended.code = None;
            }
            return;
        }
        if code == 0 {
            ended.code = Some(exec::FAILED);
        }
        ended.output = self.masked_lines(client, tail).unwrap_or_else(|why| {
            vec![format!("quorate: the output is withheld, because it cannot be masked: {why}")]
        });
        if let Some(loss) = loss {
            ended.output.push(format!("quorate: {loss}"));
        }
    }

    fn masked_lines(
        &mut self,
        client: &mut Option<Client>,
        tail: &OutputTail,
    ) -> Result<Vec<String>, String> {
        let masking = tail.mask().map_err(|error| error.to_string())?;
        self.listen_until(client, |run| run.is_lost || masking.is_finished());
        if !masking.is_finished() {
            return Err("the run had to end before the daemon answered".to_owned());
        }
        masking.join().expect("the thread does not panic").map_err(|error| error.to_string())
    }

    /// Handles events until `is_over`, but after a signal for at most [`OUTPUT_WITHIN`].
    fn listen_until(&mut self, client: &mut Option<Client>, is_over: impl Fn(&Self) -> bool) {
        let mut limit = None;
        while !is_over(self) {
            let now = quorate_supervisor::now();
            if self.asked.is_some() {
                let limit = *limit.get_or_insert(now.after(OUTPUT_WITHIN));
                if now.may_have_reached(limit) {
                    return;
                }
            }
            self.listen(client, now.after(ASK_AGAIN));
        }
    }

    /// Returns whether `end` was committed. The daemon goes on trying afterwards, but an end of
    /// mastership no longer waits for that.
    fn record_end(&mut self, client: &mut Option<Client>, end: RunEnd) -> bool {
        let limit = quorate_supervisor::now().after(COMMIT_WITHIN);
        let request = Request::Job { step: JobStep::Ended(end) };
        let mut next_question = Some(quorate_supervisor::now());
        while let Some(connection) = client {
            let now = quorate_supervisor::now();
            if next_question.take_if(|at| now.has_surely_reached(*at)).is_some()
                && connection.send(&request).is_err()
            {
                *client = None;
                break;
            }
            let limit = limit.earliest(self.span.kill.into());
            if self.is_lost || now.may_have_reached(limit) {
                break;
            }
            let wake = next_question.map_or(limit, |at| at.earliest(limit));
            match self.event_source.next_event(client.as_mut(), None, Some(wake)) {
                RunEvent::Daemon(Response::Job { verdict: JobVerdict::Done }) => return true,
                RunEvent::Daemon(Response::Job { .. }) => {
                    next_question = Some(quorate_supervisor::now().after(ASK_AGAIN));
                }
                event @ (RunEvent::Signal(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Daemon(_)
                | RunEvent::Refused(_)
                | RunEvent::DaemonGone
                | RunEvent::Time) => self.handle_idle(event, client),
            }
        }
        false
    }

    /// Prints what CMD's own exit code does not tell, and returns the exit code of the run.
    fn report_end(&self, end: CommandEnd) -> u8 {
        match (end, self.asked) {
            (CommandEnd::Own { code: 0, leaves: true }, None) => refuse(
                "CMD exited and left processes behind, which were stopped: run it in the \
                 foreground",
                0,
            ),
            (CommandEnd::Own { code, .. }, _) => code,
            (CommandEnd::NotBegun, Some(number)) => events::code(number),
            (CommandEnd::NotBegun, None) => refuse(
                "this node is master, but too busy to start CMD in time",
                Exit::TryAgain.code(),
            ),
            (CommandEnd::Late, Some(_)) => Exit::TryAgain.code(),
            (CommandEnd::Late, None) => refuse(
                "CMD was stopped: this node is too busy to extend its lease in time",
                Exit::TryAgain.code(),
            ),
            (CommandEnd::Failed(message), _) => refuse(&message, exec::FAILED),
        }
    }

    fn report_gone(&self, client: &mut Option<Client>) {
        let gone = Request::Gone { term: self.span.term };
        if client.as_mut().is_some_and(|client| client.send(&gone).is_err()) {
            *client = None;
        }
    }

    /// Runs CMD once, from its start until none of its processes is left.
    fn once(&mut self, client: &mut Option<Client>, ending: Ending) -> CommandEnd {
        self.await_time(client);
        if self.is_lost || self.asked.is_some() {
            return CommandEnd::NotBegun;
        }
        let mut supervisor = match self.begin() {
            Ok(supervisor) => supervisor,
            Err(error) => {
                self.clear(client, &Leftovers::default());
                return CommandEnd::Failed(format!("cannot start the supervisor of CMD: {error}"));
            }
        };
        let name = self.run_spec.cmd.first().and_then(|program| Path::new(program).file_name());
        let restarted = if ending == Ending::Restart { name } else { None };
        let kept = Request::Kept(KeptRun {
            restarted: restarted.map(|it| it.display().to_string()),
            grace_ms: self.run_spec.grace.map(milliseconds),
            is_service_runner: false,
        });
        // A closed connection is noticed where messages are received.
        if let Some(trouble) = client.as_mut().and_then(|client| client.send(&kept).err()) {
            log::debug!("{trouble}");
        }
        let end = self.watch(&mut supervisor, client);
        let rest = supervisor.leftovers();
        drop(supervisor);
        self.clear(client, &rest);
        end
    }

    /// If the daemon's last message is old, waits until it says whether mastership lasts.
    fn await_time(&mut self, client: &mut Option<Client>) {
        while !self.is_lost
            && self.asked.is_none()
            && quorate_supervisor::now().may_have_reached(self.span.until.into())
        {
            self.listen(client, quorate_supervisor::now().after(POLL_AGAIN));
        }
    }

    /// Starts CMD with the prepared supervisor if that is still alive, otherwise with a new one.
    fn begin(&mut self) -> io::Result<RunSupervisorHandle> {
        let ready = self.waiting.take().filter(ReadySupervisor::shares_cgroup);
        if let Some(Ok(supervisor)) = ready.map(|ready| ready.begin(&self.run_spec, &self.span)) {
            return Ok(supervisor);
        }
        ReadySupervisor::start_into(&self.run_spec.cmd, None, self.output.as_ref())?
            .begin(&self.run_spec, &self.span)
    }

    /// Handles events until the supervisor has ended.
    fn watch(
        &mut self,
        supervisor: &mut RunSupervisorHandle,
        client: &mut Option<Client>,
    ) -> CommandEnd {
        let mut end = None;
        let mut is_given_up = false;
        loop {
            if !is_given_up && quorate_supervisor::now().may_have_reached(supervisor.given_up_at())
            {
                is_given_up = true;
                supervisor.give_up();
            }
            let wake = (!is_given_up).then(|| supervisor.given_up_at());
            match self.event_source.next_event(client.as_mut(), Some(supervisor), wake) {
                RunEvent::Supervisor(SupervisorEvent::Ended { code, leaves }) => {
                    end = end.or(Some(CommandEnd::Own { code, leaves }))
                }
                RunEvent::Supervisor(SupervisorEvent::Uncontained(why)) => {
                    self.warn_of_cgroup(&why)
                }
                RunEvent::Supervisor(SupervisorEvent::Ending) if self.terms < 2 => {
                    end = end.or(Some(CommandEnd::Late))
                }
                RunEvent::Supervisor(SupervisorEvent::TooLate) => end = Some(CommandEnd::NotBegun),
                RunEvent::Supervisor(SupervisorEvent::Failed(message)) => {
                    end = Some(CommandEnd::Failed(message))
                }
                RunEvent::Supervisor(SupervisorEvent::Closed) => break,
                RunEvent::Signal(number) => self.pass_on(number, supervisor),
                RunEvent::Supervisor(SupervisorEvent::Ending) | RunEvent::Time => {}
                heard @ (RunEvent::Daemon(_) | RunEvent::DaemonGone | RunEvent::Refused(_)) => {
                    self.execute(heard, client, Some(supervisor));
                }
            }
        }
        if is_given_up {
            return end.unwrap_or(CommandEnd::Late);
        }
        end.unwrap_or_else(|| {
            CommandEnd::Failed("the supervisor of CMD was killed, and CMD with it".to_owned())
        })
    }

    fn warn_of_cgroup(&mut self, why: &str) {
        if std::mem::take(&mut self.may_warn) {
            let advice = with_paths(
                "if all processes of `quorate run` are killed, the daemon has to search for those \
                 of CMD; see hooks.md",
            );
            print(Level::Warn, &format!("CMD has no control group ({why}): {advice}"));
        }
    }

    /// Handles a message of the daemon, while CMD is running or between two starts.
    fn execute(
        &mut self,
        heard: RunEvent,
        client: &mut Option<Client>,
        supervisor: Option<&mut RunSupervisorHandle>,
    ) {
        match heard {
            RunEvent::Daemon(Response::Extended(span)) if span.term == self.span.term => {
                if self.is_lost {
                    supervisor.into_iter().for_each(|it| it.postpone(span.kill.into()));
                } else {
                    self.span = span;
                    supervisor.into_iter().for_each(|supervisor| supervisor.extend(&span));
                }
            }
            RunEvent::Daemon(Response::Stop { term, kill }) if term == self.span.term => {
                self.is_lost = true;
                supervisor.into_iter().for_each(|supervisor| supervisor.stop(kill.into()));
            }
            RunEvent::Daemon(_)
            | RunEvent::Signal(_)
            | RunEvent::Supervisor(_)
            | RunEvent::Time => {}
            RunEvent::DaemonGone | RunEvent::Refused(_) => {
                *client = None;
                self.is_lost = true;
                // CMD gets its stop time, not the rest of the lease: the next daemon waits for it.
                let stop = Moment::from(self.span.kill).waited_since(self.span.until.into());
                let kill = quorate_supervisor::now().after(stop);
                supervisor.into_iter().for_each(|supervisor| supervisor.stop(kill));
            }
        }
    }

    /// Passes a signal on, unless it came from the terminal's keys, which reach CMD directly. A
    /// second TERM kills CMD.
    fn pass_on(&mut self, number: i32, supervisor: &RunSupervisorHandle) {
        // Without a terminal, SIGHUP is a signal to CMD, which may reload its configuration.
        let is_over = self.event_source.is_terminal && number == SIGHUP;
        if [SIGTERM, SIGINT, SIGQUIT].contains(&number) || is_over {
            self.asked = Some(number);
        }
        self.terms += u32::from(number == SIGTERM);
        let is_from_keys = [SIGINT, SIGQUIT, SIGWINCH].contains(&number);
        if number == SIGTERM && self.terms > 1 {
            supervisor.kill();
        } else if !(self.event_source.is_terminal && is_from_keys) {
            supervisor.signal(number);
        }
    }

    /// Waits until nothing is left of the processes that a supervisor left behind.
    fn clear(&mut self, client: &mut Option<Client>, rest: &Leftovers) {
        let mut backoff = KillBackoff::default();
        while rest.sweep(&self.event_source.tree) == Left::Something {
            let now = quorate_supervisor::now();
            if backoff.is_report_due(now) {
                let names = self.event_source.tree.names();
                let message = format!("still alive after SIGKILL: {names}");
                print(Level::Error, &message);
            }
            self.listen(client, now.after(backoff.pause(now)));
        }
    }

    /// Waits for `span` while nothing is running, unless the run ends in the meantime.
    fn pause(&mut self, client: &mut Option<Client>, span: Duration) {
        let end = quorate_supervisor::now().after(span);
        while !quorate_supervisor::now().has_surely_reached(end)
            && !self.is_lost
            && self.asked.is_none()
        {
            self.listen(client, end);
        }
    }

    /// Handles one event, or the passing of time, while nothing is running.
    fn listen(&mut self, client: &mut Option<Client>, wake: Moment) {
        let event = self.event_source.next_event(client.as_mut(), None, Some(wake));
        self.handle_idle(event, client);
    }

    fn handle_idle(&mut self, event: RunEvent, client: &mut Option<Client>) {
        match event {
            RunEvent::Signal(number) if events::ends(number) => self.asked = Some(number),
            RunEvent::Signal(_) | RunEvent::Supervisor(_) | RunEvent::Time => {}
            heard @ (RunEvent::Daemon(_) | RunEvent::DaemonGone | RunEvent::Refused(_)) => {
                self.execute(heard, client, None);
            }
        }
    }
}
