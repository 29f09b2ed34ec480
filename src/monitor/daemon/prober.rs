//! Starts this node's probes when they are due, each on its own thread, and publishes the results
//! once they are confirmed (M1, M2). The `reprobe_*` methods move probes ahead of their schedule
//! when the master needs fresh results. In the table, "here" means in this node's own results.
//!
//! | event | checks that are probed early | method |
//! |---|---|---|
//! | a check fails on any node | its dependencies | `reprobe_dependencies` |
//! | a peer's outcome changes | that check, if this node disagrees | `reprobe_peer_changes` |
//! | an operator tests a check | that check, if the result differs here | `reprobe_tested` |
//! | a delayed alert is due | checks that are not up here | `reprobe_held_back` |
//! | the master discards results | checks whose verdict differs here | `reprobe_discarded` |
//! | the verdict ignores a change here | that check, if it is rarely probed | `reprobe_uncounted` |
//! | several checks fail together | other checks that are up here | `reprobe_for_common_cause` |
//! | the master is reachable again | checks that have failed here | `reprobe_after_cut` |
//!
//! These methods only request a probe from the check's `ProbeSchedule`, and `start_due` starts it.
//! The schedule ignores `probe_early` if a probe is due sooner anyway, or while it is confirming a
//! changed outcome. `probe_early_unless(outcome, ..)` makes the same request only if this node has
//! a confirmed result that differs from `outcome`, and `outcome` is not an error.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quorate_alerting::checks::uncounted::reprobe_uncounted;
use quorate_alerting::checks::uplink;
use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_alerting::observation::{Observation, ProbeOutcome, ProbeResult};
use quorate_alerting::probing::common_cause::CommonCause;
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_alerting::probing::schedule::ProbeSchedule;
use quorate_alerting::record::{CheckState, Subject};
use quorate_alerting::time::Now;
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;
use quorate_system::thread::{ThreadCache, lock};
use rustix::process::{Resource, getrlimit};

use crate::daemon::committed::CommittedState;
use crate::daemon::event_loop::LoopInput;
use crate::daemon::report_links::ReportLinks;
use crate::daemon::service::Monitor;
use crate::daemon::{check, events};
use crate::settings::Check;

/// The maximum number of concurrent probes.
const RUNNING_MAX: usize = 256;
/// The number of file descriptors to budget for each running probe. At most `RLIMIT_NOFILE /
/// FILES_PER_PROBE` probes run at once. A probe really needs only 8 descriptors, so probes use at
/// most half of `RLIMIT_NOFILE`. The other half is left for the election.
const FILES_PER_PROBE: u64 = 16;
/// The spacing between probes that would otherwise all start at once. It applies to the first
/// probes of newly added checks. It also applies when several checks have failed together, and
/// other checks are probed early to see whether they are affected too (M30).
const FIRST_PROBE_SPACING: Duration = Duration::from_millis(20);
/// The minimum time between two rounds of starting probes. Each round starts all probes that are
/// due.
const START_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait after a commit before probing a check again. After some commits, such as one
/// with a new verdict, the master ignores all probes that began before the commit. The delay
/// ensures that the new probe counts as having begun after the commit.
const REPROBE_DELAY: Duration = Duration::from_secs(1);
/// The minimum time between two daemon events that report a probe which this node cannot run.
const COMPLAINT_INTERVAL: Duration = Duration::from_mins(1);

struct ProbedCheck {
    check: Arc<Check>,
    policy: CheckPolicy,
    /// `None` if this node does not probe the check.
    schedule: Option<ProbeSchedule>,
}

/// A probe that is waiting to be started.
struct DueProbe<'a> {
    /// The sort key of the queue: the probe with the earliest time starts first.
    queued_at: LocalTime,
    schedule: &'a mut ProbeSchedule,
    check: &'a Arc<Check>,
}

