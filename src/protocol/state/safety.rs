//! The state on which "never two masters" (P1) rests, and the argument for it.
//!
//! 1. **A term has one winner.** A candidate needs the votes of a majority
//!    ([`Candidate::advance`]). A voter gives one vote per term ([`VoteContext::vote`]), and sends
//!    it only when it is on disk ([`NodeState::send_after_vote`]).
//! 2. **A voter that acknowledges a heartbeat gives a promise** ([`follower::on_heartbeat`]). Until
//!    the promise expires, the voter neither votes for another node nor runs for election
//!    ([`VoteContext::check_free_to_vote`]).
//! 3. **A master acts only under a lease,** which lasts while the master and the voters that are
//!    bound by promises are a majority ([`LeaseRenewal::lease_end`]). The master counts a promise
//!    from before the voter gave it ([`LeaseRenewal::supported`]), and shortens it by the drift of
//!    both clocks ([`Timing::lease_length`]). The lease therefore ends before those promises do.
//! 4. **The master's processes are dead before its lease ends** ([`LeaseRenewal::acting_until`]).
//!    Their supervisors enforce the last deadline that they got, even if the daemon hangs. A
//!    supervisor may miss any later order, so every deadline that was issued must stay safe. It
//!    does, because no promise is ever shortened ([`NodeState::promise`]). Until [`tenants`]
//!    reports the processes dead, the node gives no vote and no promise.
//! 5. **Any two majorities share a node.** A successor thus needs the vote of the old master, or of
//!    a voter that supports the old lease. Neither votes while the old processes can run. A node
//!    that has voted refuses the heartbeats of earlier terms, so the old lease cannot be renewed.
//!
//! Three events need more rules:
//!
//! - **A restart.** The node has forgotten its promises and its lease, so it stays out of elections
//!   until the longest one must have expired (`quiet_until`). A node that has lost its disk does
//!   not count at all ([`NodeState::is_voter_with_disk`]), and returns only by two changes of
//!   voters.
//! - **The early end of a promise.** A master releases its term only after its processes are dead
//!   ([`Master::finish`]). The heartbeat of a later master also replaces a promise. That
//!   master has already won, so by step 5 the old processes are dead.
//! - **A change of voters.** As in Raft, majorities keep overlapping. An edit adds or removes one
//!   voter ([`membership_change::check`]), and only after the previous version is committed in the
//!   master's term ([`edit_check::check_readiness`]). A candidacy is tied to one version, and a
//!   voter with a newer one refuses it. A winner therefore has the last committed voters or the
//!   next ones, and until the commit, the lease needs both majorities. A deadline from before the
//!   edit is supported by a majority of the former voters, which overlaps every new majority. The
//!   next change waits until the present voters support that deadline too
//!   ([`edit_check::check_issued_deadlines`]).
//!
//! A shorter timing, edited or automatic, also moves the deadline to an earlier time. That needs no
//! rule, because the longer promises keep running. The only voter needs no promise at all (step 4).
//!
//! The argument assumes that clocks keep within `timing.drift`, that a disk keeps what it has
//! confirmed and is never cloned, that the kernel runs a supervisor and ends a killed process in
//! time, and that no member lies. A master that finds a voter's clock too fast shortens its lease
//! (R27), but that limits the harm only if the supervisors get the order. The argument covers one
//! cluster: `identity` deals with a second one, from a repeated founding or a forced recovery. A
//! unit, a mount or an address can outlive the master's processes, and [`holders`] tracks those.
//! `contrib/doc/guarantees.md` has the exact limits.
//!
//! [`Candidate::advance`]: crate::roles::candidate::Candidate::advance
//! [`VoteContext::vote`]: crate::state::vote::VoteContext::vote
//! [`VoteContext::check_free_to_vote`]: crate::state::vote::VoteContext::check_free_to_vote
//! [`NodeState::send_after_vote`]: crate::state::node_state::NodeState::send_after_vote
//! [`NodeState::promise`]: crate::state::node_state::NodeState::promise
//! [`Master::finish`]: crate::roles::master::Master::finish
//! [`follower::on_heartbeat`]: crate::roles::follower::on_heartbeat
//! [`LeaseRenewal::lease_end`]: crate::roles::lease_renewal::LeaseRenewal::lease_end
//! [`LeaseRenewal::supported`]: crate::roles::lease_renewal::LeaseRenewal::supported
//! [`LeaseRenewal::acting_until`]: crate::roles::lease_renewal::LeaseRenewal::acting_until
//! [`membership_change::check`]: crate::roles::membership_change::check
//! [`edit_check::check_readiness`]: crate::roles::edit_check::check_readiness
//! [`edit_check::check_issued_deadlines`]: crate::roles::edit_check::check_issued_deadlines
//! [`NodeState::is_voter_with_disk`]: crate::state::node_state::NodeState::is_voter_with_disk
//! [`Timing::lease_length`]: crate::data::timing::Timing::lease_length
//! [`tenants`]: crate::mastership::tenants
//! [`holders`]: crate::mastership::holders

use alloc::collections::BTreeMap;

use crate::data::durable::Durable;
use crate::data::types::{Moment, NodeId, Term, Words};
use crate::data::undo::ReleasedTerm;
use crate::state::activity::Activity;
use crate::state::disk_state::DiskState;
use crate::state::lease::Promise;

/// The fields that keep this node from helping to make a second master, in any role. What lasts
/// only for one term belongs to the roles: see `Candidate`, `LeaseRenewal` and `Replication`.
#[derive(Clone, Hash, Debug)]
pub(crate) struct SafetyState {
    /// The term, the vote, the members and the length of the longest promise, and how much of this
    /// has reached the disk.
    pub(crate) disk_state: DiskState,
    /// This node's last promise not to vote for any node other than one master. That master's
    /// release clears it, but its expiry does not.
    pub(crate) promise: Option<Promise>,
    /// Until when this node must neither vote nor run for election, because a promise or lease of
    /// the previous process may still be running (R12).
    pub(super) quiet_until: Option<Moment>,
    /// The state of the processes that run because this node is master.
    pub(crate) activity: Activity,
    /// The last term for which this node has recognized a master, and that master (R10).
    pub(crate) master_of: Option<(Term, NodeId)>,
    /// The latest term that each former master has released.
    pub(crate) releases: BTreeMap<NodeId, ReleasedTerm>,
    /// The term in which an earlier daemon on this node crashed as master. Set once this daemon has
    /// released that term on its behalf (R79).
    pub(crate) crashed_in: Option<Term>,
    /// The reason why this node has withdrawn from the cluster although its disk works, for example
    /// because a forced recovery has replaced the cluster (R101).
    pub(crate) withdrawn: Option<Words>,
}

impl SafetyState {
    pub(super) fn new(durable: Durable, now: Moment) -> Self {
        // The quiet period must outlast the longest promise that this node gave before its restart,
        // which may exceed the current `dead_after` (R12).
        let longest_promise = durable.promise_high_water;
        let quiet_until =
            if longest_promise.is_zero() { None } else { Some(now.after(longest_promise)) };

        Self {
            disk_state: DiskState::new(durable, now),
            promise: None,
            quiet_until,
            activity: Activity::Idle,
            master_of: None,
            releases: BTreeMap::new(),
            crashed_in: None,
            withdrawn: None,
        }
    }
}
