//! The run supervisor, `quorate run-keeper`, which is the parent process of a program (CMD) that
//! only the master may run.
//!
//! The supervisor enforces CMD's deadlines by its own clocks. It never writes to a terminal, and it
//! exits only when the kernel confirms that no process of CMD is left.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use quorate_protocol::runner::program::{SignalTarget, StopRequest, StopSignal};
use quorate_protocol::types::Moment;
use quorate_system::cgroup::{Cgroup, Own};
use quorate_system::kill;
use quorate_system::procfs::{self, Process, Snapshot};
use rustix::event::{PollFd, PollFlags};
use rustix::process::{Pid, Signal, WaitStatus, kill_process, kill_process_group};

use crate::base::SupervisorBase;
use crate::channel::{Channel, ChannelMessage};
use crate::delegation_watch::DelegationWatch;
use crate::descendant_watch::{DescendantWatch, can_escape};
use crate::exec::{self, ExecEnvironment, Launched, LauncherConnection};
use crate::handle::ProgramKind;
use crate::kill_backoff::KillBackoff;
use crate::process_tree::Left;
use crate::proxy::ProxyLink;
use crate::run_messages::{RunCommand, RunReport};
use crate::signals::{self, SignalFlags};
use crate::stop_schedule::{StopAction, StopSchedule};

/// The subcommand that runs the run supervisor.
pub const NAME: &str = "run-keeper";
/// How long a helper may outlive a program's planned exit before it counts as left behind. The
/// resource tracker of Python's `multiprocessing`, for example, exits only after its parent.
const HELPERS_EXIT_WITHIN: Duration = Duration::from_secs(1);

/// The entry point of the run supervisor. It supervises `cmd`, and reads its commands from standard
/// input. The parent ignores the exit code.
pub fn run(cmd: &[OsString]) -> u8 {
    let channel = &Channel::to_parent();
    match RunSupervisor::begin(cmd, channel) {
        Ok(Some(mut supervisor)) => supervisor.supervise(),
        Ok(None) => 0,
        Err(error) => {
            channel.send(&RunReport::Failed { words: error.to_string() });
            1
        }
    }
}

struct RunSupervisor<'a> {
    channel: &'a Channel<RunReport, RunCommand>,
    base: SupervisorBase,
    /// Decides when CMD is asked to terminate, and when it is killed.
    schedule: StopSchedule,
    stop_request: StopRequest,
    backoff: KillBackoff,
    /// The main process of CMD.
    main: Pid,
    /// The connection to the launcher that executes CMD.
    start: LauncherConnection,
    /// Kills CMD's process groups when it is dropped, or if this process dies.
    watch: DescendantWatch,
    delegation_watch: DelegationWatch,
    kind: ProgramKind,
    /// The link to CMD, if it is a proxy.
    proxy: Option<ProxyLink>,
    /// Whether the client has closed the channel.
    client_is_gone: bool,
    /// Whether the main process of CMD has been reaped.
    main_has_ended: bool,
    /// The time from which an exit with 0 is planned (R295).
    planned_exit_from: Moment,
    /// The exit of the main process until it is reported, and the latest time for that report.
    unreported_exit: Option<(MainExit, Moment)>,
    /// Whether `RunReport::Ending` has been sent.
    has_reported_ending: bool,
}

