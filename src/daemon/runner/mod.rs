//! The service runner, `quorate service-runner`: the process that reads the service files, and runs
//! what they describe. It is apart from the daemon because steps need root without a sandbox. It
//! holds the lease as `quorate run` does, and takes nothing from the daemon that it would execute.
//!
//! ```text
//! daemon ◄── link ──► runner ──┬── addresses ── netlink
//!                       │      ├── service ── sequence ── step ── supervisor ── helper ── program, init
//!                     files    └── probes
//! ```
//!
//! One thread does everything that has a deadline. Each round reads what has happened, brings every
//! service one step closer to what is wanted, and then records and reports the result.

mod link;
pub mod files;
mod examination;
mod service;
mod addresses;
mod sequence;
mod step;
mod probes;
pub mod helper;
pub(crate) mod each;
pub mod unit;
mod vip;
pub mod trial;

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, getppid, setpgid};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};

use crate::compact::collect::CollectTree;
use crate::daemon::events::logger::{self, repeated};
use crate::daemon::monitor::probe::ProbeContext;
use crate::daemon::storage::config_files;
use crate::protocol::types::Moment;
use crate::settings::node::{self, LogFormat, NodeSettings};
use crate::settings::paths::Paths;
use crate::settings::service::{self as service_file, ServicePosition};
use crate::supervisor::child_limits::{self, ChildLimits};
use crate::supervisor::exec;
use crate::supervisor::process_tree::ProcessTree;
use crate::supervisor::resume_timer::ResumeTimer;
use crate::supervisor::signals::SignalFlags;
use crate::system::poll::Waker;
use crate::system::thread::spawn;
use crate::system::timer::{BootTimer, ring_at};
use crate::system::{clock, trusted_path};
use crate::wire::environment;
use crate::wire::run_session::RunWhile;
use crate::wire::services::{
    RunnerMessage, RunnerOrder, RunnerPhase, RunnerReport, RunnerUndo, Situation,
};
use addresses::{Addresses, Lifetime};
use examination::InForce;
use files::{Applied, Definitions, FileJob, FilePlaces, FileResult, FileThread};
use link::DaemonLink;
use probes::{ProbeHost, Prober, Sample};
use service::{Duty, Round, ServiceRun};
use step::{StepHost, StepRun};

/// The name of this process on the command line.
pub const NAME: &str = "service-runner";
/// What a planned stop may take beyond `stop` of the services: the stop by force.
const GRACE_EXTRA: Duration = Duration::from_secs(5);
const STORE_AGAIN: Duration = Duration::from_secs(1);
const FLUSH_WITHIN: Duration = Duration::from_millis(200);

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
    let parent = getppid().filter(|_| started_by == StartedBy::Daemon);
    let settings = node_settings(&paths.config.path)?;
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

fn node_settings(config: &Path) -> Result<NodeSettings, String> {
    let file = config.display().to_string();
    let text = config_files::read_if_there(config).map_err(|failure| failure.message)?;
    let text = text.ok_or_else(|| {
        format!("{file} does not exist: run `quorate init` or `quorate join` first")
    })?;
    node::parse(&text, &file)
        .map(|settings| settings.located_at(config))
        .map_err(|it| it.to_string())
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
fn base_environment(node: &str, cluster: &str, socket: &Path) -> Vec<(String, String)> {
    let socket = std::path::absolute(socket).unwrap_or_else(|_| socket.to_owned());
    let own = [
        (environment::NODE, node.to_owned()),
        (environment::CLUSTER, cluster.to_owned()),
        (environment::SOCKET, socket.display().to_string()),
        (environment::VERSION, env!("CARGO_PKG_VERSION").to_owned()),
    ];
    environment::plain().into_iter().chain(own).map(|(name, value)| (name.into(), value)).collect()
}

/// Whether the file of this program has been replaced (proc_pid_exe(5)).
fn is_replaced() -> bool {
    std::fs::read_link(helper::PROGRAM)
        .is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)"))
}

