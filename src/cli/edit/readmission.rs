//! Prevents a new cluster.yaml from restoring revoked credentials, unless `--readmit` is given.

use quorate_client::client;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::credentials::{Credentials, Readmission, describe, edits_to_keep_revoked};
use quorate_settings::edited::EditedDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_system::failure::{Exit, Failure};

use crate::edit::current::CurrentDocument;
use crate::terminal::console::Console;

/// Removes from `text` the revoked credentials that it would restore, and warns about them.
/// `present` is the committed cluster.yaml. Used by `quorate apply`.
pub(crate) fn without_revoked(
    socket: &ResolvedPath,
    present: &CurrentDocument,
    text: EditedDocument,
    console: &mut Console<'_>,
) -> Result<EditedDocument, Failure> {
    let found = find(socket, present, &text.document)?;
    if found.is_empty() {
        return Ok(text);
    }

    // Remove the revoked credentials from the text, so that they stay revoked. If that is not
    // possible, reject the whole text.
    let kept = text.amended(&edits_to_keep_revoked(&found)).map_err(|why| {
        let refusal = refusal(&found);
        Failure::new(refusal.exit, format!("{}\n({why})", refusal.message))
    })?;
    console.note(&format!(
        "warning: omitted revoked or used credentials: {}. To restore them, use --readmit",
        describe(&found)
    ));

    Ok(kept)
}

/// Fails if `text` would restore revoked credentials. `quorate edit` uses this, because it should
/// not silently alter what the user has just typed.
///
/// Raising an operator's permission is allowed, because that is an ordinary use of the editor.
pub(crate) fn refuse_revoked(
    socket: &ResolvedPath,
    present: &CurrentDocument,
    text: &ClusterDocument,
) -> Result<(), Failure> {
    let mut found = find(socket, present, text)?;
    found.retain(|it| !it.is_permission);
    if found.is_empty() { Ok(()) } else { Err(refusal(&found)) }
}

/// Returns the credentials that were revoked or used up, and that `text` would restore if it
/// replaced `present`.
fn find(
    socket: &ResolvedPath,
    present: &CurrentDocument,
    text: &ClusterDocument,
) -> Result<Vec<Readmission>, Failure> {
    let new = Credentials::of(text);
    let old = Credentials::of(&present.document);

    // If the text adds a credential, fetch the earlier revisions of cluster.yaml. They show whether
    // that credential was there before.
    let adds_keys = !new.ids().is_subset(&old.ids());
    let earlier = if adds_keys { client::archive(socket)?.documents } else { Vec::new() };
    Ok(new.readmissions(&old, &present.report.revoked, earlier.iter().map(|it| it.body.as_str())))
}

fn refusal(found: &[Readmission]) -> Failure {
    let message = format!(
        "nothing was changed: the text contains revoked or used credentials: {}. Remove them, or \
         restore them with quorate apply --readmit FILE",
        describe(found)
    );
    Failure::new(Exit::No, message)
}
