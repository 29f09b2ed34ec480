//! Scripted scenarios for the mutants that random runs detect rarely or never. A *mutant* is the
//! protocol with one rule switched off.
//!
//! Each scenario passes with the full protocol, and fails if one particular rule is switched off.
//! Many scenarios have no assertion of their own, because the simulator checks the protocol's
//! invariants after every event. A mutant that random seeds do find needs no scenario: `mutants`
//! searches the seeds for every mutant that is not listed here.
//!
//! The nodes are `A` to `E`, and `A` is master when a scenario begins. A *promise* is a voter's
//! commitment not to elect another master for a time. An assertion message begins with the number
//! of the guarantee that it checks, such as P1.

mod attachments;
mod copies;
mod crashes;
mod data;
mod meetings;
mod hooks;
mod terms;
mod voters;

use core::time::Duration;
use std::panic::catch_unwind;

use crate::effects::ClientRequest;
use crate::membership::{Failback, MemberRole};
use crate::message::{
    Heartbeat, HeartbeatAck, Message, Offer, PeerState, Release, Released, VoteRefusal,
    VoteRequest, VoterDecision,
};
use crate::mutant::Rule;
use crate::tests::holders;
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::tests::sim::missing::Missing;
use crate::tests::sim::replay::words_of;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::tests::{automatic_moves, failed_runs, fitness, stop_order, undoing};
use crate::timing::Timing;
use crate::types::{Hash, Nonce, Position, Term};
use crate::undo::UndoReport;

const D: usize = 3;
const E: usize = 4;

const SECOND: Duration = Duration::from_secs(1);
/// A short step of simulated time.
const TICK: Duration = Duration::from_millis(50);

/// The kind of cluster on which a scenario runs. Unless a variant says otherwise, it has the voters
/// A, B and C and uses LAN timing.
#[derive(Clone, Copy)]
enum Cast {
    /// Three voters with LAN timing.
    Lan,
    /// Three voters with the default timing.
    Default,
    /// Three voters with adaptive timing that adjusts within seconds.
    Adapting,
    /// A and B are voters, and C is a witness.
    Witness,
    /// A to D are voters, and E is an observer.
    FourAndObserver,
    /// A and B are voters, and C is an observer.
    PairAndObserver,
    /// Four voters.
    Four,
    /// Three voters, and the two observers D and E.
    TwoObservers,
    /// Five voters with the default timing.
    FiveVoters,
    /// A is the only node.
    Alone,
    /// A and C are voters, and B is a witness. D is a spare machine without a state, and operator
    /// commands such as cloning are available.
    SpareMachine,
}

impl Cast {
    fn settings(self) -> Settings {
        let timing = match self {
            Self::Default | Self::FiveVoters => Timing::DEFAULT,
            Self::Adapting => Timing::auto().adapting(SECOND * 30).expect("it is long enough"),
            Self::Lan | Self::Witness | Self::Four | Self::FourAndObserver => Timing::LAN,
            Self::TwoObservers | Self::PairAndObserver | Self::Alone | Self::SpareMachine => {
                Timing::LAN
            }
        };
        Settings::plain(timing, Failback::Never)
    }

    fn roles(self) -> Vec<MemberRole> {
        const V: MemberRole = MemberRole::Voter;
        match self {
            Self::Lan | Self::Default | Self::Adapting => vec![V; 3],
            Self::Witness => vec![V, V, MemberRole::Witness],
            Self::SpareMachine => vec![V, MemberRole::Witness, V],
            Self::PairAndObserver => vec![V, V, MemberRole::Observer],
            Self::Four => vec![V; 4],
            Self::FourAndObserver => vec![V, V, V, V, MemberRole::Observer],
            Self::TwoObservers => vec![V, V, V, MemberRole::Observer, MemberRole::Observer],
            Self::FiveVoters => vec![V; 5],
            Self::Alone => vec![V],
        }
    }
}

