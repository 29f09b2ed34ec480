//! Everything that acts under this node's mastership: programs, jobs, hooks and the service runner.
//! It decides in which order they stop (R83, R181), and when the last of them is confirmed dead
//! (R34).
//!
//! ```text
//! planned end:  jobs finish ──► services and programs stop ──► hook `backup` runs
//! fault:        all stop at once, and only cleanup may take longer than the limit (R179)
//! ```
//!
//! It stands between the node and the holders, and its caller connects the three:
//!
//! | when | call | then |
//! |---|---|---|
//! | the node gives an `ActivityOrder` | `start`, `extend`, `stop` or `drain` | `confirm`, after the last two |
//! | a holder reports | `join`, `set_stop_time`, `gone`, `disconnected`, `leave` | step the node |
//! | before every step of the node, and at `next` | `confirm`, then `take_inputs` | pass `Input::Stopped` and those inputs to the node |
//! | after any of these | `take_updates` | send each update to its holder |
//!
//! If a holder disconnects without reporting `gone`, its processes are watched until they are dead,
//! provided that they are visible. Otherwise it counts as alive until its last known kill deadline
//! and the time that killing takes have surely passed. Its supervisor kills by its own clocks, with
//! or without the daemon.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::effects::{Input, StopLimit};
use crate::data::timing::Timing;
use crate::data::types::{Moment, Term};
use crate::mutant::{Mutation, Rule};

/// How many programs may hold mastership, or wait for it, at once.
pub const HOLDERS_MAX: usize = 128;

/// How long a program may act.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseSpan {
    /// The fencing token.
    pub term: Term,
    /// When it has to end.
    pub until: Moment,
    /// When it is killed.
    pub kill: Moment,
}

/// A message to a holder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseUpdate {
    /// It may act.
    Granted(LeaseSpan),
    /// It may continue.
    Extended(LeaseSpan),
    /// It has to end.
    Stop {
        /// The term that ends.
        term: Term,
        /// When it is killed.
        kill: Moment,
    },
    /// It has to end, and a later message may move `kill` (R83). Only for holders that have asked
    /// for more time than `timing.stop`.
    Drain {
        /// The term that ends.
        term: Term,
        /// When it is killed.
        kill: Moment,
    },
}

/// How long a holder may take to stop in a planned end (R83).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopTime {
    /// A program with `--grace`.
    Program(Duration),
    /// A job with its `--grace`. The other holders continue until it has finished (R181).
    Job(Duration),
    /// The service runner with the longest `stop` of its services. No fault shortens that (R179).
    Services(Duration),
    /// The `backup` hook with all its retries. It begins when slow programs and services have
    /// ended, since it may remove what they use.
    Hooks(Duration),
}

/// What can hold back acting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ActivationGate {
    /// The hardware watchdog, until it is armed.
    Watchdog,
    /// A former master, until it has cleaned up or is fenced (R95, R220).
    Fence,
}

/// Identifies a holder.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct HolderId(u64);

/// How the end of a holder becomes known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum HolderLink {
    /// Through its connection.
    Connected,
    /// Through its connection, but nothing is sent to it here.
    ConnectedIdle,
    /// Its processes are watched.
    Watched,
    /// Not at all: it counts as dead after a time.
    Left,
}

/// When the processes of a holder are surely dead, if everything works.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KillDeadline {
    /// The term in which it may act.
    pub term: Term,
    /// The last kill deadline that it was given.
    pub kill: Moment,
    /// How long killing takes.
    pub kill_time: Duration,
}

#[derive(Debug)]
struct LeaseHolder {
    /// The term in which it may act, and the last kill deadline that it was given.
    acts: Option<(Term, Moment)>,
    link: HolderLink,
    stop_time: Option<StopTime>,
    draining: Option<Draining>,
}

/// The part of one holder in a planned end.
#[derive(Clone, Copy, Debug)]
struct Draining {
    /// How long the holder may take, from the beginning of its own stop.
    needs: Duration,
    /// Whether it is a job for which the other holders wait.
    goes_first: bool,
    /// The last message to the holder.
    told: Option<LeaseUpdate>,
}

