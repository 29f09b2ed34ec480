//! Builds the JSON pages of the HTTP interface: `/status`, `/cluster`, `/history` and `/config`.
//!
//! The pages omit data that only cluster members need: keys, storage ids, invitations, and the
//! comments in cluster.yaml (H55).

use std::path::Path;
use std::sync::Arc;

use quorate_protocol::durable::Document;
use quorate_protocol::membership::{Failback, Member};
use quorate_settings::names;
use quorate_wire::codes::Code;
use quorate_wire::control::{EventReport, SCHEMA, StatusReport};
use quorate_wire::history::EventLog;
use quorate_wire::json::{self, milliseconds};
use quorate_wire::pages::{
    ClusterReport, ConfigElection, ConfigNode, ConfigReport, ConfigTiming, MemberReport, PastReport,
};

use crate::events::Stamp;

/// The maximum number of events on the history page. The most recent ones are shown.
pub(crate) const EVENTS_MAX: usize = 256;

/// The codes of events about the reachability of peers. The history on disk omits these events,
/// because an unstable link could fill it.
const LINK_CODES: [Code; 4] =
    [Code::PeerSilent, Code::PeerHeard, Code::PeerOneWay, Code::PeerBothWays];

/// The placeholder for a confidential value.
const HIDDEN: &str = "hidden";

/// Builds `/status`: the output of `quorate status --json`, with confidential values hidden.
pub(super) fn status(mut report: StatusReport) -> String {
    report.storage = HIDDEN.to_owned();
    for newcomer in &mut report.newcomers {
        newcomer.key = HIDDEN.to_owned();
    }
    if let Some(health) = &mut report.health {
        health.command = HIDDEN.to_owned();
    }

    json::line(&report)
}

/// Builds `/cluster`, which lists all members as this node sees them.
pub(super) fn cluster(report: &StatusReport, document: &Document) -> String {
    json::line(&ClusterReport {
        schema: SCHEMA,
        node: report.node.clone(),
        cluster: report.cluster.clone(),
        cluster_id: report.cluster_id.clone(),
        generation: report.generation,
        term: report.term,
        master: report.master.clone(),
        quorum: report.quorum.clone(),
        revision: report.revision,
        position: report.committed.clone(),
        overrides: report.overrides.clone(),
        members: document
            .config
            .members
            .all()
            .map(|member| member_report(member, report))
            .collect(),
    })
}

/// Builds the entry for `member` in `/cluster`. In the fields with a nested `Option`, `None` omits
/// the field from the JSON, and `Some(None)` shows it as null.
fn member_report(member: &Member, report: &StatusReport) -> MemberReport {
    let id = member.id.as_str();
    let master = report.master.as_ref().map(|master| master.id.clone());
    let is_master = master.as_deref() == Some(id);
    let basic_entry = MemberReport {
        id: id.to_owned(),
        address: member.address.to_string(),
        role: names::of_role(member.role).to_owned(),
        is_master,
        ..MemberReport::default()
    };

    // The status has no peer entry for this node itself.
    if report.node == id {
        return MemberReport {
            heard: Some(true),
            healthy: Some(Some(report.objections.is_empty())),
            position: Some(Some(report.committed.clone())),
            follows: Some(if is_master { None } else { master }),
            ..basic_entry
        };
    }

    // If the member is not one of this node's peers, only its data from cluster.yaml is known.
    let Some(peer) = report.peers.iter().find(|peer| peer.id == id) else { return basic_entry };
    MemberReport {
        heard: Some(peer.heard),
        hears_us: Some(peer.hears_us),
        healthy: Some(peer.healthy),
        last_heard_ms: Some(peer.last_heard_ms),
        round_trip_us: Some(peer.round_trip_us),
        position: Some(peer.position.clone()),
        follows: Some(peer.follows.clone()),
        link: Some(peer.link.clone()),
        ..basic_entry
    }
}

/// Builds `/history`: the output of `quorate history --all --json`, oldest event first.
///
/// The history on disk omits events about the reachability of peers. Those are taken from `recent`,
/// the events that are still in memory.
pub(super) fn history(
    state_dir: &Path,
    node: &str,
    now: &Stamp,
    recent: &[Arc<EventReport>],
) -> String {
    // If the history cannot be read, the page shows the error instead of events.
    let (EventLog { mut events, unreadable }, error) = match EventLog::read(state_dir) {
        Ok(event_log) => (event_log, None),
        Err(error) => (EventLog::default(), Some(error.to_string())),
    };

    // Keep only the most recent events.
    events.drain(..events.len().saturating_sub(EVENTS_MAX));

    let Stamp { time, uptime_ms } = now.clone();
    let node = node.to_owned();
    let is_about_link =
        |event: &EventReport| LINK_CODES.iter().any(|code| code.name() == event.code);
    let about_links = recent.iter().filter(|event| is_about_link(event));
    let link_events = about_links.map(|event| EventReport::clone(event)).collect();

    json::line(&PastReport {
        schema: SCHEMA,
        node,
        time,
        uptime_ms,
        unreadable,
        error,
        events,
        link_events,
    })
}

/// Builds `/config`: the settings of the committed cluster.yaml, without its confidential parts.
pub(super) fn config(report: &StatusReport, document: &Document) -> String {
    let config = &document.config;
    let timing = &config.timing;
    let config_node = |member: &Member| ConfigNode {
        id: member.id.to_string(),
        address: member.address.to_string(),
        role: names::of_role(member.role).to_owned(),
        priority: member.priority,
        in_sync: member.is_in_sync,
        standby: member.standby.is_some(),
    };

    json::line(&ConfigReport {
        schema: SCHEMA,
        cluster: config.name.to_string(),
        id: config.cluster.to_string(),
        generation: config.generation,
        revision: document.revision,
        position: report.committed.clone(),
        hash: document.body_hash().to_string(),
        understood: config.is_understood,
        maintenance: config.maintenance.is_some(),
        suspended: config.is_suspended(),
        timing: ConfigTiming {
            heartbeat_ms: milliseconds(timing.heartbeat()),
            dead_after_ms: milliseconds(timing.dead_after()),
            stop_ms: milliseconds(timing.stop()),
            stagger_ms: milliseconds(timing.stagger()),
            drift_ppm: timing.drift_ppm(),
        },
        election: ConfigElection {
            policy: report.ranking.policy.clone(),
            failback_ms: match config.election.failback {
                Failback::After(span) => Some(milliseconds(span)),
                Failback::Never => None,
            },
            auto_failover: config.election.is_automatic,
        },
        nodes: config.members.all().map(config_node).collect(),
    })
}
