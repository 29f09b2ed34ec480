//! The evidence that an alert would reach a contact, before there is one to send. Otherwise only the
//! first outage would reveal a dead contact.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_alerting::record::NoticeKind;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::Finding;
use quorate_node::events::logger::repeated;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::contact::{self, SendPurpose, routes};
use crate::daemon::service::Monitor;

/// The interval at which the master connects to the server of a default contact.
const PROBE_EVERY: Duration = Duration::from_secs(60);
/// The same for another voter, which may have to report the loss of the master.
const FOLLOWER_PROBE_EVERY: Duration = Duration::from_secs(15 * 60);
/// The pause before the first connection, so that the mistakes of a setup can be corrected first.
const FIRST_AFTER: Duration = Duration::from_secs(30);
/// The pause after a failure. Only the second one in a row is a finding.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// After this many failures in a row, the master's interval applies.
const RETRIES_MAX: u32 = 24;

/// What this node has learned about the contacts of one revision of cluster.yaml.
#[derive(Debug, Default)]
pub(super) struct ContactEvidence {
    revision: u64,
    /// None unless this node is a voter that watches the others.
    next_probe: Option<Deadline>,
    is_probing: bool,
    /// How many probes have failed in a row, and why the last one has.
    unreachable: Option<(u32, String)>,
    /// The contacts whose last test message has failed: when, and why.
    failed_tests: BTreeMap<Name, (WallTime, String)>,
}

impl Monitor {
    /// Starts a probe if one is due.
    pub(super) fn watch_contacts(self: &Arc<Self>) {
        let committed = self.committed();
        let is_wanted =
            self.watches_nodes() && committed.config().watch.voters.contains(&self.node);
        let holds_lease = self.driver.lease().term_at(clock::now()).is_some();
        let mut evidence = lock(&self.contact_evidence);
        if std::mem::replace(&mut evidence.revision, committed.document.revision)
            != evidence.revision
        {
            evidence.failed_tests.clear();
            // The edit may have been the repair.
            evidence.next_probe = evidence.unreachable.as_ref().map(|_| Deadline::now());
        }
        if !is_wanted {
            (evidence.next_probe, evidence.unreachable) = (None, None);
            return;
        }
        let mut due = evidence.next_probe.unwrap_or_else(|| Deadline::after(FIRST_AFTER));
        if holds_lease || evidence.unreachable.is_some() {
            due = due.min(Deadline::after(PROBE_EVERY));
        }
        evidence.next_probe = Some(due);
        if !due.has_passed() || evidence.is_probing {
            return;
        }
        let monitor = Arc::clone(self);
        match spawn("contact-probe", move || monitor.note_probe(monitor.probe_contacts())) {
            Ok(_) => evidence.is_probing = true,
            Err(error) => repeated(Level::Warn, format!("cannot probe the contacts: {error}")),
        }
    }

    /// Connects to the default contacts until one answers. Returns the first failure if none does.
    fn probe_contacts(&self) -> Option<String> {
        let committed = self.committed();
        let settings = committed.monitoring()?;
        let context = self.send_context(settings, SendPurpose::Probe);
        let is_active =
            |name: &&Name| settings.config.contacts.get(*name).is_some_and(|it| !it.is_paused);
        let mut first = None;
        for name in settings.config.watch.notify.iter().filter(is_active) {
            let contact = settings.contact(name)?;
            let message = routes::placeholder(contact, NoticeKind::Down, &context);
            let outcome = contact::send(contact, &message, &context);
            let failure = format!("{name}: {}", outcome.failure()?.reason);
            first.get_or_insert(failure);
        }
        first
    }

    fn note_probe(&self, failure: Option<String>) {
        let mut evidence = lock(&self.contact_evidence);
        let count = evidence.unreachable.as_ref().map_or(0, |it| it.0) + 1;
        let is_retried = failure.is_some() && count < RETRIES_MAX;
        evidence.next_probe =
            Some(Deadline::after(if is_retried { RETRY_AFTER } else { FOLLOWER_PROBE_EVERY }));
        (evidence.unreachable, evidence.is_probing) = (failure.map(|why| (count, why)), false);
    }

    /// Notes the outcome of a test message or a rehearsal.
    pub(super) fn note_test(&self, contact: &Name, failure: Option<&str>) {
        let now = self.now().wall;
        let mut evidence = lock(&self.contact_evidence);
        if let Some(why) = failure {
            evidence.failed_tests.insert(contact.clone(), (now, why.to_owned()));
        } else {
            evidence.failed_tests.remove(contact);
            evidence.next_probe = evidence.next_probe.map(|due| match evidence.unreachable {
                Some(_) => Deadline::now(),
                None => due,
            });
        }
    }

    /// The findings of this node about the contacts.
    pub(crate) fn contact_findings(&self) -> Vec<Finding> {
        if !self.driver.committed().config.is_monitoring {
            return Vec::new();
        }
        let node = &self.node;
        let committed = self.committed();
        let evidence = lock(&self.contact_evidence);
        let unreachable = evidence.unreachable.iter().filter(|it| it.0 > 1).map(|(_, why)| {
            let message = format!("{node} reaches no default contact");
            let advice = "check that server, and the route to it";
            Finding::risk(Code::ContactUnreachable, message, advice)
                .with_detail(&format!(": {why}"))
        });
        let is_current = |(name, (at, _)): &(&Name, &(WallTime, String))| {
            let state = committed.record.contacts.iter().find(|it| it.name == **name);
            evidence.revision == committed.document.revision
                && state.and_then(|it| it.delivered.last()).is_none_or(|last| last < at)
        };
        let failed = evidence.failed_tests.iter().filter(is_current).map(|(name, (_, why))| {
            let message = format!("the last test message from {node} to {name} has failed");
            let advice = format!("fix the cause, then run quorate contact test {name} on {node}");
            Finding::risk(Code::ContactBroken, message, advice).with_detail(&format!(": {why}"))
        });
        unreachable.chain(failed).collect()
    }
}
