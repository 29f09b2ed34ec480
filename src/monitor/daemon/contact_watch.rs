//! Checks in advance that an alert would reach a contact, by connecting to the default contacts
//! periodically and by remembering failed test messages. Without this, a broken contact would be
//! noticed only during an outage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_alerting::record::NoticeKind;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use quorate_wire::codes::Code;
use quorate_wire::findings::Finding;

use crate::contact::{self, SendPurpose, routes};
use crate::daemon::service::Monitor;

/// The interval at which the master connects to the server of a default contact.
const PROBE_EVERY: Duration = Duration::from_mins(1);
/// The interval between connection tests of the default contacts on a voter that is not master.
/// Such a voter needs the contacts too, because it may have to report that the master is lost.
const FOLLOWER_PROBE_EVERY: Duration = Duration::from_mins(15);
/// The delay before the first connection test of the contacts. It gives the user time to correct
/// mistakes during setup.
const FIRST_AFTER: Duration = Duration::from_secs(30);
/// The delay before a failed connection test is repeated. The contacts are reported as unreachable
/// only after two failures in a row.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// After this many failed connection tests in a row, the test is repeated every `PROBE_EVERY`,
/// instead of after the shorter `RETRY_AFTER`.
const RETRIES_MAX: u32 = 24;

/// The results of this node's connection tests and test messages to the contacts. They apply to one
/// revision of cluster.yaml.
#[derive(Debug, Default)]
pub(super) struct ContactEvidence {
    /// The revision of cluster.yaml to which the results belong.
    revision: u64,
    /// When the next connection test of the default contacts is due. `None` if this node makes no
    /// such tests. Only voters make them, and only if alerts about the cluster itself are enabled.
    next_probe: Option<Deadline>,
    /// Whether a thread is currently running a connection test.
    is_probing: bool,
    /// Describes the current run of failed connection tests: their number and the latest error. A
    /// test fails if it reaches no default contact. `None` if the last test succeeded.
    unreachable: Option<ProbeFailures>,
    /// The contacts whose last test message failed.
    failed_tests: BTreeMap<Name, FailedTest>,
}

/// A series of consecutive failed connection tests.
#[derive(Debug)]
struct ProbeFailures {
    count: u32,
    /// The error message of the last connection test.
    reason: String,
}

#[derive(Debug)]
struct FailedTest {
    /// The revision of cluster.yaml at the test, which `watch_contacts` may not have seen yet.
    revision: u64,
    time: WallTime,
    reason: String,
}

