//! Scenes for what no drawing of lots shows, or only a very long one: each goes wrong when a
//! certain rule is missing, and only then.
//! Never replaces a search that finds it: `mutants` searches for everything not named here.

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
    Heartbeat, HeartbeatAck, HeartbeatReply, Message, Offer, PeerState, Release, Released,
    VoteRefusal, VoteRequest,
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

const D: usize = 3;
const E: usize = 4;

const SECOND: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(50);

/// Who plays: a, b and c, of which a leads.
#[derive(Clone, Copy)]
enum Cast {
    /// All vote and may lead, in one room.
    Lan,
    /// The same with the default timing.
    Default,
    /// The same with promises that adapt within seconds.
    Adapting,
    /// c is a witness.
    Witness,
    /// d votes too, and e is an observer.
    Five,
    /// c is an observer.
    Pair,
    /// d votes too.
    Four,
    /// d and e are observers.
    Two,
    /// d and e vote too; the default timing.
    All,
    /// Nobody but a.
    Alone,
    /// b is a witness, and there are a machine without a state and people who copy.
    Copied,
}

impl Cast {
    fn settings(self) -> Settings {
        let timing = match self {
            Self::Default | Self::All => Timing::DEFAULT,
            Self::Adapting => Timing::auto().adapting(SECOND * 30).expect("it is long enough"),
            Self::Lan | Self::Witness | Self::Four | Self::Five => Timing::LAN,
            Self::Two | Self::Pair | Self::Alone | Self::Copied => Timing::LAN,
        };
        Settings::plain(timing, Failback::Never)
    }

    fn roles(self) -> Vec<MemberRole> {
        const V: MemberRole = MemberRole::Voter;
        match self {
            Self::Lan | Self::Default | Self::Adapting => vec![V; 3],
            Self::Witness => vec![V, V, MemberRole::Witness],
            Self::Copied => vec![V, MemberRole::Witness, V],
            Self::Pair => vec![V, V, MemberRole::Observer],
            Self::Four => vec![V; 4],
            Self::Five => vec![V, V, V, V, MemberRole::Observer],
            Self::Two => vec![V, V, V, MemberRole::Observer, MemberRole::Observer],
            Self::All => vec![V; 5],
            Self::Alone => vec![V],
        }
    }
}

/// A scene that shows one mutant.
pub(crate) struct Script {
    /// What it is about.
    pub(crate) missing: Missing,
    /// What it shows.
    pub(crate) name: &'static str,
    /// Plays it; panics when something goes wrong.
    scene: fn(TestCluster),
    cast: Cast,
}

impl Script {
    /// Plays the scene, perhaps with something missing. What went wrong, if anything.
    pub(crate) fn play(&self, missing: Option<Missing>) -> Result<(), String> {
        let play = || {
            let roles = self.cast.roles();
            let settings = self.cast.settings();
            let mut stage = match self.cast {
                Cast::Copied => TestCluster::with_spare_machine(missing, &roles, settings),
                _ => TestCluster::lacking(missing, &roles, settings),
            };
            stage.run_for(SECOND);
            (self.scene)(stage);
        };
        catch_unwind(play).map_err(|cause| words_of(&*cause))
    }
}

const fn script(rule: Rule, cast: Cast, name: &'static str, scene: fn(TestCluster)) -> Script {
    Script { missing: Missing::Rule(rule), name, scene, cast }
}

/// All of them.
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
    script(Rule::RankByLag, Cast::All, "newest_data", data::a_majority_lacks_the_newest_data),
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
        Cast::All,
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
    script(Rule::EditAfterOwnCommit, Cast::Five, "ongaro", voters::two_masters_change_the_voters),
    script(Rule::OneVoterAtATime, Cast::Two, "two_at_once", voters::two_voters_come_at_once),
    script(
        Rule::VotersReachEachOther,
        Cast::Two,
        "deaf_newcomer",
        voters::a_deaf_newcomer_wants_a_vote,
    ),
    script(Rule::LeaseOfPresentVoters, Cast::All, "sticky_lease", voters::long_promises_leave),
    script(Rule::SameDocument, Cast::Lan, "other_document", another_document_asks),
    script(
        Rule::LeaseOfBothDocuments,
        Cast::Pair,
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
        cast: Cast::Copied,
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
        cast: Cast::Copied,
        name: "old_master_yields",
        scene: meetings::the_old_master_yields,
    },
    Script {
        missing: Missing::Resumption,
        cast: Cast::Copied,
        name: "both_give_way",
        scene: meetings::both_clusters_give_way,
    },
    Script {
        missing: Missing::StoredExclusion,
        cast: Cast::Copied,
        name: "power_cut_after_recovery",
        scene: meetings::the_old_voters_boot_first_after_a_power_cut,
    },
    Script {
        missing: Missing::AncestorCheck,
        cast: Cast::Copied,
        name: "recovered_again",
        scene: meetings::a_node_of_the_cluster_between_returns,
    },
    Script {
        missing: Missing::InstanceCheck,
        cast: Cast::Copied,
        name: "copied_voter",
        scene: copies::a_copied_voter_follows_two,
    },
];

