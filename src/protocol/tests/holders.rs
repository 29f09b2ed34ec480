//! Tests the record of holders (R95, R165 to R167), and the orderly shutdown of a majority of the
//! voters (R168, R169).
//!
//! A holder is a node that may still hold a resource that it set up as master. The record lists
//! these nodes, so that the winner of an election can wait for them, fence them, or warn about
//! them.
//!
//! Many tests only call a `pub(crate)` function that holds their scenario. `sim/scripts.rs` reuses
//! that function with one protocol rule disabled, and expects it to fail. `sim/killers.txt` lists
//! the assertion message of each such failure.

use std::assert_matches;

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
use crate::undo::{ExitScope, UndoReport, UndoState};

const SECOND: Duration = Duration::from_secs(1);
/// Hooks that clean up within about a second, and include a `fence` hook.
const FENCING: Hooks = Hooks { has_fence: true, ..slow(SECOND) };

/// Whether an election winner has a `fence` hook, and whether it has already run that hook.
#[derive(Clone, Copy)]
enum FenceHook<'a> {
    Absent,
    /// The hook has not run yet.
    Untried(&'a FencePolicy),
    /// The hook has just failed for the first time.
    Failed(&'a FencePolicy),
}

/// Calls `decide` with the cleanup reports that `node` has from itself and its peers.
fn with_reports<T>(
    cluster: &TestCluster,
    node: usize,
    decide: impl FnOnce(&HolderReports<'_>) -> T,
) -> T {
    decide(&HolderReports::under(&cluster.status(node), cluster.rules(node)))
}

/// Returns the nodes that `node` lists in its warning about missing cleanup, given `record`.
pub(super) fn not_undone(cluster: &TestCluster, node: usize, record: &HolderRecord) -> Vec<NodeId> {
    with_reports(cluster, node, |reports| record.not_undone(reports)).into_iter().collect()
}

/// Returns the `HolderRecord` that the master `node` commits before it starts the services. That
/// record lists the nodes that may hold resources, which includes `node`.
fn held_by(cluster: &TestCluster, node: usize) -> HolderRecord {
    let mut record = HolderRecord::default();
    with_reports(cluster, node, |reports| record.take_over(reports));
    record.enter(&name(node), cluster.status(node).storage);
    record
}

/// Waits until `node` is master. Then updates `record` as the daemon does after it has won an
/// election, if it has a `fence` hook and does not know who the last master was.
///
/// `inherited` is the term of the copy of cluster.yaml that `node` had when it won.
fn take_over_to_fence(
    cluster: &mut TestCluster,
    node: usize,
    record: &mut HolderRecord,
    inherited: Term,
) {
    cluster.await_master(node);
    with_reports(cluster, node, |reports| {
        record.take_over_to_fence(reports, inherited, &Target::Unknown)
    });
}

/// Returns whether `record` lists `node` as a former master that may still hold resources.
fn is_former(record: &HolderRecord, node: usize) -> bool {
    record.former().any(|id| *id == name(node))
}

/// Makes `node` report that its cleanup is in `state`.
fn report_cleanup(cluster: &mut TestCluster, node: usize, state: UndoState) {
    cluster.world.feed(node, Input::Undo(UndoReport { state, has_fence: false }));
}

fn transfer_to_b() -> ClientRequest {
    ClientRequest::Transfer { to: Some(name(B)) }
}

/// R95
#[test]
fn a_lost_master_stays_in_the_record_even_if_the_next_winner_is_lost_too() {
    lose_the_winner_before_its_fence(TestCluster::led_by_a(5));
}

/// Crashes the master `A`, and then its successor `B` before `B` has started the services. Asserts
/// that only `A` needs to be fenced.
pub(crate) fn lose_the_winner_before_its_fence(mut cluster: TestCluster) {
    let mut record = held_by(&cluster, A);

    for (lost, winner) in [(A, B), (B, C)] {
        cluster.crash(lost);
        let inherited = record.term;
        take_over_to_fence(&mut cluster, winner, &mut record, inherited);
    }

    assert!(is_former(&record, A), "P9 a lost master is fenced whichever node wins");
    assert!(!is_former(&record, B));
}

/// R95
#[test]
fn a_release_clears_only_its_own_term_and_only_after_a_successful_cleanup() {
    release_without_undoing(TestCluster::led_by_a(3));

    // `holders` lists the nodes that may hold resources, each with a term. `A` cleans up and
    // releases its current term. That must remove its entry if the entry is for this term, but not
    // if it is for a later one.
    for (terms_later, is_still_listed) in [(0, false), (1, true)] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.set_hooks(FENCING);
        let term = Term(cluster.term(A).0 + terms_later);
        let mut record = HolderRecord { holders: [(name(A), term)].into(), ..held_by(&cluster, A) };

        cluster.ask(A, transfer_to_b());
        with_reports(&cluster, B, |reports| record.clear_by_reports(reports));
        assert_eq!(record.names(&name(A), term), is_still_listed);
    }
}

/// Hands over from a master whose cleanup fails, and asserts that the successor may start the
/// services only after it has fenced that master.
pub(crate) fn release_without_undoing(mut cluster: TestCluster) {
    cluster.set_hooks(Hooks { has_fence: true, ..FAILING });
    let mut record = held_by(&cluster, A);
    let term = cluster.term(A);

    cluster.ask(A, transfer_to_b());
    take_over_to_fence(&mut cluster, B, &mut record, term);
    assert!(!record.may_act(&name(B)), "P9 a master that is not undone is fenced");

    record.clear_fenced(&[name(A)]);
    assert!(record.may_act(&name(B)));
}

/// R95
#[test]
fn a_master_that_recorded_nothing_is_fenced() {
    lose_an_unrecorded_master(TestCluster::led_by_a(3));
}

/// Crashes a master before it has added itself to the `HolderRecord`, the replicated list of nodes
/// that may hold resources. Asserts that this master is fenced anyway.
pub(crate) fn lose_an_unrecorded_master(mut cluster: TestCluster) {
    let mut record = HolderRecord::default();
    let term = cluster.term(A);

    cluster.crash(A);
    take_over_to_fence(&mut cluster, B, &mut record, term);
    assert!(is_former(&record, A), "P9 a master that recorded nothing is fenced");
}

/// R95
#[test]
fn a_winner_does_not_fence_itself_and_stays_in_the_record() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.set_hooks(Hooks { has_fence: true, ..FAILING });
    let mut record = held_by(&cluster, A);
    let term = cluster.term(A);

    // Stopping all services for maintenance makes `A` run its cleanup, which fails.
    cluster.edit_customs(A, Customs { is_suspended: true, ..Customs::PLAIN });
    cluster.run_for(SECOND * 3);
    with_reports(&cluster, A, |reports| record.take_over_to_fence(reports, term, &Target::Nobody));

    assert!(record.may_act(&name(A)) && is_former(&record, A));
}

