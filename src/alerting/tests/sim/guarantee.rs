//! The guarantee of delivery: if an incident is open, and a running voter can reach one of its
//! unsilenced contacts, that contact is told.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::Name;

use super::world::{Provider, RETRY_AFTER, Route, World};
use crate::message::Notice;
use crate::record::{Incident, NoticeKind};

/// The seconds until a notice arrives from the first voter that tries. A commit takes a whole
/// second here, and so does every request.
const PROMPTLY: u64 = 25;
/// The further seconds for each voter that cannot send.
const PER_MUTE_VOTER: u64 = 14;
/// The seconds until a notice arrives that has failed before, or shares a message with one that
/// always does.
const EVENTUALLY: u64 = 180;

#[derive(Default)]
pub(super) struct Guarantee {
    /// Providers, routes and releases as they were last seen, and when they last changed.
    setting: (Vec<Provider>, Vec<(Route, bool)>),
    changed: u64,
    /// Since when each first notice is due and could be delivered, and whether it was from the
    /// start.
    deliverable: BTreeMap<(Name, u64), Option<(u64, bool)>>,
    /// The first notices that were due while a request could vanish without an answer. Their
    /// repetitions are few and far apart (N11).
    swallowed: BTreeSet<(Name, u64)>,
}

impl Guarantee {
    /// `struck` is the last second in which a node failed or was repaired.
    pub(super) fn check(
        &mut self,
        world: &World,
        struck: u64,
        has_heard: impl Fn(&Name, u64) -> bool,
    ) {
        let routes = world.machines.iter().map(|it| (it.sender.route, it.sender.is_old));
        let setting = (world.providers.clone(), routes.collect());
        let now = world.second;
        if setting != self.setting || world.master.is_none() || world.are_commits_refused {
            (self.setting, self.changed) = (setting, now);
        }
        let changed = self.changed.max(struck);
        let can_send = |node: &usize| {
            let machine = &world.machines[*node];
            let is_willing =
                !machine.sender.is_old && !machine.is_lagging || world.is_master(*node);
            machine.is_connected() && machine.sender.route == Route::Works && is_willing
        };
        let mute = world.machines.len() - (0..world.machines.len()).filter(can_send).count();
        let is_swallowing = world.machines.iter().any(|it| it.sender.route == Route::Swallowed);
        for incident in &world.committed.incidents {
            for contact in incident.recipients.iter().map(|it| &it.contact) {
                if has_heard(contact, incident.number) {
                    continue;
                }
                let key = (contact.clone(), incident.number);
                if is_swallowing {
                    self.swallowed.insert(key.clone());
                }
                let is_new = !self.deliverable.contains_key(&key);
                let since = self.deliverable.entry(key.clone()).or_default();
                let speed = speed(world, incident, contact).filter(|_| mute < world.machines.len());
                let Some(is_prompt) = speed.filter(|_| changed < now) else {
                    *since = None;
                    continue;
                };
                let (since, is_prompt) =
                    *since.get_or_insert((now, is_new && is_prompt && now > changed + RETRY_AFTER));
                let limit = match is_prompt && since > changed {
                    true => PROMPTLY + PER_MUTE_VOTER * mute as u64,
                    false if self.swallowed.contains(&key) => continue,
                    false => EVENTUALLY,
                };
                assert!(
                    now <= since.max(changed) + limit,
                    "a contact that a voter can reach is told"
                );
            }
        }
    }

    pub(super) fn may_have_swallowed(&self, contact: &Name, number: u64) -> bool {
        self.swallowed.contains(&(contact.clone(), number))
    }
}

/// Whether `contact` has to get the beginning of `incident` promptly, or eventually; none if it
/// need not now.
fn speed(world: &World, incident: &Incident, contact: &Name) -> Option<bool> {
    let place = world.config.contacts.keys().position(|name| name == contact)?;
    let provider = world.providers[place];
    let policy = &world.config.contacts[contact];
    let notice = Notice { kind: NoticeKind::Down, reminders: 0, incident: incident.clone() };
    let is_silenced = incident.subject.check().is_some_and(|name| world.windows.contains(name));
    let is_owed = incident.ended.is_none()
        && !is_silenced
        && (policy.combine.is_none() || !world.is_noisy(incident))
        && world.answer(provider, &[notice], 1).is_ok();
    let fails_by_content =
        matches!(provider, Provider::FailsAtRecoveries | Provider::FailsAbout(_));
    let is_slow = provider == Provider::AcceptsOne || fails_by_content && policy.combine.is_some();
    (is_owed && provider != Provider::Dawdles).then_some(!is_slow)
}
