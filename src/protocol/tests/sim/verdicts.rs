//! The checks for the safety invariants of the simulator. `oracles` lists the invariants.
//!
//! Each check receives one fact (an observed event), and a read-only view of the machines and of
//! the earlier events. It returns a description of the violation, or `None` if the invariant holds.
//!
//! A *document* is a version of the replicated cluster.yaml, and its *position* is its term and
//! version. A node *acts* while it runs the programs that only the master may run. A voter that
//! acknowledges a heartbeat *promises* not to vote for another node for some time.

use crate::effects::{ActivityOrder, ClientReply, EditOutcome, Event};
use crate::message::{Message, VoteRefusal, VoterDecision};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs::{self, DISKS_MAX};
use crate::tests::sim::disk::Disk;
use crate::tests::sim::history::{Fact, History, bit};
use crate::tests::sim::machine::Machine;
use crate::types::{Position, Term};

/// The read-only view of the simulation that a check receives.
pub(crate) struct View<'a> {
    /// The simulated time.
    pub(crate) now: TrueTime,
    pub(crate) machines: &'a [Machine],
    /// The events before the fact that is being checked.
    pub(crate) history: &'a History,
}

impl View<'_> {
    /// Whether a majority of the voters have stored the configuration at `position`. The voters are
    /// those that this configuration lists. `extra_disks` has one bit for each disk, and the disks
    /// whose bits are set also count as having stored it.
    fn is_on_a_majority(&self, position: Position, extra_disks: u32) -> bool {
        let disks = self.history.held.get(&position).copied().unwrap_or(0) | extra_disks;
        self.history.is_majority(disks, position)
    }
}

/// Checks that at most one node acts as master at any time.
pub(crate) fn at_most_one_acts(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    if !matches!(fact, Fact::Began { .. } | Fact::TimePassed) {
        return None;
    }

    // This check runs very often, so it only counts the masters. It collects them into a list only
    // to describe a violation.
    let masters =
        || view.machines.iter().filter_map(|machine| Some((&machine.id, machine.acting()?)));
    (masters().count() > 1).then(|| format!("{:?}", masters().collect::<Vec<_>>()))
}

/// Checks that each master begins to act in a higher term than the previous master.
pub(crate) fn terms_of_acting_rise(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Began { term, .. } = fact else { return None };
    let last = view.history.activations.last()?;
    (*term <= last.term).then(|| format!("{term} after {}", last.term))
}

/// Checks that no two nodes win the same term.
pub(crate) fn one_winner_per_term(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Told { node, event: Event::Won { term } | Event::Elected { term, .. } } = fact else {
        return None;
    };

    let first = view.history.winners.get(term)?;
    (first != node)
        .then(|| format!("term {term}: {} and {}", configs::name(*first), configs::name(*node)))
}

/// Checks that a majority of the voters have stored their votes for the winner of an election.
pub(crate) fn winners_have_votes_on_disk(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Told { node, event: Event::Won { term } } = fact else { return None };

    // Bit `disk` of `votes` is set if that disk stores a vote for the winner in this term.
    let mut votes = 0_u32;
    for disk in 0..DISKS_MAX {
        if view.history.votes_on_disk.get(&(disk, *term)) == Some(node) {
            votes |= 1 << disk;
        }
    }

    let is_won = view.history.is_majority(votes, view.history.accepted[*node]);
    (!is_won).then(|| format!("{} votes on disk in term {term}", votes.count_ones()))
}

/// Checks that no voter stores or grants votes for two different candidates in one term. Voters are
/// identified by their disks.
pub(crate) fn one_vote_per_term(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let (disk, term, candidate) = match fact {
        Fact::Wrote { after, .. } => {
            let disk = configs::disk(after.identity.storage);
            (disk, after.term, configs::index(after.vote.as_ref()?))
        }
        Fact::Said { to, message: Message::VoteReply(vote_reply), .. }
            if vote_reply.verdict == VoterDecision::Granted =>
        {
            (configs::disk(vote_reply.storage), vote_reply.candidacy, *to)
        }
        _ => return None,
    };

    // Check whether this voter, identified by its disk, has already voted for another candidate in
    // this term. Both the votes written to disk and the votes sent in messages count.
    for earlier_votes in [&view.history.votes_on_disk, &view.history.votes_said] {
        if let Some(&other) = earlier_votes.get(&(disk, term))
            && other != candidate
        {
            return Some(format!(
                "term {term}: {} and {}",
                configs::name(other),
                configs::name(candidate)
            ));
        }
    }
    None
}

