//! Switches for mutation testing. Each switch disables one rule of the protocol, so that a test can
//! verify that the missing rule is detected.
//!
//! Outside of tests every rule is enabled, at no runtime cost. A switch of the election has one of
//! two forms, which `tests/tidy/rules.rs` enforces:
//!
//! - A call to `keeps` follows the real condition after `&&` or `||`. Read it as `true`.
//! - A statement under `#[cfg(test)]` calls the wrong code in `mutant/wrong_code.rs`. Skip it.

#[cfg(test)]
mod wrong_code;

#[cfg(test)]
pub(crate) use wrong_code::*;

/// Declares a `keeps` function for an enum of rules that tests disable per thread. The rules for
/// jobs, services and monitoring work this way, whereas an election [`Rule`] is disabled per node.
/// The switch is compiled in only under the given `cfg` condition.
#[macro_export]
macro_rules! rule_switch {
    ($visibility:vis $rule:ty, cfg($condition:meta)) => {
        #[cfg($condition)]
        thread_local! {
            /// The rule that is disabled on this thread.
            $visibility static DISABLED: core::cell::Cell<Option<$rule>> =
                const { core::cell::Cell::new(None) };
        }

        /// Returns whether `rule` is enabled.
        #[cfg($condition)]
        $visibility fn keeps(rule: $rule) -> bool {
            DISABLED.get() != Some(rule)
        }

        /// Returns `true`, because this build cannot disable rules.
        #[cfg(not($condition))]
        $visibility fn keeps(_: $rule) -> bool {
            true
        }
    };
}

