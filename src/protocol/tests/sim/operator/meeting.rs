//! What the voters of a recovered cluster ask those of the former ones, and what a node tells when
//! its cluster gives way. A question and its answer take no time.
//! Never decides which cluster gives way; the protocol's rule does.

use core::time::Duration;

use crate::durable::Durable;
use crate::effects::Input;
use crate::meeting::{
    ASK_EVERY, Claim, Completion, DECISION_WITHIN, DecisionWait, ESTABLISHED_AFTER, Exclusions,
    Leadership, NOTICE_EVERY, StartCause, Tag, Verdict, ends_beside_rival,
};
use crate::membership::Member;
use crate::recovery::Recovery;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::lineage::generation_at;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::operator::Operators;
use crate::tests::sim::world::{Due, World};
use crate::types::{Hash, NodeId};

/// The shortest pause between two rounds of questions.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// A cluster from which another was recovered, as that one knows it.
#[derive(Clone)]
struct Former {
    generation: usize,
    /// Its members, without the node that recovered it.
    members: Vec<Member>,
}

impl Former {
    fn has_key(&self, id: &NodeId) -> bool {
        self.members.iter().any(|member| member.id == *id)
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.votes())
    }
}

/// What all nodes of one generation know of its origin.
#[derive(Clone, Default)]
pub(super) struct Origin {
    formers: Vec<Former>,
    /// The revision from which on `forced` is removed, if anybody removes it.
    complete_from: Option<u64>,
}

/// What one machine knows of other clusters.
#[derive(Clone, Default)]
pub(super) struct Watch {
    /// In the state file.
    pub(super) has_ended: bool,
    /// The state file has those that outlast a process.
    exclusions: Exclusions,
    /// What the next start follows.
    start_cause: StartCause,
    wait: DecisionWait,
    next_round: TrueTime,
}

impl World {
    fn staff(&self) -> &Operators {
        self.operators.as_ref().expect("somebody types")
    }

    fn watch_of(&mut self, node: usize) -> &mut Watch {
        &mut self.operators.as_mut().expect("somebody types").watches[node]
    }

    fn generation(&self, node: usize) -> usize {
        generation_at(&self.machines[node])
    }

    fn formers(&self, node: usize) -> &[Former] {
        &self.staff().origins[self.generation(node)].formers
    }

    fn former(&self, node: usize, generation: usize) -> Option<&Former> {
        self.formers(node).iter().find(|former| former.generation == generation)
    }

    fn record(&self, node: usize) -> Option<&Durable> {
        self.machines[node].node.as_ref().map(|running| running.durable())
    }

    /// A generation is made on `node` from the states `left`, the best one first. Its first
    /// document has that revision.
    pub(super) fn note_origin(&mut self, node: usize, left: &[&Durable], revision: u64) {
        let mut formers: Vec<Former> = Vec::new();
        for record in left {
            let generation = configs::cluster_number(record.identity.cluster);
            let members = record.accepted.config.members.all().cloned().collect();
            let earlier = self.staff().origins[generation].formers.iter().cloned();
            for former in earlier.chain([Former { generation, members }]) {
                match formers.iter_mut().find(|known| known.generation == former.generation) {
                    Some(known) => known.members.extend(former.members),
                    None => formers.push(former),
                }
            }
        }
        for former in &mut formers {
            former.members.retain(|member| member.id != self.machines[node].id);
            former.members.sort_by_key(|member| (member.id.clone(), !member.votes()));
            former.members.dedup_by_key(|member| member.id.clone());
        }
        let complete_from = self.draw.pick(&[None, Some(revision), Some(revision + 1)]);
        let operators = self.operators.as_mut().expect("somebody types");
        operators.origins.push(Origin { formers, complete_from });
    }

    /// A daemon has started, and has not taken a step yet.
    pub(crate) fn begin_watch(&mut self, node: usize) {
        if self.operators.is_none() {
            return;
        }
        self.note_founders();
        let forgets = self.missing == Some(Missing::StoredExclusion);
        let watch = self.watch_of(node);
        let cause = if forgets { StartCause::Restart } else { watch.start_cause };
        *watch = Watch { exclusions: watch.exclusions.after(cause), ..Watch::default() };
        if watch.exclusions.is_out() {
            self.feed(node, Input::Withdraw { reason: "stays out".to_owned() });
        }
        if self.generation(node) > 0 && self.missing != Some(Missing::MeetingQuestion) {
            self.look_around(node);
        }
    }

