//! Counts the events and faults that occur in simulated runs.
//!
//! A set of passing runs proves nothing if no interesting event occurred in it. The counts are
//! therefore checked for a whole set of runs, never for a single run.

use core::cmp::Ordering;
use core::time::Duration;
use std::collections::BTreeMap;
use std::fmt;

use crate::effects::{ClientReply, EditOutcome, Event, Rejection, StopReason};
use crate::membership::VOTERS_MAX;
use crate::message::{Message, VoteRefusal, VoterDecision};
use crate::tests::sim::faults::Kind;
use crate::tests::sim::history::{Fact, History};
use crate::types::Position;

/// The events that are counted. Each event in `Count::ALL` must occur in a large set of runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Count {
    ElectionsWon,
    ElectionsFailed,
    /// A node began to act as master.
    Activations,
    /// A node other than the previous master began to act, for whatever reason.
    Failovers,
    HandoversBegun,
    /// A client was told that its handover had succeeded.
    HandoversToTarget,
    Failbacks,
    EditsCommitted,
    EditsRejected,
    /// A client was told that the outcome of its edit is unknown.
    EditsUnknown,
    /// An edit added a voter.
    VotersCame,
    /// An edit removed a voter.
    VotersWent,
    VoterChangesRefused,
    /// A run had frequent edits that also change the voters.
    ClustersThatChurned,
    MachinesJoined,
    /// A node behind a NAT reopened its callback connection, over which a peer outside sends to it.
    CallbacksOpened,
    BackupsRestored,
    DisksLost,
    /// A voter whose disk had been replaced granted a vote.
    VotesFromLaterDisks,
    /// A node with a replacement disk began to act as master.
    MastersOnLaterDisks,
    /// An edit removed a member from the configuration.
    MembersTakenOut,
    LeasesRunOut,
    WinnersThatNeverActed,
    /// A crash destroyed a state that had not reached the disk yet.
    RecordsLostInCrash,
    CrashesWhileActing,
    /// After a crash of the master's daemon, the restarted daemon released the old lease.
    CrashesCleared,
    /// An acting master was paused or suspended.
    NapsWhileActing,
    DisksFailed,
    VotesRefusedByPromise,
    VotesRefusedByQuietPeriod,
    VotesRefusedByPosition,
    VotesRefusedWhileStopping,
    DocumentsFetched,
    /// A hook supervisor stopped the master's programs because their deadline had passed.
    ChildrenEndedByGuard,
    /// A requested handover completed in time on an undisturbed network.
    CalmHandovers,
    /// A failback happened on an undisturbed network.
    CalmFailbacks,
    /// The simulator crashed a master permanently, so that the cluster had to elect another one.
    LosersOfMasterRecovered,
    /// The simulator dropped all messages to the winner of an election, to check that the cluster
    /// gets a master anyway.
    DeafWinnersRecovered,
    /// A cluster ran with a voter that refuses every heartbeat.
    RefusersSuffered,
    /// A follower was cut off and reconnected, which must not move mastership.
    FollowersReturned,
    /// The simulator made a master unhealthy, so that it had to hand mastership over to another
    /// node.
    SickMastersRelieved,
    /// A run included operator commands such as `init --from`, `join` and `recover`, or the copying
    /// of a node.
    ClustersOperated,
    /// A node was initialized from a cluster.yaml while the cluster was already running.
    NodesFoundedLater,
    /// An operator wiped the state of a node.
    StatesRenewed,
    /// A forced recovery created a new generation of the cluster.
    GenerationsRecovered,
    RecoveriesRefused,
    StatesCopied,
    StatesMoved,
    /// The initialization of a node from a cluster.yaml was refused.
    FoundingsRefused,
    /// A node stopped because it and the running cluster were initialized from different
    /// cluster.yaml files.
    SecondFoundingsSilenced,
    /// A node of a recovered cluster stopped permanently in favour of the old cluster, or because a
    /// peer told it that the recovered cluster had ended.
    RecoveriesEnded,
    /// A node of a recovered cluster stopped in favour of another recovered cluster.
    RivalsEnded,
    /// A node of the old cluster stopped voting in favour of a cluster that a forced recovery had
    /// created.
    OldNodesStayedOut,
    /// A node of the old cluster recorded that its whole cluster gives way to a recovered cluster.
    OldNodesYielded,
    /// Two clusters kept a master each, because they could not learn of each other. This is a known
    /// limit of recovery. It is missing from `ALL`, the list of events that must occur in a large
    /// set of runs.
    ClustersThatNeverMet,
    DisksFilled,
    MachinesCopied,
    DisksRolledBack,
    /// An operator confirmed that a copied state may run on its new machine.
    CopiesConfirmed,
    /// A node detected two live processes with the same node name.
    DoublesNoticed,
    /// A node detected that its disk was restored from an earlier snapshot.
    RollbacksNoticed,
    CaretakerHeartbeats,
}

