//! The service runner, `quorate service-runner`: the process that reads the service files, and runs
//! what they describe. It is apart from the daemon because steps need root without a sandbox. It
//! holds the lease as `quorate run` does, and takes nothing from the daemon that it would execute.
//!
//! ```text
//! daemon ◄── link ──► runner ── host ──┬── addresses ── netlink
//!                     │    │           ├── step ── supervisor ── helper ── program, init
//!          state machine   files       └── probes
//! ```
//!
//! [`quorate_protocol::runner`] makes every decision. One thread passes it what has happened, and executes
//! what it returns. That thread relays the lease, so it leaves all that can take long to others: files,
//! probes, and the start of processes and threads.

mod link;
pub mod files;
pub(crate) mod record_file;
mod examination;
mod examiner;
mod outside_view;
mod host;
mod addresses;
mod launcher;
mod step;
mod probes;
pub mod helper;
pub(crate) mod each;
pub mod unit;
mod unit_check;
mod vip;
mod targets;
pub mod trial;

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use addresses::{Lifetime, Reserved};
use examination::InForce;
use examiner::Examiner;
use files::{Definitions, FileJob, FilePlaces, FileResult, FileThread, Texts};
use host::Host;
use link::DaemonLink;
use log::Level;
use probes::{ProbeHost, ProbeThread, Sample};
use quorate_config::settings::node::{LogFormat, NodeSettings};
use quorate_config::settings::paths::Paths;
use quorate_config::settings::service::{self as service_file, ServicePosition};
use quorate_config::wire::environment;
use quorate_config::wire::services::{RunnerMessage, RunnerOrder, RunnerReport, Situation};
use quorate_protocol::runner::effects::{
    DaemonOrder, Effects, FileOrder, Input, Observations, RunId, ServiceFiles,
};
use quorate_protocol::runner::machine::{EnvironmentOf, Machine, RoleContext};
use quorate_protocol::runner::record::{Environment, FoundRecord};
use quorate_protocol::types::Moment;
use quorate_supervisor::child_limits;
use quorate_supervisor::exec;
use quorate_supervisor::resume_timer::ResumeTimer;
use quorate_supervisor::signals::SignalFlags;
use quorate_system::routes::Gateway;
use quorate_system::thread::spawn;
use quorate_system::timer::{BootTimer, expiry_for};
use quorate_system::{clock, trusted_path};
use record_file::Applied;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, getppid, setpgid};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};
use step::RunnerPlace;

use crate::events::logger::{self, repeated};
use crate::reload::read_settings;

/// The name of this process on the command line.
pub const NAME: &str = "service-runner";
const FLUSH_WITHIN: Duration = Duration::from_millis(200);
/// The largest file for `service pull`. It fits into the buffer of the socket, so sending it does not
/// block the runner.
const TEXT_KIB_MAX: usize = 32;

/// Who has started the runner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartedBy {
    Init,
    /// The runner ends with that daemon.
    Daemon,
}

/// Runs until a signal ends it. `paths.state_dir` is the runner's own directory.
pub fn run(paths: &Paths, started_by: StartedBy) -> Result<(), String> {
    child_limits::run_ahead();
    child_limits::spare_from_oom_killer();
    let parent = if started_by == StartedBy::Daemon { getppid() } else { None };
    let settings = read_settings(&paths.config.path).map_err(|failure| failure.message)?;
    let writer =
        logger::start(&settings.id, settings.log.level, settings.log.format == LogFormat::Json);
    let _lock = lock(&paths.state_dir.path)?;
    let runner = writer.map_or(Ok(()), |it| spawn("log", move || it.run()).map(drop));
    let runner = runner.and_then(|()| Runner::open(paths, &settings, parent));
    let outcome =
        runner.map_err(|error| format!("the service runner cannot start: {error}"))?.run();
    logger::flush(FLUSH_WITHIN);
    outcome
}

