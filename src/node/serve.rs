//! The life of the daemon: starts every part in order, waits for signals, and stops everything in
//! order. If a part does not start, the daemon exits.

use std::io;
use std::ops::ControlFlow::Continue;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, select};
use quorate_config::settings::address::Address;
use quorate_config::settings::cluster::parse_config;
use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::paths::Paths;
use quorate_config::wire::codes::Code;
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::{ClientRequest, Input, StepDownReason};
use quorate_protocol::membership::Member;
use quorate_protocol::node::Node;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::Moment;
use quorate_protocol::undo::UndoState;
use quorate_supervisor::child_limits::{self, ChildLimits};
use quorate_supervisor::zombies;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::{self, Signal};
use quorate_system::thread::spawn;
use quorate_system::{clock, rlimit};
use signal_hook::consts::SIGINT;

use crate::control::doctor::DoctorFacts;
use crate::control::operators::OperatorService;
use crate::control::socket::ControlSocket;
use crate::control::{Control, report};
use crate::core::document_queue::DocumentQueue;
use crate::core::driver::{Driver, Notice, resume_hold_off};
use crate::core::stall_detector;
use crate::documents::DocumentFiles;
use crate::events::{DaemonEvent, acting_log, history, logger as lines};
use crate::extension::{Extension, ExtensionContext, ExtensionSpec};
use crate::health::command;
use crate::health::fitness::NodeHealth;
use crate::hooks::config::{HookConfig, first_report, lock_file};
use crate::hooks::start::PreparedHooks;
use crate::http::HttpListeners;
use crate::input_sink::InputSink;
use crate::membership::join_service::JoinService;
use crate::membership::key_rotation::KeyRotation;
use crate::membership::{automatic_edits, holder_upkeep};
use crate::network::tls::Keys;
use crate::network::{Network, NetworkError, NetworkOptions};
use crate::peer_requests::PeerRequests;
use crate::reload::{is_json, level, read_settings, reload};
use crate::sd_notify::Supervisor;
use crate::services::Services;
use crate::setup::first_start::{self, StateOrigin};
use crate::setup::{identity, load_state, used_terms};
use crate::storage::disk_metadata::DiskMetadata;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::{DiskRole, StateFile, StateWriter};
use crate::storage::write_timeout;
use crate::workload::crashed_master::CrashedMaster;
use crate::workload::hardware_watchdog::{HardwareWatchdog, WatchdogThread};
use crate::workload::leftovers;
use crate::workload::survivors::Survivors;

/// How long the last messages may take to be sent when the daemon stops.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);
/// How long the last log lines may take when the process ends.
const LOG_FLUSH_WITHIN: Duration = Duration::from_millis(200);
/// How long a node whose disk hung does not stand again, unless no other node can.
const HOLD_OFF: Duration = Duration::from_secs(60);
/// How long leaving may take beyond one lease with its drift.
const LEAVE_EXTRA: Duration = Duration::from_secs(2);
/// The interval between checks of what leaving waits for.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The interval at which the service manager is asked for more time.
const EXTEND_EVERY: Duration = Duration::from_secs(1);

/// The options of `quorate serve`.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// The paths of all files.
    pub paths: Paths,
    /// What this build adds to the node, in the order of their start; none in the small build.
    pub extensions: Vec<ExtensionSpec>,
}

/// Runs the daemon until a signal ends it. Returns the exit code; every failure has been reported.
pub fn serve(options: &ServeOptions) -> u8 {
    let outcome = run(options);
    let code = outcome.as_ref().map_or_else(|failure| failure.exit.code(), |()| 0);
    if let Err(failure) = outcome {
        lines::flush(LOG_FLUSH_WITHIN);
        lines::write_now(&failure.message);
    }
    lines::flush(LOG_FLUSH_WITHIN);
    code
}

/// The parts that live as long as the daemon.
struct Parts {
    driver: Arc<Driver>,
    disk_metadata: Arc<DiskMetadata>,
    network: Arc<Network>,
    peers: Arc<PeerRequests>,
    control: Arc<Control>,
    socket: Arc<ControlSocket>,
    signals: Receiver<Signal>,
    fitness: Arc<NodeHealth>,
    services: Arc<Services>,
    hooks: Option<Arc<HookConfig>>,
    hardware_watchdog: Option<Arc<HardwareWatchdog>>,
    supervisor: Supervisor,
}

