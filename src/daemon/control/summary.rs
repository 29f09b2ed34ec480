//! The state of the cluster in one sentence: the gravest problem, and the first thing to do.
//!
//! `quorate status` and the status page begin with it, and `quorate doctor` ends with it. It is
//! derived from the status alone, so it never claims more than the node knows.

use std::net::SocketAddr;
use std::time::Duration;

use crate::settings::duration;
use crate::settings::names::{abridged, listed, missing_programs};
use crate::system::installation::with_paths;
use crate::wire::control::{
    NewcomerReport, OverrideReport, PeerReport, StatusReport, SummaryReport,
};

/// How severe a sentence is, and its text.
type Verdict = (&'static str, String);

/// Nothing has to be done.
const GOOD: &str = "good";
/// Intended, or over soon.
const NOTICE: &str = "notice";
/// It works, but something should be repaired.
const WARNING: &str = "warning";
/// The cluster or this node does not work.
const ALARM: &str = "alarm";

/// All checks, the gravest problem first. The first one that finds something decides.
const CHECKS: &[fn(&StatusReport) -> Option<Verdict>] = &[
    disk,
    identity,
    quorum,
    fence,
    not_undone,
    stopping,
    election,
    programs,
    service_outage,
    silent_voters,
    links,
    service_problem,
    fitness,
    successor,
    silent_observers,
    machine,
    obstacle,
    voters_not_ready,
    failover,
    targets,
    intended,
    failback,
    newcomers,
    two_voters,
];

/// The sentence for `report`.
pub fn summary(report: &StatusReport) -> SummaryReport {
    let found = CHECKS.iter().find_map(|check| check(report));
    let (level, text) = found.unwrap_or_else(|| (GOOD, "All is well".to_owned()));
    SummaryReport { level: level.to_owned(), text }
}

/// The start of a sentence about a cause that may have cost the cluster its master.
fn outage(report: &StatusReport) -> &'static str {
    if report.master.is_some() { "" } else { "No master: " }
}

fn disk(report: &StatusReport) -> Option<Verdict> {
    let (node, outage) = (&report.node, outage(report));
    if let Some(why) = &report.withdrawn {
        // What follows the colon are details, which `quorate status` shows.
        let cause = why.split(": ").next()?;
        let page = with_paths("disaster.md");
        return Some((ALARM, format!("{outage}{node} is inactive, because {cause}; see {page}")));
    }
    if report.storage_failed {
        let text = format!(
            "{outage}{node} is inactive, because its disk failed; repair it and restart quorate"
        );
        return Some((ALARM, text));
    }
    report.room.as_ref()?.refusal.as_ref()?;
    let text = format!(
        "{outage}{node} cannot vote, because its disk refuses writes; free up space, or remount it"
    );
    Some((ALARM, text))
}

fn identity(report: &StatusReport) -> Option<Verdict> {
    // What follows the colon are details, which `quorate status` shows.
    let problem = report.doubts.first()?.split(": ").next()?;
    let subject = if report.master.is_some() { "Identity" } else { "No master" };
    Some((ALARM, format!("{subject}: {problem}; see {}", with_paths("disaster.md"))))
}

fn not_undone(report: &StatusReport) -> Option<Verdict> {
    let node = report.not_undone.first()?;
    let is_alive = *node == report.node || report.peers.iter().any(|it| it.id == *node && it.heard);
    let remedy = if is_alive {
        "its cleanup has not succeeded; see its log, or clean up by hand"
    } else {
        "it was lost before it had cleaned up; bring it back, or switch it off"
    };
    let text = format!(
        "{}{node} may still hold what it set up as master, because {remedy} and {}",
        outage(report),
        confirmation(report, node)
    );
    Some((ALARM, text))
}

/// How to confirm that `node` holds nothing. Only the master accepts that command.
fn confirmation(report: &StatusReport, node: &str) -> String {
    let place = match &report.master {
        Some(master) if master.id != report.node => format!(", on {},", master.id),
        None if report.role != "winner" => ", on the next master,".to_owned(),
        Some(_) | None => String::new(),
    };
    format!("then{place} run quorate fence-confirm {node}")
}

