//! Renders a node's status and its events as text.
//!
//! From top to bottom, a status consists of a summary with the causes of any problems, a headline
//! that names the master, labelled lines such as `quorum` and `services`, and the table of peers.

use quorate_assessment::Verdict;
use quorate_protocol::effects::ChangeReason;
use quorate_protocol::status::{CurrentRole, MasterSource, Suspension};
use quorate_protocol::types::NodeId;
use quorate_settings::names;
use quorate_wire::codes::Code;
use quorate_wire::control::{
    EventReport, FailbackReport, NewcomerReport, OverrideReport, StatusReport, SummaryReport,
};
use quorate_wire::objections::ObjectionSource;
use quorate_wire::services::ServiceReport;
use quorate_wire::words::{EventLevel, Health, SummaryLevel, Word};

use crate::query::causes::CauseList;
use crate::query::peers;
use crate::terminal::style::{Style, Tone, span};
use crate::terminal::width::{self, sanitized};

/// The column at which the text of a labelled line starts.
const LABEL_WIDTH: usize = 13;
/// The maximum width of a status line, even when the output is a pipe. It equals two rows of an
/// 80-column terminal.
pub(super) const LINE_MAX: usize = 160;

/// Renders a complete status. The layout is designed so that a cluster of nine nodes fits on a
/// screen of 80 columns and 24 rows.
pub fn status(report: &StatusReport, style: Style) -> String {
    let mut lines = head(report, style);
    if let Some(table) = peers::table(report, style) {
        lines.push(String::new());
        lines.push(table.header);
        lines.extend(table.rows.into_iter().map(|row| row.line));
    }

    let text = lines.join("\n");
    text.lines().map(|line| format!("{}\n", wrap_long_line(line.trim_end(), style))).collect()
}

/// Wraps `line` if it is wider than `LINE_MAX`, as a peer's row with a long error can be. A single
/// word that is too wide is truncated.
fn wrap_long_line(line: &str, style: Style) -> String {
    if width::width(line) <= LINE_MAX {
        return line.to_owned();
    }

    let room = LINE_MAX - LABEL_WIDTH;
    let parts: Vec<_> = width::wrapped(line, room).iter().map(|it| style.cut(it, room)).collect();
    join_indented(&parts)
}

/// Returns the width at which text is wrapped.
pub(super) fn columns(style: Style) -> usize {
    style.columns().min(LINE_MAX)
}

/// Renders a status on at most `rows` lines, none wider than the screen. If not all peers fit,
/// those that need attention are shown in preference, and the rest are only counted.
pub fn screen(report: &StatusReport, style: Style, rows: usize) -> Vec<String> {
    let mut lines = width::lines(&head(report, style).join("\n"));
    let table = peers::table(report, style);
    // The table's height includes its header.
    let table_height = table.as_ref().map_or(0, |table| table.rows.len() + 1);

    // If space is short, drop the blank lines first.
    if lines.len() + 1 + table_height > rows {
        lines.retain(|line| !line.is_empty());
    } else if table_height > 0 {
        lines.push(String::new());
    }

    if let Some(table) = table {
        let room = rows.saturating_sub(lines.len() + 1);
        lines.push(table.header.clone());
        lines.extend(table.within(room, style));
    }

    lines.truncate(rows);
    lines.iter().map(|line| style.cut(line.trim_end(), style.columns())).collect()
}

/// Renders the daemon's one-sentence summary of the cluster's state.
pub(crate) fn summary(summary: &SummaryReport, style: Style) -> Vec<String> {
    let lines = width::wrapped(&sanitized(&summary.text), style.columns());
    lines.iter().map(|line| style.paint(summary_tone(summary), line)).collect()
}

pub(super) fn summary_tone(summary: &SummaryReport) -> Tone {
    match summary.level.known() {
        Some(SummaryLevel::Good) => Tone::Good,
        Some(SummaryLevel::Alarm) => Tone::Bad,
        Some(SummaryLevel::Notice | SummaryLevel::Warning) | None => Tone::Warn,
    }
}

