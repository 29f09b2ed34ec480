//! Drives one simulated run from beginning to end.
//!
//! A run first injects random faults. It then repairs everything and enters the *calm*, in which it
//! checks liveness: a master is elected, stays master, and can hand over quickly. This module
//! prints nothing. The caller reports the outcome.
//!
//! Durations are often multiples of a *promise*: the time for which a voter promises a master not
//! to vote for another node. A failed check is stored in `World::broken`, and ends the run.

use core::time::Duration;

use super::random::Draw;
use crate::durable::Document;
use crate::effects::{ClientRequest, Fitness, Input};
use crate::membership::{Member, Membership, Policy};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::disk::Health;
use crate::tests::sim::faults::{Kind, Undo, both};
use crate::tests::sim::missing::Missing;
use crate::tests::sim::network::Weather;
use crate::tests::sim::plan::{Ending, Plan};
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::{Due, World};
use crate::types::Term;

/// The minimum and maximum latency of a disk write after the faults have ended.
pub(crate) const CALM_DISK: (Duration, Duration) =
    (Duration::from_micros(200), Duration::from_millis(4));
/// The maximum clock drift after the faults have ended.
const CALM_DRIFT_PPM: i64 = 200;
/// The maximum number of new terms that a faulty voter may cause by rejecting every heartbeat. If
/// there are more during the test, the cluster counts as failing to settle.
const REFUSED_TERMS_MAX: u64 = 40;
/// The maximum number of times that a handover is requested before the test fails.
const HANDOVER_TRIES: u32 = 20;

/// Runs one seed, with all safeguards or without the `missing` one. The returned `World` holds the
/// outcome.
pub(crate) fn run_seed(seed: u64, missing: Option<Missing>, detail: Detail) -> World {
    let mut draw = Draw::new(seed);
    let plan = Plan::draw(&mut draw);
    let mut world = World::new(plan, draw, missing, detail);
    world.run_all_phases();
    world
}

impl World {
    /// Performs the whole run: the phase with faults, the repairs, and the final checks.
    pub(crate) fn run_all_phases(&mut self) {
        self.trace.note(self.now, format_args!("{:?}", self.plan));
        self.is_stormy = true;
        if !self.is_scripted {
            self.next_strike();
        }
        self.run_for(self.plan.stormy);

        self.calm_down();
        self.repair_hooks();

        // The operators' commands may have left the cluster without a majority, so a run with
        // operators skips the liveness checks.
        if self.operators.is_some() {
            self.let_clusters_meet();
            self.counters.add(Count::ClustersOperated);
            self.counters.lived = self.now.since(TrueTime::default());
            return;
        }

        if !self.is_stranded() {
            self.put_in_order();
            self.end();
        }

        self.check_linearizability();
        if self.plan.churns {
            self.counters.add(Count::ClustersThatChurned);
        }
        self.counters.lived = self.now.since(TrueTime::default());
    }

    /// Connects all machines with each other, so that any conflicting clusters that the operators
    /// have created find each other. Then checks that at most one of those clusters continues.
    fn let_clusters_meet(&mut self) {
        for node in 0..self.plan.size {
            for peer in 0..node {
                for (from, to) in both(node, peer) {
                    self.open_soon(from, to);
                }
            }
        }

        // Give the clusters time to find each other. Until `lineage.meet()` is called, the
        // invariant checks tolerate two masters with the same cluster id. Afterwards, that is a
        // violation.
        let limit = self.plan.election_limit();
        self.run_for(limit);
        if let Some(operators) = self.operators.as_mut() {
            operators.lineage.meet();
        }
        self.run_for(limit);
        self.check_meeting();
    }

    /// Plays the final scenario of the plan, and checks that the cluster then settles.
    fn end(&mut self) {
        match self.plan.ending {
            Ending::Brief | Ending::AllWell => self.await_master(),
            Ending::MasterLost => self.lose_the_master(),
            Ending::WinnerDeaf => self.deafen_a_winner(),
            Ending::FollowerLost => self.lose_a_follower(),
            Ending::VoterRefuses => self.suffer_a_refuser(),
            Ending::FollowerReturns => self.miss_a_follower(),
            Ending::MasterSickens => self.sicken_the_master(),
        }

        if self.plan.ending != Ending::Brief {
            self.settle();
            // A voter that rejects every heartbeat keeps disturbing the cluster, so the remaining
            // checks do not apply.
            if self.refuser.is_none() {
                self.watch();
                self.hand_over();
            }
        }
    }

