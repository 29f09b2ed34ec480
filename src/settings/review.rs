//! The review of an edit of cluster.yaml: what the edit does, and whether it may be made.
//!
//! Every way to edit calls [`review`], and only presents its result. The daemon calls it again for
//! each text that a client proposes, so no client can skip a refusal.

mod comparison;
mod overrides;
mod wording;

use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::NodeId;
use quorate_system::time_zone;

use super::cluster::ClusterDocument;
use super::edited::{EditScope, EditedDocument, SideEffect};
use super::{ConfigError, check, extension, pasted};

pub use comparison::{ChangeKind, Rename, SettingChange, changes};
pub(crate) use comparison::{changes_secret, is_contained};
pub use overrides::{OverrideChange, OverrideEffect, PresentOverride, override_changes};
pub use wording::{listing, of_secrets, summary};

/// What an edit does. No field contains a secret.
#[derive(Debug)]
pub struct EditReview {
    pub changes: Vec<SettingChange>,
    /// One sentence for each secret that is added, replaced or removed in an entry that stays.
    pub secrets: Vec<String>,
    /// One sentence for each reference that is removed or updated, although the edit does not name
    /// it, and one about badges that get another URL.
    pub references: Vec<String>,
    /// One sentence for each maintenance window that is deleted, unless the edit names that window.
    /// The user is asked before such an edit is made.
    pub lost_windows: Vec<String>,
    pub overrides: Vec<OverrideChange>,
    /// The nodes that the edit removes from the voters.
    pub lost_voters: Vec<NodeId>,
    /// One sentence for each public page that gains or loses checks as a side effect. The user is
    /// asked before such an edit is made.
    pub page_changes: Vec<String>,
    /// The warnings that did not apply before the edit. Each begins with `warning: `.
    pub warnings: Vec<String>,
    /// The reasons why the edit must not be made.
    pub refusals: Vec<ConfigError>,
}

impl EditReview {
    /// Fails with the first refusal, if there is one.
    pub fn accepted(mut self) -> Result<Self, ConfigError> {
        if self.refusals.is_empty() { Ok(self) } else { Err(self.refusals.remove(0)) }
    }
}

/// Reviews the edit from `old` to `edited`. `now_ms` is in milliseconds since the Unix epoch.
pub fn review(old: &ClusterDocument, edited: &EditedDocument, now_ms: u64) -> EditReview {
    let EditedDocument { document: new, scope, omissions, file } = edited;
    let sections = extension::review(old, new, *omissions);
    let changes = comparison::compare(old, new, &sections.renames);

    let mut review = EditReview {
        secrets: wording::of_secrets(&changes),
        references: sections.pages.renamed_badges.into_iter().collect(),
        lost_windows: Vec::new(),
        overrides: override_changes(old, new),
        lost_voters: lost_voters(old, new),
        page_changes: sections.pages.side_effects,
        warnings: added(&check::document_warnings(old), check::document_warnings(new)),
        refusals: Vec::new(),
        changes,
    };

    let unread = extension::refuse_unread_changes(&old.source, &new.source, file);
    let zones = new.zones.check(old.text(), &new.source, file, time_zone::is_unknown);
    let pasted = pasted::refuse_new(&new.source, Some(&old.source), file);
    review.refusals.extend([unread, zones, pasted].into_iter().filter_map(Result::err));

    // These are likely mistakes, such as a window in the past. They are refused in a key that the
    // user has just typed. A whole file may have them for good reasons, such as its age.
    let mistakes = added(&old.sections.warnings_at(now_ms), new.sections.warnings_at(now_ms));
    match scope {
        EditScope::Keys(effects) => {
            review.refusals.extend(mistakes.into_iter().map(|it| ConfigError::new(file, it)));
            for effect in effects {
                match effect {
                    SideEffect::Reference(sentence) => review.references.push(sentence.clone()),
                    SideEffect::LostWindow(sentence) => review.lost_windows.push(sentence.clone()),
                }
            }
        }
        EditScope::WholeFile => {
            let warnings = mistakes.into_iter().chain(sections.missed_renames);
            review.warnings.extend(warnings.map(check::as_warning));
            review.lost_windows = wording::of_removed_windows(&review.changes);
        }
    }

    review
}

fn lost_voters(old: &ClusterDocument, new: &ClusterDocument) -> Vec<NodeId> {
    let is_lost = |voter: &&Member| match new.config.members.find(&voter.id) {
        None => true,
        // A node with a new disk has lost its vote already, and rejoins as an observer.
        Some(entry) => entry.role == MemberRole::Observer && entry.storage == voter.storage,
    };
    old.config.members.voters().filter(is_lost).map(|voter| voter.id.clone()).collect()
}

/// Returns those of the `new` messages that are not among the `old` ones.
fn added(old: &[String], mut new: Vec<String>) -> Vec<String> {
    new.retain(|message| !old.contains(message));
    new
}
