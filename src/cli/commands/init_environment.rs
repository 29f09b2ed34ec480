//! The internal command with which the scripts for runit and OpenRC read /etc/quorate/environment.
//!
//! The daemon cannot read that file itself, because it may run as a user who has no access to it.

use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use quorate_client::input::cannot_read;
use quorate_settings::env_file;
use quorate_system::failure::{Exit, Failure};

use crate::command::CommandGroup::Internal;
use crate::command::{CommandSpec, Operand, action, spec};
use crate::terminal::console::{Console, Outcome};

pub(super) const INIT_ENVIRONMENT: CommandSpec = CommandSpec {
    operand: Operand::One("FILE"),
    ..spec("init-environment", Internal, "print variables, quoted for a shell", |args| {
        let path = PathBuf::from(args.operands.pop().unwrap_or_default());
        action(move |_, console| print_exports(&path, console))
    })
};

/// Prints an `export` command for each variable in the file at `path`.
fn print_exports(path: &Path, console: &mut Console<'_>) -> Outcome {
    let shown = path.display().to_string();
    let bytes = fs::read(path).map_err(|error| cannot_read(&shown, &error))?;
    let file = env_file::parse_for_daemon(bytes);

    for (line, why) in &file.warnings {
        console.note(&format!("quorate: {shown}:{line}: {why}"));
    }
    // A token in a later line would become part of a value that the daemon may log.
    if file.has_open_quote {
        return Err(Failure::new(Exit::Config, format!("close the quote in {shown}")));
    }

    let mut script = Vec::new();
    for (name, value) in &file.variables {
        // Within single quotes, only the single quote is special to a shell.
        let parts: Vec<_> = value.as_bytes().split(|byte| *byte == b'\'').collect();
        script.extend(format!("export {name}='").bytes());
        script.extend(parts.join(br"'\''".as_slice()));
        script.extend(b"'\n");
    }
    console.print_bytes(&script)?;
    Ok(Exit::Done)
}
