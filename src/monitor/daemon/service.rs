//! `Monitor`, the monitoring state that all threads share. It tracks the committed document, and
//! starts the `monitor` thread when there is something to monitor.
//!
//! The committed state exists in several forms:
//!
//! | form | content | written by |
//! |---|---|---|
//! | `latest` | this node's committed document, not yet decoded | `follow`, at each commit |
//! | `decoded` | the decoded form of `latest` | `committed`, on demand |
//! | `relayed` | a peer's copy, while the master's commits do not arrive | the module `relay` |
//!
//! `committed` returns this node's own state, on which probes and the master's decisions rely.
//! `newest_state` returns the relayed copy instead if that is newer. It serves reports, the uptime
//! history and the sending of messages.
//!
//! Locks are nested only in these orders:
//!
//! - `decoded`, then the driver's lock, then `latest`. `committed` holds `decoded` while it reads
//!   `latest`, and while it reports a damaged record to the driver. The driver holds its lock while
//!   it calls `follow`, so `follow` must never call `committed`.
//! - `decoded` or `reports`, then `clock`. Note that `now` locks `clock`.
//! - `reports`, then `recent_probes`.
//! - The two locks in `watch`, as `WatchState` describes.

use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, unbounded};
use quorate_alerting::clock::{ClockSample, ClusterClock};
use quorate_alerting::probing::reports::ReportTable;
use quorate_alerting::record::currency::Confirmation;
use quorate_alerting::record::{Incident, Record, Subject};
use quorate_alerting::time::Now;
use quorate_node::control::Control;
use quorate_node::core::driver::{Driver, Notice};
use quorate_node::extension::ExtensionContext;
use quorate_node::peer_requests::PeerRequests;
use quorate_probe::client::DeliveryFallbacks;
use quorate_probe::kinds::ProbeContext;
use quorate_protocol::durable::Document;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_protocol::types::{Position, Term};
use quorate_system::clock;
use quorate_system::thread::{lock, spawn_with_stack};
use quorate_wire::attachment::has_incident_record;

use crate::daemon::committed::{CommittedState, ShownState};
use crate::daemon::contact_watch::ContactEvidence;
use crate::daemon::event_loop::{self, LoopInput};
use crate::daemon::preparation::DeliveryPreparation;
use crate::daemon::received_beats::ReceivedBeats;
use crate::daemon::recent_probes::RecentProbes;
use crate::daemon::relay::RelayedState;
use crate::daemon::self_watch::WatchState;
use crate::daemon::test_messages::Rehearsals;
use crate::daemon::windows::Windows;
use crate::history::UptimeHistory;
use crate::settings::Monitoring;

/// The maximum length of the input queue of the `monitor` thread. Further inputs are dropped,
/// except for results from the worker threads that it has started.
const INPUTS_MAX: usize = 1024;
/// The stack size of the `monitor` thread, in bytes. It is large because the compressor for the
/// incident record builds its tables on the stack.
pub(super) const STACK: usize = 1 << 20;

/// The shared state of monitoring on this node.
pub struct Monitor {
    pub(super) driver: Arc<Driver>,
    pub(super) peers: Arc<PeerRequests>,
    /// The control server, which is asked for this node's status. It is set once the daemon accepts
    /// clients.
    pub(super) control: OnceLock<Weak<Control>>,
    pub(super) node: Name,
    probe_context: Arc<ProbeContext>,
    /// The context for sending to contacts, like `probe_context` for probes. When a name lookup
    /// fails or a secret file is unreadable, this context uses the addresses or the secret cached
    /// in `fallbacks`.
    pub(super) delivery_context: ProbeContext,
    pub(super) fallbacks: Arc<DeliveryFallbacks>,
    pub(super) preparation: Mutex<DeliveryPreparation>,
    history: UptimeHistory,
    pub(super) watch: WatchState,
    /// The latest committed document (cluster.yaml with the incident record).
    ///
    /// Hold this mutex only long enough to copy a value. The election code takes this mutex while
    /// it holds its own lock, so the whole election stalls for as long as the mutex is busy.
    latest: Mutex<LatestDocument>,
    /// Wakes `await_position` when `follow` has stored a document.
    latest_changed: Condvar,
    /// The decoded form of `latest`, which is cached. It is `None` until `committed` is first
    /// called.
    decoded: Mutex<Option<Arc<CommittedState>>>,
    /// A copy of the committed state that was fetched from a peer, because this node does not get
    /// it from the master. The copy may be newer than this node's own state, or the master may have
    /// confirmed it more recently.
    pub(super) relayed: Mutex<Option<RelayedState>>,
    clock: Mutex<ClusterClock>,
    /// The probe results of all nodes. A view keeps a clone of the `Arc`, so writers use
    /// `Arc::make_mut`, which copies the table while a view shares it.
    reports: Mutex<Arc<ReportTable>>,
    /// The last few results that have passed through `reports`. They are kept apart from that
    /// table, so that they are not copied with it.
    pub(super) recent_probes: Mutex<RecentProbes>,
    pub(super) received_beats: Mutex<ReceivedBeats>,
    /// The simulated incidents of recent `--rehearse` requests.
    pub(super) rehearsals: Mutex<Rehearsals>,
    pub(super) contact_evidence: Mutex<ContactEvidence>,
    /// Both ends of the input queue of the `monitor` thread.
    pub(super) inputs: (Sender<LoopInput>, Receiver<LoopInput>),
}

