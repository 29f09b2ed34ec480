//! The state of the cluster in one sentence: what users notice, the first cause, and its remedy.

use super::{Causes, Impact};
use crate::wire::codes::Code;
use crate::wire::control::{StatusReport, SummaryReport};
use crate::wire::findings::{Effect, Finding};

/// `status` has its findings, sorted.
pub(super) fn of(status: &StatusReport) -> SummaryReport {
    let findings = &status.findings;
    let Some(first) = findings.iter().find(|it| it.effect != Effect::None) else {
        return SummaryReport { level: "good".into(), text: "All is well".into(), headline: None };
    };
    let causes = Causes::of(findings);
    let level = match causes.gravity(first) {
        Effect::Outage => "alarm",
        Effect::Risk => "warning",
        Effect::Expected | Effect::None => "notice",
    };
    let (mut title, mut cause) = (first.title(), causes.explanation(first));
    if let Some((loss, rest)) = loss_of_former_master(findings, first).zip(predicate(first)) {
        (title, cause) = (loss.message.clone(), format!("{}, and {rest}", loss.message));
    }
    let (headline, text) = match Impact::of(status) {
        None if causes.costs_the_master(first) => {
            (format!("No master: {title}"), format!("No master: {cause}"))
        }
        None => (title, cause),
        Some(Impact { text, down }) => {
            let is_named = |it: &&String| down.len() == 1 && down[0] == **it;
            let label = first.service.as_ref().filter(is_named).map(|it| format!("service {it}: "));
            let cause = label.and_then(|it| cause.strip_prefix(&it)).unwrap_or(&cause);
            let headline = match &first.service {
                _ if !down.is_empty() => text.clone(),
                // Its title is only its name.
                Some(_) if first.node.is_none() => format!("{text}; {}", first.message),
                Some(_) | None => format!("{text}; {}", continued(&title)),
            };
            (headline, format!("{text}; {}", continued(cause)))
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

/// The message of `finding` after the name of its node.
fn predicate(finding: &Finding) -> Option<&str> {
    finding.message.strip_prefix(finding.node.as_deref()?)?.strip_prefix(' ')
}

/// `message` within a sentence. Any other capital letter is that of a name.
fn continued(message: &str) -> String {
    match ["No master", "Maintenance"].iter().any(|start| message.starts_with(start)) {
        true => message[..1].to_lowercase() + &message[1..],
        false => message.to_owned(),
    }
}
