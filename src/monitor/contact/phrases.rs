//! What is said about one notice, whatever the contact: its verb, sentence, color and urgency.

use std::time::Duration;

use quorate_alerting::config::Severity;
use quorate_alerting::message::Notice;
use quorate_alerting::record::{CheckState, NoticeKind, ReportCounts, Subject};
use quorate_protocol::text::{one_line, shortened};
use quorate_protocol::time::WallTime;
use quorate_system::clock;

use crate::settings::providers::{MessageColor, Urgency};
use crate::settings::template_variable::VERBS;

pub(super) const VALUE_BYTES_MAX: usize = 400;

pub(super) fn verb(notice: &Notice) -> &'static str {
    verb_as(notice, notice.incident.is_warning)
}

/// The verb for a program that may depend on it: a warning is down, as in its `state`.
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

/// A failing contact is only a warning: this one works, and gets its own outages.
pub(super) fn severity(notice: &Notice) -> Severity {
    match is_about_contact(notice) {
        true => notice.incident.severity.min(Severity::Warning),
        false => notice.incident.severity,
    }
}

fn is_about_contact(notice: &Notice) -> bool {
    matches!(notice.incident.subject, Subject::Contact(_))
}

/// Whether it is about the nodes or services of this cluster.
pub(crate) fn is_about_cluster(notice: &Notice) -> bool {
    match notice.incident.subject {
        Subject::Node(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Failover
        | Subject::Quorum(_) => true,
        Subject::Check(..) | Subject::Contact(_) | Subject::Job(_) | Subject::Unwatched(..) => {
            false
        }
    }
}

/// `notices` with one for each time without a master. Each side of a split has its own incident.
pub(super) fn without_repeated_vacancies<'a>(notices: &[&'a Notice]) -> Vec<&'a Notice> {
    let is_vacancy = |it: &Notice| {
        let incident = &it.incident;
        matches!(incident.subject, Subject::Quorum(_)) && incident.title.is_some()
    };
    let overlap = |one: &Notice, other: &Notice| {
        one.incident.ended > Some(other.incident.since)
            && other.incident.ended > Some(one.incident.since)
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

/// Green only if nothing is left: an outage may end in a warning.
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

/// What happened, with names of at most `limit` bytes.
pub(super) fn sentence(notice: &Notice, now: WallTime, limit: usize) -> String {
    let name = shortened(name(notice), limit);
    let incident = &notice.incident;
    let lasted = duration(notice, now);
    let title = incident.title.as_ref().map(|it| one_line(it, limit.min(VALUE_BYTES_MAX)));
    match &incident.subject {
        Subject::Failover => return "the master has changed".into(),
        Subject::Quorum(node) if incident.is_withdrawn => {
            return format!("{node} was removed after {lasted} without a master");
        }
        Subject::Quorum(node) => {
            return title.unwrap_or_else(|| match incident.ended {
                Some(_) => format!("{node} is connected again after {lasted}"),
                None => format!("{node} has no master"),
            });
        }
        Subject::Node(_) if notice.kind == NoticeKind::Up && incident.is_withdrawn => {
            return format!(
                "{name} was removed, or is no longer watched, after being down for {lasted}"
            );
        }
        // The incident has a title if the node has reported a cut from its own side.
        Subject::Node(_) if notice.kind == NoticeKind::Up && title.is_some() => {
            return title.unwrap_or_default();
        }
        Subject::Job(_) if notice.kind == NoticeKind::Down => {
            return format!("{name} did not succeed");
        }
        Subject::Service(service) if notice.kind == NoticeKind::Up && !incident.is_withdrawn => {
            return format!("{} was down for {lasted}", shortened(service.to_string(), limit));
        }
        Subject::Finding(_) => {
            let about = incident.subject.silence_name().filter(|it| !it.is_empty());
            let about = shortened(about.unwrap_or("the cluster").to_owned(), limit);
            let title = title.unwrap_or_else(|| format!("{about} has a problem"));
            return match notice.kind {
                NoticeKind::Down => title,
                // The title is that of a later cause.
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
            };
        }
        Subject::Check(..)
        | Subject::Contact(_)
        | Subject::Job(_)
        | Subject::Node(_)
        | Subject::Service(_)
        | Subject::Unwatched(..) => {}
    }
    let rest = if notice.state() == CheckState::Warning { ", but has a warning" } else { "" };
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
        (NoticeKind::Down, true) => format!("{name} has a warning"),
        (NoticeKind::StillDown, true) => format!("{name} still has a warning after {lasted}"),
        (NoticeKind::Up, false) if incident.is_withdrawn => {
            format!("{name} was paused or removed after being down for {lasted}")
        }
        (NoticeKind::Up, false) if incident.is_flapping => {
            format!("{name} has recovered and stopped flapping after {lasted}{rest}")
        }
        (NoticeKind::Up, false) => {
            format!("{name} has recovered after being down for {lasted}{rest}")
        }
        (NoticeKind::Down | NoticeKind::StillDown, false) if incident.is_flapping => {
            format!("{name} is flapping between up and down")
        }
        (NoticeKind::Down, false) => format!("{name} is down"),
        (NoticeKind::StillDown, false) => format!("{name} is still down after {lasted}"),
    }
}