/// R95
#[test]
fn a_holder_still_needs_fencing_under_a_new_master_without_a_fence_hook() {
    let mut cluster = TestCluster::led_by_a(3);
    // The record lists two nodes that may hold resources: the master `A`, and an earlier master
    // named `removed` that is not a member any more. According to the record, `A` has a `fence`
    // hook. Its successor `B` has none.
    let mut record = HolderRecord { has_fence: true, ..held_by(&cluster, A) };
    record.add(NodeId::new("removed").unwrap(), Term(0));

    cluster.crash(A);
    cluster.await_master(B);
    with_reports(&cluster, B, |reports| record.take_over(reports));

    let unfenced = with_reports(&cluster, B, |reports| record.unfenced(reports));
    assert_eq!(unfenced, [NodeId::new("removed").unwrap()].into());
    assert_eq!(not_undone(&cluster, B, &record), [name(A)]);
}

/// R165, R166
#[test]
fn without_fencing_all_nodes_warn_of_a_lost_holder_until_it_reports_in_a_later_term() {
    lose_a_holder_before_its_report(TestCluster::led_by_a(3));
}

/// Crashes the master before it reports any cleanup, and asserts that the other nodes warn about
/// the missing cleanup until that master is back.
pub(crate) fn lose_a_holder_before_its_report(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    let mut record = held_by(&cluster, A);

    cluster.crash(A);
    cluster.await_master(B);
    cluster.run_for(SECOND);
    with_reports(&cluster, B, |reports| record.take_over(reports));

    for node in [B, C] {
        let is_named = not_undone(&cluster, node, &record) == [name(A)];
        assert!(is_named, "P9 a holder that is lost before its report is named");
    }
    assert!(record.may_act(&name(B)));

    cluster.restart(A);
    cluster.run_for(SECOND * 2);
    with_reports(&cluster, B, |reports| record.clear_by_reports(reports));
    assert!(record.holders.is_empty());
}

