//! The first lines of a status: what users notice, and then each cause once, with its next step.

use quorate_config::assessment::{Causes, Impact};
use quorate_config::settings::names;
use quorate_config::wire::control::{StatusReport, SummaryReport};
use quorate_config::wire::findings::{Effect, Finding};

use crate::query::render::{self, LINE_MAX};
use crate::terminal::style::{Style, Tone};
use crate::terminal::width::{self, sanitized};

/// More causes would push the rest of a status off the screen.
const CAUSES_MAX: usize = 3;

/// The causes that a status begins with. Its later lines leave out what these have shown.
pub(super) struct CauseList<'a> {
    report: &'a StatusReport,
    causes: Causes<'a>,
    /// The cause that the summary describes. An older daemon may have described another one.
    first: Option<&'a Finding>,
    further: Vec<&'a Finding>,
    omitted: usize,
}

impl<'a> CauseList<'a> {
    pub(super) fn of(report: &'a StatusReport) -> Self {
        let summary = summary_text(report);
        let gravest = report.findings.iter().find(|it| it.effect != Effect::None);
        let first = gravest.filter(|it| summary.ends_with(&it.advice));
        let mut further: Vec<_> = report
            .findings
            .iter()
            .filter(|it| it.cause.is_none() && it.needs_action())
            .filter(|it| Some(*it) != first && !summary.contains(&it.message))
            .collect();
        let omitted = further.len().saturating_sub(CAUSES_MAX - 1);
        further.truncate(CAUSES_MAX - 1);
        Self { report, causes: Causes::of(&report.findings), first, further, omitted }
    }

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

    /// Whether there are findings that `is_meant` accepts, and the cause of each is in the list.
    pub(super) fn explains(&self, is_meant: impl Fn(&Finding) -> bool) -> bool {
        let meant: Vec<_> = self.report.findings.iter().filter(|it| is_meant(it)).collect();
        let mut roots = meant.iter().map(|it| self.causes.root_of(it));
        !meant.is_empty()
            && roots.all(|root| self.first == Some(root) || self.further.contains(&root))
    }

    /// Whether the list has `reason` word for word.
    pub(super) fn quotes(&self, reason: &str) -> bool {
        summary_text(self.report).contains(reason)
            || self.further.iter().any(|it| it.message.contains(reason))
    }
}

fn summary_text(report: &StatusReport) -> &str {
    report.summary.as_ref().map_or("", |it| &it.text)
}

fn next_step(cause: &Finding, style: Style) -> Vec<String> {
    paragraph(style.glyph("  → ", "  -> "), &cause.advice, Tone::Strong, style)
}

/// `text` after `mark`, with further lines aligned below its start.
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
