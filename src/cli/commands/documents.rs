//! `quorate show` and `quorate history --documents` print the revisions of cluster.yaml that a node
//! has stored, with their author, time and changes.
//!
//! The history comes from the daemon, or from the state directory if the daemon is not running.
//! Gaps in the history are reported.

use std::path::Path;

use quorate_client::client::{self, ClientError, committed};
use quorate_client::input::invalid;
use quorate_settings::paths::Paths;
use quorate_settings::{YamlText, masks};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{DocumentReport, SCHEMA};
use quorate_wire::document_archive::{Archive, RevisionReport};

use crate::args::Args;
use crate::command::CommandGroup::Query;
use crate::command::{
    Access, CommandSpec, DENIED, JSON, NO_ANSWER, OUTPUT_FAILED, Parsed, UNREACHABLE, action,
    option, spec,
};
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::difference;
use crate::terminal::style::{Style, Tone};
use crate::terminal::width;

/// The minimum width of the author column.
const AUTHOR_WIDTH: usize = 20;
/// The maximum width of the author column. An author such as `quorate: NAME ACTION` usually fits.
const AUTHOR_WIDTH_MAX: usize = 44;
/// The maximum width of the change column.
const CHANGE_WIDTH: usize = 100;

pub(super) const SHOW: CommandSpec = CommandSpec {
    flags: &[option("revision", "N", "print this content revision"), JSON],
    about: "Secrets are masked. With --json, the output also includes who made the edit,\n\
            on which node, and when.",
    exits: &[
        (1, "this node does not have this revision"),
        UNREACHABLE,
        OUTPUT_FAILED,
        NO_ANSWER,
        DENIED,
    ],
    examples: "quorate show > cluster.yaml",
    access: Access::Remote,
    ..spec("show", Query, "print the committed cluster.yaml", show)
};

fn show(args: &mut Args) -> Parsed {
    let revision = args.revision()?;
    let format = args.format();

    action(move |paths, console| {
        let mut report = match revision {
            Some(revision) => client::revision(&paths.socket, revision)?,
            None => committed(&paths.socket)?,
        };
        report.body = masks::masked(&report.body);

        match format {
            Format::Json => console.print_json(&report)?,
            Format::Text => console.print(&report.body)?,
        }
        Ok(Exit::Done)
    })
}

/// How much `history --documents` prints of each change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// One table row for each revision.
    Summary,
    /// The full diff of each revision.
    Patch,
}

/// Prints the newest `count` revisions of cluster.yaml.
pub(super) fn history(
    paths: &Paths,
    count: usize,
    detail: Detail,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let archive = load_archive(paths, console)?;
    let with_patch = detail == Detail::Patch;
    let rows = rows(&archive.documents, count, detail)?;

    match format {
        Format::Json => rows.iter().try_for_each(|row| console.print_json(row))?,
        Format::Text if with_patch => {
            rows.iter().try_for_each(|row| console.print(&page(row, console.style)))?;
        }
        Format::Text => console.print(&table(&rows, console.style))?,
    }

    note_gaps(&archive, console);
    Ok(Exit::Done)
}

/// Loads the stored revisions from the daemon or, if it is not running, from the state directory.
fn load_archive(paths: &Paths, console: &mut Console<'_>) -> Result<Archive, Failure> {
    let place = &paths.state_dir.path;
    daemon_or_files(paths, client::archive(&paths.socket), place, console, |mut failure| {
        match Archive::read(place) {
            Ok(archive) if !archive.documents.is_empty() => Ok(archive),
            Ok(_) => Err(failure),
            Err(error) => {
                failure.message +=
                    &format!("; its revisions of cluster.yaml cannot be read either: {error}");
                Err(failure)
            }
        }
    })
}

/// Returns the daemon's `answer`. If a local daemon is not running or has timed out, calls `read`
/// to get the data from the daemon's files instead.
///
/// `read` receives the connection error, and may return it if the files are unusable too. `place`
/// is the location of the files, which is shown to the user.
pub(super) fn daemon_or_files<T>(
    paths: &Paths,
    answer: Result<T, ClientError>,
    place: &Path,
    console: &mut Console<'_>,
    read: impl FnOnce(Failure) -> Result<T, Failure>,
) -> Result<T, Failure> {
    match answer {
        Err(
            error @ (ClientError::NotRunning(_)
            | ClientError::OtherNode(_)
            | ClientError::TimedOut(_)),
        ) if paths.socket.remote.is_none() => {
            let stored = read(error.into())?;
            console.note(&format!("the daemon does not answer: read from {}", place.display()));
            Ok(stored)
        }
        answer => answer.map_err(Failure::from),
    }
}

/// Builds the reports for the newest `count` of `all` revisions. A report describes the changes only
/// if the directly preceding revision is stored too.
fn rows(
    all: &[DocumentReport],
    count: usize,
    detail: Detail,
) -> Result<Vec<RevisionReport>, Failure> {
    let first = all.len().saturating_sub(count);
    let mut rows = Vec::new();
    let mut previous: Option<(u64, String, YamlText)> = None;

    for (at, document) in all.iter().enumerate().skip(first.saturating_sub(1)) {
        let name = format!("revision {}", document.revision);
        let text = YamlText::read(&document.body, &name).map_err(invalid)?;
        if at >= first {
            let preceding = previous.filter(|(revision, ..)| revision + 1 == document.revision);
            let patch =
                preceding.map(|(_, old_name, old)| difference(&old, &text, [&old_name, &name]));
            rows.push(row(document, patch, detail));
        }
        previous = Some((document.revision, name, text));
    }
    Ok(rows)
}

