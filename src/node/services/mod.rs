//! The daemon's part in services. It runs nothing of them: [`crate::runner`] does. It tells
//! the runner what the cluster looks like, passes its reports on to the election, and compares the
//! services of all nodes.

pub(crate) mod session;
mod orphans;
mod fitness;
mod findings;
mod evidence;
mod comparison;
pub mod order;
mod readings;
mod missing;
mod sharing;
mod older_nodes;
pub mod report;
mod child;
mod marker;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use child::RunnerChild;
use marker::CleanupMarker;
use orphans::Orphans;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::paths::Paths;
use quorate_config::settings::service;
use quorate_config::wire::markers::FILE_UNREAD;
use quorate_config::wire::peer_link::{PeerAnswer, PeerServiceRequest};
use quorate_config::wire::services::{
    LocalService, NodeServices, RunnerOrder, RunnerReport, SERVICE_RECORD, ServiceRecord,
    ServiceReport, ServiceState,
};
use quorate_protocol::durable::Document;
use quorate_protocol::runner::knowledge;
use quorate_protocol::types::Term;
use quorate_protocol::undo::UndoState;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};

use crate::core::driver::{CachedRecord, Driver, Notice, View};
use crate::extension::Extension;
use crate::health::fitness::NodeHealth;
use crate::peer_requests::PeerRequests;
use crate::runner::files;

/// How long the runner may take to start for the first service, and to read the files.
const RUNNER_WITHIN: Duration = Duration::from_secs(10);
/// The most orders that wait for the runner.
const ORDERS_MAX: usize = 64;
const NO_RUNNER: &str = "the service runner is not running";
const OLDER_RUNNER: &str = "the service runner is of an earlier release: restart quorate-services";

#[derive(Debug)]
pub struct Services {
    driver: Arc<Driver>,
    health: Arc<NodeHealth>,
    peers: Arc<PeerRequests>,
    extensions: Vec<Arc<dyn Extension>>,
    directory: PathBuf,
    has_own_position: bool,
    is_fenced: bool,
    marker: CleanupMarker,
    state: Mutex<State>,
    reported: Condvar,
    /// Counts the requests to the runner for a text. Locked before `state`, for a whole request.
    text_requests: Mutex<u64>,
    session_waker: Arc<Waker>,
    comparison_waker: Arc<Waker>,
    record: Mutex<CachedRecord<ServiceRecord>>,
    /// Locked before `state`, for a whole report to the master.
    reporting: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The names of the service files, for as long as no runner reports them.
    files: BTreeSet<String>,
    is_attached: bool,
    runner: Option<RunnerReport>,
    orphans: Orphans,
    reloads: u64,
    readings: readings::Readings,
    missing: missing::MissingServices,
    /// The services whose definition on this node is not the wanted one.
    outdated: BTreeSet<String>,
    /// The number of the last request for a sign of life, and when the answer is overdue.
    ping: (u64, Option<Deadline>),
    answers_current: evidence::AnswersCurrent,
    orders: Vec<RunnerOrder>,
    /// The runner's answer to the request for a text with this number.
    text: Option<(u64, Result<String, String>)>,
    /// Until then a runner that is starting is no objection: adding the first service must not move
    /// mastership.
    lenient_until: Option<Deadline>,
    /// Set while the node has had steps with a `stop`, its service files are gone, and no runner has
    /// reported since the start: the number of the last confirmation at that start.
    abandoned: Option<u64>,
}

impl State {
    /// The service whose definition `digest` a trial has run.
    fn tried(&self, name: &str, digest: &str) -> Result<&LocalService, &'static str> {
        let service = self.runner.as_ref().and_then(|it| it.services.get(name));
        let service = service.ok_or("the service runner does not report that service")?;
        let is_in_force = service.digest.as_deref() == Some(digest);
        is_in_force
            .then_some(service)
            .ok_or("the file that was tried is not in effect: reload quorate")
    }
}

impl Services {
    /// What the services count as until a runner reports (R134). The node has to know that before it
    /// sends anything. Without service files no runner may ever start, so an operator can confirm.
    pub(crate) fn first_report(paths: &Paths) -> UndoState {
        let names = files::names(&service::directory(&paths.config.path));
        if !names.is_ok_and(|it| it.is_empty()) {
            knowledge::before_first_report()
        } else if CleanupMarker::read(&paths.state_dir.path).is_set() {
            UndoState::Failed(Term(0))
        } else if RunnerChild::new(paths).has_record() {
            knowledge::before_first_report()
        } else {
            UndoState::Done
        }
    }

