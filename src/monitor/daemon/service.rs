//! The state of monitoring that all threads share, and the start of its own thread.

use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, unbounded};
use quorate_alerting::clock::{ClockSample, ClusterClock};
use quorate_alerting::probing::reports::ReportTable;
use quorate_alerting::record::currency::Confirmation;
use quorate_alerting::record::{Incident, Record, Subject};
use quorate_alerting::time::Now;
use quorate_config::wire::attachment::has_incident_record;
use quorate_node::control::Control;
use quorate_node::core::driver::{Driver, Notice};
use quorate_node::extension::ExtensionContext;
use quorate_node::peer_requests::PeerRequests;
use quorate_probe::client::DeliveryFallbacks;
use quorate_probe::kinds::ProbeContext;
use quorate_protocol::durable::Document;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_protocol::types::Position;
use quorate_system::clock;
use quorate_system::thread::lock;
use quorate_system::thread::spawn_with_stack;

use crate::daemon::committed::{CommittedState, ShownState};
use crate::daemon::contact_watch::ContactEvidence;
use crate::daemon::event_loop::{self, LoopInput};
use crate::daemon::preparation::DeliveryPreparation;
use crate::daemon::relay::RelayedState;
use crate::daemon::self_watch::WatchState;
use crate::daemon::test_messages::Rehearsals;
use crate::daemon::windows::Windows;
use crate::history::UptimeHistory;
use crate::settings::Monitoring;

/// Most inputs that wait for the `monitor` thread, apart from the results of its own threads.
const INPUTS_MAX: usize = 1024;
/// Its stack, in bytes: the compressor of the record builds its tables there.
pub(super) const STACK: usize = 1 << 20;

/// Monitoring on this node.
pub struct Monitor {
    pub(super) driver: Arc<Driver>,
    pub(super) peers: Arc<PeerRequests>,
    /// The source of this node's status, once it can answer clients.
    pub(super) control: OnceLock<Weak<Control>>,
    pub(super) node: Name,
    probe_context: Arc<ProbeContext>,
    /// The same for contacts, with `fallbacks`.
    pub(super) delivery_context: ProbeContext,
    pub(super) fallbacks: Arc<DeliveryFallbacks>,
    pub(super) preparation: Mutex<DeliveryPreparation>,
    history: UptimeHistory,
    pub(super) watch: WatchState,
    /// The driver takes this lock under its own, so it is held only to copy.
    latest: Mutex<LatestDocument>,
    latest_changed: Condvar,
    decoded: Mutex<Option<Arc<CommittedState>>>,
    /// A later state than the committed one, or a later confirmation, from a peer.
    pub(super) relayed: Mutex<Option<RelayedState>>,
    clock: Mutex<ClusterClock>,
    reports: Mutex<Arc<ReportTable>>,
    pub(super) rehearsals: Mutex<Rehearsals>,
    pub(super) contact_evidence: Mutex<ContactEvidence>,
    pub(super) inputs: (Sender<LoopInput>, Receiver<LoopInput>),
}

struct LatestDocument {
    document: Document,
    small: Arc<[Name]>,
    /// Whether the `monitor` thread runs, and will look at it.
    has_thread: bool,
}

/// Monitoring at one moment, for people.
#[derive(Clone)]
pub struct MonitorView {
    /// The checks and contacts of the latest committed document that this node knows.
    pub settings: Arc<Monitoring>,
    pub record: Arc<Record>,
    /// What each node sees. An observer that probes nothing gets no reports.
    pub reports: Arc<ReportTable>,
    /// The maintenance windows.
    pub windows: Arc<Windows>,
    pub node: Name,
    /// The master, while it confirms that `record` is current (M13). Otherwise every state is
    /// unknown: there is no master, or this node does not get what it commits.
    pub master: Option<Name>,
    /// When it last did.
    pub(super) confirmed: LocalTime,
    pub now: Now,
}

