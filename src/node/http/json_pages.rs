//! JSON pages: this node, the cluster, its history, the settings of the document. They omit what
//! only members need: keys, storage ids, invitations, and comments in the document (H55).

use std::path::Path;
use std::sync::Arc;

use quorate_config::settings::names;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{EventReport, SCHEMA, StatusReport};
use quorate_config::wire::history::EventLog;
use quorate_config::wire::json::{self, milliseconds};
use quorate_config::wire::pages::{
    ClusterReport, ConfigElection, ConfigNode, ConfigReport, ConfigTiming, MemberReport, PastReport,
};
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{Failback, Member};

use crate::events::Stamp;

/// The most events on the history page: the latest.
pub(crate) const EVENTS_MAX: usize = 256;

/// Events about peers. The history on disk omits them, since a bad link could fill it.
const LINK_CODES: [Code; 4] =
    [Code::PeerSilent, Code::PeerHeard, Code::PeerOneWay, Code::PeerBothWays];

/// Replaces values that are not shown.
const HIDDEN: &str = "hidden";

/// `/status`: the output of `quorate status --json`, without what only members need.
pub(super) fn status(mut report: StatusReport) -> String {
    report.storage = HIDDEN.to_owned();
    report.newcomers.iter_mut().for_each(|newcomer| newcomer.key = HIDDEN.to_owned());
    report.health.iter_mut().for_each(|health| health.command = HIDDEN.to_owned());
    json::line(&report)
}

/// `/cluster`: all members, as this node sees them.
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
        members: document.config.members.all().map(|it| member(it, report)).collect(),
    })
}

fn member(member: &Member, report: &StatusReport) -> MemberReport {
    let id = member.id.as_str();
    let master = report.master.as_ref().map(|master| master.id.clone());
    let is_master = master.as_deref() == Some(id);
    let listed = MemberReport {
        id: id.to_owned(),
        address: member.address.to_string(),
        role: names::of_role(member.role).to_owned(),
        is_master,
        ..MemberReport::default()
    };
    if report.node == id {
        return MemberReport {
            heard: Some(true),
            healthy: Some(Some(report.objections.is_empty())),
            position: Some(Some(report.committed.clone())),
            follows: Some(if is_master { None } else { master }),
            ..listed
        };
    }
    let Some(peer) = report.peers.iter().find(|peer| peer.id == id) else { return listed };
    MemberReport {
        heard: Some(peer.heard),
        hears_us: Some(peer.hears_us),
        healthy: Some(peer.healthy),
        last_heard_ms: Some(peer.last_heard_ms),
        round_trip_us: Some(peer.round_trip_us),
        position: Some(peer.position.clone()),
        follows: Some(peer.follows.clone()),
        link: Some(peer.link.clone()),
        ..listed
    }
}

/// `/history`: the output of `quorate history --all --json`, the latest event last. `recent` are the
/// events in memory.
pub(super) fn history(
    state_dir: &Path,
    node: &str,
    now: &Stamp,
    recent: &[Arc<EventReport>],
) -> String {
    let (EventLog { mut events, unreadable }, error) = match EventLog::read(state_dir) {
        Ok(event_log) => (event_log, None),
        Err(error) => (EventLog::default(), Some(error.to_string())),
    };
    events.drain(..events.len().saturating_sub(EVENTS_MAX));
    let Stamp { time, uptime_ms } = now.clone();
    let node = node.to_owned();
    let of_links = recent.iter().filter(|it| LINK_CODES.iter().any(|code| code.name() == it.code));
    let link_events = of_links.map(|event| EventReport::clone(event)).collect();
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

/// `/config`: the committed document, without confidential parts.
pub(super) fn config(report: &StatusReport, document: &Document) -> String {
    let config = &document.config;
    let timing = &config.timing;
    let node = |member: &Member| ConfigNode {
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
        nodes: config.members.all().map(node).collect(),
    })
}