/// Schedules and starts the probes of this node.
pub(super) struct Prober {
    monitor: Arc<Monitor>,
    checks: BTreeMap<Name, ProbedCheck>,
    /// The check that tests the nodes' own internet connection, if one is configured.
    uplink: Option<Name>,
    /// Tracks recent check failures, to detect when several of them may have a common cause (M30).
    failures: CommonCause,
    /// The number of probes in progress. `start_due` increments it, and `finish` decrements it. It
    /// includes the probes of checks that have been edited or removed since the probe began.
    running: usize,
    running_max: usize,
    /// The earliest time for starting further probes.
    may_start: LocalTime,
    /// The earliest time at which this node may report another daemon event about a probe that
    /// cannot run.
    may_complain: LocalTime,
    /// When this node last regained its connection to the master, as shown by the master's probe
    /// results arriving again. `reprobe_after_cut` remembers this time in order to handle each
    /// reconnection only once.
    master_reporting_since: Option<LocalTime>,
}

impl Prober {
    pub(super) fn new(monitor: &Arc<Monitor>) -> Self {
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let affordable = usize::try_from(files / FILES_PER_PROBE).unwrap_or(usize::MAX);
        Self {
            monitor: Arc::clone(monitor),
            checks: BTreeMap::new(),
            uplink: None,
            failures: CommonCause::default(),
            running: 0,
            running_max: affordable.clamp(1, RUNNING_MAX),
            may_start: LocalTime(0),
            may_complain: LocalTime(0),
            master_reporting_since: None,
        }
    }

    /// Applies a new revision of cluster.yaml. Returns the checks that were added, changed or
    /// removed, whose earlier results are void.
    pub(super) fn configure(&mut self, committed: &CommittedState, now: Now) -> Vec<Name> {
        let config = committed.config();
        let revision = committed.document.revision;
        self.uplink.clone_from(&config.uplink);

        let mut before = mem::take(&mut self.checks);
        let mut reports = self.monitor.reports();
        let reports = Arc::make_mut(&mut reports);
        let mut changed = Vec::new();
        let mut delay = Duration::ZERO;

        // An unchanged check keeps its schedule. A new or changed check starts without results.
        for check in committed.monitoring().iter().flat_map(|settings| &settings.checks) {
            let name = &check.name;
            let policy = &config.checks[&check.name];
            let unchanged =
                before.remove(name).filter(|it| it.check == *check && it.policy == *policy);
            let entry = unchanged.unwrap_or_else(|| {
                reports.reset(name, revision);
                changed.push(name.clone());
                delay += FIRST_PROBE_SPACING;
                let first = now.local.after(delay.min(policy.every));
                let schedule = ProbeSchedule::new(name, policy, &self.monitor.node, first);
                ProbedCheck { check: Arc::clone(check), policy: policy.clone(), schedule }
            });
            self.checks.insert(name.clone(), entry);
        }

        // Drop the results of the checks that were removed from cluster.yaml, and count those
        // checks as changed. They are the only ones still left in `before`.
        reports.retain(revision, |name| config.checks.contains_key(name));
        changed.extend(before.into_keys());
        lock(&self.monitor.recent_probes).reconfigure(&changed, reports);
        changed
    }

    /// Starts the probes that are due, the longest overdue first, and returns when to call this
    /// method again.
    ///
    /// Only a limited number of probes can run at once. Probes of targets that are already down
    /// often hang, and could keep a new outage from being detected. So they get a lower priority:
    /// they are sorted as if they were due one interval later.
    ///
    /// A probe that is due but has no free slot does not affect the returned time. The next probe
    /// that finishes wakes the main loop, which calls this method again.
    pub(super) fn start_due(&mut self, now: Now) -> Option<LocalTime> {
        if now.local < self.may_start {
            return Some(self.may_start);
        }

        let mut due = Vec::new();
        let mut next: Option<LocalTime> = None;
        for ProbedCheck { check, schedule, policy } in self.checks.values_mut() {
            let Some(schedule) = schedule else { continue };
            // A check has no due time while its probe is running.
            let Some(time) = schedule.due() else { continue };
            if time > now.local {
                next = Some(next.map_or(time, |earliest| earliest.min(time)));
                continue;
            }

            let is_down =
                schedule.observation().is_some_and(|it| it.result.outcome == ProbeOutcome::Down);
            let queued_at = if is_down { time.after(schedule.interval(policy)) } else { time };
            due.push(DueProbe { queued_at, schedule, check });
        }

        while self.running < self.running_max {
            let Some(oldest) = (0..due.len()).min_by_key(|index| due[*index].queued_at) else {
                break;
            };
            let DueProbe { schedule, check, .. } = due.swap_remove(oldest);
            schedule.begin(now);
            self.running += 1;
            self.may_start = now.local.after(START_INTERVAL);
            start(&self.monitor, check);
        }

        next.map(|next| next.max(self.may_start))
    }

