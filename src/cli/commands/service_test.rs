//! `quorate service test`: tests a service on this node, and shows the failures that the cluster
//! has recorded for it.
//!
//! `quorate status` recommends this command when a service fails, so its output must include that
//! failure.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_client::input;
use quorate_runner::trial::{StepResults, Trial, TrialResult};
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_settings::service::{self, Service};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::codes::Code;
use quorate_wire::control::{Request, StatusReport};
use quorate_wire::findings::Finding;
use quorate_wire::json::milliseconds;
use quorate_wire::services::{ServiceNodeReport, ServiceProblem, ServiceRequest, ServiceState};

use super::service_log;
use super::services::{
    command_line, conflicts, examine, file_of, find, print_results, read, read_installed, trial,
};
use crate::args::Args;
use crate::command::CommandGroup::Services;
use crate::command::{CommandSpec, Operand, Parsed, action, spec, switch};
use crate::handover::POLL_EVERY;
use crate::takeover::WATCH_FOR;
use crate::terminal::console::{Console, Outcome};

/// How long the daemon may take to clear a recorded failure.
const CLEARED_WITHIN: Duration = Duration::from_secs(15);
/// How long it may take until the status shows this node as ready, after the failure was cleared.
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
        (77, "another account can change the file"),
        (107, "the service may be running: see --force"),
    ],
    examples: "quorate service test web",
    ..spec("service test", Services, "try a service on this node", test)
};

