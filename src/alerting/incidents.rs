//! From verdicts to incidents: when one begins and when it ends, with dependencies, flapping
//! and planned work (M4, M5, M22).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use crate::beats::{self, Beats};
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::identity::{Renames, rename_keys};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::record::{CheckState, Incident, OPEN_MAX, Record, Subject, SubjectState};
use crate::reports::{NodeReport, ReportTable};
use crate::roster::Roster;
use crate::time::Now;
use crate::unwatched::{self, UnseenTargets};
use crate::uplink::{self, UplinkTracker};
use crate::verdict::{CheckVerdict, Evidence, Tally};
use crate::warnings::{WarningContext, WarningTracker};
use crate::{flapping, notify, reach};

/// What a master knows beyond the record in order to judge.
#[derive(Clone, Debug)]
pub(super) struct IncidentTracker {
    took_over: LocalTime,
    /// When this master last decided that a subject went down, came up, or is unreachable.
    decided: BTreeMap<Subject, LocalTime>,
    /// The checks whose outage this pass has postponed for a node's first probe (M27).
    postponed: BTreeSet<Name>,
    unseen: UnseenTargets,
    warnings: WarningTracker,
    uplink: UplinkTracker,
    pub(super) beats: Beats,
}

/// The votes on an outage or a warning, and the fresh reports of it.
#[derive(Default)]
pub(super) struct Ballot<'a> {
    pub(super) tally: Tally,
    pub(super) reports: Vec<&'a NodeReport>,
}

impl IncidentTracker {
    pub(super) fn new(now: Now) -> Self {
        Self {
            took_over: now.local,
            decided: BTreeMap::new(),
            unseen: UnseenTargets::default(),
            postponed: BTreeSet::new(),
            warnings: WarningTracker::default(),
            uplink: UplinkTracker::default(),
            beats: Beats::new(now),
        }
    }

    pub(super) fn rename(&mut self, renames: &Renames) {
        rename_keys(&mut self.decided, |old| Some(renames.of(old)).filter(|new| new != old));
        self.unseen.rename(renames);
        self.warnings.rename(renames);
        self.beats.rename(renames);
    }

    /// Judges all checks, and opens and ends their incidents.
    pub(super) fn judge(
        &mut self,
        record: &mut Record,
        (config, reports): (&MonitorConfig, &ReportTable),
        (roster, windows): (&Roster, &BTreeSet<Name>),
        now: Now,
    ) {
        self.withdraw(record, config, now.wall);
        if let Some(knows_warnings) = roster.knows_warnings {
            record.warnings_are_outages = !knows_warnings && !config.checks.is_empty();
        }
        let is_outage = record.warnings_are_outages && keeps(MonitorRule::WarningsAfterUpgrade)
            || !keeps(MonitorRule::WarningIsUp);
        let warning_is = if is_outage { ProbeOutcome::Down } else { ProbeOutcome::Up };
        let outsiders = &reach::follow_reports(record, (config, reports), now);
        let evidence = Evidence {
            config,
            reports,
            isolated: &[],
            uplink: config.uplink.as_ref(),
            outsiders,
            warning_is,
            took_over: self.took_over,
            now: now.local,
        };
        let isolated = evidence.find_isolated();
        let evidence = Evidence { isolated: &isolated, ..evidence };
        let open = record.incidents.iter().enumerate().filter(|(_, it)| it.ended.is_none());
        let mut open: Vec<_> =
            open.map(|(index, it)| (it.subject.clone(), it.is_warning, index)).collect();
        open.sort();
        let mut room = record.room_for_outages();
        let mut room_for_warnings = OPEN_MAX.saturating_sub(open.iter().filter(|it| it.1).count());
        // A check needs more checks than any that it needs, so dependencies are judged first.
        let mut checks: Vec<_> = config.checks.iter().collect();
        checks.sort_by_key(|(name, check)| (check.may_need_uplink, check.needs.len(), *name));
        self.postponed.clear();
        for (name, check) in checks {
            for subject in Subject::all_of(name, check) {
                let find = |subject: &Subject, is_warning: bool| {
                    let found =
                        open.binary_search_by(|it| (&it.0, it.1).cmp(&(subject, is_warning)));
                    found.ok().map(|found| open[found].2)
                };
                let incidents = [false, true].map(|is_warning| find(&subject, is_warning));
                let before = record.state_of(&subject);
                let ballots = self.decide(record, &evidence, (&subject, check, incidents), now);
                let node = subject.node().cloned();
                let monitoring = Subject::Unwatched(name.clone(), node.clone());
                match (find(&monitoring, false), unwatched::is_unwatched(record, &subject)) {
                    (Some(index), false) => record.incidents[index].ended = Some(now.wall),
                    (None, true) if room > 0 => {
                        let is_silenced =
                            |node: &Name| notify::is_name_silenced(record, node, windows, now.wall);
                        let (known, judged) = ((&*record, &evidence, roster), (&subject, check));
                        let is_explained = is_blocked(record, check, &node)
                            || uplink::explains((record, config), judged, now.wall)
                            || unwatched::are_nodes_away(known, judged, is_silenced, now);
                        let reason =
                            self.unseen.overdue((record, &evidence), judged, is_explained, now);
                        if let Some(reason) = reason {
                            room -= 1;
                            let since = record.states[&subject].since;
                            let incident = begin(record, monitoring, reason, now.wall);
                            (incident.since, incident.severity) = (since, check.severity);
                        }
                    }
                    (Some(_), true) | (None, _) => {}
                }
                let is_planned =
                    |record: &Record| notify::is_name_silenced(record, name, windows, now.wall);
                for (is_warning, room) in [(false, &mut room), (true, &mut room_for_warnings)] {
                    let (place, state) = (usize::from(is_warning), &record.states[&subject]);
                    if let Some(index) = incidents[place] {
                        let is_overrun = record.incidents[index].is_planned && !is_planned(record);
                        let incident = &mut record.incidents[index];
                        continue_incident(incident, (state, check), is_overrun, now.wall);
                        if incident.ended.is_some() {
                            incident.closing = ballots[place].tally.counts();
                        }
                    } else if state.course(is_warning).0 && *room > 0 {
                        *room -= 1;
                        let is_planned = is_planned(record) && keeps(MonitorRule::PlannedIncident);
                        let what = (subject.clone(), check, is_warning);
                        let incident = open_incident(record, what, &ballots[place], now.wall);
                        incident.state_before = unless_up(before);
                        incident.is_planned = is_planned;
                    }
                }
            }
        }
        record.isolated = isolated;
    }

