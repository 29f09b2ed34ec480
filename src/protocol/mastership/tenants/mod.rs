//! Tracks the *tenants*: the programs, jobs, hooks and the service runner that act under this
//! node's lease as master.
//!
//! This module decides in which order the tenants stop (R83, R181), and when the last of them is
//! confirmed dead (R34). In a *planned end* (a drain), the master keeps renewing its lease, so that
//! each tenant gets the time that it needs to stop.
//!
//! ```text
//! planned end:  jobs finish ──► services and programs stop ──► hook `backup` runs
//! fault:        all stop at once, and only cleanup may take longer than the limit (R179)
//! ```
//!
//! `Tenants` sits between the node's state machine and the tenants. The caller passes the messages
//! between them:
//!
//! | when | call | then |
//! |---|---|---|
//! | the node gives an `ActivityOrder` | `start`, `extend`, `stop` or `drain` | `confirm`, after the last two |
//! | a tenant reports | `join`, `set_stop_time`, `gone`, `disconnected`, `leave` | step the node |
//! | before every step of the node, and at `next` | `confirm`, then `take_inputs` | pass `Input::Stopped` and those inputs to the node |
//! | after any of these | `take_updates` | send each update to its tenant |
//!
//! If a tenant disconnects without reporting `gone`, the daemon watches its processes until they
//! are dead. If the daemon cannot see those processes, the tenant counts as alive until its last
//! kill deadline, plus the time that killing takes, has certainly passed. This is safe because the
//! tenant's supervisor enforces the deadline by its own clocks, even without the daemon.
//!
//! The fields `span` and `stopping` determine the phase:
//!
//! | `span` | `stopping` | phase | entered by |
//! |---|---|---|---|
//! | `None` | `None` | no tenant acts | `confirm`, once the last tenant is dead |
//! | set | `None` | this node has the lease, and the tenants act once `held_by` is empty | `start` |
//! | `None` | set, without a `Drain` | all tenants stop at once | `stop` |
//! | `None` | set, with a `Drain` | a planned end, which the module `drain` handles | `drain` |

mod drain;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::effects::Input;
use crate::data::types::{Moment, Term};
use crate::mutant::Mutation;

/// The maximum number of programs that may run under this node's lease, or wait for it, at the same
/// time.
pub const TENANTS_MAX: usize = 128;

/// The term and the deadlines within which a program may act.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseSpan {
    /// The term of this mastership, which programs use as their fencing token.
    pub term: Term,
    /// The time at which the program must begin to stop.
    pub until: Moment,
    /// The time at which the program is killed.
    pub kill: Moment,
}

/// A message to a tenant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseUpdate {
    /// The tenant may begin to act.
    Granted(LeaseSpan),
    /// The tenant may continue until the new deadlines.
    Extended(LeaseSpan),
    /// The tenant must stop.
    Stop {
        /// The term that ends.
        term: Term,
        /// The time at which the tenant is killed.
        kill: Moment,
    },
    /// The tenant must stop, but a later message may change its deadline `kill` (R83). This is sent
    /// only to tenants that have requested more time than `timing.stop`.
    Drain {
        /// The term that ends.
        term: Term,
        /// The time at which the tenant is killed.
        kill: Moment,
    },
}

/// How long a tenant may take to stop when mastership ends in a planned way (R83).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopTime {
    /// The `--grace` period of a program.
    Program(Duration),
    /// The `--grace` period of a job. The other tenants keep running until the job has finished
    /// (R181).
    Job(Duration),
    /// The longest `stop` time among the service runner's services. It applies in full even after a
    /// fault (R179).
    Services(Duration),
    /// The time for the `backup` hook, including all retries. The hook starts only after slow
    /// programs and services have ended, because it may remove resources that they use.
    Hooks(Duration),
}

/// A condition that keeps the tenants from acting although this node has won the election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ActivationGate {
    /// The hardware watchdog is not armed yet.
    Watchdog,
    /// A former master has neither cleaned up nor been fenced yet (R95, R220).
    Fence,
}

/// Identifies a tenant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TenantId(u64);

/// The daemon's link to a tenant, which determines how the daemon learns that the tenant has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TenantLink {
    /// The tenant is connected, and reports its end.
    Connected,
    /// The tenant is connected, but never receives lease updates.
    ConnectedIdle,
    /// The tenant has disconnected or does not respond, and the daemon watches its processes.
    Watched,
    /// The tenant has disconnected, and the daemon cannot watch its processes. It counts as dead
    /// once its last kill deadline, plus the time that killing takes, has passed.
    Left,
}

