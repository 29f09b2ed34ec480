//! A simulated machine, with its daemon, its service runner, their files, and the init system that
//! starts and stops the two processes.

use core::time::Duration;

use super::daemon::{Daemon, DaemonFiles};
use super::plan::Plan;
use super::program::Program;
use super::runner::{Runner, RunnerFiles};
use super::steps::Steps;
use super::world::{Bus, Channel, Event, millis, seconds, time_of};
use crate::effects::Input;
use crate::runner::effects::Input as RunnerInput;
use crate::runner::record::FoundRecord;
use crate::tests::sim::clock::TrueTime;
use crate::undo::ExitScope;

/// A quorate process on a machine: the daemon or the service runner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Process {
    Daemon,
    Runner,
}

/// A shutdown in progress. The init system stops one process at a time, and waits for it to exit.
struct Shutdown {
    /// The processes that have yet to exit. The last element is stopped first.
    remaining: Vec<Process>,
    /// Whether the last process in `remaining` has been signalled to exit.
    is_signalled: bool,
    then: Afterwards,
}

/// What happens after a shutdown has stopped its processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Afterwards {
    /// The processes are started again.
    Restart,
    /// The machine keeps running, and the processes stay stopped.
    StayStopped,
    /// The machine is power-cycled.
    Reboot,
    /// The machine is switched off until an operator switches it on.
    StayOff,
}

/// One simulated machine. `daemon` and `runner` are `None` while those processes are not running.
pub(super) struct Host {
    pub(super) index: usize,
    pub(super) daemon: Option<Daemon>,
    pub(super) runner: Option<Runner>,
    pub(super) daemon_files: DaemonFiles,
    pub(super) runner_files: RunnerFiles,
    /// The steps of the services, and the resources that they have set up.
    pub(super) steps: Steps,
    /// The `master` hook or the program of `quorate run`, if the plan has one.
    pub(super) program: Option<Program>,
    /// The last time that a scheduled fault began or ended on this machine.
    pub(super) changed_at: TrueTime,
    /// Whether the replica on this machine has stopped receiving the master's data.
    pub(super) is_replica_stalled: bool,
    /// Whether all network messages to and from this machine are lost.
    pub(super) is_isolated: bool,
    /// Whether the machine stays off after a power cut, until an operator switches it on.
    pub(super) stays_off: bool,
    /// The events for a runner that hangs, or `None` if the runner does not hang. Its supervisors
    /// keep their last deadlines meanwhile.
    runner_backlog: Option<Vec<Event>>,
    /// The time at which the init system will start each process, indexed by `Process`.
    starts: [Option<TrueTime>; 2],
    shutdown: Option<Shutdown>,
    /// The time of the next `Event::Wake`. Queued wake-ups for other times are stale.
    wake: Option<TrueTime>,
}

impl Host {
    pub(super) fn new(index: usize, plan: &Plan, bus: &mut Bus) -> Self {
        let mut host = Self {
            index,
            daemon: None,
            runner: None,
            daemon_files: DaemonFiles::new(index, plan),
            runner_files: RunnerFiles::new(index, plan),
            steps: Steps::new(plan),
            program: plan.program.map(Program::new),
            changed_at: bus.now,
            is_replica_stalled: false,
            is_isolated: false,
            stays_off: false,
            runner_backlog: None,
            starts: [None; 2],
            shutdown: None,
            wake: None,
        };

        host.boot(Duration::ZERO, bus);
        host.settle(bus);
        host
    }

    /// Returns whether no process is running, and none is scheduled to start.
    pub(super) fn is_off(&self) -> bool {
        self.daemon.is_none() && self.runner.is_none() && self.starts == [None; 2]
    }

    /// Returns whether the runner's on-disk record lists steps that need to be stopped. A missing
    /// or damaged record counts as listing some.
    pub(super) fn has_recorded_steps(&self) -> bool {
        !matches!(&self.runner_files.record, FoundRecord::Intact(it) if it.steps.is_empty())
    }