/// The addresses that no service may take, each with its owner.
fn reserved(members: &BTreeMap<String, String>, gateways: &[IpAddr]) -> Vec<(IpAddr, String)> {
    let member = |(name, address): (&String, &String)| {
        Some((address.parse::<SocketAddr>().ok()?.ip(), format!("the node {name}")))
    };
    members
        .iter()
        .filter_map(member)
        .chain(gateways.iter().map(|ip| (*ip, "a gateway".into())))
        .collect()
}

struct Runner {
    socket: std::path::PathBuf,
    /// The daemon, if that has started this process.
    parent: Option<Pid>,
    signals: SignalFlags,
    alarm: BootTimer,
    resume: ResumeTimer,
    link: DaemonLink,
    situation: Situation,
    has_situation: bool,
    files: FileThread,
    /// Whether the files have to be read, and the last request that has had its effect.
    must_load: bool,
    loaded: Option<u64>,
    new_definitions: Option<Definitions>,
    recorded: Applied,
    has_lost_record: bool,
    /// Why the record could not be written, and when that is tried again.
    store_failure: Option<(String, Moment)>,
    gateways: Vec<IpAddr>,
    addresses: Addresses,
    services: BTreeMap<String, ServiceRun>,
    position: Option<(String, ServicePosition, Prober<Option<Sample>>)>,
    steps: StepHost,
    probes: ProbeHost,
}

impl Runner {
    fn open(paths: &Paths, settings: &NodeSettings, parent: Option<Pid>) -> io::Result<Self> {
        let signals = SignalFlags::signals(&[SIGCHLD, SIGHUP, SIGINT, SIGTERM])?;
        if exec::foreground().is_none() {
            setpgid(None, None)?;
        }
        let (directory, waker) =
            (std::path::absolute(&paths.state_dir.path)?, Arc::new(Waker::new()?));
        let found = Applied::read(&directory).inspect_err(|error| {
            log::error!(
                "cannot read what an earlier service runner has applied: {error}; \
                stopping all steps"
            );
        });
        let has_lost_record = found.is_err();
        let recorded =
            found.unwrap_or_else(|_| Applied { boot: files::boot(), ..Applied::default() });
        let mut addresses = Addresses::open()?;
        addresses.remove_recorded(&recorded.addresses)?;
        let mut services = BTreeMap::new();
        for step in &recorded.steps {
            let name = &step.context.service;
            services
                .entry(name.clone())
                .or_insert_with(|| ServiceRun::new(name))
                .remains
                .add([step.clone()]);
        }
        let places = FilePlaces {
            services: std::path::absolute(service_file::directory(&paths.config.path))?,
            state: directory.clone(),
            node_has_position: settings.position.is_some(),
        };
        let context = Arc::new(ProbeContext::new(settings, ChildLimits::default()));
        Ok(Self {
            socket: paths.socket.path.clone(),
            parent,
            signals,
            alarm: BootTimer::new()?,
            resume: ResumeTimer::new(),
            link: DaemonLink::new(paths.socket.path.clone()),
            situation: Situation::default(),
            has_situation: false,
            files: FileThread::start(places, Arc::clone(&waker))?,
            must_load: false,
            loaded: None,
            new_definitions: None,
            recorded,
            has_lost_record,
            store_failure: None,
            gateways: Vec::new(),
            addresses,
            services,
            position: None,
            steps: StepHost {
                directory: Some(directory),
                orphans: ProcessTree::of_strangers()?,
                is_terminating: false,
            },
            probes: ProbeHost { context, waker, environment: Vec::new() },
        })
    }

    fn run(mut self) -> Result<(), String> {
        loop {
            while self.advance() {}
            self.keep_position();
            self.keep_files();
            let undo = self.undo();
            self.keep_link(undo);
            let is_idle =
                self.link.lease.is_none() && self.services.values().all(ServiceRun::is_idle);
            if self.steps.is_terminating && is_idle && !self.files.is_busy {
                let left = self.services.values().find_map(|it| it.remains.failure.as_ref());
                return left.map_or(Ok(()), |why| Err(format!("a step is not stopped: {why}")));
            }
            self.wait();
        }
    }

