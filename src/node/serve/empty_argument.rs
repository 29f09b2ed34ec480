//! Refuses an empty argument of `quorate serve`, as in `serve -- $WORKER` or `address=$VIP` with an
//! unset variable (R302). A deploy would otherwise end the program or its address.
//!
//! A node that never becomes master ignores its program, so it may have the line of the others.

use quorate_protocol::durable::Document;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_system::failure::{Exit, Failure};

use super::ServeOptions;

/// Fails if the command line has an empty argument.
pub(super) fn refuse(options: &ServeOptions) -> Result<(), Failure> {
    let (problem, omission) = match &options.main {
        Some(main) if !main.empty_arguments.is_empty() => {
            let arguments = main.empty_arguments.join(" ");
            (format!("a value is missing in `{arguments}`"), "that key or list item")
        }
        None if options.has_empty_program => ("nothing follows `--`".to_owned(), "the `--`"),
        Some(_) | None => return Ok(()),
    };
    Err(Failure::new(Exit::Usage, format!("{problem}: set the variable, or leave out {omission}")))
}

/// Like `refuse`, but only if `document` makes `node` a voter, now or once it has caught up.
pub(super) fn refuse_on_voter(
    options: &ServeOptions,
    node: &NodeId,
    document: &Document,
) -> Result<(), Failure> {
    let newcomers = &ClusterDocument::of(document).pending.newcomers;
    let wanted = newcomers.iter().find(|it| it.id == *node).map(|it| it.becomes);
    let role = wanted.or(document.config.members.find(node).map(|member| member.role));
    if role == Some(MemberRole::Voter) { refuse(options) } else { Ok(()) }
}