fn stopping(report: &StatusReport) -> Option<Verdict> {
    let words = report.stopping.as_ref().filter(|_| report.suspended.is_none())?;
    Some((NOTICE, words.clone()))
}

/// A monitored target is no fault of the cluster, so this is only a notice.
fn targets(report: &StatusReport) -> Option<Verdict> {
    let monitoring = report.monitoring.as_ref()?;
    if monitoring.down == 0 {
        let blind_spot = monitoring.blind_spot.as_ref()?;
        return Some((NOTICE, format!("Monitoring: {blind_spot}; see quorate doctor")));
    }
    let down: Vec<&str> = monitoring.down_names.iter().map(String::as_str).collect();
    let (down, verb) =
        (abridged(&down, monitoring.down), if down.len() == 1 { "is" } else { "are" });
    Some((NOTICE, format!("{down} {verb} down; see quorate incidents")))
}

/// Too few voters are reachable to elect a master, or to keep one.
fn quorum(report: &StatusReport) -> Option<Verdict> {
    let missing: Vec<&PeerReport> = voters(report).filter(|peer| !peer.heard).collect();
    if report.quorum.ok || missing.is_empty() {
        return None;
    }
    let node = &report.node;
    let outage = if report.master.is_some() { "Too few voters: " } else { "No master: " };
    if missing.iter().all(|peer| is_shut_out(peer)) {
        let names = names(&missing);
        let text = format!("{outage}{names} cannot connect to {node}; open its port on {node}");
        return Some((ALARM, text + or_lookup(report)));
    }
    let is_alone = voters(report).all(|peer| !peer.heard);
    if is_alone && missing.len() > 1 && !missing.iter().any(|peer| is_down(peer)) {
        // The others may well have a master.
        let text = format!(
            "{node} receives nothing from any other voter: check the network of {node} first"
        );
        return Some((ALARM, text));
    }
    let wanted = report.quorum.need - report.quorum.have;
    let remedy = match (missing.as_slice(), wanted) {
        ([peer], _) => remedy(peer),
        (_, wanted) if wanted == missing.len() => "bring them back".to_owned(),
        (_, 1) => "bring one of them back".to_owned(),
        (_, wanted) => format!("bring {wanted} of them back"),
    };
    Some((ALARM, format!("{outage}{}; {remedy}", absence(&missing))))
}

/// A former master has not been fenced.
fn fence(report: &StatusReport) -> Option<Verdict> {
    let unfenced: Vec<&str> = report.unfenced.iter().map(String::as_str).collect();
    let first = unfenced.first()?;
    let text = format!(
        "Not fenced: {}; if no fence hook succeeds, switch {first} off and {}",
        listed(&unfenced),
        confirmation(report, first)
    );
    Some((ALARM, text))
}

/// There is no master although enough voters are reachable.
fn election(report: &StatusReport) -> Option<Verdict> {
    if report.suspended.is_some() {
        let text = "Maintenance stops everything; `quorate maintenance off` ends it".to_owned();
        return Some((WARNING, text));
    }
    if report.master.is_some() {
        return None;
    }
    if let Some(why) = &report.ranking.lag_blocker {
        let remedy =
            "bring the last master back, or accept the loss: quorate transfer NODE --force";
        return Some((ALARM, format!("No master: {why}; {remedy}")));
    }
    if moves_by_hand(report) {
        let cause = match maintenance(report) {
            Some(_) => "maintenance",
            None => "auto_failover: false",
        };
        let heir = report.ranking.nodes.iter().find(|node| node.rank.is_some());
        let heir = heir.map_or("NODE", |node| node.id.as_str());
        let text =
            format!("No master, and {cause} prevents a new one: run quorate transfer {heir}");
        return Some((ALARM, text));
    }
    if let Some(left) = report.quiet_left_ms {
        let text =
            format!("No master yet: {} may vote in {}, after its start", report.node, span(left));
        return Some((WARNING, text));
    }
    if report.since_ms < 4 * report.dead_after_ms {
        return Some((WARNING, "No master yet: an election is under way".to_owned()));
    }
    let since = span(report.since_ms);
    let text = match report.blockers.first() {
        Some(why) => format!("No master for {since}: {why}; quorate explain who shows each node"),
        None => format!("No master for {since}: quorate events shows why no election succeeds"),
    };
    Some((ALARM, text))
}

