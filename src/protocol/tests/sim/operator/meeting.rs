//! Simulates how a recovered cluster finds another cluster, and how the two decide which of them
//! continues. The protocol's real code (`crate::meeting`) makes the decisions.
//!
//! The clusters from which a cluster was recovered are its *old* clusters. Two clusters that were
//! recovered separately from the same old cluster are *rivals*. Each voter of a recovered cluster
//! periodically *queries* the old voters: it sends a `Claim` and gets a `Verdict` back, which takes
//! no simulated time. A query can have three effects:
//!
//! | effect | applies to | meaning | lasts |
//! |---|---|---|---|
//! | *ends* | a recovered cluster | its nodes send no more messages | until `init --renew` |
//! | *stays out* | one old node | it neither votes nor runs for election | until the recovered cluster ends, or the daemon is restarted |
//! | *yields* | an old cluster | its master decides that all its voters stay out | until the recovered cluster ends |
//!
//! This file decides when to query, and evaluates the replies. Its entry points are `begin_watch`
//! and `run_watch_task`. The module `notices` spreads the effects to other nodes, and the module
//! `checks` verifies the outcome. Every `usize` is the index of a machine. The predicates of
//! `safeguards()` are always true, except in mutation tests.

mod checks;
mod notices;

use core::time::Duration;

use crate::durable::Durable;
use crate::meeting::{
    ASK_EVERY, Claim, Completion, DecisionWait, ESTABLISHED_AFTER, Exclusions, Leadership,
    NOTICE_EVERY, StartCause, Verdict, ends_beside_rival,
};
use crate::membership::Member;
use crate::recovery::Recovery;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::counters::Count;
use crate::tests::sim::operator::origin::GenerationId;
use crate::tests::sim::world::{Due, World};

/// The minimum pause between two scheduled rounds of queries.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The `instance_id` of the first daemon that runs on a machine.
const FIRST_INSTANCE: u64 = 1;

/// What one machine has learned about other clusters.
#[derive(Clone, Default)]
pub(super) struct Watch {
    // Used by a node of a recovered cluster:
    /// Whether this node's cluster has ended.
    pub(super) has_ended: bool,
    /// How long this node has been waiting for an old master to decide whether its cluster yields.
    wait: DecisionWait,
    /// The time of the next round of queries.
    next_round: TrueTime,

    // Used by a node of an old cluster:
    /// The recovered clusters in whose favor this node stays out of elections.
    exclusions: Exclusions,
    /// Whether the daemon last ended in an orderly way, or by an interruption such as a power loss.
    /// This decides whether the next daemon still stays out of elections for a recovered cluster
    /// (see `exclusions`).
    start_cause: StartCause,
}

/// A voter of an old cluster, which a recovered cluster queries to find out whether the old one is
/// still alive. The node may since have joined another cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
struct OldVoter {
    machine: usize,
    /// The old cluster in which the node was a voter.
    voted_in: GenerationId,
}

impl World {
    // ---- the daemon's start and its periodic task --------------------------------------------

    /// Sets up the `Watch`, the state with which a daemon looks out for other clusters after a
    /// recovery. Called when the daemon has just started, before it handles any input.
    pub(crate) fn begin_watch(&mut self, machine: usize) {
        if self.operators.is_none() {
            return;
        }
        self.note_founders();

        // Reset the `Watch`, except for its `exclusions`. They list the recovered clusters for
        // which this node stays out of elections, and they survive a power cut. After an orderly
        // restart, they are kept only if the node's whole cluster has given way.
        let watch = self.watch_of(machine);
        let cause = if self.safeguards().stores_exclusions() {
            watch.start_cause
        } else {
            StartCause::Restart
        };
        let exclusions = watch.exclusions.after(cause);
        let stays_out = exclusions.is_out();
        *self.watch_of_mut(machine) = Watch { exclusions, ..Watch::default() };
        if stays_out {
            self.stay_out(machine);
        }

        if self.generation(machine).is_recovered() && self.safeguards().queries_old_voters() {
            self.run_watch_task(machine);
        }
    }

    /// Records for the next start whether the daemon stopped in an orderly way or was interrupted,
    /// for example by a power loss.
    pub(crate) fn set_start_cause(&mut self, machine: usize, cause: StartCause) {
        if self.operators.is_some() {
            self.watch_of_mut(machine).start_cause = cause;
        }
    }

