//! The command `quorate check test`, which makes all nodes probe a check once and prints their
//! results.

use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_alerting::config::CheckMode;
use quorate_cli::args::Args;
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{
    CommandSpec, DENIED, JSON, NO_ANSWER, Operand, Parsed, UNREACHABLE, action, spec,
};
use quorate_cli::edit::current::CurrentDocument;
use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::console::{Console, Format, Outcome};
use quorate_client::client::ClientError;
use quorate_client::input::{self, invalid};
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::entries;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::thread::spawn;
use quorate_wire::control::SCHEMA;

use super::report;
use crate::contact::phrases::shell_operand;
use crate::daemon::control::MonitorRequest;
use crate::formats::{ProbesReport, ReportedOutcome};
use crate::settings::{self, Monitoring, fragment, review};

/// The maximum number of concurrent probe requests to a local daemon. It stays below that daemon's
/// limit of 32 concurrent local clients.
const RUNNING_MAX: usize = 20;
/// The maximum number of concurrent probe requests to a remote daemon. It stays below that daemon's
/// limit of 8 concurrent clients for each operator's key.
const REMOTE_RUNNING_MAX: usize = 4;
/// The maximum number of probe requests that may be connecting at the same time. For each request,
/// the daemon connects to every node. A node accepts at most 8 concurrent handshakes from one peer,
/// and this limit stays below that.
const CONNECTING_MAX: usize = 4;
/// After this long, a probe request is assumed to have finished connecting to the nodes. It then
/// stops counting toward `CONNECTING_MAX`.
const ASSUME_CONNECTED_AFTER: Duration = Duration::from_millis(250);
/// The interval at which `probe_all` checks whether a probe has finished.
const POLL_EVERY: Duration = Duration::from_millis(2);

