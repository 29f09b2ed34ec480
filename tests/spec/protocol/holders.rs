//! The record of holders (R95, R165 to R167), and the orderly end of a majority (R168, R169).

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::{FAILING, slow};
use crate::effects::{ClientRequest, Input};
use crate::holders::{HolderRecord, HolderReports, Target};
use crate::sim::configs::{Customs, name};
use crate::sim::guard::Hooks;
use crate::status::Suspension;
use crate::types::{NodeId, Term};
use crate::undo::{UndoReport, UndoState};

const SECOND: Duration = Duration::from_secs(1);
const FENCING: Hooks = Hooks { has_fence: true, ..slow(SECOND) };

/// Calls `decide` with what `node` knows.
fn on<T>(stage: &TestCluster, node: usize, decide: impl FnOnce(&HolderReports<'_>) -> T) -> T {
    decide(&HolderReports::under(&stage.status(node), stage.rules(node)))
}

/// The nodes of which `node` warns, given `record`.
pub(super) fn not_undone(stage: &TestCluster, node: usize, record: &HolderRecord) -> Vec<NodeId> {
    on(stage, node, |reports| record.not_undone(reports)).into_iter().collect()
}

/// The record with which the master `node` acts.
fn held_by(stage: &TestCluster, node: usize) -> HolderRecord {
    let mut record = HolderRecord::default();
    on(stage, node, |reports| record.take_over(reports));
    record.enter(&name(node));
    record
}

/// Waits until `node` has won with a document of the term `inherited`, and lets it take over with
/// its `fence` hook. It has kept no events.
fn take_over_to_fence(
    stage: &mut TestCluster,
    node: usize,
    record: &mut HolderRecord,
    inherited: Term,
) {
    stage.await_master(node);
    on(stage, node, |reports| record.take_over_to_fence(reports, inherited, &Target::Unknown));
}

fn is_former(record: &HolderRecord, node: usize) -> bool {
    record.former().any(|id| *id == name(node))
}

fn report(stage: &mut TestCluster, node: usize, state: UndoState) {
    stage.world.feed(node, Input::Undo(UndoReport { state, has_fence: false }));
}

fn transfer_to_b() -> ClientRequest {
    ClientRequest::Transfer { to: Some(name(B)) }
}

/// R95
#[test]
fn a_lost_master_stays_in_the_record_whatever_becomes_of_the_next_winner() {
    lose_the_winner_before_its_fence(TestCluster::led_by_a(5));
}

pub(crate) fn lose_the_winner_before_its_fence(mut stage: TestCluster) {
    let mut record = held_by(&stage, A);
    for (lost, winner) in [(A, B), (B, C)] {
        stage.crash(lost);
        let inherited = record.term;
        take_over_to_fence(&mut stage, winner, &mut record, inherited);
    }
    assert!(is_former(&record, A), "P9 a lost master is fenced whichever node wins");
    assert!(!is_former(&record, B));
}

/// R95
#[test]
fn a_release_clears_only_its_own_term_and_only_if_that_is_undone() {
    release_without_undoing(TestCluster::led_by_a(3));
    for (later, is_left) in [(0, false), (1, true)] {
        let mut stage = TestCluster::led_by_a(3);
        stage.set_hooks(FENCING);
        let term = Term(stage.term(A).0 + later);
        let mut record = HolderRecord { holders: [(name(A), term)].into(), ..held_by(&stage, A) };
        stage.ask(A, transfer_to_b());
        on(&stage, B, |reports| record.clear_by_reports(reports));
        assert_eq!(record.names(&name(A), term), is_left);
    }
}

pub(crate) fn release_without_undoing(mut stage: TestCluster) {
    stage.set_hooks(Hooks { has_fence: true, ..FAILING });
    let (mut record, term) = (held_by(&stage, A), stage.term(A));
    stage.ask(A, transfer_to_b());
    take_over_to_fence(&mut stage, B, &mut record, term);
    assert!(!record.may_act(&name(B)), "P9 a master that is not undone is fenced");
    record.clear_fenced(&[name(A)]);
    assert!(record.may_act(&name(B)));
}

/// R95
#[test]
fn a_master_that_recorded_nothing_is_fenced() {
    lose_an_unrecorded_master(TestCluster::led_by_a(3));
}

pub(crate) fn lose_an_unrecorded_master(mut stage: TestCluster) {
    let (mut record, term) = (HolderRecord::default(), stage.term(A));
    stage.crash(A);
    take_over_to_fence(&mut stage, B, &mut record, term);
    assert!(is_former(&record, A), "P9 a master that recorded nothing is fenced");
}

/// R95
#[test]
fn a_winner_does_not_fence_itself_and_stays_in_the_record() {
    let mut stage = TestCluster::led_by_a(3);
    stage.set_hooks(Hooks { has_fence: true, ..FAILING });
    let (mut record, term) = (held_by(&stage, A), stage.term(A));
    stage.edit_customs(A, Customs { is_suspended: true, ..Customs::PLAIN });
    stage.run_for(SECOND * 3);
    on(&stage, A, |reports| record.take_over_to_fence(reports, term, &Target::Nobody));
    assert!(record.may_act(&name(A)) && is_former(&record, A));
}

/// R95
#[test]
fn a_fence_stays_due_under_a_master_without_the_hook() {
    let mut stage = TestCluster::led_by_a(3);
    let mut record = HolderRecord { has_fence: true, ..held_by(&stage, A) };
    record.add(NodeId::new("removed").unwrap(), Term(0));
    stage.crash(A);
    stage.await_master(B);
    on(&stage, B, |reports| record.take_over(reports));
    let unfenced = on(&stage, B, |reports| record.unfenced(reports));
    assert_eq!(unfenced, [NodeId::new("removed").unwrap()].into());
    assert_eq!(not_undone(&stage, B, &record), [name(A)]);
}

/// R165, R166
#[test]
fn without_a_fence_every_node_warns_of_a_lost_holder_until_it_reports_from_a_later_term() {
    lose_a_holder_before_its_report(TestCluster::led_by_a(3));
}

pub(crate) fn lose_a_holder_before_its_report(mut stage: TestCluster) {
    stage.run_for(SECOND);
    let mut record = held_by(&stage, A);
    stage.crash(A);
    stage.await_master(B);
    stage.run_for(SECOND);
    on(&stage, B, |reports| record.take_over(reports));
    for node in [B, C] {
        let is_named = not_undone(&stage, node, &record) == [name(A)];
        assert!(is_named, "P9 a holder that is lost before its report is named");
    }
    assert!(record.may_act(&name(B)));
    stage.restart(A);
    stage.run_for(SECOND * 2);
    on(&stage, B, |reports| record.clear_by_reports(reports));
    assert!(record.holders.is_empty());
}

/// R165
#[test]
fn an_unrecorded_master_that_is_lost_while_it_stops_is_named_once_another_acts() {
    lose_a_stopping_master(TestCluster::led_by_a(3));
}

pub(crate) fn lose_a_stopping_master(mut stage: TestCluster) {
    stage.run_for(SECOND);
    stage.set_hooks(slow(SECOND * 60));
    let (mut record, term) = (HolderRecord::default(), stage.term(A));
    report(&mut stage, A, UndoState::Pending(term));
    stage.client_request(A, transfer_to_b());
    stage.run_for(SECOND);
    assert_eq!(not_undone(&stage, C, &record), []);
    stage.crash(A);
    stage.await_master(B);
    on(&stage, B, |reports| record.take_over(reports));
    let is_named = not_undone(&stage, C, &record) == [name(A)];
    assert!(is_named, "P9 a master that is lost while it stops is named");
    on(&stage, B, |reports| record.confirm(reports, &name(A)));
    on(&stage, B, |reports| record.take_over(reports));
    assert_eq!(not_undone(&stage, C, &record), []);
}

/// R77
#[test]
fn a_stop_for_maintenance_names_a_silent_master_that_has_not_undone_its_term() {
    suspend_after_a_silent_master(TestCluster::led_by_a(3));
}

pub(crate) fn suspend_after_a_silent_master(mut stage: TestCluster) {
    stage.run_for(SECOND);
    let (record, term) = (HolderRecord::default(), stage.term(A));
    report(&mut stage, A, UndoState::Pending(term));
    stage.run_for(SECOND);
    stage.crash(A);
    stage.await_master(B);
    stage.edit_customs(B, Customs { is_suspended: true, ..Customs::PLAIN });
    stage.run_for(SECOND);
    for node in [B, C] {
        assert_eq!(stage.status(node).suspension, Some(Suspension::Complete));
        let is_named = not_undone(&stage, node, &record) == [name(A)];
        assert!(is_named, "P9 a stop for maintenance names a silent master");
    }
    stage.restart(A);
    stage.run_for(SECOND * 2);
    assert_eq!(not_undone(&stage, B, &record), []);
}

/// R167
#[test]
fn a_master_can_confirm_its_own_failed_stop_and_stays_in_the_record() {
    confirm_the_master(TestCluster::led_by_a(3));
}

pub(crate) fn confirm_the_master(mut stage: TestCluster) {
    let (mut record, term) = (held_by(&stage, A), stage.term(A));
    assert!(!on(&stage, A, |reports| record.may_confirm(reports, &name(A))));
    report(&mut stage, A, UndoState::Failed(term));
    assert!(on(&stage, A, |reports| record.may_confirm(reports, &name(A))));
    for _ in 0..2 {
        let before = record.confirmation(&name(A));
        on(&stage, A, |reports| record.confirm(reports, &name(A)));
        assert!(record.confirmation(&name(A)) > before);
    }
    assert!(record.names(&name(A), term), "P9 a master that acts is in the record");
}

/// Every node has a stop that takes `takes`, and is a holder once it is master.
fn make_holders(stage: &mut TestCluster, takes: Duration) {
    stage.set_hooks(slow(takes));
    (0..stage.world.plan.size).for_each(|node| stage.world.feed(node, Input::IsHolder(true)));
    stage.run_for(SECOND);
}

/// R168
#[test]
fn of_two_voters_that_exit_at_once_one_stays_until_a_slow_master_has_stopped() {
    exit_both_followers(TestCluster::led_by_a(3));
}

pub(crate) fn exit_both_followers(mut stage: TestCluster) {
    make_holders(&mut stage, SECOND * 20);
    stage.leave(B);
    stage.leave(C);
    stage.run_for(SECOND * 10);
    let is_stopping = stage.status(A).stopping_master == Some(name(A));
    assert!(is_stopping, "P9 a master stops in order before its majority exits");
}

/// R168
#[test]
fn a_voter_that_is_not_needed_or_only_restarts_exits_without_stopping_the_master() {
    let mut stage = TestCluster::led_by_a(3);
    make_holders(&mut stage, SECOND * 20);
    stage.leave(B);
    stage.await_that("b has exited", |stage| !stage.is_up(B));
    stage.world.feed(C, Input::Restart);
    assert!(!stage.is_up(C));
    stage.run_for(SECOND / 20);
    assert_eq!(stage.acting(), Some(A));
}

/// R168
#[test]
fn no_voter_waits_for_a_master_that_has_nothing_to_clean_up() {
    let mut stage = TestCluster::led_by_a(3);
    stage.run_for(SECOND);
    for node in [B, C] {
        stage.leave(node);
        assert!(!stage.is_up(node));
    }
}

/// R169
#[test]
fn a_master_that_shuts_down_releases_its_term_once_its_stop_is_recorded() {
    shut_a_holder_down(TestCluster::led_by_a(3));
}

pub(crate) fn shut_a_holder_down(mut stage: TestCluster) {
    make_holders(&mut stage, SECOND);
    let (mut record, term) = (held_by(&stage, A), stage.term(A));
    stage.leave(A);
    stage.await_that("a has cleaned up", |stage| !stage.holders().contains(&A));
    stage.run_for(SECOND / 10);
    assert!(stage.term(B) == term, "P9 a master records its stop before it releases the term");
    on(&stage, A, |reports| record.end_term(reports, Term(0)));
    assert!(record.holders.is_empty() && record.complete_until == term);
    stage.world.feed(A, Input::EndRecorded { term });
    stage.run_for(SECOND / 10);
    assert_eq!(stage.acting(), Some(B));
}
