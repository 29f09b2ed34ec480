//! `quorate doctor` checks whether this node and its cluster will work as intended. It changes
//! nothing.
//!
//! The command collects `Facts` from the daemon and from the local machine, derives a `Diagnosis`
//! from them, and prints the result as text or JSON.

use core::time::Duration;
use std::path::Path;

use facts::{Daemon, Facts};
use findings::Diagnosis;
use names::ResolverSetup;
use quorate_assessment::what_if::Consequence;
use quorate_client::client::{self, ClientError};
use quorate_client::input;
use quorate_protocol::types::NodeId;
use quorate_runner::trial;
use quorate_settings::node::{self, LISTEN_DEFAULT, NodeSettings};
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_settings::service;
use quorate_setup::inspect;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::volatility::{self, Backing};
use quorate_system::{installation, procfs, trusted_path};
use quorate_wire::codes::Code;
use quorate_wire::control::{FactsReport, LinkState, Request, SCHEMA, SummaryReport};
use quorate_wire::findings::{Finding, Weight};
use serde::Serialize;

use crate::args::Args;
use crate::command::CommandGroup::Query;
use crate::command::{CommandSpec, JSON, OUTPUT_FAILED, Parsed, action, spec, switch};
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
/// How long after the daemon's start the service runner may take to come up. Until this time has
/// passed, the doctor waits for the runner instead of reporting it as down.
const RUNNER_STARTS_WITHIN: Duration = Duration::from_secs(10);
/// How often the doctor queries the daemon while it waits for the service runner to start.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Whether this binary uses musl's name resolver, as the released binaries do.
const IS_MUSL: bool = cfg!(target_env = "musl");

/// The output of `quorate doctor --json`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DoctorReport<'a> {
    /// Always [`SCHEMA`].
    schema: u32,
    /// Whether nothing needs attention.
    well: bool,
    /// The most important result in one sentence. It is the last line of `quorate doctor --all`.
    summary: SummaryReport,
    /// All findings. Root causes come first, with the most severe at the top.
    findings: &'a [Finding],
    /// What would happen to the cluster if any one node or link failed.
    outlook: &'a [Consequence],
    /// The durations that follow from the current timing settings, such as the failover time; null
    /// if unknown.
    timing: Option<Budget>,
    /// The files of this node.
    files: &'a [inspect::FileFacts],
    /// The free disk space in the state directory; null if unknown.
    space: Option<inspect::Space>,
    /// The daemon's report; null if the daemon does not answer.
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
            gather(paths)?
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
                well: diagnosis.is_healthy(),
                summary: diagnosis.conclusion(&facts),
                findings: &diagnosis.findings,
                outlook: &diagnosis.outlook,
                timing: diagnosis.budget,
                files: &facts.files,
                space: facts.space.as_ref().ok().copied(),
                daemon: facts.report(),
            })?,
        }

        Ok(if diagnosis.is_healthy() { Exit::Done } else { Exit::No })
    })
}

/// Collects the facts about a remote node (`--host`). Only the daemon's report is used, because the
/// files on this machine do not belong to that node.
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

/// Collects the facts about the local node from its daemon, its files and the system.
fn gather(paths: &Paths) -> Result<Facts, Failure> {
    let settings = read_settings(&paths.config.path);
    let refused_programs = settings.as_ref().map(refused_programs).unwrap_or_default();

    let daemon = match ask_daemon(&paths.socket) {
        Ok(report) => Daemon::Up(report),
        Err(error @ (ClientError::NotRunning(_) | ClientError::OtherNode(_))) => {
            let listen = settings.as_ref().map_or(LISTEN_DEFAULT, |settings| &settings.listen);
            let may_move = settings.as_ref().is_ok_and(|settings| settings.may_move);
            let start = inspect::start(paths, listen, may_move);
            Daemon::Down(error.to_string(), Box::new(start))
        }
        // The node has no files to examine yet.
        Err(ClientError::Gathering(reason)) => return Err(Failure::new(Exit::No, reason)),
        Err(error) => Daemon::Unexpected(error.to_string()),
    };

    let mut machine = if IS_MUSL { unresolved_peers(&daemon) } else { Vec::new() };
    // `outdated_processes` fails if /proc is unavailable. Ignore that error: without /proc, quorate
    // cannot run the master's programs anyway.
    machine.extend(
        installation::outdated_processes().unwrap_or_default().into_iter().map(outdated_process),
    );
    machine.extend(volatile_state(&paths.state_dir.path));
    machine.extend(trial::health_findings(&service::directory(&paths.config.path)));

    Ok(Facts {
        machine,
        daemon,
        files: inspect::files(paths),
        settings,
        refused_programs,
        space: inspect::space(&paths.state_dir.path).map_err(|error| error.to_string()),
    })
}

