//! The commands for services: `service add`, `set` and `remove` on this node, and `service
//! list`, `show`, `stop`, `start` and `restart` for the cluster.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_config::assessment;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::paths::{Paths, ResolvedPath, SYSTEM_CONFIG};
use quorate_config::settings::service::{self, NAME_RULE, STOPPED_KEY, Service, ServiceAddress};
use quorate_config::settings::suggest::did_you_mean;
use quorate_config::settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_config::settings::{
    ConfigError, assignment, cluster, extension, masks, names, service_edit,
};
use quorate_config::wire::control::{Request, SCHEMA, StatusReport};
use quorate_config::wire::findings::Finding;
use quorate_config::wire::services::{
    OLDER_RELEASE, RECORDED_ADDRESSES_MAX, ServiceProblem, ServiceReport, ServiceRequest,
    ServiceState,
};
use quorate_node::runner::trial::{Trial, TrialResult};
use quorate_node::runner::{self, StartedBy, files, helper};
use quorate_system::atomic_file;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::init::Init;
use serde::Serialize;

use super::service_watch;
use crate::args::{Args, UsageError};
use crate::client::{self, ANSWER_LIMIT, ClientError};
use crate::command::CommandGroup::{Internal, Services};
use crate::command::{
    Access, CommandSpec, DENIED, DRY_RUN, Flag, JSON, NO_ANSWER, Operand, Parsed, UNDECIDED,
    UNREACHABLE, WAIT, action, spec, switch,
};
use crate::edit::change::Change;
use crate::init_service::{self, InitService};
use crate::input;
use crate::query::selection::{SELECTING, Selection};
use crate::takeover::Takeover;
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::diff::service_difference;
use crate::terminal::style::{Style, Tone};
use crate::terminal::table::TextTable;

const RELOAD_WITHIN: Duration = Duration::from_secs(15);
/// How long a command waits for a service to stop or to start.
const CHANGE_WITHIN: Duration = Duration::from_secs(120);
/// How long a node may take to learn of a service that the master has just got.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(50);

const FORCE: Flag = switch("force", "write the file although this node could not run it");
const WRITING: &[(u8, &str)] = &[
    (65, "the file would be invalid; see the message"),
    (66, "there is no such service"),
    (73, "the file cannot be written"),
    (75, "the file is written, but not in effect yet; see the message"),
    (77, "permission denied: run it as root"),
    (107, "this node could not run the service: see --force"),
];
const SWITCHING: &[(u8, &str)] =
    &[(1, "rejected, or the service has failed; see the message"), UNREACHABLE, UNDECIDED, DENIED];

pub(super) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("SERVICE"),
    flags: &[JSON],
    about: "Shows the state of each service, where it runs and since when, and which other\n\
            nodes are ready to take it over. You can run this command on any node.",
    exits: SELECTING,
    access: Access::Remote,
    examples: "quorate service list",
    ..spec("service list", Services, "list the services, and where they run", list)
};

pub(super) const SHOW: CommandSpec = CommandSpec {
    name: "service show",
    operand: Operand::One("SERVICE"),
    summary: "show a service and this node's file for it",
    about: "Secrets are masked. The file is shown only to root on the node, not over --host.\n\
            With --json, the output is that of `quorate service list SERVICE`.",
    examples: "quorate service show web",
    ..LIST
};

pub(super) const ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("SERVICE", "KEY=VALUE"),
    flags: &[DRY_RUN, FORCE],
    about: "Writes services/SERVICE.yaml beside node.yaml, and puts it into effect. An\n\
            existing service of that name is replaced. Run this command as root on one\n\
            node, and then `service pull` on every other node that may become master.\n\n\
            Typical keys are address=192.0.2.10, run.unit=nginx, check.http=URL and\n\
            health.process=haproxy. A repeated key adds an item to its list. A value in\n\
            brackets or braces is YAML. All keys are in configuration.md.",
    exits: WRITING,
    examples: "quorate service add web address=192.0.2.10\n\
               quorate service add web address=192.0.2.10 run.unit=nginx",
    ..spec("service add", Services, "add a service to this node, or replace it", write)
};