/// Checks that each record on a disk is a valid successor of the previous record.
pub(crate) fn disks_never_go_back(_: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Wrote { before, after, .. } = fact else { return None };
    // A starting daemon rewrites its record unchanged, so an identical record is allowed (R5).
    (before != after && !after.may_follow(before))
        .then(|| format!("{} after {}", brief(after), brief(before)))
}

/// Summarizes a disk record for an error message.
fn brief(record: &crate::durable::Durable) -> String {
    format!(
        "#{} {:?} vote {:?} accepted {} committed {}",
        record.sequence,
        record.term,
        record.vote,
        record.accepted.position,
        record.committed.position
    )
}

/// Checks that all configurations with the same position (term and version) have the same content.
pub(crate) fn one_content_per_position(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let document = match fact {
        Fact::Accepted { document, .. } => document,
        Fact::Wrote { after, .. } => &after.accepted,
        Fact::Said { message: Message::Append(append), .. } => &append.document,
        Fact::Said { message: Message::Offer(offer), .. } => &offer.document,
        _ => return None,
    };

    // The initial configurations (term 0) are exempt. Operators write them by hand, so they may
    // differ between nodes.
    if document.position.term == Term::default() {
        return None;
    }

    let known = view.history.documents.get(&document.position)?;
    (known.hash != document.hash).then(|| format!("two contents at {}", document.position))
}

/// Checks that a new master's configuration is the newest committed one, or is derived from it.
pub(crate) fn masters_know_what_was_committed(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Began { accepted, .. } = fact else { return None };
    let committed = view.history.committed;
    let is_lost = !view.history.descends(*accepted, committed);
    is_lost.then(|| format!("{accepted} does not descend from {committed}"))
}

/// Checks that a new master is eligible to be master according to its own configuration.
pub(crate) fn masters_may_lead(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Began { node, accepted, .. } = fact else { return None };
    let known = view.history.documents.get(accepted)?;
    let may_lead = known.leads & (1 << node) != 0;
    (!may_lead).then(|| format!("{} leads under {accepted}", configs::name(*node)))
}

/// Checks that no node votes for a candidate whose configuration is older than the node's own.
pub(crate) fn votes_go_to_newer_documents(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said { node, to, message: Message::VoteReply(vote_reply) } = fact else {
        return None;
    };

    // A candidate may ask the same voter several times in one term, and may get a newer
    // configuration in between. `is_older` is true if, at each of these requests, the candidate had
    // an older configuration than the voter.
    let key = (*node, *to, vote_reply.candidacy);
    let is_older = view.history.asked_with_older.get(&key).copied().unwrap_or_default();
    let voter = configs::name(*node);
    let candidate = configs::name(*to);
    (is_older && vote_reply.verdict == VoterDecision::Granted)
        .then(|| format!("{voter} votes for {candidate} in {:?}", vote_reply.candidacy))
}

/// Checks that the committed configurations never fork: each one is derived from the earlier ones.
pub(crate) fn commits_are_one_line(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let position = committed_by(fact)?;
    let committed = view.history.committed;
    let earlier = position.min(committed);
    let later = position.max(committed);
    let is_forked = !view.history.descends(later, earlier);
    is_forked.then(|| format!("{later} does not descend from {earlier}"))
}

/// Returns the position (term and version) of the configuration that `fact` reports as committed,
/// if any.
fn committed_by(fact: &Fact<'_>) -> Option<Position> {
    match fact {
        Fact::Answered {
            answer: ClientReply::Edited(EditOutcome::Committed { position, .. }),
            ..
        } => Some(*position),
        Fact::Told { event: Event::DocumentCommitted { position, .. }, .. } => Some(*position),
        Fact::Wrote { after, .. } => Some(after.committed.position),
        _ => None,
    }
}

