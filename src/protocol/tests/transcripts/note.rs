//! The events that a transcript records, and the text with which each event appears in the log.

use crate::durable::Durable;
use crate::effects::{ActivityOrder, ClientReply, EditOutcome, Event};
use crate::message::{Message, Release, VoteReply, VoteRequest, VoterDecision};
use crate::tests::sim::history::Fact;
use crate::types::{NodeId, Term};

/// An owned copy of a `Fact` (a simulated event), kept until the log is written. Nodes are
/// identified by index.
pub(super) enum Note {
    /// A record reached the disk.
    Wrote { node: usize, before: Box<Durable>, after: Box<Durable> },
    /// A daemon started.
    Started { node: usize },
    /// The last program that ran under the lease of `term` has exited.
    Died { term: Term },
    /// A node reported an event.
    Told { node: usize, event: Event },
    /// A daemon sent an order to its hook supervisor.
    Ordered { node: usize, order: ActivityOrder },
    /// A node began to act as master.
    Began { node: usize, term: Term },
    /// A node sent a message.
    Said { from: usize, to: usize, message: Box<Message> },
    /// A node replied to a client request.
    Answered { answer: ClientReply },
}

impl Note {
    /// Returns the note for `fact`, or `None` if transcripts omit this kind of fact.
    pub(super) fn of(fact: &Fact<'_>) -> Option<Self> {
        match *fact {
            Fact::Wrote { node, before, after, .. } => {
                let before = Box::new(before.clone());
                let after = Box::new(after.clone());
                Some(Self::Wrote { node, before, after })
            }
            Fact::Started { node, .. } => Some(Self::Started { node }),
            Fact::Died { term, .. } => Some(Self::Died { term }),
            Fact::Told { node, event, .. } => Some(Self::Told { node, event: event.clone() }),
            Fact::Ordered { node, order, .. } => Some(Self::Ordered { node, order }),
            Fact::Began { node, term, .. } => Some(Self::Began { node, term }),
            Fact::Said { node, to, message, .. } => {
                Some(Self::Said { from: node, to, message: Box::new(message.clone()) })
            }
            Fact::Answered { answer, .. } => Some(Self::Answered { answer: answer.clone() }),
            _ => None,
        }
    }

    /// Returns the sort key for notes with the same timestamp. The key puts causes before effects:
    /// first the changes on a machine, then the node's events, its orders to the hook supervisor,
    /// its messages, and its replies to clients.
    pub(super) fn place(&self) -> u8 {
        match self {
            Self::Wrote { .. } | Self::Started { .. } | Self::Died { .. } => 0,
            Self::Told { .. } => 1,
            Self::Ordered { .. } | Self::Began { .. } => 2,
            Self::Said { .. } => 3,
            Self::Answered { .. } => 4,
        }
    }
}

/// Describes `message` for the log. Returns `None` for periodic messages, such as heartbeats.
pub(super) fn of_message(message: &Message) -> Option<String> {
    Some(match message {
        Message::Beat(_) | Message::Heartbeat(_) | Message::HeartbeatAck(_) => return None,
        Message::PreVote(request) => {
            format!("would you vote for me in {}?", describe_vote_request(request))
        }
        Message::Vote(request) => format!("vote for me in {}", describe_vote_request(request)),
        Message::PreVoteReply(vote_reply) => describe_vote_reply(vote_reply, "I would"),
        Message::VoteReply(vote_reply) => describe_vote_reply(vote_reply, "you have my vote"),
        Message::Append(append) => {
            format!("take document {} of {:?}", append.document.position, append.term)
        }
        Message::AppendAck(ack) => format!("document {} is on my disk", ack.position),
        Message::Fetch(fetch) => format!("give me your document, I have {}", fetch.have),
        Message::Offer(offer) => format!("here is document {}", offer.document.position),
        Message::Release(release) => of_release(release),
        Message::TimeoutNow(release) => format!("stand now: I gave {:?} up", release.term),
        Message::Handover(handover) => match &handover.to {
            Some(to) => format!("somebody asks you to hand over to {to}"),
            None => "somebody asks you to hand over".to_owned(),
        },
        Message::Edit(edit) => format!("somebody edits revision {}", edit.revision),
        Message::EditReply(reply) => match &reply.outcome {
            EditOutcome::Committed { position, .. } => {
                format!("that edit is document {position}, on a majority of disks")
            }
            EditOutcome::Rejected(why) => format!("that edit is not taken: {why}"),
            EditOutcome::Unknown => "I cannot say what became of that edit".to_owned(),
        },
        Message::HandoverReply(reply) => match &reply.begun {
            Ok(to) => format!("handing over to {to}"),
            Err(why) => format!("not handing over: {why}"),
        },
    })
}

/// Returns the reason for a refusal, or `None` if the request was granted.
pub(super) fn of_verdict(verdict: &VoterDecision) -> Option<String> {
    match verdict {
        VoterDecision::Granted => None,
        VoterDecision::Refused(why) => Some(why.to_string()),
    }
}

fn describe_vote_request(request: &VoteRequest) -> String {
    let release = request.release.as_ref();
    let release = release.map(|r| format!(", {} gave {:?} up", r.master, r.term));
    format!("{:?}, with document {}{}", request.term, request.position, release.unwrap_or_default())
}

/// Describes the reply to a vote or pre-vote request. `yes` is the wording for a granted request.
fn describe_vote_reply(vote_reply: &VoteReply, yes: &str) -> String {
    match of_verdict(&vote_reply.verdict) {
        None => format!("yes, {yes} in {:?}", vote_reply.candidacy),
        Some(why) => format!("no, not in {:?}: {why}", vote_reply.candidacy),
    }
}