fn programs(report: &StatusReport) -> Option<Verdict> {
    let master = report.master.as_ref().filter(|_| !report.missing_programs.is_empty())?;
    let problem = missing_programs(&report.missing_programs, &master.id);
    Some((ALARM, format!("{problem}: start its service, or run quorate forget-programs there")))
}

fn service_outage(report: &StatusReport) -> Option<Verdict> {
    let (name, why) = report.services.iter().find_map(|it| Some((&it.name, it.outage()?)))?;
    Some((ALARM, format!("Service {name}: {why}")))
}

fn service_problem(report: &StatusReport) -> Option<Verdict> {
    let (name, why) = report
        .services
        .iter()
        .find_map(|it| Some((&it.name, it.problems().into_iter().next()?)))?;
    Some((WARNING, format!("Service {name} on {why}")))
}

fn silent_voters(report: &StatusReport) -> Option<Verdict> {
    let is_missing = |peer: &&PeerReport| !peer.heard && !is_shut_out(peer);
    let missing: Vec<&PeerReport> = voters(report).filter(is_missing).collect();
    let absence = (!missing.is_empty()).then(|| absence(&missing))?;
    let remedy = match missing.as_slice() {
        [peer] => remedy(peer),
        _ => "bring them back".to_owned(),
    };
    let text = match report.quorum.have - report.quorum.need {
        0 => format!("{absence}: one more failure stops the cluster; {remedy}"),
        _ => format!("{absence}; {remedy}"),
    };
    Some((WARNING, text))
}

/// A connection that works in one direction only. A node sends through the connections that it
/// opens, so the closed port is on the side that receives nothing.
fn links(report: &StatusReport) -> Option<Verdict> {
    let node = &report.node;
    let deaf = |listener: &str, speaker: &str, port: &str| {
        let text = format!("{listener} receives nothing from {speaker}: open {port} on {listener}");
        Some((WARNING, text))
    };
    if let Some(peer) = report.peers.iter().find(|peer| is_shut_out(peer)) {
        let verdict = deaf(node, &peer.id, "the quorate port");
        return verdict.map(|(level, text)| (level, text + or_lookup(report)));
    }
    // When a connection comes up, every link works in one direction only for a moment.
    let is_settled =
        |peer: &&PeerReport| peer.streak_ms.is_some_and(|ms| ms >= 2 * report.dead_after_ms);
    let heard = || report.peers.iter().filter(|peer| peer.heard).filter(is_settled);
    for peer in heard() {
        let port = format!("port {}", peer.address.rsplit(':').next().unwrap_or_default());
        if peer.hears_us == Some(false) {
            return match is_unreachable(peer) {
                true => deaf(&peer.id, node, &port),
                false => Some((
                    WARNING,
                    format!("{} receives nothing from {node}: {}", peer.id, peer.link),
                )),
            };
        }
        // Peers report only voters, and none whose clock they cannot rely on.
        let is_deaf_to = |other: &&PeerReport| {
            let is_counted = other.role != "observer" && !other.clock_deviant;
            other.id != peer.id && is_counted && !peer.hears.contains(&other.id)
        };
        if let Some(other) = heard().find(is_deaf_to).filter(|_| !peer.clock_deviant) {
            return deaf(&peer.id, &other.id, &port);
        }
    }
    None
}

/// Whatever makes a node a bad master.
fn fitness(report: &StatusReport) -> Option<Verdict> {
    let node = &report.node;
    let is_master = report.role == "master";
    if let Some(objection) = report.objections.first() {
        let state = if is_master { "is master although unfit" } else { "is unfit to be master" };
        return Some((WARNING, format!("{node} {state}: {objection}")));
    }
    let watchdog = report.watchdog.as_ref().filter(|_| is_master);
    if let Some(why) = watchdog.and_then(|words| words.strip_prefix("not armed: ")) {
        return Some((WARNING, format!("{node} is master without its watchdog: {why}")));
    }
    let sick = report.peers.iter().find(|peer| peer.healthy == Some(false))?;
    let text = format!("{} is unfit to be master: quorate status there says why", sick.id);
    Some((WARNING, text))
}

