//! `quorate service test`: tries a service on this node, and shows what the cluster has recorded
//! against it. `status` recommends this command, so it must show the fault.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use quorate_config::settings::paths::{Paths, ResolvedPath};
use quorate_config::settings::service::{self, Service};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{Request, StatusReport};
use quorate_config::wire::findings::Finding;
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::services::{
    ServiceNodeReport, ServiceProblem, ServiceRequest, ServiceState,
};
use quorate_node::runner::trial::{StepResults, Trial, TrialResult};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use super::service_log;
use super::services::{conflicts, examine, file_of, find, print_results, read, trial};
use crate::args::Args;
use crate::client::{self, ANSWER_LIMIT};
use crate::command::CommandGroup::Services;
use crate::command::{CommandSpec, Operand, Parsed, action, spec, switch};
use crate::handover::POLL_EVERY;
use crate::input;
use crate::takeover::WATCH_FOR;
use crate::terminal::console::{Console, Outcome};

/// How long the daemon may take to clear a failure, and then to show that in its status.
const CLEARED_WITHIN: Duration = Duration::from_secs(15);
const SHOWN_WITHIN: Duration = Duration::from_secs(5);

pub(super) const TEST: CommandSpec = CommandSpec {
    operand: Operand::One("SERVICE|FILE"),
    flags: &[
        switch("steps", "also start, check and stop the steps of `run`"),
        switch("force", "with --steps: although the service may be running"),
    ],
    about: "Checks the file, its addresses, units, programs and users, and runs `health`\n\
            and `position` once. For a SERVICE it also runs `check` on the master, and\n\
            shows why the service is down, or why it failed when this node last ran it.\n\
            After a failure on this node, it shows the end of the program's log.\n\n\
            With --steps it runs the steps as the service runner does, without the\n\
            addresses; stop the service first with `service stop`. They have to work for\n\
            5 s, and twice as long as before the last failure of the SERVICE on this\n\
            node, but at most for a minute. That failure then stops counting.",
    exits: &[
        (1, "this node could not run the service, or the service is down"),
        (65, "the file is invalid; see the message"),
        (66, "there is no such service or file"),
        (107, "the service may be running: see --force"),
    ],
    examples: "quorate service test web",
    ..spec("service test", Services, "try a service on this node", test)
};

fn test(args: &mut Args) -> Parsed {
    let word = args.name("SERVICE|FILE")?;
    let has_steps = args.has("steps");
    let is_forced = args.has("force");
    action(move |paths, console| {
        let is_installed = service::is_name(&word);
        let path = if is_installed { file_of(paths, &word) } else { PathBuf::from(&word) };
        let name = path.file_stem().and_then(|it| it.to_str()).filter(|it| service::is_name(it));
        let name = name.unwrap_or("test");
        let service = service::parse(name, &read(&path, &word)?, &path.display().to_string())
            .map_err(input::invalid)?;
        let installed = input::read(&file_of(paths, name))
            .ok()
            .and_then(|text| service::parse(name, &text, "").ok());
        let trial = trial(paths)?;
        let mut results = vec![TrialResult::Fine(format!("{} is valid", path.display()))];
        results.extend(examine(paths, &trial, &service, installed.as_ref()));
        results.extend(conflicts(&paths.socket, &trial, name, service.addresses.clone()));
        results.extend(trial.probe(&service));
        let mut own_failure = None;
        match is_installed.then(|| client::status(&paths.socket, ANSWER_LIMIT)) {
            // The trial of the steps shows whether that is still so.
            Some(Ok(status)) if has_steps => {
                results.extend(failures(&status, name).into_iter().map(TrialResult::Warning));
            }
            Some(Ok(status)) => {
                add_state(&mut results, &status, &trial, &service);
                own_failure = own_entry(&status, name).and_then(|it| it.last_failure.clone());
            }
            Some(Err(error)) => {
                let why = format!("it is not known whether {name} is running: {error}");
                results.push(TrialResult::Warning(why));
            }
            None => {}
        }
        let is_fine = print_results(results.iter(), console)?;
        if let Some(failure) = &own_failure {
            console.print(&service_log::excerpts(paths, &service, failure))?;
        }
        if !has_steps || !is_fine {
            return Ok(if is_fine { Exit::Done } else { Exit::No });
        }
        if !is_forced {
            refuse_if_running(&paths.socket, name)?;
        }
        match try_steps(paths, &trial, &service, console)? {
            StepsTried::Failed => Ok(Exit::No),
            StepsTried::Proven(span) if is_installed => {
                clear_failure(&paths.socket, &service, span, console)
            }
            StepsTried::Proven(_) | StepsTried::Inconclusive => Ok(Exit::Done),
        }
    })
}