/// R165
#[test]
fn an_unrecorded_master_lost_during_its_stop_is_reported_once_another_node_acts() {
    lose_a_stopping_master(TestCluster::led_by_a(3));
}

/// Crashes a master in the middle of a slow cleanup. Asserts that the other nodes warn about it
/// until an operator confirms that none of its resources remain.
pub(crate) fn lose_a_stopping_master(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    cluster.set_hooks(slow(SECOND * 60));
    let mut record = HolderRecord::default();
    let term = cluster.term(A);
    report_cleanup(&mut cluster, A, UndoState::Pending(term));

    cluster.client_request(A, transfer_to_b());
    cluster.run_for(SECOND);
    assert_eq!(not_undone(&cluster, C, &record), []);

    cluster.crash(A);
    cluster.await_master(B);
    with_reports(&cluster, B, |reports| record.take_over(reports));
    let is_named = not_undone(&cluster, C, &record) == [name(A)];
    assert!(is_named, "P9 a master that is lost while it stops is named");

    with_reports(&cluster, B, |reports| record.confirm(reports, &name(A)));
    with_reports(&cluster, B, |reports| record.take_over(reports));
    assert_eq!(not_undone(&cluster, C, &record), []);
}

/// R77
#[test]
fn a_maintenance_stop_warns_of_an_unreachable_master_that_has_not_cleaned_up() {
    suspend_after_a_silent_master(TestCluster::led_by_a(3));
}

/// Stops all services for maintenance after the master has crashed, and asserts that the nodes warn
/// about the crashed master.
pub(crate) fn suspend_after_a_silent_master(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    let record = HolderRecord::default();
    let term = cluster.term(A);
    report_cleanup(&mut cluster, A, UndoState::Pending(term));
    cluster.run_for(SECOND);

    cluster.crash(A);
    cluster.await_master(B);
    cluster.edit_customs(B, Customs { is_suspended: true, ..Customs::PLAIN });
    cluster.run_for(SECOND);

    for node in [B, C] {
        assert_eq!(cluster.status(node).suspension, Some(Suspension::Complete));
        let is_named = not_undone(&cluster, node, &record) == [name(A)];
        assert!(is_named, "P9 a stop for maintenance names a silent master");
    }

    cluster.restart(A);
    cluster.run_for(SECOND * 2);
    assert_eq!(not_undone(&cluster, B, &record), []);
}

/// R167
#[test]
fn a_master_can_confirm_its_own_failed_stop_and_stays_in_the_record() {
    confirm_the_master(TestCluster::led_by_a(3));
}

