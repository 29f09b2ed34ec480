//! Summarizes the state of the cluster in one sentence: the impact on users, the root cause, and
//! the advice. An example is "web is running on bravo; charlie is down; start quorate on charlie".
//!
//! The summary also has a headline, which is a shorter form without the advice.

use std::collections::BTreeMap;

use quorate_wire::codes::Code;
use quorate_wire::control::{StatusReport, SummaryReport};
use quorate_wire::findings::{Effect, Finding};
use quorate_wire::words::SummaryLevel;

use super::{Causes, Impact, Verdict};

/// Builds the summary from `status.findings`, which must already be sorted.
///
/// Many messages begin with the name of a node or service. `bare_messages` holds them without that
/// name, by finding id, so that the summary can avoid repeating the name.
pub(super) fn of(status: &StatusReport, bare_messages: &BTreeMap<String, String>) -> SummaryReport {
    let findings = &status.findings;
    // The summary is about the most important finding that affects the cluster.
    let Some(main) = findings.iter().find(|it| it.effect != Effect::None) else {
        return SummaryReport::all_is_well();
    };

    let causes = Causes::of(findings);
    let level = match causes.worst_effect(main) {
        Effect::Outage => SummaryLevel::Alarm,
        Effect::Risk => SummaryLevel::Warning,
        Effect::Expected | Effect::None => SummaryLevel::Notice,
    };

    let bare_message = bare_messages.get(&main.id);
    let mut headline = main.title().to_owned();
    let mut text = causes.explanation(main);

    // If the main problem is a former master that may not have stopped its services, check whether
    // that node is also unreachable. If so, say that first, as in "alpha is down, and may still be
    // running its services".
    if let Some(loss) = loss_of_former_master(findings, main)
        && let Some(bare_message) = bare_message
    {
        headline.clone_from(&loss.message);
        text = format!("{}, and {bare_message}", loss.message);
    }

    // Begin the summary with the impact on the services. If the cluster has no services, begin it
    // with "No master" where that applies.
    if let Some(impact) = Impact::of(status) {
        // The impact ("web is down") may already name the service that the main finding is about.
        // In that case, use the finding's message without the service's name.
        let names_the_service =
            impact.down.len() == 1 && impact.down.first() == main.service.as_ref();
        if names_the_service && let Some(bare_message) = bare_message {
            text = causes.with_consequence(bare_message, main);
        }

        let own_words = bare_message.and_then(|it| it.strip_prefix("it is "));
        headline = if own_words.is_some_and(|state| impact.text.ends_with(state)) {
            impact.text.clone()
        } else {
            headline_with(&impact, main, &headline)
        };

        // Omit the finding's text if it only repeats the impact. For example, "it is starting on
        // bravo" adds nothing to "web is down, and starting on bravo".
        let is_repetition = names_the_service
            && text.strip_prefix("it is ").is_some_and(|state| impact.text.ends_with(state));
        text = if is_repetition {
            impact.text
        } else {
            format!("{}; {}", impact.text, mid_sentence(main, &text))
        };
    } else if causes.should_mention_no_master(main) {
        headline = format!("No master: {headline}");
        text = format!("No master: {text}");
    }

    let text = format!("{text}; {}", main.advice);
    SummaryReport {
        level: level.into(),
        text,
        headline: Some(headline),
        interrupted: is_interrupted(status),
    }
}

/// Returns whether a service or a program that the cluster should run is not known to be running.
fn is_interrupted(status: &StatusReport) -> bool {
    let mut services = status.services.iter().filter(|it| !it.removed && !it.pending);
    status.suspended.is_some()
        || !status.failing_programs.is_empty()
        || !status.missing_programs.is_empty()
        || services.any(|it| Verdict::of(status, it) != Verdict::Running)
}

/// Returns the headline: the impact, followed by the `title` of the `main` finding. If a service is
/// down, the impact alone is the headline.
fn headline_with(impact: &Impact, main: &Finding, title: &str) -> String {
    if !impact.down.is_empty() {
        return impact.text.clone();
    }
    if main.service.is_some() && main.node.is_none() {
        // This finding is about a service, not about a node. Its title is only the service's name
        // and does not describe the problem, so use its message instead.
        return format!("{}; {}", impact.text, main.message);
    }
    format!("{}; {}", impact.text, mid_sentence(main, title))
}

/// Returns the finding that a former master is unreachable, provided that the `main` finding is
/// about that node's missing cleanup or fencing. Otherwise returns `None`.
fn loss_of_former_master<'a>(findings: &'a [Finding], main: &Finding) -> Option<&'a Finding> {
    if !main.is(Code::NotUndone) && !main.is(Code::NotFenced) {
        return None;
    }
    findings.iter().find(|it| it.is(Code::NodeSilent) && it.node == main.node)
}

/// Adapts `text`, the message or title of `finding`, for use in the middle of a sentence.
///
/// The first letter is lowercased only for cluster-wide findings about mastership, such as "No
/// master". If any other text begins with a capital letter, that letter is part of a name and must
/// be kept.
fn mid_sentence(finding: &Finding, text: &str) -> String {
    let codes = [Code::NoMaster, Code::Suspended, Code::HeldBack];
    if finding.node.is_none() && codes.into_iter().any(|code| finding.is(code)) {
        return text[..1].to_lowercase() + &text[1..];
    }
    text.to_owned()
}