/// Renders all lines of a status that precede the table of peers.
fn head(report: &StatusReport, style: Style) -> Vec<String> {
    let causes = CauseList::of(report);
    let mut lines = causes.lines(style);

    let headline = width::wrapped(&headline(report, style), style.columns());
    // Indent continuation lines so that they align with the text after the headline's marker.
    for (index, line) in headline.iter().enumerate() {
        let indent = if index == 0 { "" } else { "  " };
        lines.push(format!("{indent}{line}"));
    }

    lines.extend([explanation(report, style), String::new()]);
    lines.extend(facts(report, &causes, style));
    lines
}

/// Renders the line that says which node is master of the cluster and for how long, or that there
/// is no master.
fn headline(report: &StatusReport, style: Style) -> String {
    let since = span(report.since_ms);
    match &report.master {
        Some(master) => {
            let mark = style.paint(Tone::Good, style.glyph("●", "*"));
            let id = style.paint(Tone::Strong, &master.id);
            let term = style.paint(Tone::Strong, &master.term.to_string());
            format!("{mark} {id} is master of {}, in term {term}, for {since}", report.cluster)
        }
        None if report.suspended.is_some() => {
            let mark = style.paint(Tone::Warn, style.glyph("○", "!"));
            let stopped = match report.suspended {
                Some(Word::Known(Suspension::Complete)) => "everything is stopped",
                _ => "everything is being stopped",
            };
            let stopped = style.paint(Tone::Warn, stopped);
            format!(
                "{mark} {stopped} in {}, for maintenance: no node acts as master",
                report.cluster
            )
        }
        None => {
            let mark = style.paint(Tone::Bad, style.glyph("○", "!"));
            let none = style.paint(Tone::Bad, "no master");
            format!(
                "{mark} {none} in {} as far as {} knows, for {since}",
                report.cluster, report.node
            )
        }
    }
}

/// Renders the line below the headline. It gives the reason for the current state, and says how
/// this node has learned who is master.
fn explanation(report: &StatusReport, style: Style) -> String {
    // `report.reason` may already say which peer told this node about the master. In that case, do
    // not name that peer again.
    let is_reason = |peer: &NodeId| report.reason == ChangeReason::ToldBy(peer.clone()).to_string();
    let source_text = report.master.as_ref().map(|master| match master.source() {
        Some(MasterSource::Own) => format!("this node, at {}", master.address),
        Some(MasterSource::Direct) => format!("connected directly, at {}", master.address),
        Some(MasterSource::ToldBy(peer)) if is_reason(&peer) => format!("at {}", master.address),
        Some(MasterSource::ToldBy(peer)) => format!("reported by {peer}, at {}", master.address),
        None => format!("{}, at {}", master.known, master.address),
    });

    let mut parts: Vec<&str> = Vec::new();
    if !report.reason.is_empty() {
        parts.push(report.reason.as_str());
    }
    parts.extend(source_text.as_deref());

    let text = format!("  {}", parts.join("; "));
    style.paint(Tone::Quiet, &style.cut(&text, style.columns()))
}

/// Formats `text` with `label` in front of it, and wraps it to the screen width.
fn labelled(label: &str, text: String, style: Style) -> String {
    // Text that contains line breaks was already wrapped and indented by `folded`.
    let text = match text.contains('\n') {
        true => text,
        false => join_indented(&width::wrapped(&text, room(style))),
    };
    format!("  {} {text}", style.paint(Tone::Quiet, &format!("{label:<10}")))
}