fn run(options: &ServeOptions) -> Result<(), Failure> {
    let paths = &options.paths;
    let started = clock::now();
    child_limits::run_ahead();
    child_limits::spare_from_oom_killer();
    // This comes first, since most of these signals kill a process that does not catch them.
    let signals = catch_signals()?;
    let Continue(origin) = first_start::ensure_state(paths, &signals)? else { return Ok(()) };
    let config = &paths.config.path;
    let settings = read_settings(config)?;
    let limits = ChildLimits::current();
    let prepared_hooks = PreparedHooks::gather(&settings, paths, limits)?;
    start_log(&settings)?;
    abort_on_panic();
    rlimit::raise_open_files()?;
    let directory = StateDir::open(&paths.state_dir.path)?;
    identity::settle_keys(&directory, &settings.id)?;
    let keys = identity::load_keys(&directory)?;
    let mut store = load_state::load_state(directory, &settings, keys.pin())?;
    first_start::log_differences(&settings, &store.last().committed.config);
    let identities = load_state::identities(&store);
    let Continue(crashed) = leftovers::end_all(&identities, &store, &paths.socket.path, &signals)
    else {
        return Ok(());
    };
    let crashed = crashed.map(|recorded| CrashedMaster {
        node: store.last().identity.clone(),
        recorded,
        hook_lock: prepared_hooks.is_none().then(|| lock_file(&paths.state_dir.path)),
    });
    load_state::ask_other_voters(&mut store, &settings, &keys)?;
    let startup = Startup { started, limits, origin };
    let mut parts = start(options, &settings, keys, store, signals, startup)?;
    if let Some(prepared_hooks) = prepared_hooks {
        let survivors = Arc::clone(parts.fitness.survivors());
        parts.hooks = Some(prepared_hooks.perform(&parts.driver, survivors)?);
    }
    start_hardware_watchdog(&settings, &mut parts)?;
    start_election_loop(&parts)?;
    crashed.map_or(Ok(()), |crashed| crashed.start(&parts.driver, parts.fitness.survivors()))?;
    log::info!("serving: {}", summary(&parts));
    warn_of_port(&parts);
    notify_ready(&parts)?;
    let last = wait(&mut parts, paths, settings, limits);
    stop(&parts, if last.is_ok() { FLUSH_WITHIN } else { Duration::ZERO });
    last.and_then(|()| check_undone(&parts))
}

/// The circumstances in which this process began.
struct Startup {
    started: Moment,
    limits: ChildLimits,
    origin: StateOrigin,
}

/// Starts the parts in order: no messages are received before the state is verified on disk,
/// clients get no answers before the node runs, and the first tick comes last.
fn start(
    ServeOptions { paths, extensions }: &ServeOptions,
    settings: &NodeSettings,
    keys: Keys,
    store: StateFile,
    signals: Receiver<Signal>,
    Startup { started, limits, origin }: Startup,
) -> Result<Parts, Failure> {
    let durable = store.last().clone();
    let node = restored_node(settings, &store, origin)?;
    let members = node.known_members();
    let (queue, records) = StateWriter::new();
    let undo = (first_report(settings), Services::first_report(paths));
    let driver = Arc::new(Driver::new(node, undo, queue).map_err(|error| {
        Failure::of_system(Exit::InputOutput, "cannot create the election timer", &error)
    })?);
    driver.persist_hold_offs(store.disk_metadata());
    start_acting_log(settings, &driver)?;
    start_history(settings, store.directory(), &driver)?;
    start_document_store(store.directory(), &driver)?;
    let options = NetworkOptions {
        dead_after: durable.committed.config.timing.dead_after(),
        identity: durable.identity,
        sequence: durable.sequence,
        disk_metadata: Arc::clone(store.disk_metadata()),
        keys,
        listen: settings.listen.clone(),
        // Without the host name: it is only announced if node.yaml names it.
        advertise: settings.advertise_address(|| Err(())).ok(),
        http: settings.http.address().cloned(),
        members,
        parse_config,
    };
    let network = start_network(options, &driver, &store)?;
    let socket = Arc::new(ControlSocket::bind(&paths.socket.path)?);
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
    let services = Services::start(&driver, &fitness, &peers, &extensions, settings, paths)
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
        hooks: None,
        hardware_watchdog: None,
        supervisor: Supervisor::named(|name| std::env::var_os(name)),
    };
    let config = &durable.committed.config;
    let environment = command::environment(settings, &config.name, &paths.socket.path);
    let driver = Arc::clone(&parts.driver);
    let report = move |event| driver.report_event(event);
    // Before anything answers, so that the first metrics include the disk.
    store.check_free_space(&report);
    let asking =
        fitness.start(settings, &environment, limits, &parts.driver, report).and_then(|()| {
            listeners.start(settings, &parts.driver, &parts.control, paths.state_dir.path.clone())
        });
    let turning = move || spawn("rotation", move || rotation.run());
    let started = asking.and_then(|()| start_threads(&parts, store, records, &paths.socket.path));
    started.and_then(|()| turning()).map_err(Failure::from)?;
    Ok(parts)
}