fn test(args: &mut Args) -> Parsed {
    let operand = args.name("SERVICE|FILE")?;
    let runs_steps = args.has("steps");
    let is_forced = args.has("force");

    action(move |paths, console| {
        if let Some(status) = command_line::status_without_file(paths, &operand) {
            if runs_steps {
                let remedy = "To clear its failure on this node, restart the daemon";
                let message = format!("{}. {remedy}", command_line::EXPLANATION);
                return Err(Failure::new(Exit::NoInput, message));
            }
            return show_recorded_state(&status, &operand, console);
        }

        // The operand is either the name of an installed service or the path of a file.
        let is_installed = service::is_name(&operand);
        let path = if is_installed { file_of(paths, &operand) } else { PathBuf::from(&operand) };

        // The service is named after its file. A placeholder is used if that is not a valid name.
        let name = path.file_stem().and_then(|it| it.to_str()).filter(|it| service::is_name(it));
        let name = name.unwrap_or("test");
        let text = if is_installed { read_installed(paths, name)? } else { read(&path, &operand)? };
        let service =
            service::parse(name, &text, &path.display().to_string()).map_err(input::invalid)?;

        // The definition that this node currently has under that name, if any.
        let installed = input::read(&file_of(paths, name))
            .ok()
            .and_then(|text| service::parse(name, &text, "").ok());

        // Run the tests that do not start the service.
        let trial = trial(paths)?;
        let mut results = vec![TrialResult::Fine(format!("{} is valid", path.display()))];
        results.extend(examine(paths, &trial, &service, installed.as_ref()));
        results.extend(conflicts(&paths.socket, &trial, name, service.addresses.clone()));
        results.extend(trial.probe(&service));

        // For an installed service, add its current state and its recorded failures.
        let mut own_failure = None;
        if is_installed {
            match client::status(&paths.socket, ANSWER_LIMIT) {
                // With `--steps`, recorded failures are only warnings. Running the steps below
                // shows whether the service still fails.
                Ok(status) if runs_steps => {
                    results.extend(failures(&status, name).into_iter().map(TrialResult::Warning));
                }
                Ok(status) => {
                    add_state(&mut results, &status, &trial, &service);
                    own_failure = own_entry(&status, name).and_then(|own| own.last_failure.clone());
                }
                Err(error) => {
                    let why = format!("it is not known whether {name} is running: {error}");
                    results.push(TrialResult::Warning(why));
                }
            }
        }

        let is_fine = print_results(results.iter(), console)?;
        if let Some(failure) = &own_failure {
            console.print(&service_log::excerpts(paths, &service, failure))?;
        }

        if !is_fine {
            return Ok(Exit::No);
        }
        if !runs_steps {
            return Ok(Exit::Done);
        }

        // The rest handles `--steps`, which starts, checks and stops the service on this node.
        // First make sure that the cluster is not running the service, unless `--force` is given.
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

/// Prints what the service runner has reported about the service `name`, which comes from a command
/// line. Only the daemon knows that definition, so this command cannot try it.
fn show_recorded_state(status: &StatusReport, name: &str, console: &mut Console<'_>) -> Outcome {
    let node = &status.node;
    let mut results: Vec<_> = failures(status, name).into_iter().map(TrialResult::Error).collect();
    if results.is_empty() {
        results.push(match own_entry(status, name).map(|own| &own.obstacle) {
            Some(None) => TrialResult::Fine(format!("{node} is ready to run {name}")),
            Some(Some(why)) => TrialResult::Error(format!("{node} cannot run {name}: {why}")),
            None => TrialResult::Error(format!("{node} cannot become master")),
        });
    }

    let is_fine = print_results(results.iter(), console)?;
    console.print(&format!(
        "\n{}.\nUnless it has `run.log`, its output is that of the daemon.\n",
        command_line::EXPLANATION
    ))?;
    Ok(if is_fine { Exit::Done } else { Exit::No })
}

/// Returns this node's entry in the status of the service `name`.
fn own_entry<'a>(status: &'a StatusReport, name: &str) -> Option<&'a ServiceNodeReport> {
    find(status, name)?.nodes.iter().find(|it| it.node == status.node)
}

/// Adds the service's current state and its recorded failures to `results`. If this node runs the
/// service, also runs its `check` probes and adds their results.
fn add_state(
    results: &mut Vec<TrialResult>,
    status: &StatusReport,
    trial: &Trial,
    service: &Service,
) {
    let name = &service.name;
    let Some(report) = find(status, name) else { return };
    let digest_in_force = own_entry(status, name).and_then(|it| it.digest.as_ref());
    let is_here = report.node.as_ref() == Some(&status.node);
    let place = report.node.as_deref().unwrap_or("the master");

    // Run the checks only if the tested file is the definition that is in effect.
    if digest_in_force.is_some_and(|it| *it != service.digest) {
        let why = "the file has changed, and is not in effect yet: reload quorate";
        results.push(TrialResult::Warning(why.to_owned()));
    } else if is_here && matches!(report.state, ServiceState::Running | ServiceState::Failed) {
        results.extend(trial.check(service));
    }

    // Warn if the service is not running. Skip the warning for an outage, which the code below
    // reports as an error.
    if !matches!(report.state, ServiceState::Running) && report.why_not_running().is_none() {
        let state = report.state.word();
        results.push(TrialResult::Warning(format!("{name} is {state} on {place}")));
    }

    for failure in failures(status, name) {
        let is_shown =
            |result: &TrialResult| matches!(result, TrialResult::Error(text) if *text == failure);
        if !results.iter().any(is_shown) {
            results.push(TrialResult::Error(failure));
        }
    }
}

/// Returns messages that explain why the service is down, and why this node is considered unable to
/// run it. Each cause is listed only once.
fn failures(status: &StatusReport, name: &str) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(why) = find(status, name).and_then(|service| service.why_not_running()) {
        found.push(format!("{name} is down: {why}"));
    }

    if let Some(last) = last_failure(status, name) {
        let next = if command_line::defines(status, name) {
            "restart the daemon".to_owned()
        } else {
            format!("run quorate transfer {}", status.node)
        };
        found.push(format!("{}; after the repair, {next}", last.message));
    }

    // Add up to two reasons from this node's entry:
    //
    // - `obstacle` says why this node cannot run the service. It is added only if the cause lies in
    //   the service itself.
    // - `failure` says why the service's `backup` steps are not running.
    if let Some(own) = own_entry(status, name) {
        let is_service_problem =
            matches!(own.problem, Some(ServiceProblem::CannotRun | ServiceProblem::FailedStop));
        let obstacle = if is_service_problem { own.obstacle.as_ref() } else { None };
        for why in obstacle.into_iter().chain(&own.failure) {
            // Skip `why` if it is about the service's last failure, and `found` already has a
            // message about that failure.
            if let Some(last) = &own.last_failure
                && why.ends_with(&last.reason)
                && found.iter().any(|it| it.contains(&last.detail()))
            {
                continue;
            }

            // Two messages may give the same cause after different prefixes, so compare only the
            // text after the first colon.
            let cause = why.split_once(": ").map_or(why.as_str(), |(_, cause)| cause);
            if !found.iter().any(|it| it.contains(cause)) {
                found.push(why.clone());
            }
        }
    }

    found
}

