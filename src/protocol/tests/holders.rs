//! The record of holders (R95, R165 to R167), and the orderly end of a majority (R168, R169).

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::{FAILING, slow};
use crate::effects::{ClientReply, ClientRequest, Input};
use crate::holders::{HolderRecord, HolderReports, Target};
use crate::message::HandoverRefusal;
use crate::status::Suspension;
use crate::takeover::{FencePolicy, Takeover, TakeoverStep};
use crate::tests::sim::configs::{Customs, name};
use crate::tests::sim::guard::Hooks;
use crate::types::{NodeId, StorageId, Term};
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
    record.enter(&name(node), stage.status(node).storage);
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
    let mut record = held_by(&stage, A);
    let term = stage.term(A);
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
    let mut record = HolderRecord::default();
    let term = stage.term(A);
    stage.crash(A);
    take_over_to_fence(&mut stage, B, &mut record, term);
    assert!(is_former(&record, A), "P9 a master that recorded nothing is fenced");
}

/// R95
#[test]
fn a_winner_does_not_fence_itself_and_stays_in_the_record() {
    let mut stage = TestCluster::led_by_a(3);
    stage.set_hooks(Hooks { has_fence: true, ..FAILING });
    let mut record = held_by(&stage, A);
    let term = stage.term(A);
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
    let mut record = HolderRecord::default();
    let term = stage.term(A);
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
    let record = HolderRecord::default();
    let term = stage.term(A);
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
    let mut record = held_by(&stage, A);
    let term = stage.term(A);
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

/// The next step of the winner `node`, whose `hook` has just failed so often.
fn step(
    stage: &TestCluster,
    node: usize,
    record: &mut HolderRecord,
    (hook, failures): (Option<&FencePolicy>, u32),
) -> TakeoverStep {
    let now = stage.status(node).at;
    let mut takeover = Takeover::new(record.term, now);
    for _ in 0..failures {
        takeover.note_failure(now);
    }
    on(stage, node, |reports| takeover.advance(record, reports, hook))
}

fn hook(ignored_after: Option<u32>) -> FencePolicy {
    let timeout = SECOND;
    let longest_grace = SECOND;
    FencePolicy { timeout, ignored_after, longest_grace, last_master: Target::Nobody }
}

/// The record of a, which has lost mastership to b, is heard again, and reports `state`.
fn left_by_a(stage: &mut TestCluster, state: fn(Term) -> UndoState) -> HolderRecord {
    let record = held_by(stage, A);
    let term = stage.term(A);
    stage.isolate(A);
    stage.await_master(B);
    report(stage, A, state(term));
    stage.heal();
    stage.run_for(SECOND * 2);
    record
}

/// R220
#[test]
fn a_winner_waits_for_a_holder_until_that_has_cleaned_up_or_is_not_heard() {
    let ends: [fn(&mut TestCluster); 2] =
        [|stage| report(stage, A, UndoState::Done), |stage| stage.crash(A)];
    for end in ends {
        let mut stage = TestCluster::led_by_a(3);
        let mut record = left_by_a(&mut stage, UndoState::Pending);
        assert!(matches!(step(&stage, B, &mut record, (None, 0)), TakeoverStep::Wait(_)));
        assert_eq!(record.awaited, [name(A)].into());
        end(&mut stage);
        stage.run_for(stage.status(B).timing.dead_after() + SECOND);
        assert_eq!(step(&stage, B, &mut record, (None, 0)), TakeoverStep::Act);
        assert!(record.awaited.is_empty());
    }
}

/// R220
#[test]
fn a_fence_that_may_fail_does_not_end_the_wait_for_a_holder_that_is_heard() {
    hear_a_stopping_holder(TestCluster::led_by_a(3));
}

pub(crate) fn hear_a_stopping_holder(mut stage: TestCluster) {
    let mut record = left_by_a(&mut stage, UndoState::Pending);
    let next = step(&stage, B, &mut record, (Some(&hook(Some(1))), 1));
    assert!(
        matches!(next, TakeoverStep::Wait(_)),
        "P9 no winner acts beside a holder that it hears"
    );
}

/// R220
#[test]
fn a_winner_does_not_wait_for_a_holder_that_has_died() {
    let mut stage = TestCluster::led_by_a(3);
    let record = held_by(&stage, A);
    let term = stage.term(A);
    report(&mut stage, A, UndoState::Pending(term));
    stage.run_for(SECOND);
    stage.crash(A);
    stage.await_master(B);
    assert!(!on(&stage, B, |reports| record.holds_back(reports)));
}

fn fail_disk(stage: &mut TestCluster, node: usize) {
    stage.world.feed(node, Input::PersistFailed { error: "I/O error".into() });
    stage.run_for(SECOND);
}

/// R290
#[test]
fn a_holder_whose_disk_and_stop_have_failed_is_fenced_or_warned_of() {
    let mut stage = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut stage, UndoState::Failed);
    fail_disk(&mut stage, A);
    let next = |attempts| step(&stage, B, &mut record.clone(), attempts);
    let [required, optional] = [None, Some(1)].map(hook);
    assert_eq!(next((Some(&required), 0)), TakeoverStep::Fence(vec![vec![name(A)]]));
    assert!(matches!(next((Some(&required), 1)), TakeoverStep::Wait(_)));
    assert_eq!(next((Some(&optional), 1)), TakeoverStep::Act);
    assert_eq!(step(&stage, B, &mut record, (None, 0)), TakeoverStep::Act);
    assert_eq!(not_undone(&stage, B, &record), [name(A)]);

    stage.world.feed(B, Input::FormerHolders([name(A)].into()));
    stage.ask(B, ClientRequest::Transfer { to: Some(name(C)) });
    assert_eq!(stage.acting(), Some(C));
}

