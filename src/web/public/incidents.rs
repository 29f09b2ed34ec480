//! The timeline of each check, which consists of its incidents as visitors see them. The headline, the
//! rows, the badges, the lists and the feeds of a page all come from it (M37).
//!
//! The incident of a flapping check stays open internally between failures, but visitors see it as
//! ended whenever the check has recovered. A check with `on: each` has an incident for each node,
//! but visitors see one for as long as any node fails.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::record::Incident;
use quorate_monitor::formats::PublicState;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

/// A page has all open incidents, and fills up to this number with the most recent ended ones.
const INCIDENTS_MAX: usize = 50;
/// The maximum number of ended warnings among a page's incidents, so that warnings do not displace
/// outages.
const WARNINGS_MAX: usize = 10;

#[derive(Clone, Debug)]
pub(super) struct PublicIncident {
    pub(super) number: u64,
    pub(super) check: Name,
    pub(super) since: WallTime,
    pub(super) ended: Option<WallTime>,
    /// When a flapping check last failed again after a recovery.
    pub(super) relapsed: Option<WallTime>,
    /// Whether the incident ended without a recovery, because the check was removed or paused.
    pub(super) is_withdrawn: bool,
    /// `Down` for an outage, or `Degraded` for a warning or an outage that only a minority sees.
    pub(super) state: PublicState,
    pub(super) is_warning: bool,
    /// When the incident became visible, which is later than its first failed probe.
    declared: WallTime,
}

/// Returns the public form of `all` incidents: first open outages, then open warnings, then ended
/// incidents. Each group is sorted newest first.
pub(super) fn of_visitors(all: &[Incident]) -> Vec<PublicIncident> {
    let mut single: Vec<_> = all.iter().filter_map(PublicIncident::of).collect();
    single.sort_by_cached_key(|it| (it.check.clone(), it.is_warning, it.declared, it.number));

    let mut merged: Vec<PublicIncident> = Vec::new();
    for incident in single {
        match merged.last_mut() {
            Some(earlier) if earlier.overlaps(&incident) => earlier.absorb(&incident),
            Some(_) | None => merged.push(incident),
        }
    }

    merged.sort_on(|it| Reverse((it.ended.is_none().then_some(it.state), it.number)));
    merged
}

/// Returns for each check its gravest open incident, or else the one that has ended last.
pub(super) fn latest_of_each(all: &[PublicIncident]) -> BTreeMap<Name, PublicIncident> {
    let rank =
        |it: &PublicIncident| (it.ended.is_none().then_some(it.state), it.ended, it.is_withdrawn);
    let mut latest = BTreeMap::<Name, PublicIncident>::new();
    for incident in all {
        if latest.get(&incident.check).is_none_or(|other| rank(other) < rank(incident)) {
            latest.insert(incident.check.clone(), incident.clone());
        }
    }
    latest
}

/// Returns those of `all` incidents that the page of `checks` shows.
pub(super) fn on_page(all: &[PublicIncident], checks: &BTreeSet<Name>) -> Vec<PublicIncident> {
    let mut ended_warnings = 0;
    let own = all.iter().filter(|it| checks.contains(&it.check)).filter(|it| {
        let is_ended_warning = it.is_warning && it.ended.is_some();
        ended_warnings += usize::from(is_ended_warning);
        !is_ended_warning || ended_warnings <= WARNINGS_MAX
    });
    let shown =
        own.enumerate().take_while(|(index, it)| *index < INCIDENTS_MAX || it.ended.is_none());
    shown.map(|(_, incident)| incident.clone()).collect()
}

impl PublicIncident {
    /// Converts `incident` to its public form. Returns `None` if no page shows it.
    fn of(incident: &Incident) -> Option<Self> {
        let (check, since, ended) = incident.public_span()?;
        let is_degraded = incident.is_warning || incident.is_minor;
        Some(Self {
            number: incident.number,
            check: check.clone(),
            since,
            ended,
            relapsed: incident.relapsed.filter(|at| *at > since),
            is_withdrawn: incident.is_withdrawn && incident.recovered.is_none(),
            is_warning: incident.is_warning,
            state: if is_degraded { PublicState::Degraded } else { PublicState::Down },
            declared: incident.overran.unwrap_or(incident.since),
        })
    }

    /// Returns whether `later` is the same problem, and was declared before this incident ended. An
    /// end that visitors have seen is never taken back for an earlier failed probe.
    fn overlaps(&self, later: &Self) -> bool {
        self.check == later.check
            && self.is_warning == later.is_warning
            && self.ended.is_none_or(|ended| later.declared <= ended)
    }

    fn absorb(&mut self, later: &Self) {
        self.since = self.since.min(later.since);
        self.state = self.state.max(later.state);
        self.relapsed = self.relapsed.max(later.relapsed);
        if self.ended.is_some_and(|own| later.ended.is_none_or(|ended| ended >= own)) {
            self.ended = later.ended;
            self.is_withdrawn = later.is_withdrawn;
        }
    }
}
