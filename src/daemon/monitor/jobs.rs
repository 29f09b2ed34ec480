//! What nodes ask each other about jobs, over the links of monitoring.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::bounded;

use crate::daemon::monitor::requests::{ANSWER_LIMIT, CommandError, failure_of};
use crate::daemon::monitor::service::Monitor;
use crate::daemon::workload::jobs;
use crate::protocol::text::Name;
use crate::protocol::types::NodeId;
use crate::system::poll::Deadline;
use crate::system::thread::spawn;
use crate::system::time_zone;
use crate::wire::jobs::{JobChange, UtcOffsets};
use crate::wire::monitor_link::{LinkAnswer, LinkRequest};

/// How long `doctor` waits for the time zones of other nodes.
const ZONES_WITHIN: Duration = Duration::from_secs(1);

impl Monitor {
    /// Has the master commit `change`.
    pub fn change_jobs(&self, change: JobChange) -> Result<(), CommandError> {
        match self.ask_master(&LinkRequest::Job(change), ANSWER_LIMIT) {
            Ok((LinkAnswer::Recorded(position), _)) => {
                self.await_position(position, ANSWER_LIMIT);
                Ok(())
            }
            Ok((LinkAnswer::Refused(why), _)) => Err(CommandError::Refused(why)),
            other => Err(CommandError::Unavailable(failure_of(other))),
        }
    }

    /// The time zone of each of `nodes` that reports one in time.
    pub fn time_zones(self: &Arc<Self>, nodes: Vec<Name>) -> Vec<(Name, UtcOffsets)> {
        let ((answers, answered), deadline) = (bounded(nodes.len()), Deadline::after(ZONES_WITHIN));
        for node in nodes {
            let (monitor, answers) = (Arc::clone(self), answers.clone());
            let started = spawn("time-zone", move || {
                match monitor.ask(&node, (&LinkRequest::TimeZone, &[]), ZONES_WITHIN) {
                    // This fails only if the answer is too late.
                    Ok((LinkAnswer::TimeZone(zone), _)) => drop(answers.send((node, zone))),
                    other => log::debug!("no time zone of {node}: {}", failure_of(other)),
                }
            });
            if let Err(error) = started {
                log::warn!("cannot compare time zones: {error}");
            }
        }
        drop(answers);
        std::iter::from_fn(|| answered.recv_timeout(deadline.left()).ok()).collect()
    }

    pub(super) fn answer_job(&self, peer: &NodeId, change: &JobChange) -> LinkAnswer {
        match jobs::commit(&self.driver, &peer.as_str().into(), change) {
            Ok(Ok(())) => LinkAnswer::Recorded(self.driver.committed().position),
            Ok(Err(why)) => LinkAnswer::Refused(why),
            Err(error) => LinkAnswer::Unavailable(error.to_string()),
        }
    }
}

pub(super) fn answer_time_zone() -> LinkAnswer {
    match time_zone::offsets() {
        Ok([january, july]) => LinkAnswer::TimeZone(UtcOffsets { january, july }),
        Err(error) => LinkAnswer::Refused(format!("cannot read /etc/localtime: {error}")),
    }
}
