//! Watches the cluster itself: samples the voters for the roster (M8), and
//! sends the alert of a side without a master (M10).

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use crossbeam_channel::bounded;
use log::Level;
use quorate_alerting::cluster::roster::{ClusterSample, Roster, VoterLink, VoterSample};
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::message::{ContactMessage, SendFailure};
use quorate_alerting::sending::quorum::{
    self, QuorumAlert, QuorumInputs, QuorumMemory, QuorumWatch,
};
use quorate_config::wire::hello::FeatureLevel;
use quorate_node::core::driver::Driver;
use quorate_node::events::logger::repeated;
use quorate_protocol::holders::HolderReports;
use quorate_protocol::membership::{Member, Override};
use quorate_protocol::status::PeerStatus;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use quorate_protocol::types::NodeId;
use quorate_system::atomic_file;
use quorate_system::clock::pause;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{self, SendContext, SendPurpose};
use crate::daemon::link::{LinkAnswer, LinkRequest};
use crate::daemon::service::Monitor;
use crate::daemon::{CommandError, events};

/// The file in the state directory. It exists only from the loss of the quorum until a master has
/// learned of the alert.
const FILE: &str = "quorum-alert.json";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(400);
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How long a peer may take to answer, and the disk to write. Neither may delay an alert.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How often the alert is sent to receivers that forget it.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// The state that the threads of monitoring share. `roster` is locked first.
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

/// The part of the `monitor` thread.
#[derive(Default)]
pub(super) struct ClusterSampler {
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

fn sample(driver: &Driver, now: WallTime) -> ClusterSample {
    let status = driver.status();
    let config = driver.committed().config;
    let name = |id: &NodeId| Name::from(id.as_str());
    // Only a master removes an entry that has expired, and there may be none.
    let applies = |entry: &Override| entry.until.is_none_or(|until| now.0 < until);
    let voter = |member: &Member| {
        let peer = status.peers.iter().find(|peer| peer.id == member.id);
        let reaches_it = |other: &PeerStatus| other.is_heard && other.hears.contains(&member.id);
        let link = match peer {
            Some(peer) if peer.is_heard => VoterLink::Direct,
            _ if status.peers.iter().any(reaches_it) => VoterLink::ThroughPeer,
            _ => VoterLink::Silent,
        };
        let by_peer = (link == VoterLink::ThroughPeer).then(|| status.timing.dead_after());
        VoterSample {
            name: name(&member.id),
            link,
            silent_for: peer.and_then(|peer| peer.last_heard).into_iter().chain(by_peer).min(),
            is_excused: member.standby.iter().chain(&config.maintenance).any(applies),
        }
    };
    let master = status.master.as_ref().map(|master| &master.id);
    let snapshot = driver.snapshot();
    let lease_holder = master.or(snapshot.lease_holder.as_ref());
    let level = lease_holder
        .filter(|lease_holder| **lease_holder == status.node)
        .and_then(|_| driver.voters_level());
    let record = driver.holder_record();
    let mut holders = record.left_behind(&HolderReports::of(&status));
    // A master with a `fence` hook acts beside them only with `on_fail: ignore`.
    holders.retain(|_| !record.has_fence || status.acting_until.is_some());
    ClusterSample {
        holders: holders.iter().map(name).collect(),
        small: small_nodes(driver),
        voters: config.members.voters().filter(|it| it.id != status.node).map(voter).collect(),
        master: master.map(name),
        lease_holder: lease_holder.map(name),
        is_upgraded: level.map(|level| level >= FeatureLevel::RECORDS),
        knows_warnings: level.map(|level| level >= FeatureLevel::WARNINGS),
        knows_beat_bounds: level.map(|level| level >= FeatureLevel::UPLINK),
        is_removed: driver.accepted().config.members.find(&status.node).is_none()
            || driver.network().is_some_and(|network| network.is_removed()),
    }
}

/// The members that are known to run the small build.
pub(super) fn small_nodes(driver: &Driver) -> Vec<Name> {
    driver.small_peers().iter().map(|id| id.as_str().into()).collect()
}

impl Monitor {
    /// Takes the alert of a peer, and returns this node's.
    pub(super) fn compare_alert(&self, theirs: QuorumAlert) -> Option<QuorumAlert> {
        self.decide_quorum(|watch, inputs| {
            watch.merge(theirs, inputs);
            watch.memory().open.clone()
        })
    }

