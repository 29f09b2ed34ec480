//! Whether every service runs on the master, and could start on each other node.

use super::{Assessment, Causes};
use crate::settings::names::listed;
use crate::wire::codes::Code;
use crate::wire::control::StatusReport;
use crate::wire::findings::{Finding, Weight};
use crate::wire::services::{ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState};

/// What keeps every service of a node from running.
const AGAINST_SERVICES: [Code; 3] = [Code::NodeSilent, Code::NoCarrier, Code::RunnerDown];
/// Why a node is not ready, if only the election knows of that so far.
const NOT_ELIGIBLE: &str = "it is not eligible to be master";
/// Why a definition was never the wanted one.
const CONFLICT: &str = "its file conflicts with a change or removal on another node";
/// The topic of an obstacle that the service runner reports.
const RUN: &str = "run";
/// The topic of a probe whose result is only reported.
const PROBE: &str = "probe";
/// The topic of a definition that `service pull` has yet to bring to a node.
const DEFINITION: &str = "definition";

impl Assessment<'_> {
    pub(super) fn check_services_of_nodes(&mut self) {
        for service in &self.status.services {
            for node in &service.nodes {
                self.attach_last_failure(node);
                self.check_service_on(service, node);
            }
        }
    }

    /// A node reports its failed start as a sentence. The record of services has the parts.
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

    fn check_service_on(&mut self, service: &ServiceReport, node: &ServiceNodeReport) {
        let (name, id) = (&service.name, &node.node);
        let pull = format!("run quorate service pull {name} on {id}");
        let test = format!("run quorate service test {name} on {id}");
        let finding = |topic: &str, why: &str, advice: &str| {
            let message = format!("service {name} on {id}: {why}");
            Finding::risk(Code::ServiceNotReady, message, advice).about(topic).of(name).on(id)
        };
        let choose = format!(
            "to keep that file, run quorate service set {name} --force on {id}; to discard it, {pull}"
        );
        if service.removed && node.problem != Some(ServiceProblem::FailedStop) {
            let why = "it was removed from the cluster, and its file is left";
            let (why, advice) = if node.conflicts { (CONFLICT, &choose) } else { (why, &pull) };
            return self.add(finding(DEFINITION, why, advice).because(self.silence_of(node)));
        }
        let why = node.obstacle.as_deref().unwrap_or_default();
        let obstacle = node.problem.and_then(|problem| match problem {
            ServiceProblem::NeverLeads
            | ServiceProblem::Mistake
            | ServiceProblem::Outdated
            | ServiceProblem::Removed => None,
            ServiceProblem::Missing if !service.pending && service.node.is_none() => {
                let advice = format!(
                    "{pull}; if the file was deleted on purpose, run quorate service remove {name} \
                     on the master"
                );
                Some(finding(DEFINITION, why, &advice))
            }
            ServiceProblem::Missing => Some(finding(DEFINITION, why, &pull)),
            ServiceProblem::OlderRelease => Some(finding("release", why, "see upgrade.md")),
            ServiceProblem::FailedStop => {
                let advice = format!(
                    "correct its `stop`; or clean up by hand, then run quorate fence-confirm {id} \
                     on the master"
                );
                let message = format!("service {name} on {id}: {why}");
                // A unit or a program that is gone cannot be stopped either.
                let cause = self.find_of(name, id, &[Code::StartWouldFail]);
                Some(
                    Finding::fault(Code::CleanupFailed, message, advice)
                        .of(name)
                        .on(id)
                        .because(cause),
                )
            }
            ServiceProblem::Unreachable | ServiceProblem::CannotRun => {
                let causes = AGAINST_SERVICES.iter().filter_map(|it| self.find_on(id, &[*it]));
                let own = self.find_of(name, id, &[Code::StartWouldFail, Code::StartFailed]);
                let mut causes = causes.chain(own);
                let cause = causes.next().or(self.find_on(id, &[Code::CleanupFailed]));
                let link = self.find_on(&self.status.node, &[Code::LinkDead]);
                let link = link.filter(|_| problem == ServiceProblem::Unreachable);
                let mut finding = finding(RUN, why, &test).because(cause.or(link));
                if problem == ServiceProblem::CannotRun
                    && node.has_failed_run
                    && let Some(failure) = &node.last_failure
                {
                    finding.message = format!("service {failure}");
                    finding = finding.with_failure(Some(failure.clone()));
                }
                Some(finding)
            }
        });
        let mistake = node.mistake.as_ref().map(|why| {
            finding("file", why, &format!("correct that file, then reload quorate on {id}"))
        });
        let differs = node.differs.then(|| {
            let (why, advice) =
                if node.conflicts { (CONFLICT, choose) } else { difference(service, id) };
            finding(DEFINITION, why, &advice).because(self.silence_of(node))
        });
        let limit = node.probe_limit.as_ref().map(|why| {
            finding(
                PROBE,
                why,
                &format!("remove the cause, or change that probe in services/{name}.yaml"),
            )
        });
        [mistake, obstacle, differs, limit].into_iter().flatten().for_each(|it| self.add(it));
        let failure = node.failure.as_ref().filter(|it| node.obstacle.as_ref() != Some(it));
        let failure = failure.map(|why| {
            // A service that runs reports no failure but that of its last `stop`.
            if node.state.is_some_and(|it| it != ServiceState::Idle) {
                let message = format!("service {name} on {id}: {why}");
                let advice = format!("correct its `stop`, then run quorate service restart {name}");
                return Finding::risk(Code::CleanupFailed, message, advice).of(name).on(id);
            }
            let advice = format!(
                "repair its `backup` steps; the log of the service runner on {id} has details"
            );
            let cause = self.find_on(id, &AGAINST_SERVICES);
            finding("steps", why, &advice)
                .because(cause.or(self.find_on(id, &[Code::CleanupFailed])))
        });
        failure.into_iter().for_each(|it| self.add(it));
    }

    /// The finding about the service `name` on `node` that has the first of `codes`.
    fn find_of(&self, name: &str, node: &str, codes: &[Code]) -> Option<&Finding> {
        let own =
            self.found.iter().filter(|it| it.is_on(node) && it.service.as_deref() == Some(name));
        codes.iter().find_map(|code| own.clone().find(|it| it.is(*code)))
    }

    fn silence_of(&self, node: &ServiceNodeReport) -> Option<&Finding> {
        let is_silent = node.problem == Some(ServiceProblem::Unreachable);
        self.find_on(&node.node, &[Code::NodeSilent]).filter(|_| is_silent)
    }

    pub(super) fn check_services_of_master(&mut self) {
        let status = self.status;
        for service in &status.services {
            let name = &service.name;
            let subject = format!("service {name}:");
            let master = status.master.as_ref().map(|it| it.id.as_str());
            let place = service.node.as_deref().or(master).unwrap_or("the master");
            let finding = match (service.state, service.outage()) {
                (ServiceState::Running, _) => None,
                // The findings about its nodes say what is left to do.
                (ServiceState::Stopped, _) if service.removed => None,
                _ if service.pending => None,
                (ServiceState::Stopped, _) => Some(Finding::expected(
                    Code::ServiceHeld,
                    "it is stopped in the whole cluster",
                    format!("quorate service start {name} ends that"),
                )),
                (_, Some(why)) if status.has_maintenance() && service.node.is_some() => {
                    let advice = "quorate maintenance off starts it again";
                    Some(Finding::expected(Code::ServiceDown, why, advice))
                }
                (_, Some(why)) => {
                    let advice = format!("run quorate service test {name} on {place}");
                    Some(
                        Finding::outage(Code::ServiceDown, why, advice)
                            .with_failure(service.failure()),
                    )
                }
                (state, None) => Some(Finding::risk(
                    Code::ServiceDown,
                    format!("it is {} on {place}", state.word()),
                    format!("if that lasts, read the log of the service runner on {place}"),
                )),
            };
            if let Some(finding) = finding {
                let cause = self.cause_of_outage(name, place).filter(|_| finding.needs_action());
                self.add_with_subject(&subject, finding.of(name).because(cause));
            }
            for warning in &service.warnings {
                let (code, advice) = (Code::ServiceMayOverlap, "see service-reference.md");
                let finding = Finding::new(Weight::Notice, code, warning, advice);
                self.add_with_subject(&subject, finding.of(name));
            }
        }
    }

    fn cause_of_outage(&self, name: &str, master: &str) -> Option<&Finding> {
        let is_own = |it: &&Finding| it.is_on(master) && it.service.as_deref() == Some(name);
        self.find(&[Code::Suspended, Code::MasterStopping, Code::NoMaster])
            .or(self.find_on(master, &AGAINST_SERVICES))
            .or(self.found.iter().filter(|it| !is_about_probe(it)).find(is_own))
    }
}

