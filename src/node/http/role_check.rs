//! Answers the probes of load balancers and service managers with yes or no, and a reason.
//!
//! No answer needs the driver's lock. If the state is uncertain, the answer is no. Whether this
//! node is master is decided from its lease at the time of the request.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::membership::MemberRole;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_wire::words::Vocabulary;

use crate::core::driver::Driver;
use crate::core::snapshot::Snapshot;

/// The election loop counts as stalled if it is late by more than this many heartbeat intervals
/// (H57).
const LATE_HEARTBEATS: u32 = 2;

/// The question that a probe asks about this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeQuestion {
    /// Whether this node acts as master.
    Master,
    /// Whether this node follows a master and can serve read requests.
    Backup,
    /// Whether this node can serve read requests, as either master or backup.
    ReadOnly,
    /// Whether a majority of the voters is reachable, and this node's storage works.
    Health,
    /// Whether the election loop is running.
    Liveness,
    /// Whether this node is a member and knows which node is master.
    Readiness,
}

/// The state of this node at one moment, from which all probes can be answered.
#[derive(Clone, Debug)]
pub(crate) struct ProbeSnapshot {
    /// The node's state after the last step of the election loop.
    pub snapshot: Arc<Snapshot>,
    /// The term in which this node acts as master, and the remaining time of its lease. `None` if
    /// it is not acting.
    pub acting: Option<(Term, Duration)>,
    /// The time since the last step of the election loop.
    pub core_age: Duration,
    /// How far the election loop is behind its deadline.
    pub core_late: Duration,
}

/// The answer to a probe, with a reason that a person can read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProbeAnswer {
    pub is_yes: bool,
    pub reason: Cow<'static, str>,
}

impl ProbeSnapshot {
    /// Captures the current state of the node, without taking the driver's lock.
    pub(crate) fn of(driver: &Driver) -> Self {
        let snapshot = driver.snapshot();
        let now = clock::now();
        let marks = driver.loop_progress().marks();
        let late_ns = match marks.due_boot_ns {
            // Zero means that the election loop has no deadline, so it is not late.
            0 => 0,
            due => now.boot_ns.saturating_sub(due),
        };

        Self {
            snapshot,
            core_age: driver.loop_progress().age(now.boot_ns),
            core_late: Duration::from_nanos(late_ns),
            // Check the lease last, against a fresh reading of the clock. This thread may have been
            // delayed since it read `now`, and the lease may have expired in the meantime.
            acting: driver.serving(clock::now()),
        }
    }

    /// Returns whether the election loop is stalled. If so, the snapshot is outdated and must not
    /// be trusted.
    pub(crate) fn is_stalled(&self) -> bool {
        self.core_late > self.snapshot.place.heartbeat * LATE_HEARTBEATS
    }

    /// Returns the name of the node's current role, as `quorate status` shows it.
    pub(crate) fn role(&self) -> &'static str {
        let role = match (self.acting, self.snapshot.summary.current_role) {
            (Some(_), _) => CurrentRole::Master,
            // The snapshot is outdated: the lease has ended since it was taken.
            (None, CurrentRole::Master) => CurrentRole::Stopping,
            (None, role) => role,
        };
        role.word()
    }

    /// Returns the term in which this node acts as master, or otherwise the latest term that it
    /// knows.
    pub(crate) fn term(&self) -> Term {
        self.acting.map_or(self.snapshot.summary.term, |(term, _)| term)
    }

    /// Answers `question`. While the election loop is stalled, every answer is no.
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

        if self.acting.is_some() {
            return no("it is the master");
        }

        let master = match (summary.current_role, &summary.master) {
            (CurrentRole::Follower, Some(master)) => master,
            (CurrentRole::Follower | CurrentRole::Candidate, _) => return no("no master is known"),
            (CurrentRole::Master | CurrentRole::Winner | CurrentRole::Stopping, _) => {
                return no("taking over or giving up mastership");
            }
        };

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

        yes(format!("it follows {master}"))
    }

    fn readiness_answer(&self) -> ProbeAnswer {
        let Snapshot { summary, place, .. } = &*self.snapshot;
        if summary.is_storage_failed {
            return storage_failed();
        }
        if place.role.is_none() {
            return no("not listed in cluster.yaml");
        }
        if self.acting.is_some() {
            return yes("it is the master");
        }

        match &summary.master {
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
