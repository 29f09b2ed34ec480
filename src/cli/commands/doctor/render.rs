//! The text output of `quorate doctor`.
//!
//! By default, it lists only the findings that need attention. With `--all`, it lists all findings
//! and the collected facts. That long output ends with a summary, because its first lines may have
//! scrolled away.

use quorate_assessment::Impact;
use quorate_assessment::connectivity::Connectivity;
use quorate_settings::names;
use quorate_wire::control::{FactsReport, LinkState, PeerReport, StatusReport};
use quorate_wire::findings::{Finding, Weight};
use quorate_wire::words::SummaryLevel;

use super::facts::{Daemon, Facts};
use super::files;
use super::findings::Diagnosis;
use crate::query::render::{self, failback_lines};
use crate::terminal::style::{Style, Tone, round_trip, span};
use crate::terminal::width;

/// The maximum width of a node name in the connectivity matrix. Longer names are shortened.
const NAME_MAX: usize = 12;
/// The maximum number of members in the connectivity matrix. In a larger cluster, the matrix omits
/// the observers.
const MATRIX_MAX: usize = 16;

/// Renders the default output, which lists only the root causes that need attention.
pub fn problems(facts: &Facts, diagnosis: &Diagnosis, style: Style) -> String {
    let mut lines = vec![headline(facts, diagnosis, style)];
    lines.extend(diagnosis.causes().flat_map(|finding| finding_lines(finding, style)));
    if let Some(report) = facts.report() {
        lines.extend(state_lines(&report.status, style));
    }

    // With `--host`, the doctor cannot examine the node's files, so `files` is empty. The line
    // about disk space then says that the files were not examined, so print it to let the user
    // know.
    if facts.files.is_empty() {
        lines.extend(disk_space_line(facts));
    }

    // Count the findings that only `--all` shows.
    let consequences = diagnosis.findings.iter().filter(|it| it.cause.is_some()).count();
    let shown = diagnosis.causes().count() + diagnosis.prominent_notices().count();
    let notices = diagnosis.findings.len() - consequences - shown;
    let hidden: Vec<_> = [(consequences, "consequence"), (notices, "notice")]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, noun)| names::count(count, noun))
        .collect();
    if !hidden.is_empty() {
        lines.push(format!("quorate doctor --all shows {}", hidden.join(" and ")));
    }

    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Renders the daemon's summary of the cluster's state, or nothing if all is well.
fn state_lines(status: &StatusReport, style: Style) -> Vec<String> {
    let Some(mut summary) = status.summary.clone() else { return Vec::new() };
    if summary.level == SummaryLevel::Good {
        return Vec::new();
    }

    // The findings above this summary already describe the service failure. So reduce the summary
    // to the failure's impact.
    if status.findings.first().is_some_and(|it| it.failure.is_some())
        && let Some(impact) = Impact::of(status)
    {
        summary.text = impact.text;
    }
    render::summary(&summary, style)
}