    /// The daemon has stopped in order, or its machine has lost power.
    pub(crate) fn set_start_cause(&mut self, node: usize, cause: StartCause) {
        if self.operators.is_some() {
            self.watch_of(node).start_cause = cause;
        }
    }

    /// What the daemon of a recovered cluster does now; it looks again soon.
    pub(crate) fn look_around(&mut self, node: usize) {
        let life = self.machines[node].life;
        let has_ended = self.watch_of(node).has_ended;
        let pause = if has_ended { NOTICE_EVERY } else { PAUSE_MIN };
        self.queue.put(self.now.after(pause), Due::Watch { node, life });
        if !self.machines[node].is_awake() {
            return;
        }
        if has_ended {
            return self.announce_end(node);
        }
        let was_called = self.greet_old_callers(node);
        let is_due = was_called || self.staff().watches[node].next_round <= self.now;
        if is_due && self.asks_formers(node) {
            self.ask_former_voters(node);
        }
    }

    fn asks_formers(&self, node: usize) -> bool {
        let votes = self.record(node).is_some_and(|Durable { identity, accepted, .. }| {
            accepted.config.members.voter(&identity.node, identity.storage).is_some()
        });
        votes && self.is_at_home(node)
    }

    /// The other machine on which `member` answers the calls of `node`.
    fn called(&self, node: usize, member: &Member) -> Option<usize> {
        let there = self.at_address(&member.id).filter(|there| *there != node)?;
        (self.answers(node, member) && self.machines[there].is_awake()).then_some(there)
    }

    fn lists(&self, node: usize, other: usize) -> bool {
        let id = &self.machines[other].id;
        let documents = self.record(node).into_iter().flat_map(|it| [&it.accepted, &it.committed]);
        { documents }.any(|document| document.config.members.find(id).is_some())
    }

    /// Old members that list `node` keep calling it, and its hello names their cluster.
    fn greet_old_callers(&mut self, node: usize) -> bool {
        let of = |former: &Former| {
            let callers = former.members.iter().filter_map(|member| self.called(node, member));
            let is_old = |old: &usize| self.generation(*old) == former.generation;
            callers.filter(is_old).filter(|old| self.lists(*old, node)).collect::<Vec<_>>()
        };
        let callers: Vec<usize> = self.formers(node).iter().flat_map(of).collect();
        let tag = Some(tag(self.generation(node)));
        for old in &callers {
            self.verdict_of(*old, Claim { tag, is_complete: false, has_member_key: true });
        }
        !callers.is_empty()
    }

    /// The machines that answer at the addresses of former voters, each with that former cluster.
    fn former_voters(&self, node: usize) -> Vec<(usize, usize)> {
        let of = |former: &Former| {
            let found = former.voters().filter_map(|voter| self.called(node, voter));
            found.map(|there| (there, former.generation)).collect::<Vec<_>>()
        };
        self.formers(node).iter().flat_map(of).collect()
    }

    fn recovery(&self, node: usize) -> Recovery {
        let began = self.staff().lineage.first_term(self.generation(node));
        let newest = self.record(node).expect("it runs").accepted.position.term;
        Recovery { began, newest }
    }

    fn completion(&self, node: usize) -> Completion {
        let from = self.staff().origins[self.generation(node)].complete_from;
        let revision = self.record(node).expect("it runs").committed.revision;
        let is_complete = from.is_some_and(|from| revision >= from);
        if is_complete && !self.recovery(node).awaits_first_master() {
            Completion::Complete
        } else {
            Completion::Incomplete
        }
    }

    fn ask_former_voters(&mut self, node: usize) {
        let ours = self.generation(node);
        let completion = self.completion(node);
        let mut verdicts = Vec::new();
        let mut has_lost = false;
        for (there, former) in self.former_voters(node) {
            if self.generation(there) == former {
                let is_complete = completion == Completion::Complete;
                let has_member_key = self.lists(there, node);
                let claim = Claim { tag: Some(tag(ours)), is_complete, has_member_key };
                verdicts.push(self.verdict_of(there, claim));
                continue;
            }
            let Some(known) = self.former(there, former) else { continue };
            let is_member = known.has_key(&self.machines[node].id);
            has_lost |= self.ends_beside(node, there);
            if is_member && self.ends_beside(there, node) {
                self.end_cluster(there, Count::RivalsEnded);
            }
        }
        let now = self.now;
        let is_soon =
            self.recovery(node).awaits_first_master() || verdicts.contains(&Verdict::Undecided);
        let watch = self.watch_of(node);
        watch.next_round = now.after(if is_soon { PAUSE_MIN } else { ASK_EVERY });
        if watch.wait.ends_for(&verdicts, completion, now.since(TrueTime::default())).is_some() {
            self.end_cluster(node, Count::RecoveriesEnded);
        } else if has_lost {
            self.end_cluster(node, Count::RivalsEnded);
        }
    }

