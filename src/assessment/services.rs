//! Checks that every service is running on the master, and could start on each of the other nodes.
//!
//! Most findings here have the code `ServiceNotReady`. To tell them apart, their ids contain a
//! topic, such as `RUN` or `DEFINITION`.
//!
//! A service's *definition* is the content of its service file. Each node has its own copy. The
//! cluster records which version every node should have, and that version is called the *wanted*
//! definition.

use quorate_settings::names::listed;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::{Finding, Weight};
use quorate_wire::services::{
    AWAITS_BACKUP, ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState,
};

use super::{Assessment, Causes, Verdict};

/// The codes of findings that prevent all services of a node from running.
const BLOCKS_ALL_SERVICES: [Code; 3] = [Code::NodeSilent, Code::NoCarrier, Code::RunnerDown];
/// The fallback reason for a node that cannot take over a service, used if no finding gives a
/// better reason.
const NOT_ELIGIBLE: &str = "it is not eligible to be master";
/// The reason that is shown for conflicting changes to a service file. They arise if someone edits
/// the file on one node before pulling a change that was made on another node.
const CONFLICT: &str = "its file conflicts with a change or removal on another node";
/// The topic of findings in which the service runner reports that it cannot run a service. The
/// topic is included in a finding's id, to tell apart findings with the same code.
const RUN: &str = "run";
/// The topic of findings about a failed probe that only raises an alert, without stopping or moving
/// the service. A topic is a word in a finding's id that distinguishes findings with the same code.
const PROBE: &str = "probe";
/// The topic of findings about an outdated service file, which `service pull` would update. A topic
/// is a word in a finding's id that distinguishes findings with the same code.
const DEFINITION: &str = "definition";