fn own_entry<'a>(status: &'a StatusReport, name: &str) -> Option<&'a ServiceNodeReport> {
    find(status, name)?.nodes.iter().find(|it| it.node == status.node)
}

/// Adds the results of `check` if this node runs the service, and the recorded failures.
fn add_state(
    results: &mut Vec<TrialResult>,
    status: &StatusReport,
    trial: &Trial,
    service: &Service,
) {
    let name = &service.name;
    let Some(report) = find(status, name) else { return };
    let in_force = own_entry(status, name).and_then(|it| it.digest.as_ref());
    let is_here = report.node.as_ref() == Some(&status.node);
    let place = report.node.as_deref().unwrap_or("the master");
    if in_force.is_some_and(|it| *it != service.digest) {
        let why = "the file has changed, and is not in effect yet: reload quorate";
        results.push(TrialResult::Warning(why.to_owned()));
    } else if is_here && matches!(report.state, ServiceState::Running | ServiceState::Failed) {
        results.extend(trial.check(service));
    }
    if !matches!(report.state, ServiceState::Running) && report.outage().is_none() {
        let state = report.state.word();
        results.push(TrialResult::Warning(format!("{name} is {state} on {place}")));
    }
    for failure in failures(status, name) {
        let is_shown = |it: &TrialResult| matches!(it, TrialResult::Error(it) if *it == failure);
        if !results.iter().any(is_shown) {
            results.push(TrialResult::Error(failure));
        }
    }
}

/// Why the service is down, and why the cluster does not count on this node for it.
fn failures(status: &StatusReport, name: &str) -> Vec<String> {
    let outage = find(status, name).and_then(|it| it.outage());
    let mut found: Vec<_> =
        outage.map(|why| format!("{name} is down: {why}")).into_iter().collect();
    let last = last_failure(status, name);
    if let Some(last) = last {
        found.push(format!(
            "{}; after the repair, run quorate transfer {}",
            last.message, status.node
        ));
    }
    if let Some(own) = own_entry(status, name) {
        let is_of_service =
            matches!(own.problem, Some(ServiceProblem::CannotRun | ServiceProblem::FailedStop));
        let obstacle = if is_of_service { own.obstacle.as_ref() } else { None };
        for why in obstacle.into_iter().chain(&own.failure) {
            if let Some(last) = &own.last_failure
                && why.ends_with(&last.reason)
                && found.iter().any(|it| it.contains(&last.detail()))
            {
                continue;
            }
            // The same cause may follow other words.
            let cause = why.split_once(": ").map_or(why.as_str(), |(_, cause)| cause);
            if !found.iter().any(|it| it.contains(cause)) {
                found.push(why.clone());
            }
        }
    }
    found
}

/// The finding that the service failed when this node last ran it, unless the cause was shared.
fn last_failure<'a>(status: &'a StatusReport, name: &str) -> Option<&'a Finding> {
    let own = status.findings.iter().filter(|it| it.is_on(&status.node));
    let mut failures = own.filter(|it| it.is(Code::StartFailed) && it.needs_action());
    failures.find(|it| it.service.as_deref() == Some(name))
}

fn refuse_if_running(socket: &ResolvedPath, name: &str) -> Result<(), Failure> {
    let why = match client::status(socket, ANSWER_LIMIT) {
        Ok(status) if find(&status, name).is_none_or(|it| it.state == ServiceState::Stopped) => {
            return Ok(());
        }
        Ok(_) => format!("the cluster runs {name}: stop it with quorate service stop {name}"),
        Err(error) => format!("it is not known whether {name} is running: {error}"),
    };
    Err(Failure::new(Exit::NeedsForce, format!("{why}; --force starts the steps anyway")))
}

enum StepsTried {
    Failed,
    /// They have worked, but another node may have answered a check.
    Inconclusive,
    /// They have worked for that long.
    Proven(Duration),
}

