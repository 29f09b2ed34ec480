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
use crate::verdict::{CheckVerdict, Evidence, Tally};
use crate::warnings::{WarningContext, WarningTracker};
use crate::{dependencies, flapping, notify, reach, spreading, uplink};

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
    pub(super) beats: Beats,
}

/// The votes on an outage or a warning, and the fresh reports of it.
#[derive(Default)]
pub(super) struct Ballot<'a> {
    pub(super) tally: Tally,
    pub(super) reports: Vec<&'a NodeReport>,
}

/// A subject in one pass.
struct TrackedSubject<'a> {
    subject: &'a Subject,
    check: &'a CheckPolicy,
    /// The indices of its open outage and of its open warning.
    incidents: [Option<usize>; 2],
}

impl IncidentTracker {
    pub(super) fn new(now: Now) -> Self {
        Self {
            took_over: now.local,
            decided: BTreeMap::new(),
            unseen: UnseenTargets::default(),
            postponed: BTreeSet::new(),
            warnings: WarningTracker::default(),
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
    pub(super) fn update_incidents(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        reports: &ReportTable,
        roster: &Roster,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        self.withdraw(record, config, now.wall);
        if let Some(knows_warnings) = roster.knows_warnings {
            record.warnings_are_outages = !knows_warnings && !config.checks.is_empty();
        }
        let outsiders = &reach::follow_reports(record, config, reports, now);
        let evidence = Evidence {
            config,
            reports,
            isolated: &[],
            outsiders,
            warning_is: vote_of_warning(record),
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
                let node = subject.node().cloned();
                dependencies::note_success(record, &evidence, &self.beats, &subject, check, now);
                let is_blocked =
                    dependencies::is_blocked(record, config, check, &subject, windows, now.wall);
                let tracked = TrackedSubject { subject: &subject, check, incidents };
                let ballots = self.decide(record, &evidence, tracked, is_blocked, now);
                let monitoring = Subject::Unwatched(name.clone(), node.clone());
                match (find(&monitoring, false), unwatched::is_unwatched(record, &subject)) {
                    (Some(index), false) => record.incidents[index].ended = Some(now.wall),
                    (None, true) if room > 0 => {
                        let is_silenced =
                            |node: &Name| notify::is_name_silenced(record, node, windows, now.wall);
                        let is_explained = is_blocked
                            || unwatched::are_nodes_away(
                                record,
                                &evidence,
                                roster,
                                &subject,
                                check,
                                is_silenced,
                                now,
                            );
                        let reason = self.unseen.overdue(
                            record,
                            &evidence,
                            &subject,
                            check,
                            is_explained,
                            now,
                        );
                        if let Some(reason) = reason {
                            room -= 1;
                            let since = record.states[&subject].since;
                            let incident = begin(record, monitoring, reason, now.wall);
                            (incident.since, incident.severity) = (since, check.severity);
                        }
                    }
                    (Some(_), true) | (None, _) => {}
                }
                let is_planned = notify::is_name_silenced(record, name, windows, now.wall);
                if is_planned && keeps(MonitorRule::PlannedChanges) {
                    record.states.get_mut(&subject).into_iter().for_each(flapping::forget_changes);
                }
                for (is_warning, room) in [(false, &mut room), (true, &mut room_for_warnings)] {
                    let place = usize::from(is_warning);
                    let (ballot, state) = (&ballots[place], &record.states[&subject]);
                    let votes = SubjectVotes { subject: &subject, check, is_warning, ballot };
                    if let Some(index) = incidents[place] {
                        continue_incident(record, config, index, votes, is_planned, now.wall);
                    } else if state.state_changes(is_warning).0 && *room > 0 {
                        *room -= 1;
                        let is_flapping = flapping::is_flapping(state, is_warning);
                        let incident = open_incident(record, config, votes, is_planned, now.wall);
                        incident.is_flapping = is_flapping && !incident.is_behind_uplink;
                        incident.state_before = unless_up(before);
                    }
                }
            }
        }
        record.isolated = isolated;
    }

    /// Updates the state of one subject. Returns the votes on its outage and on its warning.
    fn decide<'a>(
        &mut self,
        record: &mut Record,
        evidence: &Evidence<'a>,
        TrackedSubject { subject, check, incidents }: TrackedSubject<'_>,
        is_blocked: bool,
        now: Now,
    ) -> [Ballot<'a>; 2] {
        let Subject::Check(name, _) = subject else { return Default::default() };
        let [witnesses, warned_by] =
            incidents.map(|it| it.map_or(&[][..], |index| &record.incidents[index].seen_by));
        let new = |state| SubjectState { state, since: now.wall, ..SubjectState::default() };
        let first = if check.is_paused { CheckState::Paused } else { CheckState::Unknown };
        let state = record.states.entry(subject.clone()).or_insert_with(|| new(first));
        if check.is_paused != (state.state == CheckState::Paused) {
            *state = SubjectState { reach: state.reach.take(), ..new(first) };
        }
        let was_partly_down = state.is_failing && state.state == CheckState::Partly;
        let mut is_unseen = false;
        let (verdict, outage, is_seen_down) = match check.mode {
            _ if check.is_paused => return Default::default(),
            CheckMode::Beat(limit) => {
                let verdict = self.beats.verdict(name, state, check, limit, now);
                (verdict, Ballot::default(), verdict == CheckVerdict::Down)
            }
            CheckMode::Majority | CheckMode::EachNode => {
                let nodes = subject.nodes(check);
                let decided = self.decided.get(subject).copied().unwrap_or(self.took_over);
                let (tally, reports) = evidence.tally(name, check, nodes, decided, witnesses);
                is_unseen = self.unseen.count(subject, check, &tally, now.local);
                let ballot = Ballot { tally, reports };
                let verdict = if state.is_failing {
                    tally.verdict_if_down(check)
                } else {
                    self.verdict_if_up(evidence, name, check, state, &ballot, decided)
                };
                (verdict, ballot, tally.down > 0)
            }
        };
        let (shown, is_failing) = match verdict {
            _ if is_blocked && is_seen_down && !state.is_failing => {
                (CheckState::Unreachable, false)
            }
            CheckVerdict::Up => (CheckState::Up, false),
            CheckVerdict::Partly => (CheckState::Partly, false),
            CheckVerdict::PartlyDown => (CheckState::Partly, true),
            CheckVerdict::Down => (CheckState::Down, true),
            CheckVerdict::Unknown => (CheckState::Unknown, state.is_failing),
            CheckVerdict::Undecided => (state.state, state.is_failing),
        };
        if shown == CheckState::Unreachable {
            state.unreachable_since.get_or_insert(now.wall);
        } else if !is_failing
            && (state.is_failing
                || verdict == CheckVerdict::Up
                || outage.tally.has_recovered(check))
        {
            state.unreachable_since = None;
        }
        if is_failing != state.is_failing || is_blocked && !is_failing {
            self.decided.insert(subject.clone(), now.local);
        }
        if is_failing != state.is_failing {
            state.is_failing = is_failing;
            flapping::note_change(&mut state.changes, check, now.wall);
        }
        let outage_decided = self.decided.get(subject).copied().unwrap_or(self.took_over);
        let context = WarningContext { witnesses: warned_by, outage_decided, is_blocked };
        let warning = self.warnings.decide(state, evidence, subject, check, &context, now);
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
        if let Some(index) = incidents[0].filter(|_| was_partly_down && shown == CheckState::Down) {
            spreading::follow(&mut record.incidents[index], check, &outage, state.since, now.wall);
        }
        if shown != state.state {
            (state.state, state.since) = (shown, now.wall);
        }
        [outage, warning]
    }

