//! From verdicts to incidents: when one begins and when it ends, with dependencies, flapping
//! and planned work (M4, M5, M22).

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use crate::checks::beats::{self, Beats};
use crate::checks::unwatched::{self, UnseenTargets};
use crate::checks::verdict::{CheckVerdict, Evidence, Tally};
use crate::checks::warnings::{WarningContext, WarningTracker};
use crate::checks::{dependencies, flapping, reach, spreading, uplink};
use crate::cluster::roster::Roster;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::policy::silences;
use crate::probing::reports::{NodeReport, ReportTable};
use crate::record::identity::Renames;
use crate::record::{CheckState, Incident, OPEN_MAX, Record, Subject, SubjectState};
use crate::time::Now;

/// What a master knows beyond the record in order to judge.
#[derive(Clone, Debug)]
pub(crate) struct IncidentTracker {
    took_over: LocalTime,
    /// When this master last decided that a subject went down, came up, or is unreachable.
    decided: BTreeMap<Subject, LocalTime>,
    /// The checks whose outage this pass has postponed for a node's first probe (M27).
    postponed: BTreeSet<Name>,
    unseen: UnseenTargets,
    warnings: WarningTracker,
    pub(crate) beats: Beats,
}

/// The votes on an outage or a warning, and the fresh reports of it.
#[derive(Default)]
pub(crate) struct Ballot<'a> {
    pub(crate) tally: Tally,
    pub(crate) reports: Vec<&'a NodeReport>,
    /// The node that has the target's address, if it has reached the target during the failure.
    pub(crate) host: Option<&'a Name>,
}

/// The votes on the two kinds of incident of one subject.
#[derive(Default)]
struct Ballots<'a> {
    outage: Ballot<'a>,
    warning: Ballot<'a>,
}

/// What all subjects share in one pass over the checks.
struct Pass<'a> {
    evidence: Evidence<'a>,
    roster: &'a Roster,
    windows: &'a BTreeSet<Name>,
    now: Now,
    outages: OpenIncidents,
    warnings: OpenIncidents,
}

/// The outages, or the warnings, that were open when a pass began.
#[derive(Default)]
struct OpenIncidents {
    /// Their places in the record.
    indices: BTreeMap<Subject, usize>,
    /// How many more may be opened.
    room: usize,
}

impl<'a> Pass<'a> {
    fn new(
        record: &Record,
        evidence: Evidence<'a>,
        roster: &'a Roster,
        windows: &'a BTreeSet<Name>,
        now: Now,
    ) -> Self {
        let mut outages = OpenIncidents::default();
        let mut warnings = OpenIncidents::default();
        for (index, incident) in record.incidents.iter().enumerate() {
            if incident.ended.is_none() {
                let open = if incident.is_warning { &mut warnings } else { &mut outages };
                open.indices.insert(incident.subject.clone(), index);
            }
        }
        outages.room = record.room_for_outages();
        warnings.room =
            OPEN_MAX.saturating_sub(record.open_incidents().filter(|it| it.is_warning).count());
        Self { evidence, roster, windows, now, outages, warnings }
    }
}

impl OpenIncidents {
    /// The nodes that saw the open incident of `subject` begin.
    fn seen_by<'a>(&self, subject: &Subject, incidents: &'a [Incident]) -> &'a [Name] {
        match self.indices.get(subject) {
            Some(&index) => &incidents[index].seen_by,
            None => &[],
        }
    }
}

/// A subject in one pass.
#[derive(Clone, Copy)]
struct TrackedSubject<'a> {
    subject: &'a Subject,
    /// The name of its check.
    name: &'a Name,
    check: &'a CheckPolicy,
    /// Whether the outage of a dependency would explain its failure (M5).
    is_blocked: bool,
}

/// What the probes or beats of a subject show, before dependencies and warnings are considered.
struct OutageVote<'a> {
    verdict: CheckVerdict,
    ballot: Ballot<'a>,
    /// Whether any node sees the target down, or a beat has failed or is late.
    is_seen_down: bool,
    /// Whether the subject must not be shown as up, because no node sees it up (M12).
    is_unseen: bool,
}

