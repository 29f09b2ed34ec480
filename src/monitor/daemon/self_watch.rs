//! Monitors the cluster itself.
//!
//! `ClusterSampler` regularly records which voters are reachable (M8).
//!
//! Without a master, no alert can be committed. A node that has no master therefore alerts the
//! contacts directly, on the thread in `quorum_alerter` (M10). That thread also shares the alert
//! with the reachable peers, stores it on disk, and hands it over to the next master.

mod quorum_alerter;

use std::cell::LazyCell;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use log::Level;
use quorate_alerting::cluster::roster::{ClusterSample, Roster, VoterLink, VoterSample};
use quorate_alerting::sending::quorum::{QuorumAlert, QuorumInputs, QuorumMemory, QuorumWatch};
use quorate_node::core::driver::Driver;
use quorate_protocol::holders::HolderReports;
use quorate_protocol::membership::{Member, Override};
use quorate_protocol::status::PeerStatus;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_protocol::types::NodeId;
use quorate_system::logger::repeated;
use quorate_system::thread::{lock, spawn};
use quorate_wire::control::LinkState;

use crate::daemon::service::Monitor;

use quorum_alerter::QuorumAlerter;

/// The file in the state directory that stores the alert about a lost quorum. It is created when
/// the quorum is lost, and removed once a master has taken over the alert.
const FILE: &str = "quorum-alert.json";
/// How often the state of the cluster is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(400);

/// The state about voters and the quorum that the monitoring threads share. To take both locks,
/// lock `roster` first.
pub(super) struct WatchState {
    roster: Mutex<Roster>,
    quorum: Mutex<QuorumWatch>,
    file: PathBuf,
}

impl WatchState {
    pub(super) fn load(node: Name, state_dir: &Path) -> Self {
        let file = state_dir.join(FILE);
        let memory = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(QuorumMemory::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let memory = memory.unwrap_or_else(|error| {
            let file = file.display();
            log::warn!("cannot read {file}: {error}; an alert about the quorum may be repeated");
            QuorumMemory::default()
        });

        let quorum = Mutex::new(QuorumWatch::restore(memory));
        Self { roster: Mutex::new(Roster::new(node)), quorum, file }
    }

    pub(super) fn roster(&self) -> MutexGuard<'_, Roster> {
        lock(&self.roster)
    }

    fn memory(&self) -> QuorumMemory {
        lock(&self.quorum).memory().clone()
    }
}

/// Regularly samples the cluster's state, on the `monitor` thread. If the quorum is lost, it starts
/// the `quorum` thread, which sends the alert about that.
#[derive(Default)]
pub(super) struct ClusterSampler {
    /// When the next sample is due.
    next: LocalTime,
    alerter: Option<JoinHandle<()>>,
}

impl ClusterSampler {
    pub(super) fn advance(&mut self, monitor: &Arc<Monitor>) {
        let local = monitor.now().local;
        if local < self.next {
            return;
        }

        self.next = local.after(SAMPLE_INTERVAL);
        let sample = sample(&monitor.driver, monitor.now().wall);
        monitor.set_small_nodes(&sample.small);
        monitor.watch.roster().observe(sample, local);

        monitor.prepare_deliveries();
        monitor.watch_contacts();

        // Start the `quorum` thread if it has work: an alert about a lost quorum that must be sent,
        // shared with the peers or saved to disk. Without such an alert, `watch.memory()` is empty.
        let has_work = monitor.decide_quorum(|watch, inputs| {
            watch.advance(inputs);
            *watch.memory() != QuorumMemory::default()
        });
        if has_work && self.alerter.as_ref().is_none_or(JoinHandle::is_finished) {
            let alerter = QuorumAlerter::new(monitor);
            let log_failure = |error: &io::Error| {
                repeated(Level::Error, format!("cannot report the lost quorum: {error}"));
            };
            self.alerter = spawn("quorum", move || alerter.run()).inspect_err(log_failure).ok();
        }
    }
}