/// A scripted scenario that detects one mutant.
pub(crate) struct Script {
    /// The safeguard whose absence makes the scenario fail.
    pub(crate) missing: Missing,
    /// The name under which reports and the documentation refer to the scenario.
    pub(crate) name: &'static str,
    /// Runs the scenario, and panics if it fails.
    scene: fn(TestCluster),
    cast: Cast,
}

impl Script {
    /// Runs the scenario, with all safeguards or without the `missing` one. Returns the panic
    /// message if the scenario fails.
    pub(crate) fn play(&self, missing: Option<Missing>) -> Result<(), String> {
        let play = || {
            let roles = self.cast.roles();
            let settings = self.cast.settings();
            let mut stage = match self.cast {
                Cast::SpareMachine => TestCluster::with_spare_machine(missing, &roles, settings),
                _ => TestCluster::led_by_a_with(missing, &roles, settings),
            };

            stage.run_for(SECOND);
            (self.scene)(stage);
        };

        catch_unwind(play).map_err(|cause| words_of(&*cause))
    }
}

/// Returns the table entry for a scenario that detects the absence of `rule`.
const fn script(rule: Rule, cast: Cast, name: &'static str, scene: fn(TestCluster)) -> Script {
    Script { missing: Missing::Rule(rule), name, scene, cast }
}