/// A planned end in which holders get their own time.
#[derive(Clone, Copy, Debug)]
struct Drain {
    began: Moment,
    is_fault: bool,
    /// `timing.stop`.
    stop: Duration,
    /// When the holders that wait for jobs begin to stop. While `awaits_jobs`, this is an upper
    /// bound.
    jobs_end: Moment,
    awaits_jobs: bool,
}

/// The term whose end has to be confirmed.
#[derive(Clone, Copy, Debug)]
struct Stopping {
    term: Term,
    kill: Moment,
    kill_time: Duration,
    drain: Option<Drain>,
}

/// The holders of one node.
#[derive(Debug, Default)]
pub struct LeaseHolders {
    holders: BTreeMap<HolderId, LeaseHolder>,
    joined: u64,
    span: Option<LeaseSpan>,
    stopping: Option<Stopping>,
    /// The gates that hold back acting at every start.
    gates: Vec<ActivationGate>,
    /// The gates that are closed now.
    held_by: Vec<ActivationGate>,
    updates: Vec<(HolderId, LeaseUpdate)>,
    /// The last `Input::StopTime` for the node.
    reported_stop_time: Duration,
    /// The last `Input::RunsJob` for the node.
    reported_runs_job: bool,
    mutation: Mutation,
}

impl LeaseHolders {
    /// No holders, and the disabled rule of a node, to show that tests notice.
    #[cfg(test)]
    pub(crate) fn under(mutation: &Mutation) -> Self {
        Self { mutation: mutation.clone(), ..Self::default() }
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }

    /// The messages to holders since the last call, in order.
    pub fn take_updates(&mut self) -> Vec<(HolderId, LeaseUpdate)> {
        mem::take(&mut self.updates)
    }

    /// What has changed for the node since the last call.
    pub fn take_inputs(&mut self) -> Vec<Input> {
        let mut inputs = Vec::new();
        let stop_time = self.stop_time();
        if stop_time != self.reported_stop_time {
            self.reported_stop_time = stop_time;
            inputs.push(Input::StopTime(stop_time));
        }
        let runs_job = self.job_wait().is_some();
        if runs_job != self.reported_runs_job {
            self.reported_runs_job = runs_job;
            inputs.push(Input::RunsJob(runs_job));
        }
        inputs
    }

    /// From now on, nothing acts after `start` before `let_act` is called for this gate.
    pub fn hold_back(&mut self, gate: ActivationGate) {
        self.gates.push(gate);
    }

    /// Whether this node may act and nothing does, because a gate is closed.
    pub fn is_held(&self) -> bool {
        !self.held_by.is_empty()
    }

    /// The term that this gate is holding back.
    pub fn held_by(&self, gate: ActivationGate) -> Option<Term> {
        if !self.held_by.contains(&gate) {
            return None;
        }
        Some(self.span?.term)
    }

    /// Opens `gate` for everything that is held back in `term`. Returns the grant once the last
    /// gate is open.
    pub fn let_act(&mut self, gate: ActivationGate, term: Term) -> Option<LeaseSpan> {
        let span = self.span?;
        if !self.is_held() || span.term != term {
            return None;
        }
        self.held_by.retain(|one| *one != gate);
        if self.is_held() {
            return None;
        }
        self.grant_all(span);
        Some(span)
    }

    fn grant_all(&mut self, span: LeaseSpan) {
        for (id, holder) in &mut self.holders {
            if let Some(update) = holder.grant(span) {
                self.updates.push((*id, update));
            }
        }
    }

    /// The current phase of mastership, given how long killing takes.
    pub fn task(&self, kill_time: Duration) -> MastershipPhase {
        match (self.span, self.stopping) {
            (Some(LeaseSpan { term, kill, .. }), _) => {
                let limit = kill.after(kill_time);
                let is_held = self.held_by.contains(&ActivationGate::Watchdog);
                if is_held {
                    MastershipPhase::Held { term, limit }
                } else {
                    MastershipPhase::Acting { term, limit }
                }
            }
            (None, Some(stopping)) => {
                MastershipPhase::Stopping { limit: stopping.kill.after(kill_time) }
            }
            (None, None) => MastershipPhase::Idle,
        }
    }

