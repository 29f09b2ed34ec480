//! The alert of voters that have no master (M10). It is the one message that no majority has
//! committed.
//!
//! ```text
//! no master ─► delay ─► open ─► share ─► store ─► send
//! a master ─► end ─► the master adopts the incident, and sends the recovery
//! ```
//!
//! The voters on one side of a split take turns in the order of their names, and share what they
//! have sent. So a side sends one alert, also if its first voter cannot send. Any of them may find
//! a master and have the recovery sent, so a side that has lost one of them needs a new alert.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::cluster::roster::Roster;
use crate::config::MonitorConfig;
use crate::message::{ContactMessage, Notice, SendFailure, SendFailureKind};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::silences;
use crate::record::{Incident, NoticeKind, Record, Subject, WHOLE_CLUSTER};
use crate::sending::delivery::PROBING_MIN;
use crate::time::{Now, in_words};

/// How long a voter waits for each one before it: more than a request usually takes.
const TURN: Duration = Duration::from_secs(15);
/// The time for an election after a daemon has started, with its quiet period.
const ELECTION_WITHIN: Duration = Duration::from_secs(30);
/// The pause after the first failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A message that got no answer this often counts as delivered.
const UNANSWERED_MAX: u32 = 3;
/// Most ended incidents that wait for a master.
const ENDED_MAX: usize = 8;

/// An incident about the quorum, as the voters of one side share it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuorumAlert {
    pub incident: Incident,
    /// The contacts that may have got it, although none has confirmed that.
    pub uncertain: BTreeSet<Name>,
    /// The voters that have it.
    pub holders: BTreeSet<Name>,
}

impl QuorumAlert {
    fn may_have_arrived(&self) -> bool {
        !self.uncertain.is_empty() || self.incident.recipients.iter().any(|it| it.told.is_some())
    }

    /// Whether a holder of this alert has opened `other` later, and so has ended this one.
    fn is_superseded_by(&self, other: &Incident) -> bool {
        let Subject::Quorum(opener) = &other.subject else { return false };
        self.may_have_arrived()
            && self.incident.number < other.number
            && self.holders.contains(opener)
    }

    /// Whether a voter that has this alert keeps it when a peer offers the `other` one.
    fn prevails_over(&self, other: &Self) -> bool {
        if self.may_have_arrived() {
            return true;
        }
        !other.may_have_arrived() && rank(&self.incident) < rank(&other.incident)
    }

    fn mark_told(&mut self, contact: &Name, now: WallTime) {
        self.incident.add_recipient(contact, now);
        let own = self.incident.recipients.iter_mut().filter(|it| it.contact == *contact);
        for recipient in own.filter(|it| it.told.is_none()) {
            recipient.told = Some(NoticeKind::Down);
            recipient.at = now;
        }
        self.uncertain.remove(contact);
    }
}

/// What a node remembers across restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QuorumMemory {
    /// Since when there has been no master, while the alert is not due yet.
    pub unjudged_since: Option<WallTime>,
    pub open: Option<QuorumAlert>,
    /// The ended incidents that no master has adopted yet, oldest first.
    pub ended: Vec<Incident>,
}

/// What decisions about the quorum depend on. `record` is the last one that this node knows.
#[derive(Clone, Copy)]
pub struct QuorumInputs<'a> {
    pub config: &'a MonitorConfig,
    pub record: &'a Record,
    pub windows: &'a BTreeSet<Name>,
    pub roster: &'a Roster,
    pub now: Now,
}

#[derive(Clone, Debug, Default)]
struct Attempts {
    failed: u32,
    unanswered: u32,
    not_before: LocalTime,
    /// Whether the last one did not reach the server. The next one then only connects (N17).
    is_unreachable: bool,
}

