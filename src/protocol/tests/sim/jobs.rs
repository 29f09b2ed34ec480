//! The simulator of jobs: cron on nodes with skewed clocks, around the real record. Election and
//! register are reduced to what the other simulator shows of them: one master at a time, a
//! committed record that is never lost, and a proposal that may or may not survive its master.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::time::Duration;

use super::random::Draw;
use crate::jobs::{ATTEMPTS_MAX, Claim, JobOutcome, JobRecord, RunEnd, RunId, Slot, SlotState};
use crate::mastership::job_mutant::{DISABLED, JobRule};
use crate::text::Name;
use crate::time::WallTime;

const SEEDS: u64 = 60;
const NODES: usize = 3;
const FAULTY_SECONDS: u64 = 600;
/// Longer than any run, skew and wait together.
const CALM_SECONDS: u64 = 400;
const SKEW_MAX_S: u64 = 30;
const WAIT_S: u64 = 200;
/// Each job with the length of its slots and whether it has `--again`. The first has more slots
/// within a wait than the record keeps.
const JOBS: [(&str, u64, bool); 3] =
    [("often", 5, false), ("plain", 60, false), ("again", 60, true)];

/// One `quorate run --once`.
struct Client {
    node: usize,
    claim: Claim,
    give_up: u64,
    id: Option<RunId>,
    /// When its program ends, once that has started.
    runs_until: Option<u64>,
}

struct JobWorld {
    draw: Draw,
    second: u64,
    skews: [u64; NODES],
    /// Until when each node is down or cut off. Its clients learn nothing meanwhile.
    away_until: [u64; NODES],
    master: Option<usize>,
    term: u64,
    claims: u64,
    committed: JobRecord,
    proposed: Option<JobRecord>,
    /// The master's table of its runs.
    local: BTreeMap<RunId, Option<RunEnd>>,
    clients: Vec<Client>,
    /// The runs whose programs were started.
    starts: BTreeMap<(Name, Slot), Vec<RunId>>,
    /// The last outcome of every run that was ever committed.
    outcomes: BTreeMap<(Name, Slot, Option<RunId>), JobOutcome>,
    fired: BTreeSet<(Name, Slot)>,
}

impl JobWorld {
    fn new(seed: u64) -> Self {
        let mut draw = Draw::new(seed);
        let skews = [(); NODES].map(|()| draw.below(SKEW_MAX_S + 1));
        Self {
            draw,
            second: 0,
            skews,
            away_until: [0; NODES],
            master: None,
            term: 0,
            claims: 0,
            committed: JobRecord::default(),
            proposed: None,
            local: BTreeMap::new(),
            clients: Vec::new(),
            starts: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            fired: BTreeSet::new(),
        }
    }

    fn clock(&self, node: usize) -> WallTime {
        WallTime((1_800_000_000 + self.second + self.skews[node]) * 1000)
    }

    fn is_up(&self, node: usize) -> bool {
        self.away_until[node] <= self.second
    }

    fn tick(&mut self) {
        self.second += 1;
        if self.second < FAULTY_SECONDS {
            self.inject_fault();
            self.fire_cron();
        }
        let candidate = self.draw.index(NODES);
        if self.master.is_none() && self.is_up(candidate) && self.draw.one_in(3) {
            (self.master, self.term) = (Some(candidate), self.term + 1);
        }
        if !self.draw.one_in(4) {
            self.commit();
        }
        let clients = std::mem::take(&mut self.clients);
        self.clients = clients.into_iter().filter_map(|client| self.advance(client)).collect();
        self.propose();
        let running = self.clients.iter().filter(|it| it.runs_until.is_some());
        let jobs: Vec<&Name> = running.map(|it| &it.claim.job).collect();
        assert_eq!(jobs.len(), BTreeSet::from_iter(&jobs).len(), "a job runs twice at a time");
    }

    fn inject_fault(&mut self) {
        let node = self.draw.index(NODES);
        match self.draw.below(100) {
            // The machine is lost.
            0 => self.clients.retain(|client| client.node != node),
            // It is cut off.
            1 => {}
            2 if !self.clients.is_empty() => {
                let killed = self.clients.swap_remove(self.draw.index(self.clients.len()));
                return killed.id.into_iter().for_each(|id| _ = self.local.remove(&id));
            }
            _ => return,
        }
        self.away_until[node] = self.second + self.draw.below(120);
        if self.master.take_if(|master| *master == node).is_some() {
            if self.draw.one_in(2) {
                self.commit();
            }
            self.proposed = None;
            self.local.clear();
            // The lease ends, and with it all programs.
            self.clients.retain(|client| client.runs_until.is_none() || client.claim.repeats);
            self.clients.iter_mut().for_each(|it| (it.id, it.runs_until) = (None, None));
        }
    }

    fn fire_cron(&mut self) {
        for node in 0..NODES {
            for (job, per_s, repeats) in JOBS {
                let slot = Slot::containing(self.clock(node), Duration::from_secs(per_s));
                if slot.from == self.clock(node) {
                    let claim = Claim { job: job.into(), slot, repeats, first_pass: None };
                    let give_up = self.second + WAIT_S;
                    self.clients.push(Client { node, claim, give_up, id: None, runs_until: None });
                }
            }
        }
    }

    fn commit(&mut self) {
        let Some(record) = self.proposed.take() else { return };
        for (name, run) in record.changed_since(self.committed.changes) {
            self.outcomes.insert((name.clone(), run.slot, run.id), run.outcome);
        }
        self.committed = record;
    }