impl<'a> RunSupervisor<'a> {
    /// Waits for the `Begin` message from the client, and then starts the supervised program (CMD).
    /// Returns `None` if it is too late to start CMD.
    ///
    /// All slow preparations are done before the wait, so that CMD starts quickly once the message
    /// arrives.
    fn begin(
        cmd: &[OsString],
        channel: &'a Channel<RunReport, RunCommand>,
    ) -> io::Result<Option<Self>> {
        let mut base = SupervisorBase::new(SignalFlags::unless_ignored)?;
        let log_no_cgroup = |why: &io::Error| log::debug!("no control group: {why}");
        let entered = base.enter_cgroup().inspect_err(log_no_cgroup);

        if channel.receive() != Some(RunCommand::Protect) {
            return Err(io::Error::other("the first command must be `protect`"));
        }
        for note in base.protect() {
            log::debug!("run supervisor: {note}");
        }

        let (command, stdin) = channel.receive_with_fd()?;
        let RunCommand::Begin {
            environment,
            until,
            kill,
            grace_ms,
            stop_request,
            planned_exit_after,
            group,
            needs_cgroup,
            kind,
        } = command
        else {
            return Err(io::Error::other("the second command must be `begin`"));
        };

        // `entered` says whether the control group could be created above. Whether a failure is
        // fatal depends on `needs_cgroup`, which has only just arrived with the `Begin` command.
        match entered {
            Err(why) if needs_cgroup => {
                return Err(io::Error::other(format!(
                    "cannot create a control group for CMD: {why}"
                )));
            }
            Err(why) => {
                channel.send(&RunReport::Uncontained { words: why.to_string() });
            }
            Ok(()) => base.label_cgroup(&environment),
        }

        let grace = grace_ms.map(Duration::from_millis);
        let mut schedule = StopSchedule::new(until.into(), kill.into(), grace);
        let Some(until) = start_deadline(&mut schedule, channel) else {
            channel.send(&RunReport::TooLate);
            return Ok(None);
        };

        base.resume_at(crate::now(), until);

        // A shell starts a background command with `SIGINT` and `SIGQUIT` ignored.
        signals::stop_ignoring(signal_of(stop_request.signal).as_raw())?;

        let (proxy, stdin) = match kind {
            ProgramKind::Proxy => ProxyLink::open().map(|(link, theirs)| (Some(link), theirs))?,
            ProgramKind::Job | ProgramKind::Program => (None, stdin),
        };
        let exec_environment =
            ExecEnvironment { environment: &environment, score: base.score.as_deref() };
        let planned_exit_from = crate::now().after(planned_exit_after);
        let Launched { main, start, kill_switch } =
            exec::start(cmd, until, group, stdin, &exec_environment)?;

        // Move the supervisor out of the control group, so that it can kill the group without
        // killing itself. If the move fails, the supervisor will instead kill the supervised
        // processes one by one.
        if let Some(own) = &mut base.cgroup
            && let Err(why) = own.leave()
        {
            log_no_cgroup(&why);
        }

        // Only this process can reap its child, so the id cannot have been reused yet.
        match Process::read(main.as_raw_nonzero().get()) {
            Ok(Some(process)) => {
                channel.send(&RunReport::Spawned { id: process.id() });
            }
            Ok(None) => log::debug!("/proc hides the program"),
            Err(error) => log::debug!("cannot read the program's entry in /proc: {error}"),
        }

        Ok(Some(Self {
            channel,
            base,
            schedule,
            stop_request,
            backoff: KillBackoff::default(),
            main,
            start,
            watch: DescendantWatch::new(main, kill_switch, crate::now()),
            delegation_watch: DelegationWatch::default(),
            kind,
            proxy,
            client_is_gone: false,
            main_has_ended: false,
            planned_exit_from,
            unreported_exit: None,
            has_reported_ending: false,
        }))
    }

    /// The main loop. It returns when no process of the supervised program is left.
    ///
    /// Each round reads the clocks, then processes all waiting messages, and then enforces the
    /// deadlines. The messages come before the deadlines because they may extend them. That matters
    /// if the supervisor has not run for a while, because it was suspended, stopped or starved of
    /// CPU.
    fn supervise(&mut self) -> u8 {
        loop {
            let now = crate::now();
            let action = self.next_action(now);
            self.report_ending();
            match action {
                StopAction::Idle => {
                    if let Some(failure) = self.find_lasting_work(now) {
                        self.channel.send(&failure);
                        self.schedule.end(now);
                        continue;
                    }
                }
                StopAction::Ask => {
                    self.ask_to_stop();
                    // The time to kill may have come meanwhile.
                    continue;
                }
                StopAction::Kill => self.kill(),
            }

            let is_childless = self.reap() == Left::Nothing;
            if is_childless && self.group().is_none_or(Cgroup::is_empty) {
                return 0;
            }

            // The launcher is the helper process that executes CMD. If it has missed its start
            // deadline, give it a new one, provided that CMD may still start.
            self.start.renew_deadline(self.schedule.starts_until(now));
            self.base.resume_at(now, self.schedule.wake());
            // While killing, retry after a short pause. A child's exit cuts the pause short.
            // Do the same without a child, because the kernel may count a reaped process in its
            // control group a little longer, and no signal follows then.
            let must_retry = action == StopAction::Kill || is_childless;
            let pause = must_retry.then(|| self.backoff.pause(now));
            self.wait(now, pause);
        }
    }

