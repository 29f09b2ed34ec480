//! The layout of the interactive demo. It renders one screen of text, which is 80 by 24 characters
//! by default.

use core::time::Duration;

use quorate_cli::terminal::style::{Style, Tone, span};
use quorate_cli::terminal::width;
use quorate_protocol::status::CurrentRole;
use quorate_wire::words::EventLevel;

use crate::cluster::ProcessState;
use crate::state::{DemoNode, DemoState, Line};

/// The data for one row of the table of nodes.
pub(super) struct Row<'a> {
    pub(super) name: &'a str,
    pub(super) process_state: ProcessState,
    /// Whether the node is disconnected from the other nodes.
    pub(super) is_cut: bool,
    /// What the demo has observed about the node, including its latest status.
    pub(super) entry: &'a DemoNode,
}

/// The contents of the screen.
pub(super) struct ScreenText<'a> {
    /// All nodes, in order.
    pub(super) rows: Vec<Row<'a>>,
    /// The latest status of all nodes, and the event log.
    pub(super) state: &'a DemoState,
    /// Index of the selected node.
    pub(super) selected: usize,
    /// The name of the timing preset.
    pub(super) timing: &'a str,
    /// The time since the demo started.
    pub(super) now: Duration,
}

/// Renders the whole screen.
pub(super) fn screen(content: &ScreenText<'_>, style: Style) -> String {
    let (columns, rows) = style.size.unwrap_or((80, 24));
    let mut lines = vec![title(content, style), String::new()];
    lines.push(master(content, style));
    lines.push(String::new());

    let header = format!(
        "   #  {:<9}{:<10}{:<11}{:>5}  {:<9} {:<22}",
        "node", "process", "role", "term", "follows", "lease or promise"
    );
    lines.push(style.paint(Tone::Quiet, header.trim_end()));
    for index in 0..content.rows.len() {
        lines.push(node(content, index, style));
    }
    lines.push(String::new());

    // Show as many of the newest events as fit between the table and the footer.
    let footer = footer(content, style);
    let room = rows.saturating_sub(lines.len() + footer.len() + 1);
    let events = &content.state.lines;
    let shown = events.iter().skip(events.len().saturating_sub(room));
    lines.extend(shown.map(|line| event_line(line, columns, style)));

    lines.resize(rows.saturating_sub(footer.len()), String::new());
    lines.extend(footer);
    lines.join("\n")
}

/// Renders the title line. Its last parts are dropped if the terminal is too narrow.
fn title(content: &ScreenText<'_>, style: Style) -> String {
    let nodes = content.rows.len();
    let seconds = content.now.as_secs();
    let clock = format!("{:02}:{:02}", seconds / 60, seconds % 60);
    let any_status = content.rows.iter().find_map(|row| row.entry.status.as_ref());
    let dead_after = any_status.map(|status| format!("dead after {}", span(status.dead_after_ms)));

    let mut parts = vec![
        style.paint(Tone::Strong, "quorate demo"),
        style.paint(Tone::Quiet, &clock),
        format!("{nodes} nodes, quorum {}", nodes / 2 + 1),
        format!("timing {}", content.timing),
    ];
    parts.extend(dead_after);

    let line = |parts: &[String]| format!(" {}", parts.join("  "));
    while parts.len() > 1 && width::width(&line(&parts)) > style.columns() {
        parts.pop();
    }
    line(&parts)
}

/// Renders the line that says which node is master.
fn master(content: &ScreenText<'_>, style: Style) -> String {
    let Some(acting) = content.state.acting() else {
        let mark = style.glyph("○", "!");
        return format!(" {}", style.paint(Tone::Bad, &format!("{mark} no master")));
    };

    let row = &content.rows[acting];
    let status = row.entry.status.as_ref().expect("a node is acting by its status");
    let mark = style.paint(Tone::Good, style.glyph("●", "*"));
    let name = style.paint(Tone::Strong, row.name);
    let service =
        content.state.running_service().map(|(service, _)| format!(", and runs {service}"));
    let term = status.term;
    let since = span(status.since_ms);
    format!(" {mark} {name} is master in term {term}, for {since}{}", service.unwrap_or_default())
}

