//! The daemon's side of service management. The services themselves are run by a separate process,
//! the service runner ([`quorate_runner`]).
//!
//! This module sends the cluster's state to the runner, passes the runner's reports on to the
//! election, and compares the services of all nodes.
//!
//! A service's *definition* is the content of its service file, and is identified by a digest. The
//! *service record* is replicated to all nodes. It lists each node's definitions, and the
//! definition that all nodes should have.

pub(crate) mod session;
mod orphans;
mod fitness;
mod findings;
mod starting;
mod evidence;
mod comparison;
mod changes;
pub mod order;
mod readings;
mod missing;
pub(crate) mod missing_address;
mod sharing;
mod signalling;
pub mod report;
pub(crate) mod child;
mod marker;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_protocol::durable::Document;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::runner::knowledge;
use quorate_protocol::runner::messages::MasterRun;
use quorate_protocol::types::Term;
use quorate_protocol::undo::UndoState;
use quorate_runner::files;
use quorate_runner::main_program::MainProgram;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::main_service::{self, COMMAND_LINE, MainDefinition};
use quorate_settings::node::NodeSettings;
use quorate_settings::paths::Paths;
use quorate_settings::service;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};
use quorate_system::trusted_path::UntrustedPath;
use quorate_wire::markers::FILE_UNREAD;
use quorate_wire::peer_link::{PeerAnswer, PeerServiceRequest};
use quorate_wire::service_programs::ProgramOutcome;
use quorate_wire::services::{
    LocalService, NodeServices, RunnerOrder, RunnerReport, SERVICE_RECORD, ServiceRecord,
    ServiceReport, ServiceState,
};

use crate::core::driver::{CachedRecord, Driver, Notice, View};
use crate::extension::Extension;
use crate::health::fitness::NodeHealth;
use crate::peer_requests::PeerRequests;
use child::RunnerChild;
use marker::CleanupMarker;
use orphans::Orphans;

/// How long the daemon waits for the service runner to start after the first service is added. The
/// same limit applies when it waits for the runner to read the service files.
const RUNNER_WITHIN: Duration = Duration::from_secs(10);
/// The maximum number of orders that can be queued for the service runner.
const ORDERS_MAX: usize = 64;
/// The value of `NodeServices::term` for a node that does not act as master.
const NOT_ACTING: u64 = 0;
const NO_RUNNER: &str = "the service runner is not running";
const HANGING_RUNNER: &str = "the service runner does not answer";
const INIT_RUNNER: &str = "a service runner that the init system starts cannot run the program \
    after `--`: add the program with `quorate service add` instead";

/// The daemon's handle for service management, which all of its threads share.
///
/// The lock order is `runner_requests`, `reporting` or `child`, then `state`, then the driver's lock. The
/// subscriber that `start` registers with the driver must therefore never lock `state`.
#[derive(Debug)]
pub struct Services {
    driver: Arc<Driver>,
    health: Arc<NodeHealth>,
    peers: Arc<PeerRequests>,
    extensions: Vec<Arc<dyn Extension>>,
    /// The directory of the service files.
    directory: PathBuf,
    /// The definition of the service `main`, if the command line has one.
    main: Option<MainDefinition>,
    child: Mutex<RunnerChild>,
    /// Whether node.yaml configures a `position` command.
    has_own_position: bool,
    /// Whether this node has a `fence` hook or a hardware watchdog.
    is_fenced: bool,
    marker: CleanupMarker,
    state: Mutex<State>,
    /// Notified when a message from the service runner has changed `state`.
    reported: Condvar,
    /// The number of requests for a file's text or about programs that were sent to the runner. This
    /// lock is held for a whole request, and is taken before `state`.
    runner_requests: Mutex<u64>,
    /// Wakes the thread that is connected to the service runner, when there is something to send.
    session_waker: Arc<Waker>,
    /// Wakes the thread that compares this node's services with the service record.
    comparison_waker: Arc<Waker>,
    /// The parsed service record of the committed cluster configuration.
    record: Mutex<CachedRecord<ServiceRecord>>,
    /// Serializes the reports to the master. This lock is held for a whole report, and is taken
    /// before `state`.
    reporting: Mutex<()>,
}