    /// Executes the waiting commands, and then returns the action that is due at `now`.
    fn next_action(&mut self, now: Moment) -> StopAction {
        self.read_commands();
        self.read_proxy();
        self.schedule.next_action(now)
    }

    fn read_proxy(&mut self) {
        while let Some(report) = self.proxy.as_mut().and_then(ProxyLink::next_report) {
            self.channel.send(&report);
        }
    }

    /// Looks at CMD's processes, and returns a failure if CMD keeps work that cannot be killed. This
    /// needs no timer, because each renewal of the lease wakes the supervisor.
    fn find_lasting_work(&mut self, now: Moment) -> Option<RunReport> {
        let has_looked = self.watch.look(now, self.schedule.wake());
        if self.kind != ProgramKind::Program || !self.schedule.is_running() {
            return None;
        }
        if has_looked && let Some(work) = self.delegation_watch.look(self.main.as_raw_pid(), now) {
            return Some(RunReport::Escaped(work));
        }

        let pid = self.watch.lasting_unkillable(now, self.group())?;
        let words = format!(
            "quorate may not kill its {}, which belongs to another user: remove sudo or the like, \
             or run quorate as root",
            kill::public_name(pid)
        );
        Some(RunReport::Failed { words })
    }

    /// Sends the request to stop. If the main process has exited by itself, it cannot pass the
    /// request on, so the processes that it has left behind get the signal.
    ///
    /// The search for the processes is abandoned when the time to kill them has come.
    fn ask_to_stop(&mut self) {
        if let Some(proxy) = &self.proxy {
            proxy.ask_to_stop(self.stop_request.signal);
            self.signal_main(Signal::CONT);
            return;
        }

        let signal = signal_of(self.stop_request.signal);
        // A stopped process must be resumed, or it could not handle the signal.
        let signals = if self.stop_request.to == SignalTarget::First && !self.main_has_ended {
            self.signal_main(signal);
            [Signal::CONT].as_slice()
        } else {
            &[signal, Signal::CONT]
        };

        let scan = Snapshot::take_unless(|| self.next_action(crate::now()) == StopAction::Kill);
        let found = self.base.tree.signal(scan, signals);
        // A scan fails if no file descriptor is left, which says nothing about the processes.
        if found.is_empty() {
            for signal in signals {
                self.signal_main_group(*signal);
            }
        }
        if self.kind == ProgramKind::Program {
            self.ask_sudo_to_kill(&found);
        }
    }

    /// Sends `signal` to the process group that CMD leads, or to CMD alone if it shares the group of
    /// its caller. This takes no scan of /proc.
    fn signal_main_group(&self, signal: Signal) {
        // The id of a process that has been reaped may belong to another one.
        if !self.main_has_ended && kill_process_group(self.main, signal).is_err() {
            self.signal_main(signal);
        }
    }

    /// Lets sudo kill each of `processes` that it has started, and that this process cannot kill.
    /// At SIGALRM, sudo sends its command SIGHUP and SIGTERM, and SIGKILL two seconds later
    /// (`terminate_command` in src/exec.c of sudo).
    fn ask_sudo_to_kill(&self, processes: &[Process]) {
        for process in processes.iter().filter(|it| can_escape(it.pid, self.group())) {
            if let Some(parent) = Pid::from_raw(process.parent)
                && procfs::name_of(process.parent) == "sudo"
            {
                // If this fails, the process is reported as one that has survived.
                kill_process(parent, Signal::ALARM).ok();
            }
        }
    }

