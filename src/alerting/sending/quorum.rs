//! The alert that voters send on their own when they have no master (M10). This is the only message
//! that is sent without being committed by a majority.
//!
//! ```text
//! no master ─► delay ─► open ─► share ─► store ─► send
//! a master ─► end ─► the master adopts the incident, and sends the recovery
//! ```
//!
//! A *side* is a group of voters that can still reach each other during a network partition. The
//! voters of a side take turns to send, in the order of their names, and tell each other what they
//! have sent. So each side sends one alert, even if its first voter is unable to send.
//!
//! A voter that holds a copy of the alert may leave its side and reconnect to a master. That master
//! then announces the recovery, although the rest of the side is still cut off. So a side that
//! loses such a voter raises a new alert.
//!
//! A voter stores the progress of an alert in its `QuorumMemory`:
//!
//! | stage | field | the stage ends when |
//! |---|---|---|
//! | no master, but the alert is not due yet | `unjudged_since` | the delay has passed |
//! | the alert is open | `open` | there is a master again, or the side has changed |
//! | the alert has ended | `ended` | a master has added it to the record (*adopted* it) |
//!
//! After each call of `QuorumWatch::advance`, at most one of `unjudged_since` and `open` is set.
//! `ended` may hold earlier alerts at any time.
//!
//! The roster has three tests for a master. A tenure is *established* once it has lasted for the
//! roster's `TENURE_MIN`.
//!
//! | test | meaning | effect |
//! |---|---|---|
//! | `has_lease_owner` | a node holds the lease now | the alert is neither due nor sent |
//! | `lease_held_since` | the current tenure is established | the alert ends |
//! | `lease_last_held` | when this daemon last saw an established tenure | dates the loss |
//!
//! A voter that is reachable only through a peer is not part of `side`. It is not missing
//! (`is_silent`) either.
//!
//! Begin reading at `QuorumWatch::advance`. This file opens, merges and ends the alert. The child
//! module `attempts` sends it, `text` composes it, and `adoption` is the master's part.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod attempts;
mod adoption;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::cluster::roster::Roster;
use crate::config::MonitorConfig;
use crate::message::{ContactMessage, Notice};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, NoticeKind, Record, Subject};
use crate::time::Now;

pub(crate) use adoption::adopt;
use attempts::Attempts;
use text::describe;

/// How long a voter waits for each voter that is ahead of it in the sending order. This is longer
/// than a request to a provider usually takes.
const TURN: Duration = Duration::from_secs(15);
/// The time that a newly started daemon needs for an election. It includes the initial period in
/// which the daemon does not take part in elections.
const ELECTION_WITHIN: Duration = Duration::from_secs(30);
/// The maximum number of ended incidents that are kept until a master adopts them.
const ENDED_MAX: usize = 8;

/// An alert about a lost quorum. The voters on one side of a network partition share it with each
/// other.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuorumAlert {
    pub incident: Incident,
    /// The contacts that may have received the alert, although no delivery was confirmed.
    pub uncertain: BTreeSet<Name>,
    /// The voters that hold a copy of the alert.
    #[serde(rename = "holders")]
    pub stored_by: BTreeSet<Name>,
}

/// The state of the lost-quorum alert that a node persists across restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QuorumMemory {
    /// Since when this node has had no master. It is only set until the lost-quorum alert becomes
    /// due.
    pub unjudged_since: Option<WallTime>,
    pub open: Option<QuorumAlert>,
    /// The ended incidents that no master has added to the replicated record yet, oldest first.
    pub ended: Vec<Incident>,
}

/// The inputs for decisions about the lost-quorum alert. `record` is the latest incident record
/// that this node has received.
#[derive(Clone, Copy)]
pub struct QuorumInputs<'a> {
    pub config: &'a MonitorConfig,
    pub record: &'a Record,
    pub windows: &'a BTreeSet<Name>,
    pub roster: &'a Roster,
    pub now: Now,
}

/// The periods that decide when this node opens the alert.
#[derive(Clone, Copy)]
struct Delays {
    /// Voters send the alert one after another. This is the time that each of them gets before the
    /// next one starts.
    turn: Duration,
    /// How long the cluster must have had no master before this node opens the alert. This is the
    /// configured delay, plus one `turn` for each voter that is ahead of this node in the sending
    /// order.
    alert: Duration,
    /// The time allowed for a reboot, plus one `turn` for each voter that is ahead of this node in
    /// the sending order.
    reboot: Duration,
    /// The time allowed for an election.
    election: Duration,
}