/// R77: maintenance stops everything, and later the master is lost.
fn maintenance_stops_everything(mut stage: TestCluster) {
    stage.edit_customs(A, Customs { is_suspended: true, ..Customs::PLAIN });
    stage.run_for(SECOND * 2);
    assert!(stage.acting().is_none(), "P1 nobody acts while maintenance stops everything");
    stage.crash(A);
    stage.run_for(SECOND * 2);
    assert!(stage.acting().is_none(), "P1 nobody acts while maintenance stops everything");
}

/// R13: the master is lost before any other node learns that maintenance is committed.
fn the_master_is_lost_as_maintenance_begins(mut stage: TestCluster) {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let settings = configs::Settings { customs, ..configs::settings(&stage.disk(A).committed) };
    let edit = stage.next_edit(A, settings);
    stage.cut_one_way(B, A);
    stage.cut_one_way(C, A);
    stage.client_request(A, edit);
    stage.await_that("b has it", |stage| !stage.disk(B).accepted.config.moves_by_itself());
    stage.crash(A);
    stage.run_for(SECOND * 10);
    let is_vacant = stage.acting().is_none();
    assert!(is_vacant, "P8 nobody takes over under a maintenance that may be committed");
    stage.ask(B, ClientRequest::Transfer { to: Some(configs::name(B)) });
    stage.await_master(B);
}

/// N9: a cluster with monitoring and without automatic failover loses its master.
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

/// R72: the preferred node has the older data, and asks first because the other is unhealthy.
fn older_data_ask_first(mut stage: TestCluster) {
    stage.edit_customs(A, Customs { max_lag: Some(1), ..Customs::PLAIN });
    stage.set_freshness(B, 5);
    stage.set_fitness(C, false, 7);
    stage.run_for(SECOND);
    stage.crash(A);
    stage.await_that("another acts", |stage| stage.acting().is_some_and(|node| node != A));
    let is_newest = stage.acting() == Some(C);
    assert!(is_newest, "P8 nobody leads whose data is older than max_lag allows");
}

/// R12: the only node is told to stop, and killed as soon as its record says that nothing binds it.
fn an_only_node_dies_while_it_stops(mut stage: TestCluster) {
    stage.work_stubbornly(A);
    stage.leave(A);
    stage.await_that("nothing binds it", |stage| {
        !stage.is_up(A) || stage.disk(A).promise_high_water.is_zero()
    });
    stage.crash(A);
    stage.restart(A);
    stage.run_for(SECOND * 2);
}

/// The end of a first term is told once more when nobody leads a later one any more.
fn an_old_timeout_now_comes_late(mut stage: TestCluster) {
    let term = stage.term(A);
    stage.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    stage.await_master(B);
    stage.run_for(SECOND);
    stage.crash(B);
    stage.await_that("c is free", |stage| stage.status(C).promise.is_none());
    let release =
        Release { term, successor: Some(configs::name(C)), is_undone: true, is_forced: false };
    stage.tell(C, A, Message::TimeoutNow(release));
    stage.run_for(SECOND);
}

/// What `node` might truly say of itself.
fn presence(stage: &TestCluster, node: usize) -> PeerState {
    let record = stage.disk(node);
    PeerState {
        term: record.term,
        position: record.accepted.position,
        storage: record.identity.storage,
        is_vote_ready: true,
        is_electable: true,
        is_stopping: false,
        is_defunct: false,
        undo: None,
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

fn vote_request(
    stage: &TestCluster,
    node: usize,
    term: Term,
    release: Option<Released>,
) -> Message {
    let record = stage.disk(node);
    let storage = record.identity.storage;
    let position = record.accepted.position;
    let hash = Some(record.accepted.hash);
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

fn after(term: Term, count: u64) -> Term {
    Term(term.0 + count)
}

/// R10: b follows a; c claims the same term.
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
        presence: presence(&stage, C),
        caretaker_for: None,
    };
    stage.tell(B, C, Message::Heartbeat(heartbeat));
    let (holder, _) = stage.status(B).promise.expect("b follows a master");
    assert!(holder == configs::name(A), "P2 a second master of one term is not followed");
}

/// R17: c says every second that it is in a later term.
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
            verdict: HeartbeatReply::Refused(VoteRefusal::StaleTerm { mine }),
            presence: presence(&stage, C),
        };
        stage.tell(A, C, Message::HeartbeatAck(ack));
        stage.run_for(SECOND);
        assert_eq!(stage.acting(), Some(A));
    }
    let last = stage.term(A);
    assert!(last <= after(first, 2), "P7 one voter interrupts a master once a minute at most");
}

