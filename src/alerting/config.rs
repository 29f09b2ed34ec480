//! The part of cluster.yaml on which decisions depend. How a target is probed and how a contact is
//! reached is in `settings`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::checks::beats::BeatPolicy;
use crate::record::identity::{ByEntry, Definition};

/// Most checks in a document.
pub const CHECKS_MAX: usize = 1000;
/// Most contacts in a document.
pub const CONTACTS_MAX: usize = 32;
/// Longest name of a check or contact, in bytes.
pub const NAME_BYTES_MAX: usize = 100;

/// All checks and contacts, by name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MonitorConfig {
    pub checks: BTreeMap<Name, CheckPolicy>,
    pub contacts: BTreeMap<Name, ContactPolicy>,
    /// What identifies each of them when it is renamed (M16).
    pub definitions: ByEntry<Definition>,
    pub watch: WatchPolicy,
    /// The check that stands for the nodes' own connection (M28).
    pub uplink: Option<Name>,
}

impl MonitorConfig {
    /// Whether there is anything to judge and record.
    pub fn keeps_record(&self) -> bool {
        !self.checks.is_empty() || self.watch.covers_cluster()
    }

    /// Takes the `small` nodes, which cannot probe, out of every check. Otherwise one node beside
    /// two small ones would never be enough for an outage (M26). A check that only has such nodes
    /// keeps them, and is reported as one that no node can judge.
    pub fn exclude(&mut self, small: &[Name]) {
        for check in self.checks.values_mut() {
            let others: Vec<_> = check.nodes.iter().filter(|it| !small.contains(it)).collect();
            if !others.is_empty() && others.len() < check.nodes.len() {
                check.nodes = others.into_iter().cloned().collect();
            }
        }
    }

    /// The names of the checks in `group`.
    pub fn checks_in<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a Name> {
        let own = self.checks.iter().filter(move |(_, it)| it.group.as_deref() == Some(group));
        own.map(|(name, _)| name)
    }

    /// The contact of that name, unless it is paused.
    pub(crate) fn active_contact(&self, name: &Name) -> Option<&ContactPolicy> {
        self.contacts.get(name).filter(|contact| !contact.is_paused)
    }

    /// Whether `name` is a check or a voter, which a silence may cover.
    pub(crate) fn can_silence(&self, name: &Name) -> bool {
        self.checks.contains_key(name) || self.watch.voters.contains(name)
    }
}

/// What the monitor reports about itself, and after how long (M8-M11). `None` turns a report off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchPolicy {
    /// The voters and witnesses.
    pub voters: Vec<Name>,
    /// The contacts for nodes, failovers and the quorum.
    pub notify: Vec<Name>,
    /// How long a voter may be silent.
    pub nodes: Option<Duration>,
    /// How long a voter may be without a quorum.
    pub quorum: Option<Duration>,
    /// Replaces shorter delays after a clean stop, and while a machine has just booted.
    pub reboot: Duration,
    /// For how many of its intervals a check may have no verdict.
    pub checks: Option<u32>,
    pub reports_failovers: bool,
}

impl WatchPolicy {
    pub const OFF: Self = Self {
        voters: Vec::new(),
        notify: Vec::new(),
        nodes: None,
        quorum: None,
        reboot: Duration::from_secs(600),
        checks: None,
        reports_failovers: false,
    };

    /// The default settings.
    pub fn new(notify: Vec<Name>) -> Self {
        let delay = Some(Duration::from_secs(30));
        Self { notify, nodes: delay, quorum: delay, checks: Some(3), ..Self::OFF }
    }

    /// Whether anything is reported about nodes, failovers or the quorum.
    pub fn covers_cluster(&self) -> bool {
        !self.notify.is_empty()
            && (self.nodes.is_some() || self.quorum.is_some() || self.reports_failovers)
    }
}

impl Default for WatchPolicy {
    fn default() -> Self {
        Self::OFF
    }
}

/// How the state of a check is found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CheckMode {
    /// Its nodes probe one target, and their majority decides.
    Majority,
    /// Each of its nodes probes for itself, and has incidents of its own (`on: each`).
    EachNode,
    /// Nothing is probed. It is down if no beat has arrived for this long, grace included; with a
    /// schedule, this long after its time.
    Beat(Duration),
}

/// How urgent an incident is, in the four levels of PagerDuty, the lowest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    Info,
    Warning,
    Error,
    #[default]
    #[serde(other)]
    Critical,
}