pub(super) const SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("SERVICE", "KEY=VALUE"),
    flags: &[DRY_RUN, FORCE],
    about: "Takes the keys of `service add`, and leaves the rest of the file as it is.\n\
            KEY= without a value removes a key. Steps restart only if they have changed.\n\
            address=IP replaces all addresses. If it is unclear which step or probe is\n\
            meant, the command changes nothing, and prints the whole list to type.\n\n\
            The result becomes the wanted definition, which the other nodes pull. With\n\
            --force and no key, this node's file becomes the wanted one as it is.",
    exits: WRITING,
    examples: "quorate service set web check.http=http://127.0.0.1/health",
    ..spec("service set", Services, "change keys of a service on this node", write)
};

pub(super) const REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    about: "On the master, removes the service from the cluster: it stops, and starts on no\n\
            node again. `service pull` then deletes its file on the other nodes. On any\n\
            other node, the command only deletes the local file. While the cluster has the\n\
            service, a node without it becomes master only as the last resort.",
    exits: &[(73, "the file cannot be deleted"), WRITING[3], WRITING[4]],
    examples: "quorate service remove web",
    ..spec("service remove", Services, "remove a service", remove)
};

pub(super) const STOP: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    flags: &[DRY_RUN, WAIT],
    about: "The service runs on no node until `service start`. A stopped service does not\n\
            affect whether a node is eligible. cluster.yaml records the stop. The\n\
            command waits up to two minutes until the master has stopped the service.",
    exits: SWITCHING,
    access: Access::Remote,
    examples: "quorate service stop web",
    ..spec("service stop", Services, "stop a service in the whole cluster", switch_service)
};

pub(super) const START: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    flags: &[DRY_RUN, WAIT],
    about: "Waits up to two minutes until the service is running, and fails if the service\n\
            crashes within five seconds after that.",
    exits: SWITCHING,
    access: Access::Remote,
    examples: "quorate service start web",
    ..spec("service start", Services, "start a service that was stopped", switch_service)
};

pub(super) const RESTART: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE"),
    about: "The master stops the steps and starts them again. It keeps the addresses and\n\
            mastership. Waits up to two minutes until the service is running, and fails if\n\
            the service crashes within five seconds after that.",
    exits: &[SWITCHING[0], UNREACHABLE, NO_ANSWER, DENIED],
    access: Access::Remote,
    examples: "quorate service restart web",
    ..spec("service restart", Services, "restart the steps of a service", restart)
};

pub(super) const RUNNER: CommandSpec = CommandSpec {
    flags: &[switch("child", "end with the daemon that has started it")],
    access: Access::Daemon,
    ..spec(runner::NAME, Internal, "run the services of this node", |args| {
        let started_by = if args.has("child") { StartedBy::Daemon } else { StartedBy::Init };
        action(move |paths, _| {
            runner::run(paths, started_by)
                .map(|()| Exit::Done)
                .map_err(|why| Failure::new(Exit::TryAgain, why))
        })
    })
};

pub(super) const STEP: CommandSpec = CommandSpec {
    operand: Operand::Trailing("WORD"),
    ..spec(helper::NAME, Internal, "run one step of a service", |args| {
        let words = std::mem::take(&mut args.operands);
        action(move |_, _| Ok(helper::run(&words)))
    })
};

/// The output of `quorate services --json`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServicesReport {
    /// The version of this format.
    pub schema: u32,
    /// The services of all nodes, by name.
    pub services: Vec<ServiceReport>,
}

fn list(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();
    action(move |paths, console| {
        let mut status = client::status(&paths.socket, ANSWER_LIMIT)?;
        selection.retain(&mut status.services, |service| &service.name)?;
        let services = status.services.clone();
        match format {
            Format::Json => console.print_json(&ServicesReport { schema: SCHEMA, services })?,
            Format::Text if services.is_empty() => {
                console.note("there are no services: see quorate help service add")
            }
            Format::Text => console.print(&table(&status, console.style))?,
        }
        if let Some(name) = selection.detailed() {
            match masked_file(paths, name) {
                Ok(text) => console.print(&text)?,
                Err(why) => console.note(&format!("the service file is not shown: {why}")),
            }
        }
        Ok(Exit::Done)
    })
}

/// This node's file of the service, below a heading.
fn masked_file(paths: &Paths, name: &str) -> Result<String, String> {
    if paths.socket.remote.is_some() {
        return Err("run this command as root on a node".to_owned());
    }
    let path = file_of(paths, name);
    let text = read(&path, name).map_err(|failure| failure.message)?;
    let text = service::usual_spelling(&text).map_err(|problem| problem.message)?;
    let lines = masks::masked_service(&text).trim_end().replace('\n', "\n  ");
    Ok(format!("\nSettings in {}\n  {lines}\n", path.display()))
}

