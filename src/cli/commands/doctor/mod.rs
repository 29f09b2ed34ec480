//! `quorate doctor`: examines everything that decides whether this node, and the cluster as it
//! sees it, will work as intended. It changes nothing.

use core::time::Duration;
use std::path::Path;

use facts::{Daemon, Facts};
use findings::Diagnosis;
use names::ResolverSetup;
use quorate_config::assessment::older;
use quorate_config::assessment::what_if::Consequence;
use quorate_config::settings::node::{self, LISTEN_DEFAULT, NodeSettings};
use quorate_config::settings::paths::{Paths, ResolvedPath};
use quorate_config::settings::service;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{
    FactsReport, LinkState, Request, Response, SCHEMA, SummaryReport,
};
use quorate_config::wire::findings::{Finding, Weight};
use quorate_node::runner::trial;
use quorate_node::setup::inspect;
use quorate_protocol::types::NodeId;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::Exit;
use quorate_system::volatility::{self, Backing};
use quorate_system::{installation, procfs, trusted_path};
use serde::Serialize;

use crate::args::Args;
use crate::client::{self, Answer, ClientError};
use crate::command::CommandGroup::Query;
use crate::command::{CommandSpec, JSON, OUTPUT_FAILED, Parsed, action, spec, switch};
use crate::input;
use crate::terminal::console::Format;
use crate::timing::Budget;

pub mod facts;
pub mod findings;
mod files;
pub mod names;
pub mod render;
mod environment;

/// Time limit for the daemon's answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
const RUNNER_STARTS_WITHIN: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Whether this binary has musl's resolver. The released one does.
const IS_MUSL: bool = cfg!(target_env = "musl");

/// `quorate doctor --json`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DoctorReport<'a> {
    /// Always [`SCHEMA`].
    schema: u32,
    /// Whether nothing needs attention.
    well: bool,
    /// The last line of the page: what matters most, in one sentence.
    summary: SummaryReport,
    /// The findings: causes first, the most severe at the top.
    findings: &'a [Finding],
    /// The consequences of each single failure.
    outlook: &'a [Consequence],
    /// What the timing in force results in; null if unknown.
    timing: Option<Budget>,
    /// The files of this node.
    files: &'a [inspect::FileFacts],
    /// Free space for its state; null if unknown.
    space: Option<inspect::Space>,
    /// The daemon's report; null if it does not answer.
    daemon: Option<&'a FactsReport>,
}

pub(super) const DOCTOR: CommandSpec = CommandSpec {
    flags: &[switch("all", "also print consequences, notices and facts"), JSON],
    about: "Prints what needs attention, with advice. It examines connections in both\n\
            directions, round trips, clocks, disk, keys and permissions, releases, the\n\
            effective timing, the consequences of each single failure, and what keeps this\n\
            node from becoming master. It changes nothing. Without a daemon it checks the\n\
            files, the key and the listening address. Run it as root or as the daemon's\n\
            user. `quorate explain` explains its codes.",
    exits: &[(1, "something needs attention; notices do not count"), OUTPUT_FAILED],
    examples: "quorate doctor\n\
               quorate doctor --all",
    ..spec("doctor", Query, "find out what needs attention", doctor)
};

fn doctor(args: &mut Args) -> Parsed {
    let format = args.format();
    let shows_all = args.has("all");
    action(move |paths, console| {
        let facts = if paths.socket.remote.is_some() {
            gather_remotely(&paths.socket)?
        } else {
            gather(paths)
        };
        let diagnosis = Diagnosis::of(&facts);
        match format {
            Format::Text if shows_all => {
                console.print(&render::page(&facts, &diagnosis, console.style))?;
            }
            Format::Text => {
                console.print(&render::problems(&facts, &diagnosis, console.style))?;
                for Finding { message, advice, code, .. } in diagnosis.prominent_notices() {
                    console.note(&format!("warning: {message}; {advice} ({code})"));
                }
            }
            Format::Json => console.print_json(&DoctorReport {
                schema: SCHEMA,
                well: diagnosis.is_well(),
                summary: diagnosis.conclusion(&facts),
                findings: &diagnosis.findings,
                outlook: &diagnosis.outlook,
                timing: diagnosis.budget,
                files: &facts.files,
                space: facts.space.as_ref().ok().copied(),
                daemon: facts.report(),
            })?,
        }
        Ok(if diagnosis.is_well() { Exit::Done } else { Exit::No })
    })
}

