//! Creates the daemon's components, and starts their threads.
//!
//! `start` creates the driver first, because nearly every component uses it. The network follows,
//! and then the components that answer requests. The caller then starts the hooks, and finally
//! calls the separate functions for the hardware watchdog and the election loop.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_disk::state_dir::StateDir;
use quorate_network::tls::Keys;
use quorate_network::{Network, NetworkError, NetworkOptions};
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::{ClientRequest, Input, StepDownReason};
use quorate_protocol::node::Node;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::Moment;
use quorate_runner::main_program::MainProgram;
use quorate_settings::cluster::parse_config;
use quorate_settings::node::NodeSettings;
use quorate_setup::serve_flags::ServeFlags;
use quorate_setup::state_origin::StateOrigin;
use quorate_setup::{identity, load_state};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::input_sink::InputSink;
use quorate_storage::state_file::{DiskRole, StateFile, StateWriter};
use quorate_storage::write_timeout;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::zombies;
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::Signal;
use quorate_system::thread::spawn;
use quorate_wire::codes::Code;

use super::{Parts, ServeOptions, die, votes};
use crate::control::Control;
use crate::control::doctor::DoctorFacts;
use crate::control::operators::OperatorService;
use crate::control::socket::ControlSocket;
use crate::core::document_queue::DocumentQueue;
use crate::core::driver::{Driver, Notice, restore_step_down};
use crate::core::stall_detector;
use crate::documents::DocumentFiles;
use crate::events::{acting_log, history};
use crate::extension::{Extension, ExtensionContext, ExtensionSpec};
use crate::health::command;
use crate::health::fitness::NodeHealth;
use crate::hooks::config::first_report;
use crate::http::HttpListeners;
use crate::membership::join_service::JoinService;
use crate::membership::key_rotation::KeyRotation;
use crate::membership::term_raise;
use crate::membership::{automatic_edits, holder_upkeep};
use crate::peer_requests::PeerRequests;
use crate::sd_notify::ServiceManager;
use crate::serve::first_start;
use crate::services::Services;
use crate::workload::hardware_watchdog::{HardwareWatchdog, WatchdogThread};
use crate::workload::survivors::Survivors;

/// How long a node stays out of elections after it has stepped down because its disk hung. It may
/// still be elected during this time if no other node can become master.
const HOLD_OFF: Duration = Duration::from_mins(1);

/// The facts about this process's start that the components need.
pub(super) struct Startup {
    /// When the process started.
    pub(super) started: Moment,
    /// The resource limits for the programs that the daemon starts.
    pub(super) limits: ChildLimits,
    pub(super) origin: StateOrigin,
    pub(super) program: Option<MainProgram>,
}