struct LatestDocument {
    document: Document,
    /// The members that run the small build, which has no monitoring.
    small: Arc<[Name]>,
    /// Whether the `monitor` thread is running, and so will process this document. `follow` sets
    /// this when it starts the thread, and the thread clears it in `try_mark_thread_stopped`. It
    /// shares a lock with `document`, so that no commit is missed while the thread exits.
    has_thread: bool,
}

/// A snapshot of the monitoring state, from which reports and pages are built.
#[derive(Clone)]
pub struct MonitorView {
    /// The checks and contacts of the latest committed document that this node knows.
    pub settings: Arc<Monitoring>,
    pub record: Arc<Record>,
    /// The latest probe results of each node. The table is empty on an observer (a non-voting
    /// member) that runs no probes.
    pub reports: Arc<ReportTable>,
    /// The maintenance windows.
    pub windows: Arc<Windows>,
    pub node: Name,
    /// The name of the master that confirms `record` as current (M13). `None` if there is no
    /// master, or if this node does not receive its commits. The states of the checks are then
    /// shown as unknown.
    pub master: Option<Name>,
    /// The term of the master that has committed `record`.
    pub term: Term,
    /// When the master last confirmed that `record` is current.
    pub confirmed: LocalTime,
    pub now: Now,
}

impl MonitorView {
    /// Returns the key under which the uptime history stores the samples of `subject`. A renamed
    /// check keeps the key that it had before the rename (M16).
    pub fn history_of(&self, subject: &Subject) -> Subject {
        self.record.history_of(subject)
    }

    /// Returns all incidents from the history and from the record, without duplicates, oldest
    /// first.
    pub fn all_incidents(&self, history: &UptimeHistory) -> Vec<Incident> {
        let mut all = self.with_dependent_outages(history);
        all.retain(|incident| !incident.is_dependent);
        all
    }

    /// Like [`Self::all_incidents`], but with the outages that only the public pages show (M37).
    pub fn with_dependent_outages(&self, history: &UptimeHistory) -> Vec<Incident> {
        let mut all = self.record.with_archived(history.incidents(WallTime(0), WallTime(u64::MAX)));
        all.extend(self.record.dependent_outages.iter().cloned());
        all
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Monitor({})", self.node)
    }
}