    fn decide_quorum<T>(&self, decide: impl FnOnce(&mut QuorumWatch, &QuorumInputs<'_>) -> T) -> T {
        let committed = self.committed();
        let now = self.now();
        let roster = &*self.watch.roster();
        let mut watch = lock(&self.watch.quorum);
        let windows = &match &committed.settings {
            Some((_, windows)) if watch.memory().open.is_some() => windows.active(now.wall),
            Some(_) | None => Default::default(),
        };
        let config = committed.config();
        let record = &*committed.record;
        decide(&mut watch, &QuorumInputs { config, record, windows, roster, now })
    }

    fn send_without_lease(&self, message: &ContactMessage) -> Option<SendFailure> {
        let committed = self.committed();
        let found = committed.monitoring().and_then(|it| Some((it, it.contact(&message.contact)?)));
        let Some((settings, contact)) = found else {
            return Some(SendFailure::temporary("it was removed".into()));
        };
        let impact = self.impact_for(message);
        let context = self.send_context(settings, SendPurpose::Alert);
        // A master may return while the connection is being established.
        let is_withdrawal = message.notices.iter().all(|it| it.incident.is_withdrawn);
        let may_send = &|| is_withdrawal || !self.watch.roster().has_lease_holder();
        let context = SendContext { impact: impact.as_ref(), may_send, ..context };
        let outcome = contact::send(contact, message, &context);
        if outcome.delivered(1) == 0 { outcome.failure().cloned() } else { None }
    }
}

/// The `quorum` thread. It runs while this node has a [`QuorumMemory`] to keep.
struct QuorumAlerter {
    monitor: Arc<Monitor>,
    /// What the file is known to contain.
    stored: Option<QuorumMemory>,
    /// A write that has not ended in time.
    writer: Option<JoinHandle<()>>,
    /// The alert as each peer has last seen it.
    shared: Vec<(Name, QuorumAlert)>,
    next_refresh: Deadline,
}

impl QuorumAlerter {
    fn new(monitor: &Arc<Monitor>) -> Self {
        let monitor = Arc::clone(monitor);
        let next_refresh = Deadline::after(REFRESH_INTERVAL);
        Self { monitor, stored: None, writer: None, shared: Vec::new(), next_refresh }
    }

    fn run(mut self) {
        while self.stored != Some(QuorumMemory::default()) {
            self.share();
            let messages = self.monitor.decide_quorum(QuorumWatch::begin_attempts);
            self.store();
            for (message, failure) in self.send(messages) {
                let contact = &message.contact;
                match &failure {
                    None if message.only_connects => {}
                    None if message.notices.iter().all(|it| it.incident.is_withdrawn) => {
                        log::info!("notified {contact} that this node was removed");
                    }
                    None => self.monitor.driver.report_event(events::quorum_reported(contact)),
                    Some(SendFailure { reason, .. }) => {
                        repeated(
                            Level::Warn,
                            format!("cannot notify {contact} of the lost quorum: {reason}"),
                        );
                    }
                }
                let now = self.monitor.now();
                lock(&self.monitor.watch.quorum).sent(&message, failure.as_ref(), now);
            }
            self.store();
            self.share();
            self.refresh();
            self.hand_over();
            self.store();
            pause(ROUND_INTERVAL);
        }
    }