    /// One round for all services. Returns whether another one is due at once.
    fn advance(&mut self) -> bool {
        let (now, lease, lifetime) = (clock::now(), self.link.lease, self.lifetime());
        let situation = &self.situation;
        let duty = match (lease, &situation.follows) {
            _ if self.steps.is_terminating => None,
            (Some(lease), _) if lease.is_ending || now.may_have_reached(lease.limits.until) => None,
            (Some(lease), _) => {
                Some(Duty { role: RunWhile::Master, term: lease.term, master: &situation.node })
            }
            (None, Some((term, master))) if self.link.hold.is_some() => {
                Some(Duty { role: RunWhile::Backup, term: *term, master })
            }
            (None, _) => None,
        };
        let round = Round {
            now,
            duty,
            lease: lease.map(|lease| lease.limits),
            situation,
            recorded: &self.recorded.steps,
            has_lost_record: self.has_lost_record,
            steps: &self.steps,
            probes: &self.probes,
        };
        if let Some(definitions) = self.new_definitions.take() {
            define(&mut self.services, definitions, &round);
            self.has_lost_record = false;
        }
        self.services.values_mut().for_each(|it| it.stop_unwanted(&round, &mut self.addresses));
        self.addresses.advance(lifetime, &self.recorded.addresses);
        let mut has_started = false;
        for service in self.services.values_mut() {
            has_started |= service.start_wanted(&round, &self.addresses);
        }
        self.services.retain(|_, service| !service.is_gone());
        if has_started && lease.is_some() {
            self.link.note_new_supervisor();
        }
        has_started
    }

    fn lifetime(&self) -> Lifetime {
        let within = |(lease, tail): (link::Lease, u64)| {
            Lifetime::Within(lease.latest_kill.after(Duration::from_millis(tail)))
        };
        self.link.lease.zip(self.situation.lease_tail_ms).map_or(Lifetime::Fixed, within)
    }

    fn keep_position(&mut self) {
        let wanted = self
            .services
            .iter()
            .find_map(|(name, it)| Some((name, it.definition.as_ref()?.position.as_ref()?)));
        if self.position.as_ref().map(|(name, position, _)| (name, position)) != wanted {
            let start = |(name, it): (&String, &ServicePosition)| {
                (name.clone(), it.clone(), Prober::position(name, it, &self.probes))
            };
            self.position = wanted.map(start);
        }
    }

    fn keep_files(&mut self) {
        let is_paused =
            self.store_failure.as_ref().is_some_and(|it| !clock::now().may_have_reached(it.1));
        if self.files.is_busy {
            return;
        }
        let steps = self.services.values().flat_map(ServiceRun::to_record);
        let is_over = self.steps.is_terminating && self.addresses.is_empty();
        let addresses = if is_over { Vec::new() } else { self.addresses.to_record() };
        if addresses == self.recorded.addresses && steps.clone().eq(&self.recorded.steps) {
            self.store_failure = None;
        } else if !is_paused {
            let applied = Applied {
                boot: self.recorded.boot.clone(),
                addresses,
                steps: steps.cloned().collect(),
            };
            // What the new record lacks must not be applied while that is being written.
            self.recorded.addresses.retain(|it| applied.addresses.contains(it));
            self.recorded.steps.retain(|it| applied.steps.contains(it));
            return self.files.submit(FileJob::Store(applied));
        }
        if std::mem::take(&mut self.must_load) {
            let in_force = self.loaded.map(|_| InForce {
                services: self.services.values().filter_map(|it| it.definition.clone()).collect(),
                members: self.situation.members.clone(),
                is_master: self.link.lease.is_some(),
            });
            self.files.submit(FileJob::Load(self.situation.reloads, in_force));
        }
    }

    fn undo(&self) -> RunnerUndo {
        let term_of = |service: &ServiceRun| {
            service
                .to_record()
                .find(|it| it.context.role == RunWhile::Master)
                .map(|it| it.context.term)
        };
        let failed =
            self.services.values().filter(|it| it.remains.failure.is_some()).find_map(term_of);
        let permanent =
            self.addresses.has_permanent().then(|| self.link.lease.map_or(0, |it| it.term));
        let pending = self.services.values().filter_map(term_of).max().or(permanent);
        failed.map(RunnerUndo::Failed).or(pending.map(RunnerUndo::Pending)).unwrap_or_default()
    }