/// Returns the voters and the master as the election protocol on this node sees them.
fn sample(driver: &Driver, now: WallTime) -> ClusterSample {
    let status = driver.status();
    let config = driver.committed().config;
    let name = |id: &NodeId| Name::from(id.as_str());
    let connections = LazyCell::new(|| driver.connections());

    let voter = |member: &Member| {
        let peer = status.peers.iter().find(|peer| peer.id == member.id);
        let reaches_member =
            |other: &PeerStatus| other.is_heard && other.hears.contains(&member.id);
        let link = match peer {
            Some(peer) if peer.is_heard => VoterLink::Direct,
            _ if status.peers.iter().any(reaches_member) => VoterLink::ThroughPeer,
            _ => VoterLink::Silent,
        };

        // `silent_for` is the time since any node last heard from this voter. Start with this
        // node's own value. A peer claims to reach the voter only if it has heard from it within
        // the timeout `dead_after`. So if a peer claims that, cap the value at `dead_after`.
        let mut silent_for = peer.and_then(|peer| peer.last_heard);
        if link == VoterLink::ThroughPeer {
            let bound = status.timing.dead_after();
            silent_for = Some(silent_for.map_or(bound, |own| own.min(bound)));
        }

        let is_excused =
            member.standby.iter().chain(&config.maintenance).any(|it| is_in_force(it, now));
        let link_state = || connections.get(&member.id).map(|it| it.link_state);
        let is_incompatible =
            link == VoterLink::Silent && link_state() == Some(LinkState::OtherProtocol);
        VoterSample { name: name(&member.id), link, silent_for, is_excused, is_incompatible }
    };

    let master = status.master.as_ref().map(|master| &master.id);
    let snapshot = driver.snapshot();
    let lease_owner = master.or(snapshot.lease_owner.as_ref());

    // Find the former masters that may not have released their resources yet, such as a service's
    // IP address.
    let record = driver.holder_record();
    let mut holders = record.left_behind(&HolderReports::of(&status));
    // `holders` are the former masters that may still hold resources, and so may conflict with the
    // new master's services. Report none while the new master is still waiting for the `fence` hook
    // to cut them off, because it runs no services yet.
    //
    // Once its services run (`acting_until` is set), report any holders that remain. That happens
    // if fencing has failed and `on_fail: ignore` is set.
    if record.has_fence && status.acting_until.is_none() {
        holders.clear();
    }

    ClusterSample {
        awaited: record.awaited.intersection(&holders).map(name).collect(),
        holders: holders.iter().map(name).collect(),
        small: small_nodes(driver),
        voters: config.members.voters().filter(|it| it.id != status.node).map(voter).collect(),
        master: master.map(name),
        lease_owner: lease_owner.map(name),
        unwritable_voter: status.unwritable_voter.as_ref().map(name),
        loss: status.loss,
        is_removed: driver.accepted().config.members.find(&status.node).is_none()
            || driver.network().is_some_and(|network| network.is_removed()),
    }
}

/// Returns whether `entry`, which puts a node on standby or the cluster into maintenance, is still
/// in force. An expired entry can remain in cluster.yaml, because only a master removes it, and
/// there may be no master.
fn is_in_force(entry: &Override, now: WallTime) -> bool {
    entry.until.is_none_or(|until| now.0 < until)
}

/// Returns the members that are known to run the small build, which has no monitoring.
pub(super) fn small_nodes(driver: &Driver) -> Vec<Name> {
    driver.small_peers().iter().map(|id| id.as_str().into()).collect()
}

impl Monitor {
    /// Merges a peer's alert about the lost quorum into this node's alert, and returns the result.
    pub(super) fn merge_quorum_alert(&self, peer_alert: QuorumAlert) -> Option<QuorumAlert> {
        self.decide_quorum(|watch, inputs| {
            watch.merge(peer_alert, inputs);
            watch.memory().open.clone()
        })
    }

    /// Calls `decide` with the locked quorum state and its current inputs.
    fn decide_quorum<T>(&self, decide: impl FnOnce(&mut QuorumWatch, &QuorumInputs<'_>) -> T) -> T {
        let committed = self.committed();
        let now = self.now();
        let roster = &*self.watch.roster();
        let mut watch = lock(&self.watch.quorum);

        // Compute the active maintenance windows only if an alert about the lost quorum is open,
        // because nothing else here needs them.
        let windows = &match &committed.settings {
            Some((_, windows)) if watch.memory().open.is_some() => windows.active(now.wall),
            Some(_) | None => Default::default(),
        };

        let config = committed.config();
        let record = &*committed.record;
        decide(&mut watch, &QuorumInputs { config, record, windows, roster, now })
    }
}
