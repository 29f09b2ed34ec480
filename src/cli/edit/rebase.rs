//! Offers to merge an edit with others that were committed first: shows what the document was, what
//! the others changed and what the user wanted.
//! It merges only with the user's mode, and only if no line was changed by both.

use std::io::{self, BufRead, IsTerminal};
use std::time::Duration;

use quorate_config::settings::cluster;
use quorate_config::settings::destination::refuse_merged_secrets;
use quorate_config::settings::masks::masked_beside;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::DocumentReport;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::Failure;

use crate::client::committed;
use crate::edit::merge::{merge, shown};
use crate::edit::propose::comparable;
use crate::terminal::console::Console;
use crate::terminal::diff::difference;

/// How long the committed document may take to reach the local node.
const ARRIVES_WITHIN: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// Who decides whether to merge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RebaseMode {
    /// The user did, with a flag.
    Given,
    /// The user is asked, if there is a terminal.
    Asked,
    /// Nobody: only the command for it is shown.
    Hinted,
}

/// An edit that the user has made.
#[derive(Debug)]
pub(crate) struct Draft<'a> {
    /// The document on which it is based.
    pub(crate) base: &'a DocumentReport,
    pub(crate) text: &'a str,
    /// Name of the text in messages.
    pub(crate) name: &'a str,
}

/// Shows the three texts. Returns the committed document, and the edit merged into it if that is
/// possible and wanted.
pub(crate) fn offer(
    socket: &ResolvedPath,
    draft: &Draft<'_>,
    mode: RebaseMode,
    console: &mut Console<'_>,
) -> Result<Option<(DocumentReport, String)>, Failure> {
    let Draft { base, text, name } = *draft;
    let theirs = newer_than(socket, base.revision)?;
    show_theirs(base, &theirs, console);
    let title = format!("revision {}", base.revision);
    let mine = difference(&base.body, text, [&title, name]);
    console.note(&format!("Your change:\n{}", mine.trim_end()));
    let Ok(merged) = merge(&base.body, &theirs.body, text) else {
        let sides = [(&*base.body, ""), (&theirs.body, "-theirs"), (text, "-yours")];
        let [was, theirs, mine] = sides.map(|(side, mark)| masked_beside(side, &base.body, mark));
        console.note(shown(&merge(&was, &theirs, &mine).err().unwrap_or_default()).trim_end());
        return Ok(None);
    };
    let sides = [&theirs.body, text];
    if let Err(problem) =
        cluster::parse(&merged, name).and_then(|_| refuse_merged_secrets(&merged, sides, name))
    {
        console.note(&format!(
            "No line was changed by both edits, but the merged cluster.yaml is not valid: \
             {problem}"
        ));
        return Ok(None);
    }
    let revision = theirs.revision;
    console.note("No line was changed by both edits.");
    let is_wanted = match mode {
        RebaseMode::Given => true,
        RebaseMode::Asked if io::stdin().is_terminal() => answers_yes(
            &format!("Apply your change on top of revision {revision}? [y/N]"),
            console,
        )?,
        RebaseMode::Asked | RebaseMode::Hinted => {
            console.note(&format!(
                "To apply your change on top of revision {revision}: quorate apply FILE --revision \
                 {} --rebase",
                base.revision
            ));
            false
        }
    };
    Ok(is_wanted.then_some((theirs, merged)))
}

/// Shows what others changed since `base`, and the last author.
fn show_theirs(base: &DocumentReport, theirs: &DocumentReport, console: &mut Console<'_>) {
    let names = [base, theirs].map(|document| format!("revision {}", document.revision));
    let diff = difference(&base.body, &theirs.body, [&names[0], &names[1]]);
    let who = match &theirs.author {
        Some(author) => format!("last edit by {author}"),
        None => "author unknown".to_owned(),
    };
    console
        .note(&format!("cluster.yaml was changed in the meantime ({who}):\n{}", diff.trim_end()));
}

/// Waits for a committed document that is newer than `revision`.
pub(crate) fn newer_than(socket: &ResolvedPath, revision: u64) -> Result<DocumentReport, Failure> {
    let asked = Stopwatch::start();
    loop {
        let now = comparable(committed(socket)?);
        let left = asked.left_of(ARRIVES_WITHIN);
        if now.revision > revision || left.is_zero() {
            return Ok(now);
        }
        pause(left.min(POLL_EVERY));
    }
}

pub fn answers_yes(question: &str, console: &mut Console<'_>) -> Result<bool, Failure> {
    console.note(question);
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