/// The daemon's knowledge of the service runner and of this node's services. The `session` module
/// lists the valid combinations of the fields that describe the runner.
///
/// | fields | written by |
/// |---|---|
/// | `files` | `list_files`: at startup, on a reload, and when a runner disconnects |
/// | `is_attached` | set by `attach`, cleared by `detach` (both in `session`) |
/// | `last_report`, `readings` | `replace_report`; `detach` clears `last_report` |
/// | `reloads` | `reload` |
/// | `is_shutting_down` | `end_runner` |
/// | `runner_grace_until` | set by `reload` and `attach`, cleared by `detach` |
/// | `missing`, `outdated`, `runner_refusal` | each round of the thread in `comparison` |
/// | `ping_number`, `ping_deadline` | `ping` in `findings` |
/// | `does_runner_hang` | set by `ping`, cleared by `apply_report` and `detach` |
/// | `orders` | filled by any thread; emptied by the session, which sends them, and by `detach` |
/// | `text_answer` | set by the session, taken by `text_in_force` in `sharing` |
/// | `program_outcome` | set by the session, taken by `ask_runner` in `signalling` |
/// | `abandoned_steps` | set by `start`, cleared by `apply_report` or `apply_confirmation` |
#[derive(Debug, Default)]
struct State {
    /// The names of the service files, and of the command line's service. They are used until a
    /// service runner reports the services.
    files: BTreeSet<String>,
    /// Why the daemon does not start the service runner, if the runner would refuse its directory.
    runner_refusal: Option<UntrustedPath>,
    /// Whether the daemon is about to exit, so that the end of the runner's session is expected.
    is_shutting_down: bool,
    /// Whether a service runner is connected.
    is_attached: bool,
    /// The latest report of the connected service runner. The report's `reloads` is `None` until
    /// that runner has read the service files. Afterwards it holds the number of the last reload
    /// that the runner has carried out.
    last_report: Option<RunnerReport>,
    /// The steps that a dead service runner has left running.
    orphans: Orphans,
    /// The number of reloads that have been requested.
    reloads: u64,
    /// Tracks for each service definition whether it was read at startup or during a reload.
    readings: readings::Readings,
    /// The services that the cluster runs, but for which this node has no file.
    missing: missing::MissingServices,
    /// The services whose definition on this node differs from the one that the cluster wants.
    outdated: BTreeSet<String>,
    /// The sequence number of the last ping to the service runner.
    ping_number: u64,
    /// The deadline for the service runner's answer to the last ping. `None` before the first ping.
    ping_deadline: Option<Deadline>,
    /// Whether the service runner has missed that deadline while this node was a follower, and has
    /// not reported since.
    does_runner_hang: bool,
    /// For each running service, when to start checking which machines on the network reply for the
    /// service's IP addresses.
    answers_current: evidence::AnswersCurrent,
    /// The orders that have not been sent to the service runner yet.
    orders: Vec<RunnerOrder>,
    /// The service runner's latest answer to a request for a file's text, with the number of that
    /// request.
    text_answer: Option<(u64, Result<String, String>)>,
    /// The same for a request about the programs of a service.
    program_outcome: Option<(u64, ProgramOutcome)>,
    /// Until this deadline, a service runner that is still starting does not make this node unfit
    /// to be master. Without this grace period, adding the first service would move mastership to
    /// another node.
    runner_grace_until: Option<Deadline>,
    /// `Some` while the steps of deleted services may still be running. The daemon assumes this if
    /// it starts with a cleanup pending, but finds no service files. The field is cleared when a
    /// runner reports, or when an operator runs `quorate fence-confirm`.
    ///
    /// The value is the sequence number of the last `fence-confirm` before startup, so that a new
    /// one can be recognized.
    abandoned_steps: Option<u64>,
}

impl State {
    /// Begins the runner's grace period if the first service may be about to be added. Either the
    /// reload or the runner that the init system starts for that service can arrive first.
    fn allow_first_runner_to_start(&mut self) {
        if self.files.is_empty() && !self.is_attached && self.abandoned_steps.is_none() {
            self.runner_grace_until = Some(Deadline::after(RUNNER_WITHIN));
        }
    }