/// How the definition on the node `id` differs, and what to do about that. A pull in the wrong
/// direction would overwrite the only copy of a change.
fn difference(service: &ServiceReport, id: &str) -> (&'static str, String) {
    let name = &service.name;
    if service.wanted.is_none() {
        let advice = "the master has not recorded which one is newer: copy the right file to \
                      every node, and reload quorate there";
        return ("its definition differs from the master's", advice.to_owned());
    }
    let why = if service.node.as_deref() == Some(id) {
        "the master has an outdated definition"
    } else {
        "its definition is outdated"
    };
    let sources = service.nodes.iter().filter(|it| it.digest == service.wanted);
    let lost: Vec<_> = sources.clone().map(|it| it.node.as_str()).collect();
    let pull = format!("run quorate service pull {name} on {id}");
    let keep = format!("run quorate service set {name} --force on");
    let advice = if sources.clone().any(|it| it.problem != Some(ServiceProblem::Unreachable)) {
        pull
    } else if lost.is_empty() {
        format!("no node has the wanted definition: {keep} the node whose file is right")
    } else {
        format!(
            "the wanted definition is only on {}; when that is reachable again, {pull}. To give \
             that definition up, {keep} {id}",
            listed(&lost)
        )
    };
    (why, advice)
}

/// Whether `finding` ends when its node has pulled a service.
pub fn awaits_pull(finding: &Finding) -> bool {
    finding.is_about(Code::ServiceNotReady, DEFINITION)
}