/// Makes the current master report a failed cleanup. Then confirms, as an operator would, that its
/// resources are gone. The node is still master, however, so it must stay on the list of nodes that
/// may hold resources.
pub(crate) fn confirm_the_master(mut cluster: TestCluster) {
    let mut record = held_by(&cluster, A);
    let term = cluster.term(A);
    assert!(!with_reports(&cluster, A, |reports| record.may_confirm(reports, &name(A))));

    report_cleanup(&mut cluster, A, UndoState::Failed(term));
    assert!(with_reports(&cluster, A, |reports| record.may_confirm(reports, &name(A))));

    // Every confirmation gets a higher number than the previous one.
    for _ in 0..2 {
        let before = record.confirmation(&name(A));
        with_reports(&cluster, A, |reports| record.confirm(reports, &name(A)));
        assert!(record.confirmation(&name(A)) > before);
    }

    assert!(record.names(&name(A), term), "P9 a master that acts is in the record");
}

/// Returns the next takeover step of the election winner `node`, whose `fence` hook is in the state
/// `fence_hook`.
fn next_step(
    cluster: &TestCluster,
    node: usize,
    record: &mut HolderRecord,
    fence_hook: FenceHook<'_>,
) -> TakeoverStep {
    let now = cluster.status(node).at;
    let mut takeover = Takeover::new(record.term, now);
    let hook = match fence_hook {
        FenceHook::Absent => None,
        FenceHook::Untried(policy) => Some(policy),
        FenceHook::Failed(policy) => {
            takeover.note_failure(now);
            Some(policy)
        }
    };

    with_reports(cluster, node, |reports| takeover.advance(record, reports, hook))
}

/// Returns the policy of a `fence` hook whose failure is ignored after `ignored_after` runs, or
/// never if that is `None`.
fn fence_policy(ignored_after: Option<u32>) -> FencePolicy {
    let timeout = SECOND;
    let longest_grace = SECOND;
    FencePolicy { timeout, ignored_after, longest_grace, last_master: Target::Nobody }
}

/// Moves mastership from `A` to `B` by isolating `A`, and then reconnects `A`. `state` builds the
/// cleanup state that `A` reports. Returns the `HolderRecord` from the time when `A` was master,
/// which says that `A` may hold resources.
fn left_by_a(cluster: &mut TestCluster, state: fn(Term) -> UndoState) -> HolderRecord {
    let record = held_by(cluster, A);
    let term = cluster.term(A);

    cluster.isolate(A);
    cluster.await_master(B);
    report_cleanup(cluster, A, state(term));

    cluster.heal();
    cluster.run_for(SECOND * 2);

    record
}

/// R220
#[test]
fn a_winner_waits_until_a_holder_has_cleaned_up_or_is_unreachable() {
    let ways_to_end_wait: [fn(&mut TestCluster); 2] =
        [|cluster| report_cleanup(cluster, A, UndoState::Done), |cluster| cluster.crash(A)];
    for end_wait in ways_to_end_wait {
        let mut cluster = TestCluster::led_by_a(3);
        let mut record = left_by_a(&mut cluster, UndoState::Pending);
        assert_matches!(
            next_step(&cluster, B, &mut record, FenceHook::Absent),
            TakeoverStep::Wait(_)
        );
        assert_eq!(record.awaited, [name(A)].into());

        end_wait(&mut cluster);
        cluster.run_for(cluster.status(B).timing.dead_after() + SECOND);
        assert_eq!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Act);
        assert!(record.awaited.is_empty());
    }
}

/// R220
#[test]
fn a_winner_keeps_waiting_for_a_reachable_holder_after_an_optional_fence_fails() {
    hear_a_stopping_holder(TestCluster::led_by_a(3));
}

/// Asserts that an election winner waits for a reachable former master that is still cleaning up,
/// even after the winner's optional `fence` hook has failed.
pub(crate) fn hear_a_stopping_holder(mut cluster: TestCluster) {
    let mut record = left_by_a(&mut cluster, UndoState::Pending);
    let next = next_step(&cluster, B, &mut record, FenceHook::Failed(&fence_policy(Some(1))));
    assert_matches!(next, TakeoverStep::Wait(_), "P9 no winner acts beside a holder that it hears");
}

/// R309
#[test]
fn a_winner_keeps_waiting_for_an_unreachable_holder_whose_stop_has_failed() {
    lose_a_failed_holder(TestCluster::led_by_a(3));
}