/// All scenarios, each with the protocol rule whose absence it detects. The same scenario can be
/// listed for several rules.
pub(crate) const SCRIPTS: &[Script] = &[
    script(
        Rule::CrashReleaseOfLastTerm,
        Cast::Lan,
        "stale_record",
        crashes::a_stale_record_is_found,
    ),
    script(Rule::ReleaseOfOneTerm, Cast::Default, "released_twice", crashes::a_release_comes_twice),
    script(
        Rule::LostElectionEnds,
        Cast::Adapting,
        "short_split",
        crashes::two_stand_after_a_short_promise,
    ),
    script(
        Rule::CollisionRetries,
        Cast::Default,
        "quiet_split",
        crashes::two_stand_beside_a_quiet_voter,
    ),
    script(
        Rule::HighWaterOfAdapting,
        Cast::Adapting,
        "hanging_disks",
        crashes::promises_grow_while_disks_hang,
    ),
    script(
        Rule::SampleAfterLoss,
        Cast::Lan,
        "last_writes",
        data::the_last_writes_reach_one_replica,
    ),
    script(Rule::SampleAfterPreVote, Cast::Lan, "long_lease", data::the_lease_outlasts_a_promise),
    script(
        Rule::RankByLag,
        Cast::FiveVoters,
        "newest_data",
        data::a_majority_lacks_the_newest_data,
    ),
    script(
        Rule::SampleAfterStop,
        Cast::Lan,
        "late_writes",
        data::the_successor_misses_the_last_writes,
    ),
    script(
        Rule::LagOnFailover,
        Cast::Witness,
        "stale_replica",
        data::all_restart_without_the_master,
    ),
    script(
        Rule::LagSurvivesRestart,
        Cast::Witness,
        "stale_replica",
        data::all_restart_without_the_master,
    ),
    script(Rule::FloorBars, Cast::Witness, "below_floor", data::all_restart_below_the_floor),
    script(
        Rule::NewestCopyWins,
        Cast::Lan,
        "newest_standby",
        data::only_a_last_resort_has_the_last_writes,
    ),
    script(Rule::ObjectionEnds, Cast::Lan, "rising_data", data::positions_rise_without_a_master),
    script(
        Rule::VoluntaryMoveLosesNothing,
        Cast::Lan,
        "older_copies",
        data::a_standby_meets_older_copies,
    ),
    script(
        Rule::AskedMoveAwaitsCopy,
        Cast::Lan,
        "periodic_copy",
        data::a_busy_master_has_slow_copies,
    ),
    script(Rule::ForkIsNoMerit, Cast::Lan, "forked_copy", data::a_former_master_returns_ahead),
    script(Rule::ForkIsLoss, Cast::Lan, "blackout", data::the_master_boots_last),
    script(Rule::LagOfEqualAge, Cast::Lan, "busy_master", data::replicas_keep_up_under_load),
    script(Rule::OneMasterPerTerm, Cast::Lan, "second_master", a_second_master_speaks),
    script(Rule::HighWater, Cast::Default, "shorter_promise", promises_become_shorter),
    script(Rule::PlannedEndWaits, Cast::Lan, "slow_hook", hooks::a_slow_hook_is_waited_for),
    script(
        Rule::DrainWithinLease,
        Cast::Lan,
        "cut_off_undoing",
        hooks::the_lease_ends_during_a_slow_hook,
    ),
    script(Rule::FaultEndsSoon, Cast::Lan, "sick_and_slow", hooks::a_sick_master_has_a_slow_hook),
    script(
        Rule::RankByFitness,
        Cast::Lan,
        "fewer_failures",
        fitness::lose_the_master_of_failing_nodes,
    ),
    script(Rule::FewerFailuresLead, Cast::Lan, "second_service", fitness::fail_a_second_service),
    script(Rule::StrictSubset, Cast::Lan, "fails_on_all", fitness::fail_a_service_everywhere),
    script(
        Rule::FailedRunsCount,
        Cast::Lan,
        "crashes_on_all",
        failed_runs::crash_a_service_wherever_it_starts,
    ),
    script(Rule::DoubtsCount, Cast::Lan, "outdated_node", failed_runs::prefer_an_outdated_node),
    script(
        Rule::FailedUndoCounts,
        Cast::Lan,
        "failed_undo",
        failed_runs::fail_to_undo_for_a_failback,
    ),
    script(
        Rule::FailedFailbackCounts,
        Cast::Lan,
        "late_failure",
        automatic_moves::fail_late_after_each_failback,
    ),
    script(Rule::RepairsBackOff, Cast::Lan, "sick_masters", automatic_moves::sicken_every_master),
    script(Rule::UnfitEndIsPlanned, Cast::Lan, "slow_reboot", fitness::reboot_a_slow_master),
    script(
        Rule::ServicesStopInFull,
        Cast::Lan,
        "slow_services",
        stop_order::break_a_master_with_slow_services,
    ),
    script(
        Rule::FailbackAwaitsJobs,
        Cast::Lan,
        "job_at_failback",
        fitness::run_a_job_through_a_failback,
    ),
    script(Rule::FaultKeepsService, Cast::Lan, "busy_at_fault", fitness::break_a_busy_master),
    script(Rule::JobsFirst, Cast::Lan, "job_at_transfer", stop_order::move_during_a_job),
    script(
        Rule::UndoReported,
        Cast::Lan,
        "leaves_not_undone",
        hooks::a_leaving_master_fails_to_undo,
    ),
    script(
        Rule::SuccessorFences,
        Cast::Lan,
        "fence_pending",
        hooks::a_master_steps_down_before_its_fence,
    ),
    script(
        Rule::AttachmentArrives,
        Cast::Lan,
        "attach_in_stop",
        undoing::attach_during_a_long_stop,
    ),
    script(Rule::UnfinishedStop, Cast::Lan, "lost_in_stop", holders::lose_a_stopping_master),
    script(
        Rule::SuspensionAwaitsUndo,
        Cast::Lan,
        "silent_holder",
        holders::suspend_after_a_silent_master,
    ),
    script(
        Rule::FoundingByText,
        Cast::Lan,
        "late_founder",
        attachments::a_founder_starts_after_an_incident,
    ),
    script(
        Rule::FenceOutlivesWinner,
        Cast::FiveVoters,
        "winner_lost",
        holders::lose_the_winner_before_its_fence,
    ),
    script(Rule::FenceUnlessUndone, Cast::Lan, "unclean_release", holders::release_without_undoing),
    script(Rule::FenceUnrecorded, Cast::Lan, "unrecorded", holders::lose_an_unrecorded_master),
    script(
        Rule::ReportOfLaterTerm,
        Cast::Lan,
        "early_report",
        holders::lose_a_holder_before_its_report,
    ),
    script(Rule::ConfirmedMasterStays, Cast::Lan, "confirmed_master", holders::confirm_the_master),
    script(Rule::FailedHolderAwaited, Cast::Lan, "lost_failure", holders::lose_a_failed_holder),
    script(Rule::HeardHolderAwaited, Cast::Lan, "heard_holder", holders::hear_a_stopping_holder),
    script(Rule::FailedHolderLeads, Cast::Lan, "failed_holder", holders::hear_a_failed_holder),
    script(Rule::NoMoveBesideHolder, Cast::Lan, "beside_holder", holders::transfer_beside_a_holder),
    script(
        Rule::TransferAwaitsFence,
        Cast::Lan,
        "early_transfer",
        holders::transfer_before_the_fence,
    ),
    script(Rule::HolderByStorage, Cast::Lan, "replaced_holder", holders::replace_a_holder),
    script(Rule::ForcedWinnerActs, Cast::Lan, "forced_winner", holders::force_a_transfer),
    script(Rule::LastVoterWaits, Cast::Lan, "last_voter", holders::exit_both_followers),
    script(Rule::EndIsRecorded, Cast::Lan, "recorded_end", holders::shut_a_holder_down),
    script(
        Rule::AcceptedMaintenance,
        Cast::Lan,
        "late_maintenance",
        the_master_is_lost_as_maintenance_begins,
    ),
    script(Rule::CaretakerIdle, Cast::Lan, "caretaker", a_caretaker_replaces_a_lost_master),
    script(Rule::CallOffNotUndone, Cast::Lan, "failed_undo", hooks::a_transfer_fails_to_undo),
    script(
        Rule::SuccessorRecheck,
        Cast::Lan,
        "successor_dies",
        hooks::the_successor_dies_during_a_slow_hook,
    ),
    script(Rule::HighWaterStays, Cast::Default, "shorter_promise", promises_become_shorter),
    script(Rule::FetchWhenBehind, Cast::Witness, "witness_knows", only_a_witness_knows),
    script(Rule::DisruptionLimit, Cast::Lan, "higher_terms", a_voter_claims_higher_terms),
    script(Rule::LeaseOfOwnTerm, Cast::Lan, "old_acks", old_acknowledgements_come_late),
    script(Rule::PromiseOutlivesTerm, Cast::Lan, "term_bump", a_term_is_learnt_elsewhere),
    script(Rule::ClockRateWatch, Cast::Default, "fast_clocks", the_others_have_fast_clocks),
    script(Rule::HandoverBound, Cast::Lan, "forced_vote", a_release_forces_a_vote),
    script(Rule::TimeoutNowTerm, Cast::Lan, "old_call", an_old_timeout_now_comes_late),
    script(
        Rule::EditAfterOwnCommit,
        Cast::FourAndObserver,
        "ongaro",
        voters::two_masters_change_the_voters,
    ),
    script(
        Rule::OneVoterAtATime,
        Cast::TwoObservers,
        "two_at_once",
        voters::two_voters_come_at_once,
    ),
    script(
        Rule::VotersReachEachOther,
        Cast::TwoObservers,
        "deaf_newcomer",
        voters::a_deaf_newcomer_wants_a_vote,
    ),
    script(
        Rule::LeaseOfPresentVoters,
        Cast::FiveVoters,
        "sticky_lease",
        voters::long_promises_leave,
    ),
    script(Rule::SameDocument, Cast::Lan, "other_document", another_document_asks),
    script(
        Rule::LeaseOfBothDocuments,
        Cast::PairAndObserver,
        "early_voter",
        voters::a_new_voter_comes_too_late,
    ),
    script(Rule::PromiseBySlowerClock, Cast::Default, "slewed_voter", a_slewed_voter_is_asked),
    script(Rule::RefusedRecord, Cast::Lan, "full_disks", everybody_runs_out_of_room),
    script(Rule::TermAboveNamed, Cast::Lan, "named_term", terms::the_document_names_a_term),
    script(
        Rule::CandidacyOfOneDocument,
        Cast::Four,
        "late_append",
        voters::a_late_append_takes_the_vote,
    ),
    script(Rule::EditKeepsAttachment, Cast::Lan, "late_edit", attachments::an_edit_comes_late),
    script(Rule::AttachmentKeepsEdit, Cast::Lan, "late_record", attachments::a_record_comes_late),
    script(Rule::DataCheck, Cast::Lan, "older_data", older_data_ask_first),
    script(Rule::SuspendedStays, Cast::Lan, "suspended", maintenance_stops_everything),
    script(Rule::SettledWhenFree, Cast::Alone, "hasty_stop", an_only_node_dies_while_it_stops),
    Script {
        missing: Missing::RollbackCheck,
        cast: Cast::SpareMachine,
        name: "old_snapshot",
        scene: copies::a_snapshot_of_a_voter_is_put_back,
    },
    Script {
        missing: Missing::Rule(Rule::WithdrawnKeepsTerm),
        cast: Cast::Default,
        name: "withdrawal",
        scene: meetings::the_master_withdraws,
    },
    Script {
        missing: Missing::EndNotice,
        cast: Cast::SpareMachine,
        name: "old_master_yields",
        scene: meetings::the_old_master_yields,
    },
    Script {
        missing: Missing::Resumption,
        cast: Cast::SpareMachine,
        name: "both_give_way",
        scene: meetings::both_clusters_give_way,
    },
    Script {
        missing: Missing::StoredExclusion,
        cast: Cast::SpareMachine,
        name: "power_cut_after_recovery",
        scene: meetings::the_old_voters_boot_first_after_a_power_cut,
    },
    Script {
        missing: Missing::AncestorCheck,
        cast: Cast::SpareMachine,
        name: "recovered_again",
        scene: meetings::a_node_of_the_cluster_between_returns,
    },
    Script {
        missing: Missing::InstanceCheck,
        cast: Cast::SpareMachine,
        name: "copied_voter",
        scene: copies::a_copied_voter_follows_two,
    },
];

