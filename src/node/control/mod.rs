//! The control socket's protocol: serves local clients on the unix socket. Frame lengths are
//! checked, each client has deadlines, and their number is limited (H43, H44).

pub(crate) mod assessor;
pub(crate) mod client_limit;
pub mod doctor;
pub mod operators;
pub mod permissions;
mod jobs;
mod own_findings;
mod records;
pub mod report;
pub mod socket;
pub mod time_of_day;

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use quorate_config::assessment;
use quorate_config::settings::{cluster, masks};
use quorate_config::wire::codec::quoted;
use quorate_config::wire::control::{
    ErrorReport, FactsReport, KeyReport, Request, Response, StatusReport,
};
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_config::wire::run_session::RunWhile;
use quorate_config::wire::services::{FileQuery, ServiceRequest};
use quorate_config::wire::words::HandoverOutcome;
use quorate_protocol::durable::Byline;
use quorate_protocol::effects::{ClientRequest, StepDownReason};
use quorate_protocol::status::MasterSource;
use quorate_protocol::types::{Moment, NodeId};
use quorate_system::clock::{self, pause};
use quorate_system::peer_credentials::Credentials;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use quorate_system::time_zone;

use crate::control::client_limit::{ClientLimit, ClientSlot};
use crate::control::doctor::DoctorFacts;
use crate::control::operators::RemoteCaller;
use crate::control::own_findings::Examination;
use crate::control::report::StatusInputs;
use crate::control::socket::ControlSocket;
use crate::core::driver::{Driver, View};
use crate::core::lease_holders::HOLDERS_MAX;
use crate::documents::voter_support;
use crate::events::logger::repeated;
use crate::extension::Extension;
use crate::health::fitness::NodeHealth;
use crate::membership::author;
use crate::membership::joining_members;
use crate::membership::key_rotation::KeyRotation;
use crate::network::keys::KeyError;
use crate::peer_requests::PeerRequests;
use crate::rate_limit::LogThrottle;
use crate::services::Services;
use crate::services::session::is_privileged;
use crate::workload::backup_session::BackupSession;
use crate::workload::connection::{Limited, refuse_client, send};
use crate::workload::master_session::MasterSession;

/// The pause after the system refused a connection, mostly for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The interval between checks whether a new master's heartbeat has arrived.
const HEARTBEAT_POLL: Duration = Duration::from_millis(5);
/// No step-down keeps a node from becoming master for longer than a year, whatever was requested.
const HOLD_OFF_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);

const NOT_ADMITTED: &str = "only root and the daemon's user may use this socket";

/// Everything that a client's thread needs.
#[derive(Debug)]
pub struct Control {
    driver: Arc<Driver>,
    fitness: Arc<NodeHealth>,
    peers: Arc<PeerRequests>,
    extensions: Vec<Arc<dyn Extension>>,
    started: Moment,
    state_dir: PathBuf,
    /// The path of node.yaml.
    config: Option<PathBuf>,
    doctor_facts: DoctorFacts,
    rotation: Option<Arc<KeyRotation>>,
    services: Option<Arc<Services>>,
    client_limit: Arc<ClientLimit>,
    lines: LogThrottle<IpAddr>,
    needs_restart: Mutex<Vec<&'static str>>,
    examination: Mutex<Examination>,
    clocks: Mutex<time_of_day::ClockComparison>,
}

impl Control {
    /// Serves `driver` and its `fitness`. The daemon started at `started` and keeps its history in
    /// `state_dir`; `doctor_facts` has the facts for `quorate doctor`.
    pub fn new(
        driver: Arc<Driver>,
        fitness: Arc<NodeHealth>,
        peers: Arc<PeerRequests>,
        started: Moment,
        state_dir: PathBuf,
        doctor_facts: DoctorFacts,
    ) -> Self {
        jobs::register(&driver, &peers);
        let lines = LogThrottle::about_strangers();
        let client_limit = Arc::default();
        let rotation = None;
        Self {
            driver,
            fitness,
            peers,
            extensions: Vec::new(),
            started,
            state_dir,
            doctor_facts,
            rotation,
            services: None,
            config: None,
            client_limit,
            lines,
            needs_restart: Mutex::default(),
            examination: Mutex::default(),
            clocks: Mutex::default(),
        }
    }

