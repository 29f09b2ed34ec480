//! The invariants of the stability simulation (M3, M13 to M17). Every second, they compare the
//! monitor's conclusions with what really happened.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use super::stability::BEAT_LIMIT;
use super::world::{World, index_of, true_time};
use crate::config::CheckMode;
use crate::record::{CheckState, Incident, NoticeKind, Record, Silence, Subject};

/// The maximum age, in seconds, at which a probe result can still affect a verdict.
const FORGOTTEN_AFTER: u64 = 20;
/// For how many seconds a status page may still show a record after that record was replaced.
const SHOWN_FOR: usize = 6;
/// How many seconds a master needs to commit a job's heartbeat and to acknowledge it. If commits
/// stall during that time, the heartbeat counts as lost.
const CONFIRMED_AFTER: u64 = 3;
/// The tolerance for timestamps in the monitoring record. A timestamp may differ by this much from
/// the true time at which it was first proposed or committed.
const TIME_ERROR_MAX: Duration = Duration::from_secs(3);

/// A heartbeat that a job has sent, but that the master has not acknowledged yet.
#[derive(Clone, Copy)]
struct PendingBeat {
    second: u64,
    /// The election term of the master that received the beat.
    term: u64,
}

/// What really happened to one target.
#[derive(Clone, Default)]
struct TargetTruth {
    /// The nodes that cannot reach the target. Bit `n` is set if node `n` cannot.
    failing: u8,
    /// The last second in which the target became reachable again for some node.
    healed: Option<u64>,
    /// The last second in which the nodes disagreed: some could not reach the target, but at least
    /// half of them could.
    disputed: Option<u64>,
    /// The second of the job's last acknowledged heartbeat. Until there is one, this is the second
    /// in which the check began to expect heartbeats.
    beat: u64,
    pending_beat: Option<PendingBeat>,
}

/// The notices that one contact has received about one incident.
struct ReceivedNotices {
    /// The key that identified the incident in the notices.
    key: String,
    /// The contact's name as first recorded in the incident. It must stay the same even if the
    /// contact is renamed.
    contact_name: Name,
    last_kind: NoticeKind,
}

/// The state that is needed to check the invariants over one run.
#[derive(Default)]
pub(super) struct StabilityOracles {
    targets: Vec<TargetTruth>,
    /// The committed records of the last seconds, the latest first.
    committed: VecDeque<Arc<Record>>,
    /// The latest committed version of each incident, by number.
    incidents: BTreeMap<u64, Incident>,
    /// The silences in the last committed record.
    silences: Vec<Silence>,
    /// The name under which the uptime history is stored, by check index and node.
    histories: BTreeMap<(usize, Option<Name>), Subject>,
    /// The last second in which there was no master, or the master could not commit.
    stalled: u64,
    /// The notices received so far, by contact index and incident number.
    received: BTreeMap<(usize, u64), ReceivedNotices>,
    /// How many of the delivered messages in `World::arrivals` have been checked.
    arrivals_seen: usize,
    /// The number of seconds in which the master's clock was wrong.
    wrong_clock_s: u64,
    /// For how many seconds the nodes showed all states as unknown although there was a master.
    /// This is the sum over all nodes.
    unknown_s: u64,
    /// The seconds that were counted toward uptime, summed over all nodes.
    counted_s: u64,
}

impl StabilityOracles {
    pub(super) fn new(world: &World) -> Self {
        let targets = vec![TargetTruth::default(); world.targets.len()];
        let committed = world.committed.clone();
        Self { targets, committed: [committed].into(), ..Self::default() }
    }

    /// Records that the job at `index` has just sent a heartbeat.
    pub(super) fn note_beat(&mut self, world: &World, index: usize) {
        self.targets[index].pending_beat =
            Some(PendingBeat { second: world.second, term: world.term });
    }

    /// Records that the check at `index` has just become a heartbeat check. Its wait for the first
    /// heartbeat starts in this second.
    pub(super) fn note_new_job(&mut self, world: &World, index: usize) {
        self.targets[index].beat = world.second;
    }