    /// Runs the periodic task of a daemon in a recovered cluster, and schedules its next run. The
    /// task asks the old cluster's voters whether that cluster is still running. Once the recovered
    /// cluster has shut down, the task keeps announcing that instead.
    pub(crate) fn run_watch_task(&mut self, machine: usize) {
        let instance_id = self.machines[machine].instance_id;
        let has_ended = self.watch_of(machine).has_ended;
        let pause = if has_ended { NOTICE_EVERY } else { PAUSE_MIN };
        self.queue.put(self.now.after(pause), Due::Watch { node: machine, instance_id });

        if !self.machines[machine].is_awake() {
            return;
        }
        if has_ended {
            return self.announce_end(machine);
        }

        // Old members that connect to this node learn of the recovery in the handshake.
        let callers = self.old_callers(machine);
        let tag = self.generation(machine).tag();
        for caller in &callers {
            self.deliver_claim(*caller, Claim { tag, is_complete: false, has_member_key: true });
        }

        // Ask the voters of the old cluster whether it is still running. Do so periodically, and at
        // once if one of its members has just connected.
        let is_due = !callers.is_empty() || self.watch_of(machine).next_round <= self.now;
        if is_due && self.may_query(machine) {
            self.query_old_voters(machine);
        }
    }

    // ---- the side that queries ---------------------------------------------------------------

    /// Returns whether `machine`, which belongs to a recovered cluster, queries the voters of the
    /// old cluster. It does if it is a running voter with a usable state.
    fn may_query(&self, machine: usize) -> bool {
        let Some(Durable { identity, accepted, .. }) = self.running_state(machine) else {
            return false;
        };
        let is_voter = accepted.config.members.voter(&identity.node, identity.storage).is_some();
        is_voter && self.may_run_daemon(machine)
    }

    /// Makes `asker`, a node of a recovered cluster, query each voter of the old clusters once.
    /// Shuts the recovered cluster down if the replies require it.
    fn query_old_voters(&mut self, asker: usize) {
        let tag = self.generation(asker).tag();
        let completion = self.completion(asker);
        let is_complete = completion == Completion::Complete;

        let mut verdicts = Vec::new();
        let mut must_end_for_rival = false;
        for voter in self.reachable_old_voters(asker) {
            if self.is_still_in_old_cluster(voter) {
                let has_member_key = self.lists(voter.machine, asker);
                let claim = Claim { tag, is_complete, has_member_key };
                verdicts.push(self.deliver_claim(voter.machine, claim));
            } else if let Some(remembered) = self.old_cluster(voter.machine, voter.voted_in) {
                // The voter has joined another cluster that was recovered from the same old
                // cluster. One of the two recovered clusters may have to shut down, and each side
                // checks whether that is its own. The voter does so only if it can authenticate
                // `asker`.
                let is_authenticated = remembered.lists(&self.machines[asker].id);
                must_end_for_rival |= self.must_end_for(asker, voter.machine);
                if is_authenticated && self.must_end_for(voter.machine, asker) {
                    self.end_cluster(voter.machine, Count::RivalsEnded);
                }
            }
        }
        self.schedule_next_round(asker, &verdicts);

        let now = self.now.since(TrueTime::default());
        let ending_verdict = self.watch_of_mut(asker).wait.ends_for(&verdicts, completion, now);
        if ending_verdict.is_some() {
            self.end_cluster(asker, Count::RecoveriesEnded);
        } else if must_end_for_rival {
            self.end_cluster(asker, Count::RivalsEnded);
        }
    }

    /// Schedules when `asker`, a node of a recovered cluster, next queries the voters of the old
    /// cluster. It does so soon if its own cluster has not had a master yet, or if an old cluster
    /// has yet to decide whether to give way.
    fn schedule_next_round(&mut self, asker: usize, verdicts: &[Verdict]) {
        let is_urgent =
            self.recovery(asker).awaits_first_master() || verdicts.contains(&Verdict::Undecided);
        let next_round = self.now.after(if is_urgent { PAUSE_MIN } else { ASK_EVERY });
        self.watch_of_mut(asker).next_round = next_round;
    }

    /// Returns whether the cluster of `machine` must shut down in favour of the cluster of `other`
    /// (R105). This applies if the two were recovered separately from the same old cluster.
    fn must_end_for(&self, machine: usize, other: usize) -> bool {
        let our_generation = self.generation(machine);
        let their_generation = self.generation(other);
        let is_old_cluster = self.safeguards().tells_old_clusters_from_rivals()
            && self.is_recovered_from(machine, other);
        let is_rival = our_generation != their_generation && !is_old_cluster;

        let ours = (self.recovery(machine), our_generation.tag());
        let theirs = (self.recovery(other), their_generation.tag());
        is_rival && self.may_run_daemon(other) && ends_beside_rival(ours, theirs)
    }

    /// Returns the first and the newest term of the recovered cluster of `machine`. Two separately
    /// recovered clusters compare these terms to decide which of them continues.
    fn recovery(&self, machine: usize) -> Recovery {
        let state = self.running_state(machine).expect("both sides of a query are running");
        let began = self.operator_state().lineage.first_term(self.generation(machine).index());
        Recovery { began, newest: state.accepted.position.term }
    }

