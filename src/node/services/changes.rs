//! Describes the changes of the wanted definitions as events, so that the history of every node
//! shows when a service was changed, and on which node.

use quorate_config::settings::main_service::COMMAND_LINE;
use quorate_config::wire::codes::Code;
use quorate_config::wire::services::{ServiceRecord, WantedDigests};

use crate::events::DaemonEvent;

/// Returns an event for each service whose wanted definition in `record` is not the `known` one.
pub(super) fn events(known: &WantedDigests, record: &ServiceRecord) -> Vec<DaemonEvent> {
    let mut events = Vec::new();
    for (name, wanted) in &record.wanted {
        let place = wanted.changed_on.as_ref().map(|it| format!(" on {it}")).unwrap_or_default();
        let change = match (known.get(name).and_then(Option::as_ref), &wanted.digest) {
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
