//! `quorate edit`: opens the committed cluster.yaml in the user's editor, again with the error
//! above its line until it is valid, and then proposes it. A text that the user has typed is never
//! lost.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::extension::unrecognized_renames;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::{ConfigError, cluster, destination, masks};
use quorate_config::wire::control::DocumentReport;
use quorate_system::failure::{Exit, Failure};

use crate::args::Args;
use crate::client::committed;
use crate::command::CommandGroup::Control;
use crate::command::{CommandSpec, EDITING, Parsed, REBASE, WAIT, action, spec};
use crate::edit::propose::{
    DECIDED_WITHIN, check, comparable, conclude, is_moved, require_secrets, unchanged,
    warn_of_outdated_voters,
};
use crate::edit::readmission::refuse_revoked;
use crate::edit::rebase::{self, Draft, RebaseMode};
use crate::edit::run_plan::{self, StepCounter};
use crate::input::{self, invalid};
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::difference;

/// Start of the lines with an error message, which are removed from the text.
const MARK: &str = "#! ";
/// Name of the text in messages.
const NAME: &str = "cluster.yaml";

/// The temporary file that is being edited.
struct EditBuffer {
    directory: PathBuf,
}

impl EditBuffer {
    /// Creates the file in a directory that only this user can read.
    fn set(text: &str) -> io::Result<Self> {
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

    fn clear(&self) {
        // What is left there is the user's own text, in the user's own directory.
        let _ = fs::remove_dir_all(&self.directory);
    }

    /// Adds to an error where the text is kept.
    fn kept(&self, failure: Failure) -> Failure {
        let kept = format!("your text is kept in {}", self.file().display());
        Failure::new(failure.exit, format!("{}\n{kept}", failure.message))
    }
}

pub(super) const EDIT: CommandSpec = CommandSpec {
    flags: &[REBASE, WAIT],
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
    let rebase = args.has("rebase");
    action(move |paths, console| {
        let before = comparable(committed(&paths.socket)?);
        require_secrets(&before.body)?;
        let buffer = EditBuffer::set(&masks::masked(&before.body))?;
        let text = match edited_text(&buffer, &before.body, console) {
            Ok(text) => text,
            Err(failure) => return Err(buffer.kept(failure)),
        };
        if text == before.body {
            buffer.clear();
            let report = unchanged(&paths.socket, &before, timeout)?;
            if is_moved(&report) {
                // The user has asked for nothing, so another edit is no conflict.
                console.note(&report.message);
                return Ok(Exit::Done);
            }
            return conclude(report, Format::Text, console);
        }
        let mode = if rebase { RebaseMode::Given } else { RebaseMode::Asked };
        let outcome = carry_out(&paths.socket, before, text, timeout, mode, console);
        match outcome {
            Ok(exit) => {
                buffer.clear();
                Ok(exit)
            }
            Err(failure) => Err(buffer.kept(failure)),
        }
    })
}

/// Proposes `text` in place of `before`, merged with what others changed meanwhile if the user
/// wants that.
fn carry_out(
    socket: &ResolvedPath,
    mut before: DocumentReport,
    mut text: String,
    timeout: Duration,
    mode: RebaseMode,
    console: &mut Console<'_>,
) -> Outcome {
    unrecognized_renames(&before.body, &text).iter().for_each(|note| console.note(note));
    warn_of_outdated_voters(socket, &text, console)?;
    loop {
        refuse_revoked(socket, &before, &text)?;
        let names = [format!("revision {}", before.revision), "yours".to_owned()];
        console.print(&difference(&before.body, &text, [&names[0], &names[1]]))?;
        let none = StepCounter::default();
        let report = run_plan::carry_out(
            socket,
            before.revision,
            &before.body,
            &text,
            timeout,
            none,
            console,
        )?;
        if !is_moved(&report) {
            return conclude(report, Format::Text, console);
        }
        let draft = Draft { base: &before, text: &text, name: "yours" };
        match rebase::offer(socket, &draft, mode, console)? {
            Some((theirs, merged)) if merged == theirs.body => {
                return conclude(unchanged(socket, &theirs, timeout)?, Format::Text, console);
            }
            Some(next) => (before, text) = next,
            None => return conclude(report, Format::Text, console),
        }
    }
}

/// Opens the editor until the text is valid.
fn edited_text(
    buffer: &EditBuffer,
    before: &str,
    console: &mut Console<'_>,
) -> Result<String, Failure> {
    let stored = |text: &str| {
        destination::refuse_moved_masks(text, before, NAME)?;
        cluster::usual_spelling(&masks::restored(text, before), NAME)
    };
    let mut last = masks::masked(before);
    loop {
        open_editor(&buffer.file())?;
        let shown = input::read(&buffer.file())?;
        let text = unmarked(&shown);
        let checked =
            ClusterDocument::parse(&text, NAME).and_then(|it| check(before, &it, &text, NAME));
        let problem = match checked.and_then(|notes| Ok((notes, stored(&text)?))) {
            Ok((notes, text)) => {
                notes.iter().for_each(|note| console.note(note));
                return Ok(text);
            }
            Err(problem) => problem,
        };
        // A user who leaves the editor without a change after an error gives up.
        if text == last || !io::stdin().is_terminal() {
            return Err(invalid(problem));
        }
        fs::write(buffer.file(), marked(&text, &problem))?;
        last = text;
    }
}

/// `text` with the error message above its line.
fn marked(text: &str, problem: &ConfigError) -> String {
    let at = problem.line.unwrap_or(1).saturating_sub(1);
    let words = problem.to_string();
    let note: String = words.lines().map(|line| format!("{MARK}{}\n", line.trim())).collect();
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let (above, below) = lines.split_at(at.min(lines.len()));
    [above.concat(), note, below.concat()].concat()
}

fn unmarked(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.starts_with(MARK)).collect()
}

/// Opens the user's editor as other programs do: `VISUAL` or `EDITOR`, run by the shell.
#[expect(clippy::disallowed_methods, reason = "the person's editor is started here only")]
fn open_editor(file: &Path) -> Result<(), Failure> {
    let named = ["VISUAL", "EDITOR"].into_iter().filter_map(|name| std::env::var(name).ok());
    let editor = named.into_iter().find(|words| !words.trim().is_empty());
    let editor = editor.unwrap_or_else(|| "vi".to_owned());
    let status = Command::new("/bin/sh")
        .args(["-c", &format!("{editor} \"$1\""), "quorate"])
        .arg(file)
        .status();
    let status = match status {
        Ok(status) if status.success() => return Ok(()),
        // The shell's code for a command that it does not find.
        Ok(status) if status.code() != Some(127) => status,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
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
