//! Text output of checks, probes, incidents and uptime. What a target has sent stays text (N7).

use core::time::Duration;

use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::style::{Style, Tone, round_trip, span};
use quorate_cli::terminal::table::{TextTable, paragraph};
use quorate_config::settings::duration;
use quorate_config::settings::names::count;
use quorate_config::wire::json;
use quorate_config::wire::monitoring::{STATES, count_states};
use quorate_config::wire::words::Word;

use crate::formats::{
    CheckDetailReport, CheckReport, ChecksReport, IncidentReport, IncidentsReport, NoteReport,
    NoticeReport, ProbeReport, ProbesReport, ReportedOutcome, ReportedSeverity, ReportedState,
    SilenceReport, UptimesReport,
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
        let mut text = staleness(self.master.as_deref(), style);
        if let Some(master) = &self.master {
            let states: Vec<&str> = self.checks.iter().map(|it| it.state.as_str()).collect();
            text += &line(&format!("{}; {master} sends the alerts", count_states(&states)), style);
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
        let mut text = staleness(self.master.as_deref(), style);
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
        facts.extend((!self.needs.is_empty()).then(|| format!("needs {}", self.needs.join(", "))));
        facts.extend(self.last_beat.as_ref().map(|time| format!("last recorded beat {time}")));
        facts.extend(self.started.as_ref().map(|time| format!("running since {time}")));
        facts.extend(self.log.as_ref().map(|line| format!("last log line: {line}")));
        text += &paragraph("  ", &facts.join("; "), style);
        if let Some(CheckReport { description, runbook, .. }) = self.states.first() {
            for words in description.iter().chain(runbook) {
                text += &paragraph("  ", words, style);
            }
        }
        text += &states(&self.states, style);
        text += &probes("node", &self.probes, style);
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
        let mut text = staleness(self.master.as_deref(), style);
        if self.master.is_some() {
            let open = self.incidents.iter().filter(|incident| incident.ended.is_none()).count();
            text += &line(&count(open, "open incident"), style);
        }
        text += &incidents(&self.incidents, self.master.as_deref(), style);
        let mut silences = TextTable::new(&["silence", "until", "by"], style);
        for SilenceReport { check, until, by } in &self.silences {
            silences.add(&[check.as_deref().unwrap_or("all checks"), until, by], Tone::Warn, "");
        }
        let mut notes = TextTable::new(&["note", "written", "about"], style);
        for NoteReport { number, check, time, text } in &self.notes {
            let about = check.as_deref().unwrap_or("-");
            notes.add(&[&number.to_string(), time, about], Tone::Quiet, text);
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
        let time = |ms: u64| cell((ms > 0).then_some(ms), span);
        for check in &self.checks {
            let cells: [&str; 6] = [
                &subject(&check.name, check.node.as_deref()),
                &cell(check.uptime_ppm, percent),
                &time(check.down_ms),
                &time(check.up_ms.saturating_add(check.down_ms)),
                &check.incidents.to_string(),
                &cell(check.latency_us, round_trip),
            ];
            let warnings = (check.warnings > 0).then(|| count(check.warnings, "warning"));
            table.add(&cells, Tone::Strong, &warnings.unwrap_or_default());
        }
        line(&format!("Uptime from {} to {}", self.from, self.until), style) + &table.text()
    }
}

/// The warning that comes first if no master confirms the record.
fn staleness(master: Option<&str>, style: Style) -> String {
    const WARNING: &str = "This node has no master, or does not receive its commits: the current \
                           states are unknown. See quorate status.";
    match master {
        Some(_) => String::new(),
        None => style.paint(Tone::Bad, line(WARNING, style).trim_end()) + "\n",
    }
}

/// The table of checks, the most severe state first.
fn states(checks: &[CheckReport], style: Style) -> String {
    let header = ["check", "state", "for", "24 h", "30 d", "latency", "nodes"];
    let mut table = TextTable::new(&header, style);
    let rank_of =
        |check: &CheckReport| STATES.iter().position(|it| *it == check.state.as_str()).unwrap_or(0);
    for rank in 0..STATES.len() {
        for check in checks.iter().filter(|check| rank_of(check) == rank) {
            let up = check.up_at.len();
            let down = check.down_at.len();
            let all = up + down + check.unknown_at.len();
            let cells: [&str; 7] = [
                &subject(&check.name, check.node.as_deref()),
                &check.state,
                &cell(check.since_ms, span),
                &cell(check.uptime_24h_ppm, percent),
                &cell(check.uptime_30d_ppm, percent),
                &cell(check.latency_us, round_trip),
                &match (up, down) {
                    (0, 0) => "-".to_owned(),
                    (_, 0) if !check.warning_at.is_empty() => {
                        format!("{}/{all} warning", check.warning_at.len())
                    }
                    (_, 0) => format!("{up}/{all} up"),
                    _ => format!("{down}/{all} down"),
                },
            ];
            table.add(&cells, tone_of_state(&check.state), &remark(check));
        }
    }
    table.text()
}

fn remark(check: &CheckReport) -> String {
    let mut parts = Vec::new();
    let last = check.last_state.as_ref().filter(|last| **last != check.state);
    parts.extend(last.map(|state| format!("last recorded as {state}")));
    let nodes = if check.down_at.is_empty() { &check.warning_at } else { &check.down_at };
    parts.extend(check.reason.as_ref().map(|reason| match (&check.node, &nodes[..]) {
        (Some(_), _) | (_, []) => reason.clone(),
        (None, nodes) => format!("at {}: {reason}", nodes.join(", ")),
    }));
    if parts.is_empty() && check.state == ReportedState::Unknown && !check.unknown_at.is_empty() {
        parts.push(format!("no result from {}", check.unknown_at.join(", ")));
    }
    parts.extend(check.flapping.then(|| "flapping".to_owned()));
    parts.extend(check.acknowledged.then(|| "acknowledged".to_owned()));
    parts.extend(check.planned.then(|| "planned work".to_owned()));
    parts.extend(check.silenced_until.as_ref().map(|until| format!("silenced until {until}")));
    parts.join("; ")
}

fn probes(title: &str, probes: &[ProbeReport], style: Style) -> String {
    let mut table = TextTable::new(&[title, "sees", "latency", "result"], style);
    for ProbeReport { node, outcome, latency_us, reason, .. } in probes {
        let latency = cell(*latency_us, round_trip);
        table.add(&[node, outcome, &latency, reason], tone_of_outcome(outcome), "");
    }
    table.text()
}

/// The request and the response of a failure.
fn failure(title: &str, detail: &str, style: Style) -> String {
    let detail: String = detail.lines().map(|text| paragraph("  ", text, style)).collect();
    format!("\n{}{detail}", line(title, style))
}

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
        for NoticeReport { contact, state, delivery, alerted, .. } in &incident.notices {
            let (first, last) = if incident.warning {
                ("warning", state.known().map_or(state.as_str(), |it| it.word_for_warning()))
            } else {
                ("down", state.as_str())
            };
            let earlier =
                if alerted.is_some() { format!("\"{first}\" delivered, ") } else { String::new() };
            let delivery = delivery.replace('-', " ");
            parts.push(format!("{contact}: {earlier}\"{last}\" {delivery}"));
        }
        let cells =
            [&incident.subject, state, &incident.since, lasted, &incident.seen_by.join(", ")];
        table.add(&cells, tone, &parts.join("; "));
    }
    table.text()
}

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

fn cell(value: Option<u64>, show: fn(u64) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), show)
}

/// Rounded down, so that 100% means no downtime at all.
fn percent(ppm: u64) -> String {
    match ppm {
        1_000_000.. => "100%".to_owned(),
        _ => format!("{}.{:03}%", ppm / 10_000, ppm % 10_000 / 10),
    }
}