/// Decides on one voter when to open, send and end the alert about a lost quorum (M10).
#[derive(Clone, Debug, Default)]
pub struct QuorumWatch {
    memory: QuorumMemory,
    /// From when this node sends the open alert; not set yet after a restart.
    turn: Option<LocalTime>,
    attempts: BTreeMap<Name, Attempts>,
    /// Since when a holder of the open alert has been silent.
    apart_since: Option<LocalTime>,
    /// When this side last lacked a quorum only because voters were rebooting.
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

    /// Opens the alert when its time has come, and ends it when there is a master.
    pub fn advance(&mut self, inputs: &QuorumInputs<'_>) {
        let QuorumInputs { config, record, roster, now, .. } = *inputs;
        // Only `open_if_due` stores this time again, for as long as the alert is still to come.
        let stored = self.memory.unjudged_since.take();
        if roster.is_removed {
            self.withdraw(inputs);
            return;
        }
        if let Some(judged) = roster.lease_held_since() {
            self.end(now.wall_at(judged), now.wall);
            return;
        }
        self.memory.open.take_if(|own| is_adopted(record, &own.incident));
        if !record.watch.is_active {
            return;
        }
        let Some(delay) = config.watch.quorum else { return };
        self.retire_if_apart(roster, delay, now);
        if self.memory.open.is_some() {
            let wait = TURN.min(delay) * (voters_before(roster) + 1);
            self.turn.get_or_insert(now.local.after(wait));
        } else if config.watch.covers_cluster() && config.watch.voters.contains(&roster.node) {
            self.open_if_due(inputs, delay, stored);
        }
    }

    /// Opens the alert once there has been no master for `delay`, and the voters before this node
    /// have had their turns. `stored` is the beginning of that time, if the memory had one.
    fn open_if_due(
        &mut self,
        inputs: &QuorumInputs<'_>,
        delay: Duration,
        stored: Option<WallTime>,
    ) {
        let QuorumInputs { config, roster, now, .. } = *inputs;
        let turn = TURN.min(delay);
        let earlier_turns = turn * voters_before(roster);
        let reboot = config.watch.reboot + earlier_turns;
        let election = ELECTION_WITHIN.min(delay);
        if self.is_explained_by_reboot(roster, reboot, election, now)
            && keeps(MonitorRule::CleanStop)
        {
            return;
        }

        // After a longer absence this node cannot tell whether the others had a master meanwhile.
        let stored = stored.filter(|since| now.wall.since(*since) < reboot);
        let lease_last_held = roster.lease_last_held();
        let observed = now.wall_at(lease_last_held.unwrap_or(now.local.before(roster.vacant_for)));
        let since = match stored {
            Some(stored) if lease_last_held.is_none() => stored.min(observed),
            Some(_) | None => observed,
        };
        let vacant_before_restart = observed.since(since);

        let is_booting =
            lease_last_held.is_none() && now.uptime() < reboot && keeps(MonitorRule::Boot);
        let is_due = !roster.has_lease_holder()
            && roster.vacant_for >= election
            && roster.vacant_for + vacant_before_restart >= delay + earlier_turns
            && !is_booting
            && keeps(MonitorRule::NoQuorum);
        if is_due {
            self.open(inputs, since);
        } else if stored.is_some() {
            self.memory.unjudged_since = stored;
        } else if roster.vacant_for >= turn && now.wall.since(since) < reboot {
            // An ordinary failover is over before anything is written.
            self.memory.unjudged_since = Some(since);
        }
    }

    fn open(&mut self, inputs: &QuorumInputs<'_>, since: WallTime) {
        let QuorumInputs { config, roster, now, .. } = *inputs;
        // Two sides that open an alert in the same millisecond need different numbers.
        let earlier = config.watch.voters.iter().filter(|it| **it <= roster.node).count();
        let number = now.wall.0.saturating_sub(earlier as u64);
        let subject = Subject::Quorum(roster.node.clone());
        let mut incident = Incident::new(number, subject, "".into(), since);
        describe(&mut incident, roster);
        let alert = QuorumAlert {
            incident,
            uncertain: BTreeSet::new(),
            holders: BTreeSet::from([roster.node.clone()]),
        };
        self.replace(alert, Some(now.local));
    }

