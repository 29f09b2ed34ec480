//! Text output for checks, probes, incidents and uptime. Text that came from a target is never
//! interpreted as terminal control sequences (N7).

use core::time::Duration;

use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::style::{Style, Tone, round_trip, span};
use quorate_cli::terminal::table::{TextTable, paragraph};
use quorate_settings::duration;
use quorate_settings::names::count;
use quorate_wire::json;
use quorate_wire::monitoring::{STATES, count_states};
use quorate_wire::words::Word;

use crate::daemon::recent_probes::RESULTS_MAX;
use crate::formats::{
    CheckDetailReport, CheckReport, ChecksReport, IncidentReport, IncidentsReport, NoteReport,
    NoticeReport, ProbeReport, ProbesReport, RecentProbeReport, ReportedOutcome, ReportedSeverity,
    ReportedState, SilenceReport, UptimesReport,
};

const NO_CHECKS: &str = "There are no checks. Add one: quorate check add NAME http=URL\n";

impl Printable for ChecksReport {
    fn json(&self) -> String {
        json::of(self)
    }

    fn text(&self, style: Style) -> String {
        if self.checks.is_empty() {
            return NO_CHECKS.to_owned();
        }

        let mut text = staleness_warning(self.master.as_deref(), style);
        if let Some(master) = &self.master {
            text += &line(&format!("{}; {master} sends the alerts", counts(&self.checks)), style);
        }
        for node in &self.isolated {
            text += &line(&format!("{node} reaches no target, so its probes do not count"), style);
        }

        text + &states(&self.checks, style)
    }
}

impl Printable for CheckDetailReport {
    fn json(&self) -> String {
        json::of(self)
    }

    fn text(&self, style: Style) -> String {
        let mut text = staleness_warning(self.master.as_deref(), style);
        // If each node is checked separately, `states` has one entry per node. The entries all have
        // the same settings, so the first one is enough.
        if let Some(CheckReport { name, kind, target, .. }) = self.states.first() {
            let every = duration::show(Duration::from_millis(self.every_ms));
            let when = self.schedule.clone().unwrap_or_else(|| format!("every {every}"));
            let target = if kind == "beat" { String::new() } else { format!(" {target},") };
            text += &line(&format!("{name}: {kind}{target} {when}"), style);
        }

        let mut facts = vec![match self.notify.as_slice() {
            [] => "alerts no contact".to_owned(),
            contacts => format!("alerts {}", contacts.join(", ")),
        }];
        if let Some(CheckReport { severity, .. }) = self.states.first()
            && !severity.is_empty()
            && *severity != ReportedSeverity::Critical
        {
            facts.push(format!("severity {severity}"));
        }
        if !self.needs.is_empty() {
            facts.push(format!("needs {}", self.needs.join(", ")));
        }
        if let Some(time) = &self.last_beat {
            facts.push(format!("last recorded beat {time}"));
        }
        if let Some(time) = &self.started {
            facts.push(format!("running since {time}"));
        }
        if let Some(line) = &self.log {
            facts.push(format!("last log line: {line}"));
        }
        text += &paragraph("  ", &facts.join("; "), style);

        if let Some(CheckReport { description, runbook, .. }) = self.states.first() {
            for remark in description.iter().chain(runbook) {
                text += &paragraph("  ", remark, style);
            }
        }

        text += &states(&self.states, style);
        text += &probes("node", &self.probes, style);
        text += &failed_tries(&self.failed_tries, style);
        if let Some(ProbeReport { node, since: Some(since), reason, detail, .. }) =
            &self.last_failure
        {
            text +=
                &failure(&format!("last failure, at {node} from {since}: {reason}"), detail, style);
        }
        text + &incidents(&self.incidents, self.master.as_deref(), style)
    }
}

impl Printable for ProbesReport {
    fn json(&self) -> String {
        json::of(self)
    }

    fn text(&self, style: Style) -> String {
        if self.probes.is_empty() {
            return line(
                &format!("{} expects beats: there is nothing to probe", self.check),
                style,
            ) + "\n";
        }

        // Drop the newline with which every table begins.
        let mut text = probes(&self.check, &self.probes, style).split_off(1);
        if let Some(first) = self.probes.iter().find(|probe| !probe.detail.is_empty()) {
            text += &failure(&format!("at {}:", first.node), &first.detail, style);
        }
        text + "\n"
    }
}

