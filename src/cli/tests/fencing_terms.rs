//! Randomized tests of fencing tokens across backups and disaster recoveries. A fencing token is
//! the master's election term. No term may be used twice, and `fence-check` must always accept the
//! master of the legitimate cluster.
//!
//! No daemon runs in these tests. An election is simulated by writing the next term to the state
//! files of a majority of the voters.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use quorate_cli::commands::fence;
use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::{Document, Durable};
use quorate_protocol::types::{ClusterId, Position, Rng, Term};
use quorate_settings::cluster;
use quorate_setup::init::{InitOptions, prepare};
use quorate_setup::recovery;
use quorate_setup::used_terms::{highest_under, naming};
use quorate_storage::state_file::StateFile;
use quorate_system::clock;
use quorate_wire::state_metadata::StateMetadata;

use test_common::fixtures::{TestDir, alone, parse_config};
use test_common::loopback::unused_address;

const NAMES: [&str; 3] = ["alpha", "bravo", "charlie"];
/// The number of random scenarios, each with its own seed.
const SCENARIOS: u64 = 12;
/// The number of random steps in each scenario.
const STEPS: usize = 14;

/// A simulated machine.
struct Machine {
    dir: TestDir,
    address: String,
}

/// The simulated environment: three machines, a token file that all masters share, and every backup
/// made so far.
struct Deployment {
    /// The machines, in the order of `NAMES`.
    machines: Vec<Machine>,
    /// The directory for the token file and the backups.
    shared_dir: TestDir,
    rng: Rng,
    backups: Vec<PathBuf>,
    /// The id of the cluster that the operators consider legitimate. A forced recovery creates a
    /// cluster with a new id.
    legitimate: ClusterId,
    /// Every term in which a master has been elected, in any cluster.
    used_terms: BTreeSet<Term>,
    /// A log of the steps so far, which is printed when an assertion fails.
    log: Vec<String>,
}

impl Deployment {
    fn new(seed: u64) -> Self {
        // Nothing listens on these addresses, so a command that contacts the other nodes finds them
        // unreachable.
        let machine = |_| Machine { dir: TestDir::new(), address: unused_address() };
        let mut deployment = Self {
            machines: (0..NAMES.len()).map(machine).collect(),
            shared_dir: TestDir::new(),
            rng: Rng::new(seed),
            backups: Vec::new(),
            legitimate: ClusterId([0; 16]),
            used_terms: BTreeSet::new(),
            log: Vec::new(),
        };

        // Build cluster.yaml from the `init` output of all machines, then initialize each machine
        // from it.
        let first = InitOptions { cluster: Some("shop".to_owned()), ..deployment.options(0) };
        let mut text = prepare(&first).unwrap().text;
        for index in 1..NAMES.len() {
            text += &prepare(&deployment.options(index)).unwrap().text;
        }
        let file = deployment.shared_dir.path("cluster.yaml");
        fs::write(&file, text).unwrap();

        for index in 0..NAMES.len() {
            prepare(&InitOptions { from: Some(file.clone()), ..deployment.options(index) })
                .unwrap();
        }

        deployment.legitimate = deployment.state(0).unwrap().identity.cluster;
        deployment
    }

    fn options(&self, index: usize) -> InitOptions {
        let Machine { dir, address } = &self.machines[index];
        InitOptions {
            paths: dir.paths(),
            name: Some(NAMES[index].to_owned()),
            advertise: Some(address.clone()),
            cluster: None,
            from: None,
        }
    }

    /// Returns the state that machine `index` has on disk, or `None` if it has none.
    fn state(&self, index: usize) -> Option<Durable> {
        self.state_with_metadata(index).map(|(state, _)| state)
    }

    fn state_with_metadata(&self, index: usize) -> Option<(Durable, StateMetadata)> {
        let directory = StateDir::open(&self.machines[index].dir.state_path()).ok()?;
        StateFile::read_marked(&directory, parse_config).ok()
    }

