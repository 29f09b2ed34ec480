//! Sends this node's probe results and delivery receipts to every voter and every probing node
//! (M2), with one thread for each peer. The master also sends the last beat of each job.
//!
//! There is no queue. Each thread sends the items that are newer than the last one it sent, and
//! sends everything again after it reconnects.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use log::Level;
use quorate_alerting::config::CONTACTS_MAX;
use quorate_alerting::message::Receipt;
use quorate_alerting::observation::Observation;
use quorate_alerting::probing::reports::{BATCH_INTERVAL, ObservationBatch};
use quorate_alerting::sending::dispatch::MESSAGES_MAX;
use quorate_network::session::{Session, SessionError};
use quorate_protocol::membership::Member;
use quorate_protocol::text::Name;
use quorate_protocol::types::NodeId;
use quorate_system::logger::repeated;
use quorate_system::thread::{lock, spawn};
use quorate_wire::{json, peer_link};

use crate::daemon::committed::CommittedState;
use crate::daemon::link::LinkRequest;
use crate::daemon::received_beats::ReceivedBeat;
use crate::daemon::service::Monitor;

/// How many delivery receipts a node remembers. A receipt is the outcome of one attempt to send a
/// message. There is room for one receipt for each message that can be in flight, across all
/// contacts.
pub(super) const RECEIPTS_KEPT: usize = MESSAGES_MAX * CONTACTS_MAX;
/// The maximum number of probe results in one frame.
const BATCH_MAX: usize = 100;

/// The probe results, beats and delivery receipts that this node publishes. Each item has a
/// sequence number, so that a sending thread can tell which items it has not sent yet.
#[derive(Default)]
struct OwnReports {
    /// The sequence number of the newest item.
    last_number: u64,
    /// The revision of cluster.yaml that the probe results belong to.
    revision: u64,
    /// The latest probe result of each check, with its sequence number.
    observations: BTreeMap<Name, (u64, Observation)>,
    /// The last beat of each job that this node has published as master, with its sequence number.
    beats: BTreeMap<Name, (u64, ReceivedBeat)>,
    /// The recent receipts, newest first.
    receipts: VecDeque<(u64, Receipt)>,
}

/// The threads that send this node's reports to its peers. They end when this value is dropped.
pub(super) struct ReportLinks {
    monitor: Arc<Monitor>,
    own: Arc<Mutex<OwnReports>>,
    /// The channel that wakes each peer's thread. Dropping it ends the thread.
    wakers: Vec<(NodeId, Sender<()>)>,
}

impl ReportLinks {
    pub(super) fn new(monitor: &Arc<Monitor>) -> Self {
        Self { monitor: Arc::clone(monitor), own: Arc::default(), wakers: Vec::new() }
    }

    /// Applies a new revision of cluster.yaml. Drops the results of the `changed` checks, and
    /// starts or stops threads to match the set of peers.
    pub(super) fn configure(&mut self, committed: &CommittedState, changed: &[Name]) {
        let checks = &committed.config().checks;
        let mut own = lock(&self.own);
        own.revision = committed.document.revision;
        for name in changed {
            own.observations.remove(name);
        }
        own.beats.retain(|name, _| checks.contains_key(name));
        drop(own);

        let mut probing: Vec<&str> = Vec::new();
        for node in checks.values().flat_map(|check| check.nodes.iter()) {
            let node: &str = node;
            if !probing.contains(&node) {
                probing.push(node);
            }
        }

        // Find the members that exchange probe results: the voters, and the nodes that probe a
        // check. Leave out the members in `committed.small`, which run a build of quorate without
        // monitoring.
        let takes_part = |member: &&Member| {
            (member.votes() && committed.config().keeps_record())
                || probing.contains(&member.id.as_str())
        };
        let participants = committed.document.config.members.all().filter(takes_part);
        let participants = participants
            .filter(|it| committed.small.iter().all(|small| **small != *it.id.as_str()));

        let (me, mut peers): (Vec<_>, Vec<_>) =
            participants.partition(|member| member.id == *self.monitor.driver.name());
        // Non-voting members have no connection to each other. So keep a peer only if at least one
        // side, the peer or this node, is a voter. `me` is empty if this node takes no part in
        // monitoring, and then no peer is kept.
        peers.retain(|peer| me.iter().any(|me| me.votes() || peer.votes()));

        self.wakers.retain(|(known, _)| peers.iter().any(|peer| peer.id == *known));
        for peer in peers {
            if !self.wakers.iter().any(|(known, _)| *known == peer.id) {
                self.start(&peer.id);
            }
        }
    }