    /// Whether voters are rebooting, or have just returned from that and need the time to elect.
    fn is_explained_by_reboot(
        &mut self,
        roster: &Roster,
        reboot: Duration,
        election: Duration,
        now: Now,
    ) -> bool {
        if is_waiting_for_reboot(roster, reboot, now) {
            self.waited_for_reboot = Some(now.local);
            return true;
        }
        let has_majority = side(roster).count() * 2 > roster.voters.len() + 1;
        has_majority && self.waited_for_reboot.is_some_and(|at| now.local.since(at) < election)
    }

    /// No master adopts the alerts of a removed node, so it keeps only the recoveries that it owes.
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
            incident.subject == Subject::Quorum(roster.node.clone())
                && !incident.recipients.is_empty()
                && !is_adopted(record, incident)
        });
    }

    /// The recoveries that a removed node has to send now.
    fn withdrawals(&self, now: LocalTime) -> Vec<ContactMessage> {
        let mut messages = Vec::new();
        for incident in self.memory.ended.iter().filter(|it| it.is_withdrawn) {
            for name in incident.recipients.iter().map(|it| &it.contact) {
                let attempts = self.attempts.get(name);
                if attempts.is_none_or(|it| now >= it.not_before) {
                    let incident = incident.clone();
                    let notice = Notice { kind: NoticeKind::Up, reminders: 0, incident };
                    let is_repetition = attempts.is_some_and(|it| it.unanswered > 0);
                    let message = ContactMessage::new(name.clone(), vec![notice]);
                    messages.push(ContactMessage { is_repetition, ..message });
                }
            }
        }
        messages
    }

    /// Ends the open alert once one of its holders has been silent for `delay`. That holder may
    /// have found a master, which then sends the recovery, so this side needs a new alert.
    fn retire_if_apart(&mut self, roster: &Roster, delay: Duration, now: Now) {
        let Some(alert) = &self.memory.open else {
            self.apart_since = None;
            return;
        };
        let is_apart = alert.holders.iter().any(|holder| roster.is_silent(holder));
        if !is_apart || !keeps(MonitorRule::SideChanges) {
            self.apart_since = None;
            return;
        }
        if !alert.may_have_arrived() {
            self.memory.open = None;
            return;
        }
        // The delay doubles with each alert, in case the links between the voters keep changing.
        let delay = delay * (1 << self.memory.ended.len().min(ENDED_MAX));
        let apart_since = *self.apart_since.get_or_insert(now.local);
        if now.local.since(apart_since) >= delay {
            self.end(now.wall, now.wall);
        }
    }

    /// Takes the open alert of a peer.
    pub fn merge(&mut self, mut theirs: QuorumAlert, inputs: &QuorumInputs<'_>) {
        if !keeps(MonitorRule::OncePerSide) {
            return;
        }
        let QuorumInputs { record, roster, now, .. } = *inputs;
        let number = theirs.incident.number;
        // The peer was away while there was a master, and its alert is about an earlier outage.
        let is_over = is_adopted(record, &theirs.incident)
            || self.memory.ended.iter().any(|it| rank(it) == rank(&theirs.incident))
            || roster.lease_last_held().is_some_and(|it| now.wall_at(it) > WallTime(number));
        if is_over && keeps(MonitorRule::StaleAlert) {
            return;
        }
        if self.memory.open.as_ref().is_some_and(|own| own.is_superseded_by(&theirs.incident)) {
            self.end(now.wall, now.wall);
        }
        theirs.holders.insert(roster.node.clone());
        match &mut self.memory.open {
            Some(own) if rank(&own.incident) == rank(&theirs.incident) => {
                for recipient in theirs.incident.recipients.iter().filter(|it| it.told.is_some()) {
                    own.mark_told(&recipient.contact, recipient.at);
                }
                own.holders.append(&mut theirs.holders);
            }
            Some(own) if own.prevails_over(&theirs) => {}
            Some(_) | None => self.replace(theirs, None),
        }
    }

    /// The messages to send now. The memory has to be stored first, and [`Self::sent`] called for
    /// each before the next call.
    pub fn begin_attempts(&mut self, inputs: &QuorumInputs<'_>) -> Vec<ContactMessage> {
        let QuorumInputs { config, roster, now, .. } = *inputs;
        if roster.is_removed {
            return self.withdrawals(now.local);
        }
        let is_turn = self.turn.is_some_and(|turn| now.local >= turn) && !roster.has_lease_holder();
        if !is_turn || config.watch.quorum.is_none() || is_silenced(inputs) {
            return Vec::new();
        }
        let Some(alert) = &mut self.memory.open else { return Vec::new() };
        if !alert.may_have_arrived()
            && alert.incident.subject == Subject::Quorum(roster.node.clone())
        {
            describe(&mut alert.incident, roster);
        }
        let lasted = now.wall.since(alert.incident.since);
        for name in &config.watch.notify {
            if config.active_contact(name).is_some_and(|contact| lasted >= contact.after) {
                alert.incident.add_recipient(name, now.wall);
            }
        }
        for (name, attempts) in &self.attempts {
            if attempts.failed > 1
                && let Some(contact) = config.active_contact(name)
                && let Some(fallback) = &contact.otherwise
            {
                alert.incident.add_recipient(fallback, now.wall);
            }
        }
        let mut messages = Vec::new();
        for recipient in &alert.incident.recipients {
            let name = &recipient.contact;
            let attempts = self.attempts.get(name);
            let is_pausing = attempts.is_some_and(|it| now.local < it.not_before);
            if recipient.told.is_some() || config.active_contact(name).is_none() || is_pausing {
                continue;
            }
            let mut message = message(&alert.incident, name);
            if attempts.is_some_and(|it| it.is_unreachable) && keeps(MonitorRule::ConnectFirst) {
                message.only_connects = true;
            } else {
                message.is_repetition = alert.uncertain.contains(name);
                alert.uncertain.insert(name.clone());
            }
            messages.push(message);
        }
        messages
    }

    /// Takes the outcome of a message of [`Self::begin_attempts`].
    pub fn sent(&mut self, message: &ContactMessage, failure: Option<&SendFailure>, now: Now) {
        let contact = &message.contact;
        let ended = self.memory.ended.iter_mut().find(|it| has_notice(message, it, NoticeKind::Up));
        if let Some(ended) = ended {
            if count_attempt(&mut self.attempts, contact, failure, now) == Progress::Finished {
                ended.recipients.retain(|it| it.contact != *contact);
            }
            return;
        }
        let Some(alert) = &mut self.memory.open else { return };
        if !has_notice(message, &alert.incident, NoticeKind::Down) {
            return;
        }
        if message.only_connects && failure.is_none() {
            // The other voters may have become reachable together with the server.
            let attempts = self.attempts.entry(contact.clone()).or_default();
            attempts.is_unreachable = false;
            attempts.not_before = now.local.after(PROBING_MIN);
        } else if count_attempt(&mut self.attempts, contact, failure, now) == Progress::Finished {
            alert.mark_told(contact, now.wall);
        } else if failure.is_some_and(|it| it.kind != SendFailureKind::Unanswered)
            && !message.is_repetition
            && !message.only_connects
        {
            alert.uncertain.remove(contact);
        }
    }

    /// The master has adopted that incident, or will never do so.
    pub fn forget(&mut self, number: u64) {
        self.memory.ended.retain(|incident| incident.number != number);
    }

    fn replace(&mut self, alert: QuorumAlert, turn: Option<LocalTime>) {
        self.memory.open = Some(alert);
        self.turn = turn;
        self.attempts.clear();
        self.apart_since = None;
    }

    fn end(&mut self, ended: WallTime, now: WallTime) {
        let Some(mut alert) = self.memory.open.take() else { return };
        // The recovery has all the facts, so it is all that these contacts still need.
        for contact in alert.uncertain.clone() {
            alert.mark_told(&contact, now);
        }
        alert.incident.ended = Some(ended.max(alert.incident.since));
        let all = &mut self.memory.ended;
        all.drain(..all.len().saturating_sub(ENDED_MAX - 1));
        all.push(alert.incident);
    }
}

