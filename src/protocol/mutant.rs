//! Switches that disable single rules, so that tests can show that a missing rule is noticed.
//!
//! Outside of tests every rule holds, at no cost. Every switch is a call of `keeps` in the
//! condition that it changes: the whole condition of an `if`, or an operand after the real ones.
//! Read it as `true`. `tests/tidy/rules.rs` checks the form.

/// Declares `keeps` for an enum of rules whose switch belongs to a thread: those of jobs, services
/// and monitoring. The switch exists only under the `cfg` condition. A [`Rule`] of the election is
/// disabled for a node instead.
#[macro_export]
macro_rules! rule_switch {
    ($visibility:vis $rule:ty, cfg($condition:meta)) => {
        #[cfg($condition)]
        thread_local! {
            /// The rule that is disabled on this thread.
            $visibility static DISABLED: core::cell::Cell<Option<$rule>> =
                const { core::cell::Cell::new(None) };
        }

        /// Whether `rule` holds.
        #[cfg($condition)]
        $visibility fn keeps(rule: $rule) -> bool {
            DISABLED.get() != Some(rule)
        }

        /// Every rule holds.
        #[cfg(not($condition))]
        $visibility fn keeps(_: $rule) -> bool {
            true
        }
    };
}

/// Lists the rules once, for the enum and for `ALL`.
macro_rules! rules {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A rule that the simulator may disable. Some oracle has to notice the absence of each.
        /// The comment of a variant describes what goes wrong without the rule.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Rule {
            $($(#[$doc])* $name,)*
        }

        impl Rule {
            /// Every rule that has a switch.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];
        }
    };
}

