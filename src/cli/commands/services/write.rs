//! `quorate service add` and `quorate service set`, which write this node's file for a service.
//!
//! Both commands take the same steps:
//!
//! 1. Build the new text of the file from the `KEY=VALUE` arguments.
//! 2. Print the difference, and check that this node could run the service. A dry run ends here.
//! 3. Write the file, and make the service runner reload it. If another command has changed the
//!    file since step 1, start over instead.
//! 4. Make the cluster record the file as the wanted definition.
//! 5. Tell the operator what remains to be done on the other nodes.

use std::fs;
use std::os::unix::fs::MetadataExt;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::paths::Paths;
use quorate_settings::{ConfigError, assignment, extension, masks, names, service, service_edit};
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::services::ServiceReport;

use super::control::is_listed_as_stopped;
use super::file::{FileBase, file_of, read_installed, store, unchanged};
use super::preflight::run_preflight;
use super::rollout::{activate, advise_pull, record_as_wanted};
use super::{command_line, find, service_name};
use crate::args::Args;
use crate::command::{Parsed, action};
use crate::commands::service_watch;
use crate::terminal::console::Console;
use crate::terminal::diff::service_difference;

/// How often a command tries to write a file that other commands keep changing.
const ATTEMPTS_MAX: usize = 32;

/// A change to this node's file for a service.
pub struct FileChange<'a> {
    /// The name of the service.
    pub name: &'a str,
    /// The current text of the file. It is empty if the file does not exist.
    pub old: &'a str,
    /// The text to write.
    pub new: &'a str,
}

/// Parses `service add` or `service set`.
pub(super) fn parse(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    let is_add = args.command == Some("service add");
    let mut operands = Vec::new();
    while let Some(operand) = args.operand()? {
        operands.push(operand);
    }
    let is_dry_run = args.has("dry-run");
    let is_forced = args.has("force");

    // At least one `KEY=VALUE` operand is required. The exception is `service set NAME --force`,
    // which declares the unchanged file to be the version that all nodes should have.
    if operands.is_empty() && (is_add || !is_forced) {
        let usage = format!(
            "write quorate {} {name} address=192.0.2.10, for example",
            args.command.unwrap_or_default()
        );
        return Err(args.error(format!("KEY=VALUE is missing: {usage}")));
    }

    // Build the file's text as `service add` would. `service set` does not use this text, but
    // building it also validates the keys.
    let pairs =
        assignment::pairs(service::file().top, &operands, None).map_err(|why| args.error(why))?;
    let added_text = service_edit::added(&pairs).map_err(|why| args.error(why))?;

    let service = name.clone();
    let attempt = move |paths: &Paths, console: &mut Console<'_>| {
        let path = file_of(paths, &name);
        let old =
            if is_add && !path.exists() { String::new() } else { read_installed(paths, &name)? };

        // Convert the old file to its canonical spelling before editing it. That fails if the file
        // is invalid. Edit it as it is in that case, because the arguments may repair it.
        let base = service::usual_spelling(&old).unwrap_or(old.clone());
        let edited = if is_add {
            added_text.clone()
        } else {
            service_edit::changed(&base, &pairs).map_err(|why| unchanged(Exit::BadData, &why))?
        };
        let normalized = service::usual_spelling(&edited).map_err(invalid_definition)?;
        let new = restore_secrets(&normalized, &base)?;
        service_edit::review(&base, &new, &pairs).map_err(|why| unchanged(Exit::BadData, &why))?;

        // Show the change, and check that this node could run the new definition.
        let change = FileChange { name: &name, old: &old, new: &new };
        let can_run = change.preview(paths, console)?;
        if !can_run && !is_forced {
            return Err(unchanged(
                Exit::NeedsForce,
                "this node could not run the service; --force writes the file anyway",
            ));
        }
        if is_dry_run {
            return Ok(FileBase::Current);
        }

        if change.install(paths, console)? == FileBase::Outdated {
            return Ok(FileBase::Outdated);
        }

        // A service that was removed while it was stopped is still listed as stopped. If the daemon
        // does not answer, `install` has already reported that.
        if is_add && matches!(is_listed_as_stopped(&paths.socket, &name), Ok(true)) {
            console.note(&format!(
                "next: cluster.yaml lists {name} as stopped, so run quorate service start {name}"
            ));
        }

        // Recommend a monitoring check for addresses that the old file did not have. For `service
        // add`, pretend that the old file was empty, so that all addresses count as new.
        let previous = if is_add { "" } else { old.as_str() };
        FileChange { old: previous, ..change }.advise_check(paths, console);
        Ok(FileBase::Current)
    };

    action(move |paths, console| {
        // A node without CMD may get a file, so that the nodes can change to files one by one.
        let has_own_program = command_line::status_for(paths, &service)
            .is_some_and(|status| command_line::is_own(&status, &service));
        if has_own_program
            || (!is_add && command_line::status_without_file(paths, &service).is_some())
        {
            return Err(command_line::refusal_to_change());
        }

        for _ in 0..ATTEMPTS_MAX {
            match attempt(paths, console)? {
                FileBase::Current => return Ok(Exit::Done),
                FileBase::Outdated => {
                    console.note("another command has changed the file first: starting over")
                }
            }
        }
        Err(unchanged(Exit::CannotCreate, "other commands keep changing the file"))
    })
}

