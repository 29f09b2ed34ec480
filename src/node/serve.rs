//! The lifecycle of the daemon (`quorate serve`): starts all components in order, handles signals,
//! and stops the components in order. If a component fails to start, the daemon exits.
//!
//! `run` gives the order of the whole lifecycle. The module `startup` creates the components and
//! their threads, and `shutdown` hands mastership over and stops them.

mod first_start;
mod lasting_state;
mod gathering;
mod startup;
mod shutdown;
mod empty_argument;
mod machine;

use std::ops::ControlFlow::Continue;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Receiver;
use log::LevelFilter;
use quorate_disk::state_dir::StateDir;
use quorate_network::Network;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::Member;
use quorate_runner::main_program::MainProgram;
use quorate_settings::address::Address;
use quorate_settings::main_service::MainDefinition;
use quorate_settings::node::NodeSettings;
use quorate_settings::node_file::{read_own_settings, read_settings};
use quorate_settings::paths::Paths;
use quorate_setup::serve_flags::ServeFlags;
use quorate_setup::state_origin::has_state;
use quorate_setup::{identity, load_state};
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::input_sink::InputSink;
use quorate_supervisor::child_limits::{self, ChildLimits};
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger as lines;
use quorate_system::signals::{self, Signal};
use quorate_system::thread::spawn;
use quorate_system::{clock, rlimit};

use self::shutdown::{check_undone, leave, stop};
use self::startup::{Startup, start, start_election_loop, start_hardware_watchdog};
use crate::control::socket::{self, ControlSocket};
use crate::control::{Control, report};
use crate::core::driver::Driver;
use crate::extension::ExtensionSpec;
use crate::health::fitness::NodeHealth;
use crate::hooks::config::{HookConfig, lock_file};
use crate::hooks::start::PreparedHooks;
use crate::peer_requests::PeerRequests;
use crate::reload::{is_json, level, reload};
use crate::sd_notify::ServiceManager;
use crate::services::Services;
use crate::services::child::check_place_of_program;
use crate::workload::crashed_master::CrashedMaster;
use crate::workload::hardware_watchdog::HardwareWatchdog;
use crate::workload::leftovers;

/// How long the daemon waits for its last network messages to be sent when it stops.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);
/// How long the process waits for its last log lines to be written when it exits.
const LOG_FLUSH_WITHIN: Duration = Duration::from_millis(200);

/// The options of `quorate serve`.
pub struct ServeOptions {
    /// The paths of all files.
    pub paths: Paths,
    pub flags: ServeFlags,
    /// The service of `-- CMD`.
    pub main: Option<MainDefinition>,
    /// Whether the command line ends with a `--` without CMD.
    pub has_empty_program: bool,
    /// The extensions that this build adds to the daemon, in start order. The list is empty in the
    /// small build, which leaves out monitoring.
    pub extensions: Vec<ExtensionSpec>,
}

/// Runs the daemon until a signal stops it, and returns the exit code. Any failure has already been
/// logged.
pub fn serve(options: &ServeOptions) -> u8 {
    let outcome = run(options);
    lines::flush(LOG_FLUSH_WITHIN);

    // The error is written after the queued log lines, so that it comes last.
    let Err(failure) = outcome else { return 0 };
    lines::write_now(&failure.message);
    lines::flush(LOG_FLUSH_WITHIN);
    failure.exit.code()
}

/// The components that live as long as the daemon.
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
    has_main_program: bool,
    hooks: Option<Arc<HookConfig>>,
    hardware_watchdog: Option<Arc<HardwareWatchdog>>,
    /// The service manager, such as systemd, that started the daemon.
    service_manager: ServiceManager,
}

/// Starts the daemon, serves until a signal arrives, and shuts down. The result is also `Ok` if a
/// signal interrupts one of the waits during startup.
fn run(options: &ServeOptions) -> Result<(), Failure> {
    let ServeOptions { paths, flags, .. } = options;
    let started = clock::now();
    let log_level = flags.log_level()?;
    let http_hosts = flags.http_hosts()?;
    socket::check_length(&paths.socket.path)?;
    // The later checks would describe the state directory of another user only as inaccessible.
    StateDir::check_owner_if_there(&paths.state_dir.path)?;
    let program = main_program(options)?;
    // Every node of a founding is a voter. The role of a node with a token is known only later.
    if !has_state(paths)? && flags.token().is_none() {
        empty_argument::refuse(options)?;
    }
    child_limits::run_ahead();
    child_limits::spare_from_oom_killer();

    // Catch signals early, because most of them kill a process that has no handler for them.
    //
    // `ensure_state` may have to wait for a long time. If a signal interrupts that wait, it returns
    // `Break`, and the daemon exits.
    let signals = catch_signals()?;
    let Continue(origin) = first_start::ensure_state(paths, flags, &signals)? else {
        return Ok(());
    };

    let settings = read_own_settings(paths)?;
    let limits = ChildLimits::current();
    let prepared_hooks = PreparedHooks::prepare(&settings, paths, limits)?;
    start_log(&settings, log_level)?;
    abort_on_panic();
    rlimit::raise_open_files()?;

    // Load the keys and the stored state.
    let directory = StateDir::open(&paths.state_dir.path)?;
    identity::settle_keys(&directory, &settings.id)?;
    let keys = identity::load_keys(&directory)?;
    let mut store = load_state::load_state(directory, &settings, keys.pin())?;
    empty_argument::refuse_on_voter(options, &settings.id, &store.last().accepted)?;
    first_start::log_differences(flags, &settings, &store.last().committed);

    // Terminate any processes that a previous run of the daemon has left behind. `crashed` is
    // `Some` if that run crashed while this node was master.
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

    // The names of `--http-hosts` go into a copy, because a reload compares `settings` with the file.
    let mut effective = settings.clone();
    effective.http.hosts.extend(http_hosts);

    // Start the components. The election loop comes after the hooks and the hardware watchdog,
    // because both must be ready before the node can become master.
    let startup = Startup { started, limits, origin, program };
    let mut parts = start(options, &effective, keys, store, signals, startup)?;
    if let Some(prepared_hooks) = prepared_hooks {
        let survivors = Arc::clone(parts.fitness.survivors());
        parts.hooks = Some(prepared_hooks.start(&parts.driver, survivors)?);
    }
    start_hardware_watchdog(&settings, &mut parts)?;
    start_election_loop(&parts)?;
    if let Some(crashed) = crashed {
        crashed.start(&parts.driver, parts.fitness.survivors())?;
    }

    log::info!("serving: {}", summary(&parts));
    warn_of_port(&parts);
    notify_ready(&parts)?;

    let shutdown = handle_signals(&mut parts, paths, settings, log_level, limits);
    stop(&parts, if shutdown.is_ok() { FLUSH_WITHIN } else { Duration::ZERO });
    shutdown.and_then(|()| check_undone(&parts))
}