    /// Returns a random number below `count`.
    fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.rng.bits() % count as u64).unwrap()
    }

    /// Returns the indices of the machines that can vote in `cluster`, and the cluster's newest
    /// configuration. Returns `None` if these machines are not a majority.
    fn voters_of(&self, cluster: ClusterId) -> Option<(Vec<usize>, Document)> {
        let states = (0..NAMES.len()).filter_map(|index| Some((index, self.state(index)?)));
        let mut in_cluster: Vec<_> =
            states.filter(|(_, state)| state.identity.cluster == cluster).collect();
        let newest =
            in_cluster.iter().map(|(_, state)| &state.accepted).max_by_key(|one| one.position);
        let newest = newest?.clone();

        let members = newest.config.members.clone();
        let votes =
            |state: &Durable| members.voter(&state.identity.node, state.identity.storage).is_some();
        in_cluster.retain(|(_, state)| votes(state));
        let voters: Vec<usize> = in_cluster.into_iter().map(|(index, _)| index).collect();

        (voters.len() >= members.majority()).then_some((voters, newest))
    }

    /// Stores `term` and `document` in the state file of each of the `machines`.
    fn write(&self, machines: &[usize], document: &Document, term: Term) {
        for index in machines {
            let directory = StateDir::open(&self.machines[*index].dir.state_path()).unwrap();
            let mut store = StateFile::load(directory, parse_config).unwrap();
            let last = store.last().clone();

            // Discard the stored vote if the term advances, because a vote is valid only in the
            // term in which it was cast.
            let vote = if term > last.term { None } else { last.vote };
            let accepted = document.clone();
            let committed = document.clone();
            let sequence = last.sequence + 1;
            store.write(Durable { sequence, term, vote, accepted, committed, ..last }).unwrap();
        }
    }

    /// Simulates an election in `cluster`, and returns the new term. Returns `None` if the cluster
    /// has no majority.
    fn elect(&mut self, cluster: ClusterId) -> Option<Term> {
        let (voters, newest) = self.voters_of(cluster)?;
        let highest =
            voters.iter().map(|index| self.state(*index).unwrap().highest_term()).max()?;
        let term = highest.next().unwrap();
        assert!(self.used_terms.insert(term), "term {term} is used twice: {:#?}", self.log);

        let version = newest.position.version + 1;
        self.write(&voters, &newest.restamped(Position { term, version }), term);
        self.log.push(format!("{cluster} elects in term {term}"));
        Some(term)
    }

    /// Commits `body` as the next revision of the legitimate cluster's configuration.
    fn edit(&self, body: &str) {
        let (voters, newest) = self.voters_of(self.legitimate).unwrap();
        let Position { term, version } = newest.position;
        let position = Position { term, version: version + 1 };
        let document = cluster::document(body, "edit", position, newest.revision + 1).unwrap();
        let terms = voters.iter().map(|index| self.state(*index).unwrap().term);
        self.write(&voters, &document, terms.max().unwrap());
    }

    /// Runs `fence-check` for `term`, and returns whether it passes. A successful check records the
    /// term in the token file.
    fn passes_fence_check(&self, term: Term) -> bool {
        let file = self.shared_dir.path("token");
        fence::check(&file, Some(term), None, Duration::from_mins(1)).is_ok()
    }

    /// Elects a master in the legitimate cluster, and asserts that `fence-check` accepts its term.
    fn elect_and_check(&mut self) {
        let Some(term) = self.elect(self.legitimate) else { return };
        assert!(self.passes_fence_check(term), "term {term} is refused: {:#?}", self.log);
    }

    /// Backs up the state of a random machine.
    fn back_up(&mut self) {
        let index = self.pick(NAMES.len());
        if self.state(index).is_some() {
            let file = self.shared_dir.path(&format!("backup-{}", self.backups.len()));
            recovery::backup(&self.machines[index].dir.paths(), &file).unwrap();
            self.backups.push(file);
            self.log.push(format!("backup of {}", NAMES[index]));
        }
    }

    /// Forces a recovery on machine `index`, and returns the id of the new cluster. With
    /// `from_backup`, the machine loses its state first and recovers from a random backup. Returns
    /// `None` if there is nothing to recover from.
    fn recover(&mut self, index: usize, from_backup: bool) -> Option<ClusterId> {
        let paths = self.machines[index].dir.paths();
        let mut files = Vec::new();
        if from_backup {
            let count = self.backups.len();
            if count == 0 {
                return None;
            }

            let backup = self.pick(count);
            files.push(self.backups[backup].clone());
            // Simulate the replacement of a failed disk.
            fs::remove_dir_all(self.machines[index].dir.state_path()).unwrap();
        } else if self.state(index).is_none() {
            return None;
        }

        // A recovery uses the wall-clock time in milliseconds as its term, which must exceed all
        // earlier terms. But each election adds 1 to the term, and this test holds elections so
        // quickly that the term can run ahead of the clock. Wait until the clock has caught up.
        let highest = self.used_terms.last().map_or(0, |term| term.0);
        while clock::read().wall_ns / 1_000_000 <= highest {}

        recovery::begin_generation(&paths, &files).unwrap();
        self.log.push(format!("recovery on {} from {files:?}", NAMES[index]));
        Some(self.state(index).unwrap().identity.cluster)
    }

    /// Brings machine `index` back into the legitimate cluster, following the procedure in
    /// disaster.md. Does nothing if the machine already votes there.
    fn rejoin(&mut self, index: usize) {
        let Some((voters, newest)) = self.voters_of(self.legitimate) else { return };
        if voters.contains(&index) {
            return;
        }

        // Give the machine a new identity, and replace its entry in cluster.yaml.
        let line = recovery::renew(&self.options(index)).unwrap().text;
        let name = format!("{{id: \"{}\"", NAMES[index]);
        let others: Vec<&str> = newest.body.lines().filter(|line| !line.contains(&name)).collect();
        self.edit(&format!("{}\n{line}", others.join("\n")));

        // Copy the cluster's current state to the machine.
        let file = self.shared_dir.path("present");
        recovery::backup(&self.machines[voters[0]].dir.paths(), &file).unwrap();
        recovery::restore(&self.machines[index].dir.paths(), &file).unwrap();
        self.log.push(format!("{} returns", NAMES[index]));

        // The machine's previous cluster may have reached a higher term than the cluster that it
        // has just rejoined. In that case, do what the daemon would do: write that term into
        // cluster.yaml, so that the next election uses a higher one.
        let (_, metadata) = self.state_with_metadata(index).unwrap();
        if let Some(used) = metadata.used_term {
            let (_, newest) = self.voters_of(self.legitimate).unwrap();
            let is_surpassed = newest.position.term > used;
            let is_recorded = newest.config.term >= used;
            if !is_surpassed && !is_recorded {
                self.edit(&naming(&newest.body, used).unwrap());
                self.log.push(format!("{} names term {used}", NAMES[index]));
            }
        }
    }

    /// Performs one random step: an election, a backup, a recovery, a mistaken recovery or a
    /// rejoin.
    fn random_step(&mut self) {
        let index = self.pick(NAMES.len());

        match self.pick(6) {
            0 | 1 => self.elect_and_check(),
            2 => self.back_up(),
            3 => self.recover_deliberately(index),
            4 => self.recover_by_mistake(index),
            _ => {
                self.rejoin(index);
                self.elect_and_check();
            }
        }
    }

    /// Forces a recovery on machine `index`, and makes the new cluster the legitimate one. The
    /// other machines and their states are abandoned.
    fn recover_deliberately(&mut self, index: usize) {
        let from_backup = self.pick(2) == 0;
        if let Some(cluster) = self.recover(index, from_backup) {
            self.legitimate = cluster;
            self.elect_and_check();
        }
    }

    /// Simulates a needless forced recovery on machine `index`, while the other machines still have
    /// a majority. Does nothing if they have none.
    ///
    /// The recovery creates a second cluster, which holds a few elections and records their terms
    /// in the shared token file. Afterwards the machine rejoins the original cluster.
    fn recover_by_mistake(&mut self, index: usize) {
        let Some((voters, newest)) = self.voters_of(self.legitimate) else { return };
        let others = voters.iter().filter(|voter| **voter != index).count();
        if others < newest.config.members.majority() {
            return;
        }
        let Some(mistaken_cluster) = self.recover(index, false) else { return };

        for _ in 0..=self.pick(3) {
            let term = self.elect(mistaken_cluster).unwrap();
            // It does not matter whether the check passes. It is run only because it records the
            // term in the token file.
            self.passes_fence_check(term);
        }

        self.rejoin(index);
        self.elect_and_check();
    }
}

