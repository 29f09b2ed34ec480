//! Decides whether the master may accept an edit of cluster.yaml.

use alloc::sync::Arc;
use core::time::Duration;

use crate::data::durable::Document;
use crate::data::edit::Rejection;
use crate::data::membership::{ChangeRefusal, ClusterConfig};
use crate::data::types::{Moment, NodeId, Position, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::membership_change;
use crate::roles::replication::Replication;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;

/// The parts of the master's state that are needed to validate an edit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MasterContext<'a> {
    pub(crate) term: Term,
    /// Whether the master has committed cluster.yaml in this term, and no other edit is pending
    /// (R19).
    pub(crate) is_settled: bool,
    /// Whether the master is about to give up its term.
    pub(crate) is_ending: bool,
    /// How long it takes until a majority of the voters in the edited cluster.yaml has replied to a
    /// message. `None` if this has not been measured.
    pub(crate) round_trip: Option<Duration>,
    /// The time at which the master's lease would end if only the voters in the edited cluster.yaml
    /// were counted (R25).
    pub(crate) lease_end: Option<Moment>,
    /// By how much the lease of the present voters falls short of the longest lease on which a
    /// supervisor may still rely (R304).
    pub(crate) lease_shortfall: Option<Duration>,
    /// The replication state of the current cluster.yaml, which records the nodes that have stored
    /// it.
    pub(crate) replication: &'a Replication,
}

/// Checks every condition that must hold before the master accepts an edit (R19, R25, R43, R304).
/// Returns the new cluster.yaml to replicate.
///
/// `editor` is the node on which the edit was requested. `revision` is the revision on which the
/// edit is based.
pub(crate) fn validate(
    master_context: &MasterContext<'_>,
    state: &NodeState,
    editor: &NodeId,
    revision: u64,
    edited: &Document,
    now: Moment,
) -> Result<Document, Rejection> {
    if !state.is_storage_writable() {
        return Err(Rejection::StorageFailed);
    }
    #[cfg(test)]
    if let Some(wrong) = mutant::decide_early_edit(master_context, state, revision, edited) {
        return wrong;
    }

    let after = &edited.config;
    check_readiness(master_context, state)?;
    check_content(state, revision, edited)?;
    membership_change::check(state, master_context.replication, editor, &after.members, now)
        .map_err(Rejection::Members)?;
    check_round_trip(master_context, state, after)?;
    check_lease(master_context, state, after, now)?;
    check_issued_deadlines(master_context, state, after)?;

    next_version(master_context, state, edited)
}

pub(crate) fn check_readiness(
    master_context: &MasterContext<'_>,
    state: &NodeState,
) -> Result<(), Rejection> {
    // A master accepts edits while it runs the services. It also accepts them while it is idle
    // because all services are stopped for maintenance (R77).
    let is_in_office = state.safety.activity.is_acting()
        || (state.safety.activity == Activity::Idle && state.is_suspended());
    if !is_in_office || master_context.is_ending {
        return Err(Rejection::NotMaster { master: None });
    }
    if !master_context.is_settled {
        return Err(Rejection::EditPending);
    }
    Ok(())
}

/// Checks that the edit is based on the current document, and that this master can apply it.
pub(crate) fn check_content(
    state: &NodeState,
    revision: u64,
    edited: &Document,
) -> Result<(), Rejection> {
    let old = &state.durable().accepted;
    if revision != old.revision {
        return Err(Rejection::RevisionMoved { now: old.revision });
    }
    // Besides the new text of cluster.yaml, an edit carries a copy of the attachment (the data that
    // is replicated along with the text). An outdated copy would revert the attachment. Reject the
    // edit in that case, so that the editing node retries with a current copy (R78).
    if edited.attached() != old.attached() && state.keeps(Rule::EditKeepsAttachment) {
        return Err(Rejection::EditPending);
    }

    let before = &old.config;
    let after = &edited.config;
    before.check_identity(after)?;
    // Reject an edit that enables monitoring if it contains keys that this master does not
    // understand, because the master could then not send alerts. The master checks this itself,
    // because the editing node may have another release or build, which understands other keys
    // (R195).
    if after.is_monitoring && !before.is_monitoring && !after.is_understood {
        return Err(Rejection::Members(ChangeRefusal::MasterMustLead));
    }
    Ok(())
}

