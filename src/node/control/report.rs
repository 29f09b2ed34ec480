//! Converts the node's internal state to the reports that the control socket returns: the status,
//! and the outcomes of handovers and edits.

mod outcomes;
mod failover;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_network::ConnectionStatus;
use quorate_network::peer_info::PeerInfo;
use quorate_protocol::effects::ChangeReason;
use quorate_protocol::holders::HolderReports;
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::outlook::PendingFailback;
use quorate_protocol::status::{
    FailoverBlocker, KnownMaster, MasterSource, PeerStatus, Predecessor, Status, Suspension,
    TermEnd,
};
use quorate_protocol::types::NodeId;
use quorate_settings::duration;
use quorate_system::clock;
use quorate_wire::control::{
    ClockReport, FailbackReport, MasterReport, NewcomerReport, OverrideReport, PeerReport,
    QuorumReport, RoomReport, SCHEMA, SaidReport, StatusReport,
};
use quorate_wire::json::milliseconds;
use quorate_wire::services::ServiceReport;
use quorate_wire::words::Word;

use self::failover::failover_blockers;
use crate::core::driver::View;
use crate::core::tenants::StopTime;
use crate::documents::position_report;
use crate::health::fitness::FitnessReport;
use crate::workload::usual_programs;

pub use failover::ranking;
pub use outcomes::{edit, handover};
pub(crate) use outcomes::{edit_advised, waits_for_holder, with_outlook};

/// The inputs of a status report that come from the rest of the daemon, not from the election state
/// in `View`.
#[derive(Clone, Debug)]
pub struct StatusInputs {
    /// The time since the last step of the election loop.
    pub core_age: Duration,
    /// The time since the daemon started.
    pub uptime: Duration,
    /// The health of this node, and any reasons why it should not be master.
    pub fitness: FitnessReport,
    /// The members that have joined, but cannot vote yet.
    pub newcomers: Vec<NewcomerReport>,
    /// Messages about current problems with this node's identity, such as its removal from the
    /// cluster.
    pub identity_problems: Vec<String>,
    /// The changed keys of node.yaml that only take effect at the next start.
    pub needs_restart: Vec<&'static str>,
    /// The warning that `quorate recover` has left in cluster.yaml under the key `forced`, if any.
    pub forced: Option<String>,
    /// The free space of the state directory's file system.
    pub room: Option<RoomReport>,
    /// The number of programs that run because this node is master, and that have no cgroup of
    /// their own.
    pub uncontained: usize,
    pub services: Vec<ServiceReport>,
}

