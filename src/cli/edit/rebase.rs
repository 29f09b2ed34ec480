//! Offers to merge the user's edit of cluster.yaml with edits that were committed in the meantime.
//!
//! It shows the other edits and the user's edit, each as a diff against their common base. It
//! merges them only if the user agrees and no line was changed by both.

use std::io::{self, BufRead, IsTerminal};
use std::time::Duration;

use quorate_client::client::committed;
use quorate_settings::YamlText;
use quorate_settings::destination::refuse_merged_secrets;
use quorate_settings::edited::EditedDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::Failure;

use crate::edit::current::CurrentDocument;
use crate::edit::merge::{merge, shown};
use crate::terminal::console::Console;
use crate::terminal::diff::difference;

/// How long to wait for a newly committed revision to reach the local node.
const ARRIVES_WITHIN: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// How the user agrees to a merge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RebaseMode {
    /// The user has already agreed to the merge by passing `--rebase`.
    Given,
    /// The user is prompted. Without a terminal, this is the same as `Hinted`.
    Asked,
    /// The edit is not merged. Instead, a hint shows the command that would merge it.
    Hinted,
}

/// The user's edited version of cluster.yaml.
pub(crate) struct Draft<'a> {
    /// The revision that the user started from.
    pub(crate) base: &'a CurrentDocument,
    pub(crate) text: &'a YamlText,
    /// The name that messages use for `text`, such as its file name.
    pub(crate) name: &'a str,
}

/// Shows the edits committed since `draft.base` and the user's own edit, and tries to merge them.
///
/// Returns the latest committed revision and the merged text. Returns `None` if the edits conflict,
/// if the merged text is invalid, or if the user does not agree.
pub(crate) fn offer(
    socket: &ResolvedPath,
    draft: &Draft<'_>,
    mode: RebaseMode,
    console: &mut Console<'_>,
) -> Result<Option<(CurrentDocument, EditedDocument)>, Failure> {
    let Draft { base, text, name } = *draft;
    let theirs = await_newer_revision(socket, base.report.revision)?;
    show_theirs(base, &theirs, console);

    let title = format!("revision {}", base.report.revision);
    let original = &base.document.source;
    let mine = difference(original, text, [&title, name]);
    console.note(&format!("Your change:\n{}", mine.trim_end()));

    let Ok(merged) = merge(original.text(), &theirs.report.body, text.text()) else {
        // Merge again with the secrets masked, so that the printed conflicts do not reveal any.
        let masked_base = original.masked_text();
        let masked_theirs = theirs.document.source.masked_beside(original, "-theirs");
        let masked_mine = text.masked_beside(original, "-yours");
        let conflicts = merge(&masked_base, &masked_theirs, &masked_mine).err().unwrap_or_default();
        console.note(shown(&conflicts).trim_end());
        return Ok(None);
    };

    // Check that the merged text is valid, and that it does not send a secret to the wrong host.
    // That would happen if one edit changes a host while the other adds a secret that is meant for
    // the old host.
    let checked = EditedDocument::of_text(&theirs.document, &merged, name).and_then(|merged| {
        refuse_merged_secrets(&merged.document.source, [&theirs.document.source, text], name)?;
        Ok(merged)
    });
    let merged = match checked {
        Ok(merged) => merged,
        Err(problem) => {
            console.note(&format!(
                "No line was changed by both edits, but the merged cluster.yaml is not valid: \
                 {problem}"
            ));
            return Ok(None);
        }
    };

    let revision = theirs.report.revision;
    console.note("No line was changed by both edits.");
    let is_wanted = match mode {
        RebaseMode::Given => true,
        RebaseMode::Asked if io::stdin().is_terminal() => ask_yes_or_no(
            &format!("Apply your change on top of revision {revision}? [y/N]"),
            console,
        )?,
        RebaseMode::Asked | RebaseMode::Hinted => {
            console.note(&format!(
                "To apply your change on top of revision {revision}: quorate apply FILE --revision \
                 {} --rebase",
                base.report.revision
            ));
            false
        }
    };

    Ok(is_wanted.then_some((theirs, merged)))
}

/// Prints the diff from `base` to `theirs`, and the author of the latest edit.
fn show_theirs(base: &CurrentDocument, theirs: &CurrentDocument, console: &mut Console<'_>) {
    let names = [base, theirs].map(|document| format!("revision {}", document.report.revision));
    let diff = difference(&base.document.source, &theirs.document.source, [&names[0], &names[1]]);
    let authorship = match &theirs.report.author {
        Some(author) => format!("last edit by {author}"),
        None => "author unknown".to_owned(),
    };
    console.note(&format!(
        "cluster.yaml was changed in the meantime ({authorship}):\n{}",
        diff.trim_end()
    ));
}

/// Waits until the local node has a committed revision newer than `revision`, and returns it. After
/// `ARRIVES_WITHIN`, returns the current revision even if it is not newer.
pub(crate) fn await_newer_revision(
    socket: &ResolvedPath,
    revision: u64,
) -> Result<CurrentDocument, Failure> {
    let asked = Stopwatch::start();
    loop {
        let latest = committed(socket)?;
        let left = asked.left_of(ARRIVES_WITHIN);
        if latest.revision > revision || left.is_zero() {
            return CurrentDocument::parse(latest);
        }
        pause(left.min(POLL_EVERY));
    }
}

/// Prints `question`, reads one line from standard input, and returns whether the answer is yes.
pub fn ask_yes_or_no(question: &str, console: &mut Console<'_>) -> Result<bool, Failure> {
    console.note(question);
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