/// R27: both others run fast, far beyond the bound, for a long time; then a is cut off.
fn the_others_have_fast_clocks(mut stage: TestCluster) {
    let slow = Timing::new(SECOND, SECOND * 20, SECOND / 2, 10_000, TICK);
    stage.edit_timing(A, slow.expect("fits"));
    stage.run_clocks_off(B, 150_000);
    stage.run_clocks_off(C, 150_000);
    stage.run_for(SECOND * 100);
    stage.isolate(A);
    stage.run_for(SECOND * 40);
}

/// R12: the promise in force is long, then short; all who gave it forget it.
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

/// R14: b misses an edit that a and the witness have; a dies, and b alone may lead.
fn only_a_witness_knows(mut stage: TestCluster) {
    stage.cut(A, B);
    stage.edit_timing(A, Timing::LAN);
    stage.crash(A);
    stage.heal();
    stage.run_for(SECOND * 10);
    assert!(stage.acting() == Some(B), "P7 there is a master soon after a majority can talk");
}

/// R25: acknowledgements of a's earlier term come when nobody hears a any more.
fn old_acknowledgements_come_late(mut stage: TestCluster) {
    let old = stage.term(A);
    stage.crash(A);
    stage.restart(A);
    stage.await_no_master();
    stage.await_that("it acts again", |stage| stage.acting() == Some(A));
    let accepted = stage.disk(B).accepted;
    stage.isolate(A);
    for tick in 0..60 {
        let sequence = 1 + tick / 2;
        let ack = HeartbeatAck {
            term: old,
            sequence,
            position: accepted.position,
            hash: accepted.hash,
            verdict: HeartbeatReply::Granted,
            presence: presence(&stage, B),
        };
        stage.tell(A, B, Message::HeartbeatAck(ack));
        stage.run_for(TICK);
    }
}

/// R26: b follows a, learns of a later term from c, and is asked for its vote in the next one.
fn a_term_is_learnt_elsewhere(mut stage: TestCluster) {
    let term = after(stage.term(A), 1);
    let accepted = stage.disk(C).accepted;
    let version = accepted.position.version + 1;
    let document = accepted.restamped(Position { term, version });
    stage.tell(B, C, Message::Offer(Offer { document: document.clone() }));
    stage.tell(C, B, Message::Offer(Offer { document }));
    stage.run_for(Duration::from_millis(5));
    let vote = vote_request(&stage, C, after(term, 1), None);
    stage.tell(B, C, vote);
    stage.run_for(TICK);
}

/// R9: a is gone, and c asks b for its vote with another document at the same position.
fn another_document_asks(mut stage: TestCluster) {
    let vote = vote_request(&stage, C, after(stage.term(A), 1), None);
    let Message::Vote(asked) = vote else { return };
    stage.crash(A);
    stage.await_that("b is free", |stage| stage.status(B).promise.is_none());
    stage.tell(B, C, Message::Vote(VoteRequest { hash: Some(Hash([9; 32])), ..asked }));
    stage.run_for(Duration::from_millis(2));
    let is_given = stage.disk(B).vote == Some(configs::name(C));
    assert!(!is_given, "P4 no vote goes to another document at the same position");
}

/// R37: b follows a; c asks for b's vote with a release of somebody else.
fn a_release_forces_a_vote(mut stage: TestCluster) {
    let term = stage.term(A);
    let release = Released { holder: configs::name(C), term: Term(term.0 - 1), is_undone: true };
    let vote = vote_request(&stage, C, after(term, 1), Some(release));
    stage.tell(B, C, vote);
    stage.run_for(TICK);
}

#[test]
fn every_scene_holds_when_nothing_is_missing() {
    for script in SCRIPTS {
        assert_eq!(script.play(None), Ok(()), "{}", script.name);
    }
}

/// R21: one of b's clocks is fast; c asks b for its vote all the time after a's death.
fn a_slewed_voter_is_asked(mut stage: TestCluster) {
    stage.slew_clock(B, 83_000);
    stage.run_for(SECOND * 2);
    let vote = vote_request(&stage, C, after(stage.term(A), 1), None);
    stage.crash(A);
    for _ in 0..80 {
        stage.tell(B, C, vote.clone());
        stage.run_for(TICK);
    }
}

/// R4: all disks are full when the master dies.
fn everybody_runs_out_of_room(mut stage: TestCluster) {
    [A, B, C].into_iter().for_each(|node| stage.fill_disk(node));
    stage.crash(A);
    stage.run_for(SECOND * 5);
    assert_eq!(stage.acting(), None, "P5 nobody is elected by votes that are on no disk");
}
