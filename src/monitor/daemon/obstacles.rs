//! What keeps a node from probing or the cluster from alerting, for the assessment and `config check`.

use std::cmp::Reverse;

use quorate_alerting::config::MonitorConfig;
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::{CheckState, FailureStreak, Subject, WHOLE_CLUSTER};
use quorate_config::settings::names;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::Effect::{self, Expected, Risk};
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_probe::kinds::ProbeContext;
use quorate_probe::settings::secret::Secret;
use quorate_protocol::membership::Membership;
use quorate_protocol::text::Name;
use quorate_system::time_zone;

use crate::daemon::MonitorView;
use crate::daemon::report::{awaits_verdict_on_failure, current, time};
use crate::daemon::windows::Windows;
use crate::settings::cron;
use crate::settings::secret_files::SecretFile;
use crate::settings::{Monitoring, review};

/// Most obstacles with one code. The rest is reported once those are removed.
const PER_CODE_MAX: usize = 10;

/// What the machine of `node` lacks for `settings`.
pub(crate) fn of_machine(
    settings: &Monitoring,
    members: &Membership,
    node: &str,
    context: &ProbeContext,
) -> Vec<ObstacleReport> {
    let mut found = of_secrets(&settings.files_needed_by(node, members), node, context);
    for problem in Windows::new(settings).problems() {
        add(&mut found, Code::ZoneMissing, Effect::None, problem);
    }
    for zone in cron::set_zones(&mut settings.config.clone(), time_zone::named) {
        let problem = format!(
            "this machine has no time zone {zone}, so beats with that schedule are down while it \
             is master; correct the name, or install tzdata and restart quorate"
        );
        add(&mut found, Code::ZoneMissing, Effect::None, problem);
    }
    let zones = settings.contacts.iter().filter_map(|it| Some((&it.name, it.time_zone.as_ref()?)));
    for (contact, zone) in zones.filter(|(_, zone)| time_zone::named(zone).is_none()) {
        let problem = format!(
            "this machine has no time zone {zone}, so its messages to {contact} have times in \
             UTC; correct the name, or install tzdata"
        );
        add(&mut found, Code::ZoneMissing, Effect::None, problem);
    }
    found
}

/// Those of `files` that `node` cannot read.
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

/// What is wrong with monitoring in the whole cluster.
pub(crate) fn of_cluster(view: &MonitorView) -> Vec<ObstacleReport> {
    let mut found = Vec::new();
    if let Some(message) = review::without_contacts(&view.settings) {
        // Beside a default contact, or without any contact, silence is a choice.
        let MonitorConfig { contacts, watch, .. } = &view.settings.config;
        let is_active = |name: &Name| contacts.get(name).is_some_and(|it| !it.is_paused);
        let is_chosen = contacts.is_empty() || watch.notify.iter().any(is_active);
        add(&mut found, Code::NoContact, if is_chosen { Expected } else { Risk }, message);
    }
    add_probe_errors(view, &mut found);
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
        let message = format!("{node} reaches none of the targets that other nodes reach");
        add(&mut found, Code::ProbesIsolated, Risk, message);
    }
    for contact in &view.record.contacts {
        let name = &contact.name;
        if view.settings.config.contacts.get(name).is_none_or(|policy| policy.is_paused) {
            continue;
        }
        if let Some(FailureStreak { since, reason, .. }) = &contact.failures {
            let message = format!("messages to {name} have failed since {}", time(*since));
            add_with_reason(&mut found, Code::ContactBroken, Risk, message, reason);
        }
        for address in &contact.addresses {
            let FailureStreak { since, reason, .. } = &address.failures;
            let address = &address.address;
            let message =
                format!("mail to {name} has not reached {address} since {}", time(*since));
            add_with_reason(&mut found, Code::ContactBroken, Risk, message, reason);
        }
        let is_passed_on = contact.failures.is_none() && contact.messages.is_empty();
        if is_passed_on {
            for sender in &contact.unable {
                let node = &sender.node;
                let at = time(sender.at);
                let reason = &sender.reason;
                let message = format!("{node} could not send to {name} at {at}");
                let obstacle = ObstacleReport::new(Code::ContactBroken, Risk, message);
                add_within_limit(
                    &mut found,
                    obstacle.with_detail(&format!(", so other voters do: {reason}")),
                );
            }
        }
        if contact.given_up > 0 {
            let count = names::count(contact.given_up.try_into().unwrap_or(usize::MAX), "notice");
            add(
                &mut found,
                Code::NoticesLost,
                Effect::None,
                format!("{count} never reached {name}"),
            );
        }
    }
    found
}