/// A tenant's kill deadline. If its supervisor works, all of the tenant's processes are dead
/// `kill_time` after `kill`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KillDeadline {
    /// The term in which the tenant may act.
    pub term: Term,
    /// The latest kill deadline that the tenant may rely on.
    pub kill: Moment,
    /// How long killing takes.
    pub kill_time: Duration,
}

/// The state of one program, job, hook supervisor or service runner.
///
/// | field | written by | change |
/// |---|---|---|
/// | `acts` | `grant` (from `start`, `let_act` or `join`) | set, if the tenant is `Connected` |
/// | | `extend`, `update_draining` | the deadline is postponed, but never brought forward |
/// | | `gone` | cleared |
/// | `link` | `join`, `join_idle` | begins as `Connected` or `ConnectedIdle`, respectively |
/// | | `disconnected`, `leave` | becomes `Watched` or `Left`, and is never connected again |
/// | `stop_time` | `set_stop_time` | replaced |
/// | `draining` | the first `drain` of a term | set, if the tenant is acting |
/// | | any `drain` with `StopLimit::Jobs` | `needs` is shortened for a job that goes first |
/// | | `update_draining` | `last_update` is set when an update is queued |
/// | | `gone` | cleared |
///
/// A tenant is removed only after it has `Left`: by `leave` if it is not acting, and otherwise by
/// `remove_dead`.
#[derive(Debug)]
struct Tenant {
    /// The term in which the tenant may act, and the latest kill deadline that it may rely on.
    /// `None` if the tenant is not acting. A tenant counts as acting until it is confirmed dead,
    /// even after an order to stop. `stop` does not shorten the deadline here, because the tenant
    /// may never receive that order.
    acts: Option<(Term, Moment)>,
    link: TenantLink,
    /// The time that the tenant has requested for a planned stop. `None` means `timing.stop`.
    stop_time: Option<StopTime>,
    /// The tenant's state in the planned stop that is in progress, if there is one.
    draining: Option<Draining>,
}

/// The state of one tenant during a planned end of mastership.
#[derive(Clone, Copy, Debug)]
struct Draining {
    /// How long the tenant may take, from the beginning of its own stop.
    needs: Duration,
    /// Whether the tenant is a job that must finish before the other tenants stop.
    goes_first: bool,
    /// The last update that was queued for the tenant in this planned end, or `None` before the
    /// first. It suppresses duplicates, and all updates after a `Stop`.
    last_update: Option<LeaseUpdate>,
}

/// A planned end of mastership, in which each tenant gets the stop time that it has requested.
///
/// Only `awaits_jobs` and `jobs_end` change after `begin_to_drain` has created it:
///
/// | stage | `awaits_jobs` | `jobs_end` | entered by |
/// |---|---|---|---|
/// | no job goes first | false | `began` | `begin_to_drain` |
/// | jobs are finishing | true | when the slowest job must be dead | `begin_to_drain` |
/// | the wait for jobs is over | false | when the wait ended | `end_wait_for_jobs` |
///
/// In any stage, a call of `drain` with `StopLimit::Jobs` may bring `jobs_end` forward.
#[derive(Clone, Copy, Debug)]
struct Drain {
    began: Moment,
    /// Whether mastership ends because of a fault. In that case all tenants stop at the same time.
    is_fault: bool,
    /// The default stop time, `timing.stop`.
    stop: Duration,
    /// The time at which the wait for jobs ends, and the other tenants begin to stop. While jobs
    /// are still running (`awaits_jobs`), this is only an upper bound.
    jobs_end: Moment,
    /// Whether the other tenants are still waiting for running jobs to finish.
    awaits_jobs: bool,
}

/// A term that is ending, and whose tenants are not all confirmed dead yet.
#[derive(Clone, Copy, Debug)]
struct Stopping {
    term: Term,
    /// The time at which the remaining tenants are killed. In a planned end, each call of `drain`
    /// replaces it, and a tenant's own deadline may be earlier.
    kill: Moment,
    /// How long killing takes.
    kill_time: Duration,
    /// The progress of a planned end. `None` if all tenants were ordered to stop at once.
    drain: Option<Drain>,
}

