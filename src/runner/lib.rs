//! The service runner, `quorate service-runner`, which reads the service files and runs the
//! services.
//!
//! The runner is a separate process because the steps of a service need root privileges without the
//! daemon's sandbox. It receives the master's lease from the daemon, as `quorate run` does. It
//! never executes a command that arrives on the daemon's socket. This crate does not depend on
//! `node`, so the runner calls none of the daemon's network code.
//!
//! ```text
//! daemon ◄── link ──► runner ── host ──┬── addresses ── netlink
//!                     │    │           ├── step ── supervisor ── helper ── program, init
//!          state machine   files       └── probes
//! ```
//!
//! The state machine in [`quorate_protocol::runner`] makes every decision. The main thread feeds it
//! with events and observations, and executes the orders that it returns.
//!
//! The main thread also passes lease renewals on to the supervisors, so it must never block for
//! long. Other threads access files, run probes, and start processes and threads.
//!
//! `Runner::run` is the main loop. It alternates between `settle`, which runs the state machine,
//! and `wait`, which collects events. Three rules about the order keep a crash or a reconnection
//! safe:
//!
//! - The daemon is told what would have to be cleaned up before the orders are executed.
//! - An address is added only after the record file on disk lists it.
//! - The runner reconnects to the daemon only while it has no lease.
//!
//! Three queries of the state machine recur in this file:
//!
//! - `lease()` is `Some` from the daemon's grant until the state machine ends the lease. It stays
//!   `Some` while the services are stopping, even if the lease has expired or the daemon is gone.
//! - `has_loaded()` is true once the service files have been read for the first time.
//! - `is_leaving()` is true once the runner has begun to exit, which it never calls off.

mod link;
pub mod files;
pub mod record_file;
mod examination;
mod examiner;
mod outside_view;
mod host;
mod addresses;
mod launcher;
mod step;
mod signalling;
mod probes;
mod probe_program;
mod stray_watch;
pub mod helper;
mod program;
pub mod container;
pub mod main_program;
mod working_directory;
pub mod each;
pub mod unit;
mod unit_check;
mod vip;
mod targets;
pub mod trial;

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_protocol::outlook::PrintedPosition;
use quorate_protocol::runner::effects::{
    DaemonOrder, Effects, FileOrder, Input, Observations, RunId, ServiceFiles,
};
use quorate_protocol::runner::machine::{EnvironmentOf, Machine, RoleContext};
use quorate_protocol::runner::record::{Environment, FoundRecord};
use quorate_protocol::text::one_line;
use quorate_protocol::types::Moment;
use quorate_settings::node::{LogFormat, NodeSettings};
use quorate_settings::node_file::read_own_settings;
use quorate_settings::paths::Paths;
use quorate_settings::service::{self as service_file, ServicePosition};
use quorate_supervisor::resume_timer::ResumeTimer;
use quorate_supervisor::signals::SignalFlags;
use quorate_supervisor::{child_limits, exec};
use quorate_system::clock;
use quorate_system::logger::{self, repeated};
use quorate_system::routes::Gateway;
use quorate_system::thread::spawn;
use quorate_system::timer::{BootTimer, expiry_for};
use quorate_system::trusted_path::Owners;
use quorate_system::trusted_path::volume::{self, SharedTop};
use quorate_wire::environment;
use quorate_wire::services::{
    RunnerExamination, RunnerMessage, RunnerOrder, RunnerReport, Situation,
};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, getppid, setpgid};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};

use addresses::{Lifetime, Reserved};
use examination::InForce;
use examiner::Examiner;
use files::{Definitions, FileJob, FileResult, FileThread, ServiceSources, Texts};
use host::Host;
use link::DaemonLink;
use main_program::MainProgram;
use probes::{ProbeHost, ProbeThread, Sample};
use record_file::{Applied, RecordFile};
use step::RunnerInfo;

