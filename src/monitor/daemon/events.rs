//! Creates the daemon events of monitoring. Most are derived from changes of the committed incident
//! record, so every node reports the same events.

use std::time::Duration;

use log::Level;
use quorate_alerting::message::{ContactMessage, NoticeOutcome, SendOutcome};
use quorate_alerting::record::{AddressFailure, ContactState, Incident, Record, Subject};
use quorate_settings::{duration, names};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_wire::codes::Code;

use crate::formats::NoticeState;

/// The maximum number of events of one kind for a single commit. The daemon keeps only its latest
/// events, so an outage of all checks would otherwise displace the events about elections.
const OF_ONE_KIND_MAX: usize = 10;

/// The event codes for one kind of incident.
#[derive(Clone, Copy, PartialEq)]
struct IncidentCodes {
    begin: Code,
    end: Code,
    /// The plural noun for what such incidents are about, such as `checks`.
    noun: &'static str,
}

const OF_CHECKS: IncidentCodes =
    IncidentCodes { begin: Code::CheckDown, end: Code::CheckUp, noun: "checks" };
const OF_WARNINGS: IncidentCodes =
    IncidentCodes { begin: Code::CheckWarning, end: Code::CheckWarningOver, noun: "checks" };
const OF_MONITORING: IncidentCodes =
    IncidentCodes { begin: Code::CheckUnwatched, end: Code::CheckWatched, noun: "probes" };
const OF_VOTERS: IncidentCodes =
    IncidentCodes { begin: Code::VoterDown, end: Code::VoterUp, noun: "voters" };

/// Returns the events that describe how the incident record changed from `old` to `new`.
pub(super) fn of_change(old: &Record, new: &Record) -> Vec<DaemonEvent> {
    let mut events = of_incidents(old, new);
    events.extend(of_silences(old, new));
    events.extend(of_isolated_nodes(old, new));

    for state in &new.contacts {
        let before = old.contacts.iter().find(|before| before.name == state.name);
        events.extend(of_contact(before.unwrap_or(&ContactState::default()), state));
    }
    events
}

/// Returns the events for the incidents that began, were acknowledged, or ended, in that order.
fn of_incidents(old: &Record, new: &Record) -> Vec<DaemonEvent> {
    let mut begun = Vec::new();
    let mut ended = Vec::new();
    let mut acknowledgements = Vec::new();
    for incident in new.incidents.iter().filter(|it| !it.is_dependent && codes_of(it).is_some()) {
        let before = old.incident(incident.number);
        if before.is_none() {
            begun.push(incident);
        }
        if incident.ended.is_some() && before.is_none_or(|before| before.ended.is_none()) {
            ended.push(incident);
        }
        if let Some((by, _)) = &incident.acknowledged
            && before.is_none_or(|before| before.acknowledged.is_none())
        {
            let state = if incident.is_warning { "has a warning" } else { "is down" };
            let message = format!("{by} has acknowledged that {} {state}", incident.subject);
            acknowledgements.push(DaemonEvent::new(Code::CheckAcknowledged, message));
        }
    }

    let mut beginnings = Vec::new();
    let mut endings = Vec::new();
    for kind in [OF_CHECKS, OF_WARNINGS, OF_MONITORING, OF_VOTERS] {
        let noun = kind.noun;
        let (bad, good) = match kind == OF_WARNINGS {
            true => ("have a warning", "no longer have a warning"),
            false => ("are down", "are up again"),
        };
        let is_of_kind = |incident: &&Incident| codes_of(incident) == Some(kind);
        let begun: Vec<_> = begun.iter().copied().filter(is_of_kind).collect();
        let ended: Vec<_> = ended.iter().copied().filter(is_of_kind).collect();

        beginnings.extend(
            sentences(&begun, beginning, &format!("{noun} {bad}"))
                .map(|it| DaemonEvent::new(kind.begin, it)),
        );
        endings.extend(
            sentences(&ended, ending, &format!("{noun} {good}"))
                .map(|it| DaemonEvent::new(kind.end, it)),
        );
    }
    [beginnings, acknowledgements, endings].concat()
}

/// Returns the events for the silences that were added.
fn of_silences(old: &Record, new: &Record) -> Vec<DaemonEvent> {
    let mut events = Vec::new();
    let silences: Vec<_> = new.silences.iter().filter(|it| !old.silences.contains(it)).collect();

    // Silencing a group adds one silence for each of its checks. Report these as a single event.
    for alike in silences.chunk_by(|a, b| (a.until, &a.by) == (b.until, &b.by)) {
        let what: Vec<_> =
            alike.iter().map(|it| it.check.as_deref().unwrap_or("all checks")).collect();
        let what = names::abridged(&what, what.len());
        let silence = alike[0];
        // Cap the end of the silence, because a date that is too far in the future cannot be
        // formatted. The cap is in milliseconds since 1970, and lies in the year 2554.
        let until = clock::wall_text_of_seconds(silence.until.0.min(u64::MAX / 1_000_000));
        let message = format!("{} has silenced {what} until {until}", silence.by);
        events.push(DaemonEvent::new(Code::CheckSilenced, message));
    }
    events
}

/// Returns the events for the nodes that became isolated, or ceased to be. An isolated node reaches
/// none of its targets.
fn of_isolated_nodes(old: &Record, new: &Record) -> Vec<DaemonEvent> {
    let mut events = Vec::new();
    for node in new.isolated.iter().filter(|node| !old.isolated.contains(node)) {
        let message = format!("{node} reaches none of its targets, although the other nodes do");
        events.push(DaemonEvent::new(Code::NodeIsolated, message));
    }
    for node in old.isolated.iter().filter(|node| !new.isolated.contains(node)) {
        events.push(DaemonEvent::new(
            Code::NodeIsolatedOver,
            format!("{node} is no longer isolated"),
        ));
    }
    events
}