    /// Updates the state of one subject, whose open outage and warning are at those indices if it
    /// has them. Returns the votes on both.
    fn decide<'a>(
        &mut self,
        record: &mut Record,
        evidence: &Evidence<'a>,
        (subject, check, incidents): (&Subject, &CheckPolicy, [Option<usize>; 2]),
        now: Now,
    ) -> [Ballot<'a>; 2] {
        let Subject::Check(name, node) = subject else { return Default::default() };
        self.uplink.follow_reports((record, evidence), (subject, check), now);
        let [witnesses, warned_by] =
            incidents.map(|it| it.map_or(&[][..], |index| &record.incidents[index].seen_by));
        let is_cut_off = uplink::explains((record, evidence.config), (subject, check), now.wall);
        let is_blocked =
            is_cut_off || is_blocked(record, check, node) && keeps(MonitorRule::Dependencies);
        let new = |state| SubjectState { state, since: now.wall, ..SubjectState::default() };
        let first = if check.is_paused { CheckState::Paused } else { CheckState::Unknown };
        let state = record.states.entry(subject.clone()).or_insert_with(|| new(first));
        if check.is_paused != (state.state == CheckState::Paused) {
            *state = SubjectState { reach: state.reach.take(), ..new(first) };
        }
        let uplink = evidence.uplink.filter(|_| !state.is_beside_uplink);
        let evidence = &Evidence { uplink, ..*evidence };
        let mut is_unseen = false;
        let (verdict, outage, is_seen_down) = match check.mode {
            _ if check.is_paused => return Default::default(),
            CheckMode::Beat(limit) => {
                let verdict = self.beats.verdict((name, state), (check, limit), now);
                (verdict, Ballot::default(), verdict == CheckVerdict::Down)
            }
            CheckMode::Majority | CheckMode::EachNode => {
                let nodes = subject.nodes(check);
                let decided = self.decided.get(subject).copied().unwrap_or(self.took_over);
                let (tally, reports) = evidence.tally((name, check), nodes, (decided, witnesses));
                is_unseen = self.unseen.count((subject, check), &tally, now.local);
                let ballot = Ballot { tally, reports };
                let verdict = if state.is_failing {
                    tally.verdict_if_down(check)
                } else {
                    self.verdict_if_up(evidence, (name, check, state), &ballot, decided)
                };
                (verdict, ballot, tally.down > 0)
            }
        };
        let (shown, is_failing) = match verdict {
            CheckVerdict::Down | CheckVerdict::PartlyDown | CheckVerdict::Undecided
                if is_cut_off && is_seen_down =>
            {
                (CheckState::Unknown, state.is_failing)
            }
            _ if is_blocked && !is_cut_off && is_seen_down && !state.is_failing => {
                (CheckState::Unreachable, false)
            }
            CheckVerdict::Up => (CheckState::Up, false),
            CheckVerdict::Partly => (CheckState::Partly, false),
            CheckVerdict::PartlyDown => (CheckState::Partly, true),
            CheckVerdict::Down => (CheckState::Down, true),
            CheckVerdict::Unknown => (CheckState::Unknown, state.is_failing),
            CheckVerdict::Undecided => (state.state, state.is_failing),
        };
        if is_failing != state.is_failing || is_blocked && !is_failing {
            self.decided.insert(subject.clone(), now.local);
        }
        if is_failing != state.is_failing {
            state.is_failing = is_failing;
            flapping::note_change(&mut state.changes, check, now.wall);
        }
        let outage_decided = self.decided.get(subject).copied().unwrap_or(self.took_over);
        let context = WarningContext { witnesses: warned_by, outage_decided, is_blocked };
        let warning = self.warnings.decide(state, evidence, (subject, check), &context, now);
        let shown = match shown {
            CheckState::Partly if is_unseen && is_failing => CheckState::Down,
            CheckState::Up | CheckState::Warning | CheckState::Partly if is_unseen => {
                CheckState::Unknown
            }
            CheckState::Up | CheckState::Warning | CheckState::Partly
                if state.warning.is_raised && !is_failing =>
            {
                CheckState::Warning
            }
            CheckState::Warning => CheckState::Up,
            CheckState::Up
            | CheckState::Partly
            | CheckState::Down
            | CheckState::Unreachable
            | CheckState::Paused
            | CheckState::Unknown => shown,
        };
        if shown != state.state {
            (state.state, state.since) = (shown, now.wall);
        }
        // After the uplink has returned, the check stays unknown until the nodes have probed again.
        state.is_behind_uplink = shown == CheckState::Unknown
            && (is_cut_off && (is_seen_down || !check.nodes.is_empty())
                || state.is_behind_uplink && now.local.since(outage_decided) < check.validity());
        [outage, warning]
    }

    /// The verdict on a check that is not failing. While the outage of a dependency is postponed,
    /// that outage may explain the failure, so the check waits too (M5).
    fn verdict_if_up(
        &mut self,
        evidence: &Evidence<'_>,
        (name, check, state): (&Name, &CheckPolicy, &SubjectState),
        ballot: &Ballot<'_>,
        decided: LocalTime,
    ) -> CheckVerdict {
        let verdict = ballot.tally.verdict_if_up(check);
        let is_outage = matches!(verdict, CheckVerdict::Down | CheckVerdict::PartlyDown);
        let waits = reach::awaits_first_probe((state, check), ballot, evidence.now)
            || ballot.tally.fresh_down == 1
                && reach::awaits_outsider(evidence, (name, check), decided)
            || is_outage
                && check.dependencies(evidence.uplink).any(|it| self.postponed.contains(it));
        if waits && is_outage {
            self.postponed.insert(name.clone());
        }
        if waits { CheckVerdict::Undecided } else { verdict }
    }

    /// Forgets subjects that were removed, and ends their incidents and those of paused ones.
    fn withdraw(&mut self, record: &mut Record, config: &MonitorConfig, now: WallTime) {
        let is_paused = |subject: &Subject| match subject {
            Subject::Contact(name) => config.contacts.get(name).map(|it| it.is_paused),
            Subject::Node(name) => (config.watch.nodes.is_some()
                && config.watch.voters.contains(name))
            .then_some(false),
            Subject::Finding(_) => config.watch.nodes.map(|_| false),
            Subject::Unwatched(..) if config.watch.checks.is_none() => None,
            Subject::Service(_) | Subject::Job(_) | Subject::Failover | Subject::Quorum(_) => {
                Some(false)
            }
            Subject::Check(name, node) | Subject::Unwatched(name, node) => {
                let check = config.checks.get(name)?;
                let fits = node.is_some() == (check.mode == CheckMode::EachNode)
                    && node.as_ref().is_none_or(|node| check.nodes.contains(node));
                fits.then_some(check.is_paused)
            }
        };
        record.states.retain(|subject, _| is_paused(subject).is_some());
        if self.decided.len() > record.states.len() {
            self.decided.retain(|subject, _| record.states.contains_key(subject));
        }
        self.unseen.retain(|subject| is_paused(subject) == Some(false));
        self.warnings.retain(|subject| is_paused(subject).is_some());
        let is_waiting = |it: &CheckPolicy| matches!(it.mode, CheckMode::Beat(_)) && !it.is_paused;
        self.beats.retain(|name| config.checks.get(name).is_some_and(is_waiting));
        for incident in &mut record.incidents {
            if incident.ended.is_none() && is_paused(&incident.subject) != Some(false) {
                (incident.ended, incident.is_withdrawn) = (Some(now), true);
            }
        }
    }
}