impl Assessment<'_> {
    /// Adds findings about everything that keeps a service from being ready on each node.
    pub(super) fn check_services_of_nodes(&mut self) {
        for service in &self.status.services {
            for node in &service.nodes {
                self.attach_last_failure(node);
                self.check_service_on(service, node);
            }
        }
    }

    /// Copies the details of a service's last failure from the report `node` into the matching
    /// `StartFailed` finding. That finding arrives from its node with only a message, and without
    /// these details.
    fn attach_last_failure(&mut self, node: &ServiceNodeReport) {
        let Some(failure) = &node.last_failure else { return };

        for finding in &mut self.found {
            if finding.is(Code::StartFailed)
                && finding.is_on(&failure.node)
                && finding.service.as_ref() == Some(&failure.service)
            {
                finding.failure = Some(Box::new(failure.clone()));
            }
        }
    }

    /// Adds a finding for each problem that `service` has on `node`.
    fn check_service_on(&mut self, service: &ServiceReport, node: &ServiceNodeReport) {
        let subject = ServiceOnNode { service, node };
        // For a removed service, report only that its file is left over. The exception is a service
        // that has failed to stop, which goes through the normal checks below.
        if service.removed && node.problem != Some(ServiceProblem::FailedStop) {
            self.add(subject.left_over_file().because(self.unreachable_finding(node)));
            return;
        }

        if let Some(why) = &node.mistake {
            let repair = if node.is_from_command_line() { "remove" } else { "correct" };
            let advice = format!("{repair} that file, then reload quorate on {}", node.node);
            self.add(subject.not_ready("file", why, &advice));
        }
        if let Some(obstacle) = self.obstacle(subject) {
            self.add(obstacle);
        }
        if node.differs {
            self.add(subject.other_definition().because(self.unreachable_finding(node)));
        }
        if let Some(why) = &node.probe_limit {
            let place = if node.is_from_command_line() {
                "the command line of quorate serve".to_owned()
            } else {
                format!("services/{}.yaml", service.name)
            };
            let advice = format!("remove the cause, or change that probe in {place}");
            self.add(subject.not_ready(PROBE, why, &advice));
        }
        // `node.failure` describes a failed `stop` or `backup` step. Report it, unless it equals
        // `node.obstacle`, which was reported above.
        if let Some(why) = &node.failure
            && node.failure != node.obstacle
        {
            self.add(self.failed_steps(subject, why));
        }
    }

    /// Returns a finding that says why the service cannot run on the node. Returns `None` if the
    /// service can run there, or if another finding already reports the problem.
    fn obstacle(&self, subject: ServiceOnNode<'_>) -> Option<Finding> {
        let name = &subject.service.name;
        let id = &subject.node.node;
        let why = subject.node.obstacle.as_deref().unwrap_or_default();

        let finding = match subject.node.problem? {
            // Return no finding for these four problems. `NeverLeads` means that the node is a
            // witness or an observer, which is not meant to run services. `check_service_on`
            // reports the other three.
            ServiceProblem::NeverLeads
            | ServiceProblem::Mistake
            | ServiceProblem::Outdated
            | ServiceProblem::Removed => return None,
            ServiceProblem::Missing => subject.missing_file(why),
            ServiceProblem::FailedStop => {
                let advice = format!(
                    "correct its `stop`; or clean up by hand, then run quorate fence-confirm {id} \
                     on the master"
                );
                let finding = Finding::fault(Code::CleanupFailed, subject.message(why), advice);
                // Look for a `StartWouldFail` finding, which means that the service's unit or
                // program is missing. That would probably also explain why the service could not be
                // stopped.
                let cause = self.find_of(name, id, &[Code::StartWouldFail]);
                finding.with_title(subject.title_of_failed_stop()).of(name).on(id).because(cause)
            }
            ServiceProblem::Unreachable => {
                let link = self.find_on(&self.status.node, &[Code::LinkDead]);
                subject.cannot_run(why).because(self.cause_of_obstacle(name, id).or(link))
            }
            ServiceProblem::CannotRun => {
                let mut finding = subject.cannot_run(why);
                // If the obstacle is that the service has failed on this node before, use the
                // description of that failure as the message.
                if subject.node.has_failed_run
                    && let Some(failure) = &subject.node.last_failure
                {
                    finding.message = format!("service {failure}");
                    finding = finding.with_failure(Some(failure.clone()));
                }
                finding.because(self.cause_of_obstacle(name, id))
            }
        };
        Some(finding)
    }

    /// Returns a finding, among those already added, that explains why the service `name` cannot
    /// run on `node`.
    fn cause_of_obstacle(&self, name: &str, node: &str) -> Option<&Finding> {
        self.find_on(node, &BLOCKS_ALL_SERVICES)
            .or(self.find_of(name, node, &[Code::StartWouldFail, Code::StartFailed]))
            .or(self.find_on(node, &[Code::CleanupFailed]))
    }

    /// Returns the finding for a service whose steps have failed on the node. There are two cases:
    ///
    /// - The service's last `stop` has failed.
    /// - Its `backup` steps, which run on nodes that are not master, have failed or are still
    ///   starting.
    fn failed_steps(&self, subject: ServiceOnNode<'_>, why: &str) -> Finding {
        let name = &subject.service.name;
        let id = &subject.node.node;
        let is_starting = why == AWAITS_BACKUP;

        // Find out whether the service's `stop` or one of its `backup` steps has failed. After a
        // failed `backup` step the service is `Idle`, so any other state means that `stop` has
        // failed.
        if !is_starting && subject.node.state.is_some_and(|it| it != ServiceState::Idle) {
            let advice = format!(
                "correct its `stop` command or time, then run quorate service restart {name}"
            );
            return Finding::risk(Code::CleanupFailed, subject.message(why), advice)
                .with_title(subject.title_of_failed_stop())
                .of(name)
                .on(id);
        }

        let advice = if is_starting {
            format!("wait for them; if that lasts, read the log of the service runner on {id}")
        } else {
            format!("repair its `backup` steps; the log of the service runner on {id} has details")
        };

        let cause =
            self.find_on(id, &BLOCKS_ALL_SERVICES).or(self.find_on(id, &[Code::CleanupFailed]));
        subject.not_ready("steps", why, &advice).because(cause)
    }

    /// Returns a finding about the service `name` on `node` that has one of `codes`. Earlier codes
    /// take precedence.
    fn find_of(&self, name: &str, node: &str, codes: &[Code]) -> Option<&Finding> {
        self.with_codes(codes)
            .into_iter()
            .find(|it| it.is_on(node) && it.service.as_deref() == Some(name))
    }

    /// Returns the finding that `node` is unreachable, if that is what keeps the service from
    /// running there.
    fn unreachable_finding(&self, node: &ServiceNodeReport) -> Option<&Finding> {
        if node.problem != Some(ServiceProblem::Unreachable) {
            return None;
        }
        self.find_on(&node.node, &[Code::NodeSilent])
    }

    /// Adds a finding for each service that is not running on the master, and for each warning
    /// about a service.
    pub(super) fn check_services_of_master(&mut self) {
        let status = self.status;
        for service in &status.services {
            let name = &service.name;
            let title = format!("service {name}");
            let subject = format!("{title}:");
            let master = status.master.as_ref().map(|it| it.id.as_str());
            let place = service.node.as_deref().or(master).unwrap_or("the master");

            if let Some(mut finding) = self.unavailability(service, place) {
                // The handover is the cause of a long wait. Do not record that cause, because an
                // expected cause would downgrade this finding to a notice (R298).
                let has_waited_too_long =
                    !service.waits_for.is_empty() && service.why_not_running().is_some();
                if finding.needs_action() && !has_waited_too_long {
                    finding = finding.because(self.cause_of_outage(name, place));
                }
                self.add_with_subject(&subject, finding.with_title(&title).of(name));
            }

            for warning in &service.warnings {
                let advice = "see service-reference.md";
                let finding =
                    Finding::new(Weight::Notice, Code::ServiceMayOverlap, warning, advice);
                self.add_with_subject(&subject, finding.with_title(&title).of(name));
            }
        }
    }

    /// Returns the finding that `service` is not running on the node `place`, or `None` if nothing
    /// is wrong. The caller must prefix the message with the service's name.
    fn unavailability(&self, service: &ServiceReport, place: &str) -> Option<Finding> {
        let name = &service.name;
        // There is no problem if the service is running or `pending`. A pending service was added
        // on a follower. No master has received its file yet, so it is not expected to run.
        let reported = Verdict::of_report(service, self.status.has_maintenance());
        if reported == Verdict::Running || service.pending {
            return None;
        }

        if service.state == ServiceState::Stopped {
            if service.removed {
                // A removed service needs no finding here. The findings about its leftover files on
                // each node already say what to do.
                return None;
            }
            let message = "it is stopped in the whole cluster";
            let advice = format!("quorate service start {name} ends that");
            return Some(Finding::expected(Code::ServiceHeld, message, advice));
        }

        let verdict = Verdict::of(self.status, service);
        let Some(why) = verdict.outage(service) else {
            // The service is in a transitional state, such as starting or stopping.
            let message = match &service.reason {
                _ if verdict == Verdict::Moving => "it is moving to the next master".to_owned(),
                Some(wait) if !service.waits_for.is_empty() => format!("{wait} on {place}"),
                Some(_) | None => format!("it is {} on {place}", reported.word(service)),
            };
            let advice = format!("if that lasts, read the log of the service runner on {place}");
            return Some(Finding::risk(Code::ServiceDown, message, advice));
        };

        // While the service runs between two slow failures, point to the node of the last failure,
        // whose log has the cause.
        let place = match &service.keeps_failing {
            Some(last) if service.why_not_running().is_none() => &last.node,
            Some(_) | None => place,
        };

        if self.status.has_maintenance() && service.node.is_some() {
            let advice = match service.why_not_running() {
                Some(_) => "quorate maintenance off starts it again".to_owned(),
                None => advice_for_failure(service, place),
            };
            return Some(Finding::expected(Code::ServiceDown, why, advice));
        }

        let advice = advice_for_wait(service, &self.status.services)
            .unwrap_or_else(|| advice_for_failure(service, place));
        Some(Finding::outage(Code::ServiceDown, why, advice).with_failure(service.failure()))
    }

    /// Returns a finding, among those already added, that explains why the service `name` is down
    /// on `master`.
    fn cause_of_outage(&self, name: &str, master: &str) -> Option<&Finding> {
        let mut about_service =
            self.found.iter().filter(|it| it.is_on(master) && it.service.as_deref() == Some(name));
        self.find(&[Code::Suspended, Code::MasterStopping, Code::NoMaster])
            .or(self.awaited_holder())
            .or(self.find_on(master, &BLOCKS_ALL_SERVICES))
            .or(about_service.find(|it| !is_about_probe(it) && !is_mere_warning(it)))
    }
}