impl Monitor {
    /// Starts a connection test of the default contacts if one is due.
    pub(super) fn watch_contacts(self: &Arc<Self>) {
        let committed = self.committed();
        let is_wanted =
            self.watches_nodes() && committed.config().watch.voters.contains(&self.node);
        let holds_lease = self.driver.lease().term_at(clock::now()).is_some();

        let mut evidence = lock(&self.contact_evidence);
        if evidence.revision != committed.document.revision {
            evidence.revision = committed.document.revision;
            evidence.failed_tests.retain(|_, test| test.revision >= committed.document.revision);
            // cluster.yaml has changed. If the contacts were unreachable, the edit may have fixed
            // that, so test the connection again at once. Otherwise clear the deadline, and the
            // code below schedules the next test after `FIRST_AFTER`.
            evidence.next_probe =
                if evidence.unreachable.is_some() { Some(Deadline::now()) } else { None };
        }

        if !is_wanted {
            evidence.next_probe = None;
            evidence.unreachable = None;
            return;
        }

        // `note_probe` may have scheduled the next connection test after the long interval
        // `FOLLOWER_PROBE_EVERY`. Shorten the wait to `PROBE_EVERY` if this node is master, or if
        // the contacts are unreachable.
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

    /// Connects to the default contacts until one responds. Returns the first error message if none
    /// does, and otherwise `None`.
    fn probe_contacts(&self) -> Option<String> {
        let committed = self.committed();
        let settings = committed.monitoring()?;
        let context = self.send_context(settings, SendPurpose::Probe);
        let is_active =
            |name: &&Name| settings.config.contacts.get(*name).is_some_and(|it| !it.is_paused);

        let mut first_error = None;
        for name in settings.config.watch.notify.iter().filter(is_active) {
            let contact = settings.contact(name)?;
            let message = routes::placeholder(contact, NoticeKind::Down, &context);
            let outcome = contact::send(contact, &message, &context);

            // One reachable contact is enough. If this contact was reached, `?` returns `None` from
            // the function, which means "no error".
            let failure = outcome.failure()?;
            first_error.get_or_insert(format!("{name}: {}", failure.reason));
        }
        first_error
    }

    /// Records the result of a connection test of the default contacts, and schedules the next
    /// test. `failure` is the error message if no contact was reached.
    ///
    /// A failed test is repeated after `RETRY_AFTER`, until `RETRIES_MAX` tests in a row have
    /// failed. In all other cases, the next test is due after `FOLLOWER_PROBE_EVERY`.
    fn note_probe(&self, failure: Option<String>) {
        let mut evidence = lock(&self.contact_evidence);
        let count = evidence.unreachable.as_ref().map_or(0, |it| it.count) + 1;
        let is_retried = failure.is_some() && count < RETRIES_MAX;
        evidence.next_probe =
            Some(Deadline::after(if is_retried { RETRY_AFTER } else { FOLLOWER_PROBE_EVERY }));
        evidence.unreachable = failure.map(|reason| ProbeFailures { count, reason });
        evidence.is_probing = false;
    }

    /// Records the outcome of a test message or a simulated alert. If the last connection test has
    /// failed but this message was delivered, the connection test is repeated at once.
    pub(super) fn note_test(&self, contact: &Name, failure: Option<&str>) {
        let now = self.now().wall;
        let revision = self.committed().document.revision;
        let mut evidence = lock(&self.contact_evidence);
        if let Some(why) = failure {
            evidence.failed_tests.insert(
                contact.clone(),
                FailedTest { revision, time: now, reason: why.to_owned() },
            );
        } else {
            evidence.failed_tests.remove(contact);
            if evidence.unreachable.is_some() && evidence.next_probe.is_some() {
                evidence.next_probe = Some(Deadline::now());
            }
        }
    }

    /// Returns the problems that this node has found with the contacts.
    pub(crate) fn contact_findings(&self) -> Vec<Finding> {
        if !self.driver.committed().config.is_monitoring {
            return Vec::new();
        }

        let node = &self.node;
        let committed = self.committed();
        let evidence = lock(&self.contact_evidence);

        // Report the contacts as unreachable only after two or more failed connection tests in a
        // row.
        let unreachable = evidence.unreachable.iter().filter(|it| it.count > 1).map(|failures| {
            let message = format!("{node} reaches no default contact");
            let advice = "check that server, and the route to it";
            Finding::risk(Code::ContactUnreachable, message, advice)
                .with_detail(&format!(": {}", failures.reason))
        });

        // A failed test is obsolete once cluster.yaml has changed, or a later message was delivered
        // to the contact.
        let is_current = |(name, test): &(&Name, &FailedTest)| {
            let state = committed.record.contacts.iter().find(|it| it.name == **name);
            test.revision == committed.document.revision
                && state.and_then(|it| it.delivered.last()).is_none_or(|last| *last < test.time)
        };
        let failed = evidence.failed_tests.iter().filter(is_current).map(|(name, test)| {
            let message = format!("the last test message from {node} to {name} has failed");
            let advice = format!("fix the cause, then run quorate contact test {name} on {node}");
            Finding::risk(Code::ContactBroken, message, advice)
                .with_detail(&format!(": {}", test.reason))
        });

        unreachable.chain(failed).collect()
    }
}
