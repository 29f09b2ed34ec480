//! Read access to the node's state.
//!
//! `view`, `status` and the copies of cluster.yaml take the driver's lock briefly. `snapshot` and
//! `last_confirmation` return values that are published after each input, and do not take it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_network::ConnectionStatus;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::Input;
use quorate_protocol::holders::HolderRecord;
use quorate_protocol::message::Message;
use quorate_protocol::status::{CurrentRole, RankedMember, Status};
use quorate_protocol::types::{Moment, NodeId, Position, Term};
use quorate_storage::input_sink::ClusterState;
use quorate_system::clock;
use quorate_system::thread::lock;

use super::{Core, Driver};
use crate::core::counters::Counters;
use crate::core::hook_results::HookResults;
use crate::core::snapshot::Snapshot;
use crate::core::stall_detector::LoopProgress;
use crate::core::tenants::StopTime;

/// A consistent view of this node's state. All fields except `connections` are read under a single
/// acquisition of the driver's lock.
#[derive(Clone, Debug)]
pub struct View {
    /// The node's role, term and peers.
    pub status: Status,
    /// All members, in the order in which they would become master.
    pub ranking: Vec<RankedMember>,
    /// The latest committed cluster.yaml.
    pub committed: Document,
    /// The latest cluster.yaml on this node, whether or not it is committed. See
    /// [`Driver::accepted`].
    pub accepted: Document,
    /// The replicated list of nodes that may still hold resources that they set up as master.
    pub holder_record: HolderRecord,
    /// What a planned stop is waiting for, such as a running job. `None` if no planned stop is in
    /// progress.
    pub waits_for: Option<StopTime>,
    pub connections: BTreeMap<NodeId, ConnectionStatus>,
}

impl Driver {
    /// Returns a complete view of this node's state. Takes the lock briefly.
    pub fn view(&self) -> View {
        let connections = self.connections();
        let mut core = self.lock();
        let now = clock::now();

        View {
            status: core.status(now),
            ranking: core.node.ranking(now),
            committed: core.node.committed().clone(),
            accepted: core.node.durable().accepted.clone(),
            holder_record: core.holder_record().clone(),
            waits_for: core.tenants.waits_for(),
            connections,
        }
    }

    /// Returns the node's current status. Takes the lock briefly.
    pub fn status(&self) -> Status {
        self.lock().status(clock::now())
    }

    pub fn name(&self) -> &NodeId {
        &self.name
    }

    pub fn committed(&self) -> Document {
        self.lock().node.committed().clone()
    }

    /// Returns the latest cluster.yaml that this node has stored, whether or not it is committed.
    ///
    /// A node that is removed from the cluster receives the new cluster.yaml, but is never told
    /// that it was committed. This method is therefore the only way for the node to see its
    /// removal.
    pub fn accepted(&self) -> Document {
        self.lock().node.durable().accepted.clone()
    }

    /// Returns whether this node is the one that accepts or rejects edits of cluster.yaml.
    ///
    /// Normally that is the acting master. While maintenance has stopped all services, no node acts
    /// as master, so the winner of the election has this job instead (R77).
    pub(crate) fn is_in_charge(&self) -> bool {
        let snapshot = self.snapshot();
        let is_acting = self.acting().term_at(clock::now()).is_some();
        let is_elected_in_maintenance =
            snapshot.place.is_suspended && snapshot.summary.current_role == CurrentRole::Winner;
        is_acting || is_elected_in_maintenance
    }

    /// Returns the latest term in which another master may have acted before this node won the
    /// election for `term`. Returns `None` unless `term` is the last term that this node has won.
    ///
    /// The result is the term of the cluster.yaml that this node had just before the election.
    /// Every master commits cluster.yaml under its own term before it acts. If one had acted in a
    /// later term, this node would have had that master's version (R18).
    pub(crate) fn inherited_term(&self, term: Term) -> Option<Term> {
        let won = self.lock().won?;
        (won.term == term).then_some(won.inherited_term)
    }

    /// Returns the services whose last failure on this node had a cause that would affect every
    /// node (R177).
    pub(crate) fn shared_failures(&self) -> BTreeSet<String> {
        self.lock().announced_shared_failures.iter().map(ToString::to_string).collect()
    }