/// The subcommand that starts the service runner.
pub const NAME: &str = "service-runner";
/// How long the runner waits for its log to be written before it exits.
const FLUSH_WITHIN: Duration = Duration::from_millis(200);
/// The maximum size of a service file that is sent for `quorate service pull`. A file of this size
/// fits into the socket buffer, so sending it cannot block the runner.
const TEXT_KIB_MAX: usize = 32;

/// Which process has started the runner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartedBy {
    /// The init system has started the runner, as a unit of its own.
    Init,
    /// The daemon with this process id has started the runner. The runner exits when that daemon
    /// exits.
    Daemon(Pid),
    /// The same, and the daemon sends the program of its command line on standard input.
    DaemonWithProgram(Pid),
}

pub fn directory_of_child(paths: &Paths) -> PathBuf {
    paths.state_dir.path.join("services")
}

/// Runs the service runner until it is told to exit. `paths.state_dir` is the runner's own state
/// directory, not the daemon's.
pub fn run(paths: &Paths, started_by: StartedBy) -> Result<(), String> {
    // Lease renewals must get through even on an overloaded machine, so raise the CPU priority and
    // avoid the OOM killer.
    child_limits::run_ahead();
    child_limits::spare_from_oom_killer();
    let (parent, program) = match started_by {
        StartedBy::Init => (None, None),
        StartedBy::Daemon(daemon) => (Some(daemon), None),
        StartedBy::DaemonWithProgram(daemon) => (Some(daemon), Some(MainProgram::receive()?)),
    };

    let settings = read_own_settings(paths).map_err(|failure| failure.message)?;
    let writer =
        logger::start(&settings.id, settings.log.level, settings.log.format == LogFormat::Json);

    let locked = lock(&paths.state_dir.path, settings.shared_top())?;
    let log_started = match writer {
        Some(writer) => spawn("log", move || writer.run()).map(drop),
        None => Ok(()),
    };
    let opened =
        log_started.and_then(|()| Runner::open(paths, &locked, &settings, parent, program));
    let runner = opened.map_err(|error| format!("the service runner cannot start: {error}"))?;

    let outcome = runner.run();

    logger::flush(FLUSH_WITHIN);
    outcome
}

/// Creates the state directory and locks it. Blocks while another runner holds the lock.
fn lock(directory: &Path, top: SharedTop) -> Result<File, String> {
    let failed = |error: io::Error| format!("cannot use {}: {error}", directory.display());
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;

    // The record file in this directory names programs that the runner will execute, so other users
    // must not be able to modify the directory.
    let file = volume::open(directory, Owners::of_this_process(), top);
    let file = file.map_err(|why| why.to_string())?;
    file.lock().map_err(failed)?;
    Ok(file)
}

/// The running `position` command of a service, which measures how recent the node's data is.
struct PositionProbe {
    service: String,
    definition: ServicePosition,
    thread: ProbeThread<Option<Sample>>,
}

/// The sources of events that are ready to be read after `Runner::await_events`.
struct ReadySources {
    has_order: bool,
    has_signals: bool,
    /// Whether another thread has woken the main thread, for example with a result.
    is_woken: bool,
    has_network_events: bool,
}