    /// Checks the invariants. Must be called after every simulated second.
    pub(super) fn check(&mut self, world: &World) {
        self.update_truth(world);
        if !Arc::ptr_eq(&self.committed[0], &world.committed) {
            world.committed.incidents.iter().for_each(|it| self.check_incident(world, it));
            self.check_names(world);
        }

        self.committed.truncate(2 * SHOWN_FOR);
        self.committed.push_front(world.committed.clone());
        self.check_replicas(world);
        self.check_arrivals(world);

        if world.master.is_none() || world.are_commits_refused {
            self.stalled = world.second;
        }
    }

    /// Records the true state of every target in this second.
    fn update_truth(&mut self, world: &World) {
        let now = world.second;
        let nodes = world.machines.len();
        let master = world.master.as_ref().map(|master| &world.machines[master.node]);
        self.wrong_clock_s += u64::from(master.is_some_and(|it| it.clock_ahead != 0));

        for (truth, target) in self.targets.iter_mut().zip(&world.targets) {
            let failing = (0..nodes).filter(|it| target.is_down || target.hidden_from.contains(it));
            let failing = failing.fold(0, |bits, node| bits | 1 << node);
            let recovered_nodes = truth.failing & !failing;
            if recovered_nodes != 0 {
                truth.healed = Some(now);
            }
            truth.failing = failing;
            if failing != 0 && failing.count_ones() as usize * 2 <= nodes {
                truth.disputed = Some(now);
            }

            // A heartbeat that is not acknowledged yet is lost if the master that received it is
            // replaced or cannot commit.
            if let Some(beat) = truth.pending_beat {
                let can_commit =
                    master.is_some() && beat.term == world.term && !world.are_commits_refused;
                if !can_commit {
                    truth.pending_beat = None;
                } else if now >= beat.second + CONFIRMED_AFTER {
                    truth.pending_beat = None;
                    truth.beat = beat.second;
                }
            }
        }
    }

    /// Checks one incident of a newly committed record.
    fn check_incident(&mut self, world: &World, incident: &Incident) {
        assert!(!incident.is_withdrawn, "a rename must not end an incident");

        let before = self.incidents.insert(incident.number, incident.clone());
        if let Some(before) = &before {
            check_incident_update(world, before, incident);
        } else if !follows_flapping(&world.committed, incident) {
            // Check the start time of a new incident. Skip an outage that follows flapping, because
            // its start is backdated.
            self.check_time(world, incident.since);
        }

        let was_open = before.as_ref().is_none_or(|it| it.ended.is_none());
        let new_end = if was_open { incident.ended } else { None };
        if let Some(ended) = new_end {
            self.check_time(world, ended);
        }

        let Subject::Check(name, _) = &incident.subject else { return };
        // `seen_by` lists the nodes whose probes failed. If it is empty, the new incident must be
        // about a job's missed heartbeat.
        if before.is_none() && incident.seen_by.is_empty() && !incident.is_flapping {
            self.check_missed_beat(world, incident, index_of(name));
        }
        if new_end.is_some() {
            self.check_end_of_outage(world, incident, index_of(name));
        }
    }

    /// Asserts that the heartbeat of the job at `index` was really overdue when `incident` began.
    fn check_missed_beat(&self, world: &World, incident: &Incident, index: usize) {
        let truth = &self.targets[index];
        let began = second_of(incident.since);

        let waited = began + TIME_ERROR_MAX.as_secs() - truth.beat.min(began);
        // `truth.beat` is only the job's latest heartbeat. If it came after the incident began, the
        // heartbeat that preceded the incident is unknown, so its lateness cannot be checked.
        let has_later_beat = truth.beat > began;
        // An edit can convert a probed check into a heartbeat check, which sets `truth.beat` (M17).
        // If the incident began in that same second, it may have been caused by the last probes and
        // not by a late heartbeat. Accept that too.
        let was_probed = truth.beat == began && follows_flapping(&world.committed, incident);
        assert!(
            waited > BEAT_LIMIT || has_later_beat || was_probed,
            "a punctual beat was reported as late: {incident:?}, beat in second {}",
            truth.beat
        );
    }

