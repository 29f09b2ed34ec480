//! Converts a node's view to the reports that people and programs read.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_config::settings::{duration, names};
use quorate_config::wire::codes::{self, Code};
use quorate_config::wire::control::{
    ClockReport, EditReport, FailbackReport, HandoverReport, MasterReport, NewcomerReport,
    NextStepReport, OverrideReport, PeerReport, QuorumReport, RankReport, RankingReport,
    RoomReport, SCHEMA, SaidReport, StatusReport,
};
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::services::ServiceReport;
use quorate_config::wire::words::{EditVerdict, HandoverOutcome, Word};
use quorate_protocol::effects::{ChangeReason, ClientReply, EditOutcome};
use quorate_protocol::holders::HolderReports;
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::membership::{MemberRole, Policy, Unheard};
use quorate_protocol::message::HandoverRefusal;
use quorate_protocol::outlook::{NextStep, PendingFailback};
use quorate_protocol::status::{
    FailoverBlocker, Ineligibility, KnownMaster, LagLimit, MasterSource, PeerStatus, Predecessor,
    RankedMember, Status, Suspension, TermEnd,
};
use quorate_protocol::time::as_ms;
use quorate_protocol::types::NodeId;
use quorate_system::clock;

use crate::core::driver::View;
use crate::core::lease_holders::StopTime;
use crate::documents::position_report;
use crate::health::fitness::FitnessReport;
use crate::network::ConnectionStatus;
use crate::network::peer_info::PeerInfo;
use crate::workload::usual_programs;

/// What the daemon knows in addition to the node.
#[derive(Clone, Debug)]
pub struct StatusInputs {
    /// The time since the last step of the election loop.
    pub core_age: Duration,
    /// The time since the daemon started.
    pub uptime: Duration,
    /// How fit this node is to be master.
    pub fitness: FitnessReport,
    /// Members that are waiting for their vote.
    pub newcomers: Vec<NewcomerReport>,
    /// Current identity problems.
    pub identity_problems: Vec<String>,
    /// Keys of node.yaml that take effect at the next start.
    pub needs_restart: Vec<&'static str>,
    /// The `forced` line of the document, after a forced recovery.
    pub forced: Option<String>,
    /// The free space of the state directory's file system.
    pub room: Option<RoomReport>,
    /// The number of programs under mastership that have no control group.
    pub uncontained: usize,
    pub services: Vec<ServiceReport>,
}

/// The content of `Response::Status`, without checks and findings.
pub fn status(view: &View, around: StatusInputs) -> StatusReport {
    let View { status, committed, accepted, .. } = view;
    let FormerMasters { unfenced, not_undone, awaited } = FormerMasters::of(view);
    let missing = status.master.as_ref().map(|it| usual_programs::missing(committed, it.term));
    let is_unready = status.blockers.contains(&FailoverBlocker::NotVoteReady(status.node.clone()));
    let refuses = around.room.as_ref().is_some_and(|it| it.refusal.is_some());
    StatusReport {
        summary: None,
        findings: Vec::new(),
        machines: Vec::new(),
        relays: Vec::new(),
        member: accepted.config.members.find(&status.node).map(|it| it.role.into()),
        vote_ready: Some(!is_unready && !refuses && !status.is_storage_failed),
        watchdog_armed: around.fitness.is_watchdog_armed,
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
        changes: status.changes,
        acting_left_ms: acting_left(status).map(milliseconds),
        lease_left_ms: status.lease_left.map(milliseconds),
        promised_to: status.promise.as_ref().map(|(to, _)| to.to_string()),
        promise_left_ms: status.promise.as_ref().map(|(_, left)| milliseconds(*left)),
        quiet_left_ms: status.quiet_left.map(milliseconds),
        hold_off_left_ms: status.hold_off_left.map(milliseconds),
        storage_failed: status.is_storage_failed,
        withdrawn: status.withdrawn.clone(),
        room: around.room,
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
        promise_ms: milliseconds(status.promise_asked.0),
        promise_reason: status.timing.adapt().map(|_| status.promise_asked.1.to_string()),
        peers: status.peers.iter().map(|one| peer(one, &view.connections)).collect(),
        blockers: holder(&committed.config)
            .into_iter()
            .map(held)
            .chain(status.blockers.iter().map(|one| blocker(one, status.master.is_some())))
            .collect(),
        ranking: ranking(status, &view.ranking),
        core_age_ms: milliseconds(around.core_age),
        objections: objections(status, around.fitness.objections),
        health: around.fitness.health,
        freshness: around.fitness.freshness,
        watchdog: around.fitness.watchdog,
        overrides: overrides(&committed.config),
        suspended: suspension(status, unfenced.iter().chain(&not_undone)).map(Word::from),
        stopping: stopping(view),
        not_undone,
        awaited,
        newcomers: around.newcomers,
        identity_problems: around.identity_problems,
        needs_restart: around.needs_restart.iter().map(ToString::to_string).collect(),
        forced: around.forced,
        unfenced,
        uncontained: around.uncontained,
        missing_programs: missing.unwrap_or_default(),
        services: around.services,
        monitoring: None,
        pid: std::process::id(),
        uptime_ms: milliseconds(around.uptime),
    }
}