/// The state of the runner's main thread.
struct Runner {
    machine: Machine,
    host: Host,
    link: DaemonLink,
    files: FileThread,
    examiner: Examiner,
    /// The last report that was sent to the currently connected daemon, with the results of the
    /// periodic examination of the services. `report` sets it, and `note_disconnection` clears it.
    ///
    /// Unlike the copy in `link`, this one does not have the examiner's defects entered as
    /// obstacles. `report_examination` can therefore send it again without a defect that has since
    /// been fixed.
    reported: Option<RunnerReport>,
    /// The text of the file from which each loaded service was read.
    texts: Texts,
    /// The last known content of the record file, which lists what to clean up after a crash. Its
    /// `steps` field is not used here, because the state machine tracks the steps. `applied()`
    /// returns what the file should contain.
    ///
    /// `execute` drops addresses from this copy when a write begins, and `take_result` replaces the
    /// copy when the write has succeeded. A new address thus appears here only once it is on disk.
    recorded: Applied,
    /// The path of the daemon's control socket.
    socket: PathBuf,
    /// The daemon's process id, if the daemon has started this process.
    parent: Option<Pid>,
    /// Whether the currently connected daemon has sent a `Situation`, the message with this node's
    /// role. Unlike `is_connected`, this shows that the daemon has answered. `handle_order` sets
    /// this flag, and `note_disconnection` clears it.
    has_situation: bool,
    signals: SignalFlags,
    /// The timer for the next deadline of the main loop.
    alarm: BootTimer,
    /// A timer that sends SIGCONT to this process at the deadline of the lease. It resumes the
    /// process if a signal such as SIGSTOP has suspended it.
    resume: ResumeTimer,
    /// The gateways that this machine used when the service files were last read.
    gateways: Vec<Gateway>,
    position: Option<PositionProbe>,
}

impl Runner {
    /// `locked` is the runner's state directory, as `lock` has opened it.
    fn open(
        paths: &Paths,
        locked: &File,
        settings: &NodeSettings,
        parent: Option<Pid>,
        program: Option<MainProgram>,
    ) -> io::Result<Self> {
        let signals = SignalFlags::signals(&[SIGCHLD, SIGHUP, SIGINT, SIGTERM])?;
        // The programs of steps will join the runner's process group. That is impossible if the
        // group was created outside this PID namespace, in which case `foreground` returns `None`.
        // The runner then creates a group of its own.
        if exec::foreground().is_none() {
            setpgid(None, None)?;
        }

        // Find out what an earlier runner has left on this machine.
        let directory = std::path::absolute(&paths.state_dir.path)?;
        let (found, recorded) = match Applied::read(locked) {
            Ok(Some(applied)) => (FoundRecord::Intact(applied.steps.clone()), applied),
            Ok(None) => (FoundRecord::Missing, Applied::empty()),
            Err(error) => {
                log::error!(
                    "cannot read what an earlier service runner has applied: {error}; \
                    stopping all steps"
                );
                (FoundRecord::Damaged, Applied::empty())
            }
        };

        let sources = ServiceSources {
            directory: std::path::absolute(service_file::directory(&paths.config.path))?,
            top: settings.shared_top(),
            node_has_position: settings.position.is_some(),
            main: program.as_ref().map(|program| program.definition.service()),
        };

        let probes = ProbeHost::new(settings)?;
        let waker = Arc::clone(&probes.waker);
        let info = RunnerInfo {
            directory: directory.clone(),
            socket: paths.socket.path.clone(),
            started: clock::now(),
            daemon_variables: program.map(|program| program.variables).unwrap_or_default().into(),
        };
        let mut host = Host::open(Some(info), &directory, probes)?;
        host.addresses.remove_recorded(&recorded.addresses)?;

        Ok(Self {
            machine: Machine::new(found, step_environment(&paths.socket.path)),
            host,
            link: DaemonLink::new(paths.socket.path.clone()),
            examiner: Examiner::start(sources.clone(), Arc::clone(&waker))?,
            reported: None,
            files: FileThread::start(
                sources,
                RecordFile::new(directory, locked.try_clone()?),
                waker,
            )?,
            texts: Texts::new(),
            recorded,
            socket: paths.socket.path.clone(),
            parent,
            has_situation: false,
            signals,
            alarm: BootTimer::new()?,
            resume: ResumeTimer::for_this_process(),
            gateways: Vec::new(),
            position: None,
        })
    }

