//! The state of monitoring that all threads share, and the start of its own thread.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, unbounded};

use crate::daemon::core::driver::Driver;
use crate::daemon::monitor::committed::CommittedState;
use crate::daemon::monitor::event_loop::{self, LoopInput};
use crate::daemon::monitor::history::UptimeHistory;
use crate::daemon::monitor::probe::ProbeContext;
use crate::daemon::monitor::windows::Windows;
use crate::monitor::config::Name;
use crate::monitor::record::{Incident, Record};
use crate::monitor::reports::ReportTable;
use crate::monitor::time::{LocalTime, Now, WallTime};
use crate::protocol::durable::Document;
use crate::protocol::types::Position;
use crate::settings::monitoring::Monitoring;
use crate::system::clock;
use crate::system::thread::lock;
use crate::system::thread::spawn_with_stack;
use crate::wire::attachment::has_incident_record;

/// Most inputs that wait for the `monitor` thread, apart from the results of its own threads.
const INPUTS_MAX: usize = 1024;
/// Its stack, in bytes: the compressor of the record builds its tables there.
const STACK: usize = 1 << 20;

/// Monitoring on this node.
pub struct Monitor {
    pub(super) driver: Arc<Driver>,
    pub(super) node: Name,
    probe_context: Arc<ProbeContext>,
    history: UptimeHistory,
    /// The driver takes this lock under its own, so it is held only to copy.
    latest: Mutex<LatestDocument>,
    latest_changed: Condvar,
    decoded: Mutex<Option<Arc<CommittedState>>>,
    reports: Mutex<Arc<ReportTable>>,
    /// The latest simulated incidents with their contacts, so that an end has the key of its start.
    pub(super) rehearsals: Mutex<Vec<(Name, Incident)>>,
    pub(super) inputs: (Sender<LoopInput>, Receiver<LoopInput>),
}

struct LatestDocument {
    document: Document,
    /// Whether the `monitor` thread runs, and will look at it.
    has_thread: bool,
}

/// Monitoring at one moment, for people.
#[derive(Clone)]
pub struct MonitorView {
    /// The checks and contacts of the committed document.
    pub settings: Arc<Monitoring>,
    /// The committed record.
    pub record: Arc<Record>,
    /// What each node sees. An observer that probes nothing gets no reports.
    pub reports: Arc<ReportTable>,
    /// The maintenance windows.
    pub windows: Arc<Windows>,
    /// This node.
    pub node: Name,
    /// The master. Without one nobody judges, and the record is out of date.
    pub master: Option<Name>,
    /// The moment.
    pub now: Now,
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Monitor({})", self.node)
    }
}

impl Monitor {
    /// Follows the documents that `driver` commits, and monitors whenever they ask for it.
    #[must_use]
    pub fn start(driver: &Arc<Driver>, probe_context: ProbeContext, state_dir: &Path) -> Arc<Self> {
        let monitor = Arc::new(Self {
            driver: Arc::clone(driver),
            node: driver.name().as_str().into(),
            probe_context: Arc::new(probe_context),
            history: UptimeHistory::new(state_dir),
            latest: Mutex::new(LatestDocument { document: driver.committed(), has_thread: false }),
            latest_changed: Condvar::new(),
            decoded: Mutex::default(),
            reports: Mutex::default(),
            rehearsals: Mutex::default(),
            inputs: unbounded(),
        });
        let theirs = Arc::clone(&monitor);
        driver.on_commit(move |document| theirs.follow(document));
        if let Some(network) = driver.network() {
            let theirs = Arc::clone(&monitor);
            network.set_monitor_handler(Box::new(move |peer, frame| theirs.serve(peer, frame)));
        }
        monitor
    }

    /// Everything at this moment; none if cluster.yaml has no monitoring.
    #[must_use]
    pub fn view(&self) -> Option<MonitorView> {
        let committed = self.committed();
        let (settings, windows) = committed.settings.clone()?;
        Some(MonitorView {
            settings,
            record: Arc::clone(&committed.record),
            reports: Arc::clone(&self.reports()),
            windows,
            node: self.node.clone(),
            master: self.driver.snapshot().summary.master.as_ref().map(|it| it.as_str().into()),
            now: now(),
        })
    }

    /// Uptime, latency and ended incidents, as this node keeps them.
    #[must_use]
    pub fn history(&self) -> &UptimeHistory {
        &self.history
    }

    /// What probes need from this node's settings.
    #[must_use]
    pub fn probe_context(&self) -> Arc<ProbeContext> {
        Arc::clone(&self.probe_context)
    }

    /// The committed document, decoded by the first thread that asks for it.
    pub(super) fn committed(&self) -> Arc<CommittedState> {
        let mut decoded = lock(&self.decoded);
        let document = lock(&self.latest).document.clone();
        let current = match decoded.take() {
            Some(known) if known.document.position == document.position => known,
            before => Arc::new(CommittedState::of(document, before.as_deref(), &self.driver)),
        };
        Arc::clone(decoded.insert(current))
    }

    /// Waits at most `limit` until this node knows that `position` is committed.
    pub(super) fn await_position(&self, position: Position, limit: Duration) {
        let is_behind = |latest: &mut LatestDocument| latest.document.position < position;
        drop(self.latest_changed.wait_timeout_while(lock(&self.latest), limit, is_behind));
    }

    /// The reports of all nodes.
    pub(super) fn reports(&self) -> MutexGuard<'_, Arc<ReportTable>> {
        lock(&self.reports)
    }

    /// Passes `input` to the `monitor` thread. It is dropped if there is none, or that is behind.
    pub(super) fn offer(&self, input: LoopInput) {
        if lock(&self.latest).has_thread && self.inputs.0.len() < INPUTS_MAX {
            self.deliver(input);
        }
    }

    /// Passes the result of one of its own threads to the `monitor` thread.
    pub(super) fn deliver(&self, input: LoopInput) {
        self.inputs.0.send(input).expect("the receiver lives as long as the sender");
    }

    /// The `monitor` thread has nothing to do under the document at `position`. Returns whether it
    /// may end, because there is no later one.
    pub(super) fn retire(&self, position: Position) -> bool {
        let mut latest = lock(&self.latest);
        latest.has_thread = latest.document.position != position;
        !latest.has_thread
    }

    /// Takes a committed document, under the driver's lock.
    fn follow(self: &Arc<Self>, document: &Document) {
        let mut latest = lock(&self.latest);
        latest.document = document.clone();
        if !latest.has_thread && (document.config.is_monitoring || has_incident_record(document)) {
            let theirs = Arc::clone(self);
            match spawn_with_stack("monitor", STACK, Box::new(move || event_loop::run(&theirs))) {
                Ok(_) => latest.has_thread = true,
                Err(error) => log::error!("no thread for monitoring: {error}; restart this node"),
            }
        }
        drop(latest);
        self.latest_changed.notify_all();
        self.offer(LoopInput::Committed);
    }
}

/// The time, as monitoring reads it.
pub(super) fn now() -> Now {
    let reading = clock::read();
    let [wall, local] = [reading.wall_ns, reading.moment.boot_ns].map(|ns| ns / 1_000_000);
    Now { wall: WallTime(wall), local: LocalTime(local) }
}