/// Finds the program of the command line, and checks that this node could run it. This comes before
/// a founding, so that a mistake leaves nothing behind.
fn main_program(
    ServeOptions { paths, flags, main, .. }: &ServeOptions,
) -> Result<Option<MainProgram>, Failure> {
    let Some(definition) = main else { return Ok(None) };
    let program = MainProgram::find(definition)?;

    // A new node has no node.yaml yet. Any other error is reported when the daemon reads the file.
    let top = match read_settings(&paths.config.path) {
        Ok(settings) => settings.shared_top(),
        Err(_) => flags.shared_top()?,
    };
    check_place_of_program(paths, top)?;
    Ok(Some(program))
}

/// Handles signals until one of them shuts the daemon down. Returns an error if a second signal
/// forces an immediate exit.
fn handle_signals(
    parts: &mut Parts,
    paths: &Paths,
    mut settings: NodeSettings,
    log_level: Option<LevelFilter>,
    limits: ChildLimits,
) -> Result<(), Failure> {
    let mut has_tried_hooks = false;
    loop {
        match parts.signals.recv().expect("the signal thread never ends") {
            Signal::Reload => {
                parts.service_manager.reloading();
                let counters = parts.driver.counters();
                let old_hooks = settings.hooks.clone();
                let (reloaded, needs_restart) =
                    reload(paths, settings, log_level, parts.hooks.as_deref(), counters);
                settings = reloaded;
                if let Some(keys) = needs_restart {
                    parts.control.set_needs_restart(keys);
                }

                // Start the hooks if this reload has added the first ones. This is attempted only
                // once, because a failed attempt may have started some of the threads already.
                let has_first_hooks = parts.hooks.is_none() && settings.hooks.is_some();
                if has_first_hooks && !has_tried_hooks {
                    has_tried_hooks = true;
                    let survivors = parts.fitness.survivors();
                    let driver = &parts.driver;
                    parts.hooks =
                        PreparedHooks::start_late(&settings, paths, limits, driver, survivors);
                }
                if settings.hooks != old_hooks {
                    parts.driver.deliver(Input::HooksChanged);
                }

                parts.driver.hook_results().forget_failures();
                parts.socket.restore();
                parts.services.reload();
                parts.service_manager.reloaded();
            }
            Signal::Report => log_status(parts),
            Signal::Leave(number) => return leave(parts, number),
        }
    }
}

fn catch_signals() -> Result<Receiver<Signal>, Failure> {
    signals::catch()
        .map_err(|error| Failure::of_system(Exit::InputOutput, "cannot catch signals", &error))
}

fn start_log(settings: &NodeSettings, log_level: Option<LevelFilter>) -> Result<(), Failure> {
    let writer = lines::start(&settings.id, level(settings, log_level), is_json(settings));
    if let Some(writer) = writer {
        spawn("log", move || writer.run()).map_err(Failure::from)?;
    }
    Ok(())
}

/// Makes a panic in any thread abort the process, because a partly working daemon must not stay
/// master (F107).
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| die(&panic.to_string())));
}

fn die(why: &str) {
    log::error!("{why}: aborting, because a partly working daemon must not stay master");
    lines::flush(LOG_FLUSH_WITHIN);
    std::process::abort();
}

/// Describes the node and its cluster for the log line that follows a successful start.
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

/// Logs a warning if this node listens on a different port than the one that cluster.yaml lists for
/// it. Peers connect to the listed port. A relay might forward that port, but a mistake is more
/// likely.
fn warn_of_port(parts: &Parts) {
    let node = parts.driver.status().node;
    let listening = parts.network.local_addr().port();
    let document = parts.driver.committed();
    let Some(member) = document.config.members.find(&node) else { return };
    let listed = &member.address;

    if Address::parse(listed).is_ok_and(|address| listening != 0 && listening != address.port) {
        log::warn!(
            "peers reach {node} at {listed}, and it listens on port {listening}: unless something \
             forwards that port, correct `listen` in node.yaml"
        );
    }
}

/// Reports to the service manager that everything is running.
fn notify_ready(parts: &Parts) -> Result<(), Failure> {
    parts.service_manager.ready(&parts.driver).map_err(|error| {
        Failure::of_system(Exit::InputOutput, "cannot notify the service manager", &error)
    })
}

fn log_status(parts: &Parts) {
    report::lines(&parts.control.status()).iter().for_each(|line| log::info!("{line}"));
}

/// Returns whether the committed cluster configuration gives this node a vote.
fn votes(driver: &Driver) -> bool {
    driver.committed().config.members.find(driver.name()).is_some_and(Member::votes)
}
