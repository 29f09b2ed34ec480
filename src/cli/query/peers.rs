//! The table of peers in `quorate status`, with each peer's connection, round-trip time and
//! problems.

use quorate_wire::control::{LinkState, PeerReport, PositionReport, StatusReport};
use quorate_wire::words::{Dialing, Word};

use crate::terminal::style::{Style, Tone, round_trip, span};
use crate::terminal::width::width;

/// The width of the longest peer name that is shown in full on a screen of 80 columns.
const NAME_WIDTH_MAX: usize = 16;
/// The width of the longest peer name that is shown in full on a narrow screen.
const NARROW_NAME_WIDTH_MAX: usize = 10;
/// A screen with fewer columns than this is narrow. It shows only each peer's name, link direction
/// and state.
const NARROW: usize = 72;

/// The formatted table of peers.
pub(crate) struct Table {
    pub(crate) header: String,
    pub(crate) rows: Vec<Row>,
}

/// The formatted row of one peer.
pub(crate) struct Row {
    pub(crate) line: String,
    /// Whether the peer has a problem. Such a row is kept if the table has to be shortened.
    needs_attention: bool,
}

/// Builds the table of peers. Returns `None` if the node has no peers.
pub(crate) fn table(report: &StatusReport, style: Style) -> Option<Table> {
    if report.peers.is_empty() {
        return None;
    }
    let shape = Shape::of(report, style);

    let titles = Cells {
        mark: "  ",
        name: "peer",
        role: "role",
        link: "link",
        trip: "trip",
        seen: "last seen",
    };
    let header = shape.row(titles, "state");
    let row = |peer| row(peer, report, &shape);
    Some(Table {
        header: style.paint(Tone::Quiet, &header),
        rows: report.peers.iter().map(row).collect(),
    })
}

impl Table {
    /// Returns the rows, limited to `room` lines. If not all rows fit, peers that need attention
    /// are kept in preference to others, and the last line counts the omitted peers.
    pub(crate) fn within(&self, room: usize, style: Style) -> Vec<String> {
        if self.rows.len() <= room {
            return self.rows.iter().map(|row| row.line.clone()).collect();
        }

        // Reserve one line for the count of omitted peers. Fill the remaining lines with the peers
        // that have problems first, and then with healthy peers.
        let available = room.saturating_sub(1);
        let problems = self.rows.iter().filter(|row| row.needs_attention).count();
        let mut left_for_problems = problems.min(available);
        let mut left_for_others = available - left_for_problems;
        let hidden_problems = problems - left_for_problems;

        let mut lines = Vec::new();
        for row in &self.rows {
            let left =
                if row.needs_attention { &mut left_for_problems } else { &mut left_for_others };
            if *left > 0 {
                *left -= 1;
                lines.push(row.line.clone());
            }
        }

        let hidden = self.rows.len() - lines.len();
        let state = match hidden_problems {
            0 => "all fine".to_owned(),
            hidden_problems => format!("{hidden_problems} with problems"),
        };
        lines.push(style.paint(Tone::Quiet, &format!("  and {hidden} more, {state}")));
        lines
    }
}

/// The cells of one table row, except for the state in the last column.
#[derive(Clone, Copy)]
struct Cells<'a> {
    /// Marks the master's row. It is blank in all other rows.
    mark: &'a str,
    name: &'a str,
    role: &'a str,
    /// The text that shows in which directions messages arrive between this node and the peer.
    link: &'a str,
    /// The round-trip time.
    trip: &'a str,
    /// The time since the peer's last message.
    seen: &'a str,
}

/// The layout of the table for the current screen width.
struct Shape {
    style: Style,
    is_narrow: bool,
    /// The width of the name column.
    name: usize,
    /// The width of the state column.
    state: usize,
}

