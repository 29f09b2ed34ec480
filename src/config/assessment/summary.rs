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
    let (mut title, mut cause) = (first.title(), causes.explanation(first));
    if let Some((loss, rest)) = loss_of_former_master(findings, first).zip(predicate) {
        (title, cause) = (loss.message.clone(), format!("{}, and {rest}", loss.message));
    }
    let (headline, text) = match Impact::of(status) {
        None if causes.costs_the_master(first) => {
            (format!("No master: {title}"), format!("No master: {cause}"))
        }
        None => (title, cause),
        Some(Impact { text, down }) => {
            let is_named = down.len() == 1 && down.first() == first.service.as_ref();
            let short = predicate.filter(|_| is_named);
            let cause = short.map_or(cause, |it| causes.with_consequence(it, first));
            let headline = match &first.service {
                _ if !down.is_empty() => text.clone(),
                // Its title is only its name.
                Some(_) if first.node.is_none() => format!("{text}; {}", first.message),
                Some(_) | None => format!("{text}; {}", continued(first, &title)),
            };
            (headline, format!("{text}; {}", continued(first, &cause)))
        }
    };
    let text = format!("{text}; {}", first.advice);
    SummaryReport { level: level.into(), text, headline: Some(headline) }
}

/// That the node is gone of which `first` says that it has not cleaned up.
fn loss_of_former_master<'a>(findings: &'a [Finding], first: &Finding) -> Option<&'a Finding> {
    let is_about_holder = first.is(Code::NotUndone) || first.is(Code::NotFenced);
    findings.iter().find(|it| is_about_holder && it.is(Code::NodeSilent) && it.node == first.node)
}

/// `text`, which begins like the message of `finding`, within a sentence. Only the findings about
/// mastership in the whole cluster begin with a capital letter that is not part of a name.
fn continued(finding: &Finding, text: &str) -> String {
    let codes = [Code::NoMaster, Code::Suspended, Code::HeldBack];
    match finding.node.is_none() && codes.into_iter().any(|code| finding.is(code)) {
        true => text[..1].to_lowercase() + &text[1..],
        false => text.to_owned(),
    }
}