/// A service together with its state on one node. The methods build findings about that pair.
#[derive(Clone, Copy)]
struct ServiceOnNode<'a> {
    service: &'a ServiceReport,
    node: &'a ServiceNodeReport,
}

impl ServiceOnNode<'_> {
    fn cannot_run(self, why: &str) -> Finding {
        if self.node.has_failed_run {
            return self.not_ready(RUN, why, &advice_for_failure(self.service, &self.node.node));
        }
        self.not_ready(RUN, why, &self.command("test"))
    }

    /// Returns the finding for a node that lacks the service file.
    fn missing_file(self, why: &str) -> Finding {
        if self.service.is_from_command_line() {
            let advice = format!(
                "restart quorate serve on {} with `-- CMD`, or on every node without it. The \
                 supplied service quorate cannot run CMD: if it is enabled there, disable it",
                self.node.node
            );
            return self.not_ready(DEFINITION, why, &advice);
        }

        let mut advice = self.command("pull");

        // If `service.node` is `None`, the master lacks the file too. An operator may have deleted
        // the file in an attempt to remove the service, so also suggest the proper command for
        // that.
        if !self.service.pending && self.service.node.is_none() {
            advice += &format!(
                "; if the file was deleted on purpose, run quorate service remove {} on the master",
                self.service.name
            );
        }

        self.not_ready(DEFINITION, why, &advice)
    }

    /// Returns the finding for a node that still has the file of a removed service.
    fn left_over_file(self) -> Finding {
        if self.node.conflicts {
            return self.conflict();
        }
        let why = "it was removed from the cluster, and its file is left";
        self.not_ready(DEFINITION, why, &self.command("pull"))
    }

    /// Returns the finding for a node whose definition of the service differs from the cluster's.
    fn other_definition(self) -> Finding {
        if self.node.conflicts {
            return self.conflict();
        }

        if self.service.wanted.is_none() {
            let advice = "the master has not recorded which one is newer: copy the right file to \
                          every node, and reload quorate there";
            return self.not_ready(DEFINITION, "its definition differs from the master's", advice);
        }

        if let Some(failure) = self.service.failure_of_wanted() {
            return self.failed_definition(&failure.node);
        }

        let why = if self.service.node.as_ref() == Some(&self.node.node) {
            "the master has an outdated definition"
        } else {
            "its definition is outdated"
        };
        self.not_ready(DEFINITION, why, &self.advice_for_outdated())
    }

    /// Returns the finding for a node that still has the old service file, after the new file has
    /// failed on the node `source`. The advice warns against pulling the new file, because the old
    /// one may be the only one that works.
    fn failed_definition(self, source: &str) -> Finding {
        let name = &self.service.name;
        let why = format!("it has the previous definition, and the new one has failed on {source}");
        let advice = format!(
            "if the change is the cause, correct it with quorate service set {name} KEY=VALUE on \
             {source}, or take it back with quorate service set {name} --force on {}. Pull only \
             a definition that works",
            self.node.node
        );
        self.not_ready(DEFINITION, &why, &advice)
    }

    /// Returns the advice for a node with an outdated service file. It is normally `quorate service
    /// pull`, which fetches the file from another node. But if no reachable node has the up-to-date
    /// file, the advice differs, because a pull could overwrite the only copy of a change.
    fn advice_for_outdated(self) -> String {
        let Self { service, node } = self;
        let pull = self.command("pull");
        let sources: Vec<_> =
            service.nodes.iter().filter(|it| it.digest == service.wanted).collect();
        let has_reachable_source =
            sources.iter().any(|it| it.problem != Some(ServiceProblem::Unreachable));
        if has_reachable_source {
            return pull;
        }

        let keep = format!("run quorate service set {} --force on", service.name);
        if sources.is_empty() {
            return format!(
                "no node has the wanted definition: {keep} the node whose file is right"
            );
        }

        let unreachable: Vec<_> = sources.iter().map(|it| it.node.as_str()).collect();
        format!(
            "the wanted definition is only on {}; when that is reachable again, {pull}. To give \
             that definition up, {keep} {}",
            listed(&unreachable),
            node.node
        )
    }

    /// Returns the finding for a node whose service file conflicts with a change on another node.
    fn conflict(self) -> Finding {
        let advice = format!(
            "to keep that file, run quorate service set {} --force on {}; to discard it, {}",
            self.service.name,
            self.node.node,
            self.command("pull")
        );
        self.not_ready(DEFINITION, CONFLICT, &advice)
    }

    /// Returns a `ServiceNotReady` finding. `topic` becomes part of its id, so that one service can
    /// have several such findings on a node.
    fn not_ready(self, topic: &str, why: &str, advice: &str) -> Finding {
        let finding = Finding::risk(Code::ServiceNotReady, self.message(why), advice);
        let title = format!("{} is not eligible to run {}", self.node.node, self.service.name);
        finding.with_title(title).about(topic).of(&self.service.name).on(&self.node.node)
    }

    fn title_of_failed_stop(self) -> String {
        format!("{} has failed to stop on {}", self.service.name, self.node.node)
    }

    fn message(self, why: &str) -> String {
        format!("service {} on {}: {why}", self.service.name, self.node.node)
    }

    /// Returns the advice to run `quorate service VERB` for this service on this node.
    fn command(self, verb: &str) -> String {
        format!("run quorate service {verb} {} on {}", self.service.name, self.node.node)
    }
}

