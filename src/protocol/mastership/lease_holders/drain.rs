//! The planned end of a mastership (a *drain*), in which each lease holder gets the stop time that
//! it has requested (R83, R181).
//!
//! `LeaseHolders::drain` is called at the beginning, and again whenever a renewal of the lease
//! moves the kill deadline. The first call decides how much time each holder gets.
//! `update_draining` then sends each holder one of these updates:
//!
//! | update | meaning |
//! |---|---|
//! | `Extended` | keep running, because jobs or slower holders stop first |
//! | `Drain` | stop now, with a kill deadline that later updates may move |
//! | `Stop` | stop now, with a final kill deadline |
//!
//! `confirm` calls `update_draining` too, because the end of one holder may let the next one stop.
//!
//! The comments on `LeaseHolders`, `LeaseHolder` and `Drain` in the parent module list the methods
//! that write each field.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    Drain, Draining, HolderId, HolderLink, LeaseHolder, LeaseHolders, LeaseSpan, LeaseUpdate,
    StopTime, Stopping,
};
use crate::data::effects::StopLimit;
use crate::data::timing::Timing;
use crate::data::types::{Moment, Term};
use crate::mutant::Rule;

impl LeaseHolders {
    /// Begins or continues a planned end of `term`. Call this again whenever `kill` changes.
    ///
    /// Each holder must stop within the time that it has requested, unless `limit` shortens that
    /// time. No holder may run beyond `kill`.
    pub fn drain(
        &mut self,
        term: Term,
        kill: Moment,
        limit: Option<StopLimit>,
        timing: &Timing,
        now: Moment,
    ) {
        let ongoing = self.stopping.and_then(|stopping| stopping.drain);
        let mut drain = ongoing.unwrap_or_else(|| self.begin_to_drain(limit, timing, now));

        if let Some(StopLimit::Jobs(jobs_kill)) = limit {
            // Shorten the time for jobs, so that they end by `jobs_kill`. This limit can appear
            // after the stop has begun, if a service goes down in the meantime (R178).
            let draining = self.holders.values_mut().filter_map(|it| it.draining.as_mut());
            for job in draining.filter(|it| it.goes_first) {
                job.needs = job.needs.min(jobs_kill.waited_since(drain.began));
            }
            drain.jobs_end = drain.jobs_end.earliest(jobs_kill.after(timing.kill()));
        }

        self.stopping = Some(Stopping { term, kill, kill_time: timing.kill(), drain: Some(drain) });
        self.update_draining(now);
    }

    /// Begins a planned end. Decides how much time each holder gets, and which jobs finish before
    /// the other holders stop.
    fn begin_to_drain(&mut self, limit: Option<StopLimit>, timing: &Timing, now: Moment) -> Drain {
        self.span = None;
        self.held_by.clear();

        let stop = timing.stop();
        let is_fault = matches!(limit, Some(StopLimit::All(_)));

        // Compute each holder's `Draining` state, in the order of `self.holders`. A second loop
        // stores the states, because `self.time_needed` borrows all holders during this one.
        let mut states = Vec::new();
        for holder in self.holders.values() {
            if holder.acts.is_none() {
                states.push(None);
                continue;
            }

            let needs = self.time_needed(holder).min(self.time_limit(holder, limit, now));
            let is_slow_job = holder.job_grace().is_some() && needs > stop;
            // After a fault there is no time to stop the holders one after the other.
            let goes_first = is_slow_job && !is_fault && self.keeps(Rule::JobsFirst);
            states.push(Some(Draining { needs, goes_first, last_update: None }));
        }

        for (holder, state) in self.holders.values_mut().zip(states) {
            holder.draining = state;
        }

        // Running jobs finish before the other lease holders begin to stop. `jobs_end` is the
        // latest time by which the jobs are gone: their longest grace period, plus the time for
        // killing.
        let draining = self.holders.values().filter_map(|holder| holder.draining);
        let longest_job = draining.filter(|it| it.goes_first).map(|job| job.needs).max();
        let jobs_end = match longest_job {
            Some(grace) => now.after(grace).after(timing.kill()),
            None => now,
        };
        Drain { began: now, is_fault, stop, jobs_end, awaits_jobs: longest_job.is_some() }
    }

