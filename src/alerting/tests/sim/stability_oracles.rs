//! The invariants of M3 and M13 to M17, checked every second against what has really happened.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use super::stability::BEAT_LIMIT;
use super::world::{World, index_of, true_time};
use crate::config::CheckMode;
use crate::record::{CheckState, Incident, NoticeKind, Record, Silence, Subject};

/// No observation counts for longer than this many seconds.
const FORGOTTEN_AFTER: u64 = 20;
/// A page shows nothing that was replaced more than this many seconds ago.
const SHOWN_FOR: usize = 6;
/// A beat is committed, and its job told so, if its master commits for this many seconds.
const CONFIRMED_AFTER: u64 = 3;
/// How far a recorded time may be from the second in which it is first proposed, or committed.
const TIME_ERROR_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
struct TargetTruth {
    /// The nodes that do not reach it, as bits.
    failing: u8,
    /// The last second in which a node began to reach it again.
    healed: Option<u64>,
    /// The last second in which some nodes failed while at least half reached it.
    disputed: Option<u64>,
    /// The last beat that was confirmed to its job, or since when it has been a beat.
    beat: u64,
    /// The second and the term of a beat that is not confirmed yet.
    pending_beat: Option<(u64, u64)>,
}

#[derive(Default)]
pub(super) struct StabilityOracles {
    targets: Vec<TargetTruth>,
    /// The committed records of the last seconds, the latest first.
    committed: VecDeque<Arc<Record>>,
    /// Each committed incident as it was last seen.
    incidents: BTreeMap<u64, Incident>,
    silences: Vec<Silence>,
    /// By check and node, the name under which the uptime history has it.
    histories: BTreeMap<(usize, Option<Name>), Subject>,
    /// The last second in which the master could not commit, or there was none.
    stalled: u64,
    /// By contact and incident: the keys of the first notice, and the last notice.
    told: BTreeMap<(usize, u64), (String, Name, NoticeKind)>,
    arrivals_seen: usize,
    wrong_clock_s: u64,
    unknown_s: u64,
    counted_s: u64,
}

impl StabilityOracles {
    pub(super) fn new(world: &World) -> Self {
        let targets = vec![TargetTruth::default(); world.targets.len()];
        let committed = world.committed.clone();
        Self { targets, committed: [committed].into(), ..Self::default() }
    }

    pub(super) fn note_beat(&mut self, world: &World, index: usize) {
        self.targets[index].pending_beat = Some((world.second, world.term));
    }

    pub(super) fn note_new_job(&mut self, world: &World, index: usize) {
        self.targets[index].beat = world.second;
    }