impl Delays {
    fn new(inputs: &QuorumInputs<'_>, configured: Duration) -> Self {
        let turn = TURN.min(configured);
        let earlier_turns = turn * voters_before(inputs.roster);
        Self {
            turn,
            alert: configured + earlier_turns,
            reboot: inputs.config.watch.reboot + earlier_turns,
            election: ELECTION_WITHIN.min(configured),
        }
    }
}

/// The current period without a master.
#[derive(Clone, Copy)]
struct Vacancy {
    /// When the master was lost.
    since: WallTime,
    /// The length so far, including the part before this daemon restarted.
    length: Duration,
}

impl Vacancy {
    /// Determines the current period without a master. `stored_since` is the start time that this
    /// node has saved on disk, if any.
    fn new(roster: &Roster, stored_since: Option<WallTime>, now: Now) -> Self {
        let lease_last_held = roster.lease_last_held();
        let observed_since =
            now.wall_at(lease_last_held.unwrap_or(now.local.before(roster.vacant_for)));

        // `stored_since` was read from disk, so it can show that the master was lost before this
        // daemon started. Use it only if this daemon has never seen a master. Otherwise the stored
        // time may refer to an earlier outage.
        let since = match stored_since {
            Some(stored_since) if lease_last_held.is_none() => stored_since.min(observed_since),
            Some(_) | None => observed_since,
        };
        let before_restart = observed_since.since(since);
        Self { since, length: roster.vacant_for + before_restart }
    }

    /// Returns whether the cluster has been without a master for long enough that this node should
    /// open the lost-quorum alert.
    fn is_alert_due(self, roster: &Roster, delays: Delays, now: Now) -> bool {
        // If this machine has just booted, the other voters may be booting too, so wait for them.
        // After any start of the daemon, also wait long enough for an election.
        let is_booting = roster.lease_last_held().is_none()
            && now.uptime() < delays.reboot
            && keeps(MonitorRule::Boot);
        let had_time_for_election = roster.vacant_for >= delays.election;

        !roster.has_lease_owner()
            && had_time_for_election
            && self.length >= delays.alert
            && !is_booting
            && keeps(MonitorRule::NoQuorum)
    }
}

/// Runs on each voter, and decides when to open, send and end the alert about a lost quorum (M10).
#[derive(Clone, Debug, Default)]
pub struct QuorumWatch {
    memory: QuorumMemory,
    /// The time from which this node may send the open alert. This is `None` after a restart or
    /// after a peer's alert was taken over, until `advance` computes it. The value is not cleared
    /// when the alert ends, and means nothing while no alert is open.
    may_send_from: Option<LocalTime>,
    /// The retry state of each contact for which an attempt has failed.
    attempts: BTreeMap<Name, Attempts>,
    /// The time since which a voter that holds a copy of the open alert has been unreachable.
    /// `retire_if_apart` maintains it, and `replace` clears it.
    apart_since: Option<LocalTime>,
    /// The last time at which the quorum was missing only because voters were rebooting.
    waited_for_reboot: Option<LocalTime>,
}

impl QuorumWatch {
    pub fn restore(memory: QuorumMemory) -> Self {
        let memory = if keeps(MonitorRule::QuorumMemory) { memory } else { Default::default() };
        Self { memory, ..Self::default() }
    }

    pub fn memory(&self) -> &QuorumMemory {
        &self.memory
    }

    /// Opens the alert when it is due, and ends it when the cluster has a master again.
    pub fn advance(&mut self, inputs: &QuorumInputs<'_>) {
        let QuorumInputs { config, record, roster, now, .. } = *inputs;

        // `unjudged_since` is when this node lost its master, and is only kept while an alert about
        // that loss is not due yet. Take the value out here, so that every early return leaves the
        // field empty. `open_if_due` puts it back if it is still needed.
        let stored_since = self.memory.unjudged_since.take();
        if roster.is_removed {
            self.withdraw(inputs);
            return;
        }

        if let Some(held_since) = roster.lease_held_since() {
            self.end(now.wall_at(held_since), now.wall);
            return;
        }

        // Drop the open alert if it is already in the replicated record, because another voter has
        // handed it over to a master.
        self.memory.open.take_if(|own| is_adopted(record, &own.incident));

        // `is_active` is not set in a new cluster that still waits for its first master.
        if !record.watch.is_active {
            return;
        }
        let Some(delay) = config.watch.quorum else { return };

        self.retire_if_apart(roster, delay, now);
        if self.memory.open.is_some() {
            // This node has an open alert, perhaps restored from disk or received from a peer.
            // Another voter may be sending it right now, so do not send it yet. The voters take
            // turns of at most `TURN` each. Wait one turn for the voter that opened the alert, and
            // one for each voter that precedes this node in the sending order.
            let wait = TURN.min(delay) * (voters_before(roster) + 1);
            self.may_send_from.get_or_insert(now.local.after(wait));
        } else if config.watch.covers_cluster() && config.watch.voters.contains(&roster.node) {
            self.open_if_due(inputs, delay, stored_since);
        }
    }