impl MonitorView {
    /// The subject under which the uptime history has `subject` (M16).
    pub fn history_of(&self, subject: &Subject) -> Subject {
        self.record.history_of(subject)
    }

    /// The incidents of the history and of the record, each once, oldest first.
    pub fn all_incidents(&self, history: &UptimeHistory) -> Vec<Incident> {
        self.record.with_archived(history.incidents(WallTime(0), WallTime(u64::MAX)))
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Monitor({})", self.node)
    }
}

impl Monitor {
    /// Follows the documents that the node commits, and monitors whenever they ask for it.
    pub(super) fn start(context: &ExtensionContext<'_>) -> Arc<Self> {
        let ExtensionContext { driver, peers, settings, limits, state_dir, .. } = *context;
        let probes = ProbeContext::new(settings, limits);
        let fallbacks = Arc::<DeliveryFallbacks>::default();
        let monitor = Arc::new(Self {
            driver: Arc::clone(driver),
            node: driver.name().as_str().into(),
            delivery_context: ProbeContext::new(settings, limits)
                .for_delivery(&probes, Arc::clone(&fallbacks)),
            probe_context: Arc::new(probes),
            preparation: Mutex::new(DeliveryPreparation::load(state_dir, &fallbacks)),
            fallbacks,
            peers: Arc::clone(peers),
            control: OnceLock::new(),
            history: UptimeHistory::new(state_dir),
            watch: WatchState::load(driver.name().as_str().into(), state_dir),
            latest: Mutex::new(LatestDocument {
                document: driver.committed(),
                small: Arc::default(),
                has_thread: false,
            }),
            latest_changed: Condvar::new(),
            decoded: Mutex::default(),
            relayed: Mutex::default(),
            clock: Mutex::new(ClusterClock::new(driver.name().as_str().into())),
            reports: Mutex::default(),
            rehearsals: Mutex::default(),
            contact_evidence: Mutex::default(),
            inputs: unbounded(),
        });
        let theirs = Arc::clone(&monitor);
        driver.subscribe(move |notice| {
            if let Notice::Committed(document) = notice {
                theirs.follow(document);
            }
        });
        let theirs = Arc::clone(&monitor);
        peers.register(move |peer, request, bytes| theirs.answer(peer, request, bytes));
        monitor
    }

    /// Everything at this moment; none if cluster.yaml has no monitoring.
    pub fn view(&self) -> Option<MonitorView> {
        // In this order: a confirmation is about the state that this node had by then.
        let confirmation = self.confirmation();
        let shown = self.shown();
        let (settings, windows) = shown.settings.clone()?;
        Some(MonitorView {
            settings,
            record: Arc::clone(&shown.record),
            reports: Arc::clone(&self.reports()),
            windows,
            node: self.node.clone(),
            confirmed: confirmation.as_ref().map(|it| it.at).unwrap_or_default(),
            master: confirmation.map(|it| it.master),
            now: self.now(),
        })
    }

    /// Whether a master has lately confirmed this node's own cluster.yaml.
    pub fn knows_latest_document(&self) -> bool {
        let now = machine_time().local;
        self.own_confirmation(now).is_some_and(|it| it.is_current(now))
    }

    /// Whether there are checks whose states this node does not know (M13). It does not block.
    pub fn is_behind(&self) -> bool {
        let is_monitoring = lock(&self.latest).document.config.is_monitoring;
        is_monitoring && self.confirmation().is_none()
    }

    /// Cluster time, and this machine's monotonic time (M14).
    pub fn now(&self) -> Now {
        let mut clock = self.clock();
        let machine = machine_time();
        let now = clock.read(machine);
        self.probe_context.correct_clock(machine.wall, now.wall);
        now
    }

    /// Whether this node knows enough clocks to judge by cluster time.
    pub(super) fn has_time(&self) -> bool {
        let now = self.now().local;
        self.clock().is_settled(now)
    }

    /// How far this machine's clock is from cluster time.
    pub(super) fn clock_error(&self) -> Duration {
        let ClockSample { machine, cluster, .. } = self.clock_sample();
        Duration::from_millis(machine.0.abs_diff(cluster.0))
    }