pub(crate) fn lose_a_failed_holder(mut cluster: TestCluster) {
    let mut record = left_by_a(&mut cluster, UndoState::Failed);
    lose_a(&mut cluster);
    assert_matches!(
        next_step(&cluster, B, &mut record, FenceHook::Absent),
        TakeoverStep::Wait(_),
        "P9 no winner acts beside a stop that is known to have failed"
    );

    let policy = fence_policy(None);
    let fence = next_step(&cluster, B, &mut record.clone(), FenceHook::Untried(&policy));
    assert_eq!(fence, TakeoverStep::Fence(vec![vec![name(A)]]));

    with_reports(&cluster, B, |reports| record.confirm(reports, &name(A)));
    assert_eq!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Act);
}

fn lose_a(cluster: &mut TestCluster) {
    cluster.crash(A);
    cluster.run_for(cluster.status(B).timing.dead_after() + SECOND);
}

/// R309
#[test]
fn an_unfinished_stop_has_failed_if_only_the_daemon_exits() {
    let states: [fn(Term) -> UndoState; 2] = [UndoState::Pending, UndoState::Failed];
    for state in states {
        for scope in [ExitScope::Daemon, ExitScope::Machine] {
            let mut cluster = TestCluster::led_by_a(3);
            let mut record = left_by_a(&mut cluster, state);
            next_step(&cluster, B, &mut record, FenceHook::Absent);

            cluster.world.feed(A, Input::ExitUncleaned(scope));
            cluster.run_for(SECOND);
            next_step(&cluster, B, &mut record, FenceHook::Absent);
            lose_a(&mut cluster);

            let next = next_step(&cluster, B, &mut record, FenceHook::Absent);
            assert_eq!(next == TakeoverStep::Act, scope == ExitScope::Machine, "{scope:?}");
        }
    }
}

/// R309
#[test]
fn a_failed_stop_is_not_awaited_after_a_master_has_acted_beside_it() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut cluster, UndoState::Failed);
    next_step(&cluster, B, &mut record, FenceHook::Absent);
    record.enter(&name(B), cluster.status(B).storage);

    lose_a(&mut cluster);
    assert_eq!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Act);
}

/// R290, R309
#[test]
fn a_holder_with_a_failed_disk_is_not_awaited_when_it_is_unreachable_too() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut cluster, UndoState::Failed);
    fail_disk(&mut cluster, A);
    lose_a(&mut cluster);
    assert_eq!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Act);
}

/// R220
#[test]
fn a_winner_does_not_wait_for_a_holder_that_has_died() {
    let mut cluster = TestCluster::led_by_a(3);
    let record = held_by(&cluster, A);
    let term = cluster.term(A);
    report_cleanup(&mut cluster, A, UndoState::Pending(term));
    cluster.run_for(SECOND);

    cluster.crash(A);
    cluster.await_master(B);

    assert!(!with_reports(&cluster, B, |reports| record.holds_back(reports)));
}

fn fail_disk(cluster: &mut TestCluster, node: usize) {
    cluster.world.feed(node, Input::PersistFailed { error: "I/O error".into() });
    cluster.run_for(SECOND);
}

/// R290
#[test]
fn a_holder_with_a_failed_disk_and_a_failed_stop_is_fenced_or_causes_a_warning() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut cluster, UndoState::Failed);
    fail_disk(&mut cluster, A);

    // The winner runs its `fence` hook. If the hook fails, the winner starts the services only if
    // the hook is optional.
    let next = |fence_hook| next_step(&cluster, B, &mut record.clone(), fence_hook);
    let required = fence_policy(None);
    let optional = fence_policy(Some(1));
    assert_eq!(next(FenceHook::Untried(&required)), TakeoverStep::Fence(vec![vec![name(A)]]));
    assert_matches!(next(FenceHook::Failed(&required)), TakeoverStep::Wait(_));
    assert_eq!(next(FenceHook::Failed(&optional)), TakeoverStep::Act);

    // Without a `fence` hook, the winner starts the services, and warns that `A` may not have
    // cleaned up.
    assert_eq!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Act);
    assert_eq!(not_undone(&cluster, B, &record), [name(A)]);

    // The former master `A` does not block a later transfer either.
    cluster.world.feed(B, Input::FormerHolders([name(A)].into()));
    cluster.ask(B, ClientRequest::Transfer { to: Some(name(C)) });
    assert_eq!(cluster.acting(), Some(C));
}