/// Checks that no node ever accepts an edit that was reported to the client as rejected.
pub(crate) fn refused_edits_stay_out(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let history = view.history;

    // Look for an edit that a node has accepted although its client was told that it was rejected.
    // The acceptance and the reply can occur in either order, so both events trigger the check.
    let accepted_at = match fact {
        Fact::Accepted { document, .. } if history.refused.contains(&document.hash) => {
            document.position
        }
        Fact::Answered { request, answer: ClientReply::Edited(EditOutcome::Rejected(_)) } => {
            let hash = history.asked_for.get(request)?;
            let (position, _) = history.documents.iter().find(|(_, known)| known.hash == *hash)?;
            *position
        }
        _ => return None,
    };
    Some(format!("{accepted_at} was refused"))
}

/// Checks that the reply to a committed edit names the right position (term and version). The
/// configuration at that position must be the one that the client submitted.
pub(crate) fn answers_name_their_edit(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Answered { request, answer: ClientReply::Edited(outcome) } = fact else {
        return None;
    };
    let EditOutcome::Committed { position, .. } = outcome else { return None };

    let committed_hash = view.history.documents.get(position).map(|known| known.hash);
    let submitted_hash = view.history.asked_for.get(request);
    let is_other = committed_hash.as_ref() != submitted_hash;
    is_other.then(|| format!("{position} is another document"))
}

/// Checks that a committed configuration is stored on a majority of the voters' disks.
pub(crate) fn commits_are_on_a_majority(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let position = committed_by(fact)?;
    // The history knows which disks store the configuration, but does not include the current
    // `fact` yet. If `fact` is a write that stores the configuration, count its disk too.
    // `extra_disks` is a bit mask with one bit for each disk.
    let extra_disks = match fact {
        Fact::Wrote { after, .. } if after.accepted.position >= position => {
            bit(after.identity.storage)
        }
        _ => 0,
    };
    (!view.is_on_a_majority(position, extra_disks)).then(|| format!("{position} is not"))
}

/// Checks that a new master starts its programs only once a majority has stored a configuration
/// from the master's own term.
pub(crate) fn acts_under_own_document(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Began { node, term, accepted } = fact else { return None };
    let is_of_own_term = accepted.term == *term;
    let disks = view.history.held.get(accepted).copied().unwrap_or(0).count_ones();
    let is_stored = view.is_on_a_majority(*accepted, 0);
    (!is_of_own_term || !is_stored)
        .then(|| format!("{} in {term:?} with {accepted} on {disks} disks", configs::name(*node)))
}

/// Checks that an acting master always has unexpired promises from a majority, counting itself.
///
/// A supervisor that has missed an order cannot know that the voters have changed. Its children may
/// therefore also rest on a majority of the voters before the last change, but of no earlier ones
/// (R304).
pub(crate) fn acting_is_promised(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    if !matches!(fact, Fact::TimePassed | Fact::Began { .. }) {
        return None;
    }

    let history = view.history;
    for (node, machine) in view.machines.iter().enumerate() {
        let Some(term) = machine.acting() else { continue };

        // `bound` is a bit mask of the voters whose promise to support this master has not expired.
        // Bit `i` stands for the voter with disk number `i`.
        let bound = history.bound_to(node, view.now);
        let has_majority = match fact {
            // The node is becoming master in this very event, which the history has not recorded
            // yet. So supply what the history lacks: add the node's own bit to the set of its
            // supporters (`bound`), and take the node's configuration from the event.
            Fact::Began { node: new_master, accepted, .. } if *new_master == node => {
                history.is_majority(bound | (1 << history.disks[node]), *accepted)
            }
            _ => history.is_majority_for(bound, node),
        };
        let has_missed_order = machine.guard.children().is_some_and(|it| it.has_missed_order);
        let has_former_majority = has_missed_order && history.was_majority_for(bound, node);

        if !has_majority && !has_former_majority {
            let id = &machine.id;
            return Some(format!("{id} acts in {term:?} on the promises of {bound:b}"));
        }
    }
    None
}

/// Returns (voter, candidate) if `fact` is a message that casts a vote. A request for votes counts
/// as the candidate's vote for itself.
fn vote_in(fact: &Fact<'_>) -> Option<(usize, usize)> {
    match fact {
        Fact::Said { node, to, message: Message::VoteReply(vote_reply) } => {
            (vote_reply.verdict == VoterDecision::Granted).then_some((*node, *to))
        }
        Fact::Said { node, message: Message::Vote(_), .. } => Some((*node, *node)),
        _ => None,
    }
}

