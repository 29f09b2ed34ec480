//! The phrases that describe one notice, such as its verb and sentence, and its color and urgency.
//! They are the same for every contact.
//!
//! A notice reports one event of an incident, such as its start or its end. An incident is
//! *withdrawn* if it ended only because its subject was paused or removed.

use std::time::Duration;

use quorate_alerting::config::Severity;
use quorate_alerting::message::Notice;
use quorate_alerting::record::{CheckState, NoticeKind, ReportCounts, Subject};
use quorate_protocol::text::{one_line, shortened};
use quorate_protocol::time::WallTime;
use quorate_system::clock;

use crate::settings::providers::{MessageColor, Urgency};
use crate::settings::template_variable::VERBS;

/// The length limit for a single value in a message, such as a name or a reason.
pub(super) const VALUE_BYTES_MAX: usize = 400;

/// Returns the word that sums up `notice`, such as `down` or `recovered`.
pub(super) fn verb(notice: &Notice) -> &'static str {
    verb_as(notice, notice.incident.is_warning)
}

/// Returns the word that sums up `notice` for a program, such as a webhook receiver. A program may
/// know only a fixed set of words, so unlike `verb`, this function describes a warning with the
/// words for an outage, such as `down`. The template variable `state` does the same.
pub(super) fn fixed_verb(notice: &Notice) -> &'static str {
    verb_as(notice, false)
}

fn verb_as(notice: &Notice, is_warning: bool) -> &'static str {
    let [down, flapping, still_down, warning, acknowledged, recovered, cleared, withdrawn] = VERBS;
    match notice.kind {
        NoticeKind::Up if notice.incident.is_withdrawn => withdrawn,
        NoticeKind::Up if is_warning => cleared,
        NoticeKind::Up => recovered,
        NoticeKind::Acknowledged => acknowledged,
        NoticeKind::Down | NoticeKind::StillDown if is_warning => warning,
        NoticeKind::Down | NoticeKind::StillDown if notice.incident.is_flapping => flapping,
        NoticeKind::Down => down,
        NoticeKind::StillDown => still_down,
    }
}

/// Returns the severity of `notice`. A notice that some contact cannot be reached is at most a
/// "warning". It is not urgent, because whoever reads it evidently still receives alerts.
pub(super) fn severity(notice: &Notice) -> Severity {
    match is_about_contact(notice) {
        true => notice.incident.severity.min(Severity::Warning),
        false => notice.incident.severity,
    }
}

fn is_about_contact(notice: &Notice) -> bool {
    matches!(notice.incident.subject, Subject::Contact(_))
}

/// Returns whether `notice` is about the nodes or services of this cluster.
pub(crate) fn is_about_cluster(notice: &Notice) -> bool {
    match notice.incident.subject {
        Subject::Node(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Failover
        | Subject::Quorum(_) => true,
        Subject::Check(..)
        | Subject::Contact(_)
        | Subject::Job(_)
        | Subject::Unwatched(..)
        | Subject::Uplink => false,
    }
}

/// Removes duplicate notices about the same period without a master (a "vacancy"). Duplicates arise
/// when the network splits, because each side opens its own incident for that period.
pub(super) fn without_repeated_vacancies<'a>(notices: &[&'a Notice]) -> Vec<&'a Notice> {
    // A `Quorum` incident reports a missing master. It has a title only if the whole cluster had no
    // master, which is called a vacancy. Without a title, it means that one node was cut off from
    // the master.
    let is_vacancy = |notice: &Notice| {
        let incident = &notice.incident;
        matches!(incident.subject, Subject::Quorum(_)) && incident.title.is_some()
    };

    // Two incidents overlap if each ended after the other began. An open incident has no end yet,
    // and is treated as not overlapping.
    let ended_after_start_of = |one: &Notice, other: &Notice| {
        one.incident.ended.is_some_and(|ended| ended > other.incident.since)
    };
    let overlap = |one: &Notice, other: &Notice| {
        ended_after_start_of(one, other) && ended_after_start_of(other, one)
    };

    let mut kept: Vec<&Notice> = Vec::new();
    for notice in notices {
        let is_repeated =
            is_vacancy(notice) && kept.iter().any(|it| is_vacancy(it) && overlap(it, notice));
        if !is_repeated {
            kept.push(notice);
        }
    }
    kept
}

/// Returns the color of `notice`. A recovery is amber rather than green if the check still has a
/// warning.
pub(super) fn color(notice: &Notice) -> MessageColor {
    let incident = &notice.incident;
    match notice.kind {
        NoticeKind::Acknowledged => MessageColor::Grey,
        NoticeKind::Up if incident.is_withdrawn => MessageColor::Grey,
        NoticeKind::Up if notice.state() == CheckState::Warning => MessageColor::Amber,
        NoticeKind::Up => MessageColor::Green,
        NoticeKind::Down | NoticeKind::StillDown => {
            match incident.is_warning || is_about_contact(notice) {
                true => MessageColor::Amber,
                false => MessageColor::Red,
            }
        }
    }
}