/// Why an outage could go unnoticed or unreported, for the status of a cluster that has a master.
pub(super) fn blind_spot(view: &MonitorView, obstacles: &[ObstacleReport]) -> Option<String> {
    let first =
        obstacles.iter().filter(|it| it.effect != Effect::None).min_by_key(|it| Reverse(it.effect));
    view.master.as_ref().and(first).map(|it| it.message.clone())
}

/// Names the probed checks that are `unknown`, unless a first probe or a verdict is still to come.
fn without_verdict(view: &MonitorView) -> Option<String> {
    let mut unknown = Vec::new();
    for (name, policy) in view.settings.config.checks.iter().filter(|it| !it.1.nodes.is_empty()) {
        let is_unknown = |subject: &Subject| {
            let is_awaited = |node: &Name| {
                view.reports.is_heard(node, view.now.local)
                    && view.reports.of(name).iter().all(|report| report.node != *node)
            };
            let known =
                view.record.states.get(subject).filter(|it| it.state == CheckState::Unknown);
            let Some(known) = known else { return false };
            if awaits_verdict_on_failure(view, subject) {
                return false;
            }

            view.now.wall.since(known.since) > policy.validity()
                || !policy.nodes.iter().any(is_awaited)
        };
        unknown.extend(Subject::all_of(name, policy).filter(is_unknown).map(|it| it.to_string()));
    }
    let unknown: Vec<_> = unknown.iter().map(String::as_str).collect();
    let listed = || names::abridged(&unknown, unknown.len());
    (!unknown.is_empty()).then(|| format!("no node can judge {}", listed()))
}

/// What holds back alerts about the cluster, its nodes or its services. A check shows its own
/// silence. Each entry is a message and its reason.
fn silences(view: &MonitorView) -> Vec<(String, &'static str)> {
    let now = view.now.wall;
    let window = view.windows.next(WHOLE_CLUSTER, now).filter(|(from, _)| *from <= now);
    let window = window.map(|(_, end)| {
        (
            format!("no alerts are sent until {}", time(end)),
            "a maintenance window covers everything",
        )
    });
    let is_check = |name: &Name| view.settings.config.checks.contains_key(name);
    let silences = view.record.silences.iter();
    let silences = silences.filter(|it| now < it.until && !it.check.as_ref().is_some_and(is_check));
    let silences = silences.map(|it| match (&it.check, time(it.until)) {
        (Some(name), end) => {
            (format!("no alerts about {name} are sent until {end}"), "it is silenced")
        }
        (None, end) => (format!("no alerts are sent until {end}"), "everything is silenced"),
    });
    window.into_iter().chain(silences).collect()
}

/// Why a lost voter would go unreported, unless cluster.yaml asks for that.
fn unwatched_nodes(view: &MonitorView) -> Option<(Effect, &'static str)> {
    let MonitorConfig { contacts, watch, .. } = &view.settings.config;
    let is_active = |name: &Name| contacts.get(name).is_some_and(|it| !it.is_paused);
    let (effect, why) = if watch.nodes.is_none() || watch.voters.len() < 2 || contacts.is_empty() {
        return None;
    } else if !watch.notify.iter().any(is_active) {
        (Risk, "there is no default contact, or it is paused")
    } else if !view.record.watch.is_active {
        (Expected, "that begins once the master has seen all voters with release 0.7 or later")
    } else {
        return None;
    };
    Some((effect, why))
}

/// One obstacle for each reason, however many checks and nodes it affects.
fn add_probe_errors(view: &MonitorView, found: &mut Vec<ObstacleReport>) {
    let mut reasons: Vec<(&str, [Vec<&str>; 2])> = Vec::new();
    for (name, policy) in &view.settings.config.checks {
        let reports = policy.nodes.iter().filter_map(|it| current(view, name, policy, it).ok());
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
        let message = format!("{nodes} cannot probe {checks}");
        add_with_reason(found, Code::CannotProbe, Effect::None, message, reason);
    }
}

pub(super) fn add(found: &mut Vec<ObstacleReport>, code: Code, effect: Effect, message: String) {
    add_within_limit(found, ObstacleReport::new(code, effect, message));
}

/// Adds an obstacle whose title is `message`. The `reason` follows it after a colon.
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

fn add_within_limit(found: &mut Vec<ObstacleReport>, obstacle: ObstacleReport) {
    if found.iter().filter(|it| it.code == obstacle.code).count() < PER_CODE_MAX {
        found.push(obstacle);
    }
}
