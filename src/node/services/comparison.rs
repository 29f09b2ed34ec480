//! The thread `services`: keeps this node's entry in the replicated record up to date, and objects
//! to this node as master while it lacks a service that a master has had, or has an outdated one.

use std::time::Duration;

use log::Level;
use quorate_config::settings::service::{SERVICES_MAX, is_name};
use quorate_config::wire::peer_link::PeerServiceRequest;
use quorate_config::wire::services::{
    NodeServices, RECORDED_ADDRESSES_MAX, SERVICE_RECORD, ServiceRecord,
};
use quorate_protocol::backoff::Backoff;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::text::one_line;
use quorate_system::poll::{Deadline, wait_for_waker};
use quorate_system::thread::lock;

use super::child::RunnerChild;
use super::order::merged;
use super::{Services, older_nodes};
use crate::core::driver::{CachedRecord, Driver, RecordUpdateError};
use crate::events::logger::repeated;

/// How long the record lags behind a change. A commit in the middle of a handover would delay that.
const SETTLE: Duration = Duration::from_millis(300);
const RETRIES: Backoff = Backoff { first: SETTLE, max: Duration::from_secs(5) };
const IDLE: Duration = Duration::from_secs(3600);
/// What the record keeps of one service on one node.
const TEXT_BYTES_MAX: usize = 200;

pub(super) fn run(services: &Services, mut child: RunnerChild) {
    let mut cache = CachedRecord::<ServiceRecord>::default();
    let mut due = None;
    let mut pause = SETTLE;
    let mut last = NodeServices::default();
    let mut next_takeover = Deadline::now();
    let mut was_position_removed = false;
    loop {
        let committed = services.driver.committed();
        let name = services.driver.name();
        let known = cache.read(&committed, SERVICE_RECORD);
        let is_position_removed = known.position.as_ref().is_some_and(|it| it.is_removed);
        if is_position_removed != was_position_removed {
            was_position_removed = is_position_removed;
            services.driver.set_position_removed(is_position_removed);
        }
        let own = bounded(services.own_services());
        let members = &committed.config.members;
        let wanted = merged(known.clone(), name.as_str(), &own, members);
        let may_lead = members.find(name).is_some_and(|it| it.role == MemberRole::Voter);
        let lacking = wanted.required.iter().filter(|it| may_lead && !own.has(it));
        let stopped = services.stopped_or_removed(&committed);
        let is_wanted = |name: &String| !stopped.contains(name);
        services
            .lock()
            .missing
            .set(lacking.filter(|it| is_wanted(it)).cloned().collect(), own.term);
        let next_missing = services.lock().missing.next_due();
        let outdated = own.services.iter().filter(|(name, it)| wanted.is_outdated(name, it));
        services.lock().outdated = outdated.map(|(name, _)| name.clone()).collect();
        services.apply_confirmation();
        services.object();
        let has_work = own.services.iter().any(|(name, it)| it.digest.is_some() && is_wanted(name));
        if let Some(network) = services.driver.network() {
            network.require_services(has_work || wanted.required.iter().any(is_wanted));
        }
        let takeover = if has_work {
            older_nodes::take_over(&services.driver, &mut next_takeover)
        } else {
            None
        };
        let has_services = !wanted.nodes.is_empty() || !own.services.is_empty();
        let report =
            if has_services { services.report(&services.driver.view()) } else { Vec::new() };
        services.extensions.iter().for_each(|it| it.observe_services(&report, &committed.config));
        let is_order_current = wanted.wanted == known.wanted;
        let is_current = if own.term == 0 {
            is_order_current && wanted.nodes.get(name.as_str()) == known.nodes.get(name.as_str())
        } else {
            wanted == *known
        };
        if std::mem::replace(&mut last, own.clone()) != own && pause > SETTLE || is_current {
            (due, pause) = (None, SETTLE);
        }
        // Until the other nodes know of a change, they take themselves for up to date.
        if !is_order_current && pause == SETTLE {
            due = Some(Deadline::now());
        }
        if !is_current && due.get_or_insert_with(|| Deadline::after(pause)).has_passed() {
            if let Err(why) = send_report(services, None) {
                log::debug!("the services of this node are recorded later: {why}");
            }
            pause = RETRIES.after(pause);
            due = Some(Deadline::after(pause));
        }
        let state = services.lock();
        let lenient = state.lenient_until;
        let is_attached = state.is_attached;
        let is_needed = !state.files.is_empty() || state.abandoned.is_some();
        drop(state);
        let respawn = if is_attached { None } else { child.keep_running(is_needed) };
        let wake = [due, respawn, takeover, next_missing, lenient.filter(|it| !it.has_passed())]
            .into_iter()
            .flatten()
            .min();
        if let Err(error) = wait_for_waker(
            &services.comparison_waker,
            wake.unwrap_or_else(|| Deadline::after(IDLE)),
        ) {
            repeated(Level::Error, format!("cannot wait for changes of services: {error}"));
        }
    }
}

/// Has the master commit the services of this node, with the one that an operator has `chosen`.
pub(super) fn send_report(services: &Services, chosen: Option<String>) -> Result<(), String> {
    // A report that is overtaken by a later one would look like a change.
    let _in_order = lock(&services.reporting);
    let own = NodeServices { chosen, ..bounded(services.own_services()) };
    services.ask_master(&PeerServiceRequest::Services(own))
}

/// On the master: commits what `node` has reported.
pub(super) fn record(
    driver: &Driver,
    node: &str,
    mut theirs: NodeServices,
) -> Result<(), RecordUpdateError> {
    if !driver.voters_keep_records() {
        return Err(RecordUpdateError::Unknown);
    }
    if node != driver.name().as_str() {
        theirs.term = 0;
    }
    let theirs = bounded(theirs);
    let config = driver.committed().config;
    driver.update_record(SERVICE_RECORD, |old: Option<ServiceRecord>| {
        let old = old.unwrap_or_default();
        Some(merged(old.clone(), node, &theirs, &config.members)).filter(|new| *new != old)
    })
}

/// Without what would make the record large, or change it often.
fn bounded(mut node: NodeServices) -> NodeServices {
    node.services =
        node.services.into_iter().filter(|(name, _)| is_name(name)).take(SERVICES_MAX).collect();
    node.position = node.position.filter(|name| is_name(name));
    for service in node.services.values_mut() {
        // Only the election needs this, and each restart would cost two commits.
        service.is_starting = false;
        service.addresses.truncate(RECORDED_ADDRESSES_MAX);
        let texts = [
            &mut service.digest,
            &mut service.failure,
            &mut service.last_failure,
            &mut service.failed_step,
            &mut service.obstacle,
            &mut service.mistake,
            &mut service.probe_limit,
            &mut service.refusal,
        ];
        for text in texts.into_iter().flatten().chain(&mut service.addresses) {
            *text = one_line(text, TEXT_BYTES_MAX);
        }
        if node.term == 0 {
            service.since_ms = 0;
        }
    }
    node
}
