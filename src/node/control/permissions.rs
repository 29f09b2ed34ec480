//! The permission that a remote operator needs for each request.

use std::sync::Arc;

use quorate_protocol::durable::Document;
use quorate_settings::YamlText;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::operators::Permission;
use quorate_settings::service::STOPPED_KEY;
use quorate_settings::yaml_edit::{self, YamlEdit};
use quorate_wire::control::Request;
use quorate_wire::jobs::JobChange;
use quorate_wire::service_programs::ProgramAction;
use quorate_wire::services::ServiceRequest;

use crate::extension::Extension;

/// Returns the minimum permission that a remote operator needs for `request`, or `None` if only
/// local programs may send it. `committed` is the current cluster.yaml. An edit is not examined if
/// the permission that the operator `holds` allows every edit.
///
/// Pass an edit exactly as the client sent it, before its placeholders are replaced by the real
/// secrets.
pub fn needed(
    request: &Request,
    holds: Permission,
    committed: &Document,
    extensions: &[Arc<dyn Extension>],
) -> Option<Permission> {
    match request {
        Request::Status {}
        | Request::Acting {}
        | Request::Show {}
        | Request::Revision { .. }
        | Request::Documents {}
        | Request::Doctor {}
        | Request::Key {}
        | Request::Jobs {}
        | Request::Events { .. }
        | Request::History {} => Some(Permission::Read),
        Request::ForgetPrograms {}
        | Request::Service {
            request: ServiceRequest::Restart(_) | ServiceRequest::Proven { .. },
        }
        | Request::ChangeJobs { change: JobChange::Forget(_) }
        | Request::Transfer { .. }
        | Request::ConfirmFenced { .. }
        | Request::StepDown { .. }
        | Request::Online { .. } => Some(Permission::Operate),
        Request::Service { request: ServiceRequest::Programs(query) } => match query.action {
            ProgramAction::List => Some(Permission::Read),
            ProgramAction::Signal(_) => Some(Permission::Operate),
        },
        // An edit that only sets or clears temporary overrides, such as `standby`, is routine
        // operation.
        Request::Edit { body, .. }
            if holds < Permission::Admin && changes_only_overrides(committed, body, extensions) =>
        {
            Some(Permission::Operate)
        }
        // A forced transfer needs the admin permission, because it may lose data.
        Request::ForceTransfer { .. }
        | Request::Edit { .. }
        | Request::Locate { .. }
        | Request::RotateKey {} => Some(Permission::Admin),
        // These requests never get a permission from this function. The extension that decodes them
        // decides which permission they need.
        Request::Monitor { .. } | Request::Web {} => None,
        // Deny this to remote operators, because service files may contain secrets that only root
        // may read.
        Request::Service { request: ServiceRequest::Fetch { .. } } => None,
        // Remote operators may not ask the daemon to mask the secrets in a text, because that would
        // let them test a guess. If the guess came back masked, it would be a real secret.
        Request::Mask { .. } => None,
        // Only local programs may send these requests. Most of them concern the master's lease,
        // which is tied to the clocks and processes of this machine. `SetPosition` reports how
        // recent this node's data is, which a remote client cannot know.
        Request::Hold { .. }
        | Request::Files {}
        | Request::Service { request: ServiceRequest::Attach | ServiceRequest::Reload }
        | Request::Service {
            request: ServiceRequest::Choose(_) | ServiceRequest::Stopped { .. },
        }
        | Request::Service { request: ServiceRequest::StopFailed { .. } }
        | Request::Kept(_)
        | Request::Job { .. }
        | Request::ChangeJobs { change: JobChange::Missed(_) }
        | Request::Gone { .. }
        | Request::GiveAway { .. }
        | Request::SetPosition { .. } => None,
    }
}

/// Returns whether the edit from `old` to `body` changes only temporary overrides: `maintenance`,
/// `standby`, stopped services, maintenance windows and paused checks.
///
/// The overrides are removed from both texts, and the rest must be equal. That way, a change of any
/// other key is detected, even of a key that a later release adds.
fn changes_only_overrides(old: &Document, body: &str, extensions: &[Arc<dyn Extension>]) -> bool {
    // An operator without admin permission sees placeholders instead of secrets. Require that the
    // edit keeps all placeholders. Otherwise the operator could replace one by a guessed secret: if
    // the edit were then permitted as "no change", the guess would be right.
    let old = ClusterDocument::of(old);
    if !YamlText::read(body, "").is_ok_and(|text| text.keeps_masks_of(&old.source)) {
        return false;
    }

    // Restore the masked secrets and normalize the spelling, to get the text that would be stored.
    let Ok(EditedDocument { document: new, .. }) = EditedDocument::of_proposal(old, body) else {
        return false;
    };

    // Build the edits that remove the temporary overrides from a cluster.yaml:
    // - the `standby` key of each node for which it differs between `old` and `new`;
    // - the top-level keys for maintenance, silences and stopped services;
    // - the overrides that extensions define, such as paused checks.
    let standby_changed = old.config.members.all().filter(|member| {
        new.config.members.find(&member.id).is_some_and(|it| it.standby != member.standby)
    });
    let mut removals: Vec<YamlEdit> =
        standby_changed.map(|member| YamlEdit::of_node(&member.id, "standby", None)).collect();
    for key in ["maintenance", "silences", STOPPED_KEY] {
        removals.push(YamlEdit::at(&[key], None));
    }
    for extension in extensions {
        removals.extend(extension.override_removals(old, &new));
    }

    // Remove the overrides from both texts, and compare the rest. If that fails for either text,
    // return false to be safe.
    let before = yaml_edit::apply_edits(&old.source, &removals);
    let after = yaml_edit::apply_edits(&new.source, &removals);
    matches!((before, after), (Ok(before), Ok(after)) if before.text().trim_end() == after.text().trim_end())
}
