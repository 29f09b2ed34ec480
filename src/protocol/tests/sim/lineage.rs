//! Checks the invariants that must hold across all generations of a cluster, whatever commands
//! operators run. Each forced recovery creates a new generation.
//!
//! The checks take the view of an external resource that verifies the masters' fencing tokens. They
//! tolerate a violation in exactly three cases, which are known limits:
//!
//! - An operator who recovers a cluster declares its other machines lost. If those machines can
//!   still elect a master, both generations may have a master until they can reach each other
//!   (R62).
//! - Two clusters may be founded under one id while their nodes cannot reach each other. This is
//!   only detected once they can.
//! - Two recoveries at the same wall-clock time begin with the same term.

use std::collections::BTreeMap;

use crate::durable::Durable;
use crate::effects::Event;
use crate::membership::VOTERS_MAX;
use crate::tests::sim::configs;
use crate::tests::sim::history::Fact;
use crate::tests::sim::machine::Machine;
use crate::types::{Hash, Term};

/// Two recoveries count as simultaneous if they are less than this many milliseconds apart. Each
/// takes the wall-clock time in milliseconds as its first term. Their terms are then so close that
/// a few elections can make them equal.
const SIMULTANEOUS_MS: u64 = 10;

/// The number of the generation that was founded rather than recovered.
const FIRST: usize = 0;

/// A violated invariant, as (number of the guarantee, statement of the invariant, details).
pub(crate) type Breach = (&'static str, &'static str, String);

/// One committed version of the cluster configuration.
#[derive(Clone, Copy)]
struct Committed {
    revision: u64,
    /// The hash of the configuration's text.
    hash: Hash,
}

/// The history of one generation, which has its own cluster id.
#[derive(Default)]
struct Generation {
    /// The number of the generation from which this one was recovered.
    parent: Option<usize>,
    /// The wall-clock time of the recovery on the machine that performed it, in milliseconds.
    recovered_at: Option<u64>,
    /// The term of this generation's first cluster configuration.
    first_term: Term,
    /// Whether the generation from which this one was recovered can still elect a master. That
    /// happens if the operator declared its machines lost although they are alive.
    is_beside_majority: bool,
    /// The last term in which a node of this generation acted as master.
    last_term: Option<Term>,
    /// The newest committed configuration.
    committed: Option<Committed>,
}

/// The history of all generations of a cluster. They are numbered in order of creation.
pub(crate) struct Lineage {
    generations: Vec<Generation>,
    /// For each term in which a master acted, the generation of that master.
    terms: BTreeMap<Term, usize>,
    /// For each machine, the generation to which it belonged when it last became master.
    acts_for: [usize; VOTERS_MAX],
    /// Whether operators created a second cluster with the same cluster id while the first cluster
    /// was unreachable.
    was_founded_twice: bool,
    /// Whether two clusters were founded under the same id, and their nodes have not yet had time
    /// to reach each other.
    is_apart: bool,
}

impl Lineage {
    /// Returns the lineage of a newly founded cluster, which has one generation.
    pub(crate) fn new() -> Self {
        let generations = vec![Generation::default()];
        Self {
            generations,
            terms: BTreeMap::new(),
            acts_for: [FIRST; VOTERS_MAX],
            was_founded_twice: false,
            is_apart: false,
        }
    }

    /// Records that a second cluster was founded under the same id while the first was unreachable.
    pub(crate) fn part(&mut self) {
        self.was_founded_twice = true;
        self.is_apart = true;
    }

    /// Records that a node of `generation` has lost its disk. If no remaining voter has the newest
    /// committed revision, that revision is gone, and the checks stop expecting later masters to
    /// have it.
    pub(crate) fn wipe(&mut self, generation: usize, machines: &[Machine]) {
        let Some(committed) = self.generations[generation].committed else { return };

        let is_kept = machines.iter().any(|machine| {
            if machine.is_away || generation_at(machine) != generation {
                return false;
            }
            let Durable { identity, accepted, .. } = machine.disk.record();
            let voter = accepted.config.members.voter(&identity.node, identity.storage);
            voter.is_some() && accepted.revision >= committed.revision
        });
        if !is_kept {
            self.generations[generation].committed = None;
        }
    }

