//! Simulates an operator who runs `recover --generation`, sometimes while the other machines are
//! alive and merely unreachable.
//!
//! The first state of the new generation is computed by the protocol's own code.

use core::time::Duration;

use crate::durable::{Document, Durable, Identity};
use crate::membership::{Member, MemberRole};
use crate::recovery::{self, Survivor};
use crate::tests::sim::configs::{self, Seat, Settings};
use crate::tests::sim::counters::Count;
use crate::tests::sim::faults::Kind;
use crate::tests::sim::lineage::generation_at;
use crate::tests::sim::machine::SleepState;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::world::World;
use crate::types::{Position, StorageId};

/// The wall-clock time at the start of a run, in milliseconds since the Unix epoch.
const STARTED_AT_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;

impl World {
    /// Runs `recover` on `node`, with its own state and a random choice of backups. Half of the
    /// time the node is isolated first, so that the other machines only appear to be dead.
    pub(super) fn recover(&mut self, node: usize) {
        if self.draw.one_in(2) {
            let links = self.links_of(Kind::Isolation, node);
            // Sometimes extend the isolation, so that the recovered cluster has time to elect a
            // master before the other machines become reachable again.
            let election_time = Duration::from_secs(4) + self.promise() * 4;
            let lasts =
                self.draw_fault_duration() + self.draw.pick(&[Duration::ZERO, election_time]);
            self.cut_for(links, lasts);
        }

        self.crash(node);
        let mut states: Vec<Durable> = Vec::new();
        if !self.machines[node].is_away {
            states.push(self.machines[node].disk.record().clone());
        }
        let backups = self.operators.as_ref().map_or(&[][..], |operators| &operators.backups);
        for backup in backups {
            if self.draw.one_in(2) {
                states.push(backup.clone());
            }
        }

        self.recover_from(node, &states);
    }

    /// Runs `recover` on the machine's own state, and starts the daemon. The recovery counts as
    /// complete at once, as if the operator had removed the `forced` key from cluster.yaml.
    pub(crate) fn recover_completely(&mut self, node: usize) {
        self.recover_from(node, &[self.machines[node].disk.record().clone()]);
        let generation = self.generation(node);
        // `complete_from` is the first configuration revision in which the recovery counts as
        // complete. With 0, it is complete from the start.
        self.operator_state_mut().origins[generation.index()].complete_from = Some(0);
        self.start(node);
    }

    /// Creates a new generation on `node` from the surviving `states`, unless `recover` would
    /// refuse.
    pub(super) fn recover_from(&mut self, node: usize, states: &[Durable]) {
        // The recovery continues from the state with the highest `Survivor::rank`. In a tie, the
        // first one is used.
        let survivors: Vec<Survivor<'_>> = states.iter().map(survivor).collect();
        let Some(best_rank) = survivors.iter().map(Survivor::rank).max() else { return };
        let best_index =
            survivors.iter().position(|one| one.rank() == best_rank).expect("it is one of them");
        let best = &states[best_index];

        // `recover` refuses in three cases:
        // - This node's cluster has shut down for good.
        // - The states come from two separate recoveries of one cluster.
        // - A voter of the old cluster is reachable.
        let is_from_rival = |state: &Durable| {
            state.identity.generation == best.identity.generation
                && state.identity.cluster != best.identity.cluster
        };
        let has_ended =
            self.operators.as_ref().is_some_and(|operators| operators.watches[node].has_ended);
        if has_ended || states.iter().any(is_from_rival) || self.reaches_old_voter(node, states) {
            self.counters.add(Count::RecoveriesRefused);
            return;
        }

        let Some(storage) = self.new_storage() else { return };
        let first = self.new_generation(node, storage, best, &survivors);
        let best_first: Vec<&Durable> = [best].into_iter().chain(states).collect();
        self.note_origin(node, &best_first, first.accepted.revision);
        self.begin_with(node, first);
        self.counters.add(Count::GenerationsRecovered);
    }

    /// Returns whether `node` can reach another voter that one of the surviving `states` lists.
    fn reaches_old_voter(&self, node: usize, states: &[Durable]) -> bool {
        let me = &self.machines[node].id;
        let documents = states.iter().flat_map(|one| [&one.accepted, &one.committed]);
        let mut voters = documents.flat_map(|one| one.config.members.voters());
        voters.any(|voter| voter.id != *me && self.answers(node, voter))
    }

    /// Returns whether the daemon of `voter` accepts a connection from `node`. A paused daemon
    /// still accepts connections, but a suspended machine does not.
    pub(crate) fn answers(&self, node: usize, voter: &Member) -> bool {
        let Some(there) = self.at_address(&voter.id) else { return false };
        let machine = &self.machines[there];
        let is_cut = self.network.is_cut(node, there) || self.network.is_cut(there, node);
        machine.node.is_some() && machine.nap != SleepState::Suspended && !is_cut
    }

