//! The daemon's `services` thread, which compares this node's services with the cluster's
//! replicated service record.
//!
//! The thread keeps this node's entry in the record up to date. It also marks this node as unfit to
//! be master if a service that the cluster requires is missing here, or has an outdated definition.
//! A service is required once a master has had it.
//!
//! Each round works with three values:
//!
//! | name | meaning |
//! |---|---|
//! | `own` | this node's services, in the form in which they are reported to the master |
//! | `recorded` | the service record as the cluster has committed it |
//! | `expected` | the record as it will be once the master has merged `own` into `recorded` |
//!
//! This node's fitness is judged by `expected`, so that a change takes effect without waiting for a
//! commit. If `recorded` differs from `expected`, `Reporter` sends `own` to the master. There, the
//! function `record` commits it.

use std::collections::BTreeSet;
use std::time::Duration;

use log::Level;
use quorate_protocol::backoff::Backoff;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::outlook::PositionService;
use quorate_protocol::text::one_line;
use quorate_settings::service::{ADDRESSES_MAX, SERVICES_MAX, is_name};
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, wait_for_waker};
use quorate_system::thread::lock;
use quorate_wire::peer_link::PeerServiceRequest;
use quorate_wire::services::{
    Endurance, NodeServices, RECORDED_ADDRESSES_MAX, SERVICE_RECORD, ServiceRecord, is_command_line,
};

use super::order::merged;
use super::{Services, changes};
use crate::core::driver::{CachedRecord, Driver, RecordUpdateError};
use crate::workload::usual_programs;

/// The delay before a change of this node's services is written to the replicated record. Services
/// often change their state during a handover, and an immediate commit would slow that handover
/// down.
const SETTLE: Duration = Duration::from_millis(300);
/// The growing pauses between repeated reports to the master.
const RETRIES: Backoff = Backoff { first: SETTLE, max: Duration::from_secs(5) };
/// How long the thread sleeps if it has no deadline and is not woken.
const IDLE: Duration = Duration::from_hours(1);
/// The maximum length of each text that the replicated record stores about a service on a node.
const TEXT_BYTES_MAX: usize = 200;
/// The value of `NodeServices::term` in the report of a node that does not act as master.
const NOT_MASTER: u64 = 0;

/// The main function of the thread. Each round compares this node's services with the record, and
/// then sleeps until something changes or a deadline is reached.
pub(super) fn run(services: &Services) {
    let mut cache = CachedRecord::<ServiceRecord>::default();
    let mut reporter = Reporter { due: None, pause: SETTLE, previous: NodeServices::default() };
    let mut last_position_service = PositionService::default();
    let mut known = cache.read(&services.driver.committed(), SERVICE_RECORD).clone();

    loop {
        let committed = services.driver.committed();
        let name = services.driver.name();
        let recorded = cache.read(&committed, SERVICE_RECORD);
        if known != *recorded {
            for event in changes::events(&known, recorded, name.as_str()) {
                services.driver.report_event(event);
            }
            known.clone_from(recorded);
        }

        // A service's `position` command measures how recent a node's data is. Tell the election
        // whether there is such a service.
        let position_service = match &recorded.position {
            Some(source) if source.is_removed => PositionService::Removed,
            Some(_) => PositionService::Present,
            None => PositionService::Absent,
        };
        if position_service != last_position_service {
            last_position_service = position_service;
            services.driver.set_position_service(position_service);
        }

        let own = bounded(services.own_services());
        let members = &committed.config.members;
        let expected = merged(recorded.clone(), name.as_str(), &own, &committed.config);
        let stopped = services.stopped_or_removed(&committed);
        let comparison = Comparison { own: &own, recorded, expected: &expected, stopped: &stopped };

        // Update the lists of services whose file is missing or outdated on this node, because they
        // make it unfit to be master. A node that can never become master needs no service files.
        let may_lead = members.find(name).is_some_and(|it| it.role == MemberRole::Voter);
        let missing = if may_lead { comparison.missing() } else { BTreeSet::new() };
        services.lock().missing.set(missing, own.term);
        let missing_fails_at = services.lock().missing.next_due();
        services.lock().outdated = comparison.outdated();
        services.apply_confirmation();
        services.update_objections();

        // Pass the status of the services to the extensions, such as monitoring.
        let has_services = !expected.nodes.is_empty() || !own.services.is_empty();
        let view = services.driver.view();
        let status = if has_services { services.report(&view) } else { Vec::new() };
        let programs = usual_programs::recorded(&view);
        for extension in services.extensions.iter() {
            extension.observe_services(&status, &programs, &committed.config);
        }

        reporter.send_if_due(services, &comparison);

        let runner_check_at = keep_runner_running(services);

        // Sleep until the earliest of these deadlines, and then run another round. Each is `None`
        // if its task has nothing to wait for.
        let grace_ends_at = services.lock().runner_grace_until.filter(|it| !it.has_passed());
        let deadlines = [reporter.due, runner_check_at, missing_fails_at, grace_ends_at];
        sleep(services, &deadlines);
    }
}