    /// Adds a holder, and grants it the current mastership, if any; none if there is no room.
    pub fn join(&mut self, now: Moment, kill_time: Duration) -> Option<HolderId> {
        let id = self.add_holder(HolderLink::Connected, now, kill_time)?;
        if !self.is_held()
            && let Some(span) = self.span
            && let Some(holder) = self.holders.get_mut(&id)
            && let Some(update) = holder.grant(span)
        {
            self.updates.push((id, update));
        }
        Some(id)
    }

    /// Adds a holder that is never granted anything. It only takes a place; none if there is no
    /// room.
    pub fn join_idle(&mut self, now: Moment, kill_time: Duration) -> Option<HolderId> {
        self.add_holder(HolderLink::ConnectedIdle, now, kill_time)
    }

    fn add_holder(
        &mut self,
        link: HolderLink,
        now: Moment,
        kill_time: Duration,
    ) -> Option<HolderId> {
        self.remove_dead(now, kill_time);
        if self.holders.len() >= HOLDERS_MAX {
            return None;
        }
        self.joined += 1;
        let id = HolderId(self.joined);
        self.holders.insert(id, LeaseHolder { acts: None, link, stop_time: None, draining: None });
        Some(id)
    }

    /// This node acts from now on, and so may all holders.
    pub fn start(&mut self, span: LeaseSpan) {
        self.start_behind(span, None);
    }

    /// The same, with `gate` closed for this term in addition to those of `hold_back`.
    pub fn start_behind(&mut self, span: LeaseSpan, gate: Option<ActivationGate>) {
        let is_idle = self.holders.values().all(|holder| holder.acts.is_none());
        assert!(is_idle, "holders of an earlier term are gone before the next begins");
        self.span = Some(span);
        self.held_by = self.gates.iter().copied().chain(gate).collect();
        if !self.is_held() {
            self.grant_all(span);
        }
    }

    /// All holders may continue.
    pub fn extend(&mut self, span: LeaseSpan) {
        self.span = Some(span);
        for (id, holder) in &mut self.holders {
            if holder.link == HolderLink::Connected
                && let Some((term, kill)) = &mut holder.acts
                && *term == span.term
            {
                *kill = kill.latest(span.kill);
                self.updates.push((*id, LeaseUpdate::Extended(span)));
            }
        }
    }

    /// Whether this node has begun a term, and has not begun to end it.
    pub(crate) fn has_lease(&self) -> bool {
        self.span.is_some()
    }

    /// Whether what acts in `term` was not told to end.
    pub fn may_go_on(&self, term: Term) -> bool {
        self.span.is_some_and(|span| span.term == term)
    }

    /// All holders have to end. They are dead `kill_time` after `kill`, or after the last deadline
    /// that they received.
    pub fn stop(&mut self, term: Term, kill: Moment, kill_time: Duration) {
        let known = self.span.take().map_or(kill, |span| span.kill);
        self.held_by.clear();
        self.stopping = Some(Stopping { term, kill: known.earliest(kill), kill_time, drain: None });
        let acting = self.holders.iter().filter(|(_, holder)| holder.acts.is_some());
        self.updates.extend(acting.map(|(id, _)| (*id, LeaseUpdate::Stop { term, kill })));
    }

    /// Sets how long a holder may take in later planned ends; `timing.stop` if none.
    pub fn set_stop_time(&mut self, id: HolderId, stop_time: Option<StopTime>) {
        if let Some(holder) = self.holders.get_mut(&id) {
            holder.stop_time = stop_time;
        }
    }

    /// The longest time that a holder which acts may take in a planned end, from its beginning.
    pub fn stop_time(&self) -> Duration {
        let Some(drain) = self.stopping.and_then(|stopping| stopping.drain) else {
            let others = self.acting().filter(|it| it.job().is_none()).map(|it| self.needs(it));
            let jobs = self.job_wait().unwrap_or_default();
            return jobs.saturating_add(others.max().unwrap_or_default());
        };
        self.acting()
            .filter_map(|holder| holder.draining)
            .map(|draining| drain.deadline(draining).waited_since(drain.began))
            .max()
            .unwrap_or_default()
    }

