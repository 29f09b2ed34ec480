//! The services of the cluster, from what each node has reported.

use std::collections::BTreeSet;

use quorate_config::wire::service_failure::ServiceFailure;
use quorate_config::wire::services::ServiceProblem::{
    CannotRun, FailedStop, Missing, Mistake, NeverLeads, OlderRelease, Outdated, Removed,
    Unreachable,
};
use quorate_config::wire::services::{
    AWAITS_BACKUP, HAS_MISTAKE, LocalService, NodeServices, OLDER_RELEASE, ServiceNodeReport,
    ServiceRecord, ServiceReport, ServiceState,
};
use quorate_protocol::membership::{ClusterConfig, Member, MemberRole};
use quorate_protocol::status::{RankedMember, Status};
use quorate_protocol::types::NodeId;
use quorate_system::clock;

use super::NO_RUNNER;
use super::order::is_unread;
use super::session::lease_tail;
use crate::core::driver::View;

const NEVER_LEADS: &str = "its role cannot be master";
const OUTDATED: &str = "its definition is outdated";
const CONFLICT: &str = "its definition conflicts with the wanted one";
const LEFT_OVER: &str = "it still has the file of the removed service";
const SHORT_LEASE: &str = "the lifetime of its addresses does not fit into a lease of this \
    timing: if all processes of quorate are killed at once, an address can stay for up to 3 s, \
    beside the next master's";
const PERMANENT: &str = "its addresses or routes have no lifetime: if all processes of quorate \
    are killed, they stay until the service runner starts again";
const UNFENCED: &str = "when the lease is lost, its `stop` can only be tried, and neither a \
    fence hook nor a watchdog is configured";

/// `stopped` are the services that cluster.yaml lists as stopped, and `older` the members whose
/// release has no services.
pub fn services(
    record: &ServiceRecord,
    View { status, ranking, committed, .. }: &View,
    stopped: &BTreeSet<String>,
    older: &BTreeSet<NodeId>,
) -> Vec<ServiceReport> {
    let names: BTreeSet<&String> =
        record.nodes.values().flat_map(|node| node.services.keys()).collect();
    let view = RecordView { record, status, ranking, config: &committed.config, older };
    names.into_iter().map(|name| view.service(name, stopped)).collect()
}

struct RecordView<'a> {
    record: &'a ServiceRecord,
    status: &'a Status,
    ranking: &'a [RankedMember],
    config: &'a ClusterConfig,
    older: &'a BTreeSet<NodeId>,
}