impl IncidentTracker {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            took_over: now.local,
            decided: BTreeMap::new(),
            unseen: UnseenTargets::default(),
            postponed: BTreeSet::new(),
            warnings: WarningTracker::default(),
            beats: Beats::new(now),
        }
    }

    pub(crate) fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.decided);
        self.unseen.rename(renames);
        self.warnings.rename(renames);
        self.beats.rename(renames);
    }

    /// Judges all checks, and opens and ends their incidents.
    pub(crate) fn update_incidents(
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
        let mut pass = Pass::new(record, evidence, roster, windows, now);
        // A check needs more checks than any that it needs, so dependencies are judged first.
        let mut checks: Vec<_> = config.checks.iter().collect();
        checks.sort_by_key(|(name, check)| (check.may_need_uplink, check.needs.len(), *name));
        self.postponed.clear();
        for (name, check) in checks {
            for subject in Subject::all_of(name, check) {
                dependencies::note_success(record, &evidence, &self.beats, &subject, check, now);
                let is_blocked =
                    dependencies::is_blocked(record, config, check, &subject, windows, now.wall);
                let tracked = TrackedSubject { subject: &subject, name, check, is_blocked };
                self.update_subject(record, &mut pass, tracked);
            }
        }
        record.isolated = isolated;
    }

    /// Judges one subject, and opens and ends its incidents.
    fn update_subject(
        &mut self,
        record: &mut Record,
        pass: &mut Pass<'_>,
        tracked: TrackedSubject<'_>,
    ) {
        let TrackedSubject { subject, name, check, .. } = tracked;
        let config = pass.evidence.config;
        let now = pass.now.wall;
        let before = record.state_of(subject);
        let ballots = self.decide(record, pass, tracked);
        self.update_unwatched(record, pass, tracked);

        let is_planned = silences::is_name_silenced(record, name, pass.windows, now);
        if is_planned
            && keeps(MonitorRule::PlannedChanges)
            && let Some(state) = record.states.get_mut(subject)
        {
            flapping::forget_changes(state);
        }

        let outage = SubjectVotes { subject, check, is_warning: false, ballot: &ballots.outage };
        let warning = SubjectVotes { subject, check, is_warning: true, ballot: &ballots.warning };
        for (votes, open) in [(outage, &mut pass.outages), (warning, &mut pass.warnings)] {
            let state = &record.states[subject];
            if let Some(&index) = open.indices.get(subject) {
                continue_incident(record, config, index, votes, is_planned, now);
            } else if state.has_problem(votes.is_warning) && open.room > 0 {
                open.room -= 1;
                let is_flapping = flapping::is_flapping(state, votes.is_warning);
                let incident = open_incident(record, config, votes, is_planned, now);
                incident.is_flapping = is_flapping && !incident.is_behind_uplink;
                incident.state_before = unless_up(before);
            }
        }
    }

    /// Opens or ends the incident which reports that a subject has no verdict (M11).
    fn update_unwatched(
        &mut self,
        record: &mut Record,
        pass: &mut Pass<'_>,
        tracked: TrackedSubject<'_>,
    ) {
        let TrackedSubject { subject, name, check, is_blocked } = tracked;
        let Pass { evidence, roster, windows, now, .. } = *pass;
        let monitoring = Subject::Unwatched(name.clone(), subject.node().cloned());
        let is_unwatched = unwatched::is_unwatched(record, subject);
        if let Some(&index) = pass.outages.indices.get(&monitoring) {
            if !is_unwatched {
                record.incidents[index].ended = Some(now.wall);
            }
            return;
        }
        if !is_unwatched || pass.outages.room == 0 {
            return;
        }
        let is_explained = is_blocked
            || unwatched::are_nodes_away(record, &evidence, roster, subject, check, windows, now);
        let overdue = self.unseen.overdue(record, &evidence, subject, check, is_explained, now);
        let Some(reason) = overdue else { return };
        pass.outages.room -= 1;
        let since = record.states[subject].since;
        let incident = record.begin_incident(monitoring, reason, now.wall);
        incident.since = since;
        incident.severity = check.severity;
    }

    /// Updates the state of one subject. Returns the votes on its outage and on its warning.
    fn decide<'a>(
        &mut self,
        record: &mut Record,
        pass: &Pass<'a>,
        tracked: TrackedSubject<'_>,
    ) -> Ballots<'a> {
        let TrackedSubject { subject, check, is_blocked, .. } = tracked;
        let now = pass.now;
        let state = prepare_state(&mut record.states, subject, check, now.wall);
        if check.is_paused {
            return Ballots::default();
        }
        let was_partly_down = state.is_failing && state.state == CheckState::Partly;

        let seen_by = pass.outages.seen_by(subject, &record.incidents);
        let outage = self.vote_on_outage(state, pass, tracked, seen_by);
        let voted = self.apply_vote(state, tracked, &outage, now);

        let context = WarningContext {
            seen_by: pass.warnings.seen_by(subject, &record.incidents),
            outage_decided: self.last_decision(subject),
            is_blocked,
        };
        let warning = self.warnings.decide(state, &pass.evidence, subject, check, &context, now);

        let shown = shown_state(voted, state, &outage);
        if was_partly_down
            && shown == CheckState::Down
            && let Some(&index) = pass.outages.indices.get(subject)
        {
            let incident = &mut record.incidents[index];
            spreading::follow(incident, check, &outage.ballot, state.since, now.wall);
        }
        if shown != state.state {
            state.state = shown;
            state.since = now.wall;
        }
        Ballots { outage: outage.ballot, warning }
    }

    /// The time from which probes may reverse the verdict on `subject` (M7).
    fn last_decision(&self, subject: &Subject) -> LocalTime {
        self.decided.get(subject).copied().unwrap_or(self.took_over)
    }

    /// Evaluates the beats or probes of a subject. The nodes in `seen_by` saw its outage begin.
    fn vote_on_outage<'a>(
        &mut self,
        state: &mut SubjectState,
        pass: &Pass<'a>,
        tracked: TrackedSubject<'_>,
        seen_by: &[Name],
    ) -> OutageVote<'a> {
        let TrackedSubject { subject, name, check, .. } = tracked;
        let Pass { evidence, now, .. } = *pass;
        if let CheckMode::Beat(limit) = check.mode {
            let verdict = self.beats.verdict(name, state, check, limit, now);
            return OutageVote {
                verdict,
                ballot: Ballot::default(),
                is_seen_down: verdict == CheckVerdict::Down,
                is_unseen: false,
            };
        }
        let decided = self.last_decision(subject);
        let (tally, reports) = evidence.tally(name, check, subject.nodes(check), decided, seen_by);
        let is_unseen = self.unseen.count(subject, check, &tally, now.local);
        let host = evidence
            .host_of(name)
            .filter(|host| reports.iter().any(|failure| host.probed >= failure.confirmed()));
        let ballot = Ballot { tally, reports, host: host.map(|report| &report.node) };
        let verdict = if state.is_failing {
            tally.verdict_if_down(check)
        } else {
            self.verdict_if_up(&evidence, name, check, state, &ballot, decided)
        };
        OutageVote { verdict, ballot, is_seen_down: tally.down > 0, is_unseen }
    }

    /// Records whether the subject is failing after `vote`. Returns the state that the vote gives.
    fn apply_vote(
        &mut self,
        state: &mut SubjectState,
        tracked: TrackedSubject<'_>,
        vote: &OutageVote<'_>,
        now: Now,
    ) -> CheckState {
        let TrackedSubject { subject, check, is_blocked, .. } = tracked;
        let was_failing = state.is_failing;
        let (voted, is_failing) = if is_blocked && vote.is_seen_down && !was_failing {
            (CheckState::Unreachable, false)
        } else {
            match vote.verdict {
                CheckVerdict::Up => (CheckState::Up, false),
                CheckVerdict::Partly => (CheckState::Partly, false),
                CheckVerdict::PartlyDown => (CheckState::Partly, true),
                CheckVerdict::Down => (CheckState::Down, true),
                CheckVerdict::Unknown => (CheckState::Unknown, was_failing),
                CheckVerdict::Undecided => (state.state, was_failing),
            }
        };
        let is_seen_up = vote.verdict == CheckVerdict::Up || vote.ballot.tally.has_recovered(check);
        if voted == CheckState::Unreachable {
            state.unreachable_since.get_or_insert(now.wall);
        } else if !is_failing && (was_failing || is_seen_up) {
            state.unreachable_since = None;
        }
        if is_failing != was_failing {
            self.decided.insert(subject.clone(), now.local);
            state.is_failing = is_failing;
            flapping::note_change(&mut state.changes, check, now.wall);
        } else if is_blocked && !is_failing {
            // Only a probe from after the outage of the dependency may open an incident.
            self.decided.insert(subject.clone(), now.local);
        }
        voted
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
        let awaits_second_vote =
            ballot.tally.fresh_down == 1 && reach::awaits_outsider(evidence, name, check, decided);
        let awaits_dependency =
            is_outage && evidence.dependencies(check).any(|it| self.postponed.contains(it));
        let waits = reach::awaits_first_probe(state, check, ballot, evidence.now)
            || awaits_second_vote
            || awaits_dependency;
        if waits && is_outage {
            self.postponed.insert(name.clone());
        }
        if waits { CheckVerdict::Undecided } else { verdict }
    }

    /// Forgets subjects that were removed, and ends their incidents and those of paused ones.
    fn withdraw(&mut self, record: &mut Record, config: &MonitorConfig, now: WallTime) {
        for incident in &mut record.incidents {
            if is_unresolved(incident, &record.states)
                && coverage(config, &incident.subject) != Coverage::Watched
            {
                incident.withdraw(now);
            }
        }
        record.states.retain(|subject, _| coverage(config, subject) != Coverage::Removed);
        if self.decided.len() > record.states.len() {
            self.decided.retain(|subject, _| record.states.contains_key(subject));
        }
        self.unseen.retain(|subject| coverage(config, subject) == Coverage::Watched);
        self.warnings.retain(|subject| coverage(config, subject) != Coverage::Removed);
        self.beats.retain(|name| config.checks.get(name).is_some_and(waits_for_beats));
    }
}

