//! Records where each recovered cluster comes from. Its *old* clusters are the one from which it
//! was recovered, and that cluster's own old clusters. The module `meeting` queries their voters.

use crate::durable::Durable;
use crate::meeting::Tag;
use crate::membership::Member;
use crate::tests::sim::configs;
use crate::tests::sim::lineage::generation_at;
use crate::tests::sim::world::World;
use crate::types::{Hash, NodeId};

/// Identifies one cluster of a run. The founded cluster has the number 0, and each recovery takes
/// the next number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct GenerationId(usize);

impl GenerationId {
    pub(super) fn is_recovered(self) -> bool {
        self.0 > 0
    }

    /// Returns the index of this generation in `Operators::origins` and in `Lineage`.
    pub(super) fn index(self) -> usize {
        self.0
    }

    /// Returns the tag that identifies this cluster in claims and notices.
    pub(super) fn tag(self) -> Tag {
        Hash([u8::try_from(self.0).expect("a run has fewer than 256 generations"); 32])
    }
}

/// What a recovered cluster remembers of one of its old clusters.
#[derive(Clone)]
pub(super) struct OldCluster {
    pub(super) generation: GenerationId,
    /// The members of the old cluster, except the node on which `recover` was run.
    pub(super) members: Vec<Member>,
}

impl OldCluster {
    /// Returns whether `members` lists the node `id`. The recovered cluster can authenticate such a
    /// node.
    pub(super) fn lists(&self, id: &NodeId) -> bool {
        self.members.iter().any(|member| member.id == *id)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.votes())
    }
}

/// How one generation was recovered. All nodes of that generation have this information.
#[derive(Clone, Default)]
pub(super) struct Origin {
    /// The clusters from which this cluster was recovered. Empty for the original cluster.
    pub(super) old_clusters: Vec<OldCluster>,
    /// The revision of cluster.yaml from which on the recovery counts as complete, because the
    /// operator has removed the `forced` key. `None` if the operator never removes it.
    pub(super) complete_from: Option<u64>,
}

impl World {
    /// Returns the generation to which the state on `machine` belongs.
    pub(super) fn generation(&self, machine: usize) -> GenerationId {
        GenerationId(generation_at(&self.machines[machine]))
    }

    /// Returns how the cluster of `machine` was recovered.
    pub(super) fn origin(&self, machine: usize) -> &Origin {
        &self.operator_state().origins[self.generation(machine).index()]
    }

    /// Returns what the cluster of `machine` remembers of the older cluster `generation`. Returns
    /// `None` if that is not one of the clusters from which it was recovered, directly or
    /// indirectly.
    pub(super) fn old_cluster(
        &self,
        machine: usize,
        generation: GenerationId,
    ) -> Option<&OldCluster> {
        self.origin(machine).old_clusters.iter().find(|old| old.generation == generation)
    }

    /// Returns whether the cluster of `machine` was recovered from the cluster of `other`, directly
    /// or through earlier recoveries.
    pub(super) fn is_recovered_from(&self, machine: usize, other: usize) -> bool {
        self.old_cluster(machine, self.generation(other)).is_some()
    }

    /// Records from which old clusters a new cluster is being recovered on `machine`. `survivors`
    /// holds the states of the old nodes, the most recent first. `revision` is the first revision
    /// of the new cluster's configuration.
    pub(super) fn note_origin(&mut self, machine: usize, survivors: &[&Durable], revision: u64) {
        // The new cluster's old clusters are the cluster of each surviving state, and all clusters
        // from which that one was recovered. Merge the entries that describe the same generation.
        let mut old_clusters: Vec<OldCluster> = Vec::new();
        for record in survivors {
            let generation = GenerationId(configs::cluster_number(record.identity.cluster));
            let members = record.accepted.config.members.all().cloned().collect();
            let inherited = &self.operator_state().origins[generation.index()].old_clusters;
            for old in inherited.iter().cloned().chain([OldCluster { generation, members }]) {
                match old_clusters.iter_mut().find(|known| known.generation == old.generation) {
                    Some(known) => known.members.extend(old.members),
                    None => old_clusters.push(old),
                }
            }
        }

        for old in &mut old_clusters {
            // Drop the recovering node, and keep one entry for every other member. If a member is
            // listed more than once, an entry that makes it a voter wins.
            old.members.retain(|member| member.id != self.machines[machine].id);
            old.members.sort_by_key(|member| (member.id.clone(), !member.votes()));
            old.members.dedup_by_key(|member| member.id.clone());
        }

        // Pick at random when the operator completes the recovery: never, at once, or with the next
        // edit.
        let complete_from = self.draw.pick(&[None, Some(revision), Some(revision + 1)]);
        self.operator_state_mut().origins.push(Origin { old_clusters, complete_from });
    }
}
