//! Opens and ends the incidents of checks, taking dependencies, flapping and planned work into
//! account (M4, M5, M22).
//!
//! The master evaluates all checks in one *pass*. A *subject* is a check, or one node's instance of
//! a check with `on: each`. For each subject, a pass does the following:
//!
//! 1. It counts the nodes' votes, or evaluates the beats (the signs of life from a job).
//! 2. It updates the subject's state in the replicated record.
//! 3. It opens or ends up to three incidents: an outage, a warning, and an *unwatched* incident,
//!    which reports that the state has been unknown for too long.
//!
//! Begin reading at `IncidentTracker::update_incidents`. The child module `lifecycle` opens and
//! ends the incidents of outages and warnings, and `unmonitored` handles removed and paused
//! subjects.
//!
//! A subject has two recorded values. `is_failing` decides whether there is an outage, and `state`
//! is what users see. They combine as follows:
//!
//! | `state` | `is_failing` |
//! |---|---|
//! | `Up`, `Warning`, `Unreachable`, `Paused` | `false` |
//! | `Down` | `true` |
//! | `Partly` | `true` only if the partial failure counts as an outage (M4) |
//! | `Unknown` | either value, because missing results do not end an outage |
//!
//! `update_state` derives `state` in three stages:
//!
//! 1. `vote_on_outage` returns a `CheckVerdict`: what the probes or beats show.
//! 2. `apply_vote` takes a failed dependency into account, and sets `is_failing`. Its result is the
//!    `voted` state.
//! 3. `shown_state` adjusts that state for a warning, or for an *unseen* target, which no node sees
//!    up. Its result is stored in `state`.
//!
//! Three orders matter:
//!
//! - A check is evaluated after its dependencies, because their outages explain its failure.
//! - The vote on an outage precedes the vote on a warning, which depends on its result.
//! - `Pass` holds indices into `Record::incidents`. So a pass may append incidents, but must not
//!   remove or reorder any.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod lifecycle;
mod unmonitored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use crate::checks::beats::Beats;
use crate::checks::unwatched::{self, UnseenTargets};
use crate::checks::verdict::{CheckVerdict, Evidence, Tally};
use crate::checks::warnings::{self, WarningContext, WarningTracker};
use crate::checks::{dependencies, flapping, inferred_uplink, reach, spreading};
use crate::cluster::roster::Roster;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::policy::silences;
use crate::probing::reports::{NodeReport, ReportTable};
use crate::record::identity::Renames;
use crate::record::{CheckState, Incident, OPEN_MAX, Record, Subject, SubjectState};
use crate::time::Now;

use lifecycle::{SubjectVotes, continue_incident, open_incident, present_reason, unless_up};

/// The state that the master keeps in memory to evaluate checks, in addition to the replicated
/// record.
#[derive(Clone, Debug)]
pub(crate) struct IncidentTracker {
    /// When this node became master.
    took_over: LocalTime,
    /// For each subject, the time from which probes may reverse its verdict (M7). `apply_vote` sets
    /// it when `is_failing` changes. It also sets it in every pass in which a subject without an
    /// outage is blocked by a dependency.
    decided: BTreeMap<Subject, LocalTime>,
    /// The checks for which the current evaluation has not opened an outage yet, because it waits
    /// for the probe of a node that has never reached the target (M27), or for a dependency that is
    /// in this set. Each pass clears the set, and `verdict_if_up` fills it.
    postponed: BTreeSet<Name>,
    /// The subjects that no node currently sees up (M11, M12).
    unseen: UnseenTargets,
    /// The reasons that the last pass has found for the open incidents, by incident number. They
    /// enter the record only through `renew_reason`.
    present_reasons: BTreeMap<u64, Arc<str>>,
    warnings: WarningTracker,
    pub(crate) beats: Beats,
}

/// The vote counts on an outage or a warning, together with the nodes' reports of the problem.
#[derive(Default)]
pub(crate) struct Ballot<'a> {
    pub(crate) tally: Tally,
    /// The reports of the problem that are recent enough to open an incident.
    pub(crate) reports: Vec<&'a NodeReport>,
    /// The node that hosts the target, meaning that it owns the probed address. Only set if that
    /// node's probe succeeded while other nodes' probes failed.
    pub(crate) host: Option<&'a Name>,
}

/// The votes on a subject's outage and on its warning.
#[derive(Default)]
struct Ballots<'a> {
    outage: Ballot<'a>,
    warning: Ballot<'a>,
}

