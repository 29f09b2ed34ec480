//! Presents the review of an edit on the command line, and asks before the edit undoes the work of
//! an operator, or changes a public page on the side.

use std::io::{self, IsTerminal};

use quorate_settings::ConfigError;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::review::{self, EditReview};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};

use crate::command::{Flag, switch};
use crate::edit::rebase::ask_yes_or_no;
use crate::terminal::console::Console;

pub const FORCE: Flag = switch("force", "do not ask about a lost window or a changed page");
pub(crate) const KEEP_OVERRIDES: Flag =
    switch("keep-overrides", "keep maintenance, standbys and stops as they are");

/// Reviews an edit, and fails if it must not be made.
pub fn accepted(old: &ClusterDocument, edited: &EditedDocument) -> Result<EditReview, ConfigError> {
    review::review(old, edited, clock::wall_ms()).accepted()
}

/// Prints the warnings of `review`.
pub fn show_warnings(review: &EditReview, console: &mut Console<'_>) {
    for warning in &review.warnings {
        console.note(warning);
    }
}

/// Prints what is easily overlooked in the diff of an edit.
pub fn show_consequences(review: &EditReview, console: &mut Console<'_>) {
    let EditReview { secrets, references, lost_windows, page_changes, .. } = review;
    for sentence in [secrets, references, lost_windows, page_changes].into_iter().flatten() {
        console.note(&format!("note: {sentence}"));
    }
}

/// Prints what the edit does on the side. Each of the `effects` follows the words "this edit".
pub(crate) fn show_side_effects(effects: &[String], console: &mut Console<'_>) {
    for effect in effects {
        console.note(&format!("warning: this edit {effect}"));
    }
}

/// What becomes of an edit that removes a maintenance window, if there is no terminal to ask on.
#[derive(Clone, Copy)]
pub(crate) enum Unattended {
    /// It is made, because the command is meant to remove things.
    Proceed,
    Refuse,
}

/// Asks whether to go on, if the edit has `side_effects`, changes a public page on the side, or
/// removes a maintenance window. The user has been shown all that. Fails if the answer is no.
pub(crate) fn confirm(
    review: &EditReview,
    side_effects: &[String],
    unattended: Unattended,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (question, refusal) = match (side_effects.first(), review.lost_windows.first()) {
        (None, _) if !review.page_changes.is_empty() => return confirm_pages(review, console),
        (None, None) => return Ok(()),
        (Some(effect), _) => (
            "This undoes what an operator has done. Go on? [y/N]",
            Some(format!(
                "this edit {effect}\n  To accept that, add --force. --keep-overrides keeps \
                 maintenance, standbys and stops as they are. quorate show prints the present nodes."
            )),
        ),
        (None, Some(loss)) => (
            "This removes planned maintenance. Go on? [y/N]",
            matches!(unattended, Unattended::Refuse).then(|| {
                format!(
                    "with this edit, {loss}\n  To accept that, add --force. To rename a group and \
                     keep its windows, use quorate edit."
                )
            }),
        ),
    };
    ask(question, refusal, console)
}

/// Asks whether to go on, if the edit lets a public page gain or lose checks as a side effect.
pub(crate) fn confirm_pages(review: &EditReview, console: &mut Console<'_>) -> Result<(), Failure> {
    let Some(change) = review.page_changes.first() else { return Ok(()) };
    let refusal = format!("with this edit, {change}\n  To accept that, add --force.");
    ask("This changes what visitors see. Go on? [y/N]", Some(refusal), console)
}

/// Asks `question` on the terminal. Without one, fails if there is a `refusal`.
fn ask(question: &str, refusal: Option<String>, console: &mut Console<'_>) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        let declined = || Failure::new(Exit::No, "nothing was changed: declined");
        return if ask_yes_or_no(question, console)? { Ok(()) } else { Err(declined()) };
    }
    match refusal {
        Some(why) => Err(Failure::new(Exit::NeedsForce, format!("nothing was changed: {why}"))),
        None => Ok(()),
    }
}
