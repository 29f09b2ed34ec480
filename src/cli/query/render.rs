//! Text output of a status and of an event.

use quorate_config::settings::names;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{
    EventReport, FailbackReport, NewcomerReport, OverrideReport, StatusReport, SummaryReport,
};
use quorate_config::wire::objections::ObjectionSource;
use quorate_config::wire::services::{ServiceReport, ServiceState};
use quorate_config::wire::words::{EventLevel, Health, SummaryLevel, Word};
use quorate_protocol::effects::ChangeReason;
use quorate_protocol::status::{CurrentRole, MasterSource, Suspension};
use quorate_protocol::types::NodeId;

use crate::query::causes::CauseList;
use crate::query::peers;
use crate::terminal::style::{Style, Tone, span};
use crate::terminal::width::{self, sanitized};

/// Column at which the text after a label starts.
const LABEL_WIDTH: usize = 13;
/// The longest line of a status, also in a pipe: two rows of a terminal with 80 columns.
pub(super) const LINE_MAX: usize = 160;

/// A whole status, for a screen of 80 columns and 24 rows with nine nodes.
pub fn status(report: &StatusReport, style: Style) -> String {
    let mut lines = head(report, style);
    if let Some(table) = peers::table(report, style) {
        lines.push(String::new());
        lines.push(table.header);
        lines.extend(table.rows.into_iter().map(|row| row.line));
    }
    let text = lines.join("\n");
    text.lines().map(|line| format!("{}\n", limited(line.trim_end(), style))).collect()
}

/// Breaks a line that is too long, such as a peer's row with an error. A longer word is cut.
fn limited(line: &str, style: Style) -> String {
    if width::width(line) <= LINE_MAX {
        return line.to_owned();
    }
    let room = LINE_MAX - LABEL_WIDTH;
    let parts: Vec<_> = width::wrapped(line, room).iter().map(|it| style.cut(it, room)).collect();
    below(&parts)
}

/// The columns at which text is wrapped.
pub(super) fn columns(style: Style) -> usize {
    style.columns().min(LINE_MAX)
}