/// The node as the state directory has it.
fn restored_node(
    settings: &NodeSettings,
    store: &StateFile,
    origin: StateOrigin,
) -> Result<Node, Failure> {
    let seed = u64::from_ne_bytes(identity::random()?);
    let node = Node::new(load_state::first_record(store.last(), origin), clock::now(), seed);
    let node = resume_hold_off(node, store.disk_metadata());
    let node = node.with_last_master(store.disk_metadata().marks().last_master);
    Ok(if settings.position.is_some() { node.with_position_command() } else { node })
}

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

/// Reports this node's fitness to the node, starting before its first tick.
fn start_fitness_reports(settings: &NodeSettings, driver: &Arc<Driver>) -> Arc<NodeHealth> {
    let driver = Arc::clone(driver);
    Arc::new(NodeHealth::new(settings, move |fitness| driver.deliver(Input::Condition(fitness))))
}

/// Marks the start of a daemon in the log.
fn start_message() -> String {
    let version = env!("CARGO_PKG_VERSION");
    let pid = std::process::id();
    format!("daemon of quorate {version} started, process {pid}")
}

fn start_threads(
    parts: &Parts,
    store: StateFile,
    records: Receiver<Durable>,
    socket: &Path,
) -> io::Result<()> {
    if let Some(used) = store.disk_metadata().used_term() {
        let driver = Arc::clone(&parts.driver);
        let disk_metadata = Arc::clone(store.disk_metadata());
        spawn("used-terms", move || used_terms::propose_term(&driver, &disk_metadata, used))?;
    }
    start_process_record(store.directory(), socket, parts.fitness.survivors(), &parts.driver)?;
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
    if zombies::is_init_process() {
        spawn("orphans", zombies::collect)?;
    }
    parts.network.set_operator_handler(Arc::new(OperatorService::new(Arc::clone(&parts.control))));
    let control = Arc::clone(&parts.control);
    let socket = Arc::clone(&parts.socket);
    spawn("control", move || control.run(&socket))?;
    let control = Arc::clone(&parts.control);
    spawn("assessor", move || control.run_assessor())?;
    let driver = Arc::clone(&parts.driver);
    let survivors = Arc::clone(parts.fitness.survivors());
    spawn("edits", move || automatic_edits::run(&driver, survivors.programs(), survivors.jobs()))?;
    let driver = Arc::clone(&parts.driver);
    spawn("holders", move || holder_upkeep::run(&driver))?;
    let driver = Arc::clone(&parts.driver);
    spawn("watchdog", move || {
        let never = crossbeam_channel::never();
        stall_detector::watch(driver.loop_progress(), &never, || {
            die("the core made no progress for 2 s")
        });
    })?;
    Ok(())
}

/// Starts the thread of the hardware watchdog, if there is one, before this node can win.
fn start_hardware_watchdog(settings: &NodeSettings, parts: &mut Parts) -> Result<(), Failure> {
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
    parts.fitness.show(Arc::clone(&hardware_watchdog));
    parts.hardware_watchdog = Some(hardware_watchdog);
    Ok(())
}

