//! Sends the requests that recur at regular intervals. One is the heartbeat, which shows an outside
//! service that monitoring works. The others repeat the open alerts to receivers such as
//! Alertmanager, where an alert would otherwise expire.
//!
//! The master asks one voter after another to send the request, until one succeeds (N6, N8). A
//! duplicate is harmless, so these requests are not tracked in the incident record.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use log::Level;
use quorate_alerting::sending::dispatch;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;
use quorate_protocol::time::as_ms;
use quorate_protocol::types::Term;
use quorate_system::logger::repeated;
use quorate_system::thread::{lock, spawn};

use crate::daemon::link::{LinkAnswer, LinkRequest, PeriodicSend};
use crate::daemon::requests::failure_of;
use crate::daemon::service::Monitor;

/// How long the master waits for another voter to send a heartbeat or to repeat the open alerts.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(15);
/// The maximum number of threads that may work on the same periodic send at once, such as the
/// heartbeat or the refresh of one contact's alerts. If this many threads are stuck, starting
/// another one would not help.
const RUNNING_MAX: usize = 4;

/// Tracks the heartbeats and the repetitions of open alerts (the periodic sends) during one term as
/// master.
#[derive(Default)]
pub(super) struct PeriodicSends {
    /// For each periodic send (the heartbeat, or the refresh of one contact's alerts), the voters
    /// that have failed to make it. The most recent failure comes last.
    ///
    /// Each thread that works on a send holds a clone of its `Arc`. So the reference count also
    /// tells how many such threads are running.
    failed: BTreeMap<PeriodicSend, Arc<Mutex<Vec<Name>>>>,
}

impl PeriodicSends {
    /// Starts `periodic` on a new thread. `senders` are the voters that may be asked to send it.
    pub(super) fn start(
        &mut self,
        monitor: &Arc<Monitor>,
        term: Term,
        senders: &[Name],
        periodic: PeriodicSend,
    ) {
        let warning = match &periodic {
            PeriodicSend::Heartbeat => "`heartbeat` was not sent".to_owned(),
            PeriodicSend::Refresh(contact) => format!("the alerts of {contact} were not refreshed"),
        };

        let failed = Arc::clone(self.failed.entry(periodic.clone()).or_default());
        // Count the running threads by the references to the `Arc`, of which each thread holds one.
        // Subtract the two other references: the map `self.failed`, and the local variable
        // `failed`.
        if Arc::strong_count(&failed) - 2 >= RUNNING_MAX {
            return repeated(Level::Warn, format!("{warning}: earlier requests are still running"));
        }

        let monitor = Arc::clone(monitor);
        // Sort the voters into the order in which they are asked. Voters that have not failed come
        // first, because their `position` is `None`, which sorts before `Some`. The voter that
        // failed most recently comes last.
        let mut senders = senders.to_vec();
        let order = lock(&failed).clone();
        senders.sort_on(|node| order.iter().position(|it| it == node));

        let started = spawn("alert", move || {
            let mut reasons = Vec::new();
            for (index, node) in senders.iter().enumerate() {
                // Voters in `failed` are asked last next time. Add this voter before asking it, and
                // remove it only on success. That way, it is also on the list if it hangs.
                lock(&failed).retain(|it| it != node);
                lock(&failed).push(node.clone());

                // Set no connection time limit for the last voter, because there is no other voter
                // to fall back on.
                let is_last = index + 1 == senders.len();
                let limit =
                    if is_last { None } else { Some(dispatch::reach_within(senders.len())) };
                let request = LinkRequest::PeriodicSend {
                    term,
                    periodic: periodic.clone(),
                    reach_within_ms: limit.map(as_ms),
                };
                match ask(&monitor, node, &request) {
                    Ok((LinkAnswer::Done, _)) => {
                        lock(&failed).retain(|it| it != node);
                        return;
                    }
                    other => reasons.push(format!("{node}: {}", failure_of(other))),
                }
            }
            repeated(Level::Warn, format!("{warning}: {}", reasons.join("; ")));
        });

        if let Err(error) = started {
            repeated(Level::Warn, format!("cannot send `heartbeat` or a refresh: {error}"));
        }
    }
}

/// Sends `request` to the voter `node`. If that voter is reachable only through other voters, tries
/// each of them as a relay.
fn ask(
    monitor: &Monitor,
    node: &Name,
    request: &LinkRequest,
) -> Result<(LinkAnswer, Vec<u8>), String> {
    let roster = monitor.watch.roster();
    let relays: Vec<_> =
        if roster.is_behind_peer(node) { roster.peers().cloned().collect() } else { Vec::new() };
    drop(roster);

    let mut last_failure = None;
    for relay in relays {
        let answer = monitor.ask_via(&relay, node, request, ANSWER_LIMIT);
        if matches!(answer, Ok((LinkAnswer::Done, _))) {
            return answer;
        }
        last_failure = Some(answer);
    }

    // If there was no relay to try, ask the voter directly.
    last_failure.unwrap_or_else(|| monitor.ask(node, request, &[], ANSWER_LIMIT))
}