/// R77: no node acts during a maintenance that stops all services, even after the master crashes.
fn maintenance_stops_everything(mut stage: TestCluster) {
    stage.edit_customs(A, Customs { is_suspended: true, ..Customs::PLAIN });
    stage.run_for(SECOND * 2);
    assert!(stage.acting().is_none(), "P1 nobody acts while maintenance stops everything");

    stage.crash(A);
    stage.run_for(SECOND * 2);
    assert!(stage.acting().is_none(), "P1 nobody acts while maintenance stops everything");
}

/// R13: the master commits an edit that starts maintenance, and crashes before any other node
/// learns of the commit. Even so, no node may take over until an operator asks it to.
fn the_master_is_lost_as_maintenance_begins(mut stage: TestCluster) {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let settings = configs::Settings { customs, ..configs::settings(&stage.disk(A).committed) };
    let edit = stage.next_edit(A, settings);

    // The followers receive the edit, but their acknowledgements are lost.
    stage.cut_one_way(B, A);
    stage.cut_one_way(C, A);
    stage.client_request(A, edit);
    stage.await_that("b has accepted the edit", |stage| {
        !stage.disk(B).accepted.config.moves_by_itself()
    });
    stage.crash(A);

    stage.run_for(SECOND * 10);
    let is_vacant = stage.acting().is_none();
    assert!(is_vacant, "P8 nobody takes over under a maintenance that may be committed");

    stage.ask(B, ClientRequest::Transfer { to: Some(configs::name(B)) });
    stage.await_master(B);
}

