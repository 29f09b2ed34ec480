//! Decides whether the master may accept an edit of the document.

use alloc::sync::Arc;
use core::time::Duration;

use crate::data::durable::Document;
use crate::data::edit::Rejection;
use crate::data::membership::{ChangeRefusal, ClusterConfig};
use crate::data::types::{Moment, NodeId, Position, Term};
use crate::mutant::Rule;
use crate::roles::membership_change;
use crate::roles::replication::Replication;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;

/// The state of the master on which the decision depends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MasterContext<'a> {
    pub(crate) term: Term,
    /// Whether a document of this term is committed, and no other edit is pending (R19).
    pub(crate) is_settled: bool,
    /// Whether this mastership is about to end.
    pub(crate) is_ending: bool,
    /// The round trip within which a majority of the edited document's voters replies, if measured.
    pub(crate) round_trip: Option<Duration>,
    /// The end of the lease that the voters of the edited document support now (R25).
    pub(crate) lease_end: Option<Moment>,
    /// The present document, and the nodes that have it.
    pub(crate) replication: &'a Replication,
}

/// Checks everything that must hold before the master accepts an edit (R19, R25, R43). Returns the
/// document to replicate. `editor` is the node at which the edit was requested.
pub(crate) fn validate(
    master_context: &MasterContext<'_>,
    voter: &NodeState,
    editor: &NodeId,
    revision: u64,
    edited: &Document,
    now: Moment,
) -> Result<Document, Rejection> {
    let old = &voter.durable().accepted;
    if !voter.is_storage_writable() {
        return Err(Rejection::StorageFailed);
    }
    // While everything is suspended, the master decides without acting (R77).
    let is_in_office =
        voter.activity.is_acting() || (voter.activity == Activity::Idle && voter.is_suspended());
    let is_ready = is_in_office && master_context.is_settled;
    let is_early = !is_ready && !voter.keeps(Rule::EditAfterOwnCommit);
    if (!is_in_office && !is_early) || master_context.is_ending {
        return Err(Rejection::NotMaster { master: None });
    }
    if !master_context.is_settled && !is_early {
        return Err(Rejection::EditPending);
    }
    if revision != old.revision {
        return Err(Rejection::RevisionMoved { now: old.revision });
    }
    // The editor's node has added the attachment that it knew. It tries again with the next (R78).
    if edited.attached() != old.attached() && voter.keeps(Rule::EditKeepsAttachment) {
        return Err(Rejection::EditPending);
    }
    let before = &old.config;
    let after = &edited.config;
    before.check_identity(after)?;
    // The node of an earlier release does not know that this master could send no alerts (R195).
    if after.is_monitoring && !before.is_monitoring && !after.is_understood {
        return Err(Rejection::Members(ChangeRefusal::MasterMustLead));
    }
    if !is_early {
        membership_change::check(voter, master_context.replication, editor, &after.members, now)
            .map_err(Rejection::Members)?;
    }
    match master_context.round_trip {
        Some(round_trip) if round_trip <= after.timing.slack() => {}
        // One slow reply is no reason to refuse an edit that changes neither timing nor members.
        Some(_) if after.timing == before.timing && after.members == before.members => {}
        round_trip => return Err(Rejection::TooFarApart { round_trip }),
    }
    // The new stop time must fit into a lease of the old timing, because it applies from the commit
    // on to programs that are already running.
    let reserve = after.timing.activation_reserve().max(before.timing.activation_reserve());
    let is_short =
        master_context.lease_end.is_none_or(|end| now.may_have_reached(end.before(reserve)));
    if is_short && !is_early {
        return Err(Rejection::LeaseTooShort);
    }
    let term = master_context.term;
    let version = old.position.version.checked_add(1).ok_or(Rejection::EditPending)?;
    let revision = old.revision.checked_add(1).ok_or(Rejection::EditPending)?;
    let position = Position { term, version };
    let config = Arc::clone(&edited.config);
    Ok(Document { position, revision, config, ..edited.clone() })
}

impl ClusterConfig {
    /// The part of the decision that depends on nothing but the two texts, so a client can know it.
    pub fn check_identity(&self, edited: &Self) -> Result<(), Rejection> {
        let is_same = self.name == edited.name
            && self.cluster == edited.cluster
            && self.generation == edited.generation;
        if !is_same || edited.term < self.term {
            return Err(Rejection::OtherCluster);
        }
        Ok(())
    }
}

/// Checks that `changed` is the present document of a settled master with another attachment (R78).
/// Returns the document to replicate. Its members and timing are the same, so no lease is affected.
pub(crate) fn validate_attachment(
    voter: &NodeState,
    changed: Document,
) -> Result<Document, Rejection> {
    let old = &voter.durable().accepted;
    if !voter.is_storage_writable() {
        return Err(Rejection::StorageFailed);
    }
    if changed.position != old.position && voter.keeps(Rule::AttachmentKeepsEdit) {
        return Err(Rejection::EditPending);
    }
    let version = old.position.version.checked_add(1).ok_or(Rejection::EditPending)?;
    Ok(Document { position: Position { version, ..old.position }, ..changed })
}