fn has_notice(message: &ContactMessage, incident: &Incident, kind: NoticeKind) -> bool {
    message.notices.iter().any(|it| it.incident.number == incident.number && it.kind == kind)
}

/// Whether a message needs a further attempt.
#[derive(PartialEq, Eq)]
enum Progress {
    Finished,
    TryAgain,
}

/// Counts an attempt, and sets the pause before the next one.
fn count_attempt(
    all: &mut BTreeMap<Name, Attempts>,
    contact: &Name,
    failure: Option<&SendFailure>,
    now: Now,
) -> Progress {
    let Some(failure) = failure else {
        all.remove(contact);
        return Progress::Finished;
    };
    let attempts = all.entry(contact.clone()).or_default();
    let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(attempts.failed)).min(PAUSE_MAX);
    let asked = Duration::from_millis(failure.retry_after_ms.unwrap_or(0));
    attempts.not_before = now.local.after(pause.max(asked));
    attempts.is_unreachable = failure.is_unread;
    attempts.failed = attempts.failed.saturating_add(1);
    if failure.kind == SendFailureKind::Unanswered {
        attempts.unanswered += 1;
        if attempts.unanswered >= UNANSWERED_MAX {
            return Progress::Finished;
        }
    }
    Progress::TryAgain
}

/// The alert for one contact.
pub fn message(incident: &Incident, contact: &Name) -> ContactMessage {
    let notice = Notice { kind: NoticeKind::Down, reminders: 0, incident: incident.clone() };
    ContactMessage::new(contact.clone(), vec![notice])
}