pub(super) fn name(notice: &Notice) -> String {
    one_line(&notice.incident.subject.to_string(), VALUE_BYTES_MAX)
}

/// The name of the check without its node, for programs.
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
        | Subject::Quorum(_) => subject.to_string(),
    }
}

pub(super) fn cause(notice: &Notice) -> String {
    one_line(&notice.incident.reason, VALUE_BYTES_MAX)
}

/// Empty if there is none.
pub(super) fn next_step(notice: &Notice) -> String {
    one_line(notice.incident.next_step().unwrap_or_default(), VALUE_BYTES_MAX)
}

/// Its cause and its next step.
pub(super) fn reason(notice: &Notice) -> String {
    let limit =
        if notice.incident.next_step().is_some() { 2 * VALUE_BYTES_MAX } else { VALUE_BYTES_MAX };
    one_line(&notice.incident.explanation(), limit)
}

/// Empty if nobody has.
pub(super) fn acknowledged_by(notice: &Notice) -> String {
    let acknowledged = notice.incident.acknowledged.as_ref();
    acknowledged.map(|(by, _)| one_line(by, VALUE_BYTES_MAX)).unwrap_or_default()
}

/// The name by which `quorate ack` knows its incident, if that waits for it.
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
        | Subject::Quorum(_)) => other.silence_name(),
    };
    name.filter(|name| {
        !name.is_empty() && incident.ended.is_none() && incident.acknowledged.is_none()
    })
}

/// `quorate ack` for `name`, as a shell takes it.
pub(super) fn ack_command(name: &str) -> String {
    format!("quorate ack {}", shell_operand(name))
}

/// `name` as the first operand of a command in a shell.
pub(crate) fn shell_operand(name: &str) -> String {
    let separator = if name.starts_with('-') { "-- " } else { "" };
    match name.chars().all(|c| c.is_alphanumeric() || "._-/:".contains(c)) {
        true => format!("{separator}{name}"),
        false => format!("{separator}'{}'", name.replace('\'', "'\\''")),
    }
}

/// The reports that began its incident, or for a recovery those that ended it.
pub(super) fn counts(notice: &Notice) -> ReportCounts {
    if notice.kind == NoticeKind::Up { notice.incident.closing } else { notice.incident.opening }
}

pub(super) fn duration(notice: &Notice, now: WallTime) -> String {
    rounded(notice.incident.ended.unwrap_or(now).since(notice.incident.began()))
}

/// RFC 3339, in UTC.
pub(super) fn time(time: WallTime) -> String {
    clock::wall_text_of_seconds(time.min(WallTime::LAST_PRINTABLE).0)
}

/// `span` in its two largest units.
pub(super) fn rounded(span: Duration) -> String {
    let seconds = span.as_secs();
    let (large, small, units) = match seconds {
        0..60 => (seconds, 0, ['s', 's']),
        60..3600 => (seconds / 60, seconds % 60, ['m', 's']),
        3600..86_400 => (seconds / 3600, seconds / 60 % 60, ['h', 'm']),
        _ => (seconds / 86_400, seconds / 3600 % 24, ['d', 'h']),
    };
    match small {
        0 => format!("{large}{}", units[0]),
        _ => format!("{large}{} {small}{}", units[0], units[1]),
    }
}