/// Renders the labelled lines between the headline and the table of peers.
fn facts(report: &StatusReport, causes: &CauseList<'_>, style: Style) -> Vec<String> {
    let label = |label: &str, text: String| labelled(label, text, style);

    let mut lines = vec![label("this node", this_node(report, style))];
    if report.lease_left_ms.is_some() || report.acting_left_ms.is_some() {
        lines.push(label("lease", lease(report, style)));
    }
    // Each voter promises not to vote for anyone but the master for `promise_ms`. Show this
    // duration only if the cluster has adapted it to network delays, in which case `promise_reason`
    // is set.
    if let Some(reason) = &report.promise_reason {
        let length = span(report.promise_ms);
        lines.push(label("timing", format!("promises of {length}: {}", sanitized(reason))));
    }
    lines.push(label("quorum", quorum(report, style)));
    lines.push(label("config", document(report, style)));

    lines.extend(
        report.overrides.iter().map(|entry| label("override", override_text(report, entry, style))),
    );
    lines.extend(newcomers(report, style).into_iter().map(|text| label("joining", text)));
    lines.extend(fitness(report, causes, style).into_iter().map(|(name, text)| label(name, text)));

    if let Some(next) = &report.ranking.failback {
        lines.push(label("failback", folded(&failback_lines(next), room(style))));
    }
    if !report.peers.is_empty() || report.master.is_none() {
        lines.push(label("failover", failover(report, style)));
    }

    lines.extend(services(report, causes, style).map(|text| label("services", text)));
    if let Some(next) = &report.ranking.next_step {
        let mut text = sanitized(&next.message);
        if let Some(left_ms) = next.left_ms {
            // Round the remaining time up to whole seconds.
            text = format!("{text} in {}", span(left_ms.next_multiple_of(1_000)));
        }
        lines.push(label("next", folded(&[text], room(style))));
    }
    lines.extend(checks(report, style).map(|text| label("checks", text)));

    lines.extend(local_problems(report, causes, style));
    lines
}

/// Renders the labelled lines about problems of the local node. A problem with the node's identity
/// or its disk is omitted if `causes` already shows it.
fn local_problems(report: &StatusReport, causes: &CauseList<'_>, style: Style) -> Vec<String> {
    let label = |label: &str, text: String| labelled(label, text, style);
    let fold = |text: &str| folded(&[sanitized(text)], room(style));
    let mut lines = Vec::new();

    if !causes.explains(|it| it.is(Code::IdentityDoubted) && it.is_on(&report.node)) {
        for doubt in &report.identity_problems {
            lines.push(label("identity", style.paint(Tone::Bad, &fold(doubt))));
        }
    }

    if !report.unfenced.is_empty() {
        let text = fold(&format!("not done yet for {}", report.unfenced.join(", ")));
        lines.push(label("fence", style.paint(Tone::Bad, &text)));
    }

    if !report.needs_restart.is_empty() {
        let text = fold(&waiting_for_restart(report));
        lines.push(label("node.yaml", style.paint(Tone::Warn, &text)));
    }

    if report.uncontained > 0 {
        let count = names::count(report.uncontained, "program");
        let text = format!("{count} without a control group: see quorate doctor --all");
        lines.push(label("programs", text));
    }

    // If the disk both refuses writes and is short of space, show only the refusal.
    if let Some(disk) = &report.room {
        match (&disk.refusal, &disk.scarcity) {
            (Some(why), _) if !causes.quotes(why) => {
                let text = format!("{why}; this node does not vote until that is fixed");
                lines.push(label("disk", style.paint(Tone::Bad, &fold(&text))));
            }
            (None, Some(scarcity)) if !causes.quotes(scarcity) => {
                let text = format!("{scarcity}; free up space");
                lines.push(label("disk", style.paint(Tone::Warn, &fold(&text))));
            }
            _ => {}
        }
    }

    if let Some(forced) = &report.forced {
        lines.push(label("forced", style.paint(Tone::Warn, &fold(forced))));
    }

    lines
}

/// Renders the state of each service. Returns `None` if there are no services.
fn services(report: &StatusReport, causes: &CauseList<'_>, style: Style) -> Option<String> {
    if report.services.is_empty() {
        return None;
    }

    let judged = || report.services.iter().map(|it| (it, Verdict::of(report, it)));
    let parts: Vec<_> =
        judged().map(|(it, verdict)| sanitized(&service(it, verdict, causes))).collect();
    let text = folded(&parts, room(style));
    let is_down = judged().any(|(_, verdict)| verdict.level() == SummaryLevel::Alarm);
    Some(if is_down { style.paint(Tone::Bad, &text) } else { text })
}

/// Describes the state of one service. The reason for an outage is omitted if `causes` already
/// shows it.
fn service(service: &ServiceReport, verdict: Verdict, causes: &CauseList<'_>) -> String {
    let name = &service.name;
    if let Some(why) = verdict.outage(service) {
        if causes.explains(|it| it.is(Code::ServiceDown) && it.service.as_ref() == Some(name)) {
            return format!("{name} down");
        }
        return format!("{name}: {why}");
    }

    let mut text = format!("{name} {}", verdict.word(service));
    if !service.waits_for.is_empty() {
        text += &format!(" for {}", service.waits_for.join(" and "));
    }
    if verdict == Verdict::Running
        && let Some(node) = &service.node
    {
        text += &format!(" on {node}");
        let addresses: Vec<&str> = service.addresses.iter().map(String::as_str).collect();
        if !addresses.is_empty() {
            text += &format!(", which has {}", names::abridged(&addresses, addresses.len()));
        }
    }
    text
}

