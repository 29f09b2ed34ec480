//! A separate simulator for jobs. It runs cron on nodes with skewed clocks, against the real
//! `JobRecord`. A slot is the period in which a job may start once.
//!
//! Election and replication are not simulated in detail. This simulator assumes what the main
//! simulator checks: there is one master at a time, and a committed record is never lost. An
//! uncommitted record may or may not survive the loss of its master.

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
/// The length of the first phase of a run, in which cron fires and faults are injected.
const FAULTY_SECONDS: u64 = 600;
/// The length of the final phase of a run, in which no faults occur. It is long enough for every
/// client to finish: more than the longest job, the clock skew and `WAIT_S` together.
const CALM_SECONDS: u64 = 400;
/// The maximum number of seconds by which a node's clock is ahead.
const SKEW_MAX_S: u64 = 30;
/// How long a client waits for its slot to be started before it gives up, in seconds.
const WAIT_S: u64 = 200;
/// The jobs, as (name, slot length in seconds, whether the job has `--again`). `--again` repeats an
/// interrupted run.
///
/// The job record keeps only the latest slots. The job `often` has such short slots that one can be
/// dropped from the record while a client is still waiting for it.
const JOBS: [(&str, u64, bool); 3] =
    [("often", 5, false), ("plain", 60, false), ("again", 60, true)];

enum Fault {
    /// A machine crashes, and its clients die with it.
    Crash,
    /// A machine is cut off from the network, and its clients keep running.
    Isolation,
    /// One client is killed, and no node goes down.
    KilledClient,
}

/// The faults to choose from. Changing their order changes the run of every seed.
const FAULTS: [Fault; 3] = [Fault::Crash, Fault::Isolation, Fault::KilledClient];

/// One invocation of `quorate run --once`. It waits for its slot (the period in which the job may
/// start once), claims the slot and gets an `id`, and then runs its program until `runs_until`. If
/// the master is lost, `id` and `runs_until` are reset to `None`.
struct Client {
    node: usize,
    claim: Claim,
    /// The second after which the client stops waiting, and records the slot as missed.
    give_up: u64,
    /// The id of the client's run, once the client has claimed the slot on the master.
    id: Option<RunId>,
    /// The second in which the client's program ends, or `None` if it has not started.
    runs_until: Option<u64>,
}

/// The state of one simulated run: the nodes, the replicated job record, and the clients.
struct JobWorld {
    draw: Draw,
    /// The simulated time, in seconds since the run began.
    second: u64,
    /// How many seconds each node's clock is ahead.
    skews: [u64; NODES],
    /// The second until which each node is down or cut off. Its clients receive no updates
    /// meanwhile.
    away_until: [u64; NODES],
    master: Option<usize>,
    term: u64,
    /// The number of claims so far, which makes the run ids unique.
    claims: u64,
    committed: JobRecord,
    /// The new job record that the master is replicating, until it is committed.
    proposed: Option<JobRecord>,
    /// The runs that the current master knows of, each with its result once it has ended.
    local: BTreeMap<RunId, Option<RunEnd>>,
    clients: Vec<Client>,
    /// For each job and slot, the runs whose programs were started.
    starts: BTreeMap<(Name, Slot), Vec<RunId>>,
    /// The latest committed outcome of every run, keyed by (job, slot, run id).
    outcomes: BTreeMap<(Name, Slot, Option<RunId>), JobOutcome>,
    /// The (job, slot) pairs for which a client exited without running its program. At the end of
    /// the run, the job record must show an outcome for each of them.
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

    /// Returns the wall-clock time on `node`. The simulation begins at an arbitrary date in 2027.
    fn clock(&self, node: usize) -> WallTime {
        WallTime((1_800_000_000 + self.second + self.skews[node]) * 1000)
    }

    fn is_up(&self, node: usize) -> bool {
        self.away_until[node] <= self.second
    }