    /// Starts the thread that sends reports to `peer`.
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

    /// Publishes a probe result, which is sent with the next batch.
    pub(super) fn publish(&self, check: &Name, observation: Observation) {
        let own = &mut *lock(&self.own);
        own.last_number += 1;
        own.observations.insert(check.clone(), (own.last_number, observation));
    }

    /// Sends the last beat of the job `check` to the peers at once.
    pub(super) fn publish_beat(&self, check: &Name, beat: ReceivedBeat) {
        let own = &mut *lock(&self.own);
        own.last_number += 1;
        own.beats.insert(check.clone(), (own.last_number, beat));
        self.flush();
    }

    /// Sends `receipt`, the outcome of a delivery attempt, at once to the master and to the other
    /// voters. If the master fails before it commits the outcome, the next master already knows it,
    /// and does not send the message again (N2).
    pub(super) fn publish_receipt(&self, receipt: Receipt) {
        let own = &mut *lock(&self.own);
        own.last_number += 1;
        own.receipts.truncate(RECEIPTS_KEPT - 1);
        own.receipts.push_front((own.last_number, receipt));
        self.flush();
    }

    /// Sends the next batch now.
    pub(super) fn flush(&self) {
        // The channel holds one wakeup. If it is full, the thread is about to wake anyway.
        self.wakers.iter().for_each(|(_, waker)| waker.try_send(()).unwrap_or_default());
    }
}

/// An open session with a peer.
struct Link {
    session: Session,
    /// The sequence number of the last item that was sent on this session.
    last_sent: u64,
}

/// Sends batches to `peer`, and reconnects as needed, until `wakeups` is closed.
fn run(monitor: &Monitor, own: &Mutex<OwnReports>, peer: &NodeId, wakeups: &Receiver<()>) {
    let mut link = None;
    loop {
        // After an error the session is dropped, so the next round reconnects.
        match send_on_link(monitor, own, peer, link.take()) {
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

/// Sends the items that `peer` has not got yet. Uses the connection `link`, or connects anew if
/// that is `None`. Returns the connection for the next call.
fn send_on_link(
    monitor: &Monitor,
    own: &Mutex<OwnReports>,
    peer: &NodeId,
    link: Option<Link>,
) -> Result<Link, String> {
    let mut link = match link {
        Some(link) => link,
        None => Link { session: monitor.peers.connect(peer)?, last_sent: 0 },
    };

    let sent = send_news(monitor, &mut link.session, own, link.last_sent);
    link.last_sent = sent.map_err(|error| error.to_string())?;
    Ok(link)
}

/// Sends all items whose sequence number is above `sent`, and returns the highest number. Always
/// sends at least one batch, even an empty one, to show that this node is alive.
fn send_news(
    monitor: &Monitor,
    session: &mut Session,
    own: &Mutex<OwnReports>,
    sent: u64,
) -> Result<u64, SessionError> {
    // Fail if the peer has closed the session. The peer never sends anything on it.
    session.check_silent()?;

    // Copy the new items, so that the lock is not held while sending.
    let own = lock(own);
    let receipts = own.receipts.iter().rev().filter(|(number, _)| *number > sent);
    let receipts: Vec<_> = receipts.map(|(_, it)| LinkRequest::Receipt(it.clone())).collect();
    let news = own.observations.iter().filter(|(_, (number, _))| *number > sent);
    let mut news: Vec<_> = news.map(|(name, (_, it))| (name.clone(), it.clone())).collect();
    let beats = own.beats.iter().filter(|(_, (number, _))| *number > sent);
    let beats: Vec<_> = beats.map(|(name, (_, it))| (name.clone(), *it)).collect();
    let OwnReports { last_number, revision, .. } = *own;
    drop(own);

    for receipt in &receipts {
        session.send_bytes(&peer_link::encode(receipt, &[]))?;
    }

    // The beats are the payload of the first batch.
    let mut payload = if beats.is_empty() { String::new() } else { json::of(&beats) };
    loop {
        let observations = news.split_off(news.len().saturating_sub(BATCH_MAX));
        let sent = monitor.now().local;
        let clock = Some(monitor.clock_sample());
        let batch = ObservationBatch { revision, sent, clock, observations };
        let request = LinkRequest::Observations(batch);
        session.send_bytes(&peer_link::encode(&request, payload.as_bytes()))?;
        payload.clear();
        if news.is_empty() {
            return Ok(last_number);
        }
    }
}