fn row(document: &DocumentReport, patch: Option<String>, detail: Detail) -> RevisionReport {
    // Count the added or removed lines, skipping the two header lines of the diff.
    let count_lines = |sign: char| {
        let body = patch.as_ref().map(|patch| patch.lines().skip(2));
        body.map(|body| body.filter(|line| line.starts_with(sign)).count())
    };

    RevisionReport {
        schema: SCHEMA,
        revision: document.revision,
        position: document.position.clone(),
        hash: document.hash.clone(),
        author: document.author.clone(),
        time: document.time.clone(),
        added: count_lines('+'),
        removed: count_lines('-'),
        change: patch.as_deref().and_then(summary_line),
        patch: if detail == Detail::Patch { patch } else { None },
    }
}

/// Summarizes a diff by its first added line or, if there is none, by its first removed line.
/// Comments and blank lines are used only if nothing else has changed.
fn summary_line(patch: &str) -> Option<String> {
    let lines = || patch.lines().skip(2).filter(|line| line.starts_with(['+', '-']));
    // The first character of each diff line is `+` or `-`, so skip it.
    let is_comment_or_blank =
        |line: &&str| matches!(line[1..].trim_start().chars().next(), None | Some('#'));
    let first_line = |sign: char, wants_comment: bool| {
        lines().find(|line| line.starts_with(sign) && is_comment_or_blank(line) == wants_comment)
    };

    let chosen = first_line('+', false)
        .or_else(|| first_line('-', false))
        .or_else(|| first_line('+', true))
        .or_else(|| first_line('-', true))?;

    let prefix = if chosen.starts_with('-') { "without " } else { "" };
    let printable = |letter: char| if letter.is_control() { '?' } else { letter };
    Some(format!("{prefix}{}", chosen[1..].trim()).chars().map(printable).collect())
}

/// Renders the revisions as a table.
fn table(rows: &[RevisionReport], style: Style) -> String {
    let names = rows.iter().filter_map(|row| row.author.as_deref());
    let widest = names.map(width::width).max().unwrap_or_default();
    let width = widest.clamp(AUTHOR_WIDTH, AUTHOR_WIDTH_MAX);

    let head = line(style, width, ["REVISION", "WHEN (UTC)", "WHO", "LINES", "CHANGE"]);
    let lines = rows.iter().map(|row| {
        let counts = match (row.added, row.removed) {
            (Some(added), Some(removed)) => format!("+{added} -{removed}"),
            _ => "-".to_owned(),
        };
        let change = match (row.change.as_deref(), row.added) {
            _ if row.revision == 1 => "the first revision",
            (Some(change), _) => change,
            (None, Some(_)) => "no change",
            // `row.added` is `None` if the previous revision was not available for a diff.
            (None, None) => "(the previous revision is not stored here)",
        };

        let who = row.author.as_deref().unwrap_or("-");
        let revision = row.revision.to_string();
        let when = when(row);
        let change = style.cut(change, CHANGE_WIDTH);
        line(style, width, [&revision, &when, who, &counts, change.trim_end()])
    });

    let head = style.paint(Tone::Quiet, &head);
    core::iter::once(head).chain(lines).map(|line| line + "\n").collect()
}

/// Formats one line of the table. `width` is the width of the author column.
fn line(style: Style, width: usize, cells: [&str; 5]) -> String {
    let [revision, when, who, counts, change] = cells;
    let who = style.fit(who, width);
    format!("{revision:>8}  {when:<19}  {who}  {counts:<8}  {change}")
}

/// Renders one revision as a heading followed by its diff.
fn page(row: &RevisionReport, style: Style) -> String {
    let who = row.author.as_deref().unwrap_or("unknown author");
    let head = format!("revision {} by {who}, {}\n", row.revision, when(row));
    let patch = row.patch.as_deref().unwrap_or("(the previous revision is not stored here)\n");
    format!("{}{patch}\n", style.paint(Tone::Strong, &head))
}

/// Formats the time of a revision as `YYYY-MM-DD HH:MM:SS`, which is 19 characters long.
fn when(row: &RevisionReport) -> String {
    let time = row.time.as_deref().unwrap_or("-");
    time.chars().take(19).collect::<String>().replace('T', " ")
}

/// Prints a note about each range of revisions that this node lacks, and about damaged revisions.
fn note_gaps(archive: &Archive, console: &mut Console<'_>) {
    if let Some(first) = archive.documents.first().filter(|first| first.revision > 1) {
        console.note(&format!(
            "revisions before {} are missing: this node joined later, or no longer stores them",
            first.revision
        ));
    }

    for pair in archive.documents.windows(2) {
        let from = pair[0].revision + 1;
        let to = pair[1].revision - 1;
        if from <= to {
            console.note(&format!("this node did not see revisions {from} to {to}"));
        }
    }

    if archive.unreadable > 0 {
        console.note(&format!("{} damaged revisions were skipped", archive.unreadable));
    }
}