/// Renders the states of the monitoring checks, and the names of those that are down. Returns
/// `None` if the status has no monitoring data.
fn checks(report: &StatusReport, style: Style) -> Option<String> {
    let monitoring = report.monitoring.as_ref()?;
    let down: Vec<&str> = monitoring.down_names.iter().map(String::as_str).collect();
    let mut parts = vec![monitoring.states.clone()];
    if monitoring.down > 0 {
        parts.push(format!("down: {}", sanitized(&names::abridged(&down, monitoring.down))));
    }
    match (&report.master, &monitoring.sender) {
        (None, None) => parts.push("without a master no check is evaluated".to_owned()),
        (None, Some(sender)) => parts.push(format!("{} sends the alerts", sanitized(sender))),
        (Some(_), _) => {}
    }

    let text = folded(&parts, room(style));
    let is_monitored = report.master.is_some() || monitoring.sender.is_some();
    Some(if !is_monitored || monitoring.down > 0 {
        style.paint(Tone::Bad, &text)
    } else if monitoring.warnings > 0 {
        style.paint(Tone::Warn, &text)
    } else {
        text
    })
}

/// Renders this node's name, role and uptime, and any current restrictions on its part in
/// elections.
fn this_node(report: &StatusReport, style: Style) -> String {
    let role = match report.role.known() {
        Some(CurrentRole::Master) => style.paint(Tone::Good, &report.role),
        Some(CurrentRole::Follower) | None => report.role.to_string(),
        Some(_) => style.paint(Tone::Warn, &report.role),
    };

    let mut parts = vec![format!("{}, {role}", report.node)];
    if let (Some(to), Some(left)) = (&report.promised_to, report.promise_left_ms) {
        parts.push(format!("supports only {to} for the next {}", span(left)));
    }
    if let Some(left) = report.quiet_left_ms {
        let quiet = format!("in its quiet period for {}", span(left));
        parts.push(style.paint(Tone::Warn, &quiet));
    }
    if let Some(left) = report.hold_off_left_ms {
        let hold_off = format!("hold-off for {}", span(left));
        parts.push(style.paint(Tone::Warn, &hold_off));
    }
    if report.withdrawn.is_some() {
        parts.push(style.paint(Tone::Bad, "inactive"));
    } else if report.storage_failed {
        parts.push(style.paint(Tone::Bad, "its disk failed: inactive until restarted"));
    }

    parts.push(format!("up {}", span(report.uptime_ms)));
    folded(&parts, room(style))
}

/// Returns the number of columns available to the right of a label.
fn room(style: Style) -> usize {
    columns(style).saturating_sub(LABEL_WIDTH)
}

/// Joins `lines`, and indents all but the first so that they align with the text after a label.
fn join_indented(lines: &[String]) -> String {
    lines.join(&format!("\n{}", " ".repeat(LABEL_WIDTH)))
}

/// Joins `parts` with semicolons, and wraps the result to at most `room` columns. Lines are broken
/// between parts, or between words if a single part is too long.
fn folded(parts: &[String], room: usize) -> String {
    let text = parts.join(";\n");
    let chunks = text.split('\n').flat_map(|part| {
        let is_long = width::width(part) > room;
        if is_long { part.split(' ').collect() } else { vec![part] }
    });
    join_indented(&width::filled(chunks, " ", room))
}

/// Renders one entry for each new node that has not been promoted yet, with what the promotion is
/// waiting for.
fn newcomers(report: &StatusReport, style: Style) -> Vec<String> {
    let describe = |newcomer: &NewcomerReport| {
        let NewcomerReport { id, becomes, approved, key, obstacle } = newcomer;
        let next = if *approved {
            "when it is up to date".to_owned()
        } else {
            format!("after quorate approve {key}")
        };
        let first = format!("{id} becomes a {becomes} {next}");
        let parts: Vec<String> = [first].into_iter().chain(obstacle.clone()).collect();
        style.paint(Tone::Warn, &folded(&parts, room(style)))
    };
    report.newcomers.iter().map(describe).collect()
}

