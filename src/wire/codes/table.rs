//! The table of all event, reason, finding and exit codes, as `quorate explain` shows them.
//!
//! The table consists of sections of the form `"kind", "title" { rows }`. Each row has the form
//! `Variant = "code" [properties]: meaning, advice;`.
//!
//! The optional properties apply only to events and alarms, and are names of builder methods of
//! [`Row`]. `attempt`, `warning` and `alarm` set the severity, which is info by default.
//! `no_history` keeps the event out of the node's event history.

use super::{Row, Section};

/// Generates the [`Code`] enum, `SECTIONS` and `ROWS` from the table below.
macro_rules! codes {
    ($($kind:literal, $title:literal {
        $($variant:ident = $name:literal $([$($property:ident),+])?: $means:expr, $advice:expr;)+
    })+) => {
        /// A stable name for an event, a reason, a finding or an exit status.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Code { $($($variant,)+)+ }

        /// All codes, grouped into sections in the order in which `quorate explain` lists them.
        pub static SECTIONS: &[Section] =
            &[$(Section { kind: $kind, title: $title, codes: &[$(Code::$variant),+] }),+];

        /// The properties of each code, indexed by the discriminant of [`Code`].
        pub(super) static ROWS: &[Row] =
            &[$($(Row::new($name, $kind, $means, $advice)$($(.$property())+)?,)+)+];
    };
}

// Advice that many codes share.
const NOTHING: &str = "Nothing.";
const WAIT: &str = "Nothing: this is temporary. Try again a little later.";
const READ: &str = "The finding names the place to check.";