    /// Returns the maximum stop time that `limit` allows for `holder`.
    ///
    /// Services and hooks are exempt from the limit. A cleanup that is cut short counts as failed,
    /// and a failed cleanup would keep mastership on this node (R179).
    fn time_limit(&self, holder: &LeaseHolder, limit: Option<StopLimit>, now: Moment) -> Duration {
        let is_exempt =
            matches!(holder.stop_time, Some(StopTime::Services(_) | StopTime::Hooks(_)))
                && self.keeps(Rule::ServicesStopInFull);
        match limit {
            Some(StopLimit::All(at)) if !is_exempt => at.waited_since(now),
            Some(StopLimit::Jobs(at)) if holder.job_grace().is_some() => at.waited_since(now),
            Some(StopLimit::All(_) | StopLimit::Jobs(_)) | None => Duration::MAX,
        }
    }

    /// Queues an update for each holder whose order or deadline has changed during a planned end.
    pub(super) fn update_draining(&mut self, now: Moment) {
        self.end_wait_for_jobs(now);
        let Some(Stopping { term, kill: lease_kill, drain: Some(drain), .. }) = self.stopping
        else {
            return;
        };

        // Hooks wait for slow programs and services, except after a fault.
        let default_stop = drain.stop;
        let has_slow_holder =
            self.acting().filter_map(LeaseHolder::program_grace).any(|grace| grace > default_stop);
        let do_hooks_wait = has_slow_holder && !drain.is_fault;

        for (id, holder) in &mut self.holders {
            let Some((_, last_kill)) = &mut holder.acts else { continue };
            let Some(draining) = &mut holder.draining else { continue };
            // A `Stop` is final.
            if matches!(draining.last_update, Some(LeaseUpdate::Stop { .. })) {
                continue;
            }

            let awaits_jobs = drain.awaits_jobs && !draining.goes_first;
            let is_hooks = matches!(holder.stop_time, Some(StopTime::Hooks(_)));
            let awaits_programs = is_hooks && do_hooks_wait;
            let kill = lease_kill.earliest(drain.deadline(*draining));

            let update = if draining.needs <= default_stop && !awaits_jobs {
                // The holder needs no more than the default stop time, so send a final `Stop` whose
                // deadline never changes.
                LeaseUpdate::Stop { term, kill }
            } else if holder.link != HolderLink::Connected {
                // This holder is disconnected and cannot receive a later deadline, so the last one
                // that it received remains valid.
                continue;
            } else if awaits_jobs || awaits_programs {
                // It is not this holder's turn to stop yet, so it keeps running.
                LeaseUpdate::Extended(LeaseSpan { term, until: kill.before(default_stop), kill })
            } else {
                // The holder must begin to stop, but needs more than the default time. Its kill
                // deadline moves with each renewal of the lease.
                LeaseUpdate::Drain { term, kill }
            };

            if draining.last_update != Some(update) {
                draining.last_update = Some(update);
                *last_kill = last_kill.latest(kill);
                self.updates.push((*id, update));
            }
        }
    }

    /// Ends the wait for jobs once they have finished or their grace period has expired. The other
    /// lease holders may then begin to stop.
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

    /// Sets how long a holder may take to stop in future planned ends. `None` means `timing.stop`.
    pub fn set_stop_time(&mut self, id: HolderId, stop_time: Option<StopTime>) {
        if let Some(holder) = self.holders.get_mut(&id) {
            holder.stop_time = stop_time;
        }
    }

    /// Returns how long a planned end may take, from its beginning until the slowest acting holder
    /// has stopped.
    pub fn stop_time(&self) -> Duration {
        let Some(drain) = self.stopping.and_then(|stopping| stopping.drain) else {
            // No planned stop has begun yet, so estimate its duration. Jobs finish before the other
            // holders stop, so add the times of the slowest job and the slowest other holder.
            let longest_job = self.job_wait().unwrap_or_default();
            let others = self.acting().filter(|holder| holder.job_grace().is_none());
            let longest_other =
                others.map(|holder| self.time_needed(holder)).max().unwrap_or_default();
            return longest_job.saturating_add(longest_other);
        };

        // A planned end is in progress, so every holder already has its deadline.
        self.acting()
            .filter_map(|holder| holder.draining)
            .map(|draining| drain.deadline(draining).waited_since(drain.began))
            .max()
            .unwrap_or_default()
    }