/// Builds the status report, without findings and without the states of checks.
pub fn status(view: &View, inputs: StatusInputs) -> StatusReport {
    let View { status, committed, accepted, .. } = view;
    let FormerMasters { unfenced, not_undone, awaited } = FormerMasters::of(view);
    let programs = usual_programs::recorded(view);

    // This node can vote if its disk can store the vote, and the election code reports it as ready.
    // A node that is stopping, for example, is not ready.
    let is_unready = status.blockers.contains(&FailoverBlocker::NotVoteReady(status.node.clone()));
    let is_disk_refusing = inputs.room.as_ref().is_some_and(|it| it.refusal.is_some());
    let is_vote_ready = !is_unready && !is_disk_refusing && !status.is_storage_failed;

    // The master asks each voter to promise not to elect another node for the time
    // `promise_length`. With adaptive timing this time varies, and `promise_reason` says why it was
    // chosen. Otherwise the time is fixed, and the report omits the reason.
    let (promise_length, promise_reason) = &status.promise_asked;
    let is_adaptive = status.timing.adapt().is_some();

    StatusReport {
        summary: None,
        findings: Vec::new(),
        machines: Vec::new(),
        relays: Vec::new(),
        member: accepted.config.members.find(&status.node).map(|it| it.role.into()),
        vote_ready: Some(is_vote_ready),
        watchdog_armed: inputs.fitness.is_watchdog_armed,
        schema: SCHEMA,
        node: status.node.to_string(),
        storage: status.storage.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster: status.cluster_name.to_string(),
        cluster_id: status.cluster.to_string(),
        generation: status.generation,
        role: status.current_role.into(),
        term: status.term.0,
        master: status.master.as_ref().map(master),
        since_ms: milliseconds(status.since),
        reason: reason(status),
        released: status.master.is_none()
            && matches!(status.reason, Some(ChangeReason::Released | ChangeReason::Stopped(_))),
        changes: status.changes,
        acting_left_ms: acting_left(status).map(milliseconds),
        lease_left_ms: status.lease_left.map(milliseconds),
        promised_to: status.promise.as_ref().map(|(to, _)| to.to_string()),
        promise_left_ms: status.promise.as_ref().map(|(_, left)| milliseconds(*left)),
        quiet_left_ms: status.quiet_left.map(milliseconds),
        hold_off_left_ms: status.hold_off_left.map(milliseconds),
        storage_failed: status.is_storage_failed,
        withdrawn: status.withdrawn.clone(),
        room: inputs.room,
        quorum: QuorumReport {
            ok: status.quorum_have >= status.quorum_need,
            have: status.quorum_have,
            need: status.quorum_need,
        },
        accepted: position_report(status.accepted),
        committed: position_report(status.committed),
        revision: status.revision,
        dead_after_ms: milliseconds(status.timing.dead_after()),
        heartbeat_ms: milliseconds(status.timing.heartbeat()),
        promise_ms: milliseconds(*promise_length),
        promise_reason: is_adaptive.then(|| promise_reason.to_string()),
        peers: status.peers.iter().map(|it| peer(it, &view.connections)).collect(),
        blockers: failover_blockers(status, &committed.config),
        ranking: ranking(status, &view.ranking),
        core_age_ms: milliseconds(inputs.core_age),
        objections: objections(status, inputs.fitness.objections),
        health: inputs.fitness.health,
        freshness: inputs.fitness.freshness,
        watchdog: inputs.fitness.watchdog,
        overrides: overrides(&committed.config),
        suspended: suspension(status, unfenced.iter().chain(&not_undone)).map(Word::from),
        stopping: stopping(view),
        awaits_copy: status.awaits_copy,
        not_undone,
        awaited,
        newcomers: inputs.newcomers,
        identity_problems: inputs.identity_problems,
        needs_restart: inputs.needs_restart.iter().map(ToString::to_string).collect(),
        forced: inputs.forced,
        unfenced,
        uncontained: inputs.uncontained,
        missing_programs: programs.missing,
        failing_programs: programs.failing,
        services: inputs.services,
        monitoring: None,
        pid: std::process::id(),
        uptime_ms: milliseconds(inputs.uptime),
    }
}

/// The former masters that may still hold resources, such as an address or a mount.
struct FormerMasters {
    /// The nodes that still have to be fenced.
    unfenced: Vec<String>,
    /// The nodes for which the operator is warned that they have not cleaned up. These are the
    /// former masters that will not be fenced, and any node that has failed to stop a service.
    not_undone: Vec<String>,
    /// Those nodes from `unfenced` and `not_undone` for which the newly elected master is waiting.
    awaited: Vec<String>,
}

impl FormerMasters {
    fn of(View { status, holder_record, .. }: &View) -> Self {
        let reports = HolderReports::of(status);
        let unfenced = holder_record.unfenced(&reports);
        let not_undone = holder_record.not_undone(&reports);
        let uncleaned = &unfenced | &not_undone;
        let awaited = &holder_record.awaited & &uncleaned;

        let to_strings = |nodes: BTreeSet<NodeId>| -> Vec<String> {
            nodes.iter().map(NodeId::to_string).collect()
        };
        Self {
            unfenced: to_strings(unfenced),
            not_undone: to_strings(not_undone),
            awaited: to_strings(awaited),
        }
    }
}

/// If the master is stopping, returns a message about what it is waiting for.
fn stopping(view: &View) -> Option<String> {
    let master = view.status.stopping_master.as_ref()?;
    Some(match view.waits_for {
        Some(stop) => format!("{master} is stopping, waiting for {}", awaited_stop(stop)),
        None => format!("{master} is stopping its programs and hooks"),
    })
}

