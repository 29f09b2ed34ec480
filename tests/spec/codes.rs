//! Tests that every event, alarm, reason, refusal and exit status has its own stable code, and that
//! every code is explained.
//!
//! Most functions here return one example of each variant of an enum. The tests compare the codes
//! of these examples with the table of codes.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_node::events::describe;
use quorate_protocol::effects::{
    Alarm, ChangeReason, ClockFault, ElectionTiming, Event, Rejection, StopReason,
};
use quorate_protocol::membership::ChangeRefusal;
use quorate_protocol::message::{HandoverRefusal, VoteRefusal};
use quorate_protocol::outlook::KnownLoss;
use quorate_protocol::types::{Position, Term};
use quorate_system::failure::Exit;
use quorate_wire::codes::{self, Code, Severity};

use test_common::fixtures::node;

/// Builds a `Vec` with one example of every variant of an enum, from `pattern => example` pairs.
///
/// The patterns become the arms of a `match`, so a missing variant is a compile error. The macro
/// also asserts that no two examples match the same pattern.
macro_rules! every {
    ($kind:ty: $($pattern:pat => $value:expr),+ $(,)?) => {{
        let every: Vec<$kind> = vec![$($value),+];
        let name = |one: &$kind| match one { $($pattern => stringify!($pattern)),+ };
        let named: BTreeSet<_> = every.iter().map(name).collect();
        assert_eq!(named.len(), every.len(), "two examples of one variant");
        every
    }};
}

const POSITION: Position = Position { term: Term(7), version: 3 };
const SPAN: Duration = Duration::from_millis(9);
const TERM: Term = Term(7);

fn events() -> Vec<Event> {
    let position = POSITION;
    every!(Event:
        Event::Standing { .. } => Event::Standing { term: TERM },
        Event::ElectionFailed { .. } =>
            Event::ElectionFailed { term: TERM, refusals: Vec::new(), silent: Vec::new() },
        Event::Compared { .. } =>
            Event::Compared { term: TERM, positions: Vec::new(), last_master: None },
        Event::DataLost(_) => Event::DataLost(KnownLoss(1)),
        Event::Won { .. } => Event::Won { term: TERM },
        Event::Elected { .. } =>
            Event::Elected { term: TERM, election_timing: ElectionTiming::default() },
        Event::Demoted { .. } => Event::Demoted { term: TERM, reason: StopReason::Failback },
        Event::StopConfirmed { .. } => Event::StopConfirmed { term: TERM },
        Event::MasterChanged { .. } => Event::MasterChanged {
            from: None, to: None, term: TERM, reason: ChangeReason::Announced, silent_for: None, end: None,
        },
        Event::QuorumChanged { has_quorum: true, .. } =>
            Event::QuorumChanged { has_quorum: true, have: 2, need: 2 },
        Event::QuorumChanged { has_quorum: false, .. } =>
            Event::QuorumChanged { has_quorum: false, have: 1, need: 2 },
        Event::PeerChanged { is_heard: true, .. } =>
            Event::PeerChanged { peer: node("bravo"), is_heard: true },
        Event::PeerChanged { is_heard: false, .. } =>
            Event::PeerChanged { peer: node("bravo"), is_heard: false },
        Event::HearingChanged { hears_us: true, .. } =>
            Event::HearingChanged { peer: node("bravo"), hears_us: true },
        Event::HearingChanged { hears_us: false, .. } =>
            Event::HearingChanged { peer: node("bravo"), hears_us: false },
        Event::DocumentCommitted { .. } => Event::DocumentCommitted { position, revision: 3 },
        Event::HandoverBegun { .. } =>
            Event::HandoverBegun { to: None, reason: StopReason::Leaving },
        Event::HandoverCalledOff { .. } =>
            Event::HandoverCalledOff { why: HandoverRefusal::NotUndone },
        Event::Alarm(_) => Event::Alarm(Alarm::StopOverdue { term: TERM }),
    )
}