/// Starts the components in a safe order. No message is received before the state on disk has been
/// verified, and no client is answered before the node is running. The caller starts the election
/// loop last.
pub(super) fn start(
    ServeOptions { paths, flags, extensions, .. }: &ServeOptions,
    settings: &NodeSettings,
    keys: Keys,
    store: StateFile,
    signals: Receiver<Signal>,
    Startup { started, limits, origin, program }: Startup,
) -> Result<Parts, Failure> {
    // Restore the election state machine, and create the driver that runs it.
    let durable = store.last().clone();
    let node = restored_node(settings, &store, origin)?;
    let has_main_program = program.is_some();
    let node = if has_main_program { node.with_main_program() } else { node };
    let members = node.known_members();
    let (queue, records) = StateWriter::new();
    let cleanup_states = (first_report(settings), Services::first_report(paths, program.as_ref()));
    let driver = Arc::new(Driver::new(node, cleanup_states, queue).map_err(|error| {
        Failure::of_system(Exit::InputOutput, "cannot create the election timer", &error)
    })?);

    driver.set_disk_metadata(store.disk_metadata());
    start_acting_log(settings, &driver)?;
    start_history(settings, store.directory(), &driver)?;
    start_document_store(store.directory(), &driver)?;

    // Connect to the other nodes.
    let network_options = NetworkOptions {
        dead_after: durable.committed.config.timing.dead_after(),
        identity: durable.identity,
        sequence: durable.sequence,
        disk_metadata: Arc::clone(store.disk_metadata()),
        keys,
        listen: settings.listen.clone(),
        // Advertise an address only if node.yaml specifies one. `advertise_address` would fall back
        // to the host name, so pass it a host name lookup that always fails.
        advertise: settings.advertise_address(|| Err(())).ok(),
        http: settings.http.address().cloned(),
        members,
        parse_config,
    };
    let network = start_network(network_options, flags, &driver, &store)?;

    // Bind the local sockets, and create the components that answer requests.
    let socket = Arc::new(ControlSocket::bind(&paths.socket.path, settings.shared_top())?);
    let listeners = HttpListeners::open(settings);
    let fitness = start_fitness_reports(settings, &driver);
    let spare = identity::spare_keys(&paths.state_dir.path, driver.name());
    let rotation = Arc::new(KeyRotation::new(&driver, &network, spare));
    let peers = PeerRequests::new(&driver);

    let state_dir = &paths.state_dir.path;
    let context = ExtensionContext {
        driver: &driver,
        peers: &peers,
        settings,
        limits,
        state_dir,
        earlier: &[],
    };
    let extensions = start_extensions(extensions, context);
    let services =
        Services::start(&driver, &fitness, &peers, &extensions, settings, paths, program)
            .map_err(Failure::from)?;

    let control = Control::new(
        Arc::clone(&driver),
        Arc::clone(&fitness),
        Arc::clone(&peers),
        started,
        paths.state_dir.path.clone(),
        DoctorFacts {
            listens: network.listens().to_owned(),
            writing: Arc::clone(store.writing()),
            is_http_taken: listeners.is_default_taken(settings),
            has_guard: settings.hooks.is_some(),
            downtime: store.downtime(),
        },
    );
    let control = control.with_config(paths.config.path.clone());
    let control = control.with_key(&rotation).with_services(&services).with_extensions(extensions);
    peers.listen();

    let parts = Parts {
        driver,
        disk_metadata: Arc::clone(store.disk_metadata()),
        network,
        peers,
        control: Arc::new(control),
        socket,
        signals,
        fitness: Arc::clone(&fitness),
        services,
        has_main_program,
        hooks: None,
        hardware_watchdog: None,
        service_manager: ServiceManager::from_environment(|name| std::env::var_os(name)),
    };

    let config = &durable.committed.config;
    let environment = command::environment(settings, &config.name, &paths.socket.path);
    let driver = Arc::clone(&parts.driver);
    let report = move |event| driver.report_event(event);

    // Check the disk before any request is answered, so that the first metrics include it.
    store.check_free_space(&report);
    fitness.start(settings, &environment, limits, &parts.driver, report).map_err(Failure::from)?;
    listeners
        .start(settings, &parts.driver, &parts.control, paths.state_dir.path.clone())
        .map_err(Failure::from)?;
    start_threads(&parts, store, records, &paths.socket.path).map_err(Failure::from)?;
    spawn("rotation", move || rotation.run()).map_err(Failure::from)?;
    Ok(parts)
}

/// Creates the node's election state machine from the state that is stored on disk.
fn restored_node(
    settings: &NodeSettings,
    store: &StateFile,
    origin: StateOrigin,
) -> Result<Node, Failure> {
    let seed = u64::from_ne_bytes(identity::random()?);
    let node = Node::new(load_state::first_record(store.last(), origin), clock::now(), seed);
    let node = restore_step_down(node, store.disk_metadata());
    let node = node.with_last_master(store.disk_metadata().marks().last_master);
    Ok(if settings.position.is_some() { node.with_position_command() } else { node })
}

/// Starts the log of the periods in which this node acts as master, if node.yaml configures
/// `acting_log`.
fn start_acting_log(settings: &NodeSettings, driver: &Driver) -> Result<(), Failure> {
    let Some(path) = &settings.acting_log else { return Ok(()) };
    let (log, writer) = acting_log::open(path, &settings.id)?;
    driver.set_acting_log(log);
    spawn("acting-log", move || writer.run()).map(drop).map_err(Failure::from)
}

/// Starts the event history and its thread.
fn start_history(
    settings: &NodeSettings,
    directory: &StateDir,
    driver: &Driver,
) -> Result<(), Failure> {
    let failed =
        |error: io::Error| Failure::of_system(Exit::InputOutput, "cannot open the history", &error);
    let (history, writer) = history::of(&settings.id, directory.share().map_err(failed)?);
    driver.start_history(history);
    spawn("history", move || writer.run()).map(drop).map_err(failed)
}