    pub(super) fn clock_sample(&self) -> ClockSample {
        self.clock().sample(machine_time())
    }

    /// It is held only to compute.
    pub(super) fn clock(&self) -> MutexGuard<'_, ClusterClock> {
        lock(&self.clock)
    }

    /// The latest confirmation, first-hand or through a peer, if it still holds. This is the only
    /// place that decides whether readers may take the record for the present state (M13).
    fn confirmation(&self) -> Option<Confirmation> {
        let now = machine_time().local;
        let relayed = lock(&self.relayed).as_ref().map(|copy| copy.confirmation.clone());
        let all = self.own_confirmation(now).into_iter().chain(relayed);
        all.max_by_key(|it| it.at).filter(|it| it.is_current(now))
    }

    /// When this node last knew first-hand that its committed document was the latest.
    pub(super) fn own_confirmation(&self, now: LocalTime) -> Option<Confirmation> {
        let heartbeat = self.heartbeat();
        if self.driver.lease().term_at(clock::now()).is_some() {
            return Some(Confirmation { master: self.node.clone(), at: now, heartbeat });
        }
        let holder = self.driver.snapshot().lease_holder.clone();
        let heard = self.driver.last_confirmation()?;
        (heard.is_acting || holder.as_ref() == Some(&heard.master)).then_some(())?;
        let at = LocalTime(heard.at.boot_ns / 1_000_000);
        Some(Confirmation { master: heard.master.as_str().into(), at, heartbeat })
    }

    pub(super) fn heartbeat(&self) -> Duration {
        self.driver.snapshot().place.heartbeat
    }

    /// The latest committed state that this node knows: its own, or that of a peer.
    pub(super) fn shown(&self) -> Arc<ShownState> {
        let relayed = lock(&self.relayed).as_ref().map(|copy| Arc::clone(&copy.state));
        let own = Arc::clone(&self.committed().shown);
        relayed.filter(|copy| copy.position > own.position).unwrap_or(own)
    }

    /// The other voters that take part in monitoring.
    pub(super) fn other_voters(&self) -> Vec<Name> {
        self.committed().voters().into_iter().filter(|it| *it != self.node).collect()
    }

    /// Takes the members that are known to run the small build.
    pub(super) fn set_small_nodes(&self, small: &[Name]) {
        let mut latest = lock(&self.latest);
        if *latest.small != *small {
            latest.small = small.into();
        }
    }

    /// Uptime, latency and ended incidents, as this node keeps them.
    pub fn history(&self) -> &UptimeHistory {
        &self.history
    }

    /// What probes need from this node's settings.
    pub(crate) fn probe_context(&self) -> Arc<ProbeContext> {
        Arc::clone(&self.probe_context)
    }

    /// The committed document, decoded by the first thread that asks for it.
    pub(super) fn committed(&self) -> Arc<CommittedState> {
        let mut decoded = lock(&self.decoded);
        let latest = lock(&self.latest);
        let document = latest.document.clone();
        let small = Arc::clone(&latest.small);
        drop(latest);
        let current = match decoded.take() {
            Some(known) if known.document.position == document.position && known.small == small => {
                known
            }
            before => {
                let now = machine_time().wall;
                let new = CommittedState::of(document, small, before.as_deref(), &self.driver, now);
                self.clock().follow(new.voters(), new.record.latest_time());
                Arc::new(new)
            }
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
                Err(error) => log::error!("{error}; restart this node"),
            }
        }
        drop(latest);
        self.latest_changed.notify_all();
        self.offer(LoopInput::Committed);
    }
}

/// The clocks of this machine. Its time of day may be wrong: see [`Monitor::now`].
fn machine_time() -> Now {
    let reading = clock::read();
    let [wall, local] = [reading.wall_ns, reading.moment.boot_ns].map(|ns| ns / 1_000_000);
    Now { wall: WallTime(wall), local: LocalTime(local) }
}
