//! The monitoring settings from cluster.yaml that determine verdicts and alerts. The settings for
//! how to probe a target or reach a contact are in the monitor's `settings` module.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::checks::beats::BeatPolicy;
use crate::record::identity::{ByEntry, Definition};

/// The maximum number of checks in cluster.yaml.
pub const CHECKS_MAX: usize = 1000;
/// The maximum number of contacts in cluster.yaml.
pub const CONTACTS_MAX: usize = 32;
/// The maximum length of the name of a check or contact, in bytes.
pub const NAME_BYTES_MAX: usize = 100;

/// All checks and contacts, by name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MonitorConfig {
    pub checks: BTreeMap<Name, CheckPolicy>,
    pub contacts: BTreeMap<Name, ContactPolicy>,
    /// The data by which each check and contact is recognized after a rename (M16).
    pub definitions: ByEntry<Definition>,
    pub watch: WatchPolicy,
    /// The check that represents the nodes' own network connection (M28).
    pub uplink: Option<Name>,
    /// The public pages, by name. The main page is missing while it has no checks.
    pub pages: BTreeMap<Name, PageScope>,
}

/// The name of the main public page in `MonitorConfig::pages`. No page of a group can have it.
pub const MAIN_PAGE: &str = "";

/// What a public page shows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PageScope {
    /// The fingerprints of the page's groups, by which it is recognized after a rename (M36).
    pub groups: BTreeSet<u32>,
    pub checks: BTreeSet<Name>,
}

impl MonitorConfig {
    /// Returns whether anything is monitored, so that the master has to keep a record.
    pub fn keeps_record(&self) -> bool {
        !self.checks.is_empty() || self.watch.covers_cluster()
    }

    /// Removes the nodes in `small` from every check. These nodes run the small build, which cannot
    /// probe.
    ///
    /// If they stayed, a check with one full node and two small nodes could never get enough votes
    /// for an outage (M26). A check that has only small nodes keeps them, and is reported as having
    /// no verdict.
    pub fn exclude(&mut self, small: &[Name]) {
        for check in self.checks.values_mut() {
            let others: Vec<_> = check.nodes.iter().filter(|it| !small.contains(it)).collect();
            if !others.is_empty() && others.len() < check.nodes.len() {
                check.nodes = others.into_iter().cloned().collect();
            }
        }
    }

    /// Returns the names of the checks in `group`.
    pub fn checks_in<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a Name> {
        let in_group = self.checks.iter().filter(move |(_, it)| it.group.as_deref() == Some(group));
        in_group.map(|(name, _)| name)
    }

    /// Returns the contact `name`, unless it is paused.
    pub(crate) fn active_contact(&self, name: &Name) -> Option<&ContactPolicy> {
        self.contacts.get(name).filter(|contact| !contact.is_paused)
    }

    /// Returns whether `name` is a check or a voter, and can therefore be silenced.
    pub(crate) fn can_silence(&self, name: &Name) -> bool {
        self.checks.contains_key(name) || self.watch.voters.contains(name)
    }
}

/// The settings for alerts about the cluster and its monitoring (M8, M10, M11). A value of `None`
/// disables the corresponding alert.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchPolicy {
    /// The voters and witnesses.
    pub voters: Vec<Name>,
    /// The contacts that receive the alerts about nodes, failovers and the quorum.
    pub notify: Vec<Name>,
    /// How long a voter may be unreachable before an incident is opened.
    pub nodes: Option<Duration>,
    /// How long a voter may be without a quorum before it sends an alert.
    pub quorum: Option<Duration>,
    /// How long an alert about a lost voter or quorum is delayed to allow for a reboot. This
    /// applies after a voter has stopped cleanly, and just after this machine has booted. If the
    /// normal delay (`nodes` or `quorum`) is longer, that delay is used instead.
    pub reboot: Duration,
    /// The number of intervals for which a check's state may be unknown before an incident is
    /// opened.
    pub checks: Option<u32>,
    /// Whether a change of master is reported.
    pub reports_failovers: bool,
}

impl WatchPolicy {
    pub const OFF: Self = Self {
        voters: Vec::new(),
        notify: Vec::new(),
        nodes: None,
        quorum: None,
        reboot: Duration::from_mins(10),
        checks: None,
        reports_failovers: false,
    };

    /// Returns the default settings, with alerts going to the contacts in `notify`. A lost voter or
    /// quorum is reported after 30 s, and a check without results after 3 probe intervals.
    pub fn new(notify: Vec<Name>) -> Self {
        let delay = Some(Duration::from_secs(30));
        Self { notify, nodes: delay, quorum: delay, checks: Some(3), ..Self::OFF }
    }

    /// Returns whether any alerts about nodes, failovers or the quorum are enabled.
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

/// How the state of a check is determined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CheckMode {
    /// All nodes of the check probe the same target, and the majority decides.
    Majority,
    /// Each node of the check probes independently, and has its own incidents (`on: each`).
    EachNode,
    /// Nothing is probed. Instead, a job sends signs of life (beats), and the check is down if none
    /// arrives for the given duration.
    /// - Without a schedule, the duration is the job's period plus the grace period.
    /// - With a schedule, it is only the grace period, and counts from the scheduled time.
    Beat(Duration),
}