fn of_release(release: &Release) -> String {
    match &release.successor {
        Some(to) => format!("I gave {:?} up, and ask {to} to stand", release.term),
        None => format!("I gave {:?} up", release.term),
    }
}

/// Describes `event` for the log. Returns `None` if the adjacent log lines already show the same
/// information.
pub(super) fn of_event(event: &Event) -> Option<String> {
    Some(match event {
        Event::Standing { term } => format!("wants to be master in {term:?}"),
        Event::ElectionFailed { term, refusals, silent } => {
            let refused = refusals.iter().map(|(id, why)| format!("{id} refused ({why})"));
            let silent = silent.iter().map(|id| format!("{id} did not answer"));
            let reasons: Vec<String> = refused.chain(silent).collect();
            format!("is not elected in {term:?}: {}", reasons.join(", "))
        }
        Event::Compared { term, .. } => format!("has compared the data for {term:?}"),
        Event::DataLost(loss) => loss.to_string(),
        Event::Won { term } => format!("has won {term:?}"),
        Event::Elected { term, election_timing } => format!(
            "is elected in {term:?}: {} ms to notice, {} ms for votes, {} ms for the lease",
            election_timing.detect.as_millis(),
            election_timing.vote.as_millis(),
            election_timing.commit.as_millis()
        ),
        Event::Demoted { term, reason } => format!("ends {term:?}: {reason}"),
        // The previous log line already reports that the programs have exited.
        Event::StopConfirmed { .. } => return None,
        Event::MasterChanged { to: Some(to), term, reason, .. } => {
            format!("master is {to} in {term:?}: {reason}")
        }
        Event::MasterChanged { to: None, reason, .. } => format!("knows no master: {reason}"),
        Event::QuorumChanged { has_quorum: true, have, .. } => {
            format!("hears a majority: {have} voters with itself")
        }
        Event::QuorumChanged { has_quorum: false, need, .. } => {
            format!("hears no majority, which is {need} voters")
        }
        Event::PeerChanged { peer, is_heard: true } => format!("hears {peer}"),
        Event::PeerChanged { peer, is_heard: false } => format!("no longer hears {peer}"),
        Event::HearingChanged { peer, hears_us: true } => format!("is heard by {peer} again"),
        Event::HearingChanged { peer, hears_us: false } => format!("is not heard by {peer}"),
        Event::DocumentCommitted { position, .. } => format!("document {position} is committed"),
        Event::HandoverBegun { to: Some(to), reason } => {
            format!("begins to hand over to {to}: {reason}")
        }
        Event::HandoverBegun { to: None, reason } => {
            format!("begins to hand over to nobody in particular: {reason}")
        }
        Event::HandoverCalledOff { why } => format!("calls the handover off: {why}"),
        Event::Alarm(alarm) => format!("ALARM {alarm}"),
    })
}

/// Describes what a disk write has changed. Returns `None` if no field that the log shows has
/// changed.
pub(super) fn of_write(before: &Durable, after: &Durable) -> Option<String> {
    let mut changes = Vec::new();
    if (before.term, &before.vote) != (after.term, &after.vote) {
        changes.push(format!("{:?}, {}", after.term, of_vote(after.vote.as_ref())));
    }
    if before.accepted.position != after.accepted.position {
        changes.push(format!("document {}", after.accepted.position));
    }
    if before.committed.position != after.committed.position {
        changes.push(format!("{} is committed", after.committed.position));
    }
    if before.promise_high_water != after.promise_high_water {
        let ms = after.promise_high_water.as_millis();
        changes.push(format!("longest promise {ms} ms"));
    }

    (!changes.is_empty()).then(|| format!("on disk: {}", changes.join("; ")))
}

/// Describes the state that a starting daemon loads from its disk.
pub(super) fn of_start(record: &Durable) -> String {
    let promise = match record.promise_high_water.as_millis() {
        0 => "promised nothing ever".to_owned(),
        ms => format!("once promised {ms} ms, so quiet as long"),
    };
    let vote = of_vote(record.vote.as_ref());
    let document = record.accepted.position;
    format!("starts: {:?}, {vote}; document {document}; {promise}", record.term)
}

fn of_vote(vote: Option<&NodeId>) -> String {
    vote.map_or_else(|| "no vote".to_owned(), |id| format!("vote for {id}"))
}

/// Describes the reply to an operator's request.
pub(super) fn of_answer(answer: &ClientReply) -> String {
    match answer {
        ClientReply::HandedOver { to, term } => {
            format!("the operator is told: handed over, {to} leads in {term:?}")
        }
        ClientReply::SteppedDown => "the operator is told: stepped down".to_owned(),
        ClientReply::HandoverRefused(why) => {
            format!("the operator is told: not handed over, {why}")
        }
        ClientReply::HandoverUnknown => {
            "the operator is told: stopped, and no new master seen".to_owned()
        }
        ClientReply::Edited(EditOutcome::Committed { position, revision }) => {
            format!("the operator is told: committed at {position}, revision {revision}")
        }
        ClientReply::Edited(EditOutcome::Rejected(why)) => {
            format!("the operator is told: not taken, {why}")
        }
        ClientReply::Edited(EditOutcome::Unknown) => {
            "the operator is told: outcome unknown, it may still commit".to_owned()
        }
    }
}