/// R290
#[test]
fn a_winner_waits_for_a_holder_with_a_failed_disk_only_for_its_stop_time() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut cluster, UndoState::Pending);
    cluster.world.feed(A, Input::StopTime(SECOND * 30));
    fail_disk(&mut cluster, A);

    cluster.run_for(SECOND * 28);
    assert_matches!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Wait(_));

    cluster.run_for(cluster.status(B).timing.dead_after() + SECOND * 3);
    assert_eq!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Act);
}

/// R290
#[test]
fn a_holder_whose_stop_failed_blocks_the_winner_despite_a_full_or_rolled_back_disk() {
    let withdraw_after_rollback = |cluster: &mut TestCluster| {
        cluster.world.feed(A, Input::Withdraw { reason: "rolled back".into() });
        cluster.world.feed(A, Input::PersistFailed { error: "rolled back".into() });
    };
    let faults: [fn(&mut TestCluster); 2] =
        [|cluster| cluster.fill_disk(A), withdraw_after_rollback];

    for fault in faults {
        let mut cluster = TestCluster::led_by_a(3);
        let record = left_by_a(&mut cluster, UndoState::Failed);

        fault(&mut cluster);
        // The edit changes no setting. It only makes `A` attempt a disk write.
        cluster.edit_timing(B, cluster.status(B).timing);
        cluster.run_for(SECOND * 60);

        assert!(with_reports(&cluster, B, |reports| record.holds_back(reports)));
    }
}

/// R221
#[test]
fn a_holder_whose_stop_has_failed_leads_again_although_it_is_unfit() {
    hear_a_failed_holder(TestCluster::led_by_a(3));
}

/// Sets up a former master that is reachable but has failed to clean up. Asserts that the election
/// winner fences that node if it can, and otherwise hands mastership back to it.
pub(crate) fn hear_a_failed_holder(mut cluster: TestCluster) {
    let record = left_by_a(&mut cluster, UndoState::Failed);
    cluster.set_health(A, false);
    cluster.run_for(SECOND);

    // A winner with a `fence` hook tries that hook first.
    let fence =
        next_step(&cluster, B, &mut record.clone(), FenceHook::Untried(&fence_policy(None)));
    assert_eq!(fence, TakeoverStep::Fence(vec![vec![name(A)]]));

    // If the winner has no `fence` hook, or that hook has failed, it hands mastership back to the
    // former master `A`.
    for fence_hook in [FenceHook::Absent, FenceHook::Failed(&fence_policy(None))] {
        let next = next_step(&cluster, B, &mut record.clone(), fence_hook);
        let is_handed_back = matches!(next, TakeoverStep::HandBack(to, _) if to == name(A));
        assert!(is_handed_back, "P9 a holder whose stop has failed leads again");
    }

    cluster.world.feed(B, Input::AwaitsFence(true));
    cluster.world.feed(B, Input::HandBack { to: name(A) });
    cluster.await_master(A);
}

/// R221
#[test]
fn two_holders_whose_stops_have_failed_do_not_hand_over_to_each_other() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut record = left_by_a(&mut cluster, UndoState::Failed);
    report_cleanup(&mut cluster, B, UndoState::Failed(record.term));
    assert_matches!(next_step(&cluster, B, &mut record, FenceHook::Absent), TakeoverStep::Wait(_));
}