    /// Makes one attempt to kill all processes. CMD's known process groups go first, because the
    /// search for the others is slow on a busy machine.
    fn kill(&mut self) {
        if let Some(proxy) = &self.proxy {
            proxy.kill();
        }
        self.watch.kill_groups();
        self.base.kill();
    }

    fn signal_main(&self, signal: Signal) {
        // An error means that CMD has just exited. The main loop reaps it next.
        let _ = kill_process(self.main, signal);
    }

    /// Tells the client, once, that the supervisor has begun to terminate the supervised program
    /// (CMD). Without this report, the client could think that CMD exited by itself when in fact a
    /// deadline ended it.
    fn report_ending(&mut self) {
        let is_terminating = !self.schedule.is_running();
        if is_terminating && !self.main_has_ended && !self.has_reported_ending {
            self.has_reported_ending = true;
            self.channel.send(&RunReport::Ending);
        }
    }

    /// Reaps dead processes, reports the exit of CMD's main process, and returns whether any
    /// process is left.
    fn reap(&mut self) -> Left {
        // While reaping, note the exit code of the main process, and whether Ctrl-Z has stopped any
        // child.
        let mut main_exit = None;
        let mut is_suspended = false;
        let left = self.base.tree.reap(|pid, status| {
            if pid == self.main && main_exit.is_none() {
                main_exit = MainExit::of(status);
            }
            if status.stopping_signal() == Some(Signal::TSTP.as_raw()) {
                is_suspended = true;
            }
        });

        let now = crate::now();
        if let Some(exit) = main_exit {
            self.main_has_ended = true;
            if self.proxy.is_some() {
                // The proxy's reason for its exit must arrive first. What it leaves behind are
                // helpers of the engine, which get no time.
                self.read_proxy();
                self.schedule.kill();
                self.kill();
            }
            let is_planned = exit.code == 0 && now.may_have_reached(self.planned_exit_from);
            let report_by = if is_planned { now.after(HELPERS_EXIT_WITHIN) } else { now };
            self.unreported_exit = Some((exit, report_by));
        }

        let may_wait = left == Left::Something && self.schedule.is_running();
        if let Some((exit, _)) =
            self.unreported_exit.take_if(|(_, by)| !may_wait || now.may_have_reached(*by))
        {
            self.handle_main_exit(exit, left);
        }

        if is_suspended {
            // The user has suspended the program with Ctrl-Z. Resume it at once, because a
            // suspended program cannot handle `SIGTERM` and exit cleanly. Resuming it only at the
            // deadline is not enough, since this supervisor might have died by then.
            self.base.tree.signal(Snapshot::take(), &[Signal::CONT]);
        }

        left
    }

    /// Reports to the client that the main process has exited, and begins to terminate
    /// the processes that are `left`.
    fn handle_main_exit(&mut self, MainExit { code, signal }: MainExit, left: Left) {
        // `leaves` reports that CMD left processes behind. It is set only if CMD exited by itself,
        // that is, before the supervisor began to terminate it.
        let leaves = left == Left::Something && self.schedule.is_running();

        // CMD is started by a launcher process. If the launcher has exited without executing CMD,
        // it has either failed (`exec::FAILED`) or missed the start deadline (`TooLate`). A failed
        // launcher has already printed the reason, so the client needs only the exit code, as if
        // CMD had exited.
        let report = if self.start.has_begun() || code == exec::FAILED {
            RunReport::Ended { code, signal, leaves }
        } else {
            RunReport::TooLate
        };
        self.channel.send(&report);

        self.schedule.end(crate::now());
    }

    /// Returns CMD's control group, or `None` if there is none or this process is still inside it.
    fn group(&self) -> Option<&Cgroup> {
        self.base.cgroup.as_ref().and_then(Own::group)
    }

