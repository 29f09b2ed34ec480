//! Removes overrides that have expired: once the time of a `standby` or of `maintenance` is over by
//! the clocks of the acting master, it proposes the document without that entry. If the master was
//! lost during maintenance, the first node in the ranking stands for election at that time.

use std::collections::BTreeMap;
use std::time::Duration;

use crossbeam_channel::{Receiver, TryRecvError};
use log::Level;
use quorate_config::settings::yaml_edit::YamlEdit;
use quorate_config::wire::codes::{Code, Severity};
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{ClientReply, ClientRequest};
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::status::{CurrentRole, Ineligibility};
use quorate_protocol::types::Hash;
use quorate_system::clock::{self, Reading};

use crate::core::driver::{Driver, View};
use crate::events::DaemonEvent;
use crate::events::logger::repeated;
use crate::membership::propose::{self, EditFailure};

/// The interval between checks of the clock.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// The time until the next call if nothing can expire. A new document is an event.
const IDLE: Duration = Duration::from_secs(60);

/// The entries that have expired: how to remove them, and descriptions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Over {
    /// The changes of the document.
    pub yaml_edits: Vec<YamlEdit>,
    /// What expired, for people.
    pub words: Vec<String>,
    /// The same in one to three words each.
    pub ended: Vec<String>,
}

/// When this process first saw an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FirstSeen {
    /// By the wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// By boot time, which cannot be set, in milliseconds.
    pub boot_ms: u64,
}

impl FirstSeen {
    /// The time of day that applies to `entry`. Setting this machine's clock neither ends nor
    /// prolongs an override, because the time since the entry was first seen counts. The wall clock
    /// is only used again if it was behind `since` at that time, as after a start without a
    /// battery.
    pub(crate) fn now_ms(self, entry: &Override, now: Self) -> u64 {
        if entry.since.is_some_and(|since| self.wall_ms < since) {
            return now.wall_ms;
        }
        self.wall_ms.saturating_add(now.boot_ms.saturating_sub(self.boot_ms))
    }

    fn at(reading: Reading) -> Self {
        let Reading { moment, wall_ns } = reading;
        Self { wall_ms: wall_ns / 1_000_000, boot_ms: moment.boot_ns / 1_000_000 }
    }
}

/// The current entries, each with the time when it was first seen.
#[derive(Debug, Default)]
struct Seen(BTreeMap<String, (Override, FirstSeen)>);

impl Seen {
    fn poll(&mut self, config: &ClusterConfig, now: FirstSeen) {
        let before = std::mem::take(&mut self.0);
        for (what, entry, _) in entries(config) {
            let known = before.get(&what).filter(|(known, _)| known == entry);
            let first = known.map_or(now, |(_, first)| *first);
            self.0.insert(what, (entry.clone(), first));
        }
    }
}

/// All entries of `config` that have expired by the time that `now_ms` returns for them, in
/// milliseconds since 1970.
pub(crate) fn over(config: &ClusterConfig, now_ms: impl Fn(&str, &Override) -> u64) -> Over {
    let mut over = Over::default();
    for (what, entry, yaml_edit) in entries(config) {
        if entry.until.is_some_and(|until| until <= now_ms(&what, entry)) {
            over.yaml_edits.push(yaml_edit);
            over.words.push(format!("{what}, set by {}, is over", by(entry)));
            over.ended.push(what);
        }
    }
    over
}

/// Whether any entry can expire.
pub(crate) fn has_end(config: &ClusterConfig) -> bool {
    entries(config).iter().any(|(_, entry, _)| entry.until.is_some())
}

fn entries(config: &ClusterConfig) -> Vec<(String, &Override, YamlEdit)> {
    let standby = config.members.all().filter_map(|member| {
        let entry = member.standby.as_ref()?;
        let yaml_edit = YamlEdit::of_node(&member.id, "standby", None);
        Some((format!("standby of {}", member.id), entry, yaml_edit))
    });
    let maintenance = config
        .maintenance
        .as_ref()
        .map(|entry| ("maintenance".to_owned(), entry, YamlEdit::at(&["maintenance"], None)));
    standby.chain(maintenance).collect()
}

fn by(entry: &Override) -> &str {
    if entry.by.is_empty() { "an operator" } else { &entry.by }
}