    /// Checks with a third-party checker that the edits and reads of the clients are linearizable.
    fn check_linearizability(&mut self) {
        self.look_at_document();
        if self.broken.is_none() && !self.editing.record().is_linearizable() {
            let detail = format!("{:?}", self.editing.record());
            self.fail("P4", "edits take effect one after the other while they are asked", detail);
        }
    }

    /// Advances the simulation by `span`.
    pub(crate) fn run_for(&mut self, span: Duration) {
        let limit = self.now.after(span);
        while self.advance(limit) {}
    }

    /// Advances the simulation until `condition` holds, but by at most `span`. Returns whether the
    /// condition was met.
    pub(crate) fn run_until(&mut self, span: Duration, condition: impl Fn(&Self) -> bool) -> bool {
        let limit = self.now.after(span);
        while !condition(self) {
            if !self.advance(limit) {
                return condition(self);
            }
        }
        true
    }

    /// Ends all faults: repairs the links, disks and clocks, and starts every daemon that is down.
    fn calm_down(&mut self) {
        self.trace.note(self.now, format_args!("CALM"));
        // Cancel the faults that are still scheduled. They are tagged with the current `epoch`, and
        // are ignored once it has changed.
        self.epoch += 1;
        self.is_stormy = false;
        self.plan.disk = CALM_DISK;

        // Drop the messages that are still delayed, because their late arrival would be another
        // fault.
        let soon = self.now.after(Weather::FAIR.delay_max);
        self.network.clear_up(soon);
        self.queue.forget_after(soon, |due| matches!(due, Due::Deliver { .. }));

        for node in 0..self.plan.size {
            for peer in 0..self.plan.size {
                if self.network.mend_wholly(node, peer) {
                    self.open_soon(node, peer);
                }
            }

            self.machines[node].disk.latency = CALM_DISK;
            self.resume(node);
            self.resume_client(node);
            self.feed(node, Input::Condition(Fitness::default()));

            let drift = [-CALM_DRIFT_PPM, 0, CALM_DRIFT_PPM];
            let rates = (self.draw.pick(&drift), self.draw.pick(&drift));
            self.set_clock_rates(node, rates);

            if self.machines[node].disk.health == Health::Full {
                // A full disk gets free space again, and the daemon has to recover without a
                // restart.
                self.machines[node].disk.health = Health::Sound;
            }
            // Unlike a full disk, a failed disk cannot be repaired while the daemon runs, so kill
            // the daemon first.
            if self.machines[node].disk.health != Health::Sound {
                self.crash(node);
                self.machines[node].disk.health = Health::Sound;
            }

            self.queue.put(self.now, Due::Start { node });
        }
    }

    /// Fails the run unless a master acts within the election limit (P7).
    fn await_master(&mut self) {
        let limit = self.plan.election_limit();
        self.await_master_within(limit);
    }

    fn await_master_within(&mut self, limit: Duration) {
        let has_master = self.run_until(limit, |world| world.acting().is_some());
        if !has_master && self.broken.is_none() {
            let detail = format!("nobody acts after {limit:?} of calm");
            self.fail("P7", "there is a master soon after a majority can talk", detail);
        }
    }

    /// Returns the acting master, or `None` if there is none or the run has already failed.
    fn master_unless_failed(&self) -> Option<usize> {
        if self.broken.is_some() { None } else { self.acting() }
    }

    /// Kills every daemon, schedules its immediate restart, and waits until the programs of the old
    /// master have exited.
    fn restart_all_daemons(&mut self) {
        for node in 0..self.plan.size {
            self.crash(node);
            self.queue.put(self.now, Due::Start { node });
        }
        self.run_until(self.plan.longest_promise(), |world| world.acting().is_none());
    }

    /// Kills the master for good, if the cluster can do without it, and waits for a successor.
    fn lose_the_master(&mut self) {
        self.await_master();
        let Some(master) = self.master_unless_failed() else { return };
        if !self.can_spare(master) {
            return;
        }

        if self.draw.one_in(2) {
            self.miss_an_edit(master);
            // The edit may have changed the set of voters, so check again that the cluster still
            // has a majority without the master.
            if !self.can_spare(master) {
                return;
            }
        }

        self.machines[master].is_gone = true;
        self.crash(master);
        self.run_until(self.plan.longest_promise(), |world| world.acting().is_none());
        self.await_master();
        self.counters.add(Count::LosersOfMasterRecovered);
    }