/// N9: a cluster with monitoring but without automatic failover loses its master. Another node
/// takes over the lease as a *caretaker*, only to keep monitoring running. That node must not act
/// as master.
fn a_caretaker_replaces_a_lost_master(mut stage: TestCluster) {
    let committed = stage.disk(A).committed.clone();
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let settings = configs::Settings { customs, ..configs::settings(&committed) };
    let mut document = configs::document(3, settings, 1);
    std::sync::Arc::make_mut(&mut document.config).is_monitoring = true;
    stage.ask(A, ClientRequest::Propose { revision: committed.revision, document });
    stage.run_for(SECOND);

    stage.crash(A);
    stage.run_for(SECOND * 10);
    assert!(stage.acting().is_none(), "P1 a caretaker never acts");
}

/// R72: the master crashes. B has older data than C, but runs for election first because C is
/// unhealthy. C must still win.
fn older_data_ask_first(mut stage: TestCluster) {
    stage.edit_customs(A, Customs { max_lag: Some(1), ..Customs::PLAIN });
    stage.set_freshness(B, 5);
    let is_healthy = false;
    stage.set_fitness(C, is_healthy, 7);
    stage.run_for(SECOND);

    stage.crash(A);
    stage
        .await_that("another node is master", |stage| stage.acting().is_some_and(|node| node != A));
    let is_newest = stage.acting() == Some(C);
    assert!(is_newest, "P8 nobody leads whose data is older than max_lag allows");
}

