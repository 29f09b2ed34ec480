//! `quorate run`: runs a program only while this node is master.
//!
//! This process talks to the daemon and the terminal, and reports how the program ended. A separate
//! supervisor process starts the program and stops it in time (see `supervisor`).

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::Duration;

use events::{EventSource, RunEvent};
use job::JobClient;
use log::Level;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::{HandoverReport, Request, Response};
use quorate_config::wire::environment;
use quorate_config::wire::run_session::{GrantReport, RunWhile};
use quorate_config::wire::words::HandoverOutcome;
use quorate_protocol::backoff::RESTARTS;
use quorate_protocol::types::Moment;
use quorate_supervisor::handle::{RunSpec, check_cgroup, is_by_our_clocks};
use quorate_supervisor::{exec, resume_timer, run_supervisor};
use quorate_system::failure::{Exit, Failure};
use quorate_system::journal;

use crate::args::{Args, UsageError};
use crate::client::{self, ANSWER_LIMIT, Client, ClientError};
use crate::command::CommandGroup::{Internal, Run};
use crate::command::{
    CommandSpec, DENIED, Operand, Parsed, UNREACHABLE, action, option, spec, switch,
};

pub(crate) use job::JobOptions;
use mastership::{MasterRun, Outcome};
use prestart::PrestartedSupervisor;
use restarts::Restarts;

mod events;
mod job;
mod mastership;
mod output;
mod restarts;
mod prestart;

/// The interval between attempts to reach a daemon that is not running.
const TRY_AGAIN: Duration = Duration::from_millis(250);
/// How long CMD may take to stop on a follower, unless the command line says otherwise.
const GRACE_OF_BACKUP: Duration = Duration::from_secs(2);
const OTHER_CLOCKS: &str = "this program and the daemon have different clocks (a time namespace?)";

/// How to continue after a connection to the daemon.
enum Next {
    /// End the run with this exit code.
    Exit(u8),
    /// Connect again, because the daemon is gone.
    Reconnect,
}