/// Restarts the service runner if necessary. Returns when this has to be called again.
fn keep_runner_running(services: &Services) -> Option<Deadline> {
    let state = services.lock();
    if state.is_attached {
        return None;
    }
    let is_needed = !state.files.is_empty() || state.abandoned_steps.is_some();
    drop(state);

    let mut child = lock(&services.child);
    let check_at = child.keep_running(is_needed);
    services.lock().runner_refusal = child.refusal();
    check_at
}

/// The input of one comparison of this node's services with the replicated service record. `own`
/// holds this node's services, and `recorded` is the committed record. `expected` is the record as
/// it will be once the master has merged `own` into it.
struct Comparison<'a> {
    own: &'a NodeServices,
    recorded: &'a ServiceRecord,
    expected: &'a ServiceRecord,
    /// The services that must not start on any node, because they were stopped or removed.
    stopped: &'a BTreeSet<String>,
}

impl Comparison<'_> {
    fn should_run(&self, service: &str) -> bool {
        !self.stopped.contains(service)
    }

    /// Returns the required services that should run, but that this node does not have.
    fn missing(&self) -> BTreeSet<String> {
        let absent = self.expected.required.iter().filter(|name| !self.own.has(name));
        absent.filter(|name| self.should_run(name)).cloned().collect()
    }

    /// Returns this node's services whose definition is not the one that the cluster wants.
    fn outdated(&self) -> BTreeSet<String> {
        let own = self.own.services.iter();
        let outdated = own.filter(|(name, it)| self.expected.is_outdated(name, it));
        outdated.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether this node's report would change the definitions that all nodes should have.
    fn changes_definitions(&self) -> bool {
        self.expected.wanted != self.recorded.wanted
    }

    /// Returns whether the replicated service record already reflects the services of this node,
    /// whose name is `node`. A follower checks only its own entry, and the versions that all nodes
    /// should have. The master checks the whole record.
    fn is_record_current(&self, node: &str) -> bool {
        if self.own.term == NOT_MASTER {
            !self.changes_definitions()
                && self.expected.nodes.get(node) == self.recorded.nodes.get(node)
        } else {
            self.expected == self.recorded
        }
    }
}

/// Sleeps until the thread is woken, or until the earliest of `deadlines`.
fn sleep(services: &Services, deadlines: &[Option<Deadline>]) {
    let earliest = deadlines.iter().flatten().copied().min();
    let wake = earliest.unwrap_or_else(|| Deadline::after(IDLE));
    if let Err(error) = wait_for_waker(&services.comparison_waker, wake) {
        repeated(Level::Error, format!("cannot wait for changes of services: {error}"));
    }
}

/// Sends this node's services to the master, and repeats that until the record contains them.
///
/// | situation | the next report is sent |
/// |---|---|
/// | the record is current | never |
/// | first attempt, and a definition has changed | at once |
/// | any other first attempt | after `SETTLE` |
/// | a report was sent, but the record is not current yet | after a pause that grows (`RETRIES`) |
///
/// If this node's services change during the retries, the next report is a first attempt again.
struct Reporter {
    /// When the next report is sent. `None` while the record is up to date.
    due: Option<Deadline>,
    /// The delay before a report. It starts at `SETTLE`, and grows with each report that is sent.
    pause: Duration,
    /// This node's services in the previous round.
    previous: NodeServices,
}

