//! Switches for mutation testing. Each switch disables one monitoring rule, so that a test can
//! prove that it detects the missing rule. Release builds have no switches, and all rules apply.

/// A monitoring rule that a test can disable. `keeps(rule)` returns false while it is disabled.
///
/// Each variant's comment states the behavior while the rule is enabled. The numbers refer to
/// `contrib/doc/internals/rules.md`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MonitorRule {
    /// M1: the nodes that probe a check do so at different times.
    Stagger,
    /// M2: a node repeats a probe to confirm a changed result before reporting it.
    Confirm,
    /// M3: a target is only down if a majority of the nodes sees it fail.
    Majority,
    /// M3: if more than two nodes probe a target, one node's failure is never enough for an outage.
    TwoWitnesses,
    /// M3: an unreachable node has no vote.
    SilentNode,
    /// M3: a node whose own network is down has no vote.
    IsolatedNode,
    /// M3: a node whose probes fail counts as cut off from the network only if at least half of the
    /// nodes that probe the same targets can reach them.
    IsolationNeedsMost,
    /// M3: a node that has recently become unable to vote counts as a vote against a recovery,
    /// unless its last probe succeeded.
    MissingNode,
    /// M3: a tie ends an outage if all assigned nodes are able to vote.
    TieEndsOutage,
    /// M4: an unknown state does not open an outage.
    UnknownIsSilent,
    /// M5: a check that fails while one of its dependencies is down opens no incident.
    Dependencies,
    /// M5: a failure only counts once the check's dependencies have been probed again.
    DependenciesFirst,
    /// M5: a check that keeps failing and recovering (flapping) gets a single incident.
    Flapping,
    /// M5: a check that fails every few minutes counts as flapping, however short its interval is.
    SlowFlapping,
    /// M5: a flapping check causes no reminders or escalations while it is up.
    QuietFlapping,
    /// R255: flap detection delays the alert about a lasting outage by a few minutes at most.
    FlappingIsBounded,
    /// R255: the hourly limit on alerts delays the alert about a lasting outage by a few minutes at
    /// most.
    LimitIsBounded,
    /// R255: waiting for the probe results of a dependency delays an alert by a few minutes at
    /// most.
    DependenciesAreBounded,
    /// M5: the time in which a node is cut off does not use up the wait for its probes of a
    /// dependency.
    CutIsNoWait,
    /// R255: the outage of a dependency only suppresses other alerts if it is itself reported to a
    /// contact.
    DependencyIsTold,
    /// R255: if a flapping check goes down and stays down, its flapping incident ends. The notice
    /// about that end is held back until the check is up, because contacts would mistake it for a
    /// recovery.
    RecoveryNeedsSuccess,
    /// N5: an acknowledgement applies only to the outage during which it was given.
    OneOutage,
    /// M4: contacts are alerted again when an outage spreads from some nodes to a majority.
    Spreading,
    /// N4: if a contact was alerted about an outage, the recovery is sent without waiting for a
    /// summary.
    PromptRecovery,
    /// R255: delays of an alert do not add up. If a failing dependency has already held back a
    /// check's alert, that time counts toward the alert's maximum delay.
    HoldsOverlap,
    /// M22: state changes during planned work do not count as flapping.
    PlannedChanges,
    /// M5: a node remembers that a dependency failed briefly, even if only one probe failed. That
    /// brief failure may explain why a dependent check failed at the same time.
    BriefFailure,
    /// M6: a probe that could not run does not count as a failure of the target.
    ErrorIsNoVote,
    /// M7: a new master continues with the committed record.
    TakeOver,
    /// M7: only probes that began after a verdict (up or down) can reverse that verdict.
    FreshReports,
    /// M7: a node repeats a rare probe once if the verdict has not followed its changed outcome.
    RepeatedChange,
    /// M8: an incident is opened for a voter that stays unreachable.
    SilentVoter,
    /// M8, M10: a voter that was stopped cleanly gets enough time for a reboot before it is
    /// reported.
    CleanStop,
    /// M8, M10: after this machine has booted, the other voters get enough time for a reboot before
    /// they are reported.
    Boot,
    /// M8: an unreachable voter is not reported while it is on standby or the cluster is in
    /// maintenance.
    Standby,
    /// M8: a change of master is reported if cluster.yaml asks for it.
    Failovers,
    /// M10: voters that have no master send an alert about the lost quorum.
    NoQuorum,
    /// M10: the voters on one side of a network partition send only one quorum alert between them.
    OncePerSide,
    /// M10: a voter remembers its quorum alert across restarts.
    QuorumMemory,
    /// M10: a voter ignores a peer's lost-quorum alert if the cluster has had a master since that
    /// alert was raised. Without this rule, the voter could take the old alert as proof that a new
    /// loss of quorum was already reported.
    StaleAlert,
    /// M10: voters without a master share one lost-quorum alert. If one of these voters becomes
    /// unreachable, the remaining ones send a new alert.
    SideChanges,
    /// M10: a new master records how long the cluster had no master.
    Vacancies,
    /// M11: an incident is opened for a check whose state stays unknown.
    UnwatchedCheck,
    /// M11: an unknown state opens no incident if a failed dependency or an unreachable voter
    /// explains it.
    OneCause,
    /// M12: a target is only shown as up if at least one node sees it up.
    UnseenIsNotUp,
    /// M13: a node does not show its copy of the record unless the master has recently confirmed
    /// that the copy is current.
    OldIsUnknown,
    /// M13: a second only counts as uptime once the master has confirmed that the node's copy of
    /// the record was current during that second.
    ConfirmedUptime,
    /// M14: monitoring uses the time on which the voters' clocks agree.
    ClusterTime,
    /// M14: the wait for a job's next beat is measured on the monotonic clock.
    MonotonicBeats,
    /// M15: cluster time does not go back to before the latest time in the record.
    RecordedTimeHolds,
    /// M16: a renamed check or contact keeps its state and history.
    Renames,
    /// M16: after a rename, an incident keeps the keys by which receivers identify it.
    RenameKeepsKeys,
    /// M17: when a probed check is changed to a beat check, it waits a whole period for the first
    /// beat.
    BeatsStartAnew,
    /// M18: when old incidents must be dropped, they are taken from the largest groups first. A
    /// group consists of the incidents of one check, or of one widespread outage.
    FairRetention,
    /// M19: in the vote on an outage, a warning counts as up.
    WarningIsUp,
    /// M19: a warning is only raised if a majority of the nodes sees it.
    WarningMajority,
    /// M19: a node reports a new outcome only after several probes in a row have confirmed it. For
    /// a warning, these probes need not all have the same result. For example, if a healthy target
    /// starts to alternate between failures and warnings, the node reports a warning.
    MixedStreak,
    /// M19: when the nodes vote on whether a target has a warning, a failed probe normally counts
    /// as a yes. It is ignored if it began before the target's last recovery.
    LaggingFailureIsNoWarning,
    /// M20: a warning neither begins nor ends during an outage.
    WarningWaitsForOutage,
    /// M20: a warning causes no reminders or escalations during an outage of the same check.
    QuietWarning,
    /// M20: people are notified of the end of an outage even if the check still has a warning.
    RecoveryToWarning,
    /// M20: open warnings do not count against the limit of open outages.
    RoomForOutages,
    /// M20: alerts about warnings do not count against the hourly limit on alerts about outages.
    MessagesForOutages,
    /// M22: an incident that begins during planned work is marked as planned.
    PlannedIncident,
    /// M22: an incident stops counting as planned if it outlasts the planned work.
    Overrun,
    /// M23: when a job with a cron schedule sends a heartbeat, the master writes it to the
    /// replicated record. After a failover, the new master can thus tell whether a nightly job has
    /// run. The write may be skipped only if the job's next run is due soon.
    ScheduledBeatRecorded,
    /// M29: a master does not record every heartbeat from a job. A new master therefore records an
    /// upper bound on the time of the last heartbeat that its predecessor may have received.
    BeatBound,
    /// M29: a new beat clears `beat_bound`, the recorded upper bound on the time of the last beat.
    BeatLiftsBound,
    /// M29: a new master may find a job overdue according to the last recorded heartbeat. After a
    /// quick failover, it shows the job as up, because the previous master may have received a
    /// later heartbeat without recording it. After a long time without any master, it shows the job
    /// as unknown.
    AssumedBeatIsUnknown,
    /// M24: the start of a job is recorded.
    StartRecorded,
    /// M24: a job that has reported its start is not late while it is within its time limit.
    RunningIsNotLate,
    /// M24: a second start without a result in between does not extend the job's time limit.
    FirstStartCounts,
    /// M27: a node that has never reached a target has no vote on it.
    NeverReached,
    /// M27: a node has reached a target as soon as it gets any response, even an error page.
    AnyAnswer,
    /// M27: editing a check does not reset the list of nodes that have reached its target.
    VotesLast,
    /// M27: a target that no node has reached yet does not count as down while some node's first
    /// probe may still succeed.
    FirstProbes,
    /// M28: alerts about checks that fail while the uplink is down are held back.
    Uplink,
    /// M28: during an uplink outage, other alerts are held back. This ends as soon as the alert
    /// about the uplink has reached a contact, which shows that messages get through.
    WayOut,
    /// M31: after a node was cut off, its failed probes only count if they began after it became
    /// reachable again.
    FailureAfterReturn,
    /// M31: a node that sees a failure probes at a shorter interval.
    FailingInterval,
    /// M31: the shortened interval of a failing check grows as the failure continues.
    GrowingInterval,
    /// M31: the interval of a failing check is not shortened if the target has rejected the
    /// request, or if the probe runs a program.
    CostlyProbes,
    /// M31: a node that was cut off repeats its failed probes when it is reconnected.
    ProbeAfterReturn,
    /// M31: if a check with a long interval is still down when planned work ends, its alert waits
    /// until the nodes have had time to probe again.
    ProbeAfterPlannedWork,
    /// M31: if the target runs on one of the nodes, that node's successful probe is ignored while
    /// the other nodes cannot connect to the target.
    OwnAddress,
    /// M31: if the target runs on one of the nodes, that node's successful probe is also ignored
    /// while the other nodes connect, but get no response or a wrong one.
    UnservedIsShutOut,
    /// M31: an outage includes the time in which the target's host outvoted the failing nodes.
    OutvotedFailureCounts,
    /// M31: if the target runs on one of the nodes, that node's successful probe counts while the
    /// other nodes cannot resolve the target's name.
    OnlyShutOut,
    /// M31: if the target runs on one of the nodes, that node's successful probe is ignored only
    /// after the other nodes have failed for `SHUT_OUT_AFTER` or `UNSERVED_AFTER`.
    ShutOutLasts,
    /// M23: a scheduled job's beat may arrive early by up to the grace period.
    EarlyBeat,
    /// M23: if a run has reported its start, that time chooses the slot of its result.
    StartChoosesSlot,
    /// R278: if a failed service runs only briefly before failing again, its outage still counts
    /// from the first failure.
    CrashLoop,
    /// M10: a contact that has received a quorum alert from the minority side of a partition is not
    /// alerted again about the same partition.
    OneAlertPerCut,
    /// M5: if a check succeeds while its dependency is down, the check evidently works without it.
    /// If the check then fails during the same outage, the dependency is not taken as the cause.
    SuccessRefutes,
    /// M28: failures during a short uplink outage are not reported, and do not count as flapping.
    BadLine,
    /// M28: an outage that began while the nodes' own connection was down is reported with the
    /// reason that the probes give after the connection has returned.
    CurrentReason,
    /// M25: a voter's reports show that a finding is resolved only after arriving for 30 s.
    CompleteReports,
    /// M25: an incident about a finding stays open for as long as a voter among its causes is away.
    CauseIsAwaited,
    /// M25: the end of an incident about a finding also waits for the reports of the other voters.
    EveryVoterIsAwaited,
    /// M25: the wait for a voter that is not among the causes ends after five minutes.
    BoundedWait,
    /// M25: a master that has just started or was cut off does not assume that this wait is over.
    NewMasterWaits,
    /// M32: contacts are alerted again when an open incident gains a new cause.
    NewCause,
    /// M33: a node's probes of its own machine count even if all of its probes fail.
    OwnMachine,
    /// M33: a program that is not running yet just after the boot of one node is no outage.
    BootingMachine,
    /// M33: a new failure on a silenced node's own machine is no vote.
    SilencedMachine,
    /// M34: a check that stays `partly` gets a warning.
    LastingPartly,
    /// M34: checks that became `partly` at about the same time get their warnings together.
    PartlyTogether,
    /// M34: the warning stays while a failing node is away or isolated.
    PartlyNeedsSuccess,
    /// M35: an outage of the uplink is inferred if no site and no contact can be reached.
    InferredUplink,
    /// M35: one site is not enough to infer an outage of the uplink.
    SeveralSites,
    /// M35: sites that have one address count as one site.
    SeveralAddresses,
    /// M35: a node remembers the address of a site whose name no longer resolves.
    LastAddress,
    /// M35: a refused connection is an answer of a site.
    RefusalRefutes,
    /// M35: an answer of any site shows that the uplink works.
    SiteRefutes,
    /// M35: a contact that is reached shows that the uplink works.
    ContactRefutes,
    /// M35: an inferred outage of the uplink is not reported if no site recovers with it.
    UplinkNeedsRecovery,
    /// M35: a site that answers at a private address is in the local network.
    NearbySite,
    /// M16: a removed check that returns gets its history back.
    HistoryReturns,
    /// M16: a removed check's history does not go to a check with another target.
    HistoryNeedsTarget,
    /// N1: a message is only sent after a majority has stored the delivery attempt.
    CommitFirst,
    /// N2: a message whose delivery is uncertain is sent again.
    Resend,
    /// N2: a resent message is marked as a repetition if it may already have been delivered.
    MarkRepetition,
    /// N2: the end of an incident is reported.
    Recovery,
    /// N3: a failed delivery is retried.
    Retry,
    /// N3: a retry waits for the delay that the provider has requested.
    RetryAfter,
    /// N4: notices are collected for a while, and then sent in one message.
    Combine,
    /// N4: once the hourly limit on alerts is exceeded, only summaries are sent.
    HourlyLimit,
    /// N4: the hourly limit on alerts applies to each subject separately.
    LimitPerSubject,
    /// N4: people receive the reminders about all incidents in one message.
    RemindersTogether,
    /// N5: a contact with `after` is only notified of incidents that last at least that long.
    Escalation,
    /// N5: an acknowledged incident causes no reminders or escalations.
    Acknowledgement,
    /// N5: a reminder or a late alert has the present reason of its incident.
    PresentReason,
    /// N5: a reason is renewed only in the commit that begins an attempt to send it.
    ReasonSharesCommit,
    /// N5: nothing is sent about a silenced check.
    Silences,
    /// N6: the master only sends heartbeats to the dead man's switch while it can commit.
    HonestHeartbeat,
    /// N6: the master only sends heartbeats to the dead man's switch while at least one contact
    /// works.
    HeartbeatNeedsContact,
    /// N8: if the master cannot deliver a message, another voter sends it.
    AnyVoterSends,
    /// N8: if the sender of a message becomes unreachable, another voter takes over.
    LostSender,
    /// N8: a voter may send messages even if the master reaches it only through a peer.
    SenderBehindPeer,
    /// N8: a voter that sends a message gets only a short timeout for connecting to the server, if
    /// another voter could try next.
    ReachLimit,
    /// N8: if one voter has sent a message and received no response, the next voter that tries
    /// waits only briefly for the response.
    AnswerLimit,
    /// N8: if sending one notice fails so slowly that the attempt runs out of time, the next voter
    /// retries that notice together with the ones that were not tried.
    UntriedPassOn,
    /// N8: a voter whose last delivery failed is the last to be asked to send.
    UnableLast,
    /// N9: a voter starts each delivery attempt only once.
    ClaimOnce,
    /// N10: a notice that cannot be delivered does not delay the notices about other incidents.
    NoticesApart,
    /// N10: a combined message that keeps failing is split.
    SplitMessages,
    /// N10: a slow delivery attempt does not delay the next message.
    Overtake,
    /// N10: if the mail server defers one address, the mail is resent to that address.
    EachAddress,
    /// N11: a notice to which the provider does not respond is resent only a few times.
    BoundedRepetition,
    /// N12: outage alerts that stay undelivered for some minutes go to the fallback contact
    /// (`otherwise`).
    Otherwise,
    /// N12: the wait before alerts go to a contact's fallback starts at the first failed attempt,
    /// and not only once all voters have failed to deliver.
    FirstFailureCounts,
    /// N13: notices that were given up are sent when their contact works again.
    Revival,
    /// N14: the id of a combined message depends on all of its notices.
    IdCoversContent,
    /// N15: a message only counts as delivered if the provider's response confirms it.
    ConfirmedAnswer,
    /// N16: secrets are removed from responses, command output and error messages.
    Redaction,
    /// N17: if deliveries to a contact are failing, a retry sends all waiting notices in one
    /// message.
    WholeBacklog,
    /// N17: when a contact's server becomes reachable again, the nodes first repeat their probes,
    /// so that the waiting message is up to date when it is sent.
    ConnectFirst,
    /// N7: control characters are removed from text that comes from targets.
    PlainText,
}

quorate_protocol::rule_switch!(pub MonitorRule, cfg(any(test, debug_assertions)));