/// Declares the `Rule` enum and `Rule::ALL` from a single list of rules.
macro_rules! rules {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A rule that the simulator can disable. For each rule, some invariant check of the
        /// simulator must detect that the rule is missing.
        ///
        /// The comment on a variant says what goes wrong if the rule is disabled, often after
        /// stating the rule itself. Some terms that these comments use:
        ///
        /// - The *document* is the replicated cluster.yaml. Its *position* is its term and version.
        /// - A *promise* is a voter's commitment not to elect another master for a given time.
        /// - The *high-water mark* is the longest promise that a node has given or requested, and
        ///   that may still be running. It is stored on disk, and a restarted node does not vote
        ///   for that long (the *quiet period*).
        /// - A *release* is a master's message that it has stopped and gives up its term.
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
    /// Without this rule, votes and candidacies are sent before they are on disk (R2).
    DurableVote,
    /// Without this rule, a node acknowledges a new cluster.yaml before it is on disk (R2).
    DurableAck,
    /// The master counts its own copy of cluster.yaml towards a commit only once that copy is on
    /// disk. Without this rule, it counts the copy at once (R2).
    DurableCommit,
    /// Without this rule, a voter gives a longer promise than ever before without first storing
    /// that length (R2).
    DurablePromise,
    /// Without this rule, a node that fetches a newer cluster.yaml does not adopt its term (R3,
    /// R71).
    FetchTerm,
    /// Without this rule, an older cluster.yaml replaces a newer one (R3, R71).
    NewerDocument,
    /// Without this rule, a node whose disk failed continues as before (R4).
    FailedDisk,
    /// Without this rule, a write that a full disk has rejected counts as successful (R4).
    RefusedRecord,
    /// Without this rule, there is no pre-vote, and a candidate takes a new term at once (R8).
    PreVote,
    /// Without this rule, votes are granted despite a promise to another node (R8).
    PromiseBinds,
    /// Without this rule, votes are granted to a candidate with an older cluster.yaml (R9).
    PositionCheck,
    /// A voter refuses a candidate whose cluster.yaml has the same term and version as its own, but
    /// different content. Without this rule, it grants the vote (R9).
    SameDocument,
    /// Without this rule, a node votes twice in one term (P3).
    OneVotePerTerm,
    /// A voter keeps its own term if it refuses a candidate because of a promise, its quiet period
    /// after a start, or its own lease. Without this rule, it adopts the candidate's term (R9).
    RefusedTerm,
    /// A follower that receives a master's first heartbeat adopts its term, and counts as having
    /// voted for that master. Without this rule, it does neither (R10).
    HeartbeatTakesVote,
    /// Without this rule, a node follows a second master in the same term (R10).
    OneMasterPerTerm,
    /// A node does not run for election while it is bound by its promise to another node, or during
    /// the quiet period after its start. Without this rule, it runs anyway (R11).
    OwnPromiseBinds,
    /// A node does not run for election while programs from its last term as master are alive.
    /// Without this rule, it runs anyway (R11, R13).
    OwnChildrenBind,
    /// Without this rule, a restarted voter votes at once (R12).
    QuietPeriod,
    /// After a restart, a voter does not vote until the longest promise that it has given must have
    /// expired. Without this rule, it waits only for the currently configured promise length, which
    /// may be shorter (R12).
    HighWater,
    /// A node keeps the length of its longest promise on disk until all promises of that length
    /// have expired. Without this rule, it lowers the stored value as soon as new promises are
    /// shorter (R12).
    HighWaterStays,
    /// A master stores the length of its lease on disk. After a restart, it stays out of elections
    /// for that long, so that its old programs are dead. Without this rule, only the promises that
    /// it gave as a voter are stored, and the wait can be too short (R12, R13).
    HighWaterOfLeases,
    /// The only voter of a cluster may vote at once after a restart, if it has recorded a clean
    /// shutdown. It records that only after its programs are dead. Without this rule, it records
    /// the shutdown earlier, and may then vote while its old programs are alive (R12).
    SettledWhenFree,
    /// Without this rule, every voter runs for election, including witnesses and nodes with
    /// incomplete data (R13, R68).
    LeadersMayLead,
    /// Without this rule, a node that learns of a newer cluster.yaml does not fetch it (R14, R70).
    FetchWhenBehind,
    /// A candidate gives up when its cluster.yaml changes, because the set of voters may have
    /// changed too. Without this rule, the candidacy continues (R13, R15).
    CandidacyOfOneDocument,
    /// Without this rule, replies to earlier requests count as votes (R15).
    AnswerToQuestion,
    /// Without this rule, an election winner that never obtains a lease keeps sending heartbeats
    /// forever (R16).
    CheckQuorumForWinner,
    /// Without this rule, a master steps down every time a voter reports a later term, without a
    /// rate limit (R17).
    DisruptionLimit,
    /// A new master replicates the inherited cluster.yaml again in its own term, and only then
    /// treats it as committed. Without this rule, it skips that step (R18).
    Restamp,
    /// An acknowledgement counts towards a commit only if it names exactly the current version of
    /// cluster.yaml. Without this rule, an acknowledgement of any version counts (R18).
    ExactCopy,
    /// A lease ends as soon as the faster of the node's two clocks reaches the deadline. Without
    /// this rule, the lease and its programs last until the slower clock reaches it (R21).
    LeaseByFasterClock,
    /// A promise lasts until the slower of the node's two clocks reaches the deadline. Without this
    /// rule, it ends as soon as the faster clock reaches it (R21).
    PromiseBySlowerClock,
    /// A lease is shorter than the voters' promises, to allow for clocks that run at different
    /// rates. Without this rule, both have the same length (R22).
    DriftMargin,
    /// A heartbeat states how long the voter must promise not to elect another master. Without this
    /// rule, the voter takes that duration from its own cluster.yaml instead (R24, R25).
    LeaseNamedByHeartbeat,
    /// A lease is measured from the time at which the master sent the heartbeat. Without this rule,
    /// it is measured from the arrival of the acknowledgement, and so ends too late (R25).
    LeaseFromSend,
    /// Only acknowledgements from the current term count towards a master's lease. Without this
    /// rule, those from an earlier term of the same master count too (R25).
    LeaseOfOwnTerm,
    /// Without this rule, a promise ends with the term in which it was given (R26).
    PromiseOutlivesTerm,
    /// Without this rule, a voter whose clock runs too fast counts for the lease (R27).
    ClockRateWatch,
    /// The `term` key in cluster.yaml names the highest term that has already been used. Without
    /// this rule, a node can be master in that term or a lower one (P2).
    TermAboveNamed,
    /// Without this rule, a node begins to act as master twice in one term (R30).
    OneActivation,
    /// Without this rule, a node begins to act as master although its lease has almost expired
    /// (R30).
    ActivationReserve,
    /// An election winner acts as master only after it has committed cluster.yaml in its own term.
    /// Without this rule, it acts earlier (R30, R19).
    CommitBeforeActing,
    /// Without this rule, a master does not stop when its lease runs out (R31).
    StopBeforeExpiry,
    /// A new master accepts edits only after it has committed cluster.yaml in its own term. Without
    /// this rule, it accepts them earlier (R19).
    EditAfterOwnCommit,
    /// Without this rule, an edit whose message arrives twice is processed twice (R43).
    EditOnce,
    /// When the set of voters changes, the lease is computed anew from the promises of the new
    /// voters. Without this rule, the lease keeps its end time, even if those promises expire
    /// earlier (R25).
    LeaseOfPresentVoters,
    /// While an edit that changes the voters is uncommitted, the lease needs a majority of both the
    /// old and the new voters. Without this rule, the new voters alone suffice (R25).
    LeaseOfBothDocuments,
    /// The voters change only when the present ones support every deadline that a supervisor was
    /// given. Without this rule, they change at once (R304).
    IssuedDeadlinesLast,
    /// A master begins to stop early enough to finish before its lease expires. Without this rule,
    /// it begins only when the lease expires (R31).
    StopBudget,
    /// Without this rule, a node votes while programs that it ran are still alive (R34).
    VoteWhileStopping,
    /// Without this rule, a master releases its term before all of its programs are dead (R37).
    StopBeforeRelease,
    /// In a handover, the old master frees the voters from their promises to support it. Promises
    /// to any other node stay in force. Without this rule, a voter that has promised to support a
    /// third node votes for the successor too (R37).
    HandoverBound,
    /// Without this rule, voters accept heartbeats of a term that its master has already released
    /// (R38).
    FinalRelease,
    /// With `TimeoutNow`, an old master asks its successor to run for election at once. The message
    /// is valid only in the current term. Without this rule, it is valid in any term (R39).
    TimeoutNowTerm,
    /// In a planned stop, the master keeps renewing its lease, so that each program gets the stop
    /// time that it has requested. Without this rule, programs are killed after the default stop
    /// time (R83).
    PlannedEndWaits,
    /// Programs and hooks are killed before the lease expires, even if their stop time has not run
    /// out. Without this rule, they always get their full stop time (R83).
    DrainWithinLease,
    /// A master that stops because of a fault gives its programs only a short time to exit. Without
    /// this rule, it waits as long as in any other planned stop (R83).
    FaultEndsSoon,
    /// Unfit nodes are ranked by how unfit they are, both as candidates and as successors. Without
    /// this rule, they are ranked by preference alone (R175).
    RankByFitness,
    /// A master on which services fail may hand over to a node on which fewer services fail.
    /// Without this rule, it hands over only to a node on which none fails (R176).
    FewerFailuresLead,
    /// A master on which services fail does not hand over to a node on which the same services
    /// fail. Without this rule, it hands over anyway (R176).
    StrictSubset,
    /// A node remembers that a service crashed when it was last master. Without this rule, it
    /// forgets the crash, and so appears fitter than the current master if the service crashes
    /// there too (R177).
    FailedRunsCount,
    /// Mastership returns to a preferred node only if that node has no known problem. Such problems
    /// are an outdated service file, a last term that ended in failures, and `backup` steps that
    /// are not running. Without this rule, they are ignored (R41).
    DoubtsCount,
    /// A master whose cleanup hook failed after its previous term does not hand over automatically
    /// to the preferred node. Without this rule, it attempts that handover again (R41).
    FailedUndoCounts,
    /// Each time the preferred node fails again after mastership has returned to it, the next
    /// return (failback) is delayed for longer. Without this rule, the delay has an upper limit,
    /// and grows only if the failure comes right after the failback (R41).
    FailedFailbackCounts,
    /// Without this rule, handovers that do not fix an outage are repeated without a growing delay
    /// (R200).
    RepairsBackOff,
    /// An unfit master normally stops in a planned handover. Without this rule, every such stop is
    /// treated as a fault (R178).
    UnfitEndIsPlanned,
    /// Services and hooks get their full stop time even when the master stops because of a fault.
    /// Without this rule, the fault's shorter time limit applies to them too (R179).
    ServicesStopInFull,
    /// Without this rule, a failback begins while a job runs (R180).
    FailbackAwaitsJobs,
    /// Without this rule, services, programs and hooks stop while a job still runs (R181).
    JobsFirst,
    /// A master that should step down because of a fault remains master if it has failed to stop a
    /// service. Without this rule, it hands over anyway (R182).
    FaultKeepsService,
    /// A node reports whether it has removed the resources that it set up as master, such as
    /// addresses. Without this rule, it counts as cleaned up as soon as its processes are dead
    /// (R84).
    UndoReported,
    /// A former master whose last report shows an unfinished stop is added to the list of nodes
    /// that may hold resources. Without this rule, a node that is missing from that list counts as
    /// cleaned up (R165).
    UnfinishedStop,
    /// A stop for maintenance is complete only when every former master has cleaned up. Without
    /// this rule, an unreachable former master is ignored (R77).
    SuspensionAwaitsUndo,
    /// A master that has failed to clean up cancels its handover, unless the successor has a
    /// `fence` hook. Without this rule, the handover proceeds (R85).
    CallOffNotUndone,
    /// If a master took long to stop, it checks its chosen successor again before it hands over.
    /// Without this rule, it relies on the check from before the stop (R86).
    SuccessorRecheck,
    /// A master that is waiting for its `fence` hook hands over only to a node that has such a hook
    /// too. Without this rule, it hands over to any node (R95).
    SuccessorFences,
    /// The duty to fence a former master passes from one election winner to the next. Without this
    /// rule, the fence is forgotten if the winner that was waiting for it fails (R95).
    FenceOutlivesWinner,
    /// A former master that has given up its term is still fenced if it has not cleaned up. Without
    /// this rule, giving up the term spares it the fence (R95).
    FenceUnlessUndone,
    /// An election winner also fences a former master that never added itself to the list of nodes
    /// that hold resources. Without this rule, that master is not fenced (R95).
    FenceUnrecorded,
    /// A former master's report that it has cleaned up counts only if it was sent in a later term.
    /// An earlier report proves nothing, because the master may have set up resources after sending
    /// it. Without this rule, such a report counts too (R166).
    ReportOfLaterTerm,
    /// An operator can confirm that a node holds no resources, which removes it from the list of
    /// such nodes. The acting master is never removed in this way. Without this rule, the
    /// confirmation removes the acting master too (R167).
    ConfirmedMasterStays,
    /// Without this rule, an election winner acts although a reachable former master has not
    /// cleaned up (R220).
    HeardHolderAwaited,
    /// Without this rule, an election winner acts as soon as a former master whose stop has failed
    /// becomes unreachable (R309).
    FailedHolderAwaited,
    /// Without this rule, an election winner waits forever for a former master whose stop has
    /// failed (R221).
    FailedHolderLeads,
    /// While a reachable former master has not cleaned up, the current master does not hand over to
    /// a node that would have to wait for that cleanup. Without this rule, it hands over anyway
    /// (R222).
    NoMoveBesideHolder,
    /// Without this rule, a transfer that is not forced proceeds while a fence is pending (R222).
    TransferAwaitsFence,
    /// Only the machine that was master can report that it has cleaned up, and it is recognized by
    /// its disk. Without this rule, a new machine with the same name can make that report (R223).
    HolderByStorage,
    /// After a forced transfer, the successor starts without waiting for the former master to clean
    /// up. Without this rule, it waits (R224).
    ForcedWinnerActs,
    /// A voter that the master needs for its majority delays its own exit until the master has
    /// cleaned up. Without this rule, it exits at once (R168).
    LastVoterWaits,
    /// Without this rule, a master that shuts down releases its term before its stop is committed
    /// (R169).
    EndIsRecorded,
    /// A master gives up its term only after its successor has received the latest attachment,
    /// which is the replicated monitoring state. Without this rule, it does not wait for that (N9).
    AttachmentArrives,
    /// A maintenance turns off automatic failover. A node obeys this as soon as it has accepted the
    /// cluster.yaml that declares the maintenance. Without this rule, the node may run for election
    /// until it knows that this version is committed (R13).
    AcceptedMaintenance,
    /// Without this rule, a caretaker, which should hold the lease only for monitoring, acts as
    /// master (N9).
    CaretakerIdle,
    /// Without this rule, one edit adds or removes two voters (R45).
    OneVoterAtATime,
    /// A node becomes a voter only if it and every other voter can reach each other. Without this
    /// rule, that is not checked (R46).
    VotersReachEachOther,
    /// A node's votes and acknowledgements count only if its storage id (the id of its disk) is the
    /// one in cluster.yaml. Without this rule, they count with any disk (R52).
    StorageCounts,
    /// Without this rule, a master acts although a maintenance requires all services to be stopped
    /// (R77).
    SuspendedStays,
    /// Without this rule, votes go to candidates with older data although `max_lag` forbids it
    /// (R72).
    DataCheck,
    /// After the master is lost, the nodes measure again how up to date their data is, and the
    /// election compares these results. Without this rule, it compares the last periodic
    /// measurements, which may be outdated (R96).
    SampleAfterLoss,
    /// A voter measures how up to date its data is after a candidate has asked for its vote.
    /// Without this rule, it uses a measurement from when its own promise to the master expired.
    /// That can be too early, because other voters may have kept the master's lease alive for
    /// longer (R96).
    SampleAfterPreVote,
    /// Candidates whose data lags by more than `max_lag` are ranked behind the others. Without this
    /// rule, a majority may elect such a candidate although another node has newer data (R96).
    RankByLag,
    /// In a handover, the nodes measure how up to date their data is after the master's programs
    /// have stopped. Without this rule, measurements from before the stop are used (R97).
    SampleAfterStop,
    /// A node is not elected if its data is too far behind that of the lost master. Without this
    /// rule, it can be elected anyway (R98).
    LagOnFailover,
    /// A node is not elected, and gets no handover, if its data is below the floor of the master's
    /// position. Without this rule, only `max_lag_on_failover` applies (R98).
    FloorBars,
    /// Without `max_lag`, a voter refuses older data than its own for a while. Without this rule, it
    /// votes for any data (R307).
    NewestCopyWins,
    /// A voter refuses older data only for a while, unless `max_lag` is set. Without this rule, it
    /// refuses for ever (R307).
    ObjectionEnds,
    /// A handover that nothing forces allows no lag by default. Without this rule, only a transfer
    /// is that strict (R308).
    VoluntaryMoveLosesNothing,
    /// A move that an operator has asked for waits for a copy that is being fed. Without this rule,
    /// it is refused while the copy is behind (R332).
    AskedMoveAwaitsCopy,
    /// The position of a node counts only up to the place where its data has parted from the
    /// master's. Without this rule, all of it counts (R331).
    ForkIsNoMerit,
    /// A node that returns with writes which the master lacks reveals a loss. Without this rule,
    /// only the takeover reports one (R331).
    ForkIsLoss,
    /// When a node's data falls too far behind, the master's data position is written to disk, so
    /// that the lag is still known after a restart. Without this rule, that write is skipped (R98).
    LagSurvivesRestart,
    /// A data position tells how up to date a node's data is. Two positions may have been measured
    /// at different times. Before they are compared, what the master has written in between is
    /// added to the earlier one. Without this rule, nothing is added (R99).
    LagOfEqualAge,
    /// The master rejects an edit of cluster.yaml that carries an outdated copy of the attached
    /// replicated data. Without this rule, the edit reverts that data (R78).
    EditKeepsAttachment,
    /// The master rejects an update of the attached replicated data if cluster.yaml has been edited
    /// since the update was prepared. Without this rule, the update reverts that edit (R78).
    AttachmentKeepsEdit,
    /// Two nodes compare their initial cluster.yaml by its text alone. Without this rule, the
    /// comparison also covers the replicated data that is attached to the file (R90).
    FoundingByText,
    /// A master that has withdrawn from the cluster lets its lease expire, which gives the voters
    /// time to learn why. Without this rule, it hands over to a successor at once (R101).
    WithdrawnKeepsTerm,
    /// After a crash, a node may give up a term early once it has confirmed that the programs of
    /// that same term are dead. Without this rule, a confirmation for an earlier term is accepted
    /// too (R79).
    CrashReleaseOfLastTerm,
    /// A master releases its term to free the voters from their promises. The release applies to
    /// that term only. Without this rule, a late duplicate of the message also frees a voter from a
    /// promise given in a later term (R79).
    ReleaseOfOneTerm,
    /// A candidate that any voter has refused stops expecting a vote from the old master, which has
    /// gone silent. It thus notices sooner that it cannot win. Without this rule, the candidate
    /// keeps waiting for the old master's vote (R81).
    LostElectionEnds,
    /// After a split vote, a candidate retries quickly. Without this rule, it waits for a voter's
    /// promise to expire, even if it could win without that voter (R81).
    CollisionRetries,
    /// With adaptive timing, a node stores the longest possible promise length on disk, so that
    /// promises can grow without a disk write. Without this rule, it stores only the current
    /// length, and each longer promise must wait for the disk (R82).
    HighWaterOfAdapting,
}

/// The rule that a mutation test has disabled, if any. The type is empty outside of tests.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Mutation {
    #[cfg(test)]
    broken: Option<Rule>,
}

impl Mutation {
    /// Returns whether `rule` is enabled. Outside of tests, every rule is enabled.
    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "the test build looks at it")]
    pub(crate) fn keeps(&self, _rule: Rule) -> bool {
        true
    }

    /// Returns whether `rule` is enabled.
    #[cfg(test)]
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Returns a mutation that disables `rule`.
    #[cfg(test)]
    pub(crate) fn breaking(rule: Rule) -> Self {
        Self { broken: Some(rule) }
    }
}