/// Whether `finding` keeps its node from taking over `service`, or anything at all.
pub fn bars(finding: &Finding, service: Option<&str>) -> bool {
    let of_node = [
        Code::CannotVote,
        Code::NodeSilent,
        Code::RunnerDown,
        Code::HookBroken,
        Code::CleanupFailed,
        Code::ProgramNotRunning,
        Code::NewerWords,
    ];
    finding.needs_action()
        && !finding.is(Code::AddressTaken)
        && match &finding.service {
            Some(own) => service.is_none_or(|it| it == own),
            // Unfitness that follows from one service says nothing about the others.
            None if finding.is(Code::HeldBack) => finding.cause.is_none() || service.is_none(),
            None => of_node.iter().any(|code| finding.is(*code)),
        }
}

/// Whether `finding` reports an obstacle that a service runner has found.
pub fn is_about_obstacle(finding: &Finding) -> bool {
    finding.is_about(Code::ServiceNotReady, RUN)
}

/// Whether `finding` reports a probe that neither stops nor moves its service.
pub fn is_about_probe(finding: &Finding) -> bool {
    finding.is_about(Code::ServiceNotReady, PROBE)
}

/// Adds what the findings say to the verdicts of the election on which nodes could take a service over.
pub(super) fn mark_ready(status: &mut StatusReport) {
    let causes = Causes::of(&status.findings);
    for service in &mut status.services {
        for node in &mut service.nodes {
            let is_bar = |it: &&Finding| it.is_on(&node.node) && bars(it, Some(&service.name));
            // A node whose valid definition differs from its file or the master's would start that.
            let runs_as_it_is = node.problem.is_none() && node.failure.is_none();
            let is_about_file = |it: &Finding| it.service.is_some() && !it.is(Code::StartFailed);
            let mut bars = status.findings.iter().filter(is_bar);
            if let Some(bar) = bars.find(|it| !runs_as_it_is || !is_about_file(it)) {
                let root = causes.root_of(bar);
                node.obstacle.get_or_insert_with(|| root.message.clone());
            }
            if !node.ready {
                let why =
                    service.reason.as_ref().filter(|_| node.state == Some(ServiceState::Failed));
                node.obstacle
                    .get_or_insert_with(|| why.map_or(NOT_ELIGIBLE, String::as_str).into());
            }
            node.ready = node.obstacle.is_none();
        }
    }
}
