//! What one node knows of the voters and of the master over time. Every node keeps it, so that a
//! new master knows for how long a voter has been silent, and for how long nothing was judged.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::cluster::blackout::Downtime;
use crate::cluster::findings::FindingTimes;
use crate::cluster::services::{ServiceCondition, ServiceSample, TrackedService};

/// A shorter mastership has judged nothing.
const TENURE_MIN: Duration = Duration::from_secs(2);
/// A longer pause between two observations means that this process did not run.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// For how long after its announcement a node that stops may still be heard.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// The cluster at one moment, as the election sees it from one node.
#[derive(Clone, Debug, Default)]
pub struct ClusterSample {
    /// All voters but this node.
    pub voters: Vec<VoterSample>,
    pub master: Option<Name>,
    /// The holder of the lease. It judges and alerts even while it may not act as master.
    pub lease_holder: Option<Name>,
    /// Whether all voters know incidents about nodes; `None` while the release of one is not known.
    pub is_upgraded: Option<bool>,
    /// The same for warnings.
    pub knows_warnings: Option<bool>,
    /// The same for the bound on the last beat (M29).
    pub knows_beat_bounds: Option<bool>,
    /// Whether this node has learned that the cluster goes on without it.
    pub is_removed: bool,
    /// The former masters that may still hold something, and for which no master waits.
    pub holders: Vec<Name>,
    /// The members that run the small build, and so send no alerts.
    pub small: Vec<Name>,
}

#[derive(Clone, Debug)]
pub struct VoterSample {
    pub name: Name,
    pub link: VoterLink,
    /// The time since it was last heard here or by a peer, if it ever was.
    pub silent_for: Option<Duration>,
    /// Whether it is on standby, or the cluster in maintenance.
    pub is_excused: bool,
}

/// How a voter is heard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoterLink {
    Direct,
    ThroughPeer,
    Silent,
}

/// Another voter.
#[derive(Clone, Debug)]
pub struct KnownVoter {
    pub name: Name,
    pub link: VoterLink,
    pub(crate) is_excused: bool,
    pub(crate) last_heard: Option<LocalTime>,
    /// The time of the last sample in which it was silent.
    pub(crate) last_silent: Option<LocalTime>,
    /// When this node first listed it.
    pub(crate) listed: LocalTime,
    announced_stop: Option<LocalTime>,
}

impl KnownVoter {
    pub(crate) fn is_silent(&self) -> bool {
        self.link == VoterLink::Silent
    }

    /// When it last responded, or when it was first listed if it never has.
    pub(crate) fn silent_since(&self) -> LocalTime {
        self.last_heard.unwrap_or(self.listed)
    }

    /// When it stopped cleanly, if it has not been heard since.
    pub(crate) fn stopped(&self) -> Option<LocalTime> {
        let announced = self.announced_stop?;
        if self.last_heard.is_some_and(|heard| heard > announced.after(STOP_WITHIN)) {
            return None;
        }
        Some(announced)
    }
}

/// A time in which one node held the lease.
#[derive(Clone, Debug)]
struct Tenure {
    lease_holder: Name,
    from: LocalTime,
    until: LocalTime,
}

impl Tenure {
    fn counts(&self) -> bool {
        self.until.since(self.from) >= TENURE_MIN
    }
}

/// What keeps a node from acting as master, such as a missing watchdog.
#[derive(Clone, Debug)]
pub struct OwnObstacle {
    pub reason: String,
    pub advice: String,
}

#[derive(Clone, Debug, Default)]
pub struct Roster {
    pub(crate) node: Name,
    /// All voters but this node.
    pub voters: Vec<KnownVoter>,
    pub(crate) master: Option<Name>,
    pub(crate) is_upgraded: Option<bool>,
    pub(crate) knows_warnings: Option<bool>,
    pub(crate) knows_beat_bounds: Option<bool>,
    pub(crate) is_removed: bool,
    pub(crate) holders: Vec<Name>,
    pub(crate) small: Vec<Name>,
    /// For how long this process has run without a lease holder.
    pub(crate) vacant_for: Duration,
    pub(crate) services: Vec<TrackedService>,
    /// The findings of the assessment.
    pub findings: FindingTimes,
    /// The last downtimes of this node and of the reachable voters.
    pub downtimes: Vec<Downtime>,
    /// Whether an operator has asked for maintenance of the whole cluster.
    pub is_in_maintenance: bool,
    /// What the master will do about a service that is down, and when.
    pub next_step: Option<String>,
    /// Why this node would not act as master, and what to do about that.
    pub own_obstacle: Option<OwnObstacle>,
    observed: Option<LocalTime>,
    current: Option<Tenure>,
    /// The last tenure before the current one that was long enough to count.
    previous: Option<Tenure>,
}

impl Roster {
    pub fn new(node: Name) -> Self {
        Self { node, ..Self::default() }
    }