    /// Advances the simulation by one second.
    fn tick(&mut self) {
        self.second += 1;
        if self.second < FAULTY_SECONDS {
            self.inject_fault();
            self.fire_cron();
        }

        // In each second, a pending election or commit completes with a fixed probability. Both
        // therefore take a random number of seconds.
        let candidate = self.draw.index(NODES);
        if self.master.is_none() && self.is_up(candidate) && self.draw.one_in(3) {
            self.master = Some(candidate);
            self.term += 1;
        }
        if !self.draw.one_in(4) {
            self.commit();
        }

        let clients = std::mem::take(&mut self.clients);
        self.clients = clients.into_iter().filter_map(|client| self.advance(client)).collect();
        self.propose();

        let running = self.clients.iter().filter(|client| client.runs_until.is_some());
        let jobs: Vec<&Name> = running.map(|client| &client.claim.job).collect();
        assert_eq!(jobs.len(), BTreeSet::from_iter(&jobs).len(), "a job runs twice at a time");
    }

    /// Injects one of three faults, each with a probability of one per cent.
    fn inject_fault(&mut self) {
        let node = self.draw.index(NODES);
        let Some(fault) = FAULTS.get(self.draw.index(100)) else { return };
        match fault {
            Fault::Crash => {
                self.clients.retain(|client| client.node != node);
                self.take_away(node);
            }
            Fault::Isolation => self.take_away(node),
            Fault::KilledClient => self.kill_a_client(),
        }
    }

    /// Kills a random client, if there is one.
    fn kill_a_client(&mut self) {
        if self.clients.is_empty() {
            return;
        }
        let killed = self.clients.swap_remove(self.draw.index(self.clients.len()));
        if let Some(id) = killed.id {
            self.local.remove(&id);
        }
    }

    /// Makes `node` unreachable for up to two minutes. If it is the master, its lease ends.
    fn take_away(&mut self, node: usize) {
        self.away_until[node] = self.second + self.draw.below(120);
        if self.master != Some(node) {
            return;
        }

        // The master is lost. Half of the time, its pending proposal is committed anyway.
        self.master = None;
        if self.draw.one_in(2) {
            self.commit();
        }
        self.proposed = None;
        self.local.clear();

        // The end of the master's lease stops all running programs. Their clients exit, unless the
        // job has `--again`, which repeats an interrupted run. All remaining clients have to claim
        // their slots again.
        self.clients.retain(|client| client.runs_until.is_none() || client.claim.repeats);
        for client in &mut self.clients {
            client.id = None;
            client.runs_until = None;
        }
    }

    /// Starts a client for each job on each node whose clock shows the beginning of a slot.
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

    /// Commits the proposed record, if there is one, and notes the outcomes that changed in it.
    fn commit(&mut self) {
        let Some(record) = self.proposed.take() else { return };
        for (name, run) in record.changed_since(self.committed.changes) {
            self.outcomes.insert((name.clone(), run.slot, run.id), run.outcome);
        }
        self.committed = record;
    }