/// R290
#[test]
fn a_holder_whose_disk_has_failed_gets_the_time_of_its_stop_and_no_more() {
    let mut stage = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut stage, UndoState::Pending);
    stage.world.feed(A, Input::StopTime(SECOND * 30));
    fail_disk(&mut stage, A);
    stage.run_for(SECOND * 28);
    assert!(matches!(step(&stage, B, &mut record, (None, 0)), TakeoverStep::Wait(_)));
    stage.run_for(stage.status(B).timing.dead_after() + SECOND * 3);
    assert_eq!(step(&stage, B, &mut record, (None, 0)), TakeoverStep::Act);
}

/// R290
#[test]
fn a_holder_whose_disk_is_full_or_was_silenced_keeps_what_it_could_not_stop() {
    let silence = |stage: &mut TestCluster| {
        stage.world.feed(A, Input::Withdraw { reason: "rolled back".into() });
        stage.world.feed(A, Input::PersistFailed { error: "rolled back".into() });
    };
    let faults: [fn(&mut TestCluster); 2] = [|stage| stage.fill_disk(A), silence];
    for fault in faults {
        let mut stage = TestCluster::led_by_a(3);
        let record = left_by_a(&mut stage, UndoState::Failed);
        fault(&mut stage);
        stage.edit_timing(B, stage.status(B).timing);
        stage.run_for(SECOND * 60);
        assert!(on(&stage, B, |reports| record.holds_back(reports)));
    }
}

/// R221
#[test]
fn a_holder_whose_stop_has_failed_leads_again_although_it_is_unfit() {
    hear_a_failed_holder(TestCluster::led_by_a(3));
}

pub(crate) fn hear_a_failed_holder(mut stage: TestCluster) {
    let record = left_by_a(&mut stage, UndoState::Failed);
    stage.set_health(A, false);
    stage.run_for(SECOND);
    let fence = step(&stage, B, &mut record.clone(), (Some(&hook(None)), 0));
    assert_eq!(fence, TakeoverStep::Fence(vec![vec![name(A)]]));
    for attempts in [(None, 0), (Some(&hook(None)), 1)] {
        let next = step(&stage, B, &mut record.clone(), attempts);
        let is_asked = matches!(next, TakeoverStep::HandBack(to, _) if to == name(A));
        assert!(is_asked, "P9 a holder whose stop has failed leads again");
    }
    stage.world.feed(B, Input::AwaitsFence(true));
    stage.world.feed(B, Input::HandBack { to: name(A) });
    stage.await_master(A);
}

/// R221
#[test]
fn two_holders_whose_stops_have_failed_do_not_hand_over_to_each_other() {
    let mut stage = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut stage, UndoState::Failed);
    report(&mut stage, B, UndoState::Failed(record.term));
    assert!(matches!(step(&stage, B, &mut record, (None, 0)), TakeoverStep::Wait(_)));
}

