//! Finds obstacles, which are problems that keep a node from probing or the cluster from alerting.
//! They are shown in the cluster's assessment and by `config check`.
//!
//! Each obstacle has an `Effect`. From the least to the most serious, this file uses:
//!
//! - `Effect::None`: the obstacle is only advice, and `blind_spot` ignores it.
//! - `Expected`: an operator has asked for the condition, or it will end soon.
//! - `Risk`: an alert could fail.

use std::cmp::Reverse;

use quorate_alerting::config::{CheckPolicy, MonitorConfig};
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::{CheckState, FailureStreak, Subject, WHOLE_CLUSTER};
use quorate_probe::kinds::ProbeContext;
use quorate_probe::settings::secret::Secret;
use quorate_protocol::membership::Membership;
use quorate_protocol::text::Name;
use quorate_settings::names;
use quorate_system::time_zone;
use quorate_wire::codes::Code;
use quorate_wire::findings::Effect::{self, Expected, Risk};
use quorate_wire::monitoring::ObstacleReport;

use crate::daemon::MonitorView;
use crate::daemon::report::{awaits_verdict_on_failure, current_result, time};
use crate::daemon::windows::Windows;
use crate::settings::secret_files::SecretFile;
use crate::settings::{Monitoring, cron, review};

/// The maximum number of reported obstacles with the same code. Further obstacles appear once the
/// reported ones are fixed.
const PER_CODE_MAX: usize = 10;

/// Returns the secret files and time zones that `settings` need and that this machine, `node`,
/// lacks.
pub(crate) fn of_machine(
    settings: &Monitoring,
    members: &Membership,
    node: &str,
    context: &ProbeContext,
) -> Vec<ObstacleReport> {
    let mut found = of_secrets(&settings.files_needed_by(node, members), node, context);

    // Report the time zones that this machine lacks. Maintenance windows, contacts and the cron
    // schedules of beat checks can each name one.
    for problem in Windows::new(settings).problems() {
        add(&mut found, Code::ZoneMissing, Effect::None, problem);
    }
    for zone in cron::set_zones(&mut settings.config.clone(), time_zone::named) {
        let problem = format!(
            "this machine has no time zone {zone}, so beats with that schedule are down while it \
             is master; correct the name, or install tzdata (tzdata-legacy for a former name) and \
             restart quorate"
        );
        add(&mut found, Code::ZoneMissing, Effect::None, problem);
    }

    let zones = settings.contacts.iter().filter_map(|it| Some((&it.name, it.time_zone.as_ref()?)));
    for (contact, zone) in zones.filter(|(_, zone)| time_zone::named(zone).is_none()) {
        let problem = format!(
            "this machine has no time zone {zone}, so its messages to {contact} have times in \
             UTC; correct the name, or install tzdata (tzdata-legacy for a former name)"
        );
        add(&mut found, Code::ZoneMissing, Effect::None, problem);
    }
    found
}

/// Returns an obstacle for each of `files` that this machine, `node`, cannot read.
pub(super) fn of_secrets(
    files: &[&SecretFile],
    node: &str,
    context: &ProbeContext,
) -> Vec<ObstacleReport> {
    let mut found = Vec::new();
    for SecretFile { owner, path } in files {
        if let Err(why) = context.reveal(&Secret::File(path.clone())) {
            let message = format!("{owner} cannot work on {node}");
            add_with_reason(&mut found, Code::SecretMissing, Risk, message, &why);
        } else if let Some(why) = context.fallbacks.as_ref().and_then(|it| it.files.outage(path)) {
            let message = format!("{node} cannot read {} of {owner}", path.display());
            add_with_reason(&mut found, Code::SecretMissing, Risk, message, &why);
        }
    }
    found
}

/// Returns the monitoring problems of the cluster as a whole.
pub(crate) fn of_cluster(view: &MonitorView) -> Vec<ObstacleReport> {
    let mut found = Vec::new();
    if let Some(message) = review::without_contacts(&view.settings) {
        // At least one check has no contact to alert. This is probably intentional in two cases:
        // - The cluster has no contacts at all.
        // - An active default contact exists. The check can then lack a contact only because its
        //   own `notify` key overrides the default.
        let MonitorConfig { contacts, watch, .. } = &view.settings.config;
        let is_active = |name: &Name| contacts.get(name).is_some_and(|it| !it.is_paused);
        let is_intentional = contacts.is_empty() || watch.notify.iter().any(is_active);
        add(&mut found, Code::NoContact, if is_intentional { Expected } else { Risk }, message);
    }

    add_probe_errors(view, &mut found);

    // All further obstacles come from the incident record, which may be outdated without a master.
    if view.master.is_none() {
        let message = format!("{} gets no verdicts from a master", view.node);
        let detail = "; without a master, no check is judged and no outage is reported";
        found.push(ObstacleReport::new(Code::NoAlerts, Risk, message).with_detail(detail));
        return found;
    }

    if let Some(message) = without_verdict(view) {
        add(&mut found, Code::NoVerdict, Risk, message);
    }
    for (message, why) in silences(view) {
        add_with_reason(&mut found, Code::AlertsSilenced, Expected, message, why);
    }
    if let Some((effect, why)) = unwatched_nodes(view) {
        let message = "no contact is alerted about a lost node".to_owned();
        add_with_reason(&mut found, Code::NodesUnwatched, effect, message, why);
    }

    for node in &view.record.isolated {
        add(&mut found, Code::ProbesIsolated, Risk, isolation_message(node));
    }

    add_delivery_failures(view, &mut found);
    found
}