/// Whether something that `check` needs is down: for all nodes, or on `node` (M5).
fn is_blocked(record: &Record, check: &CheckPolicy, node: &Option<Name>) -> bool {
    let is_down = |name: &Name, node: &Option<Name>| {
        record.state_of(&Subject::Check(name.clone(), node.clone())) == CheckState::Down
    };
    check.needs.iter().any(|name| is_down(name, &None) || node.is_some() && is_down(name, node))
}

/// Most outages begin and end by way of `partly`, because the nodes probe in turn.
fn unless_up(state: CheckState) -> Option<CheckState> {
    Some(state).filter(|it| !matches!(it, CheckState::Up | CheckState::Partly))
}

fn open_incident<'a>(
    record: &'a mut Record,
    (subject, check, is_warning): (Subject, &CheckPolicy, bool),
    Ballot { tally, reports }: &Ballot<'_>,
    now: WallTime,
) -> &'a mut Incident {
    let state = &record.states[&subject];
    let (_, changes) = state.course(is_warning);
    let is_flapping = flapping::is_flapping(changes);
    // While warnings count as outages, the reason of a real failure goes first.
    let worst = reports.iter().min_by_key(|report| report.outcome().is_up());
    let reason = match (worst, &state.beat_failure, check.mode) {
        (Some(report), _, _) => report.observation.result.reason.as_str().into(),
        (None, Some(failure), _) => failure.clone(),
        (None, None, CheckMode::Beat(_)) => beats::reason(check).into(),
        (None, None, CheckMode::Majority | CheckMode::EachNode) => "its probes failed".into(),
    };
    let incident = begin(record, subject, reason, now);
    incident.classify(check, is_warning);
    (incident.is_flapping, incident.opening) = (is_flapping, tally.counts());
    incident.seen_by = reports.iter().map(|report| report.node.clone()).collect();
    incident
}

