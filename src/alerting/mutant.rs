//! Switches that disable one rule of monitoring, so that tests can show that they notice its
//! absence. A release build has no switch, and every rule holds.

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MonitorRule {
    /// M1: the nodes of a check probe at different times.
    Stagger,
    /// M2: a node confirms a change before it reports it.
    Confirm,
    /// M3: a majority has to see a failure.
    Majority,
    /// M3: of more than two nodes, one is never enough.
    TwoWitnesses,
    /// M3: a node that is not heard cannot judge.
    SilentNode,
    /// M3: a node whose own network is down cannot judge.
    IsolatedNode,
    /// M3: only most of the assigned nodes can show that another one is isolated.
    IsolationNeedsMost,
    /// M3: a node that may still see the failure counts against a recovery while it is away.
    MissingNode,
    /// M4: a state that is not known is no incident.
    UnknownIsSilent,
    /// M5: what fails behind a dependency that is down is no incident.
    Dependencies,
    /// M5: a failure counts only once the dependencies were probed after it.
    DependenciesFirst,
    /// M5: flapping is one incident.
    Flapping,
    /// M5: a check that fails every few minutes flaps, however short its interval.
    SlowFlapping,
    /// M5: a flapping check is neither repeated nor escalated while it is up.
    QuietFlapping,
    /// R255: flapping holds an outage back for minutes at most.
    FlappingIsBounded,
    /// R255: so does the hourly limit.
    LimitIsBounded,
    /// R255: and so does a dependency whose probes have no result.
    DependenciesAreBounded,
    /// R255: a dependency of which no contact is told explains nothing.
    DependencyIsTold,
    /// R255: the end of flapping is not reported while the check is down.
    RecoveryNeedsSuccess,
    /// N5: an acknowledgement covers one outage.
    OneOutage,
    /// M4: an outage that spreads from some nodes to most is told again.
    Spreading,
    /// N4: the recovery of an outage that was told waits for no summary.
    PromptRecovery,
    /// R255: the time behind a dependency counts against the hold of a check's own outage.
    HoldsOverlap,
    /// M22: changes during planned work are no flapping.
    PlannedChanges,
    /// M5: a dependency that has failed even once was not up all the time.
    BriefFailure,
    /// M6: a probe that could not run is no failure.
    ErrorIsNoVote,
    /// M7: a new master continues with the committed record.
    TakeOver,
    /// M7: only probes that began after the last decision can reverse it.
    FreshReports,
    /// M8: a voter that stays silent is an incident.
    SilentVoter,
    /// M8, M10: a voter that was stopped gets the time of a reboot.
    CleanStop,
    /// M8, M10: after a boot, the other machines get that time too.
    Boot,
    /// M8: a voter on standby, or during maintenance, is no incident.
    Standby,
    /// M8: a change of master is reported on request.
    Failovers,
    /// M9: the monitor reports nothing about itself until all voters are upgraded.
    UpgradeFirst,
    /// M9: it goes on doing so while the release of a voter is not known.
    UpgradeIsRecorded,
    /// M10: voters without a master report that.
    NoQuorum,
    /// M10: the voters of one side share their alert.
    OncePerSide,
    /// M10: an alert is remembered across restarts.
    QuorumMemory,
    /// M10: an alert from before the last master does not stand for a later outage.
    StaleAlert,
    /// M10: a side that has lost a voter with its alert sends a new one.
    SideChanges,
    /// M10: a master records for how long there was none.
    Vacancies,
    /// M11: a check that stays without a verdict is an incident.
    UnwatchedCheck,
    /// M11: it is none if a dependency or a silent voter explains it.
    OneCause,
    /// M12: a target that no node sees up is not shown as up.
    UnseenIsNotUp,
    /// M13: a record that the master has not confirmed lately is not shown.
    OldIsUnknown,
    /// M13: only seconds whose record the master has confirmed count as uptime.
    ConfirmedUptime,
    /// M14: time is what the voters' clocks agree on.
    ClusterTime,
    /// M14: the wait for a beat is measured on the monotonic clock.
    MonotonicBeats,
    /// M15: time does not go back behind the record.
    RecordedTimeHolds,
    /// M16: a renamed check or contact is the same one.
    Renames,
    /// M16: an incident keeps the keys with which it began.
    RenameKeepsKeys,
    /// M17: a check that becomes a beat gets a whole period for the first one.
    BeatsStartAnew,
    /// M18: a large outage, or a check that keeps failing, displaces only its own incidents.
    FairRetention,
    /// M19: in the vote on an outage, a node that warns sees the target up.
    WarningIsUp,
    /// M19: a majority has to see a warning.
    WarningMajority,
    /// M19: probes that alternate between a warning and another change confirm the warning.
    MixedStreak,
    /// M19: a failure from before a recovery is no vote for a warning.
    LaggingFailureIsNoWarning,
    /// M20: a warning neither begins nor ends during an outage.
    WarningWaitsForOutage,
    /// M20: nor is it repeated or escalated then.
    QuietWarning,
    /// M20: people are told the end of an outage although its check still has a warning.
    RecoveryToWarning,
    /// M20: open warnings do not count against the limit of open outages.
    RoomForOutages,
    /// M20: warnings do not count against the hourly limit on outages.
    MessagesForOutages,
    /// M21: a warning is an outage until all voters are upgraded.
    WarningsAfterUpgrade,
    /// M22: an incident that begins during planned work is planned.
    PlannedIncident,
    /// M22: it is no longer planned once it outlasts the work.
    Overrun,
    /// M23: a beat that serves a time of its schedule is recorded, unless the next one is near.
    ScheduledBeatRecorded,
    /// M29: a master records the latest time at which an earlier master can have had a beat.
    BeatBound,
    /// M29: the next beat removes that time from the record.
    BeatLiftsBound,
    /// M29: after a time without a master, an assumed beat does not make a check up.
    AssumedBeatIsUnknown,
    /// M24: the start of a job is recorded.
    StartRecorded,
    /// M24: a job that has reported its start is not late while it may run.
    RunningIsNotLate,
    /// M24: another start without a result does not extend the wait.
    FirstStartCounts,
    /// M27: a node that has never reached a target has no vote on it.
    NeverReached,
    /// M27: an error page earns a vote too.
    AnyAnswer,
    /// M27: no edit takes a vote away.
    VotesLast,
    /// M27: a new target is not down while a first probe may still reach it.
    FirstProbes,
    /// M28: what fails while the uplink is down is held back.
    Uplink,
    /// M28: only until the alert about the uplink has reached a contact.
    WayOut,
    /// M31: a failure counts only if its probe began after its node was reachable again.
    FailureAfterReturn,
    /// M31: a node that sees a failure soon probes again.
    FailingInterval,
    /// M31: it does so ever more rarely.
    GrowingInterval,
    /// M31: it does not if the target has refused it, or the probe runs a program.
    CostlyProbes,
    /// M31: a node repeats a failed probe after it was cut off.
    ProbeAfterReturn,
    /// M31: after planned work, the alert about a rarely probed check waits for new probes.
    ProbeAfterPlannedWork,
    /// M31: a node's success against its own address is no vote while the others cannot connect.
    OwnAddress,
    /// M31: against any other kind of failure, that success is a vote.
    OnlyShutOut,
    /// M31: so it is until the others have failed to connect at a later turn too.
    ShutOutLasts,
    /// M23: a beat may come early by its grace.
    EarlyBeat,
    /// R278: a short run does not restart the clock of a service's outage.
    CrashLoop,
    /// M10: a contact that a cut-off side has alerted is not told of the same cut again.
    OneAlertPerCut,
    /// M5: a dependency explains nothing about a check that has succeeded since it failed.
    SuccessRefutes,
    /// M28: the failures during a short outage of the uplink are neither told nor flapping.
    BadLine,
    /// M32: a new cause of an open incident is told.
    NewCause,
    /// N1: nothing is sent before a majority has stored its attempt.
    CommitFirst,
    /// N2: what may not have been delivered is sent again.
    Resend,
    /// N2: what may have been delivered is marked when it is sent again.
    MarkRepetition,
    /// N2: the end of an incident is reported.
    Recovery,
    /// N3: a failed delivery is tried again.
    Retry,
    /// N3: not before the time that the provider names.
    RetryAfter,
    /// N4: notices are collected for one message.
    Combine,
    /// N4: beyond the hourly limit there are only summaries.
    HourlyLimit,
    /// N4: each subject has its own limit.
    LimitPerSubject,
    /// N4: people get the reminders of all incidents in one message.
    RemindersTogether,
    /// N5: a contact with `after` is told only of incidents that last.
    Escalation,
    /// N5: an acknowledged incident is neither repeated nor escalated.
    Acknowledgement,
    /// N5: nothing is sent about a silenced check.
    Silences,
    /// N6: the master sends heartbeats only while it can commit.
    HonestHeartbeat,
    /// N6: and only while a contact works.
    HeartbeatNeedsContact,
    /// N8: what the master cannot deliver, another voter sends.
    AnyVoterSends,
    /// N8: an attempt whose sender is gone passes to another voter.
    LostSender,
    /// N8: a voter that the master reaches only through a peer sends too.
    SenderBehindPeer,
    /// N8: while another voter could try, the time to reach the server is short.
    ReachLimit,
    /// N8: so is the time for the answer, once a voter has got none.
    AnswerLimit,
    /// N8: notices that a slow failure kept from being tried pass to the next voter with it.
    UntriedPassOn,
    /// N8: a voter that has failed is asked last.
    UnableLast,
    /// N9: a voter begins an attempt only once.
    ClaimOnce,
    /// N10: a notice that fails does not hold up those of other incidents.
    NoticesApart,
    /// N10: a combined message that keeps failing is split.
    SplitMessages,
    /// N10: a slow attempt does not hold up the next message.
    Overtake,
    /// N10: a mail is sent again to the address that deferred it.
    EachAddress,
    /// N11: an unanswered notice is repeated a few times only.
    BoundedRepetition,
    /// N12: `otherwise` gets the waiting outages after minutes.
    Otherwise,
    /// N12: a contact counts as failing from its first failed attempt, not from the end of a round.
    FirstFailureCounts,
    /// N13: what was given up is sent when its contact works again.
    Revival,
    /// N14: the id of a combined message depends on all of its notices.
    IdCoversContent,
    /// N15: an answer without the provider's confirmation is no delivery.
    ConfirmedAnswer,
    /// N16: secrets are removed from answers, the output of commands and errors.
    Redaction,
    /// N17: a failing contact is offered all waiting notices in one message.
    WholeBacklog,
    /// N17: when a server is reachable again, the nodes probe before the message is sent.
    ConnectFirst,
    /// N7: text from targets loses its control characters.
    PlainText,
}

quorate_protocol::rule_switch!(pub MonitorRule, cfg(any(test, debug_assertions)));