/// Returns where to find out why `service` fails on `node`. `quorate service test` cannot show the
/// output of `serve -- CMD`, and finds nothing wrong between two slow failures.
pub fn advice_for_failure(service: &ServiceReport, node: &str) -> String {
    if service.is_from_command_line() {
        format!("read the daemon's log on {node}")
    } else if service.keeps_failing.is_some() {
        format!("read the log of {} on {node}", service.name)
    } else {
        format!("run quorate service test {} on {node}", service.name)
    }
}

/// Returns how to end the wait, if `service` is waiting for another of `all` services to stop.
pub fn advice_for_wait(service: &ServiceReport, all: &[ServiceReport]) -> Option<String> {
    let awaited = service.waits_for.first()?;
    let node = service.node.as_ref()?;

    let awaited_on_node = all.iter().find(|it| it.name == *awaited).and_then(|it| it.on(node));
    if awaited_on_node.is_some_and(ServiceNodeReport::is_from_command_line) {
        return Some(format!("let {awaited} finish, or kill its program on {node}"));
    }
    Some(format!(
        "let {awaited} finish; or kill it with quorate service set {awaited} stop=1s on {node}, \
         then undo that with quorate service set {awaited} --force on another node"
    ))
}

/// Returns whether running `service pull` on the finding's node would resolve `finding`.
pub fn awaits_pull(finding: &Finding) -> bool {
    finding.is_about(Code::ServiceNotReady, DEFINITION)
}

