//! Builds the cluster-wide status of each service from the reports of the individual nodes.
//!
//! A service's state is the state that the master reports for it. For each other node, the status
//! shows whether the node could run the service, and if not, why.
//!
//! A node's *entry* is what that node has reported about a service, as stored in the replicated
//! service record. A *definition* is the content of a service file, and is identified by a digest.
//!
//! | function | decides |
//! |---|---|
//! | `master_entry` | which node counts as master, and whether its entry is current |
//! | `state_of_stopped`, `state_of_waiting`, `state_of_enabled` | the state, and its reason |
//! | `obstacle` | the most important reason why one member cannot run the service |
//! | `warnings` | whether the service could run on two nodes at once |
//!
//! An entry has several fields that describe a problem:
//!
//! | field | meaning |
//! |---|---|
//! | `mistake` | the file is invalid; if `digest` is set, an earlier version stays in effect |
//! | `obstacle` | why the service makes the node unfit to be master |
//! | `has_failed_run`, `has_failed_stop` | `obstacle` describes a failed run, or a failed `stop` |
//! | `failure` | why the service does not work at present, or why its last `stop` failed |
//! | `last_failure` | why the node's last run failed; kept until the service works there again |
//!
//! A definition is *outdated* if it is not the one that all nodes should have. It *conflicts* if it
//! is not one of that definition's recorded predecessors either, which indicates a local edit.

use std::collections::BTreeSet;

use quorate_protocol::membership::{ClusterConfig, Member, MemberRole};
use quorate_protocol::status::{RankedMember, Status};
use quorate_protocol::types::NodeId;
use quorate_settings::names;
use quorate_system::clock;
use quorate_wire::service_failure::ServiceFailure;
use quorate_wire::services::ServiceProblem::{
    CannotRun, FailedStop, Missing, Mistake, NeverLeads, Outdated, Removed, Unreachable,
};
use quorate_wire::services::{
    AWAITS_BACKUP, HAS_MISTAKE, LocalService, NodeServices, ServiceNodeReport, ServiceProblem,
    ServiceRecord, ServiceReport, ServiceState, differs, is_command_line,
};

use super::NO_RUNNER;
use super::order::is_unread;
use super::session::lease_tail;
use crate::core::driver::View;

// The reasons why a node cannot run a service.
const NEVER_LEADS: &str = "its role cannot be master";
const OUTDATED: &str = "its definition is outdated";
const CONFLICT: &str = "its definition conflicts with the wanted one";
const NO_PROGRAM: &str = "its command line has no program";
const LEFT_OVER: &str = "it still has the file of the removed service";

// The warnings about situations in which a service could run on two nodes at once.
const SHORT_LEASE: &str = "the lifetime of its addresses does not fit into a lease of this \
    timing: if all processes of quorate are killed at once, an address can stay for up to 3 s, \
    beside the next master's";
const PERMANENT: &str = "its addresses or routes have no lifetime: if all processes of quorate \
    are killed, they stay until the service runner starts again";
const UNFENCED: &str = "when the lease is lost, its `stop` can only be tried, and neither a \
    fence hook nor a watchdog is configured";

/// Returns the status of every service in `record`. `stopped` are the services that cluster.yaml
/// lists as stopped.
pub fn services(
    record: &ServiceRecord,
    View { status, ranking, committed, .. }: &View,
    stopped: &BTreeSet<String>,
) -> Vec<ServiceReport> {
    let names: BTreeSet<&String> =
        record.nodes.values().flat_map(|node| node.services.keys()).collect();
    let view = RecordView { record, status, ranking, config: &committed.config };
    names.into_iter().map(|name| view.service(name, stopped)).collect()
}

/// The replicated service record, together with the cluster state that is needed to interpret it.
struct RecordView<'a> {
    record: &'a ServiceRecord,
    status: &'a Status,
    ranking: &'a [RankedMember],
    config: &'a ClusterConfig,
}