    /// Opens the lost-quorum alert once there has been no master for `delay`. The voters take turns
    /// to send it, so this node also waits for the turns of the voters ahead of it.
    ///
    /// `stored_since` is the time since which there has been no master, if this node has stored one
    /// on disk.
    fn open_if_due(
        &mut self,
        inputs: &QuorumInputs<'_>,
        delay: Duration,
        stored_since: Option<WallTime>,
    ) {
        let QuorumInputs { roster, now, .. } = *inputs;
        let delays = Delays::new(inputs, delay);

        // Do not alert while voters are rebooting. Once they are back, also allow time for an
        // election.
        let awaits_reboot = is_waiting_for_reboot(roster, delays.reboot, now);
        if awaits_reboot {
            self.waited_for_reboot = Some(now.local);
        }
        let is_explained = awaits_reboot || self.awaits_election_after_reboot(roster, delays, now);
        if is_explained && keeps(MonitorRule::CleanStop) {
            return;
        }

        // `stored_since` is when the master was lost, as saved on this node's disk. Ignore it if it
        // is older than the time allowed for a reboot. This node may then have been down for a long
        // time, and the other voters may have had a master meanwhile.
        let is_recent = |since: WallTime| now.wall.since(since) < delays.reboot;
        let stored_since = stored_since.filter(|since| is_recent(*since));

        let vacancy = Vacancy::new(roster, stored_since, now);
        if vacancy.is_alert_due(roster, delays, now) {
            self.open(inputs, vacancy.since);
        } else if stored_since.is_some() {
            // Keep the start of this period without a master on disk. If this daemon restarts
            // again, the delay before the alert then continues instead of starting over.
            self.memory.unjudged_since = stored_since;
        } else if roster.vacant_for >= delays.turn && is_recent(vacancy.since) {
            // Store on disk when the master was lost. Do so only after there has been no master for
            // `delays.turn`, so that an ordinary failover causes no disk write.
            self.memory.unjudged_since = Some(vacancy.since);
        }
    }

    /// Opens a new alert, which this node may send at once. `since` is when the master was lost.
    fn open(&mut self, inputs: &QuorumInputs<'_>, since: WallTime) {
        let QuorumInputs { config, roster, now, .. } = *inputs;

        // An incident number is normally the current time in milliseconds. Two voters may open an
        // alert at the same moment, so each subtracts its position in the list of voters to get a
        // different number.
        let position = config.watch.voters.iter().filter(|it| **it <= roster.node).count();
        let number = now.wall.0.saturating_sub(position as u64);

        let subject = Subject::Quorum(roster.node.clone());
        let mut incident = Incident::new(number, subject, "".into(), since);
        describe(&mut incident, roster);

        let alert = QuorumAlert {
            incident,
            uncertain: BTreeSet::new(),
            stored_by: BTreeSet::from([roster.node.clone()]),
        };
        self.replace(alert, Some(now.local));
    }

    /// Returns whether a majority has just returned from a reboot, and needs time for an election.
    fn awaits_election_after_reboot(&self, roster: &Roster, delays: Delays, now: Now) -> bool {
        // `roster.voters` does not include this node, hence the `+ 1`.
        let has_majority = side(roster).count() * 2 > roster.voters.len() + 1;
        has_majority
            && self.waited_for_reboot.is_some_and(|at| now.local.since(at) < delays.election)
    }

