//! Turns the results of the service runner's periodic examination of the services into findings for
//! `quorate status` and `quorate doctor` (R265, R266).
//!
//! The examination checks whether this node could start each service, and whether a service file
//! has changed since it was loaded. It also asks on the local network which machines reply for the
//! services' IP addresses.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_assessment::SelfReports;
use quorate_settings::main_service;
use quorate_system::poll::Deadline;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::Finding;
use quorate_wire::services::{AddressAnswers, ServiceReport, ServiceState};

use super::Services;
use super::missing_address::MainAddresses;

/// How long a service must have been running before this node evaluates which machines reply for
/// its IP addresses. Earlier replies may date from before the service started.
const ANSWERS_CURRENT_AFTER: Duration = Duration::from_secs(8);

/// For each running service, the time from which this node trusts the ARP or neighbour discovery
/// replies for its IP addresses. The key is the service's name, the digest of its file, and the
/// master's term.
pub(super) type AnswersCurrent = BTreeMap<(String, String, u64), Deadline>;

impl Services {
    /// Returns findings about problems that would prevent this node from running the services, and
    /// about service addresses for which no machine or the wrong machine replies.
    pub(crate) fn examination_findings(&self, status: &StatusReport) -> Vec<Finding> {
        if !status.may_lead() {
            return Vec::new();
        }

        let node = &status.node;
        let mut state = self.lock();
        let Some(runner) = &state.last_report else { return Vec::new() };
        let mut examination = (*runner.examination).clone();
        // Skip each file whose error the runner has already found during a reload. That error is
        // reported as a separate finding.
        let is_reported =
            |name: &String| runner.services.get(name).is_some_and(|it| it.mistake.is_some());
        examination.unloaded.retain(|name, _| !is_reported(name));
        let own_main = runner.services.get(main_service::NAME);
        let own_addresses = own_main.map(|it| it.addresses.clone()).unwrap_or_default();
        let settled_services = note_running(&mut state.answers_current, status);
        drop(state);

        // Report the services that would not start, and the files that were changed but not
        // reloaded.
        let when = if status.is_master(node) { "again" } else { "in a failover" };
        let defects = examination.defects.iter().map(|(name, why)| {
            let message = format!("{node} could not start {name} {when}");
            let advice = if self.main_named(name).is_some() {
                format!("repair that on {node}; restart its daemon only if you change a key")
            } else {
                format!("repair that on {node}; no reload is needed")
            };
            Finding::risk(Code::StartWouldFail, message, advice)
                .with_detail(&format!(": {why}"))
                .of(name)
        });
        let unloaded = examination.unloaded.iter();
        let mut found: Vec<_> = defects
            .chain(unloaded.map(|(name, why)| file_finding(node, name, why.as_deref())))
            .collect();

        // Report each address for which no machine replies, or possibly the wrong machine. The
        // nodes' own reports, which list their MAC addresses, are fetched only if they are needed.
        let reports =
            LazyCell::new(|| self.driver.network().map(|it| it.self_reports()).unwrap_or_default());
        let suspicious =
            examination.answers.iter().filter(|it| it.count == 0 || !it.others.is_empty());
        for answers in suspicious {
            if let Some(service) = settled_services.iter().find(|it| it.name == answers.service)
                && let Some(finding) = address_finding(answers, service, status, &reports)
                && found.iter().all(|it| it.id != finding.id)
            {
                found.push(finding);
            }
        }

        if let Some(main) = settled_services.iter().find(|it| it.is_from_command_line())
            && let Some(master) = &main.node
        {
            let addresses = MainAddresses {
                node,
                own: &own_addresses,
                uptime: Duration::from_millis(status.uptime_ms),
                master,
                on_master: &main.addresses,
                is_same_network: examination.answers.iter().any(|it| it.service == main.name),
            };
            found.extend(addresses.finding());
        }

        // Add a finding if the periodic examination of the services hangs or has a network error.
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

/// Returns the services that have been running on the master for at least `ANSWERS_CURRENT_AFTER`,
/// and whose service file is the same there as on this node. `deadlines` remembers between calls
/// when each service will have run that long.
fn note_running<'a>(
    deadlines: &mut AnswersCurrent,
    status: &'a StatusReport,
) -> Vec<&'a ServiceReport> {
    // Empty `deadlines`. The loop below reinserts the entries of the services that are still
    // running.
    let before = std::mem::take(deadlines);

    let Some(master) = &status.master else { return Vec::new() };
    let is_reachable = |id: &str| status.peers.iter().any(|it| it.id == id && it.heard);
    if !is_reachable(&master.id) || status.stopping.is_some() {
        return Vec::new();
    }

    let mut settled = Vec::new();
    for service in status.services.iter().filter(|it| it.state == ServiceState::Running) {
        let digest_on = |id: &str| service.on(id).and_then(|it| it.digest.clone());
        let Some(digest) = digest_on(&master.id) else { continue };
        if digest_on(&status.node).as_ref() != Some(&digest) {
            continue;
        }

        let key = (service.name.clone(), digest, master.term);
        let from =
            before.get(&key).copied().unwrap_or_else(|| Deadline::after(ANSWERS_CURRENT_AFTER));
        deadlines.insert(key, from);
        if from.has_passed() {
            settled.push(service);
        }
    }
    settled
}

/// Returns the finding about a service file that was changed but not reloaded. It is reported as a
/// problem of the node rather than of the service, because the loaded definition still works as
/// before.
fn file_finding(node: &str, name: &str, mistake: Option<&str>) -> Finding {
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

/// Returns a finding if no machine replies for a service address, or if a machine other than the
/// master replies.
fn address_finding(
    answers: &AddressAnswers,
    service: &ServiceReport,
    status: &StatusReport,
    reports: &SelfReports,
) -> Option<Finding> {
    let AddressAnswers { service: name, address, interface, .. } = answers;
    // Ignore replies that were collected under an earlier master.
    let master = &status.master.as_ref().filter(|it| it.term == answers.term)?.id;
    let node = &status.node;

    if answers.count == 0 {
        let message = format!("clients may not reach {name} at {address}");
        let detail = format!(
            ": {master} has that address, but {node} gets no answer from it on {interface}"
        );
        let key = if service.is_from_command_line() { "announce=off" } else { "announce: off" };
        let advice = format!(
            "check the cable, the switch port and the VLAN of {node} and of {master}. If they are \
             kept apart on purpose, give {name} `{key}`"
        );
        let finding = Finding::fault(Code::AddressUnanswered, message, advice);
        return Some(finding.with_detail(&detail).of(name));
    }

    // Unless the master has reported its MAC addresses, its replies cannot be distinguished from
    // those of another machine.
    if reports.get(master).is_none_or(|it| it.hardware.is_empty()) {
        return None;
    }

    // Look for an unexpected MAC address among those that have replied for the service's IP
    // address. Replies are expected from two kinds of node:
    //
    // - the master;
    // - a follower that has already reported a problem with this service, because it may have
    //   failed to remove the IP address.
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
