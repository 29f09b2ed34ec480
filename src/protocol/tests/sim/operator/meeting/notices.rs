//! Applies the effects of a query to a node, and spreads them to other nodes (R101, R103). The
//! parent module defines *ends*, *stays out* and *yields*.
//!
//! | notice | recipients | their reaction |
//! |---|---|---|
//! | this recovered cluster has ended | its other voters | end too, and pass the notice on |
//! | this recovered cluster has ended | the old voters | no longer stay out for this cluster |
//! | this old cluster has yielded | its other voters | yield too, and pass the notice on |
//!
//! Notices take no simulated time, so passing one on is a recursive call. A node passes a notice on
//! only if the notice has changed its state, which happens at most once. The recursion is therefore
//! no deeper than the number of machines.
//!
//! Every `usize` is the index of a machine. The predicates of `safeguards()` are always true,
//! except in mutation tests.

use crate::effects::Input;
use crate::meeting::Exclusions;
use crate::tests::sim::counters::Count;
use crate::tests::sim::world::World;

impl World {
    // ---- a recovered cluster ends ------------------------------------------------------------

    /// Shuts down the recovered cluster of `machine`: ends the node on `machine`, and notifies the
    /// other nodes. `cause` names the statistics counter to increment. Does nothing if that node
    /// has already stopped for good.
    pub(super) fn end_cluster(&mut self, machine: usize, cause: Count) {
        if self.may_run_daemon(machine) {
            self.end_node(machine, cause);
            self.announce_end(machine);
        }
    }

    /// Ends one node of a recovered cluster. Afterwards `may_run_daemon` is false for `machine`.
    fn end_node(&mut self, machine: usize, cause: Count) {
        self.watch_of_mut(machine).has_ended = true;
        self.silence(machine, cause);
    }

    /// Sends the notice that the cluster of `sender` has ended, first to its other voters and then
    /// to the old voters.
    pub(super) fn announce_end(&mut self, sender: usize) {
        for peer in self.notified_peers(sender) {
            // `end_node` makes `may_run_daemon` false. So each peer passes the notice on at most
            // once, and the recursion ends.
            if self.may_run_daemon(peer) {
                self.end_node(peer, Count::RecoveriesEnded);
                self.announce_end(peer);
            }
        }

        if self.safeguards().notifies_old_voters() {
            self.notify_old_voters(sender);
        }
    }

    /// Notifies the old voters that the cluster of `sender` has ended.
    fn notify_old_voters(&mut self, sender: usize) {
        let tag = self.generation(sender).tag();
        for voter in self.reachable_old_voters(sender) {
            if !self.is_still_in_old_cluster(voter) {
                continue;
            }

            // The voter can authenticate this notice only if its configuration lists the sender. An
            // unauthenticated notice (`stranger_ended`) has less effect. It lets the voter back
            // into elections only if the voter had left them because of an unauthenticated message
            // too.
            if self.lists(voter.machine, sender) {
                self.change_exclusions(voter.machine, |exclusions| exclusions.recovery_ended(tag));
            } else {
                self.change_exclusions(voter.machine, |exclusions| exclusions.stranger_ended(tag));
            }
        }
    }

    // ---- an old cluster yields ---------------------------------------------------------------

    /// Returns whether `machine` has recorded that its cluster has yielded.
    pub(super) fn has_yielded(&self, machine: usize) -> bool {
        self.watch_of(machine).exclusions.yielded_to().is_some()
    }

    /// If the cluster of `sender` has given way to a recovered cluster, `sender` tells its fellow
    /// voters.
    pub(super) fn announce_yield(&mut self, sender: usize) {
        let Some(tag) = self.watch_of(sender).exclusions.yielded_to() else { return };
        for peer in self.notified_peers(sender) {
            if self.has_yielded(peer) {
                continue;
            }

            // The peer gives way to the recovered cluster `tag` too, unless it knows that this
            // cluster has ended. It then passes the notice on. The recursion ends, because the
            // check above skips peers that have already given way.
            self.change_exclusions(peer, |exclusions| exclusions.peer_yielded(tag));
            if self.has_yielded(peer) {
                self.announce_yield(peer);
            }
        }
    }

    // ---- an old node stays out ---------------------------------------------------------------

    /// Applies `change` to the exclusions of `machine`, and returns its result. An exclusion is a
    /// reason for the node to stay out of elections. The node withdraws when the first one is
    /// added, and resumes when the last one is removed. No other node is notified.
    pub(super) fn change_exclusions<T>(
        &mut self,
        machine: usize,
        change: impl FnOnce(&mut Exclusions) -> T,
    ) -> T {
        let was_out = self.watch_of(machine).exclusions.is_out();
        let had_yielded = self.has_yielded(machine);

        let outcome = change(&mut self.watch_of_mut(machine).exclusions);
        let is_out = self.watch_of(machine).exclusions.is_out();
        let has_yielded = self.has_yielded(machine);

        if is_out && !was_out {
            self.counters.add(Count::OldNodesStayedOut);
            self.stay_out(machine);
        } else if was_out && !is_out && self.may_run_daemon(machine) {
            self.feed(machine, Input::Resume);
        }
        if has_yielded && !had_yielded {
            self.counters.add(Count::OldNodesYielded);
        }
        outcome
    }

    /// Makes the node on `machine` stay out of elections until it gets `Input::Resume`.
    pub(super) fn stay_out(&mut self, machine: usize) {
        self.feed(machine, Input::Withdraw { reason: "stays out".to_owned() });
    }

    // ---- recipients --------------------------------------------------------------------------

    /// Returns the voters to which `sender` sends notices within its own cluster. They must be
    /// reachable, and must accept `sender` as a member (`knows`).
    fn notified_peers(&self, sender: usize) -> Vec<usize> {
        if !self.safeguards().notifies_peers() {
            return Vec::new();
        }
        let Some(state) = self.running_state(sender) else { return Vec::new() };

        let voters = state.accepted.config.members.voters();
        let reachable = voters.filter_map(|voter| self.answering_machine(sender, voter));
        reachable.filter(|peer| self.knows(*peer, sender)).collect()
    }
}
