//! All generations of one cluster, as a resource sees them that checks fencing tokens, and what
//! must hold over all of them whatever operators type.
//! Knows three limits, and only those. Whoever recovers a cluster declares its other machines lost:
//! if those could elect a master all the same, two generations may act until they meet
//! (R62). Two clusters that were founded under one id, while their nodes could not reach each
//! other, are noticed when they meet. And two recoveries at the same time of day begin with one
//! term.

use std::collections::BTreeMap;

use crate::durable::Durable;
use crate::effects::Event;
use crate::membership::VOTERS_MAX;
use crate::tests::sim::configs;
use crate::tests::sim::history::Fact;
use crate::tests::sim::machine::Machine;
use crate::types::{Hash, Term};

/// First terms count milliseconds, so a few elections bridge the gap between recoveries this close.
const SIMULTANEOUS_MS: u64 = 10;

/// A promise, its sentence, and how it does not hold.
pub(crate) type Breach = (&'static str, &'static str, String);

/// What happened under one cluster id.
#[derive(Default)]
struct Generation {
    /// The number of the one that this was recovered from.
    parent: Option<usize>,
    /// The time of day on the machine that recovered it, in milliseconds.
    recovered_at: Option<u64>,
    /// The term of its first document.
    first_term: Term,
    /// Whether what was declared lost then could still elect a master of the old one.
    is_beside_majority: bool,
    /// The last term in which a node acted.
    last_term: Option<Term>,
    /// The newest content that is committed: its revision and hash.
    committed: Option<(u64, Hash)>,
}

/// All generations; a later one has a higher number.
pub(crate) struct Lineage {
    generations: Vec<Generation>,
    /// The generation of the activation in each term.
    terms: BTreeMap<Term, usize>,
    /// The generation for which each machine began what acts there.
    acts_for: [usize; VOTERS_MAX],
    /// Nodes were founded beside a cluster with the same id that nobody could reach.
    was_founded_twice: bool,
    /// Its two sides may not have met yet.
    is_apart: bool,
}

impl Lineage {
    /// That of a cluster that was just founded.
    pub(crate) fn new() -> Self {
        let generations = vec![Generation::default()];
        Self {
            generations,
            terms: BTreeMap::new(),
            acts_for: [0; VOTERS_MAX],
            was_founded_twice: false,
            is_apart: false,
        }
    }

    /// Nodes are founded beside a cluster with the same id that they cannot reach.
    pub(crate) fn part(&mut self) {
        (self.was_founded_twice, self.is_apart) = (true, true);
    }

    /// A disk of that generation was wiped. What no other voter has is lost with it.
    pub(crate) fn wipe(&mut self, generation: usize, machines: &[Machine]) {
        self.generations[generation].committed.take_if(|(revision, _)| {
            let left =
                machines.iter().filter(|one| !one.is_away && generation_at(one) == generation);
            !left.map(|one| one.disk.record()).any(|Durable { identity, accepted, .. }| {
                let voter = accepted.config.members.voter(&identity.node, identity.storage);
                voter.is_some() && accepted.revision >= *revision
            })
        });
    }

    /// Everybody has reached everybody.
    pub(crate) fn meet(&mut self) {
        self.is_apart = false;
    }

    /// The last term in which a node of the first generation acted.
    pub(crate) fn first_came_to(&self) -> Option<Term> {
        self.generations[0].last_term
    }

    /// The last term in which a node of any generation acted.
    pub(crate) fn came_to(&self) -> Option<Term> {
        self.generations.iter().filter_map(|generation| generation.last_term).max()
    }

    pub(crate) fn first_term(&self, generation: usize) -> Term {
        self.generations[generation].first_term
    }

    /// A new generation is made from `parent`, at that time of day and in that term. Returns its
    /// number.
    pub(crate) fn fork(
        &mut self,
        parent: usize,
        is_beside_majority: bool,
        wall_ms: u64,
        first_term: Term,
    ) -> usize {
        self.generations.push(Generation {
            parent: Some(parent),
            recovered_at: Some(wall_ms),
            first_term,
            is_beside_majority,
            ..Generation::default()
        });
        self.generations.len() - 1
    }

    /// The first generation can get a majority again, beside those that were recovered from it.
    pub(crate) fn revive_first(&mut self) {
        let recovered = self.generations.iter_mut().filter(|one| one.parent == Some(0));
        recovered.for_each(|one| one.is_beside_majority = true);
    }

    /// What this fact breaks, if anything.
    pub(crate) fn breach_by(&self, machines: &[Machine], fact: &Fact<'_>) -> Option<Breach> {
        match fact {
            Fact::TimePassed => self.two_act(machines, None),
            Fact::Began { node, term, .. } => {
                let generation = generation_at(&machines[*node]);
                self.two_act(machines, Some((*node, generation)))
                    .or_else(|| self.goes_back(generation, *term))
                    .or_else(|| self.is_lost(generation, &machines[*node]))
            }
            Fact::Told { node, event: Event::DocumentCommitted { .. } } => {
                let (revision, hash) = committed_at(&machines[*node])?;
                let generation = generation_at(&machines[*node]);
                let known = self.generations[generation].committed?;
                let is_one = generation > 0 || !self.was_founded_twice;
                let is_fork = is_one && known.0 == revision && known.1 != hash;
                let detail = || format!("revision {revision} at {}", configs::name(*node));
                is_fork.then(|| ("P4", "one revision of a cluster has one content", detail()))
            }
            _ => None,
        }
    }