/// On the master: adds an ended incident of one side to the record, which makes its recovery due.
/// A contact that the side has not reached is told only if nothing was watched, and only once.
pub(crate) fn adopt(record: &mut Record, mut incident: Incident, now: WallTime) {
    if !matches!(incident.subject, Subject::Quorum(_)) {
        return;
    }
    // The sender's clock may have been ahead, and recorded times are never in the future (M15).
    for recipient in &mut incident.recipients {
        recipient.at = recipient.at.min(now);
    }
    // The isolated side could not know which numbers the others have used.
    while let Some(index) = record.index_of(incident.number) {
        let known = &mut record.incidents[index];
        if known.subject == incident.subject {
            incident
                .recipients
                .retain(|it| it.told.is_some() && known.recipient(&it.contact).is_none());
            known.recipients.append(&mut incident.recipients);
            return;
        }
        incident.number = incident.number.wrapping_add(1);
    }
    let ended = incident.ended.unwrap_or(now).min(now);
    incident.since = incident.since.min(ended);
    incident.ended = Some(ended);
    let unwatched = record.watch.vacant_within(incident.since, ended);
    if unwatched.is_zero() {
        incident.title = None;
        incident.reason = "the other nodes kept a quorum; monitoring continued".into();
    } else {
        let span = in_words(unwatched);
        let reason =
            format!("no node was master, so services and monitoring were interrupted for {span}");
        incident.title = Some(format!("the cluster was down for {span}").into());
        incident.reason = reason.into();
    }
    let others = record.incidents.iter().filter(|other| {
        matches!(other.subject, Subject::Quorum(_)) && other.ended > Some(incident.since)
    });
    incident.recipients.retain(|it| {
        let is_covered = others.clone().any(|other| other.recipient(&it.contact).is_some());
        let is_news = !unwatched.is_zero() && !is_covered;
        it.told.is_some() || is_news
    });
    record.last_number = record.last_number.max(incident.number);
    let place = record.incidents.partition_point(|other| other.number < incident.number);
    record.incidents.insert(place, incident);
}