/// The context that is shared by all subjects during one pass over the checks.
struct Pass<'a> {
    evidence: Evidence<'a>,
    roster: &'a Roster,
    /// The checks that are in a maintenance window.
    windows: &'a BTreeSet<Name>,
    now: Now,
    /// All open incidents that are not warnings, including the unwatched incidents.
    outages: OpenIncidents,
    warnings: OpenIncidents,
    /// How long a check must have been `partly` to get a warning (M34).
    partly_limit: Duration,
}

/// The incidents of one kind (outages or warnings) that were open when a pass began.
#[derive(Default)]
struct OpenIncidents {
    /// The index of each subject's incident in `Record::incidents`.
    indices: BTreeMap<Subject, usize>,
    /// How many more incidents of this kind may be opened.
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

        let partly_limit = warnings::partly_limit(record, now);
        Self { evidence, roster, windows, now, outages, warnings, partly_limit }
    }
}

impl OpenIncidents {
    /// Returns the nodes that reported the problem when the open incident of `subject` began.
    fn seen_by<'a>(&self, subject: &Subject, incidents: &'a [Incident]) -> &'a [Name] {
        match self.indices.get(subject) {
            Some(&index) => &incidents[index].seen_by,
            None => &[],
        }
    }
}

/// The subject that is being evaluated, together with the settings of its check.
#[derive(Clone, Copy)]
struct TrackedSubject<'a> {
    subject: &'a Subject,
    /// The name of the subject's check.
    name: &'a Name,
    check: &'a CheckPolicy,
    /// Whether a dependency is down, and would explain a failure of this subject (M5).
    is_blocked: bool,
}