    /// Remembers a fact after it was judged.
    pub(crate) fn absorb(&mut self, machines: &[Machine], fact: &Fact<'_>) {
        match fact {
            Fact::Began { node, term, .. } => {
                let generation = generation_at(&machines[*node]);
                self.acts_for[*node] = generation;
                self.generations[generation].last_term = Some(*term);
                self.terms.insert(*term, generation);
            }
            Fact::Told { node, event: Event::DocumentCommitted { .. } } => {
                let generation = &mut self.generations[generation_at(&machines[*node])];
                let news = committed_at(&machines[*node]);
                let is_newer = news.map(|one| one.0) > generation.committed.map(|one| one.0);
                generation.committed = if is_newer { news } else { generation.committed };
            }
            _ => {}
        }
    }

    /// `began` has just begun to act for that generation.
    fn two_act(&self, machines: &[Machine], began: Option<(usize, usize)>) -> Option<Breach> {
        let acting = || (0..machines.len()).filter(|node| machines[*node].acting().is_some());
        acting().nth(1)?;
        let generation = |node: usize| match began {
            Some((new, generation)) if new == node => generation,
            _ => self.acts_for[node],
        };
        let is_wrong = |one: usize, other: usize| {
            one < other && !self.may_act_beside(generation(one), generation(other))
        };
        let mut pairs = acting().flat_map(|one| acting().map(move |other| (one, other)));
        let (one, other) = pairs.find(|(one, other)| is_wrong(*one, *other))?;
        let detail = format!(
            "{} of generation {} and {} of generation {}",
            configs::name(one),
            generation(one),
            configs::name(other),
            generation(other)
        );
        Some(("P1", "at most one node acts, whatever operators typed", detail))
    }

    /// Whether two generations may act at once, since somebody was told what that means.
    fn may_act_beside(&self, one: usize, other: usize) -> bool {
        let old = one.min(other);
        let mut at = one.max(other);
        if old == 0 && self.was_founded_twice {
            return at > 0 || self.is_apart;
        }
        while at > old {
            let generation = &self.generations[at];
            match generation.parent.filter(|_| !generation.is_beside_majority) {
                Some(parent) => at = parent,
                None => return true,
            }
        }
        // Two that were made from one: the machine of the first was declared lost for the second.
        at != old
    }

    fn goes_back(&self, generation: usize, term: Term) -> Option<Breach> {
        if generation == 0 && self.was_founded_twice {
            return None;
        }
        let is_higher = |other: usize| self.generations[other].last_term >= Some(term);
        let mut others = 0..self.generations.len();
        let sentence = "terms rise over all generations of a cluster";
        if let Some(other) = others.find(|o| !self.may_act_beside(generation, *o) && is_higher(*o))
        {
            let last = self.generations[other].last_term;
            let detail = format!("{term} in {generation} after {last:?} in {other}");
            return Some(("P2", sentence, detail));
        }
        let other =
            self.terms.get(&term).filter(|other| !self.began_together(**other, generation))?;
        let detail = format!("{term} in generations {other} and {generation}");
        Some(("P2", "no two generations of a cluster use one term", detail))
    }

    fn began_together(&self, one: usize, other: usize) -> bool {
        let [first, second] = [one.min(other), one.max(other)].map(|n| &self.generations[n]);
        let times = first.recovered_at.zip(second.recovered_at).filter(|_| one != other);
        times.is_some_and(|(first, second)| second.abs_diff(first) < SIMULTANEOUS_MS)
    }

    fn is_lost(&self, generation: usize, machine: &Machine) -> Option<Breach> {
        let is_one = generation > 0 || !self.was_founded_twice;
        let (revision, hash) = self.generations[generation].committed.filter(|_| is_one)?;
        let accepted = &machine.node.as_ref()?.durable().accepted;
        let has_it = accepted.revision > revision
            || accepted.revision == revision && accepted.body_hash() == hash;
        let detail =
            || format!("{} has revision {}, not {revision}", machine.id, accepted.revision);
        (!has_it).then(|| ("P4", "a master starts from all that was committed", detail()))
    }
}

/// The number of the generation that this machine's state is of.
pub(crate) fn generation_at(machine: &Machine) -> usize {
    configs::cluster_number(machine.disk.record().identity.cluster)
}

fn committed_at(machine: &Machine) -> Option<(u64, Hash)> {
    machine.node.as_ref().map(|node| (node.committed().revision, node.committed().body_hash()))
}