/// Describes what a planned stop is waiting for, with its time limit, as in `a job (at most 5m)`.
pub(crate) fn awaited_stop(stop: StopTime) -> String {
    let (what, limit) = match stop {
        StopTime::Program(grace) => ("a program of `quorate run`", grace),
        StopTime::Job(grace) => ("a job", grace),
        StopTime::Services(limit) => ("the services", limit),
        StopTime::Hooks(limit) => ("hook backup", limit),
    };
    format!("{what} (at most {})", duration::show(limit))
}

/// Returns the reason for the last change of master. The best reason is how the previous master's
/// term ended. If that is unknown, the text says how this node learned of the new master.
fn reason(status: &Status) -> String {
    if let Some(Predecessor { id, end }) = &status.predecessor {
        return match end {
            TermEnd::Silent => format!("{id} stopped responding"),
            TermEnd::Crashed => format!("the daemon of {id} crashed"),
            TermEnd::Released => format!("{id} gave up mastership"),
            TermEnd::Stopped(why) => format!("{id} gave up mastership: {why}"),
        };
    }

    let Some(how_learned) = &status.reason else {
        return "no master seen since the start".to_owned();
    };

    // `how_learned` may say that a peer told this node about the new master (`ToldBy`). If the
    // master's own heartbeats have arrived since, report instead that the master announced itself.
    let is_direct =
        status.master.as_ref().is_some_and(|it| it.master_source == MasterSource::Direct);
    if is_direct && matches!(how_learned, ChangeReason::ToldBy(_)) {
        return ChangeReason::Announced.to_string();
    }
    how_learned.to_string()
}

/// Returns all reasons why this node should not be master: the `health_objections`, and
/// `status.fault` if it is set. That is a fault which would cause a failover if automatic failover
/// were not switched off.
fn objections(status: &Status, health_objections: Vec<String>) -> Vec<String> {
    let fault = status.fault.as_ref().map(|fault| {
        format!("mastership: {fault}; it stays master, because mastership moves only on request")
    });
    health_objections.into_iter().chain(fault).collect()
}

/// Converts a pending failback (the automatic handover to a preferred node) to its report.
pub fn failback(next: &PendingFailback) -> FailbackReport {
    let PendingFailback { to, left, delay, doublings } = next;
    FailbackReport {
        to: to.to_string(),
        left_ms: milliseconds(*left),
        delay_ms: milliseconds(*delay),
        doublings: *doublings,
    }
}

/// Returns the progress of `quorate maintenance on --stop`, if that is in effect. It is `Stopping`
/// for as long as any node may still hold resources from its time as master (R77).
///
/// `holders` are the former masters that have neither cleaned up nor been fenced.
fn suspension<'a>(
    status: &Status,
    mut holders: impl Iterator<Item = &'a String>,
) -> Option<Suspension> {
    let suspension = status.suspension?;

    let mut cleanup_states = status.peers.iter().filter_map(|peer| peer.undo).chain([status.undo]);
    let is_cleanup_pending = cleanup_states.any(|state| state.open_term().is_some());
    let has_holders = holders.next().is_some();
    Some(if is_cleanup_pending || has_holders { Suspension::Stopping } else { suspension })
}

/// Returns the temporary overrides in `config`: the maintenance mode first, then each node on
/// standby.
pub fn overrides(config: &ClusterConfig) -> Vec<OverrideReport> {
    const DAY_MS: u64 = 24 * 3600 * 1000;
    let report = |what: &str, node: Option<&NodeId>, entry: &Override| OverrideReport {
        what: what.to_owned(),
        node: node.map(NodeId::to_string),
        by: Some(entry.by.to_string()).filter(|by| !by.is_empty()),
        since: entry.since.map(clock::wall_text_of_seconds),
        until: entry.until.map(clock::wall_text_of_seconds),
        overdue: entry.until.is_none()
            && entry.since.is_some_and(|since| clock::wall_ms().saturating_sub(since) > DAY_MS),
    };

    let maintenance = config.maintenance.as_ref().map(|entry| report("maintenance", None, entry));
    let standby = config.members.all().filter_map(|member| {
        let entry = member.standby.as_ref()?;
        Some(report("standby", Some(&member.id), entry))
    });
    maintenance.into_iter().chain(standby).collect()
}