pub(super) fn urgency(notice: &Notice) -> Urgency {
    match (notice.kind, severity(notice)) {
        (NoticeKind::Acknowledged, _) | (_, Severity::Info) => Urgency::Quiet,
        (NoticeKind::Up, _) | (_, Severity::Warning) => Urgency::Normal,
        (NoticeKind::Down | NoticeKind::StillDown, Severity::Error | Severity::Critical) => {
            Urgency::Alarm
        }
    }
}

/// Returns a sentence that describes what happened, such as "shop is down". Names in it are cut to
/// `limit` bytes.
pub(super) fn sentence(notice: &Notice, now: WallTime, limit: usize) -> String {
    let name = shortened(name(notice), limit);
    let incident = &notice.incident;
    let lasted = duration(notice, now);
    let title = incident.title.as_ref().map(|it| one_line(it, limit.min(VALUE_BYTES_MAX)));
    let is_recovery = notice.kind == NoticeKind::Up;

    // The wording depends on what the incident is about. Most kinds use `general_sentence`.
    match &incident.subject {
        Subject::Failover => "the master has changed".into(),
        Subject::Quorum(node) if incident.is_withdrawn => {
            format!("{node} was removed after {lasted} without a master")
        }
        Subject::Quorum(node) => title.unwrap_or_else(|| match incident.ended {
            Some(_) => format!("{node} is connected again after {lasted}"),
            None => format!("{node} has no master"),
        }),
        Subject::Node(_) if is_recovery && incident.is_withdrawn => {
            format!("{name} was removed, or is no longer watched, after being down for {lasted}")
        }
        // When a node comes back, it may report that it was only disconnected and not down. That is
        // recorded in the incident's title, so use the title as the sentence.
        Subject::Node(_) if is_recovery && title.is_some() => title.unwrap_or_default(),
        Subject::Job(_) if notice.kind == NoticeKind::Down => format!("{name} did not succeed"),
        Subject::Service(service) if is_recovery && !incident.is_withdrawn => {
            format!("{} was down for {lasted}", shortened(service.to_string(), limit))
        }
        Subject::Uplink if is_recovery => {
            format!("the nodes reached no site and no contact for {lasted}")
        }
        Subject::Uplink => "the nodes reach no site and no contact".into(),
        Subject::Finding(_) => finding_sentence(notice, title, &lasted, limit),
        Subject::Check(..)
        | Subject::Contact(_)
        | Subject::Job(_)
        | Subject::Node(_)
        | Subject::Service(_)
        | Subject::Unwatched(..) => general_sentence(notice, &name, &lasted, limit),
    }
}

/// Returns the sentence for a finding, which is a problem that the cluster has found with itself.
/// `title` describes the problem, and `lasted` is the duration of the incident.
fn finding_sentence(notice: &Notice, title: Option<String>, lasted: &str, limit: usize) -> String {
    let incident = &notice.incident;
    let about = incident.subject.silence_name().filter(|it| !it.is_empty());
    let about = shortened(about.unwrap_or("the cluster").to_owned(), limit);
    let title = title.unwrap_or_else(|| format!("{about} has a problem"));

    match notice.kind {
        NoticeKind::Down => title,
        // The incident has gained a further cause, which `title` describes. Do not append `lasted`,
        // because that is the duration of the whole incident and not of the new cause.
        NoticeKind::StillDown if incident.causes.len() > 1 => title,
        NoticeKind::StillDown => format!("{title} (for {lasted})"),
        NoticeKind::Up if incident.is_withdrawn => {
            format!("{about} was stopped or removed after having a problem for {lasted}")
        }
        NoticeKind::Up => format!("the problem with {about} is over after {lasted}"),
        NoticeKind::Acknowledged => {
            let by = shortened(acknowledged_by(notice), limit);
            format!("the problem with {about} was acknowledged by {by}")
        }
    }
}

/// Returns the default sentence about an incident, for the kinds of incident that have no special
/// wording. `name` names what the incident is about, and `lasted` is its duration.
fn general_sentence(notice: &Notice, name: &str, lasted: &str, limit: usize) -> String {
    let incident = &notice.incident;

    let warning_suffix =
        if notice.state() == CheckState::Warning { ", but has a warning" } else { "" };
    match (notice.kind, incident.is_warning) {
        (NoticeKind::Acknowledged, _) => {
            format!("{name} was acknowledged by {}", shortened(acknowledged_by(notice), limit))
        }
        (NoticeKind::Up, true) if incident.is_withdrawn => {
            format!("{name} was paused or removed after having a warning for {lasted}")
        }
        (NoticeKind::Up, true) => format!("{name} is free of its warning after {lasted}"),
        (NoticeKind::Down, true) if incident.is_flapping => {
            format!("{name} has a warning that comes and goes")
        }
        (NoticeKind::Down, true) if incident.is_partial => {
            format!("{name} has a warning, and is down for some nodes")
        }
        (NoticeKind::Down, true) => format!("{name} has a warning"),
        (NoticeKind::StillDown, true) => format!("{name} still has a warning after {lasted}"),
        (NoticeKind::Up, false) if incident.is_withdrawn => {
            format!("{name} was paused or removed after being down for {lasted}")
        }
        (NoticeKind::Up, false) if incident.is_flapping => {
            format!("{name} has recovered and stopped flapping after {lasted}{warning_suffix}")
        }
        (NoticeKind::Up, false) => {
            format!("{name} has recovered after being down for {lasted}{warning_suffix}")
        }
        (NoticeKind::Down | NoticeKind::StillDown, false) if incident.is_flapping => {
            format!("{name} is flapping between up and down")
        }
        (NoticeKind::Down, false) => format!("{name} is down"),
        (NoticeKind::StillDown, false) => format!("{name} is still down after {lasted}"),
    }
}

