//! The facts that occur in a simulated run, and the history that is accumulated from them.
//!
//! The `oracles` module checks each new fact against this history. A "document" is a version of the
//! cluster configuration, identified by its position. Votes and promises are tracked by disk rather
//! than by node, because a node that gets a new disk has forgotten them.
//!
//! Sets of disks and sets of nodes are bit masks, in which bit `i` stands for disk `i` or node `i`.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::durable::{Document, Durable};
use crate::effects::{ActivityOrder, ClientReply, EditOutcome, Event};
use crate::membership::{Member, VOTERS_MAX};
use crate::message::{Message, VoterDecision};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::receipts::{Receipt, Receipts};
use crate::types::{Hash, Position, RequestId, StorageId, Term};

/// The index of a node.
type NodeIndex = usize;
/// The number of a disk. Node `i` starts with disk `i`, and the disks that later replace it have
/// higher numbers.
type DiskNumber = usize;

/// An event in a simulated run, as the simulator observes it. Nodes are identified by index.
#[derive(Debug)]
pub(crate) enum Fact<'a> {
    /// Simulated time advanced. Nothing else has changed yet.
    TimePassed,
    /// A node accepted or created a configuration, which may not be on its disk yet.
    Accepted { node: usize, before: Position, document: &'a Document },
    /// A node's durable state was written to its disk.
    Wrote { node: usize, before: &'a Durable, after: &'a Durable },
    /// A node sent a message.
    Said { node: usize, to: usize, message: &'a Message },
    /// A running node received a message. At that time, the node was in `term`, and its accepted
    /// configuration was at the position `has`.
    Heard { node: usize, from: usize, has: Position, term: Term, message: &'a Message },
    /// A daemon sent an order to its hook supervisor.
    Ordered { node: usize, order: ActivityOrder },
    /// The programs of a master started in `term`. Its accepted configuration was at the position
    /// `accepted`.
    Began { node: usize, term: Term, accepted: Position },
    /// The last program that was started in `term` has exited.
    Died { term: Term },
    /// A node emitted an event.
    Told { node: usize, event: &'a Event },
    /// A client requested an edit that results in the configuration with this hash.
    Asked { request: RequestId, hash: Hash },
    /// A node replied to a client's request.
    Answered { request: RequestId, answer: &'a ClientReply },
    /// A daemon started with the configuration at the position `accepted`.
    Started { node: usize, accepted: Position },
    /// A daemon ended. `lost_record` is true if a pending disk write was lost.
    Crashed { node: usize, lost_record: bool },
    /// A daemon was notified that its disk has failed.
    DiskFailed,
}

/// The start of a period in which a node acts as master.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Activation {
    /// The index of the master.
    pub(crate) node: usize,
    /// The term in which the master acts.
    pub(crate) term: Term,
    /// The time at which the master began to act.
    pub(crate) at: TrueTime,
}

/// The properties of one cluster configuration that the invariant checks need.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Known {
    /// The hash of the configuration's content.
    pub(crate) hash: Hash,
    /// The position of the configuration from which this one was derived. The first one has none.
    pub(crate) parent: Option<Position>,
    /// The voters, as a bit mask in which bit `i` stands for the voter with disk `i`.
    pub(crate) voters: u32,
    /// The bit mask of the nodes that are members.
    pub(crate) members: u16,
    /// The bit mask of the nodes that are eligible to be master.
    pub(crate) leads: u16,
}

/// A voter's promise to a master that it will not vote for another node, with the time until which
/// the master may rely on it.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct VoterPromise {
    /// The earliest time at which the promise can expire, given that the voter's clocks may run
    /// fast within the allowed drift.
    pub(crate) until: TrueTime,
    /// The term of the master that received the promise.
    pub(crate) term: Term,
}

/// The accumulated facts of a run, against which the invariants are checked.
#[derive(Clone, Hash, Default)]
pub(crate) struct History {
    /// Every occasion on which a node began to act as master, in chronological order.
    pub(crate) activations: Vec<Activation>,
    /// For each term whose programs have all exited, the time at which the last one exited.
    pub(crate) endings: BTreeMap<Term, TrueTime>,
    /// The node that won each term.
    pub(crate) winners: BTreeMap<Term, NodeIndex>,
    /// For each (disk, term): the candidate in the first vote that was written to that disk in that
    /// term.
    pub(crate) votes_on_disk: BTreeMap<(DiskNumber, Term), NodeIndex>,
    /// For each (disk, term): the first candidate to which the voter with that disk sent its vote
    /// in that term.
    pub(crate) votes_said: BTreeMap<(DiskNumber, Term), NodeIndex>,
    /// Every cluster configuration that was created in the run.
    pub(crate) documents: BTreeMap<Position, Known>,
    /// For each configuration, the disks that have ever stored it, or a later configuration that
    /// was derived from it. In the mask, bit `i` stands for disk `i`.
    pub(crate) held: BTreeMap<Position, u32>,
    /// The position of the configuration that each node's current or last daemon has accepted.
    pub(crate) accepted: [Position; VOTERS_MAX],
    /// For each node: the voters among which it needs a majority to remain master. Each entry is a
    /// bit mask in which bit `i` stands for the voter with disk `i`.
    electors: [u32; VOTERS_MAX],
    /// For each node: what `electors` was before the last change of voters.
    former_electors: [u32; VOTERS_MAX],
    /// The disk that each node had when it last became master. The node's programs may keep running
    /// after that disk is lost, so the checks of its lease keep using it.
    acts_from: [DiskNumber; VOTERS_MAX],
    /// The number of the disk that each node's current or last daemon uses.
    pub(crate) disks: [DiskNumber; VOTERS_MAX],
    /// The position of the newest configuration that is known to be committed.
    pub(crate) committed: Position,
    /// The promises of the voters. `promises[disk][master]` is the promise that the voter with that
    /// disk gave to that master. Voters are identified by their disks (R52).
    pub(crate) promises: Vec<[Option<VoterPromise>; VOTERS_MAX]>,
    /// For each recent heartbeat: when it arrived, and for how long it asked the voter to support
    /// the master. Indexed by voter and then by master.
    receipts: [[Receipts; VOTERS_MAX]; VOTERS_MAX],
    /// For each (voter, candidate, term): whether every vote request from that candidate carried a
    /// configuration that was older than the voter's.
    pub(crate) asked_with_older: BTreeMap<(NodeIndex, NodeIndex, Term), bool>,
    /// The term that a voter was in when it last received a candidate's vote request, keyed by
    /// (voter, candidate, requested term).
    pub(crate) asked_in: BTreeMap<(NodeIndex, NodeIndex, Term), Term>,
    /// The (node, term) pairs for which a master has sent a release of its lease.
    pub(crate) released: BTreeSet<(NodeIndex, Term)>,
    /// For each (node, former master): the latest term whose lease that master has released, as far
    /// as the node's running daemon knows.
    known_released: BTreeMap<(NodeIndex, NodeIndex), Term>,
    /// The hash of the configuration that each edit request proposed.
    pub(crate) asked_for: BTreeMap<RequestId, Hash>,
    /// The hashes of the configurations whose edits were rejected.
    pub(crate) refused: BTreeSet<Hash>,
    /// The start time of each running daemon.
    pub(crate) up_since: BTreeMap<NodeIndex, TrueTime>,
    /// The maximum clock drift in this run, in parts per million.
    pub(crate) drift_ppm: u64,
}

/// Returns the lease release that `message` carries, if any, as (former master, released term). A
/// release ends the promises that voters gave to that master.
pub(crate) fn release_in(from: usize, message: &Message) -> Option<(usize, Term)> {
    match message {
        Message::Release(release) => Some((from, release.term)),
        Message::TimeoutNow(release) => Some((from, release.term)),
        Message::PreVote(asked) | Message::Vote(asked) => {
            asked.release.as_ref().map(|release| (configs::index(&release.master), release.term))
        }
        Message::Beat(_)
        | Message::Heartbeat(_)
        | Message::HeartbeatAck(_)
        | Message::PreVoteReply(_)
        | Message::VoteReply(_)
        | Message::Append(_)
        | Message::AppendAck(_)
        | Message::Fetch(_)
        | Message::Offer(_)
        | Message::Handover(_)
        | Message::HandoverReply(_)
        | Message::Edit(_)
        | Message::EditReply(_) => None,
    }
}

/// Extracts the properties of `document` that the invariant checks need.
fn summarize(document: &Document, parent: Option<Position>) -> Known {
    let members = &document.config.members;
    let voters = members.voters().fold(0, |bits, member| bits | bit(member.storage));
    let bitmask_of = |is_included: fn(&Member) -> bool| {
        let members = members.all().filter(|member| is_included(member));
        members.fold(0, |bits, member| bits | 1 << configs::index(&member.id))
    };

    let all = bitmask_of(|_| true);
    let leads = bitmask_of(Member::may_lead);
    Known { hash: document.hash, parent, voters, members: all, leads }
}

/// Returns whether the bit mask `disks` contains more than half of the bit mask `voters`.
fn contains_majority(disks: u32, voters: u32) -> bool {
    (disks & voters).count_ones() * 2 > voters.count_ones()
}

/// Returns the bit that stands for this disk in a bit mask of disks.
pub(crate) fn bit(storage: StorageId) -> u32 {
    1 << configs::disk(storage)
}

impl History {
    /// Returns the history of a cluster that has just been founded with `document`.
    pub(crate) fn new(document: &Document) -> Self {
        let position = document.position;
        let known = summarize(document, None);
        let size = document.config.members.all().count();

        Self {
            documents: BTreeMap::from([(position, known)]),
            // Every founding member starts with the first configuration on its disk. The mask
            // therefore has one bit set for each of the `size` disks.
            held: BTreeMap::from([(position, (1 << size) - 1)]),
            accepted: [position; VOTERS_MAX],
            electors: [known.voters; VOTERS_MAX],
            former_electors: [known.voters; VOTERS_MAX],
            disks: core::array::from_fn(|node| node),
            acts_from: core::array::from_fn(|node| node),
            promises: vec![Default::default(); size],
            committed: position,
            drift_ppm: document.config.timing.drift_ppm(),
            ..Self::default()
        }
    }

    /// Returns whether the configuration at `later` is the one at `earlier`, or a descendant of it.
    pub(crate) fn descends(&self, later: Position, earlier: Position) -> bool {
        let mut at = later;
        while at > earlier {
            match self.documents.get(&at).and_then(|known| known.parent) {
                Some(parent) => at = parent,
                None => return false,
            }
        }
        at == earlier
    }

    /// Returns the receipt for the heartbeat (`term`, `sequence`) of `master`, if it reached
    /// `voter`.
    pub(crate) fn receipt(
        &self,
        voter: usize,
        master: usize,
        term: Term,
        sequence: u64,
    ) -> Option<&Receipt> {
        self.receipts[voter][master].get((term, sequence))
    }

    /// Forgets which heartbeats `voter` has received. Call this only after the voter has
    /// acknowledged all of them.
    pub(crate) fn forget_receipts(&mut self, voter: usize) {
        self.receipts[voter] = Default::default();
    }

    /// Returns whether a vote of `voter` for `candidate` has no effect (R52). That is the case if
    /// the voter has a new disk, and the candidate's configuration does not list that disk as a
    /// voter.
    ///
    /// A disk counts as new if the voter got it after it last became master or, if it never was
    /// master, after the simulation began (see `acts_from`).
    pub(crate) fn is_idle_vote(&self, voter: usize, candidate: usize) -> bool {
        let disk = self.disks[voter];
        let counts = self.voters(self.accepted[candidate]) & 1 << disk != 0;
        self.acts_from[voter] != disk && !counts
    }

    /// Returns whether `voter` has learned that `master` has released `term`.
    fn knows_released(&self, voter: usize, master: usize, term: Term) -> bool {
        self.known_released.get(&(voter, master)).is_some_and(|known| *known >= term)
    }

    /// Returns the bit mask of the voters' disks in the configuration at `position`.
    pub(crate) fn voters(&self, position: Position) -> u32 {
        self.documents.get(&position).map_or(0, |document| document.voters)
    }

    /// Returns whether the bit mask `disks` contains a majority of the voters in the configuration
    /// at `position`.
    pub(crate) fn is_majority(&self, disks: u32, position: Position) -> bool {
        contains_majority(disks, self.voters(position))
    }

    /// Returns whether the master `node` has a majority, counting itself and the voters in the mask
    /// `disks`. Voters are identified by their disks, and bit `i` stands for disk `i`. The master
    /// counts with the disk that it had when it became master.
    pub(crate) fn is_majority_for(&self, disks: u32, node: usize) -> bool {
        contains_majority(disks | 1 << self.acts_from[node], self.electors[node])
    }

    /// Like `is_majority_for`, but among the voters before the last change. Such a majority still
    /// shares a voter with every majority of the present voters.
    pub(crate) fn was_majority_for(&self, disks: u32, node: usize) -> bool {
        contains_majority(disks | 1 << self.acts_from[node], self.former_electors[node])
    }

    /// Returns the voters whose promise to support `master` is still valid at `now`. The result is
    /// a bit mask in which bit `i` stands for the voter with disk `i`. The master itself is not
    /// included.
    pub(crate) fn bound_to(&self, master: usize, now: TrueTime) -> u32 {
        let is_bound = |promises: &[Option<VoterPromise>; VOTERS_MAX]| {
            promises[master].is_some_and(|promise| promise.until > now)
        };
        let bits = self.promises.iter().enumerate().filter(|(_, promises)| is_bound(promises));
        bits.fold(0, |bound, (disk, _)| bound | 1 << disk)
    }

    /// Returns the earliest true time at which a voter's promise can expire, if it begins at `from`
    /// and lasts for `span` on the voter's clock. That clock is assumed to run as fast as the
    /// allowed drift permits (R22).
    fn surely_lasts(&self, from: TrueTime, span: Duration) -> TrueTime {
        let million = 1_000_000_u128;
        let shortest = span.as_nanos() * million / (million + u128::from(self.drift_ppm));
        from.after(Duration::from_nanos(u64::try_from(shortest).expect("promises are short")))
    }

    /// Adds `fact` to the history. Call this after the invariants have been checked against `fact`.
    pub(crate) fn absorb(&mut self, now: TrueTime, fact: &Fact<'_>) {
        match *fact {
            Fact::Accepted { node, before, document } => {
                self.documents
                    .entry(document.position)
                    .or_insert_with(|| summarize(document, Some(before)));
                self.record_accepted(node, document.position);
            }
            Fact::Wrote { node, after, .. } => self.record_write(node, after),
            Fact::Said { node, to, message } => self.record_sent(node, to, message),
            Fact::Heard { node, from, has, term, message } => {
                self.record_received(now, node, from, message);
                if let Message::Vote(asked) = message {
                    let key = (node, from, asked.term);
                    let is_older = asked.position < has;
                    // Record whether all requests of this candidacy have carried an older
                    // configuration than the voter's. A single request that did not makes the entry
                    // false for good.
                    *self.asked_with_older.entry(key).or_insert(is_older) &= is_older;
                    self.asked_in.insert(key, term);
                }
            }
            Fact::Began { node, term, .. } => {
                self.activations.push(Activation { node, term, at: now });
                self.acts_from[node] = self.disks[node];
                self.electors[node] = self.voters(self.accepted[node]);
            }
            Fact::Died { term, .. } => {
                self.endings.insert(term, now);
            }
            Fact::Told { node, event: Event::Won { term } | Event::Elected { term, .. } } => {
                self.winners.insert(*term, node);
            }
            Fact::Answered {
                answer: ClientReply::Edited(EditOutcome::Committed { position, .. }),
                ..
            } => {
                self.committed = self.committed.max(*position);
            }
            Fact::Asked { request, hash } => {
                self.asked_for.insert(request, hash);
            }
            Fact::Answered { request, answer: ClientReply::Edited(EditOutcome::Rejected(_)) } => {
                self.refused.extend(self.asked_for.get(&request));
            }
            Fact::Started { node, accepted } => {
                self.record_accepted(node, accepted);
                self.up_since.insert(node, now);
            }
            Fact::Crashed { node, .. } => {
                self.up_since.remove(&node);
                // A daemon forgets the lease releases that it has received, because it keeps them
                // only in memory.
                self.known_released.retain(|(by, _), _| *by != node);
            }
            Fact::TimePassed
            | Fact::Ordered { .. }
            | Fact::Told { .. }
            | Fact::Answered { .. }
            | Fact::DiskFailed => {}
        }
    }

    /// Records that the daemon of `node` has accepted the configuration at `position`.
    fn record_accepted(&mut self, node: usize, position: Position) {
        self.accepted[node] = position;
        // Update `electors`, the voters on which this node's lease as master depends.
        //
        // Skip that if the node has got a new disk since it last became master. Its programs from
        // that time may still be running, under a lease from the old voters.
        let voters = self.voters(position);
        if self.acts_from[node] == self.disks[node] && voters != self.electors[node] {
            self.former_electors[node] = self.electors[node];
            self.electors[node] = voters;
        }
    }

    /// Returns the promises that were given from the current disk of `node`.
    fn promises_of(&mut self, node: usize) -> &mut [Option<VoterPromise>; VOTERS_MAX] {
        let disk = self.disks[node];
        if self.promises.len() <= disk {
            self.promises.resize(disk + 1, Default::default());
        }
        &mut self.promises[disk]
    }

    /// Records that the state `after` has reached the disk of `node`.
    fn record_write(&mut self, node: usize, after: &Durable) {
        let disk = configs::disk(after.identity.storage);
        self.disks[node] = disk;

        if let Some(vote) = &after.vote {
            self.votes_on_disk.entry((disk, after.term)).or_insert(configs::index(vote));
        }
        self.committed = self.committed.max(after.committed.position);

        // Record that this disk has held the accepted configuration, and all those from which it
        // was derived. Stop at the first one that is already recorded, because its ancestors are
        // too.
        let bit = bit(after.identity.storage);
        let mut at = Some(after.accepted.position);
        while let Some(position) = at {
            let disks = self.held.entry(position).or_insert(0);
            if *disks & bit != 0 {
                break;
            }
            *disks |= bit;
            at = self.documents.get(&position).and_then(|known| known.parent);
        }
    }

    /// Records the vote, the promise or the lease release in a message that `node` sends to `to`.
    fn record_sent(&mut self, node: usize, to: usize, message: &Message) {
        if let Message::VoteReply(vote_reply) = message
            && vote_reply.verdict == VoterDecision::Granted
        {
            let disk = configs::disk(vote_reply.storage);
            self.votes_said.entry((disk, vote_reply.candidacy)).or_insert(to);
        }

        // By acknowledging a heartbeat, a voter promises the sender not to elect another node. That
        // promise replaces any promise to another master.
        if let Message::HeartbeatAck(ack) = message
            && ack.verdict == VoterDecision::Granted
            && let Some(receipt) = self.receipt(node, to, ack.term, ack.sequence)
            && !receipt.is_freed
        {
            let until = self.surely_lasts(receipt.came, receipt.promise);
            // If the voter has already promised to support this master, merge the two promises:
            // keep the later expiry time and the higher term.
            let promises = self.promises_of(node);
            let old = promises[to].unwrap_or(VoterPromise { until, term: ack.term });
            let promise =
                VoterPromise { until: old.until.max(until), term: old.term.max(ack.term) };
            *promises = Default::default();
            promises[to] = Some(promise);
        }

        if let Message::Release(release) | Message::TimeoutNow(release) = message {
            self.released.insert((node, release.term));
        }
    }

    /// Records the heartbeat or the lease release in a message that `node` receives from `from`.
    fn record_received(&mut self, now: TrueTime, node: usize, from: usize, message: &Message) {
        if let Message::Heartbeat(beat) = message {
            // A heartbeat shows that its sender has won an election. By then, a majority had
            // stopped supporting the masters of earlier terms, so their leases have ended. Drop
            // this node's promises to those masters (R24).
            for (master, promise) in self.promises_of(node).iter_mut().enumerate() {
                promise.take_if(|promise| master != from && promise.term < beat.term);
            }

            // Record whether the node knows that the master has released its lease:
            // - `is_freed`: the node knows it now.
            // - `is_after_release`: the node already knew it when this heartbeat first arrived.
            //
            // The two can differ if the network delivers the heartbeat twice.
            let is_freed = self.knows_released(node, from, beat.term);
            let receipts = &mut self.receipts[node][from];
            let key = (beat.term, beat.sequence);
            let arrived_before_release =
                receipts.get(key).is_some_and(|first| !first.is_after_release);
            let is_after_release = is_freed && !arrived_before_release;
            let receipt = Receipt { came: now, promise: beat.promise, is_after_release, is_freed };
            receipts.put(key, receipt);
        }

        // When a master releases its lease, this node's promise to it ends. That also applies to a
        // release that a third node forwards, provided that the master really sent it.
        if let Some((master, term)) = release_in(from, message)
            && self.released.contains(&(master, term))
        {
            // Record that the node knows of this release, for the invariant checks. A release that
            // is forwarded inside a vote request does not count: the node may never have taken part
            // in the released term.
            if !matches!(message, Message::Vote(_)) {
                let known = self.known_released.entry((node, master)).or_insert(term);
                *known = (*known).max(term);
            }

            self.promises_of(node)[master].take_if(|promise| promise.term <= term);
            self.receipts[node][master].free(term);
        }
    }
}
