//! The events of monitoring. Every node derives the same ones from the records that it commits.

use std::time::Duration;

use log::Level;
use quorate_alerting::message::{ContactMessage, NoticeOutcome, SendOutcome};
use quorate_alerting::record::{AddressFailure, ContactState, Incident, Record, Subject};
use quorate_config::settings::{duration, names};
use quorate_config::wire::codes::Code;
use quorate_node::events::DaemonEvent;
use quorate_node::events::logger::repeated;
use quorate_system::clock;

use crate::formats::NoticeState;

/// Most events of one kind for one commit. An outage of everything must not push the elections out
/// of the history.
const OF_ONE_KIND_MAX: usize = 10;

/// The codes for the beginning and the end of an incident, and a noun for its subjects.
type IncidentCodes = (Code, Code, &'static str);
const OF_CHECKS: IncidentCodes = (Code::CheckDown, Code::CheckUp, "checks");
const OF_WARNINGS: IncidentCodes = (Code::CheckWarning, Code::CheckWarningOver, "checks");
const OF_MONITORING: IncidentCodes = (Code::CheckUnwatched, Code::CheckWatched, "probes");
const OF_VOTERS: IncidentCodes = (Code::VoterDown, Code::VoterUp, "voters");

/// What has happened between two records.
pub(super) fn of_change(old: &Record, new: &Record) -> Vec<DaemonEvent> {
    let mut begun = Vec::new();
    let mut ended = Vec::new();
    let mut events = Vec::new();
    for incident in new.incidents.iter().filter(|it| codes_of(it).is_some()) {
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
            events.push(DaemonEvent::new(Code::CheckAcknowledged, message));
        }
    }
    let mut first = Vec::new();
    let mut last = Vec::new();
    for kind @ &(down, up, noun) in [&OF_CHECKS, &OF_WARNINGS, &OF_MONITORING, &OF_VOTERS] {
        let [bad, good] = match *kind == OF_WARNINGS {
            true => ["have a warning", "no longer have a warning"],
            false => ["are down", "are up again"],
        };
        let [begun, ended] = [&begun, &ended].map(|all| {
            all.iter().copied().filter(|it| codes_of(it) == Some(*kind)).collect::<Vec<_>>()
        });
        first.extend(
            sentences(&begun, beginning, &format!("{noun} {bad}"))
                .map(|it| DaemonEvent::new(down, it)),
        );
        last.extend(
            sentences(&ended, ending, &format!("{noun} {good}")).map(|it| DaemonEvent::new(up, it)),
        );
    }
    let mut events = [first, events, last].concat();
    let silences: Vec<_> = new.silences.iter().filter(|it| !old.silences.contains(it)).collect();
    // The silences of a group are one event.
    for alike in silences.chunk_by(|a, b| (a.until, &a.by) == (b.until, &b.by)) {
        let what: Vec<_> =
            alike.iter().map(|it| it.check.as_deref().unwrap_or("all checks")).collect();
        let what = names::abridged(&what, what.len());
        let silence = alike[0];
        let until = clock::wall_text_of_seconds(silence.until.0.min(u64::MAX / 1_000_000));
        let message = format!("{} has silenced {what} until {until}", silence.by);
        events.push(DaemonEvent::new(Code::CheckSilenced, message));
    }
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
    for state in &new.contacts {
        let before = old.contacts.iter().find(|before| before.name == state.name);
        events.extend(of_contact(before.unwrap_or(&ContactState::default()), state));
    }
    events
}

/// None where delivery, services, jobs or the election have events of their own.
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
        | Subject::Quorum(_) => None,
    }
}

fn of_contact(old: &ContactState, new: &ContactState) -> Vec<DaemonEvent> {
    let name = &new.name;
    let change = match (&old.failures, &new.failures) {
        (None, Some(failures)) => {
            let message = format!("a message did not reach {name}: {}", failures.reason);
            Some(DaemonEvent::new(Code::DeliveryFailed, message))
        }
        (Some(_), None) => {
            Some(DaemonEvent::new(Code::DeliveryResumed, format!("{name} is reachable again")))
        }
        (None, None) | (Some(_), Some(_)) => None,
    };
    let given_up = new.given_up.checked_sub(old.given_up).filter(|count| *count > 0).map(|count| {
        DaemonEvent::new(
            Code::DeliveryGivenUp,
            format!("notices for {name} were given up: {count}"),
        )
    });
    let is_new =
        |it: &&AddressFailure| old.addresses.iter().all(|known| known.address != it.address);
    let refused = new.addresses.iter().filter(is_new).map(|it| {
        let message =
            format!("a mail to {name} did not reach {}: {}", it.address, it.failures.reason);
        DaemonEvent::new(Code::DeliveryFailed, message)
    });
    change.into_iter().chain(refused).chain(given_up).collect()
}

/// A sentence for each of the first incidents, and one for the rest.
fn sentences(
    incidents: &[&Incident],
    sentence: fn(&Incident) -> String,
    verb: &str,
) -> impl Iterator<Item = String> {
    let shown = if incidents.len() > OF_ONE_KIND_MAX { OF_ONE_KIND_MAX - 1 } else { usize::MAX };
    let rest = incidents.len().checked_sub(shown);
    let rest = rest.map(|count| format!("{count} more {verb}: see `quorate incidents`"));
    incidents.iter().take(shown).map(move |incident| sentence(incident)).chain(rest)
}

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

fn ending(incident: &Incident) -> String {
    let seconds = incident.ended.unwrap_or(incident.began()).since(incident.began()).as_secs();
    let over = if incident.is_warning { "no longer has a warning" } else { "is up again" };
    let over = if incident.is_flapping { "has stopped flapping" } else { over };
    let state = if incident.is_withdrawn { "is no longer checked" } else { over };
    let span = duration::show(Duration::from_secs(seconds.max(1)));
    format!("{} {state} after {span}", incident.subject)
}

/// Logs the outcome of an attempt. A failure becomes an event once all voters have failed.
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
        let more = Some(delivered.count()).filter(|count| *count > 0);
        let more = more.map(|count| format!(", and {count} more"));
        log::info!("sent to {}: {subject} {state}{}", message.contact, more.unwrap_or_default());
    }
    if let Some(failure) = outcome.failure() {
        repeated(Level::Info, format!("not sent to {}: {}", message.contact, failure.reason));
    }
}

/// This node has no master, and has told `contact` so (M10).
pub(super) fn quorum_reported(contact: &str) -> DaemonEvent {
    DaemonEvent::new(
        Code::QuorumReported,
        format!("notified {contact} that this node has no master"),
    )
}

/// A probe could not run (M6).
pub(super) fn unusable_probe(check: &str, reason: &str) -> DaemonEvent {
    DaemonEvent::new(Code::ProbeUnusable, format!("this node cannot probe {check}: {reason}"))
}

/// Monitoring itself does not work.
pub(super) fn failure(message: String) -> DaemonEvent {
    DaemonEvent::new(Code::MonitoringFailed, message)
}