    /// Asserts that the real history of the target at `index` justifies the end of `incident`.
    fn check_end_of_outage(&self, world: &World, incident: &Incident, index: usize) {
        let check = &world.config.checks[&world.check(index)];
        let is_job = check.nodes.is_empty();
        // If the target stays down, its flapping incident ends and is replaced by an ordinary
        // incident. That is not a recovery, so there is nothing to verify. A replaced incident is
        // recognized by `recovered` being equal to `since`.
        let is_replaced = incident.recovered == Some(incident.since);
        if is_job || is_replaced {
            return;
        }

        let truth = &self.targets[index];
        let began = second_of(incident.since);
        let is_during_outage =
            |second: Option<u64>| second.is_some_and(|second| second + FORGOTTEN_AFTER >= began);

        // Under a majority vote, an outage may end although some nodes still cannot reach the
        // target (M3). That is legitimate in two cases:
        // - The other nodes outvote them.
        // - They fail on two or more targets that other nodes reach. Their own network is then
        //   assumed to be down (they are *isolated*), and they lose their votes.
        let is_by_majority = check.mode == CheckMode::Majority;
        let is_outvoted =
            is_by_majority && !check.alerts_if_partly && is_during_outage(truth.disputed);
        let disputed_targets =
            self.targets.iter().filter(|it| is_during_outage(it.disputed)).count();
        let may_be_isolated = is_by_majority && disputed_targets >= 2;
        assert!(
            is_during_outage(truth.healed) || is_outvoted || may_be_isolated,
            "an outage ends only if a node reaches its target again, or half of them do: \
             {incident:?}"
        );
    }

    /// Asserts that `time`, a timestamp that has just appeared in the committed record, is close to
    /// the present. After a recent stall of commits, the timestamp may be arbitrarily old, so any
    /// time since the start of the run is accepted.
    fn check_time(&self, world: &World, time: WallTime) {
        let was_stalled = self.stalled + CONFIRMED_AFTER >= world.second;
        let earliest = true_time(if was_stalled { 0 } else { world.second - 1 });
        let span = earliest.before(TIME_ERROR_MAX)..=true_time(world.second).after(TIME_ERROR_MAX);
        assert!(
            span.contains(&time),
            "a recorded time is outside the expected range: {time:?}, {span:?}"
        );
    }

    /// Asserts that checks keep their uptime history and silences across renames, and that the
    /// recorded times of beats are plausible.
    fn check_names(&mut self, world: &World) {
        let record = &world.committed;
        for (subject, state) in &record.states {
            let Subject::Check(name, node) = subject else { continue };
            let history = record.history_of(subject);
            let first =
                self.histories.entry((index_of(name), node.clone())).or_insert(history.clone());
            assert_eq!(history, *first, "a check keeps its history");

            let is_within_run = state.beat <= Some(true_time(world.second).after(TIME_ERROR_MAX))
                && state.beat.is_none_or(|beat| beat >= true_time(0));
            assert!(is_within_run, "the recorded time of a beat lies outside the run");
        }

        // A silence must survive a rename of its check. So identify the check by its index, which a
        // rename does not change. Skip the silences that are about to expire.
        let index = |silence: &Silence| silence.check.as_deref().map(index_of);
        for old in self.silences.iter().filter(|it| true_time(world.second + 3) < it.until) {
            assert!(
                record.silences.iter().any(|it| index(it) == index(old)),
                "a silence disappeared before it expired"
            );
        }
        self.silences.clone_from(&record.silences);
    }

    /// Asserts two things about every running node:
    /// - The record that it shows is recent.
    /// - It counts each second of uptime from the record that was committed in that second.
    fn check_replicas(&mut self, world: &World) {
        // `self.committed` holds the committed record of each past second, newest first. Returns
        // whether `record` is among the `count` entries that start at index `age`.
        let is_among = |record: &Arc<Record>, age: usize, count: usize| {
            self.committed.iter().skip(age).take(count).any(|it| Arc::ptr_eq(it, record))
        };

        for replica in world.machines.iter().filter(|it| !it.is_stopped).map(|it| &it.replica) {
            let is_recent = replica.shown.iter().all(|shown| is_among(shown, 0, SHOWN_FOR + 1));
            assert!(is_recent, "no node shows a record that was replaced long ago");
            self.unknown_s += u64::from(replica.shown.is_none() && world.master.is_some());

            // `counted` has one span per simulated second, and ends with the current second. In
            // reverse order, a span's index is therefore its age in seconds.
            for (age, span) in replica.counted.iter().rev().enumerate() {
                assert!(
                    is_among(&span.record, age, 2),
                    "uptime was counted from an outdated record"
                );
                self.counted_s += span.seconds.end - span.seconds.start;
            }
        }
    }