/// The overrides of the document, and what is known about their removal.
#[derive(Debug, Default)]
pub(crate) struct ExpiredOverrides {
    seen: Seen,
    /// A document from which they cannot be removed.
    hopeless: Option<Hash>,
    /// The reply to this node's last request to become master.
    candidacy: Option<Receiver<ClientReply>>,
}

impl ExpiredOverrides {
    /// Removes what has expired, if this node acts as master. Returns the time until the next
    /// check.
    pub(crate) fn poll(&mut self, driver: &Driver, document: &Document, acts: bool) -> Duration {
        // The master may have been lost before this node learned of the commit (R13).
        let accepted = driver.accepted();
        let is_unconfirmed =
            !acts && document.config.maintenance.is_none() && accepted.config.maintenance.is_some();
        let config = if is_unconfirmed { &accepted.config } else { &document.config };
        self.seen.poll(config, FirstSeen::at(clock::read()));
        if acts && self.hopeless != Some(document.body_hash()) {
            self.hopeless = end(driver, document, &self.seen);
        }
        let is_pending = |reply: &Receiver<_>| matches!(reply.try_recv(), Err(TryRecvError::Empty));
        self.candidacy.take_if(|reply| !is_pending(reply));
        if self.candidacy.is_none()
            && self.is_failover_overdue(config)
            && should_stand(&driver.view())
        {
            repeated(
                Level::Info,
                "maintenance has expired without a master: running for election".to_owned(),
            );
            let to = Some(driver.name().clone());
            self.candidacy = Some(driver.ask(ClientRequest::Transfer { to }).1);
        }
        if has_end(config) { POLL_EVERY } else { IDLE }
    }

    /// Whether only an expired maintenance keeps mastership from moving.
    fn is_failover_overdue(&self, config: &ClusterConfig) -> bool {
        let has_expired = |(entry, first): &(Override, FirstSeen)| {
            let now_ms = first.now_ms(entry, FirstSeen::at(clock::read()));
            entry.until.is_some_and(|until| until <= now_ms)
        };
        config.election.is_automatic
            && !config.moves_by_itself()
            && self.seen.0.get("maintenance").is_some_and(has_expired)
    }
}

/// Whether there is no master, and this node would be the next. A winner that is no caretaker must
/// not ask: a transfer would waive the `fence` that it may be waiting for.
fn should_stand(View { status, ranking, committed, .. }: &View) -> bool {
    let is_caretaker = status.current_role == CurrentRole::Winner
        && committed.config.is_monitoring
        && ranking.iter().any(|it| it.is_incumbent && it.id != status.node);
    let last_resorts = [Ineligibility::Standby, Ineligibility::Unhealthy, Ineligibility::HeldOff];
    let next =
        ranking.iter().find(|it| it.ineligibility.is_none_or(|why| last_resorts.contains(&why)));
    status.master.is_none()
        && status.quorum_have >= status.quorum_need
        && (status.current_role == CurrentRole::Follower || is_caretaker)
        && next.is_some_and(|it| it.id == status.node)
}

/// Proposes the document without the expired entries. Returns its hash if that is impossible.
fn end(driver: &Driver, document: &Document, seen: &Seen) -> Option<Hash> {
    let now = FirstSeen::at(clock::read());
    let over = over(&document.config, |what, entry| {
        seen.0.get(what).map_or(now.wall_ms, |(_, first)| first.now_ms(entry, now))
    });
    if over.yaml_edits.is_empty() {
        return None;
    }
    let words = over.words.join("; ");
    let action = format!("ended {}", over.ended.join(", "));
    match propose::propose(driver, document, &over.yaml_edits, &action) {
        Ok(revision) => {
            report(driver, Severity::Info, format!("{words}: removed as revision {revision}"));
        }
        Err(EditFailure::Permanent(why)) => {
            report(driver, Severity::Warning, format!("{words}, and cannot be removed: {why}"));
            return Some(document.body_hash());
        }
        // The next check sees the current state.
        Err(EditFailure::Rejected(_) | EditFailure::Unknown) => {}
    }
    None
}

fn report(driver: &Driver, severity: Severity, message: String) {
    driver.report_event(DaemonEvent::new(Code::OverrideOver, message).with_severity(severity));
}