    /// Takes a sample. It expects about one per second.
    pub fn observe(&mut self, sample: ClusterSample, now: LocalTime) {
        self.voters = sample.voters.into_iter().map(|it| self.updated_voter(it, now)).collect();
        self.master = sample.master;
        self.is_upgraded = sample.is_upgraded;
        self.knows_warnings = sample.knows_warnings;
        self.is_removed = sample.is_removed;
        self.knows_beat_bounds = sample.knows_beat_bounds;
        self.holders = sample.holders;
        self.small = sample.small;
        let ended =
            self.current.take_if(|it| Some(&it.lease_holder) != sample.lease_holder.as_ref());
        if let Some(ended) = ended
            && ended.counts()
        {
            self.previous = Some(ended);
        }
        if let Some(lease_holder) = sample.lease_holder {
            let tenure = self.current.get_or_insert(Tenure { lease_holder, from: now, until: now });
            tenure.until = now;
        }
        let passed = self.observed.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        self.vacant_for = match self.lease_held_since() {
            Some(_) => Duration::ZERO,
            None => self.vacant_for + passed.min(PAUSE_MAX),
        };
    }

    /// Combines `sample` with what was known of that voter before.
    fn updated_voter(&self, sample: VoterSample, now: LocalTime) -> KnownVoter {
        let old = self.voter(&sample.name);
        let heard = sample.silent_for.map(|span| now.before(span));
        let is_silent = sample.link == VoterLink::Silent;
        KnownVoter {
            last_silent: if is_silent { Some(now) } else { old.and_then(|old| old.last_silent) },
            last_heard: heard.max(old.and_then(|old| old.last_heard)),
            listed: old.map_or(now, |old| old.listed),
            announced_stop: old.and_then(|old| old.announced_stop),
            name: sample.name,
            link: sample.link,
            is_excused: sample.is_excused,
        }
    }

    /// Takes the states of all services. It expects them at each change.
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

    /// Whether a service is down that no operator has stopped or is working on.
    pub(crate) fn misses_a_service(&self) -> bool {
        self.services.iter().any(|it| matches!(it.sample.condition, ServiceCondition::Down(_)))
    }

    /// Whether `voter` was the last master, and maintenance keeps its services from moving.
    pub(crate) fn has_lost_services_with(&self, voter: &KnownVoter) -> bool {
        self.master.is_none()
            && self.previous.as_ref().is_some_and(|it| it.lease_holder == voter.name)
            && self.services.iter().any(|it| it.sample.condition == ServiceCondition::Maintained)
    }

    /// The daemon of `voter` is about to exit, on request.
    pub fn note_stop(&mut self, voter: &str, now: LocalTime) {
        for known in &mut self.voters {
            if *known.name == *voter {
                known.announced_stop = Some(now);
            }
        }
    }

    /// The voters that this node reaches directly.
    pub fn peers(&self) -> impl Iterator<Item = &Name> {
        self.voters.iter().filter(|it| it.link == VoterLink::Direct).map(|it| &it.name)
    }

    /// Whether that voter is reachable only through a peer.
    pub fn is_behind_peer(&self, name: &str) -> bool {
        self.voter(name).is_some_and(|it| it.link == VoterLink::ThroughPeer)
    }

    /// Whether `name` is another voter that neither this node nor a peer reaches.
    pub(crate) fn is_silent(&self, name: &str) -> bool {
        self.voter(name).is_some_and(KnownVoter::is_silent)
    }

    /// Whether that voter is silent, or has been within `span` before the last sample.
    pub(crate) fn was_silent_within(&self, name: &str, span: Duration) -> bool {
        let last_silent = self.voter(name).and_then(|it| it.last_silent);
        last_silent.zip(self.observed).is_some_and(|(silent, now)| now.since(silent) < span)
    }

    pub(crate) fn voter(&self, name: &str) -> Option<&KnownVoter> {
        self.voters.iter().find(|it| *it.name == *name)
    }

    /// Whether a node holds the lease now, however briefly.
    pub fn has_lease_holder(&self) -> bool {
        self.current.is_some()
    }

    /// Since when the present holder has held the lease, once that is long enough to count.
    pub(crate) fn lease_held_since(&self) -> Option<LocalTime> {
        self.current.as_ref().filter(|it| it.counts()).map(|it| it.from)
    }

    /// Whether this process has seen a lease holder before the present one.
    pub(crate) fn has_previous_holder(&self) -> bool {
        self.previous.is_some()
    }

    /// When this process last knew of a lease holder.
    pub(crate) fn lease_last_held(&self) -> Option<LocalTime> {
        match &self.current {
            Some(current) if current.counts() => Some(current.until),
            Some(_) | None => self.previous.as_ref().map(|previous| previous.until),
        }
    }

    /// For a node that has taken over at `took_over`: when the previous holder ended, if this
    /// process has seen one, and when this one began.
    pub(crate) fn vacancy(&self, took_over: LocalTime) -> (Option<LocalTime>, LocalTime) {
        match self.current.as_ref().filter(|it| it.lease_holder == self.node) {
            Some(own) => (self.previous.as_ref().map(|it| it.until), own.from),
            None => (self.lease_last_held(), took_over),
        }
    }
}
