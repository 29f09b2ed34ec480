//! Removes expired *overrides*, which are the `standby` and `maintenance` entries of cluster.yaml.
//!
//! When an override has expired by the master's clock, the master proposes cluster.yaml without
//! that entry.
//!
//! Maintenance blocks automatic elections, so there may be no master left to remove the expired
//! entry. In that case, the best-ranked node runs for election.

use std::collections::BTreeMap;
use std::time::Duration;

use crossbeam_channel::{Receiver, TryRecvError};
use log::Level;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{ClientReply, ClientRequest};
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::status::{CurrentRole, Ineligibility};
use quorate_protocol::types::Hash;
use quorate_settings::yaml_edit::YamlEdit;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock::{self, Reading};
use quorate_system::logger::repeated;
use quorate_wire::codes::{Code, Severity};

use crate::core::driver::{Driver, View};
use crate::membership::propose::{self, EditFailure};

/// The interval between checks for expired entries.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The polling interval while no entry has an end time. It can be long, because a new cluster.yaml
/// wakes the thread.
const IDLE: Duration = Duration::from_mins(1);

/// The standby and maintenance entries that have expired.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Over {
    /// The edits that remove the entries from cluster.yaml.
    pub yaml_edits: Vec<YamlEdit>,
    /// A sentence about each entry, for the event log.
    pub words: Vec<String>,
    /// A short name for each entry, such as `standby of alpha`.
    pub ended: Vec<String>,
}

/// The time at which this process first saw a standby or maintenance entry, on both the wall clock
/// and the boot-time clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FirstSeen {
    /// The wall-clock time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The time on the boot-time clock, in milliseconds. Unlike the wall clock, that clock cannot
    /// be set.
    pub boot_ms: u64,
}

impl FirstSeen {
    /// Returns the current time in milliseconds since 1970, for deciding whether `entry` has
    /// expired. `self` is the time at which this process first saw the entry.
    ///
    /// Setting the wall clock must neither end nor prolong an entry. So the result is the
    /// wall-clock time in `self`, plus the time that has since passed on the boot-time clock.
    ///
    /// If the entry was apparently seen before it was created (`since`), the wall-clock time in
    /// `self` is wrong, as after a boot without a clock battery. The current wall-clock time is
    /// returned then.
    pub(crate) fn now_ms(self, entry: &Override, now: Self) -> u64 {
        if entry.since.is_some_and(|since| self.wall_ms < since) {
            return now.wall_ms;
        }
        self.wall_ms.saturating_add(now.boot_ms.saturating_sub(self.boot_ms))
    }

    /// Creates a value from a reading of the clocks. Callers use this both for the time at which an
    /// entry was first seen, and for the current time.
    fn at(reading: Reading) -> Self {
        let Reading { moment, wall_ns } = reading;
        Self { wall_ms: wall_ns / 1_000_000, boot_ms: moment.boot_ns / 1_000_000 }
    }
}

/// The name of the maintenance entry. A standby entry has a name such as `standby of alpha`.
const MAINTENANCE: &str = "maintenance";

/// A standby or maintenance entry of cluster.yaml.
struct NamedOverride<'a> {
    name: String,
    entry: &'a Override,
    /// The edit that removes the entry from cluster.yaml.
    removal: YamlEdit,
}

/// A standby or maintenance entry, and the time at which this process first saw it.
#[derive(Debug)]
struct SeenOverride {
    entry: Override,
    first_seen: FirstSeen,
}

/// The current standby and maintenance entries.
#[derive(Debug, Default)]
struct SeenOverrides {
    by_name: BTreeMap<String, SeenOverride>,
}

impl SeenOverrides {
    /// Updates the entries from `config`. An entry that is new or has changed counts as first seen
    /// at `now`.
    fn update(&mut self, config: &ClusterConfig, now: FirstSeen) {
        let before = std::mem::take(&mut self.by_name);
        for NamedOverride { name, entry, .. } in entries(config) {
            let unchanged = before.get(&name).filter(|old| old.entry == *entry);
            let first_seen = unchanged.map_or(now, |old| old.first_seen);
            self.by_name.insert(name, SeenOverride { entry: entry.clone(), first_seen });
        }
    }
}