/// R222
#[test]
fn a_master_does_not_hand_over_to_a_node_that_would_have_to_wait() {
    transfer_beside_a_holder(TestCluster::led_by_a(3));
}

/// Asserts that a transfer to `B` is refused for as long as the former master `C` has not cleaned
/// up.
pub(crate) fn transfer_beside_a_holder(mut cluster: TestCluster) {
    report_cleanup(&mut cluster, C, UndoState::Failed(Term(1)));
    cluster.world.feed(A, Input::FormerHolders([name(C)].into()));
    cluster.run_for(SECOND);

    let is_refused =
        cluster.ask(A, transfer_to_b()) == ClientReply::HandoverRefused(HandoverRefusal::NoFence);
    assert!(is_refused, "P9 a master does not stop for a successor that would wait");

    report_cleanup(&mut cluster, C, UndoState::Done);
    cluster.run_for(SECOND);
    cluster.ask(A, transfer_to_b());
    assert_eq!(cluster.acting(), Some(B));
}

/// R222
#[test]
fn an_unforced_transfer_is_refused_while_a_fence_is_due() {
    transfer_before_the_fence(TestCluster::led_by_a(3));
}

/// Asserts that a transfer is refused while the master is still waiting to fence a former master.
pub(crate) fn transfer_before_the_fence(mut cluster: TestCluster) {
    cluster.set_hooks(FENCING);
    cluster.run_for(SECOND);

    cluster.world.feed(A, Input::AwaitsFence(true));
    let is_refused =
        cluster.ask(A, transfer_to_b()) == ClientReply::HandoverRefused(HandoverRefusal::NoFence);
    assert!(is_refused, "P9 a plain transfer is refused while a fence is due");
}

/// R223
#[test]
fn a_new_machine_with_a_holders_name_does_not_clear_the_holder_and_is_not_fenced() {
    replace_a_holder(TestCluster::led_by_a(3));
}

/// Replaces a former master that may still hold resources with a new machine of the same name.
/// Asserts that the old machine stays listed in the `HolderRecord` until an operator confirms the
/// cleanup.
pub(crate) fn replace_a_holder(mut cluster: TestCluster) {
    // The record says that a node named `A` may hold resources. The disk id in that entry, however,
    // belongs to an earlier machine of the same name.
    let mut old = HolderRecord { has_fence: true, ..held_by(&cluster, A) };
    old.enter(&name(A), StorageId([0xee; 16]));
    cluster.set_hooks(FENCING);
    cluster.ask(A, transfer_to_b());
    cluster.run_for(SECOND);

    let mut record = old.clone();
    let next = next_step(&cluster, B, &mut record, FenceHook::Failed(&fence_policy(None)));
    assert_matches!(next, TakeoverStep::Wait(_), "P9 a new machine does not clear a holder");
    assert_eq!(with_reports(&cluster, B, |reports| record.unfenced(reports)), [name(A)].into());

    with_reports(&cluster, B, |reports| record.confirm(reports, &name(A)));
    assert_eq!(
        next_step(&cluster, B, &mut record, FenceHook::Failed(&fence_policy(None))),
        TakeoverStep::Act
    );

    // In this case, the former master in the record is named `B`, like the election winner, but had
    // another disk. The winner is thus a new machine that has replaced it. It still has to wait
    // until an operator confirms that the old machine has cleaned up.
    let mut own = HolderRecord { holders: [(name(B), old.term)].into(), ..old };
    own.storage = [(name(B), StorageId([0xee; 16]))].into();
    assert_matches!(
        next_step(&cluster, B, &mut own, FenceHook::Untried(&fence_policy(None))),
        TakeoverStep::Wait(_)
    );
    assert!(with_reports(&cluster, B, |reports| own.may_confirm(reports, &name(B))));
}

/// R223
#[test]
fn a_holder_recorded_without_a_storage_id_gets_the_id_of_the_member_with_its_name() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut record =
        HolderRecord { storage: [].into(), ..left_by_a(&mut cluster, UndoState::Pending) };
    with_reports(&cluster, B, |reports| record.take_over(reports));
    assert_eq!(record.storage, [(name(A), cluster.status(A).storage)].into());
}