/// The master, and what it has reported about one service.
#[derive(Clone, Copy)]
struct MasterEntry<'a> {
    /// The name of the master, or `None` if there is no master.
    id: Option<&'a NodeId>,
    /// The master's entry, or `None` if there is no master or it lacks the service.
    service: Option<&'a LocalService>,
    /// Whether `service` holds a report from the master's current term, rather than from an earlier
    /// one.
    is_current: bool,
}

impl<'a> MasterEntry<'a> {
    /// Returns the master's entry, unless it dates from an earlier term.
    fn current(self) -> Option<&'a LocalService> {
        if self.is_current { self.service } else { None }
    }

    /// Returns whether there is a master that does not have the service.
    fn lacks_service(self) -> bool {
        self.id.is_some() && self.service.is_none()
    }

    /// Returns the time at which the service entered `state`. The time is known only if `state` is
    /// the state that the master has reported.
    fn since(self, state: ServiceState) -> Option<String> {
        let service = self.current()?;
        let is_known = service.state == state && service.since_ms > 0;
        is_known.then(|| clock::wall_text_of(service.since_ms.saturating_mul(1_000_000)))
    }
}

impl RecordView<'_> {
    /// Returns the cluster-wide status of the service `name`.
    fn service(&self, name: &str, stopped: &BTreeSet<String>) -> ServiceReport {
        let master = self.master_entry(name);
        let removed = self.is_removed(name);
        let is_stopped = removed || stopped.contains(name);
        let waits_for = if is_stopped { Vec::new() } else { self.awaited_by(name) };
        let (state, reason) = if is_stopped {
            state_of_stopped(master.current(), removed)
        } else if !waits_for.is_empty() {
            state_of_waiting(master, &waits_for)
        } else {
            self.state_of_enabled(name, master)
        };

        // The entries of all nodes that have the service.
        let all: Vec<_> = self.record.nodes.keys().filter_map(|node| self.on(node, name)).collect();

        // Take the addresses from this node's entry, or else from the master's, or else from any.
        let any_entry = all.first().map(|(_, service)| *service);
        let shown = self.own_matching_entry(name, master.service).or(master.service).or(any_entry);

        // Classify the service. It is *new* if no master has had its file yet. A new service is
        // *undefined* if no node has a valid file for it, so it cannot run anywhere.
        let wanted = self.record.wanted.get(name).and_then(|it| it.digest.clone());
        let is_new = !self.record.required.contains(name);
        let is_undefined =
            is_new && wanted.is_none() && all.iter().all(|(_, it)| it.digest.is_none());
        let is_new_to_master = is_new && !is_stopped && master.lacks_service();

        // List all members, unless no node has a valid file for the service (`is_undefined`). In
        // that case, list only the members that have a file for it at all.
        let members = self.config.members.all();
        let listed =
            members.filter(|member| !is_undefined || self.entry(&member.id, name).is_some());

        ServiceReport {
            name: name.to_owned(),
            state,
            verdict: None,
            node: if master.service.is_some() { master.id.map(NodeId::to_string) } else { None },
            since: master.since(state),
            addresses: shown.map(|it| it.addresses.clone()).unwrap_or_default(),
            reason,
            keeps_failing: if is_stopped { None } else { self.last_slow_failure(name) },
            waits_for: waits_for.into_iter().map(str::to_owned).collect(),
            pending: is_new_to_master && (wanted.is_some() || is_undefined),
            wanted,
            removed,
            nodes: listed.filter_map(|member| self.node(member, name, master.service)).collect(),
            warnings: if removed { Vec::new() } else { self.warnings(&all) },
        }
    }

    /// Returns the last failure of the service `name`, if it keeps failing slowly (R305).
    fn last_slow_failure(&self, name: &str) -> Option<ServiceFailure> {
        let chain = self.record.failing.get(name).filter(|it| it.is_outage)?;
        Some(ServiceFailure {
            node: chain.node.clone(),
            service: name.to_owned(),
            step: None,
            reason: chain.reason.clone(),
        })
    }

    /// Finds the master's entry for the service `name`.
    fn master_entry(&self, name: &str) -> MasterEntry<'_> {
        // During a handover, use the entry of the outgoing master, which keeps running its services
        // until its jobs have ended (R181).
        if let Some(outgoing) = &self.status.stopping_master {
            let service = self.entry(outgoing, name);
            return MasterEntry { id: Some(outgoing), service, is_current: service.is_some() };
        }

        let Some(acting) = &self.status.master else {
            return MasterEntry { id: None, service: None, is_current: false };
        };
        let found = self.on(acting.id.as_str(), name);
        MasterEntry {
            id: Some(&acting.id),
            service: found.map(|(_, service)| service),
            is_current: found.is_some_and(|(node, _)| node.term == acting.term.0),
        }
    }

    /// If the service `name` has stopped in a handover, returns the services that are still
    /// stopping.
    fn awaited_by(&self, name: &str) -> Vec<&str> {
        let Some(outgoing) = &self.status.stopping_master else { return Vec::new() };
        let Some((node, service)) = self.on(outgoing.as_str(), name) else { return Vec::new() };
        if service.state != ServiceState::Idle || service.digest.is_none() {
            return Vec::new();
        }

        let stopping = node.services.iter().filter(|(_, it)| it.state == ServiceState::Stopping);
        stopping.map(|(name, _)| name.as_str()).collect()
    }

    /// Returns this node's own report about the service `name`, if its service file is valid and
    /// matches the master's. The caller prefers this report because it lists all addresses of the
    /// service, while the reports of other nodes list only the first few.
    ///
    /// Two command lines have the same digest whatever their keys, so they never match (R302).
    fn own_matching_entry(
        &self,
        name: &str,
        on_master: Option<&LocalService>,
    ) -> Option<&LocalService> {
        let own = self.entry(&self.status.node, name)?;
        let is_same_file =
            |it: &LocalService| it.digest == own.digest && !is_command_line(own.digest.as_ref());
        let is_matching = own.digest.is_some() && on_master.is_none_or(is_same_file);
        is_matching.then_some(own)
    }

    /// Returns the state of a service that should be running, and the reason if it is not running.
    fn state_of_enabled(
        &self,
        name: &str,
        MasterEntry { id, service, is_current }: MasterEntry<'_>,
    ) -> (ServiceState, Option<String>) {
        let Some(master) = id else {
            let reason = match self.status.suspension {
                Some(_) => "everything is stopped for maintenance",
                None => "there is no master",
            };
            return (ServiceState::Idle, Some(reason.to_owned()));
        };
        let Some(service) = service else {
            let reason = format!("the master, {master}, lacks it");
            return (ServiceState::Idle, Some(reason));
        };

        let is_handing_over = self.status.stopping_master.is_some();
        let is_running = service.state == ServiceState::Running;
        if is_handing_over && !is_running {
            (ServiceState::Stopping, None)
        } else if !is_current || service.state == ServiceState::Stopped {
            // The master has not reported since it was elected, or since the service was enabled.
            (ServiceState::Starting, None)
        } else if service.state == ServiceState::Idle {
            (ServiceState::Idle, obstacle_of(service))
        } else if is_running && service.refusal.is_some() {
            // The service runs, but a check with `on_fail: down` is failing.
            (ServiceState::Failed, service.refusal.clone())
        } else if is_running && service.is_unconfirmed {
            // The service runs, but a check with `on_fail: down` has no result yet.
            (ServiceState::Starting, None)
        } else {
            (service.state, failure_of(master, name, service))
        }
    }

    /// Returns the warnings for a service. `entries` are those of all nodes that have the service.
    fn warnings(&self, entries: &[(&NodeServices, &LocalService)]) -> Vec<String> {
        let mut warnings = Vec::new();

        let has_expiring_addresses =
            entries.iter().any(|(_, it)| !it.addresses.is_empty() && !it.is_permanent);
        if has_expiring_addresses && lease_tail(&self.config.timing).is_none() {
            warnings.push(SHORT_LEASE.to_owned());
        }
        if entries.iter().any(|(_, it)| it.is_permanent) {
            warnings.push(PERMANENT.to_owned());
        }
        if entries.iter().any(|(node, it)| it.has_stop_step && !node.is_fenced) {
            warnings.push(UNFENCED.to_owned());
        }
        warnings
    }

    /// Returns the status of the service `name` on `member`. Returns `None` if the member does not
    /// have the service and is not expected to have it.
    fn node(
        &self,
        member: &Member,
        name: &str,
        on_master: Option<&LocalService>,
    ) -> Option<ServiceNodeReport> {
        let service = self.entry(&member.id, name);
        let should_have_it = member.role == MemberRole::Voter && !self.is_removed(name);
        if service.is_none() && !should_have_it {
            return None;
        }
        let digest = service.and_then(|it| it.digest.clone());

        // Find the digest of the service file that this member should have. If the replicated
        // record specifies none, use the digest of the master's file.
        let wanted = self.record.wanted.get(name).map(|it| &it.digest);
        let wanted = wanted.or(on_master.map(|it| &it.digest)).and_then(Option::as_ref);

        let is_down = self.is_down(member);
        let (problem, obstacle) = self.obstacle(member, name, service).unzip();

        // Show no failure if the node is unreachable. Also show none if the state is `Failed`,
        // because the service's `reason` already contains the failure.
        let failure = match service {
            Some(it) if it.state != ServiceState::Failed && !is_down => {
                it.failure.clone().or(it.awaits_backup.then(|| AWAITS_BACKUP.to_owned()))
            }
            Some(_) | None => None,
        };

        Some(ServiceNodeReport {
            node: member.id.to_string(),
            state: service.map(|it| if is_down { ServiceState::Idle } else { it.state }),
            differs: digest.as_ref().zip(wanted).is_some_and(|(own, wanted)| differs(own, wanted)),
            conflicts: service.is_some_and(|it| self.conflicts(member, name, it)),
            trial_ms: service.and_then(|it| it.trial_ms),
            has_failed_run: service.is_some_and(|it| it.has_failed_run),
            has_failed_before_stop: service.is_some_and(|it| it.has_failed_before_stop),
            endurance: service.map(|it| it.endurance).unwrap_or_default(),
            overrun_stop_ms: if is_down { None } else { service.and_then(|it| it.overrun_stop_ms) },
            last_failure: service
                .and_then(|it| ServiceFailure::of_last_run(member.id.as_str(), name, it)),
            digest,
            ready: obstacle.is_none() && self.would_run(member, name, service),
            problem,
            obstacle,
            mistake: service.and_then(|it| it.mistake.clone()),
            probe_limit: service.and_then(|it| it.probe_limit.clone()),
            failure,
        })
    }

    /// Returns the most important reason why `member` cannot run the service `name`, as a category
    /// and as a text. `service` is the member's entry. The first matching condition wins.
    fn obstacle(
        &self,
        member: &Member,
        name: &str,
        service: Option<&LocalService>,
    ) -> Option<(ServiceProblem, String)> {
        if self.is_down(member) {
            return Some((Unreachable, "it is not reachable".to_owned()));
        }
        let Some(service) = service else {
            let entries = self.record.nodes.values().filter_map(|node| node.services.get(name));
            let mut digests = entries.map(|entry| entry.digest.as_ref());
            if digests.any(is_command_line) {
                return Some((Missing, NO_PROGRAM.to_owned()));
            }
            return Some((Missing, format!("it lacks services/{name}.yaml")));
        };

        let reported = obstacle_of(service);
        if service.has_failed_stop {
            reported.map(|why| (FailedStop, why))
        } else if self.is_removed(name) {
            Some((Removed, LEFT_OVER.to_owned()))
        } else if service.mistake.is_some() && service.digest.is_none() {
            reported.map(|why| (Mistake, why))
        } else if member.role != MemberRole::Voter {
            Some((NeverLeads, reported.unwrap_or_else(|| NEVER_LEADS.to_owned())))
        } else if self.record.is_outdated(name, service) && service.obstacle.is_none() {
            let why = if self.conflicts(member, name, service) { CONFLICT } else { OUTDATED };
            Some((Outdated, why.to_owned()))
        } else {
            reported.map(|why| (CannotRun, why))
        }
    }

    /// Returns whether `member` is a voter whose service file conflicts with the version that all
    /// nodes should have.
    fn conflicts(&self, member: &Member, name: &str, service: &LocalService) -> bool {
        member.role == MemberRole::Voter && self.record.conflicts(name, service)
    }

    /// Returns whether `member` has a vote, and this node cannot reach it.
    fn is_down(&self, member: &Member) -> bool {
        member.votes()
            && self.status.peers.iter().any(|peer| peer.id == member.id && !peer.is_heard)
    }

    fn is_removed(&self, name: &str) -> bool {
        self.record.wanted.get(name).is_some_and(|it| it.digest.is_none())
    }

    /// Returns whether `member` is expected to be able to run the service `name`. The election's
    /// ranking must say so, and the service must not have failed on that member. `service` is the
    /// member's own report about the service.
    fn would_run(&self, member: &Member, name: &str, service: Option<&LocalService>) -> bool {
        self.ranking.iter().any(|it| it.id == member.id && it.prospect.would_run(name))
            && service.is_none_or(|it| it.state != ServiceState::Failed)
    }

    /// Returns the entry of `node` for the service `name`, if the node has the service.
    fn entry(&self, node: &NodeId, name: &str) -> Option<&LocalService> {
        self.on(node.as_str(), name).map(|(_, service)| service)
    }

    /// Looks up the service `name` on `node` in the replicated record. Returns the node's whole
    /// entry and the entry of that service, or `None` if the node does not have the service.
    fn on(&self, node: &str, name: &str) -> Option<(&NodeServices, &LocalService)> {
        let node = self.record.nodes.get(node)?;
        Some((node, node.services.get(name)?))
    }
}

