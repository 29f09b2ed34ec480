//! Starts this node's probes when they are due, each on a thread of its own, and reports what they
//! confirm (M1, M2).

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::probing::common_cause::CommonCause;
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_alerting::probing::schedule::ProbeSchedule;
use quorate_alerting::record::{CheckState, Subject};
use quorate_alerting::time::Now;
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;
use quorate_system::thread::ThreadCache;
use rustix::process::{Resource, getrlimit};

use crate::daemon::committed::CommittedState;
use crate::daemon::event_loop::LoopInput;
use crate::daemon::report_links::ReportLinks;
use crate::daemon::service::Monitor;
use crate::daemon::{check, events};
use crate::settings::Check;

/// Most probes at a time.
const RUNNING_MAX: usize = 256;
/// File descriptors of the limit for each of them: twice what one needs, so that at least half
/// remain for the election.
const FILES_PER_PROBE: u64 = 16;
/// The time between the first probes of new checks, and between those of a round (M30).
const FIRST_PROBE_SPACING: Duration = Duration::from_millis(20);
/// Probes start at most this often, all that are due together.
const START_INTERVAL: Duration = Duration::from_millis(100);
/// After a commit, the time in which its master has certainly begun to judge.
const DISSENT_DELAY: Duration = Duration::from_secs(1);
/// The shortest time between two events about probes that cannot run.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(60);

struct ProbedCheck {
    check: Arc<Check>,
    policy: CheckPolicy,
    /// None if this node does not probe it.
    schedule: Option<ProbeSchedule>,
}