/// All programs, jobs, hooks and service runners that act under this node's lease, or wait for it.
///
/// These methods write the fields that make up the phase. An empty cell means no change.
///
/// | method | `span` | `stopping` | `held_by` |
/// |---|---|---|---|
/// | `start`, `start_behind` | set | | all `gates`, and the additional gate if there is one |
/// | `let_act` | | | one gate is removed |
/// | `extend` | replaced | | |
/// | `stop` | cleared | set without a `Drain`, even during a planned end | emptied |
/// | the first `drain` | cleared | set with a new `Drain` | emptied |
/// | a later `drain` | | gets the new `kill`, and keeps its `Drain` | |
/// | `confirm` | | cleared once no tenant is acting | |
#[derive(Debug, Default)]
pub struct Tenants {
    tenants: BTreeMap<TenantId, Tenant>,
    /// The number of tenants that have ever joined. Each new tenant's id is taken from this
    /// counter.
    joined: u64,
    /// The current term and its deadlines. `None` if this node is not master, or has begun to stop.
    span: Option<LeaseSpan>,
    /// The term that is ending. `None` before the order to stop, and once all tenants are dead.
    stopping: Option<Stopping>,
    /// The preconditions (gates) that `hold_back` has registered. They must be met anew in every
    /// term.
    gates: Vec<ActivationGate>,
    /// The preconditions (gates) that are not met yet in this term, and so keep the tenants from
    /// running.
    held_by: Vec<ActivationGate>,
    /// The messages to tenants that `take_updates` has not returned yet.
    updates: Vec<(TenantId, LeaseUpdate)>,
    /// The value of the last `Input::StopTime` that was passed to the node.
    reported_stop_time: Duration,
    /// The value of the last `Input::RunsJob` that was passed to the node.
    reported_runs_job: bool,
    mutation: Mutation,
}

impl Tenants {
    /// Creates an empty set of tenants for a mutation test, in which `mutation` disables one rule.
    #[cfg(test)]
    pub(crate) fn under(mutation: &Mutation) -> Self {
        Self { mutation: mutation.clone(), ..Self::default() }
    }

    /// Begins a term as master. All tenants receive the lease as soon as every precondition
    /// (`ActivationGate`) is met.
    pub fn start(&mut self, span: LeaseSpan) {
        self.start_behind(span, None);
    }

    /// Like `start`, but with the additional precondition `gate` for this term, besides those that
    /// `hold_back` has registered.
    pub fn start_behind(&mut self, span: LeaseSpan, gate: Option<ActivationGate>) {
        let is_idle = self.tenants.values().all(|tenant| tenant.acts.is_none());
        assert!(is_idle, "tenants of an earlier term are gone before the next begins");

        self.span = Some(span);
        self.held_by = self.gates.iter().copied().chain(gate).collect();
        if !self.is_held() {
            self.grant_all(span);
        }
    }

    /// Extends the lease of all connected tenants that are acting in the term of `span`.
    pub fn extend(&mut self, span: LeaseSpan) {
        self.span = Some(span);

        for (id, tenant) in &mut self.tenants {
            if tenant.link == TenantLink::Connected
                && let Some((term, kill)) = &mut tenant.acts
                && *term == span.term
            {
                *kill = kill.latest(span.kill);
                self.updates.push((*id, LeaseUpdate::Extended(span)));
            }
        }
    }

    /// Orders all tenants to stop, and to kill any remaining processes at the time `kill`.
    /// `kill_time` is how long killing takes. A tenant that never receives this order still kills
    /// its processes at the last deadline that it was sent.
    pub fn stop(&mut self, term: Term, kill: Moment, kill_time: Duration) {
        let last_kill = self.span.take().map_or(kill, |span| span.kill);
        self.held_by.clear();
        self.stopping =
            Some(Stopping { term, kill: last_kill.earliest(kill), kill_time, drain: None });

        let acting = self.tenants.iter().filter(|(_, tenant)| tenant.acts.is_some());
        self.updates.extend(acting.map(|(id, _)| (*id, LeaseUpdate::Stop { term, kill })));
    }