    /// Returns whether `asker` considers the recovery of its cluster complete. For that, the
    /// operator must have removed the `forced` key from cluster.yaml, and the cluster must have had
    /// a master.
    fn completion(&self, asker: usize) -> Completion {
        let state = self.running_state(asker).expect("only a running daemon queries");
        let complete_from = self.origin(asker).complete_from;
        let is_key_removed = complete_from.is_some_and(|from| state.committed.revision >= from);
        if is_key_removed && !self.recovery(asker).awaits_first_master() {
            Completion::Complete
        } else {
            Completion::Incomplete
        }
    }

    // ---- the side that replies ---------------------------------------------------------------

    /// Delivers the `claim` of a recovered cluster to `receiver`, a node of an old cluster, and
    /// returns the reply. The claim may make the receiver stay out of elections, or make its whole
    /// cluster give way.
    fn deliver_claim(&mut self, receiver: usize, claim: Claim) -> Verdict {
        let machine = &self.machines[receiver];
        let Some(daemon) = machine.node.as_ref() else { return Verdict::NoMaster };
        if !self.may_run_daemon(receiver) {
            return Verdict::NoMaster;
        }

        // In a long-established cluster, each machine's first daemon counts as having started long
        // before the simulation.
        let mut standing = daemon.standing(machine.clocks.read(self.now));
        if self.plan.is_established && machine.instance_id == FIRST_INSTANCE {
            standing.uptime += ESTABLISHED_AFTER;
        }

        // If the receiver's cluster has given way to a recovered cluster, it should have no master.
        // So if the receiver still follows one, that master may have missed the notice to give way.
        // Send it again.
        let had_yielded = self.has_yielded(receiver);
        if had_yielded && standing.leadership == Leadership::Follower {
            self.announce_yield(receiver);
        }

        let verdict =
            self.change_exclusions(receiver, |exclusions| exclusions.meet(standing, claim));
        if !had_yielded && self.has_yielded(receiver) {
            self.announce_yield(receiver);
        }
        verdict
    }

    /// Delivers a delayed claim that the recovery of `asker` is complete. Scripted scenarios call
    /// this.
    pub(crate) fn hear_late_claim(&mut self, receiver: usize, asker: usize) {
        let tag = self.generation(asker).tag();
        self.deliver_claim(receiver, Claim { tag, is_complete: true, has_member_key: true });
    }

    // ---- which machines reach each other -----------------------------------------------------

    /// The cluster of `asker` was recovered from one or more old clusters. Returns those voters of
    /// the old clusters that `asker` can reach.
    fn reachable_old_voters(&self, asker: usize) -> Vec<OldVoter> {
        let mut reachable = Vec::new();
        for old in &self.origin(asker).old_clusters {
            for voter in old.voters() {
                if let Some(machine) = self.answering_machine(asker, voter) {
                    reachable.push(OldVoter { machine, voted_in: old.generation });
                }
            }
        }
        reachable
    }

    fn is_still_in_old_cluster(&self, voter: OldVoter) -> bool {
        self.generation(voter.machine) == voter.voted_in
    }

    /// Returns the machines that keep connecting to `machine`, a node of a recovered cluster. They
    /// are still in the old cluster, whose configuration lists that node.
    fn old_callers(&self, machine: usize) -> Vec<usize> {
        let mut callers = Vec::new();
        for old in &self.origin(machine).old_clusters {
            for member in &old.members {
                let Some(caller) = self.answering_machine(machine, member) else { continue };
                if self.generation(caller) == old.generation && self.lists(caller, machine) {
                    callers.push(caller);
                }
            }
        }
        callers
    }

    /// Returns the machine that answers when `caller` connects to `member`. Returns `None` if that
    /// machine is unreachable, is paused, or is `caller` itself.
    fn answering_machine(&self, caller: usize, member: &Member) -> Option<usize> {
        let callee = self.at_address(&member.id)?;
        let is_answering = self.answers(caller, member) && self.machines[callee].is_awake();
        (callee != caller && is_answering).then_some(callee)
    }

    /// Returns whether `machine` can authenticate the node on `other`. It can if its accepted or
    /// its committed configuration lists that node. The two machines may be in different clusters.
    fn lists(&self, machine: usize, other: usize) -> bool {
        let Some(state) = self.running_state(machine) else { return false };
        let id = &self.machines[other].id;
        let documents = [&state.accepted, &state.committed];
        documents.iter().any(|document| document.config.members.find(id).is_some())
    }

    // ---- accessors ---------------------------------------------------------------------------

    /// Returns the durable state of the daemon on `machine`, or `None` if the daemon is down.
    fn running_state(&self, machine: usize) -> Option<&Durable> {
        self.machines[machine].node.as_ref().map(|daemon| daemon.durable())
    }

    fn watch_of(&self, machine: usize) -> &Watch {
        &self.operator_state().watches[machine]
    }

    fn watch_of_mut(&mut self, machine: usize) -> &mut Watch {
        &mut self.operator_state_mut().watches[machine]
    }
}