    /// Handles the result of a finished probe. Returns whether the outcome that this node reports
    /// for the check has changed.
    pub(super) fn finish(
        &mut self,
        committed: &CommittedState,
        check: &Arc<Check>,
        result: ProbeResult,
        links: &ReportLinks,
        now: Now,
    ) -> bool {
        self.running = self.running.saturating_sub(1);
        let name = &check.name;

        // Ignore the result if the check was edited while the probe was running. Comparing pointers
        // is enough, because `configure` keeps the `Arc` of an unchanged check.
        let entry = self.checks.get_mut(name).filter(|entry| Arc::ptr_eq(&entry.check, check));
        let Some(ProbedCheck { policy, schedule: Some(schedule), .. }) = entry else {
            return false;
        };
        // `finish` returns `None` if another probe must confirm this result before it is reported.
        let Some(observation) = schedule.finish(policy, result, now).cloned() else {
            if let Some(failed) = schedule.unconfirmed_failure() {
                lock(&self.monitor.recent_probes).add_own_try(name, &self.monitor.node, failed);
            }
            return false;
        };

        // Store the result in the same way as a result from a peer, and publish it to the peers.
        // This node has already listed its failed tries.
        let revision = committed.document.revision;
        let result = Arc::clone(&observation.result);
        let own = Observation { failed_tries: Vec::new(), ..observation.clone() };
        let observations = vec![(name.clone(), own)];
        let batch = ObservationBatch { revision, sent: now.local, clock: None, observations };
        let is_change = !self.monitor.receive(&self.monitor.node, batch).is_empty();
        let has_failed_tries = !observation.failed_tries.is_empty();
        links.publish(name, observation);

        // Send a changed outcome at once, without waiting for the next batch. Failed tries cannot
        // wait either, because a batch has only the latest result.
        if is_change || has_failed_tries {
            links.flush();
        }
        if !is_change {
            return false;
        }

        match result.outcome {
            ProbeOutcome::Down | ProbeOutcome::Warning => {
                self.reprobe_dependencies(name, now.local)
            }
            ProbeOutcome::Error if now.local >= self.may_complain => {
                self.may_complain = now.local.after(COMPLAINT_INTERVAL);
                self.monitor.driver.report_event(events::unusable_probe(name, &result.reason));
            }
            ProbeOutcome::Up | ProbeOutcome::Error => {}
        }
        true
    }

    /// Probes the checks whose outcome has just changed on another node, so that the master soon
    /// has results from a majority.
    pub(super) fn reprobe_peer_changes(&mut self, changes: &[(Name, ProbeOutcome)], now: Now) {
        for (name, peer_outcome) in changes {
            if matches!(peer_outcome, ProbeOutcome::Down | ProbeOutcome::Warning) {
                self.reprobe_dependencies(name, now.local);
            }
            let entry =
                self.checks.get_mut(name).filter(|it| it.policy.mode == CheckMode::Majority);
            if let Some(schedule) = entry.and_then(|entry| entry.schedule.as_mut()) {
                schedule.probe_early_unless(*peer_outcome, now.local);
            }
        }
    }

    /// Probes a check again if an operator's test of it on this node had an `outcome` that differs
    /// from this node's result. A test of an unsaved change says nothing about the committed check,
    /// and is ignored.
    pub(super) fn reprobe_tested(&mut self, tested: &Check, outcome: ProbeOutcome, now: Now) {
        let entry = self.checks.get_mut(&tested.name).filter(|entry| *entry.check == *tested);
        if let Some(schedule) = entry.and_then(|entry| entry.schedule.as_mut()) {
            schedule.probe_after_test(outcome, now.local);
        }
    }