impl FileChange<'_> {
    /// Prints the difference, and any problems with the new definition. Returns whether this node
    /// could run the service.
    pub fn preview(&self, paths: &Paths, console: &mut Console<'_>) -> Result<bool, Failure> {
        let service = service::parse(self.name, self.new, "").map_err(invalid_definition)?;
        let path = file_of(paths, self.name).display().to_string();

        console.print(&service_difference(self.old, self.new, [&path, "wanted"]))?;
        run_preflight(paths, &service, self.old, console)
    }

    /// Writes the file, puts it into effect, and records it as the definition that all nodes should
    /// have. Does nothing if the file no longer has the text `old`.
    pub fn install(&self, paths: &Paths, console: &mut Console<'_>) -> Result<FileBase, Failure> {
        let name = self.name;
        let path = file_of(paths, name);
        // Fetch the status before writing the file. It shows whether this node has missed a change
        // made on another node. After the write, that would be impossible to tell.
        let status_before = client::status(&paths.socket, ANSWER_LIMIT).ok();

        // A new file is readable only by its owner. An existing file keeps its permissions, limited
        // to at most `rw-r--r--`.
        if self.new != self.old {
            let mode = fs::metadata(&path).map_or(atomic_file::SECRET, |old| old.mode() & 0o644);
            if store(&path, self.old, self.new, mode, console)? == FileBase::Outdated {
                return Ok(FileBase::Outdated);
            }
        }

        // It is not an error if no daemon is running, or if the cluster cannot record the change.
        // In those cases, `activate` or `record_as_wanted` only prints a note.
        let Some(status) = activate(paths, name, console)? else { return Ok(FileBase::Current) };
        if !record_as_wanted(paths, name, console) {
            return Ok(FileBase::Current);
        }

        // The rest of this function only prints advice about the other nodes.
        let Some(report) = find(&status, name) else { return Ok(FileBase::Current) };
        let new_digest = report.on(&status.node).and_then(|copy| copy.digest.as_ref());
        if let Some(report_before) = status_before.as_ref().and_then(|before| find(before, name)) {
            warn_of_superseded_change(report_before, &status.node, new_digest, console);
        }
        advise_other_nodes(report, new_digest, console);
        Ok(FileBase::Current)
    }

    /// Recommends a monitoring check if the addresses of the service have changed.
    fn advise_check(&self, paths: &Paths, console: &mut Console<'_>) {
        // The small build has no monitoring.
        if !extension::is_full() {
            return;
        }

        let old = service::parse(self.name, self.old, "").ok();
        let Ok(new) = service::parse(self.name, self.new, "") else { return };
        if old.is_some_and(|old| old.addresses == new.addresses) {
            return;
        }

        // If the daemon does not answer, `install` has already reported that.
        let Ok(document) = client::committed(&paths.socket) else { return };
        if let Some(advice) = service_watch::check_advice(&new, &document.body) {
            console.note(&format!("note: {advice}"));
        }
    }
}

/// Replaces the masked secrets in `text` with their values from the `stored` file. `text` contains
/// masked secrets if the operator has copied an argument from the output of `quorate service show`.
fn restore_secrets(text: &str, stored: &str) -> Result<String, Failure> {
    masks::restored_service(text, stored).ok_or_else(|| {
        let why = "an argument has the mask of a secret that this service does not have: type \
                   the secret itself";
        unchanged(Exit::BadData, why)
    })
}

/// Converts `problem` to a failure without a file position. The text was built from command-line
/// arguments, so a line number would not help the operator.
fn invalid_definition(problem: ConfigError) -> Failure {
    let mut lines = vec![problem.message];
    lines.extend(problem.hint);
    unchanged(Exit::BadData, &lines.join("\n  "))
}

/// Warns if writing the new file has discarded someone else's change. That happens if the service
/// was changed on another node, and this node had not pulled that change yet.
///
/// `before` is the service's report from before the write, and `new_digest` is the digest of the
/// new file.
fn warn_of_superseded_change(
    before: &ServiceReport,
    own_node: &str,
    new_digest: Option<&String>,
    console: &mut Console<'_>,
) {
    let was_outdated = before.on(own_node).is_some_and(|copy| copy.differs);
    let replaces_wanted = before.wanted.as_ref().is_some_and(|wanted| Some(wanted) != new_digest);
    if !was_outdated || !replaces_wanted {
        return;
    }

    // This write has replaced a definition that was made on another node. Find the nodes that still
    // have that definition, because the operator can restore it from any of them.
    let sources = before.nodes.iter().filter(|copy| copy.digest == before.wanted);
    let sources: Vec<_> = sources.map(|copy| copy.node.as_str()).collect();
    if !sources.is_empty() {
        let name = &before.name;
        console.note(&format!(
            "note: this node had not pulled the last change, so its file supersedes that of \
             {}. To take that back, run quorate service set {name} --force there",
            names::listed(&sources)
        ));
    }
}

/// Tells the operator how to update the nodes whose definition differs from `new_digest`.
fn advise_other_nodes(
    report: &ServiceReport,
    new_digest: Option<&String>,
    console: &mut Console<'_>,
) {
    let with_files = report.nodes.iter().filter(|copy| !copy.is_from_command_line());
    let outdated = with_files.filter(|copy| copy.digest.as_ref() != new_digest);
    let nodes: Vec<&str> = outdated.map(|copy| copy.node.as_str()).collect();
    advise_pull(&nodes, console);
}