/// Starts the election loop, which sends the first tick.
fn start_election_loop(parts: &Parts) -> Result<(), Failure> {
    let driver = Arc::clone(&parts.driver);
    let body = move || {
        if let Err(error) = driver.run_election_loop() {
            die(&format!("the election timer failed: {error}"));
        }
    };
    spawn("election", body).map(drop).map_err(Failure::from)
}

/// Reports to the service manager that everything is running.
fn notify_ready(parts: &Parts) -> Result<(), Failure> {
    parts.supervisor.ready(&parts.driver).map_err(|error| {
        Failure::of_system(Exit::InputOutput, "cannot notify the service manager", &error)
    })
}

fn is_acting(driver: &Driver) -> bool {
    driver.acting().term_at(clock::now()).is_some()
}

fn disk_role(driver: &Driver) -> DiskRole {
    match driver.snapshot().summary.current_role {
        CurrentRole::Master | CurrentRole::Winner | CurrentRole::Stopping => DiskRole::Master,
        CurrentRole::Candidate | CurrentRole::Follower if votes(driver) => DiskRole::Voter,
        CurrentRole::Candidate | CurrentRole::Follower => DiskRole::Observer,
    }
}

fn votes(driver: &Driver) -> bool {
    driver.committed().config.members.find(driver.name()).is_some_and(Member::votes)
}

/// Hands over because the disk hangs, as an operator would with `step-down`. Unless another node is
/// ready, that is refused, and nothing is stopped.
fn leave_stalled_disk(driver: &Driver, taken: Duration) {
    let message = format!("the disk has not finished a write for {} s", taken.as_secs());
    driver.report_event(DaemonEvent::new(Code::StorageStalled, message));
    if is_acting(driver) {
        log::warn!("handing over, if another node is ready");
        let reason = StepDownReason::StalledStorage;
        driver.submit(ClientRequest::StepDown { hold_off: HOLD_OFF, reason });
    }
}

fn start_network(
    options: NetworkOptions,
    driver: &Arc<Driver>,
    store: &StateFile,
) -> Result<Arc<Network>, Failure> {
    let delivery = Arc::clone(driver) as Arc<dyn InputSink>;
    // The history would count an earlier event to the previous run of the daemon.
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
    network.set_join_handler(Arc::new(JoinService::new(Arc::clone(driver))));
    Ok(network)
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

fn catch_signals() -> Result<Receiver<Signal>, Failure> {
    signals::catch()
        .map_err(|error| Failure::of_system(Exit::InputOutput, "cannot catch signals", &error))
}

/// Handles signals until one ends the daemon. The error is that of an immediate exit.
fn wait(
    parts: &mut Parts,
    paths: &Paths,
    mut settings: NodeSettings,
    limits: ChildLimits,
) -> Result<(), Failure> {
    let mut has_tried = false;
    loop {
        match parts.signals.recv().expect("the signal thread never ends") {
            Signal::Reload => {
                parts.supervisor.reloading();
                let config = &paths.config.path;
                let counters = parts.driver.counters();
                let hooks = settings.hooks.clone();
                let (taken, needs_restart) =
                    reload(config, settings, parts.hooks.as_deref(), counters);
                settings = taken;
                needs_restart.into_iter().for_each(|keys| parts.control.set_needs_restart(keys));
                // Only one attempt: partly started threads are not started again.
                let are_first = parts.hooks.is_none() && settings.hooks.is_some();
                if are_first && !std::mem::replace(&mut has_tried, true) {
                    let survivors = parts.fitness.survivors();
                    let driver = &parts.driver;
                    parts.hooks =
                        PreparedHooks::start_late(&settings, paths, limits, driver, survivors);
                }
                if settings.hooks != hooks {
                    parts.driver.deliver(Input::HooksChanged);
                }
                parts.driver.hook_results().forget_failures();
                parts.socket.restore();
                parts.services.reload();
                parts.supervisor.reloaded();
            }
            Signal::Report => log_status(parts),
            Signal::Leave(number) => return leave(parts, number),
        }
    }
}

fn log_status(parts: &Parts) {
    report::lines(&parts.control.status()).iter().for_each(|line| log::info!("{line}"));
}

fn start_log(settings: &NodeSettings) -> Result<(), Failure> {
    let writer = lines::start(&settings.id, level(settings), is_json(settings));
    writer
        .map_or(Ok(()), |writer| spawn("log", move || writer.run()).map(drop))
        .map_err(Failure::from)
}

fn summary(parts: &Parts) -> String {
    let status = parts.driver.status();
    format!(
        "node {} of cluster {} ({}), quorum {}, listening on {}, socket {}, quorate {}",
        status.node,
        status.cluster_name,
        status.cluster,
        status.quorum_need,
        parts.network.listens(),
        parts.socket.path().display(),
        env!("CARGO_PKG_VERSION"),
    )
}

/// Peers connect to the address in the document. Another port may belong to a relay, but a mistake
/// is more likely.
fn warn_of_port(parts: &Parts) {
    let ours = parts.driver.status().node;
    let listening = parts.network.local_addr().port();
    let document = parts.driver.committed();
    let Some(member) = document.config.members.find(&ours) else { return };
    let listed = &member.address;
    if Address::parse(listed).is_ok_and(|address| ![0, address.port].contains(&listening)) {
        log::warn!(
            "peers reach {ours} at {listed}, and it listens on port {listening}: unless something \
             forwards that port, correct `listen` in node.yaml"
        );
    }
}

/// A panic in any thread aborts the process: a partly working daemon must not stay master (F107).
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| die(&panic.to_string())));
}