    /// The same, with a key rotation that clients can ask about.
    pub fn with_key(self, rotation: &Arc<KeyRotation>) -> Self {
        Self { rotation: Some(Arc::clone(rotation)), ..self }
    }

    /// The same, with a node.yaml that is examined for mistakes.
    pub(crate) fn with_config(self, path: PathBuf) -> Self {
        Self { config: Some(path), ..self }
    }

    /// The same, with the services of this node.
    pub(crate) fn with_services(self, services: &Arc<Services>) -> Self {
        Self { services: Some(Arc::clone(services)), ..self }
    }

    /// The same, with the extensions of this build.
    pub(crate) fn with_extensions(self, extensions: Vec<Arc<dyn Extension>>) -> Self {
        Self { extensions, ..self }
    }

    /// Sets the keys of node.yaml that were changed and take effect only at the next start.
    pub(crate) fn set_needs_restart(&self, keys: Vec<&'static str>) {
        *lock(&self.needs_restart) = keys;
    }

    /// Accepts connections, each of which gets a thread; never returns.
    pub fn run(self: &Arc<Self>, socket: &ControlSocket) {
        loop {
            match socket.accept() {
                Ok(Some(stream)) => self.accept_client(socket, stream),
                Ok(None) => {}
                Err(error) => {
                    self.log_failure(&error);
                    pause(ACCEPT_PAUSE);
                }
            }
        }
    }

    /// Logs one line for many failures, since a connection that was not accepted is still there at
    /// the next attempt.
    fn log_failure(&self, error: &io::Error) {
        if let Some(suppressed) = self.lines.admit(IpAddr::V4(Ipv4Addr::LOCALHOST)) {
            log::warn!(
                "cannot accept a control connection: {error} ({suppressed} more suppressed)"
            );
        }
    }

    /// The full status, as `quorate status` shows it.
    pub fn status(&self) -> StatusReport {
        self.status_of(&self.driver.view())
    }

    /// The same at the moment of `view`.
    pub(crate) fn status_of(&self, view: &View) -> StatusReport {
        self.assessed_status(view).0
    }

    /// The same, with the obstacles that the extensions have found in the cluster.
    fn assessed_status(&self, view: &View) -> (StatusReport, Vec<ObstacleReport>) {
        let mut status = self.plain_status(view);
        let obstacles: Vec<_> =
            self.extensions.iter().flat_map(|it| it.extend_status(&mut status)).collect();
        let mut own = self.self_report(view, &status);
        // The peers see the checks, so they do not get this finding.
        own.findings.extend(self.unseen_checks());
        let reports = self.self_reports(own);
        assessment::assess(&mut status, &reports, &obstacles);
        (status, obstacles)
    }

    /// The status without checks and findings.
    fn plain_status(&self, view: &View) -> StatusReport {
        let View { status, committed, accepted, connections, .. } = view;
        let now = clock::now();
        let removal = joining_members::removal(accepted, &status.node);
        let of_network = self.driver.network().into_iter().flat_map(|it| it.identity_problems());
        let needs_restart = lock(&self.needs_restart);
        let around = StatusInputs {
            services: self.services.as_ref().map(|it| it.report(view)).unwrap_or_default(),
            core_age: self.driver.loop_progress().age(now.boot_ns),
            uptime: now.waited_since(self.started),
            fitness: self.fitness.report(now),
            newcomers: joining_members::reports(committed, status, connections),
            identity_problems: removal
                .into_iter()
                .chain(status.withdrawn.clone())
                .chain(of_network)
                .collect(),
            forced: cluster::ClusterDocument::of(committed).forced.clone(),
            room: self.doctor_facts.writing.volume().report(),
            needs_restart: needs_restart.clone(),
            uncontained: self.fitness.survivors().uncontained().len(),
        };
        report::status(view, around)
    }

    /// The running extensions; none in the small build.
    pub fn extensions(&self) -> &[Arc<dyn Extension>] {
        &self.extensions
    }

    /// The facts for `quorate doctor`.
    pub(crate) fn doctor_facts(&self) -> &DoctorFacts {
        &self.doctor_facts
    }