impl Count {
    /// All events that must occur in a large set of runs.
    pub(crate) const ALL: [Self; 61] = [
        Self::ElectionsWon,
        Self::ElectionsFailed,
        Self::Activations,
        Self::Failovers,
        Self::HandoversBegun,
        Self::HandoversToTarget,
        Self::Failbacks,
        Self::EditsCommitted,
        Self::EditsRejected,
        Self::EditsUnknown,
        Self::VotersCame,
        Self::VotersWent,
        Self::VoterChangesRefused,
        Self::ClustersThatChurned,
        Self::MachinesJoined,
        Self::CallbacksOpened,
        Self::BackupsRestored,
        Self::DisksLost,
        Self::VotesFromLaterDisks,
        Self::MastersOnLaterDisks,
        Self::MembersTakenOut,
        Self::LeasesRunOut,
        Self::WinnersThatNeverActed,
        Self::RecordsLostInCrash,
        Self::CrashesWhileActing,
        Self::CrashesCleared,
        Self::NapsWhileActing,
        Self::DisksFailed,
        Self::VotesRefusedByPromise,
        Self::VotesRefusedByQuietPeriod,
        Self::VotesRefusedByPosition,
        Self::VotesRefusedWhileStopping,
        Self::DocumentsFetched,
        Self::ChildrenEndedByGuard,
        Self::CalmHandovers,
        Self::CalmFailbacks,
        Self::LosersOfMasterRecovered,
        Self::DeafWinnersRecovered,
        Self::RefusersSuffered,
        Self::FollowersReturned,
        Self::SickMastersRelieved,
        Self::ClustersOperated,
        Self::NodesFoundedLater,
        Self::StatesRenewed,
        Self::GenerationsRecovered,
        Self::RecoveriesRefused,
        Self::StatesCopied,
        Self::StatesMoved,
        Self::FoundingsRefused,
        Self::SecondFoundingsSilenced,
        Self::RecoveriesEnded,
        Self::RivalsEnded,
        Self::OldNodesStayedOut,
        Self::OldNodesYielded,
        Self::DisksFilled,
        Self::MachinesCopied,
        Self::DisksRolledBack,
        Self::CopiesConfirmed,
        Self::DoublesNoticed,
        Self::RollbacksNoticed,
        Self::CaretakerHeartbeats,
    ];
}

/// The counts of events and injected faults, for one run or summed over many runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Counters {
    counts: BTreeMap<Count, u64>,
    /// The number of injected faults of each kind.
    strikes: BTreeMap<Kind, u64>,
    /// The total simulated time of the runs.
    pub(crate) lived: Duration,
}

impl Counters {
    /// Counts one occurrence of an event.
    pub(crate) fn add(&mut self, count: Count) {
        *self.counts.entry(count).or_insert(0) += 1;
    }

    /// Counts one injected fault of this kind.
    pub(crate) fn strike(&mut self, kind: Kind) {
        *self.strikes.entry(kind).or_insert(0) += 1;
    }

