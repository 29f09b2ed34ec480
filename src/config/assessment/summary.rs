//! The state of the cluster in one sentence: what users notice, the first cause, and its remedy.

use std::collections::BTreeMap;

use super::{Causes, Impact};
use crate::wire::codes::Code;
use crate::wire::control::{StatusReport, SummaryReport};
use crate::wire::findings::{Effect, Finding};
use crate::wire::words::SummaryLevel;

/// `status` has its findings, sorted. `predicates` has messages without their subject, by id.
pub(super) fn of(status: &StatusReport, predicates: &BTreeMap<String, String>) -> SummaryReport {
    let findings = &status.findings;
    let Some(first) = findings.iter().find(|it| it.effect != Effect::None) else {
        return SummaryReport::all_is_well();
    };
    let causes = Causes::of(findings);
    let level = match causes.worst_effect(first) {
        Effect::Outage => SummaryLevel::Alarm,
        Effect::Risk => SummaryLevel::Warning,
        Effect::Expected | Effect::None => SummaryLevel::Notice,
    };
    let predicate = predicates.get(&first.id);
    let mut headline = first.title().to_owned();
    let mut text = causes.explanation(first);
    if let Some(loss) = loss_of_former_master(findings, first)
        && let Some(predicate) = predicate
    {
        headline.clone_from(&loss.message);
        text = format!("{}, and {predicate}", loss.message);
    }
    if let Some(impact) = Impact::of(status) {
        let names_the_service =
            impact.down.len() == 1 && impact.down.first() == first.service.as_ref();
        if names_the_service && let Some(predicate) = predicate {
            text = causes.with_consequence(predicate, first);
        }
        headline = headline_with(&impact, first, &headline);
        // The impact has already said that the service is starting or stopping, and where.
        let is_repetition = names_the_service
            && text.strip_prefix("it is ").is_some_and(|state| impact.text.ends_with(state));
        text = if is_repetition {
            impact.text
        } else {
            format!("{}; {}", impact.text, continued(first, &text))
        };
    } else if causes.costs_the_master(first) {
        headline = format!("No master: {headline}");
        text = format!("No master: {text}");
    }
    let text = format!("{text}; {}", first.advice);
    SummaryReport { level: level.into(), text, headline: Some(headline) }
}

/// The impact, followed by the `title` of the first cause unless a service is down.
fn headline_with(impact: &Impact, first: &Finding, title: &str) -> String {
    if !impact.down.is_empty() {
        return impact.text.clone();
    }
    if first.service.is_some() && first.node.is_none() {
        // Its title is only the name of the service.
        return format!("{}; {}", impact.text, first.message);
    }
    format!("{}; {}", impact.text, continued(first, title))
}

/// That the node is gone of which `first` says that it has not cleaned up.
fn loss_of_former_master<'a>(findings: &'a [Finding], first: &Finding) -> Option<&'a Finding> {
    if !first.is(Code::NotUndone) && !first.is(Code::NotFenced) {
        return None;
    }
    findings.iter().find(|it| it.is(Code::NodeSilent) && it.node == first.node)
}

/// `text`, which begins like the message of `finding`, within a sentence. Only the findings about
/// mastership in the whole cluster begin with a capital letter that is not part of a name.
fn continued(finding: &Finding, text: &str) -> String {
    let codes = [Code::NoMaster, Code::Suspended, Code::HeldBack];
    if finding.node.is_none() && codes.into_iter().any(|code| finding.is(code)) {
        return text[..1].to_lowercase() + &text[1..];
    }
    text.to_owned()
}
