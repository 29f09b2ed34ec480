//! Stable codes for events, reasons, findings and exit statuses, each with an explanation and
//! advice. Programs should compare codes, because the wording of messages may change. Each code has
//! exactly one meaning.
//!
//! `table.rs` declares the codes. This file maps the protocol's reasons to them.

mod table;

use std::fmt;

use quorate_protocol::effects::{Alarm, ChangeReason, ClockFault, Rejection, StopReason};
use quorate_protocol::membership::ChangeRefusal;
use quorate_protocol::message::{HandoverRefusal, VoteRefusal};
use quorate_protocol::status::TermEnd;
use serde::{Serialize, Serializer};

use crate::words::EventLevel;

pub use table::{Code, SECTIONS};

impl Code {
    pub fn all() -> impl Iterator<Item = Self> {
        SECTIONS.iter().flat_map(|section| section.codes).copied()
    }

    /// Returns the code called `name`, or `None` if this release has no such code.
    pub fn find(name: &str) -> Option<Self> {
        Self::all().find(|code| code.name() == name)
    }

    /// Returns the name of the code, in lower case with hyphens. The name of an exit code is its
    /// number.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the properties of this code. `ROWS` has the same order as the variants of `Code`.
    pub fn row(self) -> &'static Row {
        &table::ROWS[self as usize]
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// The properties of one code, as declared in `table.rs`.
#[derive(Debug)]
pub struct Row {
    name: &'static str,
    /// The kind of the section that contains the code, such as `event`.
    pub kind: &'static str,
    /// The explanation of the code, for users.
    pub means: &'static str,
    /// What the user should do about the code.
    pub advice: &'static str,
    /// The severity of an event with this code, unless the event overrides it.
    pub severity: Severity,
    /// Whether an event with this code is stored in the history.
    pub is_kept_in_history: bool,
}

impl Row {
    const fn new(
        name: &'static str,
        kind: &'static str,
        means: &'static str,
        advice: &'static str,
    ) -> Self {
        Self { name, kind, means, advice, severity: Severity::Info, is_kept_in_history: true }
    }

    const fn attempt(self) -> Self {
        Self { severity: Severity::Attempt, ..self }
    }

    const fn warning(self) -> Self {
        Self { severity: Severity::Warning, ..self }
    }

    const fn alarm(self) -> Self {
        Self { severity: Severity::Alarm, ..self }
    }

    /// Excludes the event from the history. This is for events that are very frequent, or
    /// irrelevant a week later.
    const fn no_history(self) -> Self {
        Self { is_kept_in_history: false, ..self }
    }
}

/// A group of codes that `quorate explain` lists under one heading.
#[derive(Debug)]
pub struct Section {
    /// The kind of the codes, such as `event` or `alarm`.
    pub kind: &'static str,
    pub title: &'static str,
    pub codes: &'static [Code],
}

/// The severity of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// An attempt by this node to get elected. It is logged at debug level, except that the first
    /// failure after a change of master is logged at info level.
    Attempt,
    /// A normal change of state.
    Info,
    /// A condition that an operator should learn about soon.
    Warning,
    /// A condition that should never occur.
    Alarm,
}

impl Severity {
    /// Returns the `level` that an event report shows for this severity.
    pub fn level(self) -> EventLevel {
        match self {
            Self::Attempt | Self::Info => EventLevel::Info,
            Self::Warning => EventLevel::Warning,
            Self::Alarm => EventLevel::Alarm,
        }
    }

    /// Returns the level at which an event of this severity is logged.
    pub fn log_level(self) -> log::Level {
        match self {
            Self::Attempt => log::Level::Debug,
            Self::Info => log::Level::Info,
            Self::Warning => log::Level::Warn,
            Self::Alarm => log::Level::Error,
        }
    }
}

/// Returns the names of all codes.
pub fn names() -> impl Iterator<Item = &'static str> {
    Code::all().map(Code::name)
}

