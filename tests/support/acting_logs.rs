//! Checks that two nodes were never allowed to act as master at the same time.
//!
//! Each node records its masterships in an *acting log*. A line has the form `BOOT_NS EVENT TERM
//! UNTIL_NS NODE PID [KEY=VALUE...]`. These events matter here:
//!
//! - `begin`, `extend`: the node may act as master until `UNTIL_NS`. A later `begin`, `extend` or
//!   `end` of the same process overrides that time.
//! - `end`: the node has stopped acting.
//! - `release`: a restarted daemon has found that all programs of the term are dead.
//! - `open`, `continue`: a daemon has opened the log, or has reopened it after a rotation.
//! - `lost`: the daemon has dropped some lines.
//!
//! `tests/tools/chaos/acting.py` implements the same rules.

use std::collections::BTreeSet;

/// A safety violation that the logs show, or a defect that makes the logs inconclusive.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// Two nodes, in these terms, were both allowed to act for `for_ns` nanoseconds.
    TwoMasters { terms: [u64; 2], for_ns: u64 },
    /// A mastership began in term `after`, which is not higher than the preceding term `before`.
    TermDoesNotRise { before: u64, after: u64 },
    /// This line cannot be parsed.
    BrokenLine(String),
    /// The node reported that it has lost lines of its log.
    LostLines { node: String },
    /// The logs come from different boots, so their timestamps cannot be compared.
    SeveralBoots,
    /// No node ever acted as master.
    NoMastership,
}

/// Returns all faults in `logs`, which holds the text of one acting log for each node.
pub(crate) fn faults_in(logs: &[impl AsRef<str>]) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut lines = Vec::new();
    let mut windows = Vec::new();
    for log in logs {
        let first = lines.len();
        for text in log.as_ref().lines().filter(|text| !text.trim().is_empty()) {
            match Line::parse(text) {
                Some(line) => lines.push(line),
                None => faults.push(Fault::BrokenLine(text.to_owned())),
            }
        }
        windows.extend(windows_of_node(&lines[first..]));
    }

    faults.extend(gaps_in_evidence(&lines));
    if windows.is_empty() {
        faults.push(Fault::NoMastership);
    }
    faults.extend(overlaps(&windows));
    faults.extend(terms_out_of_order(&lines));
    faults
}

/// Returns the faults that make the logs inconclusive: lost lines, and lines from different boots.
fn gaps_in_evidence(lines: &[Line<'_>]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for line in lines.iter().filter(|line| line.event == "lost") {
        faults.push(Fault::LostLines { node: line.node.to_owned() });
    }

    let openings = lines.iter().filter(|line| ["open", "continue"].contains(&line.event));
    let boots: BTreeSet<_> = openings.map(|line| line.boot).collect();
    if boots.len() > 1 {
        faults.push(Fault::SeveralBoots);
    }
    faults
}

/// Returns a fault for each pair of overlapping periods of mastership that belong to different
/// nodes.
fn overlaps(windows: &[Window<'_>]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (index, one) in windows.iter().enumerate() {
        for other in windows[index..].iter().filter(|other| other.node != one.node) {
            let for_ns = one.end.min(other.end).saturating_sub(one.start.max(other.start));
            if for_ns > 0 {
                faults.push(Fault::TwoMasters { terms: [one.term, other.term], for_ns });
            }
        }
    }
    faults
}

/// Returns a fault for each mastership that did not begin in a higher term than the previous one.
fn terms_out_of_order(lines: &[Line<'_>]) -> Vec<Fault> {
    let mut begins: Vec<_> = lines.iter().filter(|line| line.event == "begin").collect();
    begins.sort_unstable_by_key(|line| (line.at, line.term));

    let mut faults = Vec::new();
    for pair in begins.windows(2) {
        let before = pair[0].term;
        let after = pair[1].term;
        if after <= before {
            faults.push(Fault::TermDoesNotRise { before, after });
        }
    }
    faults
}

/// A parsed line of an acting log. The times `at` and `until` are in nanoseconds since boot.
struct Line<'a> {
    at: u64,
    event: &'a str,
    term: u64,
    until: u64,
    node: &'a str,
    pid: u32,
    /// The boot id, if the line has a `boot=` field.
    boot: Option<&'a str>,
}

impl<'a> Line<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self {
            at: words.next()?.parse().ok()?,
            event: words.next()?,
            term: words.next()?.parse().ok()?,
            until: words.next()?.parse().ok()?,
            node: words.next()?,
            pid: words.next()?.parse().ok()?,
            boot: words.find_map(|pair| pair.strip_prefix("boot=")),
        })
    }
}

/// An uninterrupted period in which a node may act as master. The times are in nanoseconds since
/// boot.
struct Window<'a> {
    start: u64,
    end: u64,
    node: &'a str,
    term: u64,
}

/// Returns the periods in which one node may act as master, according to its log. The log may span
/// several daemon processes.
fn windows_of_node<'a>(lines: &[Line<'a>]) -> Vec<Window<'a>> {
    let mut windows = Vec::new();
    let is_same_process =
        |one: &Line<'a>, next: &Line<'a>| next.event != "open" && next.pid == one.pid;

    for process in lines.chunk_by(is_same_process) {
        let last_line_at = process[process.len() - 1].at;
        for mut window in windows_of_process(process) {
            // A `release` line ends the period of mastership early, but it counts only if a later
            // daemon process wrote it. To check that, require that it comes after the last line of
            // the process that was master.
            let is_release = |line: &&Line<'_>| line.event == "release" && line.term == window.term;
            if let Some(release) = lines.iter().rfind(is_release)
                && release.at > last_line_at
            {
                window.end = window.end.min(release.at);
            }
            windows.push(window);
        }
    }
    windows
}

/// Returns the periods in which one daemon process may act as master, according to its log `lines`.
fn windows_of_process<'a>(lines: &[Line<'a>]) -> Vec<Window<'a>> {
    let mut windows = Vec::new();
    let mut open: Option<Window<'a>> = None;
    for line in lines.iter().filter(|line| ["begin", "extend", "end"].contains(&line.event)) {
        let Line { at, event, term, until, node, .. } = *line;
        match &mut open {
            // An `extend` line moves the end of the current period of mastership, unless that
            // period had already expired.
            Some(window) if event == "extend" && term == window.term && at <= window.end => {
                window.end = until.max(at);
            }
            // Any other line ends the current period of mastership, which is in `open`. Unless the
            // line is an `end`, it also starts a new period.
            _ => {
                if let Some(window) = open.take() {
                    windows.push(Window { end: window.end.min(at), ..window });
                }
                if event != "end" {
                    open = Some(Window { start: at, end: until, node, term });
                }
            }
        }
    }

    // A killed daemon logs no `end`, so its last period of mastership is still in `open`. Add it
    // too.
    windows.extend(open);
    windows.retain(|window| window.end > window.start);
    windows
}
