//! The server side of the control socket, the Unix socket through which commands and local programs
//! talk to the daemon.
//!
//! Each client gets its own thread, which reads requests and dispatches them. To protect the
//! daemon, frame lengths are checked, each client has deadlines, and the number of clients is
//! limited (H43, H44).
//!
//! `run` accepts the clients, `serve` reads the requests of one client, and `answer` dispatches
//! those that need only a single response. The modules `status`, `edits` and `handovers` handle the
//! requests of those names.
//!
//! Access is checked in three places. A local client must pass `ControlSocket::admits`, which may
//! admit the whole group `quorate`. A remote operator's permission is checked for each request, in
//! `serve`. Some requests about services also require `is_privileged`, which accepts only root and
//! the daemon's user. A remote operator would pass that test, because the daemon itself is at the
//! other end of the stream, so `permissions::needed` must deny those requests.

pub(crate) mod assessor;
pub(crate) mod client_limit;
pub mod doctor;
pub mod operators;
pub mod permissions;
mod jobs;
mod job_prerequisites;
mod own_findings;
mod records;
pub mod report;
pub mod socket;
pub mod time_of_day;
mod status;
mod edits;
mod handovers;

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use quorate_network::keys::KeyError;
use quorate_protocol::durable::Byline;
use quorate_protocol::effects::{ClientRequest, StepDownReason};
use quorate_protocol::types::{Moment, NodeId};
use quorate_system::clock::pause;
use quorate_system::log_throttle::LogThrottle;
use quorate_system::logger::repeated;
use quorate_system::peer_credentials::Credentials;
use quorate_system::thread::{lock, spawn};
use quorate_wire::codec::quoted;
use quorate_wire::control::{ErrorReport, KeyReport, Request, Response};
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::json::milliseconds;
use quorate_wire::run_session::RunWhile;
use quorate_wire::service_programs::ProgramQuery;
use quorate_wire::services::{FileQuery, ServiceRequest};

use crate::control::client_limit::{ClientLimit, ClientSlot};
use crate::control::doctor::DoctorFacts;
use crate::control::operators::RemoteCaller;
use crate::control::own_findings::Examination;
use crate::control::socket::ControlSocket;
use crate::core::driver::Driver;
use crate::core::tenants::TENANTS_MAX;
use crate::extension::Extension;
use crate::health::fitness::NodeHealth;
use crate::membership::key_rotation::KeyRotation;
use crate::peer_requests::PeerRequests;
use crate::services::Services;
use crate::services::session::is_privileged;
use crate::workload::backup_session::BackupSession;
use crate::workload::connection::{FrameTimeout, refuse_client, send};
use crate::workload::master_session::MasterSession;

/// The delay after `accept` has failed, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The maximum time for which a node that steps down can be barred from becoming master again. A
/// longer requested time is reduced to this.
const HOLD_OFF_MAX: Duration = Duration::from_hours(366 * 24);

const NOT_ADMITTED: &str = "only root and the daemon's user may use this socket";

/// The state that is shared by all threads that serve control clients.
#[derive(Debug)]
pub struct Control {
    driver: Arc<Driver>,
    /// The health of this node, which decides whether it is eligible to be master.
    fitness: Arc<NodeHealth>,
    /// Sends requests to the other nodes, and dispatches their requests.
    peers: Arc<PeerRequests>,
    extensions: Vec<Arc<dyn Extension>>,
    started: Moment,
    state_dir: PathBuf,
    /// The path of node.yaml.
    config: Option<PathBuf>,
    doctor_facts: DoctorFacts,
    /// Manages the node's key, if the daemon has one.
    rotation: Option<Arc<KeyRotation>>,
    services: Option<Arc<Services>>,
    client_limit: Arc<ClientLimit>,
    /// Limits the log messages about failures to accept a connection.
    accept_log: LogThrottle<IpAddr>,
    /// The changed keys of node.yaml that only take effect at the next start.
    needs_restart: Mutex<Vec<&'static str>>,
    /// The cached result of the last examination of this machine's files and network.
    examination: Mutex<Examination>,
    /// The comparison of this machine's time of day with that of the peers.
    clocks: Mutex<time_of_day::ClockComparison>,
}

impl Control {
    /// Creates the control service. `started` is when the daemon started, and `state_dir` is the
    /// directory that contains the event history.
    pub fn new(
        driver: Arc<Driver>,
        fitness: Arc<NodeHealth>,
        peers: Arc<PeerRequests>,
        started: Moment,
        state_dir: PathBuf,
        doctor_facts: DoctorFacts,
    ) -> Self {
        jobs::register(&driver, fitness.survivors().jobs(), &peers);

        Self {
            driver,
            fitness,
            peers,
            extensions: Vec::new(),
            started,
            state_dir,
            doctor_facts,
            rotation: None,
            services: None,
            config: None,
            client_limit: Arc::default(),
            accept_log: LogThrottle::about_strangers(),
            needs_restart: Mutex::default(),
            examination: Mutex::default(),
            clocks: Mutex::default(),
        }
    }

