//! Whether every service runs on the master, and could start on each other node.

use super::{Assessment, Causes};
use crate::settings::names::listed;
use crate::wire::codes::Code;
use crate::wire::control::StatusReport;
use crate::wire::findings::{Finding, Weight};
use crate::wire::services::{
    AWAITS_BACKUP, ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState,
};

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
        let subject = ServiceOnNode { service, node };
        if service.removed && node.problem != Some(ServiceProblem::FailedStop) {
            self.add(subject.left_over_file().because(self.silence_of(node)));
            return;
        }
        if let Some(why) = &node.mistake {
            let advice = format!("correct that file, then reload quorate on {}", node.node);
            self.add(subject.not_ready("file", why, &advice));
        }
        if let Some(obstacle) = self.obstacle(subject) {
            self.add(obstacle);
        }
        if node.differs {
            self.add(subject.other_definition().because(self.silence_of(node)));
        }
        if let Some(why) = &node.probe_limit {
            let advice =
                format!("remove the cause, or change that probe in services/{}.yaml", service.name);
            self.add(subject.not_ready(PROBE, why, &advice));
        }
        if let Some(why) = &node.failure
            && node.failure != node.obstacle
        {
            self.add(self.failed_steps(subject, why));
        }
    }

    /// None if there is no obstacle, or another finding describes it.
    fn obstacle(&self, subject: ServiceOnNode<'_>) -> Option<Finding> {
        let name = &subject.service.name;
        let id = &subject.node.node;
        let why = subject.node.obstacle.as_deref().unwrap_or_default();
        let finding = match subject.node.problem? {
            ServiceProblem::NeverLeads
            | ServiceProblem::Mistake
            | ServiceProblem::Outdated
            | ServiceProblem::Removed => return None,
            ServiceProblem::Missing => subject.missing_file(why),
            ServiceProblem::OlderRelease => subject.not_ready("release", why, "see upgrade.md"),
            ServiceProblem::FailedStop => {
                let advice = format!(
                    "correct its `stop`; or clean up by hand, then run quorate fence-confirm {id} \
                     on the master"
                );
                let finding = Finding::fault(Code::CleanupFailed, subject.message(why), advice);
                // A unit or a program that is gone cannot be stopped either.
                let cause = self.find_of(name, id, &[Code::StartWouldFail]);
                finding.with_title(subject.title_of_failed_stop()).of(name).on(id).because(cause)
            }
            ServiceProblem::Unreachable => {
                let link = self.find_on(&self.status.node, &[Code::LinkDead]);
                subject.cannot_run(why).because(self.cause_of_obstacle(name, id).or(link))
            }
            ServiceProblem::CannotRun => {
                let mut finding = subject.cannot_run(why);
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

    fn cause_of_obstacle(&self, name: &str, node: &str) -> Option<&Finding> {
        self.find_on(node, &AGAINST_SERVICES)
            .or(self.find_of(name, node, &[Code::StartWouldFail, Code::StartFailed]))
            .or(self.find_on(node, &[Code::CleanupFailed]))
    }

    /// The finding about a failure of the last `stop`, or of the `backup` steps.
    fn failed_steps(&self, subject: ServiceOnNode<'_>, why: &str) -> Finding {
        let name = &subject.service.name;
        let id = &subject.node.node;
        let is_starting = why == AWAITS_BACKUP;
        // A service that runs reports no failure but that of its last `stop`.
        if !is_starting && subject.node.state.is_some_and(|it| it != ServiceState::Idle) {
            let advice = format!("correct its `stop`, then run quorate service restart {name}");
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
            self.find_on(id, &AGAINST_SERVICES).or(self.find_on(id, &[Code::CleanupFailed]));
        subject.not_ready("steps", why, &advice).because(cause)
    }

    /// The finding about the service `name` on `node` that has the first of `codes`.
    fn find_of(&self, name: &str, node: &str, codes: &[Code]) -> Option<&Finding> {
        self.with_codes(codes)
            .into_iter()
            .find(|it| it.is_on(node) && it.service.as_deref() == Some(name))
    }

    fn silence_of(&self, node: &ServiceNodeReport) -> Option<&Finding> {
        if node.problem != Some(ServiceProblem::Unreachable) {
            return None;
        }
        self.find_on(&node.node, &[Code::NodeSilent])
    }

    pub(super) fn check_services_of_master(&mut self) {
        let status = self.status;
        for service in &status.services {
            let name = &service.name;
            let title = format!("service {name}");
            let subject = format!("{title}:");
            let master = status.master.as_ref().map(|it| it.id.as_str());
            let place = service.node.as_deref().or(master).unwrap_or("the master");
            if let Some(mut finding) = self.unavailability(service, place) {
                if finding.needs_action() {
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

    /// The finding that `service` does not run on the node `place`. Its message lacks the subject.
    fn unavailability(&self, service: &ServiceReport, place: &str) -> Option<Finding> {
        let name = &service.name;
        if service.state == ServiceState::Running || service.pending {
            return None;
        }
        if service.state == ServiceState::Stopped {
            if service.removed {
                // The findings about its nodes say what is left to do.
                return None;
            }
            let message = "it is stopped in the whole cluster";
            let advice = format!("quorate service start {name} ends that");
            return Some(Finding::expected(Code::ServiceHeld, message, advice));
        }
        let Some(why) = service.outage() else {
            let message = format!("it is {} on {place}", service.state.word());
            let advice = format!("if that lasts, read the log of the service runner on {place}");
            return Some(Finding::risk(Code::ServiceDown, message, advice));
        };
        if self.status.has_maintenance() && service.node.is_some() {
            let advice = "quorate maintenance off starts it again";
            return Some(Finding::expected(Code::ServiceDown, why, advice));
        }
        let advice = format!("run quorate service test {name} on {place}");
        Some(Finding::outage(Code::ServiceDown, why, advice).with_failure(service.failure()))
    }

    fn cause_of_outage(&self, name: &str, master: &str) -> Option<&Finding> {
        let mut own =
            self.found.iter().filter(|it| it.is_on(master) && it.service.as_deref() == Some(name));
        self.find(&[Code::Suspended, Code::MasterStopping, Code::NoMaster])
            .or(self.find_on(master, &AGAINST_SERVICES))
            .or(own.find(|it| !is_about_probe(it)))
    }
}

/// One service on one node, as the subject of findings.
#[derive(Clone, Copy)]
struct ServiceOnNode<'a> {
    service: &'a ServiceReport,
    node: &'a ServiceNodeReport,
}

impl ServiceOnNode<'_> {
    fn cannot_run(self, why: &str) -> Finding {
        self.not_ready(RUN, why, &self.command("test"))
    }

    fn missing_file(self, why: &str) -> Finding {
        let mut advice = self.command("pull");
        if !self.service.pending && self.service.node.is_none() {
            advice += &format!(
                "; if the file was deleted on purpose, run quorate service remove {} on the master",
                self.service.name
            );
        }
        self.not_ready(DEFINITION, why, &advice)
    }

    fn left_over_file(self) -> Finding {
        if self.node.conflicts {
            return self.conflict();
        }
        let why = "it was removed from the cluster, and its file is left";
        self.not_ready(DEFINITION, why, &self.command("pull"))
    }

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

    /// A pull would replace a definition that may work by the one that has failed on `source`.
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

    /// A pull in the wrong direction would overwrite the only copy of a change.
    fn advice_for_outdated(self) -> String {
        let Self { service, node } = self;
        let pull = self.command("pull");
        let sources: Vec<_> =
            service.nodes.iter().filter(|it| it.digest == service.wanted).collect();
        if sources.iter().any(|it| it.problem != Some(ServiceProblem::Unreachable)) {
            return pull;
        }
        let keep = format!("run quorate service set {} --force on", service.name);
        if sources.is_empty() {
            return format!(
                "no node has the wanted definition: {keep} the node whose file is right"
            );
        }
        let lost: Vec<_> = sources.iter().map(|it| it.node.as_str()).collect();
        format!(
            "the wanted definition is only on {}; when that is reachable again, {pull}. To give \
             that definition up, {keep} {}",
            listed(&lost),
            node.node
        )
    }

    fn conflict(self) -> Finding {
        let advice = format!(
            "to keep that file, run quorate service set {} --force on {}; to discard it, {}",
            self.service.name,
            self.node.node,
            self.command("pull")
        );
        self.not_ready(DEFINITION, CONFLICT, &advice)
    }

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

    /// The advice to run `quorate service VERB` there.
    fn command(self, verb: &str) -> String {
        format!("run quorate service {verb} {} on {}", self.service.name, self.node.node)
    }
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
    if !finding.needs_action() || finding.is(Code::AddressTaken) {
        return false;
    }
    match &finding.service {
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
            if node.obstacle.is_none() {
                let bar = status.findings.iter().find(|it| prevents_start(it, &service.name, node));
                node.obstacle = bar.map(|it| causes.root_of(it).message.clone());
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

fn prevents_start(finding: &Finding, service: &str, node: &ServiceNodeReport) -> bool {
    if !finding.is_on(&node.node) || !bars(finding, Some(service)) {
        return false;
    }
    // A node whose valid definition differs from its file or the master's would start that.
    let runs_as_it_is = node.problem.is_none() && node.failure.is_none();
    let is_about_file = finding.service.is_some() && !finding.is(Code::StartFailed);
    !(runs_as_it_is && is_about_file)
}