fn is_adopted(record: &Record, incident: &Incident) -> bool {
    record.incident(incident.number).is_some_and(|known| known.subject == incident.subject)
}

/// Of two alerts that no contact has received, the lower one is kept.
fn rank(incident: &Incident) -> (u64, &Subject) {
    (incident.number, &incident.subject)
}

/// This node and the voters that it reaches.
fn side(roster: &Roster) -> impl Iterator<Item = &Name> {
    roster.peers().chain([&roster.node])
}

/// Whether this side has no quorum only because voters have stopped cleanly, less than `reboot` ago.
/// That excuses no outage of a service.
fn is_waiting_for_reboot(roster: &Roster, reboot: Duration, now: Now) -> bool {
    let mut missing = roster.voters.iter().filter(|voter| voter.is_silent());
    !roster.misses_a_service()
        && missing.clone().count() * 2 > roster.voters.len()
        && missing.all(|voter| voter.stopped().is_some_and(|at| now.local.since(at) < reboot))
}

/// How many voters on this side have their turn to send before this node (M26).
fn voters_before(roster: &Roster) -> u32 {
    let mut count = 0;
    for peer in roster.peers() {
        if *peer < roster.node && !roster.small.contains(peer) {
            count += 1;
        }
    }
    count
}

/// Silences apply if they cover everything, all voters on this side, or all that are missing.
fn is_silenced(inputs: &QuorumInputs<'_>) -> bool {
    let QuorumInputs { record, windows, roster, now, .. } = *inputs;
    let covers = |name: &str| silences::is_name_silenced(record, name, windows, now.wall);
    if covers(WHOLE_CLUSTER) || side(roster).all(|name| covers(name)) {
        return true;
    }
    let missing: Vec<_> = roster.voters.iter().filter(|voter| voter.is_silent()).collect();
    !missing.is_empty() && missing.iter().all(|voter| covers(&voter.name))
}

/// Sets the texts of `incident` from what this side knows now.
fn describe(incident: &mut Incident, roster: &Roster) {
    let text = alert_text(roster);
    incident.title = Some(text.title.into());
    incident.reason = text.reason.into();
    incident.advice = Some(text.advice.into());
    incident.seen_by = side(roster).cloned().collect();
    incident.seen_by.sort();
}

struct AlertText {
    title: String,
    reason: String,
    advice: String,
}

fn alert_text(roster: &Roster) -> AlertText {
    let node = &roster.node;
    let all = roster.voters.len() + 1;
    let here = side(roster).count();
    if here * 2 > all {
        return AlertText {
            title: "no node has been elected".to_owned(),
            reason: format!(
                "{here} of {all} voters are connected, but none is master, so services and \
                 monitoring have stopped"
            ),
            advice: format!("run quorate status on {node}"),
        };
    }
    let missing = roster.voters.iter().filter(|it| roster.peers().all(|peer| *peer != it.name));
    let missing: Vec<_> = missing.map(|voter| &*voter.name).collect();
    let names = match missing.split_last() {
        Some((last, first @ [_, ..])) => format!("{} and {last}", first.join(", ")),
        Some(_) | None => missing.concat(),
    };
    let doubt = if here * 2 == all { "" } else { ", unless the missing nodes still have one" };
    AlertText {
        title: format!("{node} has lost {names}"),
        reason: format!(
            "no response from {names}; without a majority, services and monitoring have \
             stopped{doubt}"
        ),
        advice: format!("check the network between the nodes, and that quorate runs on {names}"),
    }
}