    /// Adds the counts of another run.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (count, number) in &other.counts {
            *self.counts.entry(*count).or_insert(0) += number;
        }
        self.lived += other.lived;
        for (kind, number) in &other.strikes {
            *self.strikes.entry(*kind).or_insert(0) += number;
        }
    }

    /// Returns the names of the required events and the fault kinds that never occurred.
    pub(crate) fn missing(&self) -> Vec<String> {
        let counts = Count::ALL.iter().filter(|count| !self.counts.contains_key(count));
        let kinds = Kind::ALL.iter().filter(|kind| !self.strikes.contains_key(kind));
        counts
            .map(|count| format!("{count:?}"))
            .chain(kinds.map(|kind| format!("{kind:?}")))
            .collect()
    }

    /// Counts the events that `fact` shows. `history` must not contain `fact` yet.
    pub(crate) fn observe(&mut self, history: &History, fact: &Fact<'_>) {
        match fact {
            Fact::Began { node, .. } => {
                self.add(Count::Activations);
                // Replacement disks have numbers from `VOTERS_MAX` upwards.
                if history.disks[*node] >= VOTERS_MAX {
                    self.add(Count::MastersOnLaterDisks);
                }
                if history.activations.last().is_some_and(|last| last.node != *node) {
                    self.add(Count::Failovers);
                }
            }
            Fact::Told { event, .. } => self.count_event(event),
            Fact::Answered { answer, .. } => self.count_client_reply(history, answer),
            Fact::Said { node, message, .. } => {
                let disk = history.disks[*node];
                let voter_disks = history.voters(history.accepted[*node]);
                let is_voter = voter_disks & (1 << disk) != 0;
                if is_voter && disk >= VOTERS_MAX && is_granted_vote(message) {
                    self.add(Count::VotesFromLaterDisks);
                }
                self.count_message(message);
            }
            Fact::Crashed { lost_record: true, .. } => self.add(Count::RecordsLostInCrash),
            Fact::DiskFailed => self.add(Count::DisksFailed),
            _ => {}
        }
    }

    fn count_event(&mut self, event: &Event) {
        match event {
            Event::Won { .. } => self.add(Count::ElectionsWon),
            Event::ElectionFailed { .. } => self.add(Count::ElectionsFailed),
            Event::Demoted { reason: StopReason::LeaseRanOut, .. } => self.add(Count::LeasesRunOut),
            Event::Demoted { reason: StopReason::NeverActivated, .. } => {
                self.add(Count::WinnersThatNeverActed);
            }
            Event::HandoverBegun { reason, .. } => {
                self.add(Count::HandoversBegun);
                if *reason == StopReason::Failback {
                    self.add(Count::Failbacks);
                }
            }
            _ => {}
        }
    }

    fn count_client_reply(&mut self, history: &History, answer: &ClientReply) {
        match answer {
            ClientReply::HandedOver { .. } => self.add(Count::HandoversToTarget),
            ClientReply::Edited(EditOutcome::Committed { position, .. }) => {
                self.add(Count::EditsCommitted);
                self.count_membership_changes(history, *position);
            }
            ClientReply::Edited(EditOutcome::Rejected(Rejection::Members(_))) => {
                self.add(Count::VoterChangesRefused);
            }
            ClientReply::Edited(EditOutcome::Rejected(_)) => self.add(Count::EditsRejected),
            ClientReply::Edited(EditOutcome::Unknown) => self.add(Count::EditsUnknown),
            ClientReply::SteppedDown
            | ClientReply::HandoverRefused(_)
            | ClientReply::HandoverUnknown => {}
        }
    }

    /// Counts the changes of members and voters that were made by the committed edit at `position`.
    fn count_membership_changes(&mut self, history: &History, position: Position) {
        let parent = history.documents.get(&position).and_then(|document| document.parent);

        // The history stores the members and the voters as bit masks.
        let members_at =
            |at: Position| history.documents.get(&at).map_or(0, |document| document.members);
        let removed_members = parent.map_or(0, members_at) & !members_at(position);
        if removed_members != 0 {
            self.add(Count::MembersTakenOut);
        }

        let voters_before = parent.map_or(0, |parent| history.voters(parent)).count_ones();
        let voters_after = history.voters(position).count_ones();
        match voters_after.cmp(&voters_before) {
            Ordering::Greater => self.add(Count::VotersCame),
            Ordering::Less => self.add(Count::VotersWent),
            Ordering::Equal => {}
        }
    }

    fn count_message(&mut self, message: &Message) {
        match message {
            Message::Offer(_) => self.add(Count::DocumentsFetched),
            Message::Heartbeat(beat) if beat.caretaker_for.is_some() => {
                self.add(Count::CaretakerHeartbeats);
            }
            Message::PreVoteReply(reply) | Message::VoteReply(reply) => match reply.verdict {
                VoterDecision::Refused(VoteRefusal::Promised { .. }) => {
                    self.add(Count::VotesRefusedByPromise);
                }
                VoterDecision::Refused(VoteRefusal::QuietPeriod { .. }) => {
                    self.add(Count::VotesRefusedByQuietPeriod);
                }
                VoterDecision::Refused(VoteRefusal::PositionBehind { .. }) => {
                    self.add(Count::VotesRefusedByPosition);
                }
                VoterDecision::Refused(VoteRefusal::StillStopping) => {
                    self.add(Count::VotesRefusedWhileStopping);
                }
                _ => {}
            },
            _ => {}
        }
    }
}

fn is_granted_vote(message: &Message) -> bool {
    matches!(message, Message::VoteReply(reply) if reply.verdict == VoterDecision::Granted)
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (count, number) in &self.counts {
            writeln!(f, "{number:>10}  {count:?}")?;
        }
        for (kind, number) in &self.strikes {
            writeln!(f, "{number:>10}  fault: {kind:?}")?;
        }
        Ok(())
    }
}