/// The probes of this node.
pub(super) struct Prober {
    monitor: Arc<Monitor>,
    checks: BTreeMap<Name, ProbedCheck>,
    uplink: Option<Name>,
    failures: CommonCause,
    running: usize,
    running_max: usize,
    may_start: LocalTime,
    may_complain: LocalTime,
    /// Since when the master's reports have arrived without a break.
    master_heard_since: Option<LocalTime>,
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
            master_heard_since: None,
        }
    }

    /// Follows another revision. Returns the checks whose observations no longer count.
    pub(super) fn configure(&mut self, committed: &CommittedState, now: Now) -> Vec<Name> {
        let config = committed.config();
        let revision = committed.document.revision;
        self.uplink.clone_from(&config.uplink);
        let mut before = mem::take(&mut self.checks);
        let mut reports = self.monitor.reports();
        let reports = Arc::make_mut(&mut reports);
        let mut changed = Vec::new();
        let mut delay = Duration::ZERO;
        for check in committed.monitoring().iter().flat_map(|settings| &settings.checks) {
            let name = &check.name;
            let policy = &config.checks[&check.name];
            let same = before.remove(name).filter(|it| it.check == *check && it.policy == *policy);
            let entry = same.unwrap_or_else(|| {
                reports.reset(name, revision);
                changed.push(name.clone());
                delay += FIRST_PROBE_SPACING;
                let first = now.local.after(delay.min(policy.every));
                let schedule = ProbeSchedule::new(name, policy, &self.monitor.node, first);
                ProbedCheck { check: Arc::clone(check), policy: policy.clone(), schedule }
            });
            self.checks.insert(name.clone(), entry);
        }
        reports.retain(revision, |name| config.checks.contains_key(name));
        changed.extend(before.into_keys());
        changed
    }

    /// Starts the probes that are due, the longest overdue first. Targets that are known to be down
    /// yield to the others, or many that hang would delay the next outage. Returns when to call it again.
    pub(super) fn start_due(&mut self, now: Now) -> Option<LocalTime> {
        if now.local < self.may_start {
            return Some(self.may_start);
        }
        let mut due = Vec::new();
        let mut next = None;
        for ProbedCheck { check, schedule, policy } in self.checks.values_mut() {
            match schedule.as_ref().and_then(ProbeSchedule::due).zip(schedule.as_mut()) {
                Some((time, schedule)) if time <= now.local => {
                    let is_down = schedule
                        .observation()
                        .is_some_and(|it| it.result.outcome == ProbeOutcome::Down);
                    let turn = if is_down { time.after(schedule.interval(policy)) } else { time };
                    due.push((turn, schedule, check));
                }
                Some((time, _)) => next = Some(time.min(next.unwrap_or(time))),
                None => {}
            }
        }
        while self.running < self.running_max {
            let Some(oldest) = (0..due.len()).min_by_key(|index| due[*index].0) else { break };
            let (_, schedule, check) = due.swap_remove(oldest);
            schedule.begin(now);
            self.running += 1;
            self.may_start = now.local.after(START_INTERVAL);
            start(&self.monitor, check);
        }
        next.map(|next| next.max(self.may_start))
    }

    /// A probe has ended. Returns whether its confirmed outcome has changed.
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
        let entry = self.checks.get_mut(name).filter(|entry| Arc::ptr_eq(&entry.check, check));
        let Some(ProbedCheck { policy, schedule: Some(schedule), .. }) = entry else {
            return false;
        };
        let Some(observation) = schedule.finish(policy, result, now).cloned() else { return false };
        let revision = committed.document.revision;
        let result = Arc::clone(&observation.result);
        let observations = vec![(name.clone(), observation.clone())];
        let batch = ObservationBatch { revision, sent: now.local, clock: None, observations };
        let is_change = !self.monitor.receive(&self.monitor.node, batch).is_empty();
        links.publish(name, observation);
        if !is_change {
            return false;
        }
        links.flush();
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

    /// Probes at once what another node has just seen change, so that a majority is soon complete.
    pub(super) fn reprobe_peer_changes(&mut self, changes: &[(Name, ProbeOutcome)], now: Now) {
        for (name, theirs) in changes {
            if matches!(theirs, ProbeOutcome::Down | ProbeOutcome::Warning) {
                self.reprobe_dependencies(name, now.local);
            }
            let entry =
                self.checks.get_mut(name).filter(|it| it.policy.mode == CheckMode::Majority);
            if let Some(schedule) = entry.and_then(|entry| entry.schedule.as_mut()) {
                schedule.probe_early_unless(*theirs, now.local);
            }
        }
    }

    /// After a new master or a new verdict only later probes count (M7). So this node soon probes
    /// again where it disagrees, and where a waiting message may be out of date (M31, N17).
    pub(super) fn reprobe_disagreeing(
        &mut self,
        old: &CommittedState,
        new: &CommittedState,
        now: Now,
    ) {
        let is_new_master = old.document.position.term != new.document.position.term;
        let has_reconnected =
            new.shown.record.last_connection() > old.shown.record.last_connection();
        let time = now.local.after(DISSENT_DELAY);
        let overrun = new.shown.record.overrun_since(&old.shown.record);
        let mut failing_here = Vec::new();
        for (name, ProbedCheck { policy, schedule, .. }) in &mut self.checks {
            let Some(schedule) = schedule else { continue };
            let node = (policy.mode == CheckMode::EachNode).then(|| self.monitor.node.clone());
            let verdict_in = |committed: &CommittedState, name: &Name, node: &Option<Name>| {
                let subject = Subject::Check(name.clone(), node.clone());
                committed
                    .shown
                    .record
                    .states
                    .get(&subject)
                    .map_or(ProbeOutcome::Up, |it| it.verdict())
            };
            let failing = |committed: &CommittedState, name: &Name| {
                let state = committed.shown.record.state_of(&Subject::Check(name.clone(), None));
                state == CheckState::Unreachable
                    || verdict_in(committed, name, &None) == ProbeOutcome::Down
            };
            let verdict = verdict_in(new, name, &node);
            let is_news = is_new_master
                || verdict != verdict_in(old, name, &node)
                || policy
                    .dependencies(self.uplink.as_ref())
                    .any(|it| failing(old, it) && !failing(new, it));
            if has_reconnected || overrun.contains(name) {
                schedule.probe_early_unless(ProbeOutcome::Up, now.local);
            }
            if is_news {
                schedule.probe_early_unless(verdict, time);
                let own = schedule.observation().map(|it| it.result.outcome);
                if matches!(own, Some(ProbeOutcome::Down | ProbeOutcome::Warning))
                    && own != Some(verdict)
                {
                    failing_here.push(name.clone());
                }
            }
        }
        failing_here.iter().for_each(|name| self.reprobe_dependencies(name, time));
        self.reprobe_for_common_cause(old, new, time);
    }

    /// Repeats the failed probes when this node hears the master again after a cut (M31).
    pub(super) fn reprobe_after_cut(&mut self) {
        let snapshot = self.monitor.driver.snapshot();
        let Some(master) = &snapshot.lease_holder else { return };
        let Some(returned) = self.monitor.reports().heard_since(master.as_str()) else { return };
        if self.master_heard_since.is_some_and(|known| returned <= known) {
            return;
        }

        self.master_heard_since = Some(returned);
        for ProbedCheck { policy, schedule, .. } in self.checks.values_mut() {
            if let Some(schedule) = schedule {
                schedule.repeat_failure_after_cut(policy, returned);
            }
        }
    }

    /// Probes the checks with long intervals when several others have failed (M30).
    fn reprobe_for_common_cause(
        &mut self,
        old: &CommittedState,
        new: &CommittedState,
        mut time: LocalTime,
    ) {
        let mut is_due = false;
        for (subject, state) in &new.shown.record.states {
            let Some((name, before)) = subject.check().zip(old.shown.record.states.get(subject))
            else {
                continue;
            };
            if state.is_failing && !before.is_failing {
                is_due |= self.failures.note_failure(name, time);
            }
        }
        if !is_due {
            return;
        }
        let covered = self.checks.values_mut().filter(|it| CommonCause::covers(it.policy.every));
        for schedule in covered.filter_map(|it| it.schedule.as_mut()) {
            if schedule.observation().is_some_and(|it| it.result.outcome.is_up()) {
                schedule.probe_early(time);
                time = time.after(FIRST_PROBE_SPACING);
            }
        }
    }

    /// The failure of a check counts only once its dependencies were probed after it (M5).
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

fn start(monitor: &Arc<Monitor>, check: &Arc<Check>) {
    static THREADS: ThreadCache = ThreadCache::new("probe");
    let theirs = Arc::clone(monitor);
    let probed = Arc::clone(check);
    let started = THREADS.run(move || {
        let result = check::run(&probed, &theirs.probe_context());
        theirs.deliver(LoopInput::Probed(probed, result));
    });
    if let Err(error) = started {
        let why = format!("{error}; raise the daemon's limit on tasks");
        let result = ProbeResult::new(ProbeOutcome::Error, why);
        monitor.deliver(LoopInput::Probed(Arc::clone(check), result));
    }
}