    /// Objects to this node as master if it has services, until their runner has reported.
    pub(crate) fn start(
        driver: &Arc<Driver>,
        health: &Arc<NodeHealth>,
        peers: &Arc<PeerRequests>,
        extensions: &[Arc<dyn Extension>],
        settings: &NodeSettings,
        paths: &Paths,
    ) -> io::Result<Arc<Self>> {
        let wakers = [Arc::new(Waker::new()?), Arc::new(Waker::new()?)];
        let [session_waker, comparison_waker] = wakers.clone();
        let services = Arc::new(Self {
            driver: Arc::clone(driver),
            health: Arc::clone(health),
            peers: Arc::clone(peers),
            extensions: extensions.to_vec(),
            directory: service::directory(&paths.config.path),
            has_own_position: settings.position.is_some(),
            is_fenced: settings.watchdog.is_some()
                || settings.hooks.as_ref().is_some_and(|it| it.fence.is_some()),
            marker: CleanupMarker::read(&paths.state_dir.path),
            state: Mutex::default(),
            reported: Condvar::new(),
            text_requests: Mutex::default(),
            session_waker,
            comparison_waker,
            record: Mutex::default(),
            reporting: Mutex::default(),
        });
        driver.subscribe(move |notice| {
            if matches!(
                notice,
                Notice::Committed(_)
                    | Notice::Events
                    | Notice::GateOpened
                    | Notice::Holders
                    | Notice::Jobs
                    | Notice::SharedFailures
            ) {
                wakers.iter().for_each(|waker| waker.wake());
            }
        });
        services.list_files();
        let child = RunnerChild::new(paths);
        let mut state = services.lock();
        state.abandoned =
            (services.marker.is_set() && state.files.is_empty()).then(|| driver.confirmation());
        drop(state);
        services.object();
        let answering = Arc::clone(&services);
        let watching = Arc::clone(&services);
        peers.register(move |peer, request, _| {
            Some((answering.answer_peer(peer.as_str(), request), Vec::new()))
        });
        spawn("services", move || comparison::run(&watching, child))?;
        Ok(services)
    }

    /// Has the runner read the files again. Returns the number of this request.
    pub(crate) fn reload(&self) -> u64 {
        let mut state = self.lock();
        if state.files.is_empty() && !state.is_attached {
            state.lenient_until = Some(Deadline::after(RUNNER_WITHIN));
        }
        state.reloads += 1;
        let number = state.reloads;
        drop(state);
        self.list_files();
        self.session_waker.wake();
        self.comparison_waker.wake();
        number
    }

    /// The same, and waits until that has had its effect.
    pub(crate) fn reload_and_wait(&self) -> Result<(), String> {
        let number = self.reload();
        let is_pending = |state: &mut State| {
            (state.is_attached || !state.files.is_empty())
                && state.runner.as_ref().and_then(|it| it.reloads) < Some(number)
        };
        let waited = self.reported.wait_timeout_while(self.lock(), RUNNER_WITHIN, is_pending);
        match waited.unwrap_or_else(PoisonError::into_inner) {
            (_, wait) if !wait.timed_out() => Ok(()),
            (state, _) if state.is_attached => {
                Err("the service runner has not read the files in time: read its log".into())
            }
            _ => Err(format!("{NO_RUNNER}: start the service quorate-services, or read its log")),
        }
    }

    /// Makes this node's file of the service `name` the wanted one. An operator has to be able to
    /// give up a definition whose only node is lost.
    pub(crate) fn choose(&self, name: &str) -> Result<(), String> {
        comparison::send_report(self, Some(name.to_owned()))
    }

    /// Has the master restart the service `name`.
    pub(crate) fn restart(&self, name: &str) -> Result<(), String> {
        self.ask_master(&PeerServiceRequest::RestartService(name.to_owned()))
    }

    /// Has the runner stop the steps of that definition, which a trial could not stop (R253).
    pub(crate) fn repeat_stop(&self, name: String, digest: &str) -> Result<(), String> {
        let mut state = self.lock();
        if state.tried(&name, digest)?.state == ServiceState::Running {
            return Err("this node runs the service".into());
        }
        if state.runner.as_ref().is_none_or(|it| it.holdings.is_none()) {
            return Err(OLDER_RUNNER.into());
        }
        self.order(&mut state, RunnerOrder::StopSteps(name))
    }

