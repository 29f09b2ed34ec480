//! Cleans up after the subjects that were removed or paused in cluster.yaml.

use std::collections::BTreeMap;

use quorate_protocol::time::WallTime;

use super::IncidentTracker;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::record::{Incident, Record, Subject, SubjectState};

impl IncidentTracker {
    /// Withdraws the incidents of subjects that were removed or paused in cluster.yaml, and forgets
    /// the state of the removed subjects.
    pub(super) fn drop_unmonitored(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        now: WallTime,
    ) {
        for incident in &mut record.incidents {
            if is_unresolved(incident, &record.states)
                && coverage(config, &incident.subject) != Coverage::Watched
            {
                incident.withdraw(now);
            }
        }

        record.states.retain(|subject, _| coverage(config, subject) != Coverage::Removed);

        // Drop the entries of removed subjects from `decided`. This function runs often, so skip
        // the scan unless `decided` has more entries than there are subjects.
        if self.decided.len() > record.states.len() {
            self.decided.retain(|subject, _| record.states.contains_key(subject));
        }
        self.unseen.retain(|subject| coverage(config, subject) == Coverage::Watched);
        self.warnings.retain(|subject| coverage(config, subject) != Coverage::Removed);
        self.beats.retain(|name| config.checks.get(name).is_some_and(waits_for_beats));
    }
}

/// Whether a subject is monitored, according to cluster.yaml.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Watched,
    Paused,
    Removed,
}

/// Returns whether cluster.yaml still monitors `subject`.
fn coverage(config: &MonitorConfig, subject: &Subject) -> Coverage {
    match subject {
        Subject::Unwatched(..) if config.watch.checks.is_none() => Coverage::Removed,
        Subject::Check(name, node) | Subject::Unwatched(name, node) => {
            let Some(check) = config.checks.get(name) else { return Coverage::Removed };
            // A check with `on: each` has one subject per node. Any other check has one subject
            // without a node.
            let exists = match node {
                Some(node) => check.mode == CheckMode::EachNode && check.nodes.contains(node),
                None => check.mode != CheckMode::EachNode,
            };
            if !exists {
                return Coverage::Removed;
            }
            if check.is_paused { Coverage::Paused } else { Coverage::Watched }
        }
        Subject::Contact(name) => match config.contacts.get(name) {
            Some(contact) if contact.is_paused => Coverage::Paused,
            Some(_) => Coverage::Watched,
            None => Coverage::Removed,
        },
        Subject::Node(_) | Subject::Finding(_) if config.watch.nodes.is_none() => Coverage::Removed,
        Subject::Node(name) if !config.watch.voters.contains(name) => Coverage::Removed,
        Subject::Node(_)
        | Subject::Finding(_)
        | Subject::Service(_)
        | Subject::Job(_)
        | Subject::Failover
        | Subject::Uplink
        | Subject::Quorum(_) => Coverage::Watched,
    }
}

fn waits_for_beats(check: &CheckPolicy) -> bool {
    matches!(check.mode, CheckMode::Beat(_)) && !check.is_paused
}

/// Returns whether the problem behind `incident` persists (R255). That is true in two cases:
/// - The incident is open.
/// - It is a flapping incident that ended because its subject stayed down, and the subject is still
///   down.
fn is_unresolved(incident: &Incident, states: &BTreeMap<Subject, SubjectState>) -> bool {
    let Some(ended) = incident.ended else { return true };
    if !incident.is_flapping {
        return false;
    }

    let Some(state) = states.get(&incident.subject) else { return false };
    let last_change = state.problem_changes(incident.is_warning).last();
    state.has_problem(incident.is_warning) && last_change.is_some_and(|it| *it <= ended)
}