    /// The longest grace of the jobs that run here, or are about to; none without jobs.
    pub fn job_wait(&self) -> Option<Duration> {
        self.acting().filter_map(LeaseHolder::job).max()
    }

    /// The longest time that a program may take to stop, whether it acts or waits for that.
    pub fn longest_grace(&self) -> Duration {
        self.holders.values().filter_map(|it| it.grace().or(it.job())).max().unwrap_or_default()
    }

    fn acting(&self) -> impl Iterator<Item = &LeaseHolder> {
        self.holders.values().filter(|holder| holder.acts.is_some())
    }

    /// The time that `holder` would need if it began to stop now.
    fn needs(&self, holder: &LeaseHolder) -> Duration {
        match holder.stop_time {
            None => Duration::ZERO,
            Some(StopTime::Program(own) | StopTime::Job(own) | StopTime::Services(own)) => own,
            Some(StopTime::Hooks(own)) => {
                let wait = self.acting().filter_map(LeaseHolder::grace).max().unwrap_or_default();
                own.saturating_add(wait)
            }
        }
    }

    /// All holders have to end, each within its own time and `limit`, but by `kill`. Called again
    /// whenever `kill` changes.
    pub fn drain(
        &mut self,
        term: Term,
        kill: Moment,
        limit: Option<StopLimit>,
        timing: &Timing,
        now: Moment,
    ) {
        let drain = self.stopping.and_then(|stopping| stopping.drain);
        let mut drain = drain.unwrap_or_else(|| self.begin_to_drain(limit, timing, now));
        if let Some(StopLimit::Jobs(at)) = limit {
            // A service may have gone down since the stop began (R178).
            let parts = self.holders.values_mut().filter_map(|it| it.draining.as_mut());
            for job in parts.filter(|it| it.goes_first) {
                job.needs = job.needs.min(at.waited_since(drain.began));
            }
            drain.jobs_end = drain.jobs_end.earliest(at.after(timing.kill()));
        }
        self.stopping = Some(Stopping { term, kill, kill_time: timing.kill(), drain: Some(drain) });
        self.update_draining(now);
    }

    /// Fixes the time and the turn of each holder.
    fn begin_to_drain(&mut self, limit: Option<StopLimit>, timing: &Timing, now: Moment) -> Drain {
        self.span = None;
        self.held_by.clear();
        let stop = timing.stop();
        let is_fault = matches!(limit, Some(StopLimit::All(_)));
        let mut parts = Vec::new();
        for holder in self.holders.values() {
            if holder.acts.is_none() {
                parts.push(None);
                continue;
            }
            let needs = self.needs(holder).min(self.time_limit(holder, limit, now));
            let is_slow_job = holder.job().is_some() && needs > stop;
            // After a fault there is no time to stop the holders one after the other.
            let goes_first = is_slow_job && !is_fault && self.keeps(Rule::JobsFirst);
            parts.push(Some(Draining { needs, goes_first, told: None }));
        }
        let jobs = parts.iter().flatten().filter(|it| it.goes_first).map(|it| it.needs).max();
        for (holder, part) in self.holders.values_mut().zip(parts) {
            holder.draining = part;
        }
        let jobs_end = jobs.map_or(now, |jobs| now.after(jobs).after(timing.kill()));
        Drain { began: now, is_fault, stop, jobs_end, awaits_jobs: jobs.is_some() }
    }

    /// The most that `limit` leaves to `holder`. A cleanup that is cut short has failed, and keeps
    /// mastership on this node (R179).
    fn time_limit(&self, holder: &LeaseHolder, limit: Option<StopLimit>, now: Moment) -> Duration {
        let is_exempt =
            matches!(holder.stop_time, Some(StopTime::Services(_) | StopTime::Hooks(_)))
                && self.keeps(Rule::ServicesStopInFull);
        match limit {
            Some(StopLimit::All(at)) if !is_exempt => at.waited_since(now),
            Some(StopLimit::Jobs(at)) if holder.job().is_some() => at.waited_since(now),
            Some(StopLimit::All(_) | StopLimit::Jobs(_)) | None => Duration::MAX,
        }
    }

