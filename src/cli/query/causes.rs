//! The first lines of `quorate status`: the impact on users, followed by the root causes. Each
//! cause is listed once, with advice on what to do next.

use quorate_assessment::{Causes, Impact};
use quorate_settings::names;
use quorate_wire::control::{StatusReport, SummaryReport};
use quorate_wire::findings::{Effect, Finding};

use crate::query::render::{self, LINE_MAX};
use crate::terminal::style::{Style, Tone};
use crate::terminal::width::{self, sanitized};

/// The maximum number of causes to list. More would push the rest of the status off the screen.
const CAUSES_MAX: usize = 3;

/// The root causes listed at the top of a status. Later lines of the status consult this list to
/// avoid repeating them.
pub(super) struct CauseList<'a> {
    report: &'a StatusReport,
    causes: Causes<'a>,
    /// The most severe finding, provided that the status's summary line describes it. `None` if the
    /// summary is about something else.
    first: Option<&'a Finding>,
    /// The root causes that are listed below the summary line. All of them need action.
    further: Vec<&'a Finding>,
    /// The number of root causes that did not fit in the list.
    omitted: usize,
}

impl<'a> CauseList<'a> {
    pub(super) fn of(report: &'a StatusReport) -> Self {
        let summary = summary_text(report);
        // `gravest` is the most severe finding that affects the cluster. Use it as `first` only if
        // the summary line describes it. A summary that describes a finding ends with that
        // finding's advice.
        let gravest = report.findings.iter().find(|it| it.effect != Effect::None);
        let first = gravest.filter(|it| summary.ends_with(&it.advice));

        // A finding without a `cause` is a root cause. Skip those that the summary already covers.
        let mut further: Vec<_> = report
            .findings
            .iter()
            .filter(|it| it.cause.is_none() && it.needs_action())
            .filter(|it| Some(*it) != first && !summary.contains(&it.message))
            .collect();

        // The summary counts as one of the `CAUSES_MAX` listed causes.
        let omitted = further.len().saturating_sub(CAUSES_MAX - 1);
        further.truncate(CAUSES_MAX - 1);
        Self { report, causes: Causes::of(&report.findings), first, further, omitted }
    }

    /// Formats the summary, the further causes, and the number of omitted causes.
    pub(super) fn lines(&self, style: Style) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(summary) = &self.report.summary {
            lines.extend(self.summary_lines(summary, style));
        }
        for cause in &self.further {
            lines.extend(self.cause_lines(cause, style));
        }
        if self.omitted > 0 {
            let count = names::count(self.omitted, "further problem");
            lines.push(style.paint(Tone::Warn, &format!("quorate doctor shows {count}")));
        }
        lines
    }

    /// Formats the summary. For a service failure, the impact on users comes first, and then the
    /// cause. Any other summary is printed unchanged. If it is long, its advice goes on a separate
    /// line.
    fn summary_lines(&self, summary: &SummaryReport, style: Style) -> Vec<String> {
        let Some(first) = self.first else { return render::summary(summary, style) };
        let tone = render::summary_tone(summary);

        if first.failure.is_some()
            && let Some(impact) = Impact::of(self.report)
        {
            let mut lines = paragraph("", &impact.text, tone, style);
            lines.extend(self.cause_lines(first, style));
            return lines;
        }

        if width::width(&summary.text) <= LINE_MAX {
            return render::summary(summary, style);
        }

        let cause = summary.text.trim_end_matches(&first.advice).trim_end_matches("; ");
        let mut lines = paragraph("", cause, tone, style);
        lines.extend(next_step(first, style));
        lines
    }

    /// Formats one cause and its advice. The advice gets a separate line if the cause is a service
    /// failure, or if the text would be too long.
    fn cause_lines(&self, cause: &Finding, style: Style) -> Vec<String> {
        let text = match &cause.failure {
            Some(failure) => failure.to_string(),
            None => self.causes.explanation(cause),
        };
        let is_outage = self.causes.worst_effect(cause) == Effect::Outage;
        let tone = if is_outage { Tone::Bad } else { Tone::Warn };

        let sentence = format!("{text}; {}", cause.advice);
        if cause.failure.is_none() && width::width(&sentence) <= LINE_MAX {
            return paragraph("", &sentence, tone, style);
        }

        let mut lines = paragraph("", &text, tone, style);
        lines.extend(next_step(cause, style));
        lines
    }

    /// Returns whether this list explains all findings that match `predicate`, by containing the
    /// root cause of each. Returns false if no finding matches.
    pub(super) fn explains(&self, predicate: impl Fn(&Finding) -> bool) -> bool {
        let matching: Vec<_> = self.report.findings.iter().filter(|it| predicate(it)).collect();
        let mut roots = matching.iter().map(|it| self.causes.root_of(it));
        !matching.is_empty()
            && roots.all(|root| self.first == Some(root) || self.further.contains(&root))
    }

    /// Returns whether the summary or a listed cause contains `reason` verbatim.
    pub(super) fn quotes(&self, reason: &str) -> bool {
        summary_text(self.report).contains(reason)
            || self.further.iter().any(|it| it.message.contains(reason))
    }
}

fn summary_text(report: &StatusReport) -> &str {
    report.summary.as_ref().map_or("", |it| &it.text)
}

/// Formats the advice for `cause` as a paragraph that starts with an arrow.
fn next_step(cause: &Finding, style: Style) -> Vec<String> {
    paragraph(style.glyph("  → ", "  -> "), &cause.advice, Tone::Strong, style)
}

/// Wraps `text` to the screen width. The first line starts with `mark`, and the following lines are
/// indented by the width of `mark`.
fn paragraph(mark: &str, text: &str, tone: Tone, style: Style) -> Vec<String> {
    let indent = " ".repeat(width::width(mark));
    let room = render::columns(style).saturating_sub(indent.len());

    let mut lines = Vec::new();
    for line in width::wrapped(&sanitized(text), room) {
        let start = if lines.is_empty() { mark } else { &indent };
        lines.push(format!("{start}{}", style.paint(tone, &line)));
    }
    lines
}