/// Returns the standby and maintenance entries of `config` that have expired.
///
/// `now_ms` returns the current time in milliseconds since 1970. It is given the entry and its
/// name, so that the caller can count the time from when it first saw that entry.
pub(crate) fn over(config: &ClusterConfig, now_ms: impl Fn(&str, &Override) -> u64) -> Over {
    let mut expired = Over::default();
    for NamedOverride { name, entry, removal } in entries(config) {
        if entry.until.is_some_and(|until| until <= now_ms(&name, entry)) {
            expired.yaml_edits.push(removal);
            expired.words.push(format!("{name}, set by {}, is over", author_of(entry)));
            expired.ended.push(name);
        }
    }
    expired
}

/// Returns whether any standby or maintenance entry has an end time.
pub(crate) fn has_end(config: &ClusterConfig) -> bool {
    entries(config).iter().any(|named| named.entry.until.is_some())
}

/// Returns all standby entries of `config`, followed by its maintenance entry.
fn entries(config: &ClusterConfig) -> Vec<NamedOverride<'_>> {
    let mut entries = Vec::new();
    for member in config.members.all() {
        if let Some(entry) = &member.standby {
            let removal = YamlEdit::of_node(&member.id, "standby", None);
            let name = format!("standby of {}", member.id);
            entries.push(NamedOverride { name, entry, removal });
        }
    }

    if let Some(entry) = &config.maintenance {
        let removal = YamlEdit::at(&["maintenance"], None);
        entries.push(NamedOverride { name: MAINTENANCE.to_owned(), entry, removal });
    }
    entries
}

fn author_of(entry: &Override) -> &str {
    if entry.by.is_empty() { "an operator" } else { &entry.by }
}

/// The state of the periodic check for expired standby and maintenance entries.
#[derive(Debug, Default)]
pub(crate) struct ExpiredOverrides {
    seen: SeenOverrides,
    /// The hash of a cluster.yaml from which the expired entries could not be removed. The edit is
    /// not retried until the text changes.
    failed_edit: Option<Hash>,
    /// The channel for the reply to this node's pending request to become master.
    candidacy: Option<Receiver<ClientReply>>,
}

impl ExpiredOverrides {
    /// Removes the expired entries if this node acts as master. If maintenance has expired and
    /// there is no master, may start an election instead. Returns the time until the next check.
    ///
    /// `document` is the committed cluster.yaml. `is_acting` is also true for an elected node that
    /// runs nothing because maintenance has stopped all services (`Driver::is_in_charge`).
    pub(crate) fn poll(
        &mut self,
        driver: &Driver,
        document: &Document,
        is_acting: bool,
    ) -> Duration {
        // Normally examine the committed cluster.yaml. But the master may have failed right after
        // committing a maintenance entry, before this node heard of the commit (R13). The entry is
        // then only in `accepted`, the latest version that this node has stored, so examine that
        // instead.
        let accepted = driver.accepted();
        let has_unconfirmed_maintenance = !is_acting
            && document.config.maintenance.is_none()
            && accepted.config.maintenance.is_some();
        let config = if has_unconfirmed_maintenance { &accepted.config } else { &document.config };
        self.seen.update(config, FirstSeen::at(clock::read()));

        if is_acting && self.failed_edit != Some(document.body_hash()) {
            self.failed_edit = remove_expired(driver, document, &self.seen);
        }

        // Forget an earlier request for an election once it has been answered.
        self.candidacy.take_if(|reply| !matches!(reply.try_recv(), Err(TryRecvError::Empty)));

        // An expired maintenance entry still blocks automatic elections, and only a master can
        // remove it. So if there is no master, request an election explicitly.
        if self.candidacy.is_none()
            && self.is_failover_overdue(config)
            && should_run_for_election(&driver.view())
        {
            repeated(
                Level::Info,
                "maintenance has expired without a master: running for election".to_owned(),
            );

            // Maintenance blocks automatic elections, but allows an explicit transfer of
            // mastership. So start the election by requesting a transfer to this node.
            let to = Some(driver.name().clone());
            let (_, reply) = driver.ask(ClientRequest::Transfer { to });
            self.candidacy = Some(reply);
        }

        if has_end(config) { POLL_EVERY } else { IDLE }
    }

