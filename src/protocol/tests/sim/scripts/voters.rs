//! Scenes in which an edit changes who votes.
//! Never decides which rule a scene is about; `scripts` does.

use core::time::Duration;

use super::{D, E, SECOND, TICK};
use crate::membership::MemberRole;
use crate::message::{Append, Message};
use crate::status::CurrentRole;
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::timing::Timing;

/// R19 (Ongaro): a adds e in one term and b removes d in the next, neither with a majority of the
/// voters before the change; a third majority then knows nothing of what b committed.
pub(super) fn two_masters_change_the_voters(mut stage: TestCluster) {
    const V: MemberRole = MemberRole::Voter;
    const O: MemberRole = MemberRole::Observer;
    let nodes = [A, B, C, D, E];
    for node in nodes {
        stage.crash(node);
    }
    for node in nodes {
        stage.restart(node);
    }
    await_votes(&mut stage, A, [B, C]);
    for other in [B, C, D] {
        stage.cut_one_way(A, other);
    }
    stage.await_that("a wins", |stage| leads(stage, A));
    let before = stage.disk(E).accepted.revision;
    stage.propose_roles(A, &[V, V, V, V, V]);
    stage.run_for(TICK);
    if stage.disk(E).accepted.revision == before {
        return; // a is not believed before its own document is committed.
    }
    for other in [B, C, D] {
        stage.cut(A, other);
        stage.cut(E, other);
    }
    await_votes(&mut stage, B, [C, D]);
    stage.cut_one_way(B, D);
    stage.await_that("b wins", |stage| leads(stage, B));
    stage.propose_roles(B, &[V, V, V, O, O]);
    stage.await_that("b acts", |stage| stage.acting() == Some(B));
    stage.crash(B);
    stage.crash(C);
    stage.heal();
    stage.await_that("a acts", |stage| stage.acting() == Some(A));
}

/// Waits until these have their vote for `candidate` on disk, in a term none has heard of.
fn await_votes(stage: &mut TestCluster, candidate: usize, voters: [usize; 2]) {
    let name = configs::name(candidate);
    let has_vote = |stage: &TestCluster, voter: usize| {
        let record = stage.disk(voter);
        record.vote.as_ref() == Some(&name) && record.accepted.position.term < record.term
    };
    stage.await_that("it has their votes", |stage| voters.iter().all(|v| has_vote(stage, *v)));
}

/// Whether `node` won its term and stamped its document with it.
fn leads(stage: &TestCluster, node: usize) -> bool {
    let record = stage.disk(node);
    record.accepted.position.term == record.term && record.vote == Some(configs::name(node))
}

/// R45: a adds d and e at once, and is with them when the network parts: a majority of five here,
/// a majority of three there.
pub(super) fn two_voters_come_at_once(mut stage: TestCluster) {
    stage.run_for(SECOND * 3);
    for here in [A, D, E] {
        stage.cut(here, B);
        stage.cut(here, C);
    }
    stage.propose_roles(A, &[MemberRole::Voter; 5]);
    stage.run_for(SECOND * 5);
}

/// R46: nobody reaches d, which all hear; then c, one voter of three, dies.
pub(super) fn a_deaf_newcomer_wants_a_vote(mut stage: TestCluster) {
    const V: MemberRole = MemberRole::Voter;
    stage.run_for(SECOND * 3);
    for voter in [A, B, C] {
        stage.cut_one_way(voter, D);
    }
    stage.run_for(SECOND * 3);
    stage.propose_roles(A, &[V, V, V, V, MemberRole::Observer]);
    stage.run_for(SECOND);
    stage.crash(C);
    stage.run_for(SECOND * 10);
    assert!(stage.acting().is_some(), "P7 a newcomer takes no majority away");
}

/// R25 (D1): promises become longer, and only d and e have given long ones when a removes both.
/// Then a's daemon stops, and b and c are free long before the lease that d and e gave is over.
pub(super) fn long_promises_leave(mut stage: TestCluster) {
    const V: MemberRole = MemberRole::Voter;
    const O: MemberRole = MemberRole::Observer;
    stage.run_for(SECOND);
    // b and c make the majority that commits it; nobody hears of the longer promise before.
    for node in [D, E] {
        stage.slow_disk(node, TICK);
    }
    stage.propose_timing(A, long_promises());
    stage.await_that("b and c have it", |stage| {
        let has_it = |node: &usize| stage.disk(*node).accepted.revision == 2;
        [B, C].iter().all(has_it)
    });
    stage.cut_one_way(A, B);
    stage.cut_one_way(A, C);
    stage.run_for(TICK * 4);
    for roles in [[V, V, V, V, O], [V, V, V, O, O]] {
        let before = stage.disk(A).committed.revision;
        stage.propose_roles(A, &roles);
        stage.run_for(Duration::from_millis(5));
        let document = stage.disk(A).accepted;
        assert_ne!(document.revision, before, "the lease that b and c give is long enough");
        for node in [B, C] {
            let append = Append { term: stage.term(A), document: document.clone() };
            stage.tell(node, A, Message::Append(append));
        }
        stage.run_for(TICK);
    }
    stage.pause(A);
    stage.run_for(SECOND * 8);
}

/// The default timing, with promises twice as long.
fn long_promises() -> Timing {
    let short = Timing::DEFAULT;
    let [beat, long] = [short.heartbeat(), short.dead_after() * 2];
    let timing = Timing::new(beat, long, short.stop(), short.drift_ppm(), short.stagger());
    timing.expect("longer promises are legal")
}

/// R25: b is silent, and c, who answers, becomes a voter by an edit that a cannot write.
pub(super) fn a_new_voter_comes_too_late(mut stage: TestCluster) {
    stage.run_for(SECOND * 2);
    stage.cut(A, B);
    stage.slow_disk(A, SECOND * 2);
    stage.propose_roles(A, &[MemberRole::Voter; 3]);
    stage.run_for(SECOND / 2);
    let is_over = stage.acting().is_none();
    assert!(is_over, "P6 who voted before an edit carries the lease until it is committed");
}

/// R13, R15: c asks for votes when a late word of a takes its own vote and leaves three voters, of
/// whom d alone has promised c anything.
pub(super) fn a_late_append_takes_the_vote(mut stage: TestCluster) {
    const V: MemberRole = MemberRole::Voter;
    let ms = Duration::from_millis;
    stage.set_delay(ms(20));
    stage.run_for(SECOND * 2);
    let term = stage.term(A);
    for other in [B, C, D] {
        stage.cut_one_way(A, other);
    }
    stage.propose_roles(A, &[V, V, MemberRole::Observer, V]);
    stage.await_that("a has it on disk", |stage| stage.disk(A).accepted.revision == 2);
    let document = stage.disk(A).accepted;
    stage.crash(A);
    stage.run_for(ms(450));
    stage.crash(B);
    stage.await_that("c asks", |stage| stage.status(C).current_role == CurrentRole::Candidate);
    stage.tell(C, A, Message::Append(Append { term, document }));
    for there in [A, B] {
        stage.cut(C, there);
        stage.cut(D, there);
        stage.restart(there);
    }
    stage.run_for(SECOND * 5);
}