/// Returns the name of the incident's subject, as one line for people.
pub(super) fn name(notice: &Notice) -> String {
    one_line(&notice.incident.subject.to_string(), VALUE_BYTES_MAX)
}

/// Returns the name of `subject` for programs that receive alerts. If the subject is a check on a
/// particular node, the node is left out.
pub(super) fn check_name(subject: &Subject) -> String {
    match subject {
        Subject::Check(name, _) => name.to_string(),
        Subject::Unwatched(name, _) => Subject::Unwatched(name.clone(), None).to_string(),
        Subject::Contact(_)
        | Subject::Node(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Job(_)
        | Subject::Failover
        | Subject::Uplink
        | Subject::Quorum(_) => subject.to_string(),
    }
}

/// Returns the cause of the incident, without the recommended next step.
pub(super) fn cause(notice: &Notice) -> String {
    one_line(&notice.incident.reason, VALUE_BYTES_MAX)
}

/// Returns the action that the incident recommends to the operator, or an empty string.
pub(super) fn next_step(notice: &Notice) -> String {
    one_line(notice.incident.next_step().unwrap_or_default(), VALUE_BYTES_MAX)
}

/// Returns the cause of the incident, followed by the recommended next step if there is one.
pub(super) fn reason(notice: &Notice) -> String {
    let limit =
        if notice.incident.next_step().is_some() { 2 * VALUE_BYTES_MAX } else { VALUE_BYTES_MAX };
    one_line(&notice.incident.explanation(), limit)
}

/// Returns who acknowledged the incident, or an empty string if it is not acknowledged.
pub(super) fn acknowledged_by(notice: &Notice) -> String {
    let acknowledged = notice.incident.acknowledged.as_ref();
    acknowledged.map(|(by, _)| one_line(by, VALUE_BYTES_MAX)).unwrap_or_default()
}

/// Returns the name to pass to `quorate ack`, if the incident is open and not yet acknowledged.
pub(super) fn name_to_acknowledge(notice: &Notice) -> Option<&str> {
    let incident = &notice.incident;
    let name = match &incident.subject {
        Subject::Contact(name) => Some(&**name),
        other @ (Subject::Check(..)
        | Subject::Unwatched(..)
        | Subject::Node(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Job(_)
        | Subject::Failover
        | Subject::Uplink
        | Subject::Quorum(_)) => other.silence_name(),
    };

    name.filter(|name| {
        !name.is_empty() && incident.ended.is_none() && incident.acknowledged.is_none()
    })
}

/// Returns the shell command that acknowledges the incidents of `name`.
pub(super) fn ack_command(name: &str) -> String {
    format!("quorate ack {}", shell_operand(name))
}

/// Formats `name` as the first operand of a shell command. Adds quotes if needed, and `--` if the
/// name looks like an option.
pub(crate) fn shell_operand(name: &str) -> String {
    let separator = if name.starts_with('-') { "-- " } else { "" };
    format!("{separator}{}", quorate_settings::shell_word(name))
}

/// Returns the numbers of passing and failing nodes when the incident began. For a recovery,
/// returns the numbers when it ended.
pub(super) fn counts(notice: &Notice) -> ReportCounts {
    if notice.kind == NoticeKind::Up { notice.incident.closing } else { notice.incident.opening }
}

/// Returns how long the incident lasted, or has lasted until `now`, as text.
pub(super) fn duration(notice: &Notice, now: WallTime) -> String {
    rounded(notice.incident.ended.unwrap_or(now).since(notice.incident.began()))
}

/// Formats `time` according to RFC 3339, in UTC.
pub(super) fn time(time: WallTime) -> String {
    clock::wall_text_of_seconds(time.min(WallTime::LAST_PRINTABLE).0)
}

/// Formats `span` with its two largest units, such as `3h 20m`.
pub(super) fn rounded(span: Duration) -> String {
    let seconds = span.as_secs();
    let (large, large_unit, small, small_unit) = match seconds {
        0..60 => (seconds, 's', 0, 's'),
        60..3600 => (seconds / 60, 'm', seconds % 60, 's'),
        3600..86_400 => (seconds / 3600, 'h', seconds / 60 % 60, 'm'),
        _ => (seconds / 86_400, 'd', seconds / 3600 % 24, 'h'),
    };

    match small {
        0 => format!("{large}{large_unit}"),
        _ => format!("{large}{large_unit} {small}{small_unit}"),
    }
}
