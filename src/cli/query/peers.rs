//! Table of the peers in a status: connection, round trip, and problems.

use quorate_config::wire::control::{LinkState, PeerReport, PositionReport, StatusReport};
use quorate_config::wire::words::{Dialing, Word};

use crate::terminal::style::{Style, Tone, round_trip, span};
use crate::terminal::width::width;

/// Longest name that is shown in full on 80 columns.
const NAME_WIDTH_MAX: usize = 16;
/// Longest name on a narrow screen.
const NARROW_NAME_WIDTH_MAX: usize = 10;
/// With fewer columns there is room only for name, direction and state.
const NARROW: usize = 72;

pub(crate) struct Table {
    pub(crate) header: String,
    pub(crate) rows: Vec<Row>,
}

pub(crate) struct Row {
    pub(crate) line: String,
    needs_attention: bool,
}

/// The table of peers; none without peers.
pub(crate) fn table(report: &StatusReport, style: Style) -> Option<Table> {
    if report.peers.is_empty() {
        return None;
    }
    let shape = Shape::of(report, style);
    let header = shape.row(["  ", "peer", "role", "link", "trip", "last seen"], "state");
    let row = |peer| row(peer, report, &shape);
    Some(Table {
        header: style.paint(Tone::Quiet, &header),
        rows: report.peers.iter().map(row).collect(),
    })
}

impl Table {
    /// The rows on at most `room` lines: those that need attention first, and the number of the
    /// others.
    pub(crate) fn within(&self, room: usize, style: Style) -> Vec<String> {
        if self.rows.len() <= room {
            return self.rows.iter().map(|row| row.line.clone()).collect();
        }
        let mut left = room.saturating_sub(1);
        let mut is_shown = vec![false; self.rows.len()];
        for wanted in [true, false] {
            for (row, shown) in self.rows.iter().zip(&mut is_shown) {
                if row.needs_attention == wanted && left > 0 {
                    *shown = true;
                    left -= 1;
                }
            }
        }
        let all = || self.rows.iter().zip(&is_shown);
        let hidden = all().filter(|(_, shown)| !**shown).count();
        let concerning = all().filter(|(row, shown)| !**shown && row.needs_attention).count();
        let state = match concerning {
            0 => "all fine".to_owned(),
            concerning => format!("{concerning} with problems"),
        };
        let rest = style.paint(Tone::Quiet, &format!("  and {hidden} more, {state}"));
        let shown = all().filter(|(_, shown)| **shown).map(|(row, _)| row.line.clone());
        shown.chain([rest]).collect()
    }
}

/// The columns, and their widths.
struct Shape {
    style: Style,
    is_narrow: bool,
    name: usize,
    state: usize,
}

impl Shape {
    fn of(report: &StatusReport, style: Style) -> Self {
        let columns = style.columns();
        let is_narrow = columns < NARROW;
        let longest = report.peers.iter().map(|peer| width(&peer.id)).max().unwrap_or(0);
        let most = match (is_narrow, style.size) {
            (true, _) => NARROW_NAME_WIDTH_MAX,
            (false, Some(_)) => NAME_WIDTH_MAX + columns.saturating_sub(80) / 2,
            // Output to a pipe needs full names.
            (false, None) => longest,
        };
        let name = longest.clamp(4, most.max(4));
        let others = if is_narrow { 2 + 1 + 12 } else { 2 + 1 + 9 + 12 + 9 + 10 + 2 };
        Self { style, is_narrow, name, state: columns.saturating_sub(name + others) }
    }

    fn row(&self, cells: [&str; 6], state: &str) -> String {
        let [mark, name, role, heard, trip, seen] = cells;
        let name = self.style.fit(name, self.name);
        let state = self.style.cut(state, self.state);
        if self.is_narrow {
            return format!("{mark}{name} {heard:<11} {state}");
        }
        format!("{mark}{name} {role:<8} {heard:<11} {trip:>8} {seen:>9}  {state}")
    }
}

fn row(peer: &PeerReport, report: &StatusReport, shape: &Shape) -> Row {
    let style = shape.style;
    let is_master = report.master.as_ref().is_some_and(|master| master.id == peer.id);
    let mark = if is_master { style.glyph("● ", "* ") } else { "  " };
    let (heard, tone) = match (peer.heard, peer.hears_us) {
        (true, Some(true)) => (style.glyph("↔ both ways", "<> both"), None),
        (true, Some(false)) => (style.glyph("← from it", "<- from it"), Some(Tone::Warn)),
        // A node without a vote is not reported as reachable or unreachable by its peers.
        (true, None) => (style.glyph("← from it", "<- from it"), None),
        (false, Some(true)) => (style.glyph("→ to it", "-> to it"), Some(Tone::Warn)),
        (false, Some(false) | None) => (style.glyph("✕ silent", "x silent"), Some(Tone::Bad)),
    };
    let trip = peer.round_trip_us.map_or("-".to_owned(), round_trip);
    let seen = peer.last_heard_ms.map_or("never".to_owned(), span);
    let notes = notes(peer, report);
    let mut state = if notes.is_empty() { peer.link.clone() } else { notes.join("; ") };
    match peer.dials.as_ref().and_then(Word::known) {
        Some(Dialing::ThisNode) => state.push_str("; this node dials"),
        Some(Dialing::Peer) => state.push_str("; it dials"),
        Some(Dialing::Both) | None => {}
    }
    if let Some(freshness) = peer.freshness {
        state.push_str(&format!("; freshness {freshness}"));
    }
    let cells = [mark, &peer.id, &peer.role, heard, &trip, &seen];
    let line = shape.row(cells, &state);
    let tone = tone.or((!notes.is_empty()).then_some(Tone::Warn));
    let line = tone.map_or(line.clone(), |tone| style.paint(tone, &line));
    Row { line, needs_attention: tone.is_some() }
}

/// Problems with a peer.
fn notes(peer: &PeerReport, report: &StatusReport) -> Vec<String> {
    let mut notes = Vec::new();
    if peer.link_state != LinkState::Connected {
        notes.push(peer.link.clone());
    }
    if !peer.heard {
        if notes.is_empty() {
            notes.push("connected, but nothing arrives".to_owned());
        }
        return notes;
    }
    if peer.vote_ready == Some(false) && peer.votes() {
        notes.push("cannot vote now".to_owned());
    }
    let behind = |position: &PositionReport| {
        (position.term, position.version) < (report.committed.term, report.committed.version)
    };
    if peer.position.as_ref().is_some_and(behind) {
        notes.push("config behind".to_owned());
    }
    let master = report.master.as_ref().map(|master| &master.id);
    if let Some(follows) = peer.follows.as_ref().filter(|follows| Some(*follows) != master) {
        notes.push(format!("follows {follows}"));
    }
    if peer.healthy == Some(false) {
        notes.push("not eligible".to_owned());
    }
    if peer.clock_deviant {
        notes.push("its clock rate is off".to_owned());
    }
    notes
}