fn table(status: &StatusReport, style: Style) -> String {
    let mut table =
        TextTable::new(&["SERVICE", "STATE", "NODE", "SINCE", "READY", "ADDRESSES"], style);
    for service in &status.services {
        let others = service.nodes.iter().filter(|it| Some(&it.node) != service.node.as_ref());
        let ready: Vec<_> = others.filter(|it| it.ready).map(|it| it.node.as_str()).collect();
        let ready = if ready.is_empty() { "none".to_owned() } else { ready.join(",") };
        let addresses: Vec<_> = service.addresses.iter().map(String::as_str).collect();
        let addresses = if addresses.is_empty() {
            "-".to_owned()
        } else {
            names::abridged(&addresses, addresses.len())
        };
        let since =
            service.since.as_ref().and_then(|it| Some(format!("{}Z", it.split_once('.')?.0)));
        let [node, since] = [&service.node, &since].map(|it| it.as_deref().unwrap_or("-"));
        let causes = remarks(status, service);
        let reason =
            service.reason.clone().filter(|it| !causes.iter().any(|cause| cause.contains(it)));
        let remarks = reason.into_iter().chain(causes).chain(service.warnings.iter().cloned());
        let is_gone = service.removed && service.state == ServiceState::Stopped;
        let state = if is_gone { "removed" } else { service.state.word() };
        let cells = [&service.name, state, node, since, &ready, &addresses];
        table.add_with_remarks(&cells, tone(service), remarks.collect());
    }
    table.text().trim_start_matches('\n').to_owned()
}

/// The causes that keep nodes from running `service`, with their remedies.
fn remarks(status: &StatusReport, service: &ServiceReport) -> Vec<String> {
    let all = &status.findings;
    let is_relevant = |it: &&Finding| {
        let is_unready = |id: &String| service.nodes.iter().any(|it| it.node == *id && !it.ready);
        match &it.service {
            Some(name) => *name == service.name && it.node.is_some(),
            None => {
                it.node.as_ref().is_some_and(|id| !service.removed && is_unready(id))
                    && assessment::bars(it, Some(&service.name))
            }
        }
    };
    let causes = assessment::Causes::of(all);
    let mut remarks = Vec::new();
    for finding in all.iter().filter(|it| it.needs_action()).filter(is_relevant) {
        let root = causes.root_of(finding);
        let remark = format!("{}: {}", root.message, root.advice);
        remarks.extend(Some(remark).filter(|it| !remarks.contains(it)));
    }
    remarks
}

fn tone(service: &ServiceReport) -> Tone {
    match service.state {
        ServiceState::Running => Tone::Good,
        ServiceState::Failed | ServiceState::Idle => Tone::Bad,
        ServiceState::Starting
        | ServiceState::Stopping
        | ServiceState::Stopped
        | ServiceState::Backup => Tone::Warn,
    }
}

pub(super) fn service_name(args: &mut Args) -> Result<String, UsageError> {
    let name = args.name("SERVICE")?.to_lowercase();
    if service::is_name(&name) { Ok(name) } else { Err(args.error(format!("{name}: {NAME_RULE}"))) }
}

pub fn file_of(paths: &Paths, name: &str) -> PathBuf {
    files::path_of(&service::directory(&paths.config.path), name)
}

fn write(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    let is_new = args.command == Some("service add");
    let usage = format!(
        "write quorate {} {name} address=192.0.2.10, for example",
        args.command.unwrap_or_default()
    );
    let mut words = Vec::new();
    while let Some(word) = args.operand()? {
        words.push(word);
    }
    let is_dry_run = args.has("dry-run");
    let is_forced = args.has("force");
    if words.is_empty() && (is_new || !is_forced) {
        return Err(args.error(format!("KEY=VALUE is missing: {usage}")));
    }
    let pairs =
        assignment::pairs(service::file().top, &words, None).map_err(|why| args.error(why))?;
    let added = service_edit::added(&pairs).map_err(|why| args.error(why))?;
    action(move |paths, console| {
        let path = file_of(paths, &name);
        let old = if is_new && !path.exists() { String::new() } else { read(&path, &name)? };
        // The arguments may repair a file that is invalid now.
        let base = service::usual_spelling(&old).unwrap_or(old.clone());
        let text = if is_new {
            added
        } else {
            service_edit::changed(&base, &pairs).map_err(|why| unchanged(Exit::BadData, &why))?
        };
        let text = service::usual_spelling(&text).map_err(invalid)?;
        let text = masks::restored_service(&text, &base).ok_or_else(|| {
            let why = "an argument has the mask of a secret that this service does not have: type \
                       the secret itself";
            unchanged(Exit::BadData, why)
        })?;
        if !preview(paths, &name, [&old, &text], console)? && !is_forced {
            return Err(unchanged(
                Exit::NeedsForce,
                "this node could not run the service; --force writes the file anyway",
            ));
        }
        if is_dry_run {
            return Ok(Exit::Done);
        }
        let exit = install(paths, &name, [&old, &text], console)?;
        advise_check(paths, &name, [if is_new { "" } else { &old }, &text], console);
        Ok(exit)
    })
}