    /// Makes an edit on `master` while one follower is cut off from it, so that the follower misses
    /// the edit.
    fn miss_an_edit(&mut self, master: usize) {
        let heartbeat = self.plan.settings[0].timing.heartbeat();
        // Pick any node other than the master.
        let follower = (master + 1 + self.draw.index(self.plan.size - 1)) % self.plan.size;
        self.cut_for(both(master, follower).to_vec(), heartbeat * 2);
        self.edit(master);
        self.run_for(heartbeat);
    }

    /// Restarts all nodes, and drops all messages to the first winner of an election. The cluster
    /// must still get a master.
    fn deafen_a_winner(&mut self) {
        self.restart_all_daemons();

        self.deafens_winner = true;
        let limit = self.plan.election_limit() + self.plan.longest_promise() * 2;
        self.await_master_within(limit);
        self.counters.add(Count::DeafWinnersRecovered);
    }

    /// Kills one follower for good, if the cluster can do without it. Then checks that the cluster
    /// still has a master.
    fn lose_a_follower(&mut self) {
        self.await_master();
        let acting = self.acting();
        let follower = (0..self.plan.size).rev().find(|node| acting != Some(*node));
        if let Some(follower) = follower.filter(|follower| self.can_spare(*follower)) {
            self.machines[follower].is_gone = true;
            self.crash(follower);
        }
        self.await_master();
    }

    /// Checks that a voter that answers every heartbeat with a later term causes only a few changes
    /// of term (R17).
    fn suffer_a_refuser(&mut self) {
        let refuser = self.draw.index(self.plan.size);
        if !self.can_spare(refuser) {
            return self.await_master();
        }

        self.refuser = Some(refuser);
        let before = self.highest_term().0;
        let limit = self.plan.election_limit() + self.plan.longest_promise() * 2;
        self.await_master_within(limit);
        self.run_for(self.plan.longest_promise() * 4);

        let terms = self.highest_term().0 - before;
        if terms > REFUSED_TERMS_MAX && self.broken.is_none() {
            let detail = format!("{terms} terms because of {}", configs::name(refuser));
            self.fail("P7", "one voter that refuses for ever ends few terms", detail);
        }
        self.counters.add(Count::RefusersSuffered);
    }

    /// Checks that a follower that is cut off causes no change of master or term, neither during
    /// its absence nor on its return (P10).
    fn miss_a_follower(&mut self) {
        self.await_master();
        self.settle();
        let Some(master) = self.master_unless_failed() else { return };
        let others: Vec<usize> = (0..self.plan.size).filter(|node| *node != master).collect();
        let follower = self.draw.pick(&others);
        // A failback would legitimately change the master, and so spoil this check.
        if !self.can_spare(follower) || self.may_fail_back(master) {
            return;
        }

        let activations_before = self.history.activations.len();
        let term_before = self.highest_term();
        let kinds = [Kind::Isolation, Kind::Deaf, Kind::Mute];
        let links = if self.draw.one_in(2) {
            both(master, follower).to_vec()
        } else {
            let kind = self.draw.pick(&kinds);
            self.links_of(kind, follower)
        };

        let promise = self.promise();
        let lasts = self.draw.between(promise, promise * 4);
        self.cut_for(links, lasts);
        self.run_until(lasts + promise * 3, |world| world.acting() != Some(master));

        let is_same = self.history.activations.len() == activations_before
            && self.highest_term() == term_before
            && self.acting() == Some(master);
        if !is_same && self.broken.is_none() {
            let detail = format!("{} missed: {:?}", configs::name(follower), self.acting());
            self.fail("P10", "a node that is cut off and comes back moves nothing", detail);
        }
        self.counters.add(Count::FollowersReturned);
    }

    /// Checks that an unhealthy master hands over to a healthy node, and that a master is still
    /// elected if all nodes are unhealthy (R69).
    fn sicken_the_master(&mut self) {
        self.await_master();
        self.settle();
        let Some(master) = self.master_unless_failed() else { return };
        let mut successors = (0..self.plan.size).filter(|node| *node != master);
        if !successors.any(|node| self.can_lead(node)) {
            return;
        }

        self.sicken(master);
        let limit = self.plan.election_limit() + self.plan.longest_promise() * 2;
        let gave_way = self.run_until(limit, |world| world.acting().is_some_and(|n| n != master));
        if !gave_way && self.broken.is_none() {
            let detail = format!("{} leads on", configs::name(master));
            self.fail("P8", "a master that is not healthy gives way to one that is", detail);
        }

        // Force a new election in which every node is unhealthy.
        self.restart_all_daemons();
        for node in 0..self.plan.size {
            self.sicken(node);
        }
        self.await_master_within(limit);

        for node in 0..self.plan.size {
            self.undo(Undo::Cure(node));
        }
        self.counters.add(Count::SickMastersRelieved);
    }