    /// The verdict on a check that is not failing. While the outage of a dependency is postponed,
    /// that outage may explain the failure, so the check waits too (M5).
    fn verdict_if_up(
        &mut self,
        evidence: &Evidence<'_>,
        name: &Name,
        check: &CheckPolicy,
        state: &SubjectState,
        ballot: &Ballot<'_>,
        decided: LocalTime,
    ) -> CheckVerdict {
        let verdict = ballot.tally.verdict_if_up(check);
        let is_outage = matches!(verdict, CheckVerdict::Down | CheckVerdict::PartlyDown);
        let waits = reach::awaits_first_probe(state, check, ballot, evidence.now)
            || ballot.tally.fresh_down == 1
                && reach::awaits_outsider(evidence, name, check, decided)
            || is_outage && evidence.dependencies(check).any(|it| self.postponed.contains(it));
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
        for incident in &mut record.incidents {
            // Flapping that a lasting failure has ended has not recovered either (R255).
            let has_not_recovered = |ended| {
                let state = record.states.get(&incident.subject).filter(|_| incident.is_flapping);
                state.map(|it| it.state_changes(incident.is_warning)).is_some_and(
                    |(goes_on, changes)| goes_on && changes.last().is_some_and(|it| *it <= ended),
                )
            };
            if incident.ended.is_none_or(has_not_recovered)
                && is_paused(&incident.subject) != Some(false)
            {
                incident.ended.get_or_insert(now);
                incident.is_withdrawn = true;
            }
        }
        record.states.retain(|subject, _| is_paused(subject).is_some());
        if self.decided.len() > record.states.len() {
            self.decided.retain(|subject, _| record.states.contains_key(subject));
        }
        self.unseen.retain(|subject| is_paused(subject) == Some(false));
        self.warnings.retain(|subject| is_paused(subject).is_some());
        let is_waiting = |it: &CheckPolicy| matches!(it.mode, CheckMode::Beat(_)) && !it.is_paused;
        self.beats.retain(|name| config.checks.get(name).is_some_and(is_waiting));
    }
}

