//! Answers to the probes of load balancers and service managers: yes or no, and why. They need no
//! lock. In doubt the answer is no, and whether this node is master follows from the lease at this
//! moment.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::words::Vocabulary;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::Term;
use quorate_system::clock;

use crate::core::driver::Driver;
use crate::core::snapshot::Snapshot;

/// If the core is late by more than this many heartbeats, it counts as stalled (H57).
const LATE_HEARTBEATS: u32 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeQuestion {
    /// Whether this node acts as master.
    Master,
    /// Whether it follows a master and can serve readers.
    Backup,
    /// Either of them.
    ReadOnly,
    /// Whether a majority is reachable, and its disk works.
    Health,
    /// Whether its loops are running.
    Liveness,
    /// Whether it knows its role.
    Readiness,
}

/// Everything on which an answer depends, at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ProbeSnapshot {
    /// The node after its last step.
    pub snapshot: Arc<Snapshot>,
    /// The term in which it acts at this moment, and for how much longer it may.
    pub acting: Option<(Term, Duration)>,
    /// The time since the last step of its core.
    pub core_age: Duration,
    /// By how much its core is late.
    pub core_late: Duration,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProbeAnswer {
    /// Yes or no.
    pub is_yes: bool,
    pub reason: Cow<'static, str>,
}

impl ProbeSnapshot {
    /// The current state of `driver`'s node. Takes no lock.
    pub(crate) fn of(driver: &Driver) -> Self {
        let snapshot = driver.snapshot();
        let now = clock::now();
        let marks = driver.loop_progress().marks();
        let late_ns = match marks.due_boot_ns {
            0 => 0,
            due => now.boot_ns.saturating_sub(due),
        };
        Self {
            snapshot,
            core_age: driver.loop_progress().age(now.boot_ns),
            core_late: Duration::from_nanos(late_ns),
            // This comes last, and reads the clock last, so that earlier delays do no harm.
            acting: driver.serving(clock::now()),
        }
    }

    /// Whether the core is stalled: then nothing that it published counts.
    pub(crate) fn is_stalled(&self) -> bool {
        self.core_late > self.snapshot.place.heartbeat * LATE_HEARTBEATS
    }

    /// What the node is doing, as in `quorate status`.
    pub(crate) fn role(&self) -> &'static str {
        let role = match (self.acting, self.snapshot.summary.current_role) {
            (Some(_), _) => CurrentRole::Master,
            (None, CurrentRole::Master) => CurrentRole::Stopping,
            (None, role) => role,
        };
        role.word()
    }

    /// The current term; while the node acts, the one in which it acts.
    pub(crate) fn term(&self) -> Term {
        self.acting.map_or(self.snapshot.summary.term, |(term, _)| term)
    }

    pub(crate) fn answer(&self, question: ProbeQuestion) -> ProbeAnswer {
        if self.is_stalled() {
            let late = self.core_late.as_millis();
            return no(format!("the election loop is stalled, {late} ms late"));
        }
        match question {
            ProbeQuestion::Master => self.master_answer(),
            ProbeQuestion::Backup => self.backup_answer(),
            ProbeQuestion::ReadOnly if self.acting.is_some() => self.master_answer(),
            ProbeQuestion::ReadOnly => self.backup_answer(),
            ProbeQuestion::Health if self.snapshot.summary.is_storage_failed => storage_failed(),
            ProbeQuestion::Health if self.snapshot.summary.has_quorum => {
                yes("a majority is reachable")
            }
            ProbeQuestion::Health => no("no majority is reachable"),
            ProbeQuestion::Liveness => yes("the election loop is running"),
            ProbeQuestion::Readiness => self.readiness_answer(),
        }
    }

    fn master_answer(&self) -> ProbeAnswer {
        let summary = &self.snapshot.summary;
        if let Some((term, left)) = self.acting {
            let left = left.as_millis();
            return yes(format!("master in term {}; the lease lasts another {left} ms", term.0));
        }
        match (summary.current_role, &summary.master) {
            (CurrentRole::Master | CurrentRole::Stopping, _) => {
                no("mastership has ended; stopping")
            }
            _ if self.snapshot.place.is_suspended => {
                no("maintenance stops everything that runs as master")
            }
            (CurrentRole::Winner, _) => no("elected, but not acting yet"),
            (CurrentRole::Candidate, _) => no("requesting votes"),
            (CurrentRole::Follower, Some(master)) => no(format!("it follows {master}")),
            (CurrentRole::Follower, None) => no("no master is known"),
        }
    }

    fn backup_answer(&self) -> ProbeAnswer {
        let Snapshot { summary, place, .. } = &*self.snapshot;
        match (self.acting, summary.current_role, &summary.master) {
            (Some(_), _, _) => return no("it is the master"),
            (None, CurrentRole::Follower, Some(_)) => {}
            (None, CurrentRole::Follower | CurrentRole::Candidate, _) => {
                return no("no master is known");
            }
            (None, CurrentRole::Master | CurrentRole::Winner | CurrentRole::Stopping, _) => {
                return no("taking over or giving up mastership");
            }
        }
        match place.role {
            Some(MemberRole::Voter | MemberRole::Observer) => {}
            Some(MemberRole::Witness) => return no("it is a witness, and has no data"),
            None => return no("not listed in cluster.yaml"),
        }
        if summary.is_storage_failed {
            return storage_failed();
        }
        if place.is_standby {
            return no("on standby");
        }
        if !summary.is_healthy {
            return no("unhealthy: see `quorate status`");
        }
        match &summary.master {
            Some(master) => yes(format!("it follows {master}")),
            None => no("no master is known"),
        }
    }

    fn readiness_answer(&self) -> ProbeAnswer {
        let Snapshot { summary, place, .. } = &*self.snapshot;
        match &summary.master {
            _ if summary.is_storage_failed => storage_failed(),
            _ if place.role.is_none() => no("not listed in cluster.yaml"),
            _ if self.acting.is_some() => yes("it is the master"),
            Some(master) => yes(format!("{master} is master")),
            None => no("no master is known"),
        }
    }
}

fn storage_failed() -> ProbeAnswer {
    no("withdrawn, or the storage has failed: see `quorate status`")
}

fn yes(reason: impl Into<Cow<'static, str>>) -> ProbeAnswer {
    ProbeAnswer { is_yes: true, reason: reason.into() }
}

fn no(reason: impl Into<Cow<'static, str>>) -> ProbeAnswer {
    ProbeAnswer { is_yes: false, reason: reason.into() }
}