impl Shape {
    fn of(report: &StatusReport, style: Style) -> Self {
        let columns = style.columns();
        let is_narrow = columns < NARROW;

        let longest = report.peers.iter().map(|peer| width(&peer.id)).max().unwrap_or(0);
        let name_max = match (is_narrow, style.size) {
            (true, _) => NARROW_NAME_WIDTH_MAX,
            // On a terminal wider than 80 columns, the name column gets half of the extra width.
            (false, Some(_)) => NAME_WIDTH_MAX + columns.saturating_sub(80) / 2,
            // When the output is not a terminal, names are never truncated.
            (false, None) => longest,
        };
        // The column is at least as wide as its title, "peer".
        let name = longest.clamp(4, name_max.max(4));

        // `fixed_width` is the width of everything in `Self::row` except the name and the state:
        //
        // - 2 for the mark that identifies the master, and 1 for the space after the name;
        // - 9 for the role, 12 for the link, 9 for the round trip and 10 for "last seen", each
        //   including one space;
        // - 2 for the gap before the state.
        //
        // A narrow table has only the mark, the space and the link. The state column gets the rest
        // of the line.
        let fixed_width = if is_narrow { 2 + 1 + 12 } else { 2 + 1 + 9 + 12 + 9 + 10 + 2 };
        Self { style, is_narrow, name, state: columns.saturating_sub(name + fixed_width) }
    }

    fn row(&self, cells: Cells<'_>, state: &str) -> String {
        let Cells { mark, name, role, link, trip, seen } = cells;
        let name = self.style.fit(name, self.name);
        let state = self.style.cut(state, self.state);
        if self.is_narrow {
            return format!("{mark}{name} {link:<11} {state}");
        }
        format!("{mark}{name} {role:<8} {link:<11} {trip:>8} {seen:>9}  {state}")
    }
}

/// Formats the row of `peer`.
fn row(peer: &PeerReport, report: &StatusReport, shape: &Shape) -> Row {
    let style = shape.style;
    let is_master = report.master.as_ref().is_some_and(|master| master.id == peer.id);
    let mark = if is_master { style.glyph("● ", "* ") } else { "  " };

    // `heard` is whether the peer's messages arrive here, and `hears_us` is the reverse direction.
    let (link, tone) = match (peer.heard, peer.hears_us) {
        (true, Some(true)) => (style.glyph("↔ both ways", "<> both"), None),
        (true, Some(false)) => (style.glyph("← from it", "<- from it"), Some(Tone::Warn)),
        // It is unknown whether the peer hears this node. That is normal if this node is not a
        // voter, because peers report only which voters they hear.
        (true, None) => (style.glyph("← from it", "<- from it"), None),
        (false, Some(true)) => (style.glyph("→ to it", "-> to it"), Some(Tone::Warn)),
        (false, Some(false) | None) => (style.glyph("✕ silent", "x silent"), Some(Tone::Bad)),
    };
    let trip = peer.round_trip_us.map_or("-".to_owned(), round_trip);
    let seen = peer.last_heard_ms.map_or("never".to_owned(), span);

    // The state column shows the peer's problems, or else the state of the connection.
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

    let cells = Cells { mark, name: &peer.id, role: &peer.role, link, trip: &trip, seen: &seen };
    let line = shape.row(cells, &state);

    // If the link has a problem, keep the colour chosen for that above. Otherwise show any other
    // problem in the warning colour.
    let tone = if tone.is_none() && !notes.is_empty() { Some(Tone::Warn) } else { tone };
    let line = match tone {
        Some(tone) => style.paint(tone, &line),
        None => line,
    };
    Row { line, needs_attention: tone.is_some() }
}

/// Returns a short description of each problem with `peer`.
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

    // The remaining notes rely on what the peer reports about itself, so they apply only to a
    // reachable peer.
    if peer.vote_ready == Some(false) && peer.votes() {
        notes.push("cannot vote now".to_owned());
    }
    let is_behind = |position: &PositionReport| {
        (position.term, position.version) < (report.committed.term, report.committed.version)
    };
    if peer.position.as_ref().is_some_and(is_behind) {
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