/// Checks that no node votes for a candidate while it is still bound by a promise to another node.
pub(crate) fn votes_keep_promises(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let (voter, candidate) = vote_in(fact)?;
    // The promises that this voter has given, indexed by the master that received them.
    let promises = view.history.promises.get(view.history.disks[voter])?;

    for (master, promise) in promises.iter().enumerate() {
        let Some(promise) = promise else { continue };

        let is_to_third_node = master != candidate && master != voter;
        if is_to_third_node && promise.until > view.now {
            let voter = configs::name(voter);
            let master = configs::name(master);
            let candidate = configs::name(candidate);
            return Some(format!(
                "{voter} votes for {candidate}, promised to {master} until {}",
                promise.until
            ));
        }
    }
    None
}

/// Checks that a node neither votes nor starts the master's programs while child processes from its
/// earlier term as master are alive.
pub(crate) fn living_children_bind(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    if let Fact::Ordered { node, order: ActivityOrder::Start { term, .. } } = fact {
        let living = view.machines[*node].guard.children()?.term;
        return Some(format!("starts {term:?} while children of {living:?} live"));
    }

    let (voter, candidate) = vote_in(fact)?;
    let living = view.machines[voter].guard.children()?.term;
    // This vote is harmless if it cannot count towards a majority. A configuration identifies each
    // voter by its disk. So after a voter's disk has been replaced, its vote does not count for a
    // candidate whose configuration still lists the old disk.
    if view.history.is_idle_vote(voter, candidate) {
        return None;
    }
    Some(format!("{} votes while children of {living:?} live", configs::name(voter)))
}

/// Checks that a master begins to act with at least two heartbeat intervals left on its lease.
pub(crate) fn begins_with_a_lease(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Ordered { node, order: ActivityOrder::Start { term, until, .. } } = fact else {
        return None;
    };

    let machine = &view.machines[*node];
    let heartbeat = machine.node.as_ref()?.committed().config.timing.heartbeat();
    let needed = machine.clocks.read(view.now).after(heartbeat * 2);
    let is_enough = needed.boot_ns <= until.boot_ns && needed.raw_ns <= until.raw_ns;
    (!is_enough).then(|| format!("{} begins in {term:?}", machine.id))
}

/// Checks that a voter that is not free to vote for any candidate does not change its term when it
/// gets a vote request. For example, a voter is not free while it has promised to support another
/// node.
pub(crate) fn refusals_move_no_term(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said { node, to, message: Message::VoteReply(vote_reply) } = fact else {
        return None;
    };
    let VoterDecision::Refused(refusal) = &vote_reply.verdict else { return None };

    let is_not_free = matches!(
        refusal,
        VoteRefusal::Promised { .. }
            | VoteRefusal::QuietPeriod { .. }
            | VoteRefusal::LeaseOwner { .. }
            | VoteRefusal::StillStopping
            | VoteRefusal::StorageFailed
    );

    let term_before = view.history.asked_in.get(&(*node, *to, vote_reply.candidacy))?;
    let has_moved = is_not_free && vote_reply.term != *term_before;
    has_moved.then(|| format!("{} went to {:?}: {refusal}", configs::name(*node), vote_reply.term))
}

/// Checks that after a handover, the successor runs for the very next term. When the old master
/// gives up its lease for term N, it sends a release, which the successor includes in its vote
/// request. That request must be for term N + 1.
pub(crate) fn handovers_lead_to_the_next(_: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said { node, message: Message::Vote(asked), .. } = fact else { return None };
    let released = asked.release.as_ref()?.term;
    let is_next = released.next() == Some(asked.term);
    let name = configs::name(*node);
    (!is_next).then(|| format!("{name} stands in {:?} on the end of {released:?}", asked.term))
}