    /// Returns the runner's report about the service `name`. Fails unless the runner has loaded the
    /// same version of the service file that `quorate service test` has tested, which `digest`
    /// identifies.
    fn tested_service(&self, name: &str, digest: &str) -> Result<&LocalService, &'static str> {
        let service = self.last_report.as_ref().and_then(|it| it.services.get(name));
        let service = service.ok_or("the service runner does not report that service")?;
        if service.digest.as_deref() != Some(digest) {
            return Err("the file that was tried is not in effect: reload quorate");
        }
        Ok(service)
    }
}

impl Services {
    /// Returns the cleanup state to assume for the services until a service runner has sent its
    /// first report (R134). The node needs this value before it sends any message.
    ///
    /// The result is `Failed` if a cleanup is pending although all service files have been deleted.
    /// Without service files, no runner may ever start and perform the cleanup. `Failed` lets an
    /// operator confirm it by hand.
    ///
    /// Otherwise the cleanup counts as pending (`before_first_report`) if there are service files,
    /// or if an earlier runner has left its record file. With neither, it counts as done.
    pub(crate) fn first_report(paths: &Paths, program: Option<&MainProgram>) -> UndoState {
        let names = files::names(&service::directory(&paths.config.path));
        // If the directory cannot be read, assume that it contains service files.
        let may_have_files = !names.is_ok_and(|it| it.is_empty());
        if may_have_files || program.is_some() {
            knowledge::before_first_report()
        } else if CleanupMarker::read(&paths.state_dir.path).is_set() {
            UndoState::Failed(Term(0))
        } else if RunnerChild::has_record(paths) {
            knowledge::before_first_report()
        } else {
            UndoState::Done
        }
    }

    /// Starts the daemon's service management. If this node has services, it counts as unfit to be
    /// master until the service runner has reported.
    pub(crate) fn start(
        driver: &Arc<Driver>,
        health: &Arc<NodeHealth>,
        peers: &Arc<PeerRequests>,
        extensions: &[Arc<dyn Extension>],
        settings: &NodeSettings,
        paths: &Paths,
        program: Option<MainProgram>,
    ) -> io::Result<Arc<Self>> {
        let session_waker = Arc::new(Waker::new()?);
        let comparison_waker = Arc::new(Waker::new()?);
        let wakers = [Arc::clone(&session_waker), Arc::clone(&comparison_waker)];
        let services = Arc::new(Self {
            driver: Arc::clone(driver),
            health: Arc::clone(health),
            peers: Arc::clone(peers),
            extensions: extensions.to_vec(),
            directory: service::directory(&paths.config.path),
            main: program.as_ref().map(|program| program.definition.clone()),
            child: Mutex::new(RunnerChild::new(paths, settings.shared_top(), program)),
            has_own_position: settings.position.is_some(),
            is_fenced: settings.watchdog.is_some()
                || settings.hooks.as_ref().is_some_and(|it| it.fence.is_some()),
            marker: CleanupMarker::read(&paths.state_dir.path),
            state: Mutex::default(),
            reported: Condvar::new(),
            runner_requests: Mutex::default(),
            session_waker,
            comparison_waker,
            record: Mutex::default(),
            reporting: Mutex::default(),
        });

        // When the cluster's state changes in a way that affects services, wake two threads: the
        // one that talks to the runner, and the one that compares this node's services with the
        // cluster's.
        driver.subscribe(move |notice| {
            if matches!(
                notice,
                Notice::Committed(_)
                    | Notice::Events
                    | Notice::GateOpened
                    | Notice::HolderRecord
                    | Notice::StopWaits
                    | Notice::SharedFailures
            ) {
                wakers.iter().for_each(|waker| waker.wake());
            }
        });

        services.list_files();

        // The marker file exists while services may have something set up on this machine. If the
        // marker exists but there are no service files, the files were deleted while their services
        // may still have been running. Store the number of the latest `quorate fence-confirm`, so
        // that a new one from an operator can be recognized.
        let mut state = services.lock();
        state.abandoned_steps = (services.marker.is_set() && state.files.is_empty())
            .then(|| driver.fence_confirm_number());

        // A restart is how the program of the command line is deployed, so it may have repaired the
        // program's last failure (R302).
        if services.main.is_some() {
            let name = main_service::NAME.to_owned();
            state.orders.push(RunnerOrder::Proven { name, digest: COMMAND_LINE.to_owned() });
        }
        drop(state);
        services.update_objections();

        let answering = Arc::clone(&services);
        let watching = Arc::clone(&services);
        peers.register(move |peer, request, _| {
            Some((answering.answer_peer(peer.as_str(), request), Vec::new()))
        });
        spawn("services", move || comparison::run(&watching))?;
        Ok(services)
    }