/// Returns whether `finding` keeps its node from taking over `service`. If `service` is `None`,
/// returns whether the finding keeps the node from taking over at least one service.
pub fn blocks_takeover(finding: &Finding, service: Option<&str>) -> bool {
    let node_wide_codes = [
        Code::CannotVote,
        Code::NodeSilent,
        Code::RunnerDown,
        Code::HookBroken,
        Code::CleanupFailed,
        Code::ProgramNotRunning,
        Code::NewerWords,
    ];

    // Ignore findings that need no action. Also ignore `AddressTaken`: it names the node that
    // noticed an IP address conflict, and nothing is wrong with that node itself.
    if !finding.needs_action() || finding.is(Code::AddressTaken) || is_mere_warning(finding) {
        return false;
    }

    match &finding.service {
        Some(affected) => service.is_none_or(|it| it == affected),
        // `HeldBack` means that the node may not become master, so it blocks at least one service.
        // If its cause is unknown, assume that it blocks every service.
        //
        // A known cause, such as one failing service, has a finding of its own. That finding
        // decides whether a specific `service` is blocked.
        None if finding.is(Code::HeldBack) => finding.cause.is_none() || service.is_none(),
        None => node_wide_codes.iter().any(|code| finding.is(*code)),
    }
}

/// Returns whether `finding` warns of something that keeps no service from running: short runs
/// (R300), or a slip in a command line (R302).
fn is_mere_warning(finding: &Finding) -> bool {
    let codes = [Code::ServiceKeepsExiting, Code::AddressMissing];
    codes.into_iter().any(|code| finding.is(code))
}