pub(super) const RUN: CommandSpec = CommandSpec {
    operand: Operand::Trailing("CMD"),
    flags: &[
        option("wait", "TIME", "how long to wait for mastership (default: no limit)"),
        switch("no-wait", "exit with 75 at once if this node is not master"),
        option("grace", "TIME", "how long CMD may take to end after SIGTERM"),
        switch("restart", "restart CMD when it ends or mastership returns"),
        option("while", "ROLE", "role of this node: master (default) or backup"),
        option("contain", "WHEN", "control group: auto (default) or require"),
        option("once", "NAME", "run CMD as a job: once for each slot, on one node"),
        option("per", "TIME", "with --once: the length of a slot (default 1m)"),
        switch("again", "with --once: start an interrupted run anew"),
        switch("publish-output", "with --once: publish the last lines of a failed run"),
    ],
    about: "Starts CMD as soon as this node is master. For a program that should always\n\
            run on the master, `quorate service add` is simpler.\n\n\
            When mastership ends, CMD gets a SIGTERM. All its descendants are dead before\n\
            another node can be master, even if this daemon is killed or hangs. `stop` in\n\
            cluster.yaml limits the time for stopping. In a transfer, failback or\n\
            shutdown, the master keeps its lease for --grace.\n\n\
            CMD must stay in the foreground: when CMD ends, its remaining descendants are\n\
            killed. Containers and services that another process starts for CMD are not\n\
            stopped. The environment has QUORATE_TERM (the fencing token), QUORATE_NODE,\n\
            _CLUSTER, _CLUSTER_ID, _MASTER, _ROLE, _LEASE_MS, _SOCKET and _VERSION. CMD\n\
            inherits your open files, as with env(1). Signals are forwarded to CMD, and a\n\
            second SIGTERM kills it. Ctrl-Z does not suspend CMD, and signals that\n\
            nohup(1) ignores stay ignored.\n\n\
            CMD runs in its own control group, so that the kernel can kill all its\n\
            processes. If no control group can be created, you get a warning; the daemon\n\
            then searches for leftover processes if both processes of this command are\n\
            killed at once. With --contain=require, CMD never runs without a control\n\
            group.\n\n\
            With --restart, the pause before a restart grows from 0.1 s to 30 s. After\n\
            five failures in a row, each within 10 s of the start, mastership is handed\n\
            over. This node then does not run for election for one minute, and after\n\
            further failures for up to ten minutes.\n\n\
            With --while backup, CMD runs while this node follows a master and has a\n\
            quorum. No lease waits for CMD to stop. CMD is killed 2 s after SIGTERM, or\n\
            after --grace (1 m at most).\n\n\
            With --once, put the same cron entry on every node. The master starts CMD once\n\
            for each slot. A slot is the minute, or the period of --per, in which cron ran\n\
            the entry, in UTC. The other nodes wait until CMD has started, and exit with\n\
            0. After --wait (default 10m) they report the slot as missed. A planned end of\n\
            mastership lets CMD continue for --grace (default 90s). With --again, the\n\
            other nodes wait until CMD has ended, and the next master repeats an\n\
            interrupted run, twice at most. CMD also gets QUORATE_JOB and QUORATE_SLOT.\n\
            See `quorate job list`.\n\n\
            With --publish-output, the last five lines of a failed job are stored on every\n\
            node. The job's contacts, all operators, and anybody who can reach a node's\n\
            HTTP port can read them, the latter without a login. Only the secrets that\n\
            quorate itself stores are masked. The lines come from standard error, and from\n\
            standard output if that has the same destination. CMD writes them to a pipe,\n\
            and the job fails if quorate cannot pass them on.",
    exits: &[
        UNREACHABLE,
        (75, "mastership lost or elsewhere, daemon too busy, or job not completed"),
        DENIED,
        (124, "timed out waiting for mastership"),
        (125, "quorate failed, lost output, or found no required control group"),
        (126, "CMD cannot be started"),
        (127, "CMD was not found"),
    ],
    examples: "quorate run --restart -- /usr/local/bin/worker\n\
               quorate run --once backup -- /usr/local/bin/backup  # in cron, on every node",
    ..spec("run", Run, "run a program only while this node is master", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let misplaced = misplaced_flag(args);
    let options = RunOptions::parse(args)?;
    action(move |paths, _| {
        if let Some(flag) = misplaced {
            let warning = format!(
                "--{flag} comes after the command, so the command gets it. Write the flags of \
                 quorate first, and end them with --: quorate run [FLAG...] -- CMD"
            );
            print(Level::Warn, &warning);
        }
        Ok(run(&options, &paths.socket))
    })
}

/// The first argument of CMD that was probably meant as a flag of `run`. CMD may have a flag of the
/// same name, so this is no error, and a `--` before CMD removes the doubt.
fn misplaced_flag(args: &Args) -> Option<&'static str> {
    if args.has_separator {
        return None;
    }

    args.operands.iter().find_map(|word| {
        let flag = word.to_str()?.strip_prefix("--")?;
        let name = flag.split_once('=').map_or(flag, |(name, _)| name);
        let own = RUN.flags.iter().find(|own| own.long == name && !args.has(name))?;
        Some(own.long)
    })
}

pub(super) const KEEPER: CommandSpec = CommandSpec {
    operand: Operand::Trailing("CMD"),
    ..spec("run-keeper", Internal, "supervise a program that runs under mastership", keeper)
};

fn keeper(args: &mut Args) -> Parsed {
    let cmd = std::mem::take(&mut args.operands);
    action(move |_, _| Ok(run_supervisor::run(&cmd)))
}

pub(super) const LAUNCH: CommandSpec = CommandSpec {
    operand: Operand::Trailing("CMD"),
    ..spec("run-launch", Internal, "become a program that runs under mastership", launch)
};