    /// Ends the service runner if the daemon has started it, and waits for at most `limit`.
    pub(crate) fn end_runner(&self, limit: Duration) {
        self.lock().is_shutting_down = true;
        lock(&self.child).end(limit);
    }

    /// Asks the service runner to read the service files again. Returns the sequence number of this
    /// request.
    pub(crate) fn reload(&self) -> u64 {
        let mut state = self.lock();
        state.allow_first_runner_to_start();
        state.reloads += 1;
        let number = state.reloads;
        drop(state);

        self.list_files();
        self.session_waker.wake();
        self.comparison_waker.wake();
        number
    }

    /// Asks the service runner to read the service files again, and waits until it has done so.
    pub(crate) fn reload_and_wait(&self) -> Result<(), String> {
        let number = self.reload();
        let is_pending = |state: &mut State| {
            let expects_runner = state.is_attached || !state.files.is_empty();
            let last_finished = state.last_report.as_ref().and_then(|it| it.reloads);
            expects_runner && last_finished.is_none_or(|finished| finished < number)
        };

        let waited = self.reported.wait_timeout_while(self.lock(), RUNNER_WITHIN, is_pending);
        let (state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        if !wait.timed_out() {
            Ok(())
        } else if state.is_attached {
            Err("the service runner has not read the files in time: read its log".into())
        } else if let Some(why) = &state.runner_refusal {
            Err(format!("the service runner cannot start: {why}"))
        } else {
            Err(format!("{NO_RUNNER}: {}", child::start_advice(self.driver.name())))
        }
    }

    /// Makes this node's version of the service file `name` the one that all nodes should have. An
    /// operator needs this if the version that the cluster expects existed only on a node that has
    /// been lost.
    pub(crate) fn choose(&self, name: &str) -> Result<(), String> {
        comparison::send_report(self, Some(name.to_owned()))
    }

    /// Asks the master to restart the service `name`.
    pub(crate) fn restart(&self, name: &str) -> Result<(), String> {
        self.ask_master(&PeerServiceRequest::RestartService(name.to_owned()))
    }

    /// Orders the service runner to stop the steps of the service `name`. `quorate service test`
    /// calls for this when it has started the service for a trial, and has failed to stop it again
    /// (R253). `digest` identifies the version of the service file that was tested.
    pub(crate) fn repeat_stop(&self, name: String, digest: &str) -> Result<(), String> {
        let mut state = self.lock();
        if state.tested_service(&name, digest)?.state == ServiceState::Running {
            return Err("this node runs the service".into());
        }

        self.order(&mut state, RunnerOrder::StopSteps(name))
    }

    /// Tells the service runner that the service `name` works again, and waits until the runner has
    /// cleared its last failure. The evidence is that `quorate service test` has run it on this
    /// node for `worked_ms`. `digest` identifies the version of the service file that was tested.
    pub(crate) fn clear_failure(
        &self,
        name: &str,
        digest: String,
        worked_ms: u64,
    ) -> Result<(), String> {
        let reported = |state: &State| state.last_report.as_ref()?.services.get(name).cloned();
        let mut state = self.lock();
        let service = state.tested_service(name, &digest)?;
        if service.last_failure.is_none() {
            return Ok(());
        }
        if service.trial_ms.is_some_and(|needed| worked_ms < needed) {
            return Err("the trial was too short to outlive it: repeat the command".into());
        }

        self.order(&mut state, RunnerOrder::Proven { name: name.to_owned(), digest })?;
        let is_pending = |it: &mut State| reported(it).is_none_or(|it| it.last_failure.is_some());
        let waited = self.reported.wait_timeout_while(state, RUNNER_WITHIN, is_pending);
        let (_state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        if wait.timed_out() {
            return Err("the service runner still reports it: read its log".into());
        }
        Ok(())
    }

    /// Returns the state of all services in the cluster, for `quorate status`.
    pub fn report(&self, view: &View) -> Vec<ServiceReport> {
        let own = self.own_services();
        let mut record = self.record_with(&own, &view.committed);
        record.nodes.insert(self.driver.name().to_string(), own);
        let stopped = &ClusterDocument::of(&view.committed).stopped_services;
        report::services(&record, view, stopped)
    }

    /// Queues `order` for the service runner.
    fn order(&self, state: &mut State, order: RunnerOrder) -> Result<(), String> {
        if state.orders.len() >= ORDERS_MAX {
            return Err("the service runner is busy: try again".into());
        }
        state.orders.push(order);
        self.session_waker.wake();
        Ok(())
    }

    /// Sends `request` to the master, and succeeds if the master accepts it.
    fn ask_master(&self, request: &PeerServiceRequest) -> Result<(), String> {
        let answer = self.peers.ask_master::<PeerAnswer>(request)?;
        if answer == PeerAnswer::Noted { Ok(()) } else { Err(answer.into_failure()) }
    }

    /// Handles a request about services from the node `peer`.
    fn answer_peer(&self, peer: &str, request: PeerServiceRequest) -> PeerAnswer {
        let outcome = match request {
            PeerServiceRequest::Services(theirs) => {
                comparison::record(&self.driver, peer, theirs).map_err(|why| why.to_string())
            }
            PeerServiceRequest::RestartService(name) => self.restart_here(name),
            PeerServiceRequest::ServicePrograms { query, author } => {
                return PeerAnswer::ServicePrograms(self.answer_programs(&query, &author));
            }
            PeerServiceRequest::ServiceFiles(query) => {
                let answer = self.share(peer, query);
                return answer.map_or_else(PeerAnswer::Unavailable, PeerAnswer::ServiceFiles);
            }
        };
        outcome.map_or_else(PeerAnswer::Unavailable, |()| PeerAnswer::Noted)
    }

    /// Orders the local service runner to restart the service `name`. Fails unless this node is the
    /// acting master.
    fn restart_here(&self, name: String) -> Result<(), String> {
        self.check_runs_here(&name)?;
        self.order(&mut self.lock(), RunnerOrder::Restart(name))
    }

    /// Fails unless this node is the acting master, and should be running the service `name`.
    fn check_runs_here(&self, name: &str) -> Result<(), String> {
        let own = self.own_services();
        let node = self.driver.name();
        let committed = self.driver.committed();
        let is_stopped = ClusterDocument::of(&committed).stopped_services.contains(name);
        let is_removed = self.record_in(&committed).removed().any(|it| it == name);

        if own.term == NOT_ACTING {
            return Err(format!("{node} does not act as master now: try again"));
        }
        if is_stopped {
            return Err(format!("{name} is stopped: start it with quorate service start {name}"));
        }
        if is_removed || own.services.get(name).is_none_or(|it| it.digest.is_none()) {
            return Err(format!(
                "the master, {node}, does not run that service: see `quorate service list`"
            ));
        }
        Ok(())
    }

    /// Returns this node's services in the form in which they are reported to the master.
    fn own_services(&self) -> NodeServices {
        let term = self.acting_term();
        let has_own_position = self.has_own_position || self.health.freshness().is_pushed();
        let may_lead = self.is_voter_or_joining();

        let state = self.lock();
        // Until a runner has read the service files, only their names are known.
        let mut services: BTreeMap<_, _> =
            match state.last_report.as_ref().filter(|it| it.reloads.is_some()) {
                Some(runner) => {
                    // An obstacle of the runner as a whole applies to each of its services.
                    let with_obstacle = |(name, service): (&String, &LocalService)| {
                        let obstacle = service.obstacle.clone().or_else(|| runner.obstacle.clone());
                        (name.clone(), LocalService { obstacle, ..service.clone() })
                    };
                    runner.services.iter().map(with_obstacle).collect()
                }
                None => {
                    let unknown = LocalService {
                        obstacle: Some(FILE_UNREAD.into()),
                        ..LocalService::default()
                    };
                    state.files.iter().map(|name| (name.clone(), unknown.clone())).collect()
                }
            };

        // All nodes may have the same command line, but only those of the voters keep its service in
        // the cluster (R302).
        if self.main.is_some() && !may_lead {
            services.remove(main_service::NAME);
        }

        NodeServices {
            term,
            services,
            is_fenced: self.is_fenced,
            found_at_start: state.readings.found_at_start.clone(),
            is_reloaded: state.readings.is_reloaded,
            chosen: None,
            position: state.last_report.as_ref().and_then(|it| it.position.clone()),
            has_own_position,
        }
    }

    /// Returns the term in which this node acts as master, or `NOT_ACTING`. A master whose planned
    /// stop is still waiting for jobs counts as acting here, because its services keep running.
    fn acting_term(&self) -> u64 {
        self.driver.serving(clock::now()).map_or(NOT_ACTING, |(term, _)| term.0)
    }

    /// Returns the service record that is replicated with `document`.
    fn record_in(&self, document: &Document) -> ServiceRecord {
        lock(&self.record).read(document, SERVICE_RECORD).clone()
    }

    /// Returns the service record as it will be once the master has merged this node's report
    /// `own`.
    fn record_with(&self, own: &NodeServices, committed: &Document) -> ServiceRecord {
        let node = self.driver.name().as_str();
        order::merged(self.record_in(committed), node, own, &committed.config)
    }

    /// Returns the addresses that `node` has reported for the service `main`, if it has that service.
    fn main_addresses_on(&self, node: &str, committed: &Document) -> Option<Vec<String>> {
        let mut record = lock(&self.record);
        let services = &record.read(committed, SERVICE_RECORD).nodes.get(node)?.services;
        Some(services.get(main_service::NAME)?.addresses.clone())
    }

    /// Returns the services that `master` has reported as running in `term`.
    fn runs_on(
        &self,
        master: &str,
        term: Term,
        committed: &Document,
    ) -> BTreeMap<String, MasterRun> {
        let mut record = lock(&self.record);
        match record.read(committed, SERVICE_RECORD).nodes.get(master) {
            Some(entry) if entry.term == term.0 => MasterRun::all(term.0, &entry.services),
            Some(_) | None => BTreeMap::new(),
        }
    }

    /// Returns the services that must not start on any node. Removed services are included so that
    /// a failover does not start them again.
    fn stopped_or_removed(&self, committed: &Document) -> BTreeSet<String> {
        let mut all = ClusterDocument::of(committed).stopped_services.clone();
        all.extend(lock(&self.record).read(committed, SERVICE_RECORD).removed().cloned());
        all
    }

    /// Handles a new `quorate fence-confirm`, with which an operator states that nothing is left
    /// running on this node. If the daemon was waiting for the cleanup of services whose files were
    /// deleted (`abandoned_steps`), marks that cleanup as done.
    fn apply_confirmation(&self) {
        let confirmation = self.driver.fence_confirm_number();
        if self.lock().abandoned_steps.take_if(|before| confirmation > *before).is_some() {
            self.marker.set(false);
            self.driver.set_service_undo(UndoState::Done);
        }
    }

    fn is_voter_or_joining(&self) -> bool {
        let committed = self.driver.committed();
        let name = self.driver.name();
        committed.config.members.find(name).is_some_and(|it| it.role == MemberRole::Voter)
            || ClusterDocument::of(&committed).pending.newcomers.iter().any(|it| it.id == *name)
    }

    /// Refreshes the list of service files. If the directory cannot be read, the old list is kept.
    fn list_files(&self) {
        let listed = files::names(&self.directory);
        let mut state = self.lock();
        match listed {
            Ok(names) => state.files = names,
            Err(error) => {
                log::error!("cannot list the services in {}: {error}", self.directory.display())
            }
        }
        if self.main.is_some() {
            state.files.insert(main_service::NAME.to_owned());
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}