    /// Returns whether an automatic failback from `master` to a preferred node is still possible.
    fn may_fail_back(&self, master: usize) -> bool {
        let document = self.machines[master].node.as_ref().map(|node| node.committed());
        let has_failback = document.and_then(configs::failback_after).is_some();
        has_failback && !self.is_best(master)
    }

    /// Returns the highest term of any running node.
    fn highest_term(&self) -> Term {
        let nodes = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        nodes.map(|node| node.durable().term).max().unwrap_or_default()
    }

    /// Waits for the after-effects of the faults to pass, such as unfinished handovers and the
    /// pauses after a step-down or before a failback. A master must then be acting.
    fn settle(&mut self) {
        let limit = self.plan.election_limit();
        self.run_for(limit);
        if !self.somebody_acts() && self.broken.is_none() {
            let detail = "somebody acted and then nobody, without a fault".to_owned();
            self.fail("P7", "there is a master soon after a majority can talk", detail);
        }
    }

    /// Returns whether a node acts as master. Waits for up to the longest `dead_after` of this run,
    /// in case a handover is in progress.
    fn somebody_acts(&mut self) -> bool {
        let limit = self.plan.longest_promise();
        self.run_until(limit, |world| world.acting().is_some())
    }

    /// Returns the latest accepted configuration of each node, whether or not its daemon is
    /// running.
    pub(crate) fn documents(&self) -> impl Iterator<Item = &Document> {
        (0..self.machines.len()).filter_map(|node| self.document_at(node))
    }

    /// Returns the latest configuration that `node` has accepted, or `None` if the node has no
    /// state.
    pub(crate) fn document_at(&self, node: usize) -> Option<&Document> {
        let machine = &self.machines[node];
        if machine.is_away {
            return None;
        }
        let record = machine.node.as_ref().map(|node| node.durable());
        Some(&record.unwrap_or_else(|| machine.disk.record()).accepted)
    }

    /// Returns the members of the newest configuration on any node.
    pub(crate) fn members(&self) -> &Membership {
        let newest = self.documents().max_by_key(|document| document.position);
        &newest.expect("there is a machine").config.members
    }

    /// Returns whether `node` can be master: its role allows it, it still has its listed disk, and
    /// no link to it is cut.
    pub(crate) fn can_lead(&self, node: usize) -> bool {
        let is_deaf = (0..self.plan.size).any(|peer| self.network.is_cut(peer, node));
        let member = self.members().find(&configs::name(node));
        !is_deaf && member.is_some_and(|member| member.may_lead() && self.is_whole(member))
    }

    /// Returns whether the cluster still has a majority and a possible master without `node`. This
    /// must hold in every node's copy of the configuration, not just in the newest. If only `node`
    /// has the newest, an older one applies once `node` is gone.
    pub(crate) fn can_spare(&self, node: usize) -> bool {
        self.documents().all(|document| self.is_enough_without(node, &document.config.members))
    }

    /// Returns whether the voters in `members` other than `node` are a majority and include a
    /// possible master. Voters that have lost their machine or disk do not count.
    fn is_enough_without(&self, node: usize, members: &Membership) -> bool {
        let others: Vec<&Member> = members
            .voters()
            .filter(|member| configs::index(&member.id) != node && self.is_whole(member))
            .collect();
        others.len() >= members.majority() && others.iter().any(|member| member.may_lead())
    }

    /// Returns whether so many voters have lost their machine or disk that the newest configuration
    /// has no majority.
    ///
    /// This can happen if an observer loses its disk just before an edit makes it a voter, and the
    /// master does not notice in time. Only a forced recovery helps then (R52), so the run must not
    /// wait for a master.
    fn is_stranded(&self) -> bool {
        let members = self.members();
        let whole = members.voters().filter(|member| self.is_whole(member));
        whole.count() < members.majority()
    }