fn alarms() -> Vec<Alarm> {
    let first = node("alpha");
    let second = node("bravo");
    let peer = node("charlie");

    every!(Alarm:
        Alarm::StorageFailed { .. } => Alarm::StorageFailed { error: String::new() },
        Alarm::TwoMastersInTerm { .. } =>
            Alarm::TwoMastersInTerm { term: TERM, first: first.clone(), second: second.clone() },
        Alarm::TermJump { .. } => Alarm::TermJump { peer: peer.clone(), term: TERM },
        Alarm::PositionConflict { .. } =>
            Alarm::PositionConflict { peer: peer.clone(), at: POSITION },
        Alarm::VoterIgnored { .. } => Alarm::VoterIgnored { voter: peer.clone(), term: TERM },
        Alarm::ClockRate { .. } => Alarm::ClockRate { voter: peer.clone() },
        Alarm::Suspicion(ClockFault::Stall(_)) => Alarm::Suspicion(ClockFault::Stall(SPAN)),
        Alarm::Suspicion(ClockFault::WallClockJump(_)) =>
            Alarm::Suspicion(ClockFault::WallClockJump(SPAN)),
        Alarm::Suspicion(ClockFault::ClocksDisagree) =>
            Alarm::Suspicion(ClockFault::ClocksDisagree),
        Alarm::StopOverdue { .. } => Alarm::StopOverdue { term: TERM },
        Alarm::NotUndone { .. } => Alarm::NotUndone { node: peer.clone(), term: TERM },
        Alarm::StaysMaster { .. } => Alarm::StaysMaster { fault: StopReason::HookFailed },
    )
}

fn stop_reasons() -> Vec<StopReason> {
    let voter = node("bravo");
    every!(StopReason:
        StopReason::LeaseRanOut => StopReason::LeaseRanOut,
        StopReason::HigherTerm { .. } =>
            StopReason::HigherTerm { voter: voter.clone(), term: TERM },
        StopReason::TransferAsked => StopReason::TransferAsked,
        StopReason::Failback => StopReason::Failback,
        StopReason::StepDownAsked => StopReason::StepDownAsked,
        StopReason::Leaving => StopReason::Leaving,
        StopReason::RunnerLeaving => StopReason::RunnerLeaving,
        StopReason::StorageFailed => StopReason::StorageFailed,
        StopReason::Withdrawn => StopReason::Withdrawn,
        StopReason::StalledStorage => StopReason::StalledStorage,
        StopReason::Unhealthy => StopReason::Unhealthy,
        StopReason::Standby => StopReason::Standby,
        StopReason::HolderLeads => StopReason::HolderLeads,
        StopReason::VotersLeaving => StopReason::VotersLeaving,
        StopReason::Suspended => StopReason::Suspended,
        StopReason::HookFailed => StopReason::HookFailed,
        StopReason::ProgramFailed => StopReason::ProgramFailed,
        StopReason::GuardLost => StopReason::GuardLost,
        StopReason::NeverActivated => StopReason::NeverActivated,
        StopReason::ActivityEnded => StopReason::ActivityEnded,
        StopReason::Superseded { .. } => StopReason::Superseded { by: voter.clone() },
    )
}

fn change_reasons() -> Vec<ChangeReason> {
    every!(ChangeReason:
        ChangeReason::ElectedHere => ChangeReason::ElectedHere,
        ChangeReason::Stopped(_) => ChangeReason::Stopped(StopReason::Failback),
        ChangeReason::Announced => ChangeReason::Announced,
        ChangeReason::ToldBy(_) => ChangeReason::ToldBy(node("bravo")),
        ChangeReason::PromiseExpired => ChangeReason::PromiseExpired,
        ChangeReason::Released => ChangeReason::Released,
        ChangeReason::NoLongerTold => ChangeReason::NoLongerTold,
    )
}