pub(super) fn isolation_message(node: &str) -> String {
    format!("{node} reaches none of the targets that other nodes reach")
}

/// Adds the obstacles for messages that have not reached a contact. Contacts that are paused or
/// removed are skipped.
fn add_delivery_failures(view: &MonitorView, found: &mut Vec<ObstacleReport>) {
    for contact in &view.record.contacts {
        let name = &contact.name;
        if view.settings.config.contacts.get(name).is_none_or(|policy| policy.is_paused) {
            continue;
        }

        if let Some(FailureStreak { since, reason, .. }) = &contact.failures {
            let message = format!("messages to {name} have failed since {}", time(*since));
            add_with_reason(found, Code::ContactBroken, Risk, message, reason);
        }
        for address in &contact.addresses {
            let FailureStreak { since, reason, .. } = &address.failures;
            let address = &address.address;
            let message =
                format!("mail to {name} has not reached {address} since {}", time(*since));
            add_with_reason(found, Code::ContactBroken, Risk, message, reason);
        }

        // Even if all messages to this contact have arrived, some voters may have failed to send
        // them before another voter took over. Report each of the voters that failed.
        let is_delivered = contact.failures.is_none() && contact.messages.is_empty();
        if is_delivered {
            for sender in &contact.unable {
                let node = &sender.node;
                let at = time(sender.at);
                let reason = &sender.reason;
                let message = format!("{node} could not send to {name} at {at}");
                let obstacle = ObstacleReport::new(Code::ContactBroken, Risk, message);
                add_within_limit(
                    found,
                    obstacle.with_detail(&format!(", so other voters do: {reason}")),
                );
            }
        }

        if contact.given_up > 0 {
            let count = names::count(contact.given_up.try_into().unwrap_or(usize::MAX), "notice");
            add(found, Code::NoticesLost, Effect::None, format!("{count} never reached {name}"));
        }
    }
}

/// Returns the most serious reason why an outage could go unnoticed or unreported. Returns `None`
/// if there is no master.
pub(super) fn blind_spot(view: &MonitorView, obstacles: &[ObstacleReport]) -> Option<String> {
    if view.master.is_some() {
        // `min_by_key` with `Reverse` picks the first of the most serious obstacles, whereas
        // `max_by_key` would pick the last.
        let relevant = obstacles.iter().filter(|it| it.effect != Effect::None);
        relevant.min_by_key(|it| Reverse(it.effect)).map(|it| it.message.clone())
    } else {
        None
    }
}

/// Returns a message that names the probed checks that are stuck in the state `unknown`. A check is
/// not stuck if its first probe result or the master's verdict is expected soon.
fn without_verdict(view: &MonitorView) -> Option<String> {
    let mut unknown = Vec::new();
    for (name, policy) in &view.settings.config.checks {
        // Skip a check that no node probes. That is a beat check, which waits for reports from a
        // job.
        if policy.nodes.is_empty() {
            continue;
        }
        for subject in Subject::all_of(name, policy) {
            if is_stuck_unknown(view, name, policy, &subject) {
                unknown.push(subject.to_string());
            }
        }
    }
    if unknown.is_empty() {
        return None;
    }

    let unknown: Vec<_> = unknown.iter().map(String::as_str).collect();
    Some(format!("no node can judge {}", names::abridged(&unknown, unknown.len())))
}

/// Returns whether `subject`, which belongs to the check `name`, is in the state `unknown` and no
/// verdict can be expected soon.
fn is_stuck_unknown(
    view: &MonitorView,
    name: &Name,
    policy: &CheckPolicy,
    subject: &Subject,
) -> bool {
    let Some(recorded) = view.record.states.get(subject) else { return false };
    if recorded.state != CheckState::Unknown || awaits_verdict_on_failure(view, subject) {
        return false;
    }

    // The check is not stuck yet if a reachable node still has to send its first result. Wait for
    // that result at most `policy.validity()` (the lifetime of a probe result), counted from when
    // the check became `unknown`.
    let is_overdue = view.now.wall.since(recorded.since) > policy.validity();
    let awaits_first_result = policy.nodes.iter().any(|node| {
        view.reports.is_reporting(node, view.now.local)
            && view.reports.of(name).iter().all(|report| report.node != *node)
    });
    is_overdue || !awaits_first_result
}