impl Monitor {
    /// Creates the monitor and subscribes to committed documents. Monitoring begins once a document
    /// has monitoring settings.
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
            recent_probes: Mutex::default(),
            received_beats: Mutex::default(),
            rehearsals: Mutex::default(),
            contact_evidence: Mutex::default(),
            inputs: unbounded(),
        });

        let subscriber = Arc::clone(&monitor);
        driver.subscribe(move |notice| {
            if let Notice::Committed(document) = notice {
                subscriber.follow(document);
            }
        });

        let handler = Arc::clone(&monitor);
        peers.register(move |peer, request, bytes| handler.answer(peer, request, bytes));
        monitor
    }

    /// Returns a snapshot of the current state, or `None` if cluster.yaml has no monitoring.
    pub fn view(&self) -> Option<MonitorView> {
        // `confirmation` is the master's assurance that this node's state is up to date. Read it
        // before the state. In the opposite order, a commit could arrive in between, and the old
        // state would be shown as current on the strength of the new state's confirmation.
        let confirmation = self.confirmation();
        let shown = self.newest_state();
        let (settings, windows) = shown.settings.clone()?;

        Some(MonitorView {
            settings,
            record: Arc::clone(&shown.record),
            reports: Arc::clone(&self.reports()),
            windows,
            node: self.node.clone(),
            term: shown.position.term,
            confirmed: confirmation.as_ref().map(|it| it.at).unwrap_or_default(),
            master: confirmation.map(|it| it.master),
            now: self.now(),
        })
    }

    /// Returns whether a master has recently confirmed that this node has the latest cluster.yaml.
    /// Unlike in `is_behind`, a confirmation that a peer has relayed does not count, because it
    /// covers only the peer's copy.
    pub fn knows_latest_document(&self) -> bool {
        let now = machine_time().local;
        self.own_confirmation(now).is_some_and(|it| it.is_current(now))
    }

    /// Returns whether this node's check states may be outdated: monitoring is configured, but no
    /// master confirms that the states are current (M13). Never blocks.
    pub fn is_behind(&self) -> bool {
        let is_monitoring = lock(&self.latest).document.config.is_monitoring;
        is_monitoring && self.confirmation().is_none()
    }

    /// Returns the cluster time, together with this machine's monotonic time (M14).
    pub fn now(&self) -> Now {
        let mut clock = self.clock();
        let machine = machine_time();
        let now = clock.read(machine);
        self.probe_context.correct_clock(machine.wall, now.wall);
        now
    }

    /// Returns whether this node has samples from enough clocks to rely on the cluster time.
    pub(super) fn has_reliable_time(&self) -> bool {
        let now = self.now().local;
        self.clock().is_settled(now)
    }

    /// Returns how far this machine's clock is from the cluster time.
    pub(super) fn clock_error(&self) -> Duration {
        let ClockSample { machine, cluster, .. } = self.clock_sample();
        Duration::from_millis(machine.0.abs_diff(cluster.0))
    }

    pub(super) fn clock_sample(&self) -> ClockSample {
        self.clock().sample(machine_time())
    }

    /// Locks the cluster clock. Do not block while holding the guard.
    pub(super) fn clock(&self) -> MutexGuard<'_, ClusterClock> {
        lock(&self.clock)
    }

    /// Returns the master's latest confirmation that this node's incident record is up to date, or
    /// `None` if it has expired. The confirmation may have arrived directly or through a peer. The
    /// record may be shown as the current state only while this returns `Some` (M13).
    fn confirmation(&self) -> Option<Confirmation> {
        let now = machine_time().local;
        let relayed = lock(&self.relayed).as_ref().map(|copy| copy.confirmation.clone());
        let all = self.own_confirmation(now).into_iter().chain(relayed);
        all.max_by_key(|it| it.at).filter(|it| it.is_current(now))
    }

    /// Returns the master's latest confirmation that this node has the current cluster.yaml and
    /// incident record. Only a confirmation that came directly from the master counts. If this node
    /// is the master, it confirms its own state as of `now`.
    pub(super) fn own_confirmation(&self, now: LocalTime) -> Option<Confirmation> {
        let heartbeat = self.heartbeat();
        if self.driver.lease().term_at(clock::now()).is_some() {
            return Some(Confirmation { master: self.node.clone(), at: now, heartbeat });
        }

        // `received` came with the heartbeat of a node that claims to be master. Accept it only if
        // that claim is certain: the sender is already running the services (`is_acting`), or is
        // known to hold the lease.
        let owner = self.driver.snapshot().lease_owner.clone();
        let received = self.driver.last_confirmation()?;
        if !received.is_acting && owner.as_ref() != Some(&received.master) {
            return None;
        }

        let at = LocalTime(received.at.boot_ns / 1_000_000);
        Some(Confirmation { master: received.master.as_str().into(), at, heartbeat })
    }

    /// Returns the interval at which the master sends the election protocol's heartbeats to the
    /// other nodes.
    pub(super) fn heartbeat(&self) -> Duration {
        self.driver.snapshot().place.heartbeat
    }

    /// Returns the latest committed state that this node knows, which is its own or a newer copy
    /// from a peer.
    pub(super) fn newest_state(&self) -> Arc<ShownState> {
        let relayed = lock(&self.relayed).as_ref().map(|copy| Arc::clone(&copy.state));
        let own = Arc::clone(&self.committed().shown);
        relayed.filter(|copy| copy.position > own.position).unwrap_or(own)
    }

    /// Returns the other voters that take part in monitoring.
    pub(super) fn other_voters(&self) -> Vec<Name> {
        self.committed().voters().into_iter().filter(|it| *it != self.node).collect()
    }

    /// Stores the members that are known to run the small build, which has no monitoring.
    pub(super) fn set_small_nodes(&self, small: &[Name]) {
        let mut latest = lock(&self.latest);
        if *latest.small != *small {
            latest.small = small.into();
        }
    }

    /// Returns this node's history of uptime, latency and ended incidents.
    pub fn history(&self) -> &UptimeHistory {
        &self.history
    }

    /// Returns the parts of this node's settings that probes need.
    pub(crate) fn probe_context(&self) -> Arc<ProbeContext> {
        Arc::clone(&self.probe_context)
    }

    /// Returns the decoded committed document. The first caller after a commit decodes it, and
    /// later callers get the cached result.
    pub(super) fn committed(&self) -> Arc<CommittedState> {
        let mut decoded = lock(&self.decoded);
        let latest = lock(&self.latest);
        let document = latest.document.clone();
        let small = Arc::clone(&latest.small);
        drop(latest);

        let current = match decoded.take() {
            Some(cached)
                if cached.document.position == document.position && cached.small == small =>
            {
                cached
            }
            before => {
                // Decode the document. The parts that have not changed are reused from `before`,
                // the previously decoded state.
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

    /// Locks the table with the probe results of all nodes.
    pub(super) fn reports(&self) -> MutexGuard<'_, Arc<ReportTable>> {
        lock(&self.reports)
    }

    /// Passes `input` to the `monitor` thread. The input is dropped if that thread is not running
    /// or its queue is full.
    pub(super) fn try_send_input(&self, input: LoopInput) {
        let (sender, _) = &self.inputs;
        if lock(&self.latest).has_thread && sender.len() < INPUTS_MAX {
            self.send_input(input);
        }
    }

    /// Passes `input` to the `monitor` thread, even if its queue is full. Worker threads use this
    /// for their results, which must not be dropped.
    pub(super) fn send_input(&self, input: LoopInput) {
        let (sender, _) = &self.inputs;
        sender.send(input).expect("the receiver lives as long as the sender");
    }

    /// Marks the `monitor` thread as stopped, and returns true if the thread may exit. The thread
    /// calls this when it finds nothing to do in the committed document at `position`. If a newer
    /// document has arrived since, there may be new work, so nothing is marked and the result is
    /// false.
    pub(super) fn try_mark_thread_stopped(&self, position: Position) -> bool {
        let mut latest = lock(&self.latest);
        let may_end = latest.document.position == position;
        latest.has_thread = !may_end;
        may_end
    }

    /// Stores a newly committed document, and starts the `monitor` thread if it is needed. Runs
    /// under the driver's lock.
    fn follow(self: &Arc<Self>, document: &Document) {
        let mut latest = lock(&self.latest);
        latest.document = document.clone();

        // Start the `monitor` thread. It is also needed if monitoring was removed from cluster.yaml
        // but an incident record remains.
        if !latest.has_thread && (document.config.is_monitoring || has_incident_record(document)) {
            let monitor = Arc::clone(self);
            match spawn_with_stack("monitor", STACK, Box::new(move || event_loop::run(&monitor))) {
                Ok(_) => latest.has_thread = true,
                Err(error) => log::error!("{error}; restart this node"),
            }
        }

        drop(latest);
        self.latest_changed.notify_all();
        self.try_send_input(LoopInput::Committed);
    }
}

/// Reads this machine's own clocks. Its wall clock may be wrong; see [`Monitor::now`] for the
/// cluster time.
fn machine_time() -> Now {
    let reading = clock::read();
    Now {
        wall: WallTime(reading.wall_ns / 1_000_000),
        local: LocalTime(reading.moment.boot_ns / 1_000_000),
    }
}