    pub(super) fn check(&mut self, world: &World) {
        self.follow_truth(world);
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

    fn follow_truth(&mut self, world: &World) {
        let now = world.second;
        let nodes = world.machines.len();
        let master = world.master.as_ref().map(|master| &world.machines[master.node]);
        self.wrong_clock_s += u64::from(master.is_some_and(|it| it.clock_ahead != 0));
        for (truth, target) in self.targets.iter_mut().zip(&world.targets) {
            let failing = (0..nodes).filter(|it| target.is_down || target.hidden_from.contains(it));
            let failing = failing.fold(0, |bits, node| bits | 1 << node);
            if truth.failing & !failing != 0 {
                truth.healed = Some(now);
            }
            truth.failing = failing;
            if failing != 0 && failing.count_ones() as usize * 2 <= nodes {
                truth.disputed = Some(now);
            }
            let is_sound =
                |term| master.is_some() && term == world.term && !world.are_commits_refused;
            truth.pending_beat.take_if(|(_, term)| !is_sound(*term));
            if let Some((second, _)) =
                truth.pending_beat.take_if(|it| now >= it.0 + CONFIRMED_AFTER)
            {
                truth.beat = second;
            }
        }
    }

    fn check_incident(&mut self, world: &World, incident: &Incident) {
        assert!(!incident.is_withdrawn, "a rename ends no incident");
        let before = self.incidents.insert(incident.number, incident.clone());
        if let Some(before) = &before {
            let is_kept = before.since == incident.since
                && before.ended.is_none_or(|ended| incident.ended == Some(ended));
            assert!(is_kept, "a recorded time never changes");
            assert_eq!(before.key("c"), incident.key("c"), "an incident keeps its key");
            let is_kept = before.acknowledged.is_none() || incident.acknowledged.is_some();
            let check = incident.subject.check().and_then(|name| world.config.checks.get(name));
            let has_spread =
                check.is_some_and(|it| it.alerts_if_partly) && before.spread != incident.spread;
            assert!(
                is_kept || has_spread,
                "an acknowledgement stays until a partial outage spreads"
            );
        } else if !follows_flapping(&world.committed, incident) {
            self.check_time(world, incident.since);
        }
        let ended = incident.ended.filter(|_| before.as_ref().is_none_or(|it| it.ended.is_none()));
        ended.into_iter().for_each(|ended| self.check_time(world, ended));
        let Subject::Check(name, _) = &incident.subject else { return };
        let truth = &self.targets[index_of(name)];
        let began = second_of(incident.since);
        if before.is_none() && incident.seen_by.is_empty() && !incident.is_flapping {
            // Its check has become a beat in the second in which its probes failed (M17).
            let was_probed = truth.beat == began && follows_flapping(&world.committed, incident);
            let waited = began + TIME_ERROR_MAX.as_secs() - truth.beat.min(began);
            assert!(
                waited > BEAT_LIMIT || truth.beat > began || was_probed,
                "a beat in time is not late: {incident:?}, beat in second {}",
                truth.beat
            );
        }
        let is_probed = !world.config.checks[&world.check(index_of(name))].nodes.is_empty();
        if ended.is_some() && is_probed && incident.recovered != Some(incident.since) {
            let is_since = |it: Option<u64>| it.is_some_and(|it| it + FORGOTTEN_AFTER >= began);
            let check = &world.config.checks[&world.check(index_of(name))];
            let is_shared = check.mode == CheckMode::Majority;
            let is_outvoted = is_shared && !check.alerts_if_partly && is_since(truth.disputed);
            let may_be_isolated =
                self.targets.iter().filter(|it| is_since(it.disputed)).count() >= 2;
            assert!(
                is_since(truth.healed) || is_outvoted || is_shared && may_be_isolated,
                "an outage ends only if a node reaches its target again, or half of them do: \
                 {incident:?}"
            );
        }
    }

    /// A time that is new in the committed record is that of its commit, unless commits stalled.
    fn check_time(&self, world: &World, time: WallTime) {
        let was_stalled = self.stalled + CONFIRMED_AFTER >= world.second;
        let earliest = true_time(if was_stalled { 0 } else { world.second - 1 });
        let span = earliest.before(TIME_ERROR_MAX)..=true_time(world.second).after(TIME_ERROR_MAX);
        assert!(span.contains(&time), "recorded times are true: {time:?}, {span:?}");
    }

    fn check_names(&mut self, world: &World) {
        let record = &world.committed;
        for (subject, state) in &record.states {
            let Subject::Check(name, node) = subject else { continue };
            let history = record.history_of(subject);
            let first =
                self.histories.entry((index_of(name), node.clone())).or_insert(history.clone());
            assert_eq!(history, *first, "a check keeps its history");
            let is_true = state.beat <= Some(true_time(world.second).after(TIME_ERROR_MAX))
                && state.beat.is_none_or(|beat| beat >= true_time(0));
            assert!(is_true, "the time of a beat is true");
        }
        let index = |silence: &Silence| silence.check.as_deref().map(index_of);
        for old in self.silences.iter().filter(|it| true_time(world.second + 3) < it.until) {
            assert!(record.silences.iter().any(|it| index(it) == index(old)), "a silence lasts");
        }
        self.silences.clone_from(&record.silences);
    }

    fn check_replicas(&mut self, world: &World) {
        let is_among = |record: &Arc<Record>, first: usize, count: usize| {
            self.committed.iter().skip(first).take(count).any(|it| Arc::ptr_eq(it, record))
        };
        for replica in world.machines.iter().filter(|it| !it.is_stopped).map(|it| &it.replica) {
            let is_recent = replica.shown.iter().all(|shown| is_among(shown, 0, SHOWN_FOR + 1));
            assert!(is_recent, "no node shows a record that was replaced long ago");
            self.unknown_s += u64::from(replica.shown.is_none() && world.master.is_some());
            for (age, span) in replica.counted.iter().rev().enumerate() {
                assert!(is_among(&span.record, age, 2), "uptime is counted from the true record");
                self.counted_s += span.seconds.end - span.seconds.start;
            }
        }
    }

    fn check_arrivals(&mut self, world: &World) {
        for message in world.arrivals[self.arrivals_seen..].iter().map(|it| &it.message) {
            for notice in &message.notices {
                let incident = &notice.incident;
                let key = incident.key("c");
                let name = incident.first_name_of(&message.contact);
                let place = (index_of(&message.contact), incident.number);
                match self.told.insert(place, (key.clone(), name.clone(), notice.kind)) {
                    None => assert_eq!(notice.kind, NoticeKind::Down, "the beginning comes first"),
                    Some((first_key, first_name, last)) => {
                        assert_eq!((first_key, &first_name), (key, name), "receivers get one key");
                        assert!(last < notice.kind || message.is_repetition, "nothing comes twice");
                    }
                }
            }
        }
        self.arrivals_seen = world.arrivals.len();
    }

    /// After the cluster has been sound for a while.
    pub(super) fn check_outages_are_open(&self, world: &World) {
        for (name, check) in &world.config.checks {
            let target = &world.targets[index_of(name)];
            for subject in Subject::all_of(name, check) {
                let is_hidden = matches!(&subject, Subject::Check(_, Some(node))
                    if target.hidden_from.contains(&index_of(node)));
                let is_open = world.committed.open_incidents().any(|it| it.subject == subject);
                assert!(is_open || !target.is_down && !is_hidden, "{subject} is an incident");
            }
        }
    }

    /// Whether all is up, and each contact that knows of an outage of a check knows of its end.
    pub(super) fn is_all_over(&self, world: &World) -> bool {
        let record = &world.committed;
        let is_of_check = |number| self.incidents[number].subject.check().is_some();
        record.states.values().all(|state| state.state == CheckState::Up)
            && record.open_incidents().all(|incident| incident.subject.check().is_none())
            && self
                .told
                .iter()
                .all(|((_, number), it)| it.2 == NoticeKind::Up || !is_of_check(number))
    }

    /// Incidents, edits, and the seconds with a wrong clock on the master, shown as unknown beside
    /// a master, and counted as uptime.
    pub(super) fn counts(&self, world: &World) -> [u64; 5] {
        let incidents = self.incidents.len() as u64;
        [incidents, world.revision, self.wrong_clock_s, self.unknown_s, self.counted_s]
    }
}

fn second_of(time: WallTime) -> u64 {
    time.since(true_time(0)).as_secs()
}

/// Whether `incident` is for an outage that began while its check was flapping, and has lasted.
fn follows_flapping(record: &Record, incident: &Incident) -> bool {
    record.incidents.iter().any(|it| {
        (&it.subject, it.is_warning) == (&incident.subject, incident.is_warning)
            && it.is_flapping
            && it.number < incident.number
            && it.ended > Some(incident.since)
    })
}
