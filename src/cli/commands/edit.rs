//! `quorate edit` opens the committed cluster.yaml in the user's editor, and proposes the result to
//! the cluster.
//!
//! If the edited text is invalid, the editor is opened again with the error message inserted above
//! the offending line. The user's text is never lost: if the command fails, the temporary file is
//! kept.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_client::input::{self, invalid};
use quorate_settings::ConfigError;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::review::EditReview;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::environment;

use crate::args::Args;
use crate::command::CommandGroup::Control;
use crate::command::{CommandSpec, EDITING, Flag, Parsed, REBASE, WAIT, action, spec, switch};
use crate::edit::current::CurrentDocument;
use crate::edit::propose::{DECIDED_WITHIN, conclude, is_moved, unchanged};
use crate::edit::readmission::refuse_revoked;
use crate::edit::rebase::{self, Draft, RebaseMode};
use crate::edit::review;
use crate::edit::run_plan::{self, StepCounter};
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::difference;

/// The prefix of the error lines that are inserted into the edited file. These lines are removed
/// again before the text is parsed.
const MARK: &str = "#! ";
/// The name of the temporary file, which is also used in error messages.
const NAME: &str = "cluster.yaml";

/// The temporary file that is being edited.
struct EditBuffer {
    directory: PathBuf,
}

impl EditBuffer {
    /// Creates the file with the contents `text`, in a new directory that only this user can
    /// access.
    fn create(text: &str) -> io::Result<Self> {
        let mut number = 0;
        let directory = loop {
            let name = format!("quorate-edit-{}-{number}", std::process::id());
            let directory = std::env::temp_dir().join(name);
            match DirBuilder::new().mode(0o700).create(&directory) {
                Ok(()) => break directory,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
                Err(error) => return Err(error),
            }
        };

        let buffer = Self { directory };
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(buffer.file())?;
        file.write_all(text.as_bytes())?;
        Ok(buffer)
    }

    fn file(&self) -> PathBuf {
        self.directory.join(NAME)
    }

    /// Deletes the file and its directory.
    fn remove(&self) {
        // The error is ignored. If the removal fails, the user's own text merely stays behind in a
        // private directory, which is harmless.
        let _ = fs::remove_dir_all(&self.directory);
    }

    /// Appends the path of the file to the error message, so that the user can recover the text.
    fn mention_in(&self, failure: Failure) -> Failure {
        let kept = format!("your text is kept in {}", self.file().display());
        Failure::new(failure.exit, format!("{}\n{kept}", failure.message))
    }
}

const FORCE: Flag = switch("force", "do not ask before a public page changes on the side");

pub(super) const EDIT: CommandSpec = CommandSpec {
    flags: &[REBASE, FORCE, WAIT],
    about: "Opens cluster.yaml in $VISUAL, $EDITOR or vi, and applies what you save to the\n\
            whole cluster. If the text has an error, the editor opens again and shows the\n\
            error above its line. To give up, leave the editor without a change. A\n\
            rejected text is saved in a file, whose path is printed.\n\n\
            If somebody else has committed an edit meanwhile, both changes are shown. If\n\
            the edits changed different lines, you are asked whether to merge them.\n\
            --rebase merges them without asking.",
    exits: EDITING,
    examples: "quorate edit",
    ..spec("edit", Control, "edit cluster.yaml", edit)
};

fn edit(args: &mut Args) -> Parsed {
    let timeout = args.duration("wait", DECIDED_WITHIN)?;
    let mode = if args.has("rebase") { RebaseMode::Given } else { RebaseMode::Asked };
    let flags = EditFlags { timeout, mode, is_forced: args.has("force") };

    action(move |paths, console| {
        let before = CurrentDocument::of(&paths.socket)?;
        before.require_secrets()?;

        let source = &before.document.source;
        let masked = source.masked_text();
        let buffer = EditBuffer::create(&masked)?;
        let edit = match edited_text(&buffer, masked, &before.document) {
            Ok(edit) => edit,
            Err(failure) => return Err(buffer.mention_in(failure)),
        };

        if edit.document.source == *source {
            buffer.remove();
            let report = unchanged(&paths.socket, &before.report, timeout)?;
            if is_moved(&report) {
                // The user has changed nothing, and someone else has committed an edit in the
                // meantime. There is nothing to conflict with, so only print a note.
                console.note(&report.message);
                return Ok(Exit::Done);
            }
            return conclude(report, Format::Text, console);
        }

        let outcome = propose_edit(&paths.socket, before, edit, flags, console);
        match outcome {
            Ok(exit) => {
                buffer.remove();
                Ok(exit)
            }
            Err(failure) => Err(buffer.mention_in(failure)),
        }
    })
}

#[derive(Clone, Copy)]
struct EditFlags {
    timeout: Duration,
    /// Whether the user must confirm a merge.
    mode: RebaseMode,
    is_forced: bool,
}