pub(crate) const TEST: CommandSpec = CommandSpec {
    operand: Operand::One("FILE|CHECK"),
    flags: &[JSON],
    about: "Probes a check of the cluster once, from all nodes of that check. With FILE,\n\
            probes every check in the file, which is a whole cluster.yaml or only checks.\n\
            `-` is standard input. If a node's result for a saved check differs from\n\
            its last one, the node probes again early, so an alert or a recovery may\n\
            follow. A test of a new check, or of a changed probe, has no effect.",
    exits: &[
        (1, "a node reported a failure or a warning, or could not probe"),
        (65, "FILE is invalid; see the message"),
        (66, "there is no such check or file"),
        UNREACHABLE,
        NO_ANSWER,
        DENIED,
    ],
    examples: "quorate check test shop\n\
               quorate check test new.yaml",
    ..spec("check test", Monitor, "probe from all nodes now", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let missing = "the check's name or a file is missing: see quorate check list";
    let operand = args.operands.pop().ok_or_else(|| args.error(missing))?;
    let format = args.format();
    action(move |paths, console| probe(&paths.socket, Path::new(&operand), format, console))
}

/// Probes the check named `operand`. If there is no such check, treats `operand` as a file and
/// probes the checks in it.
fn probe(
    socket: &ResolvedPath,
    operand: &Path,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let current = CurrentDocument::of(socket)?;
    let check_names = review::check_names(settings::of(&current.document));
    let name = operand.to_string_lossy();
    let corrected = review::meant(&name, &check_names);

    // The operand may name both a check and a file. An exact match with a check's name selects the
    // check. A match in a different letter case selects the check only if there is no such file.
    let is_check = check_names.contains(&corrected) && (corrected == name || !operand.exists());

    // `names` are the checks to probe. If the operand is a file, `of_file` is a complete
    // cluster.yaml that includes the checks from that file. If the operand names a check,
    // `of_file` is `None`.
    let (of_file, names) = if is_check {
        (None, vec![corrected.to_owned()])
    } else if name != "-" && matches!(operand.try_exists(), Ok(false)) {
        let why = review::unknown_name("check", &name, &check_names);
        return Err(Failure::new(Exit::NoInput, format!("there is no such file, and {why}")));
    } else {
        current.require_secrets()?;
        let text = input::read(operand)?;
        let file = input::name_of(operand);
        let (document, names) =
            entries::complete(&text, &file, &current.document.source).map_err(invalid)?;
        (Some(document), names)
    };
    let settings = settings::of(of_file.as_ref().unwrap_or(&current.document));

    // Whether the check `name` is a heartbeat check. Such a check has no probe, and only waits for
    // a job to report with `quorate beat`.
    let takes_beats =
        |name: &str| settings.and_then(|all| all.check(name)).is_some_and(|it| it.probe.is_none());

    // If the checks come from a file, the daemon does not know them. So build a cluster.yaml text
    // for each check, which is sent along with its probe request.
    let bodies = match &of_file {
        Some(document) => fragment::for_probes(document, &names, Duration::MAX),
        None => Vec::new(),
    };
    let mut bodies = bodies.into_iter();
    let checks = names.into_iter().map(|name| (name, bodies.next())).collect();

    let mut exit = Exit::Done;
    probe_all(socket, checks, &takes_beats, &mut |results| {
        if results.probes.iter().any(|probe| probe.outcome != ReportedOutcome::Up) {
            exit = Exit::No;
        }
        results.print(format, console)
    })?;
    Ok(exit)
}

/// A probe request that runs on a thread of its own.
struct StartedProbe {
    age: Stopwatch,
    thread: JoinHandle<Result<ProbesReport, ClientError>>,
}

/// Probes several `checks` concurrently, and calls `on_result` for each of them in the original
/// order.
///
/// Each item is the name of a check, and optionally the text of a cluster.yaml that defines it.
/// Without that text, the committed cluster.yaml is used. `takes_beats` says whether a check only
/// waits for reports from a job. Such a check is not probed, and gets an empty result.
pub fn probe_all(
    socket: &ResolvedPath,
    checks: Vec<(String, Option<String>)>,
    takes_beats: &dyn Fn(&str) -> bool,
    on_result: &mut dyn FnMut(ProbesReport) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let running_max = if socket.remote.is_some() { REMOTE_RUNNING_MAX } else { RUNNING_MAX };
    let mut waiting = checks.into_iter();
    // The probes whose results have not been passed on yet, oldest first.
    let mut started: Vec<StartedProbe> = Vec::new();

    // Each iteration does the first of these that is possible: start another probe, pass the oldest
    // probe's result to `on_result`, or sleep briefly.
    while waiting.len() > 0 || !started.is_empty() {
        let running = || started.iter().filter(|it| !it.thread.is_finished());
        let connecting = running().filter(|it| it.age.elapsed() < ASSUME_CONNECTED_AFTER).count();
        let has_room = running().count() < running_max && connecting < CONNECTING_MAX;

        if has_room && let Some((check, body)) = waiting.next() {
            let socket = socket.clone();
            let is_beat = takes_beats(&check);
            let request = move || match is_beat {
                true => Ok(ProbesReport { schema: SCHEMA, check, probes: Vec::new() }),
                false => report(&socket, MonitorRequest::Probe(check, body)),
            };
            started
                .push(StartedProbe { age: Stopwatch::start(), thread: spawn("probe", request)? });
        } else if started.first().is_some_and(|oldest| oldest.thread.is_finished()) {
            let oldest = started.remove(0);
            let results = oldest.thread.join().expect("a thread that panics ends the process");
            on_result(results.map_err(ClientError::into_final)?)?;
        } else {
            pause(POLL_EVERY);
        }
    }
    Ok(())
}

/// Suggests a `quorate check set` command that stops the check on the nodes that cannot reach its
/// target. Returns `None` unless some nodes reach the target and others report it as down. The
/// check is kept on a node that gave no result, because that node may just be switched off.
pub fn proposal_of_nodes(settings: &Monitoring, results: &ProbesReport) -> Option<String> {
    let ProbesReport { check, probes, .. } = results;

    // The suggestion assumes that a node reports "down" because it cannot reach a target that other
    // nodes can reach. Make no suggestion where that does not hold. Outside `Majority` mode, the
    // nodes do not probe a common target. And in an inverted check, "down" means that the node does
    // reach the target.
    if settings.config.checks.get(&**check)?.mode != CheckMode::Majority
        || settings.check(check)?.probe.as_ref()?.is_inverted
    {
        return None;
    }

    let is_reached = probes
        .iter()
        .any(|it| it.outcome == ReportedOutcome::Up || it.outcome == ReportedOutcome::Warning);
    let kept_nodes = Vec::from_iter(
        probes.iter().filter(|it| it.outcome != ReportedOutcome::Down).map(|it| &*it.node),
    );
    if !is_reached || kept_nodes.len() == probes.len() {
        return None;
    }
    Some(format!("quorate check set {} on={}", shell_operand(check), kept_nodes.join(",")))
}
