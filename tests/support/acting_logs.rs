//! Computes from acting logs whether two nodes were ever allowed to act at the same time.
//!
//! A line is `BOOT_NS EVENT TERM UNTIL_NS NODE PID [KEY=VALUE...]`. After a `begin` or an `extend`,
//! the node may act until `UNTIL_NS` or until the next line of its process, whichever is first. A
//! `release` by its next process ends that term too. `tests/tools/chaos/acting.py` has the same rules.

use std::collections::BTreeSet;

/// What is wrong with a cluster, or with the logs as evidence.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    TwoMasters { terms: [u64; 2], for_ns: u64 },
    TermDoesNotRise { before: u64, after: u64 },
    BrokenLine(String),
    LostLines { node: String },
    SeveralBoots,
    NoMastership,
}

/// All faults in these logs, one log for each node.
pub(crate) fn faults_in(logs: &[impl AsRef<str>]) -> Vec<Fault> {
    let (mut faults, mut lines, mut windows) = (Vec::new(), Vec::new(), Vec::new());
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
    let of = |events: &'static [&str]| lines.iter().filter(|line| events.contains(&line.event));
    faults.extend(of(&["lost"]).map(|line| Fault::LostLines { node: line.node.to_owned() }));
    let boots: BTreeSet<_> = of(&["open", "continue"]).map(|line| line.boot).collect();
    faults.extend((boots.len() > 1).then_some(Fault::SeveralBoots));
    faults.extend(windows.is_empty().then_some(Fault::NoMastership));
    for (index, one) in windows.iter().enumerate() {
        for other in windows[index..].iter().filter(|other| other.node != one.node) {
            let for_ns = one.end.min(other.end).saturating_sub(one.start.max(other.start));
            let terms = [one.term, other.term];
            faults.extend((for_ns > 0).then_some(Fault::TwoMasters { terms, for_ns }));
        }
    }
    let mut begins: Vec<_> = of(&["begin"]).map(|line| (line.at, line.term)).collect();
    begins.sort_unstable();
    for pair in begins.windows(2).filter(|pair| pair[1].1 <= pair[0].1) {
        faults.push(Fault::TermDoesNotRise { before: pair[0].1, after: pair[1].1 });
    }
    faults
}

struct Line<'a> {
    at: u64,
    event: &'a str,
    term: u64,
    until: u64,
    node: &'a str,
    pid: u32,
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

/// A time in which a node may act without a break.
struct Window<'a> {
    start: u64,
    end: u64,
    node: &'a str,
    term: u64,
}

fn windows_of_node<'a>(lines: &[Line<'a>]) -> Vec<Window<'a>> {
    let mut windows = Vec::new();
    for process in lines.chunk_by(|one, next| next.event != "open" && next.pid == one.pid) {
        let last = process[process.len() - 1].at;
        for mut window in windows_of_process(process) {
            let is_release = |line: &&Line<'_>| line.event == "release" && line.term == window.term;
            // A release counts only if the process wrote nothing after it.
            if let Some(release) = lines.iter().rfind(is_release).filter(|line| line.at > last) {
                window.end = window.end.min(release.at);
            }
            windows.push(window);
        }
    }
    windows
}

fn windows_of_process<'a>(lines: &[Line<'a>]) -> Vec<Window<'a>> {
    let mut windows = Vec::new();
    let mut open: Option<Window<'a>> = None;
    for line in lines.iter().filter(|line| ["begin", "extend", "end"].contains(&line.event)) {
        let Line { at, event, term, until, node, .. } = *line;
        match &mut open {
            Some(window) if event == "extend" && term == window.term && at <= window.end => {
                window.end = until.max(at);
            }
            _ => {
                let closed = open.take().map(|window| Window { end: window.end.min(at), ..window });
                windows.extend(closed);
                open = (event != "end").then_some(Window { start: at, end: until, node, term });
            }
        }
    }
    windows.extend(open);
    windows.retain(|window| window.end > window.start);
    windows
}