    /// Tells each holder in a planned end what has changed for it.
    fn update_draining(&mut self, now: Moment) {
        self.end_wait_for_jobs(now);
        let Some(Stopping { term, kill, drain: Some(drain), .. }) = self.stopping else { return };
        let stop = drain.stop;
        let do_hooks_wait =
            !drain.is_fault && self.acting().filter_map(LeaseHolder::grace).any(|it| it > stop);
        for (id, holder) in &mut self.holders {
            let Some((_, last_kill)) = &mut holder.acts else { continue };
            let Some(draining) = &mut holder.draining else { continue };
            if matches!(draining.told, Some(LeaseUpdate::Stop { .. })) {
                continue;
            }
            let awaits_jobs = drain.awaits_jobs && !draining.goes_first;
            let is_hooks = matches!(holder.stop_time, Some(StopTime::Hooks(_)));
            let kill = kill.earliest(drain.deadline(*draining));
            let update = if draining.needs <= stop && !awaits_jobs {
                LeaseUpdate::Stop { term, kill }
            } else if holder.link != HolderLink::Connected {
                continue;
            } else if awaits_jobs || (is_hooks && do_hooks_wait) {
                LeaseUpdate::Extended(LeaseSpan { term, until: kill.before(stop), kill })
            } else {
                LeaseUpdate::Drain { term, kill }
            };
            if draining.told != Some(update) {
                draining.told = Some(update);
                *last_kill = last_kill.latest(kill);
                self.updates.push((*id, update));
            }
        }
    }

    /// The other holders begin to stop when the jobs have ended, or should have.
    fn end_wait_for_jobs(&mut self, now: Moment) {
        let has_jobs = self.acting().any(LeaseHolder::is_awaited_job);
        if let Some(Stopping { drain: Some(drain), .. }) = &mut self.stopping
            && drain.awaits_jobs
            && (!has_jobs || now.may_have_reached(drain.jobs_end))
        {
            drain.awaits_jobs = false;
            drain.jobs_end = now;
        }
    }

    /// Whether a planned end has begun, and everything but the jobs continues (R181).
    pub fn awaits_jobs(&self) -> bool {
        self.stopping.and_then(|stopping| stopping.drain).is_some_and(|drain| drain.awaits_jobs)
    }

    /// What a planned end is waiting for, and for how long at most.
    pub fn waits_for(&self) -> Option<StopTime> {
        let is_draining = self.stopping.is_some_and(|stopping| stopping.drain.is_some());
        if !is_draining {
            return None;
        }
        if let Some(grace) = self.job_wait() {
            return Some(StopTime::Job(grace));
        }
        let slowest = self.acting().filter(|it| it.grace().is_some()).max_by_key(|it| it.grace());
        match slowest {
            Some(holder) => holder.stop_time,
            None => self.acting().find_map(|holder| holder.stop_time),
        }
    }

    /// A holder reports that nothing of it is alive. It gets no grant before the next term.
    pub fn gone(&mut self, id: HolderId, term: Term) {
        if let Some(holder) = self.holders.get_mut(&id)
            && holder.acts.is_some_and(|(acts_in, _)| acts_in == term)
        {
            holder.acts = None;
            holder.draining = None;
        }
    }

    /// A holder disconnected or does not respond. Its processes are watched until it is `gone`.
    pub fn disconnected(&mut self, id: HolderId) {
        if let Some(holder) = self.holders.get_mut(&id) {
            holder.link = HolderLink::Watched;
        }
    }

    /// A holder disconnected, and its processes are not watched.
    pub fn leave(&mut self, id: HolderId) {
        if let Some(holder) = self.holders.get_mut(&id) {
            holder.link = HolderLink::Left;
        }
        self.holders.retain(|_, holder| holder.link != HolderLink::Left || holder.acts.is_some());
    }