    /// Records that all nodes have had time to reach each other.
    pub(crate) fn meet(&mut self) {
        self.is_apart = false;
    }

    /// Returns the last term in which a node of the first generation acted as master.
    pub(crate) fn last_acting_term_of_first(&self) -> Option<Term> {
        self.generations[FIRST].last_term
    }

    /// Returns the last term in which a node of any generation acted as master.
    pub(crate) fn last_acting_term(&self) -> Option<Term> {
        self.generations.iter().filter_map(|generation| generation.last_term).max()
    }

    pub(crate) fn first_term(&self, generation: usize) -> Term {
        self.generations[generation].first_term
    }

    /// Records a recovery from the generation `parent` at the wall-clock time `wall_ms`. Returns
    /// the number of the new generation.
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

    /// Records that the original cluster (the first generation) can form a majority again. The
    /// checks then tolerate that it has a master at the same time as a cluster that was recovered
    /// from it.
    pub(crate) fn revive_first(&mut self) {
        for generation in &mut self.generations {
            if generation.parent == Some(FIRST) {
                generation.is_beside_majority = true;
            }
        }
    }

    /// Returns the invariant that `fact` violates, if any.
    pub(crate) fn breach_by(&self, machines: &[Machine], fact: &Fact<'_>) -> Option<Breach> {
        match fact {
            Fact::TimePassed => self.check_single_master(machines, None),
            Fact::Began { node, term, .. } => {
                let generation = generation_at(&machines[*node]);
                self.check_single_master(machines, Some((*node, generation)))
                    .or_else(|| self.check_term_order(generation, *term))
                    .or_else(|| self.check_committed_kept(generation, &machines[*node]))
            }
            Fact::Told { node, event: Event::DocumentCommitted { .. } } => {
                let Committed { revision, hash } = committed_at(&machines[*node])?;
                let generation = generation_at(&machines[*node]);
                let newest = self.generations[generation].committed?;

                // Two clusters that were founded under one id each number their own revisions.
                let has_one_history = !self.is_two_clusters(generation);
                let is_fork = has_one_history && newest.revision == revision && newest.hash != hash;
                let detail = || format!("revision {revision} at {}", configs::name(*node));
                is_fork.then(|| ("P4", "one revision of a cluster has one content", detail()))
            }
            _ => None,
        }
    }

