//! The result of a user's edit of cluster.yaml: a valid document with its secrets restored, which is
//! ready for the [review](crate::review).
//!
//! | the user gives | function | used by |
//! |---|---|---|
//! | keys to change | [`EditedDocument::of_keys`] | the commands |
//! | the fields of a form | [`yaml_edit::changes::apply`] | forms and bulk actions |
//! | a whole text | [`EditedDocument::of_text`] | `edit`, `apply` and a manual edit |
//! | a whole text that was checked | [`EditedDocument::of_proposal`] | the daemon |
//! | an earlier revision as a whole | [`EditedDocument::of_revision`] | `apply --revision` |
//! | the number of a revision | [`yaml_edit::changes::going_back`] | "Go back" |

use super::cluster::{self, ClusterDocument};
use super::yaml_edit::{self, FILE, YamlEdit, YamlEditError, places};
use super::{ConfigError, YamlText, destination, masks};

/// An edited cluster.yaml, and how it came about.
#[derive(Debug)]
pub struct EditedDocument {
    pub document: ClusterDocument,
    pub(crate) scope: EditScope,
    pub(crate) omissions: Omissions,
    /// The name of the text in messages.
    pub(crate) file: String,
}

/// What the user has written.
#[derive(Debug)]
pub(crate) enum EditScope {
    /// Some keys. quorate has added the other changes, to keep the file valid.
    Keys(Vec<SideEffect>),
    WholeFile,
}

/// What it means that the edited file lacks a key which the stored one has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Omissions {
    /// The user has removed the key by name.
    Deliberate,
    /// The user has replaced a whole entry or file, and may not have known of the key.
    Doubtful,
}

/// A change that the user has not asked for, as a sentence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SideEffect {
    /// A reference to a removed or renamed entry was removed or updated.
    Reference(String),
    /// A maintenance window was removed, because it covered nothing else.
    LostWindow(String),
}

impl EditedDocument {
    /// Applies `edits` to `old` in order. References to removed entries are removed too.
    pub fn of_keys(old: &ClusterDocument, edits: &[YamlEdit]) -> Result<Self, YamlEditError> {
        let before = &old.source;
        let (text, effects) = yaml_edit::apply_with_references(before, edits)?;
        let text = masks::restored(&text, before, FILE)?;

        // Masks are not refused here. An operator who may not see secrets has only the masked text,
        // and the daemon restores them.
        let (document, _) = cluster::with_usual_entries(&text, FILE)
            .map_err(|problem| places::name_if_unchanged(before.tree(), &text, problem))?;
        let replaces_entry = edits.iter().any(|edit| matches!(edit, YamlEdit::PutEntry(..)));
        let omissions = if replaces_entry { Omissions::Doubtful } else { Omissions::Deliberate };
        Ok(Self { document, scope: EditScope::Keys(effects), omissions, file: FILE.to_owned() })
    }

    /// Parses `text`, which a user has written to replace `base`. Its masks stand for the secrets of
    /// `base`, and must not send them to another host. `file` is its name in messages.
    pub fn of_text(base: &ClusterDocument, text: &str, file: &str) -> Result<Self, ConfigError> {
        Self::of_masked(base, &cluster::user_text(text, file)?, file)
    }

    /// Like [`Self::of_text`], for the `text` of an earlier revision. An entry that has been renamed
    /// since then keeps its history.
    pub fn of_revision(
        base: &ClusterDocument,
        text: &str,
        file: &str,
    ) -> Result<Self, ConfigError> {
        let restored =
            yaml_edit::undo_renames(base.source.tree(), &cluster::user_text(text, file)?)
                .map_err(|error| ConfigError::new(file, error.to_string()))?;
        Self::of_masked(base, &restored, file)
    }

    fn of_masked(
        base: &ClusterDocument,
        given: &YamlText,
        file: &str,
    ) -> Result<Self, ConfigError> {
        let edited = Self::of_whole_file(base, given, file)?;
        destination::refuse_moved_masks(given, &base.source, file)?;
        Ok(edited)
    }

    /// Like [`Self::of_text`], for a text whose masks were checked by the program that made it.
    pub fn of_proposal(base: &ClusterDocument, text: &str) -> Result<Self, ConfigError> {
        Self::of_whole_file(base, &cluster::user_text(text, FILE)?, FILE)
    }

    pub(crate) fn of_whole_file(
        base: &ClusterDocument,
        given: &YamlText,
        file: &str,
    ) -> Result<Self, ConfigError> {
        let typed = yaml_edit::drop_leftover_was(base.source.tree(), given)
            .map_err(|error| ConfigError::new(file, error.to_string()))?;
        let restored = masks::restored(&typed, &base.source, file)?;

        // A secret and its mask differ in length. So prefer an error of the typed text, which has
        // the column that the user sees.
        let document = cluster::normalized(&restored, file).map_err(|problem| {
            let of_typed = (typed != restored).then(|| ClusterDocument::strictly(&typed, file));
            of_typed.and_then(Result::err).unwrap_or(problem)
        })?;
        Ok(Self {
            document,
            scope: EditScope::WholeFile,
            omissions: Omissions::Doubtful,
            file: file.to_owned(),
        })
    }

    /// Applies further `edits`, which complete or correct those of the user.
    pub fn amended(self, edits: &[YamlEdit]) -> Result<Self, YamlEditError> {
        if edits.is_empty() {
            return Ok(self);
        }
        let (text, _) = yaml_edit::apply_with_references(&self.document.source, edits)?;
        Ok(Self { document: cluster::normalized(&text, &self.file)?, ..self })
    }
}
