//! Helpers that wait for a certain verdict from `quorate status`.

use quorate_wire::control::StatusReport;
use quorate_wire::findings::Finding;

use crate::support::node::Node;
use crate::support::polling::eventually;

fn status(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

pub(crate) fn await_all_is_well(node: &Node) {
    eventually(&format!("{} reports that all is well", node.name), || {
        (status(node)?.summary?.level.as_str() == "good").then_some(())
    });
}

/// Waits until the finding `id` is the only root cause that needs action on `node`, and returns the
/// finding. A root cause is a finding that is not a consequence of another finding.
pub(crate) fn await_cause(node: &Node, id: &str) -> Finding {
    eventually(&format!("the only cause on {} is {id}", node.name), || {
        let findings = status(node)?.findings.into_iter();
        let mut causes =
            findings.filter(|finding| finding.cause.is_none() && finding.needs_action());
        let first = causes.next()?;
        (first.id == id && causes.next().is_none()).then_some(first)
    })
}