impl Printable for IncidentsReport {
    fn json(&self) -> String {
        json::of(self)
    }

    fn text(&self, style: Style) -> String {
        let mut text = staleness_warning(self.master.as_deref(), style);
        if self.master.is_some() {
            let open = self.incidents.iter().filter(|incident| incident.ended.is_none()).count();
            text += &line(&count(open, "open incident"), style);
        }
        text += &incidents(&self.incidents, self.master.as_deref(), style);

        let mut silences = TextTable::new(&["silence", "until", "by"], style);
        for SilenceReport { check, group, until, by } in &self.silences {
            let mut what = check.as_deref().unwrap_or("all checks").to_owned();
            if let Some(group) = group {
                what += &format!(" (group {group})");
            }
            silences.add(&[&what, until, by], Tone::Warn, "");
        }

        let mut notes = TextTable::new(&["note", "written", "shown on", "about"], style);
        for NoteReport { number, check, time, text, pages, .. } in &self.notes {
            let about = check.as_deref().unwrap_or("-");
            let shown = match pages.as_deref() {
                None => "unknown".to_owned(),
                Some([]) => "no page".to_owned(),
                Some([only]) => only.clone(),
                Some(all) => count(all.len(), "page"),
            };
            let lines = text.lines().map(str::to_owned).collect();
            notes.add_with_remarks(&[&number.to_string(), time, &shown, about], Tone::Quiet, lines);
        }

        text + &silences.text() + &notes.text()
    }
}

impl Printable for UptimesReport {
    fn json(&self) -> String {
        json::of(self)
    }

    fn text(&self, style: Style) -> String {
        if self.checks.is_empty() {
            return NO_CHECKS.to_owned();
        }

        let header = ["check", "uptime", "down", "monitored", "incidents", "latency"];
        let mut table = TextTable::new(&header, style);
        let duration_cell = |ms: u64| if ms > 0 { span(ms) } else { "-".to_owned() };
        for check in &self.checks {
            let cells: [&str; 6] = [
                &subject(&check.name, check.node.as_deref()),
                &cell(check.uptime_ppm, percent),
                &duration_cell(check.down_ms),
                &duration_cell(check.up_ms.saturating_add(check.down_ms)),
                &check.incidents.to_string(),
                &cell(check.latency_us, round_trip),
            ];
            let warnings = (check.warnings > 0).then(|| count(check.warnings, "warning"));
            table.add(&cells, Tone::Strong, &warnings.unwrap_or_default());
        }

        line(&format!("Uptime from {} to {}", self.from, self.until), style) + &table.text()
    }
}

/// Returns a warning that the check states on this node may be outdated. Returns an empty string if
/// `master` is `Some`: this node then gets the current states from that master.
fn staleness_warning(master: Option<&str>, style: Style) -> String {
    const WARNING: &str = "This node has no master, or does not receive its commits: the current \
                           states are unknown. See quorate status.";
    match master {
        Some(_) => String::new(),
        None => style.paint(Tone::Bad, line(WARNING, style).trim_end()) + "\n",
    }
}

/// Counts the checks by their state. A check whose failed probe this node repeats is not counted as up.
fn counts(checks: &[CheckReport]) -> String {
    let (failing, settled): (Vec<_>, Vec<_>) =
        checks.iter().partition(|it| it.unconfirmed_failure.is_some());
    let states: Vec<&str> = settled.iter().map(|it| it.state.as_str()).collect();

    match (failing.len(), settled.len()) {
        (0, _) => count_states(&states),
        (count, 0) => format!("{count} failing, not yet confirmed"),
        (count, _) => format!("{}, {count} failing, not yet confirmed", count_states(&states)),
    }
}