/// Returns the silences and maintenance windows that suppress alerts about the cluster, its nodes
/// or its services, each as a message and its reason. Silences of single checks are left out,
/// because they are shown with the check.
fn silences(view: &MonitorView) -> Vec<(String, &'static str)> {
    let now = view.now.wall;
    let mut found = Vec::new();

    if let Some((from, end)) = view.windows.next(WHOLE_CLUSTER, now)
        && from <= now
    {
        let message = format!("no alerts are sent until {}", time(end));
        found.push((message, "a maintenance window covers everything"));
    }

    for silence in view.record.silences.iter().filter(|it| now < it.until) {
        let end = time(silence.until);
        found.push(match &silence.check {
            Some(name) if view.settings.config.checks.contains_key(name) => continue,
            // `name` is not a check, so it is a node or a service.
            Some(name) => {
                (format!("no alerts about {name} are sent until {end}"), "it is silenced")
            }
            None => (format!("no alerts are sent until {end}"), "everything is silenced"),
        });
    }
    found
}

/// Returns the reason why the loss of a voter would not be reported. Returns `None` if it would be
/// reported, or if cluster.yaml does not ask for such alerts.
fn unwatched_nodes(view: &MonitorView) -> Option<(Effect, &'static str)> {
    let MonitorConfig { contacts, watch, .. } = &view.settings.config;
    if watch.nodes.is_none() || watch.voters.len() < 2 || contacts.is_empty() {
        return None;
    }

    let is_active = |name: &Name| contacts.get(name).is_some_and(|it| !it.is_paused);
    if !watch.notify.iter().any(is_active) {
        Some((Risk, "there is no default contact, or it is paused"))
    } else {
        None
    }
}

/// The nodes and checks whose probes could not run for the same reason.
struct ProbeErrorGroup<'a> {
    reason: &'a str,
    nodes: Vec<&'a str>,
    checks: Vec<&'a str>,
}

/// Adds one obstacle for each distinct reason why probes could not run, however many checks and
/// nodes it affects.
fn add_probe_errors(view: &MonitorView, found: &mut Vec<ObstacleReport>) {
    let mut groups: Vec<ProbeErrorGroup<'_>> = Vec::new();
    for (name, policy) in &view.settings.config.checks {
        let reports =
            policy.nodes.iter().filter_map(|it| current_result(view, name, policy, it).ok());
        for report in reports.filter(|report| report.outcome() == ProbeOutcome::Error) {
            let reason = report.observation.result.reason.as_str();
            if groups.len() < PER_CODE_MAX && groups.iter().all(|it| it.reason != reason) {
                groups.push(ProbeErrorGroup { reason, nodes: Vec::new(), checks: Vec::new() });
            }

            // There is no group for `reason` if `groups` had already reached its size limit. Skip
            // this report then.
            let Some(group) = groups.iter_mut().find(|it| it.reason == reason) else { continue };
            let node: &str = &report.node;
            let check: &str = name;
            if !group.nodes.contains(&node) {
                group.nodes.push(node);
            }
            if !group.checks.contains(&check) {
                group.checks.push(check);
            }
        }
    }

    for group in groups {
        let nodes = names::abridged(&group.nodes, group.nodes.len());
        let checks = names::abridged(&group.checks, group.checks.len());
        let message = format!("{nodes} cannot probe {checks}");
        add_with_reason(found, Code::CannotProbe, Effect::None, message, group.reason);
    }
}

pub(super) fn add(found: &mut Vec<ObstacleReport>, code: Code, effect: Effect, message: String) {
    add_within_limit(found, ObstacleReport::new(code, effect, message));
}

/// Adds an obstacle with the title `message`, followed by a colon and `reason`.
fn add_with_reason(
    found: &mut Vec<ObstacleReport>,
    code: Code,
    effect: Effect,
    message: String,
    reason: &str,
) {
    let obstacle = ObstacleReport::new(code, effect, message);
    add_within_limit(found, obstacle.with_detail(&format!(": {reason}")));
}

/// Adds `obstacle`, unless there are already `PER_CODE_MAX` obstacles with its code.
fn add_within_limit(found: &mut Vec<ObstacleReport>, obstacle: ObstacleReport) {
    if found.iter().filter(|it| it.code == obstacle.code).count() < PER_CODE_MAX {
        found.push(obstacle);
    }
}