fn die(why: &str) {
    log::error!("{why}: aborting, because a partly working daemon must not stay master");
    lines::flush(LOG_FLUSH_WITHIN);
    std::process::abort();
}

/// Hands over, as far as that is possible in the time that the others would need without it. That
/// time does not run while programs and hooks are stopping within their limits.
fn leave(parts: &Parts, number: i32) -> Result<(), Failure> {
    let dead_after = parts.driver.committed().config.timing.dead_after();
    let timeout = dead_after + dead_after / 4 + LEAVE_EXTRA;
    let at_most = timeout + FLUSH_WITHIN + LEAVE_EXTRA;
    log::info!("signal {number}: leaving; a second one ends the daemon at once");
    parts.control.extensions().iter().for_each(|it| it.drain());
    parts.driver.deliver(if number == SIGINT { Input::Restart } else { Input::Leave });
    parts.supervisor.leaving(at_most);
    load_state::note_stop(&parts.disk_metadata, LEAVE_EXTRA);
    let mut idle = Stopwatch::start();
    let mut extended = Stopwatch::start();
    let mut left: Option<Stopwatch> = None;
    let mut shown: Option<String> = None;
    loop {
        let waits_for = match left {
            None => stopping(parts),
            Some(ref since) => undoing(parts, since),
        };
        match waits_for {
            Some(what) => {
                idle = Stopwatch::start();
                if extended.left_of(EXTEND_EVERY).is_zero() {
                    extended = Stopwatch::start();
                    parts.supervisor.waiting(&format!("stopping: waits for {what}"), at_most);
                    if shown.as_ref() != Some(&what) {
                        log::info!("leaving: waiting for {what}");
                        shown = Some(what);
                    }
                }
            }
            None if left.is_some() => return Ok(()),
            None if idle.left_of(timeout).is_zero() => {
                let waited = timeout.as_millis();
                log::warn!(
                    "could not give up mastership within {waited} ms; exiting, and the other \
                     nodes elect a master when the lease has expired"
                );
                return Ok(());
            }
            None => {}
        }
        select! {
            recv(parts.driver.left()) -> _ => left = left.or_else(|| Some(Stopwatch::start())),
            recv(parts.signals) -> signal => match signal {
                Ok(Signal::Leave(number)) => return Err(second_signal_failure(number)),
                Ok(Signal::Report) => log_status(parts),
                Ok(Signal::Reload) | Err(_) => {}
            },
            default(POLL_EVERY) => {}
        }
    }
}