    /// Probes some checks ahead of schedule after a commit, so that the master gets fresh results
    /// for them. `old` and `new` are the states before and after the commit.
    pub(super) fn reprobe_disagreeing(
        &mut self,
        old: &CommittedState,
        new: &CommittedState,
        now: Now,
    ) {
        self.reprobe_held_back(old, new, now.local);

        let time = now.local.after(REPROBE_DELAY);
        self.reprobe_discarded(old, new, time);
        self.reprobe_for_common_cause(old, new, time);
    }

    /// Probes failing checks again just before their delayed alerts are sent, because the targets
    /// may have recovered in the meantime (M31, N17). An alert is delayed while its contact is
    /// unreachable, while the uplink is down, or while the check is silenced.
    fn reprobe_held_back(&mut self, old: &CommittedState, new: &CommittedState, time: LocalTime) {
        // Whether this commit records that a voter could connect to a contact's server again. If
        // so, the alerts that were waiting for that server are about to be sent.
        let has_reconnected =
            new.shown.record.last_connection() > old.shown.record.last_connection();
        let uplink_recovered =
            |state: &CommittedState| uplink::recovered_at(&state.shown.record, state.config());
        let has_reconnected = has_reconnected || uplink_recovered(new) > uplink_recovered(old);
        // The checks that are still down although their maintenance window or silence has just
        // ended. Their alerts are about to be sent.
        let overrun = new.shown.record.overrun_since(&old.shown.record);

        for (name, ProbedCheck { schedule, .. }) in &mut self.checks {
            let Some(schedule) = schedule else { continue };
            if has_reconnected || overrun.contains(name) {
                schedule.probe_early_unless(ProbeOutcome::Up, time);
            }
        }
    }

    /// Schedules early probes to replace the results that the master has discarded because of the
    /// commit from `old` to `new` (M7).
    ///
    /// A check is probed again only if this node's result differs from the master's verdict. If
    /// that result is a failure or a warning, the check's dependencies are probed too.
    fn reprobe_discarded(&mut self, old: &CommittedState, new: &CommittedState, time: LocalTime) {
        let is_new_master = old.document.position.term != new.document.position.term;
        let mut failing_here = Vec::new();

        for (name, ProbedCheck { policy, schedule, .. }) in &mut self.checks {
            let Some(schedule) = schedule else { continue };
            let node = (policy.mode == CheckMode::EachNode).then(|| self.monitor.node.clone());

            // Skip this check unless the commit makes the master discard its earlier probe results.
            // Three events cause that (M7): there is a new master, the check has a new verdict, or
            // a check that it depends on has recovered.
            let verdict = new.shown.record.verdict_on(name, node.as_ref());
            let has_new_verdict = verdict != old.shown.record.verdict_on(name, node.as_ref());
            let has_recovered_dependency = policy
                .dependencies(self.uplink.as_ref())
                .any(|it| is_failing_in(old, it) && !is_failing_in(new, it));
            if !(is_new_master || has_new_verdict || has_recovered_dependency) {
                continue;
            }

            schedule.probe_early_unless(verdict, time);
            let own_outcome = schedule.observation().map(|it| it.result.outcome);
            if matches!(own_outcome, Some(ProbeOutcome::Down | ProbeOutcome::Warning))
                && own_outcome != Some(verdict)
            {
                failing_here.push(name.clone());
            }
        }

        for name in &failing_here {
            self.reprobe_dependencies(name, time);
        }
    }

    /// Repeats the probes that have changed this node's outcome without changing the verdict.
    /// `reprobe_discarded` and `reprobe_after_cut` miss a result that is confirmed only after their
    /// event (M7, M31).
    pub(super) fn reprobe_uncounted(&mut self, committed: &CommittedState, now: Now) {
        let checks = self
            .checks
            .iter_mut()
            .filter_map(|(name, check)| Some((name, &check.policy, check.schedule.as_mut()?)));
        let record = &committed.shown.record;
        reprobe_uncounted(checks, &self.monitor.node, record, &self.monitor.reports(), now.local);
    }

