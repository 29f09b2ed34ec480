//! `quorate run --once`: waits until some node has started the slot, and runs CMD if that is this
//! one. See [`quorate_config::wire::jobs`].

use std::time::Duration;

use log::Level;
use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::environment;
use quorate_config::wire::jobs::{JobChange, JobStep, JobVerdict, JobsReport};
use quorate_config::wire::markers::SLOT_STARTED;
use quorate_config::wire::run_session::GrantReport;
use quorate_protocol::jobs::{self, Claim, Slot};
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_protocol::types::Moment;
use quorate_supervisor::exec;
use quorate_supervisor::handle::{RunOutput, is_by_our_clocks};
use quorate_system::failure::{Exit, Failure};
use quorate_system::{clock, time_zone};

use super::events::{self, RunEvent};
use super::mastership::MasterRun;
use super::output::OutputTail;
use super::{Next, OTHER_CLOCKS, RunClient, TRY_AGAIN, may_pass, print, refuse};
use crate::args::{Args, UsageError};
use crate::client::{self, ANSWER_LIMIT, Client, ClientError};
use crate::commands::jobs::CHANGE_LIMIT;

pub(super) const WAIT_DEFAULT: Duration = Duration::from_secs(600);
pub(super) const GRACE_DEFAULT: Duration = Duration::from_secs(90);
const PER_MIN: Duration = Duration::from_secs(1);
const PER_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
/// How long a master may take to commit a start or a result, however short `--wait` is.
pub(super) const COMMIT_WITHIN: Duration = Duration::from_secs(10);
/// The shortest pause between two questions to the daemon.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(10);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JobOptions {
    pub name: Name,
    /// The length of a slot.
    pub per: Duration,
    /// Whether an interrupted run starts again.
    pub repeats: bool,
    /// Whether the last lines of a failed run go into its record.
    pub publishes_output: bool,
}

impl JobOptions {
    /// None without `--once`.
    pub(super) fn parse(args: &mut Args) -> Result<Option<Self>, UsageError> {
        let Some(name) = args.text("once")? else {
            return match ["per", "again", "publish-output"].into_iter().find(|flag| args.has(flag))
            {
                Some(flag) => Err(args.error(format!("--{flag} needs --once NAME"))),
                None => Ok(None),
            };
        };
        jobs::check_name(&name).map_err(|why| args.error(format!("--once: {why}")))?;
        if let Some(flag) = ["restart", "while", "no-wait"].into_iter().find(|it| args.has(it)) {
            return Err(args.error(format!("use either --once or --{flag}")));
        }
        let per = args.duration("per", Duration::from_secs(60))?;
        if !(PER_MIN..=PER_MAX).contains(&per) || per.subsec_nanos() != 0 {
            return Err(args.error("--per takes whole seconds from 1s to 366d"));
        }
        Ok(Some(Self {
            name: name.into(),
            per,
            repeats: args.has("again"),
            publishes_output: args.has("publish-output"),
        }))
    }
}

/// The wait of this process for one slot.
pub(super) struct JobClient<'a> {
    run: RunClient<'a>,
    claim: Claim,
    publishes_output: bool,
    wait: Duration,
    began: Moment,
    give_up: Moment,
}

impl<'a> JobClient<'a> {
    /// The slot is the present one.
    pub(super) fn new(run: RunClient<'a>, options: &JobOptions, wait: Duration) -> Self {
        let now = WallTime(clock::read().wall_ns / 1_000_000);
        let claim = Claim {
            job: options.name.clone(),
            slot: Slot::containing(now, options.per),
            repeats: options.repeats,
            first_pass: time_zone::first_pass(now.0 / 1000).map(|unix_s| WallTime(unix_s * 1000)),
        };
        let began = quorate_supervisor::now();
        Self {
            run,
            claim,
            publishes_output: options.publishes_output,
            wait,
            began,
            give_up: began.after(wait),
        }
    }

    /// Returns the exit code. A daemon that is not running may be restarting, and is waited for.
    pub(super) fn run(&mut self) -> u8 {
        loop {
            match self.connect() {
                Ok(client) => {
                    if let Next::Exit(code) = self.serve(client) {
                        return code;
                    }
                }
                Err(ClientError::Refused(why)) => {
                    let message = format!("the daemon refuses jobs: {why}");
                    return self.refuse(&message, exec::FAILED);
                }
                Err(error) if may_pass(&error) && !self.is_overdue() => {}
                Err(error) => {
                    let failure = Failure::from(error);
                    return self.refuse(&failure.message, failure.exit.code());
                }
            }
            if let Err(code) = self.run.pause(TRY_AGAIN, None) {
                return code;
            }
        }
    }

    /// A daemon that does not know jobs would only close the connection that holds mastership.
    fn connect(&self) -> Result<Client, ClientError> {
        client::ask::<JobsReport>(self.run.socket_path, &Request::Jobs {}, ANSWER_LIMIT)?;
        self.run.try_connect()
    }