    /// Observes the settled cluster, and checks that mastership moves only to a preferred node, and
    /// does so in time (P8).
    fn watch(&mut self) {
        let Some(master) = self.master_unless_failed() else { return };
        let before = self.history.activations.len();
        self.run_for(self.plan.watch);
        if self.broken.is_some() {
            return;
        }

        let changes = &self.history.activations[before..];

        // The election policy must prefer each new master to the previous one. Several changes of
        // master are allowed, because the nodes wait for different times before a failback. The
        // second-best node may thus take over before the best one does.
        let leaders = [master].into_iter().chain(changes.iter().map(|change| change.node));
        if !leaders.is_sorted_by(|earlier, later| self.is_better(*later, *earlier)) {
            let detail = format!("{} led, then {changes:?}", configs::name(master));
            self.fail("P7", "in a settled network mastership does not move", detail);
            return;
        }
        if !changes.is_empty() {
            self.counters.add(Count::CalmFailbacks);
        }

        self.check_preferred_node_leads();
    }

    /// Checks that a master acts, and that it is the most preferred node if there has been enough
    /// time for a failback (P8).
    fn check_preferred_node_leads(&mut self) {
        self.somebody_acts();
        let Some(leader) = self.acting() else {
            self.fail("P7", "in a settled network somebody acts", "nobody does".to_owned());
            return;
        };

        // The cool-down is the time for which a preferred node must be up before a failback. If
        // none is configured, failback is switched off and there is nothing more to check.
        let document = self.machines[leader].node.as_ref().map(|node| node.committed());
        let Some(cooldown) = document.and_then(configs::failback_after) else { return };

        // Compute the longest possible delay before a failback (R41). It starts at `cooldown`, but
        // at least at `dead_after`. Short terms of the preferred node double it up to 4 times, and
        // failed failbacks double it once each. The larger of the two counts applies, so assume at
        // least 4.
        let nodes = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        let doublings = nodes.map(|node| node.state.failed_failbacks()).fold(4, u32::max);
        let longest_cooldown = cooldown.max(self.promise()) * 2_u32.saturating_pow(doublings);
        let margin = Duration::from_secs(2);
        let is_overdue = longest_cooldown + margin < self.plan.watch;

        if is_overdue && !self.is_best(leader) && self.policy() != Policy::Seniority {
            let detail = format!("{} still leads", configs::name(leader));
            self.fail("P8", "the preferred node leads after its cool-down", detail);
        }
    }

    /// Requests a handover to a random eligible node, and checks that the gap without a master
    /// takes a few round trips instead of a whole lease (P9).
    fn hand_over(&mut self) {
        let Some(master) = self.master_unless_failed() else { return };
        let Some(document) = self.document_at(master) else { return };
        let standby = configs::settings(document).customs.standby;
        let is_on_standby = |node: usize| standby & 1 << node != 0;
        let others = (0..self.plan.size).filter(|node| *node != master && !is_on_standby(*node));
        let targets: Vec<usize> = others.filter(|node| self.can_lead(*node)).collect();
        if targets.is_empty() {
            return;
        }
        let target = self.draw.pick(&targets);
        let timing = self.machines[master].node.as_ref().map(|n| n.committed().config.timing);
        let Some(timing) = timing else { return };

        // Repeat the request until a new master acts, because the master may reject it for a while.
        let before = self.history.activations.len();
        for _ in 0..HANDOVER_TRIES {
            if self.history.activations.len() == before && self.broken.is_none() {
                self.ask(master, ClientRequest::Transfer { to: Some(configs::name(target)) });
                let timeout = timing.heartbeat() * 2 + timing.stop() + timing.dead_after();
                self.run_until(timeout, |world| world.history.activations.len() > before);
            }
        }
        if self.broken.is_some() {
            return;
        }

        let limit = (timing.dead_after() / 3).max(Duration::from_millis(100));
        let Some(next) = self.history.activations.get(before).copied() else {
            let detail = format!("answers: {:?}", self.answers.last());
            self.fail("P9", "a planned handover to a sound node is carried out", detail);
            return;
        };

        let old_term = self.history.activations[before - 1].term;
        let gap = self.history.endings.get(&old_term).map(|ended| next.at.since(*ended));
        // The gap without a master must be short, and the new master must be the target of the
        // handover. A failback may have been under way already, so also accept any node that the
        // policy prefers to the old master.
        let is_wanted = next.node == target || self.is_better(next.node, master);
        if !is_wanted || gap.is_none_or(|gap| gap > limit) {
            let detail = format!("{next:?} instead of {target} within {limit:?}: gap {gap:?}");
            self.fail("P9", "a planned handover costs round trips, not leases", detail);
            return;
        }
        self.counters.add(Count::CalmHandovers);
    }
}