fn vote_refusals() -> Vec<VoteRefusal> {
    let by = node("alpha");
    let to = node("bravo");
    let first = node("charlie");

    every!(VoteRefusal:
        VoteRefusal::StaleTerm { .. } => VoteRefusal::StaleTerm { mine: TERM },
        VoteRefusal::TermJump { .. } => VoteRefusal::TermJump { mine: TERM },
        VoteRefusal::AlreadyVoted { .. } => VoteRefusal::AlreadyVoted { by: by.clone() },
        VoteRefusal::PositionBehind { .. } => VoteRefusal::PositionBehind { mine: POSITION },
        VoteRefusal::BehindLastMaster { .. } =>
            VoteRefusal::BehindLastMaster { master: node("alpha"), at: 7 },
        VoteRefusal::DataBehind { .. } => VoteRefusal::DataBehind { mine: 7 },
        VoteRefusal::PositionConflict { .. } => VoteRefusal::PositionConflict { at: POSITION },
        VoteRefusal::Promised { .. } => VoteRefusal::Promised { to: to.clone(), remaining: SPAN },
        VoteRefusal::LeaseOwner { .. } => VoteRefusal::LeaseOwner { remaining: SPAN },
        VoteRefusal::StillStopping => VoteRefusal::StillStopping,
        VoteRefusal::QuietPeriod { .. } => VoteRefusal::QuietPeriod { remaining: SPAN },
        VoteRefusal::StorageFailed => VoteRefusal::StorageFailed,
        VoteRefusal::NotAVoter => VoteRefusal::NotAVoter,
        VoteRefusal::SecondMaster { .. } => VoteRefusal::SecondMaster { first: first.clone() },
        VoteRefusal::Released => VoteRefusal::Released,
    )
}

fn handover_refusals() -> Vec<HandoverRefusal> {
    every!(HandoverRefusal:
        HandoverRefusal::NotMaster => HandoverRefusal::NotMaster,
        HandoverRefusal::NotElectable => HandoverRefusal::NotElectable,
        HandoverRefusal::AlreadyMaster => HandoverRefusal::AlreadyMaster,
        HandoverRefusal::NotFresh => HandoverRefusal::NotFresh,
        HandoverRefusal::Behind => HandoverRefusal::Behind,
        HandoverRefusal::NotReady => HandoverRefusal::NotReady,
        HandoverRefusal::HeldOff => HandoverRefusal::HeldOff,
        HandoverRefusal::Standby => HandoverRefusal::Standby,
        HandoverRefusal::Unhealthy => HandoverRefusal::Unhealthy,
        HandoverRefusal::DataBehind { .. } => {
            HandoverRefusal::DataBehind { master: 7, target: None }
        },
        HandoverRefusal::SeesNoMajority => HandoverRefusal::SeesNoMajority,
        HandoverRefusal::TooFewVoters => HandoverRefusal::TooFewVoters,
        HandoverRefusal::EditPending => HandoverRefusal::EditPending,
        HandoverRefusal::Underway => HandoverRefusal::Underway,
        HandoverRefusal::ByHandOnly => HandoverRefusal::ByHandOnly,
        HandoverRefusal::TooSoon => HandoverRefusal::TooSoon,
        HandoverRefusal::NotUndone => HandoverRefusal::NotUndone,
        HandoverRefusal::SuccessorLost => HandoverRefusal::SuccessorLost,
        HandoverRefusal::FellBehind { .. } => {
            HandoverRefusal::FellBehind { master: 7, target: None }
        },
        HandoverRefusal::NoFence => HandoverRefusal::NoFence,
        HandoverRefusal::Suspended => HandoverRefusal::Suspended,
    )
}

