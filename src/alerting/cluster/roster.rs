//! The roster: one node's view of the voters, the master and the services over time.
//!
//! Every node keeps a roster. A new master therefore knows how long a voter has been unreachable,
//! and how long there was no master to evaluate the checks.
//!
//! Three similar terms differ:
//!
//! - The *lease owner* evaluates checks and sends alerts, even if it may not run services.
//! - `master` may be `None` although there is a lease owner, if that node cannot run services.
//! - `holders` are former masters that may still hold resources. They have no lease.

use std::time::Duration;

use quorate_protocol::outlook::KnownLoss;
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::cluster::blackout::Downtime;
use crate::cluster::findings::FindingTimes;
use crate::cluster::services::{ServiceCondition, ServiceSample, TrackedService};

/// A node counts as a master only once it has held the lease for this long. A node that loses the
/// lease sooner has had no time to evaluate any checks.
const TENURE_MIN: Duration = Duration::from_secs(2);
/// The time without a master is added up from sample to sample. Each step counts as at most this
/// long, because a longer gap between samples means that this process was paused.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A lease owner that a disk has kept from committing for this long counts as none (M10).
const UNWRITABLE_MAX: Duration = Duration::from_secs(10);
/// How long a node may keep responding after it has announced that it is stopping.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// A snapshot of the cluster, as seen by the election protocol on this node.
#[derive(Clone, Debug, Default)]
pub struct ClusterSample {
    /// All voters except this node.
    pub voters: Vec<VoterSample>,
    pub master: Option<Name>,
    /// The node that holds the master lease. It evaluates checks and sends alerts even while it is
    /// not allowed to run services.
    pub lease_owner: Option<Name>,
    /// A voter that cannot write to its disk, if `lease_owner` can therefore commit no alert.
    pub unwritable_voter: Option<Name>,
    /// If this node is the master, the data that it is known to have lacked at its start.
    pub loss: Option<KnownLoss>,
    /// Whether this node has learned that it was removed from the cluster.
    pub is_removed: bool,
    /// The former masters that have not cleaned up, and may therefore still hold resources such as
    /// an address. None is listed while the new master waits for its `fence` hook.
    pub holders: Vec<Name>,
    /// The former masters for whose cleanup the new master waits, and meanwhile starts nothing.
    pub awaited: Vec<Name>,
    /// The members that run the small build of quorate, which cannot send alerts.
    pub small: Vec<Name>,
}

#[derive(Clone, Debug)]
pub struct VoterSample {
    pub name: Name,
    pub link: VoterLink,
    /// The time since this node or a peer last received a message from the voter. `None` if neither
    /// ever has.
    pub silent_for: Option<Duration>,
    /// Whether the voter may be absent, because it is on standby or the cluster is in maintenance.
    pub is_excused: bool,
    /// Whether this node refuses the voter because of its release.
    pub is_incompatible: bool,
}

/// Whether a voter is reachable from this node, and by which route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoterLink {
    Direct,
    ThroughPeer,
    Silent,
}

/// What this node knows about another voter.
#[derive(Clone, Debug)]
pub struct KnownVoter {
    pub name: Name,
    pub link: VoterLink,
    pub(crate) is_excused: bool,
    pub(crate) is_incompatible: bool,
    /// When this node or a peer last received a message from the voter.
    pub(crate) last_heard: Option<LocalTime>,
    /// The time of the last sample in which the voter was unreachable.
    pub(crate) last_silent: Option<LocalTime>,
    /// When the voter first appeared in this node's samples.
    pub(crate) listed: LocalTime,
    /// When the voter last announced that its daemon is stopping.
    announced_stop: Option<LocalTime>,
}

impl KnownVoter {
    pub(crate) fn is_silent(&self) -> bool {
        self.link == VoterLink::Silent
    }

    /// Returns when the voter last responded. If it never has, returns when it was first listed.
    pub(crate) fn silent_since(&self) -> LocalTime {
        self.last_heard.unwrap_or(self.listed)
    }

    /// Returns when the voter announced a clean shutdown. Returns `None` if it has not announced
    /// one, or has been running again since.
    pub(crate) fn stopped(&self) -> Option<LocalTime> {
        let announced = self.announced_stop?;
        if self.last_heard.is_some_and(|heard| heard > announced.after(STOP_WITHIN)) {
            return None;
        }
        Some(announced)
    }
}

/// A period in which one node held the master lease.
#[derive(Clone, Debug)]
struct Tenure {
    lease_owner: Name,
    from: LocalTime,
    until: LocalTime,
}