    /// Whether the cluster of `node` ends beside another recovery, to which `other` belongs.
    fn ends_beside(&self, node: usize, other: usize) -> bool {
        let ours = self.generation(node);
        let theirs = self.generation(other);
        let is_ancestor =
            self.former(node, theirs).is_some() && self.missing != Some(Missing::AncestorCheck);
        let is_rival = ours != theirs && !is_ancestor && self.is_at_home(other);
        let rival = (self.recovery(other), Some(tag(theirs)));
        is_rival && ends_beside_rival((self.recovery(node), tag(ours)), rival)
    }

    fn verdict_of(&mut self, old: usize, claim: Claim) -> Verdict {
        let machine = &self.machines[old];
        let Some(running) = machine.node.as_ref().filter(|_| self.is_at_home(old)) else {
            return Verdict::NoMaster;
        };
        let mut standing = running.standing(machine.clocks.read(self.now));
        if self.plan.is_established && machine.life == 1 {
            standing.uptime += ESTABLISHED_AFTER;
        }
        if standing.leadership == Leadership::Follower {
            self.announce_yield(old);
        }
        self.change_exclusions(old, |exclusions| exclusions.meet(standing, claim))
    }

    fn change_exclusions<T>(
        &mut self,
        node: usize,
        change: impl FnOnce(&mut Exclusions) -> T,
    ) -> T {
        let exclusions = &mut self.watch_of(node).exclusions;
        let was_out = exclusions.is_out();
        let had_yielded = exclusions.yielded_to().is_some();
        let outcome = change(exclusions);
        let is_out = exclusions.is_out();
        let yielded_to = exclusions.yielded_to();
        if is_out && !was_out {
            self.counters.add(Count::OldNodesStayedOut);
            self.feed(node, Input::Withdraw { reason: "stays out".to_owned() });
        } else if was_out && !is_out && self.is_at_home(node) {
            self.feed(node, Input::Resume);
        }
        if yielded_to.is_some() && !had_yielded {
            self.counters.add(Count::OldNodesYielded);
            self.announce_yield(node);
        }
        outcome
    }

    fn announce_yield(&mut self, node: usize) {
        let Some(tag) = self.watch_of(node).exclusions.yielded_to() else { return };
        for peer in self.peers_told_by(node) {
            self.change_exclusions(peer, |exclusions| exclusions.peer_yielded(tag));
        }
    }

    /// The other voters that `node` reaches, and that accept its word about their cluster.
    fn peers_told_by(&self, node: usize) -> Vec<usize> {
        let record = self.record(node).filter(|_| self.missing != Some(Missing::EndNotice));
        let voters = record.into_iter().flat_map(|it| it.accepted.config.members.voters());
        let found = voters.filter_map(|voter| self.called(node, voter));
        found.filter(|peer| self.knows(*peer, node)).collect()
    }

    fn end_cluster(&mut self, node: usize, counted: Count) {
        if self.is_at_home(node) {
            self.watch_of(node).has_ended = true;
            self.silence(node, counted);
            self.announce_end(node);
        }
    }

    fn announce_end(&mut self, node: usize) {
        for peer in self.peers_told_by(node) {
            self.end_cluster(peer, Count::RecoveriesEnded);
        }
        if self.missing == Some(Missing::Resumption) {
            return;
        }
        let tag = tag(self.generation(node));
        for (there, former) in self.former_voters(node) {
            if self.generation(there) == former && self.lists(there, node) {
                self.change_exclusions(there, |exclusions| exclusions.recovery_ended(tag));
            } else if self.generation(there) == former {
                self.change_exclusions(there, |exclusions| exclusions.stranger_ended(tag));
            }
        }
    }