/// Renders the `lease` line: the time left on the lease, as a bar and as text, followed by how much
/// longer this node may act as master.
fn lease(report: &StatusReport, style: Style) -> String {
    let left = report.lease_left_ms.unwrap_or(0);
    let bar = style.bar(left, report.dead_after_ms, 20);
    let acting = match report.acting_left_ms {
        Some(acting) if acting > 0 => format!("may act for {} unless renewed", span(acting)),
        Some(_) | None => style.paint(Tone::Warn, "may not act"),
    };
    format!("{bar} {} left; {acting}", span(left))
}

fn quorum(report: &StatusReport, style: Style) -> String {
    let quorum = &report.quorum;
    let text = format!("{} connected, {} needed", names::count(quorum.have, "voter"), quorum.need);
    if quorum.ok {
        style.paint(Tone::Good, &text)
    } else {
        style.paint(Tone::Bad, &format!("{text}: no master can be elected from here"))
    }
}

/// Renders the committed revision of cluster.yaml, and notes if a newer one is pending.
fn document(report: &StatusReport, style: Style) -> String {
    let text = format!("revision {}, committed", report.revision);
    if report.accepted == report.committed {
        return text;
    }
    format!("{text}; {}", style.paint(Tone::Warn, "a newer one is not committed yet"))
}

/// Renders a standby or maintenance override, with its author, start time and end time.
fn override_text(report: &StatusReport, entry: &OverrideReport, style: Style) -> String {
    let what = match &entry.node {
        Some(node) => format!("{} of {node}", entry.what),
        None if report.suspended.is_some() => format!("{}: nothing runs as master", entry.what),
        None => format!("{}: mastership moves only on request", entry.what),
    };

    let mut parts = vec![what];
    parts.extend(entry.by.iter().map(|by| format!("by {}", sanitized(by))));
    parts.extend(entry.since.iter().map(|since| format!("since {since}")));
    parts.push(match &entry.until {
        Some(until) => format!("until {until}"),
        None => "until it is removed".to_owned(),
    });
    style.paint(Tone::Warn, &folded(&parts, room(style)))
}

/// Returns the labelled lines about this node's fitness to be master: its health, the reasons why
/// it is not eligible, its watchdog, and how current its data is.
fn fitness(
    report: &StatusReport,
    causes: &CauseList<'_>,
    style: Style,
) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let fold = |parts: &[String]| folded(parts, room(style));

    if let Some(health) = &report.health {
        let mut parts = vec![format!("{} for {}", health.state, span(health.since_ms))];
        // `against` counts the consecutive runs of the health command that have contradicted the
        // current state: failures while the node is healthy, and successes while it is not. The
        // state changes after `need` such runs.
        if health.against > 0 {
            let other = if health.state == Health::Healthy { "failed" } else { "successful" };
            parts.push(format!("{} of {} {other} runs", health.against, health.need));
        }
        if let Some(reason) = &health.reason
            && !causes.quotes(reason)
        {
            parts.push(format!("{}: {reason}", health.command));
        }
        let is_fine = health.state == Health::Healthy && health.reason.is_none();
        let tone = if is_fine { Tone::Good } else { Tone::Warn };
        lines.push(("health", style.paint(tone, &fold(&parts))));
    }

    if !report.objections.is_empty() {
        let mut parts = vec!["no".to_owned()];
        let objections = report.objections.iter().filter(|it| !is_shown(it, report, causes));
        parts.extend(objections.map(|it| sanitized(it)));
        lines.push(("eligible", style.paint(Tone::Warn, &fold(&parts))));
    }

    lines.extend(report.watchdog.iter().map(|text| ("watchdog", text.clone())));
    if let Some(freshness) = &report.freshness {
        let text = match (freshness.value, &freshness.reason) {
            (Some(value), _) => {
                let age = span(freshness.age_ms);
                let floor = freshness.floor.map(|it| format!(", floor {it}")).unwrap_or_default();
                format!("freshness {value}{floor}, reported {age} ago by {}", freshness.from)
            }
            (None, reason) => {
                let why = reason.as_deref().unwrap_or("not checked yet");
                let text = format!("freshness unknown: {}: {why}", freshness.from);
                style.paint(Tone::Warn, &fold(&[text]))
            }
        };
        lines.push(("position", text));
    }

    lines
}