    /// Reports the state, and asks for the lease or gives it up once the daemon knows that state.
    fn keep_link(&mut self, undo: RunnerUndo) {
        let now = clock::now();
        if self.link.orders.is_none() {
            self.steps.is_terminating |=
                self.parent.is_some_and(|it| self.has_situation || getppid() != Some(it));
            self.has_situation = false;
            if self.steps.is_terminating {
                self.link.next_attempt = None;
            }
        }
        let is_noted = !self.has_situation || self.situation.undo == undo;
        if self.link.lease.is_some_and(|lease| {
            self.may_end(lease, now) && (is_noted || now.may_have_reached(lease.limits.kill))
        }) {
            self.link.end_lease();
        }
        self.link.connect(now);
        let is_settled = self.has_situation
            && self.loaded.is_some()
            && self.services.values().all(|it| it.remains.is_idle() && it.knows_health());
        if is_settled && is_noted && !self.files.is_busy && !self.steps.is_terminating {
            self.link.begin_to_hold();
        }
        self.link.announce_grace(self.grace());
        let report = self.report(undo);
        self.link.report(report);
        if let Some((began, value)) = self.position.as_ref().and_then(|it| it.2.take()) {
            self.link.send(&RunnerMessage::Position { began: began.into(), value });
        }
    }

    fn may_end(&self, lease: link::Lease, now: Moment) -> bool {
        let is_lost = now.may_have_reached(lease.limits.until);
        let is_done =
            |it: &ServiceRun| it.master_sequence().is_none() && (is_lost || it.remains.is_idle());
        (lease.is_ending || self.steps.is_terminating)
            && self.addresses.is_empty()
            && self.services.values().all(is_done)
    }

    /// How long a planned stop of all services may take.
    fn grace(&self) -> Option<Duration> {
        let of = |service: &ServiceRun| {
            let running = service.master_sequence().filter(|it| !it.runs().is_empty());
            let running = running.map(|it| Duration::from_millis(it.context.stop_ms));
            running
                .max(service.definition.as_ref().filter(|it| !it.run.is_empty()).map(|it| it.stop))
        };
        self.services.values().filter_map(of).max().map(|stop| stop + GRACE_EXTRA)
    }

    fn report(&mut self, undo: RunnerUndo) -> RunnerReport {
        let obstacle = if self.steps.is_terminating {
            Some("the service runner is stopping".to_owned())
        } else if self.link.hold.is_none() {
            Some("the service runner is starting".to_owned())
        } else if self.link.lease.is_none()
            && undo != RunnerUndo::Done
            && undo != RunnerUndo::Pending(0)
        {
            Some("a step of the last mastership is not stopped yet".to_owned())
        } else {
            self.store_failure.as_ref().map(|it| it.0.clone())
        };
        let services =
            self.services.iter_mut().map(|(name, it)| (name.clone(), it.report(&self.addresses)));
        let position = self.position.as_ref().map(|it| it.0.clone());
        let phase = match (self.steps.is_terminating, &self.link.hold) {
            (true, _) => RunnerPhase::Leaving,
            (false, None) => RunnerPhase::Starting,
            (false, Some(_)) => RunnerPhase::Ready,
        };
        RunnerReport {
            phase,
            services: services.collect_tree(),
            obstacle,
            undo,
            position,
            reloads: self.loaded,
        }
    }