/// R12: the daemon of the cluster's only node is killed during a shutdown, and restarted. Its
/// programs are slow to stop, and the new daemon must not become master while they still run.
///
/// A `promise_high_water` of zero on disk lets the new daemon become master without waiting. So the
/// kill comes as soon as that value is stored, to catch a daemon that stores it too early.
fn an_only_node_dies_while_it_stops(mut stage: TestCluster) {
    stage.work_stubbornly(A);
    stage.leave(A);
    stage.await_that("a has stopped or has no promise on disk", |stage| {
        !stage.is_up(A) || stage.disk(A).promise_high_water.is_zero()
    });

    stage.crash(A);
    stage.restart(A);
    stage.run_for(SECOND * 2);
}

/// A stale `TimeoutNow` reaches C. A master sends this message to make its successor run for
/// election at once. Here A has sent it as master, but it arrives only after A has handed over to
/// B, and B has crashed.
fn an_old_timeout_now_comes_late(mut stage: TestCluster) {
    let term = stage.term(A);
    stage.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    stage.await_master(B);
    stage.run_for(SECOND);

    stage.crash(B);
    stage.await_that("the promise of c has expired", |stage| stage.status(C).promise.is_none());

    let release = Release {
        term,
        successor: Some(configs::name(C)),
        is_undone: true,
        is_forced: false,
        cause: None,
    };
    stage.deliver(C, A, Message::TimeoutNow(release));
    stage.run_for(SECOND);
}

/// Returns a plausible `PeerState` for `node`, for use in hand-made messages.
fn peer_state(stage: &TestCluster, node: usize) -> PeerState {
    let record = stage.disk(node);
    PeerState {
        term: record.term,
        position: record.accepted.position,
        storage: record.identity.storage,
        is_vote_ready: true,
        is_electable: true,
        is_stopping: false,
        is_defunct: false,
        undo: UndoReport::default(),
        is_healthy: true,
        freshness: None,
        age: Duration::ZERO,
        follows: None,
        hears: [].into(),
        heard_by: None,
        reading: stage.status(node).at,
        echo: None,
        outlook: None,
    }
}

/// Builds a request for a vote in `term`, as `node` would send it.
fn vote_request(
    stage: &TestCluster,
    node: usize,
    term: Term,
    release: Option<Released>,
) -> Message {
    let record = stage.disk(node);
    let storage = record.identity.storage;
    let position = record.accepted.position;
    let hash = record.accepted.hash;
    Message::Vote(VoteRequest {
        term,
        position,
        hash,
        storage,
        nonce: Nonce(1),
        release,
        freshness: None,
        is_forced: false,
    })
}