/// Renders the table of checks, with the most severe states first.
fn states(checks: &[CheckReport], style: Style) -> String {
    let header = ["check", "state", "for", "24 h", "30 d", "latency", "nodes"];
    let mut table = TextTable::new(&header, style);
    // A state that this release does not know is listed with the most severe ones.
    let rank_of =
        |check: &CheckReport| STATES.iter().position(|it| *it == check.state.as_str()).unwrap_or(0);

    for rank in 0..STATES.len() {
        for check in checks.iter().filter(|check| rank_of(check) == rank) {
            let cells: [&str; 7] = [
                &subject(&check.name, check.node.as_deref()),
                &check.state,
                &cell(check.since_ms, span),
                &cell(check.uptime_24h_ppm, percent),
                &cell(check.uptime_30d_ppm, percent),
                &cell(check.latency_us, round_trip),
                &node_summary(check),
            ];
            let is_failing = check.unconfirmed_failure.is_some();
            let tone = if is_failing { Tone::Warn } else { tone_of_state(&check.state) };
            table.add(&cells, tone, &remark(check));
        }
    }
    table.text()
}

/// Returns the table cell that sums up the nodes' results for `check`, such as `2/3 down`. The cell
/// shows only the worst result (down, then warning, then up) and how many nodes see it.
fn node_summary(check: &CheckReport) -> String {
    let up = check.up_at.len();
    let down = check.down_at.len();
    let total = up + down + check.unknown_at.len();

    if down > 0 {
        format!("{down}/{total} down")
    } else if up == 0 {
        "-".to_owned()
    } else if !check.warning_at.is_empty() {
        format!("{}/{total} warning", check.warning_at.len())
    } else {
        format!("{up}/{total} up")
    }
}

/// Returns the text that follows the row of `check`: the reason for its state, and flags such as
/// "acknowledged".
fn remark(check: &CheckReport) -> String {
    let mut parts = Vec::new();
    if let Some(state) = check.last_state.as_ref().filter(|last| **last != check.state) {
        parts.push(format!("last recorded as {state}"));
    }

    // Name the nodes that see the problem, unless the row itself is about a single node.
    if let Some(reason) = &check.reason {
        let nodes = if check.down_at.is_empty() { &check.warning_at } else { &check.down_at };
        if check.node.is_some() || nodes.is_empty() {
            parts.push(reason.clone());
        } else {
            parts.push(format!("at {}: {reason}", nodes.join(", ")));
        }
    } else if let Some(node) = check.no_vote_at.first() {
        parts.push(format!("{node} has never reached it, and has no vote"));
    }
    if let Some(reason) = &check.unconfirmed_failure {
        parts.push(format!("failing, not yet confirmed: {reason}"));
    } else if check.recent_failed_tries > 0 {
        parts.push(format!("failed tries in the last hour: {}", recent_tries(check)));
    }
    if parts.is_empty() && check.state == ReportedState::Unknown && !check.unknown_at.is_empty() {
        parts.push(format!("no result from {}", check.unknown_at.join(", ")));
    }

    parts.extend(check.flapping.then(|| "flapping".to_owned()));
    parts.extend(check.acknowledged.then(|| "acknowledged".to_owned()));
    parts.extend(check.planned.then(|| "planned work".to_owned()));
    parts.extend(check.silenced_until.as_ref().map(|until| format!("silenced until {until}")));
    parts.join("; ")
}

/// Returns the number of recent failed tries, of which the daemon keeps only the last few.
fn recent_tries(check: &CheckReport) -> String {
    let more = if check.recent_failed_tries >= RESULTS_MAX { " or more" } else { "" };
    format!("{}{more}", check.recent_failed_tries)
}

/// Renders a table with the probe result of each node. `title` is the heading of the first column.
fn probes(title: &str, probes: &[ProbeReport], style: Style) -> String {
    let mut table = TextTable::new(&[title, "sees", "latency", "result"], style);
    for ProbeReport { node, outcome, latency_us, reason, no_vote, .. } in probes {
        let latency = cell(*latency_us, round_trip);
        let note = if *no_vote { " (no vote: it has never reached the target)" } else { "" };
        let result = format!("{reason}{note}");
        table.add(&[node, outcome, &latency, &result], tone_of_outcome(outcome), "");
    }
    table.text()
}

fn failed_tries(tries: &[RecentProbeReport], style: Style) -> String {
    let mut table = TextTable::new(&["node", "failed try", "latency", "result"], style);
    for RecentProbeReport { time, node, reason, latency_us, .. } in tries {
        table.add(&[node, time, &cell(*latency_us, round_trip), reason], Tone::Warn, "");
    }
    table.text()
}