rules! {
    /// R2: votes and candidacies are sent before they are on disk.
    DurableVote,
    /// R2: a document is acknowledged before it is on disk.
    DurableAck,
    /// R2: the master counts its own copy of a document before it is on disk.
    DurableCommit,
    /// R2: a promise longer than M is given before the new M is on disk.
    DurablePromise,
    /// R3, R71: a fetched document does not raise the term.
    FetchTerm,
    /// R3, R71: an older document replaces a newer one.
    NewerDocument,
    /// R4: a node whose disk failed continues as before.
    FailedDisk,
    /// R4: a record that a full disk refused counts as written.
    RefusedRecord,
    /// R8: there is no pre-vote; a candidate takes a new term at once.
    PreVote,
    /// R8: votes are granted despite a promise to another node.
    PromiseBinds,
    /// R9: votes are granted to candidates with older documents.
    PositionCheck,
    /// R9: votes are granted to candidates with a different document at the same position.
    SameDocument,
    /// P3: a node votes twice in one term.
    OneVotePerTerm,
    /// R9: a vote refused because of a promise, a quiet period or a lease still raises the term.
    RefusedTerm,
    /// R10: the first heartbeat of a master neither sets the term nor takes the vote in it.
    HeartbeatTakesVote,
    /// R10: a second master in one term is followed like the first.
    OneMasterPerTerm,
    /// R11: a node stands despite its own promise or quiet period.
    OwnPromiseBinds,
    /// R11, R13: a node stands while programs that it ran are still alive.
    OwnChildrenBind,
    /// R12: a restarted voter votes at once.
    QuietPeriod,
    /// R12: the quiet period is as long as the present promise, not as the longest ever given.
    HighWater,
    /// R12: M falls to the present promise at once, while longer promises are still running.
    HighWaterStays,
    /// R12, R13: M covers the promises that this node gave, but not those it received: a restarted
    /// master votes and stands while programs of its last process may still be alive.
    HighWaterOfLeases,
    /// R12: an only voter sets M to zero when it is told to stop, not when its programs are dead.
    SettledWhenFree,
    /// R13, R68: every voter stands, including witnesses and nodes with incomplete data.
    LeadersMayLead,
    /// R14, R70: a node that knows of a newer document does not fetch it.
    FetchWhenBehind,
    /// R13, R15: a candidacy continues although the document, and with it the voters, changed.
    CandidacyOfOneDocument,
    /// R15: replies to earlier requests count as votes.
    AnswerToQuestion,
    /// R16: a winner without a lease sends heartbeats for ever.
    CheckQuorumForWinner,
    /// R17: a lease holder steps down for every later term that it hears of.
    DisruptionLimit,
    /// R18: no document of the new term is needed; the old one counts as committed.
    Restamp,
    /// R18: an acknowledgement of any document counts for the present one.
    ExactCopy,
    /// R21: a lease, and what runs under it, lasts until the slower clock reaches its end.
    LeaseByFasterClock,
    /// R21: a promise lasts only until the faster clock reaches its end.
    PromiseBySlowerClock,
    /// R22: a lease is as long as the promise, as if all clocks ran at the same rate.
    DriftMargin,
    /// R24, R25: a voter promises what its own document says, not what the heartbeat names.
    LeaseNamedByHeartbeat,
    /// R25: a lease counts from the arrival of the acknowledgement, not from the sending.
    LeaseFromSend,
    /// R25: acknowledgements from an earlier term of the same master count.
    LeaseOfOwnTerm,
    /// R26: a promise ends with the term in which it was given.
    PromiseOutlivesTerm,
    /// R27: a voter whose clock runs too fast counts for the lease.
    ClockRateWatch,
    /// P2: a node wins, or continues in, a term that the document names as used elsewhere.
    TermAboveNamed,
    /// R30: a node begins to act twice in one term.
    OneActivation,
    /// R30: a node begins to act although its lease has almost ended.
    ActivationReserve,
    /// R30, R19: a node acts before a document of its own term is committed.
    CommitBeforeActing,
    /// R31: a master does not stop when its lease runs out.
    StopBeforeExpiry,
    /// R19: an edit is accepted before a document of the master's own term is committed.
    EditAfterOwnCommit,
    /// R43: an edit whose message arrives twice is judged twice.
    EditOnce,
    /// R25: a change of voters never shortens a lease that was granted before.
    LeaseOfPresentVoters,
    /// R25: the voters of an uncommitted edit support a lease without the old ones.
    LeaseOfBothDocuments,
    /// R31: stopping begins at the end of the lease, not early enough to be complete by then.
    StopBudget,
    /// R34: a node votes while programs that it ran are still alive.
    VoteWhileStopping,
    /// R37: a release is sent before everything that ran is dead.
    StopBeforeRelease,
    /// R37: the candidate of a handover gets votes despite promises to other nodes.
    HandoverBound,
    /// R38: a release is not final, and heartbeats of the released term are accepted.
    FinalRelease,
    /// R39: a `TimeoutNow` is valid in any term.
    TimeoutNowTerm,
    /// R83: a planned end kills after the stop time, although the lease is renewed.
    PlannedEndWaits,
    /// R83: programs and hooks get their own time limits, whether the lease lasts or not.
    DrainWithinLease,
    /// R83: an end for a fault waits as long as any other.
    FaultEndsSoon,
    /// R175: unfit nodes stand, and are chosen as successors, by preference alone.
    RankByFitness,
    /// R176: a node on which any service fails gets no handover.
    FewerFailuresLead,
    /// R176: an unfit master also hands over to a node on which the same services fail.
    StrictSubset,
    /// R177: a node on which a service has crashed counts as fitter than a master on which it crashes.
    FailedRunsCount,
    /// R41: a failback goes to a node that is outdated, has given up, or lacks its `backup` steps.
    DoubtsCount,
    /// R41: a failback is tried again although a hook could not undo the last term.
    FailedUndoCounts,
    /// R41: the failback delay stops growing, or does not grow after a failback that failed late.
    FailedFailbackCounts,
    /// R200: moves that do not help follow each other without a longer wait.
    RepairsBackOff,
    /// R178: every end of an unfit master is a fault.
    UnfitEndIsPlanned,
    /// R179: a fault cuts the stop of services short.
    ServicesStopInFull,
    /// R180: a failback begins while a job runs.
    FailbackAwaitsJobs,
    /// R181: services, programs and hooks stop while a job still runs.
    JobsFirst,
    /// R182: a broken master hands over although a service could not be stopped.
    FaultKeepsService,
    /// R84: a term counts as undone once its processes are dead.
    UndoReported,
    /// R165: an unrecorded master counts as undone although its last report says otherwise.
    UnfinishedStop,
    /// R77: a stop for maintenance is complete although a silent master has not undone its term.
    SuspensionAwaitsUndo,
    /// R85: a handover goes ahead although the term is not undone and nobody fences.
    CallOffNotUndone,
    /// R86: the successor is not checked again after a long stop.
    SuccessorRecheck,
    /// R95: a master that waits for `fence` steps down to a node without that hook.
    SuccessorFences,
    /// R95: a pending fence is forgotten when the winner that waits for it is lost.
    FenceOutlivesWinner,
    /// R95: any release by the recorded master spares it, also one that is not undone.
    FenceUnlessUndone,
    /// R95: a master that recorded nothing is not fenced.
    FenceUnrecorded,
    /// R166: a report that was sent before a master acted clears it from the record of holders.
    ReportOfLaterTerm,
    /// R167: a confirmation removes the acting master from the record of holders.
    ConfirmedMasterStays,
    /// R220: a winner acts beside a former holder that it hears.
    HeardHolderAwaited,
    /// R221: a winner waits for ever for a holder whose stop has failed.
    FailedHolderLeads,
    /// R222: a master that acts hands over to a node that would have to wait for a holder.
    NoMoveBesideHolder,
    /// R222: a plain transfer goes ahead while a fence is due.
    TransferAwaitsFence,
    /// R223: the report of a new machine clears the holder whose name it has.
    HolderByStorage,
    /// R224: the successor of a forced transfer waits for the holder.
    ForcedWinnerActs,
    /// R168: the last voter of a majority exits while the master still has to clean up.
    LastVoterWaits,
    /// R169: a master that shuts down releases its term before its stop is committed.
    EndIsRecorded,
    /// N9: the release does not wait for the last attachment.
    AttachmentArrives,
    /// R13: a maintenance binds only the nodes that know it to be committed.
    AcceptedMaintenance,
    /// N9: a caretaker acts.
    CaretakerIdle,
    /// R45: one edit adds or removes two voters.
    OneVoterAtATime,
    /// R46: a node becomes a voter although it and some other voter do not hear each other.
    VotersReachEachOther,
    /// R52: votes and acknowledgements count from any disk.
    StorageCounts,
    /// R77: a master acts although maintenance stops everything.
    SuspendedStays,
    /// R72: votes go to candidates with older data although `max_lag` forbids it.
    DataCheck,
    /// R96: candidates and voters use the last periodic sample.
    SampleAfterLoss,
    /// R96: a voter uses a sample from after its own promise, although others kept the lease alive.
    SampleAfterPreVote,
    /// R96: the order of candidates ignores `max_lag`, so a majority can pass over the newest data.
    RankByLag,
    /// R97: a handover relies on samples from before the master's programs stopped.
    SampleAfterStop,
    /// R98: a node is elected although it is far behind the lost master.
    LagOnFailover,
    /// R98: the master's position is not stored when a node falls behind.
    LagSurvivesRestart,
    /// R99: samples of different ages are compared as they are.
    LagOfEqualAge,
    /// R78: an edit brings back the attachment that its node knew.
    EditKeepsAttachment,
    /// R78: a new attachment brings back the document that it was made for.
    AttachmentKeepsEdit,
    /// R90: founding documents are compared with their attachments.
    FoundingByText,
    /// R101: a master that has withdrawn hands over.
    WithdrawnKeepsTerm,
    /// R79: evidence about an earlier term releases the present one.
    CrashReleaseOfLastTerm,
    /// R79: a release that arrives a second time ends a promise of a later term.
    ReleaseOfOneTerm,
    /// R81: a refused candidate waits for the reply of the master that was lost.
    LostElectionEnds,
    /// R81: after a split vote a candidate waits for a voter that is bound.
    CollisionRetries,
    /// R82: M follows an adapting promise down, so that a longer one waits for the disk.
    HighWaterOfAdapting,
}

/// The disabled rule, if any.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Mutation {
    #[cfg(test)]
    broken: Option<Rule>,
}

impl Mutation {
    /// Whether `rule` is enabled. Outside of tests it always is.
    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "the test build looks at it")]
    pub(crate) fn keeps(&self, _rule: Rule) -> bool {
        true
    }

    /// Whether `rule` is enabled.
    #[cfg(test)]
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Disables `rule`.
    #[cfg(test)]
    pub(crate) fn breaking(rule: Rule) -> Self {
        Self { broken: Some(rule) }
    }
}