/// Proposes `edit` as the new cluster.yaml. `before` is the revision that the user edited.
///
/// If someone else's edit is committed first, the two edits can be merged and proposed again.
fn propose_edit(
    socket: &ResolvedPath,
    mut before: CurrentDocument,
    mut edit: ReviewedEdit,
    EditFlags { timeout, mode, is_forced }: EditFlags,
    console: &mut Console<'_>,
) -> Outcome {
    loop {
        let ReviewedEdit { document, review } = &edit;
        review::show_warnings(review, console);
        refuse_revoked(socket, &before, document)?;
        let title = format!("revision {}", before.report.revision);
        console.print(&difference(&before.document.source, &document.source, [&title, "yours"]))?;
        review::show_consequences(review, console);
        if !is_forced {
            review::confirm_pages(review, console)?;
        }

        let step_counter = StepCounter::default();
        let report = run_plan::propose_steps(
            socket,
            before.report.revision,
            &before.document,
            document,
            timeout,
            step_counter,
            console,
        )?;
        if !is_moved(&report) {
            return conclude(report, Format::Text, console);
        }

        // Another edit was committed first. Offer to merge the user's text with it.
        let draft = Draft { base: &before, text: &document.source, name: "yours" };
        match rebase::offer(socket, &draft, mode, console)? {
            Some((theirs, merged)) if merged.document.source == theirs.document.source => {
                return conclude(
                    unchanged(socket, &theirs.report, timeout)?,
                    Format::Text,
                    console,
                );
            }
            Some((theirs, merged)) => {
                edit = ReviewedEdit::of(&theirs.document, merged).map_err(invalid)?;
                before = theirs;
            }
            None => return conclude(report, Format::Text, console),
        }
    }
}

/// Opens the editor repeatedly until the text is acceptable. `before` is the committed cluster.yaml,
/// and `masked` is its text as the buffer has it.
fn edited_text(
    buffer: &EditBuffer,
    masked: String,
    before: &ClusterDocument,
) -> Result<ReviewedEdit, Failure> {
    let mut previous_text = masked;
    loop {
        open_editor(&buffer.file())?;
        let shown = input::read(&buffer.file())?;
        let text = unmarked(&shown);

        let edited = EditedDocument::of_text(before, &text, NAME);
        let problem = match edited.and_then(|edited| ReviewedEdit::of(before, edited)) {
            Ok(edit) => return Ok(edit),
            Err(problem) => problem,
        };

        // Give up if the user has left the invalid text unchanged. Also give up if there is no
        // terminal for another attempt.
        if text == previous_text || !io::stdin().is_terminal() {
            return Err(invalid(problem));
        }

        fs::write(buffer.file(), marked(&text, &problem))?;
        previous_text = text;
    }
}

/// An edited cluster.yaml that the review has not refused.
struct ReviewedEdit {
    document: ClusterDocument,
    review: EditReview,
}

impl ReviewedEdit {
    fn of(before: &ClusterDocument, edited: EditedDocument) -> Result<Self, ConfigError> {
        Ok(Self { review: review::accepted(before, &edited)?, document: edited.document })
    }
}

/// Returns `text` with the error message inserted above the line that it refers to.
fn marked(text: &str, problem: &ConfigError) -> String {
    let at = problem.line.unwrap_or(1).saturating_sub(1);
    let message = problem.to_string();
    let note: String = message.lines().map(|line| format!("{MARK}{}\n", line.trim())).collect();
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let (above, below) = lines.split_at(at.min(lines.len()));
    [above.concat(), note, below.concat()].concat()
}

/// Returns `text` without the error lines that `marked` inserted.
fn unmarked(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.starts_with(MARK)).collect()
}

/// Opens `file` in the user's editor. As in other programs, the command comes from `VISUAL` or
/// `EDITOR`, and is run by the shell.
#[expect(clippy::disallowed_methods, reason = "the person's editor is started here only")]
fn open_editor(file: &Path) -> Result<(), Failure> {
    let named = ["VISUAL", "EDITOR"].into_iter().filter_map(|name| std::env::var(name).ok());
    let editor = named.into_iter().find(|command| !command.trim().is_empty());
    let editor = editor.unwrap_or_else(|| "vi".to_owned());

    let status = Command::new("/bin/sh")
        .args(["-c", &format!("{editor} \"$1\""), "quorate"])
        .arg(file)
        .env_remove(environment::SECRET)
        .status();
    let status = match status {
        Ok(status) if status.success() => return Ok(()),
        // The editor ran, but failed. (Exit code 127 would mean that the shell did not find the
        // editor.)
        Ok(status) if status.code() != Some(127) => status,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        // Either the editor or the shell itself was not found.
        Ok(_) | Err(_) => {
            let message = format!(
                "there is no editor `{editor}` here, or no /bin/sh to run it: name one in $EDITOR, \
                 or change the output of `quorate show` elsewhere and pass it to `quorate apply -`"
            );
            return Err(Failure::new(Exit::No, message));
        }
    };

    let message = format!("the editor `{editor}` failed with {status}; nothing was changed");
    Err(Failure::new(Exit::No, message))
}