/// Renders the details of a failed probe, such as the request and the response, below `title`.
fn failure(title: &str, detail: &str, style: Style) -> String {
    let detail: String = detail.lines().map(|text| paragraph("  ", text, style)).collect();
    format!("\n{}{detail}", line(title, style))
}

/// Renders the table of incidents. `master` is `None` if this node has no master. Its data may then
/// be outdated, so the state of open incidents is shown as unknown.
fn incidents(incidents: &[IncidentReport], master: Option<&str>, style: Style) -> String {
    let mut table = TextTable::new(&["incident", "state", "began", "lasted", "seen by"], style);
    for incident in incidents {
        let lasted = span(incident.lasted_ms);
        let (state, tone, lasted) = match (&incident.ended, master) {
            (None, Some(_)) if incident.warning => ("warning", Tone::Warn, lasted.as_str()),
            (None, Some(_)) => ("open", Tone::Bad, lasted.as_str()),
            (None, None) => ("unknown", Tone::Warn, "-"),
            (Some(_), _) if incident.withdrawn => ("withdrawn", Tone::Quiet, lasted.as_str()),
            (Some(_), _) => ("ended", Tone::Good, lasted.as_str()),
        };

        let mut parts = vec![incident.reason.clone()];
        parts.extend((incident.warning && state != "warning").then(|| "a warning".to_owned()));
        parts.extend(incident.planned.then(|| "planned work".to_owned()));
        parts.extend(incident.flapping.then(|| "flapping".to_owned()));
        parts.extend(incident.acknowledged_by.as_ref().map(|by| format!("acknowledged by {by}")));

        for notice in &incident.notices {
            parts.push(delivery_status(notice, incident.warning));
        }

        let cells =
            [&incident.subject, state, &incident.since, lasted, &incident.seen_by.join(", ")];
        table.add(&cells, tone, &parts.join("; "));
    }
    table.text()
}

/// Describes the last notice to one contact, such as `phone: "down" delivered, "up" due`.
/// `is_warning` says whether the incident is a warning rather than an outage.
fn delivery_status(notice: &NoticeReport, is_warning: bool) -> String {
    let NoticeReport { contact, state, delivery, alerted, .. } = notice;
    let (first, last) = if is_warning {
        ("warning", state.known().map_or(state.as_str(), |it| it.word_for_warning()))
    } else {
        ("down", state.as_str())
    };

    // `alerted` is set if the contact received the incident's first alert before the last notice.
    // In that case, also show that first alert, as `"down" delivered, `.
    let earlier =
        if alerted.is_some() { format!("\"{first}\" delivered, ") } else { String::new() };
    let delivery = delivery.replace('-', " ");
    format!("{contact}: {earlier}\"{last}\" {delivery}")
}

/// Renders `text` as a paragraph without indentation.
fn line(text: &str, style: Style) -> String {
    paragraph("", text, style)
}

fn subject(check: &str, node: Option<&str>) -> String {
    node.map_or_else(|| check.to_owned(), |node| format!("{check} on {node}"))
}

fn tone_of_state(state: &Word<ReportedState>) -> Tone {
    match state.known() {
        Some(ReportedState::Up) => Tone::Good,
        Some(ReportedState::Down) => Tone::Bad,
        Some(ReportedState::Paused) => Tone::Quiet,
        Some(_) | None => Tone::Warn,
    }
}

fn tone_of_outcome(outcome: &Word<ReportedOutcome>) -> Tone {
    match outcome.known() {
        Some(ReportedOutcome::Up) => Tone::Good,
        Some(ReportedOutcome::Down) => Tone::Bad,
        Some(_) | None => Tone::Warn,
    }
}

/// Formats `value` with `show`, or returns a dash if there is no value.
fn cell(value: Option<u64>, show: fn(u64) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), show)
}

/// Formats parts per million as a percentage. Rounds down, so that 100% means no downtime at all.
fn percent(ppm: u64) -> String {
    match ppm {
        1_000_000.. => "100%".to_owned(),
        _ => format!("{}.{:03}%", ppm / 10_000, ppm % 10_000 / 10),
    }
}