/// The former masters that may still hold something: see the fields of [`StatusReport`].
struct FormerMasters {
    unfenced: Vec<String>,
    not_undone: Vec<String>,
    awaited: Vec<String>,
}

impl FormerMasters {
    fn of(View { status, holders, .. }: &View) -> Self {
        let reports = HolderReports::of(status);
        let unfenced = holders.unfenced(&reports);
        let not_undone = holders.not_undone(&reports);
        let awaited = &holders.awaited & &(&unfenced | &not_undone);
        let [unfenced, not_undone, awaited] =
            [unfenced, not_undone, awaited].map(|it| it.iter().map(NodeId::to_string).collect());
        Self { unfenced, not_undone, awaited }
    }
}

/// What a master that is stopping waits for.
fn stopping(view: &View) -> Option<String> {
    let master = view.status.stopping_master.as_ref()?;
    Some(match view.waits_for {
        Some(stop) => format!("{master} is stopping, waiting for {}", awaited_stop(stop)),
        None => format!("{master} is stopping its programs and hooks"),
    })
}

pub(crate) fn awaited_stop(stop: StopTime) -> String {
    let (what, limit) = match stop {
        StopTime::Program(grace) => ("a program of `quorate run`", grace),
        StopTime::Job(grace) => ("a job", grace),
        StopTime::Services(limit) => ("the services", limit),
        StopTime::Hooks(limit) => ("hook backup", limit),
    };
    format!("{what} (at most {})", duration::show(limit))
}

/// The reason for the current master: how the previous mastership ended says more than how this one
/// became known.
fn reason(status: &Status) -> String {
    let ended = status.predecessor.as_ref().map(|Predecessor { id, end }| match end {
        TermEnd::Silent => format!("{id} stopped responding"),
        TermEnd::Crashed => format!("the daemon of {id} crashed"),
        TermEnd::ByHand => format!("handed over by {id}: requested by an operator"),
        TermEnd::Failback => format!("handed over by {id}: failback"),
        TermEnd::Released => format!("{id} gave up mastership"),
        TermEnd::Stopped(why) => format!("{id} gave up mastership: {why}"),
    });
    // A node that was told of a master usually receives its heartbeats a moment later.
    let is_direct =
        status.master.as_ref().is_some_and(|it| it.master_source == MasterSource::Direct);
    let current = |reason: &ChangeReason| {
        let is_over = is_direct && matches!(reason, ChangeReason::ToldBy(_));
        if is_over { &ChangeReason::Announced } else { reason }.to_string()
    };
    let known = || status.reason.as_ref().map(current);
    ended.or_else(known).unwrap_or_else(|| "no master seen since the start".to_owned())
}

/// All objections to this node as master. A fault that did not end mastership comes last.
fn objections(status: &Status, of_fitness: Vec<String>) -> Vec<String> {
    let fault = status.fault.as_ref().map(|fault| {
        format!("mastership: {fault}; it stays master, because mastership moves only on request")
    });
    of_fitness.into_iter().chain(fault).collect()
}

/// The handover that the master will begin by itself.
pub fn failback(next: &PendingFailback) -> FailbackReport {
    let PendingFailback { to, left, delay, doublings } = next;
    FailbackReport {
        to: to.to_string(),
        left_ms: milliseconds(*left),
        delay_ms: milliseconds(*delay),
        doublings: *doublings,
    }
}