/// What a warning counts as in the vote on an outage (M19, M21).
fn vote_of_warning(record: &Record) -> ProbeOutcome {
    let is_outage = record.warnings_are_outages && keeps(MonitorRule::WarningsAfterUpgrade)
        || !keeps(MonitorRule::WarningIsUp);
    if is_outage { ProbeOutcome::Down } else { ProbeOutcome::Up }
}

/// Most outages begin and end by way of `partly`, because the nodes probe in turn.
fn unless_up(state: CheckState) -> Option<CheckState> {
    Some(state).filter(|it| !matches!(it, CheckState::Up | CheckState::Partly))
}

/// The outage or the warning of a subject, and the votes on it.
#[derive(Clone, Copy)]
struct SubjectVotes<'a> {
    subject: &'a Subject,
    check: &'a CheckPolicy,
    is_warning: bool,
    ballot: &'a Ballot<'a>,
}

fn open_incident<'a>(
    record: &'a mut Record,
    config: &MonitorConfig,
    votes: SubjectVotes<'_>,
    is_planned: bool,
    now: WallTime,
) -> &'a mut Incident {
    let SubjectVotes { subject, check, is_warning, ballot: Ballot { tally, reports } } = votes;
    let state = &record.states[subject];
    // While warnings count as outages, the reason of a real failure goes first.
    let worst = reports.iter().min_by_key(|report| report.outcome().is_up());
    let reason = match (worst, &state.beat_failure, check.mode) {
        (Some(report), _, _) => report.observation.result.reason.as_str().into(),
        (None, Some(failure), _) => failure.clone(),
        (None, None, CheckMode::Beat(_)) => beats::reason(check).into(),
        (None, None, CheckMode::Majority | CheckMode::EachNode) => "its probes failed".into(),
    };
    let is_behind_uplink = !is_warning && uplink::explains(record, config, subject, check);
    let first_failure = first_failure(record, votes);
    let incident = begin(record, subject.clone(), reason, now);
    incident.first_failure = first_failure;
    incident.is_behind_uplink = is_behind_uplink;
    incident.classify(check, is_warning);
    incident.is_planned = is_planned && keeps(MonitorRule::PlannedIncident);
    incident.opening = tally.counts();
    incident.seen_by = reports.iter().map(|report| report.node.clone()).collect();
    incident
}