/// Returns whether an earlier line of the status output already explains `objection`, which is a
/// reason why this node may not become master.
fn is_shown(objection: &str, report: &StatusReport, causes: &CauseList<'_>) -> bool {
    // The objection is already shown if it comes from the health command, which has its own line,
    // or if the list of causes quotes it.
    if ObjectionSource::Health.is_source_of(objection) || causes.quotes(objection) {
        return true;
    }

    // Otherwise the objection counts as shown if `causes` lists both of these:
    // - the root cause of the `HeldBack` finding that quotes the objection;
    // - the root causes of all other problems of this node that need action.
    let is_objection_explained = causes.explains(|finding| {
        finding.is(Code::HeldBack)
            && finding.is_on(&report.node)
            && finding.message.ends_with(objection)
    });
    is_objection_explained
        && causes.explains(|finding| finding.needs_action() && finding.is_on(&report.node))
}

/// Describes whether anything would block a failover. If there is no master, describes whether
/// anything blocks an election.
fn failover(report: &StatusReport, style: Style) -> String {
    if report.master.is_some() && report.quorum.need == 1 {
        return "no other node could take over: there is only one voter".to_owned();
    }

    let blockers = report.blockers.join("; ");
    match (blockers.as_str(), report.master.is_some()) {
        ("", true) => style.paint(Tone::Good, "nothing would block it"),
        ("", false) => style.paint(Tone::Good, "nothing blocks an election"),
        (blockers, _) => {
            // `ranking.risks` lists problems that endanger an election without preventing it. If
            // `blockers` contains nothing else, say "at risk" instead of "blocked".
            let is_risk = report.blockers == report.ranking.risks;
            // Some blockers already begin with "a failover is at risk", which would duplicate the
            // prefix added below.
            let blockers = blockers.trim_start_matches("a failover is at risk: ");
            let text = format!("{}: {blockers}", if is_risk { "at risk" } else { "blocked" });
            style.paint(Tone::Warn, &style.cut(&text, style.columns().saturating_sub(LABEL_WIDTH)))
        }
    }
}

/// Renders an event on one line, as `quorate events` prints it.
pub fn event(event: &EventReport, style: Style) -> String {
    let tone = match event.level.known() {
        Some(EventLevel::Alarm) => Some(Tone::Bad),
        Some(EventLevel::Warning) => Some(Tone::Warn),
        Some(EventLevel::Info) | None => None,
    };

    let code = format!("{:<18}", event.code);
    let code = tone.map_or(code.clone(), |tone| style.paint(tone, &code));
    let time = style.paint(Tone::Quiet, &event.time);
    format!("{time}  {}  term {:<4} {code} {}", event.node, event.term, event.message)
}

/// Lists the keys of node.yaml that were changed, but take effect only after a restart.
fn waiting_for_restart(report: &StatusReport) -> String {
    let keys: Vec<_> = report.needs_restart.iter().map(|key| format!("`{key}`")).collect();
    format!("changed since the daemon was started; effective after a restart: {}", keys.join(", "))
}

/// Describes a pending failback, in which a preferred node gets mastership back. The parts say when
/// it will happen, why the delay was extended (if it was), and how to prevent it.
pub(crate) fn failback_lines(next: &FailbackReport) -> Vec<String> {
    let FailbackReport { to, left_ms, delay_ms, doublings } = next;
    let when = match left_ms {
        0 => "as soon as it is ready and no job runs".to_owned(),
        left => format!("in {}", span(*left)),
    };
    let mut parts = vec![format!("{to} gets mastership back {when}")];

    if *doublings > 0 {
        let delay = span(*delay_ms);
        // `delay_ms` is the configured delay, doubled `doublings` times. A right shift gives the
        // configured delay.
        let base_delay = span(delay_ms.checked_shr(*doublings).unwrap_or(0));
        parts.push(format!(
            "the delay is {delay} instead of {base_delay}, because its terms ended early"
        ));
    }

    parts.push(format!("quorate standby {to} prevents that"));
    parts
}
