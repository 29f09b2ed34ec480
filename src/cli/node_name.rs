//! Case-insensitive matching of node names from the command line against those in cluster.yaml.

use quorate_protocol::membership::Membership;
use quorate_protocol::types::NodeId;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::suggest::meant;
use quorate_system::failure::Exit;

use crate::edit::current::CurrentDocument;
use crate::terminal::console::Outcome;

/// Runs `command` for the node name `typed`. If the command is rejected and `typed` differs only in
/// case from a member's name, runs it again with that member's name.
pub(crate) fn in_any_case(
    socket: &ResolvedPath,
    typed: &NodeId,
    mut command: impl FnMut(&NodeId) -> Outcome,
) -> Outcome {
    command(typed).or_else(|failure| {
        let is_refused = matches!(failure.exit, Exit::No | Exit::BadData);
        if is_refused && let Some(member) = current_member_in_other_case(socket, typed) {
            return command(&member);
        }
        Err(failure)
    })
}

/// Like [`in_other_case`], with the members that the daemon has. Returns `None` if it does not answer.
pub(crate) fn current_member_in_other_case(
    socket: &ResolvedPath,
    typed: &NodeId,
) -> Option<NodeId> {
    in_other_case(&CurrentDocument::of(socket).ok()?.document.config.members, typed)
}

/// Returns the member whose name differs from `typed` only in case. Returns `None` if there is no
/// such member, or if there are several.
pub(crate) fn in_other_case(members: &Membership, typed: &NodeId) -> Option<NodeId> {
    let names: Vec<&str> = members.all().map(|member| member.id.as_str()).collect();
    // `meant` returns the only name that matches `typed` apart from case. If there is none, it
    // returns `typed` itself, which the filter turns into `None`.
    NodeId::new(meant(typed.as_str(), &names)).filter(|member| member != typed)
}