    /// Returns whether automatic failover is blocked only by a maintenance entry that has already
    /// expired.
    fn is_failover_overdue(&self, config: &ClusterConfig) -> bool {
        // Continue only if automatic failover is configured, but maintenance currently blocks it.
        // Maintenance that stops all services does not block it, so `moves_by_itself` is true then.
        let is_blocked_by_maintenance = config.election.is_automatic && !config.moves_by_itself();
        if !is_blocked_by_maintenance {
            return false;
        }

        let Some(SeenOverride { entry, first_seen }) = self.seen.by_name.get(MAINTENANCE) else {
            return false;
        };
        let now_ms = first_seen.now_ms(entry, FirstSeen::at(clock::read()));
        entry.until.is_some_and(|until| until <= now_ms)
    }
}

/// Returns whether this node should run for election: there is no master, and this node is the
/// best-ranked candidate.
///
/// The caller starts the election by requesting a transfer of mastership to this node, and a
/// transfer skips fencing. So the result is false for a node that has already won an election and
/// may be waiting for its `fence` hook. A node that was elected only to keep monitoring running is
/// not affected by this.
fn should_run_for_election(View { status, ranking, committed, .. }: &View) -> bool {
    // Only a follower or a *caretaker* may run for election. A caretaker is a node that was elected
    // just to keep monitoring running, while the role of master stays reserved for another node
    // (the incumbent).
    let is_caretaker = status.current_role == CurrentRole::Winner
        && committed.config.is_monitoring
        && ranking.iter().any(|node| node.is_incumbent && node.id != status.node);
    let may_run = status.current_role == CurrentRole::Follower || is_caretaker;

    // Find the best node that can be elected; `ranking` lists the best first. A node that is on
    // standby, is unhealthy or has recently stepped down ranks low, but can still be elected as a
    // last resort.
    let last_resorts = [Ineligibility::Standby, Ineligibility::Unhealthy, Ineligibility::HeldOff];
    let best_candidate = ranking
        .iter()
        .find(|node| node.ineligibility.is_none_or(|why| last_resorts.contains(&why)));
    let is_best_candidate = best_candidate.is_some_and(|node| node.id == status.node);

    let has_quorum = status.quorum_have >= status.quorum_need;
    status.master.is_none() && has_quorum && may_run && is_best_candidate
}

/// Proposes `document` without its expired standby and maintenance entries. If they cannot be
/// removed from its text, returns the document's hash, so that the caller does not retry the same
/// text.
fn remove_expired(driver: &Driver, document: &Document, seen: &SeenOverrides) -> Option<Hash> {
    let now = FirstSeen::at(clock::read());
    let expired = over(&document.config, |name, entry| {
        seen.by_name.get(name).map_or(now.wall_ms, |seen| seen.first_seen.now_ms(entry, now))
    });
    if expired.yaml_edits.is_empty() {
        return None;
    }

    let description = expired.words.join("; ");
    let action = format!("ended {}", expired.ended.join(", "));
    match propose::propose(driver, document, &expired.yaml_edits, &action) {
        Ok(revision) => {
            report(
                driver,
                Severity::Info,
                format!("{description}: removed as revision {revision}"),
            );
        }
        Err(EditFailure::Permanent(why)) => {
            report(
                driver,
                Severity::Warning,
                format!("{description}, and cannot be removed: {why}"),
            );
            return Some(document.body_hash());
        }
        // The next check retries the edit if it is still needed.
        Err(EditFailure::Rejected(_) | EditFailure::Unknown) => {}
    }

    None
}

fn report(driver: &Driver, severity: Severity, message: String) {
    driver.report_event(DaemonEvent::new(Code::OverrideOver, message).with_severity(severity));
}