/// What this node waits for while it is stopping as master and renews its lease, or while the
/// master needs its vote to stop.
fn stopping(parts: &Parts) -> Option<String> {
    if let Some(master) = parts.driver.awaited_master() {
        return Some(format!("the master {master}, which stops first if no majority is left"));
    }
    let view = parts.driver.view();
    let is_stopping = view.status.stopping_master.as_ref() == Some(parts.driver.name());
    let rest = || "the last processes and data positions".to_owned();
    is_stopping.then(|| view.waits_for.map_or_else(rest, report::awaited_stop))
}

/// A `backup` that runs outside of a mastership would be killed with this daemon. One run is waited
/// for.
fn undoing(parts: &Parts, since: &Stopwatch) -> Option<String> {
    let hooks = parts.hooks.as_ref().filter(|hooks| hooks.is_undoing())?;
    let is_in_time = !since.left_of(hooks.read().timeout + LEAVE_EXTRA).is_zero();
    is_in_time.then(|| "hook backup".to_owned())
}

/// A daemon that leaves something of a mastership behind does not exit with 0 (R84).
fn check_undone(parts: &Parts) -> Result<(), Failure> {
    let message = match parts.driver.undo_states() {
        (UndoState::Done, UndoState::Done) => return Ok(()),
        (UndoState::Done, UndoState::Pending(_) | UndoState::Failed(_)) => {
            "a service is not known to have stopped: what it set up may still be on this machine. \
             Remove it by hand, or start the daemon and the service runner, which stops it again"
        }
        (UndoState::Pending(_) | UndoState::Failed(_), _) => {
            "hook backup has not succeeded: what hook master set up may still be on this machine. \
             Remove it by hand, or start the daemon, which runs the hook again"
        }
    };
    Err(Failure::new(Exit::TryAgain, message.to_owned()))
}

fn second_signal_failure(number: i32) -> Failure {
    let exit = u8::try_from(number).map_or(Exit::InputOutput, Exit::Signal);
    Failure::new(exit, format!("signal {number} again: ended without waiting for a successor"))
}

/// Stops every part, in order.
fn stop(parts: &Parts, flush: Duration) {
    if parts.hardware_watchdog.as_ref().is_some_and(|watchdog| !watchdog.await_disarmed(flush)) {
        log::warn!(
            "the hardware watchdog stays armed: it resets this machine unless another \
                    program takes over the device"
        );
    }
    if !flush.is_zero() {
        announce_stop(parts);
    }
    parts.network.stop(flush);
    if !flush.is_zero() {
        parts.control.extensions().iter().for_each(|it| Arc::clone(it).stop(LEAVE_EXTRA));
    }
    let message = format!("daemon stopped, process {}", std::process::id());
    parts.driver.report_event(DaemonEvent::new(Code::DaemonStopped, message));
    parts.driver.flush_acting_log(LOG_FLUSH_WITHIN);
    parts.driver.flush_history(LOG_FLUSH_WITHIN);
    parts.socket.remove();
    log::info!("stopped");
}

/// A small voter cannot read whether the others watch it, so it tells them whenever they monitor.
fn announce_stop(parts: &Parts) {
    let extensions = parts.control.extensions();
    let config = parts.driver.committed().config;
    extensions.iter().for_each(|it| it.announce_stop());
    if extensions.is_empty() && config.is_monitoring && votes(&parts.driver) {
        let heard = parts.driver.status().peers.into_iter().filter(|it| it.is_heard);
        let voters = heard.filter(|it| config.members.find(&it.id).is_some_and(Member::votes));
        parts.peers.announce_stop(&voters.map(|it| it.id.as_str().into()).collect::<Vec<_>>());
    }
}

/// Starts the acting log and its thread, if node.yaml has one.
fn start_acting_log(settings: &NodeSettings, driver: &Driver) -> Result<(), Failure> {
    let Some(path) = &settings.acting_log else { return Ok(()) };
    let (log, writer) = acting_log::open(path, &settings.id)?;
    driver.log_acting(log);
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

/// Starts the document files and their thread.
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

/// Starts the list of processes under mastership and its thread.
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