/// What the probes or beats of a subject show, before dependencies and warnings are considered.
struct OutageVote<'a> {
    verdict: CheckVerdict,
    ballot: Ballot<'a>,
    /// Whether any node sees the target down, or the job of a beat check has failed or is late.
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
            present_reasons: BTreeMap::new(),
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

    /// Evaluates all checks, and opens and ends their incidents.
    pub(crate) fn update_incidents(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        reports: &ReportTable,
        roster: &Roster,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        self.drop_unmonitored(record, config, now.wall);

        // Find the nodes whose votes do not count: those that have never reached a target, and
        // those whose own network is down.
        let outsiders = &reach::record_reached_targets(record, config, reports, now);

        // A target that causes a warning is still up (M19).
        let warning_is =
            if keeps(MonitorRule::WarningIsUp) { ProbeOutcome::Up } else { ProbeOutcome::Down };
        let evidence = Evidence {
            config,
            reports,
            isolated: &[],
            silenced: &silences::silenced_nodes(record, config, windows, now.wall),
            outsiders,
            warning_is,
            took_over: self.took_over,
            now: now.local,
        };
        let isolated = evidence.find_isolated();
        let evidence = Evidence { isolated: &isolated, ..evidence };

        let mut pass = Pass::new(record, evidence, roster, windows, now);

        // Evaluate each check after its dependencies. `needs` includes indirect dependencies, so a
        // check always has more `needs` than any of its dependencies. Sorting by their number
        // therefore gives the right order.
        //
        // Checks with `may_need_uplink` implicitly depend on the uplink check, so they come last.
        let mut checks: Vec<_> = config.checks.iter().collect();
        checks.sort_on(|(name, check)| (check.may_need_uplink, check.needs.len(), *name));
        self.postponed.clear();
        self.present_reasons.clear();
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

    /// Gives `incident` the reason that the last pass has found for it, if any.
    pub(crate) fn renew_reason(&self, incident: &mut Incident) {
        let Some(reason) = self.present_reasons.get(&incident.number) else { return };
        if incident.is_warning {
            spreading::remember_causes(incident);
        }
        incident.reason = Arc::clone(reason);
    }

    /// Evaluates one subject, and opens and ends its incidents.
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
        let ballots = self.update_state(record, pass, tracked);
        self.update_unwatched(record, pass, tracked);

        // State changes during planned work do not count as flapping (M22).
        let is_planned = silences::is_name_silenced(record, name, pass.windows, now);
        if is_planned
            && keeps(MonitorRule::PlannedChanges)
            && let Some(state) = record.states.get_mut(subject)
        {
            flapping::forget_changes(state);
        }

        // Continue or open the incident about the outage, and then the one about the warning.
        let outage = SubjectVotes { subject, check, is_warning: false, ballot: &ballots.outage };
        let warning = SubjectVotes { subject, check, is_warning: true, ballot: &ballots.warning };
        for (votes, open) in [(outage, &mut pass.outages), (warning, &mut pass.warnings)] {
            let state = &record.states[subject];
            if let Some(&index) = open.indices.get(subject) {
                continue_incident(record, config, index, votes, is_planned, now);
                let incident = &record.incidents[index];
                if let Some(reason) = present_reason(incident, &record.states[subject], votes) {
                    self.present_reasons.insert(incident.number, reason);
                }
            } else if state.has_problem(votes.is_warning) && open.room > 0 {
                open.room -= 1;
                let is_flapping = flapping::is_flapping(state, votes.is_warning);
                let incident = open_incident(record, config, votes, is_planned, now);
                incident.is_flapping = is_flapping && !incident.is_behind_uplink;
                incident.state_before = unless_up(before);
            }
        }
    }

    /// Opens or ends the incident that reports that a subject's state has been unknown for too long
    /// (M11).
    fn update_unwatched(
        &mut self,
        record: &mut Record,
        pass: &mut Pass<'_>,
        tracked: TrackedSubject<'_>,
    ) {
        let TrackedSubject { subject, name, check, is_blocked } = tracked;
        let Pass { evidence, roster, windows, now, .. } = *pass;
        let unwatched_subject = Subject::Unwatched(name.clone(), subject.node().cloned());
        // A subject is unwatched if its state is `Unknown` and it has no outage.
        let is_unwatched = unwatched::is_unwatched(record, subject);

        if let Some(&index) = pass.outages.indices.get(&unwatched_subject) {
            if is_unwatched {
                let reason = unwatched::reason(&evidence, name, check, subject.nodes(check));
                self.present_reasons.insert(record.incidents[index].number, reason);
            } else {
                record.incidents[index].ended = Some(now.wall);
            }
            return;
        }
        if !is_unwatched || pass.outages.room == 0 {
            return;
        }

        // Another incident, or planned work, may already explain why the results are missing.
        let is_explained = is_blocked
            || subject.nodes(check).iter().all(|node| evidence.is_silenced_machine(check, node))
            || unwatched::are_nodes_away(record, &evidence, roster, subject, check, windows, now);
        let overdue =
            self.unseen.overdue_reason(record, &evidence, subject, check, is_explained, now);
        let Some(reason) = overdue else { return };

        pass.outages.room -= 1;
        let since = record.states[subject].since;
        let incident = record.begin_incident(unwatched_subject, reason, now.wall);
        incident.since = since;
        incident.severity = check.severity;
    }

    /// Updates the recorded state of one subject. Returns the votes on its outage and on its
    /// warning.
    fn update_state<'a>(
        &mut self,
        record: &mut Record,
        pass: &Pass<'a>,
        tracked: TrackedSubject<'_>,
    ) -> Ballots<'a> {
        let TrackedSubject { subject, name, check, is_blocked } = tracked;
        let now = pass.now;
        let state = prepare_state(&mut record.states, subject, check, now.wall);
        if check.is_paused {
            return Ballots::default();
        }

        inferred_uplink::note_address(state, check, pass.evidence.reports.of(name));
        let was_partly_down = state.is_failing && state.state == CheckState::Partly;

        // Vote on the outage first, because the vote on the warning depends on its result.
        let seen_by = pass.outages.seen_by(subject, &record.incidents);
        let outage = self.vote_on_outage(state, pass, tracked, seen_by);
        let voted = self.apply_vote(state, tracked, &outage, now);

        let context = WarningContext {
            seen_by: pass.warnings.seen_by(subject, &record.incidents),
            outage_decided: self.last_decision(subject),
            is_blocked,
            partly_limit: pass.partly_limit,
        };
        let warning = self.warnings.decide(state, &pass.evidence, subject, check, &context, now);

        // Alert again if an outage has spread from some nodes to a majority (M4).
        let shown = shown_state(voted, state, &outage);
        if was_partly_down
            && shown == CheckState::Down
            && let Some(&index) = pass.outages.indices.get(subject)
        {
            let incident = &mut record.incidents[index];
            spreading::update_outage(incident, check, &outage.ballot, state.since, now.wall);
        }

        if shown != state.state {
            state.state = shown;
            state.since = now.wall;
        }

        Ballots { outage: outage.ballot, warning }
    }

    /// Returns when this master last decided on `subject`, or else when it took over. Only probes
    /// that began at or after this time may reverse the verdict (M7).
    fn last_decision(&self, subject: &Subject) -> LocalTime {
        self.decided.get(subject).copied().unwrap_or(self.took_over)
    }

    /// Evaluates the beats or probe results of a subject. `seen_by` lists the nodes that reported
    /// the failure when the subject's open outage began.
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

        // If the target runs on one of the nodes (`host`), the alert can say that the target still
        // works from there. The host's success may predate the outage, though. So use it only if
        // its probe began after another node had confirmed the failure.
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

    /// Updates `state.is_failing` according to `vote`, and returns the resulting check state.
    fn apply_vote(
        &mut self,
        state: &mut SubjectState,
        tracked: TrackedSubject<'_>,
        vote: &OutageVote<'_>,
        now: Now,
    ) -> CheckState {
        let TrackedSubject { subject, check, is_blocked, .. } = tracked;
        let was_failing = state.is_failing;

        // If a dependency's outage explains a new failure, show the subject as `Unreachable`, and
        // do not count the failure as an outage (M5).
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

        // `unreachable_since` is when a failed dependency first held back the alert about this
        // subject. Keep that time until the subject recovers. If the subject turns out to have an
        // outage of its own, its alert has already waited since then and must not be delayed again
        // (R255).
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
            // A dependency is down, so a failed probe says nothing about this check itself. The
            // vote only counts probes that began after the time in `decided`. Keep moving that time
            // forward, so that the probes made during the dependency's outage never open an
            // incident.
            self.decided.insert(subject.clone(), now.local);
        }

        voted
    }

    /// Returns the verdict on a check that has not been failing so far.
    ///
    /// The verdict is `Undecided` while further probe results are awaited, either for this check or
    /// for one of its dependencies. A dependency's results matter because its outage may explain
    /// this check's failure (M5).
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

        // If only one node reports a failure, try to get a second opinion. Other nodes may have no
        // vote yet, because they have never reached the target. One successful probe gives such a
        // node a vote, so wait for its next probe (M27).
        let awaits_second_vote =
            ballot.tally.fresh_down == 1 && reach::awaits_outsider(evidence, name, check, decided);
        let awaits_dependency =
            is_outage && evidence.dependencies(check).any(|it| self.postponed.contains(it));
        let must_wait = reach::awaits_first_probe(state, check, ballot, evidence.now)
            || awaits_second_vote
            || awaits_dependency;

        if must_wait && is_outage {
            self.postponed.insert(name.clone());
        }
        if must_wait { CheckVerdict::Undecided } else { verdict }
    }
}