/// Starts the thread that archives each new revision of cluster.yaml in the state directory.
fn start_document_store(directory: &StateDir, driver: &Arc<Driver>) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        let what = "cannot start the archive of cluster.yaml";
        Failure::of_system(Exit::InputOutput, what, &error)
    };
    let document_queue = Arc::new(DocumentQueue::new().map_err(failed)?);
    let document_files = DocumentFiles::of(driver, directory, &document_queue).map_err(failed)?;

    driver.subscribe(move |notice| {
        if let Notice::Revised(document) = notice {
            document_queue.put(document.clone());
        }
    });
    spawn("documents", move || document_files.run()).map(drop).map_err(failed)
}

fn start_network(
    options: NetworkOptions,
    flags: &ServeFlags,
    driver: &Arc<Driver>,
    store: &StateFile,
) -> Result<Arc<Network>, Failure> {
    let roll = first_start::roll_of_member(flags, driver.name(), &store.last().committed);
    let delivery = Arc::clone(driver) as Arc<dyn InputSink>;
    // Record the daemon's start before the network can report any event. In the event history,
    // everything before that record is attributed to the daemon's previous run.
    let report_start = || {
        let start = DaemonEvent::new(Code::DaemonStarted, start_message());
        driver.report_start(start, store.previous_write());
    };

    let network =
        Network::start(options, delivery, report_start).map_err(|error| match &error {
            NetworkError::Listen { error: cause, .. } if is_denied(cause) => {
                Failure::new(Exit::Permission, error.to_string())
            }
            NetworkError::Listen { .. } => Failure::new(Exit::CannotCreate, error.to_string()),
            NetworkError::Key(_) => Failure::new(Exit::BadData, error.to_string()),
            NetworkError::System(_) => Failure::new(Exit::InputOutput, error.to_string()),
        })?;

    driver.connect(Arc::clone(&network));
    network.set_join_handler(Arc::new(JoinService::new(Arc::clone(driver), roll)));
    Ok(network)
}