/// Whether cluster.yaml asks for incidents about a subject.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Watched,
    Paused,
    Removed,
}

fn coverage(config: &MonitorConfig, subject: &Subject) -> Coverage {
    match subject {
        Subject::Unwatched(..) if config.watch.checks.is_none() => Coverage::Removed,
        Subject::Check(name, node) | Subject::Unwatched(name, node) => {
            let Some(check) = config.checks.get(name) else { return Coverage::Removed };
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
        | Subject::Quorum(_) => Coverage::Watched,
    }
}

fn waits_for_beats(check: &CheckPolicy) -> bool {
    matches!(check.mode, CheckMode::Beat(_)) && !check.is_paused
}

/// Whether `incident` is open, or was flapping and has ended in a failure that still lasts (R255).
fn is_unresolved(incident: &Incident, states: &BTreeMap<Subject, SubjectState>) -> bool {
    let Some(ended) = incident.ended else { return true };
    if !incident.is_flapping {
        return false;
    }
    let Some(state) = states.get(&incident.subject) else { return false };
    let last_change = state.problem_changes(incident.is_warning).last();
    state.has_problem(incident.is_warning) && last_change.is_some_and(|it| *it <= ended)
}

/// The state of `subject`, which begins anew when its check is added, paused or resumed.
fn prepare_state<'a>(
    states: &'a mut BTreeMap<Subject, SubjectState>,
    subject: &Subject,
    check: &CheckPolicy,
    now: WallTime,
) -> &'a mut SubjectState {
    let first = if check.is_paused { CheckState::Paused } else { CheckState::Unknown };
    let new = SubjectState { state: first, since: now, ..SubjectState::default() };
    let state = states.entry(subject.clone()).or_insert_with(|| new.clone());
    let was_paused = state.state == CheckState::Paused;
    if check.is_paused != was_paused {
        *state = SubjectState { reach: state.reach.take(), ..new };
    }
    state
}