impl RecordView<'_> {
    fn service(&self, name: &str, stopped: &BTreeSet<String>) -> ServiceReport {
        // The services of a master that hands over run until its jobs have ended (R181).
        let is_handing_over = self.status.stopping_master.is_some();
        let acting = if is_handing_over { None } else { self.status.master.as_ref() };
        let master = acting.map(|it| &it.id).or(self.status.stopping_master.as_ref());
        let on_master = master.and_then(|master| self.on(master.as_str(), name));
        let is_current =
            on_master.is_some_and(|(node, _)| acting.is_none_or(|it| node.term == it.term.0));
        let service = on_master.map(|(_, service)| service);
        let is_over = |it: &LocalService| it.state == ServiceState::Stopped || it.digest.is_none();
        let removed = self.is_removed(name);
        let is_stopped = removed || stopped.contains(name);
        let (state, reason) = match (master, service) {
            (_, Some(it)) if is_current && is_stopped && it.has_failed_stop => {
                (ServiceState::Failed, it.obstacle.clone())
            }
            (_, Some(it)) if is_current && is_stopped && !is_over(it) => {
                (ServiceState::Stopping, None)
            }
            _ if is_stopped => {
                (ServiceState::Stopped, removed.then(|| "it was removed".to_owned()))
            }
            (None, _) => (ServiceState::Idle, Some("there is no master".to_owned())),
            (Some(master), None) if self.older.contains(master) => {
                (ServiceState::Idle, Some(format!("the master is {master}, and {OLDER_RELEASE}")))
            }
            (Some(master), None) => {
                (ServiceState::Idle, Some(format!("the master, {master}, lacks it")))
            }
            (Some(_), Some(it)) if acting.is_none() && it.state != ServiceState::Running => {
                (ServiceState::Stopping, None)
            }
            (Some(_), Some(it)) if !is_current || it.state == ServiceState::Stopped => {
                (ServiceState::Starting, None)
            }
            (Some(_), Some(it)) if it.state == ServiceState::Idle => (it.state, obstacle_of(it)),
            (Some(_), Some(it)) if it.state == ServiceState::Running && it.refusal.is_some() => {
                (ServiceState::Failed, it.refusal.clone())
            }
            (Some(_), Some(it)) if it.state == ServiceState::Running && it.is_unconfirmed => {
                (ServiceState::Starting, None)
            }
            (Some(master), Some(it)) => (it.state, failure_of(master, name, it)),
        };
        let all: Vec<_> = self.record.nodes.keys().filter_map(|node| self.on(node, name)).collect();
        let own = self
            .on(self.status.node.as_str(), name)
            .map(|(_, service)| service)
            .filter(|it| it.digest.is_some());
        // The record has only the first addresses of the master.
        let own = own.filter(|own| service.is_none_or(|it| it.digest == own.digest));
        let shown = own.or(service).or(all.first().map(|(_, service)| *service));
        let has_addresses = all.iter().any(|(_, it)| !it.addresses.is_empty() && !it.is_permanent);
        let warnings = [
            (has_addresses && lease_tail(&self.config.timing).is_none(), SHORT_LEASE),
            (all.iter().any(|(_, it)| it.is_permanent), PERMANENT),
            (all.iter().any(|(node, it)| it.has_stop_step && !node.is_fenced), UNFENCED),
        ];
        let since = service.filter(|it| is_current && it.state == state && it.since_ms > 0);
        let wanted = self.record.wanted.get(name).and_then(|it| it.digest.clone());
        let is_lacking = master.is_some() && service.is_none() && !is_stopped;
        // Nobody can run or pull a new service whose only file has an error.
        let is_new = !self.record.required.contains(name);
        let is_undefined =
            is_new && wanted.is_none() && all.iter().all(|(_, it)| it.digest.is_none());
        ServiceReport {
            name: name.to_owned(),
            state,
            node: if service.is_some() { master.map(NodeId::to_string) } else { None },
            since: since.map(|it| clock::wall_text_of(it.since_ms.saturating_mul(1_000_000))),
            addresses: shown.map(|it| it.addresses.clone()).unwrap_or_default(),
            reason,
            pending: is_lacking && is_new && (wanted.is_some() || is_undefined),
            wanted,
            removed,
            nodes: self
                .config
                .members
                .all()
                .filter(|member| !is_undefined || self.on(member.id.as_str(), name).is_some())
                .filter_map(|member| self.node(member, name, service))
                .collect(),
            warnings: warnings
                .into_iter()
                .filter(|(applies, _)| *applies && !removed)
                .map(|(_, text)| text.to_owned())
                .collect(),
        }
    }

    fn node(
        &self,
        member: &Member,
        name: &str,
        on_master: Option<&LocalService>,
    ) -> Option<ServiceNodeReport> {
        let service = self.on(member.id.as_str(), name).map(|(_, service)| service);
        let digest = service.and_then(|it| it.digest.clone());
        let wanted = self.record.wanted.get(name).map(|it| &it.digest);
        let wanted = wanted.or(on_master.map(|it| &it.digest)).and_then(Option::as_ref);
        let is_outdated = service.is_some_and(|it| self.record.is_outdated(name, it));
        let conflicts = member.role == MemberRole::Voter
            && service.is_some_and(|it| self.record.conflicts(name, it));
        let is_down = self.status.peers.iter().any(|peer| peer.id == member.id && !peer.is_heard)
            && member.votes();
        let (problem, obstacle) = match service {
            None if member.role != MemberRole::Voter || self.is_removed(name) => return None,
            _ if is_down => (Unreachable, Some("it is not reachable".to_owned())),
            None if self.older.contains(&member.id) => {
                (OlderRelease, Some(OLDER_RELEASE.to_owned()))
            }
            None => (Missing, Some(format!("it lacks services/{name}.yaml"))),
            Some(it) if it.has_failed_stop => (FailedStop, obstacle_of(it)),
            Some(_) if self.is_removed(name) => (Removed, Some(LEFT_OVER.to_owned())),
            Some(it) if it.mistake.is_some() && it.digest.is_none() => (Mistake, obstacle_of(it)),
            Some(it)
                if member.role == MemberRole::Voter && is_outdated && it.obstacle.is_none() =>
            {
                (Outdated, Some(if conflicts { CONFLICT } else { OUTDATED }.to_owned()))
            }
            Some(it) if member.role == MemberRole::Voter => (CannotRun, obstacle_of(it)),
            Some(it) => (NeverLeads, obstacle_of(it).or(Some(NEVER_LEADS.to_owned()))),
        };
        Some(ServiceNodeReport {
            node: member.id.to_string(),
            state: service.map(|it| if is_down { ServiceState::Idle } else { it.state }),
            differs: digest.as_ref().zip(wanted).is_some_and(|(own, wanted)| own != wanted),
            conflicts,
            trial_ms: service.and_then(|it| it.trial_ms),
            has_failed_run: service.is_some_and(|it| it.has_failed_run),
            last_failure: service
                .and_then(|it| ServiceFailure::of_last_run(member.id.as_str(), name, it)),
            digest,
            ready: obstacle.is_none() && self.would_run(member, name, service),
            problem: obstacle.as_ref().map(|_| problem),
            obstacle,
            mistake: service.and_then(|it| it.mistake.clone()),
            probe_limit: service.and_then(|it| it.probe_limit.clone()),
            failure: service.filter(|it| it.state != ServiceState::Failed && !is_down).and_then(
                |it| it.failure.clone().or(it.awaits_backup.then(|| AWAITS_BACKUP.to_owned())),
            ),
        })
    }

    fn is_removed(&self, name: &str) -> bool {
        self.record.wanted.get(name).is_some_and(|it| it.digest.is_none())
    }

    /// The verdict of the election, by which mastership moves. A master has to show it.
    fn would_run(&self, member: &Member, name: &str, service: Option<&LocalService>) -> bool {
        self.ranking.iter().any(|it| it.id == member.id && it.prospect.would_run(name))
            && service.is_none_or(|it| it.state != ServiceState::Failed)
    }

    fn on(&self, node: &str, name: &str) -> Option<(&NodeServices, &LocalService)> {
        // A node that was downgraded leaves its entry behind.
        let is_current = |_: &_| self.older.iter().all(|it| it.as_str() != node);
        let node = self.record.nodes.get(node).filter(is_current)?;
        Some((node, node.services.get(name)?))
    }
}

fn failure_of(master: &NodeId, name: &str, service: &LocalService) -> Option<String> {
    if service.failure != service.last_failure {
        return service.failure.clone();
    }
    ServiceFailure::of_last_run(master.as_str(), name, service).map(|it| it.detail())
}

fn obstacle_of(service: &LocalService) -> Option<String> {
    let is_unusable = service.mistake.is_some() && !service.counts();
    if is_unusable {
        return Some(HAS_MISTAKE.to_owned());
    }
    // A runner of 0.11 writes "this node", which is wrong on all others.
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
