//! `quorate history` prints which node was master and when, or all stored events. The history
//! survives restarts of the daemon.
//!
//! It is requested from the daemon, or read from the state directory if the daemon is not running.
//! Damaged lines are skipped and reported.

use std::io;

use quorate_client::client::{ANSWER_LIMIT, Client, ClientError};
use quorate_settings::paths::Paths;
use quorate_storage::state_file::last_write;
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{HistoryEnd, ReignReport, Request};
use quorate_wire::history::{EventLog, FILE};

use crate::args::Args;
use crate::command::CommandGroup::Query;
use crate::command::{CommandSpec, Flag, JSON, Parsed, QUERYING, action, option, spec, switch};
use crate::commands::documents::{self, Detail, daemon_or_files};
use crate::commands::events::print_event;
use crate::query::masterships::{self, MASTER, NOT_WATCHED};
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::style::{Style, Tone, span};

/// The width of the master column.
const NAME_WIDTH: usize = 16;

/// The events of the history, from the daemon or from its files.
struct StoredHistory {
    log: EventLog,
    /// The message with which the daemon ended its list of events. `None` if the events were read
    /// from the files instead.
    end: Option<HistoryEnd>,
}

pub(super) const HISTORY: CommandSpec = CommandSpec {
    flags: &[
        Flag { short: Some('n'), ..option("newest", "N", "number of lines (default 20)") },
        switch("all", "all stored events, not only who was master"),
        switch("documents", "revisions of cluster.yaml: author, time, change"),
        Flag { short: Some('p'), ..switch("patch", "with --documents: all changes, as diffs") },
        JSON,
    ],
    about: "Prints who was master and when, as this node saw it, the newest last: why each\n\
            mastership ended, and when there was no master or this daemon was not running.\n\
            `quorate explain` explains the codes. ~ marks a duration whose start or end\n\
            this node did not see: a master crashed, or this daemon did. The history\n\
            is in history.log and history.log.1 in the state directory, 256 KiB each, and\n\
            is read from there if the daemon is not running.\n\
            With --documents, it prints the revisions of cluster.yaml that this node has\n\
            seen, at most 100 and 8 MiB, and reports missing ones.",
    exits: QUERYING,
    examples: "quorate history\n\
               quorate history --documents --patch  # the changes of cluster.yaml",
    ..spec("history", Query, "show who was master and when, across restarts", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let count = args.newest()?;
    let format = args.format();

    match ["all", "documents", "patch"].map(|flag| args.has(flag)) {
        [false, false, false] => {
            action(move |paths, console| masterships(paths, count, format, console))
        }
        [true, false, false] => action(move |paths, console| events(paths, count, format, console)),
        [false, true, with_patch] => {
            let detail = if with_patch { Detail::Patch } else { Detail::Summary };
            action(move |paths, console| documents::history(paths, count, detail, format, console))
        }
        [_, false, true] => Err(args.error("--patch needs --documents: it shows their changes")),
        [true, true, _] => Err(args.error(
            "--all prints events, --documents prints revisions of cluster.yaml: \
                            give one of them",
        )),
    }
}

/// Prints the last `count` periods of the history. A period is a time span in which one node was
/// master, or in which no master was known.
fn masterships(paths: &Paths, count: usize, format: Format, console: &mut Console<'_>) -> Outcome {
    let StoredHistory { log, end } = load_history(paths, console)?;
    let periods = if end.is_some() {
        masterships::periods(&log.events, end.as_ref())
    } else {
        // The events were read from the files, which do not say when the daemon stopped. Use the
        // time of the last write to the state file as an estimate.
        let written = last_write(&paths.state_dir.path);
        masterships::periods_without_daemon(&log.events, written.as_deref(), &clock::wall_text())
    };

    let newest = &periods[periods.len().saturating_sub(count)..];
    match format {
        Format::Json => newest.iter().try_for_each(|period| console.print_json(period))?,
        Format::Text => {
            let node = log.events.last().map_or("-", |event| &event.node);
            console.print(&table(node, newest, console.style))?;
        }
    }

    note_damage(&log, console);
    Ok(Exit::Done)
}

/// Prints the newest `count` stored events (`--all`).
fn events(paths: &Paths, count: usize, format: Format, console: &mut Console<'_>) -> Outcome {
    let log = load_history(paths, console)?.log;
    let newest = &log.events[log.events.len().saturating_sub(count)..];
    newest.iter().try_for_each(|event| print_event(event, format, console))?;
    note_damage(&log, console);
    Ok(Exit::Done)
}

fn note_damage(log: &EventLog, console: &mut Console<'_>) {
    if log.unreadable > 0 {
        console.note(&format!("{} damaged lines of the history were skipped", log.unreadable));
    }
}

/// Loads the history from the daemon or, if it is not running, from the state directory.
fn load_history(paths: &Paths, console: &mut Console<'_>) -> Result<StoredHistory, Failure> {
    let directory = &paths.state_dir.path;
    let file = directory.join(FILE);

    daemon_or_files(paths, request_history(paths), &file, console, |mut failure| {
        match EventLog::read(directory) {
            Ok(log) => Ok(StoredHistory { log, end: None }),
            Err(error) => {
                if error.kind() == io::ErrorKind::PermissionDenied {
                    failure.exit = Exit::Permission;
                }

                let is_missing = error.kind() == io::ErrorKind::NotFound;
                let why = if is_missing {
                    "does not exist yet".to_owned()
                } else {
                    format!("cannot be read: {error}")
                };
                failure.message += &format!(". {} {why}", file.display());
                Err(failure)
            }
        }
    })
}

fn request_history(paths: &Paths) -> Result<StoredHistory, ClientError> {
    let (events, end) =
        Client::connect(&paths.socket, ANSWER_LIMIT)?.call_for_history(&Request::History {})?;
    Ok(StoredHistory { log: EventLog { events, unreadable: end.unreadable }, end: Some(end) })
}

/// Renders the periods as a table, which is 80 columns wide unless a cause is unusually long.
/// `node` is the node that observed them.
pub fn table(node: &str, periods: &[ReignReport], style: Style) -> String {
    let head = format!("who was master, as {node} saw it; times are UTC\n");
    let titles = row(style, ["FROM", "LASTED", "MASTER", "TERM", "ENDED"]);
    let lines = periods.iter().map(|period| line(period, style));
    let lines = core::iter::once(style.paint(Tone::Quiet, &titles)).chain(lines);
    lines.fold(style.paint(Tone::Quiet, &head), |text, line| format!("{text}{line}\n"))
}

/// Renders one period as a row of the table, with a known loss below it.
fn line(period: &ReignReport, style: Style) -> String {
    // The first 19 characters of the timestamp are the date and the time in whole seconds.
    let from: String = period.from.chars().take(19).collect::<String>().replace('T', " ");
    let inexact_mark = if period.exact { "" } else { "~" };
    let lasted = format!("{inexact_mark}{}", span(period.lasted_ms));
    let (who, tone) = match (&period.master, period.kind.as_str()) {
        (Some(master), MASTER) => (master.as_str(), None),
        (_, NOT_WATCHED) => ("(not watched)", Some(Tone::Quiet)),
        _ => ("no master", Some(Tone::Warn)),
    };
    let term = period.term.map_or(String::new(), |term| term.to_string());
    let cause = period.cause.as_ref().map(|cause| &cause.message);
    let ended = cause.or(period.ended.as_ref()).map_or("ongoing", String::as_str);

    let text = row(style, [&from, &lasted, who, &term, ended]);
    match (tone, &period.loss) {
        (Some(tone), _) => style.paint(tone, &text),
        (None, Some(loss)) => format!("{text}\n  {}", style.paint(Tone::Warn, loss)),
        (None, None) => text,
    }
}

fn row(style: Style, cells: [&str; 5]) -> String {
    let [from, lasted, who, term, ended] = cells;
    let who = style.fit(who, NAME_WIDTH);
    format!("{from:<19}  {lasted:<10}  {who}  {term:>5}  {ended}")
}
