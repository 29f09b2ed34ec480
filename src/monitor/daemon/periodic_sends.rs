//! Has one voter after another request the heartbeat, or refresh a receiver, until one succeeds
//! (N6, N8). Both may be repeated at will, so nothing about them is committed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use quorate_alerting::sending::dispatch;
use quorate_node::events::logger::repeated;
use quorate_protocol::text::Name;
use quorate_protocol::time::as_ms;
use quorate_protocol::types::Term;
use quorate_system::thread::{lock, spawn};

use crate::daemon::link::{LinkAnswer, LinkRequest, PeriodicSend};
use crate::daemon::requests::failure_of;
use crate::daemon::service::Monitor;

/// How long the master waits for another voter to make a periodic send.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(15);
/// Most threads for one periodic send. Further ones would hang as these do.
const RUNNING_MAX: usize = 4;

/// The periodic sends of one mastership.
#[derive(Default)]
pub(super) struct PeriodicSends {
    /// The voters that have failed at each, the latest last. Each of its threads holds a copy.
    failed: BTreeMap<PeriodicSend, Arc<Mutex<Vec<Name>>>>,
}

impl PeriodicSends {
    /// Starts `periodic` on a thread of its own. `senders` are the voters that can be asked.
    pub(super) fn start(
        &mut self,
        monitor: &Arc<Monitor>,
        term: Term,
        senders: &[Name],
        periodic: PeriodicSend,
    ) {
        let what = match &periodic {
            PeriodicSend::Heartbeat => "`heartbeat` was not sent".to_owned(),
            PeriodicSend::Refresh(contact) => format!("the alerts of {contact} were not refreshed"),
        };
        let failed = Arc::clone(self.failed.entry(periodic.clone()).or_default());
        if Arc::strong_count(&failed) > RUNNING_MAX + 1 {
            return repeated(Level::Warn, format!("{what}: earlier requests are still running"));
        }
        let monitor = Arc::clone(monitor);
        let mut senders = senders.to_vec();
        let order = lock(&failed).clone();
        senders.sort_by_key(|node| order.iter().position(|it| it == node));
        let started = spawn("alert", move || {
            let mut reasons = Vec::new();
            for (index, node) in senders.iter().enumerate() {
                // Counted as failed meanwhile, so that a voter that hangs is asked last next time.
                lock(&failed).retain(|it| it != node);
                lock(&failed).push(node.clone());
                let limit =
                    (index + 1 < senders.len()).then(|| dispatch::reach_within(senders.len()));
                let request = LinkRequest::PeriodicSend {
                    term,
                    periodic: periodic.clone(),
                    reach_within_ms: limit.map(as_ms),
                };
                match ask(&monitor, node, &request) {
                    Ok((LinkAnswer::Done, _)) => return lock(&failed).retain(|it| it != node),
                    other => reasons.push(format!("{node}: {}", failure_of(other))),
                }
            }
            repeated(Level::Warn, format!("{what}: {}", reasons.join("; ")));
        });
        if let Err(error) = started {
            repeated(Level::Warn, format!("cannot send `heartbeat` or a refresh: {error}"));
        }
    }
}

/// Asks a voter: by way of the others, if only they reach it.
fn ask(
    monitor: &Monitor,
    node: &Name,
    request: &LinkRequest,
) -> Result<(LinkAnswer, Vec<u8>), String> {
    let roster = monitor.watch.roster();
    let peers =
        if roster.is_behind_peer(node) { roster.peers().cloned().collect() } else { Vec::new() };
    drop(roster);
    let mut answer = None;
    for peer in peers {
        let last = answer.insert(monitor.ask_via(&peer, node, request, ANSWER_LIMIT));
        if matches!(last, Ok((LinkAnswer::Done, _))) {
            break;
        }
    }
    answer.unwrap_or_else(|| monitor.ask(node, request, &[], ANSWER_LIMIT))
}