/// A stop is complete only if no node may still hold what a master holds (R77).
fn suspension<'a>(
    status: &Status,
    mut holders: impl Iterator<Item = &'a String>,
) -> Option<Suspension> {
    let mut states = status.peers.iter().filter_map(|peer| peer.undo).chain([status.undo]);
    let is_undone = states.all(|state| state.open_term().is_none()) && holders.next().is_none();
    status.suspension.map(|it| if is_undone { it } else { Suspension::Stopping })
}

/// Temporary settings, maintenance first.
pub fn overrides(config: &ClusterConfig) -> Vec<OverrideReport> {
    let report = |what: &str, node: Option<&NodeId>, entry: &Override| OverrideReport {
        what: what.to_owned(),
        node: node.map(NodeId::to_string),
        by: Some(entry.by.to_string()).filter(|by| !by.is_empty()),
        since: entry.since.map(clock::wall_text_of_seconds),
        until: entry.until.map(clock::wall_text_of_seconds),
    };
    let maintenance = config.maintenance.as_ref().map(|entry| report("maintenance", None, entry));
    let standby = config.members.all().filter_map(|member| {
        let entry = member.standby.as_ref()?;
        Some(report("standby", Some(&member.id), entry))
    });
    maintenance.into_iter().chain(standby).collect()
}

/// The content of `Response::Handover` for a request that has named the successor `to`, or none.
/// Without an `answer`, the node did not answer in time.
pub fn handover(answer: Option<&ClientReply>, to: Option<&NodeId>) -> HandoverReport {
    match answer {
        Some(ClientReply::HandedOver { to, term }) => HandoverReport {
            master: Some(to.to_string()),
            term: Some(term.0),
            ..ended(HandoverOutcome::HandedOver, format!("{to} is now master, term {term}"))
        },
        Some(ClientReply::SteppedDown) => ended(
            HandoverOutcome::SteppedDown,
            "mastership was given up; no successor is known yet: check `quorate master`".to_owned(),
        ),
        Some(ClientReply::HandoverRefused(why)) => {
            let report = match (why, to) {
                (HandoverRefusal::AlreadyMaster, Some(to)) => {
                    let message = format!("{to} is already master: nothing was changed");
                    let master = Some(to.to_string());
                    HandoverReport { master, ..ended(HandoverOutcome::Unchanged, message) }
                }
                (HandoverRefusal::AlreadyMaster, None) => {
                    ended(HandoverOutcome::Unchanged, refusal(why, to))
                }
                _ => ended(HandoverOutcome::Refused, refusal(why, to)),
            };
            HandoverReport { reason: Some(codes::of_handover(why).into()), ..report }
        }
        Some(ClientReply::HandoverUnknown | ClientReply::Edited(_)) | None => ended(
            HandoverOutcome::Unknown,
            "the new master is not known yet: check `quorate status` before you try again"
                .to_owned(),
        ),
    }
}

fn ended(outcome: HandoverOutcome, message: String) -> HandoverReport {
    HandoverReport {
        schema: SCHEMA,
        outcome: outcome.into(),
        master: None,
        term: None,
        reason: None,
        failback: None,
        services: Vec::new(),
        message,
    }
}

/// Why mastership stays where it is, and what the operator can do about that.
fn refusal(why: &HandoverRefusal, to: Option<&NodeId>) -> String {
    use HandoverRefusal::{
        DataBehind, FellBehind, HeldOff, NotElectable, NotUndone, SuccessorLost,
    };
    let is_called_off = matches!(why, NotUndone | SuccessorLost | FellBehind { .. });
    let reason = match (why, to) {
        (_, Some(_)) => why.to_string(),
        (NotElectable, None) => String::from(
            "no other node may be master; `quorate maintenance on --stop` stops what runs here",
        ),
        _ if is_called_off => why.describe("the successor", "the successor"),
        _ => why.describe("no other node can take over; the best candidate", "the successor"),
    };
    let advice = match (why, to) {
        (HeldOff, Some(to)) => format!("; `quorate online {to}` ends a step-down or standby"),
        (DataBehind { .. }, Some(_)) | (NotUndone | FellBehind { .. }, _) => {
            let to = to.map_or("NODE", NodeId::as_str);
            format!("; `quorate transfer {to} --force` hands over anyway")
        }
        _ => String::new(),
    };
    let effect =
        if is_called_off { "called off, and the master resumes" } else { "nothing was changed" };
    format!("{effect}: {reason}{advice}")
}

