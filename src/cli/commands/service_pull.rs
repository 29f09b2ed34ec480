//! `quorate service pull`: installs the cluster's current service files on this node, and deletes
//! the files of removed services. Root has to confirm both.
//!
//! The *wanted* definition of a service is the version of its file that every node should have. It
//! is identified by a digest.
//!
//! The steps of a service run as root, so a file from another node is not trusted until the user
//! has reviewed it. Each file is fetched only once. The other node thus cannot show one text for
//! the review and supply another for the installation.
//!
//! `Pull::run` takes these steps:
//!
//! 1. Ask the master for the list of services.
//! 2. Show the files of removed services, and delete them after a confirmation.
//! 3. For each other service, choose the node to fetch from (module `source`). Then fetch, show and
//!    check its file (module `review`).
//! 4. Install all files that have passed, after one confirmation.
//!
//! A confirmation can take a long time. The local file and the master's list are therefore checked
//! again directly before each file is deleted or written.

mod source;
mod review;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::time::Duration;

use quorate_client::client::STOPPED_FOR_MAINTENANCE;
use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_client::input;
use quorate_protocol::text::one_line;
use quorate_protocol::types::NodeId;
use quorate_settings::main_service::NAME as MAIN;
use quorate_settings::paths::Paths;
use quorate_settings::{names, service};
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{Request, StatusReport};
use quorate_wire::services::{FileAnswer, FileNames, FileQuery, ServiceRequest};

use self::source::Source;
use super::services::{self, FileBase, command_line, file_of, unchanged};
use crate::args::Args;
use crate::command::CommandGroup::Services;
use crate::command::{
    CommandSpec, DRY_RUN, Flag, Operand, Parsed, UNREACHABLE, action, spec, switch,
};
use crate::edit::rebase::ask_yes_or_no;
use crate::terminal::console::{Console, Outcome};
use crate::terminal::diff::{service_difference, unmasked_difference};

/// Timeout for one request that the daemon forwards to another node.
const FETCH_WITHIN: Duration = Duration::from_secs(15);
/// The maximum length, in bytes, of a message that quotes text from another node. A longer message
/// is truncated.
const MESSAGE_BYTES_MAX: usize = 600;
/// The advice that is appended to the message if the files cannot be pulled.
const BY_HAND: &str = "You can also copy the service files by hand, and then reload quorate";

pub(super) const PULL: CommandSpec = CommandSpec {
    operand: Operand::Many("SERVICE"),
    flags: &[
        Flag {
            short: Some('y'),
            ..switch("yes", "proceed without asking; mask secrets in the output")
        },
        DRY_RUN,
        switch("force", "ignore failed checks and local interface names"),
    ],
    about: "Run it as root on each node that can become master. It fetches the wanted\n\
            definition of each service, or of the named ones, from a node that has it, and\n\
            shows how the local files would change. After you confirm, it installs the\n\
            files and puts them into effect. Read them first: their commands run as root.\n\
            It also offers to delete the files of removed services. Programs, units and\n\
            secret files are not copied. If you name a service that was changed on this\n\
            node, and no master has had that change, the master's file replaces it.",
    exits: &[
        (1, "declined, this node is never master, or the nodes' files differ"),
        (65, "a file is invalid, or contains invisible characters"),
        (66, "there is no such service"),
        UNREACHABLE,
        (73, "a file cannot be written"),
        (75, "a file cannot be fetched, or is not in effect yet; see the message"),
        (77, "permission denied: run it as root"),
        (107, "it needs --yes or --force; see the message"),
    ],
    examples: "quorate service pull\nquorate service pull web --yes",
    ..spec("service pull", Services, "bring the services of this node up to date", parse)
};

/// How the user confirms the changes, depending on the flags and on standard input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Consent {
    /// The user is prompted on the terminal.
    Ask,
    /// `--yes` was given.
    Given,
    /// `--dry-run` was given: the changes are shown, but not made.
    DryRun,
    /// `--yes` is missing, and there is no terminal on which to prompt the user.
    NoTerminal,
}

/// The context of one run of `service pull`.
struct Pull<'a> {
    paths: &'a Paths,
    /// The local daemon's status at the start of the command.
    status: StatusReport,
    consent: Consent,
    is_forced: bool,
}

/// A service file that is ready to be installed.
struct PulledFile {
    name: String,
    /// The text of the local file that `text` was compared with. Empty if there is no local file.
    old: String,
    /// The fetched text.
    text: String,
}