fn launch(args: &mut Args) -> Parsed {
    let argv = std::mem::take(&mut args.operands);
    action(move |_, _| Ok(exec::run(&argv)))
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunOptions {
    /// The role that this node must have.
    pub role: RunWhile,
    /// How long to wait for mastership.
    pub timeout: WaitLimit,
    /// How long CMD may take to stop before it is killed, unless its time ends earlier.
    pub grace: Option<Duration>,
    /// What happens when CMD or mastership ends.
    pub ending: Ending,
    /// What happens if CMD gets no control group.
    pub containment: Containment,
    /// What `--once` and its flags ask for.
    pub job: Option<JobOptions>,
    /// CMD and its arguments.
    pub cmd: Vec<OsString>,
}

/// How long to wait for mastership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitLimit {
    /// Not at all.
    None,
    /// At most this long.
    Limited(Duration),
    /// Without limit.
    Endless,
}

/// What happens if CMD gets no control group of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Containment {
    /// CMD runs without one, and there is a warning.
    Preferred,
    /// CMD does not run.
    Required,
}

/// What happens when CMD or mastership ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// `quorate run` ends.
    Leave,
    /// CMD is started again as soon as it may run.
    Restart,
}

impl RunOptions {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        if args.operands.is_empty() {
            return Err(args.error("CMD is missing: quorate run [FLAG...] -- CMD"));
        }
        let job = JobOptions::parse(args)?;
        let timeout = match (args.has("wait"), args.has("no-wait")) {
            (true, true) => {
                let both = "use either --wait or --no-wait";
                return Err(args.error(both));
            }
            (true, false) => WaitLimit::Limited(args.duration("wait", Duration::ZERO)?),
            (false, true) => WaitLimit::None,
            (false, false) if job.is_some() => WaitLimit::Limited(job::WAIT_DEFAULT),
            (false, false) => WaitLimit::Endless,
        };
        let grace = match args.has("grace") {
            true => Some(args.duration("grace", Duration::ZERO)?),
            false => job.as_ref().map(|_| job::GRACE_DEFAULT),
        };
        let role =
            args.choice("while", &[("master", RunWhile::Master), ("backup", RunWhile::Backup)])?;
        let containments = [("auto", Containment::Preferred), ("require", Containment::Required)];
        let containment = args.choice("contain", &containments)?;
        let ending = if args.has("restart") { Ending::Restart } else { Ending::Leave };
        let cmd = std::mem::take(&mut args.operands);
        Ok(Self { role, timeout, grace, ending, containment, job, cmd })
    }
}

/// Runs CMD, and returns the exit code.
fn run(options: &RunOptions, socket_path: &ResolvedPath) -> u8 {
    let group = io::stdin().is_terminal().then(exec::foreground).flatten();
    match EventSource::open(group.is_some()) {
        Ok(event_source) => RunClient::new(options, socket_path, event_source, group).run(),
        Err(error) => refuse(&format!("cannot prepare to run CMD: {error}"), exec::FAILED),
    }
}

/// Whether a daemon that is starting or busy causes this error.
fn may_pass(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NotRunning(_)
            | ClientError::TimedOut(_)
            | ClientError::Disconnected(..)
            | ClientError::Busy(_)
    )
}

/// Prints an error on standard error, and returns `code`.
fn refuse(message: &str, code: u8) -> u8 {
    print(Level::Error, message);
    code
}

/// Prints a message on standard error.
fn print(level: Level, message: &str) {
    use std::io::Write as _;
    let line = journal::for_stderr(level, &format!("quorate: {message}\n"));
    // If standard error is closed, there is no other place for the message.
    let _ = io::stderr().write_all(line.as_bytes());
}