/// The refusal of a plain transfer while the winner waits for a former master (R222). The node that
/// is asked refuses by itself, because a winner of 0.10 would take the transfer as a confirmation.
pub(super) fn waits_for_holder(view: &View) -> Option<HandoverReport> {
    let record = &view.holders;
    let former = FormerMasters::of(view);
    let winner = &view.status.master.as_ref().filter(|it| it.term == record.term)?.id;
    let is_waiting = !record.names(winner, record.term) && !record.may_act(winner);
    if !is_waiting {
        return None;
    }
    let node = former.awaited.iter().chain(&former.unfenced).next()?;
    let message = format!(
        "nothing was changed: {node} may still be running its services, and has not been \
         fenced; switch {node} off or clean up there by hand, then run quorate fence-confirm \
         {node} on {winner}"
    );
    let reason = Some(Code::HandoverNoFence.into());
    Some(HandoverReport { reason, ..ended(HandoverOutcome::Refused, message) })
}

/// Adds what follows if mastership has moved: a node may still hold a resource, or gets mastership
/// back.
pub(super) fn with_outlook(mut report: HandoverReport, view: &View) -> HandoverReport {
    if report.outcome != HandoverOutcome::HandedOver {
        return report;
    }
    let former = FormerMasters::of(view);
    let mut left = former.not_undone.iter().chain(&former.unfenced);
    if let Some(node) = left.find(|node| report.master.as_ref() != Some(*node)) {
        report.message += &format!(
            "; warning: {node} may still be running its services, and a master with a fence \
             hook acts only when that has succeeded: see quorate status"
        );
    }
    if let Some(next @ PendingFailback { to, left, .. }) = &view.status.failback {
        // Whole seconds, rounded up: two minutes must not become 1m59s.
        let when = match u64::try_from(left.as_millis().div_ceil(1_000)).unwrap_or(u64::MAX) {
            0 => "at once".to_owned(),
            seconds => format!("in {}", humantime::format_duration(Duration::from_secs(seconds))),
        };
        report.message += &format!(
            "; {to} gets it back {when}: `quorate standby {to}` or `quorate set \
             election.failback=never` prevents that"
        );
        report.failback = Some(failback(next));
    }
    report
}

/// The content of `Response::Edit`; `None` means that the node did not answer in time.
pub fn edit(answer: Option<&ClientReply>) -> EditReport {
    let report = |outcome: EditVerdict, message: String| EditReport {
        schema: SCHEMA,
        outcome: outcome.into(),
        revision: None,
        position: None,
        reason: None,
        message,
    };
    match answer {
        Some(ClientReply::Edited(EditOutcome::Committed { position: at, revision })) => {
            EditReport {
                revision: Some(*revision),
                position: Some(position_report(*at)),
                ..report(EditVerdict::Committed, format!("committed as revision {revision}"))
            }
        }
        Some(ClientReply::Edited(EditOutcome::Rejected(why))) => EditReport {
            reason: Some(codes::of_rejection(why).into()),
            ..report(EditVerdict::Rejected, format!("nothing was changed: {why}"))
        },
        Some(
            ClientReply::Edited(EditOutcome::Unknown)
            | ClientReply::HandedOver { .. }
            | ClientReply::SteppedDown
            | ClientReply::HandoverRefused(_)
            | ClientReply::HandoverUnknown,
        )
        | None => report(
            EditVerdict::Unknown,
            "the change was not confirmed, because the master or its majority stopped responding; \
             the change may still be committed: check `quorate show` before you try again"
                .to_owned(),
        ),
    }
}

/// The same with the true reason, if there is a master that is stopping.
pub(crate) fn edit_advised(mut report: EditReport, view: impl Fn() -> View) -> EditReport {
    if report.is_rejected_as(Code::RejectedNotMaster)
        && let Some(stopping) = stopping(&view())
    {
        report.message = format!(
            "nothing was changed: {stopping}, and accepts no edit meanwhile. Try again when it has \
             stopped"
        );
    }
    report
}

/// The status as a few lines for the log.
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

