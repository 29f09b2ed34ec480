//! Scenarios in which an edit changes the set of voters.
//!
//! `SCRIPTS` in the parent module lists the rule that each scenario tests. A scenario without an
//! assertion relies on the simulator's invariant checks. In a list of roles, `V` is a voter and `O`
//! an observer, in the order of the nodes A to E.

use core::time::Duration;

use super::{D, E, SECOND, TICK};
use crate::membership::MemberRole;
use crate::message::{Append, Message};
use crate::status::CurrentRole;
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::timing::Timing;

/// R19 (Ongaro): a new master must commit in its own term before it changes the voters. This
/// scenario shows what goes wrong without that rule:
///
/// 1. The voters are A to D. The master A makes E a voter, but that edit reaches only E.
/// 2. In the next term, the master B demotes D, and commits that edit together with C.
/// 3. A wins again with the votes of D and E, although none of the three has B's committed edit.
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

    // A wins an election, but its edit can reach only E.
    await_votes(&mut stage, A, [B, C]);
    for other in [B, C, D] {
        stage.cut_one_way(A, other);
    }
    stage.await_that("a wins", |stage| leads(stage, A));
    let before = stage.disk(E).accepted.revision;
    stage.propose_roles(A, &[V, V, V, V, V]);
    stage.run_for(TICK);
    if stage.disk(E).accepted.revision == before {
        return; // R19 holds: A takes no edit until it has committed in its own term.
    }

    // B wins the next term, and commits its own edit with C alone.
    for other in [B, C, D] {
        stage.cut(A, other);
        stage.cut(E, other);
    }
    await_votes(&mut stage, B, [C, D]);
    stage.cut_one_way(B, D);
    stage.await_that("b wins", |stage| leads(stage, B));
    stage.propose_roles(B, &[V, V, V, O, O]);
    stage.await_that("b acts", |stage| stage.acting() == Some(B));

    // Crash B and C, the only nodes that have B's committed edit. The remaining nodes A, D and E
    // are a majority of the five voters in A's edit, so they can elect A.
    stage.crash(B);
    stage.crash(C);
    stage.heal();
    stage.await_that("a acts", |stage| stage.acting() == Some(A));
}

/// Waits until `voters` have stored a vote for `candidate`, but have not yet accepted a
/// configuration from the new term.
fn await_votes(stage: &mut TestCluster, candidate: usize, voters: [usize; 2]) {
    let name = configs::name(candidate);
    let has_vote = |stage: &TestCluster, voter: usize| {
        let record = stage.disk(voter);
        record.vote.as_ref() == Some(&name) && record.accepted.position.term < record.term
    };
    stage.await_that("the votes are on disk", |stage| voters.iter().all(|v| has_vote(stage, *v)));
}

/// Returns whether `node` has won its current term and has written that term into its accepted
/// configuration.
fn leads(stage: &TestCluster, node: usize) -> bool {
    let record = stage.disk(node);
    record.accepted.position.term == record.term && record.vote == Some(configs::name(node))
}

/// R45: the network splits, and A promotes the observers D and E in a single edit. If the edit were
/// accepted, A, D and E would be a majority of the five new voters, while B and C are a majority of
/// the three old ones.
pub(super) fn two_voters_come_at_once(mut stage: TestCluster) {
    stage.run_for(SECOND * 3);
    for here in [A, D, E] {
        stage.cut(here, B);
        stage.cut(here, C);
    }
    stage.propose_roles(A, &[MemberRole::Voter; 5]);
    stage.run_for(SECOND * 5);
}

/// R46: the observer D can send to the three voters, but receives nothing from them. Its promotion
/// must be refused, because D could not take part in votes. After the promotion, a crash of C would
/// leave only two working voters out of four, which is no majority.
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