    /// Runs the main loop, until the state machine allows the runner to exit.
    fn run(mut self) -> Result<(), String> {
        loop {
            self.settle();
            if let Some(outcome) = self.machine.outcome() {
                return outcome.map_err(|why| format!("a step is not stopped: {why}"));
            }

            // Do not reconnect to the daemon while the runner still has a lease. The daemon takes a
            // reconnection as proof that the runner's previous lease has ended.
            if self.machine.lease().is_none() {
                self.link.connect(clock::now());
            }

            self.report_position();
            self.report_examination();

            // After a disconnection the state machine has new input, so skip the wait.
            let has_new_input = self.note_disconnection();
            if !has_new_input {
                self.wait();
            }
        }
    }

    /// Runs the state machine and executes its orders, until it has no more orders and the
    /// observations stop changing.
    fn settle(&mut self) {
        let mut observed = self.observe();
        let mut next_lease_read = None;

        loop {
            // Do not read the lease messages in every iteration. Each lease extension causes one
            // more iteration, so a steady stream of them could keep this loop running forever.
            if next_lease_read.is_none_or(|at| clock::now().may_have_reached(at)) {
                next_lease_read = Some(self.read_lease());
            }
            self.note_disconnection();

            let now = clock::now();
            let effects = self.machine.advance(&observed, now, wall_ms());
            let has_no_orders = effects.is_empty();
            // Tell the daemon what it would have to clean up if the runner died. Do so before
            // executing the orders, because the runner could die during them.
            self.report_holdings(&observed);
            self.execute(effects, now);

            let previous = std::mem::replace(&mut observed, self.observe());
            if has_no_orders && observed == previous {
                return;
            }
        }
    }

    /// Reads all lease extensions that have arrived, so that the state machine does not act on an
    /// outdated deadline.
    ///
    /// Returns the time at which to call this again: halfway between now and the lease's deadline.
    fn read_lease(&mut self) -> Moment {
        while let Some(input) = self.link.receive_lease() {
            let is_extension = matches!(input, Input::Extended { .. });
            self.handle(input);
            // A message that is not an extension starts or ends a lease. Stop reading, so that the
            // state machine acts on that message first.
            if !is_extension {
                break;
            }
        }

        let now = clock::now();
        match self.machine.lease_deadline(now) {
            Some(deadline) => now.after(deadline.held_since(now) / 2),
            None => now,
        }
    }

    fn observe(&self) -> Observations {
        // `covers` compares the addresses and the reserved file size (`room`), but not the steps.
        let is_record_outdated =
            self.machine.has_loaded() && !self.recorded.covers(&self.applied());
        Observations { is_record_outdated, ..self.host.observe() }
    }

    /// Returns what the runner's record file should currently contain, with `steps` left empty. The
    /// next runner uses that file to clean up after a crash.
    fn applied(&self) -> Applied {
        // If the runner is exiting and has removed all its addresses, nothing is left to clean up,
        // so list no addresses in the record file.
        let is_cleaned_up = self.machine.is_leaving() && self.host.addresses.is_empty();
        Applied {
            boot: self.recorded.boot.clone(),
            addresses: if is_cleaned_up { Vec::new() } else { self.host.addresses.to_record() },
            room: if self.machine.has_loaded() {
                Some(record_file::room_for(self.host.services()))
            } else {
                None
            },
            ..Applied::default()
        }
    }

    /// Tells the daemon what it would have to clean up if the runner died (the *holdings*).
    ///
    /// A restarted runner reuses the ids of running steps, so each id is first converted to a
    /// number that stays unique across restarts.
    fn report_holdings(&mut self, observed: &Observations) {
        let runner = self.host.steps.runner.as_ref().expect("only a trial has no `RunnerInfo`");
        let mut holdings = self.machine.holdings(observed);
        holdings.runs = holdings.runs.into_iter().map(|run| runner.number(RunId(run))).collect();
        self.link.set_holdings(holdings);
    }

