//! `recover --generation` as an operator types it, also beside machines that only look dead.
//! Never decides what the first state of a generation is: the protocol's own code does.

use core::time::Duration;

use crate::durable::{Document, Durable, Identity};
use crate::membership::{Member, MemberRole};
use crate::recovery::{self, Survivor};
use crate::tests::sim::configs::{self, Seat, Settings};
use crate::tests::sim::counters::Count;
use crate::tests::sim::faults::Kind;
use crate::tests::sim::lineage::generation_at;
use crate::tests::sim::machine::Nap;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::world::World;
use crate::types::{Position, StorageId};

/// The time of day when a run begins.
const STARTED_AT_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;

impl World {
    /// Often where a cut cable makes the others look dead.
    pub(super) fn recover(&mut self, node: usize) {
        if self.draw.one_in(2) {
            let links = self.links_of(Kind::Isolation, node);
            // Sometimes for so long that the recovery has a master before it meets the others.
            let until_led = Duration::from_secs(4) + self.promise() * 4;
            let lasts = self.spell() + self.draw.pick(&[Duration::ZERO, until_led]);
            self.cut_for(links, lasts);
        }
        self.crash(node);
        let own = Some(&self.machines[node]).filter(|machine| !machine.is_away);
        let mut left: Vec<Durable> = own.map(|own| own.disk.record().clone()).into_iter().collect();
        let backups = self.operators.as_ref().map_or(&[][..], |operators| &operators.backups);
        for backup in backups {
            if self.draw.one_in(2) {
                left.push(backup.clone());
            }
        }
        self.recover_from(node, &left);
    }

    pub(super) fn recover_from(&mut self, node: usize, left: &[Durable]) {
        let known: Vec<Survivor<'_>> = left.iter().map(survivor).collect();
        let Some(newest) = known.iter().map(Survivor::rank).max() else { return };
        let best = known.iter().position(|one| one.rank() == newest).expect("it is one of them");
        let best = &left[best];
        let is_strange = |one: &Durable| {
            one.identity.generation == newest.0 && one.identity.cluster != best.identity.cluster
        };
        let has_ended = self.operators.as_ref().is_some_and(|it| it.watches[node].has_ended);
        if has_ended || left.iter().any(is_strange) || self.is_refused(node, left) {
            self.counters.add(Count::RecoveriesRefused);
            return;
        }
        let Some(storage) = self.new_storage() else { return };
        let first = self.new_generation(node, storage, best, &known);
        let states: Vec<&Durable> = [best].into_iter().chain(left).collect();
        self.note_origin(node, &states, first.accepted.revision);
        self.begin_with(node, first);
        self.counters.add(Count::GenerationsRecovered);
    }

    /// Whether a voter of any of these documents answers.
    fn is_refused(&self, node: usize, left: &[Durable]) -> bool {
        let me = &self.machines[node].id;
        let documents = left.iter().flat_map(|one| [&one.accepted, &one.committed]);
        let mut voters = documents.flat_map(|one| one.config.members.voters());
        voters.any(|voter| voter.id != *me && self.answers(node, voter))
    }

    /// Whether a daemon takes the connection; one that stands still does, too.
    pub(crate) fn answers(&self, node: usize, voter: &Member) -> bool {
        let Some(there) = self.at_address(&voter.id) else { return false };
        let machine = &self.machines[there];
        let is_cut = self.network.is_cut(node, there) || self.network.is_cut(there, node);
        machine.node.is_some() && machine.nap != Nap::Suspended && !is_cut
    }

    fn new_generation(
        &mut self,
        node: usize,
        storage: StorageId,
        best: &Durable,
        known: &[Survivor<'_>],
    ) -> Durable {
        let old = configs::cluster_number(best.identity.cluster);
        let is_beside_majority = self.could_elect(old, node) || self.is_led(old, node);
        let wall_ms = self.wall_ms(node);
        let term = match self.missing {
            Some(Missing::RecoveryTerm) => known.iter().map(|one| one.term).max(),
            _ => Some(recovery::first_term(known, wall_ms)),
        };
        let term = term.unwrap_or_default();
        let lineage = &mut self.operators.as_mut().expect("somebody types").lineage;
        let cluster = configs::cluster(lineage.fork(old, is_beside_majority, wall_ms, term));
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
        let first = recovery::first_state(identity, document, known);
        match self.missing {
            Some(Missing::RecoveryQuiet) => Durable { promise_high_water: Duration::ZERO, ..first },
            _ => first,
        }
    }

    /// Whether a machine but `node` acts in this generation: its master may take lost voters out,
    /// and go on with fewer.
    fn is_led(&self, generation: usize, node: usize) -> bool {
        let mut others = self.machines.iter().enumerate().filter(|(other, _)| *other != node);
        others.any(|(_, one)| generation_at(one) == generation && one.acting().is_some())
    }

    /// A founding file was written. If it lists no machine of a recovered cluster, its nodes have
    /// nobody to ask about that ("Limits of recovery" in the manual).
    pub(super) fn note_new_file(&mut self, file: &Document) {
        let listed = file.config.members.voters().filter_map(|voter| self.at_address(&voter.id));
        let founded = listed.map(|there| &self.machines[there]).filter(|one| !one.is_away);
        let can_ask = { founded }.any(|one| generation_at(one) > 0);
        if let Some(operators) =
            self.operators.as_mut().filter(|it| !can_ask && it.origins.len() > 1)
        {
            operators.unaware_files.push(file.clone());
        }
    }

    /// Once a majority of such a file has states, the first generation can have a master again.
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

    /// The time of day on that machine.
    fn wall_ms(&self, node: usize) -> u64 {
        let days_ahead = self.plan.days_ahead.get(node).copied().unwrap_or_default();
        STARTED_AT_MS + days_ahead * DAY_MS + self.now.0 / 1_000_000
    }

    /// Whether the machines of this generation could elect a master without `node`, by any document
    /// that one of them has, if all of them were started. Who was never founded may be, later.
    fn could_elect(&self, generation: usize, node: usize) -> bool {
        let is_of_it = |other: &usize| {
            let machine = &self.machines[*other];
            *other != node && !machine.is_gone && generation_at(machine) == generation
        };
        let others: Vec<usize> = (0..self.plan.size).filter(is_of_it).collect();
        let has_disk = |voter: &&Member| {
            others.iter().any(|other| self.identity(*other).storage == voter.storage)
        };
        let operators = self.operators.as_ref().filter(|_| generation == 0);
        let founding = operators.into_iter().flat_map(|operators| &operators.files);
        let documents = others.iter().filter_map(|other| self.document_at(*other));
        documents.chain(founding).any(|document| {
            let members = &document.config.members;
            members.voters().filter(has_disk).count() >= members.majority()
        })
    }
}

fn survivor(record: &Durable) -> Survivor<'_> {
    Survivor {
        generation: record.identity.generation,
        term: record.term,
        accepted: &record.accepted,
        committed: &record.committed,
        promise_high_water: record.promise_high_water,
    }
}