    /// Returns the term that is being stopped, as soon as all of its tenants are dead. Each term is
    /// returned only once.
    pub fn confirm(&mut self, now: Moment) -> Option<Term> {
        let Stopping { term, kill_time, .. } = self.stopping?;
        self.remove_dead(now, kill_time);
        self.update_draining(now);

        if self.tenants.values().any(|tenant| tenant.acts.is_some()) {
            return None;
        }

        self.stopping = None;
        Some(term)
    }

    /// Returns the time at which `confirm` must be called again, unless a tenant reports something
    /// before then.
    pub fn next(&self) -> Option<Moment> {
        let Stopping { kill_time, drain, .. } = self.stopping?;
        let jobs_end = drain.filter(|it| it.awaits_jobs).map(|it| it.jobs_end);

        // A tenant that has left reports nothing, so only a timeout shows that it is dead.
        let left = self.tenants.values().filter(|tenant| tenant.link == TenantLink::Left);
        let dead_at = left.filter_map(|tenant| tenant.acts.map(|(_, kill)| kill.after(kill_time)));

        dead_at.chain(jobs_end).min_by_key(|moment| (moment.boot_ns, moment.raw_ns))
    }

    /// Removes the tenants that disconnected without reporting that their processes had exited,
    /// once those processes are certainly dead.
    fn remove_dead(&mut self, now: Moment, kill_time: Duration) {
        self.tenants.retain(|_, tenant| !tenant.is_surely_dead(now, kill_time));
    }

    /// Returns the messages to tenants that were queued since the last call, in order.
    pub fn take_updates(&mut self) -> Vec<(TenantId, LeaseUpdate)> {
        mem::take(&mut self.updates)
    }

    /// Returns the inputs for the node's state machine: one for each value that has changed since
    /// the last call.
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

    /// Registers `gate` as a precondition for all later terms. After each `start`, no tenant may
    /// run until `let_act` is called for this gate.
    pub fn hold_back(&mut self, gate: ActivationGate) {
        self.gates.push(gate);
    }

    /// Returns whether this node has the lease, but its tenants may not run yet because a
    /// precondition (a gate, such as the watchdog) is not met.
    pub fn is_held(&self) -> bool {
        !self.held_by.is_empty()
    }

    /// Returns the term in which the unmet precondition `gate` keeps the tenants from running, or
    /// `None` if it is met.
    pub fn held_by(&self, gate: ActivationGate) -> Option<Term> {
        if !self.held_by.contains(&gate) {
            return None;
        }
        Some(self.span?.term)
    }

    /// Marks the precondition `gate` as met in `term`. If it was the last unmet one, grants the
    /// lease to all tenants and returns the granted span.
    pub fn let_act(&mut self, gate: ActivationGate, term: Term) -> Option<LeaseSpan> {
        let span = self.span?;
        if !self.is_held() || span.term != term {
            return None;
        }

        self.held_by.retain(|closed| *closed != gate);
        if self.is_held() {
            return None;
        }

        self.grant_all(span);
        Some(span)
    }

    fn grant_all(&mut self, span: LeaseSpan) {
        for (id, tenant) in &mut self.tenants {
            if let Some(update) = tenant.grant(span) {
                self.updates.push((*id, update));
            }
        }
    }