    fn execute(&mut self, effects: Effects, now: Moment) {
        log_messages(&effects);

        self.host.steps.is_terminating = self.machine.is_leaving();
        self.host.execute(effects.steps, effects.services, now);
        self.host.addresses.advance(self.lifetime(), &self.recorded.addresses);

        match effects.file {
            Some(FileOrder::Load) => self.files.submit(FileJob::Load(self.in_force())),
            Some(FileOrder::Store(steps)) => {
                let applied = Applied { steps, ..self.applied() };
                // An address may be added to the machine only while the record file lists it, and
                // `self.recorded` is the in-memory copy of that file. The new file takes a while to
                // write. Drop the addresses that it omits from `self.recorded` right away, so that
                // none of them is added during the write.
                self.recorded.addresses.retain(|address| applied.addresses.contains(address));
                self.files.submit(FileJob::Store(applied));
            }
            None => {}
        }

        for order in effects.daemon {
            if let DaemonOrder::Report(report) = order {
                self.report(report);
            } else {
                self.link.execute(order);
            }
        }

        // If a new supervisor process was started for a step, make the daemon search for it. The
        // daemon has to know all supervisors that run under its lease.
        if std::mem::take(&mut self.host.has_new_supervisor) && self.machine.lease().is_some() {
            self.link.announce();
        }
    }

    /// Sends a report of the state machine to the daemon, together with the examiner's results.
    fn report(&mut self, report: RunnerReport) {
        let examination = Box::new(self.examination());
        let mut report = RunnerReport { examination, ..report };
        self.reported = Some(report.clone());
        // A defect, such as a missing program, is reported as an *obstacle*, which makes this node
        // unfit to be master. Skip that if this node is master already: it would have to step down,
        // and interrupt a service that is running fine.
        if self.machine.lease().is_none() {
            examiner::report_defects_as_obstacles(&mut report);
        }
        self.link.execute(DaemonOrder::Report(report));
    }

    /// Returns the examiner's results, with the defects of containers.
    fn examination(&self) -> RunnerExamination {
        let mut results = self.examiner.results();
        for (name, why) in self.host.container_defects() {
            if !self.machine.situation().stopped.contains(name) {
                let why = one_line(&why, examiner::TEXT_BYTES_MAX);
                results.defects.entry(name.clone()).or_insert(why);
            }
        }
        results
    }

    /// Sends the last report again if the examiner's results have changed since.
    fn report_examination(&mut self) {
        let results = self.examination();
        if let Some(report) = self.reported.take_if(|report| *report.examination != results) {
            self.report(report);
        }
    }

    /// Returns how long the addresses of services may stay on the machine if this process dies.
    ///
    /// Normally they may stay until the lease ends. That is `lease_tail_ms` after `latest_kill`,
    /// the deadline for killing the services.
    ///
    /// They get a fixed lifetime instead if there is no lease, or if `lease_tail_ms` is unset. The
    /// daemon leaves it unset when leases are too short to serve as address lifetimes.
    fn lifetime(&self) -> Lifetime {
        match (self.machine.lease(), self.machine.situation().lease_tail_ms) {
            (Some(lease), Some(tail)) => {
                Lifetime::Within(lease.latest_kill.after(Duration::from_millis(tail)))
            }
            (None, _) | (_, None) => Lifetime::Fixed,
        }
    }

    /// Returns the state against which reloaded service files are checked, or `None` before the
    /// first load.
    fn in_force(&self) -> Option<InForce> {
        self.machine.has_loaded().then(|| InForce {
            services: self.host.services().cloned().collect(),
            members: self.machine.situation().members.clone(),
            is_master: self.machine.lease().is_some(),
        })
    }

    /// Notifies the state machine if the connection to the daemon was lost. Also makes the runner
    /// exit if the daemon that started it is gone. Returns whether either has happened.
    fn note_disconnection(&mut self) -> bool {
        let is_lost = self.link.take_loss();
        // Decide whether to exit before `has_situation` is cleared below.
        let has_lost_working_daemon = is_lost && self.has_situation;
        let must_exit = !self.is_connected()
            && !self.machine.is_leaving()
            && self.is_orphan(has_lost_working_daemon);

        if is_lost {
            self.has_situation = false;
            self.reported = None;
            self.host.dismiss_prestarted();
            self.handle(Input::Disconnected);
        }
        if must_exit {
            self.handle(Input::Exit);
        }

        // A runner that is exiting does not reconnect.
        if !self.is_connected() && self.machine.is_leaving() {
            self.link.next_attempt = None;
        }

        is_lost || must_exit
    }

