//! The programs of `quorate run` that act under this node's mastership, and when the last of them
//! is confirmed dead (R34). Each has a mailbox that holds only the latest message, so nothing here
//! waits for a program.
//!
//! If a holder disconnects without reporting `gone`, its processes are watched until they are dead,
//! provided that they are visible (see [`crate::daemon::workload::reaper`]). Otherwise it counts as
//! alive until its last known kill deadline and the time that killing takes have surely passed. Its
//! supervisor kills by its own clocks, with or without the daemon.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::protocol::timing::Timing;
use crate::protocol::types::{Moment, Term};
use crate::system::poll::Waker;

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
    /// The `backup` hook with all its retries. It begins when such programs have ended, since it
    /// may remove what they use.
    Hooks(Duration),
}

/// The latest message to one holder, and the waker that announces it.
#[derive(Debug)]
pub struct Mailbox {
    newest: Mutex<Option<LeaseUpdate>>,
    waker: Waker,
}

impl Mailbox {
    /// An empty mailbox.
    pub fn new() -> io::Result<Self> {
        Ok(Self { newest: Mutex::new(None), waker: Waker::new()? })
    }

    /// Wakes the reader when there is a message.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }

    /// The latest message, once.
    pub fn take(&self) -> Option<LeaseUpdate> {
        self.lock().take()
    }

    /// As [`Self::take`], but a grant stays unread unless `admits` accepts its term.
    pub fn take_admitted(&self, mut admits: impl FnMut(Term) -> bool) -> Option<LeaseUpdate> {
        self.lock().take_if(|it| !matches!(it, LeaseUpdate::Granted(span) if !admits(span.term)))
    }

    /// Replaces a message that was not read yet. An unread grant that is extended remains a grant.
    fn put(&self, lease_update: LeaseUpdate) {
        let mut newest = self.lock();
        *newest = Some(match (*newest, lease_update) {
            (Some(LeaseUpdate::Granted(old)), LeaseUpdate::Extended(span))
                if old.term == span.term =>
            {
                LeaseUpdate::Granted(span)
            }
            (_, lease_update) => lease_update,
        });
        drop(newest);
        self.waker.wake();
    }

    fn lock(&self) -> MutexGuard<'_, Option<LeaseUpdate>> {
        // A panic aborts the process, so no half-changed state is ever seen.
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What can hold back acting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ActivationGate {
    /// The hardware watchdog, until it is armed.
    Watchdog,
    /// The `fence` hook, until the former master surely does not act.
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
    mailbox: Arc<Mailbox>,
    /// The term in which it may act, and the last kill deadline that it was given.
    acts: Option<(Term, Moment)>,
    link: HolderLink,
    stop_time: Option<StopTime>,
    /// In a planned end: its time from the beginning of that end, and the last message to it.
    draining: Option<(Duration, Option<LeaseUpdate>)>,
}

/// A planned end in which holders get their own time.
#[derive(Clone, Copy, Debug)]
struct Drain {
    began: Moment,
    limit: Option<Moment>,
    /// `timing.stop`.
    stop: Duration,
}

/// The term whose end has to be confirmed.
#[derive(Clone, Copy, Debug)]
struct Stopping {
    term: Term,
    kill: Moment,
    kill_time: Duration,
    drain: Option<Drain>,
}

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
}