impl Tenure {
    /// Returns whether the lease was held for long enough to evaluate any checks.
    fn is_long_enough(&self) -> bool {
        self.until.since(self.from) >= TENURE_MIN
    }
}

/// A problem that prevents this node from running services as master, such as a missing watchdog.
#[derive(Clone, Debug)]
pub struct OwnObstacle {
    pub reason: String,
    pub advice: String,
}

/// One node's view of the cluster over time. The fields that are copied from the latest sample are
/// described in `ClusterSample`.
#[derive(Clone, Debug, Default)]
pub struct Roster {
    pub(crate) node: Name,
    /// All voters except this node.
    pub voters: Vec<KnownVoter>,
    pub(crate) master: Option<Name>,
    pub(crate) loss: Option<KnownLoss>,
    pub(crate) is_removed: bool,
    pub(crate) holders: Vec<Name>,
    pub(crate) awaited: Vec<Name>,
    pub(crate) small: Vec<Name>,
    /// How long there has been no lease owner, counting only the time in which this process was
    /// running.
    pub(crate) vacant_for: Duration,
    pub(crate) services: Vec<TrackedService>,
    /// The problems that the cluster's self-assessment has found, and how long each has lasted.
    pub findings: FindingTimes,
    /// The most recent daemon downtime of this node and of each reachable voter.
    pub downtimes: Vec<Downtime>,
    /// Whether an operator has asked for maintenance of the whole cluster.
    pub is_in_maintenance: bool,
    /// A text that tells operators what the master will do next about a service that is down, and
    /// when.
    pub next_step: Option<String>,
    /// The reason why this node could not run services as master, with advice on how to fix it.
    pub own_obstacle: Option<OwnObstacle>,
    /// Since when a disk has kept the lease owner from committing.
    unwritable_since: Option<LocalTime>,
    /// The voter because of whose disk the lease owner counts as none.
    pub(crate) unwritable_voter: Option<Name>,
    /// The time of the last sample.
    observed: Option<LocalTime>,
    /// Which node holds the master lease, and since when. `None` if no node holds it.
    current: Option<Tenure>,
    /// The last tenure before the current one that lasted at least `TENURE_MIN`.
    previous: Option<Tenure>,
}

impl Roster {
    pub fn new(node: Name) -> Self {
        Self { node, ..Self::default() }
    }

    /// Updates the roster from a sample. Must be called about once per second.
    pub fn observe(&mut self, mut sample: ClusterSample, now: LocalTime) {
        self.voters = sample.voters.into_iter().map(|it| self.updated_voter(it, now)).collect();
        self.master = sample.master;
        self.loss = sample.loss;
        self.is_removed = sample.is_removed;
        self.holders = sample.holders;
        self.awaited = sample.awaited;
        self.small = sample.small;

        self.unwritable_since =
            sample.unwritable_voter.is_some().then(|| self.unwritable_since.unwrap_or(now));
        let has_lasted = self.unwritable_since.is_some_and(|at| now.since(at) >= UNWRITABLE_MAX);
        self.unwritable_voter = sample.unwritable_voter.filter(|_| has_lasted);
        sample.lease_owner.take_if(|_| has_lasted);

        // If the lease owner has changed, end the previous owner's period. Then start or extend the
        // period of the current owner.
        let ended = self.current.take_if(|it| Some(&it.lease_owner) != sample.lease_owner.as_ref());
        if let Some(ended) = ended
            && ended.is_long_enough()
        {
            self.previous = Some(ended);
        }
        if let Some(lease_owner) = sample.lease_owner {
            let tenure = self.current.get_or_insert(Tenure { lease_owner, from: now, until: now });
            tenure.until = now;
        }

        // Add up the time without a master. Reset the total only once a node has held the lease for
        // `TENURE_MIN`.
        let passed = self.observed.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        self.vacant_for = match self.lease_held_since() {
            Some(_) => Duration::ZERO,
            None => self.vacant_for + passed.min(PAUSE_MAX),
        };
    }

    /// Merges `sample` with the previous state of the same voter.
    fn updated_voter(&self, sample: VoterSample, now: LocalTime) -> KnownVoter {
        let old = self.voter(&sample.name);
        let heard = sample.silent_for.map(|span| now.before(span));
        let is_silent = sample.link == VoterLink::Silent;

        KnownVoter {
            last_silent: if is_silent { Some(now) } else { old.and_then(|old| old.last_silent) },
            // `None` is less than any time, so `max` keeps the latest known time.
            last_heard: heard.max(old.and_then(|old| old.last_heard)),
            listed: old.map_or(now, |old| old.listed),
            announced_stop: old.and_then(|old| old.announced_stop),
            name: sample.name,
            link: sample.link,
            is_excused: sample.is_excused,
            is_incompatible: sample.is_incompatible,
        }
    }