    /// Returns whether the connection for the daemon's orders is open.
    fn is_connected(&self) -> bool {
        self.link.orders.is_some()
    }

    /// Returns whether the daemon that started this runner is gone. The runner then exits instead
    /// of waiting for another daemon. Always false if the init system started the runner.
    ///
    /// The daemon counts as gone if an established connection to it was lost
    /// (`has_lost_working_daemon`), or if it is not the parent process any more.
    fn is_orphan(&self, has_lost_working_daemon: bool) -> bool {
        let Some(parent) = self.parent else { return false };
        has_lost_working_daemon || getppid() != Some(parent)
    }

    /// Starts, replaces or stops the `position` probe to match the loaded services, and sends its
    /// latest result to the daemon.
    fn report_position(&mut self) {
        // At most one service has a `position` command.
        let wanted = self
            .host
            .services()
            .find_map(|service| Some((&service.name, service.position.as_ref()?)));
        let running = self.position.as_ref().map(|probe| (&probe.service, &probe.definition));
        if running != wanted {
            let start = |(name, definition): (&String, &ServicePosition)| PositionProbe {
                service: name.clone(),
                definition: definition.clone(),
                thread: ProbeThread::position(name, definition, &self.host.probes),
            };
            self.position = wanted.map(start);
        }

        if let Some((began, result)) = self.position.as_ref().and_then(|probe| probe.thread.take())
        {
            let PrintedPosition { floor, last_write, .. } = result.clone().unwrap_or_default();
            let value = result.map(|printed| printed.value);
            self.link.send(&RunnerMessage::Position {
                began: began.into(),
                value,
                floor,
                last_write,
            });
        }
    }

    /// Waits for the next event or deadline, and handles the events that have arrived. A message
    /// about the lease only ends the wait; `settle` reads it afterwards.
    fn wait(&mut self) {
        self.arm_timers();
        let ready = self.await_events();

        if ready.has_order
            && let Some(order) = self.link.receive_order()
        {
            self.handle_order(order);
        }
        if ready.has_signals {
            self.read_signals();
        }
        if ready.is_woken {
            self.host.probes.waker.clear_wakeups();
            if let Some(result) = self.files.result() {
                self.take_result(result);
            }
        }
        if ready.has_network_events {
            self.host.addresses.read_events();
        }
    }

    /// Sets `alarm` to the earliest deadline of any kind, and `resume` to that of the lease.
    fn arm_timers(&mut self) {
        let now = clock::now();
        let wakes = [
            self.machine.next_wake(now),
            if self.machine.lease().is_none() { self.link.next_attempt } else { None },
            self.host.next_wake(),
            self.host.addresses.next_wake(now, self.lifetime()),
        ];
        let wake = wakes.into_iter().flatten().reduce(Moment::earliest);
        self.alarm.arm(wake.map(|wake| expiry_for(now, wake)));
        if let Some(deadline) = self.machine.lease_deadline(now) {
            self.resume.arm(expiry_for(now, deadline));
        }
    }