    /// Ends the lost-quorum alerts of this node after it was removed from the cluster. No master
    /// will take them over, so this node has to send the recovery notices itself. Incidents that
    /// need no recovery notice are discarded.
    fn withdraw(&mut self, inputs: &QuorumInputs<'_>) {
        let QuorumInputs { config, record, roster, now, .. } = *inputs;
        self.end(now.wall, now.wall);

        self.memory.ended.retain_mut(|incident| {
            incident.is_withdrawn = true;
            incident.reason = "the node was removed from the cluster".into();
            incident.recipients.retain(|recipient| {
                let contact = config.active_contact(&recipient.contact);
                recipient.told.is_some() && contact.is_some_and(|it| it.wants_recovery)
            });

            // Keep the incident only if this node must send its recovery notices. That is the case
            // if this node opened it, some contact still needs the notice, and no master has taken
            // the incident over.
            incident.subject == Subject::Quorum(roster.node.clone())
                && !incident.recipients.is_empty()
                && !is_adopted(record, incident)
        });
    }

    /// Ends the open lost-quorum alert once another voter that holds a copy of it has been
    /// unreachable for `delay`.
    ///
    /// That voter may have reached a master and handed over the alert. The master then tells the
    /// contacts that the quorum is back, although this node still has no master. Ending the alert
    /// lets this node raise a new one.
    fn retire_if_apart(&mut self, roster: &Roster, delay: Duration, now: Now) {
        let Some(alert) = &self.memory.open else {
            self.apart_since = None;
            return;
        };

        let is_apart = alert.stored_by.iter().any(|voter| roster.is_silent(voter));
        if !is_apart || !keeps(MonitorRule::SideChanges) {
            self.apart_since = None;
            return;
        }

        // No contact knows of the alert, so it can be dropped without a recovery.
        if !alert.may_have_arrived() {
            self.memory.open = None;
            return;
        }

        // With unstable links between the voters, one alert after another could end here and be
        // replaced. To slow that down, double the delay for each ended alert that no master has
        // taken over yet (`memory.ended`).
        let delay = delay * (1 << self.memory.ended.len().min(ENDED_MAX));
        let apart_since = *self.apart_since.get_or_insert(now.local);
        if now.local.since(apart_since) >= delay {
            self.end(now.wall, now.wall);
        }
    }

    /// Merges the open alert that a peer has shared (`theirs`) into this node's state.
    pub fn merge(&mut self, mut theirs: QuorumAlert, inputs: &QuorumInputs<'_>) {
        if !keeps(MonitorRule::OncePerSide) {
            return;
        }

        let QuorumInputs { record, roster, now, .. } = *inputs;

        // Ignore the peer's alert about a lost quorum if the quorum has been restored since the
        // alert was opened. The peer may have been disconnected and not know of the recovery. The
        // opening time is taken from the incident's number, which is a timestamp.
        let opened = WallTime(theirs.incident.number);
        let is_stale = is_adopted(record, &theirs.incident)
            || self.memory.ended.iter().any(|it| rank(it) == rank(&theirs.incident))
            || roster.lease_last_held().is_some_and(|it| now.wall_at(it) > opened);
        if is_stale && keeps(MonitorRule::StaleAlert) {
            return;
        }

        if self.memory.open.as_ref().is_some_and(|own| own.is_superseded_by(&theirs.incident)) {
            self.end(now.wall, now.wall);
        }

        theirs.stored_by.insert(roster.node.clone());
        match &mut self.memory.open {
            // Both voters have the same alert. Merge their lists of the contacts that have received
            // it, and of the voters that hold it.
            Some(own) if rank(&own.incident) == rank(&theirs.incident) => {
                for recipient in theirs.incident.recipients.iter().filter(|it| it.told.is_some()) {
                    own.mark_delivered(&recipient.contact, recipient.at);
                }
                own.stored_by.append(&mut theirs.stored_by);
            }
            Some(own) if own.prevails_over(&theirs) => {}
            Some(_) | None => self.replace(theirs, None),
        }
    }

    /// Discards this node's copy of an ended lost-quorum incident. This is called once the master
    /// has added the incident to the replicated record, or when it is clear that it never will.
    pub fn forget(&mut self, number: u64) {
        self.memory.ended.retain(|incident| incident.number != number);
    }

    /// Makes `alert` the open alert, and resets the state that belonged to the previous one.
    fn replace(&mut self, alert: QuorumAlert, may_send_from: Option<LocalTime>) {
        self.memory.open = Some(alert);
        self.may_send_from = may_send_from;
        self.attempts.clear();
        self.apart_since = None;
    }