/// The state to show: the `voted` one, unless no node sees the target up (M12), or the subject has
/// a warning (M19).
fn shown_state(voted: CheckState, state: &SubjectState, outage: &OutageVote<'_>) -> CheckState {
    if !matches!(voted, CheckState::Up | CheckState::Warning | CheckState::Partly) {
        return voted;
    }
    if outage.is_unseen {
        let is_outage = voted == CheckState::Partly && state.is_failing;
        return if is_outage { CheckState::Down } else { CheckState::Unknown };
    }
    if state.warning.is_raised && !state.is_failing {
        return CheckState::Warning;
    }
    if voted == CheckState::Warning { CheckState::Up } else { voted }
}

/// What a warning counts as in the vote on an outage (M19, M21).
fn vote_of_warning(record: &Record) -> ProbeOutcome {
    let awaits_upgrade = record.warnings_are_outages && keeps(MonitorRule::WarningsAfterUpgrade);
    if awaits_upgrade || !keeps(MonitorRule::WarningIsUp) {
        ProbeOutcome::Down
    } else {
        ProbeOutcome::Up
    }
}

/// The state to record before or after an incident; none for up. `partly` counts as up: most
/// outages begin and end by way of it, because the nodes probe in turn.
fn unless_up(state: CheckState) -> Option<CheckState> {
    if matches!(state, CheckState::Up | CheckState::Partly) { None } else { Some(state) }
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
    let SubjectVotes { subject, check, is_warning, ballot: Ballot { tally, reports, host } } =
        votes;
    let state = &record.states[subject];
    // While warnings count as outages, the reason of a real failure goes first.
    let worst = reports.iter().min_by_key(|report| report.outcome().is_up());
    let reason = if let Some(report) = worst {
        let failure = &report.observation.result.reason;
        match host {
            Some(host) => {
                format!("{failure}; {host} has that address, and reaches it itself").into()
            }
            None => failure.as_str().into(),
        }
    } else if let Some(failure) = &state.beat_failure {
        failure.clone()
    } else if matches!(check.mode, CheckMode::Beat(_)) {
        beats::reason(check).into()
    } else {
        "its probes failed".into()
    };
    let is_behind_uplink = !is_warning && uplink::explains(record, config, subject, check);
    let first_failure = first_failure(record, votes);
    let incident = record.begin_incident(subject.clone(), reason, now);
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
        .filter(|failed| *failed >= earliest && recovered.is_none_or(|it| *failed >= it))
        .min()
}

