//! Which ended incidents are kept when there is no room for all (M18).
//!
//! Incidents come in two kinds of large group: those of one check that keeps failing, and those of
//! one outage that takes many checks down. A large group loses incidents before a small one does.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::mutant::{MonitorRule, keeps};
use crate::record::Incident;

/// How many incidents of one group have the same rank.
const SHARE: usize = 10;
/// Incidents that begin within one such period belong to one outage.
const OUTAGE_MS: u64 = 300_000;

/// The indices of the ended incidents, from the first to keep to the first to drop.
pub fn by_priority(incidents: &[Incident]) -> Vec<usize> {
    let ended = incidents.iter().enumerate().filter_map(|(index, it)| Some((it.ended?, index)));
    let mut ended: Vec<_> = ended.map(Reverse).collect();
    ended.sort();
    let mut of_subject = BTreeMap::new();
    let mut of_outage = BTreeMap::new();
    let mut ranked = Vec::new();
    for Reverse((_, index)) in ended {
        let Incident { subject, since, is_warning, .. } = &incidents[index];
        // With `on: each`, all nodes of a check are one group. Its warnings are another.
        let check_or_subject = subject.check().ok_or(subject);
        let same_subject = of_subject.entry((check_or_subject, is_warning)).or_insert(0_usize);
        let same_outage = of_outage.entry((since.0 / OUTAGE_MS, is_warning)).or_insert(0_usize);
        // How many incidents of its larger group have ended later than this one.
        let later = if keeps(MonitorRule::FairRetention) {
            usize::max(*same_subject, *same_outage)
        } else {
            0
        };
        *same_subject += 1;
        *same_outage += 1;
        ranked.push((later / SHARE, index));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, index)| index).collect()
}