/// Only what the daemon reports: the files on this machine are not its own.
fn gather_remotely(socket: &ResolvedPath) -> Result<Facts, ClientError> {
    let report = ask_daemon(socket)?;
    let id = NodeId::new(&report.status.node)
        .ok_or_else(|| ClientError::UnexpectedReply(socket.path.clone()))?;
    Ok(Facts {
        daemon: Daemon::Up(report),
        files: Vec::new(),
        settings: Ok(NodeSettings::new(id)),
        refused_programs: Vec::new(),
        machine: Vec::new(),
        space: Err("files and node.yaml are not examined with --host".to_owned()),
    })
}

fn gather(paths: &Paths) -> Facts {
    let settings = read(&paths.config.path);
    let refused_programs = settings.as_ref().map(refused_programs).unwrap_or_default();
    let daemon = match ask_daemon(&paths.socket) {
        Ok(report) => Daemon::Up(report),
        Err(error @ ClientError::NotRunning(_)) => {
            let listen = settings.as_ref().map_or(LISTEN_DEFAULT, |settings| &settings.listen);
            let may_move = settings.as_ref().is_ok_and(|settings| settings.may_move);
            let start = inspect::start(paths, listen, may_move);
            Daemon::Down(error.to_string(), Box::new(start))
        }
        Err(error) => Daemon::Unexpected(error.to_string()),
    };
    let mut machine = if IS_MUSL { unresolved(&daemon) } else { Vec::new() };
    // Without /proc, nothing can run under mastership either.
    machine
        .extend(installation::outdated_processes().unwrap_or_default().into_iter().map(outdated));
    machine.extend(volatile_state(&paths.state_dir.path));
    machine.extend(trial::health_findings(&service::directory(&paths.config.path)));
    Facts {
        machine,
        daemon,
        files: inspect::files(paths),
        settings,
        refused_programs,
        space: inspect::space(&paths.state_dir.path).map_err(|error| error.to_string()),
    }
}

/// A notice, so that `doctor` keeps its exit code on a machine that is diskless on purpose. A
/// directory that cannot be examined has a finding of its own.
fn volatile_state(directory: &Path) -> Option<Finding> {
    let words = match volatility::backing(directory).ok()? {
        Backing::Disk => return None,
        Backing::Memory => "is in memory, and will",
        Backing::HiddenLayer => "is on an overlay file system, and may",
    };
    let message =
        format!("the state directory {} {words} not survive a reboot", directory.display());
    let advice = "keep it on a disk or a volume: without its latest state, this node cannot vote";
    Some(Finding::new(Weight::Notice, Code::StateVolatile, message, advice))
}

fn outdated(pid: i32) -> Finding {
    let command = procfs::command_of(pid);
    let message = format!("process {pid} ({command}) still runs the program that was replaced");
    let advice = "restart it, or its service: until then it lacks the fixes of this release";
    Finding::new(Weight::Notice, Code::ReleasesDiffer, message, advice)
}

/// Members whose names the daemon cannot resolve, because of what its binary lacks.
fn unresolved(daemon: &Daemon) -> Vec<Finding> {
    let Daemon::Up(report) = daemon else { return Vec::new() };
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    let setup = ResolverSetup::of(&read("/etc/resolv.conf"), &read("/etc/nsswitch.conf"));
    let peers = report.status.peers.iter().filter(|peer| peer.link_state == LinkState::Unresolved);
    peers
        .filter_map(|peer| setup.why_unresolved(&peer.id, &peer.address, inspect::resolves))
        .collect()
}

/// The init system starts the service runner after the daemon. Right after a restart, as in an
/// upgrade, a missing runner therefore gets a moment to appear.
fn ask_daemon(socket: &ResolvedPath) -> Result<Box<FactsReport>, ClientError> {
    let waited = Stopwatch::start();
    loop {
        let report: Box<FactsReport> = client::ask(socket, &Request::Doctor {}, ANSWER_LIMIT)?;
        let status = &report.status;
        let age = Duration::from_millis(status.uptime_ms).max(waited.elapsed());
        let is_own_runner = |it: &Finding| it.is(Code::RunnerDown) && it.is_on(&status.node);
        if age >= RUNNER_STARTS_WITHIN || !status.findings.iter().any(is_own_runner) {
            return Ok(report);
        }
        pause(ASK_EVERY);
    }
}

impl Answer for Box<FactsReport> {
    fn from_response(response: Response) -> Option<Self> {
        let Response::Doctor(mut report) = response else { return None };
        older::interpret(&mut report.status);
        Some(report)
    }
}

fn read(path: &Path) -> Result<NodeSettings, String> {
    let text = input::read(path).map_err(|failure| failure.message)?;
    node::parse(&text, &input::name_of(path)).map_err(|problem| problem.to_string())
}

fn refused_programs(settings: &NodeSettings) -> Vec<(String, String)> {
    let refused = |(key, program): (String, &str)| {
        trusted_path::check(Path::new(program)).err().map(|why| (key, why.to_string()))
    };
    settings.programs().filter_map(refused).collect()
}