/// Returns the log message that marks the start of the daemon.
fn start_message() -> String {
    let version = env!("CARGO_PKG_VERSION");
    let pid = std::process::id();
    format!("daemon of quorate {version} started, process {pid}")
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Creates the health tracker, which delivers this node's fitness to the election state machine.
/// The deliveries begin before the first election tick.
fn start_fitness_reports(settings: &NodeSettings, driver: &Arc<Driver>) -> Arc<NodeHealth> {
    let driver = Arc::clone(driver);
    Arc::new(NodeHealth::new(settings, move |fitness| driver.deliver(Input::Condition(fitness))))
}

/// Starts the extensions in order. Each extension can use those that were started before it.
fn start_extensions(
    specs: &[ExtensionSpec],
    context: ExtensionContext<'_>,
) -> Vec<Arc<dyn Extension>> {
    let mut started = Vec::new();
    for spec in specs {
        let extension = (spec.start)(&ExtensionContext { earlier: &started, ..context });
        started.push(extension);
    }
    started
}

/// Starts the daemon's background threads. `records` delivers the states that must be written to
/// disk, and `socket` is the path of the control socket.
fn start_threads(
    parts: &Parts,
    store: StateFile,
    records: Receiver<Durable>,
    socket: &Path,
) -> io::Result<()> {
    if let Some(used) = store.disk_metadata().used_term() {
        let driver = Arc::clone(&parts.driver);
        let disk_metadata = Arc::clone(store.disk_metadata());
        spawn("used-terms", move || term_raise::propose_term(&driver, &disk_metadata, used))?;
    }

    start_process_record(store.directory(), socket, parts.fitness.survivors(), &parts.driver)?;

    // These threads write the state file, and react to a write that hangs.
    let driver = Arc::clone(&parts.driver);
    let writing = Arc::clone(store.writing());
    spawn("write-timeout", move || {
        let never = crossbeam_channel::never();
        write_timeout::watch(&writing, &never, |taken| leave_stalled_disk(&driver, taken));
    })?;
    let driver = Arc::clone(&parts.driver);
    spawn("store", move || {
        store.run(
            &records,
            driver.as_ref(),
            || disk_role(&driver),
            |daemon_event| driver.report_event(daemon_event),
        );
    })?;

    // As process 1 of a container, the daemon has to reap orphaned processes.
    if zombies::is_init_process() {
        spawn("orphans", zombies::collect)?;
    }

    // These threads answer clients, and assess the health of the cluster.
    parts.network.set_operator_handler(Arc::new(OperatorService::new(Arc::clone(&parts.control))));
    let control = Arc::clone(&parts.control);
    let socket = Arc::clone(&parts.socket);
    spawn("control", move || control.run(&socket))?;
    let control = Arc::clone(&parts.control);
    spawn("assessor", move || control.run_assessor())?;

    // Start two threads that update the replicated data automatically. `edits` changes
    // cluster.yaml. `holders` maintains the list of former masters that may not have released their
    // resources yet.
    let driver = Arc::clone(&parts.driver);
    let survivors = Arc::clone(parts.fitness.survivors());
    spawn("edits", move || automatic_edits::run(&driver, survivors.programs(), survivors.jobs()))?;
    let driver = Arc::clone(&parts.driver);
    spawn("holders", move || holder_upkeep::run(&driver))?;

    // This thread aborts the daemon if the election loop stalls.
    let driver = Arc::clone(&parts.driver);
    spawn("watchdog", move || {
        let never = crossbeam_channel::never();
        stall_detector::watch(driver.loop_progress(), &never, || {
            die("the core made no progress for 2 s")
        });
    })?;
    Ok(())
}

/// Starts the thread that records on disk which processes run while this node is master.
fn start_process_record(
    directory: &StateDir,
    socket: &Path,
    survivors: &Arc<Survivors>,
    driver: &Driver,
) -> io::Result<()> {
    let listener = Arc::clone(survivors);
    driver.subscribe(move |notice| {
        if let Notice::Started(term) = notice {
            listener.record().set_term(term);
        }
    });

    let directory = directory.share()?;
    let survivors = Arc::clone(survivors);
    let socket = socket.to_owned();
    spawn("processes", move || survivors.record().run(&directory, &socket)).map(drop)
}

/// Reports that a disk write has been hanging for the duration `taken`. If this node is master,
/// also requests a handover, as an operator would with `step-down`. If no other node is ready to
/// take over, the request is rejected and nothing is stopped.
fn leave_stalled_disk(driver: &Driver, taken: Duration) {
    let message = format!("the disk has not finished a write for {} s", taken.as_secs());
    driver.report_event(DaemonEvent::new(Code::StorageStalled, message));
    if is_acting(driver) {
        log::warn!("handing over, if another node is ready");
        let reason = StepDownReason::StalledStorage;
        driver.submit(ClientRequest::StepDown { hold_off: HOLD_OFF, reason });
    }
}

fn is_acting(driver: &Driver) -> bool {
    driver.acting().term_at(clock::now()).is_some()
}

/// Returns the role of this node as far as it matters to the thread that writes the state file.
fn disk_role(driver: &Driver) -> DiskRole {
    match driver.snapshot().summary.current_role {
        CurrentRole::Master | CurrentRole::Winner | CurrentRole::Stopping => DiskRole::Master,
        CurrentRole::Candidate | CurrentRole::Follower if votes(driver) => DiskRole::Voter,
        CurrentRole::Candidate | CurrentRole::Follower => DiskRole::Observer,
    }
}

/// Starts the thread of the hardware watchdog, if one is configured. This must happen before the
/// node can win an election.
pub(super) fn start_hardware_watchdog(
    settings: &NodeSettings,
    parts: &mut Parts,
) -> Result<(), Failure> {
    let Some(path) = settings.watchdog.clone() else { return Ok(()) };
    let hardware_watchdog = Arc::new(HardwareWatchdog::new(path));
    let driver = Arc::clone(&parts.driver);
    let objections = parts.fitness.objections();
    WatchdogThread::new(Arc::clone(&hardware_watchdog), driver, Arc::clone(objections))
        .and_then(|watchdog| spawn("hw-watchdog", move || watchdog.run()))
        .map_err(|error| {
            let failed = "cannot use the hardware watchdog";
            Failure::of_system(Exit::InputOutput, failed, &error)
        })?;

    parts.fitness.set_watchdog(Arc::clone(&hardware_watchdog));
    parts.hardware_watchdog = Some(hardware_watchdog);
    Ok(())
}

/// Starts the thread of the election loop, which delivers the first tick to the node.
pub(super) fn start_election_loop(parts: &Parts) -> Result<(), Failure> {
    let driver = Arc::clone(&parts.driver);
    let body = move || {
        if let Err(error) = driver.run_election_loop() {
            die(&format!("the election timer failed: {error}"));
        }
    };
    spawn("election", body).map(drop).map_err(Failure::from)
}