    /// Updates the states of all services. Must be called whenever one of them changes.
    pub fn observe_services(&mut self, samples: Vec<ServiceSample>, now: LocalTime) {
        self.findings.note_failures(&samples, now);

        let mut services = Vec::new();
        for new in samples {
            services.push(match self.service(&new.name) {
                Some(old) => old.followed_by(new, now),
                None => TrackedService::new(new, now),
            });
        }
        self.services = services;
    }

    pub(crate) fn service(&self, name: &str) -> Option<&TrackedService> {
        self.services.iter().find(|service| *service.sample.name == *name)
    }

    pub(crate) fn has_service(&self, name: &Name) -> bool {
        self.service(name).is_some()
    }

    /// Returns whether any service is down, other than by an operator's request or during
    /// maintenance.
    pub(crate) fn misses_a_service(&self) -> bool {
        self.services.iter().any(|it| matches!(it.sample.condition, ServiceCondition::Down(_)))
    }

    /// Returns whether `voter` was the last master, and its services are down because maintenance
    /// mode prevents a failover.
    pub(crate) fn has_lost_services_with(&self, voter: &KnownVoter) -> bool {
        self.master.is_none()
            && self.previous.as_ref().is_some_and(|it| it.lease_owner == voter.name)
            && self.services.iter().any(|it| it.sample.condition == ServiceCondition::Maintained)
    }

    /// Records that the daemon on `voter` has announced a clean stop.
    pub fn note_stop(&mut self, voter: &str, now: LocalTime) {
        for known in &mut self.voters {
            if *known.name == *voter {
                known.announced_stop = Some(now);
            }
        }
    }

    /// Returns the voters that this node reaches directly.
    pub fn peers(&self) -> impl Iterator<Item = &Name> {
        self.voters.iter().filter(|it| it.link == VoterLink::Direct).map(|it| &it.name)
    }

    /// Returns whether the voter `name` is reachable only through a peer.
    pub fn is_behind_peer(&self, name: &str) -> bool {
        self.voter(name).is_some_and(|it| it.link == VoterLink::ThroughPeer)
    }

    /// Returns whether `name` is another voter that neither this node nor any peer can reach.
    pub(crate) fn is_silent(&self, name: &str) -> bool {
        self.voter(name).is_some_and(KnownVoter::is_silent)
    }

    /// Returns whether the voter `name` was unreachable in the last sample, or within `span` before
    /// it.
    pub(crate) fn was_silent_within(&self, name: &str, span: Duration) -> bool {
        let Some(last_sample) = self.observed else { return false };
        let last_silent = self.voter(name).and_then(|it| it.last_silent);
        last_silent.is_some_and(|silent| last_sample.since(silent) < span)
    }

    pub(crate) fn voter(&self, name: &str) -> Option<&KnownVoter> {
        self.voters.iter().find(|it| *it.name == *name)
    }

    /// Returns whether any node currently holds the lease, even if it has only just acquired it.
    pub fn has_lease_owner(&self) -> bool {
        self.current.is_some()
    }

    /// Returns when the current owner acquired the lease, or `None` until it has held the lease for
    /// `TENURE_MIN`.
    pub(crate) fn lease_held_since(&self) -> Option<LocalTime> {
        self.current.as_ref().filter(|it| it.is_long_enough()).map(|it| it.from)
    }

    /// Returns whether this process has seen a lease owner before the current one.
    pub(crate) fn has_previous_owner(&self) -> bool {
        self.previous.is_some()
    }

    /// Returns the last time at which this process knew of a lease owner. A tenure that is shorter
    /// than `TENURE_MIN` does not count.
    pub(crate) fn lease_last_held(&self) -> Option<LocalTime> {
        match &self.current {
            Some(current) if current.is_long_enough() => Some(current.until),
            Some(_) | None => self.previous.as_ref().map(|previous| previous.until),
        }
    }

    /// Returns the start and the end of the period without a master that preceded this node's
    /// takeover at `took_over`. The start is `None` if this process has seen no previous lease
    /// owner.
    pub(crate) fn vacancy(&self, took_over: LocalTime) -> (Option<LocalTime>, LocalTime) {
        match self.current.as_ref().filter(|it| it.lease_owner == self.node) {
            Some(own) => (self.previous.as_ref().map(|it| it.until), own.from),
            // No sample has shown this node as the lease owner yet.
            None => (self.lease_last_held(), took_over),
        }
    }
}
