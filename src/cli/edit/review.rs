//! Presents the review of an edit on the command line, and asks before a maintenance window is lost.

use std::io::{self, IsTerminal};

use quorate_settings::ConfigError;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::review::{self, EditReview, EndedOverride};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};

use crate::command::{Flag, switch};
use crate::edit::rebase::ask_yes_or_no;
use crate::terminal::console::Console;

pub const FORCE: Flag = switch("force", "do not ask before a maintenance window is removed");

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
    let EditReview { secrets, references, lost_windows, publications, moved_histories, .. } =
        review;
    for sentence in
        [secrets, references, lost_windows, publications, moved_histories].into_iter().flatten()
    {
        console.note(&format!("note: {sentence}"));
    }
}

pub(crate) fn show_ended_overrides(review: &EditReview, console: &mut Console<'_>) {
    for EndedOverride { verb, name, .. } in &review.ended_overrides {
        console.note(&format!("warning: this edit {verb} {name}"));
    }
}

/// What becomes of an edit that removes a maintenance window, if there is no terminal to ask on.
#[derive(Clone, Copy)]
pub(crate) enum Unattended {
    /// It is made, because the command is meant to remove things.
    Proceed,
    Refuse,
}

/// Asks whether to go on, if the edit removes a maintenance window. Fails if the answer is no.
pub(crate) fn confirm_lost_windows(
    review: &EditReview,
    unattended: Unattended,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Some(loss) = review.lost_windows.first() else { return Ok(()) };

    if io::stdin().is_terminal() {
        let is_wanted = ask_yes_or_no("This removes planned maintenance. Go on? [y/N]", console)?;
        let declined = || Failure::new(Exit::No, "nothing was changed: declined");
        return if is_wanted { Ok(()) } else { Err(declined()) };
    }

    match unattended {
        Unattended::Proceed => Ok(()),
        Unattended::Refuse => {
            let message = format!(
                "nothing was changed: with this edit, {loss}\n  \
                 To accept that, add --force. To rename a group and keep its windows, use quorate edit."
            );
            Err(Failure::new(Exit::NeedsForce, message))
        }
    }
}
