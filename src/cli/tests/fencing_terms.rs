//! Fencing tokens after any sequence of disasters and repairs: no term is used twice, and resources
//! accept the rightful master.
//!
//! Elections are simulated: a majority of the states on disk takes the next term.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use quorate_cli::commands::fence;
use quorate_config::settings::cluster;
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_node::setup::init::{InitOptions, prepare};
use quorate_node::setup::recovery;
use quorate_node::setup::used_terms::{highest_under, naming};
use quorate_node::storage::state_dir::StateDir;
use quorate_node::storage::state_file::StateFile;
use quorate_protocol::durable::{Document, Durable};
use quorate_protocol::types::{ClusterId, Position, Rng, Term};
use quorate_system::clock;

use test_common::fixtures::{TestDir, alone, parse_config};
use test_common::loopback::unused_address;

const NAMES: [&str; 3] = ["alpha", "bravo", "charlie"];
/// How many stories are played, and how long each is.
const STORIES: u64 = 12;
const DEEDS: usize = 14;

/// Three machines, a token file that all masters write by, and every backup that was ever made.
struct World {
    machines: Vec<(TestDir, String)>,
    place: TestDir,
    rng: Rng,
    backups: Vec<PathBuf>,
    /// The cluster that people believe in.
    rightful: ClusterId,
    used: BTreeSet<Term>,
    /// What was done, for whoever has to understand a failure.
    story: Vec<String>,
}

impl World {
    fn new(seed: u64) -> Self {
        // Nobody listens there: whoever asks the others finds them silent.
        let machine = |_| (TestDir::new(), unused_address());
        let mut world = Self {
            machines: (0..NAMES.len()).map(machine).collect(),
            place: TestDir::new(),
            rng: Rng::new(seed),
            backups: Vec::new(),
            rightful: ClusterId([0; 16]),
            used: BTreeSet::new(),
            story: Vec::new(),
        };
        let first = InitOptions { cluster: Some("shop".to_owned()), ..world.options(0) };
        let mut text = prepare(&first).unwrap().text;
        (1..NAMES.len()).for_each(|index| text += &prepare(&world.options(index)).unwrap().text);
        let file = world.place.path("cluster.yaml");
        fs::write(&file, text).unwrap();
        for index in 0..NAMES.len() {
            prepare(&InitOptions { from: Some(file.clone()), ..world.options(index) }).unwrap();
        }
        world.rightful = world.state(0).unwrap().identity.cluster;
        world
    }

    fn options(&self, index: usize) -> InitOptions {
        let (test_dir, address) = &self.machines[index];
        InitOptions {
            paths: test_dir.paths(),
            name: Some(NAMES[index].to_owned()),
            advertise: Some(address.clone()),
            cluster: None,
            from: None,
        }
    }

    fn state(&self, index: usize) -> Option<Durable> {
        self.marked(index).map(|(state, _)| state)
    }

    fn marked(&self, index: usize) -> Option<(Durable, StateMetadata)> {
        let directory = StateDir::open(&self.machines[index].0.state_path()).ok()?;
        StateFile::read_marked(&directory, parse_config).ok()
    }

    fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.rng.bits() % count as u64).unwrap()
    }

    /// The machines that vote in `cluster`, if they are a majority, and its newest document.
    fn voters_of(&self, cluster: ClusterId) -> Option<(Vec<usize>, Document)> {
        let states = (0..NAMES.len()).filter_map(|index| Some((index, self.state(index)?)));
        let mut of_it: Vec<_> =
            states.filter(|(_, state)| state.identity.cluster == cluster).collect();
        let newest = of_it.iter().map(|(_, state)| &state.accepted).max_by_key(|one| one.position);
        let newest = newest?.clone();
        let members = newest.config.members.clone();
        let votes =
            |state: &Durable| members.voter(&state.identity.node, state.identity.storage).is_some();
        of_it.retain(|(_, state)| votes(state));
        let voters: Vec<usize> = of_it.into_iter().map(|(index, _)| index).collect();
        (voters.len() >= members.majority()).then_some((voters, newest))
    }

    /// Writes the next record of these machines.
    fn write(&self, machines: &[usize], document: &Document, term: Term) {
        for index in machines {
            let directory = StateDir::open(&self.machines[*index].0.state_path()).unwrap();
            let mut store = StateFile::load(directory, parse_config).unwrap();
            let last = store.last().clone();
            let vote = if term > last.term { None } else { last.vote };
            let [accepted, committed] = [document, document].map(Document::clone);
            let sequence = last.sequence + 1;
            store.write(Durable { sequence, term, vote, accepted, committed, ..last }).unwrap();
        }
    }

    /// One more master of `cluster`, if it has a majority; gives its term.
    fn elect(&mut self, cluster: ClusterId) -> Option<Term> {
        let (voters, newest) = self.voters_of(cluster)?;
        let highest =
            voters.iter().map(|index| self.state(*index).unwrap().highest_term()).max()?;
        let term = highest.next().unwrap();
        assert!(self.used.insert(term), "term {term} is used twice: {:#?}", self.story);
        let version = newest.position.version + 1;
        self.write(&voters, &newest.restamped(Position { term, version }), term);
        self.story.push(format!("{cluster} elects in term {term}"));
        Some(term)
    }

    /// Another content of the rightful document.
    fn edit(&self, body: &str) {
        let (voters, newest) = self.voters_of(self.rightful).unwrap();
        let Position { term, version } = newest.position;
        let position = Position { term, version: version + 1 };
        let document = cluster::document(body, "edit", position, newest.revision + 1).unwrap();
        let terms = voters.iter().map(|index| self.state(*index).unwrap().term);
        self.write(&voters, &document, terms.max().unwrap());
    }

    fn passes(&self, term: Term) -> bool {
        let file = self.place.path("token");
        fence::check(&file, Some(term), None, Duration::from_secs(60)).is_ok()
    }

    /// The rightful cluster gets a master, whose token has to be good.
    fn goes_on(&mut self) {
        let Some(term) = self.elect(self.rightful) else { return };
        assert!(self.passes(term), "term {term} is refused: {:#?}", self.story);
    }

    fn back_up(&mut self) {
        let index = self.pick(NAMES.len());
        if self.state(index).is_some() {
            let file = self.place.path(&format!("backup-{}", self.backups.len()));
            recovery::backup(&self.machines[index].0.paths(), &file).unwrap();
            self.backups.push(file);
            self.story.push(format!("backup of {}", NAMES[index]));
        }
    }

    /// A new generation on one machine, from its own state or, where that is lost, from a backup.
    fn recover(&mut self, index: usize, from_backup: bool) -> Option<ClusterId> {
        let paths = self.machines[index].0.paths();
        let mut files = Vec::new();
        if from_backup {
            let count = self.backups.len();
            if count == 0 {
                return None;
            }
            let backup = self.pick(count);
            files.push(self.backups[backup].clone());
            // The disk is lost, and the machine has a new one.
            fs::remove_dir_all(self.machines[index].0.state_path()).unwrap();
        } else if self.state(index).is_none() {
            return None;
        }
        // No cluster elects a thousand masters a second, but this test does.
        let highest = self.used.last().map_or(0, |term| term.0);
        while clock::read().wall_ns / 1_000_000 <= highest {}
        recovery::begin_generation(&paths, &files).unwrap();
        self.story.push(format!("recovery on {} from {files:?}", NAMES[index]));
        Some(self.state(index).unwrap().identity.cluster)
    }

    /// A machine without a place in the rightful cluster gets one, as disaster.md says.
    fn returns(&mut self, index: usize) {
        let Some((voters, newest)) = self.voters_of(self.rightful) else { return };
        if voters.contains(&index) {
            return;
        }
        let line = recovery::renew(&self.options(index)).unwrap().text;
        let name = format!("{{id: \"{}\"", NAMES[index]);
        let others: Vec<&str> = newest.body.lines().filter(|line| !line.contains(&name)).collect();
        self.edit(&format!("{}\n{line}", others.join("\n")));
        let file = self.place.path("present");
        recovery::backup(&self.machines[voters[0]].0.paths(), &file).unwrap();
        recovery::restore(&self.machines[index].0.paths(), &file).unwrap();
        self.story.push(format!("{} returns", NAMES[index]));
        // What its daemon does as soon as it follows the master.
        if let Some(used) = self.marked(index).unwrap().1.used_term {
            let (_, newest) = self.voters_of(self.rightful).unwrap();
            if newest.position.term <= used && newest.config.term < used {
                self.edit(&naming(&newest.body, used).unwrap());
                self.story.push(format!("{} names term {used}", NAMES[index]));
            }
        }
    }

    fn does_something(&mut self) {
        let index = self.pick(NAMES.len());
        match self.pick(6) {
            0 | 1 => self.goes_on(),
            2 => self.back_up(),
            3 => {
                // The others are given up with their states.
                let from_backup = self.pick(2) == 0;
                if let Some(cluster) = self.recover(index, from_backup) {
                    self.rightful = cluster;
                    self.goes_on();
                }
            }
            4 => {
                // By mistake: the others go on, and a master elsewhere has written meanwhile.
                let rest = self.voters_of(self.rightful);
                let is_mistake = rest.is_some_and(|(voters, newest)| {
                    let others = voters.iter().filter(|voter| **voter != index).count();
                    others >= newest.config.members.majority()
                });
                if is_mistake && let Some(wrong) = self.recover(index, false) {
                    for _ in 0..=self.pick(3) {
                        let term = self.elect(wrong).unwrap();
                        self.passes(term);
                    }
                    self.returns(index);
                    self.goes_on();
                }
            }
            _ => {
                self.returns(index);
                self.goes_on();
            }
        }
    }
}

/// Promises: P2
/// R65
#[test]
fn no_term_is_used_twice_and_the_rightful_master_may_write_whatever_was_recovered() {
    let mut recoveries = 0;
    for seed in 1..=STORIES {
        let mut world = World::new(seed);
        (0..DEEDS).for_each(|_| world.does_something());
        recoveries += world.story.iter().filter(|deed| deed.starts_with("recovery")).count();
    }
    assert!(recoveries > 15, "only {recoveries} recoveries");
}

#[test]
fn terms_of_other_clusters_that_a_machine_was_in_do_not_count() {
    let state = |cluster: u8, term: u64| {
        let mut state = alone();
        state.identity.cluster = ClusterId([cluster; 16]);
        state.term = Term(term);
        (state, StateMetadata::default())
    };
    // Each recovery changes the cluster's id.
    let states = [state(1, 5), state(2, 900)];
    let highest = |name, states| highest_under(name, ClusterId([1; 16]), states);
    assert_eq!(highest("shop", &states), Some(Term(900)));
    assert_eq!(highest("shed", &states), None);
    // The master that this machine followed may lead still.
    assert_eq!(highest("shop", &states[..1]), Some(Term(4)));
}
