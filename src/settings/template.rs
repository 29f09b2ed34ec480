//! Templates for a new cluster.yaml, and for the line of a node in it.

use std::fmt::Write as _;

use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::ClusterId;

use super::cluster::PRIORITY_DEFAULT;
use super::names;

/// Returns the start of a new cluster.yaml, up to and including `nodes:`. The caller appends a
/// [`node_line`] for each node. `name` must follow the rules for node names.
pub fn template(name: &str, id: ClusterId) -> String {
    format!(
        "# The configuration of this cluster. All nodes start with identical copies.
# Check it with: quorate config check
cluster: \"{name}\"
id: \"{id}\"
generation: 1

# How fast a failed master is replaced: a preset, or single times. These are the defaults.
# timing: default     # or lan (100ms/600ms/150ms), wan (1s/8s/2s), auto
# timing: {{heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%}}

# Which node should be master if several can: the lowest id, once it has been up for `failback`.
# Other policies: priority, seniority, freshest, sticky; see cluster-reference.md.
# election: {{policy: lowest-id, failback: 2m}}     # never: keeps the current master

# One line for each node, as printed by `quorate init` on that machine.
nodes:
"
    )
}

/// Formats the entry of `member` for the `nodes:` list, as one line without a line ending.
pub fn node_line(member: &Member) -> String {
    let Member { id, address, role, priority, pin, storage, .. } = member;
    let mut line = format!("  - {{id: \"{id}\", address: \"{address}\"");
    if *role != MemberRole::Voter {
        write!(line, ", role: {}", names::of_role(*role)).expect("writing to a String succeeds");
    }
    if *priority != PRIORITY_DEFAULT {
        write!(line, ", priority: {priority}").expect("writing to a String succeeds");
    }
    write!(line, ", key: \"SHA256:{pin}\", storage: \"{storage}\"}}")
        .expect("writing to a String succeeds");
    line
}
