//! What keeps a node from probing or the cluster from alerting, for `doctor` and `config check`.

use crate::daemon::monitor::MonitorView;
use crate::daemon::monitor::probe::ProbeContext;
use crate::daemon::monitor::report::{current, time};
use crate::daemon::monitor::windows::Windows;
use crate::monitor::observation::ProbeOutcome;
use crate::monitor::record::FailureStreak;
use crate::settings::monitoring::secret::Secret;
use crate::settings::monitoring::{Monitoring, review};
use crate::settings::names;
use crate::wire::codes::doctor as codes;
use crate::wire::monitoring::ObstacleReport;

/// Most obstacles with one code. The rest is reported once those are removed.
const PER_CODE_MAX: usize = 10;

/// What the machine of `node` lacks for `settings`, which were read from `body`.
#[must_use]
pub fn of_machine(
    (body, settings): (&str, &Monitoring),
    node: &str,
    context: &ProbeContext,
) -> Vec<ObstacleReport> {
    let mut found = Vec::new();
    for (owner, path) in review::secret_files(body, settings, node) {
        if let Err(why) = context.reveal(&Secret::File(path)) {
            add(&mut found, codes::SECRET_MISSING, format!("{owner} cannot work here: {why}"));
        }
    }
    for problem in Windows::new(settings).problems() {
        add(&mut found, codes::ZONE_MISSING, problem);
    }
    found
}

/// What is wrong with monitoring in the whole cluster.
#[must_use]
pub fn of_cluster(view: &MonitorView) -> Vec<ObstacleReport> {
    let mut found = Vec::new();
    if let Some(message) = review::without_contacts(&view.settings) {
        add(&mut found, codes::NO_CONTACT, message);
    }
    add_probe_errors(view, &mut found);
    if view.master.is_none() {
        let message = "this node gets no verdicts from a master; without a master, no check is \
                       judged and no alert is sent";
        add(&mut found, codes::NO_ALERTS, message.to_owned());
        return found;
    }
    for node in &view.record.isolated {
        let message = format!("{node} reaches none of the targets that other nodes reach");
        add(&mut found, codes::PROBES_ISOLATED, message);
    }
    for contact in &view.record.contacts {
        let name = &contact.name;
        if view.settings.config.contacts.get(name).is_none_or(|policy| policy.is_paused) {
            continue;
        }
        if let Some(FailureStreak { since, reason, .. }) = &contact.failures {
            let message =
                format!("messages to {name} have failed since {}: {reason}", time(*since));
            add(&mut found, codes::CONTACT_BROKEN, message);
        }
        for address in &contact.addresses {
            let (address, FailureStreak { since, reason, .. }) =
                (&address.address, &address.failures);
            let message = format!(
                "mail to {name} has not reached {address} since {}: {reason}",
                time(*since)
            );
            add(&mut found, codes::CONTACT_BROKEN, message);
        }
        let is_passed_on = contact.failures.is_none() && contact.messages.is_empty();
        for sender in contact.unable.iter().filter(|_| is_passed_on) {
            let (node, at, reason) = (&sender.node, time(sender.at), &sender.reason);
            let message =
                format!("{node} could not send to {name} at {at}, so other voters do: {reason}");
            add(&mut found, codes::CONTACT_BROKEN, message);
        }
        if contact.given_up > 0 {
            let count = names::count(contact.given_up.try_into().unwrap_or(usize::MAX), "notice");
            add(&mut found, codes::NOTICES_LOST, format!("{count} never reached {name}"));
        }
    }
    found
}

/// One obstacle for each reason, however many checks and nodes it affects.
fn add_probe_errors(view: &MonitorView, found: &mut Vec<ObstacleReport>) {
    let mut reasons: Vec<(&str, [Vec<&str>; 2])> = Vec::new();
    for (name, policy) in &view.settings.config.checks {
        let reports = policy.nodes.iter().filter_map(|it| current(view, (name, policy), it).ok());
        for report in reports.filter(|report| report.outcome() == ProbeOutcome::Error) {
            let reason = report.observation.result.reason.as_str();
            if reasons.len() < PER_CODE_MAX && reasons.iter().all(|(known, _)| *known != reason) {
                reasons.push((reason, Default::default()));
            }
            let Some((_, lists)) = reasons.iter_mut().find(|it| it.0 == reason) else { continue };
            for (list, new) in lists.iter_mut().zip([&*report.node, name]) {
                if !list.contains(&new) {
                    list.push(new);
                }
            }
        }
    }
    for (reason, lists) in reasons {
        let [nodes, checks] = lists.map(|list| names::abridged(&list, list.len()));
        add(found, codes::CANNOT_PROBE, format!("{nodes} cannot probe {checks}: {reason}"));
    }
}

fn add(found: &mut Vec<ObstacleReport>, code: &str, message: String) {
    if found.iter().filter(|obstacle| obstacle.code == code).count() < PER_CODE_MAX {
        found.push(ObstacleReport { code: code.to_owned(), message });
    }
}