/// Checks that the voters reply fast enough to renew the lease under the new timing.
pub(crate) fn check_round_trip(
    master_context: &MasterContext<'_>,
    state: &NodeState,
    after: &ClusterConfig,
) -> Result<(), Rejection> {
    let before = &state.durable().accepted.config;
    match master_context.round_trip {
        Some(round_trip) if round_trip <= after.timing.slack() => Ok(()),
        // The round trip is too long, but this edit is not the cause, because it changes neither
        // the timing nor the members. Accept the edit, since the measurement may come from a single
        // slow reply.
        Some(_) if after.timing == before.timing && after.members == before.members => Ok(()),
        round_trip => Err(Rejection::TooFarApart { round_trip }),
    }
}

/// Checks that the lease has enough time left to stop the programs. The old timing applies to them
/// until the edit is committed, and the new timing from then on, so both are checked.
fn check_lease(
    master_context: &MasterContext<'_>,
    state: &NodeState,
    after: &ClusterConfig,
    now: Moment,
) -> Result<(), Rejection> {
    let before = &state.durable().accepted.config;
    let reserve = after.timing.activation_reserve().max(before.timing.activation_reserve());
    let is_short =
        master_context.lease_end.is_none_or(|end| now.may_have_reached(end.before(reserve)));
    if is_short { Err(Rejection::LeaseTooShort) } else { Ok(()) }
}

/// Checks that the voters do not change until the present ones support every deadline that a
/// supervisor was given (R304).
///
/// A supervisor may never learn that its deadline has moved to an earlier time. A majority after
/// one change of voters still includes a supporter of the old deadline. After two changes, it need
/// not.
pub(crate) fn check_issued_deadlines(
    master_context: &MasterContext<'_>,
    state: &NodeState,
    after: &ClusterConfig,
) -> Result<(), Rejection> {
    if let Some(shortfall) = master_context.lease_shortfall
        && let Some(voter) =
            membership_change::changed_voters(state.members(), &after.members).next()
        && state.keeps(Rule::IssuedDeadlinesLast)
    {
        let node = voter.id.clone();
        let refusal =
            ChangeRefusal::NotCaughtUp { node, unheard: None, lease_shortfall: Some(shortfall) };
        return Err(Rejection::Members(refusal));
    }
    Ok(())
}

/// Returns `edited` with the next version and revision, in this master's term.
pub(crate) fn next_version(
    master_context: &MasterContext<'_>,
    state: &NodeState,
    edited: &Document,
) -> Result<Document, Rejection> {
    let old = &state.durable().accepted;
    let term = master_context.term;
    let version = old.position.version.checked_add(1).ok_or(Rejection::EditPending)?;
    let revision = old.revision.checked_add(1).ok_or(Rejection::EditPending)?;
    let position = Position { term, version };
    let config = Arc::clone(&edited.config);
    Ok(Document { position, revision, config, ..edited.clone() })
}

impl ClusterConfig {
    /// Checks that an edit keeps the cluster's name, id and generation, and does not lower `term`.
    /// The check needs only the two configurations, so a client can run it too.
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

/// Checks that `changed` differs from the master's current cluster.yaml only in the attachment, the
/// data that is replicated along with the text (R78). Returns the document to replicate.
///
/// The master must have no pending edit. Members and timing do not change, so the lease needs no
/// check.
pub(crate) fn validate_attachment(
    state: &NodeState,
    changed: Document,
) -> Result<Document, Rejection> {
    let old = &state.durable().accepted;
    if !state.is_storage_writable() {
        return Err(Rejection::StorageFailed);
    }
    // `changed` is meant to update only the attached data, but it also carries a copy of the text
    // of cluster.yaml. If the text has been edited since that copy was made, reject the update,
    // because it would revert the edit.
    if changed.position != old.position && state.keeps(Rule::AttachmentKeepsEdit) {
        return Err(Rejection::EditPending);
    }

    let version = old.position.version.checked_add(1).ok_or(Rejection::EditPending)?;
    Ok(Document { position: Position { version, ..old.position }, ..changed })
}