/// A failover would lose data, or be refused for that reason.
fn successor(report: &StatusReport) -> Option<Verdict> {
    let text = match report.ranking.risks.first() {
        Some(risk) => format!("Failover is at risk: {risk}"),
        None => format!("Failover is blocked: {}", report.ranking.lag_blocker.as_ref()?),
    };
    Some((WARNING, format!("{text}; check the replication, and quorate explain who")))
}

fn silent_observers(report: &StatusReport) -> Option<Verdict> {
    let missing: Vec<&PeerReport> = report.peers.iter().filter(|peer| !peer.heard).collect();
    let text = match missing.as_slice() {
        [] => return None,
        [peer] => format!("{}; {}", absence(&missing), remedy(peer)),
        several => format!("{} observers do not answer: quorate status lists them", several.len()),
    };
    Some((WARNING, text))
}

fn machine(report: &StatusReport) -> Option<Verdict> {
    let scarcity = report.room.as_ref().and_then(|room| room.scarcity.as_ref());
    if let Some(scarcity) = scarcity {
        let text = format!("The disk of {} is nearly full: {scarcity}; free up space", report.node);
        return Some((WARNING, text));
    }
    let deviant = report.peers.iter().find(|peer| peer.clock_deviant)?;
    let text = format!(
        "The clock of {id} runs at a different rate, so {id} does not count: check its time \
         service",
        id = deviant.id
    );
    Some((WARNING, text))
}

fn obstacle(report: &StatusReport) -> Option<Verdict> {
    let stuck = |newcomer: &NewcomerReport| {
        let NewcomerReport { id, becomes, obstacle, .. } = newcomer;
        let obstacle = obstacle.as_ref()?;
        Some((WARNING, format!("{id} cannot become a {becomes}: {obstacle}")))
    };
    report.newcomers.iter().find_map(stuck)
}

/// Voters that were just started, or are being stopped.
fn voters_not_ready(report: &StatusReport) -> Option<Verdict> {
    let wait = "wait before you stop another node";
    if let Some(left) = report.quiet_left_ms {
        return Some((NOTICE, format!("{} may vote in {}: {wait}", report.node, span(left))));
    }
    let voter = voters(report).find(|peer| peer.vote_ready == Some(false))?;
    // A node may vote about `dead_after` after its start.
    let state = match voter.streak_ms.is_some_and(|ms| ms < 2 * report.dead_after_ms) {
        true => "has just connected, and may not vote yet",
        false => "is stopping, or may not vote yet",
    };
    Some((NOTICE, format!("{} {state}: {wait}", voter.id)))
}

/// Something else would prevent a failover. One or two voters tolerate no failure anyway.
fn failover(report: &StatusReport) -> Option<Verdict> {
    let blocker = report.blockers.first().filter(|_| !moves_by_hand(report))?;
    (report.quorum.have > 2).then(|| (WARNING, format!("Failover is blocked: {blocker}")))
}

/// What operators have set: maintenance, standby, no automatic failover, changed settings.
fn intended(report: &StatusReport) -> Option<Verdict> {
    let master = report.master.as_ref().map_or("the master", |master| master.id.as_str());
    let text = if let Some(entry) = maintenance(report) {
        let end = until(entry);
        format!("Maintenance{end}: nothing replaces {master}; quorate maintenance off ends that")
    } else if moves_by_hand(report) {
        format!("auto_failover is off: nothing replaces {master} until you run quorate transfer")
    } else if let Some(entry) = report.overrides.iter().find(|entry| entry.node.is_some()) {
        let (node, end) = (entry.node.as_deref().unwrap_or_default(), until(entry));
        format!("{node} is on standby{end}: it becomes master only if no other node can")
    } else if report.needs_restart.is_empty() {
        return None;
    } else {
        let keys = report.needs_restart.join("`, `");
        format!("Restart quorate on {}: `{keys}` in node.yaml was changed", report.node)
    };
    Some((NOTICE, text))
}