pub fn of_alarm(alarm: &Alarm) -> Code {
    match alarm {
        Alarm::StorageFailed { .. } => Code::AlarmStorageFailed,
        Alarm::TwoMastersInTerm { .. } => Code::AlarmTwoMasters,
        Alarm::TermJump { .. } => Code::AlarmTermJump,
        Alarm::PositionConflict { .. } => Code::AlarmPositionConflict,
        Alarm::VoterIgnored { .. } => Code::AlarmVoterIgnored,
        Alarm::ClockRate { .. } => Code::AlarmClockRate,
        Alarm::Suspicion(ClockFault::Stall(_)) => Code::AlarmStall,
        Alarm::Suspicion(ClockFault::WallClockJump(_)) => Code::AlarmWallClockJump,
        Alarm::Suspicion(ClockFault::ClocksDisagree) => Code::AlarmClocksDisagree,
        Alarm::StopOverdue { .. } => Code::AlarmStopOverdue,
        Alarm::NotUndone { .. } => Code::AlarmNotUndone,
        Alarm::StaysMaster { .. } => Code::AlarmStaysMaster,
    }
}

/// Returns the code for the reason why a node stops being master.
pub fn of_stop(reason: &StopReason) -> Code {
    match reason {
        StopReason::LeaseRanOut => Code::EndedLeaseRanOut,
        StopReason::HigherTerm { .. } => Code::EndedHigherTerm,
        StopReason::TransferAsked => Code::EndedTransfer,
        StopReason::Failback => Code::EndedFailback,
        StopReason::StepDownAsked => Code::EndedStepDown,
        StopReason::Leaving => Code::EndedLeaving,
        StopReason::RunnerLeaving => Code::EndedRunnerLeaving,
        StopReason::StorageFailed => Code::EndedStorageFailed,
        StopReason::Withdrawn => Code::EndedWithdrawn,
        StopReason::StalledStorage => Code::EndedStalledStorage,
        StopReason::Unhealthy => Code::EndedUnhealthy,
        StopReason::HolderLeads => Code::EndedForHolder,
        StopReason::Standby => Code::EndedStandby,
        StopReason::VotersLeaving => Code::EndedVotersLeaving,
        StopReason::Suspended => Code::EndedSuspended,
        StopReason::HookFailed => Code::EndedHookFailed,
        StopReason::ProgramFailed => Code::EndedProgramFailed,
        StopReason::GuardLost => Code::EndedGuardLost,
        StopReason::NeverActivated => Code::EndedNeverActivated,
        StopReason::ActivityEnded => Code::EndedByItself,
        StopReason::Superseded { .. } => Code::EndedSuperseded,
    }
}

/// Returns the code for the way in which a mastership has ended.
pub fn of_end(end: &TermEnd) -> Code {
    match end {
        TermEnd::Silent => Code::PromiseExpired,
        TermEnd::Crashed => Code::EndedDaemonLost,
        TermEnd::Released => Code::Released,
        TermEnd::Stopped(cause) => of_stop(&cause.reason),
    }
}

/// Returns the reason code for a change of master. The code says how this node learned of the
/// change or, if this node was the master, why it stopped.
pub fn of_change(reason: &ChangeReason) -> Code {
    match reason {
        ChangeReason::ElectedHere => Code::ElectedHere,
        ChangeReason::Stopped(reason) => of_stop(reason),
        ChangeReason::Announced => Code::Announced,
        ChangeReason::ToldBy(_) => Code::ToldByPeer,
        ChangeReason::PromiseExpired => Code::PromiseExpired,
        ChangeReason::Released => Code::Released,
        ChangeReason::NoLongerTold => Code::NoLongerTold,
    }
}

/// Returns the code for the reason why a node rejects a vote request or a heartbeat.
pub fn of_refusal(refusal: &VoteRefusal) -> Code {
    match refusal {
        VoteRefusal::StaleTerm { .. } => Code::RefusedStaleTerm,
        VoteRefusal::TermJump { .. } => Code::RefusedTermJump,
        VoteRefusal::AlreadyVoted { .. } => Code::RefusedAlreadyVoted,
        VoteRefusal::PositionBehind { .. } => Code::RefusedPositionBehind,
        VoteRefusal::DataBehind { .. } => Code::RefusedDataBehind,
        VoteRefusal::BehindLastMaster { .. } => Code::RefusedBehindLastMaster,
        VoteRefusal::PositionConflict { .. } => Code::RefusedPositionConflict,
        VoteRefusal::Promised { .. } => Code::RefusedPromised,
        VoteRefusal::LeaseOwner { .. } => Code::RefusedLeaseOwner,
        VoteRefusal::StillStopping => Code::RefusedStillStopping,
        VoteRefusal::QuietPeriod { .. } => Code::RefusedQuietPeriod,
        VoteRefusal::StorageFailed => Code::RefusedStorageFailed,
        VoteRefusal::NotAVoter => Code::RefusedNotAVoter,
        VoteRefusal::SecondMaster { .. } => Code::RefusedSecondMaster,
        VoteRefusal::Released => Code::RefusedReleased,
    }
}