/// Returns the recorded state of `subject`. The state is created if the check is new, and reset if
/// the check has just been paused or resumed.
fn prepare_state<'a>(
    states: &'a mut BTreeMap<Subject, SubjectState>,
    subject: &Subject,
    check: &CheckPolicy,
    now: WallTime,
) -> &'a mut SubjectState {
    let initial = if check.is_paused { CheckState::Paused } else { CheckState::Unknown };
    let new = SubjectState { state: initial, since: now, ..SubjectState::default() };
    let state = states.entry(subject.clone()).or_insert_with(|| new.clone());

    let was_paused = state.state == CheckState::Paused;
    if check.is_paused != was_paused {
        // Reset the state, except for `reach`, the list of nodes that have ever reached the target.
        // Only these nodes may vote, and pausing a check must not cost them their vote (M27).
        *state = SubjectState { reach: state.reach.take(), ..new };
    }
    state
}

/// Returns the state to display. This is the `voted` state, unless no node sees the target up (M12)
/// or the subject has a warning (M19).
fn shown_state(voted: CheckState, state: &SubjectState, outage: &OutageVote<'_>) -> CheckState {
    if !matches!(voted, CheckState::Up | CheckState::Warning | CheckState::Partly) {
        return voted;
    }

    if outage.is_unseen {
        let is_outage = voted == CheckState::Partly && state.is_failing;
        return if is_outage { CheckState::Down } else { CheckState::Unknown };
    }

    if state.warning.is_raised && !state.warning.is_partial && !state.is_failing {
        return CheckState::Warning;
    }

    // There is no warning to show. If `voted` is still `Warning`, it is left over from the previous
    // state, so show `Up` instead.
    if voted == CheckState::Warning { CheckState::Up } else { voted }
}