/// Recommends a check of addresses that the file `old` did not have. The small build has no checks.
fn advise_check(paths: &Paths, name: &str, [old, text]: [&str; 2], console: &mut Console<'_>) {
    if !extension::is_full() {
        return;
    }
    let [old, new] = [old, text].map(|it| service::parse(name, it, "").ok());
    let Some(new) = new else { return };
    if old.is_some_and(|old| old.addresses == new.addresses) {
        return;
    }
    // A daemon that does not answer was reported before.
    let document = client::committed(&paths.socket).ok();
    if let Some(advice) = document.and_then(|it| service_watch::check_advice(&new, &it.body)) {
        console.note(&format!("note: {advice}"));
    }
}

/// Shows how the file of a service would change. Returns whether this node could run it.
pub fn preview(
    paths: &Paths,
    name: &str,
    [old, text]: [&str; 2],
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let service = service::parse(name, text, "").map_err(invalid)?;
    let path = file_of(paths, name).display().to_string();
    console.print(&service_difference(old, text, [&path, "wanted"]))?;
    could_run(paths, &service, old, console)
}

/// Prints what would keep this node from running `service` in place of the file `old`.
pub(super) fn could_run(
    paths: &Paths,
    service: &Service,
    old: &str,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let name = &service.name;
    let path = file_of(paths, &service.name);
    let before = service::parse(name, old, "").ok();
    let trial = trial(paths)?;
    let mut results = examine(paths, &trial, service, before.as_ref());
    let mut new = service.addresses.clone();
    new.retain(|it| before.as_ref().is_none_or(|before| !before.addresses.contains(it)));
    results.extend(conflicts(&paths.socket, &trial, name, new));
    let problems = results.iter().filter(|it| !matches!(it, TrialResult::Fine(_)));
    let is_fine = print_results(problems, console)?;
    // For a user who forgot sudo the trial fails too, and --force would not help.
    let directory = path.ancestors().skip(1).find(|it| it.exists());
    if !is_fine && let Some(directory) = directory {
        rustix::fs::access(directory, rustix::fs::Access::WRITE_OK)
            .map_err(|errno| cannot("write", directory, &errno.into()))?;
    }
    Ok(is_fine)
}

/// Writes the file of a service, puts it into effect, and makes it the wanted definition.
pub fn install(
    paths: &Paths,
    name: &str,
    [old, text]: [&str; 2],
    console: &mut Console<'_>,
) -> Outcome {
    let path = file_of(paths, name);
    let before = client::status(&paths.socket, ANSWER_LIMIT).ok();
    if text != old {
        let mode = fs::metadata(&path).map_or(atomic_file::SECRET, |old| old.mode() & 0o644);
        store(&path, text, mode)?;
    }
    let Some(status) = activate(paths, name, console)? else { return Ok(Exit::Done) };
    let is_chosen = choose(paths, name, console);
    if !is_chosen {
        return Ok(Exit::Done);
    }
    let Some(service) = find(&status, name) else { return Ok(Exit::Done) };
    let digest = service.on(&status.node).and_then(|it| it.digest.as_ref());
    let before = before.as_ref().and_then(|it| find(it, name));
    if let Some(before) = before.filter(|it| it.on(&status.node).is_some_and(|it| it.differs)) {
        let sources = before.nodes.iter().filter(|it| it.digest == before.wanted);
        let sources: Vec<_> = sources.map(|it| it.node.as_str()).collect();
        if before.wanted.as_ref().is_some_and(|it| Some(it) != digest) && !sources.is_empty() {
            console.note(&format!(
                "note: this node had not pulled the last change, so its file supersedes that of \
                 {}. To take that back, run quorate service set {name} --force there",
                names::listed(&sources)
            ));
        }
    }
    let others = service.nodes.iter().filter(|it| it.digest.as_ref() != digest);
    let (older, others): (Vec<_>, Vec<_>) =
        others.partition(|it| it.problem == Some(ServiceProblem::OlderRelease));
    for it in older {
        console.note(&format!("note: {} is the last resort, since {OLDER_RELEASE}", it.node));
    }
    let others: Vec<_> = others.iter().map(|it| it.node.as_str()).collect();
    let master = status.master.as_ref().map(|it| it.id.as_str()).filter(|it| others.contains(it));
    if let Some(master) = master
        && !is_ordered(paths, name)
    {
        console.note(&format!(
            "next: copy the file to the master, {master}, and reload quorate there. Its release \
             does not record changes on other nodes, so a pull would undo this one"
        ));
    } else {
        advise_pull(&others, console);
    }
    Ok(Exit::Done)
}