/// Returns the state of a service that an operator has stopped or removed, and the reason for that
/// state. `on_master` is what the master has reported about the service in its current term, if
/// anything.
fn state_of_stopped(
    on_master: Option<&LocalService>,
    is_removed: bool,
) -> (ServiceState, Option<String>) {
    if let Some(service) = on_master {
        if service.has_failed_stop {
            return (ServiceState::Failed, service.obstacle.clone());
        }

        let has_stopped = service.state == ServiceState::Stopped || service.digest.is_none();
        if !has_stopped {
            return (ServiceState::Stopping, None);
        }
    }
    (ServiceState::Stopped, is_removed.then(|| "it was removed".to_owned()))
}

/// Returns the state of a service that has stopped in a handover, and the reason for that state.
/// The `awaited` services are still stopping (R298).
fn state_of_waiting(master: MasterEntry<'_>, awaited: &[&str]) -> (ServiceState, Option<String>) {
    let is_outage = master.service.is_some_and(|it| it.has_waited_too_long);
    let state = if is_outage { ServiceState::Idle } else { ServiceState::Stopping };
    (state, Some(format!("it is waiting for {} to stop", names::abridged(awaited, awaited.len()))))
}

/// Describes the service's current failure on the master, if there is one. If that failure is also
/// recorded as `last_failure`, a more detailed description is available, and is used.
fn failure_of(master: &NodeId, name: &str, service: &LocalService) -> Option<String> {
    if service.failure != service.last_failure {
        return service.failure.clone();
    }
    ServiceFailure::of_last_run(master.as_str(), name, service).map(|it| it.detail())
}

/// Returns the reason why a node cannot run `service`, worded so that it can be shown on any node.
fn obstacle_of(service: &LocalService) -> Option<String> {
    // `counts` is false only for a newly added file that is invalid. Such an entry has no
    // `obstacle` of its own.
    let is_unusable = service.mistake.is_some() && !service.counts();
    if is_unusable {
        return Some(HAS_MISTAKE.to_owned());
    }

    // Build this message here instead of using `service.obstacle`. An entry that release 0.11 has
    // stored says "this node" in that field, which is misleading when another node shows the text.
    if service.has_failed_run
        && let Some(why) = &service.last_failure
    {
        return Some(format!("its last run has failed: {why}"));
    }

    if is_unread(service) {
        return Some(NO_RUNNER.to_owned());
    }
    service.obstacle.clone()
}