    /// Lets clients query and rotate the node's key through `rotation`.
    pub fn with_key(self, rotation: &Arc<KeyRotation>) -> Self {
        Self { rotation: Some(Arc::clone(rotation)), ..self }
    }

    /// Sets the path of node.yaml, which is then checked periodically for errors.
    pub(crate) fn with_config(self, path: PathBuf) -> Self {
        Self { config: Some(path), ..self }
    }

    /// Lets clients query and control the services of this node.
    pub(crate) fn with_services(self, services: &Arc<Services>) -> Self {
        Self { services: Some(Arc::clone(services)), ..self }
    }

    /// Sets the extensions, such as monitoring, that this build of quorate includes.
    pub(crate) fn with_extensions(self, extensions: Vec<Arc<dyn Extension>>) -> Self {
        Self { extensions, ..self }
    }

    /// Sets the keys of node.yaml that were changed and take effect only at the next start.
    pub(crate) fn set_needs_restart(&self, keys: Vec<&'static str>) {
        *lock(&self.needs_restart) = keys;
    }

    /// Accepts connections forever, and serves each on its own thread.
    pub fn run(self: &Arc<Self>, socket: &ControlSocket) {
        loop {
            match socket.accept() {
                Ok(Some(stream)) => self.accept_client(socket, stream),
                // No client has connected in time.
                Ok(None) => {}
                Err(error) => {
                    self.log_failure(&error);
                    pause(ACCEPT_PAUSE);
                }
            }
        }
    }

    /// Logs a failure to accept a connection. The message is rate-limited because the failure tends
    /// to repeat: the connection stays in the backlog, and the next `accept` fails on it again.
    fn log_failure(&self, error: &io::Error) {
        // The log throttle is keyed by IP address. Clients of a Unix socket have none, so use
        // localhost for all of them.
        if let Some(suppressed) = self.accept_log.admit(IpAddr::V4(Ipv4Addr::LOCALHOST)) {
            log::warn!(
                "cannot accept a control connection: {error} ({suppressed} more suppressed)"
            );
        }
    }

    /// Returns the running extensions. The small build, which has no monitoring, has none.
    pub fn extensions(&self) -> &[Arc<dyn Extension>] {
        &self.extensions
    }

    /// Returns the facts that are kept for `quorate doctor`.
    pub(crate) fn doctor_facts(&self) -> &DoctorFacts {
        &self.doctor_facts
    }