    /// Adds `fact` to the history. Call this after `breach_by` has checked it.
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
                let Some(committed) = committed_at(&machines[*node]) else { return };
                if generation.committed.is_none_or(|newest| committed.revision > newest.revision) {
                    generation.committed = Some(committed);
                }
            }
            _ => {}
        }
    }

    /// Returns a violation if two nodes act as master at once, except in the tolerated cases that
    /// the module comment lists.
    ///
    /// The generation of each master is looked up in `acts_for`. A master that has only just
    /// started its programs is not in there yet, so the caller passes its node and generation in
    /// `began`.
    fn check_single_master(
        &self,
        machines: &[Machine],
        began: Option<(usize, usize)>,
    ) -> Option<Breach> {
        let acting = || (0..machines.len()).filter(|node| machines[*node].acting().is_some());
        if acting().count() < 2 {
            return None;
        }

        let generation = |node: usize| match began {
            Some((new, generation)) if new == node => generation,
            _ => self.acts_for[node],
        };

        let is_conflict = |one: usize, other: usize| {
            one < other && !self.may_act_beside(generation(one), generation(other))
        };
        let mut pairs = acting().flat_map(|one| acting().map(move |other| (one, other)));
        let (one, other) = pairs.find(|(one, other)| is_conflict(*one, *other))?;

        let detail = format!(
            "{} of generation {} and {} of generation {}",
            configs::name(one),
            generation(one),
            configs::name(other),
            generation(other)
        );
        Some(("P1", "at most one node acts, whatever operators typed", detail))
    }

    /// Returns whether `generation` consists of two clusters that were founded under one id. Both
    /// of them count as the first generation.
    fn is_two_clusters(&self, generation: usize) -> bool {
        generation == FIRST && self.was_founded_twice
    }

    /// Returns whether the generations `one` and `other` may each have a master at the same time.
    /// The module comment lists the cases in which that is tolerated.
    fn may_act_beside(&self, one: usize, other: usize) -> bool {
        let older = one.min(other);
        let newer = one.max(other);

        // `older` is the first generation, and consists of two clusters that were founded under one
        // id.
        // - If both masters belong to that generation, they are tolerated until the two clusters
        //   have reached each other (`is_apart`).
        // - Otherwise `newer` was recovered from one of the two clusters. That does not affect the
        //   other cluster, which may keep its master.
        if self.is_two_clusters(older) {
            return newer != FIRST || self.is_apart;
        }

        // Follow the chain of recoveries back from the newer generation to the older one. Two
        // masters are tolerated if any of these recoveries left behind a cluster that can still
        // elect a master (`is_beside_majority`).
        let mut at = newer;
        while at > older {
            let generation = &self.generations[at];
            match generation.parent {
                Some(parent) if !generation.is_beside_majority => at = parent,
                _ => return true,
            }
        }

        // If `older` is not an ancestor, the two generations were recovered separately from a
        // common one. Each may then have a master: with the second recovery, the operator declared
        // the machine of the first recovery to be lost.
        at != older
    }

    /// Checks the `term` in which a master of `generation` begins to act. Returns a violation if
    /// that term is not higher than the earlier terms, or if another generation has already used
    /// it.
    fn check_term_order(&self, generation: usize, term: Term) -> Option<Breach> {
        // Skip the check if two separate clusters were founded under one id, because each of them
        // counts its own terms.
        if self.is_two_clusters(generation) {
            return None;
        }

        // The new term must be higher than the last term of every generation. Skip the generations
        // that are allowed to have a master at the same time as this one (`may_act_beside`).
        let has_reached_term =
            |other: usize| self.generations[other].last_term.is_some_and(|last| last >= term);
        let mut others = 0..self.generations.len();
        let sentence = "terms rise over all generations of a cluster";
        if let Some(other) = others
            .find(|other| !self.may_act_beside(generation, *other) && has_reached_term(*other))
        {
            let last = self.generations[other].last_term;
            let detail = format!("{term} in {generation} after {last:?} in {other}");
            return Some(("P2", sentence, detail));
        }

        // No two generations may use the same term, even if they are allowed to have a master at
        // the same time. The exception is two generations that were recovered simultaneously. Each
        // takes its first term from the wall clock, so their terms can collide.
        let other = *self.terms.get(&term)?;
        if self.began_together(other, generation) {
            return None;
        }
        let detail = format!("{term} in generations {other} and {generation}");
        Some(("P2", "no two generations of a cluster use one term", detail))
    }

    /// Returns whether two different generations were recovered at nearly the same wall-clock time.
    fn began_together(&self, one: usize, other: usize) -> bool {
        if one == other {
            return false;
        }

        let times = self.generations[one].recovered_at.zip(self.generations[other].recovered_at);
        times.is_some_and(|(first, second)| second.abs_diff(first) < SIMULTANEOUS_MS)
    }

    /// Returns a violation if the new master on `machine` lacks the newest committed configuration
    /// of `generation`.
    fn check_committed_kept(&self, generation: usize, machine: &Machine) -> Option<Breach> {
        // Skip the check if two separate clusters were founded under one id, because neither has
        // the other's commits.
        if self.is_two_clusters(generation) {
            return None;
        }

        let Committed { revision, hash } = self.generations[generation].committed?;
        let accepted = &machine.node.as_ref()?.durable().accepted;
        let has_committed = accepted.revision > revision
            || accepted.revision == revision && accepted.body_hash() == hash;

        let detail =
            || format!("{} has revision {}, not {revision}", machine.id, accepted.revision);
        (!has_committed).then(|| ("P4", "a master starts from all that was committed", detail()))
    }
}

/// Returns the number of the generation to which the state on this machine's disk belongs.
pub(crate) fn generation_at(machine: &Machine) -> usize {
    configs::cluster_number(machine.disk.record().identity.cluster)
}

/// Returns the revision and content hash that the daemon on `machine` has committed, or `None` if
/// no daemon is running.
fn committed_at(machine: &Machine) -> Option<Committed> {
    let document = machine.node.as_ref()?.committed();
    Some(Committed { revision: document.revision, hash: document.body_hash() })
}