fn try_steps(
    paths: &Paths,
    trial: &Trial,
    service: &Service,
    console: &mut Console<'_>,
) -> Result<StepsTried, Failure> {
    let failed = |error| Failure::new(Exit::No, format!("cannot try the steps: {error}"));
    // Other nodes may have services that this one lacks.
    let status = client::status(&paths.socket, ANSWER_LIMIT).ok();
    let reported = status.iter().flat_map(|it| &it.services).flat_map(|it| &it.addresses);
    let reported: Vec<IpAddr> = reported.filter_map(|it| it.parse().ok()).collect();
    let directory = service::directory(&paths.config.path);
    let foreign = trial.foreign_checks(service, &directory, &reported).map_err(failed)?;
    let own = status.as_ref().and_then(|it| own_entry(it, &service.name));
    let own = own.filter(|it| it.digest.as_ref() == Some(&service.digest));
    let span =
        own.and_then(|it| it.trial_ms).map_or(WATCH_FOR, Duration::from_millis).max(WATCH_FOR);
    if span > WATCH_FOR {
        let seconds = milliseconds(span).div_ceil(1000);
        console.note(&format!("running the steps for {seconds} s, to outlive their last failure"));
    }
    let StepResults { start, stop } = trial.run_steps(service, span).map_err(failed)?;
    let left = matches!(stop, TrialResult::Error(_)).then(|| repeat_stop(&paths.socket, service));
    let mut results: Vec<_> = [start, stop].into_iter().chain(left).collect();
    let node = status.as_ref().map_or("NODE", |it| &it.node);
    results.extend(foreign.iter().map(|why| {
        TrialResult::Warning(format!(
            "{why}, so its result proves nothing about this node, and an earlier failure here \
             still counts: try the service with quorate transfer {node}"
        ))
    }));
    Ok(match (print_results(results.iter(), console)?, foreign.is_empty()) {
        (false, _) => StepsTried::Failed,
        (true, false) => StepsTried::Inconclusive,
        (true, true) => StepsTried::Proven(span),
    })
}

/// Leaves the steps that could not be stopped to the service runner (R253).
fn repeat_stop(socket: &ResolvedPath, service: &Service) -> TrialResult {
    let name = service.name.clone();
    let digest = service.digest.clone();
    let request = Request::Service { request: ServiceRequest::StopFailed { name, digest } };
    TrialResult::Warning(match client::ask::<()>(socket, &request, ANSWER_LIMIT) {
        Ok(()) => {
            "the service runner repeats the stop until it succeeds: see quorate status".into()
        }
        Err(error) => format!(
            "the stop is not repeated, and quorate status does not show it ({error}): check what \
             the steps have left on this node"
        ),
    })
}

/// Tells the daemon that the steps of `service` have worked on this node for `span`.
fn clear_failure(
    socket: &ResolvedPath,
    service: &Service,
    span: Duration,
    console: &mut Console<'_>,
) -> Outcome {
    let name = &service.name;
    // A daemon that is not running was reported above.
    let Ok(before) = client::status(socket, ANSWER_LIMIT) else { return Ok(Exit::Done) };
    if own_entry(&before, name).is_none_or(|it| it.digest.is_none()) {
        return Ok(Exit::Done);
    }
    // The status has no such finding on the master, or while the service is stopped.
    let had_failed = last_failure(&before, name).is_some();
    let digest = service.digest.clone();
    let worked_ms = milliseconds(span);
    let request = ServiceRequest::Proven { name: name.clone(), digest, worked_ms };
    if let Err(error) = client::ask::<()>(socket, &Request::Service { request }, CLEARED_WITHIN) {
        let result = match had_failed {
            true => TrialResult::Error(format!("the earlier failure still counts: {error}")),
            false => TrialResult::Warning(format!("the result is not recorded: {error}")),
        };
        return Ok(if print_results([result].iter(), console)? { Exit::Done } else { Exit::No });
    }
    let again = if had_failed { " again" } else { "" };
    let node = &before.node;
    let began = Stopwatch::start();
    loop {
        let status = client::status(socket, ANSWER_LIMIT)?;
        let result = match own_entry(&status, name).and_then(|it| it.obstacle.as_ref()) {
            None => TrialResult::Fine(format!("{node} is ready{again} to run {name}")),
            Some(why) if began.left_of(SHOWN_WITHIN).is_zero() => TrialResult::Warning(format!(
                "no failed start counts against {node}, but it is not eligible: {why}"
            )),
            Some(_) => {
                pause(POLL_EVERY);
                continue;
            }
        };
        return print_results([result].iter(), console).map(|_| Exit::Done);
    }
}