    /// Registers a new generation, and returns its first state, in which `node` is the only voter.
    fn new_generation(
        &mut self,
        node: usize,
        storage: StorageId,
        best: &Durable,
        survivors: &[Survivor<'_>],
    ) -> Durable {
        let old = configs::cluster_number(best.identity.cluster);
        // Determine whether the old cluster still has a master, or could elect one. If so, the
        // invariant checks tolerate one master in the old cluster and another in the recovered one.
        let is_beside_majority = self.could_elect(old, node) || self.is_led(old, node);

        let wall_ms = self.wall_ms(node);
        let term = match self.missing {
            Some(Missing::RecoveryTerm) => survivors.iter().map(|one| one.term).max(),
            _ => Some(recovery::first_term(survivors, wall_ms)),
        };
        let term = term.unwrap_or_default();

        let lineage = &mut self.operator_state_mut().lineage;
        let cluster = configs::cluster(lineage.fork(old, is_beside_majority, wall_ms, term));

        // The new configuration lists only this node, and has no operator overrides such as
        // standby.
        let me = self.machines[node].id.clone();
        let mut seats = vec![Seat { role: None, disk: 0 }; self.plan.size];
        let role = Some(MemberRole::Voter);
        seats[configs::index(&me)] = Seat { role, disk: configs::disk(storage) };
        self.edits += 1;
        let settings = configs::settings(&best.accepted);
        let settings = Settings { customs: settings.customs.in_order(), ..settings };
        let document = configs::seated(&seats, settings, self.edits).expect("it may lead");

        let generation = best.identity.generation + 1;
        let identity = Identity { cluster, generation, node: me, storage };
        let document = Document {
            position: Position { term, version: best.accepted.position.version + 1 },
            revision: best.accepted.revision + 1,
            ..configs::of_cluster(document, cluster, generation)
        };

        let first = recovery::first_state(identity, document, survivors);
        match self.missing {
            Some(Missing::RecoveryQuiet) => Durable { promise_high_water: Duration::ZERO, ..first },
            _ => first,
        }
    }

    /// Returns whether a machine other than `node` acts as master in `generation`. If so, that
    /// cluster may survive the loss of voters, because its master can remove them from the
    /// configuration.
    fn is_led(&self, generation: usize, node: usize) -> bool {
        let mut others = self.machines.iter().enumerate().filter(|(other, _)| *other != node);
        others.any(|(_, one)| generation_at(one) == generation && one.acting().is_some())
    }

    /// Adds the new cluster.yaml `file` to `unaware_files` if it was written after a recovery, and
    /// lists no machine of a recovered cluster. A node that is initialized from such a file never
    /// contacts the recovered cluster, and so cannot learn that it exists (see "Limits of recovery"
    /// in the manual).
    pub(super) fn note_new_file(&mut self, file: &Document) {
        let listed = file.config.members.voters().filter_map(|voter| self.at_address(&voter.id));
        let lists_recovered_node = listed
            .map(|there| &self.machines[there])
            .any(|machine| !machine.is_away && generation_at(machine) > 0);

        // Only a file that was written after a recovery counts. `origins` has one entry for the
        // original cluster, and one more for each recovery.
        if !lists_recovered_node
            && let Some(operators) = self.operators.as_mut()
            && operators.origins.len() > 1
        {
            operators.unaware_files.push(file.clone());
        }
    }

    /// Records whether the original cluster can elect a master again after a recovery. Operators
    /// can cause that by initializing nodes from a cluster.yaml that lists no machine of a
    /// recovered cluster (`unaware_files`). It takes a majority of the voters in that file.
    pub(super) fn note_founders(&mut self) {
        let is_founded = |voter: &&Member| {
            self.machines.iter().any(|machine| {
                let has_disk = machine.disk.record().identity.storage == voter.storage;
                has_disk && !machine.is_away && !machine.is_gone && generation_at(machine) == 0
            })
        };
        let has_majority = |file: &Document| {
            let members = &file.config.members;
            members.voters().filter(is_founded).count() >= members.majority()
        };

        let mut files = self.operators.iter().flat_map(|operators| &operators.unaware_files);
        if files.any(has_majority)
            && let Some(operators) = self.operators.as_mut()
        {
            operators.lineage.revive_first();
        }
    }

    /// Returns the wall-clock time on machine `node`, in milliseconds since the Unix epoch.
    fn wall_ms(&self, node: usize) -> u64 {
        let days_ahead = self.plan.days_ahead.get(node).copied().unwrap_or_default();
        STARTED_AT_MS + days_ahead * DAY_MS + self.now.0 / 1_000_000
    }

    /// Returns whether the machines of `generation`, other than `node`, could elect a master if all
    /// of them were started.
    ///
    /// They could if they are a majority in any configuration that one of them has stored. A
    /// machine that is not initialized counts too, because an operator may still initialize it.
    fn could_elect(&self, generation: usize, node: usize) -> bool {
        let is_in_generation = |other: &usize| {
            let machine = &self.machines[*other];
            *other != node && !machine.is_gone && generation_at(machine) == generation
        };
        let others: Vec<usize> = (0..self.plan.size).filter(is_in_generation).collect();
        let has_disk = |voter: &&Member| {
            others.iter().any(|other| self.identity(*other).storage == voter.storage)
        };

        // Generation 0 is the original cluster. For it, also consider the operators' cluster.yaml
        // files, because a node can still be initialized from any of them.
        let founding: &[Document] = match &self.operators {
            Some(operators) if generation == 0 => &operators.files,
            _ => &[],
        };
        let documents = others.iter().filter_map(|other| self.document_at(*other));
        documents.chain(founding).any(|document| {
            let members = &document.config.members;
            members.voters().filter(has_disk).count() >= members.majority()
        })
    }
}

/// Returns the parts of a node's state that the protocol's recovery code reads.
fn survivor(record: &Durable) -> Survivor<'_> {
    Survivor {
        generation: record.identity.generation,
        term: record.term,
        accepted: &record.accepted,
        committed: &record.committed,
        promise_high_water: record.promise_high_water,
    }
}
