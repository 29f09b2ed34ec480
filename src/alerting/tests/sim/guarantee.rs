//! Checks the delivery guarantee in simulated runs: if an incident is open and not silenced, and a
//! running voter can reach one of its contacts, then that contact is alerted in time.
//!
//! The deadline runs only while the alert is deliverable, and restarts whenever a fault is injected
//! or repaired.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::Name;

use super::world::{Provider, RETRY_AFTER, Route, World};
use crate::message::Notice;
use crate::record::{Incident, NoticeKind};

/// The deadline for a notice, in seconds, if the first voter that tries can deliver it. In the
/// simulator, each commit and each request takes a whole second.
const PROMPTLY: u64 = 25;
/// The extra time, in seconds, that is allowed for each voter that cannot send.
const PER_MUTE_VOTER: u64 = 14;
/// The deadline, in seconds, for a notice that has failed before, or that shares a message with a
/// notice that always fails.
const EVENTUALLY: u64 = 180;

/// Identifies an alert by its contact and its incident number.
type AlertKey = (Name, u64);

/// The time limit that applies to an alert.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deadline {
    /// The limit is `PROMPTLY` seconds, plus `PER_MUTE_VOTER` seconds for each voter that cannot
    /// send.
    Short,
    /// `EVENTUALLY`.
    Long,
}

/// An uninterrupted period in which a pending alert could have been delivered.
#[derive(Clone, Copy)]
struct DeliverablePeriod {
    /// The second from which the alert has been deliverable.
    since: u64,
    has_short_deadline: bool,
}

/// The simulated faults that affect sending.
#[derive(Default, PartialEq)]
struct Conditions {
    providers: Vec<Provider>,
    /// For each node, its route and whether it ignores the attempts that are assigned to it.
    senders: Vec<(Route, bool)>,
}

#[derive(Default)]
pub(super) struct Guarantee {
    /// The conditions at the previous call of `check`.
    conditions: Conditions,
    /// The last second in which `conditions` changed, or in which nothing could be committed.
    changed: u64,
    /// The alerts that have been seen pending. The value is `None` while the alert cannot be
    /// delivered.
    deliverable: BTreeMap<AlertKey, Option<DeliverablePeriod>>,
    /// The alerts that may have been sent over a route that swallows requests without a response.
    /// Such an alert is resent only a few times, at long intervals (N11).
    swallowed: BTreeSet<AlertKey>,
}

impl Guarantee {
    /// Panics if an alert has missed its delivery deadline.
    ///
    /// `struck` is the last second in which a node failed or was repaired. `was_alerted` returns
    /// whether a contact has received the alert for an incident number.
    pub(super) fn check(
        &mut self,
        world: &World,
        struck: u64,
        was_alerted: impl Fn(&Name, u64) -> bool,
    ) {
        // Restart the deadlines whenever the simulated faults change, and for as long as nothing
        // can be committed.
        let now = world.second;
        let senders =
            world.machines.iter().map(|it| (it.sender.route, it.sender.ignores_attempts)).collect();
        let conditions = Conditions { providers: world.providers.clone(), senders };
        if conditions != self.conditions || world.master.is_none() || world.are_commits_refused {
            self.conditions = conditions;
            self.changed = now;
        }
        let changed = self.changed.max(struck);

        let nodes = world.machines.len();
        let unable_senders = (0..nodes).filter(|node| !can_send(world, *node)).count();
        let can_deliver = unable_senders < nodes && changed < now;
        let is_swallowing = world.machines.iter().any(|it| it.sender.route == Route::Swallowed);

        for incident in &world.committed.incidents {
            for contact in incident.recipients.iter().map(|it| &it.contact) {
                if was_alerted(contact, incident.number) {
                    continue;
                }
                let key = (contact.clone(), incident.number);
                if is_swallowing {
                    self.swallowed.insert(key.clone());
                }

                let is_new = !self.deliverable.contains_key(&key);
                let period = self.deliverable.entry(key.clone()).or_default();
                let deadline = match required_deadline(world, incident, contact) {
                    Some(deadline) if can_deliver => deadline,
                    _ => {
                        *period = None;
                        continue;
                    }
                };

                // Use the short deadline only if two further conditions hold:
                // - The alert was deliverable as soon as it appeared (`is_new`).
                // - No fault was injected or repaired in the last `RETRY_AFTER` seconds. Just
                //   before its repair, a provider may have asked the senders to pause for that
                //   long.
                let has_short_deadline =
                    is_new && deadline == Deadline::Short && now > changed + RETRY_AFTER;
                let period =
                    *period.get_or_insert(DeliverablePeriod { since: now, has_short_deadline });

                let limit = if period.has_short_deadline && period.since > changed {
                    PROMPTLY + PER_MUTE_VOTER * unable_senders as u64
                } else if self.swallowed.contains(&key) {
                    // A request that got no response is only repeated after long pauses. So do not
                    // enforce a deadline for this alert (N11).
                    continue;
                } else {
                    EVENTUALLY
                };
                assert!(
                    now <= period.since.max(changed) + limit,
                    "a reachable contact was not alerted in time"
                );
            }
        }
    }

    /// Returns whether the alert to `contact` about incident `number` may have been lost in the
    /// network without a response.
    pub(super) fn may_have_swallowed(&self, contact: &Name, number: u64) -> bool {
        self.swallowed.contains(&(contact.clone(), number))
    }
}

/// Returns whether `node` is currently able to deliver a message.
fn can_send(world: &World, node: usize) -> bool {
    let machine = &world.machines[node];
    // A follower can send only if it claims its attempts. It must not be lagging either, because it
    // finds the messages to send in its copy of the committed record.
    let takes_attempts =
        world.is_master(node) || (!machine.sender.ignores_attempts && !machine.is_lagging);
    machine.is_connected() && machine.sender.route == Route::Works && takes_attempts
}

/// Returns how soon `contact` must receive the alert for `incident`, or `None` if no deadline
/// currently applies.
fn required_deadline(world: &World, incident: &Incident, contact: &Name) -> Option<Deadline> {
    let index = world.config.contacts.keys().position(|name| name == contact)?;
    let provider = world.providers[index];
    let combines_notices = world.config.contacts[contact].combine.is_some();
    let notice = Notice { kind: NoticeKind::Down, reminders: 0, incident: incident.clone() };

    let is_silenced = incident.subject.check().is_some_and(|name| world.windows.contains(name));
    let may_wait_for_summary = combines_notices && world.is_noisy(incident);
    if incident.ended.is_some() || is_silenced || may_wait_for_summary {
        return None;
    }
    if world.answer(provider, &[notice], 1).is_err() || provider == Provider::Dawdles {
        return None;
    }

    // The provider would accept this notice on its own. But the notice may be sent together with
    // others that the provider refuses. Use the long deadline in that case, and the short deadline
    // otherwise.
    let fails_by_content =
        matches!(provider, Provider::FailsAtRecoveries | Provider::FailsAbout(_));
    let is_slow = provider == Provider::AcceptsOne || (fails_by_content && combines_notices);
    Some(if is_slow { Deadline::Long } else { Deadline::Short })
}