    fn accept_client(self: &Arc<Self>, socket: &ControlSocket, stream: UnixStream) {
        match socket.admits(&stream) {
            Ok(true) => {}
            Ok(false) => return refuse_client(&stream, &refusal(NOT_ADMITTED)),
            Err(error) => {
                return repeated(Level::Warn, format!("cannot read the peer credentials: {error}"));
            }
        }
        let Some(slot) = self.client_limit.take() else {
            return refuse_client(&stream, &busy("too many clients are connected to this daemon"));
        };
        let control = Arc::clone(self);
        let spawned = spawn("client", move || {
            if let Err(error) = control.serve(&stream, slot, None) {
                log::debug!("dropped a control connection: {error}");
            }
        });
        if let Err(error) = spawned {
            let why = format!("dropped a control connection: cannot start a thread: {error}");
            repeated(Level::Warn, why);
        }
    }

    fn serve(
        &self,
        stream: &UnixStream,
        mut slot: ClientSlot,
        remote: Option<&RemoteCaller>,
    ) -> Result<(), ControlFrameError> {
        loop {
            let request = control_frame::read(&mut Limited::new(stream));
            if let Ok(request @ (Request::Monitor { .. } | Request::Web {})) = &request {
                self.serve_extension(stream, remote, request)?;
                continue;
            }
            if let (Ok(request), Some(caller)) = (&request, remote)
                && let Some(answer) =
                    caller.refusal(request, &self.driver.committed(), &self.extensions)
            {
                send(stream, &answer)?;
                continue;
            }
            match request {
                Ok(Request::Events { follow: false }) => self.send_events(stream)?,
                Ok(Request::Events { follow: true }) if slot.may_follow() => {
                    return self.follow_events(stream);
                }
                Ok(Request::Events { follow: true }) => {
                    return send(stream, &busy("too many clients are following events"));
                }
                Ok(Request::Hold { gathers, role: RunWhile::Master }) => {
                    return self.hold(stream, slot, gathers);
                }
                Ok(Request::Hold { role: RunWhile::Backup, .. }) => {
                    drop(slot);
                    return match BackupSession::of(&self.driver) {
                        Some(mut backing) => backing.serve(stream),
                        None => send(stream, &no_room()),
                    };
                }
                Ok(Request::Service { request: ServiceRequest::Attach }) => {
                    drop(slot);
                    let outcome = self.services().and_then(|services| services.attach(stream));
                    return outcome.or_else(|why| send(stream, &refusal(&why)));
                }
                Ok(Request::Service { request: ServiceRequest::Fetch { node, query } }) => {
                    send(stream, &self.fetch_service_files(stream, &node, query))?;
                }
                Ok(Request::Service { request: ServiceRequest::Stopped { run } }) => {
                    send(stream, &self.note_stopped_step(stream, run))?;
                }
                Ok(Request::ConfirmFenced { node }) => {
                    send(stream, &self.confirm_fenced(self.byline(stream, remote), &node))?;
                }
                Ok(Request::History {}) => self.send_history(stream)?,
                Ok(Request::Documents {}) => self.send_documents(stream, remote)?,
                Ok(Request::Edit { revision, body }) => {
                    send(stream, &self.edit_of_client(stream, remote, revision, &body))?;
                }
                Ok(Request::Show {}) => send(stream, &self.committed_document_for(remote))?,
                Ok(request) => send(stream, &self.shown_to(remote, self.answer(request)))?,
                Err(ControlFrameError::Closed) => return Ok(()),
                Err(error) => return reject(stream, error),
            }
        }
    }

    fn serve_extension(
        &self,
        stream: &UnixStream,
        remote: Option<&RemoteCaller>,
        request: &Request,
    ) -> Result<(), ControlFrameError> {
        let call = match self.extensions.iter().find_map(|it| Arc::clone(it).decode(request)) {
            Some(Ok(call)) => call,
            Some(Err(error)) => return reject(stream, ControlFrameError::Malformed(error)),
            None => {
                let node = self.driver.name();
                let why = format!(
                    "this needs the full build of quorate, and {node} runs the small build"
                );
                return send(stream, &refusal(&why));
            }
        };
        if let Some(answer) =
            remote.and_then(|it| it.refusal_of_call(&call, &self.driver.committed()))
        {
            return send(stream, &answer);
        }
        let answers = (call.run)(self.byline(stream, remote));
        answers.iter().try_for_each(|answer| send(stream, answer))
    }