/// Returns the event codes for `incident`. Returns `None` for subjects that produce their own
/// events elsewhere, such as contacts, services, jobs and elections.
fn codes_of(incident: &Incident) -> Option<IncidentCodes> {
    match incident.subject {
        Subject::Check(..) if incident.is_warning => Some(OF_WARNINGS),
        Subject::Check(..) => Some(OF_CHECKS),
        Subject::Unwatched(..) => Some(OF_MONITORING),
        Subject::Node(_) => Some(OF_VOTERS),
        Subject::Contact(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Job(_)
        | Subject::Failover
        | Subject::Uplink
        | Subject::Quorum(_) => None,
    }
}

/// Returns the events for a change in the delivery state of one contact.
fn of_contact(old: &ContactState, new: &ContactState) -> Vec<DaemonEvent> {
    let name = &new.name;
    let mut events = Vec::new();

    match (&old.failures, &new.failures) {
        (None, Some(failures)) => {
            let message = format!("a message did not reach {name}: {}", failures.reason);
            events.push(DaemonEvent::new(Code::DeliveryFailed, message));
        }
        (Some(_), None) => {
            let message = format!("{name} is reachable again");
            events.push(DaemonEvent::new(Code::DeliveryResumed, message));
        }
        (None, None) | (Some(_), Some(_)) => {}
    }

    // `addresses` lists the mail addresses that the server did not accept.
    let is_new =
        |it: &&AddressFailure| old.addresses.iter().all(|known| known.address != it.address);
    for entry in new.addresses.iter().filter(is_new) {
        let message =
            format!("a mail to {name} did not reach {}: {}", entry.address, entry.failures.reason);
        events.push(DaemonEvent::new(Code::DeliveryFailed, message));
    }

    if new.given_up > old.given_up {
        let count = new.given_up - old.given_up;
        let message = format!("notices for {name} were given up: {count}");
        events.push(DaemonEvent::new(Code::DeliveryGivenUp, message));
    }
    events
}

/// Returns one sentence for each incident, but at most `OF_ONE_KIND_MAX` sentences. If there are
/// more incidents, the last sentence counts the rest, as in "12 more checks are down". `summary`
/// supplies the closing words of that sentence.
fn sentences(
    incidents: &[&Incident],
    sentence: fn(&Incident) -> String,
    summary: &str,
) -> impl Iterator<Item = String> {
    let is_too_many = incidents.len() > OF_ONE_KIND_MAX;
    let shown = if is_too_many { OF_ONE_KIND_MAX - 1 } else { incidents.len() };
    let remaining = incidents.len() - shown;
    let rest = is_too_many.then(|| format!("{remaining} more {summary}: see `quorate incidents`"));
    incidents.iter().take(shown).map(move |incident| sentence(incident)).chain(rest)
}

/// Returns the sentence that reports the start of `incident`.
fn beginning(incident: &Incident) -> String {
    let Incident { subject, reason, seen_by, .. } = incident;
    let state = match (incident.is_warning, incident.is_flapping) {
        (true, true) => "has a flapping warning",
        (true, false) => "has a warning",
        (false, true) => "is flapping",
        (false, false) => "is down",
    };
    let by = if seen_by.is_empty() { "" } else { ", seen by " };
    format!("{subject} {state}{by}{}: {reason}", seen_by.join(", "))
}

/// Returns the sentence that reports the end of `incident`.
fn ending(incident: &Incident) -> String {
    let seconds = incident.ended.unwrap_or(incident.began()).since(incident.began()).as_secs();
    let state = if incident.is_withdrawn {
        "is no longer checked"
    } else if incident.is_flapping {
        "has stopped flapping"
    } else if incident.is_warning {
        "no longer has a warning"
    } else {
        "is up again"
    };
    let span = duration::show(Duration::from_secs(seconds.max(1)));
    format!("{} {state} after {span}", incident.subject)
}

/// Logs the outcome of a delivery attempt. A failure is only logged here. It becomes an event once
/// all voters have failed to deliver the message.
pub(super) fn log_delivery(message: &ContactMessage, outcome: &SendOutcome) {
    let all = message.notices.iter().enumerate();
    let mut delivered = all.filter(|(index, _)| *outcome.of(*index) == NoticeOutcome::Delivered);
    if let Some((_, first)) = delivered.next() {
        let subject = &first.incident.subject;
        let state = if first.incident.is_warning {
            NoticeState::from(first.kind).word_for_warning()
        } else {
            first.kind.word()
        };
        let more = match delivered.count() {
            0 => String::new(),
            count => format!(", and {count} more"),
        };
        log::info!("sent to {}: {subject} {state}{more}", message.contact);
    }

    if let Some(failure) = outcome.failure() {
        repeated(Level::Info, format!("not sent to {}: {}", message.contact, failure.reason));
    }
}

/// Returns the event for an alert that this node has sent to `contact` because no master can
/// (M10).
pub(super) fn quorum_reported(contact: &str) -> DaemonEvent {
    DaemonEvent::new(
        Code::QuorumReported,
        format!("notified {contact} that no master sends alerts"),
    )
}

/// Returns the event for a probe that could not run (M6).
pub(super) fn unusable_probe(check: &str, reason: &str) -> DaemonEvent {
    DaemonEvent::new(Code::ProbeUnusable, format!("this node cannot probe {check}: {reason}"))
}

/// Returns the event for a failure of monitoring itself.
pub(super) fn failure(message: String) -> DaemonEvent {
    DaemonEvent::new(Code::MonitoringFailed, message)
}
