//! `service pull`: installs the wanted service files on this node, and deletes those of removed
//! services, after root has confirmed that.
//!
//! The steps of a service run as root, and other nodes are not trusted with that. So each file is
//! fetched once, and the same text is checked, shown and written.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::time::Duration;

use quorate_config::settings::names;
use quorate_config::settings::paths::Paths;
use quorate_config::settings::service::{self, Service};
use quorate_config::settings::suggest::did_you_mean;
use quorate_config::wire::control::{Request, Response, StatusReport};
use quorate_config::wire::services::{
    FileAnswer, FileNames, FileQuery, ServiceProblem, ServiceRequest,
};
use quorate_protocol::text::one_line;
use quorate_protocol::types::NodeId;
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};

use super::services::{self, file_of, unchanged};
use crate::args::Args;
use crate::client::{self, ANSWER_LIMIT, Answer, ClientError};
use crate::command::CommandGroup::Services;
use crate::command::{
    CommandSpec, DRY_RUN, Flag, Operand, Parsed, UNREACHABLE, action, spec, switch,
};
use crate::edit::rebase::answers_yes;
use crate::input;
use crate::terminal::console::{Console, Outcome};
use crate::terminal::diff::{service_difference, unmasked_difference};

const FETCH_WITHIN: Duration = Duration::from_secs(15);
const MESSAGE_BYTES_MAX: usize = 600;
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

/// How root agrees to the installation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Consent {
    Ask,
    Given,
    DryRun,
    NoTerminal,
}

struct Pull<'a> {
    paths: &'a Paths,
    status: StatusReport,
    consent: Consent,
    is_forced: bool,
}