    /// Compares the open alert with each peer that has not seen it as it is.
    fn share(&mut self) {
        let peers: Vec<_> = self.monitor.watch.roster().peers().cloned().collect();
        self.shared.retain(|(peer, _)| peers.contains(peer));
        for peer in peers {
            let Some(own) = self.monitor.watch.memory().open else { return };
            if self.shared.iter().any(|(known, alert)| *known == peer && *alert == own) {
                continue;
            }
            match self.monitor.ask(
                &peer,
                &LinkRequest::Quorum(Box::new(own.clone())),
                &[],
                WAIT_MAX,
            ) {
                Ok((LinkAnswer::Quorum(Some(theirs)), _)) => {
                    drop(self.monitor.compare_alert(theirs))
                }
                // It has no alert, or its release knows none.
                Ok(_) => {}
                Err(why) => {
                    repeated(Level::Info, format!("cannot share the quorum alert: {why}"));
                    continue;
                }
            }
            self.shared.retain(|(known, _)| *known != peer);
            self.shared.push((peer, own));
        }
    }

    /// Writes the memory if it has changed, on a thread of its own: the disk may have failed.
    fn store(&mut self) {
        let memory = self.monitor.watch.memory();
        let is_writing = self.writer.as_ref().is_some_and(|writer| !writer.is_finished());
        if is_writing || self.stored.as_ref() == Some(&memory) {
            return;
        }
        let (result, written) = bounded(1);
        let file = &self.monitor.watch.file;
        let path = file.clone();
        let content = memory.clone();
        // One slot: this fails only if the wait below is over.
        let started = spawn("quorum-file", move || drop(result.try_send(write(&path, &content))));
        let outcome = started.and_then(|writer| {
            let outcome = written.recv_timeout(WAIT_MAX);
            self.writer = outcome.is_err().then_some(writer);
            outcome.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
        });
        if let Err(error) = &outcome {
            let effect = "after a restart, an alert about the quorum may be repeated";
            repeated(Level::Warn, format!("cannot write {}: {error}; {effect}", file.display()));
        }
        self.stored = outcome.is_ok().then_some(memory);
    }

    /// Sends all messages at once, and waits for their outcomes.
    fn send(&self, messages: Vec<ContactMessage>) -> Vec<(ContactMessage, Option<SendFailure>)> {
        let start = |message: &ContactMessage| {
            let monitor = Arc::clone(&self.monitor);
            let message = message.clone();
            spawn("alert", move || monitor.send_without_lease(&message))
        };
        let threads: Vec<_> = messages.iter().map(start).collect();
        let failures = threads.into_iter().map(|thread| match thread {
            Ok(thread) => thread.join().expect("a thread that panics ends the process"),
            Err(error) => Some(SendFailure::temporary(error.to_string())),
        });
        messages.into_iter().zip(failures).collect()
    }

    fn refresh(&mut self) {
        if !self.next_refresh.has_passed() {
            return;
        }
        self.next_refresh = Deadline::after(REFRESH_INTERVAL);
        let committed = self.monitor.committed();
        let Some(QuorumAlert { incident, .. }) = self.monitor.watch.memory().open else { return };
        let contacts = committed.monitoring().into_iter().flat_map(|settings| &settings.contacts);
        let told = contacts.filter(|contact| {
            contact.needs_refresh()
                && incident.recipient(&contact.name).is_some_and(|it| it.told.is_some())
        });
        for (message, failure) in
            self.send(told.map(|it| quorum::message(&incident, &it.name)).collect())
        {
            if let Some(SendFailure { reason, .. }) = failure {
                repeated(
                    Level::Warn,
                    format!("alerts were not refreshed: {}: {reason}", message.contact),
                );
            }
        }
    }

    fn hand_over(&self) {
        let memory = self.monitor.watch.memory();
        for incident in memory.ended {
            if !self.monitor.watch.roster().has_lease_holder() {
                continue;
            }
            let number = incident.number;
            match self.monitor.command(MonitorCommand::AdoptOutage(Box::new(incident))) {
                Ok(()) => {}
                Err(CommandError::Refused(why)) => {
                    log::warn!("cannot report the return of the quorum: {why}");
                }
                Err(CommandError::Unavailable(_)) => return,
            }
            lock(&self.monitor.watch.quorum).forget(number);
        }
    }
}

fn write(file: &Path, memory: &QuorumMemory) -> io::Result<()> {
    if *memory != QuorumMemory::default() {
        return atomic_file::replace(file, &serde_json::to_vec(memory)?, 0o600);
    }
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| atomic_file::sync(atomic_file::folder_of(file))),
    }
}