    /// Whether `id` has a place among the holders.
    pub fn contains(&self, id: HolderId) -> bool {
        self.holders.contains_key(&id)
    }

    /// The kill deadline of a holder that acts.
    pub fn due(&self, id: HolderId, kill_time: Duration) -> Option<KillDeadline> {
        let (term, kill) = self.holders.get(&id)?.acts?;
        Some(KillDeadline { term, kill, kill_time })
    }

    /// Returns the term that is ending, as soon as nothing acts in it any more, and only once.
    pub fn confirm(&mut self, now: Moment) -> Option<Term> {
        let Stopping { term, kill_time, .. } = self.stopping?;
        self.remove_dead(now, kill_time);
        self.update_draining(now);
        if self.holders.values().any(|holder| holder.acts.is_some()) {
            return None;
        }
        self.stopping = None;
        Some(term)
    }

    /// Removes holders that left without a report and are surely dead.
    fn remove_dead(&mut self, now: Moment, kill_time: Duration) {
        self.holders.retain(|_, holder| !holder.is_surely_dead(now, kill_time));
    }

    /// When to call `confirm` again if no holder reports anything.
    pub fn next(&self) -> Option<Moment> {
        let Stopping { kill_time, drain, .. } = self.stopping?;
        let jobs_end = drain.filter(|it| it.awaits_jobs).map(|it| it.jobs_end);
        let left = self.holders.values().filter(|holder| holder.link == HolderLink::Left);
        let dead = left.filter_map(|holder| holder.acts.map(|(_, kill)| kill.after(kill_time)));
        dead.chain(jobs_end).min_by_key(|moment| (moment.boot_ns, moment.raw_ns))
    }
}

impl Drain {
    /// When a holder is killed even if the lease is renewed.
    fn deadline(&self, draining: Draining) -> Moment {
        let began = if draining.goes_first { self.began } else { self.jobs_end };
        began.after(self.stop.max(draining.needs))
    }
}

impl LeaseHolder {
    /// The time of a holder for which the hooks wait.
    fn grace(&self) -> Option<Duration> {
        match self.stop_time? {
            StopTime::Program(grace) | StopTime::Services(grace) => Some(grace),
            StopTime::Job(_) | StopTime::Hooks(_) => None,
        }
    }

    /// The grace of a job. One that has lost its client cannot finish, and is not waited for.
    fn job(&self) -> Option<Duration> {
        let Some(StopTime::Job(grace)) = self.stop_time else { return None };
        (self.link == HolderLink::Connected).then_some(grace)
    }

    /// Whether this is a job for which the other holders wait (R181).
    fn is_awaited_job(&self) -> bool {
        self.link == HolderLink::Connected && self.draining.is_some_and(|it| it.goes_first)
    }

    /// Whether the holder has left, and its supervisor has had the time to kill what it ran.
    fn is_surely_dead(&self, now: Moment, kill_time: Duration) -> bool {
        if self.link != HolderLink::Left {
            return false;
        }
        let Some((_, kill)) = self.acts else { return true };
        now.has_surely_reached(kill.after(kill_time))
    }

    fn grant(&mut self, span: LeaseSpan) -> Option<LeaseUpdate> {
        if self.link != HolderLink::Connected {
            return None;
        }
        self.acts = Some((span.term, span.kill));
        Some(LeaseUpdate::Granted(span))
    }
}

/// The phase of mastership, as the hardware watchdog sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MastershipPhase {
    /// Nothing acts, and nothing of an earlier term is alive.
    Idle,
    /// This node may act once the gates are open.
    Held {
        /// The fencing token.
        term: Term,
        /// When nothing under this mastership may be alive any more.
        limit: Moment,
    },
    /// This node acts.
    Acting {
        /// The fencing token.
        term: Term,
        /// When nothing under this mastership may be alive any more.
        limit: Moment,
    },
    /// Everything was told to end, and is not yet confirmed dead. In a planned end `limit` moves
    /// with the lease (R88).
    Stopping {
        /// When nothing under this mastership may be alive any more.
        limit: Moment,
    },
}