/// R25 (D1): the master's lease must not rely on the promises of nodes that have stopped being
/// voters. A promise is a voter's commitment not to elect another master for a time.
///
/// An edit lengthens the promises, but only D and E give the longer ones. The master A then removes
/// E from the voters, and its daemon is paused. A and D are no majority of the four voters, so A's
/// lease must end with the short promises of B and C.
pub(super) fn long_promises_leave(mut stage: TestCluster) {
    const V: MemberRole = MemberRole::Voter;
    const O: MemberRole = MemberRole::Observer;
    stage.run_for(SECOND);

    // This edit lengthens the voters' promises not to elect another master. It takes effect once a
    // majority has stored it. Slow down the disks of D and E, so that this majority is A, B and C.
    for node in [D, E] {
        stage.slow_disk(node, TICK);
    }
    stage.propose_timing(A, long_promises());
    stage.await_that("b and c have accepted the edit", |stage| {
        let has_edit = |node: &usize| stage.disk(*node).accepted.revision == 2;
        [B, C].iter().all(has_edit)
    });

    // Cut B and C off before A asks the voters to promise their support for a longer time. Only D
    // and E then give these longer promises.
    stage.cut_one_way(A, B);
    stage.cut_one_way(A, C);
    stage.run_for(TICK * 4);

    // Remove E from the voters. B and C must get this edit, but no heartbeat, which would ask them
    // for a longer promise. So leave their links cut, and deliver the edit to them directly.
    let before = stage.disk(A).committed.revision;
    stage.propose_roles(A, &[V, V, V, V, O]);
    stage.run_for(Duration::from_millis(5));
    let document = stage.disk(A).accepted;
    assert_ne!(document.revision, before, "the lease that b and c give is long enough");
    for node in [B, C] {
        let append = Append { term: stage.term(A), document: document.clone() };
        stage.deliver(node, A, Message::Append(append));
    }
    stage.run_for(TICK);

    stage.pause(A);
    stage.run_for(SECOND * 8);
}

/// Returns the default timing with twice the `dead_after`, so that voters promise for twice as long
/// not to elect another master.
fn long_promises() -> Timing {
    let short = Timing::DEFAULT;
    let heartbeat = short.heartbeat();
    let dead_after = short.dead_after() * 2;
    let timing =
        Timing::new(heartbeat, dead_after, short.stop(), short.drift_ppm(), short.stagger());
    timing.expect("longer promises are legal")
}

/// R25: the voter B is cut off from the master A. A promotes the observer C to a voter, but A's
/// slow disk delays that edit. Until the edit is committed, C's acknowledgements must not keep A's
/// lease alive.
pub(super) fn a_new_voter_comes_too_late(mut stage: TestCluster) {
    stage.run_for(SECOND * 2);
    stage.cut(A, B);
    stage.slow_disk(A, SECOND * 2);
    stage.propose_roles(A, &[MemberRole::Voter; 3]);
    stage.run_for(SECOND / 2);
    let has_lost_lease = stage.acting().is_none();
    assert!(has_lost_lease, "P6 who voted before an edit carries the lease until it is committed");
}

/// R13, R15: while C is running for election, a delayed configuration update (`Append`) from A
/// demotes C to an observer. C's own vote then stops counting. That leaves it with only D's vote,
/// one of three, so it must not win.
pub(super) fn a_late_append_takes_the_vote(mut stage: TestCluster) {
    const V: MemberRole = MemberRole::Voter;
    let ms = Duration::from_millis;

    stage.set_delay(ms(20));
    stage.run_for(SECOND * 2);
    let term = stage.term(A);

    // A stores an edit that demotes C, but the edit reaches no other node.
    for other in [B, C, D] {
        stage.cut_one_way(A, other);
    }
    stage.propose_roles(A, &[V, V, MemberRole::Observer, V]);
    stage.await_that("a has stored the edit", |stage| stage.disk(A).accepted.revision == 2);
    let document = stage.disk(A).accepted;

    // A crashes, and B crashes 450 ms later, so that C runs for election.
    stage.crash(A);
    stage.run_for(ms(450));
    stage.crash(B);

    stage.await_that("c runs for election", |stage| {
        stage.status(C).current_role == CurrentRole::Candidate
    });
    stage.deliver(C, A, Message::Append(Append { term, document }));

    // A and B restart, cut off from C and D. With C demoted, they are two of the three voters, and
    // elect a master by themselves. So if C has wrongly won its election, the simulator sees two
    // masters.
    for returning in [A, B] {
        stage.cut(C, returning);
        stage.cut(D, returning);
        stage.restart(returning);
    }
    stage.run_for(SECOND * 5);
}