    /// Starts a thread that serves the new client `stream`, unless the client lacks permission or
    /// all slots are taken.
    fn accept_client(self: &Arc<Self>, socket: &ControlSocket, stream: UnixStream) {
        let is_admitted = match socket.admits(&stream) {
            Ok(is_admitted) => is_admitted,
            Err(error) => {
                return repeated(Level::Warn, format!("cannot read the peer credentials: {error}"));
            }
        };
        if !is_admitted {
            return refuse_client(&stream, &refusal(NOT_ADMITTED));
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

    /// Serves the requests of one client until it disconnects. `remote` identifies a remote
    /// operator, whose permissions are checked for each request; it is `None` for a local client.
    fn serve(
        &self,
        stream: &UnixStream,
        mut slot: ClientSlot,
        remote: Option<&RemoteCaller>,
    ) -> Result<(), ControlFrameError> {
        loop {
            let request = control_frame::read(&mut FrameTimeout::new(stream));

            // Pass monitoring and web requests to their extension. Only the extension can decode
            // them, and so tell which permission they need.
            if let Ok(request @ (Request::Monitor { .. } | Request::Web {})) = &request {
                self.serve_extension(stream, remote, request)?;
                continue;
            }

            // For any other request from a remote operator, check the operator's permission here.
            if let (Ok(request), Some(caller)) = (&request, remote)
                && let Some(answer) =
                    caller.refusal(request, &self.driver.committed(), &self.extensions)
            {
                send(stream, &answer)?;
                continue;
            }

            // Handle the requests that need the stream or the client's identity, and pass all
            // others to `answer`. The arms with a `return` take over the connection, so no further
            // request is read from it.
            match request {
                Ok(Request::Events { follow: false }) => self.send_events(stream)?,
                Ok(Request::Events { follow: true }) if slot.try_add_follower() => {
                    return self.follow_events(stream);
                }
                Ok(Request::Events { follow: true }) => {
                    return send(stream, &busy("too many clients are following events"));
                }
                Ok(Request::Hold { gathers, role: RunWhile::Master }) => {
                    return self.serve_master_session(stream, slot, gathers);
                }
                // Clients such as `quorate run` and the service runner stay connected for a long
                // time. They give up their slot in the pool of client connections, so that they do
                // not block other clients.
                Ok(Request::Hold { role: RunWhile::Backup, .. }) => {
                    drop(slot);
                    return match BackupSession::of(&self.driver) {
                        Some(mut backing) => backing.serve(stream),
                        None => send(stream, &too_many_tenants()),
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
                Ok(Request::Service { request: ServiceRequest::Programs(query) }) => {
                    send(stream, &self.ask_programs(self.byline(stream, remote), &query))?;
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

    /// Passes `request` to the extension that handles it, after checking a remote operator's
    /// permission.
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

    fn files(&self) -> Option<Response> {
        let absolute = |path| Some(std::path::absolute(path).ok()?.to_string_lossy().into_owned());
        let config = absolute(self.config.as_ref()?)?;
        Some(Response::Files { config, state_dir: absolute(&self.state_dir)? })
    }

    /// Returns the response to a request that needs no access to the client's stream.
    fn answer(&self, request: Request) -> Response {
        match request {
            Request::Status {} => Response::Status(Box::new(self.status())),
            Request::Acting {} => {
                Response::Acting { left_ms: self.driver.remaining_acting_time().map(milliseconds) }
            }
            Request::Files {} => self.files().unwrap_or_else(|| refusal("its files are unknown")),
            Request::Doctor {} => Response::Doctor(Box::new(self.doctor_report())),
            Request::Key {} => self.key(KeyRotation::report),
            Request::RotateKey {} => self.key(KeyRotation::begin),
            // `serve` passes this request through `committed_document_for`, which masks the secrets
            // if the client may not see them.
            Request::Show {} => {
                Response::Document(crate::documents::document_report(&self.driver.committed()))
            }
            Request::Revision { revision } => self.document_of(revision),
            Request::Transfer { to } => match to.as_deref().map(parse_node_name).transpose() {
                Ok(to) => self.hand_over(ClientRequest::Transfer { to }),
                Err(why) => refusal(&why),
            },
            Request::ForceTransfer { to } => match parse_node_name(&to) {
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
                taken_or_refused(self.services().and_then(|services| services.reload_and_wait()))
            }
            Request::Service { request: ServiceRequest::Choose(name) } => {
                taken_or_refused(self.services().and_then(|services| services.choose(&name)))
            }
            Request::Service { request: ServiceRequest::Restart(name) } => {
                taken_or_refused(self.services().and_then(|services| services.restart(&name)))
            }
            Request::Service { request: ServiceRequest::StopFailed { name, digest } } => {
                taken_or_refused(self.services().and_then(|it| it.repeat_stop(name, &digest)))
            }
            Request::Service { request: ServiceRequest::Proven { name, digest, worked_ms } } => {
                let outcome =
                    self.services().and_then(|it| it.clear_failure(&name, digest, worked_ms));
                taken_or_refused(outcome)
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
            // `serve` handles these requests itself, and never passes them here.
            Request::Events { .. }
            | Request::History {}
            | Request::Documents {}
            | Request::Hold { .. }
            | Request::Monitor { .. }
            | Request::Web {}
            | Request::Service { request: ServiceRequest::Attach | ServiceRequest::Fetch { .. } }
            | Request::Service {
                request: ServiceRequest::Stopped { .. } | ServiceRequest::Programs(_),
            }
            | Request::ConfirmFenced { .. }
            | Request::Edit { .. } => {
                unreachable!("this request needs a streaming connection")
            }
        }
    }

    /// Runs `operation` on the node's key, and returns its report as a response.
    fn key(&self, operation: impl Fn(&KeyRotation) -> Result<KeyReport, KeyError>) -> Response {
        match self.rotation.as_ref().map(|rotation| operation(rotation)) {
            Some(Ok(report)) => Response::Key(Box::new(report)),
            Some(Err(error)) => refusal(&error.to_string()),
            None => refusal("this daemon has no node key"),
        }
    }

    fn ask_programs(&self, byline: Option<Byline>, query: &ProgramQuery) -> Response {
        let author = byline.as_ref().map_or("an operator", Byline::author);
        match self.services() {
            Ok(services) => Response::Programs { programs: services.ask_programs(query, author) },
            Err(why) => refusal(&why),
        }
    }

    fn services(&self) -> Result<&Arc<Services>, String> {
        self.services.as_ref().ok_or_else(|| "this daemon has no services".into())
    }

    /// Fetches service files from `node`, if the client is root or the daemon's user.
    fn fetch_service_files(&self, stream: &UnixStream, node: &str, query: FileQuery) -> Response {
        if !Credentials::of_peer(stream).is_ok_and(is_privileged) {
            let message = "service files may contain secrets: run the command as root".to_owned();
            return Response::Error(ErrorReport { message, retry: false, denied: true });
        }

        let files = self.services().and_then(|services| services.fetch(node, query));
        files.map_or_else(|why| refusal(&why), |files| Response::ServiceFiles { files })
    }

    /// Records that a supervisor process has stopped the service step that it was running. `run` is
    /// the id of that step.
    fn note_stopped_step(&self, stream: &UnixStream, run: u64) -> Response {
        if !Credentials::of_peer(stream).is_ok_and(is_privileged) {
            return refusal("only root and the daemon's user may run services");
        }
        taken_or_refused(self.services().map(|services| services.note_stopped(run)))
    }

    /// Resets the list of `quorate run` programs that every master is expected to run. The new list
    /// holds the programs that currently run on this node, which must be the master.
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

    /// Makes this node connect to `node` at `address`, as an operator has requested.
    fn locate(&self, node: &str, address: &str) -> Response {
        let member = match parse_node_name(node) {
            Ok(member) => member,
            Err(why) => return refusal(&why),
        };
        if let Err(why) = self.driver.locate(&member, address) {
            return refusal(&why);
        }

        log::info!("connecting to {member} at {address}, as an operator requested");
        Response::Taken
    }

    /// Records an operator's confirmation that the former master `node` is switched off or cleaned
    /// up.
    fn confirm_fenced(&self, byline: Option<Byline>, node: &str) -> Response {
        let author = byline.as_ref().map_or("an operator", Byline::author);
        match parse_node_name(node).and_then(|node| self.driver.confirm_fenced(&node, author)) {
            Ok(()) => Response::Taken,
            Err(why) => refusal(&why),
        }
    }

    /// Serves a client whose program may run only while this node is master, such as `quorate run`.
    ///
    /// Such a client stays connected for a long time. So its `slot` is released at once for other
    /// clients, and `TENANTS_MAX` limits the number of these clients instead.
    ///
    /// `gathers` is true if the client is a child subreaper (`PR_SET_CHILD_SUBREAPER`). Orphaned
    /// processes of the program then become children of the client, where the daemon can still find
    /// them.
    fn serve_master_session(
        &self,
        stream: &UnixStream,
        slot: ClientSlot,
        gathers: bool,
    ) -> Result<(), ControlFrameError> {
        drop(slot);
        let driver = Arc::clone(&self.driver);
        let services = self.services.clone();
        let awaited = Box::new(move |term, started_by: Option<&str>| {
            job_prerequisites::awaited(&driver, services.as_deref(), term, started_by)
        });

        match MasterSession::of(&self.driver, self.fitness.survivors(), awaited, stream, gathers) {
            Some(mut holding) => holding.serve(stream),
            None => send(stream, &too_many_tenants()),
        }
    }
}

fn parse_node_name(name: &str) -> Result<NodeId, String> {
    NodeId::new(name).ok_or_else(|| format!("`{}` is not a valid node name", quoted(&name)))
}

/// Sends `error` to the client, and returns it so that the connection is closed.
fn reject(stream: &UnixStream, error: ControlFrameError) -> Result<(), ControlFrameError> {
    // Sending is best effort. The message only helps to debug the client.
    send(stream, &refusal(&error.to_string())).ok();
    Err(error)
}

/// Returns an error response for a request that is not worth retrying.
pub fn refusal(message: &str) -> Response {
    Response::Error(ErrorReport { message: message.to_owned(), retry: false, denied: false })
}

/// Returns `Response::Taken` for a success, and a refusal with the error message otherwise.
fn taken_or_refused(outcome: Result<(), String>) -> Response {
    match outcome {
        Ok(()) => Response::Taken,
        Err(why) => refusal(&why),
    }
}

/// Returns the response for a program whose session would exceed `TENANTS_MAX`.
fn too_many_tenants() -> Response {
    busy(&format!("{TENANTS_MAX} programs already hold or await mastership on this node"))
}

/// Returns an error response that tells the client to try again later.
fn busy(message: &str) -> Response {
    Response::Error(ErrorReport {
        message: format!("{message}: try again"),
        retry: true,
        denied: false,
    })
}