/// Formats the status as a few lines for the log.
pub fn lines(report: &StatusReport) -> Vec<String> {
    let master = report.master.as_ref().map_or("none", |master| master.id.as_str());
    let mut lines = vec![format!(
        "status: {}, term {}, master {master} for {} ms ({}); quorum {} of {} needed; \
         cluster.yaml ({}, {}) revision {}; {} changes of master in {} ms",
        report.role,
        report.term,
        report.since_ms,
        report.reason,
        report.quorum.have,
        report.quorum.need,
        report.committed.term,
        report.committed.version,
        report.revision,
        report.changes,
        report.uptime_ms,
    )];

    if let Some(why) = &report.withdrawn {
        lines.push(format!("status: inactive: {why}"));
    } else if report.storage_failed {
        lines.push("status: storage failed; repair the disk and restart".to_owned());
    }

    lines.extend(report.objections.iter().map(|what| format!("status: not eligible: {what}")));
    lines.extend(report.peers.iter().map(|peer| {
        let heard = if peer.heard { "reachable" } else { "unreachable" };
        let back = match peer.hears_us {
            Some(true) => "receives our messages",
            Some(false) => "does not receive our messages",
            None => "unknown whether it receives our messages",
        };
        format!("status: peer {} at {}: {heard}, {back}; {}", peer.id, peer.address, peer.link)
    }));
    lines.extend(report.blockers.iter().map(|what| format!("status: blocks a failover: {what}")));

    lines
}

fn master(master: &KnownMaster) -> MasterReport {
    MasterReport {
        id: master.id.to_string(),
        address: master.address.to_string(),
        term: master.term.0,
        known: MasterReport::spell(&master.master_source),
    }
}

fn peer(peer: &PeerStatus, connections: &BTreeMap<NodeId, ConnectionStatus>) -> PeerReport {
    let connection = connections.get(&peer.id);
    PeerReport {
        id: peer.id.to_string(),
        address: peer.address.to_string(),
        role: peer.role.into(),
        heard: peer.is_heard,
        hears_us: peer.hears_us,
        last_heard_ms: peer.last_heard.map(milliseconds),
        streak_ms: peer.streak.map(milliseconds),
        round_trip_us: peer.round_trip.map(microseconds),
        position: peer.position.map(position_report),
        term: peer.term.map(|term| term.0),
        vote_ready: peer.is_vote_ready,
        hold_off_left_ms: peer.hold_off_left.map(milliseconds),
        follows: peer.follows.as_ref().map(NodeId::to_string),
        hears: peer.hears.iter().map(NodeId::to_string).collect(),
        clock_deviant: peer.is_clock_deviant,
        clock: peer
            .clock
            .map(|rate| ClockReport { off_ppm: rate.off_ppm, within_ppm: rate.within_ppm }),
        healthy: peer.is_healthy,
        freshness: peer.freshness,
        link: connection.map_or_else(|| "not tried yet".to_owned(), |seen| seen.link.clone()),
        link_state: connection.map(|seen| seen.link_state).unwrap_or_default(),
        dials: connection.and_then(|seen| seen.dialing.map(Word::from)),
        dial_failure: connection.and_then(|seen| seen.dial_failure.clone()),
        said: connection.map(peer_greeting).unwrap_or_default(),
    }
}

/// Returns what the peer has reported about itself on this connection.
fn peer_greeting(connection: &ConnectionStatus) -> SaidReport {
    let PeerInfo { release, protocol, call, passed_over, unknown, http, .. } =
        connection.peer_info.clone();
    let address = connection.says.clone();
    let is_calling = connection.is_calling;
    SaidReport { release, protocol, address, http, call, is_calling, passed_over, unknown }
}

/// Returns how much longer this node may act as master. The deadline is measured on both the
/// boot-time clock and the raw clock, and the shorter remaining time counts (R21).
fn acting_left(status: &Status) -> Option<Duration> {
    let until = status.acting_until?;
    let boot = until.boot_ns.saturating_sub(status.at.boot_ns);
    let raw = until.raw_ns.saturating_sub(status.at.raw_ns);
    Some(Duration::from_nanos(boot.min(raw)))
}

fn microseconds(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}