/// The same on at most `rows` lines, none wider than the screen. If there is no room for all peers,
/// those that need attention come first, and the others are counted.
pub fn screen(report: &StatusReport, style: Style, rows: usize) -> Vec<String> {
    let mut lines = width::lines(&head(report, style).join("\n"));
    let table = peers::table(report, style);
    let wanted = table.as_ref().map_or(0, |table| table.rows.len() + 1);
    if lines.len() + 1 + wanted > rows {
        lines.retain(|line| !line.is_empty());
    } else if wanted > 0 {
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

/// The state in one sentence.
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

/// Everything except the table of peers.
fn head(report: &StatusReport, style: Style) -> Vec<String> {
    let causes = CauseList::of(report);
    let mut lines = causes.lines(style);
    let headline = width::wrapped(&headline(report, style), style.columns());
    // Further lines are indented like the text of the first one.
    let indented = |(index, line): (usize, &String)| match index {
        0 => line.clone(),
        _ => format!("  {line}"),
    };
    lines.extend(headline.iter().enumerate().map(indented));
    lines.extend([explanation(report, style), String::new()]);
    lines.extend(facts(report, &causes, style));
    lines
}

/// The master, the cluster, and since when.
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

/// The reason, and how this node knows the master.
fn explanation(report: &StatusReport, style: Style) -> String {
    let is_reason = |peer: &NodeId| report.reason == ChangeReason::ToldBy(peer.clone()).to_string();
    let known = report.master.as_ref().map(|master| match master.source() {
        Some(MasterSource::Own) => format!("this node, at {}", master.address),
        Some(MasterSource::Direct) => format!("connected directly, at {}", master.address),
        Some(MasterSource::ToldBy(peer)) if is_reason(&peer) => format!("at {}", master.address),
        Some(MasterSource::ToldBy(peer)) => format!("reported by {peer}, at {}", master.address),
        None => format!("{}, at {}", master.known, master.address),
    });
    let reason = Some(report.reason.as_str()).filter(|reason| !reason.is_empty());
    let parts: Vec<&str> = reason.into_iter().chain(known.as_deref()).collect();
    let text = format!("  {}", parts.join("; "));
    style.paint(Tone::Quiet, &style.cut(&text, style.columns()))
}

/// The labelled lines between the headline and the table.
fn facts(report: &StatusReport, causes: &CauseList<'_>, style: Style) -> Vec<String> {
    let label = |label: &str, text: String| {
        // Text that was folded at its semicolons is already complete.
        let text = match text.contains('\n') {
            true => text,
            false => below(&width::wrapped(&text, room(style))),
        };
        format!("  {} {text}", style.paint(Tone::Quiet, &format!("{label:<10}")))
    };
    let mut lines = vec![label("this node", this_node(report, style))];
    if report.lease_left_ms.is_some() || report.acting_left_ms.is_some() {
        lines.push(label("lease", lease(report, style)));
    }
    if let Some(reason) = &report.promise_reason {
        let length = span(report.promise_ms);
        lines.push(label("timing", format!("promises of {length}: {}", sanitized(reason))));
    }
    lines.push(label("quorum", quorum(report, style)));
    lines.push(label("config", document(report, style)));
    lines
        .extend(report.overrides.iter().map(|entry| label("override", held(report, entry, style))));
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
            text = format!("{text} in {}", span(left_ms.next_multiple_of(1_000)));
        }
        lines.push(label("next", folded(&[text], room(style))));
    }
    lines.extend(checks(report, style).map(|text| label("checks", text)));
    let folded = |text: &str| folded(&[sanitized(text)], room(style));
    if !causes.explains(|it| it.is(Code::IdentityDoubted) && it.is_on(&report.node)) {
        for doubt in &report.identity_problems {
            lines.push(label("identity", style.paint(Tone::Bad, &folded(doubt))));
        }
    }
    if !report.unfenced.is_empty() {
        let text = folded(&format!("not done yet for {}", report.unfenced.join(", ")));
        lines.push(label("fence", style.paint(Tone::Bad, &text)));
    }
    if !report.needs_restart.is_empty() {
        let text = folded(&waiting_for_restart(report));
        lines.push(label("node.yaml", style.paint(Tone::Warn, &text)));
    }
    if report.uncontained > 0 {
        let count = names::count(report.uncontained, "program");
        let text = format!("{count} without a control group: see quorate doctor --all");
        lines.push(label("programs", text));
    }
    if let Some(room) = &report.room
        && room.refusal.as_ref().or(room.scarcity.as_ref()).is_some_and(|it| !causes.quotes(it))
    {
        let refusal = room
            .refusal
            .as_ref()
            .map(|why| (Tone::Bad, format!("{why}; this node does not vote until that is fixed")));
        let scarcity =
            room.scarcity.as_ref().map(|words| (Tone::Warn, format!("{words}; free up space")));
        if let Some((tone, words)) = refusal.or(scarcity) {
            lines.push(label("disk", style.paint(tone, &folded(&words))));
        }
    }
    if let Some(forced) = &report.forced {
        lines.push(label("forced", style.paint(Tone::Warn, &folded(forced))));
    }
    lines
}

/// The state of each service.
fn services(report: &StatusReport, causes: &CauseList<'_>, style: Style) -> Option<String> {
    if report.services.is_empty() {
        return None;
    }
    let parts: Vec<_> = report.services.iter().map(|it| sanitized(&service(it, causes))).collect();
    let text = folded(&parts, room(style));
    let is_down = report.services.iter().any(|service| service.outage().is_some());
    Some(if is_down { style.paint(Tone::Bad, &text) } else { text })
}

fn service(service: &ServiceReport, causes: &CauseList<'_>) -> String {
    let name = &service.name;
    if let Some(why) = service.outage() {
        if causes.explains(|it| it.is(Code::ServiceDown) && it.service.as_ref() == Some(name)) {
            return format!("{name} down");
        }
        return format!("{name}: {why}");
    }
    let mut text = format!("{name} {}", service.state.word());
    if service.state == ServiceState::Running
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

/// The states of the checks, and what is down.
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
    let is_judged = report.master.is_some() || monitoring.sender.is_some();
    Some(match is_judged && monitoring.down == 0 {
        true if monitoring.warnings > 0 => style.paint(Tone::Warn, &text),
        true => text,
        false => style.paint(Tone::Bad, &text),
    })
}

/// The role of this node, and what limits it.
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
        let held = format!("hold-off for {}", span(left));
        parts.push(style.paint(Tone::Warn, &held));
    }
    if report.withdrawn.is_some() {
        parts.push(style.paint(Tone::Bad, "inactive"));
    } else if report.storage_failed {
        parts.push(style.paint(Tone::Bad, "its disk failed: inactive until restarted"));
    }
    parts.push(format!("up {}", span(report.uptime_ms)));
    folded(&parts, room(style))
}

/// Columns available beside a label.
fn room(style: Style) -> usize {
    columns(style).saturating_sub(LABEL_WIDTH)
}