fn peer_greeting(connection: &ConnectionStatus) -> SaidReport {
    let PeerInfo { release, protocol, call, passed_over, unknown, http, shares_findings, .. } =
        connection.peer_info.clone();
    let address = connection.says.clone();
    let is_calling = connection.is_calling;
    SaidReport {
        release,
        protocol,
        address,
        http,
        call,
        is_calling,
        shares_findings,
        passed_over,
        unknown,
    }
}

/// The setting of the committed document that keeps mastership from moving by itself.
fn holder(config: &ClusterConfig) -> Option<&'static str> {
    let what = if config.maintenance.is_some() { "maintenance" } else { "auto_failover: false" };
    (!config.moves_by_itself()).then_some(what)
}

fn held(by: &str) -> String {
    format!("mastership moves only on request ({by})")
}

pub(super) fn blocker(blocker: &FailoverBlocker, has_master: bool) -> String {
    match blocker {
        FailoverBlocker::TooFewVoters { remaining, need } if !has_master => {
            let seen = names::count(*remaining, "voter");
            format!("only {seen} reachable, and {need} are needed")
        }
        FailoverBlocker::TooFewVoters { remaining: 1, need } => {
            format!("without the master only 1 voter remains reachable, and {need} are needed")
        }
        FailoverBlocker::TooFewVoters { remaining, need } => format!(
            "without the master only {remaining} voters remain reachable, and {need} are needed"
        ),
        FailoverBlocker::NotVoteReady(voter) => {
            format!("{voter} is stopping or may not vote yet")
        }
        FailoverBlocker::StorageFailed => {
            "this node's storage failed: repair the disk and restart it".to_owned()
        }
        FailoverBlocker::Withdrawn => "this node is inactive".to_owned(),
        FailoverBlocker::NobodyMayLead => "no other node can be master".to_owned(),
        FailoverBlocker::DataBehind { limit, master, freshest, lag } => {
            let lag = match lag {
                Some(lag) => format!("{freshest} is {lag} behind {master}"),
                None => format!("the position of {freshest} is unknown"),
            };
            match limit {
                LagLimit::MaxLag => format!("no successor is within max_lag: {lag}"),
                LagLimit::OnFailover => {
                    format!("no successor is within max_lag_on_failover: {lag}")
                }
            }
        }
        FailoverBlocker::LagUnknown(master) => {
            format!("the lag of the successors is unknown: {master} reports no position")
        }
        FailoverBlocker::OnlyUnhealthy => "no other node is eligible".to_owned(),
        FailoverBlocker::Apart { without, unheard: Unheard { speaker, listener } } => {
            format!(
                "without {without} no master could be elected: {listener} receives nothing from \
                 {speaker}"
            )
        }
    }
}

/// By the clock that ends power first (R21).
fn acting_left(status: &Status) -> Option<Duration> {
    let until = status.acting_until?;
    let boot = until.boot_ns.saturating_sub(status.at.boot_ns);
    let raw = until.raw_ns.saturating_sub(status.at.raw_ns);
    Some(Duration::from_nanos(boot.min(raw)))
}