/// Renders the output of `quorate doctor --all`: all findings, the facts, and a summary.
pub fn page(facts: &Facts, diagnosis: &Diagnosis, style: Style) -> String {
    let mut lines = vec![headline(facts, diagnosis, style)];
    lines.extend(diagnosis.findings.iter().flat_map(|finding| finding_lines(finding, style)));

    // Appends a titled section, unless its body is empty.
    let mut section = |title: &str, body: Vec<String>| {
        if !body.is_empty() {
            lines.push(String::new());
            lines.push(style.paint(Tone::Strong, title));
            lines.extend(body.into_iter().map(|line| format!("  {line}").trim_end().to_owned()));
        }
    };

    if let (Some(report), Some(connectivity)) = (facts.report(), &diagnosis.connectivity) {
        section("connectivity (row receives from column)", matrix(connectivity, style));
        let peers = report.status.peers.iter().flat_map(peer_lines);
        section("nodes", core::iter::once(this_node(report)).chain(peers).collect());

        let failback = report.status.ranking.failback.as_ref();
        let failback =
            failback.map(|next| format!("if nothing fails: {}", failback_lines(next).join("; ")));
        section(
            "after a single failure",
            failback.into_iter().chain(outlook_lines(diagnosis, style)).collect(),
        );

        section("this machine", machine_lines(facts, report));
    } else {
        section(
            "this machine",
            files::state_line(facts).into_iter().chain(disk_space_line(facts)).collect(),
        );
    }
    section("timing", diagnosis.budget.map_or_else(Vec::new, |budget| budget.lines()));

    lines.push(String::new());
    lines.extend(render::summary(&diagnosis.conclusion(facts), style));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Renders the first line, with the node's name and the number of findings that need attention.
fn headline(facts: &Facts, diagnosis: &Diagnosis, style: Style) -> String {
    let node = match &facts.daemon {
        Daemon::Up(report) => format!("{} of {}", report.status.node, report.status.cluster),
        Daemon::Down(..) | Daemon::Unexpected(_) => match &facts.settings {
            Ok(settings) => settings.id.to_string(),
            Err(_) => "this node".to_owned(),
        },
    };

    match diagnosis.causes().count() {
        0 if diagnosis.has_no_effect() => {
            format!("{node}: {}", style.paint(Tone::Good, "all is well"))
        }
        0 => format!("{node}: nothing needs attention"),
        1 => format!("{node}: {}", style.paint(Tone::Bad, "1 thing needs attention")),
        count => {
            format!("{node}: {}", style.paint(Tone::Bad, &format!("{count} things need attention")))
        }
    }
}

/// Renders a finding as two lines: its message, and then its advice or its cause.
fn finding_lines(finding: &Finding, style: Style) -> [String; 2] {
    let Finding { weight, code, message, advice, cause, .. } = finding;
    let advice = cause.as_ref().map_or(advice.clone(), |cause| format!("follows from {cause}"));

    let (mark, tone) = match weight {
        Weight::Problem => ("PROBLEM", Tone::Bad),
        Weight::Warning => ("warning", Tone::Warn),
        Weight::Notice => ("notice ", Tone::Quiet),
    };
    [
        format!("  {} {message}", style.paint(tone, mark)),
        format!("          {} {advice} ({code})", style.glyph("→", "->")),
    ]
}

/// Renders the connectivity matrix. Each cell shows whether the node of its row receives messages
/// from the node of its column.
fn matrix(connectivity: &Connectivity, style: Style) -> Vec<String> {
    let is_small = connectivity.members.len() <= MATRIX_MAX;
    let shown = if is_small { &connectivity.members } else { &connectivity.voters };
    let names: Vec<&str> = shown.iter().map(String::as_str).collect();
    let width = names.iter().map(|name| width::width(name)).max().unwrap_or(0).clamp(4, NAME_MAX);
    let cell = |text: &str| style.fit(text, width);

    let header: Vec<String> = names.iter().map(|name| cell(name)).collect();
    let mut lines = vec![format!("{} {}", cell(""), header.join(" "))];
    for receiver in &names {
        let row = names.iter().map(|sender| {
            let receives = connectivity.receives(receiver, sender);
            match receives {
                _ if receiver == sender => cell("."),
                Some(true) => cell("yes"),
                Some(false) => style.paint(Tone::Bad, &cell("NO")),
                None => cell("?"),
            }
        });
        let row: Vec<String> = row.collect();
        lines.push(format!("{} {}", cell(receiver), row.join(" ")));
    }

    if !is_small {
        lines.push("observers are omitted: see `nodes`".to_owned());
    }
    lines
}

/// Renders the line about this node in the section "nodes".
fn this_node(report: &FactsReport) -> String {
    let status = &report.status;
    let master = status.master.as_ref().map_or("none", |master| master.id.as_str());
    let member = report.member.as_deref().unwrap_or("not a member");

    format!(
        "{}: {member}, {}, term {}, master {master}, release {}, protocol {}, up {}",
        status.node,
        status.role,
        status.term,
        status.version,
        report.speaks,
        span(status.uptime_ms)
    )
}

/// Renders a peer as two lines: its properties, and then the connections to and from it.
fn peer_lines(peer: &PeerReport) -> [String; 2] {
    let trip = peer.round_trip_us.map_or("unknown".to_owned(), round_trip);
    let clock = peer.clock.map_or("not measured yet".to_owned(), |rate| {
        format!("{:+} ppm, give or take {}", rate.off_ppm, rate.within_ppm)
    });
    let release = peer.said.release.as_deref().unwrap_or("unknown");
    let protocol = peer.said.protocol.map_or("unknown".to_owned(), |version| version.to_string());
    let inbound = peer.said.call.as_deref().unwrap_or("it has never connected");

    let outbound = if peer.link_state == LinkState::Connected
        && let Some(why) = &peer.dial_failure
    {
        format!("connected by its callback, since dialing fails: {why}")
    } else {
        peer.link.clone()
    };

    [
        format!(
            "{}: {}, release {release}, protocol {protocol}, round trip {trip}, clock {clock}",
            peer.id, peer.role
        ),
        format!("  connection to {}: {outbound}; connection from it: {inbound}", peer.address),
    ]
}

/// Renders what would happen after each possible failure of a node or link. Link failures that
/// would not change the master are only counted, in one last line.
fn outlook_lines(diagnosis: &Diagnosis, style: Style) -> Vec<String> {
    let mut lines = Vec::new();
    for failure in diagnosis.outlook.iter().filter(|failure| failure.is_change || !failure.is_link)
    {
        let line = format!("if {}: {}", failure.event, failure.outcome);
        lines.push(if failure.is_fatal { style.paint(Tone::Bad, &line) } else { line });
    }

    let harmless_links =
        diagnosis.outlook.iter().filter(|failure| !failure.is_change && failure.is_link).count();
    if harmless_links > 0 {
        lines.push(format!("if any of {harmless_links} other links is cut: the master stays"));
    }
    lines
}

/// Renders the section "this machine": disk latency, resource limits, addresses, hooks and
/// watchdog.
fn machine_lines(facts: &Facts, report: &FactsReport) -> Vec<String> {
    let writes = &report.writes;
    let limit = |limit: Option<u64>| limit.map_or("unlimited".to_owned(), |max| max.to_string());
    let locked =
        report.locked_max.map_or("unlimited".to_owned(), |max| format!("{} KiB", max >> 10));

    let mut lines = vec![
        format!(
            "disk: last write {}, median {}, slowest {} of {}",
            round_trip(writes.last_us),
            round_trip(writes.median_us),
            round_trip(writes.worst_us),
            writes.count
        ),
        format!("limits: {} open files, {locked} locked memory", limit(report.files_max)),
        format!(
            "listens on {}; cluster.yaml has {}",
            report.listens,
            report.address.as_deref().unwrap_or("no entry for this node")
        ),
        format!("hooks: {}", if report.has_guard { "run by a supervisor" } else { "none" }),
        format!("watchdog: {}", report.status.watchdog.as_deref().unwrap_or("none in node.yaml")),
    ];

    lines.extend(disk_space_line(facts));
    lines
}

fn disk_space_line(facts: &Facts) -> Option<String> {
    Some(match &facts.space {
        Ok(space) => format!("disk space: {} MiB free", space.free_bytes >> 20),
        Err(why) => format!("disk space: unknown: {why}"),
    })
}