/// Returns the term that is `count` higher than `term`.
fn after(term: Term, count: u64) -> Term {
    Term(term.0 + count)
}

/// R10: C sends B a heartbeat that claims the term of the master A. B must keep following A.
fn a_second_master_speaks(mut stage: TestCluster) {
    let accepted = stage.disk(C).accepted;
    let heartbeat = Heartbeat {
        term: stage.term(A),
        sequence: 1,
        promise: SECOND,
        position: accepted.position,
        hash: accepted.hash,
        committed: accepted.position,
        is_acting: true,
        presence: peer_state(&stage, C),
        caretaker_for: None,
    };

    stage.deliver(B, C, Message::Heartbeat(heartbeat));
    let (master, _) = stage.status(B).promise.expect("b follows a master");
    assert!(master == configs::name(A), "P2 a second master of one term is not followed");
}

/// R17: for about 30 s, C rejects one heartbeat per second and claims to be in a later term. The
/// master's term must advance at most twice in that time.
fn a_voter_claims_higher_terms(mut stage: TestCluster) {
    let first = stage.term(A);
    for sequence in 1..30 {
        let accepted = stage.disk(C).accepted;
        let mine = after(stage.term(A), 1);
        let ack = HeartbeatAck {
            term: stage.term(A),
            sequence,
            position: accepted.position,
            hash: accepted.hash,
            verdict: VoterDecision::Refused(VoteRefusal::StaleTerm { mine }),
            presence: peer_state(&stage, C),
        };

        stage.deliver(A, C, Message::HeartbeatAck(ack));
        stage.run_for(SECOND);
        assert_eq!(stage.acting(), Some(A));
    }

    let last = stage.term(A);
    assert!(last <= after(first, 2), "P7 one voter interrupts a master once a minute at most");
}

/// R27: the clocks of B and C run 15% fast for a long time, far beyond the allowed drift. Their
/// promises to support the master A thus expire early. A is then cut off, and must still have
/// stopped by the time that B and C elect a new master.
fn the_others_have_fast_clocks(mut stage: TestCluster) {
    let slow = Timing::new(SECOND, SECOND * 20, SECOND / 2, 10_000, TICK);
    stage.edit_timing(A, slow.expect("the timing is valid"));
    stage.run_clocks_off(B, 150_000);
    stage.run_clocks_off(C, 150_000);
    stage.run_for(SECOND * 100);

    stage.isolate(A);
    stage.run_for(SECOND * 40);
}

/// R12: an edit shortens the time for which voters promise to support the master. The master is
/// then cut off, and both followers restart while their earlier, longer promises are still valid.
/// They must not elect a new master until those promises have expired.
fn promises_become_shorter(mut stage: TestCluster) {
    stage.run_for(SECOND * 5);
    stage.edit_timing(A, Timing::LAN);
    stage.run_for(Duration::from_millis(300));

    stage.isolate(A);
    stage.crash(B);
    stage.crash(C);
    stage.restart(B);
    stage.restart(C);
    stage.run_for(SECOND * 6);
}

/// R14: B misses an edit that only A and the witness store. A then crashes, and B, the only
/// possible master, has to fetch the edit from the witness.
fn only_a_witness_knows(mut stage: TestCluster) {
    stage.cut(A, B);
    stage.edit_timing(A, Timing::LAN);
    stage.crash(A);
    stage.heal();
    stage.run_for(SECOND * 10);
    assert!(stage.acting() == Some(B), "P7 there is a master soon after a majority can talk");
}