/// Adds an incident to the record.
pub(super) fn begin(
    record: &mut Record,
    subject: Subject,
    reason: Arc<str>,
    now: WallTime,
) -> &mut Incident {
    let number = record.next_number(now);
    record.incidents.push(Incident::new(number, subject, reason, now));
    record.incidents.last_mut().expect("it was just added")
}

/// Ends an incident whose subject is up. One that flaps lasts until the subject has settled (M5).
/// `is_overrun` means that the planned work is over during which it began.
fn continue_incident(
    incident: &mut Incident,
    (state, check): (&SubjectState, &CheckPolicy),
    is_overrun: bool,
    now: WallTime,
) {
    let (goes_on, changes) = state.course(incident.is_warning);
    if goes_on && is_overrun && keeps(MonitorRule::Overrun) {
        (incident.is_planned, incident.overran) = (false, Some(now));
    }
    if incident.is_warning && state.is_failing && keeps(MonitorRule::WarningWaitsForOutage) {
        return;
    }
    let has_settled = if goes_on { flapping::has_settled_down } else { flapping::has_settled_up };
    if incident.is_flapping && !has_settled(changes, check, now) {
        return;
    }
    if !goes_on {
        incident.ended = Some(now);
        incident.state_after = unless_up(state.state);
    } else if incident.is_flapping {
        incident.is_flapping = false;
        let told = incident.recipients.iter_mut().filter(|recipient| recipient.told.is_some());
        told.for_each(|recipient| recipient.settled = Some(now));
    }
}