/// Promises: P2
/// R65
#[test]
fn after_any_recoveries_no_term_is_reused_and_the_legitimate_master_is_accepted() {
    let mut recoveries = 0;
    for seed in 1..=SCENARIOS {
        let mut deployment = Deployment::new(seed);
        for _ in 0..STEPS {
            deployment.random_step();
        }
        recoveries += deployment.log.iter().filter(|entry| entry.starts_with("recovery")).count();
    }

    // Make sure that the random steps have exercised enough recoveries.
    assert!(recoveries > 15, "only {recoveries} recoveries");
}

#[test]
fn used_terms_count_only_if_they_come_from_a_cluster_with_the_same_name() {
    let state = |cluster: u8, term: u64| {
        let mut state = alone();
        state.identity.cluster = ClusterId([cluster; 16]);
        state.term = Term(term);
        (state, StateMetadata::default())
    };

    // The two states have different cluster ids but the same cluster name, "shop", as happens after
    // a recovery.
    let states = [state(1, 5), state(2, 900)];
    let highest = |name, states| highest_under(name, ClusterId([1; 16]), states);
    assert_eq!(highest("shop", &states), Some(Term(900)));
    assert_eq!(highest("shed", &states), None);

    // `highest` returns the term that a master must exceed. Here the only state belongs to the
    // queried cluster and has term 5. The master that was elected in term 5 must still be accepted,
    // so the result is 4.
    assert_eq!(highest("shop", &states[..1]), Some(Term(4)));
}
