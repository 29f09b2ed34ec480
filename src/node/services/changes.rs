//! Describes the changes of the service record as events, so that the history of every node shows
//! when a service was changed or interrupted, and on which node.

use quorate_settings::main_service::COMMAND_LINE;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_wire::codes::Code;
use quorate_wire::services::{LocalService, ServiceRecord, ServiceState};

/// Returns the events for the change from the record `old` to `new`, as seen on the node `me`.
pub(super) fn events(old: &ServiceRecord, new: &ServiceRecord, me: &str) -> Vec<DaemonEvent> {
    let mut events = changed_definitions(old, new);

    // Skip this node, which has its own events about its services. Also skip a node that was not
    // master before, because the change of master has its own event.
    for (node, now) in new.nodes.iter().filter(|(node, _)| *node != me) {
        let Some(before) = old.nodes.get(node).filter(|it| it.term != 0) else { continue };
        for (name, service) in &now.services {
            let Some(was) = before.services.get(name) else { continue };
            let is_same_term = before.term == now.term;
            if is_same_term && let Some(why) = new_failure(was, service) {
                let message = format!("service {name} has failed on {node}: {why}");
                events.push(DaemonEvent::new(Code::ServiceFailed, message));
            }
            if let Some(what) = interruption(was, service, is_same_term) {
                let message = format!("service {name} {what} on {node}");
                events.push(DaemonEvent::new(Code::ServiceInterrupted, message));
            }
        }
    }
    events
}

/// Returns why a service has failed between two reports of a master. After a quick restart, only
/// `restart_cause` shows that.
fn new_failure<'a>(old: &LocalService, new: &'a LocalService) -> Option<&'a str> {
    match (old.state, new.state) {
        (ServiceState::Failed, _) => None,
        (_, ServiceState::Failed) => new.failure.as_deref(),
        (ServiceState::Running, _) if old.since_ms != new.since_ms => new.restart_cause.as_deref(),
        _ => None,
    }
}

/// Describes what has happened to a service between two reports of a master.
fn interruption(
    old: &LocalService,
    new: &LocalService,
    is_same_term: bool,
) -> Option<&'static str> {
    use ServiceState::{Failed, Running, Starting, Stopped, Stopping};

    match (old.state, new.state) {
        (Running, Stopping) => Some("is stopping"),
        _ if !is_same_term || old.since_ms == new.since_ms => None,
        (Running | Stopping | Failed | Starting, Stopped) => Some("was stopped"),
        (Running | Stopping | Failed, Starting | Running) => Some("was restarted"),
        (Stopped, Starting | Running) => Some("was started"),
        _ => None,
    }
}

/// Returns an event for each service whose wanted definition in `record` differs from that in `old`.
fn changed_definitions(old: &ServiceRecord, record: &ServiceRecord) -> Vec<DaemonEvent> {
    let mut events = Vec::new();
    for (name, wanted) in &record.wanted {
        let place = wanted.changed_on.as_ref().map(|it| format!(" on {it}")).unwrap_or_default();
        let known = old.wanted.get(name).and_then(|it| it.digest.as_ref());
        let change = match (known, &wanted.digest) {
            (None, Some(new)) if new == COMMAND_LINE => {
                format!("added{place}, by the command line")
            }
            (None, Some(new)) => format!("added{place}, with the definition {new}"),
            (Some(old), Some(new)) if old != new => {
                format!("changed{place}, from the definition {old} to {new}")
            }
            (Some(_), None) => format!("removed{place}"),
            (Some(_), Some(_)) | (None, None) => continue,
        };
        events.push(DaemonEvent::new(Code::ServiceChanged, format!("service {name} was {change}")));
    }
    events
}
