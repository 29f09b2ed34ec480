//! The findings that follow from the runner's repeated examination of the services (R265, R266).

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_config::assessment::SelfReports;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::Finding;
use quorate_config::wire::services::{AddressAnswers, ServiceReport, ServiceState};
use quorate_system::poll::Deadline;

use super::Services;

/// How long a service has to be running before the answers for its addresses are no older than that.
const ANSWERS_CURRENT_AFTER: Duration = Duration::from_secs(8);

/// By the name and digest of a running service and the master's term: from when answers count.
pub(super) type AnswersCurrent = BTreeMap<(String, String, u64), Deadline>;

impl Services {
    pub(crate) fn examination_findings(&self, status: &StatusReport) -> Vec<Finding> {
        if !status.may_lead() {
            return Vec::new();
        }
        let node = &status.node;
        let mut state = self.lock();
        let Some(runner) = &state.runner else { return Vec::new() };
        let mut examination = (*runner.examination).clone();
        // A reload has found that mistake too, so it is a finding already.
        let is_known =
            |name: &String| runner.services.get(name).is_some_and(|it| it.mistake.is_some());
        examination.unloaded.retain(|name, _| !is_known(name));
        let current = note_running(&mut state.answers_current, status);
        drop(state);
        let when = if status.is_master(node) { "again" } else { "in a failover" };
        let defects = examination.defects.iter().map(|(name, why)| {
            let message = format!("{node} could not start {name} {when}");
            let advice = format!("repair that on {node}; no reload is needed");
            Finding::risk(Code::StartWouldFail, message, advice)
                .with_detail(&format!(": {why}"))
                .of(name)
        });
        let unloaded = examination.unloaded.iter();
        let mut found: Vec<_> = defects
            .chain(unloaded.map(|(name, why)| of_file(node, name, why.as_deref())))
            .collect();
        let reports =
            LazyCell::new(|| self.driver.network().map(|it| it.self_reports()).unwrap_or_default());
        for answers in
            examination.answers.iter().filter(|it| it.count == 0 || !it.others.is_empty())
        {
            let service = current.iter().find(|it| it.name == answers.service);
            let finding = service.and_then(|it| of_answers(answers, it, status, &reports));
            found.extend(finding.filter(|new| found.iter().all(|it| it.id != new.id)));
        }
        let hanging = examination.is_overdue.then(|| "the examination does not finish".to_owned());
        found.extend(hanging.or(examination.network_error).map(|why| {
            let message = format!("{node} cannot tell whether it could take over");
            let advice = format!("check the file systems, the init and the network of {node}");
            Finding::risk(Code::NotReported, message, advice)
                .with_detail(&format!(": {why}"))
                .about("services")
        }));
        found
    }
}

/// Returns the services that have been running on the master for long enough, as this node has them.
fn note_running<'a>(
    known: &mut AnswersCurrent,
    status: &'a StatusReport,
) -> Vec<&'a ServiceReport> {
    let before = std::mem::take(known);
    let is_heard = |id: &str| status.peers.iter().any(|it| it.id == id && it.heard);
    let master = status.master.as_ref().filter(|it| is_heard(&it.id) && status.stopping.is_none());
    let Some(master) = master else { return Vec::new() };
    let is_current = |service: &&ServiceReport| {
        let digest_on = |id: &str| service.on(id).and_then(|it| it.digest.clone());
        let digest =
            digest_on(&master.id).filter(|it| digest_on(&status.node).as_ref() == Some(it));
        let Some(digest) = digest else { return false };
        let key = (service.name.clone(), digest, master.term);
        let from =
            before.get(&key).copied().unwrap_or_else(|| Deadline::after(ANSWERS_CURRENT_AFTER));
        known.insert(key, from);
        from.has_passed()
    };
    status
        .services
        .iter()
        .filter(|it| it.state == ServiceState::Running)
        .filter(is_current)
        .collect()
}

/// The finding has no service: the definition in force works as before.
fn of_file(node: &str, name: &str, mistake: Option<&str>) -> Finding {
    let finding = match mistake {
        Some(why) => Finding::risk(
            Code::NotReloaded,
            format!("{node} could not run {name} after its next reboot"),
            format!("correct services/{name}.yaml, then reload quorate on {node}"),
        )
        .with_detail(&format!(": {why}")),
        None => Finding::expected(
            Code::NotReloaded,
            format!("services/{name}.yaml was changed on {node}, and is not in effect yet"),
            format!("reload quorate on {node}"),
        ),
    };
    finding.about(&format!("services/{name}"))
}

fn of_answers(
    answers: &AddressAnswers,
    service: &ServiceReport,
    status: &StatusReport,
    reports: &SelfReports,
) -> Option<Finding> {
    let AddressAnswers { service: name, address, interface, .. } = answers;
    let master = &status.master.as_ref().filter(|it| it.term == answers.term)?.id;
    let node = &status.node;
    if answers.count == 0 {
        let message = format!("clients may not reach {name} at {address}");
        let detail = format!(
            ": {master} has that address, but {node} gets no answer from it on {interface}"
        );
        let advice = format!(
            "check the cable, the switch port and the VLAN of {node} and of {master}. If they are \
             kept apart on purpose, give {name} `announce: off`"
        );
        let finding = Finding::fault(Code::AddressUnanswered, message, advice);
        return Some(finding.with_detail(&detail).of(name));
    }
    // A master of 0.10 does not report its interfaces.
    reports.get(master).filter(|it| !it.hardware.is_empty())?;
    // A follower with a stray copy of the address reports that itself.
    let is_explained =
        |id: &str| id == master || service.on(id).is_some_and(|it| it.problem.is_some());
    let is_foreign = |hardware: &&String| {
        !reports.iter().any(|(id, it)| it.hardware.contains(*hardware) && is_explained(id))
    };
    let other = answers.others.iter().find(is_foreign)?;
    let message = format!("clients of {name} may reach the wrong machine");
    let detail = format!(": {other} answers for {address}, which belongs to {master}");
    let advice = format!(
        "find the machine with that MAC address in the network of {interface}, and remove \
         {address} from it"
    );
    Some(Finding::outage(Code::AddressTaken, message, advice).with_detail(&detail).of(name))
}