    /// Repeats this node's failed probes when the master becomes reachable again after a lost
    /// connection. This node's own network may have been down, and have caused these failures
    /// (M31).
    pub(super) fn reprobe_after_cut(&mut self) {
        let snapshot = self.monitor.driver.snapshot();
        let Some(master) = &snapshot.lease_owner else { return };
        let Some(returned) = self.monitor.reports().reporting_since(master.as_str()) else {
            return;
        };
        // `returned` is the time at which the master became reachable again. Do nothing if this
        // reconnection was already handled.
        if self.master_reporting_since.is_some_and(|known| returned <= known) {
            return;
        }

        self.master_reporting_since = Some(returned);
        for ProbedCheck { policy, schedule, .. } in self.checks.values_mut() {
            if let Some(schedule) = schedule {
                schedule.repeat_failure_after_cut(policy, returned);
            }
        }
    }

    /// When several checks have just failed, probes the checks with long intervals ahead of
    /// schedule, because the same cause may have broken them too (M30).
    fn reprobe_for_common_cause(
        &mut self,
        old: &CommittedState,
        new: &CommittedState,
        mut time: LocalTime,
    ) {
        let mut is_due = false;
        for (subject, state) in &new.shown.record.states {
            let Some(name) = subject.check() else { continue };
            let Some(before) = old.shown.record.states.get(subject) else { continue };
            if state.is_failing && !before.is_failing {
                is_due |= self.failures.note_failure(name, time);
            }
        }

        if !is_due {
            return;
        }

        // Schedule an early probe of each check that was up at this node's last probe. Space the
        // probes `FIRST_PROBE_SPACING` apart.
        //
        // `covers` skips the checks with a very short interval, which are probed soon anyway. It
        // also skips those with a very long interval, because their targets are probably not meant
        // to be probed often.
        let covered = self.checks.values_mut().filter(|it| CommonCause::covers(it.policy.every));
        for schedule in covered.filter_map(|it| it.schedule.as_mut()) {
            if schedule.observation().is_some_and(|it| it.result.outcome.is_up()) {
                schedule.probe_early(time);
                time = time.after(FIRST_PROBE_SPACING);
            }
        }
    }

    /// Schedules an early probe, at `time`, of each check that the check `name` depends on. If
    /// `name` fails, the real cause may be one of these dependencies. The master therefore waits
    /// for their fresh results before it counts the failure (M5).
    fn reprobe_dependencies(&mut self, name: &Name, time: LocalTime) {
        let Some(ProbedCheck { policy, .. }) = self.checks.get(name) else { return };
        let dependencies: Vec<_> = policy.dependencies(self.uplink.as_ref()).cloned().collect();
        for needed in dependencies {
            if let Some(schedule) = self.checks.get_mut(&needed).and_then(|it| it.schedule.as_mut())
            {
                schedule.probe_early(time);
            }
        }
    }
}

/// Returns whether the check `name` is recorded as down or unreachable. This is wider than the
/// record's own flag `is_failing`, which is set only if the verdict is `Down`.
fn is_failing_in(committed: &CommittedState, name: &Name) -> bool {
    let state = committed.shown.record.state_of(&Subject::Check(name.clone(), None));
    state == CheckState::Unreachable
        || committed.shown.record.verdict_on(name, None) == ProbeOutcome::Down
}

/// Runs one probe of `check` on another thread, which sends the result to the `monitor` thread.
fn start(monitor: &Arc<Monitor>, check: &Arc<Check>) {
    static THREADS: ThreadCache = ThreadCache::new("probe");
    let thread_monitor = Arc::clone(monitor);
    let probed = Arc::clone(check);
    let started = THREADS.run(move || {
        let result = check::run(&probed, &thread_monitor.probe_context());
        thread_monitor.send_input(LoopInput::Probed(probed, result));
    });

    if let Err(error) = started {
        let why = format!("{error}; raise the daemon's limit on tasks");
        let result = ProbeResult::new(ProbeOutcome::Error, why);
        monitor.send_input(LoopInput::Probed(Arc::clone(check), result));
    }
}