    /// Asserts that each contact gets the notices about an incident in order and under one key.
    fn check_arrivals(&mut self, world: &World) {
        for message in world.arrivals[self.arrivals_seen..].iter().map(|it| &it.message) {
            for notice in &message.notices {
                let incident = &notice.incident;
                let key = incident.key("c");
                let name = incident.first_name_of(&message.contact);

                let slot = (index_of(&message.contact), incident.number);
                let received = ReceivedNotices {
                    key: key.clone(),
                    contact_name: name.clone(),
                    last_kind: notice.kind,
                };
                let Some(previous) = self.received.insert(slot, received) else {
                    assert_eq!(notice.kind, NoticeKind::Down, "the first notice must be an alert");
                    continue;
                };

                assert_eq!(previous.key, key, "the incident's key changed");
                assert_eq!(&previous.contact_name, name, "the contact's original name changed");
                // Notice kinds sort in the order in which they are sent, from `Down` to `Up`. So
                // each new notice must have a greater kind than the previous one.
                assert!(
                    previous.last_kind < notice.kind || message.is_repetition,
                    "a notice was repeated without being marked as a repetition"
                );
            }
        }

        self.arrivals_seen = world.arrivals.len();
    }

    /// Asserts that every failing target has an open incident. Call this only after the cluster has
    /// been healthy for a while.
    pub(super) fn check_outages_are_open(&self, world: &World) {
        for (name, check) in &world.config.checks {
            let target = &world.targets[index_of(name)];
            for subject in Subject::all_of(name, check) {
                let is_hidden = matches!(&subject, Subject::Check(_, Some(node))
                    if target.hidden_from.contains(&index_of(node)));
                let is_open = world.committed.open_incidents().any(|it| it.subject == subject);
                let is_failing = target.is_down || is_hidden;
                assert!(is_open || !is_failing, "{subject} has no open incident");
            }
        }
    }

    /// Returns whether all checks are up, and every contact that was alerted about a check has also
    /// received the recovery.
    pub(super) fn is_all_over(&self, world: &World) -> bool {
        let record = &world.committed;
        let is_of_check = |number| self.incidents[number].subject.check().is_some();
        let are_recoveries_sent = || {
            self.received.iter().all(|((_, number), notices)| {
                notices.last_kind == NoticeKind::Up || !is_of_check(number)
            })
        };

        record.states.values().all(|state| state.state == CheckState::Up)
            && record.open_incidents().all(|incident| incident.subject.check().is_none())
            && are_recoveries_sent()
    }

    /// Returns the statistics of the run, in this order: incidents, edits, seconds with a wrong
    /// clock on the master, seconds shown as unknown although there was a master, and seconds
    /// counted toward uptime.
    pub(super) fn counts(&self, world: &World) -> [u64; 5] {
        let incidents = self.incidents.len() as u64;
        [incidents, world.revision, self.wrong_clock_s, self.unknown_s, self.counted_s]
    }
}

/// Asserts that a commit has kept the times, the key and the acknowledgement of an incident.
/// `before` is the previously committed version of `incident`.
fn check_incident_update(world: &World, before: &Incident, incident: &Incident) {
    let keeps_times = before.since == incident.since
        && before.ended.is_none_or(|ended| incident.ended == Some(ended));
    assert!(keeps_times, "a recorded time never changes");
    assert_eq!(before.key("c"), incident.key("c"), "an incident keeps its key");

    let keeps_acknowledgement = before.acknowledged.is_none() || incident.acknowledged.is_some();
    let check = incident.subject.check().and_then(|name| world.config.checks.get(name));
    let has_spread =
        check.is_some_and(|it| it.alerts_if_partly) && before.spread != incident.spread;
    assert!(
        keeps_acknowledgement || has_spread,
        "an acknowledgement stays until a partial outage spreads"
    );
}

/// Returns the simulated second that corresponds to a recorded time.
fn second_of(time: WallTime) -> u64 {
    time.since(true_time(0)).as_secs()
}

/// Returns whether `incident` is for a lasting outage that began while its check was flapping.
fn follows_flapping(record: &Record, incident: &Incident) -> bool {
    record.incidents.iter().any(|earlier| {
        (&earlier.subject, earlier.is_warning) == (&incident.subject, incident.is_warning)
            && earlier.is_flapping
            && earlier.number < incident.number
            && earlier.ended > Some(incident.since)
    })
}