    /// Returns whether a service's IP address is configured on this machine. The addresses of a
    /// runner that hangs expire with the last lease that it knows.
    pub(super) fn has_address(&self, now: TrueTime) -> bool {
        let Some(runner) = &self.runner else { return false };
        let has_expired = self.runner_backlog.is_some()
            && runner.machine.lease().is_some_and(|lease| time_of(lease.latest_kill) <= now);
        runner.has_address() && !has_expired
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Schedules both processes to start after `pause`. The runner may start before the daemon, or
    /// up to several seconds after it.
    pub(super) fn boot(&mut self, pause: Duration, bus: &mut Bus) {
        self.stays_off = false;
        self.start_later(Process::Daemon, pause + millis(300), bus);
        let runner = pause + bus.draw.skewed(millis(1), seconds(9));
        self.start_later(Process::Runner, runner, bus);
    }

    fn start_later(&mut self, process: Process, pause: Duration, bus: &Bus) {
        self.starts[process as usize] = Some(bus.now.after(pause));
    }

    /// Begins to stop the processes in `order`, unless a shutdown is already in progress.
    pub(super) fn shut_down(&mut self, order: &[Process], then: Afterwards) {
        let remaining = order.iter().rev().copied().collect();
        self.shutdown.get_or_insert(Shutdown { remaining, is_signalled: false, then });
    }

    /// Kills `process` if it is running. The init system restarts it after a random pause.
    pub(super) fn kill(&mut self, process: Process, bus: &mut Bus) {
        let has_ended = match process {
            Process::Daemon => self.end_daemon(bus),
            Process::Runner => self.end_runner(bus),
        };
        if has_ended {
            let pause = bus.draw.skewed(millis(100), seconds(10));
            self.start_later(process, pause, bus);
        }
    }

    /// Makes the runner hang until `resume_runner` is called. Unlike the real daemon, the simulated
    /// one neither wakes nor kills it.
    pub(super) fn hang_runner(&mut self, bus: &mut Bus) {
        if self.runner.is_some() {
            bus.count("a hung runner");
            self.runner_backlog.get_or_insert_default();
        }
    }

    /// Lets a hung runner continue. It handles the delayed events one after another, and may act on
    /// each before it sees the next.
    pub(super) fn resume_runner(&mut self, bus: &mut Bus) {
        for event in self.runner_backlog.take().unwrap_or_default() {
            self.handle_event(event, bus);
        }
        self.settle(bus);
    }

    /// Kills the daemon, the runner and the step supervisors, so that no process is left to stop
    /// the services.
    pub(super) fn kill_all(&mut self, bus: &mut Bus) {
        self.steps.kill_supervisors();
        self.kill(Process::Daemon, bus);
        self.kill(Process::Runner, bus);
    }

    /// Simulates a power cut. The machine boots again a few seconds later, unless `stays_off` is
    /// set.
    pub(super) fn cut_power(&mut self, bus: &mut Bus) {
        bus.trace(self.index, format_args!("loses power"));
        self.kill_all(bus);
        self.steps.lose_power();
        if let Some(program) = &mut self.program {
            program.lose_power();
        }
        self.starts = [None; 2];
        self.shutdown = None;

        if !self.stays_off {
            self.boot(bus.draw.between(seconds(2), seconds(15)), bus);
        }
    }

    /// Removes the daemon and closes its connection to the runner. Returns whether it was running.
    fn end_daemon(&mut self, bus: &mut Bus) -> bool {
        let Some(daemon) = self.daemon.take() else { return false };
        bus.trace(self.index, format_args!("daemon ends"));
        self.daemon_files.disk.crash(&mut bus.draw);

        if let Some(instance_id) = daemon.connection() {
            let input = Box::new(RunnerInput::Disconnected);
            bus.send(self.index, Channel::Lease, Event::ToRunner { instance_id, input });
        }
        true
    }

    /// Removes the runner and closes its connection to the daemon. Returns whether it was running.
    fn end_runner(&mut self, bus: &mut Bus) -> bool {
        let Some(runner) = self.runner.take() else { return false };
        bus.trace(self.index, format_args!("runner ends"));
        self.runner_backlog = None;
        self.steps.orphan(bus.now);

        if let Some(instance_id) = runner.connection {
            bus.send(self.index, Channel::Reports, Event::ToDaemon { instance_id, order: None });
        }
        true
    }

    /// Delivers `event` to its process. Stale events, such as those for a process that has exited,
    /// are dropped.
    pub(super) fn handle_event(&mut self, event: Event, bus: &mut Bus) {
        if let Some(backlog) = &mut self.runner_backlog
            && matches!(event, Event::ToRunner { .. } | Event::FileDone { .. })
        {
            return backlog.push(event);
        }

        match (event, &mut self.daemon, &mut self.runner) {
            (Event::Wake, _, _) if self.wake != Some(bus.now) => return,
            (Event::Wake, _, _) => self.wake = None,
            (Event::FromPeer { input, .. }, Some(daemon), _) => {
                daemon.deliver(*input, &mut self.daemon_files, bus);
            }
            (Event::Written { instance_id }, Some(daemon), _)
                if daemon.instance_id == instance_id =>
            {
                daemon.finish_write(&mut self.daemon_files, bus);
            }
            (Event::ToDaemon { instance_id, order }, Some(daemon), _) => {
                daemon.receive(instance_id, order.map(|it| *it), &mut self.daemon_files, bus);
            }
            (Event::ToRunner { instance_id, input }, _, Some(runner))
                if runner.connection == Some(instance_id) =>
            {
                runner.handle(*input, bus);
            }
            (Event::FileDone { instance_id, order }, _, Some(runner))
                if runner.instance_id == instance_id =>
            {
                runner.finish(order, &mut self.runner_files, bus);
            }
            _ => return,
        }

        self.settle(bus);
    }

    /// Runs all work that is due on this machine, and schedules the machine's next wake-up.
    pub(super) fn settle(&mut self, bus: &mut Bus) {
        self.run_init(bus);

        let have_steps_changed = self.steps.advance(bus.now);
        if let Some(runner) = &mut self.runner {
            runner.is_due |= have_steps_changed;
        }
        if let Some(runner) = &mut self.runner
            && self.runner_backlog.is_none()
        {
            if runner.wants_connection()
                && let Some(daemon) = &mut self.daemon
            {
                runner.connection = daemon.attach(bus);
            }
            runner.settle(&mut self.steps, &self.runner_files, bus);
        }

        if let Some(daemon) = &mut self.daemon {
            daemon.settle(self.steps.has_orphans(), &mut self.daemon_files, bus);
        }
        self.run_program(bus);
        self.reap(bus);
        self.schedule_wake(bus);
    }

    /// Schedules a wake-up for the earliest deadline of any component, but at least 1 ms from now.
    /// Does nothing if a wake-up is already queued for that time or earlier.
    fn schedule_wake(&mut self, bus: &mut Bus) {
        let must_signal = self.shutdown.as_ref().is_some_and(|shutdown| !shutdown.is_signalled);
        let runner = if self.runner_backlog.is_none() { self.runner.as_ref() } else { None };
        let deadlines = [
            must_signal.then_some(bus.now),
            self.steps.next_wake(),
            self.daemon.as_ref().and_then(Daemon::next_wake),
            runner.and_then(|runner| runner.wake),
            self.program.as_ref().and_then(|program| program.paused_until),
        ];
        let Some(earliest) = deadlines.into_iter().chain(self.starts).flatten().min() else {
            return;
        };

        let at = earliest.max(bus.now.after(millis(1)));
        if self.wake.is_none_or(|queued| at < queued) {
            self.wake = Some(at);
            bus.put(at, self.index, Event::Wake);
        }
    }

    /// Runs the init system. During a shutdown it signals the next process to exit. Otherwise it
    /// starts the processes that are due.
    fn run_init(&mut self, bus: &mut Bus) {
        let Some(shutdown) = &mut self.shutdown else { return self.start_processes(bus) };
        if shutdown.is_signalled {
            return;
        }
        shutdown.is_signalled = true;

        match (shutdown.remaining.last(), &mut self.daemon, &mut self.runner) {
            (Some(Process::Daemon), Some(daemon), _) => daemon.leave(&mut self.daemon_files, bus),
            (Some(Process::Runner), _, Some(runner)) => runner.handle(RunnerInput::Exit, bus),
            _ => {}
        }
    }

    /// Starts each process whose start time has come, unless it is already running.
    fn start_processes(&mut self, bus: &mut Bus) {
        let daemon = self.starts[Process::Daemon as usize].take_if(|at| *at <= bus.now);
        let runner = self.starts[Process::Runner as usize].take_if(|at| *at <= bus.now);

        if daemon.is_some() && self.daemon.is_none() {
            bus.trace(self.index, format_args!("daemon starts"));
            self.daemon = Some(Daemon::start(self.index, &mut self.daemon_files, bus));
        }
        if runner.is_some() && self.runner.is_none() {
            bus.trace(self.index, format_args!("runner starts"));
            self.runner = Some(Runner::start(self.index, &self.runner_files, bus));
        }
    }

    /// Removes the processes that have exited, and advances the shutdown if one is in progress.
    fn reap(&mut self, bus: &mut Bus) {
        if let Some(daemon) = self.daemon.as_mut().filter(|it| it.has_left) {
            let scope = match self.shutdown.as_ref().map(|it| &it.then) {
                Some(Afterwards::Reboot | Afterwards::StayOff) => ExitScope::Machine,
                Some(Afterwards::Restart | Afterwards::StayStopped) | None => ExitScope::Daemon,
            };
            daemon.deliver(Input::ExitUncleaned(scope), &mut self.daemon_files, bus);
            self.kill(Process::Daemon, bus);
        }
        if self.runner.as_ref().is_some_and(|it| it.machine.outcome().is_some()) {
            self.kill(Process::Runner, bus);
        }

        // Once the signalled process has exited, the init system turns to the next one.
        let Some(shutdown) = &mut self.shutdown else { return };
        let is_gone = |process: &mut Process| match process {
            Process::Daemon => self.daemon.is_none(),
            Process::Runner => self.runner.is_none(),
        };
        if shutdown.remaining.pop_if(is_gone).is_some() {
            shutdown.is_signalled = false;
        }

        // Finish the shutdown once all processes have exited. `Afterwards::Restart` needs no
        // action, because `kill` has already scheduled their next start.
        let Some(finished) = self.shutdown.take_if(|shutdown| shutdown.remaining.is_empty()) else {
            return;
        };
        match finished.then {
            Afterwards::Restart => {}
            Afterwards::StayStopped => self.starts = [None; 2],
            Afterwards::Reboot => self.cut_power(bus),
            Afterwards::StayOff => {
                self.stays_off = true;
                self.cut_power(bus);
            }
        }
    }
}