/// Checks that a node sends a vote, a heartbeat or an acknowledgement only after the state that the
/// message relies on is on its disk.
pub(crate) fn said_after_written(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said { node, to, message } = fact else { return None };
    let disk = &view.machines[*node].disk;

    let is_written = match message {
        Message::Vote(asked) => has_vote(disk, asked.term, *node),
        Message::VoteReply(vote_reply) if vote_reply.verdict == VoterDecision::Granted => {
            has_vote(disk, vote_reply.candidacy, *to)
        }
        // The disk must hold the acknowledged document, or a newer one.
        Message::AppendAck(ack) => {
            let accepted = &disk.record().accepted;
            accepted.position > ack.position
                || (accepted.position == ack.position && accepted.hash == ack.hash)
        }
        // A voter may acknowledge a heartbeat only when its disk holds both of these:
        // - A vote in the heartbeat's term, or any later term.
        // - A `promise_high_water` that covers the heartbeat's promise, which is the time for which
        //   the voter must elect no other master. This lets the voter keep the promise after a
        //   restart.
        Message::HeartbeatAck(ack) if ack.verdict == VoterDecision::Granted => {
            let record = disk.record();
            let receipt = view.history.receipt(*node, *to, ack.term, ack.sequence);
            let promise = receipt.map_or(core::time::Duration::ZERO, |receipt| receipt.promise);
            let has_term =
                record.term > ack.term || (record.term == ack.term && record.vote.is_some());
            has_term && record.promise_high_water >= promise
        }
        Message::Heartbeat(beat) => has_vote(disk, beat.term, *node),
        _ => true,
    };
    (!is_written).then(|| format!("on disk is {}", brief(disk.record())))
}

/// Whether `disk` holds a vote for `candidate` in `term`. A higher term on disk also counts,
/// because the node can then never vote in `term` again.
fn has_vote(disk: &Disk, term: Term, candidate: usize) -> bool {
    let record = disk.record();
    let is_for = record.vote.as_ref().is_some_and(|vote| configs::index(vote) == candidate);
    record.term > term || (record.term == term && is_for)
}

/// Checks that a master releases its lease only after all of its child processes have exited.
pub(crate) fn released_when_dead(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said {
        node, message: Message::Release(release) | Message::TimeoutNow(release), ..
    } = fact
    else {
        return None;
    };

    let living = view.machines[*node].guard.children()?.term;
    Some(format!("{:?} released while children of {living:?} live", release.term))
}

/// Checks that a lease release does not falsely claim that the cleanup is complete. The claim is
/// false if the releasing master still holds the resource that its hooks set up.
pub(crate) fn releases_name_masters(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said {
        node, message: Message::Release(release) | Message::TimeoutNow(release), ..
    } = fact
    else {
        return None;
    };

    let held = view.machines[*node].guard.holds()?;
    // `is_undone` in a release message claims that the sender has cleaned up. That claim is false
    // here, because the sender still holds the resource.
    release
        .is_undone
        .then(|| format!("{} still holds the resource of {held:?}", configs::name(*node)))
}

/// Checks that a master never sends heartbeats or starts programs in a term again after releasing
/// the lease of that term.
pub(crate) fn released_for_ever(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let (node, term) = match fact {
        Fact::Said { node, message: Message::Heartbeat(beat), .. } => (*node, beat.term),
        Fact::Began { node, term, .. } => (*node, *term),
        // A master may release its lease while one of its heartbeats is still in flight. A voter
        // that has already seen the release must refuse that late heartbeat (R38). By accepting it,
        // the voter would promise once more to support a node that is not master.
        Fact::Said { node, to, message: Message::HeartbeatAck(ack) }
            if ack.verdict == VoterDecision::Granted =>
        {
            let receipt = view.history.receipt(*node, *to, ack.term, ack.sequence)?;
            let detail = format!("{} got a promise in {:?}", configs::name(*to), ack.term);
            return receipt.is_after_release.then_some(detail);
        }
        _ => return None,
    };

    let is_released = view.history.released.contains(&(node, term));
    is_released.then(|| format!("{} used {term:?} after its release", configs::name(node)))
}

/// Checks that a node that knows of its disk failure neither requests nor grants votes, and
/// acknowledges no heartbeat or configuration.
pub(crate) fn failed_disks_are_silent(view: &View<'_>, fact: &Fact<'_>) -> Option<String> {
    let Fact::Said { node, message, .. } = fact else { return None };
    if !view.machines[*node].knows_disk_failed {
        return None;
    }

    let is_forbidden = match message {
        Message::VoteReply(vote_reply) | Message::PreVoteReply(vote_reply) => {
            vote_reply.verdict == VoterDecision::Granted
        }
        Message::HeartbeatAck(ack) => ack.verdict == VoterDecision::Granted,
        Message::PreVote(_) | Message::Vote(_) | Message::AppendAck(_) => true,
        _ => false,
    };
    is_forbidden.then(|| format!("{} said {message:?}", configs::name(*node)))
}