/// Creates the directory, and waits until no other runner uses it.
fn lock(directory: &Path) -> Result<File, String> {
    let failed = |error: io::Error| format!("cannot use {}: {error}", directory.display());
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
    // The record in it names programs that are run.
    trusted_path::check_owners(directory).map_err(|why| why.to_string())?;
    let file = File::open(directory).map_err(failed)?;
    flock(&file, FlockOperation::LockExclusive).map_err(|error| failed(error.into()))?;
    Ok(file)
}

/// The environment of all programs of services.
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

/// Adds what only steps get.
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
    effects.warnings.iter().for_each(|message| log::warn!("{message}"));
    effects.errors.iter().for_each(|message| repeated(Level::Error, message.clone()));
}

/// Whether the file of this program has been replaced (proc_pid_exe(5)).
fn is_replaced() -> bool {
    std::fs::read_link(helper::PROGRAM)
        .is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)"))
}

/// The addresses that no service may take.
fn reserved(members: &BTreeMap<String, String>, gateways: &[Gateway]) -> Reserved {
    let member = |(name, address): (&String, &String)| {
        Some((address.parse::<SocketAddr>().ok()?.ip(), name.clone()))
    };
    Reserved { nodes: members.iter().filter_map(member).collect(), gateways: gateways.to_vec() }
}

struct Runner {
    machine: Machine,
    host: Host,
    link: DaemonLink,
    files: FileThread,
    examiner: Examiner,
    /// The state machine's last report to the present daemon, with the examination that went with it.
    reported: Option<RunnerReport>,
    /// The texts of the definitions in force.
    texts: Texts,
    /// What is surely in the record on disk, apart from the steps.
    recorded: Applied,
    socket: std::path::PathBuf,
    /// The daemon, if that has started this process.
    parent: Option<Pid>,
    /// Whether the present daemon has sent a situation.
    has_situation: bool,
    signals: SignalFlags,
    alarm: BootTimer,
    resume: ResumeTimer,
    gateways: Vec<Gateway>,
    position: Option<(String, ServicePosition, ProbeThread<Option<Sample>>)>,
}