impl Reporter {
    /// Schedules a report to the master if the record is out of date, and sends it once it is due.
    fn send_if_due(&mut self, services: &Services, comparison: &Comparison<'_>) {
        let have_services_changed = self.previous != *comparison.own;
        self.previous = comparison.own.clone();

        if comparison.is_record_current(services.driver.name().as_str()) {
            self.reset();
            return;
        }
        if have_services_changed && self.is_retrying() {
            self.reset();
        }

        // Report a changed service file at once. Until the master has recorded the change, the
        // other nodes do not know that their copies of the file are outdated.
        let due = if comparison.changes_definitions() && !self.is_retrying() {
            Deadline::now()
        } else {
            self.due.unwrap_or_else(|| Deadline::after(self.pause))
        };
        self.due = Some(due);

        if due.has_passed() {
            self.send_and_schedule_retry(services);
        }
    }

    /// Sends a report, and schedules a retry even if the sending has succeeded. The retry is
    /// cancelled once the replicated record shows the reported services.
    fn send_and_schedule_retry(&mut self, services: &Services) {
        if let Err(why) = send_report(services, None) {
            log::debug!("the services of this node are recorded later: {why}");
        }
        self.pause = RETRIES.after(self.pause);
        self.due = Some(Deadline::after(self.pause));
    }

    /// Returns whether a report has been sent since the last `reset`.
    fn is_retrying(&self) -> bool {
        self.pause > SETTLE
    }

    /// Cancels the scheduled report, and makes the next one a first attempt.
    fn reset(&mut self) {
        self.due = None;
        self.pause = SETTLE;
    }
}

/// Reports this node's services to the master, which commits them to the replicated service record.
/// If `chosen` names a service, an operator has asked that all nodes adopt this node's version of
/// its file.
pub(super) fn send_report(services: &Services, chosen: Option<String>) -> Result<(), String> {
    // Send one report at a time. If an older report overtook a newer one, the master would think
    // that the files had been changed back.
    let _in_order = lock(&services.reporting);
    let own = NodeServices { chosen, ..bounded(services.own_services()) };
    services.ask_master(&PeerServiceRequest::Services(own))
}

/// Commits the report of `node` to the replicated service record. This runs on the master.
pub(super) fn record(
    driver: &Driver,
    node: &str,
    mut theirs: NodeServices,
) -> Result<(), RecordUpdateError> {
    // A nonzero `term` marks a report as the master's. This node is the master, so no other node's
    // report may carry that mark.
    if node != driver.name().as_str() {
        theirs.term = NOT_MASTER;
    }
    let theirs = bounded(theirs);
    let config = driver.committed().config;

    driver.update_record(SERVICE_RECORD, |old: Option<ServiceRecord>| {
        let old = old.unwrap_or_default();
        let new = merged(old.clone(), node, &theirs, &config);
        if new == old { None } else { Some(new) }
    })
}

/// Removes or truncates the details of a report that would make the replicated record large, or
/// change it too often.
fn bounded(mut node: NodeServices) -> NodeServices {
    node.services =
        node.services.into_iter().filter(|(name, _)| is_name(name)).take(SERVICES_MAX).collect();
    node.position = node.position.filter(|name| is_name(name));

    for service in node.services.values_mut() {
        // Keep these fields out of the replicated record. Only the local daemon needs them, and
        // each would cause two commits for each restart of a service.
        service.is_starting = false;
        service.endurance = Endurance::Proven;

        // A node reads the other addresses from its own copy of a file, but has no copy of another
        // node's command line.
        let is_from_command_line = is_command_line(service.digest.as_ref());
        let limit = if is_from_command_line { ADDRESSES_MAX } else { RECORDED_ADDRESSES_MAX };
        service.addresses.truncate(limit);

        let texts = [
            &mut service.digest,
            &mut service.failure,
            &mut service.restart_cause,
            &mut service.last_failure,
            &mut service.failed_step,
            &mut service.obstacle,
            &mut service.mistake,
            &mut service.probe_limit,
            &mut service.refusal,
        ];
        let slow_failure = service.slow_failures.as_mut().map(|it| &mut it.reason);
        for text in texts.into_iter().flatten().chain(slow_failure).chain(&mut service.addresses) {
            *text = one_line(text, TEXT_BYTES_MAX);
        }

        // Clear the time of the last state change in a follower's report, because only the master's
        // time is ever shown.
        if node.term == NOT_MASTER {
            service.since_ms = 0;
        }
    }
    node
}