/// Ends the incident at `index` if its subject is up. One that flaps lasts until the subject has
/// settled, and is followed by an ordinary one if the subject stays down (M5).
fn continue_incident(
    record: &mut Record,
    config: &MonitorConfig,
    index: usize,
    votes: SubjectVotes<'_>,
    is_planned: bool,
    now: WallTime,
) {
    let SubjectVotes { subject, check, is_warning, ballot } = votes;
    let state = &record.states[subject];
    let incident = &mut record.incidents[index];
    let goes_on = state.has_problem(is_warning);
    let changes = state.problem_changes(is_warning);
    if !is_warning && let Some(failure) = &state.beat_failure {
        incident.reason = failure.clone();
    }
    if goes_on && incident.is_planned && !is_planned && keeps(MonitorRule::Overrun) {
        incident.is_planned = false;
        incident.overran = Some(now);
    }
    if is_warning && state.is_failing && keeps(MonitorRule::WarningWaitsForOutage) {
        return;
    }
    if is_warning && goes_on && keeps(MonitorRule::NewCause) {
        spreading::follow_warning(incident, ballot, now);
    }
    let changed = changes.last().copied().unwrap_or(now);
    incident.recovered = if incident.is_flapping && !goes_on { Some(changed) } else { None };
    let is_over = if incident.is_flapping {
        is_confirmed(state, votes) && flapping::has_settled(state, check, is_warning, now)
    } else {
        !goes_on
    };
    if !is_over {
        return;
    }
    incident.ended = Some(now);
    incident.closing = ballot.tally.counts();
    incident.state_after = if goes_on { None } else { unless_up(state.state) };
    if goes_on {
        // The flapping ended with the recovery before the present failure.
        let last_recovery = changes.iter().rev().nth(1).copied().unwrap_or(incident.since);
        incident.recovered = Some(last_recovery.max(incident.since));
        // An acknowledgement covers the outage during which it was given (N5).
        let acknowledged = incident.acknowledged.clone();
        let acknowledged =
            acknowledged.filter(|(_, at)| *at >= changed || !keeps(MonitorRule::OneOutage));
        let lasting = open_incident(record, config, votes, is_planned, now);
        lasting.since = changed;
        lasting.acknowledged = acknowledged;
    } else if incident.is_behind_uplink
        && let Some(state) = record.states.get_mut(subject)
    {
        flapping::forget_changes(state);
    }
}

/// Whether the present votes confirm `state`. Time alone shows neither that a failure goes on, nor
/// that a target works.
fn is_confirmed(state: &SubjectState, votes: SubjectVotes<'_>) -> bool {
    let SubjectVotes { check, is_warning, ballot, .. } = votes;
    let has_no_probes = check.nodes.is_empty();
    if state.has_problem(is_warning) {
        // A dependency that fails meanwhile has not caused the failure, and does not lengthen the
        // wait (R255).
        return has_no_probes || !ballot.reports.is_empty();
    }
    if matches!(state.state, CheckState::Unknown | CheckState::Unreachable) {
        return false;
    }
    has_no_probes || is_warning || ballot.tally.has_recovered(check)
}