/// R224
#[test]
fn the_successor_in_a_forced_transfer_acts_although_the_holder_has_not_cleaned_up() {
    force_a_transfer(TestCluster::led_by_a(3));
}

/// Forces a transfer from a master whose cleanup fails. Asserts that the successor starts the
/// services, and warns about the missing cleanup.
pub(crate) fn force_a_transfer(mut cluster: TestCluster) {
    cluster.set_hooks(FAILING);
    let mut record = held_by(&cluster, A);
    cluster.ask(A, ClientRequest::ForceTransfer { to: name(B) });
    cluster.run_for(SECOND);
    let is_acting = next_step(&cluster, B, &mut record, FenceHook::Absent) == TakeoverStep::Act;
    assert!(is_acting, "P9 the successor of a forced transfer acts");
    assert_eq!(not_undone(&cluster, B, &record), [name(A)]);
}

/// Gives every node resources to clean up after it has been master. The cleanup lasts for `takes`.
fn make_holders(cluster: &mut TestCluster, takes: Duration) {
    cluster.set_hooks(slow(takes));
    for node in 0..cluster.world.plan.size {
        cluster.world.feed(node, Input::IsHolder(true));
    }
    cluster.run_for(SECOND);
}

/// R168
#[test]
fn if_two_voters_exit_at_once_one_stays_until_the_slow_master_has_stopped() {
    exit_both_followers(TestCluster::led_by_a(3));
}

/// Shuts down both followers at once. Asserts that the master begins an orderly stop before their
/// exit costs it its majority.
pub(crate) fn exit_both_followers(mut cluster: TestCluster) {
    make_holders(&mut cluster, SECOND * 20);
    cluster.leave(B);
    cluster.leave(C);
    cluster.run_for(SECOND * 10);
    let is_stopping = cluster.status(A).stopping_master == Some(name(A));
    assert!(is_stopping, "P9 a master stops in order before its majority exits");
}

/// R168
#[test]
fn a_voter_that_is_not_needed_or_only_restarts_exits_without_stopping_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    make_holders(&mut cluster, SECOND * 20);

    cluster.leave(B);
    cluster.await_that("b has exited", |cluster| !cluster.is_up(B));

    cluster.world.feed(C, Input::Restart);
    assert!(!cluster.is_up(C));
    cluster.run_for(SECOND / 20);
    assert_eq!(cluster.acting(), Some(A));
}

/// R168
#[test]
fn no_voter_waits_for_a_master_that_has_nothing_to_clean_up() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    for node in [B, C] {
        cluster.leave(node);
        assert!(!cluster.is_up(node));
    }
}

/// R169
#[test]
fn a_master_that_shuts_down_releases_its_term_once_its_stop_is_recorded() {
    shut_a_holder_down(TestCluster::led_by_a(3));
}

/// Shuts down the master, and asserts that it releases its term only after the replicated
/// `HolderRecord` shows that it has cleaned up.
pub(crate) fn shut_a_holder_down(mut cluster: TestCluster) {
    make_holders(&mut cluster, SECOND);
    let mut record = held_by(&cluster, A);
    let term = cluster.term(A);

    cluster.leave(A);
    cluster.await_that("a has cleaned up", |cluster| !cluster.holders().contains(&A));
    cluster.run_for(SECOND / 10);
    assert!(cluster.term(B) == term, "P9 a master records its stop before it releases the term");

    // Do what the daemon does: remove the master from the list of nodes that may hold resources,
    // and report that the change is committed.
    with_reports(&cluster, A, |reports| record.end_term(reports, Term(0)));
    assert!(record.holders.is_empty() && record.complete_until == term);

    cluster.world.feed(A, Input::EndRecorded { term });
    cluster.run_for(SECOND / 10);
    assert_eq!(cluster.acting(), Some(B));
}