/// R25: acknowledgements from A's earlier term arrive while A is cut off. They must not extend its
/// current lease.
fn old_acknowledgements_come_late(mut stage: TestCluster) {
    let old = stage.term(A);
    stage.crash(A);
    stage.restart(A);
    stage.await_no_master();
    stage.await_that("a is master again", |stage| stage.acting() == Some(A));

    let accepted = stage.disk(B).accepted;
    stage.isolate(A);
    // Send A acknowledgements from its old term. Try many sequence numbers, so that some of them
    // match a heartbeat of A's current term.
    for tick in 0..60 {
        let sequence = 1 + tick / 2;
        let ack = HeartbeatAck {
            term: old,
            sequence,
            position: accepted.position,
            hash: accepted.hash,
            verdict: VoterDecision::Granted,
            presence: peer_state(&stage, B),
        };
        stage.deliver(A, B, Message::HeartbeatAck(ack));
        stage.run_for(TICK);
    }
}

/// R26: B follows the master A, and has promised not to vote for another node. B learns of a later
/// term from C, and is then asked to vote in a still later term. B must keep its promise to A
/// nevertheless.
fn a_term_is_learnt_elsewhere(mut stage: TestCluster) {
    // Both B and C receive a configuration from the later term.
    let term = after(stage.term(A), 1);
    let accepted = stage.disk(C).accepted;
    let version = accepted.position.version + 1;
    let document = accepted.restamped(Position { term, version });
    stage.deliver(B, C, Message::Offer(Offer { document: document.clone() }));
    stage.deliver(C, B, Message::Offer(Offer { document }));
    stage.run_for(Duration::from_millis(5));

    let vote = vote_request(&stage, C, after(term, 1), None);
    stage.deliver(B, C, vote);
    stage.run_for(TICK);
}

/// R9: after A has crashed, C asks B for its vote. C's configuration has the same term and version
/// as B's, but different content. B must refuse.
fn another_document_asks(mut stage: TestCluster) {
    let vote = vote_request(&stage, C, after(stage.term(A), 1), None);
    let Message::Vote(asked) = vote else { return };
    stage.crash(A);
    stage.await_that("the promise of b has expired", |stage| stage.status(B).promise.is_none());

    stage.deliver(B, C, Message::Vote(VoteRequest { hash: Hash([9; 32]), ..asked }));
    stage.run_for(Duration::from_millis(2));

    let is_given = stage.disk(B).vote == Some(configs::name(C));
    assert!(!is_given, "P4 no vote goes to another document at the same position");
}

/// R37: a release frees the voters from their promise only to the master that issued it. In a
/// handover, the successor includes the old master's release in its vote request.
///
/// Here A is master, but C asks B for its vote with a release that was issued by C. B must keep its
/// promise to A.
fn a_release_forces_a_vote(mut stage: TestCluster) {
    let term = stage.term(A);
    let release =
        Released { master: configs::name(C), term: Term(term.0 - 1), is_undone: true, cause: None };
    let vote = vote_request(&stage, C, after(term, 1), Some(release));
    stage.deliver(B, C, vote);
    stage.run_for(TICK);
}

#[test]
fn every_scenario_passes_with_all_safeguards_on() {
    for script in SCRIPTS {
        assert_eq!(script.play(None), Ok(()), "{}", script.name);
    }
}

/// R21: one of B's two clocks runs 8.3% fast. After A has crashed, C keeps asking for B's vote. B
/// must keep its promise until the slower clock also shows that the promise has expired.
fn a_slewed_voter_is_asked(mut stage: TestCluster) {
    stage.slew_clock(B, 83_000);
    stage.run_for(SECOND * 2);

    let vote = vote_request(&stage, C, after(stage.term(A), 1), None);
    stage.crash(A);
    for _ in 0..80 {
        stage.deliver(B, C, vote.clone());
        stage.run_for(TICK);
    }
}

/// R4: all disks are full when the master crashes. No vote can be stored, so no node may be
/// elected.
fn everybody_runs_out_of_room(mut stage: TestCluster) {
    for node in [A, B, C] {
        stage.fill_disk(node);
    }
    stage.crash(A);
    stage.run_for(SECOND * 5);
    assert_eq!(stage.acting(), None, "P5 nobody is elected by votes that are on no disk");
}