fn microseconds(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// The ranking as this node sees it.
pub fn ranking(status: &Status, ranking: &[RankedMember]) -> RankingReport {
    // Without a majority, no member can become master.
    let can_elect = status.quorum_have >= status.quorum_need;
    let place = |(index, ranked_member): (usize, &RankedMember)| {
        let may_lead = can_elect && ranked_member.ineligibility.is_none();
        let rank = if may_lead { u32::try_from(index + 1).ok() } else { None };
        RankReport {
            id: ranked_member.id.to_string(),
            rank,
            able: ranked_member.ineligibility.is_none(),
            last_resort: matches!(
                ranked_member.ineligibility,
                Some(Ineligibility::Standby | Ineligibility::Unhealthy | Ineligibility::HeldOff)
            ),
            lagging: ranked_member.is_lagging,
            reason: match ranked_member.ineligibility {
                Some(ineligibility) => ineligibility_text(ineligibility).to_owned(),
                None if !can_elect => {
                    let heard = names::count(status.quorum_have, "voter");
                    format!("cannot be elected: {heard} reachable, {} needed", status.quorum_need)
                }
                None => compared_value(status.policy, ranked_member),
            },
            priority: ranked_member.priority,
            freshness: ranked_member.freshness,
            age_ms: u64::try_from(ranked_member.age.as_millis()).unwrap_or(u64::MAX),
        }
    };
    let is_barred = |it: &&FailoverBlocker| {
        matches!(it, FailoverBlocker::DataBehind { limit: LagLimit::OnFailover, .. })
    };
    RankingReport {
        policy: names::of_policy(status.policy).to_owned(),
        automatic: status.moves_by_itself,
        nodes: ranking.iter().enumerate().map(place).collect(),
        failback: status.failback.as_ref().map(failback),
        next_step: next_step(status),
        successor_within_lag: status.has_lag_limit.then(|| !status.blockers.iter().any(is_lag)),
        lag_blocker: status.blockers.iter().find(is_barred).map(|it| blocker(it, true)),
        risks: status
            .blockers
            .iter()
            .filter(|it| is_risk(it))
            .map(|it| blocker(it, true))
            .collect(),
    }
}

/// Whether it means that no successor is known to be within the limits on the lag.
fn is_lag(blocker: &FailoverBlocker) -> bool {
    matches!(
        blocker,
        FailoverBlocker::DataBehind { .. }
            | FailoverBlocker::LagUnknown(_)
            | FailoverBlocker::NobodyMayLead
    )
}

/// Whether a master would be elected in spite of it.
fn is_risk(blocker: &FailoverBlocker) -> bool {
    matches!(
        blocker,
        FailoverBlocker::DataBehind { limit: LagLimit::MaxLag, .. }
            | FailoverBlocker::LagUnknown(_)
            | FailoverBlocker::OnlyUnhealthy
    )
}

/// The value that the policy compares.
fn compared_value(policy: Policy, ranked_member: &RankedMember) -> String {
    let data = || {
        let known = ranked_member.freshness.map(|freshness| format!("data at {freshness}"));
        known.unwrap_or_else(|| "data position unknown".to_owned())
    };
    match policy {
        Policy::LowestId => "by name".to_owned(),
        Policy::Priority => format!("priority {}, {}", ranked_member.priority, data()),
        Policy::Seniority => {
            let age = Duration::from_secs(ranked_member.age.as_secs());
            format!("up for {}, {}", duration::show(age), data())
        }
        Policy::Freshest => format!("{}, priority {}", data(), ranked_member.priority),
        Policy::Sticky if ranked_member.is_incumbent => "the most recent master".to_owned(),
        Policy::Sticky => "by name".to_owned(),
    }
}

fn ineligibility_text(ineligibility: Ineligibility) -> &'static str {
    match ineligibility {
        Ineligibility::NeverLeads(MemberRole::Witness) => "a witness votes, but is never master",
        Ineligibility::NeverLeads(MemberRole::Observer | MemberRole::Voter) => {
            "an observer does not vote, and is never master"
        }
        Ineligibility::OutOfSync => "its data is not marked as complete with `in_sync: true`",
        Ineligibility::DataBehind => "its data is older than another node's by more than `max_lag`",
        Ineligibility::BehindLastMaster => {
            "its data is behind the master's by more than `max_lag_on_failover`"
        }
        Ineligibility::Standby => "on standby: only if no other node can",
        Ineligibility::NotHeard => "unreachable",
        Ineligibility::Unhealthy => "not eligible: only if no other node can",
        Ineligibility::HeldOff => {
            "held off: it stepped down (`quorate online` ends that), or is stopping"
        }
        Ineligibility::Unable => {
            "unable: it is stopping, its disk failed or was replaced, or its release is too old \
             for cluster.yaml"
        }
    }
}

fn next_step(status: &Status) -> Option<NextStepReport> {
    let master = &status.master.as_ref()?.id;
    let without_move = |message| NextStepReport { message, to: None, left_ms: None };
    Some(match status.next_step.as_ref()? {
        NextStep::Try { node, at } => NextStepReport {
            message: format!("quorate will try {node}"),
            to: Some(node.to_string()),
            left_ms: Some(as_ms(at.held_since(status.at))),
        },
        NextStep::TryAfterStart { node } => NextStepReport {
            message: format!("quorate will try {node} when a start on {master} has ended"),
            to: Some(node.to_string()),
            left_ms: None,
        },
        NextStep::AwaitNode => without_move(format!(
            "mastership stays on {master} until another node could do better, or until you \
             try one with quorate transfer NODE"
        )),
        NextStep::Stay => without_move(format!("mastership stays on {master} for now")),
    })
}