/// R222
#[test]
fn a_master_does_not_hand_over_to_a_node_that_would_have_to_wait() {
    transfer_beside_a_holder(TestCluster::led_by_a(3));
}

pub(crate) fn transfer_beside_a_holder(mut stage: TestCluster) {
    report(&mut stage, C, UndoState::Failed(Term(1)));
    stage.world.feed(A, Input::FormerHolders([name(C)].into()));
    stage.run_for(SECOND);
    let is_refused =
        stage.ask(A, transfer_to_b()) == ClientReply::HandoverRefused(HandoverRefusal::NoFence);
    assert!(is_refused, "P9 a master does not stop for a successor that would wait");
    report(&mut stage, C, UndoState::Done);
    stage.run_for(SECOND);
    stage.ask(A, transfer_to_b());
    assert_eq!(stage.acting(), Some(B));
}

/// R222
#[test]
fn a_plain_transfer_is_refused_while_a_fence_is_due() {
    transfer_before_the_fence(TestCluster::led_by_a(3));
}

pub(crate) fn transfer_before_the_fence(mut stage: TestCluster) {
    stage.set_hooks(FENCING);
    stage.run_for(SECOND);
    stage.world.feed(A, Input::AwaitsFence(true));
    let is_refused =
        stage.ask(A, transfer_to_b()) == ClientReply::HandoverRefused(HandoverRefusal::NoFence);
    assert!(is_refused, "P9 a plain transfer is refused while a fence is due");
}

/// R223
#[test]
fn a_new_machine_with_the_name_of_a_holder_neither_clears_it_nor_is_fenced_for_it() {
    replace_a_holder(TestCluster::led_by_a(3));
}

pub(crate) fn replace_a_holder(mut stage: TestCluster) {
    let mut old = HolderRecord { has_fence: true, ..held_by(&stage, A) };
    old.enter(&name(A), StorageId([0xee; 16]));
    stage.set_hooks(FENCING);
    stage.ask(A, transfer_to_b());
    stage.run_for(SECOND);
    let mut record = old.clone();
    let next = step(&stage, B, &mut record, (Some(&hook(None)), 1));
    assert!(matches!(next, TakeoverStep::Wait(_)), "P9 a new machine does not clear a holder");
    assert_eq!(on(&stage, B, |reports| record.unfenced(reports)), [name(A)].into());
    on(&stage, B, |reports| record.confirm(reports, &name(A)));
    assert_eq!(step(&stage, B, &mut record, (Some(&hook(None)), 1)), TakeoverStep::Act);

    // The same if the new machine is the winner.
    let mut own = HolderRecord { holders: [(name(B), old.term)].into(), ..old };
    own.storage = [(name(B), StorageId([0xee; 16]))].into();
    assert!(matches!(step(&stage, B, &mut own, (Some(&hook(None)), 0)), TakeoverStep::Wait(_)));
    assert!(on(&stage, B, |reports| own.may_confirm(reports, &name(B))));
}

/// R223
#[test]
fn a_holder_that_was_recorded_without_its_storage_id_gets_that_of_the_member() {
    let mut stage = TestCluster::led_by_a(3);
    let mut record =
        HolderRecord { storage: [].into(), ..left_by_a(&mut stage, UndoState::Pending) };
    on(&stage, B, |reports| record.take_over(reports));
    assert_eq!(record.storage, [(name(A), stage.status(A).storage)].into());
}

/// R224
#[test]
fn the_successor_of_a_forced_transfer_acts_beside_the_holder() {
    force_a_transfer(TestCluster::led_by_a(3));
}

pub(crate) fn force_a_transfer(mut stage: TestCluster) {
    stage.set_hooks(FAILING);
    let mut record = held_by(&stage, A);
    stage.ask(A, ClientRequest::ForceTransfer { to: name(B) });
    stage.run_for(SECOND);
    let is_acting = step(&stage, B, &mut record, (None, 0)) == TakeoverStep::Act;
    assert!(is_acting, "P9 the successor of a forced transfer acts");
    assert_eq!(not_undone(&stage, B, &record), [name(A)]);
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
    let mut record = held_by(&stage, A);
    let term = stage.term(A);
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