/// Returns a finding if the state directory may not survive a reboot.
///
/// The finding is only a notice, so that `doctor` still succeeds on a machine that is diskless on
/// purpose. Returns `None` if the directory cannot be examined; another check reports that.
fn volatile_state(directory: &Path) -> Option<Finding> {
    let risk = match volatility::backing(directory).ok()? {
        Backing::Disk => return None,
        Backing::Memory => "is in memory, and will",
        Backing::HiddenLayer => "is on an overlay file system, and may",
    };

    let message =
        format!("the state directory {} {risk} not survive a reboot", directory.display());
    let advice = "keep it on a disk or a volume: without its latest state, this node cannot vote";
    Some(Finding::new(Weight::Notice, Code::StateVolatile, message, advice))
}

/// Returns the notice for a process that still runs a quorate binary that has since been replaced.
fn outdated_process(pid: i32) -> Finding {
    let command = procfs::command_of(pid);
    let message = format!("process {pid} ({command}) still runs the program that was replaced");
    let advice = "restart it, or its service: until then it lacks the fixes of this release";
    Finding::new(Weight::Notice, Code::ReleasesDiffer, message, advice)
}

/// Returns a finding for each peer whose host name the daemon cannot resolve because of the
/// limitations of musl's resolver.
fn unresolved_peers(daemon: &Daemon) -> Vec<Finding> {
    let Daemon::Up(report) = daemon else { return Vec::new() };

    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    let setup = ResolverSetup::of(&read("/etc/resolv.conf"), &read("/etc/nsswitch.conf"));

    let peers = report.status.peers.iter().filter(|peer| peer.link_state == LinkState::Unresolved);
    peers
        .filter_map(|peer| setup.why_unresolved(&peer.id, &peer.address, inspect::resolves))
        .collect()
}

/// Requests the daemon's report.
///
/// The init system starts the service runner after the daemon, so a daemon that has just started
/// may report the runner as down. In that case the request is repeated until the runner is up, for
/// at most `RUNNER_STARTS_WITHIN`.
fn ask_daemon(socket: &ResolvedPath) -> Result<Box<FactsReport>, ClientError> {
    let waited = Stopwatch::start();
    loop {
        let report: Box<FactsReport> = client::ask(socket, &Request::Doctor {}, ANSWER_LIMIT)?;

        let status = &report.status;
        let age = Duration::from_millis(status.uptime_ms).max(waited.elapsed());
        let is_own_runner_down = |it: &Finding| it.is(Code::RunnerDown) && it.is_on(&status.node);
        if age >= RUNNER_STARTS_WITHIN || !status.findings.iter().any(is_own_runner_down) {
            return Ok(report);
        }

        pause(ASK_EVERY);
    }
}

fn read_settings(path: &Path) -> Result<NodeSettings, String> {
    let text = input::read(path).map_err(|failure| failure.message)?;
    node::parse(&text, &input::name_of(path)).map_err(|problem| problem.to_string())
}

/// Returns the programs in node.yaml that the daemon would refuse to run, as pairs of the
/// configuration key and the reason.
fn refused_programs(settings: &NodeSettings) -> Vec<(String, String)> {
    let refused = |(key, program): (String, &str)| {
        trusted_path::check(Path::new(program)).err().map(|why| (key, why.to_string()))
    };
    settings.programs().filter_map(refused).collect()
}