/// Whether the cluster records a wanted definition of the service. A master of 0.10 does not.
fn is_ordered(paths: &Paths, name: &str) -> bool {
    let is_recorded = || known(&paths.socket, name).is_ok_and(|it| it.wanted.is_some());
    let began = Stopwatch::start();
    while !is_recorded() {
        if began.left_of(KNOWN_WITHIN).is_zero() {
            return false;
        }
        pause(POLL_EVERY);
    }
    true
}

/// Has the cluster record what this node has of the service. Returns whether that has succeeded.
fn choose(paths: &Paths, name: &str, console: &mut Console<'_>) -> bool {
    let request = Request::Service { request: ServiceRequest::Choose(name.to_owned()) };
    let note = |error: &ClientError| {
        console.note(&format!(
            "note: the change is in effect on this node, but the cluster has not recorded it yet: \
             {error}. When there is a master, check quorate service list: if this node has missed \
             a change, that shows a conflict"
        ));
    };
    client::ask::<()>(&paths.socket, &request, RELOAD_WITHIN).inspect_err(note).is_ok()
}

fn advise_pull(nodes: &[&str], console: &mut Console<'_>) {
    if !nodes.is_empty() {
        console.note(&format!("next: run quorate service pull on {}", names::listed(nodes)));
    }
}

/// Puts a file that was written into effect. Returns the status after that, if the daemon runs.
pub(super) fn activate(
    paths: &Paths,
    name: &str,
    console: &mut Console<'_>,
) -> Result<Option<StatusReport>, Failure> {
    start_runner(paths, console);
    let status = put_into_effect(paths, name, console)?;
    let service = status.as_ref().and_then(|it| find(it, name));
    for warning in service.iter().flat_map(|it| &it.warnings) {
        console.note(&format!("note: {warning}"));
    }
    Ok(status)
}

pub(super) fn read(path: &Path, name: &str) -> Result<String, Failure> {
    if !path.exists() && service::is_name(name) {
        let message = format!("this node has no service {name}: {} does not exist", path.display());
        return Err(Failure::new(Exit::NoInput, message));
    }
    input::read(path)
}

pub(super) fn unchanged(exit: Exit, why: &str) -> Failure {
    Failure::new(exit, format!("nothing was changed: {why}"))
}

/// An entry from the command line has no line to point to.
fn invalid(problem: ConfigError) -> Failure {
    let lines: Vec<_> = [Some(problem.message), problem.hint].into_iter().flatten().collect();
    unchanged(Exit::BadData, &lines.join("\n  "))
}

fn cannot(verb: &str, path: &Path, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let (exit, advice) =
        if is_denied { (Exit::Permission, "; run it as root") } else { (Exit::CannotCreate, "") };
    Failure::new(exit, format!("cannot {verb} {}: {error}{advice}", path.display()))
}

/// Only the runner reads the file, which may hold secrets. The daemon's user lists the directory.
pub(super) fn store(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    rustix::process::umask(rustix::fs::Mode::WGRP | rustix::fs::Mode::WOTH);
    DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(atomic_file::folder_of(path))
        .and_then(|()| atomic_file::replace(path, text.as_bytes(), mode))
        .map_err(|error| cannot("write", path, &error))
}