impl LeaseHolders {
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
        self.span.filter(|_| self.held_by.contains(&gate)).map(|span| span.term)
    }

    /// Opens `gate` for everything that is held back in `term`. Returns the grant once the last
    /// gate is open.
    pub fn let_act(&mut self, gate: ActivationGate, term: Term) -> Option<LeaseSpan> {
        let span = self.span.filter(|span| self.is_held() && span.term == term)?;
        self.held_by.retain(|one| *one != gate);
        if self.is_held() {
            return None;
        }
        self.grant_all(span);
        Some(span)
    }

    fn grant_all(&mut self, span: LeaseSpan) {
        self.holders.values_mut().for_each(|holder| holder.grant(span));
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
    pub fn join(
        &mut self,
        mailbox: &Arc<Mailbox>,
        now: Moment,
        kill_time: Duration,
    ) -> Option<HolderId> {
        let id = self.add_holder(HolderLink::Connected, mailbox, now, kill_time)?;
        let span = self.span.filter(|_| !self.is_held());
        if let (Some(span), Some(holder)) = (span, self.holders.get_mut(&id)) {
            holder.grant(span);
        }
        Some(id)
    }

    /// Adds a holder that is never granted anything. It only takes a place; none if there is no
    /// room.
    pub fn join_idle(
        &mut self,
        mailbox: &Arc<Mailbox>,
        now: Moment,
        kill_time: Duration,
    ) -> Option<HolderId> {
        self.add_holder(HolderLink::ConnectedIdle, mailbox, now, kill_time)
    }

    fn add_holder(
        &mut self,
        link: HolderLink,
        mailbox: &Arc<Mailbox>,
        now: Moment,
        kill_time: Duration,
    ) -> Option<HolderId> {
        self.remove_dead(now, kill_time);
        if self.holders.len() >= HOLDERS_MAX {
            return None;
        }
        self.joined += 1;
        let id = HolderId(self.joined);
        let (mailbox, acts, stop_time, draining) = (Arc::clone(mailbox), None, None, None);
        self.holders.insert(id, LeaseHolder { mailbox, acts, link, stop_time, draining });
        Some(id)
    }

    /// This node acts from now on, and so may all holders.
    pub fn start(&mut self, span: LeaseSpan) {
        let is_idle = self.holders.values().all(|holder| holder.acts.is_none());
        assert!(is_idle, "holders of an earlier term are gone before the next begins");
        self.span = Some(span);
        self.held_by.clone_from(&self.gates);
        if !self.is_held() {
            self.grant_all(span);
        }
    }

    /// All holders may continue.
    pub fn extend(&mut self, span: LeaseSpan) {
        self.span = Some(span);
        for holder in self.holders.values_mut() {
            if let (Some((term, kill)), HolderLink::Connected) = (&mut holder.acts, holder.link)
                && *term == span.term
            {
                *kill = kill.latest(span.kill);
                holder.mailbox.put(LeaseUpdate::Extended(span));
            }
        }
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
        for holder in self.holders.values().filter(|holder| holder.acts.is_some()) {
            holder.mailbox.put(LeaseUpdate::Stop { term, kill });
        }
    }

    /// Sets how long a holder may take in later planned ends; `timing.stop` if none.
    pub fn set_stop_time(&mut self, id: HolderId, stop_time: Option<StopTime>) {
        if let Some(holder) = self.holders.get_mut(&id) {
            holder.stop_time = stop_time;
        }
    }

    /// The longest time that a holder which acts may take in a planned end, from its beginning.
    pub fn stop_time(&self) -> Duration {
        let of =
            |holder: &LeaseHolder| holder.draining.map_or_else(|| self.needs(holder), |it| it.0);
        self.acting().map(of).max().unwrap_or_default()
    }

    /// The longest time that a program may take to stop, whether it acts or waits for that.
    pub fn longest_grace(&self) -> Duration {
        self.holders.values().filter_map(LeaseHolder::grace).max().unwrap_or_default()
    }

    fn acting(&self) -> impl Iterator<Item = &LeaseHolder> {
        self.holders.values().filter(|holder| holder.acts.is_some())
    }

    /// The time that `holder` would need if a planned end began now.
    fn needs(&self, holder: &LeaseHolder) -> Duration {
        match holder.stop_time {
            None => Duration::ZERO,
            Some(StopTime::Program(grace)) => grace,
            Some(StopTime::Hooks(own)) => own.saturating_add(
                self.acting().filter_map(LeaseHolder::grace).max().unwrap_or_default(),
            ),
        }
    }

    /// All holders have to end, each within its own time, but by `kill` and by `limit`. Called
    /// again whenever `kill` changes.
    pub fn drain(
        &mut self,
        term: Term,
        (kill, limit): (Moment, Option<Moment>),
        timing: &Timing,
        now: Moment,
    ) {
        let stop = timing.stop();
        let drain = self.stopping.and_then(|stopping| stopping.drain);
        if drain.is_none() {
            self.span = None;
            self.held_by.clear();
            let needs: Vec<Duration> = self.holders.values().map(|it| self.needs(it)).collect();
            for (holder, needs) in self.holders.values_mut().zip(needs) {
                holder.draining = holder.acts.map(|_| (needs, None));
            }
        }
        let drain = drain.or(Some(Drain { began: now, limit, stop }));
        self.stopping = Some(Stopping { term, kill, kill_time: timing.kill(), drain });
        self.update_draining();
    }

    /// Tells each holder in a planned end what has changed for it.
    fn update_draining(&mut self) {
        let Some(Stopping { term, kill, drain: Some(drain), .. }) = self.stopping else { return };
        let Drain { began, limit, stop } = drain;
        let kill = limit.map_or(kill, |limit| limit.earliest(kill));
        // After a fault there is no time for one after the other.
        let do_hooks_wait = limit.is_none() && self.slow_programs(stop) > 0;
        for holder in self.holders.values_mut() {
            let (Some((_, last_kill)), Some((needs, told))) =
                (&mut holder.acts, &mut holder.draining)
            else {
                continue;
            };
            let kill = kill.earliest(began.after(stop.max(*needs)));
            let update = match (holder.stop_time, *told) {
                (_, Some(LeaseUpdate::Stop { .. })) => continue,
                _ if *needs <= stop => LeaseUpdate::Stop { term, kill },
                _ if holder.link != HolderLink::Connected => continue,
                (Some(StopTime::Hooks(_)), _) if do_hooks_wait => {
                    LeaseUpdate::Extended(LeaseSpan { term, until: kill.before(stop), kill })
                }
                _ => LeaseUpdate::Drain { term, kill },
            };
            if told.replace(update) != Some(update) {
                *last_kill = last_kill.latest(kill);
                holder.mailbox.put(update);
            }
        }
    }

    /// The number of programs that act, and may take longer than `stop`.
    fn slow_programs(&self, stop: Duration) -> usize {
        self.acting().filter_map(LeaseHolder::grace).filter(|grace| *grace > stop).count()
    }

    /// What a planned end is waiting for, and for how long at most.
    pub fn waits_for(&self) -> Option<StopTime> {
        self.stopping?.drain?;
        let program = self.acting().filter_map(LeaseHolder::grace).max().map(StopTime::Program);
        program.or_else(|| self.acting().find_map(|holder| holder.stop_time))
    }

    /// A holder reports that nothing of it is alive. It gets no grant before the next term.
    pub fn gone(&mut self, id: HolderId, term: Term) {
        if let Some(holder) = self.holders.get_mut(&id)
            && holder.acts.is_some_and(|(acts_in, _)| acts_in == term)
        {
            (holder.acts, holder.draining) = (None, None);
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

    /// The kill deadline of a holder that acts.
    pub fn due(&self, id: HolderId, kill_time: Duration) -> Option<KillDeadline> {
        let (term, kill) = self.holders.get(&id)?.acts?;
        Some(KillDeadline { term, kill, kill_time })
    }

    /// The term in which nothing acts any more, once after `stop`.
    pub fn confirm(&mut self, now: Moment) -> Option<Term> {
        let Stopping { term, kill_time, .. } = self.stopping?;
        self.remove_dead(now, kill_time);
        self.update_draining();
        let is_empty = self.holders.values().all(|holder| holder.acts.is_none());
        is_empty.then(|| {
            self.stopping = None;
            term
        })
    }

    /// Removes holders that left without a report and are surely dead.
    fn remove_dead(&mut self, now: Moment, kill_time: Duration) {
        let is_dead = |kill: Moment| now.has_surely_reached(kill.after(kill_time));
        self.holders.retain(|_, holder| {
            holder.link != HolderLink::Left || holder.acts.is_some_and(|(_, kill)| !is_dead(kill))
        });
    }

    /// When to call `confirm` again if no holder reports anything.
    pub fn next(&self) -> Option<Moment> {
        let kill_time = self.stopping?.kill_time;
        let left = self.holders.values().filter(|holder| holder.link == HolderLink::Left);
        let dead = left.filter_map(|holder| holder.acts.map(|(_, kill)| kill.after(kill_time)));
        dead.min_by_key(|moment| (moment.boot_ns, moment.raw_ns))
    }
}

impl LeaseHolder {
    fn grace(&self) -> Option<Duration> {
        if let Some(StopTime::Program(grace)) = self.stop_time { Some(grace) } else { None }
    }

    fn grant(&mut self, span: LeaseSpan) {
        if self.link == HolderLink::Connected {
            self.acts = Some((span.term, span.kill));
            self.mailbox.put(LeaseUpdate::Granted(span));
        }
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

/// The core at one moment, as the hardware watchdog sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoreState {
    pub task: MastershipPhase,
    /// How long ending and killing take.
    pub stop: Duration,
    /// The longest time from a ping until the device fires that fits into a lease.
    pub reach: Duration,
    /// The latest time at which the core should run, by boot time.
    pub due_boot_ns: Option<u64>,
}