    fn answer(&self, request: Request) -> Response {
        match request {
            Request::Status {} => Response::Status(Box::new(self.status())),
            Request::Acting {} => {
                Response::Acting { left_ms: self.driver.acting_left().map(milliseconds) }
            }
            Request::Doctor {} => {
                self.examine();
                let view = self.driver.view();
                let (status, mut obstacles) = self.assessed_status(&view);
                let facts = self.doctor_facts.facts(&self.driver, &view, status, clock::now());
                let uncontained = self.fitness.survivors().uncontained();
                obstacles.extend(
                    self.extensions.iter().flat_map(|it| it.doctor_obstacles(&facts.status)),
                );
                obstacles.extend(self.time_zone_obstacle());
                Response::Doctor(Box::new(FactsReport { uncontained, obstacles, ..facts }))
            }
            Request::Key {} => self.key(KeyRotation::report),
            Request::RotateKey {} => self.key(KeyRotation::begin),
            Request::Show {} => {
                Response::Document(crate::documents::document_report(&self.driver.committed()))
            }
            Request::Revision { revision } => self.document_of(revision),
            Request::Transfer { to } => match to.as_deref().map(named).transpose() {
                Ok(to) => self.hand_over(ClientRequest::Transfer { to }),
                Err(why) => refusal(&why),
            },
            Request::ForceTransfer { to } => match named(&to) {
                Ok(to) => self.hand_over(ClientRequest::ForceTransfer { to }),
                Err(why) => refusal(&why),
            },
            Request::StepDown { hold_off_ms } => {
                let hold_off = Duration::from_millis(hold_off_ms).min(HOLD_OFF_MAX);
                let reason = StepDownReason::Operator;
                self.hand_over(ClientRequest::StepDown { hold_off, reason })
            }
            Request::GiveAway { hold_off_ms } => {
                let hold_off = Duration::from_millis(hold_off_ms).min(HOLD_OFF_MAX);
                let reason = StepDownReason::ProgramFailed;
                self.hand_over(ClientRequest::StepDown { hold_off, reason })
            }
            Request::Online { node } => match NodeId::new(&node) {
                Some(node) => {
                    self.driver.submit(ClientRequest::Online { node });
                    Response::Taken
                }
                None => refusal(&format!("`{}` is not a valid node name", quoted(&node))),
            },
            Request::SetPosition { position } => match self.fitness.freshness().push(position) {
                Ok(()) => Response::Taken,
                Err(why) => refusal(&why),
            },
            Request::ForgetPrograms {} => self.forget_programs(),
            Request::Service { request: ServiceRequest::Reload } => {
                let outcome = self.services().and_then(|services| services.reload_and_wait());
                outcome.map_or_else(|why| refusal(&why), |()| Response::Taken)
            }
            Request::Service { request: ServiceRequest::Choose(name) } => {
                let outcome = self.services().and_then(|services| services.choose(&name));
                outcome.map_or_else(|why| refusal(&why), |()| Response::Taken)
            }
            Request::Service { request: ServiceRequest::Restart(name) } => {
                let outcome = self.services().and_then(|services| services.restart(&name));
                outcome.map_or_else(|why| refusal(&why), |()| Response::Taken)
            }
            Request::Service { request: ServiceRequest::StopFailed { name, digest } } => {
                let outcome = self.services().and_then(|it| it.repeat_stop(name, &digest));
                outcome.map_or_else(|why| refusal(&why), |()| Response::Taken)
            }
            Request::Service { request: ServiceRequest::Proven { name, digest, worked_ms } } => {
                let outcome =
                    self.services().and_then(|it| it.clear_failure(&name, digest, worked_ms));
                outcome.map_or_else(|why| refusal(&why), |()| Response::Taken)
            }
            Request::Locate { node, address } => self.locate(&node, &address),
            Request::Jobs {} => self.jobs(),
            Request::Mask { text } => match self.mask(&text) {
                Ok(text) => Response::Masked { text },
                Err(why) => refusal(&why),
            },
            Request::ChangeJobs { change } => self.change_jobs(change),
            Request::Gone { .. } | Request::Kept(_) | Request::Job { .. } => {
                refusal("this request is valid only after `hold`")
            }
            Request::Events { .. }
            | Request::History {}
            | Request::Documents {}
            | Request::Hold { .. }
            | Request::Monitor { .. }
            | Request::Web {}
            | Request::Service { request: ServiceRequest::Attach | ServiceRequest::Fetch { .. } }
            | Request::Service { request: ServiceRequest::Stopped { .. } }
            | Request::ConfirmFenced { .. }
            | Request::Edit { .. } => {
                unreachable!("this request needs a streaming connection")
            }
        }
    }