    /// Waits for the next event or deadline, and reads what has arrived.
    fn wait(&mut self) {
        let now = clock::now();
        let limits = self.link.lease.map(|lease| lease.limits);
        let deadline = limits
            .and_then(|it| [it.until, it.kill].into_iter().find(|at| !now.may_have_reached(*at)));
        let attempt = self.link.next_attempt.filter(|_| limits.is_none());
        let store =
            self.store_failure.as_ref().map(|it| it.1).filter(|at| !now.may_have_reached(*at));
        let own = [deadline, attempt, store, self.addresses.next_wake(now, self.lifetime())];
        let wakes = self.services.values().map(|service| service.next_wake(now)).chain(own);
        self.alarm.arm(wakes.flatten().reduce(Moment::earliest).map(|wake| ring_at(now, wake)));
        if let Some(deadline) = deadline {
            self.resume.arm(ring_at(now, deadline));
        }
        let streams = [&self.link.hold, &self.link.orders]
            .map(|it| it.as_ref().map_or(self.alarm.as_fd(), AsFd::as_fd));
        let own = [
            self.signals.as_fd(),
            self.probes.waker.as_fd(),
            self.addresses.as_fd(),
            self.alarm.as_fd(),
        ];
        let supervisors =
            self.services.values().flat_map(ServiceRun::runs).filter_map(StepRun::channel);
        let all = streams.into_iter().chain(own).chain(supervisors);
        let mut all: Vec<_> = all.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        // A failure, mostly EINTR, only means that the next round is early.
        let _ = poll(&mut all, None);
        let [lease, orders, signals, waker, network] =
            [0, 1, 2, 3, 4].map(|at| !all[at].revents().is_empty());
        if orders && let Some(order) = self.link.receive_order() {
            self.obey(order);
        }
        if lease {
            self.link.receive_lease();
        }
        if signals {
            self.read_signals();
        }
        if waker {
            self.probes.waker.clear_wakeups();
            self.files.result().into_iter().for_each(|result| self.take_result(result));
        }
        if network {
            self.addresses.read_events();
        }
    }

    fn obey(&mut self, order: RunnerOrder) {
        match order {
            RunnerOrder::Situation(new) => {
                let is_first = !std::mem::replace(&mut self.has_situation, true);
                // After an upgrade, the init starts the new runner beside the new daemon.
                self.steps.is_terminating |= is_first && self.parent.is_none() && is_replaced();
                self.must_load |= is_first || new.reloads != self.situation.reloads;
                self.probes.environment = base_environment(&new.node, &new.cluster, &self.socket);
                self.addresses.set_reserved(reserved(&new.members, &self.gateways));
                self.situation = new;
                self.position.iter().filter(|_| is_first).for_each(|it| it.2.request());
            }
            RunnerOrder::Sample => self.position.iter().for_each(|it| it.2.request()),
            RunnerOrder::Restart(name) => {
                self.services.get_mut(&name).into_iter().for_each(|it| it.restart(clock::now()))
            }
        }
    }

    fn read_signals(&mut self) {
        for signal in self.signals.take() {
            match signal {
                SIGHUP => self.must_load |= self.has_situation,
                SIGINT | SIGTERM => self.steps.is_terminating = true,
                // A probe may have left a daemon behind.
                _ => drop(self.steps.orphans.clear()),
            }
        }
    }

    fn take_result(&mut self, result: FileResult) {
        match result {
            FileResult::Stored(applied, Ok(())) => {
                (self.recorded, self.store_failure) = (applied, None)
            }
            FileResult::Stored(_, Err(error)) => {
                let why = format!(
                    "cannot write {} in the service runner's directory: {error}",
                    files::RECORD_FILE
                );
                repeated(Level::Error, format!("{why}; nothing new is started"));
                self.store_failure = Some((why, clock::now().after(STORE_AGAIN)));
            }
            FileResult::Loaded { request, definitions, gateways } => {
                self.addresses.set_reserved(reserved(&self.situation.members, &gateways));
                let is_reload = self.loaded.replace(request).is_some();
                self.gateways = gateways;
                let definitions = definitions.unwrap_or_else(|why| {
                    log::error!("{why}; the services stay as they are");
                    self.services.keys().map(|name| (name.clone(), Err(why.clone()))).collect_tree()
                });
                for name in definitions.keys() {
                    self.services.entry(name.clone()).or_insert_with(|| {
                        if is_reload { ServiceRun::added(name) } else { ServiceRun::new(name) }
                    });
                }
                self.new_definitions = Some(definitions);
            }
        }
    }
}

/// A file with a mistake leaves its service as it is.
fn define(
    services: &mut BTreeMap<String, ServiceRun>,
    mut definitions: Definitions,
    round: &Round<'_>,
) {
    for (name, service) in services {
        match definitions.remove(name).transpose() {
            Ok(definition) => {
                service.mistake = None;
                service.define(definition.map(Arc::new), round);
            }
            Err(mistake) => service.mistake = Some(mistake),
        }
    }
}