    /// Tells the runner that the steps of that definition have worked on this node, and waits until
    /// it holds no failure against the service.
    pub(crate) fn clear_failure(
        &self,
        name: &str,
        digest: String,
        worked_ms: u64,
    ) -> Result<(), String> {
        let reported = |state: &State| state.runner.as_ref()?.services.get(name).cloned();
        let mut state = self.lock();
        let service = state.tried(name, &digest)?;
        if service.last_failure.is_none() {
            return if service.has_failed_run { Err(OLDER_RUNNER.into()) } else { Ok(()) };
        }
        if service.trial_ms.is_some_and(|needed| worked_ms < needed) {
            return Err("the trial was too short to outlive it: repeat the command".into());
        }
        self.order(&mut state, RunnerOrder::Proven { name: name.to_owned(), digest })?;
        let is_pending = |it: &mut State| reported(it).is_none_or(|it| it.last_failure.is_some());
        let waited = self.reported.wait_timeout_while(state, RUNNER_WITHIN, is_pending);
        if waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
            return Err("the service runner still reports it: read its log".into());
        }
        Ok(())
    }

    /// The services of the cluster, for `status`.
    pub fn report(&self, view: &View) -> Vec<ServiceReport> {
        let own = self.own_services();
        let mut record = self.record_with(&own, &view.committed);
        record.nodes.insert(self.driver.name().to_string(), own);
        let stopped = &ClusterDocument::of(&view.committed).stopped_services;
        report::services(&record, view, stopped, &older_nodes::find(&view.connections))
    }

    fn order(&self, state: &mut State, order: RunnerOrder) -> Result<(), String> {
        if state.orders.len() >= ORDERS_MAX {
            return Err("the service runner is busy: try again".into());
        }
        state.orders.push(order);
        self.session_waker.wake();
        Ok(())
    }

    fn ask_master(&self, request: &PeerServiceRequest) -> Result<(), String> {
        let answer = self.peers.ask_master::<PeerAnswer>(request)?;
        if answer == PeerAnswer::Noted { Ok(()) } else { Err(answer.into_failure()) }
    }

    fn answer_peer(&self, peer: &str, request: PeerServiceRequest) -> PeerAnswer {
        let outcome = match request {
            PeerServiceRequest::Services(theirs) => {
                comparison::record(&self.driver, peer, theirs).map_err(|why| why.to_string())
            }
            PeerServiceRequest::RestartService(name) => self.restart_here(name),
            PeerServiceRequest::ServiceFiles(query) => {
                let answer = self.share(peer, query);
                return answer.map_or_else(PeerAnswer::Unavailable, PeerAnswer::ServiceFiles);
            }
        };
        outcome.map_or_else(PeerAnswer::Unavailable, |()| PeerAnswer::Noted)
    }

    fn restart_here(&self, name: String) -> Result<(), String> {
        let own = self.own_services();
        let node = self.driver.name();
        let committed = self.driver.committed();
        let is_stopped = ClusterDocument::of(&committed).stopped_services.contains(&name);
        let is_removed = self.record_in(&committed).removed().any(|it| *it == name);
        let mut state = self.lock();
        if own.term == 0 || state.orders.len() >= ORDERS_MAX {
            return Err(format!("{node} does not act as master now: try again"));
        }
        if is_stopped {
            return Err(format!("{name} is stopped: start it with quorate service start {name}"));
        }
        if is_removed || own.services.get(&name).is_none_or(|it| it.digest.is_none()) {
            return Err(format!(
                "the master, {node}, does not run that service: see `quorate service list`"
            ));
        }
        state.orders.push(RunnerOrder::Restart(name));
        self.session_waker.wake();
        Ok(())
    }

    fn own_services(&self) -> NodeServices {
        let term = self.acting_term();
        let has_own_position = self.has_own_position || self.health.freshness().is_pushed();
        let state = self.lock();
        let services = match state.runner.as_ref().filter(|it| it.reloads.is_some()) {
            Some(runner) => {
                let hindered = |(name, it): (&String, &LocalService)| {
                    (
                        name.clone(),
                        LocalService {
                            obstacle: it.obstacle.clone().or_else(|| runner.obstacle.clone()),
                            ..it.clone()
                        },
                    )
                };
                runner.services.iter().map(hindered).collect()
            }
            None => {
                let unknown =
                    LocalService { obstacle: Some(FILE_UNREAD.into()), ..LocalService::default() };
                state.files.iter().map(|name| (name.clone(), unknown.clone())).collect()
            }
        };
        NodeServices {
            term,
            services,
            is_fenced: self.is_fenced,
            found_at_start: state.readings.found_at_start.clone(),
            is_reloaded: state.readings.is_reloaded,
            chosen: None,
            position: state.runner.as_ref().and_then(|it| it.position.clone()),
            has_own_position,
        }
    }

    /// Zero unless this node acts as master.
    fn acting_term(&self) -> u64 {
        self.driver.serving(clock::now()).map_or(0, |(term, _)| term.0)
    }

    fn record_in(&self, document: &Document) -> ServiceRecord {
        lock(&self.record).read(document, SERVICE_RECORD).clone()
    }

    /// The record as it will be once the master has the report `own`.
    fn record_with(&self, own: &NodeServices, committed: &Document) -> ServiceRecord {
        let node = self.driver.name().as_str();
        let members = &committed.config.members;
        order::merged(self.record_in(committed), node, own, members)
    }

    /// The services that start on no node. A failover must not revive a removed one.
    fn stopped_or_removed(&self, committed: &Document) -> BTreeSet<String> {
        let mut all = ClusterDocument::of(committed).stopped_services.clone();
        all.extend(lock(&self.record).read(committed, SERVICE_RECORD).removed().cloned());
        all
    }

    /// Ends the wait for a runner that would have nothing to run, if an operator has confirmed.
    fn apply_confirmation(&self) {
        let confirmation = self.driver.confirmation();
        if self.lock().abandoned.take_if(|before| confirmation > *before).is_some() {
            self.marker.set(false);
            self.driver.set_service_undo(UndoState::Done);
        }
    }

    fn list_files(&self) {
        match files::names(&self.directory) {
            Ok(names) => self.lock().files = names,
            Err(error) => {
                log::error!("cannot list the services in {}: {error}", self.directory.display())
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}