    /// Blocks until any source of events is ready. Reads none of them.
    fn await_events(&self) -> ReadySources {
        let lease = self.link.hold.as_ref().map(AsFd::as_fd);
        let orders = self.link.orders.as_ref().map(AsFd::as_fd);
        let signals = self.signals.as_fd();
        let waker = self.host.probes.waker.as_fd();
        let network = self.host.addresses.as_fd();

        let connections = lease.into_iter().chain(orders);
        let all = connections.chain([signals, waker, network, self.alarm.as_fd()]);
        let all = all.chain(self.host.channels());
        let mut polled: Vec<_> =
            all.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();

        // A failed poll, usually `EINTR`, only makes the next round start early.
        let _ = poll(&mut polled, None);

        let is_ready = |fd: BorrowedFd<'_>| {
            let entry = polled.iter().find(|entry| entry.as_fd().as_raw_fd() == fd.as_raw_fd());
            entry.is_some_and(|entry| !entry.revents().is_empty())
        };
        ReadySources {
            has_order: orders.is_some_and(is_ready),
            has_signals: is_ready(signals),
            is_woken: is_ready(waker),
            has_network_events: is_ready(network),
        }
    }

    fn handle(&mut self, input: Input) {
        self.machine.handle(input, clock::now());
    }

    fn handle_order(&mut self, order: RunnerOrder) {
        match order {
            RunnerOrder::Situation(new) => {
                // The daemon sends a `Situation` message to describe this node's role. `is_first`
                // is true for the first such message after the runner has connected to a daemon.
                let is_first = !self.has_situation;
                self.has_situation = true;
                self.host.probes.environment =
                    base_environment(&new.node, &new.cluster, &self.socket);
                self.host.addresses.set_reserved(reserved(&new.members, &self.gateways));
                self.examiner.follow(&new);
                if let Some(term) = new.candidacy
                    && self.link.is_registered
                    && self.machine.lease().is_none()
                {
                    self.host.prestart(term, clock::now());
                }
                self.handle(Input::Situation(new));

                // The new daemon does not know the result of the `position` command yet, so run the
                // command at once.
                if is_first && let Some(position) = &self.position {
                    position.thread.request();
                }

                // The runner has just connected to a daemon, which may have been restarted for an
                // upgrade. If the runner's executable has been replaced on disk, exit, so that the
                // init system starts the new version.
                let is_started_by_init = self.parent.is_none();
                if is_first && is_started_by_init && is_replaced() {
                    self.handle(Input::Exit);
                }
            }
            RunnerOrder::Sample => {
                if let Some(position) = &self.position {
                    position.thread.request();
                }
            }
            RunnerOrder::Restart(name) => self.handle(Input::Restart(name)),
            RunnerOrder::Proven { name, digest } => self.handle(Input::Proven { name, digest }),
            RunnerOrder::StopSteps(name) => self.handle(Input::StopSteps(name)),
            RunnerOrder::SendText { number, name } => {
                let text = match self.texts.get(&name) {
                    Some(text) if text.len() <= TEXT_KIB_MAX * 1024 => Ok(text.clone()),
                    Some(_) => Err(format!("the file is larger than {TEXT_KIB_MAX} KiB")),
                    None => Err("the service has no valid file".to_owned()),
                };
                self.link.send(&RunnerMessage::Text { number, text });
            }
            RunnerOrder::Programs { number, query, expires } => {
                let node = &self.machine.situation().node;
                let outcome = signalling::answer(&query, expires.into(), &self.host, node);
                self.link.send(&RunnerMessage::Programs { number, outcome });
            }
        }
    }

    fn read_signals(&mut self) {
        for signal in self.signals.take() {
            match signal {
                SIGHUP => self.handle(Input::Reload),
                SIGINT | SIGTERM => self.handle(Input::Exit),
                // SIGCHLD: kill and reap orphans, such as a background process that a probe has
                // left behind. The runner adopts the orphans of a probe only when the probe ends.
                _ => drop(self.host.steps.orphans.clear()),
            }
        }
    }

    /// Handles the result of a job of the file thread.
    fn take_result(&mut self, result: FileResult) {
        match result {
            FileResult::Stored(applied, outcome) => {
                if outcome.is_ok() {
                    self.recorded = applied;
                }
                self.handle(Input::Stored(outcome));
            }
            FileResult::Loaded { definitions, texts, gateways } => {
                let members = &self.machine.situation().members;
                self.host.addresses.set_reserved(reserved(members, &gateways));
                self.gateways = gateways;

                let definitions = definitions.map(|files| self.define(files, texts));
                self.handle(Input::Loaded(definitions));
                self.examiner.define(self.host.services().cloned().collect());
            }
        }
    }

    /// Applies the valid service files to the probes and addresses, and removes the services whose
    /// file is gone. Returns the definitions or errors for the state machine.
    fn define(&mut self, files: Definitions, mut texts: Texts) -> ServiceFiles {
        // Update the stored texts of the service files. If a new file is invalid, keep the text of
        // its previous version.
        texts.retain(|name, _| files.get(name).is_some_and(Result::is_ok));
        self.texts.retain(|name, _| files.contains_key(name));
        self.texts.append(&mut texts);

        let loaded: Vec<_> = self.host.services().map(|service| service.name.clone()).collect();
        for name in loaded.iter().filter(|name| !files.contains_key(*name)) {
            self.host.define(name, None);
        }

        let mut definitions = ServiceFiles::new();
        for (name, file) in files {
            match file {
                Ok(service) => {
                    let definition = host::definition(&service, &self.host.addresses);
                    self.host.define(&name, Some(service));
                    definitions.insert(name, Ok(definition));
                }
                // The new file is invalid. Do not call `host.define`, so that the previous
                // definition stays in effect.
                Err(why) => {
                    definitions.insert(name, Err(why));
                }
            }
        }

        definitions
    }
}

