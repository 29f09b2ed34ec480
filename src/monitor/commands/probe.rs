//! `quorate check test`: has all nodes probe once, and prints their results.

use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_alerting::config::CheckMode;
use quorate_cli::args::Args;
use quorate_cli::client::{ClientError, committed};
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{
    CommandSpec, DENIED, JSON, NO_ANSWER, Operand, Parsed, UNREACHABLE, action, spec, switch,
};
use quorate_cli::edit::propose::require_secrets;
use quorate_cli::input::{self, invalid};
use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::console::{Console, Format, Outcome};
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::yaml_edit::entries;
use quorate_config::wire::control::SCHEMA;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_system::thread::spawn;

use super::report;
use crate::contact::phrases::shell_operand;
use crate::daemon::control::MonitorRequest;
use crate::formats::{ProbesReport, ReportedOutcome};
use crate::settings::fragment;
use crate::settings::{self, Monitoring, review};

/// A daemon serves 32 local clients at once, and 8 with one operator's key.
const RUNNING_MAX: usize = 20;
const REMOTE_RUNNING_MAX: usize = 4;
/// Each probe connects to every node, which accepts 8 handshakes of one peer at once.
const CONNECTING_MAX: usize = 4;
/// A probe of this age is taken to wait for its target.
const ASSUME_CONNECTED_AFTER: Duration = Duration::from_millis(250);
const POLL_EVERY: Duration = Duration::from_millis(2);

pub(crate) const TEST: CommandSpec = CommandSpec {
    operand: Operand::One("FILE|CHECK"),
    flags: &[switch("now", "required only in the older form `check CHECK --now`"), JSON],
    about: "Probes a check of the cluster once, from all nodes of that check. With FILE,\n\
            probes every check in the file, which is a whole cluster.yaml or only checks.\n\
            `-` is standard input. Nothing is changed, and no alert is sent.",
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
    ..spec("check test", Monitor, "probe from all nodes now, without alerting", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let missing = "the check's name or a file is missing: see quorate check list";
    let word = args.operands.pop().ok_or_else(|| args.error(missing))?;
    let format = args.format();
    action(move |paths, console| probe(&paths.socket, Path::new(&word), format, console))
}

/// Probes the check called `word`, or else the checks in that file.
fn probe(socket: &ResolvedPath, word: &Path, format: Format, console: &mut Console<'_>) -> Outcome {
    let document = committed(socket)?.body;
    let mut settings = settings::parse(&document).map_err(invalid)?;
    let known = review::check_names(settings.as_ref());
    let name = word.to_string_lossy();
    let meant = review::meant(&name, &known);
    let (body, names) = if known.contains(&meant) && (meant == name || !word.exists()) {
        (None, vec![meant.to_owned()])
    } else if name != "-" && matches!(word.try_exists(), Ok(false)) {
        let why = review::unknown_name("check", &name, &known);
        return Err(Failure::new(Exit::NoInput, format!("there is no such file, and {why}")));
    } else {
        require_secrets(&document)?;
        let text = input::read(word)?;
        let file = input::name_of(word);
        let (body, names) = entries::complete(&text, &file, &document).map_err(invalid)?;
        settings = settings::parse(&body).map_err(invalid)?;
        (Some(body), names)
    };
    let takes_beats = |name: &str| {
        settings.as_ref().and_then(|all| all.check(name)).is_some_and(|it| it.probe.is_none())
    };
    let mut bodies = match body.as_deref().zip(settings.as_ref()) {
        Some((body, settings)) => {
            fragment::for_probes(body, settings, &names, Duration::MAX).into_iter()
        }
        None => Vec::new().into_iter(),
    };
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

/// Probes `checks`, several at once, each from its own document or else from the committed one.
/// Calls `each` with the results, in the same order.
pub fn probe_all(
    socket: &ResolvedPath,
    checks: Vec<(String, Option<String>)>,
    takes_beats: &dyn Fn(&str) -> bool,
    each: &mut dyn FnMut(ProbesReport) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let running_max = if socket.remote.is_some() { REMOTE_RUNNING_MAX } else { RUNNING_MAX };
    let mut waiting = checks.into_iter();
    let mut started = Vec::<(Stopwatch, JoinHandle<_>)>::new();
    while waiting.len() > 0 || !started.is_empty() {
        let running = || started.iter().filter(|(_, thread)| !thread.is_finished());
        let connecting =
            running().filter(|(age, _)| age.elapsed() < ASSUME_CONNECTED_AFTER).count();
        let has_room = running().count() < running_max && connecting < CONNECTING_MAX;
        if let Some((check, body)) = has_room.then(|| waiting.next()).flatten() {
            let socket = socket.clone();
            let is_beat = takes_beats(&check);
            let ask = move || match is_beat {
                true => Ok(ProbesReport { schema: SCHEMA, check, probes: Vec::new() }),
                false => report(&socket, MonitorRequest::Probe(check, body)),
            };
            started.push((Stopwatch::start(), spawn("probe", ask)?));
        } else if started.first().is_some_and(|(_, thread)| thread.is_finished()) {
            let results =
                started.remove(0).1.join().expect("a thread that panics ends the process");
            each(results.map_err(ClientError::into_final)?)?;
        } else {
            pause(POLL_EVERY);
        }
    }
    Ok(())
}

/// The command that takes a check off the nodes that see it down, if others see it up. A node that
/// could not probe stays: it may only be switched off.
pub fn proposal_of_nodes(settings: &Monitoring, results: &ProbesReport) -> Option<String> {
    let ProbesReport { check, probes, .. } = results;
    // Where an inverted check is down, the node does reach the target.
    let is_about_reach = settings.config.checks.get(&**check)?.mode == CheckMode::Majority
        && !settings.check(check)?.probe.as_ref()?.is_inverted;
    let is_reached = probes
        .iter()
        .any(|it| it.outcome == ReportedOutcome::Up || it.outcome == ReportedOutcome::Warning);
    let kept = Vec::from_iter(
        probes.iter().filter(|it| it.outcome != ReportedOutcome::Down).map(|it| &*it.node),
    );
    (is_about_reach && is_reached && kept.len() < probes.len())
        .then(|| format!("quorate check set {} on={}", shell_operand(check), kept.join(",")))
}
