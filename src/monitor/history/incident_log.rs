//! The archive of ended incidents. The replicated incident record drops an incident soon after it
//! ends, so each node keeps a copy in a file, as one line of JSON per incident.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_alerting::policy::retention;
use quorate_alerting::record::{CheckState, Incident, Record};
use quorate_protocol::sorting::SortOn;
use quorate_protocol::time::WallTime;
use quorate_wire::json;

use crate::history::block::{HASH_START, hash};

/// The name of the archive file.
pub(super) const INCIDENTS_FILE: &str = "incidents.v1";
/// The maximum number of incidents in the archive (M18).
const KEPT_MAX: usize = 2000;
/// Incidents that ended this much earlier than the newest incident count as old. When the archive
/// is full, the old ones are dropped first.
const OF_INTEREST: Duration = Duration::from_hours(90 * 24);
/// The maximum size of the archive file, which must fit into one response to a peer.
const BYTES_MAX: usize = 900_000;

/// The ended incidents, sorted by number. Their lists of recipients are not kept.
#[derive(Debug, Default)]
pub(super) struct IncidentLog(Vec<Incident>);

impl IncidentLog {
    pub(super) fn all(&self) -> &[Incident] {
        &self.0
    }

    /// Archives the incidents that have ended in `record`. `before` is the previous version of the
    /// record.
    pub(super) fn follow(&mut self, before: &Record, record: &Record, now: WallTime) {
        // Archive the incidents that were open in `before` and have vanished from `record`. This
        // happens when many incidents end at once: `record` has no room to list them all as ended,
        // and drops some right away.
        let has_vanished = |old: &&Incident| {
            record.incident(old.number).is_none()
                && record.dependent_outages.iter().all(|it| it.number != old.number)
        };
        for incident in
            before.open_incidents().chain(&before.dependent_outages).filter(has_vanished)
        {
            // Find the current state of the incident's subject. If the subject was renamed, look it
            // up by the key of its uptime history (`history_of`), which stays the same across
            // renames.
            let history = before.history_of(&incident.subject);
            let state = record.states.get(&incident.subject).or_else(|| {
                let (_, state) = record
                    .states
                    .iter()
                    .find(|(subject, _)| record.history_of(subject) == history)?;
                Some(state)
            });

            // As the incident's end, use the time at which its subject entered its current state. A
            // subject without a state was removed from cluster.yaml, so use the current time. The
            // end is just as unknown if the check is still down with its dependency.
            let state = state.filter(|it| {
                !incident.is_dependent
                    || !matches!(it.state, CheckState::Unreachable | CheckState::Unknown)
            });
            let ended = Some(state.map_or(now, |state| state.since).max(incident.since));
            self.add(Incident {
                ended,
                is_withdrawn: state.is_none_or(|it| it.state == CheckState::Paused),
                ..before.archived(incident)
            });
        }

        for incident in record.incidents.iter().filter(|incident| incident.ended.is_some()) {
            self.add(record.archived(incident));
        }
        self.prune();
    }

    /// Adds the incidents from the archive file `bytes`. Returns the number of damaged lines.
    pub(super) fn merge(&mut self, bytes: &[u8]) -> usize {
        let mut damaged = 0;
        for line in bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            match serde_json::from_slice(line) {
                Ok(incident) => self.add(incident),
                Err(_) => damaged += 1,
            }
        }

        self.prune();
        damaged
    }

    /// Returns the content of the archive file. If the incidents exceed the size limit, the least
    /// important ones are left out.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut text = String::new();
        for line in self.by_priority().into_iter().map(|index| json::of(&self.0[index])) {
            if text.len() + line.len() >= BYTES_MAX {
                break;
            }
            text.extend([&line, "\n"]);
        }
        text.into_bytes()
    }

    /// Returns a hash of the incidents' numbers and end times, by which nodes compare their
    /// archives.
    pub(super) fn digest(&self) -> u64 {
        let words = self.0.iter().flat_map(|it| [it.number, it.ended.unwrap_or_default().0]);
        words.fold(HASH_START, |state, word| hash(state, &word.to_le_bytes()))
    }

    /// Adds `incident` to the archive if it has ended. If the archive already has a copy of it, the
    /// copy with the earlier end time is kept. The later time is less accurate, because it may come
    /// from a node that was offline and noticed the end late.
    fn add(&mut self, mut incident: Incident) {
        if incident.ended.is_none() {
            return;
        }

        incident.recipients = Vec::new();
        match self.0.binary_search_by_key(&incident.number, |known| known.number) {
            Ok(place) if incident.ended < self.0[place].ended => self.0[place] = incident,
            Ok(_) => {}
            Err(place) => self.0.insert(place, incident),
        }
    }

    /// Drops the least important incidents if there are more than `KEPT_MAX`.
    fn prune(&mut self) {
        if self.0.len() > KEPT_MAX {
            let dropped = self.by_priority().split_off(KEPT_MAX);
            let dropped: BTreeSet<u64> = dropped.into_iter().map(|it| self.0[it].number).collect();
            self.0.retain(|incident| !dropped.contains(&incident.number));
        }
    }

    /// Returns the indices of all incidents, with the most important first.
    fn by_priority(&self) -> Vec<usize> {
        let latest = self.0.last().and_then(|incident| incident.ended).unwrap_or_default();
        let mut order = retention::by_priority(&self.0);
        // Move the old incidents to the back of `order`. An incident is old if it ended more than
        // `OF_INTEREST` before `latest`. The sort is stable, so the old and the recent incidents
        // each stay ordered by priority.
        order.sort_on(|index| self.0[*index].ended < Some(latest.before(OF_INTEREST)));
        order
    }
}
