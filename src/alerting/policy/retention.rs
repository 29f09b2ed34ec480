//! Decides which ended incidents to keep when there is not enough room for all of them (M18).
//!
//! A check that keeps failing, or an outage that takes many checks down, produces a large group of
//! incidents. Incidents are dropped from large groups first, so that they do not crowd out the
//! others.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_protocol::sorting::SortOn;

use crate::mutant::{MonitorRule, keeps};
use crate::record::Incident;

/// How many ended incidents of one group (such as one check) share a rank. The latest ten of each
/// group get the best rank, the next ten the second best, and so on. When room is short, the worst
/// ranks are dropped first.
const INCIDENTS_PER_RANK: usize = 10;
/// The length of the time buckets, in milliseconds. Incidents that begin in the same bucket count
/// as one outage.
const OUTAGE_MS: u64 = 300_000;

/// Returns the indices of the ended incidents, with the most important first. Callers drop
/// incidents from the end of the list.
pub fn by_priority(incidents: &[Incident]) -> Vec<usize> {
    // Start with the incident that ended most recently.
    let ended = incidents.iter().enumerate().filter_map(|(index, it)| Some((it.ended?, index)));
    let mut ended: Vec<_> = ended.map(Reverse).collect();
    ended.sort();

    let mut count_by_subject = BTreeMap::new();
    let mut count_by_outage = BTreeMap::new();
    let mut ranked = Vec::new();
    for Reverse((_, index)) in ended {
        let Incident { subject, since, is_warning, .. } = &incidents[index];
        // Group the incidents by check, or by subject if they concern no check. A check with `on:
        // each` has one subject per node, but forms only one group. Warnings are grouped separately
        // from outages.
        let check_or_subject = subject.check().ok_or(subject);
        let same_subject =
            count_by_subject.entry((check_or_subject, is_warning)).or_insert(0_usize);
        let same_outage =
            count_by_outage.entry((since.0 / OUTAGE_MS, is_warning)).or_insert(0_usize);

        // The loop visits the most recently ended incident first. So `same_subject` is the number
        // of newer incidents with the same subject, and `same_outage` is the number of newer
        // incidents from the same outage. The higher number decides this incident's rank.
        let ended_later = if keeps(MonitorRule::FairRetention) {
            usize::max(*same_subject, *same_outage)
        } else {
            0
        };

        *same_subject += 1;
        *same_outage += 1;
        ranked.push((ended_later / INCIDENTS_PER_RANK, index));
    }

    // The sort is stable, so the most recent incident stays first within each rank.
    ranked.sort_on(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, index)| index).collect()
}