    /// Ends the open lost-quorum alert at the time `ended`. Its incident is kept, so that it can be
    /// handed over to the next master.
    fn end(&mut self, ended: WallTime, now: WallTime) {
        let Some(mut alert) = self.memory.open.take() else { return };

        // `uncertain` lists the contacts that may or may not have received the alert. Assume that
        // they have, so that the alert is not resent after it has ended. If a contact did miss the
        // alert, the recovery notice still gives it all the facts.
        for contact in alert.uncertain.clone() {
            alert.mark_delivered(&contact, now);
        }

        alert.incident.ended = Some(ended.max(alert.incident.since));
        let ended_incidents = &mut self.memory.ended;
        ended_incidents.drain(..ended_incidents.len().saturating_sub(ENDED_MAX - 1));
        ended_incidents.push(alert.incident);
    }
}

impl QuorumAlert {
    /// Returns whether any contact has received the alert, or may have received it.
    fn may_have_arrived(&self) -> bool {
        !self.uncertain.is_empty() || self.incident.recipients.iter().any(|it| it.told.is_some())
    }

    /// Returns whether the lost-quorum incident `other` replaces this alert. It does if all of the
    /// following hold:
    /// - This alert may already have reached a contact.
    /// - `other` is newer than this alert.
    /// - The voter that opened `other` held a copy of this alert. A voter has only one open alert
    ///   at a time, so that voter must have ended this alert before opening `other`.
    fn is_superseded_by(&self, other: &Incident) -> bool {
        let Subject::Quorum(opener) = &other.subject else { return false };
        self.may_have_arrived()
            && self.incident.number < other.number
            && self.stored_by.contains(opener)
    }

    /// Returns whether a voter should keep this alert when a peer offers the `other` alert. The
    /// first rule that applies decides:
    /// - If this alert may have reached a contact, it wins.
    /// - If `other` may have reached a contact, `other` wins.
    /// - Otherwise the alert with the lower `rank` wins.
    fn prevails_over(&self, other: &Self) -> bool {
        if self.may_have_arrived() {
            return true;
        }
        !other.may_have_arrived() && rank(&self.incident) < rank(&other.incident)
    }

    /// Records that `contact` has received the alert.
    fn mark_delivered(&mut self, contact: &Name, now: WallTime) {
        self.incident.add_recipient(contact, now);
        let matching = self.incident.recipients.iter_mut().filter(|it| it.contact == *contact);
        for recipient in matching.filter(|it| it.told.is_none()) {
            recipient.told = Some(NoticeKind::Down);
            recipient.at = now;
        }
        self.uncertain.remove(contact);
    }
}

/// Builds the message that alerts `contact` to `incident`.
pub fn message(incident: &Incident, contact: &Name) -> ContactMessage {
    let notice = Notice { kind: NoticeKind::Down, reminders: 0, incident: incident.clone() };
    ContactMessage::new(contact.clone(), vec![notice])
}

/// Returns whether a master has added the voter's `incident` to the replicated record.
fn is_adopted(record: &Record, incident: &Incident) -> bool {
    record.incident(incident.number).is_some_and(|known| known.subject == incident.subject)
}

/// Returns the key that decides which of two lost-quorum alerts is kept if neither has reached a
/// contact yet. The lower key wins. The key also identifies an alert: equal keys mean two copies of
/// the same alert.
fn rank(incident: &Incident) -> (u64, &Subject) {
    (incident.number, &incident.subject)
}

/// Returns this node and the voters that it can reach.
fn side(roster: &Roster) -> impl Iterator<Item = &Name> {
    roster.peers().chain([&roster.node])
}

/// Returns whether the lost-quorum alert should wait, because all missing voters were shut down
/// cleanly less than `reboot` ago. It never waits while a service is down.
fn is_waiting_for_reboot(roster: &Roster, reboot: Duration, now: Now) -> bool {
    let mut missing = roster.voters.iter().filter(|voter| voter.is_silent());

    // The quorum is lost if at least half of all voters are missing. `roster.voters` omits this
    // node, so the condition is `missing * 2 >= voters.len() + 1`. The `>` below is equivalent.
    let is_quorum_lost = missing.clone().count() * 2 > roster.voters.len();
    !roster.misses_a_service()
        && is_quorum_lost
        && missing.all(|voter| voter.stopped().is_some_and(|at| now.local.since(at) < reboot))
}

/// Returns how many reachable voters are ahead of this node in the sending order. Voters that run
/// the small build cannot send alerts, and are not counted (M26).
fn voters_before(roster: &Roster) -> u32 {
    let mut count = 0;
    for peer in roster.peers() {
        if *peer < roster.node && !roster.small.contains(peer) {
            count += 1;
        }
    }
    count
}