    /// Returns the client unless it exits.
    fn advance(&mut self, mut client: Client) -> Option<Client> {
        let key = (client.claim.job.clone(), client.claim.slot);
        if let Some((id, end)) = client.id.zip(client.runs_until) {
            if self.second < end {
                return Some(client);
            }
            let code = Some(u8::from(self.draw.one_in(10)));
            self.local.insert(id, Some(RunEnd { code, ..RunEnd::default() }));
            return None;
        }
        if !self.is_up(client.node) {
            return Some(client);
        }
        let own = client.id.and_then(|id| Some((id, self.committed.run(id)?.outcome)));
        if let Some((id, JobOutcome::Running)) = own {
            self.note_start(&client.claim, id);
            let length = client.claim.slot.until.since(client.claim.slot.from).as_secs();
            client.runs_until = Some(self.second + self.draw.below(length * 3 / 2));
            return Some(client);
        }
        match self.committed.state_of(&client.claim, self.clock(client.node)) {
            SlotState::Open if self.master == Some(client.node) && client.id.is_none() => {
                self.claims += 1;
                client.id = Some((self.term, self.claims));
                self.local.insert((self.term, self.claims), None);
            }
            SlotState::Open if self.second > client.give_up && self.master.is_some() => {
                if client.id.is_none() && self.proposed.is_none() {
                    let mut record = self.committed.clone();
                    record.miss(&client.claim, &node_name(client.node), self.clock(client.node));
                    self.proposed = Some(record);
                    self.commit();
                    self.fired.insert(key);
                    return None;
                }
            }
            SlotState::Open => {}
            SlotState::Running => client.give_up = self.second + WAIT_S,
            SlotState::Closed => {
                let floor = self.committed.jobs[&key.0].floor;
                self.fired.extend((key.1.from >= floor).then_some(key));
                return None;
            }
            state @ (SlotState::Behind(_) | SlotState::NoRoom) => panic!("{state:?}"),
        }
        Some(client)
    }

    fn note_start(&mut self, claim: &Claim, id: RunId) {
        let earlier = self.starts.entry((claim.job.clone(), claim.slot)).or_default();
        let was_interrupted = |id: &RunId| {
            self.outcomes[&(claim.job.clone(), claim.slot, Some(*id))] == JobOutcome::Interrupted
        };
        let may_repeat = claim.repeats && earlier.len() < usize::from(ATTEMPTS_MAX);
        assert!(
            earlier.is_empty() || may_repeat && earlier.iter().all(was_interrupted),
            "a slot starts at most once: {claim:?}"
        );
        earlier.push(id);
    }

    fn propose(&mut self) {
        let Some(master) = self.master.filter(|_| self.proposed.is_none()) else { return };
        let mut record = self.committed.clone();
        record.settle(&self.local);
        for client in self.clients.iter().filter(|client| client.runs_until.is_none()) {
            if let Some(id) = client.id {
                record.claim(&client.claim, id, &node_name(master), self.clock(master));
            }
        }
        self.proposed = Some(record).filter(|record| *record != self.committed);
    }

    /// Every slot for which a client waited to the end has started, or the record has shown why not.
    fn assert_accounted_for(&self) {
        assert!(self.clients.is_empty(), "every client exits");
        assert!(!self.outcomes.values().any(|it| *it == JobOutcome::Running), "every run ends");
        for (job, slot) in &self.fired {
            let mut outcomes = self.outcomes.iter().filter(|(it, _)| it.0 == *job && it.1 == *slot);
            let is_explained = outcomes.any(|(_, it)| *it != JobOutcome::Succeeded);
            assert!(
                self.starts.contains_key(&(job.clone(), *slot)) || is_explained,
                "{job} {slot:?}"
            );
        }
    }
}

fn node_name(node: usize) -> Name {
    format!("n{node}").into()
}

fn run_seed(seed: u64) -> JobWorld {
    let mut world = JobWorld::new(seed);
    while world.second < FAULTY_SECONDS + CALM_SECONDS
        || !world.clients.is_empty() && world.second < 10 * FAULTY_SECONDS
    {
        world.tick();
    }
    (0..20).for_each(|_| world.tick());
    world.assert_accounted_for();
    world
}

/// R125, R126, R127, R128, R129
#[test]
fn a_slot_starts_at_most_once_and_the_record_explains_each_that_does_not() {
    let mut seen = BTreeSet::new();
    let mut repeated = 0;
    for seed in 1..=SEEDS {
        let world = catch_unwind(|| run_seed(seed)).unwrap_or_else(|_| panic!("seed {seed}"));
        seen.extend(world.outcomes.values().map(|outcome| outcome.word()));
        repeated += world.starts.values().filter(|starts| starts.len() > 1).count();
    }
    assert_eq!(Vec::from_iter(seen), ["failed", "interrupted", "missed", "skipped", "succeeded"]);
    assert!(repeated > 0, "`--again` repeats a run");
}

#[test]
fn random_faults_alone_show_that_the_rules_of_jobs_are_needed() {
    let rules = [
        (JobRule::SlotOnce, "a slot starts at most once"),
        (JobRule::SlotFloor, "a slot starts at most once"),
        (JobRule::OneRunAtATime, "a job runs twice at a time"),
        (JobRule::InterruptedRuns, "every "),
    ];
    for (rule, invariant) in rules {
        DISABLED.set(Some(rule));
        let is_broken = |seed| {
            catch_unwind(|| drop(run_seed(seed))).is_err_and(|panic| {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                text.or(panic.downcast_ref::<&str>().copied()).unwrap().contains(invariant)
            })
        };
        let is_noticed = (1..=SEEDS).any(is_broken);
        DISABLED.set(None);
        assert!(is_noticed, "no seed fails without {rule:?}");
    }
}