/// A service file that is ready to be installed.
struct PulledFile {
    name: String,
    /// The local file with which it was compared; empty if there is none.
    old: String,
    text: String,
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
    /// A service that fails does not hold up the others. The first failure sets the exit code.
    fn run(&self, mut selected: BTreeSet<String>, console: &mut Console<'_>) -> Outcome {
        let master = self.master()?;
        let FileAnswer::Names(names) = self.fetch(master, FileQuery::Names)? else {
            return Err(self.unexpected_reply());
        };
        let is_removed = |name: &String| names.wanted.get(name) == Some(&None);
        let named = selected.clone();
        if selected.is_empty() {
            selected = &names.in_force | &names.required;
            selected.extend(names.wanted.keys().cloned());
            if !selected.iter().all(|name| service::is_name(name)) {
                return Err(unchanged(Exit::BadData, &format!("{master} sent an invalid name")));
            }
            selected.retain(|it| !is_removed(it) || file_of(self.paths, it).exists());
            self.note_other_services(&selected, &names, console);
        }
        self.note_mistakes(master, console);
        self.warn_of_risks(&selected, console);
        // Removals come first: a new service may have the address or the unit of a removed one.
        let (removed, wanted): (Vec<_>, Vec<_>) = selected.into_iter().partition(is_removed);
        let removal = self.remove(&removed, console);
        let mut files = Vec::new();
        let mut exit = None;
        let mut report = |name: &str, failure: Failure, console: &mut Console<'_>| {
            console.note(&format!("quorate: service {name}: {}", printable(&failure.message)));
            exit.get_or_insert(failure.exit);
        };
        if let Err(failure) = removal {
            report(&removed.join(", "), failure, console);
        }
        for name in &wanted {
            let is_trial = names.tried_on.get(name) == Some(&self.status.node);
            let source = if is_trial && named.contains(name) {
                console.note(&format!(
                    "warning: {name} was changed on this node, and this pull takes that back. To \
                     keep the change, run quorate service pull on {master} instead"
                ));
                Ok((master, None))
            } else {
                self.source(name, &names, console)
            };
            match source.and_then(|source| self.review(name, source, console)) {
                Ok(file) => files.extend(file),
                Err(failure) if failure.exit == Exit::Done => {
                    return Err(unchanged(Exit::InputOutput, "standard output is closed"));
                }
                Err(failure) => report(name, failure, console),
            }
        }
        if !files.is_empty() && self.confirm(&question_about(&files), console)? {
            for file in &files {
                match self.install(file, console) {
                    Ok(()) => console.note(&format!("installed {}", file.name)),
                    Err(failure) => report(&file.name, failure, console),
                }
            }
        }
        Ok(exit.unwrap_or(Exit::Done))
    }

    fn master(&self) -> Result<&str, Failure> {
        if !self.status.may_lead() {
            let why = "this node cannot become master, so it needs no services. If the node is \
                       still joining, repeat the command when `quorate status` lists it as a voter";
            return Err(unchanged(Exit::No, why));
        }
        let master = self.status.master.as_ref().map(|it| it.id.as_str());
        master.filter(|it| NodeId::new(it).is_some()).ok_or_else(|| {
            let why = format!(
                "this node has no master: repeat the command when `quorate status` shows one. \
                 {BY_HAND}"
            );
            unchanged(Exit::TryAgain, &why)
        })
    }

    fn fetch(&self, node: &str, query: FileQuery) -> Result<FileAnswer, Failure> {
        let request = ServiceRequest::Fetch { node: node.to_owned(), query };
        let answer = client::ask(&self.paths.socket, &Request::Service { request }, FETCH_WITHIN);
        answer.map_err(|error| {
            let ClientError::Refused(why) = error else { return error.into() };
            Failure::new(Exit::TryAgain, format!("{}. {BY_HAND}", printable(&why)))
        })
    }

    fn unexpected_reply(&self) -> Failure {
        ClientError::UnexpectedReply(self.paths.socket.path.clone()).into()
    }

    fn note_mistakes(&self, master: &str, console: &mut Console<'_>) {
        let all = self.status.services.iter().flat_map(|it| &it.nodes);
        for mistake in all.filter(|it| it.node == master).filter_map(|it| it.mistake.as_ref()) {
            console.note(&format!(
                "note: a change on {master} is not in effect, and is not pulled: {}",
                printable(mistake)
            ));
        }
    }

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

    /// Names the services that the master does not know: one of 0.10 keeps no record of removals.
    fn note_other_services(
        &self,
        wanted: &BTreeSet<String>,
        names: &FileNames,
        console: &mut Console<'_>,
    ) {
        if wanted.is_empty() {
            console.note("the master has no services: see quorate help service add");
        }
        let all = self.status.services.iter();
        let all = all.filter(|it| it.nodes.iter().any(|it| it.digest.is_some())).map(|it| &it.name);
        let all = all.filter(|it| !wanted.contains(*it) && !names.wanted.contains_key(*it));
        for name in all.filter(|it| service::is_name(it)) {
            let advice = if file_of(self.paths, name).exists() {
                format!("It stays on this node until you run quorate service remove {name}")
            } else {
                format!("To copy it from another node, run quorate service pull {name}")
            };
            console.note(&format!("note: the master has no service {name}. {advice}"));
        }
    }

    /// Shows the local files of the `removed` services, and deletes them.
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
        let list = files.iter().map(|it| it.0).collect::<Vec<_>>().join(", ");
        if files.is_empty() || !self.confirm(&format!("Delete {list} on this node?"), console)? {
            return Ok(());
        }
        for (name, old) in files {
            self.refuse_if_changed(name, &old)?;
            if !self.is_removed(name)? {
                return Err(Failure::new(Exit::TryAgain, "it was added again: repeat the command"));
            }
            services::delete(self.paths, name)?;
            services::put_into_effect(self.paths, name, console)?;
            console.note(&format!("deleted {name}"));
        }
        Ok(())
    }

    /// Asks the master again, since root may have taken long to confirm.
    fn is_removed(&self, name: &str) -> Result<bool, Failure> {
        let FileAnswer::Names(names) = self.fetch(self.master()?, FileQuery::Names)? else {
            return Err(self.unexpected_reply());
        };
        Ok(names.wanted.get(name) == Some(&None))
    }

    /// The node that supplies a service, and the digest that its file must have.
    fn source<'a>(
        &'a self,
        name: &str,
        names: &'a FileNames,
        console: &mut Console<'_>,
    ) -> Result<(&'a str, Option<&'a String>), Failure> {
        let wanted = names.wanted.get(name).and_then(Option::as_ref);
        if names.in_force.contains(name) {
            return Ok((self.master()?, wanted));
        }
        let Some(sources) = names.sources.get(name) else {
            return Ok((self.other_source(name)?, None));
        };
        let sources: Vec<_> = sources.iter().map(String::as_str).collect();
        let is_heard = |id: &str| self.status.peers.iter().any(|it| it.id == id && it.heard);
        let own = sources.iter().find(|it| **it == self.status.node);
        if let Some(source) = own.or(sources.iter().find(|it| is_heard(it))) {
            return Ok((source, wanted));
        }
        let why = match sources[..] {
            [] => "no node has the wanted definition in effect".to_owned(),
            _ => {
                format!("no node with the wanted definition is reachable ({})", sources.join(", "))
            }
        };
        // An outdated definition is better than none.
        if let (false, Ok(source)) = (file_of(self.paths, name).exists(), self.other_source(name)) {
            console.note(&printable(&format!("note: {why}, so {name} comes from {source}")));
            return Ok((source, None));
        }
        Err(Failure::new(Exit::TryAgain, format!("{why}: see quorate service list")))
    }

    /// The node that supplies a service if the order of its definitions is of no help.
    fn other_source(&self, name: &str) -> Result<&str, Failure> {
        let service = services::find(&self.status, name).ok_or_else(|| {
            let known: Vec<_> = self.status.services.iter().map(|it| it.name.as_str()).collect();
            Failure::new(Exit::NoInput, format!("no node has it{}", did_you_mean(name, &known)))
        })?;
        let excluded = [ServiceProblem::Unreachable, ServiceProblem::NeverLeads].map(Some);
        let mut holders: Vec<_> = service.nodes.iter().collect();
        holders.retain(|it| it.digest.is_some() && !excluded.contains(&it.problem));
        let Some(first) = holders.iter().min_by_key(|it| it.node != self.status.node) else {
            let why = "no reachable node has a valid file in effect: see quorate service list";
            return Err(Failure::new(Exit::TryAgain, why));
        };
        if holders.iter().any(|it| it.digest != first.digest) {
            let nodes: Vec<_> = holders.iter().map(|it| it.node.as_str()).collect();
            let why = format!(
                "the master lacks it, and the files of {} differ. {BY_HAND}",
                names::listed(&nodes)
            );
            return Err(Failure::new(Exit::No, why));
        }
        Ok(&first.node)
    }

    /// Fetches, shows and checks one file. Returns none if there is nothing to install.
    fn review(
        &self,
        name: &str,
        (source, digest): (&str, Option<&String>),
        console: &mut Console<'_>,
    ) -> Result<Option<PulledFile>, Failure> {
        let old = self.local_text(name)?;
        if source == self.status.node && !old.is_empty() {
            let why = match (digest, self.master()? == source) {
                (_, true) => "this node is master",
                (Some(_), false) => "this node has the wanted definition",
                (None, false) => "the master lacks it",
            };
            console.print(&format!("{name}: nothing to pull, because {why}\n"))?;
            return Ok(None);
        }
        let FileAnswer::Text(text) = self.fetch(source, FileQuery::Text(name.to_owned()))? else {
            return Err(self.unexpected_reply());
        };
        let origin = printable(&format!("{name}.yaml on {source}"));
        refuse_invisible(&text, &origin)?;
        let new = service::parse(name, &text, &origin).map_err(input::invalid)?;
        if digest.is_some_and(|it| *it != new.digest) {
            let why = format!("it has just been changed on {source}: repeat the command");
            return Err(Failure::new(Exit::TryAgain, why));
        }
        let local = service::parse(name, &old, "").ok();
        let lost = if !self.is_forced
            && let Some(local) = &local
        {
            lost_interface(local, &new)
        } else {
            None
        };
        if text == old && self.is_in_force(&new) {
            console.print(&format!("{name} is up to date\n"))?;
            return Ok(None);
        }
        if let Some(interface) = lost
            && local.as_ref().is_some_and(|it| it.digest == new.digest)
        {
            console.print(&format!(
                "{name} differs only in its interfaces, and keeps {interface}; --force replaces it\n"
            ))?;
            return Ok(None);
        }
        let path = file_of(self.paths, name).display().to_string();
        let compared = if text == old { "" } else { &old };
        console.print(&self.difference(compared, &text, [&path, &origin]))?;
        if let Some(interface) = lost {
            let why = format!(
                "skipped, because only the local file names the interface {interface}. Make the \
                 change here with quorate service set {name}, or replace the file with --force"
            );
            return Err(Failure::new(Exit::NeedsForce, why));
        }
        if !services::could_run(self.paths, &new, &old, console)? && !self.is_forced {
            let why = "skipped, because this node could not run it. Correct the errors above and \
                       repeat the command, or install the file anyway with --force";
            return Err(Failure::new(Exit::NeedsForce, why));
        }
        Ok(Some(PulledFile { name: name.to_owned(), old, text }))
    }

    fn difference(&self, old: &str, new: &str, sides: [&str; 2]) -> String {
        // A mask could hide a command from the person who reviews the file.
        match self.consent {
            Consent::Ask | Consent::DryRun => unmasked_difference(old, new, sides),
            Consent::Given | Consent::NoTerminal => service_difference(old, new, sides),
        }
    }

    fn local_text(&self, name: &str) -> Result<String, Failure> {
        let path = file_of(self.paths, name);
        if path.exists() { input::read(&path) } else { Ok(String::new()) }
    }

    fn is_in_force(&self, service: &Service) -> bool {
        let report = services::find(&self.status, &service.name);
        let own = report.and_then(|it| it.on(&self.status.node));
        own.is_some_and(|it| it.digest.as_ref() == Some(&service.digest) && it.mistake.is_none())
    }

    fn confirm(&self, question: &str, console: &mut Console<'_>) -> Result<bool, Failure> {
        let question = format!("{question} [y/N]");
        match self.consent {
            Consent::Given => Ok(true),
            Consent::DryRun => Ok(false),
            Consent::Ask if answers_yes(&question, console)? => Ok(true),
            Consent::Ask => Err(unchanged(Exit::No, "declined")),
            Consent::NoTerminal => {
                Err(unchanged(Exit::NeedsForce, "there is no terminal to ask on; add --yes"))
            }
        }
    }

    fn install(&self, file: &PulledFile, console: &mut Console<'_>) -> Result<(), Failure> {
        self.refuse_if_changed(&file.name, &file.old)?;
        // A new file could add the service again.
        if self.is_removed(&file.name)? {
            return Err(Failure::new(Exit::TryAgain, "it has been removed since it was shown"));
        }
        // The old file may have been readable because it had no secrets.
        services::store(&file_of(self.paths, &file.name), &file.text, atomic_file::SECRET)?;
        services::activate(self.paths, &file.name, console).map(drop)
    }

    fn refuse_if_changed(&self, name: &str, shown: &str) -> Result<(), Failure> {
        if self.local_text(name)? == shown {
            return Ok(());
        }
        let why = "the local file has changed since it was shown: repeat the command";
        Err(Failure::new(Exit::TryAgain, why))
    }
}