/// Prints the failure of each service that cannot be pulled, and remembers the exit code of the
/// first failure.
#[derive(Default)]
struct FailureLog {
    first_exit: Option<Exit>,
}

impl FailureLog {
    fn report(&mut self, name: &str, failure: &Failure, console: &mut Console<'_>) {
        console.note(&format!("quorate: service {name}: {}", printable(&failure.message)));
        self.first_exit.get_or_insert(failure.exit);
    }
}

fn parse(args: &mut Args) -> Parsed {
    let mut named = BTreeSet::new();
    while !args.operands.is_empty() {
        named.insert(services::service_name(args)?);
    }

    let consent = match (args.has("dry-run"), args.has("yes")) {
        (true, _) => Consent::DryRun,
        (false, true) => Consent::Given,
        (false, false) if io::stdin().is_terminal() => Consent::Ask,
        (false, false) => Consent::NoTerminal,
    };
    let is_forced = args.has("force");

    action(move |paths, console| {
        let status = client::status(&paths.socket, ANSWER_LIMIT)?;
        Pull { paths, status, consent, is_forced }.run(named, console)
    })
}

impl Pull<'_> {
    /// Pulls the `selected` services, or all services if `selected` is empty.
    ///
    /// A failure of one service does not prevent the others from being pulled. The first failure
    /// determines the exit code.
    fn run(&self, mut selected: BTreeSet<String>, console: &mut Console<'_>) -> Outcome {
        let master = self.master()?;
        let names = self.fetch_names(master)?;
        let is_removed = |name: &String| is_marked_removed(&names, name);

        // Remember which services the user has named on the command line. If there are none, select
        // every service that the master knows.
        let named = selected.clone();
        if selected.is_empty() {
            selected = &names.in_force | &names.required;
            selected.extend(names.wanted.keys().cloned());
            if !selected.iter().all(|name| service::is_name(name)) {
                return Err(unchanged(Exit::BadData, &format!("{master} sent an invalid name")));
            }

            // A removed service matters only while this node still has its file.
            selected.retain(|name| !is_removed(name) || file_of(self.paths, name).exists());
            self.note_other_services(&selected, &names, console);
        }

        let mut failures = FailureLog::default();
        if command_line::defines(&self.status, MAIN) && selected.remove(MAIN) {
            if named.contains(MAIN) {
                failures.report(MAIN, &command_line::refusal_to_change(), console);
            } else {
                console.note(&format!("note: {}", command_line::EXPLANATION));
            }
        }

        self.note_invalid_files(master, console);
        self.warn_of_risks(&selected, console);

        // Removals come first: a new service may have the address or the unit of a removed one.
        let (removed, wanted): (Vec<_>, Vec<_>) = selected.into_iter().partition(is_removed);
        if let Err(failure) = self.remove(&removed, console) {
            failures.report(&removed.join(", "), &failure, console);
        }

        // Fetch, show and check every file before the user is asked to confirm.
        let mut files = Vec::new();
        for name in &wanted {
            // A service may have been changed on a follower without the master having pulled that
            // change yet. `tried_on` then names that follower.
            //
            // If it is this node, and the user has named the service explicitly, undo the change by
            // pulling the master's file.
            let is_changed_here = names.tried_on.get(name) == Some(&self.status.node);
            let source = if is_changed_here && named.contains(name) {
                console.note(&format!(
                    "warning: {name} was changed on this node, and this pull takes that back. To \
                     keep the change, run quorate service pull on {master} instead"
                ));
                Ok(Source { node: master, digest: None })
            } else {
                self.source(name, &names, console)
            };

            match source.and_then(|source| self.review(name, source, console)) {
                Ok(Some(file)) => files.push(file),
                Ok(None) => {}
                // `Console::print` reports a broken pipe as a failure with `Exit::Done`. The user
                // has not seen the files then, so do not install them.
                Err(failure) if failure.exit == Exit::Done => {
                    return Err(unchanged(Exit::InputOutput, "standard output is closed"));
                }
                Err(failure) => failures.report(name, &failure, console),
            }
        }

        if !files.is_empty() && self.confirm(&question_about(&files), console)? {
            for file in &files {
                match self.install(file, console) {
                    Ok(()) => console.note(&format!("installed {}", file.name)),
                    Err(failure) => failures.report(&file.name, &failure, console),
                }
            }
        }

        Ok(failures.first_exit.unwrap_or(Exit::Done))
    }

    /// Returns the master's name. Fails if there is no master, or if this node cannot become master
    /// and therefore needs no service files.
    fn master(&self) -> Result<&str, Failure> {
        if !self.status.may_lead() {
            let why = "this node cannot become master, so it needs no services. If the node is \
                       still joining, repeat the command when `quorate status` lists it as a voter";
            return Err(unchanged(Exit::No, why));
        }

        // The master's name comes from another node and is printed later, so accept only a valid
        // node name. An invalid name is treated as if there were no master.
        let master = self.status.master.as_ref().map(|it| it.id.as_str());
        master.filter(|it| NodeId::new(it).is_some()).ok_or_else(|| {
            let why = if self.status.suspended.is_some() {
                format!("{STOPPED_FOR_MAINTENANCE}, so no node acts as master. {BY_HAND}")
            } else {
                format!(
                    "this node has no master: repeat the command when `quorate status` shows one. \
                     {BY_HAND}"
                )
            };
            unchanged(Exit::TryAgain, &why)
        })
    }

    /// Sends `query` to `node` through the local daemon, and returns the answer.
    fn fetch(&self, node: &str, query: FileQuery) -> Result<FileAnswer, Failure> {
        let request = ServiceRequest::Fetch { node: node.to_owned(), query };
        let answer = client::ask(&self.paths.socket, &Request::Service { request }, FETCH_WITHIN);
        answer.map_err(|error| {
            let ClientError::Refused(why) = error else { return error.into() };
            Failure::new(Exit::TryAgain, format!("{}. {BY_HAND}", printable(&why)))
        })
    }

    /// Fetches the list of services from `master`.
    fn fetch_names(&self, master: &str) -> Result<FileNames, Failure> {
        let FileAnswer::Names(names) = self.fetch(master, FileQuery::Names)? else {
            return Err(self.unexpected_reply());
        };
        Ok(names)
    }

    fn unexpected_reply(&self) -> Failure {
        ClientError::UnexpectedReply(self.paths.socket.path.clone()).into()
    }

    /// Prints a note for each service file on the master that has an error and is not in effect.
    fn note_invalid_files(&self, master: &str, console: &mut Console<'_>) {
        let all = self.status.services.iter().flat_map(|it| &it.nodes);
        for mistake in all.filter(|it| it.node == master).filter_map(|it| it.mistake.as_ref()) {
            console.note(&format!(
                "note: a change on {master} is not in effect, and is not pulled: {}",
                printable(mistake)
            ));
        }
    }

    /// Warns if the definition to be pulled has already failed on some node, or if the pull would
    /// discard a conflicting local change.
    fn warn_of_risks(&self, selected: &BTreeSet<String>, console: &mut Console<'_>) {
        for name in selected {
            let service = services::find(&self.status, name);
            let own = service.and_then(|it| it.on(&self.status.node));

            if own.is_some_and(|it| it.differs)
                && let Some(failure) = service.and_then(|it| it.failure_of_wanted())
            {
                console.note(&format!(
                    "warning: the new definition of {name} has failed on {}: {}",
                    failure.node,
                    printable(&failure.detail())
                ));
            }

            if own.is_some_and(|it| it.conflicts) {
                console.note(&format!(
                    "warning: the file of {name} on this node conflicts with a change on another \
                     node, and a pull discards it. quorate service set {name} --force keeps it"
                ));
            }
        }
    }

    /// Prints a note for each service that exists on some node, but is unknown to the master.
    ///
    /// The cluster has no record that such a service was removed, so its file is not deleted.
    fn note_other_services(
        &self,
        wanted: &BTreeSet<String>,
        names: &FileNames,
        console: &mut Console<'_>,
    ) {
        if wanted.is_empty() {
            console.note("the master has no services: see quorate help service add");
        }

        let defined = self
            .status
            .services
            .iter()
            .filter(|service| service.nodes.iter().any(|node| node.digest.is_some()));
        let unknown_to_master = defined
            .map(|service| &service.name)
            .filter(|name| !wanted.contains(*name) && !names.wanted.contains_key(*name));
        for name in unknown_to_master.filter(|name| service::is_name(name)) {
            let advice = if file_of(self.paths, name).exists() {
                format!("It stays on this node until you run quorate service remove {name}")
            } else {
                format!("To copy it from another node, run quorate service pull {name}")
            };
            console.note(&format!("note: the master has no service {name}. {advice}"));
        }
    }

    /// Shows the local files of the `removed` services, and deletes them if the user confirms.
    fn remove(&self, removed: &[String], console: &mut Console<'_>) -> Result<(), Failure> {
        let mut files = Vec::new();
        for name in removed {
            let old = self.local_text(name)?;
            let path = file_of(self.paths, name);
            if path.exists() {
                let sides = [&path.display().to_string(), "removed from the cluster"];
                console.print(&self.difference(&old, "", sides))?;
                files.push((name.as_str(), old));
            } else {
                console.print(&format!("{name} was removed, and this node has no file of it\n"))?;
            }
        }

        let list = files.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        if files.is_empty() || !self.confirm(&format!("Delete {list} on this node?"), console)? {
            return Ok(());
        }

        for (name, old) in files {
            // The user may have taken a long time to confirm. Check again that the local file is
            // unchanged, and that the cluster still lists the service as removed.
            if !self.is_removed(name)? {
                return Err(Failure::new(Exit::TryAgain, "it was added again: repeat the command"));
            }

            let path = file_of(self.paths, name);
            let lock = services::lock(&path, console);
            FileBase::of(&path, &old)?.require_current()?;
            services::delete(self.paths, name)?;
            drop(lock);

            services::put_into_effect(self.paths, name, console)?;
            console.note(&format!("deleted {name}"));
        }

        Ok(())
    }

    /// Returns whether the service `name` is currently marked as removed. This queries the master
    /// again, because the user may have taken a long time to confirm.
    fn is_removed(&self, name: &str) -> Result<bool, Failure> {
        let names = self.fetch_names(self.master()?)?;
        Ok(is_marked_removed(&names, name))
    }

    /// Returns the diff from `old` to `new`. `sides` holds the labels of the two texts.
    fn difference(&self, old: &str, new: &str, sides: [&str; 2]) -> String {
        // If a person reviews the file, show its secrets unmasked. A mask could hide a malicious
        // command from the reviewer.
        match self.consent {
            Consent::Ask | Consent::DryRun => unmasked_difference(old, new, sides),
            Consent::Given | Consent::NoTerminal => service_difference(old, new, sides),
        }
    }

    /// Returns the text of the local file of the service `name`, or an empty string if there is
    /// none.
    fn local_text(&self, name: &str) -> Result<String, Failure> {
        let path = file_of(self.paths, name);
        if path.exists() { input::read(&path) } else { Ok(String::new()) }
    }

    /// Returns whether to make the changes, and prompts the user if necessary. Returns false for a
    /// dry run. Fails if the user declines or cannot be asked.
    fn confirm(&self, question: &str, console: &mut Console<'_>) -> Result<bool, Failure> {
        let question = format!("{question} [y/N]");
        match self.consent {
            Consent::Given => Ok(true),
            Consent::DryRun => Ok(false),
            Consent::Ask if ask_yes_or_no(&question, console)? => Ok(true),
            Consent::Ask => Err(unchanged(Exit::No, "declined")),
            Consent::NoTerminal => {
                Err(unchanged(Exit::NeedsForce, "there is no terminal to ask on; add --yes"))
            }
        }
    }

    /// Writes a reviewed service file, and puts it into effect.
    fn install(&self, file: &PulledFile, console: &mut Console<'_>) -> Result<(), Failure> {
        // Check that the service has not been removed in the meantime. Writing its file could add
        // it to the cluster again.
        if self.is_removed(&file.name)? {
            return Err(Failure::new(Exit::TryAgain, "it has been removed since it was shown"));
        }

        // Always restrict the file's permissions. The old file may have been readable by others
        // because it had no secrets, but the new text may contain some.
        let path = file_of(self.paths, &file.name);
        services::store(&path, &file.old, &file.text, atomic_file::SECRET, console)?
            .require_current()?;
        services::activate(self.paths, &file.name, console).map(drop)
    }
}

/// Returns whether the cluster has removed the service `name`. The cluster marks a removed service
/// with an entry in `wanted` whose digest is `None`.
fn is_marked_removed(names: &FileNames, name: &str) -> bool {
    names.wanted.get(name) == Some(&None)
}

/// Returns the confirmation prompt for installing `files`.
fn question_about(files: &[PulledFile]) -> String {
    // Include each file's line count. If the start of a long file has scrolled off the screen, the
    // user can then notice that.
    let describe = |file: &PulledFile| {
        format!("{} ({})", file.name, names::count(file.text.lines().count(), "line"))
    };
    let list = files.iter().map(describe).collect::<Vec<_>>().join(", ");
    format!("Services run as root. Install {list} on this node?")
}

/// Makes `message` safe to print by reducing it to one line of limited length. It may contain text
/// from another node, which is not trusted.
fn printable(message: &str) -> String {
    one_line(message, MESSAGE_BYTES_MAX)
}