/// Renders the table row of the node at `index`.
fn node(content: &ScreenText<'_>, index: usize, style: Style) -> String {
    let row = &content.rows[index];
    let mark = if index == content.selected { style.glyph(" ▸", " >") } else { "  " };
    let (label, label_tone) = match (row.process_state, row.is_cut) {
        (ProcessState::Ended, _) => ("ended", Some(Tone::Bad)),
        (ProcessState::Paused, _) => ("paused", Some(Tone::Warn)),
        (ProcessState::Running, true) => ("cut off", Some(Tone::Warn)),
        (ProcessState::Running, false) => ("running", None),
    };
    let process = painted(style, label_tone, format!("{label:<10}"));
    let head = format!(" {mark}{}  {:<9}{process}", index + 1, row.name);

    let Some(status) = &row.entry.status else {
        return format!("{head}{}", style.paint(Tone::Quiet, "does not answer"));
    };

    let tone = match status.role.known() {
        Some(CurrentRole::Master) => Some(Tone::Good),
        Some(CurrentRole::Follower) => None,
        _ => Some(Tone::Warn),
    };
    let role = painted(style, tone, format!("{:<11}", status.role));
    let follows = row.entry.follows().unwrap_or("none");

    // The bar shows the time left on the master's lease, or on a follower's promise not to vote for
    // another master. The status was polled a moment ago, so subtract its `age`.
    let age = u64::try_from(content.now.saturating_sub(row.entry.seen_at).as_millis());
    let age = age.unwrap_or(u64::MAX);
    let left_ms = status.lease_left_ms.or(status.promise_left_ms);
    let bar = left_ms.map_or(String::new(), |left| {
        let left = left.saturating_sub(age);
        format!("{} {}", style.bar(left, status.dead_after_ms, 12), span(left))
    });

    format!("{head}{role}{:>5}  {follows:<9} {bar}", status.term)
}

/// Returns `text` in the color of `tone`, or unchanged if there is no tone.
fn painted(style: Style, tone: Option<Tone>, text: String) -> String {
    match tone {
        Some(tone) => style.paint(tone, &text),
        None => text,
    }
}

/// Renders one line of the event log, truncated to `columns`.
fn event_line(line: &Line, columns: usize, style: Style) -> String {
    let at = format!("{:>8.3}", line.at.as_secs_f64());
    // The time, the node's name and the spaces between them take 19 columns.
    let room = columns.saturating_sub(19);
    let what = style.cut(&line.what, room);
    let what = match line.level {
        Some(EventLevel::Alarm) => style.paint(Tone::Bad, &what),
        Some(EventLevel::Warning) => style.paint(Tone::Warn, &what),
        None => style.paint(Tone::Strong, &what),
        Some(EventLevel::Info) => what,
    };
    format!(" {} {:<8} {what}", style.paint(Tone::Quiet, &at), line.who)
}

/// Renders the list of keys, wrapped to the width of the terminal.
fn footer(content: &ScreenText<'_>, style: Style) -> Vec<String> {
    let row = &content.rows[content.selected];
    let pause = if row.process_state == ProcessState::Paused { "resume" } else { "pause" };
    let cut = if row.is_cut { "heal" } else { "cut" };
    let keys = [
        (format!("1-{}", content.rows.len()), "select"),
        ("k".to_owned(), "kill"),
        ("p".to_owned(), pause),
        ("c".to_owned(), cut),
        ("r".to_owned(), "restart"),
        ("t".to_owned(), "transfer"),
        ("s".to_owned(), "step down"),
        ("q".to_owned(), "quit"),
    ];

    let keys: Vec<String> = keys
        .iter()
        .map(|(key, action)| format!("{} {action}", style.paint(Tone::Strong, key)))
        .collect();
    let room = style.columns().saturating_sub(1);
    let lines = width::filled(keys.iter().map(String::as_str), "  ", room);
    lines.iter().map(|line| format!(" {line}")).collect()
}
