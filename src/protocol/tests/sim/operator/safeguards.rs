//! Names the safeguards of the simulated daemon that matter in runs with operators.
//!
//! Every predicate here is true in an ordinary run. A mutation test switches one safeguard off, to
//! show that the simulator notices its absence. `Missing` describes each of them.

use crate::tests::sim::missing::Missing;
use crate::tests::sim::world::World;

/// Answers whether a safeguard is on in this run.
#[derive(Clone, Copy)]
pub(super) struct Safeguards {
    missing: Option<Missing>,
}

impl Safeguards {
    pub(super) fn refuses_copied_states(self) -> bool {
        self.missing != Some(Missing::CopyRefusal)
    }

    pub(super) fn detects_rollbacks(self) -> bool {
        self.missing != Some(Missing::RollbackCheck)
    }

    pub(super) fn detects_duplicates(self) -> bool {
        self.missing != Some(Missing::InstanceCheck)
    }

    pub(super) fn queries_old_voters(self) -> bool {
        self.missing != Some(Missing::MeetingQuestion)
    }

    pub(super) fn stores_exclusions(self) -> bool {
        self.missing != Some(Missing::StoredExclusion)
    }

    pub(super) fn tells_old_clusters_from_rivals(self) -> bool {
        self.missing != Some(Missing::AncestorCheck)
    }

    pub(super) fn notifies_peers(self) -> bool {
        self.missing != Some(Missing::EndNotice)
    }

    pub(super) fn notifies_old_voters(self) -> bool {
        self.missing != Some(Missing::Resumption)
    }
}

impl World {
    pub(super) fn safeguards(&self) -> Safeguards {
        Safeguards { missing: self.missing }
    }
}