pub(super) fn trial(paths: &Paths) -> Result<Trial, Failure> {
    // Without a daemon, the addresses of the other nodes are not known.
    let config = client::committed(&paths.socket)
        .ok()
        .and_then(|it| cluster::parse_agreed(&it.body, "cluster.yaml").ok());
    let members = config
        .iter()
        .flat_map(|it| it.members.all())
        .map(|it| (it.id.to_string(), it.address.to_string()));
    let members: BTreeMap<_, _> = members.collect();
    Trial::new(paths, config.as_ref().map_or("", |it| &it.name), members)
        .map_err(|why| Failure::new(Exit::NoInput, why))
}

pub(super) fn examine(
    paths: &Paths,
    trial: &Trial,
    service: &Service,
    installed: Option<&Service>,
) -> Vec<TrialResult> {
    let status = client::status(&paths.socket, ANSWER_LIMIT).ok();
    let is_master = status
        .as_ref()
        .is_some_and(|it| it.master.as_ref().is_some_and(|master| master.id == it.node));
    let held = if is_master {
        installed.iter().flat_map(|it| &it.addresses).map(|it| it.ip).collect()
    } else {
        Vec::new()
    };
    trial.examine(service, &service::directory(&paths.config.path), &held)
}

/// The `addresses` of the service `name` that another machine has, unless that is the master.
pub(super) fn conflicts(
    socket: &ResolvedPath,
    trial: &Trial,
    name: &str,
    addresses: Vec<ServiceAddress>,
) -> Vec<TrialResult> {
    let mut held = match trial.held_elsewhere(addresses) {
        Ok(held) => held,
        Err(error) => {
            let why = format!("cannot find out whether another machine has an address: {error}");
            return vec![TrialResult::Warning(why)];
        }
    };
    let began = Stopwatch::start();
    let mut master = None;
    while !held.is_empty() {
        let Ok(status) = client::status(socket, ANSWER_LIMIT) else { break };
        let running = status.services.iter().filter(|it| it.node.is_some());
        for service in running.filter(|it| it.state != ServiceState::Stopped) {
            let is_cut = service.name == name && service.addresses.len() == RECORDED_ADDRESSES_MAX;
            held.retain(|(ip, _)| !is_cut && !service.addresses.contains(&ip.to_string()));
        }
        master = status.master.map(|it| it.id);
        let may_lag = master.as_ref().is_some_and(|it| *it != status.node);
        if !may_lag || began.left_of(KNOWN_WITHIN).is_zero() {
            break;
        }
        pause(POLL_EVERY);
    }
    let unknown = "; this node knows no master, so that may be the one";
    let conflict = |(ip, holder)| {
        TrialResult::Error(format!(
            "{ip} is in use by another machine ({holder}): choose an unused address, or first stop \
             what holds it there, such as keepalived{}",
            if master.is_none() { unknown } else { "" }
        ))
    };
    held.into_iter().map(conflict).collect()
}

/// Returns whether there is no error among them.
pub(super) fn print_results<'a>(
    results: impl Iterator<Item = &'a TrialResult>,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let mut is_fine = true;
    for result in results {
        let (tone, word, text) = match result {
            TrialResult::Fine(text) => (Tone::Good, "ok     ", text),
            TrialResult::Warning(text) => (Tone::Warn, "warning", text),
            TrialResult::Error(text) => (Tone::Bad, "error  ", text),
        };
        is_fine &= tone != Tone::Bad;
        console.print(&format!(
            "{}  {}\n",
            console.style.paint(tone, word),
            text.replace(char::is_control, " ")
        ))?;
    }
    Ok(is_fine)
}

/// Enables and starts the runner's shipped service, if the system's daemon has one.
fn start_runner(paths: &Paths, console: &mut Console<'_>) {
    if paths.config.path != Path::new(SYSTEM_CONFIG) {
        return;
    }
    let service = InitService::find(init_service::RUNNER);
    let is_wanted = |service: &InitService| match service.init {
        // The daemon's unit starts it later.
        Init::Systemd => client::status(&paths.socket, ANSWER_LIMIT).is_ok(),
        Init::OpenRc => true,
        Init::Runit => init_service::is_linked(init_service::DAEMON),
    };
    if let Some(Err(why)) = service.filter(is_wanted).map(InitService::enable) {
        console.note(&format!("cannot start the service {}: {why}", init_service::RUNNER));
    }
    if Init::running() == Some(Init::Runit)
        && let Some(advice) = init_service::runit_shutdown_advice()
    {
        console.note(&format!("note: {advice}"));
    }
}

