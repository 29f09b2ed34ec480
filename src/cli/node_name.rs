//! Names of nodes that were typed in another case than cluster.yaml has them.

use quorate_config::settings::cluster;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::suggest::meant;
use quorate_protocol::types::NodeId;
use quorate_system::failure::Exit;

use crate::client::committed;
use crate::terminal::console::Outcome;

/// Runs `command` for the node `typed`. If that is refused, and the name differs only in case from
/// that of a member, runs it for this member.
pub(crate) fn in_any_case(
    socket: &ResolvedPath,
    typed: &NodeId,
    mut command: impl FnMut(&NodeId) -> Outcome,
) -> Outcome {
    command(typed).or_else(|failure| {
        let is_refused = matches!(failure.exit, Exit::No | Exit::BadData);
        let member = is_refused.then(|| in_other_case(socket, typed)).flatten();
        member.map_or(Err(failure), |member| command(&member))
    })
}

/// The only member whose name differs from `typed` just in case, if the daemon answers.
pub(crate) fn in_other_case(socket: &ResolvedPath, typed: &NodeId) -> Option<NodeId> {
    let config = cluster::parse_agreed(&committed(socket).ok()?.body, "cluster.yaml").ok()?;
    let known: Vec<&str> = config.members.all().map(|member| member.id.as_str()).collect();
    NodeId::new(meant(typed.as_str(), &known)).filter(|member| member != typed)
}