fn rejections() -> Vec<Rejection> {
    every!(Rejection:
        Rejection::NotMaster { .. } => Rejection::NotMaster { master: None },
        Rejection::RevisionMoved { .. } => Rejection::RevisionMoved { now: 3 },
        Rejection::EditPending => Rejection::EditPending,
        Rejection::OtherCluster => Rejection::OtherCluster,
        Rejection::Members(_) => Rejection::Members(ChangeRefusal::TwoAtOnce),
        Rejection::LeaseTooShort => Rejection::LeaseTooShort,
        Rejection::TooFarApart { .. } => Rejection::TooFarApart { round_trip: Some(SPAN) },
        Rejection::StorageFailed => Rejection::StorageFailed,
    )
}

fn membership_refusals() -> Vec<ChangeRefusal> {
    let at = node("bravo");
    let node = node("alpha");

    every!(ChangeRefusal:
        ChangeRefusal::TwoAtOnce => ChangeRefusal::TwoAtOnce,
        ChangeRefusal::MasterMustLead => ChangeRefusal::MasterMustLead,
        ChangeRefusal::NotAnObserver { .. } => ChangeRefusal::NotAnObserver { node: node.clone() },
        ChangeRefusal::NotCaughtUp { lease_shortfall: Some(_), .. } => {
            ChangeRefusal::NotCaughtUp { node: at.clone(), unheard: None, lease_shortfall: Some(SPAN) }
        },
        ChangeRefusal::NotCaughtUp { .. } => {
            ChangeRefusal::NotCaughtUp { node: node.clone(), unheard: None, lease_shortfall: None }
        },
        ChangeRefusal::DocumentMissing { .. } => ChangeRefusal::DocumentMissing { at: at.clone() },
        ChangeRefusal::OtherKey { .. } => ChangeRefusal::OtherKey { node: node.clone() },
        ChangeRefusal::NoMajority { .. } => ChangeRefusal::NoMajority { have: 1, need: 2 },
    )
}

/// The exit codes that only `quorate run` uses. They have the same meanings as in env(1).
const RUN_EXIT_CODES: [u8; 3] = [125, 126, 127];

fn exits() -> Vec<Exit> {
    every!(Exit:
        Exit::Done => Exit::Done,
        Exit::No => Exit::No,
        Exit::Usage => Exit::Usage,
        Exit::BadData => Exit::BadData,
        Exit::NoInput => Exit::NoInput,
        Exit::Unreachable => Exit::Unreachable,
        Exit::CannotCreate => Exit::CannotCreate,
        Exit::InputOutput => Exit::InputOutput,
        Exit::TryAgain => Exit::TryAgain,
        Exit::Permission => Exit::Permission,
        Exit::Config => Exit::Config,
        Exit::NeedsForce => Exit::NeedsForce,
        Exit::TimedOut => Exit::TimedOut,
        Exit::Signal(_) => Exit::Signal(15),
    )
}

/// Returns the name of each kind of code, with the codes of that kind's variants.
///
/// Variants that only wrap another kind, such as `Event::Alarm`, are left out, because they use the
/// code of the wrapped value.
fn codes_by_kind() -> Vec<(&'static str, Vec<Code>)> {
    let mut events = events();
    events.retain(|event| !matches!(event, Event::Alarm(_)));
    let mut change_reasons = change_reasons();
    change_reasons.retain(|reason| !matches!(reason, ChangeReason::Stopped(_)));
    let mut rejections = rejections();
    rejections.retain(|rejection| !matches!(rejection, Rejection::Members(_)));

    // `NoAnswer` and `RejectedRevoked` are added by hand, because no refusal or rejection variant
    // maps to these codes.
    let mut refused: Vec<_> = vote_refusals().iter().map(codes::of_refusal).collect();
    refused.push(Code::NoAnswer);

    let mut rejected: Vec<_> = rejections.iter().map(codes::of_rejection).collect();
    rejected.push(Code::RejectedRevoked);
    rejected.extend(membership_refusals().iter().map(codes::of_members));

    // Each exit code must be listed in the table of codes, under its number. The exit codes that
    // stand for signals are not listed.
    let mut exits = exits();
    exits.retain(|exit| !matches!(exit, Exit::Signal(_)));
    let exit_numbers = exits.iter().map(|exit| exit.code()).chain(RUN_EXIT_CODES);
    let exit_codes: Vec<Code> =
        exit_numbers.map(|number| Code::find(&number.to_string()).unwrap()).collect();

    vec![
        ("event", events.iter().map(|event| describe(event).code).collect()),
        ("alarm", alarms().iter().map(codes::of_alarm).collect()),
        // `EndedDaemonLost` is added by hand, because no `StopReason` has that code. A killed
        // daemon cannot log why its term ended, so the `history` command infers the code.
        ("end", stop_reasons().iter().map(codes::of_stop).chain([Code::EndedDaemonLost]).collect()),
        ("change", change_reasons.iter().map(codes::of_change).collect()),
        ("refusal", refused),
        ("handover-refusal", handover_refusals().iter().map(codes::of_handover).collect()),
        ("rejection", rejected),
        ("exit", exit_codes),
    ]
}