/// When the first probe of the present outage failed.
fn first_failure(record: &Record, votes: SubjectVotes<'_>) -> Option<WallTime> {
    if votes.is_warning {
        return None;
    }
    let state = &record.states[votes.subject];
    let noticed = state.unreachable_since.or(state.changes.last().copied())?;
    // One node confirms a failure, and then the others do. A node that failed before has a fault of
    // its own, such as an access rule.
    let earliest = noticed.before(votes.check.confirmation_time() * 2);
    let earlier =
        record.incidents.iter().filter(|it| it.subject == *votes.subject && !it.is_warning);
    let recovered = earlier.filter_map(|it| it.recovered.or(it.ended)).max();
    let failures = votes.ballot.reports.iter().map(|report| report.observation.since);
    failures
        .chain(state.unreachable_since)
        .filter(|it| *it >= earliest && Some(*it) >= recovered)
        .min()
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

/// Ends the incident at `index` if its subject is up. One that flaps lasts until the subject has
/// settled, and is followed by an ordinary one if the subject stays down (M5).
fn continue_incident(
    record: &mut Record,
    config: &MonitorConfig,
    index: usize,
    votes @ SubjectVotes { subject, check, is_warning, ballot }: SubjectVotes<'_>,
    is_planned: bool,
    now: WallTime,
) {
    let (state, incident) = (&record.states[subject], &mut record.incidents[index]);
    let (goes_on, changes) = state.state_changes(is_warning);
    if goes_on && incident.is_planned && !is_planned && keeps(MonitorRule::Overrun) {
        (incident.is_planned, incident.overran) = (false, Some(now));
    }
    if is_warning && state.is_failing && keeps(MonitorRule::WarningWaitsForOutage) {
        return;
    }
    if is_warning && goes_on && keeps(MonitorRule::NewCause) {
        spreading::follow_warning(incident, ballot, now);
    }
    let changed = changes.last().copied().unwrap_or(now);
    // Time alone shows neither that a failure goes on, nor that a target works. A dependency
    // that fails meanwhile has not caused the failure, and does not lengthen the wait (R255).
    let is_known = match goes_on {
        true => check.nodes.is_empty() || !ballot.reports.is_empty(),
        false if matches!(state.state, CheckState::Unknown | CheckState::Unreachable) => false,
        false => check.nodes.is_empty() || is_warning || ballot.tally.has_recovered(check),
    };
    let has_settled = || is_known && flapping::has_settled(state, check, is_warning, now);
    incident.recovered = (incident.is_flapping && !goes_on).then_some(changed);
    let is_over = if incident.is_flapping { has_settled() } else { !goes_on };
    if !is_over {
        return;
    }
    (incident.ended, incident.closing) = (Some(now), ballot.tally.counts());
    incident.state_after = unless_up(state.state).filter(|_| !goes_on);
    if goes_on {
        incident.recovered = changes.iter().rev().nth(1).copied().max(Some(incident.since));
        // An acknowledgement covers the outage during which it was given (N5).
        let acknowledged = incident.acknowledged.clone();
        let acknowledged =
            acknowledged.filter(|(_, at)| *at >= changed || !keeps(MonitorRule::OneOutage));
        let lasting = open_incident(record, config, votes, is_planned, now);
        (lasting.since, lasting.acknowledged) = (changed, acknowledged);
    } else if incident.is_behind_uplink {
        record.states.get_mut(subject).into_iter().for_each(flapping::forget_changes);
    }
}