    fn key(&self, ask: impl Fn(&KeyRotation) -> Result<KeyReport, KeyError>) -> Response {
        match self.rotation.as_ref().map(|rotation| ask(rotation)) {
            Some(Ok(report)) => Response::Key(Box::new(report)),
            Some(Err(error)) => refusal(&error.to_string()),
            None => refusal("this daemon has no node key"),
        }
    }

    fn services(&self) -> Result<&Arc<Services>, String> {
        self.services.as_ref().ok_or_else(|| "this daemon has no services".into())
    }

    fn fetch_service_files(&self, stream: &UnixStream, node: &str, query: FileQuery) -> Response {
        if !Credentials::of_peer(stream).is_ok_and(is_privileged) {
            let message = "service files may contain secrets: run the command as root".to_owned();
            return Response::Error(ErrorReport { message, retry: false, denied: true });
        }
        let files = self.services().and_then(|services| services.fetch(node, query));
        files.map_or_else(|why| refusal(&why), |files| Response::ServiceFiles { files })
    }

    fn note_stopped_step(&self, stream: &UnixStream, run: u64) -> Response {
        if !Credentials::of_peer(stream).is_ok_and(is_privileged) {
            return refusal("only root and the daemon's user may run services");
        }
        let outcome = self.services().map(|services| services.note_stopped(run));
        outcome.map_or_else(|why| refusal(&why), |()| Response::Taken)
    }

    fn forget_programs(&self) -> Response {
        match self.driver.status().master {
            Some(master) if master.id == *self.driver.name() => {}
            Some(master) => return refusal(&format!("run this on the master, {}", master.id)),
            None => return busy("there is no master"),
        }
        match self.fitness.survivors().programs().reset_expected(&self.driver) {
            Ok(()) => Response::Taken,
            Err(why) => busy(&format!("cannot forget the programs: {why}")),
        }
    }

    fn locate(&self, node: &str, address: &str) -> Response {
        let located = named(node).and_then(|it| self.driver.locate(&it, address).map(|()| it));
        match located {
            Ok(member) => {
                log::info!("connecting to {member} at {address}, as an operator requested");
                Response::Taken
            }
            Err(why) => refusal(&why),
        }
    }

    fn confirm_fenced(&self, byline: Option<Byline>, node: &str) -> Response {
        let author = byline.as_ref().map_or("an operator", Byline::author);
        match named(node).and_then(|node| self.driver.confirm_fenced(&node, author)) {
            Ok(()) => Response::Taken,
            Err(why) => refusal(&why),
        }
    }

    /// The author of an edit. If the system does not report the user, the edit is valid without.
    fn byline(&self, stream: &UnixStream, remote: Option<&RemoteCaller>) -> Option<Byline> {
        match remote {
            Some(caller) => author::of_operator(&caller.name, self.driver.name()),
            None => author::of(Credentials::of_peer(stream).ok()?.user, self.driver.name()),
        }
    }

    fn edit_of_client(
        &self,
        stream: &UnixStream,
        remote: Option<&RemoteCaller>,
        revision: u64,
        body: &str,
    ) -> Response {
        let committed = self.driver.committed();
        let byline = self.byline(stream, remote);
        // An operator who gets masks in place of secrets sends them back.
        let body = masks::restored(body, &committed.body);
        let Some(caller) = remote else { return self.edit(byline, revision, &body) };
        let name = byline.as_ref().map_or(caller.name.as_str(), Byline::author);
        match author::stamp_overrides(&body, &committed.config, name) {
            Ok(body) => self.edit(byline, revision, &body),
            Err(error) => refusal(&error.to_string()),
        }
    }

