//! Ensures that a term, which serves as a fencing token, is never used twice.
//!
//! For example, a mistaken recovery creates a new cluster with high terms, and that cluster is
//! later abandoned. When one of its machines returns to the original cluster, the machine writes
//! the highest term that it has used into cluster.yaml. The current master then starts a new
//! election with a still higher term.

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::Durable;
use quorate_protocol::types::{ClusterId, Term};
use quorate_settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};
use quorate_wire::state_metadata::StateMetadata;

use crate::recovery::old_states;

/// Returns the highest term in the old state files that were set aside in `directory`. Returns
/// `None` if the node's new state, `first`, has already reached that term.
///
/// Only old states of the same cluster count. They are recognized by the cluster's name, because a
/// recovery changes the cluster id.
pub(crate) fn in_old_states(directory: &StateDir, first: &Durable) -> Option<Term> {
    let config = &first.accepted.config;
    let highest = highest_under(&config.name, config.cluster, &old_states(directory));
    highest.filter(|term| *term > first.highest_term())
}

/// Returns the term that the next master of `cluster` must exceed. This is the highest term in
/// `states`, the old state files of this machine. Only states whose cluster is called `name` count.
///
/// If a state comes from `cluster` itself, 1 is subtracted from its term. The current master may
/// still be serving that very term, and should not be forced into a new election.
pub fn highest_under(
    name: &str,
    cluster: ClusterId,
    states: &[(Durable, StateMetadata)],
) -> Option<Term> {
    let same_name = states.iter().filter(|(state, _)| &*state.accepted.config.name == name);
    let used = |(state, marks): &(Durable, StateMetadata)| {
        let is_same_cluster = state.identity.cluster == cluster;
        let Term(term) = state.highest_term();
        let highest = Term(if is_same_cluster { term.saturating_sub(1) } else { term });
        // The state's metadata may record a higher term, which this machine used in an even earlier
        // cluster.
        highest.max(marks.used_term.unwrap_or_default())
    };
    same_name.map(used).max()
}

/// Returns the cluster.yaml text `body` with the key `term` set. If the key is new, it is inserted
/// above `nodes:`. The list of nodes thus stays at the end of the file, where people append to it.
///
/// # Errors
/// Returns an error if the text cannot be edited automatically.
pub fn naming(body: &str, term: Term) -> Result<String, YamlEditError> {
    const NODES: &str = "\nnodes:";
    let is_there = body.lines().any(|line| line.starts_with("term:"));
    if is_there || !body.contains(NODES) {
        return yaml_edit::write(body, &[YamlEdit::at(&["term"], Some(YamlValue::Whole(term.0)))]);
    }
    Ok(body.replacen(NODES, &format!("\nterm: {term}{NODES}"), 1))
}