/// Returns the code for the reason why a handover did not start.
pub fn of_handover(refusal: &HandoverRefusal) -> Code {
    match refusal {
        HandoverRefusal::NotMaster => Code::HandoverNotMaster,
        HandoverRefusal::NotElectable => Code::HandoverNotElectable,
        HandoverRefusal::AlreadyMaster => Code::HandoverAlreadyMaster,
        HandoverRefusal::NotFresh => Code::HandoverNotFresh,
        HandoverRefusal::Behind => Code::HandoverBehind,
        HandoverRefusal::NotReady => Code::HandoverNotReady,
        HandoverRefusal::HeldOff => Code::HandoverHeldOff,
        HandoverRefusal::Standby => Code::HandoverStandby,
        HandoverRefusal::Unhealthy => Code::HandoverUnhealthy,
        HandoverRefusal::DataBehind { .. } => Code::HandoverDataBehind,
        HandoverRefusal::SeesNoMajority => Code::HandoverSeesNoMajority,
        HandoverRefusal::TooFewVoters => Code::HandoverTooFewVoters,
        HandoverRefusal::EditPending => Code::HandoverEditPending,
        HandoverRefusal::Underway => Code::HandoverUnderway,
        HandoverRefusal::TooSoon => Code::HandoverTooSoon,
        HandoverRefusal::ByHandOnly => Code::HandoverByHandOnly,
        HandoverRefusal::NotUndone => Code::HandoverNotUndone,
        HandoverRefusal::SuccessorLost => Code::HandoverSuccessorLost,
        HandoverRefusal::FellBehind { .. } => Code::HandoverFellBehind,
        HandoverRefusal::NoFence => Code::HandoverNoFence,
        HandoverRefusal::Suspended => Code::HandoverSuspended,
    }
}

/// Returns the code for the reason why an edit of cluster.yaml was rejected.
pub fn of_rejection(rejection: &Rejection) -> Code {
    match rejection {
        Rejection::NotMaster { .. } => Code::RejectedNotMaster,
        Rejection::RevisionMoved { .. } => Code::RejectedRevisionMoved,
        Rejection::EditPending => Code::RejectedEditPending,
        Rejection::OtherCluster => Code::RejectedOtherCluster,
        Rejection::Members(refusal) => of_members(refusal),
        Rejection::LeaseTooShort => Code::RejectedLeaseTooShort,
        Rejection::TooFarApart { .. } => Code::RejectedTooFarApart,
        Rejection::StorageFailed => Code::RejectedStorageFailed,
    }
}

/// Returns the code for the reason why a membership change was rejected.
pub fn of_members(refusal: &ChangeRefusal) -> Code {
    match refusal {
        ChangeRefusal::TwoAtOnce => Code::RejectedTwoAtOnce,
        ChangeRefusal::MasterMustLead => Code::RejectedMasterMustLead,
        ChangeRefusal::NotAnObserver { .. } => Code::RejectedNotAnObserver,
        ChangeRefusal::NotCaughtUp { lease_shortfall: Some(_), .. } => Code::RejectedEarlierLease,
        ChangeRefusal::NotCaughtUp { .. } => Code::RejectedNotCaughtUp,
        ChangeRefusal::DocumentMissing { .. } => Code::RejectedDocumentMissing,
        ChangeRefusal::OtherKey { .. } => Code::RejectedOtherKey,
        ChangeRefusal::NoMajority { .. } => Code::RejectedNoMajority,
    }
}
