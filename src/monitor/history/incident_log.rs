//! Ended incidents, which the record soon forgets: one line of JSON for each.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_alerting::policy::retention;
use quorate_alerting::record::{Incident, Record};
use quorate_config::wire::json;
use quorate_protocol::time::WallTime;

use crate::history::block::{HASH_START, hash};

/// The name of the file.
pub(super) const INCIDENTS_FILE: &str = "incidents.v1";
/// How many are kept (M18).
const KEPT_MAX: usize = 2000;
/// Without room, incidents that ended this long before the latest ones are the first to go.
const OF_INTEREST: Duration = Duration::from_secs(90 * 86_400);
/// Longest file; it fits into one answer to a peer.
const BYTES_MAX: usize = 900_000;

/// Ended incidents in the order of their numbers, without their recipients.
#[derive(Debug, Default)]
pub(super) struct IncidentLog(Vec<Incident>);

impl IncidentLog {
    pub(super) fn all(&self) -> &[Incident] {
        &self.0
    }

    /// Takes the incidents that have ended in `record`. When many end at once, the record drops
    /// some of them immediately: those were still open in `before`.
    pub(super) fn follow(&mut self, before: &Record, record: &Record, now: WallTime) {
        for incident in before.open_incidents().filter(|it| record.incident(it.number).is_none()) {
            let history = before.history_of(&incident.subject);
            let renamed = || record.states.iter().find(|it| record.history_of(it.0) == history);
            let state = record.states.get(&incident.subject).or_else(|| Some(renamed()?.1));
            let ended = Some(state.map_or(now, |state| state.since).max(incident.since));
            self.add(Incident {
                ended,
                is_withdrawn: state.is_none(),
                ..before.archived(incident)
            });
        }
        let ended = record.incidents.iter().filter(|incident| incident.ended.is_some());
        ended.for_each(|incident| self.add(record.archived(incident)));
        self.prune();
    }

    /// Takes the incidents of a file. Returns how many lines are damaged.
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

    /// The file. If it cannot hold all incidents, it has those that are most worth keeping.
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

    pub(super) fn digest(&self) -> u64 {
        let words = self.0.iter().flat_map(|it| [it.number, it.ended.unwrap_or_default().0]);
        words.fold(HASH_START, |state, word| hash(state, &word.to_le_bytes()))
    }

    /// Of two accounts of one incident the earlier end counts: a node that was away sees it late.
    fn add(&mut self, mut incident: Incident) {
        incident.recipients = Vec::new();
        match self.0.binary_search_by_key(&incident.number, |known| known.number) {
            _ if incident.ended.is_none() => {}
            Ok(place) if incident.ended < self.0[place].ended => self.0[place] = incident,
            Ok(_) => {}
            Err(place) => self.0.insert(place, incident),
        }
    }

    fn prune(&mut self) {
        if self.0.len() > KEPT_MAX {
            let dropped = self.by_priority().split_off(KEPT_MAX);
            let dropped: BTreeSet<u64> = dropped.into_iter().map(|it| self.0[it].number).collect();
            self.0.retain(|incident| !dropped.contains(&incident.number));
        }
    }

    fn by_priority(&self) -> Vec<usize> {
        let latest = self.0.last().and_then(|incident| incident.ended).unwrap_or_default();
        let mut order = retention::by_priority(&self.0);
        order.sort_by_key(|index| self.0[*index].ended < Some(latest.before(OF_INTEREST)));
        order
    }
}