    /// A question of the complete recovery on `asker` reaches `old` only now.
    pub(crate) fn hear_late_claim(&mut self, old: usize, asker: usize) {
        let tag = Some(tag(self.generation(asker)));
        self.verdict_of(old, Claim { tag, is_complete: true, has_member_key: true });
    }

    /// `recover` from the state on this machine, whose `forced` is removed at once.
    pub(crate) fn recover_completely(&mut self, node: usize) {
        self.recover_from(node, &[self.machines[node].disk.record().clone()]);
        let generation = self.generation(node);
        self.operators.as_mut().expect("somebody types").origins[generation].complete_from =
            Some(0);
        self.start(node);
    }

    // ---- after all have met ------------------------------------------------------------------

    /// Every link works. Soon at most one node acts, and no two clusters have given way to each
    /// other.
    pub(crate) fn check_meeting(&mut self) {
        let running = || (0..self.plan.size).filter(|node| self.machines[*node].node.is_some());
        if running().all(|node| self.generation(node) == 0) {
            return;
        }
        // A question, the wait for a decision, a notice, and the end of what ran as master.
        let limit = ASK_EVERY + DECISION_WITHIN + NOTICE_EVERY + self.plan.election_limit();
        self.run_for(limit);
        let all = 0..self.plan.size;
        let pairs: Vec<_> = all.clone().flat_map(|a| all.clone().map(move |b| (a, b))).collect();
        let names =
            |(a, b): (usize, usize)| format!("{} and {}", configs::name(a), configs::name(b));
        let acts = |node: usize| self.machines[node].acting().is_some();
        let mut masters = pairs.iter().copied().filter(|(a, b)| a < b && acts(*a) && acts(*b));
        if let Some(pair) = masters.clone().find(|(a, b)| self.have_met(*a, *b)) {
            self.fail("P1", "at most one node acts soon after all have met", names(pair));
        } else if masters.next().is_some() {
            self.counters.add(Count::ClustersThatNeverMet);
        }
        if let Some(pair) = pairs.into_iter().find(|(old, ended)| self.waits_in_vain(*old, *ended))
        {
            self.fail("P7", "no cluster stays out for one that has ended", names(pair));
        }
    }

    /// Whether the clusters of two masters know of each other. They do not if neither lists, or
    /// used to list, a node of the other, or if only one does and cannot prove a member's key
    /// ("Limits of recovery" in the manual).
    fn have_met(&self, one: usize, other: usize) -> bool {
        let members = |master: usize| {
            let is_member = move |node: &usize| {
                self.is_at_home(*node) && self.knows(master, *node) && self.knows(*node, master)
            };
            (0..self.plan.size).filter(|node| self.record(*node).is_some()).filter(is_member)
        };
        // For each node of `to` that a voter of `from` reaches: whether that suffices.
        let contacts = |from: usize, to: usize| {
            let mut found = Vec::new();
            for asker in members(from).filter(|node| self.asks_formers(*node)) {
                for (there, former) in self.former_voters(asker) {
                    if !members(to).any(|member| member == there) {
                        continue;
                    }
                    let known = self.former(there, former);
                    found.extend((self.generation(there) == former).then_some(true));
                    let is_ancestor = self.former(there, self.generation(asker)).is_some()
                        || self.former(asker, self.generation(there)).is_some();
                    let has_key = known.map(|known| known.has_key(&self.machines[asker].id));
                    found.extend(has_key.filter(|_| !is_ancestor));
                }
            }
            found
        };
        let forth = contacts(one, other);
        let back = contacts(other, one);
        self.generation(one) == self.generation(other)
            || forth.contains(&true)
            || back.contains(&true)
            || !forth.is_empty() && !back.is_empty()
    }

    /// Whether `old` durably stays out for the cluster of `ended`, a member whose daemon knows better.
    fn waits_in_vain(&self, old: usize, ended: usize) -> bool {
        let watches = &self.staff().watches;
        let exclusions = &watches[old].exclusions;
        let theirs = Some(tag(self.generation(ended)));
        let is_out =
            exclusions.yielded_to() == theirs || exclusions.met_members().contains(&theirs);
        let is_told = || self.former_voters(ended).contains(&(old, self.generation(old)));
        let knows_better = watches[ended].has_ended && self.machines[ended].is_awake();
        is_out && knows_better && self.lists(old, ended) && is_told()
    }
}

fn tag(generation: usize) -> Tag {
    Hash([u8::try_from(generation).expect("few generations"); 32])
}