impl Runner {
    fn open(paths: &Paths, settings: &NodeSettings, parent: Option<Pid>) -> io::Result<Self> {
        let signals = SignalFlags::signals(&[SIGCHLD, SIGHUP, SIGINT, SIGTERM])?;
        if exec::foreground().is_none() {
            setpgid(None, None)?;
        }
        let directory = std::path::absolute(&paths.state_dir.path)?;
        let (found, recorded) = match Applied::read(&directory) {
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
        let places = FilePlaces {
            services: std::path::absolute(service_file::directory(&paths.config.path))?,
            state: directory.clone(),
            node_has_position: settings.position.is_some(),
        };
        let probes = ProbeHost::new(settings)?;
        let waker = Arc::clone(&probes.waker);
        let socket = paths.socket.path.clone();
        let started = clock::now();
        let mut host = Host::open(Some(RunnerPlace { directory, socket, started }), probes)?;
        host.addresses.remove_recorded(&recorded.addresses)?;
        Ok(Self {
            machine: Machine::new(found, step_environment(&paths.socket.path)),
            host,
            link: DaemonLink::new(paths.socket.path.clone()),
            examiner: Examiner::start(places.clone(), Arc::clone(&waker))?,
            reported: None,
            files: FileThread::start(places, waker)?,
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

    fn run(mut self) -> Result<(), String> {
        loop {
            self.settle();
            if let Some(outcome) = self.machine.outcome() {
                return outcome.map_err(|why| format!("a step is not stopped: {why}"));
            }
            if self.machine.lease().is_none() {
                self.link.connect(clock::now());
            }
            self.report_position();
            self.report_examination();
            if !self.note_disconnection() {
                self.wait();
            }
        }
    }

    /// Runs the state machine until it has nothing more to order.
    fn settle(&mut self) {
        let mut observed = self.observe();
        let mut read_again = None;
        loop {
            // Each extension costs a round, so rounds that all read one might never end.
            if read_again.is_none_or(|at| clock::now().may_have_reached(at)) {
                read_again = Some(self.read_lease());
            }
            self.note_disconnection();
            let now = clock::now();
            let effects = self.machine.advance(&observed, now, wall_ms());
            let is_quiet = effects.is_empty();
            self.report_holdings(&observed);
            self.execute(effects, now);
            if std::mem::replace(&mut observed, self.observe()) == observed && is_quiet {
                return;
            }
        }
    }

    /// Reads every extension that has arrived, so that no round judges by an outdated one.
    /// Returns when half of the time that is left will have passed.
    fn read_lease(&mut self) -> Moment {
        while let Some(input) = self.link.receive_lease() {
            let is_extension = matches!(input, Input::Extended { .. });
            self.handle(input);
            if !is_extension {
                break;
            }
        }
        let now = clock::now();
        now.after(
            self.machine.lease_deadline(now).map_or(Duration::ZERO, |at| at.held_since(now) / 2),
        )
    }

    fn observe(&self) -> Observations {
        let is_record_outdated =
            self.machine.has_loaded() && !self.recorded.covers(&self.applied());
        Observations { is_record_outdated, ..self.host.observe() }
    }

    /// What the record has to contain, apart from the steps.
    fn applied(&self) -> Applied {
        let is_over = self.machine.is_leaving() && self.host.addresses.is_empty();
        Applied {
            boot: self.recorded.boot.clone(),
            addresses: if is_over { Vec::new() } else { self.host.addresses.to_record() },
            room: if self.machine.has_loaded() {
                Some(record_file::room_for(self.host.services()))
            } else {
                None
            },
            ..Applied::default()
        }
    }

    fn report_holdings(&mut self, observed: &Observations) {
        let runner = self.host.steps.runner.as_ref().expect("only a trial has no place");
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
                // What the new record lacks must not be added while that is being written.
                self.recorded.addresses.retain(|it| applied.addresses.contains(it));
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
        if std::mem::take(&mut self.host.has_new_supervisor) && self.machine.lease().is_some() {
            self.link.announce();
        }
    }

    /// Sends a report of the state machine, with the results of the examiner.
    fn report(&mut self, report: RunnerReport) {
        let mut report = RunnerReport { examination: Box::new(self.examiner.results()), ..report };
        self.reported = Some(report.clone());
        if self.machine.lease().is_none() {
            examiner::object_to_defects(&mut report);
        }
        self.link.execute(DaemonOrder::Report(report));
    }

    fn report_examination(&mut self) {
        let results = self.examiner.results();
        if let Some(report) = self.reported.take_if(|it| *it.examination != results) {
            self.report(report);
        }
    }

    fn lifetime(&self) -> Lifetime {
        match (self.machine.lease(), self.machine.situation().lease_tail_ms) {
            (Some(lease), Some(tail)) => {
                Lifetime::Within(lease.latest_kill.after(Duration::from_millis(tail)))
            }
            (None, _) | (_, None) => Lifetime::Fixed,
        }
    }

    fn in_force(&self) -> Option<InForce> {
        self.machine.has_loaded().then(|| InForce {
            services: self.host.services().cloned().collect(),
            members: self.machine.situation().members.clone(),
            is_master: self.machine.lease().is_some(),
        })
    }

    /// Tells the state machine that the daemon is gone. Returns whether that was news.
    fn note_disconnection(&mut self) -> bool {
        let is_lost = self.link.take_loss();
        let had_situation = is_lost && std::mem::take(&mut self.has_situation);
        let is_orphan = |parent| had_situation || getppid() != Some(parent);
        let must_exit = self.link.orders.is_none()
            && !self.machine.is_leaving()
            && self.parent.is_some_and(is_orphan);
        if is_lost {
            self.reported = None;
            self.handle(Input::Disconnected);
        }
        if must_exit {
            self.handle(Input::Exit);
        }
        if self.link.orders.is_none() && self.machine.is_leaving() {
            self.link.next_attempt = None;
        }
        is_lost || must_exit
    }

    fn report_position(&mut self) {
        let wanted = self.host.services().find_map(|it| Some((&it.name, it.position.as_ref()?)));
        if self.position.as_ref().map(|(name, position, _)| (name, position)) != wanted {
            let start = |(name, it): (&String, &ServicePosition)| {
                (name.clone(), it.clone(), ProbeThread::position(name, it, &self.host.probes))
            };
            self.position = wanted.map(start);
        }
        if let Some((began, value)) = self.position.as_ref().and_then(|it| it.2.take()) {
            self.link.send(&RunnerMessage::Position { began: began.into(), value });
        }
    }

    /// Waits for the next event or deadline, and reads what has arrived, apart from the lease.
    fn wait(&mut self) {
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
        let streams = [&self.link.hold, &self.link.orders]
            .map(|it| it.as_ref().map_or(self.alarm.as_fd(), AsFd::as_fd));
        let own = [
            self.signals.as_fd(),
            self.host.probes.waker.as_fd(),
            self.host.addresses.as_fd(),
            self.alarm.as_fd(),
        ];
        let all = streams.into_iter().chain(own).chain(self.host.channels());
        let mut all: Vec<_> = all.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        // A failure, mostly EINTR, only means that the next round is early.
        let _ = poll(&mut all, None);
        let [orders, signals, waker, network] =
            [1, 2, 3, 4].map(|at| !all[at].revents().is_empty());
        if orders && let Some(order) = self.link.receive_order() {
            self.handle_order(order);
        }
        if signals {
            self.read_signals();
        }
        if waker {
            self.host.probes.waker.clear_wakeups();
            self.files.result().into_iter().for_each(|result| self.take_result(result));
        }
        if network {
            self.host.addresses.read_events();
        }
    }

    fn handle(&mut self, input: Input) {
        self.machine.handle(input, clock::now());
    }

    fn handle_order(&mut self, order: RunnerOrder) {
        match order {
            RunnerOrder::Situation(new) => {
                let is_first = !std::mem::replace(&mut self.has_situation, true);
                self.host.probes.environment =
                    base_environment(&new.node, &new.cluster, &self.socket);
                self.host.addresses.set_reserved(reserved(&new.members, &self.gateways));
                self.examiner.follow(&new);
                self.handle(Input::Situation(new));
                if is_first && let Some(position) = &self.position {
                    position.2.request();
                }
                // After an upgrade, the init starts the new runner beside the new daemon.
                if is_first && self.parent.is_none() && is_replaced() {
                    self.handle(Input::Exit);
                }
            }
            RunnerOrder::Sample => self.position.iter().for_each(|it| it.2.request()),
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
        }
    }

    fn read_signals(&mut self) {
        for signal in self.signals.take() {
            match signal {
                SIGHUP => self.handle(Input::Reload),
                SIGINT | SIGTERM => self.handle(Input::Exit),
                // A probe may have left a daemon behind.
                _ => drop(self.host.steps.orphans.clear()),
            }
        }
    }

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
                let definitions = definitions.map(|it| self.define(it, texts));
                self.handle(Input::Loaded(definitions));
                self.examiner.define(self.host.services().cloned().collect());
            }
        }
    }

    /// Puts the valid files into force for probes and addresses, and returns what the state machine
    /// has to know of each file.
    fn define(&mut self, files: Definitions, mut texts: Texts) -> ServiceFiles {
        texts.retain(|name, _| files.get(name).is_some_and(Result::is_ok));
        self.texts.retain(|name, _| files.contains_key(name));
        self.texts.append(&mut texts);
        let known: Vec<_> = self.host.services().map(|it| it.name.clone()).collect();
        for name in known.iter().filter(|name| !files.contains_key(*name)) {
            self.host.define(name, None);
        }
        let mut definitions = ServiceFiles::new();
        for (name, file) in files {
            definitions.insert(
                name.clone(),
                file.as_ref()
                    .map(|it| host::definition(it, &self.host.addresses))
                    .map_err(Clone::clone),
            );
            file.into_iter().for_each(|service| self.host.define(&name, Some(service)));
        }
        definitions
    }
}
