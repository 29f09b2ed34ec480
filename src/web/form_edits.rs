//! Turns the changes from a form into an edit of the newest cluster.yaml.
//!
//! If others have edited cluster.yaml since the form was loaded, there are three outcomes:
//!
//! | the newest revision | outcome |
//! |---|---|
//! | has all the changes, because only the answer to an earlier request was lost | nothing to do |
//! | has a conflict that the operator has not seen | status 409, with all conflicts |
//! | otherwise | the changes are applied to it |

use quorate_monitor::settings::local_zone;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::operators::Permission;
use quorate_settings::yaml_edit::changes::{self, ChangeError, PathChange, PathStep};
use quorate_settings::yaml_edit::conflicts::{ConcurrentEdits, Conflict, ConflictKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::edits::require;
use super::login::WebUser;
use super::{ApiCall, ApiError, WebRouter};

/// The conflicts of an earlier answer.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ShownConflicts {
    /// The newest revision at the time of that answer.
    revision: u64,
    paths: Vec<Vec<PathStep>>,
}

impl WebRouter {
    /// Applies the changes in the body of `call` to `newest`.
    pub(super) fn form_edit(
        &self,
        call: &ApiCall<'_>,
        user: &WebUser,
        newest: &Document,
    ) -> Result<EditedDocument, ApiError> {
        let changes = &call.body.changes;
        let now = ClusterDocument::of(newest);
        if call.body.base == newest.revision {
            return apply(call, user, changes, now);
        }

        let base = self.document_of(call.body.base, newest)?;
        let others = ConcurrentEdits::between(&base, now);
        let wanted = apply(call, user, changes, &base);
        if wanted.is_ok_and(|it| others.have_made(changes, &it.document)) {
            return apply(call, user, &[], now);
        }

        let conflicts = others.conflicts(changes);
        let is_settled = match &call.body.shown {
            Some(shown) if !conflicts.is_empty() => {
                let then = self.document_of(shown.revision, newest)?;
                let earlier = ConcurrentEdits::between(&base, &then);
                conflicts
                    .iter()
                    .all(|it| shown.paths.contains(&it.path) && others.was_shown(it, &earlier))
            }
            Some(_) | None => conflicts.is_empty(),
        };
        if !is_settled {
            return Err(refusal(&conflicts, newest.revision));
        }
        apply(call, user, &others.rebased(changes), now)
    }
}

fn apply(
    call: &ApiCall<'_>,
    user: &WebUser,
    changes: &[PathChange],
    document: &ClusterDocument,
) -> Result<EditedDocument, ApiError> {
    // Only an administrator may change secrets. Check this before the changes are applied, because
    // an error from applying them could reveal something about a secret's value.
    if user.operator.permission < Permission::Admin
        && !changes::merged(changes, document)?.keeps_masks_of(&document.source)
    {
        require(user, Permission::Admin)?;
    }

    let edited = changes::apply(changes, document)?;
    if let Some(name) = &call.body.check
        && let Some(zone) = &call.body.zone
        && let Some(beat) = local_zone::beat_of(edited.document.source.tree(), name)
    {
        let at_beat = |why: String| ApiError {
            path: ["checks", name, "beat"].map(|key| PathStep::Name(key.to_owned())).into(),
            ..ApiError::new(422, &why)
        };
        let edit =
            local_zone::edit_of_beat(document.source.tree(), [name, name], &beat, Some(zone));
        let edit = edit.map_err(at_beat)?;
        return Ok(edited.amended(edit.as_slice()).map_err(ChangeError::from)?);
    }
    Ok(edited)
}

/// Returns the error for the `conflicts` with `revision`, of which there is at least one.
fn refusal(conflicts: &[Conflict], revision: u64) -> ApiError {
    let describe = |Conflict { path, kind, message }: &Conflict| {
        let mut conflict = json!({"path": path, "reason": message});
        match kind {
            ConflictKind::Value => {}
            ConflictKind::RenamedEntry(name) => conflict["new_name"] = json!(name),
            ConflictKind::RemovedEntry => conflict["is_removed"] = json!(true),
            ConflictKind::OtherKind => conflict["has_other_kind"] = json!(true),
        }
        conflict
    };
    let all: Value = conflicts.iter().map(describe).collect();

    let first = &conflicts[0];
    let reason = match first.kind {
        ConflictKind::Value => "another edit has changed this meanwhile",
        ConflictKind::RenamedEntry(_) | ConflictKind::RemovedEntry | ConflictKind::OtherKind => {
            &first.message
        }
    };
    ApiError {
        path: first.path.clone(),
        details: Box::new(json!({"conflicts": all, "revision": revision})),
        ..ApiError::new(409, reason)
    }
}