    /// Uses one connection to the daemon, through any number of masterships.
    fn serve(&mut self, client: Client) -> Next {
        let mut client = Some(client);
        let mut grant = None;
        loop {
            let Some(connection) = &mut client else { return Next::Reconnect };
            let next = match self.ask(connection, &mut grant) {
                Ok(JobVerdict::Start) => {
                    // Without a grant, mastership has just ended: the run counts as interrupted.
                    let code = grant.take().and_then(|grant| self.start(&mut client, grant));
                    // A repetition begins on a new connection, where no answer is outstanding.
                    return code.map_or(Next::Reconnect, Next::Exit);
                }
                Ok(JobVerdict::Running) => {
                    self.give_up = quorate_supervisor::now().after(self.wait);
                    continue;
                }
                Ok(JobVerdict::Wait) if !self.is_overdue() => continue,
                Ok(JobVerdict::Wait) => None,
                Ok(JobVerdict::Done) => Some(Next::Exit(0)),
                Ok(JobVerdict::Refused(why)) => {
                    Some(Next::Exit(self.refuse(&why, Exit::TryAgain.code())))
                }
                Err(Next::Reconnect) if self.is_overdue() => None,
                Err(next) => Some(next),
            };
            if let Some(grant) = grant {
                // If this fails, the daemon sees for itself that nothing was started.
                connection.send(&Request::Gone { term: grant.span.term }).ok();
            }
            drop(client);
            return next.unwrap_or_else(|| Next::Exit(self.miss()));
        }
    }

    /// Pauses, sends the claim, and returns the answer. Keeps `grant` up to date meanwhile.
    fn ask(
        &mut self,
        client: &mut Client,
        grant: &mut Option<GrantReport>,
    ) -> Result<JobVerdict, Next> {
        let now = quorate_supervisor::now();
        let pause = (now.waited_since(self.began) / 10).clamp(ASK_AGAIN, TRY_AGAIN);
        let mut wake = now.after(pause);
        let mut is_sent = false;
        loop {
            if quorate_supervisor::now().has_surely_reached(wake) {
                let grace_ms = self.run.grace().map_or(0, as_ms);
                let step = JobStep::Claim { claim: self.claim.clone(), grace_ms };
                if is_sent || client.send(&Request::Job { step }).is_err() {
                    return Err(Next::Reconnect);
                }
                (wake, is_sent) = (quorate_supervisor::now().after(COMMIT_WITHIN), true);
            }
            match self.run.event_source.next_event(Some(client), None, Some(wake)) {
                RunEvent::Daemon(Response::Job { verdict }) if is_sent => return Ok(verdict),
                RunEvent::Daemon(Response::Granted(new)) if !is_by_our_clocks(&new) => {
                    *grant = Some(*new);
                    return Err(Next::Exit(refuse(OTHER_CLOCKS, exec::FAILED)));
                }
                RunEvent::Daemon(Response::Granted(new)) => {
                    self.began = quorate_supervisor::now();
                    self.give_up = self.give_up.latest(self.began.after(COMMIT_WITHIN));
                    *grant = Some(*new);
                }
                RunEvent::Daemon(Response::Extended(span)) => {
                    let current = grant.iter_mut().filter(|grant| grant.span.term == span.term);
                    current.for_each(|grant| grant.span = span);
                }
                RunEvent::Daemon(Response::Stop { term, .. }) => {
                    *grant = None;
                    client.send(&Request::Gone { term }).map_err(|_| Next::Reconnect)?;
                }
                RunEvent::DaemonGone | RunEvent::Refused(_) => return Err(Next::Reconnect),
                RunEvent::Signal(number) if events::ends(number) => {
                    return Err(Next::Exit(events::code(number)));
                }
                RunEvent::Daemon(_)
                | RunEvent::Supervisor(_)
                | RunEvent::Signal(_)
                | RunEvent::Time => {}
            }
        }
    }

    /// Runs CMD. Returns the exit code, or none if the slot has to start again.
    fn start(&mut self, client: &mut Option<Client>, grant: GrantReport) -> Option<u8> {
        let grant = GrantReport { at: quorate_supervisor::now().into(), ..grant };
        let mut run_spec = self.run.run_spec(&grant);
        run_spec.environment.push((environment::JOB.to_owned(), self.claim.job.to_string()));
        run_spec.environment.push((environment::SLOT.to_owned(), self.slot()));
        let capture = self.capture_output();
        // No warning about the control group: cron would mail it after every run.
        let mut mastership =
            MasterRun::new(&mut self.run.event_source, run_spec, grant.span, None, false);
        let exit = mastership.run_job(client, capture);
        if !exit.is_interrupted {
            return Some(exit.code);
        }
        let message = format!("the run of {} was interrupted", self.slot());
        if !self.claim.repeats || exit.was_asked {
            return Some(self.refuse(&message, exit.code));
        }
        print(
            Level::Warn,
            &format!("job {}: {message}; waiting to start it again", self.claim.job),
        );
        self.give_up = quorate_supervisor::now().after(self.wait);
        None
    }

    /// The job matters more than its last lines, so it also runs if they cannot be captured.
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

    /// Reports the slot as missed (R129). This node may lack the newest record, so only the master's
    /// answer tells whether the slot has started.
    fn miss(&self) -> u8 {
        let request = Request::ChangeJobs { change: JobChange::Missed(self.claim.clone()) };
        let slot = self.slot();
        let wait = humantime::format_duration(self.wait);
        let message = match client::ask::<()>(self.run.socket_path, &request, CHANGE_LIMIT) {
            Ok(()) => format!(
                "no master started the run of {slot} within {wait}; the master has to run the \
                 same cron line at the same time, and maintenance must not stop it"
            ),
            Err(ClientError::Refused(why)) if why == SLOT_STARTED && !self.claim.repeats => {
                return 0;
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
        self.refuse(&message, Exit::TryAgain.code())
    }

    fn is_overdue(&self) -> bool {
        quorate_supervisor::now().has_surely_reached(self.give_up)
    }

    fn slot(&self) -> String {
        clock::wall_text_of_seconds(self.claim.slot.from.0)
    }

    fn refuse(&self, message: &str, code: u8) -> u8 {
        refuse(&format!("job {}: {message}", self.claim.job), code)
    }
}