/// Returns the environment variables that all programs of services get.
fn base_environment(node: &str, cluster: &str, socket: &Path) -> Environment {
    let socket = std::path::absolute(socket).unwrap_or_else(|_| socket.to_owned());
    let own = [
        (environment::NODE, node.to_owned()),
        (environment::CLUSTER, cluster.to_owned()),
        (environment::SOCKET, socket.display().to_string()),
        (environment::VERSION, env!("CARGO_PKG_VERSION").to_owned()),
    ];
    environment::plain().into_iter().chain(own).map(|(name, value)| (name.into(), value)).collect()
}

/// Returns a function that builds the environment of a step: the base environment, plus the
/// service, the term and the master.
fn step_environment(socket: &Path) -> Box<EnvironmentOf> {
    let socket = socket.to_owned();
    Box::new(move |situation: &Situation, service: &str, RoleContext { term, master, .. }| {
        let address = situation.members.get(master).cloned().unwrap_or_default();
        let own = [
            (environment::SERVICE, service.to_owned()),
            (environment::CLUSTER_ID, situation.cluster_id.clone()),
            (environment::TERM, term.to_string()),
            (environment::MASTER, master.to_owned()),
            (environment::MASTER_ADDRESS, address),
        ];

        let mut all = base_environment(&situation.node, &situation.cluster, &socket);
        all.extend(own.map(|(name, value)| (name.to_owned(), value)));
        all
    })
}

fn wall_ms() -> u64 {
    clock::read().wall_ns / 1_000_000
}

fn log_messages(effects: &Effects) {
    effects.notes.iter().for_each(|message| log::info!("{message}"));
    effects.warnings.iter().for_each(|message| log::warn!("{message}"));
    effects.errors.iter().for_each(|message| repeated(Level::Error, message.clone()));
}

/// Returns whether the executable of this process has been replaced on disk, for example by an
/// upgrade (proc_pid_exe(5)).
fn is_replaced() -> bool {
    std::fs::read_link(helper::PROGRAM)
        .is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)"))
}

/// Returns the addresses that no service may use: those of the nodes and those of the gateways.
fn reserved(members: &BTreeMap<String, String>, gateways: &[Gateway]) -> Reserved {
    let mut nodes = Vec::new();
    for (name, address) in members {
        // Skip a node whose address is a host name, because its IP address is not known here.
        if let Ok(address) = address.parse::<SocketAddr>() {
            nodes.push((address.ip(), name.clone()));
        }
    }
    Reserved { nodes, gateways: gateways.to_vec() }
}