/// The process that the user started.
struct RunClient<'a> {
    options: &'a RunOptions,
    socket_path: &'a ResolvedPath,
    event_source: EventSource,
    /// The process group that CMD has to join to be in the foreground of a terminal.
    group: Option<i32>,
    /// Whether CMD was ever started.
    has_begun: bool,
    /// Whether the user was told which master this run waits for.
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

    fn run(mut self) -> u8 {
        if self.options.containment == Containment::Required
            && let Err(why) = check_cgroup()
        {
            return refuse(&format!("cannot create a control group for CMD: {why}"), exec::FAILED);
        }
        if let Some(warning) = resume_timer::warning() {
            print(Level::Warn, &warning);
        }
        if let (Some(job), WaitLimit::Limited(wait)) = (&self.options.job, self.options.timeout) {
            return JobClient::new(self, job, wait).run();
        }
        let give_up = match self.options.timeout {
            WaitLimit::Limited(timeout) => Some(quorate_supervisor::now().after(timeout)),
            WaitLimit::None | WaitLimit::Endless => None,
        };
        loop {
            let client = match self.connect(give_up) {
                Ok(client) => client,
                Err(code) => return code,
            };
            match self.serve(client, give_up) {
                Next::Exit(code) => return code,
                Next::Reconnect if self.restarts() => {}
                Next::Reconnect => {
                    return refuse("mastership is lost: the daemon has exited", self.lost());
                }
            }
        }
    }

    fn restarts(&self) -> bool {
        self.options.ending == Ending::Restart
    }

    fn lost(&self) -> u8 {
        if self.has_begun { Exit::TryAgain.code() } else { Exit::Unreachable.code() }
    }

    /// Connects to the daemon. With `--restart`, waits for one that is not running yet.
    fn connect(&mut self, give_up: Option<Moment>) -> Result<Client, u8> {
        let mut has_warned = false;
        let began = quorate_supervisor::now();
        loop {
            let trouble = match self.try_connect() {
                Ok(client) => return Ok(client),
                Err(trouble) => trouble,
            };
            let is_passing = may_pass(&trouble);
            let failure = Failure::from(trouble);
            if !is_passing || !self.restarts() {
                return Err(refuse(&failure.message, failure.exit.code()));
            }
            if !has_warned {
                has_warned = true;
                print(Level::Warn, &format!("waiting: {}", failure.message));
            }
            // After a crash, the next daemon releases mastership once this run is back (R80).
            let pause = quorate_supervisor::now().waited_since(began) / 10;
            self.pause(pause.clamp(TRY_AGAIN / 25, TRY_AGAIN), give_up)?;
        }
    }

    fn try_connect(&self) -> Result<Client, ClientError> {
        let mut client = Client::connect(self.socket_path, ANSWER_LIMIT)?;
        client.send(&Request::Hold { gathers: true, role: self.options.role })?;
        Ok(client)
    }

    /// Waits for `span`. The error is the exit code if the run ends in the meantime.
    fn pause(&mut self, span: Duration, give_up: Option<Moment>) -> Result<(), u8> {
        let end = quorate_supervisor::now().after(span);
        while !quorate_supervisor::now().has_surely_reached(end) {
            match self.event_source.next_event(None, None, Some(end)) {
                RunEvent::Signal(number) if events::ends(number) => {
                    return Err(events::code(number));
                }
                RunEvent::Signal(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Daemon(_)
                | RunEvent::Refused(_)
                | RunEvent::DaemonGone
                | RunEvent::Time => {}
            }
            if let Some(code) = self.too_long(give_up) {
                return Err(code);
            }
        }
        Ok(())
    }

    fn too_long(&self, give_up: Option<Moment>) -> Option<u8> {
        let is_over = !self.has_begun
            && give_up.is_some_and(|end| quorate_supervisor::now().has_surely_reached(end));
        is_over.then(|| refuse("this node did not become master in time", Exit::TimedOut.code()))
    }

    /// Uses one connection to the daemon, through any number of masterships.
    fn serve(&mut self, client: Client, give_up: Option<Moment>) -> Next {
        let mut client = Some(client);
        let mut stand_by = PrestartedSupervisor::default();
        loop {
            let Some(asked) = &mut client else { return Next::Reconnect };
            let grant = match self.await_grant(asked, &mut stand_by, give_up) {
                Ok(grant) => grant,
                Err(next) => return next,
            };
            if !is_by_our_clocks(&grant) {
                return Next::Exit(refuse(OTHER_CLOCKS, exec::FAILED));
            }
            let may_warn = !self.has_begun && self.options.role == RunWhile::Master;
            self.has_begun = true;
            let run_spec = self.run_spec(&grant);
            let supervisor = stand_by.supervisor.take();
            let mut mastership =
                MasterRun::new(&mut self.event_source, run_spec, grant.span, supervisor, may_warn);
            self.restarts.begin();
            match mastership.run(&mut client, self.options.ending, &mut self.restarts) {
                Outcome::Over(code) => return Next::Exit(code),
                Outcome::Again => stand_by.begin(),
                Outcome::KeepsFailing => return self.give_away(),
            }
        }
    }

    /// CMD keeps failing on this node. Lets another node try. Nothing of CMD is running now.
    fn give_away(&mut self) -> Next {
        let role = self.options.role;
        let away = self.restarts.away();
        if role == RunWhile::Master {
            let action = match self.step_down(away) {
                Ok(()) => format!(
                    "giving mastership away; for {} s, this node leads only as the last resort",
                    away.as_secs()
                ),
                Err(why) => format!("{why}; trying again in {} s", RESTARTS.max.as_secs()),
            };
            print(Level::Warn, &format!("CMD keeps failing: {action}"));
        }
        match self.pause(RESTARTS.max, None) {
            Ok(()) => Next::Reconnect,
            Err(code) => Next::Exit(code),
        }
    }

    /// A daemon that has been running since before an upgrade knows only an operator's step-down.
    fn step_down(&self, away: Duration) -> Result<(), String> {
        let hold_off_ms = u64::try_from(away.as_millis()).unwrap_or(u64::MAX);
        let ask = |request: Request| {
            client::ask::<HandoverReport>(self.socket_path, &request, ANSWER_LIMIT)
        };
        let answer = match ask(Request::GiveAway { hold_off_ms }) {
            Err(ClientError::Refused(_)) => ask(Request::StepDown { hold_off_ms }),
            answer => answer,
        };
        match answer {
            Ok(report) if report.outcome == HandoverOutcome::Refused => Err(report.message),
            Ok(_) => Ok(()),
            Err(trouble) => Err(trouble.to_string()),
        }
    }

    fn await_grant(
        &mut self,
        client: &mut Client,
        stand_by: &mut PrestartedSupervisor,
        end: Option<Moment>,
    ) -> Result<GrantReport, Next> {
        loop {
            stand_by.poll(&self.event_source.tree, &self.options.cmd);
            let timeout = if self.has_begun { None } else { end };
            let wakes = [timeout, stand_by.at];
            let wake = wakes.into_iter().flatten().reduce(Moment::earliest);
            match self.event_source.next_event(Some(client), None, wake) {
                RunEvent::Daemon(Response::Granted(grant)) => return Ok(*grant),
                RunEvent::Daemon(Response::NotMaster) => {
                    if self.options.timeout == WaitLimit::None && !self.has_begun {
                        let code = Exit::TryAgain.code();
                        return Err(Next::Exit(refuse("this node is not master", code)));
                    }
                    stand_by.begin();
                    self.print_waiting();
                }
                RunEvent::Daemon(Response::Stop { term, .. }) => {
                    // Nothing was started in that term.
                    if client.send(&Request::Gone { term }).is_err() {
                        return Err(Next::Reconnect);
                    }
                }
                RunEvent::Refused(message) => {
                    return Err(Next::Exit(refuse(&message, Exit::TryAgain.code())));
                }
                RunEvent::DaemonGone => return Err(Next::Reconnect),
                RunEvent::Signal(number) if events::ends(number) => {
                    return Err(Next::Exit(events::code(number)));
                }
                RunEvent::Daemon(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Signal(_)
                | RunEvent::Time => {}
            }
            if let Some(code) = self.too_long(end) {
                return Err(Next::Exit(code));
            }
        }
    }

    /// Tells the user, once, which master this run waits for.
    fn print_waiting(&mut self) {
        if std::mem::replace(&mut self.has_printed_waiting, true) {
            return;
        }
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

    /// How long CMD may take to stop. On a follower there is no lease to limit it, so a default
    /// does.
    fn grace(&self) -> Option<Duration> {
        self.options.grace.or((self.options.role == RunWhile::Backup).then_some(GRACE_OF_BACKUP))
    }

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
            grace: self.grace(),
            group: self.group,
            needs_cgroup: self.options.containment == Containment::Required,
        }
    }
}