fn question_about(files: &[PulledFile]) -> String {
    // The length reveals a file whose beginning has scrolled out of sight.
    let describe = |it: &PulledFile| {
        format!("{} ({})", it.name, names::count(it.text.lines().count(), "line"))
    };
    let list = files.iter().map(describe).collect::<Vec<_>>().join(", ");
    format!("Services run as root. Install {list} on this node?")
}

impl Answer for FileAnswer {
    fn from_response(response: Response) -> Option<Self> {
        if let Response::ServiceFiles { files } = response { Some(files) } else { None }
    }
}

/// A message that may quote another node.
fn printable(message: &str) -> String {
    one_line(message, MESSAGE_BYTES_MAX)
}

/// The YAML reader refuses control characters. A reviewer would also miss those of zero width.
fn refuse_invisible(text: &str, origin: &str) -> Result<(), Failure> {
    // After a letter, `escape_debug` keeps combining marks, and escapes all that is not printable.
    let is_invisible = |c: &char| {
        !c.is_ascii_graphic() && *c != '\t' && format!("a{c}").escape_debug().count() > 2
    };
    for (number, line) in (1_usize..).zip(text.lines()) {
        if let Some(code) = line.chars().find(is_invisible).map(u32::from) {
            let why = format!(
                "line {number} of {origin} contains the invisible character U+{code:04X}: remove \
                 the character there, and reload quorate"
            );
            return Err(Failure::new(Exit::BadData, why));
        }
    }
    Ok(())
}

/// An interface that `local` names and `new` does not. Such names may differ between nodes.
fn lost_interface<'a>(local: &'a Service, new: &Service) -> Option<&'a String> {
    interfaces(local).find(|name| interfaces(new).all(|it| it != *name))
}

fn interfaces(service: &Service) -> impl Iterator<Item = &String> {
    let of_addresses = service.addresses.iter().filter_map(|it| it.interface.as_ref());
    let of_routes = service.routes.iter().filter_map(|it| it.interface.as_ref());
    of_addresses.chain(of_routes).chain(&service.interfaces)
}
