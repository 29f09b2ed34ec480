//! The planned end of a mastership (a *drain*), in which each tenant gets the stop time that it has
//! requested (R83, R181).
//!
//! `Tenants::drain` is called at the beginning, and again whenever a renewal of the lease moves the
//! kill deadline. The first call decides how much time each tenant gets. `update_draining` then
//! sends each tenant one of these updates:
//!
//! | update | meaning |
//! |---|---|
//! | `Extended` | keep running, because jobs or slower tenants stop first |
//! | `Drain` | stop now, with a kill deadline that later updates may move |
//! | `Stop` | stop now, with a final kill deadline |
//!
//! `confirm` calls `update_draining` too, because the end of one tenant may let the next one stop.
//!
//! The comments on `Tenants`, `Tenant` and `Drain` in the parent module list the methods that write
//! each field.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    Drain, Draining, LeaseSpan, LeaseUpdate, StopTime, Stopping, Tenant, TenantId, TenantLink,
    Tenants,
};
use crate::data::effects::StopLimit;
use crate::data::timing::Timing;
use crate::data::types::{Moment, Term};
use crate::mutant::Rule;

impl Tenants {
    /// Begins or continues a planned end of `term`. Call this again whenever `kill` changes.
    ///
    /// Each tenant must stop within the time that it has requested, unless `limit` shortens that
    /// time. No tenant may run beyond `kill`.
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
            let draining = self.tenants.values_mut().filter_map(|it| it.draining.as_mut());
            for job in draining.filter(|it| it.goes_first) {
                job.needs = job.needs.min(jobs_kill.waited_since(drain.began));
            }
            drain.jobs_end = drain.jobs_end.earliest(jobs_kill.after(timing.kill()));
        }

        self.stopping = Some(Stopping { term, kill, kill_time: timing.kill(), drain: Some(drain) });
        self.update_draining(now);
    }

    /// Begins a planned end. Decides how much time each tenant gets, and which jobs finish before
    /// the other tenants stop.
    fn begin_to_drain(&mut self, limit: Option<StopLimit>, timing: &Timing, now: Moment) -> Drain {
        self.span = None;
        self.held_by.clear();

        let stop = timing.stop();
        let is_fault = matches!(limit, Some(StopLimit::All(_)));

        // Compute each tenant's `Draining` state, in the order of `self.tenants`. A second loop
        // stores the states, because `self.time_needed` borrows all tenants during this one.
        let mut states = Vec::new();
        for tenant in self.tenants.values() {
            if tenant.acts.is_none() {
                states.push(None);
                continue;
            }

            let needs = self.time_needed(tenant).min(self.time_limit(tenant, limit, now));
            let is_slow_job = tenant.job_grace().is_some() && needs > stop;
            // After a fault there is no time to stop the tenants one after the other.
            let goes_first = is_slow_job && !is_fault && self.keeps(Rule::JobsFirst);
            states.push(Some(Draining { needs, goes_first, last_update: None }));
        }

        for (tenant, state) in self.tenants.values_mut().zip(states) {
            tenant.draining = state;
        }

        // Running jobs finish before the other tenants begin to stop. `jobs_end` is the latest time
        // by which the jobs are gone: their longest grace period, plus the time for killing.
        let draining = self.tenants.values().filter_map(|tenant| tenant.draining);
        let longest_job = draining.filter(|it| it.goes_first).map(|job| job.needs).max();
        let jobs_end = match longest_job {
            Some(grace) => now.after(grace).after(timing.kill()),
            None => now,
        };
        Drain { began: now, is_fault, stop, jobs_end, awaits_jobs: longest_job.is_some() }
    }

    /// Returns the maximum stop time that `limit` allows for `tenant`.
    ///
    /// Services and hooks are exempt from the limit. A cleanup that is cut short counts as failed,
    /// and a failed cleanup would keep mastership on this node (R179).
    fn time_limit(&self, tenant: &Tenant, limit: Option<StopLimit>, now: Moment) -> Duration {
        let is_exempt =
            matches!(tenant.stop_time, Some(StopTime::Services(_) | StopTime::Hooks(_)))
                && self.keeps(Rule::ServicesStopInFull);
        match limit {
            Some(StopLimit::All(at)) if !is_exempt => at.waited_since(now),
            Some(StopLimit::Jobs(at)) if tenant.job_grace().is_some() => at.waited_since(now),
            Some(StopLimit::All(_) | StopLimit::Jobs(_)) | None => Duration::MAX,
        }
    }

    /// Queues an update for each tenant whose order or deadline has changed during a planned end.
    pub(super) fn update_draining(&mut self, now: Moment) {
        self.end_wait_for_jobs(now);
        let Some(Stopping { term, kill: lease_kill, drain: Some(drain), .. }) = self.stopping
        else {
            return;
        };

        // Hooks wait for slow programs and services, except after a fault.
        let default_stop = drain.stop;
        let has_slow_tenant =
            self.acting().filter_map(Tenant::program_grace).any(|grace| grace > default_stop);
        let do_hooks_wait = has_slow_tenant && !drain.is_fault;

        for (id, tenant) in &mut self.tenants {
            let Some((_, last_kill)) = &mut tenant.acts else { continue };
            let Some(draining) = &mut tenant.draining else { continue };
            // A `Stop` is final.
            if matches!(draining.last_update, Some(LeaseUpdate::Stop { .. })) {
                continue;
            }

            let awaits_jobs = drain.awaits_jobs && !draining.goes_first;
            let is_hooks = matches!(tenant.stop_time, Some(StopTime::Hooks(_)));
            let awaits_programs = is_hooks && do_hooks_wait;
            let kill = lease_kill.earliest(drain.deadline(*draining));

            let update = if draining.needs <= default_stop && !awaits_jobs {
                // The tenant needs no more than the default stop time, so send a final `Stop` whose
                // deadline never changes.
                LeaseUpdate::Stop { term, kill }
            } else if tenant.link != TenantLink::Connected {
                // This tenant is disconnected and cannot receive a later deadline, so the last one
                // that it received remains valid.
                continue;
            } else if awaits_jobs || awaits_programs {
                // It is not this tenant's turn to stop yet, so it keeps running.
                LeaseUpdate::Extended(LeaseSpan { term, until: kill.before(default_stop), kill })
            } else {
                // The tenant must begin to stop, but needs more than the default time. Its kill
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
    /// tenants may then begin to stop.
    fn end_wait_for_jobs(&mut self, now: Moment) {
        let has_jobs = self.acting().any(Tenant::is_awaited_job);
        if let Some(Stopping { drain: Some(drain), .. }) = &mut self.stopping
            && drain.awaits_jobs
            && (!has_jobs || now.may_have_reached(drain.jobs_end))
        {
            drain.awaits_jobs = false;
            drain.jobs_end = now;
        }
    }

    /// Sets how long a tenant may take to stop in future planned ends. `None` means `timing.stop`.
    pub fn set_stop_time(&mut self, id: TenantId, stop_time: Option<StopTime>) {
        if let Some(tenant) = self.tenants.get_mut(&id) {
            tenant.stop_time = stop_time;
        }
    }

    /// Returns how long a planned end may take, from its beginning until the slowest acting tenant
    /// has stopped.
    pub fn stop_time(&self) -> Duration {
        let Some(drain) = self.stopping.and_then(|stopping| stopping.drain) else {
            // No planned stop has begun yet, so estimate its duration. Jobs finish before the other
            // tenants stop, so add the times of the slowest job and the slowest other tenant.
            let longest_job = self.job_wait().unwrap_or_default();
            let others = self.acting().filter(|tenant| tenant.job_grace().is_none());
            let longest_other =
                others.map(|tenant| self.time_needed(tenant)).max().unwrap_or_default();
            return longest_job.saturating_add(longest_other);
        };

        // A planned end is in progress, so every tenant already has its deadline.
        self.acting()
            .filter_map(|tenant| tenant.draining)
            .map(|draining| drain.deadline(draining).waited_since(drain.began))
            .max()
            .unwrap_or_default()
    }

    /// Returns the longest grace period of the jobs that run on this node or are about to, or
    /// `None` if there is no job.
    pub fn job_wait(&self) -> Option<Duration> {
        self.acting().filter_map(Tenant::job_grace).max()
    }

    /// Returns the longest `--grace` of the programs that run under `quorate run`, apart from jobs.
    pub fn program_wait(&self) -> Option<Duration> {
        let programs =
            self.acting().filter(|it| matches!(it.stop_time, Some(StopTime::Program(_))));
        programs.filter_map(Tenant::program_grace).max()
    }

    /// Returns the longest time that any program, job or service may take to stop. Tenants that
    /// still wait for the lease are included.
    pub fn longest_grace(&self) -> Duration {
        self.tenants
            .values()
            .filter_map(|it| it.program_grace().or(it.job_grace()))
            .max()
            .unwrap_or_default()
    }

    /// Returns whether a planned end is waiting for jobs, while all other tenants keep running
    /// (R181).
    pub fn awaits_jobs(&self) -> bool {
        self.stopping.and_then(|stopping| stopping.drain).is_some_and(|drain| drain.awaits_jobs)
    }

    /// Returns whether a planned end is in progress because this node has a fault.
    pub fn is_draining_for_fault(&self) -> bool {
        self.stopping.and_then(|stopping| stopping.drain).is_some_and(|drain| drain.is_fault)
    }

    /// Returns the kind of tenant that a planned end is waiting for, with that tenant's time limit.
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
        // tenant that has a `stop_time`.
        let slowest = self
            .acting()
            .filter(|it| it.program_grace().is_some())
            .max_by_key(|it| it.program_grace());
        match slowest {
            Some(tenant) => tenant.stop_time,
            None => self.acting().find_map(|tenant| tenant.stop_time),
        }
    }

    /// Returns the time that `tenant` would need if it began to stop now. For hooks, this includes
    /// the wait for the slowest program or service.
    fn time_needed(&self, tenant: &Tenant) -> Duration {
        match tenant.stop_time {
            None => Duration::ZERO,
            Some(StopTime::Program(own) | StopTime::Job(own) | StopTime::Services(own)) => own,
            Some(StopTime::Hooks(own)) => {
                let wait =
                    self.acting().filter_map(Tenant::program_grace).max().unwrap_or_default();
                own.saturating_add(wait)
            }
        }
    }

    fn acting(&self) -> impl Iterator<Item = &Tenant> {
        self.tenants.values().filter(|tenant| tenant.acts.is_some())
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }
}

impl Drain {
    /// Returns the time at which the tenant with the state `draining` is killed. Renewing the lease
    /// does not postpone this time. Every tenant gets at least the default stop time.
    fn deadline(&self, draining: Draining) -> Moment {
        let began = if draining.goes_first { self.began } else { self.jobs_end };
        began.after(self.stop.max(draining.needs))
    }
}

impl Tenant {
    /// Returns the stop time if this tenant is a program or the service runner, and `None` for a
    /// job or the hooks. In a planned stop, the hooks run only after the programs and the service
    /// runner have stopped.
    fn program_grace(&self) -> Option<Duration> {
        match self.stop_time? {
            StopTime::Program(grace) | StopTime::Services(grace) => Some(grace),
            StopTime::Job(_) | StopTime::Hooks(_) => None,
        }
    }

    /// Returns the grace period if the tenant is a job. Returns `None` for a job whose client has
    /// disconnected: such a job cannot finish, so the other tenants do not wait for it.
    fn job_grace(&self) -> Option<Duration> {
        let Some(StopTime::Job(grace)) = self.stop_time else { return None };
        (self.link == TenantLink::Connected).then_some(grace)
    }

    /// Returns whether the tenant is a job that must finish before the other tenants stop (R181).
    fn is_awaited_job(&self) -> bool {
        self.link == TenantLink::Connected && self.draining.is_some_and(|it| it.goes_first)
    }
}