codes! {
    "event", "Events" {
        Standing = "standing" [attempt, no_history]:
            "This node knows of no master and asks the other voters for their votes.",
            "Nothing, unless it repeats: then see the reasons in election-failed.";
        ElectionFailed = "election-failed" [attempt, no_history]:
            "Too few voters granted their vote. `refusals` lists the voters that refused, with \
             their reasons, and those that did not answer.",
            "If it lasts longer than dead_after, look up those codes and check quorate status.";
        PositionsCompared = "positions-compared":
            "The data positions that decided an election or a handover. A last known value was not \
             sampled after the previous master ended: it comes from set-position, or the \
             `position` command failed or took more than 2 s.",
            "Nothing, unless a command failed or was slow: the choice may then have missed newer \
             data. Make the command answer quickly, also while no primary runs.";
        DataLost = "data-lost" [warning]:
            "The master continues from a lower position than it or its predecessor had reported. With \
             Redis and PostgreSQL, the difference is in bytes, and includes the servers' own traffic.",
            "Find out which writes are missing. To lose less, lower max_lag_on_failover.";
        Won = "won":
            "This node has the votes of a majority. It does not act as master before its lease is \
             confirmed.",
            NOTHING;
        Elected = "elected":
            "This node now acts as master. `term` is its fencing token.",
            NOTHING;
        Demoted = "demoted":
            "This node stops acting as master; `reason` gives the cause.",
            "If this was not requested, look up the reason with quorate explain.";
        StopConfirmed = "stop-confirmed" [no_history]:
            "Everything that ran under this node's mastership has ended; it may vote for others \
             again.",
            NOTHING;
        MasterChanged = "master-changed":
            "The master that this node knows has changed, possibly to none; `reason` gives the \
             cause.",
            "If there is no master for longer than dead_after, check quorate status on several \
             nodes.";
        HookOk = "hook-ok":
            "A hook of node.yaml succeeded.",
            NOTHING;
        HookFailed = "hook-failed" [warning]:
            "A hook exited with a non-zero code, was killed, or could not be started.",
            "See the lines `hook NAME:` in this node's log. The hook is retried as often as \
             `retries` allows.";
        HookTimedOut = "hook-timed-out" [warning]:
            "A hook exceeded `timeout`, and was killed with all its descendants.",
            "Make it faster, or raise `timeout` under `hooks` in node.yaml.";
        FenceWaived = "fence-waived" [warning]:
            "An operator confirmed that a former master holds no resources. The `fence` hook does \
             not run for it, and it gives up a `backup` hook or `stop` that fails.",
            "Nothing, if that node is off or cut off from the resources. Otherwise switch it off \
             now.";
        HookGaveUp = "hook-gave-up" [alarm]:
            "A hook failed again on its last retry; the action in `on_fail` follows.",
            "Run it by hand on this node, as quorate hook test shows, and fix the problem. If \
             it works by hand, the service manager restricts it: see hooks.md.";
        HookCheckFailed = "hook-check-failed" [alarm]:
            "The check hook reports that what the master hook set up is gone; the master hook is \
             repeated.",
            "Find out what removes it: a network manager that removes foreign addresses, an \
             administrator, or another service manager.";
        HookUndoneLate = "hook-undone-late" [alarm]:
            "Mastership ended before the backup hook had succeeded; what still ran was killed.",
            "Check why the hook failed. If it was cut short, make it faster, or raise `stop` in \
             cluster.yaml. It is repeated until it succeeds.";
        GuardLost = "guard-lost" [alarm]:
            "The process that runs hooks was killed or stopped responding, so this node gave up \
             mastership.",
            "Check the system log for what killed it. A new one was started, and runs the backup \
             hook.";
        HandEditCommitted = "hand-edit-committed":
            "cluster.yaml was edited in this node's state directory, and the edit was committed.",
            NOTHING;
        HandEditRejected = "hand-edit-rejected" [warning]:
            "cluster.yaml was edited in this node's state directory, and the master rejected the \
             edit.",
            "The text was saved there as cluster.yaml.rejected. Look up `reason` with quorate \
             explain, and edit the file again.";
        HandEditInvalid = "hand-edit-invalid" [warning]:
            "cluster.yaml was edited in this node's state directory, and is not valid.",
            "Fix the line in the message and save again. Until then the committed cluster.yaml \
             stays in force.";
        HandEditSetAside = "hand-edit-set-aside" [warning]:
            "cluster.yaml was edited in this node's state directory, but another edit was \
             committed first.",
            "The text was saved there as cluster.yaml.mine: make the change again in the current \
             file.";
        QuorumGained = "quorum-gained":
            "This node is connected to enough voters to elect a master or become one.",
            NOTHING;
        QuorumLost = "quorum-lost" [warning]:
            "This node is connected to too few voters: it cannot elect a master, and stops if it \
             is one.",
            "Check quorate status for silent peers, and whether they or the network are down.";
        PeerHeard = "peer-heard" [no_history]:
            "A peer is reachable again.",
            NOTHING;
        PeerSilent = "peer-silent" [warning, no_history]:
            "Nothing was received from a peer for dead_after.",
            "If that node should be up, check its daemon, and the network in between.";
        PeerBothWays = "peer-both-ways" [no_history]:
            "A peer receives this node's messages again.",
            NOTHING;
        PeerOneWay = "peer-one-way" [warning, no_history]:
            "Messages from a peer arrive, but it receives none from this node: the link works in \
             one direction only. If this node is master, that peer does not renew its lease.",
            "Check firewalls and routes from this node to the peer; quorate status shows both \
             directions.";
        DocumentCommitted = "document-committed" [no_history]:
            "A majority has written this cluster.yaml to disk; it is now in force.",
            NOTHING;
        HandoverBegun = "handover-begun":
            "This node is handing mastership over to another node that is ready for it.",
            NOTHING;
        HandoverCalledOff = "handover-called-off" [warning]:
            "This node had stopped for a handover, but keeps mastership in a new term.",
            "Run quorate explain with the reason of the event.";
        HealthChanged = "health-changed":
            "This node became healthy or unhealthy, according to the health command in node.yaml.",
            "If it is unhealthy, run the command by hand on this node; quorate status shows its \
             last output.";
        OverrideOver = "override-over":
            "A temporary standby or maintenance has expired; the master removes it from \
             cluster.yaml.",
            "Nothing; if the message says that it cannot be removed, remove it with quorate edit.";
        JobFailed = "job-failed" [warning]:
            "A job of quorate run --once exited with another code than 0, or was killed.",
            "Read its output, which cron mails on the node that ran it. See quorate job list.";
        JobInterrupted = "job-interrupted" [warning]:
            "A job was stopped or lost its master before it recorded a result. It may have done \
             part or all of its work.",
            "Check its work. Add --again if repeating it does no harm, or raise --grace if a \
             planned move stopped it.";
        JobSkipped = "job-skipped" [warning]:
            "A slot of a job did not start, because an earlier run had not ended.",
            "End that run if it hangs, or start the job less often.";
        JobMissed = "job-missed" [warning]:
            "A node waited for a slot of a job, and no master started it.",
            "Check that cron runs on the master, with the same line, clock and time zone.";
        ProgramMissing = "program-missing" [warning]:
            "A program that ran on the master under quorate run --restart does not run there now.",
            "Start its service on every node. If it was removed on purpose, run quorate \
             forget-programs on the master.";
        ServiceChanged = "service-changed":
            "A service was added, changed or removed, on the node that the message names.",
            "If the service has a file, run quorate service pull on the other nodes.";
        ServiceStarted = "service-started":
            "A service runs on this node: it has its addresses, its steps are started, and its \
             checks pass.",
            "Nothing.";
        ServiceStopped = "service-stopped":
            "A service no longer runs on this node.",
            "Nothing.";
        ServiceInterrupted = "service-interrupted":
            "A service was restarted, stopped or started on another node, which is master.",
            "If nobody has ordered that, read the history of that node.";
        ServiceSignalled = "service-signalled":
            "An operator has sent a signal to the program of a service, with quorate service signal.",
            "Nothing.";
        ServiceFailed = "service-failed" [warning]:
            "A service does not work on the master. Its steps are restarted; after a second \
             failure mastership moves, unless the service has on_fail: alert.",
            "Read the reason in the message, and the log of the service runner.";
        ServiceStopForced = "service-stop-forced" [warning]:
            "A planned stop of a service did not finish within its stop time. Work may be lost.",
            "Raise the service's stop, or check that the program exits at its signal.";
        ServiceBlocked = "service-blocked" [warning]:
            "This node could not run a service, so it is master only if no other node can be.",
            "Run quorate service test NAME on this node.";
        ServiceFileInvalid = "service-file-invalid" [warning]:
            "A service file has a mistake. If the service had a valid file before, it goes on with \
             that until the service runner is restarted.",
            "Correct the file at the line that the message names, and reload the daemon.";
        NodeJoined = "node-joined":
            "This node admitted another one to the cluster by invitation, as an observer. The \
             message gives its address and key.",
            "If this was not intended, remove the node: delete its line with quorate edit.";
        NodePromoted = "node-promoted":
            "A node that joined is up to date, and was promoted to the role in its invitation.",
            NOTHING;
        KeyChanged = "key-changed":
            "This node has a new key, and no other node accepts the old one any more.",
            "Nothing, if quorate key rotate was run. Tokens that name the old key are refused: \
             create new ones with quorate invite.";
        WatchdogUnusable = "watchdog-unusable" [warning]:
            "The hardware watchdog in node.yaml cannot be armed, so this node does not act as \
             master.",
            "The message gives the cause. Make sure that nothing else uses the device, such as \
             systemd's RuntimeWatchdogSec, and that the daemon may write to it; quorate config \
             check tests it too.";
        AddressDiffers = "address-differs" [warning]:
            "A member with the right key reports a listening address that differs from the one in \
             cluster.yaml. Peers connect to both addresses until they are the same.",
            "If it moved, nothing: the master updates cluster.yaml once the node is reachable at \
             the new address and not at the old one. Otherwise fix `advertise` in its node.yaml \
             and restart its daemon.";
        NodeMoved = "node-moved":
            "A member with the right key was reached at a new address, and the master updated \
             cluster.yaml.",
            "Nothing; if the message says that it cannot be updated, use quorate edit.";
        TermRaised = "term-raised":
            "This machine came back from an abandoned cluster, such as one that was recovered by \
             mistake, whose terms were higher than this cluster's. `term` in cluster.yaml records \
             the highest; the master starts an election at once to get above it.",
            "Nothing; if the message says that it cannot be recorded, use quorate edit.";
        PeerIncompatible = "peer-incompatible" [warning]:
            "A member was refused, because its release does not work with the release of this node.",
            "Follow the event's message, and see upgrade.md.";
        TwoInstancesOver = "two-instances-over":
            "One of two processes with the same node key has ended; the remaining process can \
             vote again.",
            "Make sure that the remaining one is the right one, and find out why there were two.";
        EventsLost = "events-lost" [warning, no_history]:
            "`lost` events are missing here: the client read too slowly or, in the history, they \
             could not be written to disk.",
            "Check quorate status for the current state. Read a stream without long pauses, and \
             free up space on the disk.";
        DaemonStarted = "daemon-started":
            "This node's daemon has started. If no daemon-stopped comes before it, the previous \
             one was killed or crashed, or the machine went down.",
            "If this is unexpected, check the system log for what ended the previous one.";
        DaemonStopped = "daemon-stopped":
            "This node's daemon was asked to stop, and is shutting down.",
            NOTHING;
        StorageStalled = "storage-stalled" [warning]:
            "A write to this node's disk is taking far too long. A master hands over if it can.",
            "Check that disk, and the system log for errors and load.";
        StorageScarce = "storage-scarce" [warning]:
            "The file system of the state directory is low on space or inodes, or has enough \
             again; the message gives the numbers.",
            "Free up space. Where the file system allows, a node reserves enough for votes and \
             small edits.";
        StorageWritable = "storage-writable":
            "The disk accepts this node's state again after it had refused it. The existing state \
             is intact, and the node votes again.",
            NOTHING;
    }

    "event", "Events of monitoring" {
        CheckDown = "check-down" [warning]:
            "An incident was opened: enough nodes report a check as down.",
            "`quorate check show NAME` shows the result of each node. `quorate ack NAME` stops \
             reminders.";
        CheckUp = "check-up":
            "An incident was closed: its check is up again, or was removed or paused.",
            "Nothing; `quorate incidents` lists it.";
        CheckWarning = "check-warning" [warning]:
            "A warning was opened: a target works, but is slow, or will soon stop working.",
            "`quorate check show NAME` shows the reason. An outage is still reported.";
        CheckWarningOver = "check-warning-over":
            "A warning was closed: its cause is gone, or its check was removed or paused.",
            "Nothing; `quorate incidents` lists it.";
        CheckAcknowledged = "check-acknowledged":
            "An operator has acknowledged an incident: it is neither repeated nor escalated.",
            "Nothing. Its end is still reported.";
        CheckSilenced = "check-silenced":
            "An operator has silenced a check, or all checks, for a while.",
            "Nothing. When the silence ends, contacts are notified of what has changed.";
        CheckUnwatched = "check-unwatched" [warning]:
            "An incident was opened: no node has been able to evaluate a check for several \
             intervals.",
            "`quorate check test NAME` shows why. Its target may be down.";
        CheckWatched = "check-watched":
            "An incident was closed: a check is evaluated again, or was removed or paused.",
            "Nothing; `quorate incidents` lists it.";
        VoterDown = "voter-down" [warning]:
            "An incident was opened: a voter is not responding.",
            "Start that node, or remove it if it is gone for good. `quorate ack NODE` stops \
             reminders.";
        VoterUp = "voter-up":
            "An incident was closed: a voter responds again, or is no longer watched.",
            "Nothing; `quorate incidents` lists it.";
        QuorumReported = "quorum-reported" [warning]:
            "This node has no master that can send alerts, and has notified a contact.",
            "`quorate status` shows which voters are missing. The next master sends the recovery.";
        ProbeUnusable = "probe-unusable" [warning]:
            "This node cannot run a probe, and so has no vote on that check.",
            "Follow the event's message; `quorate check test NAME` tries again.";
        NodeIsolated = "node-isolated" [warning]:
            "A node reaches none of its targets, although the other nodes reach them. Its results \
             are ignored.",
            "Check the uplink and the name servers of that node. If it is master: quorate \
             step-down.";
        NodeIsolatedOver = "node-isolated-over":
            "A node that reached none of its targets is no longer isolated, so its results are \
             used again.",
            NOTHING;
        DeliveryFailed = "delivery-failed" [warning]:
            "A message did not reach a contact. It will be retried.",
            "Fix the error in the message, then test it: quorate contact test CONTACT.";
        DeliveryResumed = "delivery-resumed":
            "Messages reach a contact again.",
            NOTHING;
        DeliveryGivenUp = "delivery-given-up" [warning]:
            "Messages for a contact were dropped, or went to its `otherwise`.",
            "`quorate incidents` shows which alerts the contact has missed.";
        MonitoringFailed = "monitoring-failed" [warning]:
            "This node cannot read the checks or the incident record, or cannot commit that \
             record.",
            "Follow the event's message. If the nodes run different releases, upgrade this one.";
    }

    "alarm", "Alarms: events that need attention" {
        AlarmRolledBack = "alarm-rolled-back" [alarm]:
            "A node's disk holds older state than others have seen on it: an old snapshot, image \
             or backup was restored. The node has lost votes that it gave, so it may no longer \
             vote.",
            "Run quorate init --renew on that node, and pass the line that it prints to \
             quorate node add; see disaster.md.";
        AlarmTwoInstances = "alarm-two-instances" [alarm]:
            "Two processes use the same node key: a machine or directory was cloned, and both \
             copies run. The node's vote is ignored until one copy is gone.",
            "Stop the copy and do not start it again with that state; the message has both \
             addresses.";
        AlarmRecoveredElsewhere = "alarm-recovered-elsewhere" [alarm]:
            "quorate recover was run on a node of this cluster, which continues as a new cluster \
             without this node; this node stays out unless its master continues or that recovery \
             ends. Or this cluster is such a recovery, and ended because the old majority or an \
             earlier recovery has a master.",
            "Decide at once which of the two clusters is right: both may have a master. See \
             disaster.md.";
        AlarmFoundedTwice = "alarm-founded-twice" [alarm]:
            "A node of this cluster uses a cluster.yaml that does not list this node: the two \
             were initialized from different files, or this node was removed while it was away. If \
             the nodes were initialized separately, the node that has made less progress stops \
             taking part, unless both files have been edited.",
            "Run quorate init --renew on each node that stopped taking part, quorate invite on a \
             working node, and quorate join on each renewed node.";
        AlarmStorageFailed = "alarm-storage-failed" [alarm]:
            "The disk lost a write of this node's state, or may have. The node no longer votes or \
             acknowledges anything.",
            "Repair the disk, then restart its daemon.";
        AlarmStorageRefused = "alarm-storage-refused" [alarm]:
            "The disk refuses writes: it is full, over quota or read-only, or the daemon lacks \
             file descriptors or memory. The existing state is intact. This node does not vote \
             until it can record votes again; a master keeps mastership if no other node can take \
             over.",
            "quorate status on that node says what to do. The node recovers without a restart.";
        AlarmTwoMasters = "alarm-two-masters" [alarm]:
            "Two nodes claim the same term, which cannot happen with intact state: a state \
             directory was copied or restored, or lost its votes.",
            "Stop both nodes. Find the one with the wrong state, and do not start it again with \
             that state.";
        AlarmTermJump = "alarm-term-jump" [alarm]:
            "A peer's term is implausibly far ahead, and is ignored.",
            "Check that node's disk: its state is damaged or forged.";
        AlarmPositionConflict = "alarm-position-conflict" [alarm]:
            "Two nodes have different versions of cluster.yaml with the same position: they were \
             initialized from different files, or one is damaged or was restored.",
            "Compare quorate show on all nodes. If there has never been a master, stop the daemon \
             that differs and run quorate init --from with the others' file there; otherwise take \
             it out of service.";
        AlarmVoterIgnored = "alarm-voter-ignored" [alarm]:
            "A voter with a later term keeps refusing; the master continues while its lease holds.",
            "Check whether that voter receives messages from the others: its link may work one way \
             only.";
        AlarmClockRate = "alarm-clock-rate" [alarm]:
            "A voter's clock runs at a different rate from this node's; if it gets worse, the \
             voter will not count.",
            "Check time synchronization and the hypervisor on both machines.";
        AlarmStall = "alarm-stall" [alarm]:
            "The daemon was not scheduled in time: the machine is overloaded, or was paused.",
            "Check for load, swapping and snapshots at that time; raise dead_after if they are \
             unavoidable.";
        AlarmWallClockJump = "alarm-wall-clock-jump" [alarm]:
            "The wall clock was set, or the machine was suspended. Leases do not depend on it.",
            "Check time synchronization unless the clock was set on purpose.";
        AlarmClocksDisagree = "alarm-clocks-disagree" [alarm]:
            "The two monotonic clocks of this machine diverge, so neither can be trusted.",
            "Check the kernel's clock source and the hypervisor.";
        AlarmStopOverdue = "alarm-stop-overdue" [alarm]:
            "The processes that ran as master are not confirmed dead, although their deadline has \
             passed.",
            "Find its processes on this node, and kill them.";
        AlarmNotUndone = "alarm-not-undone" [alarm]:
            "A former master has not cleaned up: its `backup` hook or the `stop` of a service \
             failed, or the node was lost. What it set up may still be there.",
            "Check the log of that node. A failed hook or `stop` is repeated until it succeeds. If \
             the node is off, or you have cleaned up by hand, run quorate fence-confirm NODE on \
             the master.";
        AlarmStaysMaster = "alarm-stays-master" [alarm]:
            "A failure on the master would have moved mastership, but maintenance or \
             `auto_failover: false` prevents that.",
            "Fix what the event names, or move mastership: quorate transfer NODE.";
    }

    "end", "Why mastership ends" {
        EndedLeaseRanOut = "ended-lease-ran-out":
            "Too few voters answered in time, so the lease expired.",
            "Find out what delayed the voters: network, load, or stopped daemons.";
        EndedHigherTerm = "ended-higher-term":
            "A voter has a higher term, so there may be a majority elsewhere.",
            "Nothing, unless it repeats: then check that voter's links.";
        EndedTransfer = "ended-transfer":
            "An operator requested a transfer.",
            NOTHING;
        EndedFailback = "ended-failback":
            "The preferred node is back, and its failback delay has passed.",
            NOTHING;
        EndedStepDown = "ended-step-down":
            "An operator asked the master to step down.",
            NOTHING;
        EndedLeaving = "ended-leaving":
            "The master's daemon was asked to stop.",
            NOTHING;
        EndedRunnerLeaving = "ended-runner-leaving":
            "The master's service runner was asked to stop, and another node was ready to take \
             over.",
            "Nothing, if the machine shuts down or is upgraded. Otherwise start the service \
             quorate-services again.";
        EndedStorageFailed = "ended-storage-failed":
            "The master's disk failed or was full, and another node can write.",
            "Free up space, or repair the disk; quorate status on that node shows which.";
        EndedWithdrawn = "ended-withdrawn":
            "Another cluster has replaced this one, or this node's disk was rolled back. The node \
             did not hand over.",
            "Run quorate status on that node: it shows the cause, and what to do.";
        EndedStalledStorage = "ended-stalled-storage":
            "A write to the master's disk was stuck, and another node was ready to take over.",
            "Check that disk and the system log. The node does not run for election again for a \
             minute.";
        EndedUnhealthy = "ended-unhealthy":
            "The health command in node.yaml or a service failed, and an eligible node was ready \
             to take over.",
            "quorate status on that node shows what failed, and its last output.";
        EndedStandby = "ended-standby":
            "cluster.yaml puts the master on standby, and another node was ready to take over.",
            "Nothing, if that was intended; quorate show lists who set `standby` and until when.";
        EndedForHolder = "ended-for-holder":
            "This node won an election, but a former master could not clean up. That node leads \
             again, because no other may start what it still holds.",
            "Check the log of that node, and repair its `backup` hook or `stop`.";
        EndedVotersLeaving = "ended-voters-leaving":
            "So many daemons were stopped that no majority would be left. The master stopped \
             first, so that it could clean up and record that.",
            "Nothing, if that was intended. Otherwise start the daemons of the other voters.";
        EndedSuspended = "ended-suspended":
            "Maintenance stops everything that runs as master, on all nodes.",
            "Nothing, if that was intended; quorate maintenance off ends it.";
        EndedHookFailed = "ended-hook-failed":
            "The master hook failed and `on_fail` is step-down.",
            "See the lines `hook master:` in that node's log, and fix what the hook starts.";
        EndedProgramFailed = "ended-program-failed":
            "The program under quorate run --restart exited within seconds, five times in a row.",
            "Check its own log on that node; quorate online NODE makes the node eligible again at \
             once.";
        EndedGuardLost = "ended-guard-lost":
            "The supervisor of hooks, which stops what runs as master when time is up, was killed.",
            "Check the system log for what killed it; restart the daemon if it does not restart by \
             itself.";
        EndedNeverActivated = "ended-never-activated":
            "The node was elected, but could not confirm its lease or its cluster.yaml in time.",
            "Check round trips and disk latency of the voters; raise dead_after if they cannot be \
             improved.";
        EndedByItself = "ended-by-itself":
            "The program that ran as master ended, and mastership with it.",
            "Check the program's log for the reason.";
        EndedDaemonLost = "ended-daemon-lost":
            "The master's daemon was killed, crashed or lost its machine, or it does not respond.",
            "Check its log and the kernel's. Another node's history shows what followed.";
        EndedSuperseded = "ended-superseded":
            "There is a master with a later term.",
            NOTHING;
    }

    "change", "How a node learns of a change of master" {
        ElectedHere = "elected-here":
            "This node was elected.",
            NOTHING;
        Announced = "announced":
            "This node has received a heartbeat from that master.",
            NOTHING;
        ToldByPeer = "told-by-peer":
            "A peer follows that master; this node receives nothing from it directly.",
            "Check the link between this node and the master.";
        PromiseExpired = "promise-expired":
            "The master stopped responding, and the promise to it expired.",
            "Check that node if it should be up.";
        Released = "released":
            "The master released its mastership.",
            NOTHING;
        NoLongerTold = "no-longer-told":
            "The peer that reported the master stopped responding, or no longer follows one.",
            NOTHING;
    }

    "refusal", "Why a node refuses a vote or a promise" {
        RefusedStaleTerm = "refused-stale-term":
            "The requesting node is in an older term than this node.",
            NOTHING;
        RefusedTermJump = "refused-term-jump":
            "The requesting node's term is implausibly far ahead.",
            "Check its disk: its state is damaged or forged.";
        RefusedAlreadyVoted = "refused-already-voted":
            "This node has already voted for another candidate in that term.",
            NOTHING;
        RefusedPositionBehind = "refused-position-behind":
            "The requesting node's cluster.yaml is older than this node's, and may lack committed \
             edits.",
            "Nothing: it fetches the newer cluster.yaml and tries again.";
        RefusedDataBehind = "refused-data-behind":
            "The candidate's data is older than that voter's, by more than `max_lag` if that is set, \
             or its age is unknown.",
            "Nothing: a node with newer data becomes master. If none can, run quorate transfer \
             NODE --force: changes that exist only in the newer data are lost.";
        RefusedBehindLastMaster = "refused-behind-last-master":
            "The candidate's data is below the floor of the lost master's position, is behind that \
             master by more than `max_lag_on_failover`, or has an unknown position.",
            "Bring the lost master back, or run quorate transfer NODE --force: changes that NODE \
             lacks are lost.";
        RefusedPositionConflict = "refused-position-conflict":
            "The two nodes have different versions of cluster.yaml with the same position.",
            "See alarm-position-conflict.";
        RefusedPromised = "refused-promised":
            "A promise to another master is still in force.",
            WAIT;
        RefusedLeaseOwner = "refused-lease-holder":
            "The node that was asked is master itself.",
            NOTHING;
        RefusedStillStopping = "refused-still-stopping":
            "That node is still cleaning up after being master.",
            WAIT;
        RefusedQuietPeriod = "refused-quiet-period":
            "That node started too recently to know which promises it gave before.",
            WAIT;
        RefusedStorageFailed = "refused-storage-failed":
            "That node's disk failed or is full: it cannot record a vote.",
            "Free up space, or repair the disk; quorate status on that node shows which.";
        RefusedNotAVoter = "refused-not-a-voter":
            "In that node's cluster.yaml the requesting node has no vote, or another storage id.",
            "Compare quorate show on both; was the requesting node's state directory recreated?";
        RefusedSecondMaster = "refused-second-master":
            "Another node is master in the same term.",
            "See alarm-two-masters.";
        RefusedReleased = "refused-released":
            "The requesting node has already released that term.",
            NOTHING;
        NoAnswer = "no-answer":
            "That voter did not answer in time.",
            "Check whether its daemon is running, and the network in between.";
    }

    "handover-refusal", "Why a transfer or step-down does not start" {
        HandoverNotMaster = "handover-not-master":
            "The node that was asked is not the acting master.",
            "Find the master with quorate master, and try again there.";
        HandoverNotElectable = "handover-not-electable":
            "The target is not a member of the cluster, or has a role that cannot be master.",
            "See quorate show for the nodes' names and roles.";
        HandoverAlreadyMaster = "handover-already-master":
            "The target is already the master.",
            NOTHING;
        HandoverNotFresh = "handover-not-fresh":
            "The target did not answer within the last two heartbeats.",
            "Check quorate status: is it up, and does the link work in both directions?";
        HandoverBehind = "handover-behind":
            "The target does not have the committed cluster.yaml yet.",
            WAIT;
        HandoverNotReady = "handover-not-ready":
            "The target cannot vote yet: it has just started, its storage failed, or it is still \
             stopping.",
            "Wait for its quiet period to end; if this persists, check that node's status.";
        HandoverHeldOff = "handover-held-off":
            "The target stepped down and does not run for election for a while, or its daemon is \
             stopping.",
            "quorate online NODE ends the hold-off; or name another node.";
        HandoverStandby = "handover-standby":
            "cluster.yaml puts the target on standby.",
            "End the standby with quorate online NODE, or name another node.";
        HandoverUnhealthy = "handover-unhealthy":
            "The target's health command fails, its hooks did not clean up, or a service that \
             works on the master could not run there.",
            "Check that node's status for the reason, or name another node.";
        HandoverDataBehind = "handover-data-behind":
            "The target's data is older than the master's, or of unknown age.",
            "Wait until it has caught up, or name another node. --force hands over anyway.";
        HandoverFellBehind = "handover-fell-behind":
            "The target's data was older than the master's after the master had stopped, so the \
             handover was called off.",
            "Check the replication, or name another node. --force hands over anyway.";
        HandoverNoFence = "handover-no-fence":
            "A former master has not cleaned up, and is not fenced yet.",
            "Repair its cleanup or the fence hook. Or switch that node off, and run quorate \
             fence-confirm NODE.";
        HandoverNotUndone = "handover-not-undone":
            "The master's `backup` hook or the `stop` of a service failed, and the target has no \
             fence hook, so the handover was called off.",
            "Repair what failed. quorate transfer NODE --force hands over anyway, and may leave \
             the resource on two nodes.";
        HandoverSuccessorLost = "handover-successor-lost":
            "The target could no longer take over when the master had stopped, so the handover was \
             called off.",
            "Check that node, then try again.";
        HandoverSeesNoMajority = "handover-sees-no-majority":
            "The target is connected to too few voters to be master.",
            "Check that node's links, or name another node.";
        HandoverTooFewVoters = "handover-too-few-voters":
            "Too few voters could vote for the target now.",
            "Check quorate status for voters that are silent or cannot vote.";
        HandoverEditPending = "handover-edit-pending":
            "An edit of cluster.yaml is waiting for its majority.",
            WAIT;
        HandoverUnderway = "handover-underway":
            "Another handover is in progress.",
            WAIT;
        HandoverByHandOnly = "handover-by-hand-only":
            "Mastership moves only on request now: maintenance, or `auto_failover: false`.",
            "Fix what fails on the master, or run quorate transfer NODE.";
        HandoverTooSoon = "handover-too-soon":
            "The other nodes have failed too, so the next automatic move of mastership has to wait.",
            "Fix what fails on every master, or run quorate transfer NODE.";
        HandoverSuspended = "handover-suspended":
            "No node acts as master, because maintenance stops everything.",
            "End it with quorate maintenance off.";
    }

    "rejection", "Why an edit of cluster.yaml is rejected" {
        RejectedNotMaster = "rejected-not-master":
            "Only the acting master accepts edits.",
            "Ask the node that quorate master names.";
        RejectedRevisionMoved = "rejected-revision-moved":
            "cluster.yaml has changed since the edit was begun.",
            "Check quorate show, and make the edit again in the current version.";
        RejectedEditPending = "rejected-edit-pending":
            "Another edit is waiting for its majority.",
            WAIT;
        RejectedOtherCluster = "rejected-other-cluster":
            "The cluster's name, id and generation cannot be edited, and `term` can only rise.",
            "Leave the first three unchanged, and keep `term` or raise it.";
        RejectedRevoked = "rejected-revoked":
            "The text has an operator, invitation, node or key that was revoked.",
            "Remove that from the text, or admit it again with quorate apply --readmit FILE.";
        RejectedLeaseTooShort = "rejected-lease-too-short":
            "The current lease is too short for the new timing.",
            "Raise dead_after first; change stop and heartbeat in a second edit.";
        RejectedTooFarApart = "rejected-too-far-apart":
            "The voters' round trips are too long for the new timing: no node could be master.",
            "Use a longer dead_after and heartbeat.";
        RejectedStorageFailed = "rejected-storage-failed":
            "The master's disk failed or is full.",
            "Free up space or repair the disk, or try again once another node is master.";
        RejectedTwoAtOnce = "rejected-two-at-once":
            "The edit would add or remove more than one voter.",
            "Make a separate edit for each.";
        RejectedMasterMustLead = "rejected-master-must-lead":
            "The master would no longer be a voter that can be master.",
            "Run quorate transfer first, then edit.";
        RejectedOtherKey = "rejected-other-key":
            "The edit would replace the key of a voter at once, or remove its `next_key` while it \
             switches to that key: other nodes would lock it out.",
            "Leave both unchanged, and run quorate key rotate on that node. If its key is lost, \
             make it an observer first, then change the key, then make it a voter again.";
        RejectedNotAnObserver = "rejected-not-an-observer":
            "A new voter must already be an observer with the same disk and key.",
            "Add it as an observer first.";
        RejectedNotCaughtUp = "rejected-not-caught-up":
            "A new voter has not been connected and up to date for long enough, or it and some \
             voter cannot reach each other.",
            "Wait a little. If quorate status names a closed port, open it.";
        RejectedEarlierLease = "rejected-earlier-lease":
            "A program may still rely on an earlier, longer lease, which the present voters have \
             not promised. That can happen after the timing was shortened.",
            "Wait, for at most the former dead_after. Commands and joining nodes wait by themselves.";
        RejectedDocumentMissing = "rejected-document-missing":
            "A voter does not have the revision of cluster.yaml that lists the new voter, or \
             another voter's next key.",
            "Check quorate status for that voter; try again when it is connected.";
        RejectedNoMajority = "rejected-no-majority":
            "Too few of the new voters could vote now.",
            "Check quorate status for voters that are silent or cannot vote.";
    }

    "finding", "Findings of quorate status and quorate doctor" {
        DaemonDown = "daemon-down":
            "The daemon does not answer on this node's socket.",
            "Start it. The other findings show what would keep it from starting.";
        DaemonOdd = "daemon-odd":
            "The control socket gives an unexpected answer, or denies access.",
            "Run the command as root or as the daemon's user, and check the daemon's log.";
        CannotStart = "cannot-start":
            "A daemon started now would exit immediately.",
            READ;
        NodeSilent = "node-silent":
            "No other node receives anything from that node: it is down or isolated.",
            "Check the machine first, then its daemon, then the network.";
        LinkDead = "link-dead":
            "One node receives nothing from another: the link works in one direction only.",
            "The silent node cannot connect to the other one: check the other node's firewall, \
             address and key.";
        OtherAddress = "other-address":
            "A member has, or reports, an address that differs from the one in cluster.yaml.",
            "Correct the entry: quorate node set NODE address=HOST:PORT.";
        NoCarrier = "no-carrier":
            "The interface through which a node reaches the others is down, or has no carrier.",
            "Check its cable and its switch, or set the interface up.";
        CannotVote = "cannot-vote":
            "A voter is connected, but could not vote: it has just started, is stopping, or cannot \
             write its state.",
            "Stop no other node meanwhile. If it lasts, run quorate doctor on that node.";
        NotReported = "not-reported":
            "A voter has not reported its findings about itself, so its disk and its hooks are \
             unknown here.",
            "Run quorate doctor on that node.";
        SharedMachine = "shared-machine":
            "Several voters run on one machine, and are lost together.",
            "Move one of them to another machine: see two-machines.md.";
        HttpPortTaken = "http-port-taken":
            "The default HTTP address was in use when the node started. Answers from that address \
             are not this node's.",
            "Write another address, or off, as `http` in node.yaml, and restart the daemon.";
        VoteRelayed = "vote-relayed":
            "One voter reaches another only through the machine of a third, and loses both \
             when that machine fails.",
            "Give it a route of its own, or put a witness into its network: see two-machines.md.";
        NodeJoining = "node-joining":
            "A new node is still an observer, or a node of --peers has not joined yet.",
            "Nothing, unless the finding names a node, an approval or a connection that stays \
             missing.";
        MasterStopping = "master-stopping":
            "The master is stopping what it runs, before mastership moves.",
            "Nothing; quorate status shows what it waits for.";
        FailbackPending = "failback-pending":
            "The master is going to hand over to the preferred node.",
            "Nothing; quorate standby NODE prevents it.";
        NotSetUp = "not-set-up":
            "The `master` hook has not succeeded in the present term.",
            "Wait for it to end, or read the log of the master.";
        HookBroken = "hook-broken":
            "A hook failed when it last ran on a node, or its program would not be run.",
            "Repair it, then reload the daemon on that node.";
        CleanupFailed = "cleanup-failed":
            "The `backup` hook or the `stop` of a service has failed on a node.",
            "Correct it; it is retried. Or clean up by hand, and run quorate fence-confirm NODE on \
             the master.";
        RunnerDown = "runner-down":
            "A node has services, but its service runner does not run, or cannot take over.",
            "Start the service quorate-services, or read its log. With an init file of your own, \
             read the daemon's log.";
        StartFailed = "start-failed":
            "A service failed when a node last ran it, and has not worked there since. That is \
             only a notice if the service then failed on the master too, and works again.",
            "Repair what quorate service test NAME shows there, then transfer mastership to it.";
        StartWouldFail = "start-would-fail":
            "A node lacks a unit, program, file or user that the start of a service needs.",
            "Repair that on the node. The finding ends within seconds, without a reload.";
        NotReloaded = "not-reloaded":
            "A service file differs from what is in effect, or node.yaml has a mistake. The next \
             start on that node would use the file as it is.",
            "Correct the file if it has a mistake, then reload the daemon on that node.";
        AddressTaken = "address-taken":
            "Another machine than the master answers for the address of a service.",
            "Find the machine by the MAC address in the finding, and remove the address from it.";
        AddressUnanswered = "address-unanswered":
            "A follower gets no answer for the address of a running service, so either it or the \
             master is not in the network of the clients.",
            "Check the cables, switch ports and VLANs of both. The service's key `announce` \
             turns this test off, with the value `off`.";
        AddressMissing = "address-missing":
            "The master runs main without an address that a follower has had on its command line \
             for at least five minutes.",
            "Give every quorate serve the same `address`, and restart the changed daemons.";
        AlertsSilenced = "alerts-silenced":
            "A silence or a maintenance window holds back the alerts about the cluster, a node or \
             a service.",
            "quorate silence --all --end ends all silences; a window ends by itself.";
        TargetsDown = "targets-down":
            "Checks are down, or other incidents are open.",
            "See quorate incidents.";
        TargetsImpaired = "targets-impaired":
            "Checks are down for some of the nodes that have a vote, or have a warning.",
            "See quorate check list.";
        ContactUnreachable = "contact-unreachable":
            "A voter cannot connect to the server of any default contact.",
            "Check that server and the route to it; quorate contact test CONTACT tries a message.";
        NoQuorum = "no-quorum":
            "This node receives messages from too few voters for a quorum.",
            "Restore the nodes and links that other findings name.";
        NotFenced = "not-fenced":
            "The `fence` hook has not succeeded for a former master that may still be running \
             its services.",
            "Repair the hook, or bring the node back. If it is certainly switched off, run quorate \
             fence-confirm NODE on the master.";
        NotUndone = "not-undone":
            "A former master is not known to have cleaned up, and may still hold a resource.",
            "Start the daemon there, and repair a `backup` hook or `stop` that fails. If the node \
             holds nothing, run quorate fence-confirm NODE on the master.";
        KillRefused = "kill-refused":
            "A former master may not kill its program, which runs as another user, as under sudo. \
             A second copy may be running beside the master's.",
            "Kill the named processes as root, or reboot that node. Then start the program \
             without sudo, under root or under its own user.";
        Suspended = "suspended":
            "Maintenance stops everything that runs as master, on all nodes.",
            "Nothing, if that was intended; quorate maintenance off ends it.";
        NoMaster = "no-master":
            "This node knows of no master.",
            "Check quorate status on several nodes. If the machines have new addresses, give one \
             node the address of another: quorate node set NODE address=HOST:PORT.";
        OneFailure = "one-failure":
            "One more failure would leave the cluster without a master.",
            "Restore what is missing. Three fully connected voters tolerate any single failure.";
        FailoverRisk = "failover-risk":
            "Every possible successor of the master is not eligible, or is not known to reach the \
             floor of its position, or to be within `max_lag` and `max_lag_on_failover`.",
            "Repair the replication or the service on the other nodes. The floor and \
             `max_lag_on_failover` prevent a failover that would lose too much.";
        ClockOff = "clock-off":
            "Two clocks run at rates that differ by more than half of `drift`.",
            "Check the time daemon and the hypervisor of that machine.";
        FarApart = "far-apart":
            "A round trip takes a large part of the time that the configured timing allows.",
            "Use a longer dead_after: quorate config timing shows what each value tolerates.";
        DiskSlow = "disk-slow":
            "Writing the state takes long for the configured timing, and delays elections and \
             edits.",
            "Use a faster disk for the state directory, or a longer dead_after.";
        DiskBad = "disk-bad":
            "The disk failed, or a write is stuck.",
            "Repair it, then restart the daemon.";
        SpaceLow = "space-low":
            "The file system of the state directory is low on space.",
            "Free up space.";
        FileWrong = "file-wrong":
            "A file or directory of this node is missing, has the wrong type, or is accessible to \
             others.",
            READ;
        ConfigWrong = "config-wrong":
            "node.yaml is invalid, or names a program that would not be run.",
            READ;
        NeedsRestart = "needs-restart":
            "node.yaml was changed, and some of it takes effect only when the daemon is started \
             again.",
            "Restart the daemon at a convenient time; a master hands over first.";
        ReleasesDiffer = "releases-differ":
            "Not all members run the same release, or a process here still runs a replaced one.",
            "Finish the upgrade: see upgrade.md.";
        NewerWords = "newer-words":
            "cluster.yaml or a peer's message uses something that only a later release supports.",
            "Upgrade this node: it does not become master with such a cluster.yaml.";
        IdentityDoubted = "identity-doubted":
            "A disk was rolled back, two processes use the same key, or the cluster was recovered \
             elsewhere.",
            "The finding names the node. disaster.md covers every case.";
        Recovered = "recovered":
            "The cluster was recovered without its majority by quorate recover, and no operator \
             has confirmed since that all nodes are accounted for.",
            "Make sure that every old node has rejoined or is gone, then remove `forced` from \
             cluster.yaml.";
        HeldBack = "held-back":
            "A node is not eligible to be master, or it has stepped down for a \
             while.",
            "Nothing, if that was intended; otherwise see the reason.";
        AlarmsLately = "alarms-lately":
            "There were alarms within the last hour.",
            "Look each one up with quorate explain.";
        LimitsLow = "limits-low":
            "The daemon may open too few files, or lock too little memory.",
            "Raise LimitNOFILE or LimitMEMLOCK, or `ulimit -n` and `ulimit -l`, for its service.";
        ProgramNotRunning = "program-not-running":
            "A node that may be master has fewer programs under quorate run --restart than usual, \
             or the master has no quorate run while another node has one.",
            "Start the program's service on every node. If it was removed on purpose, run quorate \
             forget-programs on the master.";
        LongMaintenance = "long-maintenance":
            "A maintenance without an end has lasted for more than a day. It hides outages, and \
             prevents a failover.",
            "Run quorate maintenance off, or give it an end with --for.";
        WatchdogLate = "watchdog-late":
            "The timeout of the hardware watchdog is too long for the lease, so another node may act \
             as master before the reset.",
            "Shorten the timeout, or raise dead_after: see timing.md.";
        ProgramDown = "program-down":
            "A program of quorate run --restart kept failing, and has not worked since.",
            "Read the log of its quorate run on the node that the message names.";
        ServiceDown = "service-down":
            "A service runs nowhere, has failed on the master, or is still starting or stopping.",
            "Run quorate service test NAME on the master, and read the log of its service runner.";
        ServiceKeepsExiting = "service-keeps-exiting":
            "A program of a service has exited five times in a row, each time within a minute.",
            "Read its log. If it exits with 0 on purpose, set recycles: true in its step.";
        ServiceHeld = "service-held":
            "quorate service stop has stopped a service in the whole cluster.",
            "Run quorate service start NAME when it should run again.";
        ServiceNotReady = "service-not-ready":
            "A node lacks a service, has an outdated definition or the file of a removed \
             service, or could not run or probe a service.",
            "The finding names the node, and what to do there.";
        ServiceMayOverlap = "service-may-overlap":
            "In the case that the message names, a service can be on two machines.",
            "Use the default timing and addresses with a lifetime; for steps with a stop command, \
             configure a fence hook or a hardware watchdog.";
        NoControlGroup = "no-control-group":
            "A program of quorate run has no control group on this master. If both processes of \
             its run are killed at the same time, the daemon has to find what the program started, \
             and may miss a process.",
            "Start it as root, or in a systemd unit with Delegate=yes; --contain=require refuses \
             to start without one. See stopping.md.";
        SettingIgnored = "setting-ignored":
            "cluster.yaml has a `priority` or a `failback` that has no effect with its `policy`.",
            "Remove the setting, or choose the policy that uses it: quorate edit.";
        HealthAsksMaster = "health-asks-master":
            "A `health` probe may ask an address of its own service. All nodes then test the \
             master and fail together, so the address does not move.",
            "Let the probe ask 127.0.0.1, or move it to `check`. Give a `dns` probe a `server`.";
        StateVolatile = "state-volatile":
            "The state directory is in memory, or may be. A node that has lost its state, or has \
             an earlier copy, cannot vote. A power failure of all nodes would end the cluster.",
            "Stop quorate, and move the directory to a disk or a volume.";
        ResolverLimits = "resolver-limits":
            "A member's name does not resolve here, although other programs of this machine may \
             know it: the static binary reads /etc/hosts and asks the servers in /etc/resolv.conf. \
             It supports neither mDNS nor other services of nsswitch.conf. It appends search \
             domains only to names without a dot.",
            "Write the full name or an IP address in cluster.yaml, or add the name to /etc/hosts.";
        NoAlerts = "no-alerts":
            "There are checks, but no master: no check is evaluated, and no alert is sent.",
            "Restore a quorum. With `heartbeat` in cluster.yaml, an outside service reports this.";
        NoContact = "no-contact":
            "A check has no contact, or only paused ones: its incidents send no alerts.",
            "Set `notify` in cluster.yaml, or use quorate contact add with --default.";
        NodesUnwatched = "nodes-unwatched":
            "There are contacts, but none would be notified if a voter went down.",
            "If the default contact is paused, run quorate contact set CONTACT paused=false. \
             Otherwise set `notify`, or set `watch: {nodes: off}`.";
        NoVerdict = "no-verdict":
            "No node can evaluate a check, so an outage of its target would go unnoticed.",
            "quorate check list shows the reason.";
        ContactBroken = "contact-broken":
            "The latest attempt to deliver a message to a contact failed.",
            "Fix the cause, then run quorate contact test CONTACT on the master.";
        AlertNeedsTarget = "alert-needs-target":
            "Every contact of a check, node or service needs the host that would be down.",
            "Add a contact that is reached in another way, to `notify` or as `otherwise`.";
        DependencyMissing = "dependency-missing":
            "Several checks without `needs` have failed at the address of a service that was down.",
            "Name one check of that address in the others: quorate check set NAME needs=CHECK.";
        ContactUnresolved = "contact-unresolved":
            "This node cannot resolve the name of a contact's server, and uses its last address.",
            "Repair the name server or the name within a week, or add servers to `resolvers`.";
        NoticesLost = "notices-lost":
            "Notices for a contact were dropped: it rejected them, or failed for too long.",
            "See quorate incidents. With `otherwise`, another contact gets such notices.";
        CannotProbe = "cannot-probe":
            "A node cannot run the probe of a check, and has no vote on its target.",
            "Fix the cause on that node, or choose other nodes with `on`.";
        ProbesIsolated = "probes-isolated":
            "All probes of a node fail while the probes of other nodes succeed, so this node's \
             results are ignored.",
            "Check the routes, firewall and name servers of that node. If it watches your sites from \
             outside, check your port forwards.";
        SecretMissing = "secret-missing":
            "This node cannot read a file that a check or a contact names.",
            "Copy the file to this node, readable by the daemon's user. On a volume that others \
             can write, only that user or root may own or write the file and its directories.";
        ZoneMissing = "zone-missing":
            "This node cannot find the time zone of a maintenance window, a schedule or a contact.",
            "Install the package tzdata (tzdata-legacy for a former name) and restart the daemon, \
             or correct the zone's name.";
        WebDown = "web-down":
            "The web interface is enabled, but this node cannot use its port or its certificate.",
            "Correct the files or `web` in node.yaml, or choose another port with quorate web \
             enable --port; quorate web status shows all nodes.";
        WebUrlUnserved = "web-url-unserved":
            "The `url` of the web interface leads to an address at which this node does not listen.",
            "Set `web.listen` in node.yaml to all addresses and restart the daemon, or correct the \
             URL and its port with quorate web enable --url.";
        TimeDiffers = "time-differs":
            "A voter's time of day has differed from that of the others by more than a minute for \
             ten minutes. As master, it would run jobs at the wrong time.",
            "Set its clock, and check that its time daemon reaches a server.";
        TimeZonesDiffer = "time-zones-differ":
            "Nodes that may run jobs have different time zones. After a change of master, a daily \
             job can run twice on one day, or not at all.",
            "Set the same time zone on all of them, and restart cron.";
        CannotMonitor = "cannot-monitor":
            "A voter runs a build without monitoring: it neither probes nor becomes master.",
            "Install the current full build there, unless it is meant to be a small witness.";
    }

    "exit", "Exit codes" {
        ExitDone = "0":
            "Yes, or done.",
            NOTHING;
        ExitNo = "1":
            "No, refused, or stale.",
            "Read the message; do not treat this as success.";
        ExitUsage = "2":
            "The command line is invalid.",
            "quorate COMMAND --help";
        ExitBadData = "65":
            "A file is damaged, of the wrong kind or too large, or an edit would make it invalid.",
            "The message names the file and the problem.";
        ExitNoInput = "66":
            "An input file does not exist.",
            "quorate config origin shows which files are used.";
        ExitUnreachable = "69":
            "The daemon does not answer.",
            "Start it, or name its socket with --socket.";
        ExitCannotCreate = "73":
            "A file, socket or listening address cannot be created, or already exists.",
            "The message names it; existing files are not overwritten.";
        ExitInputOutput = "74":
            "Read or write error.",
            "Check the disk, and the system log.";
        ExitTryAgain = "75":
            "Try again: no master, too many clients, the outcome is unknown, or another process \
             has the directory or lock.",
            "After a handover check quorate status first; it may have succeeded.";
        ExitPermission = "77":
            "Permission denied, or the control socket belongs to an untrusted user.",
            "Run it as root, as the daemon's user, or as a member of the socket's group.";
        ExitConfig = "78":
            "The configuration is invalid.",
            "quorate config check shows what is wrong, and where.";
        ExitNeedsForce = "107":
            "Refused, because it would do harm in the current situation.",
            "--force does it anyway.";
        ExitTimedOut = "124":
            "The wait timed out.",
            "Check quorate status.";
        ExitRunFailed = "125":
            "quorate run itself failed.",
            "The message gives the cause.";
        ExitCannotExecute = "126":
            "CMD of quorate run cannot be executed.",
            "Run chmod +x on it, or name another.";
        ExitNotFound = "127":
            "CMD of quorate run was not found.",
            "Give its full path.";
    }
}