    /// Returns the longest grace period of the jobs that run on this node or are about to, or
    /// `None` if there is no job.
    pub fn job_wait(&self) -> Option<Duration> {
        self.acting().filter_map(LeaseHolder::job_grace).max()
    }

    /// Returns the longest `--grace` of the programs that run under `quorate run`, apart from jobs.
    pub fn program_wait(&self) -> Option<Duration> {
        let programs =
            self.acting().filter(|it| matches!(it.stop_time, Some(StopTime::Program(_))));
        programs.filter_map(LeaseHolder::program_grace).max()
    }

    /// Returns the longest time that any program, job or service may take to stop. Holders that
    /// still wait for the lease are included.
    pub fn longest_grace(&self) -> Duration {
        self.holders
            .values()
            .filter_map(|it| it.program_grace().or(it.job_grace()))
            .max()
            .unwrap_or_default()
    }

    /// Returns whether a planned end is waiting for jobs, while all other holders keep running
    /// (R181).
    pub fn awaits_jobs(&self) -> bool {
        self.stopping.and_then(|stopping| stopping.drain).is_some_and(|drain| drain.awaits_jobs)
    }

    /// Returns whether a planned end is in progress because this node has a fault.
    pub fn is_draining_for_fault(&self) -> bool {
        self.stopping.and_then(|stopping| stopping.drain).is_some_and(|drain| drain.is_fault)
    }

    /// Returns the kind of holder that a planned end is waiting for, with that holder's time limit.
    /// Returns `None` if no planned end is in progress.
    pub fn waits_for(&self) -> Option<StopTime> {
        let is_draining = self.stopping.is_some_and(|stopping| stopping.drain.is_some());
        if !is_draining {
            return None;
        }

        if let Some(grace) = self.job_wait() {
            return Some(StopTime::Job(grace));
        }

        // No job is running, so the planned stop is waiting for the slowest program or service. If
        // none of those is left either, it is waiting for the hooks. The hooks are then the only
        // lease holder that has a `stop_time`.
        let slowest = self
            .acting()
            .filter(|it| it.program_grace().is_some())
            .max_by_key(|it| it.program_grace());
        match slowest {
            Some(holder) => holder.stop_time,
            None => self.acting().find_map(|holder| holder.stop_time),
        }
    }

    /// Returns the time that `holder` would need if it began to stop now. For hooks, this includes
    /// the wait for the slowest program or service.
    fn time_needed(&self, holder: &LeaseHolder) -> Duration {
        match holder.stop_time {
            None => Duration::ZERO,
            Some(StopTime::Program(own) | StopTime::Job(own) | StopTime::Services(own)) => own,
            Some(StopTime::Hooks(own)) => {
                let wait =
                    self.acting().filter_map(LeaseHolder::program_grace).max().unwrap_or_default();
                own.saturating_add(wait)
            }
        }
    }

    fn acting(&self) -> impl Iterator<Item = &LeaseHolder> {
        self.holders.values().filter(|holder| holder.acts.is_some())
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }
}

impl Drain {
    /// Returns the time at which the lease holder with the state `draining` is killed. Renewing the
    /// lease does not postpone this time. Every holder gets at least the default stop time.
    fn deadline(&self, draining: Draining) -> Moment {
        let began = if draining.goes_first { self.began } else { self.jobs_end };
        began.after(self.stop.max(draining.needs))
    }
}

impl LeaseHolder {
    /// Returns the stop time if this lease holder is a program or the service runner, and `None`
    /// for a job or the hooks. In a planned stop, the hooks run only after the programs and the
    /// service runner have stopped.
    fn program_grace(&self) -> Option<Duration> {
        match self.stop_time? {
            StopTime::Program(grace) | StopTime::Services(grace) => Some(grace),
            StopTime::Job(_) | StopTime::Hooks(_) => None,
        }
    }

    /// Returns the grace period if the holder is a job. Returns `None` for a job whose client has
    /// disconnected: such a job cannot finish, so the other holders do not wait for it.
    fn job_grace(&self) -> Option<Duration> {
        let Some(StopTime::Job(grace)) = self.stop_time else { return None };
        (self.link == HolderLink::Connected).then_some(grace)
    }

    /// Returns whether the holder is a job that must finish before the other holders stop (R181).
    fn is_awaited_job(&self) -> bool {
        self.link == HolderLink::Connected && self.draining.is_some_and(|it| it.goes_first)
    }
}