    /// Advances `client` by one second. Returns the client, or `None` if it has exited.
    fn advance(&mut self, mut client: Client) -> Option<Client> {
        let job_and_slot = (client.claim.job.clone(), client.claim.slot);

        // A client whose program is running only waits for that program to end.
        if let Some(id) = client.id
            && let Some(end) = client.runs_until
        {
            if self.second < end {
                return Some(client);
            }
            // One program in ten exits with code 1.
            let code = Some(u8::from(self.draw.one_in(10)));
            self.local.insert(id, Some(RunEnd { code, ..RunEnd::default() }));
            return None;
        }

        if !self.is_up(client.node) {
            return Some(client);
        }

        // The program starts once the client's claim is committed.
        if let Some(id) = client.id
            && self.committed.run(id).is_some_and(|run| run.outcome == JobOutcome::Running)
        {
            self.note_start(&client.claim, id);
            // Some programs run for longer than their slot, so that they overlap the next slot.
            let length = client.claim.slot.until.since(client.claim.slot.from).as_secs();
            client.runs_until = Some(self.second + self.draw.below(length * 3 / 2));
            return Some(client);
        }

        match self.committed.state_of(&client.claim, self.clock(client.node)) {
            // Only a client on the master can claim the slot.
            SlotState::Open if self.master == Some(client.node) && client.id.is_none() => {
                self.claims += 1;
                client.id = Some((self.term, self.claims));
                self.local.insert((self.term, self.claims), None);
            }
            // The client has waited too long, so it records the slot as missed and exits. It keeps
            // waiting if it has already claimed the slot (`client.id`), or while the master is
            // replicating another change (`self.proposed`).
            SlotState::Open if self.second > client.give_up && self.master.is_some() => {
                if client.id.is_none() && self.proposed.is_none() {
                    let mut record = self.committed.clone();
                    record.miss(&client.claim, &node_name(client.node), self.clock(client.node));
                    self.proposed = Some(record);
                    self.commit();
                    self.fired.insert(job_and_slot);
                    return None;
                }
            }
            SlotState::Open => {}
            // Another client is running this slot's job. That run may be interrupted and have to be
            // repeated, so this client extends its wait.
            SlotState::Running => client.give_up = self.second + WAIT_S,
            SlotState::Closed => {
                // The slot is closed, so the client exits. Add the slot to `fired`, the slots for
                // which the final check expects an outcome. Skip it if it is older than `floor`,
                // because the job record has already dropped those outcomes.
                let floor = self.committed.jobs[&client.claim.job].floor;
                if client.claim.slot.from >= floor {
                    self.fired.insert(job_and_slot);
                }
                return None;
            }
            state @ (SlotState::Behind(_) | SlotState::NoRoom) => panic!("{state:?}"),
        }
        Some(client)
    }

    /// Records the start of a program. Asserts that this is the first start in its slot, or an
    /// allowed repetition of interrupted runs.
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

    /// Makes the master start replicating a new job record, with the runs that have finished and
    /// the slots that clients have claimed since. Does nothing while an earlier record is being
    /// replicated.
    fn propose(&mut self) {
        if self.proposed.is_some() {
            return;
        }
        let Some(master) = self.master else { return };

        let mut record = self.committed.clone();
        record.settle(&self.local);
        for client in self.clients.iter().filter(|client| client.runs_until.is_none()) {
            if let Some(id) = client.id {
                record.claim(&client.claim, id, &node_name(master), self.clock(master));
            }
        }

        if record != self.committed {
            self.proposed = Some(record);
        }
    }

    /// Asserts that all clients and runs have ended. Also asserts that each slot in `fired` has
    /// either started, or has a recorded outcome that explains why it did not.
    fn assert_accounted_for(&self) {
        assert!(self.clients.is_empty(), "every client exits");
        assert!(
            !self.outcomes.values().any(|outcome| *outcome == JobOutcome::Running),
            "every run ends"
        );

        for (job, slot) in &self.fired {
            let is_explained = self.outcomes.iter().any(|((run_job, run_slot, _), outcome)| {
                run_job == job && run_slot == slot && *outcome != JobOutcome::Succeeded
            });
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

/// Runs both phases with this seed, checks the outcome, and returns the final state.
fn run_seed(seed: u64) -> JobWorld {
    let mut world = JobWorld::new(seed);
    // Run both phases. If clients remain after that, continue until they have exited or a time
    // limit is reached.
    while world.second < FAULTY_SECONDS + CALM_SECONDS
        || !world.clients.is_empty() && world.second < 10 * FAULTY_SECONDS
    {
        world.tick();
    }

    // Let the last results be committed.
    for _ in 0..20 {
        world.tick();
    }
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
fn random_faults_break_an_invariant_when_a_job_rule_is_disabled() {
    // Each rule is paired with a part of the failure message that is expected when the rule is
    // switched off. The last one, "every ", matches both "every client exits" and "every run ends".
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
                // The payload of a panic is either a `String` or a `&str`.
                let text = panic.downcast_ref::<String>().map(String::as_str);
                text.or(panic.downcast_ref::<&str>().copied()).unwrap().contains(invariant)
            })
        };

        let is_noticed = (1..=SEEDS).any(is_broken);
        DISABLED.set(None);
        assert!(is_noticed, "no seed fails without {rule:?}");
    }
}
