//! Keeps revoked credentials out of a new cluster.yaml, unless `--readmit` is given.

use quorate_config::settings::credentials::{Credentials, Readmission, describe, keep_revoked};
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::DocumentReport;
use quorate_system::failure::{Exit, Failure};

use crate::client;
use crate::input::invalid;
use crate::terminal::console::Console;

/// For `apply`: `text` without the revoked credentials that it would add to `present`.
pub(crate) fn without_revoked(
    socket: &ResolvedPath,
    present: &DocumentReport,
    text: String,
    console: &mut Console<'_>,
) -> Result<String, Failure> {
    let found = find(socket, present, &text)?;
    if found.is_empty() {
        return Ok(text);
    }
    let kept = keep_revoked(&text, &found).map_err(|why| {
        let refusal = refusal(&found);
        Failure::new(refusal.exit, format!("{}\n({why})", refusal.message))
    })?;
    console.note(&format!(
        "warning: omitted revoked or used credentials: {}. To restore them, use --readmit",
        describe(&found)
    ));
    Ok(kept)
}

/// For `edit`: a text that the user has just typed is refused rather than changed. Raising an
/// operator's permission is an ordinary use of the editor.
pub(crate) fn refuse_revoked(
    socket: &ResolvedPath,
    present: &DocumentReport,
    text: &str,
) -> Result<(), Failure> {
    let mut found = find(socket, present, text)?;
    found.retain(|it| !it.is_permission);
    if found.is_empty() { Ok(()) } else { Err(refusal(&found)) }
}

fn find(
    socket: &ResolvedPath,
    present: &DocumentReport,
    text: &str,
) -> Result<Vec<Readmission>, Failure> {
    let new = Credentials::parse(text).map_err(invalid)?;
    let old = Credentials::parse(&present.body).map_err(invalid)?;
    let adds_keys = !new.ids().is_subset(&old.ids());
    let earlier = if adds_keys { client::archive(socket)?.documents } else { Vec::new() };
    Ok(new.readmissions(&old, &present.revoked, earlier.iter().map(|it| it.body.as_str())))
}

fn refusal(found: &[Readmission]) -> Failure {
    let message = format!(
        "nothing was changed: the text contains revoked or used credentials: {}. Remove them, or \
         restore them with quorate apply --readmit FILE",
        describe(found)
    );
    Failure::new(Exit::No, message)
}
