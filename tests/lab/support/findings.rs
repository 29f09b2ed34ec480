//! Waits for the verdict of `quorate status`.

use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::Finding;

use crate::support::node::Node;
use crate::support::polling::eventually;

fn status(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

pub(crate) fn await_all_is_well(node: &Node) {
    eventually(&format!("{} says that all is well", node.name), || {
        (status(node)?.summary?.level.as_str() == "good").then_some(())
    });
}

/// Waits until the finding `id` is the only cause that needs action.
pub(crate) fn await_cause(node: &Node, id: &str) -> Finding {
    eventually(&format!("the only cause on {} is {id}", node.name), || {
        let findings = status(node)?.findings.into_iter();
        let mut causes = findings.filter(|it| it.cause.is_none() && it.needs_action());
        causes.next().filter(|it| it.id == id && causes.next().is_none())
    })
}