fn failback(report: &StatusReport) -> Option<Verdict> {
    let next = report.ranking.failback.as_ref()?;
    let when = match next.left_ms {
        0 => "as soon as it is ready".to_owned(),
        left => format!("in {}", span(left)),
    };
    let to = &next.to;
    Some((NOTICE, format!("{to} gets mastership back {when}; quorate standby {to} prevents that")))
}

fn newcomers(report: &StatusReport) -> Option<Verdict> {
    let one = report.newcomers.first()?;
    let text = match one.approved {
        true => format!("{} becomes a {} when it is up to date", one.id, one.becomes),
        false => format!("{} needs approval: run quorate approve with its key", one.id),
    };
    Some((NOTICE, text))
}

fn two_voters(report: &StatusReport) -> Option<Verdict> {
    let text = "All is well, but 2 voters tolerate no failure: add a third one or a witness";
    (report.quorum.have == 2 && report.quorum.need == 2).then(|| (NOTICE, text.to_owned()))
}

/// The other nodes that vote.
fn voters(report: &StatusReport) -> impl Iterator<Item = &PeerReport> {
    report.peers.iter().filter(|peer| peer.role != "observer")
}

fn moves_by_hand(report: &StatusReport) -> bool {
    !report.ranking.automatic
}

fn maintenance(report: &StatusReport) -> Option<&OverrideReport> {
    report.overrides.iter().find(|entry| entry.what == "maintenance")
}

/// Its machine answers, but no daemon listens there.
fn is_down(peer: &PeerReport) -> bool {
    let refusals = ["connection refused", "connection reset", "closed by the other side"];
    !peer.heard && refusals.iter().any(|refusal| peer.link.contains(refusal))
}

/// It accepts this node's connections, but cannot open any to this node.
fn is_shut_out(peer: &PeerReport) -> bool {
    let has_called = peer.said.call.as_ref().is_some_and(|call| call.starts_with("connected"));
    !peer.heard && peer.link == "connected" && !has_called
}

/// Where members have host names, a peer's failed lookup of this node looks like a closed port.
fn or_lookup(report: &StatusReport) -> &'static str {
    let has_names = report.peers.iter().any(|peer| peer.address.parse::<SocketAddr>().is_err());
    if has_names { ", or check that the others resolve its name" } else { "" }
}

/// Nothing accepts this node's connections to it.
fn is_unreachable(peer: &PeerReport) -> bool {
    ["connection refused", "no answer", "no route"].iter().any(|why| peer.link.contains(why))
}

fn names(peers: &[&PeerReport]) -> String {
    listed(&peers.iter().map(|peer| peer.id.as_str()).collect::<Vec<_>>())
}

/// `bravo is down`, `alpha and bravo do not answer`.
fn absence(peers: &[&PeerReport]) -> String {
    let words = match (peers.len(), peers.iter().all(|peer| is_down(peer))) {
        (1, true) => "is down",
        (1, false) => "does not answer",
        (_, true) => "are down",
        (_, false) => "do not answer",
    };
    format!("{} {words}", names(peers))
}

/// What to do about an unreachable node.
fn remedy(peer: &PeerReport) -> String {
    match is_down(peer) {
        true => "start quorate there".to_owned(),
        false => "check the machine and its network".to_owned(),
    }
}

/// ` until 2026-03-01 22:00 UTC`, or nothing.
fn until(entry: &OverrideReport) -> String {
    let minute = entry.until.as_deref().and_then(|until| until.get(..16));
    minute.map_or_else(String::new, |minute| format!(" until {} UTC", minute.replace('T', " ")))
}

/// Whole seconds, minutes or hours, rounded up.
fn span(ms: u64) -> String {
    let seconds = ms.div_ceil(1_000);
    let unit = match seconds {
        ..=120 => 1,
        121..=7_200 => 60,
        _ => 3_600,
    };
    duration::show(Duration::from_secs(seconds.div_ceil(unit) * unit))
}