    /// Blocks until the next deadline is reached, `pause` has elapsed, a message arrives, or a
    /// child exits.
    fn wait(&self, now: Moment, pause: Option<Duration>) {
        // A closed connection is always ready, so polling it would cause a busy loop.
        let client = (!self.client_is_gone).then(|| self.channel.as_fd());
        let proxy = self.proxy.as_ref().and_then(ProxyLink::fd_to_poll);
        let sources = [client, proxy, self.start.fd_to_poll()].into_iter().flatten();
        let sources = sources.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        let deadline = self.schedule.wake();
        let wake = self.unreported_exit.map_or(deadline, |(_, by)| by.earliest(deadline));
        self.base.wait(now, Some(wake), pause, sources);
    }

    /// Executes all commands that have arrived. If the client is gone, CMD is killed without a
    /// grace period.
    fn read_commands(&mut self) {
        while !self.client_is_gone {
            let command = match self.channel.try_receive() {
                ChannelMessage::Received(command) => command,
                ChannelMessage::Nothing => return,
                ChannelMessage::End => {
                    self.client_is_gone = true;
                    self.schedule.kill();
                    return;
                }
            };
            self.execute(&command);
        }
    }

    fn execute(&mut self, command: &RunCommand) {
        let now = crate::now();
        match *command {
            RunCommand::Extend { until, kill } => self.schedule.extend(until.into(), kill.into()),
            RunCommand::Stop { kill } => self.schedule.stop(now, kill.into()),
            RunCommand::Postpone { kill } => self.schedule.postpone(kill.into()),
            // A second `Protect` or `Begin` violates the protocol, so CMD is terminated.
            RunCommand::Protect | RunCommand::Begin { .. } => self.schedule.end(now),
            RunCommand::Kill => self.schedule.kill(),
            RunCommand::Signal { number } => match Signal::from_named_raw(number) {
                Some(Signal::TERM) => self.signal_main(signal_of(self.stop_request.signal)),
                Some(signal) => self.signal_main(signal),
                None => {}
            },
        }
    }
}

fn signal_of(signal: StopSignal) -> Signal {
    match signal {
        StopSignal::Term => Signal::TERM,
        StopSignal::Int => Signal::INT,
        StopSignal::Quit => Signal::QUIT,
        StopSignal::Hup => Signal::HUP,
        StopSignal::Usr1 => Signal::USR1,
        StopSignal::Usr2 => Signal::USR2,
        StopSignal::Winch => Signal::WINCH,
    }
}

/// Returns the deadline for starting the supervised program, or `None` if it must not be started.
///
/// If the supervisor was slow to start, the deadline in `schedule` may have passed, but an
/// extension may already be waiting in `channel`. In that case, applies the waiting extensions
/// until the deadline is in the future. Any other message yields `None`.
fn start_deadline(
    schedule: &mut StopSchedule,
    channel: &Channel<RunReport, RunCommand>,
) -> Option<Moment> {
    loop {
        let now = crate::now();
        if let Some(until) = schedule.starts_until(now) {
            return Some(until);
        }

        match channel.try_receive() {
            ChannelMessage::Received(RunCommand::Extend { until, kill }) => {
                schedule.extend(until.into(), kill.into());
            }
            ChannelMessage::Received(_) | ChannelMessage::Nothing | ChannelMessage::End => {
                return None;
            }
        }
    }
}

/// How the main process of CMD has ended.
#[derive(Clone, Copy, Debug)]
struct MainExit {
    /// The exit code as a shell reports it: 128 plus the number of `signal`, if there is one.
    code: u8,
    signal: Option<u8>,
}

impl MainExit {
    /// Returns `None` if the process has only been stopped.
    fn of(status: WaitStatus) -> Option<Self> {
        let signal = status.terminating_signal();
        let code = status.exit_status().or(signal.map(|number| 128 + number))?;
        let signal = signal.and_then(|number| u8::try_from(number).ok());
        Some(Self { code: u8::try_from(code).ok()?, signal })
    }
}
