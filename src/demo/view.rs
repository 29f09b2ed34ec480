//! Layout of the live demo: one screen of text, 80 by 24.

use core::time::Duration;

use quorate_cli::terminal::style::{Style, Tone, span};
use quorate_cli::terminal::width;
use quorate_config::wire::words::EventLevel;
use quorate_protocol::status::CurrentRole;

use crate::cluster::ProcessState;
use crate::state::{DemoNode, DemoState, Line};

/// A node on the screen.
pub(super) struct Row<'a> {
    pub(super) name: &'a str,
    pub(super) process_state: ProcessState,
    /// Whether it is cut off.
    pub(super) is_cut: bool,
    /// What is known about it.
    pub(super) entry: &'a DemoNode,
}

/// The contents of the screen.
pub(super) struct ScreenText<'a> {
    /// All nodes, in order.
    pub(super) rows: Vec<Row<'a>>,
    /// What is known about all nodes.
    pub(super) state: &'a DemoState,
    /// Index of the selected node.
    pub(super) selected: usize,
    /// The preset's name.
    pub(super) timing: &'a str,
    /// The time since the start.
    pub(super) now: Duration,
}

/// The whole screen.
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
    let footer = footer(content, style);
    let room = rows.saturating_sub(lines.len() + footer.len() + 1);
    let happened = &content.state.lines;
    let shown = happened.iter().skip(happened.len().saturating_sub(room));
    lines.extend(shown.map(|line| event_line(line, columns, style)));
    lines.resize(rows.saturating_sub(footer.len()), String::new());
    lines.extend(footer);
    lines.join("\n")
}

/// What the cluster is made of, as far as there is room for it.
fn title(content: &ScreenText<'_>, style: Style) -> String {
    let nodes = content.rows.len();
    let seconds = content.now.as_secs();
    let clock = format!("{:02}:{:02}", seconds / 60, seconds % 60);
    let heard = content.rows.iter().find_map(|row| row.entry.status.as_ref());
    let dead = heard.map(|status| format!("dead after {}", span(status.dead_after_ms)));
    let mut parts = vec![
        style.paint(Tone::Strong, "quorate demo"),
        style.paint(Tone::Quiet, &clock),
        format!("{nodes} nodes, quorum {}", nodes / 2 + 1),
        format!("timing {}", content.timing),
    ];
    parts.extend(dead);
    let line = |parts: &[String]| format!(" {}", parts.join("  "));
    while parts.len() > 1 && width::width(&line(&parts)) > style.columns() {
        parts.pop();
    }
    line(&parts)
}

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

fn node(content: &ScreenText<'_>, index: usize, style: Style) -> String {
    let row = &content.rows[index];
    let mark = if index == content.selected { style.glyph(" ▸", " >") } else { "  " };
    let process = match (row.process_state, row.is_cut) {
        (ProcessState::Ended, _) => ("ended", Some(Tone::Bad)),
        (ProcessState::Paused, _) => ("paused", Some(Tone::Warn)),
        (ProcessState::Running, true) => ("cut off", Some(Tone::Warn)),
        (ProcessState::Running, false) => ("running", None),
    };
    let painted = |text: String, tone: Option<Tone>| {
        tone.map_or(text.clone(), |tone| style.paint(tone, &text))
    };
    let process = painted(format!("{:<10}", process.0), process.1);
    let head = format!(" {mark}{}  {:<9}{process}", index + 1, row.name);
    let Some(status) = &row.entry.status else {
        return format!("{head}{}", style.paint(Tone::Quiet, "does not answer"));
    };
    let tone = match status.role.known() {
        Some(CurrentRole::Master) => Some(Tone::Good),
        Some(CurrentRole::Follower) => None,
        _ => Some(Tone::Warn),
    };
    let role = painted(format!("{:<11}", status.role), tone);
    let follows = row.entry.follows().unwrap_or("none");
    let age = u64::try_from(content.now.saturating_sub(row.entry.seen_at).as_millis());
    let age = age.unwrap_or(u64::MAX);
    let held = status.lease_left_ms.or(status.promise_left_ms);
    let bar = held.map_or(String::new(), |left| {
        let left = left.saturating_sub(age);
        format!("{} {}", style.bar(left, status.dead_after_ms, 12), span(left))
    });
    format!("{head}{role}{:>5}  {follows:<9} {bar}", status.term)
}

fn event_line(line: &Line, columns: usize, style: Style) -> String {
    let at = format!("{:>8.3}", line.at.as_secs_f64());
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
    let key = |(key, what): &(String, &str)| format!("{} {what}", style.paint(Tone::Strong, key));
    let keys: Vec<String> = keys.iter().map(key).collect();
    let room = style.columns().saturating_sub(1);
    let lines = width::filled(keys.iter().map(String::as_str), "  ", room);
    lines.iter().map(|line| format!(" {line}")).collect()
}