    /// An edit in the name of an operator, whatever its permission is: that of its own password.
    pub fn edit_as(&self, operator: &NodeId, revision: u64, body: &str) -> Response {
        self.edit(author::of_operator(operator, self.driver.name()), revision, body)
    }

    /// The document is parsed here, for the client, and again by every node that receives it.
    fn edit(&self, byline: Option<Byline>, revision: u64, body: &str) -> Response {
        let committed = self.driver.committed();
        let parsed =
            cluster::document_and_zones(body, "cluster.yaml", committed.position, revision);
        let checked = parsed.and_then(|(document, zones)| {
            zones.check(&committed.body, body, "cluster.yaml", time_zone::is_unknown)?;
            Ok(document)
        });
        let mut document = match checked {
            Ok(document) => document,
            Err(problem) => return refusal(&problem.to_string()),
        };
        if let Err(why) = voter_support::check_edit(&self.driver, &committed, &document) {
            return refusal(&why);
        }
        document.byline = byline;
        let answer = self.driver.propose(revision, &mut document);
        let report = report::edit(answer.as_ref());
        Response::Edit(report::edit_advised(report, || self.driver.view()))
    }

    fn hand_over(&self, client_request: ClientRequest) -> Response {
        if matches!(client_request, ClientRequest::Transfer { .. })
            && let Some(refusal) = report::waits_for_holder(&self.driver.view())
        {
            return Response::Handover(refusal);
        }
        let to = match &client_request {
            ClientRequest::Transfer { to } => to.clone(),
            ClientRequest::ForceTransfer { to } => Some(to.clone()),
            ClientRequest::StepDown { .. }
            | ClientRequest::Online { .. }
            | ClientRequest::Attach { .. }
            | ClientRequest::Propose { .. } => None,
        };
        let report = report::handover(self.driver.outcome_of(client_request).as_ref(), to.as_ref());
        if report.outcome == HandoverOutcome::HandedOver {
            self.await_heartbeat_of_master();
        }
        Response::Handover(report::with_outlook(report, &self.driver.view()))
    }

    /// A peer may report the new master before that master's own heartbeat arrives. Only the
    /// heartbeat announces a failback. It never arrives if there is no direct link.
    fn await_heartbeat_of_master(&self) {
        let deadline = Deadline::after(self.driver.committed().config.timing.heartbeat() * 2);
        let is_only_reported = || {
            let master = self.driver.status().master;
            master.is_some_and(|it| matches!(it.master_source, MasterSource::ToldBy(_)))
        };
        while is_only_reported() && !deadline.has_passed() {
            pause(HEARTBEAT_POLL);
        }
    }

    /// Holders have slots of their own: they stay connected, and must not keep other clients
    /// waiting.
    fn hold(
        &self,
        stream: &UnixStream,
        slot: ClientSlot,
        gathers: bool,
    ) -> Result<(), ControlFrameError> {
        drop(slot);
        match MasterSession::of(&self.driver, self.fitness.survivors(), stream, gathers) {
            Some(mut holding) => holding.serve(stream),
            None => send(stream, &no_room()),
        }
    }
}

fn named(name: &str) -> Result<NodeId, String> {
    NodeId::new(name).ok_or_else(|| format!("`{}` is not a valid node name", quoted(&name)))
}

/// Ends a connection whose stream cannot be used any more.
fn reject(stream: &UnixStream, error: ControlFrameError) -> Result<(), ControlFrameError> {
    // The message helps the author of the client.
    send(stream, &refusal(&error.to_string())).ok();
    Err(error)
}

pub fn refusal(message: &str) -> Response {
    Response::Error(ErrorReport { message: message.to_owned(), retry: false, denied: false })
}

fn no_room() -> Response {
    busy(&format!("{HOLDERS_MAX} programs already hold or await mastership on this node"))
}

/// The reply if a later attempt may succeed.
fn busy(message: &str) -> Response {
    Response::Error(ErrorReport {
        message: format!("{message}: try again"),
        retry: true,
        denied: false,
    })
}