#[test]
fn every_variant_has_a_code_of_its_own_and_every_code_a_variant() {
    for (kind, codes) in codes_by_kind() {
        let table: BTreeSet<_> = Code::all().filter(|code| code.row().kind == kind).collect();
        let unique: BTreeSet<_> = codes.iter().copied().collect();
        assert_eq!(unique.len(), codes.len(), "two variants share a code: {codes:?}");

        // For events and alarms, the table may have more codes than the protocol's enums, because
        // the daemon defines some of its own.
        let has_daemon_codes = ["event", "alarm"].contains(&kind);
        assert!(
            if has_daemon_codes { unique.is_subset(&table) } else { unique == table },
            "{kind}"
        );
    }
}

#[test]
fn every_alarm_code_has_the_severity_alarm() {
    for code in Code::all().filter(|code| code.row().kind == "alarm") {
        assert_eq!(code.row().severity, Severity::Alarm, "{code}");
    }
}

#[test]
fn a_wrapping_variant_has_the_code_of_the_value_that_it_wraps() {
    for alarm in alarms() {
        assert_eq!(describe(&Event::Alarm(alarm.clone())).code, codes::of_alarm(&alarm));
    }

    for reason in stop_reasons() {
        let code = codes::of_stop(&reason);
        assert_eq!(codes::of_change(&ChangeReason::Stopped(reason)), code);
    }

    for refusal in membership_refusals() {
        let code = codes::of_members(&refusal);
        assert_eq!(codes::of_rejection(&Rejection::Members(refusal)), code);
    }
}

#[test]
fn every_code_is_lower_case_with_dashes_and_explained_in_sentences() {
    for code in Code::all() {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        assert!(code.name().chars().all(is_plain), "{}", code.name());
        assert!(code.row().means.ends_with('.') && code.row().means.len() > 12, "{code:?}");
        assert!(code.row().advice.len() > 7, "{code:?}");
        assert_eq!(Code::find(code.name()), Some(code));
    }
}

#[test]
fn every_command_mentioned_in_the_explanation_of_a_code_exists() {
    let command_names = quorate_cli::help::shown_names().collect::<BTreeSet<_>>();
    for code in Code::all() {
        for text in [code.row().means, code.row().advice] {
            for (at, program) in text.match_indices("quorate ") {
                // Take the word that follows the program's name. `COMMAND` is a placeholder.
                let rest = &text[at + program.len()..];
                let word =
                    rest.split(|c: char| !c.is_ascii_alphabetic() && c != '-').next().unwrap();
                assert!(
                    word == "COMMAND" || command_names.contains(word),
                    "{}: quorate {word}",
                    code.name()
                );
            }
        }
    }
}

#[test]
fn every_exit_code_of_the_daemon_and_of_every_command_is_explained() {
    let shown = quorate_cli::commands::all().flat_map(|topic| topic.exits);
    for code in shown.map(|(code, _)| *code) {
        assert!(Code::find(&code.to_string()).is_some(), "{code}");
    }
}