/// Returns the finding that the service failed when this node last ran it, provided that the
/// operator needs to act on it.
///
/// No action is needed if the service has since failed on the master too, and then recovered there.
/// That suggests that this node was not at fault.
fn last_failure<'a>(status: &'a StatusReport, name: &str) -> Option<&'a Finding> {
    let own = status.findings.iter().filter(|it| it.is_on(&status.node));
    let mut failures = own.filter(|it| it.is(Code::StartFailed) && it.needs_action());
    failures.find(|it| it.service.as_deref() == Some(name))
}

/// Fails if the cluster is running the service, or if that cannot be determined. The test must not
/// start a second instance.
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

/// The outcome of running a service's steps with `--steps`.
enum StepsTried {
    Failed,
    /// The steps succeeded, but that proves nothing: one of the service's health checks may have
    /// been answered by another node.
    Inconclusive,
    /// The steps succeeded, and the service kept working for this duration.
    Proven(Duration),
}

/// Starts, checks and stops the steps of `service` on this node, and prints the results.
fn try_steps(
    paths: &Paths,
    trial: &Trial,
    service: &Service,
    console: &mut Console<'_>,
) -> Result<StepsTried, Failure> {
    let failed = |error| Failure::new(Exit::No, format!("cannot try the steps: {error}"));

    // Find the health checks that probe an IP address of any service. Another node may hold that
    // address and answer the probe, so a success would prove nothing about this node.
    //
    // The addresses are collected from the local service files and from the cluster's status. The
    // status also covers the services that this node has no file for.
    let status = client::status(&paths.socket, ANSWER_LIMIT).ok();
    let reported =
        status.iter().flat_map(|status| &status.services).flat_map(|report| &report.addresses);
    let reported: Vec<IpAddr> = reported.filter_map(|it| it.parse().ok()).collect();
    let directory = service::directory(&paths.config.path);
    let foreign_checks = trial.foreign_checks(service, &directory, &reported).map_err(failed)?;

    // If this version of the service has failed on this node before, it must stay up for `trial_ms`
    // before that failure is cleared. So run the test for at least that long.
    let own = status.as_ref().and_then(|it| own_entry(it, &service.name));
    let own = own.filter(|it| it.digest.as_ref() == Some(&service.digest));
    let span =
        own.and_then(|it| it.trial_ms).map_or(WATCH_FOR, Duration::from_millis).max(WATCH_FOR);
    if span > WATCH_FOR {
        let seconds = milliseconds(span).div_ceil(1000);
        console.note(&format!("running the steps for {seconds} s, to outlive their last failure"));
    }

    let StepResults { start, stop } = trial.run_steps(service, span).map_err(failed)?;

    // If the steps could not be stopped, leave it to the service runner to retry.
    let has_stop_failed = matches!(stop, TrialResult::Error(_));
    let mut results = vec![start, stop];
    if has_stop_failed {
        results.push(repeat_stop(&paths.socket, service));
    }

    let node = status.as_ref().map_or("NODE", |it| &it.node);
    results.extend(foreign_checks.iter().map(|why| {
        TrialResult::Warning(format!(
            "{why}, so its result proves nothing about this node, and an earlier failure here \
             still counts: try the service with quorate transfer {node}"
        ))
    }));

    let is_fine = print_results(results.iter(), console)?;
    Ok(if !is_fine {
        StepsTried::Failed
    } else if foreign_checks.is_empty() {
        StepsTried::Proven(span)
    } else {
        StepsTried::Inconclusive
    })
}

/// Asks the service runner to keep trying to stop the steps of `service`, after the test has failed
/// to stop them (R253). Returns a warning that tells the user whether the runner has accepted.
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

/// Tells the daemon that a test of `service` on this node has run successfully for `span`, which
/// clears any recorded failure. Then prints whether this node is ready to run the service.
fn clear_failure(
    socket: &ResolvedPath,
    service: &Service,
    span: Duration,
    console: &mut Console<'_>,
) -> Outcome {
    let name = &service.name;

    // If the daemon is not running, an earlier step of the command has already reported that.
    let Ok(before) = client::status(socket, ANSWER_LIMIT) else { return Ok(Exit::Done) };

    // If this node has no definition of the service in effect, there is no failure to clear.
    if own_entry(&before, name).is_none_or(|it| it.digest.is_none()) {
        return Ok(Exit::Done);
    }

    // Ask the daemon to clear the service's recorded failure, even if the status shows none. The
    // status hides such a failure while this node is master or the service is stopped. `had_failed`
    // only affects the wording of the messages.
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

    // Poll the status until it shows no obstacle to running the service on this node.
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