/// Has the runner read the files. Returns the status after that, if the daemon runs.
pub(super) fn put_into_effect(
    paths: &Paths,
    name: &str,
    console: &mut Console<'_>,
) -> Result<Option<StatusReport>, Failure> {
    match client::ask(
        &paths.socket,
        &Request::Service { request: ServiceRequest::Reload },
        RELOAD_WITHIN,
    ) {
        Ok(()) => {}
        Err(ClientError::NotRunning(_)) => {
            console.note("the daemon is not running: this takes effect when it starts");
            return Ok(None);
        }
        Err(error) => {
            return Err(Failure::new(
                Exit::TryAgain,
                format!("the change is not in effect yet: {error}"),
            ));
        }
    }
    let status = client::status(&paths.socket, ANSWER_LIMIT)?;
    let own = find(&status, name).and_then(|it| it.on(&status.node));
    if let Some(mistake) = own.and_then(|it| it.mistake.as_ref()) {
        return Err(Failure::new(
            Exit::TryAgain,
            format!("the change is not in effect: {mistake}"),
        ));
    }
    Ok(Some(status))
}

/// What the node `id` has to pull before it runs the services as the cluster wants them.
pub(super) fn missing_pull(status: &StatusReport, id: &str) -> Option<String> {
    let gap = |service: &ServiceReport| {
        let name = &service.name;
        let node = service.on(id)?;
        if node.problem == Some(ServiceProblem::Missing) && !service.pending {
            return Some(format!("lacks the service {name}"));
        }
        (node.differs && service.wanted.is_some() && service.failure_of_wanted().is_none())
            .then(|| format!("has an outdated definition of {name}"))
    };
    let gaps: Vec<_> = status.services.iter().filter_map(gap).collect();
    let gaps: Vec<_> = gaps.iter().map(String::as_str).collect();
    (!gaps.is_empty())
        .then(|| format!("{id} {}: run quorate service pull on {id}", names::listed(&gaps)))
}

pub(super) fn find<'a>(status: &'a StatusReport, name: &str) -> Option<&'a ServiceReport> {
    status.services.iter().find(|service| service.name == name)
}

fn remove(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    action(move |paths, console| {
        if !delete(paths, &name)? {
            console.note(&format!("this node has no service {name}"));
        }
        let Some(status) = put_into_effect(paths, &name, console)? else { return Ok(Exit::Done) };
        let Some(service) = find(&status, &name) else { return Ok(Exit::Done) };
        let master = status.master.as_ref().map(|it| it.id.as_str());
        let others = service.nodes.iter().filter(|it| it.node != status.node && it.state.is_some());
        let others: Vec<_> = others.map(|it| it.node.as_str()).collect();
        if master == Some(&status.node) && !choose(paths, &name, console) || others.is_empty() {
            return Ok(Exit::Done);
        }
        let status = client::status(&paths.socket, ANSWER_LIMIT)?;
        let kept = find(&status, &name).filter(|it| !it.removed);
        if kept.is_some_and(|it| it.wanted.is_none()) {
            let others = names::listed(&others);
            console.note(&format!("next: run quorate service remove {name} on {others}"));
        } else if kept.is_some() {
            console.note(&format!(
                "note: the cluster keeps {name}. To remove it everywhere, run quorate service \
                 remove {name} on the master{}",
                master.map(|it| format!(", {it}")).unwrap_or_default()
            ));
        } else {
            advise_pull(&others, console);
        }
        Ok(Exit::Done)
    })
}

/// Deletes the file of a service. Returns whether there was one.
pub(super) fn delete(paths: &Paths, name: &str) -> Result<bool, Failure> {
    let mut was_there = false;
    // Without its `.yaml`, a service would have its `.yml`.
    for _ in 0..2 {
        let path = file_of(paths, name);
        match fs::remove_file(&path) {
            Ok(()) => was_there = true,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(cannot("delete", &path, &error)),
        }
    }
    Ok(was_there)
}