/// Aligns further lines beside a label.
fn below(lines: &[String]) -> String {
    lines.join(&format!("\n{}", " ".repeat(LABEL_WIDTH)))
}

/// `parts`, separated by semicolons, on lines of at most `room` columns. Lines are broken between
/// parts, or between words if a single part is too long.
fn folded(parts: &[String], room: usize) -> String {
    let text = parts.join(";\n");
    let chunks = text.split('\n').flat_map(|part| {
        let is_long = width::width(part) > room;
        if is_long { part.split(' ').collect() } else { vec![part] }
    });
    below(&width::filled(chunks, " ", room))
}

/// Nodes that wait for their promotion, and what it waits for.
fn newcomers(report: &StatusReport, style: Style) -> Vec<String> {
    let words = |newcomer: &NewcomerReport| {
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
    report.newcomers.iter().map(words).collect()
}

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

fn document(report: &StatusReport, style: Style) -> String {
    let text = format!("revision {}, committed", report.revision);
    if report.accepted == report.committed {
        return text;
    }
    format!("{text}; {}", style.paint(Tone::Warn, "a newer one is not committed yet"))
}

/// An override: who set it, since when, and until when.
fn held(report: &StatusReport, entry: &OverrideReport, style: Style) -> String {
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

/// Health, objections to this node as master, and freshness of its data.
fn fitness(
    report: &StatusReport,
    causes: &CauseList<'_>,
    style: Style,
) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let fold = |parts: &[String]| folded(parts, room(style));
    if let Some(health) = &report.health {
        let mut parts = vec![format!("{} for {}", health.state, span(health.since_ms))];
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
    lines.extend(report.watchdog.iter().map(|words| ("watchdog", words.clone())));
    if let Some(freshness) = &report.freshness {
        let text = match (freshness.value, &freshness.reason) {
            (Some(value), _) => {
                let age = span(freshness.age_ms);
                format!("freshness {value}, reported {age} ago by {}", freshness.from)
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

/// Whether an earlier line of the status has the reason for `objection`.
fn is_shown(objection: &str, report: &StatusReport, causes: &CauseList<'_>) -> bool {
    if ObjectionSource::Health.is_source_of(objection) || causes.quotes(objection) {
        return true;
    }
    causes.explains(|it| {
        it.is(Code::HeldBack) && it.is_on(&report.node) && it.message.ends_with(objection)
    }) && causes.explains(|it| it.needs_action() && it.is_on(&report.node))
}

fn failover(report: &StatusReport, style: Style) -> String {
    if report.master.is_some() && report.quorum.need == 1 {
        return "no other node could take over: there is only one voter".to_owned();
    }
    let blockers = report.blockers.join("; ");
    match (blockers.as_str(), report.master.is_some()) {
        ("", true) => style.paint(Tone::Good, "nothing would block it"),
        ("", false) => style.paint(Tone::Good, "nothing blocks an election"),
        (blockers, _) => {
            let is_risk = report.blockers == report.ranking.risks;
            // A finding that is listed as a blocker says so itself.
            let blockers = blockers.trim_start_matches("a failover is at risk: ");
            let text = format!("{}: {blockers}", if is_risk { "at risk" } else { "blocked" });
            style.paint(Tone::Warn, &style.cut(&text, style.columns().saturating_sub(LABEL_WIDTH)))
        }
    }
}

/// An event on one line, as `events` prints it.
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

/// The keys of node.yaml that were changed and take effect only after a restart.
fn waiting_for_restart(report: &StatusReport) -> String {
    let keys: Vec<_> = report.needs_restart.iter().map(|key| format!("`{key}`")).collect();
    format!("changed since the daemon was started; effective after a restart: {}", keys.join(", "))
}

/// A pending failback: when it happens, why not earlier, and how to prevent it.
pub(crate) fn failback_lines(next: &FailbackReport) -> Vec<String> {
    let FailbackReport { to, left_ms, delay_ms, doublings } = next;
    let when = match left_ms {
        0 => "as soon as it is ready and no job runs".to_owned(),
        left => format!("in {}", span(*left)),
    };
    let mut parts = vec![format!("{to} gets mastership back {when}")];
    if *doublings > 0 {
        let [delay, once] = [*delay_ms, delay_ms.checked_shr(*doublings).unwrap_or(0)].map(span);
        parts
            .push(format!("the delay is {delay} instead of {once}, because its terms ended early"));
    }
    parts.push(format!("quorate standby {to} prevents that"));
    parts
}