/// Where the target of a check is, as seen from the nodes that probe it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TargetPlace {
    /// Each node probes its own machine, so no node can contradict another (M33).
    OwnMachine,
    /// The target is in the local network, or its place is unknown.
    Nearby,
    /// The target is a host on the internet. The number is a hash of its name or address (M35).
    Site(u32),
    /// The probe looks up a name on the internet. It needs the nodes' connection, but its success
    /// does not prove that this connection works, because a cache may have answered (M35).
    Lookup,
}

/// The urgency of an incident. These are PagerDuty's four levels, in ascending order.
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
    /// Returns the name of this severity, as it appears in all output.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }
}

/// The settings of a check: when it is probed, when it counts as down, and who is alerted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckPolicy {
    pub mode: CheckMode,
    /// The members that probe the target, sorted by name (M1). Empty for a beat check.
    pub nodes: Arc<[Name]>,
    /// The interval between the probes of one node. For a beat check, this is the job's period, or
    /// the shortest interval of its schedule.
    pub every: Duration,
    /// The time limit of a probe.
    pub timeout: Duration,
    /// The delay before a probe is repeated to confirm a changed result.
    pub confirm: Duration,
    /// The number of consecutive failures after which a node reports the target down. At least 1.
    pub fails: u32,
    /// The number of consecutive successes, at least 1, after which a node reports the target up
    /// again.
    pub rises: u32,
    /// The direct and indirect dependencies of this check. The list never contains the check
    /// itself.
    pub needs: Vec<Name>,
    /// Whether an uplink check is configured, and reaching this check's target may depend on that
    /// uplink (M28).
    pub may_need_uplink: bool,
    /// A hash of the target that all nodes of this check probe. It is used to track which nodes
    /// have ever reached the target (M27).
    ///
    /// `None` if a successful probe does not mean that a shared target was reached. Examples are a
    /// check of the local machine, and an inverted check, which succeeds when its probe fails.
    pub target: Option<u32>,
    pub place: TargetPlace,
    /// The contacts to alert, including any default contacts.
    pub notify: Vec<Name>,
    /// Whether a failure on a single node is enough to open an incident (M4, M33).
    pub alerts_if_partly: bool,
    /// Further settings that apply only to beat checks.
    pub beat: BeatPolicy,
    /// Whether the check is paused, so that it is neither probed nor evaluated.
    pub is_paused: bool,
    /// The severity of this check's outages.
    pub severity: Severity,
    /// The group that this check belongs to. A whole group can be silenced at once.
    pub group: Option<Name>,
}

impl CheckPolicy {
    /// Returns a check with the default settings.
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
            place: TargetPlace::Nearby,
            notify: Vec::new(),
            alerts_if_partly: false,
            beat: BeatPolicy::default(),
            is_paused: false,
            severity: Severity::Critical,
            group: None,
        }
    }

    /// Returns the checks whose outage would explain a failure of this check: those in `needs`, and
    /// `uplink` if the target may be behind it.
    pub fn dependencies<'a>(&'a self, uplink: Option<&'a Name>) -> impl Iterator<Item = &'a Name> {
        let uplink = if self.may_need_uplink { uplink } else { None };
        self.needs.iter().chain(uplink)
    }

    /// Returns how long a probe result stays valid, counted from the start of the probe. This is
    /// two intervals, plus the time needed to finish the probe and to confirm the next result (M3).
    pub fn validity(&self) -> Duration {
        self.every * 2 + self.confirmation_time()
    }

    /// Returns the maximum time from the start of a probe until the node has confirmed that the
    /// target has gone down or come up. That takes several probes. Each lasts up to `timeout`, and
    /// is followed by a pause of `confirm`.
    pub fn confirmation_time(&self) -> Duration {
        (self.timeout + self.confirm) * (self.fails.max(self.rises) + 1)
    }
}

/// The settings that determine which messages a contact receives, and when.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactPolicy {
    /// How long an incident must last before this contact is notified (N5).
    pub after: Duration,
    /// The interval between reminders. `None` disables reminders (N5).
    pub repeat: Option<Duration>,
    /// How long notices are collected so that they can be sent in one message (N4). This is for
    /// contacts that people read. It is `None` for programs, which receive each notice immediately
    /// and separately.
    pub combine: Option<Duration>,
    /// Whether the contact is notified when an incident ends.
    pub wants_recovery: bool,
    /// Whether the receiving system keeps an alert open until it is notified of the end (N5).
    pub keeps_alerts: bool,
    /// Whether the contact is notified when an incident is acknowledged (N5).
    pub wants_acknowledgement: bool,
    /// Whether this contact is alerted when deliveries to another contact fail (N3).
    /// - `Some(true)`: always.
    /// - `Some(false)`: never.
    /// - `None`: only if this contact is the fallback of the failing one, or if no contact that
    ///   would normally get this alert works.
    pub wants_failing_contacts: Option<bool>,
    /// The fallback contact, which receives the alerts that cannot be delivered to this contact
    /// (N3).
    pub otherwise: Option<Name>,
    /// Whether the contact is paused, so that it receives no messages.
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