impl Severity {
    /// Its name in all output.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }
}

/// When a check is probed, when it is down, and who is told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckPolicy {
    /// How its state is found.
    pub mode: CheckMode,
    /// The members that probe it, in the order of their names (M1). None for a beat.
    pub nodes: Arc<[Name]>,
    /// The interval between the probes of one node; for a beat, its period or the shortest interval
    /// of its schedule.
    pub every: Duration,
    /// The time limit of a probe.
    pub timeout: Duration,
    /// The pause before a probe that is to confirm a change.
    pub confirm: Duration,
    /// The consecutive failures after which a node reports it down; at least 1.
    pub fails: u32,
    /// The consecutive successes after which a node reports it up again; at least 1.
    pub rises: u32,
    /// The checks that it depends on, directly or through others. Never itself.
    pub needs: Vec<Name>,
    /// Whether there is an uplink, and its target may be behind that (M28).
    pub may_need_uplink: bool,
    /// A hash of the target that its nodes share; none if a success does not show that a node
    /// reaches such a target (M27).
    pub target: Option<u32>,
    /// Its contacts, defaults included.
    pub notify: Vec<Name>,
    /// Whether a failure at any node is an incident (M4).
    pub alerts_if_partly: bool,
    /// What else is expected of a beat.
    pub beat: BeatPolicy,
    /// Whether it is neither probed nor judged.
    pub is_paused: bool,
    /// The severity of its outages.
    pub severity: Severity,
    /// The group by which a silence may name it.
    pub group: Option<Name>,
}

impl CheckPolicy {
    /// A check with the default settings.
    pub fn new(nodes: Arc<[Name]>) -> Self {
        Self {
            mode: CheckMode::Majority,
            nodes,
            every: Duration::from_secs(30),
            timeout: Duration::from_secs(10),
            confirm: Duration::from_secs(2),
            fails: 2,
            rises: 1,
            needs: Vec::new(),
            may_need_uplink: false,
            target: Some(0),
            notify: Vec::new(),
            alerts_if_partly: false,
            beat: BeatPolicy::default(),
            is_paused: false,
            severity: Severity::Critical,
            group: None,
        }
    }

    /// The checks whose outage would explain its failure: those that it needs, and the `uplink`.
    pub fn dependencies<'a>(&'a self, uplink: Option<&'a Name>) -> impl Iterator<Item = &'a Name> {
        let uplink = if self.may_need_uplink { uplink } else { None };
        self.needs.iter().chain(uplink)
    }

    /// How long after the start of its probe an observation counts: two intervals, and the time
    /// that this probe and the confirmation of the next one may take (M3).
    pub fn validity(&self) -> Duration {
        self.every * 2 + self.confirmation_time()
    }

    /// The longest time in which a node that probes at once confirms a change.
    pub fn confirmation_time(&self) -> Duration {
        (self.timeout + self.confirm) * (self.fails.max(self.rises) + 1)
    }
}

/// When a contact gets which messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactPolicy {
    /// It is told of an incident only once that has lasted this long (N5).
    pub after: Duration,
    /// The interval of reminders, if it gets any (N5).
    pub repeat: Option<Duration>,
    /// For a contact that people read: how long notices are collected for one message (N4). `None`
    /// for a program, which gets each notice at once and by itself.
    pub combine: Option<Duration>,
    /// Whether it is told that an incident is over.
    pub wants_recovery: bool,
    /// Whether its receiver keeps an alert open until it is told of the end (N5).
    pub keeps_alerts: bool,
    /// Whether it is told that an incident was acknowledged (N5).
    pub wants_acknowledgement: bool,
    /// Whether it is told that another contact fails (N3). `None`: only if no contact that wants
    /// this works.
    pub wants_failing_contacts: Option<bool>,
    /// The contact that gets what cannot be delivered to this one (N3).
    pub otherwise: Option<Name>,
    /// Whether it gets nothing.
    pub is_paused: bool,
}

impl Default for ContactPolicy {
    fn default() -> Self {
        Self {
            after: Duration::ZERO,
            repeat: None,
            combine: Some(Duration::from_secs(10)),
            wants_recovery: true,
            keeps_alerts: false,
            wants_acknowledgement: false,
            wants_failing_contacts: None,
            otherwise: None,
            is_paused: false,
        }
    }
}