    /// Returns the current phase of mastership. `kill_time` is how long killing takes.
    pub fn task(&self, kill_time: Duration) -> MastershipPhase {
        match (self.span, self.stopping) {
            (Some(LeaseSpan { term, kill, .. }), _) => {
                let limit = kill.after(kill_time);
                // The result is meant for the hardware watchdog. `Held` tells the watchdog that the
                // master is waiting for it to be armed. A master that is waiting only for a fence
                // therefore counts as `Acting`.
                let awaits_watchdog = self.held_by.contains(&ActivationGate::Watchdog);
                if awaits_watchdog {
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

    /// Adds a tenant, and grants it the lease if this node is acting as master. Returns `None` if
    /// the limit of tenants is reached.
    pub fn join(&mut self, now: Moment, kill_time: Duration) -> Option<TenantId> {
        let id = self.add_tenant(TenantLink::Connected, now, kill_time)?;

        if !self.is_held()
            && let Some(span) = self.span
            && let Some(tenant) = self.tenants.get_mut(&id)
            && let Some(update) = tenant.grant(span)
        {
            self.updates.push((id, update));
        }

        Some(id)
    }

    /// Adds a tenant that never receives the lease, and only counts towards `TENANTS_MAX`. Returns
    /// `None` if that limit is reached.
    pub fn join_idle(&mut self, now: Moment, kill_time: Duration) -> Option<TenantId> {
        self.add_tenant(TenantLink::ConnectedIdle, now, kill_time)
    }

    fn add_tenant(
        &mut self,
        link: TenantLink,
        now: Moment,
        kill_time: Duration,
    ) -> Option<TenantId> {
        self.remove_dead(now, kill_time);
        if self.tenants.len() >= TENANTS_MAX {
            return None;
        }

        self.joined += 1;
        let id = TenantId(self.joined);
        self.tenants.insert(id, Tenant { acts: None, link, stop_time: None, draining: None });
        Some(id)
    }

    /// Returns whether this node has begun a term as master, and has not begun to stop.
    pub(crate) fn has_lease(&self) -> bool {
        self.span.is_some()
    }

    /// Returns whether the tenants of `term` may continue, because they have not been ordered to
    /// stop.
    pub fn may_go_on(&self, term: Term) -> bool {
        self.span.is_some_and(|span| span.term == term)
    }

    /// Handles a tenant's report that all its processes of `term` are dead. The tenant does not
    /// receive the lease again before the next term.
    pub fn gone(&mut self, id: TenantId, term: Term) {
        if let Some(tenant) = self.tenants.get_mut(&id)
            && tenant.acts.is_some_and(|(acts_in, _)| acts_in == term)
        {
            tenant.acts = None;
            tenant.draining = None;
        }
    }

    /// Marks a tenant that has disconnected or does not respond. The caller watches the tenant's
    /// processes, and calls `gone` when they are dead.
    pub fn disconnected(&mut self, id: TenantId) {
        if let Some(tenant) = self.tenants.get_mut(&id) {
            tenant.link = TenantLink::Watched;
        }
    }

    /// Marks a tenant that has disconnected and whose processes are not watched. The tenant is
    /// removed at once unless it is acting.
    pub fn leave(&mut self, id: TenantId) {
        if let Some(tenant) = self.tenants.get_mut(&id) {
            tenant.link = TenantLink::Left;
        }
        self.tenants.retain(|_, tenant| tenant.link != TenantLink::Left || tenant.acts.is_some());
    }

    /// Returns whether the tenant `id` is still registered.
    pub fn contains(&self, id: TenantId) -> bool {
        self.tenants.contains_key(&id)
    }

    /// Returns the kill deadline of the tenant `id`, or `None` if the tenant is not acting.
    pub fn due(&self, id: TenantId, kill_time: Duration) -> Option<KillDeadline> {
        let (term, kill) = self.tenants.get(&id)?.acts?;
        Some(KillDeadline { term, kill, kill_time })
    }
}

impl Tenant {
    /// Returns whether the tenant has left, and its supervisor has had enough time to kill its
    /// processes.
    fn is_surely_dead(&self, now: Moment, kill_time: Duration) -> bool {
        if self.link != TenantLink::Left {
            return false;
        }
        let Some((_, kill)) = self.acts else { return true };
        now.has_surely_reached(kill.after(kill_time))
    }

    /// Lets the tenant act within `span`, and returns the message to send to it. Returns `None` if
    /// the tenant does not receive lease updates.
    fn grant(&mut self, span: LeaseSpan) -> Option<LeaseUpdate> {
        if self.link != TenantLink::Connected {
            return None;
        }
        self.acts = Some((span.term, span.kill));
        Some(LeaseUpdate::Granted(span))
    }
}

/// The phase of mastership, as the hardware watchdog sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MastershipPhase {
    /// No tenant is acting, and no process of an earlier term is alive.
    Idle,
    /// This node has the lease, but may not start the master's programs until the watchdog is
    /// armed.
    Held {
        /// The term of this mastership.
        term: Term,
        /// The time by which all processes of this term must be dead.
        limit: Moment,
    },
    /// This node is acting as master.
    Acting {
        /// The term of this mastership.
        term: Term,
        /// The time by which all processes of this term must be dead.
        limit: Moment,
    },
    /// All tenants were ordered to stop, but are not confirmed dead yet. During a planned stop the
    /// master keeps renewing its lease, and each renewal postpones `limit` (R88).
    Stopping {
        /// The time by which all processes of this term must be dead.
        limit: Moment,
    },
}
