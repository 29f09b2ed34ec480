//! Sends this node's observations and receipts to every voter and every node that probes (M2), on
//! one thread for each. Nothing is queued: a thread sends what is newer than what it has sent, and
//! everything after it has reconnected.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use log::Level;
use quorate_alerting::config::CONTACTS_MAX;
use quorate_alerting::message::Receipt;
use quorate_alerting::observation::Observation;
use quorate_alerting::probing::reports::{BATCH_INTERVAL, ObservationBatch};
use quorate_alerting::sending::dispatch::MESSAGES_MAX;
use quorate_config::wire::peer_link;
use quorate_node::events::logger::repeated;
use quorate_node::network::session::{Session, SessionError};
use quorate_protocol::membership::Member;
use quorate_protocol::text::Name;
use quorate_protocol::types::NodeId;
use quorate_system::thread::lock;
use quorate_system::thread::spawn;

use crate::daemon::committed::CommittedState;
use crate::daemon::link::LinkRequest;
use crate::daemon::service::Monitor;

/// How many receipts a node remembers.
pub(super) const RECEIPTS_KEPT: usize = MESSAGES_MAX * CONTACTS_MAX;
/// Most observations in one frame.
const BATCH_MAX: usize = 100;

/// The outgoing reports. Each item has a number, which is higher for later ones.
#[derive(Default)]
struct OwnReports {
    last_number: u64,
    revision: u64,
    observations: BTreeMap<Name, (u64, Observation)>,
    receipts: VecDeque<(u64, Receipt)>,
}

/// The threads that send reports. They end when this is dropped.
pub(super) struct ReportLinks {
    monitor: Arc<Monitor>,
    own: Arc<Mutex<OwnReports>>,
    wakers: Vec<(NodeId, Sender<()>)>,
}

impl ReportLinks {
    pub(super) fn new(monitor: &Arc<Monitor>) -> Self {
        Self { monitor: Arc::clone(monitor), own: Arc::default(), wakers: Vec::new() }
    }

    /// Follows another revision, which has changed or removed the checks `changed`.
    pub(super) fn configure(&mut self, committed: &CommittedState, changed: &[Name]) {
        let mut own = lock(&self.own);
        own.revision = committed.document.revision;
        changed.iter().for_each(|name| drop(own.observations.remove(name)));
        drop(own);
        let checks = &committed.config().checks;
        let mut probing: Vec<&str> = Vec::new();
        for node in checks.values().flat_map(|check| check.nodes.iter()) {
            probing.extend(Some(&**node).filter(|node| !probing.contains(node)));
        }
        let takes_part = |it: &&Member| {
            it.votes() && committed.config().keeps_record() || probing.contains(&it.id.as_str())
        };
        let all = committed.document.config.members.all().filter(takes_part);
        let all = all.filter(|it| committed.small.iter().all(|small| **small != *it.id.as_str()));
        let (me, mut peers): (Vec<_>, Vec<_>) =
            all.partition(|member| member.id == *self.monitor.driver.name());
        // Observers have no connections to each other.
        peers.retain(|peer| me.iter().any(|me| me.votes() || peer.votes()));
        self.wakers.retain(|(known, _)| peers.iter().any(|peer| peer.id == *known));
        for peer in peers {
            if !self.wakers.iter().any(|(known, _)| *known == peer.id) {
                self.start(&peer.id);
            }
        }
    }

    fn start(&mut self, peer: &NodeId) {
        let (waker, wakeups) = bounded(1);
        let monitor = Arc::clone(&self.monitor);
        let own = Arc::clone(&self.own);
        let to = peer.clone();
        match spawn(&format!("report-{peer}"), move || run(&monitor, &own, &to, &wakeups)) {
            Ok(_) => self.wakers.push((peer.clone(), waker)),
            Err(error) => log::error!("{error}; restart this node"),
        }
    }

    /// Sends an observation with the next batch.
    pub(super) fn publish(&self, check: &Name, observation: Observation) {
        let own = &mut *lock(&self.own);
        own.last_number += 1;
        own.observations.insert(check.clone(), (own.last_number, observation));
    }

    /// Sends a receipt at once. It spares a repetition if this master cannot commit it (N2).
    pub(super) fn publish_receipt(&self, receipt: Receipt) {
        let own = &mut *lock(&self.own);
        own.last_number += 1;
        own.receipts.truncate(RECEIPTS_KEPT - 1);
        own.receipts.push_front((own.last_number, receipt));
        self.flush();
    }

    /// Sends the next batch now.
    pub(super) fn flush(&self) {
        // One slot: if it is full, the thread is about to wake anyway.
        self.wakers.iter().for_each(|(_, waker)| waker.try_send(()).unwrap_or_default());
    }
}

fn run(monitor: &Monitor, own: &Mutex<OwnReports>, peer: &NodeId, wakeups: &Receiver<()>) {
    let mut link = None;
    loop {
        let opened = link.take().map_or_else(|| monitor.peers.connect(peer).map(|it| (it, 0)), Ok);
        let outcome = opened.and_then(|(mut session, sent)| {
            let sent =
                send_news(monitor, &mut session, own, sent).map_err(|error| error.to_string())?;
            Ok((session, sent))
        });
        match outcome {
            Ok(open) => link = Some(open),
            Err(why) => {
                repeated(Level::Info, format!("cannot send check results to {peer}: {why}"))
            }
        }
        if wakeups.recv_timeout(BATCH_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}

/// Sends all items after number `sent`, and at least an empty batch. Returns the last number.
fn send_news(
    monitor: &Monitor,
    session: &mut Session,
    own: &Mutex<OwnReports>,
    sent: u64,
) -> Result<u64, SessionError> {
    session.check_silent()?;
    let own = lock(own);
    let receipts = own.receipts.iter().rev().filter(|(number, _)| *number > sent);
    let receipts: Vec<_> = receipts.map(|(_, it)| LinkRequest::Receipt(it.clone())).collect();
    let news = own.observations.iter().filter(|(_, (number, _))| *number > sent);
    let mut news: Vec<_> = news.map(|(name, (_, it))| (name.clone(), it.clone())).collect();
    let OwnReports { last_number, revision, .. } = *own;
    drop(own);
    let mut send = |request: &LinkRequest| session.send_bytes(&peer_link::encode(request, &[]));
    receipts.iter().try_for_each(&mut send)?;
    loop {
        let observations = news.split_off(news.len().saturating_sub(BATCH_MAX));
        let sent = monitor.now().local;
        let clock = Some(monitor.clock_sample());
        let batch = ObservationBatch { revision, sent, clock, observations };
        send(&LinkRequest::Observations(batch))?;
        if news.is_empty() {
            return Ok(last_number);
        }
    }
}