    /// Returns the information about the cluster that other nodes may query. Takes the lock
    /// briefly.
    pub(super) fn state_of_cluster(&self) -> ClusterState {
        let core = self.lock();
        let now = clock::now();
        let master = core.status(now).master.map(|master| master.id);
        let standing = core.node.standing(now);

        let durable = core.node.durable();
        let accepted = durable.accepted.clone();
        let committed = durable.committed.clone();
        ClusterState { accepted, committed, master, standing }
    }

    /// Returns the snapshot that was published after the last step of the state machine. Does not
    /// take the driver's lock.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot_cell.read()
    }

    /// Publishes a new snapshot of this node's state. An elected node may not act as master until
    /// its watchdog is ready and former masters are fenced. Until then, its role is shown as
    /// `Winner`, not as `Master`.
    pub(super) fn publish(&self, core: &Core, now: Moment) {
        let mut summary = core.node.summary(now);
        if core.tenants.is_held() && summary.current_role == CurrentRole::Master {
            summary.current_role = CurrentRole::Winner;
        }

        // Keep `place`, the node's role according to cluster.yaml, from the previous snapshot.
        // `apply_document_change` keeps that field up to date.
        let place = self.snapshot_cell.read().place;
        self.snapshot_cell.put(Snapshot {
            summary,
            place,
            lease_owner: core.node.lease_owner(now),
        });
    }

    /// Returns the latest heartbeat in which the master confirmed that this node's committed
    /// cluster.yaml is up to date. Does not take the driver's lock.
    ///
    /// This kind of confirmation has nothing to do with `quorate fence-confirm`.
    pub fn last_confirmation(&self) -> Option<CommitHeartbeat> {
        lock(&self.commit_heartbeat).clone()
    }

    /// Stores the master's `heartbeat` if it shows that this node's committed cluster.yaml is up to
    /// date. Call this after the state machine has processed the heartbeat.
    ///
    /// A new master may not know everything that earlier masters have committed. Its heartbeats are
    /// therefore ignored until it has made a commit in its own term (R19).
    pub(super) fn store_commit_heartbeat(&self, core: &Core, heartbeat: Option<CommitHeartbeat>) {
        let Some(heartbeat) = heartbeat else { return };

        let is_from_current_master = heartbeat.term >= core.node.durable().term;
        let has_committed_in_own_term = heartbeat.committed.term == heartbeat.term;
        let is_up_to_date = heartbeat.committed <= core.node.committed().position;
        if is_from_current_master && has_committed_in_own_term && is_up_to_date {
            *lock(&self.commit_heartbeat) = Some(heartbeat);
        }
    }

    /// Returns the counters for the metrics. Does not take the driver's lock.
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the latest results of the hooks. Does not take the driver's lock.
    pub(crate) fn hook_results(&self) -> &HookResults {
        &self.hook_results
    }

    /// Returns the progress counters of the election loop. They can be read without the lock.
    pub(crate) fn loop_progress(&self) -> &LoopProgress {
        &self.loop_progress
    }
}

impl Core {
    /// Returns the node's status. An elected node may not act as master until its watchdog is ready
    /// and former masters are fenced. Until then, its role is reported as `Winner`, not as
    /// `Master`.
    pub(super) fn status(&self, now: Moment) -> Status {
        let mut status = self.node.status(now);
        if self.tenants.is_held() && status.current_role == CurrentRole::Master {
            status.current_role = CurrentRole::Winner;
            status.acting_until = None;
        }
        status
    }
}

/// A heartbeat from the master, which tells the position (term and version) of the latest
/// cluster.yaml that the master has committed (M13).
#[derive(Clone, Debug)]
pub struct CommitHeartbeat {
    pub master: NodeId,
    /// When the heartbeat arrived.
    pub at: Moment,
    /// Whether the heartbeat's sender was already acting as master, rather than only elected.
    pub is_acting: bool,
    /// The sender's term.
    term: Term,
    /// The position (term and version) of the latest cluster.yaml that the heartbeat's sender has
    /// committed.
    committed: Position,
}

impl CommitHeartbeat {
    /// Returns the commit information in `input`, or `None` if `input` is not a heartbeat.
    pub(super) fn of(input: &Input, at: Moment) -> Option<Self> {
        let Input::Received { from, message: Message::Heartbeat(beat) } = input else {
            return None;
        };

        Some(Self {
            master: from.clone(),
            at,
            is_acting: beat.is_acting,
            term: beat.term,
            committed: beat.committed,
        })
    }
}