fn switch_service(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    let stops = args.command == Some("service stop");
    let is_dry_run = args.has("dry-run");
    let edit = if stops {
        YamlEdit::PutEntry(STOPPED_KEY, YamlValue::Word(name.clone()))
    } else {
        YamlEdit::RemoveEntry(STOPPED_KEY, name.clone())
    };
    let change = Change::Entries(vec![edit]).into_action(args)?;
    action(move |paths, console| {
        let is_known = known(&paths.socket, &name);
        // A service that was removed while it was stopped is still listed.
        let is_listed = |body: &str| {
            ClusterDocument::committed(body).is_ok_and(|it| it.stopped_services.contains(&name))
        };
        if stops || !is_listed(&client::committed(&paths.socket)?.body) {
            is_known.as_ref().map_err(|error| Failure::new(error.exit, error.message.clone()))?;
        }
        let code = change(paths, console)?;
        if code != Exit::Done.code() || is_dry_run || is_known.is_err() {
            return Ok(code);
        }
        let wanted = if stops { ServiceState::Stopped } else { ServiceState::Running };
        await_state(&paths.socket, &name, wanted, None, console).map(Exit::code)
    })
}

fn restart(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    action(move |paths, console| {
        let before = known(&paths.socket, &name)?.since;
        if lacks_steps(paths, &name) {
            console
                .note(&format!("note: {name} has no `run` steps, so quorate restarts no program"));
        }
        let request = Request::Service { request: ServiceRequest::Restart(name.clone()) };
        client::ask::<()>(&paths.socket, &request, RELOAD_WITHIN)
            .map_err(ClientError::into_final)?;
        await_state(&paths.socket, &name, ServiceState::Running, before, console)
    })
}

/// False if this user or machine has no valid file of the service, as over a remote connection.
fn lacks_steps(paths: &Paths, name: &str) -> bool {
    if paths.socket.remote.is_some() {
        return false;
    }
    let Ok(text) = read(&file_of(paths, name), name) else { return false };
    service::parse(name, &text, "").is_ok_and(|it| it.run.is_empty())
}

fn known(socket: &ResolvedPath, name: &str) -> Result<ServiceReport, Failure> {
    let status = client::status(socket, ANSWER_LIMIT)?;
    if find(&status, name).is_some_and(|it| it.removed) {
        let why = format!(
            "{name} was removed. To add it again, run quorate service set {name} --force on a node \
             that still has its file"
        );
        return Err(Failure::new(Exit::No, why));
    }
    find(&status, name).cloned().ok_or_else(|| {
        let names: Vec<_> = status.services.iter().map(|it| it.name.as_str()).collect();
        Failure::new(
            Exit::No,
            format!("no node has a service {name}{}", did_you_mean(name, &names)),
        )
    })
}

/// Waits until the service has the state `wanted`, since another time than `before`.
fn await_state(
    socket: &ResolvedPath,
    name: &str,
    wanted: ServiceState,
    before: Option<String>,
    console: &mut Console<'_>,
) -> Outcome {
    let began = Stopwatch::start();
    loop {
        let service = known(socket, name)?;
        let is_new = before.is_none() || service.since != before;
        if is_new && service.state == wanted {
            if wanted == ServiceState::Running {
                return watch_for_crash(socket, service, console);
            }
            console.print(&format!("{name} is {}\n", wanted.word()))?;
            return Ok(Exit::Done);
        }
        let reason = service.reason.map(|why| format!(": {why}")).unwrap_or_default();
        if is_new && service.state == ServiceState::Failed {
            return Err(Failure::new(Exit::No, format!("{name} has failed{reason}")));
        }
        if began.left_of(CHANGE_WITHIN).is_zero() {
            let message = format!(
                "{name} is still {}{reason}; see quorate service list",
                service.state.word()
            );
            return Err(Failure::new(Exit::TryAgain, message));
        }
        pause(POLL_EVERY);
    }
}

/// A program counts as running as soon as it is started, so `service` has yet to stay up.
fn watch_for_crash(
    socket: &ResolvedPath,
    service: ServiceReport,
    console: &mut Console<'_>,
) -> Outcome {
    let name = service.name.clone();
    let node = service.node.clone().unwrap_or_default();
    let watch = Takeover::watch(socket, service, CHANGE_WITHIN, |words| console.note(words));
    watch.outcome()?;

    if watch.success().is_none() {
        let stopped = || format!("{name} was stopped again; see quorate service list");
        return Err(Failure::new(Exit::TryAgain, watch.unconfirmed().unwrap_or_else(stopped)));
    }
    console.print(&format!("{name} is running on {node}\n"))?;
    if let Some(doubt) = watch.unconfirmed() {
        console.note(&doubt);
    }
    Ok(Exit::Done)
}