/// Returns whether `finding` reports an obstacle that a service runner has found.
pub fn is_about_obstacle(finding: &Finding) -> bool {
    finding.is_about(Code::ServiceNotReady, RUN)
}

/// Returns whether `finding` is about a probe whose failure is only reported, and does not stop or
/// move the service.
pub fn is_about_probe(finding: &Finding) -> bool {
    finding.is_about(Code::ServiceNotReady, PROBE)
}

/// Updates the fields `ready` and `obstacle`, which say for each service and node whether the
/// service could move there, and if not, why.
///
/// The election logic has already filled in these fields. This function additionally marks a node
/// as not ready if a finding would keep the service from starting there. It also fills in
/// `obstacle` wherever a node is not ready and no reason is given.
pub(super) fn update_readiness(status: &mut StatusReport) {
    let causes = Causes::of(&status.findings);
    for service in &mut status.services {
        for node in &mut service.nodes {
            if node.obstacle.is_none() {
                let blocker =
                    status.findings.iter().find(|it| prevents_start(it, &service.name, node));
                node.obstacle = blocker.map(|it| causes.root_of(it).message.clone());
            }

            if node.obstacle.is_none() && !node.ready {
                node.obstacle = match &service.reason {
                    Some(why) if node.state == Some(ServiceState::Failed) => Some(why.clone()),
                    Some(_) | None => Some(NOT_ELIGIBLE.to_owned()),
                };
            }

            node.ready = node.obstacle.is_none();
        }
    }
}

/// Returns whether `finding` would keep `service` from starting on `node`.
fn prevents_start(finding: &Finding, service: &str, node: &ServiceNodeReport) -> bool {
    if !finding.is_on(&node.node) || !blocks_takeover(finding, Some(service)) {
        return false;
    }

    // A node that has loaded a valid service file can start the service, even if the file has since
    // changed on disk or on the master. For such a node, ignore findings about the file.
    let can_run_loaded_definition = node.problem.is_none() && node.failure.is_none();
    let is_about_file = finding.service.is_some() && !finding.is(Code::StartFailed);
    !(can_run_loaded_definition && is_about_file)
}
